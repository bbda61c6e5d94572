/* SPDX-License-Identifier: Apache-2.0 */
/* The keys, the operations and the checkpoint section of state/topics/cold.h. */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "state/topics/cold.h"
#include "state/state.h"

#define DIGITS 20u
#define EXTENT_HAS_LOST 1u
#define EXTENT_IS_ABANDONED 2u
#define EXTENT_IS_PARTIAL 4u
#define EXTENT_IS_DELETED 8u
/* Each of the ten fields of an extent takes at least one byte. */
#define EXTENT_BYTES_MIN 10u

/* ---- Keys ---- */

char *
cold_prefix(char key[static COLD_KEY_MAX], const uint8_t cluster_id[static 16], uint64_t shard) {
        char id[FORMAT_MAX];

        (void) snprintf(key,
                        COLD_KEY_MAX,
                        "%s/%" PRIu32 "/",
                        format_id128(id, cluster_id),
                        (uint32_t) shard);
        return key;
}

char *cold_object_key(char key[static COLD_KEY_MAX], const struct cold_name *name, uint64_t shard) {
        const size_t n = strlen(cold_prefix(key, name->cluster_id, name->shard ?: shard));

        (void) snprintf(key + n,
                        COLD_KEY_MAX - n,
                        "%020" PRIu64 "-%020" PRIu64 PACK_SUFFIX,
                        name->term,
                        name->id);
        return key;
}

static bool parse_digits(const char *text, uint64_t *ret) {
        *ret = 0;
        for (unsigned i = 0; i < DIGITS; i++)
                if (text[i] < '0' || text[i] > '9' || __builtin_mul_overflow(*ret, 10u, ret) ||
                    __builtin_add_overflow(*ret, (unsigned) (text[i] - '0'), ret))
                        return false;
        return true;
}

bool cold_object_name_parse(const char *name, uint64_t *ret_term, uint64_t *ret_id) {
        return parse_digits(name, ret_term) && name[DIGITS] == '-' &&
               parse_digits(name + DIGITS + 1, ret_id) &&
               streq(name + DIGITS + 1 + DIGITS, PACK_SUFFIX);
}

/* ---- Objects ---- */

static struct cold_object *object_new(const struct cold_name *name, const struct pack_info *info) {
        struct cold_object *o = mem_alloc(sizeof(*o) + info->n_extents * sizeof(o->extents[0]));

        if (o)
                *o = (struct cold_object){ .name = *name, .info = *info };
        return o;
}

struct cold_object *cold_object_new(const struct cold_name *name, const struct pack *pack) {
        struct cold_object *o = object_new(name, &pack->info);

        assert(name->id == pack->info.id && pack->n_extents == pack->info.n_extents);

        for (size_t i = 0; o && i < pack->n_extents; i++) {
                const struct pack_extent *e = pack->extents + i;

                o->extents[i] = (struct cold_extent){
                        .object = o,
                        .partition_id = e->partition_id,
                        .first_offset = e->first_offset,
                        .next_offset = e->next_offset,
                        .last_time_ms = e->last_time_ms,
                        .max_timestamp_ms = e->max_timestamp_ms,
                        .max_expires_ms = e->max_expires_ms,
                        .first_row = e->first_row,
                        .n_rows = e->n_rows,
                        .pos = i > 0 ? o->extents[i - 1].pos + o->extents[i - 1].n_bytes : 0,
                        .n_bytes = e->n_bytes,
                        .n_first = 1,
                        .has_lost = e->n_lost > 0,
                };
        }
        return o;
}

struct cold_object *cold_object_copy(const struct cold_object *o) {
        struct cold_object *copy =
                mem_dup(o, sizeof(*o) + o->info.n_extents * sizeof(o->extents[0]));

        for (uint32_t i = 0; copy && i < o->info.n_extents; i++)
                copy->extents[i].object = copy;
        return copy;
}

static uint64_t read_bounded(struct byte_reader *b, uint64_t min, uint64_t max) {
        const uint64_t x = byte_reader_uleb(b);

        if (x >= min && x <= max)
                return x;
        b->failed = true;
        return min;
}

