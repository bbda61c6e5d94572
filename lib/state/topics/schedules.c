/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of schedules.h. */
#include "state/topics/schedules.h"

#include "base/alloc.h"
#include "base/text/cron.h"
#include "base/text/parse.h"
#include "state/topics/schedule-codec.h"
#include "state/topics/schedule-message.h"
#include "state/operation.h"

static int name_compare(const void *name, const struct map_node *n) {
        return strcmp(name, CONTAINER_OF(n, struct schedule, by_name)->name);
}

static int id_compare(const void *id, const struct map_node *n) {
        return CMP(*(const uint64_t *) id, CONTAINER_OF(n, struct schedule, by_id)->id);
}

static int progress_compare(const void *id, const struct map_node *n) {
        return CMP(*(const uint64_t *) id, CONTAINER_OF(n, struct schedule_progress, by_id)->id);
}

struct schedule *schedule_free(struct schedule *x) {
        if (!x)
                return NULL;
        mem_free(x->name);
        mem_free(x->cron);
        mem_free(x->zone);
        mem_free(x->owner);
        mem_free(x->owner_groups);
        mem_free(x->message);
        return mem_free(x);
}

static void schedule_remove(struct schedules *ss, struct schedule *x) {
        map_remove(&ss->by_name, &x->by_name);
        map_remove(&ss->by_id, &x->by_id);
        list_remove(&x->by_change);
        ss->message_bytes -= schedule_bytes(x);
        schedule_free(x);
}

static void progress_remove(struct schedules *ss, struct map_node *n) {
        map_remove(&ss->progress, n);
        mem_free(CONTAINER_OF(n, struct schedule_progress, by_id));
}

void schedules_init(struct schedules *ss) {
        map_init(&ss->by_name, name_compare);
        map_init(&ss->by_id, id_compare);
        map_init(&ss->progress, progress_compare);
        list_init(&ss->by_change);
}

void schedules_done(struct schedules *ss) {
        MAP_FOREACH(&ss->by_id, n)
                schedule_remove(ss, CONTAINER_OF(n, struct schedule, by_id));
        MAP_FOREACH(&ss->progress, n)
                progress_remove(ss, n);
}

const struct schedule *schedule_find(const struct state *s, const char *name) {
        const struct map_node *n = map_find(&s->schedules.by_name, name);

        return n ? CONTAINER_OF(n, struct schedule, by_name) : NULL;
}

const struct schedule *schedule_find_id(const struct state *s, uint64_t id) {
        const struct map_node *n = map_find(&s->schedules.by_id, &id);

        return n ? CONTAINER_OF(n, struct schedule, by_id) : NULL;
}

const struct schedule_status *schedule_status_find(const struct state *s, uint64_t id) {
        const struct map_node *n = map_find(&s->schedules.progress, &id);

        return n ? &CONTAINER_OF(n, struct schedule_progress, by_id)->status : NULL;
}

size_t schedule_bytes(const struct schedule *x) {
        return x->message_bytes + strlen(x->owner_groups ?: "");
}

bool schedules_have_room(const struct state *s, const struct schedule *old, size_t message_bytes) {
        return (old || s->schedules.by_id.n_nodes < SCHEDULES_MAX) &&
               s->schedules.message_bytes + message_bytes <=
                       SCHEDULES_BYTES_MAX + (old ? schedule_bytes(old) : 0);
}

void schedules_on_topic_gone(struct state *s) {
        LIST_FOREACH(&s->schedules.by_change, x, struct schedule, by_change)
                if (!state_topic_partition(s, x->partition_id)) {
                        schedule_remove(&s->schedules, x);
                        s->policies.erased_index = s->index;
                }
}

static void write_time(struct byte_writer *w, int64_t ms) {
        byte_writer_uleb(w, (uint64_t) ms);
}

static int64_t read_time(struct byte_reader *b) {
        const uint64_t ms = byte_reader_uleb(b);

        b->failed |= ms > (uint64_t) SCHEDULE_NEVER_MS;
        return b->failed ? 0 : (int64_t) ms;
}

/* ---- Definitions ---- */

