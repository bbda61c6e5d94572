/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl groups: how consumer groups are, where a message is, and what they are told to do. */

#include <inttypes.h>
#include <unistd.h>

#include "api/groups/overview.h"
#include "api/groups/standalone.h"
#include "api/jobs/unjoined.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/group-settings.h"
#include "cli/lease.h"
#include "cli/survey.h"
#include "cli/where.h"
#include "drmqctl/groups/groups-alter.h"
#include "drmqctl/groups/groups-ordered.h"
#include "drmqctl/groups/jobs.h"
#include "drmqctl/group-cells.h"
#include "dlq/job-text.h"
#include "drmqctl/groups/dlq.h"
#include "drmqctl/topics/transactions.h"
#include "drmqctl/view.h"

static bool arg_all, arg_has_partition;
static const char *arg_to, *arg_reason;
static uint32_t arg_partition;
static uint64_t arg_delay_usec;

/* The oldest messages are read of so many partitions. */
#define OLDEST_PARTITIONS_MAX 100u
#define OLDEST_WAIT_USEC USEC_PER_SEC

/* ---- Status ---- */

static void put_summary(struct output *o, const struct group_summary *s, bool lacks_members) {
        const bool has_leases = s->kind == GROUP_KIND_LEASES;
        const uint64_t of_leases[] = { s->n_leased, s->n_delayed, s->n_redelivered, s->n_dead };

        output_text(o, s->group);
        output_text(o, s->topic);
        output_text(o, group_kind_name(s->kind));
        output_members(o, s, lacks_members);
        output_number_if_known(o, s->is_known, s->lag);
        for (size_t i = 0; i < ELEMENTSOF(of_leases); i++)
                output_of_leases(o, s, of_leases[i]);
        if (has_leases)
                output_number(o, s->why_paused != NULL);
        else
                output_none(o);
        output_number_if_known(o, s->is_known, s->n_due);
        output_number_if_known(o, s->is_known, s->oldest_due_usec / USEC_PER_SEC * USEC_PER_SEC);
        output_of_leases(o, s, s->n_retrying);
}

static void warn_of_unjoined(const struct group_overview *all) {
        for (const struct group_summary *s = all->summaries; s < all->summaries + all->n_summaries;
             s++)
                if (s->n_unjoined > 0)
                        log_warning(UNJOINED_WARNING, s->group, s->n_unjoined, s->topic);
}

static int groups_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "GROUP", "group", OUTPUT_TEXT },
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "KIND", "kind", OUTPUT_TEXT },
                { "MEMBERS", "members", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "LEASED", "leased", OUTPUT_NUMBER },
                { "DELAYED", "delayed", OUTPUT_NUMBER },
                { "REDELIVERED", "redelivered", OUTPUT_NUMBER },
                { "DEAD", "dead", OUTPUT_NUMBER },
                { "PAUSED", "paused", OUTPUT_YES_NO },
                { "DUE", "due", OUTPUT_NUMBER },
                { "OLDEST", "oldest_due_usec", OUTPUT_DURATION },
                { NULL, "retrying", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        struct group_overview all;
        int r;

        (void) args;
        (void) n_args;

        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();
        r = client_group_overview(
                v->client, &(struct overview_query){ .wait_usec = SURVEY_WAIT_USEC }, &all);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list groups");
        for (size_t i = 0; i < all.n_unavailable_shards; i++)
                log_warning(
                        "The list is incomplete: shard %" PRIu64
                        " has no leader or does not respond, so the groups of its topics are missing or have unknown figures",
                        all.unavailable_shards[i]);
        if (all.lacks_members)
                log_warning(
                        "The list is incomplete: shard 0 has no leader or does not respond, so the members of ordered groups are unknown");
        warn_of_unjoined(&all);

        for (const struct group_summary *s = all.summaries; s < all.summaries + all.n_summaries;
             s++)
                if (s->kind == GROUP_KIND_LEASES &&
                    (arg_all || !view_is_table(v) || !step_origin(s->topic)))
                        put_summary(o, s, all.lacks_members);
        for (const struct group_summary *s = all.summaries; s < all.summaries + all.n_summaries;
             s++)
                if (s->kind != GROUP_KIND_LEASES)
                        put_summary(o, s, all.lacks_members);
        r = view_show(v, o);
        return r >= 0 && (all.n_unavailable_shards > 0 || all.lacks_members) ? EXIT_PARTLY : r;
}

/* When a message was sent. Return: 1; 0 it cannot be read; a negative errno. */
static int read_time(const struct view *v,
                     const char *topic,
                     uint32_t partition,
                     uint64_t offset,
                     int64_t *ret_ms) {
        const drmq_message *m;
        drmq_consumer *k = NULL;
        int r;

        r = drmq_consumer_new(v->client, &k);
        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(k, true);
        if (r >= 0)
                r = drmq_consumer_subscribe(
                        k, topic, &partition, 1, DRMQ_FROM_OFFSET, (int64_t) offset);
        if (r >= 0)
                r = drmq_consumer_poll(k, 1, OLDEST_WAIT_USEC);
        if (r > 0) {
                m = drmq_consumer_message(k, 0);
                *ret_ms = drmq_message_timestamp_ms(m);
                r = drmq_message_offset(m) == offset; /* else it has expired */
        }
        drmq_consumer_free(k);
        return r;
}

