/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeLogDirs, AlterReplicaLogDirs, ElectLeaders and ListPartitionReassignments. Each reports on some
 * partitions, or on all. */
#include <stdlib.h>

#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/usage.h"

#define ELECTION_POLL_USEC (250 * USEC_PER_MSEC)
#define ELECTION_POLLS_MAX 60u
/* The limit of the native request. */
#define SIZES_PER_REQUEST 65536u

enum { ELECTION_PREFERRED, ELECTION_UNCLEAN };

struct row {
        int32_t index;
        uint64_t id, shard; /* 0: there is no such partition */
        bool is_hidden, has_waited;
        enum kafka_error error;
        const char *message;
        int64_t size;
        int32_t *replicas, *adding, *removing;
        size_t n_replicas, n_adding, n_removing;
};

struct rows {
        const char *name;
        int32_t *wanted;
        struct row *all;
        size_t n_wanted, n_all;
};

/* The request, the state and the response. */
struct report {
        struct kafka_shards shards;
        struct rows *topics; /* NULL: all */
        size_t n_topics;
        bool is_for_all, keeps_empty_topics;
        int8_t election;
        enum kafka_error error;
        const char *directory;
        int64_t total_bytes, free_bytes;
        const struct kafka_reply *reply, **sizes;
        unsigned n_polls;
        struct report *directories;
        size_t n_directories;
};

KAFKA_SCHEMA_OF(wanted, rows, KAFKA_FIELD(name), KAFKA_ARRAY(wanted))

#define FOREACH_ROW(q, p)                                                                          \
        for (struct rows *t_ = (q)->topics; t_ < (q)->topics + (q)->n_topics; t_++)                \
                for (struct row * (p) = t_->all; (p) < t_->all + t_->n_all; (p)++)

static int make_rows(struct kafka_call *call, struct rows *rows, bool is_for_all) {
        const struct topic *t = kafka_find_topic(call, rows->name, /* id= */ NULL);

        rows->n_all = is_for_all ? t->n_partitions : rows->n_wanted;
        rows->all = kafka_new(call, struct row, rows->n_all);
        if (!rows->all)
                return -ENOMEM;
        for (size_t i = 0; i < rows->n_all; i++) {
                struct row *p = rows->all + i;

                p->index = is_for_all ? (int32_t) i : rows->wanted[i];
                p->id = kafka_partition_id(t, p->index);
                p->shard = p->id != 0 ? t->partitions[p->index]->shard : 0;
        }
        return 0;
}

/* Makes a row for each partition that the request selects, or none if it is denied. */
static int select_rows(struct kafka_call *call, enum access_role role) {
        const struct map *topics = &broker_metadata_state(call->broker)->topics;
        struct report *q = call->body;

        call->state = q;
        q->is_for_all = !q->topics;
        q->error = kafka_cluster_denial(call, role);
        if (q->is_for_all && !(q->topics = kafka_new(call, struct rows, topics->n_nodes)))
                return -ENOMEM;
        if (q->error)
                q->n_topics = 0;
        else if (q->is_for_all)
                MAP_FOREACH(topics, i) {
                        const char *name = CONTAINER_OF(i, struct topic, by_name)->name;

                        q->topics[q->n_topics].name =
                                arena_string(&call->arena, name, strlen(name));
                        if (!q->topics[q->n_topics++].name)
                                return -ENOMEM;
                }
        for (size_t i = 0; i < q->n_topics; i++)
                if (make_rows(call, q->topics + i, q->is_for_all) < 0)
                        return -ENOMEM;
        return 0;
}

/* Leaves out the hidden rows. As in Kafka, only ElectLeaders keeps a topic that has no others. */
static int respond(struct kafka_call *call) {
        struct report *q = call->body;
        size_t n_topics = 0;

        for (struct rows *t = q->topics; t < q->topics + q->n_topics; t++) {
                size_t n = 0;

                for (size_t i = 0; i < t->n_all; i++)
                        if (!t->all[i].is_hidden)
                                t->all[n++] = t->all[i];
                t->n_all = n;
                if (n > 0 || q->keeps_empty_topics)
                        q->topics[n_topics++] = *t;
        }
        q->n_topics = n_topics;
        return kafka_respond(call, q);
}

