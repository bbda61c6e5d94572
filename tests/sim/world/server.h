/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A broker as a machine has it: a disk that stays, and processes on it that come and go. It is
 * started again by itself some time after it went down. Several of them, with the numbers from 1 on,
 * are a cluster.
 */

#include "drmqd/core/broker.h"
#include "tests/sim/checkers/check-disk.h"
#include "tests/sim/checkers/check-retention.h"
#include "tests/sim/world/world.h"

#define SIM_SERVERS_MAX 7u
#define SIM_SERVER_PORT 9092u
#define SIM_SERVER_DATA_DIR "/data"

struct sim_server {
        unsigned number;  /* node id */
        unsigned machine; /* 0: the same */
        char name[16];    /* "node1" */
        char address[32]; /* "node1:9092" */
        struct sim_world *world;
        struct sim_verdict *verdict;
        struct sim_disk *disk;
        struct io_bucket *bucket; /* borrowed; may be NULL */
        struct sim_disk_check *check;
        struct sim_retention *retention;
        struct broker_config config;
        struct broker_peer peers[SIM_SERVERS_MAX]; /* all others */
        char peer_addresses[SIM_SERVERS_MAX][32];
        struct tracer tracer;
        struct sim_disk_speed speed;
        int64_t wall_shift_ms; /* of the machine's clock */

        struct sim_process *process; /* NULL: it is down */
        struct broker *broker;
        bool is_ready;
        bool is_stopped;     /* on_stopped() came */
        int fatal;           /* on_fatal() came with this: it ends before its next event */
        bool has_crashed;    /* its disk did, in the middle of an operation */
        usec_t restart_usec; /* while it is down; USEC_INFINITY: not by itself */
        unsigned n_starts;
        unsigned n_starts_failed; /* in a row */
        unsigned n_wipes;

        /* Between two times that it was ready. */
        usec_t ended_usec;       /* when it ended first; USEC_INFINITY: it has not */
        bool lost_power;         /* after that */
        uint64_t n_syncs_failed; /* of its disk, when it ended last */
        bool had_stopped;        /* it ended in good order, and was not ready again */
        usec_t slow_usec;        /* the longest that a job of the log took */
        usec_t kept_usec;  /* has_lost_end: what was acknowledged at or before this is not lost */
        bool has_lost_end; /* to be cleared by who looks: it is ready again, after a power cut */

        /* What the nemesis has done to it, so that what follows from it is no violation. */
        bool may_find_damage; /* bits have flipped in its log, and nobody knows it to be whole again */
        bool has_disk_faults; /* at the moment: errors, or too little space */
        bool had_disk_faults; /* since it was started */
        bool may_be_removed;  /* somebody asked for that, whatever came of it */
        bool is_removed;      /* it was told that it is no member any more: it stays away */
        bool is_cloned; /* it may be rejected as a copy; it then stays away, as if it were removed */
        bool is_rolled_back;  /* it may lack entries that its node has acknowledged */
        bool keeps_power;     /* its processes die, its machine never does */
        bool is_lost;         /* machine and disk: it comes back where another one replaces it */
        bool is_wrecked;      /* it refused to start, for damage that was done */
        bool has_bad_journal; /* it may refuse to start */
        char bad_checkpoints[2][64]; /* by shard: the last in which a bit was flipped */
};

/* Makes disk and checker. What config holds by default may be changed before the first start. */
void sim_server_init(struct sim_server *s,
                     unsigned number,
                     struct sim_world *w,
                     struct sim_verdict *v,
                     uint64_t seed);
void sim_server_done(struct sim_server *s);
/* It is one of so many, with the numbers from 1 on. Before the first start. */
void sim_server_set_peers(struct sim_server *s, unsigned n_servers);

void sim_server_start(struct sim_server *s);
/* Accepts connections to @ip, or to its name if that is NULL. A start does this for config.listen_ip, so the name
 * of a server that has one leads nowhere until this is called. */
void sim_server_listen(struct sim_server *s, const char *ip);
/* Ends it at once; @power_cut: and what its disk had not synced. It comes back after @down_usec. */
void sim_server_end(struct sim_server *s, bool power_cut, usec_t down_usec);
/* Cuts its power and damages its commit journal. If it then refuses to start, the file is put back. */
void sim_server_damage_journal(struct sim_server *s, struct random *random, usec_t down_usec);
/* Ends it, and takes its disk: it comes back with an empty one. */
void sim_server_wipe(struct sim_server *s, usec_t down_usec);
/* The same, and it does not come back by itself. */
void sim_server_lose(struct sim_server *s);
/* Ends both, and starts each with the other's disk: as where it is not mounted, and what is below it is found. The
 * other one comes back only where somebody starts it. */
void sim_server_swap_disks(struct sim_server *s, struct sim_server *other, usec_t down_usec);
/* Ends it, and gives it a copy of @snapshot, which sim_disk_clone() has made of its disk. */
void sim_server_roll_back(struct sim_server *s, const struct sim_disk *snapshot, usec_t down_usec);
/* Initializes @clone as another machine with the configuration of @s and a copy of its disk. It advertises the address
 * of @s, which must outlive it, and does not start by itself. */
void sim_server_clone(struct sim_server *clone, struct sim_server *s, unsigned machine);
/* Another machine has its name and address. */
void sim_server_replace(struct sim_server *s);
/* Stops the process for so long (SIGSTOP). */
void sim_server_pause(struct sim_server *s, usec_t usec);
/* Jumps the machine's wall clock, for good. */
void sim_server_shift_wall(struct sim_server *s, int64_t ms);
/* Asks it to stop in good order. */
void sim_server_stop(struct sim_server *s);
/* To be called after each event: ends it where it has to end, starts it where it is due. */
void sim_server_settle(struct sim_server *s);
/* When it wants to be settled without an event; USEC_INFINITY: not. */
usec_t sim_server_next_usec(const struct sim_server *s);
