/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the files of the broker's core share: struct broker, and the handlers that conn.c dispatches
 * to. Nobody outside of drmqd/core includes this; the face is broker.h.
 *
 * Each handler takes its request and answers it exactly once, now or later (request_answer(),
 * request_fail()).
 */

#include "base/budget.h"
#include "base/format.h"
#include "base/list.h"
#include "base/map.h"
#include "drmqd/core/broker.h"
#include "drmqd/core/node/chronicle.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/metrics.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/shard/shard.h"
#include "log/datadir.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"
#include "proto/table.h"

#define SHARD_METADATA 0u

enum broker_stage {
        BROKER_STARTING,
        BROKER_SERVING,
        BROKER_DRAINING, /* nothing new; what is in flight is answered */
        BROKER_CHECKPOINTING,
        BROKER_CLOSING, /* answers go out */
        BROKER_STOPPED,
        BROKER_FAILED,
};

struct broker {
        struct io *io;
        const struct tracer *tracer;
        const struct broker_events *events;
        void *userdata;

        char *node_name;
        char *advertise;
        char *version;
        uint64_t pid;
        usec_t started_usec;
        usec_t ready_usec;
        usec_t idle_usec;
        bool auto_create;
        uint32_t default_partitions;
        uint64_t connections_max;
        uint64_t requests_per_connection;
        uint64_t connection_out_bytes;
        uint64_t batch_bytes_max;
        usec_t poll_usec_max;
        uint64_t partitions_max;
        uint64_t positions_max;
        uint64_t snapshots_max;
        const struct broker_setting *settings;
        size_t n_settings;

        struct datadir *datadir;
        struct shard **shards; /* of which this node holds a replica; ascending by number */
        size_t n_shards;
        size_t n_shards_allocated;
        struct shard_transport transport; /* of all shards: peering.c */
        struct clock clock;               /* of all shards */
        struct shard_config shard_config; /* for those that come; what differs is filled in */
        enum broker_stage stage;
        struct io_timer stop_timer;
        struct list held;        /* requests that came while shards are handed over */
        bool has_handed_over;    /* all shards, while it stops: nothing is held any more */
        usec_t handed_over_usec; /* since when it waits to be told who leads them; 0: does not */

        struct list conns;
        size_t n_conns;
        struct list dirty_conns;
        /* Who waits for the budget of requests: in the order in which they are let in; and for the
         * one of small requests. */
        struct list paused_conns;
        struct list paused_small_conns;
        size_t held_bytes;      /* receive buffers that keep a part of a small frame */
        struct budget requests; /* whose length was charged before they were received */
        /* All others: an eighth of that beside it. So neither kind keeps the other out. */
        struct budget small_requests;
        struct budget fetches;
        struct budget answers;   /* that wait to be sent, without what fetches brought */
        struct budget polls;     /* fetches that wait for messages: they hold nothing of requests */
        struct list all_fetches; /* fetch.c */
        struct hint *hints;      /* where fetches ended, by partition and offset; NULL: none did */
        struct list waiting_fetches; /* for the fetch budget, oldest first */
        struct list waiting_jobs;    /* fetches that have their charge, and wait for a job */
        size_t waiting_job_bytes;    /* what they have charged */
        unsigned n_fetch_jobs;
        struct list all_queries; /* offsets.c */

        struct metrics metrics;
        struct chronicle chronicle;
        struct list watchers; /* watch.c */
        unsigned n_watchers;
        uint64_t n_events_told;
        struct io_timer lag_timer; /* for who watches */
        bool lag_timer_is_set;
        struct snapshots *snapshots; /* snapshot.c */
        struct ships *ships;         /* ship.c */
        struct mender *mender;       /* mend.c */
        struct peers *peers;         /* the other nodes */
        bool was_below_reserve;      /* what they were told last of our disk, … */
        size_t n_damaged_told;       /* … and how many replicas here were damaged then */
        bool has_peers;              /* they were named, so it takes connections before it serves */
        struct drive *drive;         /* brings about what shard 0 wants */
        uint64_t n_cluster_changes;  /* up to which cluster_settle() has looked */
        uint64_t n_setting_changes;  /* the same of settings */
        uint64_t feature_level;      /* the highest that this node can do */
        struct list decisions;       /* decide.c: that wait for the one before */
        bool is_deciding, decisions_go_on;
        struct list hand_overs;        /* hand-over.c: requests that wait for their end */
        struct peer_call address_call; /* cluster.c: our address, to who decides */
        struct io_timer address_timer; /* it is told again */
        struct io_timer lost_timer;    /* cluster.c: nobody is known to lead */
        struct peer_call lost_call;    /* whether we belong to the cluster still */
        size_t lost_next;              /* who is asked next */
        bool is_doubted;               /* nobody leads, or others say that we were replaced */
        bool goes_by_names;            /* … and it is dialed where the command line says */
        struct peer_node *named;       /* that: who was named, and where */
        size_t n_named;
        struct birth *birth;               /* cluster.c; NULL: it was alone when it was born */
        struct state *no_state;            /* of a node that belongs to no cluster yet */
        struct birth_record *birth_record; /* how the cluster began; NULL: the log does not say */

