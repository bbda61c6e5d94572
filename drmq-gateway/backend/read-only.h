/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Sessions for a cluster without a quorum, which cannot create the token of a normal session. The gateway keeps the
 * password instead, for a limited time, and the nodes check it as they do for Basic credentials. Such a session works
 * only at this gateway and only for reading. Any thread may call these functions.
 */

#include "base/time.h"
#include "drmq-gateway/backend/credential.h"

#define READ_ONLY_USEC (60 * USEC_PER_MINUTE)

/* Returns in @ret_cookie the token that stands for @login. Return: 0; a negative errno. */
int read_only_begin(const struct credential *login, struct credential *ret_cookie);
/* If @credential is the token of a session, replaces it by the login. */
bool read_only_resolve(struct credential *credential);
/* Erases the session of @cookie, which may be NULL, and those that have expired. */
void read_only_end(const struct credential *cookie);
