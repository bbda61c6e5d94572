/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of job-ids.h. */
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-ids-internal.h"

#include "base/alloc.h"
#include "state/groups/leases/attempts.h"
#include "state/operation.h"
#include "state/groups/jobs/replacements.h"

/* Each entry examines this many records, and more for each one that it has added or changed. */
#define SWEEP_MIN 4u
#define SWEEP_PER_CHANGE 3u

struct name {
        struct map_node by_text;
        uint64_t n_users;
        char text[];
};

const char *job_name_text(const struct map_node *n) {
        return CONTAINER_OF(n, struct name, by_text)->text;
}

static int name_compare(const void *key, const struct map_node *n) {
        return strcmp(key, job_name_text(n));
}

int job_name_set(struct job_ids *x, const char **name, const char *text) {
        struct name *old = *name ? (void *) (*name - offsetof(struct name, text)) : NULL;
        struct name *n = NULL;

        if (text && text[0]) {
                struct map_node *found = map_find(&x->names, text);

                n = found ? CONTAINER_OF(found, struct name, by_text)
                          : mem_alloc0(sizeof(*n) + strlen(text) + 1);
                if (!n)
                        return -ENOMEM;
                if (n->n_users++ == 0)
                        (void) map_insert(&x->names,
                                          memcpy(n->text, text, strlen(text) + 1),
                                          &n->by_text,
                                          /* ret_existing= */ NULL);
        }
        *name = n ? n->text : NULL;
        if (old && --old->n_users == 0) {
                map_remove(&x->names, &old->by_text);
                mem_free(old);
        }
        return 0;
}

/* ---- Records ---- */

static struct job_table *table_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct job_table, by_id) : NULL;
}

static int table_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, table_of(n)->partition_id);
}

void job_ids_init(struct job_ids *x) {
        *x = (struct job_ids){};
        map_init(&x->tables, table_compare);
        map_init(&x->names, name_compare);
}

uint64_t job_ids_limit(const struct state *s) {
        return s->keys.window.n_max * JOB_SPARE_FACTOR * JOB_SPARE_FACTOR;
}

uint64_t job_ids_horizon_ms(const struct state *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s, partition_id);

        return MAX(s->groups.ids.crowded_ms, p ? p->forgotten_job_ms : 0);
}

bool job_links_are_full(const struct state *s) {
        return s->groups.ids.n_records + s->groups.ids.n_runs >=
               job_ids_limit(s) + 4 * JOB_MARKS_MAX;
}

struct job_table *job_table_find(const struct job_ids *x, uint64_t partition_id) {
        return table_of(map_find(&x->tables, &partition_id));
}

struct job_record *job_record_from(const struct job_table *t, uint64_t offset) {
        return t ? packed_map_from(&t->records, (struct packed_key){ offset, 0 }) : NULL;
}

static struct job_record *record_at(const struct job_table *t, uint64_t offset) {
        struct job_record *r = job_record_from(t, offset);

        return r && r->offset == offset ? r : NULL;
}

struct job_record *job_record_at(const struct job_ids *x, uint64_t partition_id, uint64_t offset) {
        return record_at(job_table_find(x, partition_id), offset);
}

void job_table_mark(const struct job_ids *x, struct job_table *t) {
        t->mark = MAX(t->mark + 1, x->now_ms << 16);
}

static void table_touch(struct job_ids *x, struct job_table *t) {
        job_table_mark(x, t);
        x->n_changes++;
}

static void record_clear(struct job_ids *x, struct job_table *t, struct job_record *r) {
        replacement_remove(x, t, r->offset);
        for (struct job_run *run; (run = r->runs); x->n_runs--) {
                r->runs = run->next;
                (void) job_name_set(x, &run->group, NULL);
                (void) job_name_set(x, &run->worker, NULL);
                mem_free(run);
        }
        (void) job_name_set(x, &r->task, NULL);
        job_id_text_remove(x, t, r->offset);
        x->n_records--;
}

