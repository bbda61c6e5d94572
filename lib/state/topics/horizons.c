/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/horizons.h"

#include "state/operation.h"

bool partition_is_compacted(const struct partition *p) {
        return p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT;
}

uint64_t partition_min_lag_ms(const struct partition *p) {
        return partition_is_compacted(p) ? p->policy.policy.values[POLICY_MIN_LAG_MS] : 0;
}

struct size_mark partition_compactable(const struct partition *p) {
        const struct horizons *h = &p->policy.horizons;
        const uint64_t stable = partition_stable_offset(p);
        const struct size_mark end = partition_min_lag_ms(p) > 0
                                             ? h->aged
                                             : (struct size_mark){ p->next_offset, p->n_bytes };

        if (stable >= end.offset)
                return end;
        if (stable <= h->offset)
                return (struct size_mark){ h->offset, h->n_bytes };
        return (struct size_mark){
                stable, MIN(MAX(partition_bytes_below(p, stable), h->n_bytes), end.n_bytes)
        };
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum policy_op op) {
        byte_writer_u8(w, ADMIN_POLICY);
        byte_writer_u8(w, (uint8_t) op);
}

void horizons_write_aged(struct byte_writer *w, uint64_t id, struct size_mark aged) {
        write_op(w, POLICY_OP_AGED);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, aged.offset);
        byte_writer_uleb(w, aged.n_bytes);
}

void horizons_write_compact(struct byte_writer *w) {
        write_op(w, POLICY_OP_COMPACT);
}

void horizons_write_compact_one(struct byte_writer *w, uint64_t id) {
        write_op(w, POLICY_OP_COMPACT_ONE);
        byte_writer_uleb(w, id);
}

void horizons_write_compacted(struct byte_writer *w, uint64_t index) {
        write_op(w, POLICY_OP_COMPACTED);
        byte_writer_uleb(w, index);
}

void horizons_write_tombstones(struct byte_writer *w, uint64_t id, uint64_t offset) {
        write_op(w, POLICY_OP_TOMBSTONES);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, offset);
}

void horizons_write_removed(struct byte_writer *w,
                            uint64_t id,
                            uint64_t n_messages,
                            uint64_t n_bytes) {
        write_op(w, POLICY_OP_REMOVED);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, n_messages);
        byte_writer_uleb(w, n_bytes);
}

static void set_mark(struct horizons *h, uint64_t offset, uint64_t index) {
        h->mark_offset = offset;
        h->mark_index = offset > h->tombstone_offset ? index : 0; /* I2 */
        h->mark_ms = 0;
}

static void move_horizon(struct state *s, struct partition *p) {
        struct horizons *h;
        struct size_mark end;

        s->policies.compact_index = s->index;
        if (!p || !partition_is_compacted(p))
                return;
        h = &p->policy.horizons;
        end = partition_compactable(p);
        h->offset = end.offset;
        h->n_bytes = end.n_bytes;
        h->dirty_usec = 0;
        if (h->mark_index == 0)
                set_mark(h, h->offset, s->index);
}

static void apply_compact(struct state *s) {
        s->policies.compact_index = s->policies.compact_all_index = s->index;
        MAP_FOREACH(&s->partitions, n)
                move_horizon(s, CONTAINER_OF(n, struct partition, by_id));
}

static void apply_compacted(struct state *s, uint64_t index) {
        MAP_FOREACH(&s->partitions, n) {
                struct horizons *h = &CONTAINER_OF(n, struct partition, by_id)->policy.horizons;

                if (h->mark_index > 0 && h->mark_index <= index && h->mark_ms == 0)
                        h->mark_ms = MAX(s->time_ms, INT64_C(1));
        }
}

/* The partition may have been dropped or changed since the leader decided. */
static void apply_partition_op(struct state *s, const struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);
        struct horizons *h = p ? &p->policy.horizons : NULL;

        if (!h || h->offset == 0)
                return;

        if (op->code == POLICY_OP_REMOVED) {
                h->removed_messages = MIN(op->number, p->next_offset);
                h->removed_bytes = MIN(op->n_bytes, p->n_bytes);
                partition_recount(s, p);
        } else if (h->mark_ms > 0 && op->offset == h->mark_offset) {
                h->tombstone_offset = op->offset;
                transactions_forget_aborted(s, p, op->offset); /* I4 */
                set_mark(h, h->offset, s->index);
        }
}

static void apply_aged(struct state *s, const struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id);
        struct horizons *h = p ? &p->policy.horizons : NULL;

        if (!h || partition_min_lag_ms(p) == 0)
                return;

        h->aged.offset = MAX(h->aged.offset, MIN(op->offset, p->next_offset));
        h->aged.n_bytes = MAX(h->aged.n_bytes, MIN(op->n_bytes, p->n_bytes));
        h->young = (struct size_mark){ p->next_offset, p->n_bytes };
        h->young_ms = p->last_append_ms;
}

