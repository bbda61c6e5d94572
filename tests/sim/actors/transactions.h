/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Transactions over three shards. This part creates the shards and topics, starts the producers (transactor.h),
 * reads committed data from any replica, and runs a lease group on the output. The checkers are those of
 * check-transactions.h.
 */

#include "tests/sim/actors/clients.h"

struct sim_transactions;

struct sim_transactions *
sim_transactions_start(struct sim_clients *all, const struct sim_server *servers, uint64_t seed);
/* Whether the topics exist and the producers have started. */
bool sim_transactions_are_running(const struct sim_transactions *x);
/* Every producer must commit once more. */
void sim_transactions_stop(struct sim_transactions *x);
bool sim_transactions_have_stopped(const struct sim_transactions *x);
/* Reads everything again. It is done when every last stable offset has reached the end of its log, the
 * ledger has been judged, and the lease group has finished every offset of the output. */
void sim_transactions_audit(struct sim_transactions *x);
bool sim_transactions_are_audited(const struct sim_transactions *x);
struct sim_transactions *sim_transactions_free(struct sim_transactions *x);
