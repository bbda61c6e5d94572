/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/letters.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/job-outlines.h"
#include "api/groups/overview.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "base/text/plural.h"
#include "base/time.h"

#define POLL_USEC (500 * USEC_PER_MSEC)
#define POLL_MESSAGES 1000u

void dead_topic_done(struct dead_topic *t) {
        mem_free(t->name);
        mem_free(t->group);
        mem_free(t->first);
        mem_free(t->end);
        mem_free(t->mixed_end);
        *t = (struct dead_topic){};
}

int dead_topic_init(struct dead_topic *t, const char *name) {
        char group[TOPIC_NAME_MAX + 1];
        const char *topic = dead_letter_split(name, group);

        *t = (struct dead_topic){};
        return topic ? dead_topic_init_for(t, group, topic) : -EINVAL;
}

int dead_topic_init_for(struct dead_topic *t, const char *group, const char *topic) {
        char name[DEAD_LETTER_NAME_SIZE];

        *t = (struct dead_topic){ .name = mem_strdup(dead_letter_name(group, topic, name)),
                                  .group = mem_strdup(group) };
        if (!t->name || !t->group) {
                dead_topic_done(t);
                return -ENOMEM;
        }
        t->topic = t->name + strlen(name) - strlen(topic);
        return 0;
}

int dead_topic_look(drmq_client *c, struct dead_topic *t) {
        const struct drmq_group_info *groups;
        const struct drmq_topic_info *info;
        size_t n = 0;
        int r;

        r = drmq_topic_describe(c, t->name, &info);
        if (r < 0)
                return r;
        mem_free(t->first);
        mem_free(t->end);
        mem_free(t->mixed_end);
        t->mixed_end = new0(uint64_t, info->n_partitions);
        t->first = new0(uint64_t, info->n_partitions);
        t->end = new0(uint64_t, info->n_partitions);
        if (!t->first || !t->end || !t->mixed_end)
                return -ENOMEM;
        t->n_partitions = (uint32_t) info->n_partitions;
        t->n_left = 0;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                t->first[i] = info->partitions[i].first_offset;
                t->end[i] = info->partitions[i].next_offset;
                t->n_left += t->end[i] - t->first[i];
                t->last_append_ms = MAX(t->last_append_ms, info->partitions[i].last_append_ms);
        }

        r = drmq_groups(c, REDRIVE_GROUP, /* with_members= */ false, &groups, &n);
        if (r < 0 && r != -ENOENT)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                const struct drmq_group_info *g = &groups[i];

                if (!streq(g->topic, t->name) || g->partition >= t->n_partitions)
                        continue;
                t->n_left -= t->end[g->partition] - t->first[g->partition];
                t->n_left += g->n_left;
                t->first[g->partition] = g->first_offset;
                t->end[g->partition] = MAX(t->end[g->partition], g->end_offset);
                if (g->first_offset + g->n_left < g->end_offset)
                        t->mixed_end[g->partition] = g->next_offset;
        }
        return 0;
}

int group_has_consumed(drmq_client *c, const char *group, const char *topic) {
        const struct overview_query q = { group, .without_ordered = true, .with_assumed = topic };
        struct group_overview o;
        int r;

        if (!group_name_is_valid(group)) /* for the error message */
                return drmq_groups(c, group, /* with_members= */ false, &o.queues, &o.n_queues);
        r = client_group_overview(c, &q, &o);
        for (size_t i = 0; r >= 0 && i < o.n_summaries; i++)
                if (!topic || streq(o.summaries[i].topic, topic))
                        return 1;
        return r == -ENOENT ? 0 : MIN(r, 0);
}

size_t dead_headers_start(const drmq_message *m) {
        size_t start = 0, n_name, n_value;
        const void *value;
        const char *name;

        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++)
                if (n_name == strlen(DEAD_HEADER_WHY) && memcmp(name, DEAD_HEADER_WHY, n_name) == 0)
                        start = i;
        return start;
}

char *dead_header_text(const drmq_message *m, const char *wanted) {
        const char *name;
        const void *value;
        size_t n_name, n_value;

        for (size_t i = dead_headers_start(m);
             drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0;
             i++)
                if (n_name == strlen(wanted) && memcmp(name, wanted, n_name) == 0)
                        return value ? mem_strndup(value, n_value) : NULL;
        return NULL;
}

bool dead_header_number(const drmq_message *m, const char *wanted, uint64_t *ret) {
        _cleanup_(mem_freep) char *text = dead_header_text(m, wanted);

        return text && parse_uint64(text, ret) >= 0;
}

static int consumer_start(drmq_client *c, const struct dead_topic *t, drmq_consumer **ret) {
        int r;

        r = drmq_consumer_new(c, ret);
        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(*ret, true);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(*ret, false);
        if (r >= 0)
                r = drmq_consumer_set_out_of_range(*ret, DRMQ_OUT_OF_RANGE_BEGINNING);
        if (r >= 0)
                r = drmq_consumer_subscribe(*ret, t->name, NULL, 0, DRMQ_FROM_BEGINNING, 0);
        for (uint32_t i = 0; r >= 0 && i < t->n_partitions; i++)
                r = drmq_consumer_seek(*ret, t->name, i, t->first[i]);
        return MIN(r, 0);
}

