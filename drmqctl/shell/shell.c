/* SPDX-License-Identifier: Apache-2.0 */

/*
 * drmqctl shell: the interactive client. On a terminal it goes on whatever fails; a script ends at the
 * first line that fails, and the shell with its status.
 */

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmqctl/shell/shell-commands.h"
#include "drmqctl/shell/shell-editor.h"
#include "drmqctl/shell/shell-input.h"
#include "drmqctl/view.h"

/* A script's line that begins so may fail. */
#define MAY_FAIL '-'

struct source {
        struct editor *editor; /* NULL: lines */
        struct lines lines;
        uint64_t number; /* of the line at hand */
};

static int next_line(struct source *from, char **ret, size_t *ret_n) {
        from->number++;
        return from->editor ? editor_next(from->editor, ret, ret_n)
                            : lines_next(&from->lines, ret, ret_n);
}

/* Whether to leave, now that a signal may have come. What it was for has ended; on a terminal only SIGTERM
 * is for the shell. A script's signal stays counted, so that the process can end by it. */
static bool signal_ends(struct shell *s) {
        const int last = s->is_talking ? interrupt_take() : interrupt_signal();

        drmq_client_resume(s->client);
        return last == SIGTERM || (last != 0 && !s->is_talking);
}

/* A signal has stopped the shell after a line whose result is @r. Return: as run(). */
static int on_stop(const struct shell *s, struct source *from, int r) {
        if (r != 0 && r != -EINTR)
                return r;
        if (s->is_talking || (r == 0 && s->was_streaming && lines_are_used_up(&from->lines)))
                return SHELL_QUIT;
        return log_error_errno(
                -ECANCELED, "The script was interrupted at line %" PRIu64, from->number);
}

/* Return: as run(); 0 go on. */
static int run_line(struct shell *s, const struct source *from, char *line, size_t n) {
        bool may_fail = !from->editor && *line == MAY_FAIL;
        int r;

        r = command_run(s, line + may_fail, n - may_fail);
        if (r == 0 || r == SHELL_QUIT || r == -EPIPE || from->editor || may_fail)
                return r == SHELL_QUIT || r == -EPIPE ? r : 0;
        log_error("The script stopped at line %" PRIu64, from->number);
        return r;
}

/* Return: SHELL_QUIT, -EPIPE; what the line that failed returned. */
static int run(struct shell *s, struct source *from) {
        char *line;
        size_t n;
        int r;

        for (;;) {
                r = next_line(from, &line, &n);
                if (r == 0)
                        return SHELL_QUIT;
                if (r == -EMSGSIZE)
                        log_error("Line %" PRIu64 " exceeds the maximum message size",
                                  from->number);
                else if (r < 0 && r != -EINTR)
                        (void) log_error_errno(r, "Cannot read input: %m");
                if (r < 0 && r != -EINTR)
                        return r;

                s->was_streaming = false;
                if (r > 0)
                        r = run_line(s, from, line, n);
                if (signal_ends(s))
                        return on_stop(s, from, r);
                if (r != 0 && r != -EINTR)
                        return r;
        }
}

static int greet(const struct shell *s) {
        const struct drmq_node_info *node;
        int r;

        r = drmq_status(s->client, &node);
        if (r < 0)
                return connect_error(s->client, r, "Cannot start the shell");
        shell_say(s, "Connected to %s, %s; help lists the commands", node->name, node->address);
        return 0;
}

static int shell_run(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct source from = { .lines.client = v->client };
        bool is_terminal = isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
        struct shell s;
        int r;

        (void) args;
        (void) n_args;

        r = shell_init(&s, v->client, v->form, is_terminal);
        if (r < 0)
                return r;
        r = greet(&s);
        if (r >= 0 && is_terminal)
                r = editor_new(&s, &from.editor);
        if (r >= 0)
                r = run(&s, &from);
        editor_free(from.editor);
        lines_done(&from.lines);
        shell_done(&s);
        if (r == -EPIPE && !is_terminal && !s.was_streaming)
                interrupt_raise(SIGPIPE);
        return r == SHELL_QUIT || r == -EPIPE ? EXIT_DONE : r;
}

const struct verb shell_verbs[] = {
        { "shell",
          "",
          "send, receive and acknowledge messages interactively or from a "
          "script on stdin",
          shell_run,
          .example = "shell",
          .details = "In the shell, help lists the commands." },
        {},
};