        /* requests that change topics, one after the other (topics.c) */
        struct list topic_changes;
        bool topics_are_changing, topic_changes_go_on;
        uint64_t n_partitions_gone; /* that topics had, when shards were last compared with them */
};

/* Called at the end of every event that reaches the core: writes what there is to write, frees what
 * is closed. */
void broker_settle(struct broker *b);
/* Our replica of a shard; NULL: we have none. */
struct shard *broker_find_shard(const struct broker *b, uint64_t number);
/* The one that knows topics; it is on every node. */
struct shard *broker_metadata(const struct broker *b);
/* What it says; nothing where this node belongs to no cluster yet. */
const struct state *broker_metadata_state(const struct broker *b);
/* The number of its shard; 0: there is no such partition. */
uint64_t broker_shard_number(const struct broker *b, uint64_t partition_id);
/* Where a partition is. Return: NONE, and our replica of its shard; UNKNOWN_PARTITION; NOT_LEADER:
 * its shard is not on this node. */
enum drmq_error broker_route(const struct broker *b, uint64_t partition_id, struct shard **ret);
/* Why nothing can be proposed to a shard now; DRMQ_ERROR_NONE: it can. */
enum drmq_error broker_refusal(const struct broker *b, const struct shard *s);
/* Whether @r waits until the shards of this node, which stops, have other leaders; @handler takes it
 * up then, and can say who they are. */
bool broker_hold(struct broker *b, struct request *r, void (*handler)(struct request *r));
/* What a waiter's error means to who asked. */
enum drmq_error broker_outcome(const struct shard *s, int error);
/* Whether the number of a change is to be logged with it: so whoever leads then knows it when it is said again,
 * and perhaps comes late, over a connection that broke (state_has_done()); what followed it stays as it is.
 * 0: it has no number. */
bool broker_logs_call(const struct broker *b, uint64_t call);
/* Where an asked offset lies (drmqd/core/service/fetch.c uses it too). */
void partition_bounds(const struct broker *b,
                      uint64_t partition_id,
                      uint64_t *ret_first,
                      uint64_t *ret_next);

/* What is said of something of a partition that is damaged here: that another replica is to be asked, or
 * this one again; or where none has it, DAMAGED. Where the log may be bad, its repair begins. @read: what
 * met it; may be NULL. */
enum drmq_error
broker_unreadable(const struct broker *b, uint64_t partition_id, const struct log_read *read);
/* Who leads a shard, as far as this node knows. Return: node id, 0: nobody is known; its address, or
 * that of a node that should know; NULL: there is none. */
uint64_t broker_leader(const struct broker *b, uint64_t shard, const char **ret_address);
/* Says who leads a shard, where that is why something cannot be done here. */
void error_set_leader(Drmq__Proto__Error *e, const struct broker *b, uint64_t shard);

/* await.c */
enum awaited {
        AWAITED_METADATA = 1 << 0,
        AWAITED_SHARDS = 1 << 1,
        AWAITED_GROUPS = 1 << 2,  /* a barrier: coordinator.h */
        AWAITED_IN_VAIN = 1 << 3, /* nobody could be asked about shard 0 */
};
/* Puts a request off until what was acknowledged before it is applied here, on each of @shards that
 * this node has: then @handler is called, anew. Return: whether it was put off, or failed; at most
 * once for each of @what. */
bool request_await(struct request *r,
                   unsigned what,
                   const uint64_t *shards,
                   size_t n_shards,
                   void (*handler)(struct request *r));
/* The same of shard 0: for who does not know a topic or a partition, before it says so. */
bool request_await_metadata(struct request *r, void (*handler)(struct request *r));
/* The same; but where nobody can be asked, the handler is called, too: for what is better than nothing. It is
 * AWAITED_METADATA where it was not in vain. */
bool request_await_news(struct request *r, void (*handler)(struct request *r));
/* The same, where we lead shard 0: for who judges a change by it. Who was stopped for a while may lead
 * no more, and would refuse for good what others have decided since. */
