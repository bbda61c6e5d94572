/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The text of node.address_file: one address of a node, or URL of a gateway, on each line. The functions return
 * a new string, or NULL without memory. */

#include "base/macro.h"

#define ADDRESS_LIST_BYTES_MAX (1u << 20)

enum address_kind { ADDRESS_PLAIN, ADDRESS_TLS, ADDRESS_GATEWAY };

/* Returns the lines of @text, followed by the other lines of @more. */
char *address_list_merge(const char *text, const char *more);
/* Returns @first, which is a list with commas, followed by the other addresses of that kind in @text. */
char *address_list_select(const char *first, const char *text, enum address_kind kind);
