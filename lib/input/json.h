/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Turns a JSON object into a message. The object is in the format of drmq-recv --json or of kcat -J;
 * drmq-send(1) lists the fields:
 *
 *     {"topic":"t","partition":0,"key":"k","value":"v","headers":{"name":"value"},"timestamp":1763632800000}
 *
 * Memory use is at most the size of the object, plus one array element per header.
 */

#include "drmq.h"

#include "api/send-id.h"
#include "input/json-stream.h"
#include "input/json-text.h"
#include "input/times.h"

/* No message can have more: a header takes at least 2 bytes of a 16M request. */
#define JSON_HEADERS_MAX ((size_t) 8 << 20)

/* The limit of "delay_ms" and "ttl_ms": 10 years. */
#define JSON_DURATION_MAX_MS (INT64_C(3650) * 24 * 3600 * 1000)

/* Start with {} and reuse it for all objects. The results are valid until the next parse. */
struct json_message {
        size_t headers_max;                 /* may be set to a lower limit than JSON_HEADERS_MAX */
        struct message_times default_times; /* may be set: for an object without its own */
        unsigned default_priority;          /* likewise */
        struct replace_terms default_replace; /* likewise */
        bool rejects_wrong_unit;              /* may be set: see check_unit() in json.c */
        bool is_value_optional;               /* may be set: use the default if it is missing */
        struct drmq_outgoing outgoing;
        struct message_times times; /* the caller applies them to outgoing */
        unsigned priority;
        struct replace_terms replace;
        const char *id; /* for de-duplication; NULL: none */
        /* The id of the cluster that the message was read from, if its "topic" field still names
         * the topic that it was read from. Otherwise absent. */
        struct json_text returns_to;
        bool may_return; /* it has a "topic" and an "offset", but no "origin" that names its cluster */
        bool has_dropped; /* a field that may be the user's data is ignored */
        /* Warnings about this object, or "". Each kind is given only once. */
        char field_warning[JSON_ERROR_MAX], time_warning[JSON_ERROR_MAX];
        char error[JSON_ERROR_MAX];

        bool has_warned_of_fields, has_warned_of_time;
        char *bytes; /* decoded values; large enough from the start, so that it never moves */
        size_t n_bytes, n_bytes_allocated;
        struct drmq_header *headers;
        size_t n_headers_allocated;
        size_t n_header_bytes;
};

void json_message_done(struct json_message *m);
/* Returns the name of field @i of those that make up a message, or NULL after the last one. */
const char *json_message_field(size_t i);

/**
 * json_message_parse() - fill in m->outgoing
 * @object:       from json_stream_next()
 * @defaults:     used for the fields that the object does not have; borrowed by the result
 * @ignore_topic: keep the topic of @defaults, and its partition if the object names another topic
 *
 * Return: 0; -EBADMSG, described in m->error; -EMSGSIZE the headers exceed MESSAGE_BYTES_MAX; -ENOMEM.
 */
int json_message_parse(struct json_message *m,
                       struct json_text object,
                       const struct drmq_outgoing *defaults,
                       bool ignore_topic);
