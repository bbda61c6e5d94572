/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/read/peek.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/dead-letter-name.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "base/time.h"
#include "cli/connect.h"
#include "cli/interrupt.h"
#include "drmq-recv/read/subscription.h"
#include "state/groups/offsets.h"

/* What is fewer is read and dropped: it is at hand mostly. */
#define PASS_MESSAGES_MIN 10000u

enum standing {
        STANDING_NEW,
        STANDING_LEASED,
        STANDING_WAITING,
        STANDING_BACKING_OFF,
        STANDING_DELAYED,
        STANDING_DYING,
        STANDING_DONE, /* and what retention took */
        _STANDING_MAX,
};

static const char *const standings[] = {
        [STANDING_NEW] = "new",         [STANDING_LEASED] = "leased",
        [STANDING_WAITING] = "waiting", [STANDING_BACKING_OFF] = "backing-off",
        [STANDING_DELAYED] = "delayed", [STANDING_DYING] = "dying",
};
static_assert(ELEMENTSOF(standings) == STANDING_DONE, "what is done has no name");

/* A group in a partition. */
struct place {
        char *topic;
        uint32_t partition;
        uint64_t first_offset; /* below it all is done */
        bool is_single;        /* and nothing else: it reads alone */
        /* What was said last: so it is with first..end-1. */
        uint64_t first, end;
        enum standing standing;
        uint32_t n_deliveries;
        uint64_t next_offset,
                end_offset;  /* after the last message that was read; of the partition */
        struct offsets gaps; /* below next_offset, where no message was read */
};

struct peek {
        struct peek_config config;
        drmq_client *client;
        drmq_consumer *consumer;
        struct place *places; /* by topic and partition */
        size_t n_places, n_allocated;
        bool has_done; /* something is to be passed over */
};

static int place_compare(const void *a, const void *b) {
        const struct place *x = a, *y = b;
        int r = strcmp(x->topic, y->topic);

        return r != 0 ? r : (x->partition > y->partition) - (x->partition < y->partition);
}

static bool is_wanted(const struct peek_config *c, const char *topic, uint32_t partition) {
        bool is_topic = false, is_partition = c->n_partitions == 0;

        for (size_t i = 0; i < c->n_topics; i++)
                is_topic = is_topic ||
                           (topic_is_pattern(c->topics[i]) ? topic_matches(c->topics[i], topic)
                                                           : streq(c->topics[i], topic));
        for (size_t i = 0; i < c->n_partitions; i++)
                is_partition = is_partition || c->partitions[i] == partition;
        return is_topic && is_partition;
}

/* Return: 1; 0 the partition is not wanted; negative errno, logged. */
static int add_place(struct peek *p,
                     const char *topic,
                     uint32_t partition,
                     uint64_t first_offset,
                     bool is_single) {

        struct place *place;

        if (!is_wanted(&p->config, topic, partition))
                return 0;
        if (!grow(p->places, p->n_allocated, p->n_places + 1))
                return log_oom();
        place = &p->places[p->n_places];
        *place = (struct place){
                .topic = mem_strdup(topic),
                .partition = partition,
                .first_offset = first_offset,
                .is_single = is_single,
                .next_offset = first_offset,
        };
        if (!place->topic)
                return log_oom();
        offsets_init(&place->gaps); /* an empty set may be moved */
        p->n_places++;
        return 1;
}

