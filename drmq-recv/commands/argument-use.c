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
                char text[32]; /* the start of its literal characters, without quotes */
                size_t n;      /* of those, and of its expansions */
                bool is_quoted;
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
        const size_t n_name = strspn(w->text, NAME_CHARACTERS);
        const bool assigns = n_name > 0 && w->text[n_name] == '=';

        s->explains_braces |= is_among(w, "find xargs parallel fd echo printf jq");

        switch (place) {
        case PLACE_NAME:
                return assigns ? PLACE_NAME : note_name(s, w);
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
