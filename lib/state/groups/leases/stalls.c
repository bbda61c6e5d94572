/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/leases/stalls.h"

#include "state/groups/group-internal.h"
#include "state/operation.h"

/* Each follows the word "paused". The tools know a stall by the word "until". */
static const char *const reasons[_STALL_MAX] = {
        [STALL_STEP_BYTES] =
                "until its follow-up jobs are sent: they have reached a queue's max-partition-bytes",
        [STALL_STEP_COUNT] =
                "until its follow-up jobs are sent: the shard has too many unfinished steps",
        [STALL_DISK] = "until its outputs can be stored: the disk is full",
        [STALL_LARGE_OUTPUTS] =
                "until its outputs can be stored: the disk is full, and the outputs are larger than the space that their jobs free",
};

const char *group_why_stalled(const struct group *g) {
        return g->stalls != 0 ? reasons[__builtin_ctz(g->stalls)] : "";
}

void stall_write(struct byte_writer *w, uint64_t group_id, enum group_stall reason, bool begins) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_STALL);
        byte_writer_uleb(w, group_id);
        byte_writer_u8(w, (uint8_t) reason);
        byte_writer_u8(w, begins);
}

static void set_stalls(struct group *g, unsigned stalls) {
        g->stalls = stalls;
        list_remove(&g->stalled);
        if (stalls != 0)
                list_append(&g->groups->stalled, &g->stalled);
}

int stall_apply(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);

        if (op->kind >= _STALL_MAX || op->flag > 1)
                return -EBADMSG;
        if (!g)
                return GROUP_UNKNOWN;
        set_stalls(g, (g->stalls & ~(1u << op->kind)) | (unsigned) op->flag << op->kind);
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

bool stalls_are_used(const struct state *s) {
        return !list_is_empty(&s->groups.stalled);
}

void stalls_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.by_id, n)
                byte_writer_uleb(w, CONTAINER_OF(n, struct group, by_id)->stalls);
}

int stalls_decode(struct state *s, struct byte_reader *b) {
        MAP_FOREACH(&s->groups.by_id, n) {
                const uint64_t stalls = byte_reader_uleb(b);

                if (stalls >> _STALL_MAX != 0)
                        return -EBADMSG;
                set_stalls(CONTAINER_OF(n, struct group, by_id), (unsigned) stalls);
        }
        return byte_reader_result(b);
}
