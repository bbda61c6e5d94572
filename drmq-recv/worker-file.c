/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/worker-file.h"

#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "cli/invisible.h"
#include "base/text/ini.h"
#include "base/logging.h"
#include "base/text/parse.h"

/* The command becomes one argument of the shell, and Linux limits an argument to 128 KiB. */
#define FILE_BYTES_MAX ((size_t) 64 << 10)
#define TOPIC_SEPARATORS " \t,"

static const char *const key_names[WORKER_SETTING] = {
        [WORKER_TOPIC] = "topic",
        [WORKER_GROUP] = "group",
        [WORKER_COMMAND] = "command",
        [WORKER_PARALLELISM] = "parallelism",
        [WORKER_BROKERS] = "brokers",
        [WORKER_FROM] = "from",
        [WORKER_TO] = "to",
        [WORKER_KEEP_HEADERS] = "keep_headers",
        [WORKER_STOP_TIMEOUT] = "stop_timeout",
        [WORKER_TIME_LIMIT] = "time_limit",
        [WORKER_SNOOZE_STATUS] = "snooze_status",
        [WORKER_FEED] = "feed",
        [WORKER_END_CANCELLED] = "end_cancelled",
        [WORKER_JOURNAL] = "journal",
        [WORKER_USER] = "user",
        [WORKER_PASSWORD_FILE] = "password_file",
        [WORKER_TOKEN_FILE] = "token_file",
        [WORKER_CA] = "ca",
        [WORKER_CERT] = "cert",
        [WORKER_CERT_KEY] = "cert_key",
};

/* Returns NULL for a group setting that workers cannot request. */
static const char *key_name(size_t i) {
        const struct setting_def *d;

        if (i < WORKER_SETTING)
                return key_names[i];
        d = &group_setting_defs[i - WORKER_SETTING];
        return d->flags & (SETTING_JOIN | SETTING_LIMIT) ? d->name : NULL;
}

static _printf_(3, 4) int reject(struct worker_file *f, unsigned line, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(f->error, sizeof(f->error), format, ap);
        va_end(ap);
        f->error_line = line;
        return -EINVAL;
}

static int reject_key(struct worker_file *f, const struct ini_line *line) {
        char known[384];
        size_t n = 0;

        for (size_t i = 0; i < WORKER_N_KEYS; i++) {
                if (key_name(i))
                        n += (size_t) snprintf(known + n, sizeof(known) - n, " %s", key_name(i));
                assert(n < sizeof(known));
        }
        return reject(f, line->number, "Unknown key '%.64s'. The keys are:%s", line->key, known);
}

/* Ignores case, and accepts the dashes of the corresponding option. */
static bool key_is(const char *key, const char *name) {
        for (; *key && *name; key++, name++)
                if ((*name == '-' ? '_' : *name) != (*key == '-'                  ? '_'
                                                     : *key >= 'A' && *key <= 'Z' ? *key | 0x20
                                                                                  : *key))
                        return false;
        return !*key && !*name;
}

/* Removes a trailing comment and quotes. A command may contain both, and so may the path of a socket. */
static void cut_decoration(enum worker_key key, char *value) {
        const bool is_list = key == WORKER_TOPIC || key == WORKER_BROKERS;
        struct address *addresses;
        size_t n;

        if (key == WORKER_COMMAND)
                return;
        if (key == WORKER_BROKERS &&
            parse_address_list(value, /* default_port= */ 0, &addresses, &n) >= 0) {
                address_array_free(addresses, n);
                return;
        }
        (void) ini_cut_comment(value, is_list);
        /* In a list of topics, each has its own quotes: see split_topics(). */
        if (!value[0] || strchr(value + 1, value[0]) == value + strlen(value) - 1)
                (void) ini_cut_quotes(value);
}

