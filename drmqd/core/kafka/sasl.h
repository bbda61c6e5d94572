/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * SaslHandshake and SaslAuthenticate, which drive a login (front/login.h). A connection logs in before any
 * request other than ApiVersions. Only an outside user may do so again, to renew its session (KIP-368). After a failure,
 * the next request closes the connection.
 */

#include "drmqd/core/kafka/call.h"

#define KAFKA_KEY_SASL_AUTHENTICATE 36

struct kafka_sasl {
        enum {
                SASL_POSSIBLE,
                SASL_STARTED,
                SASL_ENDED,
                SASL_FAILED,
        } stage;
        /* After version 0 of the handshake, each SASL message travels with only its length in front. */
        bool is_bare;
        const char *mechanism; /* NULL after the first step */
};

/* The client makes an ordinary request. Returns false if it is in the middle of a login, or if that has failed or expired. */
bool kafka_sasl_end(struct conn *c);
/* The Java client renews its session only before its next request, so an idle connection keeps its share session. */
bool kafka_sasl_awaits_renewal(struct conn *c);
/* Makes a SaslAuthenticate request of a bare message, which includes its length. Returns 0 or -ENOMEM. */
int kafka_sasl_decode_bare(struct kafka_call *call, struct kafka_bytes message);
