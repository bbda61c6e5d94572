/* SPDX-License-Identifier: Apache-2.0 */
#include "offline/transactions.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "log/segments/appender.h"
#include "log/datadir.h"
#include "offline/recover.h"

/* Of each kind. The totals are always reported. */
#define WARNINGS_MAX 20u
#define ENTRY_BODY_BYTES ((size_t) 256 << 10)

struct ending {
        const struct state *metadata;
        const struct state *saved; /* may be NULL */
        const uint64_t *numbers;
        struct state *const *states;
        size_t n;
        void (*warn)(const char *text);
        struct transaction_sums sums;
        /* NULL if only the states change. */
        struct io *io;
        const char *path;
};

static struct state *state_of(const struct ending *e, uint64_t shard) {
        for (size_t i = 0; i < e->n; i++)
                if (e->numbers[i] == shard)
                        return e->states[i];
        return NULL;
}

_printf_(2, 3) static void report(const struct ending *e, const char *format, ...) {
        char text[TRANSACTION_ID_MAX + 200];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        if (e->warn)
                e->warn(text);
}

/* ---- Finding splits ---- */

static void report_split(struct ending *e, const char *id, uint64_t shard, const char *why) {
        /* The transaction's messages on that shard have been deleted or moved. */
        if (e->saved && !state_of(e, shard) && placement_is_vacant(e->saved, shard))
                return;
        if (e->sums.n_split++ < WARNINGS_MAX)
                report(e,
                       "A transaction of %s%s%s may be only partly present: shard %" PRIu64 " %s",
                       id ? "\"" : "",
                       id ?: "an unknown id",
                       id ? "\"" : "",
                       shard,
                       why);
}

/* The number of the last transaction that has ended, as far as the participant knows. */
static uint64_t last_ended(const struct transaction_writer *w) {
        return w->id && w->number > 0 ? w->number - 1 : w->number;
}

static void check_id(struct ending *e, uint64_t home, const struct transaction *t) {
        const uint64_t decided = t->status.number - (t->status.phase == TRANSACTION_ONGOING);

        for (const struct transaction_commit *c = t->commits; c < t->commits + t->n_commits; c++) {
                const struct state *s = state_of(e, c->shard);
                const struct transaction_writer *w =
                        s ? transaction_find_writer(s, c->producer_id) : NULL;

                if (c->shard != home && (!w || last_ended(w) < c->number))
                        report_split(e, t->id, c->shard, "ends before its commit");
        }
        for (size_t i = 0; i < e->n; i++) {
                struct transaction_writer *w =
                        transaction_find_writer(e->states[i], t->status.current.id);

                if (!w)
                        continue;
                w->slot = TRANSACTION_SLOTS; /* checked */
                if (last_ended(w) > decided)
                        report_split(e, t->id, home, "ends before its outcome");
        }
}

/* A producer that no home knows has been forgotten, or is newer than the end of its home. */
static void check_stranger(struct ending *e, const struct transaction_writer *w) {
        const uint64_t home =
                w->slot < TRANSACTION_SLOTS ? e->metadata->transactions.homes[w->slot] : 0;
        const struct state *s = state_of(e, home);

        if (home != 0 && last_ended(w) > 0 && (!s || s->time_ms < w->time_ms))
                report_split(e, w->id, home, "ends before its outcome");
}

/* A restore or a recovery has ended each log with a membership entry of its own. */
static uint64_t original_end(const struct state *s) {
        return s->index - (s->index > 0 && s->membership_index == s->index);
}

static void check_dependencies(struct ending *e, const struct transactions *ts) {
        for (size_t i = 0; i < ts->n_dependencies; i++) {
                const struct transaction_dependency *d = ts->dependencies + i;
                const struct state *s = state_of(e, d->shard);

                if (!s || original_end(s) < d->index)
                        report_split(e, /* id= */ NULL, d->shard, "ends before its commit");
        }
}

static void find_splits(struct ending *e) {
        for (size_t i = 0; i < e->n; i++)
                MAP_FOREACH(&e->states[i]->transactions.ids, n)
                        check_id(e, e->numbers[i], CONTAINER_OF(n, struct transaction, by_id));
        for (size_t i = 0; i < e->n; i++)
                MAP_FOREACH(&e->states[i]->transactions.writers, n)
                        check_stranger(e, CONTAINER_OF(n, struct transaction_writer, by_producer));
        /* This finds every split, also of a forgotten id, but it cannot name the transaction. */
        for (size_t i = 0; i < e->n && e->sums.n_split == 0; i++)
                check_dependencies(e, &e->states[i]->transactions);
}

