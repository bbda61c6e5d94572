/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/ordered/ordered.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/operation.h"

static int group_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct ordered_group, by_name)->name);
}

static int member_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct ordered_member, by_name)->name);
}

static int partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct ordered_partition, by_id)->id);
}

static int owned_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct ordered_partition, of_owner)->id);
}

static int topic_compare(const void *key, const void *element) {
        return strcmp(key, *(char *const *) element);
}

/* ---- Lookups ---- */

struct ordered_group *ordered_group(const struct ordered_groups *gs, const char *name) {
        struct map_node *n = map_find(&gs->by_name, name);

        return n ? CONTAINER_OF(n, struct ordered_group, by_name) : NULL;
}

struct ordered_member *ordered_member(const struct ordered_group *g, const char *name) {
        struct map_node *n = g ? map_find(&g->members, name) : NULL;

        return n ? CONTAINER_OF(n, struct ordered_member, by_name) : NULL;
}

struct ordered_partition *ordered_partition(const struct ordered_group *g, uint64_t id) {
        struct map_node *n = g ? map_find(&g->partitions, &id) : NULL;

        return n ? CONTAINER_OF(n, struct ordered_partition, by_id) : NULL;
}

bool ordered_is_subscribed(const struct ordered_group *g, const char *topic) {
        if (!g)
                return false;
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                if (bsearch(topic, m->topics, m->n_topics, sizeof(char *), topic_compare))
                        return true;
        }
        return false;
}

bool ordered_owns(const struct ordered_group *g,
                  const char *member,
                  uint64_t generation,
                  uint64_t partition_id) {
        const struct ordered_partition *p = ordered_partition(g, partition_id);

        if (ordered_is_classic(g))
                return ordered_member(g, member) && generation == g->generation;
        if (!p || !streq(p->owner->name, member))
                return false;
        return generation == 0 ||
               (MAX(p->granted, p->owner->joined) <= generation && generation <= g->generation);
}

void ordered_number_members(const struct ordered_group *g) {
        uint32_t index = 0;

        MAP_FOREACH(&g->members, n)
                CONTAINER_OF(n, struct ordered_member, by_name)->index = index++;
}

const char *ordered_exceeded_limit(const struct ordered_groups *gs,
                                   const char *group,
                                   const char *member,
                                   size_t n_topics) {
        const struct ordered_group *g = ordered_group(gs, group);
        const struct ordered_member *m = ordered_member(g, member);

        if (!g && gs->by_name.n_nodes >= ORDERED_GROUPS_MAX)
                return "4096 ordered groups with members";
        if (g && !m && g->members.n_nodes >= ORDERED_MEMBERS_MAX)
                return "1024 members in a group";
        if (gs->n_subscriptions - (m ? m->n_topics : 0) + n_topics > ORDERED_SUBSCRIPTIONS_MAX)
                return "100000 topic subscriptions in all ordered groups";
        return NULL;
}

/* ---- Partitions ---- */

static void partition_set_target(struct ordered_partition *p, struct ordered_member *m) {
        if (p->target)
                p->target->n_targeted--;
        p->target = m;
        if (m)
                m->n_targeted++;
}

static void partition_grant(struct ordered_partition *p, struct ordered_member *m, uint64_t since) {
        p->owner = m;
        p->granted = since;
        p->revoked = 0;
        p->is_unused = true;
        (void) map_insert(&m->owned, &p->id, &p->of_owner, NULL);
}

static struct ordered_partition *
partition_new(struct ordered_groups *gs, struct ordered_group *g, uint64_t id) {
        struct ordered_partition *p = new0(struct ordered_partition, 1);

        if (!p)
                return NULL;
        p->id = id;
        (void) map_insert(&g->partitions, &id, &p->by_id, NULL);
        gs->n_partitions++;
        return p;
}

/* Takes a partition from its owner and grants it to its target. Without a target it is freed (I1). */
static void
partition_release(struct ordered_groups *gs, struct ordered_group *g, struct ordered_partition *p) {
        map_remove(&p->owner->owned, &p->of_owner);
        p->owner->n_revoked -= p->revoked != 0;
        if (p->target) {
                partition_grant(p, p->target, g->generation);
                return;
        }
        map_remove(&g->partitions, &p->by_id);
        gs->n_partitions--;
        mem_free(p);
}

/* ---- Members and groups ---- */

