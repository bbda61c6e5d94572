/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <errno.h>

#include "cli/interrupt.h"

/* Whether a call that was given less time than --timeout may succeed if it is repeated. Without a signal,
 * -ECANCELED means that the node is stopping. -EUSERS means that logins are throttled. */
static inline bool is_transient(int r) {
        return r == -ETIMEDOUT || r == -ENOTCONN || r == -EAGAIN || r == -ENOSPC || r == -EUSERS ||
               (r == -ECANCELED && interrupt_count() == 0);
}
