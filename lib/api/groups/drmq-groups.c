/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Consumer groups, seen from outside: how they are, and what can be changed of them. A group is there for
 * each partition on its own: who leads the partition's shard is asked, and the answers are put together.
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/api.h"
#include "api/groups/pause-marks.h"
#include "api/groups/standalone.h"
#include "api/groups/summaries.h"
#include "api/pipes.h"
#include "api/queues.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "client/sharer.h"
#include "proto/table.h"

#define SETTLE_ROWS_MAX 65536u

/* ---- Partitions by their ids ---- */

struct place {
        uint64_t id, shard;
        const char *topic;
        uint32_t number;
        uint32_t n_in_topic; /* only from places_gather() */
};

struct places {
        struct place *by_id; /* ascending; mem_free() */
        size_t n;
        uint64_t *shards; /* each once, ascending; mem_free() */
        size_t n_shards;
};

static void places_done(struct places *ps) {
        mem_free(ps->by_id);
        mem_free(ps->shards);
}

static int place_compare(const void *a, const void *b) {
        return CMP(((const struct place *) a)->id, ((const struct place *) b)->id);
}

static int number_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

static const struct place *places_find(const struct places *ps, uint64_t id) {
        const struct place key = { .id = id };

        return ps->n > 0 ? bsearch(&key, ps->by_id, ps->n, sizeof(key), place_compare) : NULL;
}

/* Sorts the places, and keeps one of each shard. */
static void places_sort(struct places *ps) {
        qsort(ps->by_id, ps->n, sizeof(*ps->by_id), place_compare);
        qsort(ps->shards, ps->n, sizeof(*ps->shards), number_compare);
        for (size_t i = 0; i < ps->n; i++)
                if (i == 0 || ps->shards[i] != ps->shards[ps->n_shards - 1])
                        ps->shards[ps->n_shards++] = ps->shards[i];
}

/* Of all topics: what a call says of them is kept, so nothing may be forgotten before. */
static int places_gather(drmq_client *c, struct places *ps) {
        const struct drmq_topic_info *topics;
        size_t n_topics, n = 0;
        int r;

        r = drmq_topics_list(c, &topics, &n_topics);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n_topics; i++)
                n += topics[i].n_partitions;
        ps->by_id = new (struct place, n + 1);
        ps->shards = new (uint64_t, n + 1);
        if (!ps->by_id || !ps->shards)
                return client_no_memory(c);

        for (size_t i = 0; i < n_topics; i++)
                for (size_t k = 0; k < topics[i].n_partitions; k++) {
                        const struct drmq_partition_info *p = &topics[i].partitions[k];

                        ps->shards[ps->n] = p->shard;
                        ps->by_id[ps->n++] = (struct place){
                                .id = p->id,
                                .shard = p->shard,
                                .topic = topics[i].name,
                                .number = p->number,
                                .n_in_topic = (uint32_t) topics[i].n_partitions,
                        };
                }
        places_sort(ps);
        return 0;
}

static int places_of_sharer(drmq_client *c, const struct sharer *s, struct places *ps) {
        _cleanup_(mem_freep) struct sharer_partition *partitions = NULL;
        size_t n;

        if (sharer_partitions(s, &partitions, &n) < 0)
                return client_no_memory(c);
        ps->by_id = new (struct place, n + 1);
        ps->shards = new (uint64_t, n + 1);
        if (!ps->by_id || !ps->shards)
                return client_no_memory(c);
        for (const struct sharer_partition *p = partitions; p < partitions + n; p++) {
                const char *topic = client_keep_string(c, p->topic);

                if (!topic)
                        return client_no_memory(c);
                ps->shards[ps->n] = p->shard;
                ps->by_id[ps->n++] = (struct place){
                        .id = p->id,
                        .shard = p->shard,
                        .topic = topic,
                        .number = p->number,
                };
        }
        places_sort(ps);
        return 0;
}

/* ---- Status ---- */

struct groups {
        drmq_client *client;
        const struct places *places;
        struct drmq_group_info *infos; /* grow(): mem_free() */
        size_t n, n_allocated;
        uint64_t next_group_id, next_member;
        const struct sharer
                *holder; /* optional: its leases are compared with what it has received */
        bool lacks_leases;
        uint64_t member; /* optional: the one that lacks_corrupt is about */
        bool lacks_corrupt;
        struct summaries *summaries; /* optional */
        bool omits_ordinary;
        bool with_awaited; /* drmqd/core/groups/awaited.h */
};

/* Behind those that are known from the answer before. */
static int
take_group_members(drmq_client *c, const Drmq__Proto__GroupStatus *m, struct drmq_group_info *g) {
        const size_t n = g->n_members + m->n_member_row;
        struct drmq_group_member *members = client_keep(c, (n + 1) * sizeof(*members));

        if (!members)
                return client_no_memory(c);
        if (g->n_members > 0)
                memcpy(members, g->members, g->n_members * sizeof(*members));
        for (size_t i = 0; i < m->n_member_row; i++) {
                const Drmq__Proto__GroupMember *p = m->member_row[i];

                members[g->n_members + i] = (struct drmq_group_member){
                        .member = p->member,
                        .name = client_keep_string(c, p->name),
                        .window = p->window,
                        .is_connected = p->is_connected,
                        .n_leased = p->n_leased,
                        .oldest_usec = p->oldest_usec,
                        .oldest_offset = p->oldest_offset,
                };
                if (!members[g->n_members + i].name)
                        return client_no_memory(c);
        }
        g->members = members;
        g->n_members = n;
        return 0;
}

static int take_group(struct groups *gs,
                      const Drmq__Proto__GroupsResponse *response,
                      const Drmq__Proto__GroupStatus *m) {
        const struct place *place = places_find(gs->places, m->partition_id);
        struct drmq_group_info *g = gs->n > 0 ? &gs->infos[gs->n - 1] : NULL;

        if (!place)
                return 0; /* its topic is new, or just gone */
        if (gs->omits_ordinary && m->is_ordinary)
                return 0;
        if (g && g->partition_id == m->partition_id && g->group_id == m->group_id)
                return take_group_members(gs->client, m, g);
        if (!m->settings)
                return client_no_sense(gs->client);
        if (gs->summaries &&
            summaries_add_queue(gs->summaries,
                                (struct summary_topic){ place->topic, place->n_in_topic },
                                response,
                                m) < 0)
                return -ENOMEM;

        if (!grow(gs->infos, gs->n_allocated, gs->n + 1))
                return client_no_memory(gs->client);
        g = &gs->infos[gs->n];
        *g = (struct drmq_group_info){
                .group = client_keep_string(gs->client, m->group),
                .topic = place->topic,
                .partition = place->number,
                .partition_id = m->partition_id,
                .shard = place->shard,
                .group_id = m->group_id,
                .n_resets = m->n_resets,
                .is_paused = m->is_paused,
                .why_paused = client_keep_string(gs->client, m->why_paused),
                .first_offset = m->first_offset,
                .next_offset = m->next_offset,
                .end_offset = m->end_offset,
                .n_left = group_status_lag(m),
                .n_leased = m->n_leased,
                .n_waiting = m->n_waiting,
                .n_delayed = m->n_delayed,
                .n_dying = m->n_dying,
                .n_acked = m->n_acked,
                .n_redelivered = m->n_redelivered,
                .n_dead = m->n_dead,
                .n_expired = m->n_expired,
                .n_lost = m->n_lost,
                .lease_usec = m->settings->lease_ms * USEC_PER_MSEC,
                .n_tries = m->settings->tries,
                .backoff_min_usec = m->settings->backoff_min_ms * USEC_PER_MSEC,
                .backoff_max_usec = m->settings->backoff_max_ms * USEC_PER_MSEC,
                .n_members_all = m->n_members,
                .why_dying = client_keep_string(gs->client, m->why_dying),
        };
        if (!g->group || !g->why_paused || !g->why_dying)
                return client_no_memory(gs->client);
        gs->n++;
        return take_group_members(gs->client, m, g);
}

