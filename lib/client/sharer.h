/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A member of a consumer group, as the client sees it: it shares in the messages of its topics with all
 * others of the group. What the log has of it: state/groups/group.h; what is said between the two:
 * proto/drmq.proto, "Consumer groups".
 *
 * It joins at the leader of each shard that has partitions of its topics, keeps a long poll there, and
 * hands out what that brings: messages that are leased to this member. Each of them is to be settled by
 * its token (struct sharer_run): in any order, as soon as it is known what becomes of it. What is
 * settled together, and lies together, travels as one row. What is not answered is said again: over
 * lost connections, and to the next leader.
 *
 * Its window is how many messages of a partition may be leased to it. Where that is not given it begins
 * with SHARER_WINDOW_MIN, doubles while a whole window is settled within SHARER_QUICK_USEC and there is
 * nothing left to hand out, and shrinks when one takes longer than SHARER_SLOW_USEC: who is slow takes
 * little from the others. An urgent message cannot be leased to a member whose window is full, so after a
 * message with a priority the window is kept smaller. Messages that wait here are handed out by priority.
 *
 * Leases are extended while the loop runs, whether messages were handed out or wait here.
 */

#include "base/runs.h"
#include "client/consumer.h"
#include "proto/table.h"

#define SHARER_WINDOW_MIN 16u
#define SHARER_WINDOW_MAX 16384u
/* The largest that may be given, and the longest name. */
#define SHARER_WINDOW_LIMIT 65536u
#define SHARER_NAME_MAX 128u
#define SHARER_QUICK_USEC (100 * USEC_PER_MSEC)
#define SHARER_SLOW_USEC (2 * USEC_PER_SEC)
/* These replace SHARER_WINDOW_MAX and the two above once a message with a priority has arrived. */
#define SHARER_URGENT_WINDOW_MAX 4096u
#define SHARER_URGENT_QUICK_USEC (50 * USEC_PER_MSEC)
#define SHARER_URGENT_SLOW_USEC (200 * USEC_PER_MSEC)
/* In a fair group, every prefetched message delays the next key, so these apply. The lower minimum is only for a caller
 * that settles its messages before it takes more. */
#define SHARER_FAIR_WINDOW_MIN 4u
#define SHARER_FAIR_QUICK_USEC (25 * USEC_PER_MSEC)
#define SHARER_FAIR_SLOW_USEC (60 * USEC_PER_MSEC)
/* Under way at a shard's leader, each for other partitions. */
#define SHARER_FETCHES_MAX 4u
/* Requests that settle, under way at a shard's leader; what comes then waits, and goes together. */
#define SHARER_SETTLES_MAX 64u
/* In one of them. */
#define SHARER_ROWS_MAX 4096u
/* For sharer_push_paced(): the time per message below which a caller is fast, the number of messages that
 * it takes to show that, and the age at which collected acknowledgements are sent. */
#define SHARER_PACE_USEC ((usec_t) 50)
#define SHARER_PACE_MESSAGES 64u
#define SHARER_HOLD_USEC ((usec_t) 250)
/* Rows that wait to be sent or answered: past them sharer_is_full(). */
#define SHARER_PENDING_ROWS_MAX 65536u

struct sharer;

struct sharer_config {
        const char *group; /* copied */
        const char *name;  /* of the member, for people; copied; NULL: none */
        uint32_t window;   /* 0: as described above */
        /* Of the group; 0: as they are. */
        uint32_t lease_ms;
        uint32_t tries;
        uint32_t backoff_min_ms, backoff_max_ms;
        uint32_t confirms_from; /* as in GroupJoinRequest */
        uint32_t reader;        /* as in GroupJoinRequest */
        bool auto_ack;          /* what a take has handed out is acknowledged by the next one */
        bool wait_for_topic;
        bool keeps_leases; /* sharer_leave() leaves to others what was handed out */
        size_t fetch_bytes;
        size_t buffer_bytes;
        usec_t timeout_usec; /* of what is asked on the way */
};

