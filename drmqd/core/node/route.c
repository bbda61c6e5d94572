/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/route.h"

#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/node/level.h"

uint64_t broker_leader(const struct broker *b, uint64_t shard, const char **ret_address) {
        const struct shard *s = broker_find_shard(b, shard);
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        uint64_t leader = s && s->raft ? raft_leader(s->raft) : 0, ask = leader;
        const struct cluster_shard *placement;
        const struct cluster_node *node;

        if (!s) {
                placement = cluster_shard(c, shard);
                ask = placement && placement->n_nodes > 0 ? placement->nodes[0] : 0;
        }
        node = ask != 0 ? cluster_node(c, ask) : NULL;
        *ret_address = ask == b->shard_config.node_id ? b->advertise
                       : node && node->address[0]     ? node->address
                                                      : NULL;
        return leader;
}

size_t broker_shard_place(const struct broker *b, uint64_t number) {
        size_t from = 0, to = b->n_shards;

        while (from < to) {
                size_t middle = from + (to - from) / 2;

                if (b->shards[middle]->number < number)
                        from = middle + 1;
                else
                        to = middle;
        }
        return from;
}

struct shard *broker_find_shard(const struct broker *b, uint64_t number) {
        /* Try the shard's number as its index before searching, because most nodes have a replica
         * of every shard. */
        const size_t i = number < b->n_shards && b->shards[number]->number == number
                                 ? number
                                 : broker_shard_place(b, number);

        return i < b->n_shards && b->shards[i]->number == number ? b->shards[i] : NULL;
}

uint64_t broker_shard_of(const struct broker *b, const struct topic_partition *tp) {
        for (uint64_t number = tp->shard;;) {
                const struct shard *s = broker_find_shard(b, number);
                const uint64_t child = s && !BUG(SPLIT_NO_FENCE) ? moved_to(s->state, tp->id) : 0;

                if (child <= number)
                        return number;
                number = child;
        }
}

uint64_t broker_shard_number(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata(b)->state, partition_id);

        return tp ? broker_shard_of(b, tp) : 0;
}

uint64_t broker_old_shard(const struct broker *b, uint64_t partition_id) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (shard_lacks(b->shards[i], partition_id) &&
                    broker_refusal(b, b->shards[i]) == DRMQ_ERROR_NONE)
                        return b->shards[i]->number;
        return 0;
}

enum drmq_error broker_route(const struct broker *b, uint64_t partition_id, struct shard **ret) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata(b)->state, partition_id);
        struct shard *s;

        if (!tp)
                return DRMQ_ERROR_UNKNOWN_PARTITION;
        s = broker_find_shard(b, broker_shard_of(b, tp));
        if (!s || shard_is_pruned(s) || (s->fenced && shard_lacks(s, partition_id)))
                return DRMQ_ERROR_NOT_LEADER;

        *ret = s;
        return DRMQ_ERROR_NONE;
}

enum drmq_error broker_refusal(const struct broker *b, const struct shard *s) {
        if (b->stage == BROKER_FAILED || s->has_failed)
                return DRMQ_ERROR_INTERNAL;
        if (b->stage != BROKER_SERVING)
                return s->raft && !shard_is_leader(s) && raft_leader(s->raft) != 0
                               ? DRMQ_ERROR_NOT_LEADER
                               : DRMQ_ERROR_STOPPING;
        if (!s->raft)
                return DRMQ_ERROR_NOT_WRITABLE;
        if (shard_is_writable(s))
                return DRMQ_ERROR_NONE;
        if (!broker_has_floor(b) && !broker_awaits_floor(b))
                return broker_metadata(b)->raft ? DRMQ_ERROR_DISK_FULL : DRMQ_ERROR_NOT_WRITABLE;
        return s->has_lost_quorum ? DRMQ_ERROR_NO_QUORUM : DRMQ_ERROR_NOT_LEADER;
}

enum drmq_error
broker_unreadable(const struct broker *b, uint64_t partition_id, const struct log_read *read) {
        usec_t begun_usec = io_now(b->io);
        uint64_t index = 0, next_good_offset;
        struct shard *s;
        enum drmq_error error = broker_route(b, partition_id, &s);

        if (error != DRMQ_ERROR_NONE)
                return error;
        /* Replicas cannot repair cold data, and only the catalog can say that it is lost. */
        if (read && log_read_cold_result(read) != 0)
                return log_read_cold_result(read) > 0 || log_read_cold_result(read) == -EBADMSG
                               ? DRMQ_ERROR_DAMAGED
                               : DRMQ_ERROR_BUSY;
        if (read) {
                log_read_damage(read, &index, &next_good_offset);
                begun_usec = log_read_begun_usec(read);
        }
        if (read && log_read_bad_pack(read)
                    ? !b->hooks->on_bad_pack(b->scrubber, s, partition_id, read)
                    : !shard_on_unreadable(s, index, begun_usec))
                return DRMQ_ERROR_DAMAGED;
        return shard_is_leader(s) ? DRMQ_ERROR_BUSY : DRMQ_ERROR_NOT_LEADER;
}

enum drmq_error broker_outcome(const struct shard *s, int error) {
        return error == -ESTALE && s->has_lost_quorum ? DRMQ_ERROR_NO_QUORUM
                                                      : drmq_error_from_errno(error);
}

enum drmq_error partition_bounds(const struct broker *b,
                                 uint64_t partition_id,
                                 uint64_t *ret_first,
                                 uint64_t *ret_next) {
        struct shard *s;
        const enum drmq_error error = broker_route(b, partition_id, &s);
        const struct partition *p =
                error == DRMQ_ERROR_NONE ? state_partition(s->state, partition_id) : NULL;

        *ret_first = p ? p->first_offset : 0;
        *ret_next = p ? p->next_offset : 0;
        return error;
}

uint64_t broker_stable_offset(const struct broker *b, uint64_t partition_id) {
        const struct partition *p = NULL;
        struct shard *s;

        if (broker_route(b, partition_id, &s) == DRMQ_ERROR_NONE)
                p = state_partition(s->state, partition_id);
        return p ? partition_stable_offset(p) : 0;
}

void broker_fail(struct broker *b, int error, const char *what) {
        if (b->stage == BROKER_FAILED)
                return;

        trace(b->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_NODE_FAILED,
              FIELDS(FIELD_ERROR(error)),
              "The node failed and is stopping: %s: %s",
              what,
              strerrordesc_np(-error));
        broker_fail_logged(b, error, what);
}

void broker_fail_logged(struct broker *b, int error, const char *what) {
        if (b->stage == BROKER_FAILED)
                return;

        b->stage = BROKER_FAILED;
        b->events->on_fatal(b->userdata, error, what);
}
