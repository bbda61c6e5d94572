/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * libdrmq: send to and receive from DRMQ. The same API that drmq-send, drmq-recv and drmqctl use.
 *
 * Functions return 0 or a count, or a negative errno; drmq_client_error() then says in words what,
 * where and why. A client and all that was made from it belong to one thread at a time; different
 * clients are independent. Calls block, up to the client's time limit, unless said otherwise. The
 * library prints nothing, never exits, and has no global state. Pointers that a call hands out are
 * borrowed until the next call on the same object, unless said otherwise. After fork(2) the child
 * makes clients of its own, and leaves those of its parent alone: it may not even free them.
 *
 * Errors that every call may give: -EINVAL an argument that cannot be; -ENOMEM; -ETIMEDOUT not done
 * within the time limit (it may still be); -ENOTCONN nobody reachable; -EAGAIN no leader; -EPROTO
 * the peer does not speak DRMQ; -ECANCELED drmq_client_interrupt() was called; -EPERM not
 * permitted; -EDEADLK called from within a delivery or partition callback; -EOPNOTSUPP the cluster
 * must be upgraded first.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct drmq_client drmq_client;
typedef struct drmq_producer drmq_producer;
typedef struct drmq_consumer drmq_consumer;
typedef struct drmq_message drmq_message;
struct sd_event; /* <systemd/sd-event.h> */

/* "Try again": called from drmq_client_dispatch(), or from the loop that the client is attached to.
 * It may call anything, and free what it wants. */
typedef void (*drmq_ready_callback)(void *userdata);

/* "0.2.0" */
const char *drmq_version(void);

/* ---- Client: where the brokers are ---- */

/**
 * drmq_client_new() - a client of a cluster
 * @brokers: "host:port,unix:/path,…"; tried in random order. NULL: $DRMQ_BROKERS; without it the
 *           only live socket in /run/drmq/, else the only one in $XDG_RUNTIME_DIR/drmq/, else
 *           127.0.0.1:9092
 *
 * Connects when it is first needed. Return: 0; -EINVAL @brokers is not a list of addresses;
 * -ENOTUNIQ there are several sockets: name one (drmq_client_error() is not available without a
 * client; drmq_default_brokers() tells them).
 */
int drmq_client_new(const char *brokers, drmq_client **ret);
/* Creates a client with connections of its own that shares the event loop, the brokers and the TLS
 * settings of @other. It starts with a copy of the login and the timeout. Clients that share a loop
 * belong to one thread at a time, and have one descriptor. Dispatching one of them serves all. They may
 * be freed in any order. */
int drmq_client_new_shared(drmq_client *other, drmq_client **ret);
/* Takes NULL, returns NULL. Producers and consumers of it may be freed before or after: until the
 * last one has gone they go on working. */
drmq_client *drmq_client_free(drmq_client *c);
/* What the last failed call of this client, or of what was made from it, has to say. Never NULL. */
const char *drmq_client_error(const drmq_client *c);
/* Calls @on_notice with a sentence for the user if reads have waited for cold storage for a few seconds, and then once
 * a minute. It also reports a snooze that retention has shortened.
 * @on_notice must not call the library. NULL turns the notices off. */
int drmq_client_set_notice(drmq_client *c,
                           void (*on_notice)(const char *text, void *userdata),
                           void *userdata);
/* The cluster's id as 32 hex digits, valid as long as the client. Never blocks: NULL until the client
 * has looked up a topic, which it has by the time it sends or receives a message. */
const char *drmq_client_cluster_id(const drmq_client *c);
/* How long a blocking call waits in all, retries included. Default 30 s; UINT64_MAX: for ever. A
 * producer takes it over with its first message, a consumer with its first subscription. */
int drmq_client_set_timeout(drmq_client *c, uint64_t timeout_usec);
/* Sets the PEM files for tls:// brokers: the trusted CAs, a client certificate and its key. NULL stands
 * for $DRMQ_CA, $DRMQ_CERT and $DRMQ_CERT_KEY; without those, for the system's CAs, no certificate, and
 * a key in the certificate's file. Return: 0; -EPROTOTYPE the brokers are not tls:// addresses; -EINVAL a
 * file cannot be loaded; -EBUSY the client shares its loop. */
int drmq_client_set_tls(drmq_client *c,
                        const char *ca_file,
                        const char *certificate_file,
                        const char *key_file);
/* A client logs in as $DRMQ_USER with the password in $DRMQ_PASSWORD_FILE, or else with the token in
 * $DRMQ_TOKEN_FILE. Without those, a node knows it by its uid on a Unix socket or by its certificate, or it is
 * anonymous. Each of the next five functions replaces all of that, so that the client has the rights of the
 * given identity and no others. Return: 0; -EBUSY the client has begun to connect; -EINVAL.
 *
 * A call then fails with -EACCES if the credentials are wrong, with -EUSERS after too many failed logins, and
 * with -EPERM if the user may not do what it asks. drmq_access(3). */
int drmq_client_set_login(drmq_client *c, const char *user, const char *password);
/* These two can also give a connected client the successor of an identity provider's token. The client then renews
 * its logins, as it does when the file changes. */
int drmq_client_set_token(drmq_client *c, const char *token);
int drmq_client_set_token_file(drmq_client *c, const char *path);
int drmq_client_set_anonymous(drmq_client *c);
/* Gives @c the identity of @from, also on other nodes than the one whose Unix socket @from uses. It may block. */
int drmq_client_copy_login(drmq_client *c, drmq_client *from);
/* Makes the call that blocks, and those after it, return -ECANCELED soon; safe in a signal handler
 * and from any thread. */
void drmq_client_interrupt(drmq_client *c);
/* Takes that back. */
void drmq_client_resume(drmq_client *c);
/* The list that NULL stands for, as a new string (free()). -ENOTUNIQ: several sockets,
 * comma-separated in @ret all the same. */
int drmq_default_brokers(char **ret);

/*
 * On the caller's loop. A client that does not block waits for nothing in these:
 *
 *     drmq_producer_send()         -EAGAIN where the buffer is full, or the topic's partitions are
 *                                  being asked for; the ready callback says when to try again
 *     drmq_producer_flush()        sends all now; -EINPROGRESS as long as something is on its way
 *     drmq_consumer_subscribe()    0; what is wrong with the topic is told by drmq_consumer_poll()
 *     drmq_consumer_poll()         as with a time limit of 0
 *     drmq_consumer_commit(), drmq_consumer_commit_offset()
 *                                  begin; a failure is told by drmq_consumer_poll(); -EAGAIN the
 *                                  one before has not ended
 *     drmq_member_subscribe(), drmq_member_poll()
 *                                  as those of a consumer
 *     drmq_member_ack(), _nack(), _release(), _reject()
 *                                  begin; sent by the next dispatch
 *
 * All others wait for their answer all the same. Either attach the client to an sd_event loop, or
 * wait by other means for drmq_client_fd() to become readable (POLLIN), for drmq_client_wait_usec()
 * at most, and then call drmq_client_dispatch().
 */
int drmq_client_set_nonblocking(drmq_client *c, bool on);
/* A descriptor to wait for, the same as long as the client lives; never read from it. */
int drmq_client_fd(drmq_client *c);
/* How long to wait for it at most; 0: dispatch at once; UINT64_MAX: for ever. Ask anew after each
 * call on the client, or on what was made from it. */
uint64_t drmq_client_wait_usec(drmq_client *c);
/* Handles what is at hand, never waits: sends, takes answers, calls back. Return: 1; 0 there was
 * nothing; -EDEADLK; the loop's own failures. */
int drmq_client_dispatch(drmq_client *c);
/* The same done by @event (shares), with @priority; it does not block from then on. No thread is
 * needed. -EBUSY it is attached already. */
int drmq_client_attach_event(drmq_client *c, struct sd_event *event, int64_t priority);
/* It blocks again. Nothing happens where it is not attached. */
void drmq_client_detach_event(drmq_client *c);

/* ---- Producer ---- */

enum drmq_codec {
        DRMQ_CODEC_NONE,
        DRMQ_CODEC_GZIP,
        DRMQ_CODEC_SNAPPY,
        DRMQ_CODEC_LZ4,
        DRMQ_CODEC_ZSTD,
};

enum drmq_acks {
        DRMQ_ACKS_ALL,    /* on a majority of disks, synced */
        DRMQ_ACKS_LEADER, /* on the leader's disk, synced */
        DRMQ_ACKS_NONE,   /* handed to the socket */
};

enum drmq_partitioner {
        DRMQ_PARTITIONER_MURMUR2, /* Kafka's rule for keys; without a key whole batches in turn */
        DRMQ_PARTITIONER_CRC32,   /* librdkafka's rule for keys */
        DRMQ_PARTITIONER_ROUND_ROBIN, /* whole batches in turn, keys or not */
};

/* Gives the partition, 0..@n_partitions-1, for a message. @key may be NULL. */
typedef uint32_t (*drmq_partition_callback)(void *userdata,
                                            const void *key,
                                            size_t key_size,
                                            uint32_t n_partitions);

/* One delivered batch: messages @base_offset.. of that partition, or @error (negative errno; @text
 * says why). The messages are those sent to that partition in order, @n_messages of them. @tags are
 * what the caller gave with each message. */
struct drmq_delivery {
        const char *topic;
        uint32_t partition;
        uint64_t base_offset;
        uint32_t n_messages;
        uint64_t n_bytes;     /* of keys, values and headers */
        const uint64_t *tags; /* n_messages; NULL unless drmq_producer_set_tags() */
        int error;
        const char *text;
};
typedef void (*drmq_delivery_callback)(void *userdata, const struct drmq_delivery *d);

/* A node refused for now (negative errno: -ENOSPC its disk is full, -EAGAIN it does not lead, …): what
 * was sent is sent again until its time is up, so there is nothing to do. @text says why; borrowed
 * until return. May come often. */
typedef void (*drmq_refusal_callback)(void *userdata, int error, const char *text);

/* What was sent waits for a leader that can be reached, and goes to it by itself; or does not wait
 * any more. @text says for which, where it waits; borrowed until return. */
typedef void (*drmq_waiting_callback)(void *userdata, bool is_waiting, const char *text);

struct drmq_header {
        const char *name;
        const void *value; /* NULL: no value */
        size_t value_size;
};

int drmq_producer_new(drmq_client *c, drmq_producer **ret);
/* What is still unsent is dropped: drmq_producer_flush() before. Takes NULL, returns NULL. */
drmq_producer *drmq_producer_free(drmq_producer *p);

/* All of these before the first send: -EBUSY after it; -EINVAL out of range. */
int drmq_producer_set_acks(drmq_producer *p, enum drmq_acks acks);
/* @level 0: the codec's default. */
int drmq_producer_set_codec(drmq_producer *p, enum drmq_codec codec, int level);
/* How long a batch waits for more; default 5 ms. 0: a message goes at once, and what comes while it
 * is under way goes together. */
int drmq_producer_set_linger(drmq_producer *p, uint64_t usec);
/* Default 256 KiB; 1 KiB to 8 MiB. */
int drmq_producer_set_batch_bytes(drmq_producer *p, size_t n_bytes);
/* Of what is not acknowledged yet; default 32 MiB. */
int drmq_producer_set_buffer_bytes(drmq_producer *p, size_t n_bytes);
/* Default on; off with acks none. With it what is sent to a partition is there once and in the order
 * in which it was sent, whatever breaks; without it a retry may double messages. */
int drmq_producer_set_idempotence(drmq_producer *p, bool on);
int drmq_producer_set_partitioner(drmq_producer *p, enum drmq_partitioner which);
int drmq_producer_set_partition_callback(drmq_producer *p,
                                         drmq_partition_callback callback,
                                         void *userdata);
/* Everything between two flushes is one atomic request: all of it, for all its topics, or nothing.
 * Its size is bounded by the request limit (16 MiB): -EMSGSIZE from send past it; and all of it is
 * of one shard: -EXDEV from send for what is of another one. */
int drmq_producer_set_atomic(drmq_producer *p, bool on);
int drmq_producer_set_tags(drmq_producer *p, bool on);
/* Called from within calls on this producer, or on what else belongs to its client; never from
 * elsewhere. It must not call any of them. */
int drmq_producer_set_refusal_callback(drmq_producer *p,
                                       drmq_refusal_callback callback,
                                       void *userdata);
int drmq_producer_set_waiting_callback(drmq_producer *p,
                                       drmq_waiting_callback callback,
                                       void *userdata);
int drmq_producer_set_delivery_callback(drmq_producer *p,
                                        drmq_delivery_callback callback,
                                        void *userdata);

/* Called once after drmq_producer_send() said -EAGAIN on a client that does not block. NULL: not.
 * At any time. */
int drmq_producer_set_ready_callback(drmq_producer *p,
                                     drmq_ready_callback callback,
                                     void *userdata);

#define DRMQ_PARTITION_ANY UINT32_MAX

struct drmq_outgoing {
        const char *topic;
        uint32_t partition; /* DRMQ_PARTITION_ANY: by key */
        const void *key;    /* NULL: none */
        size_t key_size;
        const void *value; /* NULL: none (a tombstone) */
        size_t value_size;
        const struct drmq_header *headers;
        size_t n_headers;
        int64_t timestamp_ms; /* 0: now */
        uint64_t tag;
        /* Groups get it then, not before: ms since 1970; 0: at once. Messages of one batch share this
         * and the next: another value begins another batch; within an atomic request a partition has
         * one (-EINVAL from send). */
        int64_t deliver_at_ms;
        int64_t expires_at_ms; /* nobody gets it from then on; 0: never */
};

