/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Selects the committed batches of a partition in a Fetch response, without decoding any record. */

#include "drmq-mirror/kafka/wire.h"
#include "drmq-mirror/source.h"

struct batch_list {
        struct source_batch *all;
        size_t n_allocated;
};

/* Takes f->from, and fills in the rest of @f. The batches are stored in @list. If a batch cannot be read, that is
 * an error only if it is the first. Returns the leader epoch of the last batch before f->next, or -1. */
int32_t records_select(struct wire_partition *p, struct batch_list *list, struct source_fetch *f);
