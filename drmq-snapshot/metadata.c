/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/metadata.h"

#include "base/alloc.h"
#include "cli/output.h"
#include "log/format.h"

#define KEPT_BYTES_MAX ((size_t) 1 << 30)

static void drop_entries(struct metadata *m) {
        for (size_t i = 0; i < m->n_entries; i++)
                mem_free((void *) m->entries[i].body);
        m->entries = mem_free(m->entries);
        m->n_entries = m->n_allocated = m->n_bytes = 0;
}

void metadata_done(struct metadata *m) {
        drop_entries(m);
        state_free(m->state);
        *m = (struct metadata){};
}

void metadata_add_entry(struct metadata *m, const struct entry *e) {
        uint8_t *body = NULL;

        m->n_bytes += sizeof(*e) + e->body_bytes;
        if (!m->has_failed && e->n_slices == 0 && m->n_bytes <= KEPT_BYTES_MAX &&
            grow(m->entries, m->n_allocated, m->n_entries + 1))
                body = mem_alloc((size_t) e->body_bytes + 1);
        if (!body) {
                m->has_failed = true;
                return;
        }
        if (e->body_bytes > 0)
                memcpy(body, e->body, e->body_bytes);
        m->entries[m->n_entries] = *e;
        m->entries[m->n_entries++].body = body;
}

void metadata_set_checkpoint(struct metadata *m, const uint8_t *file, size_t n_bytes) {
        const uint8_t *body = file + CHECKPOINT_HEADER_BYTES;

        if (m->state || state_new(&m->state) < 0 ||
            state_decode(m->state, body, n_bytes - CHECKPOINT_HEADER_BYTES) < 0) {
                m->has_failed = true;
                return;
        }
        m->state->index = le64_load(file + 24);
        m->state->term = le64_load(file + 32);
        m->state->time_ms = (int64_t) le64_load(file + 40);
}

const struct state *metadata_finish(struct metadata *m) {
        if (!m->state && state_new(&m->state) < 0)
                m->has_failed = true;
        for (size_t i = 0; i < m->n_entries && !m->has_failed; i++)
                m->has_failed = m->entries[i].index != m->state->index + 1 ||
                                state_apply(m->state, m->entries + i) < 0;
        drop_entries(m);
        return m->has_failed || m->state->index == 0 ? NULL : m->state;
}

void missing_shards_find(const struct state *state,
                         bool (*has_shard)(const void *userdata, uint64_t number),
                         const void *userdata,
                         struct missing_shards *ret) {
        ret->is_known = state;
        ret->n = 0;
        if (!state)
                return;
        MAP_FOREACH(&state->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (cluster_shard_is_made(s) && !has_shard(userdata, s->number))
                        ret->numbers[ret->n++] = s->number;
        }
}

void missing_shards_output(const struct missing_shards *s, struct output *o) {
        if (s->is_known)
                output_numbers(o, s->numbers, s->n);
        else
                output_unknown(o);
}
