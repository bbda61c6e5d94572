/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of failures.h. */
#include "state/groups/leases/failures.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "state/groups/leases/failure-text.h"
#include "state/operation.h"

struct message_key {
        uint64_t group_id, offset;
};

struct stored {
        struct map_node by_message;
        struct list by_age;
        struct message_key key;
        uint32_t delivery;
        struct failure failure;
        uint8_t text[];
};

static int record_compare(const void *key, const struct map_node *n) {
        const struct message_key *a = key, *b = &CONTAINER_OF(n, struct stored, by_message)->key;

        return CMP(a->group_id, b->group_id) ?: CMP(a->offset, b->offset);
}

void failures_init(struct failures *fs) {
        *fs = (struct failures){};
        map_init(&fs->by_message, record_compare);
        list_init(&fs->by_age);
}

static void record_free(struct failures *fs, struct stored *f) {
        fs->n_bytes -= FAILURE_OVERHEAD_BYTES + f->failure.n_text;
        map_remove(&fs->by_message, &f->by_message);
        list_remove(&f->by_age);
        mem_free(f);
}

void failures_clear(struct failures *fs) {
        LIST_FOREACH(&fs->by_age, f, struct stored, by_age)
                record_free(fs, f);
}

/* Returns the failure of @g with the lowest offset in @first..@last, or NULL. */
static struct stored *record_first(const struct group *g, uint64_t first, uint64_t last) {
        const struct message_key key = { g->id, first };
        struct map_node *n = map_find_ge(&g->groups->failures.by_message, &key);
        struct stored *f = n ? CONTAINER_OF(n, struct stored, by_message) : NULL;

        return f && f->key.group_id == g->id && f->key.offset <= last ? f : NULL;
}

/* Replaces the failure of a message. Return: 0; -ENOMEM. */
static int
record_add(struct group *g, uint64_t offset, uint32_t delivery, const struct failure *failure) {
        struct failures *fs = &g->groups->failures;
        struct stored *f = mem_alloc(sizeof(*f) + failure->n_text);

        if (!f)
                return -ENOMEM;
        *f = (struct stored){ .key = { g->id, offset }, .delivery = delivery, .failure = *failure };
        f->failure.text = f->text;
        if (failure->n_text > 0)
                memcpy(f->text, failure->text, failure->n_text);

        failures_drop(g, offset, offset);
        fs->n_bytes += FAILURE_OVERHEAD_BYTES + failure->n_text;
        LIST_FOREACH(&fs->by_age, oldest, struct stored, by_age) {
                if (fs->n_bytes <= FAILURES_BYTES_MAX) /* I2 */
                        break;
                record_free(fs, oldest);
                fs->n_evicted++;
        }
        (void) map_insert(&fs->by_message, &f->key, &f->by_message, NULL); /* the key is free now */
        list_append(&fs->by_age, &f->by_age);
        return 0;
}

void failures_drop(struct group *g, uint64_t first, uint64_t last) {
        struct failures *fs = &g->groups->failures;
        struct stored *f;

        while (fs->n_bytes > 0 && (f = record_first(g, first, last)))
                record_free(fs, f);
}

int failures_set(struct group *g, uint64_t offset, uint32_t delivery, const struct failure *f) {
        return record_add(g, offset, delivery, f);
}

/* ---- Lookups ---- */

uint64_t failures_next(const struct group *g, uint64_t offset) {
        const struct stored *f = record_first(g, offset, UINT64_MAX);

        return f ? f->key.offset : UINT64_MAX;
}

const struct failure *failures_find(const struct group *g, uint64_t offset) {
        const struct stored *f = record_first(g, offset, offset);

        return f ? &f->failure : NULL;
}

char *
failures_text(const struct group *g, uint64_t offset, char dest[static FAILURE_SUMMARY_SIZE]) {
        return failure_text(failures_find(g, offset), dest);
}

/* ---- The operation ---- */

static void failure_encode(const struct failure *f, struct byte_writer *w) {
        assert(f->n_text <= FAILURE_BYTES_MAX);

        byte_writer_u8(w, (uint8_t) f->kind);
        byte_writer_uleb(w, f->exit_status);
        byte_writer_blob(w, f->text, f->n_text);
}

