/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that list and change schedules. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/job-result.h"
#include "base/text/parse.h"
#include "base/text/text.h"
#include "batch/partitioner.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/schedules/last-job.h"
#include "drmqd/core/service/schedules/scheduler.h"
#include "drmqd/core/service/service.h"
#include "state/topics/schedule-message.h"

#define ACTION(name) DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_##name
#define PAGE_ROWS 1000u
#define PAGE_BYTES ((size_t) 256 << 10)

static void fail_no_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

/* Returns the shard once this node leads it and has applied every acknowledged change of schedules, with no
 * occurrence in flight. Otherwise the request has failed or is deferred. */
static struct shard *route(struct request *r, uint64_t number, void (*handler)(struct request *r)) {
        struct shard *s = broker_find_shard(r->broker, number);
        const enum drmq_error refusal = s ? broker_refusal(r->broker, s) : DRMQ_ERROR_NOT_LEADER;

        if (trial_rejects_shard(r, number))
                return NULL;
        if (!r->conn)
                request_drop(r);
        else if (refusal != DRMQ_ERROR_NONE)
                request_fail_of(r,
                                number,
                                refusal,
                                "Shard %" PRIu64 ": %s",
                                number,
                                drmq_error_text(refusal));
        else if (!request_await_metadata(r, handler) &&
                 (number == SHARD_METADATA ||
                  (!request_await(r, AWAITED_SHARDS, &number, 1, handler) &&
                   !scheduler_defer(s->scheduler, r, handler))))
                return s;
        return NULL;
}

/* ---- Listing ---- */

struct row {
        Drmq__Proto__Schedule m;
        void *headers; /* mem_free() */
};

static ProtobufCBinaryData bytes_of(const uint8_t *p, size_t n) {
        return (ProtobufCBinaryData){ .data = (uint8_t *) p, .len = n };
}

static int describe_message(const struct schedule *x, struct row *row) {
        Drmq__Proto__ScheduleHeader *headers;
        struct schedule_message m;
        char *name;

        (void) schedule_message_decode(x->message, x->message_bytes, &m);
        row->m.has_key = m.key != NULL;
        row->m.key = bytes_of(m.key, m.key_size);
        row->m.has_value = m.value != NULL;
        row->m.value = bytes_of(m.value, m.value_size);
        if (m.n_headers == 0)
                return 0;

        /* The headers, the pointers to them, and their names. */
        headers = row->headers = mem_alloc0(m.n_headers * (sizeof(*headers) + sizeof(void *) + 1) +
                                            x->message_bytes);
        if (!headers)
                return -ENOMEM;
        row->m.header = (void *) (headers + m.n_headers);
        row->m.n_header = m.n_headers;
        name = (char *) (row->m.header + m.n_headers);
        for (size_t i = 0; i < m.n_headers; i++) {
                row->m.header[i] = headers + i;
                drmq__proto__schedule_header__init(headers + i);
                headers[i].name = memcpy(name, m.headers[i].key, m.headers[i].key_size);
                headers[i].has_value = m.headers[i].value != NULL;
                headers[i].value = bytes_of(m.headers[i].value, m.headers[i].value_size);
                name += m.headers[i].key_size + 1;
        }
        return 0;
}

static int describe_definition(struct request *r,
                               const struct schedule *x,
                               const struct topic_partition *tp,
                               struct row *row) {
        Drmq__Proto__Schedule *m = &row->m;

        m->topic = tp->topic->name;
        m->partition = tp->number;
        m->has_partition = true;
        m->partition_id = tp->id;
        m->shard = tp->shard;
        m->cron = x->cron;
        m->zone = x->zone;
        m->every_ms = (uint64_t) x->every_ms;
        m->priority = x->priority;
        m->owner = x->owner;
        m->no_overlap = x->no_overlap;
        m->created_ms = x->created_ms;
        m->version = x->changed_index;
        m->is_message_hidden = !schedule_is_owned_by(x, r->conn) &&
                               !conn_may(r->conn, RIGHT_READ, RESOURCE_TOPIC, tp->topic->name);
        if (x->owner_groups && !m->is_message_hidden)
                m->owner_groups = x->owner_groups;
        return m->is_message_hidden ? 0 : describe_message(x, row);
}

