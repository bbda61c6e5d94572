/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of moved.h. */
#include "state/topics/moved.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "state/operation.h"

/* Also for struct forward and struct held_partition, which begin with an id. */
static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

static struct forward *forward_find(const struct moved *m, uint64_t id) {
        return m->n_forwards == 0
                       ? NULL
                       : bsearch(&id, m->forwards, m->n_forwards, sizeof(*m->forwards), id_compare);
}

uint64_t moved_to(const struct state *s, uint64_t partition_id) {
        const struct forward *f = forward_find(&s->moved, partition_id);

        return f ? f->shard : 0;
}

const struct held_partition *seed_find(const struct seed *seed, uint64_t partition_id) {
        return bsearch(&partition_id, seed->held, seed->n_held, sizeof(seed->held[0]), id_compare);
}

const struct held_partition *moved_held(const struct state *s, uint64_t partition_id) {
        return s->moved.seed ? seed_find(s->moved.seed, partition_id) : NULL;
}

bool moved_has_open_transaction(const struct state *s, const uint64_t *ids, size_t n) {
        if (n == 0 || BUG(SPLIT_IN_TRANSACTION))
                return false;

        LIST_FOREACH(&s->transactions.open_writers, w, struct transaction_writer, link) {
                LIST_FOREACH(&w->ranges, x, struct open_range, of_writer)
                        if (bsearch(&x->partition->id, ids, n, sizeof(*ids), id_compare))
                                return true;
                LIST_FOREACH(&w->offsets, x, struct pending_offset, of_writer)
                        if (bsearch(&x->partition_id, ids, n, sizeof(*ids), id_compare))
                                return true;
        }
        return false;
}

void moved_on_partition_deleted(struct moved *m, uint64_t partition_id) {
        struct forward *f = forward_find(m, partition_id);

        if (f)
                memmove(f, f + 1, (size_t) (m->forwards + --m->n_forwards - f) * sizeof(*f));
}

void moved_done(struct moved *m) {
        seed_free(m->seed);
        mem_free(m->forwards);
        *m = (struct moved){};
}

/* ---- The seed ---- */

static size_t seed_size(size_t n_held) {
        return sizeof(struct seed) + n_held * sizeof(struct held_partition);
}

struct seed *seed_free(struct seed *seed) {
        if (seed)
                mem_free(seed->state);
        return mem_free(seed);
}

struct seed *seed_copy(const struct seed *seed) {
        struct seed *copy = mem_dup(seed, seed_size(seed->n_held));

        if (!copy)
                return NULL;
        copy->state = mem_dup(seed->state, seed->state_bytes);
        return copy->state ? copy : seed_free(copy);
}

static bool goes(const void *seed, uint64_t partition_id) {
        return seed_find(seed, partition_id);
}

/* Returns the lowest id above @after that has a partition or a committed offset, or 0. */
static uint64_t next_id(const struct state *s, uint64_t after) {
        const uint64_t from = after + 1;
        const struct map_node *p = map_find_ge(&s->partitions, &from);
        const struct map_node *q = state_position_from(s, from, "");
        const uint64_t a = p ? CONTAINER_OF(p, struct partition, by_id)->id : 0;
        const uint64_t b = q ? CONTAINER_OF(q, struct position, by_key)->partition_id : 0;

        if (after == UINT64_MAX)
                return 0;
        return a == 0 || b == 0 ? a + b : MIN(a, b);
}

/* Reduces a state that has the partitions of both shards to those of one. */
static void take_side(struct state *s, const struct seed *seed, bool is_child) {
        if (!BUG(SPLIT_WHOLE_LIMIT))
                group_pools_divide(&s->groups, is_child, goes, seed);
        cold_on_split(s, seed, is_child);
        for (uint64_t id = next_id(s, PARTITION_OUTCOMES); id != 0; id = next_id(s, id))
                if (goes(seed, id) != is_child)
                        state_drop_partition(s, id);
}

int seed_grow(const struct seed *seed, struct state **ret) {
        _cleanup_(state_freep) struct state *s = NULL;
        uint64_t split_id;
        int r;

        r = state_new(&s);
        if (r >= 0)
                r = state_decode(s, seed->state, seed->state_bytes);
        if (r < 0)
                return r;
        s->index = seed->index;
        s->term = seed->term;
        s->time_ms = seed->time_ms;

        take_side(s, seed, /* is_child= */ true);
        transactions_on_birth(s);
        if (BUG(SPLIT_FORGETS))
                state_forget_producers(s);

        split_id = s->moved.split_id;
        moved_done(&s->moved);
        s->moved = (struct moved){ .split_id = split_id,
                                   .origin = seed->parent,
                                   .origin_index = seed->index };
        *ret = TAKE_PTR(s);
        return 0;
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum split_op op, uint64_t number) {
        byte_writer_u8(w, ADMIN_SPLIT);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_uleb(w, number);
}

static void write_move(struct byte_writer *w,
                       enum split_op op,
                       uint64_t split_id,
                       uint64_t parent,
                       uint64_t child,
                       const uint64_t *ids,
                       size_t n) {
        write_op(w, op, split_id);
        byte_writer_uleb(w, parent);
        byte_writer_uleb(w, child);
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++)
                byte_writer_uleb(w, ids[i]);
}

