/* SPDX-License-Identifier: Apache-2.0 */
/* Compiles a pattern to a nondeterministic automaton, and runs all of its paths in step. */
#include "kafka/pattern.h"

#include <string.h>

#include "base/text/hex.h"

#define DEPTH_MAX 64u
#define COUNT_MAX 1000 /* as in RE2 */
#define NOT_ASCII 128u
#define WORD "09AZaz__"

enum { OP_CHARACTER, OP_POSITION, OP_JUMP, OP_SPLIT };
enum { AT_START = 1, AT_END = 2, AT_BOUNDARY = 4, AT_NO_BOUNDARY = 8 };

/* Each has its escape letter or its POSIX name, and the first and last character of each range. */
static const char *const classes[][2] = {
        { "d", "09" },
        { "s", "\t\r  " },
        { "w", WORD },
        { "alnum:]", "09AZaz" },
        { "alpha:]", "AZaz" },
        { "ascii:]", "\1\177" },
        { "blank:]", "\t\t  " },
        { "cntrl:]", "\1\37" },
        { "digit:]", "09" },
        { "graph:]", "!~" },
        { "lower:]", "az" },
        { "print:]", " ~" },
        { "punct:]", "!/:@[`{~" },
        { "space:]", "\t\r  " },
        { "upper:]", "AZ" },
        { "word:]", WORD },
        { "xdigit:]", "09AFaf" },
};

struct parser {
        struct pattern *out;
        const char *at;
        const char *error;
        unsigned depth;
        bool ignores_case;
        bool is_quoting; /* after \Q */
};

static bool in_ranges(const char *ranges, unsigned c) {
        for (; *ranges; ranges += 2)
                if (c >= (uint8_t) ranges[0] && c <= (uint8_t) ranges[1])
                        return true;
        return false;
}

/* ---- Compilation ---- */

static void fail(struct parser *s, const char *error) {
        s->error = s->error ?: error;
        s->at = "";
}

static bool skip(struct parser *s, const char *text) {
        if (strncmp(s->at, text, strlen(text)) != 0)
                return false;
        s->at += strlen(text);
        return true;
}

static void insert(struct parser *s, size_t at, const struct pattern_instruction *from, size_t n) {
        struct pattern *p = s->out;

        if (p->n + n > PATTERN_INSTRUCTIONS_MAX)
                fail(s, "it is too large with its repetitions written out");
        if (s->error)
                return;
        memmove(p->program + at + n, p->program + at, (p->n - at) * sizeof(*from));
        memcpy(p->program + at, from, n * sizeof(*from));
        p->n += n;
}

static void insert_jump(struct parser *s, size_t at, uint8_t op, int jump) {
        insert(s, at, &(struct pattern_instruction){ .op = op, .jump = (int16_t) jump }, 1);
}

static void
add_range(const struct parser *s, uint64_t set[static 2], unsigned first, unsigned last) {
        for (unsigned c = first; c <= last && c < NOT_ASCII; c++) {
                const unsigned other = s->ignores_case && in_ranges("AZaz", c) ? c ^ 0x20 : c;

                set[c / 64] |= UINT64_C(1) << c % 64;
                set[other / 64] |= UINT64_C(1) << other % 64;
        }
}

static void
add_class(const struct parser *s, uint64_t set[static 2], const char *ranges, bool is_negated) {
        uint64_t own[2] = {};

        for (; *ranges; ranges += 2)
                add_range(s, own, (uint8_t) ranges[0], (uint8_t) ranges[1]);
        for (size_t i = 0; i < 2; i++)
                set[i] |= is_negated ? ~own[i] : own[i];
}

/* Reads \d, \s, \w or their negations, if one is next. */
static bool read_escaped_class(struct parser *s, uint64_t set[static 2]) {
        for (size_t i = 0; s->at[0] == '\\' && !classes[i][0][1]; i++)
                if ((s->at[1] | 0x20) == classes[i][0][0]) {
                        add_class(s, set, classes[i][1], s->at[1] != classes[i][0][0]);
                        s->at += 2;
                        return true;
                }
        return false;
}

static bool read_posix_class(struct parser *s, uint64_t set[static 2]) {
        bool is_negated;

        if (!strstr(s->at, ":]") || !skip(s, "[:"))
                return false;
        is_negated = skip(s, "^");
        for (size_t i = 0; i < ELEMENTSOF(classes); i++)
                if (classes[i][0][1] && skip(s, classes[i][0])) {
                        add_class(s, set, classes[i][1], is_negated);
                        return true;
                }
        fail(s, "a character class has an unknown name");
        return true;
}

static unsigned read_literal(struct parser *s) {
        const unsigned c = (uint8_t) *s->at;

        if (c == 0)
                fail(s, "it ends within an escape or a character class");
        else
                s->at++;
        while (c >= NOT_ASCII && (*s->at & 0xc0) == 0x80)
                s->at++;
        return MIN(c, NOT_ASCII);
}

