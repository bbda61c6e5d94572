/* SPDX-License-Identifier: Apache-2.0 */

/* Settings of the cluster: which there can be, and what a node makes of them beside its own. */

#include "drmqd/config-cluster.h"

#include <syslog.h>

#include "base/alloc.h"
#include "state/operation.h"
#include "tests/lib/test.h"

struct fixture {
        struct state state; /* only its cluster is used */
        struct config config;
        struct config_notes notes;
};

static void set(struct fixture *f, const char *key, const char *value) {
        struct byte_writer w;
        struct byte_reader b;

        byte_writer_init(&w, 0);
        cluster_write_setting(&w, key, value);
        byte_reader_init(&b, w.data, w.size);
        ASSERT_OK(operation_replay(&f->state, ENTRY_ADMIN, &b));
        byte_writer_done(&w);
}

static void read_own(struct config *c, const char *text, struct config_notes *notes) {
        config_init(c);
        ASSERT_OK(config_read(c, "file", text, strlen(text), notes));
}

static void begin(struct fixture *f, const char *own) {
        *f = (struct fixture){};
        cluster_init(&f->state.cluster);
        read_own(&f->config, own, &f->notes);
}

static void end(struct fixture *f) {
        cluster_done(&f->state.cluster);
        config_done(&f->config);
        config_notes_done(&f->notes);
}

static int follow(struct fixture *f) {
        config_notes_done(&f->notes);
        return config_follow(&f->config, &f->state.cluster, &f->notes);
}

static void
expect(const struct config *c, const char *name, const char *value, const char *source) {
        const struct config_key *k = config_key_find(name, strlen(name));
        _cleanup_(mem_freep) char *text = config_format(c, k);

        ASSERT_STREQ(text, value);
        ASSERT_STREQ(config_source_name(c->origins[k - config_keys].source), source);
}

static void expect_refused(const char *key, const char *value, const char *words) {
        _cleanup_(mem_freep) char *why = NULL;

        ASSERT_ERROR(config_judge_setting(key, value, &why), EINVAL);
        if (!strstr(why, words))
                test_fail(__FILE__, __LINE__, "%s=%s: \"%s\"", key, value, why);
}

TEST(what_can_be_set_is_what_changes_while_it_runs_and_is_no_nodes_own) {
        _cleanup_(mem_freep) char *why = NULL;

        ASSERT_OK(config_judge_setting("log.max_age", "7d", &why));
        ASSERT_OK(config_judge_setting("log.max_age", "off", &why));
        ASSERT_OK(config_judge_setting("topics.auto_create", "no", &why));
        ASSERT_OK(config_judge_setting("log.max_age", "", &why));
        ASSERT_NULL(why);
        expect_refused("log.max_age",
                       "7 moons",
                       "\"7 moons\" is malformed for log.max_age: it takes a time from 1s to");
        expect_refused("log.max_age", "3", "log.max_age=3 needs a unit");
        expect_refused("topics.partitions", "0", "\"0\" is out of range for topics.partitions");
        expect_refused(
                "log.segment_size", "4M", "of each node (drmq.conf(5)), then restart the nodes");
        expect_refused("log.segment_size", "", "of each node");
        expect_refused(
                "node.log_level", "debug", "of each node (drmq.conf(5)), then reload the node");
        expect_refused(
                "log.max_aeg", "7d", "There is no key \"log.max_aeg\"; did you mean \"max_age\"");
        expect_refused("", "", "There is no key \"\"");
}

TEST(a_node_follows_but_for_what_it_is_told_itself) {
        struct fixture f;

        begin(&f, "[log]\nmax_age=8d\nreserve=\n");
        set(&f, "log.max_age", "7d");
        set(&f, "log.reserve", "1G");
        set(&f, "limits.idle", "10"); /* a stored number without a unit means seconds */
        ASSERT_EQ(follow(&f), 2);
        expect(&f.config, "log.max_age", "8d", "file");
        expect(&f.config, "log.reserve", "1G", "cluster"); /* the file says nothing after all */
        expect(&f.config, "limits.idle", "10s", "cluster");
        expect(&f.config, "limits.requests", "512", "default");
        ASSERT_EQ(follow(&f), 0);

        set(&f, "log.max_age", "");
        set(&f, "log.reserve", "2G");
        set(&f, "limits.idle", "");
        ASSERT_EQ(follow(&f), 2);
        expect(&f.config, "log.max_age", "8d", "file");
        expect(&f.config, "log.reserve", "2G", "cluster");
        expect(&f.config, "limits.idle", "30s", "default");
        end(&f);
}

TEST(a_reload_lays_files_over_it) {
        struct config_notes notes = {};
        struct fixture f;
        struct config fresh;

        begin(&f, "[log]\nmax_age=8d\n");
        f.config.pending[0] = mem_strdup("another");
        set(&f, "log.max_age", "7d");
        set(&f, "limits.idle", "10s");
        ASSERT_EQ(follow(&f), 1);
        ASSERT_STREQ(f.config.pending[0], "another"); /* of what needs a restart nothing was said */

        read_own(&fresh, "[limits]\nidle=20s\n", &notes);
        ASSERT_OK(config_add_cluster(&fresh, &f.state.cluster, &notes));
        ASSERT_EQ(config_reload(&f.config, &fresh, &notes), 2);
        expect(&f.config, "log.max_age", "7d", "cluster");
        expect(&f.config, "limits.idle", "20s", "file");
        ASSERT_EQ(follow(&f), 0);
        config_done(&fresh);
        config_notes_done(&notes);
        end(&f);
}

static void expect_warning(const struct fixture *f, const char *words) {
        for (size_t i = 0; i < f->notes.n; i++)
                if (f->notes.notes[i].level == LOG_WARNING && strstr(f->notes.notes[i].text, words))
                        return;
        test_fail(__FILE__, __LINE__, "no warning says \"%s\"", words);
}

/* Another version may have logged them. */
TEST(what_this_version_cannot_follow_is_told_and_ignored) {
        struct fixture f;

        begin(&f, "");
        set(&f, "later.key", "1");
        set(&f, "log.segment_size", "1M");
        set(&f, "log.max_age", "a later word");
        set(&f, "limits.idle", "10s");
        ASSERT_EQ(follow(&f), 1);
        ASSERT_EQ(f.notes.n_errors, 0);
        expect_warning(&f, "later.key=\"1\"");
        expect_warning(&f, "log.segment_size=\"1M\"");
        expect_warning(&f, "\"a later word\" is malformed for log.max_age");
        expect(&f.config, "log.segment_size", "64M", "default");
        expect(&f.config, "log.max_age", "off", "default");
        expect(&f.config, "limits.idle", "10s", "cluster");
        end(&f);
}

TEST(without_memory_nothing_changes) {
        bool fired = true;
        struct fixture f;

        begin(&f, "");
        set(&f, "later.key", "1");
        set(&f, "log.max_age", "7d");
        for (uint64_t n = 1; fired; n++) {
                int r;

                config_done(&f.config);
                config_init(&f.config);
                mem_fail_at(n);
                r = follow(&f);
                fired = mem_fail_at(0);
                if (r >= 0)
                        ASSERT_EQ(r, 1); /* at the most something is not told */
                else
                        ASSERT_ERROR(r, ENOMEM);
                expect(&f.config,
                       "log.max_age",
                       r >= 0 ? "7d" : "off",
                       r >= 0 ? "cluster" : "default");
        }
        end(&f);
}
