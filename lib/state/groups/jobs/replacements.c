/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of replacements.h. */
#include "state/groups/jobs/replacements.h"

#include "state/groups/group-internal.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/job-ids-internal.h"
#include "state/groups/jobs/roles.h"
#include "state/operation.h"

/* I3. The end of the predecessor's lease normally ends this delay early. */
#define WITHHOLD_MS INT64_C(30000)
#define STORED_FLAGS ((unsigned) (REPLACEMENT_OVERTAKEN | REPLACEMENT_REPLACED | REPLACEMENT_ENDED))
#define ALL_FLAGS (STORED_FLAGS | REPLACEMENT_NEW | REPLACEMENT_OVERDUE)

/* ---- Items ---- */

/* The lists that job_table.replacement_index has for each id. */
enum id_list {
        LIST_NEWEST_FIRST, /* the jobs that are not replaced */
        LIST_OLDEST_FIRST, /* the jobs that some group has run or may run */
        LIST_OVERTAKEN,
        _LIST_MAX,
};

static struct packed_key list_key(enum id_list list, uint64_t hash, uint64_t offset) {
        return (struct packed_key){ hash << 2 | list,
                                    list == LIST_NEWEST_FIRST ? ~offset : offset };
}

/* Returns the first offset of the list from @offset on, in the list's order, or UINT64_MAX. */
static uint64_t
list_from(const struct job_table *t, enum id_list list, uint64_t hash, uint64_t offset) {
        const struct packed_key at = list_key(list, hash, offset),
                                *k = packed_map_from(&t->replacement_index, at);

        return k && k->major == at.major ? list_key(list, hash, k->minor).minor : UINT64_MAX;
}

static bool is_in_list(enum id_list list, unsigned flags) {
        if (list == LIST_OLDEST_FIRST)
                return flags != REPLACEMENT_REPLACED;
        return list == LIST_OVERTAKEN ? flags & REPLACEMENT_OVERTAKEN
                                      : !(flags & REPLACEMENT_REPLACED);
}

static int
set_flags(struct job_ids *x, struct job_table *t, struct replacement *item, unsigned flags) {
        for (enum id_list list = 0; list < _LIST_MAX; list++) {
                const struct packed_key key = list_key(list, item->key.minor, item->key.major);

                if (is_in_list(list, flags) == is_in_list(list, item->flags))
                        continue;
                if (!is_in_list(list, flags))
                        packed_map_remove(&t->replacement_index, key);
                else if (!packed_map_insert(&t->replacement_index, &key))
                        return -ENOMEM;
        }
        x->n_overtaken -= item->flags & REPLACEMENT_OVERTAKEN;
        x->n_overtaken += flags & REPLACEMENT_OVERTAKEN;
        item->flags = flags;
        return 0;
}

static struct replacement *item_from(const struct job_table *t, uint64_t offset) {
        return t ? packed_map_from(&t->replacements, (struct packed_key){ offset, 0 }) : NULL;
}

struct replacement *replacement_at(const struct job_table *t, uint64_t offset) {
        struct replacement *item = item_from(t, offset);

        return item && item->key.major == offset ? item : NULL;
}

/* Adds or overwrites an item. */
static int item_put(struct job_ids *x, struct job_table *t, struct replacement value) {
        const struct replacement unlisted = { .key = value.key, .flags = REPLACEMENT_REPLACED };
        struct replacement *item = replacement_at(t, value.key.major)
                                           ?: packed_map_insert(&t->replacements, &unlisted);

        if (!item)
                return -ENOMEM;
        item->since_ms = value.since_ms;
        item->changed_ms = value.changed_ms;
        job_table_mark(x, t);
        return set_flags(x, t, item, value.flags & STORED_FLAGS);
}

int replacement_pass_on(struct job_ids *x, struct job_table *t, uint64_t from, uint64_t to) {
        const struct replacement *item = replacement_at(t, from);

        return item ? item_put(x,
                               t,
                               (struct replacement){ .key = { to, item->key.minor },
                                                     .since_ms = MIN(x->now_ms, OFFSET_MAX) })
                    : 0;
}

