/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a message looks like on stdout: the forms that drmq-send reads, and -f FORMAT.
 */

#include "base/macro.h"
#include "cli/writer.h"
#include "drmq.h"

struct shown_header {
        const char *name;
        size_t n_name;
        const void *value; /* NULL: none */
        size_t n_value;
};

/* A message as it is shown, wherever it comes from. Borrows all. */
struct shown {
        const char *cluster_id; /* 32 hex digits; NULL: unknown */
        const char *topic;
        uint32_t partition;
        uint64_t offset;
        int64_t timestamp_ms;
        int64_t deliver_at_ms, expires_at_ms; /* 0: none */
        int64_t due_ms;                       /* of a leased message, as message_due_ms() */
        unsigned priority;
        const void *key; /* NULL: none */
        size_t n_key;
        const void *value; /* NULL: none */
        size_t n_value;
        const struct shown_header *headers; /* where format_wants_headers() */
        size_t n_headers;
        bool is_uncommitted;
        uint32_t delivery; /* to a group: 1 for the first time; 0: it reads alone */
        const char *lease; /* NULL: none that is shown */
        const char *state; /* how it stands with a group; NULL: nobody asked */
};

/* Room for the headers of one message; {} at first. */
struct headers {
        struct shown_header *items;
        size_t n_allocated;
};

void headers_done(struct headers *h);

/* A message of the library: fills @ret, which borrows from @m and @h. @h: NULL: without headers.
 * Return: 0; -ENOMEM. */
int message_show(const drmq_message *m, struct headers *h, struct shown *ret);

enum format_form {
        FORMAT_VALUE,  /* value and terminator */
        FORMAT_CUSTOM, /* -f */
        FORMAT_JSON,   /* an object a line; members as in lib/input/json.h, and "offset" */
        FORMAT_FRAMED, /* the value's length in four bytes, the highest first, and the value */
};

/* A part of a -f: bytes as they are, or what stands for a %. */
struct format_part {
        char directive; /* 0: literal */
        const char *literal;
        size_t n_literal;
};

struct format {
        enum format_form form;
        char terminator;
        char *text; /* owned: what literals point into */
        struct format_part *parts;
        size_t n_parts, n_allocated;
};

/**
 * format_parse() - take a -f apart
 * @s: literals with C escapes, %t topic, %p partition, %o offset, %k key, %v value, %T timestamp
 *     (ms since 1970), %h headers (name=value,…), %u "uncommitted" or nothing, %d delivery to a group or
 *     nothing, %l lease or nothing, %s state or nothing, %z "tombstone" or nothing, %%
 *
 * Return: 0, f->form is FORMAT_CUSTOM; -EINVAL an escape or a % is not known; -ENOMEM. @f is
 * unchanged then.
 */
int format_parse(struct format *f, const char *s);
void format_done(struct format *f);

/* Prints the headers as a JSON object with one field per name, in order of first occurrence. The
 * values of a repeated name form an array. Running out of memory becomes the writer's error. */
void shown_print_headers_json(struct writer *w, const struct shown *m);

/* Prints the JSON fields "deliver_at_ms", "expires_at_ms" and "priority", each after a comma, unless it is 0. */
void shown_print_schedule_json(struct writer *w,
                               int64_t deliver_at_ms,
                               int64_t expires_at_ms,
                               unsigned priority);

/* Whether headers are shown at all. */
bool format_wants_headers(const struct format *f);
void format_print(const struct format *f, struct writer *w, const struct shown *m);
