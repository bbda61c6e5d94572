/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/admission.h"

#include <inttypes.h>

#include "base/text/plural.h"
#include "base/messages.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/core.h"

#define LOG_INTERVAL_USEC (10 * USEC_PER_SEC)

static bool has_room(const struct broker *b) {
        return b->n_conns - b->n_owner_conns - b->n_candidates < b->connections_max;
}

static void note_rejection(struct broker *b) {
        const usec_t now = io_now(b->io);

        b->metrics.n_refused++;
        b->n_unlogged_rejections++;
        if (now < b->rejection_log_usec)
                return;
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CONNECTION_REFUSED,
              /* fields= */ NULL,
              "%" PRIu64 " %s rejected: the limit of %" PRIu64 " is reached (limits.connections)",
              b->n_unlogged_rejections,
              plural(b->n_unlogged_rejections, "connection was", "connections were"),
              b->connections_max);
        b->n_unlogged_rejections = 0;
        b->rejection_log_usec = usec_add(now, LOG_INTERVAL_USEC);
}

static bool is_candidate(const struct conn *c) {
        return !list_is_empty(&c->candidate);
}

static void end_candidacy(struct conn *c) {
        list_remove(&c->candidate);
        c->broker->n_candidates--;
}

/* At the limit, the oldest connection that has yet to log in makes room, so that strangers cannot keep others
 * out by holding connections. */
static void evict_stranger(struct broker *b) {
        if (has_room(b) || (auth_anonymous(b) != ANONYMOUS_NONE && !auth_rejects_remote(b)))
                return;
        LIST_FOREACH(&b->conns, c, struct conn, link)
                if (c->is_restricted && !is_candidate(c)) {
                        conn_close(c, CONN_END_ACCESS);
                        conn_free(c);
                        return;
                }
}

int admission_accept(struct broker *b, struct io_stream *stream, struct conn **ret) {
        struct conn *c;
        bool is_full;

        evict_stranger(b);
        is_full = !has_room(b);
        if (conn_new(b, stream, ret) < 0)
                return -ENOMEM;
        c = *ret;
        if (!is_full)
                return 0;

        if (c->principal.kind == PRINCIPAL_OWNER && b->n_owner_conns < OWNER_CONNS_MAX) {
                c->has_owner_place = true;
                b->n_owner_conns++;
                return 0;
        }
        if (b->n_candidates == CANDIDATES_MAX) {
                struct conn *oldest = list_entry(b->candidates.next, struct conn, candidate);

                conn_close(oldest, CONN_END_LIMIT);
                conn_free(oldest);
        }
        list_append(&b->candidates, &c->candidate);
        b->n_candidates++;
        return 0;
}

bool admission_take_client(struct conn *c) {
        if (!is_candidate(c))
                return true;
        if (!has_room(c->broker)) {
                conn_close(c, CONN_END_LIMIT);
                return false;
        }
        end_candidacy(c);
        return true;
}

void admission_release(struct conn *c) {
        c->broker->n_owner_conns -= c->has_owner_place;
        if (!is_candidate(c))
                return;
        end_candidacy(c);
        if (c->is_closing && c->end != CONN_END_NODE &&
            !(c->protocol && c->protocol->is_monitoring))
                note_rejection(c->broker);
}
