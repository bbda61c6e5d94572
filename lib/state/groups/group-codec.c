/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Groups as a section of a checkpoint (groups_encode() in group.h has the layout). What is read is believed as
 * far as it keeps I1 and I2 of group.h: else it is no checkpoint.
 */

#include "state/groups/group-internal.h"
#include "state/groups/jobs/roles.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/state.h"

static void encode_member(const struct member *m, struct byte_writer *w) {
        byte_writer_le64(w, m->id);
        byte_writer_string(w, m->name);
        byte_writer_uleb(w, m->window);
        byte_writer_u8(w, !list_is_empty(&m->in_turns) ? 1 : m->has_departed ? 2 : 0);
}

static void encode_members(const struct group *g, struct byte_writer *w) {
        byte_writer_uleb(w, g->members.n_nodes);
        LIST_FOREACH(&g->turns, m, struct member, in_turns)
                encode_member(m, w);
        MAP_FOREACH(&g->members, n) {
                const struct member *m = CONTAINER_OF(n, struct member, by_id);

                if (list_is_empty(&m->in_turns))
                        encode_member(m, w);
        }
}

void groups_encode(const struct groups *gs, struct byte_writer *w) {
        byte_writer_uleb(w, gs->next_id);
        byte_writer_uleb(w, gs->by_name.n_nodes);
        MAP_FOREACH(&gs->by_name, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);
                const uint64_t sums[] = { g->n_recent,      g->n_recent_dead, g->n_acked,
                                          g->n_redelivered, g->n_dead,        g->n_expired,
                                          g->n_lost };

                byte_writer_uleb(w, g->partition->id);
                byte_writer_string(w, g->name);
                byte_writer_uleb(w, g->id);
                byte_writer_uleb(w, g->n_resets);
                byte_writer_u8(w, (uint8_t) g->pause);
                byte_writer_uleb(w, g->settings.lease_ms);
                byte_writer_uleb(w, g->settings.tries);
                byte_writer_uleb(w, g->settings.backoff_min_ms);
                byte_writer_uleb(w, g->settings.backoff_max_ms);
                byte_writer_uleb(w, g->first_offset);
                byte_writer_uleb(w, g->next_offset);
                offsets_encode(&g->done, g->first_offset, w);
                for (size_t i = 0; i < ELEMENTSOF(sums); i++)
                        byte_writer_uleb(w, sums[i]);
                encode_members(g, w);

                byte_writer_uleb(w, g->leases.n_nodes);
                MAP_FOREACH(&g->leases, k) {
                        const struct lease *l = CONTAINER_OF(k, struct lease, by_offset);

                        byte_writer_uleb(w, l->first);
                        byte_writer_uleb(w, l->last - l->first);
                        byte_writer_le64(w, l->member->id);
                        byte_writer_uleb(w, l->delivery);
                        byte_writer_uleb(w, l->n_failures);
                }
                byte_writer_uleb(w, g->waiting.n_nodes);
                MAP_FOREACH(&g->waiting, k) {
                        const struct waiting *x = CONTAINER_OF(k, struct waiting, by_offset);

                        byte_writer_uleb(w, x->first);
                        byte_writer_uleb(w, x->last - x->first);
                        byte_writer_u8(w, (uint8_t) x->state);
                        byte_writer_uleb(w, x->n_deliveries);
                        byte_writer_uleb(w, x->n_failures);
                        byte_writer_le64(w, (uint64_t) x->due_ms);
                }
        }
}

static int decode_members(struct group *g, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t id = byte_reader_le64(b);
                _cleanup_(mem_freep) char *name = byte_reader_string(b, MEMBER_NAME_MAX);
                uint64_t window = byte_reader_uleb(b);
                uint8_t flag = byte_reader_u8(b);
                struct member *m;

                if (b->failed)
                        return byte_reader_result(b);
                if (group_find_member(g, id) || window > GROUP_WINDOW_MAX || flag > 2 ||
                    (flag == 2 && window > 0))
                        return -EBADMSG;
                if (member_new(g, id, &m) < 0)
                        return -ENOMEM;
                m->name = TAKE_PTR(name);
                m->window = (uint32_t) window;
                m->has_departed = flag == 2;
                if (flag == 1)
                        list_append(&g->turns, &m->in_turns);
        }
        return b->failed ? -EBADMSG : 0;
}

