/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl node recover: a majority is gone for ever, and what is left becomes a cluster of its
 * own. */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/newer.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "base/time.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmqctl/offline/from-bucket.h"
#include "drmqctl/view.h"
#include "io/io-posix.h"
#include "offline/pruned.h"
#include "offline/recover.h"

static bool arg_accept_loss, arg_has_shard;
static const char *arg_data_dir, *arg_from_bucket;
static uint64_t arg_shard;

/* A node that does not answer so soon says nothing. */
#define NODE_USEC (5 * USEC_PER_SEC)

static bool is_asked(const struct recover_shard *s) {
        return !arg_has_shard || s->number == arg_shard;
}

/* Who interrupts the reading, which may take long, accepts no loss. */
static int check_interrupt(void) {
        return interrupt_count() > 0
                       ? log_error_errno(-ECANCELED,
                                         "Interrupted: %s still belongs to its original cluster",
                                         arg_data_dir)
                       : 0;
}

static bool accepts_loss(void) {
        return interrupt_count() == 0;
}

static bool may_be_in_bucket(const struct recover_shard *s) {
        return is_asked(s) && s->may_be_cold && s->last_index == 0;
}

static void on_lost(void *metadata, const struct partition *p, uint64_t first) {
        const struct topic_partition *tp = state_topic_partition(metadata, p->id);

        if (tp)
                log_warning("%s/%" PRIu32 ": offsets %" PRIu64 " to %" PRIu64 " are lost",
                            tp->topic->name,
                            tp->number,
                            first,
                            p->next_offset - 1);
}

static void warn(const char *text) {
        log_warning("%s", text);
}

/* Rebuilds the shards that have no data here, and completes those that are pruned.
 * Return: 0; an exit status or a negative errno, logged. */
static int use_bucket(struct io *io, struct recover *rec) {
        _cleanup_(from_bucket_done) struct from_bucket b = { 0 };
        size_t n;
        const struct recover_shard *shards = recover_shards(rec, &n);
        int r = from_bucket_open(&b, arg_from_bucket, io, arg_data_dir);

        for (const struct recover_shard *s = shards; s < shards + n && !arg_from_bucket; s++)
                if (may_be_in_bucket(s) || (is_asked(s) && s->has_unlisted)) {
                        log_error(
                                "Nothing was recovered. To keep the cold messages, add --from-bucket with the cluster's cold.url. To give them up, add --from-bucket none");
                        return EXIT_USAGE;
                }

        for (const struct recover_shard *s = shards; r >= 0 && s < shards + n; s++) {
                _cleanup_(catalog_done) struct catalog c = { 0 };

                if (!is_asked(s) || (s->last_index > 0 && !s->has_unlisted))
                        continue;
                r = from_bucket_load(&b, s->number, &c);
                if (r < 0 || (r == 0 && !s->has_unlisted))
                        continue;
                r = s->has_unlisted
                            ? pruned_settle(io, arg_data_dir, s->number, r > 0 ? &c : nullptr, warn)
                            : recover_rebuild(rec, &c, on_lost);
                if (r < 0)
                        return log_error_errno(r, "Cannot write to %s: %m", arg_data_dir);
                if (!s->has_unlisted)
                        log_notice("Shard %" PRIu64 " continues from its state in the bucket",
                                   s->number);
        }
        return MIN(r, 0);
}

static bool has_seed(const struct recover_shard *shards, size_t n, uint64_t child) {
        for (size_t i = 0; i < n; i++)
                if (shards[i].seeded_child == child)
                        return true;
        return false;
}

