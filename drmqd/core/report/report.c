/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node says of itself to those who watch it: metrics, as Prometheus reads them.
 * drmqd(8) lists every metric with its type and labels, and a test holds it to this.
 *
 * A family is there, with its HELP and TYPE, also where it has no sample yet. One report is one step
 * of the event loop: METRICS_PARTITIONS_MAX bounds it.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "drmqd/core/report/report-tasks.h"
#include "log/journal/journal.h"
#include "log/read/row-cache.h"
#include "log/segments/buffers.h"
#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/report/activities.h"
#include "drmqd/core/report/exposition.h"
#include "drmqd/core/report/report-mirrors.h"
#include "drmqd/core/report/history.h"
#include "drmqd/core/report/users.h"
#include "drmqd/core/report/limits.h"
#include "drmqd/core/report/outboxes.h"
#include "drmqd/core/report/report-backups.h"
#include "drmqd/core/report/report-balancer.h"
#include "drmqd/core/report/report-cluster.h"
#include "drmqd/core/report/report-groups.h"
#include "drmqd/core/report/report-cold.h"
#include "drmqd/core/report/report-schedules.h"
#include "drmqd/core/report/report-transactions.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/report/shortfalls.h"
#include "drmqd/core/shard/cleaner/compactor.h"

#define COUNTER "counter"
#define GAUGE "gauge"
#define HISTOGRAM "histogram"

/* Of a number in decimal, as a label's value. */
#define NUMBER_MAX 24u

/* A partition that has series of its own, and their labels. */
struct series {
        const struct traffic *traffic;
        size_t labels_pos, labels_bytes; /* in report.labels */
};

struct report {
        struct exposition e;
        struct broker *broker;
        size_t n_shards;
        struct shard_log_stats *logs; /* by shard; mem_free() */
        struct label *shard;          /* the same */
        char (*numbers)[NUMBER_MAX];  /* the same */
        struct series *series;        /* mem_free() */
        size_t n_series;
        struct byte_writer labels; /* of all series */
};

static void
single(struct report *r, const char *name, const char *type, const char *help, uint64_t value) {
        exposition_family(&r->e, name, type, help);
        exposition_number(&r->e, NULL, 0, value);
}

/* ---- Partitions ---- */

static int series_gather(struct report *r) {
        struct metrics *m = &r->broker->metrics;

        r->series = new (struct series, m->partitions.n_nodes + 1);
        if (!r->series)
                return -ENOMEM;

        MAP_FOREACH(&m->partitions, n) {
                const struct partition_traffic *p =
                        CONTAINER_OF(n, struct partition_traffic, by_id);
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(r->broker), p->partition_id);
                const size_t pos = r->labels.size;
                char number[NUMBER_MAX];

                if (!tp) {
                        /* something of it was under way when it was deleted */
                        metrics_forget(m, p->partition_id);
                        continue;
                }
                (void) snprintf(number, sizeof(number), "%" PRIu32, tp->number);
                exposition_labels(&r->labels,
                                  (const struct label[]){ { "topic", tp->topic->name },
                                                          { "partition", number } },
                                  2);
                r->series[r->n_series++] = (struct series){
                        .traffic = &p->traffic,
                        .labels_pos = pos,
                        .labels_bytes = r->labels.size - pos,
                };
        }
        return byte_writer_result(&r->labels);
}

static void report_family(struct report *r, const char *name, const char *help, size_t member) {
        const struct metrics *m = &r->broker->metrics;
        const struct label deleted = { "deleted", "yes" };

#define TRAFFIC_MEMBER(t) (*(const uint64_t *) ((const char *) (t) + member))
        exposition_family(&r->e, name, COUNTER, help);
        for (size_t i = 0; i < r->n_series; i++) {
                const struct series *series = r->series + i;

                exposition_number_of(&r->e,
                                     r->labels.data + series->labels_pos,
                                     series->labels_bytes,
                                     TRAFFIC_MEMBER(series->traffic));
        }
        exposition_number(&r->e, &deleted, 1, TRAFFIC_MEMBER(&m->deleted));
        exposition_number(&r->e, NULL, 0, TRAFFIC_MEMBER(&m->rest));
#undef TRAFFIC_MEMBER
}

static void report_traffic(struct report *r) {
        const struct metrics *m = &r->broker->metrics;

        report_family(
                r,
                "drmq_messages_produced_total",
                "Messages committed, not counting duplicates. The series without labels sums the partitions beyond metrics.partitions.",
                offsetof(struct traffic, n_produced));
        report_family(r,
                      "drmq_bytes_produced_total",
                      "Bytes in committed batches.",
                      offsetof(struct traffic, produced_bytes));
        report_family(r,
                      "drmq_messages_consumed_total",
                      "Messages sent to consumers, counted in whole batches.",
                      offsetof(struct traffic, n_consumed));
        report_family(r,
                      "drmq_bytes_consumed_total",
                      "Bytes in batches sent to consumers.",
                      offsetof(struct traffic, consumed_bytes));
        single(r,
               "drmq_duplicate_batches_total",
               COUNTER,
               "Resent batches that were already in the log.",
               m->n_duplicates);
}

