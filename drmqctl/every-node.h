/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A client for each node, for the commands that run on all of them. */

#include "drmqctl/view.h"

struct node_client {
        uint64_t id;
        drmq_client *client; /* NULL: it has failed */
        bool is_first;       /* the client is the view's */
        const void *infos;   /* its last response */
        size_t n_infos;
};

struct every_node {
        struct node_client *all;
        size_t n;
        int status; /* of the first node that failed */
};

/* Warns about each node that is down: "Node N is down. @consequence".
 * Return: 0; an exit status or a negative errno, logged. */
int every_node_find(const struct view *v, const char *consequence, struct every_node *ns);
/* Closes a node whose request has failed with the exit status @status. */
void every_node_fail(struct every_node *ns, struct node_client *n, int status);
void every_node_done(struct every_node *ns);
