/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The verbs of a program: a table of name, arguments, options, a line of help and a function. Names
 * are one word or two ("topics list").
 */

#include "cli/options.h"

#define VERB_ANY UINT32_MAX

struct verb {
        const char *name;
        const char *arguments;           /* as help shows them; "" for none */
        unsigned n_args_min, n_args_max; /* VERB_ANY: no limit */
        const int *options; /* ids of the options of verbs that it takes, ends in 0; NULL: none */
        const char *help;
        int (*run)(char **args, size_t n_args, void *userdata);

        /* For the verb's own help. */
        const char *example; /* a command line without the program's name */
        const char *details; /* a paragraph; optional */
        /* Describes one of the options, if it means something different for each verb; optional. */
        const struct option_spec *own_option;
};

/* Returns the verb with the longest name that @args start with, or NULL. @ret_n_words: optional. */
const struct verb *
verbs_match(const struct program *p, char **args, size_t n_args, size_t *ret_n_words);
bool verb_takes_option(const struct verb *v, int id);
/* A family is the first word of two-word verbs: "topics" for "topics list". */
bool verb_is_in_family(const struct verb *v, const char *family);
bool verbs_has_family(const struct program *p, const char *family);

/**
 * verbs_find() - the verb that the arguments begin with
 * @o:          after options_next() gave 0
 * @ret_args:   behind its name; borrows from argv
 *
 * Checks the number of arguments, and that no option of other verbs was given.
 *
 * Handles the verb "help" itself.
 *
 * Return: 0; -EINVAL, logged; after "help", the same as options_next() after --help.
 */
int verbs_find(const struct options *o,
               const struct verb **ret,
               char ***ret_args,
               size_t *ret_n_args);
