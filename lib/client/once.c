/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of once.h. */
#include "client/once.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/senders.h"
#include "base/text/parse.h"
#include "batch/builder.h"
#include "client/topic-cache.h"
#include "proto/id-list.h"

#define ONCE_BATCH_BYTES ((size_t) 256 << 10)
/* A batch stays on the disk until all of its jobs have been replaced. */
#define REPLACING_BATCH_BYTES ((size_t) 4 << 10)
/* Leaves room in a request for its header. */
#define ONCE_BYTES_MAX (REQUEST_BYTES_MAX - 4096u)
#define ONCE_BATCHES_MAX 10000u
/* The bits of an id's fingerprint that hold the partition number. */
#define PARTITION_BITS ID_PARTITION_BITS

struct item {
        struct producer_message message; /* points into once.bytes and once.headers */
        /* partition can differ from own_partition if an earlier send of the id chose another
         * one. */
        uint32_t partition, own_partition;
        uint64_t offset;

        /* With ids. */
        const char *id;
        uint64_t fingerprint, stored_fingerprint, token, max_wait_ms;
        const struct item
                *replaced; /* the first item with the same id, whose partition this one shares */
        const struct item *original; /* an earlier item with the same id; this one is not sent */
        bool is_pinned;              /* the home has recorded its partition */
        bool is_free;                /* its next request has takes_id */
        bool is_stored, is_duplicate, replaced_other_task;
};

struct place {
        uint64_t id, shard;
};

struct once {
        struct roster *roster;
        struct call call;
        usec_t deadline_usec;
        char *topic, *key, *other_senders;
        uint64_t fingerprint;
        enum partitioner partitioner;
        bool is_id, ignores_keys, needs_topic, until_finished, replaces, has_tokens;
        uint32_t max_age_ms;
        struct once_origin origin;
        struct item *items;
        struct item **sorted;     /* by partition, then in the caller's order */
        size_t n_items, n_sorted; /* an item with an id leaves @sorted when it is stored */
        uint8_t *bytes;
        struct record_header *headers;

        struct map *topics;
        struct place *places; /* by partition number */
        uint64_t layout;      /* I3; 0 after the first response */
        uint32_t n_places;
        bool is_current;       /* the places come from the leader of shard 0 */
        uint32_t n_partitions; /* the count that the messages are placed by */
        uint64_t shard;        /* of the request in flight */
        struct byte_writer table;
        struct slice body;

        void (*on_done)(void *userdata);
        void *userdata;
        bool is_duplicate;
        int result;
        char text[CALL_TEXT_MAX];
};

static void once_send(struct once *o, uint64_t shard);

_printf_(3, 4) static void once_fail(struct once *o, int error, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(o->text, sizeof(o->text), format, ap);
        va_end(ap);
        o->result = error;
}

static void once_forget_topic(const struct once *o) {
        if (o->topics)
                topic_cache_forget(o->topics, o->topic);
}

static void once_fail_locally(struct once *o, int error) {
        once_fail(o,
                  error,
                  error == -ENOMEM   ? "out of memory"
                  : error == -EPROTO ? "invalid response from the node"
                                     : "a request with an idempotency key is limited to 16 MiB in "
                                       "10000 batches, and a message to 8 MiB");
}

/* ---- The messages ---- */

/* Copies a field to *@at, adds it to the fingerprint, and returns the copy. NULL differs from empty. */
static const void *take_field(struct once *o, uint8_t **at, const void *p, size_t n) {
        uint8_t *copy = *at;

        o->fingerprint = fingerprint_field(o->fingerprint, p, n);
        if (!p)
                return NULL;
        *at += n;
        return memcpy(copy, p, n);
}

