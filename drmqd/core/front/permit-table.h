/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The rights for each request type. Only permit.c uses it. A new type needs a row in permit-table.c, and one
 * in tests/unit/broker/test-permit.c. */

#include "drmqd/core/conn/request.h"

/* The check of one request. The first missing right is recorded. */
struct check {
        struct conn *conn;
        struct grants grants;
        struct slice table;
        bool is_forwarded;

        enum drmq_error error;
        uint64_t shard;   /* if the error is about its leader */
        const char *what; /* completes "may not", if no topic or group is at fault */
        const char *name; /* of the topic or group */
        enum access_resource resource;
        unsigned right;
        uint64_t partition_id; /* if the request named the resource only by that */
};

struct permit_row {
        const char *name;
        const char *what;      /* completes "may not" and "requested to" */
        enum access_role role; /* the lowest one that may make the request */
        bool is_change;        /* it is audited */
        /* Of the message that the next two get. NULL: they get none. */
        const ProtobufCMessageDescriptor *descriptor;
        /* Optional: checks topics and groups. It is not called for an administrator. */
        void (*check)(struct check *k, const void *message);
        /* Optional: replaces @what in the audit. If it writes nothing, the request changes nothing. */
        void (*describe)(const struct broker *b, const void *message, char *dest, size_t n);
};

bool permit_has_row(uint16_t type);
/* Never NULL. */
const struct permit_row *permit_row(uint16_t type);
