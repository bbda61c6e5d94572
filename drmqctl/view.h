/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the verbs of drmqctl get: whom to ask, what was asked, how to show the answer. */

#include "cli/output.h"
#include "drmq.h"
#include "state/cluster/review.h"
#include "drmqctl/topics/topic-settings.h"

struct view {
        drmq_client *client;
        enum output_form form;
        uint32_t n_partitions; /* --partitions; 0: not given */
        bool if_not_exists, yes, force;
        struct topic_settings settings; /* --retention and the like */
        const char *before;             /* --before; NULL: not given */
        const char *at;                 /* --at; NULL: not given */
        const char *to;                 /* --to; NULL: not given */
        const char *data_dir;           /* --data-dir; NULL: not given */
        const char *with;               /* --with; NULL: not given */
        const char *reason;             /* --reason; NULL: not given */
        usec_t timeout_usec;            /* --timeout */
        uint32_t n_replicas;            /* --replicas; 0: not given */
        bool is_rack_aware;             /* --rack-aware */
        uint32_t partition;             /* --partition, where has_partition */
        bool has_partition;
        uint64_t delay_usec; /* --delay; 0: not given */
        double rate;         /* --rate, a second; 0: not given */
        bool accept_loss;
        bool is_auto;   /* --auto */
        uint64_t shard; /* --shard, where has_shard */
        uint64_t from_index;
        bool has_shard, groups, progress, wait;
        const char *job_state, *cursor; /* --state, --cursor; NULL: not given */
        uint64_t limit;                 /* --limit; 0: not given */
        uint64_t n_rounds;              /* --count; 0: not given */
        uint64_t interval_usec;         /* --interval; 0: not given */
};

/* Prints @o, or says why not. Return: 0; negative errno, logged. */
int view_show(const struct view *v, const struct output *o);

/* Asks on a terminal, "… [y/N] "; with --yes nobody. Return: 0 go on; EXIT_FAILED no, logged;
 * EXIT_USAGE nobody can be asked, logged. */
int view_confirm(const struct view *v, const char *format, ...) _printf_(2, 3);
/* The same question, to be asked once it is known that somebody is there. */
bool view_ask(const char *format, ...) _printf_(1, 2);

/* The verbs (cli/verbs.h): @userdata is the struct view. Return: a status of cli/exit-code.h, or a
 * negative errno, logged. */
int status_show(char **args, size_t n_args, void *userdata);
int leader_show(char **args, size_t n_args, void *userdata);
int shards_show(char **args, size_t n_args, void *userdata);
int shards_add(char **args, size_t n_args, void *userdata);
int shards_alter(char **args, size_t n_args, void *userdata);
int transfer_leader(char **args, size_t n_args, void *userdata);
int nodes_show(char **args, size_t n_args, void *userdata);
int node_add(char **args, size_t n_args, void *userdata);
int node_remove(char **args, size_t n_args, void *userdata);
int node_drain(char **args, size_t n_args, void *userdata);
int node_undrain(char **args, size_t n_args, void *userdata);
int node_replace(char **args, size_t n_args, void *userdata);
int watch_show(char **args, size_t n_args, void *userdata);
int metrics_show(char **args, size_t n_args, void *userdata);
int clean_start(char **args, size_t n_args, void *userdata);
int clean_status(char **args, size_t n_args, void *userdata);
int shell_run(char **args, size_t n_args, void *userdata);
int top_show(char **args, size_t n_args, void *userdata);

int topics_list(char **args, size_t n_args, void *userdata);
int topics_create(char **args, size_t n_args, void *userdata);
int topics_describe(char **args, size_t n_args, void *userdata);
int topics_alter(char **args, size_t n_args, void *userdata);
int topics_purge(char **args, size_t n_args, void *userdata);
int topics_delete(char **args, size_t n_args, void *userdata);

int groups_list(char **args, size_t n_args, void *userdata);
int groups_describe(char **args, size_t n_args, void *userdata);
int groups_why(char **args, size_t n_args, void *userdata);
int groups_reset(char **args, size_t n_args, void *userdata);
int groups_ack(char **args, size_t n_args, void *userdata);
int groups_nack(char **args, size_t n_args, void *userdata);
int groups_commit(char **args, size_t n_args, void *userdata);
int groups_pause(char **args, size_t n_args, void *userdata);
int groups_resume(char **args, size_t n_args, void *userdata);
int groups_delete(char **args, size_t n_args, void *userdata);

int dlq_list(char **args, size_t n_args, void *userdata);
int dlq_show(char **args, size_t n_args, void *userdata);
int dlq_redrive(char **args, size_t n_args, void *userdata);
int dlq_purge(char **args, size_t n_args, void *userdata);

int offsets_show(char **args, size_t n_args, void *userdata);

int config_show(char **args, size_t n_args, void *userdata);
int config_set(char **args, size_t n_args, void *userdata);
int config_unset(char **args, size_t n_args, void *userdata);

/* These need no daemon: view.client is NULL. */
int log_dump(char **args, size_t n_args, void *userdata);
int log_verify(char **args, size_t n_args, void *userdata);
int log_salvage(char **args, size_t n_args, void *userdata);
int log_accept_loss(char **args, size_t n_args, void *userdata);
/* Warns of each missing or unreadable pack and each lost manifest in a data directory. Returns their number. */
unsigned log_warn_of_packs(const char *path);
/* Warns if a repair cannot be sure of the users, permissions and settings. */
void log_warn_of_review(enum review review, bool had_other_nodes);
/* Ends the transactions of a directory that has lost entries. Returns EXIT_DONE or an error, logged. */
struct io;
int log_end_transactions(struct io *io, const char *path);
int node_recover(char **args, size_t n_args, void *userdata);
