/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A transactional producer that speaks the native protocol. Producers that share an id fence each other, and
 * the loser goes on as a zombie until it is told. A producer sometimes hangs past its timeout, repeats an end
 * at once or much later, writes after an end, or ends a transaction while a write is on its way.
 */

#include "tests/sim/actors/transaction-requests.h"

struct sim_transactor_config {
        const char *name, *id;
        bool raises_epoch; /* transaction version 2: an epoch for each transaction, and no ADD */
        bool is_copier;    /* it copies the input to the output, and commits its offset */
};

struct sim_transactor;

struct sim_transactor *sim_transactor_start(struct sim_transaction_topics *topics,
                                            const struct sim_transactor_config *config,
                                            uint64_t seed);
/* It commits once more, and may then leave a transaction open. */
void sim_transactor_stop(struct sim_transactor *t);
bool sim_transactor_is_done(const struct sim_transactor *t);
struct sim_transactor *sim_transactor_free(struct sim_transactor *t);
