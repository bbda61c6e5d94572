/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The verb "restore-topic" drills one topic, and lets drmq-mirror copy it from the drill's node into a running cluster.
 *
 *  I1  The cluster is not changed until the whole topic has been read from the backup.
 *  I2  The copy is a read-only mirror until it is complete. After a failure, only the mirrors of this run's node are
 *      deleted, so no other client's messages can be.
 *  I3  The drill's node runs no steps, so those that were unfinished run in the cluster. Any that cannot are reported.
 *      In a copy under another name, they are held.
 *  I4  The cluster is not changed if retention would delete every restored message.
 */

#include <stdio.h>
#include <unistd.h>

#include "api/jobs/batches.h"
#include "base/alloc.h"
#include "base/companions.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/sibling.h"
#include "drmq-snapshot/drill.h"

/* A warning says if retention deletes restored messages within this time. */
#define SOON_MS INT64_C(86400000)

struct job {
        const struct tool *tool;
        const char *name; /* in the cluster */
        drmq_client *client;
        char **environment; /* with the login, which the drill removes from this process */
};

static void job_done(struct job *j) {
        create_set_interruptible(NULL);
        drmq_client_free(j->client);
        mem_free((void *) j->environment);
}

static bool is_copy(const struct job *j) {
        return !streq(j->name, j->tool->topic);
}

static bool is_unfinished(const struct drmq_mirror *m) {
        return streq(m->state, "mirroring") || streq(m->state, "stopped");
}

static int refuse_existing(const struct job *j) {
        const struct drmq_mirror *all;
        size_t n;

        if (drmq_mirrors_list(j->client, &all, &n) < 0)
                n = 0;
        for (size_t i = 0; i < n; i++)
                if (streq(all[i].topic, j->name) && is_unfinished(all + i) &&
                    strstr(all[i].source, "/" DRILL_DIR_PREFIX))
                        return log_error_errno(
                                -EEXIST,
                                "Another restore of topic %s has not finished. If it no longer runs, delete its topics, which \"drmqctl mirrors list\" shows, and repeat this command",
                                j->name);
        return log_error_errno(
                -EEXIST,
                "Topic %s exists, so nothing was restored. Choose another name with --as. If a client has created it again, you can also stop that client and delete the topic",
                j->name);
}

static int check_cluster(const struct job *j) {
        const struct drmq_ordered_member *members;
        uint64_t settings[DRMQ_SETTINGS_MAX];
        size_t n;
        int r;

        r = drmq_topic_settings(j->client, j->name, settings);
        if (r >= 0)
                return refuse_existing(j);
        if (r == -ENOENT)
                r = drmq_ordered_members(j->client, /* group= */ NULL, &members, &n);
        if (r < 0)
                return connect_error(j->client, r, "Cannot check topic %s in the cluster", j->name);

        for (const struct drmq_ordered_member *m = members; m < members + n; m++)
                for (size_t i = 0; i < m->n_topics; i++)
                        if (streq(m->topics[i], j->name))
                                return log_error_errno(
                                        -EBUSY,
                                        "Group %s is waiting for topic %s, and would read it before its offsets are back. Stop its consumers, and repeat this command",
                                        m->group,
                                        j->name);
        return 0;
}

/* I2. The list is fetched again each time, because a deletion invalidates it. */
static int delete_unfinished(const struct job *j, const char *source) {
        for (;;) {
                _cleanup_(mem_freep) char *name = NULL;
                const struct drmq_mirror *all;
                size_t n, i = 0;
                int r;

                r = drmq_mirrors_list(j->client, &all, &n);
                if (r < 0)
                        return r;
                while (i < n && !(streq(all[i].source, source) && is_unfinished(all + i)))
                        i++;
                if (i == n)
                        return 0;
                name = mem_strdup(all[i].topic);
                r = name ? drmq_topic_delete(j->client, name) : -ENOMEM;
                if (r < 0)
                        return r;
                log_info("Deleted the unfinished topic %s", name);
        }
}

