/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * How a cluster begins: who founded it, when, and what its first shards are. Every founder makes
 * the same first entries of each shard from it, byte for byte, so that they are committed by
 * construction:
 *
 *     index 1, term 1   membership: who votes, who learns
 *     index 2, term 1   shard 0 only: the nodes, the shards, the feature level, auth.anonymous
 *
 * A node that is alone is born in the same way.
 */

#include "base/trace.h"
#include "drmqd/core/node/config.h"
#include "log/datadir.h"
#include "state/cluster/cluster.h"

#define BIRTH_MEMBERS_MAX 32u
#define BIRTH_SHARDS 2u
/* The voters of a first shard are the founders of lowest ID that have the role for it. If none has, any
 * founder will do until such a node joins. */
#define BIRTH_VOTERS_MAX 5u
/* From this level, all founders understand a record with ANONYMOUS_ADMIN. */
#define FEATURE_LEVEL_INITIAL_ADMIN 15u

struct birth_member {
        uint64_t node_id;
        uint64_t incarnation;
        char address[NODE_ADDRESS_MAX + 1];
        struct node_labels labels;
};

struct birth_record {
        uint8_t cluster_id[16];
        int64_t time_ms; /* append time of the first entries */
        uint64_t feature_level;
        enum anonymous_access anonymous; /* ANONYMOUS_UNSET: the setting is not logged */
        size_t n_members;
        struct birth_member members[BIRTH_MEMBERS_MAX]; /* ascending by id */
};

/* Whether it can be one: members ascending, ids and incarnations not 0, addresses not empty. */
bool birth_record_is_valid(const struct birth_record *b);
const struct birth_member *
birth_record_find(const struct birth_record *b, uint64_t node_id, uint64_t incarnation);

/* The record's auth.anonymous as text, which is empty if the record does not set it. */
const char *birth_record_anonymous(const struct birth_record *b);
/* The reverse. Returns false if @text is not such a value. */
bool birth_record_parse_anonymous(struct birth_record *b, const char *text);

/**
 * birth_settle() - make the directory of a founder
 * @d: belongs to no cluster
 * @b: names this directory's node id and incarnation
 *
 * Blocks: start-up only.
 *
 * Return: 0; as datadir_settle().
 */
int birth_settle(struct datadir *d, const struct birth_record *b);

/* A shard's first entries. @body: one per entry, written to; @entries: borrow from it. Return: how
 * many entries; -ENOMEM. */
int birth_entries(const struct birth_record *b,
                  uint64_t shard,
                  struct byte_writer body[static 2],
                  struct entry entries[static 2]);
