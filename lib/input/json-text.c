/* SPDX-License-Identifier: Apache-2.0 */

#include "input/json-text.h"

#include "base/text/hex.h"
#include "base/text/text.h"

/* Enough for a quoted name of 256 characters that are all written as \uNNNN. */
#define SHORT_STRING_MAX (256 * 6 + 2)

static const char *string_end(const char *p) {
        for (p++; *p != '"'; p++)
                p += *p == '\\';
        return p + 1;
}

static const char *value_end(const char *p) {
        size_t depth = 0;

        if (json_is_word_byte(*p)) {
                while (json_is_word_byte(*p))
                        p++;
                return p;
        }
        do {
                depth += *p == '{' || *p == '[';
                depth -= *p == '}' || *p == ']';
                p = *p == '"' ? string_end(p) : p + 1;
        } while (depth > 0);
        return p;
}

static const char *skip_space(const char *p) {
        while (json_is_space(*p))
                p++;
        return p;
}

bool json_text_next(struct json_text *rest, struct json_text *ret) {
        const char *p = skip_space(rest->p), *end;

        if (*p != '}' && *p != ']')
                p = skip_space(p + 1); /* the opening bracket, a colon or a comma */
        if (*p == '}' || *p == ']')
                return false;

        end = value_end(p);
        *ret = (struct json_text){ .p = p, .n = (size_t) (end - p) };
        rest->n -= (size_t) (end - rest->p);
        rest->p = end;
        return true;
}

bool json_text_equals(struct json_text v, const char *s) {
        char text[SHORT_STRING_MAX];
        ssize_t n;

        if (!v.p || *v.p != '"' || v.n > sizeof(text))
                return false;
        if (v.p[1] != '\\' && v.p[1] != *s && *s != '\0') /* the common case */
                return false;
        n = json_text_decode(v, text);
        return n >= 0 && (size_t) n == strlen(s) && memcmp(text, s, (size_t) n) == 0;
}

struct json_text json_text_field(struct json_text object, const char *name) {
        struct json_text field, value;

        if (object.p && *object.p == '{')
                while (json_text_next_field(&object, &field, &value))
                        if (json_text_equals(field, name))
                                return value;
        return (struct json_text){ 0 };
}

/* Reads the escape at *@p and advances past it. Return: the code point; -EILSEQ. */
static int read_escape(const char **p) {
        static const char letters[] = "\"\\/bfnrt", bytes[] = "\"\\/\b\f\n\r\t";
        const char *s = *p;
        int high, low;

        if (s[1] != 'u') {
                *p += 2;
                return bytes[strchr(letters, s[1]) - letters];
        }

        *p += 6;
        high = hex_number(s + 2, 4);
        if (high < 0xd800 || high > 0xdfff)
                return high;
        if (high > 0xdbff || s[6] != '\\' || s[7] != 'u')
                return -EILSEQ;

        *p += 6;
        low = hex_number(s + 8, 4);
        if (low < 0xdc00 || low > 0xdfff)
                return -EILSEQ;
        return 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
}

static ssize_t decode_string(const char *p, const char *end, char *dest) {
        char *at = dest;

        for (;;) {
                const char *escape = memchr(p, '\\', (size_t) (end - p));
                int c;

                at = mempcpy(at, p, (size_t) ((escape ?: end) - p));
                if (!escape)
                        return at - dest;
                p = escape;
                c = read_escape(&p);
                if (c < 0)
                        return c;
                at += utf8_write(at, (uint32_t) c);
        }
}

ssize_t json_text_decode(struct json_text v, char *dest) {
        const char *p = v.p, *end = p + v.n;
        char *at = dest;

        if (*p == '"')
                return decode_string(p + 1, end - 1, dest);

        while (p < end) {
                const char *next = *p == '"' ? string_end(p) : p + 1;

                if (!json_is_space(*p))
                        at = mempcpy(at, p, (size_t) (next - p));
                p = next;
        }
        return at - dest;
}
