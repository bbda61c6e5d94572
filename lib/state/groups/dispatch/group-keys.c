/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of group-keys.h. */
#include "state/groups/dispatch/group-keys.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/group-internal.h"
#include "state/groups/dispatch/parked.h"
#include "state/groups/dispatch/turns.h"
#include "state/id-table.h"
#include "state/operation.h"

/* The leader keeps at least this many messages of a level leasable, so that members do not wait for it. */
#define LEASABLE_MIN UINT64_C(2048)
/* Added to the limit in a checkpoint, because the rules of queues are decoded later. */
#define LIMIT_ADMITS_DELAYED (UINT64_C(1) << 32)
#define LIMIT_IS_PROMPT (UINT64_C(1) << 33)

struct key_queue {
        struct id_item by_hash;
        struct map queue; /* its unleased messages, in the order in which they get a place */
        struct admitted *last_placed; /* in the queue; NULL if none has a place */
        uint32_t n_placed;            /* in the queue */
        struct map leased;            /* in the same order as the queue */
        uint32_t n_queued[PRIORITY_LEVELS];
};

struct admitted {
        struct id_item by_offset;
        struct key_queue *key;    /* NULL if the message has none, or the group has no limit */
        struct map_node in_queue; /* or in key_queue.leased */
        uint8_t level;
        bool is_leased;
        bool is_placed; /* only while it is not leased */
        bool is_leasable;
        struct turn turn[]; /* one in a fair group */
};

struct group_keys {
        uint32_t limit; /* 0: none */
        bool is_fair, counts_running;
        bool admits_delayed;  /* I1 */
        bool is_prompt;       /* I7 of queues.h */
        uint64_t delayed_end; /* the delayed offsets below it are unread or admitted */
        struct id_table messages, keys, running;
        struct offsets admitted; /* without the parked ones */
        struct parked parked;
        struct offsets unread[PRIORITY_LEVELS], leasable[PRIORITY_LEVELS];
        uint64_t n_admitted[PRIORITY_LEVELS], n_leasable[PRIORITY_LEVELS];
        uint64_t n_leased, n_blocked;
        bool is_out_of_memory;
        struct turns turns[]; /* in a fair group, one for each level replaces the leasable set */
};

/* FNV-1a. Its weak low bits do not matter, because struct id_table mixes them. */
uint64_t group_key_hash(const uint8_t *key, size_t size) {
        uint64_t hash = UINT64_C(0xcbf29ce484222325);

        if (!key)
                return KEY_HASH_NONE;
        for (size_t i = 0; i < size; i++)
                hash = (hash ^ key[i]) * UINT64_C(0x100000001b3);
        return hash == KEY_HASH_NONE ? 1 : hash;
}

static void check(struct group_keys *k, int r) {
        if (r < 0)
                k->is_out_of_memory = true;
}

/* ---- Places ---- */

static struct admitted *admitted_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct admitted, in_queue) : NULL;
}

static int rank_compare(const void *key, const struct map_node *n) {
        const struct admitted *a = key, *b = admitted_of(n);

        return a->level != b->level ? CMP(b->level, a->level)
                                    : CMP(a->by_offset.id, b->by_offset.id);
}

static bool is_ready(const struct group *g, uint64_t offset, bool may_be_retry) {
        const struct waiting *w = group_waiting(g, offset);
        struct offsets *pending = g->keys->admits_delayed
                                          ? delays_pending(&g->groups->delays, g->partition->id)
                                          : NULL;

        return w ? w->state == WAITING_READY && (may_be_retry || !waiting_is_retry(w))
                 : !pending || !offsets_has(pending, offset);
}

static enum turn_kind turn_kind_of(const struct waiting *w) {
        return !w ? TURN_NEW : waiting_is_retry(w) ? TURN_RETRY : TURN_RETURNED;
}

/* I2 */
static void update_leasable(struct group *g, struct admitted *a) {
        const uint64_t offset = a->by_offset.id;
        const bool is_leasable =
                a->is_placed && is_ready(g, offset, /* may_be_retry= */ g->keys->is_fair);
        struct group_keys *k = g->keys;

        if (is_leasable == a->is_leasable)
                return;
        a->is_leasable = is_leasable;
        if (is_leasable) {
                k->n_leasable[a->level]++;
                check(k,
                      k->is_fair ? turns_add(k->turns + a->level,
                                             a->turn,
                                             turn_kind_of(group_waiting(g, offset)))
                                 : offsets_add(&k->leasable[a->level], offset, offset));
                return;
        }
        k->n_leasable[a->level]--;
        if (k->is_fair)
                turns_remove(k->turns + a->level, a->turn);
        else
                check(k, offsets_remove(&k->leasable[a->level], offset, offset));
}

static void set_placed(struct group *g, struct admitted *a, bool is_placed) {
        a->is_placed = is_placed;
        if (a->key && is_placed) {
                a->key->n_placed++;
                g->keys->n_blocked--;
        } else if (a->key) {
                a->key->n_placed--;
                g->keys->n_blocked++;
        }
        update_leasable(g, a);
}

/* Takes its place from a message that is the last to have one, or that is about to leave the queue. */
static void take_place(struct group *g, struct admitted *a) {
        if (a->key && a->key->last_placed == a)
                a->key->last_placed = admitted_of(map_prev(&a->in_queue));
        set_placed(g, a, false);
}

/* Returns the number of places for the queued messages of a key. */
static size_t key_room(const struct group_keys *k, const struct key_queue *key) {
        const struct admitted *first = admitted_of(map_first(&key->queue));
        const struct admitted *leased = admitted_of(map_first(&key->leased));

        if (key->leased.n_nodes < k->limit)
                return k->limit - key->leased.n_nodes;
        return k->is_prompt && first && leased && first->level >= leased->level &&
               first->by_offset.id < leased->by_offset.id;
}

