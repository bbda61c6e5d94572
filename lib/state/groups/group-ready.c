/* SPDX-License-Identifier: Apache-2.0 */
/* The ready sets of a group: the offsets below its next offset that it may lease and has not leased yet, by
 * priority level. The invariants are those of group.h. */
#include "state/groups/group-internal.h"

#include "state/groups/dispatch/group-keys.h"
#include "state/operation.h"

bool group_moves_ahead(const struct group *g) {
        return g->keys || g->partition->priorities;
}

uint64_t group_n_above_level(struct group *g, unsigned level) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        uint64_t n = 0;

        while (++level < PRIORITY_LEVELS)
                n += offsets_count(&g->ready[level], g->first_offset, g->next_offset) +
                     priorities_count(g->partition, level, g->next_offset, pending);
        return n;
}

uint64_t group_n_due(struct group *g) {
        return group_count_ready(g, g->first_offset, g->next_offset);
}

uint64_t group_count_ready(struct group *g, uint64_t first, uint64_t last) {
        uint64_t n = 0;

        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                n += offsets_count(&g->ready[level], first, last);
        return n;
}

bool group_next_ready(struct group *g, uint64_t offset, uint64_t *ret_first, uint64_t *ret_last) {
        uint64_t first = UINT64_MAX;

        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                first = MIN(first, offsets_next(&g->ready[level], offset));
        if (first == UINT64_MAX)
                return false;

        *ret_first = first;
        *ret_last = offsets_next_gap(&g->ready[priority_of(g->partition, first)], first) - 1;
        return true;
}

int group_add_ready(struct group *g, uint64_t first, uint64_t last) {
        if (priorities_sort(g->partition, first, last, g->ready) < 0)
                return -ENOMEM;
        group_keys_on_due(g, first, last);
        return 0;
}

int group_remove_ready(struct group *g, uint64_t first, uint64_t last) {
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                if (offsets_remove(&g->ready[level], first, last) < 0)
                        return -ENOMEM;
        return 0;
}

int group_finish_ready(struct group *g, uint64_t first, uint64_t last) {
        return group_remove_ready(g, first, last) < 0 ? -ENOMEM : group_finish(g, first, last);
}

/* ---- Expiry ---- */

void group_write_expire_ready(struct byte_writer *w,
                              const struct group *g,
                              uint64_t first,
                              uint64_t last,
                              bool is_skipped) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_EXPIRE_READY);
        byte_writer_uleb(w, g->id);
        byte_writer_uleb(w, g->n_resets);
        byte_writer_uleb(w, first);
        byte_writer_uleb(w, last - first);
        byte_writer_u8(w, is_skipped);
}

int group_apply_expire_ready(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        uint64_t first, last;

        if (op->offset > OFFSET_MAX || op->n_more > OFFSET_MAX || op->flag > 1)
                return -EBADMSG;
        if (!g || op->n_resets != g->n_resets)
                return g ? GROUP_STALE : GROUP_UNKNOWN;

        for (uint64_t at = op->offset;
             group_next_ready(g, at, &first, &last) && first <= op->offset + op->n_more;
             at = last + 1) {
                last = MIN(last, op->offset + op->n_more);
                g->n_expired += op->flag ? 0 : last - first + 1;
                if (group_finish_ready(g, first, last) < 0)
                        return -ENOMEM;
        }
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

/* ---- Checkpoint ---- */

/* The section of the delay index has the set of level 0, if that section exists. */
static unsigned first_stored_level(const struct state *s) {
        return delays_are_used(s) ? 1 : 0;
}

bool ready_sets_are_used(const struct state *s) {
        MAP_FOREACH(&s->groups.by_id, n)
                for (unsigned level = first_stored_level(s); level < PRIORITY_LEVELS; level++)
                        if (CONTAINER_OF(n, struct group, by_id)->ready[level].chunks.n_nodes > 0)
                                return true;
        return false;
}

void ready_sets_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                for (unsigned level = first_stored_level(s); level < PRIORITY_LEVELS; level++)
                        offsets_encode(&g->ready[level], g->first_offset, w);
        }
}

int ready_sets_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        MAP_FOREACH(&s->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                for (unsigned level = first_stored_level(s); r >= 0 && level < PRIORITY_LEVELS;
                     level++)
                        r = offsets_decode(&g->ready[level], g->first_offset, g->next_offset, b);
        }
        return r;
}
