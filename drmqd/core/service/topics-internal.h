/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by topics.c, which queues and proposes changes of topics, and the files for each subject. The invariant is that of
 * topics.c. */

#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"

/* How many topics of one request are named in the journal; the rest are counted. */
#define TRACED_MAX 10u

struct change {
        struct list link; /* broker.topic_changes or broker.waiting_topic_changes */
        struct waiter waiter;
        struct request *request; /* NULL: the client is gone */
        struct broker *broker;
        void *message;           /* as its type says; message_free() */
        enum drmq_error *errors; /* per topic that is named */
        size_t n_errors;
        const char *invalid_settings; /* why the settings of an alter request were rejected */
        struct principal author;      /* it outlives the connection */
        char *author_groups;
        enum admin_op op;
        const char *names[TRACED_MAX]; /* the first topics that it concerns; of the message */
        size_t n_topics;
        struct plan_spread *spread; /* where new partitions go */
        struct dropped {
                uint64_t id, shard;
        } * dropped; /* partitions of deleted topics; mem_free() */
        size_t n_dropped;
        size_t n_dropped_allocated;

        /* On-demand shards. The first two describe the current attempt. */
        uint64_t class_partitions
                [CLASSES_MAX]; /* in all, with the new ones; 0: the class gets none */
        bool lacks_metadata;   /* a node's rack or roles may not be logged yet */
        struct io_timer timer;
        usec_t deadline_usec, retry_usec;
        uint64_t n_cluster_changes;

        /* Replica assignments in the current attempt. */
        struct assigned {
                struct replica_assignment current; /* of the topic that is being written */
                struct shard_class next_class;
                const uint64_t *next_nodes; /* of a shard to add; NULL: none */
                bool lacks_shard;
                char problem[ASSIGNMENT_PROBLEM_MAX];
        } assigned;
};

/* topics.c */
struct change *change_free(struct change *c);
DEFINE_CLEANUP(struct change *, change_free)
void change_write_op(struct change *c, struct byte_writer *w, enum admin_op op, const char *name);
void change_on_done(struct waiter *w, int error);

/* topics-metadata.c */
void metadata_answer(struct request *r, const Drmq__Proto__MetadataRequest *q);

/* topics-place.c */
uint64_t topics_charged_user(const struct request *r);
/* Whether so many partitions may be made (limits.partitions). */
bool topics_have_room(struct broker *b, uint64_t user_id, uint64_t n_new);
/* The class of a new topic that asked for these values, where 0 and false mean the default. */
struct shard_class
topics_class_asked(const struct broker *b, uint32_t n_replicas, bool is_rack_aware);
/* Whether a new topic can have class @k. Just after a start, shard 0 may not have the racks and
 * roles of all nodes yet. This then sets c->lacks_metadata, so that the change waits. */
bool change_allows_class(struct change *c, struct shard_class k);
/* Selects the nodes, if any, for the next change_write_partitions(). Returns false if they are not possible. */
bool change_assign(struct change *c,
                   const struct topic *t,
                   const uint64_t *nodes,
                   size_t n_nodes,
                   size_t n_partitions);
/* The shards of new partitions: those of @with, number by number, else spread over those of class @k. */
void change_write_partitions(struct change *c,
                             struct byte_writer *w,
                             const char *name,
                             const struct topic *with,
                             struct shard_class k,
                             uint32_t first,
                             uint32_t n_partitions,
                             uint64_t first_id);
/* The id behind all that a shard knows. */
uint64_t topics_next_known_id(const struct shard *s);
/* I1. Where shard 0's log has lost its end, ids that it had given may be known to data shards only:
 * they are never given again. */
uint64_t topics_next_partition_id(const struct broker *b);

/* topics-create.c */
void change_create(struct change *c, struct byte_writer *w);
void change_create_missing(struct change *c, struct byte_writer *w);
void change_alter(struct change *c, struct byte_writer *w);

/* topics-delete.c */
void change_delete(struct change *c, struct byte_writer *w);

/* topics-answer.c */
const char *topic_error_text(const char *name, enum drmq_error code);
/* @error: why nothing of it is in the log. */
void change_answer(struct change *c, int error);

/* topics-drop.c */
/* Ids are given one after the other, and never again: so many are not there any more. Others that were
 * passed over do no harm. */
uint64_t topics_count_gone(const struct broker *b);
/* What was on deleted topics goes from its shards, as far as they are led from here. */
void change_drop_partitions(struct change *c);
