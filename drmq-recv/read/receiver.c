/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Polls, prints, commits.
 *
 * I1: when a position is committed, all before it has been read from stdout.
 * I2: nothing is waited for while output is held back.
 */

#include "drmq-recv/read/receiver.h"

#include <inttypes.h>
#include <unistd.h>

#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/shown.h"
#include "drmq-recv/read/unread.h"

#define OUTPUT_BYTES ((size_t) 256 << 10)
#define POLL_MESSAGES_MAX 4096u
/* How often it is looked whether somebody still reads, while there is nothing to write. */
#define READER_USEC (1 * USEC_PER_SEC)
/* How often --idle checks again while messages exist that have not arrived. */
#define RECHECK_USEC (100 * USEC_PER_MSEC)
/* While no message arrives, commits are at least this far apart, because the reader may not have moved. */
#define UNREAD_COMMIT_USEC (10 * USEC_PER_MSEC)

struct receiver {
        const struct receiver_config *config;
        drmq_client *client;
        drmq_consumer *consumer;
        struct writer output;
        struct unread unread; /* with a group */
        struct progress progress;
        uint64_t n, n_bytes;
        uint64_t n_committed; /* of n */
        uint64_t n_damaged;
        struct headers headers; /* of the message at hand */
        usec_t last_usec;       /* the last message came, or was written */
        usec_t committed_usec;  /* of the last commit, or of the first message behind it */
        usec_t behind_usec;     /* since when --idle has been waiting for messages that exist */
        usec_t recheck_usec;    /* when it checks again */
};

static struct progress_state state_of(const struct receiver *rc) {
        return (struct progress_state){ .n = rc->n, .n_bytes = rc->n_bytes, .done = rc->n };
}

static void show(struct receiver *rc) {
        struct progress_state s = state_of(rc);

        progress_update(&rc->progress, &s);
}

static int write_out(struct receiver *rc) {
        const bool has_some = rc->output.n > 0;
        int r;

        r = writer_flush(&rc->output);
        if (has_some) /* nothing was asked for while its reader was behind */
                rc->last_usec = now_monotonic_usec();
        if (r < 0 && r != -EPIPE)
                (void) log_error_errno(r, "Cannot write to stdout: %m");
        return r;
}

static bool has_uncommitted(const struct receiver *rc) {
        return rc->config->group && rc->n > rc->n_committed;
}

/* Commits what the reader has taken, even if it has gone since. Return: 0; negative errno, logged unless it is
 * -EPIPE. */
static int commit(struct receiver *rc) {
        int r;

        /* Even without new messages, the consumer may have passed markers or aborted messages. */
        if (!rc->config->group)
                return 0;

        r = write_out(rc);
        if (r < 0 && (r != -EPIPE || rc->unread.gauge.kind == GAUGE_NONE))
                return r;
        unread_update(&rc->unread, &rc->output);
        unread_limit_commit(&rc->unread, rc->consumer, rc->config->topics); /* I1 */

        /* A signal, this one or one just before, ends the waiting for messages, not this. */
        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(rc->client);
        r = drmq_consumer_commit(rc->consumer, /* all= */ true);
        interrupt_hold(false);
        if (r < 0)
                return connect_error(
                        rc->client, r, "Cannot commit the offsets of group %s", rc->config->group);
        rc->n_committed = rc->n - rc->unread.n;
        rc->committed_usec = now_monotonic_usec();
        return rc->output.error;
}

static usec_t idle_check_usec(const struct receiver *rc) {
        return MAX(usec_add(rc->last_usec, rc->config->idle_usec), rc->recheck_usec);
}

/* Return: 1 the topic has messages that have not arrived; 0; a negative errno. */
static int is_behind(struct receiver *rc, const char *topic) {
        const struct drmq_offset_info *ends; /* they stop at an open transaction */
        size_t n;
        int r;

        r = drmq_topic_offsets(rc->client, topic, DRMQ_FROM_END, 0, &ends, &n);
        if (r == -ENOENT || r == -EIO) /* the cluster has responded */
                return 0;
        if (r < 0)
                return r;
        /* A corrupt range at the end of a partition never arrives. */
        for (size_t i = 0; i < n && rc->n_damaged == 0; i++) {
                uint64_t position;

                if (drmq_consumer_position(rc->consumer, topic, ends[i].partition, &position) >=
                            0 &&
                    position < ends[i].offset)
                        return 1;
        }
        return 0;
}

/* A node that has died is silent too, so --idle asks the cluster whether there really is nothing to
 * read. Return: 1 go on; 0 idle; negative errno, logged. */
