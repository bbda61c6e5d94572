/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/settings/group-stored.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/parse.h"
#include "state/groups/settings/group-slots.h"
#include "state/state.h"

#define TOPIC_PREFIX "drmq.topic."
#define PAUSE_PREFIX "drmq.paused."

static const struct group_config *config_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct group_config, by_key) : NULL;
}

/* Returns the group's first config whose key is not below @key, or NULL. */
static const struct group_config *
config_from(const struct state *s, const char *group, const char *key) {
        const struct group_config wanted = { .group = (char *) group, .key = (char *) key };
        const struct group_config *c = config_of(map_find_ge(&s->group_configs, &wanted));

        return c && streq(c->group, group) ? c : NULL;
}

bool stored_has_any(const struct state *s, const char *group) {
        return config_from(s, group, "");
}

static void setting_key(char ret[static GROUP_CONFIG_TEXT_MAX],
                        enum drmq_group_key key,
                        enum drmq_group_source source) {
        (void) snprintf(ret,
                        GROUP_CONFIG_TEXT_MAX,
                        "drmq.%s%s",
                        source == DRMQ_GROUP_BY_WORKER ? "worker." : "",
                        group_setting_defs[key].name);
}

struct stored stored_by(const struct state *s,
                        const char *group,
                        enum drmq_group_key key,
                        enum drmq_group_source source) {
        char text[GROUP_CONFIG_TEXT_MAX + 1], *colon;
        const struct group_config *c;
        uint64_t value, second;

        setting_key(text, key, source);
        c = config_from(s, group, text);
        if (!c || !streq(c->key, text))
                return (struct stored){};
        (void) snprintf(text, sizeof(text), "%s", c->value);
        colon = strchr(text, ':');
        if (!colon)
                return (struct stored){};
        *colon = '\0';
        if (parse_uint64_range(text, 0, UINT32_MAX, &value) < 0 ||
            parse_uint64_range(colon + 1, 0, UINT32_MAX, &second) < 0 ||
            !group_setting_is_valid(group_setting_defs + key, (uint32_t) value, (uint32_t) second))
                return (struct stored){};
        return (struct stored){ (uint32_t) value, (uint32_t) second, source };
}

struct stored stored_get(const struct state *s, const char *group, enum drmq_group_key key) {
        const struct stored v = stored_by(s, group, key, DRMQ_GROUP_BY_ADMIN);

        return v.value > 0 ? v : stored_by(s, group, key, DRMQ_GROUP_BY_WORKER);
}

void stored_write(struct byte_writer *w,
                  const char *group,
                  enum drmq_group_key key,
                  struct stored v) {
        char name[GROUP_CONFIG_TEXT_MAX], value[GROUP_CONFIG_TEXT_MAX] = "";

        setting_key(name, key, v.source);
        if (v.value > 0)
                (void) snprintf(value, sizeof(value), "%" PRIu32 ":%" PRIu32, v.value, v.second);
        group_config_write(w, group, name, value);
}

/* ---- Queues ---- */

bool stored_is_of_queue(const struct group_config *c) {
        return scope_topic(c->group) && strncmp(c->key, "drmq.", strlen("drmq.")) == 0;
}

/* Returns the first name with configs after @name, or NULL. */
static const char *name_after(const struct state *s, const char *name) {
        const struct group_config wanted = { .group = (char *) name, .key = (char *) "" };
        const struct group_config *c = config_of(map_find_ge(&s->group_configs, &wanted));

        while (c && streq(c->group, name))
                c = config_of(map_next(&c->by_key));
        return c ? c->group : NULL;
}

const char *stored_next_queue(const struct state *s, const char *group, const char *previous) {
        char prefix[SCOPE_SIZE];
        const char *next = s->group_configs.n_nodes > 0 && scope_format(prefix, group, "")
                                   ? name_after(s, previous ?: prefix)
                                   : NULL;

        return next && strncmp(next, prefix, strlen(prefix)) == 0 ? next : NULL;
}