/* Whether the broker has leased messages to @s that it does not have. The totals are compared as
 * well as the single leases, because the list of leases may be truncated. */
static bool sharer_lacks_leases(const struct sharer *s, const Drmq__Proto__GroupsResponse *m) {
        for (size_t i = 0; i < m->n_lease; i++) {
                const Drmq__Proto__GroupLease *l = m->lease[i];

                if (l->member == sharer_id(s) &&
                    sharer_n_kept(
                            s, l->partition_id, l->first_offset, l->last_offset, l->delivery) <
                            l->n_messages)
                        return true;
        }
        for (size_t i = 0; i < m->n_group; i++)
                for (size_t k = 0; k < m->group[i]->n_member_row; k++) {
                        const Drmq__Proto__GroupStatus *g = m->group[i];

                        if (g->member_row[k]->member == sharer_id(s) &&
                            sharer_n_kept(s, g->partition_id, g->first_offset, g->end_offset, 1) <
                                    g->member_row[k]->n_leased)
                                return true;
                }
        return false;
}

static int on_groups(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupsResponse *m = (const void *) answer;
        struct groups *gs = userdata;

        if (r < 0)
                return r;
        /* It has to get on. */
        if (m->next_group_id != 0 &&
            (m->next_group_id < gs->next_group_id ||
             (m->next_group_id == gs->next_group_id && m->next_member <= gs->next_member)))
                return client_no_sense(gs->client);

        for (size_t i = 0; i < m->n_group; i++) {
                for (size_t k = 0; k < m->group[i]->n_member_row; k++)
                        gs->lacks_corrupt |= m->group[i]->member_row[k]->member == gs->member &&
                                             m->group[i]->member_row[k]->lacks_corrupt;
                r = take_group(gs, m, m->group[i]);
                if (r < 0)
                        return r;
        }
        gs->lacks_leases = gs->lacks_leases || (gs->holder && sharer_lacks_leases(gs->holder, m));
        gs->next_group_id = m->next_group_id;
        gs->next_member = m->next_member;
        return 0;
}

static int ask_shard(struct groups *gs, uint64_t shard, const char *group, bool with_members) {
        Drmq__Proto__GroupsRequest m = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        int r;

        m.shard = shard;
        m.group = (char *) (group ?: "");
        m.members = with_members;
        m.ages = m.workers = gs->summaries != NULL;
        m.awaited = gs->with_awaited;
        m.max_leases = gs->holder ? 1024 : 0;
        gs->next_group_id = gs->next_member = 0;
        do {
                m.from_group_id = gs->next_group_id;
                m.from_member = gs->next_member;
                r = client_call_to(gs->client, shard, FRAME_GROUPS, &m, on_groups, gs);
        } while (r >= 0 && gs->next_group_id != 0);
        return r;
}

static int info_compare(const void *a, const void *b) {
        const struct drmq_group_info *x = a, *y = b;
        int r = strcmp(x->group, y->group);

        if (r == 0)
                r = strcmp(x->topic, y->topic);
        return r != 0 ? r : CMP(x->partition, y->partition);
}

/* All partitions of @group, or of all groups where it is NULL; of @topic only where it is not NULL. */
static int groups_gather(drmq_client *c,
                         const char *group,
                         const char *topic,
                         bool with_members,
                         struct drmq_group_info **ret,
                         size_t *ret_n) {
        _cleanup_(places_done) struct places places = {};
        struct groups gs = { .client = c, .places = &places };
        struct drmq_group_info *infos = NULL;
        size_t n = 0;
        int r;

        if (group && !group_name_is_valid(group)) {
                client_say(c, "\"%.249s\" is not a valid group name: " GROUP_NAME_RULE, group);
                return -EINVAL;
        }
        r = places_gather(c, &places);
        for (size_t i = 0; r >= 0 && i < places.n_shards; i++)
                r = ask_shard(&gs, places.shards[i], group, with_members);
        if (r >= 0) {
                infos = client_keep(c, (gs.n + 1) * sizeof(*infos));
                if (!infos)
                        r = client_no_memory(c);
        }
        for (size_t i = 0; r >= 0 && i < gs.n; i++)
                if (!topic || streq(gs.infos[i].topic, topic))
                        infos[n++] = gs.infos[i];
        mem_free(gs.infos);
        if (r < 0)
                return r;

        if (n > 0)
                qsort(infos, n, sizeof(*infos), info_compare);
        if (n == 0 && group) {
                if (topic)
                        client_say(c, "group %s does not read topic %s", group, topic);
                else
                        client_say(c, "there is no group %s", group);
                return -ENOENT;
        }
        *ret = infos;
        *ret_n = n;
        return 0;
}

_public_ int drmq_groups(drmq_client *c,
                         const char *group,
                         bool with_members,
                         const struct drmq_group_info **ret,
                         size_t *ret_n) {
        struct drmq_group_info *infos;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        r = groups_gather(c, group, /* topic= */ NULL, with_members, &infos, ret_n);
        if (r >= 0)
                *ret = infos;
        return r;
}

struct lease_list {
        drmq_client *client;
        const struct places *places;
        struct drmq_lease_info *infos; /* grow(): mem_free() */
        size_t n, n_allocated;
        uint64_t next_group_id;
};

static void lease_list_done(struct lease_list *l) {
        mem_free(l->infos);
}

static int on_leases(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupsResponse *m = (const void *) answer;
        struct lease_list *l = userdata;

        if (r < 0)
                return r;
        if (m->next_group_id != 0 && m->next_group_id <= l->next_group_id)
                return client_no_sense(l->client);
        l->next_group_id = m->next_group_id;

        for (size_t i = 0; i < m->n_lease; i++) {
                const Drmq__Proto__GroupLease *p = m->lease[i];
                const struct place *place = places_find(l->places, p->partition_id);
                const char *name = client_keep_string(l->client, p->member_name);

                if (!name || !grow(l->infos, l->n_allocated, l->n + 1))
                        return client_no_memory(l->client);
                if (place)
                        l->infos[l->n++] = (struct drmq_lease_info){
                                .topic = place->topic,
                                .partition = place->number,
                                .first_offset = p->first_offset,
                                .last_offset = p->last_offset,
                                .n_messages = p->n_messages,
                                .member = p->member,
                                .member_name = name,
                                .n_deliveries = p->delivery,
                                .n_failures = p->n_failures,
                                .has_deadline = p->has_deadline,
                                .left_usec = p->left_usec,
                        };
        }
        return 0;
}

static int lease_compare(const void *a, const void *b) {
        const struct drmq_lease_info *x = a, *y = b;

        return strcmp(x->topic, y->topic) ?: CMP(x->partition, y->partition) ?: CMP(x->first_offset, y->first_offset);
}

