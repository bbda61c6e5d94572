/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/read/subscription.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>

#include "api/shards.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/interrupt.h"
#include "drmq-recv/read/last.h"
#include "drmq-recv/read/transient.h"

/* How often it looks for topics that are still to come; less often where that takes its time, up to a
 * point: one that took long may have been held up by an outage that is over. */
#define LOOK_USEC USEC_PER_SEC
#define LOOK_SHARE 50u
#define LOOK_LATER_USEC (5 * USEC_PER_SEC)
/* Nothing else is received meanwhile. */
#define LOOK_MAX_USEC USEC_PER_SEC

#define DEAD_LETTERS "dlq."

struct subscribed {
        struct map_node by_name;
        struct list in_started;
        bool is_named; /* on the command line, not matched by a pattern */
        char name[];
};

const char *subscription_topic(const struct map_node *n) {
        return CONTAINER_OF(n, struct subscribed, by_name)->name;
}

bool topic_is_pattern(const char *s) {
        return s[strcspn(s, "*?[")] != '\0';
}

bool topic_pattern_is_valid(const char *s) {
        static const char characters[] =
                "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-*?[]!^";

        return *s && s[strspn(s, characters)] == '\0';
}

bool topic_matches(const char *pattern, const char *name) {
        const size_t n = strlen(DEAD_LETTERS);

        if (strncmp(name, DEAD_LETTERS, n) == 0 && strncmp(pattern, DEAD_LETTERS, n) != 0)
                return false;
        return fnmatch(pattern, name, 0) == 0;
}

static int compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct subscribed, by_name)->name);
}

void subscription_init(struct subscription *s,
                       const struct subscription_config *config,
                       drmq_client *c,
                       drmq_member *m) {

        assert(s);
        assert(config);

        *s = (struct subscription){ .config = config, .client = c, .member = m };
        map_init(&s->by_name, compare);
        list_init(&s->started);
}

static bool has_patterns(const struct subscription *s) {
        for (size_t i = 0; i < s->config->n_topics; i++)
                if (topic_is_pattern(s->config->topics[i]))
                        return true;
        return false;
}

bool subscription_goes_on(struct subscription *s) {
        /* The next look finds out which topic it was. Looking at once would list all topics for each
         * deleted one. */
        s->is_stale = s->is_stale || has_patterns(s);
        return s->is_stale;
}

static void forget(struct subscription *s, struct subscribed *t) {
        map_remove(&s->by_name, &t->by_name);
        list_remove(&t->in_started);
        mem_free(t);
}

void subscription_done(struct subscription *s) {
        MAP_FOREACH(&s->by_name, n)
                forget(s, CONTAINER_OF(n, struct subscribed, by_name));
}

/* Returns @r. A signal that ended a call is no failure. */
static int failed(const struct subscription *s, int r, const char *what, const char *name) {
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        return connect_error(s->client, r, "Cannot %s %s", what, name);
}

/* Returns the new entry, or NULL if there is no memory. */
static struct subscribed *remember(struct subscription *s, const char *name) {
        size_t n = strlen(name) + 1;
        struct subscribed *t;

        t = mem_alloc0(sizeof(*t) + n);
        if (!t)
                return NULL;
        memcpy(t->name, name, n);
        list_init(&t->in_started);
        (void) map_insert(&s->by_name, t->name, &t->by_name, NULL); /* the callers have checked */
        return t;
}

/* On the shards of @source, partition by partition. */
static int make_target(struct subscription *s, const char *source, uint32_t n_partitions) {
        const struct drmq_node_info *node;
        const char *to = s->config->to;
        int r;

        r = drmq_status(s->client, &node);
        if (r >= 0 && !node->auto_create)
                return log_error_errno(
                        -ENOENT,
                        "Topic %s does not exist and topics.auto_create is off. Create it with: drmqctl topics create %s --with %s",
                        to,
                        to,
                        source);
        if (r >= 0)
                r = drmq_topics_create_with(s->client,
                                            &to,
                                            1,
                                            n_partitions,
                                            /* if_missing= */ true,
                                            source,
                                            &(int){ 0 });
        return r < 0 ? failed(s, r, "send to", to) : 0;
}

