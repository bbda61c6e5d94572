/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What repeats per slice in a frame: tables of fixed layout, little-endian, as on disk. Each struct
 * is its row, byte for byte; drmq-protocol(7) gives the same tables.
 */

#include "base/bytes.h"

/* A slice to be appended. The batches follow the table, in its order. */
struct produce_slice {
        le64_t partition_id;
        le64_t not_before_ms; /* 0: at once */
        le64_t expires_at_ms; /* 0: never */
        le32_t batch_bytes;
        uint8_t priority;
        uint8_t flags;
        le16_t doubt_seconds; /* since an unanswered attempt; see drmq-protocol(7) */
};
static_assert(sizeof(struct produce_slice) == 32, "layout");

/* Adjacent slices of one partition that have this flag are a run, which the node remembers as one batch. */
#define PRODUCE_IN_RUN 1u

/* The longest idempotency key. */
#define PRODUCE_KEY_BYTES_MAX 255u
#define PRODUCE_IDS_MAX 4096u /* in one request */

struct known_id {
        le64_t index;       /* in the request */
        le64_t fingerprint; /* of the first attempt */
        le64_t end_offset;  /* the message's offset plus 1; 0: it belongs to another shard */
};
static_assert(sizeof(struct known_id) == 24, "layout");

/* All kinds but JOB_ID_UNFINISHED identify the id by the hash of its stored key instead of by a
 * struct job_key. */
enum job_id_kind {
        JOB_ID_UNFINISHED,
        JOB_ID_STORED, /* any message with the id; the request's partition is where one is expected */
        JOB_ID_MOVING, /* likewise, and marks the id as moved; the request's end_offset is its owner */
};

/* In FRAME_JOB_IDS. The first three fields are a struct job_key, and the others are set in the response. */
struct job_id_row {
        le64_t hash;
        le32_t more_hash, sender;
        le64_t end_offset; /* the first offset of the unfinished job, plus 1 */
        le32_t partition;  /* its number */
        le32_t kind;       /* enum job_id_kind, also in the request */
};
static_assert(sizeof(struct job_id_row) == 32, "layout");

struct produce_result {
        le64_t partition_id;
        le64_t base_offset; /* of the batch's first message, where error is 0 */
        le64_t append_time_ms;
        /* enum drmq_error; DRMQ_ERROR_DUPLICATE is success: it had been there already */
        le32_t error;
        le32_t zero;
};
static_assert(sizeof(struct produce_result) == 32, "layout");

/* A message that the settings of its topic reject, and with it its batch. */
struct bad_record {
        le32_t row;   /* of the batch in the request */
        le32_t index; /* in the batch */
        le32_t error;
};
static_assert(sizeof(struct bad_record) == 12, "layout");

/* A batch that a mirror appends. The batches follow the table, in its order. */
struct mirror_slice {
        le64_t partition_id;
        le64_t expected_offset; /* the partition's end after the rows and requests before this one */
        le64_t base_offset; /* of the batch; the offsets from expected_offset up to it are a gap */
        le64_t not_before_ms;
        le64_t expires_at_ms;
        le32_t batch_bytes; /* 0: only the gap */
        le32_t epoch;       /* of the mirror */
        uint8_t priority;
        uint8_t zero;
        le16_t append_ms_high; /* the 48 bits of its append time in the source; 0: not known */
        le32_t append_ms_low;
};
static_assert(sizeof(struct mirror_slice) == 56, "layout");

/* One result of a de-duplication id or an idempotency key (state/topics/keys.h). */
struct mirror_key {
        uint8_t hash[16]; /* the target replaces the topic's id in it */
        le64_t fingerprint;
        le64_t time_ms;
        le64_t partition_id; /* in the source */
        le64_t end_offset; /* the result's offset plus 1; 0: only the record on the key's home shard */
        le32_t n_partitions;
        le32_t n_results; /* on the source's shard */
};
static_assert(sizeof(struct mirror_key) == 56, "layout");

struct mirror_result {
        le64_t end_offset; /* of the partition after this row, also if the row was rejected */
        le32_t error;
        le32_t zero;
};
static_assert(sizeof(struct mirror_result) == 16, "layout");

/* The limits of one mirror request: topics, and rows or partitions or groups. */
#define MIRROR_TOPICS_MAX 1000u
#define MIRROR_ROWS_MAX 16384u

struct fetch_want {
        le64_t partition_id;
        le64_t offset;    /* first wanted */
        le32_t max_bytes; /* of this partition; 0: the request's */
        le32_t zero;
};
static_assert(sizeof(struct fetch_want) == 24, "layout");

