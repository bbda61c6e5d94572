/* SPDX-License-Identifier: Apache-2.0 */

/*
 * drmqctl top: the cluster at a glance, again and again. Each look asks the first node for nodes, replicas and
 * groups, and every node for what it counts; rates are what came between two looks.
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "api/traffic.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/meter.h"
#include "cli/survey.h"
#include "cli/writer.h"
#include "drmqctl/gather.h"
#include "drmqctl/group-cells.h"
#include "drmqctl/members.h"
#include "drmqctl/cluster/problems.h"
#include "drmqctl/cluster/top-screen.h"
#include "drmqctl/view.h"

#define STATE_MAX 512u
#define FOOTER_MAX 256u /* room for five counts of 20 digits */
/* On the screen; a node that does not answer so soon is left out. */
#define ANSWER_USEC (2 * USEC_PER_SEC)
#define OTHER_USEC (500 * USEC_PER_MSEC)
#define OUTPUT_BYTES_MAX ((size_t) 64 << 10)
#define SHORTEST_USEC (200 * USEC_PER_MSEC)
#define KEYS "q: quit   s: sort by name or by activity   any other key: refresh"

/* A node that is asked for what it counts. */
struct source {
        uint64_t node_id;
        char *address, *state;
        drmq_client *client; /* NULL: the view's, or not made yet */
        struct meter totals, rates;
        unsigned n_leads;
        bool is_listed, is_up, is_fresh, has_rates;
};

/* A group in all partitions of a topic. */
struct group_sum {
        struct group_summary of; /* it borrows from the client */
        double acked;            /* messages per second */
        double activity; /* messages acknowledged, committed, retried or dead-lettered per second */
};

struct group_sums {
        struct group_sum *all; /* grow(): mem_free() */
        size_t n, n_allocated;
};

/* So many rows are wanted of each list. */
struct response_room {
        size_t n_nodes, n_replicas, n_topics, n_groups, n_users;
};

struct top {
        const struct view *view;
        struct source *sources;
        size_t n_sources, n_sources_allocated;
        struct meter traffic; /* the sum of the fresh sources' rates */
        json_t *group_counts; /* name -> [acknowledged, handled], at groups_usec */
        usec_t groups_usec;
        struct user_traffic_list users;
        bool lacks_monitor_role; /* so it may not list the users */
        usec_t timeout_usec;     /* of the view's client */
        bool has_quorum, has_all_groups, lacks_members, has_group_rates, by_name;
        char state[STATE_MAX];
        char trouble[STATE_MAX]; /* what was logged last */
        char footer[FOOTER_MAX];
};

/* ---- Nodes ---- */

static struct source *source_get(struct top *t, uint64_t node_id) {
        struct source *s;

        for (size_t i = 0; i < t->n_sources; i++)
                if (t->sources[i].node_id == node_id)
                        return &t->sources[i];
        if (!grow(t->sources, t->n_sources_allocated, t->n_sources + 1))
                return NULL;
        s = &t->sources[t->n_sources++];
        *s = (struct source){ .node_id = node_id };
        return s;
}

static void source_done(struct source *s) {
        drmq_client_free(s->client);
        meter_done(&s->totals);
        meter_done(&s->rates);
        mem_free(s->address);
        mem_free(s->state);
}

/* Where it is now; another address needs another client. */
static int source_update(struct source *s, const struct gathered_node *n) {
        if (!s->address || !streq(s->address, n->address)) {
                s->client = drmq_client_free(s->client);
                mem_free(s->address);
                s->address = mem_strdup(n->address);
        }
        mem_free(s->state);
        s->state = mem_strdup(n->state);
        s->is_listed = !streq(n->state, "removed");
        s->is_up = n->is_up;
        return s->address && s->state ? 0 : log_oom();
}

