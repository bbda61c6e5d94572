/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/bucket.h"

#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/tool.h"

static bool is_interrupted(void) {
        return interrupt_count() > 0;
}

struct s3_config bucket_options = { .is_interrupted = is_interrupted };

int bucket_log_error(const struct io_bucket_error *error, const char *verb, const char *what) {
        log_error("Cannot %s %s: %s", verb, what, error->text);
        return IO_BUCKET_FAILED;
}

int bucket_open(const char *url, struct io_bucket **ret, char *ret_key) {
        struct s3_config config = bucket_options;
        struct io_bucket_error error;
        int r;

        config.url = url;
        s3_config_from_environment(&config);
        r = ret_key ? s3_open_object(&config, ret, ret_key, &error) : s3_open(&config, ret, &error);
        /* A URL that was rejected may have a password in it. */
        return r < 0 ? bucket_log_error(&error, "use", "the bucket") : 0;
}

int bucket_walk(struct io_bucket *b,
                const char *prefix,
                int (*on_object)(void *userdata, const struct io_bucket_object *o),
                void *userdata) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = { 0 };
        struct io_bucket_error error;
        int r = 0;

        do {
                const char *after = page.n_objects > 0 ? page.objects[page.n_objects - 1].key : "";

                if (interrupt_count() > 0)
                        return log_error_errno(-ECANCELED, "Interrupted");
                if (io_bucket_list(b, prefix, after, &page, &error) < 0)
                        return bucket_log_error(&error, "list", b->url);
                for (size_t i = 0; r >= 0 && i < page.n_objects; i++)
                        r = on_object(userdata, page.objects + i);
        } while (r >= 0 && page.has_more);
        return r;
}

int object_reader_open(struct object_reader *o, const char *url) {
        const int r = bucket_open(url, &o->bucket, o->key);

        if (r >= 0 && io_bucket_size(o->bucket, o->key, &o->size_bytes, &o->error) < 0)
                return bucket_log_error(&o->error, "open", url);
        return r;
}

void object_reader_done(struct object_reader *o) {
        o->bucket = s3_close(o->bucket);
}

ssize_t object_reader_read(struct object_reader *o, void *p, size_t n) {
        n = (size_t) MIN((uint64_t) n, o->size_bytes - o->pos);
        if (io_bucket_get(o->bucket, o->key, p, n, o->pos, &o->error) < 0)
                return is_interrupted() ? -ECANCELED : IO_BUCKET_FAILED;
        o->pos += n;
        return (ssize_t) n;
}

/* ---- The verb "list", with a URL ---- */

struct listing {
        struct output *output;
        const char *url;
};

static int list_object(void *userdata, const struct io_bucket_object *o) {
        const struct listing *l = userdata;
        _cleanup_(mem_freep) char *url = mem_asprintf("%s/%s", l->url, o->key);

        if (!url)
                return log_oom();
        output_text(l->output, url);
        output_time(l->output, o->modified_ms);
        output_number(l->output, o->size_bytes);
        return 0;
}

int list_bucket(const char *url, const struct tool *t) {
        static const struct output_column columns[] = {
                { "ARCHIVE", "archive", OUTPUT_TEXT },
                { "WRITTEN", "written", OUTPUT_TIME },
                { "SIZE", "archive_bytes", OUTPUT_BYTES },
        };
        _cleanup_(mem_freep) char *base = mem_strndup(url, url_length(url));
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        if (!base || output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        r = bucket_open(url, &b, /* ret_key= */ NULL);
        if (r >= 0)
                r = bucket_walk(b, "", list_object, &(struct listing){ o, base });
        if (r < 0)
                return r;
        r = output_print(o, t->form, STDOUT_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot write to stdout: %m") : 0;
}
