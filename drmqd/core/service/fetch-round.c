/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/fetch-round.h"

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/excerpts.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/fetch-size.h"
#include "log/read/around.h"

#define READS_MAX 1024u
/* A read of the log holds its segments, of which a log that is never cleaned can have thousands. */
#define SEGMENTS_MAX 32768u
/* Each partition that is not scattered may cost a seek, and a round cannot be interrupted when its fetch is overdue. */
#define SEEKS_MAX 64u
/* With smaller parts, the cost of each partition would outweigh the shared reads. */
#define PART_BYTES_MIN ((size_t) 6 << 10)
#define PART_BATCHES_MIN 10u
/* A round that is not larger than this tries the page cache on the event loop. */
#define LOOP_BYTES_MAX ((size_t) 256 << 10)
#define READ_AHEADS_MAX 16u
/* Together with the jobs of fetches, which must not wait for these. */
#define READ_AHEAD_JOBS_MAX 2u
#define PAUSE_USEC (10 * USEC_PER_SEC)

struct wish {
        uint64_t partition_id, offset, limit;
        size_t min_bytes, max_bytes, likely_bytes;
        bool is_scattered, loads_around;
};

struct round {
        struct broker *broker;
        struct wish *wishes;
        struct log_read **reads; /* NULL once taken */
        size_t n, n_allocated, n_taken;
        size_t at; /* the read that will probably be taken next */
        size_t max_bytes;
        size_t likely_bytes;
        bool has_small_batches, has_stored, accepts_runs;
        bool expects_cached, has_used_disk;

        /* Of a read-ahead. */
        bool is_ahead;
        uint64_t conn_serial;
        struct list link; /* until a fetch adopts it */
        struct io_job job;
        struct io_timer timer; /* starts the job, and later ends the read-ahead */
};

struct round_plan {
        struct round *round;
        size_t n_scattered, n_seeks, n_segments;
        size_t min_bytes, unscattered_bytes;
};

struct read_ahead {
        struct list rounds;
        size_t n_rounds;
        usec_t paused_until_usec[64]; /* I3; connections share these */
};

DEFINE_CLEANUP(struct round *, round_free)

static usec_t *pause_of(struct read_ahead *a, uint64_t conn_serial) {
        return a->paused_until_usec + conn_serial % ELEMENTSOF(a->paused_until_usec);
}

struct round *round_free(struct round *r) {
        if (!r)
                return NULL;

        if (r->is_ahead && 2 * r->n_taken < r->n)
                *pause_of(r->broker->read_ahead, r->conn_serial) =
                        usec_add(io_now(r->broker->io), PAUSE_USEC); /* I3 */
        for (size_t i = 0; r->reads && i < r->n; i++)
                log_read_free(r->reads[i]);
        mem_free(r->reads);
        mem_free(r->wishes);
        return mem_free(r);
}

/* ---- Preparing ---- */

static struct round *round_new(const struct fetch *f, size_t max_bytes) {
        struct round *r = new (struct round, 1);

        if (r)
                *r = (struct round){ .broker = f->broker,
                                     .max_bytes = max_bytes,
                                     .accepts_runs = f->is_kafka };
        return r;
}

static size_t likely_bytes(const struct log_layout *layout, uint64_t n_messages, size_t max_bytes) {
        return MAX(layout->batch_bytes,
                   MIN(MIN((size_t) n_messages, max_bytes) * layout->message_bytes, max_bytes));
}

static bool plan_is_full(const struct round_plan *plan) {
        return plan->round->n >= READS_MAX || plan->n_seeks >= SEEKS_MAX ||
               plan->n_segments >= SEGMENTS_MAX || plan->min_bytes >= plan->round->max_bytes;
}

/* Finds the layout of the partition's messages in @range, and returns whether the round should read
 * them. A read-ahead also accepts messages that must be looked up in the index, if there are enough
 * of them to fill the item's max_bytes. */
