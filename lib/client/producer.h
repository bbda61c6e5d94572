/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Messages to batches, batches to the log, in order and once.
 *
 * Each partition has one open batch. It is sealed when it is full, when it has lingered, or when
 * the producer is flushed; with no linger and nothing under way, at once. Sealed batches of any
 * number of partitions travel together in produce requests of a few MiB at most, of
 * which a few are under way at a time; of one partition up to PRODUCER_IN_FLIGHT_MAX batches, each
 * in a request of its own.
 *
 * The batches that wait in a partition are sent as a *run*, which counts as one batch in that
 * window, here and on the node. Each still has its own priority, times and result. In a topic of steps, batches grow instead.
 *
 * A shard's delay is the shortest time that an acknowledgement takes. If it is short, a producer without linger keeps
 * one batch of a partition in flight, because the next one then grows at little cost. If it is long, all
 * PRODUCER_IN_FLIGHT_MAX are used. Nodes remember no more batches than that, so a long link is filled by larger ones.
 * Batches that are neither full nor flushed are then paced, one request for each write of the log. A request that came
 * sooner would only wait for a follower's disk, and the messages after it for room in the window.
 *
 * Once, in order: every batch has a producer id and a sequence, numbered on in its partition. What
 * is not answered, or answered by an error that may pass, is sent again as it is: all batches of
 * that partition that are under way come back first, then they go out again from the oldest on, so
 * that the order is kept; a node that has one already says so, and that is success. A batch that
 * fails for good leaves a gap: what follows goes under the id's next epoch, in which sequences begin
 * anew; what may have been appended in the old one fails. A node that has something of the new epoch
 * takes nothing of the old one any more: so what was given up, and comes late, is in front of what
 * follows, or nowhere.
 *
 * Each batch goes to the leader of its partition's shard; the shards have windows of their own, and
 * none waits for another. Where the leader goes, or its connection breaks, what was under way goes
 * to the next one, in order, as it is; nothing later is sent before that has come back. A leader
 * that says nothing keeps what it was given until another one is known.
 *
 * Without idempotence one batch a partition is under way (so the order is kept), and a repetition
 * may double it.
 *
 * Atomic: everything between two flushes is one request: one entry of the log, or nothing. So all
 * of it is of one shard; what is of another is refused before anything is sent.
 *
 * Transactional: the coordinator chooses the id and the epoch, so nothing can follow a batch that has failed.
 * The owner of the producer ends each transaction, and then sets the next epoch.
 */

#include "batch/batch.h"
#include "batch/compress.h"
#include "batch/partitioner.h"
#include "client/call.h"
#include "proto/table.h"

#define PRODUCER_REQUEST_BYTES ((size_t) 1 << 20)
#define PRODUCER_IN_FLIGHT_MAX 5u
#define PRODUCER_RUN_BATCHES_MAX 2048u
/* A batch that cannot be sent yet grows by this much for each microsecond of the round trip, up to the maximum. */
#define PRODUCER_GROWN_BYTES_PER_USEC 128u
/* It also limits runs and requests. Two entries of this size fit in a group commit of 4 MiB. */
#define PRODUCER_GROWN_BYTES_MAX ((size_t) 2040 << 10)
/* On a long link, the window must also cover the time that a request takes to pass through both hops. */
#define PRODUCER_FAR_RUN_BYTES_MAX (UINT64_C(3) << 20)
/* Of a shard: requests, and runs in them, that are under way. Past either, batches
 * stay open and fill: so thousands of partitions are written to in larger batches the busier the
 * node is. */
#define PRODUCER_REQUESTS_MAX 5u
#define PRODUCER_BATCHES_MAX 1024u
/* Without runs, the buffer would hold so many small batches that they time out behind each other. A caller that
 * can wait therefore does so at this many in one partition. */
#define PRODUCER_QUEUED_MAX 256u
/* Nodes forget a producer after 24 h: one idle for half of that takes a new id. */
#define PRODUCER_IDLE_USEC (12 * USEC_PER_HOUR)
/* Partitions may be added to a topic: asked for again this often, while it is written to. */
#define PRODUCER_METADATA_USEC (5 * USEC_PER_MINUTE)
#define PRODUCER_PARTITION_ANY UINT32_MAX
#define PRODUCER_TRANSACTION_ID_MAX 1024u

