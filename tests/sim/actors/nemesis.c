/* SPDX-License-Identifier: Apache-2.0 */

/* Chooses what goes wrong. Nothing here knows of bugs, planted or not. */

#include "tests/sim/actors/nemesis.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/node/slowness.h"
#include "tests/sim/actors/rot.h"

static const char *const act_names[_SIM_ACT_MAX] = {
        [SIM_ACT_KILL] = "kill",
        [SIM_ACT_POWER_CUT] = "power cut",
        [SIM_ACT_CRASH_IN_OPERATION] = "crash in an operation",
        [SIM_ACT_STOP] = "stop",
        [SIM_ACT_SYNC_FAILS] = "a sync fails",
        [SIM_ACT_WRITE_FAILS] = "a write fails",
        [SIM_ACT_DISK_FULL] = "the disk is full",
        [SIM_ACT_SHORT_WRITES] = "short writes",
        [SIM_ACT_SLOW_DISK] = "slow disk",
        [SIM_ACT_FLIP_COPY] = "a bit flips in one of two copies",
        [SIM_ACT_FLIP_REBUILDABLE] = "a bit flips in what can be rebuilt",
        [SIM_ACT_FLIP_LOG] = "a bit flips in the log",
        [SIM_ACT_DAMAGE_JOURNAL] = "power cut, and the commit journal is damaged",
        [SIM_ACT_BREAK] = "connections break",
        [SIM_ACT_BAD_NETWORK] = "bad network",
        [SIM_ACT_KILL_CLIENT] = "a client dies",
        [SIM_ACT_WALL_JUMPS] = "the wall clock jumps",
        [SIM_ACT_WALL_YEARS] = "the wall clock jumps by years",
        [SIM_ACT_PAUSE] = "pause",
        [SIM_ACT_POWER_CUT_ALL] = "power cut of all",
        [SIM_ACT_CUT_PAIR] = "a pair is cut",
        [SIM_ACT_CUT_ONE_WAY] = "a pair is cut one way",
        [SIM_ACT_ISOLATE] = "a node is isolated",
        [SIM_ACT_ISOLATE_PEERS] = "a node is isolated from nodes, and not from all clients",
        [SIM_ACT_ISOLATE_CLIENTS] = "a node is isolated from some clients",
        [SIM_ACT_SPLIT] = "the cluster is split",
        [SIM_ACT_SLOW_LINK] = "slow link",
        [SIM_ACT_LATE_BYTES] = "bytes come late",
        [SIM_ACT_WIPE] = "a directory is wiped",
        [SIM_ACT_WIPE_SECOND] = "a second directory is wiped with it",
};

/* How often each is done where it is done at all. */
static const unsigned act_weights[_SIM_ACT_MAX] = {
        /* what ends a process */
        [SIM_ACT_KILL] = 6,
        [SIM_ACT_POWER_CUT] = 12,
        [SIM_ACT_CRASH_IN_OPERATION] = 30,
        [SIM_ACT_STOP] = 6,
        /* disks */
        [SIM_ACT_SYNC_FAILS] = 3,
        [SIM_ACT_WRITE_FAILS] = 2,
        [SIM_ACT_DISK_FULL] = 2,
        [SIM_ACT_SHORT_WRITES] = 2,
        [SIM_ACT_SLOW_DISK] = 3,
        [SIM_ACT_FLIP_COPY] = 6,
        [SIM_ACT_FLIP_REBUILDABLE] = 4,
        [SIM_ACT_FLIP_LOG] = 4,
        [SIM_ACT_DAMAGE_JOURNAL] = 6,
        /* all else */
        [SIM_ACT_BREAK] = 10,
        [SIM_ACT_ISOLATE_CLIENTS] = 4,
        [SIM_ACT_BAD_NETWORK] = 4,
        [SIM_ACT_KILL_CLIENT] = 5,
        [SIM_ACT_WALL_JUMPS] = 2,
        [SIM_ACT_WALL_YEARS] = 1,
        [SIM_ACT_PAUSE] = 8,
};

/* And between several brokers, beside. */
static const unsigned cluster_weights[_SIM_ACT_MAX] = {
        [SIM_ACT_POWER_CUT_ALL] = 4, [SIM_ACT_CUT_PAIR] = 8,       [SIM_ACT_CUT_ONE_WAY] = 8,
        [SIM_ACT_ISOLATE] = 10,      [SIM_ACT_ISOLATE_PEERS] = 10, [SIM_ACT_SPLIT] = 6,
        [SIM_ACT_SLOW_LINK] = 5,     [SIM_ACT_LATE_BYTES] = 5,     [SIM_ACT_PAUSE] = 6,
        [SIM_ACT_WIPE] = 4,          [SIM_ACT_FLIP_LOG] = 8,
};

