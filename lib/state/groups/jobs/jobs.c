/* SPDX-License-Identifier: Apache-2.0 */
/* The marks and operations of state/groups/jobs/jobs.h. */
#include "state/groups/jobs/jobs.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/groups/dead-letter.h"
#include "state/groups/group-internal.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/operation.h"

#define STALE_MARKS_MIN 1024u

/* ---- Marks ---- */

struct set_key {
        uint64_t partition_id;
        enum job_mark kind;
        uint64_t group_id;
        const char *group_name; /* only with MARK_MOVED */
};

struct mark_set {
        struct map_node by_key;
        struct set_key key;
        struct offsets offsets;
        char group_name[];
};

static struct mark_set *set_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct mark_set, by_key) : NULL;
}

static int set_compare(const void *key, const struct map_node *n) {
        const struct set_key *a = key, *b = &set_of(n)->key;

        if (a->partition_id != b->partition_id)
                return CMP(a->partition_id, b->partition_id);
        if (a->kind != b->kind)
                return CMP(a->kind, b->kind);
        return a->group_name ? strcmp(a->group_name, b->group_name) : CMP(a->group_id, b->group_id);
}

static struct set_key key_of(const struct group *g, enum job_mark kind) {
        if (kind == MARK_MOVED)
                return (struct set_key){ g->partition->id, kind, 0, g->name };
        return (struct set_key){ g->partition->id, kind, kind == MARK_CANCELLED ? 0 : g->id, NULL };
}

static struct mark_set *set_get(struct jobs *js, struct set_key key) {
        const size_t name_size = key.group_name ? strlen(key.group_name) + 1 : 0;
        struct mark_set *set = set_of(map_find(&js->sets, &key));

        if (set)
                return set;
        set = mem_alloc0(sizeof(*set) + name_size);
        if (!set)
                return NULL;
        set->key = key;
        if (key.group_name)
                set->key.group_name = memcpy(set->group_name, key.group_name, name_size);
        offsets_init(&set->offsets);
        (void) map_insert(&js->sets, &key, &set->by_key, NULL); /* it was not found */
        return set;
}

static void set_free(struct jobs *js, struct mark_set *set) {
        js->n_marks -= offsets_count(&set->offsets, 0, OFFSET_MAX);
        map_remove(&js->sets, &set->by_key);
        offsets_done(&set->offsets);
        mem_free(set);
}

/* Removes the offsets from @first up to, but not including, @end. It may free @set, which may be NULL. */
static int set_remove(struct jobs *js, struct mark_set *set, uint64_t first, uint64_t end) {
        if (!set || offsets_next(&set->offsets, first) >= end)
                return 0;
        if (offsets_next(&set->offsets, 0) >= first &&
            (end > OFFSET_MAX || offsets_next(&set->offsets, end) == UINT64_MAX)) {
                set_free(js, set);
                return 0;
        }
        js->n_marks -= offsets_count(&set->offsets, first, end - 1);
        return offsets_remove(&set->offsets, first, end - 1);
}

static int mark(struct jobs *js, struct set_key key, uint64_t offset) {
        struct mark_set *set = set_get(js, key);

        if (!set)
                return -ENOMEM;
        js->n_marks += !offsets_has(&set->offsets, offset);
        return offsets_add(&set->offsets, offset, offset);
}

static int unmark(const struct group *g, enum job_mark kind, uint64_t first, uint64_t end) {
        const struct set_key key = key_of(g, kind);
        struct jobs *js = &g->groups->jobs;

        return set_remove(js, set_of(map_find(&js->sets, &key)), first, end);
}

void jobs_init(struct jobs *js) {
        map_init(&js->sets, set_compare);
}

void jobs_done(struct jobs *js) {
        MAP_FOREACH(&js->sets, n)
                set_free(js, set_of(n));
}

struct offsets *jobs_cancelled(const struct jobs *js, uint64_t partition_id) {
        const struct set_key key = { .partition_id = partition_id, .kind = MARK_CANCELLED };
        struct mark_set *set = set_of(map_find(&js->sets, &key));

