/* SPDX-License-Identifier: Apache-2.0 */
/* Schedules the chores of tiering.h, runs their steps, and reports their failures. */
#include "drmqd/core/cold/chores.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "base/newer.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

/* A failed chore waits for up to 2^this ticks. */
#define BACKOFF_DOUBLINGS_MAX 5u
/* The failure of a flush is reported for so long even if a retry succeeds, so that its caller sees it. */
#define FLUSH_FAILURE_TICKS 5u
/* The longest time that a flush waits for the partitions of a deleted topic to be dropped. */
#define FLUSH_DROP_TICKS 30u
/* Looking for work visits every partition, so a shard waits one more tick for each so many. */
#define PARTITIONS_PER_TICK 10000u
/* Staging has a thread of its own, so that it holds up neither the log nor the cleaners. */
#define STAGING_QUEUE (UINT64_MAX / 2 + 1)
#define STAGING_DIR "cold-upload"

static bool settings_begin(struct tiering *t);
static bool flushed_begin(struct tiering *t);

static const struct {
        bool (*begin)(struct tiering *t);
        const char *action;
} chores[_CHORE_MAX] = {
        [CHORE_SETTINGS] = { settings_begin, "read the topic settings" },
        [CHORE_UPLOAD] = { upload_begin, "upload messages" },
        [CHORE_REWRITE] = { rewrite_begin, "rewrite an object" },
        [CHORE_SURVEY] = { survey_begin, "drop unused objects" },
        [CHORE_EVICT] = { evict_begin, "evict messages" },
        [CHORE_FLUSHED] = { flushed_begin, "log the end of a flush" },
        [CHORE_SWEEP] = { sweep_begin, "search for orphans" },
        [CHORE_DELETE] = { delete_begin, "delete objects" },
        [CHORE_CHECKPOINT] = { checkpoint_upload_begin, "upload a checkpoint" },
};

/* ---- For the chores ---- */

struct tiering_config tiering_config(const struct tiering *t) {
        const struct tiering_config *c = &t->broker->tiering;

        return (struct tiering_config){
                .object_bytes = c->object_bytes ?: TIERING_OBJECT_BYTES_DEFAULT,
                .upload_usec = c->upload_usec ?: TIERING_UPLOAD_USEC_DEFAULT,
                .grace_usec = c->grace_usec ?: TIERING_GRACE_USEC_DEFAULT,
                .sweep_usec = c->sweep_usec ?: USEC_PER_DAY,
                .tick_usec = c->tick_usec ?: USEC_PER_SEC,
                .catalog_max = c->catalog_max ?: COLD_EXTENTS_MAX,
        };
}

usec_t tiering_now(const struct tiering *t) {
        return MAX(io_now(t->broker->io), (usec_t) 1);
}

bool tiering_has_waited(const struct tiering *t, usec_t usec, unsigned n_ticks) {
        return usec == 0 || tiering_now(t) >= usec_add(usec, n_ticks * tiering_config(t).tick_usec);
}

int64_t tiering_due_ms(const struct tiering *t) {
        return shard_now_ms(t->shard) + (int64_t) (tiering_config(t).grace_usec / USEC_PER_MSEC);
}

const uint8_t *tiering_cluster_id(const struct tiering *t) {
        return datadir_identity(t->broker->datadir)->cluster_id;
}

int tiering_check_marker(struct tiering *t) {
        return cold_marker_check(t->job.io->bucket, tiering_cluster_id(t), &t->marker, &t->error);
}

void tiering_report(struct tiering *t,
                    char text[static TIERING_ERROR_MAX],
                    const char *format,
                    ...) {
        const bool is_new = !text[0];
        va_list arguments;

        va_start(arguments, format);
        (void) vsnprintf(text, TIERING_ERROR_MAX, format, arguments);
        va_end(arguments);

        t->n_errors++;
        trace(t->shard->tracer,
              is_new ? LOG_WARNING : LOG_DEBUG,
              DRMQ_MESSAGE_TIERING_FAILED,
              FIELDS(FIELD_SHARD(t->shard->number)),
              "Cold storage of shard %" PRIu64 " will retry: %s",
              t->shard->number,
              text);
}

/* ---- Steps ---- */

static bool may_act(const struct tiering *t) {
        return t->broker->stage == BROKER_SERVING && shard_is_writable(t->shard) &&
               !t->shard->is_stopping;
}

