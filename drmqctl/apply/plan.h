/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The changes that make a cluster match its files. The functions that return a negative errno have logged it. */

#include "dlq/deletion.h"
#include "drmqctl/apply/items.h"
#include "drmqctl/view.h"

/* In this order, an interrupted run never grants more than the old or the new permissions do together. */
enum phase {
        PHASE_DENY,
        PHASE_ADD,
        PHASE_REMOVE,
        PHASE_UNDENY,
        PHASE_DELETE,
        PHASE_REPLICAS, /* and above: one for each count and rack rule, because tied topics must change together */
};

/* The role, the password and the quotas of a user change in one request. */
static inline bool is_user_attribute(const struct item *i) {
        return i->key >= KEY_ROLE && i->key < KEY_RULE;
}

struct change {
        const struct item *item;             /* the wanted one, or else the present one */
        const struct item *wanted, *present; /* either may be NULL */
        unsigned phase;
        const char *danger; /* why it needs --yes, or NULL */
};

struct plan {
        struct view *view;
        const struct items *wanted; /* NULL for an export */
        bool moves_keys, prunes, deletes_letters;

        struct items present;
        struct dead_names letters; /* if the plan deletes a topic */
        const char *caller;
        bool is_admin;
        bool is_trial; /* the requests change nothing */

        struct change *changes;
        size_t n_changes, n_allocated;
        size_t n_unlisted; /* items in the files' sections that only --prune would remove */
        int error;
};

void plan_done(struct plan *p);
/* Whether DRMQ creates this topic or user by itself. */
bool is_internal(enum kind kind, const char *name);
/* Reads as much of the cluster as the plan needs. */
int plan_read_cluster(struct plan *p);
/* Finds the changes. Returns -EINVAL if the files ask for something that is not possible. */
int plan_make(struct plan *p);
/* Whether the cluster denies every change, as it does for a caller that may only read. If so, it logs a warning. */
bool plan_is_all_denied(struct plan *p);
/* Has the cluster validate the changes. @conflicts lasts from one plan to the next, and @ret_is_stale says that
 * another plan is needed. Return: 0; an exit status or a negative errno. */
int plan_try(struct plan *p, struct items *conflicts, bool *ret_is_stale);
/* Logs an error of plan_send(), and returns it. */
int plan_report(const struct plan *p, const struct item *i, int error);
/* Sends the change @c, and those after it that belong in the same request. Returns their number in @ret_n.
 * Return: 0; an error of libdrmq, which is not logged. */
int plan_send(struct plan *p, const struct change *c, size_t *ret_n);
/* Removes the items that a node for development cannot have, and logs each. */
int adapt_to_dev(struct items *s, drmq_client *c);
/* Creates a client that logs in with the password of this item. */
int client_for_password(drmq_client *c, const struct item *password, drmq_client **ret);
