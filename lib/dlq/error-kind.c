/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/error-kind.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/macro.h"
#include "dlq/job-text.h"

#define DIGITS "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define SEPARATORS " \t\r,;=()[]{}<>"
#define QUOTES "'\"`"
/* Brokers store no more of an error. */
#define TEXT_MAX 1024u
/* A word of this many letters from a to f is taken for a number. */
#define HEX_LETTERS_MIN 6u

#define FNV_BASIS UINT64_C(0xcbf29ce484222325)
#define FNV_PRIME UINT64_C(0x100000001b3)

static void hash_add(uint64_t *hash, const char *p, size_t n) {
        for (size_t i = 0; i < n; i++)
                *hash = (*hash ^ (uint8_t) p[i]) * FNV_PRIME;
}

static bool has_prefix(const char *text, const char *prefix) {
        return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* ---- The message ---- */

/* Whether the word is a number, an id, an address, a host name or a path. */
static bool varies(const char *word, const char *previous) {
        const size_t n = strlen(word);

        if (strpbrk(word, "@/"))
                return true;
        if (strstr(word, "Error") || strstr(word, "Exception"))
                return false;
        if (n == 3 && (strcasecmp(previous, "HTTP") == 0 || strcasecmp(previous, "status") == 0 ||
                       strcasecmp(previous, "code") == 0 || strcasecmp(previous, "error") == 0))
                return false;
        return strpbrk(word, DIGITS ".:") ||
               (n >= HEX_LETTERS_MIN && strspn(word, "abcdefABCDEF-") == n);
}

/* Adds the words that are neither quoted nor variable. It overwrites @p. */
static void hash_message(uint64_t *hash, char *p) {
        const char *previous = "";
        /* In JSON, the message itself is quoted. */
        const char *separators = strstr(p, "\":") ? SEPARATORS QUOTES : SEPARATORS;

        for (p += strspn(p, separators); *p; p += strspn(p, separators)) {
                char *word = p, *closing = strchr(QUOTES, *p) ? strchr(p + 1, *p) : NULL;
                size_t n = strcspn(p, separators);

                if (closing && previous[0]) {
                        p = closing + 1;
                        continue;
                }
                p += n + (p[n] != '\0');
                while (n > 0 && strchr(".:", word[n - 1]))
                        n--;
                word[n] = '\0';
                if (!varies(word, previous))
                        hash_add(hash, word, n);
                else if (!strpbrk(word, "@/")) /* some languages put no spaces around a number */
                        for (size_t i = 0; i < n; i++)
                                hash_add(hash, word + i, (uint8_t) word[i] >= 0x80);
                previous = n > 0 ? word : previous;
        }
}

/* Adds the host names and IPv4 addresses in @p, also those in quotes and URLs. */
static void hash_hosts(uint64_t *hash, const char *p) {
        static const char characters[] = LETTERS DIGITS ".:-";

        for (const char *start = p; *p;) {
                size_t n = strspn(p, characters), n_dots = 0;
                const char *word = p;

                p += MAX(n, (size_t) 1);
                if (*p == '@' || (word > start && word[-1] == '@') ||
                    (word > start + 1 && word[-1] == '/' && word[-2] != '/'))
                        continue; /* a part of a mail address or a path */
                while (n > 0 && strchr(".:", word[n - 1]))
                        n--;
                for (size_t i = 0; i < n; i++)
                        n_dots += word[i] == '.';
                if (n_dots == 3 ||
                    (strspn(word, LETTERS) > 0 && (n_dots > 0 || memchr(word, ':', n))))
                        hash_add(hash, word, n);
        }
}

/* ---- The place ---- */

/* DRMQ's libraries keep the absolute path only in the application's frames. */
static bool is_application(const char *frame) {
        return (frame[0] == '/' || strstr(frame, "(/") || strstr(frame, " /") ||
                strstr(frame, "file:/") || has_prefix(frame, "File \"")) &&
               !strstr(frame, "-packages/") && !strstr(frame, "/lib/python") &&
               !strstr(frame, "/node_modules/") && !strstr(frame, "\"<");
}

/* Returns the innermost frame of the application, or else the innermost one, or NULL. Python prints its frames before
 * the error's @line, outermost first; others print them after it, innermost first. Each line of @text ends with NUL. */
static const char *find_place(const char *text, const char *end, const char *line) {
        const char *best = NULL, *p;

        for (p = text; p < line; p += strlen(p) + 1)
                if (*p != ' ')
                        best = NULL;
                else if (has_prefix(p, "  File \"") &&
                         (!best || is_application(p + 2) || !is_application(best)))
                        best = p + 2;
        for (p += strlen(p) + 1; p < end; p += strlen(p) + 1) {
                const char *frame = p + strspn(p, " \t");

                if (frame == p && best)
                        break; /* the frames of a cause follow */
                if (frame == p || !has_prefix(frame, "at ") || !strchr(frame, ':'))
                        continue;
                frame += strlen("at ");
                if (!best || (is_application(frame) && !is_application(best)))
                        best = frame;
        }
        return best;
}

/* Directories are left out, because they differ between machines and deployments. */
static void hash_place(uint64_t *hash, const char *place) {
        const char *file = strrchr(place, '/') ?: "";

        hash_add(hash, place, strcspn(place, "/"));
        hash_add(hash, file, strlen(file));
}

static void format_id(uint64_t hash, char id[static ERROR_KIND_DIGITS + 1]) {
        (void) snprintf(id, ERROR_KIND_DIGITS + 1, "%012" PRIx64, (hash * FNV_PRIME) >> 16);
}

/* Each hash continues from the one before it, so that the id of a pattern belongs to only one kind,
 * and that of a message to only one pattern. */
static void set_ids(struct error_kind *kind, uint64_t hash) {
        char words[sizeof(kind->line)];

        format_id(hash, kind->id);
        hash_add(&hash, "\n", 1);
        hash_hosts(&hash, kind->line);
        hash_message(&hash, memcpy(words, kind->line, strlen(kind->line) + 1));
        format_id(hash, kind->pattern_id);
        hash_add(&hash, kind->line, strlen(kind->line) + 1);
        format_id(hash, kind->message_id);
}

void error_kind_of(const char *text, size_t n, int exit_status, struct error_kind *ret) {
        uint64_t hash = (FNV_BASIS ^ (uint32_t) exit_status) * FNV_PRIME;
        char copy[TEXT_MAX + 1], *line;
        const char *place;
        size_t n_line;

        n = n_line = strlen(run_text_format((struct run_text){ text, n }, copy, sizeof(copy)));
        line = (char *) job_error_line(copy, &n_line, /* is_output= */ exit_status >= 0);
        for (size_t i = 0; i < n; i++)
                if (copy[i] == '\n')
                        copy[i] = '\0';
        place = find_place(copy, copy + n, line);

        (void) run_text_format(run_text_of(line), ret->line, sizeof(ret->line));
        (void) run_text_format(run_text_of(place), ret->place, sizeof(ret->place));
        if (!line[0] && exit_status >= 0)
                (void) snprintf(ret->line, sizeof(ret->line), "exit status %d", exit_status);

        if (place) {
                hash_place(&hash, place);
                line[strcspn(line, ":")] = '\0'; /* the type remains */
        }
        if (place && !strchr(line, ' '))
                hash_add(&hash, line, strlen(line));
        else
                hash_message(&hash, line);
        set_ids(ret, hash);
}