/* The records of an id are adjacent in the index, and those of each sender begin with the newest. */
static struct packed_key index_key(const struct job_key *key, uint64_t offset) {
        return (struct packed_key){ key->hash << 32 | key->sender, ~offset };
}

static void record_remove(struct job_ids *x, struct job_table *t, struct job_record *r) {
        if (r->key.hash != 0)
                packed_map_remove(&t->index, index_key(&r->key, r->offset));
        record_clear(x, t, r);
        packed_map_remove(&t->records, (struct packed_key){ r->offset, r->key.hash });
}

static void table_free(struct job_ids *x, struct job_table *t) {
        for (struct job_record *r = job_record_from(t, 0); r; r = job_record_from(t, r->offset + 1))
                record_clear(x, t, r);
        packed_map_done(&t->replacements);
        packed_map_done(&t->replacement_index);
        packed_map_done(&t->id_texts);
        packed_map_done(&t->records);
        packed_map_done(&t->index);
        map_remove(&x->tables, &t->by_id);
        mem_free(t);
        if (x->tables.n_nodes == 0) /* no checkpoint has them then */
                x->swept_id = x->swept_offset = 0;
}

void job_ids_forget(struct job_ids *x, uint64_t partition_id) {
        struct job_table *t = job_table_find(x, partition_id);

        if (t)
                table_free(x, t);
}

void job_ids_done(struct job_ids *x) {
        MAP_FOREACH(&x->tables, n)
                table_free(x, table_of(n));
}

static struct job_record *
record_before(const struct job_table *t, const struct job_key *key, uint64_t end) {
        for (const struct packed_key *k; t && end > 0; end = ~k->minor) {
                const struct packed_key at = index_key(key, end - 1);
                struct job_record *r;

                k = packed_map_from(&t->index, at);
                if (!k || k->major != at.major)
                        break;
                r = record_at(t, ~k->minor);
                if (r->key.hash == key->hash && r->key.more_hash == key->more_hash)
                        return r;
        }
        return NULL;
}

const struct job_record *job_record_before(const struct job_ids *x,
                                           uint64_t partition_id,
                                           const struct job_key *key,
                                           uint64_t end) {
        const struct job_table *t = job_table_find(x, partition_id);
        struct job_key other = { key->hash, key->more_hash, 0 };
        const struct job_record *newest = NULL;

        if (!t)
                return NULL;
        do {
                const struct packed_key at = index_key(&other, UINT64_MAX);
                const struct packed_key *k = packed_map_from(&t->index, at);
                const struct job_record *r;

                if (!k || k->major >> 32 != at.major >> 32)
                        break;
                other.sender = (uint32_t) k->major;
                r = job_keys_match(key, &other) ? record_before(t, &other, end) : NULL;
                if (r && (!newest || r->offset > newest->offset))
                        newest = r;
        } while (++other.sender != 0);
        return newest;
}

const struct job_record *job_record_find(const struct job_ids *x,
                                         uint64_t partition_id,
                                         const struct job_key *key,
                                         bool any_sender) {
        const struct job_record *own = job_record_before(x, partition_id, key, UINT64_MAX);
        const struct job_key shared = job_key_shared(*key);

        return own || !any_sender ? own : job_record_before(x, partition_id, &shared, UINT64_MAX);
}

const struct job_record *
job_record_first(const struct job_ids *x, uint64_t partition_id, const struct job_record *r) {
        /* A redrive appends a job for all groups, so the retry of one group can be the first offset for another. */
        for (const struct job_run *run = r->runs; run;) {
                const struct job_record *first =
                        run->first < r->offset ? job_record_at(x, partition_id, run->first) : NULL;

                r = first ?: r;
                run = first ? first->runs : run->next;
        }
        return r;
}

