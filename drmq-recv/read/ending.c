/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/read/ending.h"

#include <inttypes.h>
#include <signal.h>

#include "base/logging.h"
#include "base/text/plural.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"

int ending_exit(const struct ending *e, bool has_end, int status) {
        if (has_end && interrupt_count() > 0) {
                log_error("Interrupted after %" PRIu64 " %s",
                          e->n,
                          plural(e->n, "message", "messages"));
                return interrupt_exit(EXIT_FAILED);
        }
        if (has_end && e->is_left && (status == EXIT_DONE || status == EXIT_NOTHING))
                interrupt_raise(SIGPIPE);
        return status;
}