/* ---- Unfinished work (I3) ---- */

struct work {
        bool is_unfinished, is_complete;
};

/* The shards' record of the jobs that a batch has sent is not copied. */
static int on_batch(const struct batch_info *b, void *userdata) {
        struct work *w = userdata;

        w->is_unfinished = true;
        if (!streq(b->state, "sending"))
                return 0;
        log_error(
                "Batch %s was still being sent at the time of the backup. It starts over, so some of its jobs may run twice",
                b->id);
        w->is_complete = false;
        return 0;
}

static int find_work(drmq_client *backup, const char *queue, struct work *w) {
        const struct drmq_group_info *groups;
        char name[DEAD_LETTER_NAME_SIZE];
        size_t n = 0;
        int r = drmq_groups(backup, /* group= */ NULL, /* with_members= */ false, &groups, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                w->is_unfinished |= groups[i].n_left > 0 &&
                                    companion_is_for_work(groups[i].topic) &&
                                    companion_rename(groups[i].topic, queue, queue, name);
        return r < 0 ? r : client_list_batches(backup, queue, on_batch, w);
}

/* Return: 0; EXIT_PARTLY, logged. */
static int check_work(const struct job *j, const struct drill_node *node) {
        struct work w = { .is_complete = true };
        const struct drmq_topic_info *topics = NULL;
        const struct drmq_mirror *copies = NULL;
        char name[DEAD_LETTER_NAME_SIZE];
        size_t n = 0, n_copies = 0;
        drmq_client *c = node->client;
        int r = find_work(c, j->tool->topic, &w);

        if (r >= 0 && w.is_unfinished)
                r = drmq_topics_list(c, &topics, &n);
        if (r >= 0 && w.is_unfinished)
                r = drmq_mirrors_list(c = j->client, &copies, &n_copies);
        if (r < 0) {
                (void) connect_error(c, r, "Cannot check the restored follow-ups and batches");
                return EXIT_PARTLY;
        }
        for (const struct drmq_topic_info *t = topics; n > 0; t++, n--) {
                bool is_missing = companion_is_for_work(t->name) &&
                                  companion_rename(t->name, j->tool->topic, j->name, name);

                for (size_t i = 0; is_missing && i < n_copies; i++)
                        is_missing = !streq(copies[i].topic, name) ||
                                     !streq(copies[i].source, node->address);
                if (is_missing)
                        log_error(
                                "Topic %s was not restored, so unfinished follow-ups or batches of %s are missing. It must not exist yet, and needs the rights of a mirror; see drmq-mirror(1), PERMISSIONS",
                                name,
                                j->name);
                w.is_complete &= !is_missing;
        }
        if (w.is_unfinished && is_copy(j))
                log_notice(
                        "The follow-ups and callbacks of the copy are held until you approve them; see: drmqctl batches list %s",
                        j->name);
        return w.is_complete ? 0 : EXIT_PARTLY;
}

/* ---- Retention ---- */

/* The cluster's log.max_age, which only a user with the monitor role may read. 0: none. */
static uint64_t default_retention_ms(drmq_client *c) {
        const struct drmq_config_key *keys;
        usec_t usec;
        size_t n;

        if (drmq_config_list(c, &keys, &n) < 0)
                return 0;
        for (size_t i = 0; i < n; i++)
                if (streq(keys[i].name, "log.max_age") && parse_duration(keys[i].value, &usec) >= 0)
                        return usec / USEC_PER_MSEC;
        return 0;
}

/* Returns the maximum age of a topic with these settings in the cluster. 0: none. */
static uint64_t max_age_ms(const struct job *j, const uint64_t settings[static DRMQ_SETTINGS_MAX]) {
        uint64_t ms = settings[DRMQ_SETTING_RETENTION_MS];

        if (ms == 0 && settings[DRMQ_SETTING_CLEANUP] == 0 &&
            settings[DRMQ_SETTING_RETENTION_BYTES] == 0 &&
            settings[DRMQ_SETTING_LOCAL_RETENTION_MS] == 0)
                ms = default_retention_ms(j->client);
        return ms < USEC_INFINITY / USEC_PER_MSEC ? ms : 0;
}

/* Finds the append time of the oldest message from @since_ms on, or INT64_MAX. */
static int find_oldest(drmq_client *c, const char *topic, int64_t since_ms, int64_t *ret_ms) {
        const struct drmq_offset_info *all;
        size_t n;
        const int r =
                drmq_topic_offsets(c, topic, DRMQ_FROM_TIME, MAX(since_ms, INT64_C(1)), &all, &n);

        *ret_ms = INT64_MAX;
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (all[i].append_time_ms >= MAX(since_ms, INT64_C(1)))
                        *ret_ms = MIN(*ret_ms, all[i].append_time_ms);
        return r;
}

/* I4 */
static int check_retention(const struct job *j, drmq_client *backup) {
        const struct tool *t = j->tool;
        uint64_t settings[DRMQ_SETTINGS_MAX], ms;
        int64_t kept_ms = 0;
        char retention[FORMAT_MAX];
        int r;

        if (is_copy(j) && !t->retention)
                return 0;
        r = drmq_topic_settings(backup, t->topic, settings);
        if (t->retention)
                settings[DRMQ_SETTING_RETENTION_MS] = t->retention_ms;
        if (is_copy(j))
                settings[DRMQ_SETTING_RETENTION_BYTES] = 0;
        ms = r < 0 ? 0 : max_age_ms(j, settings);
        if (ms > 0)
                r = find_oldest(backup, t->topic, now_wall_ms() - (int64_t) ms, &kept_ms);
        if (r < 0)
                return connect_error(
                        backup, r, "Cannot check the age of the messages in the backup");
        if (kept_ms != INT64_MAX)
                return 0;
        return log_error_errno(
                -ESTALE,
                "All messages of topic %s are older than its retention of %s, which would delete them again, so nothing was restored. Give a longer one with --retention, or --retention forever",
                t->topic,
                format_duration(retention, ms * USEC_PER_MSEC));
}

/* Messages keep their append times, so they may be too old for the topic @name as soon as they are back. */
static int
warn_of_age(const struct job *j, drmq_client *backup, const char *old, const char *name) {
        char retention[FORMAT_MAX], left[FORMAT_MAX];
        uint64_t settings[DRMQ_SETTINGS_MAX], ms;
        int64_t oldest_ms, left_ms;
        int r = drmq_topic_settings(j->client, name, settings);

        if (r < 0)
                return r == -ENOENT ? 0 : r;
        ms = max_age_ms(j, settings);
        if (ms == 0)
                return 0;
        r = find_oldest(backup, old, /* since_ms= */ 0, &oldest_ms);
        if (r < 0 || oldest_ms == INT64_MAX)
                return r;
        left_ms = oldest_ms + (int64_t) ms - now_wall_ms();
        (void) format_duration(retention, ms * USEC_PER_MSEC);
        if (left_ms < 1000)
                log_warning(
                        "Topic %s has restored messages that are older than its retention of %s, so they are being deleted again. To keep them, delete the topic, and restore it with --retention forever",
                        name,
                        retention);
        else if (left_ms < SOON_MS)
                log_warning(
                        "The retention of %s begins to delete the restored messages of topic %s in %s. To keep them, run: drmqctl topics alter %s --retention forever",
                        retention,
                        name,
                        format_duration(left, (usec_t) left_ms / 1000 * USEC_PER_SEC),
                        name);
        return 0;
}

/* Checks the topic and its restored dead letters. The list is fetched again each time, because a call invalidates it. */
static int warn_of_retention(const struct job *j, const struct drill_node *node) {
        int r = warn_of_age(j, node->client, j->tool->topic, j->name);

        for (size_t i = 0, n; r >= 0; i++) {
                char name[DEAD_LETTER_NAME_SIZE], old[DEAD_LETTER_NAME_SIZE];
                const struct drmq_mirror *all;

                r = drmq_mirrors_list(j->client, &all, &n);
                while (r >= 0 && i < n &&
                       (!streq(all[i].source, node->address) || streq(all[i].topic, j->name) ||
                        companion_of(all[i].topic, NULL, NULL) !=
                                companions + COMPANION_DEAD_LETTERS))
                        i++;
                if (r < 0 || i >= n)
                        break;
                (void) snprintf(name, sizeof(name), "%s", all[i].topic);
                if (companion_rename(name, j->name, j->tool->topic, old))
                        r = warn_of_age(j, node->client, old, name);
        }
        return r;
}

/* ---- Copying ---- */

static int copy(const struct drill_node *node, uint64_t n_messages, void *userdata) {
        const struct job *j = userdata;
        const struct tool *t = j->tool;
        _cleanup_(mem_freep) char *timeout =
                t->timeout_usec == USEC_INFINITY
                        ? mem_strdup("365d")
                        : mem_asprintf("%llums",
                                       (unsigned long long) (t->timeout_usec / USEC_PER_MSEC));
        _cleanup_(mem_freep) char *replicas = mem_asprintf("--replicas=%u", t->n_replicas);
        /* clang-format off */
        const char *argv[20] = {
                "drmq-mirror", "--from", node->address, "--restore", t->topic, "--topics", j->name, "--groups", "*",
                "--promote", replicas, "--timeout", timeout,
        };
        /* clang-format on */
        size_t n = 0;
        int status, r;

        assert(node->address);

        while (argv[n])
                n++;
        if (t->brokers) {
                argv[n++] = "--brokers";
                argv[n++] = t->brokers;
        }
        if (t->retention) {
                argv[n++] = "--retention";
                argv[n++] = t->retention;
        }
        if (t->skips_schedules || t->copies_schedules)
                argv[n] = t->skips_schedules ? "--without-schedules" : "--with-schedules";

        /* The unpacking may have taken long. */
        r = timeout && replicas ? check_cluster(j) : log_oom();
        if (r >= 0 && n_messages > 0)
                r = check_retention(j, node->client);
        if (r < 0)
                return r;
        create_set_interruptible(NULL);
        status = sibling_run(argv, j->environment);
        if (status == EXIT_DONE) {
                log_info("Restored topic %s. Later messages and commits are not in the backup",
                         j->name);
                r = warn_of_retention(j, node);
                if (r < 0)
                        log_warning(
                                "Cannot check whether retention deletes the restored messages: %s",
                                strerror(-r));
                return check_work(j, node);
        }
        r = delete_unfinished(j, node->address);
        if (r < 0)
                (void) connect_error(j->client, r, "Cannot delete the unfinished topics");
        log_error("The restore of topic %s has failed%s",
                  j->name,
                  r < 0 ? ". \"drmqctl mirrors list\" shows what it has left" : "");
        return status == EXIT_PARTLY ? EXIT_FAILED : status;
}

int restore_topic_run(char **args, size_t n_args, void *userdata) {
        struct tool t = *(const struct tool *) userdata;
        _cleanup_(job_done) struct job j = { .tool = &t, .name = t.new_name ?: args[0] };
        size_t n = 0;
        int r;

        t.topic = args[0];
        if (!topic_name_is_valid(t.topic) || !topic_name_is_valid(j.name)) {
                log_error("Invalid topic name: " TOPIC_NAME_RULE);
                return EXIT_USAGE;
        }
        r = connect_new(t.brokers, t.timeout_usec, &j.client);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;
        create_set_interruptible(j.client);
        r = check_cluster(&j) ?: connect_export_secret();
        if (r < 0)
                return r;

        while (environ[n])
                n++;
        j.environment = new (char *, n + 1);
        if (!j.environment)
                return log_oom();
        memcpy((void *) j.environment, (void *) environ, (n + 1) * sizeof(char *));
        return drill_with(args + 1, n_args - 1, &t, copy, &j); /* I1 */
}
