/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/outbox-reports.h"

#include <stdio.h>

#include "base/alloc.h"

static void put(struct byte_writer *w, size_t slot, const struct outbox_record *x) {
        byte_writer_uleb(w, slot);
        byte_writer_string(w, x->database);
        byte_writer_string(w, x->secret);
        byte_writer_string(w, x->user);
        byte_writer_uleb(w, x->user_id);
        byte_writer_u8(w, x->may_degrade);
        byte_writer_uleb(w, x->time_ms);
        byte_writer_uleb(w, x->period_ms);
        byte_writer_uleb(w, _ROWS_MAX);
        for (size_t i = 0; i < _ROWS_MAX; i++) {
                byte_writer_uleb(w, x->n_rows[i]);
                byte_writer_uleb(w, x->age_ms[i]);
        }
}

void outbox_record_write(struct byte_writer *w, size_t slot, const struct outbox_record *x) {
        byte_writer_u8(w, ADMIN_OUTBOX_REPORT);
        put(w, slot, x);
}

int outbox_record_apply(struct state *s, struct operation *op) {
        struct outbox_record x = { .user_id = op->id,
                                   .may_degrade = op->flag != 0,
                                   .time_ms = op->time_ms,
                                   .period_ms = op->duration_ms };

        if (op->index >= OUTBOXES_MAX || !op->group[0] || op->flag > 1 || op->n != _ROWS_MAX ||
            x.period_ms > OUTBOX_PERIOD_MS_MAX)
                return -EBADMSG;
        for (size_t i = 0; i < _ROWS_MAX; i++) {
                x.n_rows[i] = byte_reader_uleb(&op->items);
                x.age_ms[i] = byte_reader_uleb(&op->items);
                if (x.n_rows[i] > OUTBOX_FIGURE_MAX || x.age_ms[i] > OUTBOX_FIGURE_MAX)
                        return -EBADMSG;
        }
        (void) snprintf(x.database, sizeof(x.database), "%s", op->group);
        (void) snprintf(x.secret, sizeof(x.secret), "%s", op->text);
        (void) snprintf(x.user, sizeof(x.user), "%s", op->name);

        if (!s->outboxes)
                s->outboxes = new0(struct outbox_record, OUTBOXES_MAX);
        if (!s->outboxes)
                return -ENOMEM;
        s->outboxes[op->index] = x;
        return 0;
}

bool outbox_records_are_used(const struct state *s) {
        return s->outboxes;
}

void outbox_records_encode(const struct state *s, struct byte_writer *w) {
        for (size_t i = 0; i < OUTBOXES_MAX; i++)
                if (s->outboxes[i].database[0])
                        put(w, i, s->outboxes + i);
}

int outbox_records_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        while (r >= 0 && byte_reader_left(b) > 0)
                r = operation_restore(s, admin_operations.rows + ADMIN_OUTBOX_REPORT, b);
        return r;
}