/* @ret: returns new: the rows of all replicas. */
static int look_at_cluster(struct top *t, struct output **ret) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        int r;

        r = gathering_new(t->view->client, /* only_shard= */ NULL, &g);
        if (r < 0)
                return r;

        for (size_t i = 0; i < t->n_sources; i++)
                t->sources[i].is_listed = t->sources[i].is_fresh = false;
        for (size_t i = 0; i < g->n_nodes; i++) {
                struct source *s = source_get(t, g->nodes[i].node_id);

                if (!s)
                        return log_oom();
                r = source_update(s, &g->nodes[i]);
                if (r < 0)
                        return r;
                s->n_leads = 0;
                for (size_t k = 0; k < g->n_shards; k++)
                        s->n_leads += g->shards[k].leader_node_id == s->node_id;
        }

        *ret = members_rows(g);
        return *ret ? 0 : log_oom();
}

/* ---- Traffic ---- */

/* Return: 0; -ENOMEM, logged. A node that does not answer is left out. */
static int read_node(struct top *t, drmq_client *c) {
        _cleanup_(meter_done) struct meter reading = {};
        struct source *s;
        const char *text;
        usec_t now;
        int r;

        if (drmq_metrics(c, &text) < 0)
                return 0;
        now = now_monotonic_usec();
        if (meter_parse(&reading, text) < 0)
                return log_oom();
        s = reading.node_id > 0 ? source_get(t, reading.node_id) : NULL;
        if (!s || s->is_fresh) /* a client may have gone to another node */
                return 0;
        s->is_fresh = true;
        r = meter_advance(&s->totals, &reading, now, &s->rates);
        s->has_rates = r > 0;
        if (r < 0 || meter_add(&t->traffic, &s->rates) < 0)
                return log_oom();
        if (!t->lacks_monitor_role)
                t->lacks_monitor_role =
                        client_list_traffic(c, &t->users, /* ret= */ NULL) == -EPERM;
        return 0;
}

static int look_at_traffic(struct top *t) {
        int r;

        user_traffic_list_done(&t->users);
        meter_done(&t->traffic);
        r = read_node(t, t->view->client);
        for (size_t i = 0; i < t->n_sources && r >= 0; i++) {
                struct source *s = &t->sources[i];

                if (s->is_fresh || !s->is_listed || !s->is_up || !s->address[0])
                        continue;
                if (!s->client && (connect_other(s->address, &s->client) < 0 ||
                                   drmq_client_set_timeout(s->client, OTHER_USEC) < 0))
                        continue;
                r = read_node(t, s->client);
        }
        return r;
}

static void put_rate(struct output *o, double rate, bool is_known) {
        if (is_known)
                output_number(o, (uint64_t) (rate + 0.5));
        else
                output_none(o);
}

static bool is_known(const struct source *s) {
        return s->is_fresh && s->has_rates;
}

static int compare_nodes(const void *a, const void *b) {
        const struct source *const *x = a, *const *y = b;

        return CMP((*x)->node_id, (*y)->node_id);
}

static struct output *node_rows(struct top *t, size_t n_max) {
        static const struct output_column columns[] = {
                { "NODE", "node", OUTPUT_NUMBER },
                { "ADDRESS", "address", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "UP", "up", OUTPUT_YES_NO },
                { "LEADS", "leads", OUTPUT_NUMBER },
                { "IN/S", "messages_in_rate", OUTPUT_NUMBER },
                { "BYTES", "bytes_in_rate", OUTPUT_BYTES },
                { "OUT/S", "messages_out_rate", OUTPUT_NUMBER },
                { "BYTES", "bytes_out_rate", OUTPUT_BYTES },
        };
        _cleanup_(mem_freep) const struct source **sorted =
                new (const struct source *, t->n_sources + 1);
        struct output *o;
        size_t n = 0;

        if (!sorted || output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < t->n_sources; i++)
                if (t->sources[i].is_listed)
                        sorted[n++] = &t->sources[i];
        qsort(sorted, n, sizeof(sorted[0]), compare_nodes);