size_t once_message_bytes(const struct producer_message *m) {
        const size_t max = MESSAGE_BYTES_MAX + 1;
        size_t n = MIN(m->key_size, max) + MIN(m->value_size, max);

        for (size_t i = 0; i < m->n_headers && n < max; i++)
                n += MIN(m->headers[i].key_size, max) + MIN(m->headers[i].value_size, max);
        return n < max ? n : SIZE_MAX;
}

static void fingerprint_begin(struct once *o) {
        o->fingerprint = FINGERPRINT_START;
        /* The default adds nothing, so that retries match the keys that earlier releases stored. */
        if (o->partitioner != PARTITIONER_MURMUR2)
                o->fingerprint = fingerprint_number(o->fingerprint, o->partitioner);
}

static int find_repeated_ids(struct once *o) {
        const size_t n_slots = 4 * o->n_items + 1;
        _cleanup_(mem_freep) struct item **slots = new0(struct item *, n_slots);

        if (!slots)
                return -ENOMEM;
        for (struct item *item = o->items; item < o->items + o->n_items; item++) {
                size_t i =
                        fingerprint_bytes(FINGERPRINT_START, item->id, strlen(item->id)) % n_slots;

                while (slots[i] && !streq(slots[i]->id, item->id))
                        i = (i + 1) % n_slots;
                *(o->replaces ? &item->replaced : &item->original) = slots[i];
                slots[i] = slots[i] ?: item;
        }
        return 0;
}

static int once_copy(struct once *o,
                     const struct producer_message *messages,
                     const char *const *ids,
                     size_t n) {
        size_t n_bytes = 0, n_headers = 0;
        struct record_header *h;
        uint8_t *at;

        for (size_t i = 0; i < n; i++) {
                const size_t size = once_message_bytes(messages + i);

                if (size == SIZE_MAX || n_bytes + size > ONCE_BYTES_MAX)
                        return -EMSGSIZE;
                n_bytes += size + (ids ? strlen(ids[i]) + 1 : 0);
                n_headers += messages[i].n_headers;
        }
        o->items = new0(struct item, n);
        o->sorted = new (struct item *, n);
        o->bytes = at = new (uint8_t, n_bytes + 1);
        o->headers = h = new (struct record_header, n_headers + 1);
        if (!o->items || !o->sorted || !at || !h)
                return -ENOMEM;

        o->n_items = n;
        for (size_t i = 0; i < n; i++) {
                struct producer_message *m = &o->items[i].message;

                o->items[i].id = ids ? take_field(o, &at, ids[i], strlen(ids[i]) + 1) : o->key;
                if (i == 0 || o->is_id)
                        fingerprint_begin(o);
                *m = messages[i];
                m->topic = o->topic;
                m->headers = h;
                o->fingerprint = fingerprint_number(o->fingerprint, m->partition);
                m->key = take_field(o, &at, m->key, m->key_size);
                m->value = take_field(o, &at, m->value, m->value_size);
                o->fingerprint = fingerprint_number(o->fingerprint, m->n_headers);
                for (size_t k = 0; k < m->n_headers; k++, h++) {
                        *h = messages[i].headers[k];
                        h->key = take_field(o, &at, h->key, h->key_size);
                        h->value = take_field(o, &at, h->value, h->value_size);
                }
                o->items[i].fingerprint = o->fingerprint & ~PARTITION_BITS;
        }
        return ids ? find_repeated_ids(o) : 0;
}

/* ---- Placement ---- */

static int item_compare(const void *a, const void *b) {
        const struct item *x = *(struct item *const *) a, *y = *(struct item *const *) b;
        const int r = CMP(x->partition, y->partition);

        return r != 0 ? r : CMP(x, y); /* both are in one array */
}

/* Lists the items that are still to be sent. Free ids need requests of their own, so the list ends
 * where is_free changes, which keeps the items in order. */
