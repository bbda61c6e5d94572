/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Widths on a terminal, in columns. Text is measured as writer_put_text() prints it, with a space for each control byte. */

#include <stddef.h>

/* Returns SIZE_MAX if @fd is no terminal, or one without a size. */
size_t terminal_width(int fd);
size_t terminal_text_width(const char *s);
/* Returns the number of bytes at the start of @s that fit into @width, without splitting a character. */
size_t terminal_text_fit(const char *s, size_t width);