/* What a message led to is in one entry with its acknowledgement, in the partition of the same number.
 * Return: 0; -EXDEV, logged: it cannot be. */
static int compare_places(const struct subscription *s,
                          const char *source,
                          const uint64_t *shards,
                          size_t n_shards,
                          const struct drmq_topic_info *target) {

        char why[2 * TOPIC_NAME_MAX + 128] = "";
        const char *to = s->config->to;

        if (target->n_partitions < n_shards)
                (void) snprintf(why,
                                sizeof(why),
                                "topic %s has %zu partitions, but %s has only %zu",
                                source,
                                n_shards,
                                to,
                                target->n_partitions);
        for (size_t i = 0; i < n_shards && !why[0]; i++)
                if (!client_shards_are_related(s->client, target->partitions[i].shard, shards[i]))
                        (void) snprintf(why,
                                        sizeof(why),
                                        "partition %zu of topic %s is on shard %" PRIu64
                                        ", but the same partition of %s is on shard %" PRIu64,
                                        i,
                                        to,
                                        target->partitions[i].shard,
                                        source,
                                        shards[i]);
        if (!why[0])
                return 0;
        return log_error_errno(
                -EXDEV,
                "Cannot acknowledge messages of %s atomically with the output sent to "
                "%s: %s. Give --to a topic that does not exist yet, or create one with: drmqctl "
                "topics create TOPIC --partitions %zu --with %s",
                source,
                to,
                why,
                n_shards,
                source);
}

/* Before anything is taken from @source: whether its messages can be acknowledged together with what is
 * sent. Return: 1; 0 there is no topic @source; negative errno, logged: -EXDEV they cannot. */
static int prepare_target(struct subscription *s, const char *source) {
        _cleanup_(mem_freep) uint64_t *shards = NULL;
        const struct drmq_topic_info *info;
        size_t n;
        int r;

        r = drmq_topic_describe(s->client, source, &info);
        if (r == -ENOENT)
                return 0;
        if (r < 0)
                return failed(s, r, "receive from", source);
        n = info->n_partitions;
        shards = new(uint64_t, n);
        if (!shards)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                shards[i] = info->partitions[i].shard;

        r = drmq_topic_describe(s->client, s->config->to, &info);
        if (r == -ENOENT) {
                r = make_target(s, source, (uint32_t) n);
                if (r < 0)
                        return r;
                r = drmq_topic_describe(s->client, s->config->to, &info);
        }
        if (r < 0)
                return failed(s, r, "send to", s->config->to);
        r = compare_places(s, source, shards, n, info);
        return r < 0 ? r : 1;
}

/* Starts a subscription, which finish_started() completes. Return: 1 started, or subscribed already; 0 there
 * is no such topic; negative errno, logged. */
static int subscribe(struct subscription *s, const char *name, bool is_named) {
        /* What comes later is new as a whole. */
        bool is_new = s->has_looked && s->config->from != DRMQ_FROM_TIME;
        enum drmq_from from = is_new ? DRMQ_FROM_BEGINNING : s->config->from;
        int64_t value = is_new ? 0 : s->config->from_value;
        struct subscribed *t;
        int r;

        if (s->config->to) {
                r = prepare_target(s, name);
                if (r <= 0)
                        return r;
        }
        if (from == DRMQ_FROM_OFFSET) {
                const struct drmq_topic_info *info;

                r = drmq_topic_describe(s->client, name, &info);
                if (r >= 0 && info->n_partitions > 1)
                        return log_error_errno(
                                -EINVAL,
                                "Topic %s has %zu partitions: a group can start at an offset only in a topic with one partition",
                                name,
                                info->n_partitions);
        }
        r = last_for_leases(
                s->client, name, s->config->is_new_group, s->config->timeout_usec, &from, &value);
        if (r < 0)
                return r;
        r = drmq_member_subscribe_start(s->member, name, from, value);
        if (r < 0 && r != -EEXIST)
                return failed(s, r, "receive from", name);

        t = remember(s, name);
        if (!t)
                return log_oom();
        t->is_named = is_named;
        if (r != -EEXIST)
                list_append(&s->started, &t->in_started);
        return 1;
}