/* ---- Requests ---- */

static void report_kafka(struct report *r, const char *name, const char *help, bool is_errors) {
        const struct kafka_counters *c = r->broker->metrics.kafka;

        exposition_family(&r->e, name, COUNTER, help);
        for (size_t i = 0; i < METRICS_KAFKA_KEYS; i++)
                if (c[i].api)
                        exposition_number(&r->e,
                                          &(struct label){ "api", c[i].api },
                                          1,
                                          is_errors ? c[i].n_errors : c[i].n_requests);
}

static void report_requests(struct report *r) {
        const struct metrics *m = &r->broker->metrics;

        exposition_family(&r->e, "drmq_requests_total", COUNTER, "Requests received, by type.");
        for (unsigned i = 0; i < _FRAME_TYPE_MAX; i++) {
                const char *name = r->broker->hooks->request_label((uint16_t) i);

                if (name)
                        exposition_number(
                                &r->e, &(struct label){ "type", name }, 1, m->n_requests[i]);
        }

        exposition_family(
                &r->e, "drmq_errors_total", COUNTER, "Errors returned to clients, by code.");
        for (uint32_t i = DRMQ_ERROR_NONE + 1; i < _DRMQ_ERROR_MAX; i++)
                if (i != DRMQ_ERROR_DUPLICATE)
                        exposition_number(&r->e,
                                          &(struct label){ "code", drmq_error_name(i) },
                                          1,
                                          m->n_errors[i]);

        exposition_family(&r->e,
                          "drmq_job_changes_total",
                          COUNTER,
                          "Single jobs that were changed, by action.");
        for (size_t i = 0; i < ELEMENTSOF(m->n_job_changes); i++) {
                static const char *const actions[] = { "cancel", "run", "retry", "delete" };

                exposition_number(
                        &r->e, &(struct label){ "action", actions[i] }, 1, m->n_job_changes[i]);
        }

        single(r,
               "drmq_http_requests_total",
               COUNTER,
               "HTTP requests served, including this one.",
               m->n_http_requests);
        report_kafka(r,
                     "drmq_kafka_requests_total",
                     "Kafka requests received, by API.",
                     /* is_errors= */ false);
        report_kafka(r,
                     "drmq_kafka_errors_total",
                     "Kafka responses that contain an error code, by API.",
                     /* is_errors= */ true);
        exposition_family(
                &r->e,
                "drmq_produce_seconds",
                HISTOGRAM,
                "Time from receiving a complete produce request to its response, including the sync.");
        exposition_histogram(&r->e, NULL, 0, &m->produce_usec);
        exposition_family(
                &r->e,
                "drmq_fetch_seconds",
                HISTOGRAM,
                "Time from receiving a complete fetch request to its response, excluding the wait for messages.");
        exposition_histogram(&r->e, NULL, 0, &m->fetch_usec);
}

/* ---- Connections and queues ---- */

static void report_connections(struct report *r) {
        const struct metrics *m = &r->broker->metrics;

        single(r, "drmq_connections", GAUGE, "Open connections.", r->broker->n_conns);
        single(r,
               "drmq_connections_limit",
               GAUGE,
               "Maximum number of connections (limits.connections).",
               r->broker->connections_max);
        single(r,
               "drmq_connections_accepted_total",
               COUNTER,
               "Connections accepted.",
               m->n_accepted);
        single(r,
               "drmq_connections_refused_total",
               COUNTER,
               "Connections rejected because the limit was reached or the node was not serving.",
               m->n_refused);
        exposition_family(
                &r->e, "drmq_connections_ended_total", COUNTER, "Connections closed, by cause.");
        for (unsigned i = 0; i < _CONN_END_MAX; i++)
                exposition_number(
                        &r->e, &(struct label){ "cause", conn_end_name(i) }, 1, m->n_ended[i]);
}

static void report_budget(struct report *r,
                          const char *used_name,
                          const char *limit_name,
                          const char *used_help,
                          const char *limit_help,
                          const struct budget *b) {
        single(r, used_name, GAUGE, used_help, b->used_bytes);
        single(r, limit_name, GAUGE, limit_help, b->limit_bytes);
}

static void report_budgets(struct report *r) {
        const struct broker *b = r->broker;

        report_budget(
                r,
                "drmq_requests_used_bytes",
                "drmq_requests_limit_bytes",
                "Memory used by requests being received or processed, excluding small requests.",
                "Memory limit for requests being received or processed (limits.request_bytes).",
                &b->requests);
        report_budget(
                r,
                "drmq_small_requests_used_bytes",
                "drmq_small_requests_limit_bytes",
                "Memory used by small requests being processed.",
                "Additional memory limit for small requests (one eighth of limits.request_bytes).",
                &b->small_requests);
        report_budget(
                r,
                "drmq_partial_requests_used_bytes",
                "drmq_partial_requests_limit_bytes",
                "Memory used by buffers that hold partly received small requests.",
                "Total size above which buffers of partly received requests shrink to fit their contents.",
                &(struct budget){ .used_bytes = b->held_bytes, .limit_bytes = HELD_BYTES_MAX });
        report_budget(r,
                      "drmq_answers_used_bytes",
                      "drmq_answers_limit_bytes",
                      "Memory used by unsent responses, excluding fetched messages.",
                      "Memory limit for unsent responses (limits.answer_bytes).",
                      &b->answers);
        report_budget(r,
                      "drmq_polls_used_bytes",
                      "drmq_polls_limit_bytes",
                      "Memory used by fetches that are waiting for messages.",
                      "Memory limit for fetches that are waiting for messages (limits.poll_bytes).",
                      &b->polls);
        report_budget(r,
                      "drmq_fetches_used_bytes",
                      "drmq_fetches_limit_bytes",
                      "Memory used by fetched messages that are being read or sent.",
                      "Memory limit for fetched messages (limits.fetch_bytes).",
                      &b->fetches);
}

