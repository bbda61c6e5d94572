/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Transactions. Three kinds of shard take part:
 *
 *  - Shard 0 assigns each of 64 slots to a data shard, permanently. A transactional id hashes to a slot, and
 *    that shard is the id's *home*.
 *  - The home stores the id (struct transaction). Its leader is the coordinator. The entry that sets the
 *    phase to COMMITTING or ABORTING decides the outcome.
 *  - A *participant* is a shard with messages or committed offsets of the transaction. It stores one struct
 *    transaction_writer for each producer id, and the offsets that are open or aborted in each partition.
 *
 * There is no prepare phase, because an acknowledged batch is already durable. Markers (Kafka's control
 * batches) only take an offset: the END operation, not the marker, ends a transaction.
 *
 *  I1  The home logs a shard as a participant before that shard logs OPEN.
 *  I2  A producer id's transactions have rising numbers. The next one begins only after every participant
 *      of the previous one has applied END.
 *  I3  END records its number even if nothing is open, and OPEN has no effect on a number that has ended.
 *  I4  A transactional batch whose producer has no open transaction is aborted at once.
 *  I5  Every transactional batch from a partition's first offset up to its last stable offset is committed,
 *      or lies in an aborted range of its producer, or has been removed by compaction.
 *
 * ADMIN_TRANSACTION_SLOT is followed by the slot and the shard. GROUP_OP_TRANSACTION is followed by one
 * enum transaction_op and these fields. A producer is its id (8 bytes) and its epoch (2 bytes).
 *     status   id, current, previous and writing producer, cause u8, phase u8, number, timeout ms
 *     add      id, count, and for each: shard, partition id (0: only committed offsets)
 *     forget   id
 *     open     producer, number, id, timeout ms
 *     offset   producer id (8 bytes), group, partition id, blob: the operations that commit the offset
 *     end      producer, number, commit u8
 *     depend   shard (0: forget all dependencies), index
 * An entry with such operations begins with one, so that the log writer syncs it (log/entry.h).
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"

#define TRANSACTION_SLOTS 64u
#define TRANSACTION_ID_MAX 1024u
#define TRANSACTION_ID_RULE "use 1 to 1024 bytes"
/* A shard remembers the last transaction of at most this many producers that have none open (I3). */
#define TRANSACTION_WRITERS_MAX 100000u

struct batch_view;
struct partition;
struct state;

enum transaction_op {
        TRANSACTION_OP_STATUS = 1,
        TRANSACTION_OP_ADD = 2,
        TRANSACTION_OP_FORGET = 3,
        TRANSACTION_OP_OPEN = 4,
        TRANSACTION_OP_OFFSET = 5,
        TRANSACTION_OP_END = 6,
        TRANSACTION_OP_DEPEND = 7,
};

/* The values are also those of drmq.proto. */
enum transaction_phase {
        TRANSACTION_EMPTY = 0,
        TRANSACTION_ONGOING = 1,
        TRANSACTION_COMMITTING = 2, /* decided; some participants may not know yet */
        TRANSACTION_ABORTING = 3,
        TRANSACTION_COMMITTED = 4,
        TRANSACTION_ABORTED = 5,
        _TRANSACTION_PHASE_MAX,
};

/* Why the epoch was last raised. It determines what the holder of the previous epoch may still do. */
enum epoch_cause {
        EPOCH_FENCED = 0,  /* by another producer: nothing */
        EPOCH_RENEWED = 1, /* by its own INIT: repeat that request */
        EPOCH_ENDED = 2,   /* by its own commit or abort: repeat that request, or renew */
        EPOCH_REVOKED = 3, /* by a timeout or an operator: abort, or renew */
        _EPOCH_CAUSE_MAX,
};

struct producer_epoch {
        int64_t id; /* -1: none */
        int16_t epoch;
};

static inline bool producer_epoch_equal(struct producer_epoch a, struct producer_epoch b) {
        return a.id == b.id && a.epoch == b.epoch;
}

/* ---- On the home ---- */

struct transaction_status {
        struct producer_epoch current, previous;
        struct producer_epoch writing; /* in the batches of the last transaction */
        enum epoch_cause cause;
        enum transaction_phase phase;
        uint64_t number; /* of the last transaction (I2) */
        uint32_t timeout_ms;
};

struct transaction_member {
        uint64_t shard;
        uint64_t partition_id; /* 0: the shard has committed offsets */
};

/* The last transaction of an id that was committed with a participant. A restore compares it with that shard. */
struct transaction_commit {
        uint64_t shard;
        int64_t producer_id;
        uint64_t number;
};

