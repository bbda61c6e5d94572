/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl shards, leader, transfer-leader: who has what of the log, who leads it, how far the others
 * are. */

#include <inttypes.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/gather.h"
#include "drmqctl/members.h"
#include "drmqctl/view.h"

static bool arg_is_auto, arg_cancels;
static const char *arg_to;
static uint32_t arg_n_replicas;

/* A shard that is added is there by then, if its nodes are; looked for at each event, and as often as this. */
#define MADE_USEC (10 * USEC_PER_SEC)
#define LOOK_USEC (100 * USEC_PER_MSEC)

static int parse_shard(const char *s, uint64_t *ret) {
        if (parse_uint64(s, ret) >= 0)
                return 0;
        log_error("'%s' is not a shard number; see drmqctl --help", s);
        return EXIT_USAGE;
}

static int shards_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        int r;

        (void) args;
        (void) n_args;

        r = gathering_new(v->client, /* only_shard= */ NULL, &g);
        if (r < 0)
                return r;
        o = members_rows(g);
        if (!o)
                return log_oom();
        return view_show(v, o);
}

/* Return: 1 it is led, and takes new topics; 0 not yet; negative errno. Who answers may have no replica of it, and
 * not know who leads. */
static int shard_is_there(drmq_client *c, uint64_t shard) {
        const struct drmq_shard_view *views;
        size_t n;
        int r;

        r = drmq_shards(c, &views, &n, /* ret_node_id= */ NULL);
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (views[i].shard == shard && !views[i].is_being_made)
                        return 1;
        return MIN(r, 0);
}

/* Until the shard is there: its nodes make it once they hear of it. Return: as shard_is_there(). */
static int wait_for_shard(drmq_client *c, uint64_t shard) {
        const usec_t until = usec_add(now_monotonic_usec(), MADE_USEC);
        struct drmq_watch at = {};
        int r;

        while ((r = shard_is_there(c, shard)) == 0 && now_monotonic_usec() < until) {
                const struct drmq_event *events;
                size_t n;

                r = drmq_cluster_watch(c, &at, LOOK_USEC, &events, &n);
                if (r < 0)
                        return r;
        }
        return r;
}

static int shards_add(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = { { "SHARD", "shard", OUTPUT_NUMBER } };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        uint64_t shard;
        int r;

        (void) args;
        (void) n_args;

        r = drmq_shard_add(v->client, arg_n_replicas, &shard);
        if (r < 0)
                return connect_error(v->client, r, "Cannot add a shard");
        /* It is decided, whatever comes of it here: who asked again would get another one. */
        if (wait_for_shard(v->client, shard) <= 0)
                log_warning("Shard %" PRIu64 " is still being created; check with 'drmqctl "
                            "shards' that all its nodes are up",
                            shard);
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        output_number(o, shard);
        return view_show(v, o);
}

/* The numbers of the default data shards: a new array, of @ret_n. */
static int list_shards(drmq_client *c, uint64_t **ret, size_t *ret_n) {
        const struct drmq_shard_view *views;
        uint64_t *numbers;
        size_t n, k = 0;
        int r;

        r = drmq_shards(c, &views, &n, /* ret_node_id= */ NULL);
        if (r < 0)
                return connect_error(c, r, "Cannot list shards");
        numbers = new (uint64_t, n + 1);
        if (!numbers)
                return log_oom();

        for (size_t i = 0; i < n; i++)
                if (views[i].shard > 0 && !views[i].is_on_demand)
                        numbers[k++] = views[i].shard;
        *ret = numbers;
        *ret_n = k;
        return 0;
}

