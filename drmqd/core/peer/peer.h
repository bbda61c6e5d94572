/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The links between nodes.
 *
 * Each pair of nodes has two connections, lanes: CONTROL (rows of raft, appends, pings) and BULK
 * (catch-up, birth, joining: requests and answers, both ways). The higher node id dials the lower,
 * both lanes, for ever, with a jittered pause between attempts; host names are resolved at each. A
 * node whose id is not known yet (--join) is dialed by its address, the BULK lane only. A removed
 * one is dialed until it has been told.
 *
 * A peer's connection begins as any other does; its first frame is PEER_HELLO, and link.h says what
 * is proved then. While one of the two belongs to no cluster yet a link is "limited": BULK only,
 * and nothing is asked over it but BIRTH and JOIN. Once its cluster id is known it is dialed anew.
 *
 * What goes out
 *   - rows that are sent in one turn of the loop travel in one frame, before every append that
 *     waits;
 *   - an append with more than whole_bytes of entries, which is one long entry, travels in parts, and
 *     rows pass between them: so its leader is heard however long it takes;
 *   - at most PEER_SOCKET_BYTES are handed to the stream beyond what it took: what is urgent passes
 *     by all that still waits here. Appends wait in raft's window, not here: peers_has_room().
 *
 * Liveness: on the CONTROL lane each side says something at least once a second. A link on which
 * nothing arrived for PEER_SILENCE_USEC is closed, and the BULK lane with it. What arrives is a
 * sign of life of the link, never of a shard's leader.
 *
  * In a large cluster the links are sparse: a CONTROL lane is dialed only if the owner needs it, and the
 * node that dialed it closes it some seconds after that has ceased.
 *
* Callbacks may call anything here but peers_free(). What they close is freed by peers_settle().
 */

#include "base/macro.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "base/trace.h"
#include "drmqd/core/peer/link.h"
#include "io/io.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "raft/message.h"

struct peers;

#define PEER_PING_USEC (1 * USEC_PER_SEC)
#define PEER_SILENCE_USEC (3 * USEC_PER_SEC)
/* Who said something so recently is heard. */
#define PEER_HEARD_USEC (2 * USEC_PER_SEC)
/* From the first attempt after a link was lost to those to a node that is away for long. */
#define PEER_BACKOFF_MIN_USEC (20 * USEC_PER_MSEC)
#define PEER_BACKOFF_MAX_USEC (500 * USEC_PER_MSEC)
/* To one that was removed, and to an address that turned out to be our own. */
#define PEER_BACKOFF_SLOW_USEC (30 * USEC_PER_SEC)
/* Entries of an append that travel in one piece, at most; longer ones travel in parts, of which each has
 * PEER_PARTS times less. */
#define PEER_WHOLE_BYTES_DEFAULT (UINT32_C(512) << 10)
#define PEER_PARTS 4u
/* Of appends that were handed over and are not in the socket yet; past it peers_has_room() is
 * false. */
#define PEER_APPEND_BYTES (UINT32_C(512) << 10)
/* Who dialed us and has not proved who it is. Past this they wait for nothing: closed. */
#define PEER_STRANGERS_MAX 64u
/* Links of who did, and is not one of those that were named. */
#define PEER_GUESTS_MAX 64u

/* Who there is. */
struct peer_node {
        uint64_t node_id;     /* 0: not known; dialed by address */
        uint64_t incarnation; /* 0: any */
        const char *address;  /* may be NULL: it dials us, or is not reached */
        bool is_removed;
        bool is_unlikely; /* to be there: it is seldom dialed */
};

struct peer_event {
        uint64_t node_id;
        uint64_t incarnation;
        enum peer_lane lane;
        bool is_limited;
        bool is_optional; /* the links are sparse, and this one is not needed */
        /* what went wrong: -ECONNRESET the kernel ended it, -ETIMEDOUT silence, …; 0: it is up */
        int error;
        const char *why; /* in words; NULL: it is up */
};

/* What the owner hears. Rows and appends are of @from's incarnation, to our own, and of a known
 * kind; all else of them is as the peer says. */