#define DRMQ_PRIORITY_MAX 3u
/* Sets the priority of the messages that are sent from now on: 0 (the default) to DRMQ_PRIORITY_MAX. Lease
 * groups get a higher one first. It can be called at any time. Sending with a priority above 0 fails with
 * -EOPNOTSUPP if the cluster would ignore it. */
int drmq_producer_set_priority(drmq_producer *p, unsigned priority);

/**
 * drmq_producer_send() - put a message on its way
 * @m: borrows until return: all is copied
 *
 * Blocks only while the buffer is full, or while the topic's partitions are not known yet. Whether
 * it arrived says the delivery callback, or drmq_producer_flush().
 *
 * Return: 0; -EMSGSIZE larger than the message limit (8 MiB); -ENOENT no such topic; -ENXIO no such
 * partition; -EINVAL not a valid topic name; and the errors above.
 */
int drmq_producer_send(drmq_producer *p, const struct drmq_outgoing *m);
/**
 * drmq_producer_send_sync() - send a message and wait until it is there
 * @ret_offset: its offset in its partition; UINT64_MAX with acks none; may be NULL
 *
 * It does not linger. Calls of several threads' producers, or drmq_producer_send() with a callback,
 * are what brings throughput. After -ETIMEDOUT, -ECANCELED, -ENOTCONN and -EILSEQ it may be in the
 * log all the same, or come to be: sending it again may double it.
 *
 * Return: 0; what drmq_producer_send() may say; -EINVAL the producer is atomic; what the node says
 * against the message.
 */
int drmq_producer_send_sync(drmq_producer *p, const struct drmq_outgoing *m, uint64_t *ret_offset);
/* Moves things along without blocking: sends what has lingered, takes answers, calls back. */
int drmq_producer_poll(drmq_producer *p);
/* Sends all now and waits for every answer. Return: 0 all that was sent since the last flush is in
 * the log; otherwise the first error (but not of what drmq_producer_send_sync() told already). */
int drmq_producer_flush(drmq_producer *p);
/* The same, but it waits so long at most. -EINPROGRESS: not all has been answered; it goes on. */
int drmq_producer_flush_timeout(drmq_producer *p, uint64_t timeout_usec);
/* A descriptor that becomes readable when drmq_producer_poll() has something to do, and the time
 * until then (UINT64_MAX: none), for who waits for input at the same time. As drmq_client_fd() and
 * drmq_client_wait_usec(), but for ever where nothing is on its way. */
int drmq_producer_fd(drmq_producer *p);
uint64_t drmq_producer_wait_usec(drmq_producer *p);

struct drmq_producer_sums {
        uint64_t n_sent; /* messages given to drmq_producer_send() */
        uint64_t n_acknowledged;
        uint64_t n_failed;
        uint64_t n_bytes_acknowledged; /* keys, values, headers */
        uint64_t n_retries;            /* requests sent again */
};
void drmq_producer_sums(const drmq_producer *p, struct drmq_producer_sums *ret);

/* ---- Transactions: atomic writes of any size, across shards. See drmq_transaction(3). ---- */

#define DRMQ_TRANSACTION_ID_MAX 1024u
struct drmq_ordered_partition;

/* Makes the producer transactional: it then sends only between drmq_producer_begin() and the end of that
 * transaction. Call it before the first of them.
 * @id: a later producer with the same id fences this one. NULL: a unique id is generated.
 * @timeout_usec: the cluster aborts a transaction this long after its first write. 0: 60 s. */
int drmq_producer_set_transactional(drmq_producer *p, const char *id, uint64_t timeout_usec);
/* Returns the given or generated id, or NULL if the producer is not transactional. */
const char *drmq_producer_transactional_id(const drmq_producer *p);

/* These four wait for the cluster, even on a non-blocking client. */

/* Return: 0; -EBADFD a transaction is open, or its outcome is not known yet; -ESTALE the producer is fenced;
 * -EINVAL the timeout or another setting is not allowed. */
int drmq_producer_begin(drmq_producer *p);
/* Like drmq_ordered_commit(), but the offsets take effect only if the open transaction commits. */
int drmq_producer_send_offsets(drmq_producer *p,
                               const char *group,
                               const char *member,
                               uint64_t generation,
                               struct drmq_ordered_partition *partitions,
                               size_t n);
/* Flushes, and commits if every message and offset of the transaction was acknowledged.
 * Return: 0 it is committed; -EINPROGRESS the outcome is unknown, and another call of this function or of
 * drmq_producer_abort() may find it out; -ENOTRECOVERABLE the outcome is unknown and cannot be found out.
 * After any other error the transaction has ended and will never be visible: -ETIME its timeout or an
 * operator aborted it; -ESTALE the producer is fenced; the error of a message or of offsets. */
int drmq_producer_commit(drmq_producer *p);
/* Return: 0, also if no transaction is open. After a commit with an unknown outcome: -EALREADY it was
 * committed; -EINPROGRESS and -ENOTRECOVERABLE as above. After any other error the transaction will never be
 * visible, but it holds back readers until its timeout or the next drmq_producer_begin(). */
int drmq_producer_abort(drmq_producer *p);

/* ---- Consumer: single mode ---- */

enum drmq_from {
        DRMQ_FROM_BEGINNING,
        DRMQ_FROM_END,
        DRMQ_FROM_OFFSET,   /* value: the offset */
        DRMQ_FROM_LAST,     /* value: so many from the end, in each partition */
        DRMQ_FROM_TIME,     /* value: ms since 1970; appended then or later */
        DRMQ_FROM_POSITION, /* the group's committed position; where there is none, the beginning */
};

/* What becomes of a partition whose offset is not there, for retention took it or it never was. */
enum drmq_out_of_range {
        DRMQ_OUT_OF_RANGE_ERROR,     /* drmq_consumer_poll() gives -ERANGE; it rests until a seek */
        DRMQ_OUT_OF_RANGE_BEGINNING, /* it goes on from the first there is */
        DRMQ_OUT_OF_RANGE_END,       /* it goes on from the end */
};

/* Which replica messages are read from. */
enum drmq_read_from {
        DRMQ_READ_ANY,    /* whichever: one by chance, another where that does not answer */
        DRMQ_READ_LEADER, /* linearizable: what was acknowledged before a poll is in its answers */
        DRMQ_READ_NODE,   /* the given node; -ENOTCONN from a poll where it cannot be reached */
};

int drmq_consumer_new(drmq_client *c, drmq_consumer **ret);
/* Commits nothing. Takes NULL, returns NULL. */
drmq_consumer *drmq_consumer_free(drmq_consumer *k);
/* Frees, and before that, where commits are automatic, commits all that was handed out. It is gone
 * in any case but after -EDEADLK. Return: 0; why it could not be committed. */
int drmq_consumer_close(drmq_consumer *k);

/* Whose committed positions to use. Before the first subscribe. */
int drmq_consumer_set_group(drmq_consumer *k, const char *group);
/* Ends at the end as it was when asked: drmq_consumer_poll() gives 0 with drmq_consumer_is_at_end()
 * then. */
int drmq_consumer_set_stop_at_end(drmq_consumer *k, bool on);
/* How much a fetch asks for; default 1 MiB, 4 KiB to 16 MiB. */
int drmq_consumer_set_fetch_bytes(drmq_consumer *k, size_t n_bytes);
/* Memory for what was fetched and not yet polled; default 8 MiB. */
int drmq_consumer_set_buffer_bytes(drmq_consumer *k, size_t n_bytes);
/* Default true: wait for a topic that does not exist yet; false: -ENOENT. */
int drmq_consumer_set_wait_for_topic(drmq_consumer *k, bool on);
/* Default DRMQ_OUT_OF_RANGE_ERROR. */
int drmq_consumer_set_out_of_range(drmq_consumer *k, enum drmq_out_of_range what);
/* Default DRMQ_READ_ANY. @node_id: for DRMQ_READ_NODE, else 0. */
int drmq_consumer_set_read_from(drmq_consumer *k, enum drmq_read_from what, uint64_t node_id);
/* With DRMQ_READ_ANY, prefer a replica whose node has this node.rack. NULL (the default): no preference. */
int drmq_consumer_set_rack(drmq_consumer *k, const char *rack);
/* Default off. On: what a poll handed out counts as dealt with when the next poll is called, never
 * before, and is committed in the background then; at drmq_consumer_close() the rest. Needs a
 * group. A failure is told by drmq_consumer_poll(), and it is tried again. */
int drmq_consumer_set_auto_commit(drmq_consumer *k, bool on);
/* At most one automatic commit in so long; default 5 s; 0: as often as there is something new. */
int drmq_consumer_set_commit_interval(drmq_consumer *k, uint64_t usec);
/* Called when drmq_consumer_poll() has something to say (messages, an error, the end), once until
 * the next poll. NULL: not. At any time. */
int drmq_consumer_set_ready_callback(drmq_consumer *k,
                                     drmq_ready_callback callback,
                                     void *userdata);

/**
 * drmq_consumer_subscribe() - add a topic
 * @partitions: which of its partitions; @n_partitions 0: all
 * @from, @value: where to begin
 *
 * Return: 0; -ENOENT no such topic (unless it may wait for it: 0 then); -ENXIO no such partition;
 * -EINVAL; -EEXIST it is subscribed to already.
 */
int drmq_consumer_subscribe(drmq_consumer *k,
                            const char *topic,
                            const uint32_t *partitions,
                            size_t n_partitions,
                            enum drmq_from from,
                            int64_t value);
/* Messages that were handed out stay until the next poll. Where commits are automatic the topic's
 * positions are committed before; where that fails it stays subscribed. -ENOENT not subscribed. */
int drmq_consumer_unsubscribe(drmq_consumer *k, const char *topic);
/* Sets where to go on. -ENOENT not subscribed. Whether there is such an offset shows in the poll. */
int drmq_consumer_seek(drmq_consumer *k, const char *topic, uint32_t partition, uint64_t offset);
/* @partition: or DRMQ_PARTITION_ANY, all that are read. @from: DRMQ_FROM_BEGINNING, _END, _LAST or
 * _TIME, as it is now. -ENOENT not subscribed. */
int drmq_consumer_seek_to(drmq_consumer *k,
                          const char *topic,
                          uint32_t partition,
                          enum drmq_from from,
                          int64_t value);
/* Nothing of a partition, or with DRMQ_PARTITION_ANY of all that are read, is handed out, and what
 * is fetched ahead is kept, until it is resumed. -ENOENT not subscribed. */
int drmq_consumer_pause(drmq_consumer *k, const char *topic, uint32_t partition);
int drmq_consumer_resume(drmq_consumer *k, const char *topic, uint32_t partition);

/**
 * drmq_consumer_poll() - wait for messages
 * @n_max: at most so many
 * @timeout_usec: wait so long for the first; 0: do not wait
 *
 * Return: how many there are now, drmq_consumer_message(k, 0…); borrowed until the next poll. 0:
 * none in time, or the end (drmq_consumer_is_at_end()). -EIO what is stored there is damaged;
 * drmq_client_error() names topic, partition and offset, and the next poll goes on behind the
 * damage. -ERANGE the offset is not there.
 */
int drmq_consumer_poll(drmq_consumer *k, size_t n_max, uint64_t timeout_usec);
const drmq_message *drmq_consumer_message(const drmq_consumer *k, size_t i);
/* The end has been read, where it was asked for; or nothing can come any more, for all the rest is
 * damaged. */
bool drmq_consumer_is_at_end(const drmq_consumer *k);
/* Logs, for the group, that all handed out by polls before the last one, or with @all by the last
 * one too, has been dealt with; synced when it returns. -EINVAL no group. */
int drmq_consumer_commit(drmq_consumer *k, bool all);
/* The next offset of a partition to be polled; the group's committed position moves to it with
 * commit. */
int drmq_consumer_position(drmq_consumer *k,
                           const char *topic,
                           uint32_t partition,
                           uint64_t *ret_offset);
/* Commits that position explicitly. */
int drmq_consumer_commit_offset(drmq_consumer *k,
                                const char *topic,
                                uint32_t partition,
                                uint64_t offset);

/* What the group has committed, as it is logged. -ENODATA nothing; -EINVAL no group; -ENOENT not
 * subscribed. */
int drmq_consumer_committed(drmq_consumer *k,
                            const char *topic,
                            uint32_t partition,
                            uint64_t *ret_offset);

/* ---- Member of a consumer group: its messages are shared among all members ---- */

typedef struct drmq_member drmq_member;

/* Names one message while a member has it: to be copied as it is. */
struct drmq_lease {
        uint64_t partition_id, group_id, offset;
        uint32_t n_resets, delivery;
};

/**
 * drmq_member_new() - become a member of a group
 * @group: a name that is valid for a topic
 *
 * Any number of members, anywhere, share the messages of the topics that they are subscribed to: each
 * message goes to one of them, until it is acknowledged or its lease ends, then to another. Return: 0;
 * -EINVAL not a name; -ENOMEM.
 */
