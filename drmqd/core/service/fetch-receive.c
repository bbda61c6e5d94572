/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/fetch-receive.h"

#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-internal.h"
#include "state/groups/leases/group-receive.h"
#include "state/groups/leases/snoozes.h"

/* I3 of receivers.h. Returns the shard if the leases are still this request's to return, or NULL. */
static struct shard *returning_shard(struct broker *b, const struct receive_outcome *outcome) {
        struct shard *s = broker_find_shard(b, outcome->shard);

        return outcome->has_leases && outcome->may_return && s &&
                               broker_refusal(b, s) == DRMQ_ERROR_NONE &&
                               raft_term(s->raft) == outcome->term
                       ? s
                       : NULL;
}

static void return_leases(struct shard *s, const struct group *g, uint64_t holder, bool is_all) {
        struct member *m = g ? group_find_member(g, holder) : NULL;

        if (!m)
                return;
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                if (is_all || l->is_unsent)
                        group_write_return(
                                coordinator_write(s->coordinator), g->id, l->first, holder);
}

void fetch_receive_return(struct fetch *f, bool is_all) {
        struct shard *s = f->is_receive ? returning_shard(f->broker, &f->receive) : NULL;

        for (size_t i = 0; s && i < f->n_items; i++)
                if (i == 0 || f->items[i].group_id != f->items[i - 1].group_id)
                        return_leases(s,
                                      groups_find_id(&s->state->groups, f->items[i].group_id),
                                      f->member,
                                      is_all);
}

enum drmq_error fetch_receive_refusal(const struct fetch *f) {
        for (size_t i = 0; f->is_receive && i < f->n_items; i++)
                if (f->items[i].error == DRMQ_ERROR_NOT_LEADER ||
                    f->items[i].error == DRMQ_ERROR_NO_QUORUM ||
                    f->items[i].error == DRMQ_ERROR_STOPPING)
                        return f->items[i].error;
        return DRMQ_ERROR_NONE;
}

bool fetch_receive_has_crashed(const struct lease *l) {
        return l->n_failures > 0 && coordinator_saw_crash(l->member->group, l->first);
}

uint64_t fetch_receive_run_last(const struct lease *l, uint64_t limit) {
        const bool has_crashed = fetch_receive_has_crashed(l);

        for (const struct map_node *n;
             l->is_unsent && l->last < limit && (n = map_next(&l->in_unsent));) {
                const struct lease *next = CONTAINER_OF(n, struct lease, in_unsent);

                if (next->first != l->last + 1 || next->delivery != l->delivery ||
                    next->n_failures != l->n_failures || next->level != l->level ||
                    next->is_started != l->is_started ||
                    snoozes_of(l->member->group, next->first) !=
                            snoozes_of(l->member->group, l->first) ||
                    fetch_receive_has_crashed(next) != has_crashed)
                        break;
                if (l->member->group->limits.is_fair && l->of_member.next != &next->of_member)
                        break; /* another key has its turn between them */
                l = next;
        }
        return l->last;
}

void fetch_receive_sent(struct lease *l, uint64_t last) {
        while (l && l->first <= last) {
                const struct map_node *n = l->is_unsent ? map_next(&l->in_unsent) : NULL;
                struct lease *next = n ? CONTAINER_OF(n, struct lease, in_unsent) : NULL;

                lease_sent(l, l->last);
                l = next && next->first == l->last + 1 ? next : NULL;
        }
}

void fetch_receive_supersede(struct broker *b, uint64_t member) {
        LIST_FOREACH(&b->all_fetches, f, struct fetch, all)
                if (f->is_receive && f->member == receiver_holder(member)) {
                        f->is_superseded = true;
                        f->receive.may_return = false;
                }
}

static const struct group *
group_at(const struct shard *s, const Drmq__Proto__GroupJoinRequest *q, size_t i) {
        return groups_find(&s->state->groups, q->partition[i]->partition_id, q->group);
}

/* A partition needs at most one item for each lease. Without leases, its item reports a pause or an error. */
static size_t n_items_of(const struct group *g, uint64_t holder) {
        const struct member *m = g ? group_find_member(g, holder) : NULL;

        return m ? MAX(m->n_leased, UINT64_C(1)) : 1;
}

void fetch_receive(struct request *r,
                   const Drmq__Proto__GroupReceiveRequest *q,
                   const struct receive_outcome *outcome) {
        const uint64_t holder = receiver_holder(q->join->member);
        struct broker *b = r->broker;
        struct shard *s = broker_find_shard(b, outcome->shard);
        struct fetch *f = NULL;
        size_t n = 0;

        for (size_t i = 0; i < q->join->n_partition; i++)
                n += n_items_of(group_at(s, q->join, i), holder);
        if (r->conn)
                f = fetch_new(r, n, q->max_bytes, /* session= */ NULL);
        else
                request_drop(r);
        if (!f) {
                for (size_t i = 0; returning_shard(b, outcome) && i < q->join->n_partition; i++)
                        return_leases(s, group_at(s, q->join, i), holder, /* is_all= */ true);
                return;
        }

        f->member = holder;
        f->is_receive = f->accepts_excerpts = f->from_leader = true;
        f->is_superseded = !outcome->has_leases;
        f->receive = *outcome;
        n = 0;
        for (size_t i = 0; i < q->join->n_partition; i++) {
                const struct group *g = group_at(s, q->join, i);

                for (size_t k = n_items_of(g, holder); k > 0; k--)
                        f->items[n++] = (struct fetch_item){
                                .partition_id = q->join->partition[i]->partition_id,
                                .group_id = g ? g->id : 0,
                                .looks_ahead = q->looks_ahead && k == n_items_of(g, holder),
                        };
        }
        fetch_begin(f, /* wait_ms= */ 0);
}