_public_ int drmq_group_leases(drmq_client *c,
                               const char *group,
                               uint32_t n_max,
                               const struct drmq_lease_info **ret,
                               size_t *ret_n) {
        Drmq__Proto__GroupsRequest m = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        _cleanup_(places_done) struct places places = {};
        _cleanup_(lease_list_done) struct lease_list l = { .client = c, .places = &places };
        struct drmq_lease_info *infos;
        int r;

        assert_return(c, -EINVAL);
        assert_return(group && ret && ret_n, -EINVAL);

        if (!group_name_is_valid(group)) {
                client_say(c, "\"%.249s\" is not a valid group name: " GROUP_NAME_RULE, group);
                return -EINVAL;
        }
        if (n_max < 1 || n_max > 1024) {
                client_say(c, "the number of leases per partition must be from 1 to 1024");
                return -EINVAL;
        }
        m.group = (char *) group;
        m.max_leases = n_max;
        r = places_gather(c, &places);
        for (size_t i = 0; r >= 0 && i < places.n_shards; i++)
                do {
                        m.shard = places.shards[i];
                        m.from_group_id = l.next_group_id;
                        r = client_call_to(c, m.shard, FRAME_GROUPS, &m, on_leases, &l);
                } while (r >= 0 && l.next_group_id != 0);
        if (r < 0)
                return r;

        infos = client_keep(c, (l.n + 1) * sizeof(*infos));
        if (!infos)
                return client_no_memory(c);
        if (l.n > 0)
                memcpy(infos, l.infos, l.n * sizeof(*infos));
        qsort(infos, l.n, sizeof(*infos), lease_compare);
        *ret = infos;
        *ret_n = l.n;
        return 0;
}

static void keep_one_member(struct drmq_group_info *g, uint64_t id) {
        while (g->n_members > 0 && g->members->member != id) {
                g->members++;
                g->n_members--;
        }
        g->n_members = MIN(g->n_members, (size_t) 1);
}

int groups_of_sharer(drmq_client *c,
                     const struct sharer *s,
                     const char *group,
                     const struct drmq_group_info **ret,
                     size_t *ret_n,
                     bool *lacks_corrupt) {
        const bool was_subscribing = sharer_is_subscribing(s);
        _cleanup_(places_done) struct places places = {};
        struct groups gs = { .client = c, .places = &places, .member = sharer_id(s) };
        _cleanup_(mem_freep) struct drmq_group_info *found = NULL;
        struct drmq_group_info *infos;
        int r;

        client_forget(c);
        r = places_of_sharer(c, s, &places);
        if (r >= 0 && places.n == 0) /* an empty result, too, requires a cluster that responds */
                r = ask_shard(&gs, ROSTER_SHARD_METADATA, group, /* with_members= */ false);
        for (size_t i = 0; r >= 0 && i < places.n_shards; i++)
                r = ask_shard(&gs, places.shards[i], group, /* with_members= */ true);
        found = gs.infos;
        if (r < 0)
                return r;
        *lacks_corrupt |= gs.lacks_corrupt;
        if (was_subscribing || gs.n < places.n) {
                client_say(c, "the member has not joined all of its partitions yet");
                return -EINPROGRESS;
        }

        infos = client_keep(c, (gs.n + 1) * sizeof(*infos));
        if (!infos)
                return client_no_memory(c);
        for (size_t i = 0; i < gs.n; i++) {
                infos[i] = found[i];
                keep_one_member(&infos[i], sharer_id(s));
        }
        qsort(infos, gs.n, sizeof(*infos), info_compare);
        *ret = infos;
        *ret_n = gs.n;
        return 0;
}

int groups_sharer_has_all_leases(drmq_client *c, const struct sharer *s, const char *group) {
        _cleanup_(places_done) struct places places = {};
        struct groups gs = { .client = c, .places = &places, .holder = s };
        int r;

        client_forget(c);
        r = places_of_sharer(c, s, &places);
        for (size_t i = 0; r >= 0 && i < places.n_shards; i++)
                r = ask_shard(&gs, places.shards[i], group, /* with_members= */ true);
        mem_free(gs.infos);
        return r < 0 ? r : !gs.lacks_leases && !sharer_is_ready(s);
}

int client_group_watches(drmq_client *c, const char *group, const char *topic) {
        _cleanup_(places_done) struct places places = {};
        struct groups gs = { .client = c, .places = &places, .omits_ordinary = true };
        int r = places_gather(c, &places);

        for (size_t i = 0; r >= 0 && i < places.n_shards; i++)
                r = ask_shard(&gs, places.shards[i], group, /* with_members= */ false);
        r = MIN(r, 0);
        for (size_t i = 0; r == 0 && i < gs.n; i++)
                r = streq(gs.infos[i].topic, topic);
        mem_free(gs.infos);
        return r;
}

/* ---- Positions of single mode ---- */

struct position {
        struct drmq_group_position info;
        const struct place *place;
        uint64_t lag;
        bool is_committed; /* always, unless there are summaries */
};

struct positions {
        drmq_client *client;
        const struct places *places;
        struct position *all; /* grow(): mem_free() */
        size_t n, n_allocated;
        uint64_t next_partition_id;
        char *next_group;          /* mem_free() */
        struct summaries *summaries; /* optional */
};

static int on_positions(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupsResponse *m = (const void *) answer;
        struct positions *ps = userdata;

        if (r < 0)
                return r;
        /* It has to get on. */
        if (m->next_partition_id != 0 && (m->next_partition_id < ps->next_partition_id ||
                                          (m->next_partition_id == ps->next_partition_id &&
                                           strcmp(m->next_group, ps->next_group ?: "") <= 0)))
                return client_no_sense(ps->client);

        if (!grow(ps->all, ps->n_allocated, ps->n + m->n_position))
                return client_no_memory(ps->client);
        for (size_t i = 0; i < m->n_position; i++) {
                const Drmq__Proto__GroupPosition *p = m->position[i];
                const struct place *place = places_find(ps->places, p->partition_id);
                struct drmq_group_position *info = &ps->all[ps->n].info;

                if (!place)
                        continue; /* its topic is new, or just gone */
                if (ps->summaries && summaries_add_position(ps->summaries, place->topic, p) < 0)
                        return -ENOMEM;
                *info = (struct drmq_group_position){
                        .group = client_keep_string(ps->client, p->group),
                        .topic = place->topic,
                        .partition = place->number,
                        .offset = p->offset,
                        .end_offset = p->end_offset,
                };
                if (!info->group)
                        return client_no_memory(ps->client);
                ps->all[ps->n].lag = group_position_lag(p);
                ps->all[ps->n].is_committed = !p->is_uncommitted;
                ps->all[ps->n++].place = place;
        }
        mem_free(ps->next_group);
        ps->next_partition_id = m->next_partition_id;
        ps->next_group = mem_strdup(m->next_group);
        return ps->next_group ? 0 : client_no_memory(ps->client);
}

static int ask_shard_positions(struct positions *ps, uint64_t shard, const char *group) {
        Drmq__Proto__GroupsRequest m = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        _cleanup_(mem_freep) char *from = NULL;
        int r;

        m.shard = shard;
        m.group = (char *) (group ?: "");
        m.positions = true;
        m.ages = ps->summaries != NULL;
        ps->next_partition_id = 0;
        ps->next_group = mem_free(ps->next_group);
        do {
                mem_free(from);
                from = mem_strdup(ps->next_group ?: "");
                if (!from)
                        return client_no_memory(ps->client);
                m.from_partition_id = ps->next_partition_id;
                m.from_group = from;
                r = client_call_to(ps->client, shard, FRAME_GROUPS, &m, on_positions, ps);
        } while (r >= 0 && ps->next_partition_id != 0);
        return r;
}

