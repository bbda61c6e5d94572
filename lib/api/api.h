/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The inside of libdrmq's public face, for the files of this folder only: a client is an event loop
 * of its own, a struct io on it, and what it knows of the cluster. Blocking calls run that loop until what they wait
 * for has come.
 */

#include <stdatomic.h>
#include <systemd/sd-event.h>

#include "api/trust.h"
#include "client/call.h"
#include "client/id-batcher.h"
#include "drmq.h"
#include "loop/io-loop.h"
#include "proto/table.h"

#define CLIENT_TIMEOUT_USEC (30 * USEC_PER_SEC)

struct kept {
        struct list link;
        uint8_t data[] __attribute__((aligned(16)));
};

/* The part that clients from drmq_client_new_shared() have in common. It is freed with the last of them. */
struct client_shared {
        struct list clients;
        struct list parked; /* see client_park() */
        struct io_loop *loop;
        struct address *addresses;
        size_t n_addresses;
        struct tls_context *tls; /* NULL: TCP connections are plain */
        int wake_fd;             /* drmq_client_interrupt() writes to it */
        struct loop_source wake;
        bool is_running;     /* inside of io_loop_run(), or of a partition callback */
        usec_t polled_usec;  /* when the loop last began to look for events */
        usec_t checked_usec; /* when up_usec was last updated for all clients */
};

struct drmq_client {
        struct client_shared *shared;
        struct list link; /* shared->clients */
        struct io *io;
        struct roster *roster;
        usec_t timeout_usec;
        atomic_bool is_interrupted;
        unsigned n_refs; /* the caller's, and one of each producer and consumer */
        struct list producers, consumers, members;
        struct list operations;
        struct id_batcher id_batcher;
        usec_t (*pulse)(bool is_connected); /* api/jobs/working.h */
        struct map topics;                  /* client/topic-cache.h */
        bool is_nonblocking;
        /* The caller's loop, where it is attached to one: its sources for our loop's descriptor and
         * deadline. */
        sd_event *outer;
        sd_event_source *outer_io, *outer_time;
        usec_t up_usec;   /* when a node was last seen to be there, or the wait began */
        struct list kept; /* what the last call handed out */
        struct slice answer_table,
                answer_body;  /* borrow, while the on_answer() of client_call() runs */
        bool is_in_doubt;     /* then too: an attempt before may have been carried out */
        bool is_answer_local; /* then too: the response came from a Unix socket */
        uint64_t trial_id;    /* see client_trial_begin(); 0: none */
        char text[CALL_TEXT_MAX];
        /* Those of the call whose error is in text. client_say() resets them. */
        enum drmq_error error_code;
        Drmq__Proto__Leaders leaders;
};

void client_say(drmq_client *c, const char *format, ...) _printf_(2, 3);
void client_say_of_call(drmq_client *c, const struct call *call, const char *text);
/* What they say. Return: -ENOMEM; -EPROTO. */
int client_no_memory(drmq_client *c);
int client_no_sense(drmq_client *c);

/* When a call that begins now has to end. */
usec_t client_deadline(const drmq_client *c);
/* Lets the loop wait for, and handle, something once, but not past @deadline_usec. Return: 0;
 * -ETIMEDOUT it has passed; -ECANCELED interrupted; another error of the loop. The last two have
 * been said. */
int client_run(drmq_client *c, usec_t deadline_usec);
/* Lets the loop handle what is at hand. Return: 0; what client_run() returns but -ETIMEDOUT. */
int client_poll(drmq_client *c);
/* Whether this is a callback from within the loop, where nothing may be called. Return: 0;
 * -EDEADLK, said. */
int client_check_idle(drmq_client *c);
/* Whether nobody has been there for as long as a call may take. */
bool client_is_unreachable(const drmq_client *c);
/* A producer or consumer keeps its client. */
drmq_client *client_ref(drmq_client *c);
void client_unref(drmq_client *c);

