/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The file that --config names; see drmq-worker(5). Each key stands for a command-line option, so this
 * module checks only the file's structure and leaves the values to the options' parsers. Nothing in a
 * value is expanded.
 */

#include "base/settings.h"

enum worker_key {
        WORKER_TOPIC,
        WORKER_GROUP,
        WORKER_COMMAND,
        WORKER_PARALLELISM,
        WORKER_BROKERS,
        WORKER_FROM,
        WORKER_TO,
        WORKER_KEEP_HEADERS,
        WORKER_STOP_TIMEOUT,
        WORKER_TIME_LIMIT,
        WORKER_SNOOZE_STATUS,
        WORKER_FEED,
        WORKER_END_CANCELLED,
        WORKER_JOURNAL,
        WORKER_USER,
        WORKER_PASSWORD_FILE,
        WORKER_TOKEN_FILE,
        WORKER_CA,
        WORKER_CERT,
        WORKER_CERT_KEY,
        WORKER_SETTING, /* plus an enum drmq_group_key */
        WORKER_N_KEYS = WORKER_SETTING + DRMQ_GROUP_KEYS,
};

struct worker_setting {
        const char *key;
        char *value; /* NULL if the file does not set the key */
        unsigned line;
};

struct worker_file {
        struct worker_setting settings[WORKER_N_KEYS];
        char **topics; /* the words of the key "topic" */
        size_t n_topics;
        char error[512];
        unsigned error_line; /* 0 if the error concerns the whole file */
};

/* Parses @text into @f, which must be zeroed. Returns 0; -EINVAL with the first mistake in @f->error; or
 * -ENOMEM. Call worker_file_done() in every case. */
int worker_file_parse(struct worker_file *f, const char *text, size_t n);

/* Like worker_file_parse(), but reads the file, and lets the shell check the command's syntax without
 * running it. Logs any error as one line. An unreadable file is -EINVAL too. */
int worker_file_load(struct worker_file *f, const char *path);

void worker_file_done(struct worker_file *f);
