/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A job often leads to other messages, such as a retry, a result or a follow-up job. If the target recorded the job
 * as finished before it had those messages, a failover would lose them. The mirror therefore reads the progress of
 * jobs first, and writes it to the target only after it has copied the messages that existed by then.
 *
 * Terms:
 *  snapshot   the state of the source's groups, its marks, its job records and its first offsets, kept in memory
 *  cut        the end offsets of the source's partitions, read after the snapshot was taken
 *  gap        offsets that the source deleted before they were copied
 *  companion  a topic that the broker keeps for a queue, such as its dead letters (base/companions.h)
 *
 *  H1  A snapshot is written only after every topic that is being copied has been copied up to those end offsets.
 *  H2  A queue deletes finished jobs, so there may be a gap below an end offset. The messages that the deleted jobs
 *      led to may have later offsets, or be in a new topic. The list of topics and the end offsets are then read again.
 *  H3  There is one snapshot at a time. If newer ones replaced it, a lagging mirror would never write any.
 *  H4  If the mirror lags, a busy queue has a new gap each time that the end offsets are read again. The mirror then
 *      asks the source to postpone its deletions.
 *  H5  With -e, an open transaction in the source is not an error. The snapshot is written without the queues whose
 *      progress may depend on messages after the start of that transaction.
 */

#include "base/alloc.h"
#include "base/companions.h"
#include "base/logging.h"
#include "drmq-mirror/mirror.h"

/* After the end offsets have been read this many times for one snapshot, the source is asked to postpone deletions (H4). */
#define CUTS_POSTPONING 2u
/* After this many times, only the end offsets of some partitions are updated; see cut_moves(). */
#define CUTS_SELECTIVE 6u
/* After this many times, hold_problem() reports that the progress of groups cannot be copied. */
#define CUTS_STUCK 10u
#define POSTPONE_MS 30000u
#define TRANSACTION_USEC (2 * USEC_PER_SEC) /* before H5 applies */

/* Kafka has no jobs, and a restore is promoted only when it is complete. */
bool hold_is_used(const struct engine *m) {
        return m->is_native && !m->restored && !m->is_check && !m->skips_hold;
}

/* Whether the topic is being copied, so that H1 applies to it. */
static bool is_covered(const struct mirrored *t) {
        return (t->phase == TOPIC_NEW || t->phase == TOPIC_ACTIVE) && t->source &&
               !t->source->problem;
}

static bool copies_steps(const struct engine *m) {
        TOPICS_FOREACH(m, t)
        if (is_covered(t) && companion_is_for_work(t->name))
                return true;
        return false;
}

/* Returns the queue of a companion, and otherwise the topic itself. */
static struct mirrored *origin_of(struct mirrored *t) {
        const char *name = companion_origin(t->name);

        return (name ? topic_of_node(map_find(&t->mirror->topics, name)) : NULL) ?: t;
}

/* ---- Gaps ---- */

void hold_note_gap(struct pair *p, int64_t offset) {
        struct hold *h = &p->topic->mirror->hold;

        if (!h->is_pending || !hold_is_used(p->topic->mirror))
                return;
        p->gap = MIN(p->gap, offset);
        p->topic->has_gaps = true;
        h->has_companion_gap |= companion_origin(p->topic->name) != NULL;
}

/* Reports whether any topic with gaps has yet to be read up to the snapshot's end offsets, and whether any has a gap
 * below them (H2). */
static void find_gaps(const struct engine *m, bool *ret_is_reading, bool *ret_has_gap) {
        *ret_is_reading = *ret_has_gap = false;
        TOPICS_FOREACH(m, t) {
                if (!t->has_gaps || !is_covered(t))
                        continue;
                PAIRS_FOREACH(t, p) {
                        *ret_is_reading |= MAX(p->source->offset, p->copied) < p->cut;
                        *ret_has_gap |= p->gap < p->cut;
                }
        }
}