int drmq_member_new(drmq_client *c, const char *group, drmq_member **ret);
/* Settles what is on its way, gives back the rest, and leaves: waits for that, up to the time limit.
 * Takes NULL, returns NULL. */
drmq_member *drmq_member_free(drmq_member *m);

/* So many messages of a partition may be on their way to this member, or with it, at a time: 1 to
 * 65536. 0, the default: it begins with few, and takes more the faster it settles them. At any time; after
 * drmq_member_stop() it takes messages again. More come once a quarter of it is free. -EINVAL out of
 * range. */
int drmq_member_set_window(drmq_member *m, uint32_t n_messages);
/* All of these before the first subscription: -EBUSY after it; -EINVAL out of range. */
/* How long a member that says nothing keeps a message; default 30 s. Of the group, as the next two: who
 * sets it last is right. 1 s to 12 h. */
int drmq_member_set_lease(drmq_member *m, uint64_t usec);
/* After so many failed deliveries a message goes to the dead-letter topic dlq.GROUP.TOPIC; default 5. */
int drmq_member_set_tries(drmq_member *m, uint32_t n);
/* After a failure a message comes again after @min_usec, twice that after the next one, and so on up to
 * @max_usec; default 1 s and 5 min. */
int drmq_member_set_backoff(drmq_member *m, uint64_t min_usec, uint64_t max_usec);
/* What drmqctl shows of it; default "HOST:PID". */
int drmq_member_set_name(drmq_member *m, const char *name);
/* What a poll has handed out counts as acknowledged when the next one is called. Default off. */
int drmq_member_set_auto_ack(drmq_member *m, bool on);
/* What was handed out and is not settled when drmq_member_free() leaves: others settle it by its leases
 * (drmq_leases_settle()), which last for their time from then on. Default off: it is given back. */
int drmq_member_set_keep_leases(drmq_member *m, bool on);
/* Default false: -ENOENT where there is no such topic; true: wait for it. */
int drmq_member_set_wait_for_topic(drmq_member *m, bool on);
/* As drmq_consumer_set_ready_callback(). */
int drmq_member_set_ready_callback(drmq_member *m, drmq_ready_callback callback, void *userdata);

/**
 * drmq_member_subscribe() - share in a topic's messages, all partitions, and those to come
 * @from:  where the group begins if it has never had this topic: DRMQ_FROM_BEGINNING, _END, _OFFSET,
 *         _LAST or _TIME, with @value as drmq_consumer_subscribe() has it; an offset that is not there
 *         stands for the nearest one that is
 *
 * Return: 0; -ENOENT no such topic (unless it may wait for it: 0 then); -EBUSY the group reads this topic in single mode; -EEXIST it is
 * subscribed; -ENAMETOOLONG the dead-letter topic's name would be too long.
 */
int drmq_member_subscribe(drmq_member *m, const char *topic, enum drmq_from from, int64_t value);
/* drmq_member_subscribe() in two steps, for many topics: start them all, then finish each one that started.
 * Starting does not wait, and fails with -EINVAL, -EEXIST or -ENOMEM. Finishing waits, also on a non-blocking
 * client, and returns the topic's result. */
int drmq_member_subscribe_start(drmq_member *m,
                                const char *topic,
                                enum drmq_from from,
                                int64_t value);
int drmq_member_subscribe_finish(drmq_member *m, const char *topic);
/* Gives back what of it was not settled; messages that were handed out stay until the next poll. -ENOENT
 * not subscribed. */
int drmq_member_unsubscribe(drmq_member *m, const char *topic);
/**
 * drmq_member_poll() - wait for messages
 * @n_max: at most so many
 * @timeout_usec: wait so long for the first; 0: do not wait
 *
 * Sends what was settled, too, and keeps leases alive of messages that were handed out and are not
 * settled: call it, or drmq_client_dispatch(), more often than a lease lasts.
 *
 * Return: how many there are now, drmq_member_message(m, 0…), borrowed until the next poll; 0 none in
 * time; an error.
 */
int drmq_member_poll(drmq_member *m, size_t n_max, uint64_t timeout_usec);
/* Where the group is paused nothing comes. Tells of each such topic once, and again when it has changed:
 * call it after a poll, until it returns 0. Return: 1 of one more, and in words why; both borrowed until
 * the next poll. */
int drmq_member_next_pause(drmq_member *m, const char **ret_topic, const char **ret_why);

enum drmq_skip_reason {
        DRMQ_SKIP_REMOVED,     /* retention removed them before the group had finished them */
        DRMQ_SKIP_UNDECODABLE, /* their batch cannot be decoded, and becomes one dead letter */
};
struct drmq_skip {
        const char *topic; /* borrowed until the next call on the member or its client */
        uint32_t partition;
        enum drmq_skip_reason reason;
        uint64_t n_messages; /* not every offset of the range need be among them */
        uint64_t first_offset, last_offset;
};
/* Reports messages that the group has skipped. Each report goes to one member. Call it after a poll, until it
 * returns 0. Return: 1 if *ret holds a report. */
int drmq_member_next_skip(drmq_member *m, struct drmq_skip *ret);

/* Takes no more messages: others get what was not handed out, what was handed out stays until it is
 * settled. For who is about to leave, and has something to finish first, or is busy with something else:
 * drmq_member_set_window() lets it go on. Before the first subscription: it joins, and takes nothing. */
int drmq_member_stop(drmq_member *m);
/* Declares that the caller is too busy to poll. The member takes no more messages until a poll leaves no
 * prefetched message behind. If another member is idle meanwhile, the prefetched messages are released to
 * it; keep calling drmq_client_dispatch(). Never waits. Return: 0; -EAGAIN try again later. */
int drmq_member_yield(drmq_member *m);
const drmq_message *drmq_member_message(const drmq_member *m, size_t i);
/* Its token, to settle it by, at any time and in any order. */
void drmq_member_lease(const drmq_member *m, size_t i, struct drmq_lease *ret);
/* 1: it comes for the first time. */
uint32_t drmq_message_delivery(const drmq_message *m);

/* What becomes of messages; on its way when the call returns (where much is unanswered: with the next
 * call, at the latest), and sent again until it is answered.
 * Return: 0; -EAGAIN (not blocking) too much is on its way; -EINVAL. */
int drmq_member_ack(drmq_member *m, const struct drmq_lease *leases, size_t n);
/* Give back after a failure: it comes again, to whoever has room, after @delay_usec; 0: after the
 * group's back-off. */
int drmq_member_nack(drmq_member *m,
                     const struct drmq_lease *leases,
                     size_t n,
                     uint64_t delay_usec);
/* Like drmq_member_nack(), but it is no failure and uses no attempt. */
int drmq_member_snooze(drmq_member *m,
                       const struct drmq_lease *leases,
                       size_t n,
                       uint64_t delay_usec);
/* Give back untouched: it comes again at once, and no try is used up. */
int drmq_member_release(drmq_member *m, const struct drmq_lease *leases, size_t n);
/* To the dead-letter topic at once. */
int drmq_member_reject(drmq_member *m, const struct drmq_lease *leases, size_t n);
#define DRMQ_FAILURE_TEXT_MAX 1024u
/* Nacks one message, or rejects it if @reject. @exit_status and the last DRMQ_FAILURE_TEXT_MAX bytes of @text
 * are shown while it waits for a retry, and in its dead letter. */
int drmq_member_fail(drmq_member *m,
                     const struct drmq_lease *lease,
                     bool reject,
                     int exit_status,
                     const void *text,
                     size_t text_size);
/* Like drmq_member_fail(), with a reason instead of an exit status. Its first DRMQ_FAILURE_TEXT_MAX bytes are
 * kept. @delay_usec: as for drmq_member_nack(). */
int drmq_member_nack_with_reason(drmq_member *m,
                                 const struct drmq_lease *lease,
                                 bool reject,
                                 uint64_t delay_usec,
                                 const char *reason);
/* Like drmq_producer_set_priority(), for the messages that drmq_member_ack_with() sends. */
int drmq_member_set_priority(drmq_member *m, unsigned priority);
/**
 * drmq_member_ack_with() - acknowledge, and send messages, both or neither
 * @messages: @n_messages of them, to topics on the shards of the one that is acknowledged (drmqctl
 *            topics create --with). DRMQ_PARTITION_ANY: the partition of the same number
 *
 * Waits for the answer. Return: 0; -ESTALE the lease has ended: nothing was sent; -EXDEV a topic is on
 * another shard; -EMSGSIZE; as drmq_producer_send_sync().
 */
int drmq_member_ack_with(drmq_member *m,
                         const struct drmq_lease *lease,
                         const struct drmq_outgoing *messages,
                         size_t n_messages);
/* Acknowledges a job and stores its result for @keep_usec, both or neither; see drmq_member(3). Waits for the
 * response. Return: 0; -ESTALE the lease has ended; -EMSGSIZE. */
#define DRMQ_RESULT_MAX (1u << 20)
int drmq_member_ack_with_result(drmq_member *m,
                                const struct drmq_lease *lease,
                                const void *value,
                                size_t size,
                                uint64_t keep_usec);

enum drmq_result_state {
        DRMQ_RESULT_PENDING = 0,
        DRMQ_RESULT_DONE = 1,
        DRMQ_RESULT_DEAD = 2,
        DRMQ_RESULT_CANCELLED = 3,
        DRMQ_RESULT_GONE = 4, /* the job has ended, and there is no result */
};
/* Waits up to @wait_usec for a job to end. The value is its result, the last error of a dead job, or the progress of a
 * pending one. It is valid until the next call on @c. Return: an enum drmq_result_state; a negative errno. */
int drmq_result_wait(drmq_client *c,
                     const char *topic,
                     uint32_t partition,
                     uint64_t offset,
                     uint64_t wait_usec,
                     const void **ret_value,
                     size_t *ret_size);

/* Waits until all that was settled is answered. Return: 0; -ESTALE some of it had gone to others since
 * the last flush (drmq_member_sums()); -ETIMEDOUT. */
int drmq_member_flush(drmq_member *m);

struct drmq_member_sums {
        uint64_t n_received;
        uint64_t n_redelivered; /* of them */
        uint64_t n_acked;       /* answered */
        uint64_t n_given_back;  /* nack, release, reject; answered */
        uint64_t n_stale;       /* settled too late: another member may have had them */
};
void drmq_member_sums(const drmq_member *m, struct drmq_member_sums *ret);

const char *drmq_message_topic(const drmq_message *m);
uint32_t drmq_message_partition(const drmq_message *m);
uint64_t drmq_message_offset(const drmq_message *m);
int64_t drmq_message_timestamp_ms(const drmq_message *m);
/* Groups get it then, not before; 0: at once, or a member has it now. Who reads alone gets it at any time. */
int64_t drmq_message_deliver_at_ms(const drmq_message *m);
/* When its time to live ends; 0: never. */
int64_t drmq_message_expires_at_ms(const drmq_message *m);
/* 0 to DRMQ_PRIORITY_MAX. */
unsigned drmq_message_priority(const drmq_message *m);
/* NULL: no key, no value. */
const void *drmq_message_key(const drmq_message *m, size_t *ret_size);
const void *drmq_message_value(const drmq_message *m, size_t *ret_size);
size_t drmq_message_n_headers(const drmq_message *m);
/* Borrows; the name is not NUL-terminated. -ENOENT past the last. */
int drmq_message_header(const drmq_message *m,
                        size_t i,
                        const char **ret_name,
                        size_t *ret_name_size,
                        const void **ret_value,
                        size_t *ret_value_size);

/* ---- Administration ---- */

/* -EEXIST (0 with @if_missing); -EINVAL. @n_partitions 0: the node's default. */
int drmq_topic_create(drmq_client *c, const char *name, uint32_t n_partitions, bool if_missing);
/* Many at once. @ret_results: an array of @n negative errnos or 0, the caller's. Return: 0; the
 * first error. */
int drmq_topics_create(drmq_client *c,
                       const char *const *names,
                       size_t n,
                       uint32_t n_partitions,
                       bool if_missing,
                       int *ret_results);
/* The same, on the shards of topic @with, partition by partition: what is sent to them together can
 * be atomic. -ENOENT there is no such topic. */
int drmq_topics_create_with(drmq_client *c,
                            const char *const *names,
                            size_t n,
                            uint32_t n_partitions,
                            bool if_missing,
                            const char *with,
                            int *ret_results);
int drmq_topic_delete(drmq_client *c, const char *name);
/* Only more: -EINVAL. */
int drmq_topic_set_partitions(drmq_client *c, const char *name, uint32_t n_partitions);

/* Answers as trees of values, borrowed until the next call on the client: what drmqctl shows. */
struct drmq_partition_info {
        uint32_t number;
        uint64_t id;
        uint64_t shard;
        uint64_t leader;       /* node id; 0: none */
        uint64_t first_offset; /* these only from drmq_topic_describe() */
        uint64_t next_offset;
        uint64_t n_batches;
        uint64_t n_bytes;
        uint64_t n_producers;
        int64_t last_append_ms;
};
struct drmq_topic_info {
        const char *name;
        int64_t created_ms;
        size_t n_partitions;
        const struct drmq_partition_info *partitions;
};
int drmq_topics_list(drmq_client *c, const struct drmq_topic_info **ret, size_t *ret_n);
/* Like drmq_topics_list(), but only the topics whose messages the caller may read. */
int drmq_topics_readable(drmq_client *c, const struct drmq_topic_info **ret, size_t *ret_n);
int drmq_topic_describe(drmq_client *c, const char *name, const struct drmq_topic_info **ret);

