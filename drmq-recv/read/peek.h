/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a group has still to do, for who only looks: messages are read as by anybody who reads alone, and
 * the group's leader is asked how they stand. Nothing is taken, and no member notices.
 */

#include "cli/shown.h"
#include "drmq.h"

struct peek_config {
        const char *group;
        char **topics; /* names and patterns */
        size_t n_topics;
        const uint32_t *partitions; /* 0: all */
        size_t n_partitions;
};

struct peek;

/**
 * peek_new() - subscribe to what a group is not done with
 * @config: borrows what it points to until peek_free()
 * @k:      new; borrows until peek_free()
 *
 * Return: 0; negative errno, logged.
 */
int peek_new(const struct peek_config *config, drmq_client *c, drmq_consumer *k, struct peek **ret);
struct peek *peek_free(struct peek *p);

/* How a message stands: fills @shown->state and ->delivery, which borrows until peek_free(). Return: 1; 0 the
 * group is done with it; negative errno, logged unless it is -ECANCELED by a signal. */
int peek_look(struct peek *p, const drmq_message *m, struct shown *shown);
/* Passes over what the group is known to be done with. Messages of the last poll are gone then. Return: 0;
 * negative errno, logged. */
int peek_pass(struct peek *p);
/* Warns of retried jobs, which only a member of the group can read. Return: 0; negative errno, logged. */
int peek_finish(struct peek *p);
