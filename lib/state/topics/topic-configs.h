/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The configs that Kafka clients have set on a topic, kept as text so that they read back as they were set.
 * The broker acts only on the topic's settings (state/topics/policy.h), which the Kafka front end derives from
 * them. The text has one line "name=value\n" for each config, in printable ASCII. The attributes of an
 * SQS queue (base/queue-config.h) are lines of the same text.
 *
 *  I1  A change to a setting removes the configs that it may contradict.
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

/* ---- For the rest of lib/state ---- */

/* The checkpoint section, which drmq-log(5) describes. It also has the settings that need
 * FEATURE_LEVEL_TOPIC_CONFIGS. */
bool topic_configs_are_used(const struct state *s);
void topic_configs_encode(const struct state *s, struct byte_writer *w);
int topic_configs_decode(struct state *s, struct byte_reader *b);