/* Of the connection that has the most. */
static void report_per_connection(struct report *r) {
        const struct broker *b = r->broker;
        uint64_t n_requests = 0, n_bytes = 0;

        LIST_FOREACH(&b->conns, c, struct conn, link) {
                if (c->protocol && !c->protocol->is_monitoring)
                        n_requests = MAX(n_requests, (uint64_t) c->n_requests);
                n_bytes = MAX(n_bytes, (uint64_t) c->out.n_bytes);
        }
        single(r,
               "drmq_connection_requests",
               GAUGE,
               "Highest number of in-flight requests on any one connection.",
               n_requests);
        single(r,
               "drmq_connection_requests_limit",
               GAUGE,
               "Number of in-flight requests at which the node stops reading from a connection (limits.requests).",
               b->requests_per_connection);
        single(r,
               "drmq_connection_output_used_bytes",
               GAUGE,
               "Largest amount of unsent response data on any one connection.",
               n_bytes);
        single(r,
               "drmq_connection_output_limit_bytes",
               GAUGE,
               "Amount of unsent response data at which the node stops reading from a connection (limits.output_bytes).",
               b->connection_out_bytes);
        single(r,
               "drmq_batch_limit_bytes",
               GAUGE,
               "Maximum batch size (limits.batch_size).",
               b->batch_bytes_max);
        exposition_family(&r->e,
                          "drmq_poll_limit_seconds",
                          GAUGE,
                          "Maximum time that a fetch waits for messages (limits.poll_time).");
        exposition_seconds(&r->e, NULL, 0, b->poll_usec_max);
        exposition_family(&r->e,
                          "drmq_idle_limit_seconds",
                          GAUGE,
                          "Timeout for a connection that makes no progress (limits.idle).");
        exposition_seconds(&r->e, NULL, 0, b->idle_usec);
}

/* ---- Shards ---- */

/* A family with one sample for each shard. */
#define PER_SHARD(r, name, type, help, value)                                                      \
        do {                                                                                       \
                exposition_family(&(r)->e, name, type, help);                                      \
                for (size_t i = 0; i < (r)->n_shards; i++) {                                       \
                        const struct shard *s = (r)->broker->shards[i];                            \
                        const struct shard_log_stats *log = (r)->logs + i;                         \
                                                                                                   \
                        (void) s;                                                                  \
                        (void) log;                                                                \
                        exposition_number(&(r)->e, (r)->shard + i, 1, (value));                    \
                }                                                                                  \
        } while (0)

static struct cleaner_status cleaner_of(const struct shard *s) {
        struct cleaner_status status;

        cleaner_status(s->cleaner, &status);
        return status;
}

static struct compactor_status compactor_of(const struct shard *s) {
        struct compactor_status status;

        compactor_status(cleaner_compactor(s->cleaner), &status);
        return status;
}

static void report_compaction(struct report *r) {
        PER_SHARD(r,
                  "drmq_compaction_dirty_bytes",
                  GAUGE,
                  "Bytes of compacted topics that no compaction has been scheduled for.",
                  compactor_of(s).dirty_bytes);
        PER_SHARD(
                r,
                "drmq_compaction_pending_offsets",
                GAUGE,
                "Offsets that are scheduled for compaction and that this replica has not compacted.",
                compactor_of(s).n_pending);
        PER_SHARD(r,
                  "drmq_compaction_passes_total",
                  COUNTER,
                  "Completed passes of key compaction.",
                  compactor_of(s).n_passes);
        PER_SHARD(r,
                  "drmq_compaction_superseded_messages_total",
                  COUNTER,
                  "Messages removed because their key has a newer one.",
                  compactor_of(s).sums.n_superseded);
        PER_SHARD(r,
                  "drmq_compaction_tombstones_total",
                  COUNTER,
                  "Tombstones removed after their retention.",
                  compactor_of(s).sums.n_tombstones);
        PER_SHARD(r,
                  "drmq_compaction_undecodable_batches_total",
                  COUNTER,
                  "Batches that compaction kept because it cannot decode them.",
                  compactor_of(s).sums.n_undecodable);
}

