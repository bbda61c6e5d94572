/* SPDX-License-Identifier: Apache-2.0 */

/* A broker and its machine; checkers start, running and damage. */

#include "tests/sim/world/server.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "drmqd/config-cluster.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cold/cache.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/shard/cleaner/cleaner.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "log/journal/journal.h"
#include "log/journal/replay.h"
#include "log/read/row-cache.h"
#include "log/segments/buffers.h"
#include "raft/rollback.h"
#include "tests/sim/checkers/check-offline.h"
#include "tests/sim/world/journal-damage.h"

/* How long a broker that ended by itself is down: as a service manager would wait. */
#define RESTART_USEC (100 * USEC_PER_MSEC)
/* With faults about, a start may fail again and again; not without. */
#define STARTS_FAILED_MAX 200u

static void on_log(void *userdata, const struct log_record *record) {
        struct sim_server *s = userdata;

        sim_trace(sim_world_trace(s->world),
                  "%s says <%d>: %s",
                  s->name,
                  record->level,
                  record->text);
}

/* What was reported before it was synced may be lost where it was younger than the interval, a write
 * and a sync, when the process ended. */
static void note_power_lost(struct sim_server *s) {
        const usec_t young_usec = usec_add(s->config.sync_usec, 4 * s->slow_usec);

        s->has_lost_end = s->lost_power && s->config.sync_usec > 0 && s->config.n_nodes == 0;
        s->kept_usec = s->had_stopped ? USEC_INFINITY : usec_sub(s->ended_usec, young_usec);
        s->ended_usec = USEC_INFINITY;
        s->lost_power = s->had_stopped = false;
        s->slow_usec = s->speed.log_max;
}

static void on_ready(void *userdata) {
        struct sim_server *s = userdata;
        struct broker_summary summary;

        sim_trace(sim_world_trace(s->world), "%s is ready", s->name);
        s->is_ready = true;
        note_power_lost(s);
        s->n_starts_failed = 0;
        broker_summary(s->broker, &summary);
        sim_checked(s->verdict, "start");
        sim_checked(s->verdict, "running");
        if (!summary.is_writable && !s->may_find_damage && s->config.n_nodes == 0)
                sim_violation(s->verdict,
                              "damage",
                              "nothing was damaged, and %s takes no messages after a start",
                              s->name);
        sim_disk_check_on_ready(s->check,
                                /* must_rise= */ !s->may_find_damage && s->config.n_nodes == 0);
        /* A replica knows again what it had applied only when a leader tells it. */
        if (!s->may_find_damage && s->config.n_nodes == 0)
                sim_retention_on_ready(s->retention, s->broker, s->has_lost_end);
}

static void on_stopped(void *userdata) {
        struct sim_server *s = userdata;

        sim_trace(sim_world_trace(s->world), "%s has stopped", s->name);
        s->is_stopped = true;
}

static void on_fatal(void *userdata, int error, const char *what) {
        struct sim_server *s = userdata;

        sim_trace(sim_world_trace(s->world), "%s fails: %d, %s", s->name, error, what ?: "");
        s->fatal = error;
        if ((error == -EKEYREVOKED && s->may_be_removed) || (error == -EXDEV && s->is_cloned)) {
                s->is_removed = true;
                return;
        }
        sim_skipped(s->verdict, "running"); /* or it is a violation */
        if (!s->had_disk_faults && !sim_disk_has_crashed(s->disk) &&
            !(s->may_find_damage && error == -EBADMSG))
                sim_violation(s->verdict,
                              "running",
                              "%s stops, and its disk has no fault: %s (%d)",
                              s->name,
                              what ?: "it does not say why",
                              error);
}

/* The same in every run. */
static void on_usage(void *userdata, struct broker_usage *ret) {
        (void) userdata;
        *ret = (struct broker_usage){
                .resident_bytes = UINT64_C(64) << 20,
                .cpu_usec = USEC_PER_SEC,
                .n_files = 16,
                .n_files_max = 1024,
        };
}

static int
on_judge_setting(void *userdata, const char *key, const char *value, char **reterr_text) {
        (void) userdata;
        return config_judge_setting(key, value, reterr_text);
}

/* As the daemon's shell does; what the server was set up with is its default. */
static void on_settings(void *userdata) {
        struct sim_server *s = userdata;
        struct config_notes notes = {};
        struct config c;

        config_init(&c);
        c.broker = s->config;
        c.broker.nodes = NULL; /* as in the daemon, which has them from the command line */
        c.broker.n_nodes = 0;
        if (config_follow(&c, broker_cluster(s->broker), &notes) < 0)
                abort();
        broker_reconfigure(s->broker, &c.broker);
        config_done(&c);
        config_notes_done(&notes);
}

