/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The command line of a program, from one table: parsing, --help and the messages about what is
 * wrong all come from it.
 *
 *     static const struct option_spec options[] = {
 *             { 'b', "brokers", "LIST", "where the brokers are" },
 *             { OPTION_LONG(0), "linger", "TIME", "wait so long for more" },
 *             OPTIONS_COMMON,
 *     };
 *     static const struct program program = { .name = "drmq-send", …, .options = options, … };
 *
 *     options_init(&o, &program, argc, argv);
 *     while ((id = options_next(&o, &value)) > 0)
 *             switch (id) { … }
 *     if (id < 0)
 *             return id;
 *     // o.args, o.n_args: what is no option
 *
 * Options and arguments may be mixed; "--" ends the options. Unlike other libraries this one speaks
 * to the person: what is wrong with the command line is logged here, once, and names the option.
 *
 * getopt_long(3) keeps its state per process: one struct options at a time.
 */

#include <getopt.h>

#include "base/macro.h"
#include "base/time.h"

#define OPTIONS_MAX 96u       /* of a program and one of its verbs */
#define OPTION_NAMES_MAX 512u /* of a program and all of its verbs */
#define OPTION_WIDTH 80u

/* Identities of options without a letter. */
#define OPTION_LONG(n) (256 + (n))
#define OPTION_VERSION OPTION_LONG(4096)

struct option_spec {
        int id;               /* the letter, or OPTION_LONG(n) */
        const char *name;     /* without the "--" */
        const char *argument; /* what help calls it; NULL: takes none */
        const char *help;     /* one sentence, small, wrapped where needed */
        const char *
                completes; /* the kind of the value (cli/complete.h), if @argument does not name it */
};

/* An argument such as "[=on|off]" is optional, and must follow an equals sign. */
static inline bool option_needs_value(const char *argument) {
        return argument && strncmp(argument, "[=", 2) != 0;
}

struct options;

/* An option of one verb. Other verbs may give the name another meaning, but must agree on whether it has a value.
 * It replaces an option of the program that has the same name. */
struct verb_option {
        const char *name, *argument, *help, *completes; /* as in struct option_spec */
        const char *excludes; /* the name of an option that cannot be used with this one */
        int id;               /* optional: a letter or OPTION_LONG(n) */

        /* Where the value goes. If none of these is set, options_next() returns @id. */
        bool *flag; /* set if the option is given; may be combined with one of the others */
        const char **text;
        uint32_t *u32;
        uint64_t *u64;
        /* Returns 0, or a negative errno after logging it. */
        int (*parse)(const struct options *o, int key, const char *value);

        uint64_t min, max; /* for @u32 and @u64; a @max of 0 is the maximum of the type */
        int key;           /* for @parse */
        /* The option selects what to act on, so giving it a second value is a usage error. */
        bool selects;
};

/* The last lines of every table. options_next() deals with them itself. */
#define OPTIONS_COMMON                                                                             \
        { 'h', "help", NULL, "show this help", NULL }, {                                           \
                OPTION_VERSION, "version", NULL, "show the version", NULL                          \
        }

/* For the table of every program that has -b. options_next() puts their values into $DRMQ_CA,
 * $DRMQ_CERT and $DRMQ_CERT_KEY, where every client of the process and of its children finds them. */
#define OPTION_CA OPTION_LONG(4097)
#define OPTION_CERT OPTION_LONG(4098)
#define OPTION_CERT_KEY OPTION_LONG(4099)
/* clang-format off */
#define OPTIONS_TLS \
        { OPTION_CA, "ca", "FILE", "verify tls:// brokers with the CAs in FILE", NULL }, \
        { OPTION_CERT, "cert", "FILE", "present this client certificate to tls:// brokers", NULL }, \
        { OPTION_CERT_KEY, "cert-key", "FILE", "the private key of --cert", NULL }
/* clang-format on */
/* Whether options_next() has seen one of them. */
bool options_have_tls(void);

/* Like OPTIONS_TLS, for $DRMQ_USER, $DRMQ_PASSWORD_FILE and $DRMQ_TOKEN_FILE. */
#define OPTION_USER OPTION_LONG(4110)
#define OPTION_PASSWORD_FILE OPTION_LONG(4111)
#define OPTION_TOKEN_FILE OPTION_LONG(4112)
/* clang-format off */
#define OPTIONS_IDENTITY \
        { OPTION_USER, "user", "NAME", "log in as this user", NULL }, \
        { OPTION_TOKEN_FILE, "token-file", "FILE", "log in with the token in FILE", NULL }