/* The state of transactions. See drmq_transaction(3). */
struct drmq_transaction_partition {
        const char *topic;
        uint32_t partition;
};
struct drmq_transaction_info {
        const char *id;
        const char *state; /* empty, ongoing, committing, aborting, committed or aborted */
        bool is_open;      /* ongoing, committing or aborting */
        int64_t producer_id;
        int32_t epoch;
        uint64_t shard;
        uint64_t timeout_usec;
        int64_t begun_ms;  /* of the last transaction; 0: there was none */
        uint64_t age_usec; /* if it is open */
        size_t n_partitions;
        const struct drmq_transaction_partition *partitions; /* not in a list of all ids */
        size_t n_named;        /* of partitions: those that the caller may see */
        uint64_t first_offset; /* drmq_transactions_blocking() only */
};
/* Lists the transactional ids that the caller may see, or only @id if it is not NULL. */
int drmq_transactions_list(drmq_client *c,
                           const char *id,
                           const struct drmq_transaction_info **ret,
                           size_t *ret_n);
/* Returns the oldest open transaction of each partition that has one. @partition may be DRMQ_PARTITION_ANY. */
int drmq_transactions_blocking(drmq_client *c,
                               const char *topic,
                               uint32_t partition,
                               const struct drmq_transaction_info **ret,
                               size_t *ret_n);
/* Return: 1 the id's last transaction is aborted; 0 it was committed, or there is none. @ret_state may be NULL. */
int drmq_transactions_abort(drmq_client *c, const char *id, const char **ret_state);

/* Topic settings. The value 0 means "not set", so it also removes a setting. A cluster that does not support
 * them yet gives -EOPNOTSUPP. */
enum drmq_setting {
        DRMQ_SETTING_RETENTION_MS = 0,    /* or DRMQ_RETENTION_FOREVER */
        DRMQ_SETTING_RETENTION_BYTES = 1, /* for each partition */
        DRMQ_SETTING_CLEANUP = 2,         /* enum drmq_cleanup */
        DRMQ_SETTING_TOMBSTONE_MS = 3,    /* of a compacted topic; 1 day if not set */
        DRMQ_SETTING_MIN_COMPACTION_LAG_MS = 4,
        DRMQ_SETTING_MAX_COMPACTION_LAG_MS = 5,
        DRMQ_SETTING_MAX_MESSAGE_BYTES = 6,
        DRMQ_SETTING_TIMESTAMPS = 7, /* enum drmq_timestamps */
        DRMQ_SETTING_TIMESTAMP_BEFORE_MS = 8,
        DRMQ_SETTING_TIMESTAMP_AFTER_MS = 9,
        DRMQ_SETTING_LOCAL_RETENTION_MS = 10,  /* older messages are only in the bucket */
        DRMQ_SETTING_MAX_PARTITION_BYTES = 11, /* at this size, sends fail with -ENOSPC */
        DRMQ_SETTING_DEDUP_SCOPE = 12,         /* enum drmq_dedup_scope */
};
enum drmq_dedup_scope {
        DRMQ_DEDUP_SCOPE_USER = 0,  /* each user has its own ids */
        DRMQ_DEDUP_SCOPE_TOPIC = 1, /* all users share them */
};
enum drmq_timestamps {
        DRMQ_TIMESTAMPS_CREATE = 0,
        DRMQ_TIMESTAMPS_APPEND = 1,
};
#define DRMQ_SETTINGS_MAX 16
#define DRMQ_RETENTION_FOREVER ((uint64_t) INT64_MAX)
enum drmq_cleanup {
        DRMQ_CLEANUP_DELETE = 0,
        DRMQ_CLEANUP_COMPACT = 1,
        DRMQ_CLEANUP_ACKED = 2,
};
struct drmq_topic_setting {
        enum drmq_setting key;
        uint64_t value;
};
/* As drmq_topics_create_with(). A topic that already exists keeps its settings. */
int drmq_topics_create_configured(drmq_client *c,
                                  const char *const *names,
                                  size_t n,
                                  uint32_t n_partitions,
                                  bool if_missing,
                                  const char *with,
                                  const struct drmq_topic_setting *settings,
                                  size_t n_settings,
                                  int *ret_results);
/* As drmq_topics_create_configured(), with @n_replicas (1 to 7; 0: the default) for each partition. With
 * @is_rack_aware, each replica is in another rack. -ENODEV: the cluster has too few nodes or racks. */
int drmq_topics_create_replicated(drmq_client *c,
                                  const char *const *names,
                                  size_t n,
                                  uint32_t n_partitions,
                                  bool if_missing,
                                  uint32_t n_replicas,
                                  bool is_rack_aware,
                                  const struct drmq_topic_setting *settings,
                                  size_t n_settings,
                                  int *ret_results);
/* Changes the given settings and, unless @n_partitions is 0, the number of partitions, atomically. */
int drmq_topic_alter(drmq_client *c,
                     const char *name,
                     uint32_t n_partitions,
                     const struct drmq_topic_setting *settings,
                     size_t n_settings);
/* Deletes the messages before DRMQ_FROM_END, _TIME or _OFFSET. @partition: -1 for all. @ret_n_messages may be
 * NULL. */
int drmq_topic_purge(drmq_client *c,
                     const char *name,
                     int32_t partition,
                     enum drmq_from before,
                     int64_t value,
                     uint64_t *ret_n_messages);

struct drmq_partition_usage {
        uint64_t n_messages, n_bytes; /* live */
        /* Why the oldest message of a topic with DRMQ_CLEANUP_ACKED is kept; NULL if nothing keeps it. */
        const char *pinned_state;
        const char *pinned_by; /* the group; NULL if the state is "no-group" */
        uint64_t pinned_offset;
};
struct drmq_topic_usage {
        const struct drmq_topic_info *topic;           /* as from drmq_topic_describe() */
        const struct drmq_partition_usage *partitions; /* topic->n_partitions */
        uint64_t settings[DRMQ_SETTINGS_MAX];          /* by enum drmq_setting */
        uint64_t n_messages, n_bytes;                  /* sums over the partitions */
        bool is_complete;                              /* false: a shard did not respond */
};
/* Returns a setting from a result of drmq_topics_usage(), even if its key is not below DRMQ_SETTINGS_MAX. */
uint64_t drmq_topic_usage_setting(const struct drmq_topic_usage *u, enum drmq_setting key);
/* Gets the settings of a topic, by enum drmq_setting. It does not need the topic's shards. */
int drmq_topic_settings(drmq_client *c, const char *name, uint64_t ret[DRMQ_SETTINGS_MAX]);
/* Describes the topic @name, or all topics (without the pinned fields) if it is NULL. */
int drmq_topics_usage(drmq_client *c,
                      const char *name,
                      const struct drmq_topic_usage **ret,
                      size_t *ret_n);

/* The cleaner of one replica: drmq_clean(3). */
struct drmq_cleaner_info {
        uint64_t node_id, shard;
        uint64_t log_bytes, n_packs, store_bytes, dead_bytes, pending_bytes;
        uint64_t read_bytes, written_bytes, freed_bytes; /* since the node started */
        const char *failure; /* why the last attempt failed; NULL if it did not */
        bool is_cleaning;    /* a requested run has not finished */
        bool is_overdue;
};
/* Reports on the cleaners of the connected node. With @start, they first begin to free the space of deleted
 * messages without their usual delays. Does not wait for them. */
int drmq_clean(drmq_client *c, bool start, const struct drmq_cleaner_info **ret, size_t *ret_n);

/* Corruption that has not been repaired: drmq_scrub(3). */
struct drmq_corruption {
        uint64_t shard;
        const char *file;  /* NULL: not known yet */
        const char *topic; /* NULL: no messages are known to be affected, and the rest is 0 */
        uint64_t first_offset, last_offset;
        uint32_t partition;
        bool is_lost; /* no replica has an intact copy */
};
struct drmq_scrub_info {
        uint64_t node_id;
        uint64_t done_bytes, total_bytes; /* of the current or the last pass */
        int64_t finished_ms, next_ms;     /* the last complete pass, and the next one; 0: none */
        uint64_t n_found, n_repaired;     /* files, since the node started */
        const char *failure;              /* why a file could not be checked; NULL: all could */
        const struct drmq_corruption *corruptions;
        size_t n_corruptions;
        uint64_t n_omitted;
        const uint64_t *corrupt_nodes; /* other nodes that report corruption */
        size_t n_corrupt_nodes;
        bool is_running; /* a pass is in progress */
        bool is_busy;    /* a requested pass, or a first attempt at a repair, is unfinished */
};
/* Reports on the scrubber of the connected node. With @start, it first begins a pass over all files. Does not
 * wait for it. */
int drmq_scrub(drmq_client *c, bool start, const struct drmq_scrub_info **ret);

/* Cold storage: drmq_cold(3). */
struct drmq_cold_node {
        uint64_t node_id;
        const char *url;     /* NULL: it has no bucket, or did not respond */
        const char *failure; /* why it did not respond, or cannot use the bucket; or NULL */
};
struct drmq_cold_shard {
        uint64_t shard;
        uint64_t leader_node_id, term; /* 0: no leader has responded */
        uint64_t local_bytes, cold_bytes, n_objects, pending_bytes, garbage_bytes;
        uint64_t lag_usec;
        int64_t checkpoint_ms;
        uint64_t n_errors;
        const char *failure; /* NULL: the last attempts succeeded */
        bool is_flushing;
        bool is_unconditional; /* the store was found to lack conditional writes */
};
struct drmq_cold_topic {
        const char *name;
        uint64_t local_bytes, cold_bytes, pending_bytes;
};
struct drmq_cold_info {
        const struct drmq_cold_node *nodes;
        const struct drmq_cold_shard *shards;
        const struct drmq_cold_topic *topics;
        size_t n_nodes, n_shards, n_topics;
};
/* Reports on the whole cluster. */
int drmq_cold_status(drmq_client *c, const struct drmq_cold_info **ret);
/* Starts to upload all messages of the topics that have a local retention, and to remove their local copies.
 * With @wait, it returns when that is done, however long it takes, or has failed (-EIO). */
int drmq_cold_flush(drmq_client *c, bool wait);
/* Makes this cluster the owner of the bucket's prefix, in place of the cluster @owner_id. Without @force, it
 * fails if the bucket has objects that this cluster does not know, because they would be lost. */
int drmq_cold_take_over(drmq_client *c, const char *owner_id, bool force);
/* Declares the messages in an object lost, so that readers continue after them. */
int drmq_cold_accept_loss(drmq_client *c, const char *key);

/* The balancer: drmq_balance(3). The figures of a node leave out shard 0. */
struct drmq_balance_node {
        uint64_t node_id;
        const char *rack;  /* NULL: none */
        const char *roles; /* "metadata", "data" or "metadata,data" */
        const char *state; /* "active", "draining", "leaving", "down" or "dead" */
        uint64_t n_bytes;
        uint64_t load;                   /* bytes per second written to the shards that it leads */
        uint64_t disk_bytes, free_bytes; /* 0: not known */
        uint64_t down_usec;
        uint32_t n_replicas, n_leaders;
        bool is_metadata_voter, is_nearly_full;
};
struct drmq_balance_move {
        uint64_t shard;
        uint64_t from_node_id; /* 0: the shard gains a replica */
        uint64_t to_node_id;
        const char *reason;
        uint64_t done_bytes, total_bytes;
        bool is_leadership; /* only the leader changes */
        bool is_running;    /* false: planned */
};
struct drmq_balance_split {
        uint64_t shard;
        uint64_t new_shard;    /* 0: the split has not started */
        uint64_t n_partitions; /* that go to the new shard */
        const char *reason;
        const char *stage;                /* "planned", "preparing", "dividing" or "cleaning" */
        uint64_t done_bytes, total_bytes; /* of the stage */
};
struct drmq_balance_note {
        uint64_t shard;
        const char *kind; /* "too-large", "too-busy", "unsplit", "waiting", "assigned" or "full" */
        const char *text;
        const char *topic; /* NULL: the note names no partition */
        uint32_t partition;
};
struct drmq_balance_info {
        uint64_t node_id; /* that runs the balancer */
        /* "balanced", "measuring", "moving", "degraded", "suspended" or "paused" */
        const char *state;
        uint64_t replace_after_usec; /* 0: never */
        const struct drmq_balance_node *nodes;
        size_t n_nodes;
        const struct drmq_balance_move *moves;
        size_t n_moves;
        const uint64_t *pinned_shards, *crowded_shards, *degraded_shards;
        size_t n_pinned_shards, n_crowded_shards, n_degraded_shards;
        uint32_t replica_spread; /* the largest difference in replicas between comparable nodes */
        bool is_paused;
        const uint64_t *n_led_partitions; /* for each of the nodes */
        const struct drmq_balance_split *splits;
        size_t n_splits;
        const struct drmq_balance_note *notes;
        size_t n_notes;
        uint64_t n_pending_partitions; /* whose replicas are being changed on request */
};
int drmq_balance(drmq_client *c, const struct drmq_balance_info **ret);
int drmq_balance_pause(drmq_client *c);
int drmq_balance_resume(drmq_client *c);
/* Lets the balancer choose the shard's leader again, after drmq_leader_transfer() to a given node. */
int drmq_leader_unpin(drmq_client *c, uint64_t shard);

