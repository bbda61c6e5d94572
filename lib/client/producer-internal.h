/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The inside of the producer, for the files of this folder named producer-… only. A topic is a
 * `route` with a `lane` for each partition; a lane holds batches in the order of their sequences,
 * oldest first; a `transfer` is a produce request under way. An `outlet` is a shard, whose leader
 * takes what its lanes have.
 *
 *  I1  lane->batches: ENDED, SENT and READY in any mixture as answers come, but what is READY goes
 *      out in order, and nothing goes out behind a batch that came back (is_rewinding) until
 *      everything that is out has come back.
 *  I2  lane->n_sent is the number of its batches that are SENT; each of them, and no other, has a
 *      transfer.
 *  I3  Deliveries of a lane happen in the order of its batches: only the first one ends.
 *  I4  A lane is in `delayed`, or in its outlet's `ready` if and only if lane_has_work().
 *  I5  A batch that was in doubt is never sent under another id, or in another epoch.
 *  I6  charged_bytes is the sum over all batches of what each holds; of open ones, of their
 *      builders' sizes.
 *  I7  Atomic: one transfer at a time, with all batches; they end together.
 *  I8  All transfers of an outlet are under way in one session, outlet->session: who leads next
 *      is sent nothing before they have come back, or have been given up.
 *  I9  A run that is sent again never gains batches.
 */

#include "base/runs.h"
#include "batch/builder.h"
#include "client/producer.h"
#include "proto/table.h"

/* A batch fills a request with its own prelude, header and row. */
#define PRODUCER_BATCH_BYTES_MAX ((size_t) REQUEST_BYTES_MAX - 4096)
#define PRODUCER_EXPIRY_USEC USEC_PER_SEC
#define PRODUCER_STOPPED_ERROR "another batch of this partition has failed"

struct transfer;
struct lane;
struct outlet;

enum batch_state {
        BATCH_OPEN,  /* its messages are in the lane's builder */
        BATCH_READY, /* to be sent, or sent again */
        BATCH_SENT,
        BATCH_ENDED, /* waits for those before it */
};

struct pending_batch {
        struct list link; /* lane->batches, but not while OPEN */
        struct lane *lane;
        enum batch_state state;
        struct transfer *transfer;
        size_t slot;
        struct slice bytes;
        size_t charged_bytes;
        int32_t sequence;
        uint32_t n_messages;
        uint64_t n_bytes;
        int64_t not_before_ms, expires_at_ms;
        uint8_t priority;
        uint64_t *tags;
        size_t n_tags_allocated;
        uint64_t first_tag;
        usec_t open_usec;
        usec_t deadline_usec;
        bool in_doubt; /* it went out, and what came of it is not known (I5) */
        bool was_sent;
        bool is_in_run;     /* it has been sent with another batch of its lane */
        bool continues_run; /* it was last sent directly after such a batch */
        usec_t sent_usec;   /* the first time */
        int64_t sent_ms;    /* the same by the wall clock */
        /* ENDED */
        int error;
        char *text;
        uint64_t base_offset;
};

/* What each message touches stands first, in as few cache lines as can be: with thousands of lanes
 * that is what a message costs. */
struct lane {
        struct route *route;
        struct outlet *outlet;
        struct pending_batch *open;
        struct builder builder;
        uint64_t open_bytes;                            /* keys, values and headers in it */
        int64_t open_not_before_ms, open_expires_at_ms; /* of all its messages */
        uint8_t open_priority;
        bool is_due;        /* the open batch need not wait any longer */
        bool is_grown;      /* the open batch may exceed config.batch_bytes */
        bool is_delayed;    /* in ->delayed */
        bool is_rewinding;  /* I1 */
        bool needs_id;      /* its sequence has a gap */
        bool is_introduced; /* the node has a batch of this id and epoch */
        bool is_stopped;    /* a batch of a gapless producer has failed */
        uint32_t number;
        uint64_t id;
        struct outlet *next_outlet; /* its partition has moved there; NULL: it has not */
        struct list all;            /* producer->lanes */
        struct list in_open;        /* producer->open, from the opening until it has lingered */
        struct list in_queue;       /* outlet->ready, or producer->delayed where is_delayed */
        struct list batches;
        unsigned n_ready, n_sent, n_ended;
        unsigned n_continuing; /* of the last two, those with continues_run */
        int64_t producer_id;
        int16_t producer_epoch; /* of the id, in this partition */
        int32_t next_sequence;
        usec_t used_usec;
        int error; /* one that may pass, since something was sent last; 0: none */
        char *text;
};

