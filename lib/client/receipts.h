/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Settles, holds or extends leases by their tokens, without being a member of the group. A receipt is a token
 * together with its shard, so that no metadata is needed. The shards are contacted in parallel, and each
 * receipt has a result of its own.
 */

#include "base/runs.h"
#include "base/text/job-result.h"
#include "client/sharer.h"

#define RECEIPTS_MAX 1000u

struct receipt {
        uint64_t shard;
        struct sharer_run run; /* one message */
};

struct receipt_reason {
        const char *text;
        size_t n; /* 0: there is none */
};

struct receipts_config {
        const struct receipt *receipts; /* 1 to RECEIPTS_MAX */
        size_t n;
        enum settle_kind kind; /* SETTLE_EXTEND holds the leases (state/groups/group.h) */
        uint32_t
                time_ms; /* the delay of SETTLE_NACK, or the lease time of SETTLE_EXTEND (0: the default) */
        const char *reason;                           /* of SETTLE_NACK or SETTLE_REJECT */
        size_t n_reason;                              /* 0: there is none */
        /* Optional, instead of reason: one for each receipt. */
        const struct receipt_reason *reasons;
        bool is_start, is_declined, disables_breaker; /* as in GroupSettleRequest */
        bool is_exhausted;                            /* as in GroupSettleRequest */
        uint64_t member; /* that has the messages, if they are to be held for the first time */
        bool is_return;  /* of SETTLE_EXTEND: instead, the member's receive returns them unused */
        void (*on_done)(void *userdata); /* optional; it must not free the receipts */
        void *userdata;
        usec_t deadline_usec;
        const struct job_result *results; /* of SETTLE_ACK: one for each receipt, or NULL */
        /* With results, whose keep_ms may then be 0: each receipt's step or NULL, and the topics of all steps. */
        const char *const *steps, *const *topics;
        size_t n_topics;
        const struct run_report
                *runs;               /* optional: one for each receipt, which supplies its token */
        const char *const *progress; /* of SETTLE_EXTEND, optional: each receipt's text or NULL */
};

struct receipts;

/* Starts the requests. @config is copied. @c is borrowed until receipts_free(). Return: 0; -ENOMEM. */
int receipts_new(struct roster *c, const struct receipts_config *config, struct receipts **ret);
/* Cancels the requests, which may still take effect. Takes NULL, returns NULL. */
struct receipts *receipts_free(struct receipts *t);

/* Return: -EINPROGRESS; 0 every shard has responded; the error of a shard that has not, which
 * receipts_error() describes. */
int receipts_result(const struct receipts *t);
const char *receipts_error(const struct receipts *t);
/* Returns a warning from one of the shards, or NULL. */
const char *receipts_warning(const struct receipts *t);
/* The result for receipt @i. Return: 0; -ESTALE the lease has ended; the error of its shard. */
int receipts_result_of(const struct receipts *t, size_t i);
/* After a hold: the attempt of receipt @i, and whether the worker of the previous attempt died. */
uint32_t receipts_attempt_of(const struct receipts *t, size_t i, bool *ret_has_crashed);
/* After a hold: whether that job has been cancelled. Its lease stays valid. */
bool receipts_is_cancelled(const struct receipts *t, size_t i);
