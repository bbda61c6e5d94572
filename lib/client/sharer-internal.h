/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The inside of the sharer, for the files of this folder named sharer-… only. A `claim` is a topic that
 * is subscribed to; a `share` is a partition of it; a `seat` is the member at a shard: there it joins,
 * fetches and settles, for all its shares of that shard; a `parcel` is a batch that was fetched, with
 * the runs of it that were delivered; a `settling` is a request that settles.
 *
 *  I1  A seat that is joined has sent its JOIN over the connection that it fetches and settles by:
 *      seat->session in its seat->connection-th life. Over no other anything is sent. Without shares it
 *      needs no JOIN.
 *  I2  What was received, and has no answer to what became of it, is in share->holdings. What is there
 *      already is not handed out again.
 *  I3  A row that settles is in seat->settlings until it is answered. Those that are under way stand
 *      first, n_sent of them.
 *  I4  buffered_bytes is the sum of all parcels that are not spent.
 *  I5  Nothing of an answer is used that was not checked.
 *  I6  A share is in `ready` if and only if it has parcels.
 *  I7  A share is in one fetch at most, and each names the other: so what is delivered arrives in order.
 *      A fetch may have several requests in flight, because a node reads for one request of a connection at a time.
 */

#include "base/map.h"
#include "base/text/parse.h"
#include "client/holdings.h"
#include "client/long-poll.h"
#include "client/sharer.h"

#define FETCH_REQUESTS_MAX 8u

struct claim;
struct seat;

struct sharer_fetch {
        struct list link; /* seat->fetches */
        struct session_request requests[FETCH_REQUESTS_MAX];
        unsigned n_requests; /* in flight */
        bool is_pipelined;   /* it is reading a backlog over a long link */
        struct seat *seat;
        usec_t due_usec;     /* it is answered by then, whatever comes */
        uint32_t session_id; /* of the node's fetch session; 0: none */
        bool is_changed;     /* a share has left or was reported, so the session is not continued */
        size_t n;
        size_t n_allocated;
        struct share *shares[] _counted_by_(n_allocated); /* NULL: it has gone */
};

struct settling {
        struct list link; /* seat->settlings (I3) */
        struct session_request request;
        struct seat *seat;
        usec_t sent_usec;
        bool in_doubt; /* it was sent before, and what came of it is not known */
        size_t n, n_allocated;
        uint64_t n_messages; /* that they name */
        struct settle_row *rows;
        struct byte_writer header; /* a packed GroupSettleRequest */
};

struct delivered {
        uint64_t first, last;
        uint32_t delivery, n_failures;
        bool awaits_start, is_last_attempt;
        struct run_text ids; /* the rest of GroupDelivery.job_ids; a parcel has its own copy */
};

struct parcel {
        struct list link; /* share->parcels, or sharer->spent */
        struct share *share;
        struct slice bytes;
        struct batch_view view;
        int64_t due_ms, expires_at_ms;
        uint8_t priority;
        struct batch_iterator iterator;
        bool has_iterator;
        bool has_record; /* the iterator has gone one too far */
        struct record record;
        unsigned n_losses; /* share->n_losses when its runs were last known to be held */
        size_t at;         /* the run that is handed out */
        size_t n;
        struct delivered runs[]; /* ascending; what was handed out is cut off */
};

