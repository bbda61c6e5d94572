/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "state/groups/leases/failures.h"

/* Like failures_text(), for any failure of at most FAILURE_BYTES_MAX bytes. @f may be NULL. */
char *failure_text(const struct failure *f, char dest[static FAILURE_SUMMARY_SIZE]);
