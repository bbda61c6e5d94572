/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-open.h"

#include "base/alloc.h"
#include "drmqd/core/node/hooks.h"

/* One job may decompress this many bytes, plus a multiple of the request's size. */
#define UNPACKED_BYTES_BASE ((size_t) 256 << 20)
#define UNPACKED_RATIO 64u

struct opening {
        struct list link; /* broker.openings */
        struct io_job job;
        struct request *request;
        void (*handler)(struct request *r);
        int64_t now_ms;
};

/* Finds the next compressed batch from row *@i on. *@position: where that row's batch is if the
 * batches are adjacent. The handler reports what is wrong with a row or a header. */
static bool
find_next(const struct request *r, size_t *i, size_t *position, struct batch_view *ret) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const struct slice *body = &r->frame.body;

        for (; *i < r->frame.table.size / sizeof(rows[0]); (*i)++) {
                const size_t at = r->batch_offsets ? r->batch_offsets[*i] : *position;
                const size_t n_bytes = le32_get(rows[*i].batch_bytes);

                if (at > body->size || n_bytes > body->size - at)
                        return false;
                *position = at + n_bytes;
                if (n_bytes < BATCH_HEADER_BYTES)
                        continue;
                ret->attributes =
                        be16_load(body->data + at + offsetof(struct batch_header, attributes));
                if (batch_codec(ret) != CODEC_NONE &&
                    batch_view_init(body->data + at, n_bytes, ret) == 0)
                        return true;
        }
        return false;
}

static struct record_rules rules_of(const struct request *r, size_t i, const struct batch_view *v) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;

        return record_rules_of(topic_policy_of(r->broker, le64_get(rows[i].partition_id)), v);
}

static bool must_open(const struct request *r, size_t i, const struct batch_view *v) {
        const struct record_rules rules = rules_of(r, i, v);

        return r->broker->verify_compressed || batch_lacks_max_timestamp(v) ||
               !record_rules_are_empty(&rules);
}

static int opening_run(struct io_job *job) {
        const struct opening *o = CONTAINER_OF(job, struct opening, job);
        struct request *r = o->request;
        size_t left_bytes = UNPACKED_BYTES_BASE + UNPACKED_RATIO * r->frame.body.size;
        struct batch_view v;

        for (size_t i = 0, position = 0; find_next(r, &i, &position, &v); i++) {
                struct opened_batch *b = r->opened + i;
                struct batch_contents contents = { .n_bytes = BATCH_UNPACKED_BYTES_MAX };
                struct record_rules rules;

                if (!b->is_opened)
                        continue;
                b->result = left_bytes == 0 ? -EAGAIN
                                            : batch_verify_produced(&v, BATCH_ALLOW_TRANSACTIONAL);
                if (b->result < 0)
                        continue;
                b->result = batch_inspect_records(&v, &contents);
                rules = b->rules;
                rules.needs_key &= contents.lacks_key; /* saves most batches a second pass */
                if (b->result >= 0)
                        b->verdict = record_rules_check(
                                &rules, &v, o->now_ms, (uint32_t) i, &r->bad_records);
                left_bytes -= MIN(left_bytes, contents.n_bytes);
        }
        return 0;
}

static void opening_done(struct io_job *job, int result) {
        struct opening *o = CONTAINER_OF(job, struct opening, job);
        struct broker *b = o->request->broker;

        (void) result;
        list_remove(&o->link);
        o->handler(o->request);
        mem_free(o);
        broker_settle(b);
}

bool produce_awaits_opening(struct request *r, void (*handler)(struct request *r)) {
        size_t i = 0, position = 0;
        struct batch_view v;
        struct opening *o;

        if (r->opened)
                return false;
        for (;; i++) {
                if (!find_next(r, &i, &position, &v))
                        return false;
                if (must_open(r, i, &v))
                        break;
        }

        request_put_off(r);
        r->opened = new0(struct opened_batch, r->frame.table.size / sizeof(struct produce_slice));
        o = r->opened ? new (struct opening, 1) : NULL;
        if (!o) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        *o = (struct opening){
                .job = { .run = opening_run, .done = opening_done },
                .request = r,
                .handler = handler,
                .now_ms = clock_now_ms(&r->broker->clock),
        };
        for (i = position = 0; find_next(r, &i, &position, &v); i++)
                r->opened[i] = (struct opened_batch){ .is_opened = must_open(r, i, &v),
                                                      .rules = rules_of(r, i, &v) };
        list_append(&r->broker->openings, &o->link);
        io_submit(r->broker->io, IO_LANE_READ, &o->job);
        return true;
}

void produce_openings_free(struct broker *b) {
        LIST_FOREACH(&b->openings, o, struct opening, link) {
                io_cancel(b->io, &o->job);
                request_drop(o->request);
                mem_free(o);
        }
}