static void describe_status(struct broker *b,
                            struct shard *s,
                            const struct schedule *x,
                            Drmq__Proto__Schedule *m) {
        const struct schedule_status status = schedule_status_of(s->state, x);
        struct schedule_timing timing;

        if (!x->is_paused) {
                const enum schedule_problem problem =
                        schedule_check(b, s, x, &status, shard_now_ms(s), &timing)
                                ?: scheduler_failure(s->scheduler, x->id);

                m->problem = (char *) schedule_problem_text(problem);
                m->is_suspended = problem == SCHEDULE_NOT_PERMITTED;
                m->next_ms = status.next_ms < SCHEDULE_NEVER_MS ? status.next_ms : 0;
        }
        m->last_ms = status.last_ms;
        m->last_offset = status.last_offset;
        m->n_fired = status.n_fired;
        m->n_missed = status.n_missed;
        m->missed_ms = status.missed_ms;
        m->n_skipped = status.skips.n;
        m->n_skipped_in_row = status.skips.n_in_row;
        m->unfinished_end = schedule_unfinished_end(b, s, x, &status);
        m->last_state = (char *) schedule_last_state(b, s, x, &status);
        if (m->last_state[0])
                m->last_job_end = MAX(status.last_offset, status.run_offset) + 1;
        if (x->no_overlap && (status.skips.has_run || status.run_offset > 0))
                m->run_end = status.run_offset + 1;
}

/* Fills @a with at most @n_max rows. Return: 0; -ENOMEM. */
static int fill_page(struct request *r,
                     struct shard *s,
                     const Drmq__Proto__SchedulesRequest *q,
                     struct row *rows,
                     size_t n_max,
                     Drmq__Proto__SchedulesResponse *a) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct map_node *n =
                map_find_ge(&metadata->schedules.by_name, q->name[0] ? q->name : q->after);
        size_t n_bytes = 0;

        for (; n; n = map_next(n)) {
                const struct schedule *x = CONTAINER_OF(n, struct schedule, by_name);
                const struct topic_partition *tp = state_topic_partition(metadata, x->partition_id);
                struct row *row = rows + a->n_schedule;

                if (q->name[0] && !streq(x->name, q->name))
                        break;
                if (streq(x->name, q->after) || (q->shard != 0 && tp->shard != q->shard) ||
                    !conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_TOPIC, tp->topic->name))
                        continue;
                if (a->n_schedule == n_max || n_bytes >= PAGE_BYTES) {
                        a->after = row[-1].m.name;
                        break;
                }

                drmq__proto__schedule__init(&row->m);
                a->schedule[a->n_schedule++] = &row->m;
                row->m.name = x->name;
                row->m.id = x->id;
                row->m.is_paused = x->is_paused;
                if (q->shard != 0)
                        describe_status(r->broker, s, x, &row->m);
                else if (describe_definition(r, x, tp, row) < 0)
                        return -ENOMEM;
                n_bytes += drmq__proto__schedule__get_packed_size(&row->m);
        }
        return 0;
}

void handle_schedules(struct request *r) {
        Drmq__Proto__SchedulesResponse a = DRMQ__PROTO__SCHEDULES_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__SchedulesRequest *q = NULL;
        _cleanup_(mem_freep) struct row *rows = NULL;
        struct shard *s;
        size_t n_max;

        if (!request_unpack(r, &drmq__proto__schedules_request__descriptor, (void **) &q))
                return;
        s = route(r, q->shard, handle_schedules);
        if (!s)
                return;

        n_max = q->name[0] ? 1 : PAGE_ROWS;
        rows = new0(struct row, n_max);
        a.schedule = new (Drmq__Proto__Schedule *, n_max);
        if (!rows || !a.schedule || fill_page(r, s, q, rows, n_max, &a) < 0)
                fail_no_memory(r);
        else
                request_answer(r, &a, NULL, 0, NULL, 0);
        for (size_t i = 0; i < a.n_schedule; i++)
                mem_free(rows[i].headers);
        mem_free(a.schedule);
}

