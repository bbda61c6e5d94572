/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/complete.h"

#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/logging.h"
#include "cli/verbs.h"

#define WORD_MAX 1024u

/* Without a controlling terminal, a listing cannot ask for a password. */
#define LISTING(command) "setsid " command " --timeout 1s </dev/null 2>/dev/null"

/* The kinds whose candidates are the first column of a listing. */
static const struct listing {
        const char *kind, *command, *suffix;
} listings[] = {
        { "TOPIC", LISTING("drmqctl topics list"), "" },
        { "GROUP", LISTING("drmqctl groups list"), "" },
        { "SCHEDULE", LISTING("drmqctl schedules list"), "" },
        { "MIRROR", LISTING("drmqctl mirrors list"), "" },
        { "TRANSACTION", LISTING("drmqctl transactions list"), "" },
        { "USER", LISTING("drmqctl users list"), "" },
        { "CONFIG", LISTING("drmqctl config show"), "" },
        { "CONFIG=", LISTING("drmqctl config show"), "=" },
        { "SNAPSHOT", LISTING("drmq-snapshot list"), "" },
};

/* @help: optional. */
static void offer(const char *typed, const char *word, const char *suffix, const char *help) {
        if (strncmp(word, typed, strlen(typed)) == 0)
                printf("%s%s%s%s\n", word, suffix, help ? "\t" : "", help ?: "");
}

static void offer_listing(const char *typed, const struct listing *l) {
        FILE *f = popen(l->command, "re"); /* NOLINT(cert-env33-c): the command is a constant */
        char *line = NULL;
        size_t size = 0;

        if (!f)
                return;
        while (getline(&line, &size, f) > 0) {
                line[strcspn(line, "\t\n")] = '\0';
                offer(typed, line, l->suffix, /* help= */ NULL);
        }
        free(line);
        (void) pclose(f);
}

static void offer_sockets(const char *typed, const char *directory) {
        char text[PATH_MAX];
        glob_t found = {};

        (void) snprintf(text, sizeof(text), "%s/drmq/*.sock", directory);
        if (glob(text, 0, NULL, &found) == 0)
                for (size_t i = 0; i < found.gl_pathc; i++) {
                        (void) snprintf(text, sizeof(text), "unix:%s", found.gl_pathv[i]);
                        offer(typed, text, "", /* help= */ NULL);
                }
        globfree(&found);
}

/* @kinds ends at a space. */
static void complete_kinds(const char *typed, const char *kinds) {
        char copy[WORD_MAX], *rest = copy;

        kinds += strspn(kinds, "[");
        (void) snprintf(copy, sizeof(copy), "%.*s", (int) strcspn(kinds, " [].\n"), kinds);
        puts(streq(copy, "FILE") ? "files" : streq(copy, "DIR") ? "directories" : "words");
        for (const char *kind; (kind = strsep(&rest, "|"));) {
                if (*kind >= 'a' && *kind <= 'z')
                        offer(typed, kind, "", /* help= */ NULL);
                for (size_t i = 0; i < ELEMENTSOF(listings); i++)
                        if (streq(kind, listings[i].kind))
                                offer_listing(typed, &listings[i]);
        }
}

/* @s: NULL if the option is unknown. */
static void complete_value(const char *typed, const struct option_spec *s) {
        const char *runtime = getenv("XDG_RUNTIME_DIR");

        complete_kinds(typed, s && s->argument ? s->completes ?: s->argument : "");
        if (!s || s->id != 'b')
                return;
        offer_sockets(typed, "/run");
        if (runtime)
                offer_sockets(typed, runtime);
        offer(typed, "127.0.0.1:9092", "", /* help= */ NULL);
}

/* Returns the option that @text starts with, as "--name", or NULL. */
static const struct option_spec *option_in(const struct options *o, const char *text) {
        const size_t n = strcspn(text, "= ");

        for (size_t i = 0; strncmp(text, "--", 2) == 0 && i < o->n_specs; i++)
                if (strlen(o->specs[i].name) == n - 2 &&
                    memcmp(o->specs[i].name, text + 2, n - 2) == 0)
                        return &o->specs[i];
        return NULL;
}