static bool locate(const struct round *r,
                   const struct fetch_item *item,
                   const struct shard *s,
                   const struct partition *p,
                   struct offset_range range,
                   struct log_layout *ret) {
        if (shard_log_locate(s->log, p->id, range.first, ret))
                return true;
        if (!r->is_ahead || ret->is_stored || p->n_batches == 0 ||
            p->n_bytes / p->n_batches < LOG_SMALL_BATCH_BYTES)
                return false;
        ret->is_scattered = false;
        log_layout_set_averages(ret, p->n_bytes, p->n_batches, p->next_offset - p->first_offset);
        return range.end - range.first >= item->max_bytes / ret->message_bytes;
}

/* Whether the fetch reads most partitions of the shard, and will therefore want most of the batches in its files. */
static bool reads_most_of(const struct fetch *f, const struct shard *s) {
        size_t n = 0;

        for (size_t i = 0; f->member == 0 && i < f->n_items; i++)
                n += state_partition(s->state, f->items[i].partition_id) != nullptr;
        return 2 * n > s->state->partitions.n_nodes;
}

bool round_plan_offer(struct round_plan *plan,
                      const struct fetch_item *item,
                      const struct shard *s,
                      uint64_t offset,
                      uint64_t limit) {
        const struct partition *p = state_partition(s->state, item->partition_id);
        const struct offset_range *dead = p ? partition_dead_from(p, offset) : NULL;
        struct round *r = plan->round;
        struct log_layout layout;
        size_t n_bytes, part_bytes;

        if (r->n > 0 && r->wishes->partition_id == item->partition_id &&
            r->wishes->offset == offset)
                return true;
        if (dead)
                limit = MIN(limit, dead->first);
        if (!p || offset < p->first_offset || offset >= limit || plan_is_full(plan) ||
            !locate(r, item, s, p, (struct offset_range){ offset, limit }, &layout))
                return false;
        /* Leave out a run that is shorter than a batch, because it will probably be served as an
         * excerpt of a cached batch. */
        if (item->fetch->accepts_excerpts && layout.batch_bytes >= EXCERPTS_BATCH_BYTES_MIN &&
            limit - offset < layout.batch_bytes / layout.message_bytes)
                return false;
        if (!grow(r->wishes, r->n_allocated, r->n + 1))
                return false;

        n_bytes = likely_bytes(&layout, limit - offset, item->max_bytes);
        part_bytes = MAX(PART_BYTES_MIN, PART_BATCHES_MIN * layout.batch_bytes);
        plan->n_segments += layout.is_stored ? 0 : shard_log_n_segments(s->log);
        plan->n_scattered += layout.is_scattered;
        plan->n_seeks += !layout.is_scattered &&
                         (r->n == 0 || r->wishes[r->n - 1].partition_id != item->partition_id);
        plan->unscattered_bytes += layout.is_scattered ? 0 : n_bytes;
        plan->min_bytes += layout.is_scattered ? MIN(n_bytes, part_bytes) : n_bytes;
        r->likely_bytes += n_bytes;
        r->has_stored |= layout.is_stored;
        r->has_small_batches |= layout.batch_bytes < LOG_SMALL_BATCH_BYTES;
        r->wishes[r->n++] = (struct wish){
                .partition_id = item->partition_id,
                .offset = offset,
                .limit = limit,
                .min_bytes = part_bytes,
                .max_bytes = item->max_bytes,
                .likely_bytes = n_bytes,
                .is_scattered = layout.is_scattered,
                .loads_around = layout.batch_bytes >= AROUND_BATCH_BYTES_MIN &&
                                reads_most_of(item->fetch, s),
        };
        return true;
}

