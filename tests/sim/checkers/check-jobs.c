/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-jobs.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/envelope.h"
#include "state/groups/dead-letter.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/job-states.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/observer.h"
#include "state/state.h"
#include "state/groups/timer-clock.h"
#include "tests/sim/world/image.h"

#define OFFSETS_MAX 4096u
#define EVERY_GROUP SIM_JOB_GROUPS
/* A rate is per second and is added per millisecond. */
#define TOKEN INT64_C(1000)

#define violation(c, checker, group, offset, format, ...)                                          \
        sim_violation((c)->all->verdict,                                                           \
                      checker,                                                                     \
                      "group %s, offset %" PRIu64 ", entry %" PRIu64 ": " format,                  \
                      (group) == EVERY_GROUP ? "any" : sim_job_groups[group],                      \
                      (uint64_t) (offset),                                                         \
                      (c)->index,                                                                  \
                      ##__VA_ARGS__)

#define checked(c, checker) sim_checked((c)->all->verdict, checker)
#define skipped(c, checker) sim_skipped((c)->all->verdict, checker)

const char *const sim_job_groups[SIM_JOB_GROUPS] = { "send", "bill" };

struct job {
        unsigned id, level;
        unsigned owner; /* of a retried dead letter; otherwise EVERY_GROUP */
        uint8_t key;    /* 0: none */
        int64_t not_before_ms;
        bool may_expire, may_be_cancelled;
};

/* A job in one group, since its last reset. */
struct progress {
        uint32_t delivery; /* of its lease; 0: it has none */
        bool is_new;       /* the last operation, or the end of the entry, assigned that lease */
        bool is_received;  /* under that lease */
        bool is_done, may_be_acked, has_letter;
        bool was_leased;  /* before that operation */
        bool was_waiting; /* before that operation, for another delivery */
        uint32_t
                overtaken_by; /* a bit for each key that has had a turn since the job's key had one */
};

struct letter {
        unsigned id;
        uint64_t retried_offset; /* 0: no retry was confirmed */
};

struct group_model {
        uint32_t n_resets, rate;
        int64_t credit;
        struct progress jobs[OFFSETS_MAX];
        bool may_be_early[OFFSETS_MAX], is_cancelled[OFFSETS_MAX], has_died[OFFSETS_MAX];
        struct letter letters[OFFSETS_MAX];
        unsigned n_retries_left[SIM_JOB_IDS]; /* letters minus retries */
};

struct sim_jobs {
        struct state_observer observer;
        struct sim_clients *all;
        uint64_t partition_id;
        uint64_t index;              /* of the last entry that was inspected */
        const struct state *applier; /* the state that is in the middle of that entry; or NULL */
        uint64_t first_new;          /* the first offset that the entry has appended */
        int64_t clock_ms;
        struct sim_job_progress progress;
        struct job jobs[OFFSETS_MAX];
        int64_t stored_ms[SIM_JOB_IDS]; /* 0: never */
        struct group_model groups[SIM_JOB_GROUPS];
};

char *sim_job_reason(char dest[static SIM_JOB_TEXT_SIZE], uint64_t offset, uint32_t delivery) {
        (void) snprintf(
                dest, SIM_JOB_TEXT_SIZE, "attempt %" PRIu32 " at %" PRIu64, delivery, offset);
        return dest;
}

/* ---- Messages ---- */

static char *text_of(char dest[static SIM_JOB_TEXT_SIZE], const uint8_t *bytes, size_t n) {
        (void) snprintf(
                dest, SIM_JOB_TEXT_SIZE, "%.*s", (int) n, bytes ? (const char *) bytes : "");
        return dest;
}

/* Returns an empty text if there is no such header. */
static char *
header_text(char dest[static SIM_JOB_TEXT_SIZE], const struct record *record, const char *name) {
        struct header_iterator it;
        struct record_header h;

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                if (h.key_size == strlen(name) && memcmp(h.key, name, h.key_size) == 0)
                        return text_of(dest, h.value, h.value_size);
        return text_of(dest, NULL, 0);
}

static uint64_t header_number(const struct record *record, const char *name) {
        char text[SIM_JOB_TEXT_SIZE];

        return strtoull(header_text(text, record, name), NULL, 10);
}

static struct job job_of(const struct record *record) {
        struct job job = { .owner = EVERY_GROUP, .key = record->key ? record->key[0] : 0 };
        char text[SIM_JOB_TEXT_SIZE], *rest;

        job.id = (unsigned) strtoul(text_of(text, record->value, record->value_size), &rest, 10);
        job.level = (unsigned) strtoul(rest, NULL, 10);
        if (job.id >= SIM_JOB_IDS)
                abort();
        return job;
}

static void add_job(struct sim_jobs *c,
                    const struct entry *e,
                    const struct entry_slice *slice,
                    const struct record *record,
                    unsigned owner) {
        const uint64_t offset = slice->base_offset;
        struct job *job = c->jobs + offset;

        *job = job_of(record);
        job->owner = owner;
        job->not_before_ms = slice->not_before_ms;
        job->may_expire = slice->expires_at_ms > 0;
        if (slice->priority != job->level)
                violation(c, "priority", owner, offset, "it has lost level %u", job->level);

        if (owner != EVERY_GROUP) {
                checked(c, "retried");
                if (c->groups[owner].n_retries_left[job->id]-- == 0)
                        violation(c, "retried", owner, offset, "more retries than dead letters");
        } else if (job->id > 0) {
                checked(c, "id");
                if (c->stored_ms[job->id] > 0 &&
                    e->append_time_ms - c->stored_ms[job->id] < KEY_AGE_MS_MAX)
                        violation(c, "id", owner, offset, "id %u is stored again", job->id);
                c->stored_ms[job->id] = e->append_time_ms;
        }
}

static void
add_letter(struct sim_jobs *c, unsigned group, uint64_t partition_id, const struct record *record) {
        const uint64_t offset = header_number(record, DEAD_HEADER_OFFSET);
        char why[SIM_JOB_TEXT_SIZE], reason[SIM_JOB_TEXT_SIZE], expected[SIM_JOB_TEXT_SIZE];
        struct group_model *m = c->groups + group;
        const unsigned id = job_of(record).id;

        if (offset >= OFFSETS_MAX || c->progress.n_letters[group] == OFFSETS_MAX)
                abort();
        if (c->jobs[offset].id != id ||
            (c->jobs[offset].owner != EVERY_GROUP && c->jobs[offset].owner != group))
                violation(c, "retried", group, offset, "its dead letter is not the group's job");

        header_text(why, record, DEAD_HEADER_WHY);
        header_text(reason, record, DEAD_HEADER_REASON);
        sim_job_reason(expected, offset, (uint32_t) header_number(record, DEAD_HEADER_DELIVERIES));
        checked(c, "reason");
        /* The leader gives the reason if a lease expires or a worker is gone. */
        if (!streq(reason, expected) &&
            (!reason[0] || streq(why, "rejected") || strncmp(reason, "attempt ", 8) == 0))
                violation(c, "reason", group, offset, "\"%s\" instead of \"%s\"", reason, expected);

        m->jobs[offset].has_letter = m->has_died[offset] = true;
        m->n_retries_left[id]++;
        m->letters[c->progress.n_letters[group]++].id = id;
        c->progress.letters_id[group] = partition_id;
}

static void add_slice(struct sim_jobs *c, const struct entry *e, const struct entry_slice *slice) {
        const struct slice batch = { .data = slice->batch, .size = slice->batch_bytes };
        unsigned owner = EVERY_GROUP;
        char name[SIM_JOB_TEXT_SIZE];
        struct batch_iterator it;
        struct envelope envelope;
        struct record record;
        struct batch_view v;

        if (batch_view_init(batch.data, batch.size, &v) < 0)
                abort();
        if (envelope_parse(batch, &envelope)) {
                owner = envelope_is_for(&envelope, sim_job_groups[0]) ? 0 : 1;
                v = envelope.inner;
        }
        if (slice->partition_id == c->partition_id &&
            (v.n_records != 1 || slice->base_offset >= OFFSETS_MAX))
                abort();
        /* Dead letters are not compressed. */
        if (batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                return;
        while (batch_iterator_next(&it, &record) > 0)
                if (slice->partition_id == c->partition_id)
                        add_job(c, e, slice, &record, owner);
                else if (streq(header_text(name, &record, DEAD_HEADER_TOPIC), SIM_JOB_TOPIC))
                        add_letter(c,
                                   !streq(header_text(name, &record, DEAD_HEADER_GROUP),
                                          sim_job_groups[0]),
                                   slice->partition_id,
                                   &record);
        batch_iterator_done(&it);
}

/* ---- Leases ---- */

/* One group after an operation or an entry. */
struct view {
        struct sim_jobs *c;
        unsigned number;
        struct group_model *m;
        struct group *g;
};

static bool is_foreign(const struct sim_jobs *c, unsigned group, uint64_t offset) {
        return c->jobs[offset].owner != EVERY_GROUP && c->jobs[offset].owner != group;
}

/* Whether a retry of its dead letter has replaced the job. */
static bool has_moved(const struct view *v, uint64_t offset) {
        return v->m->has_died[offset] && job_has_mark(v->g, MARK_MOVED, offset);
}

/* Whether a job is unfinished, not leased, and certain to need a lease. */
static bool is_queued(const struct view *v, uint64_t offset) {
        return !v->m->jobs[offset].is_done && v->m->jobs[offset].delivery == 0 &&
               !v->c->jobs[offset].may_be_cancelled && !is_foreign(v->c, v->number, offset) &&
               !has_moved(v, offset);
}

static bool is_unread(const struct view *v, uint64_t offset) {
        return v->g->keys && offsets_has(group_keys_unread(v->g, v->c->jobs[offset].level), offset);
}

static bool is_dying(const struct view *v, uint64_t offset) {
        const struct waiting *w = group_waiting(v->g, offset);

        return w && w->state == WAITING_DYING;
}

static bool goes_before(const struct sim_jobs *c, uint64_t a, uint64_t b) {
        return c->jobs[a].level != c->jobs[b].level ? c->jobs[a].level > c->jobs[b].level : a < b;
}

/* Counts the other jobs of a key that are leased or go before @offset. With @is_certain it counts only those
 * that must have a place first, and otherwise all that might. */
static uint64_t count_ahead(const struct view *v, uint64_t offset, bool is_certain) {
        const struct job *jobs = v->c->jobs;
        uint64_t n = 0;

        for (uint64_t at = v->g->first_offset; at < v->c->progress.next_offset; at++) {
                if (at == offset || jobs[at].key != jobs[offset].key || v->m->jobs[at].is_done ||
                    (is_certain && is_foreign(v->c, v->number, at)))
                        continue;
                if (v->m->jobs[at].delivery > 0)
                        n++;
                else if (goes_before(v->c, at, offset))
                        /* A delayed job, or one of another level, has its place once it is admitted. */
                        n += !is_certain ||
                             (is_queued(v, at) && !is_dying(v, at) && jobs[at].not_before_ms == 0 &&
                              (jobs[at].level == jobs[offset].level || !is_unread(v, at)));
        }
        return n;
}

static bool is_eligible(const struct view *v, uint64_t offset) {
        const struct waiting *w = group_waiting(v->g, offset);
        const struct job *job = v->c->jobs + offset;
        const uint32_t per_key = v->g->limits.per_key;

        return is_queued(v, offset) && !job->may_expire && !is_unread(v, offset) &&
               (w ? w->state == WAITING_READY : job->not_before_ms <= v->c->clock_ms) &&
               (per_key == 0 || !job->key ||
                count_ahead(v, offset, /* is_certain= */ false) < per_key);
}

static void check_key(const struct view *v, uint64_t offset) {
        const uint32_t per_key = group_rules_of(v->g)->per_key;
        const uint8_t key = v->c->jobs[offset].key;

        if (per_key == 0 || !key)
                return;
        checked(v->c, "per-key");
        if (count_ahead(v, offset, /* is_certain= */ true) >= per_key)
                violation(v->c, "per-key", v->number, offset, "key %c has no place for it", key);
}

/* A lease counts as a case only if a job of another level was waiting. */
static void check_priority(const struct view *v, uint64_t offset) {
        struct sim_jobs *c = v->c;
        const unsigned level = c->jobs[offset].level;
        bool has_choice = false;

        for (uint64_t at = v->g->first_offset; at < c->progress.next_offset; at++) {
                has_choice |= c->jobs[at].level != level && is_queued(v, at);
                if (c->jobs[at].level > level && is_eligible(v, at))
                        violation(c, "priority", v->number, offset, "it overtakes %" PRIu64, at);
        }
        if (has_choice)
                checked(c, "priority");
}

static void check_lease(const struct view *v, uint64_t offset, uint64_t n_leased) {
        const uint32_t concurrency = group_rules_of(v->g)->concurrency;
        struct sim_jobs *c = v->c;

        if (v->m->is_cancelled[offset])
                violation(c, "cancelled", v->number, offset, "it is leased");
        if (v->m->rate > 0) {
                checked(c, "rate");
                if ((v->m->credit -= TOKEN) < 0)
                        violation(c,
                                  "rate",
                                  v->number,
                                  offset,
                                  "more than %" PRIu32 "/s",
                                  v->m->rate);
        }
        if (concurrency > 0) {
                checked(c, "concurrency");
                if (n_leased > concurrency)
                        violation(c,
                                  "concurrency",
                                  v->number,
                                  offset,
                                  "%" PRIu64 " leases",
                                  n_leased);
        }
        if (is_foreign(c, v->number, offset))
                return; /* the leader skips it instead of sending it */
        check_key(v, offset);
        check_priority(v, offset);
}

/* Whether the key of @job may have had more running jobs during the last operation than that of @other. */
static bool may_be_busier(const struct view *v, const struct job *job, const struct job *other) {
        int lead = 0;

        for (uint64_t at = 0; at < v->c->progress.next_offset; at++) {
                const struct progress *p = v->m->jobs + at;
                const struct job *x = v->c->jobs + at;

                if (!p->was_leased && p->delivery == 0)
                        continue;
                if (x->key == job->key || x->may_expire || is_foreign(v->c, v->number, at))
                        lead++;
                else if (x->key == other->key && p->delivery > 0 && !p->is_new &&
                         !offsets_has(group_keys_unread(v->g, x->level), at))
                        lead--;
        }
        return lead > 0;
}

/* While a new job can be leased in a fair group, no other key has two turns in a row before its key has one, unless that
 * key has fewer running jobs. */
static void check_turns(const struct view *v, uint64_t offset) {
        struct progress *p = v->m->jobs + offset;
        const struct job *jobs = v->c->jobs;
        uint32_t once = p->overtaken_by, twice = 0;

        p->overtaken_by = 0;
        if (!v->g->limits.is_fair || !group_keys_are_fair(v->g) || v->g->limits.per_key > 0 ||
            group_count_ready(v->g, offset, offset) == 0 || !is_eligible(v, offset))
                return;
        for (uint64_t at = v->g->first_offset; at < v->c->progress.next_offset; at++) {
                const uint32_t bit = UINT32_C(1) << jobs[at].key % 32;

                if (!v->m->jobs[at].is_new || v->m->jobs[at].was_waiting ||
                    jobs[at].level != jobs[offset].level)
                        continue;
                /* A job that the leader cannot read has no key. */
                if (jobs[at].key == jobs[offset].key || is_foreign(v->c, v->number, at) ||
                    jobs[at].may_expire)
                        return;
                if (group_keys_count_running(v->g) && may_be_busier(v, jobs + offset, jobs + at))
                        return;
                checked(v->c, "turns");
                twice |= once & bit;
                once |= bit;
        }
        p->overtaken_by = once;
        if (twice != 0)
                violation(v->c, "turns", v->number, offset, "another key has had two turns");
}

static void add_credit(struct group_model *m, int64_t credit) {
        m->credit = MIN(m->credit + credit, TOKEN + (int64_t) GROUP_BURST_MS * m->rate);
}

static void follow_job(const struct view *v, uint64_t offset) {
        const struct job *job = v->c->jobs + offset;
        struct progress *p = v->m->jobs + offset;
        const struct lease *l;
        uint32_t delivery;

        p->is_done = offset < v->g->first_offset || offsets_has(&v->g->done, offset);
        l = p->is_done ? NULL : group_lease(v->g, offset);
        delivery = l ? l->delivery : 0;
        p->is_new = delivery > 0 && delivery != p->delivery;
        if (delivery != p->delivery) {
                /* A lease that was not sent returns its token. A new leader may find it expired or not due. */
                if (p->delivery > 0 &&
                    (!p->is_received || job->may_expire || job->not_before_ms > 0))
                        add_credit(v->m, TOKEN);
                p->delivery = delivery;
                p->is_received = false;
        }
        if (!p->is_done)
                return;
        if (!p->may_be_acked && !p->has_letter && (job->may_be_cancelled || job->may_expire)) {
                skipped(v->c, "dropped");
                return;
        }
        checked(v->c, "dropped");
        if (!p->may_be_acked && !p->has_letter && !is_foreign(v->c, v->number, offset) &&
            !has_moved(v, offset) && offset >= v->c->progress.first_offset)
                violation(v->c, "dropped", v->number, offset, "it is finished without a cause");
}

static void follow_group(const struct view *v) {
        uint64_t *first = v->c->progress.unfinished + v->number;
        const uint64_t end = v->c->progress.next_offset, begin = *first;
        uint64_t n_leased = 0;

        if (v->g->n_resets != v->m->n_resets) {
                v->m->n_resets = v->g->n_resets;
                *first = v->g->first_offset;
                memset(v->m->jobs, 0, sizeof(v->m->jobs));
        }
        for (uint64_t at = *first; at < end; at++) {
                if (!v->m->jobs[at].is_done)
                        follow_job(v, at);
                n_leased += v->m->jobs[at].delivery > 0;
        }
        *first = v->g->first_offset;

        for (uint64_t at = *first; at < end; at++)
                if (v->m->jobs[at].is_new)
                        check_lease(v, at, n_leased);
                else
                        check_turns(v, at);
        for (uint64_t at = *first; at < end; at++)
                v->m->jobs[at].was_waiting = group_waiting(v->g, at);
        for (uint64_t at = MIN(begin, *first); at < end; at++)
                v->m->jobs[at].was_leased = v->m->jobs[at].delivery > 0;
}

/* ---- Reports ---- */

static enum job_state state_named(const char *why) {
        if (streq(why, "new") || streq(why, "waiting"))
                return JOBS_READY;
        if (streq(why, "leased"))
                return JOBS_RUNNING;
        if (streq(why, "backing-off"))
                return JOBS_RETRYING;
        return streq(why, "delayed") ? JOBS_DELAYED : JOBS_NONE;
}

/* Whether a state fits what the log and the clients have shown of the job. */
static bool is_plausible(const struct view *v, uint64_t offset, const char *why) {
        const struct job *job = v->c->jobs + offset;
        const enum job_state state = state_named(why);

        if ((state == JOBS_RUNNING) != (v->m->jobs[offset].delivery > 0))
                return false;
        if (state == JOBS_NONE)
                return !is_queued(v, offset) || is_dying(v, offset) ||
                       (job->may_expire && streq(why, "expired"));
        return !v->m->jobs[offset].is_done && (state != JOBS_DELAYED || job->not_before_ms > 0);
}

/* Returns the length of a listing, which leaves out expired jobs when it reads them. */
static uint64_t check_listing(const struct view *v, const struct state *s, enum job_state state) {
        struct job_search search = { s, v->g->partition, v->g, .wanted = state };
        struct job_cursor found;
        uint64_t n = 0, last;

        while (job_search_next(&search, &found)) {
                const char *why = job_why(v->g, found.offset, s->time_ms, &last);

                if (state_named(why) == state)
                        n++;
                else if (!streq(why, "expired"))
                        violation(v->c,
                                  "state",
                                  v->number,
                                  found.offset,
                                  "it is %s, but in list %d",
                                  why,
                                  state);
        }
        return n;
}

static void check_states(const struct view *v, const struct state *s) {
        struct group *g = v->g;
        const struct job_counts c = group_count_jobs(
                g,
                partition_count_live(
                        g->partition, &g->done, g->first_offset, UINT64_MAX, s->time_ms),
                s->time_ms);
        const uint64_t n_counted[] = { [JOBS_READY] = c.n_ready,
                                       [JOBS_DELAYED] = c.n_delayed,
                                       [JOBS_RETRYING] = c.n_retrying,
                                       [JOBS_RUNNING] = c.n_running };
        uint64_t n_explained[JOBS_NONE + 1] = {}, last;

        for (uint64_t at = g->first_offset; at < g->partition->next_offset;)
                for (const char *why = job_why(g, at, s->time_ms, &last); at <= last; at++) {
                        n_explained[state_named(why)]++;
                        checked(v->c, "state");
                        if (!is_plausible(v, at, why))
                                violation(v->c, "state", v->number, at, "it cannot be %s", why);
                }
        for (enum job_state state = 0; state < ELEMENTSOF(n_counted); state++) {
                const uint64_t n_listed = check_listing(v, s, state);

                if (n_listed != n_counted[state] || n_listed != n_explained[state])
                        violation(v->c,
                                  "state",
                                  v->number,
                                  g->first_offset,
                                  "list %d has %" PRIu64 " jobs, but %" PRIu64
                                  " are counted and %" PRIu64 " explained",
                                  state,
                                  n_listed,
                                  n_counted[state],
                                  n_explained[state]);
        }
}

/* An unfinished job has a record at its first offset, and a new retry is where all of its earlier offsets lead. */
static void check_identities(const struct view *v, uint64_t first_new) {
        const struct groups *gs = v->g->groups;
        const struct partition *p = v->g->partition;

        for (uint64_t at = v->g->first_offset; at < p->next_offset; at++) {
                const struct job *job = v->c->jobs + at;
                uint64_t first;

                if (job->id == 0 || is_foreign(v->c, v->number, at) ||
                    job_state(v->g, at) == JOBS_NONE)
                        continue;
                first = job_first_offset(gs, p->id, at, v->g->name);
                if (!job_record_at(&gs->ids, p->id, first) || v->c->jobs[first].id != job->id ||
                    v->c->jobs[first].owner != EVERY_GROUP)
                        violation(v->c, "id", v->number, at, "it has lost id %u", job->id);
                if (at >= first_new && job_last_offset(gs, p->id, first, v->g->name) != at)
                        violation(v->c,
                                  "id",
                                  v->number,
                                  at,
                                  "offset %" PRIu64 " does not lead to it",
                                  first);
        }
}

static struct view view_of(struct sim_jobs *c, struct state *s, unsigned group) {
        return (struct view){ c,
                              group,
                              c->groups + group,
                              groups_find(&s->groups, c->partition_id, sim_job_groups[group]) };
}

static void begin_entry(struct sim_jobs *c, const struct state *s, const struct entry *e) {
        c->index = e->index;
        c->applier = s;
        c->first_new = c->progress.next_offset;
        for (unsigned i = 0; e->kind == ENTRY_PRODUCE && i < e->n_slices; i++)
                if (e->slices[i].partition_id != PARTITION_OUTCOMES)
                        add_slice(c, e, e->slices + i);
}

/* No operation both assigns leases and ends them, so each new lease is seen in the state that it was chosen from. */
static void on_operation(struct state_observer *o, struct state *s, const struct entry *e) {
        struct sim_jobs *c = CONTAINER_OF(o, struct sim_jobs, observer);
        const struct partition *p = state_partition(s, c->partition_id);
        int64_t passed_ms;

        if (p && e->index > c->index)
                begin_entry(c, s, e);
        if (!p || s != c->applier || e->index != c->index)
                return;
        passed_ms = MAX(timer_clock_ms(s) - c->clock_ms, INT64_C(0));
        c->clock_ms = timer_clock_ms(s);
        c->progress.first_offset = p->first_offset;
        c->progress.next_offset = p->next_offset;

        for (unsigned i = 0; i < SIM_JOB_GROUPS; i++) {
                const struct view v = view_of(c, s, i);

                add_credit(v.m, passed_ms * v.m->rate);
                if (v.g)
                        follow_group(&v);
        }
}

static void on_applied(struct state_observer *o, struct state *s, const struct entry *e) {
        struct sim_jobs *c = CONTAINER_OF(o, struct sim_jobs, observer);

        on_operation(o, s, e);
        if (s != c->applier || e->index != c->index)
                return;
        c->applier = NULL;
        for (unsigned i = 0; i < SIM_JOB_GROUPS; i++) {
                const struct view v = view_of(c, s, i);

                if (!v.g)
                        continue;
                check_states(&v, s);
                check_identities(&v, c->first_new);
        }
}

static void set_observer(_unused_ struct state_observer *o) {
#ifdef DRMQ_PLANTED_BUGS
        state_observer = o;
#endif
}

/* ---- Clients ---- */

void sim_jobs_on_stored(struct sim_jobs *c, unsigned id, uint64_t offset) {
        if (offset >= c->progress.next_offset || c->jobs[offset].id != id)
                violation(c, "id", EVERY_GROUP, offset, "id %u is not there", id);
}

void sim_jobs_on_received(struct sim_jobs *c,
                          unsigned group,
                          const struct sharer_run *token,
                          const struct record *record) {
        const uint64_t offset = token->first_offset;
        struct group_model *m = c->groups + group;

        sim_jobs_on_stored(c, job_of(record).id, offset);
        if (is_foreign(c, group, offset))
                violation(c, "retried", group, offset, "it received another group's dead letter");
        if (c->jobs[offset].not_before_ms > 0 && !m->may_be_early[offset])
                checked(c, "premature");
        if (c->jobs[offset].not_before_ms > c->all->latest_append_ms + 1 &&
            !m->may_be_early[offset])
                violation(c, "premature", group, offset, "it is not due");
        if (token->n_resets == m->n_resets && token->delivery == m->jobs[offset].delivery)
                m->jobs[offset].is_received = true;
}

void sim_jobs_on_acknowledging(struct sim_jobs *c, unsigned group, const struct sharer_run *token) {
        if (token->n_resets == c->groups[group].n_resets)
                c->groups[group].jobs[token->first_offset].may_be_acked = true;
}

void sim_jobs_on_cancelling(struct sim_jobs *c, uint64_t offset) {
        c->jobs[offset].may_be_cancelled = true;
}

void sim_jobs_on_running(struct sim_jobs *c, unsigned group, uint64_t offset) {
        c->groups[group].may_be_early[offset] = true;
}

void sim_jobs_on_cancelled(struct sim_jobs *c, unsigned group, uint64_t offset, bool is_in_time) {
        c->groups[group].is_cancelled[offset] = true;
        checked(c, "cancelled");
        if (is_in_time && c->groups[group].jobs[offset].delivery > 0)
                violation(c, "cancelled", group, offset, "it is still running");
}

void sim_jobs_on_retried(struct sim_jobs *c, unsigned group, uint64_t letter, uint64_t offset) {
        struct letter *l = c->groups[group].letters + letter;

        if (l->retried_offset > 0)
                violation(c, "retried", group, offset, "also at %" PRIu64, l->retried_offset);
        if (c->jobs[offset].owner != group || c->jobs[offset].id != l->id)
                violation(c, "retried", group, offset, "it is not dead letter %" PRIu64, letter);
        l->retried_offset = offset;
}

const struct sim_job_progress *sim_jobs_progress(const struct sim_jobs *c) {
        return &c->progress;
}

uint64_t
sim_jobs_next_delayed(const struct sim_jobs *c, unsigned group, uint64_t offset, int64_t time_ms) {
        for (uint64_t at = MAX(offset, c->progress.unfinished[group]); at < c->progress.next_offset;
             at++)
                if (!c->groups[group].jobs[at].is_done && c->jobs[at].not_before_ms > time_ms)
                        return at;
        return UINT64_MAX;
}

struct sim_jobs *
sim_jobs_new(struct sim_clients *all, uint64_t partition_id, const uint32_t rates[SIM_JOB_GROUPS]) {
        struct sim_jobs *c = must(calloc(1, sizeof(*c)));

        c->observer.on_applied = on_applied;
        c->observer.on_operation = on_operation;
        c->all = all;
        c->partition_id = partition_id;
        for (unsigned i = 0; i < SIM_JOB_GROUPS; i++)
                c->groups[i].rate = rates[i];
        set_observer(&c->observer);
        return c;
}

struct sim_jobs *sim_jobs_free(struct sim_jobs *c) {
        set_observer(NULL);
        free(c);
        return NULL;
}
