/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Compares the messages that were acknowledged with those that are read back. Messages are numbered from 0. */

#include "base/macro.h"

/* Two bits for each message: at most 1 GiB. */
#define AUDIT_MESSAGES_MAX (UINT64_C(1) << 32)

/* Empty when zero-initialized. */
struct audit {
        struct audit_word {
                uint64_t acknowledged, seen;
        } * words;
        size_t n_words, n_words_allocated;
        uint64_t *next; /* for each partition: one more than the highest number seen */
        size_t n_partitions, n_partitions_allocated;
        uint64_t n_lost, n_duplicated, n_out_of_order;
};

/* All calls of audit_acknowledged() come before those of audit_seen(). Return: 0; -ENOMEM. */
int audit_acknowledged(struct audit *a, uint64_t number);
int audit_seen(struct audit *a, uint32_t partition, uint64_t number);
void audit_done(struct audit *a);
