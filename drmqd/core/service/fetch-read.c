/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the items of a fetch, on the event loop or in jobs. The invariants are those of fetch.c. */
#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/groups/envelopes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-internal.h"
#include "log/read/row-cache.h"

/* No further item is read after this much, so that a last read of the largest size still fits into the frame. */
#define FETCH_MORE_BYTES_MAX (FRAME_BYTES_MAX - REQUEST_BYTES_MAX - (UINT32_C(1) << 20))
/* After this many reads on the event loop, a fetch continues in a job, so that other clients are served. */
#define READS_IN_TURN_MAX 64u
/* The size of the table of hints, as a power of two. A collision costs a search of the index. */
#define HINTS_BITS 12u
/* If a reader that was sent to other replicas returns within this time, it has found nothing
 * there. */
#define SENT_ON_USEC (1 * USEC_PER_SEC)

/* I4 */
#define COLD_WAIT_USEC (1 * USEC_PER_SEC)

/* The place where a fetch has ended. The next fetch of that reader, or of its group, probably begins there. */
struct hint {
        uint64_t partition_id;
        struct log_position position;
};

static struct hint *hint_at(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const uint64_t spread =
                UINT64_C(0x9e3779b97f4a7c15); /* 2^64 by the golden ratio (Knuth, 6.4) */

        return b->hints + ((partition_id * spread + offset) * spread >> (64 - HINTS_BITS));
}

const struct log_position *
fetch_hint(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct hint *h = b->hints ? hint_at(b, partition_id, offset) : NULL;

        return h && h->partition_id == partition_id && h->position.offset == offset ? &h->position
                                                                                    : NULL;
}

/* Does nothing if there is no memory. */
static void hint_set(struct broker *b, uint64_t partition_id, const struct log_position *position) {
        if (position->pos == 0)
                return; /* it was not read from a segment */
        if (!b->hints)
                b->hints = new0(struct hint, 1u << HINTS_BITS);
        if (b->hints)
                *hint_at(b, partition_id, position->offset) = (struct hint){
                        .partition_id = partition_id,
                        .position = *position,
                };
}

int fetch_job_run(struct io_job *job) {
        struct fetch *f = CONTAINER_OF(job, struct fetch, job);
        struct log_read *read = f->items[f->at].read;

        return read ? log_read_run(read, /* may_block= */ true)
                    : round_run(f->round, /* may_block= */ true);
}

/* Returns the error for unreadable messages. A reader that may use any replica is sent to another one instead of
 * waiting for the repair, unless it has just come back from there. */
static enum drmq_error fetch_unreadable(const struct fetch *f, const struct fetch_item *item) {
        enum drmq_error error = broker_unreadable(f->broker, item->partition_id, item->read);
        const usec_t now = io_now(f->broker->io);
        struct conn *c = fetch_conn(f);

        if (error != DRMQ_ERROR_BUSY || f->from_leader)
                return error;
        if (f->begun_usec > c->sent_on_usec && now < usec_add(c->sent_on_usec, SENT_ON_USEC))
                return error;
        c->sent_on_usec = now;
        return DRMQ_ERROR_NOT_LEADER;
}

/* Empties the aborted batches of a read (I2). For a member it also empties the markers, because released
 * members do not skip them. Return: 1; -ERANGE the offset was deleted during the read; -ENOMEM. */
static int fetch_hide_aborted(const struct fetch *f, const struct fetch_item *item) {
        size_t n;
        const struct log_read_slice *slices = log_read_slices(item->read, &n);

        for (size_t i = 0; !f->is_uncommitted && i < n; i++) {
                const struct batch_header *h = (const struct batch_header *) slices[i].batch.data;
                uint64_t first, next;
                struct batch_view v;
                struct shard *s;

                if (slices[i].is_plain || !(be16_get(h->attributes) & BATCH_TRANSACTIONAL) ||
                    batch_view_init(h, slices[i].batch.size, &v) < 0)
                        continue;
                if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                        return -ESTALE;
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (f->member == 0 && item->offset < first)
                        return -ERANGE;
                if ((transaction_batch_is_aborted(s->state, item->partition_id, &v) ||
                     (f->member != 0 && batch_is_control(&v))) &&
                    log_read_hide(item->read, i) < 0)
                        return -ENOMEM;
        }
        return 1;
}