struct producer;

enum producer_acks {
        PRODUCER_ACKS_ALL,
        PRODUCER_ACKS_LEADER,
        PRODUCER_ACKS_NONE,
};

enum producer_partitioner {
        PRODUCER_MURMUR2,
        PRODUCER_CRC32,
        PRODUCER_ROUND_ROBIN,
        PRODUCER_CALLBACK,
};

/* What became of a batch; borrowed until return. */
struct producer_delivery {
        const char *topic;
        uint32_t partition;
        uint64_t base_offset; /* without acks: unknown, 0 */
        uint32_t n_messages;
        uint64_t n_bytes;     /* keys, values, headers */
        const uint64_t *tags; /* NULL: not wanted */
        int error;            /* 0, or negative errno */
        const char *text;
        bool is_watched; /* by producer_watch_last() */
};

/* What became of one message. */
struct producer_outcome {
        bool has_ended;
        int error;
        uint64_t offset; /* without acks: unknown, UINT64_MAX */
        char text[CALL_TEXT_MAX];
};

struct producer_config {
        enum producer_acks acks;
        enum codec codec;
        int level;
        usec_t linger_usec;
        size_t batch_bytes;
        bool has_fixed_batches; /* they never grow beyond batch_bytes */
        size_t buffer_bytes;    /* of messages that have not ended */
        usec_t timeout_usec; /* from a batch's opening, atomic: from the flush; USEC_INFINITY: none */
        bool is_idempotent;
        bool is_atomic;
        bool may_span; /* the caller sends an atomic request as a transaction if producer_is_separated() */
        bool has_tags;
        /* After a batch has failed, its partition takes no more messages. Without has_tags, a delivery has
         * the tag of its first message only. */
        bool is_gapless;
        bool adapts_buffer; /* use only as much of the buffer as the link carries well within the timeout */
        enum producer_partitioner partitioner;
        uint32_t (*pick)(void *userdata, const void *key, size_t key_size, uint32_t n_partitions);
        void *pick_userdata;
        /* Called from the loop, and from producer_flush() where memory is short; never from
         * producer_free(). Must not call the producer. */
        void (*on_delivery)(const struct producer_delivery *d, void *userdata);
        /* A node refused a batch for now: it is sent again within its time. As on_delivery. */
        void (*on_refused)(int error, const char *text, void *userdata);
        /* Batches wait for a leader, or do not any more. As on_delivery. */
        void (*on_waiting)(bool is_waiting, const char *text, void *userdata);
        void *userdata;
};

#define PRODUCER_CONFIG_DEFAULT                                                                    \
        ((struct producer_config){                                                                 \
                .linger_usec = 5 * USEC_PER_MSEC,                                                  \
                .batch_bytes = 256 * 1024,                                                         \
                .buffer_bytes = 32 << 20,                                                          \
                .timeout_usec = 30 * USEC_PER_SEC,                                                 \
                .is_idempotent = true,                                                             \
        })

/* A message; all is copied. */
struct producer_message {
        const char *topic;
        uint32_t partition; /* PRODUCER_PARTITION_ANY: by key, or in turn */
        const void *key;    /* NULL: none */
        size_t key_size;
        const void *value; /* NULL: none */
        size_t value_size;
        const struct record_header *headers;
        size_t n_headers;
        int64_t timestamp_ms;
        /* Of a batch in the log: a message with others than those before it begins the next one. */
        int64_t not_before_ms; /* 0: at once */
        int64_t expires_at_ms; /* 0: never */
        uint8_t priority;
        bool needs_topic; /* never create the topic */
        bool may_wait;    /* see PRODUCER_QUEUED_MAX */
        uint64_t tag;
};

struct producer_sums {
        uint64_t n_sent;
        uint64_t n_acknowledged;
        uint64_t n_failed;
        uint64_t n_in_doubt; /* failed, but may have been stored */
        uint64_t n_bytes_acknowledged;
        uint64_t n_retries;
};

/* @c: borrows until producer_free(). @config: borrows until return. Return: 0; -ENOMEM; -EINVAL out
 *         of range. */
