/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The verbs of a program: a table of name, arguments, options, a line of help and a function. Names
 * are one word or two ("topics list").
 */

#include "cli/options.h"

/* A table of verbs ends with an empty row. */
struct verb {
        const char *name;
        /* As help shows them; "" for none. This also sets their number: "[A]" is optional, and "A..." repeats. */
        const char *arguments;
        const char *help;
        int (*run)(char **args, size_t n_args, void *userdata);

        const char *example; /* a command line without the program's name */
        const char *details; /* a paragraph; optional */
        const char *
                completes; /* the kinds of the arguments (cli/complete.h), if @arguments does not name them */
        const struct verb_option *options; /* ends with an empty row; optional */
        /* Further options, which are built from another table. Returns false if @i is past the last. Optional. */
        bool (*option_at)(size_t i, struct verb_option *ret);
        bool is_offline; /* the program does not create a client for it */
};

/* One line of the program's help, which names the first words of the verbs in @tables. */
struct verb_group {
        const char *heading; /* starts a section; optional */
        const char *help;    /* if NULL, each verb gets a line of its own instead */
        const struct verb *tables[3];
};

/* These iterate. Past the end, they return NULL or false. */
const struct verb *verbs_at(const struct program *p, size_t i);
bool verb_option_at(const struct verb *v, size_t i, struct verb_option *ret);

/* Returns the verb with the longest name that @args start with, or NULL. @ret_n_words: optional. */
const struct verb *
verbs_match(const struct program *p, char **args, size_t n_args, size_t *ret_n_words);
/* A family is the first word of two-word verbs: "topics" for "topics list". */
bool verb_is_in_family(const struct verb *v, const char *family);
bool verbs_has_family(const struct program *p, const char *family);
/* Returns the length of the first word of @v, or 0 if an earlier verb has the same first word. */
int verbs_new_noun(const struct program *p, const struct verb *v);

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
