/* SPDX-License-Identifier: Apache-2.0 */
/* The pass over all files, and its pace. */
#include "drmqd/core/repair/scrub-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "base/newer.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

/* A small node finishes early and then sleeps, rather than wake up all the time. */
#define BYTES_PER_SECOND_MIN (UINT64_C(1) << 20)
/* A node that has just started has other things to read. */
#define START_USEC_MAX (10 * USEC_PER_MINUTE)
#define SAVE_USEC_MAX USEC_PER_MINUTE

/* ---- Checking one file ---- */

static int probe_run(struct io_job *job) {
        return file_check_step(CONTAINER_OF(job, struct probe, job)->check);
}

static void probe_done(struct io_job *job, int r) {
        struct probe *p = CONTAINER_OF(job, struct probe, job);
        const struct file_report *report = file_check_report(p->check);
        const uint64_t n_bytes = report->n_bytes_read - p->counted_bytes;
        struct scrubber *x = p->scrubber;
        struct shard *s = p->shard;

        p->counted_bytes = report->n_bytes_read;
        x->stats.read_bytes += n_bytes;
        if (r == -EIO)
                shard_stop_for(s, r, "cannot sync a repaired file");
        if (x->broker->stage == BROKER_FAILED)
                return;

        if (s->install || file_check_is_stale(p->check, s->log))
                r = -ESTALE;
        if (r <= 0 && report->n_fixed > 0) {
                x->stats.n_found++;
                x->stats.n_repaired++;
                trace(x->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_CORRUPTION_REPAIRED,
                      FIELDS(FIELD_SHARD(s->number), FIELD_FILE(report->path)),
                      "Corrupt metadata of %s has been repaired in place",
                      report->path);
        }
        p->on_step(p, r, n_bytes);
        broker_settle(x->broker);
}

int probe_begin(struct probe *p,
                struct shard *s,
                const struct scrub_place *place,
                bool uses_cache) {
        struct broker *b = p->scrubber->broker;
        int r;

        if (s->install)
                return -EAGAIN;
        r = file_check_new(b->io,
                           &(struct file_check_order){
                                   .kind = place->kind,
                                   .datadir = b->datadir,
                                   .log = s->log,
                                   .index = place->kind == FILE_CHECKPOINTS ? s->checkpoint_index
                                                                            : place->first_index,
                                   .slot = place->slot,
                                   .uses_cache = uses_cache,
                           },
                           &p->check);
        if (r <= 0)
                return r;
        if (place->kind == FILE_DATA &&
            file_check_report(p->check)->first_index > place->last_index) {
                p->check = file_check_free(p->check);
                return 0;
        }

        p->shard = s;
        p->counted_bytes = 0;
        p->job = (struct io_job){ .run = probe_run, .done = probe_done };
        file_check_submit(p->check, &p->job);
        return 1;
}

void probe_end(struct probe *p) {
        io_cancel(p->scrubber->broker->io, &p->job);
        p->check = file_check_free(p->check);
        p->shard = NULL;
}

void scrub_note_failure(struct scrubber *x, const struct file_report *report, int error) {
        trace(x->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_SCRUB_FAILED,
              FIELDS(FIELD_FILE(report->path), FIELD_ERROR(error)),
              "The scrubber cannot check %s: %s",
              report->path,
              storage_strerror(error));
}

bool scrub_note_result(struct scrubber *x,
                       const struct scrub_place *place,
                       const struct file_report *report) {
        return !report->is_corrupt || scrub_suspect(x,
                                                    &(struct scrub_place){ place->shard,
                                                                           place->kind,
                                                                           report->first_index,
                                                                           report->last_index,
                                                                           place->slot });
}

void scrub_place_advance(struct scrub_place *place, const struct file_report *report) {
        if (place->kind == FILE_DATA)
                place->first_index = report->last_index + 1;
        else
                place->kind++;
}

bool scrub_place_skip(struct scrub_place *place) {
        if (place->kind != FILE_DATA)
                place->kind++;
        else if (place->slot + 1 < PACK_SLOTS) {
                place->slot++;
                place->first_index = 0;
        } else
                return false;
        return true;
}

/* ---- The pass ---- */

