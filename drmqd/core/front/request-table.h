/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The node's view of a row of proto/requests.def: its handlers, when it is served and who may send it. */

#include "drmqd/core/conn/request.h"

struct check;

/* The stages other than BROKER_SERVING in which a client's request is served. A request with
 * SERVED_STARTING or SERVED_STOPPING is also served while broker_awaits_floor(). */
enum {
        /* Before the cluster is bootstrapped. */
        SERVED_STARTING = 1u << 0,
        /* While the node stops, and after it has failed. */
        SERVED_STOPPING = 1u << 1,
        /* While the node stops in good order and has shards, so that the handler can name the new leader. */
        SERVED_HANDING_OVER = 1u << 2,
        /* Like SERVED_HANDING_OVER, but broker_hold() may first delay the request. */
        HELD_HANDING_OVER = 1u << 3,
};

struct request_type {
        uint16_t number;
        const char *name; /* in the audit and in drmq_requests_total; it must never change */
        bool is_notice;   /* a node only sends this type, so it has no metric */

        /* NULL: clients may not send this type. */
        void (*client)(struct request *r);
        unsigned stages; /* for @client */
        /* NULL: other nodes may not send this type, unless @is_forwarded. It is called at every stage. */
        void (*peer)(struct request *r);
        /* Another node may send it for a client whose rights that node has checked. It goes to @client. */
        bool is_forwarded;
        /* The role that may send it in a trial. Its handler must keep the invariants of conn/trial.h. */
        enum { TRIAL_NEVER, TRIAL_OF_ADMIN, TRIAL_OF_ANYONE } trial;

        /* The permission that a client needs. Without @what, the type is for administrators only. */
        const char *what;         /* completes "may not" and "requested to" */
        enum access_role role;    /* the lowest one that may make the request */
        unsigned cluster_right;   /* an ACL for this right on the cluster overrides @role */
        bool is_change;           /* it is audited */
        bool serves_limited;      /* a login with a limited token may make it too */
        unsigned partition_right; /* instead of @check: needed on each partition that it names */
        bool checks_message;      /* otherwise @check gets only the table */
        /* Optional: checks topics and groups. It is not called for an administrator. */
        void (*check)(struct check *k, const void *message);
        /* Optional: replaces @what in the audit. If it writes nothing, the request changes nothing. */
        void (*describe)(const struct broker *b, const void *message, char *dest, size_t n);
};

/* Returns NULL if there is no such type. */
const struct request_type *request_type_find(uint16_t type);
/* Returns the label of the type in drmq_requests_total, or NULL if it has none. */
const char *request_type_label(uint16_t type);
