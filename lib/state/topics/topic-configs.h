/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The configs that Kafka clients have set on a topic, kept as text so that they read back as they were set.
 * The broker acts only on the topic's settings (state/topics/policy.h), which the Kafka front end derives from
 * them. The text has one line "name=value\n" for each config, in printable ASCII. The attributes of an
 * SQS queue (base/queue-config.h) are lines of the same text.
 *
 *  I1  A change to a setting removes the configs that it may contradict.
 *  I2  No change makes the configs disagree with the settings, unless a mirror copies them. Versions before 0.7.0 did,
 *      after two simultaneous changes. If that concerns deletion, the topic's settings delete nothing until it is repaired.
 *
 * This is an operation of state/topics/policy.h:
 *     configs      name, text   (shard 0)
 */

#include "base/queue-config.h"
#include "state/topics/policy.h"

#define CONFIG_TEXT_MAX 4096u /* of Kafka's configs */
#define CONFIG_ALL_MAX (CONFIG_TEXT_MAX + QUEUE_TEXT_MAX)

/* The settings of a topic and its configs, while they are being changed. */
struct topic_draft {
        struct policy policy;
        bool was_tiered; /* as in struct topic_policy */
        char configs[CONFIG_ALL_MAX + 1];
};

/* @t is NULL for a new topic. */
void topic_draft_init(struct topic_draft *d, const struct topic *t);
/* Writes the operations that give the topic @name the draft. @t: as above. */
void topic_draft_write(struct byte_writer *w,
                       const char *name,
                       const struct topic *t,
                       const struct topic_draft *d);

/* Kafka's name for a setting. */
const char *policy_config_name(enum policy_setting tag);

/* Applies "name=value", or removes the config if @change is only a name.
 * Return: 0; -EINVAL; -E2BIG. */
int config_text_change(char text[static CONFIG_ALL_MAX + 1], const char *change);
/* I1 */
void config_text_forget(char text[static CONFIG_ALL_MAX + 1], enum policy_setting tag);

/* A checksum of all that a change of the topic may be computed from. It is not 0. */
uint64_t topic_version(const struct topic *t);

/* I2. Returns a bit for each setting that must be given again, or 0 if the configs agree with the settings. */
unsigned topic_disputed_settings(const struct topic *t);
/* Whether one of these settings is a rule for deleting messages. */
bool settings_concern_deletion(unsigned tags);
/* I2: the settings that the topic's partitions follow. */
struct policy topic_enforced_policy(const struct topic *t);

/* ---- For the rest of lib/state ---- */

/* Call it whenever the settings or the configs have changed. */
void topic_compare_configs(struct topic *t);

/* The checkpoint section, which drmq-log(5) describes. It also has the settings that need
 * feature level 8. */
bool topic_configs_are_used(const struct state *s);
void topic_configs_encode(const struct state *s, struct byte_writer *w);
int topic_configs_decode(struct state *s, struct byte_reader *b);