/* DescribeLogDirs: this node's data directory. A partition's size is that of its live messages. */

KAFKA_SCHEMA_OF(dirs_request, report, KAFKA_STRUCTS(topics, wanted, .is_nullable = true))
KAFKA_SCHEMA_OF(stored_partition,
                row,
                KAFKA_FIELD(index),
                KAFKA_FIELD(size),
                KAFKA_FIXED(KAFKA_INT64, 0),    /* lag */
                KAFKA_FIXED(KAFKA_BOOL, false)) /* is a future replica */
KAFKA_SCHEMA_OF(stored_topic, rows, KAFKA_FIELD(name), KAFKA_STRUCTS(all, stored_partition))
KAFKA_SCHEMA_OF(directory,
                report,
                KAFKA_FIELD(error),
                KAFKA_FIELD(directory),
                KAFKA_STRUCTS(topics, stored_topic),
                KAFKA_FIELD(total_bytes, .since = 4),
                KAFKA_FIELD(free_bytes, .since = 4))
KAFKA_SCHEMA_OF(dirs_response,
                report,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error, .since = 3),
                KAFKA_STRUCTS(directories, directory))

/* For a node that cannot catch up with one of its shards, as during a move. Kafka's tools fail on any error of a
 * directory, so this gives the size that the node has, even if it is stale. */
static void take_local_size(const struct broker *b, struct row *p) {
        Drmq__Proto__PartitionStatus status = DRMQ__PROTO__PARTITION_STATUS__INIT;
        struct shard *s;

        status.partition_id = p->id;
        p->is_hidden = broker_route(b, p->id, &s) != DRMQ_ERROR_NONE ||
                       usage_fill(b, s, /* with_readers= */ false, &status) < 0;
        p->size = (int64_t) status.live_bytes;
}

static int respond_dirs(struct kafka_call *call) {
        struct report *q = call->body;
        const Drmq__Proto__StatusResponse *status = q->reply->message;
        const enum access_role role = conn_grants(call->conn).role;
        size_t n = 0;

        if (!status)
                return -ECANCELED;
        q->directory = status->data_dir;
        q->total_bytes = (int64_t) status->disk_total_bytes;
        q->free_bytes = (int64_t) status->disk_free_bytes;
        q->directories = q;
        q->n_directories = 1;
        FOREACH_ROW(q, p) {
                const Drmq__Proto__PartitionResponse *sizes;
                const Drmq__Proto__PartitionStatus *s;

                if (p->is_hidden)
                        continue;
                sizes = q->sizes[n / SIZES_PER_REQUEST]->message;
                if (!sizes && (role == ROLE_ADMIN || role == ROLE_MONITOR)) {
                        take_local_size(call->broker, p);
                        n++;
                        continue;
                }
                if (!sizes) {
                        q->error = KAFKA_REQUEST_TIMED_OUT;
                        q->n_topics = 0;
                        return respond(call);
                }
                s = sizes->partition[n++ % SIZES_PER_REQUEST];
                p->is_hidden = s->error;
                p->size = (int64_t) s->live_bytes;
        }
        return respond(call);
}

static int ask_for_sizes(struct kafka_call *call) {
        const Drmq__Proto__StatusRequest status = DRMQ__PROTO__STATUS_REQUEST__INIT;
        Drmq__Proto__PartitionRequest sizes = DRMQ__PROTO__PARTITION_REQUEST__INIT;
        struct report *q = call->body;
        uint64_t *ids;
        size_t n = 0;

        if (select_rows(call, ROLE_MONITOR) < 0)
                return -ENOMEM;
        if (q->error)
                return respond(call);
        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_all;
        ids = kafka_new(call, uint64_t, n);
        q->sizes = kafka_new(call, const struct kafka_reply *, n / SIZES_PER_REQUEST + 1);
        if (!ids || !q->sizes)
                return -ENOMEM;

        n = 0;
        FOREACH_ROW(q, p) {
                p->is_hidden = p->id == 0 || !broker_find_shard(call->broker, p->shard);
                if (!p->is_hidden)
                        ids[n++] = p->id;
        }
        for (size_t i = 0; i < n; i += SIZES_PER_REQUEST) {
                sizes.partition_id = ids + i;
                sizes.n_partition_id = MIN(n - i, (size_t) SIZES_PER_REQUEST);
                q->sizes[i / SIZES_PER_REQUEST] = kafka_ask(call,
                                                            &(struct kafka_ask){
                                                                    .type = FRAME_PARTITION,
                                                                    .message = &sizes,
                                                            });
        }
        q->reply = kafka_ask(call,
                             &(struct kafka_ask){
                                     .type = FRAME_STATUS,
                                     .message = &status,
                             });
        return kafka_then(call, respond_dirs, KAFKA_CHANGE_USEC);
}