        return set ? &set->offsets : NULL;
}

struct offsets *jobs_marks(const struct group *g, enum job_mark kind) {
        const struct set_key key = key_of(g, kind);
        struct mark_set *set = set_of(map_find(&g->groups->jobs.sets, &key));

        return set ? &set->offsets : NULL;
}

bool job_has_mark(const struct group *g, enum job_mark kind, uint64_t offset) {
        struct offsets *marks = jobs_marks(g, kind);

        return marks && offsets_has(marks, offset);
}

bool job_is_cancelled(const struct group *g, uint64_t offset) {
        return job_has_mark(g, MARK_CANCELLED, offset) && !job_has_mark(g, MARK_LATE, offset);
}

bool job_was_cancelled(const struct jobs *js, uint64_t partition_id, uint64_t offset) {
        struct offsets *cancelled = jobs_cancelled(js, partition_id);

        for (const struct forgotten_jobs *f = js->forgotten; f < js->forgotten + JOBS_FORGOTTEN_MAX;
             f++)
                if (f->partition_id == partition_id && offset >= f->first && offset < f->end)
                        return true;
        return cancelled && offsets_has(cancelled, offset);
}

uint64_t jobs_next_skipped(const struct group *g, uint64_t offset) {
        struct offsets *cancelled = jobs_marks(g, MARK_CANCELLED),
                       *moved = jobs_marks(g, MARK_MOVED);

        return MIN(cancelled ? offsets_next(cancelled, offset) : UINT64_MAX,
                   moved ? offsets_next(moved, offset) : UINT64_MAX);
}

uint64_t jobs_skipped_end(const struct group *g, uint64_t offset) {
        struct offsets *cancelled = jobs_marks(g, MARK_CANCELLED),
                       *moved = jobs_marks(g, MARK_MOVED);

        return MAX(cancelled ? offsets_next_gap(cancelled, offset) : offset,
                   moved ? offsets_next_gap(moved, offset) : offset);
}

int jobs_each_moved(
        const struct jobs *js,
        int (*each)(uint64_t partition_id, uint64_t offset, const char *group, void *userdata),
        void *userdata) {
        int r = 0;

        MAP_FOREACH(&js->sets, n) {
                struct mark_set *set = set_of(n);

                for (uint64_t at = 0; r >= 0 && set->key.kind == MARK_MOVED &&
                                      (at = offsets_next(&set->offsets, at)) != UINT64_MAX;
                     at++)
                        r = each(set->key.partition_id, at, set->group_name, userdata);
        }
        return r;
}

int jobs_each_moved_of(const struct jobs *js,
                       uint64_t partition_id,
                       int (*each)(uint64_t offset, const char *group, void *userdata),
                       void *userdata) {
        const struct set_key key = { partition_id, MARK_MOVED, 0, "" };
        int r = 0;

        for (struct mark_set *set = set_of(map_find_ge(&js->sets, &key));
             set && set->key.partition_id == partition_id;
             set = set_of(map_next(&set->by_key)))
                for (uint64_t at = 0;
                     r >= 0 && (at = offsets_next(&set->offsets, at)) != UINT64_MAX;
                     at++)
                        r = each(at, set->group_name, userdata);
        return r;
}

bool job_has_moved(const struct jobs *js,
                   uint64_t partition_id,
                   uint64_t offset,
                   const char *group) {
        const struct set_key key = { partition_id, MARK_MOVED, 0, group };
        struct mark_set *set = set_of(map_find(&js->sets, &key));

        return set && offsets_has(&set->offsets, offset);
}

int jobs_mark(const struct group *g, enum job_mark kind, uint64_t first, uint64_t end) {
        struct jobs *js = &g->groups->jobs;

        for (uint64_t at = MAX(first, g->partition->first_offset);
             at < MIN(end, g->partition->next_offset) && js->n_marks < JOB_MARKS_MAX;
             at++)
                if (mark(js, key_of(g, kind), at) < 0)
                        return -ENOMEM;
        return 0;
}