static void wake(struct scrubber *x, usec_t usec) {
        x->next_usec = usec;
        if (usec == USEC_INFINITY)
                io_timer_cancel(x->broker->io, &x->timer);
        else /* without memory for the timer, the next request or reload sets it */
                (void) io_timer_set(x->broker->io, &x->timer, usec);
}

/* Sets the timer for when the next pass is due, or the current one goes on. */
static void schedule(struct scrubber *x) {
        const struct broker *b = x->broker;
        const int64_t age_ms = io_wall_ms(b->io) - x->started_ms;
        usec_t usec = io_now(b->io);

        if (x->is_requested) {
                wake(x, usec);
                return;
        }
        /* If the clock has been set back, the age is unknown. */
        if (!x->stats.is_running && x->started_ms > 0 &&
            age_ms < (int64_t) (x->interval_usec / USEC_PER_MSEC))
                usec += x->interval_usec - (usec_t) MAX(age_ms, INT64_C(0)) * USEC_PER_MSEC;
        usec = MAX(usec, b->started_usec + MIN(x->interval_usec / 16, START_USEC_MAX));
        wake(x, x->interval_usec > 0 ? usec : USEC_INFINITY);
}

static uint64_t stored_bytes(const struct broker *b) {
        uint64_t n = 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard_log_stats stats;

                shard_log_stats(b->shards[i]->log, &stats);
                n += stats.n_bytes;
        }
        return n;
}

/* A scheduled pass is planned to take four fifths of the interval. */
static usec_t pause_usec(const struct scrubber *x, uint64_t n_bytes) {
        const uint64_t seconds = MAX(x->interval_usec / USEC_PER_SEC * 4 / 5, UINT64_C(1));
        const uint64_t rate = x->is_requested ? x->bytes_per_second
                                              : MAX(x->total_bytes / seconds, BYTES_PER_SECOND_MIN);

        return rate > 0 ? n_bytes * USEC_PER_SEC / rate : 0;
}

static void begin_pass(struct scrubber *x) {
        probe_end(&x->probe);
        x->stats.is_running = true;
        x->started_ms = io_wall_ms(x->broker->io);
        x->place = (struct scrub_place){ .kind = FILE_NODE };
        x->done_bytes = 0;
        x->total_bytes = stored_bytes(x->broker);
        x->error = 0;
        cold_sampler_start(x->broker->cold_sampler, x->is_requested);
}

static void end_pass(struct scrubber *x) {
        char size[FORMAT_MAX];

        x->stats.is_running = x->is_requested = false;
        x->total_bytes = x->done_bytes;
        if (x->error == 0) {
                x->stats.finished_ms = io_wall_ms(x->broker->io);
                trace(x->broker->tracer,
                      LOG_INFO,
                      DRMQ_MESSAGE_SCRUB_FINISHED,
                      NULL,
                      "The scrubber has checked all files (%s)",
                      format_bytes(size, x->done_bytes));
        }
        scrub_progress_save(x);
        schedule(x);
}

static void next_kind(struct scrubber *x) {
        if (!scrub_place_skip(&x->place))
                x->place =
                        (struct scrub_place){ .shard = x->place.shard + 1, .kind = FILE_HARDSTATE };
}

static void begin_file(struct scrubber *x) {
        struct broker *b = x->broker;
        int r;

        for (;; next_kind(x)) {
                const size_t i = broker_shard_place(b, x->place.shard);
                struct shard *s;

                if (i == b->n_shards) {
                        end_pass(x);
                        return;
                }
                s = b->shards[i];
                if (s->number != x->place.shard)
                        x->place =
                                (struct scrub_place){ .shard = s->number, .kind = FILE_HARDSTATE };
                /* What is written from now on is left to the next pass. */
                if (x->place.kind == FILE_DATA && x->place.last_index == 0)
                        x->place.last_index = shard_log_written_index(s->log);
                if (x->place.first_index > x->place.last_index)
                        continue;

                r = probe_begin(&x->probe, s, &x->place, /* uses_cache= */ false);
                if (r != 0)
                        break;
        }
        if (r < 0)
                wake(x, usec_add(io_now(b->io), SCRUB_POLL_USEC));
}

