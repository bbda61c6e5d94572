/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A request is one operation that a client, another node or the broker itself has asked for.
 *
 * It is the seam between protocols and services. A protocol decodes its bytes into the messages of
 * drmq.proto, calls request_new() and request_dispatch(), and receives the response through the
 * send function that it passed. Handlers never see the encoding.
 *
 * A handler takes its request and ends it exactly once, now or later, with request_answer(),
 * request_fail() or request_drop().
 */

#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"

struct request;

/* A response up to this size is sent even if the budget for responses is exhausted. */
#define SMALL_ANSWER_BYTES (UINT32_C(64) << 10)

/* The type of a health check. Only probes have it: it is not a frame type of the native protocol.
 * The response is a struct health_response. */
#define REQUEST_HEALTH ((uint16_t) _FRAME_TYPE_MAX)

struct health_response {
        bool is_well;            /* for /health */
        bool is_ready;           /* for /ready */
        const char *text;        /* one line */
        const char *why_unready; /* replaces the text for /ready; may be NULL */
};

/* Encodes and queues a response. @message is the protobuf response of the request's type, or an
 * ErrorResponse if @type is FRAME_ERROR. @table and @body are as for frame_queue_push(). It is not
 * called after the client has disconnected.
 *
 * Return: 0; -EMSGSIZE or -ENOBUFS: it is called again with an error response; any other error
 * closes the connection. */
typedef int (*request_send_t)(struct request *r,
                              uint16_t type,
                              const void *message,
                              const void *table,
                              size_t table_bytes,
                              const struct slice *body,
                              size_t n_body);

/* State of a service that lasts until its request ends, however often the request is deferred. */
struct request_part {
        void (*free)(struct request_part *part);
};

struct request {
        struct list link;  /* conn.requests, or link_requests(peer) */
        struct conn *conn; /* NULL: the client is gone, or it is a node that asks */
        /* Of a node that asks over its BULK lane; peer is NULL when the link is gone. */
        struct link *peer;
        uint64_t peer_node_id; /* 0: a client */
        uint64_t peer_incarnation;
        struct broker *broker;
        uint64_t correlation;
        uint16_t type;
        struct frame frame;
        struct budget *budget; /* requests, or small_requests */
        size_t charged_bytes;
        usec_t begun_usec;  /* when it was whole: for metrics */
        usec_t unread_usec; /* how long it had waited for a budget before that */
        /* Called when the client is gone, for what waits long; may answer the request. */
        void (*on_gone)(struct request *r);
        void *userdata;
        unsigned awaited;    /* enum awaited */
        uint64_t term;       /* in which its shard was led before it waited; 0: not noted */
        bool is_put_off;     /* of conn.n_put_off */
        struct list in_line; /* conn.line */
        bool holds_conn;     /* of conn.n_holds */

        /* Produce only: the position of each batch in frame.body, one for each row of frame.table.
         * Other bytes may lie between the batches. NULL: they are adjacent and fill the body.
         * mem_free() */
        uint32_t *batch_offsets;
        /* Produce only: for each row, what a job found in its batch (produce-open.h). mem_free() */
        struct opened_batch *opened;
        struct byte_writer bad_records;  /* produce only: struct bad_record each */
        struct request_part *id_inquiry; /* service/jobs/id-guard.h; may be NULL */

        /* The coordinator's permission to write in a transaction: see transactions/transactions.h. */
        struct transaction_grant {
                uint64_t number; /* 0: nothing */
                uint64_t partitions_hash;
                uint32_t timeout_ms;
        } grant;

        bool is_part;      /* of a relayed request, which is filtered and charged as a whole */
        bool is_hurried;   /* a long poll responds without waiting */
        bool is_uncounted; /* it does not count against the limit of its link */
        bool is_local;     /* the node itself has asked, and waits for the response */
        bool is_kafka;     /* it translates a Kafka request of its connection */
        request_send_t send;
        /* A probe comes from a monitoring system. It is served while the node starts or stops, and
         * does not appear in the metrics that it reads. */
        bool is_probe;
        /* State of the protocol, and an optional function that releases it. on_free is called for
         * every request, including one that gets no response. */
        void *front;
        void (*on_free)(struct request *r);
        uint64_t charged_user_id; /* for new partitions, if it has no connection (reserve.h) */
};

/* A request that waits for the hand-over. The request is freed by its handler, also where its client
 * has gone. */
struct held {
        struct list link; /* broker.held */
        struct request *request;
        void (*handler)(struct request *r);
};

/* Creates a request of a client and charges it to a request budget. Takes the frame, which holds
 * the packed message, its table and its body. @f is NULL for a request without arguments.
 * Return: 0; -ENOMEM. */
