/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of steps.h. */
#include "state/groups/jobs/steps.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/parse.h"
#include "state/groups/group-internal.h"
#include "state/operation.h"

#define KEY(...) ((const uint64_t[4]){ __VA_ARGS__ })
/* As the step of a postmark. */
#define FENCE UINT64_MAX

struct tally_range {
        struct step_node by_place; /* partition id, first offset */
        struct list link;
        struct batch_tally *tally;
};

enum { MARK_STORER, MARK_APPROVAL };

struct step_mark {
        struct step_node by_key; /* source id, kind, first offset */
        uint64_t end;
        char *storer; /* empty for an approval */
};

static int key_compare(const void *key, const struct map_node *n) {
        const uint64_t *a = key, *b = CONTAINER_OF(n, struct step_node, node)->key;

        return CMP(a[0], b[0]) ?: CMP(a[1], b[1]) ?: CMP(a[2], b[2]) ?: CMP(a[3], b[3]);
}

/* Finds or adds an object that begins with a struct step_node. Returns NULL without memory. */
static void *node_get(struct map *m, const uint64_t *key, size_t size) {
        struct step_node *x = (void *) map_find(m, key);

        if (!x && (x = mem_alloc0(size))) {
                memcpy(x->key, key, sizeof(x->key));
                (void) map_insert(m, key, &x->node, NULL);
        }
        return x;
}

/* Returns the first object from @first on, unless it is after @last. */
static void *node_between(const struct map *m, const uint64_t *first, const uint64_t *last) {
        struct map_node *n = map_find_ge(m, first);

        return n && key_compare(last, n) >= 0 ? n : NULL;
}

static void node_free(struct map *m, struct step_node *x) {
        map_remove(m, &x->node);
        mem_free(x);
}

void steps_init(struct steps *x) {
        list_init(&x->active);
        map_init(&x->postmarks, key_compare);
        map_init(&x->tallies, key_compare);
        map_init(&x->ranges, key_compare);
        map_init(&x->marks, key_compare);
        list_init(&x->changed);
}

/* ---- Postmarks ---- */

const struct step_postmark *step_postmark_find(const struct state *s, struct step_piece p) {
        return (void *) map_find(&s->steps.postmarks,
                                 KEY(p.partition_id, p.source_id, p.step, p.piece));
}

int64_t step_postmark_fence_ms(const struct state *s, uint64_t partition_id, uint64_t source_id) {
        const struct step_postmark *x =
                step_postmark_find(s, (struct step_piece){ partition_id, source_id, FENCE, 0 });

        return x ? (int64_t) x->offset : 0;
}

const struct step_postmark *step_postmark_next_pair(const struct state *s,
                                                    const struct step_postmark *previous) {
        const uint64_t *k = previous ? previous->by_key.key : NULL;

        return (void *) map_find_ge(&s->steps.postmarks, k ? KEY(k[0], k[1], FENCE, 1) : KEY(0));
}

static void postmarks_drop(struct state *s, const uint64_t *first, const uint64_t *last) {
        struct step_postmark *x;

        while ((x = node_between(&s->steps.postmarks, first, last)))
                node_free(&s->steps.postmarks, &x->by_key);
}

static int postmark_set(struct state *s, const uint64_t *key, uint64_t offset) {
        struct step_postmark *x = node_get(&s->steps.postmarks, key, sizeof(*x));

        if (!x)
                return -ENOMEM;
        x->offset = offset;
        return 0;
}

/* ---- Tallies ---- */

struct batch_tally *tally_find(const struct state *s, uint64_t source_id, uint64_t step) {
        return (void *) map_find(&s->steps.tallies, KEY(source_id, step));
}

static void tally_free(struct state *s, struct batch_tally *t) {
        struct tally_range *range;

        while ((range = list_pop(&t->ranges, struct tally_range, link)))
                node_free(&s->steps.ranges, &range->by_place);
        offsets_done(&t->open);
        list_remove(&t->changed);
        mem_free(t->group);
        node_free(&s->steps.tallies, &t->by_step);
}

/* Takes @group if it returns a tally, which must be new. */
static struct batch_tally *
tally_new(struct state *s, const uint64_t *key, struct partition *p, char **group) {
        struct batch_tally *t = node_get(&s->steps.tallies, key, sizeof(*t));

        if (t) {
                t->partition = p;
                t->group = TAKE_PTR(*group);
                offsets_init(&t->open);
                list_init(&t->ranges);
                list_init(&t->changed);
        }
        return t;
}

