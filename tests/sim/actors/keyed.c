/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/keyed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define TOPIC "keyed"
#define PAUSE_USEC_MAX (1500 * USEC_PER_MSEC)
#define SHIFT_MS_MAX (INT64_C(6) * 60 * 60 * 1000)

static unsigned n_messages_of(unsigned key) {
        return 1 + key % SIM_KEYED_MESSAGES_MAX;
}

static void schedule(struct sim_keyed_client *c) {
        sim_actor_pause(&c->actor, &c->keyed->random, PAUSE_USEC_MAX);
}

static void start_key(struct sim_keyed_client *c, unsigned key, bool is_changed) {
        struct producer_message messages[SIM_KEYED_MESSAGES_MAX];
        char name[32], texts[SIM_KEYED_MESSAGES_MAX][32];
        /* Some requests are given up while they are in flight. */
        const usec_t timeout_usec =
                random_chance(&c->keyed->random, 1, 3)
                        ? random_between(&c->keyed->random, 1, 20 * USEC_PER_MSEC)
                        : 3 * USEC_PER_SEC;

        (void) snprintf(name, sizeof(name), "key-%u", key);
        for (unsigned i = 0; i < n_messages_of(key); i++) {
                const int n = snprintf(
                        texts[i], sizeof(texts[i]), "%u.%u%s", key, i, is_changed ? "x" : "");
                const bool has_key = (key + i) % 3 != 0;

                messages[i] = (struct producer_message){
                        .topic = TOPIC,
                        .partition = PRODUCER_PARTITION_ANY,
                        .key = has_key ? texts[i] : NULL,
                        .key_size = has_key ? (size_t) n : 0,
                        .value = texts[i],
                        .value_size = (size_t) n,
                        .timestamp_ms = io_wall_ms(sim_process_io(c->actor.process)),
                };
        }
        c->key = key;
        c->is_changed = is_changed;
        if (once_new(c->actor.roster,
                     &(struct once_config){
                             .key = name,
                             .messages = messages,
                             .n_messages = n_messages_of(key),
                             .deadline_usec = sim_actor_now(&c->actor) + timeout_usec,
                     },
                     &c->once) < 0)
                abort();
}

static void on_altered(struct call *call,
                       int r,
                       const char *text,
                       const ProtobufCMessage *answer,
                       void *userdata) {
        const struct sim_keyed_client *c = userdata;

        (void) call;
        (void) answer;
        sim_trace(
                c->keyed->all->verdict->trace, "keyed: more partitions: %s", r < 0 ? text : "done");
}

static void add_partitions(struct sim_keyed_client *c) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;

        m.name = (char *) TOPIC;
        m.partitions = MIN(2 + c->keyed->n_keys / 4, SIM_KEYED_PARTITIONS_MAX);
        if (call_start(&c->alter,
                       c->actor.roster,
                       ROSTER_SHARD_METADATA,
                       FRAME_TOPIC_ALTER,
                       &m,
                       sim_actor_now(&c->actor) + USEC_PER_SEC) < 0)
                abort();
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_keyed_client *c = userdata;
        struct sim_keyed *k = c->keyed;

        (void) t;
        schedule(c);
        if (c->once)
                return;
        if (!call_is_pending(&c->alter) && k->n_keys > 0 && random_chance(&k->random, 1, 5))
                add_partitions(c);
        if (k->n_keys == SIM_KEYED_KEYS_MAX || (k->n_keys > 0 && random_chance(&k->random, 1, 3))) {
                const unsigned key = (unsigned) random_below(&k->random, k->n_keys);

                start_key(c, key, random_chance(&k->random, 1, 4));
                return;
        }
        start_key(c, k->n_keys, /* is_changed= */ false);
        for (size_t i = 0; i < ELEMENTSOF(k->clients); i++)
                if (!k->clients[i].once && random_chance(&k->random, 1, 2))
                        start_key(k->clients + i, k->n_keys, /* is_changed= */ false);
}

static void check_positions(struct sim_keyed *k, const struct sim_keyed_client *c) {
        for (unsigned i = 0; i < n_messages_of(c->key); i++) {
                struct sim_keyed_position p, *first = &k->positions[c->key][i];

                once_position(c->once, i, &p.partition, &p.offset);
                if (c->key == k->n_keys && p.partition < SIM_KEYED_PARTITIONS_MAX)
                        *first = (struct sim_keyed_position){ p.partition, k->ends[p.partition]++ };
                sim_checked(k->all->verdict, "once");
                if (p.partition != first->partition || p.offset != first->offset)
                        sim_violation(k->all->verdict,
                                      "once",
                                      "message %u of key %u is at %" PRIu32 "/%" PRIu64
                                      " instead of %" PRIu32 "/%" PRIu64,
                                      i,
                                      c->key,
                                      p.partition,
                                      p.offset,
                                      first->partition,
                                      first->offset);
        }
}

static void check_result(struct sim_keyed *k, const struct sim_keyed_client *c, int r) {
        sim_trace(k->all->verdict->trace,
                  "keyed: key %u: %s",
                  c->key,
                  r < 0                        ? once_error(c->once)
                  : once_is_duplicate(c->once) ? "duplicate"
                                               : "appended");
        sim_checked_if(k->all->verdict, "once", !k->may_expire);
        if (!k->may_expire && r == (c->is_changed ? 0 : -EEXIST))
                sim_violation(k->all->verdict,
                              "once",
                              "key %u was %s",
                              c->key,
                              c->is_changed ? "accepted with other messages"
                                            : "rejected with its own messages");
        else if (!k->may_expire && r == 0)
                check_positions(k, c);
        if (r == 0 && c->key == k->n_keys)
                k->n_keys++;
}

void sim_keyed_look(struct sim_keyed *k) {
        if (!k->is_running)
                return;

        for (unsigned i = 0; i < k->all->n_servers; i++)
                k->may_expire |= llabs(k->servers[i].wall_shift_ms) > SHIFT_MS_MAX;
        for (struct sim_keyed_client *c = k->clients; c < k->clients + ELEMENTSOF(k->clients); c++)
                if (c->once && once_result(c->once) != -EINPROGRESS) {
                        check_result(k, c, once_result(c->once));
                        c->once = once_free(c->once);
                }
}

void sim_keyed_start(struct sim_keyed *k) {
        static const char *const names[ELEMENTSOF(k->clients)] = { "keyed1", "keyed2" };

        k->is_running = true;
        for (size_t i = 0; i < ELEMENTSOF(k->clients); i++) {
                struct sim_keyed_client *c = k->clients + i;

                c->keyed = k;
                call_init(&c->alter, on_altered, c);
                sim_actor_start(&c->actor, k->all, names[i], /* server= */ 0, on_timer, c);
                schedule(c);
        }
}

void sim_keyed_stop(struct sim_keyed *k) {
        k->is_stopping = true;
        k->n_keys_at_stop = k->n_keys;
}

bool sim_keyed_is_done(const struct sim_keyed *k) {
        return !k->is_running || k->may_expire || k->n_keys == SIM_KEYED_KEYS_MAX ||
               (k->is_stopping && k->n_keys > k->n_keys_at_stop);
}

void sim_keyed_kill(struct sim_keyed *k) {
        if (!k->is_running)
                return;

        k->is_running = false;
        for (struct sim_keyed_client *c = k->clients; c < k->clients + ELEMENTSOF(k->clients);
             c++) {
                sim_actor_kill(&c->actor);
                call_done(&c->alter);
                c->once = once_free(c->once);
                sim_actor_done(&c->actor);
        }
}
