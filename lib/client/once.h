/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Sends messages to one topic under an idempotency key, so that any client can repeat the request without
 * appending them again. Each shard stores the key in the same entry as its part of the messages
 * (state/topics/keys.h).
 *
 * A repetition must reach the same shards, even if the topic has gained partitions. The request therefore
 * goes first to the key's home, the shard of the topic's partition 0, even if no message belongs there. The
 * home stores the partition count of the first attempt and a fingerprint of the messages. Only then do the
 * other shards get their parts.
 *
 * A de-duplication id is a key for one message, and a repetition may have other content. The fingerprint
 * therefore includes the partition of the first attempt, and the home sends a repetition there, unless that attempt
 * has stored nothing. One request can carry many messages with an id each. An id that lasts until its job has finished
 * cannot identify a repetition, so each send of it has a token, which the shards store like an ordinary id.
 *
 * The id of a job that was cancelled or has expired before its first attempt is *free* for a send with a new token. The
 * shard reports that instead of a duplicate. The message is then sent like one that lasts until its job has finished,
 * except that a job that has run meanwhile also makes it a duplicate.
 *
 * A job that replaces another skips the home. It goes to its own partition, unless the shard names that of an
 * unfinished job with its id.
 *
 *  I1  The placement of messages depends only on the key, the messages and the partition count.
 *  I2  Nothing is sent to another shard until the home has confirmed the partition count.
 *  I3  The first request of a send that uses the cached topic carries its layout. If the leader has another, or anything else
 *      fails, the topic leaves the cache.
 */

#include "batch/partitioner.h"
#include "client/producer.h"

struct map;
struct once;

/* Where a redriven message died, and the partition of its dead letter. */
struct once_origin {
        uint64_t partition_id; /* 0: the message is not redriven */
        uint64_t offset, letter_partition_id;
};

struct once_config {
        const char *key; /* 1 to PRODUCE_KEY_BYTES_MAX bytes */
        /* All for one topic, at least one. Their times and priorities are not part of the fingerprint. */
        const struct producer_message *messages;
        size_t n_messages;
        enum partitioner partitioner;
        bool is_id;          /* the key is the de-duplication id of the only message */
        bool ignores_keys;   /* place all messages like those without a key */
        bool needs_topic;    /* never create the topic */
        uint32_t max_age_ms; /* of an id that makes the message a duplicate; 0: no limit */
        bool until_finished; /* an id is a duplicate only while its job is unfinished */
        /* With is_id and several messages: a valid id for each, at most PRODUCE_IDS_MAX. @key is the first. */
        const char *const *ids;
        /* With is_id: a number for each message, which is the same when its send is repeated. Optional. */
        const uint64_t *tokens;
        bool takes_free_ids; /* an ordinary id has a token too */
        /* With until_finished: the jobs replace those with their ids. Each has its longest wait, or 0. Optional. */
        const uint64_t *max_waits_ms;
        struct once_origin origin; /* of the only message */
        const char *other_senders; /* optional: as in ProduceKey */
        struct map *topics;        /* optional: a client/topic-cache.h, which is borrowed */
        usec_t deadline_usec;
        /* Optional. It is not called within once_new(), and must not free the request. */
        void (*on_done)(void *userdata);
        void *userdata;
};

/* Starts the request. All of @config is copied. @c is borrowed until once_free(). Return: 0; -ENOMEM. Every
 * other error is reported by once_result(). */
int once_new(struct roster *c, const struct once_config *config, struct once **ret);
/* Cancels the request, which may still take effect. Takes NULL, returns NULL. */
struct once *once_free(struct once *o);

/* Return: -EINPROGRESS; 0 all messages are committed; -EEXIST the key was used for other messages; another
 * negative errno. once_error() has the error message. */
int once_result(const struct once *o);
const char *once_error(const struct once *o);

/* After success: whether all messages had been appended before, and where message @i is. */
bool once_is_duplicate(const struct once *o);
void once_position(const struct once *o, size_t i, uint32_t *ret_partition, uint64_t *ret_offset);

struct id_outcome {
        uint64_t offset;
        uint32_t partition;
        bool is_duplicate;
        bool is_different; /* the id was first used for other content */
        bool replaced_other_task;
};
/* With ids, even after an error: whether message @i is known to be stored. */
bool once_id_outcome(const struct once *o, size_t i, struct id_outcome *ret);

/* Returns the token of message @i, or a random one if @config has none. */
uint64_t once_token(struct roster *c, const struct once_config *config, size_t i);
/* Returns the size of the message's fields, or SIZE_MAX if the message is too large. */
size_t once_message_bytes(const struct producer_message *m);
