/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_JOB_LIST: a page of the jobs of one partition that are in one state. */

#include "base/alloc.h"
#include "batch/task-name.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/groups/awaited.h"
#include "drmqd/core/groups/letter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/letter-seek.h"
#include "proto/table.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/leases/snoozes.h"

static_assert((int) DRMQ__PROTO__JOB_STATE__JOB_READY == (int) JOBS_READY &&
                      (int) DRMQ__PROTO__JOB_STATE__JOB_DELAYED == (int) JOBS_DELAYED &&
                      (int) DRMQ__PROTO__JOB_STATE__JOB_RETRYING == (int) JOBS_RETRYING &&
                      (int) DRMQ__PROTO__JOB_STATE__JOB_RUNNING == (int) JOBS_RUNNING &&
                      (int) DRMQ__PROTO__JOB_STATE__JOB_DEAD == (int) JOBS_DEAD,
              "the protocol has the numbers of the state");

static bool lists_dead(const struct job_call *call) {
        return ((const Drmq__Proto__JobListRequest *) call->message)->state ==
               DRMQ__PROTO__JOB_STATE__JOB_DEAD;
}

/* Copies the start of @p to *@at, and advances that. */
static ProtobufCBinaryData keep(uint8_t **at, const uint8_t *p, size_t n, size_t n_max) {
        const ProtobufCBinaryData kept = { .data = *at, .len = MIN(n, n_max) };

        if (kept.len > 0)
                memcpy(*at, p, kept.len);
        *at += kept.len;
        return kept;
}

static int visit(struct job_call *call, struct job_item *item, const struct record *record) {
        Drmq__Proto__Job *row = &item->row;
        const struct run_text task = record_run_name(record).task;
        struct letter_contents letter = {};
        struct buf *b;
        uint8_t *at;

        if (lists_dead(call)) {
                letter_parse(record, call->partition, &letter);
                row->partition = letter.partition;
                item->priority = letter.priority;
                row->offset = letter.offset;
                item->origin_id = letter.partition_id;
                row->n_deliveries = letter.n_deliveries;
                row->n_failures = letter.n_failures;
                row->time_ms = letter.time_ms;
                row->has_status = letter.has_status;
                row->exit_status = letter.exit_status;
        }

        b = buf_new(2 * JOB_PREVIEW_BYTES + task.n + MIN(letter.n_text, (size_t) FAILURE_TEXT_MAX));
        if (!b)
                return -ENOMEM;
        at = b->data;
        row->key = keep(&at, record->key, record->key_size, JOB_PREVIEW_BYTES);
        row->value = keep(&at, record->value, record->value_size, JOB_PREVIEW_BYTES);
        row->text = keep(&at, letter.text, letter.n_text, FAILURE_TEXT_MAX);
        row->task = keep(&at, task.p, task.n, RUN_TEXT_MAX);
        row->sent_ms = record->timestamp_ms;
        row->key_size = record->key ? (int64_t) record->key_size : -1;
        row->value_size = record->value ? (int64_t) record->value_size : -1;
        item->bytes = slice_of(b, b->data, (size_t) (at - b->data));
        buf_unref(b);
        return 0;
}

/* Converts a time of the timer clock. The clocks are read one after the other, so a small difference is ignored: it would
 * change the result from one listing to the next. */
static int64_t wall_time_ms(struct shard *s, int64_t timer_ms, int64_t now_ms) {
        const int64_t lead_ms = shard_timer_ms(s) - now_ms;

        return lead_ms >= 0 && lead_ms < 1000 ? timer_ms : timer_ms - lead_ms;
}

/* Adds what the group knows. Returns false if the job has left the state while it was read. */
static bool describe(struct job_call *call, struct group *g, struct job_item *item) {
        const Drmq__Proto__JobListRequest *q = call->message;
        const struct lease *l = group_lease(g, item->offset);
        const struct waiting *w = group_waiting(g, item->offset);
        const int64_t now_ms = shard_now_ms(call->shard);
        Drmq__Proto__Job *row = &item->row;
        const struct failure *failure;

        if (job_state(g, item->offset) != (enum job_state) q->state ||
            (!l && item->expires_at_ms > 0 && item->expires_at_ms <= now_ms))
                return false;

        row->n_deliveries = l ? l->delivery : w ? w->n_deliveries : 0;
        row->n_failures = l ? l->n_failures : w ? waiting_n_failures(w) : 0;
        row->n_snoozes = snoozes_of(g, item->offset);
        if (l && l->begun_usec > 0) {
                const usec_t age_usec = usec_sub(io_now(call->request->broker->io), l->begun_usec);

                row->delivered_ms = now_ms - (int64_t) (age_usec / USEC_PER_MSEC);
        }
        if (l)
                row->member_name = l->member->name;
        else if (w && w->state == WAITING_DELAYED && w->n_failures > 0)
                row->time_ms = MAX(now_ms, wall_time_ms(call->shard, w->due_ms, now_ms));
        else if (!job_has_mark(g, MARK_EARLY, item->offset))
                row->time_ms = item->not_before_ms;

        failure = failures_find(g, item->offset);
        if (failure) {
                row->has_status = failure->kind == FAILURE_EXIT;
                row->exit_status = row->has_status ? failure->exit_status : 0;
                row->text = (ProtobufCBinaryData){ failure->n_text, (uint8_t *) failure->text };
        }
        return true;
}

