/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the verbs of drmqctl get: whom to ask, what was asked, how to show the answer. */

#include "cli/output.h"
#include "cli/verbs.h"
#include "drmq.h"
#include "state/cluster/review.h"

/* The most that a node allows for a topic, and for a shard. */
#define VIEW_PARTITIONS_MAX 10000u
#define VIEW_REPLICAS_MAX 7u

struct view {
        drmq_client *client; /* NULL for an offline verb */
        enum output_form form;
        const char *brokers; /* --brokers; NULL: not given */
        usec_t timeout_usec; /* --timeout */
};

/* For the verbs that call view_confirm(). */
extern bool arg_yes;
#define OPTION_YES                                                                                 \
        { "yes", NULL, "do not ask for confirmation", .flag = &arg_yes }
extern const struct verb_option yes_options[];

/* Creates the client. Return: 0; EXIT_USAGE or a negative errno, logged. */
int view_connect(struct view *v);

/* Whether the output is a table, which is for people and not for programs. */
bool view_is_table(const struct view *v);
/* Prints @o, or says why not. Return: 0; negative errno, logged. */
int view_show(const struct view *v, const struct output *o);

/* Asks on a terminal, "… [y/N] "; with --yes nobody. Return: 0 go on; EXIT_FAILED no, logged;
 * EXIT_USAGE nobody can be asked, logged. */
int view_confirm(const char *format, ...) _printf_(1, 2);
/* The same question, to be asked once it is known that somebody is there. */
bool view_ask(const char *format, ...) _printf_(1, 2);

/* Warns of each missing or unreadable pack and each lost manifest in a data directory. Returns their number. */
unsigned log_warn_of_packs(const char *path);
/* Warns if a repair cannot be sure of the users, permissions and settings. */
void log_warn_of_review(enum review review, bool had_other_nodes);
/* Ends the transactions of a directory that has lost entries. Returns EXIT_DONE or an error, logged. */
struct io;
int log_end_transactions(struct io *io, const char *path);
