/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One client's connection: bytes in, requests out, answers back. Requests are pipelined; each gets
 * one answer, in any order, by its correlation.
 *
 * What bounds it: a frame's length is charged to the broker's request budget before it is received,
 * and stays charged until it is answered; past the budget, past requests_per_connection requests
 * under way, or while connection_out_bytes wait to be written (struct broker_config), the
 * connection is not read. A frame that is small, or came with one read, is charged to a budget of
 * its own when it is whole, so that neither many small requests nor few large ones keep the others
 * out; buffers that keep parts of such frames shrink to what they hold where there are many.
 * Half a frame that makes no progress for the idle time, one that takes longer than that and a
 * second for each FRAME_BYTES_PER_SEC of it, a missing greeting, and answers of which
 * nothing is taken for so long end it: for a tenth of that where fetches wait for the budget that
 * they hold. Idle otherwise costs nothing and is allowed.
 *
 * A connection without any rights (principal.h) is restricted: it has LOGIN_USEC to log in, and its
 * requests and its unsent responses are limited to LOGIN_BYTES.
 */

#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "drmqd/core/conn/client-load.h"
#include "drmqd/core/conn/principal.h"
#include "drmqd/core/conn/turn.h"
#include "drmqd/core/node/metrics.h"
#include "io/io.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/message.h"

struct broker;
struct conn;
struct link;
struct quota_account;
struct request;

/* Who sends a frame more slowly than this may not finish it. */
#define FRAME_BYTES_PER_SEC (UINT64_C(16) << 10)
/* Receive buffers shrink to what is in them past so much, in all. */
#define HELD_BYTES_MAX (UINT32_C(16) << 20)

#define LOGIN_USEC (10 * USEC_PER_SEC)
#define LOGIN_BYTES (UINT32_C(16) << 10)

/* How many bytes of a new connection decide its protocol. */
#define CONN_MAGIC_BYTES 4u

/* A wire protocol. It reads conn.in, creates requests (request.h), and writes to conn.out. It sets
 * conn.is_greeted after its handshake; until then an idle connection is closed. */
struct conn_protocol {
        const char *name; /* for drmqctl connections */
        /* Whether a connection that starts with these bytes speaks the protocol. NULL: any does. */
        bool (*matches)(const uint8_t p[static CONN_MAGIC_BYTES]);
        /* Consumes received bytes. Return: 1 call again; 0 more bytes are needed; a negative errno
         * closes the connection. */
        int (*next)(struct conn *c);
        /* Optional. Called after conn_touch(), before the connection takes requests and writes. */
        void (*resume)(struct conn *c);
        /* Optional. Called after the connection has written as much as it can. */
        void (*settle)(struct conn *c);
        /* Optional. The client has stopped sending. Return: whether the connection stays open until
         * settle() closes it. */
        bool (*keeps_open_at_eof)(const struct conn *c);
        /* Optional. The session has expired. Return: whether the connection stays open for a late renewal. The
         * protocol then serves nothing else while conn.has_expired is set. */
        bool (*awaits_renewal)(struct conn *c);
        /* Optional. Releases what conn.front refers to, after the requests have gone. */
        void (*on_free)(struct conn *c);
        /* The reason that is counted if next() fails, or if a finished connection closes. */
        enum conn_end end;
        /* Its requests are probes: see request.is_probe. */
        bool is_monitoring;
        /* Other nodes speak it too, so next() calls admission_take_client() itself. */
        bool has_peers;
        /* Its requests for partitions that have moved are relayed (front/relay.h). */
        bool is_relayed;
        /* It has no socket, and stands for a client of another node, which enforces the limits. */
        bool is_guest;
};

/* Calls from connections to the services above them. broker.c fills in the table. */
struct conn_events {
        /* A produce request that was queued after a deferred one may now be validated. */
        void (*on_turn)(struct request *r);
        /* All queued responses have been written. */
        void (*on_drained)(struct conn *c);
        /* The connection is being freed. @seats: conn.seats. */
        void (*on_gone)(struct list *seats);
        /* Whether fetches are waiting for budget that unread responses hold. */
        bool (*fetches_wait)(const struct broker *b);
};