static bool is_postponed(struct source_partition *source) {
        const struct pair *p = source->userdata;

        return p && p->topic->has_gaps && is_covered(p->topic);
}

static int
postpone_shard(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        Drmq__Proto__MirrorReadRequest q = DRMQ__PROTO__MIRROR_READ_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n);
        const struct hold *h = userdata;

        if (!ids)
                return -ENOMEM;
        for (q.partition_id = ids; q.n_partition_id < n; q.n_partition_id++)
                ids[q.n_partition_id] = all[q.n_partition_id]->id;
        q.ends_only = true;
        q.postpone_ms = h->is_postponing ? POSTPONE_MS : 1;
        return native_call(s, all[0]->shard, FRAME_MIRROR_READ, &q, /* ret_response= */ NULL);
}

/* Asks the source to postpone or resume its deletions (H4). If that fails, the end offsets are merely read once more. */
static void postpone(struct engine *m, bool is_wanted) {
        if ((!is_wanted && !m->hold.is_postponing) || !m->is_native)
                return;
        m->hold.is_postponing = is_wanted;
        (void) native_visit(m->source, is_postponed, postpone_shard, &m->hold);
        m->source->error[0] = '\0';
}

/* ---- The end offsets that a snapshot waits for ---- */

static bool needs_cut(const struct engine *m) {
        bool is_reading, has_gap;

        if (!m->hold.is_pending || !hold_is_used(m))
                return false;
        find_gaps(m, &is_reading, &has_gap);
        return !m->hold.has_cut || (has_gap && !is_reading);
}

bool hold_begin_cut(struct engine *m) {
        struct hold *h = &m->hold;
        bool is_reading, has_gap;

        find_gaps(m, &is_reading, &has_gap);
        postpone(m, h->is_pending && h->n_cuts >= CUTS_POSTPONING && (is_reading || has_gap));
        if (!needs_cut(m))
                return false;
        h->has_cut = false;
        h->moves_all |= h->has_companion_gap || h->n_cuts < CUTS_SELECTIVE;
        h->has_companion_gap = false;
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        p->gap = NO_GAP;
        return h->has_news || h->n_cuts > 0;
}

/* Whether the partition's end offset is updated. At first, all are. If the source keeps deleting jobs, that would never
 * end, so later updates cover only the partitions that the broker itself appends to after a job: companions,
 * partitions in which jobs are replaced and, if steps are copied, partitions with job records. A gap in a companion
 * updates all end offsets again, because its messages can lead to any queue. */
static bool cut_moves(const struct pair *p, bool has_steps) {
        return p->topic->mirror->hold.moves_all || companion_origin(p->topic->name) ||
               p->has_replacements || (has_steps && p->records_mark != 0);
}

void hold_end_cut(struct engine *m) {
        struct hold *h = &m->hold;
        bool has_steps;

        if (!h->is_pending || !hold_is_used(m))
                return;
        has_steps = copies_steps(m);
        TOPICS_FOREACH(m, t) {
                if (!is_covered(t))
                        continue;
                /* The next round links the new topic or partition, and tries again. */
                if (!h->has_cut &&
                    (t->phase == TOPIC_NEW || !topic_pair(t, t->source->n_partitions - 1)))
                        return;
                PAIRS_FOREACH(t, p) {
                        const struct native_partition *source = native_of(p->source);

                        /* A follow-up or a retry may have been appended after an open transaction. */
                        if (!h->has_cut && cut_moves(p, has_steps))
                                p->cut = has_steps || p->records_mark != 0 ? source->listed_end
                                                                           : source->listed_stable;
                        /* The source may have been truncated. */
                        p->cut = MIN(p->cut, source->listed_end);
                }
        }
        h->n_cuts += !h->has_cut;
        h->has_cut = true;
        h->moves_all = false;
}