/* Where it is there, a log has its first entry. */
#define FIRST_SEGMENT "00000000000000000001.log"
/* What waits for the others is given so long. */
#define WAIT_USEC (3 * USEC_PER_SEC)
#define WAIT_STEP_USEC (20 * USEC_PER_MSEC)
#define WAIT_AGAIN_USEC (15 * USEC_PER_SEC)

/* What befalls who has just been elected, or the others. */
static const enum sim_act ambushes[] = {
        SIM_ACT_KILL,          SIM_ACT_POWER_CUT,     SIM_ACT_CRASH_IN_OPERATION, SIM_ACT_CUT_PAIR,
        SIM_ACT_ISOLATE_PEERS, SIM_ACT_ISOLATE,       SIM_ACT_CUT_ONE_WAY,        SIM_ACT_SPLIT,
        SIM_ACT_PAUSE,         SIM_ACT_POWER_CUT_ALL,
};

const char *sim_act_name(enum sim_act a) {
        return act_names[a];
}

unsigned sim_act_weight(enum sim_act a, unsigned n_servers) {
        return act_weights[a] + (n_servers > 1 ? cluster_weights[a] : 0);
}

#define YEAR_MS (INT64_C(365) * 24 * 3600 * 1000)
/* Back to before 1970 is not asked of anybody. */
#define WALL_YEARS_MAX 20u
#define CONSEQUENCES_USEC (500 * USEC_PER_MSEC)
#define STAY_SLOW_USEC (20 * USEC_PER_SEC)
#define HURRY_USEC (300 * USEC_PER_MSEC)
/* Who leads has sent what it has to some, and heard of it from fewer. */
#define AMBUSH_USEC (30 * USEC_PER_MSEC)

void sim_nemesis_init(struct sim_nemesis *n, uint64_t seed) {
        static const usec_t pauses[] = { 20 * USEC_PER_MSEC,
                                         200 * USEC_PER_MSEC,
                                         800 * USEC_PER_MSEC };

        static const unsigned leaders_of_8[] = { 0, 3, 3, 6 }, ambushes_of_8[] = { 0, 0, 2, 5 };

        random_init(&n->random, seed);
        n->leaders_of_8 = leaders_of_8[random_below(&n->random, ELEMENTSOF(leaders_of_8))];
        n->ambushes_of_8 = ambushes_of_8[random_below(&n->random, ELEMENTSOF(ambushes_of_8))];
        n->pause_max_usec = pauses[random_below(&n->random, ELEMENTSOF(pauses))];
        n->heal_usec = n->ambush_usec = USEC_INFINITY;
        n->waiting = _SIM_ACT_MAX;
        n->next_usec = sim_world_now(n->world) + random_below(&n->random, USEC_PER_SEC);

        for (unsigned i = 0; i < SIM_ACT_WIPE_SECOND; i++) /* that is never chosen */
                n->weights[i] =
                        random_chance(&n->random, 2, 3) ? sim_act_weight(i, n->n_servers) : 0;
        if (!n->allows_damage)
                n->weights[SIM_ACT_FLIP_LOG] = 0;
        else if (n->n_servers == 1)
                n->weights[SIM_ACT_FLIP_LOG] = act_weights[SIM_ACT_FLIP_LOG];
        n->weights[SIM_ACT_POWER_CUT] += 1; /* there is always something to do */
}

static void last(struct sim_nemesis *n, usec_t usec_max) {
        n->heal_usec =
                sim_world_now(n->world) + random_between(&n->random, USEC_PER_MSEC, usec_max);
}

static usec_t down_usec(struct sim_nemesis *n) {
        return random_chance(&n->random, 1, 2) ? random_below(&n->random, 1000)
                                               : random_below(&n->random, 400 * USEC_PER_MSEC);
}

/* Here and below, return: whether anything was done. */

/* A bit in one copy of a file that has two good ones, so that nothing is lost. */
static bool flip_copy(struct sim_nemesis *n, struct sim_server *s) {
        static const char *const paths[] = {
                SIM_SERVER_DATA_DIR "/node",
                SIM_SERVER_DATA_DIR "/shard-0/hardstate",
                SIM_SERVER_DATA_DIR "/shard-1/hardstate",
        };
        const char *path = paths[random_below(&n->random, ELEMENTSOF(paths))];

        if (!s->is_ready || sim_disk_check_copies(s->disk, path) < 2)
                return false;

        return sim_disk_flip_bit(s->disk,
                                 path,
                                 random_below(&n->random, 2) * 4096 + random_below(&n->random, 128),
                                 (unsigned) random_below(&n->random, 8)) >= 0;
}

static bool is_checkpoint(const char *name) {
        return strncmp(name, "checkpoint-", 11) == 0 && !strchr(name, '.'); /* one that is whole */
}

/* Whether the log continues from the oldest checkpoint. An idle follower may clean up to its newest one.
 * The names are sorted. */