static int position_compare(const void *a, const void *b) {
        const struct drmq_group_position *x = &((const struct position *) a)->info;
        const struct drmq_group_position *y = &((const struct position *) b)->info;
        int r = strcmp(x->group, y->group);

        if (r == 0)
                r = strcmp(x->topic, y->topic);
        return r != 0 ? r : CMP(x->partition, y->partition);
}

/* All of @group, or of all groups where it is NULL, in order. Returns new: ps->all, mem_free(), also after an
 * error. */
static int positions_gather(struct positions *ps, const char *group) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < ps->places->n_shards; i++)
                r = ask_shard_positions(ps, ps->places->shards[i], group);
        ps->next_group = mem_free(ps->next_group);
        if (r >= 0 && ps->n > 0)
                qsort(ps->all, ps->n, sizeof(ps->all[0]), position_compare);
        return r;
}

_public_ int drmq_group_positions(drmq_client *c,
                                  const char *group,
                                  const struct drmq_group_position **ret,
                                  size_t *ret_n) {
        _cleanup_(places_done) struct places places = {};
        struct positions ps = { .client = c, .places = &places };
        struct drmq_group_position *infos = NULL;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        r = places_gather(c, &places);
        if (r >= 0)
                r = positions_gather(&ps, group);
        if (r >= 0) {
                infos = client_keep(c, (ps.n + 1) * sizeof(*infos));
                if (!infos)
                        r = client_no_memory(c);
        }
        for (size_t i = 0; r >= 0 && i < ps.n; i++)
                infos[i] = ps.all[i].info;
        mem_free(ps.all);
        if (r < 0)
                return r;
        *ret = infos;
        *ret_n = ps.n;
        return 0;
}

/* ---- Both kinds, from the shards that respond ---- */

/* After one shard has failed to respond, each of the others gets at most this long. */
#define SURVEY_SHORT_WAIT_USEC USEC_PER_SEC

struct survey {
        struct places places;
        struct groups queues;
        struct positions positions;
        struct summaries summaries;
        bool with_members;
        const char **unavailable_topics; /* kept by the client */
        size_t n_unavailable_topics;
        uint64_t *unavailable; /* kept by the client */
        size_t n_unavailable;
};

static void survey_done(struct survey *s) {
        places_done(&s->places);
        mem_free(s->queues.infos);
        summaries_done(&s->summaries);
        mem_free(s->positions.all);
        mem_free(s->positions.next_group);
}