/* ---- Changes. Whether one takes effect is decided when it is applied. ---- */

struct change {
        struct waiter waiter;
        struct request *request;
        uint64_t call, id;
        size_t message_bytes; /* 0: it has no definition */
};

static bool has_definition(const Drmq__Proto__ScheduleChangeRequest *q) {
        return q->action == ACTION(ADD) || q->action == ACTION(DECLARE) ||
               q->action == ACTION(ALTER);
}

enum change_result { CHANGE_DONE, CHANGE_NEEDLESS, CHANGE_GONE, CHANGE_TAKEN };

/* @x is the schedule that the request has changed, or NULL. */
static void
respond(struct request *r, enum change_result result, const struct schedule *x, uint64_t call) {
        Drmq__Proto__ScheduleChangeResponse a = DRMQ__PROTO__SCHEDULE_CHANGE_RESPONSE__INIT;

        a.is_unchanged = result == CHANGE_NEEDLESS;
        a.is_gone = result == CHANGE_GONE;
        a.is_taken = result == CHANGE_TAKEN;
        a.is_added = x && x->id == call && x->epoch == 1;
        a.next_ms = x && x->first_ms < SCHEDULE_NEVER_MS ? x->first_ms : 0;
        request_answer(r, &a, NULL, 0, NULL, 0);
}

static void on_applied(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct change *c = CONTAINER_OF(w, struct change, waiter);
        const enum drmq_error code = drmq_error_from_errno(error);
        struct broker *b = c->request->broker;

        b->n_proposed_schedules -= c->message_bytes > 0;
        b->proposed_schedule_bytes -= c->message_bytes;
        if (error < 0)
                request_fail_of(c->request,
                                SHARD_METADATA,
                                code,
                                "The change was not committed: %s",
                                drmq_error_text(code));
        else if (state_has_done(broker_metadata_state(b), c->call))
                respond(c->request,
                        CHANGE_DONE,
                        schedule_find_id(broker_metadata_state(b), c->id),
                        c->call);
        else /* The client repeats the request, which is then validated against the new state. */
                request_fail(c->request, DRMQ_ERROR_BUSY, "Another change of schedules came first");
}

/* @x is the definition in @w, or NULL. */
static void
propose(struct request *r, uint64_t call, struct byte_writer *w, const struct schedule *x) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(mem_freep) struct change *c = new0(struct change, 1);
        struct shard *s = broker_metadata(r->broker);

        if (!p || !c || proposal_take_body(p, w) < 0) {
                fail_no_memory(r);
                return;
        }
        *c = (struct change){ .request = r, .call = call };
        if (x) {
                c->id = x->id;
                c->message_bytes = schedule_bytes(x);
                r->broker->n_proposed_schedules++;
                r->broker->proposed_schedule_bytes += c->message_bytes;
        }
        if (r->broker->trial)
                on_applied(&TAKE_PTR(c)->waiter,
                           trial_apply(r->broker, p->entry.body, p->entry.body_bytes));
        else
                shard_propose(
                        s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(c)->waiter, on_applied);
}

