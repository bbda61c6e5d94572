/* SPDX-License-Identifier: Apache-2.0 */
#include "log/read/result.h"

#include "base/alloc.h"
#include "batch/batch.h"

/* The buffers for copies grow with the result. */
#define COPIES_BYTES_MIN ((size_t) 4 << 10)
#define COPIES_BYTES_MAX ((size_t) 256 << 10)

static const struct batch_header *header_of(const struct log_read_slice *s) {
        return (const struct batch_header *) s->batch.data;
}

static uint32_t n_messages_of(const struct batch_header *h) {
        return be16_get(h->attributes) & BATCH_CONTROL ? 0 : be32_get(h->n_records);
}

static bool is_plain(const struct log_read_slice *s) {
        return s->expires_at_ms == 0 && n_messages_of(header_of(s)) > 0 &&
               !(be16_get(header_of(s)->attributes) & BATCH_TRANSACTIONAL);
}

static void describe(struct log_read_slice *s) {
        s->n_messages = n_messages_of(header_of(s));
        s->is_plain = is_plain(s);
}

/* Called when the read leaves a window. Its batches keep sharing it if they fill at least half of
 * it, and are otherwise copied out. Return: 0; -ENOMEM. */
static int settle(struct read_result *result, bool is_last) {
        const size_t window_bytes = result->slices[result->n_settled].batch.buf->capacity;
        size_t n_bytes = 0;

        for (size_t i = result->n_settled; i < result->n_slices; i++)
                n_bytes += result->slices[i].batch.size;
        if (n_bytes >= window_bytes / 2) {
                result->n_held_bytes += window_bytes;
                result->n_settled = result->n_slices;
                return 0;
        }

        if (!result->copies || n_bytes > result->copies->capacity - result->n_copied_bytes) {
                const size_t n = MIN(MAX(result->n_bytes, COPIES_BYTES_MIN), COPIES_BYTES_MAX);

                buf_unref(result->copies);
                result->copies = buf_new(is_last || n_bytes > n / 4 ? n_bytes : n);
                if (!result->copies)
                        return -ENOMEM;
                result->n_copied_bytes = 0;
                result->n_held_bytes += result->copies->capacity;
        }
        for (; result->n_settled < result->n_slices; result->n_settled++) {
                struct slice *s = &result->slices[result->n_settled].batch;
                uint8_t *to = result->copies->data + result->n_copied_bytes;
                const size_t n = s->size;

                memcpy(to, s->data, n);
                slice_done(s);
                *s = slice_of(result->copies, to, n);
                result->n_copied_bytes += n;
        }
        return 0;
}

/* S1, S2 */
static bool continues_run(const struct read_result *result,
                          const struct log_read_slice *run,
                          const struct log_read_slice *s) {
        return result->n_bytes + s->batch.size <= result->run_limit_bytes &&
               run->batch.size + s->batch.size <= result->run_limit_bytes / 2 &&
               run->batch.data + run->batch.size == s->batch.data && run->is_plain && is_plain(s) &&
               be32_get(header_of(run)->leader_epoch) == be32_get(header_of(s)->leader_epoch);
}

int read_result_add(struct read_result *result, const struct log_read_slice *slice) {
        struct log_read_slice *last =
                result->n_slices > result->n_settled ? result->slices + result->n_slices - 1 : NULL;
        const struct batch_header *h = header_of(slice);

        if (last && last->batch.buf == slice->batch.buf && continues_run(result, last, slice)) {
                last->batch.size += slice->batch.size;
                last->n_messages += n_messages_of(h);
        } else {
                if (last && last->batch.buf != slice->batch.buf &&
                    settle(result, /* is_last= */ false) < 0)
                        return -ENOMEM;
                if (result->n_slices == result->n_slices_allocated &&
                    !grow(result->slices, result->n_slices_allocated, result->n_slices + 1))
                        return -ENOMEM;
                assert(result->slices);
                last = result->slices + result->n_slices++;
                *last = *slice;
                last->batch = slice_ref(slice->batch);
                describe(last);
        }
        result->n_bytes += slice->batch.size;
        result->next_offset = slice->base_offset + be32_get(h->last_offset_delta) + 1;
        return 0;
}

int read_result_finish(struct read_result *result) {
        if (result->n_slices > result->n_settled && settle(result, /* is_last= */ true) < 0)
                return -ENOMEM;
        return result->n_slices > 0;
}

void read_result_replace(struct read_result *result, size_t i, struct slice batch) {
        struct log_read_slice *s = result->slices + i;

        slice_done(&s->batch);
        s->batch = batch;
        describe(s);
        result->n_held_bytes += batch.size;
}

void read_result_done(struct read_result *result) {
        for (size_t i = 0; i < result->n_slices; i++)
                slice_done(&result->slices[i].batch);
        mem_free(result->slices);
        buf_unref(result->copies);
        *result = (struct read_result){ .run_limit_bytes = result->run_limit_bytes };
}
