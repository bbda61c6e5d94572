/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds a field of a JSON object that would be ignored although it asks for something, such as "delay" or "dedupId".
 * Such a field has the name of an option or of a message's field, apart from case, hyphens and underscores.
 */

#include "cli/options.h"
#include "input/json.h"

constexpr size_t MISNAMED_TEXT_MAX = 256;

/* @m was parsed from @object. Returns true and an error message if there is such a field, and it is not null. */
bool misnamed_find(struct json_text object,
                   const struct json_message *m,
                   const struct program *program,
                   char ret_why[static MISNAMED_TEXT_MAX]);
