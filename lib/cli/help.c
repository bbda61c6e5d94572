/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Formats help from a program's tables: for the whole program, for a family of verbs, or for one verb.
 *
 * I1: no line of help is wider than OPTION_WIDTH, as long as no single word or example is.
 */

#include "cli/help.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/verbs.h"

#define HELP_INDENT 27u

/* Words of @text from column @indent on, the first line being at column @at already. */
static void print_wrapped(FILE *f, const char *text, size_t at, size_t indent) {
        bool is_first = true;

        while (*text) {
                size_t n = strcspn(text, " ");

                if (!is_first && at + 1 + n > OPTION_WIDTH) { /* I1 */
                        fprintf(f, "\n%*s", (int) indent, "");
                        at = indent;
                        is_first = true;
                }
                fprintf(f, "%s%.*s", is_first ? "" : " ", (int) n, text);
                at += n + !is_first;
                is_first = false;
                text += n;
                text += strspn(text, " ");
        }
        fputc('\n', f);
}

/* A term at the left, what it means at the right, on the next line where there is no room. */
static void print_item(FILE *f, const char *term, const char *text) {
        size_t n = 2 + strlen(term);

        fprintf(f, "  %s", term);
        if (n + 2 > HELP_INDENT) {
                fputc('\n', f);
                n = 0;
        }
        fprintf(f, "%*s", (int) (HELP_INDENT - n), "");
        print_wrapped(f, text, HELP_INDENT, HELP_INDENT);
}

static void print_usage(FILE *f, const struct program *p) {
        const char *line = p->usage;

        for (bool is_first = true; *line; is_first = false) {
                size_t n = strcspn(line, "\n");

                fprintf(f, "%s%s %.*s\n", is_first ? "Usage: " : "       ", p->name, (int) n, line);
                line += n + (line[n] == '\n');
        }
}

static void print_option(FILE *f, const struct option_spec *s) {
        char term[OPTION_WIDTH], letter[] = "-x, ";

        letter[1] = (char) s->id;
        (void) snprintf(term,
                        sizeof(term),
                        "%s--%s%s%s",
                        s->id > 0 && s->id < OPTION_LONG(0) ? letter : "    ",
                        s->name,
                        option_needs_value(s->argument) ? "=" : "",
                        s->argument ? s->argument : "");
        print_item(f, term, s->help);
}

static void print_verb_item(FILE *f, const struct verb *v) {
        char term[OPTION_WIDTH];

        (void) snprintf(
                term, sizeof(term), "%s%s%s", v->name, *v->arguments ? " " : "", v->arguments);
        print_item(f, term, v->help);
}

static void print_group(FILE *f, const struct program *p, const struct verb_group *g) {
        char nouns[OPTION_WIDTH] = "";

        if (g->heading)
                (void) fprintf(f, "\n%s:\n", g->heading);
        for (size_t i = 0; i < ELEMENTSOF(g->tables); i++)
                for (const struct verb *v = g->tables[i]; v && v->name; v++) {
                        const int n = verbs_new_noun(p, v);
                        const size_t at = strlen(nouns);

                        if (!g->help)
                                print_verb_item(f, v);
                        else if (n > 0)
                                (void) snprintf(nouns + at,
                                                sizeof(nouns) - at,
                                                "%s%.*s",
                                                at > 0 ? ", " : "",
                                                n,
                                                v->name);
                }
        if (g->help)
                print_item(f, nouns, g->help);
}

static void print_program(FILE *f, const struct program *p) {
        print_usage(f, p);
        (void) fprintf(f, "%s\n", p->summary);
        for (size_t i = 0; i < p->n_groups; i++)
                print_group(f, p, &p->groups[i]);

        (void) fputs("\nOptions:\n", f);
        for (size_t i = 0; i < p->n_options; i++)
                print_option(f, &p->options[i]);
        if (p->n_groups > 0)
                (void) fprintf(f,
                               "\nFor options and examples, run: %s help VERB (or: help all)\n",
                               p->name);
        if (p->footer)
                (void) fprintf(f, "\n%s\n", p->footer);
}

