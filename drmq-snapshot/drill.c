/* SPDX-License-Identifier: Apache-2.0 */

/* The verb "drill" runs the ordinary restore, starts a private node on the result, and reads every message. */

#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <jansson.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/archive-in.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/drill.h"
#include "drmq-snapshot/metadata.h"
#include "log/store/cold-marker.h"

#define WARNINGS_BYTES_MAX (1u << 20)
#define POLL_MESSAGES 4096u
#define POLL_USEC (250 * USEC_PER_MSEC)
/* Once the drill has failed, each further topic waits only this long for a bucket that fails. */
#define SHORT_WAIT_USEC (2 * USEC_PER_SEC)

struct drill {
        struct tool tool; /* for the restore */
        char **archives;
        size_t n_archives;
        uint64_t needed_bytes;
        struct drill_node node;

        bool is_complete;
        bool lacks_work;   /* restore-topic has reported what it could not restore */
        size_t n_readable; /* topics */
        struct missing_shards missing;
        int64_t created_ms;
        usec_t begun_usec, restored_usec, started_usec;
        struct output *topics;
        struct progress progress;
        struct progress_state total;
};

struct reading {
        char *topic;
        uint32_t n_partitions;
        uint64_t n_messages, n_bytes;
        int64_t newest_ms;
        bool has_failed;
};

static void drill_done(struct drill *d) {
        drill_node_done(&d->node);
        io_names_free(d->archives, d->n_archives);
        output_free(d->topics);
}

/* ---- The sources ---- */

static int measure_archive(void *userdata, const struct manifest *m) {
        ((struct drill *) userdata)->needed_bytes += m->n_bytes;
        return -EALREADY; /* The rest of the archive is not needed. */
}

/* The messages stay in the bucket. */
static int measure_object(void *userdata, const struct io_bucket_object *o) {
        if (fnmatch("*.pack", o->key, 0) != 0)
                ((struct drill *) userdata)->needed_bytes += o->size_bytes;
        return 0;
}

static int add_archive(struct drill *d, const char *source, bool may_hold_backups) {
        static const struct archive_events events = { .on_contents = measure_archive };
        char *path = NULL;
        int r;

        r = may_hold_backups ? rotate_find_newest(source, d->tool.topic, &path) : 0;
        if (r < 0)
                return r;
        if (!path && may_hold_backups && !s3_is_url(source))
                return log_error_errno(
                        -ENOENT, "%s contains no backup that rotate has written", source);
        path = d->archives[d->n_archives++] = path ?: mem_strdup(source);
        if (!path)
                return log_oom();
        r = archive_in_read(path, &events, d, /* progress= */ NULL, /* ret= */ NULL);
        return r == -EALREADY ? 0 : r;
}

static int add_source(struct drill *d, const char *source) {
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        struct io_bucket_error error;
        struct stat st = {};
        uint64_t size;
        int r;

        if (streq(source, "-") || (stat(source, &st) >= 0 && S_ISFIFO(st.st_mode))) {
                log_error(
                        "drill cannot read an archive from a pipe, because it first needs its size");
                return EXIT_USAGE;
        }
        if (!s3_is_url(source))
                return add_archive(d, source, S_ISDIR(st.st_mode));

        r = bucket_open(source, &b, /* ret_key= */ NULL);
        if (r < 0)
                return r;
        if (io_bucket_size(b, COLD_MARKER_KEY, &size, &error) < 0)
                return add_archive(d, source, error.cause == IO_BUCKET_NO_KEY);
        if (d->tool.from_bucket || d->tool.bucket) {
                log_error(
                        "drill takes only one bucket with cold data, as a source or with --bucket");
                return EXIT_USAGE;
        }
        d->tool.from_bucket = source;
        return bucket_walk(b, "", measure_object, d);
}

/* ---- The restore ---- */

static void keep_line(const struct log_record *record, void *writer) {
        byte_writer_bytes(writer, record->text, strlen(record->text) + 1);
}

