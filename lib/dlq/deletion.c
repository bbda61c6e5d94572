/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/deletion.h"

#include <inttypes.h>

#include "api/changes.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/plural.h"
#include "dlq/letters.h"

int dead_names_load(drmq_client *c, struct dead_names *d) {
        const struct drmq_topic_info *topics;
        char group[TOPIC_NAME_MAX + 1];
        size_t n;
        const int r = drmq_topics_list(c, &topics, &n);

        *d = (struct dead_names){};
        if (r < 0)
                return r;
        d->names = new (char *, n + 1);
        if (!d->names)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++)
                if (dead_letter_split(topics[i].name, group) &&
                    !(d->names[d->n++] = mem_strdup(topics[i].name)))
                        return client_no_memory(c);
        return 0;
}

void dead_names_done(struct dead_names *d) {
        for (size_t i = 0; i < d->n; i++)
                mem_free(d->names[i]);
        mem_free((void *) d->names);
        *d = (struct dead_names){};
}

/* Whether @name is a direct or indirect companion of @topic. The dead letters of a dead-letter
 * topic count too, because they are copies of the same messages. */
static bool descends_from(const char *name, const char *topic) {
        while ((name = companion_origin(name)))
                if (streq(name, topic))
                        return true;
        return false;
}

static int check_letters(drmq_client *c, const char *name) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        const int r = dead_topic_init(&t, name) ?: dead_topic_look(c, &t);

        if (r < 0 || t.n_left == 0)
                return r == -ENOENT ? 0 : r;
        client_say(c,
                   "Group %s has %" PRIu64 " dead %s of topic %s",
                   t.group,
                   t.n_left,
                   plural(t.n_left, "letter", "letters"),
                   t.topic);
        return -ENOTEMPTY;
}

int dead_names_check(drmq_client *c, const struct dead_names *d, const char *topic) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < d->n; i++)
                if (descends_from(d->names[i], topic))
                        r = check_letters(c, d->names[i]);
        return r;
}

/* Returns -EPERM if the caller may not delete the topic at all. Otherwise, it returns the error @r,
 * and keeps its text. It finds out by requesting a deletion of version 1, which changes nothing: no
 * topic has that version, because the upper half of a version is a partition id. */
static int prefer_denial(drmq_client *c, const char *topic, int r) {
        char text[sizeof(c->text)];

        memcpy(text, c->text, sizeof(text));
        if (client_topic_delete(c, topic, /* version= */ 1) == -EPERM)
                return -EPERM;
        client_say(c, "%s", text);
        return r;
}

int dead_names_delete_topic(drmq_client *c,
                            const struct dead_names *d,
                            const char *topic,
                            uint64_t version,
                            bool with_letters) {
        _cleanup_(mem_freep) const char **names = new (const char *, d->n + 1);
        struct drmq_topic_info *info;
        char denial[sizeof(c->text)];
        size_t n = 1;
        int r = 0;

        if (!names)
                return client_no_memory(c);
        names[0] = topic;
        for (size_t i = 0; i < d->n; i++)
                if (descends_from(d->names[i], topic))
                        names[n++] = d->names[i];
        /* Check that the topic exists, so that the dead letters of a missing topic are not deleted.
         * With a version, the caller has already read the topic, and a trial could not ask. */
        if (n > 1 && version == 0)
                r = client_find_topic(c, topic, &info);
        if (r >= 0 && !with_letters)
                r = dead_names_check(c, d, topic);
        if (r < 0)
                return r == -ENOTEMPTY ? prefer_denial(c, topic, r) : r;
        r = client_topics_delete(c, names, n, version, /* checks_letters= */ true);
        if (r != -EPERM || n == 1)
                return r;

        memcpy(denial, c->text, sizeof(denial));
        if (with_letters && dead_names_check(c, d, topic) < 0) {
                client_say(c, "%s", denial);
                return r;
        }
        return client_topics_delete(c, names, 1, version, /* checks_letters= */ true);
}
