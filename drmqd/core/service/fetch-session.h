/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A fetch session keeps a reader's partitions between its fetches, and watches them. A fetch then visits only
 * the partitions that have changed. Native readers, group members and Kafka clients all use it.
 *
 *  I1  Each entry is pending, or watched, or both. A fetch watches an entry before it reads it, and makes it
 *      pending again unless it found nothing.
 *  I2  Permissions are checked when a request names a partition. A session therefore serves only its own
 *      connection, and ends when the identity, the users or the rules change.
 *  I3  A session ends when this node's role in one of its shards changes. Rare changes that wake no watch are
 *      found by a sweep of all entries every few seconds.
 *  I4  A session is only a cache: the client of a lost one names all its partitions again. Sessions have a
 *      memory limit, and one user gets at most half of what the others leave.
 */

#include "drmqd/core/conn/request.h"

struct fetch_entry {
        struct map_node by_id;
        struct list link; /* pending, loaded, or neither */
        struct watch watch;
        struct fetch_session *session;
        uint64_t partition_id;
        uint64_t position; /* the offset; for a member, the group's id */
        uint64_t reported; /* 1 + the sum of the offsets in the last response; 0: none yet */
        uint32_t max_bytes;
        int32_t kafka_max_bytes;
};

struct fetch_session {
        uint32_t id;
        uint64_t member; /* 0: it reads by offsets */
        int32_t kafka_epoch;
        struct list pending;
        struct list loaded; /* the entries of the current fetch */
        struct shard_set shards;
        /* The current fetch, or NULL. It is notified when an entry becomes pending. */
        struct fetch *fetch;
        void (*on_pending)(struct fetch *f);

        /* The rest is private. */
        struct broker *broker;
        struct map_node by_id;
        struct map entries;
        size_t n_entries_max;
        uint64_t conn_serial, access_stamp, shards_stamp;
        char user[USER_NAME_MAX + 1];
        struct io_timer expiry;
        usec_t sweep_usec;
};

void fetch_sessions_init(struct broker *b);
void fetch_sessions_done(struct broker *b);

/* Returns NULL if there is no room for @n partitions (I4). */
struct fetch_session *fetch_session_new(struct conn *c, uint64_t member, size_t n);
struct fetch_session *fetch_session_free(struct fetch_session *x);
/* Returns NULL if the connection has no such session, or if that is in use or has ended. */
struct fetch_session *fetch_session_find(struct conn *c, uint32_t id);
/* Ends the current fetch. Returns NULL if it has freed the session too. */
struct fetch_session *fetch_session_release(struct fetch_session *x);

struct fetch_entry *fetch_session_entry(const struct fetch_session *x, uint64_t partition_id);
/* Adds or updates a partition, or removes it if @position is FETCH_FORGET. Returns false if there is no room. */
bool fetch_session_put(struct fetch_session *x,
                       uint64_t partition_id,
                       uint64_t position,
                       uint32_t max_bytes);
/* Moves the pending entries to the loaded ones, and returns how many are loaded. */
size_t fetch_session_load(struct fetch_session *x);
/* Makes the entry the last pending one. */
void fetch_entry_set_pending(struct fetch_entry *e);
/* Moves @e to the front of its session's pending entries. */
void fetch_entry_set_first(struct fetch_entry *e);