/* Sends the restore's report to @fd. Its advice for a real restore is shown only with a failure. */
static int restore_quietly(struct drill *d, int fd) {
        _cleanup_(fd_closep) int saved = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
        _cleanup_(byte_writer_done) struct byte_writer lines = {};
        int r;

        if (fd < 0 || saved < 0 || dup2(fd, STDOUT_FILENO) < 0)
                return log_error_errno(-errno, "Cannot redirect the output: %m");
        byte_writer_init(&lines, WARNINGS_BYTES_MAX);
        log_set_sink(keep_line, &lines);
        r = restore_run(d->archives, d->n_archives, &d->tool);
        log_set_sink(NULL, NULL);
        for (size_t i = 0; r != 0 && i < lines.size; i += strlen((char *) lines.data + i) + 1)
                log_warning("restore: %s", (char *) lines.data + i);
        return dup2(saved, STDOUT_FILENO) < 0
                       ? log_error_errno(-errno, "Cannot redirect the output: %m")
                       : r;
}

static int restore(struct drill *d) {
        _cleanup_(fd_closep) int fd = memfd_create("report", MFD_CLOEXEC);
        const char *created;
        json_t *report, *missing;
        int r;

        d->tool.data_dir = d->node.data_dir;
        d->tool.form = OUTPUT_JSON;
        r = restore_quietly(d, fd);
        if (r != EXIT_DONE && r != EXIT_PARTLY)
                return r;
        d->is_complete = r == EXIT_DONE;
        d->restored_usec = now_monotonic_usec();

        report = lseek(fd, 0, SEEK_SET) < 0 ? NULL : json_loadfd(fd, JSON_DECODE_INT_AS_REAL, NULL);
        created = json_string_value(json_object_get(report, "created"));
        r = created ? parse_time_ms(created, now_wall_ms(), &d->created_ms) : -EBADMSG;
        missing = json_object_get(report, "missing_shards");
        d->missing.is_known = json_is_array(missing);
        d->missing.n = MIN(json_array_size(missing), ELEMENTSOF(d->missing.numbers));
        for (size_t i = 0; i < d->missing.n; i++)
                d->missing.numbers[i] = (uint64_t) json_number_value(json_array_get(missing, i));
        json_decref(report);
        return r < 0 ? log_error_errno(r, "Cannot read the report of the restore: %m") : 0;
}

/* ---- Reading ---- */

static void fail_topic(struct drill *d, struct reading *x, const char *why) {
        progress_clear(&d->progress);
        log_error("Cannot read all of topic %s: %s", x->topic, why);
        x->has_failed = true;
        d->is_complete = false;
}

static void count(struct drill *d, struct reading *x, const drmq_message *m) {
        size_t n_key = 0, n_value = 0;

        (void) drmq_message_key(m, &n_key);
        (void) drmq_message_value(m, &n_value);
        x->n_messages++;
        x->n_bytes += n_key + n_value;
        x->newest_ms = MAX(x->newest_ms, drmq_message_timestamp_ms(m));
        d->total.n++;
        d->total.n_bytes += n_key + n_value;
}

/* It also rises while the consumer skips aborted or expired messages. */
static uint64_t sum_positions(drmq_consumer *k, const struct reading *x) {
        uint64_t sum = 0, offset;

        for (uint32_t i = 0; i < x->n_partitions; i++)
                if (drmq_consumer_position(k, x->topic, i, &offset) >= 0)
                        sum += offset;
        return sum;
}

/* A reader waits for missing cold data indefinitely. Returns the reason to give up, or NULL. */
static const char *explain_stall(const struct drill *d, usec_t waited_usec) {
        const bool is_late = waited_usec >= d->tool.timeout_usec;
        const struct drmq_cold_info *cold;

        if (!is_late && (d->is_complete || waited_usec < SHORT_WAIT_USEC))
                return NULL;
        if (drmq_cold_status(d->node.client, &cold) >= 0 && cold->n_nodes > 0 &&
            cold->nodes->failure)
                return cold->nodes->url ? cold->nodes->failure : "its cold data needs --bucket URL";
        return is_late ? "no message has arrived within the timeout" : NULL;
}

