/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Clients of the simulated broker, each in a process of its own, on lib/client: senders and readers
 * that do something every few milliseconds, and may be killed and begin again.
 *
 * Topics are numbers here; their names are "topic-N".
 */

#include "client/call.h"
#include "client/consumer.h"
#include "client/producer.h"
#include "tests/sim/actors/actor.h"
#include "tests/sim/checkers/check-cluster.h"
#include "tests/sim/checkers/check-messages.h"
#include "tests/sim/checkers/check-positions.h"
#include "tests/sim/world/world.h"

/* What all clients of a run share; all borrowed. */
struct sim_clients {
        struct sim_world *world;
        struct sim_verdict *verdict;
        struct sim_messages *messages;
        struct sim_positions *positions;
        struct sim_cluster_check *check; /* or NULL */
        unsigned n_servers;
        unsigned n_topics;
        int64_t latest_append_ms; /* no broker appends at a later time */
        unsigned next_producer;   /* a sender that begins again is another producer */
        unsigned requests_per_sec;
        uint64_t n_requests; /* that were answered as asked: batches, commits, probes */
        unsigned last_topic, last_partition; /* of which a batch was acknowledged last */
        bool may_find_damage;                /* readers may be refused */
        bool rots;                           /* readers may be refused by one broker, not by all */
        bool has_retention; /* readers may find less than there was, at the beginning */
};

void sim_topic_name(char dest[static 32], unsigned topic);
unsigned sim_topic_number(const char *name);

/* Whether a run has had more requests than it is to have by now: then who can waits. What a run costs is
 * what is asked in it, and none needs ten times what another does. */
bool sim_clients_are_ahead(const struct sim_clients *all);
/* A call does not look at the errors of single partitions. Pass them here, so that the roster looks for the
 * new leader. */
void sim_on_partition_error(struct roster *roster, const struct call *c, uint32_t code);

struct sim_sender {
        struct sim_clients *all;
        struct random random;
        struct producer_config config;
        size_t value_bytes_max;
        unsigned large_one_in; /* one value in this many may be large; 0: the default */
        unsigned burst_max;    /* messages at a time */
        usec_t pause_max_usec; /* between two times */
        unsigned keys;         /* so many different ones; 0: none */
        bool is_hostile;       /* large values may be: SIM_VALUE_BYTES_HOSTILE */
        bool has_times;        /* some messages are for later, or not for ever */

        char name[32];
        unsigned number; /* as producer */
        struct sim_actor actor;
        struct producer *producer;
        bool is_stopping;
        uint8_t *value;
        struct sim_times times; /* of what is sent now */
};

/* Set up the members above the empty line, then start. */
void sim_sender_start(struct sim_sender *s);
void sim_sender_kill(struct sim_sender *s);
/* Nothing new from now on. */
void sim_sender_stop(struct sim_sender *s);
bool sim_sender_is_done(const struct sim_sender *s);
/* Whether it has heard of messages that it has told nobody of: one before them has no answer yet. */
bool sim_sender_knows_more(const struct sim_sender *s);

struct sim_reader {
        struct sim_clients *all;
        struct random random;
        struct consumer_config config;
        unsigned group;  /* number; 0: none, it begins at the beginning each time */
        unsigned server; /* the only one that it is told of; 0: all */
        usec_t pause_max_usec;
        unsigned take_max;

        char name[32], group_name[32];
        struct sim_actor actor;
        struct consumer *consumer;
        bool is_committing;
        bool is_at_end;  /* with config.stop_at_end: all has been taken */
        bool has_failed; /* begins again at the next tick */
        struct sim_place {
                unsigned topic, partition;
                uint64_t next_offset;
        } * places; /* partitions it has read from */
        size_t n_places;
};

void sim_reader_start(struct sim_reader *r);
void sim_reader_kill(struct sim_reader *r);
/* With config.stop_at_end. */
bool sim_reader_is_done(const struct sim_reader *r);