struct job_record *job_record_put(struct job_ids *x,
                                  uint64_t partition_id,
                                  uint64_t offset,
                                  struct job_key key,
                                  bool is_exclusive) {
        struct job_table *t = job_table_find(x, partition_id);
        struct job_record *r = record_at(t, offset);
        struct packed_key entry;

        if (!t) {
                t = new0(struct job_table, 1);
                if (!t)
                        return NULL;
                t->partition_id = partition_id;
                packed_map_init(&t->replacements, sizeof(struct replacement));
                packed_map_init(&t->replacement_index, sizeof(struct packed_key));
                job_id_texts_init(t);
                packed_map_init(&t->records, sizeof(struct job_record));
                packed_map_init(&t->index, sizeof(struct packed_key));
                (void) map_insert(&x->tables, &partition_id, &t->by_id, /* ret_existing= */ NULL);
        }
        if (r)
                record_remove(x, t, r);

        r = is_exclusive ? record_before(t, &key, UINT64_MAX) : NULL; /* I1 */
        if (r && r->offset > offset)
                key = (struct job_key){};
        else if (r) {
                packed_map_remove(&t->index, index_key(&key, r->offset));
                r->key = (struct job_key){}; /* the offset alone keeps the records in order */
        }
        entry = index_key(&key, offset);
        if (key.hash != 0 && !packed_map_insert(&t->index, &entry))
                return NULL;
        r = packed_map_insert(&t->records, &(struct job_record){ .offset = offset, .key = key });
        x->n_records += r != NULL;
        table_touch(x, t);
        return r;
}

/* ---- Runs ---- */

static struct job_run *run_of(const struct job_record *r, const char *group) {
        struct job_run *run = r ? r->runs : NULL;

        while (run && (group ? !streq(run->group, group) : !run->decides))
                run = run->next;
        return run;
}

struct job_run *job_run_get(struct job_ids *x, struct job_record *r, const char *group) {
        struct job_run **at = &r->runs, *run;

        /* The runs are sorted, because replicas can serve the groups of one entry in different orders. */
        while (*at && strcmp((*at)->group, group) < 0)
                at = &(*at)->next;
        if (*at && streq((*at)->group, group))
                return *at;
        run = new0(struct job_run, 1);
        if (!run || job_name_set(x, &run->group, group) < 0)
                return mem_free(run);
        run->next = *at;
        run->first = run->last = r->offset;
        run->changed_ms = x->now_ms;
        x->n_runs++;
        return *at = run;
}

static struct job_run *
first_run(const struct job_table *t, const struct job_record *r, const char *group) {
        struct job_run *run = run_of(r, group);

        return run && run->first != r->offset ? run_of(record_at(t, run->first), run->group) : run;
}

struct job_run *
job_run_find(const struct job_ids *x, uint64_t partition_id, uint64_t offset, const char *group) {
        const struct job_table *t = job_table_find(x, partition_id);

        return first_run(t, record_at(t, offset), group);
}

uint64_t job_first_offset(const struct groups *gs,
                          uint64_t partition_id,
                          uint64_t offset,
                          const char *group) {
        const struct job_run *run = job_run_find(&gs->ids, partition_id, offset, group);

        return run ? run->first : offset;
}

uint64_t job_last_offset(const struct groups *gs,
                         uint64_t partition_id,
                         uint64_t offset,
                         const char *group) {
        for (;;) {
                const struct job_run *run = job_run_find(&gs->ids, partition_id, offset, group);
                const uint64_t last = run ? run->last : offset,
                               next = job_successor(gs, partition_id, last, group);

                if (next <= MAX(last, offset))
                        return last;
                offset = next;
        }
}

static bool is_finished(struct group *g, uint64_t offset) {
        return offset < g->first_offset || offsets_has(&g->done, offset);
}

int job_ids_on_leased(const struct lease *l) {
        struct group *g = l->member->group;
        struct job_ids *x = &g->groups->ids;
        struct job_table *t = job_table_find(x, g->partition->id);

        for (struct job_record *r = job_record_from(t, l->first); r && r->offset <= l->last;
             r = job_record_from(t, r->offset + 1)) {
                struct job_run *run;

                if (is_finished(g, r->offset))
                        continue;
                run = first_run(t, r, g->name) ?: job_run_get(x, r, g->name);
                if (!run)
                        return -ENOMEM;
                /* Holding a lease replaces it with a new one. */
                if (run->last != r->offset ||
                    (run->outcome == JOB_RUN_STARTED && run->attempt == l->n_failures + 1 &&
                     streq(run->worker ?: "", l->member->name ?: "")))
                        continue;
                if (job_name_set(x, &run->worker, l->member->name) < 0)
                        return -ENOMEM;
                run->outcome = JOB_RUN_STARTED;
                run->attempt = l->n_failures + 1;
                run->started_ms = run->changed_ms = x->now_ms;
                run->ended_ms = 0;
                table_touch(x, t);
        }
        return 0;
}

