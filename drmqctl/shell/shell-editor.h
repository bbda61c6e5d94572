/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lines that are typed on a terminal: editing, history, completion. What is shown goes to stderr. */

#include "drmqctl/shell/shell-commands.h"

struct editor;

/* @s: borrows for the life of the editor: whom to ask for words. Return: 0; a negative errno, logged. */
int editor_new(struct shell *s, struct editor **ret);
/* Puts the terminal back as it was. Takes NULL, returns NULL. */
struct editor *editor_free(struct editor *e);

/* As lines_next() (drmqctl/shell/shell-input.h). */
int editor_next(struct editor *e, char **ret, size_t *ret_n);
