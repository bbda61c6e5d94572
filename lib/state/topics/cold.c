/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the operations of state/topics/cold.h, and answers queries about the catalog. */
#include "state/topics/cold.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/operation.h"
#include "state/state.h"

static int object_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct cold_object, by_id)->name.id);
}

static int garbage_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct cold_garbage, by_id)->name.id);
}

void cold_init(struct cold *c) {
        map_init(&c->objects, object_compare);
        map_init(&c->garbage, garbage_compare);
}

void cold_remove_garbage(struct cold *c, struct cold_garbage *g) {
        c->garbage_bytes -= g->n_bytes;
        c->n_changes++;
        map_remove(&c->garbage, &g->by_id);
        mem_free(g);
}

void cold_done(struct cold *c) {
        MAP_FOREACH(&c->objects, n) {
                map_remove(&c->objects, n);
                mem_free(CONTAINER_OF(n, struct cold_object, by_id));
        }
        MAP_FOREACH(&c->garbage, n)
                cold_remove_garbage(c, CONTAINER_OF(n, struct cold_garbage, by_id));
}

/* ---- Queries ---- */

bool partition_is_tiered(const struct partition *p) {
        return policy_is_tiered(&p->policy.policy);
}

uint64_t partition_upload_offset(const struct partition *p) {
        return MAX(p->cold.cold_offset, p->first_offset);
}

int64_t partition_waiting_ms(const struct partition *p) {
        return partition_is_tiered(p) && partition_upload_offset(p) < p->next_offset
                       ? MAX(p->cold.waiting_ms, INT64_C(1))
                       : 0;
}

size_t cold_extent_index(const struct partition *p, uint64_t offset) {
        size_t i = 0;

        for (size_t end = p->cold.n_extents; i < end;) {
                const size_t middle = i + (end - i) / 2;

                if (p->cold.extents[middle]->next_offset <= offset)
                        i = middle + 1;
                else
                        end = middle;
        }
        return i;
}

uint64_t partition_cold_bytes(const struct partition *p) {
        uint64_t n = 0;

        for (size_t i = cold_extent_index(p, p->first_offset); i < p->cold.n_extents; i++)
                n += p->cold.extents[i]->n_bytes;
        return n;
}

const struct cold_extent *
cold_find(const struct partition *p, uint64_t offset, enum pack_key what, uint64_t key) {
        for (size_t i = cold_extent_index(p, offset); i < p->cold.n_extents; i++) {
                const struct cold_extent *e = p->cold.extents[i];
                const struct pack_row summary = {
                        .next_offset = e->next_offset,
                        .append_time_ms = e->last_time_ms,
                        .max_timestamp_ms = e->max_timestamp_ms,
                };

                if (!pack_row_is_before(&summary, what, key))
                        return e;
        }
        return NULL;
}

struct pack_extent cold_extent_to_pack(const struct cold_extent *e) {
        return (struct pack_extent){
                .partition_id = e->partition_id,
                .first_offset = e->is_partial ? 0 : e->first_offset,
                .next_offset = e->is_partial ? OFFSET_MAX : e->next_offset,
                .first_row = e->first_row,
                .n_rows = e->n_rows,
                .n_bytes = e->n_bytes,
                .n_lost = e->has_lost,
                .last_time_ms = e->last_time_ms,
                .max_timestamp_ms = e->max_timestamp_ms,
                .max_expires_ms = e->max_expires_ms,
        };
}

/* Returns NULL if the partition has been dropped. */
static struct partition *partition_of(const struct state *s, const struct cold_extent *e) {
        return e->is_abandoned ? NULL : state_partition(s, e->partition_id);
}

bool cold_extent_is_live(const struct state *s, const struct cold_extent *e) {
        return !e->is_abandoned &&
               state_batch_fate(s,
                                e->partition_id,
                                e->first_offset,
                                e->next_offset - 1,
                                e->max_expires_ms < INT64_MAX ? e->max_expires_ms : 0) ==
                       BATCH_LIVE;
}

bool cold_extent_must_erase(const struct state *s, const struct cold_extent *e) {
        const struct partition *p = partition_of(s, e);

        if (e->has_moved || e->is_deleted)
                return false;
        return !p || e->is_partial || e->first_offset + e->n_first <= p->policy.purge_offset;
}

struct cold_object *cold_object(const struct state *s, uint64_t id) {
        struct map_node *n = map_find(&s->cold.objects, &id);

        return n ? CONTAINER_OF(n, struct cold_object, by_id) : NULL;
}

