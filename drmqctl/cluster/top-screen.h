/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A terminal that a program has for itself: what was on it is there again afterwards. */

#include <termios.h>

#include "base/macro.h"

struct screen {
        struct termios before;
        unsigned n_lines, n_columns;
};

/* Takes stdin and stdout. Return: 0; what tcgetattr(3) says. */
int screen_open(struct screen *s);
void screen_close(struct screen *s);
/* Sees how large it is now. */
void screen_measure(struct screen *s);
/* Shows @text, as far as it fits, and @footer in the last line. Return: 0; what write(2) says. */
int screen_draw(const struct screen *s, const char *text, const char *footer);
/* A key that was pressed; 0: none, or the screen was left for a while (Ctrl-Z); negative errno: there is no
 * terminal any more. */
int screen_key(struct screen *s);
