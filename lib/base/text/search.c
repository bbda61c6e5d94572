/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/search.h"

#include <locale.h>
#include <pthread.h>
#include <wctype.h>

#include "base/text/hex.h"
#include "base/text/text.h"

#define SHARP_S 0xdfu

/* For the case mappings of Unicode. Without that locale, only ASCII is folded. */
static locale_t unicode;

static void load_locale(void) {
        unicode = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t) 0);
}

static char fold_byte(uint32_t c) {
        return (char) (c >= 'A' && c <= 'Z' ? c | 0x20 : c);
}

/* Returns the number of bytes that it has written. */
static size_t put_folded(char *dest, uint32_t c) {
        /* Some letters, such as the Greek sigma, have two small forms and one capital. */
        if (unicode)
                c = towlower_l(towupper_l(c, unicode), unicode);
        if (c == SHARP_S) {
                dest[0] = dest[1] = 's';
                return 2;
        }
        return utf8_write(dest, c < 0x80 ? (uint32_t) fold_byte(c) : c);
}

/* This and the next function return the length of the character at @p, or 0 if it has another form. */
static size_t read_utf16_escape(const uint8_t *p, size_t n, uint32_t *ret) {
        const int unit =
                n >= 6 && p[0] == '\\' && p[1] == 'u' ? hex_number((const char *) p + 2, 4) : -1;

        if (unit < 0)
                return 0;
        *ret = (uint32_t) unit;
        return 6;
}

static size_t read_escape(const uint8_t *p, size_t n, uint32_t *ret) {
        static const char names[] = "\"\\/bfnrt", values[] = "\"\\/\b\f\n\r\t";
        const char *name = n > 1 && p[1] ? strchr(names, p[1]) : NULL;
        uint32_t low;

        if (name) {
                *ret = (uint8_t) values[name - names];
                return 2;
        }
        if (read_utf16_escape(p, n, ret) == 0)
                return 0;
        if ((*ret & 0xfc00) != 0xd800 || read_utf16_escape(p + 6, n - 6, &low) == 0 ||
            (low & 0xfc00) != 0xdc00)
                return 6;
        *ret = 0x10000 + ((*ret & 0x3ff) << 10 | (low & 0x3ff));
        return 12;
}

/* Folds as many characters as fit, and moves *@from past them. Returns the number of bytes in @dest. */
static size_t
fold(const uint8_t **from, const uint8_t *end, bool unescapes, char *dest, size_t size) {
        const uint8_t *p = *from;
        size_t n = 0;

        while (p < end && n + UTF8_BYTES_MAX <= size) {
                size_t length = 0;
                uint32_t c = 0;

                if (*p >= 0x80)
                        length = utf8_read(p, (size_t) (end - p), &c);
                else if (unescapes && *p == '\\')
                        length = read_escape(p, (size_t) (end - p), &c);
                if (length > 0)
                        n += put_folded(dest + n, c);
                else
                        dest[n++] = fold_byte(*p);
                p += length ?: 1;
        }
        *from = p;
        return n;
}

bool search_init(struct search *s, const char *text) {
        static pthread_once_t once = PTHREAD_ONCE_INIT;
        const uint8_t *p = (const uint8_t *) text;
        const size_t n = strlen(text);

        (void) pthread_once(&once, load_locale);
        s->n = fold(&p, p + n, /* unescapes= */ false, s->folded, sizeof(s->folded));
        return n > 0 && n <= SEARCH_TEXT_MAX;
}

/* Folds the data in overlapping pieces, so that memmem() can search them. */
static bool contains(const struct search *s, const uint8_t *p, size_t n, bool unescapes) {
        const uint8_t *end = p + n;
        char piece[8 * sizeof(s->folded)];

        for (size_t size = 0;; size = s->n) {
                size += fold(&p, end, unescapes, piece + size, sizeof(piece) - size);
                if (memmem(piece, size, s->folded, s->n))
                        return true;
                if (p == end)
                        return false;
                memmove(piece, piece + size - s->n, s->n);
        }
}

bool search_finds(const struct search *s, const void *p, size_t n) {
        return p && (contains(s, p, n, /* unescapes= */ false) ||
                     (memchr(p, '\\', n) && contains(s, p, n, /* unescapes= */ true)));
}
