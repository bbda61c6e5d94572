/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checker linearizable: what clients asked of a partition, from when to when, and what they were
 * told, must be explained by one order in which each thing happened at once, at some moment between
 * its question and its answer (Herlihy and Wing). What a partition is to its clients: a log, empty at
 * first,
 *
 *     append(value)  puts it behind all others and tells its offset; a value that is there already
 *                    stays where it is, and that is told (an idempotent producer's retry)
 *     end            tells how many there are
 *     read(offset)   tells the value that is there, or that nothing is there yet
 *
 * An operation whose answer was lost may have happened at any time since it was asked, or never.
 *
 * The search is that of Wing and Gong with Lowe's memory of where it has been: one operation after
 * the other is taken whose question is not behind the answer of one that is not taken, if the model
 * gives its answer; where none is left to be taken the last one is taken back. Partitions are apart
 * from each other, so each has a search of its own. Steps and memory are bounded; past that it says
 * SIM_HISTORY_UNKNOWN, which is no violation.
 */

#include "tests/sim/checkers/check.h"

struct sim_history;

#define SIM_HISTORY_STEPS_MAX UINT64_C(20000000)
/* read(): nothing is there yet. */
#define SIM_HISTORY_NOTHING UINT64_MAX
/* What sim_history_begin() gives where the history is full: no more is noted. */
#define SIM_HISTORY_FULL UINT64_MAX
#define SIM_HISTORY_OPERATIONS_MAX 200000u
/* Nobody knows yet which partition it is. */
#define SIM_HISTORY_ANYWHERE UINT32_MAX

enum sim_history_kind {
        SIM_HISTORY_APPEND,
        SIM_HISTORY_END,
        SIM_HISTORY_READ,
};

enum sim_history_result {
        SIM_HISTORY_LINEARIZABLE,
        SIM_HISTORY_VIOLATED,
        SIM_HISTORY_UNKNOWN, /* the search was given up */
};

int sim_history_new(struct sim_history **ret);
struct sim_history *sim_history_free(struct sim_history *h);
DEFINE_CLEANUP(struct sim_history *, sim_history_free)

/**
 * sim_history_begin() - something is asked
 * @topic, @partition: of the log; SIM_HISTORY_ANYWHERE: sim_history_place() will tell, else it is in none
 * @argument: APPEND: the value, a number; READ: the offset; END: 0
 *
 * The order of these calls and of sim_history_end() is the order of the events.
 *
 * Return: its number, for sim_history_end(); SIM_HISTORY_FULL.
 */
uint64_t sim_history_begin(struct sim_history *h,
                           unsigned topic,
                           unsigned partition,
                           enum sim_history_kind kind,
                           uint64_t argument);
/* It was of this partition. */
void sim_history_place(struct sim_history *h, uint64_t operation, unsigned partition);
/* It is answered: APPEND: the offset; END: the end; READ: the value or SIM_HISTORY_NOTHING. */
void sim_history_end(struct sim_history *h, uint64_t operation, uint64_t result);
/* It never happened, and never will: as if it had not been asked. What is not ended at all may have
 * happened, or happen yet. */
void sim_history_cancel(struct sim_history *h, uint64_t operation);
size_t sim_history_n_operations(const struct sim_history *h);
size_t sim_history_n_partitions(const struct sim_history *h);
/* Of partition @i of sim_history_n_partitions(). @reterr_text: where it is violated, the first
 * operation that no order could take. */
enum sim_history_result sim_history_search(const struct sim_history *h,
                                           size_t i,
                                           uint64_t steps_max,
                                           char *reterr_text,
                                           size_t n_text);
/* All partitions; says what is violated. Return: how many searches were given up; where the history is
 * full that is all of them. */
unsigned sim_history_judge(const struct sim_history *h, struct sim_verdict *v);
