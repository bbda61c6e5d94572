/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots that a running node holds: made, listed, deleted, and read for an archive.
 *
 *  I1  What was made for an archive alone is temporary, and deleted when the archive is written or
 *      given up; where we are killed the node deletes it itself after a while.
 */
#include "drmq-snapshot/holding.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/newer.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/source.h"

#define PORT_DEFAULT 9092u

/* What a signal interrupts; it is only read there. */
static drmq_client *interruptible;

void create_interrupt(void) {
        if (interruptible)
                drmq_client_interrupt(interruptible);
}

void create_set_interruptible(drmq_client *c) {
        interruptible = c;
}

drmq_client *held_disconnect(drmq_client *c) {
        interruptible = NULL;
        return drmq_client_free(c);
}

/* Returns the first address of a list as a new string, or NULL if out of memory. A malformed list is
 * returned whole, for connect_new() to report. */
static char *first_address(const char *brokers) {
        struct address *list;
        char *first;
        size_t n;
        int r;

        r = parse_address_list(brokers, PORT_DEFAULT, &list, &n);
        if (r < 0)
                return r == -ENOMEM ? NULL : mem_strdup(brokers);

        first = format_address(list);
        address_array_free(list, n);
        return first;
}

/* Of several nodes the first: a snapshot is one node's, and has to be found there again. A signal
 * interrupts what is asked of it, until held_disconnect(). */
int held_connect(const struct tool *t, drmq_client **ret) {
        _cleanup_(held_disconnectp) drmq_client *c = NULL;
        const char *given = getenv("DRMQ_BROKERS"), *brokers = t->brokers;
        _cleanup_(mem_freep) char *first = NULL;
        int r;

        if (!brokers && given && *given)
                brokers = given;
        if (brokers && !t->is_cluster) {
                first = first_address(brokers);
                if (!first)
                        return log_oom();
        }
        r = t->is_cluster ? connect_new(t->brokers, t->timeout_usec, &c)
                          : connect_new_node(first, t->timeout_usec, &c);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;
        interruptible = c;
        if (interrupt_count() > 0) /* it came before there was anything to interrupt */
                return log_error_errno(-ECANCELED, "Interrupted");

        *ret = TAKE_PTR(c);
        return 0;
}

