/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The topics of a KIP-848 member: those that it names, and those that its pattern matches and its
 * user may read. The ordered group stores only the result. A heartbeat matches the pattern again
 * if topics or permissions have changed, which ordered_member.match_stamp shows.
 */

#include "drmqd/core/kafka/members.h"

struct kafka_subscription {
        /* Results, which are valid until the call ends. */
        const char **topics; /* ascending */
        size_t n_topics;
        const char *pattern;
        struct kafka_bytes named; /* as in struct kafka_member */
        uint64_t stamp;           /* as it was when matching began */
        const char *error;

        /* Private. */
        const char **names;
        size_t n_names;
        struct pattern *program;
        const char *next; /* the topic at which matching continues; NULL: it is complete */
};

/* The topics that a member has named. They point into the state. Returns 0 or -ENOMEM. */
int kafka_named_topics(struct kafka_call *call,
                       const struct ordered_member *m,
                       const char ***ret,
                       size_t *ret_n);
/* A number other than 0 that changes if a pattern may match other topics for this client. */
uint64_t kafka_match_stamp(const struct kafka_call *call);

/* Copies up to ORDERED_TOPICS_MAX names, and a pattern, which may be empty. Returns 0 or -ENOMEM. */
int kafka_subscription_begin(struct kafka_call *call,
                             struct kafka_subscription *s,
                             const char *const *names,
                             size_t n_names,
                             const char *pattern);
/* Does a few milliseconds of work. Returns 1 if the results are complete or the error is set, 0 if it
 * must be called again in a later step, or -ENOMEM. */
int kafka_subscription_match(struct kafka_call *call, struct kafka_subscription *s);