static int handle_dirs(struct kafka_call *call) {
        return kafka_refresh_then(call, ask_for_sizes);
}

/* AlterReplicaLogDirs. A node has one directory, so this only confirms that a replica is there or is going to be.
 * The rollback file of kafka-reassign-partitions names the directories. */

KAFKA_SCHEMA_OF(chosen_directory, report, KAFKA_FIELD(directory), KAFKA_STRUCTS(topics, wanted))
KAFKA_SCHEMA_OF(choice_request, report, KAFKA_STRUCTS(directories, chosen_directory))
KAFKA_SCHEMA_OF(placed_partition, row, KAFKA_FIELD(index), KAFKA_FIELD(error))
KAFKA_SCHEMA_OF(placed_topic, rows, KAFKA_FIELD(name), KAFKA_STRUCTS(all, placed_partition))
KAFKA_SCHEMA_OF(choice_response, report, KAFKA_THROTTLE(), KAFKA_STRUCTS(topics, placed_topic))

static enum kafka_error
check_choice(const struct broker *b, const char *directory, const struct row *p) {
        const struct state *metadata = broker_metadata_state(b);
        const struct cluster_shard *s = cluster_shard(&metadata->cluster, p->shard);
        const struct target *t = target_pending(metadata, p->id);
        const uint64_t id = datadir_identity(b->datadir)->node_id;

        if (!streq(directory, datadir_path(b->datadir)))
                return KAFKA_LOG_DIR_NOT_FOUND;
        if (p->id == 0 || !s)
                return KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        for (unsigned i = 0; t && i < t->wish.n_nodes; i++)
                if (t->wish.nodes[i] == id)
                        return KAFKA_NONE;
        return cluster_shard_has(s, id) ? KAFKA_NONE : KAFKA_REPLICA_NOT_AVAILABLE;
}

static int choose_dirs(struct kafka_call *call) {
        const enum kafka_error denial = kafka_cluster_denial(call, ROLE_ADMIN);
        struct report *q = call->body;
        size_t n = 0;

        for (size_t i = 0; i < q->n_directories; i++)
                n += q->directories[i].n_topics;
        q->topics = kafka_new(call, struct rows, n);
        if (!q->topics)
                return -ENOMEM;
        for (struct report *d = q->directories; d < q->directories + q->n_directories; d++) {
                for (size_t i = 0; i < d->n_topics; i++) {
                        if (make_rows(call, d->topics + i, /* is_for_all= */ false) < 0)
                                return -ENOMEM;
                        q->topics[q->n_topics++] = d->topics[i];
                }
                FOREACH_ROW(d, p)
                p->error = denial ?: check_choice(call->broker, d->directory, p);
        }
        return respond(call);
}

static int handle_choice(struct kafka_call *call) {
        return kafka_refresh_then(call, choose_dirs);
}

/* ElectLeaders. A shard's leader hands over to the preferred one by itself, so this waits until it has. */

KAFKA_SCHEMA_OF(election_request,
                report,
                KAFKA_FIELD(election, .since = 1),
                KAFKA_STRUCTS(topics, wanted, .is_nullable = true),
                KAFKA_FIXED(KAFKA_INT32, 0)) /* timeout */
KAFKA_SCHEMA_OF(elected_partition,
                row,
                KAFKA_FIELD(index),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true))