static int64_t read_time(struct byte_reader *b) {
        return (int64_t) read_bounded(b, 0, INT64_MAX);
}

static void write_time(struct byte_writer *w, int64_t ms) {
        byte_writer_uleb(w, (uint64_t) MAX(ms, INT64_C(0)));
}

static void name_encode(const struct cold_name *name, struct byte_writer *w) {
        byte_writer_bytes(w, name->cluster_id, sizeof(name->cluster_id));
        byte_writer_uleb(w, name->term);
        byte_writer_le64(w, name->id);
}

static void name_decode(struct byte_reader *b, struct cold_name *ret) {
        for (size_t i = 0; i < sizeof(ret->cluster_id); i++)
                ret->cluster_id[i] = byte_reader_u8(b);
        ret->term = byte_reader_uleb(b);
        ret->id = byte_reader_le64(b);
        ret->shard = 0;
}

static void object_encode(const struct cold_object *o, struct byte_writer *w) {
        uint64_t previous = 0;

        name_encode(&o->name, w);
        pack_info_encode(&o->info, w);
        for (const struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++) {
                byte_writer_uleb(w, e->partition_id - previous);
                byte_writer_uleb(w, e->first_offset);
                byte_writer_uleb(w, e->next_offset - e->first_offset);
                byte_writer_uleb(w, e->n_first);
                byte_writer_uleb(w, e->n_rows);
                byte_writer_uleb(w, e->n_bytes);
                write_time(w, e->last_time_ms);
                byte_writer_uleb(w, (uint64_t) MAX(e->max_timestamp_ms, INT64_C(-1)) + 1);
                write_time(w, e->max_expires_ms < INT64_MAX ? e->max_expires_ms : 0);
                byte_writer_u8(w,
                               (e->has_lost ? EXTENT_HAS_LOST : 0) |
                                       (e->is_abandoned ? EXTENT_IS_ABANDONED : 0) |
                                       (e->is_partial ? EXTENT_IS_PARTIAL : 0) |
                                       (e->is_deleted ? EXTENT_IS_DELETED : 0));
                previous = e->partition_id;
        }
}

/* @before: the previous extent of the object, or zeroes. */
static struct cold_extent
extent_decode(struct byte_reader *b, struct cold_object *o, const struct cold_extent *before) {
        struct cold_extent e = {
                .object = o,
                .first_row = before->first_row + before->n_rows,
                .pos = before->pos + before->n_bytes,
        };
        uint64_t flags;

        e.partition_id =
                before->partition_id + read_bounded(b, 1, UINT64_MAX - before->partition_id);
        e.first_offset = read_bounded(b, 0, OFFSET_MAX - 1);
        e.next_offset = e.first_offset + read_bounded(b, 1, OFFSET_MAX - e.first_offset);
        e.n_first = (uint32_t) read_bounded(
                b, 1, MIN(e.next_offset - e.first_offset, (uint64_t) UINT32_MAX));
        e.n_rows = (uint32_t) read_bounded(b, 1, o->info.n_rows - e.first_row);
        e.n_bytes = (uint32_t) read_bounded(b, 0, o->info.data_bytes - e.pos);
        e.last_time_ms = read_time(b);
        e.max_timestamp_ms = (int64_t) (read_bounded(b, 0, (uint64_t) INT64_MAX + 1) - 1);
        e.max_expires_ms = read_time(b) ?: INT64_MAX;
        flags = read_bounded(b,
                             0,
                             EXTENT_HAS_LOST | EXTENT_IS_ABANDONED | EXTENT_IS_PARTIAL |
                                     EXTENT_IS_DELETED);
        e.has_lost = flags & EXTENT_HAS_LOST;
        e.is_abandoned = flags & EXTENT_IS_ABANDONED;
        e.is_partial = flags & EXTENT_IS_PARTIAL;
        e.is_deleted = flags & EXTENT_IS_DELETED;
        b->failed |= e.is_deleted && !e.is_abandoned;
        return e;
}

