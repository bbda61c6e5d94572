/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The collector produces the live feed once for all viewers with the same credential.
 * It starts a probe for each node, merges their reports
 * on the event loop, and publishes the results as JSON text. It makes no requests while it is stopped.
 */

#include <stdbool.h>
#include <stddef.h>
#include <systemd/sd-event.h>

#include "drmq-gateway/backend/credential.h"

struct live_collector;

/* @text is borrowed until the callback returns. */
typedef void (*live_publish_t)(const char *text, size_t n_bytes, void *userdata);

/* The collector is stopped at first. It reads @credential whenever it is running. Return: 0; negative errno. */
int live_collector_new(sd_event *event,
                       const struct credential *credential,
                       const char *brokers,
                       live_publish_t publish,
                       void *userdata,
                       struct live_collector **ret);
struct live_collector *live_collector_free(struct live_collector *c);

/* Starts or stops collecting. Never waits, and may be called from the publish callback. */
void live_collector_run(struct live_collector *c, bool on);
/* Whether a node has rejected the credential. The last message then said so, and is of type "denied". */
bool live_collector_is_denied(const struct live_collector *c);
/* Passes the recent history and the current state to @send, for a new viewer. */
void live_collector_replay(struct live_collector *c, live_publish_t send, void *userdata);
