/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The output of --help, --version and the verb "help". */

#include "cli/options.h"

/* Returns the help for the verb, or the family of verbs, that @words start with. If they name neither, returns
 * the help for the whole program. The string is new (mem_free()); NULL means out of memory. */
char *help_text(const struct program *p, char **words, size_t n_words);

/* Both print to stdout. Return: -ECANCELED on success, as options_next() does; -EIO or -ENOMEM, logged. */
int help_print(const struct program *p, char **words, size_t n_words);
int help_print_version(const struct program *p);
