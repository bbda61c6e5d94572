/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/last-use.h"

void last_use_write(struct byte_writer *w,
                    enum use_op kind,
                    const char *group,
                    uint64_t partition_id,
                    int64_t time_ms) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_USE);
        byte_writer_u8(w, (uint8_t) kind);
        byte_writer_string(w, group);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, (uint64_t) time_ms);
}

/* Returns NULL if the partition has neither a group nor an offset of that name. */
static int64_t *find_time(struct state *s, const char *name, uint64_t partition_id) {
        struct group *g = groups_find(&s->groups, partition_id, name);
        uint64_t offset;

        if (g)
                return &g->used_ms;
        if (!state_position(s, name, partition_id, &offset))
                return NULL;
        return &CONTAINER_OF(state_position_from(s, partition_id, name), struct position, by_key)
                        ->used_ms;
}

int last_use_apply(struct state *s, struct operation *op) {
        const struct group *g = groups_find(&s->groups, op->partition_id, op->group);
        int64_t *used_ms = find_time(s, op->group, op->partition_id);

        if (op->kind > USE_EXPIRE || op->time_ms >= INT64_MAX)
                return -EBADMSG;
        if (op->kind == USE_TRACK) {
                s->groups.tracked_ms = s->groups.tracked_ms ?: MAX(s->time_ms, INT64_C(1));
                return GROUP_DONE;
        }
        if (!used_ms)
                return GROUP_UNKNOWN;
        if (op->kind == USE_RENEW) {
                *used_ms = s->time_ms;
                return GROUP_DONE;
        }
        if (last_use_ms(s, *used_ms) > (int64_t) op->time_ms || (g && g->members.n_nodes > 0))
                return GROUP_STALE; /* I2 */
        return group_apply_change(s,
                                  &(struct operation){ .kind = GROUP_CHANGE_DELETE,
                                                       .group = op->group,
                                                       .partition_id = op->partition_id });
}

bool last_uses_are_used(const struct state *s) {
        return s->groups.tracked_ms > 0;
}

static void encode_time(const struct state *s, int64_t used_ms, struct byte_writer *w) {
        byte_writer_uleb(w, (uint64_t) (last_use_ms(s, used_ms) - s->groups.tracked_ms));
}

void last_uses_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, (uint64_t) s->groups.tracked_ms);
        MAP_FOREACH(&s->positions, n)
                encode_time(s, CONTAINER_OF(n, struct position, by_key)->used_ms, w);
        MAP_FOREACH(&s->groups.by_id, n)
                encode_time(s, CONTAINER_OF(n, struct group, by_id)->used_ms, w);
}

static int64_t decode_time(struct byte_reader *b, int64_t base_ms) {
        const uint64_t ms = byte_reader_uleb(b);

        if (ms <= (uint64_t) (INT64_MAX - base_ms))
                return base_ms + (int64_t) ms;
        b->failed = true;
        return 0;
}

int last_uses_decode(struct state *s, struct byte_reader *b) {
        const int64_t tracked_ms = s->groups.tracked_ms = decode_time(b, 0);

        MAP_FOREACH(&s->positions, n)
                CONTAINER_OF(n, struct position, by_key)->used_ms = decode_time(b, tracked_ms);
        MAP_FOREACH(&s->groups.by_id, n)
                CONTAINER_OF(n, struct group, by_id)->used_ms = decode_time(b, tracked_ms);
        return b->failed ? -EBADMSG : 0;
}