static int survey_ask(drmq_client *c, struct survey *s, const char *group, usec_t wait_usec) {
        const usec_t timeout_usec = c->timeout_usec;
        int r = 0;

        s->unavailable = client_keep(c, (s->places.n_shards + 1) * sizeof(uint64_t));
        if (!s->unavailable)
                return client_no_memory(c);

        for (size_t i = 0; r >= 0 && i < s->places.n_shards; i++) {
                const size_t n_queues = s->queues.n, n_positions = s->positions.n;
                const bool is_needed = wait_usec == 0 || s->n_unavailable + 1 == s->places.n_shards;
                const uint64_t shard = s->places.shards[i];

                c->timeout_usec = is_needed ? timeout_usec : MIN(timeout_usec, wait_usec);
                if (!group || group_name_is_valid(group))
                        r = ask_shard(&s->queues, shard, group, s->with_members);
                if (r >= 0)
                        r = ask_shard_positions(&s->positions, shard, group);
                if (is_needed || (r != -EAGAIN && r != -ETIMEDOUT && r != -ENOTCONN))
                        continue;

                s->queues.n = n_queues;
                s->positions.n = n_positions;
                s->unavailable[s->n_unavailable++] = shard;
                wait_usec = MIN(wait_usec, SURVEY_SHORT_WAIT_USEC);
                r = 0;
        }
        c->timeout_usec = timeout_usec;
        return r;
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

/* @topics has room for one name per place. Returns the number of names. */
static size_t survey_find_topics(const struct survey *s, const char **topics) {
        size_t n = 0, n_unique = 0;

        for (const struct place *p = s->places.by_id; p < s->places.by_id + s->places.n; p++)
                if (bsearch(&p->shard,
                            s->unavailable,
                            s->n_unavailable,
                            sizeof(uint64_t),
                            number_compare))
                        topics[n++] = p->topic;
        qsort((void *) topics, n, sizeof(*topics), name_compare);
        for (size_t i = 0; i < n; i++)
                if (n_unique == 0 || !streq(topics[i], topics[n_unique - 1]))
                        topics[n_unique++] = topics[i];
        return n_unique;
}

/* Asks the shards, and sorts their rows. */
static int survey_gather(drmq_client *c, struct survey *s, const char *group, usec_t wait_usec) {
        int r;

        summaries_init(&s->summaries, c);
        s->queues.client = s->positions.client = c;
        s->queues.places = s->positions.places = &s->places;
        s->queues.summaries = s->positions.summaries = &s->summaries;
        r = places_gather(c, &s->places);
        if (r >= 0)
                r = survey_ask(c, s, group, wait_usec);
        if (r < 0)
                return r;

        s->unavailable_topics = (const char **) client_keep(c, (s->places.n + 1) * sizeof(char *));
        if (!s->unavailable_topics)
                return client_no_memory(c);
        s->n_unavailable_topics = survey_find_topics(s, s->unavailable_topics);
        if (s->queues.n > 0)
                qsort(s->queues.infos, s->queues.n, sizeof(*s->queues.infos), info_compare);
        if (s->positions.n > 0)
                qsort(s->positions.all, s->positions.n, sizeof(struct position), position_compare);
        return 0;
}

/* Completes @o, which may already have the members of ordered groups. */
static int
survey_summarize(drmq_client *c, struct survey *s, bool with_assumed, struct group_overview *o) {
        struct drmq_group_info *queues = client_keep(c, (s->queues.n + 1) * sizeof(*queues));
        int r = queues ? 0 : client_no_memory(c);

        for (size_t i = 0; r >= 0 && i < o->n_members; i++)
                r = summaries_add_member(&s->summaries, o->members + i);
        if (r >= 0)
                r = summaries_finish(&s->summaries,
                                     s->unavailable_topics,
                                     s->n_unavailable_topics,
                                     with_assumed,
                                     o);
        for (size_t i = 0; r >= 0 && i < s->queues.n; i++) {
                const struct drmq_group_info *g = s->queues.infos + i;

                if (g->group_id != 0 || summaries_find(o, g->group, g->topic))
                        queues[o->n_queues++] = *g;
        }
        o->queues = queues;
        o->unavailable_shards = s->unavailable;
        o->n_unavailable_shards = s->n_unavailable;
        return r;
}

static int
overview_add_members(drmq_client *c, const struct overview_query *q, struct group_overview *o) {
        const usec_t timeout_usec = c->timeout_usec;
        int r;

        if (q->without_ordered || (q->group && !wide_name_is_valid(q->group)))
                return 0;
        c->timeout_usec = MIN(timeout_usec, q->wait_usec ?: timeout_usec);
        r = client_add_ordered_members(c, q->group, &o->members, &o->n_members);
        c->timeout_usec = timeout_usec;
        o->lacks_members = q->wait_usec > 0 && (r == -EAGAIN || r == -ETIMEDOUT || r == -ENOTCONN);
        return o->lacks_members ? 0 : r;
}

int client_group_overview(drmq_client *c,
                          const struct overview_query *q,
                          struct group_overview *ret) {
        _cleanup_(survey_done) struct survey s = { .queues.with_awaited = true,
                                                   .with_members = q->with_members };
        struct group_offset *offsets;
        int r;

        *ret = (struct group_overview){};
        r = survey_gather(c, &s, q->group, q->wait_usec);
        if (r >= 0)
                r = overview_add_members(c, q, ret);
        if (r < 0)
                return r;
        ret->offsets = offsets = client_keep(c, (s.positions.n + 1) * sizeof(*offsets));
        if (!offsets)
                return client_no_memory(c);
        for (; ret->n_offsets < s.positions.n; ret->n_offsets++) {
                const struct position *p = s.positions.all + ret->n_offsets;

                offsets[ret->n_offsets] = (struct group_offset){ p->info, p->lag, p->is_committed };
        }
        return survey_summarize(c, &s, q->with_assumed, ret);
}

struct kept_survey {
        struct drmq_groups_survey survey;
        size_t n_backlogs;
        struct drmq_backlog backlogs[] _counted_by_(n_backlogs);
};

static int survey_keep(drmq_client *c,
                       const struct survey *s,
                       const struct group_overview *o,
                       const struct drmq_groups_survey **ret) {
        struct kept_survey *result =
                client_keep(c, sizeof(*result) + o->n_summaries * sizeof(struct drmq_backlog));
        struct drmq_group_position *positions =
                client_keep(c, (s->positions.n + 1) * sizeof(*positions));
        uint64_t *lags = client_keep(c, (s->positions.n + 1) * sizeof(*lags));
        size_t n_positions = 0;

        if (!result || !positions || !lags)
                return client_no_memory(c);

        for (size_t i = 0; i < s->positions.n; i++)
                if (s->positions.all[i].is_committed) {
                        positions[n_positions] = s->positions.all[i].info;
                        lags[n_positions++] = s->positions.all[i].lag;
                }
        result->survey = (struct drmq_groups_survey){
                .queues = o->queues,
                .n_queues = o->n_queues,
                .positions = positions,
                .lags = lags,
                .n_positions = n_positions,
                .unavailable_shards = s->unavailable,
                .n_unavailable_shards = s->n_unavailable,
                .unavailable_topics = s->unavailable_topics,
                .n_unavailable_topics = s->n_unavailable_topics,
        };
        result->n_backlogs = o->n_summaries;
        for (size_t i = 0; i < o->n_summaries; i++) {
                const struct group_summary *g = o->summaries + i;

                result->backlogs[i] =
                        (struct drmq_backlog){ g->group,      g->topic,           g->n_due,
                                               g->n_retrying, g->oldest_due_usec, g->is_known };
        }
        *ret = &result->survey;
        return 0;
}

_public_ int drmq_groups_survey_backlogs(const struct drmq_groups_survey *survey,
                                         const struct drmq_backlog **ret,
                                         size_t *ret_n) {
        assert_return(survey && ret && ret_n, -EINVAL);

        *ret = CONTAINER_OF(survey, struct kept_survey, survey)->backlogs;
        *ret_n = CONTAINER_OF(survey, struct kept_survey, survey)->n_backlogs;
        return 0;
}

_public_ int drmq_groups_survey(drmq_client *c,
                                const char *group,
                                uint64_t wait_usec,
                                const struct drmq_groups_survey **ret) {
        _cleanup_(survey_done) struct survey s = {};
        struct group_overview o = {};
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        r = survey_gather(c, &s, group, wait_usec);
        if (r >= 0)
                r = survey_summarize(c, &s, /* with_assumed= */ false, &o);
        return r < 0 ? r : survey_keep(c, &s, &o, ret);
}

/* ---- Changes ---- */

/* The partitions of one shard in one request; the offset is first_offset of each. */
static int change_on_shard(drmq_client *c,
                           Drmq__Proto__GroupChange change,
                           const struct drmq_group_info *infos,
                           size_t n,
                           uint64_t shard) {
        _cleanup_(mem_freep) Drmq__Proto__GroupChangePartition *partitions =
                new (Drmq__Proto__GroupChangePartition, n);
        _cleanup_(mem_freep) Drmq__Proto__GroupChangePartition **pointers =
                new (Drmq__Proto__GroupChangePartition *, n);
        Drmq__Proto__GroupChangeRequest m = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        int r;

        if (!partitions || !pointers)
                return client_no_memory(c);

        for (size_t i = 0; i < n; i++) {
                Drmq__Proto__GroupChangePartition *p = &partitions[m.n_partition];

                if (infos[i].shard != shard)
                        continue;
                drmq__proto__group_change_partition__init(p);
                p->partition_id = infos[i].partition_id;
                p->offset = infos[i].first_offset;
                p->group_id = infos[i].group_id;
                p->n_resets = infos[i].n_resets;
                p->is_position = infos[i].group_id == 0; /* single_gather() */
                pointers[m.n_partition++] = p;
        }
        m.change = change;
        m.group = (char *) infos[0].group;
        m.partition = pointers;
        m.call = client_new_call(c);
        r = client_call_to(c,
                           shard,
                           FRAME_GROUP_CHANGE,
                           &m,
                           /* on_answer= */ NULL,
                           /* userdata= */ NULL);
        /* It was there: an attempt whose answer was lost, or somebody else, has deleted it. */
        return r == -ENOENT && change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE ? 0 : r;
}

/* The first of their shards behind @shard; UINT64_MAX: none. */
static uint64_t next_shard(const struct drmq_group_info *infos, size_t n, uint64_t shard) {
        uint64_t next = UINT64_MAX;

        for (size_t i = 0; i < n; i++)
                if (infos[i].shard > shard)
                        next = MIN(next, infos[i].shard);
        return next;
}

static int change_all(drmq_client *c,
                      Drmq__Proto__GroupChange change,
                      const struct drmq_group_info *infos,
                      size_t n) {
        uint64_t shard = 0;
        int r = 0;

        while (r >= 0 && (shard = next_shard(infos, n, shard)) != UINT64_MAX)
                r = change_on_shard(c, change, infos, n, shard);
        return r;
}

/* First the first partition of each topic: who finds the group there takes it that all others were in it (see
 * sharer-claim.c), also where this is interrupted. */
static int delete_all(drmq_client *c, const struct drmq_group_info *infos, size_t n) {
        _cleanup_(mem_freep) struct drmq_group_info *sorted = new (struct drmq_group_info, n + 1);
        size_t n_first = 0, at;
        int r;

        if (!sorted)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++)
                if (infos[i].partition == 0)
                        sorted[n_first++] = infos[i];
        at = n_first;
        for (size_t i = 0; i < n; i++)
                if (infos[i].partition > 0)
                        sorted[at++] = infos[i];
        r = change_all(c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, sorted, n_first);
        return r < 0 ? r
                     : change_all(c,
                                  DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE,
                                  sorted + n_first,
                                  n - n_first);
}