/* What is there, and what may be missing. */
static int tell(const struct view *v, const struct recover *rec) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "LOCAL", "here", OUTPUT_YES_NO },
                { "LAST", "last_index", OUTPUT_NUMBER },
                { "KNOWN COMMITTED", "commit_index", OUTPUT_NUMBER },
                { "APPENDED", "last_time", OUTPUT_TIME },
                { "VOTERS", "voters", OUTPUT_NUMBER },
                { "PARTITIONS", "partitions", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct recover_shard *shards;
        size_t n;
        int r;

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        shards = recover_shards(rec, &n);
        for (size_t i = 0; i < n; i++) {
                const struct recover_shard *s = shards + i;

                if (!is_asked(s))
                        continue;
                output_number(o, s->number);
                output_number(o, s->is_here);
                if (s->is_here) {
                        output_number(o, s->last_index);
                        output_number(o, s->commit_index);
                        output_number(o, (uint64_t) s->last_time_ms);
                        output_number(o, s->n_voters);
                } else
                        for (unsigned k = 0; k < 4; k++)
                                output_none(o);
                output_number(o, s->n_partitions);
        }
        r = view_show(v, o);
        if (r < 0)
                return r;

        for (size_t i = 0; i < n; i++)
                if (!is_asked(shards + i))
                        continue;
                else if (!shards[i].is_here && has_seed(shards, n, shards[i].number))
                        log_warning(
                                "Shard %" PRIu64
                                " has no replica on this node: its messages from after its split are lost",
                                shards[i].number);
                else if (may_be_in_bucket(shards + i))
                        log_warning(
                                "Shard %" PRIu64
                                " has no data on this node, but may have messages in cold storage. Its other messages are lost",
                                shards[i].number);
                else if (!shards[i].is_here)
                        log_warning("Shard %" PRIu64
                                    " has no replica on this node: its messages are "
                                    "lost, and its %" PRIu64 " %s empty",
                                    shards[i].number,
                                    shards[i].n_partitions,
                                    plural(shards[i].n_partitions,
                                           "partition restarts",
                                           "partitions restart"));
                else if (shards[i].n_voters > 1)
                        log_warning("Shard %" PRIu64 " had %u voters: anything that they "
                                    "acknowledged after entry %" PRIu64 " is missing on this node",
                                    shards[i].number,
                                    shards[i].n_voters,
                                    shards[i].last_index);
        return 0;
}

/* What a node says of the shard that is asked for; NULL: it does not answer. The client's. */
static const struct drmq_shard_view *ask_node(drmq_client *c) {
        const struct drmq_shard_view *views;
        size_t n;

        if (drmq_client_set_timeout(c, NODE_USEC) < 0 ||
            drmq_shards(c, &views, &n, /* ret_node_id= */ NULL) < 0)
                return NULL;
        for (size_t i = 0; i < n; i++)
                if (views[i].shard == arg_shard)
                        return views + i;
        return NULL;
}

/* Whether its log goes on where the one here ends, or tells of a later leader's doing (thesis 3.6.1). */
static bool has_more(const struct drmq_shard_view *its, const struct recover_shard *s) {
        return its->last_term > s->last_term ||
               (its->last_index > s->last_index &&
                (its->last_term == s->last_term || its->last_term == 0));
}

/* Whether the others have nothing against it: nobody leads the shard, and nobody has more of it, by his own word or by
 * saying nothing. Return: 0, and the highest term that they know; EXIT_FAILED, or a negative errno, logged. */
static int ask_others(const struct view *v,
                      const struct recover *rec,
                      const struct recover_shard *s,
                      uint64_t *ret_term) {
        const struct drmq_cluster_info *info;
        int r;

        *ret_term = 0;
        r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client,
                                     r,
                                     "Cannot query the other nodes about shard %" PRIu64,
                                     arg_shard);

        for (size_t i = 0; i < info->n_nodes; i++) {
                const struct drmq_cluster_node *n = info->nodes + i;
                _cleanup_(drmq_client_freep) drmq_client *c = NULL;
                const struct drmq_shard_view *its = NULL;

                if (n->node_id == recover_identity(rec)->node_id || streq(n->state, "removed"))
                        continue;
                if (n->is_up && connect_other(n->address, &c) >= 0)
                        its = ask_node(c);
                if (its && streq(its->role, "leader"))
                        log_error("Node %" PRIu64 " leads shard %" PRIu64
                                  ": there is nothing to recover",
                                  n->node_id,
                                  arg_shard);
                else if (its && has_more(its, s))
                        log_error("Node %" PRIu64 " has a more recent log of shard %" PRIu64 ", up "
                                  "to entry %" PRIu64 ": recover the shard on that node",
                                  n->node_id,
                                  arg_shard,
                                  its->last_index);
                else if (!its && !streq(n->state, "leaving")) /* given up */
                        log_error("Node %" PRIu64 " did not report its state of shard %" PRIu64 " "
                                  "and may have a more recent log: start that node or remove it",
                                  n->node_id,
                                  arg_shard);
                else {
                        *ret_term = MAX(*ret_term, its ? its->term : 0);
                        continue;
                }
                return EXIT_FAILED;
        }
        return 0;
}