struct peers_events {
        void (*on_rows)(void *userdata, const struct raft_message *rows, size_t n);
        /* @body: the entries; borrows, may be shared. It holds little more memory than it has
         * bytes. */
        void (*on_append)(void *userdata, const struct raft_message *row, struct slice body);
        /* A request on the BULK lane; takes what it needs of @f. On a limited link it is BIRTH or
         * JOIN. */
        void (*on_request)(void *userdata, struct link *l, struct frame *f);
        /* The link ends, and these wait for answers (link->requests). */
        void (*on_requests_gone)(void *userdata, struct list *requests);
        /* A ping is about to go: packs what goes with it, a PeerPing, into @w; without memory
         * nothing does. May be NULL, as the next. */
        void (*write_ping)(void *userdata,
                           uint64_t node_id,
                           uint64_t incarnation,
                           struct byte_writer *w);
        /* What came with one. Return: 0; -EBADMSG it is malformed: its link ends. */
        int (*on_ping)(void *userdata, uint64_t node_id, uint64_t incarnation, struct slice header);
        /* Up (error 0) and down. */
        void (*on_link)(void *userdata, const struct peer_event *e);
        /* peers_has_room() again. @group: whose append was the last, so that others come before it. */
        void (*on_room)(void *userdata, uint64_t node_id, uint64_t incarnation, uint64_t group);
        /* A node of our cluster, which proved so, refuses us (REMOVED: we are no member any more;
         * WRONG_INCARNATION), or, WRONG_CLUSTER, it belongs to another one. */
        void (*on_refused)(void *userdata,
                           uint64_t node_id,
                           enum drmq_error code,
                           const char *text);
        /* Whether a node may be of this incarnation although peers_set() says another: it is a
         * member of a shard's log. May be NULL. */
        bool (*is_member)(void *userdata, uint64_t node_id, uint64_t incarnation);
        /* Only while the links are sparse: whether the CONTROL lane to a node is needed, and whether other
 * nodes report it to be up. */
        bool (*needs_link)(void *userdata, uint64_t node_id);
        bool (*is_reported_up)(void *userdata, uint64_t node_id);
        /* Last thing of every event: the owner calls peers_settle(). */
        void (*on_event_done)(void *userdata);
};

struct peers_config {
        struct io *io;
        uint64_t node_id;
        uint64_t incarnation;
        uint8_t cluster_id[PEER_CLUSTER_ID_BYTES]; /* zero: unborn */
        const char *address;                       /* advertised */
        const char *listen_ip;                     /* as in struct broker_config */
        struct node_labels labels;
        const char *version;
        const void *secret; /* NULL: there is none */
        size_t secret_bytes;
        bool must_have_secret; /* it can be reached from outside: without a secret nobody gets in */
        uint32_t whole_bytes;  /* an append with more of entries travels in parts */
        uint32_t feature_level_min, feature_level_max;
        const struct tracer *tracer; /* may be NULL */
};

/* @config: borrows until return, but for io and tracer. Return: 0; -ENOMEM. */
int peers_new(const struct peers_config *config,
              const struct peers_events *events,
              void *userdata,
              struct peers **ret);
/* Ends all links; no callback but on_requests_gone, and calls end (-ECANCELED). NULL is fine. */
struct peers *peers_free(struct peers *p);
DEFINE_CLEANUP(struct peers *, peers_free)

/**
 * peers_set() - who there is, from now on
 * @nodes: borrows until return; ourselves among them is fine
 *
 * Who is not listed any more is dropped; new ones are dialed at once. Where address or incarnation
 * changed, links to the old ones end.
 *
 * Return: 0; -ENOMEM: some of them may be missing, try again; -EINVAL an address is malformed, the
 * others are known.
 */
int peers_set(struct peers *p, const struct peer_node *nodes, size_t n);
/* We are born. Limited links end, and are made anew. */
void peers_set_cluster(struct peers *p, const uint8_t cluster_id[static PEER_CLUSTER_ID_BYTES]);
/* Only before this node belongs to a cluster. All links are made again. */
void peers_set_node_id(struct peers *p, uint64_t node_id);
/* The level that the cluster uses: who cannot do it is refused from now on. Nothing where it is not
 * higher than before, or higher than ours. */
