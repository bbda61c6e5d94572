/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of snoozes.h. */
#include "state/groups/leases/snoozes.h"

#include "base/alloc.h"
#include "state/groups/group-internal.h"
#include "state/state.h"

struct count {
        struct map_node by_offset;
        uint64_t offset;
        uint32_t n;
};

static int count_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct count, by_offset)->offset);
}

void snoozes_init(struct group *g) {
        map_init(&g->snoozes, count_compare);
}

static struct count *count_first(const struct group *g, uint64_t first, uint64_t last) {
        struct map_node *n = g->snoozes.n_nodes > 0 ? map_find_ge(&g->snoozes, &first) : NULL;
        struct count *c = n ? CONTAINER_OF(n, struct count, by_offset) : NULL;

        return c && c->offset <= last ? c : NULL;
}

uint32_t snoozes_of(const struct group *g, uint64_t offset) {
        const struct count *c = count_first(g, offset, offset);

        return c ? c->n : 0;
}

uint64_t snoozes_next(const struct group *g, uint64_t offset) {
        const struct count *c = count_first(g, offset, UINT64_MAX);

        return c ? c->offset : UINT64_MAX;
}

int snoozes_add(struct group *g, uint64_t first, uint64_t last, uint32_t n) {
        for (uint64_t at = first; (at = offsets_next_gap(&g->done, at)) <= last; at++) {
                struct count *c = count_first(g, at, at);

                if (!c) {
                        c = new0(struct count, 1);
                        if (!c)
                                return -ENOMEM;
                        c->offset = at;
                        (void) map_insert(&g->snoozes, &at, &c->by_offset, NULL);
                }
                c->n += MIN(n, UINT32_MAX - c->n);
        }
        return 0;
}

void snoozes_drop(struct group *g, uint64_t first, uint64_t last) {
        for (struct count *c; (c = count_first(g, first, last)); mem_free(c))
                map_remove(&g->snoozes, &c->by_offset);
}

/* ---- Checkpoint ---- */

bool snoozes_are_used(const struct state *s) {
        MAP_FOREACH(&s->groups.by_id, n)
                if (CONTAINER_OF(n, struct group, by_id)->snoozes.n_nodes > 0)
                        return true;
        return false;
}

void snoozes_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->snoozes, k) {
                        const struct count *c = CONTAINER_OF(k, struct count, by_offset);

                        byte_writer_uleb(w, g->id);
                        byte_writer_uleb(w, c->offset);
                        byte_writer_uleb(w, c->n);
                        byte_writer_u8(w, waiting_is_snoozed(group_waiting(g, c->offset)));
                }
        }
        byte_writer_uleb(w, 0);
}

int snoozes_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t id; (id = byte_reader_uleb(b)) != 0;) {
                const uint64_t offset = byte_reader_uleb(b), n = byte_reader_uleb(b);
                const uint8_t is_snoozed = byte_reader_u8(b);
                struct group *g = groups_find_id(&s->groups, id);
                struct waiting *w = g ? group_waiting(g, offset) : NULL;

                if (!g || offset < g->first_offset || offset >= g->next_offset || n == 0 ||
                    n > UINT32_MAX || is_snoozed > (w && w->is_declined))
                        return -EBADMSG;
                if (snoozes_add(g, offset, offset, (uint32_t) n) < 0)
                        return -ENOMEM;
                if (w && is_snoozed) {
                        waiting_unlink(g, w);
                        w->is_snoozed = true;
                        waiting_link(g, w);
                }
        }
        return 0;
}