struct cold_garbage *cold_garbage(const struct state *s, uint64_t id) {
        struct map_node *n = map_find(&s->cold.garbage, &id);

        return n ? CONTAINER_OF(n, struct cold_garbage, by_id) : NULL;
}

uint64_t cold_catalog_size(const struct state *s) {
        if (BUG(CATALOG_MISCOUNT))
                return s->cold.n_extents * 50;
        return MAX(s->cold.n_extents, (uint64_t) s->cold.garbage.n_nodes);
}

/* ---- Changes to partitions ---- */

void cold_on_batch(struct partition *p, int64_t time_ms) {
        if (partition_is_tiered(p) && partition_waiting_ms(p) == 0)
                p->cold.waiting_ms = time_ms;
}

void cold_on_policy(struct state *s, struct partition *p, bool was_tiered) {
        if (was_tiered || !partition_is_tiered(p))
                return;
        s->cold.is_used = true;
        p->cold.waiting_ms = s->time_ms;
}

/* I6 */
void cold_on_purge(struct state *s, const struct partition *p) {
        if (p->cold.cold_offset == 0 && p->cold.waiting_ms == 0 && !partition_is_tiered(p))
                return;

        s->cold.erased_ms = MAX(s->time_ms, INT64_C(1));
        s->cold.n_changes++;
        if (p->cold.is_leaving) /* I7. Orphans still go at once, because no other shard would erase them. */
                return;
        MAP_FOREACH(&s->cold.garbage, n) {
                struct cold_garbage *g = CONTAINER_OF(n, struct cold_garbage, by_id);

                if (g->first_partition <= p->id && p->id <= g->last_partition)
                        g->due_ms = 0;
        }
}

void cold_on_partition_gone(struct state *s, struct partition *p) {
        if (!p->cold.is_deleted)
                cold_on_purge(s, p);
        for (size_t i = 0; i < p->cold.n_extents; i++) {
                struct cold_extent *e = p->cold.extents[i];

                e->is_deleted = p->cold.is_deleted && !cold_extent_must_erase(s, e);
                e->is_abandoned = true;
        }
        mem_free(p->cold.extents);
}

int cold_apply_delete(struct state *s, struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);

        if (p)
                p->cold.is_deleted = true;
        return state_apply_drop(s, op);
}

/* ---- The catalog ---- */

static int link_extent(struct partition *p, struct cold_extent *e) {
        struct partition_cold *pc = &p->cold;
        const size_t at = cold_extent_index(p, e->first_offset);

        if (e->next_offset > pc->cold_offset ||
            (at < pc->n_extents && pc->extents[at]->first_offset < e->next_offset))
                return -EBADMSG; /* I3 */
        if (!grow(pc->extents, pc->n_allocated, pc->n_extents + 1))
                return -ENOMEM;

        memmove(pc->extents + at + 1,
                pc->extents + at,
                (pc->n_extents++ - at) * sizeof(struct cold_extent *));
        pc->extents[at] = e;
        return 0;
}

static void unlink_extent(struct partition *p, struct cold_extent *e) {
        const size_t at = cold_extent_index(p, e->first_offset);

        assert(p->cold.extents[at] == e);
        memmove(p->cold.extents + at,
                p->cold.extents + at + 1,
                (--p->cold.n_extents - at) * sizeof(struct cold_extent *));
        e->is_abandoned = true;
}

void cold_extent_set_range(struct cold_extent *e, uint64_t first, uint64_t next) {
        const uint64_t row_end = MIN(MAX(e->first_offset + e->n_first, first + 1), next);

        e->is_partial |= first > e->first_offset || next < e->next_offset;
        e->n_first = (uint32_t) MIN(row_end - first, (uint64_t) UINT32_MAX);
        e->first_offset = first;
        e->next_offset = next;
}

int cold_insert(struct state *s, struct cold_object *o) {
        (void) map_insert(&s->cold.objects, &o->name.id, &o->by_id, NULL);
        s->cold.n_extents += o->info.n_extents;
        s->cold.object_bytes += pack_file_bytes(&o->info);
        s->cold.n_changes++;

        for (struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++) {
                struct partition *p = partition_of(s, e);
                const int r = p ? link_extent(p, e) : 0;

                if (r < 0)
                        return r;
                e->is_abandoned = !p;
        }
        return 0;
}

