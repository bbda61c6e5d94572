/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/read/until.h"

#include <inttypes.h>

#include "api/topics.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/interrupt.h"

/* Allows for a message that is still being committed, and for a small difference between the clocks. */
#define GRACE_MS 1000

struct bound {
        uint64_t offset;
        bool has_ended; /* the message at @offset was polled, and is too late */
        bool is_paused;
};

struct until_topic {
        const char *name;
        struct bound *bounds; /* by partition */
        size_t n_bounds, n_allocated;
        bool is_stale, is_final;
};

bool until_has_passed(int64_t time_ms) {
        return now_wall_ms() - GRACE_MS >= time_ms;
}

static bool is_wanted(const struct until *u, uint32_t partition) {
        for (size_t i = 0; i < u->n_partitions; i++)
                if (u->partitions[i] == partition)
                        return true;
        return u->n_partitions == 0;
}

/* @all: the bounds as they would be without open transactions. They must be older than those of @t. */
static void note_open_transactions(struct until *u,
                                   struct until_topic *t,
                                   const struct drmq_offset_info *all,
                                   size_t n) {
        for (uint32_t i = 0; i < n; i++) {
                struct bound *b = t->bounds + i;

                if (!is_wanted(u, i) || b->has_ended || b->offset >= all[i].offset)
                        continue;
                if (!u->awaits_transactions) {
                        log_warning("Stopping at offset %" PRIu64 " of %s/%" PRIu32
                                    ", because an open transaction holds back the later messages",
                                    b->offset,
                                    t->name,
                                    i);
                        return;
                }
                if (!u->is_held)
                        log_notice("Waiting for an open transaction at offset %" PRIu64
                                   " of %s/%" PRIu32,
                                   b->offset,
                                   t->name,
                                   i);
                u->is_held = true;
                b->offset = all[i].offset; /* I3 */
        }
}

static int add_bounds(struct until_topic *t, size_t n) {
        if (!grow(t->bounds, t->n_allocated, n))
                return log_oom();
        while (t->n_bounds < n)
                t->bounds[t->n_bounds++] = (struct bound){};
        return 0;
}

static int request_bounds(struct until *u, struct until_topic *t, bool is_final) {
        struct drmq_offset_info *all = NULL, *stable = NULL;
        struct drmq_topic_info *info;
        int r;

        client_forget(u->client);
        r = client_find_topic(u->client, t->name, &info);
        if (r >= 0 && is_final)
                r = client_topic_offsets(u->client,
                                         info,
                                         DRMQ_FROM_TIME,
                                         u->time_ms,
                                         /* is_uncommitted= */ true,
                                         &all);
        if (r >= 0)
                r = client_topic_offsets(u->client,
                                         info,
                                         DRMQ_FROM_TIME,
                                         u->time_ms,
                                         /* is_uncommitted= */ false,
                                         &stable);
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        if (r < 0)
                return connect_error(
                        u->client, r, "Cannot find the time of --until in %s", t->name);

        r = add_bounds(t, info->n_partitions);
        if (r < 0)
                return r;
        for (size_t i = 0; i < info->n_partitions; i++)
                if (!t->bounds[i].has_ended)
                        t->bounds[i].offset = stable[i].offset;
        if (all)
                note_open_transactions(u, t, all, info->n_partitions);
        t->is_stale = false;
        t->is_final = is_final;
        return 0;
}

int until_add_topic(struct until *u, const char *name, bool is_final) {
        if (!grow(u->topics, u->n_allocated, u->n_topics + 1))
                return log_oom();
        u->topics[u->n_topics] = (struct until_topic){ .name = name };
        return request_bounds(
                u, u->topics + u->n_topics++, is_final || until_has_passed(u->time_ms));
}