static int read_messages(struct drill *d, struct reading *x, drmq_consumer *k) {
        usec_t moved_usec = now_monotonic_usec();
        uint64_t position = 0;

        while (!drmq_consumer_is_at_end(k)) {
                const int n = drmq_consumer_poll(k, POLL_MESSAGES, POLL_USEC);
                const int r = drill_node_check(&d->node);
                const uint64_t previous = position;
                const char *why;

                if (r < 0)
                        return r;
                for (int i = 0; i < n; i++)
                        count(d, x, drmq_consumer_message(k, (size_t) i));
                progress_update(&d->progress, &d->total);
                if (n == 0)
                        position = sum_positions(k, x);
                if (n > 0 || position != previous)
                        moved_usec = now_monotonic_usec();

                why = n < 0 ? drmq_client_error(d->node.client)
                            : explain_stall(d, now_monotonic_usec() - moved_usec);
                if (why)
                        fail_topic(d, x, why);
                if (why && n != -EIO) /* the consumer continues after a corrupt range */
                        break;
        }
        return 0;
}

static int read_topic(struct drill *d, struct reading *x) {
        drmq_consumer *k = NULL;
        int r;

        r = drmq_consumer_new(d->node.client, &k) ?: drmq_consumer_set_stop_at_end(k, true)
                ?: drmq_consumer_subscribe(k, x->topic, /* partitions= */ NULL, 0, DRMQ_FROM_BEGINNING, 0);
        if (r < 0)
                fail_topic(d, x, drmq_client_error(d->node.client));
        r = r < 0 ? drill_node_check(&d->node) : read_messages(d, x, k);
        drmq_consumer_free(k);

        output_text(d->topics, x->topic);
        output_number(d->topics, x->n_messages);
        output_number(d->topics, x->n_bytes);
        output_time(d->topics, x->newest_ms);
        output_number(d->topics, !x->has_failed);
        d->n_readable += !x->has_failed;
        return r;
}

/* For restore-topic: narrows the list to its topic, which must have all its shards. */
static int select_topic(const struct drill *d, const struct drmq_topic_info **topics, size_t *n) {
        const struct drmq_topic_info *t = *topics;

        while (t < *topics + *n && !streq(t->name, d->tool.topic))
                t++;
        if (t == *topics + *n)
                return log_error_errno(
                        -ENOENT,
                        "The backup has no topic %s. Name one from before its deletion",
                        d->tool.topic);
        for (size_t i = 0; i < t->n_partitions; i++)
                for (size_t k = 0; k < d->missing.n; k++)
                        if (t->partitions[i].shard == d->missing.numbers[k])
                                return log_error_errno(
                                        -ENODATA,
                                        "Partition %zu of topic %s is on shard %" PRIu64
                                        ", which the backup lacks. Also name the backups of a node that has that shard",
                                        i,
                                        t->name,
                                        d->missing.numbers[k]);
        *topics = t;
        *n = 1;
        return 0;
}

static int read_topics(struct drill *d) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "MESSAGES", "messages", OUTPUT_NUMBER },
                { "SIZE", "bytes", OUTPUT_BYTES },
                { "NEWEST", "newest", OUTPUT_TIME },
                { "READABLE", "is_readable", OUTPUT_YES_NO },
        };
        _cleanup_(mem_freep) struct reading *all = NULL;
        const struct drmq_topic_info *topics;
        size_t n;
        int r;

        d->started_usec = now_monotonic_usec();
        r = drmq_topics_list(d->node.client, &topics, &n);
        if (r < 0)
                return connect_error(d->node.client, r, "Cannot list the restored topics");
        r = d->tool.topic ? select_topic(d, &topics, &n) : 0;
        if (r < 0)
                return r;
        all = new0(struct reading, n + 1);
        if (!all || output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &d->topics) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                all[i].topic = mem_strdup(topics[i].name);
                all[i].n_partitions = (uint32_t) topics[i].n_partitions;
        }

        progress_init(
                &d->progress, d->tool.progress ? PROGRESS_ALWAYS : PROGRESS_NEVER, "messages", 0);
        for (size_t i = 0; i < n; i++) {
                if (r >= 0)
                        r = all[i].topic ? read_topic(d, all + i) : log_oom();
                mem_free(all[i].topic);
        }
        progress_finish(&d->progress, &d->total);
        return MIN(r, 0);
}

