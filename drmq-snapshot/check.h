/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-snapshot/cold-objects.h"
#include "drmq-snapshot/metadata.h"
#include "snapshot/archive.h"

/* The result of verify_archive(). Zero-initialize it. */
struct verified {
        struct archive_reader *reader;
        struct missing_shards missing;
        struct cold_objects objects;
};

void verified_done(struct verified *v);