struct batch_tally *tally_of(const struct state *s, uint64_t partition_id, uint64_t offset) {
        const struct tally_range *range =
                (void *) map_find_le(&s->steps.ranges, KEY(partition_id, offset));

        return range && range->by_place.key[0] == partition_id &&
                               offsets_has(&range->tally->open, offset)
                       ? range->tally
                       : NULL;
}

/* Notes that consecutive jobs of @t begin at @first. */
static int tally_index(struct state *s, struct batch_tally *t, uint64_t first) {
        struct tally_range *range =
                node_get(&s->steps.ranges, KEY(t->partition->id, first), sizeof(*range));

        if (!range)
                return -ENOMEM;
        if (range->tally)
                return -EBADMSG;
        range->tally = t;
        list_append(&t->ranges, &range->link);
        return 0;
}

/* Returns the first offset from @at on that is running or has not expired. @g may be NULL. */
static uint64_t
skip_expired(const struct partition *p, const struct group *g, uint64_t at, int64_t now_ms) {
        uint64_t end;
        const uint64_t live = partition_live_run(p, at, now_ms, &end);
        const struct map_node *n = g && live > at ? map_find_ge(&g->leases, &at) : NULL;

        if (g && live > at && group_lease(g, at))
                return at;
        return n ? MIN(live, CONTAINER_OF(n, struct lease, by_offset)->first) : live;
}

/* I4. Returns the first pending job from @at on and the end of its range, or UINT64_MAX. */
static uint64_t next_pending(const struct state *s,
                             struct batch_tally *t,
                             uint64_t at,
                             int64_t now_ms,
                             uint64_t *ret_end) {
        struct group *g = groups_find(&s->groups, t->partition->id, t->group);
        struct offsets *cancelled = jobs_cancelled(&s->groups.jobs, t->partition->id);
        /* A group has finished the cancelled jobs that it has reached, unless they are running. */
        const uint64_t reached = g ? g->next_offset : 0;

        for (uint64_t before = UINT64_MAX; at != before;) {
                before = at = offsets_next(&t->open, at);
                if (at == UINT64_MAX)
                        return at;
                at = skip_expired(t->partition, g, partition_next_live(t->partition, at), now_ms);
                if (g)
                        at = offsets_next_gap(
                                &g->done,
                                MAX(at, BUG(BATCH_SKIPS_LEASED) ? reached : g->first_offset));
                if (cancelled && at >= reached)
                        at = offsets_next_gap(cancelled, at);
        }
        if (partition_live_run(t->partition, at, now_ms, ret_end) > at)
                *ret_end = at + 1;
        *ret_end = MIN(*ret_end, offsets_next_gap(&t->open, at));
        if (g)
                *ret_end = MIN(*ret_end, offsets_next(&g->done, at));
        if (cancelled)
                *ret_end = MIN(*ret_end, offsets_next(cancelled, MAX(at, reached)));
        return at;
}

uint64_t tally_n_succeeded(struct batch_tally *t) {
        return t->total - offsets_count(&t->open, 0, OFFSET_MAX);
}

uint64_t tally_n_pending(const struct state *s, struct batch_tally *t, int64_t now_ms) {
        uint64_t n = 0;

        for (uint64_t at, end = 0; (at = next_pending(s, t, end, now_ms, &end)) != UINT64_MAX;)
                n += end - at;
        return n;
}

bool tally_has_ended(const struct state *s, struct batch_tally *t, int64_t now_ms) {
        uint64_t end, at = next_pending(s, t, t->hint, now_ms, &end);

        if (at == UINT64_MAX)
                at = next_pending(s, t, 0, now_ms, &end);
        t->hint = at == UINT64_MAX ? 0 : at;
        return at == UINT64_MAX;
}

int64_t tally_expiry_ms(const struct batch_tally *t) {
        const struct expiring *e = &t->partition->policy.expiring;

        for (size_t i = 0; i < e->n && e->ranges[i].first <= t->hint; i++)
                if (t->hint < e->ranges[i].end)
                        return e->ranges[i].at_ms;
        return 0;
}

static void tally_touch(struct state *s, struct batch_tally *t) {
        if (list_is_empty(&t->changed))
                list_append(&s->steps.changed, &t->changed);
}