/* Gives the places that are not leased to the front of the queue, and to no other message. */
static void key_place(struct group *g, struct key_queue *key) {
        const size_t room = key_room(g->keys, key);

        while (key->last_placed && key->n_placed > room)
                take_place(g, key->last_placed);
        while (key->n_placed < MIN(key->queue.n_nodes, room)) {
                key->last_placed =
                        admitted_of(key->last_placed ? map_next(&key->last_placed->in_queue)
                                                     : map_first(&key->queue));
                set_placed(g, key->last_placed, true);
        }
}

static void count_running(struct group_keys *k, const struct admitted *a, int change) {
        if (!k->counts_running || BUG(KEEP_TURN))
                return;
        check(k, running_add(&k->running, a->turn->hash, change));
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                turns_update_key(k->turns + level, a->turn->hash);
}

/* Counts a message as leased or queues it. The caller balances its key. */
static void admitted_link(struct group *g, struct admitted *a, bool is_leased) {
        struct key_queue *key = a->key;

        a->is_leased = is_leased;
        if (is_leased) {
                g->keys->n_leased++;
                count_running(g->keys, a, 1);
                if (key)
                        (void) map_insert(&key->leased, a, &a->in_queue, NULL);
                return;
        }
        if (key) {
                (void) map_insert(&key->queue, a, &a->in_queue, NULL); /* offsets are unique */
                key->n_queued[a->level]++;
                g->keys->n_blocked++;
        }
        if (!key || (key->last_placed && rank_compare(a, &key->last_placed->in_queue) < 0))
                set_placed(g, a, true);
}

/* Undoes admitted_link(). */
static void admitted_unlink(struct group *g, struct admitted *a) {
        if (a->is_leased) {
                g->keys->n_leased--;
                count_running(g->keys, a, -1);
                if (a->key)
                        map_remove(&a->key->leased, &a->in_queue);
                return;
        }
        if (a->is_placed)
                take_place(g, a);
        if (a->key) {
                map_remove(&a->key->queue, &a->in_queue);
                a->key->n_queued[a->level]--;
                g->keys->n_blocked--;
        }
}

/* ---- Admitted messages ---- */

/* The caller adds the offset to the admitted set, and balances @key, which may be NULL. Returns 0 or -ENOMEM. */
static int
admitted_new(struct group *g, uint64_t offset, struct parked_key id, struct key_queue *key) {
        struct group_keys *k = g->keys;
        struct admitted *a = id_table_add(
                &k->messages, offset, sizeof(*a) + (k->is_fair ? sizeof(struct turn) : 0));

        if (!a)
                return -ENOMEM;

        a->key = key;
        a->level = (uint8_t) id.level;
        if (k->is_fair)
                *a->turn = (struct turn){ .offset = offset, .hash = id.hash };
        k->n_admitted[id.level]++;
        g->groups->n_admitted++;
        admitted_link(g, a, g->n_leased > k->n_leased && group_lease(g, offset));
        return 0;
}

/* Undoes admitted_new(). */
static void admitted_remove(struct group *g, struct admitted *a) {
        admitted_unlink(g, a);
        g->keys->n_admitted[a->level]--;
        g->groups->n_admitted--;
        id_table_remove(&g->keys->messages, &a->by_offset);
}

static uint64_t queued_max(const struct group_keys *k) {
        return (uint64_t) k->limit + (k->is_fair ? KEY_FAIR_QUEUED : KEY_QUEUED_EXTRA);
}

/* The key must have a queued message of that level. */
static struct admitted *last_queued(const struct key_queue *key, unsigned level) {
        const struct admitted end = { .by_offset.id = UINT64_MAX, .level = (uint8_t) level };

        return CONTAINER_OF(map_find_le(&key->queue, &end), struct admitted, in_queue);
}

static int park_range(struct group_keys *k, struct parked_key id, uint64_t first, uint64_t last) {
        return offsets_remove(&k->admitted, first, last) ?: parked_add(&k->parked, id, first, last);
}

static void park(struct group *g, struct admitted *a, uint64_t hash) {
        const struct parked_key id = { hash, a->level };
        const uint64_t offset = a->by_offset.id;

        admitted_remove(g, a);
        check(g->keys, park_range(g->keys, id, offset, offset));
}

static void park_excess(struct group *g, struct key_queue *key, unsigned level) {
        while (key->n_queued[level] > queued_max(g->keys))
                park(g, last_queued(key, level), key->by_hash.id);
}

static void unpark(struct group *g, struct parked_set *set, uint64_t offset) {
        struct group_keys *k = g->keys;

        check(k, admitted_new(g, offset, set->key, id_table_find(&k->keys, set->key.hash)));
        check(k, offsets_add(&k->admitted, offset, offset));
        check(k, parked_take(&k->parked, set, offset));
}

/* Restores I5. */
static void key_refill(struct group *g, struct key_queue *key, unsigned level) {
        struct group_keys *k = g->keys;
        struct parked_set *set;

        while (!k->is_out_of_memory &&
               (set = parked_find(&k->parked, (struct parked_key){ key->by_hash.id, level }))) {
                uint64_t first;

                park_excess(g, key, level);
                first = offsets_next(&set->offsets, 0);
                if (key->n_queued[level] == queued_max(k) &&
                    last_queued(key, level)->by_offset.id < first)
                        return;
                unpark(g, set, first);
        }
}

