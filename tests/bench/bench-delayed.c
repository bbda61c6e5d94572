/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends delayed messages whose due times are scattered, so that each message is a batch of its own.
 *
 *     bench-delayed BROKERS TOPIC N FIRST_MS SPREAD_MS
 *
 * They are due within SPREAD_MS from FIRST_MS, a time since 1970.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/text/parse.h"
#include "drmq.h"

int main(int argc, char **argv) {
        uint64_t numbers[3];
        drmq_producer *p = NULL;
        drmq_client *c;
        int r;

        for (int i = 0; i < 3; i++)
                if (argc != 6 ||
                    parse_uint64_range(argv[3 + i], 1, INT64_MAX / 2, numbers + i) < 0) {
                        (void) fprintf(stderr,
                                       "Usage: bench-delayed BROKERS TOPIC N FIRST_MS SPREAD_MS\n");
                        return 2;
                }
        if (drmq_client_new(argv[1], &c) < 0)
                return EXIT_FAILURE;

        r = drmq_producer_new(c, &p);
        if (r >= 0)
                r = drmq_producer_set_buffer_bytes(p, 1u << 20);
        for (uint64_t i = 0; r >= 0 && i < numbers[0]; i++) {
                const uint64_t scattered = (i * UINT64_C(0x9e3779b97f4a7c15) >> 24) % numbers[2];

                r = drmq_producer_send(
                        p,
                        &(struct drmq_outgoing){ .topic = argv[2],
                                                 .partition = DRMQ_PARTITION_ANY,
                                                 .value = "job",
                                                 .value_size = 3,
                                                 .deliver_at_ms =
                                                         (int64_t) (numbers[1] + scattered) });
        }
        if (r >= 0)
                r = drmq_producer_flush(p);
        if (r < 0)
                (void) fprintf(stderr, "bench-delayed: %s\n", drmq_client_error(c));
        drmq_producer_free(p);
        drmq_client_free(c);
        return r < 0 ? EXIT_FAILURE : EXIT_SUCCESS;
}