/* The replicas of topics: drmq_balance(3). */
struct drmq_topic_replicas {
        uint32_t n_replicas;                 /* that the topic is to have */
        uint32_t min_replicas, max_replicas; /* of its partitions at present */
        uint32_t n_partitions, n_pending;
        uint64_t done_bytes, total_bytes;
        const char *step; /* "done", "waiting", "splitting" or "copying" */
        const char
                *problem; /* why the change is held up or, if it is done, what is wrong; or NULL */
        bool is_rack_aware;
};
enum {
        DRMQ_REPLICAS_RACK_AWARE = 1 << 0,
        DRMQ_REPLICAS_NOT_RACK_AWARE = 1 << 1,
        DRMQ_REPLICAS_MAY_LOWER = 1 << 2,
};
/* @ret gets an array of @n. */
int drmq_topics_replicas(drmq_client *c,
                         const char *const *names,
                         size_t n,
                         const struct drmq_topic_replicas **ret);
/* Starts the change for all topics or for none. @n_replicas: 0 keeps the number. */
int drmq_topics_set_replicas(
        drmq_client *c, const char *const *names, size_t n, uint32_t n_replicas, unsigned flags);

struct drmq_offset_info {
        uint32_t partition;
        uint64_t offset;
        int64_t append_time_ms; /* 0: nothing there yet */
};
/* @from: DRMQ_FROM_BEGINNING, _END or _TIME, for each partition of the topic. */
int drmq_topic_offsets(drmq_client *c,
                       const char *name,
                       enum drmq_from from,
                       int64_t value,
                       const struct drmq_offset_info **ret,
                       size_t *ret_n);

struct drmq_shard_info {
        uint64_t shard;
        const char *role;
        uint64_t leader, term;
        uint64_t first_index, last_index, durable_index, commit_index, applied_index,
                checkpoint_index;
        uint64_t n_segments, log_bytes, n_groups, n_syncs, n_damaged_regions, n_replayed,
                last_sync_usec;
        uint64_t pending_bytes, n_producers, n_positions;
        uint64_t log_start_index; /* the entries up to here may go, by decision; 0: none */
        bool is_writable;
        bool is_short_of_space; /* messages are refused: no more than the reserve is free */
        bool differs; /* from another replica: the states at the same entry are not the same */
};
struct drmq_node_info {
        uint64_t node_id;
        const char *name, *version, *data_dir, *sync;
        const char *address; /* where we reached it */
        uint8_t cluster_id[16], incarnation[16];
        uint64_t uptime_usec, ready_usec, disk_free_bytes, disk_total_bytes, memory_bytes;
        uint64_t n_connections, n_topics, n_partitions, request_bytes_used, request_bytes_limit,
                pid;
        bool auto_create;
        uint64_t n_snapshots, snapshot_bytes; /* held; for them alone */
        size_t n_shards;
        const struct drmq_shard_info *shards;
        uint64_t resident_bytes;      /* resident set size of the process; 0 if unknown */
        const char *anonymous;        /* auth.anonymous: "admin", "data" or "none" */
        bool is_open;                 /* other machines can use the node without a login */
        const char *security_problem; /* about logins or TLS certificates, or "" */
};
int drmq_status(drmq_client *c, const struct drmq_node_info **ret);
/* What the node counts, in the text format of Prometheus; borrowed until the next call on @c. */
int drmq_metrics(drmq_client *c, const char **ret_text);

/* A key of the node's configuration, drmq.conf(5). */
struct drmq_config_key {
        const char *name, *value, *default_value;
        const char *source;  /* "default", "cluster", "file", "environment", "command line" */
        const char *where;   /* "FILE:LINE", the variable, the option; else empty */
        const char *pending; /* its value after a restart; empty: the same */
        bool can_reload;
};
int drmq_config_list(drmq_client *c, const struct drmq_config_key **ret, size_t *ret_n);
/**
 * drmq_config_set() - set a key for all nodes of the cluster that are not told otherwise themselves
 * @value: as in drmq.conf(5); NULL: it is not set any more
 *
 * Return: 0 it is logged, each node follows by itself; -EINVAL no such key, not a value of it, or it is
 * each node's own matter; -EPERM not every node knows settings yet. drmq_client_error() says it.
 */
int drmq_config_set(drmq_client *c, const char *key, const char *value);

/* ---- Users and permissions: drmq_access(3) ---- */

/* All of these give -EOPNOTSUPP until every node supports them. A list is borrowed until the next call on @c.
 * If its @user is NULL, it covers all users for an administrator, and the caller for anybody else. */

enum drmq_role {
        DRMQ_ROLE_USER = 0,    /* has the rights that its rules grant */
        DRMQ_ROLE_MONITOR = 1, /* also sees all names, metrics and settings */
        DRMQ_ROLE_ADMIN = 2,
};
enum drmq_quota {
        DRMQ_QUOTA_PRODUCE = 0,  /* bytes per second */
        DRMQ_QUOTA_CONSUME = 1,  /* bytes per second */
        DRMQ_QUOTA_REQUESTS = 2, /* per second */
        DRMQ_QUOTA_CONNECTIONS = 3,
};
struct drmq_caller_info {
        const char *name; /* a user, "uid:NUMBER", "metrics-token" or "anonymous" */
        enum drmq_role role;
        const char *anonymous; /* auth.anonymous on the node */
        const char *note;      /* why a caller with a valid certificate is anonymous, or "" */
        /* After a login with a limited token, its topic and its enum drmq_right. Otherwise "" and 0. */
        const char *token_topic;
        unsigned token_right;
        /* For drmq-gateway: after a login with a signature, the 32 bytes of that day's key. Otherwise NULL. */
        const uint8_t *signing_key;
        /* For a user of the identity provider, its groups and when its token expires. Otherwise both numbers are 0. */
        const char *const *groups;
        size_t n_groups;
        int64_t expires_ms;
        const char *subject; /* of the client certificate, as ACLs name it, or "" */
};
int drmq_caller(drmq_client *c, const struct drmq_caller_info **ret);

struct drmq_user_info {
        const char *name;
        enum drmq_role role;
        bool has_password;
        uint64_t n_rules, n_tokens;
        uint64_t quotas[8]; /* by enum drmq_quota; 0: no limit */
};
int drmq_users_list(drmq_client *c,
                    const char *user,
                    const struct drmq_user_info **ret,
                    size_t *ret_n);
/* @password may be NULL. It does not leave the process. Return: 0; -EEXIST. */
int drmq_user_add(drmq_client *c, const char *user, const char *password, enum drmq_role role);
/* These return -ENOENT if there is no such user. */
int drmq_user_remove(drmq_client *c, const char *user);
int drmq_user_set_password(drmq_client *c, const char *user, const char *password);
int drmq_user_set_role(drmq_client *c, const char *user, enum drmq_role role);
int drmq_user_set_quota(drmq_client *c, const char *user, enum drmq_quota quota, uint64_t value);

enum drmq_resource {
        DRMQ_RESOURCE_TOPIC = 0,
        DRMQ_RESOURCE_GROUP = 1,
        DRMQ_RESOURCE_TRANSACTION = 2, /* a transactional id */
};
enum drmq_right {
        DRMQ_RIGHT_READ = 1 << 0,
        DRMQ_RIGHT_WRITE = 1 << 1,
        DRMQ_RIGHT_MANAGE = 1 << 2,
};
struct drmq_rule {
        const char *user; /* only in a list */
        enum drmq_resource resource;
        const char *pattern; /* '*' matches any run of characters */
        unsigned rights;     /* enum drmq_right */
};
int drmq_acl_list(drmq_client *c, const char *user, const struct drmq_rule **ret, size_t *ret_n);
/* All rules are changed, or none. Revoking what no rule with that very pattern grants is -ENOENT. */
int drmq_acl_allow(drmq_client *c, const char *user, const struct drmq_rule *rules, size_t n);
int drmq_acl_revoke(drmq_client *c, const char *user, const struct drmq_rule *rules, size_t n);

/* An ACL as in Kafka. See drmq_access(3). No field may be NULL. */
struct drmq_acl {
        const char *principal, *host, *resource, *name, *pattern_type, *operation, *permission;
};
struct drmq_permissions {
        const struct drmq_rule *rules;
        const struct drmq_acl *acls;
        size_t n_rules, n_acls;
};
/* Lists rules and ACLs. drmq_acl_list() fails if there are ACLs, because it cannot show them. */
int drmq_permissions_list(drmq_client *c, const char *user, struct drmq_permissions *ret);
/* All ACLs are changed, or none. Removing one that does not exist is -ENOENT. */
int drmq_acl_add(drmq_client *c, const struct drmq_acl *acls, size_t n);
int drmq_acl_remove(drmq_client *c, const struct drmq_acl *acls, size_t n);

struct drmq_token_info {
        uint64_t id;
        const char *user, *label;
        int64_t created_ms, expires_ms; /* 0: it never expires */
};
int drmq_tokens_list(drmq_client *c,
                     const char *user,
                     const struct drmq_token_info **ret,
                     size_t *ret_n);
/* A bearer token with the rights of @user. It is borrowed until the next call on @c, and cannot be shown again.
 * @label and @ret_id may be NULL. @lifetime_usec: 0 if it never expires. */
int drmq_token_create(drmq_client *c,
                      const char *user,
                      const char *label,
                      uint64_t lifetime_usec,
                      const char **ret_token,
                      uint64_t *ret_id);
/* A limited token can only read, or only write, one topic, and only while its user may. */
struct drmq_token_limit {
        const char *topic; /* in a list, "" if the token has no limit */
        unsigned right;    /* DRMQ_RIGHT_READ or DRMQ_RIGHT_WRITE */
};
/* Like drmq_token_create(). @limit may be NULL. Return: 0. */
int drmq_token_create_limited(drmq_client *c,
                              const char *user,
                              const char *label,
                              uint64_t lifetime_usec,
                              const struct drmq_token_limit *limit,
                              const char **ret_token,
                              uint64_t *ret_id);
/* Like drmq_tokens_list(), with one limit for each token. */
int drmq_tokens_list_limits(drmq_client *c,
                            const char *user,
                            const struct drmq_token_info **ret,
                            const struct drmq_token_limit **ret_limits,
                            size_t *ret_n);
int drmq_token_revoke(drmq_client *c, uint64_t id);

/* Access keys, with which SQS clients sign requests. The arguments are those of the functions for tokens. An SDK
 * takes the id as "DRMQ" and 16 uppercase hexadecimal digits. */
int drmq_key_create(drmq_client *c,
                    const char *user,
                    const char *label,
                    uint64_t lifetime_usec,
                    const char **ret_secret,
                    uint64_t *ret_id);
int drmq_keys_list(drmq_client *c,
                   const char *user,
                   const struct drmq_token_info **ret,
                   size_t *ret_n);
int drmq_key_revoke(drmq_client *c, uint64_t id);

/* For how many microseconds from now a node will delay this client's requests because of a quota, as of the
 * last response. It does no I/O. Returns 0 for DRMQ_QUOTA_CONNECTIONS. */
uint64_t drmq_client_throttle(const drmq_client *c, enum drmq_quota quota);

struct drmq_connection_info {
        uint64_t node_id;
        const char *user;
        const char *method;   /* "none", "socket", "certificate", "ticket" or a login mechanism */
        const char *address;  /* "local" on a Unix socket */
        const char *protocol; /* "native", "kafka" or "http"; empty if it has sent nothing yet */
        const char *client_name; /* may be empty */
        uint64_t age_usec;
        bool is_encrypted;
};
/* The client connections of the node that @c is connected to. They are borrowed until the next call on @c. */
int drmq_connections_list(drmq_client *c, const struct drmq_connection_info **ret, size_t *ret_n);

/* ---- Cluster ---- */

/* A node, as the one that answers knows it: from the cluster's own log, and from its link to it. */
struct drmq_cluster_node {
        uint64_t node_id;
        uint64_t incarnation;   /* 0: expected, it has not come yet */
        const char *address;    /* what it gives out */
        const char *state;      /* "active", "draining", "leaving", "removed" */
        const char *version;    /* empty: not known */
        const char *refused;    /* why one of the two does not let the other in; empty: it does */
        bool is_up;             /* there is a link to it, or it is who answers */
        uint32_t feature_level; /* the highest that it can do; 0: not known */
        uint64_t link_usec, heard_usec,
                rtt_usec;                    /* so old is the link, the last word; round trip */
        uint64_t received_bytes, sent_bytes; /* over the links to it, since the start */
        bool has_hears;                      /* hears is known */
        const uint64_t *hears;               /* whom it hears itself */
        size_t n_hears;
};
struct drmq_node_labels {
        const char *rack;  /* empty: none */
        const char *roles; /* "metadata", "data" or "metadata,data" */
};
struct drmq_cluster_info {
        uint64_t node_id; /* who answers */
        uint8_t cluster_id[16];
        uint32_t feature_level; /* that all have, and that is in use */
        size_t n_nodes;
        const struct drmq_cluster_node *nodes; /* ascending */
        bool ignores_peers; /* the node is a one-node cluster but was started with --peers or --join */
        const struct drmq_node_labels *labels; /* one for each of nodes */
};
int drmq_nodes(drmq_client *c, const struct drmq_cluster_info **ret);

