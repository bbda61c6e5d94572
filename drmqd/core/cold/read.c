/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/read.h"

#include "base/bug.h"
#include "drmqd/core/cold/sample.h"

/* Bounds the time that one read takes on the event loop. */
#define READ_BYTES_MAX ((size_t) 4 << 20)
#define WAIT_USEC (5 * USEC_PER_SEC)

static int read_extent(struct broker *b,
                       const struct shard *s,
                       const struct cold_extent *e,
                       const struct store_query *q,
                       struct read_result *result) {
        const struct cold_object *o = e->object;
        const struct pack_extent extent = cold_extent_to_pack(e);
        const uint64_t rows_pos = o->info.data_bytes;
        char key[COLD_KEY_MAX];
        struct pack pack = { .info = o->info, .path = key, .data_path = key };
        struct cold_file file = {
                .cache = b->cold_cache,
                .id = o->name.id,
                .key = cold_object_key(key, &o->name, s->number),
                .whole = { { 0, rows_pos },
                           { rows_pos, rows_pos + (uint64_t) o->info.n_rows * PACK_ROW_BYTES } },
                .own = { { e->pos, (uint64_t) e->pos + e->n_bytes },
                         { rows_pos + (uint64_t) e->first_row * PACK_ROW_BYTES,
                           rows_pos + ((uint64_t) e->first_row + e->n_rows) * PACK_ROW_BYTES } },
        };
        int r;

        r = store_read_object(cold_file_io(&file), &pack, &extent, o->is_lost, q, result);
        result->bad_pack = NULL; /* no replica can repair it */
        result->next_good_offset = MIN(result->next_good_offset, e->next_offset);
        if (r != -EILSEQ && (r != IO_BUCKET_FAILED || file.cause == IO_BUCKET_OK))
                return r;

        if (BUG(OUTAGE_AS_GAP))
                return store_read_object(NULL, NULL, NULL, /* may_lose= */ false, q, result);
        if (o->is_lost) { /* I2 */
                result->next_good_offset = q->limit_offset;
                return q->what == PACK_KEY_OFFSET ? -EBADMSG : 0;
        }
        if (r == -EILSEQ || file.cause == IO_BUCKET_NO_KEY || file.cause == IO_BUCKET_WRONG_SIZE)
                cold_sampler_report(b->cold_sampler, s, e, q, file.cause == IO_BUCKET_NO_KEY);
        return IO_BUCKET_FAILED;
}

int cold_read_extent(struct broker *b,
                     const struct shard *s,
                     const struct cold_extent *e,
                     const struct store_query *q,
                     struct read_result *result) {
        struct store_query part = *q;

        part.limit_offset = MIN(q->limit_offset, e->next_offset);
        part.max_bytes = MIN(q->max_bytes, READ_BYTES_MAX);
        return read_extent(b, s, e, &part, result);
}

int cold_read(struct broker *b,
              const struct shard *s,
              const struct store_query *q,
              struct read_result *result) {
        const struct partition *p = state_partition(s->state, q->partition_id);
        const uint64_t evicted_offset =
                store_evicted_offset(shard_log_store(s->log), q->partition_id);
        const struct cold_extent *e;
        struct store_query part = *q;

        /* I3. An installed store can be ahead of the state. */
        if (!p || p->cold.cold_offset < evicted_offset)
                return -EREMOTE;
        part.limit_offset = MIN(q->limit_offset, evicted_offset);

        if (q->what == PACK_KEY_OFFSET) {
                e = cold_find(p, q->key, q->what, q->key);
                if (e && e->first_offset <= q->key)
                        return cold_read_extent(b, s, e, &part, result);

                part.limit_offset = MIN(part.limit_offset, e ? e->first_offset : UINT64_MAX);
                return store_read_object(NULL, NULL, NULL, /* may_lose= */ false, &part, result);
        }

        for (uint64_t offset = p->first_offset; offset < part.limit_offset;
             offset = e->next_offset) {
                int r;

                e = cold_find(p, offset, q->what, q->key);
                if (!e || e->first_offset >= part.limit_offset)
                        break;
                r = cold_read_extent(b, s, e, &part, result);
                if (r != 0)
                        return r;
        }
        return 0;
}

struct filling {
        struct broker *broker;
        const struct shard *shard;
};

static int fill(void *userdata, const struct store_query *q, struct read_result *result) {
        const struct filling *f = userdata;

        return cold_read(f->broker, f->shard, q, result);
}

int cold_fill(struct broker *b, const struct shard *s, struct log_read *read) {
        return log_read_fill(read, fill, &(struct filling){ b, s });
}

bool cold_await(struct broker *b,
                struct cold_waiter *w,
                int r,
                void (*on_wake)(struct cold_waiter *w)) {
        const usec_t now = io_now(b->io);

        if (w->due_usec == 0)
                w->due_usec = usec_add(now, WAIT_USEC);
        if (r != -EREMOTE || now >= w->due_usec || b->stage != BROKER_SERVING) {
                w->due_usec = 0;
                return false;
        }

        cold_cache_wait(b->cold_cache, w, on_wake);
        return true;
}
