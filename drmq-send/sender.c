/* SPDX-License-Identifier: Apache-2.0 */

/* Drives the producer of drmq-send. */

#include "drmq-send/sender.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/pipes.h"
#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"

#define OFFSETS_BYTES ((size_t) 64 << 10)
/* A pace that is kept catches up with so much; after a pause in the input it begins anew. */
#define PACE_BEHIND_USEC (100 * USEC_PER_MSEC)
/* That a disk is full is said again when it had not been for so long. */
#define REFUSED_QUIET_USEC (10 * USEC_PER_SEC)
/* The number of ids with different content that are named. */
#define DIFFERENT_SHOWN_MAX 10u

void sender_print_offsets(struct sender *s, const struct drmq_delivery *d) {
        for (uint32_t i = 0; i < d->n_messages; i++) {
                writer_put_string(&s->offsets, d->topic);
                writer_put_byte(&s->offsets, '\t');
                writer_put_uint(&s->offsets, d->partition);
                writer_put_byte(&s->offsets, '\t');
                writer_put_uint(&s->offsets, d->base_offset + i);
                writer_put_byte(&s->offsets, '\n');
        }
        (void) writer_flush(&s->offsets); /* the error stays: sender_is_well() */
}

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        struct sender *s = userdata;

        if (d->error == 0)
                s->resume->n_stored += d->n_messages;
        else if (d->tags)
                resume_on_failure(s->resume, d->tags[0]);
        if (d->error == 0 && s->results)
                results_note(s->results, d);
        if (d->error == 0 && s->has_offsets && !s->atomic.is_transaction)
                sender_print_offsets(s, d);
        if (s->error < 0)
                return;
        if (d->error == 0 && s->has_offsets && s->atomic.is_transaction) {
                s->error = atomic_note(&s->atomic, d);
                if (s->error < 0)
                        s->error_text =
                                mem_asprintf("Cannot keep the offsets in a temporary file: %s",
                                             strerror(-s->error));
        }
        if (d->error == 0)
                return;
        s->error = d->error;
        s->error_text = mem_asprintf("Topic %s: %s", d->topic, d->text ?: strerror(-d->error));
}

/* Takes the result of the oldest message with an id. Returns false if there is none. */
static bool take_id_result(struct sender *s, bool may_wait) {
        struct id_result result;
        bool has_result;

        (void) drmq_client_set_nonblocking(s->client, !may_wait);
        has_result = id_queue_take(&s->ids, &result);
        (void) drmq_client_set_nonblocking(s->client, false);
        if (!has_result)
                return false;

        on_delivery(s,
                    &(struct drmq_delivery){
                            .topic = result.topic,
                            .partition = result.partition,
                            .base_offset = result.offset,
                            .n_messages = 1,
                            .tags = &result.tag,
                            .error = result.error,
                            .text = drmq_client_error(s->client),
                    });
        s->resume->n_in_doubt += result.error < 0;
        if (result.error < 0)
                return true;
        s->id_sums.n_acknowledged++;
        s->id_sums.n_bytes_acknowledged += result.n_bytes;
        s->n_duplicates += result.duplicate != DRMQ_DUPLICATE_NONE;
        if (result.replaced_other_task) {
                progress_clear(&s->progress);
                log_warning("The job with the id '%s' has replaced another task's job in topic %s",
                            result.id,
                            result.topic);
        }
        if (result.duplicate == DRMQ_DUPLICATE_DIFFERENT &&
            s->n_different++ < DIFFERENT_SHOWN_MAX) {
                progress_clear(&s->progress);
                log_warning(
                        "Id '%s' was already used for different content, at offset %" PRIu64
                        " of %s/%" PRIu32
                        ". That message is kept. Users share ids unless the topic has --dedup-scope user",
                        result.id,
                        result.offset,
                        result.topic,
                        result.partition);
        }
        return true;
}

static void take_id_results(struct sender *s, bool may_wait) {
        while (s->ids.n > 0 && take_id_result(s, may_wait))
                ;
}

static void sender_sums(const struct sender *s, struct drmq_producer_sums *ret) {
        drmq_producer_sums(s->producer, ret);
        ret->n_sent += s->id_sums.n_sent;
        ret->n_acknowledged += s->id_sums.n_acknowledged;
        ret->n_bytes_acknowledged += s->id_sums.n_bytes_acknowledged;
}

