/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What other verbs say about transactions. */

#include "drmq.h"

#define BLOCKING_TEXT_MAX (DRMQ_TRANSACTION_ID_MAX + 200u)

/* Describes the oldest open transaction that keeps readers from @offset of a partition. With
 * DRMQ_PARTITION_ANY and UINT64_MAX, that is the oldest one of the topic. @ret is empty if there is none.
 * Return: 0; negative errno, logged. */
int transactions_explain_blocking(drmq_client *c,
                                  const char *topic,
                                  uint32_t partition,
                                  uint64_t offset,
                                  char ret[static BLOCKING_TEXT_MAX]);
