/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/producer-ids.h"

#include "base/text/parse.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/marks.h"

/* An id is 41 bits of milliseconds since 2020, and a counter that starts at a random value. */
#define EPOCH_MS INT64_C(1577836800000)
#define COUNTER_BITS 22u
#define TIME_MAX_MS (INT64_MAX >> COUNTER_BITS)

int64_t producer_id_issue(struct broker *b) {
        const int64_t time_ms =
                MIN(MAX(clock_now_ms(&b->clock) - EPOCH_MS, INT64_C(0)), TIME_MAX_MS);

        if (b->producer_counter == 0)
                b->producer_counter = io_random_u64(b->io);
        return time_ms << COUNTER_BITS | (int64_t) (b->producer_counter++ % (1u << COUNTER_BITS));
}

static bool is_before(int64_t time_ms, const char *text) {
        uint64_t limit_ms;

        return parse_uint64(text, &limit_ms) >= 0 && time_ms >= 0 && (uint64_t) time_ms < limit_ms;
}

bool producers_may_be_dropped(const struct state *state, int64_t since_ms) {
        const struct producer *oldest =
                list_first(&state->producers_by_age, struct producer, by_age);

        /* A full table drops the producer that has been silent for longest. Deleting a topic may
         * have made room since. */
        return oldest && state->producers.n_nodes >= state->n_producers_max / 2 &&
               since_ms <= oldest->last_append_ms;
}

bool producer_id_may_be_forgotten(const struct broker *b,
                                  const struct state *state,
                                  uint64_t partition_id,
                                  int64_t id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *p = state_topic_partition(metadata, partition_id);
        const int64_t issued_ms = (id >> COUNTER_BITS) + EPOCH_MS;
        const struct producer *known = state_producer(state, partition_id, id);
        const struct cluster_setting *restored = cluster_setting(&metadata->cluster, RESTORED_KEY);

        if (restored && is_before(known ? known->last_append_ms : issued_ms, restored->value))
                return true;
        if (known)
                return false;
        if (issued_ms < state->time_ms - PRODUCER_AGE_MS_MAX)
                return true;
        /* Clients know a topic by its name, and continue their sequences if it is created again. */
        if (p && issued_ms <= state_topic_deleted_ms(metadata, p->topic->name))
                return true;
        return producers_may_be_dropped(state, issued_ms);
}
