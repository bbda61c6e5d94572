/* SPDX-License-Identifier: Apache-2.0 */

#include <fnmatch.h>

#include "api/mirrors.h"
#include "base/alloc.h"
#include "base/companions.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/mirror-of.h"
#include "drmqctl/view.h"

static bool arg_force;

#define PROMOTE_WAIT_USEC (10 * USEC_PER_SEC)
/* The limit of drmq_mirrors_promote(). */
#define PROMOTE_TOPICS_MAX 1000u

static bool is_missing(const struct drmq_mirror *m) {
        return streq(m->state, MIRROR_STATE_MISSING);
}

static int mirrors_list(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "SOURCE", "source", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "BEHIND", "lag_usec", OUTPUT_DURATION },
                { "REPORTED", "report_age_usec", OUTPUT_DURATION, "REPORT AGE" },
                { "PROBLEM", "problem", OUTPUT_TEXT },
                { NULL, "exited", OUTPUT_YES_NO },
                { NULL, "since", OUTPUT_TIME },
                { NULL, "source_cluster_id", OUTPUT_TEXT },
                { NULL, "source_topic_id", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_mirror *all;
        size_t n;
        const int r = mirrors_list_with_missing(v->client, &all, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the mirrors");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();

        for (const struct drmq_mirror *m = all; m < all + n; m++) {
                const uint64_t figures[] = { m->lag, m->lag_usec, m->report_age_usec };

                output_text(o, m->topic);
                output_text(o, m->source);
                output_text(o, m->state);
                for (size_t i = 0; i < ELEMENTSOF(figures); i++)
                        if ((m->has_report && (i == 0 || !is_missing(m))) ||
                            streq(m->state, "promoted"))
                                output_number_if_known(o, m->has_report, figures[i]);
                        else
                                output_unknown(o);
                output_text(o, m->problem[0] ? m->problem : NULL);
                output_number(o, m->has_exited);
                output_time(o, m->changed_ms);
                output_text(o, m->source_cluster_id);
                output_text(o, m->source_topic_id);
        }
        return view_show(v, o);
}

struct names {
        char **all;
        size_t n, n_allocated;
};

static void names_done(struct names *names) {
        for (size_t i = 0; i < names->n; i++)
                mem_free(names->all[i]);
        mem_free(names->all);
}

static bool names_have(const struct names *names, const char *name) {
        for (size_t i = 0; i < names->n; i++)
                if (streq(names->all[i], name))
                        return true;
        return false;
}

static int names_add(struct names *names, const char *name) {
        if (names_have(names, name))
                return 0;
        if (!grow(names->all, names->n_allocated, names->n + 1))
                return log_oom();
        names->all[names->n] = mem_strdup(name);
        return names->all[names->n++] ? 0 : log_oom();
}

static int
add_matches(struct names *names, const char *pattern, const struct drmq_mirror *all, size_t n) {
        bool has_match = false;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < n; i++) {
                if (fnmatch(pattern, all[i].topic, 0) != 0)
                        continue;
                has_match = true;
                r = is_missing(all + i) ? 0 : names_add(names, all[i].topic);
        }
        return has_match ? r
                         : log_error_errno(-ENOENT,
                                           "No mirror matches \"%s\"; see drmqctl mirrors list",
                                           pattern);
}

/* Whether an argument matches @topic or, if @topic is a companion, the topic that it belongs to. */
static bool is_requested(const char *topic, char **args, size_t n_args) {
        for (; topic; topic = companion_origin(topic))
                for (size_t i = 0; i < n_args; i++)
                        if (fnmatch(args[i], topic, 0) == 0)
                                return true;
        return false;
}

/* Names the requested topics that the cluster lacks. Return: 0; -EBUSY if there are any, unless it is forced. */
static int check_missing(char **args, size_t n_args, const struct drmq_mirror *all, size_t n) {
        int r = 0;

        for (const struct drmq_mirror *m = all; m < all + n; m++) {
                const char *why = m->problem[0] ? m->problem : "drmq-mirror has not begun yet";

                if (!is_missing(m) || !is_requested(m->topic, args, n_args))
                        continue;
                if (arg_force)
                        log_warning(
                                "Topic %s was not copied from %s: %s", m->topic, m->source, why);
                else
                        r = log_error_errno(
                                -EBUSY,
                                "Cannot promote topic %s, which is not being copied from %s: %s",
                                m->topic,
                                m->source,
                                why);
        }
        if (r < 0)
                log_notice(
                        "Solve that, exclude the topic from drmq-mirror's --topics, or use --force to go on without it");
        return r;
}

