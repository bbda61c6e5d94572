/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/apply/items.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "base/text/job-result.h"
#include "base/text/text.h"
#include "cli/exit-code.h"
#include "cli/group-settings.h"
#include "drmqctl/view.h"
#include "state/cluster/access.h"

const char *const kind_names[] = { "cluster", "user", "acl", "topic", "group", "schedule", NULL };
const char *const role_words[] = { "user", "monitor", "admin", NULL };
const char *const right_words[] = { "read", "write", "manage", "all", NULL };
const char *const resource_words[] = { "topic", "group", "transactional-id", NULL };

#define ONE_NODE "there is only one node"
#define NO_LOGIN "development needs no login"

/* clang-format off */
static const struct key_def keys[] = {
        [KEY_SECTION] = { _KIND_MAX, NULL, VALUE_TEXT },
        [KEY_SETTING] = { KIND_CLUSTER, NULL, VALUE_TEXT },
        [KEY_ROLE] = { KIND_USER, "role", VALUE_ROLE },
        [KEY_PASSWORD] = { KIND_USER, "password-file", VALUE_TEXT },
        [KEY_QUOTA + DRMQ_QUOTA_PRODUCE] = { KIND_USER, "produce", VALUE_SIZE, 1, ACCESS_QUOTA_MAX },
        [KEY_QUOTA + DRMQ_QUOTA_CONSUME] = { KIND_USER, "consume", VALUE_SIZE, 1, ACCESS_QUOTA_MAX },
        [KEY_QUOTA + DRMQ_QUOTA_REQUESTS] = { KIND_USER, "requests", VALUE_COUNT, 1, ACCESS_QUOTA_MAX },
        [KEY_QUOTA + DRMQ_QUOTA_CONNECTIONS] = { KIND_USER, "connections", VALUE_COUNT, 1, ACCESS_QUOTA_MAX },
        [KEY_RULE] = { KIND_USER, "allow", VALUE_PERMISSION },
        [KEY_DENY] = { KIND_ACL, "deny", VALUE_PERMISSION },
        [KEY_ALLOW] = { KIND_ACL, "allow", VALUE_PERMISSION },
        [KEY_PARTITIONS] = { KIND_TOPIC, "partitions", VALUE_COUNT, 1, VIEW_PARTITIONS_MAX, .is_kept = true, .only_grows = true },
        [KEY_REPLICAS] = { KIND_TOPIC, "replicas", VALUE_COUNT, 1, VIEW_REPLICAS_MAX, .is_kept = true,
                           .if_lowered = "deletes replicas", .not_for_dev = ONE_NODE },
        [KEY_RACK_AWARE] = { KIND_TOPIC, "rack-aware", VALUE_BOOL, .is_kept = true, .not_for_dev = ONE_NODE },
        [KEY_GROUP] = { KIND_TOPIC, "group", VALUE_TEXT, .is_kept = true },
        [KEY_TOPIC] = { KIND_SCHEDULE, "topic", VALUE_TEXT },
        [KEY_CRON] = { KIND_SCHEDULE, "cron", VALUE_TEXT },
        [KEY_ZONE] = { KIND_SCHEDULE, "zone", VALUE_TEXT },
        [KEY_EVERY] = { KIND_SCHEDULE, "every", VALUE_DURATION, SCHEDULE_EVERY_MS_MIN, SCHEDULE_EVERY_MS_MAX,
                        .range = "1 second and 10 years" },
        [KEY_TTL] = { KIND_SCHEDULE, "ttl", VALUE_DURATION, 1, JOB_DELAY_MS_MAX,
                      .range = "1 millisecond and 100 years", .off_word = "never" },
        [KEY_PARTITION] = { KIND_SCHEDULE, "partition", VALUE_COUNT, 0, VIEW_PARTITIONS_MAX - 1, .is_kept = true },
        [KEY_PRIORITY] = { KIND_SCHEDULE, "priority", VALUE_COUNT, 0, SCHEDULE_PRIORITY_MAX },
        [KEY_PAUSED] = { KIND_SCHEDULE, "paused", VALUE_BOOL, .is_kept = true },
        [KEY_OWNER] = { KIND_SCHEDULE, "owner", VALUE_TEXT, .is_kept = true },
        [KEY_NO_OVERLAP] = { KIND_SCHEDULE, "no-overlap", VALUE_BOOL },
        [KEY_KEY] = { KIND_SCHEDULE, "key", VALUE_BYTES },
        [KEY_VALUE] = { KIND_SCHEDULE, "value", VALUE_BYTES },
        [KEY_TOMBSTONE] = { KIND_SCHEDULE, "tombstone", VALUE_BOOL },
        [KEY_HEADER] = { KIND_SCHEDULE, "header", VALUE_HEADER },
};

