/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/macro.h"

/* Writes two lowercase digits for each of @n bytes, and a NUL. Returns @dest. */
char *hex_write(char *dest, const void *p, size_t n);
/* Reads what hex_write() has written for @n bytes. It stops at any other character, such as a NUL, and returns false. */
bool hex_read(const char *text, void *dest, size_t n);
/* Returns the number that @n digits of either case spell, up to 7 of them, or -EINVAL. It also stops at a NUL. */
int hex_number(const char *text, size_t n);