static int details_take(struct byte_reader *b, uint64_t size, struct ordered_details *d) {
        const uint8_t *p = size <= byte_reader_left(b) ? byte_reader_take(b, size) : NULL;

        if (!p)
                return -EBADMSG;
        mem_free(d->data);
        *d = (struct ordered_details){ size > 0 ? mem_dup(p, size) : NULL, size };
        return d->data || size == 0 ? 0 : -ENOMEM;
}

static struct ordered_member *member_free(struct ordered_member *m) {
        if (!m)
                return NULL;
        for (size_t i = 0; i < m->n_topics; i++)
                mem_free(m->topics[i]);
        mem_free(m->topics);
        mem_free(m->details.data);
        mem_free(m->name);
        return mem_free(m);
}
DEFINE_CLEANUP(struct ordered_member *, member_free)

/* Reads @n topics into a new member that is in no group. */
static int member_read(struct byte_reader *b,
                       const char *name,
                       uint64_t session_ms,
                       uint64_t n,
                       struct ordered_member **ret) {
        _cleanup_(member_freep) struct ordered_member *m = NULL;

        if (b->failed)
                return byte_reader_result(b) == -ENOMEM ? -ENOMEM : -EBADMSG;
        if (!name[0] || session_ms == 0 || session_ms > ORDERED_SESSION_MS_MAX ||
            n > ORDERED_TOPICS_MAX)
                return -EBADMSG;

        m = new0(struct ordered_member, 1);
        if (!m)
                return -ENOMEM;
        map_init(&m->owned, owned_compare);
        m->session_ms = (uint32_t) session_ms;
        m->name = mem_strdup(name);
        m->topics = new0(char *, n + 1);
        if (!m->name || !m->topics)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++) {
                m->topics[m->n_topics++] = byte_reader_string(b, TOPIC_NAME_MAX);
                if (b->failed)
                        return b->no_memory ? -ENOMEM : -EBADMSG;
                if (i > 0 && strcmp(m->topics[i - 1], m->topics[i]) >= 0)
                        return -EBADMSG;
        }
        *ret = TAKE_PTR(m);
        return 0;
}

static void
member_remove(struct ordered_groups *gs, struct ordered_group *g, struct ordered_member *m) {
        MAP_FOREACH(&g->partitions, n) {
                struct ordered_partition *p = CONTAINER_OF(n, struct ordered_partition, by_id);

                if (p->target == m)
                        partition_set_target(p, NULL);
                if (p->owner == m)
                        partition_release(gs, g, p);
        }
        map_remove(&g->members, &m->by_name);
        gs->n_subscriptions -= m->n_topics;
        member_free(m);
}

static struct ordered_group *group_new(struct ordered_groups *gs, const char *name) {
        struct ordered_group *g = new0(struct ordered_group, 1);

        if (!g)
                return NULL;
        g->name = mem_strdup(name);
        if (!g->name)
                return mem_free(g);
        g->generation = gs->generation_floor; /* I2 */
        map_init(&g->members, member_compare);
        map_init(&g->partitions, partition_compare);
        list_init(&g->outdated);
        (void) map_insert(&gs->by_name, name, &g->by_name, NULL);
        return g;
}

static void group_free(struct ordered_groups *gs, struct ordered_group *g) {
        MAP_FOREACH(&g->partitions, n) {
                struct ordered_partition *p = CONTAINER_OF(n, struct ordered_partition, by_id);

                partition_set_target(p, NULL);
                partition_release(gs, g, p);
        }
        MAP_FOREACH(&g->members, n)
                member_remove(gs, g, CONTAINER_OF(n, struct ordered_member, by_name));
        gs->generation_floor = MAX(gs->generation_floor, g->generation); /* I2 */
        list_remove(&g->outdated);
        map_remove(&gs->by_name, &g->by_name);
        mem_free(g->details.data);
        mem_free(g->name);
        mem_free(g);
}

static void group_outdate(struct ordered_groups *gs, struct ordered_group *g) {
        if (list_is_empty(&g->outdated))
                list_append(&gs->outdated, &g->outdated);
}

void ordered_init(struct ordered_groups *gs) {
        *gs = (struct ordered_groups){};
        map_init(&gs->by_name, group_compare);
        list_init(&gs->outdated);
}

