/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Combines a client's messages with de-duplication ids into batches (client/once.h). Messages with the same topic
 * and options share a queue, which has one batch in flight. The next batch accumulates meanwhile.
 *
 *  I1  The messages of a queue that go to one partition are stored in order.
 *  I2  A rejected batch is halved until the cause is found, so that a message does not fail because of another.
 */

#include "base/map.h"
#include "client/once.h"

struct id_send;

struct id_batcher {
        struct map queues;
};

void id_batcher_init(struct id_batcher *b);
/* All sends must have been freed. */
void id_batcher_done(struct id_batcher *b);

/* Whether @config has an id and a message of valid sizes. Otherwise, or for a redrive, use once_new(). */
bool id_send_is_possible(const struct once_config *config);
/* Queues a copy of the only message of @config. If a message fails, so do the later ones of its queue that have
 * the same @chain, unless that is NULL. on_done() must not start or free a send. Return: 0; -ENOMEM. */
int id_send_new(struct id_batcher *b,
                struct roster *roster,
                const struct once_config *config,
                const void *chain,
                struct id_send **ret);
/* The message may still be stored. Takes NULL, returns NULL. */
struct id_send *id_send_free(struct id_send *s);

/* As once_result() and once_error(). */
int id_send_result(const struct id_send *s);
const char *id_send_error(const struct id_send *s);
const struct id_outcome *id_send_outcome(const struct id_send *s);
