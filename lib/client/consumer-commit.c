/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The group's positions: which are new, and whether they have been logged.
 */

#include "client/consumer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"

static int consumer_send_commit(struct consumer *k);

/* What is to be committed of it. @all: also what the last take handed out. */
static uint64_t source_reached(const struct source *s, bool all) {
        const uint64_t offset = all ? s->position : s->position_before;

        return s->commit_limit > 0 ? MIN(offset, s->commit_limit - 1) : offset;
}

static bool source_has_moved(const struct source *s, bool all) {
        return s->is_resolved && !s->is_deleted && s->committed != source_reached(s, all);
}

/* With the first commit the group has a place in all that is read: else it would begin anew where nothing
 * has come yet, wherever it was told to begin. Not in what failed: it may have no such place, and then
 * nothing at all would be committed. */
static bool source_is_committed(const struct source *s, bool all) {
        return source_has_moved(s, all) || (s->is_resolved && !s->is_deleted && !s->is_resting &&
                                            s->group_offset == UINT64_MAX);
}

/* Somebody waits for the result, or hears of it from consumer_take(). */
static void consumer_end_commit(struct consumer *k, int r, const char *text) {
        k->commit_result = r;
        if (r >= 0)
                return;

        consumer_say(k, "group \"%s\": %s", k->group, text);
        if (k->is_commit_told) {
                k->commit_error = r;
                memcpy(k->commit_text, k->text, sizeof(k->commit_text));
        }
}

/* Whether it only gives the group a place there. A single one is what was asked for. */
static bool commit_is_place(const struct consumer *k, size_t i) {
        return k->n_committing > 1 && k->committing[i] &&
               k->committing[i]->committed == k->commit_offsets[i];
}

/* Others read for the group, or it was reset, and @now is what is committed. The last one counts, so the rest is
 * committed anyway; but who has read nothing in a partition leaves it as it is. */
static void consumer_yield(struct consumer *k, const Drmq__Proto__Position *now) {
        for (size_t i = 0; i < k->n_committing; i++)
                if (commit_is_place(k, i) && k->committing[i]->id == now->partition_id) {
                        k->committing[i]->group_offset = now->is_set ? now->offset : UINT64_MAX;
                        k->committing[i] = NULL;
                        return;
                }

        k->commits_anyway = true;
        for (size_t i = 0; i < k->n_committing; i++)
                if (commit_is_place(k, i) && k->committing[i]->commit_shard == k->commit_shard)
                        k->committing[i] = NULL;
}

static void
on_commit(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PositionCommitResponse *m = (const void *) answer;
        struct consumer *k = userdata;

        /* All of it was deleted, and needs no position. (A node of before refuses the rest, too, until the
         * reader hears of it: that is read again.) */
        if (c->code == DRMQ_ERROR_UNKNOWN_PARTITION)
                r = 0;
        for (size_t i = 0; r >= 0 && m && i < m->n_position; i++)
                if (m->position[i]->error && m->position[i]->error->code != DRMQ_ERROR_NONE) {
                        uint32_t code = m->position[i]->error->code;

                        r = drmq_error_to_errno(code);
                        text = drmq_error_text(code);
                }

        if (r >= 0 && m && m->n_position > 0 && !k->commits_anyway)
                consumer_yield(k, m->position[0]);
        else if (r >= 0) {
                k->commits_anyway = false;
                for (size_t i = 0; i < k->n_committing; i++)
                        if (k->committing[i] && k->committing[i]->commit_shard == k->commit_shard) {
                                k->committing[i]->committed = k->committing[i]->group_offset =
                                        k->commit_offsets[i];
                                k->committing[i] = NULL;
                        }
        }
        if (r >= 0) { /* the next shard */
                r = consumer_send_commit(k);
                if (r > 0)
                        return;
                text = r == -ENOMEM ? "out of memory" : "the request is too large";
        }
        consumer_drop_commit(k);
        consumer_end_commit(k, r, text);
        /* What has moved meanwhile, or could not be committed. */
        consumer_plan_commit(k);
}

void consumer_forget_commit_of(struct source *s) {
        struct consumer *k = s->subscription->consumer;

        for (size_t i = 0; i < k->n_committing; i++)
                if (k->committing[i] == s)
                        k->committing[i] = NULL;
}

static void on_commit_timer(struct io_timer *t, void *userdata) {
        struct consumer *k = userdata;
        int r;

        (void) t;
        if (call_is_pending(&k->commit)) /* its end plans anew */
                return;
        r = consumer_commit(k, /* all= */ false);
        consumer_commit_tell(k);
        if (r < 0) { /* no memory */
                k->committed_usec = io_now(k->io);
                consumer_end_commit(k, r, "out of memory");
                consumer_plan_commit(k);
        }
}

void consumer_plan_commit(struct consumer *k) {
        bool has_moved = false;

        if (!k->config.auto_commit || !k->group || call_is_pending(&k->commit) ||
            heap_node_is_linked(&k->commit_timer.node))
                return;

        LIST_FOREACH(&k->sources, s, struct source, link)
                if (source_has_moved(s, /* all= */ false)) {
                        has_moved = true;
                        break;
                }
        if (!has_moved)
                return;

        k->commit_due_usec = usec_add(k->committed_usec, k->config.commit_usec);
        /* Without memory for the timer: with the next take. */
        (void) io_timer_set(k->io, &k->commit_timer, k->commit_due_usec);
}

void consumer_drop_commit(struct consumer *k) {
        k->committing = mem_free(k->committing);
        k->commit_offsets = mem_free(k->commit_offsets);
        k->n_committing = 0;
        k->commits_anyway = false;
}