void jobs_forget(const struct group *g, enum job_mark kind) {
        (void) unmark(g, kind, 0, UINT64_MAX); /* removing all needs no memory */
}

/* A queue deletes a cancelled job at once, often before its sender has asked for the result. */
static void
remember_cancelled(struct jobs *js, uint64_t partition_id, uint64_t first, uint64_t end) {
        struct offsets *cancelled = jobs_cancelled(js, partition_id);

        for (uint64_t at = first; cancelled && (at = offsets_next(cancelled, at)) < end;) {
                struct forgotten_jobs *f = js->forgotten + js->newest_forgotten;

                if (f->partition_id != partition_id || f->end != at) {
                        js->newest_forgotten = (js->newest_forgotten + 1) % JOBS_FORGOTTEN_MAX;
                        f = js->forgotten + js->newest_forgotten;
                        *f = (struct forgotten_jobs){ .partition_id = partition_id, .first = at };
                }
                at = f->end = MIN(offsets_next_gap(cancelled, at), end);
        }
}

int jobs_drop(struct jobs *js, uint64_t partition_id, uint64_t first, uint64_t end) {
        const struct set_key key = { .partition_id = partition_id };
        struct mark_set *set = set_of(map_find_ge(&js->sets, &key));

        remember_cancelled(js, partition_id, first, end);
        while (set && set->key.partition_id == partition_id) {
                struct mark_set *next = set_of(map_next(&set->by_key));

                if (set_remove(js, set, first, end) < 0)
                        return -ENOMEM;
                set = next;
        }
        return 0;
}

/* ---- One job ---- */

static bool is_done(struct group *g, uint64_t offset) {
        return offset < g->first_offset || offsets_has(&g->done, offset);
}

static bool is_dying(const struct group *g, uint64_t offset) {
        const struct waiting *w = group_waiting(g, offset);

        return w && w->state == WAITING_DYING;
}

static bool is_visible(const struct partition *p, uint64_t offset) {
        return p && offset < partition_stable_offset(p) && partition_next_live(p, offset) == offset;
}

/* Finishes an unfinished offset that the group has reached, wherever it is. Nothing counts it. */
static int drop(struct group *g, uint64_t offset) {
        struct waiting *w = group_waiting(g, offset);
        struct lease *l = group_lease(g, offset);

        group_touch(g->groups, g);
        if (l)
                return lease_finish(l, offset);
        if (w && waiting_cut(g, w, offset, offset) < 0)
                return -ENOMEM;
        return group_finish_ready(g, offset, offset);
}

/* Moves the group past a visible offset. */
static int reach(struct group *g, uint64_t offset) {
        if (offset < g->next_offset)
                return 0;
        group_touch(g->groups, g);
        return group_take_new(g, delays_pending(&g->groups->delays, g->partition->id));
}

int jobs_acknowledge(struct group *g, uint64_t offset) {
        const int r = reach(g, offset);

        if (r < 0 || offset >= g->next_offset || is_done(g, offset))
                return r;
        g->n_acked++;
        return expiring_on_ended(&g->partition->policy.expiring, offset, offset) ?: drop(g, offset);
}

uint64_t jobs_next_final(const struct group *g, uint64_t offset) {
        struct offsets *cancelled =
                g->groups->jobs.is_cancel_final ? jobs_marks(g, MARK_CANCELLED) : NULL;

        return cancelled ? offsets_next(cancelled, offset) : UINT64_MAX;
}

int jobs_sweep(struct group *g, uint64_t first, uint64_t end) {
        for (uint64_t at = first; (at = jobs_next_skipped(g, at)) < end; at++)
                if (!is_done(g, at) && (!is_dying(g, at) || jobs_next_final(g, at) == at) &&
                    (drop(g, at) < 0 || unmark(g, MARK_LATE, at, at + 1) < 0))
                        return -ENOMEM;
        return 0;
}

