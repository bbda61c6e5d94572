/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/config.h"
#include "s3/s3.h"

/* Opens the bucket of the [cold] section, without contacting it. Leaves @ret alone if there is none.
 * Returns an exit status, and logs any problem. Unusable credentials or CAs fail only if @is_check is set. */
int bucket_open(const struct config *c, bool is_check, struct io_bucket **ret);
