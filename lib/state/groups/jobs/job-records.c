/* SPDX-License-Identifier: Apache-2.0 */
/* The records of state/groups/jobs/job-ids.h as bytes. Log entries, checkpoints and mirrors use the same form. */
#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-ids-internal.h"
#include "state/operation.h"
#include "state/groups/jobs/replacements.h"

/* A listing ends at either of these. */
#define LISTED_BYTES ((size_t) 512 << 10)
#define LISTED_RECORDS 65536u

static_assert(TOPIC_NAME_MAX <= JOB_TASK_MAX, "one buffer takes the names of tasks and groups");

static void
write_head(struct byte_writer *w, const struct job_record *r, const void *task, size_t task_size) {
        byte_writer_uleb(w, r->offset);
        byte_writer_le64(w, r->key.hash);
        byte_writer_le32(w, r->key.more_hash);
        byte_writer_le32(w, r->key.sender);
        byte_writer_uleb(w, r->sent_ms);
        byte_writer_blob(w, task, task_size);
}

/* Each run begins with the name of its group, and an empty name ends the record. */
static void
write_record(struct byte_writer *w, const struct job_record *r, const struct job_listing *l) {
        const bool is_foreign = l && l->shows_group;

        write_head(w, r, r->task ?: "", strlen(r->task ?: ""));
        for (const struct job_run *run = r->runs; run; run = run->next) {
                const uint64_t numbers[] = {
                        run->first,
                        run->last,
                        run->started_ms,
                        run->ended_ms,
                        run->changed_ms,
                        run->result_until_ms,
                        is_foreign ? 0 : run->letter_partition_id,
                        is_foreign ? 0 : run->letter_offset,
                        run->attempt,
                        run->n_retries,
                        run->outcome,
                        run->decides,
                };

                if (is_foreign && !l->shows_group(run->group, l->userdata))
                        continue;
                byte_writer_string(w, run->group);
                byte_writer_string(w, run->worker ?: "");
                for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                        byte_writer_uleb(w, numbers[i]);
        }
        byte_writer_uleb(w, 0);
}

static uint64_t read_number(struct byte_reader *b, uint64_t max) {
        const uint64_t v = byte_reader_uleb(b);

        b->failed |= v > max;
        return v;
}

/* @name has room for @max bytes and a NUL. */
static const char *read_name(struct byte_reader *b, char *name, size_t max) {
        size_t n = 0;
        const uint8_t *p = byte_reader_blob(b, &n);

        b->failed = !p || n > max || memchr(p, '\0', n);
        if (!p || b->failed)
                return "";
        name[n] = '\0';
        return memcpy(name, p, n);
}

static int read_run(struct job_ids *x, struct job_run *run, struct byte_reader *b) {
        char worker[MEMBER_NAME_MAX + 1];

        if (!run || job_name_set(x, &run->worker, read_name(b, worker, MEMBER_NAME_MAX)) < 0)
                return -ENOMEM;
        run->first = read_number(b, OFFSET_MAX);
        run->last = read_number(b, OFFSET_MAX);
        run->started_ms = byte_reader_uleb(b);
        run->ended_ms = byte_reader_uleb(b);
        run->changed_ms = byte_reader_uleb(b);
        run->result_until_ms = byte_reader_uleb(b);
        run->letter_partition_id = byte_reader_uleb(b);
        run->letter_offset = byte_reader_uleb(b);
        run->attempt = (uint32_t) read_number(b, UINT32_MAX);
        run->n_retries = (uint32_t) read_number(b, UINT32_MAX);
        run->outcome = (uint8_t) read_number(b, JOB_RUN_DEAD);
        run->decides = read_number(b, 1) != 0;
        return 0;
}

static int
read_record(struct job_ids *x, uint64_t partition_id, bool is_exclusive, struct byte_reader *b) {
        const uint64_t offset = read_number(b, OFFSET_MAX);
        char name[JOB_TASK_MAX + 1];
        struct job_record *r;
        struct job_key key;

        key.hash = byte_reader_le64(b);
        key.more_hash = byte_reader_le32(b);
        key.sender = byte_reader_le32(b);
        if (b->failed)
                return -EBADMSG;
        r = job_record_put(x, partition_id, offset, key, is_exclusive);
        if (!r)
                return -ENOMEM;
        r->sent_ms = byte_reader_uleb(b) ?: (key.hash != 0 ? x->now_ms : 0);
        if (job_name_set(x, &r->task, read_name(b, name, JOB_TASK_MAX)) < 0)
                return -ENOMEM;
        while (read_name(b, name, TOPIC_NAME_MAX)[0])
                if (read_run(x, job_run_get(x, r, name), b) < 0)
                        return -ENOMEM;
        return byte_reader_result(b);
}

static int read_records(struct job_ids *x, uint64_t partition_id, struct byte_reader *b) {
        int r = 0;

        while (r >= 0 && byte_reader_left(b) > 0)
                r = read_record(x, partition_id, !x->has_rules, b);
        return r;
}

int job_records_check(const void *p, size_t n) {
        _cleanup_(job_ids_done) struct job_ids x;
        struct byte_reader b;

        job_ids_init(&x);
        byte_reader_init(&b, p, n);
        return read_records(&x, /* partition_id= */ 1, &b);
}

/* ---- The operation ---- */

void job_write_records(struct byte_writer *w, uint64_t partition_id, const void *p, size_t n) {
        jobs_write(w, GROUP_OP_JOB_RECORDS, partition_id, n);
        byte_writer_bytes(w, p, n);
}