static bool still_leads(const struct tiering *t) {
        return may_act(t) && t->term == t->shard->led_term;
}

/* If the timer cannot be set, tiering_settle() tries again. */
static void wake(struct tiering *t, usec_t usec) {
        if (usec < t->timer_usec && io_timer_set(t->broker->io, &t->timer, usec) >= 0)
                t->timer_usec = usec;
}

static void expect(struct tiering *t, tiering_step_t then) {
        assert(!t->then);
        t->is_busy = true;
        t->then = then;
        io_timer_cancel(t->broker->io, &t->timer);
        t->timer_usec = USEC_INFINITY;
}

static void resume(struct tiering *t, int r) {
        const tiering_step_t then = TAKE_PTR(t->then);

        if (still_leads(t))
                then(t, r);
        else
                tiering_end(t, -ECANCELED);
}

static int job_run(struct io_job *job) {
        struct tiering *t = CONTAINER_OF(job, struct tiering, job);

        return t->run(t);
}

static void job_done(struct io_job *job, int r) {
        struct tiering *t = CONTAINER_OF(job, struct tiering, job);

        resume(t, r);
        broker_settle(t->broker);
}

void tiering_run(struct tiering *t,
                 enum io_lane lane,
                 int (*run)(struct tiering *t),
                 tiering_step_t then) {
        expect(t, then);
        t->run = run;
        io_submit(t->broker->io, lane, &t->job);
}

static void on_logged(struct waiter *w, int error) {
        struct tiering *t = CONTAINER_OF(w, struct tiering, waiter);

        /* The next step may propose again, which must not happen while entries are being applied. */
        t->is_waiting = false;
        t->result = error;
        wake(t, 0);
}

void tiering_log(struct tiering *t, tiering_step_t then) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;

        expect(t, then);
        if (t->ops.size == 0) {
                on_logged(&t->waiter, byte_writer_result(&t->ops));
                return;
        }
        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p || proposal_take_body(p, &t->ops) < 0) {
                on_logged(&t->waiter, -ENOMEM);
                return;
        }
        t->is_waiting = true;
        shard_propose(t->shard, TAKE_PTR(p), shard_append_time_ms(t->shard), &t->waiter, on_logged);
}

void tiering_pause(struct tiering *t, usec_t usec, tiering_step_t then) {
        expect(t, then);
        t->result = 0;
        wake(t, usec_add(tiering_now(t), usec));
}

/* ---- Staging (I5) ---- */

bool tiering_take_stager(struct tiering *t) {
        if (!t->broker->stager)
                t->broker->stager = t;
        t->wants_stager = t->broker->stager != t;
        return !t->wants_stager;
}

/* The shards take turns in the order of their numbers. */
static void release_stager(struct tiering *t) {
        struct broker *b = t->broker;
        const size_t place = broker_shard_place(b, t->shard->number);

        if (b->stager != t)
                return;
        b->stager = NULL;
        for (size_t i = 0; i < b->n_shards && !b->stager; i++) {
                struct tiering *next = b->shards[(place + i) % b->n_shards]->tiering;

                if (next && next != t && next->wants_stager && !next->is_busy) {
                        b->stager = next;
                        wake(next, 0);
                }
        }
}

int tiering_clear_staging(struct io *io, const char *data_dir) {
        _cleanup_(mem_freep) char *dir = mem_asprintf("%s/" STAGING_DIR, data_dir);
        char **names = NULL;
        size_t n = 0;
        int r;

        r = dir ? io_list(io, dir, &names, &n) : -ENOMEM;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, names[i]);

                r = path ? io_unlink(io, path) : -ENOMEM;
        }
        io_names_free(names, n);
        return r == -ENOENT ? 0 : r;
}

static int clear_run(struct tiering *t) {
        return tiering_clear_staging(t->job.io, datadir_path(t->broker->datadir));
}

/* ---- The end of a chore ---- */

static void release_chore(struct tiering *t) {
        copy_reset(&t->copy);
        mem_free(t->copy.ranges);
        t->copy = (struct copy){ 0 };
        t->object = mem_free(t->object);
        t->probe = log_read_free(t->probe);
        for (; t->n_outputs > 0; t->n_outputs--)
                mem_free(t->outputs[t->n_outputs - 1]);
        t->n_sources = t->n_names = t->n_done = 0;
        t->inflow = 0;
        io_bucket_page_done(&t->page);
        t->page = (struct io_bucket_page){ 0 };
        byte_writer_done(&t->ops);
        byte_writer_done(&t->own_state);
}

