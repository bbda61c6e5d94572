/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Members of consumer groups: each a process of its own, on lib/client, that takes messages. Most it
 * acknowledges; some it gives back, rejects or forgets; some fail wherever they are. It may be killed and
 * begin again.
 *
 * Some acknowledgements go by a request of their own, which tells what became of each: whether this one
 * ended the message. Among them are those of messages that it hung at for longer than their leases, so
 * that others have had them since. Some go together with a message to "out.GROUP.TOPIC", in one entry.
 *
 * Now and then one pauses its group in a partition for a moment.
 */

#include "client/sharer.h"
#include "tests/sim/checkers/check-groups.h"
#include "tests/sim/actors/clients.h"

#define SIM_WORKERS_MAX 4u
#define SIM_WORKER_ROWS_MAX 16u
#define SIM_WORKER_HANGS_MAX 8u

/* Messages that were acknowledged together; whether as done is known once all is answered. */
struct sim_ack;

/* One that it has, or had. */
struct sim_held {
        struct sim_delivered delivered;
        struct sharer_run run;
        bool is_lost;     /* the sharer knows nothing of it any more */
        bool has_time;    /* its lease had some left when it was acknowledged */
        usec_t wake_usec; /* so long it hangs */
};

enum sim_with_state {
        SIM_WITH_NOTHING,
        SIM_WITH_APPENDING, /* until the topic's partitions are known */
        SIM_WITH_SENT,
        SIM_WITH_ANSWERED,
};

struct sim_worker {
        struct sim_clients *all;
        struct sim_groups *groups;
        struct random random;
        struct sharer_config config;
        unsigned group; /* number */
        usec_t pause_max_usec;
        unsigned take_max;
        /* What a member cannot know. When the lease ends if it says nothing; 0: it may have. */
        usec_t (*lease_end)(void *userdata, const struct sharer_run *run);
        /* Grows when something is done to the network; UINT64_MAX: something is wrong with it. */
        uint64_t (*n_troubles)(void *userdata);
        void *userdata;

        char name[32], group_name[32];
        unsigned life; /* another one each time it begins */
        struct sim_actor actor;
        struct sharer *sharer;
        struct sim_ack *acks;
        size_t n_acks, n_acks_allocated;
        uint64_t n_stale, n_acked; /* when the acks that are kept began */
        bool is_honest;            /* acknowledges everything from now on */
        bool has_failed;           /* what it was told ends it: it is to begin again */

        struct call call; /* the request of its own */
        uint64_t call_shard;
        const struct session *call_session; /* that the last one went by, … */
        uint64_t call_connection;           /* … in that connection, … */
        usec_t connected_usec;              /* … which others went by since then */
        usec_t call_usec;
        uint64_t call_elections;
        bool has_arrived;    /* since nothing was in its way */
        uint64_t n_troubled; /* as seen last */
        usec_t calm_usec;    /* since then it has been that */
        struct sim_held said[SIM_WORKER_ROWS_MAX];
        struct settle_row rows[SIM_WORKER_ROWS_MAX];
        size_t n_said;
        struct sim_held hangs[SIM_WORKER_HANGS_MAX];
        size_t n_hangs;

        struct producer *producer;
        enum sim_with_state with_state;
        struct sim_held with;
        int with_result;

        struct call change;               /* to pause, and to go on */
        uint64_t last_id;                 /* of a partition that it has had something of; 0: none */
        uint64_t paused_id, paused_shard; /* also when it begins again: it goes on. 0: none is */
        usec_t paused_until_usec;
        bool goes_on;     /* what was asked for last */
        bool has_gone_on; /* it says so once more, later */
};

void sim_worker_group_name(char dest[static 32], unsigned group);
/* The topic to which what messages led to is sent. @topic: number. */
void sim_output_name(char dest[static 80], const char *group, unsigned topic);
void sim_worker_start(struct sim_worker *w);
void sim_worker_kill(struct sim_worker *w);