static const struct broker_events events = {
        .on_ready = on_ready,
        .on_stopped = on_stopped,
        .on_fatal = on_fatal,
        .on_usage = on_usage,
        .on_judge_setting = on_judge_setting,
        .on_settings = on_settings,
};

static void on_crash(void *userdata) {
        struct sim_server *s = userdata;

        s->has_crashed = true;
}

static void on_accept(void *userdata, struct io_stream *stream) {
        struct sim_server *s = userdata;

        (void) broker_accept(s->broker, stream); /* what it cannot take it has closed */
}

/* @from: the disk to copy; NULL for an empty one. */
static void new_disk(struct sim_server *s, const struct sim_disk *from, uint64_t seed) {
        (void) (from ? sim_disk_clone(from, seed, &s->disk) : sim_disk_new(seed, &s->disk));
        s->n_syncs_failed = 0;
        sim_disk_set_trace(s->disk, sim_world_trace(s->world), s->name);
        (void) sim_disk_check_new(s->verdict, s->disk, SIM_SERVER_DATA_DIR, &s->check);
        (void) sim_retention_new(s->verdict, &s->retention);
}

static void free_disk(struct sim_server *s) {
        s->check = sim_disk_check_free(s->check);
        s->retention = sim_retention_free(s->retention);
        s->disk = sim_disk_free(s->disk);
}

void sim_server_init(struct sim_server *s,
                     unsigned number,
                     struct sim_world *w,
                     struct sim_verdict *v,
                     uint64_t seed) {
        *s = (struct sim_server){
                .number = number,
                .world = w,
                .verdict = v,
                .tracer = { .emit = on_log, .userdata = s },
                .speed = sim_disk_speed_default,
                .restart_usec = 0,
        };
        (void) snprintf(s->name, sizeof(s->name), "node%u", number);
        (void) snprintf(s->address, sizeof(s->address), "%s:%u", s->name, SIM_SERVER_PORT);
        new_disk(s, /* from= */ NULL, seed);

        broker_config_init(&s->config);
        s->ended_usec = USEC_INFINITY;
        s->config.data_dir = SIM_SERVER_DATA_DIR;
        s->config.node_name = s->name;
        s->config.node_id = number;
        s->config.advertise = s->address;
        s->config.version = "0";
        s->config.pid = number;
        s->config.tracer = &s->tracer;
}

void sim_server_set_peers(struct sim_server *s, unsigned n_servers) {
        size_t n = 0;

        for (unsigned i = 1; i <= n_servers; i++) {
                if (i == s->number)
                        continue;
                (void) snprintf(s->peer_addresses[n],
                                sizeof(s->peer_addresses[n]),
                                "node%u:%u",
                                i,
                                SIM_SERVER_PORT);
                s->peers[n] = (struct broker_peer){ .node_id = i, .address = s->peer_addresses[n] };
                n++;
        }
        s->config.nodes = s->peers;
        s->config.n_nodes = n;
}

