/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl clean: runs the cleaner on all nodes, and shows how far it is. */

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "api/cleaner-details.h"
#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/progress.h"
#include "drmqctl/every-node.h"
#include "drmqctl/view.h"

static bool arg_progress, arg_wait;

static const struct drmq_cleaner_info *cleaners_of(const struct node_client *n) {
        return n->infos;
}

/* Asks all nodes that have not failed. Returns whether any of them is still cleaning. */
static bool nodes_ask(struct every_node *ns, bool start) {
        bool is_cleaning = false;

        for (struct node_client *n = ns->all; n < ns->all + ns->n; n++) {
                const struct drmq_cleaner_info *infos = NULL;
                int r;

                if (!n->client)
                        continue;
                r = drmq_clean(n->client, start, &infos, &n->n_infos);
                n->infos = infos;
                if (r < 0) {
                        r = connect_error(
                                n->client, r, "Cannot use the cleaner of node %" PRIu64, n->id);
                        every_node_fail(ns, n, r);
                }
                for (size_t i = 0; i < n->n_infos; i++)
                        is_cleaning = is_cleaning || infos[i].is_cleaning;
        }
        return is_cleaning;
}

struct totals {
        uint64_t pending_bytes, read_bytes, freed_bytes, n_finished;
        uint32_t replicas_crc; /* changes when a replica is added or removed */
};

static struct totals nodes_sum(const struct every_node *ns) {
        struct totals sum = { 0 };

        for (const struct node_client *n = ns->all; n < ns->all + ns->n; n++)
                for (size_t i = 0; i < n->n_infos; i++) {
                        const struct drmq_cleaner_info *c = cleaners_of(n) + i;

                        sum.pending_bytes += c->pending_bytes;
                        sum.read_bytes += c->read_bytes;
                        sum.freed_bytes += c->freed_bytes;
                        sum.n_finished += !c->is_cleaning;
                        sum.replicas_crc = crc32c(sum.replicas_crc,
                                                  (uint64_t[]){ c->node_id, c->shard },
                                                  2 * sizeof(uint64_t));
                }
        return sum;
}

static void nodes_wait(struct every_node *ns) {
        const struct totals first = nodes_sum(ns);
        uint32_t started_crc = first.replicas_crc;
        struct progress progress;
        bool is_cleaning;

        progress_init(
                &progress, arg_progress ? PROGRESS_ALWAYS : PROGRESS_ON_TERMINAL, "replicas", 0);
        do {
                const struct timespec pause = { .tv_nsec = 50L * 1000 * 1000 };
                char freed[FORMAT_MAX], note[FORMAT_MAX + 16];
                struct totals sum;
                struct progress_state state;

                (void) nanosleep(&pause, NULL); /* the next request notices an interruption */
                is_cleaning = nodes_ask(ns, /* start= */ false);
                /* A replica that a split or a move has created meanwhile may have copied files
                 * that were not clean yet. */
                if (!is_cleaning && nodes_sum(ns).replicas_crc != started_crc) {
                        is_cleaning = nodes_ask(ns, /* start= */ true);
                        started_crc = nodes_sum(ns).replicas_crc;
                }
                sum = nodes_sum(ns);
                sum.read_bytes -= MIN(sum.read_bytes, first.read_bytes);
                sum.freed_bytes -= MIN(sum.freed_bytes, first.freed_bytes);
                (void) snprintf(
                        note, sizeof(note), "%s freed", format_bytes(freed, sum.freed_bytes));
                state = (struct progress_state){
                        .n = sum.n_finished,
                        .done = sum.read_bytes,
                        .note = note,
                };
                progress.total = sum.read_bytes + sum.pending_bytes;
                (is_cleaning ? progress_update : progress_finish)(&progress, &state);
        } while (is_cleaning && ns->all[0].client);
}