static void note_result(struct tiering *t, int r) {
        struct chore_failure *f = t->notes.failures + t->chore;

        if (r >= 0) {
                *f = (struct chore_failure){ 0 };
                return;
        }
        tiering_report(t,
                       f->text,
                       "cannot %s: %s",
                       chores[t->chore].action,
                       r == IO_BUCKET_FAILED ? t->error.text : storage_strerror(r));
        f->retry_usec = usec_add(tiering_now(t),
                                 tiering_config(t).tick_usec << MIN(f->n, BACKOFF_DOUBLINGS_MAX));
        f->n++;
        if (t->notes.is_flushing) {
                memcpy(t->notes.flush_text, f->text, sizeof(f->text));
                t->notes.flush_usec = tiering_now(t);
        }
        t->notes.is_flushing = false;
}

static void on_cleared(struct tiering *t, _unused_ int r) {
        tiering_end(t, -ECANCELED);
}

void tiering_end(struct tiering *t, int r) {
        if (r != -ECANCELED)
                note_result(t, r);
        release_chore(t);
        if (t->has_staged) {
                t->has_staged = false;
                tiering_run(t, IO_LANE_LOG, clear_run, on_cleared);
                return;
        }
        t->is_busy = false;
        release_stager(t);
        wake(t, 0);
}

/* ---- Flushing ---- */

bool tiering_is_flushing(const struct tiering *t, enum chore chore) {
        return t->notes.is_flushing && t->notes.flushed == chore;
}

void tiering_flushed(struct tiering *t, enum chore chore) {
        if (tiering_is_flushing(t, chore) && ++t->notes.flushed == _CHORE_MAX)
                t->notes.is_flushing = false;
}

/* A topic is deleted in shard 0 first, and its partitions are dropped afterwards. */
static bool has_deleted_partition(const struct tiering *t, const struct state *metadata) {
        MAP_FOREACH(&t->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if ((partition_is_tiered(p) || p->cold.n_extents > 0) &&
                    p->id < metadata->next_partition_id && !state_topic_partition(metadata, p->id))
                        return true;
        }
        return false;
}

/* A flush must overtake neither the enforcer, which copies the settings from shard 0, nor a topic's deletion. */
static void await_settings(struct tiering *t, int r) {
        const struct state *metadata = broker_metadata_state(t->broker);

        if (r < 0) {
                tiering_fail(t, "shard 0 has no leader, or this node lags behind it");
                return;
        }
        MAP_FOREACH(&metadata->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);
                const struct partition *p = state_partition(t->shard->state, tp->id);

                if (p && partition_is_tiered(p) != policy_is_tiered(&tp->topic->policy.policy)) {
                        tiering_pause(t, tiering_config(t).tick_usec / 10, await_settings);
                        return;
                }
        }
        if (!has_deleted_partition(t, metadata)) {
                tiering_flushed(t, CHORE_SETTINGS);
                tiering_end(t, 0);
        } else if (tiering_has_waited(t, t->notes.flush_begin_usec, FLUSH_DROP_TICKS))
                tiering_fail(t, "the partitions of a deleted topic have not been dropped yet");
        else
                tiering_pause(t, tiering_config(t).tick_usec / 10, await_settings);
}

static void on_barrier(struct shard_read *read, int error) {
        struct tiering *t = CONTAINER_OF(read, struct tiering, barrier);

        on_logged(&t->waiter, error);
}

static bool settings_begin(struct tiering *t) {
        if (!tiering_is_flushing(t, CHORE_SETTINGS))
                return false;

        expect(t, await_settings);
        t->is_waiting = true;
        shard_read_barrier(broker_metadata(t->broker), &t->barrier, on_barrier);
        return true;
}

static void on_flushed(struct tiering *t, int r) {
        if (r >= 0) {
                t->notes.flush_usec = 0;
                tiering_flushed(t, CHORE_FLUSHED);
        }
        tiering_end(t, r);
}

