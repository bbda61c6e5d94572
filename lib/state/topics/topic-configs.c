/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/topic-configs.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/settings.h"
#include "base/text/parse.h"
#include "state/operation.h"
#include "state/topics/topic-config-table.h"

static_assert(_POLICY_SETTING_MAX == TOPIC_SETTINGS, "each setting needs a row in base/settings.c");

const char *policy_config_name(enum policy_setting tag) {
        return topic_setting_def(tag)->kafka;
}

/* ---- The text ---- */

static const char *find_line(const char *text, const char *name, size_t n) {
        for (; text && text[0]; text = strchr(text, '\n') + 1)
                if (strncmp(text, name, n) == 0 && text[n] == '=')
                        return text;
        return NULL;
}

static bool is_queue_line(const char *line) {
        return strncmp(line, QUEUE_PREFIX, strlen(QUEUE_PREFIX)) == 0;
}

/* Kafka's configs and the attributes of a queue each have a limit of their own. */
static bool has_room(const char *text, const char *line) {
        size_t size = strlen(line) + 1;

        if (size > CONFIG_ALL_MAX - strlen(text))
                return false;
        for (size_t n; text[0]; text += n) {
                n = strcspn(text, "\n") + 1;
                size += is_queue_line(text) == is_queue_line(line) ? n : 0;
        }
        return size <= (is_queue_line(line) ? QUEUE_TEXT_MAX : CONFIG_TEXT_MAX);
}

static bool line_is_valid(const char *line, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (line[i] < ' ' || line[i] > '~')
                        return false;
        return n > 0 && line[0] != '=';
}

static bool text_is_valid(const char *text) {
        for (size_t n; text[0]; text += n + 1) {
                n = strcspn(text, "\n");
                if (!text[n] || !line_is_valid(text, n) || !memchr(text, '=', n))
                        return false;
        }
        return true;
}

int config_text_change(char text[static CONFIG_ALL_MAX + 1], const char *change) {
        const size_t n = strlen(change), n_name = strcspn(change, "=");
        char *line;

        if (!line_is_valid(change, n))
                return -EINVAL;
        line = (char *) find_line(text, change, n_name);
        if (line) {
                const char *rest = strchr(line, '\n') + 1;

                memmove(line, rest, strlen(rest) + 1);
        }
        if (n_name == n)
                return 0;

        if (!has_room(text, change))
                return -E2BIG;
        line = text + queue_tags_offset(text);
        memmove(line + n + 1, line, strlen(line) + 1);
        memcpy(line, change, n + 1);
        line[n] = '\n';
        return 0;
}

void config_text_forget(char text[static CONFIG_ALL_MAX + 1], enum policy_setting tag) {
        for (enum policy_setting i = 0; i < _POLICY_SETTING_MAX; i++)
                if (i == tag || (topic_setting_def(i)->flags & topic_setting_def(tag)->flags &
                                 SETTING_DELETION))
                        (void) config_text_change(text, policy_config_name(i));
        if (tag == POLICY_LOCAL_RETENTION_MS)
                (void) config_text_change(text, "remote.storage.enable");
}

/* ---- Operations ---- */

static const char *configs_of(const struct topic *t) {
        return t && t->policy.configs ? t->policy.configs : "";
}

void topic_draft_init(struct topic_draft *d, const struct topic *t) {
        d->policy = t ? t->policy.policy : (struct policy){};
        d->was_tiered = t && t->policy.was_tiered;
        (void) snprintf(d->configs, sizeof(d->configs), "%s", configs_of(t));
}

void topic_draft_write(struct byte_writer *w,
                       const char *name,
                       const struct topic *t,
                       const struct topic_draft *d) {
        if (!policy_equal(&d->policy, t ? &t->policy.policy : &(struct policy){}))
                policy_write_topic(w, name, &d->policy);
        if (streq(d->configs, configs_of(t)))
                return;
        byte_writer_u8(w, ADMIN_POLICY);
        byte_writer_u8(w, POLICY_OP_CONFIGS);
        byte_writer_string(w, name);
        byte_writer_string(w, d->configs);
}

int topic_configs_apply(struct state *s, struct operation *op) {
        struct topic *t = state_topic(s, op->name);
        const bool was_disputed = t && topic_disputed_settings(t) != 0;

        if (!t || !text_is_valid(op->text))
                return -EBADMSG;
        if (queue_state_of(op->text) != QUEUE_UNMARKED ||
            config_text_find(op->text, DECLARED_GROUP)) {
                s->policies.has_queues = true;
                s->n_group_config_changes++;
        }
        mem_free(t->policy.configs);
        t->policy.configs = op->text[0] ? TAKE_PTR(op->text) : NULL;
        topic_compare_configs(t);
        /* I2: the enforced settings may have changed. */
        if (was_disputed || topic_disputed_settings(t) != 0)
                policies_set_topic(s, t, &t->policy.policy);
        return 0;
}

static int read_text(struct state *s, struct byte_reader *b, struct topic *t) {
        struct operation op = { .name = t->name, .text = byte_reader_string(b, CONFIG_ALL_MAX) };
        const int r = byte_reader_result(b) ?: topic_configs_apply(s, &op);

        mem_free(op.text);
        return r;
}

/* Nodes of different byte orders must agree on it. */
static uint32_t checksum_number(uint32_t crc, uint64_t number) {
        uint8_t bytes[sizeof(number)];

        le64_store(bytes, number);
        return crc32c(crc, bytes, sizeof(bytes));
}

