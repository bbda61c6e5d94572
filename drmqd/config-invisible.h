/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/config-load.h"

/* Adds a warning for each value in effect that contains an invisible character. The value stays as written, because the
 * node may already use a path of that name. If the node would create a data directory with such a character, the note
 * is an error, because the node would start without its data. Returns 0 or -ENOMEM. */
int config_check_invisible(const struct config *c, struct config_notes *notes);
