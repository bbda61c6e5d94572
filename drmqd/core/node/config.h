/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The types that the owner of a broker passes to it (broker.h), and their defaults. */

#include "base/macro.h"
#include "base/time.h"
#include "base/trace.h"
#include "state/cluster/review.h"
#include "auth/rotation.h"
#include "state/cluster/outside.h"

#define REQUEST_BUDGET_BYTES_DEFAULT (UINT64_C(48) << 20)
#define FETCH_BUDGET_BYTES_DEFAULT (UINT64_C(32) << 20)
#define RESERVE_BYTES_DEFAULT (UINT64_C(64) << 20)
#define CHECKPOINT_BYTES_DEFAULT (UINT64_C(128) << 20)
#define ANSWER_BUDGET_BYTES_DEFAULT (UINT64_C(48) << 20)
#define POLL_BUDGET_BYTES_DEFAULT (UINT64_C(48) << 20)
#define CONNECTIONS_MAX_DEFAULT 10000u
/* Of one connection: requests under way, and bytes of answers that are not written yet. Past either
 * it is not read. */
#define REQUESTS_PER_CONNECTION_DEFAULT 512u
#define CONNECTION_OUT_BYTES_DEFAULT (UINT64_C(4) << 20)
#define POLL_USEC_MAX_DEFAULT (10 * USEC_PER_MINUTE)
#define PARTITIONS_MAX_DEFAULT 1000000u
#define POSITIONS_MAX_DEFAULT 1000000u
#define DELAYED_MAX_DEFAULT 10000000u
#define FAILED_MAX_DEFAULT 2000000u
#define CLASSIC_BYTES_MAX ((size_t) 64 << 20)
#define GROUP_IDLE_USEC_DEFAULT (7 * USEC_PER_DAY)
#define JOIN_GRACE_USEC_DEFAULT (300 * USEC_PER_SEC)
#define SNAPSHOTS_MAX_DEFAULT 16u
#define CATCH_UP_RATE_DEFAULT (UINT64_C(200) << 20)
/* At a lower rate, the reads of a file transfer would time out while they wait for their turn. */
#define THROTTLE_RATE_MIN (UINT64_C(400) << 10)
#define THROTTLE_RATE_MAX (UINT64_C(1) << 40)
#define SPREAD_AFTER_USEC_DEFAULT (10 * USEC_PER_SEC)
#define REPLACE_AFTER_USEC_DEFAULT (10 * USEC_PER_MINUTE)
#define MOVES_PER_NODE_DEFAULT 2u
#define IDLE_USEC_DEFAULT (30 * USEC_PER_SEC)
#define ELECTION_TIMEOUT_USEC_DEFAULT (600 * USEC_PER_MSEC)
#define HEARTBEAT_USEC_DEFAULT (150 * USEC_PER_MSEC)
#define METRICS_PARTITIONS_DEFAULT 1000u
/* A report of so many is one step of the event loop, and one frame. */
#define METRICS_PARTITIONS_MAX 5000u

#define BROKER_LISTENERS_MAX 8u
/* The URL of a node's gateway spreads as the address of a listener without a port. No configured name has a slash. */
#define LISTENER_GATEWAY "/gateway"

struct io_stream;
struct problem_list;
struct issuer_fetch;
struct token_check;

/* The contents of the files that a new node needs. The receiver frees them. */
struct join_secrets {
        char *secret, *metrics_token, *issuer;
};

/* The keys that a rotation changes. Of each pair, the first is used, and the second is also accepted or is NULL. */
struct broker_keys {
        struct {
                const uint8_t *bytes;
                size_t n;
        } secrets[2], metrics_tokens[2];
        const char *local_ca; /* borrowed until the next change */
        /* A CA for these certificates was removed, so their connections must be verified again. */
        bool closes_certified_clients, closes_links;
};

/* See listeners.h. */
struct broker_listener {
        const char *name;
        uint16_t port;       /* that its clients connect to on this node */
        const char *address; /* that they are given for this node */
};