void job_ids_on_settled(const struct lease *l, uint64_t first, uint64_t last, unsigned outcome) {
        const bool has_failed = outcome == OUTCOME_NACK || outcome == OUTCOME_REJECT ||
                                outcome == OUTCOME_ABANDON ||
                                (outcome == OUTCOME_LAPSE && !lease_awaits_start(l));
        struct group *g = l->member->group;
        struct job_ids *x = &g->groups->ids;
        struct job_table *t = job_table_find(x, g->partition->id);

        for (struct job_record *r = job_record_from(t, first); r && r->offset <= last;
             r = job_record_from(t, r->offset + 1)) {
                struct job_run *run = first_run(t, r, g->name);

                if (!run || run->last != r->offset || run->outcome != JOB_RUN_STARTED)
                        continue;
                run->outcome = outcome == OUTCOME_ACK ? JOB_RUN_DONE
                               : has_failed           ? JOB_RUN_FAILED
                                                      : JOB_RUN_WAITING;
                run->ended_ms = run->changed_ms = x->now_ms;
                if (run->outcome == JOB_RUN_WAITING) { /* that was no attempt */
                        (void) job_name_set(x, &run->worker, NULL);
                        run->started_ms = run->ended_ms = 0;
                        run->attempt = l->n_failures;
                }
                table_touch(x, t);
        }
}

/* ---- Operations ---- */

void job_write_rules(struct byte_writer *w, const struct job_ids *x) {
        if (x->has_rules)
                return;
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_JOB_RULES);
}

int job_rules_apply(struct state *s, _unused_ struct operation *op) {
        s->groups.ids.has_rules = true;
        return 0;
}

void job_write_link(struct byte_writer *w,
                    uint64_t partition_id,
                    uint64_t offset,
                    uint64_t new_offset,
                    const char *group,
                    bool decides) {
        jobs_write(w, GROUP_OP_JOB_LINK, partition_id, offset);
        byte_writer_uleb(w, new_offset);
        byte_writer_string(w, group);
        byte_writer_u8(w, decides);
}

static struct job_run *
run_make(struct job_ids *x, uint64_t partition_id, uint64_t offset, const char *group) {
        struct job_record *r = job_record_at(x, partition_id, offset)
                                       ?: job_record_put(x,
                                                         partition_id,
                                                         offset,
                                                         (struct job_key){},
                                                         /* is_exclusive= */ false);

        return r ? job_run_get(x, r, group) : NULL;
}

/* I1. Return: 0; -ENOMEM. */
static int pass_id_on(struct job_ids *x, uint64_t partition_id, uint64_t from, uint64_t to) {
        const struct job_record *job = job_record_at(x, partition_id, from);
        struct job_record *retry;

        if (!x->has_rules || !job || job->key.hash == 0 || job_record_at(x, partition_id, to))
                return 0;
        retry = job_record_put(x, partition_id, to, job->key, /* is_exclusive= */ false);
        if (!retry)
                return -ENOMEM;
        retry->sent_ms = x->now_ms;
        return replacement_pass_on(x, job_table_find(x, partition_id), from, to);
}

