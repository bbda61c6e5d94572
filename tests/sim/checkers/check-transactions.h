/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The ledger of all transactions of a run: what producers wrote and were told, and what readers saw. The
 * value of each message is its number in the ledger. The checkers are:
 *
 *     isolated  no reader of committed data and no group member sees an aborted or open transaction
 *     atomic    a transaction is visible entirely or not at all, and as its producer was told
 *     twice     no message has two offsets
 *     latest    compaction keeps the latest committed value of each key
 *     copied    each input message below the committed offset has one copy in the output, and no other has any
 *     hanging   no shard has a transaction open that its coordinator has completed
 */

#include "batch/batch.h"
#include "tests/sim/checkers/check.h"
#include "tests/sim/world/server.h"

/* The partitions: three of the output topic, one of a compacted topic, and one of the input topic. */
#define SIM_LEDGER_OUTPUTS 3u
#define SIM_LEDGER_TABLE 3u
#define SIM_LEDGER_INPUT 4u
#define SIM_LEDGER_PARTITIONS 5u

struct sim_write {
        uint32_t transaction;
        unsigned partition;
        uint32_t key;
        uint32_t source; /* the input message that it copies; 0: none */
        bool is_racing;  /* the producer ends the transaction without waiting for it */
};

struct sim_ledger;

struct sim_ledger *sim_ledger_new(struct sim_verdict *verdict);
struct sim_ledger *sim_ledger_free(struct sim_ledger *l);

/* These return the new number, which is never 0. */
uint32_t sim_ledger_begin(struct sim_ledger *l);
uint32_t sim_ledger_write(struct sim_ledger *l, const struct sim_write *w);
void sim_ledger_on_stored(struct sim_ledger *l, uint32_t message, uint64_t offset);
/* Call it before the first COMMIT is sent. */
void sim_ledger_on_committing(struct sim_ledger *l, uint32_t transaction);
void sim_ledger_on_outcome(struct sim_ledger *l, uint32_t transaction, bool is_committed);

/* Returns the number of the message, or 0 after a violation. */
uint32_t sim_ledger_on_read(struct sim_ledger *l,
                            unsigned partition,
                            const struct record *r,
                            bool is_leased);
/* A reader of committed data has found no message from @first up to, but not including, @end. */
void sim_ledger_on_gap(struct sim_ledger *l, unsigned partition, uint64_t first, uint64_t end);

/* Call it when all partitions have been read to their ends. @copied_offset: the pipeline's committed offset. */
void sim_ledger_judge(struct sim_ledger *l, uint64_t copied_offset);
/* Whether a group member has received every committed message of the output. */
bool sim_ledger_is_leased(const struct sim_ledger *l);

/* The checker "hanging". */
void sim_check_open_transactions(struct sim_verdict *v,
                                 const struct sim_server *servers,
                                 unsigned n);
