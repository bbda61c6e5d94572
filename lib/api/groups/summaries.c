/* SPDX-License-Identifier: Apache-2.0 */
#include "api/groups/summaries.h"

#include <stdlib.h>

#include "api/api.h"
#include "base/alloc.h"
#include "base/dead-letter-name.h"
#include "base/text/job-result.h"
#include "base/worker-set.h"

struct entry {
        struct map_node by_names;
        struct group_summary sum;
        struct worker_set workers;
        /* The number of members on nodes that send no keys of workers: the highest count of any
         * partition. */
        uint64_t n_keyless;
        uint32_t n_partitions, n_joined;
        bool has_begun, is_guessed;
};

static int summary_compare(const void *a, const void *b) {
        const struct group_summary *x = a, *y = b;

        return strcmp(x->group, y->group) ?: strcmp(x->topic, y->topic);
}

static struct entry *entry_of(const struct map_node *n) {
        return CONTAINER_OF(n, struct entry, by_names);
}

static int entry_compare(const void *key, const struct map_node *n) {
        return summary_compare(key, &entry_of(n)->sum);
}

void summaries_init(struct summaries *s, drmq_client *c) {
        s->client = c;
        map_init(&s->by_names, entry_compare);
}

void summaries_done(struct summaries *s) {
        MAP_FOREACH(&s->by_names, n) {
                map_remove(&s->by_names, n);
                worker_set_done(&entry_of(n)->workers);
                mem_free(entry_of(n));
        }
}

/* Returns NULL without memory. */
static struct entry *entry_get(struct summaries *s, const char *group, const char *topic) {
        struct group_summary key = { .group = group, .topic = topic };
        const struct map_node *n = map_find(&s->by_names, &key);
        struct entry *e;

        if (n)
                return entry_of(n);
        key.group = client_keep_string(s->client, group);
        e = key.group ? new0(struct entry, 1) : nullptr;
        if (!e)
                return nullptr;
        e->sum = key;
        (void) map_insert(&s->by_names, &key, &e->by_names, nullptr);
        return e;
}

/* Adds @part to @sum, except for n_members, because one member can be counted in several parts. */
static void summary_add(struct group_summary *sum, const struct group_summary *part) {
        sum->kind = MAX(sum->kind, part->kind);
        sum->lag += part->lag;
        sum->n_due += part->n_due;
        sum->oldest_due_usec = MAX(sum->oldest_due_usec, part->oldest_due_usec);
        sum->n_committed += part->n_committed;
        sum->n_leased += part->n_leased;
        sum->n_waiting += part->n_waiting;
        sum->n_delayed += part->n_delayed;
        sum->n_retrying += part->n_retrying;
        sum->n_dying += part->n_dying;
        sum->n_acked += part->n_acked;
        sum->n_redelivered += part->n_redelivered;
        sum->n_dead += part->n_dead;
        sum->n_expired += part->n_expired;
        sum->n_lost += part->n_lost;
        sum->n_unjoined += part->n_unjoined;
        sum->why_paused = sum->why_paused ?: part->why_paused;
        sum->why_dying = sum->why_dying ?: part->why_dying;
}

/* Keeps the first reason that a partition gives. Returns false without memory. */
static bool keep_reason(drmq_client *c, const char **reason, bool applies, const char *text) {
        return !applies || *reason || (*reason = client_keep_string(c, text));
}

int summaries_add_queue(struct summaries *s,
                        struct summary_topic topic,
                        const Drmq__Proto__GroupsResponse *response,
                        const Drmq__Proto__GroupStatus *m) {
        struct entry *e = entry_get(s, m->group, topic.name);
        const uint64_t lag = group_status_lag(m);

        if (!e || worker_set_add(&e->workers, m->worker, m->n_worker) < 0 ||
            !keep_reason(s->client, &e->sum.why_paused, m->is_paused, m->why_paused) ||
            !keep_reason(s->client, &e->sum.why_dying, m->why_dying[0], m->why_dying))
                return client_no_memory(s->client);
        if (!response->has_workers)
                e->n_keyless = MAX(e->n_keyless, m->n_members);
        e->n_partitions = topic.n_partitions;
        e->n_joined++;
        e->has_begun |= m->group_id != 0;
        e->is_guessed |= m->group_id == 0 && !m->is_assumed;
        summary_add(
                &e->sum,
                &(struct group_summary){
                        .kind = GROUP_KIND_LEASES,
                        .lag = lag,
                        .n_due = lag -
                                 MIN(lag, m->n_leased + m->n_delayed + m->n_dying + m->n_unstable),
                        .oldest_due_usec = m->oldest_due_ms * USEC_PER_MSEC,
                        .n_leased = m->n_leased,
                        .n_waiting = m->n_waiting,
                        .n_delayed = m->n_delayed,
                        .n_retrying = m->n_retrying,
                        .n_dying = m->n_dying,
                        .n_acked = m->n_acked,
                        .n_redelivered = m->n_redelivered,
                        .n_dead = m->n_dead,
                        .n_expired = m->n_expired,
                        .n_lost = m->n_lost,
                });
        return 0;
}

