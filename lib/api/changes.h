/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Changes that cannot undo, or mix with, a simultaneous one. libdrmq does not export these functions.
 *
 * A change that is computed from an earlier read carries the version that was read. If the object has another version
 * by then, the call changes nothing and returns -EREMCHG, and its caller starts over with the read. Version 0 is
 * not checked.
 */

#include "drmq.h"

/* Like drmq_topic_alter() and drmq_topic_delete(). @version is from struct queue_info. @group is one to declare, or NULL. */
int client_topic_alter(drmq_client *c,
                       const char *name,
                       uint64_t version,
                       uint32_t n_partitions,
                       const char *group,
                       const struct drmq_topic_setting *settings,
                       size_t n_settings);
int client_topic_delete(drmq_client *c, const char *name, uint64_t version);
/* Fails with -EBUSY if the keys of the topic must stay in their partitions, and an alteration with these arguments would
 * move them. The message names the option of drmqctl that skips this check. */
int client_check_new_partitions(drmq_client *c,
                                const char *name,
                                uint32_t n_partitions,
                                const struct drmq_topic_setting *settings,
                                size_t n_settings);

/* Gives a schedule the definition that @update computes from the present one, and starts over by itself. The state and
 * the statistics in @old are not set. @update must not use the client. Return: as drmq_schedule_alter(), or an error
 * of @update. */
int client_schedule_update(drmq_client *c,
                           const char *name,
                           int (*update)(const struct drmq_schedule_info *old,
                                         struct drmq_schedule *ret,
                                         void *userdata),
                           void *userdata);

struct user_change {
        bool sets_role, sets_password;
        enum drmq_role role;
        const char *password;   /* NULL removes it */
        unsigned quotas;        /* a bit for each enum drmq_quota that is set */
        const uint64_t *limits; /* by enum drmq_quota; 0 removes a quota */
};

/* Makes the whole change or none of it. */
int client_user_alter(drmq_client *c, const char *user, const struct user_change *u);

/* Between these two calls, the cluster only validates the client's changes of topics, group settings, schedules, users
 * and cluster-wide settings. Each change sees the effects of those before it. Other requests fail.
 * If the trial was lost, as by a change of leader, its requests and client_trial_end() return -EREMCHG. */
int client_trial_begin(drmq_client *c);
int client_trial_end(drmq_client *c);

/* Like drmq_config_list(), but the keys whose source is "cluster" include those that the node overrides. */
int client_cluster_settings(drmq_client *c, const struct drmq_config_key **ret, size_t *ret_n);
