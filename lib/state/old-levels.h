/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Feature levels that only the readers of stored data distinguish, because no node serves below FEATURE_LEVEL_FLOOR.
 * tests/lint/check-levels.sh lists those readers. drmq-log(5) has the level of each operation. */

#define FEATURE_LEVEL_FIRST 1u
/* Settings of the cluster are logged. */
#define FEATURE_LEVEL_SETTINGS 3u
/* Topics have settings, and deletions are logged for each partition. */
#define FEATURE_LEVEL_POLICIES 6u
/* Users, rules and tokens are logged. */
#define FEATURE_LEVEL_ACCESS 7u
#define FEATURE_LEVEL_LIMITED_TOKENS 8u
#define FEATURE_LEVEL_SHARE_GROUPS 8u
#define FEATURE_LEVEL_ACCESS_KEYS 9u
#define FEATURE_LEVEL_ACLS 9u
#define FEATURE_LEVEL_STANDBY 9u
#define FEATURE_LEVEL_SPLITS 10u
/* A node can back up the whole cluster. */
#define FEATURE_LEVEL_BACKUP 11u
/* Leaders run the steps of chains and batches, and clients cannot write them. */
#define FEATURE_LEVEL_LEADER_STEPS 11u
#define FEATURE_LEVEL_MARKS 11u
/* Checkpoints have the times of deletions. */
#define FEATURE_LEVEL_DELETIONS 14u
