/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/groups/lanes.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "cli/connect.h"
#include "drmq-recv/read/last.h"
#include "drmq-recv/read/topic-id.h"
#include "drmq-recv/read/transient.h"

#define PENDING_RETRY_USEC (100 * USEC_PER_MSEC)

#define FOREACH_LANE(ls, l)                                                                        \
        for (struct lane * (l) = (ls)->all; (l) && (l) < (ls)->all + (ls)->n; (l)++)

void lanes_done(struct lanes *ls) {
        drmq_consumer_free(ls->consumer);
        for (size_t i = 0; i < ls->n; i++)
                mem_free(ls->all[i].rejection);
        mem_free(ls->all);
        mem_free(ls->topics);
}

static int lane_compare(const void *a, const void *b) {
        const struct drmq_ordered_partition *x = &((const struct lane *) a)->partition;
        const struct drmq_ordered_partition *y = &((const struct lane *) b)->partition;

        return strcmp(x->topic, y->topic) ?: CMP(x->partition, y->partition);
}

struct lane *lanes_find(const struct lanes *ls, const char *topic, uint32_t partition) {
        const struct lane key = { .partition = { .topic = topic, .partition = partition } };

        return ls->n > 0 ? bsearch(&key, ls->all, ls->n, sizeof(key), lane_compare) : NULL;
}

void lane_hold(struct lanes *ls, struct lane *l, usec_t until_usec) {
        l->resume_usec = l->is_revoked ? USEC_INFINITY : MAX(until_usec, (usec_t) 1);
        ls->resume_usec = MIN(ls->resume_usec, l->resume_usec);
        if (!l->is_paused && ls->consumer)
                (void) drmq_consumer_pause(
                        ls->consumer, l->partition.topic, l->partition.partition);
        l->is_paused = true;
}

/* Where the consumer is in a lane; UINT64_MAX if it does not read it. */
static uint64_t lane_position(const struct lanes *ls, const struct lane *l) {
        uint64_t offset = UINT64_MAX;

        if (ls->consumer)
                (void) drmq_consumer_position(
                        ls->consumer, l->partition.topic, l->partition.partition, &offset);
        return offset;
}

static void lane_seek(const struct lanes *ls, const struct lane *l) {
        if (ls->consumer && lane_position(ls, l) != l->next)
                (void) drmq_consumer_seek(
                        ls->consumer, l->partition.topic, l->partition.partition, l->next);
}

void lanes_resume(struct lanes *ls) {
        const usec_t now = now_monotonic_usec();

        if (ls->resume_usec > now)
                return;
        ls->resume_usec = USEC_INFINITY;
        FOREACH_LANE(ls, l) {
                if (l->resume_usec > now)
                        ls->resume_usec = MIN(ls->resume_usec, l->resume_usec);
                if (l->resume_usec == 0 || l->resume_usec > now)
                        continue;
                l->resume_usec = 0;
                l->is_paused = false;
                lane_seek(ls, l);
                (void) drmq_consumer_resume(
                        ls->consumer, l->partition.topic, l->partition.partition);
        }
}

/* An ordinary commit would count the skipped messages as finished. If the partition is lost, later ones fail too. */
static int commit_start(struct lanes *ls, const struct lane *l) {
        struct drmq_ordered_partition p = l->partition;
        int r;

        if (l->next == p.offset || (l->next < p.offset && !p.is_committed))
                return 0;
        p.offset = l->next;
        r = drmq_ordered_start(ls->client, ls->group, ls->member, ls->generation, &p, 1);
        return r == -ESTALE || r == -ENXIO || r == -ERANGE ? 0 : r;
}

/* Returns where the lane starts. A partition that was created during the run starts at its
 * beginning, so that none of its messages is skipped, unless --from is a time. */
static enum drmq_from lane_from(const struct lanes *ls, const struct lane *l) {
        const struct known_topic *t = ls->topics;

        while (!streq(t->name, l->partition.topic))
                t++;
        if (l->partition.partition >= t->n_partitions && ls->from != DRMQ_FROM_TIME)
                return DRMQ_FROM_BEGINNING;
        return ls->from;
}