KAFKA_SCHEMA_OF(elected_topic, rows, KAFKA_FIELD(name), KAFKA_STRUCTS(all, elected_partition))
KAFKA_SCHEMA_OF(election_response,
                report,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error, .since = 1),
                KAFKA_STRUCTS(topics, elected_topic))

/* Sets the row's result. Returns true if the preferred leader is about to take over. */
static bool
check_election(const struct report *q, const struct partition_info *shard, struct row *p) {
        const bool is_done =
                q->election == ELECTION_UNCLEAN
                        ? shard->leader >= 0
                        : shard->n_replicas == 0 || shard->leader == shard->replicas[0];

        p->message = NULL;
        if (is_done) {
                p->error = p->has_waited ? KAFKA_NONE : KAFKA_ELECTION_NOT_NEEDED;
                p->is_hidden = q->is_for_all && !p->has_waited;
                return false;
        }
        p->is_hidden = false;
        if (q->election == ELECTION_UNCLEAN) {
                p->error = KAFKA_ELIGIBLE_LEADERS_NOT_AVAILABLE;
                p->message = "DRMQ elects a leader only with a majority of the replicas";
                return false;
        }
        p->error = KAFKA_PREFERRED_LEADER_NOT_AVAILABLE;
        p->has_waited = shard->n_online > 0 && shard->online[0] == shard->replicas[0];
        return p->has_waited;
}

static int find_leaders(struct kafka_call *call);

static int check_elections(struct kafka_call *call) {
        struct report *q = call->body;
        bool is_pending = false;

        FOREACH_ROW(q, p) {
                const struct partition_info *shard = kafka_describe_shard(call, p->shard);

                if (!shard)
                        return -ENOMEM;
                if (p->id == 0)
                        p->error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                else if (check_election(q, shard, p))
                        is_pending = true;
        }
        if (is_pending && q->n_polls++ < ELECTION_POLLS_MAX)
                return kafka_sleep(call, find_leaders, ELECTION_POLL_USEC);
        return respond(call);
}

static int find_leaders(struct kafka_call *call) {
        return kafka_find_leaders(call, check_elections);
}

static int elect(struct kafka_call *call) {
        struct report *q = call->body;

        q->keeps_empty_topics = true;
        if (select_rows(call, ROLE_ADMIN) < 0)
                return -ENOMEM;
        if (!q->error && q->election != ELECTION_PREFERRED && q->election != ELECTION_UNCLEAN) {
                q->error = KAFKA_INVALID_REQUEST;
                q->n_topics = 0;
        }
        if (q->error && call->header.version == 0)
                return -EACCES; /* that version has no field for the error */
        return q->error ? respond(call) : find_leaders(call);
}

static int handle_elect(struct kafka_call *call) {
        return kafka_refresh_then(call, elect);
}

/* ListPartitionReassignments: the partitions that have a target, and those of the shards whose voters are not yet
 * the nodes of their placement. */

KAFKA_SCHEMA_OF(moves_request,
                report,
                KAFKA_FIXED(KAFKA_INT32, 0), /* timeout */
                KAFKA_STRUCTS(topics, wanted, .is_nullable = true))
KAFKA_SCHEMA_OF(moving_partition,
                row,
                KAFKA_FIELD(index),
                KAFKA_ARRAY(replicas),
                KAFKA_ARRAY(adding),
                KAFKA_ARRAY(removing))
KAFKA_SCHEMA_OF(moving_topic, rows, KAFKA_FIELD(name), KAFKA_STRUCTS(all, moving_partition))
KAFKA_SCHEMA_OF(moves_response,
                report,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* message */
                KAFKA_STRUCTS(topics, moving_topic))

static bool is_voter(const Drmq__Proto__ShardView *v, uint64_t node_id) {
        for (size_t i = 0; i < v->n_member; i++)
                if (v->member[i]->node_id == node_id && v->member[i]->is_voter)
                        return true;
        return false;
}