/* Proposes the item's unread messages for the round's plan. Returns the number of items that this covers. */
static size_t
offer_item(struct round_plan *plan, const struct fetch *f, const struct fetch_item *item) {
        struct log_position position = { .offset = item->offset + item->n_dead };
        const struct partition *p;
        struct shard *s;
        size_t n = 1;

        if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return n;
        if (f->member != 0) {
                while (item + n < f->items + f->n_items &&
                       item[n].partition_id == item->partition_id)
                        n++;
                fetch_member_offer_runs(f, item, s, n, plan);
                return n;
        }

        if (item->read)
                log_read_position(item->read, &position);
        p = state_partition(s->state, item->partition_id);
        if (p)
                (void) round_plan_offer(plan,
                                        item,
                                        s,
                                        position.offset,
                                        f->is_uncommitted ? p->next_offset
                                                          : partition_stable_offset(p));
        return n;
}

/* Proposes @n_items from the current one on for the plan, and divides the round's bytes among the partitions. Returns
 * false if there is nothing to read. */
static bool plan_finish(struct round_plan *plan, const struct fetch *f, size_t n_items) {
        struct round *r = plan->round;
        size_t left;

        for (size_t i = 0; i < n_items && !plan_is_full(plan);)
                i += offer_item(plan, f, f->items + (f->at + i) % f->n_items);

        /* The last partitions must still fit if the others exceed their parts a little. */
        left = (r->max_bytes - MIN(r->max_bytes, plan->unscattered_bytes)) / 16 * 15;
        for (size_t i = 0; i < r->n; i++) {
                struct wish *w = r->wishes + i;

                w->max_bytes = MIN(w->max_bytes, r->max_bytes);
                if (w->is_scattered) {
                        assert(plan->n_scattered > 0);
                        w->max_bytes =
                                MIN(w->max_bytes, MAX(left / plan->n_scattered--, w->min_bytes));
                        left -= MIN(left, MIN(w->max_bytes, w->likely_bytes));
                }
        }
        return r->n > 0;
}

static bool create_reads(struct round *r) {
        r->reads = new0(struct log_read *, r->n);
        for (size_t i = 0; r->reads && i < r->n; i++) {
                const struct wish *w = r->wishes + i;
                struct shard *s;

                if (broker_route(r->broker, w->partition_id, &s) != DRMQ_ERROR_NONE ||
                    shard_log_read(s->log,
                                   w->partition_id,
                                   w->offset,
                                   w->limit,
                                   w->max_bytes,
                                   fetch_hint(r->broker, w->partition_id, w->offset),
                                   r->reads + i) < 0)
                        return false;
                if (r->accepts_runs)
                        log_read_accept_runs(r->reads[i]);
                if (w->loads_around)
                        log_read_load_around(r->reads[i]);
        }
        return r->reads;
}

bool round_prepare(struct fetch *f, const struct shard *s, uint64_t limit) {
        const struct fetch_item *item = f->items + f->at;
        _cleanup_(round_freep) struct round *r = NULL;
        struct round_plan plan = {};
        struct log_layout layout;

        /* The later items keep the reads of the round before. */
        if (!round_is_empty(f->round) ||
            !shard_log_locate(s->log, item->partition_id, item->offset, &layout))
                return false;
        if (f->n_items == 1 && layout.batch_bytes >= LOG_SMALL_BATCH_BYTES)
                return false;
        if (!layout.is_stored && (!layout.is_scattered || f->at + 1 == f->n_items))
                return false;

        plan.round = r = round_new(f, fetch_bytes_max(f) - f->n_bytes);
        if (!r || !round_plan_offer(&plan, item, s, item->offset, limit) ||
            !plan_finish(&plan, f, f->n_items - f->at) || !create_reads(r))
                return false;
        round_free(f->round);
        f->round = TAKE_PTR(r);
        return true;
}

/* ---- Reading ---- */

