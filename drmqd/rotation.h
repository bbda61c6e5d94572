/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A node's part in the rotation of the cluster secret, the CA and the metrics token. All state is in files, so it
 * survives a restart, and an operator whose files are read-only can run the same phases by hand:
 *
 *     ADD   writes FILE.incoming, which is accepted too. A CA is also appended to FILE.
 *     USE   keeps FILE as FILE.outgoing, which is still accepted, and copies FILE.incoming to FILE. For a CA, it
 *           gives the node a new TLS key and certificate instead.
 *     DROP  removes the old key and FILE.incoming.
 *
 *  I1  Every phase can be repeated. "drmqctl cluster rotate" starts one only when all nodes have finished the previous.
 *  I2  Keys never enter the log, and no node sends one to another. So a backup or a removed machine gets none.
 *  I3  For the secret and the token, a change of FILE alone takes effect only at a restart, because the other nodes
 *      would not accept it. For the CA, FILE lists what this node trusts, so a change takes effect at once.
 */

#include <limits.h>

#include "drmqd/certificates.h"
#include "drmqd/secret.h"

enum key_slot { SLOT_CURRENT, SLOT_INCOMING, SLOT_OUTGOING, _SLOT_MAX };

struct key_ring {
        char *paths[_SLOT_MAX]; /* NULL: the node has no such key */
        struct secret keys[_SLOT_MAX];
        char ids[_SLOT_MAX][KEY_ID_DIGITS + 1];
        uint32_t stamp;      /* of the files at the last attempt to load them */
        const char *problem; /* why that attempt failed, or NULL */
};

struct rotation {
        const struct config *config;
        struct certificates *certificates;
        struct broker *broker; /* NULL until rotation_start() */
        struct key_ring rings[_KEY_KIND_MAX];
        char *incoming_text, error[PATH_MAX + 256]; /* for the last rotation_run_phase() */
};

/* These return an exit status, and have logged any error. Call rotation_done() whatever the result. */
int rotation_open(struct rotation *r, const struct config *c, struct certificates *t);
int rotation_start(struct rotation *r, struct broker *b);
void rotation_done(struct rotation *r);

/* Loads the files that have changed. @is_in_event: the broker is the caller. */
void rotation_refresh(struct rotation *r, bool is_in_event);
/* Implements rotate of struct broker_events. */
const char *rotation_run_phase(struct rotation *r,
                               const struct rotation_call *call,
                               struct rotation_state *ret);
bool rotation_is_unfinished(const struct rotation *r, enum key_kind kind);
void rotation_find_problems(const struct rotation *r, uint64_t node_id, struct problem_list *l);