/* A replica of a shard. How far it lags is known to the shard's leader alone: else state is empty. */
struct drmq_member_info {
        uint64_t node_id, incarnation;
        bool is_voter, is_old_voter, is_learner;
        const char *state; /* "leader", "probe", "replicate", "snapshot" */
        uint64_t match_index, commit_index;
        uint64_t lag_entries, lag_bytes, lag_usec;
        uint64_t heard_usec; /* so long ago it answered */
        bool is_active;
        bool is_short_of_space; /* its disk has no more free than log.reserve */
        bool is_damaged;
        uint64_t inflight_bytes;
};
struct drmq_cause_count {
        const char *cause; /* "silence", "link lost", "transfer", "start" */
        uint64_t n;
};
struct drmq_shard_view {
        uint64_t shard;
        const char *role; /* of who answers; empty: it has no replica of it */
        uint64_t leader;  /* node id; 0: none known */
        uint64_t term, last_index, commit_index, applied_index;
        uint64_t last_term;            /* of the entry last_index; 0: who answers does not say */
        uint64_t no_quorum_usec;       /* so long it has had no leader; 0: it has one */
        uint64_t no_quorum_total_usec; /* in all, since the node that answers began */
        uint64_t n_below_majority;     /* messages acknowledged before a majority had them */
        uint32_t n_replicas;           /* that are wanted */
        bool is_being_made;            /* no topic is laid on it yet */
        bool is_changing;              /* the latest membership is not committed yet */
        bool is_on_demand;             /* it holds only topics that asked for a replica count */
        bool is_rack_aware;            /* those topics are rack-aware */
        size_t n_members, n_elections, n_nodes;
        const struct drmq_member_info *members;
        const struct drmq_cause_count *elections; /* begun by the node that answers */
        const uint64_t *nodes;                    /* where they are wanted, the leader first */
};
/* @ret_node_id: who answers; may be NULL. */
int drmq_shards(drmq_client *c,
                const struct drmq_shard_view **ret,
                size_t *ret_n,
                uint64_t *ret_node_id);
/* Something that the topics of a shard asked for and do not get, such as their number of replicas. */
struct drmq_shortfall {
        uint64_t shard;
        const char *text; /* "shard 2 has 2 of the 3 replicas that its topics require" */
};
/* Lists the shortfalls that the responding node knows. If @without_node_id is not 0, it lists those that the
 * shards of that node would have after its removal. */
int drmq_shortfalls(drmq_client *c,
                    uint64_t without_node_id,
                    const struct drmq_shortfall **ret,
                    size_t *ret_n);

/* These are done once they are logged; the cluster carries them out in the background, and
 * drmq_nodes() and drmq_shards() show how far it is. -EPERM: not allowed, drmq_client_error() says
 * why; -EINVAL: also where there is no such node or shard. */

/* Lets a node of that id in, which is to be found at @address. -EINVAL: there is one, elsewhere. */
int drmq_node_add(drmq_client *c, uint64_t node_id, const char *address);
/* For good: its replicas go to others, and it stops by itself. */
int drmq_node_remove(drmq_client *c, uint64_t node_id);
/* Its leaderships, and where others can take them its replicas, go to others; or it is a node as
 * all others again. */
int drmq_node_drain(drmq_client *c, uint64_t node_id, bool on);
/* Lets an empty directory take the node's place, at @address. */
int drmq_node_replace(drmq_client *c, uint64_t node_id, const char *address);
/* One more shard for messages. @n_replicas 0: as many as the others have. */
int drmq_shard_add(drmq_client *c, uint32_t n_replicas, uint64_t *ret_shard);
/* So many replicas from now on, on nodes that the cluster chooses. -EINVAL: there is no such shard, or it
 * is shard 0, which is on every node; or there are not so many nodes. */
int drmq_shard_set_replicas(drmq_client *c, uint64_t shard, uint32_t n_replicas);
/* Begins to move partitions (drmq_partition_info.id), and those that are tied to them, to a new shard. @n_replicas 0:
 * as many as now. @ret_shard may be NULL; it is 0 if the split has ended already. */
int drmq_shard_split(drmq_client *c,
                     uint64_t shard,
                     const uint64_t *partition_ids,
                     size_t n,
                     uint32_t n_replicas,
                     uint64_t *ret_shard);
/* The split ends without effect, unless its partitions are moving already. */
int drmq_shard_cancel_split(drmq_client *c, uint64_t shard);
/* @to 0: whoever is most up to date. Return: 0 it leads; -EAGAIN another one is under way; -ETIMEDOUT. */
int drmq_leader_transfer(drmq_client *c, uint64_t shard, uint64_t to, uint64_t *ret_leader);

struct drmq_event {
        uint64_t number; /* dense */
        int64_t time_ms;
        const char *kind; /* "leader", "no-leader", "member-added", "member-removed", "node-up",
                             "node-down", "node-left", "lag", "caught-up" */
        bool has_shard;
        uint64_t shard;
        uint64_t node_id; /* of whom it tells; 0: nobody */
        uint64_t term;
        const char *text; /* in a sentence */
};
/* Where a watch is: {} at first. */
struct drmq_watch {
        uint64_t life, number;
};
/**
 * drmq_cluster_watch() - wait for what happens in the cluster, as one node sees it
 * @w:            where the last call ended; {}: with the events that the node still keeps
 * @timeout_usec: wait so long for the first
 * @ret_n:        0: none came
 *
 * Where the numbers do not go on, the node had dropped older ones, or another one answers.
 */
int drmq_cluster_watch(drmq_client *c,
                       struct drmq_watch *w,
                       uint64_t timeout_usec,
                       const struct drmq_event **ret,
                       size_t *ret_n);

/* ---- Snapshots ---- */

struct drmq_snapshot_info {
        const char *name;
        int64_t created_ms;
        uint64_t n_files; /* without the table of contents */
        uint64_t n_bytes;
        uint64_t pinned_bytes; /* of them, what the log itself no longer holds */
        bool is_temporary;
        bool is_damaged; /* it can only be deleted */
};

/**
 * drmq_snapshot_create() - let the node hold what is in its log now
 * @name: 1 to 64 of [a-zA-Z0-9._-], no dot first; NULL: the time and something random
 * @is_temporary: the node deletes it when it has not been read for 15 minutes
 *
 * Everything acknowledged before the call is in it. Made of hard links: no data is copied.
 *
 * Return: 0; -EEXIST there is one of that name; -EMFILE as many are held as may be; -EIO the end of
 * the log is damaged; -EINVAL not a name.
 */
int drmq_snapshot_create(drmq_client *c,
                         const char *name,
                         bool is_temporary,
                         const struct drmq_snapshot_info **ret);
/* By name, ascending. */
int drmq_snapshot_list(drmq_client *c, const struct drmq_snapshot_info **ret, size_t *ret_n);
/**
 * drmq_snapshot_read() - read of a file of a snapshot
 * @file: 0 is the table of contents, which names the others in order, from 1 on
 *        (drmq-snapshot(1), FORMAT)
 *
 * Return: 0, and how many bytes there are: fewer than @n only at the end of the file; -ENOENT no
 * such snapshot (any more); -EINVAL no such file; -EBADMSG it came damaged.
 */
int drmq_snapshot_read(drmq_client *c,
                       const char *name,
                       uint32_t file,
                       uint64_t position,
                       void *p,
                       size_t n,
                       size_t *ret_n);
/* Gives back what it holds. Return: 0; -ENOENT. */
int drmq_snapshot_delete(drmq_client *c, const char *name);

/* ---- Consumer groups, as others see them ---- */

struct drmq_group_member {
        uint64_t member;
        const char *name;
        uint32_t window; /* so many messages it may have at a time; 0: it has not come back yet */
        bool is_connected;
        uint64_t n_leased;      /* that it has */
        uint64_t oldest_offset; /* of them; these two only where it has some */
        uint64_t oldest_usec;   /* so long ago it got that, or its shard another leader */
};
/* A group in one partition of a topic. */
struct drmq_group_info {
        const char *group;
        const char *topic;
        uint32_t partition;
        uint64_t partition_id;
        uint64_t shard;
        uint64_t group_id;
        uint32_t n_resets;
        bool is_paused;
        const char *why_paused;
        uint64_t first_offset; /* all below is done with */
        uint64_t next_offset;  /* the first that was never delivered */
        uint64_t end_offset;   /* of the partition */
        uint64_t n_left;       /* unfinished messages that still exist */
        uint64_t n_leased;     /* members have them */
        uint64_t n_waiting;    /* given back: again at once */
        uint64_t n_delayed;    /* again later: after a failure, or sent with a delay */
        uint64_t n_dying;      /* on their way to the dead-letter topic */
        uint64_t n_acked;      /* since the group began, as the next ones */
        uint64_t n_redelivered;
        uint64_t n_dead;
        uint64_t n_expired;
        uint64_t n_lost; /* retention took them before the group had them */
        uint64_t lease_usec;
        uint64_t backoff_min_usec, backoff_max_usec;
        uint32_t n_tries;
        uint64_t n_members_all;
        size_t n_members; /* those that were asked for */
        const struct drmq_group_member *members;
        const char
                *why_dying; /* what keeps dead letters from their topic for long; empty: nothing */
};
/* @group: NULL: all. @with_members: and who is in them. Ascending by group, topic and partition. Return: 0;
 * -ENOENT there is no such group. */
int drmq_groups(drmq_client *c,
                const char *group,
                bool with_members,
                const struct drmq_group_info **ret,
                size_t *ret_n);
/* Like drmq_groups(), but for the partitions that @m is subscribed to, and listing no member except @m.
 * Return: 0; -EINPROGRESS it has not joined all of them yet. */
int drmq_member_status(drmq_member *m, const struct drmq_group_info **ret, size_t *ret_n);
/* Where a group that reads alone, in single mode, goes on in a partition. */
struct drmq_group_position {
        const char *group;
        const char *topic;
        uint32_t partition;
        uint64_t offset;     /* the next one that it reads */
        uint64_t end_offset; /* of the partition */
};
/* @group: NULL: all. In the same order. Return: 0, also where there are none. */
int drmq_group_positions(drmq_client *c,
                         const char *group,
                         const struct drmq_group_position **ret,
                         size_t *ret_n);
struct drmq_groups_survey {
        const struct drmq_group_info *queues; /* as from drmq_groups(), without members */
        size_t n_queues;
        const struct drmq_group_position *positions; /* as from drmq_group_positions() */
        const uint64_t *lags; /* for each position, the messages after it that still exist */
        size_t n_positions;
        const uint64_t *unavailable_shards; /* did not respond; ascending */
        size_t n_unavailable_shards;
        const char *const *unavailable_topics; /* have a partition on such a shard; ascending */
        size_t n_unavailable_topics;
};
/* Lists the progress of @group, or of all groups if it is NULL. A shard that does not respond within
 * @wait_usec is left out, unless none responds. If @wait_usec is 0, every shard must respond. */
int drmq_groups_survey(drmq_client *c,
                       const char *group,
                       uint64_t wait_usec,
                       const struct drmq_groups_survey **ret);
struct drmq_backlog {
        const char *group, *topic;
        uint64_t n_due;           /* messages that are due and wait for a consumer */
        uint64_t n_retrying;      /* the delayed messages that are in a back-off */
        uint64_t oldest_due_usec; /* how long the oldest has been due */
        bool is_known;            /* false if a shard did not respond */
};
/* Returns the backlogs of a survey, one for each group and topic, sorted by both. */
int drmq_groups_survey_backlogs(const struct drmq_groups_survey *survey,
                                const struct drmq_backlog **ret,
                                size_t *ret_n);
/* What follows is of all of a group's topics where @topic is NULL. -ENOENT there is no such group, or it
 * does not read that topic. */
/* Members keep what they have, and get nothing more, until it is off again. -EBUSY the group reads alone
 * there, in single mode: nothing is given out that could be paused. */
int drmq_group_pause(drmq_client *c, const char *group, const char *topic, bool on);
/* Members that are still there make it anew, and so does who reads alone with his next commit. */
int drmq_group_delete(drmq_client *c, const char *group, const char *topic);
/* Lets it go on elsewhere; what members have is theirs no more (-ESTALE). Where it reads alone its
 * position is set, in all partitions; -EBUSY another client's consumer is running. @partition: or
 * DRMQ_PARTITION_ANY. @from: DRMQ_FROM_BEGINNING, _END, _OFFSET, _LAST or _TIME; an offset that is not
 * there stands for the nearest one that is. -ENXIO no such partition; -ERANGE the offset is past the end,
 * and the topic has DRMQ_CLEANUP_ACKED. */
int drmq_group_reset(drmq_client *c,
                     const char *group,
                     const char *topic,
                     uint32_t partition,
                     enum drmq_from from,
                     int64_t value);