static void on_refused(void *userdata, int error, const char *text) {
        struct sender *s = userdata;
        const usec_t now = now_monotonic_usec();

        if (error != -ENOSPC)
                return;

        if (s->refused_usec == 0 || usec_sub(now, s->refused_usec) >= REFUSED_QUIET_USEC) {
                progress_clear(&s->progress);
                log_warning("%s; trying again", text);
        }
        s->refused_usec = now;
}

static void on_waiting(void *userdata, bool is_waiting, const char *text) {
        struct sender *s = userdata;

        (void) text;
        s->is_waiting = is_waiting;
}

static int configure(struct sender *s, const struct sender_config *config) {
        drmq_producer *p = s->producer;
        int r;

        r = drmq_producer_set_acks(p, config->acks);
        if (r >= 0 && config->acks == DRMQ_ACKS_NONE)
                r = drmq_producer_set_idempotence(p, false);
        if (r >= 0)
                r = drmq_producer_set_codec(p, config->codec, /* level= */ 0);
        if (r >= 0)
                r = drmq_producer_set_partitioner(p, config->partitioner);
        if (r >= 0 && config->linger_usec != USEC_INFINITY)
                r = drmq_producer_set_linger(p, config->linger_usec);
        if (r >= 0 && config->batch_bytes > 0)
                r = drmq_producer_set_batch_bytes(p, config->batch_bytes);
        if (r >= 0)
                r = drmq_producer_set_atomic(p, config->is_atomic);
        if (!config->is_atomic)
                producer_set_gapless(p);
        producer_adapt_buffer(p);
        if (r >= 0)
                r = drmq_producer_set_delivery_callback(p, on_delivery, s);
        if (r >= 0)
                r = drmq_producer_set_refusal_callback(p, on_refused, s);
        if (r >= 0)
                r = drmq_producer_set_waiting_callback(p, on_waiting, s);
        return r;
}

int sender_init(struct sender *s, drmq_client *c, const struct sender_config *config) {
        int r;

        assert(s);
        assert(c);
        assert(config);

        *s = (struct sender){
                .client = c,
                .is_atomic = config->is_atomic,
                .atomic = { .timeout_usec = config->transaction_timeout_usec },
                .has_offsets = config->has_offsets,
                .has_acks = config->acks != DRMQ_ACKS_NONE,
                .results = config->results,
                .resume = config->resume,
                .rate = config->rate,
                .times = config->times,
                .ids = { .client = c,
                         .options = { .partitioner = config->partitioner,
                                      .replace = config->replace,
                                      .is_new_send = true,
                                      .until_finished = config->until_finished } },
                .is_compressed = config->codec != DRMQ_CODEC_NONE,
                .is_tuned = config->acks != DRMQ_ACKS_ALL || config->batch_bytes > 0 ||
                            config->linger_usec != USEC_INFINITY,
        };
        r = writer_init(&s->offsets, STDOUT_FILENO, OFFSETS_BYTES);
        if (r < 0)
                return log_oom();
        r = drmq_producer_new(c, &s->producer);
        if (r < 0)
                return connect_error(c, r, "Cannot create a producer");
        r = configure(s, config);
        if (r < 0)
                return connect_error(c, r, "Cannot set up the producer");

        sender_label(s, config->priority, config->id);
        progress_init(&s->progress, config->progress, "messages", config->total);
        return 0;
}

void sender_label(struct sender *s, unsigned priority, const char *id) {
        (void) drmq_producer_set_priority(s->producer, priority); /* it has been checked */
        s->priority = priority;
        s->id = id;
}

void sender_done(struct sender *s) {
        id_queue_done(&s->ids);
        atomic_done(&s->atomic);
        s->producer = drmq_producer_free(s->producer);
        s->error_text = mem_free(s->error_text);
        queues_done(&s->queues);
        writer_done(&s->offsets);
}

