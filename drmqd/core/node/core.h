/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * struct broker: the state of one node, shared by every folder from node/ up. Each folder declares
 * its functions in its own header. Code outside drmqd/core uses broker.h.
 */

#include "base/budget.h"
#include "base/text/format.h"
#include "base/list.h"
#include "base/map.h"
#include "drmqd/core/node/chronicle.h"
#include "drmqd/core/node/config.h"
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

struct broker;
struct recovered;
struct request;
struct scrubber;

/* Operations that lower folders need from higher ones. broker.c fills in the table, and callers
 * use the functions of the same names in hooks.h. */
struct broker_hooks {
        void (*settle)(struct broker *b);
        int (*open_shards)(struct broker *b, char **reterr_what);
        void (*start_shards)(struct broker *b);
        int (*take_shard)(struct broker *b, uint64_t number, struct recovered *recovered);
        void (*drop_shard)(struct broker *b, struct shard *s);
        bool (*on_bad_pack)(struct scrubber *x,
                            const struct shard *s,
                            uint64_t partition_id,
                            const struct log_read *read);
        const char *(*request_label)(uint16_t type);
        bool (*drain_shard)(struct broker *b, struct shard *s, usec_t deadline_usec);
        void (*serve)(struct request *r);
};

/* The node to try first for a shard's leader. See conn/node-call.h. */
struct leader_hint {
        uint64_t shard, node_id;
        uint64_t term; /* in which it leads; 0: it is a guess */
        bool has_failed;
};

struct broker {
        struct io *io;
        const struct tracer *tracer;
        const struct broker_events *events;
        void *userdata;
        const struct broker_hooks *hooks;
        const struct conn_events *conn_events;
        const struct conn_protocol *const *protocols; /* tried in order; the last is the default */

        char *node_name;
        char *advertise;
        struct node_labels labels;   /* as configured; shard 0 may not have them yet */
        struct listeners *listeners; /* NULL: all clients are given the same addresses */
        char *version;
        uint64_t pid;
        usec_t started_usec;
        usec_t ready_usec;
        usec_t idle_usec;
        bool auto_create;
        bool verify_compressed;
        uint32_t default_partitions;
        unsigned default_replicas; /* 0: new topics go to the default shards */
        uint64_t throttle_bytes_per_second;
        usec_t initial_rebalance_usec;
        usec_t join_grace_usec, group_idle_usec, group_expiry_usec;
        uint64_t connections_max;
        uint64_t requests_per_connection;
        uint64_t connection_out_bytes;
        uint64_t batch_bytes_max;
        usec_t poll_usec_max;
        uint64_t partitions_max;
        uint64_t positions_max;
        uint64_t delayed_max, failed_max;
        uint64_t dedup_ids, queue_ids_max;
        int64_t dedup_age_ms;
        uint64_t history_bytes, history_age_ms;
        struct transaction_limits transaction_limits;
        struct tiering_config tiering;
        uint64_t snapshots_max;
        const struct broker_setting *settings;
        size_t n_settings;

        struct datadir *datadir;
        struct journal *journal;
        struct log_buffers *log_buffers;
        struct row_cache *row_cache;
        struct read_ahead *read_ahead;         /* service/fetch-round.c */
        struct list stalled_fetches;           /* they wait for one of those two */
        uint64_t n_round_reads, n_ahead_reads; /* that fetches have used */
        struct shard **shards; /* of which this node holds a replica; ascending by number */
        size_t n_shards;
        size_t n_shards_allocated;
        struct shard_transport transport; /* of all shards: peering.c */
        struct clock clock;               /* of all shards */
        struct shard_config shard_config; /* for those that come; what differs is filled in */
        enum broker_stage stage;
        struct io_timer stop_timer;
        usec_t stop_usec; /* a requested stop waits for share consumers until then; 0: there is none */
        struct list held;        /* requests that came while shards are handed over */
        bool has_handed_over;    /* all shards, while it stops: nothing is held any more */
        usec_t handed_over_usec; /* since when it waits to be told who leads them; 0: does not */

        struct list conns;
        size_t n_conns;
        uint64_t conn_serial;   /* of the newest connection */
        struct list candidates; /* conn/admission.h */
        size_t n_candidates, n_owner_conns;
        uint64_t n_unlogged_rejections;
        usec_t rejection_log_usec;
        struct user_loads *users; /* conn/client-load.h; NULL: none yet */
        struct list dirty_conns;
        uint64_t n_events; /* the number of finished events; see conn/turn.h */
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
        struct chain_end *chain_ends; /* service/fetch-chain.h; NULL: none yet */
        struct hint *hints; /* where fetches ended, by partition and offset; NULL: none did */
        struct map fetch_sessions;
        struct excerpts *excerpts;   /* service/excerpts.c; NULL: no batch is cached */
        struct list waiting_fetches; /* for the fetch budget, oldest first */
        struct list waiting_jobs;    /* fetches that have their charge, and wait for a job */
        size_t waiting_job_bytes;    /* what they have charged */
        unsigned n_fetch_jobs;
        struct list all_queries;         /* offsets.c */
        struct timestamps *timestamps;   /* timestamp-spans.c */
        struct start_notes *start_notes; /* group-starts.c */
        struct standalones *standalones; /* standalones.c */
        struct list counting_purges;     /* purge.c */
        struct list openings;            /* produce-open.c */
        struct send_queue *send_queues;  /* service/send-queue.h */
        uint64_t n_queued_sends, n_shed_sends;
        struct list rejects;      /* ordered-reject.c */
        struct list job_calls;    /* job-call.c */
        struct list job_line;     /* job-call.c: requests that wait for a call */
        struct list id_inquiries; /* id-guard.c */
        /* I4 of id-guard.h: until when a topic is contested. Topics whose ids have the same remainder share an element. */
        usec_t id_contested_usec[251];
        struct result_index *result_index;
        usec_t result_dropped_usec; /* result-store.c; 0: never */
        usec_t task_replaced_usec;  /* produce-replace.c; likewise */
        struct list cold_calls;     /* cold/control.c */
        uint64_t producer_counter;  /* producer-ids.c */

