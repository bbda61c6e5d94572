/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of turns.h. */
#include "state/groups/dispatch/turns.h"

#include <errno.h>

void turns_init(struct turns *t) {
        *t = (struct turns){};
        list_init(&t->order);
}

void turns_done(struct turns *t) {
        for (enum turn_kind kind = 0; kind < _TURN_KIND_MAX; kind++)
                id_table_done(t->lanes + kind);
}

static struct turn_lane *first_lane(const struct turns *t) {
        return list_first((struct list *) &t->order, struct turn_lane, link);
}

static struct turn_lane *returned_lane(const struct turns *t) {
        return id_table_find(t->lanes + TURN_RETURNED, 0);
}

static void move_to_back(struct list *list, struct list *link) {
        list_remove(link);
        list_append(list, link);
}

/* Restores I2. */
static void skip_taken_turns(struct turns *t) {
        for (struct turn_lane *lane; (lane = first_lane(t)) && lane->n_advance > 0;) {
                lane->n_advance--;
                move_to_back(&t->order, &lane->link);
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
                lane->kind = (uint8_t) kind;
                list_init(&lane->messages);
                list_init(&lane->link);
                if (kind != TURN_RETURNED)
                        list_append(&t->order, &lane->link);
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
        list_remove(&lane->link);
        id_table_remove(t->lanes + lane->kind, &lane->by_hash);
        skip_taken_turns(t);
}

void turns_charge(struct turns *t, const struct turn *x) {
        if (!x->lane || x->lane->kind == TURN_RETURNED || x->lane->n_advance == TURNS_ADVANCE_MAX)
                return;
        x->lane->n_advance++;
        skip_taken_turns(t);
}

const struct turn *turns_first(const struct turns *t) {
        struct turn_lane *lane = returned_lane(t) ?: first_lane(t); /* I3 */

        return lane ? list_first(&lane->messages, struct turn, link) : NULL;
}

bool turns_allow(const struct turns *t, const struct turn *x, unsigned n_advance) {
        return x->lane && x->lane->kind == TURN_NEW && x->lane->messages.next == &x->link &&
               (x->lane->n_advance < MIN(n_advance, TURNS_ADVANCE_MAX) || x->lane == first_lane(t));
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
        return first_lane(t) && first_lane(t)->n_advance > 0 ? -EBADMSG : 0; /* I2 */
}