/* Of the oldest message that is not done; 0: it cannot be read, or there is none. */
static int64_t oldest_ms(const struct view *v, const struct drmq_group_info *g) {
        int64_t ms;

        return g->n_left > 0 && read_time(v, g->topic, g->partition, g->first_offset, &ms) > 0 ? ms
                                                                                               : 0;
}

static struct output *
group_partition_rows(const struct view *v, const struct drmq_group_info *infos, size_t n) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "OLDEST", "oldest_offset", OUTPUT_NUMBER },
                { "SENT", "oldest_time", OUTPUT_TIME },
                { "NEXT", "next_offset", OUTPUT_NUMBER },
                { "END", "end_offset", OUTPUT_NUMBER },
                { "LEASED", "leased", OUTPUT_NUMBER },
                { "WAITING", "waiting", OUTPUT_NUMBER },
                { "DELAYED", "delayed", OUTPUT_NUMBER },
                { "ACKED", "acknowledged", OUTPUT_NUMBER },
                { "REDELIVERED", "redelivered", OUTPUT_NUMBER },
                { "DEAD", "dead", OUTPUT_NUMBER },
                { NULL, "dying", OUTPUT_NUMBER },
                { NULL, "expired", OUTPUT_NUMBER },
                { NULL, "lost", OUTPUT_NUMBER },
                { NULL, "resets", OUTPUT_NUMBER },
                { "PAUSED", "paused", OUTPUT_YES_NO },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < n; i++) {
                const struct drmq_group_info *g = &infos[i];

                output_text(o, g->topic);
                output_number(o, g->partition);
                output_number(o, g->n_left);
                if (g->n_left > 0)
                        output_number(o, g->first_offset);
                else
                        output_none(o);
                output_time(o, i < OLDEST_PARTITIONS_MAX ? oldest_ms(v, g) : 0);
                output_number(o, g->next_offset);
                output_number(o, g->end_offset);
                output_number(o, g->n_leased);
                output_number(o, g->n_waiting);
                output_number(o, g->n_delayed);
                output_number(o, g->n_acked);
                output_number(o, g->n_redelivered);
                output_number(o, g->n_dead);
                output_number(o, g->n_dying);
                output_number(o, g->n_expired);
                output_number(o, g->n_lost);
                output_number(o, g->n_resets);
                output_number(o, g->is_paused);
        }
        return o;
}

/* Who holds what, since when. */
static struct output *group_member_rows(const struct drmq_group_info *infos, size_t n) {
        static const struct output_column columns[] = {
                { "MEMBER", "name", OUTPUT_TEXT },
                { NULL, "member", OUTPUT_NUMBER },
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "CONNECTED", "connected", OUTPUT_YES_NO },
                { "WINDOW", "window", OUTPUT_NUMBER },
                { "LEASED", "leased", OUTPUT_NUMBER },
                { "OLDEST", "oldest_offset", OUTPUT_NUMBER },
                { "HELD FOR", "oldest_usec", OUTPUT_DURATION },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < infos[i].n_members; k++) {
                        const struct drmq_group_member *m = &infos[i].members[k];

                        output_text(o, m->name);
                        output_number(o, m->member);
                        output_text(o, infos[i].topic);
                        output_number(o, infos[i].partition);
                        output_number(o, m->is_connected);
                        output_number(o, m->window);
                        output_number(o, m->n_leased);
                        if (m->n_leased > 0) {
                                output_number(o, m->oldest_offset);
                                output_number(o, m->oldest_usec);
                        } else {
                                output_none(o);
                                output_none(o);
                        }
                }
        return o;
}

/* Returns the rows of the partitions that the group reads as a standalone consumer. */
static struct output *position_rows(const struct group_overview *g) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },      { "PARTITION", "partition", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },        { "COMMITTED", "position", OUTPUT_NUMBER },
                { "END", "end_offset", OUTPUT_NUMBER },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (const struct group_offset *p = g->offsets; p < g->offsets + g->n_offsets; p++) {
                output_text(o, p->position.topic);
                output_number(o, p->position.partition);
                output_number(o, p->lag);
                output_number(o, p->position.offset);
                output_number(o, p->position.end_offset);
        }
        return o;
}

static int
describe_single(const struct view *v, const char *group, const struct group_overview *g) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Kind", "kind", OUTPUT_TEXT },
                { "Lag", "lag", OUTPUT_NUMBER },
                { "Positions", "positions", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_text(o, group);
        output_text(o, "single");
        output_number(o, g->total.lag);
        output_list(o, position_rows(g));
        return view_show(v, o);
}

