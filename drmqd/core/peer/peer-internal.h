/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What peer.c and link.c share. Nobody else includes this. */

#include "drmqd/core/peer/link.h"
#include "drmqd/core/peer/peer.h"

enum link_stage {
        LINK_CONNECTING, /* we dial; nothing has come yet */
        LINK_GREETING,   /* it stands; their hello is awaited */
        LINK_ENCRYPTING, /* the hellos are exchanged; TLS is being set up */
        LINK_CONFIRMING, /* their bound proof is awaited */
        LINK_PROVING,    /* their PEER_PROOF is awaited */
        LINK_HELD,       /* their node is connected already, and that link is being probed */
        /* Their hello got an error response. The peer closes the link, because the error could be
         * lost if this node did. */
        LINK_REJECTED,
        LINK_STANDS,
        LINK_ENDED, /* freed by peers_settle() */
};

struct link {
        struct list link;  /* peers.links */
        struct list dirty; /* peers.dirty */
        struct peers *peers;
        struct peer *peer; /* NULL: a stranger, or it asks (PEER_ASK) */
        struct io_stream *stream;
        enum link_stage stage;
        enum peer_lane lane;
        bool is_dialed;
        bool is_stranger;  /* it dialed us, and has not proved who it is */
        bool is_greeted;   /* we dialed, and their greeting is behind us */
        bool is_announced; /* the owner was told that it stands */
        bool is_blocked;   /* the stream takes no more for now */
        bool is_full;      /* peers_has_room() said no */
        bool is_limited;
        usec_t room_usec; /* when peers_has_room() said yes last */
        uint64_t group;   /* whose entries were sent last */
        struct peer_hello mine, theirs;
        uint8_t my_digest[AUTH_PROOF_BYTES], their_digest[AUTH_PROOF_BYTES]; /* of the hellos */
        bool has_started_tls;
        uint8_t their_proofs[2][AUTH_PROOF_BYTES]; /* the latest bound ones; zero: none */
        bool is_hinted;        /* it was dialed at the peer's hint instead of its name */
        struct io_timer timer; /* until it stands */
        struct frame_reader in;
        struct frame_queue out;   /* for the stream, in this order */
        struct frame_queue later; /* appends: they go to out one by one, behind what is urgent */
        struct buf *parts; /* of an append that is arriving: as large as all of them; or NULL */
        size_t n_parts_bytes;
        struct raft_row *rows; /* urgent */
        size_t n_rows, n_rows_allocated;
        unsigned wanted; /* stream events */
        usec_t heard_usec, up_usec;
        usec_t created_usec;
        struct io_segments counted; /* the part of the stream's that is in peer->segments */
        usec_t hello_usec;          /* when theirs arrived */
        usec_t held_usec;           /* when the probe was sent (clone.c) */
        struct list calls;          /* ours, by when they were made */
        struct list requests;       /* theirs */
        size_t n_requests;
        struct list waiting; /* more of them, that have not had their turn */
        size_t waiting_bytes;
        uint64_t next_correlation;
        int error; /* why it ended */
        char why[PEER_REFUSAL_MAX];
};

/* One lane of a node that we dial. */
struct dial {
        struct peer *peer;
        enum peer_lane lane;
        struct io_timer timer;
        usec_t backoff_usec;
        bool was_hinted; /* the last attempt */
};

/* Where a node is, apart from its name (endpoints.h). */
struct endpoint {
        char ip[IO_REMOTE_MAX]; /* of its last CONTROL link */
        bool is_announced;      /* that was in its hello, and not taken from the connection */
        usec_t changed_until_usec;
        char hint[IO_REMOTE_MAX];
        usec_t hint_until_usec;
        bool has_moved; /* according to its last ping */
};

struct peer {
        struct list link; /* peers.peers, ascending by node id; or .seeds */
        struct peers *peers;
        uint64_t node_id; /* 0: a seed, known by its address only */
        uint64_t incarnation;
        char *address_text; /* as it was set; NULL: not known */
        struct address address;
        struct endpoint endpoint;
        bool is_listed;
        bool is_removed;
        bool is_unlikely;
        bool is_told;   /* that it was removed; or a seed turned out to be ourselves */
        bool is_marked; /* peers_set() */
        /* from the first time on that it was told: what is said last may be lost with the connection */
        unsigned n_told;
        unsigned n_idle_pings;              /* since its CONTROL lane was last needed */
        struct link *links[_PEER_LANE_MAX]; /* under way or standing */
        struct dial dials[_PEER_LANE_MAX];

        char version[PEER_VERSION_MAX + 1];
        uint32_t feature_level_max;
        char error[PEER_REFUSAL_MAX];
        struct peer_traffic traffic[_PEER_LANE_MAX];
        uint64_t n_links, n_dropped;
        struct io_segments segments;
        usec_t heard_usec, rtt_usec, min_rtt_usec;
        usec_t cloned_usec;     /* when two copies of it were last found; 0: never */
        uint64_t ping_usec;     /* what its last ping said, by its clock */
        usec_t ping_heard_usec; /* when that came */
        uint64_t *hears;
        size_t n_hears;
        bool has_hears;
};

