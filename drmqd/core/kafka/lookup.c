/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/lookup.h"

#include "base/text/hex.h"
#include "base/text/parse.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"

struct kafka_uuid kafka_topic_id(const struct topic *t) {
        struct kafka_uuid id;

        be64_store(id.bytes, (uint64_t) t->created_ms);
        be64_store(id.bytes + 8, t->partitions[0]->id);
        return id;
}

static bool is_set(const struct kafka_uuid *id) {
        return id && !bytes_are_zero(id, sizeof(*id));
}

const struct topic *kafka_topic_by_id(const struct broker *b, const struct kafka_uuid *id) {
        const struct topic_partition *first =
                state_topic_partition(broker_metadata_state(b), be64_load(id->bytes + 8));

        if (!first || first->number != 0 ||
            (uint64_t) first->topic->created_ms != be64_load(id->bytes))
                return NULL;
        return first->topic;
}

const struct topic *
kafka_find_topic(const struct kafka_call *call, const char *name, const struct kafka_uuid *id) {
        if (is_set(id))
                return kafka_topic_by_id(call->broker, id);
        return name ? state_topic(broker_metadata_state(call->broker), name) : NULL;
}

uint64_t kafka_partition_id(const struct topic *t, int32_t index) {
        return t && index >= 0 && (uint32_t) index < t->n_partitions ? t->partitions[index]->id : 0;
}

enum kafka_error kafka_not_found(const struct topic *t, const struct kafka_uuid *id) {
        return !t && is_set(id) ? KAFKA_UNKNOWN_TOPIC_ID : KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
}

const struct kafka_reply *kafka_refresh(struct kafka_call *call) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;

        q.current = true;
        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = FRAME_METADATA,
                                 .message = &q,
                         });
}

int kafka_refresh_then(struct kafka_call *call, kafka_step_t step) {
        (void) kafka_refresh(call);
        return kafka_then(call, step, KAFKA_REFRESH_USEC);
}

bool kafka_is_fresh(const struct kafka_reply *refresh) {
        return refresh->error == DRMQ_ERROR_NONE &&
               ((const Drmq__Proto__MetadataResponse *) refresh->message)->is_current;
}

const char *kafka_node_rack(const struct kafka_call *call, uint64_t node_id) {
        const struct cluster_node *n =
                cluster_node(&broker_metadata_state(call->broker)->cluster, node_id);

        return n ? n->labels.rack : "";
}

bool kafka_replica_is_in_sync(const struct kafka_call *call,
                              const struct shard *s,
                              uint64_t node_id) {
        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;
                struct vitals_lag lag;

                raft_member_status(s->raft, i, &m);
                if (m.member.node_id != node_id || !(m.member.flags & RAFT_VOTER))
                        continue;
                if (!shard_is_leader(s) || node_id == s->node_id)
                        return true;
                vitals_lag(&s->vitals,
                           io_now(call->broker->io),
                           m.match_index,
                           shard_log_last_index(s->log),
                           /* n_bytes= */ 0,
                           &lag);
                return m.is_active && lag.usec < CLUSTER_LAG_USEC_MAX &&
                       !member_set_has(&s->damaged, &m.member);
        }
        return false;
}

static int
find_node(struct kafka_call *call, uint64_t node_id, bool with_down, struct kafka_node *ret) {
        _cleanup_(address_done) struct address a = {};
        const struct broker *b = call->broker;
        const char *address = broker_client_address(b, call->conn->listener, node_id);
        const char *rack = kafka_node_rack(call, node_id);
        const bool is_down = !peers_is_up(b->peers, node_id);
        int r;

        if (!address || (is_down && !with_down))
                return -ENOENT;
        r = parse_address(listeners_translate(b, 0, call->conn->stream, address), KAFKA_PORT, &a);
        if (r < 0 || !a.host)
                return r == -ENOMEM ? r : -ENOENT;

        *ret = (struct kafka_node){
                .id = (int32_t) node_id,
                .host = arena_string(&call->arena, a.host, strlen(a.host)),
                .port = a.port,
                .rack = rack[0] ? arena_string(&call->arena, rack, strlen(rack)) : NULL,
                .is_down = is_down,
        };
        return ret->host && (ret->rack || !rack[0]) ? 0 : -ENOMEM;
}