/* Handles the result of the current item's read. */
static void fetch_on_read(struct fetch *f, int r) {
        struct fetch_item *item = f->items + f->at;
        struct log_position position;
        uint64_t index;

        if (r > 0 && log_read_report(item->read))
                f->awaits_rows = true;
        if (r > 0)
                r = fetch_hide_aborted(f, item);
        if (r > 0 && !f->with_envelopes)
                r = envelopes_open(item->read, fetch_member_group(f, item));
        if (r > 0) {
                size_t n_slices, n_bytes;

                fetch_member_cache(f, item);
                n_bytes = log_read_bytes(item->read);
                (void) log_read_slices(item->read, &n_slices);
                log_read_position(item->read, &position);
                if (f->member != 0) {
                        n_slices = fetch_member_on_read(f, item, position.offset);
                        if (n_slices == 0) {
                                item->read = log_read_free(item->read);
                                return; /* the item is read again, from its next offset */
                        }
                }
                f->n_slices += n_slices;
                f->n_bytes += n_bytes;
                hint_set(f->broker, item->partition_id, &position);
                if (f->n_bytes > f->charged_bytes) {
                        budget_charge_forced(&f->broker->fetches, f->n_bytes - f->charged_bytes);
                        f->charged_bytes = f->n_bytes;
                }
        } else {
                if (r == -EBADMSG || r == -EIO) {
                        item->error = fetch_unreadable(f, item);
                        log_read_damage(item->read, &index, &item->next_good_offset);
                } else if (r == 0)
                        /* I2: the messages were committed, but the log ends before them */
                        item->error = fetch_unreadable(f, item);
                else if (r < 0)
                        item->error = drmq_error_from_errno(r);
                item->read = log_read_free(item->read);
                if (f->member != 0 && item->error == DRMQ_ERROR_DAMAGED) {
                        fetch_member_on_damage(f, item);
                        return; /* the item is read again, from its next offset */
                }
        }
        f->at++;
}

void fetch_job_done(struct io_job *job, int r) {
        struct fetch *f = CONTAINER_OF(job, struct fetch, job);
        struct broker *b = f->broker;

        b->n_fetch_jobs--;
        if (!f->request)
                fetch_free(f);
        else {
                if (!f->items[f->at].read)
                        f->items[f->at].read = round_take_first(f->round);
                fetch_on_read(f, r);
                fetch_read(f);
        }
        broker_settle(b);
}

/* Returns whether the item has messages to read. If so, it sets their shard and their end. */
static bool fetch_item_check(struct fetch *f,
                             struct fetch_item *item,
                             struct shard **ret_shard,
                             uint64_t *ret_limit) {
        uint64_t first, next;

        item->error = broker_route(f->broker, item->partition_id, ret_shard);
        if (item->error == DRMQ_ERROR_NONE) {
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (item->offset >= next && item->offset >= first &&
                    !shard_knows_its_end(*ret_shard))
                        /* The offset may have been lost with the end of the log, so it is not
                         * reported as out of range. */
                        item->error = fetch_unreadable(f, item);
                else if (f->from_leader && !shard_is_established(*ret_shard))
                        item->error = broker_refusal(f->broker, *ret_shard);
                else if (item->offset > next && !shard_is_established(*ret_shard))
                        ; /* this replica lags */
                else if (item->offset < first || item->offset > next)
                        item->error = DRMQ_ERROR_OFFSET_OUT_OF_RANGE;
                *ret_limit = next;
                if (!f->is_uncommitted && (*ret_shard)->state->transactions.n_open_writers > 0)
                        *ret_limit = MIN(next,
                                         broker_stable_offset(f->broker, item->partition_id) +
                                                 BUG(STABLE_INCLUSIVE));
        }

        return item->error == DRMQ_ERROR_NONE && item->offset < *ret_limit;
}

