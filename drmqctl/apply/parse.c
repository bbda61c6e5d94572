/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the files of drmq-apply(5). Whatever concerns more than one line is checked by plan.c. */
#include <ctype.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/queue-scope.h"
#include "base/text/cron.h"
#include "base/text/ini.h"
#include "base/text/nearest.h"
#include "base/text/text.h"
#include "base/text/topic-names.h"
#include "cli/group-settings.h"
#include "drmqctl/apply/items.h"
#include "drmqctl/topics/topic-settings.h"
#include "io/zone-file.h"
#include "state/cluster/access.h"
#include "state/cluster/acl-words.h"
#include "state/cluster/marks.h"
#include "state/topics/schedule-message.h"

#define BLANKS " \t"
#define ERRORS_MAX 20u

struct parser {
        struct items *items;
        const char *path;
        const struct item *section; /* NULL after a heading that is not valid */
        char *rest;                 /* of the line */
        bool is_in_quotes;          /* so the rest has no comment */
        unsigned n_sections, n_errors;
        struct options options; /* for the parsers of the command line; its origin is FILE:LINE */
        struct option_spec spec;
};

#define reject(p, ...) ((void) options_error(&(p)->options, __VA_ARGS__), -EINVAL)

static bool is_at_end(struct parser *p) {
        p->rest += strspn(p->rest, BLANKS);
        return !*p->rest || (!p->is_in_quotes && strchr("#;", *p->rest));
}

/* Returns the position of the quote that closes the one at @s, or else of the NUL. */
static size_t find_closing_quote(const char *s) {
        size_t n = 1;

        while (s[n] && s[n] != *s)
                n += *s == '"' && s[n] == '\\' && s[n + 1] ? 2 : 1;
        return n;
}

/* Takes a string in quotes, or else the text up to one of @ends. Only with @ret_size may it contain a NUL. */
static int take(struct parser *p, const char *ends, const char **ret, size_t *ret_size) {
        char *s = p->rest + strspn(p->rest, BLANKS), *word;
        const bool is_quoted = *s == '"' || *s == '\'';
        size_t n = is_quoted ? find_closing_quote(s) : strcspn(s, ends);

        if (is_quoted && !s[n])
                return reject(p, "The closing quote is missing");
        p->rest = s + n + is_quoted;
        n -= is_quoted;
        *ret = word = items_keep(p->items, mem_strndup(s + is_quoted, n));
        if (*s == '"' && parse_escapes(*ret, &word, &n) < 0)
                return reject(p, "A backslash starts no known escape. Double it");
        if (*s == '"')
                *ret = items_keep(p->items, word);
        if (ret_size)
                *ret_size = n;
        return ret_size || strlen(word) == n ? 0
                                             : reject(p, "Only a message can contain a NUL byte");
}

/* Takes the rest of the line as one value. */
static int take_value(struct parser *p, bool is_message, struct item *i) {
        p->rest += strspn(p->rest, BLANKS);
        if (!strchr("\"'", *p->rest) && ini_cut_comment(p->rest, /* is_list= */ false) &&
            is_message)
                return reject(p, "A # or ; could be a comment. Put the message in quotes");
        if (take(p, "", &i->data, is_message ? &i->size : NULL) < 0)
                return -EINVAL;
        if (!is_at_end(p))
                return reject(p, "There is text after the closing quote");
        return is_message || i->data[0] ? 0 : reject(p, "%s has no value", p->spec.name);
}

static int take_choice(struct parser *p, const char *const *words, unsigned *ret) {
        const char *word = "";

        if (take(p, BLANKS ",", &word, /* ret_size= */ NULL) < 0)
                return -EINVAL;
        *ret = acl_word_number(words, word) - ACL_FIRST_WORD;
        return acl_word_number(words, word) > 0 ? 0 : options_choice(&p->options, word, words, ret);
}