static bool can_replay_from_oldest(char **names, size_t n_names) {
        uint64_t first_index = 0;

        for (size_t i = 0; i < n_names; i++) {
                if (first_index == 0 && strstr(names[i], ".log"))
                        first_index = strtoull(names[i], NULL, 10);
                if (is_checkpoint(names[i]))
                        return first_index <= strtoull(strchr(names[i], '-') + 1, NULL, 10) + 1;
        }
        return false;
}

/* A bit of an index file or a checkpoint; not of the last checkpoint that is good, where the log does not
 * begin with the first entry: nothing could be made from what is left. */
static bool flip_rebuildable(struct sim_nemesis *n, struct sim_server *s) {
        const unsigned shard = (unsigned) random_below(&n->random, 2);
        char dir[64], **names, *name = NULL, *path = NULL;
        char *bad = s->bad_checkpoints[shard];
        unsigned n_candidates = 0, n_checkpoints = 0;
        bool is_bad_there = false, is_done = false, has_all = false;
        uint64_t size;
        size_t n_names;

        (void) snprintf(dir, sizeof(dir), SIM_SERVER_DATA_DIR "/shard-%u", shard);
        if (sim_disk_peek_list(s->disk, dir, &names, &n_names) < 0)
                return false;

        for (size_t i = 0; i < n_names; i++) {
                is_bad_there |= streq(names[i], bad);
                n_checkpoints += is_checkpoint(names[i]);
                has_all |= streq(names[i], FIRST_SEGMENT);
        }
        for (size_t i = 0; i < n_names; i++)
                if ((strstr(names[i], ".idx") ||
                     (is_checkpoint(names[i]) &&
                      (has_all || (n_checkpoints > 1 && can_replay_from_oldest(names, n_names))) &&
                      (!is_bad_there || streq(names[i], bad)))) &&
                    random_below(&n->random, ++n_candidates) == 0)
                        name = names[i];

        if (name && asprintf(&path, "%s/%s", dir, name) < 0)
                abort();
        if (path && sim_disk_peek_size(s->disk, path, &size) >= 0 && size > 0) {
                is_done = sim_disk_flip_bit(s->disk,
                                            path,
                                            random_below(&n->random, size),
                                            (unsigned) random_below(&n->random, 8)) >= 0;
                if (is_checkpoint(name))
                        (void) snprintf(bad, sizeof(s->bad_checkpoints[0]), "%s", name);
        }
        io_names_free(names, n_names);
        free(path);
        return is_done;
}

/* Of several, one copy at a time: the one that is damaged already, or that of @s. */
static struct sim_server *pick_copy(struct sim_nemesis *n, struct sim_server *s) {
        for (unsigned i = 0; i < n->n_servers; i++)
                if (n->servers[i].may_find_damage)
                        return n->servers + i;
        return s;
}

/* A minority of five is two. */
static struct sim_server *pick_second(struct sim_nemesis *n, const struct sim_server *s) {
        struct sim_server *t;

        if (n->n_servers < 5 || random_chance(&n->random, 1, 2))
                return NULL;
        t = n->servers + random_below(&n->random, n->n_servers);
        return t != s && n->may_lose_both(n->userdata, s, t) ? t : NULL;
}

static void lose_copy(struct sim_nemesis *n, struct sim_server *s) {
        if (random_chance(&n->random, 1, 2))
                sim_server_wipe(s, down_usec(n));
        else
                sim_server_lose(s);
}

/* Of the messages' shard; where others have the rest, of any: who has lost the names of topics cannot
 * name what it refuses. */
static bool flip_log(struct sim_nemesis *n, struct sim_server *s) {
        static const char *const shards[] = { "/shard-1/", "/shard-1/", "/shard-0/", "/shard-" };
        const char *shard = shards[0];
        uint64_t pos;
        char *path;
        int r;

        if (n->n_servers > 1) {
                s = pick_copy(n, s);
                shard = shards[random_below(&n->random, ELEMENTSOF(shards))];
        }
        /* Of several it is asked anew where it is damaged already: others may have gone since. */
        if ((n->n_servers > 1 || !s->may_find_damage) && !n->may_lose_copy(n->userdata, s))
                return false;
        path = n->n_servers > 1 && s->config.scrub_interval_usec > 0 &&
                               random_chance(&n->random, 1, 2)
                       ? sim_rot_flip(s, &n->random, ".pack")
                       : NULL;
        if (path) {
                s->may_find_damage = true;
                free(path);
                return true;
        }
        if (!sim_disk_check_pick(s->check,
                                 &n->random,
                                 shard,
                                 /* anywhere= */ random_chance(&n->random, 1, 2),
                                 &path,
                                 &pos))
                return false;

        s->may_find_damage = true;
        r = sim_disk_flip_bit(s->disk, path, pos, (unsigned) random_below(&n->random, 8));
        free(path);
        return r >= 0;
}

