/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the verbs of drmq-snapshot get. */

#include "base/time.h"
#include "cli/output.h"
#include "drmq.h"

struct tool {
        const char *brokers;
        usec_t timeout_usec;
        enum output_form form;
        const char *to;          /* --to; NULL: not given */
        const char *dir;         /* --dir */
        const char *name;        /* --name */
        const char *data_dir;    /* --data-dir */
        const char *from_bucket; /* --from-bucket */
        const char *bucket;      /* --bucket */
        int level;               /* --level; 0: the default */
        uint64_t n_keep;         /* --keep */
        bool progress;           /* --progress */
        bool accepts_split;      /* --accept-split */
        bool is_cluster;         /* --cluster, which may be implied */
        uint32_t n_replicas;     /* --replicas; 0: as in the backup */
        bool own_shards;         /* --own-shards */
        const char *status_stem; /* --status */
        const char *topic;       /* of restore-topic */
        const char *new_name;    /* --as */
        const char *retention;   /* --retention */
        uint64_t retention_ms;   /* its value */
        bool copies_schedules;   /* --with-schedules */
        bool skips_schedules;    /* --without-schedules */
};

/* The verbs (cli/verbs.h): @userdata is the struct tool. Return: a status of cli/exit-code.h, or a
 * negative errno, logged. */
int create_run(char **args, size_t n_args, void *userdata);
int list_run(char **args, size_t n_args, void *userdata);
int delete_run(char **args, size_t n_args, void *userdata);
int inspect_run(char **args, size_t n_args, void *userdata);
int verify_run(char **args, size_t n_args, void *userdata);
int restore_run(char **args, size_t n_args, void *userdata);
int restore_topic_run(char **args, size_t n_args, void *userdata);
int rotate_run(char **args, size_t n_args, void *userdata);
int drill_run(char **args, size_t n_args, void *userdata);

/* Finds the path of the newest backup in a directory or at a URL. Leaves @ret alone if there is none.
 * With @topic, it skips the backups that lack that topic, and fails if all do.
 * Return: 0; a negative errno, logged. */
int rotate_find_newest(const char *dir, const char *topic, char **ret);
/* Returns 0 if the archive is known to lack the topic, otherwise 1, or a negative errno, logged. */
int archive_may_have_topic(const char *file, const char *topic);

/* The steps that rotate shares with create and verify. They return what the verbs return. The caller
 * releases @ret (drmq-snapshot/check.h), also after an error. */
struct verified;
enum create_mode {
        CREATE_AND_PRINT,
        CREATE_QUIETLY,
        CREATE_UNVERIFIED, /* also quiet; the caller verifies the archive and its cold data */
};
/* With --cluster, -EREMOTE means that the cluster cannot be backed up now. */
int create_archive(const struct tool *t, enum create_mode mode);
int verify_archive(const char *file, const struct tool *t, struct verified *ret);
int show_verified(const char *file, const struct verified *v, enum output_form form);

/* The verb "list" with a URL. */
int list_bucket(const char *url, const struct tool *t);

#define BACKUP_NAME_MAX 64u
/* Makes a name from the current time. The names sort by time. */
void backup_name(char dest[static BACKUP_NAME_MAX]);

/* For the signal handler: what is under way ends soon. */
void create_interrupt(void);
/* Names the client whose call that interrupts, or NULL. */
void create_set_interruptible(drmq_client *c);