void ordered_done(struct ordered_groups *gs) {
        MAP_FOREACH(&gs->by_name, n)
                group_free(gs, CONTAINER_OF(n, struct ordered_group, by_name));
}

/* ---- Operations ---- */

void ordered_write_op(struct byte_writer *w,
                      enum ordered_op op,
                      const char *group,
                      const char *member,
                      uint64_t number) {
        byte_writer_u8(w, ADMIN_ORDERED);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_string(w, group);
        byte_writer_string(w, member);
        byte_writer_uleb(w, number);
}

static void write_topics(struct byte_writer *w, char *const *topics, size_t n) {
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++)
                byte_writer_string(w, topics[i]);
}

void ordered_write_join(struct byte_writer *w,
                        const char *group,
                        const char *member,
                        uint32_t session_ms,
                        char *const *topics,
                        size_t n_topics) {
        ordered_write_op(w, ORDERED_OP_JOIN, group, member, session_ms);
        write_topics(w, topics, n_topics);
}

void ordered_write_member(struct byte_writer *w, const struct ordered_member *m) {
        byte_writer_string(w, m->name);
        byte_writer_uleb(w, m->joined);
        byte_writer_uleb(w, m->session_ms);
        write_topics(w, m->topics, m->n_topics);
        byte_writer_blob(w, m->details.data, m->details.size);
}

int ordered_write_removal(struct byte_writer *w, const struct ordered_group *g) {
        if (ordered_is_classic(g)) {
                _cleanup_(byte_writer_done) struct byte_writer body = {};

                byte_writer_blob(&body, g->details.data, g->details.size);
                byte_writer_uleb(&body, 0); /* members */
                ordered_write_op(w, ORDERED_OP_REPLACE, g->name, "", g->generation);
                byte_writer_blob(w, body.data, body.size);
                return byte_writer_result(&body) ?: byte_writer_result(w);
        }
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                if (m->details.size > 0)
                        ordered_write_op(w, ORDERED_OP_LEAVE, g->name, m->name, g->generation);
        }
        return byte_writer_result(w);
}

static int apply_join(struct ordered_groups *gs, struct operation *op) {
        _cleanup_(member_freep) struct ordered_member *fresh = NULL;
        struct ordered_group *g;
        struct ordered_member *m;
        int r;

        r = member_read(&op->items, op->name, op->duration_ms, op->n, &fresh);
        if (r < 0)
                return r;
        if (ordered_is_classic(ordered_group(gs, op->group)) ||
            ordered_exceeded_limit(gs, op->group, op->name, fresh->n_topics))
                return 0;
        g = ordered_group(gs, op->group) ?: group_new(gs, op->group);
        if (!g)
                return -ENOMEM;

        gs->n_subscriptions += fresh->n_topics;
        m = ordered_member(g, op->name);
        if (m) {
                const struct ordered_member old = *m;

                gs->n_subscriptions -= m->n_topics;
                m->session_ms = fresh->session_ms;
                m->topics = fresh->topics;
                m->n_topics = fresh->n_topics;
                fresh->details = m->details;
                m->details = (struct ordered_details){};
                m->match_stamp = 0;
                m->is_expelled = false; /* an expulsion in flight names an older generation */
                fresh->topics = old.topics;
                fresh->n_topics = old.n_topics;
        } else {
                m = TAKE_PTR(fresh);
                (void) map_insert(&g->members, op->name, &m->by_name, NULL);
        }
        m->joined = ++g->generation;
        group_outdate(gs, g);
        return 0;
}

static void
apply_leave(struct ordered_groups *gs, struct ordered_group *g, struct ordered_member *m) {
        g->generation++;
        member_remove(gs, g, m);
        if (g->members.n_nodes == 0)
                group_free(gs, g); /* I2 */
        else
                group_outdate(gs, g);
}

static void apply_release(struct ordered_groups *gs,
                          struct ordered_group *g,
                          struct ordered_member *m,
                          uint64_t generation) {
        const uint64_t next = g->generation + 1;

        if (m->release_generation <= generation)
                m->release_generation = 0;
        MAP_FOREACH(&m->owned, n) {
                struct ordered_partition *p = CONTAINER_OF(n, struct ordered_partition, of_owner);

                if (p->revoked == 0 || p->revoked > generation)
                        continue;
                g->generation = next;
                partition_release(gs, g, p);
        }
}

