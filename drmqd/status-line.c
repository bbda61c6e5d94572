/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/status-line.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/problems.h"
#include "base/text/format.h"
#include "loop/notify.h"

#define INTERVAL_USEC (500 * USEC_PER_MSEC)

static void format_line(const struct broker *b,
                        const struct broker_summary *s,
                        char dest[static STATUS_LINE_MAX]) {
        static const char *const prefixes[] = {
                [SEVERITY_NONE] = "",
                [SEVERITY_NOTICE] = "Notice: ",
                [SEVERITY_DEGRADED] = "Degraded: ",
                [SEVERITY_UNAVAILABLE] = "No quorum: ",
                [SEVERITY_CRITICAL] = "Not fully available: ",
        };
        _cleanup_(problem_list_done) struct problem_list problems = {};
        char size[FORMAT_MAX], why[STATUS_LINE_MAX - 200];

        if (s->is_unborn) {
                (void) snprintf(dest,
                                STATUS_LINE_MAX,
                                "Waiting for other nodes: not part of a cluster yet");
                return;
        }
        broker_list_problems(b, &problems);
        (void) problem_list_format(&problems, why, sizeof(why));
        (void) snprintf(dest,
                        STATUS_LINE_MAX,
                        "%s%s%sRole: %s, term: %" PRIu64 ", topics: %" PRIu64
                        ", log: %s, connections: %" PRIu64,
                        prefixes[problems.severity],
                        why,
                        why[0] ? ". " : "",
                        s->role,
                        s->term,
                        s->n_topics,
                        format_bytes(size, s->log_bytes),
                        s->n_connections);
}

static void update(struct status_line *l) {
        struct broker_summary summary;
        char text[STATUS_LINE_MAX];

        io_timer_cancel(l->io, &l->timer);
        l->next_usec = usec_add(io_now(l->io), INTERVAL_USEC);

        broker_summary(l->broker, &summary);
        l->has_connections = summary.n_connections > 0;
        format_line(l->broker, &summary, text);
        if (streq(text, l->sent))
                return;

        /* If the manager's queue is full, the next update sends the line again. */
        if (notify_status("%s", text) > 0)
                (void) snprintf(l->sent, sizeof(l->sent), "%s", text);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        update(userdata);
}

void status_line_start(struct status_line *l, struct io *io, const struct broker *b) {
        if (!notify_is_on())
                return;

        l->io = io;
        l->broker = b;
        l->timer.on_timer = on_timer;
        l->timer.userdata = l;
        update(l);
}

void status_line_stop(struct status_line *l) {
        if (l->broker)
                io_timer_cancel(l->io, &l->timer);
        l->broker = NULL;
}

void status_line_on_event(struct status_line *l) {
        if (!l->broker)
                return;

        /* The timer is set one interval late. On a node with regular events, such as heartbeats, an event
         * does the update first and the timer adds no wake-up. If an allocation fails, the next event does it. */
        if (io_now(l->io) >= l->next_usec)
                update(l);
        else if (!heap_node_is_linked(&l->timer.node))
                (void) io_timer_set(l->io, &l->timer, usec_add(l->next_usec, INTERVAL_USEC));
}

void status_line_on_connection(struct status_line *l) {
        if (l->broker && !l->has_connections)
                update(l);
}