static void write_schedule(struct byte_writer *w, const struct schedule *x) {
        byte_writer_le64(w, x->id);
        byte_writer_string(w, x->name);
        byte_writer_uleb(w, x->partition_id);
        byte_writer_string(w, x->cron);
        byte_writer_string(w, x->zone);
        write_time(w, x->every_ms);
        write_time(w, x->created_ms);
        byte_writer_u8(w, (uint8_t) x->owner_kind);
        byte_writer_string(w, x->owner);
        byte_writer_uleb(w, x->owner_id);
        if (x->owner_kind == SCHEDULE_OWNER_OUTSIDE)
                byte_writer_string(w, x->owner_groups ?: "");
        byte_writer_u8(w, x->priority);
        byte_writer_blob(w, x->message, x->message_bytes);
        byte_writer_u8(w, x->is_paused);
        byte_writer_uleb(w, x->epoch);
        write_time(w, x->started_ms);
        write_time(w, x->first_ms);
}

int schedule_read(struct byte_reader *b, struct schedule **ret) {
        _cleanup_(schedule_freep) struct schedule *x = new0(struct schedule, 1);
        struct schedule_message decoded;
        const uint8_t *message;

        if (!x)
                return -ENOMEM;
        x->id = byte_reader_le64(b);
        x->name = byte_reader_string(b, TOPIC_NAME_MAX);
        x->partition_id = byte_reader_uleb(b);
        x->cron = byte_reader_string(b, CRON_TEXT_MAX);
        x->zone = byte_reader_string(b, ZONE_NAME_MAX);
        x->every_ms = read_time(b);
        x->created_ms = read_time(b);
        x->owner_kind = byte_reader_u8(b);
        x->owner = byte_reader_string(b, USER_NAME_MAX);
        x->owner_id = byte_reader_uleb(b);
        if (x->owner_kind == SCHEDULE_OWNER_OUTSIDE)
                x->owner_groups = byte_reader_string(b, OIDC_GROUPS_BYTES_MAX);
        x->priority = byte_reader_u8(b);
        message = byte_reader_blob(b, &x->message_bytes);
        x->is_paused = byte_reader_u8(b);
        x->epoch = byte_reader_uleb(b);
        x->started_ms = read_time(b);
        x->first_ms = read_time(b);
        if (b->failed)
                return b->no_memory ? -ENOMEM : -EBADMSG;
        if (x->owner_kind >= _SCHEDULE_OWNER_MAX ||
            !schedule_message_decode(message, x->message_bytes, &decoded))
                return -EBADMSG;
        x->message = mem_dup(message, x->message_bytes);
        if (!x->message)
                return -ENOMEM;
        *ret = TAKE_PTR(x);
        return 0;
}

/* @op is NULL for a checkpoint.
 * Return: 1 it was added; 0 it breaks I1, or its name or id is taken; -EBADMSG; -ENOMEM. */
static int
add_schedule(struct state *s, struct byte_reader *b, uint64_t index, const struct operation *op) {
        const struct operation *replace = op && (op->code == SCHEDULE_OP_REPLACE ||
                                                 op->code == SCHEDULE_OP_REPLACE_NO_OVERLAP)
                                                  ? op
                                                  : NULL;
        const struct schedule *old = replace ? schedule_find_id(s, replace->id) : NULL;
        _cleanup_(schedule_freep) struct schedule *x = NULL;
        struct schedules *ss = &s->schedules;
        const int r = schedule_read(b, &x);

        if (r < 0)
                return r;
        if (replace && (!old || old->changed_index != replace->index))
                return 0;
        if (schedule_find(s, x->name) != old || (schedule_find_id(s, x->id) ?: old) != old ||
            !state_topic_partition(s, x->partition_id) ||
            !schedules_have_room(s, old, schedule_bytes(x)))
                return 0;

        if (old)
                schedule_remove(ss, (struct schedule *) old);
        x->changed_index = index;
        x->no_overlap = op && op->code >= SCHEDULE_OP_ADD_NO_OVERLAP;
        (void) map_insert(&ss->by_name, x->name, &x->by_name, NULL);
        (void) map_insert(&ss->by_id, &x->id, &x->by_id, NULL);
        list_append(&ss->by_change, &x->by_change);
        ss->message_bytes += schedule_bytes(x);
        TAKE_PTR(x);
        return 1;
}

static void write_op(struct byte_writer *w, enum schedule_op op, uint64_t call) {
        byte_writer_u8(w, ADMIN_SCHEDULE);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_le64(w, call);
}

void schedule_write_add(struct byte_writer *w, uint64_t call, const struct schedule *x) {
        write_op(w, x->no_overlap ? SCHEDULE_OP_ADD_NO_OVERLAP : SCHEDULE_OP_ADD, call);
        write_schedule(w, x);
}