        for (size_t i = 0; i < MIN(n, n_max); i++) {
                const struct source *s = sorted[i];

                output_number(o, s->node_id);
                output_text(o, s->address);
                output_text(o, s->state[0] ? s->state : NULL);
                output_number(o, s->is_up);
                output_number(o, s->n_leads);
                for (unsigned k = 0; k < METER_TOPIC_COUNTERS; k++)
                        put_rate(o, s->rates.counters[k], is_known(s));
        }
        return o;
}

static struct output *topic_rows(const struct top *t, const struct meter_topic *topics, size_t n) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "IN/S", "messages_in_rate", OUTPUT_NUMBER },
                { "BYTES", "bytes_in_rate", OUTPUT_BYTES },
                { "OUT/S", "messages_out_rate", OUTPUT_NUMBER },
                { "BYTES", "bytes_out_rate", OUTPUT_BYTES },
        };
        bool has_rates = false;
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < t->n_sources; i++)
                has_rates |= is_known(&t->sources[i]);

        for (size_t i = 0; i < n; i++) {
                output_text(o, topics[i].name[0] ? topics[i].name : NULL);
                for (unsigned k = 0; k < METER_TOPIC_COUNTERS; k++)
                        put_rate(o, topics[i].rates[k], has_rates);
        }
        return o;
}

static struct output *user_rows(const struct top *t, size_t n) {
        static const struct output_column columns[] = {
                { "USER", "user", OUTPUT_TEXT },
                { "CONNS", "connections", OUTPUT_NUMBER },
                { "REQUESTS/S", "requests_rate", OUTPUT_NUMBER },
                { "IN/S", "bytes_in_rate", OUTPUT_BYTES },
                { "OUT/S", "bytes_out_rate", OUTPUT_BYTES },
                { "BUSIEST", "busiest_address", OUTPUT_TEXT },
                { "CLIENT", "busiest_client", OUTPUT_TEXT },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < n; i++) {
                const struct user_traffic *u = t->users.all + i;

                output_text(o, u->user);
                output_number(o, u->n_connections);
                output_number(o, u->rates.n_requests);
                output_number(o, u->rates.received_bytes);
                output_number(o, u->rates.sent_bytes);
                output_text(o, u->address[0] ? u->address : NULL);
                output_text(o, u->client_name[0] ? u->client_name : NULL);
        }
        return o;
}

/* ---- Groups ---- */

static int compare_group_names(const void *a, const void *b) {
        const struct group_sum *x = a, *y = b;

        return strcmp(x->of.group, y->of.group) ?: strcmp(x->of.topic, y->of.topic);
}

static int compare_groups(const void *a, const void *b) {
        const struct group_sum *x = a, *y = b;

        return CMP(y->activity, x->activity) ?: CMP(y->of.n_leased, x->of.n_leased) ?: CMP(y->of.lag, x->of.lag) ?: compare_group_names(a, b);
}

static void group_sums_done(struct group_sums *sums) {
        mem_free(sums->all);
}

/* Return: 0; negative errno, logged. */
static int take_groups(const struct group_overview *all, struct group_sums *sums) {
        if (!grow(sums->all, sums->n_allocated, all->n_summaries + 1))
                return log_oom();
        for (size_t i = 0; i < all->n_summaries; i++)
                if (!step_origin(all->summaries[i].topic))
                        sums->all[sums->n++] = (struct group_sum){ .of = all->summaries[i] };
        return 0;
}