/* The positions of one shard; the offset is first_offset of each. */
static int
commit_on_shard(drmq_client *c, const struct drmq_group_info *infos, size_t n, uint64_t shard) {
        _cleanup_(mem_freep) Drmq__Proto__Position *positions = new (Drmq__Proto__Position, n);
        _cleanup_(mem_freep) Drmq__Proto__Position **pointers = new (Drmq__Proto__Position *, n);
        Drmq__Proto__PositionCommitRequest m = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;

        if (!positions || !pointers)
                return client_no_memory(c);

        for (size_t i = 0; i < n; i++) {
                Drmq__Proto__Position *p = &positions[m.n_position];

                if (infos[i].shard != shard)
                        continue;
                drmq__proto__position__init(p);
                p->partition_id = infos[i].partition_id;
                p->offset = infos[i].first_offset;
                p->start = 1; /* a reset gives up what the group has skipped */
                pointers[m.n_position++] = p;
        }
        m.group = (char *) infos[0].group;
        m.position = pointers;
        m.call = client_new_call(c);
        return client_call_to(c,
                              shard,
                              group_name_is_valid(m.group) ? FRAME_POSITION_COMMIT
                                                           : FRAME_ORDERED_COMMIT,
                              &m,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
}

/* What @group reads alone, of @topic or of all, as partitions to be changed: first_offset is its position.
 * Return: how many, and a new list (mem_free()); a negative errno. */
static int
single_gather(drmq_client *c, const char *group, const char *topic, struct drmq_group_info **ret) {
        _cleanup_(places_done) struct places places = {};
        struct positions ps = { .client = c, .places = &places };
        struct drmq_group_info *infos = NULL;
        int n = 0, r;

        r = places_gather(c, &places);
        if (r >= 0)
                r = positions_gather(&ps, group);
        if (r >= 0) {
                infos = new (struct drmq_group_info, ps.n + 1);
                if (!infos)
                        r = client_no_memory(c);
        }
        for (size_t i = 0; r >= 0 && i < ps.n; i++)
                if (!topic || streq(ps.all[i].info.topic, topic))
                        infos[n++] = (struct drmq_group_info){
                                .group = ps.all[i].info.group,
                                .topic = ps.all[i].info.topic,
                                .partition = ps.all[i].info.partition,
                                .partition_id = ps.all[i].place->id,
                                .shard = ps.all[i].place->shard,
                                .first_offset = ps.all[i].info.offset,
                        };
        mem_free(ps.all);
        if (r < 0)
                return r;
        *ret = infos;
        return n;
}

/* One partition of @topic, or all of them, to be changed for @group.
 * Return: their number, which is not 0, and a new list (mem_free()); a negative errno. */
static int list_partitions(drmq_client *c,
                           const char *group,
                           const char *topic,
                           uint32_t partition,
                           struct drmq_group_info **ret) {
        const struct drmq_topic_info *t;
        int n = 0;
        const int r = drmq_topic_describe(c, topic, &t);

        if (r < 0)
                return r;
        if (partition != DRMQ_PARTITION_ANY && partition >= t->n_partitions) {
                client_say(c, "topic %s has no partition %" PRIu32, topic, partition);
                return -ENXIO;
        }
        *ret = new (struct drmq_group_info, t->n_partitions);
        if (!*ret)
                return client_no_memory(c);
        for (uint32_t i = 0; i < t->n_partitions; i++)
                if (partition == DRMQ_PARTITION_ANY || partition == i)
                        (*ret)[n++] = (struct drmq_group_info){
                                .group = group,
                                .partition = i,
                                .partition_id = t->partitions[i].id,
                                .shard = t->partitions[i].shard,
                        };
        return n;
}

struct inquiry {
        drmq_client *client;
        const char *group;
};

static int on_inquiry(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PositionFetchResponse *m = (const void *) answer;
        const struct inquiry *x = userdata;

        for (size_t i = 0; r >= 0 && i < m->n_position; i++)
                if (m->position[i]->has_consumer) {
                        client_say(x->client,
                                   "a standalone consumer is running as %s, and its next commit "
                                   "would undo the change; stop it first",
                                   x->group);
                        return -EBUSY;
                }
        return r;
}

/* Fails with -EBUSY if a standalone consumer of the group is running on one of these partitions. */
static int check_no_consumer(drmq_client *c, const struct drmq_group_info *infos, size_t n) {
        Drmq__Proto__PositionFetchRequest m = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        uint64_t shard = 0;
        int r = 0;

        if (!group_name_is_valid(infos->group))
                return 0; /* only an ordered group can have that name */
        ids = new (uint64_t, n);
        if (!ids)
                return client_no_memory(c);

        m.group = (char *) infos->group;
        m.partition_id = ids;
        m.is_inquiry = true;
        while (r >= 0 && (shard = next_shard(infos, n, shard)) != UINT64_MAX) {
                m.n_partition_id = 0;
                for (size_t i = 0; i < n; i++)
                        if (infos[i].shard == shard)
                                ids[m.n_partition_id++] = infos[i].partition_id;
                r = client_call_to(c,
                                   shard,
                                   FRAME_POSITION_FETCH,
                                   &m,
                                   on_inquiry,
                                   &(struct inquiry){ c, infos->group });
        }
        return r;
}

int client_check_no_consumer(drmq_client *c,
                             const char *group,
                             const char *topic,
                             uint32_t partition) {
        _cleanup_(mem_freep) struct drmq_group_info *infos = NULL;
        const int n = list_partitions(c, group, topic, partition, &infos);

        return n < 0 ? n : check_no_consumer(c, infos, (size_t) n);
}

int client_check_no_consumers(drmq_client *c, const char *group, const char *topic) {
        _cleanup_(mem_freep) struct drmq_group_info *infos = NULL;
        const int n = single_gather(c, group, topic, &infos);

        return n <= 0 ? n : check_no_consumer(c, infos, (size_t) n);
}

/* Like groups_gather(), but also lists the first partition of each queue that awaits the group,
 * because the mark of a pause is stored for that partition. An assumed group
 * (drmqd/core/groups/awaited.h) is listed only if @topic is given, or if it is already paused. */
static int pausable_gather(drmq_client *c,
                           const char *group,
                           const char *topic,
                           struct drmq_group_info **ret,
                           size_t *ret_n) {
        const struct overview_query q = { group, .without_ordered = true, .with_assumed = topic };
        struct group_overview o;
        const int r = client_group_overview(c, &q, &o);

        if (r < 0)
                return r;
        *ret = (struct drmq_group_info *) o.queues;
        *ret_n = 0;
        for (size_t i = 0; i < o.n_queues; i++)
                if ((!topic || streq(o.queues[i].topic, topic)) &&
                    (o.queues[i].group_id != 0 || o.queues[i].partition == 0))
                        (*ret)[(*ret_n)++] = o.queues[i];
        return *ret_n > 0 ? 0
                          : groups_gather(c, group, topic, /* with_members= */ false, ret, ret_n);
}

/* Pauses or resumes the partitions on which the group exists. */
static int change_existing(drmq_client *c,
                           Drmq__Proto__GroupChange change,
                           const struct drmq_group_info *infos,
                           size_t n) {
        _cleanup_(mem_freep) struct drmq_group_info *existing = new(struct drmq_group_info, n + 1);
        size_t n_existing = 0;

        if (!existing)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++)
                if (infos[i].group_id != 0)
                        existing[n_existing++] = infos[i];
        return change_all(c, change, existing, n_existing);
}

