/* SPDX-License-Identifier: Apache-2.0 */
/* What a node says of itself, its shards, its partitions and its configuration. */
#include <stdio.h>

#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "base/text/format.h"
#include "base/text/job-result.h"
#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/report/reach.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/report/usage.h"
#include "state/cluster/marks.h"

#define PARTITIONS_MAX 65536u

const char *broker_sync_text(const struct broker *b, char dest[static FORMAT_MAX]) {
        const usec_t sync_usec = b->shard_config.sync_usec;

        return sync_usec == 0               ? "group"
               : sync_usec == USEC_INFINITY ? "never"
                                            : format_duration(dest, sync_usec);
}

static void fill_shard(const struct shard *s, Drmq__Proto__ShardStatus *a) {
        struct shard_log_stats stats;

        drmq__proto__shard_status__init(a);
        shard_log_stats(s->log, &stats);
        a->shard = s->number;
        a->role = (char *) raft_role_name(s->raft ? raft_role(s->raft) : RAFT_FOLLOWER);
        a->leader_node_id = s->raft ? raft_leader(s->raft) : 0;
        a->term = s->raft ? raft_term(s->raft) : shard_log_term(s->log);
        a->first_index = shard_log_first_index(s->log);
        a->last_index = shard_log_last_index(s->log);
        a->durable_index = shard_log_durable_index(s->log);
        a->commit_index = shard_log_commit_index(s->log);
        a->applied_index = s->state->index;
        a->checkpoint_index = s->checkpoint_index;
        a->n_segments = stats.n_segments;
        a->log_bytes = stats.n_bytes;
        a->n_groups = stats.n_groups;
        a->n_syncs = stats.n_syncs;
        a->n_damaged_regions = s->report.n_damaged_regions;
        a->n_replayed = s->n_replayed;
        a->is_short_of_space = stats.is_below_reserve || shard_lacks_room(s);
        a->is_writable = shard_is_writable(s) && !a->is_short_of_space;
        a->differs = shard_differs(s);
        a->log_start_index = s->state->log_start_index;
        a->last_sync_usec = stats.last_sync_usec;
        a->pending_bytes = stats.pending_bytes;
        a->n_producers = s->state->producers.n_nodes;
        a->n_positions = s->state->positions.n_nodes;
}

static void fill_window(const struct keys *ks, int64_t now_ms, Drmq__Proto__DedupWindow *a) {
        drmq__proto__dedup_window__init(a);
        a->n_ids = keys_fullest(ks);
        a->max_ids = ks->window.n_max;
        a->oldest_ms = (uint64_t) keys_oldest_ms(ks, now_ms);
        a->max_age_ms = (uint64_t) ks->window.age_ms;
        a->n_evicted = ks->n_evicted;
}

/* Counts only the topics that the client may see. */
static void count_topics(const struct request *r, Drmq__Proto__StatusResponse *answer) {
        const struct grants g = r->conn ? conn_grants(r->conn) : (struct grants){};

        MAP_FOREACH(&broker_metadata_state(r->broker)->topics, n) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                if (r->conn && !(g.rights & RIGHT_DESCRIBE) &&
                    !(grants_rights(&g, RESOURCE_TOPIC, t->name) & RIGHT_DESCRIBE))
                        continue;
                answer->n_topics += !name_is_internal(t->name);
                answer->n_partitions += t->n_partitions;
        }
}