/* The rights of a client without a login. */
enum anonymous_access {
        ANONYMOUS_UNSET, /* ANONYMOUS_ADMIN for local clients, and ANONYMOUS_NONE for others */
        ANONYMOUS_ADMIN, /* everything */
        ANONYMOUS_DATA,  /* read and write all topics, in any group */
        ANONYMOUS_NONE,
};

struct transaction_limits {
        uint64_t ids_max;        /* per shard */
        uint64_t partitions_max; /* per transaction */
        uint64_t aborted_max;    /* aborted ranges per shard */
        usec_t timeout_usec_max;
        usec_t id_expiry_usec;
        int16_t epoch_max; /* then the producer id changes; lowered only by tests */
};

/* See cold/tiering.h. 0 stands for the default. */
struct tiering_config {
        uint64_t object_bytes;
        usec_t upload_usec; /* the longest that a message waits for upload */
        usec_t grace_usec;  /* before garbage is deleted */
        /* Only tests set these. */
        usec_t sweep_usec;
        usec_t tick_usec; /* how often it looks for work, and the first wait after a failure */
        uint64_t catalog_max;
};

#define OIDC_TEXT_MAX 255u
#define OIDC_REFRESH_USEC_DEFAULT (5 * USEC_PER_MINUTE)

/* See conn/issuer.h. NULL stands for the default. */
struct oidc_config {
        struct issuer_config {
                char *issuer, *audience, *audience_claim, *user_claim, *groups_claim;
                char *keys_file, *ca_file;
                bool omits_empty_groups;
        } issuers[ISSUERS_MAX];
        char *client_id, *scope, *login_parameters; /* the dashboard's, at the first issuer */
        usec_t refresh_usec;
};