static int on_line(void *userdata, const struct ini_line *line) {
        struct worker_file *f = userdata;
        struct worker_setting *s;
        size_t i = 0;

        if (line->kind == INI_MALFORMED)
                return reject(f, line->number, "%s", line->why);
        if (line->kind == INI_SECTION && !word_is(line->section, "worker"))
                return reject(f,
                              line->number,
                              "Unknown section [%.64s], expected [worker]",
                              line->section);
        if (line->kind == INI_SECTION)
                return 0;

        while (i < WORKER_N_KEYS && !(key_name(i) && key_is(line->key, key_name(i))))
                i++;
        if (i == WORKER_N_KEYS)
                return reject_key(f, line);
        s = &f->settings[i];
        if (s->value)
                return reject(f, line->number, "%s is already set in line %u", s->key, s->line);

        *s = (struct worker_setting){ key_name(i), mem_strdup(line->value), line->number };
        if (!s->value)
                return -ENOMEM;
        cut_decoration((enum worker_key) i, s->value);
        return s->value[0] ? 0 : reject(f, line->number, "%s has no value", s->key);
}

static int split_topics(struct worker_file *f) {
        const struct worker_setting *s = &f->settings[WORKER_TOPIC];
        char *rest;

        f->topics = new (char *, strlen(s->value) / 2 + 1);
        if (!f->topics)
                return -ENOMEM;
        for (char *word = strtok_r(s->value, TOPIC_SEPARATORS, &rest); word;
             word = strtok_r(NULL, TOPIC_SEPARATORS, &rest)) {
                if (strlen(word) > 2)
                        (void) ini_cut_quotes(word);
                f->topics[f->n_topics++] = word;
        }
        return f->n_topics > 0 ? 0 : reject(f, s->line, "topic has no value");
}

int worker_file_parse(struct worker_file *f, const char *text, size_t n) {
        int r;

        r = ini_parse(text, n, on_line, f);
        if (r < 0)
                return r;
        for (size_t i = WORKER_TOPIC; i <= WORKER_COMMAND; i++)
                if (!f->settings[i].value)
                        return reject(f, 0, "The required key %s is missing", key_name(i));
        return split_topics(f);
}

/* A command with a syntax error would fail for every message, and turn them all into dead letters. If the
 * check itself cannot run, the command is accepted. */
static int check_command(struct worker_file *f) {
        const struct worker_setting *s = &f->settings[WORKER_COMMAND];
        char *argv[] = { (char *) "sh", (char *) "-n", (char *) "-c", s->value, NULL };
        _cleanup_(fd_closep) int fd = memfd_create("drmq-syntax", MFD_CLOEXEC);
        posix_spawn_file_actions_t actions;
        char text[200] = "";
        int status = 0;
        pid_t pid;

        if (fd < 0 || posix_spawn_file_actions_init(&actions) != 0)
                return 0;
        if (posix_spawn_file_actions_adddup2(&actions, fd, STDERR_FILENO) == 0 &&
            posix_spawn(&pid, "/bin/sh", &actions, NULL, argv, environ) == 0)
                (void) TEMP_FAILURE_RETRY(waitpid(pid, &status, 0));
        (void) posix_spawn_file_actions_destroy(&actions);
        if (WEXITSTATUS(status) == 0 || pread(fd, text, sizeof(text) - 1, 0) < 0)
                return 0;
        text[strcspn(text, "\n")] = '\0';
        return reject(f, s->line, "command is not a valid shell command (%s)", text);
}

int worker_file_load(struct worker_file *f, const char *path) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t n;
        int r;

        r = fs_read_file(path, FILE_BYTES_MAX, &text, &n);
        if (r >= 0)
                log_invisible_characters(path, text, n);
        if (r == -EFBIG)
                r = reject(f, 0, "The file is larger than 64K");
        else if (r >= 0)
                r = worker_file_parse(f, text, n);
        else if (r != -ENOMEM)
                r = reject(f, 0, "Cannot read the file: %s", strerror(-r));
        if (r >= 0)
                r = check_command(f);

        if (r == -ENOMEM)
                return log_oom();
        if (r < 0 && f->error_line > 0)
                log_error("%s:%u: %s; see drmq-worker(5)", path, f->error_line, f->error);
        else if (r < 0)
                log_error("%s: %s; see drmq-worker(5)", path, f->error);
        return r;
}

void worker_file_done(struct worker_file *f) {
        for (size_t i = 0; i < WORKER_N_KEYS; i++)
                mem_free(f->settings[i].value);
        mem_free((void *) f->topics);
}
