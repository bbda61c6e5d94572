/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/settings/group-config.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/parse.h"
#include "state/groups/settings/group-slots.h"
#include "state/operation.h"

#define BY_DURATION "by_duration:"
/* With at most this many digits in each part, a duration in milliseconds cannot overflow. */
#define DURATION_DIGITS_MAX 10u

/* clang-format off */
const struct group_config_type group_config_types[_GROUP_CONFIG_KEY_MAX] = {
        [CONFIG_CONSUMER_ASSIGNMENT_INTERVAL] = { "consumer.assignment.interval.ms", "0", 0, INT32_MAX, {} },
        [CONFIG_CONSUMER_HEARTBEAT] = { "consumer.heartbeat.interval.ms", "2000", 1, INT32_MAX, {} },
        [CONFIG_CONSUMER_SESSION] = { "consumer.session.timeout.ms", "45000", ORDERED_SESSION_MS_MIN, (int64_t) ORDERED_SESSION_MS_MAX, {} },
        [CONFIG_SHARE_ASSIGNMENT_INTERVAL] = { "share.assignment.interval.ms", "0", 0, INT32_MAX, {} },
        [CONFIG_SHARE_START] = { "share.auto.offset.reset", "earliest", GROUP_START_EARLIEST, 0, { "earliest", "latest" } },
        [CONFIG_SHARE_TRIES] = { "share.delivery.count.limit", "5", 2, INT16_MAX, {} },
        [CONFIG_SHARE_HEARTBEAT] = { "share.heartbeat.interval.ms", "3000", 1, INT32_MAX, {} },
        [CONFIG_SHARE_ISOLATION] = { "share.isolation.level", "read_committed", 0, 0, { "read_uncommitted", "read_committed" } },
        [CONFIG_SHARE_LEASE] = { "share.record.lock.duration.ms", "30000", 1000, (int64_t) GROUP_LEASE_MS_MAX, {} },
        [CONFIG_SHARE_RENEWAL] = { "share.renew.acknowledge.enable", "true", 0, 0, { "false", "true" } },
        [CONFIG_SHARE_SESSION] = { "share.session.timeout.ms", "45000", 1, INT32_MAX, {} },
};
/* clang-format on */

static_assert(GROUP_TRIES_DEFAULT == 5 && GROUP_LEASE_MS_DEFAULT == 30000,
              "the table repeats them");

/* ---- Values ---- */

enum group_config_key group_config_find_key(const char *key) {
        enum group_config_key k = 0;

        while (k < _GROUP_CONFIG_KEY_MAX && !streq(group_config_types[k].key, key))
                k++;
        return k;
}

/* If *@s begins with a number and the letter @unit, skips them and adds their milliseconds to *@sum. */
static void take_part(const char **s, char unit, int64_t unit_ms, int64_t *sum) {
        const size_t n = strspn(*s, "0123456789");
        const char *end = *s + n;
        int64_t whole = 0, fraction = 0;

        if (n == 0 || n > DURATION_DIGITS_MAX)
                return;
        for (size_t i = 0; i < n; i++)
                whole = 10 * whole + ((*s)[i] - '0');
        if (unit == 's' && *end == '.')
                for (int64_t scale = 100; *++end >= '0' && *end <= '9'; scale /= 10)
                        fraction += scale * (*end - '0');
        if ((*end | 0x20) != unit)
                return;
        *sum += whole * unit_ms + fraction;
        *s = end + 1;
}

/* The ISO 8601 form PnDTnHnMn.nS, in either case. */
static bool parse_period(const char *s, int64_t *ret_ms) {
        const char *start;

        *ret_ms = 0;
        if ((*s | 0x20) != 'p')
                return false;
        start = ++s;
        take_part(&s, 'd', 86400000, ret_ms);
        if ((*s | 0x20) == 't') {
                start = ++s;
                take_part(&s, 'h', 3600000, ret_ms);
                take_part(&s, 'm', 60000, ret_ms);
                take_part(&s, 's', 1000, ret_ms);
        }
        return s > start && !*s;
}