/* Follows a change to the messages of a key, which may be NULL. Frees the key if it has none left. */
static void key_balance(struct group *g, struct key_queue *key) {
        if (!key)
                return;
        for (unsigned level = 0; g->keys->parked.n_messages > 0 && level < PRIORITY_LEVELS; level++)
                if (key->n_queued[level] > 0)
                        key_refill(g, key, level);
        if (key->leased.n_nodes == 0 && key->queue.n_nodes == 0)
                id_table_remove(&g->keys->keys, &key->by_hash);
        else
                key_place(g, key);
}

/* Unparks a message to replace @a, which is about to leave its lane. A limit leaves that to key_balance(). */
static void lane_refill(struct group *g, const struct admitted *a) {
        const struct turn_lane *lane = g->keys->is_fair && !a->key ? a->turn->lane : NULL;
        struct parked_set *set;

        if (!lane || lane->kind != TURN_NEW || lane->n_messages != KEY_FAIR_QUEUED)
                return;
        set = parked_find(&g->keys->parked, (struct parked_key){ a->turn->hash, a->level });
        if (set)
                unpark(g, set, offsets_next(&set->offsets, 0));
}

static void admitted_free(struct group *g, struct admitted *a) {
        struct key_queue *key = a->key;

        lane_refill(g, a);
        admitted_remove(g, a);
        key_balance(g, key);
}

static void admitted_drop_key(struct group *g, struct admitted *a) {
        struct key_queue *key = a->key;

        admitted_unlink(g, a);
        a->key = NULL;
        if (g->keys->is_fair)
                a->turn->hash = KEY_HASH_NONE;
        admitted_link(g, a, a->is_leased);
        key_balance(g, key);
}

static void admitted_move(struct group *g, struct admitted *a, bool is_leased) {
        lane_refill(g, a);
        admitted_unlink(g, a);
        admitted_link(g, a, is_leased);
        key_balance(g, a->key);
}

static void admitted_return(struct group *g, struct admitted *a) {
        admitted_move(g, a, /* is_leased= */ false);
}

static void admitted_balance(struct group *g, struct admitted *a) {
        key_balance(g, a->key);
}

/* Calls @visit for each admitted message from @first to @last. It may free that message. */
static void for_each_admitted(struct group *g,
                              uint64_t first,
                              uint64_t last,
                              void (*visit)(struct group *g, struct admitted *a)) {
        struct group_keys *k = g->keys;

        while ((first = offsets_next(&k->admitted, first)) <= last) {
                const uint64_t end = MIN(last + 1, offsets_next_gap(&k->admitted, first));

                for (; first < end; first++) {
                        struct admitted *a = id_table_find(&k->messages, first);

                        if (a) /* unless a visit has parked it, or memory has run out */
                                visit(g, a);
                }
        }
}

/* Like admit_run(), for messages of a fair group that need no place. Only new ones are parked. */
static int admit_to_lane(struct group *g, struct parked_key id, uint64_t first, uint64_t end) {
        struct group_keys *k = g->keys;
        int r = 0;

        for (uint64_t next; r >= 0 && first < end; first = next) {
                struct turn *last = turns_last_new(k->turns + id.level, id.hash, KEY_FAIR_QUEUED);
                const uint64_t new_end =
                        last ? offsets_next_gap(&g->ready[id.level], first) : first;

                if (last && new_end > first && last->offset < first) {
                        next = MIN(end, new_end);
                        r = park_range(k, id, first, next - 1);
                        continue;
                }
                next = first + 1;
                r = admitted_new(g, first, id, /* key= */ NULL);
                if (last && new_end > first)
                        park(g, id_table_find(&k->messages, last->offset), id.hash);
        }
        return r;
}

/* Admits the offsets from @first up to, but not including, @end. The caller has moved them from the unread set to the
 * admitted set. Returns 0 or -ENOMEM. */
static int
admit_run(struct group *g, struct parked_key id, uint64_t first, uint64_t end, bool may_park) {
        struct group_keys *k = g->keys;
        const bool needs_place = k->limit > 0 && id.hash != KEY_HASH_NONE;
        struct key_queue *key = needs_place ? id_table_find(&k->keys, id.hash) : NULL;

        if (k->is_fair && !needs_place && !k->admits_delayed &&
            (may_park || parked_find(&k->parked, id)))
                return admit_to_lane(g, id, first, end);
        if (!key && needs_place) {
                key = id_table_add(&k->keys, id.hash, sizeof(*key));
                if (!key)
                        return -ENOMEM;
                map_init(&key->queue, rank_compare);
                map_init(&key->leased, rank_compare);
        }
        for (; first < end; first++) {
                if (key && may_park && key->n_queued[id.level] == queued_max(k) &&
                    g->n_leased == k->n_leased && last_queued(key, id.level)->by_offset.id < first)
                        return park_range(k, id, first, end - 1);
                if (admitted_new(g, first, id, key) < 0)
                        return -ENOMEM;
                if (key && may_park)
                        park_excess(g, key, id.level);
                key_balance(g, key);
        }
        return 0;
}

/* Iterates over the hashes of consecutive offsets. */
struct hashes {
        struct byte_reader reader;
        bool has_runs;      /* a count precedes each hash */
        uint64_t hash, end; /* of the current run */
};

static void hashes_next(struct hashes *h) {
        const uint64_t n = h->has_runs ? byte_reader_uleb(&h->reader) : 1;

        h->end += MIN(n, OFFSET_MAX);
        h->hash = byte_reader_le64(&h->reader);
}

