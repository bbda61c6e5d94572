/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/dispatch/priorities.h"

#include "base/alloc.h"
#include "state/groups/group-internal.h"
#include "state/state.h"

/* Old levels are looked for each time that the partition has grown by this many offsets. */
#define FORGET_MESSAGES (UINT64_C(1) << 16)

struct priorities {
        struct offsets levels[PRIORITY_LEVELS]; /* the set of level 0 stays empty */
};

static int priorities_new(struct partition *p) {
        p->priorities = new (struct priorities, 1);
        if (!p->priorities)
                return -ENOMEM;
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                offsets_init(&p->priorities->levels[level]);
        return 0;
}

void priorities_free(struct partition *p) {
        for (unsigned level = 0; p->priorities && level < PRIORITY_LEVELS; level++)
                offsets_done(&p->priorities->levels[level]);
        p->priorities = mem_free(p->priorities);
}

unsigned priority_of(const struct partition *p, uint64_t offset) {
        unsigned level = p->priorities ? PRIORITY_LEVELS - 1 : 0;

        while (level > 0 && !offsets_has(&p->priorities->levels[level], offset))
                level--;
        return level;
}

/* Returns the first offset after @offset that has another level than @level, or UINT64_MAX. */
static uint64_t level_end(const struct partition *p, uint64_t offset, unsigned level) {
        uint64_t end = UINT64_MAX;

        if (level > 0)
                return offsets_next_gap(&p->priorities->levels[level], offset);
        for (unsigned i = 1; p->priorities && i < PRIORITY_LEVELS; i++)
                end = MIN(end, offsets_next(&p->priorities->levels[i], offset));
        return end;
}

/* Sorts offsets that lie in one word of the bitmaps. */
static int sort_word(struct priorities *ps, uint64_t first, uint64_t last, struct offsets *sets) {
        uint64_t rest = UINT64_MAX << first % 64 & UINT64_MAX >> (63 - last % 64);

        for (unsigned level = 1; level < PRIORITY_LEVELS; level++) {
                const uint64_t bits = offsets_word(&ps->levels[level], first) & rest;

                if (offsets_add_word(sets + level, first, bits) < 0)
                        return -ENOMEM;
                rest &= ~bits;
        }
        return offsets_add_word(sets, first, rest);
}

int priorities_sort(const struct partition *p,
                    uint64_t first,
                    uint64_t last,
                    struct offsets sets[static PRIORITY_LEVELS]) {
        int r = 0;

        while (r >= 0 && first <= last) {
                const unsigned level = priority_of(p, first);
                const uint64_t run_last = MIN(last, level_end(p, first, level) - 1);
                const uint64_t word_last = MIN(last, first | 63);

                r = run_last >= word_last ? offsets_add(sets + level, first, run_last)
                                          : sort_word(p->priorities, first, word_last, sets);
                first = MAX(run_last, word_last) + 1;
        }
        return r;
}

uint64_t priorities_count(const struct partition *p,
                          unsigned level,
                          uint64_t first,
                          struct offsets *except) {
        struct offsets *set = p->priorities ? &p->priorities->levels[level] : NULL;

        if (!set)
                return 0;
        return offsets_count(set, first, OFFSET_MAX) -
               (except ? offsets_count_common(set, except, first, OFFSET_MAX) : 0);
}

bool priorities_match(const struct partition *p, unsigned level, struct offsets *set) {
        const uint64_t n = offsets_count(set, 0, OFFSET_MAX);

        if (!p->priorities)
                return level == 0 || n == 0;
        for (unsigned i = 1; i < PRIORITY_LEVELS; i++)
                if (offsets_count_common(set, &p->priorities->levels[i], 0, OFFSET_MAX) !=
                    (i == level ? n : 0))
                        return false;
        return true;
}

void group_write_index_priorities(struct byte_writer *w) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_INDEX_PRIORITIES);
}

int priorities_trim(struct partition *p, uint64_t below) {
        if (!p->priorities || below == 0)
                return 0;

        for (unsigned level = 1; level < PRIORITY_LEVELS; level++)
                if (offsets_remove(&p->priorities->levels[level], 0, below - 1) < 0)
                        return -ENOMEM;
        if (level_end(p, below, /* level= */ 0) == UINT64_MAX)
                priorities_free(p); /* I2 */
        return 0;
}

static int forget_old_levels(struct state *s, struct partition *p) {
        uint64_t below = p->next_offset - MIN(p->next_offset, PRIORITY_HISTORY_MESSAGES);

        for (const struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                below = MIN(below, g->first_offset); /* I3 */
        return priorities_trim(p, below);
}

int priorities_on_batch(struct state *s, struct partition *p, uint64_t first, uint8_t priority) {
        const unsigned level = MIN((unsigned) priority, PRIORITY_LEVELS - 1);

        if (level > 0 && s->groups.has_priorities &&
            ((!p->priorities && priorities_new(p) < 0) ||
             offsets_add(&p->priorities->levels[level], first, p->next_offset - 1) < 0))
                return -ENOMEM;
        return p->priorities && first / FORGET_MESSAGES != p->next_offset / FORGET_MESSAGES
                       ? forget_old_levels(s, p)
                       : 0;
}

/* ---- Checkpoint ---- */

bool priorities_are_used(const struct state *s) {
        return s->groups.has_priorities;
}

void priorities_encode(const struct state *s, struct byte_writer *w) {
        uint64_t n_partitions = 0;

        MAP_FOREACH(&s->partitions, n)
                n_partitions += !!CONTAINER_OF(n, struct partition, by_id)->priorities;
        byte_writer_uleb(w, n_partitions);

        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (!p->priorities)
                        continue;
                byte_writer_uleb(w, p->id);
                for (unsigned level = 1; level < PRIORITY_LEVELS; level++)
                        offsets_encode(&p->priorities->levels[level], p->first_offset, w);
        }
}

static int decode_partition(struct state *s, struct byte_reader *b) {
        struct partition *p = state_partition(s, byte_reader_uleb(b));
        int r;

        if (!p || p->priorities)
                return -EBADMSG;

        r = priorities_new(p);
        for (unsigned level = 1; r >= 0 && level < PRIORITY_LEVELS; level++) {
                struct offsets *levels = p->priorities->levels;

                r = offsets_decode(levels + level, p->first_offset, p->next_offset, b);
                for (unsigned other = 1; r >= 0 && other < level; other++)
                        if (offsets_count_common(levels + level, levels + other, 0, OFFSET_MAX) > 0)
                                return -EBADMSG; /* I1 */
        }
        if (r < 0)
                return r;
        if (level_end(p, 0, /* level= */ 0) == UINT64_MAX)
                return -EBADMSG; /* I2 */

        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                group_restore_levels(g);
        return 0;
}

int priorities_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        s->groups.has_priorities = true;
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_partition(s, b);
        return r;
}
