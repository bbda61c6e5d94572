/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The value of node.advertise_on: "NAME:PORT=HOST:PORT", separated by commas or spaces. */

#include "drmqd/core/broker.h"

struct config_listeners {
        char *text; /* the items point into it */
        struct broker_listener items[BROKER_LISTENERS_MAX];
        size_t n;
};

/* @value may be NULL. Call config_listeners_done() whatever the result.
 * Return: 0; -EINVAL malformed, or a name or a port occurs twice; -ERANGE; -ENOMEM. */
int config_listeners_parse(const char *value, struct config_listeners *ret);
void config_listeners_done(struct config_listeners *l);
