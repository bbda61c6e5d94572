/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lists of users whose ids a send also looks among. A name may be empty or have any characters, so it is written as "u"
 * and its bytes in hexadecimal. Commas separate the names. */

#include "base/macro.h"

#define SENDERS_MAX 16u
#define SENDER_NAME_MAX 128u
#define SENDER_TEXT_SIZE (2 + 2 * SENDER_NAME_MAX)
/* Sent in place of a list. It means that the request's tokens identify rows of an outbox, which any
 * login may send again. It encodes the name "\xff", which no user has because it is not UTF-8. */
#define SENDERS_OF_ROWS "uff"

struct senders {
        size_t n;
        char names[SENDERS_MAX][SENDER_NAME_MAX + 1];
};

const char *sender_format(char dest[static SENDER_TEXT_SIZE], const char *name);
/* The empty text is a list without names. */
bool senders_parse(const char *text, struct senders *ret);