static int shards_alter(char **args, size_t n_args, void *userdata) {
        _cleanup_(mem_freep) uint64_t *numbers = NULL;
        const struct view *v = userdata;
        uint64_t one = 0;
        size_t n = 1;
        int r;

        (void) n_args;

        if (arg_n_replicas == 0) {
                log_error("'shards alter' needs --replicas; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = word_is(args[0], "all") ? list_shards(v->client, &numbers, &n)
                                    : parse_shard(args[0], &one);
        if (r != 0)
                return r;

        for (size_t i = 0; i < n; i++) {
                const uint64_t shard = numbers ? numbers[i] : one;

                r = drmq_shard_set_replicas(v->client, shard, arg_n_replicas);
                if (r < 0)
                        return connect_error(v->client, r, "Cannot alter shard %" PRIu64, shard);
        }
        return EXIT_DONE;
}

struct id_list {
        uint64_t *ids;
        size_t n, n_allocated;
};

static void id_list_done(struct id_list *l) {
        mem_free(l->ids);
}

/* Adds the partitions that TOPIC or TOPIC:PARTITION names on the shard. Returns 0, or an exit status or error. */
static int add_partitions(drmq_client *c, uint64_t shard, const char *word, struct id_list *l) {
        const char *colon = strchr(word, ':');
        _cleanup_(mem_freep) char *name =
                mem_asprintf("%.*s", (int) (colon ? (size_t) (colon - word) : strlen(word)), word);
        const struct drmq_topic_info *t;
        const size_t n_before = l->n;
        uint64_t number = 0;
        int r;

        if (!name)
                return log_oom();
        if (colon && parse_uint64(colon + 1, &number) < 0) {
                log_error("'%s' is not a partition number; see drmqctl --help", colon + 1);
                return EXIT_USAGE;
        }
        r = drmq_topic_describe(c, name, &t);
        if (r < 0)
                return connect_error(c, r, "Cannot describe topic %s", name);
        if (!grow(l->ids, l->n_allocated, l->n + t->n_partitions))
                return log_oom();

        for (size_t i = 0; i < t->n_partitions; i++)
                if (t->partitions[i].shard == shard &&
                    (!colon || t->partitions[i].number == number))
                        l->ids[l->n++] = t->partitions[i].id;
        if (l->n > n_before)
                return 0;
        log_error("%s is not on shard %" PRIu64 "; see drmqctl topics describe %s",
                  word,
                  shard,
                  name);
        return EXIT_FAILED;
}

static int shards_split(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = { { "SHARD", "shard", OUTPUT_NUMBER } };
        _cleanup_(output_freep) struct output *o = NULL;
        _cleanup_(id_list_done) struct id_list l = {};
        const struct view *v = userdata;
        uint64_t shard, child = 0;
        int r;

        if (arg_cancels != (n_args == 1)) {
                log_error("'shards split' needs either topics or --cancel; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = parse_shard(args[0], &shard);
        for (size_t i = 1; r == 0 && i < n_args; i++)
                r = add_partitions(v->client, shard, args[i], &l);
        if (r != 0)
                return r;

        r = arg_cancels ? drmq_shard_cancel_split(v->client, shard)
                        : drmq_shard_split(v->client, shard, l.ids, l.n, arg_n_replicas, &child);
        if (r < 0)
                return connect_error(v->client,
                                     r,
                                     "Cannot %s shard %" PRIu64,
                                     arg_cancels ? "cancel the split of" : "split",
                                     shard);
        if (arg_cancels)
                return EXIT_DONE;
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();

        output_number(o, child);
        return view_show(v, o);
}

static int unpin_leader(drmq_client *c, uint64_t shard) {
        const int r = drmq_leader_unpin(c, shard);

        if (r < 0)
                return connect_error(c, r, "Cannot unpin the leader of shard %" PRIu64, shard);
        log_info("The leader of shard %" PRIu64 " is chosen automatically", shard);
        return EXIT_DONE;
}

static int transfer_leader(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        uint64_t shard, to = 0, leader;
        int r;

        (void) n_args;

        r = parse_shard(args[0], &shard);
        if (r != 0)
                return r;
        if (arg_is_auto)
                return unpin_leader(v->client, shard);
        if (arg_to && (parse_uint64(arg_to, &to) < 0 || to == 0)) {
                log_error("Option --to: '%s' is not a node number; see drmqctl --help", arg_to);
                return EXIT_USAGE;
        }

        r = drmq_leader_transfer(v->client, shard, to, &leader);
        if (r < 0)
                return connect_error(
                        v->client, r, "Cannot transfer the leadership of shard %" PRIu64, shard);
        log_info("Node %" PRIu64 " leads shard %" PRIu64, leader, shard);
        return EXIT_DONE;
}

static int leader_show(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "LEADER", "leader", OUTPUT_NUMBER },
                { "TERM", "term", OUTPUT_NUMBER },
        };
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        size_t n_led = 0;
        uint64_t shard = 0;
        int r;

        if (n_args > 0) {
                r = parse_shard(args[0], &shard);
                if (r != 0)
                        return r;
        }

        r = gathering_new(v->client, n_args > 0 ? &shard : NULL, &g);
        if (r < 0)
                return r;
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < g->n_shards; i++) {
                const struct gathered_shard *s = g->shards + i;

                n_led += s->leader_node_id > 0;
                output_number(o, s->view->shard);
                if (s->leader_node_id > 0)
                        output_number(o, s->leader_node_id);
                else
                        output_none(o);
                output_number(o, s->term);
        }
        if (g->n_shards == 0) {
                log_error("There is no shard %" PRIu64, shard);
                return EXIT_FAILED;
        }

        r = view_show(v, o);
        if (r < 0)
                return r;
        return n_led == g->n_shards ? EXIT_DONE : EXIT_UNREACHABLE;
}

static const struct verb_option replicas_options[] = {
        { "replicas",
          "N",
          "number of replicas",
          .u32 = &arg_n_replicas,
          .min = 1,
          .max = VIEW_REPLICAS_MAX },
        {},
};

static const struct verb_option split_options[] = {
        { "replicas",
          "N",
          "number of replicas of the new shard",
          .u32 = &arg_n_replicas,
          .min = 1,
          .max = VIEW_REPLICAS_MAX,
          .excludes = "cancel" },
        { "cancel", NULL, "cancel the shard's split, if it is not too late", .flag = &arg_cancels },
        {},
};

static const struct verb_option transfer_options[] = {
        { "to",
          "NODE",
          "the new leader (default: the most up-to-date replica)",
          .text = &arg_to,
          .excludes = "auto",
          .selects = true },
        { "auto", NULL, "let the balancer choose the leader again", .flag = &arg_is_auto },
        {},
};

const struct verb shards_verbs[] = {
        { "leader",
          "[SHARD]",
          "show the leader of each shard, or of one shard",
          leader_show,
          .example = "leader 1" },
        { "shards",
          "",
          "list the replicas of each shard and their lag",
          shards_show,
          .example = "shards --json" },
        { "shards add",
          "",
          "add a data shard",
          shards_add,
          .example = "shards add --replicas 3",
          .options = replicas_options },
        { "shards alter",
          "SHARD|all",
          "change the number of replicas of a shard",
          shards_alter,
          .example = "shards alter all --replicas 3",
          .details = "--replicas is required, and cannot exceed the number of nodes.",
          .options = replicas_options },
        { "shards split",
          "SHARD [TOPIC[:PARTITION]...]",
          "move partitions to a new shard",
          shards_split,
          .example = "shards split 1 orders:0 orders:1",
          .details = "The split continues in the background.",
          .options = split_options },
        { "transfer-leader",
          "SHARD",
          "move the leadership of a shard to another node",
          transfer_leader,
          .example = "transfer-leader 1 --to 2",
          .details = "--to pins the leadership to that node until you use --auto.",
          .options = transfer_options },
        {},
};