static int
target_one(struct state *s, struct ordered_group *g, struct ordered_member *m, uint64_t id) {
        struct ordered_partition *p = ordered_partition(g, id);

        if (!state_topic_partition(s, id)) {
                /* Its topic was deleted, so no other member waits for it. */
                if (p) {
                        partition_set_target(p, NULL);
                        partition_release(&s->ordered, g, p);
                }
                return 0;
        }
        if (!p && !m)
                return 0;
        if (!p) {
                p = partition_new(&s->ordered, g, id);
                if (!p)
                        return -ENOMEM;
                partition_grant(p, m, g->generation);
        }
        partition_set_target(p, m);
        if (p->owner != m && p->revoked == 0) {
                p->revoked = g->generation;
                p->owner->n_revoked++;
        }
        return 0;
}

static int apply_target(struct state *s, struct ordered_group *g, struct operation *op) {
        struct ordered_member *m = ordered_member(g, op->name);
        const bool fits = g && (m || !op->name[0]);
        int r = 0;

        if (fits)
                g->generation++;
        for (uint64_t i = 0; fits && r >= 0 && i < op->n; i++)
                r = target_one(s, g, m, byte_reader_uleb(&op->items));
        return r;
}

static int decode_member(struct ordered_groups *gs,
                         struct ordered_group *g,
                         struct byte_reader *b,
                         struct ordered_member **ret);

/* A partition that several members list goes to the first. */
static int replace_member(struct state *s, struct ordered_group *g, struct byte_reader *b) {
        struct ordered_member *m;
        int r;

        r = decode_member(&s->ordered, g, b, &m);
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0 && !b->failed; n--) {
                const uint64_t id = byte_reader_uleb(b);

                if (!ordered_partition(g, id))
                        r = target_one(s, g, m, id);
        }
        return r < 0 ? r : byte_reader_result(b);
}

static int
apply_replace(struct state *s, const char *name, uint64_t generation, struct byte_reader b) {
        struct ordered_group *g = ordered_group(&s->ordered, name);
        uint64_t n;
        int r;

        if (generation == 0 || generation > OFFSET_MAX)
                return -EBADMSG;
        if (g ? !ordered_is_classic(g) : s->ordered.by_name.n_nodes >= ORDERED_GROUPS_MAX)
                return 0;
        if (g)
                group_free(&s->ordered, g);
        g = group_new(&s->ordered, name);
        if (!g)
                return -ENOMEM;
        g->generation = generation;

        r = details_take(&b, byte_reader_uleb(&b), &g->details);
        n = byte_reader_uleb(&b);
        if (r >= 0 && (b.failed || n > ORDERED_MEMBERS_MAX || !ordered_is_classic(g)))
                r = -EBADMSG;
        for (; r >= 0 && n > 0; n--)
                r = replace_member(s, g, &b);
        if (r < 0 || g->members.n_nodes == 0)
                group_free(&s->ordered, g); /* I2 */
        return r;
}

int ordered_apply(struct state *s, struct operation *op) {
        struct ordered_group *g;
        struct ordered_member *m;

        g = ordered_group(&s->ordered, op->group);
        if (ordered_is_classic(g))
                g = NULL;
        m = ordered_member(g, op->name);

        switch (op->code) {
        case ORDERED_OP_JOIN:
                return apply_join(&s->ordered, op);
        case ORDERED_OP_LEAVE:
                if (m && m->joined <= op->number)
                        apply_leave(&s->ordered, g, m);
                return 0;
        case ORDERED_OP_RELEASE:
                if (m)
                        apply_release(&s->ordered, g, m, op->number);
                return 0;
        case ORDERED_OP_TARGET:
                return apply_target(s, g, op);
        case ORDERED_OP_DETAILS:
                return m ? details_take(&op->items, op->n, &m->details) : 0;
        case ORDERED_OP_REPLACE:
                return apply_replace(s, op->group, op->number, op->items);
        default:
                return -EBADMSG;
        }
}

/* ---- Checkpoint ---- */

bool ordered_is_used(const struct state *s) {
        return s->ordered.by_name.n_nodes > 0 || s->ordered.generation_floor > 0;
}

