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

const char *text_invisible_note(const char *s) {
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
        return "";
}
