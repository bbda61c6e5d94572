/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/address-file.h"

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/replace-file.h"
#include "base/text/address-list.h"

#define INTERVAL_USEC (500 * USEC_PER_MSEC)
#define JOIN_ADDED_MAX 16u

static void warn(const char *verb, const char *path, int error) {
        log_event(LOG_WARNING,
                  DRMQ_MESSAGE_CONFIG_PROBLEM,
                  FIELDS(FIELD_FILE(path), FIELD_ERROR(error)),
                  "Cannot %s %s (node.address_file): %s",
                  verb,
                  path,
                  strerrordesc_np(-error));
}

/* A node knows the addresses of another only after a ping from it. Until it has all, it removes no line. */
static int write_file(struct io_job *job) {
        const struct address_file *f = CONTAINER_OF(job, struct address_file, job);
        _cleanup_(mem_freep) char *old = NULL, *text = NULL;

        (void) fs_read_file(f->path, ADDRESS_LIST_BYTES_MAX, &old, NULL);
        text = address_list_merge(f->text, old && !f->is_complete ? old : "");
        if (!text)
                return -ENOMEM;
        return old && streq(old, text) ? 0 : replace_file(f->path, text, 0644, OWNER_UNCHANGED);
}

static void schedule(struct address_file *f) {
        /* This cannot fail, because the timer was set before. */
        (void) io_timer_set(f->io, &f->timer, io_now(f->io) + INTERVAL_USEC);
}

static void on_written(struct io_job *job, int r) {
        struct address_file *f = CONTAINER_OF(job, struct address_file, job);

        if (r < 0 && !f->has_failed)
                warn("write", f->path, r);
        f->has_failed = r < 0;
        schedule(f);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct address_file *f = userdata;
        bool is_complete;
        _cleanup_(mem_freep) char *text = broker_list_addresses(f->broker, &is_complete);

        if (!text ||
            (f->text && streq(text, f->text) && is_complete == f->is_complete && !f->has_failed)) {
                schedule(f);
                return;
        }
        mem_free(f->text);
        f->text = TAKE_PTR(text);
        f->is_complete = is_complete;
        io_submit(f->io, IO_LANE_BACKGROUND, &f->job);
}

int address_file_start(struct address_file *f,
                       struct io *io,
                       const struct broker *b,
                       const char *path) {
        if (!path)
                return 0;
        *f = (struct address_file){ .io = io,
                                    .broker = b,
                                    .path = mem_strdup(path),
                                    .timer = { .on_timer = on_timer, .userdata = f },
                                    .job = { .run = write_file, .done = on_written } };
        return f->path ? io_timer_set(io, &f->timer, io_now(io)) : -ENOMEM;
}

/* Returns cluster.join, followed by other nodes of the file. */
static char *extend_join(const struct config *c, const char *text) {
        _cleanup_(mem_freep) char *both = mem_asprintf("%s,%s", c->join, c->advertise ?: "");
        _cleanup_(mem_freep) char *known =
                both ? address_list_select(both, "", ADDRESS_PLAIN) : NULL;
        _cleanup_(mem_freep) char *all =
                known ? address_list_select(known, text, ADDRESS_PLAIN) : NULL;
        const char *added, *end;

        if (!all)
                return NULL;
        added = end = all + strlen(known);
        for (size_t n = 0; *end && n < JOIN_ADDED_MAX; n++)
                end = strchrnul(end + 1, ',');
        return mem_asprintf("%s%.*s", c->join, (int) (end - added), added);
}

int address_file_nodes(const struct config *c, struct broker_peer **ret, size_t *ret_n) {
        _cleanup_(mem_freep) char *text = NULL, *join = NULL;
        int r = c->join && c->address_file
                        ? fs_read_file(c->address_file, ADDRESS_LIST_BYTES_MAX, &text, NULL)
                        : -ENOENT;

        if (r >= 0) {
                join = extend_join(c, text);
                r = join ? config_nodes_new(/* peers= */ NULL, join, ret, ret_n) : -ENOMEM;
        }
        if (r < 0 && r != -ENOENT)
                warn("use", c->address_file, r);
        return r >= 0 ? r : config_nodes_new(c->peers, c->join, ret, ret_n);
}

void address_file_done(struct address_file *f) {
        if (!f->io)
                return;
        io_timer_cancel(f->io, &f->timer);
        io_cancel(f->io, &f->job);
        mem_free(f->path);
        mem_free(f->text);
}

void address_file_report(const struct address_file *f, uint64_t node_id, struct problem_list *l) {
        if (f->has_failed)
                problem_add(
                        l,
                        PROBLEM_GATEWAY_DOWN,
                        node_id,
                        PROBLEM_NO_SHARD,
                        "node.address_file cannot be written, so the gateway may not know all nodes");
}
