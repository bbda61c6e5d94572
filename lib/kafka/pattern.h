/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Topic patterns of KIP-848 consumers, in RE2's syntax without Unicode classes, octal escapes and
 * \x{...}. A pattern must match a whole topic name, which is printable ASCII.
 *
 *  I1  Nothing is allocated, and there is no backtracking: a match visits each instruction at most
 *      once for each position in the name.
 */

#include "base/macro.h"

#define PATTERN_BYTES_MAX 1024u
#define PATTERN_INSTRUCTIONS_MAX 4096u

struct pattern_instruction {
        uint64_t set[2]; /* a bit for each character, or for each kind of position */
        uint32_t visit;  /* when a match last came here */
        int16_t jump;    /* relative, so that a part of the program can be moved or repeated */
        uint8_t op;
};

struct pattern {
        struct pattern_instruction program[PATTERN_INSTRUCTIONS_MAX];
        size_t n;
        uint32_t visit;
        uint64_t n_steps; /* the work of all matches so far */
};

/* Returns NULL, or the reason why @text is rejected. */
const char *pattern_compile(struct pattern *p, const char *text);
bool pattern_matches(struct pattern *p, const char *name);