int round_run(struct round *r, bool may_block) {
        uint64_t disk_bytes;
        int k;

        if (!may_block)
                return r->has_stored || MIN(r->likely_bytes, r->max_bytes) > LOOP_BYTES_MAX
                               ? -EAGAIN
                               : log_reads_run(r->reads, r->n, r->max_bytes, may_block);

        disk_bytes = io_disk_bytes(r->broker->io);
        if (!r->expects_cached)
                log_reads_prefetch(r->reads, r->n, r->max_bytes);
        k = log_reads_run(r->reads, r->n, r->max_bytes, may_block);
        r->has_used_disk = io_disk_bytes(r->broker->io) > disk_bytes;
        return k;
}

bool round_has_used_disk(const struct round *r) {
        return r && r->has_used_disk;
}

static struct log_read *take(struct round *r, size_t i) {
        r->n_taken++;
        r->at = i + 1;
        return TAKE_PTR(r->reads[i]);
}

struct log_read *round_take_first(struct round *r) {
        return take(r, 0);
}

bool round_is_empty(const struct round *r) {
        return !r || r->n_taken == r->n;
}

size_t round_part_bytes(const struct round *r) {
        return round_is_empty(r) ? SIZE_MAX : MAX(r->max_bytes / r->n, PART_BYTES_MIN);
}

struct log_read *round_take(struct round *r, const struct fetch_item *item, uint64_t limit) {
        for (size_t k = 0; !round_is_empty(r) && k < r->n; k++) {
                const size_t i = r->at + k - (r->at + k < r->n ? 0 : r->n);
                const struct wish *w = r->wishes + i;
                size_t n;

                if (w->partition_id != item->partition_id || w->offset != item->offset ||
                    !r->reads[i])
                        continue;
                (void) log_read_slices(r->reads[i], &n);
                /* I1. The limit of a Kafka partition varies a little from fetch to fetch. */
                if (n == 0 || w->limit > limit ||
                    w->max_bytes > item->max_bytes + item->max_bytes / 8)
                        return log_read_free(take(r, i));

                r->broker->n_round_reads++;
                r->broker->n_ahead_reads += r->is_ahead;
                return take(r, i);
        }
        return NULL;
}

/* ---- Reading ahead ---- */

static struct round *ahead_remove(struct round *r) {
        struct broker *b = r->broker;

        list_remove(&r->link);
        b->read_ahead->n_rounds--;
        io_timer_cancel(b->io, &r->timer);
        budget_release(&b->fetches, r->max_bytes);
        return r;
}

static void ahead_on_expiry(_unused_ struct io_timer *t, void *userdata) {
        struct round *r = userdata;
        struct broker *b = r->broker;

        round_free(ahead_remove(r)); /* I2 */
        broker_settle(b);
}

static int ahead_run(struct io_job *job) {
        return round_run(CONTAINER_OF(job, struct round, job), /* may_block= */ true);
}

static void ahead_done(struct io_job *job, int result) {
        struct round *r = CONTAINER_OF(job, struct round, job);
        struct broker *b = r->broker;

        b->n_fetch_jobs--;
        if (result <= 0 ||
            io_timer_set(b->io, &r->timer, usec_add(io_now(b->io), READ_AHEAD_USEC)) < 0)
                round_free(ahead_remove(r));
        fetch_resume_stalled(b);
}

static void ahead_begin(_unused_ struct io_timer *t, void *userdata) {
        struct round *r = userdata;

        r->timer.on_timer = ahead_on_expiry;
        if (r->reads || create_reads(r))
                io_submit(r->broker->io, IO_LANE_READ, &r->job);
        else
                ahead_done(&r->job, -ENOMEM);
}

static bool may_read_ahead(struct broker *b, const struct conn *c, size_t n_bytes) {
        if (!b->read_ahead) {
                b->read_ahead = new0(struct read_ahead, 1);
                if (!b->read_ahead)
                        return false;
                list_init(&b->read_ahead->rounds);
        }
        return b->stage == BROKER_SERVING && b->n_fetch_jobs < READ_AHEAD_JOBS_MAX &&
               b->read_ahead->n_rounds < READ_AHEADS_MAX &&
               b->fetches.used_bytes + n_bytes <= b->fetches.limit_bytes / 4 * 3 && /* I2 */
               io_now(b->io) >= *pause_of(b->read_ahead, c->serial);
}