static void complete_option(const char *typed, const struct options *o) {
        char word[WORD_MAX];

        puts("words");
        for (const struct option_spec *s = o->specs; s < o->specs + o->n_specs; s++) {
                (void) snprintf(word, sizeof(word), "--%s", s->name);
                offer(typed, word, option_needs_value(s->argument) ? "=" : "", s->help);
                if (s->id < OPTION_LONG(0))
                        offer(typed, (char[]){ '-', (char) s->id, '\0' }, "", s->help);
        }
}

/* Completes the second word of a verb, or the first if @family is NULL. */
static void complete_verb(const char *typed, const struct program *p, const char *family) {
        const struct verb *v;
        char word[WORD_MAX];

        puts("words");
        for (size_t i = 0; (v = verbs_at(p, i)); i++) {
                const int n = verbs_new_noun(p, v);

                (void) snprintf(word, sizeof(word), "%.*s", n, v->name);
                if (!family && n > 0)
                        offer(typed, word, "", v->name[n] ? NULL : v->help);
                else if (family && verb_is_in_family(v, family))
                        offer(typed, v->name + strlen(family) + 1, "", v->help);
        }
        if (!family)
                offer(typed, "help", "", "show the options of a verb, with an example");
}

/* Returns the @i-th word of a line such as "GROUP TOPIC...", or "". */
static const char *argument_at(const char *line, size_t i) {
        for (; i > 0; i--) {
                const size_t n = strcspn(line, " \n");

                if (line[n] != ' ')
                        return memmem(line, n, "...", 3) ? line : "";
                line += n + 1;
        }
        return line;
}

/* Returns the arguments of a program without verbs. A later usage line applies if its first option was given. */
static const char *usage_arguments(const struct options *o) {
        const char *usage = o->program->usage;

        for (const char *line = usage; (line = strchr(line, '\n'));) {
                const struct option_spec *s = option_in(o, ++line);

                if (s && options_has(o, s->id))
                        usage = line;
        }
        usage = strstr(usage, "[OPTION]... ");
        return usage ? argument_at(usage, 1) : "";
}

static void complete_argument(const char *typed, struct options *o) {
        const size_t skip = o->n_words > 0 && streq(o->words[0], "help");
        const struct program *p = o->program;
        size_t n_words;
        const struct verb *v = verbs_match(p, o->words, o->n_words, &n_words);

        if (p->n_groups == 0)
                complete_kinds(typed, argument_at(usage_arguments(o), o->n_args));
        else if (o->n_args == skip ||
                 (o->n_args == skip + 1 && verbs_has_family(p, o->words[skip])))
                complete_verb(typed, p, o->words[skip]);
        else
                complete_kinds(typed,
                               v ? argument_at(v->completes ?: v->arguments, o->n_args - n_words)
                                 : "");
}

/* Counts the arguments, and exports the options that a listing needs to connect. Returns true if the last word is an
 * option that lacks its value. That option is then current. */
static bool scan(struct options *o) {
        int id;

        while ((id = getopt_long(o->argc, o->argv, o->short_options, o->long_options, NULL)) >= 0) {
                const char *variable;

                o->n_args += id == 1;
                o->current = NULL;
                for (size_t i = 0; i < o->n_specs; i++)
                        if (o->specs[i].id == (id == ':' ? optopt : id))
                                options_select(o, o->specs[i].id);
                if (id == ':')
                        return true;
                if (o->current && streq(o->current->name, "password-file"))
                        id = OPTION_PASSWORD_FILE; /* drmqctl gives it another id */
                variable = id == 'b' ? "DRMQ_BROKERS" : options_variable(id);
                if (variable)
                        (void) setenv(variable, optarg, /* overwrite= */ 1);
        }
        o->n_args += (size_t) (o->argc - optind);
        return false;
}

int complete_print(const struct program *p, int argc, char **argv) {
        const char *typed = argv[argc - 1], *equals = strchr(typed, '=');
        struct options o;

        options_init(&o, p, argc - 1, argv);
        if (scan(&o))
                complete_value(typed, o.current);
        else if (*typed != '-')
                complete_argument(typed, &o);
        else if (equals)
                complete_value(equals + 1, option_in(&o, typed));
        else
                complete_option(typed, &o);
        return fflush(stdout) == 0 ? -ECANCELED : log_error_errno(-EIO, "Cannot write to stdout");
}