void sender_show(struct sender *s) {
        struct drmq_producer_sums sums;

        if (!s->progress.is_on)
                return;
        sender_sums(s, &sums);
        progress_update(&s->progress,
                        &(struct progress_state){
                                .n = sums.n_acknowledged,
                                .n_bytes = sums.n_bytes_acknowledged,
                                .done = s->n_consumed,
                                .note = s->is_waiting ? "waiting for a leader" : NULL,
                        });
}

void sender_finish_progress(struct sender *s) {
        struct drmq_producer_sums sums;

        sender_sums(s, &sums);
        progress_finish(&s->progress,
                        &(struct progress_state){ .n = sums.n_acknowledged,
                                                  .n_bytes = sums.n_bytes_acknowledged,
                                                  .done = s->n_consumed });
}

/* Waits at most so long, and does what became due. Return: as interrupt_wait(). */
static int wait_step(struct sender *s, int fd, usec_t timeout_usec) {
        usec_t linger_usec = s->ids.n > 0 ? drmq_client_wait_usec(s->client)
                                          : drmq_producer_wait_usec(s->producer);
        int r, k;

        timeout_usec = MIN(timeout_usec, linger_usec);
        timeout_usec = MIN(timeout_usec, progress_wait_usec(&s->progress));
        r = interrupt_wait(fd, drmq_producer_fd(s->producer), timeout_usec);
        if (r < 0)
                return r;

        /* Input that never pauses must not keep what has lingered. */
        if (!(r & WAIT_INPUT) || r & WAIT_OTHER || linger_usec == 0) {
                k = drmq_producer_poll(s->producer);
                if (k < 0)
                        return k;
                take_id_results(s, /* may_wait= */ false);
        }
        sender_show(s);
        return r;
}

int sender_wait(struct sender *s, int fd) {
        int r;

        assert(s);

        for (;;) {
                if (interrupt_count() > 0 || !sender_is_well(s))
                        return 0;
                r = wait_step(s, fd, USEC_INFINITY);
                if (r < 0)
                        return connect_error(s->client, r, "Cannot send");
                if (r & WAIT_INPUT)
                        return 1;
        }
}

int sender_pace(struct sender *s) {
        usec_t now = now_monotonic_usec(), due;
        int r;

        due = s->paced_since_usec +
              (usec_t) ((double) s->n_paced * (double) USEC_PER_SEC / s->rate);
        if (s->n_paced == 0 ||
            usec_sub(now, due) > PACE_BEHIND_USEC) { /* that is not made up for */
                s->n_paced = 0;
                s->paced_since_usec = due = now;
        }
        s->n_paced++;

        while (now < due && interrupt_count() == 0) {
                r = wait_step(s, /* fd= */ -EBADF, due - now);
                if (r < 0)
                        return r;
                now = now_monotonic_usec();
        }
        return interrupt_count() > 0 ? -ECANCELED : 0;
}

static int send_with_id(struct sender *s, const struct drmq_outgoing *m) {
        int r;

        if (s->is_compressed && s->id_sums.n_sent == 0) {
                progress_clear(&s->progress);
                log_warning("Messages with an id are not compressed");
        }
        if (s->is_tuned && s->id_sums.n_sent == 0) {
                progress_clear(&s->progress);
                log_warning("--acks, --batch and --linger have no effect on messages with an id");
        }
        if (s->ids.n == 0)
                (void) drmq_producer_flush(s->producer); /* on_delivery() gets the errors */
        while (!id_queue_has_room(&s->ids))
                (void) take_id_result(s, /* may_wait= */ true);

        /* After an error, each further request could take the whole timeout to fail. */
        if (s->error < 0)
                return s->error;
        r = s->ids.options.replace.replaces ? queues_prepare(&s->queues, s->client, m->topic) : 0;
        if (r < 0)
                return r;
        r = id_queue_send(&s->ids, s->id, m, s->priority);
        s->id_sums.n_sent += r >= 0;
        take_id_results(s, /* may_wait= */ false);
        return r;
}