void peers_set_feature_level_min(struct peers *p, uint32_t level);
/* Call it again whenever needs_link() may have changed. */
void peers_set_sparse(struct peers *p, bool is_sparse);
/* The node has failed or restarted. Without a CONTROL lane, nothing else would show that the BULK lane
 * leads nowhere, so it is made again unless it is new. */
void peers_renew_bulk(struct peers *p, uint64_t node_id);
/* Sends the rows that are queued, writes, frees what is closed. */
void peers_settle(struct peers *p);

/* ---- Control lane ---- */

/* Now, beside those that come every second: what goes with them is news. */
void peers_ping(struct peers *p);
/* The same for one node. */
void peers_ping_node(struct peers *p, uint64_t node_id, enum peer_lane lane);
/* Queues a row (not RAFT_APPEND) for m->to; copies. It is dropped where no link to that incarnation
 * stands: raft repeats. */
void peers_send(struct peers *p, const struct raft_message *m);
/* Sends an empty frame of rows, unless other data waits for the link. */
void peers_send_filler(struct peers *p, uint64_t node_id);
/* Updates and returns the totals of all CONTROL lanes to the node so far. They never go back. */
struct io_segments peers_count_segments(struct peers *p, uint64_t node_id);
/* Whether an append may be handed over now. */
bool peers_has_room(const struct peers *p, uint64_t node_id, uint64_t incarnation);
/* The shortest round trip of a ping on the current link, which leaves out the time in queues; 0: not measured. */
usec_t peers_round_trip_usec(const struct peers *p, uint64_t node_id);
/* Since when none may; 0: one may, or there is no link. */
usec_t peers_full_since(const struct peers *p, uint64_t node_id, uint64_t incarnation);
/* @m: RAFT_APPEND; @entries: encoded, shares. Return: 0; -ENOTCONN no link; -ENOMEM; -EMSGSIZE longer
 * than the other node takes. */
int peers_send_append(struct peers *p,
                      const struct raft_message *m,
                      const struct slice *entries,
                      size_t n);

/* Its links end: it breaks the rules. They are made anew. */
void peers_end(struct peers *p, uint64_t node_id, int error, const char *why);

/* ---- Bulk lane ---- */

/* A request to a node; embedded in its owner's struct, which stays until on_done(), or
 * peers_call_cancel(). Zero-initialised, with on_done and userdata. */
struct peer_call {
        /* @error: 0; -ETIMEDOUT; -ECONNRESET the link ended; -ECANCELED peers_free(). @answer: of
         * the request's type, or FRAME_ERROR; borrows; NULL after an error. It may call again. */
        void (*on_done)(struct peer_call *c, int error, const struct frame *answer);
        void *userdata;
        /* internal */
        struct list link;
        struct link *on;
        uint64_t correlation;
        uint16_t type;
        struct io_timer timer;
        usec_t sent_usec;
};

/**
 * peers_call() - ask a node
 * @message: protobuf, borrows until return; @table: copied
 * @timeout_usec: for the answer; when it passes and nothing at all has come from the node
 *         meanwhile, its BULK lane ends too
 *
 * Return: 0, on_done() follows, never from within this; -ENOTCONN there is no link (on_link tells
 * when there is); -ENOMEM.
 */
int peers_call(struct peers *p,
               uint64_t node_id,
               struct peer_call *c,
               enum frame_type type,
               const void *message,
               const void *table,
               size_t table_bytes,
               usec_t timeout_usec);
/* The same of whoever is at @address, as it was given to peers_set() with node id 0. */
int peers_call_address(struct peers *p,
                       const char *address,
                       struct peer_call *c,
                       enum frame_type type,
                       const void *message,
                       const void *table,
                       size_t table_bytes,
                       usec_t timeout_usec);
/* on_done() will not be called. Nothing where it is not under way. */
void peers_call_cancel(struct peer_call *c);
bool peer_call_is_pending(const struct peer_call *c);

/* ---- From conn.c ---- */

