/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Searches messages for text that a person typed. The case of letters is ignored, and the text is also found if the
 * message has it with the escapes of JSON. Bytes that are not UTF-8 match only themselves. */

#include "base/macro.h"

#define SEARCH_TEXT_MAX 256u

struct search {
        size_t n;
        char folded[2 * SEARCH_TEXT_MAX];
};

/* Returns false unless @text has 1 to SEARCH_TEXT_MAX bytes. */
bool search_init(struct search *s, const char *text);
/* @p may be NULL. */
bool search_finds(const struct search *s, const void *p, size_t n);
