/* SPDX-License-Identifier: Apache-2.0 */

/* Racks and shard classes: which shards are added, where their replicas go, and how both are stored. */

#include "base/random.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/cluster/plan.h"
#include "tests/lib/test.h"

static const uint64_t all[] = { 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12 };
static const struct shard_class aware = { 3, true };

static int apply(struct state *s, struct byte_writer *w) {
        const int r = state_apply(s,
                                  &(struct entry){
                                          .index = s->index + 1,
                                          .term = 1,
                                          .kind = ENTRY_ADMIN,
                                          .body = w->data,
                                          .body_bytes = (uint32_t) w->size,
                                  });

        byte_writer_done(w);
        *w = (struct byte_writer){};
        return r;
}

/* One node for each character: a letter is its rack, '-' means no rack, and 'M' a metadata node. */
static struct state *cluster_of(const char *nodes) {
        struct byte_writer w = {};
        struct state *s;

        ASSERT_OK(state_new(&s));
        for (uint64_t id = 1; nodes[id - 1]; id++) {
                const char c = nodes[id - 1];
                const struct node_labels l = { { (char) (c == '-' ? 0 : c) },
                                               c == 'M' ? NODE_ROLE_METADATA : 0 };

                cluster_write_node(&w, id, 100 + id, "a:1", NODE_ACTIVE);
                placement_write_labels(&w, id, &l);
        }
        ASSERT_OK(apply(s, &w));
        return s;
}

static void log_shard(struct state *s, const struct cluster_shard *shard) {
        struct byte_writer w = {};

        cluster_write_shard(&w, shard);
        placement_write_class(&w, shard->number, shard->class);
        ASSERT_OK(apply(s, &w));
}

/* Adds shards until the class has enough, and returns how many. */
static unsigned fill(struct state *s, struct shard_class k, uint64_t n_partitions, size_t n_up) {
        struct cluster_shard shard;
        unsigned n = 0;

        for (; class_next_step(&s->cluster, k, n_partitions, all, n_up, 1, &shard) == CLASS_ADD;
             n++) {
                shard.n_founders = 0;
                shard.token = 1;
                log_shard(s, &shard);
        }
        return n;
}

static bool has_distinct_racks(const struct cluster *c, const struct cluster_shard *s) {
        unsigned seen = 0;

        for (unsigned i = 0; i < s->n_nodes; i++) {
                const char rack = cluster_node(c, s->nodes[i])->labels.rack[0];

                if (rack < 'a' || seen & 1u << (rack - 'a'))
                        return false;
                seen |= 1u << (rack - 'a');
        }
        return true;
}

TEST(a_rack_aware_class_has_distinct_racks_or_is_rejected) {
        struct random rng;

        random_init(&rng, 7);
        for (unsigned round = 0; round < 300; round++) {
                const struct shard_class k = { 1 + (unsigned) random_below(&rng, 4), true };
                const size_t n = 1 + random_below(&rng, ELEMENTSOF(all));
                _cleanup_(state_freep) struct state *s = NULL;
                char nodes[ELEMENTSOF(all) + 1] = "", problem[CLASS_PROBLEM_MAX];
                unsigned n_racks = 0;

                for (size_t i = 0; i < n; i++) {
                        const char c = "aabcd-M"[random_below(&rng, 7)];

                        n_racks += c >= 'a' && !strchr(nodes, c);
                        nodes[i] = c;
                }
                s = cluster_of(nodes);
                ASSERT_EQ(class_is_possible(&s->cluster, k, problem), n_racks >= k.n_replicas);
                ASSERT_EQ(fill(s, k, 100, n) > 0, n_racks >= k.n_replicas);
                MAP_FOREACH(&s->cluster.shards, i) {
                        const struct cluster_shard *shard =
                                CONTAINER_OF(i, struct cluster_shard, by_number);

                        ASSERT_EQ(shard->n_nodes, k.n_replicas);
                        ASSERT_TRUE(has_distinct_racks(&s->cluster, shard));
                }
        }
}

TEST(shards_grow_with_the_partitions_up_to_two_per_data_node) {
        _cleanup_(state_freep) struct state *s = cluster_of("abcM"), *alone = cluster_of("-");

        ASSERT_EQ(fill(s, aware, 2, 4), 2);
        ASSERT_EQ(fill(s, aware, 2, 4), 0);
        ASSERT_EQ(fill(s, aware, 1000, 4), 4);
        ASSERT_EQ(fill(s, (struct shard_class){ 3, false }, 1, 4), 1);
        ASSERT_EQ(fill(alone, (struct shard_class){ 1, false }, 1000, 1), 1);
}

TEST(each_node_leads_a_partition_of_a_topic_despite_uneven_load) {
        for (unsigned n = 1; n <= 3; n++) {
                _cleanup_(state_freep) struct state *s = cluster_of("---");
                _cleanup_(plan_spread_freep) struct plan_spread *p = NULL;
                const struct shard_class k = { n, false };
                struct cluster_shard load = { .n_replicas = 1,
                                              .n_nodes = 1,
                                              .nodes = { 2 },
                                              .token = 1,
                                              .class = { 1, true } };

                for (load.number = 1; load.number <= 4; load.number++)
                        log_shard(s, &load);
                ASSERT_EQ(fill(s, k, 4, 3), 4);
                ASSERT_OK(plan_spread_new(s, &p));
                for (unsigned topic = 0; topic < 4; topic++) {
                        unsigned leaders = 0;

                        plan_spread_begin_topic(p);
                        for (unsigned i = 0; i < 3; i++)
                                leaders |= 1u
                                           << cluster_shard(&s->cluster, plan_spread_next_of(p, k))
                                                      ->nodes[0];
                        ASSERT_EQ(leaders, 0xe);
                }
        }
}