static unsigned read_character(struct parser *s) {
        static const char controls[] = "abtnvfr"; /* from 7 on */
        unsigned c;

        if (!skip(s, "\\"))
                return read_literal(s);
        c = read_literal(s);
        if (c == 'x' && hex_number(s->at, 2) >= 0) {
                c = (unsigned) hex_number(s->at, 2);
                s->at += 2;
                return MIN(c, NOT_ASCII);
        }
        if (!in_ranges("09AZaz", c))
                return c;
        if (c != 'b' && strchr(controls, (int) c))
                return 7 + (unsigned) (strchr(controls, (int) c) - controls);
        fail(s, "it has an escape that is not supported, such as a back reference or \\p");
        return 0;
}

static void read_brackets(struct parser *s, uint64_t set[static 2]) {
        const bool is_negated = skip(s, "^");

        do {
                unsigned first, last;

                if (read_escaped_class(s, set) || read_posix_class(s, set))
                        continue;
                first = last = read_character(s);
                if (s->at[0] == '-' && s->at[1] != ']' && skip(s, "-"))
                        last = read_character(s);
                if (last < first)
                        fail(s, "a range of characters is reversed");
                add_range(s, set, first, last);
        } while (!s->error && !skip(s, "]"));
        for (size_t i = 0; is_negated && i < 2; i++)
                set[i] = ~set[i];
}

/* Returns -1 if no number is next. */
static int read_count(struct parser *s) {
        const size_t n = strspn(s->at, "0123456789");
        int count = 0;

        if (n == 0 || (n > 1 && s->at[0] == '0'))
                return -1;
        for (size_t i = 0; i < n; i++, s->at++)
                count = MIN(count * 10 + (*s->at - '0'), COUNT_MAX + 1);
        return count;
}

/* Reads a repetition if one is next. A maximum of -1 means that there is none. */
static bool read_repetition(struct parser *s, int *ret_min, int *ret_max) {
        const char *start = s->at;

        *ret_min = *start == '+';
        *ret_max = *start == '?' ? 1 : -1;
        if (skip(s, "*") || skip(s, "+") || skip(s, "?"))
                return true;
        if (!skip(s, "{"))
                return false;
        *ret_min = read_count(s);
        *ret_max = skip(s, ",") ? read_count(s) : *ret_min;
        if (*ret_min < 0 || !skip(s, "}")) {
                s->at = start; /* the brace is a literal */
                return false;
        }
        if (MAX(*ret_min, *ret_max) > COUNT_MAX || (*ret_max >= 0 && *ret_max < *ret_min))
                fail(s, "the counts of a repetition are reversed or above 1000");
        return true;
}

/* Repeats the instructions from @start on. They are their own first copy. */
static void repeat(struct parser *s, size_t start, int min, int max) {
        struct pattern *p = s->out;
        const int n = (int) (p->n - start);

        if (max == 0) {
                p->n = start;
                return;
        }
        if (min == 0)
                insert_jump(s, start++, OP_SPLIT, n + 1 + (max < 0));
        for (int i = 1; i < MAX(min, max); i++) {
                if (i >= min)
                        insert_jump(s, p->n, OP_SPLIT, n + 1);
                insert(s, p->n, p->program + start, (size_t) n);
        }
        if (max < 0)
                insert_jump(s, p->n, OP_SPLIT, -n);
}

/* Reads what follows "(?". Returns false if it only sets flags for the rest of the current group. */
static bool read_group_head(struct parser *s) {
        bool is_set = true, has_flag = false;

        if (skip(s, "P<") || skip(s, "<")) {
                const char *name = s->at;

                while (in_ranges(WORD, (uint8_t) *s->at))
                        s->at++;
                if (s->at > name && skip(s, ">"))
                        return true;
                s->at = "";
        }
        for (; *s->at && strchr(is_set ? "imsU-" : "imsU", *s->at); s->at++) {
                /* The other flags concern line ends and submatches. */
                s->ignores_case = *s->at == 'i' ? is_set : s->ignores_case;
                has_flag = *s->at != '-';
                is_set = is_set && has_flag;
        }
        if ((!is_set && !has_flag) || (*s->at != ':' && *s->at != ')'))
                fail(s, "it has a kind of group that is not supported, such as a lookahead");
        return !s->error && *s->at++ == ':';
}

static void read_alternatives(struct parser *s);

/* Returns false if there is nothing that could be repeated. */
static bool read_group(struct parser *s) {
        const bool ignores_case = s->ignores_case;

        if (skip(s, "?") && !read_group_head(s))
                return false;
        if (++s->depth > DEPTH_MAX)
                fail(s, "its groups are nested more than 64 deep");
        read_alternatives(s);
        if (!skip(s, ")"))
                fail(s, "a parenthesis is not closed");
        s->depth--;
        s->ignores_case = ignores_case;
        return true;
}

