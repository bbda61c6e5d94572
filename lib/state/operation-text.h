/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Operations as lines of `drmqctl log dump`. The template of a row may contain:
 *
 *     {FIELD}         the value; numbers of 8 bytes are hexadecimal
 *     {FIELD|a|b}     a if the number is 0, b if it is 1, and so on
 *     {FIELD|a}       a if the string is empty
 *     {partition}     the topic and number of partition_id
 *     {range}         offset and n_more, as "3-5" or "3"
 */

#include "state/operation.h"

#define OPERATION_TEXT_MAX 800u

struct operation_text {
        const struct state *topics;    /* shard 0, for the names of partitions; may be NULL */
        unsigned level;                /* the highest feature level of the operations so far */
        char line[OPERATION_TEXT_MAX]; /* may contain control characters */
};

/* Describes the next operation of an entry in t->line. If it cannot be decoded, the line says so.
 * Return: 0; -EBADMSG; -ENOMEM. */
int operation_describe(struct operation_text *t, enum entry_kind kind, struct byte_reader *b);
/* "topic/3", or "partition 17" if @topics is NULL or does not have the partition. */
char *state_partition_name(char *dest, size_t n_dest, const struct state *topics, uint64_t id);

/* For the table. */
operation_describe_fn text_of_shards, text_of_node, text_of_shard, text_of_setting, text_of_roles,
        text_of_balancing, text_of_access, text_of_policy, text_of_configs, text_of_time,
        text_of_schedule, text_of_schedule_status, text_of_mirror, text_of_mirrored, text_of_cold,
        text_of_outcome, text_of_change, text_of_pass, text_of_admit, text_of_metadata,
        text_of_extras, text_of_limits, text_of_failures, text_of_queue, text_of_transaction,
        text_of_pending_offset, text_of_dependency, text_of_nodes;