static void encode_group(const struct ordered_group *g, struct byte_writer *w) {
        ordered_number_members(g);
        byte_writer_string(w, g->name);
        byte_writer_uleb(w, g->generation);
        byte_writer_blob(w, g->details.data, g->details.size);
        byte_writer_uleb(w, g->members.n_nodes);
        MAP_FOREACH(&g->members, n)
                ordered_write_member(w, CONTAINER_OF(n, struct ordered_member, by_name));
        byte_writer_uleb(w, g->partitions.n_nodes);
        MAP_FOREACH(&g->partitions, n) {
                const struct ordered_partition *p =
                        CONTAINER_OF(n, struct ordered_partition, by_id);

                byte_writer_uleb(w, p->id);
                byte_writer_uleb(w, p->owner->index + 1);
                byte_writer_uleb(w, p->target ? p->target->index + 1 : 0);
                byte_writer_uleb(w, p->granted);
                byte_writer_uleb(w, p->revoked);
        }
}

void ordered_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->ordered.generation_floor);
        byte_writer_uleb(w, s->ordered.by_name.n_nodes);
        MAP_FOREACH(&s->ordered.by_name, n)
                encode_group(CONTAINER_OF(n, struct ordered_group, by_name), w);
}

static int decode_member(struct ordered_groups *gs,
                         struct ordered_group *g,
                         struct byte_reader *b,
                         struct ordered_member **ret) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
        _cleanup_(member_freep) struct ordered_member *m = NULL;
        const uint64_t joined = byte_reader_uleb(b);
        const uint64_t session_ms = byte_reader_uleb(b);
        int r;

        r = member_read(b, name, session_ms, byte_reader_uleb(b), &m);
        if (r >= 0)
                r = details_take(b, byte_reader_uleb(b), &m->details);
        if (r < 0)
                return r;
        if (joined > g->generation || map_insert(&g->members, name, &m->by_name, NULL) < 0)
                return -EBADMSG;
        m->joined = joined;
        gs->n_subscriptions += m->n_topics;
        *ret = TAKE_PTR(m);
        return 0;
}

/* @members: by index from 1, with NULL at 0. */
static int decode_partition(struct ordered_groups *gs,
                            struct ordered_group *g,
                            struct ordered_member *const *members,
                            struct byte_reader *b) {
        const uint64_t id = byte_reader_uleb(b), owner = byte_reader_uleb(b);
        const uint64_t target = byte_reader_uleb(b), granted = byte_reader_uleb(b);
        const uint64_t revoked = byte_reader_uleb(b);
        struct ordered_partition *p;

        if (b->failed || MAX(owner, target) > g->members.n_nodes || !members[owner] ||
            MAX(granted, revoked) > g->generation || (revoked == 0 && owner != target) ||
            ordered_partition(g, id))
                return -EBADMSG;
        p = partition_new(gs, g, id);
        if (!p)
                return -ENOMEM;
        partition_grant(p, members[owner], granted);
        partition_set_target(p, members[target]);
        p->revoked = revoked;
        p->owner->n_revoked += revoked != 0;
        return 0;
}

static int decode_group(struct ordered_groups *gs, struct byte_reader *b) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
        _cleanup_(mem_freep) struct ordered_member **members = NULL;
        const uint64_t generation = byte_reader_uleb(b);
        struct ordered_group *g;
        uint64_t n;
        int r;

        if (b->failed)
                return byte_reader_result(b);
        if (generation > OFFSET_MAX || ordered_group(gs, name))
                return -EBADMSG;
        g = group_new(gs, name);
        if (!g)
                return -ENOMEM;
        g->generation = generation;
        r = details_take(b, byte_reader_uleb(b), &g->details);
        n = byte_reader_uleb(b);
        if (r < 0 || n == 0 || n > ORDERED_MEMBERS_MAX)
                return r < 0 ? r : -EBADMSG;
        members = new0(struct ordered_member *, n + 1);
        if (!members)
                return -ENOMEM;

        for (uint64_t i = 1; r >= 0 && i <= n; i++)
                r = decode_member(gs, g, b, members + i);
        n = byte_reader_uleb(b);
        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = decode_partition(gs, g, members, b);
        return r;
}

int ordered_decode(struct state *s, struct byte_reader *b) {
        const uint64_t floor = byte_reader_uleb(b), n = byte_reader_uleb(b);
        int r = 0;

        if (floor > OFFSET_MAX)
                return -EBADMSG;
        s->ordered.generation_floor = floor;
        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = decode_group(&s->ordered, b);
        return r < 0 ? r : byte_reader_result(b);
}