static int lane_move(struct lanes *ls, struct lane *l, enum drmq_from from) {
        const struct drmq_ordered_partition *p = &l->partition;
        int r;

        r = drmq_consumer_seek_to(ls->consumer, p->topic, p->partition, from, ls->from_value);
        if (r < 0)
                return r;
        if (from == DRMQ_FROM_LAST)
                last_seek(ls->client,
                          ls->consumer,
                          p->topic,
                          &p->partition,
                          1,
                          (uint64_t) ls->from_value,
                          ls->timeout_usec);
        l->next = l->done = lane_position(ls, l);
        return commit_start(ls, l);
}

/* Applies --from if the committed offset is past the end. The consumer must be at the end of the lane. */
static int lane_check_offset(struct lanes *ls, struct lane *l) {
        const struct drmq_ordered_partition *p = &l->partition;
        const struct drmq_topic_info *t;
        uint64_t end;
        int r;

        if (p->offset <= lane_position(ls, l))
                return 0;
        /* The consumer's end stops at an open transaction, so an offset past it may still be valid.
         * The partition's real end decides. */
        r = drmq_topic_describe(ls->client, p->topic, &t);
        if (r < 0)
                return r;
        if (p->partition >= t->n_partitions || t->partitions[p->partition].id != p->partition_id)
                return -ENXIO;
        end = t->partitions[p->partition].next_offset;
        if (p->offset <= end)
                return 0;
        r = lane_move(ls, l, lane_from(ls, l));
        if (r < 0)
                return r;
        log_warning("The committed offset %" PRIu64 " of group %s is past the end of %s/%" PRIu32
                    ", which is offset %" PRIu64 "; continuing at offset %" PRIu64 " (see --from)",
                    p->offset,
                    ls->group,
                    p->topic,
                    p->partition,
                    end,
                    l->next);
        l->partition.offset = l->next;
        return 0;
}

/* Starts a lane without a valid committed offset at --from. */
static int lane_start(struct lanes *ls, struct lane *l) {
        int r = 0;

        if (!l->is_started && l->partition.is_committed)
                r = lane_check_offset(ls, l);
        else if (!l->is_started && lane_from(ls, l) != DRMQ_FROM_BEGINNING)
                r = lane_move(ls, l, ls->from);
        if (r < 0)
                return r;
        l->is_started = true;
        lane_seek(ls, l);
        l->is_paused = false;
        if (l->resume_usec > 0)
                lane_hold(ls, l, l->resume_usec);
        return 0;
}

static void lane_revoke(struct lanes *ls, struct lane *l) {
        ls->n_revoked += !l->is_revoked;
        l->is_revoked = true;
        lane_hold(ls, l, USEC_INFINITY);
}

static int forget_topic(struct lanes *ls, struct known_topic *t) {
        if (!ls->waits)
                return log_error_errno(-ENOENT, "Cannot receive: topic %s was deleted", t->name);
        log_warning("Topic %s was deleted; a new topic of that name is read from the beginning",
                    t->name);
        t->n_partitions = 0;
        FOREACH_LANE(ls, l) {
                if (!streq(l->partition.topic, t->name))
                        continue;
                l->is_deleted = true;
                lane_revoke(ls, l);
        }
        ls->wants_assignment = true;
        return 1;
}

int lanes_check_topics(struct lanes *ls) {
        bool has_changed = false;

        for (struct known_topic *t = ls->topics; t < ls->topics + ls->n_topics; t++) {
                uint64_t id;
                int r = topic_id_look_up(ls->client, t->name, &id);

                if (r < 0)
                        return r;
                r = t->first_id != 0 && id != t->first_id ? forget_topic(ls, t) : 0;
                if (r < 0)
                        return r;
                has_changed |= r > 0;
                t->first_id = id;
        }
        return has_changed;
}

static bool lanes_read_together(const struct lane *a, const struct lane *b) {
        return streq(a->partition.topic, b->partition.topic) && a->is_deleted == b->is_deleted;
}