void steps_on_jobs(struct state *s, const struct partition *p, uint64_t first, uint64_t end) {
        if (first >= end)
                return;
        for (const struct map_node *n = map_find_le(&s->steps.ranges, KEY(p->id, first))
                                                ?: map_first(&s->steps.ranges);
             n && key_compare(KEY(p->id, end), n) > 0;
             n = map_next(n))
                tally_touch(s, ((const struct tally_range *) n)->tally);
}

/* ---- Marks ---- */

static struct step_mark *
mark_before(const struct state *s, uint64_t source_id, uint64_t kind, uint64_t offset) {
        struct step_mark *m = (void *) map_find_le(&s->steps.marks, KEY(source_id, kind, offset));

        return m && m->by_key.key[0] == source_id && m->by_key.key[1] == kind ? m : NULL;
}

const char *step_storer(const struct state *s, uint64_t source_id, uint64_t step) {
        const struct step_mark *m = mark_before(s, source_id, MARK_STORER, step);

        return m && step < m->end ? m->storer : NULL;
}

bool step_is_approved(const struct state *s, uint64_t source_id, uint64_t step) {
        return map_find(&s->steps.marks, KEY(source_id, MARK_APPROVAL, step));
}

/* Drops the marks that end at or before @end. */
static void marks_drop(struct state *s, uint64_t source_id, uint64_t end) {
        struct step_mark *m;

        for (uint64_t kind = MARK_STORER; kind <= MARK_APPROVAL; kind++)
                while ((m = node_between(&s->steps.marks,
                                         KEY(source_id, kind),
                                         KEY(source_id, kind, end))) &&
                       m->end <= end) {
                        mem_free(m->storer);
                        node_free(&s->steps.marks, &m->by_key);
                }
}

/* Takes @storer if it succeeds. */
static int
mark_add(struct state *s, uint64_t source_id, uint64_t first, uint64_t end, char **storer) {
        const uint64_t kind = (*storer)[0] ? MARK_STORER : MARK_APPROVAL;
        struct step_mark *m = kind == MARK_STORER ? mark_before(s, source_id, kind, first) : NULL;

        if (!m || m->end != first || !streq(m->storer, *storer))
                m = node_get(&s->steps.marks, KEY(source_id, kind, first), sizeof(*m));
        if (!m)
                return -ENOMEM;
        mem_free(m->storer);
        m->storer = TAKE_PTR(*storer);
        m->end = end;
        return 0;
}

/* ---- Sources ---- */

static int source_new(struct state *s, struct partition *p) {
        p->steps = new0(struct step_source, 1);
        if (!p->steps)
                return -ENOMEM;
        p->steps->partition = p;
        offsets_init(&p->steps->finished);
        list_append(&s->steps.active, &p->steps->active);
        s->steps.n_sources++;
        return 0;
}

void steps_on_messages(struct state *s, struct partition *p) {
        if (p->steps && list_is_empty(&p->steps->active))
                list_append(&s->steps.active, &p->steps->active);
}

void steps_on_partition_gone(struct state *s, struct partition *p) {
        postmarks_drop(s, KEY(p->id), KEY(p->id, UINT64_MAX, FENCE, UINT64_MAX));
        MAP_FOREACH(&s->steps.tallies, n) {
                struct batch_tally *t = (void *) n;

                if (t->partition != p && t->by_step.key[0] != p->id) /* I3 */
                        continue;
                tally_free(s, t);
                s->steps.needs_review = true;
        }
        marks_drop(s, p->id, UINT64_MAX);
        if (!p->steps)
                return;
        s->steps.needs_review = true;
        list_remove(&p->steps->active);
        offsets_done(&p->steps->finished);
        p->steps = mem_free(p->steps);
        s->steps.n_sources--;
}

void steps_done(struct state *s) {
        MAP_FOREACH(&s->steps.tallies, n)
                tally_free(s, (void *) n);
        MAP_FOREACH(&s->partitions, n)
                steps_on_partition_gone(s, CONTAINER_OF(n, struct partition, by_id));
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum group_op op, const uint64_t *numbers, size_t n) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, (uint8_t) op);
        for (size_t i = 0; i < n; i++)
                byte_writer_uleb(w, numbers[i]);
}
#define WRITE_OP(w, op, ...)                                                                       \
        write_op(w,                                                                                \
                 op,                                                                               \
                 (const uint64_t[]){ __VA_ARGS__ },                                                \
                 sizeof((uint64_t[]){ __VA_ARGS__ }) / sizeof(uint64_t))

