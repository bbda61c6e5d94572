/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A broker's life: directory, shards, connections; start and stop. What requests mean is in the
 * folders below this one.
 *
 *  I1  Clients are served once every shard is recovered, and those that nobody else votes in lead,
 *      and have applied all that is committed.
 *  I2  A stop goes forward through its stages; each has its own end: quiet shards, checkpoints,
 *      written answers.
 */
#include "drmqd/core/broker.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/floor.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cold/cache.h"
#include "drmqd/core/cold/control.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/conn/admission.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/cluster/mesh.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/http-conn.h"
#include "drmqd/core/front/native.h"
#include "drmqd/core/front/relay.h"
#include "drmqd/core/front/request-table.h"
#include "drmqd/core/groups/history-limits.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/kafka/groups/classic.h"
#include "drmqd/core/kafka/groups/share-drain.h"
#include "drmqd/core/kafka/groups/share-session.h"
#include "drmqd/core/kafka/conn.h"
#include "drmqd/core/kafka/data/rejections.h"
#include "drmqd/core/groups/settings.h"
#include "drmqd/core/groups/slots.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/level.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/peer/gossip.h"
#include "drmqd/core/peering.h"
#include "drmqd/core/repair/mend.h"
#include "drmqd/core/repair/refill.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/report/group-sums.h"
#include "drmqd/core/report/health.h"
#include "drmqd/core/report/activities.h"
#include "drmqd/core/report/history.h"
#include "drmqd/core/report/quorum.h"
#include "drmqd/core/report/readiness.h"
#include "drmqd/core/report/watch.h"
#include "drmqd/core/service/enforcer.h"
#include "drmqd/core/service/fetch-session.h"
#include "drmqd/core/service/jobs/result-waits.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/mirrors/uncopied.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/produce-open.h"
#include "drmqd/core/service/schedules/scheduler.h"
#include "drmqd/core/service/send-queue.h"
#include "drmqd/core/service/steps/runner.h"
#include "drmqd/core/service/groups/standalones.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/transactions/transactions.h"
#include "log/journal/journal.h"
#include "log/read/row-cache.h"
#include "log/segments/buffers.h"
#include "log/recovery.h"

/* With no more shards than this, a survey costs less than the timer that would defer it. */
#define SURVEY_SHARDS_FEW 4u
/* The longest time for which a routine event (broker.is_routine) defers its survey. Usually the
 * commit that the event leads to causes a survey earlier. */
#define SURVEY_DELAY_USEC (20 * USEC_PER_MSEC)
/* Answers that a client does not take at a stop are given up after this. */
#define GOODBYE_USEC (2 * USEC_PER_SEC)
/* A disk that is full never takes what is in flight; what it has not taken by then was never
 * acknowledged. */
#define DRAIN_USEC (20 * USEC_PER_SEC)
/* So long it waits for who leads the shards that it has handed over. */
#define HAND_OVER_USEC (300 * USEC_PER_MSEC)
/* How often a stop checks whether share consumers have acknowledged their records. */
#define SHARE_POLL_USEC (20 * USEC_PER_MSEC)
/* A directory is made with these: metadata, and one that holds messages. */
#define N_SHARDS_AT_BIRTH 2u

void broker_config_init(struct broker_config *c) {
        *c = (struct broker_config){
                .node_name = "node1",
                .advertise = "127.0.0.1:9092",
                .version = "0",
                .auto_create = true,
                .verify_compressed = true,
                .default_partitions = 1,
                .oidc.refresh_usec = OIDC_REFRESH_USEC_DEFAULT,
                .segment_bytes = SEGMENT_BYTES_DEFAULT,
                .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
                .sync_usec = 0,
                .journal_bytes = JOURNAL_BYTES_DEFAULT,
                .journal_start_writes = JOURNAL_START_WRITES_DEFAULT,
                .reserve_bytes = RESERVE_BYTES_DEFAULT,
                .request_budget_bytes = REQUEST_BUDGET_BYTES_DEFAULT,
                .fetch_budget_bytes = FETCH_BUDGET_BYTES_DEFAULT,
                .answer_budget_bytes = ANSWER_BUDGET_BYTES_DEFAULT,
                .poll_budget_bytes = POLL_BUDGET_BYTES_DEFAULT,
                .group_bytes = GROUP_BYTES_AUTO,
                .log_buffers_bytes = LOG_BUFFERS_BYTES_DEFAULT,
                .log_buffer_bytes = LOG_BUFFER_BYTES_DEFAULT,
                .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                .connections_max = CONNECTIONS_MAX_DEFAULT,
                .requests_per_connection = REQUESTS_PER_CONNECTION_DEFAULT,
                .connection_out_bytes = CONNECTION_OUT_BYTES_DEFAULT,
                .batch_bytes_max = REQUEST_BYTES_MAX,
                .poll_usec_max = POLL_USEC_MAX_DEFAULT,
                .partitions_max = PARTITIONS_MAX_DEFAULT,
                .positions_max = POSITIONS_MAX_DEFAULT,
                .delayed_max = DELAYED_MAX_DEFAULT,
                .transactions = TRANSACTION_LIMITS_DEFAULT,
                .failed_max = FAILED_MAX_DEFAULT,
                .join_grace_usec = JOIN_GRACE_USEC_DEFAULT,
                .group_idle_usec = GROUP_IDLE_USEC_DEFAULT,
                .tiering = { .object_bytes = TIERING_OBJECT_BYTES_DEFAULT,
                             .upload_usec = TIERING_UPLOAD_USEC_DEFAULT,
                             .grace_usec = TIERING_GRACE_USEC_DEFAULT },
                .dedup_ids = KEYS_MAX,
                .queue_ids_max = KEY_WINDOW_KEYS_MAX,
                .dedup_age_usec = KEY_AGE_MS_MAX * USEC_PER_MSEC,
                .history_bytes = HISTORY_BYTES_DEFAULT,
                .history_age_usec = USEC_PER_DAY,
                .snapshots_max = SNAPSHOTS_MAX_DEFAULT,
                .idle_usec = IDLE_USEC_DEFAULT,
                .election_timeout_usec = ELECTION_TIMEOUT_USEC_DEFAULT,
                .heartbeat_usec = HEARTBEAT_USEC_DEFAULT,
                .mesh_nodes = MESH_NODES_DEFAULT,
                .gossip_interval_usec = GOSSIP_INTERVAL_USEC_DEFAULT,
                .gossip_fanout = GOSSIP_FANOUT_DEFAULT,
                .catch_up_bytes_per_second = CATCH_UP_RATE_DEFAULT,
                .replace_after_usec = REPLACE_AFTER_USEC_DEFAULT,
                .spread_after_usec = SPREAD_AFTER_USEC_DEFAULT,
                .moves_per_node = MOVES_PER_NODE_DEFAULT,
                .scrub_interval_usec = SCRUB_INTERVAL_USEC_DEFAULT,
                .scrub_bytes_per_second = SCRUB_RATE_DEFAULT,
                .cold_cache_bytes = COLD_CACHE_BYTES_DEFAULT,
                .clean_within_usec = CLEAN_WITHIN_USEC_DEFAULT,
                .clean_bytes_per_second = CLEAN_RATE_DEFAULT,
                .sorts_log = true,
                .compact_memory_bytes = KEY_MAP_BYTES_DEFAULT,
                .log_lag_bytes = CLEAN_LAG_BYTES_DEFAULT,
                .peer_whole_bytes = PEER_WHOLE_BYTES_DEFAULT,
                .tail_bytes = TAIL_BYTES_DEFAULT,
                .metrics_partitions = METRICS_PARTITIONS_DEFAULT,
        };
}

