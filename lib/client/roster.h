/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a client knows of the cluster, and its connections to it.
 *
 * One session, the main one, goes round the addresses it was given, as ever; with one node there is
 * no other. What metadata answers tell (nodes and their addresses, who leads which shard since
 * which term, where replicas are) is kept here, whoever asked, and a session to another node is
 * made when somebody wants something of that node. Of connections that nobody has used for
 * ROSTER_IDLE_USEC one is kept.
 *
 * Who has a request asks for a session each time, and where there is none waits for ROSTER_READY:
 *
 *     roster_session(c, 7)               the leader of shard 7
 *     roster_session(c, ROSTER_HERE)    the node that the main session has found
 *     roster_session(c, ROSTER_ANY)     any node that answers
 *     roster_node_session(c, 3, …)       node 3
 *
 * and says what became of it: roster_on_refused() an answer said that somebody else leads, or
 * nobody; roster_on_silence() no answer comes. What a connection has to say to it that breaks is
 * seen here.
 *
 *  C1  A leader is replaced by one of a higher term only; or, where the one that is known was lost,
 *      by itself: it is reached again, and says that it still leads. That none is known is never
 *      news.
 *  C2  While a leader that is wanted is lost or in doubt, all nodes are asked at once, again and
 *      again, with a jittered pause that grows from ROSTER_SEEK_MIN_USEC. Only a second of quiet
 *      makes it short again: so nodes that send us round in circles are followed a few times a
 *      second, no more.
 *  C3  No request goes to a node whose connection was set up again, or was made to a known node,
 *      before it has said of which cluster it is. Who is of another one is refused.
 *  C4  All callbacks come from the loop, never from within a call.
 */

#include "client/session.h"

/* Which session: a shard's number stands for its leader. */
#define ROSTER_HERE UINT64_MAX
#define ROSTER_ANY (UINT64_MAX - 1)
/* The shard that decides about topics. */
#define ROSTER_SHARD_METADATA UINT64_C(0)

#define ROSTER_SEEK_MIN_USEC (10 * USEC_PER_MSEC)
#define ROSTER_SEEK_SOON_USEC (100 * USEC_PER_MSEC) /* of the first rounds, 2 s or so */
#define ROSTER_SEEK_MAX_USEC (500 * USEC_PER_MSEC)
#define ROSTER_IDLE_USEC (60 * USEC_PER_SEC)
/* So long without an answer, before the leader is in doubt. */
#define ROSTER_SILENCE_USEC (250 * USEC_PER_MSEC)
/* A node may lie: no more is kept of what it tells. */
#define ROSTER_NODES_MAX 256u
#define ROSTER_SHARDS_MAX 65536u
#define ROSTER_REPLICAS_MAX 64u
#define ROSTER_RACK_MAX 64u

struct roster;

enum roster_event {
        ROSTER_READY,       /* a session can be used, or another leader is known: look again */
        ROSTER_LOST,        /* a session broke, or could not be made */
        ROSTER_DRAINED,     /* a session was full, and is not any more */
        ROSTER_UNREACHABLE, /* nobody was ever reached, in SESSION_PATIENCE_USEC of trying */
        ROSTER_SPLIT, /* partitions may have moved; it repeats while a split shard has no leader */
};

/* Embedded by who watches; zero-initialised plus on_event and userdata. */
struct roster_watch {
        void (*on_event)(struct roster_watch *w, enum roster_event event, void *userdata);
        void *userdata;
        struct list link;
};

/**
 * roster_new() - a cluster that is not connected to yet
 * @io:        borrows until roster_free()
 * @addresses: @n of them, n > 0; borrows until return
 *
 * Return: 0; -ENOMEM.
 */
int roster_new(struct io *io, const struct address *addresses, size_t n, struct roster **ret);
/* No request may be under way, and nobody watch. Takes NULL, returns NULL. */
struct roster *roster_free(struct roster *c);
DEFINE_CLEANUP(struct roster *, roster_free)

/* For I4 of client/leaser.h. */
struct list *roster_late_leasers(struct roster *c);

void roster_watch_add(struct roster *c, struct roster_watch *w);
/* Nothing happens where it does not watch. */
void roster_watch_remove(struct roster_watch *w);

/* What all sessions log in with. */
struct credentials *roster_credentials(struct roster *c);
/* What the nodes have reported about the user's quotas. */
const struct throttle *roster_throttle(const struct roster *c);
/* Passes a node's warning to the notice function, unless it is empty. */
void roster_warn(struct roster *c, const char *text);
/* See drmq_client_set_notice(). roster_on_retry() takes each error after which a request is repeated. */
void roster_set_notice(struct roster *c,
                       void (*on_notice)(const char *text, void *userdata),
                       void *userdata);