/* A run of offsets that nothing has yet (I1). Return: whether it is one. */
static bool
decode_run(struct group *g, struct byte_reader *b, uint64_t *ret_first, uint64_t *ret_last) {
        uint64_t first = byte_reader_uleb(b), more = byte_reader_uleb(b);
        struct map_node *n;

        if (b->failed || first < g->first_offset || first >= g->next_offset ||
            more >= g->next_offset - first || group_lease(g, first) || group_waiting(g, first))
                return false;
        *ret_first = first;
        *ret_last = first + more;
        n = map_find_ge(&g->leases, &first);
        if (n && CONTAINER_OF(n, struct lease, by_offset)->first <= *ret_last)
                return false;
        n = map_find_ge(&g->waiting, &first);
        return !n || CONTAINER_OF(n, struct waiting, by_offset)->first > *ret_last;
}

static int decode_leases(struct group *g, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t first, last, n_held;
                uint32_t delivery, n_failures;
                struct member *m;

                if (!decode_run(g, b, &first, &last))
                        return -EBADMSG;
                m = group_find_member(g, byte_reader_le64(b));
                delivery = (uint32_t) byte_reader_uleb(b);
                n_failures = (uint32_t) byte_reader_uleb(b);
                n_held = group_n_held(g, first, last);
                if (b->failed || !m || n_held == 0)
                        return -EBADMSG;
                if (lease_new(m, first, last, n_held, delivery, n_failures, NULL) < 0)
                        return -ENOMEM;
                m->n_leased += n_held;
                g->n_leased += n_held;
        }
        return b->failed ? -EBADMSG : 0;
}

static int decode_waiting(struct group *g, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                struct waiting w = {}, *new;
                uint8_t state;

                if (!decode_run(g, b, &w.first, &w.last))
                        return -EBADMSG;
                state = byte_reader_u8(b);
                w.state = state;
                w.n_deliveries = (uint32_t) byte_reader_uleb(b);
                w.n_failures = (uint32_t) byte_reader_uleb(b);
                w.due_ms = (int64_t) byte_reader_le64(b);
                w.n_held = group_n_held(g, w.first, w.last);
                if (b->failed || state >= _WAITING_STATE_MAX || w.n_held == 0)
                        return -EBADMSG;
                new = mem_dup(&w, sizeof(w));
                if (!new)
                        return -ENOMEM;
                waiting_link(g, new); /* as it was: they became one before, where they do */
        }
        return b->failed ? -EBADMSG : 0;
}

/* I2: only a member with room has a turn. I1 needs the delay index, so state_decode() checks it. */
static bool group_is_sound(struct group *g) {
        LIST_FOREACH(&g->turns, m, struct member, in_turns)
                if (m->n_leased >= m->window)
                        return false;
        return true;
}

static int decode_group(struct state *s, struct byte_reader *b) {
        uint64_t partition_id = byte_reader_uleb(b), id, sums[7];
        _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
        struct partition *p = state_partition(s, partition_id);
        struct group *g;
        uint8_t pause;
        int r;

        id = byte_reader_uleb(b);
        if (b->failed)
                return byte_reader_result(b);
        if (!p || id >= s->groups.next_id)
                return -EBADMSG;
        r = group_new(&s->groups, p, name, id, &g);
        if (r < 0)
                return r;

        g->n_resets = (uint32_t) byte_reader_uleb(b);
        pause = byte_reader_u8(b);
        g->pause = pause;
        group_note_pause(g);
        g->settings.lease_ms = (uint32_t) byte_reader_uleb(b);
        g->settings.tries = (uint32_t) byte_reader_uleb(b);
        g->settings.backoff_min_ms = (uint32_t) byte_reader_uleb(b);
        g->settings.backoff_max_ms = (uint32_t) byte_reader_uleb(b);
        g->first_offset = byte_reader_uleb(b);
        g->next_offset = byte_reader_uleb(b);
        if (b->failed || pause > GROUP_TRIPPED || g->settings.backoff_min_ms == 0 ||
            g->first_offset > g->next_offset || g->next_offset > p->next_offset)
                return -EBADMSG;
        r = offsets_decode(&g->done, g->first_offset, g->next_offset, b);
        if (r < 0)
                return r;
        for (size_t i = 0; i < ELEMENTSOF(sums); i++)
                sums[i] = byte_reader_uleb(b);
        g->n_recent = (unsigned) MIN(sums[0], (uint64_t) GROUP_BREAKER_MESSAGES);
        g->n_recent_dead = (unsigned) MIN(sums[1], (uint64_t) GROUP_BREAKER_MESSAGES);
        g->n_acked = sums[2];
        g->n_redelivered = sums[3];
        g->n_dead = sums[4];
        g->n_expired = sums[5];
        g->n_lost = sums[6];

        r = decode_members(g, b);
        if (r >= 0)
                r = decode_leases(g, b);
        if (r >= 0)
                r = decode_waiting(g, b);
        if (r >= 0 && !group_is_sound(g))
                return -EBADMSG;
        if (r >= 0 && g->pause == GROUP_RUNS && !list_is_empty(&g->turns))
                list_append(&p->hungry_groups, &g->hungry); /* I3: there was nothing for it */
        return r;
}

