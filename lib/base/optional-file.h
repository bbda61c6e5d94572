/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Finds a file that a program uses only if it is there, such as a credential. Sets *@ret to a copy of @configured, or else
 * to the path of @name in @directory if that file exists, or else to NULL. @configured and @directory may be NULL.
 * Returns 0, or a negative errno that it has logged: a directory that cannot be searched does not count as empty. */
int optional_file_find(const char *configured, const char *directory, const char *name, char **ret);
