/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A fetch while it is under way, for fetch.c and the files beside it. */

#include "drmqd/core/cold/read.h"
#include "drmqd/core/service/fetch-receive.h"
#include "drmqd/core/service/fetch-round.h"
#include "drmqd/core/service/fetch-session.h"
#include "drmqd/core/service/service.h"

struct group_want;

enum fetch_stage {
        FETCH_WAITING_TURN,   /* in conn.fetches */
        FETCH_WAITING_BUDGET, /* in broker.waiting_fetches */
        FETCH_READING,
        FETCH_PARKED,
};

struct fetch_item {
        struct watch watch;
        struct fetch *fetch;
        struct fetch_entry *entry; /* NULL without a session */
        uint64_t partition_id;
        uint64_t offset;
        size_t max_bytes;
        enum drmq_error error;
        uint64_t next_good_offset;
        struct log_read *read;
        uint64_t n_dead;  /* instead of a read: this many messages from offset on are deleted */
        bool awaits_cold; /* its messages are evicted, and not in the cache */
        /* of a member */
        uint64_t group_id;
        uint64_t last; /* of the run that is read from offset on */
        uint32_t n_resets, delivery, n_failures, n_snoozes;
        bool is_limited, is_last_attempt;
        bool awaits_start;      /* state/groups/leases/attempts.h */
        const char *why_paused; /* the group; empty: it is not; NULL: nobody looked */
        int64_t time_ms; /* when it was begun: what is due then is sent, however long the rest takes */
        int64_t wall_ms; /* the same by the clock: what has expired then is not; 0: that is in doubt */
        bool has_crashed; /* of a receive: the worker of the previous attempt died */
        bool is_fair;
        bool skips_empty; /* empty batches count as expired */
        bool has_removed; /* the group has removed messages to report */
        bool looks_ahead; /* the last that was read was not to be sent: what follows may not be either */
};

struct fetch {
        struct list all;
        struct list queue;
        struct request *request; /* NULL: the client is gone, a job still runs */
        struct broker *broker;
        bool from_leader;   /* nobody else answers it */
        uint64_t member;    /* of groups; 0: it reads by offsets */
        uint64_t chain;     /* fetch-chain.h; 0: none */
        bool is_superseded; /* by fetches_supersede() */
        bool is_receive;    /* the member is the holder of a receiver */
        struct receive_outcome receive;
        bool accepts_excerpts, wants_ids;
        bool is_kafka; /* a Kafka consumer's fetch, which accepts runs (log/read/result.h) */
        bool is_uncommitted;
        bool with_envelopes;
        enum fetch_stage stage;
        struct io_timer timeout;
        usec_t begun_usec; /* since when there is something to do for it: for metrics */
        bool is_due;       /* answer with what there is, even nothing */
        struct io_job job;
        struct round *round; /* the reads that were done for later items; may be NULL */
        usec_t overdue_usec; /* from then on, it responds with what it has read */
        struct io_timer overdue;
        bool awaits_rows; /* further reads should wait for the scan of the row cache */
        size_t n_rotated; /* the request's first items, which were moved to the end */
        struct cold_waiter cold;
        int cold_error; /* of the items that await cold data, a failure if any has failed; 0: none does */
        size_t max_bytes;
        size_t min_bytes;
        uint64_t appended_bytes; /* fetch_appended_bytes() when it last began to read */
        size_t missing_bytes;    /* to min_bytes, at that time; 0: it found nothing */
        size_t share_bytes;      /* of this reading: no more than max_bytes */
        size_t n_bytes;
        size_t charged_bytes;
        size_t memory_bytes; /* of this struct */
        bool waits_for_job;  /* queue is in broker.waiting_jobs */
        bool has_waited;     /* for a job, since the first item was looked at */
        bool is_poll;        /* they are charged to the polls (I3) */
        size_t n_slices;
        size_t at;        /* the item that is read next */
        unsigned n_reads; /* on the loop, since others had their turn */
        size_t n_items;
        struct fetch_session *session; /* NULL: none */
        struct fetch_item *items;      /* own_items, or an array that is loaded from the session */
        size_t n_own_items;
        struct fetch_item own_items[] _counted_by_(n_own_items);
};

static inline struct conn *fetch_conn(const struct fetch *f) {
        return f->request ? f->request->conn : NULL;
}

static inline void
fetch_error_init(Drmq__Proto__Error *e, const struct fetch *f, const struct fetch_item *item) {
        error_init(e, f->broker, item->error, drmq_error_text(item->error));
        if (item->awaits_cold && item->error == DRMQ_ERROR_BUSY) {
                e->text = (char *) COLD_UNAVAILABLE_TEXT;
                e->busy_cause = DRMQ__PROTO__BUSY_CAUSE__BUSY_COLD;
        }
}

/* Returns the item that has place @i in the request (I5 of fetch.c). */
static inline struct fetch_item *fetch_requested_item(const struct fetch *f, size_t i) {
        return f->items + (i < f->n_rotated ? f->n_items + i : i) - f->n_rotated;
}

/* Whether a member's item has the same partition and group as the previous item. */
static inline bool fetch_item_is_further_run(const struct fetch *f, const struct fetch_item *item) {
        return f->member != 0 && item > f->items && item[-1].partition_id == item->partition_id &&
               item[-1].group_id == item->group_id;
}

/* ---- Stages (fetch.c) ---- */

/* Creates a fetch of @n items. Returns NULL if it has failed the request. */
struct fetch *
fetch_new(struct request *r, size_t n, uint32_t max_bytes, struct fetch_session *session);
/* Call it once the items are filled in. */
void fetch_begin(struct fetch *f, uint32_t wait_ms);
void fetch_try(struct fetch *f);
void fetch_end_turn(struct fetch *f);
void fetch_free(struct fetch *f);
/* Starts the jobs of broker.waiting_jobs that the limits allow. */
void fetch_submit_jobs(struct broker *b);
size_t fetch_member_n_runs(
        struct broker *b, uint64_t member, const struct group_want *want, size_t n, size_t n_runs);

