/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Base64 as in RFC 4648, section 4: with padding, and without line breaks. */

#include <stdint.h>
#include <sys/types.h>

/* The size of the text for @n bytes, including its NUL. */
#define BASE64_BYTES(n) (((n) + 2) / 3 * 4 + 1)

/* @dest needs BASE64_BYTES(n) bytes. */
void base64_write(char *dest, const void *p, size_t n);
/* Return: the number of bytes; -EBADMSG if the text is malformed or does not fit. */
ssize_t base64_read(const char *text, size_t n, uint8_t *dest, size_t n_dest);

/* Returns a new string, or NULL if memory ran out. */
char *base64_encode(const void *p, size_t n);
/* Returns new bytes, followed by a NUL. Unlike base64_read(), it requires the unused bits of the last digit to be
 * zero. Return: 0; -EINVAL; -ENOMEM. */
int base64_decode(const char *text, size_t n, uint8_t **ret, size_t *ret_n);