#define SHARER_CONFIG_DEFAULT                                                                      \
        ((struct sharer_config){                                                                   \
                .fetch_bytes = 1 << 20,                                                            \
                .buffer_bytes = 8 << 20,                                                           \
                .timeout_usec = 30 * USEC_PER_SEC,                                                 \
        })

/* Messages under one lease, and their token. */
struct sharer_run {
        uint64_t partition_id;
        uint64_t group_id;
        uint64_t first_offset, last_offset;
        uint32_t n_resets;
        uint32_t delivery;
};

enum sharer_skip_reason {
        SHARER_SKIP_REMOVED,     /* by retention */
        SHARER_SKIP_UNDECODABLE, /* their batch was rejected, and becomes a dead letter */
        SHARER_SKIP_MISSED,      /* deleted before the group joined */
        _SHARER_SKIP_REASON_MAX,
};

/* Messages of a partition that the group has skipped: n of the offsets from first_offset to last_offset. */
struct sharer_skip {
        const char *topic;
        uint32_t partition;
        enum sharer_skip_reason reason;
        uint64_t n, first_offset, last_offset;
};

struct sharer_sums {
        uint64_t n_received;
        uint64_t n_redelivered; /* of them */
        uint64_t n_acked;       /* as what follows: answered */
        uint64_t n_given_back;
        uint64_t n_stale;
};

/* @c: borrows until sharer_free(). @config: borrows until return. Return: 0; -ENOMEM; -EINVAL out of
 *         range. */
int sharer_new(struct roster *c, const struct sharer_config *config, struct sharer **ret);
/* What was not settled is given back, as far as that can be said without waiting: sharer_leave()
 * before. Takes NULL, returns NULL. */
struct sharer *sharer_free(struct sharer *s);
DEFINE_CLEANUP(struct sharer *, sharer_free)

/* As consumer_subscribe(), all partitions. CONSUMER_FROM_POSITION: -EINVAL. An offset that is not there
 * stands for the nearest one that is. */
int sharer_subscribe(struct sharer *s, const char *topic, enum consumer_from from, int64_t value);
/* Return: 1 it has joined; 0 it waits for a topic that does not exist; -EINPROGRESS not known yet;
 * -ENOENT no such topic; -EBUSY the group is in single mode there; another error, -EAGAIN where nobody
 * leads. The subscription is gone after an error but -EINPROGRESS. */
int sharer_subscription_result(struct sharer *s, const char *topic);
/* Its result is not going to be asked for: what goes wrong with it is told by sharer_take(). */
void sharer_subscription_tell(struct sharer *s, const char *topic);
/* What of it is not settled is given back; messages that were handed out stay until the next take.
 * Return: 0; -ENOENT not subscribed. */
int sharer_unsubscribe(struct sharer *s, const char *topic);

/* Tells of the topics on which the group is paused: of each once, and again when that has changed. Return:
 * whether there is one more, and in words why; borrows until the loop runs. */
bool sharer_next_pause(struct sharer *s, const char **ret_topic, const char **ret_why);
/* Reports skipped messages, each once. Returns whether there was a report; its topic is borrowed until the
 * loop runs. */
bool sharer_next_skip(struct sharer *s, struct sharer_skip *ret);

/**
 * sharer_take() - hand messages out
 * @n_max: at most so many
 *
 * What the call before handed out is released, and acknowledged where that is automatic.
 *
 * Return: how many; 0 none now: run the loop; an error of a partition or a topic, which is told once, in
 * words sharer_error().
 */
int sharer_take(struct sharer *s, size_t n_max);
/* Whether sharer_take() has something to say. */
bool sharer_is_ready(const struct sharer *s);
/* Whether the loop is to be looked after though the last take had something: there is room for more. */
bool sharer_has_released(const struct sharer *s);
const struct consumer_message *sharer_message(const struct sharer *s, size_t i);
/* Whether the start of that message must be confirmed before it runs. */
bool sharer_awaits_start(const struct sharer *s, size_t i);
/* Returns the number of the attempt at message @i, counted from 1. */
uint32_t sharer_attempt(const struct sharer *s, size_t i, bool *ret_is_last);
/* Extends all leases now. The responses name the jobs that have been cancelled. */
void sharer_extend(struct sharer *s);
bool sharer_is_cancelled(const struct sharer *s, uint64_t partition_id, uint64_t offset);
/* The token of that message alone. */
void sharer_token(const struct sharer *s, size_t i, struct sharer_run *ret);

