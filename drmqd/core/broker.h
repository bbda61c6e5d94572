/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The broker: a node's directory, its shards, and its clients' connections, behind struct io alone.
 * The daemon's shell (drmqd/shell.h) and the simulator own one each, and hand it the streams that
 * they accept.
 *
 *     new (recovers; blocks) -> start -> on_ready -> accept … -> stop -> on_stopped -> free
 *
 * on_fatal may come at any time: the owner frees the broker from a callback of its own event loop
 * (not from within on_fatal) and ends the process: what is on disk is recovered at the next start.
 */

#include "base/macro.h"
#include "base/time.h"
#include "base/trace.h"
#include "drmqd/core/node/config.h"
#include "drmqd/core/node/issuer-jobs.h"
#include "io/io.h"

struct broker;
struct cluster;

/* The defaults, but for data_dir. */
void broker_config_init(struct broker_config *c);

/**
 * broker_new() - open the directory, recover every shard
 * @config: borrows until return, but for the tracer
 * @reterr_what: in words what failed, mem_free(); may be NULL after a failure
 *
 * Return: 0; the errors of datadir_open() and shard_log_open().
 */
int broker_new(struct io *io,
               const struct broker_config *config,
               const struct broker_events *events,
               void *userdata,
               struct broker **ret,
               char **reterr_what);
/* Drops connections and whatever is under way. NULL is fine. */
struct broker *broker_free(struct broker *b);
DEFINE_CLEANUP(struct broker *, broker_free)

/* For a drill: retention, expiry and compaction decide nothing new, and no schedule or step runs. Call it before
 * broker_start(). */
void broker_freeze(struct broker *b);
void broker_start(struct broker *b);
/* Applies what of @config can change while it runs: auto_create, default_partitions, sync_usec,
 * reserve_bytes, checkpoint_bytes, catch_up_bytes_per_second, log_max_bytes, log_max_age_usec, the budgets but
 * append_budget_bytes, what ends in _max, what is per connection, idle_usec. The rest is not looked
 * at. */
void broker_reconfigure(struct broker *b, const struct broker_config *config);
/* Takes an accepted stream; events go to the broker from now on. Before it serves, only where other
 * nodes are named: they are let in, clients are told to come again. Return: 0; -ECANCELED it
 * does not serve; -ENOMEM; the stream is closed then too. For the limit, see conn/admission.h. */
int broker_accept(struct broker *b, struct io_stream *s);
/* Like broker_accept(), for a stream that arrived on a TCP port, which may be that of a listener. */
int broker_accept_on(struct broker *b, struct io_stream *s, uint16_t port);
/* Waits briefly for the jobs of share consumers. Then it refuses new work, answers what is in flight, writes
 * checkpoints and says goodbye; then on_stopped(). */
void broker_stop(struct broker *b);

/* Replaces the keys, and ends the connections that depend on one that is gone. @is_in_event: the broker
 * is the caller, or has not started. Return: 0; -ENOMEM. */
int broker_set_keys(struct broker *b, const struct broker_keys *keys, bool is_in_event);

/* What it answers from now on; borrows until the next call, or broker_free(). */
void broker_set_settings(struct broker *b, const struct broker_setting *settings, size_t n);

/* What shard 0 says of the cluster, as far as this node knows; borrows until its next event. */
const struct cluster *broker_cluster(const struct broker *b);
/* Whether other nodes are of its cluster, as far as it knows. */
bool broker_has_others(const struct broker *b);
/* Whether the queue of password and token checks is long enough to delay new clients. */
bool broker_has_login_backlog(const struct broker *b);
/* Returns a new text with the addresses of all nodes, their TLS addresses and the URLs of their gateways
 * (base/text/address-list.h). It is complete if every node has been heard. Returns NULL without memory. */
char *broker_list_addresses(const struct broker *b, bool *ret_is_complete);

/* For the shell's own words. */
struct broker_summary {
        uint64_t node_id;
        uint64_t n_topics;
        uint64_t n_replayed;
        uint64_t n_connections;
        const char *role; /* of the shard that holds messages, "leader"; borrows for ever */
        uint64_t term;    /* the same */
        uint64_t log_bytes;
        bool is_writable;   /* no shard's end is damaged, with nobody to ask */
        bool is_unborn;     /* it belongs to no cluster yet, and waits for others */
        bool ignores_peers; /* other nodes are configured, but the directory is a one-node cluster */
};
void broker_summary(const struct broker *b, struct broker_summary *ret);

struct problem_list;
/* Adds the problems that this node knows of to @l. */
void broker_list_problems(const struct broker *b, struct problem_list *l);