enum route_state {
        ROUTE_UNKNOWN,
        ROUTE_KNOWN,
        ROUTE_FAILED, /* told once, then UNKNOWN again */
};

struct route {
        struct lane **lanes; /* &only_lane where there is one */
        struct lane *only_lane;
        uint32_t n_lanes;
        uint32_t turn; /* which lane takes what has no key */
        enum route_state state;
        int error;
        struct producer *producer;
        struct call *call; /* while it is being asked for */
        usec_t asked_usec;
        bool has_runs; /* batches may be sent as runs; false for a topic of steps */
        char name[];
};

/* Where to find a route; the hash comes along, so that others need not be looked at. */
struct route_slot {
        uint32_t hash;
        struct route *route; /* NULL: free */
};

struct outlet {
        struct list link;
        struct producer *producer;
        uint64_t shard;
        struct list ready;
        struct list transfers;
        size_t n_transfers, n_out; /* runs in them */
        struct session *session;   /* I8; of no meaning where there are none */
        uint64_t connection;       /* of it, that the last request went over */
        usec_t round_trip_usec;    /* of that connection; 0: none yet */
        usec_t ack_usec;           /* the fastest acknowledgement on it; 0: none yet */
        uint64_t sent_bytes;       /* on it */
        usec_t write_usec;         /* of the leader's log, as last reported */
        uint32_t run_bytes;        /* the leader's limit; 0: none */
        usec_t sent_usec;          /* of the last request */
        struct io_timer silence_timer, pace_timer;
        bool is_urgent;  /* since that request, a batch has filled or was flushed */
        bool is_distant; /* its delay is long (producer.h) */
        bool is_waiting; /* for a leader; told */
};

struct transfer {
        struct list link;
        struct session_request request;
        struct producer *producer;
        struct outlet *outlet;
        usec_t sent_usec;
        size_t n, n_runs;
        struct lane **touched;           /* room for n */
        struct pending_batch *batches[]; /* NULL: ended meanwhile */
};

struct producer {
        struct roster *roster;
        struct io *io;
        struct producer_config config;
        struct roster_watch watch;
        struct route_slot *routes; /* open addressing; at most half full */
        size_t n_slots, n_routes;  /* n_slots: a power of two, or 0 */
        struct route *last_route;
        struct route *waiting_route; /* why producer_append() said -EAGAIN */
        struct lane *crowded_lane;   /* likewise: it has reached PRODUCER_QUEUED_MAX */
        struct list lanes;
        struct list open;
        struct list outlets;
        struct list delayed;
        struct buf_spares spares; /* of acknowledged batches; released when the producer is idle */
        unsigned n_waiting;       /* outlets */
        struct io_timer linger_timer, retry_timer, expiry_timer;
        usec_t expiry_usec; /* when the last of these is due */
        usec_t backoff_usec;
        unsigned in_flight_max;
        size_t charged_bytes;
        size_t window_bytes; /* the current limit for charged_bytes; at most config.buffer_bytes */
        size_t builder_bytes_max;
        /* From the last metadata response. The limit is 0 if it is unknown, and then no batch grows. */
        size_t node_batch_bytes;
        usec_t round_trip_usec;
        size_t n_open; /* open batches */
        bool is_blocked;
        bool is_flushing;       /* atomic: what is there may go */
        struct lane *unit_lane; /* atomic: one that has a part of what is there; NULL: none yet */
        int unit_error;         /* atomic: it failed before its flush */
        bool is_separated;      /* producer_is_separated() */
        bool has_settle;        /* atomic: this goes with it */
        struct settle_row settle;
        struct producer_origins origins; /* with the settle */
        ProtobufCBinaryData report;      /* with the settle */
        int64_t producer_id;
        struct pending_batch *last; /* where the last message went; NULL: it has ended */
        uint32_t last_number;       /* which of its messages that is */
        Drmq__Proto__ProducerTransaction transaction; /* its id is NULL if there is none */
        bool has_lost_partition;
        struct pending_batch *watched;
        uint32_t watched_number;
        struct producer_outcome *outcome; /* of that message */
        struct codec_context *codec;
        struct producer_sums sums;
        char text[CALL_TEXT_MAX];
        /* Scratch of transfer_new(). */
        struct pending_batch **gathered;
        size_t n_gathered_allocated;
        struct produce_slice *rows;
        size_t n_rows_allocated;
        struct slice *slices;
        size_t n_slices_allocated;
};

/* The words of producer_error(). */
void producer_say(struct producer *p, const char *format, ...) _printf_(2, 3);