/* Admits the unread offsets from @hashes->end up to, but not including, @limit. Returns how many, or -ENOMEM. */
static int64_t admit(struct group *g, const struct hashes *hashes, uint64_t limit) {
        struct group_keys *k = g->keys;
        int64_t n_admitted = 0;

        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                struct offsets *unread = &k->unread[level];
                struct hashes h = *hashes;

                for (uint64_t at = h.end; (at = offsets_next(unread, at)) < limit;) {
                        const uint64_t end = MIN(limit, offsets_next_gap(unread, at));

                        if (offsets_remove(unread, at, end - 1) < 0 ||
                            offsets_add(&k->admitted, at, end - 1) < 0)
                                return -ENOMEM;
                        for (n_admitted += (int64_t) (end - at); at < end; at = MIN(end, h.end)) {
                                while (h.end <= at)
                                        hashes_next(&h);
                                if (admit_run(g,
                                              (struct parked_key){ h.hash, level },
                                              at,
                                              MIN(end, h.end),
                                              h.has_runs) < 0)
                                        return -ENOMEM;
                        }
                }
        }
        return n_admitted;
}

/* ---- Operations ---- */

static void
write_start(struct byte_writer *w, enum group_op op, const struct group *g, uint64_t first) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_uleb(w, g->id);
        byte_writer_uleb(w, g->n_resets);
        byte_writer_uleb(w, first);
}

void group_write_admit(struct byte_writer *w,
                       const struct group *g,
                       uint64_t first,
                       const uint64_t *hashes,
                       size_t n) {
        write_start(w, GROUP_OP_ADMIT, g, first);
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++)
                byte_writer_le64(w, hashes[i]);
}

void group_write_admit_runs(struct byte_writer *w,
                            const struct group *g,
                            uint64_t first,
                            const uint64_t *hashes,
                            size_t n) {
        size_t n_runs = 0;

        for (size_t i = 0; i < n; i++)
                n_runs += i == 0 || hashes[i] != hashes[i - 1];
        write_start(w, GROUP_OP_ADMIT_RUNS, g, first);
        byte_writer_uleb(w, n_runs);
        for (size_t i = 0, end = 0; i < n; i = end) {
                while (end < n && hashes[end] == hashes[i])
                        end++;
                byte_writer_uleb(w, end - i);
                byte_writer_le64(w, hashes[i]);
        }
}

int group_apply_admit(struct state *s, struct operation *op) {
        const struct hashes hashes = { .reader = op->items,
                                       .has_runs = op->code == GROUP_OP_ADMIT_RUNS,
                                       .end = op->offset };
        struct group *g = groups_find_id(&s->groups, op->group_id);
        struct hashes last = hashes;

        for (uint64_t i = 0; i < op->n && last.end <= OFFSET_MAX; i++)
                hashes_next(&last);
        if (op->offset > OFFSET_MAX ||
            (last.has_runs && last.end - op->offset > GROUP_ADMITTED_MAX))
                return -EBADMSG;
        if (!g || !g->keys || op->n_resets != g->n_resets)
                return g ? GROUP_STALE : GROUP_UNKNOWN;

        group_touch(&s->groups, g);
        return admit(g, &hashes, last.end) < 0 ? -ENOMEM : GROUP_DONE;
}

void group_write_retire(struct byte_writer *w,
                        const struct group *g,
                        uint64_t first,
                        uint64_t last,
                        bool has_expired) {
        write_start(w, GROUP_OP_RETIRE, g, first);
        byte_writer_uleb(w, last - first);
        byte_writer_u8(w, has_expired);
}

int group_apply_retire(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        struct waiting *w =
                g && g->keys && op->n_resets == g->n_resets ? group_waiting(g, op->offset) : NULL;
        uint64_t last;

        if (op->offset > OFFSET_MAX || op->n_more > OFFSET_MAX || op->flag > 1)
                return -EBADMSG;
        if (!w)
                return g ? GROUP_STALE : GROUP_UNKNOWN;

        last = MIN(w->last, op->offset + op->n_more);
        group_touch(&s->groups, g);
        if (w->state == WAITING_DYING)
                for_each_admitted(g, op->offset, last, admitted_drop_key);
        else if (op->flag) {
                g->n_expired += group_n_held(g, op->offset, last);
                if (waiting_cut(g, w, op->offset, last) < 0 ||
                    group_finish(g, op->offset, last) < 0)
                        return -ENOMEM;
        }
        return GROUP_DONE;
}

void group_write_count_running(struct byte_writer *w, const struct group *g) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_COUNT_RUNNING);
        byte_writer_uleb(w, g->id);
}

static void count_if_leased(struct group *g, struct admitted *a) {
        if (a->is_leased)
                count_running(g->keys, a, 1);
}

/* Returns an enum group_result, or -ENOMEM. */
static int start_counting(struct state *s, uint64_t group_id) {
        struct group *g = groups_find_id(&s->groups, group_id);

        if (!g || !group_keys_are_fair(g) || g->keys->counts_running)
                return g ? GROUP_STALE : GROUP_UNKNOWN;

        g->keys->counts_running = true;
        for_each_admitted(g, 0, OFFSET_MAX, count_if_leased);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                turns_count_running(g->keys->turns + level, &g->keys->running);
        return g->keys->is_out_of_memory ? -ENOMEM : GROUP_DONE;
}

int group_apply_count_running(struct state *s, struct operation *op) {
        return start_counting(s, op->group_id);
}

/* ---- Changes to the group ---- */

static void notify_leader(struct group *g) {
        if (list_is_empty(&g->unread))
                list_append(&g->groups->unread, &g->unread);
}

/* Makes the offsets in a range unread, except those that are finished or admitted. */
static void add_unread(struct group *g, uint64_t first, uint64_t last) {
        struct group_keys *k = g->keys;

        while ((first = offsets_next_gap(&g->done, first)) <= last) {
                const uint64_t known =
                        MIN(offsets_next(&k->admitted, first), offsets_next(&k->parked.all, first));
                const uint64_t end = MIN(offsets_next(&g->done, first), MIN(known, last + 1));

                if (end > first)
                        check(k, priorities_sort(g->partition, first, end - 1, k->unread));
                first = offsets_next_gap(&k->parked.all, offsets_next_gap(&k->admitted, end));
        }
}

