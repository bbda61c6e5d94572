/* SPDX-License-Identifier: Apache-2.0 */
/* Drops the partitions of deleted topics from their shards, and names those that shard 0 has lost (I1 of topics.c). */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/steps/runner.h"
#include "drmqd/core/service/topics-internal.h"

/* The groups and offsets that one entry frees, unless a single partition has more. */
#define DROPPED_GROUPS_MAX 4096u

struct partial_drop {
        struct waiter waiter;
        struct broker *broker;
        struct shard *shard;
};

/* Returns how many of the partitions one entry should drop. */
static size_t count_droppable(const struct state *s, const uint64_t *ids, size_t n) {
        size_t i, n_groups = 0;

        for (i = 0; i < n && n_groups < DROPPED_GROUPS_MAX; i++) {
                /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): @ids is NULL only if @n is 0 */
                const struct partition *p = state_partition(s, ids[i]);

                for (const struct group *g = p ? groups_first_of(&s->groups, p) : NULL; g;
                     g = group_next_of(g))
                        n_groups++;
                for (const struct map_node *k = state_position_from(s, ids[i], "");
                     k && CONTAINER_OF(k, struct position, by_key)->partition_id == ids[i];
                     k = map_next(k))
                        n_groups++;
        }
        return i;
}

/* Makes topics_settle() look for the rest in the next turn of the loop. */
static void on_partly_dropped(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct partial_drop *d = CONTAINER_OF(w, struct partial_drop, waiter);

        d->shard->is_dropping = false;
        if (error < 0)
                return;
        d->broker->n_partitions_gone = UINT64_MAX;
        (void) io_timer_set(d->broker->io, &d->broker->survey_timer, 0); /* or the next event */
}

/* A topic that is gone takes its partitions with it, on their shard. Where that cannot be proposed
 * now the next start does it (topics_reconcile()). */
static int drop_partitions(struct broker *b, struct shard *s, uint64_t *ids, size_t n_gone) {
        const size_t n = step_runner_filter_drops(s->steps, ids, n_gone);
        const size_t n_now = count_droppable(s->state, ids, n);
        const bool keeps_objects =
                s->state->cold.is_used &&
                broker_metadata_state(b)->cluster.feature_level >= FEATURE_LEVEL_COLD_DELETE;
        struct partial_drop *d;
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct byte_writer w;
        int r;

        if (n == 0 || !shard_is_writable(s) || s->is_dropping)
                return 0;

        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p)
                return -ENOMEM;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        /* This starts the cleaner, which removes their bytes. */
        if (!s->state->policies.is_enabled)
                policy_write_enable(&w);
        for (size_t i = 0; i < n_now; i++) {
                byte_writer_u8(&w, keeps_objects ? ADMIN_PARTITION_DELETE : ADMIN_PARTITION_DROP);
                /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): @ids is NULL only if @n is 0 */
                byte_writer_uleb(&w, ids[i]);
        }
        r = proposal_take_body(p, &w);
        if (r < 0)
                return r;
        if (n_now == n) {
                shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), NULL, NULL);
                return 0;
        }

        d = new0(struct partial_drop, 1);
        if (!d)
                return -ENOMEM;
        d->broker = b;
        d->shard = s;
        s->is_dropping = true;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &d->waiter, on_partly_dropped);
        return 0;
}

static int reconcile_shard(struct broker *b, struct shard *s) {
        const struct state *metadata = broker_metadata(b)->state;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        size_t n = 0, n_allocated = 0;

        if (topics_next_known_id(s) > metadata->next_partition_id &&
            shard_is_alone(broker_metadata(b))) {
                trace(b->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->number)),
                      "Shard %" PRIu64
                      " holds partitions that shard %u has no record of, because the end of the "
                      "metadata log was lost; they are kept as topics named lost.ID",
                      s->number,
                      SHARD_METADATA);
                return 0;
        }

        MAP_FOREACH(&s->state->partitions, i) {
                uint64_t id = CONTAINER_OF(i, struct partition, by_id)->id;

                /* What was given later than what is known here is none of this. */
                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id ||
                    id == PARTITION_OUTCOMES)
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }
        /* A group may have a position where nothing was ever sent. */
        for (struct map_node *i = map_first(&s->state->positions); i;) {
                uint64_t id = CONTAINER_OF(i, struct position, by_key)->partition_id;

                i = id < UINT64_MAX ? state_position_from(s->state, id + 1, "") : NULL;
                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id ||
                    state_partition(s->state, id) || (n > 0 && ids[n - 1] == id))
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }

        for (size_t i = 0; i < s->state->moved.n_forwards; i++) {
                const uint64_t id = s->state->moved.forwards[i].partition_id;

                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id)
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }

        return drop_partitions(b, s, ids, n);
}

