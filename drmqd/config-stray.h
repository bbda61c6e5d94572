/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/config-load.h"

/* Looks for text that was probably not meant to be part of a value: an invisible character, and in a path also quotes, a
 * comment or a byte that is not UTF-8. The value stays as written, because the node may already use a path of that name. If
 * no such path exists, the note is an error: a node would otherwise start without its data. Returns 0 or -ENOMEM. */
int config_check_stray(const struct config *c, struct config_notes *notes);
