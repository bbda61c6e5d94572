/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The status of cold storage: this node's report, and the merged reports of the cluster. */

#include "drmqd/core/conn/request.h"

#define COLD_NO_BUCKET_TEXT "cold.url is not set in its configuration"
#define COLD_PROBLEM_MAX 512u

struct cold_node_report {
        uint64_t node_id;
        const Drmq__Proto__ColdResponse *response; /* NULL: there is none, because of @failure */
        const char *failure;
};

/* Writes why this node cannot read cold data to @dest, and returns whether there is a reason. */
bool cold_node_problem(const struct broker *b, char dest[static COLD_PROBLEM_MAX]);

/* Reports on this node in response to @q. Free @ret with message_free(). Return: 0; -ENOMEM. */
int cold_status_new(const struct broker *b,
                    const Drmq__Proto__ColdRequest *q,
                    Drmq__Proto__ColdResponse **ret);
/* Responds to @r with the merged reports. Return: 0; -ENOMEM, and the request is still open. */
int cold_status_answer(struct request *r, const struct cold_node_report *reports, size_t n);