static bool flushed_begin(struct tiering *t) {
        if (t->notes.n_flushes == 0)
                tiering_flushed(t, CHORE_FLUSHED);
        if (!tiering_is_flushing(t, CHORE_FLUSHED))
                return false;

        cold_write_flushed(&t->ops, t->notes.n_flushes);
        tiering_log(t, on_flushed);
        return true;
}

static bool has_flush_request(const struct tiering *t) {
        return may_act(t) && t->wants_flush && t->flush_term == t->shard->led_term;
}

/* A chore that is still failing would end the flush again. */
static bool may_resume_flush(const struct tiering *t) {
        for (size_t i = 0; i < _CHORE_MAX; i++)
                if (t->notes.failures[i].n > 0)
                        return false;
        return t->term != 0 && t->shard->state->cold.n_flushes > 0 && !t->notes.is_flushing &&
               tiering_has_waited(t, t->notes.flush_usec, FLUSH_FAILURE_TICKS);
}

/* A flush starts between two chores, so that none of them has missed a part of it. */
static void begin_flush(struct tiering *t) {
        t->wants_flush = false;
        t->notes.is_flushing = true;
        t->notes.flushed = CHORE_SETTINGS;
        t->notes.flush_index = t->shard->state->index;
        t->notes.flush_begin_usec = tiering_now(t);
        t->notes.n_flushes = t->shard->state->cold.n_flushes;
        t->notes.survey_id = 0;
}

static void forget_failures(struct tiering *t) {
        t->notes.flush_usec = 0;
        memset(t->notes.failures, 0, sizeof(t->notes.failures));
        MAP_FOREACH(&t->shard->state->cold.objects, n)
                CONTAINER_OF(n, struct cold_object, by_id)->retry_usec = 0;
        MAP_FOREACH(&t->shard->state->cold.garbage, n) {
                struct cold_garbage *g = CONTAINER_OF(n, struct cold_garbage, by_id);

                g->retry_usec = g->n_attempts = 0;
        }
}

/* ---- Scheduling ---- */

static void notice_term(struct tiering *t) {
        const uint64_t term = may_act(t) ? t->shard->led_term : 0;

        if (term != t->term)
                t->notes = (struct tiering_notes){ 0 };
        t->term = term;
}

static bool is_needed(const struct tiering *t) {
        return has_flush_request(t) || t->notes.is_flushing || t->shard->state->cold.is_used ||
               (t->broker->io->bucket && broker_metadata_state(t->broker)->cold.is_used);
}

/* In turn, so that none starves. A chore that is no longer due is no longer failing. */
static bool begin_chore(struct tiering *t) {
        const enum chore last = t->chore;

        for (unsigned i = 1; i <= _CHORE_MAX; i++) {
                struct chore_failure *f;

                t->chore = (last + i) % _CHORE_MAX;
                f = t->notes.failures + t->chore;
                if (tiering_now(t) < f->retry_usec)
                        continue;
                if (chores[t->chore].begin(t))
                        return true;
                if (!t->wants_stager)
                        *f = (struct chore_failure){ 0 };
        }
        return false;
}

static void look(struct tiering *t) {
        const usec_t tick_usec = tiering_config(t).tick_usec *
                                 (1 + t->shard->state->partitions.n_nodes / PARTITIONS_PER_TICK);
        enum chore flushed;

        notice_term(t);
        t->wants_stager = false;
        if (has_flush_request(t))
                forget_failures(t);
        if (has_flush_request(t) || may_resume_flush(t))
                begin_flush(t);
        flushed = t->notes.flushed;

        if (t->term != 0 && is_needed(t) && !begin_chore(t))
                wake(t,
                     flushed != t->notes.flushed
                             ? 0
                             : usec_add(tiering_now(t),
                                        tick_usec / (t->notes.is_flushing ? 10 : 1)));
        if (!t->is_busy)
                release_stager(t);
}

static void on_timer(_unused_ struct io_timer *timer, void *userdata) {
        struct tiering *t = userdata;

        t->timer_usec = USEC_INFINITY;
        if (t->is_busy)
                resume(t, t->result);
        else
                look(t);
        broker_settle(t->broker);
}

void tiering_settle(struct tiering *t) {
        if (!t || t->timer_usec != USEC_INFINITY || t->is_waiting || io_job_is_pending(&t->job))
                return;
        if (t->is_busy || t->broker->stager == t || (may_act(t) && is_needed(t)))
                wake(t, 0);
}