/* Adds what the broker has done in the background since its start to the counts of the run. */
static void count_background_work(const struct broker *b, struct sim_trace *t) {
        struct cold_cache_status cache = {};
        struct balancer_stats moves;

        balancer_stats(b->balancer, &moves);
        t->counts[SIM_COUNT_EVENING_MOVES] += moves.n_started[BALANCE_COUNT];
        t->counts[SIM_COUNT_LEADER_MOVES] += moves.n_started[BALANCE_LOAD];
        t->counts[SIM_COUNT_REPLACEMENTS] += moves.n_started[BALANCE_REPLACE];
        if (b->cold_cache)
                cold_cache_status(b->cold_cache, &cache);
        t->counts[SIM_COUNT_DOWNLOADS] += cache.n_requests;
        if (b->log_buffers)
                t->counts[SIM_COUNT_BUFFER_READ_BYTES] += b->log_buffers->read_bytes;
        if (b->journal)
                t->counts[SIM_COUNT_WRITE_BACKS] += journal_stats(b->journal).n_write_backs;
        if (b->row_cache)
                t->counts[SIM_COUNT_CACHED_ROWS] += row_cache_stats(b->row_cache).n_served_rows;
        t->counts[SIM_COUNT_ROUND_READS] += b->n_round_reads;
        t->counts[SIM_COUNT_AHEAD_READS] += b->n_ahead_reads;
        if (b->scrubber)
                t->counts[SIM_COUNT_SCRUB_REPAIRS] += scrubber_stats(b->scrubber).n_repaired;
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct cleaner *c = b->shards[i]->cleaner;
                struct compactor_status compactor;
                struct tiering_status tiering = {};
                struct cleaner_status cleaner;
                struct shard_log_stats log;

                shard_log_stats(b->shards[i]->log, &log);
                t->counts[SIM_COUNT_GROWN_GROUPS] += log.n_grown_groups;
                t->counts[SIM_COUNT_UNMOVED_GROUPS] += log.n_unmoved_groups;
                t->counts[SIM_COUNT_ALLOCATED_FILES] += log.n_allocated_files;
                t->counts[SIM_COUNT_STREAMING_STEPS] += log.n_streaming_steps;
                if (b->shards[i]->tiering)
                        tiering_status(b->shards[i]->tiering, &tiering);
                t->counts[SIM_COUNT_UPLOADS] += tiering.n_uploads;
                if (!c)
                        continue;
                cleaner_status(c, &cleaner);
                compactor_status(cleaner_compactor(c), &compactor);
                t->counts[SIM_COUNT_CLEANER_WRITTEN_BYTES] += cleaner.written_bytes;
                t->counts[SIM_COUNT_CLEANER_FREED_BYTES] += cleaner.freed_bytes;
                t->counts[SIM_COUNT_SORTED_BYTES] += cleaner.sorted_bytes;
                for (size_t k = 0; k < log.n_packs; k++)
                        t->counts[SIM_COUNT_SIBLINGS] +=
                                store_stretch_begin(shard_log_store(b->shards[i]->log), k) < k;
                t->counts[SIM_COUNT_SUPERSEDED] += compactor.sums.n_superseded;
                t->counts[SIM_COUNT_TOMBSTONES_DROPPED] += compactor.sums.n_tombstones;
        }
}

/* The process is gone, in whatever way. */
static void end_process(struct sim_server *s, bool is_silent) {
        if (s->process) {
                s->ended_usec = MIN(s->ended_usec, sim_world_now(s->world));
                s->had_stopped = s->had_stopped || s->is_stopped;
                /* a sync that failed has lost what it did not write, also where it did not hear of it */
                s->lost_power = s->lost_power || s->fatal == -EIO ||
                                sim_disk_n_syncs_failed(s->disk) > s->n_syncs_failed;
                s->n_syncs_failed = sim_disk_n_syncs_failed(s->disk);
                sim_process_kill(s->process, is_silent);
        }
        if (s->broker && sim_world_trace(s->world))
                count_background_work(s->broker, sim_world_trace(s->world));
        s->broker = broker_free(s->broker);
        s->process = sim_process_free(s->process);
        s->is_ready = false;
        s->is_stopped = false;
        s->has_crashed = false;
        s->fatal = 0;
}

void sim_server_done(struct sim_server *s) {
        end_process(s, /* is_silent= */ false);
        free_disk(s);
}

void sim_server_end(struct sim_server *s, bool power_cut, usec_t down_usec) {
        power_cut = power_cut && !s->keeps_power;
        end_process(s, /* is_silent= */ power_cut);
        if (power_cut)
                sim_disk_power_cut(s->disk);
        else
                sim_disk_kill(s->disk);
        s->lost_power = s->lost_power || power_cut;
        if (power_cut && s->config.sync_usec > 0)
                down_usec = MAX(down_usec, RESTART_USEC); /* no answer is still on its way then */
        s->restart_usec = sim_world_now(s->world) + down_usec;
}

void sim_server_wipe(struct sim_server *s, usec_t down_usec) {
        sim_trace(sim_world_trace(s->world), "%s: its disk is wiped", s->name);
        end_process(s, /* is_silent= */ false);
        free_disk(s);
        new_disk(s, /* from= */ NULL, random_u64(sim_world_random(s->world)));
        s->is_removed = false;
        s->may_find_damage = false;
        s->is_lost = false;
        memset(s->bad_checkpoints, 0, sizeof(s->bad_checkpoints));
        s->n_wipes++;
        s->restart_usec = sim_world_now(s->world) + down_usec;
}

void sim_server_lose(struct sim_server *s) {
        sim_server_wipe(s, /* down_usec= */ 0);
        s->restart_usec = USEC_INFINITY;
        s->is_lost = true;
}

