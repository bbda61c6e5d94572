/* SPDX-License-Identifier: Apache-2.0 */

/* The few sequences that all terminals of today have in common: ECMA-48, and the second screen of xterm. */

#include "drmqctl/cluster/top-screen.h"

#include <signal.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "cli/terminal.h"
#include "cli/writer.h"

#define KEY_SUSPEND 26 /* Ctrl-Z */
#define ENTER "\x1b[?1049h\x1b[?25l"
#define LEAVE "\x1b[?25h\x1b[?1049l"
#define HOME "\x1b[H"
#define END_OF_LINE "\x1b[K\n"
#define CLEAR_REST "\x1b[J"

static void enter(struct screen *s) {
        struct termios t = s->before;

        t.c_lflag &= ~(tcflag_t) (ICANON | ECHO);
        t.c_cc[VSUSP] = _POSIX_VDISABLE; /* so that it can be left first */
        t.c_cc[VQUIT] = _POSIX_VDISABLE; /* which would leave it as it is */
        t.c_cc[VMIN] = 1;
        t.c_cc[VTIME] = 0;
        (void) tcsetattr(STDIN_FILENO, TCSADRAIN, &t);
        (void) write_all(STDOUT_FILENO, ENTER, strlen(ENTER));
}

int screen_open(struct screen *s) {
        assert(s);

        if (tcgetattr(STDIN_FILENO, &s->before) < 0)
                return -errno;
        enter(s);
        screen_measure(s);
        return 0;
}

void screen_close(struct screen *s) {
        (void) write_all(STDOUT_FILENO, LEAVE, strlen(LEAVE));
        (void) tcsetattr(STDIN_FILENO, TCSADRAIN, &s->before);
}

void screen_measure(struct screen *s) {
        struct winsize size;

        s->n_lines = 24;
        s->n_columns = 80;
        if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) < 0 || size.ws_row == 0 || size.ws_col == 0)
                return;
        s->n_lines = size.ws_row;
        s->n_columns = size.ws_col;
}

/* A line that is too long ends after a whole word, so that no part of a number passes for the number. */
static void put_line(const struct screen *s, struct writer *w, const char *line, size_t n) {
        const char *blank;

        if (terminal_text_fit(line, s->n_columns) >= n) {
                writer_put(w, line, n);
                return;
        }
        blank = memrchr(line, ' ', terminal_text_fit(line, s->n_columns - 1));
        writer_put(w, line, blank ? (size_t) (blank + 1 - line) : 0);
        writer_put_byte(w, '>');
}

int screen_draw(const struct screen *s, const char *text, const char *footer) {
        unsigned n_lines = 1;
        struct writer w;
        int r;

        writer_init_memory(&w);
        writer_put_string(&w, HOME);
        for (const char *end; n_lines < s->n_lines && (end = strchr(text, '\n')); text = end + 1) {
                put_line(s, &w, text, (size_t) (end - text));
                writer_put_string(&w, END_OF_LINE);
                n_lines++;
        }
        writer_put_string(&w, CLEAR_REST);
        for (; n_lines < s->n_lines; n_lines++)
                writer_put_byte(&w, '\n');
        put_line(s, &w, footer, strlen(footer));

        r = w.error < 0 ? w.error : write_all(STDOUT_FILENO, w.data, w.n);
        writer_done(&w);
        return r;
}

int screen_key(struct screen *s) {
        unsigned char key;
        ssize_t n;

        n = read(STDIN_FILENO, &key, 1);
        if (n < 0)
                return errno == EINTR || errno == EAGAIN ? 0 : -errno;
        if (n == 0)
                return -EIO;
        if (key != KEY_SUSPEND)
                return key;

        screen_close(s);
        (void) raise(SIGTSTP);
        enter(s);
        return 0;
}