static int object_decode(struct byte_reader *b, struct cold_object **ret) {
        _cleanup_(mem_freep) struct cold_object *o = NULL;
        struct cold_extent e = { 0 };
        struct cold_name name;
        struct pack_info info;

        name_decode(b, &name);
        if (pack_info_decode(b, &info) < 0 || info.has_segment || info.slot.is_set ||
            info.id != name.id || info.n_extents > byte_reader_left(b) / EXTENT_BYTES_MIN)
                return -EBADMSG;
        o = object_new(&name, &info);
        if (!o)
                return -ENOMEM;

        for (uint32_t i = 0; i < info.n_extents && !b->failed; i++)
                e = o->extents[i] = extent_decode(b, o, &e);
        if (b->failed || e.first_row + e.n_rows != info.n_rows)
                return -EBADMSG;

        *ret = TAKE_PTR(o);
        return 0;
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum cold_op op) {
        byte_writer_u8(w, ADMIN_COLD);
        byte_writer_u8(w, (uint8_t) op);
}

void cold_write_add(struct byte_writer *w, const struct cold_object *o) {
        write_op(w, COLD_OP_ADD);
        object_encode(o, w);
}

void cold_write_skip(struct byte_writer *w, uint64_t partition_id, uint64_t from, uint64_t to) {
        write_op(w, COLD_OP_SKIP);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, from);
        byte_writer_uleb(w, to);
}

void cold_write_evict(struct byte_writer *w, uint64_t partition_id, uint64_t offset) {
        write_op(w, COLD_OP_EVICT);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, offset);
}

void cold_write_replace(struct byte_writer *w,
                        const uint64_t *ids,
                        size_t n_ids,
                        struct cold_object *const *objects,
                        size_t n_objects,
                        int64_t due_ms) {
        assert(n_ids <= COLD_REPLACE_MAX && n_objects <= COLD_REPLACE_MAX);

        write_op(w, COLD_OP_REPLACE);
        write_time(w, due_ms);
        byte_writer_uleb(w, n_ids);
        for (size_t i = 0; i < n_ids; i++)
                byte_writer_le64(w, ids[i]);
        byte_writer_uleb(w, n_objects);
        for (size_t i = 0; i < n_objects; i++)
                object_encode(objects[i], w);
}

void cold_write_drop(struct byte_writer *w, uint64_t id, int64_t due_ms) {
        write_op(w, COLD_OP_DROP);
        byte_writer_le64(w, id);
        write_time(w, due_ms);
}

void cold_write_orphan(struct byte_writer *w,
                       const struct cold_name *name,
                       uint64_t n_bytes,
                       int64_t due_ms) {
        write_op(w, COLD_OP_ORPHAN);
        name_encode(name, w);
        byte_writer_uleb(w, n_bytes);
        write_time(w, due_ms);
}

void cold_write_forget(struct byte_writer *w, uint64_t id) {
        write_op(w, COLD_OP_FORGET);
        byte_writer_le64(w, id);
}

void cold_write_lose(struct byte_writer *w, uint64_t id) {
        write_op(w, COLD_OP_LOSE);
        byte_writer_le64(w, id);
}

void cold_write_claim(struct byte_writer *w, uint64_t number, uint64_t token) {
        write_op(w, COLD_OP_CLAIM);
        byte_writer_uleb(w, number);
        byte_writer_le64(w, token);
}

void cold_write_advance(struct byte_writer *w, uint64_t number, uint64_t token) {
        write_op(w, COLD_OP_ADVANCE);
        byte_writer_uleb(w, number);
        byte_writer_le64(w, token);
}

void cold_write_link(struct byte_writer *w, const struct cold_object *o) {
        write_op(w, o->name.shard != 0 ? COLD_OP_LINK_SHARED : COLD_OP_LINK);
        object_encode(o, w);
        if (o->name.shard != 0)
                byte_writer_uleb(w, o->name.shard);
}