static void kill_client(struct sim_nemesis *n) {
        unsigned i =
                (unsigned) random_below(&n->random, n->n_senders + n->n_readers + n->n_workers);

        if (i < n->n_senders) {
                sim_sender_kill(n->senders + i);
                sim_sender_start(n->senders + i);
        } else if (i < n->n_senders + n->n_readers) {
                sim_reader_kill(n->readers + (i - n->n_senders));
                sim_reader_start(n->readers + (i - n->n_senders));
        } else {
                i -= n->n_senders + n->n_readers;
                sim_worker_kill(n->workers + i);
                sim_worker_start(n->workers + i);
        }
}

static void slow_disk(struct sim_nemesis *n, struct sim_server *s) {
        struct sim_disk_speed *speed = &s->speed;
        uint64_t factor = random_between(&n->random, 5, 200);

        *speed = sim_disk_speed_default;
        speed->log_max *= factor;
        speed->read_max *= factor;
        speed->background_max *= factor / 4 + 1;
        if (s->process)
                sim_process_set_speed(s->process, speed);
        last(n, 3 * USEC_PER_SEC);
}

/* A node is compared with a majority that is well, so this waits until all are. */
static bool stay_slow(struct sim_nemesis *n, struct sim_server *s) {
        for (struct sim_server *t = n->servers; t < n->servers + n->n_servers; t++)
                if (!t->is_ready || broker_slow_mark(t->broker, t->number))
                        return false;

        if (random_chance(&n->random, 1, 3))
                sim_net_set_loss(sim_world_net(n->world), s->number, 100000);
        else {
                s->speed.log_min = s->speed.log_max =
                        random_chance(&n->random, 1, 2) ? 200 * USEC_PER_MSEC : 4 * USEC_PER_SEC;
                sim_process_set_speed(s->process, &s->speed);
        }
        n->slow = s;
        n->avoided_usec = sim_world_now(n->world);
        n->heal_usec = n->rest_usec = n->avoided_usec + STAY_SLOW_USEC;
        return true;
}

/* It may win an election now and then, and must hand over again. */
static void check_avoided(struct sim_nemesis *n, usec_t now) {
        const struct broker *b = n->slow->broker;
        bool is_avoided = b && broker_slow_mark(b, n->slow->number);

        for (size_t i = 0; is_avoided && i < b->n_shards; i++)
                is_avoided = !shard_is_leader(b->shards[i]);
        if (is_avoided)
                n->avoided_usec = now;
        if (now >= n->heal_usec)
                sim_checked(n->slow->verdict, "avoided");
        if (now >= n->heal_usec && now > n->avoided_usec + STAY_SLOW_USEC / 4)
                sim_violation(n->slow->verdict,
                              "avoided",
                              "%s is slow, but it still leads or is not marked",
                              n->slow->name);
}

static bool has_journal(struct sim_disk *d) {
        uint64_t size;

        return sim_disk_peek_size(d, SIM_SERVER_DATA_DIR "/journal", &size) >= 0;
}

/* Soon, in any operation or in one of a kind. */
static bool crash_in_operation(struct sim_nemesis *n, struct sim_server *s) {
        struct sim_disk *d = s->disk;

        if (!s->process || sim_disk_will_crash(d))
                return false;

        switch (random_below(&n->random, 6)) {
        case 0:
        case 1:
        case 2:
                sim_disk_crash_in(d,
                                  SIM_DISK_WRITE,
                                  random_chance(&n->random, 1, 4) ? ".log" : "/shard-1/0",
                                  random_between(&n->random, 1, 8));
                n->n_more_crashes = (unsigned) random_below(&n->random, 5);
                n->crashing = s;
                break;
        case 3:
                sim_disk_crash_in(d,
                                  SIM_DISK_SYNC,
                                  has_journal(d) ? "/journal" : ".log",
                                  random_between(&n->random, 1, 8));
                break;
        case 4:
                sim_disk_crash_in(d,
                                  SIM_DISK_OPEN | SIM_DISK_RENAME | SIM_DISK_LINK |
                                          SIM_DISK_UNLINK | SIM_DISK_TRUNCATE | SIM_DISK_SYNC_DIR,
                                  SIM_SERVER_DATA_DIR,
                                  random_between(&n->random, 1, 10));
                break;
        default:
                sim_disk_crash_at(d, random_between(&n->random, 1, 50));
        }
        return true;
}

/* Any; who leads a shard more often than its share. */
static struct sim_server *pick_server(struct sim_nemesis *n) {
        struct sim_server *s = n->servers + random_below(&n->random, n->n_servers);

        if (n->n_servers > 1 && random_chance(&n->random, n->leaders_of_8, 8))
                for (unsigned i = 0; i < n->n_servers; i++) {
                        struct broker_summary summary;

                        if (!n->servers[i].is_ready)
                                continue;
                        broker_summary(n->servers[i].broker, &summary);
                        if (streq(summary.role, "leader"))
                                s = n->servers + i;
                }
        return s;
}

