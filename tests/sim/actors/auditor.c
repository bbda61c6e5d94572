/* SPDX-License-Identifier: Apache-2.0 */

#include "tests/sim/actors/auditor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "state/groups/dead-letter.h"
#include "tests/sim/actors/workers.h"

#define TAKE_MAX 1000u
#define PAUSE_USEC (2 * USEC_PER_MSEC)

/* "dlq." or "out.", then "workers-GROUP.topic-TOPIC". */
static void parse_name(const char *name, struct sim_delivered *d) {
        if (sscanf(strchr(name, '.'), ".workers-%u.topic-%u", &d->group, &d->topic) != 2)
                abort();
}

/* Return: the header's number; 0: there is none. */
static uint64_t find_header(const struct record *record, const char *name) {
        struct record_header header;
        struct header_iterator it;
        char text[32];

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &header))
                if (header.key_size == strlen(name) &&
                    memcmp(header.key, name, header.key_size) == 0) {
                        (void) snprintf(text,
                                        sizeof(text),
                                        "%.*s",
                                        (int) header.value_size,
                                        (const char *) header.value);
                        return strtoull(text, NULL, 10);
                }
        return 0;
}

static void on_message(struct sim_auditor *a, const struct consumer_message *m) {
        struct sim_delivered d = {};
        char text[64];

        parse_name(m->topic, &d);
        if (strncmp(m->topic, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) == 0) {
                d.partition = (unsigned) find_header(&m->record, DEAD_HEADER_PARTITION);
                d.offset = find_header(&m->record, DEAD_HEADER_OFFSET);
                sim_groups_on_letter(a->groups, &d, m->record.value, m->record.value_size);
                return;
        }
        (void) snprintf(text,
                        sizeof(text),
                        "%.*s",
                        (int) m->record.value_size,
                        (const char *) m->record.value);
        if (sscanf(text, "%u %" SCNu64, &d.partition, &d.offset) != 2)
                abort();
        sim_groups_on_output(a->groups, &d);
}

/* Not all topics have come to be. */
static void check_subscriptions(struct sim_auditor *a) {
        for (unsigned i = 0; i < a->n_names;) {
                int r = consumer_subscription_result(a->consumer, a->names[i]);

                if (r >= 0 || r == -EINPROGRESS) {
                        i++;
                        continue;
                }
                a->has_failed = a->has_failed || r != -ENOENT;
                memmove(a->names[i], a->names[--a->n_names], sizeof(a->names[0]));
        }
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_auditor *a = userdata;
        int n;

        check_subscriptions(a);
        n = consumer_take(a->consumer, TAKE_MAX);
        for (int i = 0; i < n; i++)
                on_message(a, consumer_message(a->consumer, (size_t) i));
        if (n < 0) {
                sim_trace(sim_world_trace(a->all->world),
                          "auditor: error %d, %s",
                          n,
                          consumer_error(a->consumer));
                a->has_failed = true;
        }
        a->is_done = a->has_failed || (n == 0 && consumer_is_at_end(a->consumer));
        (void) t;
        if (!a->is_done)
                sim_actor_wake_in(&a->actor, PAUSE_USEC);
}

static void subscribe(struct sim_auditor *a) {
        if (consumer_subscribe(a->consumer,
                               a->names[a->n_names++],
                               /* partitions= */ NULL,
                               0,
                               CONSUMER_FROM_BEGINNING,
                               0) < 0)
                abort();
}

void sim_auditor_start(struct sim_auditor *a) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;

        assert(2 * a->n_groups * a->all->n_topics <= SIM_AUDITOR_TOPICS_MAX);

        config.stop_at_end = true;
        config.wait_for_topic = false;
        config.read_from = CONSUMER_READ_LEADER;
        sim_actor_start(&a->actor, a->all, "auditor", /* server= */ 0, on_timer, a);
        if (consumer_new(a->actor.roster, &config, &a->consumer) < 0)
                abort();
        roster_connect(a->actor.roster);
        for (unsigned i = 0; i < a->n_groups; i++)
                for (unsigned k = 0; k < a->all->n_topics; k++) {
                        char group[32], topic[32];

                        sim_worker_group_name(group, i);
                        sim_topic_name(topic, k);
                        (void) snprintf(a->names[a->n_names],
                                        sizeof(a->names[0]),
                                        DEAD_LETTER_PREFIX "%s.%s",
                                        group,
                                        topic);
                        subscribe(a);
                        sim_output_name(a->names[a->n_names], group, k);
                        subscribe(a);
                }
        on_timer(&a->actor.timer, a);
}

void sim_auditor_kill(struct sim_auditor *a) {
        if (!a->actor.process)
                return;

        sim_actor_kill(&a->actor);
        a->consumer = consumer_free(a->consumer);
        sim_actor_done(&a->actor);
}
