/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-bench/audit.h"
#include "drmq-bench/load.h"

/* Prints the result of a finished load to stdout. @audit: NULL except after a failover. Errors are logged. */
int report_print(const struct load *l, const struct audit *audit);