static void
add_row(struct output *o, const struct drmq_cleaner_info *c, const struct cleaner_details *d) {
        output_number(o, c->node_id);
        output_number(o, c->shard);
        output_text(o,
                    c->is_cleaning  ? "cleaning"
                    : c->failure    ? "failed"
                    : c->is_overdue ? "overdue"
                                    : "ok");
        output_number(o, c->log_bytes);
        output_number(o, c->n_packs);
        output_number(o, c->store_bytes);
        output_number(o, c->dead_bytes);
        output_number(o, c->pending_bytes);
        output_number(o, c->freed_bytes);
        output_number(o, c->written_bytes);
        output_number(o, c->read_bytes);
        output_number(o, c->is_overdue);
        output_text(o, c->failure);
        output_number(o, d->deleted_age_ms * USEC_PER_MSEC);
        output_number(o, d->older_bytes);
}

static int nodes_show_cleaners(const struct view *v, struct every_node *ns) {
        static const struct output_column columns[] = {
                { "NODE", "node", OUTPUT_NUMBER },
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "STATE", "state", OUTPUT_TEXT },
                { "LOG", "log_bytes", OUTPUT_BYTES },
                { "PACKS", "packs", OUTPUT_NUMBER },
                { "STORE", "store_bytes", OUTPUT_BYTES },
                { "DEAD", "dead_bytes", OUTPUT_BYTES },
                { "PENDING", "pending_bytes", OUTPUT_BYTES },
                { "FREED", "freed_bytes", OUTPUT_BYTES },
                { "WRITTEN", "written_bytes", OUTPUT_BYTES },
                { NULL, "read_bytes", OUTPUT_BYTES },
                { NULL, "overdue", OUTPUT_YES_NO },
                { NULL, "failure", OUTPUT_TEXT },
                { "DELETED-AGE", "deleted_age_usec", OUTPUT_DURATION },
                { "OLD-PACKS", "old_pack_bytes", OUTPUT_BYTES },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();

        for (const struct node_client *n = ns->all; n < ns->all + ns->n; n++)
                for (const struct drmq_cleaner_info *c = cleaners_of(n);
                     c < cleaners_of(n) + n->n_infos;
                     c++) {
                        add_row(o,
                                c,
                                cleaner_details(cleaners_of(n), n->n_infos) + (c - cleaners_of(n)));
                        if (c->failure && !c->is_cleaning) {
                                log_error("Node %" PRIu64 " cannot clean shard %" PRIu64 ": %s",
                                          c->node_id,
                                          c->shard,
                                          c->failure);
                                ns->status = ns->status != 0 ? ns->status : EXIT_FAILED;
                        }
                }
        r = output_size(o) > 0 ? view_show(v, o) : 0;
        return r < 0 ? r : ns->status;
}

static int run(const struct view *v, bool start) {
        _cleanup_(every_node_done) struct every_node ns = { 0 };
        int r;

        r = every_node_find(v, "It will clean its replicas after it returns", &ns);
        if (r != 0)
                return r;

        /* The first request to a shard's leader may enable the cleaner, too late for the followers that were
         * asked before. */
        if (start && ns.n > 1)
                (void) nodes_ask(&ns, start);
        if (nodes_ask(&ns, start) && arg_wait)
                nodes_wait(&ns);
        return nodes_show_cleaners(v, &ns);
}

static int clean_start(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        return run(userdata, /* start= */ true);
}

static int clean_status(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        return run(userdata, /* start= */ false);
}

static const struct verb_option start_options[] = {
        { "wait", NULL, "wait until it is finished", .flag = &arg_wait },
        { "progress", NULL, "show progress", .flag = &arg_progress },
        {},
};

const struct verb clean_verbs[] = {
        { "clean",
          "",
          "free the disk space of deleted messages now, on all nodes",
          clean_start,
          .example = "clean --wait",
          .options = start_options },
        { "clean status",
          "",
          "show the cleaner of each replica",
          clean_status,
          .example = "clean status --table" },
        {},
};