static void once_sort(struct once *o) {
        o->n_sorted = 0;
        for (struct item *item = o->items; item < o->items + o->n_items; item++) {
                if (item->is_stored || item->original)
                        continue;
                if (o->n_sorted > 0 && item->is_free != o->sorted[0]->is_free)
                        break;
                o->sorted[o->n_sorted++] = item;
        }
        if (o->n_places > 1)
                qsort(o->sorted, o->n_sorted, sizeof(o->sorted[0]), item_compare);
}

/* I1. Returns a message whose explicit partition does not exist, or NULL. */
static const struct item *once_place(struct once *o) {
        for (size_t i = 0; i < o->n_items; i++) {
                struct item *item = o->items + i;
                const struct producer_message *m = &item->message;

                if (item->is_stored)
                        continue;
                item->is_pinned = o->replaces;
                if (item->replaced)
                        item->partition = item->replaced->partition;
                else if (m->partition != PRODUCER_PARTITION_ANY)
                        item->partition = m->partition;
                else if (m->key && !o->ignores_keys)
                        item->partition = partitioner_pick(
                                o->partitioner, m->key, m->key_size, o->n_partitions);
                else
                        item->partition = partitioner_pick(
                                PARTITIONER_MURMUR2, item->id, strlen(item->id), o->n_partitions);
                item->own_partition = item->partition;
                if (item->partition >= o->n_partitions)
                        return item;
        }
        once_sort(o);
        return NULL;
}

static void once_ask_metadata(struct once *o, bool is_current) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        int r;

        o->layout = 0;
        m.topic = &o->topic;
        m.n_topic = 1;
        m.create = !o->needs_topic;
        m.current = o->is_current = is_current;
        r = call_start(&o->call,
                       o->roster,
                       is_current ? ROSTER_SHARD_METADATA : ROSTER_ANY,
                       FRAME_METADATA,
                       &m,
                       o->deadline_usec);
        if (r < 0)
                once_fail_locally(o, r);
}

/* Places the messages by @n_partitions and starts at the home. */
static void once_begin(struct once *o, uint32_t n_partitions) {
        const struct item *misplaced = NULL;

        o->n_partitions = n_partitions;
        if (n_partitions <= o->n_places)
                misplaced = once_place(o);
        if (n_partitions <= o->n_places && !misplaced)
                once_send(o, o->places[o->replaces ? o->sorted[0]->partition : 0].shard);
        else if (!o->is_current)
                once_ask_metadata(o, /* is_current= */ true);
        else if (misplaced)
                once_fail(o,
                          -ENXIO,
                          "topic \"%s\" has no partition %u",
                          o->topic,
                          misplaced->partition);
        else
                once_fail(o, -EAGAIN, "topic \"%s\" is gaining partitions; try again", o->topic);
}

static void once_on_metadata(struct once *o, const Drmq__Proto__MetadataResponse *m) {
        const Drmq__Proto__Topic *t = m->n_topic == 1 ? m->topic[0] : NULL;
        const uint32_t code = t && t->error ? t->error->code : DRMQ_ERROR_NONE;

        if (code != DRMQ_ERROR_NONE && (!o->is_current || roster_error_is_leadership(code))) {
                if (roster_error_is_leadership(code))
                        roster_on_refused(
                                o->roster, ROSTER_SHARD_METADATA, o->call.session, t->error);
                once_ask_metadata(o, /* is_current= */ true);
                return;
        }
        if (code != DRMQ_ERROR_NONE) {
                once_fail(o,
                          drmq_error_to_errno(code),
                          "topic \"%s\": %s",
                          o->topic,
                          t->error->text[0] ? t->error->text : drmq_error_text(code));
                return;
        }
        if (!t || t->n_partition == 0 || t->n_partition > UINT32_MAX / 2) {
                once_fail_locally(o, -EPROTO);
                return;
        }

        mem_free(o->places);
        o->places = new (struct place, t->n_partition);
        if (!o->places) {
                once_fail_locally(o, -ENOMEM);
                return;
        }
        o->n_places = (uint32_t) t->n_partition;
        for (uint32_t i = 0; i < o->n_places; i++)
                o->places[i] = (struct place){ t->partition[i]->id, t->partition[i]->shard };
        if (o->topics && t->layout != 0 && streq(t->name, o->topic))
                (void) topic_cache_put(o->topics, t); /* or the next send asks again */
        once_begin(o, o->n_places);
}