struct share {
        struct map_node by_id;
        struct list of_claim, of_seat;
        struct list in_ready;
        struct list in_unjoined; /* seat->unjoined, until is_joined is set */
        struct claim *claim;
        struct seat *seat;
        uint64_t
                next_shard; /* its partition has moved there, but its seat is still the old one; 0: no */
        uint32_t number;
        uint64_t id;
        uint64_t first_offset; /* where a new group begins */
        uint64_t anew_offset;  /* the same of one that is deleted while we are in it */
        uint64_t group_id;
        uint32_t n_resets;
        bool is_asked;    /* the claim's call is about it */
        bool is_resolved; /* first_offset is known */
        bool is_joined;
        bool is_named;                                     /* by the answer that is being read */
        char *why_paused;                                  /* the group, here; NULL: it is not */
        struct list in_skipped;                            /* sharer->skipped */
        struct sharer_skip skips[_SHARER_SKIP_REASON_MAX]; /* not yet reported; n is 0 if none */
        struct holdings holdings;
        struct list parcels;
        struct sharer_fetch *fetch; /* I7 */
        size_t slot;
        unsigned n_losses; /* leases that ended while messages may have waited here */
        /* How fast a window is settled. */
        usec_t round_usec;
        uint64_t n_round;
        bool has_run_dry;
        bool is_fair;     /* the group, according to the last delivery */
        usec_t idle_usec; /* in a fair group: since when nothing is left to settle; 0: something is */
};

struct seat {
        struct list link;
        struct sharer *sharer;
        uint64_t shard;
        struct list shares;
        struct list unjoined; /* the shares that have never joined */
        uint32_t window;
        bool has_priorities; /* a message with one has arrived */
        struct call call;    /* JOIN, then LEAVE */
        bool is_joined;
        bool needs_join;      /* after the one that is under way */
        bool needs_full_join; /* the next JOIN names all shares, not only the unjoined ones */
        bool is_full_join;    /* the last JOIN did */
        bool is_leaving, has_left;
        struct session *session; /* I1 */
        uint64_t connection;
        struct list fetches;
        unsigned n_fetches;
        bool is_held;       /* it could not fetch: the next take that finds room does */
        bool has_moving;    /* some shares may have a next_shard */
        bool has_unfetched; /* some shares may be in no fetch */
        struct long_poll poll;
        struct list settlings;
        size_t n_sent;
        struct io_timer retry_timer;   /* something was refused for now */
        struct io_timer silence_timer; /* is the leader still there? */
        usec_t asked_usec;             /* when something was asked of it last */
};

enum claim_state {
        CLAIM_METADATA,
        CLAIM_WAITING, /* for a topic that does not exist */
        CLAIM_GROUP,   /* is it there already? */
        CLAIM_OFFSETS,
        CLAIM_JOINING,
        CLAIM_READY,
        CLAIM_FAILED,
};

struct claim {
        struct list link;
        struct map_node by_topic;
        struct list shares;
        struct sharer *sharer;
        char *topic;
        enum consumer_from from;
        int64_t value;
        enum claim_state state;
        bool was_ready; /* what comes now are later partitions */
        bool has_begun; /* the group was there before: what it does not have yet are later partitions, too */
        bool is_late;    /* was not there: it is waited for, whatever becomes of single calls */
        bool is_sure;    /* of its partitions: roster_is_sure() */
        bool is_told;    /* its result was asked for, and was not an error */
        bool is_awaited; /* the caller has yet to collect the result of subscribing */
        struct list in_paused; /* sharer->paused */
        size_t n_paused;       /* partitions on which the group is */
        char *why_paused;      /* as of the last one that was; NULL: of none */
        struct call call;
        struct io_timer timer;
        int error;
        char text[CALL_TEXT_MAX];
};

/* Messages that the last take handed out, from the @at-th on. */
struct taken {
        size_t at;
        struct sharer_run run;
        uint32_t n_failures;
        bool awaits_start, is_last_attempt;
};

/* The search for an idle member, in sharer-yield.c. */
struct yield {
        struct call call;
        struct io_timer timer;
        uint64_t partition_id; /* that the last request was about */
        uint64_t candidate;    /* a member that had room in the last response; 0: none */
        usec_t allowed_usec;   /* the earliest time for the next sharer_yield() */
};

