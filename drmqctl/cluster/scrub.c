/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>
#include <time.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/progress.h"
#include "drmqctl/every-node.h"
#include "drmqctl/view.h"

static bool arg_progress, arg_wait;

/* Asks all nodes that have not failed. Returns whether any of them is still busy. */
static bool ask(struct every_node *ns, bool start) {
        bool is_busy = false;

        for (struct node_client *n = ns->all; n < ns->all + ns->n; n++) {
                const struct drmq_scrub_info *info = NULL;
                const int r = n->client ? drmq_scrub(n->client, start, &info) : 0;

                n->infos = info;
                if (r < 0)
                        every_node_fail(ns,
                                        n,
                                        connect_error(n->client,
                                                      r,
                                                      "Cannot use the scrubber of node %" PRIu64,
                                                      n->id));
                is_busy = is_busy || (info && info->is_busy);
        }
        return is_busy;
}

static void wait_for_all(struct every_node *ns) {
        struct progress progress;
        bool is_busy;

        progress_init(&progress, arg_progress ? PROGRESS_ALWAYS : PROGRESS_ON_TERMINAL, "nodes", 0);
        do {
                const struct timespec pause = { .tv_nsec = 50L * 1000 * 1000 };
                struct progress_state state = { 0 };

                (void) nanosleep(&pause, NULL); /* the next request notices an interruption */
                is_busy = ask(ns, /* start= */ false);
                progress.total = 0;
                for (const struct node_client *n = ns->all; n < ns->all + ns->n; n++) {
                        const struct drmq_scrub_info *info = n->infos;

                        if (!info)
                                continue;
                        state.n += !info->is_busy;
                        state.n_bytes += info->done_bytes;
                        progress.total += info->total_bytes;
                }
                state.done = state.n_bytes;
                (is_busy ? progress_update : progress_finish)(&progress, &state);
        } while (is_busy && ns->all[0].client);
}

static struct output *corruption_rows(const struct drmq_scrub_info *info) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "FILE", "file", OUTPUT_TEXT },
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "FIRST", "first_offset", OUTPUT_NUMBER },
                { "LAST", "last_offset", OUTPUT_NUMBER },
                { "LOST", "lost", OUTPUT_YES_NO },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < info->n_corruptions; i++) {
                const struct drmq_corruption *c = info->corruptions + i;
                const uint64_t numbers[] = { c->partition, c->first_offset, c->last_offset };

                output_number(o, c->shard);
                output_text(o, c->file);
                output_text(o, c->topic);
                for (size_t k = 0; k < ELEMENTSOF(numbers); k++)
                        if (c->topic)
                                output_number(o, numbers[k]);
                        else
                                output_none(o);
                output_number(o, c->is_lost);
        }
        return o;
}

static const struct output_column node_columns[] = {
        { "NODE", "node", OUTPUT_NUMBER },
        { "STATE", "state", OUTPUT_TEXT },
        { "CHECKED", "checked_bytes", OUTPUT_BYTES },
        { "TOTAL", "total_bytes", OUTPUT_BYTES },
        { "FOUND", "found", OUTPUT_NUMBER },
        { "REPAIRED", "repaired", OUTPUT_NUMBER },
        { "CORRUPT", "corrupt", OUTPUT_NUMBER },
        { "FINISHED", "finished", OUTPUT_TIME },
        { "NEXT", "next", OUTPUT_TIME },
        { NULL, "running", OUTPUT_YES_NO },
        { NULL, "failure", OUTPUT_TEXT },
        { NULL, "corruption", OUTPUT_LIST }, /* only in a record */
};