int cold_insert_garbage(struct state *s, const struct cold_garbage *g) {
        struct cold_garbage *copy = mem_dup(g, sizeof(*g));

        if (!copy)
                return -ENOMEM;

        (void) map_insert(&s->cold.garbage, &copy->name.id, &copy->by_id, NULL);
        s->cold.garbage_bytes += copy->n_bytes;
        s->cold.n_changes++;
        return 0;
}

void cold_remove(struct state *s, struct cold_object *o) {
        for (struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++)
                if (partition_of(s, e))
                        unlink_extent(partition_of(s, e), e);
        s->cold.n_extents -= o->info.n_extents;
        s->cold.object_bytes -= pack_file_bytes(&o->info);
        map_remove(&s->cold.objects, &o->by_id);
        mem_free(o);
}

/* Moves a listed object to the garbage. Return: 0; -ENOMEM. */
static int discard(struct state *s, struct cold_object *o, int64_t due_ms) {
        struct cold_garbage g = {
                .name = o->name,
                .n_bytes = pack_file_bytes(&o->info),
                .index = s->index,
                .due_ms = due_ms,
                .first_partition = o->extents[0].partition_id,
                .last_partition = o->extents[o->info.n_extents - 1].partition_id,
        };

        for (struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++)
                if (cold_extent_must_erase(s, e))
                        g.due_ms = 0; /* I6 */
        cold_remove(s, o);
        return cold_insert_garbage(s, &g);
}

/* ---- Operations ---- */

static bool is_known(const struct state *s, uint64_t id) {
        return cold_object(s, id) || cold_garbage(s, id);
}

/* I4 */
static bool may_list(const struct state *s, const struct cold_object *o) {
        return o->name.term == s->term && !is_known(s, o->name.id);
}

/* Whether the cold offset may move over the offsets from @from up to @to (I1, I2). */
static bool continues(const struct partition *p, uint64_t from, uint64_t to) {
        return from <= partition_upload_offset(p) && to > p->cold.cold_offset &&
               to <= partition_stable_offset(p);
}

static int apply_add(struct state *s, struct cold_operation *op) {
        const struct cold_object *o = op->objects[0];
        const struct cold_extent *const end = o->extents + o->info.n_extents;

        if (!may_list(s, o))
                return 0;
        for (const struct cold_extent *e = o->extents; e < end; e++) {
                const struct partition *p = partition_of(s, e);

                if (p && (e->first_offset < p->cold.cold_offset ||
                          !continues(p, e->first_offset, e->next_offset)))
                        return 0;
        }

        for (const struct cold_extent *e = o->extents; e < end; e++) {
                struct partition *p = partition_of(s, e);

                if (p) {
                        p->cold.cold_offset = e->next_offset;
                        p->cold.waiting_ms = MAX(p->cold.waiting_ms, e->last_time_ms);
                }
        }
        return cold_insert(s, TAKE_PTR(op->objects[0]));
}

static bool is_replaced(const struct cold_operation *op, const struct cold_object *o) {
        for (size_t i = 0; i < op->n_ids; i++)
                if (op->ids[i] == o->name.id)
                        return true;
        return false;
}

/* Whether the extent overlaps only extents that the operation removes (I3). */
static bool
fits(const struct state *s, const struct cold_operation *op, const struct cold_extent *e) {
        const struct partition *p = partition_of(s, e);

        if (!p)
                return true;
        for (size_t i = cold_extent_index(p, e->first_offset);
             i < p->cold.n_extents && p->cold.extents[i]->first_offset < e->next_offset;
             i++)
                if (!is_replaced(op, p->cold.extents[i]->object))
                        return false;
        return e->next_offset <= p->cold.cold_offset;
}

static int apply_replace(struct state *s, struct cold_operation *op) {
        int r = 0;

        for (size_t i = 0; i < op->n_ids; i++)
                if (!cold_object(s, op->ids[i]))
                        return 0;
        for (size_t i = 0; i < op->n_objects; i++) {
                if (!may_list(s, op->objects[i]))
                        return 0;
                for (uint32_t k = 0; k < op->objects[i]->info.n_extents; k++)
                        if (!fits(s, op, op->objects[i]->extents + k))
                                return 0;
        }

        for (size_t i = 0; r >= 0 && i < op->n_ids; i++)
                r = discard(s, cold_object(s, op->ids[i]), op->due_ms);
        for (size_t i = 0; r >= 0 && i < op->n_objects; i++)
                r = cold_insert(s, TAKE_PTR(op->objects[i]));
        return r;
}

