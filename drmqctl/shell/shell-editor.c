/* SPDX-License-Identifier: Apache-2.0 */

/*
 * libedit draws and edits; keys come to it through read_key(), which looks after the client while nobody
 * types, and ends the line where a signal comes.
 */

#include "drmqctl/shell/shell-editor.h"

#include <histedit.h>
#include <langinfo.h>
#include <locale.h>
#include <signal.h>
#include <stdio.h>
#include <termios.h>
#include <unistd.h>
#include <wchar.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "drmqctl/shell/shell-history.h"
#include "drmqctl/shell/shell-input.h"

#define KEY_SUSPEND 26   /* Ctrl-Z */
#define KEY_REDISPLAY 18 /* Ctrl-R: bound below */
#define LIST_COLUMNS 80u

struct editor {
        struct shell *shell;
        EditLine *edit;
        History *history;
        char *path; /* of the history; NULL: it is not kept */
        char *line;
        int error; /* why the last key did not come */
};

static char *prompt(EditLine *edit) {
        static char text[] = "drmq> ";

        (void) edit;
        return text;
}

/* ---- Keys ---- */

/* While a line is typed these two are keys: a program that they stopped or ended would leave the terminal
 * as it is. */
static void take_terminal(EditLine *edit) {
        struct termios t;

        (void) el_set(edit, EL_PREP_TERM, 1);
        if (tcgetattr(STDIN_FILENO, &t) < 0)
                return;
        t.c_cc[VSUSP] = t.c_cc[VQUIT] = _POSIX_VDISABLE;
        (void) tcsetattr(STDIN_FILENO, TCSADRAIN, &t);
}

static void suspend(EditLine *edit) {
        (void) el_set(edit, EL_PREP_TERM, 0);
        (void) raise(SIGTSTP);
        take_terminal(edit);
}

static int read_key(EditLine *edit, wchar_t *ret) {
        mbstate_t state = {};
        struct editor *e;

        (void) el_get(edit, EL_CLIENTDATA, &e);
        for (;;) {
                char c;
                size_t n;
                ssize_t r;

                e->error = input_wait(e->shell->client);
                if (e->error < 0)
                        return -1;
                r = read(STDIN_FILENO, &c, 1);
                if (r < 0 && errno != EAGAIN && errno != EINTR)
                        e->error = -errno;
                if (e->error < 0 || r == 0)
                        return (int) MIN(r, (ssize_t) 0);
                if (r < 0)
                        continue;

                if (c == KEY_SUSPEND) {
                        suspend(edit);
                        *ret = KEY_REDISPLAY;
                        return 1;
                }
                n = mbrtowc(ret, &c, 1, &state);
                if (n == (size_t) -1) /* not a character: nothing was typed */
                        state = (mbstate_t){};
                else if (n != (size_t) -2)
                        return 1;
        }
}

/* ---- Completion ---- */

static size_t common_length(const struct candidates *c) {
        size_t n = strlen(c->items[0]);

        for (size_t i = 1; i < c->n; i++)
                for (size_t k = 0; k < n; k++)
                        if (c->items[i][k] != c->items[0][k])
                                n = k;
        return n;
}

static void list(const struct candidates *c) {
        size_t width = 0, n_columns;

        for (size_t i = 0; i < c->n; i++)
                width = MAX(width, strlen(c->items[i]) + 2);
        n_columns = MAX(LIST_COLUMNS / width, (size_t) 1);
        for (size_t i = 0; i < c->n; i++)
                (void) fprintf(
                        stderr, "%s%-*s", i % n_columns == 0 ? "\n" : "", (int) width, c->items[i]);
        (void) fputc('\n', stderr);
}

static unsigned char on_complete(EditLine *edit, int key) {
        _cleanup_(candidates_done) struct candidates c = {};
        const LineInfo *line = el_line(edit);
        size_t n_before = (size_t) (line->cursor - line->buffer), n_begin = 0, n_common;
        struct editor *e;

        (void) key;
        (void) el_get(edit, EL_CLIENTDATA, &e);
        if (command_complete(e->shell, line->buffer, n_before, &c) < 0 || c.n == 0)
                return CC_ERROR;

        while (n_begin < n_before && !strchr(" \t", line->buffer[n_before - n_begin - 1]))
                n_begin++;
        n_common = common_length(&c);
        if (c.n > 1 && n_common <= n_begin) {
                list(&c);
                return CC_REDISPLAY;
        }
        c.items[0][n_common] = '\0';
        if (n_common > n_begin && el_insertstr(edit, c.items[0] + n_begin) < 0)
                return CC_ERROR;
        if (c.n == 1 && el_insertstr(edit, " ") < 0)
                return CC_ERROR;
        return CC_REFRESH;
}

