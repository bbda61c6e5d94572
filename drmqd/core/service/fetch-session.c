/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/fetch-session.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "proto/table.h"

/* An entry and its watch take about 250 bytes, so all sessions take at most 125 MiB. */
#define ENTRIES_MAX ((size_t) 1 << 19)
/* Each session has room for this many more partitions. That also limits the number of sessions. */
#define SPARE_ENTRIES 256u
#define SWEEP_USEC (5 * USEC_PER_SEC)
#define UNUSED_USEC (30 * USEC_PER_SEC)

static int session_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint32_t *) key, CONTAINER_OF(n, struct fetch_session, by_id)->id);
}

static int entry_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct fetch_entry, by_id)->partition_id);
}

/* ---- Validity ---- */

static uint64_t mix(uint64_t stamp, uint64_t value) {
        return (stamp + value) * UINT64_C(0x9e3779b97f4a7c15);
}

/* I2 */
static uint64_t access_stamp(struct conn *c) {
        const struct grants g = conn_grants(c);
        const uint64_t values[] = {
                c->principal.kind,     c->principal.user_id,
                c->principal.token_id, c->principal.groups_stamp,
                g.is_admitted,         g.role,
                g.role_rights,         broker_metadata_state(c->broker)->access.version
        };
        uint64_t stamp = 0;

        for (size_t i = 0; i < ELEMENTSOF(values); i++)
                stamp = mix(stamp, values[i]);
        return stamp;
}

/* I3 */
static uint64_t shard_stamp(const struct broker *b, uint64_t number) {
        struct shard *s = broker_find_shard(b, number);

        if (!s || !s->raft)
                return 0;
        return mix(
                mix(mix(mix(number, s->state->term), raft_leader(s->raft)), broker_refusal(b, s)),
                shard_is_cut_off(s) + 2u * broker_sheds_readers(b, s));
}

static bool shards_have_changed(const struct fetch_session *x) {
        uint64_t stamp = 0;

        for (size_t i = 0; i < x->shards.n; i++)
                stamp += shard_stamp(x->broker, x->shards.numbers[i]);
        return stamp != x->shards_stamp;
}

/* ---- Entries ---- */

static void entry_free(struct fetch_entry *e) {
        watch_cancel(&e->watch);
        list_remove(&e->link);
        map_remove(&e->session->entries, &e->by_id);
        mem_free(e);
}

static struct fetch_entry *entry_new(struct fetch_session *x, uint64_t partition_id) {
        const uint64_t shard = broker_shard_number(x->broker, partition_id);
        const size_t n_shards = x->shards.n;
        struct fetch_entry *e;

        if (shard == 0 || x->entries.n_nodes >= x->n_entries_max ||
            shard_set_add(&x->shards, shard) < 0)
                return NULL;
        if (x->shards.n > n_shards)
                x->shards_stamp += shard_stamp(x->broker, shard);
        e = new0(struct fetch_entry, 1);
        if (!e)
                return NULL;
        e->session = x;
        e->partition_id = partition_id;
        list_init(&e->link);
        (void) map_insert(&x->entries, &partition_id, &e->by_id, NULL); /* the caller looked */
        return e;
}

struct fetch_entry *fetch_session_entry(const struct fetch_session *x, uint64_t partition_id) {
        struct map_node *n = map_find(&x->entries, &partition_id);

        return n ? CONTAINER_OF(n, struct fetch_entry, by_id) : NULL;
}

void fetch_entry_set_first(struct fetch_entry *e) {
        list_remove(&e->link);
        list_prepend(&e->session->pending, &e->link);
}

void fetch_entry_set_pending(struct fetch_entry *e) {
        list_remove(&e->link);
        list_append(&e->session->pending, &e->link);
}

bool fetch_session_put(struct fetch_session *x,
                       uint64_t partition_id,
                       uint64_t position,
                       uint32_t max_bytes) {
        struct fetch_entry *e = fetch_session_entry(x, partition_id);

        if (position == FETCH_FORGET) {
                if (e)
                        entry_free(e);
                return true;
        }
        e = e ?: entry_new(x, partition_id);
        if (!e)
                return false;
        if (x->member != 0)
                watch_cancel(&e->watch);
        e->position = position;
        e->max_bytes = max_bytes;
        fetch_entry_set_pending(e);
        return true;
}

static void entry_on_change(struct watch *w) {
        struct fetch_entry *e = CONTAINER_OF(w, struct fetch_entry, watch);
        struct fetch_session *x = e->session;

        /* Between fetches, an entry that is already pending keeps its turn. */
        if (x->fetch || list_is_empty(&e->link))
                fetch_entry_set_pending(e);
        if (x->fetch)
                x->on_pending(x->fetch);
}

