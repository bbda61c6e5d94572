/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A call is one Kafka request from its arrival to its response. Its handler translates it into
 * native requests and their results into the response; it holds no broker logic of its own.
 *
 * A handler is a chain of steps. Each step ends with kafka_respond(), kafka_then() or kafka_sleep(),
 * or returns a negative errno, which closes the connection. Steps never run inside a service, so
 * they may issue any request. Pointers into the broker's state are valid only within one step.
 *
 *  I1  Responses leave in the order of the requests. A call starts only when all earlier calls of
 *      its connection have ended, except that Produce may overlap with Produce.
 *  I2  A call is freed only between steps: after its response, or when its connection closes. Its
 *      native requests then continue, and their results are discarded.
 *  I3  The request, the arena and an unsent response are charged to a budget. If that is far past
 *      its limit, a large call or response closes its connection.
 */

#include "drmqd/core/conn/request.h"
#include "kafka/codec.h"

struct kafka_call;
typedef int (*kafka_step_t)(struct kafka_call *call);

struct kafka_api {
        struct kafka_wire wire;
        kafka_step_t handle;
        /* It may start while earlier calls that have set call.may_overlap are running. */
        bool overlaps;
        /* It changes nothing, so a large response is dropped if too many are waiting to be read. */
        bool is_read_only;
};

struct kafka_call {
        struct broker *broker;
        struct conn *conn;
        const struct kafka_api *api;
        struct kafka_header header;
        void *body;         /* the decoded request */
        struct arena arena; /* see kafka_new() */
        void *state;        /* for the handler */
        /* Optional. Lets a handler that has stored a pointer to the call remove it. */
        void (*on_free)(struct kafka_call *call);
        /* Later calls may start. The remaining steps run only after all earlier calls have ended. */
        bool may_overlap;
        bool has_cuts;      /* batches of the request were replaced by markers (kafka/oversize.h) */
        unsigned n_retries; /* kafka_admin_retry() */

        /* The rest belongs to conn.c, ask.c and access.c. */
        struct list link;
        struct request *request; /* holds the message and the charge */
        struct list replies;
        size_t reply_bytes, n_replies;
        unsigned n_pending;
        kafka_step_t next;
        struct io_timer timer;
        bool is_started;
        bool is_sleeping;
        bool is_finished;
        bool has_denial; /* access.c has audited one */
        unsigned quotas; /* that determine the throttle time of the response */
        struct kafka_message response;
};

/* Zeroed memory that lives as long as the call. Return -ENOMEM from the step if it is NULL. */
#define kafka_new(call, type, n) ((type *) arena_alloc(&(call)->arena, (n), sizeof(type)))

/* A native request. All of it is copied, except for the batches. */
struct kafka_ask {
        enum frame_type type;
        const void *message;
        const void *table;
        size_t table_bytes;
        /* The node that is to serve it; 0 for this one. peer_dispatch() must list the type. */
        uint64_t node_id;
        /* The data shard that the node is expected to lead, or 0. A redirect updates node_call_find_leader(). */
        uint64_t shard;
        /* Another connection of the same user on which this node is to run it; NULL: the call's. */
        struct conn *conn;
        /* Produce only: where each batch is in the Kafka request, which the native request then
         * takes over. The kafka_bytes in call.body become invalid. */
        const uint8_t *const *batches;
};

/* The result of a native request. It is valid from the next step until the call ends. */
struct kafka_reply {
        /* Of the whole request. NOT_LEADER if the node cannot be reached, TIMED_OUT if it did not
         * respond. The members after error_text are set only if this is NONE. */
        enum drmq_error error;
        const char *error_text;
        const void *message;
        const void *table;
        size_t table_bytes;
        const struct slice *body;
        size_t n_body;
};

/* Issues a native request on behalf of the client. A step may issue several. Never returns NULL. */
const struct kafka_reply *kafka_ask(struct kafka_call *call, const struct kafka_ask *ask);
/* Runs @step when all requests of the call have ended. After @timeout_usec, which may be
 * USEC_INFINITY, those that have not ended count as TIMED_OUT. */
int kafka_then(struct kafka_call *call, kafka_step_t step, usec_t timeout_usec);
/* Runs @step after @usec, which may be USEC_INFINITY, or after kafka_wake(). */
int kafka_sleep(struct kafka_call *call, kafka_step_t step, usec_t usec);
void kafka_wake(struct kafka_call *call);
/* Charges a call that will wait for long to the budget for long polls instead of that for requests.
 * Returns false if that is exhausted; the call should then respond without waiting. */
bool kafka_charge_as_poll(struct kafka_call *call);
/* Encodes the response at once, or sends none if @response is NULL. It may also be called from
 * outside the steps of a sleeping call. Always returns 0: a failure closes the connection. */
int kafka_respond(struct kafka_call *call, const void *response);
/* The same with a message that has only its length in front. */
int kafka_respond_bare(struct kafka_call *call, struct kafka_bytes message);
/* Frees the replies so far, which become invalid. For a handler that asks in a loop. */
void kafka_free_replies(struct kafka_call *call);

/* For ask.c. Charges a reply before it is stored. Returns false if it has closed the connection. */
bool kafka_charge_reply(struct kafka_call *call, size_t n_bytes);
/* For conn.c. */
void kafka_abandon_requests(struct kafka_call *call);