static bool has_reached_cut(const struct engine *m, bool only_checked) {
        if (!m->hold.is_pending || !hold_is_used(m))
                return m->hold.is_pending;
        TOPICS_FOREACH(m, t) {
                if (!is_covered(t) || (only_checked && t->held_check == 0))
                        continue;
                PAIRS_FOREACH(t, p)
                if (MAX(p->copied, INT64_C(0)) < p->cut || p->gap < p->cut)
                        return false;
        }
        return m->hold.has_cut;
}

/* Topics without steps can be promoted while others lag, because their jobs lead to no other queue. */
static bool can_promote_alone(const struct engine *m) {
        bool has_any = false;

        TOPICS_FOREACH(m, t) {
                if (!is_covered(t) || (t->check == 0 && origin_of(t)->check == 0))
                        continue;
                if (companion_is_for_work(t->name) || t->phase == TOPIC_NEW)
                        return false;
                PAIRS_FOREACH(t, p)
                if (pair_lag(p) > 0)
                        return false;
                has_any = true;
        }
        return has_any;
}

/* Whether only open transactions still delay the snapshot, and it has waited long enough for them (H5). */
static bool can_pass_transactions(const struct engine *m) {
        if (!m->exits_at_end || !m->hold.has_cut || needs_cut(m) ||
            now_monotonic_usec() - m->hold.taken_usec < MIN(TRANSACTION_USEC, m->timeout_usec / 8))
                return false;
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        if (is_covered(t) && p->copied < MIN(p->cut, native_of(p->source)->listed_stable))
                return false;
        return true;
}

/* Marks the queues that H5 leaves out. A queue with steps always waits, because a step can send to any topic. Other
 * queues wait only for their own partitions and companions, which hold their retries, results and dead letters. */
static void find_waiting_queues(struct engine *m) {
        TOPICS_FOREACH(m, t) {
                struct mirrored *queue = origin_of(t);
                bool waits = companion_is_for_work(t->name);

                if (!is_covered(t) || queue->waits_for_transaction)
                        continue;
                PAIRS_FOREACH(t, p)
                waits |= p->copied < p->cut && (queue != t || p->records_mark != 0);
                if (waits)
                        log_warning(
                                "The progress of groups in topic %s waits for an open transaction in the source, so a later run must copy it",
                                queue->name);
                queue->waits_for_transaction = waits;
        }
}

bool hold_is_due(const struct engine *m) {
        return has_reached_cut(m, /* only_checked= */ false) || (m->hold.has_cut && needs_cut(m));
}

/* ---- The snapshot ---- */

void hold_drop(struct pair *p) {
        p->is_held = false;
        byte_writer_done(&p->held);
        job_records_drop(p);
}

static void drop_all(struct engine *m) {
        postpone(m, /* is_wanted= */ false);
        m->hold.is_pending = false;
        TOPICS_FOREACH(m, t) {
                t->has_gaps = false;
                PAIRS_FOREACH(t, p)
                hold_drop(p);
        }
}

/* Whether the pending snapshot must be kept (H3). It is replaced only if a new promotion has been
 * requested, and can_promote_alone() holds. */
static bool must_keep(const struct engine *m) {
        bool has_any = false, has_new_check = false;

        TOPICS_FOREACH(m, t) {
                has_new_check |= t->check != t->held_check;
                PAIRS_FOREACH(t, p)
                has_any |= p->is_held;
        }
        return has_any && !(has_new_check && can_promote_alone(m));
}

int hold_take(struct engine *m, bool is_complete) {
        struct hold *h = &m->hold;
        int r;

        if (must_keep(m))
                return 0;
        drop_all(m);
        *h = (struct hold){ .taken_usec = now_monotonic_usec(),
                            .is_complete = is_complete,
                            .has_news = h->has_news };
        TOPICS_FOREACH(m, t) {
                t->held_check = t->check;
                t->is_behind = false;
                if (t->group_problem) {
                        mem_free(t->earlier_problem);
                        t->earlier_problem = TAKE_PTR(t->group_problem);
                }
                PAIRS_FOREACH(t, p) {
                        p->is_held = pair_is_synced(p);
                        p->held_start = p->source->start_offset;
                }
        }
        r = groups_collect(m);
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                if (p->is_held)
                        p->held = p->groups;
                else
                        byte_writer_done(&p->groups);
                p->groups = (struct byte_writer){};
        }
        if (r >= 0 && m->is_native)
                r = job_records_read(m);
        h->has_news |= !m->is_native;
        h->is_pending = true;
        if (r < 0)
                drop_all(m);
        return r;
}