void cold_write_flush(struct byte_writer *w) {
        write_op(w, COLD_OP_FLUSH);
}

void cold_write_flushed(struct byte_writer *w, uint64_t n) {
        write_op(w, COLD_OP_FLUSHED);
        byte_writer_uleb(w, n);
}

void cold_operation_done(struct cold_operation *op) {
        for (size_t i = 0; i < op->n_objects; i++)
                op->objects[i] = mem_free(op->objects[i]);
}

static bool are_disjoint(const struct cold_object *a, const struct cold_object *b) {
        for (uint32_t i = 0, k = 0; i < a->info.n_extents && k < b->info.n_extents;) {
                const struct cold_extent *x = a->extents + i, *y = b->extents + k;

                if (x->partition_id == y->partition_id && x->first_offset < y->next_offset &&
                    y->first_offset < x->next_offset)
                        return false;
                i += x->partition_id <= y->partition_id;
                k += y->partition_id <= x->partition_id;
        }
        return a->name.id != b->name.id;
}

static int replace_decode(struct byte_reader *b, struct cold_operation *op) {
        op->due_ms = read_time(b);
        op->n_ids = read_bounded(b, 1, COLD_REPLACE_MAX);
        for (size_t i = 0; i < op->n_ids; i++) {
                op->ids[i] = byte_reader_le64(b);
                for (size_t k = 0; k < i; k++)
                        if (op->ids[k] == op->ids[i])
                                return -EBADMSG;
        }

        op->n_objects = read_bounded(b, 0, COLD_REPLACE_MAX);
        for (size_t i = 0; i < op->n_objects; i++) {
                const int r = object_decode(b, op->objects + i);

                if (r < 0)
                        return r;
                for (size_t k = 0; k < i; k++)
                        if (!are_disjoint(op->objects[k], op->objects[i]))
                                return -EBADMSG;
        }
        return byte_reader_result(b);
}

static int link_shared_decode(struct byte_reader *b, struct cold_operation *op) {
        const int r = object_decode(b, op->objects);

        if (r < 0)
                return r;
        op->kind = COLD_OP_LINK;
        op->n_objects = 1;
        op->objects[0]->name.shard = read_bounded(b, 1, SHARD_NUMBER_MAX);
        return byte_reader_result(b);
}

int cold_operation_decode(struct byte_reader *b, struct cold_operation *op) {
        op->kind = byte_reader_u8(b);
        if (op->kind == COLD_OP_LINK_SHARED)
                return link_shared_decode(b, op);

        switch (op->kind) {
        case COLD_OP_ADD:
        case COLD_OP_LINK:
                op->n_objects = 1;
                return object_decode(b, op->objects);
        case COLD_OP_SKIP:
        case COLD_OP_EVICT:
                op->id = read_bounded(b, 1, UINT64_MAX);
                op->from = op->kind == COLD_OP_SKIP ? byte_reader_uleb(b) : 0;
                op->to = byte_reader_uleb(b);
                break;
        case COLD_OP_REPLACE:
                return replace_decode(b, op);
        case COLD_OP_DROP:
        case COLD_OP_FORGET:
        case COLD_OP_LOSE:
                op->id = byte_reader_le64(b);
                op->due_ms = op->kind == COLD_OP_DROP ? read_time(b) : 0;
                break;
        case COLD_OP_ORPHAN:
                name_decode(b, &op->name);
                op->n_bytes = byte_reader_uleb(b);
                op->due_ms = read_time(b);
                break;
        case COLD_OP_CLAIM:
        case COLD_OP_ADVANCE:
                op->id = byte_reader_uleb(b);
                op->token = byte_reader_le64(b);
                break;
        case COLD_OP_FLUSH:
                break;
        case COLD_OP_FLUSHED:
                op->id = byte_reader_uleb(b);
                break;
        default:
                return op->kind == 0 ? -EBADMSG : -EPROTONOSUPPORT;
        }
        return byte_reader_result(b);
}

/* ---- The checkpoint sections ---- */

bool cold_is_used(const struct state *s) {
        return s->cold.is_used;
}

