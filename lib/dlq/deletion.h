/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Deletes a topic together with its dead-letter topics, for drmqctl and drmq-gateway. Dead-letter
 * topics that have no letter left are deleted too if the caller has the right, so that a later
 * topic of that name gets new ones. Nothing here logs: drmq_client_error() describes a failure.
 */

#include "drmq.h"

/* The dead-letter topics that the caller can see. One list serves any number of deletions. */
struct dead_names {
        char **names;
        size_t n;
};

/* Call dead_names_done() also after a failure. */
int dead_names_load(drmq_client *c, struct dead_names *d);
void dead_names_done(struct dead_names *d);

/* Return: 0; -ENOTEMPTY the topic has dead letters; another error. */
int dead_names_check(drmq_client *c, const struct dead_names *d, const char *topic);
/* Deletes all of it or nothing. @version: see api/changes.h. Without @with_letters, it calls dead_names_check() first.
 * Return: as that function, or as drmq_topic_delete(). */
int dead_names_delete_topic(drmq_client *c,
                            const struct dead_names *d,
                            const char *topic,
                            uint64_t version,
                            bool with_letters);