static int groups_describe(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Kind", "kind", OUTPUT_TEXT },
                { "Members", "members", OUTPUT_NUMBER },
                { "Lag", "lag", OUTPUT_NUMBER },
                { "In flight", "leased", OUTPUT_NUMBER, "Leased" },
                { "Given back", "waiting", OUTPUT_NUMBER, "Awaiting redelivery" },
                { "Delayed", "delayed", OUTPUT_NUMBER },
                { "Acknowledged", "acknowledged", OUTPUT_NUMBER },
                { "Redelivered", "redelivered", OUTPUT_NUMBER },
                { "Dead letters", "dead", OUTPUT_NUMBER },
                { "Expired", "expired", OUTPUT_NUMBER },
                { "Lost", "lost", OUTPUT_NUMBER, "Lost to retention" },
                { "Dying", "dying", OUTPUT_NUMBER, "Pending dead letters" },
                { "Held up by", "why_dying", OUTPUT_TEXT, "Dead-letter error" },
                { "Paused", "paused", OUTPUT_TEXT },
                { "Lease", "lease_usec", OUTPUT_DURATION, "Lease timeout" },
                { "Tries", "tries", OUTPUT_NUMBER, "Max attempts" },
                { "Back-off", "backoff_min_usec", OUTPUT_DURATION, "Min back-off" },
                { "Up to", "backoff_max_usec", OUTPUT_DURATION, "Max back-off" },
                { "Partitions", "partitions", OUTPUT_LIST },
                { "Members", "member_list", OUTPUT_LIST },
                { "Positions", "positions", OUTPUT_LIST }, /* of topics that it reads alone */
                { "Settings", "settings", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL, *settings = NULL;
        const struct drmq_group_info *infos, *first;
        const struct view *v = userdata;
        struct group_overview g;
        struct group_summary s;
        size_t n;
        int r;

        (void) n_args;

        r = client_group_overview(
                v->client, &(struct overview_query){ args[0], .with_members = true }, &g);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe group %s", args[0]);
        if (g.n_members > 0)
                return ordered_group_describe(v, args[0], &g);
        if (g.n_queues == 0 && g.n_offsets > 0)
                return describe_single(v, args[0], &g);
        if (!group_name_is_valid(args[0]))
                return log_error_errno(
                        -EINVAL,
                        "Cannot describe group %.249s: \"%.249s\" is not a valid group name: " GROUP_NAME_RULE,
                        args[0],
                        args[0]);
        if (g.n_queues == 0)
                return group_describe_unused(v, args[0]);
        warn_of_unjoined(&g);
        first = infos = g.queues;
        n = g.n_queues;
        s = g.total;
        while (first->group_id == 0 && !s.is_awaited && first + 1 < infos + n)
                first++; /* an awaited group has no settings yet */
        r = group_setting_rows(v, args[0], infos, n, &settings);
        if (r < 0)
                return r;
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_oom();

        output_text(o, args[0]);
        output_text(o, "shared");
        output_number(o, s.n_members);
        output_number(o, s.lag);
        output_number(o, s.n_leased);
        output_number(o, s.n_waiting);
        output_number(o, s.n_delayed);
        output_number(o, s.n_acked);
        output_number(o, s.n_redelivered);
        output_number(o, s.n_dead);
        output_number(o, s.n_expired);
        output_number(o, s.n_lost);
        output_number(o, s.n_dying);
        output_text(o, s.why_dying);
        output_text(o, s.why_paused);
        output_number(o, first->lease_usec);
        output_number(o, first->n_tries);
        output_number(o, first->backoff_min_usec);
        output_number(o, first->backoff_max_usec);
        output_list(o, group_partition_rows(v, infos, n));
        output_list(o, group_member_rows(infos, n));
        output_list(o, position_rows(&g));
        output_list(o, TAKE_PTR(settings));
        return view_show(v, o);
}

/* ---- One message ---- */

/* The only partition, or the one that was given. Return: 0; EXIT_USAGE; negative errno; both logged. */
static int find_partition(const struct view *v, const char *topic, uint32_t *ret) {
        const struct drmq_topic_info *t;
        int r;

        if (arg_has_partition) {
                *ret = arg_partition;
                return 0;
        }
        r = drmq_topic_describe(v->client, topic, &t);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", topic);
        if (t->n_partitions != 1) {
                log_error("Topic %s has %zu partitions: an offset needs --partition",
                          topic,
                          t->n_partitions);
                return EXIT_USAGE;
        }
        *ret = 0;
        return 0;
}

static int parse_offset(const char *s, uint64_t *ret) {
        if (parse_uint64_range(s, 0, INT64_MAX, ret) >= 0)
                return 0;
        log_error("'%s' is not an offset; see drmqctl --help", s);
        return EXIT_USAGE;
}

/* What has become of a message that the group is done with, and that is no dead letter. The group keeps
 * sums, not a history: they tell where all that is done has come to one end, or to two of which this
 * message can have come to one only. @n_dead: dead letters of the partition, as they are found. Return: 0; a
 * negative errno, logged. */
static int find_end_by_sums(const struct view *v,
                            char **names,
                            uint32_t partition,
                            uint64_t offset,
                            uint64_t n_dead,
                            const char **ret) {

        const struct drmq_group_info *infos;
        uint64_t n_acked = 0, n_expired = 0;
        bool is_counted = false;
        int64_t ms;
        size_t n;
        int r;

        *ret = "done";
        r = drmq_groups(v->client, names[0], /* with_members= */ false, &infos, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe group %s", names[0]);
        for (size_t i = 0; i < n; i++) {
                const struct drmq_group_info *g = &infos[i];

                if (!streq(g->topic, names[1]) || g->partition != partition)
                        continue;
                n_acked = g->n_acked;
                n_expired = g->n_expired;
                is_counted = g->n_lost == 0 && g->n_resets == 0 && g->n_dead <= n_dead &&
                             n_acked + n_expired + g->n_dead == g->end_offset - g->n_left;
        }
        if (!is_counted)
                return 0;

        /* What can still be read has not expired. */
        if (n_acked == 0)
                *ret = "expired";
        else if (n_expired == 0 || read_time(v, names[1], partition, offset, &ms) > 0)
                *ret = "acknowledged";
        return 0;
}

/* Where it is not known, "done". Return: 0; a negative errno, logged. */
static int find_end(const struct view *v,
                    char **names,
                    uint32_t partition,
                    uint64_t offset,
                    struct drmq_group_why *why,
                    struct dead_match *dead) {
        const bool is_gone = streq(why->state, "gone");
        const int r = dead_letters_find(v->client, names[0], names[1], partition, offset, dead);

        *why = (struct drmq_group_why){ .state = "dead",
                                        .n_deliveries = dead->n_deliveries,
                                        .n_failures = dead->n_failures,
                                        .member_name = "" };
        if (r != 0)
                return MIN(r, 0);
        why->state = "gone";
        return is_gone ? 0
                       : find_end_by_sums(v, names, partition, offset, dead->n_seen, &why->state);
}

#define END_SEARCHES_MAX 10u

int groups_find_end(const struct view *v,
                    const char *group,
                    const char *topic,
                    struct drmq_job_id job,
                    const char **ret_state) {
        char *names[] = { (char *) group, (char *) topic };
        struct drmq_group_why why = { .state = "done" };
        uint64_t n_letters = UINT64_MAX;
        int r = 0;

        /* "done" is inferred from the group's totals and the number of dead letters. That is wrong
         * if another job has died since the letters were counted, so the search is repeated until
         * the number stays the same. */
        for (unsigned i = 0; r >= 0 && streq(why.state, "done") && i < END_SEARCHES_MAX; i++) {
                struct dead_match dead = {};

                r = find_end(v, names, job.partition, job.offset, &why, &dead);
                if (dead.n_seen == n_letters)
                        break;
                n_letters = dead.n_seen;
        }
        *ret_state = why.state;
        return r;
}

/* Only a listing reads the batch, so only it can tell a job from a marker or an aborted message. If the listing
 * fails, the offset counts as a job. */
static bool is_listed(const struct view *v, char **names, uint32_t partition, uint64_t offset) {
        /* A job that becomes due between the two listings is in one of them. */
        static const enum drmq_job_state states[] = { DRMQ_JOB_DELAYED, DRMQ_JOB_READY };

        for (size_t i = 0; i < ELEMENTSOF(states); i++) {
                struct drmq_job_cursor cursor = { .partition = partition, .offset = offset };
                const struct drmq_job *jobs;
                size_t n;

                if (drmq_jobs_list(
                            v->client, names[0], names[1], states[i], &cursor, 1, &jobs, &n) < 0 ||
                    (n > 0 && jobs->id.partition == partition && jobs->id.offset == offset))
                        return true;
        }
        return false;
}

/* Parses [PARTITION:]OFFSET, or looks up an id. Return: 0; EXIT_USAGE or a negative errno, logged. */
static int
parse_job(const struct view *v, char **args, uint32_t *ret_partition, uint64_t *ret_offset) {
        struct drmq_job_id id;
        const int r = job_resolve_typed(v->client, args[1], args[2], &id);

        if (r <= 0) {
                (void) connect_error(v->client, r ?: -ENOENT, "Cannot find the job");
                return r == -EINVAL ? EXIT_USAGE : r ?: EXIT_FAILED;
        }
        if (id.partition == DRMQ_PARTITION_ANY)
                return parse_offset(args[2], ret_offset)
                               ?: find_partition(v, args[1], ret_partition);
        if (arg_has_partition && arg_partition != id.partition) {
                log_error("Job %s is not in the partition that --partition names", args[2]);
                return EXIT_USAGE;
        }
        *ret_partition = id.partition;
        *ret_offset = id.offset;
        return 0;
}

/* For a group that reads alone. Return: 1; 0 it does not, there; a negative errno, logged. */
static int find_by_position(const struct view *v,
                            char **names,
                            uint32_t partition,
                            uint64_t offset,
                            struct drmq_group_why *why) {

        const struct drmq_group_position *infos;
        size_t n;
        int r;

        r = drmq_group_positions(v->client, names[0], &infos, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe group %s", names[0]);
        for (size_t i = 0; i < n; i++) {
                if (!streq(infos[i].topic, names[1]) || infos[i].partition != partition)
                        continue;
                *why = (struct drmq_group_why){ .state = "new", .member_name = "" };
                if (offset < infos[i].offset)
                        why->state = "done";
                else if (offset >= infos[i].end_offset)
                        why->state = "not-there";
                return 1;
        }
        return 0;
}

/* Returns why the group is paused on the partition, or NULL. It invalidates the client's earlier results. */
static const char *find_pause(const struct view *v, char **args, uint32_t partition) {
        const struct drmq_group_info *infos;
        size_t n;
        const int r = drmq_groups(v->client, args[0], /* with_members= */ false, &infos, &n);

        if (r < 0 && r != -ENOENT && r != -EINVAL)
                log_notice("Cannot check whether group %s is paused: %s",
                           args[0],
                           drmq_client_error(v->client));
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (infos[i].is_paused && infos[i].partition == partition &&
                    streq(infos[i].topic, args[1]))
                        return infos[i].why_paused;
        return NULL;
}

static int groups_why(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Topic", "topic", OUTPUT_TEXT },
                { "Partition", "partition", OUTPUT_NUMBER },
                { "Offset", "offset", OUTPUT_NUMBER },
                { "State", "state", OUTPUT_TEXT },
                { "Meaning", "text", OUTPUT_TEXT, "Description" },
                { "Deliveries", "deliveries", OUTPUT_NUMBER },
                { "Failures", "failures", OUTPUT_NUMBER },
                { "Member", "member_name", OUTPUT_TEXT },
                { "For", "left_usec", OUTPUT_DURATION, "Time left" },
                { "Limited by", "limited_by", OUTPUT_TEXT },
                { "Priority", "priority", OUTPUT_NUMBER },
                { "Blocked by", "blocking_offset", OUTPUT_NUMBER, "Blocking offset" },
                { "Last error", "last_error", OUTPUT_TEXT },
                { "Transaction", "transaction", OUTPUT_TEXT },
                { "Paused", "paused", OUTPUT_TEXT },
        };
        struct drmq_message_order order = {};
        char text[MESSAGE_ORDER_TEXT_MAX];
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        char limit[GROUP_SETTING_TEXT_MAX] = "";
        char transaction[BLOCKING_TEXT_MAX];
        struct dead_match dead = {};
        struct drmq_group_why why;
        uint32_t partition = 0;
        uint64_t offset = 0;
        bool is_job = true;
        int r;

        (void) n_args;

        if (!group_name_is_valid(args[0]))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, args[0]);
        r = parse_job(v, args, &partition, &offset);
        if (r == 0)
                r = transactions_explain_blocking(
                        v->client, args[1], partition, offset, transaction);
        if (r != 0)
                return r;
        r = drmq_group_why_with_order(v->client, args[0], args[1], partition, offset, &why, &order);
        if (r >= 0 && streq(why.state, "new") && !transaction[0]) {
                is_job = is_listed(v, args, partition, offset);
                r = drmq_group_why_with_order(
                        v->client, args[0], args[1], partition, offset, &why, &order);
        }
        if (r == -ENOENT) {
                r = find_by_position(v, args, partition, offset, &why);
                if (r == 0)
                        log_error("Group %s has never consumed topic %s", args[0], args[1]);
                if (r <= 0)
                        return r < 0 ? r : EXIT_FAILED;
        } else if (r < 0)
                return connect_error(
                        v->client, r, "Cannot get the state of the message in group %s", args[0]);
        else if (streq(why.state, "done") || streq(why.state, "gone")) {
                r = find_end(v, args, partition, offset, &why, &dead);
                if (r < 0)
                        return r;
        } else if (!is_job && streq(why.state, "new")) {
                why.state = "no-job";
                order = (struct drmq_message_order){};
        } else {
                r = group_explain_throttle(v->client, args[0], args[1], partition, &why, limit);
                if (r < 0)
                        return connect_error(
                                v->client, r, "Cannot get the limits of group %s", args[0]);
        }
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_oom();

        output_text(o, args[0]);
        output_text(o, args[1]);
        output_number(o, partition);
        output_number(o, offset);
        output_text(o, why.state);
        output_text(o,
                    dead.is_removed ? DEAD_REMOVED_TEXT
                                    : message_order_text(why.state, &order, text));
        if (why.n_deliveries > 0) {
                output_number(o, why.n_deliveries);
                output_number(o, why.n_failures);
        } else {
                output_none(o);
                output_none(o);
        }
        output_text(o, why.member_name[0] ? why.member_name : NULL);
        if (why.left_usec > 0)
                output_number(o, why.left_usec);
        else
                output_none(o);
        output_text(o, limit[0] ? limit : NULL);
        output_number(o, order.priority);
        if (order.is_blocked)
                output_number(o, order.blocking_offset);
        else
                output_none(o);
        output_text(o,
                    dead.last_error[0]    ? dead.last_error
                    : order.last_error[0] ? order.last_error
                                          : NULL);
        output_text(o, transaction[0] ? transaction : NULL);
        output_text(o, find_pause(v, args, partition));
        return view_show(v, o);
}

/* ---- Changes ---- */

static int parse_to(enum drmq_from *ret, int64_t *ret_value) {
        if (where_parse(arg_to, ret, ret_value) >= 0)
                return 0;
        log_error("Option --to: '%s' is not one of: " WHERE_FORMS "; see drmqctl --help", arg_to);
        return EXIT_USAGE;
}

/* Rejects an offset that does not exist, because the brokers would silently use the nearest one
 * instead. Return: 0; negative errno, logged. */
static int
check_offset(const struct view *v, const char *topic, uint32_t partition, uint64_t offset) {
        const struct drmq_partition_info *p;
        const struct drmq_topic_usage *usage;
        const struct drmq_topic_info *t;
        bool is_acked;
        size_t n;
        int r;

        is_acked = drmq_topics_usage(v->client, topic, &usage, &n) >= 0 &&
                   usage->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
        r = drmq_topic_describe(v->client, topic, &t);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", topic);
        if (partition >= t->n_partitions)
                return 0; /* which is refused */

        p = &t->partitions[partition];
        if (offset > p->next_offset && !is_acked) /* there the broker refuses, and logs it */
                return log_error_errno(-ERANGE,
                                       "Offset %" PRIu64 " is past the end of %s/%" PRIu32
                                       ", which is offset %" PRIu64
                                       ". To resume there, use --to end",
                                       offset,
                                       topic,
                                       partition,
                                       p->next_offset);
        if (offset < p->first_offset)
                return log_error_errno(
                        -ERANGE,
                        "Offset %" PRIu64 " of %s/%" PRIu32
                        " no longer exists. To resume at the first available offset, %" PRIu64
                        ", use --to beginning",
                        offset,
                        topic,
                        partition,
                        p->first_offset);
        return 0;
}

static int groups_reset(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        uint32_t partition = arg_has_partition ? arg_partition : DRMQ_PARTITION_ANY;
        enum drmq_from from;
        int64_t value;
        int r;

        (void) n_args;

        if (!arg_to) {
                log_error("'groups reset' needs --to; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = parse_to(&from, &value);
        if (r == 0 && from == DRMQ_FROM_OFFSET) {
                r = find_partition(v, args[1], &partition);
                if (r == 0)
                        r = check_offset(v, args[1], partition, (uint64_t) value);
        }
        if (r == 0)
                r = ordered_group_check_empty(v, "reset", args[0], args[1]);
        if (r != 0)
                return r;
        /* No message is lost by it: a script need not say --yes. */
        if (!arg_yes && isatty(STDIN_FILENO) &&
            !view_ask("Discard the progress of group %s in %s and resume from %s?",
                      args[0],
                      args[1],
                      arg_to)) {
                log_error("Group %s was not reset", args[0]);
                return EXIT_FAILED;
        }

        r = drmq_group_reset(v->client, args[0], args[1], partition, from, value);
        if (r < 0)
                return connect_error(v->client, r, "Cannot reset group %s", args[0]);
        return EXIT_DONE;
}

static int groups_pause(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        r = ordered_group_check_empty(v, "pause", args[0], n_args > 1 ? args[1] : NULL);
        if (r != 0)
                return r;
        r = drmq_group_pause(v->client, args[0], n_args > 1 ? args[1] : NULL, /* on= */ true);
        if (r < 0)
                return connect_error(v->client, r, "Cannot pause group %s", args[0]);
        return EXIT_DONE;
}

static int groups_resume(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const struct drmq_group_info *infos;
        size_t n;
        int r;

        r = drmq_group_pause(v->client, args[0], n_args > 1 ? args[1] : NULL, /* on= */ false);
        if (r < 0)
                return connect_error(v->client, r, "Cannot resume group %s", args[0]);
        if (drmq_groups(v->client, args[0], /* with_members= */ false, &infos, &n) < 0)
                return EXIT_DONE;
        for (const struct drmq_group_info *g = infos; g < infos + n; g++)
                if (g->is_paused && pause_ends_by_itself(g->why_paused) &&
                    (n_args < 2 || streq(g->topic, args[1]))) {
                        log_warning("Group %s stays paused on %s %s",
                                    g->group,
                                    g->topic,
                                    g->why_paused);
                        break;
                }
        return EXIT_DONE;
}

/* Members would make it again at once. Return: 0; EXIT_FAILED, logged; negative errno, logged. */
static int check_deserted(const struct view *v, const char *group, const char *topic) {
        const struct drmq_group_info *infos;
        size_t n;
        int r;

        r = client_check_no_consumers(v->client, group, topic);
        if (r >= 0)
                r = drmq_groups(v->client, group, /* with_members= */ true, &infos, &n);
        if (r == -ENOENT || r == -EINVAL)
                return 0;
        if (r < 0)
                return connect_error(v->client, r, "Cannot delete group %s", group);
        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < infos[i].n_members; k++)
                        if (infos[i].members[k].is_connected &&
                            (!topic || streq(topic, infos[i].topic))) {
                                log_error("Cannot delete group %s: it has members (%s); stop them "
                                          "first",
                                          group,
                                          infos[i].members[k].name);
                                return EXIT_FAILED;
                        }
        return 0;
}

static int groups_delete(char **args, size_t n_args, void *userdata) {
        const char *topic = n_args > 1 ? args[1] : NULL;
        const struct view *v = userdata;
        int r;

        r = view_confirm("Delete group %s and its progress in %s?", args[0], topic ?: "all topics");
        if (r == 0)
                r = check_deserted(v, args[0], topic);
        if (r == 0)
                r = ordered_group_check_empty(v, "delete", args[0], topic);
        if (r != 0)
                return r;

        r = drmq_group_delete(v->client, args[0], topic);
        if (r < 0)
                return connect_error(v->client, r, "Cannot delete group %s", args[0]);
        if (!topic)
                group_note_kept_settings(v, args[0]);
        return EXIT_DONE;
}

/* ---- Messages that members have ---- */

static bool
find_shard(const struct drmq_topic_info *topics, size_t n, struct drmq_receipt *receipt) {
        for (const struct drmq_topic_info *t = topics; t < topics + n; t++)
                for (size_t i = 0; i < t->n_partitions; i++)
                        if (t->partitions[i].id == receipt->lease.partition_id) {
                                receipt->shard = t->partitions[i].shard;
                                return true;
                        }
        return false;
}

/* Like drmq_leases_settle(), which takes no reason. */
static int
nack_with_reason(const struct view *v, const struct drmq_lease *leases, size_t n, int *results) {
        const struct drmq_topic_info *topics;
        _cleanup_(mem_freep) struct drmq_receipt *receipts = new (struct drmq_receipt, n);
        size_t n_topics;
        int r = receipts ? drmq_topics_list(v->client, &topics, &n_topics) : -ENOMEM;

        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++) {
                receipts[i].lease = leases[i];
                results[i] = find_shard(topics, n_topics, receipts + i) ? 0 : -ENXIO;
        }
        for (size_t i = 0; i < n; i++) {
                drmq_operation *op = NULL;

                if (results[i] < 0)
                        continue;
                if (r >= 0)
                        r = drmq_receipts_nack_with_reason(v->client,
                                                           receipts + i,
                                                           1,
                                                           /* reject= */ false,
                                                           arg_delay_usec,
                                                           arg_reason,
                                                           &op);
                if (r >= 0)
                        r = drmq_operation_wait(op);
                results[i] = r < 0 ? r : drmq_operation_receipt_result(op, 0);
                drmq_operation_free(op);
        }
        return r;
}

static int settle(const struct view *v, enum drmq_outcome outcome, char **args, size_t n) {
        _cleanup_(mem_freep) struct drmq_lease *leases = new (struct drmq_lease, n);
        _cleanup_(mem_freep) int *results = new (int, n);
        size_t n_failed = 0;
        int first = 0, r;

        if (!leases || !results)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                if (lease_parse(args[i], &leases[i]) < 0) {
                        log_error("'%s' is not a lease from drmq-recv --no-commit --json", args[i]);
                        return EXIT_USAGE;
                }

        for (size_t i = 0; i < n; i++)
                results[i] = 1;
        r = arg_reason ? nack_with_reason(v, leases, n, results)
                       : drmq_leases_settle(v->client, outcome, leases, n, arg_delay_usec, results);
        if (r < 0 && results[0] == 1)
                return connect_error(v->client, r, "Cannot acknowledge or nack the messages");
        for (size_t i = 0; i < n; i++) {
                if (results[i] >= 0)
                        continue;
                n_failed++;
                if (first == 0)
                        first = results[i];
                if (results[i] == -ESTALE)
                        log_error("Lease %s has ended: another member may have the message",
                                  args[i]);
                else if (results[i] == -ENOENT || results[i] == -ENXIO)
                        log_error("Lease %s does not belong to an existing group", args[i]);
                else
                        (void) log_error_errno(results[i], "Lease %s: %m", args[i]);
        }
        if (n_failed == 0)
                return EXIT_DONE;
        if (n_failed == n)
                return exit_code_of(first);
        log_error("%zu of %zu messages were acknowledged or nacked", n - n_failed, n);
        return EXIT_PARTLY;
}

static int groups_ack(char **args, size_t n_args, void *userdata) {
        return settle(userdata, DRMQ_OUTCOME_ACK, args, n_args);
}

static int groups_nack(char **args, size_t n_args, void *userdata) {
        return settle(userdata, DRMQ_OUTCOME_NACK, args, n_args);
}

/* ---- Single mode ---- */

static int groups_commit(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        drmq_consumer *k = NULL;
        uint32_t partition;
        uint64_t offset;
        int r;

        (void) n_args;

        r = parse_offset(args[2], &offset);
        if (r == 0)
                r = find_partition(v, args[1], &partition);
        if (r == 0)
                r = ordered_group_check_empty(v, "commit for", args[0], args[1]);
        if (r != 0)
                return r;

        r = client_check_no_consumer(v->client, args[0], args[1], partition);
        if (r >= 0)
                r = drmq_consumer_new(v->client, &k);
        if (r >= 0)
                r = drmq_consumer_set_group(k, args[0]);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, false);
        if (r >= 0)
                r = drmq_consumer_subscribe(
                        k, args[1], &partition, 1, DRMQ_FROM_OFFSET, (int64_t) offset);
        if (r >= 0)
                r = drmq_consumer_commit_offset(k, args[1], partition, offset);
        if (r < 0)
                (void) connect_error(v->client, r, "Cannot commit for group %s", args[0]);
        drmq_consumer_free(k);
        return r < 0 ? r : EXIT_DONE;
}