void group_keys_on_due(struct group *g, uint64_t first, uint64_t last) {
        if (!g->keys)
                return;
        for_each_admitted(g, first, last, update_leasable);
        add_unread(g, first, last);
}

int group_keys_on_leased(struct group *g, uint64_t first, uint64_t last) {
        struct group_keys *k = g->keys;
        unsigned level;

        if (!k)
                return 0;

        level = priority_of(g->partition, first);
        k->n_leasable[level] -= last - first + 1;
        for (uint64_t offset = first; offset <= last; offset++) {
                struct admitted *a = id_table_find(&k->messages, offset);

                a->is_leasable = false;
                admitted_unlink(g, a);
                admitted_link(g, a, /* is_leased= */ true);
        }
        notify_leader(g);
        return offsets_remove(&k->leasable[level], first, last);
}

void group_keys_on_taken(struct group *g, uint64_t offset) {
        struct parked_set *set = g->keys ? parked_find_offset(&g->keys->parked, offset) : NULL;
        struct admitted *a;

        if (set)
                unpark(g, set, offset);
        a = g->keys ? id_table_find(&g->keys->messages, offset) : NULL;
        if (!a)
                return;
        if (g->keys->is_fair && !BUG(KEEP_TURN))
                turns_charge(g->keys->turns + a->level, a->turn);
        admitted_move(g, a, /* is_leased= */ true);
        notify_leader(g);
}

/* Whether a run waits for its own delay, which is not in the delay index (I1). */
static bool is_before_its_time(const struct waiting *w) {
        return w->state == WAITING_DELAYED && w->n_failures == 0;
}

void group_keys_on_returned(struct group *g, const struct waiting *w) {
        if (!g->keys)
                return;
        if (is_before_its_time(w) && !g->keys->admits_delayed)
                group_keys_on_finished(g, w->first, w->last);
        else
                for_each_admitted(g, w->first, w->last, admitted_return);
}

void group_keys_on_finished(struct group *g, uint64_t first, uint64_t last) {
        struct group_keys *k = g->keys;

        if (!k)
                return;
        check(k, parked_remove(&k->parked, first, last));
        for_each_admitted(g, first, last, admitted_free);
        check(k, offsets_remove(&k->admitted, first, last));
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                check(k, offsets_remove(&k->unread[level], first, last));
}

void member_sort_leases(struct member *m) {
        if (!group_keys_are_fair(m->group) || m->n_leased < 2)
                return;
        MAP_FOREACH(&m->group->leases, n) {
                struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                if (l->member == m) {
                        list_remove(&l->of_member);
                        list_append(&m->leases, &l->of_member);
                }
        }
}

void group_keys_free(struct group *g) {
        struct group_keys *k = g->keys;

        if (!k)
                return;

        g->groups->n_admitted -= k->messages.n_items;
        id_table_done(&k->messages);
        id_table_done(&k->keys);
        id_table_done(&k->running);
        offsets_done(&k->admitted);
        parked_done(&k->parked);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                offsets_done(&k->unread[level]);
                offsets_done(&k->leasable[level]);
                if (k->is_fair)
                        turns_done(k->turns + level);
        }
        list_remove(&g->keyed);
        list_remove(&g->unread);
        g->keys = mem_free(k);
}

/* Makes the delayed offsets unread that the group has moved past since the last call (I1). */
static void add_delayed(struct group *g) {
        struct group_keys *k = g->keys;

        if (k->admits_delayed && k->delayed_end < g->next_offset)
                add_unread(g, MAX(k->delayed_end, g->first_offset), g->next_offset - 1);
        k->delayed_end = g->next_offset;
}

/* Starts with everything unread that the group has in flight. Returns 0 or -ENOMEM. */
static int group_keys_new(struct group *g, uint32_t limit, bool admits_delayed, bool is_fair) {
        struct group_keys *k =
                mem_alloc0(sizeof(*k) + (is_fair ? PRIORITY_LEVELS * sizeof(struct turns) : 0));

        if (!k)
                return -ENOMEM;

        g->keys = k;
        list_append(&g->partition->keyed_groups, &g->keyed);
        notify_leader(g);
        k->limit = limit;
        k->is_fair = is_fair;
        k->admits_delayed = admits_delayed;
        k->is_prompt = g->queue.is_prompt;
        offsets_init(&k->admitted);
        parked_init(&k->parked, &g->groups->n_admitted);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                offsets_init(&k->unread[level]);
                offsets_init(&k->leasable[level]);
                if (is_fair)
                        turns_init(k->turns + level);
                check(k, offsets_add_all(&k->unread[level], &g->ready[level]));
        }
        MAP_FOREACH(&g->leases, n) {
                const struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                add_unread(g, l->first, l->last);
        }
        MAP_FOREACH(&g->waiting, n) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                if (!is_before_its_time(w))
                        add_unread(g, w->first, w->last);
        }
        add_delayed(g);
        return k->is_out_of_memory ? -ENOMEM : 0;
}