struct transaction {
        struct map_node by_id;
        struct list by_use;  /* transactions.ids_by_use */
        struct list active;  /* transactions.active */
        struct list decided; /* transactions.decided */
        char *id;
        struct transaction_status status;
        int64_t begun_ms, used_ms;          /* append times */
        struct transaction_member *members; /* sorted; only while it is active */
        size_t n_members, n_members_allocated;
        struct transaction_commit *commits; /* one for each shard */
        size_t n_commits, n_commits_allocated;
        /* The leader's notes, which are in no checkpoint. */
        uint64_t ticket;      /* of the last proposal that changes it */
        uint64_t conn_serial; /* of the newest connection that has used it */
};

static inline bool transaction_is_decided(enum transaction_phase phase) {
        return phase == TRANSACTION_COMMITTING || phase == TRANSACTION_ABORTING;
}

static inline bool transaction_is_active(enum transaction_phase phase) {
        return phase == TRANSACTION_ONGOING || transaction_is_decided(phase);
}

/* ---- On a participant ---- */

struct transaction_writer {
        struct map_node by_producer;
        struct list link; /* transactions.open_writers or .idle_writers */
        struct producer_epoch producer;
        uint64_t number; /* of its last transaction here */
        char *id;        /* NULL: that transaction has ended */
        unsigned slot;   /* of the id; TRANSACTION_SLOTS if it has never opened one here */
        uint32_t timeout_ms;
        int64_t time_ms;     /* append time of the OPEN or END */
        struct list ranges;  /* struct open_range */
        struct list offsets; /* struct pending_offset */
        /* The leader's notes. */
        uint64_t end_ticket; /* of the last END that was proposed */
        uint64_t query_usec; /* when the home may be asked about it again */
};

/* The messages of an open transaction in one partition. */
struct open_range {
        struct map_node by_key; /* (partition id, producer id) */
        struct list of_partition, of_writer;
        struct partition *partition;
        struct transaction_writer *writer;
        uint64_t first, end; /* of its first and last batch */
        uint64_t n_messages;
};

/* The transactional batches of the producer from first up to, but not including, end are aborted. */
struct aborted_range {
        struct map_node by_key; /* (partition id, producer id, first) */
        struct list of_partition;
        uint64_t partition_id;
        int64_t producer_id;
        uint64_t first, end;
        bool is_closed; /* the producer has committed since, so the range cannot grow */
};

struct pending_offset {
        struct map_node by_key; /* (partition id, group, producer id) */
        struct list of_writer;
        struct transaction_writer *writer;
        uint64_t partition_id;
        uint64_t index; /* of its entry */
        char *group;
        size_t n_bytes;
        uint8_t operations[] _counted_by_(n_bytes);
};

/* A commit here is whole only if the log of that shard has the entry with this index. A participant depends
 * on the home's decision, and the home on each participant's END. */
struct transaction_dependency {
        uint64_t shard, index;
};

/* Part of struct partition. */
struct partition_transactions {
        struct list open;    /* struct open_range, by first offset */
        struct list aborted; /* struct aborted_range, by end */
        bool is_used;        /* it has had a transactional batch or a marker */
        /* Offsets that are markers, aborted or open: */
        uint64_t n_hidden;   /* from the first offset on; an estimate once that has moved */
        uint64_t n_trailing; /* after the last committed message */
};

/* Part of struct state. */
struct transactions {
        uint64_t homes[TRANSACTION_SLOTS]; /* shard 0 only; 0: not assigned */

        struct map ids;
        struct list ids_by_use; /* the longest unused first */
        struct list active;     /* ongoing or decided */
        struct list decided;
        int64_t check_ms; /* no transaction or writer times out before this time; not stored */
        size_t n_members; /* of all ids */

        struct map writers;
        struct list open_writers, idle_writers; /* the oldest first */
        size_t n_open_writers;
        struct map open_ranges, aborted_ranges, pending_offsets;
        size_t pending_bytes;

        struct transaction_dependency *dependencies; /* the highest index for each shard */
        size_t n_dependencies, n_dependencies_allocated;

        /* The partitions in which the last entry ended a transaction. In no checkpoint. */
        uint64_t *released;
        size_t n_released, n_released_allocated;
};

bool transaction_id_is_valid(const char *id);
unsigned transaction_slot(const char *id);
/* @metadata: the state of shard 0. Returns 0 if the id's slot is not assigned yet. */
uint64_t transaction_home(const struct state *metadata, const char *id);
/* "empty", "ongoing", ... */
const char *transaction_phase_name(enum transaction_phase phase);