_public_ int drmq_group_pause(drmq_client *c, const char *group, const char *topic, bool on) {
        const Drmq__Proto__GroupChange change = on ? DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE
                                                   : DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME;
        _cleanup_(mem_freep) struct drmq_group_info *alone = NULL;
        _cleanup_(places_done) struct places places = {};
        struct drmq_group_info *infos;
        size_t n, n_left = 0;
        int r, k;

        assert_return(c, -EINVAL);
        assert_return(group, -EINVAL);

        r = places_gather(c, &places);
        if (r < 0)
                return r;
        r = pausable_gather(c, group, topic, &infos, &n);
        if (r == -ENOENT) {
                k = single_gather(c, group, topic, &alone);
                if (k < 0)
                        return k;
                if (k > 0) {
                        client_say(
                                c,
                                "the group reads topic %s as a standalone consumer, which %s",
                                alone[0].topic,
                                on ? "cannot be paused; stop the consumer instead"
                                   : "has no pause to end; start the consumer to continue reading");
                        return -EBUSY;
                }
                /* This lookup restores the error message, or finds a group that has just appeared. */
                r = groups_gather(c, group, topic, /* with_members= */ false, &infos, &n);
        }
        if (r >= 0)
                r = change_existing(c, change, infos, n);
        if (r >= 0)
                r = pause_marks_store(c,
                                      change,
                                      /* is_whole_group= */ !topic,
                                      infos,
                                      n,
                                      places.shards,
                                      places.n_shards);
        if (r < 0)
                return r;

        /* The group may have joined a partition before the marks were stored. */
        r = groups_gather(c, group, topic, /* with_members= */ false, &infos, &n);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        for (size_t i = 0; i < n; i++)
                if (infos[i].is_paused != on)
                        infos[n_left++] = infos[i];
        return change_all(c, change, infos, n_left);
}

_public_ int drmq_group_delete(drmq_client *c, const char *group, const char *topic) {
        _cleanup_(mem_freep) struct drmq_group_info *alone = NULL;
        struct drmq_group_info *infos;
        int n_alone, r;
        size_t n;

        assert_return(c, -EINVAL);
        assert_return(group, -EINVAL);

        n_alone = single_gather(c, group, topic, &alone);
        if (n_alone < 0)
                return n_alone;
        if (n_alone > 0) {
                r = delete_all(c, alone, (size_t) n_alone);
                if (r < 0)
                        return r;
        }
        r = groups_gather(c, group, topic, /* with_members= */ false, &infos, &n);
        if ((r == -ENOENT || r == -EINVAL) && n_alone > 0)
                return 0;
        if (r >= 0)
                r = delete_all(c, infos, n);
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (infos[i].is_paused)
                        return pause_marks_store(c,
                                                 DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE,
                                                 /* is_whole_group= */ false,
                                                 infos,
                                                 n,
                                                 /* shards= */ NULL,
                                                 0);
        return r;
}

static int topic_is_acked(drmq_client *c, const char *topic) {
        const struct drmq_topic_usage *usage;
        size_t n;
        const int r = drmq_topics_usage(c, topic, &usage, &n);

        if (r < 0)
                return r;
        return usage->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
}

/* Where each partition of @topic shall go on: the nearest offset that there is. Returns new: by number. */
static int reset_offsets(drmq_client *c,
                         const char *topic,
                         enum drmq_from from,
                         int64_t value,
                         uint64_t **ret,
                         size_t *ret_n) {
        const bool from_end = from == DRMQ_FROM_LAST || from == DRMQ_FROM_OFFSET;
        const struct drmq_offset_info *infos;
        uint64_t *offsets;
        size_t n, n_first;
        bool is_past_end = false;
        int r;

        r = drmq_topic_offsets(c, topic, from_end ? DRMQ_FROM_END : from, value, &infos, &n);
        if (r < 0)
                return r;
        offsets = new (uint64_t, n + 1);
        if (!offsets)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                offsets[i] = infos[i].offset;
                is_past_end |= from == DRMQ_FROM_OFFSET && (uint64_t) value > infos[i].offset;
                if (from == DRMQ_FROM_LAST)
                        offsets[i] -= MIN((uint64_t) value, infos[i].offset);
                else if (from == DRMQ_FROM_OFFSET)
                        offsets[i] = MIN((uint64_t) value, infos[i].offset);
        }
        r = is_past_end ? topic_is_acked(c, topic) : 0;
        for (size_t i = 0; r > 0 && i < n; i++)
                offsets[i] = (uint64_t) value; /* the node rejects it, and logs that */
        if (from_end) {
                if (r >= 0)
                        r = drmq_topic_offsets(c, topic, DRMQ_FROM_BEGINNING, 0, &infos, &n_first);
                if (r < 0) {
                        mem_free(offsets);
                        return r;
                }
                for (size_t i = 0; i < MIN(n, n_first); i++)
                        offsets[i] = MAX(offsets[i], infos[i].offset);
        }
        *ret = offsets;
        *ret_n = n;
        return 0;
}

/* The positions of a group that reads @topic alone: of all partitions, also of those that it has not read
 * yet. */
static int reset_single(drmq_client *c,
                        const char *group,
                        const char *topic,
                        uint32_t partition,
                        const uint64_t *offsets,
                        size_t n_offsets) {
        _cleanup_(mem_freep) struct drmq_group_info *infos = NULL;
        uint64_t shard = 0;
        size_t n;
        int r;

        r = list_partitions(c, group, topic, partition, &infos);
        if (r < 0)
                return r;
        n = (size_t) r;
        /* A partition without an entry in @offsets was added a moment ago and is empty, so its
         * offset is 0. */
        for (size_t i = 0; i < n; i++)
                infos[i].first_offset =
                        infos[i].partition < n_offsets ? offsets[infos[i].partition] : 0;
        r = check_no_consumer(c, infos, n);
        while (r >= 0 && (shard = next_shard(infos, n, shard)) != UINT64_MAX)
                r = commit_on_shard(c, infos, n, shard);
        return r;
}

int client_group_reset_to(drmq_client *c,
                          const char *group,
                          const char *topic,
                          uint32_t partition,
                          const uint64_t *offsets,
                          size_t n_offsets) {
        _cleanup_(mem_freep) struct drmq_group_info *alone = NULL;
        struct drmq_group_info *infos;
        size_t n = 0, n_wanted = 0;
        int r, k;

        k = single_gather(c, group, topic, &alone);
        if (k != 0)
                return k < 0 ? k : reset_single(c, group, topic, partition, offsets, n_offsets);
        r = groups_gather(c, group, topic, /* with_members= */ false, &infos, &n);
        if (r < 0)
                return r;

        for (size_t i = 0; i < n; i++) {
                if (infos[i].partition >= n_offsets ||
                    (partition != DRMQ_PARTITION_ANY && infos[i].partition != partition))
                        continue;
                infos[n_wanted] = infos[i];
                infos[n_wanted++].first_offset = offsets[infos[i].partition];
        }
        if (n_wanted == 0) {
                client_say(c, "group %s does not read that partition of %s", group, topic);
                return -ENXIO;
        }
        return change_all(c, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET, infos, n_wanted);
}

_public_ int drmq_group_reset(drmq_client *c,
                              const char *group,
                              const char *topic,
                              uint32_t partition,
                              enum drmq_from from,
                              int64_t value) {
        _cleanup_(mem_freep) uint64_t *offsets = NULL;
        size_t n_offsets = 0;
        int r;

        assert_return(c, -EINVAL);
        assert_return(group && topic, -EINVAL);
        assert_return(value >= 0 && from != DRMQ_FROM_POSITION, -EINVAL);

        r = reset_offsets(c, topic, from, value, &offsets, &n_offsets);
        return r < 0 ? r : client_group_reset_to(c, group, topic, partition, offsets, n_offsets);
}

/* ---- One message ---- */

struct why {
        drmq_client *client;
        struct drmq_group_why *why;
        struct drmq_message_order *order; /* optional */
};

