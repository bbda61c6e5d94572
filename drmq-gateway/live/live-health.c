/* SPDX-License-Identifier: Apache-2.0 */

/* Describes the health of the cluster in one sentence. */

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "drmq-gateway/live/live-merge.h"

/* The sentence names this many problems and counts the rest. */
#define NAMED_MAX 3u
#define LAGGING_MS 2000

struct problems {
        char text[NAMED_MAX][128];
        size_t n;
};

_printf_(2, 3) static void add(struct problems *p, const char *format, ...) {
        va_list arguments;

        va_start(arguments, format);
        if (p->n < NAMED_MAX)
                (void) vsnprintf(p->text[p->n], sizeof(p->text[0]), format, arguments);
        va_end(arguments);
        p->n++;
}

static void check_node(struct problems *p, const json_t *node) {
        const json_t *details = json_object_get(node, "details");
        const char *status = live_string(node, "status"), *state = live_string(node, "state");
        const json_int_t id = live_number(node, "id");

        if (streq(status, "down"))
                add(p, "node %lld is down", id);
        else if (streq(status, "expected"))
                add(p, "node %lld has not joined yet", id);
        else if (streq(status, "isolated"))
                add(p, "node %lld is cut off from the others", id);
        else if (!json_is_object(details))
                add(p, "node %lld is not responding to the gateway", id);
        else if (live_flag(details, "short_of_space"))
                add(p, "node %lld rejects messages because its disk is full", id);
        else if (live_flag(details, "damaged"))
                add(p, "node %lld has corrupt data", id);
        else if (streq(state, "draining") || streq(state, "leaving"))
                add(p, "node %lld is %s", id, state);
        else if (live_string(details, "security_problem")[0])
                add(p, "node %lld reports that %s", id, live_string(details, "security_problem"));
}

static void check_replicas(struct problems *p, const json_t *shard) {
        const json_int_t id = live_number(shard, "id");
        const json_t *replica;
        size_t i;

        json_array_foreach(json_object_get(shard, "replicas"), i, replica) {
                const json_t *progress = json_object_get(replica, "progress");
                const char *role = live_string(replica, "role");
                const json_int_t node = live_number(replica, "id");

                if (streq(role, "offline") || streq(role, "leader") || !json_is_object(progress))
                        continue;
                if (live_flag(progress, "damaged"))
                        add(p, "the replica of shard %lld on node %lld is corrupt", id, node);
                else if (!live_flag(progress, "active") ||
                         (id > 0 && !live_flag(progress, "voter")) || /* shard 0 keeps learners */
                         live_number(progress, "lag_ms") >= LAGGING_MS)
                        add(p, "node %lld is behind in shard %lld", node, id);
        }
}

/* Most shortfalls are reported by every node. @seen collects them. */
static void check_shortfalls(struct problems *p, const json_t *node, json_t *seen) {
        const json_t *list = json_object_get(json_object_get(node, "details"), "shortfalls");

        for (size_t i = 0; i < json_array_size(list); i++) {
                const char *text = json_string_value(json_array_get(list, i));

                if (!text || json_object_get(seen, text))
                        continue;
                (void) json_object_set_new(seen, text, json_true());
                add(p, "%s", text);
        }
}

static json_t *sentence(struct problems *p) {
        p->text[0][0] = (char) toupper((unsigned char) p->text[0][0]);
        switch (p->n) {
        case 1:
                return json_sprintf("%s.", p->text[0]);
        case 2:
                return json_sprintf("%s and %s.", p->text[0], p->text[1]);
        case 3:
                return json_sprintf("%s, %s, and %s.", p->text[0], p->text[1], p->text[2]);
        default:
                return json_sprintf("%s, %s, and there are %zu more problems.",
                                    p->text[0],
                                    p->text[1],
                                    p->n - 2);
        }
}

json_t *live_health(const json_t *cluster) {
        const json_t *nodes = json_object_get(cluster, "nodes"),
                     *shards = json_object_get(cluster, "shards"), *element;
        size_t i, n_leaderless = 0;
        json_auto_t *seen = json_object();
        struct problems p = {};
        json_int_t leaderless = 0;

        json_array_foreach(shards, i, element) if (live_number(element, "leader") == 0) {
                leaderless = live_number(element, "id");
                n_leaderless++;
        }
        if (n_leaderless == 1)
                add(&p, "shard %lld has no leader", leaderless);
        else if (n_leaderless > 1)
                add(&p, "%zu of %zu shards have no leader", n_leaderless, json_array_size(shards));
        json_array_foreach(nodes, i, element) check_node(&p, element);
        json_array_foreach(shards, i, element) check_replicas(&p, element);
        json_array_foreach(nodes, i, element) check_shortfalls(&p, element, seen);

        if (p.n > 0)
                return json_pack("{ssso}",
                                 "state",
                                 n_leaderless > 0 ? "no-quorum" : "degraded",
                                 "text",
                                 sentence(&p));
        if (json_array_size(nodes) == 1)
                return json_pack("{ssss}",
                                 "state",
                                 "healthy",
                                 "text",
                                 "The only node is up and accepts messages.");
        return json_pack(
                "{ssso}",
                "state",
                "healthy",
                "text",
                json_sprintf(
                        "All %zu nodes are up, every shard has a leader, and all replicas are in sync.",
                        json_array_size(nodes)));
}