static int find_places(struct peek *p) {
        const char *group = p->config.group;
        const struct drmq_group_position *positions;
        const struct drmq_group_info *infos;
        size_t n, n_positions;
        int r;

        r = drmq_group_positions(p->client, group, &positions, &n_positions);
        if (r < 0)
                return connect_error(p->client, r, "Cannot inspect group %s", group);
        for (size_t i = 0; i < n_positions; i++) {
                const struct drmq_group_position *k = &positions[i];

                r = add_place(p, k->topic, k->partition, k->offset, /* is_single= */ true);
                if (r < 0)
                        return r;
        }

        r = drmq_groups(p->client, group, /* with_members= */ false, &infos, &n);
        if (r == -ENOENT && n_positions > 0)
                n = 0;
        else if (r < 0)
                return connect_error(p->client, r, "Cannot inspect group %s", group);
        for (size_t i = 0; i < n; i++) {
                const struct drmq_group_info *g = &infos[i];

                r = add_place(p, g->topic, g->partition, g->first_offset, /* is_single= */ false);
                if (r < 0)
                        return r;
                if (r > 0)
                        p->places[p->n_places - 1].end_offset = g->end_offset;
        }
        if (p->n_places > 0)
                qsort(p->places, p->n_places, sizeof(*p->places), place_compare);
        return 0;
}

/* Of what was named, each has to be there. */
static int check_topics(const struct peek *p) {
        const struct peek_config *c = &p->config;

        for (size_t i = 0; i < c->n_topics; i++) {
                size_t k = 0;

                while (k < p->n_places &&
                       !(topic_is_pattern(c->topics[i])
                                 ? topic_matches(c->topics[i], p->places[k].topic)
                                 : streq(c->topics[i], p->places[k].topic)))
                        k++;
                if (k == p->n_places)
                        return log_error_errno(-ENOENT,
                                               "Group %s has never consumed from %s",
                                               c->group,
                                               c->topics[i]);
        }
        return 0;
}

static int subscribe(struct peek *p) {
        const struct peek_config *c = &p->config;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < p->n_places; i++) {
                const struct place *place = &p->places[i];

                if (i == 0 || !streq(place[-1].topic, place->topic))
                        r = drmq_consumer_subscribe(p->consumer,
                                                    place->topic,
                                                    c->partitions,
                                                    c->n_partitions,
                                                    DRMQ_FROM_BEGINNING,
                                                    0);
                if (r >= 0)
                        r = drmq_consumer_seek(
                                p->consumer, place->topic, place->partition, place->first_offset);
                if (r < 0)
                        return connect_error(p->client, r, "Cannot receive from %s", place->topic);
        }
        return 0;
}

int peek_new(const struct peek_config *config,
             drmq_client *c,
             drmq_consumer *k,
             struct peek **ret) {

        struct peek *p;
        int r;

        assert(config);
        assert(c);
        assert(k);
        assert(ret);

        p = new0(struct peek, 1);
        if (!p)
                return log_oom();
        p->config = *config;
        p->client = c;
        p->consumer = k;
        r = find_places(p);
        if (r >= 0)
                r = check_topics(p);
        if (r >= 0)
                r = subscribe(p);
        if (r < 0) {
                peek_free(p);
                return r;
        }
        *ret = p;
        return 0;
}

struct peek *peek_free(struct peek *p) {
        if (!p)
                return NULL;
        for (size_t i = 0; i < p->n_places; i++) {
                mem_free(p->places[i].topic);
                offsets_done(&p->places[i].gaps);
        }
        mem_free(p->places);
        return mem_free(p);
}

static int ask(struct peek *p, struct place *place, uint64_t offset) {
        struct drmq_group_why why;
        int r;

        r = drmq_group_why(
                p->client, p->config.group, place->topic, place->partition, offset, &why);
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        if (r < 0)
                return connect_error(p->client, r, "Cannot inspect group %s", p->config.group);

        place->first = offset;
        place->end = MAX(why.last_offset, offset) + 1;
        place->n_deliveries = why.n_deliveries;
        place->standing = STANDING_DONE;
        for (size_t i = 0; i < ELEMENTSOF(standings); i++)
                if (streq(why.state, standings[i]))
                        place->standing = (enum standing) i;
        return 0;
}

/* Notes that no message lies between the last one and @end. Return: 0; negative errno, logged. */
static int add_gap(struct place *place, uint64_t end) {
        if (end > place->next_offset && offsets_add(&place->gaps, place->next_offset, end - 1) < 0)
                return log_oom();
        return 0;
}

