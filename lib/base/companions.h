/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The companions of a queue are the topics that the broker creates for it. Their names end in the name of the queue,
 * their origin, which can itself be a companion. They stay on its shards, do not share its size limit, and are never
 * pruned or purged with it. The table says how they differ; tests/mirror/companions.bats tries each row.
 */

#include "base/dead-letter-name.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"

#define ORPHAN_PREFIX STEP_PREFIX "_deleted"
/* Of N, so that the name fits for any queue that can have steps. */
#define ORPHAN_NUMBERS 10000u

/* The first row that matches a name describes it. */
enum companion_kind {
        COMPANION_DEAD_LETTERS,
        COMPANION_RESULTS,
        COMPANION_ORPHANS,
        COMPANION_STEPS,
        _COMPANION_KIND_MAX,
};

struct companion {
        const char *prefix;
        /* Returns the origin, or NULL. It is NULL if the origin follows the prefix at once. */
        const char *(*split)(const char *name, char group[static TOPIC_NAME_MAX + 1]);
        enum {
                COMPANION_KEPT,
                COMPANION_DELETED,
                COMPANION_ORPHANED, /* it is deleted once its work for other queues is done */
        } on_delete;                /* of the origin. Only a kept one may have .split. */
        enum {
                READERS_OF_ORIGIN,
                READERS_OF_GROUP, /* who must also be able to read the origin */
                READERS_MIRRORS,  /* readers of the origin only see that it exists */
        } readers;
        bool is_copied; /* by the mirror and restore-topic; an export has its settings */
        bool is_listed; /* without --all */
        bool holds_work; /* for any queue: it is cleaned up when that is done, and a restore reports its loss */
        uint64_t retention_ms; /* when it is created; 0: the default */
};

extern const struct companion companions[_COMPANION_KIND_MAX];

/* Returns NULL if the topic is no companion. The other arguments may be NULL. *@ret_origin is a suffix of @name, and
 * @group is only filled in for READERS_OF_GROUP. */
const struct companion *companion_of(const char *name, const char **ret_origin, char *group);
/* Returns NULL if the topic is no companion. */
const char *companion_origin(const char *name);
/* Whether the topic holds work, or is a companion of one that does. */
bool companion_is_for_work(const char *name);
/* Writes the name that the topic @name has once the queue @from is called @to, which may be too long for a topic.
 * Returns NULL unless it is that queue, or one of the companions that are copied with it. */
const char *companion_rename(const char *name,
                             const char *from,
                             const char *to,
                             char dest[static DEAD_LETTER_NAME_SIZE]);
/* Returns the deleted queue whose steps the topic holds, or NULL. */
const char *orphan_origin(const char *name);

/* A node puts this header first in a step that a client stores under a narrow rule. */
#define STEP_HEADER_STORER "drmq-step-storer"