/* The settings of a cluster that need special care. The first pattern that matches applies. */
static const struct key_def cluster_keys[] = {
        { KIND_CLUSTER, "auth.anonymous", VALUE_TEXT, .is_kept = true, .not_for_dev = NO_LOGIN },
        /* An upgrade may have switched it off, and a split cannot be undone. */
        { KIND_CLUSTER, "cluster.spread_after", VALUE_TEXT, .is_kept = true },
        /* It belongs to a reassignment that is under way. */
        { KIND_CLUSTER, "cluster.throttle_bytes_per_second", VALUE_TEXT, .is_kept = true, .is_temporary = true },
        { KIND_CLUSTER, "groups.expire_after", VALUE_DURATION, .if_lowered = "can delete groups" },
        { KIND_CLUSTER, "log.max_age", VALUE_DURATION, .if_lowered = "can delete messages" },
        { KIND_CLUSTER, "log.max_bytes", VALUE_SIZE, .if_lowered = "can delete messages" },
        { KIND_CLUSTER, "log.reserve", VALUE_TEXT, .not_for_dev = "it is meant for a server's disk" },
        { KIND_CLUSTER, "oidc*.issuer", VALUE_TEXT, .defines_logins = true, .not_for_dev = NO_LOGIN },
        { KIND_CLUSTER, "oidc*.audience*", VALUE_TEXT, .defines_logins = true, .not_for_dev = NO_LOGIN },
        { KIND_CLUSTER, "oidc*.user_claim", VALUE_TEXT, .defines_logins = true, .not_for_dev = NO_LOGIN },
        { KIND_CLUSTER, "oidc*", VALUE_TEXT, .not_for_dev = NO_LOGIN },
        { KIND_CLUSTER, "topics.replicas", VALUE_TEXT, .not_for_dev = ONE_NODE },
        { KIND_CLUSTER, "*", VALUE_TEXT },
};

struct key_def key_def(enum key key) {
        const struct setting_def *d = topic_setting_def(key - KEY_TOPIC_SETTING);

        if (key >= KEY_GROUP_SETTING)
                return (struct key_def){ KIND_GROUP, group_setting_defs[key - KEY_GROUP_SETTING].name, VALUE_GROUP_SETTING };
        if (d)
                return (struct key_def){ KIND_TOPIC, d->name, VALUE_TOPIC_SETTING, .needs_bucket = d->flags & SETTING_BUCKET };
        return keys[MIN(key, (enum key) KEY_HEADER)];
}
/* clang-format on */

struct key_def item_def(const struct item *i) {
        struct key_def d = key_def(i->key);

        for (size_t k = 0; i->key == KEY_SETTING && !d.name; k++)
                if (fnmatch(cluster_keys[k].name, i->header, 0) == 0) {
                        d = cluster_keys[k];
                        d.name = i->header;
                }
        return d;
}

void items_done(struct items *s) {
        ITEMS_FOREACH(i, s)
                if (i->key == KEY_PASSWORD && i->data)
                        explicit_bzero((char *) i->data, i->size);
        while (s->n_blocks > 0)
                mem_free(s->blocks[--s->n_blocks]);
        mem_free((void *) s->blocks);
        *s = (struct items){};
}

void *items_keep(struct items *s, void *p) {
        if (!p || !grow(s->blocks, s->n_allocated, s->n_blocks + 1))
                _exit(exit_code_of(log_oom()));
        return s->blocks[s->n_blocks++] = p;
}

