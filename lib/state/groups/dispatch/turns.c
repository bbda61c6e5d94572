/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of turns.h. */
#include "state/groups/dispatch/turns.h"

#include <errno.h>

struct running {
        struct id_item by_hash;
        uint64_t n;
};

static int load_compare(const void *key, const struct map_node *n) {
        const struct turn_lane *a = key, *b = CONTAINER_OF(n, struct turn_lane, by_load);

        return CMP(a->n_running, b->n_running) ?: CMP(a->sequence, b->sequence);
}

void turns_init(struct turns *t) {
        *t = (struct turns){};
        list_init(&t->order);
        map_init(&t->by_load, load_compare);
}

void turns_done(struct turns *t) {
        for (enum turn_kind kind = 0; kind < _TURN_KIND_MAX; kind++)
                id_table_done(t->lanes + kind);
}

static struct turn_lane *first_lane(const struct turns *t) {
        if (t->by_load.n_nodes > 0)
                return CONTAINER_OF(map_first(&t->by_load), struct turn_lane, by_load);
        return list_first((struct list *) &t->order, struct turn_lane, link);
}

static struct turn_lane *returned_lane(const struct turns *t) {
        return id_table_find(t->lanes + TURN_RETURNED, 0);
}

static void move_to_back(struct list *list, struct list *link) {
        list_remove(link);
        list_append(list, link);
}

static void lane_index(struct turns *t, struct turn_lane *lane) {
        const struct running *running = id_table_find(t->running, lane->by_hash.id);

        lane->n_running = running ? running->n : 0;
        (void) map_insert(&t->by_load, lane, &lane->by_load, NULL); /* sequences are unique */
}

static void lane_append(struct turns *t, struct turn_lane *lane) {
        list_append(&t->order, &lane->link);
        lane->sequence = t->sequence++;
        if (t->running)
                lane_index(t, lane);
}

static void lane_unlink(struct turns *t, struct turn_lane *lane) {
        list_remove(&lane->link);
        if (t->running && lane->kind != TURN_RETURNED)
                map_remove(&t->by_load, &lane->by_load);
}

/* Restores I2. */
static void skip_taken_turns(struct turns *t) {
        for (struct turn_lane *lane; (lane = first_lane(t)) && lane->n_advance > 0;) {
                lane->n_advance--;
                lane_unlink(t, lane);
                lane_append(t, lane);
        }
}

int turns_add(struct turns *t, struct turn *x, enum turn_kind kind) {
        const uint64_t id = kind == TURN_RETURNED ? 0 : x->hash;
        struct turn_lane *lane = id_table_find(t->lanes + kind, id);
        struct list *next;

        if (!lane) {
                lane = id_table_add(t->lanes + kind, id, sizeof(*lane));
                if (!lane)
                        return -ENOMEM;
                lane->kind = kind;
                list_init(&lane->messages);
                list_init(&lane->link);
                if (kind != TURN_RETURNED)
                        lane_append(t, lane);
        }
        next = &lane->messages;
        while (kind == TURN_NEW && next->prev != &lane->messages &&
               list_entry(next->prev, struct turn, link)->offset > x->offset)
                next = next->prev; /* I1 */
        list_append(next, &x->link);
        lane->n_messages++;
        x->lane = lane;
        return 0;
}

void turns_remove(struct turns *t, struct turn *x) {
        struct turn_lane *lane = TAKE_PTR(x->lane);

        if (!lane)
                return;
        list_remove(&x->link);
        if (--lane->n_messages > 0)
                return;
        lane_unlink(t, lane);
        id_table_remove(t->lanes + lane->kind, &lane->by_hash);
        skip_taken_turns(t);
}

void turns_charge(struct turns *t, const struct turn *x) {
        if (!x->lane || x->lane->kind == TURN_RETURNED)
                return;
        if (x->lane->n_advance < TURNS_ADVANCE_MAX)
                x->lane->n_advance++;
        skip_taken_turns(t);
}

