/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/terminal.h"

#include <locale.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <pthread.h>
#include <wchar.h>

#include "base/text/text.h"

/* For the widths of Unicode. Without that locale, each character takes one column. */
static locale_t unicode;

static void load_locale(void) {
        unicode = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t) 0);
}

size_t terminal_width(int fd) {
        struct winsize size;

        return ioctl(fd, TIOCGWINSZ, &size) < 0 || size.ws_col == 0 ? SIZE_MAX : size.ws_col;
}

static size_t character_width(uint32_t code, size_t n_bytes) {
        static pthread_once_t once = PTHREAD_ONCE_INIT;
        locale_t before;
        int width;

        if (code < 0xa0)
                return n_bytes;
        (void) pthread_once(&once, load_locale);
        before = uselocale(unicode);
        width = wcwidth((wchar_t) code);
        (void) uselocale(before);
        return width < 0 ? 1 : (size_t) width;
}

/* Returns the number of bytes that fit into @width_max. */
static size_t measure(const char *s, size_t width_max, size_t *ret_width) {
        size_t at = 0;

        for (*ret_width = 0; s[at];) {
                uint32_t code;
                const size_t n = utf8_read(s + at, strnlen(s + at, UTF8_BYTES_MAX), &code);
                const size_t width = n > 0 ? character_width(code, n) : 1;

                if (width > width_max - *ret_width)
                        break;
                *ret_width += width;
                at += n ?: 1;
        }
        return at;
}

size_t terminal_text_width(const char *s) {
        size_t width;

        (void) measure(s, SIZE_MAX, &width);
        return width;
}

size_t terminal_text_fit(const char *s, size_t width) {
        size_t used;

        return measure(s, width, &used);
}
