/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-open.h"

#include "base/alloc.h"
#include "drmqd/core/node/hooks.h"

struct opening {
        struct list link; /* broker.openings */
        struct io_job job;
        struct request *request;
        void (*handler)(struct request *r);
        bool opens_all;
};

/* Finds the next batch from row *@i on that has to be opened. *@position: where that row's batch is
 * if the batches are adjacent. The handler reports what is wrong with a row or a header. */
static bool find_next(const struct request *r,
                      bool opens_all,
                      size_t *i,
                      size_t *position,
                      struct batch_view *ret) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const struct slice *body = &r->frame.body;

        for (; *i < r->frame.table.size / sizeof(rows[0]); (*i)++) {
                const size_t at = r->batch_offsets ? r->batch_offsets[*i] : *position;
                const size_t n_bytes = le32_get(rows[*i].batch_bytes);

                if (at > body->size || n_bytes > body->size - at)
                        return false;
                *position = at + n_bytes;
                if (batch_view_init(body->data + at, n_bytes, ret) == 0 &&
                    batch_codec(ret) != CODEC_NONE && (opens_all || batch_lacks_max_timestamp(ret)))
                        return true;
        }
        return false;
}

static int opening_run(struct io_job *job) {
        const struct opening *o = CONTAINER_OF(job, struct opening, job);
        struct batch_view v;

        for (size_t i = 0, position = 0; find_next(o->request, o->opens_all, &i, &position, &v);
             i++)
                o->request->batch_results[i] =
                        batch_verify_produced(&v, /* flags= */ 0) ?: batch_verify_records(&v);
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
        const bool opens_all = r->broker->verify_compressed;
        size_t i = 0, position = 0;
        struct batch_view v;
        struct opening *o;

        if (r->batch_results || !find_next(r, opens_all, &i, &position, &v))
                return false;

        request_put_off(r);
        r->batch_results = new0(int, r->frame.table.size / sizeof(struct produce_slice));
        o = r->batch_results ? new (struct opening, 1) : NULL;
        if (!o) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        *o = (struct opening){
                .job = { .run = opening_run, .done = opening_done },
                .request = r,
                .handler = handler,
                .opens_all = opens_all,
        };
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
