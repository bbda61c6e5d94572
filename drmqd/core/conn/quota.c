/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/quota.h"

#include "base/alloc.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/hooks.h"

#define UNIT ((int64_t) USEC_PER_SEC)
#define DEBT_MAX (INT64_C(1) << 61)
/* A change of a quota reaches the requests that wait within this time. */
#define POLL_USEC (250 * USEC_PER_MSEC)
#define REMIND_USEC (2 * USEC_PER_SEC)
#define FETCHES_PER_SEC 4u

struct quota_wait {
        struct list link; /* quota_bucket.waiting */
        struct request *request;
        unsigned quotas; /* that are still to be passed */
        usec_t since_usec;
        void (*resume)(struct request *r);
        void (*remind)(struct request *r);
        /* These members of the request are restored after the wait. */
        struct budget *budget;
        void (*on_gone)(struct request *r);
        void *userdata;
};

/* Accounts */

static const struct access_user *find_user(const struct quota_account *a) {
        const struct access_user *u = access_find_user(auth_state(a->broker), a->name);

        return u && u->id == a->user_id ? u : NULL;
}

static void refill(struct quota_bucket *k, int64_t rate, usec_t elapsed_usec) {
        const int64_t room = rate * UNIT - k->balance;

        if (rate == 0 || room <= 0 || elapsed_usec > (usec_t) (room / rate))
                k->balance = rate * UNIT;
        else
                k->balance += rate * (int64_t) elapsed_usec;
}

void quota_refresh(struct quota_account *a) {
        const uint64_t version = auth_state(a->broker)->version;
        const usec_t now = io_now(a->broker->io);

        if (a->version != version) {
                const struct access_user *u = find_user(a);

                for (unsigned i = 0; i < _QUOTA_MAX; i++) {
                        const uint64_t limit = u ? u->quotas[i] : 0;

                        if (i < QUOTA_RATES && a->limits[i] == 0)
                                a->buckets[i].balance = (int64_t) limit * UNIT;
                        a->limits[i] = limit;
                }
                a->version = version;
        }
        for (unsigned i = 0; i < QUOTA_RATES; i++)
                refill(a->buckets + i, (int64_t) a->limits[i], usec_sub(now, a->filled_usec));
        a->filled_usec = now;
}

static usec_t debt_usec(const struct quota_account *a, enum access_quota quota) {
        const int64_t balance = a->buckets[quota].balance;

        return balance >= 0 ? 0 : ((uint64_t) -balance + a->limits[quota] - 1) / a->limits[quota];
}

static void charge(struct quota_account *a, enum access_quota quota, size_t n) {
        struct quota_bucket *k = a->buckets + quota;

        k->n_used += n;
        if (a->limits[quota] != 0)
                k->balance = MAX(k->balance - (int64_t) n * UNIT, -DEBT_MAX);
}

static int account_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct quota_account, by_user)->user_id);
}

static void account_free(struct quota_account *a) {
        io_timer_cancel(a->broker->io, &a->timer);
        map_remove(&a->broker->auth->accounts, &a->by_user);
        mem_free(a);
}

void quota_init(struct broker *b) {
        map_init(&b->auth->accounts, account_compare);
        reserves_init(b);
}

void quota_done(struct broker *b) {
        reserves_done(b);
        MAP_FOREACH(&b->auth->accounts, n)
                account_free(CONTAINER_OF(n, struct quota_account, by_user));
}

/* A fetch can still wait after its connection has logged in as somebody else. */
static bool is_idle(const struct quota_account *a) {
        return a->n_conns == 0 && list_is_empty(&a->buckets[QUOTA_CONSUME].waiting);
}

/* I2: only the accounts of users who no longer exist are freed. */
static void sweep_accounts(struct broker *b) {
        if (b->auth->accounts.n_nodes < 2 * auth_state(b)->users.n_nodes)
                return;
        MAP_FOREACH(&b->auth->accounts, n) {
                struct quota_account *a = CONTAINER_OF(n, struct quota_account, by_user);

                if (is_idle(a) && !find_user(a))
                        account_free(a);
        }
}

static void on_timer(struct io_timer *t, void *userdata);

static struct quota_account *account_get(struct broker *b, uint64_t user_id, const char *name) {
        struct map_node *n = map_find(&b->auth->accounts, &user_id);
        struct quota_account *a;

