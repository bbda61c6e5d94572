/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One entry of the log in memory: what Raft orders. A produce entry carries slices, each the batch
 * of one partition; other kinds carry a body that only lib/state understands.
 */

#include "base/macro.h"
#include "log/format.h"

struct entry_slice {
        uint64_t partition_id;
        uint64_t base_offset;
        int64_t not_before_ms; /* 0: at once */
        int64_t expires_at_ms; /* 0: never */
        uint8_t priority;
        bool continues_run;   /* of the previous slice; see struct producer_window */
        const uint8_t *batch; /* borrows */
        uint32_t batch_bytes;
};

struct entry {
        uint64_t index;
        uint64_t term;
        int64_t append_time_ms;
        enum entry_kind kind;
        unsigned n_slices;          /* ENTRY_PRODUCE: at least 1; else 0 */
        struct entry_slice *slices; /* borrows */
        const uint8_t *body;        /* not ENTRY_PRODUCE; borrows */
        uint32_t body_bytes;
};

/* An ENTRY_GROUP of a transaction begins with a zero byte and this one. */
#define ENTRY_TRANSACTION_OP 14u

/* Whether @e is part of a transaction. It is then synced whatever log.sync says, because a power failure
 * could otherwise take it from one shard and leave the rest of the transaction in the others. */
bool entry_is_transactional(const struct entry *e);
/* Whether a nearly full disk rejects @e. Transaction markers may use the reserve. */
bool entry_has_messages(const struct entry *e);

/* Whether @e has leases, acknowledgements or other changes of a group, and nothing that must fit on a full disk. */
bool entry_is_for_workers(const struct entry *e);

/* How much of the reserve a leader may use for an entry that has messages. Followers accept entries up to half of it. */
enum room {
        ROOM_ORDINARY, /* none */
        ROOM_OUTPUT,   /* an eighth, for the outputs of jobs that the entry finishes */
        ROOM_DRAIN,    /* three eighths, if those jobs free more space than the entry takes */
        ROOM_LEASES, /* three quarters, for the entries of entry_is_for_workers(), which have no messages */
        _ROOM_MAX,
};

/* Bytes that @e takes in a group write, padding to 8 included. Return: 0; -EMSGSIZE past
 * ENTRY_BYTES_MAX. */
int entry_size(const struct entry *e, size_t *ret_bytes);

/* Writes @e, whose entry_size() bytes have room at @p, padding zeroed. Each batch is copied and the
 * copy given its base offset and the term (batch_assign()): what @e borrows is not written to. */
void entry_encode(const struct entry *e, uint32_t salt, uint8_t *p);

/* The part of it before the batches (for other kinds than ENTRY_PRODUCE, all but the padding).
 * Return: its bytes. */
size_t entry_front_size(const struct entry *e);
/* Writes that part. Behind it belong the batches as they are in memory, one after the other (they
 * have their base offsets and the term: batch_assign()), and zeroes up to entry_size(): together what
 * entry_encode() writes, without a copy. */
void entry_encode_front(const struct entry *e, uint32_t salt, uint8_t *p);

enum entry_verify {
        ENTRY_VERIFY_HEADER,  /* the entry's own checksum: all but the batches' bytes from 21 on */
        ENTRY_VERIFY_BATCHES, /* and each batch's checksum */
};

/**
 * entry_decode() - read the entry at @p
 * @n: bytes that may be touched
 * @slices: room for the slices; borrows. At least what entry_n_slices() says
 * @n_slices_max: elements of @slices
 * @ret: borrows @p and @slices
 * @ret_bytes: its size with padding
 *
 * Nothing of it is trusted before its checksum is right. With ENTRY_VERIFY_BATCHES a bad batch
 * makes the entry bad.
 *
 * Return: 0; -EBADMSG not an entry, or damaged; -ENOBUFS more slices than @n_slices_max (the count
 * in the header says how many; the checksum has not been looked at then); -EMSGSIZE it does not end
 * within @n.
 */
int entry_decode(const uint8_t *p,
                 size_t n,
                 uint32_t salt,
                 enum entry_verify verify,
                 struct entry_slice *slices,
                 unsigned n_slices_max,
                 struct entry *ret,
                 size_t *ret_bytes);

/* Room for slices that grows as it must; zero-initialised is empty. */
struct entry_room {
        struct entry_slice *slices;
        size_t n_allocated;
};

void entry_room_done(struct entry_room *room);
/* As entry_decode(), with as many slices as there are; @room keeps them. Return: as there, or
 * -ENOMEM, but not -ENOBUFS. */
int entry_decode_into(const uint8_t *p,
                      size_t n,
                      uint32_t salt,
                      enum entry_verify verify,
                      struct entry_room *room,
                      struct entry *ret,
                      size_t *ret_bytes);