/* Computes the rates of all groups. Return: 0; -ENOMEM. */
static int meter_groups(struct top *t, struct group_sums *sums) {
        json_auto_t *before = t->group_counts;
        const usec_t now = now_monotonic_usec(), passed_usec = now - t->groups_usec;

        t->has_group_rates = t->groups_usec > 0;
        t->groups_usec = now;
        t->group_counts = json_object();
        for (size_t i = 0; i < sums->n; i++) {
                char name[2 * TOPIC_NAME_MAX + 2];
                struct group_sum *s = &sums->all[i];
                const double acked = (double) s->of.n_acked;
                const double handled =
                        acked + (double) (s->of.n_redelivered + s->of.n_dead + s->of.n_committed);
                double old_acked, old_handled;

                if (!s->of.is_known)
                        continue;
                (void) snprintf(name, sizeof(name), "%s/%s", s->of.group, s->of.topic);
                if (json_object_set_new_nocheck(
                            t->group_counts, name, json_pack("[ff]", acked, handled)) < 0)
                        return -ENOMEM;
                /* Where it is seen for the first time, that may be of years. */
                if (json_unpack(json_object_get(before, name), "[ff]", &old_acked, &old_handled) <
                    0)
                        continue;
                s->acked = meter_rate(old_acked, acked, passed_usec);
                s->activity = meter_rate(old_handled, handled, passed_usec);
        }
        return 0;
}

static struct output *group_rows(const struct top *t, const struct group_sum *sums, size_t n) {
        static const struct output_column columns[] = {
                { "GROUP", "group", OUTPUT_TEXT },
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "KIND", "kind", OUTPUT_TEXT },
                { "MEMBERS", "members", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "LEASED", "leased", OUTPUT_NUMBER },
                { NULL, "delayed", OUTPUT_NUMBER },
                { "ACKED/S", "acknowledged_rate", OUTPUT_NUMBER },
                { "REDELIVERED", "redelivered", OUTPUT_NUMBER },
                { "DEAD", "dead", OUTPUT_NUMBER },
                { "PAUSED", "paused", OUTPUT_YES_NO },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < n; i++) {
                const struct group_summary *s = &sums[i].of;
                const bool has_leases = s->kind == GROUP_KIND_LEASES;

                output_text(o, s->group);
                output_text(o, s->topic);
                output_text(o, group_kind_name(s->kind));
                output_members(o, s, t->lacks_members);
                output_number_if_known(o, s->is_known, s->lag);
                output_of_leases(o, s, s->n_leased);
                output_of_leases(o, s, s->n_delayed);
                put_rate(o, sums[i].acked, has_leases && s->is_known && t->has_group_rates);
                output_of_leases(o, s, s->n_redelivered);
                output_of_leases(o, s, s->n_dead);
                if (has_leases)
                        output_number(o, s->why_paused != NULL);
                else
                        output_none(o);
        }
        return o;
}

/* Return: 0; negative errno, logged. */
static int look_at_groups(struct top *t, struct group_sums *sums) {
        struct group_overview all;
        drmq_client *c = t->view->client;
        int r;

        /* The quorum may have been lost since the health was read. */
        (void) drmq_client_set_timeout(
                c, t->has_quorum ? MIN(t->timeout_usec, SURVEY_WAIT_USEC) : OTHER_USEC);
        r = client_group_overview(
                c, &(struct overview_query){ .wait_usec = SURVEY_WAIT_USEC }, &all);
        t->lacks_members = r >= 0 && all.lacks_members;
        t->has_all_groups = r >= 0 && all.n_unavailable_shards == 0 && !all.lacks_members;
        if (r >= 0)
                r = take_groups(&all, sums);
        else if (error_is_unavailable(r) || (!t->has_quorum && r != -ECANCELED))
                r = 0; /* the groups are shown as incomplete */
        else
                r = connect_error(c, r, "Cannot list groups");
        (void) drmq_client_set_timeout(c, t->timeout_usec);
        if (r < 0)
                return r;
        if (meter_groups(t, sums) < 0)
                return log_oom();
        if (sums->n > 0)
                qsort(sums->all,
                      sums->n,
                      sizeof(sums->all[0]),
                      t->by_name ? compare_group_names : compare_groups);
        return 0;
}

/* ---- A look at all of it ---- */

/* Takes up to @n_wanted of the lines that are left. */
static size_t take_lines(size_t *n_left, size_t n_wanted) {
        size_t n = MIN(*n_left, n_wanted);

        *n_left -= n;
        return n;
}

