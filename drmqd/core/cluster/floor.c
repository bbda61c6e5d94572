/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/floor.h"

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/conn/forgers.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/level.h"

#define RETRY_USEC USEC_PER_SEC

struct floor {
        struct broker *broker;
        struct waiter waiter;
        struct io_timer retry; /* set while it proposes, and after a failure */
        bool is_proposing;
        bool has_failed;  /* the proposal has failed, or waits for disk space */
        bool has_waiting; /* a shard is kept from writing or campaigning */
        bool has_news;    /* such a shard should call floor_admits() again */
};

static void retry_later(struct floor *f) {
        struct io *io = f->broker->io;

        if (io_timer_set(io, &f->retry, usec_add(io_now(io), RETRY_USEC)) < 0)
                broker_fail(f->broker, -ENOMEM, "cannot raise the feature level");
}

static void on_logged(struct waiter *w, int error) {
        struct floor *f = CONTAINER_OF(w, struct floor, waiter);
        const struct broker *b = f->broker;

        io_timer_cancel(b->io, &f->retry);
        f->is_proposing = false;
        f->has_news = true;
        if (error >= 0)
                trace(b->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_FEATURE_LEVEL,
                      /* fields= */ NULL,
                      "The cluster now uses feature level %u, the lowest that version %s serves",
                      FEATURE_LEVEL_FLOOR,
                      b->version);
        if (error >= 0 || error == -ESTALE || error == -ECANCELED)
                return;

        f->has_failed = true;
        retry_later(f);
}

static void propose(struct floor *f, struct shard *s) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        struct byte_writer w;

        if (!p) {
                on_logged(&f->waiter, -ENOMEM);
                return;
        }
        byte_writer_init(&w, 0);
        cluster_write_feature_level(&w, FEATURE_LEVEL_FLOOR);
        if (proposal_take_body(p, &w) < 0) {
                on_logged(&f->waiter, -ENOMEM);
                return;
        }
        if (!f->has_failed)
                forger_warn(f->broker);
        f->is_proposing = true;
        retry_later(f);
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &f->waiter, on_logged);
}

bool floor_admits(struct floor *f, struct shard *s) {
        if (broker_has_floor(f->broker))
                return true;

        f->has_waiting = true;
        if (s->number == SHARD_METADATA && !s->is_stopping && !f->is_proposing &&
            !heap_node_is_linked(&f->retry.node))
                propose(f, s); /* F1 */
        return false;          /* F2 */
}

bool floor_is_imminent(const struct floor *f) {
        return !broker_has_floor(f->broker) && shard_is_alone(broker_metadata(f->broker)) &&
               !f->has_failed;
}

/* F5. If @bars, keeps this node from campaigning in the data shards that have other replicas. */
static void bar_elections(struct floor *f, bool bars) {
        const struct broker *b = f->broker;

        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                if (s->raft && s->number != SHARD_METADATA)
                        raft_set_barred(s->raft, bars && !shard_is_alone(s));
        }
        f->has_waiting = f->has_waiting || bars;
}

void floor_settle(struct floor *f) {
        const struct broker *b = f->broker;
        const bool awaits = broker_awaits_floor(b);

        if (awaits || f->has_waiting)
                bar_elections(f, awaits);
        if (!f->has_waiting || !(f->has_news || broker_has_floor(b)))
                return;

        f->has_waiting = awaits;
        f->has_news = false;
        for (size_t i = 0; i < b->n_shards; i++)
                shard_resume(b->shards[i]);
}

static void on_retry(_unused_ struct io_timer *t, void *userdata) {
        struct floor *f = userdata;

        if (f->is_proposing) {
                f->has_failed |= shard_log_is_below_reserve(broker_metadata(f->broker)->log);
                retry_later(f);
        }
        f->has_news = true;
        broker_settle(f->broker);
}

int floor_new(struct broker *b, struct floor **ret) {
        struct floor *f = new0(struct floor, 1);

        if (!f)
                return -ENOMEM;
        f->broker = b;
        f->retry = (struct io_timer){ .on_timer = on_retry, .userdata = f };
        *ret = f;
        return 0;
}

struct floor *floor_free(struct floor *f) {
        if (f)
                io_timer_cancel(f->broker->io, &f->retry);
        return mem_free(f);
}