void replacement_remove(struct job_ids *x, struct job_table *t, uint64_t offset) {
        struct replacement *item = replacement_at(t, offset);

        if (!item)
                return;
        (void) set_flags(x, t, item, REPLACEMENT_REPLACED); /* leaving all lists needs no memory */
        packed_map_remove(&t->replacements, item->key);
}

/* ---- Lookups ---- */

bool partition_has_replacements(const struct job_ids *x, uint64_t partition_id) {
        const struct job_table *t = job_table_find(x, partition_id);

        return t && t->replacements.n_items > 0;
}

bool replacements_are_kept(const struct state *s) {
        MAP_FOREACH(&s->groups.ids.tables, n) {
                const struct job_table *t = CONTAINER_OF(n, struct job_table, by_id);
                const struct partition *p =
                        t->replacements.n_items > 0 ? state_partition(s, t->partition_id) : NULL;

                if (p && p->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                        return true;
        }
        return false;
}

/* Returns the newest job of any sender below @end that has an item and has not been replaced, or NULL. */
static const struct job_record *
shared_before(const struct job_table *t, const struct job_key *key, uint64_t end) {
        const struct job_record *r =
                t && end > 0
                        ? job_record_from(t, list_from(t, LIST_NEWEST_FIRST, key->hash, end - 1))
                        : NULL;

        return r && r->key.hash == key->hash && r->key.more_hash == key->more_hash ? r : NULL;
}

const struct job_record *job_predecessor(const struct job_ids *x,
                                         uint64_t partition_id,
                                         const struct job_key *key,
                                         uint64_t end) {
        const struct job_record *shared = shared_before(job_table_find(x, partition_id), key, end);
        const struct job_record *own = job_record_before(x, partition_id, key, end);

        return !own || (shared && shared->offset > own->offset) ? shared : own;
}

static const char *default_group(const struct groups *gs, uint64_t partition_id) {
        const struct group *g =
                groups_deciding(CONTAINER_OF(gs, struct state, groups), partition_id);

        return g ? g->name : "";
}

uint64_t
job_successor(const struct groups *gs, uint64_t partition_id, uint64_t offset, const char *group) {
        const struct job_table *t = job_table_find(&gs->ids, partition_id);
        const struct replacement *item = replacement_at(t, offset);
        const struct job_run *run;
        uint64_t next;

        if (!item || item->flags == 0)
                return offset;
        run = job_run_find(&gs->ids, partition_id, offset, group);
        if (!run && !group)
                run = job_run_find(&gs->ids, partition_id, offset, default_group(gs, partition_id));
        if (run && run->outcome == JOB_RUN_STARTED) { /* a copy has the run without its lease */
                const struct group *g = groups_find(gs, partition_id, run->group);

                if (g && group_lease(g, offset))
                        return offset;
        } else if (!(item->flags & REPLACEMENT_REPLACED) ||
                   (run && (run->outcome == JOB_RUN_DONE || run->outcome == JOB_RUN_DEAD)))
                return offset;
        next = list_from(t, LIST_OLDEST_FIRST, item->key.minor, offset + 1);
        return next == UINT64_MAX ? offset : next;
}

static bool waits_in(struct group *g, uint64_t offset) {
        return job_state(g, offset) < JOBS_RUNNING;
}

/* Whether a group, or the partition's first group, would still lease the job. */
static bool is_waiting(const struct groups *gs, const struct partition *p, uint64_t offset) {
        struct offsets *cancelled = jobs_cancelled(&gs->jobs, p->id);
        struct group *g = groups_first_of(gs, p);

        if (!g || offset >= partition_stable_offset(p))
                return partition_next_live(p, offset) == offset &&
                       !(cancelled && offsets_has(cancelled, offset));
        while (g && !waits_in(g, offset))
                g = group_next_of(g);
        return g;
}

uint64_t replacement_since_ms(const struct state *s,
                              uint64_t partition_id,
                              const struct job_key *key,
                              uint64_t now_ms) {
        const struct job_record *r = job_predecessor(&s->groups.ids, partition_id, key, UINT64_MAX);
        const struct replacement *item;

        if (!r || !is_waiting(&s->groups, state_partition(s, partition_id), r->offset))
                return now_ms;
        for (const struct job_run *run = r->runs; run; run = run->next)
                if (run->outcome != JOB_RUN_WAITING || run->attempt > 0)
                        return now_ms;
        item = replacement_at(job_table_find(&s->groups.ids, partition_id), r->offset);
        return MIN(item ? item->since_ms : r->sent_ms, now_ms);
}

/* ---- Groups ---- */

static int reach(struct group *g, uint64_t offset) {
        return offset < g->next_offset
                       ? 0
                       : group_take_new(g, delays_pending(&g->groups->delays, g->partition->id));
}

/* Takes a waiting job out of its place, for the caller to put it elsewhere. */
static int take(struct group *g, uint64_t offset) {
        struct waiting *w = group_waiting(g, offset);

        return w ? waiting_cut(g, w, offset, offset) : reach(g, offset) ?: group_remove_ready(g, offset, offset);
}

static int drop(struct group *g, uint64_t offset) {
        return take(g, offset) ?: group_finish(g, offset, offset);
}

/* The job must be ready, and must never have been delivered. */
static int move(struct group *g, uint64_t offset, enum waiting_state state, int64_t due_ms) {
        const struct waiting w = {
                .state = state, .first = offset, .last = offset, .n_held = 1, .due_ms = due_ms
        };

        return take(g, offset) ?: waiting_add(g, &w);
}

static bool is_undelivered(const struct waiting *w) {
        return !w || (w->n_deliveries == 0 && w->n_failures == 0);
}

/* Restores I1 and I2 for a job that has a successor. */
static int supersede(struct state *s, struct job_table *t, const struct job_record *record) {
        const struct partition *p = state_partition(s, t->partition_id);
        const uint64_t offset = record->offset;
        const struct replacement *old = replacement_at(t, offset);
        struct replacement item =
                old ? *old : (struct replacement){ .key = { offset, record->key.hash } };
        struct group *const first = groups_first_of(&s->groups, p);
        int r = 0;

        item.flags &= ~(unsigned) REPLACEMENT_OVERTAKEN;
        if (is_waiting(&s->groups, p, offset))
                item.flags |= REPLACEMENT_REPLACED;
        for (struct group *g = first; r >= 0 && g; g = group_next_of(g))
                if (job_state(g, offset) == JOBS_RUNNING)
                        item.flags |= REPLACEMENT_OVERTAKEN;
                else if (
                        waits_in(
                                g,
                                offset)) { /* so that a queue can delete the job while the group has no workers */
                        group_touch(&s->groups, g);
                        r = reach(g, offset);
                }
        if (r >= 0 && (item.flags & ~(unsigned) REPLACEMENT_ENDED) == REPLACEMENT_REPLACED) {
                r = jobs_cancel(s, p->id, offset);
                if (r == GROUP_FULL || offset >= partition_stable_offset(p))
                        item.flags |= REPLACEMENT_OVERTAKEN;
        }
        for (struct group *g = first; r >= 0 && g && (item.flags & REPLACEMENT_OVERTAKEN);
             g = group_next_of(g))
                if (waits_in(g, offset))
                        r = drop(g, offset);
        for (const struct job_run *run = record->runs; run && (item.flags & REPLACEMENT_REPLACED);
             run = run->next)
                if (run->outcome == JOB_RUN_DONE || run->outcome == JOB_RUN_DEAD)
                        item.flags |= REPLACEMENT_ENDED;
        item.changed_ms = s->groups.ids.now_ms;
        return r < 0 || item.flags == (old ? old->flags : 0) ? MIN(r, 0)
                                                             : item_put(&s->groups.ids, t, item);
}

static bool
runs_predecessor(struct group *g, const struct job_table *t, const struct replacement *item) {
        for (uint64_t at = 0;
             (at = list_from(t, LIST_OVERTAKEN, item->key.minor, at)) < item->key.major;
             at++)
                if (job_state(g, at) == JOBS_RUNNING)
                        return true;
        return false;
}

static struct job_table *table_if_overtaken(const struct group *g) {
        return g->groups->ids.n_overtaken > 0 ? job_table_find(&g->groups->ids, g->partition->id)
                                              : NULL;
}

int replacements_withhold(struct group *g, uint64_t first, uint64_t last) {
        const struct job_table *t = table_if_overtaken(g);
        int r = 0;

        for (const struct replacement *item = item_from(t, first);
             r >= 0 && item && item->key.major <= last;
             item = item_from(t, item->key.major + 1)) {
                const uint64_t offset = item->key.major;

                if (job_state(g, offset) != JOBS_READY)
                        continue;
                if (item->flags & REPLACEMENT_OVERTAKEN)
                        r = drop(g, offset) ?: 1;
                /* A FIFO queue keeps the keys of delayed jobs. The leader accepts no replacement for one. */
                else if (!g->queue.is_fifo && is_undelivered(group_waiting(g, offset)) &&
                         runs_predecessor(g, t, item)) {
                        r = move(g,
                                 offset,
                                 WAITING_DELAYED,
                                 (int64_t) MIN(g->groups->ids.now_ms, OFFSET_MAX) + WITHHOLD_MS)
                                    ?: 1;
                        group_keys_on_finished(g, offset, offset);
                }
        }
        return r;
}

/* Ends the delay of I3 for the newest job of an id. */
static int release_newest(struct group *g, const struct job_table *t, uint64_t hash) {
        const uint64_t offset = list_from(t, LIST_NEWEST_FIRST, hash, OFFSET_MAX);
        const struct waiting *w = group_waiting(g, offset);

        if (!w || !is_undelivered(w) || job_state(g, offset) != JOBS_DELAYED ||
            (uint64_t) w->due_ms > g->groups->ids.now_ms + WITHHOLD_MS)
                return 0;
        return take(g, offset) ?: group_add_ready(g, offset, offset);
}

int replacements_on_settled(struct group *g, uint64_t first, uint64_t last) {
        struct state *s = CONTAINER_OF(g->groups, struct state, groups);
        struct job_table *t = table_if_overtaken(g);
        int r = 0;

        /* supersede() adds no item for a job that has one, so the pointer stays valid. */
        for (const struct replacement *item = item_from(t, first);
             r >= 0 && item && item->key.major <= last;
             item = item_from(t, item->key.major + 1))
                if (item->flags & REPLACEMENT_OVERTAKEN)
                        r = supersede(s, t, job_record_from(t, item->key.major))
                                    ?: release_newest(g, t, item->key.minor);
        return r;
}

/* A stream of sends would keep a job at the end of a backlog. It therefore takes its turn as a retry does
 * (state/groups/dispatch/retry-order.h). A limit per key forbids that. */
static int promote(struct state *s, const struct partition *p, const struct replacement *item) {
        int r = 0;

        for (struct group *g = groups_first_of(&s->groups, p); r >= 0 && g; g = group_next_of(g))
                if (g->limits.per_key == 0 && job_state(g, item->key.major) == JOBS_READY) {
                        group_touch(&s->groups, g);
                        r = move(g, item->key.major, WAITING_READY, (int64_t) item->since_ms);
                        group_keys_on_finished(g, item->key.major, item->key.major);
                        group_keys_on_due(g, item->key.major, item->key.major);
                }
        return r;
}

static int replace(struct state *s, struct job_table *t, const struct job_record *record) {
        const struct job_record *shared = shared_before(t, &record->key, record->offset);
        const struct job_record *own =
                job_record_before(&s->groups.ids, t->partition_id, &record->key, record->offset);
        const int r = shared ? supersede(s, t, shared) : 0;

        return r >= 0 && own && own != shared ? supersede(s, t, own) : r;
}

/* Keeps replaced jobs from counting towards limits.delayed. The scan is rare in proportion to its length, and a hash
 * chooses the sends that pay for it, so that all replicas agree without a counter. */
static int prune_delays(struct groups *gs, uint64_t partition_id, uint64_t offset) {
        if ((offset * UINT64_C(0x9e3779b97f4a7c15) >> 32) % (gs->delays.n_pending / 4 + 1) != 0)
                return 0;
        return delays_drop_cancelled(
                &gs->delays, partition_id, jobs_cancelled(&gs->jobs, partition_id));
}

/* ---- The operation and the checkpoint ---- */

void replacement_encode(struct byte_writer *w, const struct replacement *item) {
        byte_writer_uleb(w, item->key.major);
        byte_writer_u8(w, (uint8_t) item->flags);
        byte_writer_uleb(w, item->since_ms);
        byte_writer_uleb(w, item->changed_ms);
}

static bool item_read(struct byte_reader *b, unsigned flags, struct replacement *ret) {
        *ret = (struct replacement){ .key.major = byte_reader_uleb(b) };
        ret->flags = byte_reader_u8(b);
        ret->since_ms = byte_reader_uleb(b);
        ret->changed_ms = byte_reader_uleb(b);
        return !b->failed && (ret->flags & ~flags) == 0 && ret->since_ms <= OFFSET_MAX;
}

bool replacements_are_valid(const void *items, size_t n) {
        struct replacement item;
        struct byte_reader b;

        byte_reader_init(&b, items, n);
        while (byte_reader_left(&b) > 0)
                if (!item_read(&b, STORED_FLAGS, &item))
                        return false;
        return true;
}

void replacements_write(struct byte_writer *w, uint64_t partition_id, const void *items, size_t n) {
        if (n == 0)
                return;
        jobs_write(w, GROUP_OP_REPLACE, partition_id, n);
        byte_writer_bytes(w, items, n);
}

void replacement_write(struct byte_writer *w,
                       uint64_t partition_id,
                       const struct replacement *item) {
        uint8_t bytes[64];
        struct byte_writer one = { .data = bytes,
                                   .n_allocated = sizeof(bytes) }; /* it never grows */

        replacement_encode(&one, item);
        replacements_write(w, partition_id, one.data, one.size);
}

int replacements_apply(struct state *s, struct operation *op) {
        const struct partition *p = state_partition(s, op->id);
        struct job_ids *x = &s->groups.ids;
        struct job_table *t = job_table_find(x, op->id);
        int r = 0;

        while (r >= 0 && byte_reader_left(&op->items) > 0) {
                const struct job_record *record;
                struct replacement item;

                if (!item_read(&op->items, ALL_FLAGS, &item))
                        return -EBADMSG;
                record = job_record_at(x, op->id, item.key.major);
                if (!record || record->key.hash == 0 || !x->has_rules)
                        continue;
                item.key.minor = record->key.hash;
                r = item_put(x, t, item);
                /* A copy must not cancel an overtaken job, which may still finish in the source. */
                if (r >= 0 && (item.flags & REPLACEMENT_REPLACED) &&
                    !(item.flags & REPLACEMENT_OVERTAKEN))
                        r = supersede(s, t, record);
                if (r >= 0 && (item.flags & REPLACEMENT_NEW))
                        r = replace(s, t, record)
                                    ?: prune_delays(&s->groups, p->id, record->offset);
                if (r >= 0 && (item.flags & REPLACEMENT_OVERDUE))
                        r = promote(s, p, &item);
        }
        return r;
}

bool replacements_are_used(const struct state *s) {
        MAP_FOREACH(&s->groups.ids.tables, n)
                if (CONTAINER_OF(n, struct job_table, by_id)->replacements.n_items > 0)
                        return true;
        return false;
}

void replacements_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.ids.tables, n) {
                const struct job_table *t = CONTAINER_OF(n, struct job_table, by_id);

                for (const struct replacement *item = item_from(t, 0); item;
                     item = item_from(t, item->key.major + 1)) {
                        byte_writer_uleb(w, t->partition_id);
                        replacement_encode(w, item);
                }
        }
}

int replacements_decode(struct state *s, struct byte_reader *b) {
        struct job_ids *x = &s->groups.ids;
        int r = 0;

        while (r >= 0 && byte_reader_left(b) > 0) {
                const uint64_t id = byte_reader_uleb(b);
                struct replacement item;
                const struct job_record *record = item_read(b, STORED_FLAGS, &item)
                                                          ? job_record_at(x, id, item.key.major)
                                                          : NULL;

                if (!record || !x->has_rules)
                        return -EBADMSG;
                item.key.minor = record->key.hash;
                r = item_put(x, job_table_find(x, id), item);
        }
        return r;
}