const char *items_quote(struct items *s, const char *p, size_t n) {
        char *text = items_keep(s, mem_alloc0(4 * n + 3)), *out = text + 1;
        bool is_plain = n > 0;

        for (size_t i = 0, k; i < n; i += MAX(k, (size_t) 1)) {
                const uint8_t c = (uint8_t) p[i];

                k = c >= 0x80 ? utf8_sequence_length(p + i, n - i) : 1;
                is_plain = is_plain && c > ' ' && c < 0x7f && !strchr("\"'\\#;,=]", c);
                if (c == '"' || c == '\\')
                        out += sprintf(out, "\\%c", c);
                else if (k > 0 && text_span(p + i, k) == k)
                        out = mempcpy(out, p + i, k);
                else
                        for (size_t j = 0; j < MAX(k, (size_t) 1); j++)
                                out += sprintf(out, "\\x%02x", (uint8_t) p[i + j]);
        }
        if (!is_plain)
                *text = *out = '"';
        return text + is_plain;
}

static const char *quote(struct items *s, const char *text) {
        return items_quote(s, text, strlen(text));
}

const char *items_path(struct items *s, const struct item *i) {
        const char *slash = i->data[0] == '/' ? NULL : strrchr(i->where, '/');

        return items_printf(
                s, "%.*s%s", slash ? (int) (slash + 1 - i->where) : 0, i->where, i->data);
}

/* For a character that has a meaning even between quotes. */
static const char *quote_without(struct items *s, const char *text, char special) {
        text = quote(s, text);
        char *escaped = items_keep(s, mem_alloc0(4 * strlen(text) + 1));

        for (char *out = escaped; *text; text++)
                out += sprintf(out, *text == special ? "\\x%02x" : "%c", *text);
        return escaped;
}

static const char *format_number(struct items *s, enum value_type type, uint64_t v) {
        char text[FORMAT_MAX];
        unsigned unit = 0;

        if (type == VALUE_DURATION && v >= 1000 && v < USEC_INFINITY / USEC_PER_MSEC)
                return items_printf(s, "%s", format_duration(text, v * USEC_PER_MSEC));
        if (type != VALUE_SIZE)
                return items_printf(s, "%" PRIu64 "%s", v, type == VALUE_DURATION ? "ms" : "");
        for (; v > 0 && v % 1024 == 0; v /= 1024)
                unit++;
        return items_printf(s, "%" PRIu64 "%c", v, "BKMGTPE"[unit]);
}

static const char *format_topic_setting(struct items *s, const struct setting_def *d, uint64_t v) {
        const enum value_type type = d->type == SETTING_SIZE ? VALUE_SIZE : VALUE_COUNT;

        if (d->choices)
                return setting_choice(d, v);
        if (v == 0 || (v == DRMQ_RETENTION_FOREVER && (d->flags & SETTING_FOREVER)))
                return v == 0 ? "default" : "forever";
        return format_number(s, d->type == SETTING_DURATION ? VALUE_DURATION : type, v);
}

static const char *format_permission(struct items *s, const struct drmq_acl *a) {
        const bool is_prefix = streq(a->pattern_type, "prefixed");
        const bool has_star = a->principal && strchr(a->name, '*') && (is_prefix || a->name[1]);
        const char *name =
                quote(s, items_printf(s, "%s%s", a->name, is_prefix && !has_star ? "*" : ""));

        if (has_star)
                name = items_printf(s, "%s %s", name, a->pattern_type);
        name = streq(a->resource, "cluster") && !is_prefix ? "" : items_printf(s, " %s", name);
        if (!streq(a->host, "*"))
                name = items_printf(s, "%s host %s", name, quote(s, a->host));
        return items_printf(s, "%s %s%s", a->operation, a->resource, name);
}