int running_add(struct id_table *running, uint64_t hash, int change) {
        struct running *x = id_table_find(running, hash) ?: id_table_add(running, hash, sizeof(*x));

        if (!x)
                return -ENOMEM;
        x->n += (uint64_t) change;
        if (x->n == 0)
                id_table_remove(running, &x->by_hash);
        return 0;
}

void turns_count_running(struct turns *t, const struct id_table *running) {
        t->running = running;
        LIST_FOREACH(&t->order, lane, struct turn_lane, link) {
                lane->sequence = t->sequence++;
                lane_index(t, lane);
        }
        skip_taken_turns(t);
}

void turns_update_key(struct turns *t, uint64_t hash) {
        if (t->by_load.n_nodes == 0)
                return;
        for (enum turn_kind kind = TURN_NEW; kind <= TURN_RETRY; kind++) {
                struct turn_lane *lane = id_table_find(t->lanes + kind, hash);

                if (lane) {
                        map_remove(&t->by_load, &lane->by_load);
                        lane_index(t, lane);
                }
        }
        skip_taken_turns(t);
}

bool turns_are_valid(const struct turns *t) {
        return !first_lane(t) || first_lane(t)->n_advance == 0;
}

const struct turn *turns_first(const struct turns *t) {
        struct turn_lane *lane = returned_lane(t) ?: first_lane(t); /* I3 */

        return lane ? list_first(&lane->messages, struct turn, link) : NULL;
}

bool turns_allow(const struct turns *t, const struct turn *x, unsigned n_advance) {
        const struct turn_lane *lane = x->lane, *first = first_lane(t);
        const unsigned n = MIN(n_advance, TURNS_ADVANCE_MAX);

        if (!first || !lane || lane->kind != TURN_NEW || lane->messages.next != &x->link)
                return false;
        return lane == first || (lane->n_advance < n && lane->n_running < first->n_running + n);
}

struct turn *turns_last_new(const struct turns *t, uint64_t hash, uint32_t n) {
        struct turn_lane *lane = id_table_find(t->lanes + TURN_NEW, hash);

        return lane && lane->n_messages >= n ? list_last(&lane->messages, struct turn, link) : NULL;
}

/* ---- Checkpoint ---- */

static void lane_encode(struct turn_lane *lane, struct byte_writer *w) {
        byte_writer_u8(w, lane->n_advance);
        LIST_FOREACH(&lane->messages, x, struct turn, link)
                byte_writer_uleb(w, x->offset);
}

void turns_encode(const struct turns *t, struct byte_writer *w) {
        if (returned_lane(t))
                lane_encode(returned_lane(t), w);
        LIST_FOREACH((struct list *) &t->order, lane, struct turn_lane, link)
                lane_encode(lane, w);
}

int turns_decode(struct turns *t,
                 struct byte_reader *b,
                 struct turn *(*find)(void *userdata, uint64_t offset),
                 void *userdata) {
        size_t n_lanes = 0;

        for (enum turn_kind kind = 0; kind < _TURN_KIND_MAX; kind++)
                n_lanes += t->lanes[kind].n_items;
        for (; n_lanes > 0; n_lanes--) {
                const uint8_t n_advance = byte_reader_u8(b);
                struct turn *x = find(userdata, byte_reader_uleb(b));
                struct turn_lane *lane = x ? x->lane : NULL;

                if (!lane || n_advance > TURNS_ADVANCE_MAX ||
                    id_table_find(t->lanes + lane->kind, lane->by_hash.id) != lane)
                        return -EBADMSG;
                lane->n_advance = n_advance;
                if (lane->kind != TURN_RETURNED)
                        move_to_back(&t->order, &lane->link);
                for (uint32_t i = 0; i < lane->n_messages; i++) {
                        if (i > 0)
                                x = find(userdata, byte_reader_uleb(b));
                        if (b->failed || !x || x->lane != lane)
                                return -EBADMSG;
                        move_to_back(&lane->messages, &x->link);
                }
        }
        return 0; /* I2 depends on a later section; see group_turns_are_valid() */
}
