/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The node's traffic, latency and disk use during the last hour, in a ring of fixed size.
 *
 *  I1  Slots start at multiples of their length on the wall clock, so those of different nodes can be added.
 *  I2  There is no timer. A slot is closed by the first event after it, and slots without events are empty.
 *  I3  A client that may not describe all topics gets only the traffic of those that it may describe.
 */

struct broker;
struct history;
struct request;

/* Return: 0; -ENOMEM. */
int history_new(struct history **ret);
struct history *history_free(struct history *h);
/* After every event. */
void history_settle(struct broker *b);
/* Responds to a MetricsRequest for the history. @topic is empty for all topics. */
void history_respond(struct request *r, const char *topic);