bool dead_letter_is_left(const struct state *s, uint64_t partition_id, uint64_t offset) {
        struct group *g = groups_find(&s->groups, partition_id, REDRIVE_GROUP);

        return is_visible(state_partition(s, partition_id), offset) && (!g || !is_done(g, offset));
}

/* ---- Operations. Each returns an enum group_result, or -ENOMEM. ---- */

int jobs_cancel(struct state *s, uint64_t partition_id, uint64_t offset) {
        const struct set_key key = { .partition_id = partition_id, .kind = MARK_CANCELLED };
        struct partition *p = state_partition(s, partition_id);
        struct jobs *js = &s->groups.jobs;
        struct offsets *cancelled = jobs_cancelled(js, partition_id);
        int r;

        if (!is_visible(p, offset))
                return GROUP_UNKNOWN;
        if (cancelled && offsets_has(cancelled, offset))
                return GROUP_ALREADY;
        if (js->n_marks >= JOB_MARKS_MAX)
                return GROUP_FULL; /* I3 */

        if (expiring_on_ended(&p->policy.expiring, offset, offset) < 0)
                return -ENOMEM;
        steps_on_jobs(s, p, offset, offset + 1);
        s->steps.needs_review |= p->steps != NULL;
        r = mark(js, key, offset);
        for (struct group *g = groups_first_of(&s->groups, p); r >= 0 && g; g = group_next_of(g))
                if (is_done(g, offset) || is_dying(g, offset) || group_lease(g, offset))
                        r = mark(js, key_of(g, MARK_LATE), offset);
                else if (offset < g->next_offset && !BUG(CANCEL_SKIPS_WAITING))
                        r = drop(g, offset);
        return r < 0 ? r : GROUP_DONE;
}

/* Takes a pending offset out of the delay index, which all groups share. The others then wait for it on
 * their own. */
static int release_for(struct group *g, uint64_t offset) {
        struct waiting delayed = {
                .state = WAITING_DELAYED, .first = offset, .last = offset, .n_held = 1
        };
        struct group *const first = groups_first_of(g->groups, g->partition);
        int r = 0;

        for (struct group *other = first; r >= 0 && other; other = group_next_of(other))
                r = reach(other, offset);
        if (r >= 0)
                r = delays_take(&g->groups->delays, g->partition->id, offset, &delayed.due_ms);
        for (struct group *other = first; r >= 0 && other; other = group_next_of(other))
                if (other == g)
                        r = group_add_ready(g, offset, offset);
                else if (!is_done(other, offset))
                        r = waiting_add(other, &delayed);
        return r;
}

static int make_ready(struct group *g, struct waiting *w, uint64_t offset) {
        struct waiting *one = mem_dup(w, sizeof(*w));

        if (!one || waiting_cut(g, w, offset, offset) < 0) {
                mem_free(one);
                return -ENOMEM;
        }
        one->first = one->last = offset;
        one->n_held = 1;
        waiting_make_ready(g, one, /* due_ms= */ 0);
        return 0;
}

static int apply_run(struct group *g, uint64_t offset) {
        struct offsets *pending;
        struct waiting *w;
        int r;

        if (!g || !is_visible(g->partition, offset))
                return GROUP_UNKNOWN;
        if (job_state(g, offset) == JOBS_NONE)
                return GROUP_ALREADY;
        if (group_lease(g, offset))
                return GROUP_STALE;

        /* A job that has failed needs the mark too, because the clock may have been set back since. */
        if (unmark(g, MARK_EARLY, 0, g->first_offset) < 0)
                return -ENOMEM;
        if (g->groups->jobs.n_marks >= JOB_MARKS_MAX)
                return GROUP_FULL; /* I3 */
        if (mark(&g->groups->jobs, key_of(g, MARK_EARLY), offset) < 0)
                return -ENOMEM;

        w = group_waiting(g, offset);
        group_touch(g->groups, g);
        pending = delays_pending(&g->groups->delays, g->partition->id);
        if (pending && offsets_has(pending, offset))
                r = release_for(g, offset);
        else if (w && w->state == WAITING_DELAYED)
                r = make_ready(g, w, offset);
        else
                r = reach(g, offset); /* so that no GROUP_OP_PASS defers it */
        return r < 0 ? r : GROUP_DONE;
}