/* Of one shard, where the cluster goes on. */
static int recover_one(const struct view *v, struct io *io, struct recover *rec) {
        const struct recover_shard *shards, *s = NULL;
        uint64_t others_term;
        size_t n;
        int r;

        shards = recover_shards(rec, &n);
        for (size_t i = 0; i < n; i++)
                if (is_asked(shards + i))
                        s = shards + i;
        if (!s || !s->is_here) {
                log_error("%s has no replica of shard %" PRIu64 "; 'drmqctl shards' shows "
                          "which nodes have one",
                          arg_data_dir,
                          arg_shard);
                return EXIT_FAILED;
        }

        r = tell(v, rec);
        if (r < 0)
                return r;
        if (s->is_own) {
                log_notice("This node is the only voter of shard %" PRIu64 ": there is "
                           "nothing to recover",
                           arg_shard);
                return EXIT_DONE;
        }
        if (!s->has_lost && s->last_index > 0) {
                log_error("Shard %" PRIu64 " can still regain its quorum: start its other "
                          "nodes. If a node has lost its disk, run 'drmqctl node replace' "
                          "and start that node with an empty data directory. Then start "
                          "this node briefly so that it learns of the replacement",
                          arg_shard);
                return EXIT_FAILED;
        }
        r = ask_others(v, rec, s, &others_term);
        if (r != 0)
                return r;
        if (!arg_accept_loss) {
                log_error("Nothing was changed. With --accept-loss, shard %" PRIu64 " %s",
                          arg_shard,
                          s->last_index > 0 ? "continues from the data on this node"
                          : s->may_be_cold  ? "keeps at most its cold messages"
                                            : "restarts empty");
                return EXIT_USAGE;
        }

        r = check_interrupt() ?: use_bucket(io, rec);
        if (r != 0)
                return r;
        r = recover_run_shard(rec, arg_shard, others_term);
        if (r < 0)
                return log_error_errno(
                        r,
                        "Cannot write to %s: %m; it is safe to run the command again",
                        arg_data_dir);
        log_notice("Shard %" PRIu64 " continues from the data on this node. Start "
                   "node %" PRIu64 " as usual; the other nodes will copy the shard "
                   "from it",
                   arg_shard,
                   recover_identity(rec)->node_id);
        log_warning("Lost offsets are assigned again. Restart the consumers of shard %" PRIu64
                    ", or they may skip new messages",
                    arg_shard);
        return EXIT_DONE;
}