/* Another one than @s. */
static struct sim_server *pick_other(struct sim_nemesis *n, const struct sim_server *s) {
        unsigned i = (unsigned) random_below(&n->random, n->n_servers - 1);

        return n->servers + (i + 1 + (unsigned) (s - n->servers)) % n->n_servers;
}

/* Between two machines: in one direction or in both, silently or not. */
static void cut(struct sim_nemesis *n, unsigned a, unsigned b, bool both, bool is_silent) {
        struct sim_net *net = sim_world_net(n->world);

        sim_net_cut(net, a, b, is_silent);
        if (both)
                sim_net_cut(net, b, a, is_silent);
}

static void cut_from_servers(struct sim_nemesis *n, struct sim_server *s, bool is_silent) {
        for (unsigned i = 0; i < n->n_servers; i++)
                cut(n, s->number, n->servers[i].number, /* both= */ true, is_silent);
}

static const unsigned client_machines[] = { SIM_MACHINE_CLIENTS, SIM_MACHINE_MORE_CLIENTS };

static unsigned pick_clients(struct sim_nemesis *n) {
        return client_machines[random_below(&n->random, ELEMENTSOF(client_machines))];
}

static void split(struct sim_nemesis *n, bool is_silent) {
        uint64_t side = random_u64(&n->random);

        for (unsigned i = 0; i < n->n_servers; i++)
                for (unsigned k = 0; k < i; k++)
                        if (((side >> i) ^ (side >> k)) & 1)
                                cut(n, i + 1, k + 1, /* both= */ true, is_silent);

        /* Clients are on one side, or between them, or see some. */
        for (unsigned c = 0; c < ELEMENTSOF(client_machines); c++) {
                const uint64_t what = random_below(&n->random, 4);

                for (unsigned i = 0; i < n->n_servers; i++)
                        if (what == 0 ? random_chance(&n->random, 1, 3)
                                      : what < 3 && ((side >> i) & 1) == what - 1)
                                cut(n, i + 1, client_machines[c], /* both= */ true, is_silent);
        }
}

static void slow_link(struct sim_nemesis *n, struct sim_server *s) {
        struct sim_net *net = sim_world_net(n->world);
        uint64_t bytes_per_sec =
                random_chance(&n->random, 1, 4) ? 0 : random_between(&n->random, 2000, 500000);
        usec_t delay =
                random_chance(&n->random, 1, 2) ? 0 : random_below(&n->random, 300 * USEC_PER_MSEC);
        unsigned other =
                random_chance(&n->random, 1, 4) ? pick_clients(n) : pick_other(n, s)->number;

        sim_net_set_link(net, s->number, other, bytes_per_sec, delay);
        if (random_chance(&n->random, 1, 2))
                sim_net_set_link(net, other, s->number, bytes_per_sec, delay);
}

/* Of a cluster: what lasts, and between whom. */
static bool act_on_cluster(struct sim_nemesis *n, struct sim_server *s, enum sim_act a) {
        struct sim_net_config *net = &sim_world_net(n->world)->config;
        /* Who is told elects at once; a leader that is cut off believes for a while that it leads. */
        bool is_silent = random_chance(&n->random, 1, a == SIM_ACT_ISOLATE_PEERS ? 3 : 2);
        struct sim_server *second;
        bool is_done = false;

        switch (a) {
        case SIM_ACT_POWER_CUT_ALL: {
                const usec_t down = down_usec(n);
                const usec_t apart =
                        random_chance(&n->random, 1, 2) ? USEC_PER_SEC : 5 * USEC_PER_SEC;

                for (unsigned i = 0; i < n->n_servers; i++)
                        if (n->servers[i].process) {
                                sim_server_end(n->servers + i,
                                               /* power_cut= */ true,
                                               down + random_below(&n->random, apart));
                                is_done = true;
                        }
                return is_done;
        }
        case SIM_ACT_CUT_PAIR:
                cut(n, s->number, pick_other(n, s)->number, /* both= */ true, is_silent);
                break;
        case SIM_ACT_CUT_ONE_WAY:
                cut(n, s->number, pick_other(n, s)->number, /* both= */ false, is_silent);
                break;
        case SIM_ACT_ISOLATE:
        case SIM_ACT_ISOLATE_PEERS:
                cut_from_servers(n, s, is_silent);
                for (unsigned c = 0; c < ELEMENTSOF(client_machines); c++)
                        if (a == SIM_ACT_ISOLATE || random_chance(&n->random, 1, 3))
                                cut(n, s->number, client_machines[c], /* both= */ true, is_silent);
                break;
        case SIM_ACT_ISOLATE_CLIENTS:
                if (n->n_servers == 1 && s->config.sync_usec > 0)
                        return false; /* an answer would come after a power cut had taken what it tells of */
                cut(n, s->number, pick_clients(n), random_chance(&n->random, 1, 2), is_silent);
                break;
        case SIM_ACT_SPLIT:
                split(n, is_silent);
                break;
        case SIM_ACT_SLOW_LINK:
                slow_link(n, s);
                break;
        case SIM_ACT_LATE_BYTES:
                net->late_per_million = 700000;
                net->break_per_million = (unsigned) random_below(&n->random, 20000);
                break;
        case SIM_ACT_WIPE:
                s = pick_copy(n, s);
                if (!n->may_lose_copy(n->userdata, s))
                        return false;
                second = pick_second(n, s);
                lose_copy(n, s);
                if (second) {
                        lose_copy(n, second);
                        n->n_acts[SIM_ACT_WIPE_SECOND]++;
                }
                return true;
        default:
                assert(false);
        }
        last(n, random_chance(&n->random, 1, 4) ? 10 * USEC_PER_SEC : 3 * USEC_PER_SEC);
        return true;
}