/* The state of sharer-pace.c. */
struct pace {
        uint64_t n_open;     /* messages of the last take that are not settled */
        usec_t resumed_usec; /* when the caller began its work on the current message */
        usec_t credit_usec;
        usec_t held_usec; /* when is_holding was set */
        bool is_holding;  /* acknowledgements were held back since the last push */
        bool is_parallel; /* the caller has taken messages before it had settled the previous ones */
        bool is_urgent;   /* something that must not be held back was settled since then */
};

struct sharer {
        struct roster *roster;
        struct io *io;
        struct sharer_config config;
        char *group, *name;
        uint64_t id;
        uint32_t lease_ms; /* the shortest of what was told */
        struct roster_watch watch;
        struct list claims;
        struct map topics; /* claims by name */
        struct map shares; /* by partition id */
        struct share *last_share;
        struct list seats;
        struct list ready;
        struct list spent;
        struct list retired; /* claims whose names what was handed out still borrows */
        struct list paused;  /* claims: that the group is, there, is to be told */
        struct list skipped; /* shares that have skips to report */
        size_t buffered_bytes;
        size_t unpacked_bytes; /* of what is spent and had to be decompressed: kept until the next take */
        size_t n_pending_rows;
        struct io_timer tick_timer; /* leases are to be extended */
        struct io_timer push_timer;
        struct consumer_message *messages;
        size_t n_messages, n_messages_allocated;
        struct taken *taken;
        size_t n_taken, n_taken_allocated;
        size_t n_taken_acked;        /* of them, where that is automatic */
        struct delivered *delivered; /* scratch of an answer */
        size_t n_delivered_allocated;
        uint64_t *cancelled; /* as in the responses since the last sharer_extend() */
        size_t n_cancelled, n_cancelled_allocated;
        struct codec_context *codec;
        struct sharer_sums sums;
        bool is_stopped, is_leaving;
        bool is_yielding;
        struct yield yield;
        struct pace pace;
        bool has_released;
        int error; /* to be told */
        char error_text[CALL_TEXT_MAX];
        size_t n_awaited; /* claims with is_awaited */
        size_t n_failed;  /* claims whose failure is to be told by sharer_take() */
        char text[CALL_TEXT_MAX];
};

/* The words of sharer_error(). */
void sharer_say(struct sharer *s, const char *format, ...) _printf_(2, 3);
/* To be told by the next take, where nothing else is to be told. */
void sharer_fail(struct sharer *s, int error, const char *format, ...) _printf_(3, 4);

/* sharer-claim.c: from topics to partitions, and where a new group begins. */

int claim_compare_topic(const void *key, const struct map_node *n);
int claim_new(struct sharer *s, const char *topic, enum consumer_from from, int64_t value);
void claim_free(struct claim *c);
struct claim *claim_find(const struct sharer *s, const char *topic);
/* Are its partitions still what they were? Nothing happens where something is being asked already. */
void claim_ask_metadata(struct claim *c, uint64_t target);
/* A partition has joined, or may not (@error < 0). */
void claim_on_joined(struct claim *c, int error, const char *text);
/* Where it begins is known, and whether it is its turn. */
bool share_may_join(const struct share *sh);

/* sharer-share.c: partitions, and what of them waits here. */

int share_compare_id(const void *key, const struct map_node *n);
struct share *share_find(struct sharer *s, uint64_t partition_id);
/* Return: 0; -ENOMEM; -EEXIST another topic has it: the node lies. */
int share_new(struct claim *c, const Drmq__Proto__Partition *p, struct share **ret);
void share_free(struct share *sh);
void share_leave_fetch(struct share *sh);
/* All leases that it had have ended. */
void share_forget(struct share *sh);
/* The group is paused there, or not (@why is empty). */
void share_on_pause(struct share *sh, const char *why);
/* Records skipped messages for sharer_next_skip(), merged with those that it has not yet reported. */
void share_on_skip(struct share *sh,
                   enum sharer_skip_reason reason,
                   uint64_t n,
                   uint64_t first,
                   uint64_t last);