static int parse_delay(const struct options *o, _unused_ int key, const char *value) {
        const int r = options_delay(o, value, &arg_delay_usec);

        /* For libdrmq, 0 means the group's back-off. */
        arg_delay_usec = MAX(arg_delay_usec, USEC_PER_MSEC);
        return r;
}

static const struct verb_option why_options[] = {
        { "partition",
          "N",
          "the partition",
          .flag = &arg_has_partition,
          .u32 = &arg_partition,
          .max = VIEW_PARTITIONS_MAX - 1,
          .selects = true },
        {},
};

static const struct verb_option reset_options[] = {
        { "to",
          "WHERE",
          "beginning, end, an offset, -N or a time (required)",
          .text = &arg_to,
          .completes = "beginning|end",
          .selects = true },
        { "partition",
          "N",
          "the partition",
          .flag = &arg_has_partition,
          .u32 = &arg_partition,
          .max = VIEW_PARTITIONS_MAX - 1,
          .selects = true },
        OPTION_YES,
        {},
};

static const struct verb_option nack_options[] = {
        { "delay", "TIME", "redeliver after TIME", .parse = parse_delay },
        { "reason", "TEXT", "why the attempt failed", .text = &arg_reason },
        {},
};

static const struct verb_option list_options[] = {
        { "all", NULL, "include the groups of steps in a table", .flag = &arg_all },
        {},
};