/* ---- Lines ---- */

static void remember(const char *line, void *userdata) {
        struct editor *e = userdata;
        HistEvent event;

        (void) history(e->history, &event, H_ENTER, line);
}

/* What begins with a blank is not remembered, as in other shells. */
static void keep(struct editor *e, const char *line) {
        int r;

        if (!*line || strchr(" \t", *line) || strlen(line) > HISTORY_LINE_BYTES_MAX)
                return;
        remember(line, e);
        if (!e->path)
                return;
        r = history_append(e->path, line);
        if (r < 0) {
                (void) log_warning_errno(r, "Cannot save the history to %s: %m", e->path);
                e->path = mem_free(e->path);
        }
}

/* Keys as people know them, which their ~/.editrc may change. */
static void bind_keys(EditLine *edit) {
        static const char *const keys[][2] = {
                { "^I", "complete" },
                { "^R", "ed-redisplay" },
                { "\\e[3~", "ed-delete-next-char" },
                { "\\e[1~", "ed-move-to-beg" },
                { "\\e[4~", "ed-move-to-end" },
                { "\\e[1;5C", "em-next-word" },
                { "\\e[1;5D", "ed-prev-word" },
        };

        (void) el_set(edit, EL_EDITOR, "emacs");
        /* By el_set(3) it would keep copies that nobody frees. */
        (void) el_wset(edit, EL_ADDFN, L"complete", L"complete a word", on_complete);
        for (size_t i = 0; i < ELEMENTSOF(keys); i++)
                (void) el_set(edit, EL_BIND, keys[i][0], keys[i][1], NULL);
}

int editor_new(struct shell *s, struct editor **ret) {
        struct editor *e = new0(struct editor, 1);
        HistEvent event;

        assert(s);
        assert(ret);

        if (!e)
                return log_oom();
        /* Messages are bytes, and nearly always UTF-8. */
        (void) setlocale(LC_CTYPE, "");
        if (!streq(nl_langinfo(CODESET), "UTF-8"))
                (void) setlocale(LC_CTYPE, "C.UTF-8");

        e->shell = s;
        e->history = history_init();
        e->edit = el_init("drmqctl", stdin, stderr, stderr);
        if (!e->history || !e->edit) {
                editor_free(e);
                return log_oom();
        }
        (void) el_set(e->edit, EL_CLIENTDATA, e);
        (void) el_set(e->edit, EL_PROMPT, prompt);
        (void) el_set(e->edit, EL_GETCFN, read_key);
        (void) el_set(e->edit, EL_HIST, history, e->history);
        (void) history(e->history, &event, H_SETSIZE, (int) HISTORY_LINES_MAX);
        (void) history(e->history, &event, H_SETUNIQUE, 1);
        bind_keys(e->edit);
        (void) el_source(e->edit, NULL);

        e->path = history_path();
        if (e->path)
                history_load(e->path, remember, e);
        *ret = e;
        return 0;
}

struct editor *editor_free(struct editor *e) {
        if (!e)
                return NULL;

        if (e->edit)
                el_end(e->edit);
        if (e->history)
                history_end(e->history);
        mem_free(e->path);
        mem_free(e->line);
        return mem_free(e);
}

int editor_next(struct editor *e, char **ret, size_t *ret_n) {
        const char *line;
        int n;

        assert(e);
        assert(ret);
        assert(ret_n);

        e->error = 0;
        take_terminal(e->edit); /* before the prompt: what is typed then are keys */
        el_resize(e->edit);
        line = el_gets(e->edit, &n);
        if (!line) {
                (void) fputc('\n', stderr);
                return e->error;
        }

        mem_free(e->line);
        e->line = mem_strndup(line, strcspn(line, "\n"));
        if (!e->line)
                return -ENOMEM;
        keep(e, e->line);
        *ret = e->line;
        *ret_n = strlen(e->line);
        return 1;
}