static int node_recover(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        _cleanup_(mem_freep) char *what = NULL;
        struct recover *rec = NULL;
        struct node_identity id;
        struct io *io = NULL;
        char text[FORMAT_MAX];
        int r;

        (void) args;
        (void) n_args;

        if (!arg_data_dir) {
                log_error("node recover needs --data-dir");
                return EXIT_USAGE;
        }
        if (arg_has_shard && arg_shard == 0) {
                log_error("Shard 0 holds the cluster metadata: to recover it, run node "
                          "recover without --shard");
                return EXIT_USAGE;
        }

        /* The rest of the cluster is still running if only one shard is recovered. */
        r = arg_has_shard ? view_connect(userdata) : 0;
        if (r != 0)
                return r;

        r = io_posix_new(NULL, &io);
        if (r >= 0)
                r = recover_new(io,
                                arg_data_dir,
                                arg_accept_loss && !arg_has_shard ? accepts_loss : NULL,
                                &rec,
                                &what);
        if (r == -EBUSY)
                r = log_error_errno(r, "%s is in use: stop its daemon first", arg_data_dir);
        else if (r == -ECANCELED)
                r = check_interrupt();
        else if (r == -ENODATA)
                r = log_error_errno(
                        r, "%s belongs to no cluster: there is nothing to recover", arg_data_dir);
        else if (r == -ENOTDIR)
                log_error("%s is not a node's data directory", arg_data_dir);
        else if (r == -EBADMSG && what && !arg_accept_loss && !arg_has_shard)
                r = log_error_errno(r,
                                    "%s: %s; 'drmqctl log verify' lists the corruption, and "
                                    "--accept-loss recovers without the corrupt data",
                                    arg_data_dir,
                                    what);
        else if (r == -EPROTONOSUPPORT)
                r = log_error_errno(r, "%s " NEWER_FORMAT, arg_data_dir);
        else if (r < 0 && what)
                r = log_error_errno(r, "%s cannot be recovered: %s", arg_data_dir, what);
        else if (r < 0)
                r = log_error_errno(r, "Cannot read %s: %m", arg_data_dir);
        if (r < 0)
                goto finish;
        (void) log_warn_of_packs(arg_data_dir);
        if (arg_has_shard) {
                r = recover_one(v, io, rec);
                goto finish;
        }

        if (recover_n_accepted(rec) > 0)
                log_warning("The corrupt data in %u shard(s) of %s is lost; their logs "
                            "continue after it",
                            recover_n_accepted(rec),
                            arg_data_dir);
        r = tell(v, rec);
        if (r < 0)
                goto finish;
        if (recover_is_done(rec)) {
                log_notice("%s is already a single-node cluster (node %" PRIu64 "): there "
                           "is nothing to recover%s",
                           arg_data_dir,
                           recover_identity(rec)->node_id,
                           recover_n_accepted(rec) > 0 ? "" : ", and nothing was changed");
                log_warn_of_review(recover_review(rec), /* had_other_nodes= */ false);
                r = recover_n_accepted(rec) > 0 ? log_end_transactions(io, arg_data_dir)
                                                : EXIT_DONE;
                goto finish;
        }
        if (!arg_accept_loss) {
                log_error("Nothing was changed. With --accept-loss, this node becomes a "
                          "new cluster without the %zu other nodes; they must never be "
                          "started again with their old data",
                          recover_n_others(rec));
                r = EXIT_USAGE;
                goto finish;
        }

        if (recover_n_accepted(rec) == 0) { /* else there is no way back */
                r = check_interrupt();
                if (r < 0)
                        goto finish;
        }
        r = use_bucket(io, rec);
        if (r != 0)
                goto finish;
        r = recover_run(rec, warn, &id);
        if (r < 0)
                r = log_error_errno(r,
                                    "Cannot write to %s: %m; it is safe to run the command again",
                                    arg_data_dir);
        else {
                log_notice(
                        "%s is now the single-node cluster %s. Start node %" PRIu64 " as "
                        "usual; add other nodes with empty data directories, by 'drmqctl cluster join' "
                        "or 'drmqctl node add'",
                        arg_data_dir,
                        format_id128(text, id.cluster_id),
                        id.node_id);
                log_warn_of_review(recover_review(rec), recover_n_others(rec) > 0);
                if (recover_n_replicated_topics(rec) > 0)
                        log_warning(
                                "%zu topic(s) require more than one replica, so the cluster is degraded until enough nodes have joined it",
                                recover_n_replicated_topics(rec));
                r = log_end_transactions(io, arg_data_dir);
        }

finish:
        recover_free(rec);
        io_posix_free(io);
        return r;
}

static const struct verb_option recover_options[] = {
        { "data-dir",
          "DIR",
          "data directory of a surviving node",
          .text = &arg_data_dir,
          .selects = true },
        { "shard",
          "N",
          "only this shard",
          .flag = &arg_has_shard,
          .u64 = &arg_shard,
          .selects = true },
        { "accept-loss",
          NULL,
          "perform the recovery; data that only other nodes had is lost",
          .flag = &arg_accept_loss },
        { "from-bucket",
          "URL",
          "take shards without a replica from the cold data at URL",
          .text = &arg_from_bucket,
          .selects = true },
        {},
};

const struct verb recover_verbs[] = {
        { "node recover",
          "",
          "recover from a permanent loss of quorum",
          node_recover,
          .example = "node recover --data-dir ./data-1",
          .details = "Stop the node's daemon first. Without --accept-loss, the command only "
                     "prints a report. Read drmqctl(1) before you use it.",
          .options = recover_options,
          .is_offline = true },
        {},
};
