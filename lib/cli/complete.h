/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Shell completion from a program's tables. The scripts in completion/ run "TOOL --complete WORD...", with the words
 * up to the cursor. The last word is the one to complete, and may be empty.
 *
 * The first line of the output is "files" or "directories" if the shell should complete those. Otherwise it is
 * "words", and each further line is a candidate, with an optional description after a tab. In "--option=value", only
 * the value is completed.
 *
 * The kind of an argument or value is its name in the help, unless its row has .completes. A kind is FILE, DIR, a name
 * from listings[] in complete.c such as TOPIC, or a word in lower case, which stands for itself. "|" separates
 * alternatives. Other names have no candidates.
 */

#include "cli/options.h"

/* @argv[0] is ignored. Return: as help_print(). */
int complete_print(const struct program *p, int argc, char **argv);
