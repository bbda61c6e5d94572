/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What happened in the cluster, as this node saw it: the last CHRONICLE_EVENTS events, for those who
 * watch. Each has a number, dense from 1 in a life of the node; a life is a random number, so that
 * who comes back after a restart sees that numbers began anew. Who was away for too long sees a gap.
 */

#include "base/macro.h"
#include "base/time.h"

#define CHRONICLE_EVENTS 1024u
#define CHRONICLE_TEXT_MAX 160u

enum chronicle_kind {
        CHRONICLE_LEADER,
        CHRONICLE_NO_LEADER,
        CHRONICLE_MEMBER_ADDED,
        CHRONICLE_MEMBER_REMOVED,
        CHRONICLE_NODE_UP,
        CHRONICLE_NODE_DOWN,
        CHRONICLE_NODE_LEFT,
        CHRONICLE_LAG,
        CHRONICLE_CAUGHT_UP,
        _CHRONICLE_KIND_MAX,
};

struct chronicle_event {
        uint64_t number;
        int64_t time_ms;
        enum chronicle_kind kind;
        bool has_shard;
        uint64_t shard;
        uint64_t node_id; /* of whom it tells; 0: nobody */
        uint64_t term;    /* 0: none */
        char text[CHRONICLE_TEXT_MAX];
};

struct chronicle {
        uint64_t life;
        uint64_t n;                     /* number of the last event */
        struct chronicle_event *events; /* by number modulo CHRONICLE_EVENTS; NULL: none yet */
};

/* @life: random, not 0. */
void chronicle_init(struct chronicle *c, uint64_t life);
void chronicle_done(struct chronicle *c);
/* Gives the next event its number and keeps a copy. Without memory it is not kept, and its number
 * is a gap. Texts that are too long are cut. */
void chronicle_add(struct chronicle *c, const struct chronicle_event *e, const char *format, ...)
        _printf_(3, 4);
/* The first event behind @after that is still kept; NULL: there is none. @life: another than ours:
 * the first of all. */
const struct chronicle_event *
chronicle_next(const struct chronicle *c, uint64_t life, uint64_t after);
/* "leader", "no-leader", …: never NULL. */
const char *chronicle_kind_name(enum chronicle_kind kind);
