/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/users.h"

#include "base/alloc.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/quota.h"

void handle_connections(struct request *r) {
        Drmq__Proto__ConnectionsResponse response = DRMQ__PROTO__CONNECTIONS_RESPONSE__INIT;
        struct broker *b = r->broker;
        _cleanup_(mem_freep) Drmq__Proto__Connection *rows =
                new (Drmq__Proto__Connection, b->n_conns + 1);
        _cleanup_(mem_freep) Drmq__Proto__Connection **pointers =
                new (Drmq__Proto__Connection *, b->n_conns + 1);

        if (!rows || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        LIST_FOREACH(&b->conns, c, struct conn, link) {
                Drmq__Proto__Connection *row = rows + response.n_connection;

                if (c->is_closing)
                        continue;
                pointers[response.n_connection++] = row;
                drmq__proto__connection__init(row);
                row->user = c->principal.name;
                row->method = (char *) c->principal.method;
                row->address = (char *) conn_address(c);
                row->protocol = (char *) (c->protocol ? c->protocol->name : "");
                row->is_encrypted = c->stream->is_encrypted;
                row->client_name = c->client_name;
                row->age_usec = usec_sub(io_now(b->io), c->opened_usec);
        }
        response.connection = pointers;
        response.node_id = datadir_identity(b->datadir)->node_id;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

enum family {
        FAMILY_LIMIT,
        FAMILY_USED,
        FAMILY_DELAY,
        FAMILY_CONNECTIONS,
        FAMILY_REJECTED,
};

static void
report_account(struct exposition *e, const struct quota_account *a, enum family family) {
        static const char *const names[] = { "produce", "consume", "requests", "connections" };

        for (unsigned i = 0; i < _QUOTA_MAX; i++) {
                const struct label labels[] = { { "user", a->name }, { "quota", names[i] } };
                const bool is_rate = i < QUOTA_RATES;

                if (a->limits[i] == 0)
                        continue;
                if (family == FAMILY_LIMIT)
                        exposition_number(e, labels, 2, a->limits[i]);
                else if (family == FAMILY_USED && is_rate)
                        exposition_number(e, labels, 2, a->buckets[i].n_used);
                else if (family == FAMILY_DELAY && is_rate)
                        exposition_seconds(e, labels, 2, a->buckets[i].delayed_usec);
                else if (family == FAMILY_CONNECTIONS && !is_rate)
                        exposition_number(e, labels, 1, a->n_conns);
                else if (family == FAMILY_REJECTED && !is_rate)
                        exposition_number(e, labels, 1, a->n_rejected_conns);
        }
}

void report_quotas(struct exposition *e, struct broker *b) {
        static const struct {
                const char *name, *type, *help;
        } families[] = {
                [FAMILY_LIMIT] = { "drmq_quota_limit",
                                   "gauge",
                                   "A user's quota on this node: bytes or requests per second, or connections." },
                [FAMILY_USED] = { "drmq_quota_used_total",
                                  "counter",
                                  "Bytes or requests that were charged to a quota." },
                [FAMILY_DELAY] = { "drmq_quota_delay_seconds_total",
                                   "counter",
                                   "Time that requests have waited for a quota." },
                [FAMILY_CONNECTIONS] = { "drmq_quota_connections",
                                         "gauge",
                                         "Connections that count against a user's quota." },
                [FAMILY_REJECTED] = { "drmq_quota_connections_rejected_total",
                                      "counter",
                                      "Connections that exceeded a user's quota." },
        };

        MAP_FOREACH(&b->auth->accounts, n)
                quota_refresh(CONTAINER_OF(n, struct quota_account, by_user));
        for (unsigned i = 0; i < ELEMENTSOF(families); i++) {
                exposition_family(e, families[i].name, families[i].type, families[i].help);
                MAP_FOREACH(&b->auth->accounts, n)
                        report_account(e, CONTAINER_OF(n, struct quota_account, by_user), i);
        }
}
