/* SPDX-License-Identifier: Apache-2.0 */
#include "api/history.h"

#include "api/api.h"

struct reading {
        drmq_client *client;
        struct history_slot *slots;
        size_t n;
};

static int on_response(int r, const ProtobufCMessage *response, void *userdata) {
        const Drmq__Proto__MetricsResponse *m = (const void *) response;
        struct reading *reading = userdata;

        if (r < 0)
                return r;
        reading->slots = client_keep(reading->client, (m->n_slot + 1) * sizeof(*reading->slots));
        if (!reading->slots)
                return client_no_memory(reading->client);
        for (reading->n = 0; reading->n < m->n_slot; reading->n++) {
                const Drmq__Proto__HistorySlot *from = m->slot[reading->n];
                struct history_slot *to = reading->slots + reading->n;

                *to = (struct history_slot){
                        .start_ms = from->start_ms,
                        .length_ms = from->length_ms,
                        .has_traffic = from->n_traffic >= ELEMENTSOF(to->traffic),
                        .written_bytes = from->written_bytes,
                        .log_bytes = from->log_bytes,
                };
                if (to->has_traffic)
                        memcpy(to->traffic, from->traffic, sizeof(to->traffic));
                if (from->n_bucket * sizeof(*from->bucket) == sizeof(to->buckets))
                        memcpy(to->buckets, from->bucket, sizeof(to->buckets));
        }
        return 0;
}

int history_get(drmq_client *c, const char *topic, const struct history_slot **ret, size_t *ret_n) {
        Drmq__Proto__MetricsRequest m = DRMQ__PROTO__METRICS_REQUEST__INIT;
        struct reading reading = { .client = c };
        int r;

        m.history = true;
        m.topic = (char *) (topic ?: "");
        client_forget(c);
        r = client_call(c, FRAME_METRICS, &m, on_response, &reading);
        *ret = reading.slots;
        *ret_n = reading.n;
        return MIN(r, 0);
}