uint64_t topics_count_gone(const struct broker *b) {
        const struct state *metadata = broker_metadata_state(b);

        return metadata->next_partition_id - metadata->topic_partitions.n_nodes;
}

/* What shard 0 does not know to have given has a topic from now on: once it gives ids again, nothing would tell
 * it from what was deleted. */
static int name_lost(struct broker *b) {
        struct shard *metadata = broker_metadata(b);
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(change_freep) struct change *c = NULL;
        struct byte_writer w;
        int r;

        if (b->topics_are_changing || !shard_is_alone(metadata) || !shard_is_writable(metadata))
                return 0;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        for (size_t i = 1; i < b->n_shards; i++)
                MAP_FOREACH(&b->shards[i]->state->partitions, n) {
                        const uint64_t id = CONTAINER_OF(n, struct partition, by_id)->id;

                        if (id < metadata->state->next_partition_id)
                                continue;
                        state_write_lost(metadata->state, id, b->shards[i]->number, &w);
                }
        if (w.size == 0)
                return byte_writer_result(&w);

        p = proposal_new(ENTRY_ADMIN, 0);
        c = new0(struct change, 1);
        if (c)
                list_init(&c->link);
        r = p && c ? proposal_take_body(p, &w) : -ENOMEM;
        byte_writer_done(&w);
        if (r < 0)
                return r;

        c->broker = b;
        b->topics_are_changing = true; /* I1 */
        shard_propose(metadata,
                      TAKE_PTR(p),
                      shard_append_time_ms(metadata),
                      &TAKE_PTR(c)->waiter,
                      change_on_done);
        return 0;
}

int topics_reconcile(struct broker *b) {
        const struct shard *metadata = broker_metadata(b);
        int r = 0;

        if (!metadata->raft || !shard_knows_its_end(metadata))
                /* it does not know what it has lost: nothing is gone for not being named */
                return 0;

        b->n_partitions_gone = topics_count_gone(b);

        for (size_t i = 1; r >= 0 && i < b->n_shards; i++)
                if (shard_is_writable(b->shards[i]))
                        r = reconcile_shard(b, b->shards[i]);
        return r < 0 ? r : name_lost(b);
}

void topics_settle(struct broker *b) {
        if (b->stage != BROKER_SERVING || b->n_shards == 0 ||
            topics_count_gone(b) == b->n_partitions_gone)
                return;

        /* Topics were deleted, perhaps through another node: who leads their partitions drops them. */
        b->n_partitions_gone = topics_count_gone(b);
        (void) topics_reconcile(b); /* or when it leads the next time */
}

void change_drop_partitions(struct change *c) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, c->n_dropped + 1);

        for (size_t i = 0; i < c->n_dropped; i++)
                metrics_forget(&c->broker->metrics, c->dropped[i].id);
        for (size_t i = 1; ids && i < c->broker->n_shards; i++) {
                struct shard *s = c->broker->shards[i];
                size_t n = 0;

                /* A split may have moved the partitions since the request, or left forwards for them. */
                if (moved_is_used(s->state) && shard_is_writable(s)) {
                        (void) reconcile_shard(c->broker, s); /* or the next start */
                        continue;
                }
                for (size_t k = 0; k < c->n_dropped; k++)
                        if (c->dropped[k].shard == s->number)
                                ids[n++] = c->dropped[k].id;
                (void) drop_partitions(c->broker, s, ids, n); /* or the next start */
        }
}
