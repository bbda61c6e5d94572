/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Topic settings, and the record of which messages they have deleted. Shard 0 stores the settings of each
 * topic. The leader of every other shard copies them into its own log and logs what they delete, so that
 * all replicas stop serving a message at the same entry. The cleaner frees the bytes later, and relies
 * only on state_batch_fate().
 *
 *  I1  Nothing here is stored before the first ADMIN_POLICY operation in the shard's log, which requires
 *      feature level 6.
 *  I2  A deleted message never comes back: first offsets and dead ranges only grow. The expiry horizon
 *      moves back only for a new batch that would be below it, so that a leader whose clock was once far
 *      ahead cannot delete the messages that are sent afterwards.
 *  I3  The dead ranges of a partition are sorted, do not touch each other, and lie strictly above its
 *      first offset and below its next offset.
 *  I4  POLICY_OP_ACKED deletes a message only if, when the entry is applied, the partition has a group or
 *      a committed offset, and all of them are done with the message. At least one has not skipped it
 *      (state/groups/positions/starts.h). A partition with replacements needs no reader to delete its cancelled jobs.
 *  I5  ADMIN_LOG_START, which enforces log.max_bytes and log.max_age, skips partitions that have a policy.
 *
 * ADMIN_POLICY is followed by a kind, u8 (enum policy_op), and then:
 *     enable      nothing
 *     topic       name, settings   (shard 0)
 *     partition   partition id, settings
 *     trim        partition id, first offset, bytes appended below that offset (0: unknown)
 *     purge       partition id, first offset
 *     forget      partition id: the ids and error texts of its purged jobs
 *     acked       partition id, number of ranges, for each its first offset and its length
 *     finished    like acked, but it allows more ranges, and may drop their job marks (JOB_MARKS_SPARE) and delays
 *     expire      horizon ms
 *     keep expiry nothing
 * The operations of key compaction are in state/topics/horizons.h, and that for Kafka configs in state/topics/topic-configs.h.
 * Settings are a count, then a tag (enum policy_setting) and a value for each setting that is not 0.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/time.h"
#include "state/groups/positions/backlog.h"
#include "state/topics/horizons.h"

#define FEATURE_LEVEL_FORGET 15u
#define RETENTION_FOREVER ((uint64_t) INT64_MAX)
#define TOMBSTONE_RETENTION_MS_DEFAULT (UINT64_C(24) * 60 * 60 * 1000)
/* Of a partition, for POLICY_OP_ACKED and for POLICY_OP_FINISHED. */
#define DEAD_RANGES_MAX 1024u
#define FINISHED_RANGES_MAX 131072u
#define SIZE_MARKS_MAX 64u
#define EXPIRY_TIMES_MAX 1024u

struct entry_slice;
struct partition;
struct state;
struct topic;

enum policy_op {
        POLICY_OP_ENABLE = 1,
        POLICY_OP_TOPIC = 2,
        POLICY_OP_PARTITION = 3,
        POLICY_OP_TRIM = 4,
        POLICY_OP_PURGE = 5,
        POLICY_OP_ACKED = 6,
        POLICY_OP_EXPIRE = 7,
        POLICY_OP_COMPACT = 8,
        POLICY_OP_COMPACTED = 9,
        POLICY_OP_TOMBSTONES = 10,
        POLICY_OP_REMOVED = 11,
        POLICY_OP_CONFIGS = 12,
        POLICY_OP_AGED = 13,
        POLICY_OP_COMPACT_ONE = 14,
        POLICY_OP_FINISHED = 88,
        POLICY_OP_KEEP_EXPIRY = 153,
        POLICY_OP_FORGET = 210,
        POLICY_OP_KEEP_ENDS = 214,
};

enum cleanup {
        CLEANUP_DELETE = 0,
        CLEANUP_COMPACT = 1,
        CLEANUP_ACKED = 2,
};

enum timestamp_type {
        TIMESTAMPS_CREATE = 0, /* as the producer has set them */
        TIMESTAMPS_APPEND = 1,
};