int group_keys_update(struct group *g) {
        const uint32_t limit = g->limits.per_key + (BUG(KEY_OVERRUN) && g->limits.per_key > 0);
        const bool admits_delayed = g->queue.is_fifo && g->queue.is_exact;
        struct group_keys *k = g->keys;

        if (limit == 0 && !g->limits.is_fair) {
                group_keys_free(g);
                return 0;
        }
        if (!k || k->admits_delayed != admits_delayed || k->is_fair != g->limits.is_fair ||
            (k->limit == 0) != (limit == 0)) {
                group_keys_free(g);
                return group_keys_new(g, limit, admits_delayed, g->limits.is_fair);
        }

        add_delayed(g);
        notify_leader(g);
        if (k->limit != limit || k->is_prompt != g->queue.is_prompt) {
                k->is_prompt = g->queue.is_prompt;
                k->limit = limit;
                /* The order of the turns depends on this order, so it must not be that of a hash table. */
                for_each_admitted(g, 0, OFFSET_MAX, admitted_balance);
        }
        return k->is_out_of_memory ? -ENOMEM : 0;
}

/* ---- Queries ---- */

bool group_keys_have_unread_leases(const struct group *g) {
        return g->keys && g->keys->limit > 0 && g->n_leased > g->keys->n_leased;
}

uint64_t group_keys_n_leasable(const struct group *g) {
        uint64_t n = 0;

        for (unsigned level = 0; g->keys && level < PRIORITY_LEVELS; level++)
                n += g->keys->n_leasable[level];
        return n;
}

bool group_keys_have_place(const struct group *g, uint64_t offset) {
        const struct admitted *a = g->keys ? id_table_find(&g->keys->messages, offset) : NULL;

        return a ? a->is_placed : !g->keys;
}

bool group_keys_are_fair(const struct group *g) {
        return g->keys && g->keys->is_fair;
}

bool group_keys_count_running(const struct group *g) {
        return g->keys && g->keys->counts_running;
}

uint64_t group_keys_next_load(const struct group *g, unsigned level) {
        const struct turn *x = group_keys_are_fair(g) ? turns_first(g->keys->turns + level) : NULL;

        return x ? x->lane->n_running : 0;
}

bool group_keys_allow(const struct group *g, unsigned level, uint64_t offset, unsigned n_advance) {
        const struct admitted *a = id_table_find(&g->keys->messages, offset);

        return a && a->level == level && turns_allow(g->keys->turns + level, a->turn, n_advance);
}

bool group_keys_next_run(const struct group *g,
                         unsigned level,
                         uint64_t *ret_first,
                         uint64_t *ret_last) {
        struct group_keys *k = g->keys;

        if (k->is_fair) {
                const struct turn *x = turns_first(k->turns + level);

                if (x)
                        *ret_first = *ret_last = x->offset;
                return x;
        }
        if (k->n_leasable[level] == 0)
                return false;
        *ret_first = offsets_next(&k->leasable[level], g->first_offset);
        *ret_last = offsets_next_gap(&k->leasable[level], *ret_first) - 1;
        return true;
}

static const struct admitted *first_of_key(const struct admitted *a) {
        return a && a->key ? admitted_of(map_first(&a->key->queue)) : NULL;
}

bool group_keys_next_of_key(const struct group *g, uint64_t offset, uint64_t *ret) {
        const struct admitted *a = id_table_find(&g->keys->messages, offset);
        const struct admitted *next = first_of_key(a);
        const struct map_node *leased = next ? map_next(&a->in_queue) : NULL;

        if (!next || !is_ready(g, next->by_offset.id, /* may_be_retry= */ true) ||
            (leased && rank_compare(next, leased) > 0))
                return false;
        *ret = next->by_offset.id;
        return true;
}

bool group_keys_is_out_of_turn(const struct group *g, uint64_t offset) {
        const struct admitted *a = g->keys && g->keys->admits_delayed
                                           ? id_table_find(&g->keys->messages, offset)
                                           : NULL;
        const struct admitted *first = first_of_key(a);

        if (first && first->level >= a->level && first->by_offset.id < offset)
                return true;
        if (!a || !a->key || !a->is_leased || !g->keys->is_prompt)
                return false;
        /* A member and the holder of its held leases differ only in the highest bit of the id. */
        first = admitted_of(map_first(&a->key->leased));
        return ((group_lease(g, first->by_offset.id)->member->id ^
                 group_lease(g, offset)->member->id) &
                INT64_MAX) != 0;
}

struct offsets *group_keys_unread(const struct group *g, unsigned level) {
        return g->keys ? &g->keys->unread[level] : NULL;
}

static bool has_unread(const struct group *g, unsigned level) {
        return g->keys && g->keys->unread[level].chunks.n_nodes > 0;
}

static uint64_t room_to_admit(const struct group *g, unsigned level) {
        const uint64_t n_total = g->groups->n_admitted;
        uint64_t n_max = n_total < SHARD_ADMITTED_MAX ? GROUP_ADMITTED_MAX : GROUP_ADMITTED_MIN;

        if (n_total < SHARD_WAITING_KEYS_MAX)
                n_max += (g->n_failed + g->n_leased) * (g->keys->limit > 0 ? WAITING_KEY_ROOM : 1);
        return n_max - MIN(n_max, g->keys->n_admitted[level] + g->keys->parked.n_chunks[level]);
}

/* A key gets turns only once it has been read, so a fair group reads as far ahead as it can. It does that in large steps,
 * and leaves half of the shard's room to groups that lack leasable messages. */
static uint64_t n_to_read_ahead(const struct group *g, unsigned level) {
        const uint64_t room = room_to_admit(g, level);

        return g->keys->is_fair && room >= LEASABLE_MIN &&
                               g->groups->n_admitted < SHARD_ADMITTED_MAX / 2
                       ? room
                       : 0;
}

uint64_t group_keys_n_wanted(const struct group *g, unsigned level) {
        const uint64_t n_enough = MAX(LEASABLE_MIN, g->n_leased) +
                                  (group_keys_are_fair(g) ? g->n_waiting[WAITING_READY] : 0);

        if (!has_unread(g, level))
                return 0;
        if (g->keys->n_leasable[level] >= n_enough && !group_keys_have_unread_leases(g))
                return n_to_read_ahead(g, level);
        /* The steps grow while the leader reads through a backlog. */
        return MIN(MAX(n_enough, g->keys->parked.n_messages), room_to_admit(g, level));
}

