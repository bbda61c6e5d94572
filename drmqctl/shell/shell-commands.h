/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What may be typed in the shell: a line is a command and its words, with blanks between them and no
 * quotes; a message is the rest of its line as it is. */

#include "drmqctl/shell/shell-state.h"

/* What the shell's main loop does after a line. */
enum {
        SHELL_QUIT = 256, /* above all statuses of cli/exit-code.h */
};

/**
 * command_run() - do what a line says
 * @line: @n bytes and a NUL; taken apart. Empty, or "# …": nothing happens
 *
 * Return: SHELL_QUIT; as the functions of shell-state.h.
 */
int command_run(struct shell *s, char *line, size_t n);

/* Words that may stand at a place of a line. */
struct candidates {
        char **items;
        size_t n, n_allocated;
};
void candidates_done(struct candidates *c);

/* All that begin with the word which the first @n bytes of @line end in. Return: 0; negative errno, not
 * logged: somebody is typing. */
int command_complete(struct shell *s, const char *line, size_t n, struct candidates *ret);