static bool act_on_server(struct sim_nemesis *n, struct sim_server *s, enum sim_act a) {
        static const uint64_t rooms[] = { 1, 64 << 10, 2 << 20 };
        struct sim_net_config *net = &sim_world_net(n->world)->config;

        switch (a) {
        case SIM_ACT_KILL:
        case SIM_ACT_POWER_CUT:
                if (!s->process)
                        return false;
                sim_server_end(s, a == SIM_ACT_POWER_CUT, down_usec(n));
                return true;
        case SIM_ACT_CRASH_IN_OPERATION:
                return crash_in_operation(n, s);
        case SIM_ACT_STOP:
                if (!s->is_ready)
                        return false;
                sim_server_stop(s);
                return true;
        case SIM_ACT_SYNC_FAILS:
        case SIM_ACT_WRITE_FAILS:
                if (s->keeps_power)
                        return false; /* what was not synced is lost by that too */
                s->has_disk_faults = true;
                sim_disk_fail(s->disk,
                              a == SIM_ACT_SYNC_FAILS ? SIM_DISK_SYNC : SIM_DISK_WRITE,
                              SIM_SERVER_DATA_DIR,
                              random_between(&n->random, 1, 20),
                              EIO);
                last(n, USEC_PER_SEC);
                return true;
        case SIM_ACT_DISK_FULL:
                s->has_disk_faults = true;
                sim_disk_set_capacity(
                        s->disk,
                        sim_disk_used_bytes(s->disk) +
                                random_below(&n->random,
                                             rooms[random_below(&n->random, ELEMENTSOF(rooms))]));
                last(n, 3 * USEC_PER_SEC);
                return true;
        case SIM_ACT_SHORT_WRITES:
                sim_disk_set_faults(
                        s->disk,
                        &(struct sim_disk_faults){ .short_write = 300000, .read_again = 300000 });
                last(n, USEC_PER_SEC);
                return true;
        case SIM_ACT_SLOW_DISK:
                if (n->stays_slow)
                        return stay_slow(n, s);
                slow_disk(n, s);
                return true;
        case SIM_ACT_FLIP_COPY:
                return flip_copy(n, s);
        case SIM_ACT_FLIP_REBUILDABLE:
                return flip_rebuildable(n, s);
        case SIM_ACT_FLIP_LOG:
                return flip_log(n, s);
        case SIM_ACT_DAMAGE_JOURNAL:
                if (!s->is_ready || s->has_disk_faults || s->config.sync_usec > 0 ||
                    !has_journal(s->disk))
                        return false;
                sim_server_damage_journal(s, &n->random, down_usec(n));
                return true;
        case SIM_ACT_BREAK:
                return s->process && sim_port_break(sim_process_port(s->process)) > 0;
        case SIM_ACT_BAD_NETWORK:
                net->break_per_million = (unsigned) random_below(&n->random, 50000);
                net->crumbs_per_million = (unsigned) random_below(&n->random, 200000);
                net->window_bytes = random_between(&n->random, 100, 100000);
                last(n, USEC_PER_SEC);
                return true;
        case SIM_ACT_KILL_CLIENT:
                kill_client(n);
                return true;
        case SIM_ACT_WALL_JUMPS:
                sim_server_shift_wall(
                        s, (int64_t) random_below(&n->random, 4 * 3600 * 1000) - 2 * 3600 * 1000);
                return true;
        case SIM_ACT_WALL_YEARS: /* a clock without its battery, or set by a hand that slipped */
                sim_server_shift_wall(
                        s,
                        (random_chance(&n->random, 1, 2) ? YEAR_MS : -YEAR_MS) *
                                (int64_t) random_between(&n->random, 1, WALL_YEARS_MAX));
                return true;
        case SIM_ACT_PAUSE: {
                const usec_t usec = random_between(&n->random, 1, 3 * USEC_PER_SEC);

                if (!s->process)
                        return false;
                sim_server_pause(s, usec);
                if (random_chance(&n->random, 1, 2)) /* it is to wake up to what came meanwhile */
                        n->rest_usec = sim_world_now(n->world) + usec + CONSEQUENCES_USEC / 10;
                return true;
        }
        case SIM_ACT_POWER_CUT_ALL:
        case SIM_ACT_CUT_PAIR:
        case SIM_ACT_CUT_ONE_WAY:
        case SIM_ACT_ISOLATE:
        case SIM_ACT_ISOLATE_PEERS:
        case SIM_ACT_ISOLATE_CLIENTS:
        case SIM_ACT_SPLIT:
        case SIM_ACT_SLOW_LINK:
        case SIM_ACT_LATE_BYTES:
        case SIM_ACT_WIPE:
                return act_on_cluster(n, s, a);
        case SIM_ACT_WIPE_SECOND:
        case _SIM_ACT_MAX:
                break;
        }
        assert(false);
}