static void report_store(struct report *r) {
        PER_SHARD(r, "drmq_store_packs", GAUGE, "Number of packs in the store.", log->n_packs);
        PER_SHARD(r,
                  "drmq_store_size_bytes",
                  GAUGE,
                  "Total size of the packs in the store.",
                  log->store_bytes);
        PER_SHARD(r,
                  "drmq_store_dead_bytes",
                  GAUGE,
                  "Bytes in the store that are no longer needed.",
                  cleaner_of(s).dead_bytes);
        PER_SHARD(r,
                  "drmq_cleaner_overdue",
                  GAUGE,
                  "1 if purged messages have been on disk for longer than log.clean_within.",
                  splitter_purge_is_overdue(r->broker, s));
        PER_SHARD(r,
                  "drmq_cleaner_read_bytes_total",
                  COUNTER,
                  "Bytes read by the cleaner.",
                  cleaner_of(s).read_bytes);
        PER_SHARD(r,
                  "drmq_cleaner_written_bytes_total",
                  COUNTER,
                  "Bytes of packs written by the cleaner.",
                  cleaner_of(s).written_bytes);
        PER_SHARD(r,
                  "drmq_cleaner_freed_bytes_total",
                  COUNTER,
                  "Disk space freed by the cleaner.",
                  cleaner_of(s).freed_bytes);
        PER_SHARD(r,
                  "drmq_cleaner_failures_total",
                  COUNTER,
                  "Failed attempts of the cleaner.",
                  cleaner_of(s).n_failures);
        exposition_family(&r->e,
                          "drmq_cleaner_cpu_seconds_total",
                          COUNTER,
                          "CPU time used by the cleaner, including sorting and compaction.");
        for (size_t i = 0; i < r->n_shards; i++)
                exposition_seconds(
                        &r->e, r->shard + i, 1, cleaner_of(r->broker->shards[i]).cpu_usec);
        PER_SHARD(r,
                  "drmq_sort_pending_bytes",
                  GAUGE,
                  "Size of the scattered files that are due to be sorted by partition.",
                  cleaner_sort_backlog(s->cleaner).pending_bytes);
        PER_SHARD(r,
                  "drmq_sort_deferred_bytes",
                  GAUGE,
                  "Size of the scattered packs that are left unsorted for now.",
                  cleaner_sort_backlog(s->cleaner).deferred_bytes);
        PER_SHARD(r,
                  "drmq_sort_written_bytes_total",
                  COUNTER,
                  "Bytes of packs written only to sort them.",
                  cleaner_of(s).sorted_bytes);
}

static void report_scrubber(struct report *r) {
        const struct scrub_stats stats = scrubber_stats(r->broker->scrubber);

        PER_SHARD(r,
                  "drmq_scrub_corrupt_files",
                  GAUGE,
                  "Files that are known to be corrupt and are not repaired yet.",
                  scrubber_n_corrupt(r->broker->scrubber, s->number));
        exposition_family(&r->e,
                          "drmq_scrub_running",
                          GAUGE,
                          "1 while a pass of the scrubber is unfinished.");
        exposition_number(&r->e, NULL, 0, stats.is_running);
        exposition_family(&r->e,
                          "drmq_scrub_last_finished_timestamp_seconds",
                          GAUGE,
                          "When the last complete pass ended; 0 if none has.");
        exposition_number(&r->e, NULL, 0, (uint64_t) MAX(stats.finished_ms, INT64_C(0)) / 1000);
        exposition_family(
                &r->e, "drmq_scrub_read_bytes_total", COUNTER, "Bytes read by the scrubber.");
        exposition_number(&r->e, NULL, 0, stats.read_bytes);
        exposition_family(&r->e,
                          "drmq_scrub_found_total",
                          COUNTER,
                          "Corrupt files that the scrubber has found.");
        exposition_number(&r->e, NULL, 0, stats.n_found);
        exposition_family(&r->e,
                          "drmq_scrub_repaired_total",
                          COUNTER,
                          "Corrupt files that have been repaired.");
        exposition_number(&r->e, NULL, 0, stats.n_repaired);
}

static void report_raft(struct report *r) {
        exposition_family(
                &r->e,
                "drmq_raft_state",
                GAUGE,
                "1 for this node's current role in the shard's Raft group, 0 for the other roles.");
        for (size_t i = 0; i < r->n_shards; i++) {
                const struct raft *raft = r->broker->shards[i]->raft;

                for (unsigned role = 0; role < _RAFT_ROLE_MAX; role++) {
                        const struct label labels[] = {
                                r->shard[i],
                                { "state", raft_role_name(role) },
                        };
                        bool is_it = role == (raft ? raft_role(raft) : RAFT_FOLLOWER);

                        exposition_number(&r->e, labels, ELEMENTSOF(labels), is_it);
                }
        }
        PER_SHARD(r,
                  "drmq_raft_term",
                  GAUGE,
                  "Current term of the shard's Raft group.",
                  s->raft ? raft_term(s->raft) : shard_log_term(s->log));
        PER_SHARD(r,
                  "drmq_raft_leader",
                  GAUGE,
                  "Node ID of the shard's leader, or 0 if there is none.",
                  s->raft ? raft_leader(s->raft) : 0);
        PER_SHARD(r,
                  "drmq_raft_first_index",
                  GAUGE,
                  "Index of the first log entry.",
                  shard_log_first_index(s->log));
        PER_SHARD(r,
                  "drmq_raft_last_index",
                  GAUGE,
                  "Index of the last log entry, which may not be on disk yet.",
                  shard_log_last_index(s->log));
        PER_SHARD(r,
                  "drmq_raft_durable_index",
                  GAUGE,
                  "Index of the last entry synced to disk.",
                  shard_log_durable_index(s->log));
        PER_SHARD(r,
                  "drmq_raft_commit_index",
                  GAUGE,
                  "Index of the last committed entry.",
                  shard_log_commit_index(s->log));
        PER_SHARD(r,
                  "drmq_raft_applied_index",
                  GAUGE,
                  "Index of the last applied entry.",
                  s->state->index);
}