void cold_encode(const struct state *s, struct byte_writer *w) {
        write_time(w, s->cold.erased_ms);
        MAP_FOREACH(&s->topics, n)
                byte_writer_u8(w, CONTAINER_OF(n, struct topic, by_name)->policy.was_tiered);
        MAP_FOREACH(&s->partitions, n) {
                const struct partition_cold *pc = &CONTAINER_OF(n, struct partition, by_id)->cold;

                byte_writer_uleb(w, pc->cold_offset);
                byte_writer_uleb(w, pc->local_offset);
                write_time(w, pc->waiting_ms);
        }

        byte_writer_uleb(w, s->cold.objects.n_nodes);
        MAP_FOREACH(&s->cold.objects, n) {
                const struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                object_encode(o, w);
                byte_writer_u8(w, o->is_lost);
        }
        byte_writer_uleb(w, s->cold.garbage.n_nodes);
        MAP_FOREACH(&s->cold.garbage, n) {
                const struct cold_garbage *g = CONTAINER_OF(n, struct cold_garbage, by_id);

                name_encode(&g->name, w);
                byte_writer_uleb(w, g->n_bytes);
                byte_writer_uleb(w, g->index);
                write_time(w, g->due_ms);
                byte_writer_uleb(w, g->first_partition);
                byte_writer_uleb(w, g->last_partition);
        }
}

static int decode_objects(struct state *s, struct byte_reader *b) {
        uint64_t previous = 0;
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--) {
                _cleanup_(mem_freep) struct cold_object *o = NULL;

                r = object_decode(b, &o);
                if (r < 0)
                        return r;
                if (o->name.id <= previous)
                        return -EBADMSG;
                previous = o->name.id;
                o->is_lost = read_bounded(b, 0, 1);
                r = cold_insert(s, TAKE_PTR(o));
        }
        return r;
}

static int decode_garbage(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--) {
                struct cold_garbage g = { 0 };

                name_decode(b, &g.name);
                g.n_bytes = byte_reader_uleb(b);
                g.index = byte_reader_uleb(b);
                g.due_ms = read_time(b);
                g.first_partition = byte_reader_uleb(b);
                g.last_partition = byte_reader_uleb(b);
                if (b->failed || cold_object(s, g.name.id) || cold_garbage(s, g.name.id))
                        return -EBADMSG;
                r = cold_insert_garbage(s, &g);
        }
        return r;
}

int cold_decode(struct state *s, struct byte_reader *b) {
        s->cold.is_used = true;
        s->cold.erased_ms = read_time(b);
        MAP_FOREACH(&s->topics, n)
                CONTAINER_OF(n, struct topic, by_name)->policy.was_tiered |= read_bounded(b, 0, 1);
        MAP_FOREACH(&s->partitions, n) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                p->cold.cold_offset = read_bounded(b, 0, p->next_offset);
                p->cold.local_offset = read_bounded(b, 0, p->cold.cold_offset);
                p->cold.waiting_ms = read_time(b);
        }
        return decode_objects(s, b) ?: decode_garbage(s, b);
}

bool cold_claim_is_used(const struct state *s) {
        return s->cold.claim.number > 0;
}

void cold_claim_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->cold.claim.number);
        byte_writer_le64(w, s->cold.claim.token);
        byte_writer_le64(w, s->cold.claim.previous_token);
}

int cold_claim_decode(struct state *s, struct byte_reader *b) {
        s->cold.claim.number = read_bounded(b, 1, INT64_MAX);
        s->cold.claim.token = byte_reader_le64(b);
        s->cold.claim.previous_token = byte_reader_le64(b);
        return byte_reader_result(b);
}

bool cold_flushes_are_used(const struct state *s) {
        return s->cold.n_flushes > 0;
}

void cold_flushes_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->cold.n_flushes);
}

int cold_flushes_decode(struct state *s, struct byte_reader *b) {
        s->cold.n_flushes = byte_reader_uleb(b);
        return byte_reader_result(b);
}