/* I3. Returns false if the metadata must be fetched. */
static bool once_take_cached(struct once *o) {
        const struct cached_topic *t = o->topics ? topic_cache_find(o->topics, o->topic) : nullptr;

        o->places = t && t->layout != 0 ? new0(struct place, t->n) : nullptr;
        if (!o->places)
                return false;
        for (const struct topic_place *p = t->places; p < t->places + t->n; p++) {
                if (p->number >= t->n)
                        return false;
                o->places[p->number] = (struct place){ p->id, p->shard };
        }
        o->n_places = (uint32_t) t->n;
        o->layout = t->layout;
        return true;
}

/* ---- One shard's part ---- */

/* Seals the open batch, whose last message is @last, and adds it to the request. */
static int
once_seal(struct once *o, struct builder *b, const struct item *last, struct byte_writer *body) {
        _cleanup_(slice_done) struct slice batch = {};
        struct produce_slice row;
        const int r = builder_seal(b, &SEAL_INIT, &batch);

        if (r < 0)
                return r;
        row = (struct produce_slice){
                .partition_id = le64_of(o->places[last->partition].id),
                .not_before_ms = le64_of((uint64_t) last->message.not_before_ms),
                .expires_at_ms = le64_of((uint64_t) last->message.expires_at_ms),
                .batch_bytes = le32_of((uint32_t) batch.size),
                .priority = last->message.priority,
        };
        byte_writer_bytes(&o->table, &row, sizeof(row));
        byte_writer_bytes(body, batch.data, batch.size);
        if (o->table.failed || body->failed)
                return -ENOMEM;
        return o->table.size > ONCE_BATCHES_MAX * sizeof(row) ? -EMSGSIZE : 0;
}

static int item_append(struct builder *b, const struct item *item) {
        const struct producer_message *m = &item->message;

        return builder_append(b,
                              m->key,
                              m->key_size,
                              m->value,
                              m->value_size,
                              m->headers,
                              m->n_headers,
                              m->timestamp_ms);
}

static bool items_share_batch(const struct item *a, const struct item *b) {
        /* The leader shortens the delay of a whole batch to a longest wait. */
        return a->partition == b->partition && a->max_wait_ms == 0 && b->max_wait_ms == 0 &&
               a->message.not_before_ms == b->message.not_before_ms &&
               a->message.expires_at_ms == b->message.expires_at_ms &&
               a->message.priority == b->message.priority;
}

/* Builds the table and the body for o->shard. */
static int once_pack(struct once *o) {
        _cleanup_(byte_writer_done) struct byte_writer body = { 0 };
        _cleanup_(builder_done) struct builder b;
        const struct item *last = NULL;
        struct buf *buf;
        int r = 0;

        builder_init(&b, o->replaces ? REPLACING_BATCH_BYTES : ONCE_BATCH_BYTES, BATCH_BYTES_MAX);
        byte_writer_done(&o->table);
        slice_done(&o->body);
        for (size_t i = 0; r >= 0 && i < o->n_sorted; i++) {
                const struct item *item = o->sorted[i];

                if (o->places[item->partition].shard != o->shard)
                        continue;
                r = last && !items_share_batch(last, item) ? -ENOBUFS : item_append(&b, item);
                if (last && (r == -ENOBUFS || r == -ERANGE)) {
                        r = once_seal(o, &b, last, &body);
                        if (r >= 0)
                                r = item_append(&b, item);
                }
                last = item;
        }
        if (r >= 0 && last)
                r = once_seal(o, &b, last, &body);
        if (r < 0 || !last)
                return r;

        buf = buf_new(body.size);
        if (!buf)
                return -ENOMEM;
        memcpy(buf->data, body.data, body.size);
        o->body = slice_of(buf, buf->data, body.size);
        buf_unref(buf);
        return 0;
}

