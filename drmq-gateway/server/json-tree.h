/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Builds jansson's tree with the parser of lib/input, because jansson's own parser needs about 150 instructions for each byte. */

#include <jansson.h>

static constexpr size_t JSON_TREE_FLAGS = JSON_REJECT_DUPLICATES | JSON_DECODE_ANY;

/* Has the same result as json_loadb() with JSON_TREE_FLAGS. */
json_t *json_tree_parse(const char *text, size_t n, json_error_t *ret_error);