/* Stopping (I2) */

static void broker_close_conns(struct broker *b) {
        struct conn *c;

        while ((c = list_first(&b->conns, struct conn, link)))
                conn_free(c);
}

static bool broker_has_unwritten(const struct broker *b) {
        LIST_FOREACH((struct list *) &b->conns, c, struct conn, link)
                if (c->out.n_bytes > 0)
                        return true;
        return false;
}

static void broker_release_held(struct broker *b) {
        struct held *h;

        b->has_handed_over = true;
        fetch_stop(b, /* from_leader= */ true);
        for (size_t i = 0; i < b->n_shards; i++)
                receivers_stop(b->shards[i]);
        while ((h = list_pop(&b->held, struct held, link))) {
                h->handler(h->request);
                mem_free(h);
        }
}

static void broker_free_held(struct broker *b) {
        struct held *h;

        while ((h = list_pop(&b->held, struct held, link))) {
                request_drop(h->request);
                mem_free(h);
        }
}

static void broker_say_goodbye(struct broker *b) {
        broker_release_held(b);
        b->stage = BROKER_CLOSING;
        /* It was set before: moving it needs no memory. */
        (void) io_timer_set(b->io, &b->stop_timer, usec_add(io_now(b->io), GOODBYE_USEC));
}

static void broker_on_stop_timer(struct io_timer *t, void *userdata) {
        struct broker *b = userdata;

        (void) t;
        if (b->stage == BROKER_FAILED)
                return;
        if (b->stage < BROKER_DRAINING) {
                broker_stop(b);
                return;
        }
        if (b->stage < BROKER_CLOSING) {
                broker_say_goodbye(b);
                broker_settle(b);
                return;
        }

        broker_close_conns(b);
        b->stage = BROKER_STOPPED;
        b->events->on_stopped(b->userdata);
}

/* Return: whether others lead its shards, and who is known; or nobody comes forward to. */
static bool broker_hand_over(struct broker *b) {
        bool is_handing_over = false, is_unknown = false;

        for (size_t i = 0; i < b->n_shards; i++)
                if (!shard_is_quiet(b->shards[i]))
                        return false;
        /* What was taken is done: others lead from now on, and nobody waits for an election
         * (thesis 3.10). */
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                drive_leave(b, s);
                is_handing_over = !shard_hand_over(s) || is_handing_over;
                is_unknown = is_unknown || (s->has_handed_over && raft_leader(s->raft) == 0);
        }
        if (is_handing_over)
                return false;

        /* Who leads says so at once. Where it does not, Raft's own timer looks here again. */
        if (b->handed_over_usec == 0)
                b->handed_over_usec = io_now(b->io);
        return !is_unknown || io_now(b->io) >= usec_add(b->handed_over_usec, HAND_OVER_USEC);
}

static void broker_advance_stop(struct broker *b) {
        if (b->stage == BROKER_DRAINING) {
                if (!b->has_handed_over)
                        return;
                if (b->topics_are_changing || !list_is_empty(&b->all_fetches) ||
                    !list_is_empty(&b->all_queries) || !list_is_empty(&b->counting_purges))
                        return;

                b->stage = BROKER_CHECKPOINTING;
                for (size_t i = 0; i < b->n_shards; i++)
                        b->shards[i]->is_checkpoint_due = true;
        }

        if (b->stage == BROKER_CHECKPOINTING) {
                bool is_due = false;

                for (size_t i = 0; i < b->n_shards; i++) {
                        struct shard *s = b->shards[i];
                        int r;

                        if (!s->is_checkpoint_due)
                                continue;
                        r = shard_checkpoint(s);
                        if (r == 1 || (r < 0 && r != -EBUSY))
                                s->is_checkpoint_due = false;
                        is_due = is_due || s->is_checkpoint_due;
                }
                if (is_due)
                        return;
                for (size_t i = 0; i < b->n_shards; i++)
                        if (!shard_is_synced(b->shards[i]))
                                return;
                if (!journal_close(b->journal))
                        return;

                broker_say_goodbye(b);
        }

        if (b->stage == BROKER_CLOSING && !broker_has_unwritten(b))
                (void) io_timer_set(b->io, &b->stop_timer, 0);
}

void broker_stop(struct broker *b) {
        assert(b);

        if (b->stage >= BROKER_DRAINING)
                return;
        b->stop_usec = b->stop_usec ?: io_now(b->io) + MOVE_PROMPT_USEC;
        if (!share_drain(b, /* s= */ NULL, b->stop_usec) &&
            io_timer_set(b->io, &b->stop_timer, io_now(b->io) + SHARE_POLL_USEC) >= 0)
                return;

        trace(b->tracer,
              LOG_INFO,
              DRMQ_MESSAGE_STOPPING,
              /* fields= */ NULL,
              "Node %s is stopping",
              b->node_name);
        b->stage = BROKER_DRAINING;
        /* else: no limit */
        (void) io_timer_set(b->io, &b->stop_timer, usec_add(io_now(b->io), DRAIN_USEC));
        for (size_t i = 0; i < b->n_shards; i++)
                shard_prepare_stop(b->shards[i]);
        fetch_stop(b, /* from_leader= */ false);
        watch_stop(b);
        snapshots_stop(b);
        ships_stop(b->ships);
        broker_settle(b);
}