void sim_server_swap_disks(struct sim_server *s, struct sim_server *other, usec_t down_usec) {
        struct sim_server before;

        sim_server_end(s, /* power_cut= */ false, down_usec);
        sim_server_end(other, /* power_cut= */ false, /* down_usec= */ 0);
        other->restart_usec = USEC_INFINITY;
        before = *s;
        s->disk = other->disk;
        s->check = other->check;
        s->retention = other->retention;
        s->n_syncs_failed = other->n_syncs_failed;
        other->disk = before.disk;
        other->check = before.check;
        other->retention = before.retention;
        other->n_syncs_failed = before.n_syncs_failed;
}

void sim_server_roll_back(struct sim_server *s, const struct sim_disk *snapshot, usec_t down_usec) {
        sim_trace(sim_world_trace(s->world), "%s: its disk is rolled back", s->name);
        end_process(s, /* is_silent= */ true);
        free_disk(s);
        new_disk(s, snapshot, random_u64(sim_world_random(s->world)));
        sim_disk_power_cut(s->disk);
        s->is_rolled_back = true;
        s->restart_usec = usec_add(sim_world_now(s->world), down_usec);
}

void sim_server_clone(struct sim_server *clone, struct sim_server *s, unsigned machine) {
        sim_server_init(clone, machine, s->world, s->verdict, /* seed= */ machine);
        clone->machine = machine;
        clone->number = s->number;
        clone->config = s->config;
        clone->config.tracer = &clone->tracer;
        sim_server_roll_back(clone, s->disk, USEC_INFINITY);
        clone->is_cloned = s->is_cloned = s->is_rolled_back = true;
}

void sim_server_replace(struct sim_server *s) {
        s->is_lost = false;
        s->restart_usec = sim_world_now(s->world);
}

/* A start did not come to its end. */
static void on_start_failed(struct sim_server *s, int error, const char *what) {
        /* One of several goes on with what is good, and asks the others for the rest. */
        bool is_damage = s->may_find_damage && error == -EBADMSG && s->config.n_nodes == 0;
        bool is_fault = s->has_disk_faults && (error == -EIO || error == -ENOSPC);

        sim_trace(
                sim_world_trace(s->world), "%s does not start: %d, %s", s->name, error, what ?: "");
        s->lost_power = s->lost_power || error == -EIO; /* as in end_process() */
        if (s->has_bad_journal && error == -EBADMSG) {
                sim_server_end(s, /* power_cut= */ false, RESTART_USEC);
                return;
        }
        if (is_damage) {
                sim_server_end(s, /* power_cut= */ false, RESTART_USEC);
                s->restart_usec = USEC_INFINITY;
                s->is_wrecked = true;
                return;
        }
        if (!is_fault || ++s->n_starts_failed > STARTS_FAILED_MAX)
                sim_violation(s->verdict,
                              "start",
                              "%s does not start on what a crash left: %s (%d)",
                              s->name,
                              what ?: "it does not say why",
                              error);
        sim_server_end(s, /* power_cut= */ false, RESTART_USEC);
}

/* It has carried out what it intended before it ended: a log that was received replaces what was. */
static bool has_replaced_log(const struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->report.intent_carried_out)
                        return true;
        return false;
}

static void count_journal_patches(struct sim_server *s) {
        _cleanup_(journal_patches_done) struct journal_patches patches = {};

        if (journal_read(sim_process_io(s->process), SIM_SERVER_DATA_DIR, /* mark= */ 0, &patches) <
            0)
                return;
        for (size_t i = 0; i < patches.n; i++)
                if (patches.items[i].differs)
                        sim_count(sim_world_trace(s->world), SIM_COUNT_JOURNAL_RESTORED);
}