/* If this fails, the entry is pending again after the fetch (I1). */
static void entry_watch(struct fetch_entry *e) {
        const struct fetch_session *x = e->session;
        struct shard *s;

        if (e->watch.point || broker_route(x->broker, e->partition_id, &s) != DRMQ_ERROR_NONE)
                return;
        if (x->member != 0)
                (void) watches_add(&s->member_watches,
                                   &e->watch,
                                   watch_key_of_member(x->member, e->position),
                                   entry_on_change);
        else
                (void) watches_add(&s->watches, &e->watch, e->partition_id, entry_on_change);
}

size_t fetch_session_load(struct fetch_session *x) {
        const usec_t now = io_now(x->broker->io);
        size_t n = 0;

        if (now >= x->sweep_usec || shards_have_changed(x)) { /* I3 */
                x->sweep_usec = usec_add(now, SWEEP_USEC);
                MAP_FOREACH(&x->entries, i) {
                        struct fetch_entry *e = CONTAINER_OF(i, struct fetch_entry, by_id);

                        if (list_is_empty(&e->link))
                                fetch_entry_set_pending(e);
                }
        }
        for (struct fetch_entry *e; (e = list_pop(&x->pending, struct fetch_entry, link));)
                list_append(&x->loaded, &e->link);
        LIST_FOREACH(&x->loaded, e, struct fetch_entry, link) {
                entry_watch(e);
                n++;
        }
        return n;
}

/* ---- Sessions ---- */

/* I4 */
static bool has_room(const struct conn *c, size_t n_own) {
        size_t n_others = 0;

        MAP_FOREACH(&c->broker->fetch_sessions, i) {
                const struct fetch_session *x = CONTAINER_OF(i, struct fetch_session, by_id);

                if (streq(x->user, c->principal.name))
                        n_own += x->n_entries_max;
                else
                        n_others += x->n_entries_max;
        }
        return 2 * n_own + n_others <= ENTRIES_MAX;
}

static void on_expiry(_unused_ struct io_timer *t, void *userdata) {
        struct fetch_session *x = userdata;

        if (!x->fetch)
                fetch_session_free(x);
}

struct fetch_session *fetch_session_new(struct conn *c, uint64_t member, size_t n) {
        struct broker *b = c->broker;
        struct fetch_session *x =
                has_room(c, n + SPARE_ENTRIES) ? new0(struct fetch_session, 1) : NULL;

        if (!x)
                return NULL;
        /* A client may present the id of an earlier connection, so a counter would not do. */
        x->id = (uint32_t) (io_random_u64(b->io) % INT32_MAX) + 1;
        if (map_insert(&b->fetch_sessions, &x->id, &x->by_id, NULL) < 0)
                return mem_free(x);
        x->broker = b;
        x->member = member;
        x->n_entries_max = n + SPARE_ENTRIES;
        x->conn_serial = c->serial;
        x->access_stamp = access_stamp(c);
        memcpy(x->user, c->principal.name, sizeof(x->user));
        x->expiry = (struct io_timer){ .on_timer = on_expiry, .userdata = x };
        list_init(&x->pending);
        list_init(&x->loaded);
        map_init(&x->entries, entry_compare);
        return x;
}

struct fetch_session *fetch_session_free(struct fetch_session *x) {
        if (!x)
                return NULL;
        MAP_FOREACH(&x->entries, n)
                entry_free(CONTAINER_OF(n, struct fetch_entry, by_id));
        io_timer_cancel(x->broker->io, &x->expiry);
        map_remove(&x->broker->fetch_sessions, &x->by_id);
        shard_set_done(&x->shards);
        return mem_free(x);
}

struct fetch_session *fetch_session_find(struct conn *c, uint32_t id) {
        struct map_node *n = c && id != 0 ? map_find(&c->broker->fetch_sessions, &id) : NULL;
        struct fetch_session *x = n ? CONTAINER_OF(n, struct fetch_session, by_id) : NULL;

        if (!x || x->conn_serial != c->serial || x->fetch)
                return NULL;
        if (c->broker->stage != BROKER_SERVING || x->access_stamp != access_stamp(c) ||
            shards_have_changed(x))
                return fetch_session_free(x);
        return x;
}

struct fetch_session *fetch_session_release(struct fetch_session *x) {
        struct io *io = x->broker->io;

        x->fetch = NULL;
        for (struct fetch_entry *e; (e = list_pop(&x->loaded, struct fetch_entry, link));)
                if (!e->watch.point)
                        fetch_entry_set_pending(e);
        return io_timer_set(io, &x->expiry, usec_add(io_now(io), UNUSED_USEC)) < 0
                       ? fetch_session_free(x)
                       : x;
}

void fetch_sessions_init(struct broker *b) {
        map_init(&b->fetch_sessions, session_compare);
}

void fetch_sessions_done(struct broker *b) {
        MAP_FOREACH(&b->fetch_sessions, n)
                fetch_session_free(CONTAINER_OF(n, struct fetch_session, by_id));
}