static bool is_on_shard(const struct once *o, const struct item *item) {
        return o->places[item->partition].shard == o->shard;
}

/* Reduces o->sorted to the ids for o->shard, and writes them. Only the home gets ids that are not pinned. */
static void once_list_ids(struct once *o, struct byte_writer *w) {
        size_t n = 0;

        for (size_t i = 0; i < o->n_sorted; i++) {
                struct item *item = o->sorted[i];
                const struct listed_id id = { .fingerprint = item->fingerprint | item->partition,
                                              .has_message = is_on_shard(o, item),
                                              .length = (uint8_t) strlen(item->id),
                                              .text = item->id };

                if (item->is_pinned && !id.has_message)
                        continue;
                o->sorted[n++] = item;
                listed_id_write(w, &id);
        }
        o->n_sorted = n;
}

static void once_send(struct once *o, uint64_t shard) {
        _cleanup_(byte_writer_done) struct byte_writer ids = {};
        _cleanup_(mem_freep) uint64_t *tokens =
                o->has_tokens ? new(uint64_t, 2 * o->n_sorted) : NULL;
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        Drmq__Proto__ProduceKey key = DRMQ__PROTO__PRODUCE_KEY__INIT;
        int r;

        key.key = (ProtobufCBinaryData){ .data = (uint8_t *) o->key, .len = strlen(o->key) };
        key.topic_id = o->places[0].id;
        key.fingerprint = o->is_id ? (o->fingerprint & ~PARTITION_BITS) | o->items->partition
                                   : o->fingerprint;
        key.is_id = o->is_id;
        key.other_senders = o->other_senders ?: key.other_senders;
        key.max_age_ms = o->max_age_ms;
        key.takes_id = o->sorted[0]->is_free;
        key.until_finished = o->until_finished || key.takes_id;
        key.n_partitions = o->n_partitions;
        key.layout = o->layout;
        key.is_placed = shard != o->places[0].shard;
        m.atomic = true;
        m.once = &key;
        m.origin = &o->origin.offset;
        m.n_origin = o->origin.partition_id > 0;
        m.origin_partition_id = o->origin.partition_id;
        m.letter_partition_id = o->origin.letter_partition_id;
        o->shard = shard;
        if (o->is_id && o->n_items > 1) {
                once_list_ids(o, &ids);
                key.key = (ProtobufCBinaryData){};
                key.ids = (ProtobufCBinaryData){ .data = ids.data, .len = ids.size };
        }
        for (key.token = tokens; tokens && key.n_token < o->n_sorted; key.n_token++)
                tokens[key.n_token] = o->sorted[key.n_token]->token;
        key.max_wait_ms = tokens && o->replaces ? tokens + o->n_sorted : NULL;
        for (; key.max_wait_ms && key.n_max_wait_ms < o->n_sorted; key.n_max_wait_ms++)
                key.max_wait_ms[key.n_max_wait_ms] = o->sorted[key.n_max_wait_ms]->max_wait_ms;
        r = ids.failed || (o->has_tokens && !tokens) ? -ENOMEM : once_pack(o);
        o->call.sent_body = o->body;
        if (r >= 0)
                r = call_start_with(&o->call,
                                    o->roster,
                                    shard,
                                    FRAME_PRODUCE_ONCE,
                                    &m,
                                    (struct slice){ .data = o->table.data, .size = o->table.size },
                                    o->deadline_usec);
        if (r < 0)
                once_fail_locally(o, r);
}