/* @n runs of the batch at @bytes were delivered. Return: 0; -ENOMEM. */
int share_add_parcel(struct share *sh,
                     struct slice bytes,
                     const struct batch_view *v,
                     const struct fetch_slice *row,
                     const struct delivered *runs,
                     size_t n);
/* Hands out up to @n_max messages in all. Return: 1 it is used up; 0 more is in it; negative: it is bad. */
int parcel_take(struct parcel *p, size_t n_max);
/* Settles the rest of a parcel whose batch cannot be decoded, so that it becomes one dead letter. */
void parcel_reject(struct parcel *p);
/* Releases what was not handed out of all that waits. */
void share_release_parcels(struct share *sh);
/* Done with, but what it held may have been handed out. */
void parcel_spend(struct parcel *p);
void parcel_free(struct parcel *p);

/* sharer-seat.c: joining, leaving, the window. */

/* The one of the shard. NULL: no memory. */
struct seat *seat_get(struct sharer *s, uint64_t shard);
void seat_free(struct seat *t);
/* Joins (anew), with all its shares. */
void seat_join(struct seat *t);
/* Like seat_join(), but names only the shares that have never joined, unless a full JOIN is due anyway. The
 * node logs an operation for each partition of a JOIN. */
void seat_join_new(struct seat *t);
/* Its connection is gone, or its leader is another one. Not from within a request's on_done() that
 * tells of a broken connection, where @is_broken: then those that are under way end by themselves. */
void seat_lose(struct seat *t, bool is_broken);
/* The same where that is so. */
void seat_look(struct seat *t);
/* Gives the shares whose partitions have moved to their new seats, as soon as nothing of them is under way. */
void seat_move_shares(struct seat *t);
/* In a while: joins, where it has not; settles; fetches. */
void seat_retry_later(struct seat *t);
/* Settles what is on its way, then leaves with all its shares. */
void seat_leave(struct seat *t);
/* The same, but nobody waits for an answer. @c: only with that topic; NULL: with all. */
void seat_say_goodbye(struct seat *t, const struct claim *c);
/* Asks who leads, where what is under way is not answered in time. */
void seat_watch_silence(struct seat *t);
/* @n messages of it were settled. */
void share_on_settled(struct share *sh, uint64_t n);

/* sharer-fetch.c */

void seat_fetch(struct seat *t);
void seat_drop_fetches(struct seat *t);

/* sharer-yield.c */

void yield_init(struct sharer *s);
/* Stops yielding, and leaves the window closed. */
void yield_cancel(struct sharer *s);
/* Looks for an idle member if there are parcels. */
void yield_offer(struct sharer *s);
/* Opens the window again if no parcel is left. */
void yield_on_take(struct sharer *s);

/* sharer-pace.c */

void pace_on_take(struct sharer *s);
void pace_on_settle(struct sharer *s, uint64_t n, enum settle_kind kind, uint32_t delivery);

/* sharer-settle.c */

/* Return: 0; -ENOMEM. */
int seat_add_row(struct seat *t, const struct settle_row *row);
/* @run of its shard becomes that. */
int share_settle(
        struct share *sh, uint64_t first, uint64_t last, uint32_t delivery, enum settle_kind kind);
/* @is_all: also past SHARER_SETTLES_MAX, and what is to be said again in a while: it leaves. */
void seat_push(struct seat *t, bool is_all);
/* Moves the rows of a partition to @next. None may be under way. Return: 0; -ENOMEM, and some have not moved. */
int seat_pass_rows(struct seat *t, uint64_t partition_id, struct seat *next);
/* Those that are under way go again. */
void seat_return_settlings(struct seat *t);
void seat_drop_settlings(struct seat *t);

/* Removes the items up to @offset from @ids, a part of GroupDelivery.job_ids. Returns the id at @offset, if any. */
struct run_text delivered_ids_take(struct run_text *ids, uint64_t offset);