static void forget_workers_of(struct state *s, const char *scope) {
        char key[GROUP_CONFIG_TEXT_MAX];

        SETTING_FOREACH(d, group_setting_defs) {
                if (stored_by(s, scope, d->key, DRMQ_GROUP_BY_WORKER).value == 0)
                        continue;
                setting_key(key, d->key, DRMQ_GROUP_BY_WORKER);
                (void) group_config_set(s, scope, key, ""); /* removing needs no memory */
                slots_on_config(s, scope, key);
                s->n_group_config_changes++;
        }
}

void stored_forget_workers(struct state *s, const char *topic) {
        char group[SCOPE_SIZE], scope[SCOPE_SIZE];

        for (const char *name = ""; (name = name_after(s, name));) {
                if (!scope_topic(name) || !scope_is_valid(name))
                        continue;
                if (scope_format(scope, scope_group(name, group), topic))
                        forget_workers_of(s, scope);
                (void) scope_format(scope, group, "~"); /* skips the group's other queues */
                name = scope;
        }
}

/* ---- Topics ---- */

uint64_t stored_topic_id(const struct group_config *c) {
        const size_t n = strlen(TOPIC_PREFIX);
        uint64_t id = 0;

        if (strncmp(c->key, TOPIC_PREFIX, n) == 0)
                (void) parse_uint64(c->key + n, &id);
        return id;
}

static void topic_key(char ret[static GROUP_CONFIG_TEXT_MAX], uint64_t id) {
        (void) snprintf(ret, GROUP_CONFIG_TEXT_MAX, TOPIC_PREFIX "%" PRIu64, id);
}

bool stored_has_topic(const struct state *s, const char *group, uint64_t id) {
        char key[GROUP_CONFIG_TEXT_MAX];
        const struct group_config *c;

        topic_key(key, id);
        c = config_from(s, group, key);
        return c && streq(c->key, key);
}

void stored_write_topic(struct byte_writer *w, const char *group, uint64_t id, bool is_read) {
        char key[GROUP_CONFIG_TEXT_MAX];

        topic_key(key, id);
        group_config_write(w, group, key, is_read ? "1" : "");
}

/* ---- Pauses ---- */

bool stored_pause_id(const struct group_config *c, uint64_t *ret) {
        const size_t n = strlen(PAUSE_PREFIX);

        return strncmp(c->key, PAUSE_PREFIX, n) == 0 && parse_uint64(c->key + n, ret) >= 0;
}

static void pause_key(char ret[static GROUP_CONFIG_TEXT_MAX], uint64_t id) {
        (void) snprintf(ret, GROUP_CONFIG_TEXT_MAX, PAUSE_PREFIX "%" PRIu64, id);
}

enum pause_mark stored_pause(const struct state *s, const char *group, uint64_t id) {
        char key[GROUP_CONFIG_TEXT_MAX];
        const struct group_config *c;

        pause_key(key, id);
        c = config_from(s, group, key);
        if (!c || !streq(c->key, key))
                return MARK_NONE;
        return streq(c->value, "1") ? MARK_PAUSED : MARK_RESUMED;
}

bool stored_is_wholly_paused(const struct state *s, const char *group) {
        uint64_t id;

        if (stored_pause(s, group, WHOLE_GROUP) != MARK_PAUSED)
                return false;
        for (const struct group_config *c = config_from(s, group, PAUSE_PREFIX);
             c && streq(c->group, group) && stored_pause_id(c, &id);
             c = config_of(map_next(&c->by_key)))
                if (streq(c->value, "1") && state_topic_partition(s, id))
                        return true;
        return false;
}

void stored_write_pause(struct byte_writer *w,
                        const char *group,
                        uint64_t id,
                        enum pause_mark mark) {
        static const char *const values[] = {
                [MARK_NONE] = "", [MARK_PAUSED] = "1", [MARK_RESUMED] = "0"
        };
        char key[GROUP_CONFIG_TEXT_MAX];

        pause_key(key, id);
        group_config_write(w, group, key, values[mark]);
}
