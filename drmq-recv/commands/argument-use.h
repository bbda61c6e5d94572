/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out how a shell command uses its argument, which it gets only with --feed=arg. The scanner knows quoting,
 * substitutions and here-documents, but not the shell's grammar. $@ and $* count as $1.
 *
 *  I1  A worker refuses to start because of these results, so in doubt only may_use is set.
 */

#include <stdbool.h>

struct argument_use {
        bool needs;   /* the command expands $1 without a default, and nothing in it can set $1 */
        bool may_use; /* the command may read its argument in some way */
        bool has_braces; /* there is a {}, and no program that would replace it */
};

struct argument_use argument_use_of(const char *command);