static int check_idle(struct receiver *rc) {
        if (rc->config->until && rc->config->until->is_held) {
                rc->recheck_usec = now_monotonic_usec() + RECHECK_USEC;
                return 1;
        }
        for (size_t i = 0; i < rc->config->n_topics; i++) {
                const char *topic = rc->config->topics[i];
                const int r = is_behind(rc, topic);
                const usec_t now = now_monotonic_usec();

                if (r == 0)
                        continue;
                if (r == -ECANCELED && interrupt_count() > 0)
                        return 0;
                progress_clear(&rc->progress);
                if (r < 0)
                        return connect_error(rc->client, r, "Cannot check for more messages");
                if (rc->behind_usec <= rc->last_usec)
                        rc->behind_usec = now;
                if (now >= usec_add(rc->behind_usec, rc->config->timeout_usec))
                        return log_error_errno(
                                -ETIMEDOUT,
                                "Topic %s has more messages, but they did not arrive in time",
                                topic);
                rc->recheck_usec = now + RECHECK_USEC;
                return 1;
        }
        return 0;
}

/* How long the next poll may wait. */
static usec_t wait_usec(const struct receiver *rc, usec_t now) {
        usec_t wait = MIN(progress_wait_usec(&rc->progress), READER_USEC);

        if (rc->config->idle_usec != USEC_INFINITY)
                wait = MIN(wait, usec_sub(idle_check_usec(rc), now));
        if (has_uncommitted(rc)) {
                const usec_t usec = MAX(rc->config->commit_usec, UNREAD_COMMIT_USEC);

                wait = MIN(wait, usec_sub(usec_add(rc->committed_usec, usec), now));
        }
        return wait;
}

/* Return: messages; 0 none in time, or the end; negative errno. */
static int poll_messages(struct receiver *rc) {
        size_t n = (size_t) MIN(rc->config->n_max - rc->n, (uint64_t) POLL_MESSAGES_MAX);
        int r;

        r = drmq_consumer_poll(rc->consumer, n, /* timeout_usec= */ 0);
        if (r != 0 || drmq_consumer_is_at_end(rc->consumer))
                return r;

        r = write_out(rc); /* I2 */
        if (r < 0 || writer_has_lost_reader(&rc->output))
                return rc->output.error;
        return drmq_consumer_poll(rc->consumer, n, wait_usec(rc, now_monotonic_usec()));
}

static uint32_t topic_index(const struct receiver *rc, const char *topic) {
        uint32_t i = 0;

        while (!streq(rc->config->topics[i], topic))
                i++;
        return i;
}

/* Return: 1 the time of --until is reached; 0; a negative errno, as in until.h. */
static int check_until(struct receiver *rc) {
        struct until *u = rc->config->until;
        const int r = u ? until_is_reached(u) : 0;

        if (r != 0 || !u || u->final_usec == 0 ||
            usec_sub(now_monotonic_usec(), MAX(u->final_usec, rc->last_usec)) <
                    rc->config->timeout_usec)
                return r;
        return until_time_out(u);
}

/* The first signal does not interrupt this, because the commit at the exit covers the polled messages. */
static int update_until(struct receiver *rc, size_t n) {
        int r;

        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(rc->client);
        r = until_update(rc->config->until, n);
        interrupt_hold(false);
        return r;
}

static int print(struct receiver *rc, size_t n) {
        const bool wants_headers = format_wants_headers(rc->config->format);
        struct unread *u = rc->unread.gauge.kind != GAUGE_NONE ? &rc->unread : NULL;
        const char *topic = NULL;
        uint32_t index = 0;
        int r;

        if (u && unread_reserve(u, &rc->output, n) < 0)
                return log_oom();
        if (!has_uncommitted(rc))
                rc->committed_usec = now_monotonic_usec();
        for (size_t i = 0; i < n; i++) {
                const drmq_message *m = drmq_consumer_message(rc->consumer, i);
                struct shown shown;

                if (rc->config->until && !until_admits(rc->config->until, m))
                        continue;
                r = message_show(m, wants_headers ? &rc->headers : NULL, &shown);
                if (r < 0)
                        return log_oom();
                shown.cluster_id = drmq_client_cluster_id(rc->client);
                r = rc->config->peek ? peek_look(rc->config->peek, m, &shown) : 1;
                if (r < 0)
                        return r;
                if (r == 0)
                        continue;
                format_print(rc->config->format, &rc->output, &shown);
                rc->n_bytes += shown.n_value;
                rc->n++;
                if (!u)
                        continue;
                if (shown.topic != topic) {
                        topic = shown.topic;
                        index = topic_index(rc, topic);
                }
                u->messages[u->n++] = (struct unread_message){
                        rc->output.n_flushed + rc->output.n, shown.offset, index, shown.partition
                };
        }
        if (rc->config->until)
                return until_rewind(rc->config->until);
        return rc->config->peek ? peek_pass(rc->config->peek) : 0;
}

