/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The state machine of a shard: what its log means. Shard 0 knows topics, which partitions they have
 * and on which shards, and what the cluster is to look like (state/cluster/cluster.h); the other shards know
 * each partition's offsets, its producers and the positions that groups committed. Every shard knows
 * the last membership of its own that was committed. It changes by state_apply() alone, is the same
 * on every replica after the same entry, and is written as bytes at a checkpoint.
 *
 * Pure: no I/O, no clock (an entry's append time is the time). The checkpointer has a state of its
 * own and runs it in a job.
 *
 * Checkpoint body: sections one after the other, each a count and its items in the order of the
 * maps; integers as LEB128, but times, producer ids (8 bytes), sequences (4), epochs (2) and a
 * producer's count of batches (1), which are little-endian of their size; strings as length and
 * bytes. drmq-log(5) gives the same.
 *     version 3 | next partition id | log start index |
 *     index of the membership, length of its body, its body |
 *     feature level |
 *     nodes: id, incarnation (8 bytes), address, state (1 byte) |
 *     shards: number, number of replicas, number of founders (0: it is there), founded ms, token (8
 *         bytes), number of nodes, their ids in order of preference, founders: id, incarnation (8
 *         bytes) |
 *     topics: name, created ms, partitions: id, shard |
 *     partitions: id, first offset, next offset, batches, bytes, last append ms |
 *     producers, oldest first: partition id, producer id, epoch, last append ms, batches:
 *         base sequence, last sequence, base offset, append time |
 *     positions: partition id, group, offset
 * Version 4 has groups behind that (state/groups/group.h); it is written where there ever was one, so that nodes
 * of before write the same as long as none of it is used. Version 5 has settings of the cluster behind
 * groups, also where there never was one of those: key, value. It is written where there are any. Version
 * 6 has calls behind settings, also where there are none of those: 8 bytes each, the oldest first. It is
 * written where there are any.
 * Version 7 has tagged sections after the calls, which may then be empty (state/sections.h).
 * Version 2 has no membership, no feature level, no nodes and no shards: there are none; and no
 * partition's shard: it is 1. Version 1 has no log start index either: it is 0. Both are read for
 * ever, and no longer written.
 *
 * Bodies of entries:
 *     ENTRY_ADMIN   operations one after the other (state/operation-table.c), each after its enum admin_op
 *     ENTRY_GROUP   likewise: committed offsets, and operations on groups (state/groups/group.h)
 *     ENTRY_MEMBERSHIP   who votes and who learns: raft/membership.h
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "batch/batch.h"
#include "log/entry.h"
#include "state/cluster/access.h"
#include "state/cluster/cluster.h"
#include "state/cluster/targets.h"
#include "state/topics/deletions.h"
#include "state/topics/cold.h"
#include "state/groups/settings/group-config.h"
#include "state/groups/group.h"
#include "state/topics/keys.h"
#include "state/topics/mirrors.h"
#include "state/topics/moved.h"
#include "state/groups/ordered/ordered.h"
#include "state/topics/policy.h"
#include "state/groups/positions/position-metadata.h"
#include "state/groups/jobs/steps.h"
#include "state/topics/schedules.h"
#include "state/topics/source-times.h"
#include "state/transactions/transactions.h"

#define PARTITIONS_PER_TOPIC_MAX 10000u
#define PRODUCER_BATCHES 5u
#define PRODUCERS_MAX_DEFAULT 100000u
#define PRODUCER_AGE_MS_MAX (INT64_C(24) * 60 * 60 * 1000)
/* No offset is given from here on; so that offsets, counts and sums of them cannot overflow. */
#define OFFSET_MAX (UINT64_C(1) << 62)
/* Where partitions are that were made without saying it. */
#define SHARD_FIRST 1u
#define MEMBERSHIP_BYTES_MAX 4096u
/* So many calls are known to have been carried out: the last ones. */
#define CALLS_MAX 1024u
/* Of no topic: each shard's own, for outcomes that are logged together with messages (state/groups/group.h). */
#define PARTITION_OUTCOMES 0u

enum admin_op {
        ADMIN_TOPIC_CREATE = 1,
        ADMIN_TOPIC_EXTEND = 2,
        ADMIN_TOPIC_DELETE = 3,
        ADMIN_PARTITION_DROP = 4,
        ADMIN_LOG_START = 5,
        ADMIN_LOSS = 6,
        ADMIN_NODE_SET = 7,
        ADMIN_NODE_REMOVE = 8,
        ADMIN_SHARD_SET = 9,
        ADMIN_TOPIC_CREATE_ON = 10,
        ADMIN_TOPIC_EXTEND_ON = 11,
        ADMIN_FEATURE_LEVEL = 12,
        ADMIN_SETTING = 13,
        ADMIN_CALL = 14,
        ADMIN_POLICY = 15,
        ADMIN_ORDERED = 16,
        ADMIN_NODE_LABELS = 17,
        ADMIN_SHARD_CLASS = 18,
        ADMIN_ACCESS = 19,
        ADMIN_BALANCING = 20,
        ADMIN_GROUP_CONFIG = 21,
        ADMIN_TRANSACTION_SLOT = 22,
        ADMIN_SCHEDULE = 23,
        ADMIN_MIRROR = 25,
        ADMIN_COLD = 28,
        ADMIN_SPLIT = 29,
        ADMIN_TARGET = 33,
        ADMIN_GROUP_SLOTS = 35, /* state/groups/settings/group-slots.h */
        ADMIN_TOPIC_RENAME = 36,
};

struct topic {
        struct map_node by_name;
        char *name;
        int64_t created_ms;
        struct topic_partition **partitions; /* by number */
        uint32_t n_partitions;
        size_t n_allocated;
        struct topic_policy policy;
        struct mirror *mirror; /* NULL: it has never been one */
        uint64_t
                with_id; /* the first partition of the topic that it is tied to, perhaps with TIE_WHOLE; 0: none */
};

/* Shard 0's knowledge of a partition. */
struct topic_partition {
        struct map_node by_id;
        uint64_t id;
        uint32_t number;
        uint64_t shard; /* the number of the one that holds it */
        struct topic *topic;
};

/* A partition on its shard. */
struct partition {
        struct map_node by_id;
        uint64_t id;
        uint64_t first_offset; /* what is below is gone, or about to be */
        uint64_t next_offset;
        uint64_t n_batches; /* ever appended: what retention took is counted too */
        uint64_t n_bytes;   /* of them */
        uint64_t n_producers;
        int64_t last_append_ms;
        struct list hungry_groups; /* group.hungry */
        struct list keyed_groups;  /* group.keyed */
        struct partition_policy policy;
        struct partition_cold cold;
        struct priorities *priorities; /* NULL if all of its messages have level 0 */
        struct partition_transactions transactions;
        enum mirror_gate mirror_gate;
        struct source_times source_times;
        struct due_note older_due, newer_due;
        struct step_source *steps; /* NULL unless the leader runs its messages as steps */
        uint64_t forgotten_job_ms; /* I5 of state/groups/jobs/job-ids.h */
};

/* The last stable offset. Readers of committed data, and all groups, stop before it. */
static inline uint64_t partition_stable_offset(const struct partition *p) {
        const struct open_range *oldest = transaction_oldest_range(&p->transactions);

        return oldest ? MAX(oldest->first, p->first_offset) : p->next_offset;
}

/* The last batches of one producer in one partition, oldest first. A run, whose batches have consecutive sequence
 * numbers and offsets in one entry, counts as one batch. */
struct producer_window {
        int16_t epoch;
        unsigned n_batches;
        struct producer_batch {
                int32_t base_sequence;
                int32_t last_sequence;
                uint64_t base_offset;
                int64_t append_time_ms;
        } batches[PRODUCER_BATCHES];
};

struct producer {
        struct map_node by_key; /* (partition id, producer id) */
        struct list by_age;     /* state.producers_by_age, the longest silent first */
        uint64_t partition_id;
        int64_t producer_id;
        int64_t last_append_ms;
        struct producer_window window;
        bool is_idle; /* not stored; see state_count_active_producers() */
};

struct position {
        struct map_node by_key;   /* (partition id, group) */
        struct map_node by_group; /* (group, partition id) */
        uint64_t partition_id;
        char *group;
        uint64_t offset;
        char *metadata; /* NULL: none; see state/groups/positions/position-metadata.h */
        struct position_extras extras;
        bool is_mirrored;     /* a mirror has set it, and no client since */
        int64_t committed_ms; /* by a client; not stored, so it may be 0 */
        int64_t used_ms;      /* state/groups/positions/last-use.h */
        int64_t read_ms;      /* the leader's: when a standalone consumer last asked for it */
};

struct state {
        uint64_t index; /* of the last entry applied */
        uint64_t term;
        int64_t time_ms;       /* its append time */
        int64_t entry_time_ms; /* as in the entry, even if an earlier one had a later time; not stored */

        /* No replica needs the entries up to here any more, by a logged decision; 0: none was taken.
         * Each drops them when it likes. */
        uint64_t log_start_index;

        /* The last membership of this shard that is committed, as its entry's body; 0 and NULL: the
         * log has had none. */
        uint64_t membership_index;
        uint8_t *membership;
        size_t membership_bytes;

        struct cluster cluster;
        uint64_t next_partition_id;
        struct map topics;
        struct map topic_partitions;
        uint32_t n_shard_partitions[SHARD_NUMBER_MAX + 1]; /* of topic_partitions, by shard */
        struct map targets;                                /* state/cluster/targets.h */

        struct map partitions;
        struct map producers;
        struct list producers_by_age;
        struct list *last_idle_producer; /* the idle ones are at the front of that list */
        size_t n_idle_producers;
        struct map positions, positions_by_group;
        struct map starts; /* state/groups/positions/starts.h */
        size_t position_metadata_bytes;
        size_t n_position_extras;
        size_t n_producers_max;
        struct groups groups;
        struct ordered_groups ordered;
        struct keys keys;
        struct policies policies;
        struct cold cold;
        struct access access;
        struct map group_configs;
        struct schedules schedules;
        struct steps steps;
        struct transactions transactions;
        struct moved moved;
        struct outbox_record *outboxes;  /* state/cluster/outbox-reports.h; may be NULL */
        size_t n_mirrors;                /* topics that have a struct mirror */
        uint64_t n_group_config_changes; /* not stored */

        /* Numbers that clients gave to what was carried out; [n_calls % CALLS_MAX] is next. */
        uint64_t calls[CALLS_MAX];
        uint64_t n_calls;

        struct topic_deletions deletions;
};

int state_new(struct state **ret);
struct state *state_free(struct state *s);
DEFINE_CLEANUP(struct state *, state_free)

/**
 * state_apply() - what an entry means
 * @e: its index is above the last one's (a gap is what damage left out)
 *
 * Of a batch only its header is looked at: one that is damaged otherwise keeps its place.
 *
 * Return: 0; -EBADMSG the entry's body is not of its form, or a batch does not say for sure which
 * offsets it takes: nothing more can be appended behind it; -ENOMEM: the state is unusable then,
 * the process stops; -EPROTONOSUPPORT it has an operation of a newer format.
 */
int state_apply(struct state *s, const struct entry *e);

/* Whether this is the state of shard 0 at a feature level that this version lacks. A repair must not rewrite such a
 * directory, because it would drop the data that it does not know. */
static inline bool state_is_newer(const struct state *s) {
        return s->cluster.feature_level > FEATURE_LEVEL_MAX;
}

/* Whether @e is the record of an accepted loss, and of which entries. */
bool entry_is_loss(const struct entry *e, uint64_t *ret_first_index, uint64_t *ret_last_index);

/* Whether what a client asked for under that number is carried out, as far as it is remembered. 0 is no
 * number. */
bool state_has_done(const struct state *s, uint64_t call);
/* At the end of an ENTRY_ADMIN: what is before it was asked for by @call. As byte_writer_result(). */
void state_write_call(struct byte_writer *w, uint64_t call);

/* As if none had sent anything yet. Idempotency keys are forgotten too. */
void state_forget_producers(struct state *s);
/* Marks the producers that have not appended since @since_ms as idle, and counts the others. Only the leader calls
 * this, so applying an entry must not depend on the marks. */
size_t state_count_active_producers(struct state *s, int64_t since_ms);

/* The state as bytes. Return: 0 or -ENOMEM. */
int state_encode(const struct state *s, struct byte_writer *w);
/* Into a fresh state. Return: 0; -EBADMSG; -EPROTONOSUPPORT; -ENOMEM. */
int state_decode(struct state *s, const uint8_t *p, size_t n);
/* Of what state_encode() made, log_start_index alone. Return: 0; -EBADMSG; -EPROTONOSUPPORT. */
int state_decode_log_start(const uint8_t *p, size_t n, uint64_t *ret);

struct topic *state_topic(const struct state *s, const char *name);
/* Writes the operation that gives a partition of @shard a topic, where the name of its own is lost: lost.ID, or,
 * where somebody has that, lost.ID.2 … */
void state_write_lost(const struct state *s, uint64_t id, uint64_t shard, struct byte_writer *w);
struct topic_partition *state_topic_partition(const struct state *s, uint64_t id);
struct partition *state_partition(const struct state *s, uint64_t id);
/* The same, which is made where it is not there yet. Return: 0; -ENOMEM. */
int state_get_partition(struct state *s, uint64_t id, struct partition **ret);
/* Removes the partition from every kind of state. */
void state_drop_partition(struct state *s, uint64_t id);
struct producer *state_producer(const struct state *s, uint64_t partition_id, int64_t producer_id);
/* 0 and true, or false where the group has none. */
bool state_position(const struct state *s,
                    const char *group,
                    uint64_t partition_id,
                    uint64_t *ret_offset);
/* Stores an offset whose transaction commits. Return: 0; -EBADMSG; -ENOMEM. */
int state_apply_pending_position(struct state *s, const uint8_t *operations, size_t n);
/* Sets a committed offset, and clears its metadata. Return: 0; -ENOMEM. */
int state_set_position(struct state *s, const char *group, uint64_t partition_id, uint64_t offset);
/* Return: whether there was one. */
bool state_forget_position(struct state *s, const char *group, uint64_t partition_id);
/* The first struct position from there on, by partition id and group; NULL: none. */
struct map_node *
state_position_from(const struct state *s, uint64_t partition_id, const char *group);
/* Returns the group's position in the lowest partition from @partition_id on, or nullptr. */
const struct position *
state_group_position_from(const struct state *s, const char *group, uint64_t partition_id);

/* What a batch of a producer is, after the batches of @w (record-batch rules of Kafka's idempotent
 * producer, KIP-98). */
enum producer_verdict {
        PRODUCER_NEXT,      /* append it */
        PRODUCER_DUPLICATE, /* there already, at *ret_base_offset */
        PRODUCER_OUT_OF_SEQUENCE,
        PRODUCER_FENCED,
};
/* @w: NULL, nothing is known of this producer, or nothing any more: it has to begin with sequence 0. */
enum producer_verdict producer_judge(const struct producer_window *w,
                                     const struct batch_view *v,
                                     struct producer_batch *ret_duplicate);
/* Returns whether @v is a part of a run that was appended, and where that part is. */
bool producer_window_contains(const struct producer_window *w,
                              const struct batch_view *v,
                              struct producer_batch *ret);
/* Adds @v to the last batch. Returns false, and changes nothing, if it does not follow that directly. */
bool producer_window_extend(struct producer_window *w,
                            const struct batch_view *v,
                            uint64_t base_offset);
/* Notes an appended batch. */
void producer_window_add(struct producer_window *w,
                         const struct batch_view *v,
                         uint64_t base_offset,
                         int64_t append_time_ms);
