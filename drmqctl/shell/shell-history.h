/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Lines that were typed, in $XDG_STATE_HOME/drmq/history, or else ~/.local/state/drmq/history: as they are,
 * the newest last. Each is written at once, so that several shells may share it, and nothing is lost with
 * a terminal that is closed.
 */

#include "base/macro.h"

/* What is longer is not remembered. */
#define HISTORY_LINE_BYTES_MAX 4096u
#define HISTORY_LINES_MAX 1000u

/* Returns a new string; NULL: there is no home, or no memory. */
char *history_path(void);
/* Calls @on_line for the last of them, the oldest first. Where the file has become long it is made anew. A
 * file that cannot be read is as none. */
void history_load(const char *path,
                  void (*on_line)(const char *line, void *userdata),
                  void *userdata);
/* Return: 0; what open(2), write(2) say. */
int history_append(const char *path, const char *line);
