/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/reserve.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/conn/auth.h"

/* For reserve_reject(). The other kinds are reported like the limit itself. */
static const struct {
        const char *what;
        enum drmq_error code;
} rejections[_RESERVE_MAX] = {
        [RESERVE_POSITIONS] = { "committed offsets (limits.positions)", DRMQ_ERROR_TOO_MANY },
        [RESERVE_GROUPS] = { "groups (limits.positions)", DRMQ_ERROR_TOO_MANY },
        [RESERVE_MEMBERS] = { "group members (limits.positions)", DRMQ_ERROR_TOO_MANY },
        [RESERVE_OFFSET_METADATA] = { "offset metadata", DRMQ_ERROR_TOO_MANY },
        [RESERVE_GROUP_SETTINGS] = { "group settings", DRMQ_ERROR_TOO_MANY },
        [RESERVE_ORDERED_GROUPS] = { "ordered groups", DRMQ_ERROR_TOO_MANY },
        [RESERVE_SUBSCRIPTIONS] = { "topic subscriptions", DRMQ_ERROR_TOO_MANY },
        [RESERVE_ASSIGNMENTS] = { "assigned partitions (limits.positions)", DRMQ_ERROR_TOO_MANY },
        [RESERVE_DELAYED] = { "delayed messages (limits.delayed)", DRMQ_ERROR_BUSY },
        [RESERVE_PRODUCERS] = { "active producers on a shard", DRMQ_ERROR_BUSY },
        [RESERVE_TRANSACTION_IDS] = { "transactional ids (transactions.max_ids)",
                                      DRMQ_ERROR_TOO_MANY },
        [RESERVE_PENDING_OFFSETS] = { "offsets in open transactions", DRMQ_ERROR_BUSY },
        [RESERVE_PENDING_BYTES] = { "offset metadata in open transactions", DRMQ_ERROR_BUSY },
        [RESERVE_OPEN_PARTITIONS] = { "partitions in open transactions", DRMQ_ERROR_BUSY },
        [RESERVE_ABORTED] = { "aborted transactions (transactions.max_aborted)",
                              DRMQ_ERROR_TOO_MANY },
        [RESERVE_STEPS] = { "unfinished batches and follow-ups on a shard", DRMQ_ERROR_TOO_MANY },
        [RESERVE_WATCHERS] = { "clients that watch the cluster", DRMQ_ERROR_BUSY },
};

struct holding {
        struct map_node node;
        uint64_t reserve, user_id;
        uint64_t held;
        uint64_t asked; /* admitted, and not yet matched by growth */
        uint64_t peak;  /* only use above this is growth, so replacing objects costs nothing */
        usec_t rejected_usec; /* 0: the last request was admitted */
};

static int holding_compare(const void *key, const struct map_node *n) {
        const struct holding *a = key, *b = CONTAINER_OF(n, struct holding, node);

        return CMP(a->reserve, b->reserve) ?: CMP(a->user_id, b->user_id);
}

void reserves_init(struct broker *b) {
        map_init(&b->auth->holdings, holding_compare);
}

static void forget(struct map *all, uint64_t first, uint64_t last) {
        for (struct map_node *n; (n = map_find_ge(all, &(struct holding){ .reserve = first }));) {
                struct holding *h = CONTAINER_OF(n, struct holding, node);

                if (h->reserve > last)
                        return;
                map_remove(all, n);
                mem_free(h);
        }
}

void reserves_clear(struct map *holdings) {
        forget(holdings, 0, UINT64_MAX);
}

void reserves_done(struct broker *b) {
        reserves_clear(&b->auth->holdings);
}

static struct holding *holding_get(struct map *all, const struct holding *initial) {
        struct map_node *n = map_find(all, initial);
        struct holding *h =
                n ? CONTAINER_OF(n, struct holding, node) : mem_dup(initial, sizeof(*h));

        if (!n && h)
                (void) map_insert(all, h, &h->node, NULL);
        return h;
}

int reserves_copy(const struct broker *b, struct map *ret) {
        map_init(ret, holding_compare);
        MAP_FOREACH(&b->auth->holdings, n) {
                struct holding h = *CONTAINER_OF(n, struct holding, node);

                h.node = (struct map_node){};
                if (!holding_get(ret, &h))
                        return -ENOMEM;
        }
        return 0;
}

