/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <sys/types.h>

#define OWNER_UNCHANGED ((uid_t) -1)

/* Writes a file atomically and durably, with exactly @mode. A symbolic link at @path is replaced, not followed.
 * Returns 0 or a negative errno. */
[[nodiscard]] int replace_file(const char *path, const char *text, mode_t mode, uid_t owner);
