/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cluster that drmq-mirror reads: Kafka (kafka/) or DRMQ (native-source.c).
 *
 * The program has one thread. Each cluster has its own event loop, because TLS is configured per loop, and
 * source_wait() runs all of them. Messages flow through callbacks. The other operations block in
 * source_wait(), so messages keep flowing meanwhile. They are never called from a callback.
 *
 *  S1  A source never changes its cluster: it creates no topic, joins no group and commits nothing.
 *  S2  It delivers only committed data. Aborted batches and transaction markers become gaps.
 *  S3  It reconnects and finds new leaders by itself, with back-off, until it is freed.
 *  S4  Topics and partitions live as long as the source. A recreated topic is a new struct source_topic, and
 *      its messages are never delivered for the old one.
 *  S5  It has at most one fetch in flight per broker or shard, of at most SOURCE_FETCH_BYTES plus one batch.
 *      For a backlog on a distant DRMQ node, the fetches in flight may add up to twice that.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/settings.h"
#include "batch/batch.h"
#include "drmq.h"
#include "loop/io-loop.h"

#define SOURCE_TEXT_MAX 512u
#define SOURCE_ID_MAX 64u
#define SOURCE_FETCH_BYTES (4u << 20)
#define SOURCE_PARTITION_BYTES (1u << 20)
#define SOURCE_WAIT_MS 200u
#define SOURCE_HURRIED_WAIT_MS 5u

struct source;

/* The first few of some names, for a message. */
struct name_list {
        char text[SOURCE_TEXT_MAX];
        size_t n_more;
};

void name_list_add(struct name_list *l, const char *name);

struct source_partition {
        struct source_topic *topic;
        uint32_t number;

        /* The reader sets these two, and calls wake() after it has set is_wanted outside on_fetch(). If it moves
         * the offset to anywhere but source_fetch.next, the source forgets the leader epoch that it has seen. */
        int64_t offset; /* the next one to fetch */
        bool is_wanted;
        void *userdata;

        /* Set by refresh_offsets() and by every fetch; -1: not known yet. */
        int64_t start_offset;
        int64_t end_offset;     /* the last stable offset */
        int64_t high_watermark; /* the end, including open transactions */
};

struct source_topic {
        struct map_node by_name;
        struct list link;
        char *name;
        char id[SOURCE_ID_MAX]; /* printable; empty if the cluster has no topic ids */
        struct source_partition **partitions;
        uint32_t n_partitions;
        bool is_gone; /* deleted, recreated or no longer visible; it is not fetched any more */
        bool is_listed;
        void *userdata;

        /* The effective settings, including the cluster's defaults, by enum drmq_setting. 0: not set. */
        uint64_t settings[TOPIC_SETTINGS];
        uint64_t version; /* Topic.version of a DRMQ cluster, or 0 */
        /* These three are NULL or from mem_alloc(), and are freed with the topic. */
        char *configs; /* lines "name=value\n" that DRMQ can store (state/topics/topic-configs.h) */
        char *ignored; /* the configs that DRMQ cannot honor, as text for a warning */
        char *problem; /* why the topic cannot be copied now, for example because access is denied */
};

/* One whole batch that has passed batch_verify(), as the cluster stores it. The first one of a fetch may begin
 * before the offset that was requested. */
struct source_batch {
        struct batch_view view;
        /* These are 0 for Kafka. */
        int64_t append_time_ms, not_before_ms, expires_at_ms;
        uint8_t priority;
};

/* The result of a fetch for one partition. Everything is borrowed until on_fetch() returns. */
struct source_fetch {
        /* 0, or one of these, with .text. Errors that S3 covers are not reported.
         *  -ERANGE  .from is outside the partition. The partition's three offsets are up to date.
         *  -ESTALE  the log may have been truncated or replaced, for example because the epochs diverge or
         *           the connection was lost. The reader compares its last message, and then resumes.
         *  other    the partition cannot be read: -EACCES, -EBADMSG corrupt, -EPROTONOSUPPORT old format. */
        int error;
        const char *text;
        /* The source cannot tell whether these messages continue the previous ones. */
        bool is_doubtful;
        int64_t from; /* the offset that was requested; the reader ignores a result that is outdated */
        int64_t next; /* all committed messages in [from, next) are in the batches */
        const struct source_batch *batches;
        size_t n_batches;
};