/* Does not log errors. */
static int subscribe_once(struct lanes *ls) {
        _cleanup_(mem_freep) uint32_t *numbers = new0(uint32_t, ls->n + 1);
        int r;

        if (!numbers || drmq_consumer_new(ls->client, &ls->consumer) < 0)
                return -ENOMEM;
        r = drmq_consumer_set_wait_for_topic(ls->consumer, false);
        for (size_t i = 0, n; r >= 0 && i < ls->n; i += n) {
                const char *topic = ls->all[i].partition.topic;

                for (n = 0; i + n < ls->n && lanes_read_together(ls->all + i, ls->all + i + n); n++)
                        numbers[n] = ls->all[i + n].partition.partition;
                if (ls->all[i].is_deleted)
                        continue;
                r = drmq_consumer_subscribe(ls->consumer, topic, numbers, n, DRMQ_FROM_END, 0);
                for (size_t k = 0; r >= 0 && k < n; k++)
                        r = lane_start(ls, ls->all + i + k);
        }
        return r;
}

/* A subscription's partitions are fixed, so a changed set of lanes gets a new consumer. */
static int subscribe(struct lanes *ls) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), ls->timeout_usec);
        int r;

        for (;;) {
                bool is_missing;

                ls->consumer = drmq_consumer_free(ls->consumer);
                if (ls->n == 0)
                        return 0;
                r = subscribe_once(ls);
                /* A node that lags may not know of a new partition yet. */
                is_missing = (r == -ENOENT || r == -ENXIO) && now_monotonic_usec() < deadline_usec;
                if (r < 0 && !is_missing) {
                        r = r == -ENOMEM ? log_oom()
                                         : connect_error(ls->client, r, "Cannot receive");
                        break;
                }
                /* The consumer finds a topic by its name, so it may have subscribed to a new topic
                 * that has replaced a deleted one (I3). */
                r = lanes_check_topics(ls);
                if (r < 0 || (r == 0 && !is_missing))
                        break;
                (void) usleep(PENDING_RETRY_USEC);
        }
        /* After an error the consumer is freed, so that its positions cannot be committed. */
        if (r < 0)
                ls->consumer = drmq_consumer_free(ls->consumer);
        return r;
}

/* Moves the partitions that have no lane to the front of @ps, and returns their number. If a lane of the
 * same name is still being revoked, returns -EAGAIN. */
static int revoke_others(struct lanes *ls, struct drmq_ordered_partition *ps, size_t n) {
        _cleanup_(mem_freep) bool *is_kept = new0(bool, ls->n + 1);
        bool is_blocked = false;
        int n_new = 0;

        if (!is_kept)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                const struct drmq_ordered_partition p = ps[i];
                const struct lane *l = lanes_find(ls, p.topic, p.partition);

                if (!l) {
                        ps[i] = ps[n_new];
                        ps[n_new++] = p;
                } else if (l->partition.partition_id == p.partition_id && !l->is_revoked)
                        is_kept[l - ls->all] = true;
                else
                        is_blocked = true;
        }
        for (size_t i = 0; i < ls->n; i++)
                if (!is_kept[i])
                        lane_revoke(ls, ls->all + i);
        return is_blocked ? -EAGAIN : n_new;
}

/* Moves the partitions whose offsets are settled to the front of @ps, and returns their number. */
static size_t skip_pending(struct lanes *ls, struct drmq_ordered_partition *ps, size_t n) {
        size_t n_settled = 0;

        for (size_t i = 0; i < n; i++) {
                const struct drmq_ordered_partition p = ps[i];

                if (!p.is_pending) {
                        ps[i] = ps[n_settled];
                        ps[n_settled++] = p;
                } else if (ls->assign_usec == 0 && i == n_settled)
                        log_info(
                                "Waiting for an open transaction that is committing the offset of %s/%" PRIu32,
                                p.topic,
                                p.partition);
        }
        ls->assign_usec = n_settled < n ? now_monotonic_usec() + PENDING_RETRY_USEC : 0;
        return n_settled;
}