int producer_new(struct roster *c, const struct producer_config *config, struct producer **ret);
/* What has not ended is dropped. Takes NULL, returns NULL. */
struct producer *producer_free(struct producer *p);
DEFINE_CLEANUP(struct producer *, producer_free)

/**
 * producer_append() - take a message
 * @m: borrows until return
 *
 * Return: 1 taken, and a batch was sealed by it (there is something to write or read: run the
 * loop); 0 taken; -EAGAIN the buffer is full, or the topic's partitions are being asked for: run
 * the loop and try again; -EMSGSIZE over MESSAGE_BYTES_MAX, or over what an atomic request holds
 * (which has failed then, up to the next flush, where the caller cannot do without the message);
 * -EXDEV an atomic request has messages of
 * another shard (fails as the one above); -EINVAL no topic's name, or an atomic request has messages with other times or another priority for this
 * partition; -ENXIO no such partition; -ENOENT no such topic, and other answers of
 * the node: producer_error() says it in words; -ENOMEM.
 */
int producer_append(struct producer *p, const struct producer_message *m);
/**
 * producer_watch_last() - learn what becomes of the message that was just taken
 * @o: borrows until it has ended, or until producer_unwatch()
 *
 * To be called at once after producer_append(). The message does not linger. One at a time is
 * watched.
 */
void producer_watch_last(struct producer *p, struct producer_outcome *o);
void producer_unwatch(struct producer *p);
/* After producer_append() said -EAGAIN: whether it is worth trying again. Lets a part of the buffer
 * drain first. */
bool producer_is_ready(const struct producer *p);
/**
 * producer_settle_with() - what is there is sent with an outcome of a group's message
 * @row:   borrows until return
 * @shard: of its partition
 *
 * Of an atomic producer, between the last message and the flush. Both are in the log, or neither; the
 * messages fail with -ESTALE where the lease has ended.
 *
 * Return: 0; -EXDEV the messages are of another shard.
 */
int producer_settle_with(struct producer *p, const struct settle_row *row, uint64_t shard);

/* Of a redrive, as in ProduceRequest. */
struct producer_origins {
        const uint64_t *offsets;
        size_t n;
        uint64_t partition_id;
};
/* They are sent with each outcome from now on. The offsets are borrowed for that long. */
void producer_set_origins(struct producer *p, struct producer_origins origins);
/* Like producer_set_origins(), for one encoded report of a run (base/runs.h). An empty one is not sent. */
void producer_set_report(struct producer *p, ProtobufCBinaryData report);
/* Makes the producer transactional, and restarts its sequences. No batch may be pending, except
 * for the unflushed ones of an atomic producer.
 * @id: borrowed until producer_free(). */
void producer_set_transaction(struct producer *p,
                              const char *id,
                              int64_t producer_id,
                              int16_t epoch);
/* Ends the atomic mode after producer_set_transaction(): the unflushed messages become the transaction's
 * first. Return: 0; -EINVAL one is delayed; -ENOMEM; the error of one that has failed. */
int producer_adopt_atomic(struct producer *p);
/* Undoes that after the transaction has ended. @config: as it was for producer_new(). */
void producer_resume_atomic(struct producer *p, const struct producer_config *config);
/* Whether a split has put the partitions of the atomic request on several shards. With may_span, its messages then wait
 * for producer_adopt_atomic(). Otherwise it has failed with -EXDEV. */
bool producer_is_separated(const struct producer *p);
/* Whether an atomic request is in flight. */
bool producer_is_flushing(const struct producer *p);
/* Whether a partition was deleted after the current transaction had written to it. */
bool producer_has_lost_partition(const struct producer *p);
/* Fails all pending messages. Those that have been sent may still be appended. */
void producer_fail_pending(struct producer *p, int error, const char *text);
/* Seals and sends all that is open. */
void producer_flush(struct producer *p);
/* Messages that have not ended: 0, a flush is complete. */
uint64_t producer_n_pending(const struct producer *p);
/* The words of the last failure. */
const char *producer_error(const struct producer *p);
/* When the oldest open batch has lingered; USEC_INFINITY: none is open. */
usec_t producer_linger_deadline(const struct producer *p);
const struct producer_sums *producer_sums(const struct producer *p);