int request_new(
        struct conn *c, uint16_t type, struct frame *f, request_send_t send, struct request **ret);
/* Creates a request that a protocol issues itself on behalf of a client. The caller fills in the
 * frame and calls request_recharge(). Return: 0; -ENOMEM. */
int request_new_internal(struct conn *c, uint16_t type, request_send_t send, struct request **ret);
/* Creates a request of the node to itself, for node-call.c. Return: 0; -ENOMEM. */
int request_new_local(struct broker *b, uint16_t type, request_send_t send, struct request **ret);
/* Whether anybody still waits for the response. */
static inline bool request_is_wanted(const struct request *r) {
        return r->conn || r->peer || r->is_local;
}
/* Charges a response of @n_bytes to the connection. A send function calls it before it queues the
 * response. Return: 0; -ENOBUFS if too many responses are waiting to be read. */
int request_charge_answer(struct request *r, size_t n_bytes);
/* The link of a node ends: its requests go on without it. */
void requests_on_peer_gone(struct list *requests);

/**
 * request_answer() - answer and free
 * @message: protobuf message; @table, @body: as frame_queue_push()
 */
void request_answer(struct request *r,
                    const void *message,
                    const void *table,
                    size_t table_bytes,
                    const struct slice *body,
                    size_t n_body);
/* What it asks for; @ret: message_free() it. Return: whether it could be read; if not, the request has been
 * answered, and is gone. */
bool request_unpack(struct request *r, const ProtobufCMessageDescriptor *descriptor, void **ret);
/* Answers by an error of the whole request and frees. */
void request_fail(struct request *r, enum drmq_error code, const char *format, ...)
        __attribute__((format(printf, 3, 4)));
/* The same, of what a shard would have to do: says who leads it. */
void request_fail_of(struct request *r,
                     uint64_t shard,
                     enum drmq_error code,
                     const char *format,
                     ...) __attribute__((format(printf, 4, 5)));
/* Like request_fail(), for an error with further fields. See error_init(). */
void request_fail_with(struct request *r, Drmq__Proto__Error *error);
/* Responds with BUSY, because cold storage cannot be read at the moment. */
void request_fail_cold(struct request *r);
/* From now on the request takes so much of the budget: its frame is gone, or what stands for it is
 * larger. */
void request_recharge(struct request *r, size_t n_bytes);
/* Moves the request's charge to another budget, whatever its limit. */
void request_move_charge(struct request *r, struct budget *to);
/* Frees without an answer (acks none). */
void request_drop(struct request *r);

/* The connection takes no further request until @r is released or ends. So a request can wait before it
 * is dispatched, and not be overtaken. Both calls may be repeated. */
void request_hold_conn(struct request *r);
void request_release_conn(struct request *r);

/* Requests to produce are judged in the order in which their connection brought them. One that has to wait
 * before it is judged is put off: what comes behind it waits as well, until it is taken up. Where it is refused
 * instead they are, too: it will come again, and is to be in front of them. */
void request_put_off(struct request *r);
void request_take_up(struct request *r);
/* Return: whether it waits for one before it; then produce_judge() follows. */
bool request_stands_in_line(struct request *r);
/* Resumes the requests that were queued after a deferred one. */
void conn_take_up_line(struct conn *c);

/* Whether @r waits until the shards of this node, which stops, have other leaders; @handler takes it
 * up then, and can say who they are. */
bool broker_hold(struct broker *b, struct request *r, void (*handler)(struct request *r));
/* Adds the leader of the partition's shard, if the error is about leadership. */
void error_set_leader(Drmq__Proto__Error *e, const struct request *r, uint64_t partition_id);

/* await.c */
enum awaited {
        AWAITED_METADATA = 1 << 0,
        AWAITED_SHARDS = 1 << 1,
        AWAITED_GROUPS = 1 << 2,  /* a barrier: coordinator.h */
        AWAITED_IN_VAIN = 1 << 3, /* nobody could be asked about shard 0 */
        AWAITED_BUCKET = 1 << 4,  /* cold/control.h */
        AWAITED_DISK = 1 << 7,    /* service/send-queue.h */
        AWAITED_SLOTS = 1 << 8,   /* groups/slots.h */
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

/* For a request whose work for one partition can be large. If it names a partition more than a few times, this
 * fails it and returns true. */
bool request_repeats_partition(struct request *r, const uint64_t *ids, size_t n);

/* The handlers. lib/layers says which of them a folder may call. */
#define CLIENT_REQUEST(number, type, name, q, a, handler, ...) void handler(struct request *r);
#define PEER_REQUEST CLIENT_REQUEST
#define OTHER_FRAME(...)
#include "proto/requests.def"