/* Letters of one partition that are all left, or all redriven, retried or deleted. */
struct known_range {
        uint32_t partition;
        uint64_t first, end;
        bool is_left;
};

/* Return: 1 the letter is left; 0 it is not; an error. */
static int is_left(drmq_client *c,
                   const struct dead_topic *t,
                   const drmq_message *m,
                   struct known_range *range) {
        const uint32_t partition = drmq_message_partition(m);
        const uint64_t offset = drmq_message_offset(m);

        if (!t->mixed_end || partition >= t->n_partitions || offset >= t->mixed_end[partition])
                return 1;
        if (partition != range->partition || offset < range->first || offset >= range->end) {
                struct drmq_group_why why;
                const int r = drmq_group_why(c, REDRIVE_GROUP, t->name, partition, offset, &why);

                if (r < 0)
                        return r;
                *range = (struct known_range){
                        partition,
                        offset,
                        why.last_offset + 1,
                        !streq(why.state, "done") && !streq(why.state, "cancelled"),
                };
        }
        return range->is_left;
}

int dead_letters_read(drmq_client *c,
                      const struct dead_topic *t,
                      dead_letter_visitor_t each,
                      void *userdata) {
        struct known_range range = {};
        drmq_consumer *k = NULL;
        int r = consumer_start(c, t, &k);

        while (r == 0) {
                const int n = drmq_consumer_poll(k, POLL_MESSAGES, POLL_USEC);

                if (n == 0 && drmq_consumer_is_at_end(k))
                        break;
                r = MIN(n, 0);
                for (int i = 0; r == 0 && i < n; i++) {
                        const drmq_message *m = drmq_consumer_message(k, (size_t) i);

                        r = is_left(c, t, m, &range);
                        if (r > 0)
                                r = each(m, userdata);
                }
        }
        drmq_consumer_free(k);
        return r;
}

struct search {
        drmq_client *client;
        const struct dead_topic *topic;
        uint64_t partition, offset;
        uint64_t partition_id; /* 0: unknown */
        uint64_t
                source_id; /* if it was a mirror, ids from this one on are its source's; else UINT64_MAX */
        uint64_t n_left; /* letters that may still be examined */
        struct dead_match *match;
        bool is_found;
};

static void describe_letter(const drmq_message *m, struct dead_match *match) {
        uint64_t v = 0;
        const bool has_status = dead_header_number(m, DEAD_HEADER_EXIT_STATUS, &v);
        _cleanup_(mem_freep) char *text =
                dead_header_text(m, has_status ? DEAD_HEADER_STDERR : DEAD_HEADER_REASON);
        const struct failure failure = {
                .kind = has_status ? FAILURE_EXIT : FAILURE_REASON,
                .exit_status = (uint32_t) v,
                .n_text = text ? strnlen(text, FAILURE_BYTES_MAX) : 0,
                .text = (const uint8_t *) text,
        };

        (void) failure_text(&failure, match->last_error);
        match->n_deliveries = dead_header_number(m, DEAD_HEADER_DELIVERIES, &v) ? (uint32_t) v : 0;
        match->n_failures = dead_header_number(m, DEAD_HEADER_FAILURES, &v) ? (uint32_t) v : 0;
}

static uint64_t find_source_id(drmq_client *c, const char *topic) {
        const struct drmq_mirror *all;
        uint64_t id;
        size_t n;

        if (drmq_mirrors_list(c, &all, &n) < 0)
                return UINT64_MAX;
        for (size_t i = 0; i < n; i++)
                if (streq(all[i].topic, topic) &&
                    parse_uint64_range(all[i].source_topic_id, 1, UINT64_MAX, &id) >= 0)
                        return id;
        return UINT64_MAX;
}

/* It stops at a letter of the message that is left. */
static int search_letter(const drmq_message *m, void *userdata) {
        const uint32_t place = drmq_message_partition(m);
        struct search *s = userdata;
        uint64_t partition, id, offset, last;
        struct known_range range = {};
        int r = 0;

        if (s->n_left-- == 0)
                return 1;
        if (!dead_header_number(m, DEAD_HEADER_PARTITION, &partition) ||
            partition != s->partition ||
            (s->partition_id > 0 && dead_header_number(m, DEAD_HEADER_PARTITION_ID, &id) &&
             id != s->partition_id && id < s->source_id))
                return 0;
        s->match->n_seen++;
        if (!dead_header_number(m, DEAD_HEADER_OFFSET, &offset))
                return 0;
        if (!dead_header_number(m, DEAD_HEADER_LAST_OFFSET, &last))
                last = offset;
        if (s->offset < offset || s->offset > last)
                return 0;

        s->is_found = true;
        describe_letter(m, s->match);
        if (place >= s->topic->n_partitions || drmq_message_offset(m) >= s->topic->first[place])
                r = is_left(s->client, s->topic, m, &range);
        s->match->is_removed = r == 0;
        return r;
}

