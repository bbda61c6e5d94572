/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Describes the cluster's identity provider to the gateway. libdrmq does not export this. */

#include "auth/oidc.h"
#include "base/time.h"
#include "drmq.h"

#define ISSUER_TEXT_BYTES (OIDC_URL_MAX + 1)

/* `issuer` is empty if there is no provider. The endpoints are empty until the node has reached it. */
struct issuer_info {
        char issuer[ISSUER_TEXT_BYTES], audience[ISSUER_TEXT_BYTES];
        char client_id[ISSUER_TEXT_BYTES], scope[ISSUER_TEXT_BYTES];
        char authorization_endpoint[ISSUER_TEXT_BYTES], token_endpoint[ISSUER_TEXT_BYTES];
};

/* It needs no login. Return: 0; a negative errno. */
int client_issuer(drmq_client *c, struct issuer_info *ret);
/* After a login: when the token expires, on the monotonic clock, or 0 if it does not. */
usec_t client_token_end_usec(const drmq_client *c);