/* Returns what is wrong with the fields that are cheap to check, or NULL. */
static const char *check_fields(const Drmq__Proto__Schedule *m) {
        bool has_ttl = false;
        uint64_t ms;

        if (!topic_name_is_valid(m->name))
                return "The schedule name is not valid: " TOPIC_NAME_RULE;
        if (!topic_name_is_valid(m->topic))
                return "The topic name is not valid: " TOPIC_NAME_RULE;
        if ((m->cron[0] != '\0') == (m->every_ms != 0))
                return "A schedule needs either a cron expression or an interval (every), but not both";
        if (m->every_ms != 0 && (m->every_ms < (uint64_t) SCHEDULE_EVERY_MS_MIN ||
                                 m->every_ms > (uint64_t) SCHEDULE_EVERY_MS_MAX))
                return "The interval (every) must be from 1 second to 10 years";
        if (m->every_ms != 0 && m->zone[0])
                return "A zone applies only to a cron expression, not to an interval";
        if (m->zone[0] && !zone_name_is_valid(m->zone))
                return "The zone is not valid: use a name such as Europe/Berlin or UTC";
        if (m->priority > SCHEDULE_PRIORITY_MAX)
                return "The priority must be from 0 to 3";
        if (m->n_header > SCHEDULE_HEADERS_MAX)
                return "A schedule's message may have at most 32 headers";
        for (size_t i = 0; i < m->n_header; i++)
                if (streq(m->header[i]->name, SCHEDULE_HEADER_TTL)) {
                        const ProtobufCBinaryData v = m->header[i]->value;

                        if (has_ttl || !m->header[i]->has_value ||
                            !result_parse_number(v.data, v.len, &ms) || ms == 0 ||
                            ms > (uint64_t) JOB_DELAY_MS_MAX)
                                return "A schedule can have one time to live, from 1 millisecond to 100 years";
                        has_ttl = true;
                } else if (strncmp(m->header[i]->name, SCHEDULE_HEADER, strlen(SCHEDULE_HEADER)) ==
                           0)
                        return "Names of headers that begin with " SCHEDULE_HEADER " are reserved";
        return NULL;
}

static const uint8_t *optional(bool is_present, ProtobufCBinaryData d, size_t *ret_n) {
        *ret_n = is_present ? d.len : 0;
        return !is_present ? NULL : d.len > 0 ? d.data : (const uint8_t *) "";
}

/* This and the next functions return false if they have ended the request. */
static bool pack_message(struct request *r, const Drmq__Proto__Schedule *m, struct byte_writer *w) {
        struct schedule_message message = { .n_headers = m->n_header };

        message.key = optional(m->has_key, m->key, &message.key_size);
        message.value = optional(m->has_value, m->value, &message.value_size);
        for (size_t i = 0; i < m->n_header; i++) {
                struct record_header *h = message.headers + i;

                h->key = (const uint8_t *) m->header[i]->name;
                h->key_size = strlen(m->header[i]->name);
                h->value = optional(m->header[i]->has_value, m->header[i]->value, &h->value_size);
        }
        if (schedule_message_size(&message) > SCHEDULE_MESSAGE_BYTES_MAX) {
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "The key, value and headers of a schedule may have 64 KiB in total");
                return false;
        }
        schedule_message_encode(&message, w);
        if (w->failed)
                fail_no_memory(r);
        return !w->failed;
}

static bool
find_first(struct request *r, const struct schedule *x, int64_t now_ms, int64_t *ret_ms) {
        struct schedule_timing timing;
        char error[CRON_ERROR_MAX];
        int k;

        if (x->every_ms == 0 && !cron_parse(x->cron, &timing.cron, error)) {
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "In the cron expression, %s", error);
                return false;
        }
        k = schedule_timing_init(r->broker, x, &timing);
        if (k == -ENOMEM)
                fail_no_memory(r);
        else if (k < 0)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "The zone \"%s\" is not known: use a name such as Europe/Berlin, with "
                             "its capital letters. The nodes need the package tzdata",
                             x->zone);
        else
                *ret_ms = schedule_next_ms(&timing, now_ms);
        return k >= 0;
}

static bool has_key_of(const struct schedule *x, const Drmq__Proto__Schedule *m) {
        struct schedule_message old;

        (void) schedule_message_decode(x->message, x->message_bytes, &old);
        if (!old.key || !m->has_key)
                return !old.key && !m->has_key;
        return old.key_size == m->key.len &&
               (old.key_size == 0 || memcmp(old.key, m->key.data, old.key_size) == 0);
}