struct broker_config {
        const char *data_dir;
        const char *node_name;
        uint64_t node_id;      /* 0: whoever the directory says */
        const char *advertise; /* address that metadata gives out */
        const char *listen_ip; /* behind that address; NULL: all of the machine's, or unknown */
        const char *rack;      /* NULL: none */
        uint64_t only_role;    /* as in struct node_labels */
        const struct broker_listener *listeners;
        size_t n_listeners;
        const char *version;
        uint64_t pid;           /* for status */
        usec_t started_usec;    /* io_now() when the process began: for status */
        bool auto_create;       /* a topic is made when it is first sent to */
        bool verify_compressed; /* check the records of compressed batches too */
        uint64_t default_partitions;
        uint64_t default_replicas;
        usec_t initial_rebalance_usec;
        usec_t join_grace_usec;                    /* service/groups/declared.h; 0: none */
        usec_t group_idle_usec, group_expiry_usec; /* groups/idle.h; 0: never */
        uint64_t segment_bytes;                    /* of data shards */
        uint64_t checkpoint_bytes;
        usec_t sync_usec;       /* of data shards: see struct shard_log_config */
        uint64_t direct_mode;   /* enum direct_mode */
        uint64_t journal_bytes; /* see struct journal_config */
        uint64_t journal_start_writes;
        uint64_t reserve_bytes;
        /* of data shards: what is more, or older, goes, the oldest segments first; 0: off */
        uint64_t log_max_bytes;
        usec_t log_max_age_usec;
        usec_t scrub_interval_usec;      /* 0: no scheduled passes */
        uint64_t cold_cache_bytes;       /* 0: the default */
        uint64_t scrub_bytes_per_second; /* of a requested pass; 0: no limit */
        usec_t clean_within_usec;        /* this and the next four: struct cleaner_config */
        bool sorts_log;
        uint64_t compact_memory_bytes;
        uint64_t clean_bytes_per_second;
        uint64_t log_lag_bytes;
        struct tiering_config tiering;
        /* half-received and unanswered requests of all connections */
        uint64_t request_budget_bytes;
        uint64_t fetch_budget_bytes;  /* answers to fetches that are being read or sent */
        uint64_t answer_budget_bytes; /* other answers that wait to be sent */
        uint64_t poll_budget_bytes;   /* long polls that wait */
        uint64_t group_bytes;         /* of data shards: see struct shard_log_config, … */
        uint64_t append_budget_bytes; /* … this too */
        uint64_t log_buffers_bytes;   /* the limit of log/segments/buffers.h */
        uint32_t log_buffer_bytes;    /* the size of each; only tests change it */
        uint64_t row_cache_bytes;     /* only tests set it; 0: twice the fetch budget */
        uint64_t connections_max;
        uint64_t requests_per_connection;
        uint64_t connection_out_bytes;
        uint64_t batch_bytes_max;         /* a larger one is refused */
        usec_t poll_usec_max;             /* a long poll is answered after so long */
        uint64_t partitions_max;          /* of all topics: none are made past it */
        uint64_t positions_max;           /* committed ones: no new ones are taken past it */
        uint64_t delayed_max, failed_max; /* messages, per shard */
        uint64_t dedup_ids;               /* per shard */
        usec_t dedup_age_usec;
        uint64_t queue_ids_max; /* of all shards; it follows from the node's memory */
        uint64_t history_bytes;
        usec_t history_age_usec;
        uint64_t snapshots_max; /* that may be held at a time */
        struct transaction_limits transactions;
        /* half a frame, no greeting, or answers not taken for so long end a connection */
        usec_t idle_usec;
        uint64_t metrics_partitions; /* so many partitions have series of their own */
        /* Other nodes; none: a single one, if its directory does not say more. */
        const struct broker_peer *nodes;
        size_t n_nodes;
        const void *secret; /* that the nodes of a cluster share; NULL: none */
        size_t secret_bytes;
        bool must_have_secret; /* it can be reached from outside: without one no node gets in */
        bool lacks_unix_socket;
        bool verifies_clients; /* tls.require_client_certificate */
        bool requires_tls;     /* tls.required */
        const char *local_ca;  /* see conn_tls_ca(); borrowed for the life of the broker */
        bool auto_join;        /* admit new nodes that were not added first */
        uint64_t mesh_nodes;   /* this and the next two: cluster/mesh.h; 0: the default */
        usec_t gossip_interval_usec;
        uint64_t gossip_fanout;
        uint64_t anonymous; /* enum anonymous_access */
        /* The cluster-wide auth.anonymous of a cluster that this node bootstraps. */
        uint64_t initial_anonymous;
        uint32_t uid; /* of the daemon: like root, an administrator on the Unix socket */
        /* The user that is created if the cluster has no administrator. NULL password: none is. */
        const char *admin_user, *admin_password;
        const char *metrics_token; /* NULL: none */
        struct oidc_config oidc;
        usec_t election_timeout_usec;
        usec_t heartbeat_usec;
        uint64_t feature_level; /* the highest that it offers; 0: that of this build */
        uint64_t
                catch_up_bytes_per_second; /* files, to who is sent them (core/repair/ship.h); 0: no limit */
        uint64_t throttle_bytes_per_second; /* a second limit for the same; 0: none */
        usec_t replace_after_usec;          /* this and the next: cluster/balancer.h; 0: never */
        uint64_t moves_per_node;
        usec_t spread_after_usec;   /* 0: the balancer splits shards only on request */
        uint64_t peer_window_bytes; /* unanswered appends to a follower; 0: by the round trip */
        uint32_t
                peer_whole_bytes; /* an append that is longer travels in parts (core/peer/peer.h) */
        uint64_t tail_bytes;      /* of a shard: entries that are kept in memory for followers */
        const struct tracer *tracer; /* borrows until broker_free(); may be NULL */
};

/* A node of --peers, or of --join. */
struct broker_peer {
        uint64_t node_id; /* 0: it is to be asked to let us in */
        const char *address;
};

/* What only the process can know of itself. */
struct broker_usage {
        uint64_t resident_bytes;
        usec_t cpu_usec;  /* user and system */
        uint64_t n_files; /* descriptors in use */
        uint64_t n_files_max;
        uint64_t n_file_waits;
        uint64_t virtual_bytes;
        usec_t start_time_usec;              /* since the Unix epoch */
        uint64_t received_bytes, sent_bytes; /* on all connections */
        int64_t certificate_expiry;          /* seconds since the Unix epoch; 0: there is none */
        uint64_t n_failed_handshakes;
        uint64_t n_offloaded, n_ever_offloaded; /* connections on I/O threads */
};

