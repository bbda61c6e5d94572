/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of outputs.h. */
#include "drmqd/core/groups/outputs.h"

#include "base/alloc.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "state/groups/leases/stalls.h"

#define CHECK_USEC (250 * USEC_PER_MSEC)

static const enum group_stall stall_of[_ROOM_MAX] = {
        [ROOM_OUTPUT] = STALL_LARGE_OUTPUTS,
        [ROOM_DRAIN] = STALL_DISK,
};

struct output_watch {
        struct broker *broker;
        struct shard *shard;
        struct io_timer timer;
        bool is_set;
};

/* Returns the mean size of a job, or 0 if finishing it frees nothing. */
static uint64_t freed_bytes(const struct shard *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s->state, partition_id);

        if (!p || p->next_offset == 0 || p->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return 0;
        return p->n_bytes / p->next_offset;
}

enum room outputs_choose_room(const struct shard *s,
                              struct proposal *p,
                              const struct settle_row *rows,
                              size_t n) {
        uint64_t n_freed = 0;
        size_t n_bytes = SIZE_MAX;

        for (const struct settle_row *row = rows; row < rows + n; row++)
                n_freed += freed_bytes(s, le64_get(row->partition_id)) *
                           (le64_get(row->last_offset) - le64_get(row->first_offset) + 1);
        (void) entry_size(&p->entry, &n_bytes);
        return p->room = n_bytes < n_freed ? ROOM_DRAIN : ROOM_OUTPUT;
}

enum room outputs_room_of_letters(const struct shard *s, uint64_t partition_id) {
        return freed_bytes(s, partition_id) > 0 ? ROOM_DRAIN : ROOM_OUTPUT;
}

void outputs_on_rejected(struct shard *s, enum room room, const struct settle_row *rows, size_t n) {
        const struct group *previous = NULL;
        bool may_stall;

        if (!shard_is_writable(s) || s->is_stopping)
                return;
        /* An entry is also rejected together with an earlier one. */
        may_stall = !shard_has_room(s, room);
        for (const struct settle_row *row = rows; row < rows + n; row++) {
                const struct group *g = groups_find_id(&s->state->groups, le64_get(row->group_id));
                struct lease *l = g ? group_lease(g, le64_get(row->first_offset)) : NULL;

                if (!l || l->delivery != le32_get(row->delivery))
                        continue;
                l->lacks_room = true;
                if (may_stall && g != previous && !group_has_stall(g, stall_of[room]))
                        stall_write(coordinator_write(s->coordinator),
                                    g->id,
                                    stall_of[room],
                                    /* begins= */ true);
                previous = g;
        }
}

bool lease_awaits_room(const struct lease *l) {
        return l->lacks_room || group_has_stall(l->member->group, STALL_DISK) ||
               group_has_stall(l->member->group, STALL_LARGE_OUTPUTS);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct output_watch *x = userdata;
        struct shard *s = x->shard;

        x->is_set = false;
        for (enum room room = ROOM_OUTPUT; room <= ROOM_DRAIN; room++) {
                if (!shard_is_writable(s) || s->is_stopping || !shard_has_room(s, room))
                        continue;
                LIST_FOREACH(&s->state->groups.stalled, g, struct group, stalled)
                        if (group_has_stall(g, stall_of[room]))
                                stall_write(coordinator_write(s->coordinator),
                                            g->id,
                                            stall_of[room],
                                            /* begins= */ false);
        }
        broker_settle(x->broker);
}

void output_watch_settle(struct output_watch *x) {
        struct io *io = x->broker->io;

        if (!x->is_set && shard_is_writable(x->shard) &&
            !list_is_empty(&x->shard->state->groups.stalled))
                x->is_set = io_timer_set(io, &x->timer, usec_add(io_now(io), CHECK_USEC)) >= 0;
}

struct output_watch *output_watch_new(struct broker *b, struct shard *s) {
        struct output_watch *x = new (struct output_watch, 1);

        if (x)
                *x = (struct output_watch){ b,
                                            s,
                                            .timer = { .on_timer = on_timer, .userdata = x } };
        return x;
}

struct output_watch *output_watch_free(struct output_watch *x) {
        if (x)
                io_timer_cancel(x->broker->io, &x->timer);
        return mem_free(x);
}