/* A schedule that keeps its topic and its key stays in its partition, even if the topic has grown. */
static bool find_partition(struct request *r,
                           const Drmq__Proto__Schedule *m,
                           const struct schedule *old,
                           struct schedule *x) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct topic_partition *tp =
                old ? state_topic_partition(metadata, old->partition_id) : NULL;
        const struct topic *t = state_topic(metadata, m->topic);
        uint32_t number;

        if (!t) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_TOPIC,
                             "Topic %s does not exist. Create it with: drmqctl topics create %s",
                             m->topic,
                             m->topic);
                return false;
        }
        if (m->has_partition)
                number = m->partition;
        else if (tp && tp->topic == t && has_key_of(old, m))
                number = tp->number;
        else
                number = partitioner_pick(PARTITIONER_MURMUR2,
                                          m->has_key ? (void *) m->key.data : m->name,
                                          m->has_key ? m->key.len : strlen(m->name),
                                          t->n_partitions);
        if (number >= t->n_partitions) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_PARTITION,
                             "Topic %s has no partition %" PRIu32,
                             t->name,
                             number);
                return false;
        }
        x->partition_id = t->partitions[number]->id;
        return true;
}

static bool check_message(struct request *r, const struct schedule *x) {
        const enum schedule_problem problem = schedule_check_message(r->broker, x);

        if (problem != SCHEDULE_OK)
                request_fail(r,
                             schedule_problem_error(problem),
                             "The schedule could never fire: %s",
                             schedule_problem_text(problem));
        return problem == SCHEDULE_OK;
}

static int64_t now_ms_of(const struct request *r) {
        return MIN(MAX(shard_now_ms(broker_metadata(r->broker)), INT64_C(0)),
                   CALENDAR_SECONDS_MAX * 1000);
}

static bool is_admin(const struct request *r) {
        return conn_grants(r->conn).role == ROLE_ADMIN;
}

/* Only an administrator may add a schedule in the name of another user. */
static bool
keep_owner(const struct request *r, const Drmq__Proto__Schedule *m, struct schedule *x) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct access_user *u = access_find_user(&metadata->access, m->owner);
        const bool is_outside = user_is_outside(m->owner) && user_name_is_valid(m->owner) &&
                                strlen(m->owner_groups) <= OIDC_GROUPS_BYTES_MAX;

        if ((!u && !is_outside) || !is_admin(r))
                return false;
        x->owner_kind = is_outside ? SCHEDULE_OWNER_OUTSIDE : SCHEDULE_OWNER_USER;
        x->owner = m->owner;
        x->owner_id = is_outside ? 0 : u->id;
        x->owner_groups = is_outside ? m->owner_groups : NULL;
        return true;
}

/* Fails the request of a mirror whose topic has been promoted or stopped. */
static bool is_fenced(struct request *r, const Drmq__Proto__ScheduleChangeRequest *q) {
        const struct topic *t = state_topic(broker_metadata_state(r->broker), q->schedule->topic);

        if (q->mirror_epoch == 0 || (t && t->mirror && t->mirror->state == MIRROR_MIRRORING &&
                                     t->mirror->epoch == q->mirror_epoch))
                return false;
        request_fail(r, DRMQ_ERROR_NOT_MIRRORING, "The schedule's topic is not being mirrored");
        return true;
}

static const char *topic_of(const struct request *r, const struct schedule *x) {
        return state_topic_partition(broker_metadata_state(r->broker), x->partition_id)
                ->topic->name;
}

static bool owns_or_may(const struct request *r, const struct schedule *x, unsigned right) {
        return schedule_is_owned_by(x, r->conn) ||
               conn_may(r->conn, right, RESOURCE_TOPIC, topic_of(r, x));
}

static bool check_caller(struct request *r, const struct schedule *x) {
        if (owns_or_may(r, x, RIGHT_MANAGE))
                return true;
        request_fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Schedule %s belongs to %s, and user %s may not manage topic \"%s\"",
                     x->name,
                     x->owner,
                     r->conn->principal.name,
                     topic_of(r, x));
        return false;
}

