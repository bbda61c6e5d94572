/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Runs the program @argv[0] from the directory of this one, and waits for it. Its output goes to standard error, and an
 * interruption is passed on to it. Returns its exit status, or a negative errno, logged. */
int sibling_run(const char *const *argv, char *const *environment);
