/* SPDX-License-Identifier: Apache-2.0 */
/* Schedules. The leader of shard 0 has their definitions, and the leader of each partition their status. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/changes.h"
#include "api/schedule-overlap.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "base/settings.h"
#include "base/text/text.h"
#include "io/zone-file.h"

#define LISTING_TRIES 3u

struct row {
        struct drmq_schedule_info info;
        struct schedule_overlap overlap;
        uint64_t id, partition_id, shard, version;
        bool was_asked; /* its shard's leader */
};

struct listing {
        drmq_client *client;
        uint64_t shard; /* that is being asked */
        struct row *rows;
        size_t n, n_allocated;
        char after[TOPIC_NAME_MAX + 1];
};

static void listing_done(struct listing *l) {
        mem_free(l->rows);
}

static int check_name(drmq_client *c, const char *name) {
        if (topic_name_is_valid(name))
                return 0;
        client_say(c,
                   "The schedule name is not valid: " TOPIC_NAME_RULE "%s",
                   text_invisible_note(name));
        return -EINVAL;
}

static int not_found(drmq_client *c, const char *name) {
        client_say(c, "There is no schedule named %s", name);
        return -ENOENT;
}

static int begin(drmq_client *c, const char *name) {
        client_forget(c);
        return name ? check_name(c, name) : 0;
}

/* ---- Listing ---- */

static bool keep_bytes(
        drmq_client *c, bool is_present, ProtobufCBinaryData d, const void **ret, size_t *ret_n) {
        uint8_t *copy = is_present ? client_keep(c, d.len + 1) : NULL;

        if (copy && d.len > 0)
                memcpy(copy, d.data, d.len);
        if (copy)
                copy[d.len] = 0;
        *ret = copy;
        *ret_n = copy ? d.len : 0;
        return copy || !is_present;
}

/* An empty string becomes NULL. */
static bool keep_text(drmq_client *c, const char *text, const char **ret) {
        *ret = text[0] ? client_keep_string(c, text) : NULL;
        return *ret || !text[0];
}

static bool keep_message(drmq_client *c, const Drmq__Proto__Schedule *m, struct drmq_schedule *s) {
        struct drmq_header *headers = client_keep(c, (m->n_header + 1) * sizeof(*headers));

        for (size_t i = 0; headers && i < m->n_header; i++) {
                const Drmq__Proto__ScheduleHeader *h = m->header[i];

                headers[i].name = client_keep_string(c, h->name);
                if (!headers[i].name ||
                    !keep_bytes(
                            c, h->has_value, h->value, &headers[i].value, &headers[i].value_size))
                        return false;
        }
        s->headers = headers;
        s->n_headers = m->n_header;
        return headers && keep_bytes(c, m->has_key, m->key, &s->key, &s->key_size) &&
               keep_bytes(c, m->has_value, m->value, &s->value, &s->value_size);
}

static bool take_definition(struct listing *l, const Drmq__Proto__Schedule *m) {
        drmq_client *c = l->client;
        struct drmq_schedule_info *info;

        if (!grow(l->rows, l->n_allocated, l->n + 1))
                return false;
        l->rows[l->n] = (struct row){ .id = m->id,
                                      .overlap.no_overlap = m->no_overlap,
                                      .partition_id = m->partition_id,
                                      .shard = m->shard,
                                      .version = m->version };
        info = &l->rows[l->n++].info;
        *info = (struct drmq_schedule_info){
                .schedule = { .name = client_keep_string(c, m->name),
                              .topic = client_keep_string(c, m->topic),
                              .partition = m->partition,
                              .every_usec = m->every_ms * USEC_PER_MSEC,
                              .priority = m->priority },
                .owner = client_keep_string(c, m->owner),
                .state = DRMQ_SCHEDULE_UNKNOWN,
                .is_message_hidden = m->is_message_hidden,
                .created_ms = m->created_ms,
        };
        return info->schedule.name && info->schedule.topic && info->owner &&
               keep_text(c, m->cron, &info->schedule.cron) &&
               keep_text(c, m->zone, &info->schedule.zone) && keep_message(c, m, &info->schedule);
}

