/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Writes a message as JSON, with the fields of drmq-recv --json:
 *
 *     {"topic":"t","partition":0,"offset":7,"timestamp":1763632800000,"key":"k","value":"v","headers":{"a":"b"}}
 *
 * A key or value that is not UTF-8 is in "key_base64" or "value_base64" instead. A header value is a
 * string, null or {"base64":"..."}; the values of a repeated header form an array. If a header name is
 * not UTF-8, "headers" is a list of {"key":...,"value":...}. The produce route accepts all these forms.
 */

#include <jansson.h>

#include "cli/writer.h"
#include "drmq.h"

/* Writes the fields without the braces, so that the caller can add its own. */
void message_put_fields(struct writer *w, const drmq_message *m);
void message_put(struct writer *w, const drmq_message *m);
/* Cuts a longer value at @value_max bytes, and adds its size as "full_size". */
void message_put_preview(struct writer *w, const drmq_message *m, size_t value_max);

/* Returns a string, null, or {"base64":"..."}. NULL: no memory. */
json_t *bytes_to_json(const void *p, size_t n);
/* Adds a header whose name is UTF-8 to the object @headers. Return: 0; -1 no memory. */
int headers_json_add(json_t *headers, const char *name, size_t name_size, const void *p, size_t n);