/* These return NULL if there is none. The pointers are valid until the next entry is applied. */
struct transaction *transaction_find(const struct state *s, const char *id);
struct transaction_writer *transaction_find_writer(const struct state *s, int64_t producer_id);
struct open_range *
transaction_find_range(const struct state *s, uint64_t partition_id, int64_t producer_id);
/* The open transaction that holds back the last stable offset. */
static inline struct open_range *transaction_oldest_range(const struct partition_transactions *p) {
        return list_first(&p->open, struct open_range, of_partition);
}

bool transaction_has_member(const struct transaction *t, struct transaction_member m);
bool transaction_offset_is_pending(const struct state *s, const char *group, uint64_t partition_id);

/* For salvage: replaces the aborted ranges of @p below @offset by those of @from. Return: 0; -ENOMEM. */
int transactions_copy_aborted(struct state *s,
                              struct partition *p,
                              const struct partition *from,
                              uint64_t offset);
/* Whether a batch below the last stable offset must be hidden from readers of committed data. That includes
 * a transactional batch below the first offset, whose outcome is no longer known. It is false for markers. */
bool transaction_batch_is_aborted(const struct state *s,
                                  uint64_t partition_id,
                                  const struct batch_view *v);

/* The offset after the last committed message. A reader that has reached it has nothing left to read. */
uint64_t partition_data_end(const struct partition *p);
/* Estimates how many of @n offsets of the partition are committed messages. */
uint64_t partition_visible_share(const struct partition *p, uint64_t n);

/* Each writes one operation, to an ENTRY_ADMIN (the slot) or an ENTRY_GROUP (the others). */
void transaction_write_slot(struct byte_writer *w, unsigned slot, uint64_t shard);
void transaction_write_status(struct byte_writer *w,
                              const char *id,
                              const struct transaction_status *status);
void transaction_write_add(struct byte_writer *w,
                           const char *id,
                           const struct transaction_member *members,
                           size_t n);
void transaction_write_forget(struct byte_writer *w, const char *id);
void transaction_write_open(struct byte_writer *w,
                            struct producer_epoch producer,
                            uint64_t number,
                            const char *id,
                            uint32_t timeout_ms);
/* @operations: a position, followed by its extras and metadata (state/groups/positions/position-metadata.h). */
void transaction_write_offset(struct byte_writer *w,
                              int64_t producer_id,
                              const char *group,
                              uint64_t partition_id,
                              const struct byte_writer *operations);
void transaction_write_end(struct byte_writer *w,
                           struct producer_epoch producer,
                           uint64_t number,
                           bool is_commit);
void transaction_write_dependency(struct byte_writer *w, struct transaction_dependency d);

/* ---- For the rest of the state machine. Return: 0; -EBADMSG; -ENOMEM. ---- */

void transactions_init(struct transactions *ts);
/* The partitions must still exist. */
void transactions_done(struct state *s);
/* A batch of any kind has been appended to @p. */
int transactions_on_batch(struct state *s, struct partition *p, const struct batch_view *v);
/* The first offset of @p is about to rise to @first. */
void transactions_on_trim(struct state *s, struct partition *p, uint64_t first);
/* An ordinary commit overrides the offsets that are pending. */
void transactions_on_position(struct state *s, const char *group, uint64_t partition_id);
/* Forgets the aborted ranges that end at or below @offset, because their batches are gone. */
void transactions_forget_aborted(struct state *s, struct partition *p, uint64_t offset);
/* @p is NULL if the partition never had a message. */
void transactions_on_partition_gone(struct state *s, uint64_t id, struct partition *p);

/* For the child of a split: forgets all ids, and the transactions that are open. None has messages here. */
void transactions_on_birth(struct state *s);

/* The checkpoint sections (state/sections.h) of slots and ids, and of participants. */
bool transaction_ids_are_used(const struct state *s);
void transaction_ids_encode(const struct state *s, struct byte_writer *w);
int transaction_ids_decode(struct state *s, struct byte_reader *b);
bool transaction_writers_are_used(const struct state *s);
void transaction_writers_encode(const struct state *s, struct byte_writer *w);
int transaction_writers_decode(struct state *s, struct byte_reader *b);
bool transaction_dependencies_are_used(const struct state *s);
void transaction_dependencies_encode(const struct state *s, struct byte_writer *w);
int transaction_dependencies_decode(struct state *s, struct byte_reader *b);

static inline void
transactions_note_timeout(struct transactions *ts, int64_t begun_ms, uint32_t timeout_ms) {
        ts->check_ms = MIN(ts->check_ms, MIN(begun_ms, INT64_MAX - timeout_ms) + timeout_ms);
}
