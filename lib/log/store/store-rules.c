/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/store-rules.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"

/* Removing messages from a smaller batch would save little beside its header and its row. */
#define THINNED_BYTES_MIN 1024u

void store_rules_done(struct store_rules *rules) {
        mem_free(rules->rules);
        mem_free(rules->ranges);
        *rules = (struct store_rules){ 0 };
}

/* The mixing function of SplitMix64. Its increment keeps small values from hashing to 0, because 0
 * is the hash of a missing rule. */
static uint64_t hash_of(uint64_t a, uint64_t b, uint64_t c) {
        const uint64_t values[] = { a, b, c };
        uint64_t h = 0;

        for (size_t i = 0; i < ELEMENTSOF(values); i++) {
                h += values[i] + UINT64_C(0x9e3779b97f4a7c15);
                h = (h ^ h >> 30U) * UINT64_C(0xbf58476d1ce4e5b9);
                h = (h ^ h >> 27U) * UINT64_C(0x94d049bb133111eb);
                h ^= h >> 31U;
        }
        return h;
}

int store_rules_add_partition(struct store_rules *rules, uint64_t id, uint64_t purge_offset) {
        assert(rules->n_rules == 0 || rules->rules[rules->n_rules - 1].partition_id < id);

        if (!grow(rules->rules, rules->n_rules_allocated, rules->n_rules + 1))
                return -ENOMEM;

        rules->rules[rules->n_rules] = (struct store_rule){
                .partition_id = id,
                .purge_offset = purge_offset,
                .digest = (rules->n_rules > 0 ? rules->rules[rules->n_rules - 1].digest : 0) +
                          hash_of(id, purge_offset, 0),
                .first_range = rules->n_ranges,
        };
        rules->n_rules++;
        return 0;
}

int store_rules_add_range(struct store_rules *rules, uint64_t first, uint64_t end) {
        struct store_rule *rule;

        assert(rules->n_rules > 0);

        if (first >= end)
                return 0;
        if (!grow(rules->ranges, rules->n_ranges_allocated, rules->n_ranges + 1))
                return -ENOMEM;

        rules->ranges[rules->n_ranges++] = (struct store_range){ .first = first, .end = end };
        rule = rules->rules + rules->n_rules - 1;
        rule->n_ranges++;
        rule->digest += hash_of(rule->partition_id, first, end);
        return 0;
}

int store_rules_add_evicted(struct store_rules *rules, uint64_t offset) {
        assert(rules->n_rules > 0 && rules->rules[rules->n_rules - 1].n_ranges == 0);

        rules->rules[rules->n_rules - 1].evicted_offset = offset;
        return store_rules_add_range(rules, 0, offset);
}

int store_rules_copy(const struct store_rules *from, struct store_rules *to) {
        if (!grow(to->rules, to->n_rules_allocated, from->n_rules + 1) ||
            !grow(to->ranges, to->n_ranges_allocated, from->n_ranges + 1))
                return -ENOMEM;

        to->expiry_horizon_ms = from->expiry_horizon_ms;
        for (; to->n_rules < from->n_rules; to->n_rules++)
                to->rules[to->n_rules] = from->rules[to->n_rules];
        for (; to->n_ranges < from->n_ranges; to->n_ranges++)
                to->ranges[to->n_ranges] = from->ranges[to->n_ranges];
        return 0;
}

int store_rules_encode(const struct store_rules *rules, size_t max_bytes, struct byte_writer *w) {
        byte_writer_uleb(w, (uint64_t) MAX(rules->expiry_horizon_ms, INT64_C(0)));
        byte_writer_uleb(w, rules->n_rules);
        for (size_t i = 0; i < rules->n_rules; i++) {
                const struct store_rule *rule = rules->rules + i;
                const size_t skipped = rule->evicted_offset > 0;
                const size_t n_fitting = (max_bytes - MIN(max_bytes, w->size)) / 20 + 1;
                const size_t n = MIN(rule->n_ranges - skipped, n_fitting);
                uint64_t end = rule->evicted_offset;

                byte_writer_uleb(w, rule->partition_id);
                byte_writer_uleb(w, rule->purge_offset);
                byte_writer_uleb(w, rule->evicted_offset);
                byte_writer_uleb(w, rule->thins_batches);
                byte_writer_uleb(w, rule->compacted_offset);
                byte_writer_uleb(w, rule->tombstone_offset);
                byte_writer_uleb(w, rule->compared.first);
                byte_writer_uleb(w, rule->compared.end);
                byte_writer_uleb(w, n);
                for (size_t k = 0; k < n; k++) {
                        const struct store_range *r =
                                rules->ranges + rule->first_range + skipped + k;

                        byte_writer_uleb(w, r->first - end);
                        byte_writer_uleb(w, r->end - r->first);
                        end = r->end;
                }
        }
        return w->failed ? -ENOMEM : 0;
}