static void print_family_items(FILE *f, const struct program *p, const char *family) {
        const struct verb *v;

        for (size_t i = 0; (v = verbs_at(p, i)); i++)
                if (verb_is_in_family(v, family))
                        print_verb_item(f, v);
}

static void print_family(FILE *f, const struct program *p, const char *family) {
        const struct verb *v;

        (void) fprintf(
                f, "Usage: %s %s VERB [OPTION]... [ARGUMENT]...\n\nVerbs:\n", p->name, family);
        print_family_items(f, p, family);

        (void) fputs("\nExamples:\n", f);
        for (size_t i = 0; (v = verbs_at(p, i)); i++)
                if (verb_is_in_family(v, family) && v->example)
                        (void) fprintf(f, "  %s %s\n", p->name, v->example);
        (void) fprintf(f, "\nFor the options of a verb, run: %s help %s VERB\n", p->name, family);
}

static void print_verb_options(FILE *f, const struct verb *v) {
        struct verb_option o;

        for (size_t i = 0; verb_option_at(v, i, &o); i++) {
                if (i == 0)
                        (void) fputs("\nOptions:\n", f);
                print_option(f, &(struct option_spec){ o.id, o.name, o.argument, o.help, NULL });
        }
}

static void print_verb(FILE *f, const struct program *p, const struct verb *v) {
        char text[256];

        (void) fprintf(f,
                       "Usage: %s %s [OPTION]...%s%s\n",
                       p->name,
                       v->name,
                       *v->arguments ? " " : "",
                       v->arguments);
        (void) snprintf(text, sizeof(text), "%s.", v->help);
        if (text[0] >= 'a' && text[0] <= 'z')
                text[0] = (char) (text[0] - 'a' + 'A');
        print_wrapped(f, text, /* at= */ 0, /* indent= */ 0);
        if (v->details) {
                (void) fputc('\n', f);
                print_wrapped(f, v->details, /* at= */ 0, /* indent= */ 0);
        }

        print_verb_options(f, v);
        if (v->example)
                (void) fprintf(f, "\nExample:\n  %s %s\n", p->name, v->example);
}

static void print_all(FILE *f, const struct program *p) {
        const struct verb *v;

        print_program(f, p);
        for (size_t i = 0; (v = verbs_at(p, i)); i++) {
                (void) fputc('\n', f);
                print_verb(f, p, v);
        }
}

static void print_verb_page(FILE *f, const struct program *p, const struct verb *v) {
        print_verb(f, p, v);
        if (verbs_has_family(p, v->name)) {
                (void) fputs("\nRelated verbs:\n", f);
                print_family_items(f, p, v->name);
        }
        (void) fprintf(f, "\nFor the options that all verbs share, run: %s --help\n", p->name);
}

char *help_text(const struct program *p, char **words, size_t n_words) {
        const struct verb *v;
        char *text = NULL, *ret = NULL;
        bool has_failed;
        size_t n;
        FILE *f;

        assert(p);
        assert(words || n_words == 0);

        f = open_memstream(&text, &n);
        if (!f)
                return NULL;

        v = verbs_match(p, words, n_words, /* ret_n_words= */ NULL);
        if (v)
                print_verb_page(f, p, v);
        else if (n_words > 0 && streq(words[0], "all"))
                print_all(f, p);
        else if (n_words > 0 && verbs_has_family(p, words[0]))
                print_family(f, p, words[0]);
        else
                print_program(f, p);

        has_failed = ferror(f);
        if (fclose(f) == 0 && !has_failed && text)
                ret = mem_strdup(text);
        free(text);
        return ret;
}

static int print(const char *s) {
        int r;

        r = fd_write_full(STDOUT_FILENO, s, strlen(s));
        if (r < 0 && r != -EPIPE) {
                (void) log_error_errno(r, "Cannot write to stdout: %m");
                return -EIO;
        }
        return -ECANCELED;
}

int help_print(const struct program *p, char **words, size_t n_words) {
        _cleanup_(mem_freep) char *text = help_text(p, words, n_words);

        return text ? print(text) : log_oom();
}

int help_print_version(const struct program *p) {
        char line[128];

        (void) snprintf(line, sizeof(line), "%s %s\n", p->name, DRMQ_VERSION);
        return print(line);
}