static void make_room(struct partition *p, const struct cold_extent *e) {
        size_t i;

        while ((i = cold_extent_index(p, e->first_offset)) < p->cold.n_extents &&
               p->cold.extents[i]->first_offset < e->next_offset) {
                struct cold_extent *old = p->cold.extents[i];

                if (old->first_offset < e->first_offset)
                        cold_extent_set_range(old, old->first_offset, e->first_offset);
                else
                        unlink_extent(p, old);
        }
}

static int apply_link(struct state *s, struct cold_operation *op) {
        const struct cold_object *o = op->objects[0];
        const struct cold_extent *const end = o->extents + o->info.n_extents;
        struct cold_object *listed = cold_object(s, o->name.id);

        for (const struct cold_extent *e = o->extents; e < end; e++)
                if (partition_of(s, e) && e->next_offset > partition_of(s, e)->cold.cold_offset)
                        return 0; /* I3 */

        if (listed && discard(s, listed, /* due_ms= */ 0) < 0)
                return -ENOMEM;
        if (cold_garbage(s, o->name.id))
                cold_remove_garbage(&s->cold, cold_garbage(s, o->name.id));
        for (const struct cold_extent *e = o->extents; e < end; e++)
                if (partition_of(s, e))
                        make_room(partition_of(s, e), e);
        return cold_insert(s, TAKE_PTR(op->objects[0]));
}

static int apply_drop(struct state *s, const struct cold_operation *op) {
        struct cold_object *o = cold_object(s, op->id);

        for (uint32_t i = 0; o && i < o->info.n_extents; i++)
                if (cold_extent_is_live(s, o->extents + i))
                        return 0; /* I5 */
        return o ? discard(s, o, op->due_ms) : 0;
}

static int apply_orphan(struct state *s, const struct cold_operation *op) {
        if (is_known(s, op->name.id))
                return 0;

        return cold_insert_garbage(s,
                                   &(struct cold_garbage){ .name = op->name,
                                                           .n_bytes = op->n_bytes,
                                                           .index = s->index,
                                                           .due_ms = op->due_ms,
                                                           .last_partition = UINT64_MAX });
}

static void apply_offset(struct state *s, const struct cold_operation *op) {
        struct partition *p = state_partition(s, op->id);

        if (!p)
                return;
        if (op->kind == COLD_OP_SKIP) {
                if (continues(p, op->from, op->to))
                        p->cold.cold_offset = op->to;
        } else if (op->to > p->cold.local_offset && op->to <= p->cold.cold_offset) { /* I2 */
                p->cold.local_offset = op->to;
                s->policies.n_deletions++; /* the cleaner has work */
        }
}

int cold_apply(struct state *s, struct byte_reader *b) {
        _cleanup_(cold_operation_done) struct cold_operation op = { 0 };
        int r;

        r = cold_operation_decode(b, &op);
        if (r < 0)
                return r;

        /* A shard without tiered partitions logs claims too. */
        s->cold.is_used |= op.kind != COLD_OP_CLAIM && op.kind != COLD_OP_ADVANCE;
        switch (op.kind) {
        case COLD_OP_CLAIM:
        case COLD_OP_ADVANCE:
                if (op.id == s->cold.claim.number + 1 ||
                    (op.kind == COLD_OP_ADVANCE && op.id > s->cold.claim.number &&
                     op.id <= INT64_MAX / 2))
                        s->cold.claim = (struct cold_claim){ op.id, op.token, s->cold.claim.token };
                return 0;
        case COLD_OP_FLUSH:
                s->cold.n_flushes++;
                return 0;
        case COLD_OP_FLUSHED:
                s->cold.n_flushes -= MIN(op.id, s->cold.n_flushes);
                return 0;
        case COLD_OP_ADD:
                return apply_add(s, &op);
        case COLD_OP_REPLACE:
                return apply_replace(s, &op);
        case COLD_OP_LINK:
                return apply_link(s, &op);
        case COLD_OP_DROP:
                return apply_drop(s, &op);
        case COLD_OP_ORPHAN:
                return apply_orphan(s, &op);
        case COLD_OP_FORGET:
                if (cold_garbage(s, op.id))
                        cold_remove_garbage(&s->cold, cold_garbage(s, op.id));
                return 0;
        case COLD_OP_LOSE:
                if (cold_object(s, op.id))
                        cold_object(s, op.id)->is_lost = true;
                s->cold.n_changes++;
                return 0;
        default:
                apply_offset(s, &op);
                return 0;
        }
}
