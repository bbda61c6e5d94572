/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An offline repair that cannot be sure of the users, rules and settings in shard 0 leaves a mark, which
 * closes the cluster until an administrator has reviewed them. The mark is the cluster setting REVIEW_KEY.
 * It is no configuration key, so only a repair sets it. Setting auth.anonymous removes it.
 */

#include "base/bytes.h"

#define ANONYMOUS_KEY "auth.anonymous"
#define REVIEW_KEY "auth.review"
#define REVIEW_ADVICE                                                                              \
        "On the node's Unix socket, check 'drmqctl users list', 'acl list', 'tokens list' and "    \
        "'config show', then confirm with: drmqctl config set auth.anonymous none|data|admin"

struct state;

/* In ascending order of strictness. */
enum review {
        REVIEW_NONE,
        /* The other nodes of the old cluster may have closed it. That needs a cluster secret, so only a
         * node that has one rejects anonymous clients. */
        REVIEW_STALE,
        REVIEW_ANONYMOUS, /* entries were lost: anonymous clients are rejected */
        REVIEW_USERS,     /* a revocation may be among them: users are rejected too */
        _REVIEW_MAX,
};

enum review review_of(const struct state *s);

/* These write the operations of an ENTRY_ADMIN, if any are needed, that mark the state @s of shard 0: after
 * entries were lost, or when its node leaves the other nodes behind. They return the resulting mark. */
enum review review_write_loss(struct byte_writer *w, const struct state *s);
enum review review_write_stale(struct byte_writer *w, const struct state *s);

/* What happened and who is rejected, as a sentence without a full stop. */
const char *review_describe(enum review review);
