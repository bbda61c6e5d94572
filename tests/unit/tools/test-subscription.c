/* SPDX-License-Identifier: Apache-2.0 */

/* When a member of a group looks for topics that are still to come. The cluster is made up here, behind
 * the functions of drmq.h that it is asked with, and so is the time that they take. */

#include "drmq-recv/read/subscription.h"

#include <time.h>

#include "api/shards.h"
#include "cli/connect.h"
#include "drmq-recv/read/last.h"
#include "tests/lib/test.h"

static usec_t passed_usec = USEC_PER_HOUR;

/* What now_monotonic_usec() reads: it goes on by what is said to have passed. */
int clock_gettime(clockid_t id, struct timespec *ts) {
        (void) id;
        *ts = (struct timespec){ .tv_sec = (time_t) (passed_usec / USEC_PER_SEC) };
        return 0;
}

static struct cluster {
        int result;        /* of asking for a topic, or for all */
        usec_t takes_usec; /* whole seconds */
        usec_t timeout_usec;
        usec_t deadline_usec; /* of the subscriptions in progress */
        const char *there;    /* the one topic that there is */
        const char *stuck;    /* what the names begin with whose shard has no leader */
        unsigned n_asked;
} cluster;

static int ask(void) {
        passed_usec += MIN(cluster.takes_usec, cluster.timeout_usec);
        cluster.n_asked++;
        return cluster.takes_usec > cluster.timeout_usec ? -ETIMEDOUT : cluster.result;
}

int connect_error(const drmq_client *c, int r, const char *format, ...) {
        (void) c;
        (void) format;
        return r;
}

int drmq_client_set_timeout(drmq_client *c, uint64_t usec) {
        (void) c;
        cluster.timeout_usec = usec;
        return 0;
}

int drmq_status(drmq_client *c, const struct drmq_node_info **ret) {
        (void) c;
        (void) ret;
        return -EOPNOTSUPP;
}

int drmq_topics_create_with(drmq_client *c,
                            const char *const *names,
                            size_t n,
                            uint32_t n_partitions,
                            bool if_missing,
                            const char *with,
                            int *ret_results) {
        (void) c;
        (void) names;
        (void) n;
        (void) n_partitions;
        (void) if_missing;
        (void) with;
        (void) ret_results;
        return -EOPNOTSUPP;
}

static bool is_stuck(const char *name) {
        return cluster.stuck && strncmp(name, cluster.stuck, strlen(cluster.stuck)) == 0;
}

static bool is_there(const char *name) {
        return is_stuck(name) || (cluster.there && streq(name, cluster.there));
}

int drmq_topic_describe(drmq_client *c, const char *name, const struct drmq_topic_info **ret) {
        static const struct drmq_topic_info info = { .n_partitions = 1 };
        int r = ask();

        (void) c;
        *ret = &info;
        return r < 0 ? r : is_there(name) ? 0 : -ENOENT;
}

bool client_shards_are_related(const drmq_client *c, uint64_t shard, uint64_t other) {
        (void) c;
        return shard == other;
}

int drmq_topics_readable(drmq_client *c, const struct drmq_topic_info **ret, size_t *ret_n) {
        static const char *const names[] = { "a1", "a2", "a3", "later" };
        static struct drmq_topic_info info[ELEMENTSOF(names)];

        (void) c;
        *ret = info;
        *ret_n = 0;
        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (is_there(names[i]))
                        info[(*ret_n)++].name = names[i];
        return ask();
}

/* No test here starts at the last messages. */
int last_for_leases(drmq_client *, const char *, bool, usec_t, enum drmq_from *from, int64_t *) {
        ASSERT_TRUE(*from != DRMQ_FROM_LAST);
        return 0;
}

int drmq_member_subscribe_start(drmq_member *m,
                                const char *topic,
                                enum drmq_from from,
                                int64_t value) {
        (void) m;
        (void) topic;
        (void) from;
        (void) value;
        cluster.deadline_usec = passed_usec + cluster.timeout_usec;
        return 0;
}

int drmq_member_subscribe_finish(drmq_member *m, const char *topic) {
        (void) m;
        if (!is_stuck(topic))
                return is_there(topic) ? 0 : -ENOENT;
        passed_usec = MAX(passed_usec, cluster.deadline_usec);
        return -EAGAIN;
}

static void
begin(struct subscription *s, struct subscription_config *config, char **topics, size_t n) {
        cluster = (struct cluster){ 0 };
        *config = (struct subscription_config){
                .topics = topics, .n_topics = n, .waits = true, .timeout_usec = USEC_PER_SEC
        };
        subscription_init(s, config, NULL, NULL);
        ASSERT_OK(subscription_look(s)); /* they are not there */
        cluster.n_asked = 0;
}

