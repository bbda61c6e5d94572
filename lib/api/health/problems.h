/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. Calls that take a client block. @l must be empty. */

#include "base/problems.h"
#include "base/time.h"
#include "drmq.h"

/* A cluster that is settling gets this long, so that a routine leader change does not show as a problem. */
#define HEALTH_SETTLE_USEC USEC_PER_SEC

/* The problems of the whole cluster. All nodes that are up are asked at once, and one that does not respond
 * within two seconds is itself a problem. If the nodes disagree about a node or a leader, the view of the
 * client's own node counts. Return: 0; the negative errno of a request to that node. */
int client_cluster_problems(drmq_client *c, struct problem_list *l);
/* The list of the client's own node. */
int client_node_problems(drmq_client *c, struct problem_list *l);

/* For a caller that polls each node itself: the responses of the client's own node. They may outlive the client. */
struct inquiry;
int inquiry_new(drmq_client *c, struct inquiry **ret);
struct inquiry *inquiry_free(struct inquiry *x);
/* Finds, without I/O, what client_cluster_problems() would at the node with the most links. @n is not 0.
 * Returns whether the cluster is settling. */
bool inquiries_merge(const struct inquiry *const *all, size_t n, struct problem_list *l);
