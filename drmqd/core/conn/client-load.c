/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/client-load.h"

#include "base/alloc.h"
#include "base/traffic.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"

/* A rate covers between one and two periods. */
#define PERIOD_USEC (3 * USEC_PER_SEC)

static void advance(struct load_meter *m, usec_t now) {
        const uint64_t n_periods = usec_sub(now, m->period_usec) / PERIOD_USEC;

        if (n_periods == 0)
                return;
        for (unsigned k = 0; k < _LOAD_KIND_MAX; k++) {
                m->previous[k] = n_periods == 1 ? m->current[k] : 0;
                m->current[k] = 0;
        }
        m->period_usec += n_periods * PERIOD_USEC;
}

static void meter_add(struct load_meter *m, enum load_kind kind, uint64_t n, usec_t now) {
        if (m->first_usec == 0)
                m->first_usec = m->period_usec = now;
        if (now >= m->period_usec + PERIOD_USEC)
                advance(m, now);
        m->current[kind] += n;
}

uint64_t load_rate(const struct load_meter *m, enum load_kind kind, usec_t now) {
        struct load_meter copy = *m;
        usec_t usec;

        advance(&copy, now);
        usec = MIN(usec_sub(now, copy.period_usec) + PERIOD_USEC, usec_sub(now, copy.first_usec));
        usec = MAX(usec, USEC_PER_SEC);
        return ((copy.previous[kind] + copy.current[kind]) * USEC_PER_SEC + usec - 1) / usec;
}

uint64_t load_weight(const struct load_meter *m, usec_t now) {
        return traffic_weight(load_rate(m, LOAD_REQUESTS, now),
                              load_rate(m, LOAD_RECEIVED, now),
                              load_rate(m, LOAD_SENT, now));
}

static int compare_name(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct user_load, by_name)->name);
}

static void forget(struct user_loads *all, struct user_load *u) {
        map_remove(&all->by_name, &u->by_name);
        list_remove(&u->idle);
        mem_free(u);
}

/* Returns NULL without memory. */
static struct user_load *get_user(struct broker *b, const char *name) {
        struct user_load *u;
        struct map_node *n;

        if (!b->users) {
                b->users = new (struct user_loads, 1);
                if (!b->users)
                        return NULL;
                map_init(&b->users->by_name, compare_name);
                list_init(&b->users->idle);
        }
        n = map_find(&b->users->by_name, name);
        if (n)
                return CONTAINER_OF(n, struct user_load, by_name);

        LIST_FOREACH(&b->users->idle, oldest, struct user_load, idle) {
                if (b->users->by_name.n_nodes < USER_LOADS_MAX)
                        break;
                forget(b->users, oldest);
        }
        u = new0(struct user_load, 1);
        if (!u)
                return NULL;
        memcpy(u->name, name, strlen(name) + 1);
        list_init(&u->idle);
        (void) map_insert(&b->users->by_name, u->name, &u->by_name, NULL);
        return u;
}

void client_load_detach(struct conn *c) {
        struct user_load *u = TAKE_PTR(c->user_load);

        if (u && --u->n_conns == 0)
                list_append(&c->broker->users->idle, &u->idle);
}

void client_load_add(struct conn *c, enum load_kind kind, uint64_t n) {
        const usec_t now = io_now(c->broker->io);

        /* The node that relays a request has counted it, and probes do not appear in the metrics that they read. */
        if (c->protocol && (c->protocol->is_guest || c->protocol->is_monitoring))
                return;
        meter_add(&c->load, kind, n, now);
        if (!c->protocol)
                return;
        if (!c->user_load || !streq(c->user_load->name, c->principal.name)) {
                client_load_detach(c);
                c->user_load = get_user(c->broker, c->principal.name);
                if (!c->user_load)
                        return;
                c->user_load->n_conns++;
                list_remove(&c->user_load->idle);
        }
        meter_add(&c->user_load->meter, kind, n, now);
        c->user_load->totals[kind] += n;
}

struct user_loads *user_loads_free(struct user_loads *all) {
        if (all)
                LIST_FOREACH(&all->idle, u, struct user_load, idle)
                        forget(all, u);
        return mem_free(all);
}
