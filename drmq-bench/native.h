/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The driver for DRMQ. Each connection has a libdrmq client of its own; those of producers share a loop. */

#include "drmq-bench/audit.h"
#include "drmq-bench/load.h"

/* The userdata of the load. */
struct native {
        struct connection *first_producer; /* while it is open */
        char group[32];
        bool has_joined; /* the group may exist */
        int error;       /* of a delivery; ends the run */
        struct audit audit;
};

extern const struct driver native_driver;
