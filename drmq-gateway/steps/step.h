/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Builds steps (steps/format.h). Below FEATURE_LEVEL_LEADER_STEPS, the gateway also carries them out.
 *
 *  I1  A step can be repeated, by any gateway, and is acknowledged only after all of its work is stored.
 *  I2  A step sends only to the topics in its header, because the executor may have more rights than its author.
 *  I3  A step that fails is retried without limit. The reason of the nack begins with its memo.
 */

#include "api/jobs/results.h"
#include "base/time.h"
#include "steps/format.h"

#define STEP_LEASE_USEC (15 * USEC_PER_SEC)
#define STEP_PROBLEM_SIZE 512u

/* ---- Building (build.c) ---- */

/* Sets @ret_text, which the caller frees, to the step for an item of "follow_ups".
 * Return: 0; -EINVAL; -EMSGSIZE; -ENOMEM. */
int step_from_follow_ups(struct step_check *k, const json_t *item, char **ret_text);
/* The same for a checked batch. */
int step_from_batch(struct step_check *k, const json_t *batch, char **ret_text);
int step_make_id(char id[static STEP_ID_SIZE]);

/* ---- Work (round.c). These block. ---- */

struct step {
        struct drmq_receipt receipt;
        struct job_query place;
        int64_t time_ms;
        uint32_t attempt;
        bool is_foreign;      /* of another group */
        char *topics, *value; /* terminated; the topics also begin with a space */
        size_t size;

        /* These belong to round.c. */
        json_t *json;
        struct memo memo;
        struct sending {
                drmq_operation *op;
                unsigned unit;
        } * sendings;
        size_t n_sendings, n_allocated;
        uint64_t failed_units;
        char *problem; /* of the first of them */
        drmq_operation *settling;
        bool is_settled;
};

/* The steps that one receive has returned. */
struct round {
        const char *group, *topic; /* of the jobs */
        struct step *steps;
        size_t n;
        char problem[STEP_PROBLEM_SIZE]; /* the last one; empty: none */
};

/* Carries out the steps, and ends their leases. */
void round_run(struct round *round, drmq_client *c);
/* Creates the queue if it is missing. Returns its number of partitions, or an error of libdrmq. */
int queue_ensure(drmq_client *c, const char *topic);
/* Looks up the step at @place of the queue @topic. The caller frees @ret_text, which is its result, or the memo of a
 * pending one. Returns an enum result_state, or an error of libdrmq. */
int step_look_up(drmq_client *c, const char *topic, const struct job_query *place, char **ret_text);
