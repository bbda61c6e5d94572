/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/topic-list.h"

#include "base/text/parse.h"
#include "base/text/text.h"

/* Stands for input that is not text. No name may contain it. */
#define INVALID '?'

/* I2 */
static int read_error(const struct topic_list *l) {
        return !ferror(l->file) ? 0 : errno > 0 && errno != EBADMSG ? -errno : -EIO;
}

/* Consumes the byte order mark of UTF-16, if the input starts with one. */
static int read_mark(struct topic_list *l) {
        const int c = getc(l->file);
        iconv_t converter;

        if ((c != 0xff && c != 0xfe) || getc(l->file) != (c ^ 1)) {
                (void) ungetc(c, l->file);
                return read_error(l);
        }
        /* Names need no surrogates. glibc has UCS-2 built in, but loads UTF-16 from a module that small images omit. */
        converter = iconv_open("UTF-8", c == 0xff ? "UCS-2LE" : "UCS-2BE");
        if ((intptr_t) converter == -1)
                return -errno;
        l->from_utf16 = converter;
        return 0;
}

/* Reads a byte, or converts a unit of UTF-16. Return: the number of bytes; 0 at the end; the error of read(2). */
static int read_unit(struct topic_list *l, char dest[static UTF8_BYTES_MAX]) {
        char unit[2], *in = unit, *out = dest;
        size_t n_in = fread(l->from_utf16 ? unit : dest, 1, l->from_utf16 ? 2 : 1, l->file);
        size_t n_out = UTF8_BYTES_MAX;

        if (ferror(l->file) || n_in == 0 || !l->from_utf16)
                return read_error(l) ?: (int) n_in;
        if (iconv(l->from_utf16, &in, &n_in, &out, &n_out) == (size_t) -1)
                *out++ = INVALID;
        return (int) (out - dest);
}

/* Return: 1; 0 at the end of the input; -EBADMSG if the line is too long; the error of read(2). */
static int read_line(struct topic_list *l) {
        size_t n = 0;
        int r = l->line_number++ == 0 ? read_mark(l) : 0;

        if (r < 0)
                return r;
        for (;;) {
                const bool was_after_cr = l->is_after_cr;
                char c[UTF8_BYTES_MAX] = {};

                l->line[n] = '\0';
                r = read_unit(l, c);
                if (r <= 0)
                        return r ?: n > 0;
                l->is_after_cr = c[0] == '\r';
                if (c[0] == '\n' && was_after_cr)
                        continue;
                if (c[0] == '\n' || c[0] == '\r')
                        return 1;
                if (n + (size_t) r > TOPIC_LIST_LINE_MAX) /* I1 */
                        return -EBADMSG;
                if (c[0] == '\0')
                        c[0] = INVALID;
                memcpy(l->line + n, c, (size_t) r);
                n += (size_t) r;
        }
}

static char *trim(char *s) {
        size_t n;

        /* Files that were concatenated have a mark in the middle. */
        s += utf8_mark_length(s, strlen(s));
        s += strspn(s, " \t");
        for (n = strlen(s); n > 0 && (s[n - 1] == ' ' || s[n - 1] == '\t'); n--)
                s[n - 1] = '\0';
        return s;
}

int topic_list_next(struct topic_list *l, const char **ret) {
        char *name;
        int r;

        assert(l);
        assert(l->file);
        assert(ret);

        do {
                r = read_line(l);
                if (r <= 0 && r != -EBADMSG)
                        return r;
                name = trim(l->line);
        } while (r > 0 && !*name);

        *ret = name;
        if (r > 0 && topic_name_is_valid(name))
                return 1;
        for (char *p = name; *p; p++)
                if ((unsigned char) *p < ' ' || (unsigned char) *p > '~')
                        *p = INVALID;
        return -EBADMSG;
}

void topic_list_done(struct topic_list *l) {
        if (l->from_utf16)
                (void) iconv_close(TAKE_PTR(l->from_utf16));
}
