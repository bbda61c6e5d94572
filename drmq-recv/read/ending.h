/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* How drmq-recv ends if a signal or the reader of its output stops it. */

#include "base/macro.h"

/* Each mode fills this in before it returns. */
struct ending {
        uint64_t n;   /* messages that were received */
        bool is_left; /* the reader closed the output before the work was done */
};

/* For the end of main(). A run that @has_end and was cut short ends by the signal, or by SIGPIPE. Any other run
 * returns @status. */
int ending_exit(const struct ending *e, bool has_end, int status);