/* What is still to come is not looked for as long as a call may take: what is subscribed to goes on.
 * @usec: USEC_INFINITY: as long as that again. */
static void look_briefly(const struct subscription *s, usec_t usec) {
        usec_t timeout_usec = s->config->timeout_usec;

        (void) drmq_client_set_timeout(s->client,
                                       s->has_looked ? MIN(usec, timeout_usec) : timeout_usec);
}

/* Whether nobody could be asked just now: what came later than the others may come later still. */
static bool put_off(struct subscription *s, int r) {
        bool is_put_off = s->has_looked && is_transient(r);

        s->was_put_off = s->was_put_off || is_put_off;
        return is_put_off;
}

/* Return: as subscribe(). */
static int subscribe_late(struct subscription *s, const char *name) {
        const struct drmq_topic_info *info;
        int r;

        look_briefly(s, LOOK_MAX_USEC);
        r = drmq_topic_describe(s->client, name, &info);
        look_briefly(s, USEC_INFINITY);
        if (r == -ENOENT || put_off(s, r))
                return 0;
        if (r < 0)
                return failed(s, r, "look up topic", name);
        r = subscribe(s, name, /* is_named= */ true);
        return put_off(s, r) ? 0 : r;
}

/* A named topic could not be subscribed to, because it does not exist or the cluster did not respond. */
static int on_missing(struct subscription *s, const char *name) {
        if (!s->config->waits)
                return log_error_errno(-ENOENT, "Topic %s does not exist", name);
        if (!s->has_looked)
                log_info("Topic %s does not exist; waiting for it", name);
        s->due_usec = 0;
        return 0;
}

static int look_for_name(struct subscription *s, const char *name) {
        int r;

        if (map_find(&s->by_name, name))
                return 0;
        r = s->has_looked ? subscribe_late(s, name) : subscribe(s, name, /* is_named= */ true);
        return r == 0 ? on_missing(s, name) : MIN(r, 0);
}

/* Waits for the subscriptions that this look has started. They proceed in parallel, so they share round
 * trips, log writes and timeouts. Return: 0; negative errno, logged. */
static int finish_started(struct subscription *s) {
        struct subscribed *t;

        while ((t = list_pop(&s->started, struct subscribed, in_started))) {
                int r = drmq_member_subscribe_finish(s->member, t->name);

                if (r >= 0)
                        continue;
                if (r != -ENOENT)
                        (void) failed(s, r, "receive from", t->name);
                if (r == -EBUSY && !t->is_named)
                        continue; /* remembered, so that it is reported only once */
                if (r == -ENOENT || put_off(s, r))
                        r = t->is_named ? on_missing(s, t->name) : 0;
                forget(s, t);
                if (r < 0)
                        return r;
        }
        return 0;
}

static bool is_wanted(const struct subscription *s,
                      const char *const *patterns,
                      size_t n_patterns,
                      const char *name) {
        if (map_find(&s->by_name, name) || (s->config->to && streq(name, s->config->to)))
                return false;
        for (size_t i = 0; i < n_patterns; i++)
                if (topic_matches(patterns[i], name))
                        return true;
        return false;
}

/* The names that are new to us, behind the one that was put off last, one after the other, each with its
 * NUL; NULL: no memory. The list of topics is the client's, and ends with the next call. */