static uint64_t unlisted_user(const char *name) {
        return UINT64_C(1) << 62 | crc32c(0, name, strlen(name));
}

uint64_t reserve_user_named(const struct broker *b, const char *name) {
        const struct access_user *u = access_find_user(auth_state(b), name);

        if (u)
                return u->role == ROLE_ADMIN ? 0 : u->id;
        return name[0] ? unlisted_user(name) : 0;
}

uint64_t reserve_user(struct conn *c) {
        const struct principal *p = c ? &c->principal : NULL;

        if (p && p->kind == PRINCIPAL_USER)
                return conn_grants(c).role == ROLE_ADMIN ? 0 : p->user_id;
        /* A certificate that only ACLs name. */
        if (p && p->kind == PRINCIPAL_ANONYMOUS && !streq(p->name, "anonymous"))
                return unlisted_user(p->name);
        return 0;
}

bool reserve_allows_user(struct broker *b,
                         uint64_t user_id,
                         enum reserve kind,
                         uint64_t shard,
                         uint64_t used,
                         uint64_t n,
                         uint64_t limit) {
        const uint64_t mark = reserve_start(limit), reserve = shard * _RESERVE_MAX + kind;
        const uint64_t level = MAX(used, mark);
        struct holding *h;
        uint64_t grown;

        if (user_id == 0 || n == 0)
                return true;
        if (used + n <= mark) {
                forget(&b->auth->holdings, reserve, reserve);
                return true;
        }
        h = holding_get(&b->auth->holdings,
                        &(struct holding){ .reserve = reserve, .user_id = user_id, .peak = level });
        if (!h)
                return false;

        grown = level > h->peak ? MIN(level - h->peak, h->asked) : 0;
        h->asked -= grown;
        h->held += grown;
        h->peak = MAX(h->peak, level);
        n -= level - used; /* the part below the reserve */
        if (level + 2 * n + MIN(h->held, level - mark) > limit) {
                h->rejected_usec = io_now(b->io);
                return false;
        }
        h->rejected_usec = 0;
        h->asked += n;
        return true;
}

bool reserve_has_rejected(const struct broker *b, enum reserve kind, uint64_t shard) {
        const struct holding key = { .reserve = shard * _RESERVE_MAX + kind };

        for (struct map_node *n = map_find_ge(&b->auth->holdings, &key); n; n = map_next(n)) {
                const struct holding *h = CONTAINER_OF(n, struct holding, node);

                if (h->reserve != key.reserve)
                        break;
                if (h->rejected_usec > 0 && io_now(b->io) - h->rejected_usec < USEC_PER_MINUTE)
                        return true;
        }
        return false;
}

bool reserve_allows(struct conn *c,
                    enum reserve kind,
                    uint64_t shard,
                    uint64_t used,
                    uint64_t n,
                    uint64_t limit) {
        return !c || n == 0 ||
               reserve_allows_user(c->broker, reserve_user(c), kind, shard, used, n, limit);
}

void reserve_reject(struct request *r, enum reserve kind) {
        assert(rejections[kind].what);

        request_fail(
                r,
                rejections[kind].code,
                "The limit of %s is nearly reached, and %s%s has used its share; the rest is reserved for other users",
                rejections[kind].what,
                r->conn ? "user " : "the author",
                r->conn ? r->conn->principal.name : "");
}

bool reserve_admit(struct request *r,
                   enum reserve kind,
                   uint64_t shard,
                   uint64_t used,
                   uint64_t n,
                   uint64_t limit) {
        if (reserve_allows(r->conn, kind, shard, used, n, limit))
                return true;
        reserve_reject(r, kind);
        return false;
}

int reserve_charge_poll(struct broker *b, struct conn *c, size_t n_bytes) {
        if (b->polls.used_bytes > 0 &&
            !reserve_allows(
                    c, RESERVE_POLLS, 0, b->polls.used_bytes, n_bytes, b->polls.limit_bytes))
                return -EAGAIN;
        return budget_charge(&b->polls, n_bytes);
}