/* These numbers are stored. A new setting takes the next one and needs a new feature level. */
enum policy_setting {
        POLICY_RETENTION_MS = 0,    /* by append time; may be RETENTION_FOREVER */
        POLICY_RETENTION_BYTES = 1, /* per partition */
        POLICY_CLEANUP = 2,         /* enum cleanup */
        POLICY_TOMBSTONE_MS = 3,    /* 0: TOMBSTONE_RETENTION_MS_DEFAULT */
        POLICY_MIN_LAG_MS = 4,      /* compaction leaves younger messages alone */
        POLICY_MAX_LAG_MS = 5,      /* compaction starts for messages of this age */
        POLICY_MESSAGE_BYTES = 6,
        POLICY_TIMESTAMPS = 7, /* enum timestamp_type */
        POLICY_BEFORE_MS = 8,  /* how far a timestamp may be before the leader's time */
        POLICY_AFTER_MS = 9,
        POLICY_LOCAL_RETENTION_MS =
                10,            /* enables tiering (state/topics/cold.h); may be RETENTION_FOREVER */
        POLICY_MAX_BYTES = 11, /* per partition: senders are rejected at this size */
        POLICY_SHARED_IDS = 12, /* 1: all senders have the same de-duplication ids */
        _POLICY_SETTING_MAX,
};

/* The settings from this one on need feature level 8. */
#define POLICY_FIRST_EXTENDED POLICY_MIN_LAG_MS

struct policy {
        uint64_t values[_POLICY_SETTING_MAX]; /* 0: not set; at most INT64_MAX */
};

/* The offsets from first up to, but not including, end. */
struct offset_range {
        uint64_t first, end;
};

/* Part of struct topic, in shard 0. */
struct topic_policy {
        struct policy policy;
        bool was_tiered;       /* now or earlier, so it may have cold data */
        char *configs;         /* state/topics/topic-configs.h; NULL: none */
        struct list by_change; /* policies.topics; not stored */
        uint64_t change;       /* policies.n_changes at the last change; not stored */
        /* For topic_disputed_settings(); not stored. */
        unsigned disagreeing_settings;
        bool lacks_cleanup_config;
};

/* Part of struct partition, on the partition's own shard. */
struct partition_policy {
        struct policy policy;
        uint64_t purge_offset; /* the bytes below it must leave the disk within log.clean_within */
        struct offset_range *dead; /* I3 */
        size_t n_dead, n_dead_allocated;
        uint64_t first_bytes;    /* appended below the first offset; may be an estimate */
        struct size_mark *marks; /* ascending, above the first offset */
        size_t n_marks, n_marks_allocated;
        struct horizons horizons;

        /* Not stored. */
        uint64_t exempt_bytes; /* its share of policies.exempt_bytes */
        struct list touched;   /* policies.touched */
        struct expiring expiring;
};

/* Part of struct state. */
struct policies {
        bool is_enabled;           /* I1 */
        bool keeps_expiry;         /* state/groups/positions/backlog.h */
        bool keeps_ends;           /* implies keeps_expiry */
        int64_t expiry_horizon_ms; /* batches that expire at or before this time are deleted */
        int64_t *expiry_times; /* ascending and rounded up: when more batches will have expired */
        size_t n_expiry_times, n_expiry_times_allocated;
        uint64_t compact_index; /* the last entry that moved a compaction horizon; 0: none has */

        /* Not stored. */
        uint64_t exempt_bytes;      /* live bytes of the partitions that have a policy */
        uint64_t n_exempt;          /* number of those partitions */
        uint64_t n_deletions;       /* grows with each operation that deletes messages */
        uint64_t n_erasures;        /* grows with each purge and each dropped partition */
        /* The last entry that erased data of which other entries may have copies. */
        uint64_t erased_index;
        uint64_t compact_all_index; /* the last POLICY_OP_COMPACT */
        uint64_t n_changes;         /* grows with each change to a topic that has or had a policy */
        uint64_t n_horizon_changes; /* grows with each operation that may concern compaction */
        uint64_t n_uncompacted;     /* grows when a partition stops being compacted */
        bool has_queues;            /* a topic has or had SQS attributes or a declared group */
        struct list topics;         /* those topics, the most recently changed last */
        struct list touched; /* partitions that changed since the leader last took them from here */
};

/* ---- Settings ---- */

/* Whether this is a policy, which exempts the topic from log.max_bytes and log.max_age. */
bool policy_is_set(const struct policy *p);
/* Returns the maximum age of a topic's messages, or 0 for none. @max_age_usec: log.max_age. */
uint64_t policy_retention_ms(const struct policy *p, usec_t max_age_usec);
bool policy_is_tiered(const struct policy *p);
/* Whether it has a setting from POLICY_FIRST_EXTENDED on. */
bool policy_is_extended(const struct policy *p);
bool policy_equal(const struct policy *a, const struct policy *b);
void policy_encode(const struct policy *p, struct byte_writer *w);
/* Return: 0; -EBADMSG. */
int policy_decode(struct byte_reader *b, struct policy *ret);

/* ---- What is deleted ---- */