void steps_write_claim(struct byte_writer *w, uint64_t source_id) {
        WRITE_OP(w, GROUP_OP_STEPS_CLAIM, source_id);
}

int steps_apply_claim(struct state *s, struct operation *op) {
        struct partition *p;
        int r;

        r = state_get_partition(s, op->partition_id, &p);
        if (r < 0 || p->steps)
                return r < 0 ? r : GROUP_ALREADY;
        if (source_new(s, p) < 0)
                return -ENOMEM;
        p->steps->claimed_end = p->next_offset;
        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                group_touch(&s->groups, g); /* I1 */
        return GROUP_DONE;
}

void steps_write_finish(struct byte_writer *w,
                        uint64_t source_id,
                        uint64_t first,
                        uint64_t last,
                        uint64_t next,
                        const char *group) {
        WRITE_OP(w, GROUP_OP_STEPS_FINISH, source_id, first, last - first, next);
        byte_writer_string(w, group);
}

/* I1. A group that came late also catches up with the steps before the first unfinished one. */
static int group_follow(struct group *g, uint64_t first, uint64_t last) {
        const uint64_t end = offsets_next_gap(&g->partition->steps->finished, 0);
        int r = 0;

        for (uint64_t at = MAX(first, g->first_offset); r >= 0 && at <= last; at++)
                r = jobs_acknowledge(g, at);
        for (uint64_t at = g->first_offset; r >= 0 && at < end; at = MAX(at + 1, g->first_offset))
                r = jobs_acknowledge(g, at);
        return r;
}

int steps_apply_finish(struct state *s, struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);
        const uint64_t last = op->offset + op->n_more;
        uint64_t position;
        struct batch_tally *t;
        struct group *g;
        int r;

        if (!p || !p->steps || op->offset > last || last >= p->next_offset)
                return GROUP_UNKNOWN;
        t = tally_find(s, p->id, op->offset);
        if (t && op->index > last && !tally_find(s, p->id, op->index)) {
                map_remove(&s->steps.tallies, &t->by_step.node);
                t->by_step.key[1] = op->index;
                (void) map_insert(&s->steps.tallies, t->by_step.key, &t->by_step.node, NULL);
        }
        while ((t = node_between(&s->steps.tallies, KEY(p->id, op->offset), KEY(p->id, last))))
                tally_free(s, t);

        r = offsets_add(&p->steps->finished, op->offset, last);
        if (s->steps.marks.n_nodes > 0)
                marks_drop(s, p->id, offsets_next_gap(&p->steps->finished, 0));
        if (r >= 0 && op->group[0] && !state_position(s, op->group, p->id, &position))
                r = group_get(s, op->group, p->id, /* offset= */ 0, GROUP_NO_BREAKER, &g);
        for (g = groups_first_of(&s->groups, p); r >= 0 && g; g = group_next_of(g))
                r = group_follow(g, op->offset, last);
        return r < 0 ? r : GROUP_DONE;
}

void steps_write_mark(struct byte_writer *w,
                      uint64_t source_id,
                      uint64_t first,
                      uint64_t end,
                      const char *storer) {
        WRITE_OP(w, GROUP_OP_STEPS_MARK, source_id, first, end - first - 1);
        byte_writer_string(w, storer);
}

int steps_apply_mark(struct state *s, struct operation *op) {
        const uint64_t end = op->offset + op->n_more + 1;
        struct partition *p;
        int r;

        if (end <= op->offset)
                return -EBADMSG;
        r = state_get_partition(s, op->partition_id, &p);
        if (r < 0)
                return r;
        marks_drop(s, p->id, p->first_offset);
        return mark_add(s, p->id, op->offset, end, &op->text) ?: GROUP_DONE;
}

void steps_write_sent(struct byte_writer *w,
                      struct step_piece p,
                      uint64_t offset,
                      uint64_t n_jobs,
                      const char *group) {
        WRITE_OP(w, GROUP_OP_STEP_SENT, p.partition_id, p.source_id, p.step, offset, n_jobs);
        byte_writer_le64(w, p.piece);
        byte_writer_string(w, group);
}