        if (n)
                return CONTAINER_OF(n, struct quota_account, by_user);
        sweep_accounts(b);
        a = new0(struct quota_account, 1);
        if (!a)
                return NULL;
        a->broker = b;
        a->user_id = user_id;
        a->version = UINT64_MAX;
        memcpy(a->name, name, strlen(name) + 1);
        a->timer = (struct io_timer){ .on_timer = on_timer, .userdata = a };
        for (unsigned i = 0; i < QUOTA_RATES; i++)
                list_init(&a->buckets[i].waiting);
        (void) map_insert(&b->auth->accounts, &a->user_id, &a->by_user, NULL);
        return a;
}

/* Without a quota, a user still leaves an eighth of the node's connections to others. */
static uint64_t connections_max(struct conn *c, const struct quota_account *a) {
        const uint64_t n = c->broker->connections_max;

        return a->limits[QUOTA_CONNECTIONS]
                       ?: conn_grants(c).role == ROLE_ADMIN ? UINT64_MAX
                                                            : n - n / 8;
}

int quota_attach(struct conn *c) {
        const bool is_user = c->principal.kind == PRINCIPAL_USER;
        struct quota_account *a;

        if (c->account && is_user && c->account->user_id == c->principal.user_id)
                return 0;
        quota_detach(c);
        if (!is_user)
                return 0;

        a = account_get(c->broker, c->principal.user_id, c->principal.name);
        if (!a)
                return -ENOMEM;
        quota_refresh(a);
        if (a->n_conns >= connections_max(c, a)) {
                a->n_rejected_conns += !c->is_over_quota;
                return -EUSERS;
        }
        a->n_conns++;
        c->account = a;
        return 0;
}

void quota_detach(struct conn *c) {
        if (c->account)
                c->account->n_conns--;
        c->account = NULL;
}

/* Waiting */

/* Restores the request. */
static void wait_free(struct quota_wait *w) {
        struct request *r = w->request;

        list_remove(&w->link);
        request_move_charge(r, w->budget);
        r->on_gone = w->on_gone;
        r->userdata = w->userdata;
        mem_free(w);
}

static void on_gone(struct request *r) {
        wait_free(r->userdata);
        (r->on_gone ?: request_drop)(r);
}

static void pass(struct quota_account *a, enum access_quota quota, const struct request *r) {
        /* Ids are logged too, even without their messages. */
        const size_t n_ids = r->type == FRAME_PRODUCE_ONCE ? r->frame.header.size : 0;

        if (quota == QUOTA_PRODUCE)
                a->turn_bytes = r->frame.body.size;
        if (quota != QUOTA_CONSUME)
                charge(a, quota, quota == QUOTA_PRODUCE ? r->frame.body.size + n_ids : 1);
}

/* Passes as many of *@quotas as possible. Returns the one that the request must wait for, or QUOTA_RATES.
 * The quota for requests comes first. */
static unsigned advance(struct quota_account *a, unsigned *quotas, const struct request *r) {
        for (unsigned i = QUOTA_RATES; i-- > 0;) {
                if (!(*quotas & QUOTA_BIT(i)))
                        continue;
                *quotas &= ~QUOTA_BIT(i);
                if (a->buckets[i].balance < 0 || !list_is_empty(&a->buckets[i].waiting))
                        return i;
                pass(a, i, r);
        }
        return QUOTA_RATES;
}

static void enqueue(struct quota_account *a, unsigned quota, struct quota_wait *w) {
        w->since_usec = io_now(a->broker->io);
        list_append(&a->buckets[quota].waiting, &w->link);
        if (quota == QUOTA_CONSUME) /* I1 */
                request_release_conn(w->request);
        else
                request_hold_conn(w->request);
}

/* If the timer cannot be set, the connections that wait are closed. */
static void schedule(struct quota_account *a) {
        struct io *io = a->broker->io;
        usec_t usec = USEC_INFINITY;

        for (unsigned i = 0; i < QUOTA_RATES; i++)
                if (!list_is_empty(&a->buckets[i].waiting))
                        usec = MIN(usec, debt_usec(a, i));
        if (usec == USEC_INFINITY ||
            io_timer_set(io, &a->timer, io_now(io) + MIN(usec, POLL_USEC)) >= 0)
                return;
        for (unsigned i = 0; i < QUOTA_RATES; i++)
                LIST_FOREACH(&a->buckets[i].waiting, w, struct quota_wait, link) {
                        conn_close(w->request->conn, CONN_END_MEMORY);
                        conn_touch(w->request->conn);
                }
}