/* ---- Reading (fetch-read.c) ---- */

/* Reads items until there is enough, and then responds or parks. It returns early if it needs a job. */
void fetch_read(struct fetch *f);
/* Makes the first item the current one, and forgets what the previous pass has noted. */
void fetch_rewind(struct fetch *f);
/* The fetch reads no further item once it holds this much. */
size_t fetch_bytes_max(const struct fetch *f);
/* Returns where an earlier fetch has ended before that offset, or NULL. */
const struct log_position *
fetch_hint(const struct broker *b, uint64_t partition_id, uint64_t offset);
int fetch_job_run(struct io_job *job);
void fetch_job_done(struct io_job *job, int r);
void fetch_on_overdue(struct io_timer *t, void *userdata);

/* ---- Parking (fetch-wait.c) ---- */

void fetch_park(struct fetch *f);
uint64_t fetch_appended_bytes(const struct fetch *f);
bool fetch_falls_short(struct fetch *f);
bool fetch_lacks_bytes(const struct fetch *f);
void fetch_on_timeout(struct io_timer *t, void *userdata);
void fetch_on_pending(struct fetch *f);

/* ---- Responses (fetch-answer.c). Each of these frees the fetch. ---- */

void fetch_answer(struct fetch *f);
/* Fails the fetch because the node is out of memory. */
void fetch_fail(struct fetch *f);
/* Rejects the fetch because the node is stopping. */
void fetch_refuse(struct fetch *f);

/* ---- Of receives (fetch-receive.c), whose leases have one message each ---- */

/* Returns the last offset, up to @limit, of the unsent leases from @l on that can be delivered as one run. */
uint64_t fetch_receive_run_last(const struct lease *l, uint64_t limit);
/* Marks the leases of such a run as sent, up to offset @last. */
void fetch_receive_sent(struct lease *l, uint64_t last);
bool fetch_receive_has_crashed(const struct lease *l);
/* These two accept any fetch. The first returns the receiver's unsent leases to the group, or all of them. The second
 * returns an error if the client must repeat the whole request, with the next leader. */
void fetch_receive_return(struct fetch *f, bool is_all);
enum drmq_error fetch_receive_refusal(const struct fetch *f);

/* ---- Of members of groups ---- */

/* Returns how many runs a member's fetch should have room for, if the group has priorities or a limit per key,
 * otherwise 0. Messages that were sent count too: the fetch often arrives just before they are replaced. */
size_t fetch_member_n_short_runs(struct broker *b, const struct group_want *want, uint64_t member);
/* Whether a group with a limit per key is idle until the keys of evicted messages have been read. */
bool fetch_member_awaits_cold_keys(const struct fetch_item *item, const struct shard *s);
/* Whether a slice that was read goes into the answer; of who reads by offsets all do. */
bool fetch_is_sent(const struct fetch_item *item, const struct log_read_slice *slice);
/* Nobody can read what comes next: its delivery has failed, and it is in nobody's way. Where that lasts
 * it dies, and is counted as lost (dead-letter.c). */
void fetch_member_on_damage(struct fetch *f, struct fetch_item *item);
/* Keeps the member's leases from expiring while the item awaits cold data. */
void fetch_member_await_cold(struct fetch *f, struct fetch_item *item);
/* Returns the name of the item's lease group, or NULL if it has none. */
const char *fetch_member_group(const struct fetch *f, const struct fetch_item *item);
/* Takes the item's read from the cache of batches, if that has the run. Returns whether it did. */
bool fetch_member_read_cached(struct fetch *f, struct fetch_item *item);
/* Offers up to @n_runs of the unsent runs in the item's partition to a round. */
void fetch_member_offer_runs(const struct fetch *f,
                             const struct fetch_item *item,
                             const struct shard *s,
                             size_t n_runs,
                             struct round_plan *plan);
/* If the item has read a batch that is much larger than its run, caches the batch and takes an excerpt. */
void fetch_member_cache(struct fetch *f, struct fetch_item *item);
/* It was read: notes what is sent, and logs what is not to be; also of what nobody has been given yet, or
 * many that wait would be passed by one window at a time. Return: how many slices are sent. */
size_t fetch_member_on_read(struct fetch *f, struct fetch_item *item, uint64_t next_offset);
/* Leaves out what has ended while the rest was read: its member may have been told so, and know nothing of it
 * any more. */
void fetch_member_drop_ended(struct fetch *f);
/* There is no answer: the next one has what was read for it. */
void fetch_member_send_again(struct fetch *f);
/* What an item has to read: from .offset up to *@ret_limit. Return: whether something was leased to the
 * member and not sent; else .error says whether anything is wrong. */
bool fetch_member_item_check(struct fetch *f,
                             struct fetch_item *item,
                             struct shard **ret_shard,
                             uint64_t *ret_limit);
/* What is delivered: a run for each stretch of an item that is sent, at most one a slice. Return: how many. */
size_t fetch_member_fill_deliveries(const struct fetch *f,
                                    Drmq__Proto__GroupDelivery *deliveries,
                                    Drmq__Proto__GroupDelivery **pointers);
/* What is wrong, where the group is paused, and what retention removed: a row for each partition of which there is anything to say, at
 * most one an item. Return: how many. */
size_t fetch_member_fill_partitions(const struct fetch *f,
                                    Drmq__Proto__GroupFetchPartition *partitions,
                                    Drmq__Proto__GroupFetchPartition **pointers,
                                    Drmq__Proto__Error *errors);