const struct verb groups_verbs[] = {
        { "groups list",
          "",
          "list consumer groups with their topics and lag",
          groups_list,
          .example = "groups list",
          .options = list_options },
        { "groups describe",
          "GROUP",
          "show a group with its partitions, members and leases",
          groups_describe,
          .example = "groups describe billing" },
        { "groups why",
          "GROUP TOPIC JOB",
          "show the delivery state of a message in a group",
          groups_why,
          .example = "groups why billing orders 4711 --partition 0",
          .options = why_options },
        { "groups reset",
          "GROUP TOPIC",
          "move a group to another offset",
          groups_reset,
          .example = "groups reset billing orders --to -1h",
          .details = "All current leases are revoked. A standalone consumer or an ordered group "
                     "must be stopped first.",
          .options = reset_options },
        { "groups ack",
          "LEASE...",
          "acknowledge messages; drmq-recv --no-commit --json prints their leases",
          groups_ack,
          .example = "groups ack 1-1-0-4711-1" },
        { "groups nack",
          "LEASE...",
          "mark messages as failed so that they are redelivered",
          groups_nack,
          .example = "groups nack 1-1-0-4711-1 --delay 5min",
          .options = nack_options },
        { "groups commit",
          "GROUP TOPIC OFFSET",
          "set the committed offset of a standalone consumer",
          groups_commit,
          .example = "groups commit audit orders 4711",
          .options = why_options },
        { "groups pause",
          "GROUP [TOPIC]",
          "stop delivering messages to a group",
          groups_pause,
          .example = "groups pause billing orders",
          .details = "Members keep the messages that they already hold. A standalone consumer "
                     "cannot be paused." },
        { "groups resume",
          "GROUP [TOPIC]",
          "resume delivery to a paused group",
          groups_resume,
          .example = "groups resume billing" },
        { "groups delete",
          "GROUP [TOPIC]",
          "delete a group and its progress",
          groups_delete,
          .example = "groups delete billing",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .options = yes_options },
        {},
};