/* Looks again as soon as that is due: after @usec at most. */
static void look_again(struct subscription *s, usec_t usec) {
        ASSERT_LE(s->due_usec, usec_add(now_monotonic_usec(), usec));
        passed_usec += usec;
        ASSERT_OK(subscription_look(s));
}

TEST(a_look_that_was_held_up_puts_the_next_off_for_seconds_only) {
        char *lists[][1] = { { (char *) "late" }, { (char *) "late*" } };

        for (size_t i = 0; i < ELEMENTSOF(lists); i++) {
                struct subscription_config config;
                struct subscription s;

                begin(&s, &config, lists[i], 1);
                cluster.takes_usec = USEC_PER_SEC; /* and there is an answer then */
                look_again(&s, USEC_PER_SEC);
                cluster.result = -ETIMEDOUT;
                look_again(&s, 5 * USEC_PER_SEC);
                look_again(&s, 5 * USEC_PER_SEC);
                ASSERT_EQ(cluster.n_asked, 3);
                subscription_done(&s);
        }
}

TEST(a_list_that_takes_longer_than_a_look_may_is_waited_for) {
        char *topics[] = { (char *) "late*" };
        struct subscription_config config;
        struct subscription s;

        begin(&s, &config, topics, ELEMENTSOF(topics));
        config.timeout_usec = 30 * USEC_PER_SEC;
        cluster.there = "later";
        cluster.takes_usec = 3 * USEC_PER_SEC;
        for (unsigned i = 0; i < 3; i++)
                look_again(&s, 5 * USEC_PER_SEC);
        ASSERT_EQ(s.by_name.n_nodes, 1);

        /* A deleted topic causes no extra listing, and the others stay subscribed. */
        cluster.n_asked = 0;
        ASSERT_TRUE(subscription_goes_on(&s));
        ASSERT_OK(subscription_look(&s));
        ASSERT_EQ(cluster.n_asked, 0);
        ASSERT_EQ(s.by_name.n_nodes, 1);
        look_again(&s, 5 * USEC_PER_SEC);
        ASSERT_EQ(s.by_name.n_nodes, 1);
        subscription_done(&s);
}

TEST(what_is_received_waits_for_one_topic_in_an_outage) {
        char *topics[] = { (char *) "a", (char *) "b", (char *) "c", (char *) "d*" };
        struct subscription_config config;
        struct subscription s;

        begin(&s, &config, topics, ELEMENTSOF(topics));
        cluster.takes_usec = USEC_PER_SEC;
        cluster.result = -ETIMEDOUT;
        for (unsigned i = 1; i <= 5; i++) {
                look_again(&s, 5 * USEC_PER_SEC);
                ASSERT_EQ(cluster.n_asked, i);
        }
        subscription_done(&s);
}

TEST(a_topic_whose_shard_has_no_leader_is_not_in_the_way_of_others) {
        char *topics[] = { (char *) "a", (char *) "b" };
        struct subscription_config config;
        struct subscription s;

        begin(&s, &config, topics, ELEMENTSOF(topics));
        cluster.stuck = "a";
        cluster.there = "b";
        look_again(&s, 5 * USEC_PER_SEC);
        look_again(&s, 5 * USEC_PER_SEC);
        ASSERT_EQ(s.by_name.n_nodes, 1);
        cluster.stuck = NULL;
        cluster.there = "a";
        look_again(&s, 5 * USEC_PER_SEC);
        ASSERT_EQ(s.by_name.n_nodes, 2);
        ASSERT_EQ(s.due_usec, USEC_INFINITY);
        subscription_done(&s);
}

TEST(what_is_received_waits_for_one_that_a_pattern_matches) {
        char *topics[] = { (char *) "*" };
        struct subscription_config config;
        struct subscription s;

        begin(&s, &config, topics, ELEMENTSOF(topics));
        cluster.stuck = "a";
        cluster.there = "later";
        for (unsigned i = 0; i < 4; i++) {
                usec_t due = usec_add(now_monotonic_usec(), 5 * USEC_PER_SEC);

                look_again(&s, 5 * USEC_PER_SEC);
                ASSERT_LE(now_monotonic_usec(), usec_add(due, config.timeout_usec));
        }
        ASSERT_EQ(s.by_name.n_nodes, 1); /* none of them is in its way */
        cluster.stuck = NULL;
        cluster.there = "a1";
        look_again(&s, 5 * USEC_PER_SEC);
        ASSERT_EQ(s.by_name.n_nodes, 2);
        subscription_done(&s);
}
