/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the leader of a shard does for the groups on it (state/groups/group.h): brings operations into the log,
 * many requests in one entry; knows which connection a member has; ends leases whose time is up, and
 * membership of who is gone; makes what was delayed come again; buries dead letters (dead-letter.c).
 *
 * Operations are written to the entry that goes next, and judged when it is applied. Those that are
 * logged together with messages are judged here before, so nothing else may be on its way then: they
 * wait for it (group_barrier), and what comes after them waits for them.
 *
 *  I1  An ask is told once, in the order in which they came.
 *  I2  A barrier runs when nothing is in flight. While it waits nothing more is proposed, but where very
 *      much has gathered, or others have run before that: they take turns. Else what is behind it is
 *      behind it in the log.
 *  I3  A member has at most one connection, the one that it joined by last: over no other it is sent
 *      anything. A lease has a deadline from when it is assigned.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "drmqd/core/shard/waiters.h"
#include "io/io.h"
#include "state/groups/group.h"

struct broker;
struct conn;
struct coordinator;
struct dead_letters;
struct shard;

/* A member without a connection is removed after this time, unless it has leases from an earlier leader. Those hold for
 * their whole length. */
#define GROUP_RETURN_USEC (2 * USEC_PER_SEC)

/* Who waits for what becomes of his operations. Embedded in its owner. */
struct group_ask {
        struct list link;
        size_t first; /* of the entry's operations */
        /* @results: enum group_result of each, from the first on; NULL where there is an @error. */
        void (*on_done)(struct group_ask *ask, int error, const uint8_t *results);
};

/* Told when nothing of the groups is in flight: it may judge, and propose at once. */
struct group_barrier {
        struct list link;
        void (*run)(struct group_barrier *barrier, int error);
};

/* Where a member is connected. */
struct seat {
        struct list of_conn;
        struct list of_coordinator;
        struct coordinator *coordinator;
        struct conn *conn;
        struct member *member; /* NULL: it is none any more */
        uint32_t lease_ms;     /* as it was told: it extends its leases by that */
};

int coordinator_new(struct broker *b, struct shard *s, struct coordinator **ret);
struct coordinator *coordinator_free(struct coordinator *c);
struct dead_letters *coordinator_dead_letters(const struct coordinator *c);
struct ages *coordinator_ages(const struct coordinator *c);
struct admission *coordinator_admission(const struct coordinator *c);
struct output_watch *coordinator_output_watch(const struct coordinator *c);
struct idle_sweeper *coordinator_idle_sweeper(const struct coordinator *c);

/* The entry that goes next: writes one operation into it, and counts it. */
struct byte_writer *coordinator_write(struct coordinator *c);
/* @ask waits for the operations that are written from here on, up to the next one. */
void coordinator_ask(struct coordinator *c,
                     struct group_ask *ask,
                     void (*on_done)(struct group_ask *ask, int error, const uint8_t *results));
/* The results of @ask begin with the next operation instead. */
void coordinator_skip_results(const struct coordinator *c, struct group_ask *ask);
void coordinator_wait(struct coordinator *c,
                      struct group_barrier *barrier,
                      void (*run)(struct group_barrier *barrier, int error));

/**
 * coordinator_claim() - before an acknowledgement is logged with messages: is it good?
 *
 * To be called when a barrier runs, which proposes it at once. Nobody else gets the same ones until
 * that is applied.
 *
 * Return: 1; 0 its lease has ended, or somebody else has claimed it; -ENOMEM.
 */
int coordinator_claim(struct coordinator *c, const struct group_settle *q);
/* While a barrier runs: whether an earlier one of this turn has claimed the message. */
bool coordinator_is_claimed(struct coordinator *c, uint64_t group_id, uint64_t offset);

/* Whether the last failed attempt at a message ended because its worker died. */
bool coordinator_saw_crash(const struct group *g, uint64_t offset);

/* Whether nothing is on its way to the log: of a lease that ends, its deadline does not tell. */
bool coordinator_is_at_rest(const struct coordinator *c);

/* We lead from now on, or no more. */
void coordinator_on_leader(struct coordinator *c, bool is_leader);
/* An entry was applied that touched groups. */
void coordinator_on_applied(struct coordinator *c);
/* Gathers a change of the de-duplication limits for coordinator_settle(). */
void coordinator_follow_window(struct coordinator *c);
/* At the end of every event: what has gathered goes into the log. */
void coordinator_settle(struct coordinator *c);

/* A member is at @conn from now on. What it was sent over another one is sent again: nobody knows what
 * arrived. Return: 0; -ENOMEM. */
int coordinator_seat(struct coordinator *c, struct member *m, struct conn *conn);
/* Sends the member all its leased messages again. The client discards those that it has. */
void coordinator_send_again(struct coordinator *c, struct member *m);
/* Whether it joined over that connection. */
bool member_is_at(const struct member *m, const struct conn *conn);
/* It is gone. What it was never sent costs no try. */
void coordinator_dismiss(struct coordinator *c, struct member *m);
/* Checks the members that have no connection after GROUP_RETURN_USEC. */
void coordinator_await_return(struct coordinator *c);
/* What is leased to it and was not sent goes to others, as if nothing had been. @is_all: also what it may have
 * all the same, from the leader before or over another connection. */
void coordinator_recall(struct coordinator *c, struct member *m, bool is_all);
/* All members that are connected by it are gone, but those that ask to join (member.joining): they are if
 * nobody is there for the answer. */
void seats_on_conn_gone(struct list *seats);
/* The connection has ended, but its client may still be running. Its members keep their leases until those end. */
void seats_depart(struct list *seats);
/* Frees seats whose members have left. The work is proportional to @n_partitions, the size of the request
 * that joins or leaves, and the next call continues where this one stopped. */
void seats_forget_absent(struct list *seats, size_t n_partitions);
/* Whether the member was sent a message of the lease that is not settled. */
bool lease_is_at_work(const struct lease *l);
/* What was said of a lease counts from now on anew. */
void coordinator_extend(struct coordinator *c, struct lease *l);
/* The member has asked for its messages, but they cannot be read yet. Extends the leases that wait for that. */
void coordinator_extend_unsent(struct coordinator *c, struct member *m);

/* Call it before a delayed batch is proposed. It first proposes the entry that enables
 * the delay index. If that fails, each group defers the batch on its own. */
void coordinator_index_delays(struct coordinator *c);
/* The same for a batch with a priority. */
void coordinator_index_priorities(struct coordinator *c);
/* The time that decides whether a delayed message is due: shard_timer_ms(), or the wall clock while a
 * correction of the former has yet to be applied. */
int64_t coordinator_now_ms(struct shard *s);