static int row_compare(const void *name, const void *row) {
        return strcmp(name, ((const struct row *) row)->info.schedule.name);
}

static bool take_status(struct listing *l, const Drmq__Proto__Schedule *m) {
        struct row *row = bsearch(m->name, l->rows, l->n, sizeof(*row), row_compare);

        if (!row || row->id != m->id)
                return true;
        row->info.state = m->is_paused      ? DRMQ_SCHEDULE_PAUSED
                          : m->is_suspended ? DRMQ_SCHEDULE_SUSPENDED
                          : m->problem[0]   ? DRMQ_SCHEDULE_BLOCKED
                                            : DRMQ_SCHEDULE_ACTIVE;
        row->info.next_ms = m->next_ms;
        row->info.last_ms = m->last_ms;
        row->info.last_offset = m->last_offset;
        row->info.n_fired = m->n_fired;
        row->info.n_missed = m->n_missed;
        row->info.missed_ms = m->missed_ms;
        row->overlap.n_skipped = m->n_skipped;
        (void) snprintf(
                row->overlap.last_state, sizeof(row->overlap.last_state), "%s", m->last_state);
        if (m->last_job_end > 0)
                (void) snprintf(row->overlap.last_job,
                                sizeof(row->overlap.last_job),
                                "%" PRIu32 ":%" PRIu64,
                                row->info.schedule.partition,
                                m->last_job_end - 1);
        if (m->unfinished_end > 0)
                (void) snprintf(row->overlap.unfinished_job,
                                sizeof(row->overlap.unfinished_job),
                                "%" PRIu32 ":%" PRIu64,
                                row->info.schedule.partition,
                                m->unfinished_end - 1);
        return keep_text(l->client, m->problem, &row->info.problem);
}

static int on_page(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__SchedulesResponse *a = (const void *) answer;
        struct listing *l = userdata;

        if (r < 0)
                return r;
        if (a->after[0] && (strlen(a->after) > TOPIC_NAME_MAX || strcmp(a->after, l->after) <= 0))
                return client_no_sense(l->client);
        for (size_t i = 0; i < a->n_schedule; i++)
                if (!(l->shard == 0 ? take_definition : take_status)(l, a->schedule[i]))
                        return client_no_memory(l->client);
        (void) snprintf(l->after, sizeof(l->after), "%s", a->after);
        return 0;
}

static int ask_shard(struct listing *l, uint64_t shard, const char *name) {
        Drmq__Proto__SchedulesRequest q = DRMQ__PROTO__SCHEDULES_REQUEST__INIT;
        int r;

        q.shard = l->shard = shard;
        q.name = (char *) (name ?: "");
        q.after = l->after;
        l->after[0] = '\0';
        do
                r = client_call_to(l->client, shard, FRAME_SCHEDULES, &q, on_page, l);
        while (r >= 0 && l->after[0]);
        return r;
}

static int ask_definitions(struct listing *l, const char *name) {
        int r = begin(l->client, name);

        if (r >= 0)
                r = ask_shard(l, 0, name);
        return r < 0 || !name || l->n > 0 ? r : not_found(l->client, name);
}

/* Rows keep DRMQ_SCHEDULE_UNKNOWN, with the reason, if their shard does not respond. */
static int ask_statuses(struct listing *l, const char *name) {
        for (size_t i = 0; i < l->n; i++) {
                const char *problem;
                int r;

                if (l->rows[i].was_asked)
                        continue;
                r = ask_shard(l, l->rows[i].shard, name);
                if (r == -ENOMEM || r == -ECANCELED)
                        return r;
                problem = r < 0 ? client_keep_string(l->client, l->client->text) : NULL;
                if (r < 0 && !problem)
                        return client_no_memory(l->client);
                for (struct row *row = l->rows + i; row < l->rows + l->n; row++) {
                        row->was_asked |= row->shard == l->shard;
                        if (row->shard == l->shard && row->info.state == DRMQ_SCHEDULE_UNKNOWN)
                                row->info.problem = problem;
                }
        }
        return 0;
}

