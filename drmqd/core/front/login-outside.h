/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Logins with a token of the identity provider (conn/issuer.h), and their renewal.
 *
 *  I1  A token whose key is unknown is rejected only after a fetch that began after the token arrived. So a new key
 *      works at once. If that fetch fails, the error is retriable.
 *  I2  A renewal changes nothing unless it succeeds, and the connection is served while it waits.
 */

#include "drmqd/core/conn/request.h"

/* Ends @r, which is a login request with the mechanism TOKEN or OAUTHBEARER, or a renewal. */
void login_outside(struct request *r, const Drmq__Proto__LoginRequest *q);