void tiering_flush(struct tiering *t) {
        t->flush_term = t->shard->led_term;
        t->wants_flush = true;
        if (!t->is_busy)
                wake(t, 0);
}

/* ---- Status ---- */

static void add_leader_status(const struct tiering *t, struct tiering_status *ret) {
        const struct tiering_notes *notes = &t->notes;
        const usec_t within_usec =
                t->broker->shard_config.cleaner.within_usec ?: CLEAN_WITHIN_USEC_DEFAULT;
        const char *error = notes->stuck_text[0] ? notes->stuck_text : notes->unreadable_text;

        if (!tiering_has_waited(t, notes->flush_usec, FLUSH_FAILURE_TICKS) ||
            (notes->flush_usec > 0 && t->shard->state->cold.n_flushes > 0))
                error = notes->flush_text;
        for (size_t i = _CHORE_MAX; i-- > 0;)
                if (notes->failures[i].text[0])
                        error = notes->failures[i].text;
        (void) snprintf(ret->error, sizeof(ret->error), "%s", error);
        ret->is_flushing |= notes->is_flushing;
        ret->is_erasing = tiering_is_erasing(t);
        ret->is_overdue = ret->is_erasing && notes->erase_usec > 0 &&
                          tiering_now(t) > usec_add(notes->erase_usec, within_usec);
        ret->checkpoint_ms = notes->checkpoint_ms;
}

void tiering_status(const struct tiering *t, struct tiering_status *ret) {
        const struct state *state = t->shard->state;
        const int64_t now_ms = shard_now_ms(t->shard);

        *ret = (struct tiering_status){
                .cold_bytes = state->cold.object_bytes,
                .n_objects = state->cold.objects.n_nodes,
                .garbage_bytes = state->cold.garbage_bytes,
                .n_garbage = state->cold.garbage.n_nodes,
                .catalog_size = cold_catalog_size(state),
                .catalog_max = tiering_config(t).catalog_max,
                .is_flushing = has_flush_request(t),
                .has_accepted_flush = t->flush_term == t->shard->led_term,
                .is_unconditional = t->is_unconditional,
                .n_errors = t->n_errors,
                .n_uploads = t->n_uploads,
                .uploaded_bytes = t->uploaded_bytes,
        };
        if (still_leads(t))
                add_leader_status(t, ret);
        if (!state->cold.is_used)
                return;

        MAP_FOREACH(&state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const int64_t waiting_ms = partition_waiting_ms(p);

                if (partition_is_tiered(p) || p->cold.cold_offset > p->first_offset)
                        ret->local_bytes +=
                                partition_bytes_between(p, p->cold.local_offset, p->next_offset);
                if (waiting_ms == 0)
                        continue;
                ret->pending_bytes +=
                        partition_bytes_between(p, p->cold.cold_offset, p->next_offset);
                ret->lag_ms = MAX(ret->lag_ms, (uint64_t) MAX(now_ms - waiting_ms, INT64_C(0)));
        }
}

int tiering_new(struct broker *b, struct shard *s, struct tiering **ret) {
        _cleanup_(mem_freep) char *dir = mem_asprintf("%s/" STAGING_DIR, datadir_path(b->datadir));
        struct tiering *t = dir ? new0(struct tiering, 1) : NULL;

        if (!t)
                return -ENOMEM;

        t->broker = b;
        t->shard = s;
        t->dir = TAKE_PTR(dir);
        t->timer = (struct io_timer){ .on_timer = on_timer, .userdata = t };
        t->timer_usec = USEC_INFINITY;
        t->job = (struct io_job){
                .run = job_run, .done = job_done, .queue = STAGING_QUEUE, .off_loop = true
        };
        *ret = t;
        return 0;
}

struct tiering *tiering_free(struct tiering *t) {
        if (!t)
                return NULL;

        io_cancel(t->broker->io, &t->job);
        io_timer_cancel(t->broker->io, &t->timer);
        shard_read_cancel(&t->barrier);
        if (t->is_waiting && t->chore != CHORE_SETTINGS)
                list_remove(&t->waiter.link);
        release_chore(t);
        release_stager(t);
        mem_free(t->dir);
        return mem_free(t);
}
