/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl offsets: where a topic's partitions begin, end, or were at a time. */

#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/where.h"
#include "drmqctl/view.h"

static const char *arg_at;

static int parse_at(const char *at, enum drmq_from *ret, int64_t *ret_value) {
        if (where_parse(at ?: "end", ret, ret_value) < 0)
                return -EINVAL;
        return *ret == DRMQ_FROM_OFFSET || *ret == DRMQ_FROM_LAST ? -EINVAL : 0;
}

static int offsets_show(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { NULL, "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "OFFSET", "offset", OUTPUT_NUMBER },
                { "APPENDED", "append_time", OUTPUT_TIME },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_offset_info *offsets;
        enum drmq_from from;
        int64_t value;
        size_t n;
        int r;

        (void) n_args;

        r = parse_at(arg_at, &from, &value);
        if (r < 0) {
                log_error("Option --at: '%s' is not beginning, end or a time; see drmqctl --help",
                          arg_at);
                return EXIT_USAGE;
        }

        r = drmq_topic_offsets(v->client, args[0], from, value, &offsets, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the offsets of %s", args[0]);
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < n; i++) {
                output_text(o, args[0]);
                output_number(o, offsets[i].partition);
                output_number(o, offsets[i].offset);
                output_time(o, offsets[i].append_time_ms);
        }
        return view_show(v, o);
}

static const struct verb_option offsets_options[] = {
        { "at",
          "WHEN",
          "beginning, end (default), or a time",
          .text = &arg_at,
          .completes = "beginning|end" },
        {},
};

const struct verb offsets_verbs[] = {
        { "offsets",
          "TOPIC",
          "show the offset of each partition of a topic",
          offsets_show,
          .example = "offsets orders --at -1h",
          .options = offsets_options },
        {},
};