TEST(only_the_first_shard_is_added_on_a_node_that_is_down) {
        _cleanup_(state_freep) struct state *s = cluster_of("abc");
        struct cluster_shard shard;

        ASSERT_EQ(class_next_step(&s->cluster, aware, 6, all, 1, 1, &shard), CLASS_BLOCKED);
        ASSERT_EQ(class_next_step(&s->cluster, aware, 6, all, 2, 1, &shard), CLASS_ADD);
        log_shard(s, &shard);
        ASSERT_EQ(class_next_step(&s->cluster, aware, 6, all, 2, 1, &shard), CLASS_WAIT);
}

TEST(existing_shards_take_topics_while_a_node_is_drained_or_replaced) {
        _cleanup_(state_freep) struct state *s = cluster_of("abc");
        char problem[CLASS_PROBLEM_MAX];

        ASSERT_EQ(fill(s, aware, 1, 3), 1);
        cluster_node(&s->cluster, 1)->state = NODE_DRAINING;
        cluster_node(&s->cluster, 2)->incarnation = 0;
        ASSERT_TRUE(class_is_possible(&s->cluster, aware, problem));
        ASSERT_FALSE(class_is_possible(&s->cluster, (struct shard_class){ 2, false }, problem));
}

TEST(a_drain_keeps_the_rack_rule) {
        _cleanup_(state_freep) struct state *s = cluster_of("abcbc");
        const struct cluster_shard shard = { .number = 1,
                                             .n_replicas = 3,
                                             .n_nodes = 3,
                                             .nodes = { 1, 2, 3 },
                                             .token = 1,
                                             .class = aware };
        struct cluster_shard next;

        cluster_node(&s->cluster, 1)->state = NODE_DRAINING;
        ASSERT_FALSE(plan_placement(&s->cluster, &shard, all, 5, 1, &next));

        cluster_node(&s->cluster, 1)->state = NODE_ACTIVE;
        cluster_node(&s->cluster, 3)->state = NODE_DRAINING;
        ASSERT_TRUE(plan_placement(&s->cluster, &shard, all, 5, 1, &next));
        ASSERT_EQ(next.nodes[2], 5);
}

TEST(shrinking_drops_a_replica_that_shares_a_rack) {
        _cleanup_(state_freep) struct state *s = cluster_of("aabbc");
        struct cluster_shard shard = {
                .number = 1, .n_replicas = 3, .n_nodes = 5, .nodes = { 1, 2, 3, 4, 5 }
        };

        plan_shrink(&s->cluster, &shard, (const bool[]){ true, true, true, true, true });
        ASSERT_TRUE(has_distinct_racks(&s->cluster, &shard));
}

TEST(a_restored_shard_grows_back_to_its_class) {
        _cleanup_(state_freep) struct state *s = cluster_of("------");

        for (unsigned n = 1; n <= 5; n++) {
                const struct cluster_shard shard = { .number = 1,
                                                     .n_replicas = 1,
                                                     .n_nodes = 1,
                                                     .nodes = { 1 },
                                                     .class = { n, false } };
                struct cluster_shard next;

                (void) plan_placement(&s->cluster, &shard, all, 6, 1, &next);
                ASSERT_EQ(next.n_nodes, n);
        }
}

TEST(labels_and_classes_survive_a_checkpoint) {
        _cleanup_(state_freep) struct state *s = cluster_of("abc-M"), *copy = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        ASSERT_EQ(fill(s, aware, 1, 5), 1);
        ASSERT_OK(state_encode(s, &w));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, w.data, w.size));
        ASSERT_TRUE(shard_class_equal(cluster_shard(&copy->cluster, 1)->class, aware));
        for (uint64_t id = 1; id <= 5; id++)
                ASSERT_TRUE(node_labels_equal(&cluster_node(&copy->cluster, id)->labels,
                                              &cluster_node(&s->cluster, id)->labels));
}

TEST(invalid_operations_are_rejected) {
        _cleanup_(state_freep) struct state *s = cluster_of("abc");
        struct byte_writer w = {};

        ASSERT_EQ(fill(s, aware, 1, 3), 1);
        placement_write_labels(&w, 4, &(struct node_labels){ "a", 0 });
        ASSERT_ERROR(apply(s, &w), EBADMSG);
        placement_write_labels(&w, 1, &(struct node_labels){ "a b", 0 });
        ASSERT_ERROR(apply(s, &w), EBADMSG);
        placement_write_class(&w, 1, (struct shard_class){ SHARD_REPLICAS_MAX + 1, false });
        ASSERT_ERROR(apply(s, &w), EBADMSG);
        placement_write_class(&w, 1, (struct shard_class){ 0, true });
        ASSERT_ERROR(apply(s, &w), EBADMSG);
}