bool group_config_parse(enum group_config_key key, const char *text, int64_t *ret) {
        const struct group_config_type *t = group_config_types + key;

        if (strlen(text) > GROUP_CONFIG_TEXT_MAX)
                return false;
        if (t->max > 0)
                return parse_int64(text, ret) >= 0 && *ret >= t->min && *ret <= t->max;
        if (key == CONFIG_SHARE_START && strncmp(text, BY_DURATION, strlen(BY_DURATION)) == 0)
                return parse_period(text + strlen(BY_DURATION), ret);
        *ret = t->min + streq(text, t->words[1]);
        return streq(text, t->words[*ret - t->min]);
}

/* ---- The state ---- */

static int config_compare(const void *key, const struct map_node *n) {
        const struct group_config *a = key, *b = CONTAINER_OF(n, struct group_config, by_key);

        return strcmp(a->group, b->group) ?: strcmp(a->key, b->key);
}

static struct group_config *config_free(struct group_config *c) {
        if (!c)
                return NULL;
        mem_free(c->group);
        mem_free(c->key);
        mem_free(c->value);
        return mem_free(c);
}
DEFINE_CLEANUP(struct group_config *, config_free)

static void config_remove(struct map *configs, struct map_node *n) {
        map_remove(configs, n);
        config_free(CONTAINER_OF(n, struct group_config, by_key));
}

void group_configs_init(struct map *configs) {
        map_init(configs, config_compare);
}

void group_configs_done(struct map *configs) {
        MAP_FOREACH(configs, n)
                config_remove(configs, n);
}

const char *group_config_text(const struct state *s, const char *group, enum group_config_key key) {
        const struct group_config wanted = { .group = (char *) group,
                                             .key = (char *) group_config_types[key].key };
        const struct map_node *n = map_find(&s->group_configs, &wanted);
        const char *text = n ? CONTAINER_OF(n, struct group_config, by_key)->value : NULL;
        int64_t number;

        return text && group_config_parse(key, text, &number) ? text : NULL;
}

uint64_t group_config_version(const struct state *s, const char *group) {
        uint32_t crc = 0;

        for (enum group_config_key k = 0; k < _GROUP_CONFIG_KEY_MAX; k++) {
                const char *key = group_config_types[k].key, *text = group_config_text(s, group, k);

                if (text)
                        crc = crc32c(crc32c(crc, key, strlen(key) + 1), text, strlen(text) + 1);
        }
        return (uint64_t) crc + 1;
}

int64_t group_config_number(const struct state *s, const char *group, enum group_config_key key) {
        int64_t number = 0;

        (void) group_config_parse(
                key, group_config_text(s, group, key) ?: group_config_types[key].fallback, &number);
        return number;
}

static void
write_strings(struct byte_writer *w, const char *group, const char *key, const char *value) {
        byte_writer_string(w, group);
        byte_writer_string(w, key);
        byte_writer_string(w, value);
}

void group_config_write(struct byte_writer *w,
                        const char *group,
                        const char *key,
                        const char *value) {
        byte_writer_u8(w, ADMIN_GROUP_CONFIG);
        write_strings(w, group, key, value);
}

int group_config_set(struct state *s, const char *group, const char *key, const char *value) {
        const struct group_config wanted = { .group = (char *) group, .key = (char *) key };
        struct map_node *old = map_find(&s->group_configs, &wanted);
        _cleanup_(config_freep) struct group_config *c = NULL;

        if (value[0]) {
                c = new0(struct group_config, 1);
                if (!c)
                        return -ENOMEM;
                c->group = mem_strdup(group);
                c->key = mem_strdup(key);
                c->value = mem_strdup(value);
                if (!c->group || !c->key || !c->value)
                        return -ENOMEM;
        }
        if (old)
                config_remove(&s->group_configs, old);
        if (c)
                (void) map_insert(&s->group_configs, c, &c->by_key, NULL);
        TAKE_PTR(c);
        return 0;
}

int group_config_apply(struct state *s, struct operation *op) {
        const int r = group_config_set(s, op->group, op->name, op->text);

        s->n_group_config_changes++;
        slots_on_config(s, op->group, op->name);
        return r;
}

bool group_configs_are_used(const struct state *s) {
        return s->group_configs.n_nodes > 0;
}

void group_configs_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->group_configs.n_nodes);
        MAP_FOREACH(&s->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);

                write_strings(w, c->group, c->key, c->value);
        }
}

int group_configs_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        int r = 0;

        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = operation_restore(s, admin_operations.rows + ADMIN_GROUP_CONFIG, b);
        return r < 0 ? r : s->group_configs.n_nodes == n ? 0 : -EBADMSG;
}