        struct metrics metrics;
        struct group_scrape *group_scrape; /* report/group-sums.h; NULL: none is running */
        struct chronicle chronicle;
        struct history *history; /* report/history.h */
        struct auth *auth;       /* conn/auth.h */
        uint64_t rights_version; /* I1 of conn/principal.h */
        struct list watchers;    /* watch.c */
        unsigned n_watchers;
        uint64_t n_events_told;
        struct io_timer lag_timer; /* for who watches */
        bool lag_timer_is_set;
        struct io_timer quorum_timer; /* quorum.c */
        struct readiness *readiness;  /* report/readiness.h */
        struct list cleaners;         /* cleaner_config.cleaners */
        bool has_key_map;             /* cleaner_config.has_key_map */
        struct tiering *stager;       /* the one that has an object staged; cold/tiering.h */
        struct snapshots *snapshots;  /* snapshot.c */
        bool is_paused_for_backup;    /* backup/backup.h */
        struct ships *ships;          /* ship.c */
        struct mender *mender;        /* mend.c */
        struct scrubber *scrubber;    /* scrub.c */
        struct range_reads *range_reads;
        struct cold_cache *cold_cache;     /* cold/cache.h */
        struct cold_sampler *cold_sampler; /* cold/sample.h */
        struct ordered_coordinator *ordered;
        struct mirror_reports *mirror_reports; /* service/mirrors/mirrors.h */
        struct map uncopied;                   /* service/mirrors/uncopied.h */
        struct activities *activities;         /* report/activities.h */
        struct outbox *outboxes;               /* report/outboxes.h */
        struct zone_cache *zones;              /* service/schedules/schedule-times.h */
        size_t n_proposed_schedules, proposed_schedule_bytes; /* not yet applied */
        struct transaction_service *transactions;
        struct classic_coordinator *classic; /* kafka/classic.h */
        struct kafka_rejections *rejections; /* kafka/rejections.h */
        struct map share_sessions;           /* kafka/groups/share-session.h */
        struct peers *peers;                 /* the other nodes */
        struct slowness *slowness;           /* node/slowness.h */
        enum room told_room;                 /* what they were told last of our disk, … */
        size_t n_damaged_told;               /* … and how many replicas here were damaged then */
        bool has_peers; /* they were named, so it takes connections before it serves */
        struct leader_hint leader_hints[256]; /* by shard number, modulo their count */
        struct balancer *balancer;
        struct splitter *splitter;
        struct map guests;   /* front/relay-guest.c */
        usec_t tie_usec;     /* service/ties.c */
        struct drive *drive; /* brings about what shard 0 wants */
        struct mesh *mesh;   /* cluster/mesh.h */
        struct floor *floor; /* cluster/floor.h */
        bool auto_join;
        uint64_t n_cluster_changes; /* up to which cluster_settle() has looked */
        uint64_t n_setting_changes; /* the same of settings */
        uint64_t feature_level;     /* the highest that this node can do */
        struct list decisions;      /* decide.c: that wait for the one before */
        bool is_deciding, decisions_go_on;
        struct list hand_overs;        /* hand-over.c: requests that wait for their end */
        struct peer_call address_call; /* cluster.c: our address, to who decides */
        struct io_timer address_timer; /* it is told again */
        struct io_timer lost_timer;    /* cluster.c: nobody is known to lead */
        struct peer_call lost_call;    /* whether we belong to the cluster still */
        char *lost_leader;  /* the address of the leader, according to a follower; may be NULL */
        size_t lost_next;   /* who is asked next */
        bool is_doubted;    /* nobody leads, or others say that we were replaced */
        bool goes_by_names; /* … and it is dialed where the command line says */
        struct peer_node *named; /* that: who was named, and where */
        size_t n_named;
        struct birth *birth;               /* cluster.c; NULL: it was alone when it was born */
        struct state *no_state;            /* of a node that belongs to no cluster yet */
        struct birth_record *birth_record; /* how the cluster began; NULL: the log does not say */

        struct list group_config_changes; /* those in flight (group-config.c) */

        struct list trials;  /* conn/trial.h */
        struct trial *trial; /* the one whose request is being handled, or NULL */

        /* requests that change topics, one after the other (topics.c) */
        struct list topic_changes;
        struct list waiting_topic_changes; /* for on-demand shards */
        bool topics_are_changing, topic_changes_go_on;
        uint64_t n_partitions_gone; /* that topics had, when shards were last compared with them */

        /* See survey_is_due(). */
        bool is_routine; /* the event has only taken, or passed on, requests that move messages */
        struct io_timer survey_timer;
        uint64_t surveyed_index; /* of the metadata */
        bool must_survey;
};