/* Divides a screen among the lists. Nodes and replicas first get up to a quarter each, users an eighth, and
 * topics and groups half of the rest each. Lines that a list does not need go to the others. */
static struct response_room share_lines(const struct response_room *wanted, size_t n_lines) {
        size_t n_left = n_lines, quarter;
        struct response_room r;

        (void) take_lines(&n_left, 2); /* time and state */
        quarter = n_left / 4;
        (void) take_lines(&n_left, 5 * 2); /* each list has an empty line and a header */

        r.n_nodes = take_lines(&n_left, MIN(wanted->n_nodes, quarter));
        r.n_replicas = take_lines(&n_left, MIN(wanted->n_replicas, quarter));
        r.n_users = take_lines(&n_left, MIN(wanted->n_users, quarter / 2));
        r.n_topics = take_lines(&n_left, MIN(wanted->n_topics, n_left / 2));
        r.n_groups = take_lines(&n_left, wanted->n_groups);
        r.n_topics += take_lines(&n_left, wanted->n_topics - r.n_topics);
        r.n_users += take_lines(&n_left, wanted->n_users - r.n_users);
        r.n_nodes += take_lines(&n_left, wanted->n_nodes - r.n_nodes);
        r.n_replicas += take_lines(&n_left, wanted->n_replicas - r.n_replicas);
        return r;
}

/* The last line of the screen: the keys, after the number of rows that did not fit. */
static void format_footer(char dest[static FOOTER_MAX],
                          const struct response_room *wanted,
                          const struct response_room *shown) {
        const struct {
                const char *noun;
                size_t n;
        } hidden[] = {
                { "node", wanted->n_nodes - shown->n_nodes },
                { "replica", wanted->n_replicas - shown->n_replicas },
                { "topic", wanted->n_topics - shown->n_topics },
                { "group", wanted->n_groups - shown->n_groups },
                { "user", wanted->n_users - shown->n_users },
        };
        size_t at = 0;

        for (size_t i = 0; i < ELEMENTSOF(hidden); i++)
                if (hidden[i].n > 0)
                        at += (size_t) snprintf(dest + at,
                                                FOOTER_MAX - at,
                                                "%s%zu %s%s",
                                                at > 0 ? ", " : "Hidden: ",
                                                hidden[i].n,
                                                hidden[i].noun,
                                                hidden[i].n > 1 ? "s" : "");
        (void) snprintf(dest + at, FOOTER_MAX - at, "%s", at > 0 ? "   q: quit   s: sort" : KEYS);
}

