/* SPDX-License-Identifier: Apache-2.0 */
/* Probe, replicate, snapshot; P1 and P2 are those of progress.h. */
#include "raft/progress.h"

#include "base/alloc.h"
#include "base/bug.h"

static void forget_inflight(struct progress *p) {
        p->first = 0;
        p->n_inflight = 0;
        p->inflight_bytes = 0;
}

void progress_done(struct progress *p) {
        p->window = mem_free(p->window);
        p->window_size = 0;
        forget_inflight(p);
}

void progress_reset(struct progress *p, uint64_t last_index, usec_t now_usec) {
        progress_done(p);
        *p = (struct progress){
                .node_id = p->node_id,
                .incarnation = p->incarnation,
                .mark = p->mark,
                .state = RAFT_PROBE,
                .next_index = last_index + 1,
                .sent_index = last_index,
                .heard_usec = now_usec,
                .moved_usec = now_usec,
        };
}

void progress_probe(struct progress *p, usec_t now_usec) {
        p->state = RAFT_PROBE;
        p->is_probing = false;
        p->next_index = p->match_index + 1;
        p->moved_usec = now_usec;
        forget_inflight(p);
}

/* Without memory for the window it stays with one at a time. */
static bool has_window(struct progress *p, unsigned window_size) {
        if (p->window)
                return true;

        p->window = new (struct inflight, window_size);
        if (!p->window)
                return false;
        p->window_size = window_size;
        return true;
}

static void forget_answered(struct progress *p) {
        while (p->n_inflight > 0 && p->window[p->first].last_index <= p->match_index) {
                p->inflight_bytes -= p->window[p->first].n_bytes;
                p->first = (p->first + 1) % p->window_size;
                p->n_inflight--;
        }
}

bool progress_matched(struct progress *p, uint64_t index, unsigned window_size) {
        bool is_new = index > p->match_index;

        p->match_index = MAX(p->match_index, index);
        p->next_index = MAX(p->next_index, p->match_index + 1); /* P1 */
        forget_answered(p);

        switch (p->state) {
        case RAFT_PROBE:
                p->is_probing = false;
                p->next_index = p->match_index + 1;
                if (has_window(p, window_size))
                        p->state = RAFT_REPLICATE;
                break;
        case RAFT_SNAPSHOT:
                if (is_new) { /* it has got one, from whomever */
                        p->state = RAFT_PROBE;
                        p->is_probing = false;
                        p->next_index = p->match_index + 1;
                }
                break;
        default:
                break;
        }

        return is_new;
}

void progress_received(struct progress *p,
                       uint64_t index,
                       unsigned window_size,
                       usec_t stalled_usec,
                       usec_t now_usec) {
        bool is_stalled;

        if (index > p->received_index)
                p->moved_usec = now_usec;
        p->received_index = index;
        is_stalled = now_usec >= usec_add(p->moved_usec, stalled_usec) && !BUG(LOSE_APPEND);

        switch (p->state) {
        case RAFT_PROBE:
                /* Before it is on disk, too: a slow disk does not keep the next ones from it. */
                if (index + !p->is_probing >= p->next_index && has_window(p, window_size)) {
                        p->state = RAFT_REPLICATE;
                        p->is_probing = false;
                        p->next_index = MAX(index, p->match_index) + 1;
                } else if (p->is_probing && is_stalled)
                        progress_probe(p, now_usec);
                break;
        case RAFT_REPLICATE:
                /* Nothing is on the way, and it has less than it had: it has started anew, without what it
                 * had not synced, and knows what it has, but not that it is ours. */
                if (index + 1 < p->next_index && (p->n_inflight == 0 || is_stalled))
                        progress_probe(p, now_usec);
                break;
        default:
                break;
        }
}

bool progress_can_send(const struct progress *p, uint64_t last_index, uint64_t window_bytes) {
        switch (p->state) {
        case RAFT_PROBE:
                return !p->is_probing;
        case RAFT_REPLICATE:
                return p->next_index <= last_index && p->n_inflight < p->window_size &&
                       p->inflight_bytes < window_bytes;
        default:
                return false;
        }
}

void progress_sent(struct progress *p, uint64_t last_index, uint64_t n_bytes, usec_t now_usec) {
        p->sent_index = MAX(p->sent_index, last_index);
        p->sent_usec = now_usec;
        if (p->state == RAFT_PROBE) {
                p->is_probing = true;
                p->moved_usec = now_usec;
                return;
        }

        assert(p->state == RAFT_REPLICATE);
        assert(last_index >= p->next_index); /* P2 */
        assert(p->n_inflight < p->window_size);

        if (p->n_inflight == 0)
                p->moved_usec = now_usec;
        p->window[(p->first + p->n_inflight) % p->window_size] = (struct inflight){
                .last_index = last_index,
                .n_bytes = n_bytes,
        };
        p->n_inflight++;
        p->inflight_bytes += n_bytes;
        p->next_index = last_index + 1;
}
