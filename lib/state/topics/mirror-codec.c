/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/mirror-codec.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/groups/positions/group-progress.h"
#include "state/state.h"

/* ---- Shard 0 ---- */

void mirror_record_write(struct byte_writer *w, const struct mirror *m) {
        byte_writer_uleb(w, m->state);
        byte_writer_uleb(w, m->epoch);
        byte_writer_string(w, m->label);
        byte_writer_string(w, m->cluster_id);
        byte_writer_string(w, m->topic_id);
        byte_writer_string(w, m->error);
}

/* Copies @text to *@at, and advances that. */
static const char *store(char **at, const char *text) {
        const char *copy = *at;

        memcpy(*at, text, strlen(text) + 1);
        *at += strlen(text) + 1;
        return copy;
}

int mirror_record_read(struct byte_reader *b, struct mirror **ret) {
        const uint64_t state = byte_reader_uleb(b), epoch = byte_reader_uleb(b);
        _cleanup_(mem_freep) char *label = byte_reader_string(b, MIRROR_NAME_MAX);
        _cleanup_(mem_freep) char *cluster_id = byte_reader_string(b, MIRROR_NAME_MAX);
        _cleanup_(mem_freep) char *topic_id = byte_reader_string(b, MIRROR_NAME_MAX);
        _cleanup_(mem_freep) char *error = byte_reader_string(b, MIRROR_ERROR_MAX);
        struct mirror *m;
        char *at;

        if (b->failed)
                return byte_reader_result(b);
        if (state == MIRROR_NONE || state > MIRROR_PROMOTED || epoch == 0 || epoch > UINT32_MAX)
                return -EBADMSG;
        m = mem_alloc0(sizeof(*m) + strlen(label) + strlen(cluster_id) + strlen(topic_id) +
                       strlen(error) + 4);
        if (!m)
                return -ENOMEM;

        at = (char *) (m + 1);
        m->state = (enum mirror_state) state;
        m->epoch = (uint32_t) epoch;
        m->label = store(&at, label);
        m->cluster_id = store(&at, cluster_id);
        m->topic_id = store(&at, topic_id);
        m->error = store(&at, error);
        *ret = m;
        return 0;
}

void mirror_write(struct byte_writer *w,
                  const char *topic,
                  uint64_t partition_id,
                  const struct mirror *old,
                  const struct mirror *m) {
        byte_writer_u8(w, ADMIN_MIRROR);
        byte_writer_string(w, topic);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, old ? old->state : MIRROR_NONE);
        byte_writer_uleb(w, old ? old->epoch : 0);
        mirror_record_write(w, m);
}

int mirror_change_read(struct byte_reader *b, struct mirror_change *ret) {
        ret->topic = byte_reader_string(b, TOPIC_NAME_MAX);
        ret->partition_id = byte_reader_uleb(b);
        ret->old_state = byte_reader_uleb(b);
        ret->old_epoch = byte_reader_uleb(b);
        return mirror_record_read(b, &ret->mirror);
}

void mirror_change_done(struct mirror_change *c) {
        mem_free(c->topic);
        mem_free(c->mirror);
}

/* ---- The other shards ---- */

static void write_head(struct byte_writer *w, enum mirror_op op, uint64_t partition_id) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_MIRROR);
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_uleb(w, partition_id);
}

void mirror_write_op(struct byte_writer *w,
                     enum mirror_op op,
                     uint64_t partition_id,
                     uint64_t value) {
        write_head(w, op, partition_id);
        byte_writer_uleb(w, value);
}

void mirror_write_group(struct byte_writer *w,
                        uint64_t partition_id,
                        const struct mirror_group *g) {
        write_head(w,
                   !g->has_leases          ? MIRROR_OP_POSITION
                   : g->progress_bytes > 0 ? MIRROR_OP_PROGRESS
                                           : MIRROR_OP_GROUP,
                   partition_id);
        byte_writer_string(w, g->name);
        byte_writer_uleb(w, g->offset);
        if (!g->has_leases) {
                byte_writer_string(w, g->metadata);
                return;
        }
        byte_writer_u8(w, g->is_share);
        byte_writer_uleb(w, g->n_done / 2);
        for (size_t i = 0; i < g->n_done; i++)
                byte_writer_uleb(w, g->done[i]);
        if (g->progress_bytes > 0)
                byte_writer_blob(w, g->progress, g->progress_bytes);
}

