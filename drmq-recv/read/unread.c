/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/read/unread.h"

#include "api/pipes.h"
#include "base/alloc.h"
#include "base/logging.h"

void unread_explain_stall(struct gauge *g) {
        if (gauge_check_stall(g))
                log_warning(
                        "Waiting for the reader of stdout, because messages are acknowledged only when they "
                        "have been read. If it reads only after this program exits, use --ack-after=write");
}

void unread_update(struct unread *u, const struct writer *output) {
        const uint64_t n_read =
                gauge_update(&u->gauge, output->n_written, output->n_written < output->n_flushed);
        size_t first = 0;

        unread_explain_stall(&u->gauge);
        for (size_t high = u->n; first < high;) {
                const size_t middle = first + (high - first) / 2;

                if (u->messages[middle].end <= n_read)
                        first = middle + 1;
                else
                        high = middle;
        }
        if (first == 0)
                return;
        u->n -= first;
        memmove(u->messages, u->messages + first, u->n * sizeof(*u->messages));
}

int unread_reserve(struct unread *u, const struct writer *output, size_t n) {
        if (u->n + n <= u->n_allocated)
                return 0;
        unread_update(u, output);
        /* The spare room makes updates, which move the remaining messages, rare. */
        return grow(u->messages, u->n_allocated, 4 * u->n + n) ? 0 : -ENOMEM;
}

void unread_limit_commit(const struct unread *u, drmq_consumer *k, char *const *topics) {
        for (size_t i = 0; i < u->n; i++) {
                const struct unread_message *m = u->messages + i;

                if (i == 0 || m[-1].topic != m->topic || m[-1].partition != m->partition)
                        consumer_limit_next_commit(k, topics[m->topic], m->partition, m->offset);
        }
}
