/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The topics that a member of a group shares in: named, or matched by a pattern as a shell has them
 * ('logs.*'). What does not exist yet is looked for again and again, and so are new topics that a pattern
 * matches.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "drmq.h"

struct subscription_config {
        char **topics; /* names and patterns */
        size_t n_topics;
        enum drmq_from from;
        int64_t from_value;
        bool is_new_group;   /* the group is known to have started on none of the topics */
        const char *to;      /* where the results go: no pattern matches it; NULL: nowhere */
        bool waits;          /* for topics that do not exist */
        usec_t timeout_usec; /* of the client */
};

struct subscription {
        const struct subscription_config *config;
        drmq_client *client;
        drmq_member *member;
        struct map by_name;  /* what was subscribed, or cannot be */
        struct list started; /* the entries of by_name whose subscription is in progress */
        usec_t due_usec;     /* to look again; USEC_INFINITY: there is nothing to look for */
        usec_t list_usec;    /* what the last list of topics took */
        bool has_looked;
        bool is_stale;    /* a topic in by_name was deleted */
        bool was_put_off; /* the last look got no answer */
        size_t next;      /* topic that the next look begins with; n_topics: the patterns */
        /* Of what they match, the one that got no answer: the next look goes on behind it. Empty: none. */
        char stuck[TOPIC_NAME_MAX + 1];
};

bool topic_is_pattern(const char *s);
/* Whether one may be: the characters of a topic's name, and * ? [ ] ! */
bool topic_pattern_is_valid(const char *s);
/* Dead letters are matched only by patterns that begin as their topics do: "dlq." */
bool topic_matches(const char *pattern, const char *name);

/* All: borrows for the life of the subscription. */
void subscription_init(struct subscription *s,
                       const struct subscription_config *config,
                       drmq_client *c,
                       drmq_member *m);
void subscription_done(struct subscription *s);

/* Returns the topic of a node of by_name. */
const char *subscription_topic(const struct map_node *n);

/* Subscribes to what is there and was not before. Return: 0; a negative errno, logged. */
int subscription_look(struct subscription *s);
/* One of them was deleted. Return: whether the others go on, as a pattern is wanted; what is made anew under its
 * name is subscribed to then. */
bool subscription_goes_on(struct subscription *s);