void schedule_write_replace(struct byte_writer *w,
                            uint64_t call,
                            const struct schedule *old,
                            const struct schedule *x) {
        write_op(w, x->no_overlap ? SCHEDULE_OP_REPLACE_NO_OVERLAP : SCHEDULE_OP_REPLACE, call);
        byte_writer_le64(w, old->id);
        byte_writer_uleb(w, old->changed_index);
        write_schedule(w, x);
}

void schedule_write_change(struct byte_writer *w,
                           enum schedule_op op,
                           uint64_t call,
                           uint64_t id,
                           int64_t started_ms,
                           int64_t first_ms) {
        write_op(w, op, call);
        byte_writer_le64(w, id);
        write_time(w, started_ms);
        write_time(w, first_ms);
}

/* Return: 1; 0 there is no such schedule; -EBADMSG. */
static int apply_change(struct state *s, const struct operation *op) {
        struct schedule *x = (struct schedule *) schedule_find_id(s, op->id);

        if (MAX(op->time_ms, op->min_ms) > (uint64_t) SCHEDULE_NEVER_MS)
                return -EBADMSG;
        if (!x)
                return 0;
        if (op->code == SCHEDULE_OP_REMOVE) {
                schedule_remove(&s->schedules, x);
                return 1;
        }
        if (op->code == SCHEDULE_OP_RESUME && x->is_paused) {
                x->epoch++;
                x->started_ms = (int64_t) op->time_ms;
                x->first_ms = (int64_t) op->min_ms;
        }
        x->is_paused = op->code == SCHEDULE_OP_PAUSE;
        x->changed_index = s->index;
        list_remove(&x->by_change);
        list_append(&s->schedules.by_change, &x->by_change); /* I2 */
        return 1;
}

int schedule_apply(struct state *s, struct operation *op) {
        const int r = op->code == SCHEDULE_OP_ADD || op->code >= SCHEDULE_OP_REPLACE
                              ? add_schedule(s, op->rest, s->index, op)
                              : apply_change(s, op);

        return r > 0 && op->call != 0 ? state_apply_call(s, op) : MIN(r, 0);
}

/* ---- Progress ---- */

static void write_status(struct byte_writer *w, uint64_t id, const struct schedule_status *t) {
        int64_t previous_ms = 0;

        byte_writer_le64(w, id);
        byte_writer_uleb(w, t->epoch);
        write_time(w, t->next_ms);
        write_time(w, t->planned_ms);
        byte_writer_u8(w, t->is_unbroken);
        write_time(w, t->last_ms);
        byte_writer_uleb(w, t->last_offset);
        byte_writer_uleb(w, t->n_fired);
        byte_writer_uleb(w, t->n_missed);
        write_time(w, t->missed_ms);
        byte_writer_uleb(w, t->run_offset);
        byte_writer_u8(w, (uint8_t) t->n_spans);
        for (const struct schedule_span *p = t->spans; p < t->spans + t->n_spans; p++) {
                write_time(w, p->first_ms - previous_ms);
                write_time(w, p->last_ms - p->first_ms);
                previous_ms = p->last_ms;
        }
}

static bool has_skips(const struct schedule_status *t) {
        return t->skips.n > 0 || t->skips.has_run;
}

static void write_skips(struct byte_writer *w, uint64_t id, const struct schedule_skips *skips) {
        byte_writer_le64(w, id);
        byte_writer_uleb(w, skips->n);
        byte_writer_uleb(w, skips->n_in_row);
        byte_writer_u8(w, skips->has_run);
}

void schedule_write_status(struct byte_writer *w,
                           uint64_t id,
                           const struct schedule_status *status) {
        byte_writer_u8(w, 0); /* the empty name that marks a group operation */
        byte_writer_u8(w, status ? GROUP_OP_SCHEDULE : GROUP_OP_UNSCHEDULE);
        if (status)
                write_status(w, id, status);
        else
                byte_writer_le64(w, id);
        if (status && has_skips(status)) {
                byte_writer_u8(w, 0);
                byte_writer_u8(w, GROUP_OP_SCHEDULE_SKIPS);
                write_skips(w, id, &status->skips);
        }
}