void handle_status(struct request *r) {
        struct broker *b = r->broker;
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__StatusResponse answer = DRMQ__PROTO__STATUS_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__ShardStatus *shards = NULL;
        _cleanup_(mem_freep) Drmq__Proto__ShardStatus **pointers = NULL;
        _cleanup_(mem_freep) Drmq__Proto__DedupWindow *windows = NULL;
        struct broker_usage usage = {};
        _cleanup_(problem_list_done) struct problem_list security = {};
        char sync[FORMAT_MAX];

        shards = new (Drmq__Proto__ShardStatus, b->n_shards + 1);
        pointers = new (Drmq__Proto__ShardStatus *, b->n_shards + 1);
        windows = new (Drmq__Proto__DedupWindow, b->n_shards + 1);
        if (!shards || !pointers || !windows) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (size_t i = 0; i < b->n_shards; i++) {
                fill_shard(b->shards[i], shards + i);
                fill_window(&b->shards[i]->state->keys, io_wall_ms(b->io), windows + i);
                shards[i].dedup = windows + i;
                shards[i].n_damaged_regions =
                        MAX(shards[i].n_damaged_regions,
                            (uint64_t) scrubber_n_corrupt(b->scrubber, shards[i].shard));
                pointers[i] = shards + i;
        }
        answer.node_id = id->node_id;
        answer.node_name = b->node_name;
        answer.cluster_id.data = (uint8_t *) id->cluster_id;
        answer.cluster_id.len = sizeof(id->cluster_id);
        answer.incarnation.data = (uint8_t *) id->incarnation;
        answer.incarnation.len = sizeof(id->incarnation);
        answer.version = b->version;
        answer.uptime_usec = usec_sub(io_now(b->io), b->started_usec);
        answer.ready_usec = usec_sub(b->ready_usec, b->started_usec);
        answer.data_dir = (char *) datadir_path(b->datadir);
        /* 0: unknown */
        (void) io_space(b->io, answer.data_dir, &answer.disk_free_bytes, &answer.disk_total_bytes);
        answer.n_connections = b->n_conns;
        count_topics(r, &answer);
        answer.memory_bytes = mem_bytes();
        if (b->events->on_usage)
                b->events->on_usage(b->userdata, &usage);
        answer.resident_bytes = usage.resident_bytes;
        answer.sync = (char *) broker_sync_text(b, sync);
        answer.auto_create = b->auto_create;
        answer.request_bytes_used = b->requests.used_bytes + b->small_requests.used_bytes;
        answer.request_bytes_limit = b->requests.limit_bytes;
        answer.pid = b->pid;
        answer.anonymous = (char *) anonymous_access_name(r->conn ? conn_anonymous(r->conn)
                                                                  : admitted_anonymous(b, ""));
        answer.is_open = auth_is_open(b);
        broker_security_problems(b, &security);
        if (security.n > 0)
                answer.security_problem = security.all[0].text;
        answer.n_snapshots = (uint32_t) snapshots_held(b, &answer.snapshot_bytes);
        answer.shard = pointers;
        answer.n_shard = b->n_shards;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

void handle_partition(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PartitionRequest *q = NULL;
        _cleanup_(mem_freep) Drmq__Proto__PartitionStatus *answers = NULL;
        _cleanup_(mem_freep) Drmq__Proto__PartitionStatus **pointers = NULL;
        _cleanup_(mem_freep) Drmq__Proto__QueueCounts *counts = NULL;
        Drmq__Proto__PartitionResponse answer = DRMQ__PROTO__PARTITION_RESPONSE__INIT;
        Drmq__Proto__Error unknown, elsewhere;
        bool lacks_memory = false;

        if (!request_unpack(r, &drmq__proto__partition_request__descriptor, (void **) &q))
                return;
        if (q->n_partition_id > PARTITIONS_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }
        if (request_repeats_partition(r, q->partition_id, q->n_partition_id))
                return;
        /* How far they go is what was acknowledged before, wherever it is asked. */
        if (request_await_partitions(r, q->partition_id, q->n_partition_id, handle_partition))
                return;

        answers = new (Drmq__Proto__PartitionStatus, q->n_partition_id + 1);
        pointers = new (Drmq__Proto__PartitionStatus *, q->n_partition_id + 1);
        counts = new (Drmq__Proto__QueueCounts, q->queue ? q->n_partition_id + 1 : 1);
        if (!answers || !pointers || !counts) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        error_init(&unknown,
                   r->broker,
                   DRMQ_ERROR_UNKNOWN_PARTITION,
                   (char *) drmq_error_text(DRMQ_ERROR_UNKNOWN_PARTITION));
        error_init(&elsewhere,
                   r->broker,
                   DRMQ_ERROR_NOT_LEADER,
                   (char *) drmq_error_text(DRMQ_ERROR_NOT_LEADER));
        for (size_t i = 0; i < q->n_partition_id; i++) {
                Drmq__Proto__PartitionStatus *a = answers + i;
                const struct partition *p = NULL;
                enum drmq_error error;
                struct shard *s;

                drmq__proto__partition_status__init(a);
                a->partition_id = q->partition_id[i];
                error = broker_route(r->broker, q->partition_id[i], &s);
                if (error != DRMQ_ERROR_NONE) {
                        a->error = error == DRMQ_ERROR_NOT_LEADER ? &elsewhere : &unknown;
                        metrics_count_error(&r->broker->metrics, error);
                } else
                        p = state_partition(s->state, q->partition_id[i]);
                if (p) {
                        a->first_offset = p->first_offset;
                        a->next_offset = p->next_offset;
                        a->n_batches = p->n_batches;
                        a->n_bytes = p->n_bytes;
                        a->n_producers = p->n_producers;
                        a->last_append_ms =
                                source_time_of(p, p->next_offset - 1, p->last_append_ms);
                }
                if (error == DRMQ_ERROR_NONE && usage_fill(r->broker, s, q->readers, a) < 0)
                        lacks_memory = true;
                if (error == DRMQ_ERROR_NONE && q->keyed_jobs)
                        a->has_keyed_jobs = usage_has_keyed_jobs(r->broker, s, a->partition_id);
                if (error == DRMQ_ERROR_NONE && q->queue) {
                        a->queue = counts + i;
                        usage_count_queue(r->broker, s, a->partition_id, a->queue);
                }
                pointers[i] = a;
        }
        answer.partition = pointers;
        answer.n_partition = q->n_partition_id;
        if (lacks_memory)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &answer, NULL, 0, NULL, 0);
        for (size_t i = 0; i < q->n_partition_id; i++)
                mem_free(answers[i].reader);
}