static void report_logs(struct report *r) {
        PER_SHARD(r,
                  "drmq_shard_writable",
                  GAUGE,
                  "1 if the shard accepts writes on this node, otherwise 0.",
                  shard_is_writable(s) && !log->is_below_reserve && !shard_lacks_room(s));
        PER_SHARD(r,
                  "drmq_log_size_bytes",
                  GAUGE,
                  "Total size of the log's segment files and the store's packs.",
                  log->n_bytes);
        PER_SHARD(r,
                  "drmq_log_segments",
                  GAUGE,
                  "Number of segment files in the log.",
                  log->n_segments);
        report_store(r);
        report_compaction(r);
        report_scrubber(r);
        PER_SHARD(r,
                  "drmq_log_written_bytes_total",
                  COUNTER,
                  "Bytes written in group commits.",
                  log->bytes_since_open);
        PER_SHARD(r,
                  "drmq_log_written_entries_total",
                  COUNTER,
                  "Entries written in group commits.",
                  log->n_group_entries);
        PER_SHARD(
                r, "drmq_log_group_writes_total", COUNTER, "Group commits written.", log->n_groups);
        PER_SHARD(r, "drmq_log_syncs_total", COUNTER, "Disk syncs of group commits.", log->n_syncs);
        single(r,
               "drmq_journal_syncs_total",
               COUNTER,
               "Syncs of the commit journal, each for any number of shards.",
               journal_stats(r->broker->journal).n_records);
        single(r,
               "drmq_journal_written_bytes_total",
               COUNTER,
               "Bytes written to the commit journal.",
               journal_stats(r->broker->journal).written_bytes);
        PER_SHARD(r,
                  "drmq_log_zeroed_bytes_total",
                  COUNTER,
                  "Bytes of zeroes written ahead of the log.",
                  log->zeroed_bytes);
        PER_SHARD(r,
                  "drmq_log_direct_bytes_total",
                  COUNTER,
                  "Bytes written to the log without the page cache (see log.direct_io).",
                  log->direct_bytes);
        single(r,
               "drmq_log_buffers_bytes",
               GAUGE,
               "Memory that holds recent group commits (see log.buffer_memory).",
               r->broker->log_buffers->used_bytes);
        single(r,
               "drmq_log_buffers_read_bytes_total",
               COUNTER,
               "Bytes that readers found in the memory of recent group commits.",
               r->broker->log_buffers->read_bytes);
        single(r,
               "drmq_row_cache_used_bytes",
               "gauge",
               "Memory that holds the places of batches in the log (see limits.fetch_bytes).",
               row_cache_stats(r->broker->row_cache).used_bytes);
        single(r,
               "drmq_row_cache_scanned_bytes_total",
               "counter",
               "Bytes of the log that were read to find the places of batches.",
               row_cache_stats(r->broker->row_cache).scanned_bytes);
        single(r,
               "drmq_row_cache_hits_total",
               "counter",
               "Batches whose place readers found in memory.",
               row_cache_stats(r->broker->row_cache).n_served_rows);
        single(r,
               "drmq_fetch_shared_reads_total",
               "counter",
               "Reads of a partition that were done together with others, or ahead of their fetch.",
               r->broker->n_round_reads);
        PER_SHARD(r,
                  "drmq_log_append_used_bytes",
                  GAUGE,
                  "Memory used by entries waiting to be written to the log.",
                  log->pending_bytes);
        PER_SHARD(
                r,
                "drmq_log_append_limit_bytes",
                GAUGE,
                "Memory limit for entries waiting to be written to the log (limits.append_bytes).",
                log->append_budget_bytes);
        PER_SHARD(r,
                  "drmq_log_unsynced_bytes",
                  GAUGE,
                  "Bytes written to the log but not yet synced (see log.sync).",
                  log->unsynced_bytes);
        PER_SHARD(r,
                  "drmq_log_reserve_bytes",
                  GAUGE,
                  "Free disk space that messages may not use (log.reserve).",
                  log->reserve_bytes);
        PER_SHARD(r,
                  "drmq_log_disk_full",
                  GAUGE,
                  "1 if new messages are rejected for lack of disk space, otherwise 0.",
                  log->is_below_reserve);
        PER_SHARD(r,
                  "drmq_log_damaged_regions",
                  GAUGE,
                  "Corrupt log regions found at startup, which are kept but never served.",
                  s->report.n_damaged_regions);
        PER_SHARD(r,
                  "drmq_log_replayed_entries",
                  GAUGE,
                  "Log entries replayed at startup.",
                  s->n_replayed);

        exposition_family(&r->e,
                          "drmq_fsync_seconds",
                          HISTOGRAM,
                          "Time from the start of a group commit until it is synced.");
        for (size_t i = 0; i < r->n_shards; i++)
                exposition_histogram(&r->e, r->shard + i, 1, &r->logs[i].sync_usec);
}