/* @wish: NULL for the shard's placement. */
static int describe_move(struct kafka_call *call,
                         uint64_t shard,
                         const struct replica_wish *wish,
                         struct row *ret) {
        const struct report *q = call->body;
        const struct cluster_shard *s =
                cluster_shard(&broker_metadata_state(call->broker)->cluster, shard);
        const Drmq__Proto__ShardView *v =
                kafka_shard_view(q->reply, shard) ?: kafka_remote_shard_view(call, shard);
        const struct cluster_shard *to = s;
        struct cluster_shard assigned = {};

        if (wish && wish->n_nodes > 0) {
                assigned.n_nodes = wish->n_nodes;
                memcpy(assigned.nodes, wish->nodes, sizeof(assigned.nodes));
                to = &assigned;
        }
        ret->replicas = kafka_new(call, int32_t, 2 * SHARD_REPLICAS_MAX + (v ? v->n_member : 0));
        ret->adding = kafka_new(call, int32_t, SHARD_REPLICAS_MAX);
        if (!ret->replicas || !ret->adding)
                return -ENOMEM;
        if (!s)
                return 0;
        /* If no replica has reported the members, the placement stands for them. */
        if (v && v->n_member == 0)
                v = NULL;
        for (unsigned i = 0; i < to->n_nodes; i++) {
                ret->replicas[ret->n_replicas++] = (int32_t) to->nodes[i];
                if (v ? !is_voter(v, to->nodes[i]) : !cluster_shard_has(s, to->nodes[i]))
                        ret->adding[ret->n_adding++] = (int32_t) to->nodes[i];
        }
        ret->removing = ret->replicas + ret->n_replicas;
        for (size_t i = 0; i < (v ? v->n_member : s->n_nodes); i++) {
                const uint64_t id = v ? v->member[i]->node_id : s->nodes[i];

                if (!cluster_shard_has(to, id))
                        ret->removing[ret->n_removing++] = (int32_t) id;
        }
        ret->n_replicas += ret->n_removing;
        return 0;
}

static int respond_moves(struct kafka_call *call) {
        struct row **by_shard = kafka_new(call, struct row *, SHARD_NUMBER_MAX + 1);
        struct report *q = call->body;

        if (!by_shard)
                return -ENOMEM;
        FOREACH_ROW(q, p) {
                const int32_t index = p->index;
                const struct target *t = target_pending(broker_metadata_state(call->broker), p->id);

                if (t) {
                        if (describe_move(call, p->shard, &t->wish, p) < 0)
                                return -ENOMEM;
                        continue;
                }
                if (p->id != 0 && by_shard[p->shard])
                        *p = *by_shard[p->shard];
                else if (p->id != 0 &&
                         describe_move(call, p->shard, /* wish= */ NULL, by_shard[p->shard] = p) <
                                 0)
                        return -ENOMEM;
                p->index = index;
                p->is_hidden = p->n_adding + p->n_removing == 0;
        }
        return respond(call);
}

static int ask_for_members(struct kafka_call *call) {
        struct report *q = call->body;

        if (select_rows(call, ROLE_MONITOR) < 0)
                return -ENOMEM;
        if (q->error)
                return respond(call);
        q->reply = kafka_ask_for_shards(call, /* node_id= */ 0);
        return kafka_find_leaders(call, respond_moves);
}

static int handle_moves(struct kafka_call *call) {
        return kafka_refresh_then(call, ask_for_members);
}

const struct kafka_api kafka_replica_apis[] = {
        { .wire = { "AlterReplicaLogDirs",
                    34,
                    1,
                    2,
                    2,
                    choice_request_schema,
                    choice_response_schema },
          .handle = handle_choice,
          .is_read_only = true },
        { .wire = { "DescribeLogDirs", 35, 0, 4, 2, dirs_request_schema, dirs_response_schema },
          .handle = handle_dirs,
          .is_read_only = true },
        { .wire = { "ElectLeaders",
                    43,
                    0,
                    2,
                    2,
                    election_request_schema,
                    election_response_schema },
          .handle = handle_elect,
          .is_read_only = true },
        { .wire = { "ListPartitionReassignments",
                    46,
                    0,
                    0,
                    0,
                    moves_request_schema,
                    moves_response_schema },
          .handle = handle_moves,
          .is_read_only = true },
        {},
};