static void hit(struct sim_nemesis *n, struct sim_server *s, enum sim_act a) {
        sim_trace(sim_world_trace(n->world), "nemesis: %s, %s", act_names[a], s->name);
        if (!act_on_server(n, s, a))
                return;

        n->n_acts[a]++;
        n->acted_usec = sim_world_now(n->world);
}

static void act(struct sim_nemesis *n, enum sim_act a) {
        hit(n, pick_server(n), a);
}

static bool takes_a_copy(const struct sim_nemesis *n, enum sim_act a) {
        return n->n_servers > 1 && (a == SIM_ACT_WIPE || a == SIM_ACT_FLIP_LOG);
}

/* Not too often what has to wait: meanwhile nothing is wrong. */
static unsigned weight(const struct sim_nemesis *n, enum sim_act a) {
        return takes_a_copy(n, a) && sim_world_now(n->world) < n->waited_usec + WAIT_AGAIN_USEC
                       ? 0
                       : n->weights[a];
}

static enum sim_act choose(struct sim_nemesis *n) {
        uint64_t sum = 0, at;

        for (unsigned i = 0; i < _SIM_ACT_MAX; i++)
                sum += weight(n, i);
        at = random_below(&n->random, sum);
        for (unsigned i = 0;; i++) {
                if (at < weight(n, i))
                        return i;
                at -= weight(n, i);
        }
}

void sim_nemesis_heal(struct sim_nemesis *n) {
        struct sim_net *net = sim_world_net(n->world);

        n->heal_usec = USEC_INFINITY;
        if (n->slow)
                sim_net_set_loss(net, TAKE_PTR(n->slow)->number, 0);
        for (unsigned i = 0; i < n->n_servers; i++) {
                struct sim_server *s = n->servers + i;

                s->has_disk_faults = false;
                (void) sim_disk_fail_clear(s->disk);
                sim_disk_set_faults(s->disk, &(struct sim_disk_faults){});
                sim_disk_set_capacity(s->disk, 0);
                s->speed = sim_disk_speed_default;
                if (s->process)
                        sim_process_set_speed(s->process, &s->speed);
        }
        net->config = sim_net_config_default;
        for (unsigned a = 0; a < SIM_MACHINES_MAX; a++)
                for (unsigned b = 0; b < SIM_MACHINES_MAX; b++) {
                        sim_net_heal(net, a, b);
                        sim_net_set_link(net, a, b, 0, 0);
                }
}

/* One crash does not come alone: what the first left is what the second meets. */
static void crash_again(struct sim_nemesis *n) {
        n->n_more_crashes--;
        sim_disk_crash_in(
                n->crashing->disk, SIM_DISK_WRITE, "/shard-1/0", random_between(&n->random, 1, 12));
        n->next_usec = sim_world_now(n->world) +
                       random_between(&n->random, USEC_PER_MSEC, 2 * USEC_PER_SEC);
}

static bool will_crash(const struct sim_nemesis *n) {
        for (unsigned i = 0; i < n->n_servers; i++)
                if (sim_disk_will_crash(n->servers[i].disk))
                        return true;
        return false;
}

/* What was so since it looked last. What it did last counts for a while: it has its consequences. */
static void note_faults(struct sim_nemesis *n, usec_t now) {
        bool is_faulty = n->heal_usec != USEC_INFINITY || now < n->rest_usec ||
                         now < n->acted_usec + CONSEQUENCES_USEC;

        for (unsigned i = 0; i < n->n_servers; i++)
                is_faulty |= !n->servers[i].is_ready;
        if (is_faulty)
                n->faulty_usec += now - n->looked_usec;
        n->looked_usec = now;
}

/* Where somebody was elected since it looked last: soon. */
static void lie_in_wait(struct sim_nemesis *n, usec_t now) {
        const uint64_t n_elections = sim_world_trace(n->world)->counts[SIM_COUNT_ELECTIONS];
        const bool is_due = n->n_servers > 1 && n->waiting == _SIM_ACT_MAX &&
                            n_elections > n->n_elections &&
                            random_chance(&n->random, n->ambushes_of_8, 8);

        n->n_elections = n_elections;
        if (is_due)
                n->ambush_usec = now + random_between(&n->random, 1, AMBUSH_USEC);
        if (n->ambush_usec <= now) {
                n->ambush_usec = USEC_INFINITY;
                act(n, ambushes[random_below(&n->random, ELEMENTSOF(ambushes))]);
        }
}