static char *new_names(const struct subscription *s,
                       const struct drmq_topic_info *topics,
                       size_t n,
                       size_t *ret_n) {

        _cleanup_(mem_freep) const char **patterns = new(const char *, s->config->n_topics);
        char *names = NULL;
        size_t n_allocated = 0, n_bytes = 0, n_patterns = 0;

        if (!patterns || !grow(names, n_allocated, 1))
                return NULL;
        for (size_t i = 0; i < s->config->n_topics; i++)
                if (topic_is_pattern(s->config->topics[i]))
                        patterns[n_patterns++] = s->config->topics[i];
        for (size_t i = 0; i < n; i++) {
                size_t k = strlen(topics[i].name) + 1;

                if (strcmp(topics[i].name, s->stuck) <= 0 ||
                    !is_wanted(s, patterns, n_patterns, topics[i].name))
                        continue;
                if (!grow(names, n_allocated, n_bytes + k)) {
                        mem_free(names);
                        return NULL;
                }
                memcpy(names + n_bytes, topics[i].name, k);
                n_bytes += k;
        }
        *ret_n = n_bytes;
        return names;
}

static int look_for_patterns(struct subscription *s) {
        _cleanup_(mem_freep) char *names = NULL;
        const struct drmq_topic_info *topics;
        usec_t began = now_monotonic_usec();
        size_t n;
        int r;

        /* A long list takes its time whenever it is asked for: it has twice as long as the last one took,
         * or was given in vain. */
        look_briefly(s, MAX(LOOK_MAX_USEC, 2 * s->list_usec));
        r = drmq_topics_readable(s->client, &topics, &n);
        look_briefly(s, USEC_INFINITY);
        s->list_usec = now_monotonic_usec() - began;
        if (r < 0) { /* not now: what is subscribed goes on */
                s->was_put_off = s->has_looked && r != -ENOMEM;
                return s->was_put_off ? 0 : failed(s, r, "list", "the topics");
        }
        names = new_names(s, topics, n, &n);
        if (!names)
                return log_oom();

        for (const char *name = names; name < names + n; name += strlen(name) + 1) {
                r = subscribe(s, name, /* is_named= */ false);
                if (put_off(s, r)) { /* the next look goes on behind it, as with names */
                        (void) snprintf(s->stuck, sizeof(s->stuck), "%s", name);
                        return 0;
                }
                if (r < 0 && r != -EXDEV)
                        return r;
                if (r < 0 && !remember(s, name)) /* which was said; the others go on */
                        return log_oom();
        }
        s->stuck[0] = '\0';
        return 0;
}

/* What is named, or, behind all names, what the patterns match. */
static int look_for(struct subscription *s, size_t i) {
        if (i == s->config->n_topics)
                return has_patterns(s) ? look_for_patterns(s) : 0;
        return topic_is_pattern(s->config->topics[i]) ? 0 : look_for_name(s, s->config->topics[i]);
}

int subscription_look(struct subscription *s) {
        const size_t n = s->config->n_topics + 1;
        usec_t began = now_monotonic_usec(), now;
        int r;

        if (began < s->due_usec)
                return 0;

        s->due_usec = has_patterns(s) ? 0 : USEC_INFINITY;
        s->was_put_off = false;
        if (s->is_stale)
                subscription_done(s); /* -EEXIST identifies the topics that are still subscribed */
        s->is_stale = false;
        /* What is received waits for one that gets no answer, not for each of them: the next look goes on
         * behind it. */
        for (size_t i = 0; i < n && !s->was_put_off; i++) {
                r = look_for(s, s->next);
                if (r < 0)
                        return r;
                s->next = (s->next + 1) % n;
        }
        r = finish_started(s);
        if (r < 0)
                return r;

        if (!s->has_looked && has_patterns(s) && s->by_name.n_nodes == 0) {
                if (!s->config->waits)
                        return log_error_errno(-ENOENT, "No topic matches");
                log_info("No topic matches; waiting for one");
        }

        s->has_looked = true;
        now = now_monotonic_usec();
        if (s->due_usec == 0)
                s->due_usec = usec_add(
                        now, MIN(MAX(LOOK_USEC, LOOK_SHARE * (now - began)), LOOK_LATER_USEC));
        return 0;
}