static bool is_stalled(const struct group *g, unsigned level) {
        return has_unread(g, level) && (g->keys->n_blocked > 0 || g->n_failed > 0) &&
               room_to_admit(g, level) == 0 &&
               !(g->keys->is_fair && g->keys->n_leasable[level] > 0);
}

bool group_keys_are_stalled(const struct group *g) {
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                if (is_stalled(g, level))
                        return true;
        return false;
}

uint64_t group_keys_n_blocked(const struct group *g) {
        const struct group_keys *k = g->keys;

        return k && k->limit > 0 ? k->n_blocked + k->parked.n_messages - k->parked.n_keyless : 0;
}

bool group_keys_are_held(const struct group *g, uint64_t first, uint64_t last) {
        for (; g->keys && (first = offsets_next(&g->keys->admitted, first)) <= last; first++) {
                const struct admitted *a = id_table_find(&g->keys->messages, first);

                if (a->key && a->is_placed)
                        return true;
        }
        return false;
}

/* Returns the lowest offset of a key that has a place. */
static uint64_t key_first_placed(const struct key_queue *key) {
        uint64_t first = UINT64_MAX;

        MAP_FOREACH(&key->leased, n)
                first = MIN(first, admitted_of(n)->by_offset.id);
        for (const struct admitted *a = key->last_placed; a;
             a = admitted_of(map_prev(&a->in_queue)))
                first = MIN(first, a->by_offset.id);
        return first;
}

/* Returns the key with the most blocked messages, or NULL if no message is blocked. */
static const struct key_queue *busiest_key(const struct group_keys *k) {
        const struct key_queue *busiest = NULL;
        size_t n_most = 0;

        for (const struct key_queue *key = id_table_next(&k->keys, NULL); key;
             key = id_table_next(&k->keys, &key->by_hash))
                if (key->queue.n_nodes - key->n_placed > n_most) {
                        n_most = key->queue.n_nodes - key->n_placed;
                        busiest = key;
                }
        return busiest;
}

bool group_keys_find_blocker(const struct group *g, uint64_t offset, uint64_t *ret_blocker) {
        struct group_keys *k = g->keys;
        const struct admitted *a = k ? id_table_find(&k->messages, offset) : NULL;
        const struct parked_set *set = k ? parked_find_offset(&k->parked, offset) : NULL;
        const unsigned level = priority_of(g->partition, offset);

        if (set && k->limit > 0 && set->key.hash != KEY_HASH_NONE) {
                *ret_blocker = key_first_placed(id_table_find(&k->keys, set->key.hash));
                return true;
        }
        if (a && !a->is_leased && !a->is_placed) {
                *ret_blocker = key_first_placed(a->key);
                return true;
        }
        if (!k || k->n_blocked == 0 || !is_stalled(g, level) ||
            !offsets_has(&k->unread[level], offset))
                return false;

        *ret_blocker = key_first_placed(busiest_key(k));
        return true;
}

/* ---- Checkpoint ---- */

/* Returns the keys of a group in groups.by_id if they are of that kind, or NULL. */
static struct group_keys *keys_of(const struct map_node *n, bool is_fair) {
        struct group_keys *k = CONTAINER_OF(n, struct group, by_id)->keys;

        return k && k->is_fair == is_fair ? k : NULL;
}

static uint64_t count_groups(const struct state *s, bool is_fair) {
        uint64_t n_groups = 0;

        MAP_FOREACH(&s->groups.by_id, n)
                n_groups += !!keys_of(n, is_fair);
        return n_groups;
}

bool group_keys_are_used(const struct state *s) {
        return count_groups(s, /* is_fair= */ false) > 0;
}

static void encode_groups(const struct state *s, bool is_fair, struct byte_writer *w) {
        byte_writer_uleb(w, count_groups(s, is_fair));
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);
                struct group_keys *k = keys_of(n, is_fair);

                if (!k)
                        continue;
                byte_writer_uleb(w, g->id);
                byte_writer_uleb(w,
                                 k->limit | (k->admits_delayed ? LIMIT_ADMITS_DELAYED : 0) |
                                         (k->is_prompt ? LIMIT_IS_PROMPT : 0));
                offsets_encode(&k->admitted, g->first_offset, w);
                for (uint64_t at = 0; (at = offsets_next(&k->admitted, at)) != UINT64_MAX; at++) {
                        const struct admitted *a = id_table_find(&k->messages, at);

                        byte_writer_le64(w,
                                         is_fair  ? a->turn->hash
                                         : a->key ? a->key->by_hash.id
                                                  : KEY_HASH_NONE);
                }
        }
}

void group_keys_encode(const struct state *s, struct byte_writer *w) {
        encode_groups(s, /* is_fair= */ false, w);
}