static void serve_first(struct quota_account *a, unsigned quota) {
        struct quota_bucket *k = a->buckets + quota;
        struct quota_wait *w = list_first(&k->waiting, struct quota_wait, link);
        void (*const resume)(struct request * r) = w->resume;
        struct request *r = w->request;
        unsigned next;

        k->delayed_usec += io_now(a->broker->io) - w->since_usec;
        pass(a, quota, r);
        next = advance(a, &w->quotas, r);
        if (next != QUOTA_RATES) {
                list_remove(&w->link);
                enqueue(a, next, w);
                return;
        }
        wait_free(w);
        request_release_conn(r);
        resume(r);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct quota_account *a = userdata;
        struct broker *b = a->broker;
        const usec_t now = io_now(b->io);

        (void) t;
        quota_refresh(a);
        for (unsigned i = QUOTA_RATES; i-- > 0;) {
                struct quota_bucket *k = a->buckets + i;

                while (k->balance >= 0 && !list_is_empty(&k->waiting))
                        serve_first(a, i);
                if (now < a->reminded_usec + REMIND_USEC)
                        continue;
                LIST_FOREACH(&k->waiting, w, struct quota_wait, link)
                        if (w->remind)
                                w->remind(w->request);
        }
        if (now >= a->reminded_usec + REMIND_USEC)
                a->reminded_usec = now;
        schedule(a);
        b->hooks->settle(b);
}

int quota_admit(struct request *r,
                unsigned quotas,
                void (*resume)(struct request *r),
                void (*remind)(struct request *r)) {
        struct quota_account *a = r->conn->account;
        struct budget *polls = &r->broker->polls;
        struct quota_wait *w;
        unsigned quota;

        if (!a)
                return 1;
        quota_refresh(a);
        quota = advance(a, &quotas, r);
        if (quota == QUOTA_RATES)
                return 1;

        w = new (struct quota_wait, 1);
        if (!w)
                return -ENOMEM;
        *w = (struct quota_wait){
                .request = r,
                .quotas = quotas,
                .resume = resume,
                .remind = remind,
                .budget = r->budget,
                .on_gone = r->on_gone,
                .userdata = r->userdata,
        };
        r->on_gone = on_gone;
        r->userdata = w;
        /* Requests that wait should not use up the budget that other users need to be read at all. */
        if (polls->used_bytes + r->charged_bytes <= polls->limit_bytes / 2)
                request_move_charge(r, polls);
        enqueue(a, quota, w);
        schedule(a);
        return 0;
}

bool quota_allows_write(struct broker *b, const struct access_user *u) {
        const struct quota_bucket *k;
        struct quota_account *a;

        if (!u || u->quotas[QUOTA_PRODUCE] == 0)
                return true;
        a = account_get(b, u->id, u->name);
        if (!a)
                return false;
        quota_refresh(a);
        k = a->buckets + QUOTA_PRODUCE;
        return a->turn_bytes > 0 || (k->balance >= 0 && list_is_empty(&k->waiting));
}

void quota_charge_write(struct broker *b, const struct access_user *u, size_t n_bytes) {
        struct quota_account *a = u ? account_get(b, u->id, u->name) : NULL;

        if (!a)
                return;
        quota_refresh(a);
        charge(a, QUOTA_PRODUCE, n_bytes);
        a->turn_bytes -= MIN(a->turn_bytes, n_bytes);
}

void quota_charge_response(struct request *r, const struct slice *body, size_t n_body) {
        struct quota_account *a = r->conn ? r->conn->account : NULL;

        if (!a || (r->type != FRAME_FETCH && r->type != FRAME_GROUP_FETCH &&
                   r->type != FRAME_GROUP_RECEIVE && r->type != FRAME_RESULT_GET))
                return;
        quota_refresh(a);
        for (size_t i = 0; i < n_body; i++)
                charge(a, QUOTA_CONSUME, body[i].size);
}

uint32_t quota_delay_ms(struct conn *c, enum access_quota quota) {
        usec_t usec;

        if (!c->account || c->account->buckets[quota].balance >= 0)
                return 0;
        quota_refresh(c->account);
        usec = debt_usec(c->account, quota);
        return (uint32_t) MIN((usec + USEC_PER_MSEC - 1) / USEC_PER_MSEC, (usec_t) INT32_MAX);
}

size_t quota_fetch_bytes(const struct conn *c, size_t max_bytes) {
        const uint64_t limit = c && c->account ? c->account->limits[QUOTA_CONSUME] : 0;

        return limit == 0 ? max_bytes
                          : (size_t) MIN((uint64_t) max_bytes, limit / FETCHES_PER_SEC + 1);
}