/* Events */

/* Lets in who waits for room for a request: large ones in the order in which they came, so that
 * none is overtaken for ever. Return: whether there was one. */
static bool broker_resume_conns(struct broker *b) {
        bool has_resumed = false;
        struct conn *c;

        while ((c = list_first(&b->paused_conns, struct conn, paused)) && conn_resume(c))
                has_resumed = true;
        if (!budget_is_low(&b->small_requests))
                return has_resumed;

        while ((c = list_first(&b->paused_small_conns, struct conn, paused))) {
                conn_resume_small(c);
                has_resumed = true;
        }
        return has_resumed;
}

/* A survey checks every shard for background work and for changes to report. Returns whether the
 * current event needs one, which it does if the metadata or the role of a replica has changed.
 * Otherwise, a routine event only sets a timer, so that all sends of a group commit share the
 * survey that follows the commit. If the node has many shards, the other events of one iteration of
 * the event loop share a survey too. */
static bool survey_is_due(struct broker *b, bool is_routine) {
        const struct heap_node *timer = &b->survey_timer.node;

        if (b->stage != BROKER_SERVING)
                return true;
        if (!b->must_survey && b->surveyed_index == broker_metadata_state(b)->index) {
                if (is_routine)
                        return !heap_node_is_linked(timer) &&
                               io_timer_set(b->io,
                                            &b->survey_timer,
                                            io_now(b->io) + SURVEY_DELAY_USEC) < 0;
                if (b->n_shards > SURVEY_SHARDS_FEW)
                        return (!heap_node_is_linked(timer) || timer->priority > io_now(b->io)) &&
                               io_timer_set(b->io, &b->survey_timer, 0) < 0;
        }

        io_timer_cancel(b->io, &b->survey_timer);
        b->must_survey = false;
        b->surveyed_index = broker_metadata_state(b)->index;
        return true;
}

static void on_survey_timer(_unused_ struct io_timer *t, void *userdata) {
        struct broker *b = userdata;

        b->must_survey = true;
        broker_settle(b);
}

static void schedule_background_work(struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++)
                enforcer_settle(b->shards[i]->enforcer);
        for (size_t i = 0; i < b->n_shards; i++)
                settings_sync_settle(b->shards[i]->settings);
        for (size_t i = 0; i < b->n_shards; i++)
                slots_settle(b->shards[i]->slots);
        for (size_t i = 0; i < b->n_shards; i++)
                tiering_settle(b->shards[i]->tiering);
        for (size_t i = 0; i < b->n_shards; i++)
                idle_sweeper_settle(coordinator_idle_sweeper(b->shards[i]->coordinator));
        for (size_t i = 0; i < b->n_shards; i++)
                output_watch_settle(coordinator_output_watch(b->shards[i]->coordinator));
        for (size_t i = 0; i < b->n_shards; i++)
                step_runner_settle(b->shards[i]->steps);
        transaction_service_settle(b->transactions);
}

static void on_settle(struct broker *b) {
        const bool surveys = survey_is_due(b, b->is_routine);
        const bool checks_node = surveys || !b->is_routine;
        struct conn *c;

        b->is_routine = false;
        if (b->stage == BROKER_FAILED)
                return; /* nothing is answered any more */

        if (checks_node) {
                floor_settle(b->floor);
                topics_settle(b);
                mirror_reports_settle(b);
                if (surveys)
                        watch_settle(b);
                readiness_settle(b->readiness);
                activities_settle(b->activities);
        }
        history_settle(b);
        /* Before the answers go out: they are among them. */
        if (b->stage == BROKER_DRAINING && !b->has_handed_over && broker_hand_over(b))
                broker_release_held(b);
        do {
                while ((c = list_pop(&b->dirty_conns, struct conn, dirty)))
                        conn_settle(c);
                fetch_resume(b);
                job_calls_resume(b);
                send_queues_settle(b);
                if (checks_node) {
                        snapshots_resume(b);
                        cluster_settle(b);
                        auth_settle(b);
                }
                ordered_settle(b->ordered);
                classic_settle(b->classic);
                for (size_t i = 0; i < b->n_shards; i++) {
                        scheduler_settle(b->shards[i]->scheduler);
                        if (surveys) {
                                coordinator_follow_window(b->shards[i]->coordinator);
                                history_follow_limits(b, b->shards[i]);
                        }
                        receivers_settle(b->shards[i]);
                        result_waits_settle(b->shards[i]);
                        coordinator_settle(b->shards[i]->coordinator);
                }
                if (checks_node)
                        peering_settle(b);
                else
                        peers_settle(b->peers);
                /* What was freed makes room: once more, as long as somebody has it. */
        } while (broker_resume_conns(b) || !list_is_empty(&b->dirty_conns));
        b->n_events++;

        if (surveys)
                schedule_background_work(b);
        if (b->stage >= BROKER_DRAINING)
                broker_advance_stop(b);
        if (surveys)
                quorum_settle(b);
        if (b->events->on_event_done)
                b->events->on_event_done(b->userdata);
}

static void on_shard_groups(void *userdata, struct shard *s) {
        (void) userdata;
        if (s->coordinator)
                coordinator_on_applied(s->coordinator);
}

/* Whether the node's start must wait for @s. It waits only for shards that can become ready without
 * another node. */
static bool delays_start(const struct broker *b, const struct shard *s) {
        return shard_is_alone(s) && !s->is_ready &&
               (!shard_is_established(s) || broker_has_floor(b) || floor_is_imminent(b->floor));
}

static void finish_start(struct broker *b) {
        if (b->stage != BROKER_STARTING)
                return;

        for (size_t i = 0; i < b->n_shards; i++)
                if (delays_start(b, b->shards[i]))
                        return;

        (void) topics_reconcile(b); /* or the next start */
        b->stage = BROKER_SERVING;  /* I1 */
        b->ready_usec = io_now(b->io);
        for (size_t i = 0; i < b->n_shards; i++) /* dead letters have waited for this */
                coordinator_on_applied(b->shards[i]->coordinator);
        b->events->on_ready(b->userdata);
        if (broker_awaits_floor(b) && broker_metadata_state(b)->index > 0)
                trace(b->tracer,
                      LOG_INFO,
                      /* message_id= */ NULL,
                      /* fields= */ NULL,
                      "The data is from an older version, so clients must wait until a majority of the nodes runs this one");
}