static int decode_group(struct state *s, bool is_fair, struct byte_reader *b) {
        struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
        const uint64_t stored = byte_reader_uleb(b),
                       limit = stored & ~(LIMIT_ADMITS_DELAYED | LIMIT_IS_PROMPT);
        _cleanup_(offsets_done) struct offsets admitted;
        int r;

        offsets_init(&admitted);
        if (!g || g->keys || (limit == 0 && !is_fair) || limit > UINT32_MAX)
                return -EBADMSG;
        r = group_keys_new(g, (uint32_t) limit, stored & LIMIT_ADMITS_DELAYED, is_fair);
        if (r >= 0)
                r = offsets_decode(&admitted, g->first_offset, g->next_offset, b);
        if (r < 0)
                return r;

        g->keys->is_prompt = stored & LIMIT_IS_PROMPT;
        for (uint64_t at = 0, n; (at = offsets_next(&admitted, at)) != UINT64_MAX; at += n) {
                const struct hashes hashes = { .reader = *b, .end = at };
                int64_t n_admitted;

                n = offsets_next_gap(&admitted, at) - at;
                if (n > byte_reader_left(b) / 8 || !byte_reader_take(b, (size_t) n * 8))
                        return -EBADMSG;
                n_admitted = admit(g, &hashes, at + n);
                if (n_admitted != (int64_t) n)
                        return n_admitted == -ENOMEM ? -ENOMEM : -EBADMSG;
        }
        return g->keys->is_out_of_memory ? -ENOMEM : 0;
}

int group_keys_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_group(s, /* is_fair= */ false, b);
        return r;
}

static uint64_t count_parked_sets(const struct state *s, bool is_fair) {
        uint64_t n_sets = 0;

        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group_keys *k = keys_of(n, is_fair);

                n_sets += k ? k->parked.sets.n_nodes : 0;
        }
        return n_sets;
}

bool group_parked_are_used(const struct state *s) {
        return count_parked_sets(s, /* is_fair= */ false) > 0;
}

static void encode_parked(const struct state *s, bool is_fair, struct byte_writer *w) {
        byte_writer_uleb(w, count_parked_sets(s, is_fair));
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (!keys_of(n, is_fair))
                        continue;
                MAP_FOREACH(&g->keys->parked.sets, i) {
                        struct parked_set *set = CONTAINER_OF(i, struct parked_set, by_key);

                        byte_writer_uleb(w, g->id);
                        byte_writer_le64(w, set->key.hash);
                        byte_writer_u8(w, (uint8_t) set->key.level);
                        offsets_encode(&set->offsets, g->first_offset, w);
                }
        }
}

void group_parked_encode(const struct state *s, struct byte_writer *w) {
        encode_parked(s, /* is_fair= */ false, w);
}

/* I5. Returns the offset after which a key may have parked messages, or UINT64_MAX. */
static uint64_t parks_after(const struct group_keys *k, struct parked_key id) {
        const struct key_queue *key = id_table_find(&k->keys, id.hash);
        const struct turn *last =
                k->is_fair ? turns_last_new(k->turns + id.level, id.hash, KEY_FAIR_QUEUED) : NULL;

        if (!key)
                return last ? last->offset : UINT64_MAX;
        return key->n_queued[id.level] < queued_max(k) - k->limit
                       ? UINT64_MAX
                       : last_queued(key, id.level)->by_offset.id;
}

static int decode_parked_set(struct state *s, struct byte_reader *b) {
        const struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
        const uint64_t hash = byte_reader_le64(b);
        const struct parked_key id = { hash, byte_reader_u8(b) };
        _cleanup_(offsets_done) struct offsets set;
        int r;

        offsets_init(&set);
        if (!g || !g->keys || id.level >= PRIORITY_LEVELS)
                return -EBADMSG;
        r = offsets_decode(&set, g->first_offset, g->next_offset, b);
        for (uint64_t at = 0, end; r >= 0 && (at = offsets_next(&set, at)) != UINT64_MAX;
             at = end) {
                struct offsets *unread = &g->keys->unread[id.level];

                end = offsets_next_gap(&set, at);
                if (offsets_count(unread, at, end - 1) != end - at || at < parks_after(g->keys, id))
                        return -EBADMSG; /* I5 */
                r = offsets_remove(unread, at, end - 1)
                            ?: parked_add(&g->keys->parked, id, at, end - 1);
        }
        return r;
}

int group_parked_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_parked_set(s, b);
        return r;
}

bool group_turns_are_used(const struct state *s) {
        return count_groups(s, /* is_fair= */ true) > 0;
}

void group_turns_encode(const struct state *s, struct byte_writer *w) {
        encode_groups(s, /* is_fair= */ true, w);
        encode_parked(s, /* is_fair= */ true, w);
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group_keys *k = keys_of(n, /* is_fair= */ true);

                for (unsigned level = 0; k && level < PRIORITY_LEVELS; level++)
                        turns_encode(k->turns + level, w);
        }
}

static struct turn *find_turn(void *messages, uint64_t offset) {
        struct admitted *a = id_table_find(messages, offset);

        return a ? a->turn : NULL;
}

int group_turns_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_group(s, /* is_fair= */ true, b);
        if (r >= 0)
                r = group_parked_decode(s, b);
        MAP_FOREACH(&s->groups.by_id, n) {
                struct group_keys *k = keys_of(n, /* is_fair= */ true);

                for (unsigned level = 0; r >= 0 && k && level < PRIORITY_LEVELS; level++)
                        r = turns_decode(k->turns + level, b, find_turn, &k->messages);
        }
        return r;
}

bool group_running_is_used(const struct state *s) {
        MAP_FOREACH(&s->groups.by_id, n)
                if (group_keys_count_running(CONTAINER_OF(n, struct group, by_id)))
                        return true;
        return false;
}

void group_running_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (group_keys_count_running(g))
                        byte_writer_uleb(w, g->id);
        }
        byte_writer_uleb(w, 0);
}

int group_running_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t id; (id = byte_reader_uleb(b)) != 0;) {
                const int r = start_counting(s, id);

                if (r != GROUP_DONE)
                        return r < 0 ? r : -EBADMSG;
        }
        return 0;
}

bool group_turns_are_valid(const struct group *g) {
        for (unsigned level = 0; group_keys_are_fair(g) && level < PRIORITY_LEVELS; level++)
                if (!turns_are_valid(g->keys->turns + level))
                        return false;
        return true;
}