static int show(const struct output *o, enum output_form form) {
        int r;

        r = output_print(o, form, STDOUT_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot write to stdout: %m") : 0;
}

int held_print_created(const struct held_snapshot *h, enum output_form form) {
        static const struct output_column columns[] = {
                { "Snapshot", "name", OUTPUT_TEXT },
                { "Created", "created", OUTPUT_TIME },
                { "Files", "files", OUTPUT_NUMBER },
                { "Size", "bytes", OUTPUT_BYTES },
                { "Archive", "archive", OUTPUT_TEXT },
                { "Compressed", "archive_bytes", OUTPUT_BYTES },
                COLD_OBJECTS_COLUMNS,
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_error_errno(r, "Cannot format the output: %m");
        output_text(o, h->name);
        output_time(o, h->created_ms);
        output_number(o, h->n_files);
        output_number(o, h->n_bytes);
        output_text(o, h->file);
        if (h->file)
                output_number(o, h->n_file_bytes);
        else
                output_none(o);
        cold_objects_output(h->objects ?: &(const struct cold_objects){ .is_incomplete = true }, o);
        return show(o, form);
}

bool snapshot_report_omitted(const struct manifest *contents, uint64_t shard) {
        if (manifest_find_shard(contents, shard))
                return false;
        log_warning("Node %" PRIu64 " has no replica of shard %" PRIu64
                    ", so the snapshot omits that shard's messages (see drmqctl shards)",
                    contents->node_id,
                    shard);
        return true;
}

int held_read_contents(drmq_client *c, struct snapshot_place place, struct manifest **ret) {
        _cleanup_(mem_freep) uint8_t *text = NULL;
        size_t n_text = 0, n_allocated = 0, n_read;
        const size_t n_step = (size_t) 2 << 20;
        int r;

        do {
                if (n_text > MANIFEST_BYTES_MAX || !grow(text, n_allocated, n_text + n_step))
                        return log_error_errno(-ENOMEM, "Cannot read the table of contents: %m");
                r = client_snapshot_read(
                        c, place, /* file= */ 0, n_text, text + n_text, n_step, &n_read);
                if (r < 0)
                        return connect_error(c, r, "Cannot read the table of contents");
                n_text += n_read;
        } while (n_read == n_step);

        r = manifest_parse(text, n_text, ret, /* reterr_line= */ NULL);
        if (r == -EPROTONOSUPPORT)
                return log_error_errno(r, "The node's snapshot " NEWER_FORMAT);
        if (r < 0)
                return log_error_errno(r, "The node sent an invalid table of contents: %m");
        return 0;
}

/* Names the cluster's shards that are not in the snapshot. Only its contents can tell, because replicas
 * move while it is created. Return: 1 there are some, logged; 0; negative errno, logged. */
static int report_omitted_shards(drmq_client *c, const struct manifest *contents) {
        const struct drmq_shard_view *views;
        uint64_t node_id;
        size_t n;
        int r;

        r = drmq_shards(c, &views, &n, &node_id);
        if (r < 0)
                return connect_error(c, r, "Cannot list the shards");
        r = 0;
        for (size_t i = 0; i < n; i++)
                if (!views[i].is_being_made && snapshot_report_omitted(contents, views[i].shard))
                        r = 1;
        return r;
}

int held_create(const struct tool *t) {
        _cleanup_(held_disconnectp) drmq_client *c = NULL;
        _cleanup_(manifest_freep) struct manifest *contents = NULL;
        _cleanup_(mem_freep) char *name = NULL;
        const struct drmq_snapshot_info *info;
        int r;

        r = held_connect(t, &c);
        if (r != 0)
                return r;
        r = drmq_snapshot_create(c, t->name, /* is_temporary= */ false, &info);
        if (r == -ECANCELED)
                return log_error_errno(
                        r,
                        "Interrupted. To see whether the snapshot was created, run: drmq-snapshot list");
        if (r < 0)
                return connect_error(c, r, "Cannot create a snapshot");

        r = held_print_created(
                &(struct held_snapshot){
                        .name = info->name,
                        .created_ms = info->created_ms,
                        .n_files = info->n_files,
                        .n_bytes = info->n_bytes,
                },
                t->form);
        if (r < 0)
                return r;

        name = mem_strdup(info->name);
        r = name ? held_read_contents(c, (struct snapshot_place){ .name = name }, &contents)
                 : log_oom();
        if (r >= 0)
                r = report_omitted_shards(c, contents);
        return r > 0 ? EXIT_PARTLY : r;
}

int list_run(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "NAME", "name", OUTPUT_TEXT },
                { "CREATED", "created", OUTPUT_TIME },
                { "FILES", "files", OUTPUT_NUMBER },
                { "SIZE", "bytes", OUTPUT_BYTES },
                { "PINNED", "pinned_bytes", OUTPUT_BYTES },
                { "TEMPORARY", "is_temporary", OUTPUT_YES_NO },
                { "DAMAGED", "is_damaged", OUTPUT_YES_NO },
        };
        const struct tool *t = userdata;
        _cleanup_(output_freep) struct output *o = NULL;
        _cleanup_(held_disconnectp) drmq_client *c = NULL;
        const struct drmq_snapshot_info *infos;
        size_t n;
        int r;

        if (n_args > 0)
                return list_bucket(args[0], t);
        r = held_connect(t, &c);
        if (r != 0)
                return r;
        r = drmq_snapshot_list(c, &infos, &n);
        if (r < 0)
                return connect_error(c, r, "Cannot list the snapshots");

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_error_errno(r, "Cannot format the output: %m");
        for (size_t i = 0; i < n; i++) {
                output_text(o, infos[i].name);
                output_time(o, infos[i].created_ms);
                output_number(o, infos[i].n_files);
                output_number(o, infos[i].n_bytes);
                output_number(o, infos[i].pinned_bytes);
                output_number(o, infos[i].is_temporary);
                output_number(o, infos[i].is_damaged);
        }
        return show(o, t->form);
}

