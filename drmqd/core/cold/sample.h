/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps the list of objects that are missing or corrupt. Readers report them, and so does a sampling pass,
 * which each pass of the scrubber starts: it verifies a part of every object of the shards that this node leads.
 *
 *  I1  An object leaves the list when the read that failed succeeds, when the object is declared lost or no
 *      longer in the catalog, or to make room for another one.
 */

#include "drmqd/core/node/core.h"
#include "log/read/store-read.h"

#define COLD_FINDINGS_MAX 64u

struct cold_sampler;

struct cold_finding {
        uint64_t shard, id;
        char key[COLD_KEY_MAX];
        bool is_missing;          /* otherwise it is corrupt */
        struct store_query query; /* the read that failed */
};

/* All pointers are valid until the next event. */
struct cold_sampler_status {
        bool is_requested;   /* a requested pass is running */
        const char *failure; /* why the last pass could not read the bucket; NULL if it could */
        const struct cold_finding *findings;
        size_t n_findings;
        uint64_t n_found; /* since the start */
};

/* Return: 0; -ENOMEM. */
int cold_sampler_new(struct broker *b, struct cold_sampler **ret);
struct cold_sampler *cold_sampler_free(struct cold_sampler *x);

/* Starts a pass. It reads one object per second, or without pauses if @is_requested. */
void cold_sampler_start(struct cold_sampler *x, bool is_requested);
void cold_sampler_report(struct cold_sampler *x,
                         const struct shard *s,
                         const struct cold_extent *e,
                         const struct store_query *q,
                         bool is_missing);
struct cold_sampler_status cold_sampler_status(const struct cold_sampler *x);