bool request_await_lead(struct request *r, void (*handler)(struct request *r));
/* Numbers of shards, each once; zeroes are empty. */
struct shard_set {
        uint64_t *numbers;
        size_t n;
        size_t n_allocated;
};
/* Return: 0; -ENOMEM. */
int shard_set_add(struct shard_set *set, uint64_t shard);
void shard_set_done(struct shard_set *set);
/* Both, for the shards of these partitions. */
bool request_await_partitions(struct request *r,
                              const uint64_t *ids,
                              size_t n,
                              void (*handler)(struct request *r));
/* Fills a protobuf Error; @text is the caller's. */
void error_init(Drmq__Proto__Error *e,
                const struct broker *b,
                enum drmq_error code,
                const char *text);

/* peering.c */
/* The links, and whom the configuration names. Return: 0; -ENOMEM; -EINVAL, -EXDEV: @reterr_what
 * says what is wrong. */
int peering_open(struct broker *b, const struct broker_config *config, char **reterr_what);
/* Tells the others what they should know at once, and peers_settle(). */
void peering_settle(struct broker *b);

/* A replica that the directory lists by now: opens and starts it. @recovered: what the job found that made
 * it; takes, in any case; NULL: it blocks, and is small. As shard_new(). */
int broker_take_shard(struct broker *b, uint64_t number, struct recovered *recovered);
/* Our replica is to be no more: closes it. Not from within an event of the shard's. */
void broker_drop_shard(struct broker *b, struct shard *s);
/* For cluster.c: what follows when the node turns out to be of a cluster. As datadir and shards. */
int broker_open_shards(struct broker *b, char **reterr_what);
void broker_start_shards(struct broker *b);
/* Nothing goes on: the owner hears on_fatal(). */
void broker_fail(struct broker *b, int error, const char *what);

/* cluster.c */
/* Behind the links, in front of the shards: a node that is alone is born here. Blocks. */
int cluster_open(struct broker *b, const struct broker_config *config, char **reterr_what);
/* Behind the shards: finds how the cluster began. Blocks. Return: 0; -ENOMEM. */
int cluster_note_record(struct broker *b);
void cluster_start(struct broker *b);
void cluster_free(struct broker *b);
bool cluster_is_unborn(const struct broker *b);
void cluster_on_link(struct broker *b, uint64_t node_id, bool is_up);
void cluster_on_refused(struct broker *b, uint64_t node_id, enum drmq_error code, const char *text);
void cluster_on_shard_changed(struct broker *b, struct shard *s, unsigned changes);
/* What the metadata shard says may be different: at the end of every event. */
void cluster_settle(struct broker *b);
void handle_birth(struct request *r);

/* decide.c */
/* Decides what is to follow from what is so, where this node is to. */
void decide_what_follows(struct broker *b);
/* Whether a majority is up of the nodes that a shard is to have. */
bool decide_is_up(const struct broker *b, const struct cluster_shard *s);
/* A node is to lead a shard: where this node decides. */
void decide_preference(struct broker *b, uint64_t shard, uint64_t node_id);
void decisions_free_all(struct broker *b);
void handle_node_change(struct request *r);
void handle_shard_add(struct request *r);
void handle_shard_change(struct request *r);
void handle_join(struct request *r);
void handle_config_change(struct request *r);
/* FRAME_TRANSFER_LEADER of a node: that it is to be so from now on. */
void handle_preference(struct request *r);

/* hand-over.c */
void handle_transfer_leader(struct request *r);
/* Leader or term of @s are other ones; @has_ended: what was asked for has ended, as s->transfer_result
 * says. */
void hand_overs_go_on(struct broker *b, struct shard *s, bool has_ended);
/* Our replica of it is dropped. */
void hand_overs_on_gone(struct broker *b, uint64_t shard);
void hand_overs_free_all(struct broker *b);

/* produce.c */
void handle_produce(struct request *r);
/* The same, of one whose turn it is. */
void produce_judge(struct request *r);

/* fetch.c */
void handle_fetch(struct request *r);
/* What was being sent to this client is out: its next fetch has its turn. */
void fetch_on_conn_drained(struct conn *c);
/* Charges the fetch budget, which may be exceeded by an eighth: by @n_bytes as small as the share
 * of one who comes when it is full. Return: whether it was. */
bool fetch_charge(struct broker *b, size_t n_bytes);
/* Whether fetches wait for what others hold of the budget. */
bool fetches_wait(const struct broker *b);
/* There may be room in the fetch budget again. */
void fetch_resume(struct broker *b);
/* The node stops: who waits for messages is told who leads, those that read @from_leader, or the
 * others; what is being read is answered when it is read. */