static const char *format_value(struct items *s, const struct item *i) {
        const struct key_def d = key_def(i->key);
        const struct drmq_group_setting g = { i->key - KEY_GROUP_SETTING,
                                              (uint32_t) i->number,
                                              i->number >> 32 };
        char text[GROUP_SETTING_TEXT_MAX];

        switch (d.type) {
        case VALUE_BOOL:
                return i->number ? "yes" : "no";
        case VALUE_ROLE:
                return access_role_name((enum access_role) i->number);
        case VALUE_TOPIC_SETTING:
                return format_topic_setting(
                        s, topic_setting_def(i->key - KEY_TOPIC_SETTING), i->number);
        case VALUE_GROUP_SETTING:
                return i->number ? items_printf(s, "%s", group_setting_format(text, &g))
                                 : "default";
        case VALUE_TEXT:
        case VALUE_BYTES:
                return i->data ? items_quote(s, i->data, i->size) : NULL;
        case VALUE_HEADER:
                return i->data ? items_printf(s,
                                              "%s=%s",
                                              quote(s, i->header),
                                              items_quote(s, i->data, i->size))
                               : quote_without(s, i->header, '=');
        case VALUE_PERMISSION:
                return format_permission(s, &i->acl);
        default:
                return i->number < d.min ? d.off_word ?: "none"
                                         : format_number(s, d.type, i->number);
        }
}

int item_compare(const void *key, const struct map_node *node) {
        const struct item *a = key, *b = CONTAINER_OF(node, struct item, node);
        const int r = CMP(a->kind, b->kind) ?: strcmp(a->name, b->name) ?: CMP(a->key, b->key);

        if (r == 0 && a->key == KEY_SETTING)
                return strcmp(a->header, b->header);
        return r == 0 && key_def(a->key).type == VALUE_PERMISSION ? strcmp(a->text, b->text) : r;
}

struct item *items_add(struct items *s, const struct item *section, struct item value) {
        struct item *i = items_keep(s, mem_dup(&value, sizeof(value)));
        const char **strings[] = { &i->header,        &i->acl.principal, &i->acl.host,
                                   &i->acl.resource,  &i->acl.name,      &i->acl.pattern_type,
                                   &i->acl.operation, &i->acl.permission };
        struct map_node *existing;

        i->node = (struct map_node){};
        i->kind = section ? section->kind : i->kind;
        i->is_implied |= i->is_foreign || (section && section->is_foreign);
        i->name = section ? section->name : items_printf(s, "%s", i->name);
        for (size_t k = 0; k < ELEMENTSOF(strings); k++)
                *strings[k] = *strings[k] ? items_printf(s, "%s", *strings[k]) : NULL;
        if (i->data) {
                i->size = i->size ?: strlen(i->data);
                i->data = items_keep(s, mem_dup(i->data, i->size + 1));
        }
        i->text = format_value(s, i);
        s->has_kind[i->kind] = true;
        s->map.compare = item_compare;
        return map_insert(&s->map, i, &i->node, &existing) < 0 ? (struct item *) existing : i;
}

struct item *items_match(const struct items *s, const struct item *like) {
        return s->map.root ? (struct item *) map_find(&s->map, like) : NULL;
}

struct item *items_find(const struct items *s, enum kind kind, const char *name, enum key key) {
        return items_match(s, &(struct item){ .kind = kind, .name = name, .key = key });
}

uint64_t items_number(const struct items *s, enum kind kind, const char *name, enum key key) {
        const struct item *i = items_find(s, kind, name, key);

        return i ? i->number : 0;
}

const char *items_data(const struct items *s, enum kind kind, const char *name, enum key key) {
        const struct item *i = items_find(s, kind, name, key);

        return i ? i->data : NULL;
}

const char *items_format(struct items *s) {
        struct byte_writer w = {};

        ITEMS_FOREACH(i, s) {
                const char *line = "";

                if (i->key == KEY_SECTION && !i->is_implied)
                        line = items_printf(s,
                                            "%s[%s%s%s]\n",
                                            w.size > 0 ? "\n" : "",
                                            kind_names[i->kind],
                                            i->name[0] ? " " : "",
                                            i->name[0] ? quote_without(s, i->name, ']') : "");
                else if (i->key == KEY_PASSWORD && !i->text)
                        line = "# This user has a password. To set it, add password-file.\n";
                else if (!i->is_implied)
                        line = items_printf(s, "%s = %s\n", item_def(i).name, i->text);
                byte_writer_bytes(&w, line, strlen(line));
        }
        byte_writer_u8(&w, 0);
        return items_keep(s, w.failed ? NULL : w.data);
}
