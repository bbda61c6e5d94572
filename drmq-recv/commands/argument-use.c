/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/commands/argument-use.h"

#include <string.h>

#include "base/macro.h"

#define DEPTH_MAX 32u
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
#define WORD_ENDS " \t\n;&|()<>"

struct scanner {
        const char *p;
        unsigned depth;
        struct argument_use use;
        bool may_set, explains_braces;
        bool is_unclear; /* the scanner cannot follow the command */
        struct word {
                /* The start of its literal characters, without quotes. */
                char text[COMMAND_WORD_MAX];
                size_t n; /* of those, and of its expansions */
                bool is_quoted;
                /* The shell uses exactly that text. Only scan_simple() sets this. */
                bool is_literal;
        } delimiter; /* of a here-document that begins on the next line; n is 0 if there is none */
};

static void scan_commands(struct scanner *s, char closer);

static void give_up(struct scanner *s) {
        s->is_unclear = true;
        s->p += strlen(s->p);
}

static void put(struct word *w, char c) {
        if (w->n < sizeof(w->text) - 1)
                w->text[w->n] = c;
        w->n++;
}

static bool is_among(const struct word *w, const char *words) {
        const char *p = w->n > 0 ? words : NULL;

        for (; p && (p = strstr(p, w->text)); p++)
                if ((p == words || p[-1] == ' ') && strcspn(p, " ") == w->n)
                        return true;
        return false;
}

static bool is_assignment(const struct word *w) {
        const size_t n_name = strspn(w->text, NAME_CHARACTERS);

        return n_name > 0 && w->text[n_name] == '=';
}

static bool names_argument(const char *p) {
        return *p && strchr("1@*", *p);
}

/* Scans an expansion, starting after "${". A form such as ${1:-x} or ${1:+x} works without the
 * argument, so neither it nor an expansion inside it sets .needs. */
static void scan_braces(struct scanner *s, struct word *w) {
        const char *p = s->p;

        if (names_argument(p) && p[1] && !strchr("0123456789-+=", p[1 + (p[1] == ':')]))
                s->use.needs = true;
        put(w, '$');
        for (unsigned depth = 1; depth > 0; s->p++) {
                if (!*s->p) {
                        give_up(s);
                        return;
                }
                s->use.may_use |= names_argument(s->p) && strchr("${#", s->p[-1]);
                depth += (*s->p == '{') - (*s->p == '}');
        }
}

/* Scans an escape, an expansion or a plain character. */
static void scan_part(struct scanner *s, struct word *w) {
        const char c = *s->p++, next = *s->p;

        if (c == '\\' && next) {
                w->is_quoted = true;
                if (*s->p++ != '\n')
                        put(w, next);
        } else if (c == '$' && names_argument(s->p)) {
                s->use.needs = s->use.may_use = true;
                s->p++;
                put(w, '$');
        } else if (c == '$' && next == '{') {
                s->p++;
                scan_braces(s, w);
        } else if (c == '`' || (c == '$' && next == '(')) {
                s->p += c == '$';
                scan_commands(s, c == '`' ? '`' : ')');
                put(w, '$');
        } else {
                s->p += c == '$' && next == '$';
                put(w, c);
        }
}

static void scan_word(struct scanner *s, struct word *w, char closer) {
        while (*s->p && *s->p != closer && !strchr(WORD_ENDS, *s->p)) {
                const char quote = *s->p;

                if (quote != '\'' && quote != '"') {
                        s->use.has_braces |= quote == '{' && s->p[1] == '}';
                        scan_part(s, w);
                        continue;
                }
                w->is_quoted = true;
                for (s->p++; *s->p != quote;)
                        if (!*s->p) {
                                give_up(s);
                                return;
                        } else if (quote == '"')
                                scan_part(s, w);
                        else
                                put(w, *s->p++);
                s->p++;
        }
}