/* Whether the schedule's shard has responded, but does not have the schedule. The row's state is
 * then unknown, and it has no problem text. */
static bool is_missing(const struct row *row) {
        return row->info.state == DRMQ_SCHEDULE_UNKNOWN && !row->info.problem;
}

/* Between the two requests, a schedule can be removed, or a split can move it to another shard. Only a new listing tells
 * which has happened. */
static int ask_all(struct listing *l, const char *name) {
        for (unsigned n_tries = 1;; n_tries++) {
                size_t n_missing = 0;
                int r;

                l->n = 0;
                r = ask_definitions(l, name);
                if (r >= 0)
                        r = ask_statuses(l, name);
                for (size_t i = 0; r >= 0 && i < l->n; i++)
                        n_missing += is_missing(l->rows + i);
                if (n_missing == 0 || n_tries == LISTING_TRIES)
                        return r;
        }
}

_public_ int drmq_schedules_list(drmq_client *c,
                                 const char *name,
                                 const struct drmq_schedule_info **ret,
                                 size_t *ret_n) {
        const struct schedule_overlap *overlaps;

        return client_schedules_list(c, name, ret, &overlaps, ret_n);
}

int client_schedules_list(drmq_client *c,
                          const char *name,
                          const struct drmq_schedule_info **ret,
                          const struct schedule_overlap **ret_overlaps,
                          size_t *ret_n) {
        _cleanup_(listing_done) struct listing l = { .client = c };
        struct schedule_overlap *overlaps;
        struct drmq_schedule_info *infos;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);
        assert_return(ret_n, -EINVAL);

        r = ask_all(&l, name);
        if (r < 0)
                return r;
        infos = client_keep(c, (l.n + 1) * sizeof(*infos));
        overlaps = client_keep(c, (l.n + 1) * sizeof(*overlaps));
        if (!infos || !overlaps)
                return client_no_memory(c);

        *ret = infos;
        *ret_overlaps = overlaps;
        *ret_n = 0;
        for (size_t i = 0; i < l.n; i++)
                if (!is_missing(l.rows + i)) {
                        overlaps[*ret_n] = l.rows[i].overlap;
                        infos[(*ret_n)++] = l.rows[i].info;
                }
        return !name || *ret_n > 0 ? 0 : not_found(c, name);
}

/* ---- Changes ---- */

static int on_changed(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0)
                *(Drmq__Proto__ScheduleChangeResponse *) userdata =
                        *(const Drmq__Proto__ScheduleChangeResponse *) answer;
        return r;
}

/* Only the numbers in @ret are valid. */
static int send_change(drmq_client *c,
                       uint64_t shard,
                       Drmq__Proto__ScheduleAction action,
                       Drmq__Proto__Schedule *m,
                       uint64_t version,
                       Drmq__Proto__ScheduleChangeResponse *ret) {
        Drmq__Proto__ScheduleChangeRequest q = DRMQ__PROTO__SCHEDULE_CHANGE_REQUEST__INIT;
        int r;

        q.action = action;
        q.call = client_new_call(c);
        q.schedule = m;
        q.version = version;
        r = client_call_to(c, shard, FRAME_SCHEDULE_CHANGE, &q, on_changed, ret);
        if (r >= 0 && ret->is_taken) {
                client_say(
                        c,
                        "A schedule named %s already exists%s; its owner can change it with: drmqctl schedules alter",
                        m->name,
                        action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_DECLARE
                                ? " for another topic"
                                : "");
                return -EEXIST;
        }
        return r >= 0 && ret->is_gone ? not_found(c, m->name) : r;
}

static ProtobufCBinaryData bytes_of(const void *p, size_t n) {
        return (ProtobufCBinaryData){ .data = (uint8_t *) p, .len = p ? n : 0 };
}

