/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqctl/shell/shell-commands.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/exit-code.h"
#include "cli/where.h"

#define BLANKS " \t"
#define WORDS_MAX 1000u
#define OFFSETS_MAX HELD_MAX
#define POLL_USEC (5 * USEC_PER_SEC)

enum word_kind {
        WORD_NONE,
        WORD_TOPIC,
        WORD_TOPICS_IN_GROUP, /* TOPIC... in GROUP */
        WORD_MODE,
        WORD_SWITCH,
        WORD_COMMAND,
};

struct command {
        const char *name, *arguments;
        const char *help; /* NULL: another name of the one before */
        unsigned n_min, n_max;
        enum word_kind words;
        int (*run)(struct shell *s, char **words, size_t n);
};

static const struct command *command_find(const char *name);
static int help(struct shell *s, char **words, size_t n);

/* ---- Commands ---- */

/* Taken apart by command_run(): the second is all the rest, and n its length. */
static int send_message(struct shell *s, char **words, size_t n) {
        if (!topic_name_is_valid(words[0])) {
                log_error("'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, words[0]);
                return EXIT_USAGE;
        }
        return shell_send(s, words[0], words[1], n);
}

static int subscribe(struct shell *s, char **words, size_t n) {
        if (n >= 3 && streq(words[n - 2], "in"))
                return shell_subscribe(s, words, n - 2, words[n - 1]);
        return shell_subscribe(s, words, n, /* group= */ NULL);
}

static int unsubscribe(struct shell *s, char **words, size_t n) {
        return shell_unsubscribe(s, words, n);
}

static int poll_some(struct shell *s, char **words, size_t n) {
        uint64_t n_messages = 1;
        usec_t timeout = POLL_USEC;

        for (size_t i = 0; i < n; i++)
                if ((i > 0 || parse_uint64_range(words[i], 1, UINT32_MAX, &n_messages) < 0) &&
                    (i + 1 < n || parse_duration(words[i], &timeout) < 0)) {
                        log_error("Unexpected argument '%s': poll takes a message count, then a "
                                  "time such as 5s",
                                  words[i]);
                        return EXIT_USAGE;
                }
        return shell_poll(s, (size_t) n_messages, timeout);
}

static int stream(struct shell *s, char **words, size_t n) {
        (void) words;
        (void) n;
        return shell_poll(s, SIZE_MAX, USEC_INFINITY);
}

static int parse_offset(const char *word, uint64_t *ret) {
        if (parse_uint64_range(word, 0, INT64_MAX, ret) >= 0)
                return 0;
        log_error("'%s' is not an offset", word);
        return EXIT_USAGE;
}

static int commit(struct shell *s, char **words, size_t n) {
        struct place p;
        uint64_t offset;
        int r;

        if (n == 0)
                return shell_commit(s);
        if (n == 1) {
                log_error("'commit' needs an offset after the topic");
                return EXIT_USAGE;
        }
        r = place_parse(words[0], &p);
        if (r == 0)
                r = parse_offset(words[1], &offset);
        return r == 0 ? shell_commit_offset(s, p, offset) : r;
}

/* [TOPIC[/PARTITION]] [OFFSET]... */
static int
settle(struct shell *s, enum drmq_outcome outcome, char **words, size_t n, usec_t delay_usec) {
        _cleanup_(mem_freep) uint64_t *offsets = new (uint64_t, n + 1);
        struct place p = { .partition = DRMQ_PARTITION_ANY };
        size_t i = 0;
        int r;

        if (!offsets)
                return log_oom();
        if (n > 0 && parse_uint64(words[0], &offsets[0]) < 0) {
                r = place_parse(words[i++], &p);
                if (r != 0)
                        return r;
        }
        for (size_t k = i; k < n; k++) {
                r = parse_offset(words[k], &offsets[k - i]);
                if (r != 0)
                        return r;
        }
        return shell_settle(s, outcome, p, offsets, n - i, delay_usec);
}

static int ack(struct shell *s, char **words, size_t n) {
        return settle(s, DRMQ_OUTCOME_ACK, words, n, 0);
}

static int nack(struct shell *s, char **words, size_t n) {
        usec_t delay = 0;
        uint64_t offset;

        if (n > 0 && parse_uint64(words[n - 1], &offset) < 0 &&
            parse_duration(words[n - 1], &delay) >= 0)
                n--;
        return settle(s, DRMQ_OUTCOME_NACK, words, n, delay);
}

static int seek(struct shell *s, char **words, size_t n) {
        enum drmq_from from;
        struct place p;
        int64_t value;
        int r;

        (void) n;
        r = place_parse(words[0], &p);
        if (r != 0)
                return r;
        if (where_parse(words[1], &from, &value) < 0) {
                log_error("'%s' is not one of: " WHERE_FORMS, words[1]);
                return EXIT_USAGE;
        }
        return shell_seek(s, p, from, value);
}

static int mode(struct shell *s, char **words, size_t n) {
        const bool is_single = streq(words[0], "single");

        (void) n;
        if (!is_single && !streq(words[0], "group")) {
                log_error("'%s' is neither group nor single", words[0]);
                return EXIT_USAGE;
        }
        return shell_set_single(s, is_single);
}

static int autocommit(struct shell *s, char **words, size_t n) {
        (void) n;
        if (parse_bool(words[0], &s->auto_commit) >= 0)
                return 0;
        log_error("'%s' is neither on nor off", words[0]);
        return EXIT_USAGE;
}

static int status(struct shell *s, char **words, size_t n) {
        (void) words;
        (void) n;
        return shell_show(s);
}

static int quit(struct shell *s, char **words, size_t n) {
        (void) s;
        (void) words;
        (void) n;
        return SHELL_QUIT;
}

static const struct command commands[] = {
        { "send",
          "TOPIC MESSAGE",
          "send the rest of the line",
          1,
          UINT32_MAX,
          WORD_TOPIC,
          send_message },
        { "subscribe",
          "TOPIC... [in GROUP]",
          "read topics, standalone or in a group",
          1,
          WORDS_MAX,
          WORD_TOPICS_IN_GROUP,
          subscribe },
        { "unsubscribe",
          "[TOPIC...]",
          "stop reading these topics, or all topics",
          0,
          WORDS_MAX,
          WORD_TOPIC,
          unsubscribe },
        { "poll",
          "[N] [TIME]",
          "print N messages (1); wait up to TIME (5s)",
          0,
          2,
          WORD_NONE,
          poll_some },
        { "stream", "", "print messages as they arrive, until Ctrl-C", 0, 0, WORD_NONE, stream },
        { "commit",
          "[TOPIC[/PARTITION] OFFSET]",
          "commit all printed messages, or commit OFFSET",
          0,
          2,
          WORD_TOPIC,
          commit },
        { "ack",
          "[TOPIC[/PARTITION]] [OFFSET...]",
          "acknowledge held messages",
          0,
          OFFSETS_MAX,
          WORD_TOPIC,
          ack },
        { "nack",
          "[TOPIC[/PARTITION]] [OFFSET...] [TIME]",
          "fail held messages; redeliver after TIME",
          0,
          OFFSETS_MAX,
          WORD_TOPIC,
          nack },
        { "seek",
          "TOPIC[/PARTITION] WHERE",
          "go to beginning, end, an offset, -N or a time",
          2,
          2,
          WORD_TOPIC,
          seek },
        { "mode",
          "group|single",
          "read as a group member or standalone consumer",
          1,
          1,
          WORD_MODE,
          mode },
        { "autocommit",
          "on|off",
          "commit messages as soon as they are printed",
          1,
          1,
          WORD_SWITCH,
          autocommit },
        { "status", "", "show subscriptions, offsets and lag", 0, 0, WORD_NONE, status },
        { "help", "[COMMAND]", "show all commands, or one", 0, 1, WORD_COMMAND, help },
        { "quit", "", "exit the shell", 0, 0, WORD_NONE, quit },
        { "exit", "", NULL, 0, 0, WORD_NONE, quit },
};

static const struct command *command_find(const char *name) {
        for (size_t i = 0; i < ELEMENTSOF(commands); i++)
                if (streq(commands[i].name, name))
                        return &commands[i];
        return NULL;
}

static int help(struct shell *s, char **words, size_t n) {
        const struct command *only = n > 0 ? command_find(words[0]) : NULL;

        (void) s;
        if (n > 0 && !only) {
                log_error("There is no command '%s'", words[0]);
                return EXIT_USAGE;
        }
        for (size_t i = 0; i < ELEMENTSOF(commands); i++) {
                const struct command *c = &commands[i];
                int width;

                if (!c->help || (only && c != only))
                        continue;
                width = fprintf(stderr, "%s %s", c->name, c->arguments);
                if (width > 32)
                        (void) fprintf(stderr, "\n%*s", 34, "");
                else
                        (void) fprintf(stderr, "%*s", 34 - width, "");
                (void) fprintf(stderr, "%s\n", c->help);
        }
        return 0;
}

/* ---- Lines ---- */

/* Cuts a word off the front. NULL: there is none. */
static char *next_word(char **p) {
        char *word = *p + strspn(*p, BLANKS), *end = word + strcspn(word, BLANKS);

        *p = end + (*end != '\0');
        *end = '\0';
        return *word ? word : NULL;
}

static int run_words(struct shell *s, const struct command *c, char *rest) {
        _cleanup_(mem_freep) char **words = NULL;
        size_t n = 0, n_allocated = 0;

        for (char *word; (word = next_word(&rest));) {
                if (n == c->n_max) {
                        log_error("'%s': unexpected argument '%.249s'", c->name, word);
                        return EXIT_USAGE;
                }
                if (!grow(words, n_allocated, n + 1))
                        return log_oom();
                words[n++] = word;
        }
        if (n < c->n_min) {
                log_error("'%s' needs %s", c->name, c->arguments);
                return EXIT_USAGE;
        }
        return c->run(s, words, n);
}

int command_run(struct shell *s, char *line, size_t n) {
        const char *end = line + n;
        char *rest = line, *name = next_word(&rest), *words[2];
        const struct command *c;

        assert(s);

        if (!name || *name == '#')
                return 0;
        c = command_find(name);
        if (!c) {
                log_error("Unknown command '%.249s'; 'help' lists the commands", name);
                return EXIT_USAGE;
        }
        if (c->run != send_message)
                return run_words(s, c, rest);

        words[0] = next_word(&rest);
        if (!words[0] || rest == end) {
                log_error("'%s' needs %s", c->name, c->arguments);
                return EXIT_USAGE;
        }
        words[1] = rest;
        return c->run(s, words, (size_t) (end - rest));
}

/* ---- Completion ---- */

void candidates_done(struct candidates *c) {
        for (size_t i = 0; i < c->n; i++)
                mem_free(c->items[i]);
        mem_free(c->items);
        *c = (struct candidates){};
}

static int offer(struct candidates *c, const char *word, const char *begin, size_t n_begin) {
        char *copy;

        if (strncmp(word, begin, n_begin) != 0 ||
            (c->n > 0 && streq(c->items[c->n - 1], word))) /* lists are in order */
                return 0;
        copy = mem_strdup(word);
        if (!copy || !grow(c->items, c->n_allocated, c->n + 1)) {
                mem_free(copy);
                return -ENOMEM;
        }
        c->items[c->n++] = copy;
        return 0;
}

static int offer_topics(struct shell *s, struct candidates *c, const char *begin, size_t n_begin) {
        const struct drmq_topic_info *infos;
        size_t n;
        int r;

        r = drmq_topics_list(s->client, &infos, &n);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = offer(c, infos[i].name, begin, n_begin);
        return r;
}

/* Those that read as the shell does: alone, or sharing. */
static int offer_groups(struct shell *s, struct candidates *c, const char *begin, size_t n_begin) {
        const struct drmq_group_position *positions;
        const struct drmq_group_info *infos;
        size_t n;
        int r;

        if (s->is_single) {
                r = drmq_group_positions(s->client, /* group= */ NULL, &positions, &n);
                for (size_t i = 0; i < n && r >= 0; i++)
                        r = offer(c, positions[i].group, begin, n_begin);
                return r;
        }
        r = drmq_groups(s->client, /* group= */ NULL, /* with_members= */ false, &infos, &n);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = offer(c, infos[i].group, begin, n_begin);
        return r;
}

static int offer_commands(struct candidates *c, const char *begin, size_t n_begin) {
        int r = 0;

        for (size_t i = 0; i < ELEMENTSOF(commands) && r >= 0; i++)
                r = offer(c, commands[i].name, begin, n_begin);
        return r;
}

static int
offer_two(struct candidates *c, const char *a, const char *b, const char *begin, size_t n_begin) {
        int r;

        r = offer(c, a, begin, n_begin);
        return r < 0 ? r : offer(c, b, begin, n_begin);
}

/* @place: so many words are before it, the command among them; @before: the last of them. */
static int offer_words(struct shell *s,
                       enum word_kind kind,
                       size_t place,
                       const char *before,
                       struct candidates *c,
                       const char *begin,
                       size_t n_begin) {
        int r;

        switch (kind) {
        case WORD_TOPIC:
                return place == 1 ? offer_topics(s, c, begin, n_begin) : 0;
        case WORD_TOPICS_IN_GROUP:
                if (place > 2 && streq(before, "in"))
                        return offer_groups(s, c, begin, n_begin);
                r = offer_topics(s, c, begin, n_begin);
                return r >= 0 && place > 1 ? offer(c, "in", begin, n_begin) : r;
        case WORD_MODE:
                return place == 1 ? offer_two(c, "group", "single", begin, n_begin) : 0;
        case WORD_SWITCH:
                return place == 1 ? offer_two(c, "off", "on", begin, n_begin) : 0;
        case WORD_COMMAND:
                return place == 1 ? offer_commands(c, begin, n_begin) : 0;
        case WORD_NONE:
                return 0;
        }
        return 0;
}

int command_complete(struct shell *s, const char *line, size_t n, struct candidates *ret) {
        _cleanup_(mem_freep) char *copy = mem_strndup(line, n);
        const struct command *c = NULL;
        char *rest = copy, *before = NULL;
        size_t n_begin = 0, place = 0;
        const char *begin;
        int r;

        assert(s);
        assert(ret);

        if (!copy)
                return -ENOMEM;
        while (n_begin < n && !strchr(BLANKS, line[n - n_begin - 1]))
                n_begin++;
        begin = line + n - n_begin;
        copy[n - n_begin] = '\0';
        for (char *word; (word = next_word(&rest)); place++) {
                if (place == 0)
                        c = command_find(word);
                before = word;
        }

        if (place == 0)
                return offer_commands(ret, begin, n_begin);
        if (!c)
                return 0;
        r = offer_words(s, c->words, place, before, ret, begin, n_begin);
        if (r < 0)
                candidates_done(ret);
        return r;
}