static int parse_section(struct parser *p) {
        struct item i = { .where = p->options.origin };
        unsigned kind;

        p->n_sections++;
        p->section = NULL;
        if (take_choice(p, kind_names, &kind) < 0 ||
            take(p, BLANKS, &i.name, /* ret_size= */ NULL) < 0)
                return -EINVAL;
        if (!i.name[0] != (kind == KIND_CLUSTER) || p->rest[0])
                return reject(p,
                              "Expected [%s%s]",
                              kind_names[kind],
                              kind == KIND_CLUSTER ? "" : " NAME");
        i.kind = kind;
        if (kind == KIND_USER    ? !user_name_is_valid(i.name)
            : kind == KIND_GROUP ? !scope_is_valid(i.name)
                                 : kind >= KIND_TOPIC && !topic_name_is_valid(i.name))
                return reject(p,
                              "'%.249s' is not a valid %s name: %s%s",
                              i.name,
                              kind_names[kind],
                              kind == KIND_USER ? USER_NAME_RULE : TOPIC_NAME_RULE,
                              text_invisible_note(i.name));
        p->section = items_add(p->items, /* section= */ NULL, i);
        return 0;
}

/* Takes "NAME [literal|prefixed] [host ADDRESS]". */
static int take_pattern(struct parser *p, bool is_acl, struct drmq_acl *a) {
        static const char *const words[] = { "host", "literal", "prefixed", NULL };
        const char *star;
        unsigned word;

        if (streq(a->resource, "cluster") && strncmp(p->rest + strspn(p->rest, BLANKS "\"'"),
                                                     ACL_CLUSTER_NAME,
                                                     strlen(ACL_CLUSTER_NAME)) != 0)
                a->name = ACL_CLUSTER_NAME;
        else if (is_at_end(p))
                return reject(p, "Expected a name after %s", a->resource);
        else if (take(p, BLANKS ",", &a->name, /* ret_size= */ NULL) < 0)
                return -EINVAL;
        while (is_acl && !is_at_end(p) && *p->rest != ',') {
                if (take_choice(p, words, &word) < 0 ||
                    (word == 0 && take(p, BLANKS, &a->host, /* ret_size= */ NULL) < 0))
                        return -EINVAL;
                a->pattern_type = word > 0 ? words[word] : a->pattern_type;
        }
        if (!is_at_end(p))
                return reject(p, "There is text after the pattern. Each needs its own line");
        star = is_acl && !a->pattern_type && !streq(a->name, "*") ? strchr(a->name, '*') : NULL;
        if (star && star[1])
                return reject(p,
                              "In an ACL, * can only end a name, unless the word literal follows");
        if (star)
                a->name = items_printf(p->items, "%.*s", (int) (star - a->name), a->name);
        a->pattern_type = a->pattern_type ?: star ? "prefixed" : "literal";
        return 0;
}

/* Adds one item for each right or operation. */
static int parse_permission(struct parser *p, struct item i) {
        const bool is_acl = i.key != KEY_RULE;
        const char *const *operations = is_acl ? acl_operation_words : right_words,
                          *const *resources = is_acl ? acl_resource_words : resource_words;
        struct drmq_acl *a = &i.acl;
        struct acl_entry e;
        unsigned mask = 0, n;

        do {
                if (take_choice(p, operations, &n) < 0)
                        return -EINVAL;
                mask |= !is_acl && streq(operations[n], "all") ? RIGHTS_ALL : 1u << n;
        } while (!is_at_end(p) && *p->rest == ',' && p->rest++);
        if (take_choice(p, resources, &n) < 0)
                return -EINVAL;
        *a = (struct drmq_acl){
                is_acl ? p->section->name : NULL, "*", resources[n], .permission = p->spec.name
        };
        if (take_pattern(p, is_acl, a) < 0)
                return -EINVAL;
        e = (struct acl_entry){ .principal = a->principal,
                                .host = a->host,
                                .name = a->name,
                                .resource = (uint8_t) (n + ACL_FIRST_WORD),
                                .pattern = ACL_LITERAL,
                                .operation = ACL_ALL,
                                .permission = ACL_ALLOW };
        if (is_acl && acl_problem(&e))
                return reject(p, "%s", acl_problem(&e));
        if (!is_acl && !access_pattern_is_valid(n, a->name))
                return reject(p, "The pattern is not a valid name%s", text_invisible_note(a->name));
        for (unsigned k = 0; operations[k]; k++) {
                a->operation = operations[k];
                i.number = (uint64_t) n << 32 | 1u << k;
                if (mask & 1u << k)
                        (void) items_add(p->items, p->section, i);
        }
        return 0;
}

static int parse_topic_setting(struct parser *p,
                               const struct setting_def *d,
                               const char *value,
                               uint64_t *ret) {
        const size_t n = strspn(value, "0123456789");
        struct topic_settings s = {};
        int r;

        /* Other interfaces store values that the options reject. They are exported in the smallest unit. */
        if (streq(value + n, d->type == SETTING_SIZE ? "B" : "ms") && d->type <= SETTING_SIZE &&
            parse_uint64_range(items_printf(p->items, "%.*s", (int) n, value), 1, d->max, ret) >= 0)
                return 0;
        r = topic_settings_parse(&s, &p->options, d->key, value);
        *ret = s.items[0].value;
        return r;
}