static void report_states(struct report *r) {
        PER_SHARD(r,
                  "drmq_producers",
                  GAUGE,
                  "Producers whose sequence numbers are tracked.",
                  s->state->producers.n_nodes);
        PER_SHARD(
                r,
                "drmq_producers_limit",
                GAUGE,
                "Maximum number of tracked producers. Above it, those idle for the longest time are forgotten.",
                s->state->n_producers_max);
        PER_SHARD(r,
                  "drmq_positions",
                  GAUGE,
                  "Number of committed offsets stored for consumer groups.",
                  s->state->positions.n_nodes);
        single(r,
               "drmq_positions_limit",
               GAUGE,
               "Maximum number of committed offsets per shard (limits.positions).",
               r->broker->positions_max);
        PER_SHARD(r,
                  "drmq_delayed_messages",
                  GAUGE,
                  "Messages that were sent with a delay and are not due yet.",
                  groups_n_delayed(&s->state->groups));
        single(r,
               "drmq_delayed_messages_limit",
               GAUGE,
               "Maximum number of delayed messages per shard (limits.delayed).",
               r->broker->delayed_max);
        PER_SHARD(
                r,
                "drmq_failed_messages",
                GAUGE,
                "Failed messages that wait for a retry or to be dead-lettered, counted once per group.",
                s->state->groups.n_failed);
        single(r,
               "drmq_failed_messages_limit",
               GAUGE,
               "Maximum number of failed messages per shard (limits.failed).",
               r->broker->failed_max);
        PER_SHARD(r,
                  "drmq_failure_texts_bytes",
                  GAUGE,
                  "Size of the error texts of failed messages, at most 16 MiB.",
                  s->state->groups.failures.n_bytes);
        PER_SHARD(r,
                  "drmq_failure_texts_evicted_total",
                  COUNTER,
                  "Error texts of unfinished messages that were dropped at the size limit.",
                  s->state->groups.failures.n_evicted);
        PER_SHARD(r,
                  "drmq_dedup_ids",
                  GAUGE,
                  "De-duplication ids and idempotency keys that the shard remembers.",
                  keys_fullest(&s->state->keys));
        PER_SHARD(r,
                  "drmq_dedup_ids_limit",
                  GAUGE,
                  "Maximum number of ids and keys that is in effect (limits.dedup_ids).",
                  s->state->keys.window.n_max);
        PER_SHARD(r,
                  "drmq_dedup_oldest_age_seconds",
                  GAUGE,
                  "Age of the oldest id or key that the shard remembers.",
                  (uint64_t) keys_oldest_ms(&s->state->keys, io_wall_ms(r->broker->io)) / 1000);
        PER_SHARD(r,
                  "drmq_dedup_age_limit_seconds",
                  GAUGE,
                  "Maximum age of an id or key that is in effect (limits.dedup_age).",
                  (uint64_t) s->state->keys.window.age_ms / 1000);
        PER_SHARD(
                r,
                "drmq_dedup_evicted_total",
                COUNTER,
                "Ids and keys that were forgotten before their time because the shard had too many.",
                s->state->keys.n_evicted);
        PER_SHARD(r,
                  "drmq_job_marks",
                  GAUGE,
                  "Offsets that are stored because jobs were cancelled or made due early.",
                  s->state->groups.jobs.n_marks);
        single(r,
               "drmq_job_marks_limit",
               GAUGE,
               "Maximum number of job marks per shard.",
               JOB_MARKS_MAX);
        PER_SHARD(r,
                  "drmq_checkpoint_index",
                  GAUGE,
                  "Log index of the latest checkpoint, or 0 if there is none.",
                  s->checkpoint_index);
        PER_SHARD(r,
                  "drmq_checkpoint_failures_total",
                  COUNTER,
                  "Checkpoints that failed.",
                  s->n_checkpoint_failures);
        PER_SHARD(r,
                  "drmq_checkpoint_mismatches_total",
                  COUNTER,
                  "Checkpoints that differed from another replica's checkpoint at the same index.",
                  s->n_checkpoint_mismatches);
        PER_SHARD(r,
                  "drmq_checkpoint_running",
                  GAUGE,
                  "1 if a checkpoint is being written, otherwise 0.",
                  s->checkpoint_job != NULL);

        exposition_family(
                &r->e,
                "drmq_checkpoint_seconds",
                HISTOGRAM,
                "Time to write a checkpoint, measured from the commit of its marker entry.");
        for (size_t i = 0; i < r->n_shards; i++)
                exposition_histogram(
                        &r->e, r->shard + i, 1, &r->broker->shards[i]->checkpoint_usec);
}

/* ---- The node ---- */