#define OPTIONS_LOGIN \
        OPTIONS_IDENTITY, \
        { OPTION_PASSWORD_FILE, "password-file", "FILE", "read the password of --user from FILE", NULL }
/* clang-format on */

/* The environment variable that one of these options sets, or NULL. */
const char *options_variable(int id);
/* Sets that variable for the current option. Returns 0, or a negative errno after logging it. */
int options_export(const struct options *o, int id, const char *value);

struct verb;
struct verb_group;

/* A program as its help shows it. */
struct program {
        const char *name;
        const char *usage;   /* what stands behind the name, a line for each form */
        const char *summary; /* a sentence or a few lines, broken by hand */
        const struct option_spec *options;
        size_t n_options; /* up to OPTIONS_MAX */
        const struct verb_group *groups;
        size_t n_groups;
        const char *footer; /* lines below; NULL: none */
};

struct options {
        const struct program *program;
        int argc;
        char **argv;
        char *words[3]; /* the first arguments: enough for "help" and a verb */
        size_t n_words;
        /* The options that are valid here. Those of the verb come first. */
        struct option_spec specs[OPTIONS_MAX];
        struct verb_option verb_options[OPTIONS_MAX];
        size_t n_specs, n_verb_options;
        bool is_seen[OPTIONS_MAX]; /* by place in @specs */
        const char *first_values[OPTIONS_MAX];
        /* These also have the options of the other verbs. */
        char short_options[2 * OPTIONS_MAX + 3];
        struct option long_options[OPTION_NAMES_MAX + 1];
        const char *foreign; /* the name of a given option that only other verbs take */
        const struct option_spec *current; /* what options_next() gave last */
        char **args; /* set at the end: what is no option; borrows from argv */
        size_t n_args;
        /* If set, the values come from a file. Errors then name this place instead of an option. */
        const char *origin;
};

/* @p, @argv: borrows for the life of @o. */
void options_init(struct options *o, const struct program *p, int argc, char **argv);

/**
 * options_next() - the next option of the command line
 * @ret_value: its argument, borrowed from argv; NULL where it takes none
 *
 * Return: its id; 0 there are no more, o->args is set; -EINVAL wrong usage, which was logged (leave
 * with EXIT_USAGE); -ECANCELED --help or --version was printed (leave with EXIT_DONE); -EIO or
 * -ENOMEM it could not be printed.
 */
int options_next(struct options *o, const char **ret_value);

/* Makes @id the current option, as if options_next() had returned it. */
void options_select(struct options *o, int id);

/* What main() leaves with when options_next(), or its own checks with options_error(), gave @r <
 * 0. */
int options_exit_code(int r);

/* Logs what is wrong and where to read on. Returns -EINVAL. */
int options_error(const struct options *o, const char *format, ...) _printf_(2, 3);

/* Whether an option was given. */
bool options_has(const struct options *o, int id);
/* Logs and returns -EINVAL where both were given; else 0. */
int options_exclude(const struct options *o, int a, int b);

/* The value of the current option in a form; what does not have it is logged and names the option.
 * Return: 0; -EINVAL. */
int options_uint(
        const struct options *o, const char *value, uint64_t min, uint64_t max, uint64_t *ret);
int options_size(const struct options *o,
                 const char *value,
                 uint64_t min,
                 uint64_t max,
                 uint64_t *ret_bytes);
/* A number without a unit is seconds. From 1000 on, it gets a warning. */
int options_duration(const struct options *o, const char *value, usec_t *ret_usec);
/* For a duration that other systems give in milliseconds: any number without a unit, except 0, gets the warning. */
int options_delay(const struct options *o, const char *value, usec_t *ret_usec);
/* Warns if @value is a duration of at least @min_usec that has no unit. */
void options_check_unit(const struct options *o, const char *value, usec_t min_usec);
#define OPTIONS_UNITLESS_USEC (1000 * USEC_PER_SEC)
/* Which of @names (ends in NULL) it is. */
int options_choice(const struct options *o,
                   const char *value,
                   const char *const *names,
                   unsigned *ret);

/* For a single-valued option that selects what to act on. If it already has a value other than
 * @value, this logs an error and returns -EINVAL. */
int options_refuse_change(const struct options *o, const char *value);