void roster_on_retry(struct roster *c, const Drmq__Proto__Error *e);
/* Whether there is no connection because a node has denied access. roster_describe() says why. */
bool roster_is_denied(const struct roster *c);
/* Whether the main session's metadata can carry a ticket for the other nodes (client/login.h). */
bool roster_may_get_ticket(const struct roster *c);
void roster_take_ticket(struct roster *c, const Drmq__Proto__MetadataResponse *m);
/* @trust is called with the tls_ca of all metadata from a Unix socket, before its addresses are used. */
void roster_set_trust(struct roster *c,
                      int (*trust)(void *userdata, const char *ca),
                      void *userdata);

struct io *roster_io(const struct roster *c);
/* Begins to connect, where nothing was asked for before. */
void roster_connect(struct roster *c);
/* Some node can be asked. */
bool roster_is_up(const struct roster *c);
/* The session that goes round the given addresses; for where it is and what became of it. */
struct session *roster_main(struct roster *c);
/* Connections that stand; sessions that were ever made. */
unsigned roster_n_connections(const struct roster *c);
/* The cluster's id as 32 hex digits, or NULL before the first metadata response. */
const char *roster_cluster_id(const struct roster *c);
/* Calls and sends normally wait for a full disk until their deadlines. A caller that waits by itself turns that off. */
void roster_set_waits_for_space(struct roster *c, bool on);
bool roster_may_retry(const struct roster *c, uint32_t code);

/* The highest feature level that a metadata response has reported. */
uint32_t roster_feature_level(const struct roster *c);
void roster_note_feature_level(struct roster *c, uint32_t level);
/* Nodes that are known; 0: none has been asked yet. */
unsigned roster_n_nodes(const struct roster *c);

/* Whether there is somebody else to ask than the node that was found first, or may be. */
bool roster_has_others(const struct roster *c);

/* Where a request for @target (a shard, ROSTER_HERE, ROSTER_ANY) goes now; borrows, until the
 * next event. NULL: nowhere yet; what there is to be done for it is under way, and ROSTER_READY
 * follows. */
struct session *roster_session(struct roster *c, uint64_t target);
/* The same for a node. @ret_is_failing: the last attempt to reach it failed, or nobody knows where
 * it is; may be NULL. */
struct session *roster_node_session(struct roster *c, uint64_t node_id, bool *ret_is_failing);
/* Who leads the shard, as far as is known; 0: nobody is known, or it was lost. */
uint64_t roster_leader(const struct roster *c, uint64_t shard);
/* The nodes with a replica of the shard; borrows until the next event. Return: how many; 0: not
 * known. */
size_t roster_replicas(const struct roster *c, uint64_t shard, const uint64_t **ret);
/* Whether two shards are the same, or splits have made them of one. */
bool roster_shards_are_related(const struct roster *c, uint64_t shard, uint64_t other);
/* Whether partitions may have moved from this shard to another one. */
bool roster_shard_was_split(const struct roster *c, uint64_t shard);
bool roster_node_is_in_rack(const struct roster *c, uint64_t node_id, const char *rack);
/* Which node a session of this roster is connected to; 0: not known. */
uint64_t roster_session_node(const struct roster *c, const struct session *s);

/* Whether it is to be believed of who was asked as @target that a topic, or one of its partitions, is
 * not there (any more): others than the leader of shard 0 may not have heard of it yet. */
bool roster_is_sure(const struct roster *c, uint64_t target);

/* A metadata answer, whoever asked for it. @s: where it came from. Return: 0; -EREMCHG, -EUNATCH: it
 * is not of this cluster, and not to be used; the connection is given up. */
int roster_on_metadata(struct roster *c,
                       const struct session *s,
                       const Drmq__Proto__MetadataResponse *m);
/* Whether an error of an answer is about who leads: then it is worth asking the next leader, which
 * roster_session() gives. */
bool roster_error_is_leadership(uint32_t code);
/**
 * roster_on_refused() - an answer of a shard's leader said that it does not lead, or not now
 * @s:     who answered
 * @error: with whom it names; may be NULL
 *
 * The hint is followed, or all are asked. Nothing happens where another leader is known meanwhile.
 */
void roster_on_refused(struct roster *c,
                       uint64_t shard,
                       const struct session *s,
                       const Drmq__Proto__Error *error);
/* A request to the shard's leader has not been answered for ROSTER_SILENCE_USEC. The session stays
 * what it is, unless others know a newer leader. */
void roster_on_silence(struct roster *c, uint64_t shard);
/* A request has gone to another node because @s was silent. ROSTER_ANY avoids @s until it is heard again. */
void roster_on_abandoned(struct roster *c, const struct session *s);
/* To be called now and then, while requests go to the shard's leader that have no answers: asks it
 * something that has one. Where that is missing at the next call, it counts as silence. */
void roster_probe(struct roster *c, uint64_t shard);

/* Why there is no session for @target, in words; for ROSTER_ANY also why one is not there that
 * somebody waits for. Return: -EAGAIN no leader; a negative errno of session_describe(); -ETIMEDOUT
 * there is one. */
int roster_describe(struct roster *c, uint64_t target, char *dest, size_t n_dest);
