/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl watch: what happens in the cluster, as it happens. */

#include <stdio.h>
#include <unistd.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/text.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/writer.h"
#include "drmqctl/view.h"

/* Whether somebody still reads is looked at so often. */
#define LOOK_USEC (10 * USEC_PER_SEC)

static int show_json(const struct view *v, const struct drmq_event *events, size_t n) {
        static const struct output_column columns[] = {
                { "NUMBER", "number", OUTPUT_NUMBER }, { "TIME", "time", OUTPUT_TIME },
                { "KIND", "kind", OUTPUT_TEXT },       { "SHARD", "shard", OUTPUT_NUMBER },
                { "NODE", "node", OUTPUT_NUMBER },     { "TERM", "term", OUTPUT_NUMBER },
                { "TEXT", "text", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < n; i++) {
                const struct drmq_event *e = events + i;

                output_number(o, e->number);
                output_time(o, e->time_ms);
                output_text(o, e->kind);
                if (e->has_shard)
                        output_number(o, e->shard);
                else
                        output_none(o);
                if (e->node_id > 0)
                        output_number(o, e->node_id);
                else
                        output_none(o);
                if (e->term > 0)
                        output_number(o, e->term);
                else
                        output_none(o);
                output_text(o, e->text);
        }
        return view_show(v, o);
}

/* A line each: a table would have a title for each answer. */
static int show_lines(const struct drmq_event *events, size_t n) {
        char time[FORMAT_MAX], text[LOG_TEXT_MAX];

        for (size_t i = 0; i < n; i++) {
                (void) snprintf(text, sizeof(text), "%s", events[i].text);
                (void) printf("%s\t%s\n",
                              format_time_ms(time, events[i].time_ms),
                              text_blank_controls(text));
        }
        if ((fflush(stdout) == 0 && !ferror(stdout)) || errno == EPIPE)
                return 0;
        return log_error_errno(-errno, "Cannot write to stdout: %m");
}

static int watch_show(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct drmq_watch at = {};
        const struct drmq_event *events;
        size_t n;
        int r;

        (void) args;
        (void) n_args;

        if (v->form == OUTPUT_TABLE)
                (void) printf("%-24s\tEVENT\n", "TIME"); /* show_lines() flushes it */
        for (;;) {
                r = drmq_cluster_watch(v->client, &at, LOOK_USEC, &events, &n);
                if (interrupt_count() > 0)
                        return EXIT_DONE;
                if (r < 0)
                        return connect_error(v->client, r, "Cannot watch cluster events");

                r = v->form == OUTPUT_JSON ? show_json(v, events, n) : show_lines(events, n);
                if (r < 0)
                        return r;
                if (fd_has_lost_reader(STDOUT_FILENO))
                        return EXIT_DONE;
        }
}

const struct verb watch_verbs[] = {
        { "watch",
          "",
          "follow elections, membership changes and lag",
          watch_show,
          .example = "watch" },
        {},
};
