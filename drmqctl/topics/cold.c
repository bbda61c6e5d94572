/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl cold: the messages in the cluster's bucket. */

#include <inttypes.h>

#include "base/logging.h"
#include "cli/cold-summary.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/view.h"

static bool arg_force, arg_wait;

static struct output *shard_table(const struct drmq_cold_info *info) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "LEADER", "leader", OUTPUT_NUMBER },
                { "STATE", "state", OUTPUT_TEXT },
                { "LOCAL", "local_bytes", OUTPUT_BYTES },
                { "COLD", "cold_bytes", OUTPUT_BYTES },
                { "OBJECTS", "objects", OUTPUT_NUMBER },
                { "PENDING", "pending_bytes", OUTPUT_BYTES },
                { "LAG", "upload_lag_usec", OUTPUT_DURATION },
                { NULL, "garbage_bytes", OUTPUT_BYTES },
                { "ERRORS", "errors", OUTPUT_NUMBER },
                { "SAVED", "saved", OUTPUT_TIME },
                { NULL, "failure", OUTPUT_TEXT },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (const struct drmq_cold_shard *s = info->shards; s < info->shards + info->n_shards;
             s++) {
                output_number(o, s->shard);
                if (s->leader_node_id > 0)
                        output_number(o, s->leader_node_id);
                else
                        output_none(o);
                output_text(o, cold_shard_state(s));
                output_number(o, s->local_bytes);
                output_number(o, s->cold_bytes);
                output_number(o, s->n_objects);
                output_number(o, s->pending_bytes);
                output_number(o, s->lag_usec);
                output_number(o, s->garbage_bytes);
                output_number(o, s->n_errors);
                output_time(o, s->checkpoint_ms);
                output_text(o, s->failure);
        }
        return o;
}

static struct output *topic_table(const struct drmq_cold_info *info) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "LOCAL", "local_bytes", OUTPUT_BYTES },
                { "COLD", "cold_bytes", OUTPUT_BYTES },
                { "PENDING", "pending_bytes", OUTPUT_BYTES },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < info->n_topics; i++) {
                output_text(o, info->topics[i].name);
                output_number(o, info->topics[i].local_bytes);
                output_number(o, info->topics[i].cold_bytes);
                output_number(o, info->topics[i].pending_bytes);
        }
        return o;
}

static void log_failures(const struct drmq_cold_info *info) {
        for (const struct drmq_cold_node *n = info->nodes; n < info->nodes + info->n_nodes; n++)
                if (n->failure)
                        log_error("Node %" PRIu64 ": %s", n->node_id, n->failure);
        for (const struct drmq_cold_shard *s = info->shards; s < info->shards + info->n_shards; s++)
                if (s->failure)
                        log_error("Shard %" PRIu64 ": %s", s->shard, s->failure);
                else if (s->leader_node_id == 0)
                        log_error("Shard %" PRIu64 " has no leader", s->shard);
}

static int show(const struct view *v, bool fails_with_cluster) {
        static const struct output_column columns[] = {
                { "Bucket", "url", OUTPUT_TEXT },
                { "State", "state", OUTPUT_TEXT },
                { "Local", "local_bytes", OUTPUT_BYTES },
                { "Cold", "cold_bytes", OUTPUT_BYTES },
                { "Objects", "objects", OUTPUT_NUMBER },
                { "Pending", "pending_bytes", OUTPUT_BYTES },
                { "Upload lag", "upload_lag_usec", OUTPUT_DURATION },
                { "To delete", "garbage_bytes", OUTPUT_BYTES },
                { "Errors", "errors", OUTPUT_NUMBER },
                { NULL, "failure", OUTPUT_TEXT },
                { "Shards", "shards", OUTPUT_LIST },
                { "Topics", "topics", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct drmq_cold_info *info;
        struct cold_summary sum;
        int r;

        r = drmq_cold_status(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the status of cold storage");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();

        sum = cold_summarize(info);
        output_text(o, sum.url);
        output_text(o, sum.state);
        output_number(o, sum.all.local_bytes);
        output_number(o, sum.all.cold_bytes);
        output_number(o, sum.all.n_objects);
        output_number(o, sum.all.pending_bytes);
        output_number(o, sum.all.lag_usec);
        output_number(o, sum.all.garbage_bytes);
        output_number(o, sum.all.n_errors);
        output_text(o, sum.all.failure);
        output_list(o, shard_table(info));
        output_list(o, topic_table(info));
        r = view_show(v, o);
        if (r < 0 || !fails_with_cluster)
                return r;
        log_failures(info);
        if (sum.all.is_unconditional)
                log_warning(
                        "The store has no conditional writes, so a second writer is detected only if its listings are up to date");
        return sum.all.failure ? EXIT_FAILED : 0;
}

static int cold_show_status(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        return show(userdata, /* fails_with_cluster= */ true);
}

static int cold_run_flush(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const int r = drmq_cold_flush(v->client, arg_wait);

        if (r < 0)
                return connect_error(v->client, r, "Cannot flush to the bucket");
        return show(v, /* fails_with_cluster= */ false);
}

static int cold_run_takeover(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        r = view_confirm(
                "Take the bucket over? Any other copy of cluster %.32s can then no longer use it%s.",
                args[0],
                arg_force ? ", and the objects that this cluster does not know will be lost" : "");
        if (r != 0)
                return r;
        r = drmq_cold_take_over(v->client, args[0], arg_force);
        return r < 0 ? connect_error(v->client, r, "Cannot take the bucket over") : 0;
}

static int cold_run_accept_loss(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        r = view_confirm(
                "Give up the messages that cannot be read from %zu object(s)? Groups will skip them.",
                n_args);
        for (size_t i = 0; r == 0 && i < n_args; i++) {
                r = drmq_cold_accept_loss(v->client, args[i]);
                if (r < 0)
                        return connect_error(v->client, r, "Cannot declare %s lost", args[i]);
        }
        return r;
}

static const struct verb_option wait_options[] = {
        { "wait", NULL, "wait until it is finished", .flag = &arg_wait },
        {},
};

static const struct verb_option takeover_options[] = {
        { "force", NULL, "even if data may be lost", .flag = &arg_force },
        OPTION_YES,
        {},
};

const struct verb cold_verbs[] = {
        { "cold status",
          "",
          "show local and cold bytes, the upload lag and errors",
          cold_show_status,
          .example = "cold status --table" },
        { "cold flush",
          "",
          "upload messages to the bucket now, and remove their local copies",
          cold_run_flush,
          .example = "cold flush --wait",
          .options = wait_options },
        { "cold takeover",
          "CLUSTER",
          "let a restored cluster write to the bucket of the original",
          cold_run_takeover,
          .example = "cold takeover 5a0c77e1d2b94f60a1c3e5f708192a3b",
          .details = "CLUSTER is the id of the original, which cold status reports.",
          .options = takeover_options },
        { "cold accept-loss",
          "KEY...",
          "give up the messages in missing or corrupt objects",
          cold_run_accept_loss,
          .example = "cold accept-loss CLUSTER/1/NAME.pack",
          .options = yes_options },
        {},
};
