/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lists and changes users, rules, tokens and quotas (lib/state/cluster/access.h). Changes are decisions of shard 0:
 * decide.c validates them one at a time against the applied state. */

#include "drmqd/core/conn/request.h"

/* Writes the operations for a request to @w, or nothing if the state is already as requested.
 * @caller is NULL if the client is gone.
 * Return: DRMQ_ERROR_NONE, or the error with its message in @text. */
enum drmq_error users_validate_change(struct broker *b,
                                      const struct conn *caller,
                                      const Drmq__Proto__AccessChangeRequest *q,
                                      struct byte_writer *w,
                                      char *text,
                                      size_t n_text);
/* Writes the operation that creates the configured first administrator, if that is due. */
bool users_plan_first_admin(const struct broker *b, struct byte_writer *w);
/* Returns why auth.anonymous must not be set to @value for the cluster, or NULL. */
const char *users_validate_anonymous(const struct broker *b, const char *value);

bool users_is_password_change(const Drmq__Proto__AccessChangeRequest *q);
/* Applies the verifier or the credential of a change to a copy of a user. Returns false if it is malformed. */
bool users_set_password(struct access_user *u, const Drmq__Proto__AccessChangeRequest *q);