static void on_shard_ready(void *userdata, struct shard *s) {
        struct broker *b = userdata;

        b->must_survey = true;
        coordinator_on_leader(s->coordinator, shard_is_writable(s));
        if (b->stage == BROKER_SERVING)
                (void) topics_reconcile(b); /* what the leader before did not finish */
        finish_start(b);
}

static bool on_shard_may_be_ready(void *userdata, struct shard *s) {
        struct broker *b = userdata;

        if (floor_admits(b->floor, s))
                return true;
        finish_start(b);
        return false;
}

static void on_shard_checkpoint(void *userdata, struct shard *s, int error) {
        struct broker *b = userdata;

        if (b->scrubber)
                scrubber_notice(b->scrubber, s);
        /* After a failure the next start reads the log instead; who follows always has more. */
        if (b->stage == BROKER_CHECKPOINTING && (error < 0 || !shard_is_leader(s)))
                s->is_checkpoint_due = false;
}

static void on_shard_fatal(void *userdata, int error, const char *what) {
        broker_fail_logged(userdata, error, what);
}

/* Leaders speak at the same moments (raft_send_heartbeats()): one frame to each node has it all. */
static void on_shard_tick(void *userdata) {
        struct broker *b = userdata;

        for (size_t i = 0; i < b->n_shards; i++)
                shard_tick(b->shards[i]);
}

static void on_shard_event_done(void *userdata) {
        broker_settle(userdata);
}

static void on_shard_sent(void *userdata) {
        struct broker *b = userdata;

        b->is_routine = true;
        broker_settle(b);
}

/* The first topic policy starts the cleaner of shard 0, which removes the segments that two checkpoints
 * cover. Without any policy, the size of the log has to start it. */
static void start_metadata_cleaner(struct shard *s) {
        if (!s->state->policies.is_enabled && shard_is_writable(s) && !s->is_stopping &&
            cleaner_finds_padding(s->cleaner, s->checkpoint_bytes))
                cleaner_log_entry(s->cleaner);
}

static void on_shard_rolled(void *userdata, struct shard *s, uint64_t last_index) {
        (void) last_index;
        snapshots_on_rolled(userdata, s);
        if (s->number == SHARD_METADATA)
                start_metadata_cleaner(s);
}

static void on_shard_changed(void *userdata, struct shard *s, unsigned changes) {
        struct broker *b = userdata;

        b->must_survey = true;
        b->rights_version++; /* the state may have been replaced */
        if (!shard_is_writable(s) && s->coordinator)
                coordinator_on_leader(s->coordinator, /* is_leader= */ false);
        cluster_on_shard_changed(b, s, changes);
        if (!b->ships)
                return;
        if (changes & SHARD_INSTALLED) {
                ship_on_installed(b->ships, s);
                scrubber_end_verification(b->scrubber, s);
                scrubber_notice(b->scrubber, s);
        }
        ship_drive(b->ships, s);
}

static void on_shard_stalled(void *userdata, struct shard *s) {
        const struct broker *b = userdata;

        if (b->ships)
                ship_on_stalled(b->ships, s);
}

static bool on_shard_wants_files(void *userdata, struct shard *s, uint64_t prev_index) {
        (void) userdata;
        return ship_is_due(s, prev_index);
}

static bool on_shard_may_copy(void *userdata) {
        const struct broker *b = userdata;

        return b->ships && ships_may_copy(b->ships);
}

static void on_shard_copied(void *userdata, uint64_t n_bytes) {
        const struct broker *b = userdata;

        ships_on_copied(b->ships, n_bytes);
}

static bool on_shard_wants_entry(void *userdata, struct shard *s, uint64_t index) {
        const struct broker *b = userdata;

        return b->mender && mender_want(b->mender, s, index);
}

static void
on_shard_suspect(void *userdata, struct shard *s, uint64_t first_index, uint64_t last_index) {
        const struct broker *b = userdata;

        if (b->scrubber)
                scrubber_doubt_entries(b->scrubber, s, first_index, last_index);
}

static bool on_shard_awaits_policies(void *userdata, struct shard *s) {
        (void) userdata;
        return enforcer_defers_limits(s->enforcer);
}

static const struct state *on_shard_metadata(void *userdata) {
        return broker_metadata_state(userdata);
}

static const struct shard_events shard_events = {
        .metadata = on_shard_metadata,
        .awaits_policies = on_shard_awaits_policies,
        .on_changed = on_shard_changed,
        .wants_entry = on_shard_wants_entry,
        .on_suspect = on_shard_suspect,
        .on_stalled = on_shard_stalled,
        .wants_files = on_shard_wants_files,
        .may_copy = on_shard_may_copy,
        .on_copied = on_shard_copied,
        .on_rolled = on_shard_rolled,
        .on_ready = on_shard_ready,
        .may_be_ready = on_shard_may_be_ready,
        .on_groups = on_shard_groups,
        .on_checkpoint = on_shard_checkpoint,
        .on_tick = on_shard_tick,
        .on_fatal = on_shard_fatal,
        .on_event_done = on_shard_event_done,
        .on_sent = on_shard_sent,
};

int broker_accept(struct broker *b, struct io_stream *s) {
        return broker_accept_on(b, s, /* port= */ 0);
}

int broker_accept_on(struct broker *b, struct io_stream *s, uint16_t port) {
        struct conn *c;
        int r;

        assert(b);
        assert(s);

        r = b->stage != BROKER_SERVING && !(b->stage == BROKER_STARTING && b->has_peers)
                    ? -ECANCELED
                    : admission_accept(b, s, &c);
        if (r < 0) {
                b->metrics.n_refused++;
                io_stream_close(s);
                return r;
        }

        c->listener = listeners_find(b, port);
        b->metrics.n_accepted++;
        broker_settle(b);
        return 0;
}

/* Life */

/* These limits are for messages. Only the cleaner truncates shard 0. */
static struct retention_limits broker_retention(const struct broker_config *config,
                                                uint64_t number) {
        if (number == SHARD_METADATA)
                return (struct retention_limits){ 0 };
        return (struct retention_limits){
                .max_bytes = config->log_max_bytes,
                .max_age_usec = config->log_max_age_usec,
        };
}

