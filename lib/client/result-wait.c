/* SPDX-License-Identifier: Apache-2.0 */
#include "client/result-wait.h"

#include <stdio.h>

#include "base/alloc.h"

/* The pause is an eighth of the time so far, within these bounds. */
#define PAUSE_MIN_USEC (2 * USEC_PER_MSEC)
#define PAUSE_MAX_USEC (500 * USEC_PER_MSEC)

static void fail(struct result_wait *w, int error, const char *text) {
        w->result = error;
        (void) snprintf(w->text, sizeof(w->text), "%s", text);
}

static usec_t deadline(const struct result_wait *w) {
        return usec_add(io_now(roster_io(w->roster)), w->timeout_usec);
}

static void request_result(_unused_ struct io_timer *t, void *userdata) {
        Drmq__Proto__ResultGetRequest q = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        struct result_wait *w = userdata;

        q.partition_id = w->partition_id;
        q.offset = w->offset;
        q.knows_too_large = true;
        if (call_start(&w->call, w->roster, w->shard, FRAME_RESULT_GET, &q, deadline(w)) < 0)
                fail(w, -ENOMEM, "out of memory");
}

static void on_metadata(struct result_wait *w, const Drmq__Proto__MetadataResponse *m) {
        const Drmq__Proto__Topic *t = m->n_topic == 1 ? m->topic[0] : NULL;

        if (t && t->error && t->error->code != DRMQ_ERROR_NONE)
                fail(w,
                     drmq_error_to_errno(t->error->code),
                     t->error->text[0] ? t->error->text : drmq_error_text(t->error->code));
        else if (t && w->partition >= t->n_partition)
                fail(w, -ENXIO, "the topic has no such partition");
        else if (!t || t->partition[w->partition]->shard >= ROSTER_SHARDS_MAX)
                fail(w, -EPROTO, "invalid response from the node");
        else {
                w->shard = t->partition[w->partition]->shard;
                w->partition_id = t->partition[w->partition]->id;
                request_result(&w->timer, w);
        }
}

static void on_result(struct result_wait *w, const Drmq__Proto__ResultGetResponse *m) {
        struct io *io = roster_io(w->roster);
        const usec_t so_far = usec_sub(io_now(io), w->begin_usec);
        const usec_t pause = MIN(PAUSE_MIN_USEC + so_far / 8, PAUSE_MAX_USEC);

        /* The leader forgets the earlier positions of a job that is replaced very often. */
        w->offset = MAX(w->offset, m->offset);
        if ((unsigned) m->state > DRMQ__PROTO__RESULT_STATE__RESULT_GONE)
                fail(w, -EPROTO, "invalid response from the node");
        else if (m->state != DRMQ__PROTO__RESULT_STATE__RESULT_PENDING || so_far >= w->wait_usec) {
                w->result = (int) m->state;
                w->is_too_large = m->is_too_large;
                w->exit_status = m->exit_status;
                w->attempt = m->attempt;
                w->n_snoozes = m->n_snoozes;
                w->status = mem_strdup(m->status);
                w->last_error = mem_strdup(m->last_error);
                w->value = slice_ref(w->call.body);
        } else if (io_timer_set(io, &w->timer, w->begin_usec + MIN(so_far + pause, w->wait_usec)) <
                   0)
                fail(w, -ENOMEM, "out of memory");
}

static void
on_done(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        if (r < 0)
                fail(userdata, r, text);
        else if (c->type == FRAME_METADATA)
                on_metadata(userdata, (const void *) answer);
        else
                on_result(userdata, (const void *) answer);
}

int result_wait_start(struct result_wait *w) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;

        w->result = -EINPROGRESS;
        w->begin_usec = io_now(roster_io(w->roster));
        w->timer = (struct io_timer){ .on_timer = request_result, .userdata = w };
        call_init(&w->call, on_done, w);
        if (!w->topic)
                return -ENOMEM;
        q.topic = &w->topic;
        q.n_topic = 1;
        q.current = true;
        return call_start(&w->call, w->roster, ROSTER_ANY, FRAME_METADATA, &q, deadline(w));
}

struct result_wait *result_wait_free(struct result_wait *w) {
        if (!w)
                return NULL;
        io_timer_cancel(roster_io(w->roster), &w->timer);
        call_done(&w->call);
        slice_done(&w->value);
        mem_free(w->topic);
        mem_free(w->status);
        mem_free(w->last_error);
        return mem_free(w);
}
