/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Enforces the quotas of users (state/cluster/access.h). Each node keeps its own account for a user, which all
 * connections of that user share, whatever their protocol.
 *
 * A rate is a token bucket that holds one second's worth. A request is served if the bucket is not in
 * debt, and is charged afterwards, so a request of any size gets through. Otherwise it waits.
 *
 *  I1  Requests wait in the order of their arrival. A connection takes no further request while one waits
 *      for the request or produce quota. A fetch that waits does not hold up its connection, so that
 *      acknowledgements get past it.
 *  I2  A debt outlives the user's connections.
 *  I3  Requests and the writes that the broker makes for a user (owner.h) take turns at the produce quota.
 */

#include "drmqd/core/conn/request.h"

/* The quotas before QUOTA_CONNECTIONS are rates. */
#define QUOTA_RATES ((unsigned) QUOTA_CONNECTIONS)
#define QUOTA_BIT(quota) (1u << (quota))

struct quota_bucket {
        int64_t balance; /* in millionths; negative: a debt */
        struct list waiting;
        uint64_t n_used;
        usec_t delayed_usec; /* the sum of all waits */
};

struct quota_account {
        struct map_node by_user; /* auth.accounts */
        struct broker *broker;
        uint64_t user_id;
        char name[USER_NAME_MAX + 1];
        uint64_t version; /* of the state that the limits are from */
        uint64_t limits[_QUOTA_MAX];
        usec_t filled_usec, reminded_usec;
        struct quota_bucket buckets[QUOTA_RATES];
        size_t turn_bytes; /* I3: what the broker may still write after the last request */
        struct io_timer timer;
        uint64_t n_conns, n_rejected_conns;
};

void quota_init(struct broker *b);
/* Call it after all connections have been freed. */
void quota_done(struct broker *b);

/* Counts the connection for its user, if it has one. Return: 0; -EUSERS the user has too many; -ENOMEM. */
int quota_attach(struct conn *c);
void quota_detach(struct conn *c);
/* Updates the limits and the balances. */
void quota_refresh(struct quota_account *a);

/* Charges a request to the @quotas, a set of QUOTA_BIT(). For QUOTA_PRODUCE its body counts. QUOTA_CONSUME
 * is only waited for: request_answer() charges it. The optional @remind is called every few seconds during
 * a wait. Return: 1 it may be served; 0 it waits, and @resume follows unless the client goes; -ENOMEM. */
int quota_admit(struct request *r,
                unsigned quotas,
                void (*resume)(struct request *r),
                void (*remind)(struct request *r));
/* For writes that the broker makes for @u, which may be NULL: whether one may be made now, and its charge. */
bool quota_allows_write(struct broker *b, const struct access_user *u);
void quota_charge_write(struct broker *b, const struct access_user *u, size_t n_bytes);
/* Charges the batches of a response. */
void quota_charge_response(struct request *r, const struct slice *body, size_t n_body);
/* How long it takes until the user's debt is paid, in milliseconds. */
uint32_t quota_delay_ms(struct conn *c, enum access_quota quota);
/* Reduces the size of a fetch, so that a consumer with a quota gets a steady flow. @c may be NULL. */
size_t quota_fetch_bytes(const struct conn *c, size_t max_bytes);