/* Begins at the first line of the document. */
static void scan_document(struct scanner *s) {
        const struct word end = s->delimiter;
        struct word body = {};

        s->delimiter.n = 0;
        while (*s->p) {
                s->p += strspn(s->p, "\t");
                if (strcspn(s->p, "\n") == end.n && strncmp(s->p, end.text, end.n) == 0) {
                        s->p += end.n;
                        break;
                }
                while (*s->p && *s->p != '\n')
                        if (end.is_quoted)
                                s->p++;
                        else
                                scan_part(s, &body);
                s->p += *s->p == '\n';
        }
}

/* The role of the next word of a command. */
enum place {
        PLACE_NAME,
        PLACE_SET,
        PLACE_SET_OPTION,
        PLACE_FOR,
        PLACE_OTHER,
};

static enum place note_name(struct scanner *s, const struct word *w) {
        if (is_among(w, "eval . source function"))
                s->may_set = s->use.may_use = true;
        s->use.may_use |= is_among(w, "getopts trap");
        if (is_among(w, "set for"))
                return w->text[0] == 's' ? PLACE_SET : PLACE_FOR;
        return is_among(w, "if then elif else while until do ! { command builtin time")
                       ? PLACE_NAME
                       : PLACE_OTHER;
}

/* Returns the place of the next word. */
static enum place note_word(struct scanner *s, const struct word *w, enum place place) {
        s->explains_braces |= is_among(w, "find xargs parallel fd echo printf jq");

        switch (place) {
        case PLACE_NAME:
                return is_assignment(w) ? PLACE_NAME : note_name(s, w);
        case PLACE_SET:
                s->may_set |= !w->text[0] || !strchr("-+", w->text[0]) || is_among(w, "- --");
                return strchr(w->text, 'o') ? PLACE_SET_OPTION : PLACE_SET;
        case PLACE_SET_OPTION:
                return PLACE_SET;
        case PLACE_FOR: /* without "in", the loop is over the arguments */
                s->use.may_use |= strncmp(s->p + strspn(s->p, " \t\n"), "in", 2) != 0;
                return PLACE_OTHER;
        default:
                return PLACE_OTHER;
        }
}

/* Scans up to and including @closer, which is NUL for the whole command. */
static void scan_commands(struct scanner *s, char closer) {
        enum place place = PLACE_NAME;

        if (++s->depth > DEPTH_MAX)
                give_up(s);
        while (*(s->p += strspn(s->p, " \t")) && *s->p != closer) {
                const char c = *s->p;
                struct word w = {};

                if (c == '#')
                        s->p += strcspn(s->p, "\n");
                else if (c == '\\' && s->p[1] == '\n')
                        s->p += 2;
                else if (c == '<' && s->p[1] == '<') {
                        s->p += 2 + strspn(s->p + 2, "- \t");
                        scan_word(s, &w, closer);
                        if (s->delimiter.n > 0 || w.n == 0 || w.n >= sizeof(w.text))
                                give_up(s);
                        s->delimiter = w;
                } else if (c == '<' || c == '>')
                        s->p += 1 + (s->p[1] == '&');
                else if (strchr(WORD_ENDS, c)) {
                        s->p++;
                        place = PLACE_NAME;
                        if (c == '(') {
                                s->may_set |= s->p[strspn(s->p, " \t")] == ')'; /* a function */
                                scan_commands(s, ')');
                        } else if (c == '\n' && s->delimiter.n > 0)
                                scan_document(s);
                } else {
                        scan_word(s, &w, closer);
                        /* The scanner gives up at a "case" in parentheses, because it would take
                         * the ")" of a pattern for the closing one. */
                        if (closer == ')' && place == PLACE_NAME && is_among(&w, "case"))
                                give_up(s);
                        place = note_word(s, &w, place);
                }
        }
        if (*s->p)
                s->p++;
        else if (closer)
                give_up(s);
        s->depth--;
}

struct argument_use argument_use_of(const char *command) {
        struct scanner s = { .p = command };

        scan_commands(&s, '\0');
        s.use.needs &= !s.may_set && !s.is_unclear; /* I1 */
        s.use.may_use |= s.is_unclear;
        s.use.has_braces &= !s.explains_braces && !s.use.may_use;
        return s.use;
}