uint64_t topic_version(const struct topic *t) {
        uint32_t crc = checksum_number(0, t->n_partitions);

        /* Settings that are not set are left out, because an older node knows fewer of them. */
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++)
                if (t->policy.policy.values[tag] != 0)
                        crc = checksum_number(checksum_number(crc, tag),
                                              t->policy.policy.values[tag]);
        crc = crc32c(crc, configs_of(t), strlen(configs_of(t)));
        return (t->partitions[0]->id << 32 | crc) ?: 1;
}

/* ---- Configs that disagree with the settings (I2) ---- */

static unsigned deletion_settings(void) {
        unsigned tags = 0;

        SETTING_FOREACH(d, topic_setting_defs)
                if (d->flags & SETTING_DELETION)
                        tags |= 1u << d->key;
        return tags;
}

bool settings_concern_deletion(unsigned tags) {
        return tags & deletion_settings();
}

/* A Kafka client that gives a compacted topic a retention always stores the cleanup policy too. Without it, the
 * retention was meant for a topic that was not compacted. */
static bool lacks_cleanup_config(const char *configs, const struct policy *p) {
        if (p->values[POLICY_CLEANUP] != CLEANUP_COMPACT ||
            config_text_find(configs, policy_config_name(POLICY_CLEANUP)))
                return false;
        for (enum policy_setting tag = POLICY_RETENTION_MS; tag <= POLICY_RETENTION_BYTES; tag++)
                if (p->values[tag] != 0 && p->values[tag] != RETENTION_FOREVER &&
                    config_text_find(configs, policy_config_name(tag)))
                        return true;
        return false;
}

static void compare_configs(const char *configs, struct topic_policy *tp) {
        tp->disagreeing_settings =
                configs[0] ? config_disagreeing_settings(configs, &tp->policy) : 0;
        tp->lacks_cleanup_config = lacks_cleanup_config(configs, &tp->policy);
}

void topic_compare_configs(struct topic *t) {
        compare_configs(configs_of(t), &t->policy);
}

unsigned topic_disputed_settings(const struct topic *t) {
        const struct topic_policy *tp = &t->policy;
        unsigned tags = tp->disagreeing_settings;

        /* The cleanup policy of a mirror may be the default of its source, which has no config. */
        if (tp->lacks_cleanup_config && !t->mirror)
                tags |= 1u << POLICY_CLEANUP;
        if (!settings_concern_deletion(tags))
                return tags;
        /* A change to one of these ends the dispute (I1), so the others must not take effect unnoticed. */
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++)
                if (tp->policy.values[tag] != 0)
                        tags |= deletion_settings() & 1u << tag;
        return tags;
}

struct policy topic_enforced_policy(const struct topic *t) {
        struct policy p = t->policy.policy;

        if (!settings_concern_deletion(topic_disputed_settings(t)))
                return p;
        SETTING_FOREACH(d, topic_setting_defs)
                if (d->flags & SETTING_DELETION)
                        p.values[d->key] = 0;
        p.values[POLICY_RETENTION_MS] = RETENTION_FOREVER;
        return p;
}

/* ---- The checkpoint section ---- */

bool topic_configs_are_used(const struct state *s) {
        MAP_FOREACH(&s->topics, n) {
                const struct topic_policy *tp = &CONTAINER_OF(n, struct topic, by_name)->policy;

                if (tp->configs || policy_is_extended(&tp->policy))
                        return true;
        }
        MAP_FOREACH(&s->partitions, n)
                if (policy_is_extended(&CONTAINER_OF(n, struct partition, by_id)->policy.policy))
                        return true;
        return false;
}

void topic_configs_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->topics, n) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                policy_encode(&t->policy.policy, w);
                byte_writer_string(w, configs_of(t));
        }
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                policy_encode(&p->policy.policy, w);
                if (partition_min_lag_ms(p) > 0)
                        horizons_encode_lag(p, w);
        }
}

/* Adds the extended settings to those that the policies' section has given @p. */
static int extend_policy(struct byte_reader *b, struct policy *p) {
        struct policy all;

        if (policy_decode(b, &all) < 0 ||
            memcmp(all.values, p->values, POLICY_FIRST_EXTENDED * sizeof(p->values[0])) != 0)
                return -EBADMSG;
        *p = all;
        return 0;
}

int topic_configs_decode(struct state *s, struct byte_reader *b) {
        int r = s->policies.is_enabled ? 0 : -EBADMSG;

        for (struct map_node *n = map_first(&s->topics); r >= 0 && n; n = map_next(n)) {
                struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                r = extend_policy(b, &t->policy.policy) ?: read_text(s, b, t);
                if (policy_is_extended(&t->policy.policy))
                        policies_set_topic(s, t, &t->policy.policy);
        }
        for (struct map_node *n = map_first(&s->partitions); r >= 0 && n; n = map_next(n)) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                /* Tiering alone makes a policy, so the partition is counted again. */
                s->policies.n_exempt -= policy_is_set(&p->policy.policy);
                r = extend_policy(b, &p->policy.policy);
                s->policies.n_exempt += policy_is_set(&p->policy.policy);
                partition_recount(s, p);
                if (r >= 0 && partition_min_lag_ms(p) > 0)
                        r = horizons_decode_lag(p, b);
        }
        return r;
}