static int write_snapshot(struct engine *m) {
        int r;

        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                p->groups = p->held;
                p->held = (struct byte_writer){};
        }
        r = groups_send(m) ?: job_records_send(m);

        /* Partitions are trimmed last. Otherwise, the groups would count the deleted messages as lost. */
        TOPICS_FOREACH(m, t) {
                bool is_whole = r >= 0 && is_covered(t);

                PAIRS_FOREACH(t, p) {
                        is_whole &= p->is_held;
                        if (!p->is_held || !hold_is_used(m))
                                continue;
                        p->written_cut = p->cut;
                        /* A topic whose trim was just queued stays behind until the next snapshot.
                         * After a purge, only that one makes the target erase the purged bytes. */
                        t->is_behind |= p->needs_trim && copy_trim(p, p->held_start);
                }
                t->is_behind |= !is_whole;
                if (is_whole) {
                        t->progress_usec = m->hold.taken_usec;
                        t->earlier_problem = mem_free(t->earlier_problem);
                }
        }
        return r;
}

int hold_write(struct engine *m) {
        const bool has_all = has_reached_cut(m, /* only_checked= */ false);
        const bool passes = !has_all && can_pass_transactions(m);
        int r;

        if (passes)
                find_waiting_queues(m);
        else if (!has_all &&
                 !(can_promote_alone(m) && has_reached_cut(m, /* only_checked= */ true)))
                return 0;
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        if (passes ? origin_of(t)->waits_for_transaction : !has_all && t->held_check == 0)
                hold_drop(p);
        r = write_snapshot(m);
        TOPICS_FOREACH(m, t)
        if (passes && origin_of(t)->waits_for_transaction) {
                t->is_behind = false;
                t->held_check = 0; /* it must not be promoted */
        }
        m->hold.has_news &= !has_all;
        drop_all(m);
        return r ?: group_settings_sync(m) ?: 1;
}

/* ---- Reports ---- */

const char *hold_problem(const struct engine *m, usec_t after_usec) {
        const struct hold *h = &m->hold;

        if (!h->is_pending || now_monotonic_usec() - h->taken_usec < after_usec)
                return NULL;
        if (h->n_cuts >= CUTS_STUCK)
                return "The progress of groups cannot be copied, because the source keeps deleting finished jobs before they are copied";
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        if (is_covered(t) && p->copied >= p->source->end_offset && p->copied < p->cut &&
            p->source->end_offset < p->source->high_watermark)
                return "The progress of groups waits for an open transaction in the source; see drmqctl transactions list there";
        return NULL;
}

const struct mirrored *hold_awaited_topic(const struct engine *m) {
        TOPICS_FOREACH(m, t) {
                if (!m->hold.is_pending || !is_covered(t))
                        continue;
                if (t->phase == TOPIC_NEW || !topic_pair(t, t->source->n_partitions - 1))
                        return t;
                PAIRS_FOREACH(t, p)
                if (MAX(p->copied, INT64_C(0)) < p->cut)
                        return t;
        }
        return NULL;
}

void hold_list_uncovered(const struct engine *m, struct name_list *ret) {
        *ret = hold_is_used(m) && copies_steps(m) ? m->source->unselected : (struct name_list){};
        TOPICS_FOREACH(m, t)
        if (hold_is_used(m) && t->source && t->phase != TOPIC_PROMOTED && !is_covered(t))
                name_list_add(ret, t->name);
}
