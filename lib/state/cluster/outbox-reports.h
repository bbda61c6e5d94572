/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The reports on outboxes that shard 0 stores for its next leader. drmq-log(5) specifies the operation. */

#include "state/operation.h"

#define ADMIN_OUTBOX_REPORT 41

#define OUTBOXES_MAX 256u
#define OUTBOX_TEXT_MAX 64u
#define OUTBOX_PERIOD_MS_MAX UINT64_C(60000)
/* So that no sum overflows. */
#define OUTBOX_FIGURE_MAX (UINT64_C(1) << 48)

enum { ROWS_WAITING, ROWS_HELD, _ROWS_MAX };

struct outbox_record {
        char database[OUTBOX_TEXT_MAX + 1]; /* empty: the slot is unused */
        char secret[OUTBOX_TEXT_MAX + 1], user[USER_NAME_MAX + 1];
        uint64_t user_id; /* 0: the cluster has no record of the user */
        bool may_degrade; /* the cluster's health */
        uint64_t time_ms, period_ms;
        uint64_t n_rows[_ROWS_MAX], age_ms[_ROWS_MAX];
};

void outbox_record_write(struct byte_writer *w, size_t slot, const struct outbox_record *x);

/* ---- For the rest of lib/state ---- */

operation_apply_fn outbox_record_apply;
bool outbox_records_are_used(const struct state *s);
void outbox_records_encode(const struct state *s, struct byte_writer *w);
int outbox_records_decode(struct state *s, struct byte_reader *b);
