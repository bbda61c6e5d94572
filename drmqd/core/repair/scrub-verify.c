/* SPDX-License-Identifier: Apache-2.0 */
/* Checks all files of one replica for the shard's leader, which is about to drop another replica. */
#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub-internal.h"

/* A verification that no leader has asked about for this long is abandoned. A new leader is elected sooner. */
#define ABANDONED_USEC USEC_PER_MINUTE

struct verification {
        struct list link;
        uint64_t members_index;
        struct probe probe;
        struct io_timer timer;
        struct scrub_place place;
        bool has_read_all;
        uint64_t n_steps;
        usec_t asked_usec;
};

static void verification_free(struct verification *v) {
        probe_end(&v->probe);
        io_timer_cancel(v->probe.scrubber->broker->io, &v->timer);
        list_remove(&v->link);
        mem_free(v);
}

void scrubber_end_verification(struct scrubber *x, const struct shard *s) {
        LIST_FOREACH(&x->verifications, v, struct verification, link)
                if (!s || v->place.shard == s->number)
                        verification_free(v);
}

/* If the timer cannot be set, the verification ends, and the leader's next request starts another. */
static void wake(struct verification *v, usec_t usec) {
        if (io_timer_set(v->probe.scrubber->broker->io, &v->timer, usec) < 0)
                verification_free(v);
}

static void on_step(struct probe *p, int r, uint64_t n_bytes) {
        struct verification *v = CONTAINER_OF(p, struct verification, probe);
        const struct file_report *report = file_check_report(p->check);
        struct scrubber *x = p->scrubber;
        const usec_t now = io_now(x->broker->io);

        if (r == 0 && !scrub_note_result(x, &v->place, report))
                r = -ENOMEM;
        if (r == 0)
                scrub_place_advance(&v->place, report);
        if (r < 0 && r != -ESTALE)
                scrub_note_failure(x, report, r);
        if (r <= 0)
                probe_end(p);
        if (r < 0) { /* a file that could not be checked is tried again */
                wake(v, usec_add(now, r == -ESTALE ? SCRUB_POLL_USEC : 100 * SCRUB_POLL_USEC));
                return;
        }

        /* All verifications of the node share the rate. */
        v->n_steps++;
        x->verify_usec = MAX(x->verify_usec, usec_sub(now, USEC_PER_SEC));
        if (x->verify_bytes_per_second > 0)
                x->verify_usec += n_bytes * USEC_PER_SEC / x->verify_bytes_per_second;
        wake(v, x->verify_usec);
}

/* Return: as probe_begin(); 0 if no file is left. */
static int begin_file(struct verification *v, struct shard *s) {
        for (;;) {
                const int r =
                        v->place.first_index > v->place.last_index
                                ? 0
                                : probe_begin(&v->probe, s, &v->place, /* uses_cache= */ false);

                if (r != 0 || !scrub_place_skip(&v->place))
                        return r;
        }
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct verification *v = userdata;
        struct broker *b = v->probe.scrubber->broker;
        const usec_t now = io_now(b->io), end_usec = usec_add(v->asked_usec, ABANDONED_USEC);
        int r = 0;

        if (b->stage != BROKER_SERVING || now >= end_usec) {
                verification_free(v);
                return;
        }
        if (v->probe.check) {
                file_check_submit(v->probe.check, &v->probe.job);
                return;
        }

        if (!v->has_read_all)
                r = begin_file(v, broker_find_shard(b, v->place.shard));
        v->has_read_all = r == 0;
        if (r <= 0)
                wake(v, r < 0 ? usec_add(now, SCRUB_POLL_USEC) : end_usec);
}

/* Returns NULL if there is no memory. */
static struct verification *
verification_get(struct scrubber *x, const struct shard *s, uint64_t members_index) {
        struct verification *added;

        LIST_FOREACH(&x->verifications, v, struct verification, link)
                if (v->place.shard == s->number && v->members_index == members_index)
                        return v;
        scrubber_end_verification(x, s);

        added = new (struct verification, 1);
        if (!added)
                return NULL;
        /* Later entries are not copied from another disk, but arrive with their checksums. */
        *added = (struct verification){
                .members_index = members_index,
                .probe = { .scrubber = x, .on_step = on_step },
                .timer = { .on_timer = on_timer, .userdata = added },
                .place = { .shard = s->number,
                           .kind = FILE_HARDSTATE,
                           .last_index = shard_log_written_index(s->log) },
        };
        if (io_timer_set(x->broker->io, &added->timer, io_now(x->broker->io)) < 0)
                return mem_free(added);
        list_append(&x->verifications, &added->link);

        /* A replica that was down during the last attempt may be back. */
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->place.shard == s->number)
                        f->is_exhausted = false;
        return added;
}

bool scrubber_has_unrepairable(const struct scrubber *x, uint64_t shard) {
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->place.shard == shard && f->is_exhausted)
                        return true;
        return false;
}

struct verify_status scrubber_verify(struct scrubber *x, struct shard *s, uint64_t members_index) {
        struct verification *v = verification_get(x, s, members_index);
        bool is_done;

        if (!v)
                return (struct verify_status){ .state = VERIFY_RUNNING };

        v->asked_usec = io_now(x->broker->io);
        is_done = v->has_read_all;
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->place.shard == s->number && !f->is_exhausted) {
                        scrub_hasten(x, f);
                        is_done = false;
                }
        return (struct verify_status){
                .state = !is_done                                  ? VERIFY_RUNNING
                         : scrubber_has_unrepairable(x, s->number) ? VERIFY_UNREPAIRABLE
                                                                   : VERIFY_INTACT,
                .progress = v->n_steps + x->stats.n_repaired,
        };
}

void handle_verify(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__VerifyRequest *q = NULL;
        Drmq__Proto__VerifyResponse m = DRMQ__PROTO__VERIFY_RESPONSE__INIT;
        struct verify_status status;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__verify_request__descriptor, (void **) &q))
                return;
        s = r->broker->stage == BROKER_SERVING ? broker_find_shard(r->broker, q->shard) : NULL;
        if (!s || !s->raft || s->incarnation != q->incarnation) {
                request_fail(r, DRMQ_ERROR_BUSY, "This node cannot verify the replica now");
                return;
        }

        status = scrubber_verify(r->broker->scrubber, s, q->members_index);
        m.state = status.state;
        m.progress = status.progress;
        request_answer(r, &m, NULL, 0, NULL, 0);
}