/**
 * sharer_settle() - say what becomes of messages
 * @kind:     not SETTLE_EXTEND
 * @delay_ms: of SETTLE_NACK; 0: as the group has it
 *
 * Sent from the loop, or by sharer_push().
 *
 * Return: 0; -EINVAL they cannot be; -ENOMEM.
 */
int sharer_settle(struct sharer *s,
                  const struct sharer_run *run,
                  enum settle_kind kind,
                  uint32_t delay_ms);
/* Attaches a report for the dead letter to the message that sharer_settle() has just nacked or rejected.
 * Without memory, the report is dropped. */
void sharer_report_failure(struct sharer *s,
                           const struct sharer_run *run,
                           const Drmq__Proto__GroupFailure *report);
/* Likewise for the report of a run, about the first message of @run. */
void sharer_report_run(struct sharer *s,
                       const struct sharer_run *run,
                       const struct run_report *report);
/* Like run_report_write(), with the token of the first message of @run. */
void sharer_run_write_report(struct byte_writer *w,
                             const struct sharer_run *run,
                             struct run_report report,
                             struct run_report *last);
/* Sends what waits to be sent, as far as it may be. */
void sharer_push(struct sharer *s);
/* For a caller that does not run the loop between messages; call it after settling. Calls sharer_push(),
 * unless the caller is fast and has more messages of the last take to settle. Returns whether it did. */
bool sharer_push_paced(struct sharer *s);
/* Nothing that was settled waits to be sent, but where there is no leader to send it to. */
bool sharer_is_pushed(const struct sharer *s);
/* Settle no more for now: run the loop. */
bool sharer_is_full(const struct sharer *s);
/* All that was settled has been answered. */
bool sharer_is_settled(const struct sharer *s);
const struct sharer_sums *sharer_sums(const struct sharer *s);

struct sharer_partition {
        uint64_t id, shard;
        const char *topic; /* borrowed until the loop runs */
        uint32_t number;
};
/* Lists the subscribed partitions, ordered by id. @ret: mem_free() it. Return: 0; -ENOMEM. */
int sharer_partitions(const struct sharer *s, struct sharer_partition **ret, size_t *ret_n);
/* Whether a subscription has not joined its partitions yet. */
bool sharer_is_subscribing(const struct sharer *s);
uint64_t sharer_id(const struct sharer *s);
/* Counts the messages from @first to @last that have arrived in this @delivery or a later one, and that the member
 * has not settled. */
uint64_t sharer_n_kept(const struct sharer *s,
                       uint64_t partition_id,
                       uint64_t first,
                       uint64_t last,
                       uint32_t delivery);

/* Which of its topic's partitions that is, and on which shard. -ENXIO: no such partition. */
int sharer_place(const struct sharer *s,
                 uint64_t partition_id,
                 uint32_t *ret_number,
                 uint64_t *ret_shard);
/* Another request has said what became of @run, and was answered: 0, or a negative errno. */
void sharer_on_settled(struct sharer *s, const struct sharer_run *run, int result);

/* Takes no more: what was not handed out is released, now and where it still comes; what was handed out is
 * kept, and settled, as before. */
void sharer_stop(struct sharer *s);
/* Takes no more until a take has emptied the prefetched messages, and releases those if another member is
 * idle. Return: 0; -EAGAIN not possible now. */
int sharer_yield(struct sharer *s);
/* Another window, as the configuration has it, from now on; also after sharer_stop(). */
void sharer_set_window(struct sharer *s, uint32_t window);
/* Whether the last delivery of any partition came from a fair group. */
bool sharer_is_fair(struct sharer *s);
/* Gives back what is not settled, unless that is kept, and leaves the group. Nothing but sharer_has_left(), sharer_sums() and
 * sharer_free() may follow. */
void sharer_leave(struct sharer *s);
bool sharer_has_left(const struct sharer *s);
const char *sharer_error(const struct sharer *s);