struct peers {
        struct io *io;
        const struct tracer *tracer;
        const struct peers_events *events;
        void *userdata;
        uint64_t node_id, incarnation;
        uint64_t run_id; /* taken from the first nonce */
        usec_t started_usec;
        uint8_t cluster_id[PEER_CLUSTER_ID_BYTES];
        char address[PEER_ADDRESS_MAX + 1];
        char listen_ip[IO_REMOTE_MAX];
        bool has_moved; /* according to some peer */
        struct node_labels labels;
        char version[PEER_VERSION_MAX + 1];
        uint8_t *secret; /* trimmed: auth_secret_trim() */
        size_t secret_bytes;
        uint8_t *other_secret; /* during a rotation, it is accepted too; trimmed; or NULL */
        size_t other_secret_bytes;
        bool has_new_secrets; /* since peers_check_links() */
        bool must_have_secret;
        uint32_t whole_bytes;
        uint32_t feature_level_min, feature_level_max;

        struct list peers;
        struct list seeds;
        struct list links;
        struct list dirty;
        size_t n_strangers;
        uint64_t n_refused;
        usec_t told_usec; /* when people were told of a stranger last */
        struct io_timer tick;
        usec_t next_ping_usec;
        bool is_sparse;
        bool is_settling;
};

/* link.c */

/* A link that we dial. Return: 0; -ENOMEM, …: as io_connect(). */
int link_dial(struct peers *p, struct peer *peer, enum peer_lane lane, struct link **ret);
int link_accept(struct peers *p,
                struct io_stream *stream,
                struct frame_reader *in,
                struct frame_queue *out,
                const struct frame *hello);
/* For peers_settle(). */
void link_touch(struct link *l);
/* Takes what has arrived, sends what there is; frees what has ended. */
void link_settle(struct link *l);
struct link *link_free(struct link *l);
void link_send_row(struct link *l, const struct raft_message *m);
/* As peers_send_append(). */
int link_send_append(struct link *l,
                     const struct raft_message *m,
                     const struct slice *entries,
                     size_t n);
void link_ping(struct link *l);
/* A ping to which the other node responds with one of its own at once. */
void link_probe(struct link *l);
/* Says why it is to end; the other side ends it when it has read that, or time does. */
void link_send_away(struct link *l, enum drmq_error code, const char *text);
static inline bool link_stands(const struct link *l) {
        return l && l->stage == LINK_STANDS;
}
/* What waits for the stream, or in it. */
static inline size_t link_queued_bytes(const struct link *l) {
        return l->out.n_bytes + l->later.n_bytes + l->n_rows * sizeof(struct raft_row);
}

/* Queues a frame of the handshake. Return: 0; -ENOMEM. */
int link_push(
        struct link *l, uint16_t type, uint16_t flags, uint64_t correlation, const void *message);
/* Ends a link whose other node has not proved itself, and logs @why. */
void link_reject(struct link *l, const char *why);
/* They have proved themselves: accepts, rejects or holds them. Return: 0; -ENOMEM. */
int link_send_verdict(struct link *l);

/* Continues the handshake of a link that was held: accepts them, or rejects them with @code. */
void link_release(struct link *l, enum drmq_error code, const char *text);

/* clone.c */

/* For a link that is otherwise acceptable. Returns true if it has been held or ended instead. */
bool clone_hold(struct link *l);
void clone_on_timeout(struct link *l);
/* The node has responded to the pings on its CONTROL lane that were sent until @echo_usec. */
void clone_on_echo(struct peer *peer, usec_t echo_usec);
/* The node's CONTROL lane has ended. */
void clone_on_down(struct peer *peer);
/* @l has taken its place. Ends the node's other lane if that leads to another process. */
void clone_on_up(struct link *l);

/* link-encrypt.c. A negative result ends the link. */

/* Advances LINK_ENCRYPTING. Return: 1 the stage has ended; 0 it waits. */
int link_encrypt(struct link *l);
int link_take_bound_proof(struct link *l, const struct frame *f);
/* A PEER_PROOF on a link that is up: the other node's secrets have changed. */
int link_take_new_proofs(struct link *l, const struct frame *f);

/* endpoints.c */

/* Call it when @l stands, and before its first ping. */
void endpoints_on_up(struct link *l);
/* Returns the IP address for the next attempt, or NULL to resolve the name. */
const char *endpoints_choose(struct dial *d);

/* peer.c, for link.c */

struct peer *peers_find(const struct peers *p, uint64_t node_id);
/* The node is known to run, so it is dialed now. @is_elsewhere: pending attempts are given up. */
void peer_hurry(struct peer *peer, bool is_elsewhere);

/* The handshake is behind it: it takes its place. */
int peers_on_up(struct link *l);
/* It takes its leave. */
void peers_on_down(struct link *l);
/* We, or they, refuse; kept and told. @by_them: they proved who they are. */
void peers_on_refusal(struct link *l, enum drmq_error code, const char *text, bool by_them);
/* Called if the peer is rejected before it has proved its identity. The reason is in l->why. */
void peers_on_unproved(struct link *l);
/* Called if the peer is rejected because it has no feature level in common with this node. The list
 * of nodes shows that, whichever side has dialed. */
void peers_on_other_levels(struct link *l);
void peers_on_ping(struct link *l, const struct frame *f);
/* What we know of who says to be this. */
void peers_know(const struct peers *p, const struct peer_hello *theirs, struct peer_knowledge *ret);
/* An answer on the BULK lane. */
void peers_on_answer(struct link *l, const struct frame *f);
