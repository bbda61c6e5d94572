/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>
#include <stdio.h>

#include "api/changes.h"
#include "api/traffic.h"
#include "base/alloc.h"
#include "base/bytes.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/every-node.h"
#include "drmqctl/view.h"

#define QUOTAS (DRMQ_QUOTA_CONNECTIONS + 1)
#define QUOTA_MAX (UINT64_C(1) << 40)

static uint64_t arg_quotas[QUOTAS];
static unsigned arg_given; /* one bit for each quota */

static int parse_quota(const struct options *o, int quota, const char *value) {
        const size_t n = strlen(value);
        char number[32];

        arg_given |= 1u << quota;
        arg_quotas[quota] = 0;
        if (word_is(value, "none"))
                return 0;
        if (quota != DRMQ_QUOTA_CONNECTIONS && n > 2 && n < sizeof(number) &&
            streq(value + n - 2, "/s")) {
                (void) snprintf(number, sizeof(number), "%.*s", (int) n - 2, value);
                value = number;
        }
        return quota <= DRMQ_QUOTA_CONSUME
                       ? options_size(o, value, 1, QUOTA_MAX, arg_quotas + quota)
                       : options_uint(o, value, 1, QUOTA_MAX, arg_quotas + quota);
}

static int change(const struct view *v, const char *user, unsigned quotas, const uint64_t *values) {
        const int r = client_user_alter(
                v->client, user, &(struct user_change){ .quotas = quotas, .limits = values });

        return r < 0 ? connect_error(v->client, r, "Cannot change the quota") : EXIT_DONE;
}

static int quota_set(char **args, size_t n_args, void *userdata) {
        (void) n_args;
        if (arg_given == 0) {
                log_error("quota set needs --produce, --consume, --requests or --connections");
                return EXIT_USAGE;
        }
        return change(userdata, args[0], arg_given, arg_quotas);
}

static int quota_remove(char **args, size_t n_args, void *userdata) {
        static const uint64_t none[QUOTAS];

        (void) n_args;
        return change(userdata, args[0], (1u << QUOTAS) - 1, none);
}

static int quota_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "USER", "user", OUTPUT_TEXT },
                { "PRODUCE/S", "produce_bytes_per_second", OUTPUT_BYTES },
                { "CONSUME/S", "consume_bytes_per_second", OUTPUT_BYTES },
                { "REQUESTS/S", "requests_per_second", OUTPUT_NUMBER },
                { "CONNECTIONS", "connections", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_user_info *users;
        size_t n;
        int r = drmq_users_list(v->client, n_args > 0 ? args[0] : NULL, &users, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the quotas");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (const struct drmq_user_info *u = users; u < users + n; u++) {
                if (n_args == 0 && bytes_are_zero(u->quotas, sizeof(u->quotas)))
                        continue;
                output_text(o, u->name);
                for (unsigned i = 0; i < QUOTAS; i++)
                        if (u->quotas[i] != 0)
                                output_number(o, u->quotas[i]);
                        else
                                output_none(o);
        }
        r = view_show(v, o);
        return r < 0 ? r : EXIT_DONE;
}

static void add_connection(struct output *o,
                           const struct drmq_connection_info *c,
                           const struct client_rates *rates) {
        output_number(o, c->node_id);
        output_text(o, c->user);
        output_text(o, c->address);
        output_text(o, c->protocol[0] ? c->protocol : NULL);
        output_number(o, c->is_encrypted);
        output_text(o, c->method);
        output_number(o, c->age_usec);
        output_text(o, c->client_name[0] ? c->client_name : NULL);
        output_number(o, rates->n_requests);
        output_number(o, rates->received_bytes);
        output_number(o, rates->sent_bytes);
}

static int connections_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "NODE", "node", OUTPUT_NUMBER },
                { "USER", "user", OUTPUT_TEXT },
                { "ADDRESS", "address", OUTPUT_TEXT },
                { "PROTOCOL", "protocol", OUTPUT_TEXT },
                { "TLS", "encrypted", OUTPUT_YES_NO },
                { "LOGIN", "login", OUTPUT_TEXT },
                { "AGE", "age_usec", OUTPUT_DURATION },
                { "CLIENT", "client", OUTPUT_TEXT },
                { "REQUESTS/S", "requests_rate", OUTPUT_NUMBER },
                { "IN/S", "bytes_in_rate", OUTPUT_BYTES },
                { "OUT/S", "bytes_out_rate", OUTPUT_BYTES },
        };
        _cleanup_(every_node_done) struct every_node ns = { 0 };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        int r = every_node_find(v, "Its connections are not listed", &ns);

        if (r != 0)
                return r;
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (struct node_client *node = ns.all; node < ns.all + ns.n; node++) {
                struct node_connections l = {};

                r = node->client ? client_list_traffic(node->client, /* users= */ NULL, &l) : 0;
                if (r < 0)
                        every_node_fail(
                                &ns,
                                node,
                                connect_error(node->client,
                                              r,
                                              "Cannot list the connections of node %" PRIu64,
                                              node->id));
                for (size_t i = 0; i < l.n; i++)
                        if (n_args == 0 || streq(l.all[i].user, args[0]))
                                add_connection(o, l.all + i, l.rates + i);
        }
        r = view_show(v, o);
        return r < 0 ? r : ns.status;
}

static const struct verb_option quota_options[] = {
        { "produce",
          "RATE",
          "bytes in, such as 10M/s, or none",
          .parse = parse_quota,
          .key = DRMQ_QUOTA_PRODUCE },
        { "consume",
          "RATE",
          "bytes out, such as 10M/s, or none",
          .parse = parse_quota,
          .key = DRMQ_QUOTA_CONSUME },
        { "requests",
          "RATE",
          "requests, such as 500/s, or none",
          .parse = parse_quota,
          .key = DRMQ_QUOTA_REQUESTS },
        { "connections",
          "N",
          "connections, or none",
          .parse = parse_quota,
          .key = DRMQ_QUOTA_CONNECTIONS },
        {},
};

const struct verb quotas_verbs[] = {
        { "quota list", "[USER]", "list quotas", quota_list, .example = "quota list" },
        { "quota set",
          "USER",
          "limit a user on each node",
          quota_set,
          .example = "quota set billing --produce 10M/s --connections 100",
          .details =
                  "Each node applies the quota by itself. A client that exceeds a rate is slowed down. Quotas that are not named stay as they are.",
          .options = quota_options },
        { "quota remove",
          "USER",
          "remove all quotas of a user",
          quota_remove,
          .example = "quota remove billing" },
        { "connections",
          "[USER]",
          "list connections and their traffic",
          connections_list,
          .example = "connections" },
        {},
};