/* @n_lines: of the screen that it is for; 0: all is wanted. Return: 0; negative errno, logged. */
static int look(struct top *t, size_t n_lines, struct output **ret) {
        static const struct output_column columns[] = {
                { "Time", "time", OUTPUT_TIME },
                { "State", "state", OUTPUT_TEXT },
                { NULL, "groups_complete", OUTPUT_YES_NO },
                { NULL, "problems", OUTPUT_LIST },
                { "Nodes", "nodes", OUTPUT_LIST },
                { "Replicas", "replicas", OUTPUT_LIST },
                { "Topics", "topics", OUTPUT_LIST },
                { "Groups", "groups", OUTPUT_LIST },
                { "Users", "users", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *replicas = NULL;
        _cleanup_(mem_freep) struct meter_topic *topics = NULL;
        _cleanup_(group_sums_done) struct group_sums groups = {};
        _cleanup_(problem_list_done) struct problem_list problems = {};
        ssize_t n_topics;
        int64_t time_ms;
        struct response_room wanted, room;
        struct output *o;
        int r;

        r = client_cluster_problems(t->view->client, &problems);
        if (r < 0)
                return connect_error(t->view->client, r, "Cannot get the status");
        (void) problems_state(&problems, t->state, sizeof(t->state));
        if (problems.severity == SEVERITY_NOTICE && problems.n > 0 &&
            t->view->form != OUTPUT_JSON && isatty(STDOUT_FILENO))
                (void) snprintf(t->state, sizeof(t->state), "healthy, but %s", problems.all->text);
        t->has_quorum = problems.severity != SEVERITY_UNAVAILABLE;
        r = look_at_cluster(t, &replicas);
        if (r < 0)
                return r;
        time_ms = now_wall_ms(); /* rates are of what is counted by now */
        r = look_at_traffic(t);
        if (r < 0)
                return r;
        n_topics = meter_topics(&t->traffic, t->by_name, &topics);
        if (n_topics < 0)
                return log_oom();
        r = look_at_groups(t, &groups);
        if (r < 0)
                return r;

        wanted = (struct response_room){
                .n_replicas = output_size(replicas),
                .n_topics = (size_t) n_topics,
                .n_groups = groups.n,
                .n_users = t->users.n,
        };
        for (size_t i = 0; i < t->n_sources; i++)
                wanted.n_nodes += t->sources[i].is_listed;
        room = n_lines > 0 ? share_lines(&wanted, n_lines) : wanted;
        format_footer(t->footer, &wanted, &room);
        if (!t->has_all_groups)
                (void) snprintf(t->footer,
                                FOOTER_MAX,
                                "The groups of shards without a leader are unknown   q: quit");
        output_cut(replicas, room.n_replicas);

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_time(o, time_ms);
        output_text(o, t->state);
        output_number(o, t->has_all_groups);
        output_list(o, problems_rows(&problems));
        output_list(o, node_rows(t, room.n_nodes));
        output_list(o, TAKE_PTR(replicas));
        output_list(o, topic_rows(t, topics, room.n_topics));
        output_list(o, group_rows(t, groups.all, room.n_groups));
        output_list(o, user_rows(t, room.n_users));
        *ret = o;
        return 0;
}

/* Return: whether the time has come, or a key was pressed; false: a signal. */
static bool wait_until(usec_t when, int fd) {
        for (;;) {
                usec_t now = now_monotonic_usec();
                int r;

                if (interrupt_count() > 0)
                        return false;
                if (now >= when)
                        return true;
                r = interrupt_wait(fd, /* other= */ -EBADF, when - now);
                if (r != 0)
                        return r > 0;
        }
}

/* ---- On the screen ---- */

/* Where a look fails the last one stays, with why. Return: 0; negative errno: also where there was none. */
static int draw(struct top *t, const struct screen *s, struct writer *last) {
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        t->trouble[0] = '\0';
        r = look(t, MAX(s->n_lines - 1, 1u), &o);
        if (interrupt_count() > 0 || (r < 0 && last->n == 0))
                return r;
        if (r >= 0) {
                last->n = 0;
                r = output_write(o, OUTPUT_TABLE, last);
                writer_put_byte(last, '\0');
                if (r < 0 || last->error < 0)
                        return log_oom();
        }
        return screen_draw(s, last->data, t->trouble[0] ? t->trouble : t->footer);
}

static int show_live(struct top *t, usec_t interval_usec) {
        struct screen s;
        struct writer last;
        int r;

        r = screen_open(&s);
        if (r < 0)
                return r;
        writer_init_memory(&last);
        t->timeout_usec = ANSWER_USEC;
        (void) drmq_client_set_timeout(t->view->client, ANSWER_USEC);
        for (;;) {
                usec_t began = now_monotonic_usec(), next = usec_add(began, interval_usec);

                screen_measure(&s);
                r = draw(t, &s, &last);
                if (r < 0 || !wait_until(next, STDIN_FILENO))
                        break;
                if (now_monotonic_usec() >= next)
                        continue;
                r = screen_key(&s);
                if (r < 0 || r == 'q')
                        break;
                if (r == 's')
                        t->by_name = !t->by_name;
                /* Of less than that there are no rates. */
                if (!wait_until(usec_add(began, SHORTEST_USEC), /* fd= */ -EBADF))
                        break;
        }
        writer_done(&last);
        screen_close(&s);
        return MIN(r, 0);
}

/* ---- In lines ---- */

/* Return: 0, also where a signal or the reader ended it; negative errno, logged. */
static int print_rounds(struct top *t, uint64_t n, usec_t interval_usec) {
        struct writer w;
        int r;

        r = writer_init(&w, STDOUT_FILENO, OUTPUT_BYTES_MAX);
        if (r < 0)
                return log_oom();
        for (uint64_t i = 0; i <= n; i++) { /* the first is what the next is compared with */
                _cleanup_(output_freep) struct output *o = NULL;
                usec_t next = usec_add(now_monotonic_usec(), interval_usec);

                r = look(t, /* n_lines= */ 0, &o);
                if (r < 0)
                        break;
                if (i > 0) {
                        if (i > 1 && t->view->form != OUTPUT_JSON)
                                writer_put_byte(&w, '\n');
                        r = output_write(o, t->view->form, &w);
                        if (r >= 0)
                                r = writer_flush(&w);
                        if (r < 0 && r != -EPIPE)
                                (void) log_error_errno(r, "Cannot write to stdout: %m");
                }
                if (r < 0 || (i < n && !wait_until(next, /* fd= */ -EBADF)))
                        break;
        }
        writer_done(&w);
        return r == -EPIPE ? 0 : r;
}

/* What is said while the screen is ours is shown there; and that a call was interrupted is no news. */
static void on_log(const struct log_record *record, void *userdata) {
        struct top *t = userdata;

        (void) snprintf(t->trouble, sizeof(t->trouble), "%s", record->text);
}

static uint64_t arg_n_rounds, arg_interval_usec; /* 0: not given */

static int top_show(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct top t = { .view = v, .timeout_usec = v->timeout_usec };
        usec_t interval_usec = arg_interval_usec > 0 ? arg_interval_usec : USEC_PER_SEC;
        const bool is_live = arg_n_rounds == 0 && v->form != OUTPUT_JSON && isatty(STDIN_FILENO) &&
                             isatty(STDOUT_FILENO);
        int r;

        (void) args;
        (void) n_args;

        log_set_sink(on_log, &t);
        if (is_live)
                r = show_live(&t, interval_usec);
        else
                r = print_rounds(&t, MAX(arg_n_rounds, (uint64_t) 1), interval_usec);
        log_set_sink(/* sink= */ NULL, /* userdata= */ NULL);
        if (interrupt_count() > 0) /* only the live view has no end */
                r = is_live ? 0 : log_error_errno(-ECANCELED, "Interrupted before the last round");
        else if (r < 0)
                log_error("%s", t.trouble[0] ? t.trouble : "The terminal was closed");

        for (size_t i = 0; i < t.n_sources; i++)
                source_done(&t.sources[i]);
        meter_done(&t.traffic);
        json_decref(t.group_counts);
        user_traffic_list_done(&t.users);
        mem_free(t.sources);
        return r;
}

/* A refresh costs the nodes some work. */
#define INTERVAL_MIN_USEC (100 * USEC_PER_MSEC)

static int parse_interval(const struct options *o, _unused_ int key, const char *value) {
        const int r = options_duration(o, value, &arg_interval_usec);

        if (r >= 0 && arg_interval_usec < INTERVAL_MIN_USEC)
                return options_error(o, "Option --interval: '%s' is less than 100ms", value);
        return r;
}

static const struct verb_option top_options[] = {
        { "interval", "TIME", "refresh every TIME (default 1s)", .parse = parse_interval },
        { "count",
          "N",
          "print N reports (default 1) and exit",
          .id = 'n',
          .u64 = &arg_n_rounds,
          .min = 1,
          .max = UINT32_MAX },
        {},
};

const struct verb top_verbs[] = {
        { "top",
          "",
          "show rates, leaders, lag and leases live",
          top_show,
          .example = "top --interval 5s",
          .details =
                  "The busiest topics, groups and users come first. On a terminal, the last line "
                  "says how many rows do not fit; -n 1 prints all rows.",
          .options = top_options },
        {},
};