static enum journal_format journal_allowed_format(void *userdata) {
        const struct broker *b = userdata;

        return b->stage == BROKER_SERVING && broker_has_floor(b) ? JOURNAL_FORMAT_STAMPED
                                                                 : JOURNAL_FORMAT_NONE;
}

static const struct journal_events journal_events = {
        .allowed_format = journal_allowed_format,
        .on_closed = on_shard_event_done,
};

/* What shards have in common. */
static void broker_shard_config(struct broker *b, const struct broker_config *config) {
        journal_configure(b->journal,
                          &(struct journal_config){
                                  .ring_bytes = config->journal_bytes,
                                  .start_writes = config->journal_start_writes,
                                  .reserve_bytes = config->reserve_bytes,
                                  .erase_usec = config->clean_within_usec / 2,
                                  .is_cached = config->direct_mode == DIRECT_NEVER,
                          });
        b->shard_config = (struct shard_config){
                .journal = b->journal,
                .buffers = b->log_buffers,
                .rows = b->row_cache,
                .node_id = datadir_identity(b->datadir)->node_id,
                .incarnation = identity_incarnation(datadir_identity(b->datadir)),
                .is_alone_by_default = !b->has_peers,
                .transport = &b->transport,
                .clock = &b->clock,
                .election_timeout_usec = config->election_timeout_usec,
                .heartbeat_usec = config->heartbeat_usec,
                .window_bytes = config->peer_window_bytes,
                .tail_bytes = config->tail_bytes,
                .segment_bytes = config->segment_bytes,
                .group_bytes = (uint32_t) config->group_bytes,
                .append_budget_bytes = (uint32_t) config->append_budget_bytes,
                .checkpoint_bytes = config->checkpoint_bytes,
                .sync_usec = config->sync_usec,
                .reserve_bytes = config->reserve_bytes,
                .direct_mode = (enum direct_mode) config->direct_mode,
                .retention = broker_retention(config, SHARD_METADATA + 1),
                .cleaner = { .within_usec = config->clean_within_usec,
                             .bytes_per_second = config->clean_bytes_per_second,
                             .lag_bytes = config->log_lag_bytes,
                             .key_map_bytes = config->compact_memory_bytes,
                             .sorts = config->sorts_log,
                             .has_key_map = &b->has_key_map,
                             .cleaners = &b->cleaners },
                .tracer = b->tracer,
        };
}

/* @recovered: see struct shard_log_config. */
static int broker_open_shard(struct broker *b,
                             uint64_t number,
                             struct recovered *recovered,
                             char **reterr_what) {
        _cleanup_(recovered_freep) struct recovered *found = recovered;
        struct shard_config config = b->shard_config;
        _cleanup_(mem_freep) char *dir = NULL;
        size_t place = broker_shard_place(b, number);
        struct shard *s;
        int r;

        assert(!broker_find_shard(b, number));

        if (!grow(b->shards, b->n_shards_allocated, b->n_shards + 1))
                return -ENOMEM;
        if (!datadir_has_shard(b->datadir, number)) {
                r = datadir_create_shard(b->datadir, &(struct datadir_shard){ .number = number });
                if (r < 0) {
                        *reterr_what = mem_asprintf("cannot create shard %" PRIu64, number);
                        return r;
                }
        }

        dir = datadir_shard_path(b->datadir, number);
        if (!dir)
                return -ENOMEM;
        config.number = number;
        config.dir = dir;
        if (number == SHARD_METADATA) {
                config.segment_bytes = SEGMENT_BYTES_METADATA;
                config.sync_usec = 0;
                config.journal = NULL; /* metadata stays readable without the journal */
                config.retention = (struct retention_limits){ 0 };
        }
        config.recovered = TAKE_PTR(found);
        r = shard_new(b->io, &config, &shard_events, b, &s);
        if (r < 0) {
                *reterr_what = mem_asprintf("cannot recover the log in %s", dir);
                return r;
        }

        r = coordinator_new(b, s, &s->coordinator);
        if (r >= 0)
                r = tiering_new(b, s, &s->tiering);
        if (r >= 0 && number != SHARD_METADATA)
                r = settings_sync_new(b, s, &s->settings);
        if (r >= 0 && number != SHARD_METADATA)
                r = slots_new(b, s, &s->slots);
        if (r >= 0 && number != SHARD_METADATA)
                r = enforcer_new(b, s, &s->enforcer);
        if (r >= 0 && number != SHARD_METADATA)
                r = scheduler_new(b, s, &s->scheduler);
        if (r >= 0 && number != SHARD_METADATA)
                r = step_runner_new(b, s, &s->steps);
        if (r < 0) {
                s->scheduler = scheduler_free(s->scheduler);
                s->tiering = tiering_free(s->tiering);
                s->settings = settings_sync_free(s->settings);
                s->slots = slots_free(s->slots);
                s->enforcer = enforcer_free(s->enforcer);
                s->coordinator = coordinator_free(s->coordinator);
                shard_free(s);
                return r;
        }

        memmove(b->shards + place + 1,
                b->shards + place,
                (b->n_shards - place) * sizeof(b->shards[0]));
        b->shards[place] = s;
        b->rights_version++;
        b->n_shards++;
        return 0;
}

static int on_take_shard(struct broker *b, uint64_t number, struct recovered *recovered) {
        _cleanup_(mem_freep) char *what = NULL;
        int r;

        assert(datadir_has_shard(b->datadir, number));

        r = broker_open_shard(b, number, recovered, &what);
        if (r >= 0)
                shard_start(broker_find_shard(b, number));
        return r;
}

static void on_drop_shard(struct broker *b, struct shard *s) {
        const size_t place = broker_shard_place(b, s->number);
        const uint64_t number = s->number;

        assert(b->shards[place] == s);

        /* Nobody finds it from here on; who knows of it lets go. */
        b->n_shards--;
        memmove(b->shards + place,
                b->shards + place + 1,
                (b->n_shards - place) * sizeof(b->shards[0]));
        watches_wake_all(&s->watches);
        hand_overs_on_gone(b, number);
        snapshots_on_gone(b, number);
        ship_forget(b->ships, s);
        mender_forget(b->mender, number);
        scrubber_forget(b->scrubber, s);
        s->tiering = tiering_free(s->tiering);
        s->scheduler = scheduler_free(s->scheduler);
        s->steps = step_runner_free(s->steps);
        s->enforcer = enforcer_free(s->enforcer);
        s->settings = settings_sync_free(s->settings);
        s->slots = slots_free(s->slots);
        s->coordinator = coordinator_free(s->coordinator);
        receivers_free(s);
        result_waits_free(s);
        shard_free(s);
        mesh_touch(b->mesh);
}