int groups_decode(struct state *s, struct byte_reader *b) {
        uint64_t n;
        int r;

        s->groups.next_id = byte_reader_uleb(b);
        if (s->groups.next_id == 0)
                return -EBADMSG;
        n = byte_reader_uleb(b);
        for (uint64_t i = 0; i < n && !b->failed; i++) {
                r = decode_group(s, b);
                if (r < 0)
                        return r;
        }
        return b->failed ? -EBADMSG : 0;
}

/* Returns the number of held leases, and writes them unless @w is NULL. */
static uint64_t holds_walk(const struct groups *gs, struct byte_writer *w) {
        uint64_t n_held = 0;

        MAP_FOREACH(&gs->by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->leases, k) {
                        const struct lease *l = CONTAINER_OF(k, struct lease, by_offset);

                        if (l->until_ms == 0)
                                continue;
                        n_held++;
                        if (!w)
                                continue;
                        byte_writer_uleb(w, g->id);
                        byte_writer_uleb(w, l->first);
                        byte_writer_le64(w, (uint64_t) l->until_ms);
                }
        }
        return n_held;
}

bool holds_are_used(const struct state *s) {
        return holds_walk(&s->groups, /* w= */ NULL) > 0;
}

void holds_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, holds_walk(&s->groups, /* w= */ NULL));
        (void) holds_walk(&s->groups, w);
}

int holds_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n; i++) {
                const struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
                const uint64_t offset = byte_reader_uleb(b);
                const int64_t until_ms = (int64_t) byte_reader_le64(b);
                struct lease *l = g ? group_lease(g, offset) : NULL;

                if (b->failed || !l || l->first != l->last || l->until_ms != 0 || until_ms <= 0)
                        return -EBADMSG;
                l->until_ms = until_ms;
        }
        return 0;
}

/* The flags of roles are stored in a checkpoint section of their own, so that an older program
 * reports a newer format instead of corruption. */
#define ROLE_FLAGS ((unsigned) _GROUP_FLAGS_ALL & ~(GROUP_OF_SENDER - 1u))

/* Returns the number of groups that have some of these flags, and writes them unless @w is NULL. */
static uint64_t flags_walk(const struct groups *gs, unsigned mask, struct byte_writer *w) {
        uint64_t n_flagged = 0;

        MAP_FOREACH(&gs->by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                n_flagged += (g->flags & mask) != 0;
                if (w && (g->flags & mask)) {
                        byte_writer_uleb(w, g->id);
                        byte_writer_uleb(w, g->flags & mask);
                }
        }
        return n_flagged;
}

static void flags_encode(const struct state *s, unsigned mask, struct byte_writer *w) {
        byte_writer_uleb(w, flags_walk(&s->groups, mask, /* w= */ NULL));
        (void) flags_walk(&s->groups, mask, w);
}

static int flags_decode(struct state *s, unsigned mask, struct byte_reader *b) {
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
                const uint64_t flags = byte_reader_uleb(b);

                if (!g || (g->flags & mask) || flags == 0 || (flags & ~(uint64_t) mask))
                        return -EBADMSG;
                g->flags |= (unsigned) flags;
        }
        return 0;
}

bool group_flags_are_used(const struct state *s) {
        return flags_walk(&s->groups, ~ROLE_FLAGS, /* w= */ NULL) > 0;
}

void group_flags_encode(const struct state *s, struct byte_writer *w) {
        flags_encode(s, ~ROLE_FLAGS, w);
}

int group_flags_decode(struct state *s, struct byte_reader *b) {
        return flags_decode(s, _GROUP_FLAGS_ALL & ~ROLE_FLAGS, b);
}

bool roles_are_used(const struct state *s) {
        return flags_walk(&s->groups, ROLE_FLAGS, /* w= */ NULL) > 0;
}

void roles_encode(const struct state *s, struct byte_writer *w) {
        flags_encode(s, ROLE_FLAGS, w);
}

int roles_decode(struct state *s, struct byte_reader *b) {
        return flags_decode(s, ROLE_FLAGS, b);
}