/* ---- Ending ---- */

static bool
is_committed(const struct ending *e, uint64_t shard, const struct transaction_writer *w) {
        for (size_t i = 0; i < e->n; i++) {
                const struct transaction *t = transaction_find(e->states[i], w->id);

                for (size_t k = 0; t && k < t->n_commits; k++)
                        if (t->commits[k].shard == shard &&
                            t->commits[k].producer_id == w->producer.id &&
                            t->commits[k].number == w->number)
                                return true;
        }
        return false;
}

static int append(const struct ending *e, uint64_t shard, struct entry *entry) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(e->path, shard);
        _cleanup_(appender_done) struct appender a = {};
        int64_t time_ms = 0;
        int r;

        r = dir ? appender_open(e->io, dir, shard, &a, &time_ms) : -ENOMEM;
        if (r < 0)
                return r;
        entry->index = a.durable_index + 1;
        entry->term = a.durable_term;
        entry->append_time_ms = MAX(MAX(time_ms, entry->append_time_ms), io_wall_ms(e->io));
        a.commit_index = a.durable_index;
        r = appender_write(&a, entry);
        a.commit_index = a.durable_index;
        return r < 0 ? r : appender_note(&a);
}

/* Applies the operations in @w to the shard at position @i, and empties @w. */
static int apply(const struct ending *e, size_t i, struct byte_writer *w) {
        struct state *s = e->states[i];
        const uint64_t index = s->index;
        struct entry entry = {
                .index = index + 1,
                .term = s->term,
                .append_time_ms = s->time_ms,
                .kind = ENTRY_GROUP,
                .body = w->data,
                .body_bytes = (uint32_t) w->size,
        };
        int r = byte_writer_result(w);

        if (r >= 0 && e->io)
                r = append(e, e->numbers[i], &entry);
        if (r >= 0)
                r = state_apply(s, &entry);
        if (!e->io)
                s->index = index; /* the log has no such entry */
        byte_writer_done(w);
        return r;
}

static int end_writers(struct ending *e, size_t i) {
        const struct transactions *ts = &e->states[i]->transactions;
        int r = 0;

        while (r >= 0 && ts->n_open_writers > 0) {
                struct byte_writer w = {};

                LIST_FOREACH(&ts->open_writers, x, struct transaction_writer, link) {
                        const bool is_commit = is_committed(e, e->numbers[i], x);

                        if (!is_commit && e->sums.n_aborted++ < WARNINGS_MAX)
                                report(e,
                                       "Aborted the open transaction of \"%s\" in shard %" PRIu64,
                                       x->id,
                                       e->numbers[i]);
                        transaction_write_end(&w, x->producer, x->number, is_commit);
                        if (w.size >= ENTRY_BODY_BYTES)
                                break;
                }
                r = apply(e, i, &w);
        }
        return r;
}

static int forget_ids(const struct ending *e, size_t i) {
        const struct transactions *ts = &e->states[i]->transactions;
        int r = 0;

        while (r >= 0 && ts->ids.n_nodes > 0) {
                struct byte_writer w = {};

                for (struct map_node *n = map_first(&ts->ids); n && w.size < ENTRY_BODY_BYTES;
                     n = map_next(n))
                        transaction_write_forget(&w,
                                                 CONTAINER_OF(n, struct transaction, by_id)->id);
                r = apply(e, i, &w);
        }
        if (r >= 0 && ts->n_dependencies > 0) {
                struct byte_writer w = {};

                transaction_write_dependency(&w, (struct transaction_dependency){});
                r = apply(e, i, &w);
        }
        return r;
}

/* The ids go last, so that a second run after a crash comes to the same outcomes. */
static int end_all(struct ending *e, struct transaction_sums *ret) {
        int r = 0;

        find_splits(e);
        for (size_t i = 0; i < e->n && r >= 0; i++)
                r = end_writers(e, i);
        for (size_t i = 0; i < e->n && r >= 0; i++)
                r = forget_ids(e, i);
        if (e->sums.n_aborted > WARNINGS_MAX || e->sums.n_split > WARNINGS_MAX)
                report(e,
                       "In all, %" PRIu64 " open transaction(s) were aborted, and %" PRIu64
                       " may be only partly present",
                       e->sums.n_aborted,
                       e->sums.n_split);
        *ret = e->sums;
        return r;
}