static void name_orphan(const struct job_call *call, struct job_item *item) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);
        Drmq__Proto__Job *row = &item->row;

        if (!t || (item->origin_id > 0 ? topic_had_partition(t, row->partition, item->origin_id)
                                       : row->time_ms == 0 || row->time_ms >= t->created_ms))
                return;
        row->partition = 0;
        row->offset = ORPHAN_FIRST + call->partition * ORPHANS_PER_PARTITION +
                      item->offset % ORPHANS_PER_PARTITION;
}

static void name_job(const struct job_call *call, struct job_item *item) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);
        Drmq__Proto__Job *row = &item->row;
        const struct run_text id = t && row->partition < t->n_partitions
                                           ? job_id_text(&call->shard->state->groups.ids,
                                                         t->partitions[row->partition]->id,
                                                         row->offset)
                                           : (struct run_text){};
        struct conn *c = call->request->conn;

        /* The reader of a dead-letter topic may lack the right to read its queue. */
        if (id.n > 0 && c && filter_shows_content(c, t->partitions[0]->id))
                row->id = (ProtobufCBinaryData){ id.n, (uint8_t *) id.p };
}

static void hide_contents(Drmq__Proto__Job *row) {
        row->key = row->value = row->text = row->id = row->task = (ProtobufCBinaryData){};
        row->key_size = row->value_size = -1;
        row->has_status = false;
        row->exit_status = 0;
}

/* Returns the call's group, or @unjoined if the partition awaits that group, or NULL. */
static struct group *find_group(struct job_call *call, struct group *unjoined) {
        struct state *s = call->shard->state;
        struct group *g = groups_find(&s->groups, call->partition_id, call->group);
        struct partition *p = state_partition(s, call->partition_id);
        struct awaiting a;

        if (g || !awaited_find(call->request->broker, call->shard, p, &a) ||
            !streq(a.name, call->group))
                return g;
        group_init_unjoined(unjoined, &s->groups, p, call->group);
        return unjoined;
}

static void on_read(struct job_call *owned) {
        _cleanup_(job_call_freep) struct job_call *call = owned;
        _cleanup_(mem_freep) Drmq__Proto__Job **rows = new (Drmq__Proto__Job *, call->n_read + 1);
        Drmq__Proto__JobListResponse answer = DRMQ__PROTO__JOB_LIST_RESPONSE__INIT;
        struct group unjoined, *g = find_group(call, &unjoined);
        const struct job_cursor next =
                call->n_read < call->n_items ? call->items[call->n_read].position : call->next;

        if (!rows) {
                job_call_fail(call, -ENOMEM);
                return;
        }
        if (letter_seek_applies(call))
                letter_seek_on_read(call);
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                item->row.priority = MIN(item->priority, PRIORITY_LEVELS - 1);
                item->row.is_unreadable = item->presence == JOB_UNREADABLE;
                if (lists_dead(call))
                        name_orphan(call, item);
                name_job(call, item);
                if (item->presence != JOB_ABSENT &&
                    (lists_dead(call) || (g && describe(call, g, item))))
                        rows[answer.n_job++] = &item->row;
        }
        if (((const Drmq__Proto__JobListRequest *) call->message)->without_contents)
                for (size_t i = 0; i < answer.n_job; i++)
                        hide_contents(rows[i]);
        answer.job = rows;
        answer.has_more = next.offset != UINT64_MAX;
        answer.next_due_ms = next.due_ms;
        answer.next_offset = next.offset;
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

static void add_item(struct job_call *call, struct job_cursor position) {
        struct job_item *item = call->items + call->n_items++;

        item->offset = position.offset;
        item->position = position;
        drmq__proto__job__init(&item->row);
        item->row.partition = call->partition;
        item->row.offset = item->row.letter_offset = position.offset;
        item->row.key_size = item->row.value_size = -1;
}

static void find_jobs(struct job_call *call, struct group *g) {
        const Drmq__Proto__JobListRequest *q = call->message;
        struct job_search search = {
                .state = call->shard->state,
                .partition = state_partition(call->shard->state, call->partition_id),
                .group = g,
                .wanted = (enum job_state) q->state,
                .next = { .due_ms = q->from_due_ms, .offset = q->from_offset },
        };
        struct job_cursor found = {};
        size_t n;

        if (letter_seek_applies(call))
                while ((n = letter_seek_next(
                                call, &search, q->limit - call->n_items, &found.offset)) > 0)
                        for (; n > 0; n--, found.offset++)
                                add_item(call, found);
        else
                while (call->n_items < q->limit && job_search_next(&search, &found))
                        add_item(call, found);
        call->next = search.next;
}

void handle_job_list(struct request *r) {
        _cleanup_(message_freep) void *message = NULL;
        const Drmq__Proto__JobListRequest *q;
        struct job_call *call;
        struct group unjoined, *g = NULL;

        if (!request_unpack(r, &drmq__proto__job_list_request__descriptor, &message))
                return;
        q = message;
        if ((unsigned) q->state > JOBS_DEAD || q->limit == 0 || q->limit > JOB_LIST_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to list jobs is malformed");
                return;
        }
        call = job_call_new(r,
                            &message,
                            q->partition_id,
                            q->state == DRMQ__PROTO__JOB_STATE__JOB_DEAD ? NULL : q->group,
                            q->limit,
                            handle_job_list);
        if (!call)
                return;
        if (!lists_dead(call)) {
                g = find_group(call, &unjoined)
                            ?: job_call_group(call,
                                              q->partition_id,
                                              "Only its dead letters can be listed");
                if (!g) {
                        job_call_free(call);
                        return;
                }
        }

        find_jobs(call, g);
        call->visit = visit;
        call->on_read = on_read;
        job_call_read(call);
}
