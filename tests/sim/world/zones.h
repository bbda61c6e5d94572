/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The simulator's time zones, which do not depend on the machine's tzdata. */

#include "base/bytes.h"
#include "io/io.h"

/* Writes a zone file that has only @rule, in the format of the TZ variable. */
void sim_zone_write(struct byte_writer *w, const char *rule);
/* io_ops.read_zone. It knows Europe/Berlin, America/New_York and Australia/Lord_Howe. */
int sim_read_zone(struct io *io, const char *name, char **ret, size_t *ret_n);