/* Keeps a read out of dead ranges. Returns true if the item begins in one, and needs no read. */
static bool
fetch_skip_dead(struct fetch *f, struct fetch_item *item, const struct shard *s, uint64_t *limit) {
        const struct partition *p = state_partition(s->state, item->partition_id);
        const struct offset_range *dead = p ? partition_dead_from(p, item->offset) : NULL;

        if (!dead)
                return false;
        if (dead->first > item->offset) {
                *limit = MIN(*limit, dead->first);
                return false;
        }
        if (f->member != 0)
                return false;
        item->n_dead = dead->end - item->offset;
        f->n_slices++;
        return true;
}

/* Skips the current item, and the other runs of the same partition and group. */
static void fetch_pass(struct fetch *f) {
        f->at++;
        while (f->at < f->n_items && fetch_item_is_further_run(f, f->items + f->at))
                f->at++;
}

void fetch_rewind(struct fetch *f) {
        f->at = 0;
        f->has_waited = false;
        f->cold_error = 0;
        for (size_t i = 0; i < f->n_items; i++) {
                f->items[i].why_paused = NULL;
                f->items[i].awaits_cold = false;
        }
}

/* I4. Passes over the current item, whose read has failed with @error. */
static void fetch_pass_cold(struct fetch *f, int error) {
        struct fetch_item *item = f->items + f->at;

        item->read = log_read_free(item->read);
        item->awaits_cold = true;
        if (f->cold_error != IO_BUCKET_FAILED)
                f->cold_error = error;
        if (f->cold.due_usec == 0)
                f->cold.due_usec = usec_add(io_now(f->broker->io), COLD_WAIT_USEC);
        fetch_member_await_cold(f, item);
        fetch_pass(f);
}

/* I4. Returns whether the fetch has waited long enough for cold data. If so, those items get their error. */
static bool fetch_gives_up_cold(struct fetch *f) {
        if (f->cold_error == 0 || (io_now(f->broker->io) < f->cold.due_usec &&
                                   !(f->is_due && f->cold_error == IO_BUCKET_FAILED)))
                return false;

        for (size_t i = 0; i < f->n_items; i++)
                if (f->items[i].awaits_cold)
                        f->items[i].error = DRMQ_ERROR_BUSY;
        return true;
}

/* On a slow disk or a busy machine, many reads could take longer than a member's leases or a client's timeout, and the
 * reader would never receive anything. Such a fetch therefore responds with what it has. */
static bool fetch_is_overdue(const struct fetch *f) {
        return f->has_waited && f->n_slices > 0 && io_now(f->broker->io) >= f->overdue_usec;
}

size_t fetch_bytes_max(const struct fetch *f) {
        return MIN(f->share_bytes, (size_t) FETCH_MORE_BYTES_MAX);
}

static void fetch_unstall(struct fetch *f) {
        list_remove(&f->queue);
        io_timer_cancel(f->broker->io, &f->overdue);
        f->awaits_rows = false;
        f->n_reads = 0;
        fetch_read(f);
}

void fetch_on_overdue(_unused_ struct io_timer *t, void *userdata) {
        struct fetch *f = userdata;
        struct broker *b = f->broker;

        fetch_unstall(f);
        broker_settle(b);
}

void fetch_resume_stalled(void *broker) {
        struct broker *b = broker;
        struct list stalled;
        struct fetch *f;

        list_init(&stalled);
        while ((f = list_pop(&b->stalled_fetches, struct fetch, queue)))
                list_append(&stalled, &f->queue);
        while ((f = list_first(&stalled, struct fetch, queue)))
                fetch_unstall(f);
        broker_settle(b);
}

/* Returns true if the fetch now waits for a job that is not its own, because that makes its reads cheaper. */
static bool fetch_stalls(struct fetch *f) {
        struct broker *b = f->broker;
        const bool awaits_rows = f->awaits_rows && row_cache_is_scanning(b->row_cache) &&
                                 io_timer_set(b->io, &f->overdue, f->overdue_usec) >= 0;

        if (!awaits_rows && (f->at > 0 || read_ahead_adopt(f) != -EAGAIN))
                return false;
        f->has_waited = true;
        list_append(&b->stalled_fetches, &f->queue);
        return true;
}