/* The next offset that a group reads. */
typedef int (*source_group_offset_t)(const char *group,
                                     bool is_share,
                                     struct source_partition *p,
                                     int64_t offset,
                                     const char *metadata, /* NULL or empty: none */
                                     void *userdata);

/* The blocking operations return 0, or a negative errno with the reason in source.error: -ENOTCONN or -ETIMEDOUT
 * after source.timeout_usec; -EACCES or -EPERM if a login or TLS failed; -ECANCELED from source_wait(). */
struct source_ops {
        /* Blocks. Sets source.cluster_id, and lists all selected topics with their settings: calls
         * source_topic_update() for each, and source_topics_sweep() if the list was complete. */
        int (*refresh_topics)(struct source *s);
        /* Blocks. Updates the offsets of all partitions of topics that are not gone and have no problem. Each
         * offset is read from the partition's leader, after this call began. */
        int (*refresh_offsets)(struct source *s);
        /* Blocks. Reports the committed offsets of the selected groups in topics that are not gone, one group
         * after another. It returns an error from @on_offset, which may be called from the loop. */
        int (*list_groups)(struct source *s, source_group_offset_t on_offset, void *userdata);
        /* Starts fetches for wanted partitions where none is in flight. The source also does that by itself
         * after each response. */
        void (*wake)(struct source *s);
        /* Closes the connections, calls source_done() and frees @s. */
        void (*free)(struct source *s);
};

struct source {
        const struct source_ops *ops;
        struct io_loop *loop; /* owned by the implementation */
        size_t topic_bytes, partition_bytes;
        struct map topics;      /* by name; without those that are gone */
        struct list all_topics; /* with those that are gone */
        char cluster_id[SOURCE_ID_MAX];
        char error[SOURCE_TEXT_MAX];
        struct name_list unselected; /* the other topics of a DRMQ cluster */
        bool is_drmq;                /* a Kafka source sets it if the brokers are DRMQ nodes */

        /* The reader sets the rest before the first operation. */
        usec_t timeout_usec;
        const char *old_name, *new_name; /* of the topic of --restore; otherwise NULL */
        /* The long poll. The reader shortens it while partitions are about to become wanted, because they
         * have to wait for the fetch in flight. */
        uint32_t wait_ms;
        /* Whether the user asked for the name. Topics that are internal to Kafka are never listed. */
        bool (*selects_topic)(const char *name, void *userdata);
        bool (*selects_group)(const char *name, void *userdata);
        /* Called from the loop, for each partition that a response mentions. */
        void (*on_fetch)(struct source_partition *p, const struct source_fetch *f, void *userdata);
        void *userdata;
};

/* The constructors do not connect. They return 0, or a negative errno that they have logged: -EINVAL for an invalid
 * address list or file. @properties: the path given with -F, or NULL. */
int kafka_source_new(const char *brokers, const char *properties, struct source **ret);

/* ---- For implementations ---- */

/* Topics and partitions are allocated zeroed with the given sizes, so an implementation can embed them as the first
 * member of its own structs. Adds @loop to those that source_wait() runs. */
void source_init(struct source *s,
                 const struct source_ops *ops,
                 struct io_loop *loop,
                 size_t topic_bytes,
                 size_t partition_bytes);
void source_done(struct source *s);
/* Sets s->error, and returns @r. */
int source_set_error(struct source *s, int r, const char *format, ...) _printf_(3, 4);

/* Returns NULL if there is no such topic, or if it is gone. */
struct source_topic *source_topic_find(const struct source *s, const char *name);
/* Finds or adds a topic, and adds missing partitions. If the id has changed, the old topic is gone. An empty id
 * matches any other.
 * Return: 0; -ENOMEM. */
int source_topic_update(struct source *s,
                        const char *name,
                        const char *id,
                        uint32_t n_partitions,
                        struct source_topic **ret);
/* Marks the topics as gone that were not updated since the previous sweep. */
void source_topics_sweep(struct source *s);

/* Waits for events on the loops of all sources, and handles them once.
 * Return: 0; -ETIMEDOUT @deadline_usec (monotonic) has passed; -ECANCELED after SIGINT or SIGTERM. */
int source_wait(usec_t deadline_usec);