struct broker_events {
        void (*on_ready)(void *userdata);
        void (*on_stopped)(void *userdata);
        /* The disk lied, or memory for what must not fail is gone: the process must stop. Or the node
         * was removed from its cluster (-EKEYREVOKED), or can be of none (-EXDEV, -EOPNOTSUPP). @error: negative
         * errno. The reason has already been logged. */
        void (*on_fatal)(void *userdata, int error, const char *what);
        /* For metrics: fills @ret in as far as it can; what it leaves is 0. NULL: nobody knows. */
        void (*on_usage)(void *userdata, struct broker_usage *ret);
        /* Why the TLS certificate needs attention, or NULL. It must be cheap. May be NULL. */
        const char *(*certificate_problem)(void *userdata);
        /* Adds the problems that only the process layer can see. May be NULL. */
        void (*find_problems)(void *userdata, uint64_t node_id, struct problem_list *l);
        /* These two block, and run in a job: see conn/issuer.h. They may be NULL if there is no issuer. */
        int (*fetch_issuer)(struct issuer_fetch *f);
        int (*verify_token)(struct token_check *t);
        /* Returns what replaces a wildcard in @advertise for this client, or else NULL. @client may be NULL, and so may this. */
        const char *(*own_address)(void *userdata, struct io_stream *client);
        /* Returns the address to which socket @i is bound, or NULL after the last. May be NULL. */
        const char *(*bound_address)(void *userdata, size_t i);
        /* Returns an array by enum backup_task. May be NULL. */
        const struct backup_status *(*read_backups)(void *userdata);
        /* Returns NULL, or why the step has failed. May be NULL. */
        const char *(*rotate)(void *userdata,
                              const struct rotation_call *call,
                              struct rotation_state *ret);
        /* Returns -EPERM unless cluster.join_tokens is set, and -EBUSY while the secret rotates. May be NULL. */
        int (*read_join_secrets)(void *userdata, struct join_secrets *ret);
        /* Whether the cluster can set a key of the configuration: asked where shard 0 is led, before it is
         * logged. @value: empty: it is to set it no more. NULL: it can set none. Return: 0; -EINVAL, and why
         * in a new string; -ENOMEM. */
        int (*on_judge_setting)(void *userdata,
                                const char *key,
                                const char *value,
                                char **reterr_text);
        /* What the cluster sets may be different, see broker_cluster(): the owner calls
         * broker_reconfigure(). At least once before a client is served. NULL: it is not followed. */
        void (*on_settings)(void *userdata);
        /* Called at the end of every event, so it must be cheap. Between two calls, broker_summary() does
         * not change. May be NULL. */
        void (*on_event_done)(void *userdata);
};

/* How Kafka's DescribeConfigs reports a key under Kafka's name for it. */
enum alias_form {
        ALIAS_NONE, /* not at all, because the two are only similar */
        ALIAS_BOOLEAN,
        ALIAS_INT,
        ALIAS_LONG, /* -1 stands for "off" */
        ALIAS_TEXT,
        /* These values come from the running node. */
        ALIAS_NODE_ID,
        ALIAS_RACK,
        ALIAS_REPLICAS,
        ALIAS_LISTENERS,
        ALIAS_ADVERTISED,
        ALIAS_LEADER_RATE,
        ALIAS_FOLLOWER_RATE,
};
#define SETTING_ALIASES_MAX 2u

/* One key of the configuration, for who asks the node for it (FRAME_CONFIG). */
struct broker_setting {
        char *name;
        char *value;
        char *default_value;
        char *source;  /* "default", "cluster", "file", "environment", "command line" */
        char *where;   /* "FILE:LINE", a variable, an option; else empty */
        char *pending; /* what a restart would make of it; empty: the same */
        bool can_reload;
        bool is_time;
        uint64_t number; /* the value, if it is numeric; a time is in milliseconds */
        struct setting_alias {
                const char *name;
                enum alias_form form;
        } aliases[SETTING_ALIASES_MAX];
        size_t n_aliases;
};