/* drmq-producer.c, drmq-consumer.c, drmq-member.c: whether one of them has a ready callback to be called; calls
 * it. After it nothing of the lists is as it was. */
bool producers_have_call(const drmq_client *c);
bool producers_call(drmq_client *c);
bool consumers_have_call(const drmq_client *c);
bool consumers_call(drmq_client *c);
bool members_have_call(const drmq_client *c);
bool members_call(drmq_client *c);
/* drmq-operation.c: the same for operations. The last function is for a client without references. */
bool operations_have_call(const drmq_client *c);
bool operations_call(drmq_client *c);
void operations_free_orphans(drmq_client *c);
/* drmq-member.c: how many bytes of a failure's reason are kept. It is not cut inside a UTF-8 character. */
size_t client_reason_length(const char *reason);
/* drmq-groups.c: implements drmq_member_status(). It sets *@lacks_corrupt if a response has
 * GroupMember.lacks_corrupt for this member, and never clears it. */
struct sharer;
int groups_of_sharer(drmq_client *c,
                     const struct sharer *s,
                     const char *group,
                     const struct drmq_group_info **ret,
                     size_t *ret_n,
                     bool *lacks_corrupt);
/* All that was given to an atomic producer, and @row, an outcome of a message that is on @shard: both are
 * logged, or neither. Waits. Return: as drmq_producer_flush(); -EXDEV, -ESTALE: nothing was done. */
int producer_send_with(drmq_producer *p, const struct settle_row *row, uint64_t shard);

/* For who waits for messages: silence because nobody is there is not the same as silence because there is
 * nothing. Return: 0; why nobody has been there for as long as a call may take, said. */
int client_check_up(drmq_client *c);
/* As client_run(), but no longer without a connection than a call may take. */
int client_wait(drmq_client *c, usec_t deadline_usec);
/* Why a call did not end in time: no connection, or no answer. Says it. Return: a negative
 * errno. */
int client_timed_out(drmq_client *c, const char *what);

/* Memory of what a call hands out: until client_forget(). NULL: none. */
void *client_keep(drmq_client *c, size_t n_bytes);
char *client_keep_string(drmq_client *c, const char *s);
/* Like client_keep_string(), for the address of a node: a TLS client gets it with "tls://". */
char *client_keep_address(drmq_client *c, const char *address);
void client_forget(drmq_client *c);

/* Return: 0; -EINVAL only some of the addresses are tls:// ones; -ENOMEM. */
int client_init_tls(struct client_shared *s);

/* Takes the credentials from the environment. Return: 0; -ENOMEM. */
int client_init_login(drmq_client *c);
/* Like drmq_client_copy_login(), but sends no request. */
int client_copy_credentials(drmq_client *c, const drmq_client *from);

/* Names a change in all its attempts, so that it is done once, also where one of them comes late. */
static inline uint64_t client_new_call(const drmq_client *c) {
        return io_random_u64(roster_io(c->roster)) | 1;
}

/**
 * client_call() - a call, made and waited for
 * @type:      it goes to whom that concerns: what changes topics, nodes or shards to who leads the
 *             shard with metadata; metadata is asked of any node; the rest of the one that was
 *             connected to
 * @on_answer: its answer, borrowed until return; also one that came with an error (@r < 0). Gives
 *             the result of the call. NULL: that is @r
 *
 * Return: what @on_answer returns; else a negative errno, said.
 */
int client_call(drmq_client *c,
                enum frame_type type,
                const void *message,
                int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                void *userdata);
/* The same, to @target, as for roster_session(). */
int client_call_to(drmq_client *c,
                   uint64_t target,
                   enum frame_type type,
                   const void *message,
                   int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                   void *userdata);
/* The same, with @table; borrows until return. */
int client_call_with(drmq_client *c,
                     uint64_t target,
                     enum frame_type type,
                     const void *message,
                     struct slice table,
                     int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                     void *userdata);
