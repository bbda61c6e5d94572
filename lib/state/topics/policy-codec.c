/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes the operations of state/topics/policy.h, and encodes and decodes its checkpoint section. */
#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/topics/policy.h"
#include "state/state.h"

static const struct policy no_policy;

void policy_encode(const struct policy *p, struct byte_writer *w) {
        uint64_t n = 0;

        for (unsigned i = 0; i < _POLICY_SETTING_MAX; i++)
                n += p->values[i] != 0;
        byte_writer_uleb(w, n);
        for (unsigned i = 0; i < _POLICY_SETTING_MAX; i++)
                if (p->values[i] != 0) {
                        byte_writer_uleb(w, i);
                        byte_writer_uleb(w, p->values[i]);
                }
}

int policy_decode(struct byte_reader *b, struct policy *ret) {
        const uint64_t n = byte_reader_uleb(b);
        uint64_t next_tag = 0;

        *ret = no_policy;
        for (uint64_t i = 0; i < n; i++) {
                const uint64_t tag = byte_reader_uleb(b), value = byte_reader_uleb(b);

                if (tag < next_tag || tag >= _POLICY_SETTING_MAX || value == 0 || value > INT64_MAX)
                        return -EBADMSG;
                ret->values[tag] = value;
                next_tag = tag + 1;
        }
        return b->failed || ret->values[POLICY_CLEANUP] > CLEANUP_ACKED ||
                               ret->values[POLICY_TIMESTAMPS] > TIMESTAMPS_APPEND ||
                               ret->values[POLICY_SHARED_IDS] > 1
                       ? -EBADMSG
                       : 0;
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum policy_op op) {
        byte_writer_u8(w, ADMIN_POLICY);
        byte_writer_u8(w, (uint8_t) op);
}

void policy_write_enable(struct byte_writer *w) {
        write_op(w, POLICY_OP_ENABLE);
}

void policy_write_keep_expiry(struct byte_writer *w) {
        write_op(w, POLICY_OP_KEEP_EXPIRY);
}

void policy_write_keep_ends(struct byte_writer *w) {
        write_op(w, POLICY_OP_KEEP_ENDS);
}

void policy_write_topic(struct byte_writer *w, const char *name, const struct policy *p) {
        write_op(w, POLICY_OP_TOPIC);
        byte_writer_string(w, name);
        policy_encode(p, w);
}

void policy_write_partition(struct byte_writer *w, uint64_t id, const struct policy *p) {
        write_op(w, POLICY_OP_PARTITION);
        byte_writer_uleb(w, id);
        policy_encode(p, w);
}

void policy_write_trim(struct byte_writer *w, uint64_t id, uint64_t offset, uint64_t n_bytes) {
        write_op(w, POLICY_OP_TRIM);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, offset);
        byte_writer_uleb(w, n_bytes);
}

void policy_write_purge(struct byte_writer *w, uint64_t id, uint64_t offset) {
        write_op(w, POLICY_OP_PURGE);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, offset);
}

void policy_write_forget(struct byte_writer *w, const struct state *metadata, uint64_t id) {
        if (metadata->cluster.feature_level < FEATURE_LEVEL_FORGET)
                return;
        write_op(w, POLICY_OP_FORGET);
        byte_writer_uleb(w, id);
}

void policy_write_acked(struct byte_writer *w,
                        enum policy_op op,
                        uint64_t id,
                        const struct offset_range *r,
                        size_t n) {
        write_op(w, op);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++) {
                byte_writer_uleb(w, r[i].first);
                byte_writer_uleb(w, r[i].end - r[i].first);
        }
}

void policy_write_expire(struct byte_writer *w, int64_t horizon_ms) {
        write_op(w, POLICY_OP_EXPIRE);
        byte_writer_uleb(w, (uint64_t) horizon_ms);
}

/* ---- The checkpoint section ---- */

bool policies_are_used(const struct state *s) {
        return s->policies.is_enabled;
}

/* The extended settings are in the section of state/topics/topic-configs.h, so that an older program reports a
 * newer format and not corruption. */
static void encode_basic(const struct policy *p, struct byte_writer *w) {
        struct policy basic = no_policy;

        memcpy(basic.values, p->values, POLICY_FIRST_EXTENDED * sizeof(p->values[0]));
        policy_encode(&basic, w);
}

static int decode_basic(struct byte_reader *b, struct policy *ret) {
        return policy_decode(b, ret) < 0 || policy_is_extended(ret) ? -EBADMSG : 0;
}

static void
encode_dead(const struct partition_policy *pp, size_t from, size_t to, struct byte_writer *w) {
        byte_writer_uleb(w, to - from);
        for (size_t i = from; i < to; i++) {
                byte_writer_uleb(w, pp->dead[i].first);
                byte_writer_uleb(w, pp->dead[i].end);
        }
}

static void encode_partition(const struct partition_policy *pp, struct byte_writer *w) {
        encode_basic(&pp->policy, w);
        byte_writer_uleb(w, pp->purge_offset);
        byte_writer_uleb(w, pp->first_bytes);
        encode_dead(pp, 0, MIN(pp->n_dead, (size_t) DEAD_RANGES_MAX), w);
        byte_writer_uleb(w, pp->n_marks);
        for (size_t i = 0; i < pp->n_marks; i++) {
                byte_writer_uleb(w, pp->marks[i].offset);
                byte_writer_uleb(w, pp->marks[i].n_bytes);
        }
}