void sim_nemesis_on_split_step(struct sim_nemesis *n, struct sim_server *s) {
        /* A split has about six steps on each node, so it meets one or two faults. */
        if (n->victim || n->waiting != _SIM_ACT_MAX ||
            !random_chance(&n->random, 1, 4 * n->n_servers))
                return;

        n->victim = s;
        n->victim_usec =
                sim_world_now(n->world) +
                (random_chance(&n->random, 1, 2) ? 0 : random_below(&n->random, AMBUSH_USEC));
}

static void ambush_split(struct sim_nemesis *n) {
        /* A lone node meets only the first SINGLE_NODE_ACTS. */
        static const enum sim_act acts[] = {
                SIM_ACT_KILL,
                SIM_ACT_POWER_CUT,
                SIM_ACT_CRASH_IN_OPERATION,
                SIM_ACT_CRASH_IN_OPERATION,
                SIM_ACT_DISK_FULL,
                SIM_ACT_POWER_CUT_ALL,
                SIM_ACT_ISOLATE_PEERS,
                SIM_ACT_CUT_PAIR,
        };
        enum { SINGLE_NODE_ACTS = 5 };
        const size_t n_acts = n->n_servers > 1 ? ELEMENTSOF(acts) : SINGLE_NODE_ACTS;

        sim_count(sim_world_trace(n->world), SIM_COUNT_MOVE_AMBUSHES);
        hit(n, TAKE_PTR(n->victim), acts[random_below(&n->random, n_acts)]);
}

/* Most of the time something is to be wrong. */
static bool is_behind(const struct sim_nemesis *n) {
        return !n->is_unhurried && 100 * n->faulty_usec < 85 * sim_world_now(n->world);
}

void sim_nemesis_settle(struct sim_nemesis *n) {
        usec_t now = sim_world_now(n->world);

        if (n->slow)
                check_avoided(n, now);
        if (n->heal_usec <= now)
                sim_nemesis_heal(n);
        note_faults(n, now);
        lie_in_wait(n, now);
        if (n->victim && n->victim_usec <= now)
                ambush_split(n);
        if (n->n_more_crashes > 0 && n->crashing->is_ready &&
            !sim_disk_will_crash(n->crashing->disk))
                crash_again(n);
        if (MAX(n->next_usec, n->rest_usec) > now)
                return;

        for (unsigned i = 0; i < n->n_readers; i++)
                if (n->readers[i].has_failed) {
                        sim_reader_kill(n->readers + i);
                        sim_reader_start(n->readers + i);
                }

        if (n->waiting == _SIM_ACT_MAX) {
                const enum sim_act a = choose(n);

                if (!takes_a_copy(n, a))
                        act(n, a);
                else {
                        n->waiting = a;
                        n->waiting_until_usec = now + WAIT_USEC;
                        sim_nemesis_heal(n);
                }
        }
        if (n->waiting != _SIM_ACT_MAX) {
                if (!n->may_lose_copy(n->userdata, pick_copy(n, n->servers)) &&
                    now < n->waiting_until_usec) {
                        n->next_usec = now + WAIT_STEP_USEC;
                        return;
                }
                act(n, n->waiting);
                n->waiting = _SIM_ACT_MAX;
                n->waited_usec = now;
        }
        if (will_crash(n) && !is_behind(n)) {
                /* Give it the time to come to that. */
                n->next_usec = now + random_between(&n->random, 50 * USEC_PER_MSEC, USEC_PER_SEC);
                return;
        }

        /* Trouble likes company: several in quick succession, then a rest in which things get going
         * again. */
        if (n->n_burst > 0) {
                n->n_burst--;
                n->next_usec = now + random_between(&n->random, 1, n->pause_max_usec / 4);
        } else {
                n->n_burst = random_chance(&n->random, 1, 3)
                                     ? (unsigned) random_between(&n->random, 1, 5)
                                     : 0;
                n->next_usec = now + random_between(&n->random, 1, n->pause_max_usec) +
                               (random_chance(&n->random, 1, 3)
                                        ? random_below(&n->random, 2 * USEC_PER_SEC)
                                        : 0);
        }
        if (is_behind(n))
                n->next_usec = MIN(n->next_usec, now + random_between(&n->random, 1, HURRY_USEC));
}

usec_t sim_nemesis_next_usec(const struct sim_nemesis *n) {
        const usec_t ambush_usec = n->victim ? MIN(n->ambush_usec, n->victim_usec) : n->ambush_usec;

        return MIN(ambush_usec, MIN(MAX(n->next_usec, n->rest_usec), n->heal_usec));
}