int kafka_find_node(struct kafka_call *call, uint64_t node_id, struct kafka_node *ret) {
        return find_node(call, node_id, /* with_down= */ false, ret);
}

int kafka_list_nodes(struct kafka_call *call,
                     bool with_down,
                     struct kafka_node **ret,
                     size_t *ret_n) {
        const struct map *all = &broker_metadata_state(call->broker)->cluster.nodes;
        struct kafka_node *nodes = kafka_new(call, struct kafka_node, all->n_nodes + 1);
        size_t n = 0;
        int r = 0;

        if (!nodes)
                return -ENOMEM;
        MAP_FOREACH(all, i) {
                r = find_node(call,
                              CONTAINER_OF(i, struct cluster_node, by_id)->id,
                              with_down,
                              nodes + n);
                if (r == -ENOMEM)
                        return r;
                n += r >= 0;
        }
        /* A data directory of the first format does not list its only node. */
        if (all->n_nodes == 0) {
                r = kafka_find_node(call, datadir_identity(call->broker->datadir)->node_id, nodes);
                n += r >= 0;
        }
        *ret = nodes;
        *ret_n = n;
        return r == -ENOMEM ? r : 0;
}

uint64_t kafka_controller(const struct kafka_call *call) {
        const char *address;

        return broker_leader(call->broker, SHARD_METADATA, &address);
}

const char *kafka_cluster_id(struct kafka_call *call) {
        const struct node_identity *id = datadir_identity(call->broker->datadir);
        char *text = kafka_new(call, char, 2 * sizeof(id->cluster_id) + 1);

        return text ? hex_write(text, id->cluster_id, sizeof(id->cluster_id)) : NULL;
}

enum kafka_error kafka_partition_error(enum drmq_error error) {
        switch (error) {
        case DRMQ_ERROR_NONE:
        case DRMQ_ERROR_DUPLICATE:
                return KAFKA_NONE;
        case DRMQ_ERROR_UNKNOWN_TOPIC:
        case DRMQ_ERROR_UNKNOWN_PARTITION:
                return KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        case DRMQ_ERROR_OFFSET_OUT_OF_RANGE:
                return KAFKA_OFFSET_OUT_OF_RANGE;
        case DRMQ_ERROR_CORRUPT_BATCH:
                return KAFKA_CORRUPT_MESSAGE;
        case DRMQ_ERROR_MALFORMED:
        case DRMQ_ERROR_INVALID_ARGUMENT:
        case DRMQ_ERROR_KEY_REQUIRED:
        case DRMQ_ERROR_COMPACTED:
                return KAFKA_INVALID_RECORD;
        case DRMQ_ERROR_MIRRORED:
        case DRMQ_ERROR_TOPIC_FULL:
                return KAFKA_POLICY_VIOLATION;
        case DRMQ_ERROR_TOO_LARGE:
                return KAFKA_MESSAGE_TOO_LARGE;
        case DRMQ_ERROR_BAD_TIMESTAMP:
                return KAFKA_INVALID_TIMESTAMP;
        case DRMQ_ERROR_UNKNOWN_CODEC:
                return KAFKA_UNSUPPORTED_COMPRESSION_TYPE;
        case DRMQ_ERROR_OUT_OF_SEQUENCE:
                return KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER;
        case DRMQ_ERROR_FENCED:
                return KAFKA_INVALID_PRODUCER_EPOCH;
        case DRMQ_ERROR_NOT_PERMITTED:
                return KAFKA_TOPIC_AUTHORIZATION_FAILED;
        case DRMQ_ERROR_DAMAGED:
        case DRMQ_ERROR_DISK_FULL:
        case DRMQ_ERROR_NOT_WRITABLE:
        case DRMQ_ERROR_INTERNAL:
                return KAFKA_STORAGE_ERROR;
        default:
                /* Every client refreshes its metadata and retries after this one. */
                return KAFKA_NOT_LEADER_OR_FOLLOWER;
        }
}