/* Return: 1 go on; 0 done; negative errno, logged unless it is -EPIPE. */
static int step(struct receiver *rc) {
        int r;

        if (interrupt_count() > 0 || rc->n == rc->config->n_max)
                return 0;
        r = check_until(rc);
        if (r != 0)
                return r > 0 || interrupt_count() > 0 ? 0 : r;

        r = poll_messages(rc);
        if (r == -ECANCELED && interrupt_count() > 0)
                return 0;
        if (rc->output.error < 0)
                return rc->output.error;
        if (r == -EIO) { /* the next poll goes on behind it, where it is known what that is */
                rc->n_damaged++;
                progress_clear(&rc->progress);
                (void) connect_error(rc->client, r, "Corrupt data");
                return !drmq_consumer_is_at_end(rc->consumer);
        }
        if (r < 0) {
                progress_clear(&rc->progress);
                (void) connect_error(rc->client, r, "Cannot receive");
                if (r == -ERANGE && rc->config->group)
                        log_error(
                                "To continue with the messages that are still available, use --from beginning");
                return r;
        }

        if (r > 0) {
                const size_t n = (size_t) r;

                r = rc->config->until ? update_until(rc, n) : 0;
                if (r < 0)
                        return r;
                r = print(rc, n);
                if (r == -ECANCELED && interrupt_count() > 0)
                        return 0;
                if (r < 0)
                        return r;
                rc->last_usec = now_monotonic_usec(); /* printing may have waited, too */
        } else if (drmq_consumer_is_at_end(rc->consumer))
                return 0;
        else if (now_monotonic_usec() >= idle_check_usec(rc)) {
                r = check_idle(rc);
                if (r <= 0)
                        return r;
        }
        show(rc);

        if (rc->output.error < 0)
                return write_out(rc);
        if (usec_sub(now_monotonic_usec(), rc->committed_usec) >= rc->config->commit_usec) {
                r = commit(rc);
                if (r < 0)
                        return r;
        }
        return 1;
}

/* Waits until the reader has taken all messages or has gone, and commits meanwhile. A second signal ends the
 * wait. Return: as commit(). */
static int await_reader(struct receiver *rc) {
        for (;;) {
                const bool is_gone = rc->unread.n > 0 && writer_has_lost_reader(&rc->output);
                int r = 0;

                unread_update(&rc->unread, &rc->output);
                if (rc->unread.n == 0 || is_gone)
                        return 0;
                if (interrupt_look() > 1)
                        return log_error_errno(-ECANCELED,
                                               "Stopped before all of the output was read");
                if (usec_sub(now_monotonic_usec(), rc->committed_usec) >= rc->config->commit_usec)
                        r = commit(rc);
                if (r < 0)
                        return r;
                (void) interrupt_wait(-EBADF, -EBADF, gauge_wait_usec(&rc->unread.gauge));
        }
}

/* What is left to do when no more is to be received. */
static int finish(struct receiver *rc) {
        int r;

        r = write_out(rc);
        if (r >= 0 && rc->config->peek && interrupt_count() == 0)
                r = peek_finish(rc->config->peek);
        if (r >= 0)
                r = await_reader(rc);
        if (r < 0)
                return r;
        r = commit(rc);
        /* The reader may close the pipe after the last message. */
        return r == -EPIPE && rc->unread.n == 0 ? 0 : r;
}

static int status(const struct receiver *rc, int r) {
        if (r == -EPIPE) /* who reads has enough */
                return EXIT_DONE;
        if (r < 0) {
                int code = exit_code_of(r);

                return rc->n > 0 && code == EXIT_FAILED ? EXIT_PARTLY : code;
        }
        if (rc->n_damaged > 0) {
                log_error("%" PRIu64 " %s received, %" PRIu64 " corrupt %s skipped",
                          rc->n,
                          plural(rc->n, "message was", "messages were"),
                          rc->n_damaged,
                          plural(rc->n_damaged, "range was", "ranges were"));
                return EXIT_PARTLY;
        }
        return rc->n == 0 && rc->config->fail_if_empty ? EXIT_NOTHING : EXIT_DONE;
}

int receiver_run(drmq_client *c, drmq_consumer *k, const struct receiver_config *config) {
        struct receiver rc = { .config = config, .client = c, .consumer = k };
        struct progress_state s;
        int r;

        assert(c);
        assert(k);
        assert(config);

        r = writer_init(&rc.output, STDOUT_FILENO, OUTPUT_BYTES);
        if (r < 0)
                return exit_code_of(log_oom());
        progress_init(&rc.progress,
                      config->progress,
                      "messages",
                      config->n_max == UINT64_MAX ? 0 : config->n_max);
        rc.last_usec = rc.committed_usec = now_monotonic_usec();
        if (config->group && !config->acks_on_write)
                gauge_init(&rc.unread.gauge, STDOUT_FILENO);

        do
                r = step(&rc);
        while (r > 0);
        if (r == 0)
                r = finish(&rc);
        else
                (void) writer_flush(&rc.output); /* what was received is printed all the same */
        if (r == -EPIPE && config->group)
                r = commit(&rc);
        *config->ending = (struct ending){ .n = rc.n, .is_left = r == -EPIPE };

        s = state_of(&rc);
        progress_finish(&rc.progress, &s);
        writer_done(&rc.output);
        headers_done(&rc.headers);
        mem_free(rc.unread.messages);
        return status(&rc, r);
}
