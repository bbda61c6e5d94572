/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Parses the configuration file (--config), and the patterns of --topics and --groups. */

#include "cli/options.h"

struct config_line {
        const struct option_spec *option;
        char *argument; /* "--name=value" */
        unsigned number;
};

/* The keys are the options of a program that have a value, except --config. */
struct config_file {
        const struct program *program;
        struct config_line lines[OPTIONS_MAX];
        size_t n;
        char error[256];
        unsigned error_line;
};

/* @f must be zeroed. Return: 0; -EINVAL, with the first error in @f->error; -ENOMEM. */
int config_file_parse(struct config_file *f,
                      const char *text,
                      size_t n,
                      const struct program *program);
/* Like config_file_parse(), but reads the file, and logs errors. An unreadable file is -EINVAL too. */
int config_file_load(struct config_file *f, const char *path, const struct program *program);
void config_file_done(struct config_file *f);

/* Names, in which '*' matches any text. One that begins with '!' excludes what it matches. */
struct patterns {
        char **all;
        size_t n, n_allocated;
};

/* Adds the items of a list. Commas separate them; for topics, whose names have no spaces, spaces do too. Each may
 * be quoted. Return: 0; -EINVAL the list is empty, or an item cannot match any name; -ENOMEM. */
int patterns_parse(struct patterns *p, const char *list, bool is_topic);
bool patterns_match(const struct patterns *p, const char *name);
bool patterns_exclude(const struct patterns *p, const char *name);
/* Whether the list is "!*". */
bool patterns_are_none(const struct patterns *p);
void patterns_done(struct patterns *p);
