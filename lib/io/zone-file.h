/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "io/io.h"

/* io_ops.read_zone on a real system: reads from $TZDIR, or from /usr/share/zoneinfo. */
int zone_file_read(struct io *io, const char *name, char **ret, size_t *ret_n);
/* Corrects the case of the letters in @name, as far as this machine has such a zone. */
void zone_file_respell(char *name);
