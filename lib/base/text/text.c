/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/text.h"

size_t utf8_sequence_length(const void *p, size_t n) {
        const uint8_t *s = p, c = s[0];
        const size_t length = c < 0xc2 || c > 0xf4 ? 0 : c < 0xe0 ? 2 : c < 0xf0 ? 3 : 4;
        /* The range of the second byte (Unicode 15, table 3-7). */
        const uint8_t low = c == 0xe0 ? 0xa0 : c == 0xf0 ? 0x90 : 0x80;
        const uint8_t high = c == 0xed ? 0x9f : c == 0xf4 ? 0x8f : 0xbf;

        if (length == 0 || n < length || s[1] < low || s[1] > high)
                return 0;
        for (size_t i = 2; i < length; i++)
                if ((s[i] & 0xc0) != 0x80)
                        return 0;
        return length;
}

size_t utf8_read(const void *p, size_t n, uint32_t *ret_code) {
        const uint8_t *s = p;
        const size_t length = s[0] < 0x80 ? 1 : utf8_sequence_length(s, n);

        *ret_code = length == 1 ? s[0] : s[0] & 0x7fu >> length;
        for (size_t i = 1; i < length; i++)
                *ret_code = *ret_code << 6 | (s[i] & 0x3fu);
        return length;
}

size_t utf8_write(char *dest, uint32_t code) {
        const size_t n = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;

        for (size_t i = n - 1; i > 0; i--, code >>= 6)
                dest[i] = (char) (0x80 | (code & 0x3f));
        dest[0] = (char) (n == 1 ? code : 0xff00u >> n | code);
        return n;
}

size_t utf8_mark_length(const void *p, size_t n) {
        return n >= 3 && memcmp(p, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
}

size_t text_span(const char *s, size_t n) {
        const uint8_t *p = (const uint8_t *) s;
        size_t i = 0;

        while (i < n && p[i] >= ' ' && (p[i] < 0x7f || p[i] >= 0xa0)) {
                const size_t length = p[i] < 0x80 ? 0 : utf8_sequence_length(p + i, n - i);

                if (length == 2 && p[i] == 0xc2 && p[i + 1] < 0xa0)
                        break;
                i += length ?: 1;
        }
        return i;
}

char *text_blank_controls(char *s) {
        const size_t n = strlen(s);

        for (size_t i = 0; (i += text_span(s + i, n - i)) < n; i++)
                s[i] = ' ';
        return s;
}

const char *text_find_invisible(const char *s, size_t n, uint32_t *ret_code) {
        /* Spaces, the soft hyphen, fillers, joiners, separators and marks of direction. */
        static const uint16_t ranges[][2] = {
                { 0xa0, 0xa0 },     { 0xad, 0xad },     { 0x61c, 0x61c },   { 0x180e, 0x180e },
                { 0x2000, 0x200f }, { 0x2028, 0x202f }, { 0x205f, 0x206f }, { 0x3000, 0x3000 },
                { 0x3164, 0x3164 }, { 0xfeff, 0xfeff },
        };
        const uint8_t *p = (const uint8_t *) s;

        for (size_t i = 0, length; i < n; i += length ?: 1) {
                uint32_t code;

                length = utf8_read(p + i, n - i, &code);
                if (length == 0)
                        continue;
                /* Joiners belong to the spelling of Persian words and of emoji. */
                if ((code == 0x200c || code == 0x200d) && i > 0 && p[i - 1] >= 0x80 &&
                    i + length < n && p[i + length] >= 0x80)
                        continue;
                for (size_t k = 0; k < ELEMENTSOF(ranges) && code >= ranges[k][0]; k++)
                        if (code <= ranges[k][1]) {
                                *ret_code = code;
                                return s + i;
                        }
        }
        return NULL;
}

const char *text_space_note(const char *s) {
        static const char *const notes[][2] = {
                { "\u00a0", " (the text contains a no-break space, U+00A0)" },
                { "\u2007", " (the text contains a no-break space, U+2007)" },
                { "\u202f", " (the text contains a narrow no-break space, U+202F)" },
                { "\u200b", " (the text contains a zero-width space, U+200B)" },
                { "\ufeff", " (the text contains a zero-width no-break space, U+FEFF)" },
        };

        for (size_t i = 0; i < ELEMENTSOF(notes); i++)
                if (strstr(s, notes[i][0]))
                        return notes[i][1];
        return NULL;
}

const char *text_invisible_note(const char *s) {
        uint32_t code;

        if (!text_find_invisible(s, strlen(s), &code))
                return "";
        return text_space_note(s) ?: " (the text contains an invisible character)";
}
