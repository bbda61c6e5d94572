/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The end that has the log: what a node holds for replicas that are sent files (core/repair/ship.h), and
 * their reading of it. It knows nothing of links: who asks is an opaque pointer, and is answered once.
 *
 *  S1  A hold is of what is committed: of what was applied here when it was asked for, or up to the entry
 *      that who asks knows to be, where the log has that very one. Its last segment may go on behind that:
 *      what follows may yet be replaced, and nobody is to take it.
 *  S2  The log's files are held open (log/hold.h), so they may be dropped or replaced meanwhile. The
 *      store is held by reference, so the cleaner leaves its files until the hold ends.
 *  S3  Reads are begun in the order in which they came, SHIP_READS_MAX at a time, and no sooner than
 *      the rate allows.
 *  S4  The store is not sent if a seed (state/topics/moved.h) was released after the hold's end was chosen. The
 *      receiver would create the child from that seed, although the cleaner may have erased its messages.
 */

#include "base/buf.h"
#include "base/macro.h"
#include "io/io.h"
#include "proto/drmq.pb-c.h"
#include "proto/error.h"

struct shard;
struct ship_source;

#define SHIP_CHUNK_BYTES (UINT32_C(2) << 20)
/* What is held is dropped so long after the last read. */
#define SHIP_HOLD_USEC (60 * USEC_PER_SEC)
/* And, however often it is read, so long after it was opened, and a second later for each
 * SHIP_RATE_MIN bytes that were read: who is slower pins files for ever. It begins anew, and goes on. */
#define SHIP_SLOW_USEC (10 * USEC_PER_MINUTE)
#define SHIP_RATE_MIN (UINT64_C(64) << 10)
/* A roll takes no longer, or the asker is told to try again. */
#define SHIP_OPEN_USEC (10 * USEC_PER_SEC)
/* Others come again. A chunk of each is 32 MiB: a wire of 10 Mbit/s takes that in SHIP_CALL_USEC. */
#define SHIP_HOLDS_MAX 16u
/* Who asks waits so long for an answer. */
#define SHIP_CALL_USEC (30 * USEC_PER_SEC)
#define SHIP_READS_MAX 4u
#define SHIP_WAITING_MAX 256u

struct ship_answer {
        enum drmq_error error;
        const char *text;    /* where error is not NONE */
        const void *message; /* protobuf; borrows, as all here */
        const void *table;
        size_t table_bytes;
        const struct slice *body; /* NULL: none */
};

/* Answers @ask, perhaps within the call that brought it. */
typedef void (*ship_answer_t)(void *userdata, void *ask, const struct ship_answer *a);

/* @bytes_per_second: of all reads; 0: no limit; @on_event_done: the end of every event that came from
 * io. Return: 0; -ENOMEM. */
int ship_source_new(struct io *io,
                    uint64_t bytes_per_second,
                    ship_answer_t on_answer,
                    void (*on_event_done)(void *userdata),
                    void *userdata,
                    struct ship_source **ret);
/* Refuses all that waits. NULL is fine. */
struct ship_source *ship_source_free(struct ship_source *s);
DEFINE_CLEANUP(struct ship_source *, ship_source_free)
void ship_source_set_rate(struct ship_source *s, uint64_t bytes_per_second);
/* Entries for new replicas share the rate: when the next may be sent, and how many bytes were. */
usec_t ship_source_free_usec(const struct ship_source *s);
void ship_source_charge(struct ship_source *s, uint64_t n_bytes);
/* All bytes that were charged. */
uint64_t ship_source_sent_bytes(const struct ship_source *s);

/* @node_id: who asks, and alone may read what is held for it. @shard: NULL: there is none of that
 * number here. */
void ship_source_open(struct ship_source *s,
                      struct shard *shard,
                      uint64_t node_id,
                      const Drmq__Proto__CatchUpOpenRequest *q,
                      void *ask);
void ship_source_read(struct ship_source *s,
                      uint64_t node_id,
                      const Drmq__Proto__CatchUpReadRequest *q,
                      void *ask);
void ship_source_close(struct ship_source *s,
                       uint64_t node_id,
                       const Drmq__Proto__CatchUpCloseRequest *q,
                       void *ask);
/* The shard goes: what is being opened of it is refused; what is held stays. */
void ship_source_forget(struct ship_source *s, const struct shard *shard);

/* For status. */
size_t ship_source_n_holds(const struct ship_source *s);
