/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/starts.h"

#include "base/alloc.h"
#include "state/groups/settings/reserved.h"
#include "state/operation.h"

static struct group_start *start_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct group_start, by_key) : NULL;
}

static int start_compare(const void *key, const struct map_node *n) {
        const struct group_start *a = key, *b = CONTAINER_OF(n, struct group_start, by_key);

        return CMP(a->partition_id, b->partition_id) ?: strcmp(a->group, b->group);
}

static void start_free(struct map *starts, struct group_start *x) {
        if (!x)
                return;
        map_remove(starts, &x->by_key);
        mem_free(x->group);
        mem_free(x);
}

void starts_init(struct map *starts) {
        map_init(starts, start_compare);
}

void starts_done(struct map *starts) {
        MAP_FOREACH(starts, n)
                start_free(starts, start_of(n));
}

struct group_start *start_find(const struct state *s, uint64_t partition_id, const char *group) {
        const struct group_start key = { .partition_id = partition_id, .group = (char *) group };

        return start_of(map_find(&s->starts, &key));
}

void start_forget(struct state *s, uint64_t partition_id, const char *group) {
        start_free(&s->starts, start_find(s, partition_id, group));
}

void starts_trim(struct state *s, uint64_t partition_id, uint64_t first_offset) {
        const struct group_start key = { .partition_id = partition_id, .group = (char *) "" };
        struct group_start *x = start_of(map_find_ge(&s->starts, &key)), *next;

        for (; x && x->partition_id == partition_id; x = next) {
                next = start_of(map_next(&x->by_key));
                if (x->offset <= first_offset)
                        start_free(&s->starts, x);
        }
}

/* Returns false if there is no start. */
static bool take_lower(const struct group_start **lowest, const struct group_start *x) {
        if (x && (!*lowest || x->offset < (*lowest)->offset))
                *lowest = x;
        return x;
}

const struct group_start *start_lowest(const struct state *s, const struct partition *p) {
        const struct group_start *lowest = NULL;

        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                if (!take_lower(&lowest, start_find(s, p->id, g->name)))
                        return NULL;
        for (struct map_node *n = state_position_from(s, p->id, ""); n; n = map_next(n)) {
                const struct position *x = CONTAINER_OF(n, struct position, by_key);

                if (x->partition_id != p->id)
                        break;
                if (!take_lower(&lowest, start_find(s, p->id, x->group)))
                        return NULL;
        }
        return lowest;
}

bool start_is_change(const struct state *s,
                     uint64_t partition_id,
                     const char *group,
                     uint64_t offset,
                     unsigned flags) {
        const struct group_start *x = start_find(s, partition_id, group);
        const struct partition *p = state_partition(s, partition_id);
        uint64_t committed;

        if (!p)
                return false;
        offset = MIN(offset, p->next_offset);
        if (!(flags & START_IS_COPY) && groups_have_joined(&s->groups, partition_id, group))
                return false;
        if (!(flags & START_IS_COPY) && state_position(s, group, partition_id, &committed))
                return x && offset < x->offset; /* I2 */
        return x ? offset != x->offset : offset > p->first_offset;
}

static void write_fields(
        struct byte_writer *w, uint64_t id, const char *group, uint64_t offset, unsigned flags) {
        byte_writer_string(w, group);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, offset);
        byte_writer_u8(w, (uint8_t) flags);
}

void start_write(struct byte_writer *w,
                 uint64_t partition_id,
                 const char *group,
                 uint64_t offset,
                 unsigned flags) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_START);
        write_fields(w, partition_id, group, offset, flags);
}

int start_apply(struct state *s, struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);
        struct group_start *x;

        if (op->flag > (START_BY_MEMBER | START_IS_COPY))
                return -EBADMSG;
        if (!start_is_change(s, op->partition_id, op->group, op->offset, (unsigned) op->flag))
                return GROUP_DONE;
        start_forget(s, p->id, op->group);
        policies_touch(s, p);
        if (op->offset <= p->first_offset)
                return GROUP_DONE;

        x = new0(struct group_start, 1);
        if (!x)
                return -ENOMEM;
        x->partition_id = p->id;
        x->offset = MIN(op->offset, p->next_offset);
        x->group = TAKE_PTR(op->group);
        x->is_by_member = op->flag & START_BY_MEMBER;
        (void) map_insert(&s->starts, x, &x->by_key, NULL);
        return GROUP_DONE;
}

bool starts_are_used(const struct state *s) {
        return s->starts.n_nodes > 0;
}

void starts_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->starts.n_nodes);
        MAP_FOREACH(&s->starts, n) {
                const struct group_start *x = start_of(n);

                write_fields(
                        w, x->partition_id, x->group, x->offset, START_IS_COPY | x->is_by_member);
        }
}

int starts_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        int r = 0;

        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = operation_restore(s, group_operations.rows + GROUP_OP_START, b);
        return r >= 0 && s->starts.n_nodes != n ? -EBADMSG : r;
}