static void end_file(struct scrubber *x, int r) {
        const struct file_report *report = file_check_report(x->probe.check);

        if (r < 0) {
                x->error = r;
                scrub_note_failure(x, report, r);
        } else
                (void) scrub_note_result(
                        x, &x->place, report); /* or the next pass finds it again */
        scrub_place_advance(&x->place, report);
        x->total_bytes = MAX(stored_bytes(x->broker), x->done_bytes);
        if (io_now(x->broker->io) >=
            usec_add(x->saved_usec, MIN(x->interval_usec / 16, SAVE_USEC_MAX)))
                scrub_progress_save(x);
}

static void on_step(struct probe *p, int r, uint64_t n_bytes) {
        struct scrubber *x = p->scrubber;
        const usec_t now = io_now(x->broker->io);

        x->done_bytes += n_bytes;
        if (r <= 0 && r != -ESTALE)
                end_file(x, r);
        if (r <= 0)
                probe_end(&x->probe);
        wake(x, usec_add(MAX(x->next_usec, usec_sub(now, USEC_PER_SEC)), pause_usec(x, n_bytes)));
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct scrubber *x = userdata;
        struct broker *b = x->broker;

        if (b->stage > BROKER_SERVING || io_job_is_pending(&x->probe.job) ||
            (x->interval_usec == 0 && !x->is_requested))
                return;
        if (b->stage == BROKER_STARTING) {
                wake(x, usec_add(io_now(b->io), USEC_PER_SEC));
                return;
        }

        if (!x->stats.is_running)
                begin_pass(x);
        if (x->probe.check)
                file_check_submit(x->probe.check, &x->probe.job);
        else
                begin_file(x);
}

void scrubber_request(struct scrubber *x) {
        LIST_FOREACH(&x->findings, f, struct finding, link) {
                f->is_fresh = true;
                f->due_usec = f->backoff_usec = 0;
        }
        scrub_repair_wake(x, 0);
        if (x->is_requested)
                return;

        x->is_requested = true;
        begin_pass(x);
        scrub_progress_save(x);
        schedule(x);
}

bool scrubber_is_busy(const struct scrubber *x) {
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->is_fresh)
                        return true;
        return x->is_requested || cold_sampler_status(x->broker->cold_sampler).is_requested;
}

struct scrub_stats scrubber_stats(const struct scrubber *x) {
        return x->stats;
}

void scrubber_forget(struct scrubber *x, const struct shard *s) {
        scrub_repair_forget(x, s);
        scrubber_end_verification(x, s);
        if (x->probe.shard == s) {
                probe_end(&x->probe);
                schedule(x);
        }
}

void scrubber_set_config(struct scrubber *x, const struct broker_config *config) {
        x->interval_usec = config->scrub_interval_usec;
        x->bytes_per_second = config->scrub_bytes_per_second;
        /* A verification is part of a move, so it is never slower than the copy. */
        x->verify_bytes_per_second =
                MIN(x->bytes_per_second, config->catch_up_bytes_per_second) == 0
                        ? 0
                        : MAX(x->bytes_per_second, config->catch_up_bytes_per_second);
        if (x->interval_usec == 0 && !x->is_requested)
                probe_end(&x->probe); /* it would keep its file from being deleted */
        schedule(x);
}

int scrubber_new(struct broker *b, const struct broker_config *config, struct scrubber **ret) {
        struct scrubber *x = new0(struct scrubber, 1);

        if (!x)
                return -ENOMEM;

        x->broker = b;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        x->probe = (struct probe){ .scrubber = x, .on_step = on_step };
        list_init(&x->verifications);
        scrub_repair_init(x);
        scrub_progress_load(x);
        scrubber_set_config(x, config);
        *ret = x;
        return 0;
}

struct scrubber *scrubber_free(struct scrubber *x) {
        if (!x)
                return NULL;

        scrub_repair_forget(x, NULL);
        scrubber_end_verification(x, NULL);
        probe_end(&x->probe);
        io_timer_cancel(x->broker->io, &x->timer);
        io_timer_cancel(x->broker->io, &x->repair_timer);
        io_cancel(x->broker->io, &x->save_job);
        byte_writer_done(&x->saved);
        mem_free(x->corrupt_nodes);
        return mem_free(x);
}