int horizons_apply(struct state *s, struct operation *op) {
        s->policies.n_horizon_changes++;
        if (op->code == POLICY_OP_COMPACT)
                apply_compact(s);
        else if (op->code == POLICY_OP_COMPACT_ONE)
                move_horizon(s, state_partition(s, op->partition_id));
        else if (op->code == POLICY_OP_COMPACTED)
                apply_compacted(s, op->index);
        else if (op->code == POLICY_OP_AGED)
                apply_aged(s, op);
        else
                apply_partition_op(s, op);
        return 0;
}

void horizons_on_policy(struct state *s, struct partition *p, uint64_t old_lag_ms) {
        struct horizons *h = &p->policy.horizons;

        s->policies.n_horizon_changes++;
        if (!partition_is_compacted(p)) {
                set_mark(h, h->tombstone_offset, 0);
                h->dirty_usec = 0;
        }
        if (partition_min_lag_ms(p) > old_lag_ms) {
                h->aged = h->young = (struct size_mark){ h->offset, h->n_bytes };
                h->young_ms = 0;
        }
}

/* ---- The end of the policies' checkpoint section ---- */

bool horizons_are_used(const struct state *s) {
        return s->policies.compact_index > 0;
}

void horizons_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->policies.compact_index);
        MAP_FOREACH(&s->partitions, n) {
                const struct horizons *h =
                        &CONTAINER_OF(n, struct partition, by_id)->policy.horizons;

                byte_writer_uleb(w, h->offset);
                if (h->offset == 0)
                        continue;
                byte_writer_uleb(w, h->n_bytes);
                byte_writer_uleb(w, h->mark_offset);
                byte_writer_uleb(w, h->mark_index);
                byte_writer_uleb(w, (uint64_t) h->mark_ms);
                byte_writer_uleb(w, h->tombstone_offset);
                byte_writer_uleb(w, h->removed_messages);
                byte_writer_uleb(w, h->removed_bytes);
        }
}

static bool is_valid(const struct partition *p) {
        const struct horizons *h = &p->policy.horizons;

        return h->tombstone_offset <= h->mark_offset && h->mark_offset <= h->offset &&
               h->offset <= p->next_offset && h->n_bytes <= p->n_bytes && h->mark_ms >= 0 &&
               (h->mark_index == 0) == (h->mark_offset == h->tombstone_offset) &&
               h->removed_messages <= p->next_offset && h->removed_bytes <= p->n_bytes;
}

int horizons_decode(struct state *s, struct byte_reader *b) {
        s->policies.compact_index = byte_reader_uleb(b);
        MAP_FOREACH(&s->partitions, n) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct horizons *h = &p->policy.horizons;

                h->offset = byte_reader_uleb(b);
                if (h->offset == 0)
                        continue;
                h->n_bytes = byte_reader_uleb(b);
                h->mark_offset = byte_reader_uleb(b);
                h->mark_index = byte_reader_uleb(b);
                h->mark_ms = (int64_t) byte_reader_uleb(b);
                h->tombstone_offset = byte_reader_uleb(b);
                h->removed_messages = byte_reader_uleb(b);
                h->removed_bytes = byte_reader_uleb(b);
                if (!is_valid(p))
                        return -EBADMSG;
                partition_recount(s, p);
        }
        return horizons_are_used(s) ? 0 : -EBADMSG;
}

void horizons_encode_lag(const struct partition *p, struct byte_writer *w) {
        const struct horizons *h = &p->policy.horizons;

        byte_writer_uleb(w, h->aged.offset);
        byte_writer_uleb(w, h->aged.n_bytes);
        byte_writer_uleb(w, h->young.offset);
        byte_writer_uleb(w, h->young.n_bytes);
        byte_writer_uleb(w, (uint64_t) h->young_ms);
}

int horizons_decode_lag(struct partition *p, struct byte_reader *b) {
        struct horizons *h = &p->policy.horizons;

        h->aged.offset = byte_reader_uleb(b);
        h->aged.n_bytes = byte_reader_uleb(b);
        h->young.offset = byte_reader_uleb(b);
        h->young.n_bytes = byte_reader_uleb(b);
        h->young_ms = (int64_t) byte_reader_uleb(b);
        return h->offset <= h->aged.offset && h->aged.offset <= h->young.offset &&
                               h->young.offset <= p->next_offset && h->n_bytes <= h->aged.n_bytes &&
                               h->aged.n_bytes <= h->young.n_bytes && h->young.n_bytes <= p->n_bytes
                       ? 0
                       : -EBADMSG;
}
