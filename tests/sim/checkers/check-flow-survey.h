/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Compares the ledger (check-flows.h) with all that a cluster holds once it has worked off its jobs and steps. That is
 * the cluster of the run at its end, or one that was restored from a backup. */

#include "tests/sim/checkers/check-flows.h"

struct flow_finding {
        unsigned n_copies; /* in its queue */
        struct flow_place place;
        unsigned n_letters;
        uint64_t letter_origin; /* of the last one */
        unsigned n_open;        /* the runs that the survey itself has received */
        uint64_t open_offset;   /* of the last one */
        Drmq__Proto__ResultState state;
        unsigned result;                /* 0 if the survey has acknowledged the job */
        unsigned n_succeeded, n_failed; /* in the summary of a callback */
        bool is_resent;                 /* the survey has sent its ordinary id again */
        struct flow_place resent_place;
};

struct flow_survey {
        usec_t backup_usec; /* when the backup was requested; FLOW_NEVER: this is no backup */
        struct flow_finding jobs[FLOW_JOBS_MAX];
};

void flow_survey_judge(const struct flow_survey *s,
                       const struct flow_ledger *l,
                       struct sim_verdict *v);