void moved_write_divide(struct byte_writer *w,
                        uint64_t split_id,
                        uint64_t parent,
                        uint64_t child,
                        const uint64_t *ids,
                        size_t n) {
        write_move(w, SPLIT_OP_DIVIDE, split_id, parent, child, ids, n);
}

void moved_write_yield(struct byte_writer *w,
                       uint64_t split_id,
                       uint64_t shard,
                       uint64_t to,
                       const uint64_t *ids,
                       size_t n) {
        write_move(w, SPLIT_OP_YIELD, split_id, shard, to, ids, n);
}

void moved_write_decline(struct byte_writer *w, uint64_t split_id) {
        write_op(w, SPLIT_OP_DECLINE, split_id);
}

void moved_write_release(struct byte_writer *w, uint64_t child) {
        write_op(w, SPLIT_OP_RELEASE, child);
}

/* I1 */
static bool is_next(const struct moved *m, uint64_t split_id) {
        return split_id > m->split_id && !m->seed;
}

static int add_forwards(struct moved *m, const struct seed *seed) {
        struct forward *all = new (struct forward, m->n_forwards + seed->n_held + 1);

        if (!all)
                return -ENOMEM;
        for (size_t i = 0; i < m->n_forwards; i++)
                all[i] = m->forwards[i];
        for (size_t i = 0; i < seed->n_held; i++)
                all[m->n_forwards++] = (struct forward){ seed->held[i].id, seed->child };
        qsort(all, m->n_forwards, sizeof(*all), id_compare);
        mem_free(m->forwards);
        m->forwards = all;
        return 0;
}

/* Returns a seed without a state, or NULL without memory. */
static struct seed *seed_describe(
        const struct state *s, uint64_t parent, uint64_t child, const uint64_t *ids, size_t n) {
        struct seed *seed = mem_alloc0(seed_size(n));

        if (!seed)
                return NULL;
        seed->n_held = n;
        seed->parent = parent;
        seed->child = child;
        seed->index = s->index;
        seed->term = s->term;
        seed->time_ms = s->time_ms;
        for (size_t i = 0; i < n; i++) {
                const struct partition *p = state_partition(s, ids[i]);

                seed->held[i] = (struct held_partition){ ids[i], p ? p->first_offset : 0 };
        }
        return seed;
}

int seed_new(const struct state *s,
             uint64_t parent,
             uint64_t child,
             const uint64_t *ids,
             size_t n,
             struct seed **ret) {
        _cleanup_(seed_freep) struct seed *seed = seed_describe(s, parent, child, ids, n);
        struct byte_writer w = {};
        int r;

        if (!seed)
                return -ENOMEM;
        r = state_encode(s, &w);
        seed->state = w.data;
        seed->state_bytes = w.size;
        if (r >= 0)
                *ret = TAKE_PTR(seed);
        return r;
}

static int divide(struct state *s, struct operation *op, const uint64_t *ids) {
        _cleanup_(seed_freep) struct seed *seed = NULL;
        int r;

        (void) policies_enable(s, op); /* both shards need their cleaners */
        s->moved.split_id = op->id;
        s->moved.has_declined = false;
        r = seed_new(s, op->shard, op->number, ids, op->n, &seed);
        if (r >= 0)
                r = add_forwards(&s->moved, seed);
        if (r < 0)
                return r;

        take_side(s, seed, /* is_child= */ false);
        s->moved.seed = TAKE_PTR(seed);
        return 0;
}

int moved_apply_yield(struct state *s, struct operation *op) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, op->n + 1);
        _cleanup_(seed_freep) struct seed *seed = NULL;

        if (!ids)
                return -ENOMEM;
        if (op->id == 0 || op->shard == 0 || op->shard > SHARD_NUMBER_MAX ||
            op->number > SHARD_NUMBER_MAX || (op->n > 0 && op->number == 0))
                return -EBADMSG;
        for (size_t i = 0; i < op->n; i++) {
                ids[i] = byte_reader_uleb(&op->items);
                if (ids[i] <= (i > 0 ? ids[i - 1] : PARTITION_OUTCOMES) || moved_to(s, ids[i]) != 0)
                        return -EBADMSG;
        }
        seed = seed_describe(s, op->shard, op->number, ids, op->n);
        if (!seed || add_forwards(&s->moved, seed) < 0)
                return -ENOMEM;

        (void) policies_enable(s, op);
        take_side(s, seed, /* is_child= */ false);
        s->moved.seed = seed_free(s->moved.seed);
        s->moved.split_id = op->id;
        s->policies.n_deletions++;
        s->policies.n_erasures++;
        return 0;
}

