/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out how a shell command uses its argument, which it gets only with --feed=arg. The scanner knows quoting,
 * substitutions and here-documents, but not the shell's grammar. $@ and $* count as $1, but are
 * joined only in a path or a pattern.
 *
 *  I1  A worker refuses to start because of is_joined, so in doubt it is not set.
 */

#include <stdbool.h>

struct argument_use {
        bool is_joined; /* $1 is part of a longer word, and nothing in the command can set it */
        bool is_word; /* likewise, but it is a whole word, in a here-document, or tested for being empty */
        bool may_use;    /* the command may read its argument in some way */
        bool has_braces; /* there is a {}, and no program that would replace it */
};

struct argument_use argument_use_of(const char *command);
