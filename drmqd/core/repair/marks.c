/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/repair/marks.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/shard-mark.h"

void ping_marks_done(struct ping_marks *m) {
        mem_free(m->rows);
        mem_free(m->pointers);
}

void marks_fill_ping(const struct broker *b,
                     uint64_t to,
                     uint64_t to_incarnation,
                     struct ping_marks *m,
                     Drmq__Proto__PeerPing *ping) {
        size_t n = 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (!s->raft || !membership_find(raft_membership(s->raft), to, to_incarnation))
                        continue;
                for (unsigned k = 0; k < raft_n_members(s->raft); k++) {
                        const struct raft_member *of = raft_membership(s->raft)->members + k;
                        struct raft_mark mark;

                        if (of->node_id != to && of->node_id != s->node_id && !shard_is_leader(s) &&
                            peers_is_up(b->peers, of->node_id))
                                continue;
                        mark = raft_mark_of(s->raft, k);
                        if (mark.index == 0)
                                continue;
                        if (!grow(m->rows, m->n_allocated, n + 1))
                                return;
                        drmq__proto__peer_mark__init(m->rows + n);
                        m->rows[n].shard = s->number;
                        m->rows[n].node_id = of->node_id;
                        m->rows[n].incarnation = of->incarnation;
                        m->rows[n].term = mark.term;
                        m->rows[n++].index = mark.index;
                }
        }
        ping->mark = m->pointers = new (Drmq__Proto__PeerMark *, n + 1);
        for (; ping->mark && ping->n_mark < n; ping->n_mark++)
                ping->mark[ping->n_mark] = m->rows + ping->n_mark;
}

void marks_on_ping(struct broker *b, uint64_t from, const Drmq__Proto__PeerPing *ping) {
        for (size_t i = 0; i < ping->n_mark; i++) {
                const Drmq__Proto__PeerMark *m = ping->mark[i];
                struct shard *s = broker_find_shard(b, m->shard);

                if (s)
                        shard_on_mark(s,
                                      from,
                                      m->node_id,
                                      m->incarnation,
                                      (struct raft_mark){ m->term, m->index });
        }
}

void marks_on_link(struct broker *b, const struct peer_event *e) {
        for (size_t i = 0; e->error == 0 && i < b->n_shards; i++)
                if (b->shards[i]->raft)
                        raft_on_new_link(b->shards[i]->raft, e->node_id, e->incarnation);
        /* The other nodes need its marks before it returns. */
        if (e->error != 0 && !e->is_optional && b->mesh)
                peers_ping(b->peers);
}