bool jobs_have_stale_marks(struct group *g) {
        struct offsets *early = jobs_marks(g, MARK_EARLY);

        return early && offsets_count_common(early, &g->done, g->first_offset, OFFSET_MAX) >=
                                STALE_MARKS_MIN;
}

/* An unfinished job holds the group's first offset, so apply_run() cannot remove the marks after it. */
static int apply_unmark(struct group *g, uint64_t offset) {
        struct offsets *early;

        if (!g)
                return GROUP_UNKNOWN;
        for (uint64_t at = offset; at <= OFFSET_MAX && (early = jobs_marks(g, MARK_EARLY)) &&
                                   (at = offsets_next(early, at)) != UINT64_MAX;
             at++) {
                const uint64_t end = offsets_next_gap(&g->done, at);

                if (end > at && unmark(g, MARK_EARLY, at, end) < 0)
                        return -ENOMEM;
                at = end;
        }
        return GROUP_DONE;
}

static int apply_discard(struct state *s, uint64_t partition_id, uint64_t offset) {
        uint64_t position;
        struct group *g;
        int r;

        if (!is_visible(state_partition(s, partition_id), offset))
                return GROUP_UNKNOWN;
        if (state_position(s, REDRIVE_GROUP, partition_id, &position))
                return GROUP_OTHER_MODE;

        r = group_get(s, REDRIVE_GROUP, partition_id, /* offset= */ 0, /* flags= */ 0, &g);
        if (r >= 0)
                r = reach(g, offset);
        if (r < 0)
                return r;
        if (is_done(g, offset))
                return GROUP_ALREADY;
        return drop(g, offset) < 0 ? -ENOMEM : GROUP_DONE;
}

/* The other groups skip the envelope at once if they are up to date, so that it does not count as their lag.
 * Otherwise they skip it when a member fetches it. */
static int apply_retried(const struct group *g, uint64_t offset) {
        if (!g || !is_visible(g->partition, offset))
                return GROUP_UNKNOWN;

        for (struct group *other = groups_first_of(g->groups, g->partition); other;
             other = group_next_of(other)) {
                if (other == g || other->next_offset != offset)
                        continue;
                other->next_offset++;
                if (group_finish(other, offset, offset) < 0)
                        return -ENOMEM;
        }
        return GROUP_DONE;
}

/* Returns false if the name is invalid. */
static bool read_group_name(struct byte_reader *b, char name[static TOPIC_NAME_MAX + 1]) {
        const uint64_t n = byte_reader_uleb(b);

        if (n == 0 || n > TOPIC_NAME_MAX)
                return false;
        for (uint64_t i = 0; i < n; i++)
                name[i] = (char) byte_reader_u8(b);
        name[n] = '\0';
        return !b->failed && strlen(name) == n;
}

static void write_group_name(struct byte_writer *w, const char *name) {
        byte_writer_uleb(w, strlen(name));
        for (; *name; name++)
                byte_writer_u8(w, (uint8_t) *name);
}

/* The copy is in the same entry, so the leader has checked I3 before. */
static int apply_moved(struct state *s, uint64_t partition_id, uint64_t offset, const char *name) {
        struct group *g;

        if (!name[0])
                return -EBADMSG;
        if (!is_visible(state_partition(s, partition_id), offset))
                return GROUP_UNKNOWN;
        if (mark(&s->groups.jobs, (struct set_key){ partition_id, MARK_MOVED, 0, name }, offset) <
            0)
                return -ENOMEM;

        g = groups_find(&s->groups, partition_id, name);
        if (g && offset < g->next_offset && !group_lease(g, offset) &&
            jobs_sweep(g, offset, offset + 1) < 0)
                return -ENOMEM;
        return GROUP_DONE;
}

