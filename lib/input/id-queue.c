/* SPDX-License-Identifier: Apache-2.0 */

#include "input/id-queue.h"

#include "base/alloc.h"

#define ID_QUEUE_MAX 4096u
/* Limits the requests in flight, because each topic has its own. */
#define ID_QUEUE_SWITCHES 256u
#define ID_QUEUE_BYTES ((size_t) 8 << 20)

struct id_flight {
        drmq_operation *operation;
        struct id_flight *next;
        size_t n_bytes, n_id, n_topic;
        uint64_t tag;
        bool is_switch;
        char names[]; /* the id and the topic, each with a NUL */
};

static void drop_oldest(struct id_queue *q) {
        struct id_flight *f = q->oldest;

        q->oldest = f->next;
        q->n_switches -= f->is_switch;
        q->n--;
        q->n_bytes -= f->n_bytes;
        drmq_operation_free(f->operation);
        mem_free(f);
}

void id_queue_done(struct id_queue *q) {
        while (q->n > 0)
                drop_oldest(q);
}

bool id_queue_has_room(const struct id_queue *q) {
        return q->n < ID_QUEUE_MAX && q->n_bytes < ID_QUEUE_BYTES &&
               q->n_switches < ID_QUEUE_SWITCHES;
}

int id_queue_send(struct id_queue *q,
                  const char *id,
                  const struct drmq_outgoing *m,
                  unsigned priority) {
        const size_t n_id = strnlen(id, DRMQ_ID_MAX);
        const size_t n_topic = strnlen(m->topic, sizeof((struct id_result){}.topic) - 1);
        struct id_flight *f = mem_alloc0(sizeof(*f) + n_id + n_topic + 2);
        int r;

        assert(q->n < ID_QUEUE_MAX);

        if (!f)
                return -ENOMEM;
        r = operation_send_with_id(
                q->client, &q->options, id, m, (uint8_t) priority, &f->operation);
        if (r < 0) {
                mem_free(f);
                return r;
        }
        (void) drmq_operation_set_ready_callback(f->operation, q->on_ready, q->userdata);

        f->tag = m->tag;
        f->n_id = n_id + 1;
        f->n_topic = n_topic + 1;
        memcpy(f->names, id, n_id);
        memcpy(f->names + f->n_id, m->topic, n_topic);
        f->n_bytes = m->key_size + m->value_size;
        for (size_t i = 0; i < m->n_headers; i++)
                f->n_bytes += strlen(m->headers[i].name) + m->headers[i].value_size;
        f->is_switch = q->n > 0 && !streq(q->newest->names + q->newest->n_id, m->topic);
        q->n_switches += f->is_switch;
        q->n_bytes += f->n_bytes;
        *(q->n++ > 0 ? &q->newest->next : &q->oldest) = f;
        q->newest = f;
        return 0;
}

bool id_queue_take(struct id_queue *q, struct id_result *ret) {
        const struct id_flight *f = q->oldest;

        if (!f || operation_would_block(f->operation))
                return false;
        memcpy(ret->id, f->names, f->n_id);
        memcpy(ret->topic, f->names + f->n_id, f->n_topic);
        ret->n_bytes = f->n_bytes;
        ret->tag = f->tag;
        ret->offset = ret->partition = 0;
        ret->error = drmq_operation_wait(f->operation);
        ret->duplicate =
                ret->error == 0
                        ? drmq_operation_position(f->operation, 0, &ret->partition, &ret->offset)
                        : DRMQ_DUPLICATE_NONE;
        ret->replaced_other_task = ret->error == 0 && operation_replaced_other_task(f->operation);
        drop_oldest(q);
        return true;
}
