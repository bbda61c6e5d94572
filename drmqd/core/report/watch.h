/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Who watches the cluster. What changed is seen by comparing, at the end of each event that reached
 * the broker, what each shard's raft says with what it said before: so nothing has to tell of it,
 * and what changes back within one event is none. Those who wait are answered then.
 */

#include "base/macro.h"
#include "base/time.h"
#include "proto/drmq.pb-c.h"

struct broker;
struct request;

/* More are refused as busy. */
#define WATCHERS_MAX 64u

void watch_init(struct broker *b);
/* Compares, and answers who waits. */
void watch_settle(struct broker *b);
/* Answers all who wait. */
void watch_stop(struct broker *b);
void watch_done(struct broker *b);
/* A link to a node came to stand, or ended; @why: NULL where it stands. */
void watch_on_link(struct broker *b, uint64_t node_id, bool is_up, const char *why);
/* Who lags is known to who leads a shard: it tells the others. Returns new: the rows, which point to nothing;
 * NULL: no memory. */
Drmq__Proto__PeerLag *watch_lags(const struct broker *b, size_t *ret_n);
/* @node_id has told so. */
void watch_on_lags(struct broker *b, uint64_t node_id, Drmq__Proto__PeerLag *const *lags, size_t n);