int steps_apply_sent(struct state *s, struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);
        const struct partition *source = state_partition(s, op->id);
        struct batch_tally *t = tally_find(s, op->id, op->index);
        int r;

        if (!p || op->index == FENCE || op->offset > p->next_offset ||
            op->number > p->next_offset - op->offset)
                return GROUP_UNKNOWN;
        r = postmark_set(s, KEY(p->id, op->id, op->index, op->call), op->offset);
        if (r < 0 || op->number == 0 || !source || !source->steps ||
            offsets_has(&source->steps->finished, op->index) || (t && t->partition != p)) /* I3 */
                return r < 0 ? r : GROUP_DONE;
        t = t ?: tally_new(s, KEY(op->id, op->index), p, &op->group);
        if (!t || offsets_add(&t->open, op->offset, op->offset + op->number - 1) < 0)
                return -ENOMEM;
        t->total += op->number;
        return tally_index(s, t, op->offset);
}

void steps_write_forget(struct byte_writer *w,
                        uint64_t partition_id,
                        uint64_t source_id,
                        uint64_t first,
                        uint64_t end,
                        int64_t time_ms) {
        WRITE_OP(w, GROUP_OP_STEPS_FORGET, partition_id, source_id, first, end, (uint64_t) time_ms);
}

int steps_apply_forget(struct state *s, struct operation *op) {
        const uint64_t id = op->partition_id;
        const uint64_t fence_ms = (uint64_t) step_postmark_fence_ms(s, id, op->id);

        if (!state_partition(s, id) || op->offset >= op->index)
                return GROUP_UNKNOWN;
        postmarks_drop(s,
                       KEY(id, op->id, op->offset),
                       KEY(id, op->id, op->time_ms > 0 ? op->index - 1 : FENCE, UINT64_MAX));
        return op->time_ms > 0 ? postmark_set(s, KEY(id, op->id, FENCE), MAX(op->time_ms, fence_ms))
                               : GROUP_DONE;
}

static bool is_member(const struct group *g, const struct state *s, uint64_t offset) {
        const struct batch_tally *t = tally_of(s, g->partition->id, offset);

        return t && streq(t->group, g->name);
}

void tally_write_success(struct byte_writer *w,
                         const struct group *g,
                         const struct state *s,
                         uint64_t offset) {
        if (is_member(g, s, offset))
                WRITE_OP(w, GROUP_OP_BATCH_SUCCESS, g->partition->id, offset);
}

void tally_write_retry(struct byte_writer *w,
                       const struct group *g,
                       const struct state *s,
                       uint64_t offset,
                       uint64_t new_offset) {
        if (is_member(g, s, offset))
                WRITE_OP(w, GROUP_OP_BATCH_RETRY, g->partition->id, offset, new_offset);
}

bool tallies_have_partition(const struct state *s, uint64_t partition_id) {
        const struct tally_range *range = (void *) map_find_ge(&s->steps.ranges, KEY(partition_id));

        return range && range->by_place.key[0] == partition_id;
}

int steps_on_acked(struct group *g, uint64_t first, uint64_t last) {
        struct state *s = CONTAINER_OF(g->groups, struct state, groups);

        for (uint64_t at = offsets_next_gap(&g->done, first); at <= last;
             at = offsets_next_gap(&g->done, at + 1)) {
                struct batch_tally *t = tally_of(s, g->partition->id, at);

                if (!t || !streq(t->group, g->name))
                        continue;
                tally_touch(s, t);
                if (offsets_remove(&t->open, at, at) < 0)
                        return -ENOMEM;
        }
        return 0;
}

int steps_apply_member(struct state *s, struct operation *op) {
        struct batch_tally *t = tally_of(s, op->partition_id, op->offset);

        if (!t || op->index >= t->partition->next_offset)
                return GROUP_UNKNOWN;
        tally_touch(s, t);
        if (offsets_remove(&t->open, op->offset, op->offset) < 0)
                return -ENOMEM;
        if (op->code == GROUP_OP_BATCH_SUCCESS)
                return GROUP_DONE;
        return offsets_add(&t->open, op->index, op->index) < 0 ? -ENOMEM
                                                               : tally_index(s, t, op->index);
}

/* ---- Checkpoint ---- */

bool steps_are_used(const struct state *s) {
        return s->steps.n_sources > 0 || s->steps.postmarks.n_nodes > 0;
}