static void report_node(struct report *r) {
        const struct broker *b = r->broker;
        const struct node_identity *id = datadir_identity(b->datadir);
        const struct state *metadata = broker_metadata_state(b);
        uint64_t free_bytes = 0, total_bytes = 0, n_snapshots, snapshot_bytes;
        char node_id[NUMBER_MAX], cluster[FORMAT_MAX], incarnation[FORMAT_MAX];
        char interval[FORMAT_MAX];
        const struct label build = { "version", b->version };
        const struct label node[] = {
                { "node", b->node_name },
                { "node_id", node_id },
                { "cluster_id", format_id128(cluster, id->cluster_id) },
                { "incarnation", format_id128(incarnation, id->incarnation) },
        };
        const struct label sync = { "mode", broker_sync_text(b, interval) };

        (void) snprintf(node_id, sizeof(node_id), "%" PRIu64, id->node_id);
        (void) io_space(
                b->io, datadir_path(b->datadir), &free_bytes, &total_bytes); /* 0: unknown */

        exposition_family(
                &r->e, "drmq_build_info", GAUGE, "Always 1. The label holds the version.");
        exposition_number(&r->e, &build, 1, 1);
        exposition_family(
                &r->e, "drmq_node_info", GAUGE, "Always 1. The labels identify the node.");
        exposition_number(&r->e, node, ELEMENTSOF(node), 1);
        exposition_family(&r->e,
                          "drmq_sync_info",
                          GAUGE,
                          "Always 1. The label holds the sync mode (log.sync).");
        exposition_number(&r->e, &sync, 1, 1);
        report_problems(&r->e, b);
        report_limits(&r->e, b);
        report_activities(&r->e, b);
        exposition_family(&r->e, "drmq_uptime_seconds", GAUGE, "Time since the process started.");
        exposition_seconds(&r->e, NULL, 0, usec_sub(io_now(b->io), b->started_usec));
        exposition_family(
                &r->e,
                "drmq_ready_seconds",
                GAUGE,
                "Time from process start until the node began serving, or 0 if it is not serving yet.");
        exposition_seconds(&r->e, NULL, 0, usec_sub(b->ready_usec, b->started_usec));
        single(r, "drmq_topics", GAUGE, "Number of topics.", metadata->topics.n_nodes);
        single(r,
               "drmq_partitions",
               GAUGE,
               "Number of partitions across all topics.",
               metadata->topic_partitions.n_nodes);
        single(r,
               "drmq_partitions_limit",
               GAUGE,
               "Maximum number of partitions (limits.partitions).",
               b->partitions_max);
        single(r,
               "drmq_disk_free_bytes",
               GAUGE,
               "Free space on the data directory's file system, or 0 if unknown.",
               free_bytes);
        single(r,
               "drmq_disk_total_bytes",
               GAUGE,
               "Size of the data directory's file system, or 0 if unknown.",
               total_bytes);
        n_snapshots = snapshots_held(b, &snapshot_bytes);
        single(r, "drmq_snapshots", GAUGE, "Snapshots held by the node.", n_snapshots);
        single(r,
               "drmq_snapshots_limit",
               GAUGE,
               "Maximum number of snapshots (limits.snapshots).",
               b->snapshots_max);
        single(r,
               "drmq_snapshot_bytes",
               GAUGE,
               "Disk space used by files that the log has deleted but snapshots still hold.",
               snapshot_bytes);
}

/* The names that the Prometheus client libraries use, so that generic dashboards and alerts work. */
static void report_standard_process(struct report *r, const struct broker_usage *u) {
        exposition_family(&r->e,
                          "process_cpu_seconds_total",
                          COUNTER,
                          "User and system CPU time used by the process.");
        exposition_seconds(&r->e, NULL, 0, u->cpu_usec);
        exposition_family(&r->e,
                          "process_start_time_seconds",
                          GAUGE,
                          "Time at which the process started, since the Unix epoch.");
        exposition_seconds(&r->e, NULL, 0, u->start_time_usec);
        single(r,
               "process_resident_memory_bytes",
               GAUGE,
               "Resident memory of the process.",
               u->resident_bytes);
        single(r,
               "process_virtual_memory_bytes",
               GAUGE,
               "Virtual memory of the process.",
               u->virtual_bytes);
        single(r, "process_open_fds", GAUGE, "Open file descriptors.", u->n_files);
        single(r,
               "process_max_fds",
               GAUGE,
               "Maximum number of open file descriptors.",
               u->n_files_max);
        single(r,
               "process_network_receive_bytes_total",
               COUNTER,
               "Bytes received from clients and other nodes, over TCP and Unix sockets.",
               u->received_bytes);
        single(r,
               "process_network_transmit_bytes_total",
               COUNTER,
               "Bytes sent to clients and other nodes, over TCP and Unix sockets.",
               u->sent_bytes);
}