/* ---- The report ---- */

static int show(struct drill *d, enum output_form form) {
        static const struct output_column columns[] = {
                { "Source", "source", OUTPUT_TEXT },
                { "Complete", "is_complete", OUTPUT_YES_NO },
                { "Created", "created", OUTPUT_TIME },
                { "Age", "age_usec", OUTPUT_DURATION },
                { "Messages", "messages", OUTPUT_NUMBER },
                { "Size", "bytes", OUTPUT_BYTES },
                { "Restore time", "restore_usec", OUTPUT_DURATION },
                { "Start time", "start_usec", OUTPUT_DURATION },
                { "Read time", "read_usec", OUTPUT_DURATION },
                { "Missing shards", "missing_shards", OUTPUT_NUMBERS },
                { "Topics", "topics", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_text(o, d->n_archives > 0 ? d->archives[0] : d->tool.from_bucket);
        output_number(o, d->is_complete && !d->lacks_work);
        output_time(o, d->created_ms);
        output_number(o, (usec_t) MAX(now_wall_ms() - d->created_ms, INT64_C(0)) * USEC_PER_MSEC);
        output_number(o, d->total.n);
        output_number(o, d->total.n_bytes);
        output_number(o, d->restored_usec - d->begun_usec);
        output_number(o, d->started_usec - d->restored_usec);
        output_number(o, now_monotonic_usec() - d->started_usec);
        missing_shards_output(&d->missing, o);
        output_list(o, TAKE_PTR(d->topics));
        r = output_print(o, form, STDOUT_FILENO);
        if (r < 0)
                return log_error_errno(r, "Cannot write to stdout: %m");
        if (d->missing.n > 0 && !d->tool.topic)
                log_notice(
                        d->tool.own_shards || d->tool.is_cluster
                                ? "The node lacks some shards, so a restore also needs the backups of other nodes"
                                : "To drill only the shards that one node has, use --own-shards");
        if (!d->is_complete && d->tool.topic)
                log_error(
                        "The topic was restored, but the backup is incomplete; see above. That advice is for the restore of a whole cluster");
        else if (!d->is_complete)
                log_error(
                        "The drill has failed: a restore would be incomplete. Any advice above is for a real restore, not for a running cluster");
        return d->is_complete && !d->lacks_work ? EXIT_DONE : EXIT_PARTLY;
}

int drill_with(char **sources,
               size_t n_sources,
               const struct tool *t,
               int (*use)(const struct drill_node *n, uint64_t n_messages, void *userdata),
               void *userdata) {
        _cleanup_(drill_done) struct drill d = {
                .tool = *t,
                .archives = new0(char *, n_sources),
                .begun_usec = now_monotonic_usec(),
        };
        usec_t start_usec;
        int r = 0;

        if (!d.archives)
                return log_oom();
        interrupt_on_hangup();
        d.tool.progress = t->progress || isatty(STDERR_FILENO);
        for (size_t i = 0; r == 0 && i < n_sources; i++)
                r = add_source(&d, sources[i]);
        /* Several sources are meant to be complete. */
        d.tool.own_shards = t->own_shards && n_sources == 1;
        d.tool.is_cluster = t->is_cluster && n_sources == 1;
        r = r ?: drill_node_init(&d.node, d.needed_bytes) ?: restore(&d);
        if (r != 0)
                return r;

        /* The node replays its logs, which the restore has just done too. */
        start_usec = usec_add(MAX(t->timeout_usec, CONNECT_TIMEOUT_USEC),
                              d.restored_usec - d.begun_usec);
        r = drill_node_start(&d.node, d.tool.from_bucket ?: t->bucket, start_usec)
                    ?: read_topics(&d);
        if (r == 0 && use)
                r = d.n_readable > 0 ? use(&d.node, d.total.n, userdata)
                                     : log_error_errno(-EIO, "Nothing was restored");
        d.lacks_work = t->topic && r == EXIT_PARTLY;
        return r == 0 || d.lacks_work ? show(&d, t->form) : r;
}

int drill_run(char **args, size_t n_args, void *userdata) {
        return drill_with(args, n_args, userdata, /* use= */ NULL, NULL);
}