int until_seek_start(struct until *u, const char *name, int64_t from_ms) {
        struct drmq_offset_info *starts = NULL;
        struct drmq_topic_info *info;
        int r;

        client_forget(u->client);
        r = client_find_topic(u->client, name, &info);
        if (r >= 0)
                r = client_topic_offsets(u->client,
                                         info,
                                         DRMQ_FROM_TIME,
                                         from_ms,
                                         /* is_uncommitted= */ true,
                                         &starts);
        for (uint32_t i = 0; r >= 0 && i < info->n_partitions; i++) {
                uint64_t position;

                if (drmq_consumer_position(u->consumer, name, i, &position) >= 0 &&
                    position < starts[i].offset)
                        r = drmq_consumer_seek(u->consumer, name, i, starts[i].offset);
        }
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        return r < 0 ? connect_error(u->client, r, "Cannot find the time of --from in %s", name)
                     : 0;
}

void until_done(struct until *u) {
        for (size_t i = 0; i < u->n_topics; i++)
                mem_free(u->topics[i].bounds);
        mem_free(u->topics);
}

static struct until_topic *topic_of(const struct until *u, const drmq_message *m) {
        struct until_topic *t = u->topics;

        while (!streq(t->name, drmq_message_topic(m)))
                t++;
        return t;
}

int until_update(struct until *u, size_t n) {
        int r = 0;

        for (size_t i = 0; i < n; i++) {
                const drmq_message *m = drmq_consumer_message(u->consumer, i);
                const size_t partition = drmq_message_partition(m);
                struct until_topic *t = topic_of(u, m);

                r = add_bounds(t, partition + 1); /* the partition may be new */
                if (r < 0)
                        return r;
                t->is_stale |=
                        !t->is_final && drmq_message_offset(m) >= t->bounds[partition].offset;
        }
        for (size_t i = 0; i < u->n_topics && r >= 0; i++)
                if (u->topics[i].is_stale)
                        r = request_bounds(u, u->topics + i, /* is_final= */ false);
        return r;
}

bool until_admits(struct until *u, const drmq_message *m) {
        struct bound *b = topic_of(u, m)->bounds + drmq_message_partition(m);

        if (!b->has_ended && drmq_message_offset(m) >= b->offset)
                *b = (struct bound){ drmq_message_offset(m), .has_ended = true };
        return !b->has_ended;
}

int until_rewind(struct until *u) {
        for (const struct until_topic *t = u->topics; t < u->topics + u->n_topics; t++)
                for (uint32_t i = 0; i < t->n_bounds; i++) {
                        struct bound *b = t->bounds + i;
                        int r;

                        if (!b->has_ended || b->is_paused)
                                continue;
                        r = drmq_consumer_pause(u->consumer, t->name, i);
                        if (r >= 0)
                                r = drmq_consumer_seek(u->consumer, t->name, i, b->offset);
                        if (r < 0)
                                return connect_error(
                                        u->client, r, "Cannot stop reading %s", t->name);
                        b->is_paused = true;
                }
        return 0;
}

int until_time_out(const struct until *u) {
        return log_error_errno(-ETIMEDOUT,
                               "There are more messages before --until, but %s",
                               u->is_held ? "an open transaction did not end within --timeout"
                                          : "they did not arrive in time");
}

int until_is_reached(struct until *u) {
        for (struct until_topic *t = u->topics; t < u->topics + u->n_topics; t++) {
                if (!t->is_final && !until_has_passed(u->time_ms))
                        return 0;
                if (!t->is_final) {
                        const int r = request_bounds(u, t, /* is_final= */ true);

                        if (r < 0)
                                return r;
                }
        }
        u->final_usec = u->final_usec ?: now_monotonic_usec();

        for (const struct until_topic *t = u->topics; t < u->topics + u->n_topics; t++)
                for (uint32_t i = 0; i < t->n_bounds; i++) {
                        uint64_t position = 0; /* the consumer may not know a new partition yet */

                        (void) drmq_consumer_position(u->consumer, t->name, i, &position);
                        if (position < t->bounds[i].offset && is_wanted(u, i))
                                return 0;
                }
        return 1;
}