enum batch_fate {
        BATCH_LIVE, /* at least one of its messages may still be served */
        BATCH_DEAD, /* its bytes can go when that is convenient */
        BATCH_ERASE, /* purged, or its topic was deleted: its bytes must go within log.clean_within */
};

/* Returns the fate of a batch that holds the offsets @first to @last, and whose entry @s has applied. The
 * bytes of a batch may be removed once it has been dead. Outcomes (PARTITION_OUTCOMES) are dead, because only a replay needs them.
 * @expires_at_ms: 0 if the batch never expires, or to ask about a whole range of batches. */
enum batch_fate state_batch_fate(const struct state *s,
                                 uint64_t partition_id,
                                 uint64_t first,
                                 uint64_t last,
                                 int64_t expires_at_ms);

/* Returns the first dead range that ends after @offset, or NULL. */
const struct offset_range *partition_dead_from(const struct partition *p, uint64_t offset);
/* Returns the first offset from @offset on that is neither below the first offset nor in a dead range. */
uint64_t partition_next_live(const struct partition *p, uint64_t offset);
/* Returns the minimum length of a dead range that touches no other. It grows as the table fills, so that
 * small ranges cannot crowd out large ones. */
uint64_t dead_length_min(enum policy_op op, size_t n_ranges);

/* Finds the first range from @offset on that all groups and committed offsets of the partition are done
 * with. Returns false if there is none, or if the partition has neither. */
bool partition_next_acked(const struct state *s,
                          const struct partition *p,
                          uint64_t offset,
                          struct offset_range *ret);

/* These count messages that have expired as live, and superseded ones until the leader has logged their
 * removal. The bytes are exact until something is deleted; after that, they are interpolated between the
 * size marks. */
uint64_t partition_live_messages(const struct partition *p);
uint64_t partition_live_bytes(const struct state *s, const struct partition *p);

/* Returns the bytes appended below @offset, which is not below the first offset. It interpolates too. */
uint64_t partition_bytes_below(const struct partition *p, uint64_t offset);

/* ---- Operations ---- */

void policy_write_enable(struct byte_writer *w);
void policy_write_keep_expiry(struct byte_writer *w);
void policy_write_keep_ends(struct byte_writer *w);
void policy_write_topic(struct byte_writer *w, const char *name, const struct policy *p);
void policy_write_partition(struct byte_writer *w, uint64_t id, const struct policy *p);
void policy_write_trim(struct byte_writer *w, uint64_t id, uint64_t offset, uint64_t n_bytes);
void policy_write_purge(struct byte_writer *w, uint64_t id, uint64_t offset);
/* Writes the operation that removes the ids and error texts of a partition's purged jobs. Call it
 * after writing the purge. It writes nothing below FEATURE_LEVEL_FORGET. */
void policy_write_forget(struct byte_writer *w, const struct state *metadata, uint64_t id);
/* @op: POLICY_OP_ACKED or POLICY_OP_FINISHED. */
void policy_write_acked(struct byte_writer *w,
                        enum policy_op op,
                        uint64_t id,
                        const struct offset_range *r,
                        size_t n);
void policy_write_expire(struct byte_writer *w, int64_t horizon_ms);

/* ---- For the rest of lib/state ---- */

void policies_init(struct policies *ps);
void policies_done(struct policies *ps);
/* These return 0, -EBADMSG or -ENOMEM. */
int policies_on_batch(struct state *s, struct partition *p, const struct entry_slice *slice);
/* Raises the first offset. @n_bytes: as in POLICY_OP_TRIM. */
int partition_trim(struct state *s, struct partition *p, uint64_t offset, uint64_t n_bytes);
/* Notes a change that may allow the leader to delete more. @p may be NULL. */
void policies_touch(struct state *s, struct partition *p);
void policies_on_partition_gone(struct state *s, struct partition *p);
/* A topic was created or has more partitions. */
void policies_on_topic(struct state *s, struct topic *t, bool is_new);
void policies_set_topic(struct state *s, struct topic *t, const struct policy *p);
/* Updates policies.exempt_bytes. */
void partition_recount(struct state *s, struct partition *p);

/* The checkpoint section, which drmq-log(5) describes. */
bool policies_are_used(const struct state *s);
void policies_encode(const struct state *s, struct byte_writer *w);
int policies_decode(struct state *s, struct byte_reader *b);
/* The section of the dead ranges after the first DEAD_RANGES_MAX, so that an older program reports a newer format. */
bool extra_ranges_are_used(const struct state *s);
void extra_ranges_encode(const struct state *s, struct byte_writer *w);
int extra_ranges_decode(struct state *s, struct byte_reader *b);
