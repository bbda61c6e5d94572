/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One entry of a shard that is damaged here, and good on another node: the members are asked for it, one
 * after the other, on the bulk lane (core/peer/peer.h), and a second one while an answer takes long. Where it is
 * put is log/mend.h; what begins it, and what follows where nobody has it, core/shard/shard-repair.c.
 *
 *  N1  Who answers has it committed, and who asks too: so it is that very entry, whoever leads.
 *  N2  Nobody is asked for more than one entry of a shard at a time, and reads more than MEND_READS_MAX
 *      of them for others.
 */

#include "drmqd/core/conn/request.h"

#define MEND_READS_MAX 4u

struct mender;

/* Return: 0; -ENOMEM. */
int mender_new(struct broker *b, struct mender **ret);
/* Before the links go. NULL is fine. */
struct mender *mender_free(struct mender *m);
DEFINE_CLEANUP(struct mender *, mender_free)
/* shard_on_entry() follows. Return: whether there is somebody to ask. */
bool mender_want(struct mender *m, const struct shard *s, uint64_t index);
/* A shard is not here any more. */
void mender_forget(struct mender *m, uint64_t shard);