/* For a caller that may not read the letters. It finds only those that are left, and not their errors. */
static int search_outlines(struct search *s) {
        struct drmq_job_cursor cursor = {};
        int r = 1;

        while (r > 0 && s->n_left > 0) {
                const struct drmq_job *jobs;
                size_t n = 0;

                r = job_outlines_list(s->client,
                                      s->topic->group,
                                      s->topic->topic,
                                      DRMQ_JOB_DEAD,
                                      &cursor,
                                      DRMQ_JOBS_PAGE_MAX,
                                      &jobs,
                                      &n);
                s->n_left -= MIN(s->n_left, (uint64_t) n);
                for (size_t i = 0; i < n; i++) {
                        if (jobs[i].id.partition != s->partition)
                                continue;
                        s->match->n_seen++;
                        if (jobs[i].id.offset != s->offset)
                                continue;
                        s->match->n_deliveries = jobs[i].n_deliveries;
                        s->match->n_failures = jobs[i].n_failures;
                        return 1;
                }
        }
        return MIN(r, 0);
}

/* Looks up the job's letter in the nodes' index, without reading the other letters. Returns false
 * if it is not found or after an error, and the caller then scans the topic. */
static bool seek_letter(const struct search *s) {
        const struct drmq_job_id id = { (uint32_t) s->partition, s->offset };
        const struct drmq_job *j;

        if (job_letter_find(s->client, s->topic->group, s->topic->topic, id, &j) <= 0)
                return false;
        (void) failure_text(
                &(struct failure){
                        .kind = j->exit_status >= 0 ? FAILURE_EXIT : FAILURE_REASON,
                        .exit_status = (uint32_t) MAX(j->exit_status, 0),
                        .n_text = j->error ? strnlen(j->error, FAILURE_BYTES_MAX) : 0,
                        .text = j->error,
                },
                s->match->last_error);
        s->match->n_deliveries = j->n_deliveries;
        s->match->n_failures = j->n_failures;
        return true;
}

int dead_letters_search(drmq_client *c,
                        const struct dead_topic *t,
                        uint32_t partition,
                        uint64_t offset,
                        uint64_t n_max,
                        struct dead_match *ret) {
        _cleanup_(mem_freep) uint64_t *first = new0(uint64_t, t->n_partitions);
        const struct dead_topic whole = { .name = t->name,
                                          .first = first,
                                          .n_partitions = t->n_partitions };
        struct search s = { .client = c,
                            .topic = t,
                            .partition = partition,
                            .offset = offset,
                            .n_left = n_max,
                            .match = ret };
        const struct drmq_topic_info *source;
        int r;

        *ret = (struct dead_match){};
        if (!first)
                return -ENOMEM;
        if (seek_letter(&s))
                return 1;
        if (drmq_topic_describe(c, t->topic, &source) >= 0 && partition < source->n_partitions)
                s.partition_id = source->partitions[partition].id;
        s.source_id = find_source_id(c, t->topic);
        r = dead_letters_read(c, &whole, search_letter, &s);
        if (r == -EPERM)
                return search_outlines(&s);
        return r < 0 ? r : s.is_found;
}

const char *message_state_text(const char *state) {
        static const struct {
                const char *state, *text;
        } texts[] = {
                { "not-there", "the message does not exist yet" },
                { "new", "the message has not been delivered yet" },
                { "leased", "the message is leased to a member" },
                { "waiting",
                  "the message was released and will go to the next member that "
                  "has capacity" },
                { "backing-off", "the message failed and will be redelivered later" },
                { "delayed", "the message is not due yet" },
                { "dying", "the message is being moved to the dead-letter topic" },
                { "done", "the message was acknowledged, expired, purged or skipped" },
                { "acknowledged", "the message was acknowledged" },
                { "expired", "the message's time to live expired" },
                { "dead", "the message is in the dead-letter topic" },
                { "cancelled", "the job was cancelled and will not be delivered" },
                { "moved", "the job died and was retried; jobs show leads to the retry" },
                { "no-job",
                  "the offset holds no job for this group, but for example a transaction marker, or an aborted or expired message" },
                { "gone", "the message was deleted by retention" },
        };

        for (size_t i = 0; i < ELEMENTSOF(texts); i++)
                if (streq(texts[i].state, state))
                        return texts[i].text;
        return NULL;
}

const char *message_order_text(const char *state,
                               const struct drmq_message_order *order,
                               char buffer[static MESSAGE_ORDER_TEXT_MAX]) {
        if (order->is_blocked)
                (void) snprintf(buffer,
                                MESSAGE_ORDER_TEXT_MAX,
                                "the message waits for offset %" PRIu64 ", %s",
                                order->blocking_offset,
                                order->is_blocked_by_backlog
                                        ? "whose key has a backlog that holds up all later messages"
                                        : "which has the same key");
        else if (order->n_higher > 0)
                (void) snprintf(buffer,
                                MESSAGE_ORDER_TEXT_MAX,
                                "the message waits for %" PRIu64 " %s with a higher priority",
                                order->n_higher,
                                plural(order->n_higher, "message", "messages"));
        else
                return message_state_text(state);
        return buffer;
}
