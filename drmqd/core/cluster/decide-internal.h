/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by decide.c, which queues, proposes and answers decisions, and the files that validate each kind. A judge_*()
 * function writes the operations of a request to @w, or returns why it is rejected. The invariants are those of decide.c. */

#include <stdarg.h>
#include <stdio.h>

#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

struct decision {
        struct list link; /* broker.decisions */
        struct waiter waiter;
        struct broker *broker;
        struct request *request; /* NULL: nobody asked, or the client is gone */
        void *message;           /* as its type says; message_free() */
        uint16_t type;
        const char *id; /* of the event; NULL: it is told of elsewhere */
        char text[512]; /* of the event; or why it is refused */
        uint64_t shard; /* that was added */
        bool is_move;   /* of the balancer */
        /* An on-demand shard is wanted if this is not the default class. */
        struct shard_class class;
        uint64_t n_class_partitions;
        uint64_t class_nodes[SHARD_REPLICAS_MAX]; /* of a replica assignment; otherwise zero */
};

static inline const struct cluster *cluster_of(const struct decision *d) {
        return &broker_metadata(d->broker)->state->cluster;
}

static inline uint64_t my_id(const struct broker *b) {
        return datadir_identity(b->datadir)->node_id;
}

_printf_(3, 4) static inline enum drmq_error
        refuse(struct decision *d, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(d->text, sizeof(d->text), format, ap);
        va_end(ap);
        return code;
}

_printf_(3, 4) static inline enum drmq_error
        decide(struct decision *d, const char *id, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(d->text, sizeof(d->text), format, ap);
        va_end(ap);
        d->id = id;
        return DRMQ_ERROR_NONE;
}

/* decide-nodes.c */
bool decide_address_is_good(const char *address);
/* Who else has it. 0: nobody, by that name. */
uint64_t decide_find_address(const struct cluster *c, const char *address, uint64_t but);
/* Whether the cluster can take a new node with this ID and address. */
enum drmq_error judge_room(struct decision *d, uint64_t id, const char *address);
/* I3: whether those of a shard's nodes that stay can go on without @gone. */
bool decide_can_do_without(const struct broker *b, const struct cluster_shard *s, uint64_t gone);
enum drmq_error judge_node_change(struct decision *d, struct byte_writer *w);

/* decide-join.c */
/* A node wants to come in, to come back, or has another address. */
enum drmq_error judge_join(struct decision *d, struct byte_writer *w);

/* decide-shards.c */
/* Who is there. Return: how many. */
size_t decide_find_up(const struct broker *b, uint64_t ret[static CLUSTER_NODES_MAX]);
enum drmq_error judge_shard_add(struct decision *d, struct byte_writer *w);
enum class_step decide_next_class_step(const struct broker *b,
                                       struct shard_class k,
                                       uint64_t n_partitions,
                                       struct cluster_shard *ret);
void decide_add_class_shard(struct decision *d, struct byte_writer *w);
/* A shard is to have more replicas, or fewer. */
enum drmq_error judge_shard_change(struct decision *d, struct byte_writer *w);
enum drmq_error judge_split(struct decision *d, struct byte_writer *w);
/* A node is to lead a shard from now on, where it can. */
enum drmq_error judge_preference(struct decision *d, struct byte_writer *w);
enum drmq_error judge_balance_change(struct decision *d, struct byte_writer *w);
enum drmq_error judge_replicas_change(struct decision *d, struct byte_writer *w);

/* decide-settings.c */
enum drmq_error judge_setting(struct decision *d, struct byte_writer *w);

/* decide-plan.c */
/* One thing that is to be decided because of what is so. */
void decide_plan_one(struct decision *d, struct byte_writer *w);
