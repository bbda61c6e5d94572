/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/cluster/status-screen.h"

#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/text.h"
#include "cli/writer.h"

#define COLUMNS 80u
#define LINES 23u /* the prompt takes the 24th */
#define LABEL_WIDTH 10
#define INDENT (LABEL_WIDTH + 2u)

/* Writes "Label: text", wrapped between words. Control characters become blanks. */
static _printf_(3, 4) void put_field(struct writer *w, const char *label, const char *format, ...) {
        char text[PATH_MAX], margin[INDENT + 1];
        size_t column = INDENT;
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        (void) text_blank_controls(text);

        (void) snprintf(margin, sizeof(margin), "%*s: ", LABEL_WIDTH, label);
        writer_put_string(w, margin);
        memset(margin, ' ', INDENT);
        for (const char *p = text; *p;) {
                size_t n_blanks = strspn(p, " ");
                const size_t n_word = strcspn(p + n_blanks, " ");

                if (column > INDENT && column + n_blanks + n_word > COLUMNS) {
                        writer_put_byte(w, '\n');
                        writer_put_string(w, margin);
                        column = INDENT;
                        p += n_blanks;
                        n_blanks = 0;
                }
                writer_put(w, p, n_blanks + n_word);
                column += n_blanks + n_word;
                p += n_blanks + n_word;
        }
        writer_put_byte(w, '\n');
}

static void put_resources(struct writer *w, const struct drmq_node_info *n) {
        char a[FORMAT_MAX], b[FORMAT_MAX];

        if (n->is_open)
                put_field(
                        w,
                        "Access",
                        "OPEN: other machines need no login (auth.anonymous=%s); see \"ACCESS CONTROL\" in drmq(7)",
                        n->anonymous);
        else if (!streq(n->anonymous, "admin"))
                put_field(w, "Access", "auth.anonymous=%s", n->anonymous);
        put_field(w, "Data", "%s", n->data_dir);
        put_field(w,
                  "Disk",
                  "%s free of %s",
                  format_bytes(a, n->disk_free_bytes),
                  format_bytes(b, n->disk_total_bytes));
        if (n->resident_bytes > 0)
                put_field(w, "Memory", "%s resident", format_bytes(a, n->resident_bytes));
        else
                put_field(w,
                          "Memory",
                          "%s allocated (the node does not report its resident size)",
                          format_bytes(a, n->memory_bytes));
        if (n->n_snapshots > 0)
                put_field(w,
                          "Snapshots",
                          "%" PRIu64 ", keeping %s of extra disk space",
                          n->n_snapshots,
                          format_bytes(a, n->snapshot_bytes));
}

static void put_node(struct writer *w, const struct status_screen *s) {
        const struct drmq_node_info *n = s->node;
        char text[FORMAT_MAX];

        put_field(w, "Cluster", "%s", format_id128(text, n->cluster_id));
        put_field(w, "Node", "%s (ID %" PRIu64 ") at %s", n->name, n->node_id, n->address);
        put_field(w,
                  "Process",
                  "PID %" PRIu64 ", version %s, up %s, %" PRIu64 " connection%s",
                  n->pid,
                  n->version,
                  format_duration(text, n->uptime_usec - n->uptime_usec % USEC_PER_SEC),
                  n->n_connections,
                  n->n_connections == 1 ? "" : "s");
        put_resources(w, n);
        put_field(w,
                  "Topics",
                  "%" PRIu64 " with %" PRIu64 " partition%s, auto-create %s",
                  n->n_topics,
                  n->n_partitions,
                  n->n_partitions == 1 ? "" : "s",
                  n->auto_create ? "on" : "off");
        put_field(w, "Sync", "%s", s->durability);
}

static void number_if(struct output *o, bool is_known, uint64_t v) {
        if (is_known)
                output_number(o, v);
        else
                output_none(o);
}

static void
add_shard(struct output *o, const struct shard_summary *s, const struct drmq_node_info *n) {
        struct drmq_shard_info own = {}; /* the responding node's replica, if it has a role */
        char voters[32];

        for (size_t i = 0; i < n->n_shards; i++)
                if (n->shards[i].shard == s->shard)
                        own = n->shards[i];
        (void) snprintf(voters, sizeof(voters), "%u/%u", s->n_active, MAX(s->n_due, s->n_voters));

        output_number(o, s->shard);
        output_text(o, own.role);
        number_if(o, s->leader > 0, s->leader);
        output_number(o, s->term);
        output_text(o, s->is_known ? voters : NULL);
        number_if(o, s->is_known, s->lag_usec);
        number_if(o, own.role, own.commit_index);
        number_if(o, own.role, own.log_bytes);
        number_if(o, own.role, own.last_sync_usec);
}

static int put_shards(struct writer *w, const struct status_screen *s) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "ROLE", "role", OUTPUT_TEXT },
                { "LEADER", "leader", OUTPUT_NUMBER },
                { "TERM", "term", OUTPUT_NUMBER },
                { "VOTERS", "voters", OUTPUT_TEXT },
                { "LAG", "lag_usec", OUTPUT_DURATION },
                { "COMMIT", "commit_index", OUTPUT_NUMBER },
                { "LOG", "log_bytes", OUTPUT_BYTES },
                { "SYNC", "last_sync_usec", OUTPUT_DURATION },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return r;
        for (size_t i = 0; i < s->n_shards; i++)
                add_shard(o, s->shards + i, s->node);
        return output_write_for(o, OUTPUT_TABLE, STDOUT_FILENO, w);
}

/* Counts the lines that the text takes on a terminal, which wraps long ones. */
static size_t count_lines(const struct writer *w) {
        size_t n_lines = 0, column = 0;

        for (size_t i = 0; i < w->n; i++) {
                if (w->data[i] == '\n' || column == COLUMNS) {
                        n_lines++;
                        column = 0;
                }
                column += w->data[i] != '\n';
        }
        return n_lines;
}

static int put_screen(struct writer *w, const struct status_screen *s) {
        int r;

        put_field(w, "State", "%s", s->state);
        for (size_t i = 0; i < s->n_problems && s->worst->type.severity == SEVERITY_NOTICE; i++)
                if (i == 0 || !streq(s->worst[i].type.code, s->worst[i - 1].type.code))
                        put_field(w, "Notice", "%s", s->worst[i].text);
        if (s->worst)
                put_field(w, "Next", "%s [%s]", s->worst->type.action, s->worst->type.code);
        put_node(w, s);
        writer_put_byte(w, '\n');
        r = output_write_for(s->nodes, OUTPUT_TABLE, STDOUT_FILENO, w);
        if (r < 0)
                return r;
        writer_put_byte(w, '\n');
        r = put_shards(w, s);
        if (r < 0)
                return r;
        if (count_lines(w) > LINES) {
                writer_put_byte(w, '\n');
                put_field(w, "State", "%s", s->state);
        }
        return w->error;
}

int status_screen_show(const struct status_screen *s) {
        _cleanup_(writer_done) struct writer w = {};
        int r;

        assert(s);

        writer_init_memory(&w);
        if (put_screen(&w, s) < 0)
                return log_oom();
        r = write_all(STDOUT_FILENO, w.data, w.n);
        if (r < 0 && r != -EPIPE)
                return log_error_errno(r, "Cannot write to stdout: %m");
        return 0;
}