struct drmq_group_why {
        /* "not-there" (yet), "new" (nobody had it), "leased", "waiting", "backing-off", "delayed", "dying",
         * "done" (acknowledged, expired, or in the dead-letter topic), "gone" (retention took it),
         * "cancelled" */
        const char *state;
        uint32_t n_deliveries, n_failures; /* where it is known */
        uint64_t member;                   /* who has it */
        const char *member_name;
        uint64_t left_usec;   /* of the lease, or until it comes again */
        uint64_t last_offset; /* the same is so for all up to this one */
};
/* Where a message is, for a group. -ENOENT no such group or topic; -ENXIO no such partition. */
int drmq_group_why(drmq_client *c,
                   const char *group,
                   const char *topic,
                   uint32_t partition,
                   uint64_t offset,
                   struct drmq_group_why *ret);
/* The effect of priorities and of the group's limit per key on one message, and its last failure. */
struct drmq_message_order {
        unsigned priority;
        uint64_t n_higher; /* undelivered messages of the partition that go first */
        bool is_blocked;   /* it waits until the message at blocking_offset is finished */
        /* That message may have another key, whose backlog holds up all later messages. */
        bool is_blocked_by_backlog;
        uint64_t blocking_offset;
        /* Why its last attempt failed, as one line of UTF-8. Empty if the caller may not read the topic. */
        char last_error[DRMQ_FAILURE_TEXT_MAX + 32];
};
/* Like drmq_group_why(). @ret_order may be NULL. */
int drmq_group_why_with_order(drmq_client *c,
                              const char *group,
                              const char *topic,
                              uint32_t partition,
                              uint64_t offset,
                              struct drmq_group_why *ret,
                              struct drmq_message_order *ret_order);

/* The settings that the cluster stores for a group; see drmq_group_alter(3). */
enum drmq_group_key {
        DRMQ_GROUP_LEASE,   /* value: ms, 1 s to 12 h */
        DRMQ_GROUP_TRIES,   /* value: 1 or more */
        DRMQ_GROUP_BACKOFF, /* value: the minimum in ms; second: the maximum, up to a day */
        DRMQ_GROUP_BREAKER, /* value: 1 for on, or DRMQ_GROUP_OFF */
        DRMQ_GROUP_PER_KEY, /* value: 1 to 65536, or DRMQ_GROUP_OFF */
        DRMQ_GROUP_RATE, /* value: 1 to 10,000,000, or DRMQ_GROUP_OFF; second: the period in ms */
        DRMQ_GROUP_CONCURRENCY, /* value: 1 or more, or DRMQ_GROUP_OFF */
        DRMQ_GROUP_FAIR,        /* value: 1 for on, or DRMQ_GROUP_OFF */
};
#define DRMQ_GROUP_KEYS 8u
#define DRMQ_GROUP_OFF UINT32_MAX
enum drmq_group_source {
        DRMQ_GROUP_NOT_SET,
        DRMQ_GROUP_BY_ADMIN,
        DRMQ_GROUP_BY_WORKER,
        DRMQ_GROUP_BY_KAFKA, /* a group config, which Kafka share consumers apply when they join */
};
struct drmq_group_setting {
        enum drmq_group_key key;
        uint32_t value, second;        /* a value of 0 removes the setting */
        enum drmq_group_source source; /* in results only */
};
/* Changes @n settings of a group, which need not exist. They hold on all partitions when it returns. @by:
 * DRMQ_GROUP_BY_ADMIN, or DRMQ_GROUP_BY_WORKER, which sets only the last four keys and leaves an
 * administrator's values as they are. @group may be "GROUP/TOPIC", for the settings of one queue.
 * Return: 0; -EINVAL. */
int drmq_group_alter(drmq_client *c,
                     const char *group,
                     enum drmq_group_source by,
                     const struct drmq_group_setting *settings,
                     size_t n);
/* Stores the setting with key i in @ret[i], for each i below @n. */
int drmq_group_settings(drmq_client *c,
                        const char *group,
                        struct drmq_group_setting *ret,
                        size_t n);
/* Return: 1 if the limit *@ret keeps the group from leasing a message of the partition now; 2 if that limit of
 * the queue does; 0 if none does; as drmq_group_why(). */
int drmq_group_throttle(drmq_client *c,
                        const char *group,
                        const char *topic,
                        uint32_t partition,
                        enum drmq_group_key *ret);

/* Single jobs: see drmq_jobs(3). A job is a message as a lease group sees it. */
struct drmq_job_id {
        uint32_t partition; /* DRMQ_PARTITION_ANY is accepted if the topic has only one */
        uint64_t offset;
};

enum drmq_job_state {
        DRMQ_JOB_READY = 0,
        DRMQ_JOB_DELAYED = 1,
        DRMQ_JOB_RETRYING = 2, /* it has failed, and its back-off has not ended */
        DRMQ_JOB_RUNNING = 3,  /* it is leased */
        DRMQ_JOB_DEAD = 4,
};

struct drmq_job {
        struct drmq_job_id id;
        uint32_t priority;
        uint32_t n_deliveries, n_failures;
        int exit_status;         /* of the last failed attempt; -1: none */
        int64_t time_ms;         /* when it is or was due, or when it died; 0: not applicable */
        const char *member_name; /* of a running job; otherwise empty */
        /* These are any bytes, or NULL. The previews are the first 256 bytes. */
        const void *error, *key_preview, *value_preview;
        size_t error_size, key_preview_size, value_preview_size;
        size_t key_size, value_size;
        bool is_unreadable; /* the message is corrupt or cannot be decoded, so it has no preview */
};

/* Zero-initialize it for the first page. */
struct drmq_job_cursor {
        uint32_t partition;
        int64_t due_ms;
        uint64_t offset;
};

#define DRMQ_JOBS_PAGE_MAX 1000u
/* Lists up to @n_max jobs, and advances @cursor. Return: 1 there may be more; 0 this is the last page;
 * -ENOENT no such topic or group; -EBUSY the group is not a lease group. */
int drmq_jobs_list(drmq_client *c,
                   const char *group,
                   const char *topic,
                   enum drmq_job_state state,
                   struct drmq_job_cursor *cursor,
                   size_t n_max,
                   const struct drmq_job **ret,
                   size_t *ret_n);

struct drmq_job_result {
        struct drmq_job_id id;
        const char *group; /* empty: groups that are not named, or that do not exist yet */
        /* With is_done: "cancelled", "due", "retried", "deleted", "already", or "running" for a cancellation.
         * Without: "running", "finished", "unaffected", "not-found", "not-dead", "moved", "unreadable",
         * "no-partition", "id-in-use" or "limit". */
        const char *outcome;
        bool is_done;
        struct drmq_job_id new_id; /* with "retried" */
};
/* It borrows @result, and must not use the client. If it returns nonzero, no further request is sent. */
typedef int (*drmq_job_handler_t)(const struct drmq_job_result *result, void *userdata);

/* These call @handler, which may be NULL, for each job; a cancellation calls it for each job and group.
 * Repeating a call is safe. Return: 0; 1 the handler has stopped it; the errors of drmq_jobs_list(); -ENXIO no
 * such partition; -EINVAL a job needs a partition. */
int drmq_jobs_cancel(drmq_client *c,
                     const char *topic,
                     const struct drmq_job_id *jobs,
                     size_t n,
                     drmq_job_handler_t handler,
                     void *userdata);
/* Makes delayed or retrying jobs due now, for this group. */
int drmq_jobs_run(drmq_client *c,
                  const char *group,
                  const char *topic,
                  const struct drmq_job_id *jobs,
                  size_t n,
                  drmq_job_handler_t handler,
                  void *userdata);
/* Queues dead letters again, for this group only. @jobs: NULL for all that exist when the call begins. */
int drmq_jobs_retry_dead(drmq_client *c,
                         const char *group,
                         const char *topic,
                         const struct drmq_job_id *jobs,
                         size_t n,
                         drmq_job_handler_t handler,
                         void *userdata);
int drmq_jobs_delete_dead(drmq_client *c,
                          const char *group,
                          const char *topic,
                          const struct drmq_job_id *jobs,
                          size_t n,
                          drmq_job_handler_t handler,
                          void *userdata);

/* A range of messages that one member holds. */
struct drmq_lease_info {
        const char *topic;
        uint32_t partition;
        uint64_t first_offset, last_offset;
        uint64_t n_messages; /* unfinished messages in the range */
        uint64_t member;
        const char *member_name;
        uint32_t n_deliveries, n_failures;
        bool has_deadline; /* false until the messages are sent to the member */
        uint64_t left_usec;
};
/* Lists a group's active leases by topic, partition and offset: the first @n_max (1 to 1024) of each
 * partition. Return: 0, also if there is no such group. */
int drmq_group_leases(drmq_client *c,
                      const char *group,
                      uint32_t n_max,
                      const struct drmq_lease_info **ret,
                      size_t *ret_n);

enum drmq_outcome {
        DRMQ_OUTCOME_ACK,
        DRMQ_OUTCOME_NACK,    /* it failed: again, after @delay_usec, or 0: the group's back-off */
        DRMQ_OUTCOME_RELEASE, /* untouched: again, at once */
        DRMQ_OUTCOME_REJECT,  /* to the dead-letter topic */
        DRMQ_OUTCOME_SNOOZE,  /* like DRMQ_OUTCOME_NACK, but it is no failure and uses no attempt */
};
/* What became of messages that members have, by whoever knows their tokens. @ret_results: NULL, or an
 * array of @n negative errnos or 0, the caller's. Return: 0; the first error: -ESTALE the lease has ended,
 * and nothing came of it. */
int drmq_leases_settle(drmq_client *c,
                       enum drmq_outcome outcome,
                       const struct drmq_lease *leases,
                       size_t n,
                       uint64_t delay_usec,
                       int *ret_results);

/* ---- Ordered groups: each partition has one owner at a time; see drmq_ordered(3) ---- */

struct drmq_ordered_partition {
        const char *topic;
        uint32_t partition;
        bool is_revoked;   /* drmq_ordered_members(): the member has yet to give it up */
        bool is_committed; /* drmq_ordered_offsets(): false if offset is the first available one */
        bool is_pending;   /* drmq_ordered_peek_offsets(): an open transaction may change offset */
        uint64_t offset;   /* the next one to read; set by drmq_ordered_offsets() */
        uint64_t partition_id, shard; /* 0: looked up by topic and partition */
};
struct drmq_ordered_member {
        const char *group, *member;
        uint64_t generation; /* of the group */
        uint64_t session_usec;
        const struct drmq_ordered_partition *partitions; /* that it owns, by topic and number */
        size_t n_partitions;
        uint64_t n_pending; /* partitions that it gets when their owners have given them up */
        /* Only from drmq_ordered_members(): */
        const char *const *topics;
        size_t n_topics;
        uint64_t left_usec; /* until it is expelled, unless it sends a heartbeat */
};

/* All of these wait for the response. What they return is borrowed until the next call on the client,
 * except that drmq_ordered_offsets(), _commit() and _reject() leave it valid. */

/* Joins, or replaces the topics of a member. The partitions in @ret may be used for the session timeout,
 * counted from the start of the call. @session_usec: 1 s to 12 h; 0: 10 s. Return: 0; -EBUSY a group
 * with leases reads one of the topics under this name; -ENOBUFS a limit is reached; -EINVAL. */
int drmq_ordered_join(drmq_client *c,
                      const char *group,
                      const char *member,
                      const char *const *topics,
                      size_t n_topics,
                      uint64_t session_usec,
                      struct drmq_ordered_member *ret);
/* Extends the session and returns the current assignment. @generation declares that the member uses no
 * partition that the assignment of that generation omits. With 0, an omitted partition moves only after
 * the session timeout. Return: 0; -ESRCH it is no member; -ESTALE it has joined again since. */
int drmq_ordered_heartbeat(drmq_client *c,
                           const char *group,
                           const char *member,
                           uint64_t generation,
                           struct drmq_ordered_member *ret);
/* Gives up all partitions at once. @generation may be 0. Return: 0, also if it was no member; -ESTALE. */
int drmq_ordered_leave(drmq_client *c, const char *group, const char *member, uint64_t generation);
/* Sets offset and is_committed of each partition. No commit of an earlier owner takes effect afterwards.
 * Return: 0; -ENOENT; -ENXIO; -EBUSY as for a join. */
int drmq_ordered_offsets(drmq_client *c,
                         const char *group,
                         struct drmq_ordered_partition *partitions,
                         size_t n);
/* Like drmq_ordered_offsets(), which waits while an open transaction is committing one of the offsets and
 * fails with -EAGAIN after the client's timeout. This function sets is_pending instead. An owner must not
 * start at a pending offset: it keeps sending heartbeats, and asks again. */
int drmq_ordered_peek_offsets(drmq_client *c,
                              const char *group,
                              struct drmq_ordered_partition *partitions,
                              size_t n);
/* Commits the offset of each partition, one shard after the other. With @member NULL and @generation 0
 * it is unconditional. Return: 0; -ESTALE @member has not owned a partition ever since @generation;
 * -ERANGE an offset is past the end; the errors of drmq_ordered_offsets(). */
int drmq_ordered_commit(drmq_client *c,
                        const char *group,
                        const char *member,
                        uint64_t generation,
                        struct drmq_ordered_partition *partitions,
                        size_t n);
