/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The audit trail: journal entries with the fields DRMQ_USER, DRMQ_PEER and DRMQ_OPERATION. Every
 * administrative change is logged. Failed logins and denials each have a rate limit, and the next entry
 * says how many were left out. Control characters in the arguments are replaced. */

#include "drmqd/core/conn/conn.h"

struct topic_partition;

/* @what completes "User X requested to": "delete topic \"orders\"". */
void audit_change(struct conn *c, const char *operation, const char *what);
/* @what completes "User X may not". */
void audit_denial(struct conn *c, const char *operation, const char *what);
/* @user is the name that the client claimed. */
void audit_failed_login(struct conn *c, const char *user, const char *mechanism, const char *why);
/* A limit has rejected a request whose response cannot say why. It shares the rate limit of denials. */
void audit_transaction_limit(struct conn *c,
                             const char *operation,
                             const char *id,
                             const char *why);
/* Has a rate limit too. It names no user, because another node may have forwarded the commit. */
void audit_commit_past_end(struct broker *b,
                           const char *group,
                           const struct topic_partition *tp,
                           uint64_t offset,
                           uint64_t end_offset);
/* A stored offset was past the end of such a partition, and is reset to @first_offset. */
void audit_reset_past_end(struct broker *b,
                          const char *group,
                          const struct topic_partition *tp,
                          uint64_t offset,
                          uint64_t first_offset);
/* The connection of an outside user is closed because its token was not renewed. */
void audit_expiry(struct conn *c);