/* Gives the messages of o->shard their offsets. Returns false if the response does not cover them. */
static bool once_take_offsets(struct once *o, const Drmq__Proto__ProduceOnceResponse *m) {
        const struct item *last = NULL;
        size_t k = 0;

        for (size_t i = 0; i < o->n_sorted; i++) {
                struct item *item = o->sorted[i];
                const struct place *p = o->places + item->partition;

                if (p->shard != o->shard)
                        continue;
                if (last && last->partition == item->partition)
                        item->offset = last->offset + 1;
                else if (k < MIN(m->n_partition_id, m->n_offset) && m->partition_id[k] == p->id)
                        item->offset = m->offset[k++];
                else
                        return false;
                last = item;
        }
        return true;
}

/* The shards other than the home follow in ascending order. Returns UINT64_MAX after the last. */
static uint64_t once_next_shard(const struct once *o) {
        const uint64_t home = o->places[0].shard;
        uint64_t next = UINT64_MAX;

        for (size_t i = 0; i < o->n_items; i++) {
                const uint64_t shard = o->places[o->items[i].partition].shard;

                if (shard != home && (o->shard == home || shard > o->shard))
                        next = MIN(next, shard);
        }
        return next;
}

static void once_on_produced(struct once *o, const Drmq__Proto__ProduceOnceResponse *m) {
        uint64_t next;

        if (m->n_partitions != o->n_partitions && m->n_partitions > 0 &&
            o->shard == o->places[0].shard) {
                once_begin(o, m->n_partitions); /* I2 */
                return;
        }
        if (m->n_partitions != o->n_partitions || !once_take_offsets(o, m)) {
                once_fail(o,
                          -EEXIST,
                          "the idempotency key has expired on only some shards of topic \"%s\"; "
                          "use a new key",
                          o->topic);
                return;
        }
        if (!m->is_duplicate && m->n_offset > 0)
                o->is_duplicate = false;

        next = once_next_shard(o);
        if (next == UINT64_MAX)
                o->result = 0;
        else
                once_send(o, next);
}

/* An id without an offset comes from the home, and names the partition of the first attempt. That attempt
 * may have ended before it reached the partition, so the message is sent there in any case. */
static bool once_take_known(struct once *o, const struct known_id *rows, size_t n) {
        for (size_t i = 0; i < n; i++) {
                const struct known_id *row = rows + i;
                struct item *item;

                if (le64_get(row->index) >= o->n_sorted)
                        return false;
                item = o->sorted[le64_get(row->index)];
                item->partition = (uint32_t) (le64_get(row->fingerprint) & PARTITION_BITS);
                item->stored_fingerprint = le64_get(row->fingerprint) & ~PARTITION_BITS;
                item->is_stored = item->is_duplicate = le64_get(row->end_offset) > 0;
                item->offset = le64_get(row->end_offset) - 1;
                if (item->is_pinned && !item->is_stored && !o->replaces)
                        return false;
                item->is_pinned = true;
        }
        return n > 0;
}

/* Marks the items whose ids the shard has reported as free, so that they are sent again, beginning
 * at their home shard. Returns false if the response is not valid. */
static bool once_take_free(struct once *o, const Drmq__Proto__ProduceOnceResponse *m) {
        for (size_t i = 0; i < m->n_free_id; i++) {
                struct item *item =
                        m->free_id[i] < o->n_sorted ? o->sorted[m->free_id[i]] : nullptr;

                if (!item || item->is_free || !o->has_tokens || o->until_finished)
                        return false;
                item->is_free = true;
                item->is_stored = item->is_duplicate = item->is_pinned = false;
                item->partition = item->own_partition;
        }
        return true;
}