int summaries_add_position(struct summaries *s,
                           const char *topic,
                           const Drmq__Proto__GroupPosition *m) {
        struct entry *e = entry_get(s, m->group, topic);

        if (!e)
                return client_no_memory(s->client);
        e->has_begun = true;
        summary_add(&e->sum,
                    &(struct group_summary){
                            .lag = group_position_lag(m),
                            .n_due = group_position_lag(m),
                            .oldest_due_usec = m->oldest_due_ms * USEC_PER_MSEC,
                            .n_committed = m->is_uncommitted ? 0 : m->offset,
                    });
        return 0;
}

int summaries_add_member(struct summaries *s, const struct drmq_ordered_member *m) {
        for (size_t i = 0; i < m->n_topics; i++) {
                struct entry *e = entry_get(s, m->group, m->topics[i]);

                if (!e)
                        return client_no_memory(s->client);
                e->has_begun = true;
                e->sum.kind = MAX(e->sum.kind, (enum group_kind) GROUP_KIND_ORDERED);
                e->sum.n_members++;
        }
        return 0;
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

static bool has_name(const char *const *names, size_t n, const char *name) {
        return bsearch((const void *) &name, (const void *) names, n, sizeof(*names), name_compare);
}

static bool is_assumed(const struct entry *e) {
        return !e->has_begun && !e->is_guessed;
}

/* Whether a group is expected on every partition of @topic. It is not for topics of dead letters,
 * results or steps, of which a group has only some partitions. */
static bool needs_every_partition(const char *topic) {
        char owner[TOPIC_NAME_MAX + 1];

        return !name_is_internal(topic) && !dead_letter_split(topic, owner);
}

int summaries_finish(struct summaries *s,
                     const char *const *unavailable_topics,
                     size_t n_unavailable,
                     bool with_assumed,
                     struct group_overview *o) {
        _cleanup_(mem_freep) const char **read = new(const char *, s->by_names.n_nodes + 1);
        struct group_summary *all =
                client_keep(s->client, (s->by_names.n_nodes + 1) * sizeof(*all));
        _cleanup_(worker_set_done) struct worker_set workers = {};
        size_t n_read = 0, n = 0;

        if (!read || !all)
                return client_no_memory(s->client);
        MAP_FOREACH(&s->by_names, i)
                if (!is_assumed(entry_of(i)))
                        read[n_read++] = entry_of(i)->sum.topic;
        qsort((void *) read, n_read, sizeof(*read), name_compare);

        o->total = (struct group_summary){ .is_known = n_unavailable == 0, .is_awaited = true };
        MAP_FOREACH(&s->by_names, i) {
                const struct entry *e = entry_of(i);
                struct group_summary sum = e->sum;

                /* Omit an assumed group if its topic has other readers, because it is then assumed
                 * only on a new partition. Also omit it if it is neither requested nor paused. */
                if (is_assumed(e) &&
                    (!(with_assumed || sum.why_paused) || has_name(read, n_read, sum.topic)))
                        continue;
                sum.is_known = !has_name(unavailable_topics, n_unavailable, sum.topic);
                sum.is_awaited = !e->has_begun;
                sum.n_members += MAX((uint64_t) e->workers.n, e->n_keyless);
                if (sum.is_known && needs_every_partition(sum.topic))
                        sum.n_unjoined = e->n_partitions - MIN(e->n_partitions, e->n_joined);
                all[n++] = sum;

                /* The workers are only merged for a single group, so that a list of many takes no quadratic time. */
                if (streq(sum.group, all->group) &&
                    worker_set_add(&workers, e->workers.keys, e->workers.n) < 0)
                        return client_no_memory(s->client);
                summary_add(&o->total, &sum);
                o->total.is_awaited &= sum.is_awaited;
                o->total.n_members = MAX(o->total.n_members, e->n_keyless);
        }
        o->total.n_members = MAX(o->total.n_members, (uint64_t) workers.n) + o->n_members;
        o->summaries = all;
        o->n_summaries = n;
        return 0;
}

const struct group_summary *
summaries_find(const struct group_overview *o, const char *group, const char *topic) {
        const struct group_summary key = { .group = group, .topic = topic };

        return bsearch(&key, o->summaries, o->n_summaries, sizeof(key), summary_compare);
}