/* An older build made its shards one by one: a crash may have come in between. It knew no other nodes; those
 * of a cluster may have what is not here. */
static bool may_lack_shards(const struct broker *b) {
        const struct shard *s = broker_find_shard(b, SHARD_METADATA);

        return !b->has_peers && (!s || (s->raft && raft_membership(s->raft)->n == 1));
}

/* What a later version has written need not be read to know that it cannot be. */
static int check_feature_level(const struct broker *b, char **reterr_what) {
        const uint64_t level = broker_metadata_state(b)->cluster.feature_level;
        const uint64_t offered = MAX(b->feature_level, (uint64_t) FEATURE_LEVEL_MAX);

        if (level <= offered)
                return 0;
        *reterr_what = mem_asprintf("the cluster uses feature level %" PRIu64
                                    ", but version %s offers only level %" PRIu64,
                                    level,
                                    b->version,
                                    offered);
        return -EPROTONOSUPPORT;
}

static int on_open_shards(struct broker *b, char **reterr_what) {
        const uint64_t *shards;
        size_t n_shards;
        int r;

        shards = datadir_shards(b->datadir, &n_shards);
        for (size_t i = 0; i < n_shards; i++) {
                r = broker_open_shard(b, shards[i], /* recovered= */ NULL, reterr_what);
                if (r >= 0 && shards[i] == SHARD_METADATA)
                        r = check_feature_level(b, reterr_what);
                if (r < 0)
                        return r;
        }
        for (uint64_t i = 0; i < N_SHARDS_AT_BIRTH && may_lack_shards(b); i++) {
                r = broker_find_shard(b, i)
                            ? 0
                            : broker_open_shard(b, i, /* recovered= */ NULL, reterr_what);
                if (r < 0)
                        return r;
        }
        return n_shards > 0 ? cluster_note_record(b) : 0;
}

/* The lower of the two limits. 0: there is none. */
static uint64_t copy_rate(const struct broker_config *config) {
        const uint64_t a = config->catch_up_bytes_per_second, b = config->throttle_bytes_per_second;

        return MIN(a, b) ?: MAX(a, b);
}

static int broker_open(struct broker *b, const struct broker_config *config, char **reterr_what) {
        int r;

        b->log_buffers =
                log_buffers_new(b->io, config->log_buffers_bytes, config->log_buffer_bytes);
        b->row_cache = row_cache_new(b->io,
                                     config->row_cache_bytes ?: 2 * config->fetch_budget_bytes,
                                     fetch_resume_stalled,
                                     b);
        if (!b->log_buffers || !b->row_cache)
                return -ENOMEM;
        r = datadir_open(
                b->io, config->data_dir, config->node_id, b->tracer, &b->datadir, reterr_what);
        if (r >= 0)
                r = journal_new(b->io, b->datadir, &journal_events, b, &b->journal);
        if (r >= 0)
                r = peering_open(b, config, reterr_what);
        if (r < 0)
                return r;
        (void) tiering_clear_staging(b->io, config->data_dir); /* or the next upload does */
        r = cluster_open(b, config, reterr_what);
        if (r < 0) {
                if (!*reterr_what)
                        *reterr_what = mem_asprintf("cannot create the initial shards in %s",
                                                    config->data_dir);
                return r;
        }

        broker_shard_config(b, config);
        r = ships_new(b, copy_rate(config), &b->ships);
        if (r >= 0)
                r = mender_new(b, &b->mender);
        if (r >= 0)
                r = range_reads_new(&b->range_reads);
        if (r >= 0)
                r = cold_cache_new(b, &b->cold_cache);
        if (r >= 0)
                r = cold_sampler_new(b, &b->cold_sampler);
        if (r >= 0)
                r = scrubber_new(b, config, &b->scrubber);
        if (r < 0)
                return r;
        cold_cache_set_limit(b->cold_cache, config->cold_cache_bytes);
        r = cluster_is_unborn(b) ? 0 : broker_open_shards(b, reterr_what);
        if (r < 0)
                return r;

        auth_scan_log(b);
        r = snapshots_open(b);
        if (r < 0)
                *reterr_what = mem_asprintf("cannot read %s/snapshots", config->data_dir);
        return r;
}

/* What holds at a start and can change later. */
static void broker_apply(struct broker *b, const struct broker_config *config) {
        uint64_t request_bytes = config->request_budget_bytes;
        uint64_t fetch_bytes = config->fetch_budget_bytes;

        b->rights_version++;
        b->auth->anonymous = (enum anonymous_access) config->anonymous;
        issuers_configure(b->auth->issuers, &config->oidc);
        b->idle_usec = config->idle_usec;
        b->auto_create = config->auto_create;
        b->throttle_bytes_per_second = config->throttle_bytes_per_second;
        b->auto_join = config->auto_join;
        b->verify_compressed = config->verify_compressed;
        b->default_partitions = (uint32_t) config->default_partitions;
        b->default_replicas = (unsigned) config->default_replicas;
        b->initial_rebalance_usec = config->initial_rebalance_usec;
        b->join_grace_usec = config->join_grace_usec;
        b->group_idle_usec = config->group_idle_usec;
        b->group_expiry_usec = config->group_expiry_usec;
        b->connections_max = config->connections_max;
        b->requests_per_connection = config->requests_per_connection;
        b->connection_out_bytes = config->connection_out_bytes;
        b->batch_bytes_max = config->batch_bytes_max;
        b->poll_usec_max = config->poll_usec_max;
        b->partitions_max = config->partitions_max;
        b->positions_max = config->positions_max;
        b->delayed_max = config->delayed_max;
        b->transaction_limits = config->transactions;
        b->failed_max = config->failed_max;
        b->dedup_ids = config->dedup_ids;
        b->queue_ids_max = config->queue_ids_max;
        b->tiering = config->tiering;
        b->dedup_age_ms = (int64_t) (config->dedup_age_usec / USEC_PER_MSEC);
        b->history_bytes = config->history_bytes;
        b->history_age_ms = config->history_age_usec / USEC_PER_MSEC;
        b->snapshots_max = config->snapshots_max;
        budget_set_limit(&b->requests, request_bytes, request_bytes / 2);
        budget_set_limit(&b->small_requests, request_bytes / 8, request_bytes / 16);
        budget_set_limit(&b->fetches, fetch_bytes, fetch_bytes / 2);
        budget_set_limit(&b->answers, config->answer_budget_bytes, config->answer_budget_bytes);
        budget_set_limit(&b->polls, config->poll_budget_bytes, config->poll_budget_bytes);
}

