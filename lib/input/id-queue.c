/* SPDX-License-Identifier: Apache-2.0 */

#include "input/id-queue.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"

#define ID_QUEUE_BYTES ((size_t) 8 << 20)

struct id_flight {
        drmq_operation *operation;
        bool has_key;
        uint32_t key_hash; /* a collision only costs time */
        struct id_result result;
};

static void drop_oldest(struct id_queue *q) {
        struct id_flight *f = q->flights[q->first];

        q->first = (q->first + 1) % ID_QUEUE_MAX;
        q->n--;
        q->n_bytes -= f->result.n_bytes;
        drmq_operation_free(f->operation);
        mem_free(f);
}

void id_queue_done(struct id_queue *q) {
        while (q->n > 0)
                drop_oldest(q);
}

bool id_queue_has_room(const struct id_queue *q, const struct drmq_outgoing *m) {
        const uint32_t hash = m->key ? crc32c(0, m->key, m->key_size) : 0;

        if (q->n == (q->has_succeeded ? ID_QUEUE_MAX : 1) || q->n_bytes >= ID_QUEUE_BYTES)
                return false;
        for (size_t i = 0; m->key && i < q->n; i++) {
                const struct id_flight *f = q->flights[(q->first + i) % ID_QUEUE_MAX];

                if (f->has_key && f->key_hash == hash)
                        return false;
        }
        return true;
}

int id_queue_send(struct id_queue *q,
                  const char *id,
                  const struct drmq_outgoing *m,
                  unsigned priority) {
        struct id_flight *f = new0(struct id_flight, 1);
        int r;

        assert(q->n < ID_QUEUE_MAX);

        if (!f)
                return -ENOMEM;
        r = drmq_send_with_id(q->client, id, q->partitioner, m, priority, &f->operation);
        if (r < 0) {
                mem_free(f);
                return r;
        }
        (void) drmq_operation_set_ready_callback(f->operation, q->on_ready, q->userdata);

        f->has_key = m->key;
        f->key_hash = m->key ? crc32c(0, m->key, m->key_size) : 0;
        (void) snprintf(f->result.id, sizeof(f->result.id), "%s", id);
        (void) snprintf(f->result.topic, sizeof(f->result.topic), "%s", m->topic);
        f->result.n_bytes = m->key_size + m->value_size;
        for (size_t i = 0; i < m->n_headers; i++)
                f->result.n_bytes += strlen(m->headers[i].name) + m->headers[i].value_size;
        q->n_bytes += f->result.n_bytes;
        q->flights[(q->first + q->n++) % ID_QUEUE_MAX] = f;
        return 0;
}

bool id_queue_take(struct id_queue *q, struct id_result *ret) {
        const struct id_flight *f = q->flights[q->first];
        const int r = q->n > 0 ? drmq_operation_wait(f->operation) : -EINPROGRESS;

        if (r == -EINPROGRESS)
                return false;
        *ret = f->result;
        ret->error = r;
        if (r == 0) {
                ret->duplicate =
                        drmq_operation_position(f->operation, 0, &ret->partition, &ret->offset);
                q->has_succeeded = true;
        }
        drop_oldest(q);
        return true;
}