int schedule_read_status(struct byte_reader *b, struct schedule_status *ret) {
        struct schedule_status t = {};
        int64_t previous_ms = 0;

        t.epoch = byte_reader_uleb(b);
        t.next_ms = read_time(b);
        t.planned_ms = read_time(b);
        t.is_unbroken = byte_reader_u8(b);
        t.last_ms = read_time(b);
        t.last_offset = byte_reader_uleb(b);
        t.n_fired = byte_reader_uleb(b);
        t.n_missed = byte_reader_uleb(b);
        t.missed_ms = read_time(b);
        t.run_offset = byte_reader_uleb(b);
        t.n_spans = byte_reader_u8(b);
        if (t.n_spans > SCHEDULE_SPANS_MAX)
                return -EBADMSG;
        for (struct schedule_span *p = t.spans; p < t.spans + t.n_spans; p++) {
                p->first_ms = previous_ms + read_time(b);
                previous_ms = p->last_ms = p->first_ms + read_time(b);
        }
        *ret = t;
        return b->failed || previous_ms > SCHEDULE_NEVER_MS ? -EBADMSG : 0;
}

int schedule_apply_status(struct state *s, struct operation *op) {
        struct schedule_status t,
                *stored = (struct schedule_status *) schedule_status_find(s, op->id);

        if (schedule_read_status(op->rest, &t) < 0)
                return -EBADMSG;
        if (!stored) {
                struct schedule_progress *p = new0(struct schedule_progress, 1);

                if (!p)
                        return -ENOMEM;
                p->id = op->id;
                (void) map_insert(&s->schedules.progress, &op->id, &p->by_id, NULL);
                stored = &p->status;
        }
        *stored = t;
        return 0;
}

int schedule_apply_skips(struct state *s, struct operation *op) {
        struct schedule_status *t = (struct schedule_status *) schedule_status_find(s, op->id);

        if (!t || op->n_more > op->number)
                return -EBADMSG;
        t->skips = (struct schedule_skips){ op->number, op->n_more, op->flag != 0 };
        return 0;
}

int schedule_apply_forget(struct state *s, struct operation *op) {
        struct map_node *n = map_find(&s->schedules.progress, &op->id);

        if (n)
                progress_remove(&s->schedules, n);
        return 0;
}

/* ---- The checkpoint section ---- */

bool schedules_are_used(const struct state *s) {
        return s->schedules.by_id.n_nodes > 0 || s->schedules.progress.n_nodes > 0;
}

void schedules_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->schedules.by_id.n_nodes);
        LIST_FOREACH(&s->schedules.by_change, x, struct schedule, by_change) {
                byte_writer_uleb(w, x->changed_index);
                write_schedule(w, x);
        }
        byte_writer_uleb(w, s->schedules.progress.n_nodes);
        MAP_FOREACH(&s->schedules.progress, n) {
                const struct schedule_progress *p =
                        CONTAINER_OF(n, struct schedule_progress, by_id);

                write_status(w, p->id, &p->status);
        }
}

int schedules_decode(struct state *s, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b), previous = 0;
        int r = 0;

        for (uint64_t i = 0; i < n; i++) {
                const uint64_t index = byte_reader_uleb(b);

                r = index < previous ? 0 : add_schedule(s, b, index, /* op= */ NULL);
                if (r <= 0)
                        return r < 0 ? r : -EBADMSG;
                previous = index;
        }
        n = byte_reader_uleb(b);
        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = operation_restore(s, group_operations.rows + GROUP_OP_SCHEDULE, b);
        return r < 0 ? r : s->schedules.progress.n_nodes == n ? 0 : -EBADMSG;
}

static uint64_t count_no_overlap(const struct state *s) {
        uint64_t n = 0;

        LIST_FOREACH(&s->schedules.by_change, x, struct schedule, by_change)
                n += x->no_overlap;
        return n;
}

bool schedule_skips_are_used(const struct state *s) {
        MAP_FOREACH(&s->schedules.progress, n)
                if (has_skips(&CONTAINER_OF(n, struct schedule_progress, by_id)->status))
                        return true;
        return count_no_overlap(s) > 0;
}

void schedule_skips_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_no_overlap(s));
        LIST_FOREACH(&s->schedules.by_change, x, struct schedule, by_change)
                if (x->no_overlap)
                        byte_writer_le64(w, x->id);
        MAP_FOREACH(&s->schedules.progress, n) {
                const struct schedule_progress *p =
                        CONTAINER_OF(n, struct schedule_progress, by_id);

                if (has_skips(&p->status))
                        write_skips(w, p->id, &p->status.skips);
        }
}

int schedule_skips_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                struct schedule *x = (struct schedule *) schedule_find_id(s, byte_reader_le64(b));

                if (!x || x->no_overlap)
                        return -EBADMSG;
                x->no_overlap = true;
        }
        while (r >= 0 && byte_reader_left(b) > 0)
                r = operation_restore(s, group_operations.rows + GROUP_OP_SCHEDULE_SKIPS, b);
        return r;
}