static void on_start_shards(struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++) {
                shard_start(b->shards[i]);
                scrubber_notice(b->scrubber, b->shards[i]);
        }
        /* where none of them can lead: it serves what is good */
        on_shard_ready(b, broker_metadata(b));
}

static const struct broker_hooks hooks = {
        .settle = on_settle,
        .open_shards = on_open_shards,
        .start_shards = on_start_shards,
        .take_shard = on_take_shard,
        .drop_shard = on_drop_shard,
        .on_bad_pack = scrubber_on_bad_read,
        .request_label = request_type_label,
        .drain_shard = share_drain,
        .serve = request_serve_local,
};

static const struct conn_events conn_events = {
        .on_turn = produce_judge,
        .on_drained = fetch_on_conn_drained,
        .on_gone = seats_on_conn_gone,
        .fetches_wait = fetches_wait,
};

static const struct conn_protocol *const protocols[] = {
        &http_protocol,
        &kafka_protocol,
        &native_protocol,
};

int broker_new(struct io *io,
               const struct broker_config *config,
               const struct broker_events *events,
               void *userdata,
               struct broker **ret,
               char **reterr_what) {
        _cleanup_(broker_freep) struct broker *b = NULL;
        int r;

        assert(io);
        assert(config);
        assert(events);
        assert(ret);
        assert(reterr_what);

        *reterr_what = NULL;
        b = new0(struct broker, 1);
        if (!b)
                return -ENOMEM;

        b->io = io;
        b->tracer = config->tracer;
        b->events = events;
        b->userdata = userdata;
        b->hooks = &hooks;
        b->conn_events = &conn_events;
        b->protocols = protocols;
        b->pid = config->pid;
        b->started_usec = config->started_usec;
        b->survey_timer = (struct io_timer){ .on_timer = on_survey_timer, .userdata = b };
        b->stop_timer = (struct io_timer){ .on_timer = broker_on_stop_timer, .userdata = b };
        list_init(&b->conns);
        list_init(&b->cleaners);
        relay_init(b);
        share_sessions_init(&b->share_sessions);
        list_init(&b->candidates);
        list_init(&b->dirty_conns);
        list_init(&b->paused_conns);
        list_init(&b->paused_small_conns);
        list_init(&b->all_fetches);
        fetch_sessions_init(b);
        list_init(&b->waiting_fetches);
        list_init(&b->waiting_jobs);
        list_init(&b->stalled_fetches);
        list_init(&b->all_queries);
        list_init(&b->counting_purges);
        list_init(&b->openings);
        list_init(&b->rejects);
        list_init(&b->job_calls);
        list_init(&b->job_line);
        list_init(&b->id_inquiries);
        list_init(&b->cold_calls);
        list_init(&b->topic_changes);
        list_init(&b->waiting_topic_changes);
        list_init(&b->group_config_changes);
        list_init(&b->trials);
        list_init(&b->decisions);
        list_init(&b->hand_overs);
        list_init(&b->held);
        clock_init(&b->clock, io, b->tracer);
        watch_init(b);
        quorum_init(b);
        metrics_init(&b->metrics, (uint32_t) config->metrics_partitions);
        kafka_init_metrics(&b->metrics);
        if (auth_new(b, config) < 0 || history_new(&b->history) < 0 ||
            readiness_new(b, &b->readiness) < 0 || activities_new(b, &b->activities) < 0 ||
            slowness_new(b, &b->slowness) < 0 || floor_new(b, &b->floor) < 0)
                return -ENOMEM;
        broker_apply(b, config);
        r = node_labels_from(config->rack, config->only_role, &b->labels);
        if (r < 0)
                return r;
        b->node_name = mem_strdup(config->node_name);
        b->advertise = mem_strdup(config->advertise);
        b->version = mem_strdup(config->version);
        if (!b->node_name || !b->advertise || !b->version ||
            listeners_open(b, config->listeners, config->n_listeners) < 0)
                return -ENOMEM;

        r = ordered_coordinator_new(b, kafka_prefers_range, &b->ordered);
        if (r >= 0)
                r = mirror_reports_new(&b->mirror_reports);
        if (r >= 0)
                r = balancer_new(b, config, &b->balancer);
        if (r >= 0)
                r = transaction_service_new(b, &b->transactions);
        if (r >= 0)
                r = classic_new(b, &b->classic);
        if (r >= 0)
                r = broker_open(b, config, reterr_what);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(b);
        return 0;
}

void broker_freeze(struct broker *b) {
        issuers_freeze(b->auth->issuers);
        activities_freeze(b->activities);
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->number != SHARD_METADATA) {
                        enforcer_freeze(b->shards[i]->enforcer);
                        scheduler_freeze(b->shards[i]->scheduler);
                        step_runner_freeze(b->shards[i]->steps);
                }
}

void broker_start(struct broker *b) {
        assert(b);
        assert(b->stage == BROKER_STARTING);

        if (!cluster_is_unborn(b))
                broker_start_shards(b);
        cluster_start(b);
        broker_settle(b);
}

void broker_reconfigure(struct broker *b, const struct broker_config *config) {
        assert(b);
        assert(config);

        broker_apply(b, config);
        ships_set_rate(b->ships, copy_rate(config));
        scrubber_set_config(b->scrubber, config);
        cold_cache_set_limit(b->cold_cache, config->cold_cache_bytes);
        mesh_configure(b->mesh, config);
        balancer_set_config(b->balancer, config);
        broker_shard_config(b, config);
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];
                const struct retention_limits limits = broker_retention(config, s->number);

                s->checkpoint_bytes = config->checkpoint_bytes;
                shard_set_retention(s, &limits);
                cleaner_set_config(s->cleaner, &b->shard_config.cleaner);
                shard_log_set_reserve(s->log, splitter_reserve_bytes(b));
                if (s->number != SHARD_METADATA)
                        shard_log_set_sync(s->log, config->sync_usec);
        }
        broker_settle(b); /* there may be room now */
}