/* Returns false if the response is not valid. */
static bool once_take_ids(struct once *o, const Drmq__Proto__ProduceOnceResponse *m) {
        const struct known_id only = { .fingerprint = le64_of(m->fingerprint),
                                       .end_offset =
                                               le64_of(m->n_offset > 0 ? m->offset[0] + 1 : 0) };

        if (m->is_duplicate && o->n_items == 1 && m->known_ids.len == 0)
                return once_take_known(o, &only, 1);
        if (m->is_duplicate)
                return once_take_known(
                        o, (const void *) m->known_ids.data, m->known_ids.len / sizeof(only));
        if (!once_take_offsets(o, m))
                return false;
        for (size_t i = 0; i < o->n_sorted; i++) {
                struct item *item = o->sorted[i];

                item->is_pinned = true;
                item->is_stored = is_on_shard(o, item);
                item->stored_fingerprint = item->fingerprint;
                o->is_duplicate &= !item->is_stored;
        }
        for (size_t i = 0; i < m->n_replaced_other_task; i++)
                if (m->replaced_other_task[i] < o->n_sorted)
                        o->sorted[m->replaced_other_task[i]]->replaced_other_task = true;
        return true;
}

static void once_on_id(struct once *o, const Drmq__Proto__ProduceOnceResponse *m) {
        uint32_t last = 0;
        bool needs_home = false;

        if (!once_take_ids(o, m) || !once_take_free(o, m)) {
                once_fail_locally(o, -EPROTO);
                return;
        }
        once_sort(o);
        for (size_t i = 0; i < o->n_sorted; i++) {
                needs_home |= !o->sorted[i]->is_pinned;
                last = MAX(last, o->sorted[i]->partition);
        }
        if (o->n_sorted == 0)
                o->result = 0;
        else if (last >= o->n_places)
                once_begin(o, last + 1); /* fetches newer metadata */
        else
                once_send(o, o->places[needs_home ? 0 : o->sorted[0]->partition].shard);
}

static void on_call_done(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct once *o = userdata;
        /* With a cached topic, two more errors can mean that the cache is outdated: NOT_PERMITTED,
         * because rights on a deleted partition cannot be checked, and MALFORMED, because a relay
         * cannot divide the request's ids among shards. */
        const bool is_outdated = c->code == DRMQ_ERROR_UNKNOWN_PARTITION ||
                                 (o->layout != 0 && (c->code == DRMQ_ERROR_NOT_PERMITTED ||
                                                     c->code == DRMQ_ERROR_MALFORMED));
        const bool may_have_replaced = o->layout != 0 && o->replaces && c->in_doubt;

        c->sent_body = (struct slice){};
        o->layout = 0;
        if (r < 0)
                once_forget_topic(o); /* I3 */
        if (r >= 0 && c->type == FRAME_METADATA)
                once_on_metadata(o, (const void *) answer);
        else if (r >= 0 && o->is_id)
                once_on_id(o, (const void *) answer);
        else if (r >= 0)
                once_on_produced(o, (const void *) answer);
        else if (is_outdated && may_have_replaced)
                once_send(o, o->shard); /* only this shard would know the token */
        else if (is_outdated && !o->is_current)
                once_ask_metadata(o, /* is_current= */ true);
        else if (c->code == DRMQ_ERROR_UNKNOWN_PARTITION)
                once_fail(o, -ENOENT, "topic \"%s\" was deleted", o->topic);
        else
                once_fail(o, r, "%s", text);
        if (o->result != -EINPROGRESS && o->on_done)
                o->on_done(o->userdata);
}

/* ---- Life cycle ---- */

uint64_t once_token(struct roster *c, const struct once_config *config, size_t i) {
        return config->tokens ? config->tokens[i] : io_random_u64(roster_io(c));
}