/* A promoted topic needs its dead-letter topics, so those that are mirrors are promoted with it. */
static int select_topics(drmq_client *client, char **args, size_t n_args, struct names *ret) {
        const struct drmq_mirror *all;
        size_t n;
        int r = mirrors_list_with_missing(client, &all, &n);

        if (r < 0)
                return connect_error(client, r, "Cannot promote");
        if (!arg_force || ret->n == 0)
                r = check_missing(args, n_args, all, n);
        for (size_t i = 0; r >= 0 && i < n_args; i++)
                r = strpbrk(args[i], "*?[") ? add_matches(ret, args[i], all, n)
                                            : names_add(ret, args[i]);
        for (size_t i = 0; r >= 0 && i < n; i++) {
                const char *origin = companion_origin(all[i].topic);

                while (origin && !names_have(ret, origin))
                        origin = companion_origin(origin);
                if (origin && !streq(all[i].state, "promoted") && !is_missing(all + i))
                        r = names_add(ret, all[i].topic);
        }
        return r;
}

/* Promotes @n topics, and adds their rows to @o. Return: 1 promoted; 0 refused; a negative errno, which is logged
 * unless it is -ENOENT and @may_vanish is set. */
static int
promote_some(const struct view *v, char **topics, size_t n, bool may_vanish, struct output *o) {
        const struct drmq_promotion *results;
        const int r = drmq_mirrors_promote(
                v->client, (const char *const *) topics, n, arg_force, PROMOTE_WAIT_USEC, &results);

        if (r < 0)
                return r == -ENOENT && may_vanish ? r
                                                  : connect_error(v->client, r, "Cannot promote");
        for (const struct drmq_promotion *p = results; p < results + n; p++) {
                output_text(o, p->topic);
                output_number(o, p->is_promoted);
                output_number(o, p->is_complete);
                output_text(o, p->text[0] ? p->text : NULL);
                if (p->text[0] && p->is_promoted)
                        log_warning("Topic %s accepts writes. %s", p->topic, p->text);
                else if (p->text[0])
                        log_error("Cannot promote topic %s. %s", p->topic, p->text);
        }
        if (r > 0)
                mirror_warn_of_schedules(v->client, (const char *const *) topics, n);
        return r;
}

static int mirrors_promote(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PROMOTED", "promoted", OUTPUT_YES_NO },
                { "CONFIRMED", "confirmed", OUTPUT_YES_NO },
                { NULL, "message", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        _cleanup_(names_done) struct names names = {};
        const struct view *v = userdata;
        bool may_vanish = true;
        size_t n_done = 0;
        int r;

        r = select_topics(v->client, args, n_args, &names);
        if (r < 0)
                return r;
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();

        while (n_done < names.n) {
                const size_t n = MIN(names.n - n_done, (size_t) PROMOTE_TOPICS_MAX);

                r = promote_some(v, names.all + n_done, n, may_vanish, o);
                /* A selected topic can vanish, because the mirror deletes a dead-letter topic that
                 * was purged in the source. The remaining topics are then selected again, once. */
                if (r == -ENOENT && may_vanish) {
                        may_vanish = false;
                        while (names.n > n_done)
                                mem_free(names.all[--names.n]);
                        r = select_topics(v->client, args, n_args, &names);
                        if (r < 0)
                                return r;
                        continue;
                }
                if (r <= 0)
                        break;
                n_done += n;
                /* The mirror has looked at the source again, and may have found new topics. */
                r = n_done == names.n ? select_topics(v->client, args, n_args, &names) : 0;
                if (r < 0) {
                        log_error("Only %zu topics were promoted; see drmqctl mirrors list",
                                  n_done);
                        return r;
                }
        }
        if (names.n == 0)
                return log_error_errno(-ENOENT, "No topic was promoted");
        if (n_done == names.n)
                return view_show(v, o);

        if (n_done > 0)
                log_error("Only %zu of %zu topics were promoted; see drmqctl mirrors list",
                          n_done,
                          names.n);
        else if (r == 0 && names.n > 1)
                log_error("No topic was promoted");
        if (r == 0 && v->form == OUTPUT_JSON)
                r = view_show(v, o);
        return r < 0 ? r : EXIT_FAILED;
}

static const struct verb_option promote_options[] = {
        { "force", NULL, "even if data may be lost", .flag = &arg_force },
        {},
};

const struct verb mirrors_verbs[] = {
        { "mirrors list",
          "",
          "list mirrored topics with their source, state and lag",
          mirrors_list,
          .example = "mirrors list" },
        { "mirrors promote",
          "TOPIC...",
          "stop mirroring topics, and accept writes",
          mirrors_promote,
          .example = "mirrors promote orders",
          .details = "A running drmq-mirror must confirm that the source has nothing more. "
                     "TOPIC may be a pattern, such as 'orders*'.",
          .completes = "MIRROR...",
          .options = promote_options },
        {},
};