int moved_apply_divide(struct state *s, struct operation *op) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, op->n + 1);
        bool has_moved = false;

        if (!ids)
                return -ENOMEM;
        if (op->shard == 0 || op->number <= op->shard || op->number > SHARD_NUMBER_MAX)
                return -EBADMSG;
        for (size_t i = 0; i < op->n; i++) {
                ids[i] = byte_reader_uleb(&op->items);
                if (ids[i] <= (i > 0 ? ids[i - 1] : PARTITION_OUTCOMES))
                        return -EBADMSG;
                has_moved |= moved_to(s, ids[i]) != 0;
        }

        if (!is_next(&s->moved, op->id) || moved_has_open_transaction(s, ids, op->n)) /* I2 */
                return 0;
        return has_moved ? moved_apply_decline(s, op) : divide(s, op, ids); /* I5 */
}

int moved_apply_decline(struct state *s, struct operation *op) {
        if (is_next(&s->moved, op->id)) {
                s->moved.split_id = op->id;
                s->moved.has_declined = true;
        }
        return 0;
}

int moved_apply_release(struct state *s, struct operation *op) {
        if (!s->moved.seed || s->moved.seed->child != op->number)
                return 0;

        s->moved.seed = seed_free(s->moved.seed);
        s->policies.n_deletions++;
        s->policies.n_erasures++;
        return 0;
}

/* ---- Checkpoints ---- */

bool moved_is_used(const struct state *s) {
        return s->moved.split_id > 0;
}

static void seed_encode(const struct seed *seed, struct byte_writer *w) {
        byte_writer_uleb(w, seed->n_held);
        for (size_t i = 0; i < seed->n_held; i++) {
                byte_writer_uleb(w, seed->held[i].id);
                byte_writer_uleb(w, seed->held[i].first_offset);
        }
        byte_writer_uleb(w, seed->parent);
        byte_writer_uleb(w, seed->child);
        byte_writer_uleb(w, seed->index);
        byte_writer_uleb(w, seed->term);
        byte_writer_le64(w, (uint64_t) seed->time_ms);
        byte_writer_blob(w, seed->state, seed->state_bytes);
}

void moved_encode(const struct state *s, struct byte_writer *w) {
        const struct moved *m = &s->moved;

        byte_writer_uleb(w, m->split_id);
        byte_writer_u8(w, m->has_declined);
        byte_writer_uleb(w, m->origin);
        byte_writer_uleb(w, m->origin_index);
        byte_writer_uleb(w, m->n_forwards);
        for (size_t i = 0; i < m->n_forwards; i++) {
                byte_writer_uleb(w, m->forwards[i].partition_id);
                byte_writer_uleb(w, m->forwards[i].shard);
        }
        if (m->seed)
                seed_encode(m->seed, w);
}

static int seed_decode(struct byte_reader *b, struct seed **ret) {
        _cleanup_(seed_freep) struct seed *seed = NULL;
        const uint64_t n = byte_reader_uleb(b);
        const uint8_t *state;

        if (n > byte_reader_left(b))
                return -EBADMSG;
        seed = mem_alloc0(seed_size(n));
        if (!seed)
                return -ENOMEM;
        seed->n_held = n;
        for (struct held_partition *h = seed->held; h < seed->held + n; h++) {
                h->id = byte_reader_uleb(b);
                h->first_offset = byte_reader_uleb(b);
                if (h->id <= (h > seed->held ? h[-1].id : PARTITION_OUTCOMES))
                        return -EBADMSG;
        }
        seed->parent = byte_reader_uleb(b);
        seed->child = byte_reader_uleb(b);
        seed->index = byte_reader_uleb(b);
        seed->term = byte_reader_uleb(b);
        seed->time_ms = (int64_t) byte_reader_le64(b);
        state = byte_reader_blob(b, &seed->state_bytes);
        if (b->failed || seed->state_bytes == 0 || seed->parent == 0 ||
            seed->child <= seed->parent || seed->child > SHARD_NUMBER_MAX)
                return -EBADMSG;

        seed->state = mem_dup(state, seed->state_bytes);
        if (!seed->state)
                return -ENOMEM;
        *ret = TAKE_PTR(seed);
        return 0;
}

int moved_decode(struct state *s, struct byte_reader *b) {
        struct moved *m = &s->moved;
        uint8_t has_declined;
        uint64_t n;

        m->split_id = byte_reader_uleb(b);
        has_declined = byte_reader_u8(b);
        m->has_declined = has_declined != 0;
        m->origin = byte_reader_uleb(b);
        m->origin_index = byte_reader_uleb(b);
        n = byte_reader_uleb(b);
        if (has_declined > 1 || m->origin > SHARD_NUMBER_MAX || n > byte_reader_left(b))
                return -EBADMSG;
        m->forwards = new (struct forward, n + 1);
        if (!m->forwards)
                return -ENOMEM;
        for (struct forward *f = m->forwards; m->n_forwards < n; m->n_forwards++, f++) {
                f->partition_id = byte_reader_uleb(b);
                f->shard = byte_reader_uleb(b);
                if (f->partition_id <= (f > m->forwards ? f[-1].partition_id : 0) ||
                    f->shard == 0 || f->shard > SHARD_NUMBER_MAX)
                        return -EBADMSG;
        }
        return byte_reader_left(b) > 0 ? seed_decode(b, &m->seed) : 0;
}