static void add_node(struct output *o, const struct drmq_scrub_info *info) {
        const bool is_running = info->is_running || info->is_busy;

        output_number(o, info->node_id);
        output_text(o,
                    info->n_corruptions > 0 ? "corrupt"
                    : is_running            ? "scrubbing"
                    : info->failure         ? "failed"
                    : info->next_ms == 0    ? "off"
                                            : "ok");
        output_number(o, info->done_bytes);
        output_number(o, info->total_bytes);
        output_number(o, info->n_found);
        output_number(o, info->n_repaired);
        output_number(o, info->n_corruptions + info->n_omitted);
        output_time(o, info->finished_ms);
        output_time(o, info->next_ms);
        output_number(o, is_running);
        output_text(o, info->failure);
}

static int show_json(const struct view *v, const struct drmq_scrub_info *info) {
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(node_columns, ELEMENTSOF(node_columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        add_node(o, info);
        output_list(o, corruption_rows(info));
        return view_show(v, o);
}

/* Returns whether there was a problem. */
static bool log_problems(const struct drmq_scrub_info *info) {
        for (size_t i = 0; i < info->n_corruptions; i++) {
                const struct drmq_corruption *c = info->corruptions + i;

                if (c->topic)
                        log_error("Node %" PRIu64 ": offsets %" PRIu64 " to %" PRIu64
                                  " of topic %s, partition %" PRIu32 ", are %s (%s)",
                                  info->node_id,
                                  c->first_offset,
                                  c->last_offset,
                                  c->topic,
                                  c->partition,
                                  c->is_lost ? "lost" : "corrupt and not repaired yet",
                                  c->file ? c->file : "unknown file");
                else
                        log_error("Node %" PRIu64 ": shard %" PRIu64 " is corrupt (%s)",
                                  info->node_id,
                                  c->shard,
                                  c->file ? c->file : "unknown file");
        }
        if (info->n_omitted > 0)
                log_error("Node %" PRIu64 ": %" PRIu64 " more ranges are corrupt",
                          info->node_id,
                          info->n_omitted);
        if (info->failure)
                log_error("Node %" PRIu64 " could not check a file: %s",
                          info->node_id,
                          info->failure);
        return info->n_corruptions > 0 || info->failure;
}

static int show(const struct view *v, struct every_node *ns) {
        _cleanup_(output_freep) struct output *o = NULL;
        int r = 0;

        if (output_new(node_columns, ELEMENTSOF(node_columns) - 1, OUTPUT_ROWS, &o) < 0)
                return log_oom();

        for (const struct node_client *n = ns->all; n < ns->all + ns->n && r >= 0; n++)
                if (n->infos && v->form == OUTPUT_JSON)
                        r = show_json(v, n->infos);
                else if (n->infos)
                        add_node(o, n->infos);
        if (r >= 0 && output_size(o) > 0)
                r = view_show(v, o);

        for (const struct node_client *n = ns->all; n < ns->all + ns->n; n++)
                if (n->infos && log_problems(n->infos) && ns->status == 0)
                        ns->status = EXIT_FAILED;
        return r < 0 ? r : ns->status;
}

static int run(const struct view *v, bool start) {
        _cleanup_(every_node_done) struct every_node ns = { 0 };
        int r;

        r = every_node_find(v, "The state of its files is unknown", &ns);
        if (r != 0)
                return r;

        if (ask(&ns, start) && arg_wait)
                wait_for_all(&ns);
        return show(v, &ns);
}

static int scrub_start(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        return run(userdata, /* start= */ true);
}

static int scrub_status(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        return run(userdata, /* start= */ false);
}

static const struct verb_option start_options[] = {
        { "wait", NULL, "wait until it is finished", .flag = &arg_wait },
        { "progress", NULL, "show progress", .flag = &arg_progress },
        {},
};

const struct verb scrub_verbs[] = {
        { "scrub start",
          "",
          "verify all files now, on all nodes, and repair what is corrupt",
          scrub_start,
          .example = "scrub start --wait",
          .options = start_options },
        { "scrub status",
          "",
          "show the scrubber of each node, and what is corrupt",
          scrub_status,
          .example = "scrub status --table" },
        {},
};