static int pack_headers(drmq_client *c, const struct drmq_schedule *s, Drmq__Proto__Schedule *m) {
        m->header = client_keep(c, (s->n_headers + 1) * sizeof(void *));
        if (!m->header)
                return client_no_memory(c);
        for (size_t i = 0; i < s->n_headers; i++) {
                const struct drmq_header *from = s->headers + i;
                Drmq__Proto__ScheduleHeader *h = client_keep(c, sizeof(*h));

                assert_return(from->name, -EINVAL);
                if (!h)
                        return client_no_memory(c);
                if (streq(from->name, SCHEDULE_HEADER_NO_OVERLAP)) {
                        /* The value "no" is sent as the field allows_overlap, and the header is
                         * omitted. */
                        m->allows_overlap = from->value && from->value_size == 2 &&
                                            memcmp(from->value, "no", 2) == 0;
                        m->no_overlap = !m->allows_overlap;
                        if (m->allows_overlap)
                                continue;
                }
                drmq__proto__schedule_header__init(h);
                h->name = (char *) from->name;
                h->has_value = from->value != NULL;
                h->value = bytes_of(from->value, from->value_size);
                m->header[m->n_header++] = h;
        }
        return 0;
}

/* Creates the topic if a producer would. The request that follows reports a topic that is still missing. */
static int create_topic(drmq_client *c, const char *topic) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;

        q.topic = (char **) &topic;
        q.n_topic = 1;
        q.create = true;
        return client_call(c, FRAME_METADATA, &q, NULL, NULL);
}

static int define(drmq_client *c,
                  const struct drmq_schedule *s,
                  uint64_t version,
                  Drmq__Proto__ScheduleAction action,
                  Drmq__Proto__ScheduleChangeResponse *ret) {
        Drmq__Proto__Schedule m = DRMQ__PROTO__SCHEDULE__INIT;
        int r;

        assert_return(c, -EINVAL);
        assert_return(s && s->name && s->topic, -EINVAL);
        assert_return(s->headers || s->n_headers == 0, -EINVAL);

        r = client_check_topic_name(c, s->topic);
        if (r >= 0)
                r = check_name(c, s->name);
        if (r >= 0)
                r = pack_headers(c, s, &m);
        if (r < 0)
                return r;
        m.name = (char *) s->name;
        m.topic = (char *) s->topic;
        m.has_partition = s->partition != DRMQ_PARTITION_ANY;
        m.partition = s->partition;
        m.cron = (char *) (s->cron ?: "");
        m.zone = (char *) client_keep_string(c, s->zone ?: "");
        if (!m.zone)
                return client_no_memory(c);
        zone_file_respell(m.zone);
        m.every_ms = s->every_usec > 0 ? MAX(s->every_usec / USEC_PER_MSEC, UINT64_C(1)) : 0;
        m.priority = s->priority;
        m.has_key = s->key != NULL;
        m.key = bytes_of(s->key, s->key_size);
        m.has_value = s->value != NULL;
        m.value = bytes_of(s->value, s->value_size);

        /* The topic is checked last, so a schedule that is not valid creates none. */
        r = send_change(c, 0, action, &m, version, ret);
        if (r == -ENOENT && !ret->is_gone && c->trial_id == 0) {
                r = create_topic(c, s->topic);
                if (r >= 0)
                        r = send_change(c, 0, action, &m, version, ret);
        }
        /* This comes last, because @s may be the result of a listing. */
        client_forget(c);
        if (r < 0)
                return r;
        return ret->is_added       ? DRMQ_DECLARED_ADDED
               : ret->is_unchanged ? DRMQ_DECLARED_SAME
                                   : DRMQ_DECLARED_CHANGED;
}