static bool check_owner(struct request *r, const struct schedule *x) {
        if (schedule_owner_may_write(r->broker, x))
                return true;
        request_fail(
                r,
                DRMQ_ERROR_NOT_PERMITTED,
                "Schedule %s cannot fire for %s, who was removed or may not write to topic \"%s\". An administrator can take it over with: drmqctl schedules take-over %s",
                x->name,
                x->owner,
                topic_of(r, x),
                x->name);
        return false;
}

/* The author of a definition becomes its owner, so nobody writes with another user's rights or quota. An
 * administrator leaves the owner as it is, except by declaring a schedule that could not fire otherwise. */
static bool choose_owner(struct request *r,
                         const Drmq__Proto__ScheduleChangeRequest *q,
                         const struct schedule *old,
                         struct schedule *x) {
        if (old && is_admin(r) && q->mirror_epoch == 0) {
                x->owner_kind = old->owner_kind;
                x->owner = old->owner;
                x->owner_id = old->owner_id;
                x->owner_groups = old->owner_groups;
                if (q->action == ACTION(ALTER) || schedule_owner_may_write(r->broker, x))
                        return check_owner(r, x);
        }
        schedule_set_owner(x, r->conn);
        if (q->mirror_epoch != 0)
                (void) keep_owner(r, q->schedule, x);
        else if (!schedule_owner_may_write(r->broker, x)) {
                request_fail(
                        r,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "The schedule would never fire, because ACLs for a host or a certificate "
                        "do not apply to schedules. Add it as a user who may write to topic \"%s\" from any host",
                        topic_of(r, x));
                return false;
        }
        return true;
}

/* Proposes @x, in place of @old unless that is NULL. */
static void store(struct request *r,
                  const Drmq__Proto__ScheduleChangeRequest *q,
                  const struct schedule *old,
                  const struct schedule *x) {
        const struct state *metadata = broker_metadata_state(r->broker);
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        if ((schedule_find_id(metadata, x->id) ?: old) != old)
                respond(r, CHANGE_TAKEN, /* x= */ NULL, q->call);
        else if (!schedules_have_room(metadata, old, schedule_bytes(x)))
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The cluster has reached its limit of %u schedules, or of %zu MiB for "
                             "their messages",
                             SCHEDULES_MAX,
                             SCHEDULES_BYTES_MAX >> 20);
        else if (!is_admin(r) && !schedule_fits_share(r->broker, old, x))
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_MANY,
                        "User %s has used up its share of the space for schedules, which is half of what the other users leave. Remove some, or make their messages smaller",
                        x->owner);
        else {
                if (old)
                        schedule_write_replace(&w, q->call, old, x);
                else
                        schedule_write_add(&w, q->call, x);
                propose(r, q->call, &w, x);
        }
}

/* Lets @x continue @old as far as they agree. Returns whether they differ in their messages at most. */
static bool inherit(struct schedule *x, const struct schedule *old) {
        x->is_paused = old->is_paused;
        x->epoch = old->epoch + 1;
        /* A status belongs to one partition, so a schedule that moves needs a new id. */
        if (x->partition_id != old->partition_id)
                return false;
        x->id = old->id;
        if (x->every_ms != old->every_ms || !streq(x->cron, old->cron) ||
            !streq(x->zone[0] ? x->zone : "UTC", old->zone[0] ? old->zone : "UTC"))
                return false;
        x->epoch = old->epoch;
        x->started_ms = old->started_ms;
        x->first_ms = old->first_ms;
        return x->priority == old->priority && x->no_overlap == old->no_overlap;
}

static bool has_message(const struct schedule *x, const uint8_t *message, size_t size) {
        return x->message_bytes == size && memcmp(x->message, message, size) == 0;
}

static bool is_named(const struct record_header *h, const char *name) {
        return h->key_size == strlen(name) && memcmp(h->key, name, h->key_size) == 0;
}