static unsigned read_position(struct parser *s) {
        if (skip(s, "^") || skip(s, "\\A"))
                return AT_START;
        if (skip(s, "$") || skip(s, "\\z"))
                return AT_END;
        if (skip(s, "\\b"))
                return AT_BOUNDARY;
        return skip(s, "\\B") ? AT_NO_BOUNDARY : 0;
}

/* Returns false if there is nothing that could be repeated. */
static bool read_atom(struct parser *s) {
        struct pattern_instruction in = { .op = OP_CHARACTER };

        if (s->is_quoting) {
                const unsigned c = read_literal(s);

                add_range(s, in.set, c, c);
                s->is_quoting = !skip(s, "\\E");
        } else if (skip(s, "\\Q")) {
                s->is_quoting = !skip(s, "\\E");
                return false;
        } else if (skip(s, "("))
                return read_group(s);
        else if (skip(s, "["))
                read_brackets(s, in.set);
        else if (skip(s, "."))
                add_class(s, in.set, "", /* is_negated= */ true);
        else if ((in.set[0] = read_position(s)) != 0)
                in.op = OP_POSITION;
        else if (!read_escaped_class(s, in.set)) {
                const unsigned c = read_character(s);

                add_range(s, in.set, c, c);
        }
        insert(s, s->out->n, &in, 1);
        return true;
}

static void read_sequence(struct parser *s) {
        bool may_repeat = false;
        size_t start = 0;
        int min, max;

        while (*s->at && (s->is_quoting || !strchr("|)", *s->at))) {
                if (s->is_quoting || !read_repetition(s, &min, &max)) {
                        start = s->out->n;
                        may_repeat = read_atom(s);
                        continue;
                }
                if (!may_repeat)
                        fail(s, "a repetition has nothing to repeat");
                (void) skip(s, "?"); /* being lazy does not change what matches */
                repeat(s, start, min, max);
                may_repeat = false;
        }
}

static void read_alternatives(struct parser *s) {
        struct pattern *p = s->out;
        const size_t start = p->n;

        read_sequence(s);
        while (skip(s, "|")) {
                const size_t middle = p->n;

                read_sequence(s);
                insert_jump(s, middle, OP_JUMP, (int) (p->n - middle) + 1);
                insert_jump(s, start, OP_SPLIT, (int) (middle - start) + 2);
        }
}

const char *pattern_compile(struct pattern *p, const char *text) {
        struct parser s = { .out = p, .at = text };

        p->n = p->n_steps = p->visit = 0;
        if (strlen(text) > PATTERN_BYTES_MAX)
                return "it is longer than 1024 bytes";
        read_alternatives(&s);
        if (*s.at)
                fail(&s, "a parenthesis is not opened");
        return s.error;
}

/* ---- Matching ---- */

/* The instructions that are still to be visited at one position. Each first visit adds at most
 * one more than it takes. */
struct stack {
        uint16_t items[2 * PATTERN_INSTRUCTIONS_MAX + 1];
        size_t n;
};

static unsigned position_of(const char *name, const char *at) {
        const bool after_word = at > name && in_ranges(WORD, (uint8_t) at[-1]);

        return (at == name ? AT_START : 0) | (*at ? 0 : AT_END) |
               (after_word != in_ranges(WORD, (uint8_t) *at) ? AT_BOUNDARY : AT_NO_BOUNDARY);
}

/* Empties @now, and adds to @next what follows the character @c. Returns whether a path has
 * reached the end of the program before that character. */
static bool
advance(struct pattern *p, struct stack *now, struct stack *next, unsigned position, unsigned c) {
        bool is_at_end = false;

        for (p->visit++; now->n > 0; p->n_steps++) {
                const uint16_t i = now->items[--now->n];
                struct pattern_instruction *in = p->program + i;

                is_at_end |= i == p->n;
                if (i == p->n || in->visit == p->visit)
                        continue;
                in->visit = p->visit;
                if (in->op == OP_CHARACTER && c < NOT_ASCII && in->set[c / 64] >> c % 64 & 1)
                        next->items[next->n++] = i + 1;
                if (in->op == OP_SPLIT || (in->op == OP_POSITION && in->set[0] & position))
                        now->items[now->n++] = i + 1;
                if (in->op == OP_SPLIT || in->op == OP_JUMP)
                        now->items[now->n++] = (uint16_t) (i + in->jump);
        }
        return is_at_end;
}

bool pattern_matches(struct pattern *p, const char *name) {
        struct stack stacks[2];

        stacks[0].items[0] = 0;
        stacks[0].n = 1;
        stacks[1].n = 0;
        for (size_t i = 0; stacks[i % 2].n > 0; i++) {
                const bool is_at_end = advance(p,
                                               stacks + i % 2,
                                               stacks + (i + 1) % 2,
                                               position_of(name, name + i),
                                               (uint8_t) name[i]);

                if (!name[i])
                        return is_at_end;
        }
        return false;
}
