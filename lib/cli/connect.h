/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* How every tool comes to its client: -b/--brokers and --timeout in, messages about both out. Knows
 * drmq.h alone. */

#include "base/macro.h"
#include "base/time.h"
#include "drmq.h"

#define CONNECT_TIMEOUT_USEC (30 * USEC_PER_SEC)

static inline _unused_ void drmq_client_freep(drmq_client **c) {
        drmq_client_free(*c);
}

/**
 * connect_new() - the client of a tool; nothing is connected yet
 * @brokers:      as drmq_client_new() takes it; NULL: the default. If that finds several local
 *                nodes, each is asked for its cluster, and the first is used if all have the same.
 * @timeout_usec: how long a call may take; USEC_INFINITY: for ever
 *
 * Return: 0; -EINVAL no list of addresses, or there are several sockets to choose from: wrong
 * usage, logged; -ENOTCONN the cluster of a local node is not known yet, logged; else a negative
 * errno, logged.
 */
int connect_new(const char *brokers, usec_t timeout_usec, drmq_client **ret);
/* Like connect_new(), for work on one particular node: several local nodes are always an error. */
int connect_new_node(const char *brokers, usec_t timeout_usec, drmq_client **ret);
/* Connects to one of these local sockets, after checking that they all belong to one cluster. */
int connect_new_among(const char *list, usec_t timeout_usec, drmq_client **ret);
/* Makes connect_new() choose the default as cli/own-cluster.h describes, even if systemd has not started this process. */
void connect_as_service(void);

/* Lets child processes log in with a password or token that was typed or piped. Return: 0; a negative errno, logged. */
int connect_export_secret(void);

/* Clients from connect_other() will act with the identity of @c, which must outlive those calls. */
void connect_set_identity(drmq_client *c);
/* Like drmq_client_new(), for another node of the same cluster. Logs nothing. */
int connect_other(const char *address, drmq_client **ret);

/* Logs "what: why" for a call of @c that gave @r < 0. Returns @r. */
int connect_error(const drmq_client *c, int r, const char *format, ...) _printf_(3, 4);

#define PAUSE_TEXT_MAX 1024u
/* Why nothing comes, and what to do, where the group is paused and that is new (drmq_member_next_pause()).
 * Return: whether it is. */
bool connect_explain_pause(drmq_member *m, const char *group, char ret[static PAUSE_TEXT_MAX]);
/* Whether a group with this reason for its pause only waits for room, and needs no resume. */
bool pause_ends_by_itself(const char *why);
/* Describes a report of member_next_skip(). */
void connect_explain_skip(const struct drmq_skip *skip,
                          bool is_missed,
                          const char *group,
                          char ret[static PAUSE_TEXT_MAX]);
