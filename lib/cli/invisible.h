/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stddef.h>

/* Logs a warning for the first few lines of a configuration file that contain an invisible character, except for
 * comment lines. It quotes nothing, because the file may contain passwords. */
void log_invisible_characters(const char *path, const char *text, size_t n);