static int decode_rule(struct byte_reader *b, struct store_rules *rules) {
        const uint64_t id = byte_reader_uleb(b), purge_offset = byte_reader_uleb(b);
        uint64_t end = byte_reader_uleb(b);
        const uint64_t thins_batches = byte_reader_uleb(b);
        const uint64_t compacted = byte_reader_uleb(b), tombstone = byte_reader_uleb(b);
        const uint64_t compared_first = byte_reader_uleb(b), compared_end = byte_reader_uleb(b);
        const uint64_t n = byte_reader_uleb(b);
        struct store_rule *rule;

        if (b->failed || thins_batches > 1 || compared_first > compared_end ||
            (rules->n_rules > 0 && id <= rules->rules[rules->n_rules - 1].partition_id))
                return -EBADMSG;
        if (store_rules_add_partition(rules, id, purge_offset) < 0 ||
            store_rules_add_evicted(rules, end) < 0)
                return -ENOMEM;

        rule = rules->rules + rules->n_rules - 1;
        rule->thins_batches = thins_batches;
        rule->compacted_offset = compacted;
        rule->tombstone_offset = tombstone;
        rule->compared = (struct store_range){ compared_first, compared_end };
        for (uint64_t i = 0; i < n; i++) {
                const uint64_t first = end + byte_reader_uleb(b);
                const uint64_t next_end = first + byte_reader_uleb(b);

                if (b->failed || first < end || next_end <= first)
                        return -EBADMSG;
                end = next_end;
                if (store_rules_add_range(rules, first, end) < 0)
                        return -ENOMEM;
        }
        return 0;
}

int store_rules_decode(const uint8_t *p, size_t n, struct store_rules *rules) {
        struct byte_reader b;
        uint64_t horizon_ms, n_rules;

        byte_reader_init(&b, p, n);
        horizon_ms = byte_reader_uleb(&b);
        n_rules = byte_reader_uleb(&b);
        if (b.failed || horizon_ms > INT64_MAX || n_rules == 0)
                return -EBADMSG;

        rules->expiry_horizon_ms = (int64_t) horizon_ms;
        for (uint64_t i = 0; i < n_rules; i++) {
                const int r = decode_rule(&b, rules);

                if (r < 0)
                        return r;
        }
        return byte_reader_left(&b) == 0 ? 0 : -EBADMSG;
}

static int rule_compare(const void *key, const void *rule) {
        return CMP(*(const uint64_t *) key, ((const struct store_rule *) rule)->partition_id);
}

const struct store_rule *store_rule(const struct store_rules *rules, uint64_t partition_id) {
        if (rules->n_rules == 0)
                return NULL;

        return bsearch(
                &partition_id, rules->rules, rules->n_rules, sizeof(*rules->rules), rule_compare);
}

bool store_rules_evict(const struct store_rules *rules, struct store *s) {
        bool has_changed = false;

        for (size_t i = 0; i < s->n_partitions; i++) {
                struct store_partition *p = s->partitions + i;
                const struct store_rule *rule = store_rule(rules, p->id);
                const uint64_t offset = rule ? MIN(rule->evicted_offset, p->next_offset) : 0;

                has_changed |= offset > p->evicted_offset;
                p->evicted_offset = MAX(p->evicted_offset, offset);
        }
        return has_changed;
}

uint64_t store_rules_count_dead(const struct store_rules *rules,
                                uint64_t partition_id,
                                uint64_t first,
                                uint64_t end) {
        const struct store_rule *rule = store_rule(rules, partition_id);
        size_t low, high, last;
        uint64_t n = 0;

        if (!rule)
                return end - first;

        low = rule->first_range;
        high = last = low + rule->n_ranges;
        while (low < high) {
                const size_t middle = low + (high - low) / 2;

                if (rules->ranges[middle].end <= first)
                        low = middle + 1;
                else
                        high = middle;
        }
        for (; low < last && rules->ranges[low].first < end; low++)
                n += MIN(end, rules->ranges[low].end) - MAX(first, rules->ranges[low].first);
        return n;
}

bool store_rules_keep(const struct store_rules *rules, const struct pack_row *row) {
        if (row->expires_at_ms > 0 && row->expires_at_ms <= rules->expiry_horizon_ms)
                return false;

        return store_rules_count_dead(
                       rules, row->partition_id, row->base_offset, row->next_offset) <
               row->next_offset - row->base_offset;
}

static uint64_t count_live(const struct store_rules *rules, const struct pack_row *row) {
        return row->next_offset - row->base_offset -
               store_rules_count_dead(rules, row->partition_id, row->base_offset, row->next_offset);
}

bool store_rules_thin(const struct store_rules *rules, const struct pack_row *row) {
        const struct store_rule *rule = store_rule(rules, row->partition_id);

        return rule && rule->thins_batches && row->n_bytes >= THINNED_BYTES_MIN &&
               2 * count_live(rules, row) <= row->n_records;
}