/* Sends what is in committing and commit_offsets, of one shard. Return: 1; 0 nothing is left;
 * negative errno. */
static int consumer_send_commit(struct consumer *k) {
        Drmq__Proto__PositionCommitRequest m = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        size_t n = k->n_committing, n_positions = 0;
        _cleanup_(mem_freep) Drmq__Proto__Position *positions = new (Drmq__Proto__Position, 2 * n);
        _cleanup_(mem_freep) Drmq__Proto__Position **pointers =
                new (Drmq__Proto__Position *, 2 * n);
        int r;

        if (!positions || !pointers)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++) {
                Drmq__Proto__Position *position = &positions[n_positions];
                Drmq__Proto__Position *before = &positions[n + n_positions];

                if (!k->committing[i])
                        continue;
                k->committing[i]->commit_shard = k->committing[i]->shard;
                if (n_positions == 0)
                        k->commit_shard = k->committing[i]->shard;
                if (k->committing[i]->shard != k->commit_shard)
                        continue;
                drmq__proto__position__init(position);
                position->partition_id = k->committing[i]->id;
                position->offset = k->commit_offsets[i];
                position->is_set = true;
                position->start = k->committing[i]->start_offset + 1;
                drmq__proto__position__init(before);
                before->partition_id = k->committing[i]->id;
                before->is_set = k->committing[i]->group_offset != UINT64_MAX;
                before->offset = before->is_set ? k->committing[i]->group_offset : 0;
                pointers[n + n_positions] = before;
                pointers[n_positions++] = position;
        }
        if (n_positions == 0)
                return 0;
        m.group = k->group;
        m.position = pointers;
        m.n_position = n_positions;
        /* An attempt that comes late, behind a later commit, is to change nothing: also where that one went
         * back to what was there before. */
        m.instead_of = pointers + n;
        m.n_instead_of = k->commits_anyway ? 0 : n_positions;
        m.call = io_random_u64(k->io) | 1;
        r = call_start(&k->commit,
                       k->roster,
                       k->commit_shard,
                       FRAME_POSITION_COMMIT,
                       &m,
                       usec_add(io_now(k->io), k->config.timeout_usec));
        if (r < 0)
                return r;
        k->commit_result = -EINPROGRESS;
        k->committed_usec = io_now(k->io);
        io_timer_cancel(k->io, &k->commit_timer); /* its end plans anew */
        return 1;
}

static int consumer_begin_commit(struct consumer *k) {
        if (!k->group) {
                consumer_say(k, "an offset cannot be committed without a group");
                return -EINVAL;
        }
        if (call_is_pending(&k->commit)) {
                consumer_say(k, "the previous commit is still in progress");
                return -EBUSY;
        }
        k->is_commit_told = false;
        return 0;
}

static int consumer_reserve_commit(struct consumer *k, size_t n) {
        k->committing = new (struct source *, n);
        k->commit_offsets = new (uint64_t, n);
        if (k->committing && k->commit_offsets)
                return 0;

        consumer_drop_commit(k);
        return -ENOMEM;
}

void consumer_limit_commit(struct consumer *k,
                           const char *topic,
                           uint32_t partition,
                           uint64_t offset) {
        struct source *s = source_find(k, topic, partition);

        if (s && (s->commit_limit == 0 || offset < s->commit_limit))
                s->commit_limit = offset + 1;
}

static int consumer_commit_reached(struct consumer *k, bool all) {
        bool has_moved = false;
        size_t n = 0;
        int r;

        r = consumer_begin_commit(k);
        if (r < 0)
                return r;

        LIST_FOREACH(&k->sources, s, struct source, link) {
                has_moved = has_moved || source_has_moved(s, all);
                n += source_is_committed(s, all);
        }
        if (!has_moved)
                return 0;

        r = consumer_reserve_commit(k, n);
        if (r < 0)
                return r;
        LIST_FOREACH(&k->sources, s, struct source, link)
                if (source_is_committed(s, all)) {
                        k->committing[k->n_committing] = s;
                        k->commit_offsets[k->n_committing++] = source_reached(s, all);
                }

        r = consumer_send_commit(k);
        if (r < 0)
                consumer_drop_commit(k);
        return r;
}

int consumer_commit(struct consumer *k, bool all) {
        const int r = consumer_commit_reached(k, all);

        LIST_FOREACH(&k->sources, s, struct source, link)
                s->commit_limit = 0;
        return r;
}

int consumer_commit_offset(struct consumer *k,
                           const char *topic,
                           uint32_t partition,
                           uint64_t offset) {
        struct source *s;
        int r;

        r = consumer_begin_commit(k);
        if (r < 0)
                return r;
        s = source_find(k, topic, partition);
        if (!s || !s->is_resolved) {
                consumer_say(k, "%.249s/%" PRIu32 " is not subscribed to", topic, partition);
                return -ENOENT;
        }

        r = consumer_reserve_commit(k, 1);
        if (r < 0)
                return r;
        /* To name an offset and commit it unread, as drmqctl groups commit does, is a reset. */
        if (s->subscription->from == CONSUMER_FROM_OFFSET && offset == s->start_offset)
                s->start_offset = 0;
        k->committing[0] = s;
        k->commit_offsets[0] = offset;
        k->n_committing = 1;
        r = consumer_send_commit(k);
        if (r < 0)
                consumer_drop_commit(k);
        return r;
}

int consumer_commit_result(struct consumer *k) {
        return k->commit_result;
}

void consumer_commit_tell(struct consumer *k) {
        k->is_commit_told = true;
}

void consumer_init_commit(struct consumer *k) {
        call_init(&k->commit, on_commit, k);
        k->commit_timer = (struct io_timer){ .on_timer = on_commit_timer, .userdata = k };
}
