/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests that a login with a join token may make: those of "drmqctl cluster join", in every release. */

#include "drmqd/core/front/permit-rules.h"
#include "drmqd/core/front/request-table.h"

/* @message is the request's, if its row checks or describes it. */
bool joining_may(const struct check *k, const struct request_type *row, const void *message);