static void send_join_secrets(struct request *r) {
        static const char what[] = "fetch the secrets for a new node";
        Drmq__Proto__ConfigResponse response = DRMQ__PROTO__CONFIG_RESPONSE__INIT;
        const struct broker *b = r->broker;
        struct join_secrets s = {};
        struct conn *c = r->conn;
        int k;

        if (!c || !c->stream || !c->stream->is_encrypted || c->principal.token_id == 0 ||
            !conn_grants(c).is_joining) {
                if (c)
                        audit_denial(c, "config", what);
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "Joining needs TLS and a token from \"drmqctl cluster token\"");
                return;
        }

        k = b->events->read_join_secrets ? b->events->read_join_secrets(b->userdata, &s) : -EPERM;
        if (k < 0)
                request_fail(
                        r,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "%s",
                        k == -EPERM ? "This node accepts no join tokens (cluster.join_tokens)"
                        : k == -EBUSY
                                ? "No machine can join until the rotation of the secret is finished"
                                : "This node cannot read its secrets; see its journal");
        else {
                audit_change(c, "config", what);
                response.secret = s.secret;
                response.metrics_token = s.metrics_token;
                response.issuer = s.issuer;
                request_answer(r, &response, NULL, 0, NULL, 0);
        }
        mem_free(s.secret);
        mem_free(s.metrics_token);
        mem_free(s.issuer);
}

static bool is_time_without_unit(const struct broker *b, const struct cluster_setting *s) {
        for (size_t i = 0; i < b->n_settings; i++)
                if (streq(b->settings[i].name, s->key))
                        return b->settings[i].is_time && duration_lacks_unit(s->value) &&
                               s->value[strspn(s->value, "0.")];
        return false;
}

/* A node's own keys do not show a cluster-wide setting that the node overrides. */
static void send_cluster_settings(struct request *r) {
        const struct map *all = &broker_metadata_state(r->broker)->cluster.settings;
        Drmq__Proto__ConfigResponse answer = DRMQ__PROTO__CONFIG_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__ConfigKey *keys =
                new (Drmq__Proto__ConfigKey, all->n_nodes + 1);
        _cleanup_(mem_freep) Drmq__Proto__ConfigKey **pointers =
                new (Drmq__Proto__ConfigKey *, all->n_nodes + 1);
        _cleanup_(mem_freep) struct {
                char text[SETTING_VALUE_MAX + sizeof("s")];
        } *times = mem_alloc0((all->n_nodes + 1) * sizeof(*times));

        if (!keys || !pointers || !times) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        MAP_FOREACH(all, n) {
                struct cluster_setting *s = CONTAINER_OF(n, struct cluster_setting, by_key);
                Drmq__Proto__ConfigKey *k = keys + answer.n_key;

                if (setting_is_mark(s->key))
                        continue;
                drmq__proto__config_key__init(k);
                k->name = s->key;
                k->value = s->value;
                /* Add the unit to a duration that was stored without one, so that the exported
                 * value is accepted when it is applied again. */
                if (is_time_without_unit(r->broker, s)) {
                        k->value = times[answer.n_key].text;
                        (void) snprintf(k->value, sizeof(times->text), "%ss", s->value);
                }
                k->source = (char *) "cluster";
                pointers[answer.n_key++] = k;
        }
        answer.key = pointers;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

void handle_config(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ConfigRequest *q = NULL;
        const struct broker *b = r->broker;
        Drmq__Proto__ConfigResponse answer = DRMQ__PROTO__CONFIG_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__ConfigKey *keys = NULL;
        _cleanup_(mem_freep) Drmq__Proto__ConfigKey **pointers = NULL;

        if (!request_unpack(r, &drmq__proto__config_request__descriptor, (void **) &q))
                return;
        if (q->for_join) {
                send_join_secrets(r);
                return;
        }
        if (q->reach[0]) {
                reach_check(r, q->reach);
                return;
        }
        if (r->conn && conn_grants(r->conn).is_joining) {
                audit_denial(r->conn, "config", "read the cluster's settings");
                request_fail(r, DRMQ_ERROR_NOT_PERMITTED, "A join token may not read the settings");
                return;
        }
        if (q->of_cluster) {
                if (!request_await_news(r, handle_config))
                        send_cluster_settings(r);
                return;
        }

        keys = new (Drmq__Proto__ConfigKey, b->n_settings + 1);
        pointers = new (Drmq__Proto__ConfigKey *, b->n_settings + 1);
        if (!keys || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (size_t i = 0; i < b->n_settings; i++) {
                const struct broker_setting *s = b->settings + i;

                drmq__proto__config_key__init(keys + i);
                keys[i].name = s->name;
                keys[i].value = s->value;
                keys[i].default_value = s->default_value;
                keys[i].source = s->source;
                keys[i].where = s->where;
                keys[i].can_reload = s->can_reload;
                keys[i].pending = s->pending;
                pointers[i] = keys + i;
        }
        answer.key = pointers;
        answer.n_key = b->n_settings;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}