int peek_look(struct peek *p, const drmq_message *m, struct shown *shown) {
        struct place key = { .topic = (char *) shown->topic, .partition = shown->partition };
        struct place *place;
        enum standing standing = STANDING_NEW;
        int r;

        /* A partition that the group does not know yet is new to it as a whole. */
        place = bsearch(&key, p->places, p->n_places, sizeof(*p->places), place_compare);
        if (place && !place->is_single) {
                r = add_gap(place, shown->offset);
                if (r < 0)
                        return r;
                place->next_offset = shown->offset + 1;
                if (shown->offset < place->first || shown->offset >= place->end) {
                        r = ask(p, place, shown->offset);
                        if (r < 0)
                                return r;
                }
                standing = place->standing;
                shown->delivery = place->n_deliveries;
        }
        if (standing == STANDING_DONE) {
                p->has_done = true;
                return 0;
        }
        /* The group finds out when it comes to it. */
        if (standing == STANDING_NEW && !(place && place->is_single) &&
            drmq_message_deliver_at_ms(m) > now_wall_ms())
                standing = STANDING_DELAYED;
        shown->state = standings[standing];
        return 1;
}

int peek_pass(struct peek *p) {
        if (!p->has_done)
                return 0;
        p->has_done = false;
        for (size_t i = 0; i < p->n_places; i++) {
                const struct place *place = &p->places[i];
                uint64_t position;
                int r;

                if (place->standing != STANDING_DONE)
                        continue;
                r = drmq_consumer_position(p->consumer, place->topic, place->partition, &position);
                if (r >= 0 && position >= place->first &&
                    position + PASS_MESSAGES_MIN <= place->end)
                        r = drmq_consumer_seek(
                                p->consumer, place->topic, place->partition, place->end);
                if (r < 0)
                        return connect_error(p->client, r, "Cannot receive from %s", place->topic);
        }
        return 0;
}

/* Counts the jobs in the partition's gaps. Return: 0; an error of drmq_jobs_list(). */
static int
count_hidden(struct peek *p, struct place *place, enum drmq_job_state state, uint64_t *n_hidden) {
        struct drmq_job_cursor cursor = { .partition = place->partition };
        int r = 1;

        while (r > 0 && cursor.partition == place->partition) {
                const struct drmq_job *jobs;
                size_t n;

                r = drmq_jobs_list(p->client,
                                   p->config.group,
                                   place->topic,
                                   state,
                                   &cursor,
                                   DRMQ_JOBS_PAGE_MAX,
                                   &jobs,
                                   &n);
                for (size_t i = 0; r >= 0 && i < n; i++)
                        *n_hidden += jobs[i].id.partition == place->partition &&
                                     offsets_has(&place->gaps, jobs[i].id.offset);
        }
        return MIN(r, 0);
}

int peek_finish(struct peek *p) {
        for (struct place *place = p->places; place < p->places + p->n_places; place++) {
                const struct drmq_topic_info *letters;
                char name[DEAD_LETTER_NAME_SIZE];
                uint64_t n = 0;
                int r = drmq_consumer_is_at_end(p->consumer) ? add_gap(place, place->end_offset)
                                                             : 0;

                if (r < 0)
                        return r;
                if (offsets_next(&place->gaps, 0) == UINT64_MAX ||
                    drmq_topic_describe(p->client,
                                        dead_letter_name(p->config.group, place->topic, name),
                                        &letters) < 0)
                        continue;
                for (enum drmq_job_state state = DRMQ_JOB_READY;
                     r >= 0 && state <= DRMQ_JOB_RUNNING;
                     state++)
                        r = count_hidden(p, place, state, &n);
                if (r < 0)
                        log_warning("Cannot look for retried jobs: %s",
                                    drmq_client_error(p->client));
                if (n > 0)
                        log_warning("%" PRIu64 " retried %s not shown for partition %" PRIu32
                                    " of %s; see drmqctl jobs list",
                                    n,
                                    plural(n, "job is", "jobs are"),
                                    place->partition,
                                    place->topic);
        }
        return 0;
}