static void report_process(struct report *r) {
        const struct broker *b = r->broker;
        struct broker_usage u = {};

        if (b->events->on_usage)
                b->events->on_usage(b->userdata, &u);
        single(r,
               "drmq_memory_allocated_bytes",
               GAUGE,
               "Memory allocated by the node's own code.",
               mem_bytes());
        single(r,
               "drmq_process_resident_memory_bytes",
               GAUGE,
               "Resident memory of the process.",
               u.resident_bytes);
        exposition_family(&r->e,
                          "drmq_process_cpu_seconds_total",
                          COUNTER,
                          "User and system CPU time used by the process.");
        exposition_seconds(&r->e, NULL, 0, u.cpu_usec);
        single(r, "drmq_process_open_files", GAUGE, "Open file descriptors.", u.n_files);
        single(r,
               "drmq_process_files_limit",
               GAUGE,
               "Maximum number of open file descriptors.",
               u.n_files_max);
        single(r,
               "drmq_process_file_waits_total",
               COUNTER,
               "File operations that had to wait because no file descriptor was available.",
               u.n_file_waits);
        single(r,
               "drmq_tls_certificate_expiry_seconds",
               GAUGE,
               "Time at which the node's certificate chain expires, since the Unix epoch; 0 without a certificate.",
               (uint64_t) MAX(u.certificate_expiry, (int64_t) 0));
        single(r,
               "drmq_tls_handshake_failures_total",
               COUNTER,
               "Incoming connections whose TLS handshake failed.",
               u.n_failed_handshakes);
        single(r,
               "drmq_io_thread_connections",
               GAUGE,
               "Connections that the I/O threads serve.",
               u.n_offloaded);
        single(r,
               "drmq_io_thread_connections_total",
               COUNTER,
               "Connections that have been moved to an I/O thread.",
               u.n_ever_offloaded);
        report_standard_process(r, &u);
}

static void report_all(struct report *r, const struct group_sums *sums) {
        report_traffic(r);
        report_requests(r);
        report_connections(r);
        report_quotas(&r->e, r->broker);
        report_client_load(&r->e, r->broker);
        report_budgets(r);
        report_per_connection(r);
        report_raft(r);
        report_cluster(&r->e, r->broker);
        report_balancer(r->broker, &r->e);
        report_shortfalls(&r->e, r->broker);
        report_logs(r);
        report_states(r);
        report_schedules(&r->e, r->broker);
        report_tasks(&r->e, r->broker);
        report_mirrors(&r->e, r->broker);
        report_outboxes(&r->e, r->broker);
        report_backups(&r->e, r->broker);
        report_cold(&r->e, r->broker);
        report_transactions(&r->e, r->broker);
        report_groups(&r->e, r->broker, sums);
        report_node(r);
        report_process(r);
}

static int report_gather_shards(struct report *r) {
        r->logs = new (struct shard_log_stats, r->n_shards + 1);
        r->shard = new (struct label, r->n_shards + 1);
        r->numbers = mem_alloc((r->n_shards + 1) * sizeof(r->numbers[0]));
        if (!r->logs || !r->shard || !r->numbers)
                return -ENOMEM;

        for (size_t i = 0; i < r->n_shards; i++) {
                const struct shard *s = r->broker->shards[i];

                shard_log_stats(s->log, r->logs + i);
                (void) snprintf(r->numbers[i], NUMBER_MAX, "%" PRIu64, s->number);
                r->shard[i] = (struct label){ "shard", r->numbers[i] };
        }
        return 0;
}

static int write_report(struct broker *b, const struct group_sums *sums, struct byte_writer *w) {
        struct report r = { .e.w = w, .broker = b, .n_shards = b->n_shards };
        int k;

        assert(b);
        assert(w);

        byte_writer_init(&r.labels, 0);
        k = report_gather_shards(&r);
        if (k >= 0)
                k = series_gather(&r);
        if (k >= 0)
                report_all(&r, sums);
        if (k >= 0)
                k = byte_writer_result(w);
        byte_writer_done(&r.labels);
        mem_free(r.series);
        mem_free(r.logs);
        mem_free(r.shard);
        mem_free(r.numbers);
        return k;
}

int broker_report(struct broker *b, struct byte_writer *w) {
        _cleanup_(group_sums_freep) struct group_sums *sums = group_sums_new(b);

        return sums ? write_report(b, sums, w) : -ENOMEM;
}

static void respond(struct request *r, const struct group_sums *sums) {
        Drmq__Proto__MetricsResponse answer = DRMQ__PROTO__METRICS_RESPONSE__INIT;
        struct byte_writer w;
        int k;

        byte_writer_init(&w, FRAME_HEADER_BYTES_MAX);
        k = write_report(r->broker, sums, &w);
        byte_writer_u8(&w, 0);
        if (k >= 0)
                k = byte_writer_result(&w);
        if (k < 0)
                request_fail(r,
                             drmq_error_from_errno(k),
                             "Cannot generate the metrics: %s",
                             drmq_error_text(drmq_error_from_errno(k)));
        else {
                answer.text = (char *) w.data;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        }
        byte_writer_done(&w);
}

void handle_metrics(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MetricsRequest *q = NULL;

        if (!r->is_probe &&
            !request_unpack(r, &drmq__proto__metrics_request__descriptor, (void **) &q))
                return;
        if (q && q->history)
                history_respond(r, q->topic);
        else
                group_sums_await(r, respond);
}