struct conn {
        struct list link;      /* broker.conns */
        struct list dirty;     /* broker.dirty_conns: something is to be written, or read on */
        struct list paused;    /* broker.paused_conns, or .paused_small_conns */
        struct list candidate; /* broker.candidates */
        struct list fetches;   /* fetches whose turn has not come (fetch.c) */
        bool is_fetching;      /* one of this connection's fetches is being read */
        usec_t responded_usec; /* when its last fetch got a response */
        size_t response_bytes; /* limits its next fetch response (fetch-size.h) */
        uint64_t unread_partition_id; /* the node cut the last fetch short before it; 0: none */
        struct list requests;
        size_t n_requests;
        size_t n_put_off;  /* requests to produce that wait before they are judged, … */
        struct list line;  /* … and those behind them */
        bool refuses_line; /* one before them was refused, and not judged */
        struct broker *broker;
        struct io_stream *stream;
        uint64_t serial; /* rises with each connection of the node */
        struct frame_reader in;
        struct frame_queue out;
        struct conn_turn turn;
        struct io_timer idle;
        usec_t begun_usec;  /* when the frame that is arriving began; 0: none is */
        usec_t paused_usec; /* when that frame began to wait for the budget; 0: it has not waited */
        bool cuts_input;    /* the protocol discards parts of that frame */
        struct io_timer unread;
        usec_t unread_usec;    /* since when nothing is taken of what waits to be sent */
        usec_t sent_on_usec;   /* when a reader was last sent to other replicas */
        size_t charged_bytes;  /* for the frame that is arriving */
        size_t held_bytes;     /* of broker.held_bytes */
        size_t fetched_bytes;  /* of the fetch budget, in out */
        size_t answered_bytes; /* of the answer budget, in out */
        unsigned wanted;       /* stream events */
        const struct conn_protocol *protocol; /* NULL until the first bytes have arrived */
        void *front;                          /* state of the protocol; mem_free() */
        unsigned listener; /* which addresses the client is given: see node/listeners.h */
        bool is_finished;  /* the last response is written; the client is expected to close */
        bool has_ended;    /* an HTTP client sends no more; its answer is not out yet */
        bool is_greeted;
        bool is_offloaded; /* an I/O thread may be using the memory of in and out */
        enum conn_end end; /* why, where is_closing */
        bool is_closing;   /* freed once nothing of this connection is on the call stack */
        bool is_blocked;   /* the socket takes no more for now */
        bool has_unread;   /* answers wait for it: the timer runs */
        struct list seats; /* members of groups that are connected by it (coordinator.h) */

        struct principal principal;
        struct kept_grants kept_grants;
        struct login_state *login; /* front/login.c; mem_free() */
        char *groups;              /* of an outside user: see issuer.h; mem_free() */
        bool is_verifying;         /* front/login-outside.c is working on a token */
        bool has_expired;          /* its session has ended, and it may only renew it */
        struct io_timer session_timer;
        bool is_restricted;
        bool has_owner_place; /* admission.h */
        struct io_timer login_timer;
        size_t n_holds; /* request_hold_conn() */

        struct quota_account *account; /* NULL: it is no user's, or is over the quota */
        bool is_over_quota; /* for connections: it is not served, and has LOGIN_USEC to get a place */
        usec_t opened_usec;
        struct load_meter load;
        struct user_load *user_load; /* NULL: nothing has been counted yet */
        char client_name[64];
        char forwarded[64];     /* see struct acl_client; empty: the client is not a gateway */
        bool has_remote_caller; /* a gateway has set LoginRequest.is_remote */
        bool takes_hints;       /* a gateway that reads the hints of a LoginResponse */
        bool knows_host_denies; /* there were some when it logged in */

        /* front/relay.h */
        uint64_t
                known_shard; /* the highest that existed when it connected, or that it was notified of */
};

int conn_new(struct broker *b, struct io_stream *stream, struct conn **ret);
/* Keeps the first name that is not empty, in printable ASCII. */
void conn_set_client_name(struct conn *c, const char *name);
/* Marks the connection for closing. The first reason counts. */
void conn_close(struct conn *c, enum conn_end why);
/* Lets the requests under way go on without it. */
struct conn *conn_free(struct conn *c);
/* Writes, reads on, or frees: called at the end of every event for the connections that it
 * touched. */
void conn_settle(struct conn *c);
/* Marks for conn_settle(). */
void conn_touch(struct conn *c);
/* Charges what it waits for, where there is room, and reads on. Return: whether there was. */
bool conn_resume(struct conn *c);
/* There is room for small requests again. */
void conn_resume_small(struct conn *c);