static int parse_number(struct parser *p, struct item *i, char *value) {
        const struct key_def d = key_def(i->key);
        const size_t n = strlen(value);
        struct drmq_group_setting g = {};
        bool is_on = false;
        unsigned role = 0;
        int r = 0;

        if (d.type == VALUE_TOPIC_SETTING)
                return parse_topic_setting(
                        p, topic_setting_def(i->key - KEY_TOPIC_SETTING), value, &i->number);
        if (d.kind == KIND_USER && d.min > 0 && n > 2 && streq(value + n - 2, "/s"))
                value[n - 2] = '\0';
        if (word_is(value, d.kind == KIND_GROUP ? "default" : "none") &&
            (d.kind == KIND_GROUP || (d.kind == KIND_USER && d.min > 0)))
                return 0;
        if (d.off_word && word_is(value, d.off_word))
                return 0;
        if (d.type == VALUE_COUNT || d.type == VALUE_SIZE)
                return (d.type == VALUE_SIZE ? options_size : options_uint)(
                        &p->options, value, d.min, d.max, &i->number);
        if (d.type == VALUE_DURATION) {
                r = options_duration(&p->options, value, &i->number);
                i->number /= USEC_PER_MSEC;
                return r < 0 || (i->number >= d.min && i->number <= d.max)
                               ? r
                               : reject(p, "'%.80s' is not between %s", value, d.range);
        }
        if (d.type == VALUE_GROUP_SETTING)
                r = group_setting_parse(&p->options, i->key - KEY_GROUP_SETTING, value, &g);
        else if (d.type == VALUE_ROLE)
                r = options_choice(&p->options, value, role_words, &role);
        else if (parse_bool(value, &is_on) < 0)
                r = reject(p, "'%.80s' is not yes or no", value);
        i->number = (uint64_t) g.second << 32 | g.value | role | is_on;
        return r;
}

static int check_text(struct parser *p, const struct item *i) {
        char error[CRON_ERROR_MAX];

        if (i->key == KEY_CRON && !cron_parse(i->data, &(struct cron){}, error))
                return reject(p, "In the cron expression, %s", error);
        if (i->key == KEY_GROUP && !group_name_is_valid(i->data))
                return reject(p, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, i->data);
        if (i->key == KEY_TOPIC && !topic_name_is_valid(i->data))
                return reject(p, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, i->data);
        if (i->key == KEY_ZONE && !zone_name_is_valid(i->data))
                return reject(p, "'%.80s' is not a time zone, such as Europe/Berlin", i->data);
        if (i->key == KEY_ZONE)
                zone_file_respell((char *) i->data);
        return 0;
}

/* Turns "NAME=VALUE" into "NAME"="VALUE". Returns false if the name is empty or ends with a blank. */
static bool split_quoted_header(struct parser *p) {
        const char *s = p->rest;
        const size_t n = *s == '"' || *s == '\'' ? find_closing_quote(s) : 0;
        const char *equals = memchr(s, '=', n);

        if (!equals || !s[n] || s[n + 1 + strspn(s + n + 1, BLANKS)] == '=')
                return true;
        p->rest = items_printf(p->items, "%.*s%c=%c%s", (int) (equals - s), s, *s, *s, equals + 1);
        return equals > s + 1 && !strchr(BLANKS, equals[-1]);
}

static int parse_header(struct parser *p, struct item *i) {
        while (items_find(p->items, KIND_SCHEDULE, p->section->name, i->key))
                if (++i->key == KEY_TOPIC_SETTING)
                        return reject(
                                p, "A schedule may have at most %u headers", SCHEDULE_HEADERS_MAX);
        if (is_at_end(p) || *p->rest == '=' || !split_quoted_header(p))
                return reject(p, "Expected header = NAME=VALUE");
        if (take(p, BLANKS "=", &i->header, /* ret_size= */ NULL) < 0)
                return -EINVAL;
        if (strncmp(i->header, SCHEDULE_HEADER, strlen(SCHEDULE_HEADER)) == 0)
                return reject(p,
                              "Names of headers that begin with " SCHEDULE_HEADER " are reserved");
        if (is_at_end(p))
                return 0;
        return *p->rest++ == '=' ? take_value(p, /* is_message= */ true, i)
                                 : reject(p, "Expected header = NAME=VALUE");
}

