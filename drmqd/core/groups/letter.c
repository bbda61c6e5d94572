/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/letter.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/groups/outcomes.h"
#include "proto/frame.h"

#define HEADERS_MAX 14u
/* Of those that it had: nobody sends so many, and a letter is made at once. */
#define KEPT_HEADERS_MAX 10000u
/* A message may be as long as a batch that is unpacked; what is added has room beside it. */
#define LETTER_BYTES_MAX (BATCH_UNPACKED_BYTES_MAX + (64 << 10))

struct letter {
        struct record_header *headers; /* room for those of the message, and HEADERS_MAX */
        size_t n;
        char texts[HEADERS_MAX][64];
        size_t n_texts;
};

static void letter_add(struct letter *l, const char *name, const void *value, size_t n) {
        l->headers[l->n++] = (struct record_header){
                .key = (const uint8_t *) name,
                .key_size = strlen(name),
                .value = value,
                .value_size = n,
        };
}

static void letter_add_number(struct letter *l, const char *name, uint64_t value) {
        char *text = l->texts[l->n_texts++];
        int n = snprintf(text, sizeof(l->texts[0]), "%" PRIu64, value);

        letter_add(l, name, text, (size_t) n);
}

/* A time to live counts from when the message is due. Old packs do not have the append time. */
static uint64_t ttl_ms(const struct letter_facts *f) {
        const int64_t due_ms =
                MAX(f->source->not_before_ms, f->source->append_time_ms ?: f->time_ms);

        return f->source->expires_at_ms > due_ms ? (uint64_t) (f->source->expires_at_ms - due_ms)
                                                 : 1;
}

static void
letter_fill(struct letter *l, const struct letter_facts *f, const struct record *record) {
        struct header_iterator it;

        header_iterator_init(&it, record);
        while (l->n < MIN(record->n_headers, KEPT_HEADERS_MAX) &&
               header_iterator_next(&it, l->headers + l->n))
                l->n++;
        letter_add(l, DEAD_HEADER_WHY, f->why, strlen(f->why));
        letter_add(l, DEAD_HEADER_GROUP, f->group, strlen(f->group));
        letter_add(l, DEAD_HEADER_TOPIC, f->topic, strlen(f->topic));
        letter_add_number(l, DEAD_HEADER_PARTITION, f->partition);
        letter_add_number(l, DEAD_HEADER_OFFSET, (uint64_t) record->offset);
        if (f->is_raw)
                letter_add_number(l, DEAD_HEADER_LAST_OFFSET, f->last_offset);
        letter_add_number(l, DEAD_HEADER_DELIVERIES, f->n_deliveries);
        letter_add_number(l, DEAD_HEADER_FAILURES, f->n_failures);
        letter_add_number(l, DEAD_HEADER_TIME, (uint64_t) f->time_ms);
        if (f->partition_id > 0)
                letter_add_number(l, DEAD_HEADER_PARTITION_ID, f->partition_id);
        if (f->source->expires_at_ms > 0)
                letter_add_number(l, DEAD_HEADER_TTL, ttl_ms(f));
        if (f->source->priority > 0)
                letter_add_number(
                        l, DEAD_HEADER_PRIORITY, MIN(f->source->priority, PRIORITY_LEVELS - 1));
        if (f->failure && f->failure->kind == FAILURE_REASON)
                letter_add(l, DEAD_HEADER_REASON, f->failure->text, f->failure->n_text);
        else if (f->failure) {
                letter_add_number(l, DEAD_HEADER_EXIT_STATUS, f->failure->exit_status);
                letter_add(l, DEAD_HEADER_STDERR, f->failure->text, f->failure->n_text);
        }
}

/* Packs @record with other headers. */
static int pack(const struct record *record,
                const struct record_header *headers,
                size_t n,
                struct slice *ret) {
        struct batch_seal seal = SEAL_INIT;
        struct builder b;
        int r;

        builder_init(&b, LETTER_BYTES_MAX, LETTER_BYTES_MAX);
        r = builder_append(&b,
                           record->key,
                           record->key_size,
                           record->value,
                           record->value_size,
                           headers,
                           n,
                           record->timestamp_ms);
        /* A message of this size was compressed when it arrived. */
        if (builder_size(&b) > REQUEST_BYTES_MAX)
                seal.codec = CODEC_ZSTD;
        if (r >= 0)
                r = builder_seal(&b, &seal, ret);
        builder_done(&b);
        return r;
}

int letter_pack(const struct letter_facts *facts, const struct record *record, struct slice *ret) {
        _cleanup_(mem_freep) struct record_header *headers =
                new (struct record_header,
                     (size_t) MIN(record->n_headers, KEPT_HEADERS_MAX) + HEADERS_MAX);
        struct letter l = { .headers = headers };

        if (!headers)
                return -ENOMEM;
        letter_fill(&l, facts, record);
        return pack(record, l.headers, l.n, ret);
}

static bool equals(const uint8_t *p, size_t n, const char *text) {
        return n == strlen(text) && memcmp(p, text, n) == 0;
}

