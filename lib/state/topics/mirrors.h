/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Mirrored topics. Shard 0 stores the source and the state of each. A node's replica of shard 0 may be out of date, so
 * each partition also has a *gate* in its own shard, which says who may append to it.
 *
 *  I1  A mirror appends only if the topic is MIRROR_MIRRORING and the gate is not GATE_WRITERS. Other writers append
 *      only if the topic is not a mirror or is MIRROR_PROMOTED, and the gate is not GATE_MIRROR.
 *  I2  Gates change while shard 0 allows neither: in MIRROR_PROMOTING and MIRROR_VERIFYING. The exception is the first
 *      append of a mirror, which sets a gate that is still GATE_NONE.
 *  I3  A mirror never changes a group that has members. It moves a group back only if it has set that group itself.
 *
 * ADMIN_MIRROR: topic name, id of its partition 0, expected state, expected epoch, and the new record. It has no effect
 * unless the first four match. A record is: state, epoch, label, cluster id, topic id, error.
 *
 * GROUP_OP_MIRROR is followed by a kind (u8, enum mirror_op), a partition id, and:
 *     gate        gate; GATE_NONE sets GATE_MIRROR unless there is a gate
 *     start       the new first offset
 *     position    group, offset, metadata
 *     group       group, offset, is share u8, number of finished ranges, for each its first offset and its end
 * These need feature level 9:
 *     progress    as group, then the progress (state/groups/positions/group-progress.h) with its length
 *     key         offset plus 1 (0: no result), time, hash (16 bytes), fingerprint (8 bytes), partition count
 *     time        offset, time: see state/topics/source-times.h
 */

#include "base/bytes.h"

#define MIRROR_NAME_MAX 255u
#define MIRROR_ERROR_MAX 1024u
#define MIRROR_DONE_RANGES_MAX 4096u

struct key_copy;
struct partition;
struct state;
struct topic;

/* These numbers are stored, and are those of MirrorState in drmq.proto. */
enum mirror_state {
        MIRROR_NONE = 0,
        MIRROR_MIRRORING = 1,
        MIRROR_STOPPED = 2,
        MIRROR_VERIFYING = 3,
        MIRROR_PROMOTING = 4,
        MIRROR_PROMOTED = 5,
};

enum mirror_gate {
        GATE_NONE = 0,
        GATE_MIRROR = 1,
        GATE_WRITERS = 2,
};

enum mirror_op {
        MIRROR_OP_GATE = 1,
        MIRROR_OP_START = 2,
        MIRROR_OP_POSITION = 3,
        MIRROR_OP_GROUP = 4,
        MIRROR_OP_PROGRESS = 5,
        MIRROR_OP_KEY = 6,
        MIRROR_OP_TIME = 7,
};

/* The strings are in the same allocation. */
struct mirror {
        enum mirror_state state;
        uint32_t epoch; /* grows when the topic gets another source */
        const char *label, *cluster_id, *topic_id, *error;
        int64_t changed_ms;
};

/* What a mirror asks a group to become. */
struct mirror_group {
        const char *name;
        uint64_t offset;
        bool has_leases, is_share;
        const char *metadata;    /* without leases */
        const uint64_t *done;    /* with leases: pairs of first offset and end */
        size_t n_done;           /* elements, not pairs */
        const uint8_t *progress; /* with leases; optional */
        size_t progress_bytes;
};

enum mirror_verdict {
        MIRROR_GROUP_CHANGES,
        MIRROR_GROUP_SAME,
        MIRROR_GROUP_ACTIVE,
        MIRROR_GROUP_AHEAD,
        MIRROR_GROUP_OTHER_MODE,
};

const char *mirror_state_name(uint64_t state);
/* Whether shard 0 keeps other writers out of the topic, which may be NULL. */
bool topic_is_mirrored(const struct topic *t);
enum mirror_gate mirror_gate_of(const struct state *s, uint64_t partition_id);
/* Whether a mirror has set the group or committed offset, and nobody has changed it since. */
bool mirror_owns_group(const struct state *s, uint64_t partition_id, const char *name);
/* What the operation for @g would do now (I3). An offset past the end of the partition counts as the end. */
enum mirror_verdict
mirror_judge_group(const struct state *s, uint64_t partition_id, const struct mirror_group *g);

/* @old is NULL if the topic has never been a mirror. */
void mirror_write(struct byte_writer *w,
                  const char *topic,
                  uint64_t partition_id,
                  const struct mirror *old,
                  const struct mirror *m);
/* Writes MIRROR_OP_GATE or MIRROR_OP_START. */
void mirror_write_op(struct byte_writer *w,
                     enum mirror_op op,
                     uint64_t partition_id,
                     uint64_t value);
void mirror_write_group(struct byte_writer *w, uint64_t partition_id, const struct mirror_group *g);
void mirror_write_key(struct byte_writer *w, uint64_t partition_id, const struct key_copy *k);
void mirror_write_time(struct byte_writer *w, uint64_t partition_id, uint64_t end, int64_t time_ms);

/* ---- For the rest of lib/state. Those with an int result return 0, -EBADMSG or -ENOMEM. ---- */

int mirror_apply(struct state *s, struct byte_reader *b);
int mirror_apply_group_op(struct state *s, struct byte_reader *b);

/* The checkpoint sections of shard 0 and of the other shards, which drmq-log(5) describes. */
bool mirrors_are_used(const struct state *s);
void mirrors_encode(const struct state *s, struct byte_writer *w);
int mirrors_decode(struct state *s, struct byte_reader *b);
bool mirror_gates_are_used(const struct state *s);
void mirror_gates_encode(const struct state *s, struct byte_writer *w);
int mirror_gates_decode(struct state *s, struct byte_reader *b);