/* producer-lane.c: batches and what becomes of them. What ends or returns a batch is followed by
 * lane_settle(), in an atomic producer by producer_settle_all(). */

struct lane *lane_new(struct route *route, struct outlet *outlet, uint32_t number, uint64_t id);
/* What it holds is dropped. Takes NULL, returns NULL. */
struct lane *lane_free(struct lane *lane);
/* Starts the sequence of the producer's current transaction. */
void lane_join_transaction(struct lane *lane);
/* Its partition is now on the shard of @outlet. Batches go there once those under way have come back. */
void lane_move(struct lane *lane, struct outlet *outlet);
/* Moves an atomic request that waits for a shard without a leader, once all of its lanes have a next outlet. */
void producer_move_unit(struct producer *p);
/* Gives the batches that have not ended the lane's present id, from its next sequence on. Return: 0; -ENOMEM. */
int lane_renumber(struct lane *lane);
void lane_renew_id(struct lane *lane);
/* Fails every batch that has not ended. */
void lane_fail(struct lane *lane, int error, const char *text);
/* Its partition is not there any more: fails what it holds, and frees. */
struct lane *lane_dismiss(struct lane *lane, int error, const char *text);
/* Whether the open batch, if there is one, may have this message: its times and priority are the same. */
bool lane_has_times_of(const struct lane *lane, const struct producer_message *m);
/* Return: 0; what builder_append() and a lack of memory say, nothing taken then. */
int lane_append(struct lane *lane, const struct producer_message *m, uint64_t n_bytes);
/* The open batch becomes READY. Return: 0; -ENOMEM, it stays open. */
int lane_seal(struct lane *lane);
/* The open batch need not linger: it goes with the next transfer that has room. */
void lane_set_due(struct lane *lane);
/* The open batch is full. If the shard's delay calls for larger ones, makes it due, lets it grow until it is sent,
 * and returns true. */
bool lane_grow(struct lane *lane);
/* Whether a batch of it could go out now. */
bool lane_has_work(const struct lane *lane);
/* The one that goes next, where one is READY. */
struct pending_batch *lane_next_batch(struct lane *lane);
/* Puts it where it belongs (I4). */
void lane_enqueue(struct lane *lane);
/* Lets it rest for a while. */
void lane_delay(struct lane *lane);
/* What follows from outcomes: deliveries, another id, the next batches. */
void lane_settle(struct lane *lane);
void producer_settle_all(struct producer *p);
/* Looks for batches whose time is up, a while from now. Return: as io_timer_set(). */
int producer_set_expiry(struct producer *p, usec_t now);
int64_t producer_new_id(struct producer *p);

void batch_succeed(struct pending_batch *b, uint64_t base_offset);
/* In an atomic producer all others with it (I7). */
void batch_fail(struct pending_batch *b, int error, const char *text);
/* Fails a batch that waits to go out again, where that might double it. Return: whether it did. */
bool batch_forget(struct pending_batch *b);
/* It has to go out again. */
void batch_return(struct pending_batch *b, bool in_doubt);
/* None before it is still under way. */
bool batch_is_first(const struct pending_batch *b);

/* producer-route.c: topics, and what their partitions are. */

/* Borrows. Return: 0; -EINVAL no valid name; -ENOMEM. */
int route_get(struct producer *p, const char *name, struct route **ret);
struct route *route_free(struct route *route);
/* Asks for its partitions (anew); nothing happens where that is under way. @target: as for
 * roster_session(). Return: 0; -ENOMEM. */
int route_ask(struct route *route, bool create, uint64_t target);
/* Asks for the partitions of all known topics. */
void producer_ask_routes(struct producer *p);
/* Why it takes no messages now. Return: -EAGAIN it is being asked for; the error of the last time,
 * which is told once. */
int route_refuse(struct route *route, bool create);

/* producer-transfer.c: requests. */

/* Sends what may be sent. */
void producer_pump(struct producer *p);
/* The same, from the loop: what is under way at a leader that is not the leader any more is given
 * up, and whether batches wait for one is told. */
void producer_look(struct producer *p);
/* The one of the shard. NULL: no memory. */
struct outlet *outlet_get(struct producer *p, uint64_t shard);
/* The size to which its batches may grow; 0: they do not. */
size_t outlet_grown_bytes(const struct outlet *o);
/* Its transfers are dropped; no lane is in its list. */
void outlet_free(struct outlet *o);

/* producer-window.c */
size_t producer_first_window(const struct producer_config *c);
/* Call it for an acknowledged batch that is still charged. */
void producer_adapt_window(struct producer *p, const struct pending_batch *b);