_public_ int
drmq_schedule_add(drmq_client *c, const struct drmq_schedule *s, int64_t *ret_next_ms) {
        Drmq__Proto__ScheduleChangeResponse a = {};
        const int r =
                define(c, s, /* version= */ 0, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD, &a);

        if (r >= 0 && ret_next_ms)
                *ret_next_ms = a.next_ms;
        return MIN(r, 0);
}

_public_ int drmq_schedule_declare(drmq_client *c, const struct drmq_schedule *s) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return define(c, s, /* version= */ 0, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_DECLARE, &a);
}

_public_ int drmq_schedule_alter(drmq_client *c, const struct drmq_schedule *s) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return define(c, s, /* version= */ 0, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ALTER, &a);
}

int client_schedule_update(drmq_client *c,
                           const char *name,
                           int (*update)(const struct drmq_schedule_info *old,
                                         struct drmq_schedule *ret,
                                         void *userdata),
                           void *userdata) {
        int r = -EREMCHG;

        for (unsigned i = 0; r == -EREMCHG && i <= CONFLICT_RETRIES_MAX; i++) {
                _cleanup_(listing_done) struct listing l = { .client = c };
                Drmq__Proto__ScheduleChangeResponse a = {};
                struct drmq_schedule s;

                r = ask_definitions(&l, name);
                if (r >= 0)
                        r = update(&l.rows->info, &s, userdata);
                if (r >= 0)
                        r = define(c,
                                   &s,
                                   l.rows->version,
                                   DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ALTER,
                                   &a);
        }
        return r;
}

static int change(drmq_client *c,
                  const char *name,
                  const char *owner,
                  Drmq__Proto__ScheduleAction action,
                  Drmq__Proto__ScheduleChangeResponse *ret) {
        const bool is_run = action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RUN;
        _cleanup_(listing_done) struct listing l = { .client = c };
        Drmq__Proto__Schedule m = DRMQ__PROTO__SCHEDULE__INIT;
        char cause[CALL_TEXT_MAX];
        int r;

        assert_return(c, -EINVAL);
        assert_return(name, -EINVAL);

        r = ask_definitions(&l, name);
        if (r < 0)
                return r;
        m.name = (char *) name;
        m.id = l.rows->id;
        m.owner = (char *) (owner ?: "");
        m.partition_id = l.rows->partition_id;
        r = send_change(c, is_run ? l.rows->shard : 0, action, &m, /* version= */ 0, ret);
        if (r < 0 || is_run || c->trial_id != 0 ||
            action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RESUME)
                return r;

        /* The partition's leader responds once it knows the change and has no occurrence in flight. */
        r = ask_shard(&l, l.rows->shard, name);
        if (r < 0) {
                memcpy(cause, c->text, sizeof(cause));
                client_say(c,
                           "The change is stored, but schedule %s may fire until the leader of "
                           "shard %" PRIu64 " has received it: %s",
                           name,
                           l.shard,
                           cause);
        }
        return r;
}

_public_ int drmq_schedule_pause(drmq_client *c, const char *name) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return change(c, name, /* owner= */ NULL, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_PAUSE, &a);
}

_public_ int drmq_schedule_resume(drmq_client *c, const char *name) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return change(
                c, name, /* owner= */ NULL, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RESUME, &a);
}

_public_ int drmq_schedule_remove(drmq_client *c, const char *name) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return change(
                c, name, /* owner= */ NULL, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_REMOVE, &a);
}

_public_ int drmq_schedule_take_over(drmq_client *c, const char *name, const char *owner) {
        Drmq__Proto__ScheduleChangeResponse a = {};

        return change(c, name, owner, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_TAKE_OVER, &a);
}

_public_ int
drmq_schedule_run(drmq_client *c, const char *name, uint32_t *ret_partition, uint64_t *ret_offset) {
        Drmq__Proto__ScheduleChangeResponse a = {};
        const int r =
                change(c, name, /* owner= */ NULL, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RUN, &a);

        if (r >= 0 && ret_partition)
                *ret_partition = a.partition;
        if (r >= 0 && ret_offset)
                *ret_offset = a.offset;
        return r;
}