int job_link_apply(struct state *s, struct operation *op) {
        const struct partition *p = state_partition(s, op->id);
        const uint64_t first = job_first_offset(&s->groups, op->id, op->offset, op->group);
        struct job_ids *x = &s->groups.ids;
        struct job_run *run, *retry;

        if (!op->group[0])
                return -EBADMSG;
        if (!p || op->offset >= op->number || op->number >= p->next_offset)
                return 0;
        if (pass_id_on(x, p->id, first, op->number) < 0)
                return -ENOMEM;
        run = run_make(x, p->id, first, op->group);
        retry = run_make(x, p->id, op->number, op->group);
        if (!run || !retry)
                return -ENOMEM;

        (void) job_name_set(x, &run->worker, NULL);
        *run = (struct job_run){ .next = run->next,
                                 .group = run->group,
                                 .first = first,
                                 .last = op->number,
                                 .changed_ms = x->now_ms,
                                 .n_retries = run->n_retries + 1,
                                 .decides = op->flag != 0 };
        retry->first = first;
        retry->decides = run->decides;
        return 0;
}

static void write_kept(struct byte_writer *w,
                       const struct group *g,
                       uint64_t offset,
                       const uint64_t fields[static 3]) {
        if (!job_run_find(&g->groups->ids, g->partition->id, offset, g->name))
                return;
        jobs_write(w, GROUP_OP_JOB_KEPT, g->id, offset);
        for (size_t i = 0; i < 3; i++)
                byte_writer_uleb(w, fields[i]);
}

void job_write_result(struct byte_writer *w,
                      const struct group *g,
                      uint64_t offset,
                      int64_t until_ms) {
        write_kept(w, g, offset, (const uint64_t[]){ (uint64_t) until_ms, 0, 0 });
}

void job_write_letter(struct byte_writer *w,
                      const struct group *g,
                      uint64_t offset,
                      uint64_t letter_partition_id,
                      uint64_t letter_offset) {
        write_kept(w, g, offset, (const uint64_t[]){ 0, letter_partition_id, letter_offset });
}

int job_kept_apply(struct state *s, struct operation *op) {
        const struct group *g = groups_find_id(&s->groups, op->group_id);
        struct job_ids *x = &s->groups.ids;
        struct job_run *run = g ? job_run_find(x, g->partition->id, op->offset, g->name) : NULL;

        if (!run)
                return 0;
        if (op->id != 0) {
                run->outcome = JOB_RUN_DEAD;
                run->letter_partition_id = op->id;
                run->letter_offset = op->number;
        } else {
                run->result_until_ms = op->time_ms;
                run->decides = true;
        }
        run->changed_ms = x->now_ms;
        table_touch(x, job_table_find(x, g->partition->id));
        return 0;
}

/* ---- Removal ---- */

enum need {
        NEED_NONE,
        NEED_RECENT, /* only the record is left */
        NEED_SPARE,
        NEED_ALWAYS,
};

static enum need need_of_offset(struct state *s, const struct partition *p, uint64_t offset) {
        const bool is_live = partition_next_live(p, offset) == offset;
        struct group *const first = groups_first_of(&s->groups, p);

        for (struct group *g = first; g; g = group_next_of(g))
                if (is_live ? !is_finished(g, offset) : group_lease(g, offset) != NULL)
                        return NEED_ALWAYS;
        if (!is_live)
                return NEED_NONE;
        return !first && p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED ? NEED_ALWAYS
                                                                                  : NEED_SPARE;
}

static enum need need_of(struct state *s, const struct job_table *t, const struct job_record *r) {
        const struct partition *p = state_partition(s, t->partition_id);
        const uint64_t now_ms = s->groups.ids.now_ms;
        enum need need = need_of_offset(s, p, r->offset);

        for (const struct job_run *run = r->runs; run && need < NEED_ALWAYS; run = run->next) {
                if ((run->first != r->offset && record_at(t, run->first)) ||
                    run->result_until_ms > now_ms ||
                    (run->letter_partition_id != 0 &&
                     dead_letter_is_left(s, run->letter_partition_id, run->letter_offset)))
                        return NEED_ALWAYS;
                if (run->last != r->offset)
                        need = MAX(need, need_of_offset(s, p, run->last));
                /* In a mirror, the letter's place is unknown. */
                if (run->outcome == JOB_RUN_DEAD && run->letter_partition_id == 0)
                        need = MAX(need, (enum need) NEED_SPARE);
                if (now_ms - MIN(now_ms, run->changed_ms) <= (uint64_t) s->keys.window.age_ms)
                        need = MAX(need, (enum need) NEED_RECENT);
        }
        if (now_ms - MIN(now_ms, r->sent_ms) <= (uint64_t) s->keys.window.age_ms)
                need = MAX(need, (enum need) NEED_RECENT);
        return need;
}

