/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by the home's part (transactions.c) and the participant's part (transaction-writers.c). */

#include "state/state.h"

void transaction_write_op(struct byte_writer *w, enum transaction_op op);
void producer_epoch_write(struct byte_writer *w, struct producer_epoch p);
struct producer_epoch producer_epoch_read(struct byte_reader *b);
/* Return: 0; -EBADMSG. */
int transaction_status_read(struct byte_reader *b, struct transaction_status *ret);

void transaction_writers_init(struct transactions *ts);
void transaction_writers_done(struct state *s);
void transaction_writers_forget_open(struct state *s);
