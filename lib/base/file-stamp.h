/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/macro.h"

/* Returns a checksum that changes if one of the files is written, replaced or has its mode changed.
 * NULL paths are skipped. */
uint32_t file_stamp(const char *const *paths, size_t n);
