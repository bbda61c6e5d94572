/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the JSON objects in a stream and checks their syntax. The objects may be separated by any
 * white space or be the elements of arrays, which covers JSON Lines, pretty-printed JSON and
 * exported lists. No tree is built, so memory use depends only on the size of one object.
 *
 * I1: an object is returned as soon as its closing brace has been read.
 * I2: a syntax error is reported at the first token that cannot be right, so a truncated line does
 *     not make the stream swallow the lines after it.
 * I3: the result does not depend on how the input is divided into reads, and a token that spans
 *     many reads is not scanned again from its start.
 */

#include "input/input.h"

#define JSON_DEPTH_MAX 2048u
#define JSON_ERROR_MAX 512u

enum json_expect {
        JSON_EXPECT_VALUE,
        JSON_EXPECT_FIRST_VALUE, /* or the end of an empty array */
        JSON_EXPECT_NAME,
        JSON_EXPECT_FIRST_NAME, /* or the end of an empty object */
        JSON_EXPECT_COLON,
        JSON_EXPECT_COMMA, /* or the end of the object or array */
};

/* Start with {}. Lines and columns count from 0. */
struct json_stream {
        unsigned depth_max;     /* may be set to a lower limit than JSON_DEPTH_MAX */
        const char *not_object; /* may be set to the error for input that is not an object */
        enum json_expect expect;
        size_t depth;
        char closers[JSON_DEPTH_MAX + 1]; /* '}' or ']' for each open level */
        bool is_in_list;                  /* the outermost level is an array of objects */
        size_t n_token;                   /* bytes already scanned of an incomplete token */
        uint64_t line, column;            /* of the next token */

        /* Where the object that was returned last, or the error, is. */
        uint64_t object_line, object_column;
        uint64_t element; /* its number in the list, from 1; 0 outside a list */
        char error[JSON_ERROR_MAX];
};

/**
 * json_stream_next() - the next object; used in place of input_next()
 * @ret: @ret_n bytes of valid JSON in UTF-8, borrowed until the next input_fill()
 *
 * Return: 1; 0 more input is needed, or the input has ended; -EBADMSG, described in s->error.
 */
int json_stream_next(struct json_stream *s, struct input *in, const char **ret, size_t *ret_n);