static int on_why(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupWhyResponse *m = (const void *) answer;
        const struct why *w = userdata;

        if (r < 0)
                return r;
        if (w->order) {
                *w->order = (struct drmq_message_order){
                        .priority = m->priority,
                        .n_higher = m->n_higher,
                        .is_blocked = m->is_blocked,
                        .is_blocked_by_backlog = m->is_blocked_by_backlog,
                        .blocking_offset = m->blocking_offset,
                };
                (void) snprintf(
                        w->order->last_error, sizeof(w->order->last_error), "%s", m->last_error);
        }
        *w->why = (struct drmq_group_why){
                .state = client_keep_string(w->client, m->state),
                .n_deliveries = m->delivery,
                .n_failures = m->n_failures,
                .member = m->member,
                .member_name = client_keep_string(w->client, m->member_name),
                .left_usec = m->left_usec,
                .last_offset = m->last_offset,
        };
        return w->why->state && w->why->member_name ? 0 : client_no_memory(w->client);
}

_public_ int drmq_group_why(drmq_client *c,
                            const char *group,
                            const char *topic,
                            uint32_t partition,
                            uint64_t offset,
                            struct drmq_group_why *ret) {
        return drmq_group_why_with_order(
                c, group, topic, partition, offset, ret, /* ret_order= */ NULL);
}

_public_ int drmq_group_why_with_order(drmq_client *c,
                                       const char *group,
                                       const char *topic,
                                       uint32_t partition,
                                       uint64_t offset,
                                       struct drmq_group_why *ret,
                                       struct drmq_message_order *ret_order) {
        Drmq__Proto__GroupWhyRequest m = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;
        struct why w = { .client = c, .why = ret, .order = ret_order };
        const struct drmq_topic_info *t;
        int r;

        assert_return(c, -EINVAL);
        assert_return(group && topic, -EINVAL);
        assert_return(ret, -EINVAL);

        r = drmq_topic_describe(c, topic, &t);
        if (r < 0)
                return r;
        if (partition >= t->n_partitions) {
                client_say(c, "topic %s has no partition %" PRIu32, topic, partition);
                return -ENXIO;
        }
        m.group = (char *) group;
        m.partition_id = t->partitions[partition].id;
        m.offset = offset;
        return client_call_to(c, t->partitions[partition].shard, FRAME_GROUP_WHY, &m, on_why, &w);
}

/* ---- Leases, by their tokens ---- */

struct settling {
        drmq_client *client;
        const size_t *numbers; /* of the leases that were asked about */
        size_t n;
        uint32_t *errors; /* enum drmq_error, of all leases */
};

static int on_settled(int r, const ProtobufCMessage *answer, void *userdata) {
        const struct settling *s = userdata;
        const struct settle_result *results = (const void *) s->client->answer_table.data;

        (void) answer;
        if (r < 0)
                return r;
        if (s->client->answer_table.size != s->n * sizeof(*results))
                return client_no_sense(s->client);
        for (size_t i = 0; i < s->n; i++)
                s->errors[s->numbers[i]] = le32_get(results[i].error);
        return 0;
}

/* What is of @shard, all in one request. */
static int settle_on_shard(drmq_client *c,
                           const struct settle_row *rows,
                           const uint64_t *shards,
                           size_t n,
                           uint64_t shard,
                           uint32_t *errors) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        _cleanup_(mem_freep) struct settle_row *some = new (struct settle_row, n);
        _cleanup_(mem_freep) size_t *numbers = new (size_t, n);
        struct settling s = { .client = c, .numbers = numbers, .errors = errors };

        if (!some || !numbers)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++)
                if (shards[i] == shard) {
                        some[s.n] = rows[i];
                        numbers[s.n++] = i;
                }
        return client_call_with(
                c,
                shard,
                FRAME_GROUP_SETTLE,
                &m,
                (struct slice){ .data = (void *) some, .size = s.n * sizeof(*some) },
                on_settled,
                &s);
}

static int settle_some(drmq_client *c,
                       const struct places *places,
                       enum settle_kind kind,
                       const struct drmq_lease *leases,
                       size_t n,
                       uint32_t delay_ms,
                       uint32_t *errors) {
        _cleanup_(mem_freep) struct settle_row *rows = new (struct settle_row, n);
        _cleanup_(mem_freep) uint64_t *shards = new (uint64_t, n);
        int r = 0;

        if (!rows || !shards)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                const struct place *p = places_find(places, leases[i].partition_id);

                shards[i] = p ? p->shard : UINT64_MAX;
                errors[i] = DRMQ_ERROR_UNKNOWN_PARTITION;
                rows[i] = (struct settle_row){
                        .partition_id = le64_of(leases[i].partition_id),
                        .group_id = le64_of(leases[i].group_id),
                        .first_offset = le64_of(leases[i].offset),
                        .last_offset = le64_of(leases[i].offset),
                        .n_resets = le32_of(leases[i].n_resets),
                        .delivery = le32_of(leases[i].delivery),
                        .delay_ms = le32_of(delay_ms),
                        .kind = (uint8_t) kind,
                };
        }
        for (size_t i = 0; r >= 0 && i < places->n_shards; i++)
                for (size_t k = 0; k < n; k++)
                        if (shards[k] == places->shards[i]) {
                                r = settle_on_shard(c, rows, shards, n, places->shards[i], errors);
                                break;
                        }
        return r;
}

_public_ int drmq_leases_settle(drmq_client *c,
                                enum drmq_outcome outcome,
                                const struct drmq_lease *leases,
                                size_t n,
                                uint64_t delay_usec,
                                int *ret_results) {
        static const enum settle_kind kinds[] = {
                [DRMQ_OUTCOME_ACK] = SETTLE_ACK,         [DRMQ_OUTCOME_NACK] = SETTLE_NACK,
                [DRMQ_OUTCOME_RELEASE] = SETTLE_RELEASE, [DRMQ_OUTCOME_REJECT] = SETTLE_REJECT,
                [DRMQ_OUTCOME_SNOOZE] = SETTLE_SNOOZE,
        };
        _cleanup_(places_done) struct places places = {};
        _cleanup_(mem_freep) uint32_t *errors = NULL;
        int first = 0, r;

        assert_return(c, -EINVAL);
        assert_return(leases || n == 0, -EINVAL);
        assert_return((unsigned) outcome < ELEMENTSOF(kinds), -EINVAL);
        assert_return(delay_usec / USEC_PER_MSEC <= UINT32_MAX, -EINVAL);

        errors = new (uint32_t, n + 1);
        if (!errors)
                return client_no_memory(c);
        r = places_gather(c, &places);
        for (size_t i = 0; r >= 0 && i < n; i += SETTLE_ROWS_MAX)
                r = settle_some(c,
                                &places,
                                kinds[outcome],
                                leases + i,
                                MIN(n - i, (size_t) SETTLE_ROWS_MAX),
                                (uint32_t) (delay_usec / USEC_PER_MSEC),
                                errors + i);
        if (r < 0)
                return r;

        for (size_t i = 0; i < n; i++) {
                /* What was acknowledged already is, and nothing else can become of it. */
                if (errors[i] == DRMQ_ERROR_DUPLICATE)
                        errors[i] = outcome == DRMQ_OUTCOME_ACK ? DRMQ_ERROR_NONE
                                                                : DRMQ_ERROR_STALE_LEASE;
                r = drmq_error_to_errno(errors[i]);
                if (ret_results)
                        ret_results[i] = r;
                if (r < 0 && first == 0) {
                        client_say(c, "%s", drmq_error_text(errors[i]));
                        first = r;
                }
        }
        return first;
}
