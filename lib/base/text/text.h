/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Text from other people, on its way to a terminal or a log. A control byte is a C0 control character, DEL, or
 * a byte of a C1 control character. C1 has two forms: U+0080 to U+009F in UTF-8, and a byte from 0x80 to 0x9f
 * that is not part of a valid UTF-8 sequence.
 */

#include "base/macro.h"

#define UTF8_BYTES_MAX 4u

/* The length of the UTF-8 sequence of several bytes that starts at @p, or 0 if it is not valid. */
size_t utf8_sequence_length(const void *p, size_t n);
/* Reads one character from @n bytes, at least one. Returns its length, or 0 if it is not valid. */
size_t utf8_read(const void *p, size_t n, uint32_t *ret_code);
/* Writes one character without a NUL, and returns its length. */
size_t utf8_write(char *dest, uint32_t code);
/* The length of the byte order mark that starts at @p, or 0 if there is none. */
size_t utf8_mark_length(const void *p, size_t n);

/* The number of bytes before the first control byte. */
size_t text_span(const char *s, size_t n);
/* Replaces each control byte with a space. Returns @s. */
char *text_blank_controls(char *s);
/* Returns the first non-ASCII character that looks like a space or like nothing, or NULL. */
const char *text_find_invisible(const char *s, size_t n, uint32_t *ret_code);
/* If @s contains such a character, returns a remark to append to an error message. Otherwise the result is empty. */
const char *text_invisible_note(const char *s);
/* Returns that remark only for a no-break or zero-width space, and otherwise NULL. */
const char *text_space_note(const char *s);