int jobs_apply(struct state *s, struct operation *op) {
        switch (op->code) {
        case GROUP_OP_CANCEL:
        case GROUP_OP_CANCEL_FINAL:
                s->groups.jobs.is_cancel_final |= op->code == GROUP_OP_CANCEL_FINAL;
                return jobs_cancel(s, op->id, op->offset);
        case GROUP_OP_RUN:
                return apply_run(groups_find_id(&s->groups, op->id), op->offset);
        case GROUP_OP_UNMARK:
                return apply_unmark(groups_find_id(&s->groups, op->id), op->offset);
        case GROUP_OP_DISCARD:
                return apply_discard(s, op->id, op->offset);
        case GROUP_OP_MOVED:
                return apply_moved(s, op->id, op->offset, op->group);
        default:
                return apply_retried(groups_find_id(&s->groups, op->id), op->offset);
        }
}

void jobs_write(struct byte_writer *w, unsigned op, uint64_t id, uint64_t offset) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, offset);
}

void jobs_write_moved(struct byte_writer *w,
                      uint64_t partition_id,
                      uint64_t offset,
                      const char *group) {
        jobs_write(w, GROUP_OP_MOVED, partition_id, offset);
        write_group_name(w, group);
}

/* ---- Checkpoint ---- */

bool jobs_are_used(const struct state *s) {
        return s->groups.jobs.sets.n_nodes > 0;
}

void jobs_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->groups.jobs.sets.n_nodes);
        MAP_FOREACH(&s->groups.jobs.sets, n) {
                struct mark_set *set = set_of(n);

                byte_writer_uleb(w, set->key.partition_id);
                byte_writer_uleb(w, set->key.kind);
                byte_writer_uleb(w, set->key.group_id);
                if (set->key.kind == MARK_MOVED)
                        write_group_name(w, set->group_name);
                offsets_encode(&set->offsets, 0, w);
        }
}

static int decode_set(struct state *s, struct byte_reader *b) {
        const struct partition *p = state_partition(s, byte_reader_uleb(b));
        const uint64_t kind = byte_reader_uleb(b), group_id = byte_reader_uleb(b);
        const struct group *g = groups_find_id(&s->groups, group_id);
        struct jobs *js = &s->groups.jobs;
        const size_t n_sets = js->sets.n_nodes;
        char name[TOPIC_NAME_MAX + 1];
        struct mark_set *set;
        int r;

        if (b->failed || !p || kind > MARK_MOVED ||
            (kind == MARK_CANCELLED || kind == MARK_MOVED ? group_id != 0
                                                          : !g || g->partition != p) ||
            (kind == MARK_MOVED && !read_group_name(b, name)))
                return -EBADMSG;
        set = set_get(
                js,
                (struct set_key){
                        p->id, (enum job_mark) kind, group_id, kind == MARK_MOVED ? name : NULL });
        if (!set)
                return -ENOMEM;
        if (js->sets.n_nodes == n_sets)
                return -EBADMSG;

        r = offsets_decode(&set->offsets, 0, p->next_offset, b);
        js->n_marks += offsets_count(&set->offsets, 0, OFFSET_MAX);
        if (r < 0)
                return r;
        return offsets_next(&set->offsets, 0) >= p->first_offset &&
                               offsets_next(&set->offsets, 0) != UINT64_MAX
                       ? 0
                       : -EBADMSG;
}

int jobs_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_set(s, b);
        return r;
}

bool final_cancels_are_used(const struct state *s) {
        return s->groups.jobs.is_cancel_final;
}

void final_cancels_encode(_unused_ const struct state *s, _unused_ struct byte_writer *w) {}

int final_cancels_decode(struct state *s, _unused_ struct byte_reader *b) {
        s->groups.jobs.is_cancel_final = true;
        return 0;
}
