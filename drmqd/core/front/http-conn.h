/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The HTTP pages of the daemon: /metrics and /health. */

#include "drmqd/core/conn/conn.h"

extern const struct conn_protocol http_protocol;
