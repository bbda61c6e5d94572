/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out how a shell command uses its argument, which it gets only with --feed=arg. The scanner knows quoting,
 * substitutions and here-documents, but not the shell's grammar. $@ and $* count as $1.
 *
 * It also finds the files without which the command cannot run.
 *
 *  I1  A worker refuses to start because of these results, so in doubt only may_use is set.
 *  I2  A worker stops if one of the files is missing, so in doubt a file is omitted.
 */

#include <stdbool.h>
#include <stddef.h>

struct argument_use {
        bool needs;   /* the command expands $1 without a default, and nothing in it can set $1 */
        bool may_use; /* the command may read its argument in some way */
        bool has_braces; /* there is a {}, and no program that would replace it */
};

struct argument_use argument_use_of(const char *command);

constexpr size_t COMMAND_WORD_MAX = 256; /* with its NUL */
constexpr size_t COMMAND_PROGRAMS_MAX = 8;

/* Literal paths in the first pipeline, which may be a single command. Only commands that cannot
 * create a program or change the directory are skipped to find that pipeline. */
struct command_files {
        /* The command words with a slash whose exit status the shell may discard. */
        char programs[COMMAND_PROGRAMS_MAX][COMMAND_WORD_MAX];
        size_t n_programs;
        /* The first operand of the only command, if it has a dot or a slash; otherwise empty. */
        char script[COMMAND_WORD_MAX];
        bool is_last; /* no command follows the pipeline */
};

struct command_files command_files_of(const char *command);
