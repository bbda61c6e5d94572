/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/metadata.h"

#include "base/alloc.h"
#include "cli/output.h"
#include "log/format.h"

#define KEPT_BYTES_MAX ((size_t) 1 << 30)

static void drop_entries(struct metadata *m) {
        for (size_t i = 0; i < m->n_entries; i++)
                mem_free(m->entries[i].data);
        m->entries = mem_free(m->entries);
        m->n_entries = m->n_allocated = m->n_bytes = 0;
}

void metadata_done(struct metadata *m) {
        drop_entries(m);
        state_free(m->state);
        *m = (struct metadata){};
}

void metadata_add_entry(struct metadata *m, const uint8_t *p, size_t n_bytes, uint32_t salt) {
        uint8_t *data = NULL;

        m->n_bytes += sizeof(m->entries[0]) + n_bytes;
        if (!m->has_failed && m->n_bytes <= KEPT_BYTES_MAX &&
            grow(m->entries, m->n_allocated, m->n_entries + 1))
                data = mem_alloc(n_bytes);
        if (!data) {
                m->has_failed = true;
                return;
        }
        memcpy(data, p, n_bytes);
        m->entries[m->n_entries++] = (struct kept_entry){ data, n_bytes, salt };
}

static void note_result(struct metadata *m, int r) {
        m->has_failed = m->has_failed || r < 0;
        m->is_newer = m->is_newer || r == -EPROTONOSUPPORT;
}

void metadata_set_checkpoint(struct metadata *m, const uint8_t *file, size_t n_bytes) {
        const uint8_t *body = file + CHECKPOINT_HEADER_BYTES;
        const int r = m->state ? -EEXIST : state_new(&m->state) ?: state_decode(m->state, body, n_bytes - CHECKPOINT_HEADER_BYTES);

        note_result(m, r);
        if (r < 0)
                return;
        m->state->index = le64_load(file + 24);
        m->state->term = le64_load(file + 32);
        m->state->time_ms = (int64_t) le64_load(file + 40);
}

static int apply(struct state *s, const struct kept_entry *k, struct entry_room *room) {
        struct entry e;
        size_t n;
        const int r =
                entry_decode_into(k->data, k->n_bytes, k->salt, ENTRY_VERIFY_HEADER, room, &e, &n);

        return r < 0 ? r : e.index == s->index + 1 ? state_apply(s, &e) : -EBADMSG;
}

const struct state *metadata_finish(struct metadata *m) {
        _cleanup_(entry_room_done) struct entry_room room = { 0 };

        if (!m->state && state_new(&m->state) < 0)
                m->has_failed = true;
        for (size_t i = 0; i < m->n_entries && !m->has_failed; i++)
                note_result(m, apply(m->state, m->entries + i, &room));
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

                if (cluster_shard_is_made(s) && !has_shard(userdata, s->number) &&
                    !placement_is_vacant(state, s->number))
                        ret->numbers[ret->n++] = s->number;
        }
}

void missing_shards_output(const struct missing_shards *s, struct output *o) {
        if (s->is_known)
                output_numbers(o, s->numbers, s->n);
        else
                output_unknown(o);
}