/**
 * peers_accept() - a connection turned out to be a node's
 * @stream: takes on success
 * @in, @out: what was read and is to be written; takes on success, they are empty then
 * @hello: the frame PEER_HELLO
 *
 * After a failure the connection ends.
 *
 * Return: 0; -EBADMSG it is malformed; -EACCES nobody gets in: there is no secret, and there has to
 * be; -EMFILE too many strangers are there; -ENOMEM.
 */
int peers_accept(struct peers *p,
                 struct io_stream *stream,
                 struct frame_reader *in,
                 struct frame_queue *out,
                 const struct frame *hello);

/* ---- What is known ---- */

/* What went over the connections of a lane, since the start. */
struct peer_traffic {
        uint64_t received_bytes, sent_bytes;
};

struct peer_status {
        uint64_t node_id;
        uint64_t incarnation; /* of the link, else as it was set */
        const char *address;
        bool is_removed;
        bool is_up;                 /* as peers_is_up() */
        bool is_optional;           /* as in struct peer_event */
        bool has_bulk;              /* its BULK lane */
        const char *version;        /* NULL: not known */
        uint32_t feature_level_max; /* 0: not known */
        usec_t up_usec;             /* since when its CONTROL lane is up; 0: it is not */
        usec_t heard_usec;          /* when something arrived last; 0: never */
        usec_t rtt_usec;            /* 0: not measured */
        struct peer_traffic traffic[_PEER_LANE_MAX];
        uint64_t received_bytes, sent_bytes; /* of all of them */
        uint64_t n_links;                    /* CONTROL lanes that came to stand */
        uint64_t n_dropped;                  /* rows for which there was no room */
        struct io_segments segments;         /* as of the last peers_count_segments() */
        size_t queued_bytes;                 /* that wait here for the socket */
        const char *error; /* the last one, in words; empty: none since it is up */
        bool has_hears;
        const uint64_t *hears; /* whom it hears, by its own word; ascending */
        size_t n_hears;
};

size_t peers_n(const struct peers *p);
/* The @i-th known node, ascending by id; borrows until the next call. */
void peers_status(const struct peers *p, size_t i, struct peer_status *ret);
/* Whether @node_id's CONTROL lane stands or, with sparse links, others report it up (ourselves: true). */
bool peers_is_up(const struct peers *p, uint64_t node_id);
/* Whether the CONTROL lane to one life of it stands. */
bool peers_life_is_up(const struct peers *p, uint64_t node_id, uint64_t incarnation);
/* The address that it advertises, where it was heard a moment ago; else NULL. Valid until the next event. */
const char *peers_heard_at(const struct peers *p, uint64_t node_id, uint64_t incarnation);
/* The labels that this incarnation of a node is configured with; NULL if it is not up. Valid until the
 * next event. */
const struct node_labels *
peers_labels(const struct peers *p, uint64_t node_id, uint64_t incarnation);
/* Why there is no link to a node that we dial, or where @node_id is 0 to whoever is at @address: ""
 * where there is one, or nothing is known yet. NULL: it dials us. Valid until the next event. */
const char *
peers_why(const struct peers *p, uint64_t node_id, const char *address, const char **ret_address);
/* Whom we hear: fills @ret, room for peers_n(); ascending. Return: how many. */
size_t peers_hears(const struct peers *p, uint64_t *ret);
/* The highest feature level that a node can do, as it said last; 0: never. One that is down may come back as
 * another version. */
uint32_t peers_feature_level(const struct peers *p, uint64_t node_id);
/* A connected node that belongs to a cluster; 0 if there is none. */
uint64_t peers_find_member(const struct peers *p);
/* Whether two processes have recently been found running as this node (clone.c). */
bool peers_is_cloned(const struct peers *p, uint64_t node_id);
/* Connections that have not proved who they are, and those refused so far. */
size_t peers_n_strangers(const struct peers *p, uint64_t *ret_refused);

/* Replaces the secret in use, or the other one of a rotation. @secret may be NULL. Return: 0; -ENOMEM. */
int peers_set_secret(struct peers *p, bool is_other, const uint8_t *secret, size_t n);
/* Call it afterwards. It ends the links that depend on a secret that is gone, or all links. */
void peers_check_links(struct peers *p, bool ends_all);