/* The job libraries of 0.7 declare a task's schedule without the headers for its result. Such a worker must still start
 * after the owner has declared the same schedule with a later library. */
static bool omits_only_result(const struct schedule *x, const struct schedule *old) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct schedule_message m;
        size_t n = 0;

        (void) schedule_message_decode(old->message, old->message_bytes, &m);
        for (size_t i = 0; i < m.n_headers; i++)
                if (!is_named(m.headers + i, RESULT_HEADER_KEEP) &&
                    !is_named(m.headers + i, RESULT_HEADER_GROUP))
                        m.headers[n++] = m.headers[i];
        m.n_headers = n;
        schedule_message_encode(&m, &w);
        return !w.failed && has_message(x, w.data, w.size);
}

/* An outside user who declares its schedule again brings the stored groups up to date. */
static bool has_other_groups(const struct request *r, const struct schedule *x) {
        return schedule_is_owned_by(x, r->conn) &&
               !streq(x->owner_groups ?: "", r->conn->groups ?: "");
}

/* Sets m->no_overlap, and removes the headers that ask for it. Returns what is wrong with them, or NULL. */
static const char *take_overlap(Drmq__Proto__Schedule *m, const struct schedule *old) {
        size_t n = 0;

        m->no_overlap = old && old->no_overlap && !m->allows_overlap;
        for (size_t i = 0; i < m->n_header; i++) {
                Drmq__Proto__ScheduleHeader *h = m->header[i];
                const struct run_text value = { h->value.data, h->value.len };

                if (!streq(h->name, SCHEDULE_HEADER_NO_OVERLAP)) {
                        /* A swap, because the request still owns every header. */
                        m->header[i] = m->header[n];
                        m->header[n++] = h;
                        continue;
                }
                m->no_overlap = run_text_compare(value, run_text_of("yes")) == 0;
                if (!m->no_overlap && run_text_compare(value, run_text_of("no")) != 0)
                        return "The header " SCHEDULE_HEADER_NO_OVERLAP " must be yes or no";
        }
        m->n_header = n;
        return NULL;
}

/* @old is the schedule that has the name, or NULL. */
static void
define(struct request *r, const Drmq__Proto__ScheduleChangeRequest *q, const struct schedule *old) {
        _cleanup_(byte_writer_done) struct byte_writer message = {};
        Drmq__Proto__Schedule wanted = *q->schedule, *m = &wanted;
        const char *problem = take_overlap(m, old) ?: check_fields(m);
        const int64_t now_ms = now_ms_of(r);
        const bool is_copy = q->mirror_epoch != 0;
        struct schedule x = {
                .id = is_copy ? m->id : q->call,
                .name = m->name,
                .cron = m->cron,
                .zone = m->zone,
                .every_ms = (int64_t) m->every_ms,
                .created_ms =
                        old       ? old->created_ms
                        : is_copy ? MIN(MAX(m->created_ms, INT64_C(0)), CALENDAR_SECONDS_MAX * 1000)
                                  : now_ms,
                .is_paused = is_copy && m->is_paused,
                .priority = (uint8_t) m->priority,
                .no_overlap = m->no_overlap,
                .epoch = 1,
                .started_ms = now_ms,
        };

        if (problem) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "%s%s",
                             problem,
                             text_invisible_note(m->zone));
                return;
        }
        if (!find_first(r, &x, now_ms, &x.first_ms) || !pack_message(r, m, &message))
                return;
        x.message = message.data;
        x.message_bytes = message.size;
        if (old ? q->action == ACTION(ADD) || !owns_or_may(r, old, RIGHT_DESCRIBE) ||
                            (q->action == ACTION(DECLARE) && !streq(topic_of(r, old), m->topic))
                : q->action == ACTION(ALTER)) {
                respond(r, old ? CHANGE_TAKEN : CHANGE_GONE, /* x= */ NULL, q->call);
                return;
        }
        if (!find_partition(r, m, old, &x))
                return;
        /* A caller who may not read the message must not learn it by guessing. */
        if (old && inherit(&x, old) && owns_or_may(r, old, RIGHT_READ) &&
            (has_message(&x, old->message, old->message_bytes) ||
             (q->action == ACTION(DECLARE) && !is_copy && !owns_or_may(r, old, RIGHT_MANAGE) &&
              omits_only_result(&x, old))) &&
            !has_other_groups(r, old) && schedule_owner_may_write(r->broker, old))
                respond(r, CHANGE_NEEDLESS, /* x= */ NULL, q->call);
        else if ((!old || check_caller(r, old)) && (is_copy || check_message(r, &x)) &&
                 choose_owner(r, q, old, &x))
                store(r, q, old, &x);
}