int offline_transactions_end_states(const struct state *metadata,
                                    const uint64_t *numbers,
                                    struct state *const *states,
                                    size_t n,
                                    void (*warn)(const char *text),
                                    struct transaction_sums *ret) {
        struct ending e = {
                .metadata = metadata, .numbers = numbers, .states = states, .n = n, .warn = warn
        };

        return end_all(&e, ret);
}

static bool has_other_nodes(const struct state *metadata, uint64_t self) {
        MAP_FOREACH(&metadata->cluster.nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                if (node->id != self && node->state != NODE_REMOVED)
                        return true;
        }
        return false;
}

int offline_transactions_end(struct io *io,
                             const char *path,
                             const struct state *saved,
                             void (*warn)(const char *text),
                             struct transaction_sums *ret) {
        _cleanup_(mem_freep) struct datadir_info *info = new0(struct datadir_info, 1);
        struct state *states[DATADIR_SHARDS_MAX] = {};
        struct ending e = { .states = states + 1, .io = io, .path = path, .warn = warn };
        int r;

        *ret = (struct transaction_sums){};
        r = info ? datadir_read(io, path, info) : -ENOMEM;
        if (r < 0 || info->n_shards == 0 || info->shards[0] != 0)
                return MIN(r, 0);
        r = recover_load_state(io, path, 0, states);
        if (r >= 0 && transaction_ids_are_used(states[0])) {
                e.metadata = states[0];
                e.saved = saved;
                e.numbers = info->shards + 1;
                e.n = info->n_shards - 1;
                if (has_other_nodes(states[0], info->identity.node_id))
                        r = -EREMOTE;
                for (size_t i = 1; i < info->n_shards && r >= 0; i++)
                        r = recover_load_state(io, path, info->shards[i], states + i);
                if (r >= 0)
                        r = end_all(&e, ret);
        }
        for (size_t i = 0; i < info->n_shards; i++)
                state_free(states[i]);
        return r;
}

/* ---- For salvage ---- */

int unapplied_add(struct unapplied *u, uint64_t first, uint64_t end) {
        if (first >= end)
                return 0;
        if (!grow(u->ranges, u->n_allocated, u->n + 1))
                return -ENOMEM;
        u->ranges[u->n++] = (struct offset_range){ first, end };
        return 0;
}

static int range_compare(const void *key, const void *range) {
        const struct offset_range *r = range;
        const uint64_t index = *(const uint64_t *) key;

        return (index >= r->end) - (index < r->first);
}

enum batch_outcome offline_batch_outcome(const struct state *s,
                                         const struct unapplied *u,
                                         uint64_t index,
                                         uint64_t partition_id,
                                         const struct batch_view *v) {
        if (batch_is_control(v))
                return BATCH_HIDDEN;
        if (!batch_is_transactional(v))
                return BATCH_VISIBLE;
        if (index > s->index ||
            (u->n > 0 && bsearch(&index, u->ranges, u->n, sizeof(*u->ranges), range_compare)))
                return BATCH_UNKNOWN;
        return transaction_batch_is_aborted(s, partition_id, v) ? BATCH_HIDDEN : BATCH_VISIBLE;
}

int offline_batch_commit(struct entry *e, unsigned i, uint8_t **copies, size_t *n_copied) {
        struct entry_slice *slice = e->slices + i;
        size_t n_bytes = slice->batch_bytes;
        struct batch_header *h;
        uint8_t *copy;

        if (!*copies) {
                for (unsigned k = i + 1; k < e->n_slices; k++)
                        n_bytes += e->slices[k].batch_bytes;
                *copies = mem_alloc(n_bytes);
        }
        if (!*copies)
                return -ENOMEM;

        copy = memcpy(*copies + *n_copied, slice->batch, slice->batch_bytes);
        h = (struct batch_header *) copy;
        h->attributes = be16_of(be16_get(h->attributes) & (uint16_t) ~BATCH_TRANSACTIONAL);
        h->crc = be32_of(
                crc32c(0, copy + BATCH_CHECKED_FROM, slice->batch_bytes - BATCH_CHECKED_FROM));
        slice->batch = copy;
        *n_copied += slice->batch_bytes;
        return 0;
}
