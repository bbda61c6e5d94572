/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/broker.h"

/* broker_events.verify_token. libjose checks the signature, with a key and an algorithm that are chosen here. Keys and
 * URLs in the token's header are never used. */
int oidc_verify(struct token_check *t);