/* ---- Files ---- */

struct simple_command {
        struct word name, operand; /* n is 0 if there is none */
        bool substitutes;          /* it may have a command substitution */
};

/* Also skips comments. */
static void skip_blanks(struct scanner *s, const char *blanks) {
        while (*(s->p += strspn(s->p, blanks)) == '#')
                s->p += strcspn(s->p, "\n");
}

/* Whether one of @characters occurs between @begin and the scanner's position. */
static bool has_passed(const struct scanner *s, const char *begin, const char *characters) {
        return strcspn(begin, characters) < (size_t) (s->p - begin);
}

static void note_simple_word(struct simple_command *c, const struct word *w) {
        if (c->name.n == 0 && !is_assignment(w) && !is_among(w, "exec command time {"))
                c->name = *w;
        else if (c->name.n > 0 && c->operand.n == 0 && w->text[0] != '-')
                c->operand = *w;
}

/* Scans up to the operator that ends a simple command. */
static struct simple_command scan_simple(struct scanner *s) {
        struct simple_command c = {};
        bool is_target = false; /* the next word belongs to a redirection */

        skip_blanks(s, " \t\n");
        while (*s->p && !strchr("\n;&|()", *s->p)) {
                const char *begin = s->p;
                struct word w = {};

                if (begin[0] == '\\' && begin[1] == '\n')
                        s->p += 2;
                else if (begin[0] == '<' && begin[1] == '<')
                        give_up(s);
                else if (begin[0] == '<' || begin[0] == '>') {
                        s->p += 1 + (begin[1] == '&' || begin[1] == '|');
                        is_target = true;
                } else {
                        const char after_digits = begin[strspn(begin, "0123456789")];

                        scan_word(s, &w, '\0');
                        c.substitutes |= has_passed(s, begin, "`(");
                        w.is_literal = w.n < sizeof(w.text) && !c.substitutes &&
                                       !has_passed(s, begin, "$\\*?[{~");
                        if (!is_target && after_digits != '<' && after_digits != '>')
                                note_simple_word(&c, &w);
                        is_target = false;
                }
                skip_blanks(s, " \t");
        }
        return c;
}

/* Whether the command can neither create a program nor change the directory. */
static bool only_prepares(const struct simple_command *c) {
        return !c->substitutes && (c->name.n == 0 || is_among(&c->name, "set read export umask"));
}

/* A path such as /dev/stdin names another file for the worker than for its command. */
static bool is_path(const struct word *w, const char *marks) {
        return w->is_literal && strpbrk(w->text, marks) && strncmp(w->text, "/dev/", 5) != 0 &&
               strncmp(w->text, "/proc/", 6) != 0;
}

static void add_program(struct command_files *f, const struct word *w) {
        if (is_path(w, "/") && f->n_programs < COMMAND_PROGRAMS_MAX)
                memcpy(f->programs[f->n_programs++], w->text, sizeof(w->text));
}

struct command_files command_files_of(const char *command) {
        struct scanner s = { .p = command };
        struct command_files f = {};
        struct simple_command c;
        bool is_piped = false;

        for (;;) {
                c = scan_simple(&s);
                if (s.is_unclear || *s.p == '(' || *s.p == ')' ||
                    is_among(&c.name, "if while until case function ! [["))
                        return f; /* I2 */
                if (s.p[0] == '|' && s.p[1] != '|') {
                        add_program(&f, &c.name);
                        is_piped = true;
                } else if (is_piped || !only_prepares(&c))
                        break;
                else if (s.p[0] == '&' && s.p[1] == '&')
                        s.p++;
                else if (s.p[0] != ';' && s.p[0] != '\n')
                        break;
                s.p++;
        }
        skip_blanks(&s, " \t\n;");
        f.is_last = !*s.p;
        if (!f.is_last && !strstr(s.p, "||")) /* with ||, the command may handle the failure */
                add_program(&f, &c.name);
        if (f.is_last && !is_piped && is_path(&c.operand, "./"))
                memcpy(f.script, c.operand.text, sizeof(f.script));
        return f;
}