/* Like drmq_ordered_commit(), for a new group that skips the messages before these offsets. */
int drmq_ordered_start(drmq_client *c,
                       const char *group,
                       const char *member,
                       uint64_t generation,
                       struct drmq_ordered_partition *partitions,
                       size_t n);
/* A message that a member of an ordered group gives up, and the details for its dead letter. */
struct drmq_ordered_rejection {
        uint64_t offset;
        uint32_t n_deliveries, n_failures;
        int exit_status;  /* negative: there is neither a status nor a text */
        const void *text; /* the last DRMQ_FAILURE_TEXT_MAX bytes are kept */
        size_t text_size;
};
/* Copies a message to dlq.GROUP.TOPIC and commits the offset after it, atomically. It does nothing if the
 * committed offset is already past the message. Return: 0; -ERANGE the message does not exist; -EINVAL the
 * group cannot have a dead-letter topic; -EIO the message is corrupt; as drmq_ordered_commit(). */
int drmq_ordered_reject(drmq_client *c,
                        const char *group,
                        const char *member,
                        uint64_t generation,
                        struct drmq_ordered_partition *partition,
                        const struct drmq_ordered_rejection *rejection);
/* Lists the members of @group, or of all ordered groups if it is NULL, by group and member. A group
 * without members is only its offsets: drmq_group_positions(). Return: 0, also if there are none. */
int drmq_ordered_members(drmq_client *c,
                         const char *group,
                         const struct drmq_ordered_member **ret,
                         size_t *ret_n);

/* ---- Schedules: messages that the cluster appends at recurring times. See drmq_schedule(3). ---- */

struct drmq_schedule {
        const char *name; /* unique in the cluster */
        const char *topic;
        uint32_t partition; /* DRMQ_PARTITION_ANY: by key, or else by name */
        /* Either a cron expression, with a time zone such as "Europe/Berlin" (NULL: UTC), or an interval. */
        const char *cron, *zone;
        uint64_t every_usec;
        const void *key; /* NULL: none */
        size_t key_size;
        const void *value; /* NULL: none */
        size_t value_size;
        const struct drmq_header *headers;
        size_t n_headers;
        uint32_t priority; /* 0 to 3 */
};

enum drmq_schedule_state {
        DRMQ_SCHEDULE_ACTIVE,
        DRMQ_SCHEDULE_PAUSED,
        DRMQ_SCHEDULE_BLOCKED,   /* its message cannot be appended */
        DRMQ_SCHEDULE_SUSPENDED, /* its owner may no longer write to the topic */
        DRMQ_SCHEDULE_UNKNOWN,   /* its partition's leader did not respond */
};

struct drmq_schedule_info {
        struct drmq_schedule schedule;
        bool is_message_hidden; /* the caller may not read the key, value and headers */
        const char *owner;
        int64_t created_ms;
        enum drmq_schedule_state state;
        const char *problem;  /* why it is blocked, suspended or unknown; otherwise NULL */
        int64_t next_ms;      /* 0: none */
        int64_t last_ms;      /* the last occurrence that was appended; 0: none */
        uint64_t last_offset; /* of its message */
        uint64_t n_fired, n_missed;
        int64_t missed_ms; /* the first of the occurrences that were missed last; 0: none */
};

/* @ret_next_ms may be NULL. Return: 0; -EEXIST the name is in use; -EINVAL the error names the field;
 * -EMSGSIZE; -ENOBUFS the cluster's limit is reached; -ENOENT no such topic; -EOPNOTSUPP. */
int drmq_schedule_add(drmq_client *c, const struct drmq_schedule *s, int64_t *ret_next_ms);
enum drmq_declared {
        DRMQ_DECLARED_SAME,
        DRMQ_DECLARED_CHANGED,
        DRMQ_DECLARED_ADDED,
};
/* Adds a schedule, or changes it in place and keeps its pause. Return: enum drmq_declared; as above. */
int drmq_schedule_declare(drmq_client *c, const struct drmq_schedule *s);
/* Like drmq_schedule_declare(), but returns -ENOENT instead of adding one. */
int drmq_schedule_alter(drmq_client *c, const struct drmq_schedule *s);
/* Lists the schedule @name, or all if it is NULL, by name. This and the following functions return -ENOENT if
 * there is no schedule of that name. */
int drmq_schedules_list(drmq_client *c,
                        const char *name,
                        const struct drmq_schedule_info **ret,
                        size_t *ret_n);
/* No occurrence is appended after a pause or a removal has returned 0. */
int drmq_schedule_pause(drmq_client *c, const char *name);
int drmq_schedule_resume(drmq_client *c, const char *name);
int drmq_schedule_remove(drmq_client *c, const char *name);
/* Makes the user @owner, or the caller if it is NULL, the schedule's owner. Only an administrator may. */
int drmq_schedule_take_over(drmq_client *c, const char *name, const char *owner);
/* Appends the message once now, also if the schedule is paused. The results may be NULL. */
int drmq_schedule_run(drmq_client *c,
                      const char *name,
                      uint32_t *ret_partition,
                      uint64_t *ret_offset);

/* ---- Operations: sending with an idempotency key, and receiving without staying a member ---- */

/* The functions that start an operation never wait. They copy their arguments, and fail only with -EINVAL,
 * -ENOMEM or -EDEADLK. Every other error is the operation's result. A cluster that lacks the feature gives
 * -EOPNOTSUPP or -EPERM. */
typedef struct drmq_operation drmq_operation;

/* Waits for the operation's result, which can be asked for again. On a non-blocking client it returns
 * -EINPROGRESS instead of waiting. */
int drmq_operation_wait(drmq_operation *op);
/* Called once, from drmq_client_dispatch(), when the operation has finished. */
int drmq_operation_set_ready_callback(drmq_operation *op,
                                      drmq_ready_callback callback,
                                      void *userdata);
/* Cancels an unfinished operation, which may still take effect. Takes NULL, returns NULL. */
drmq_operation *drmq_operation_free(drmq_operation *op);

#define DRMQ_IDEMPOTENCY_KEY_MAX 255u
/* Sends @n messages to one topic. If any client has already sent them to that topic with this key, nothing is
 * appended and the result is the same. Keys are kept for limits.dedup_age (24 hours).
 * Result: 0; -EEXIST the key was used for other messages; as drmq_producer_send_sync(). */
int drmq_send_once(drmq_client *c,
                   const char *idempotency_key,
                   const struct drmq_outgoing *messages,
                   size_t n,
                   drmq_operation **ret);
/* Like drmq_send_once(), with DRMQ_PARTITIONER_MURMUR2 or DRMQ_PARTITIONER_CRC32 as the rule for keys. */
int drmq_send_once_partitioned(drmq_client *c,
                               const char *idempotency_key,
                               enum drmq_partitioner partitioner,
                               const struct drmq_outgoing *messages,
                               size_t n,
                               drmq_operation **ret);
/* Like drmq_send_once_partitioned(), with one of @priorities for each message. NULL: all have priority 0. */
int drmq_send_once_prioritized(drmq_client *c,
                               const char *idempotency_key,
                               enum drmq_partitioner partitioner,
                               const struct drmq_outgoing *messages,
                               const uint8_t *priorities,
                               size_t n,
                               drmq_operation **ret);
#define DRMQ_ID_MAX 255u
/* Sends one message, unless its topic already has a message with this de-duplication id, whatever its
 * content. Result: 0, also for a duplicate; as drmq_producer_send_sync(). */
int drmq_send_with_id(drmq_client *c,
                      const char *id,
                      enum drmq_partitioner partitioner,
                      const struct drmq_outgoing *message,
                      unsigned priority,
                      drmq_operation **ret);
enum drmq_duplicate {
        DRMQ_DUPLICATE_NONE = 0,
        DRMQ_DUPLICATE_SAME = 1,      /* all messages had been appended before */
        DRMQ_DUPLICATE_DIFFERENT = 2, /* the id was first used for other content, which is kept */
};
/* Where message @i of a successful drmq_send_once() or drmq_send_with_id() is. Return: enum drmq_duplicate;
 * -EINVAL. */
int drmq_operation_position(const drmq_operation *op,
                            size_t i,
                            uint32_t *ret_partition,
                            uint64_t *ret_offset);

/* The ids and idempotency keys that a shard remembers. */
struct drmq_dedup_window {
        uint64_t shard;
        uint64_t n_ids, max_ids;
        uint64_t oldest_usec, max_age_usec; /* the age of the oldest id, and its limit */
        uint64_t
                n_evicted; /* removed before max_age_usec, as counted by the leader since it started */
};
/* Asks the leader of each data shard, and waits. The list is borrowed until the next call on @c. */
int drmq_dedup_windows(drmq_client *c, const struct drmq_dedup_window **ret, size_t *ret_n);

/* ---- Mirrored topics: see drmq_mirrors(3) ---- */

struct drmq_mirror {
        const char *topic;
        const char *state; /* mirroring, stopped, verifying, promoting or promoted */
        const char *source, *source_cluster_id, *source_topic_id;
        const char *problem; /* why it is not healthy; empty if it is */
        int64_t changed_ms;  /* when it entered the state */
        bool has_report;     /* false: the remaining fields are not known */
        bool has_exited;     /* drmq-mirror sent the report as it exited */
        uint64_t report_age_usec;
        uint64_t lag; /* in offsets, over all partitions */
        uint64_t
                lag_usec; /* at the report, the topic had all that the source had this long before */
};
/* Lists the topics that are or were mirrors, by name. The list is borrowed until the next call on @c. */
int drmq_mirrors_list(drmq_client *c, const struct drmq_mirror **ret, size_t *ret_n);

struct drmq_promotion {
        const char *topic;
        bool is_promoted;
        bool is_complete; /* a running mirror has confirmed that the source has nothing more */
        const char *text; /* why it cannot be promoted, or what may be missing; else empty */
};
/* Stops mirroring 1 to 1000 topics, and opens them for writes. It waits up to @wait_usec for a running mirror to
 * confirm them. Without @force, it promotes none unless all are confirmed. *@ret has @n elements, and is borrowed
 * until the next call on @c.
 * Return: 1 promoted; 0 refused; -ENOENT a topic does not exist; -EINVAL it is not a mirror. */
int drmq_mirrors_promote(drmq_client *c,
                         const char *const *topics,
                         size_t n,
                         bool force,
                         uint64_t wait_usec,
                         const struct drmq_promotion **ret);

#define DRMQ_RECEIPTS_MAX 1000u
/* Names a received message to any client of the cluster. */
struct drmq_receipt {
        struct drmq_lease lease;
        uint64_t shard;
};
struct drmq_receive_request {
        const char *group, *topic; /* a new group starts at the beginning of the topic */
        const char *name;          /* shown by drmqctl; NULL: "HOST:PID" */
        uint32_t n_max;            /* 1 to DRMQ_RECEIPTS_MAX */
        uint32_t n_tries;          /* as drmq_member_set_tries(); 0: unchanged */
        uint64_t lease_usec;       /* of these messages only: 1 s to 12 h; 0: stored, or 30 s */
        uint64_t wait_usec;        /* for the first message */
};
/* Leases messages of a consumer group. Each lease lasts for its time, whatever happens to this client or to the
 * leader. Result: the number of messages, 0 if none came in time; as drmq_member_subscribe(). */
int drmq_receive(drmq_client *c, const struct drmq_receive_request *q, drmq_operation **ret);
/* Like drmq_receive(), but first acknowledges 0 to DRMQ_RECEIPTS_MAX messages, which shares its commit. The result is
 * that of the receive, and drmq_operation_receipt_result() has that of each acknowledgement. */
int drmq_acknowledge_and_receive(drmq_client *c,
                                 const struct drmq_receipt *receipts,
                                 size_t n,
                                 const struct drmq_receive_request *q,
                                 drmq_operation **ret);
/* Message @i of a finished drmq_receive(), valid until the operation is freed; NULL past the last.
 * @ret_receipt may be NULL. */
const drmq_message *
drmq_operation_message(const drmq_operation *op, size_t i, struct drmq_receipt *ret_receipt);

/* Acknowledges or returns 1 to DRMQ_RECEIPTS_MAX messages, as drmq_leases_settle() does. Result: 0 if every
 * shard has responded, even if some leases had ended. */
int drmq_receipts_settle(drmq_client *c,
                         enum drmq_outcome outcome,
                         const struct drmq_receipt *receipts,
                         size_t n,
                         uint64_t delay_usec,
                         drmq_operation **ret);
/* Nacks or rejects the messages with a reason, as drmq_member_nack_with_reason() does. */
int drmq_receipts_nack_with_reason(drmq_client *c,
                                   const struct drmq_receipt *receipts,
                                   size_t n,
                                   bool reject,
                                   uint64_t delay_usec,
                                   const char *reason,
                                   drmq_operation **ret);
/* Makes the leases end @lease_usec from now (1 s to 12 h). The result is that of drmq_receipts_settle(). */
int drmq_receipts_extend(drmq_client *c,
                         const struct drmq_receipt *receipts,
                         size_t n,
                         uint64_t lease_usec,
                         drmq_operation **ret);
/* The result for receipt @i. Return: 0; -ESTALE the lease has ended; the error of its shard. */
int drmq_operation_receipt_result(const drmq_operation *op, size_t i);

#ifdef __cplusplus
}
#endif