/* Reads the current item up to @limit. Returns as log_read_run(). After -EAGAIN, the item has a read for a job to run, or
 * else the fetch has a new round. */
static int fetch_read_item(struct fetch *f, struct shard *s, uint64_t limit) {
        struct fetch_item *item = f->items + f->at;
        bool has_turn;
        int r;

        if (fetch_member_read_cached(f, item))
                return 1;
        has_turn = f->n_reads++ < READS_IN_TURN_MAX;
        if (round_prepare(f, s, limit)) {
                r = has_turn ? round_run(f->round, /* may_block= */ false) : -EAGAIN;
                if (r != -EAGAIN)
                        item->read = round_take_first(f->round);
                return r;
        }

        r = shard_log_read(
                s->log,
                item->partition_id,
                item->offset,
                limit,
                MIN(MIN(f->share_bytes - f->n_bytes, item->max_bytes), round_part_bytes(f->round)),
                fetch_hint(f->broker, item->partition_id, item->offset),
                &item->read);
        if (r >= 0 && f->is_kafka)
                log_read_accept_runs(item->read);
        if (r >= 0)
                r = cold_fill(f->broker, s, item->read);
        if (r != 0)
                return r;
        return has_turn ? log_read_run(item->read, /* may_block= */ false) : -EAGAIN;
}

void fetch_read(struct fetch *f) {
        struct shard *s = NULL;
        bool has_news = false;
        uint64_t limit = 0;
        int r;

        while (f->at < f->n_items && f->n_bytes < fetch_bytes_max(f)) {
                struct fetch_item *item = f->items + f->at;
                /* An overdue fetch starts no further read, but it takes those that its round has done. */
                const bool is_overdue = fetch_is_overdue(f);

                if (is_overdue && round_is_empty(f->round))
                        break;
                if (!is_overdue && fetch_stalls(f))
                        return;
                if (!(f->member != 0 ? fetch_member_item_check(f, item, &s, &limit)
                                     : fetch_item_check(f, item, &s, &limit)) ||
                    fetch_skip_dead(f, item, s, &limit)) {
                        if (f->member != 0 && item->error == DRMQ_ERROR_NONE &&
                            fetch_member_awaits_cold_keys(item, s))
                                fetch_pass_cold(f, -EREMOTE);
                        else
                                fetch_pass(f);
                        continue;
                }

                item->read = round_take(f->round, item, limit);
                if (!item->read && is_overdue)
                        break;
                r = item->read ? 1 : fetch_read_item(f, s, limit);
                if (cold_is_unavailable(r)) {
                        fetch_pass_cold(f, r);
                        continue;
                }
                if (r == -EAGAIN) {
                        f->n_reads = 0;
                        f->waits_for_job = f->has_waited = true;
                        f->broker->waiting_job_bytes += f->charged_bytes;
                        list_append(&f->broker->waiting_jobs, &f->queue);
                        fetch_submit_jobs(f->broker);
                        return;
                }
                fetch_on_read(f, r);
        }
        if (f->at < f->n_items && f->n_bytes < f->max_bytes && f->member == 0 && !f->session)
                fetch_conn(f)->unread_partition_id = f->items[f->at].partition_id; /* I5 */

        for (size_t i = 0; i < f->n_items; i++)
                has_news =
                        has_news || f->items[i].error != DRMQ_ERROR_NONE || f->items[i].has_removed;
        if (f->member != 0 && f->has_waited)
                fetch_member_drop_ended(f);
        if (f->n_slices > 0 && !has_news && !f->is_due && fetch_falls_short(f))
                fetch_park(f);
        else if (f->n_slices > 0 || has_news || fetch_gives_up_cold(f) ||
                 (f->is_due && f->cold_error == 0))
                fetch_answer(f);
        else if (f->broker->stage != BROKER_SERVING)
                fetch_refuse(f);
        else if (f->has_waited) {
                /* Read again, because nothing that was read can be sent, and messages may have
                 * arrived during the job. */
                fetch_rewind(f);
                fetch_read(f);
        } else
                fetch_park(f);
}