int lanes_assign(struct lanes *ls,
                 uint64_t generation,
                 struct drmq_ordered_partition *ps,
                 size_t n) {
        size_t n_settled;
        int n_new, r;

        /* The topics are checked only in a new generation. That is enough, because the deletion of
         * a topic raises the generation, even for a member without partitions. */
        r = generation != ls->generation ? lanes_check_topics(ls) : 0;
        if (r < 0)
                return r;
        n_new = revoke_others(ls, ps, n);
        ls->generation = generation;
        if (n_new <= 0)
                return n_new == -EAGAIN ? 1 : n_new;
        if (now_monotonic_usec() < ls->assign_usec)
                return 1;
        r = drmq_ordered_peek_offsets(ls->client, ls->group, ps, (size_t) n_new);
        if (r == -ENXIO) /* a topic was deleted, so a new assignment follows */
                return 0;
        if (r < 0)
                return connect_error(
                        ls->client, r, "Cannot get the offsets of group %s", ls->group);
        n_settled = skip_pending(ls, ps, (size_t) n_new);
        if (n_settled == 0)
                return 1;
        if (!grow(ls->all, ls->n_allocated, ls->n + n_settled))
                return log_oom();
        for (size_t i = 0; i < n_settled; i++)
                ls->all[ls->n++] = (struct lane){
                        .partition = ps[i],
                        .next = ps[i].offset,
                        .done = ps[i].offset,
                };
        qsort(ls->all, ls->n, sizeof(struct lane), lane_compare);
        r = subscribe(ls);
        return r < 0 ? r : n_settled < (size_t) n_new;
}

/* The start is committed too, so that a topic that keeps unread messages knows of the group. */
static bool lane_has_advanced(const struct lane *l) {
        if (l->is_abandoned)
                return false;
        if (l->rejection &&
            l->rejection->was_sent) /* it may have committed a later offset already */
                return false;
        return l->done != l->partition.offset || (l->is_started && !l->partition.is_committed);
}

static int commit_offsets(struct lanes *ls, struct drmq_ordered_partition *ps, size_t n) {
        int r;

        r = drmq_ordered_commit(ls->client, ls->group, ls->member, ls->generation, ps, n);
        /* One partition that is lost or deleted must not hold back the others. */
        if (r == -ESTALE || r == -ENXIO) {
                r = 0;
                for (size_t i = 0; n > 1 && r >= 0 && i < n; i++) {
                        r = drmq_ordered_commit(
                                ls->client, ls->group, ls->member, ls->generation, ps + i, 1);
                        if (r == -ESTALE || r == -ENXIO)
                                r = 0;
                }
        }
        return r;
}

/* If the transaction cannot commit, the lanes that it was to advance start again from the group's offsets. */
static int commit_with_output(struct lanes *ls, struct drmq_ordered_partition *ps, size_t n) {
        const int r = pipeline_commit(ls->pipeline, ls->member, ls->generation, ps, n);

        if (r != -ESTALE)
                return r;
        if (ls->pipeline->n > 0)
                log_warning(
                        "Uncommitted output is discarded, and its input will be processed again: %s",
                        drmq_client_error(ls->client));
        pipeline_discard(ls->pipeline);
        FOREACH_LANE(ls, l) {
                if (!lane_has_advanced(l))
                        continue;
                l->is_abandoned = true; /* I2 */
                lane_revoke(ls, l);
        }
        ls->n_discarded += ls->n_uncommitted;
        ls->wants_assignment = true;
        return 0;
}

/* Does not log errors of the library. */
static int commit(struct lanes *ls) {
        _cleanup_(mem_freep) struct drmq_ordered_partition *ps =
                new0(struct drmq_ordered_partition, ls->n + 1);
        size_t n = 0;
        int r;

        if (!ps)
                return -ENOMEM;
        FOREACH_LANE(ls, l) {
                const uint64_t position = lane_position(ls, l);

                /* The consumer passes over expired and corrupt messages by itself. */
                if (l->n_busy == 0 && !l->is_paused && position != UINT64_MAX)
                        l->next = l->done = MAX(l->done, position);
                if (l->n_busy == 0 && l->is_deferred)
                        l->done = l->next;
                if (!lane_has_advanced(l))
                        continue;
                ps[n] = l->partition;
                ps[n++].offset = l->done;
        }
        r = ls->pipeline ? commit_with_output(ls, ps, n) : commit_offsets(ls, ps, n);
        if (r < 0)
                return r;
        ls->n_uncommitted = 0;
        FOREACH_LANE(ls, l)
        if (lane_has_advanced(l)) {
                l->partition.offset = l->done;
                l->partition.is_committed = true;
        }
        return 0;
}