void job_write_id(struct byte_writer *w,
                  uint64_t partition_id,
                  uint64_t offset,
                  const struct job_key *key,
                  const void *task,
                  size_t task_size) {
        uint8_t bytes[JOB_TASK_MAX + 64];
        struct byte_writer one = { .data = bytes,
                                   .n_allocated = sizeof(bytes) }; /* it never grows */

        assert(task_size <= JOB_TASK_MAX);

        write_head(&one, &(struct job_record){ .offset = offset, .key = *key }, task, task_size);
        byte_writer_uleb(&one, 0);
        job_write_records(w, partition_id, one.data, one.size);
}

int job_records_apply(struct state *s, struct operation *op) {
        return state_partition(s, op->id) ? read_records(&s->groups.ids, op->id, &op->items) : 0;
}

/* ---- Copies ---- */

void job_records_list(const struct job_ids *x, struct job_listing *l, struct byte_writer *w) {
        const struct job_table *t = job_table_find(x, l->partition_id);
        const struct job_record *r = job_record_from(t, l->offset);

        for (unsigned n = 0; r && n < LISTED_RECORDS &&
                             w->size + (l->id_texts ? l->id_texts->size : 0) < LISTED_BYTES;
             n++, r = job_record_from(t, r->offset + 1)) {
                const struct replacement *item =
                        l->replacements ? replacement_at(t, r->offset) : NULL;
                const uint64_t changed_ms =
                        MAX(job_record_changed_ms(r), item ? item->changed_ms : 0);
                uint64_t last = r->offset;

                for (const struct job_run *run = r->runs; run; run = run->next)
                        last = MAX(last, run->last);
                if (changed_ms < l->since_ms)
                        continue;
                if (last < l->end && item)
                        replacement_encode(l->replacements, item);
                if (last < l->end && l->id_texts)
                        job_id_text_encode(l->id_texts, r->offset, job_id_text_at(t, r->offset));
                if (last < l->end)
                        write_record(w, r, l);
                else
                        l->skipped_ms = MIN(l->skipped_ms, changed_ms);
        }
        l->offset = r ? r->offset : UINT64_MAX;
}

uint64_t job_records_mark(const struct job_ids *x, uint64_t partition_id) {
        const struct job_table *t = job_table_find(x, partition_id);

        return t ? t->mark : 0;
}

/* ---- The checkpoint ---- */

bool job_ids_are_used(const struct state *s) {
        return s->groups.ids.tables.n_nodes > 0;
}

void job_ids_encode(const struct state *s, struct byte_writer *w) {
        const struct job_ids *x = &s->groups.ids;

        byte_writer_uleb(w, x->swept_id);
        byte_writer_uleb(w, x->swept_offset);
        MAP_FOREACH(&x->tables, n) {
                const struct job_table *t = CONTAINER_OF(n, struct job_table, by_id);

                byte_writer_uleb(w, t->partition_id);
                byte_writer_uleb(w, t->records.n_items);
                for (const struct job_record *r = job_record_from(t, 0); r;
                     r = job_record_from(t, r->offset + 1))
                        write_record(w, r, /* l= */ NULL);
        }
}

int job_ids_decode(struct state *s, struct byte_reader *b) {
        struct job_ids *x = &s->groups.ids;
        int r = 0;

        x->swept_id = byte_reader_uleb(b);
        x->swept_offset = byte_reader_uleb(b);
        while (r >= 0 && byte_reader_left(b) > 0) {
                const uint64_t id = byte_reader_uleb(b);

                if (!state_partition(s, id))
                        return -EBADMSG;
                for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                        r = read_record(x, id, /* is_exclusive= */ false, b);
        }
        return r;
}

bool job_horizons_are_used(const struct state *s) {
        MAP_FOREACH(&s->partitions, n)
                if (CONTAINER_OF(n, struct partition, by_id)->forgotten_job_ms > 0)
                        return true;
        return s->groups.ids.crowded_ms > 0;
}

void job_horizons_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->groups.ids.crowded_ms);
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->forgotten_job_ms > 0) {
                        byte_writer_uleb(w, p->id);
                        byte_writer_uleb(w, p->forgotten_job_ms);
                }
        }
}

int job_horizons_decode(struct state *s, struct byte_reader *b) {
        s->groups.ids.crowded_ms = byte_reader_uleb(b);
        while (byte_reader_left(b) > 0) {
                struct partition *p = state_partition(s, byte_reader_uleb(b));

                if (!p)
                        return -EBADMSG;
                p->forgotten_job_ms = byte_reader_uleb(b);
        }
        return 0;
}

bool job_rules_are_used(const struct state *s) {
        return s->groups.ids.has_rules;
}

void job_rules_encode(const struct state *s, struct byte_writer *w) {
        const struct job_ids *x = &s->groups.ids;

        byte_writer_uleb(w, x->n_added);
        byte_writer_uleb(w, x->n_swept);
        byte_writer_uleb(w, x->n_milestones);
        for (size_t i = 0; i < x->n_milestones; i++) {
                byte_writer_uleb(w, x->milestones[i].n_added);
                byte_writer_uleb(w, x->milestones[i].time_ms);
        }
}

int job_rules_decode(struct state *s, struct byte_reader *b) {
        struct job_ids *x = &s->groups.ids;

        x->has_rules = true;
        x->n_added = byte_reader_uleb(b);
        x->n_swept = byte_reader_uleb(b);
        for (uint64_t n = read_number(b, JOB_MILESTONES_MAX); !b->failed && n > 0; n--) {
                x->milestones[x->n_milestones].n_added = read_number(b, x->n_added);
                x->milestones[x->n_milestones++].time_ms = byte_reader_uleb(b);
        }
        return 0;
}