static uint64_t purge_offset(const struct store_rules *rules, uint64_t partition_id) {
        const struct store_rule *rule = store_rule(rules, partition_id);

        return rule ? rule->purge_offset : UINT64_MAX;
}

/* Returns the digest of the last rule whose partition is below @id, or is @id if @is_included. */
static uint64_t digest_up_to(const struct store_rules *rules, uint64_t id, bool is_included) {
        size_t low = 0, high = rules->n_rules;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;
                const uint64_t found = rules->rules[middle].partition_id;

                if (found < id || (found == id && is_included))
                        low = middle + 1;
                else
                        high = middle;
        }
        return low > 0 ? rules->rules[low - 1].digest : 0;
}

uint64_t store_rules_digest(const struct store_rules *rules,
                            const struct pack *p,
                            const struct pack_usage *usage) {
        uint64_t sum = rules->expiry_horizon_ms >= usage->expires_ms
                               ? (uint64_t) rules->expiry_horizon_ms
                               : 0;

        for (const struct pack_span *s = p->notes.spans; s < p->notes.spans + p->notes.n_spans; s++)
                sum += digest_up_to(rules, s->last, /* is_included= */ true) -
                       digest_up_to(rules, s->first, /* is_included= */ false);
        return sum;
}

/* Every term only grows, so the sum changes whenever more of the pack is deleted or purged. */
static uint64_t signature(const struct pack *p, const struct store_rules *rules) {
        uint64_t sum = 0;

        for (const struct pack_extent *e = p->extents; e < p->extents + p->n_extents; e++) {
                const uint64_t purged = purge_offset(rules, e->partition_id);

                sum += store_rules_count_dead(
                        rules, e->partition_id, e->first_offset, e->next_offset);
                if (purged > e->first_offset)
                        sum += MIN(purged, e->next_offset) - e->first_offset;
                if (rules->expiry_horizon_ms >= e->min_expires_ms)
                        sum += (uint64_t) MIN(rules->expiry_horizon_ms, e->max_expires_ms);
        }
        return sum;
}

static int count_extent(struct pack_cursor *c,
                        const struct pack_extent *e,
                        const struct store_rules *rules,
                        struct pack_usage *usage) {
        const uint64_t n_dead =
                store_rules_count_dead(rules, e->partition_id, e->first_offset, e->next_offset);
        const uint64_t purged = purge_offset(rules, e->partition_id);
        struct pack_row row;
        int r;

        usage->expires_ms = MIN(usage->expires_ms, e->min_expires_ms);
        usage->has_lost |= e->n_lost > 0;
        if (n_dead == e->next_offset - e->first_offset ||
            (e->max_expires_ms > 0 && e->max_expires_ms <= rules->expiry_horizon_ms)) {
                usage->must_erase |= e->first_offset < purged;
                usage->has_deleted |= e->partition_id != 0; /* partition 0 has no messages */
                return 0;
        }
        if (n_dead == 0 && e->min_expires_ms > rules->expiry_horizon_ms) {
                usage->live_bytes += e->n_bytes + (uint64_t) e->n_rows * PACK_ROW_BYTES;
                usage->live_rows += e->n_rows;
                return 0;
        }

        pack_cursor_begin(c, e);
        while ((r = pack_cursor_next(c, &row)) > 0)
                if (store_rules_keep(rules, &row)) {
                        const bool is_sparse =
                                !usage->keeps_batches && store_rules_thin(rules, &row);

                        usage->live_bytes +=
                                PACK_ROW_BYTES +
                                (is_sparse ? row.n_bytes * count_live(rules, &row) / row.n_records
                                           : row.n_bytes);
                        usage->has_sparse_batches |= is_sparse;
                        usage->live_rows++;
                } else {
                        usage->must_erase |= row.base_offset < purged;
                        usage->has_deleted = true;
                }
        return r;
}

int pack_count_usage(struct pack_cursor *c,
                     const struct store_rules *rules,
                     struct pack_usage *usage) {
        const struct pack *p = c->pack;
        struct pack_usage next = {
                .is_known = true,
                .signature = signature(p, rules),
                .expires_ms = INT64_MAX,
                .is_scattered = usage->is_scattered,
                .is_mixed = usage->is_mixed,
                .is_padded = usage->is_padded,
                .is_corrupt = usage->is_corrupt,
                .keeps_batches = usage->keeps_batches,
                .dying_usec = usage->dying_usec,
        };

        if (usage->is_known && usage->signature == next.signature)
                return 0;

        for (size_t i = 0; i < p->n_extents; i++) {
                const int r = count_extent(c, p->extents + i, rules, &next);

                if (r < 0)
                        return r;
        }
        *usage = next;
        return 0;
}