/* Only the nodes know which keys exist. */
static int spell_setting(struct parser *p, const char *name, struct item *i) {
        char *key = items_printf(p->items, "%s", name);

        for (char *c = key; *c; c++)
                *c = (char) (*c == '-' ? '_' : tolower((uint8_t) *c));
        i->key = KEY_SETTING;
        i->header = key;
        if (key[strspn(key, "abcdefghijklmnopqrstuvwxyz0123456789_.")] || !strchr(key, '.') ||
            setting_is_mark(key))
                return reject(
                        p,
                        "Unknown key '%.64s'%s. [cluster] has the keys of drmq.conf(5), such as log.max_age",
                        name,
                        text_invisible_note(name));
        return 0;
}

static int find_key(struct parser *p, const char *name, enum key *ret) {
        const char *known = "";

        for (*ret = 0; *ret < _KEY_MAX; ++*ret)
                if (key_def(*ret).kind == p->section->kind &&
                    nearest_is_same(name, key_def(*ret).name))
                        return 0;
        for (enum key k = 0; k < _KEY_MAX; k++)
                if (key_def(k).kind == p->section->kind &&
                    (k <= KEY_HEADER || k >= KEY_TOPIC_SETTING))
                        known = items_printf(p->items, "%s %s", known, key_def(k).name);
        return reject(p,
                      "Unknown key '%.64s'%s. The keys of [%s] are:%s",
                      name,
                      text_invisible_note(name),
                      kind_names[p->section->kind],
                      known);
}

static int parse_assignment(struct parser *p, const char *key) {
        struct item i = { .where = p->options.origin };
        const struct item *stored;
        enum value_type type;
        int r;

        if (!p->section)
                return p->n_sections > 0
                               ? 0
                               : reject(p, "Expected a section first, such as [topic orders]");
        if ((p->section->kind == KIND_CLUSTER ? spell_setting(p, key, &i)
                                              : find_key(p, key, &i.key)) < 0)
                return -EINVAL;
        p->spec.name = item_def(&i).name;
        if (i.key >= KEY_GROUP_SETTING && scope_topic(p->section->name) &&
            !(group_setting_defs[i.key - KEY_GROUP_SETTING].flags & SETTING_QUEUE))
                return reject(p, "%s holds for a whole group, not for one queue", p->spec.name);
        type = key_def(i.key).type;
        if (type == VALUE_PERMISSION) {
                const bool is_quoted = *p->rest == '"' || *p->rest == '\'';
                struct item whole = { .data = p->rest };

                if (is_quoted && take_value(p, /* is_message= */ false, &whole) < 0)
                        return -EINVAL;
                p->is_in_quotes = is_quoted;
                p->rest = (char *) whole.data;
                return parse_permission(p, i);
        }
        r = type == VALUE_HEADER ? parse_header(p, &i) : take_value(p, type == VALUE_BYTES, &i);
        if (r >= 0)
                r = type < VALUE_TEXT ? parse_number(p, &i, (char *) i.data) : check_text(p, &i);
        if (r < 0)
                return r;
        stored = items_add(p->items, p->section, i);
        return stored->where == i.where
                       ? 0
                       : reject(p, "%s is already set in %s", p->spec.name, stored->where);
}

static int on_line(void *userdata, const struct ini_line *line) {
        struct parser *p = userdata;
        int r;

        p->is_in_quotes = false;
        p->options.origin = items_printf(p->items, "%s:%u", p->path, line->number);
        if (line->kind == INI_MALFORMED)
                r = reject(p, "%s", line->why);
        else {
                p->rest = items_printf(p->items, "%s", line->value ?: line->section);
                r = line->kind == INI_SECTION ? parse_section(p) : parse_assignment(p, line->key);
        }
        return r < 0 && ++p->n_errors == ERRORS_MAX ? r : 0;
}

int items_parse(struct items *s, const char *path, const char *text, size_t n) {
        struct parser p = { .items = s, .path = path, .spec = { OPTION_LONG(0), "section" } };

        p.options.current = &p.spec;
        if (ini_parse(text, n, on_line, &p) == -ENOMEM)
                return log_oom();
        return p.n_errors > 0 ? -EINVAL : (int) p.n_sections;
}