void steps_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->steps.n_sources);
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (!p->steps)
                        continue;
                byte_writer_uleb(w, p->id);
                byte_writer_uleb(w, p->steps->claimed_end);
                offsets_encode(&p->steps->finished, 0, w);
        }
        byte_writer_uleb(w, s->steps.postmarks.n_nodes);
        MAP_FOREACH(&s->steps.postmarks, n) {
                const struct step_postmark *x = (void *) n;

                for (size_t i = 0; i < ELEMENTSOF(x->by_key.key); i++)
                        byte_writer_uleb(w, x->by_key.key[i]);
                byte_writer_uleb(w, x->offset);
        }
        byte_writer_uleb(w, s->steps.tallies.n_nodes);
        MAP_FOREACH(&s->steps.tallies, n) {
                struct batch_tally *t = (void *) n;

                byte_writer_uleb(w, t->by_step.key[0]);
                byte_writer_uleb(w, t->by_step.key[1]);
                byte_writer_uleb(w, t->partition->id);
                byte_writer_uleb(w, t->total);
                byte_writer_string(w, t->group);
                offsets_encode(&t->open, 0, w);
        }
}

static int decode_source(struct state *s, struct byte_reader *b) {
        struct partition *p = state_partition(s, byte_reader_uleb(b));

        if (b->failed || !p || p->steps)
                return -EBADMSG;
        if (source_new(s, p) < 0)
                return -ENOMEM;
        p->steps->claimed_end = byte_reader_uleb(b);
        return offsets_decode(&p->steps->finished, 0, p->next_offset, b);
}

static int decode_postmark(struct state *s, struct byte_reader *b) {
        uint64_t key[4];

        for (size_t i = 0; i < ELEMENTSOF(key); i++)
                key[i] = byte_reader_uleb(b);
        return b->failed || !state_partition(s, key[0]) ? -EBADMSG
                                                        : postmark_set(s, key, byte_reader_uleb(b));
}

static int decode_tally(struct state *s, struct byte_reader *b) {
        const struct partition *source = state_partition(s, byte_reader_uleb(b));
        const uint64_t step = byte_reader_uleb(b);
        struct partition *p = state_partition(s, byte_reader_uleb(b));
        const uint64_t total = byte_reader_uleb(b);
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        struct batch_tally *t;
        int r;

        if (!group)
                return byte_reader_result(b);
        if (!source || !source->steps || !p || tally_find(s, source->id, step))
                return -EBADMSG;
        t = tally_new(s, KEY(source->id, step), p, &group);
        if (!t)
                return -ENOMEM;
        t->total = total;
        r = offsets_decode(&t->open, 0, p->next_offset, b);
        for (uint64_t at = 0; r >= 0 && (at = offsets_next(&t->open, at)) != UINT64_MAX;
             at = offsets_next_gap(&t->open, at))
                r = tally_index(s, t, at);
        return r >= 0 && offsets_count(&t->open, 0, OFFSET_MAX) > total ? -EBADMSG : r;
}

int steps_decode(struct state *s, struct byte_reader *b) {
        int (*const decoders[])(struct state *, struct byte_reader *) = { decode_source,
                                                                          decode_postmark,
                                                                          decode_tally };
        int r = 0;

        for (size_t i = 0; i < ELEMENTSOF(decoders); i++)
                for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                        r = decoders[i](s, b);
        return r;
}

bool step_marks_are_used(const struct state *s) {
        return s->steps.marks.n_nodes > 0;
}

void step_marks_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->steps.marks.n_nodes);
        MAP_FOREACH(&s->steps.marks, n) {
                const struct step_mark *m = (void *) n;

                byte_writer_uleb(w, m->by_key.key[0]);
                byte_writer_uleb(w, m->by_key.key[2]);
                byte_writer_uleb(w, m->end);
                byte_writer_string(w, m->storer);
        }
}

int step_marks_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--) {
                const uint64_t id = byte_reader_uleb(b), first = byte_reader_uleb(b),
                               end = byte_reader_uleb(b);
                _cleanup_(mem_freep) char *storer = byte_reader_string(b, STEP_STORER_BYTES_MAX);

                if (!storer)
                        return byte_reader_result(b);
                r = state_partition(s, id) && first < end ? mark_add(s, id, first, end, &storer)
                                                          : -EBADMSG;
        }
        return r;
}