/* Returns false unless @h has that name, and its value is a number up to @max. */
static bool
is_number(const struct record_header *h, const char *name, uint64_t max, uint64_t *ret) {
        char text[sizeof("18446744073709551615")] = "";

        if (!equals(h->key, h->key_size, name) || h->value_size == 0 ||
            h->value_size >= sizeof(text))
                return false;
        memcpy(text, h->value, h->value_size);
        return parse_uint64_range(text, 0, max, ret) >= 0;
}

static void parse_header(const struct record_header *h, struct letter_contents *c) {
        uint64_t v;

        if (is_number(h, DEAD_HEADER_PARTITION, PARTITIONS_PER_TOPIC_MAX, &v))
                c->partition = (uint32_t) v;
        else if (is_number(h, DEAD_HEADER_PARTITION_ID, UINT64_MAX, &v))
                c->partition_id = v;
        else if (is_number(h, DEAD_HEADER_OFFSET, OFFSET_MAX, &v))
                c->offset = v;
        else if (is_number(h, DEAD_HEADER_DELIVERIES, UINT32_MAX, &v))
                c->n_deliveries = (uint32_t) v;
        else if (is_number(h, DEAD_HEADER_FAILURES, UINT32_MAX, &v))
                c->n_failures = (uint32_t) v;
        else if (is_number(h, DEAD_HEADER_TIME, INT64_MAX, &v))
                c->time_ms = (int64_t) v;
        else if (is_number(h, DEAD_HEADER_TTL, INT64_MAX / 2, &v))
                c->ttl_ms = v;
        else if (is_number(h, DEAD_HEADER_PRIORITY, PRIORITY_LEVELS - 1, &v))
                c->priority = (uint8_t) v;
        else if (is_number(h, DEAD_HEADER_EXIT_STATUS, UINT32_MAX, &v)) {
                c->has_status = true;
                c->exit_status = (uint32_t) v;
        } else if (equals(h->key, h->key_size, DEAD_HEADER_STDERR) ||
                   equals(h->key, h->key_size, DEAD_HEADER_REASON)) {
                c->text = h->value;
                c->n_text = h->value_size;
        }
}

void letter_parse(const struct record *record, uint32_t partition, struct letter_contents *ret) {
        const struct letter_contents plain = {
                .partition = partition,
                .offset = (uint64_t) record->offset,
                .n_own_headers = record->n_headers,
        };
        struct header_iterator it;
        struct record_header h;

        *ret = plain;
        header_iterator_init(&it, record);
        for (uint32_t i = 0; header_iterator_next(&it, &h); i++)
                if (equals(h.key, h.key_size, DEAD_HEADER_WHY)) { /* the last one counts */
                        *ret = plain;
                        ret->n_own_headers = i;
                        ret->is_raw = equals(h.value, h.value_size, DEAD_WHY_UNDECODABLE);
                } else if (i > ret->n_own_headers)
                        parse_header(&h, ret);
}

int letter_restore(const struct record *record,
                   const struct letter_contents *c,
                   struct slice *ret) {
        const size_t n_max = MIN(c->n_own_headers, KEPT_HEADERS_MAX);
        _cleanup_(mem_freep) struct record_header *headers = new (struct record_header, n_max + 1);
        struct header_iterator it;
        size_t n = 0;

        if (!headers)
                return -ENOMEM;
        header_iterator_init(&it, record);
        while (n < n_max && header_iterator_next(&it, headers + n))
                n++;
        return pack(record, headers, n, ret);
}

static int add_slice(struct shard *s,
                     const struct addressed_letter *l,
                     int64_t time_ms,
                     struct entry_slice *ret) {
        const struct partition *partition = state_partition(s->state, l->target);
        struct batch_view v;
        int r;

        *ret = (struct entry_slice){
                .partition_id = l->target,
                .base_offset = head_next_offset(&s->head, l->target),
                .batch = l->batch.data,
                .batch_bytes = (uint32_t) l->batch.size,
        };
        r = batch_view_init(l->batch.data, l->batch.size, &v);
        assert(r == 0); /* letter_pack() made it */
        if (partition && partition->policy.policy.values[POLICY_TIMESTAMPS] == TIMESTAMPS_APPEND)
                batch_set_append_time(&v, time_ms);
        return head_add(&s->head, shard_next_ticket(s), l->target, &v, ret->base_offset, time_ms);
}

struct proposal *letters_proposal(struct shard *s,
                                  const struct addressed_letter *letters,
                                  unsigned n,
                                  struct byte_writer *operations,
                                  int64_t time_ms) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_PRODUCE, n + 1);
        _cleanup_(byte_writer_done) struct byte_writer w = *operations;
        int r = 0;

        *operations = (struct byte_writer){};
        if (!p)
                return NULL;
        for (unsigned i = 0; r >= 0 && i < n; i++)
                r = add_slice(s, letters + i, time_ms, p->slices + i);
        if (r >= 0)
                r = outcomes_add(p, n, s, &w, shard_next_ticket(s), time_ms);
        if (r < 0) {
                shard_forget_head(s);
                return NULL;
        }
        return TAKE_PTR(p);
}

struct proposal *letter_proposal(struct shard *s,
                                 uint64_t target,
                                 struct slice letter,
                                 struct byte_writer *operations,
                                 int64_t time_ms) {
        struct proposal *p = letters_proposal(
                s, &(struct addressed_letter){ target, letter }, 1, operations, time_ms);

        slice_done(&letter);
        return p;
}
