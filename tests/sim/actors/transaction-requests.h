/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests that transactional producers and their readers both send. */

#include "tests/sim/checkers/check-transactions.h"
#include "tests/sim/actors/clients.h"

#define SIM_COPIER_GROUP "copiers"

/* Code shared by the clients of the transactional topics. */
struct sim_transaction_topics {
        struct sim_clients *all;
        struct sim_ledger *ledger;
        struct {
                uint64_t id, shard;
        } partitions[SIM_LEDGER_PARTITIONS];
};

/* A call, with the memory that it borrows. */
struct sim_request {
        struct call call;
        struct sim_actor *actor;
        struct slice batch;
        union {
                struct produce_slice produce;
                struct fetch_want fetch;
        } table;
};

void sim_request_start(struct sim_request *q,
                       uint64_t shard,
                       enum frame_type type,
                       const void *message);
void sim_request_fetch(struct sim_request *q,
                       const struct sim_transaction_topics *topics,
                       unsigned partition,
                       uint64_t offset,
                       bool from_leader);
/* Asks for the committed offset of the copiers. */
void sim_request_copied_offset(struct sim_request *q, const struct sim_transaction_topics *topics);

#define SIM_FETCHED_MAX 6u

struct sim_fetched {
        uint64_t next_offset;
        bool is_at_end; /* of the log, so no transaction is open */
        /* The first messages. */
        unsigned n;
        uint32_t messages[SIM_FETCHED_MAX];
        uint64_t offsets[SIM_FETCHED_MAX];
};

/* Reports the response to a fetch to the ledger. Returns false if the partition had an error. */
bool sim_request_on_fetched(struct sim_request *q,
                            struct sim_ledger *ledger,
                            unsigned partition,
                            const ProtobufCMessage *answer,
                            struct sim_fetched *ret);
/* Returns false if the partition had an error. */
bool sim_request_on_copied_offset(struct sim_request *q,
                                  const ProtobufCMessage *answer,
                                  uint64_t *ret);