/* This offset removes a partition from a fetch session. */
#define FETCH_FORGET UINT64_MAX
/* With fewer partitions, a fetch session saves nothing. */
#define FETCH_SESSION_PARTITIONS_MIN 16u

/* What becomes of messages that a member has a lease on. */
enum settle_kind : uint8_t {
        SETTLE_ACK = 1,     /* done */
        SETTLE_RELEASE = 2, /* given back untouched: it costs no try, and goes to another at once */
        SETTLE_NACK =
                3, /* given back after a failure: again after delay_ms, or the group's back-off */
        SETTLE_REJECT = 4,  /* to the dead-letter topic */
        SETTLE_EXTEND = 5,  /* still at it: the lease begins anew; nothing is logged */
        SETTLE_ABANDON = 6, /* like SETTLE_NACK, but without a delay */
        SETTLE_DELETE =
                7, /* like SETTLE_ACK, but also if the lease has ended and nobody has the message */
        SETTLE_SNOOZE = 8, /* like SETTLE_NACK, but it is no failure */
        _SETTLE_KIND_MAX,
};

/* The token of a lease is its group's id, resets and delivery, and the offset. */
struct settle_row {
        le64_t partition_id;
        le64_t group_id;
        le64_t first_offset;
        le64_t last_offset;
        le32_t n_resets;
        le32_t delivery;
        le32_t delay_ms; /* SETTLE_NACK; 0: as the group has it */
        enum settle_kind kind;
        uint8_t zero[3];
};
static_assert(sizeof(struct settle_row) == 48, "layout");

/* The number of bytes of GroupFailure.text that a dead letter records. */
#define FAILURE_TEXT_MAX 1024u

/* The limits of FRAME_JOB_LIST and FRAME_JOB_CHANGE. */
#define JOB_LIST_MAX 1000u
#define JOB_CHANGE_MAX 100u
#define JOB_PREVIEW_BYTES 256u

struct settle_result {
        le32_t error; /* enum drmq_error; DUPLICATE is success: it had been acknowledged already */
};
static_assert(sizeof(struct settle_result) == 4, "layout");

struct group_want {
        le64_t partition_id;
        le64_t group_id;
        le32_t max_bytes; /* of this partition; 0: the request's */
        le32_t zero;
};
static_assert(sizeof(struct group_want) == 24, "layout");

enum catch_up_kind : uint8_t {
        CATCH_UP_SEGMENT = 1,
        CATCH_UP_CHECKPOINT = 2,
        CATCH_UP_PACK_SEGMENT = 3,
        CATCH_UP_PACK = 4,
        CATCH_UP_MANIFEST = 5,
};

/* A file that a replica is sent. */
struct catch_up_file {
        le64_t index; /* first index of a segment, index of a checkpoint, id of a pack */
        le64_t n_bytes;
        le64_t identity; /* another one for any other bytes */
        enum catch_up_kind kind;
        uint8_t zero[7];
};
static_assert(sizeof(struct catch_up_file) == 32, "layout");

/* A batch that is sent. Its base offset and term are in here, under the frame's checksum; the
 * batch's own first 21 bytes must agree. */
struct fetch_slice {
        le64_t partition_id;
        le64_t base_offset;
        le64_t term;
        le64_t append_time_ms;
        le64_t not_before_ms;
        le64_t expires_at_ms;
        le32_t batch_bytes;
        uint8_t priority;
        uint8_t zero[3];
};
static_assert(sizeof(struct fetch_slice) == 56, "layout");

/* Between nodes: a message of raft (lib/raft/message.h). FRAME_RAFT holds any number of them,
 * FRAME_APPEND one, and the entries behind it. */
struct raft_row {
        le16_t kind;
        le16_t flags;
        le32_t zero;
        le64_t group;
        le64_t from;
        le64_t from_incarnation;
        le64_t to;
        le64_t to_incarnation;
        le64_t term;
        le64_t index;
        le64_t log_term;
        le64_t commit_index;
        le64_t round;
};
static_assert(sizeof(struct raft_row) == 88, "layout");

/* Between nodes, once a second: a sign of life, the time that the way takes, and whom the sender
 * hears. Ids of nodes (le64_t) follow. */
struct peer_ping {
        le64_t sent_usec;   /* by the sender's clock */
        le64_t echo_usec;   /* sent_usec of the last one that arrived; 0: none has */
        le64_t echoed_usec; /* so long after it arrived this one leaves */
};
static_assert(sizeof(struct peer_ping) == 24, "layout");
