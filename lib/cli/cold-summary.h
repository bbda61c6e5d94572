/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The totals and states of cold storage, which drmqctl and the gateway report alike. */

#include "base/macro.h"
#include "drmq.h"

struct cold_summary {
        const char *url;   /* NULL: no node has a bucket */
        const char *state; /* "off", or as from cold_shard_state() */
        /* The sums, the largest lag and the first failure. The rest is not set. */
        struct drmq_cold_shard all;
};

static inline const char *cold_shard_state(const struct drmq_cold_shard *s) {
        return s->failure || s->leader_node_id == 0 ? "failing"
               : s->is_flushing                     ? "flushing"
                                                    : "ok";
}

static inline struct cold_summary cold_summarize(const struct drmq_cold_info *info) {
        struct cold_summary sum = { 0 };
        struct drmq_cold_shard *all = &sum.all;

        for (const struct drmq_cold_shard *s = info->shards; s < info->shards + info->n_shards;
             s++) {
                all->local_bytes += s->local_bytes;
                all->cold_bytes += s->cold_bytes;
                all->n_objects += s->n_objects;
                all->pending_bytes += s->pending_bytes;
                all->garbage_bytes += s->garbage_bytes;
                all->n_errors += s->n_errors;
                all->lag_usec = MAX(all->lag_usec, s->lag_usec);
                all->is_flushing |= s->is_flushing;
                all->is_unconditional |= s->is_unconditional;
                if (!all->failure)
                        all->failure =
                                s->leader_node_id == 0 ? "a shard has no leader" : s->failure;
        }
        for (size_t i = 0; i < info->n_nodes; i++) {
                sum.url = sum.url ?: info->nodes[i].url;
                all->failure = all->failure ?: info->nodes[i].failure;
        }
        sum.state = all->failure       ? "failing"
                    : !sum.url         ? "off"
                    : all->is_flushing ? "flushing"
                                       : "ok";
        return sum;
}
