/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stdbool.h>

/* Whether a file exists that a program uses only if it is there, such as a credential. If that cannot be determined, it
 * logs a warning that names the directory, and returns false. */
bool optional_file_exists(const char *path);