static void take_over(struct request *r,
                      const Drmq__Proto__ScheduleChangeRequest *q,
                      const struct schedule *old) {
        char *name = q->schedule->owner;
        struct schedule x = *old;

        schedule_set_owner(&x, r->conn);
        if (!is_admin(r))
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "Only an administrator may take over a schedule");
        else if (name[0] && !keep_owner(r, q->schedule, &x))
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "There is no user \"%.128s\"", name);
        else if (check_owner(r, &x))
                store(r, q, old, &x);
}

static void
alter(struct request *r, const Drmq__Proto__ScheduleChangeRequest *q, const struct schedule *x) {
        const enum schedule_op op = (enum schedule_op) q->action;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const int64_t now_ms = now_ms_of(r);
        int64_t first_ms = 0;

        if (!check_caller(r, x))
                return;
        if (op == SCHEDULE_OP_RESUME &&
            ((q->mirror_epoch == 0 && !check_owner(r, x)) || !find_first(r, x, now_ms, &first_ms)))
                return;
        schedule_write_change(&w, op, q->call, x->id, now_ms, first_ms);
        propose(r, q->call, &w, /* x= */ NULL);
}

static_assert((int) DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_PAUSE == (int) SCHEDULE_OP_PAUSE &&
                      (int) DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RESUME ==
                              (int) SCHEDULE_OP_RESUME &&
                      (int) DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_REMOVE ==
                              (int) SCHEDULE_OP_REMOVE,
              "alter() converts one into the other");

void handle_schedule_change(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ScheduleChangeRequest *q = NULL;
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct schedule *x;
        struct shard *s;
        bool is_run;

        if (!request_unpack(r, &drmq__proto__schedule_change_request__descriptor, (void **) &q))
                return;
        if (!q->schedule || q->call == 0 || (unsigned) q->action > ACTION(TAKE_OVER)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The schedule request is malformed");
                return;
        }
        if (request_await_metadata(r, handle_schedule_change) || is_fenced(r, q))
                return;

        x = schedule_find(metadata, q->schedule->name);
        if (state_has_done(metadata, q->call) || (has_definition(q) && x && x->id == q->call)) {
                respond(r, CHANGE_DONE, x, q->call);
                return;
        }
        /* Permission was checked for the partition that the request names. */
        if (!has_definition(q) &&
            (!x || x->id != q->schedule->id || x->partition_id != q->schedule->partition_id)) {
                respond(r, CHANGE_GONE, /* x= */ NULL, q->call);
                return;
        }

        is_run = q->action == ACTION(RUN);
        s = route(r,
                  is_run ? broker_shard_number(r->broker, x->partition_id) : SHARD_METADATA,
                  handle_schedule_change);
        if (s && x && q->version != 0 && q->version != x->changed_index)
                request_fail(r, DRMQ_ERROR_CONFLICT, "Another change of the schedule came first");
        else if (s && has_definition(q))
                define(r, q, x);
        else if (s && q->action == ACTION(TAKE_OVER))
                take_over(r, q, x);
        else if (s && is_run)
                scheduler_run(s->scheduler, r, x, q->call);
        else if (s)
                alter(r, q, x);
}