void fetch_stop(struct broker *b, bool from_leader);
void fetch_free_all(struct broker *b);

void handle_group_fetch(struct request *r);

/* group-requests.c */
/* A request that waits for what becomes of its operations. */
struct group_call {
        struct group_ask ask;
        struct request *request;
        struct coordinator *coordinator;
        struct shard *shard;
        void *message;  /* message_free() */
        size_t n;       /* of results */
        size_t n_known; /* of a join: partitions that are there */
        struct settle_result results[];
};
struct group_call *group_call_free(struct group_call *call);
DEFINE_CLEANUP(struct group_call *, group_call_free)
/* Nothing is known to have come of it. */
void group_call_fail(struct group_call *call, int error);
/* The shard that has all of these partitions, and is led here. Return: whether there is one; the request
 * is answered otherwise, or put off: @handler takes it up. */
bool group_route(struct request *r,
                 const uint64_t *partition_ids,
                 size_t n,
                 void (*handler)(struct request *r),
                 struct shard **ret);
/* Whether what is said of them may be logged: all nodes can read it. The request is answered otherwise. */
bool groups_are_known(struct request *r);
/* Of DRMQ_ERROR_OTHER_MODE, to who is to share. */
#define GROUP_READS_ALONE                                                                          \
        "The group reads this topic alone, from a position of its own: it is not shared"
/* Whether it asks to join over another connection than it is at. */
bool member_moves(const struct member *m);
void handle_group_join(struct request *r);
void handle_group_settle(struct request *r);
void handle_group_leave(struct request *r);
/* Of an untrusted table. */
bool settle_row_is_valid(const struct settle_row *row);
void settle_row_write(struct byte_writer *w, const struct settle_row *row);
/* group-status.c */
void handle_groups(struct request *r);
void handle_group_change(struct request *r);
void handle_group_why(struct request *r);

/* offsets.c */
void handle_offsets(struct request *r);
void offsets_free_all(struct broker *b);

/* topics.c */
void handle_metadata(struct request *r);
void handle_topic_create(struct request *r);
/* Of the broker's own: where we lead shard 0, a topic that may be there already. @with: as a client has
 * it, a topic that is there. What comes of it is seen in the state. Return: 0; -ENOMEM; -ENOSPC there are as
 * many partitions as there may be. */
int topics_make(struct broker *b, const char *name, uint32_t n_partitions, const char *with);
void handle_topic_alter(struct request *r);
void handle_topic_delete(struct request *r);
/* Drops, on the data shard, what shard 0 no longer knows: a delete that a crash interrupted. */
int topics_reconcile(struct broker *b);
/* After every event: what was deleted on shard 0 goes from the shards that are led here. */
void topics_settle(struct broker *b);
void topics_free_all(struct broker *b);

/* positions.c */
void handle_position_commit(struct request *r);
void handle_position_fetch(struct request *r);

/* report.c */
void handle_metrics(struct request *r);
/* All metrics as text. Return: 0; -ENOMEM; -EMSGSIZE over the writer's limit. */
int broker_report(struct broker *b, struct byte_writer *w);
/* Whether clients are served in full, and one line of why not, or "ok" with what an operator should
 * look at. */
bool broker_health(const struct broker *b, char *dest, size_t n_dest);
/* snapshot.c */
/* Finds what is held. Blocks: start-up only. Return: 0; what the disk says. */
int snapshots_open(struct broker *b);
struct snapshots *snapshots_free(struct snapshots *s);
/* A shard has closed a segment. */
void snapshots_on_rolled(struct broker *b, struct shard *s);
/* A shard is not here any more. */
void snapshots_on_gone(struct broker *b, uint64_t shard);
/* Reads that wait may have their turn now. */
void snapshots_resume(struct broker *b);
/* What is under way is answered: it may be asked for again at the next start. */
void snapshots_stop(struct broker *b);
/* How many are held, and how many bytes for them alone. */
size_t snapshots_held(const struct broker *b, uint64_t *ret_pinned_bytes);
void handle_snapshot_create(struct request *r);
void handle_snapshot_list(struct request *r);
void handle_snapshot_read(struct request *r);
void handle_snapshot_delete(struct request *r);

/* nodes.c */
void handle_nodes(struct request *r);
/* shards.c */
void handle_shards(struct request *r);

/* status.c */
/* How messages are synced before they are acknowledged: "group", "never", or after which time. */
const char *broker_sync_text(const struct broker *b, char dest[static FORMAT_MAX]);
void handle_status(struct request *r);
void handle_partition(struct request *r);
void handle_config(struct request *r);
