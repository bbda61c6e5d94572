/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads a list of topic names, one per line. It accepts what editors and shells write: LF, CRLF or CR line
 * endings, empty lines, blanks around a name, a byte order mark, and UTF-16 if the mark says so.
 *
 * I1: memory use does not depend on the input.
 * I2: only the real end of the input ends the list. A line that an error cut short is never returned.
 */

#include <iconv.h>
#include <stdio.h>

#include "base/macro.h"

/* Bytes in one line, including blanks. */
#define TOPIC_LIST_LINE_MAX 1024u

/* Initialize as { .file = f }. */
struct topic_list {
        FILE *file;
        uint64_t line_number; /* of the last line that was read, from 1 */
        iconv_t from_utf16;   /* NULL if the input is not UTF-16 */
        bool is_after_cr;
        char line[TOPIC_LIST_LINE_MAX + 1];
};

/**
 * topic_list_next() - read the next name
 * @ret: valid until the next call. After -EBADMSG, the start of the rejected line as printable ASCII.
 *
 * Return: 1; 0 at the end of the input; -EBADMSG if the line is not a topic name; the error of read(2) or iconv_open(3).
 */
int topic_list_next(struct topic_list *l, const char **ret);

/* It does not close the file. */
void topic_list_done(struct topic_list *l);
