/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests that the clients of flows.h have in common. A client reads both queues and their dead letters all the
 * time, which also tells it where their partitions are. */

#include <jansson.h>

#include "client/leaser.h"
#include "client/once.h"
#include "tests/sim/actors/clients.h"
#include "tests/sim/checkers/check-flows.h"

#define FLOW_GROUP RESULT_GROUP_DEFAULT
#define FLOW_LEASE_MS 1000u

/* The queues, and then their dead-letter topics. */
extern const char *const flow_topics[2 * FLOW_QUEUES];

struct flow_client {
        struct sim_clients *all;
        struct flow_ledger *ledger;
        unsigned machine;

        struct sim_actor actor;
        struct consumer *consumer;
        struct map topics;
};

/* A client does one thing at a time in each of its slots. */
struct flow_slot {
        struct flow_client *client;
        struct call call;
        struct once *once;
        struct leaser *leaser;
        struct settle_row row;
        usec_t asked_usec;
        unsigned job, run, write;
        struct receipt receipt;
        usec_t due_usec; /* when a worker ends its job; 0: it has none */
        json_t *batch;   /* that is to be sent when its part is stored */
};

struct flow_message {
        unsigned topic, job;
        struct flow_place place;
        struct flow_place origin; /* of a dead letter; otherwise like the place */
        const struct record *record;
};

/* Set the members above the empty line first. @server: as for sim_actor_start(). */
void flow_client_start(struct flow_client *c,
                       const char *name,
                       unsigned server,
                       void (*on_timer)(struct io_timer *t, void *userdata),
                       void *userdata);
/* Also ends the client's slots. */
void flow_client_kill(struct flow_client *c, struct flow_slot *slots, size_t n_slots);
/* Passes new messages to @on_message, and returns their number. */
unsigned flow_client_read(struct flow_client *c,
                          void (*on_message)(const struct flow_message *m, void *userdata),
                          void *userdata);
/* Returns false if the partition is not known yet. */
bool flow_client_locate(const struct flow_client *c,
                        unsigned topic,
                        uint32_t partition,
                        uint64_t *ret_id,
                        uint64_t *ret_shard);
/* Parses the value of a job or a result. */
unsigned flow_number(const void *value, size_t size);

bool flow_slot_is_busy(const struct flow_slot *s);
/* @body may be NULL. */
void flow_call(struct flow_slot *s,
               uint64_t shard,
               enum frame_type type,
               const void *message,
               const char *body);
/* Sends the id and the key of @s->job, with this value. */
void flow_send(struct flow_slot *s, unsigned value);
/* Returns true if that send has just succeeded. */
bool flow_take_sent(struct flow_slot *s, struct flow_place *ret, bool *ret_is_duplicate);
/* Goes on receiving. Returns true if the slot has just got a job. */
bool flow_receive(struct flow_slot *s, unsigned queue, struct flow_place *ret);
void flow_fail(struct flow_slot *s, enum settle_kind kind, uint32_t delay_ms);
/* Stores @s->write as the result. @step may be NULL. */
void flow_acknowledge(struct flow_slot *s, const char *step);
/* Looks for the id of @s->job in that partition, if it is known. */
void flow_find(struct flow_slot *s, uint32_t partition);
/* Asks for the result of @s->job, if its partition is known. */
void flow_ask_result(struct flow_slot *s, struct flow_place place);
