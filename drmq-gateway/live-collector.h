/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The collector produces the live feed once for all viewers. It starts a probe for each node, merges their reports
 * on the event loop, and publishes the results as JSON text. It makes no requests while it is stopped.
 */

#include <stdbool.h>
#include <stddef.h>
#include <systemd/sd-event.h>

struct live_collector;

/* @text is borrowed until the callback returns. */
typedef void (*live_publish_t)(const char *text, size_t n_bytes, void *userdata);

/* The collector is stopped at first. Return: 0; negative errno. */
int live_collector_new(sd_event *event,
                       const char *brokers,
                       live_publish_t publish,
                       void *userdata,
                       struct live_collector **ret);
struct live_collector *live_collector_free(struct live_collector *c);

/* Starts or stops collecting. Never waits, and may be called from the publish callback. */
void live_collector_run(struct live_collector *c, bool on);
/* Passes the recent history and the current state to @send, for a new viewer. */
void live_collector_replay(struct live_collector *c, live_publish_t send, void *userdata);