void policies_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, (uint64_t) s->policies.expiry_horizon_ms);
        byte_writer_uleb(w, s->policies.n_expiry_times);
        for (size_t i = 0; i < s->policies.n_expiry_times; i++)
                byte_writer_uleb(w, (uint64_t) s->policies.expiry_times[i]);

        MAP_FOREACH(&s->topics, n)
                encode_basic(&CONTAINER_OF(n, struct topic, by_name)->policy.policy, w);
        MAP_FOREACH(&s->partitions, n)
                encode_partition(&CONTAINER_OF(n, struct partition, by_id)->policy, w);
        if (horizons_are_used(s))
                horizons_encode(s, w);
}

static int decode_expiry(struct policies *ps, struct byte_reader *b) {
        uint64_t previous = byte_reader_uleb(b);
        const uint64_t n = byte_reader_uleb(b);

        if (previous > INT64_MAX || n > EXPIRY_TIMES_MAX)
                return -EBADMSG;
        if (!grow(ps->expiry_times, ps->n_expiry_times_allocated, n))
                return -ENOMEM;

        ps->expiry_horizon_ms = (int64_t) previous;
        while (ps->n_expiry_times < n) {
                const uint64_t time_ms = byte_reader_uleb(b);

                if (time_ms <= previous || time_ms > INT64_MAX)
                        return -EBADMSG;
                ps->expiry_times[ps->n_expiry_times++] = (int64_t) time_ms;
                previous = time_ms;
        }
        return 0;
}

/* Appends ranges, up to @n_max in all. */
static int decode_dead(struct partition *p, size_t n_max, struct byte_reader *b) {
        struct partition_policy *pp = &p->policy;
        uint64_t n = byte_reader_uleb(b);
        uint64_t previous = pp->n_dead > 0 ? pp->dead[pp->n_dead - 1].end : p->first_offset;

        if (n > n_max - pp->n_dead)
                return -EBADMSG;
        if (!grow(pp->dead, pp->n_dead_allocated, pp->n_dead + n))
                return -ENOMEM;

        for (; n > 0; n--) {
                const uint64_t first = byte_reader_uleb(b), end = byte_reader_uleb(b);

                if (first <= previous || end <= first || end > p->next_offset)
                        return -EBADMSG;
                pp->dead[pp->n_dead++] = (struct offset_range){ first, end };
                previous = end;
        }
        return 0;
}

static int decode_marks(struct partition *p, struct byte_reader *b) {
        struct partition_policy *pp = &p->policy;
        struct size_mark previous = { p->first_offset, pp->first_bytes };
        const uint64_t n = byte_reader_uleb(b);

        if (n > SIZE_MARKS_MAX)
                return -EBADMSG;
        if (!grow(pp->marks, pp->n_marks_allocated, n))
                return -ENOMEM;

        while (pp->n_marks < n) {
                const uint64_t offset = byte_reader_uleb(b), n_bytes = byte_reader_uleb(b);

                if (offset <= previous.offset || n_bytes < previous.n_bytes)
                        return -EBADMSG;
                previous = pp->marks[pp->n_marks++] = (struct size_mark){ offset, n_bytes };
        }
        return previous.offset > p->next_offset || previous.n_bytes > p->n_bytes ? -EBADMSG : 0;
}

static int decode_partition(struct state *s, struct partition *p, struct byte_reader *b) {
        int r;

        r = decode_basic(b, &p->policy.policy);
        p->policy.purge_offset = byte_reader_uleb(b);
        p->policy.first_bytes = byte_reader_uleb(b);
        if (r >= 0)
                r = p->policy.purge_offset > p->first_offset ? -EBADMSG
                                                             : decode_dead(p, DEAD_RANGES_MAX, b);
        if (r >= 0)
                r = decode_marks(p, b);
        if (r < 0)
                return r;

        s->policies.n_exempt += policy_is_set(&p->policy.policy);
        partition_recount(s, p);
        return 0;
}

int policies_decode(struct state *s, struct byte_reader *b) {
        int r;

        s->policies.is_enabled = true;
        r = decode_expiry(&s->policies, b);

        for (struct map_node *n = map_first(&s->topics); r >= 0 && n; n = map_next(n)) {
                struct policy policy;

                r = decode_basic(b, &policy);
                if (r >= 0 && !policy_equal(&policy, &no_policy))
                        policies_set_topic(s, CONTAINER_OF(n, struct topic, by_name), &policy);
        }
        for (struct map_node *n = map_first(&s->partitions); r >= 0 && n; n = map_next(n))
                r = decode_partition(s, CONTAINER_OF(n, struct partition, by_id), b);
        return r >= 0 && byte_reader_left(b) > 0 ? horizons_decode(s, b) : r;
}

/* ---- The section of further dead ranges ---- */

bool extra_ranges_are_used(const struct state *s) {
        MAP_FOREACH(&s->partitions, n)
                if (CONTAINER_OF(n, struct partition, by_id)->policy.n_dead > DEAD_RANGES_MAX)
                        return true;
        return false;
}

void extra_ranges_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->partitions, n) {
                const struct partition_policy *pp =
                        &CONTAINER_OF(n, struct partition, by_id)->policy;

                if (pp->n_dead >= DEAD_RANGES_MAX)
                        encode_dead(pp, DEAD_RANGES_MAX, pp->n_dead, w);
        }
}

int extra_ranges_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (struct map_node *n = map_first(&s->partitions); r >= 0 && n; n = map_next(n)) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->policy.n_dead != DEAD_RANGES_MAX)
                        continue;
                r = decode_dead(p, FINISHED_RANGES_MAX, b);
                partition_recount(s, p);
        }
        return r;
}
