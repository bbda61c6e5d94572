/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides what the settings of one partition delete now, and writes that as operations of
 * state/topics/policy.h. A decision may have to read the log, or to learn which groups the topic has on other
 * shards. Whatever cannot be found out is kept, and examined again later.
 */

#include "drmqd/core/node/core.h"

struct trim;

/* What the leader remembers about a partition between decisions. oldest_ms is an append time, and
 * other times are wall-clock times. */
struct trim_notes {
        uint64_t partition_id;
        int64_t oldest_ms;    /* no live message was appended earlier */
        int64_t search_ms;    /* the earliest time for the next search by age */
        uint64_t scan_offset; /* the search for acknowledged ranges continues here */
        bool has_changed;     /* the partition has, since that search began */
        bool has_warned;      /* that a delayed message stops retention by age */
        unsigned n_retries;
};

struct trim_task {
        struct trim_notes *notes;
        int64_t now_ms;
        uint64_t age_ms;     /* delete what is older; 0: nothing */
        int64_t cutoff_ms;   /* append times below this are older than age_ms */
        uint64_t end_offset; /* the partition's next offset, before any other shard was asked */
        size_t n_tasks;      /* in the round, which share its time */
        bool doubts_age;     /* delete nothing by age, but set is_withheld */
        bool keeps_acked;    /* for a mirror (postponed.h) */

        /* Results. */
        int64_t retry_ms; /* examine it again at this time, even if it does not change; 0: no need */
        bool has_more;    /* more can be deleted at once */
        bool is_partial;  /* the next task may delete more by size */
        bool is_early;    /* a new queue will delete its finished jobs within seconds */
        bool is_withheld; /* with doubts_age: some messages were due by age */
        bool has_failed;  /* a step has failed, and is retried later */

        unsigned phase; /* internal; starts at 0 */
};

/* @on_ready is called when trim_run() can continue. Return: 0; -ENOMEM. */
int trim_new(struct broker *b,
             struct shard *s,
             void (*on_ready)(void *userdata),
             void *userdata,
             struct trim **ret);
struct trim *trim_free(struct trim *t);

/* Whether the partition may have something to delete, regardless of age. */
bool trim_is_due(const struct state *metadata,
                 const struct state *state,
                 const struct partition *p);
/* Releases the files and the results of earlier tasks. Call it after each series of tasks, even if the
 * series was cancelled. */
void trim_forget(struct trim *t);
/* Returns true when the task is complete. Otherwise, call it again after on_ready(). */
bool trim_run(struct trim *t, struct trim_task *task, struct byte_writer *ops);
