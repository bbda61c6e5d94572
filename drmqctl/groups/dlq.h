/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The parts of dlq.c that jobs.c and groups.c use too. */

#include "dlq/letters.h"
#include "drmqctl/view.h"

/* For a group without dead letters: checks that it exists, and reads @topic unless that is NULL.
 * Return: EXIT_DONE; EXIT_FAILED or a negative errno, logged. */
int none_there(const struct view *v, const char *group, const char *topic);
/* For the arguments "[GROUP] TOPIC": if there is only a topic, puts its only group before it.
 * Return: 0; an exit status or a negative errno, logged. */
int complete_queue(const struct view *v, char ***args, size_t *n_args);
/* Like complete_queue(), but it also accepts a queue that no worker has joined. */
int complete_awaited_queue(const struct view *v, char ***args, size_t *n_args);
/* The first fills its cell if the bytes are text, the second if they are not. They return false if memory
 * ran out. */
bool put_bytes(struct output *o, const void *p, size_t n);
bool put_base64(struct output *o, const void *p, size_t n);
/* Makes any bytes printable on one line. The output layer already replaces the control characters. */
bool put_printable(struct output *o, const uint8_t *p, size_t n);
/* Whether a message is among the dead letters of a group. Return: 0 no; 1 yes; a negative errno, logged. */
int dead_letters_find(drmq_client *c,
                      const char *group,
                      const char *topic,
                      uint32_t partition,
                      uint64_t offset,
                      struct dead_match *ret);
