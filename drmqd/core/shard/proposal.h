/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An entry in memory, from the moment that somebody wants it in the log until nobody needs it any
 * more: made here by the leader, or arrived from it. What it holds is shared, never copied: the
 * batches lie in the frame that brought them.
 */

#include "base/buf.h"
#include "base/list.h"
#include "log/entry.h"
#include "state/topics/keys.h"

struct byte_writer;
struct raft_membership;

struct proposal {
        struct list link;
        uint64_t ticket;    /* 0: nobody waits for it (any more), or it is another leader's */
        struct entry entry; /* a leader's own: index, term and time are the shard's to fill in */
        struct slice hold;  /* keeps batches and body; shares */
        uint8_t *body;      /* or a body of its own; mem_free() */
        size_t n_bytes;     /* entry_size(), once it is in a tail */
        struct buf *front; /* as entry_encode_front() has it, and the padding; NULL: not made yet */
        struct raft_membership *membership; /* ENTRY_MEMBERSHIP: what it says; mem_free() */
        struct key_hash *keys; /* that it logs, which stay in the head until then; mem_free() */
        size_t n_keys;
        enum room room; /* a leader's own: for its messages on a full disk */
        unsigned n_allocated;
        struct entry_slice slices[] _counted_by_(n_allocated);
};

/* Returns new. @n_slices 0 for other kinds than produce. */
struct proposal *proposal_new(enum entry_kind kind, unsigned n_slices);
/* Of an entry that arrived: copies @e, and shares @hold, in which its batches and body lie. */
struct proposal *proposal_new_arrived(const struct entry *e, struct slice hold);
struct proposal *proposal_free(struct proposal *p);
DEFINE_CLEANUP(struct proposal *, proposal_free)

/* Takes what @w has written as its body. Return: 0; -ENOMEM the writer had failed (it is empty
 * then). */
int proposal_take_body(struct proposal *p, struct byte_writer *w);