/* The text is borrowed from @b. Returns whether the failure is valid. */
static bool failure_decode(struct byte_reader *b, struct failure *ret) {
        const uint8_t kind = byte_reader_u8(b);
        const uint64_t exit_status = byte_reader_uleb(b);

        *ret = (struct failure){ .kind = kind, .exit_status = (uint32_t) exit_status };
        ret->text = byte_reader_blob(b, &ret->n_text);
        return !b->failed && kind <= FAILURE_REASON && exit_status <= UINT32_MAX &&
               ret->n_text <= FAILURE_BYTES_MAX;
}

bool failure_report_read(struct byte_reader *b, struct failure_report *ret) {
        const uint64_t first = byte_reader_uleb(b), n_more = byte_reader_uleb(b);

        ret->first = first;
        ret->last = first + n_more;
        return failure_decode(b, &ret->failure) && first <= OFFSET_MAX && n_more <= OFFSET_MAX;
}

void failures_write(struct byte_writer *w, const struct failure_report *reports, size_t n) {
        byte_writer_uleb(w, 0); /* an empty group name introduces an operation */
        byte_writer_u8(w, GROUP_OP_FAILURES);
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++) {
                byte_writer_uleb(w, reports[i].first);
                byte_writer_uleb(w, reports[i].last - reports[i].first);
                failure_encode(&reports[i].failure, w);
        }
}

/* Also applies the next operation, which the reports belong to. */
int failures_apply(struct state *s, struct operation *op) {
        struct failures *fs = &s->groups.failures;
        const struct byte_reader reports = *op->rest;
        struct failure_report report;
        struct byte_reader next;
        uint8_t code;
        int r;

        for (uint64_t i = 0; i < op->n; i++)
                if (!failure_report_read(op->rest, &report))
                        return -EBADMSG;
        next = *op->rest;
        code = byte_reader_u8(&next) == 0 ? byte_reader_u8(&next) : 0;
        if (code != GROUP_OP_SETTLE && code != GROUP_OP_LEAVE)
                return -EBADMSG;

        fs->reports = reports;
        fs->n_reports = op->n;
        r = operation_replay(s, ENTRY_GROUP, op->rest);
        fs->n_reports = 0;
        return r;
}

int failures_on_failed(struct group *g, uint64_t first, uint64_t last, uint32_t delivery) {
        struct failures *fs = &g->groups->failures;

        failures_drop(g, first, last); /* I1 */

        /* An operation fails its messages in ascending order. */
        for (; fs->n_reports > 0; fs->n_reports--) {
                struct byte_reader next = fs->reports;
                struct failure_report report;

                (void) failure_report_read(&next, &report); /* failures_apply() has checked it */
                for (uint64_t at = offsets_next_gap(&g->done, MAX(first, report.first));
                     at <= MIN(last, report.last);
                     at = offsets_next_gap(&g->done, at + 1))
                        if (record_add(g, at, delivery, &report.failure) < 0)
                                return -ENOMEM;
                if (report.last > last)
                        break;
                fs->reports = next;
        }
        return 0;
}

/* ---- The checkpoint section ---- */

bool failures_are_used(const struct state *s) {
        return s->groups.failures.n_bytes > 0;
}

void failures_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->groups.failures.by_message.n_nodes);
        LIST_FOREACH(&s->groups.failures.by_age, f, struct stored, by_age) {
                byte_writer_uleb(w, f->key.group_id);
                byte_writer_uleb(w, f->key.offset);
                byte_writer_uleb(w, f->delivery);
                failure_encode(&f->failure, w);
        }
}

int failures_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n; i++) {
                struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
                const uint64_t offset = byte_reader_uleb(b), delivery = byte_reader_uleb(b);
                struct failure f;

                if (!failure_decode(b, &f) || !g || offset < g->first_offset ||
                    offset >= g->next_offset || delivery > UINT32_MAX)
                        return -EBADMSG;
                if (record_add(g, offset, (uint32_t) delivery, &f) < 0)
                        return -ENOMEM;
        }
        return s->groups.failures.by_message.n_nodes == n ? 0 : -EBADMSG;
}