void mirror_write_time(struct byte_writer *w,
                       uint64_t partition_id,
                       uint64_t end,
                       int64_t time_ms) {
        mirror_write_op(w, MIRROR_OP_TIME, partition_id, end);
        byte_writer_uleb(w, (uint64_t) time_ms);
}

void mirror_write_key(struct byte_writer *w, uint64_t partition_id, const struct key_copy *k) {
        mirror_write_op(w, MIRROR_OP_KEY, partition_id, k->end_offset);
        byte_writer_uleb(w, (uint64_t) k->time_ms);
        byte_writer_bytes(w, &k->hash, sizeof(k->hash));
        byte_writer_le64(w, k->fingerprint);
        byte_writer_uleb(w, k->n_partitions);
}

static int read_key(struct byte_reader *b, struct key_copy *k) {
        k->end_offset = byte_reader_uleb(b);
        k->time_ms = (int64_t) byte_reader_uleb(b);
        for (size_t i = 0; i < sizeof(k->hash); i++)
                k->hash.bytes[i] = byte_reader_u8(b);
        k->fingerprint = byte_reader_le64(b);
        k->n_partitions = byte_reader_uleb(b);
        return key_copy_is_valid(k) ? byte_reader_result(b) : -EBADMSG;
}

static int read_leases(struct byte_reader *b, struct mirror_group *g) {
        uint64_t n, *done;

        g->has_leases = true;
        g->is_share = byte_reader_u8(b);
        n = byte_reader_uleb(b);
        if (n > MIRROR_DONE_RANGES_MAX)
                return -EBADMSG;
        g->done = done = new (uint64_t, 2 * n + 1);
        if (!done)
                return -ENOMEM;
        while (g->n_done < 2 * n)
                done[g->n_done++] = byte_reader_uleb(b);
        return 0;
}

int mirror_operation_read(struct byte_reader *b, struct mirror_operation *ret) {
        const uint8_t op = byte_reader_u8(b);
        int r = 0;

        ret->op = (enum mirror_op) op;
        ret->partition_id = byte_reader_uleb(b);
        if (op < MIRROR_OP_GATE || op > MIRROR_OP_TIME || ret->partition_id == PARTITION_OUTCOMES)
                return -EBADMSG;
        if (op == MIRROR_OP_GATE || op == MIRROR_OP_START) {
                ret->value = byte_reader_uleb(b);
                return op == MIRROR_OP_GATE && ret->value > GATE_WRITERS ? -EBADMSG
                                                                         : byte_reader_result(b);
        }
        if (op == MIRROR_OP_KEY)
                return read_key(b, &ret->key);
        if (op == MIRROR_OP_TIME) {
                ret->value = byte_reader_uleb(b);
                ret->time_ms = (int64_t) byte_reader_uleb(b);
                return ret->time_ms <= 0 ? -EBADMSG : byte_reader_result(b);
        }

        ret->group.name = byte_reader_string(b, TOPIC_NAME_MAX);
        ret->group.offset = byte_reader_uleb(b);
        if (op != MIRROR_OP_POSITION)
                r = read_leases(b, &ret->group);
        else
                ret->group.metadata = byte_reader_string(b, POSITION_METADATA_MAX);
        if (r >= 0 && op == MIRROR_OP_PROGRESS) {
                ret->group.progress = byte_reader_blob(b, &ret->group.progress_bytes);
                b->failed |=
                        !group_progress_is_valid(ret->group.progress, ret->group.progress_bytes);
        }
        if (r >= 0)
                r = byte_reader_result(b);
        return r >= 0 && !ret->group.name[0] ? -EBADMSG : r;
}

void mirror_operation_done(struct mirror_operation *o) {
        mem_free((void *) o->group.name);
        mem_free((void *) o->group.metadata);
        mem_free((void *) o->group.done);
}