/* Notes the time whenever a tenth of the window has been added. */
static void count_additions(struct job_ids *x, uint64_t window) {
        const uint64_t n = x->n_records + x->n_runs;
        const uint64_t last = x->n_milestones > 0 ? x->milestones[x->n_milestones - 1].n_added : 0;

        x->n_added += n - MIN(n, x->n_swept);
        if (x->n_added - last <= window / 10)
                return;
        if (x->n_milestones == JOB_MILESTONES_MAX)
                memmove(x->milestones,
                        x->milestones + 1,
                        --x->n_milestones * sizeof(*x->milestones));
        x->milestones[x->n_milestones++] = (struct job_milestone){ x->n_added, x->now_ms };
}

/* Returns the last known time after which at least @n records and runs were added, or 0. */
static uint64_t time_before_newest(const struct job_ids *x, uint64_t n) {
        for (size_t i = x->n_milestones; i > 0; i--)
                if (x->n_added - x->milestones[i - 1].n_added >= n)
                        return x->milestones[i - 1].time_ms;
        return 0;
}

uint64_t job_record_changed_ms(const struct job_record *r) {
        uint64_t ms = r->sent_ms;

        for (const struct job_run *run = r->runs; run; run = run->next)
                ms = MAX(ms, run->changed_ms);
        return ms;
}

/* I2, I3 */
static bool is_kept(struct state *s, const struct job_table *t, const struct job_record *r) {
        const struct job_ids *x = &s->groups.ids;
        const struct partition *p = state_partition(s, t->partition_id);
        const enum need need = need_of(s, t, r);
        const uint64_t limit = s->keys.window.n_max * (need == NEED_SPARE ? JOB_SPARE_FACTOR : 1);
        const uint64_t n = x->n_records + x->n_runs;
        uint64_t distance;
        int order;

        if (need == NEED_NONE || need == NEED_ALWAYS || n <= limit)
                return need != NEED_NONE;
        distance = p->next_offset - r->offset;
        /* The jobs of a partition without a group may still be waiting for their first worker. */
        if ((!x->has_rules || (need == NEED_SPARE && !groups_first_of(&s->groups, p))) &&
            distance <= limit * x->n_records / n / x->tables.n_nodes)
                return true;
        order = CMP(job_record_changed_ms(r), time_before_newest(x, limit));
        return x->has_rules && (order > 0 || (order == 0 && distance <= limit));
}

void job_ids_sweep(struct state *s) {
        struct job_ids *x = &s->groups.ids;
        uint64_t n = MIN(SWEEP_MIN + SWEEP_PER_CHANGE * x->n_changes, x->n_records + 1);

        if (x->has_rules)
                count_additions(x, s->keys.window.n_max);
        /* The leader starts to ration the records among users before they reach the limit. */
        if (x->n_records + x->n_runs > job_ids_limit(s) / 2)
                x->crowded_ms = MAX(x->crowded_ms, x->now_ms);
        for (; n > 0 && x->tables.n_nodes > 0; n--) {
                struct job_table *t =
                        table_of(map_find_ge(&x->tables, &x->swept_id) ?: map_first(&x->tables));
                struct job_record *r =
                        job_record_from(t, t->partition_id == x->swept_id ? x->swept_offset : 0);

                x->swept_id = t->partition_id + !r;
                x->swept_offset = r ? r->offset + 1 : 0;
                if (r && !is_kept(s, t, r)) {
                        struct partition *p = state_partition(s, t->partition_id);

                        if (r->key.hash != 0)
                                p->forgotten_job_ms = MAX(p->forgotten_job_ms, r->sent_ms);
                        record_remove(x, t, r);
                }
                if (t->records.n_items == 0)
                        table_free(x, t);
        }
        x->n_swept = x->has_rules ? x->n_records + x->n_runs : 0;
}