int sender_send_slowly(struct sender *s,
                       const struct drmq_outgoing *m,
                       const struct message_times *times) {
        struct drmq_outgoing timed = *m;
        int r;

        /* In an atomic request, the messages of a partition must have the same times. */
        if (!s->is_atomic || s->now_ms == 0)
                s->now_ms = now_wall_ms();
        message_times_apply(times, s->now_ms, /* may_round= */ true, &timed);
        if (s->id)
                return send_with_id(s, &timed);
        take_id_results(s, /* may_wait= */ true);
        if (s->error < 0)
                return s->error;
        r = drmq_producer_send(s->producer, &timed);
        return r < 0 && s->is_atomic ? atomic_retry(s, &timed, r) : r;
}

/* The account: how many of what was taken are in the log. */
static int say_how_many(const struct sender *s, const struct drmq_producer_sums *sums, int r) {
        uint64_t n_unknown = sums->n_sent - sums->n_acknowledged;

        if (!s->has_acks && sums->n_acknowledged > 0) {
                log_error("%" PRIu64
                          " %s sent, but with --acks=none no message is known to be in the log",
                          sums->n_acknowledged,
                          plural(sums->n_acknowledged, "message was", "messages were"));
                return EXIT_PARTLY;
        }
        if (sums->n_acknowledged == 0) {
                if (n_unknown == 1)
                        log_error("The message is not known to be in the log");
                else if (n_unknown > 0)
                        log_error("None of %" PRIu64 " messages is known to be in the log",
                                  n_unknown);
                return exit_code_of(r);
        }

        if (n_unknown == 0)
                log_error("%" PRIu64 " earlier %s in the log",
                          sums->n_acknowledged,
                          plural(sums->n_acknowledged, "message is", "messages are"));
        else
                log_error("%" PRIu64 " of %" PRIu64 " messages %s in the log; the other %" PRIu64
                          " %s not acknowledged",
                          sums->n_acknowledged,
                          sums->n_sent,
                          plural(sums->n_acknowledged, "is", "are"),
                          n_unknown,
                          plural(n_unknown, "was", "were"));
        return EXIT_PARTLY;
}

int sender_finish(struct sender *s, int r) {
        struct drmq_producer_sums sums;
        int k, error;

        assert(s);

        if (s->atomic.is_transaction)
                return atomic_finish(s, r);
        interrupt_hold(true); /* the first signal lets a request complete */
        if (r >= 0 && s->is_atomic && interrupt_count() > 0)
                r = log_error_errno(-ECANCELED, "Interrupted");

        /* All or nothing: what an input that failed left is dropped with the producer. */
        if (r < 0 && s->is_atomic) {
                progress_clear(&s->progress);
                log_error("Nothing was sent");
                resume_on_total_failure(s->resume, /* n_in_doubt= */ 0);
                return exit_code_of(r);
        }

        take_id_results(s, /* may_wait= */ true);
        k = drmq_producer_flush(s->producer);
        error = s->error;
        s->resume->n_in_doubt += producer_abandon(s->producer); /* after a second signal */
        sender_sums(s, &sums);
        sender_finish_progress(s);
        if (!s->has_acks)
                resume_on_total_failure(s->resume, sums.n_acknowledged + s->resume->n_in_doubt);
        else if (s->is_atomic && sums.n_acknowledged < sums.n_sent)
                resume_on_total_failure(s->resume, s->resume->n_in_doubt);

        if (s->n_duplicates > 0)
                log_info("%" PRIu64 " %s not stored again",
                         s->n_duplicates,
                         plural(s->n_duplicates, "duplicate was", "duplicates were"));
        if (s->n_different > DIFFERENT_SHOWN_MAX)
                log_warning("%" PRIu64 " of them had different content", s->n_different);
        if (error < 0)
                log_error("%s", s->error_text ?: strerror(-error));
        else if (k < 0 && r >= 0)
                (void) connect_error(s->client, k, "Cannot send");
        if (s->offsets.error < 0 && (s->offsets.error != -EPIPE || !s->resume->is_complete))
                (void) log_error_errno(s->offsets.error, "Cannot write to stdout: %m");

        if (r < 0 || k < 0 || error < 0)
                return say_how_many(s, &sums, r < 0 ? r : k < 0 ? k : error);
        if (s->offsets.error < 0 && s->offsets.error != -EPIPE)
                return say_how_many(s, &sums, s->offsets.error);
        return s->resume->is_complete ? EXIT_DONE : EXIT_FAILED;
}
