/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the verbs of drmq-snapshot get. */

#include "base/time.h"
#include "cli/output.h"

struct tool {
        const char *brokers;
        usec_t timeout_usec;
        enum output_form form;
        const char *to;       /* --to; NULL: not given */
        const char *dir;      /* --dir */
        const char *name;     /* --name */
        const char *data_dir; /* --data-dir */
        int level;            /* --level; 0: the default */
        uint64_t n_keep;      /* --keep */
        bool progress;        /* --progress */
        bool accepts_split;   /* --accept-split */
};

/* The verbs (cli/verbs.h): @userdata is the struct tool. Return: a status of cli/exit-code.h, or a
 * negative errno, logged. */
int create_run(char **args, size_t n_args, void *userdata);
int list_run(char **args, size_t n_args, void *userdata);
int delete_run(char **args, size_t n_args, void *userdata);
int inspect_run(char **args, size_t n_args, void *userdata);
int verify_run(char **args, size_t n_args, void *userdata);
int restore_run(char **args, size_t n_args, void *userdata);
int rotate_run(char **args, size_t n_args, void *userdata);

/* The steps that rotate shares with create and verify. They return what the verbs return. The caller
 * frees *@ret, also after an error. */
struct archive_reader;
struct manifest;
struct missing_shards;
int create_archive(const struct tool *t, bool is_quiet);
int verify_archive(const char *file,
                   const struct tool *t,
                   struct archive_reader **ret,
                   struct missing_shards *ret_missing);
int show_verified(const char *file,
                  const struct manifest *m,
                  const struct missing_shards *missing,
                  enum output_form form);

/* For the signal handler: what is under way ends soon. */
void create_interrupt(void);
