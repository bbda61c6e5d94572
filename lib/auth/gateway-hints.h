/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stdbool.h>

/* The latest hints from the nodes to any client of a gateway. See LoginResponse and Error in drmq.proto. */
struct gateway_hints {
        _Atomic bool are_known, has_host_denies, is_crowded;
        _Atomic bool needs_login; /* the last denial of an anonymous client */
};
