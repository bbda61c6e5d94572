/* SPDX-License-Identifier: Apache-2.0 */

/* Sends each MESSAGE to its TOPIC, so that readers see all of them or none.
 *
 *     cc transaction.c $(pkg-config --cflags --libs libdrmq) -o transaction
 *     ./transaction orders 'order 17' invoices 'invoice 17'
 */

#include <drmq.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

static int send_all(drmq_producer *p, char **pairs, int n) {
        int r = drmq_producer_begin(p);

        for (int i = 0; r >= 0 && i < n; i += 2)
                r = drmq_producer_send(p,
                                       &(struct drmq_outgoing){
                                               .topic = pairs[i],
                                               .partition = DRMQ_PARTITION_ANY,
                                               .value = pairs[i + 1],
                                               .value_size = strlen(pairs[i + 1]),
                                       });
        if (r < 0)
                return r; /* drmq_producer_free() aborts the transaction */

        /* Sending the messages again after an unknown outcome could store them twice. */
        r = drmq_producer_commit(p);
        for (int i = 0; r == -EINPROGRESS && i < 3; i++)
                r = drmq_producer_commit(p);
        return r;
}

int main(int argc, char **argv) {
        drmq_producer *p = NULL;
        drmq_client *c = NULL;
        int r;

        if (argc < 3 || argc % 2 == 0) {
                fprintf(stderr, "usage: %s TOPIC MESSAGE [TOPIC MESSAGE]...\n", argv[0]);
                return 2;
        }

        r = drmq_client_new(NULL, &c);
        if (r >= 0)
                r = drmq_producer_new(c, &p);
        if (r >= 0)
                r = drmq_producer_set_transactional(p, /* id= */ NULL, /* timeout_usec= */ 0);
        if (r >= 0)
                r = send_all(p, argv + 1, argc - 1);
        if (r < 0)
                fprintf(stderr, "%s: %s\n", argv[0], c ? drmq_client_error(c) : strerror(-r));

        drmq_producer_free(p);
        drmq_client_free(c);
        return r < 0;
}