static int commit_error(const struct lanes *ls, int r) {
        if (ls->pipeline)
                return connect_error(ls->client,
                                     r,
                                     "Cannot commit the output to %s",
                                     ls->pipeline->config->worker.to);
        return connect_error(ls->client, r, "Cannot commit the offsets of group %s", ls->group);
}

/* Makes one attempt, in which each call has @usec. Returns 0, 1 if it should be repeated, or a negative errno. */
static int commit_within(struct lanes *ls, usec_t usec) {
        int r;

        if (ls->pipeline)
                ls->pipeline->call_usec = usec;
        (void) drmq_client_set_timeout(ls->client, usec);
        r = commit(ls);
        (void) drmq_client_set_timeout(ls->client, ls->timeout_usec);
        if (r >= 0)
                return 0;
        if (ls->pipeline ? pipeline_tolerate(ls->pipeline, r) == 0
                         : usec < ls->timeout_usec && is_transient(r))
                return 1;
        return commit_error(ls, r);
}

int lanes_commit(struct lanes *ls) {
        int r;

        while ((r = commit_within(ls, ls->timeout_usec)) > 0) {
                if (interrupt_count() > 1)
                        return commit_error(ls, -ETIMEDOUT);
                (void) usleep(PIPELINE_RETRY_USEC);
        }
        return r;
}

int lanes_try_commit(struct lanes *ls, usec_t deadline_usec) {
        const usec_t left_usec = usec_sub(deadline_usec, now_monotonic_usec());
        const int r = left_usec > 0 ? commit_within(ls, MIN(left_usec, ls->timeout_usec)) : 0;

        return MIN(r, 0);
}

int lanes_drop_revoked(struct lanes *ls) {
        size_t n = 0;
        int r;

        for (size_t i = 0; ls->n_revoked > 0 && i < ls->n; i++)
                n += ls->all[i].is_revoked && ls->all[i].n_busy == 0;
        if (n == 0)
                return 0;
        r = lanes_commit(ls);
        if (r < 0)
                return r;

        n = 0;
        FOREACH_LANE(ls, l)
        if (!l->is_revoked || l->n_busy > 0)
                ls->all[n++] = *l;
        ls->n_revoked -= ls->n - n;
        ls->n = n;
        return subscribe(ls);
}

int lanes_skip_removed(struct lanes *ls) {
        const struct drmq_topic_info *t = NULL;
        bool has_skipped = false;

        FOREACH_LANE(ls, l) {
                const struct drmq_ordered_partition *p = &l->partition;
                uint64_t first;
                int r;

                if (!t || !streq(t->name, p->topic)) {
                        r = drmq_topic_describe(ls->client, p->topic, &t);
                        if (r < 0)
                                return connect_error(ls->client, r, "Cannot describe %s", p->topic);
                }
                first = p->partition < t->n_partitions ? t->partitions[p->partition].first_offset
                                                       : 0;
                if (first <= l->next)
                        continue;
                log_warning("Offsets %" PRIu64 " to %" PRIu64 " of %s/%" PRIu32
                            " were removed before group %s had read them",
                            l->next,
                            first - 1,
                            p->topic,
                            p->partition,
                            ls->group);
                l->next = first;
                lane_seek(ls, l);
                has_skipped = true;
        }
        if (!has_skipped)
                return log_error_errno(
                        -ERANGE,
                        "Cannot receive: a partition has become shorter than the offset that group %s had reached. Check the offsets with: drmqctl groups describe %s",
                        ls->group,
                        ls->group);
        return 0;
}