static bool should_read_ahead(const struct fetch *f) {
        const struct broker *b = f->broker;

        if (f->chain != 0)
                return false;
        /* Do not read cached messages ahead for a Kafka consumer while other readers are served,
         * because the batches would leave the processor's cache before they are sent. */
        if (f->is_kafka && !round_has_used_disk(f->round) &&
            (b->n_fetch_jobs > 0 || (b->read_ahead && b->read_ahead->n_rounds > 0)))
                return false;
        return (f->round && f->round->has_small_batches) ||
               (f->is_kafka && f->at < f->n_items && f->n_bytes >= FETCH_SMALL_BYTES / 2);
}

void read_ahead_start(struct fetch *f, size_t max_bytes) {
        const bool is_worthwhile = should_read_ahead(f);
        const bool has_used_disk = round_has_used_disk(f->round);
        _cleanup_(round_freep) struct round *r = NULL;
        struct broker *b = f->broker;
        const size_t n_bytes =
                MIN(f->is_kafka ? max_bytes : fetch_bytes_max(f), b->fetches.limit_bytes / 4);

        f->round = round_free(f->round);
        if (!is_worthwhile || !may_read_ahead(b, fetch_conn(f), n_bytes))
                return;
        r = round_new(f, n_bytes);
        if (!r)
                return;
        r->is_ahead = true;
        r->expects_cached = !has_used_disk;
        r->conn_serial = fetch_conn(f)->serial;
        if (!plan_finish(&(struct round_plan){ .round = r }, f, f->n_items))
                return;

        r->job = (struct io_job){ .run = ahead_run, .done = ahead_done };
        r->timer = (struct io_timer){ .on_timer = ahead_begin, .userdata = r };
        /* If the fetch has not waited for a job, the client is the slower side. The reads then
         * start from a timer, so that the response is written first. */
        if (f->has_waited ? !create_reads(r) : io_timer_set(b->io, &r->timer, io_now(b->io)) < 0)
                return;
        budget_charge_forced(&b->fetches, r->max_bytes);
        b->read_ahead->n_rounds++;
        b->n_fetch_jobs++;
        if (r->reads)
                ahead_begin(&r->timer, r);
        list_append(&b->read_ahead->rounds, &TAKE_PTR(r)->link);
}

static bool is_meant_for(const struct round *r, const struct fetch *f) {
        if (r->conn_serial == fetch_conn(f)->serial && r->max_bytes <= f->max_bytes)
                for (size_t i = 0; i < f->n_items; i++)
                        if (f->items[i].partition_id == r->wishes->partition_id &&
                            f->items[i].offset == r->wishes->offset)
                                return true;
        return false;
}

int read_ahead_adopt(struct fetch *f) {
        struct broker *b = f->broker;

        if (!b->read_ahead || f->round || f->member != 0)
                return 0;

        LIST_FOREACH(&b->read_ahead->rounds, r, struct round, link) {
                if (!is_meant_for(r, f))
                        continue;
                if (!r->reads || io_job_is_pending(&r->job))
                        return -EAGAIN;

                f->round = ahead_remove(r);
                if (r->max_bytes > f->charged_bytes) {
                        budget_charge_forced(&b->fetches, r->max_bytes - f->charged_bytes);
                        f->charged_bytes = f->share_bytes = r->max_bytes;
                }
                break;
        }
        return 0;
}

void read_ahead_free(struct broker *b) {
        if (b->read_ahead)
                LIST_FOREACH(&b->read_ahead->rounds, r, struct round, link) {
                        io_cancel(b->io, &r->job);
                        round_free(ahead_remove(r));
                }
        b->read_ahead = mem_free(b->read_ahead);
}