static void once_start(struct once *o, const struct once_config *config) {
        const size_t n_key = strlen(o->key);
        int r;

        if (n_key == 0 || n_key > PRODUCE_KEY_BYTES_MAX) {
                once_fail(o,
                          -EINVAL,
                          "%s must have 1 to %u bytes",
                          o->is_id ? "an id" : "an idempotency key",
                          PRODUCE_KEY_BYTES_MAX);
                return;
        }
        if (!topic_name_is_valid(o->topic)) {
                once_fail(o,
                          -EINVAL,
                          "\"%.249s\" is not a valid topic name: " TOPIC_NAME_RULE,
                          o->topic);
                return;
        }
        /* A leader cannot tell that a waiting job has expired, so it would go on rejecting the id. */
        for (size_t i = 0; o->until_finished && !o->replaces && i < config->n_messages; i++)
                if (config->messages[i].expires_at_ms > 0) {
                        once_fail(
                                o,
                                -EINVAL,
                                "a job whose id lasts until it has finished cannot have a time to live");
                        return;
                }
        r = once_copy(o, config->messages, config->ids, config->n_messages);
        for (size_t i = 0; o->has_tokens && i < o->n_items; i++)
                o->items[i].token = once_token(o->roster, config, i);
        for (size_t i = 0; config->max_waits_ms && i < o->n_items; i++)
                o->items[i].max_wait_ms = config->max_waits_ms[i];
        if (r < 0)
                once_fail_locally(o, r);
        else if (once_take_cached(o))
                once_begin(o, o->n_places);
        else
                once_ask_metadata(o, /* is_current= */ false);
}

int once_new(struct roster *c, const struct once_config *config, struct once **ret) {
        struct once *o = new0(struct once, 1);

        assert(config->n_messages > 0);

        if (!o)
                return -ENOMEM;
        o->roster = c;
        o->topics = config->topics;
        o->deadline_usec = config->deadline_usec;
        o->partitioner = config->partitioner;
        o->is_id = config->is_id;
        o->ignores_keys = config->ignores_keys;
        o->needs_topic = config->needs_topic;
        o->max_age_ms = config->max_age_ms;
        o->until_finished = config->until_finished;
        o->has_tokens = config->until_finished || config->takes_free_ids;
        o->replaces = config->max_waits_ms;
        o->origin = config->origin;
        o->on_done = config->on_done;
        o->userdata = config->userdata;
        o->is_duplicate = true;
        o->result = -EINPROGRESS;
        call_init(&o->call, on_call_done, o);
        o->topic = mem_strdup(config->messages[0].topic);
        o->key = mem_strdup(config->key);
        o->other_senders = config->other_senders ? mem_strdup(config->other_senders) : NULL;
        if (!o->topic || !o->key || (config->other_senders && !o->other_senders)) {
                once_free(o);
                return -ENOMEM;
        }
        once_start(o, config);
        *ret = o;
        return 0;
}

struct once *once_free(struct once *o) {
        if (!o)
                return NULL;

        call_done(&o->call);
        byte_writer_done(&o->table);
        slice_done(&o->body);
        mem_free(o->other_senders);
        mem_free(o->places);
        mem_free(o->headers);
        mem_free(o->bytes);
        mem_free(o->sorted);
        mem_free(o->items);
        mem_free(o->key);
        mem_free(o->topic);
        return mem_free(o);
}

int once_result(const struct once *o) {
        return o->result;
}

const char *once_error(const struct once *o) {
        return o->text;
}

bool once_is_duplicate(const struct once *o) {
        return o->is_duplicate;
}

bool once_id_outcome(const struct once *o, size_t i, struct id_outcome *ret) {
        const struct item *item = i < o->n_items ? o->items[i].original ?: o->items + i : NULL;

        if (!item || !item->is_stored)
                return false;
        *ret = (struct id_outcome){
                .offset = item->offset,
                .partition = item->partition,
                .is_duplicate = item->is_duplicate || o->items[i].original,
                .is_different = item->stored_fingerprint != o->items[i].fingerprint,
                .replaced_other_task = item->replaced_other_task,
        };
        return true;
}

void once_position(const struct once *o, size_t i, uint32_t *ret_partition, uint64_t *ret_offset) {
        assert(o->result == 0 && i < o->n_items);

        *ret_partition = o->items[i].partition;
        *ret_offset = o->items[i].offset;
}
