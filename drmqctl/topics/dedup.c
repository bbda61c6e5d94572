/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "drmqctl/view.h"

static int dedup_show(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "IDS", "ids", OUTPUT_NUMBER },
                { "MAX IDS", "max_ids", OUTPUT_NUMBER },
                { "OLDEST", "oldest_usec", OUTPUT_DURATION },
                { "MAX AGE", "max_age_usec", OUTPUT_DURATION },
                { "EVICTED", "evicted", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct drmq_dedup_window *windows;
        const struct view *v = userdata;
        size_t n;
        int r;

        r = drmq_dedup_windows(v->client, &windows, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the de-duplication windows");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();

        for (const struct drmq_dedup_window *w = windows; w < windows + n; w++) {
                char age[FORMAT_MAX];

                output_number(o, w->shard);
                output_number(o, w->n_ids);
                output_number(o, w->max_ids);
                output_number(o, w->oldest_usec);
                output_number(o, w->max_age_usec);
                output_number(o, w->n_evicted);
                if (w->n_ids >= w->max_ids && w->oldest_usec < w->max_age_usec)
                        log_warning(
                                "Shard %" PRIu64
                                " is full and detects duplicates for only %s. Raise limits.dedup_ids",
                                w->shard,
                                format_duration(age, w->oldest_usec));
        }
        return view_show(v, o);
}

const struct verb dedup_verbs[] = {
        { "dedup",
          "",
          "show how many de-duplication ids each shard remembers, and for how long",
          dedup_show,
          .example = "dedup" },
        {},
};
