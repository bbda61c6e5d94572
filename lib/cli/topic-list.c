/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/topic-list.h"

#include "base/text/parse.h"

#define UTF8_BOM "\xef\xbb\xbf"
#define UNICODE_BOM 0xfeff
/* Stands for input that is not text. No name may contain it. */
#define INVALID '?'

static int read_utf16(struct topic_list *l) {
        int a, b;

        a = getc(l->file);
        if (a == EOF)
                return EOF;
        b = getc(l->file);
        if (b == EOF)
                return INVALID;
        return l->encoding == TOPIC_LIST_UTF16_LE ? b << 8 | a : a << 8 | b;
}

/* Returns the next byte or UTF-16 code unit, or EOF at the end and after an error. */
static int read_unit(struct topic_list *l) {
        int c;

        if (l->encoding == TOPIC_LIST_UTF8)
                return getc(l->file);
        if (l->encoding != TOPIC_LIST_UNKNOWN) {
                do
                        c = read_utf16(l);
                while (c == UNICODE_BOM);
                return c > 0x7f ? INVALID : c;
        }

        l->encoding = TOPIC_LIST_UTF8;
        c = getc(l->file);
        if (c != 0xff && c != 0xfe)
                return c;
        if (getc(l->file) != (c ^ 1))
                return INVALID;
        l->encoding = c == 0xff ? TOPIC_LIST_UTF16_LE : TOPIC_LIST_UTF16_BE;
        return read_unit(l);
}

/* Return: 1; 0 at the end of the input; -EBADMSG if the line is too long; the error of read(2). */
static int read_line(struct topic_list *l) {
        size_t n = 0;
        int c;

        l->line_number++;
        for (;;) {
                bool was_after_cr = l->is_after_cr;

                l->line[n] = '\0';
                c = read_unit(l);
                if (ferror(l->file)) /* I2 */
                        return errno > 0 && errno != EBADMSG ? -errno : -EIO;
                l->is_after_cr = c == '\r';
                if (c == '\n' && was_after_cr)
                        continue;
                if (c == EOF || c == '\n' || c == '\r')
                        return c != EOF || n > 0;
                if (n == TOPIC_LIST_LINE_MAX) /* I1 */
                        return -EBADMSG;
                l->line[n++] = (char) (c == '\0' ? INVALID : c);
        }
}

static char *trim(char *s) {
        size_t n;

        /* Files that were concatenated have a mark in the middle. */
        if (strncmp(s, UTF8_BOM, strlen(UTF8_BOM)) == 0)
                s += strlen(UTF8_BOM);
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