void sim_server_start(struct sim_server *s) {
        _cleanup_(mem_freep) char *what = NULL;
        int r;

        assert(!s->process);

        s->n_starts++;
        s->restart_usec = USEC_INFINITY;
        s->had_disk_faults = s->has_disk_faults;
        sim_disk_restart(s->disk);
        (void) sim_process_new(s->world, s->name, s->disk, on_crash, s, &s->process);
        sim_process_io(s->process)->bucket = s->bucket;
        sim_process_set_machine(s->process, s->machine ?: s->number);
        sim_process_set_speed(s->process, &s->speed);
        sim_process_shift_wall(s->process, s->wall_shift_ms);
        sim_disk_check_before_start(s->check, s->config.n_nodes > 0);
        count_journal_patches(s);
        if (s->lost_power && !s->has_bad_journal && !s->may_find_damage)
                sim_offline_check(s->verdict, s->disk, SIM_SERVER_DATA_DIR, s->name);

        s->config.started_usec = sim_world_now(s->world);
        r = broker_new(sim_process_io(s->process), &s->config, &events, s, &s->broker, &what);
        if (sim_disk_has_crashed(s->disk))
                return; /* the world notices */
        if (r < 0) {
                on_start_failed(s, r, what);
                return;
        }

        if (!has_replaced_log(s->broker))
                sim_disk_check_after_start(s->check);
        sim_server_listen(s, s->config.listen_ip);
        broker_start(s->broker);
}

void sim_server_listen(struct sim_server *s, const char *ip) {
        char address[64];

        (void) snprintf(address, sizeof(address), "%s:%u", ip ?: "", SIM_SERVER_PORT);
        sim_port_listen(sim_process_port(s->process), ip ? address : s->address, on_accept, s);
}

void sim_server_damage_journal(struct sim_server *s, struct random *random, usec_t down_usec) {
        static const char path[] = SIM_SERVER_DATA_DIR "/journal";
        const enum sim_journal_damage how = random_below(random, _SIM_JOURNAL_DAMAGE_MAX);
        struct io *io = sim_disk_io(s->disk);
        struct sim_journal intact;

        sim_server_end(s, /* power_cut= */ true, down_usec);
        sim_disk_restart(s->disk);
        if (!sim_journal_load(io, path, &intact))
                return;

        sim_trace(sim_world_trace(s->world), "%s: its journal gets damage %u", s->name, how);
        sim_journal_damage(io, path, &intact, how, random);
        s->has_bad_journal = true;
        sim_server_start(s);
        s->has_bad_journal = false;
        if (!s->process) {
                if (how < SIM_JOURNAL_BLOCK)
                        sim_violation(
                                s->verdict, "start", "%s does not repair its journal", s->name);
                sim_disk_restart(s->disk);
                sim_journal_store(io, path, &intact);
        }
        free(intact.data);
}

void sim_server_pause(struct sim_server *s, usec_t usec) {
        if (!s->process)
                return;

        s->slow_usec =
                MAX(s->slow_usec, usec); /* what it had written may wait for its sync as long */
        sim_process_pause(s->process, sim_world_now(s->world) + usec);
}

void sim_server_shift_wall(struct sim_server *s, int64_t ms) {
        s->wall_shift_ms += ms;
        if (s->process)
                sim_process_shift_wall(s->process, ms);
}

void sim_server_stop(struct sim_server *s) {
        if (!s->broker || !s->is_ready)
                return;

        sim_trace(sim_world_trace(s->world), "%s is told to stop", s->name);
        sim_port_unlisten(sim_process_port(s->process));
        broker_stop(s->broker);
}

static void check_no_rollback(const struct sim_server *s) {
        for (size_t i = 0; i < s->broker->n_shards; i++)
                if (s->broker->shards[i]->raft && raft_is_rolled_back(s->broker->shards[i]->raft))
                        sim_violation(
                                s->verdict,
                                "damage",
                                "%s was not rolled back, but it has given up its vote for that reason",
                                s->name);
}

void sim_server_settle(struct sim_server *s) {
        struct random *random = sim_world_random(s->world);

        if (s->has_disk_faults)
                s->had_disk_faults = true;
        s->slow_usec = MAX(s->slow_usec, s->speed.log_max);
        if (s->broker && !s->is_rolled_back && !s->may_find_damage)
                check_no_rollback(s);

        if (s->process && (s->has_crashed || sim_disk_has_crashed(s->disk)))
                sim_server_end(s,
                               /* power_cut= */ random_chance(random, 2, 3),
                               random_between(random, 1, 2 * RESTART_USEC));
        else if (s->process && s->is_removed) {
                sim_server_end(s, /* power_cut= */ false, RESTART_USEC);
                s->restart_usec = USEC_INFINITY;
        } else if (s->process && (s->fatal < 0 || s->is_stopped))
                sim_server_end(s, /* power_cut= */ random_chance(random, 1, 4), RESTART_USEC);
        else if (!s->process && s->restart_usec <= sim_world_now(s->world))
                sim_server_start(s);
}

usec_t sim_server_next_usec(const struct sim_server *s) {
        return s->process ? USEC_INFINITY : s->restart_usec;
}