int broker_set_keys(struct broker *b, const struct broker_keys *keys, bool is_in_event) {
        int r = auth_set_keys(b, keys);

        for (unsigned i = 0; r >= 0 && i < 2 && keys->secrets[0].bytes; i++)
                r = peers_set_secret(b->peers, i > 0, keys->secrets[i].bytes, keys->secrets[i].n);
        peers_check_links(b->peers, keys->closes_links);
        if (!is_in_event)
                broker_settle(b);
        return r;
}

void broker_set_settings(struct broker *b, const struct broker_setting *settings, size_t n) {
        assert(b);
        assert(settings || n == 0);

        b->settings = settings;
        b->n_settings = n;
        b->rights_version++;
}

struct broker *broker_free(struct broker *b) {
        if (!b)
                return NULL;

        b->stage = BROKER_FAILED; /* nothing is answered from here on */
        io_timer_cancel(b->io, &b->stop_timer);
        broker_close_conns(b);
        send_queues_settle(b);
        b->users = user_loads_free(b->users);
        b->classic = classic_free(b->classic);
        b->rejections = kafka_rejections_free(b->rejections);
        b->readiness = readiness_free(b->readiness);
        b->activities = activities_free(b->activities);
        cluster_free(b);
        b->balancer = balancer_free(b->balancer);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->enforcer = enforcer_free(b->shards[i]->enforcer);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->settings = settings_sync_free(b->shards[i]->settings);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->slots = slots_free(b->shards[i]->slots);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->scheduler = scheduler_free(b->shards[i]->scheduler);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->steps = step_runner_free(b->shards[i]->steps);
        for (size_t i = 0; i < b->n_shards; i++)
                b->shards[i]->tiering = tiering_free(b->shards[i]->tiering);
        b->zones = zone_cache_free(b->zones);
        b->ships = ships_free(b->ships);
        b->mender = mender_free(b->mender);
        b->range_reads = range_reads_free(b->range_reads);
        b->scrubber = scrubber_free(b->scrubber);
        transaction_service_stop(b->transactions);
        cold_calls_free(b);
        b->peers = peers_free(b->peers);
        fetch_free_all(b);
        offsets_free_all(b);
        purges_free_all(b);
        standalones_free(b);
        produce_openings_free(b);
        ordered_rejects_free(b);
        job_calls_free(b);
        group_sums_cancel(b);
        b->cold_sampler = cold_sampler_free(b->cold_sampler);
        trials_free_all(b);
        topics_free_all(b);
        decisions_free_all(b);
        hand_overs_free_all(b);
        broker_free_held(b);
        b->snapshots = snapshots_free(b->snapshots);
        /* Who waits is told in there, and may look at the shard once more. */
        for (; b->n_shards > 0; b->n_shards--) {
                coordinator_free(b->shards[b->n_shards - 1]->coordinator);
                receivers_free(b->shards[b->n_shards - 1]);
                result_waits_free(b->shards[b->n_shards - 1]);
                shard_free(b->shards[b->n_shards - 1]);
        }
        mem_free(b->shards);
        b->floor = floor_free(b->floor);
        b->cold_cache = cold_cache_free(b->cold_cache);
        b->transactions = transaction_service_free(b->transactions);
        b->ordered = ordered_coordinator_free(b->ordered);
        b->mirror_reports = mirror_reports_free(b->mirror_reports);
        uncopied_clear(b);
        b->outboxes = mem_free(b->outboxes);
        io_timer_cancel(b->io, &b->survey_timer);
        b->journal = journal_free(b->journal);
        b->row_cache = row_cache_free(b->row_cache);
        b->log_buffers = log_buffers_free(b->log_buffers);
        b->slowness = slowness_free(b->slowness);
        b->datadir = datadir_free(b->datadir);
        watch_done(b);
        b->history = history_free(b->history);
        quorum_done(b);
        metrics_done(&b->metrics);
        auth_free(b);
        mem_free(b->node_name);
        listeners_close(b);
        mem_free(b->advertise);
        mem_free(b->version);
        return mem_free(b);
}

const struct cluster *broker_cluster(const struct broker *b) {
        assert(b);
        return &broker_metadata_state(b)->cluster;
}

bool broker_has_others(const struct broker *b) {
        assert(b);

        MAP_FOREACH(&broker_cluster(b)->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state != NODE_REMOVED && n->id != datadir_identity(b->datadir)->node_id)
                        return true;
        }
        return false;
}

bool broker_has_login_backlog(const struct broker *b) {
        return b->auth->n_password_jobs >= PASSWORD_JOBS_BACKLOG;
}

void broker_list_problems(const struct broker *b, struct problem_list *l) {
        broker_problems(b, l);
}

char *broker_list_addresses(const struct broker *b, bool *ret_is_complete) {
        return listeners_list_addresses(b, ret_is_complete);
}

void broker_summary(const struct broker *b, struct broker_summary *ret) {
        const struct shard *data;

        assert(b);
        assert(ret);

        data = b->n_shards > 0 ? b->shards[b->n_shards > 1 ? 1 : 0] : NULL;
        *ret = (struct broker_summary){
                .node_id = datadir_identity(b->datadir)->node_id,
                .n_topics = broker_metadata_state(b)->topics.n_nodes,
                .n_connections = b->n_conns,
                .role = raft_role_name(data && data->raft ? raft_role(data->raft) : RAFT_FOLLOWER),
                .term = !data        ? 0
                        : data->raft ? raft_term(data->raft)
                                     : shard_log_term(data->log),
                .is_writable = true,
                .is_unborn = cluster_is_unborn(b),
                .ignores_peers = broker_ignores_peers(b),
        };
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard_log_stats stats;

                shard_log_stats(b->shards[i]->log, &stats);
                ret->log_bytes += stats.n_bytes;
                ret->n_replayed += b->shards[i]->n_replayed;
                ret->is_writable =
                        ret->is_writable && b->shards[i]->raft && !b->shards[i]->has_failed;
        }
}
