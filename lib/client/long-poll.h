/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * How long requests wait at a node for something to come.
 *
 * All that are under way come back at the same time, so that what they held goes together in the next one. Where something came
 * lately they wait for a second, so that a node that has vanished without a word is missed soon; where nothing does they wait longer
 * and longer, so that who is idle wakes up seldom.
 */

#include "base/time.h"

#define LONG_POLL_MS_MIN 1000u
#define LONG_POLL_MS_MAX 5000u

/* Zeroed: nothing has been asked for yet. */
struct long_poll {
        usec_t round_usec;       /* when the requests under way come back, if nothing comes */
        uint32_t wait_ms;        /* of the round after that; 0: LONG_POLL_MS_MAX */
        uint32_t unused_session; /* the node frees it when it opens the next one; 0: none */
        bool is_backlogged; /* the last response was large, so a new session would save little */
};

/* For a request that is sent now. @n_under_way: other ones. Return: milliseconds, 1 at least. */
uint32_t long_poll_wait_ms(struct long_poll *p, usec_t now, unsigned n_under_way);

/* Whether a new fetch should open a session. If so, sets *@ret_unused to the one that it replaces. */
bool long_poll_opens_session(struct long_poll *p, size_t n_partitions, uint32_t *ret_unused);
/* A fetch is not continued. @session may be 0. */
void long_poll_on_end(struct long_poll *p, uint32_t session, size_t response_bytes);

/* An answer had something. */
void long_poll_on_data(struct long_poll *p);