int delete_run(char **args, size_t n_args, void *userdata) {
        const struct tool *t = userdata;
        _cleanup_(held_disconnectp) drmq_client *c = NULL;
        size_t n_deleted = 0;
        int r, first = 0;

        r = held_connect(t, &c);
        if (r != 0)
                return r;
        for (size_t i = 0; i < n_args; i++) {
                r = drmq_snapshot_delete(c, args[i]);
                if (r < 0)
                        connect_error(c, r, "Cannot delete %s", args[i]);
                else
                        n_deleted++;
                if (first == 0)
                        first = r;
                if (r < 0 && r != -ENOENT && r != -EINVAL)
                        break; /* the next one would fare no better */
        }
        return first < 0 && n_deleted > 0 ? EXIT_PARTLY : first;
}

/* ---- As a source ---- */

struct node_source {
        struct snapshot_source source;
        drmq_client *client;
        char *name;
};

/* I1 */
void held_release(drmq_client *c, struct snapshot_place place) {
        int r;

        /* The signal that ended the reading does not end this; the next one does. */
        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(c);
        r = client_snapshot_delete(c, place);
        interrupt_hold(false);
        if (r == -ECANCELED)
                log_error("Interrupted; the node will delete snapshot %s automatically",
                          place.name);
        else if (r < 0 && r != -ENOENT)
                connect_error(
                        c, r, "Cannot delete temporary snapshot %s from the node", place.name);
}

static void node_source_free(struct snapshot_source *s) {
        struct node_source *n = CONTAINER_OF(s, struct node_source, source);

        if (n->name)
                held_release(n->client, (struct snapshot_place){ .name = n->name });
        held_disconnect(n->client);
        manifest_free(s->contents);
        mem_free(n->name);
        mem_free(n);
}

static int node_source_read(
        struct snapshot_source *s, size_t i, uint64_t pos, void *p, size_t n_max, size_t *ret_n) {
        struct node_source *n = CONTAINER_OF(s, struct node_source, source);
        int r;

        /* File 0 is the table of contents. */
        r = drmq_snapshot_read(n->client, n->name, (uint32_t) i + 1, pos, p, n_max, ret_n);
        if (r == -ECANCELED)
                return log_error_errno(r, "Interrupted");
        if (r < 0)
                return connect_error(n->client, r, "Cannot read %s", s->contents->files[i].path);
        return 0;
}

static const struct snapshot_source_ops node_source_ops = {
        .read = node_source_read,
        .free = node_source_free,
};

int snapshot_source_of_node(const struct tool *t, struct snapshot_source **ret) {
        _cleanup_(snapshot_source_freep) struct snapshot_source *s = NULL;
        const struct drmq_snapshot_info *info;
        struct node_source *n;
        int r;

        n = new0(struct node_source, 1);
        if (!n)
                return log_error_errno(-ENOMEM, "Cannot create a snapshot: %m");
        n->source.ops = &node_source_ops;
        s = &n->source;

        r = held_connect(t, &n->client);
        if (r != 0)
                return r;
        r = drmq_snapshot_create(n->client, t->name, /* is_temporary= */ true, &info);
        if (r == -ECANCELED)
                return log_error_errno(
                        r,
                        "Interrupted; if a snapshot was created, the node will delete it automatically");
        if (r < 0)
                return connect_error(n->client, r, "Cannot create a snapshot");
        n->name = mem_strdup(info->name);
        if (!n->name)
                return log_error_errno(-ENOMEM, "Cannot read the snapshot: %m");
        r = held_read_contents(n->client, (struct snapshot_place){ .name = n->name }, &s->contents);
        if (r >= 0)
                r = report_omitted_shards(n->client, s->contents);
        if (r < 0)
                return r;
        s->lacks_shards = r > 0;

        *ret = TAKE_PTR(s);
        return 0;
}
