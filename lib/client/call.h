/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A request that may be made twice: repeated over broken connections, changes of
 * leader and retriable errors, with back-off, until it is answered or its deadline passes. Everything
 * but produce and fetch. A leader that says nothing keeps it until another one is known. A request for partitions
 * follows them to their new shard if the old one has no leader.
 *
 * A client's first request is always a call, so calls reject a cluster below FEATURE_LEVEL_FLOOR. Until the roster has
 * seen that level, a call first asks its node for the level. A node that is catching up reports an earlier one, or 0, so
 * a low level counts only in a response that is current. If the node cannot give one, the call is retried. Only
 * requests for a node's status are sent regardless.
 */

#include "client/roster.h"
#include "proto/error.h"

#define CALL_TEXT_MAX 512u
#define CALL_TOO_OLD_TEXT                                                                               \
        "the cluster is below feature level 14, which this version needs. Upgrade all nodes and leave " \
        "cluster.feature_level unset (see upgrading.md), or use the tools and libraries of the nodes' version"

enum call_level_check {
        CALL_LEVEL_ASK,     /* ask what the node knows */
        CALL_LEVEL_CONFIRM, /* ask for a current response */
        CALL_LEVEL_SKIP,
};

/* The errors of answers say in words; what no answer said is said in the same way. */
struct call;
/* @r: 0 and the unpacked answer without an error, borrowed until return; else negative errno, @text
 *         says why, and
 * @answer is NULL or the answer with its error (topics may have results of their own). */
typedef void (*call_done_t)(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata);

/* Embedded by its owner. */
struct call {
        struct roster *roster; /* NULL: not under way */
        uint64_t target;
        struct session *session; /* where it was sent to */
        struct session_request request;
        struct session_request locate; /* FRAME_LOCATE */
        usec_t locate_usec;            /* the earliest time for the next one */
        struct roster_watch watch;
        struct io_timer timer; /* back-off, deadline or what is below, whichever is next */
        enum frame_type type;
        const ProtobufCMessageDescriptor *answer_descriptor;
        uint8_t *header;
        size_t header_bytes;
        struct slice sent_table; /* goes with it; borrows until it ends */
        struct slice sent_body;  /* the same; the owner sets it before the start */
        usec_t patience_usec; /* of a long poll: its silence counts only after this; set like sent_body */
        usec_t deadline_usec;
        usec_t retry_usec; /* 0: not waiting */
        usec_t look_usec;  /* when to look for a session again; 0: it has one */
        usec_t doubt_usec; /* when to ask who leads, if no answer has come; 0: nobody else could */
        usec_t asked_usec; /* when that was done last */
        usec_t backoff_usec;
        call_done_t on_done;
        void *userdata;
        struct slice table, body; /* of the answer; borrow, while on_done() runs */
        enum call_level_check level_check;
        bool asks_level; /* `request` asks for the feature level, and is not the owner's request */
        bool is_for_any; /* where it goes is only who is asked first */
        bool in_doubt;   /* an attempt before the last may have been carried out */
        int error;       /* of the last attempt: what a passed deadline reports */
        enum drmq_error code;         /* of the refusal that ended it; DRMQ_ERROR_NONE: none did */
        Drmq__Proto__Leaders leaders; /* according to the last error response */
        char text[CALL_TEXT_MAX];
};

void call_init(struct call *c, call_done_t on_done, void *userdata);
/* Cancels. */
void call_done(struct call *c);
bool call_is_pending(const struct call *c);

/**
 * call_start() - make the call
 * @c:                 not under way
 * @target:            as for roster_session()
 * @message:           protobuf; borrows until return
 * @deadline_usec:     USEC_INFINITY: none
 *
 * Connects where there is no connection. on_done() comes later, from the loop; it may start the call
 * again.
 *
 * Return: 0; -ENOMEM; -EMSGSIZE.
 */
int call_start(struct call *c,
               struct roster *roster,
               uint64_t target,
               enum frame_type type,
               const void *message,
               usec_t deadline_usec);
/* The same, with @table; borrows until the call ends. */
int call_start_with(struct call *c,
                    struct roster *roster,
                    uint64_t target,
                    enum frame_type type,
                    const void *message,
                    struct slice table,
                    usec_t deadline_usec);
/* on_done() is not called. Nothing happens where it is not under way. */
void call_cancel(struct call *c);

/**
 * answer_unpack() - the header of an answer
 * @f:          an answer: of type @type or FRAME_ERROR
 * @ret:        returns new; message_free(); NULL where the answer is a FRAME_ERROR
 * @ret_code:   enum drmq_error of the answer as a whole
 * @text:       its words, cut where they do not fit
 *
 * Return: 0; -EPROTO this is no answer to that; -ENOMEM.
 */
int answer_unpack(const struct frame *f,
                  enum frame_type type,
                  ProtobufCMessage **ret,
                  uint32_t *ret_code,
                  char text[static CALL_TEXT_MAX]);

/* Tells roster_on_refused() what an answer with such an error says. answer_unpack() must have accepted @f. */
void answer_on_refused(const struct frame *f,
                       struct roster *c,
                       uint64_t shard,
                       const struct session *s);
