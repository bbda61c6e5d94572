/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The end that needs the log: one replica being sent files (core/repair/ship.h). It asks for what a leader
 * holds, receives it into the shard's incoming/ (log/install.h), verifies it, and makes the state that
 * it leads to; then it is its owner's to install. It ends at the first error: the next one made for the
 * shard goes on where this one stopped.
 *
 * incoming/ holds, beside the files themselves, "received": a row for each chunk that was synced, in
 * order.
 *     0    4  CRC-32C of bytes 4..31
 *     4    4  CRC-32C of the chunk
 *     8    8  identity of the file
 *    16    8  position in it
 *    24    4  length
 *    28    4  zero
 * A chunk counts if its row does, and the bytes have that checksum.
 *
 *  S1  A chunk is written only where it is what was asked for, and its checksum is right; a row only
 *      once its chunk is synced.
 *  S2  Files are received one after the other, packs and the manifest first, then segments ascending, the
 *      checkpoint last. What follows the first chunk that does not count is received again.
 *  S3  A segment is read whole, and verified, before the next one begins.
 *  S4  All that a peer says is a number: it is held against its limits before it is used, and names of
 *      files are made from numbers.
 *  S5  A file that is received whole and is bad was so where it came from: it is received again.
 *  S6  If the received files leave no space to install them, only they stay in incoming/. Copies would take the
 *      space that the cleaner needs, and links would keep it from freeing the replica's own packs.
 */

#include "base/macro.h"
#include "base/trace.h"
#include "drmqd/core/peer/peer.h"
#include "io/io.h"
#include "proto/table.h"

struct ship_sink;
struct state;
struct store;

/* Of one installation: as many as an answer can list, beside its header. */
#define SHIP_FILES_MAX                                                                             \
        ((FRAME_BYTES_MAX - FRAME_PRELUDE_BYTES - 4096u) / sizeof(struct catch_up_file))

struct ship_received {
        bool has_all; /* the leader has nothing that this replica has not: nothing is to be installed */
        uint64_t last_index;
        uint64_t last_term;
        bool joins;
        bool has_corrupt_packs;
        uint64_t checkpoint_index;           /* the newest that is under incoming/; 0: none */
        uint32_t checkpoint_hash;            /* of that one */
        uint64_t checkpoint_log_start_index; /* what that one says of it */
        struct state *state;                 /* after last_index; who takes it sets it NULL */
};

struct ship_sink_events {
        /* All is there, verified and synced. The sink may be freed from within. */
        void (*on_received)(void *userdata, struct ship_received *received);
        /* @error: -EAGAIN, -ECONNRESET, -ETIMEDUT, …: the next attempt may succeed; -EBADMSG, -EPROTO:
         * what was sent is not a log; -ENOSPC; -EIO: a sync failed, the process must stop. The sink may
         * be freed from within. */
        void (*on_failed)(void *userdata, int error, const char *what);
        /* Sends a request to the leader: as peers_call(). */
        int (*call)(void *userdata,
                    struct peer_call *c,
                    enum frame_type type,
                    const void *message,
                    usec_t timeout_usec);
        void (*cancel)(void *userdata, struct peer_call *c);
        /* Optional. To the leader: as peers_round_trip_usec(). */
        usec_t (*round_trip_usec)(void *userdata);
        /* The end of every event that came from io. */
        void (*on_event_done)(void *userdata);
};

struct ship_sink_config {
        struct io *io;
        const char *dir; /* the shard's; borrows until the sink is freed */
        uint64_t shard;
        uint64_t term;          /* in which who is asked leads */
        uint64_t has_index;     /* up to here our log is committed and sound */
        uint64_t commit_index;  /* what we know to be committed */
        uint64_t commit_term;   /* of that entry; 0: not known */
        uint64_t reserve_bytes; /* of the disk, left to all else */
        struct store *store;    /* ours; shares. NULL: there is none */
        bool keeps_store;       /* our packs are good for the new log too */
        const struct tracer *tracer;
};

/* Begins. Return: 0, and one of the events follows, never from within this; -ENOMEM; what call()
 * gives. */
int ship_sink_new(const struct ship_sink_config *config,
                  const struct ship_sink_events *events,
                  void *userdata,
                  struct ship_sink **ret);
/* What was received stays. Waits for a job under way. NULL is fine. */
struct ship_sink *ship_sink_free(struct ship_sink *s);
DEFINE_CLEANUP(struct ship_sink *, ship_sink_free)
/**
 * ship_sink_stop() - who is asked leads no more
 *
 * Return: true: it may be freed, and nobody waits; false: a disk is at work for it. It ends by itself when
 * that is done, with on_failed() (-ECANCELED), or on_received() where it was the last thing to do.
 */
bool ship_sink_stop(struct ship_sink *s);
/* After -ENOSPC: the size of the files that have yet to be received or built; 0: not known. */
uint64_t ship_sink_left_bytes(const struct ship_sink *s);
/* @ret_n_bytes: 0: not known yet. */
void ship_sink_progress(const struct ship_sink *s, uint64_t *ret_done_bytes, uint64_t *ret_n_bytes);
