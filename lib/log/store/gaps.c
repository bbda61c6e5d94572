/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the leader's gaps from a replica's store. The invariants are those of gaps.h. */
#include "log/store/gaps.h"

#include "base/alloc.h"
#include "batch/filter.h"

/* The most partitions in one question, so that the response fits into a frame together with the
 * leader's deletions. */
constexpr size_t ASKED_PARTITIONS_MAX = 1U << 15U;

struct gap_removal {
        struct store_rules gaps; /* store_rule.compared is empty if a rule is not used */
        size_t at;
        uint64_t live_bytes, freed_bytes; /* estimates */
        bool has_gaps, is_required /* I4 */, is_skipped;
        const struct store_rule *rule; /* of the current batch */
};

/* ---- Rounds ---- */

static bool has_ended(const struct store *s, const struct store_partition *p) {
        return store_find(s, p->id, p->compared_end) == s->n_packs;
}

/* Returns the offset up to which the round has caught up with the leader's compaction. No message
 * that the round has passed is superseded by a message below that offset. */
static uint64_t round_offset(const struct store_partition *p) {
        return MAX(p->compacted_offset, p->has_skipped ? 0 : p->current_offset);
}

uint64_t gaps_current_offset(const struct store *s, const struct store_partition *p) {
        if (!has_ended(s, p))
                return p->compacted_offset;
        return p->compared_end == 0 ? UINT64_MAX : round_offset(p);
}

/* The place at which the comparison of a partition continues. */
struct place {
        uint64_t offset;
        size_t at; /* n_packs: nothing is to be compared */
        bool is_repeated;
};

static struct place next_place(const struct store *s, const struct store_rule *leader) {
        const struct store_partition *p = store_partition(s, leader->partition_id);
        struct place x = { .at = s->n_packs };

        if (!p || leader->compacted_offset <= p->compacted_offset)
                return x;

        x.is_repeated = has_ended(s, p);
        if (leader->tombstone_offset <= round_offset(p) && /* I2 */
            (!x.is_repeated || leader->compacted_offset <= p->current_offset))
                x.offset = p->compared_end;
        x.at = store_find(s, p->id, x.offset);
        if (x.at < s->n_packs &&
            (!pack_extent(s->packs[x.at], p->id) || s->packs[x.at]->usage.is_corrupt))
                x.at = s->n_packs;
        return x;
}

/* Returns the position of the next pack to compare, or n_packs. Repeated rounds go last, because a
 * topic that is compacted often would otherwise starve the others. */
static size_t next_pack(const struct store *s, const struct store_rules *leader) {
        size_t at[2] = { s->n_packs, s->n_packs };

        for (size_t i = 0; i < leader->n_rules; i++) {
                const struct place x = next_place(s, leader->rules + i);

                at[x.is_repeated] = MIN(at[x.is_repeated], x.at);
        }
        return at[false] < s->n_packs ? at[false] : at[true];
}

/* Returns the offsets of the partition that are to be compared next. The range is empty unless they
 * are in the pack at position @at. */
static struct store_range
next_range(const struct store *s, const struct store_rule *leader, size_t at) {
        const struct pack_extent *e = pack_extent(s->packs[at], leader->partition_id);
        const struct place x = e ? next_place(s, leader) : (struct place){};

        if (!e || x.at != at)
                return (struct store_range){};
        return (struct store_range){ MAX(x.offset, e->first_offset), e->next_offset };
}

int gaps_ask(const struct store *s,
             const struct store_rules *leader,
             struct store_rules *question) {
        const size_t at = next_pack(s, leader);

        if (at == s->n_packs)
                return 0;

        for (size_t i = 0; i < leader->n_rules && question->n_rules < ASKED_PARTITIONS_MAX; i++) {
                const struct store_range range = next_range(s, leader->rules + i, at);

                if (range.first >= range.end)
                        continue;
                if (store_rules_add_partition(question, leader->rules[i].partition_id, 0) < 0)
                        return -ENOMEM;
                question->rules[question->n_rules - 1].compared = range;
        }
        return 0;
}

/* ---- Removing ---- */

static uint64_t count_gone(const struct gap_removal *x,
                           const struct store_rule *rule,
                           uint64_t first,
                           uint64_t end) {
        first = MAX(first, rule->compared.first);
        end = MIN(end, rule->compared.end);
        return first < end ? store_rules_count_dead(&x->gaps, rule->partition_id, first, end) : 0;
}

/* Limits @rule to the offsets that are to be compared now, because the store may have changed since
 * the question was sent. Returns false if none are left. */
static bool take_rule(struct gap_removal *x, const struct store *s, struct store_rule *rule) {
        const struct store_range due = next_range(s, rule, x->at);
        const struct pack_extent *e = pack_extent(s->packs[x->at], rule->partition_id);
        uint64_t n_gone, n_kept;

        if (due.first >= due.end || due.first < rule->compared.first ||
            due.first >= rule->compared.end) {
                rule->compared = (struct store_range){};
                return false;
        }

        rule->compared = (struct store_range){ due.first, MIN(due.end, rule->compared.end) };
        n_gone = count_gone(x, rule, due.first, due.end);
        n_kept = e->next_offset - e->first_offset - n_gone;
        x->has_gaps |= n_gone > 0;
        x->is_required |=
                rule->tombstone_offset > store_partition(s, rule->partition_id)->compacted_offset;
        if (n_kept < e->n_records)
                x->freed_bytes += (uint64_t) ((unsigned __int128) e->n_bytes *
                                              (e->n_records - n_kept) / e->n_records);
        return true;
}

int gap_removal_new(const struct store *s,
                    struct store_rules *gaps,
                    uint64_t free_bytes,
                    struct gap_removal **ret) {
        const size_t at = next_pack(s, gaps);
        struct gap_removal *x;
        bool is_used = false;

        if (at == s->n_packs)
                return 0;
        x = new0(struct gap_removal, 1);
        if (!x)
                return -ENOMEM;

        x->gaps = *gaps;
        *gaps = (struct store_rules){};
        x->at = at;
        x->live_bytes = s->packs[at]->usage.is_known ? s->packs[at]->usage.live_bytes
                                                     : pack_disk_bytes(&s->packs[at]->info);
        for (size_t i = 0; i < x->gaps.n_rules; i++)
                is_used |= take_rule(x, s, x->gaps.rules + i);
        x->live_bytes -= MIN(x->live_bytes, x->freed_bytes);
        x->is_skipped = x->has_gaps && !x->is_required &&
                        (x->freed_bytes == 0 ||
                         (x->live_bytes > free_bytes && x->live_bytes > 7 * x->freed_bytes));
        *ret = is_used ? x : gap_removal_free(x);
        return is_used;
}

struct gap_removal *gap_removal_free(struct gap_removal *x) {
        if (x)
                store_rules_done(&x->gaps);
        return mem_free(x);
}

bool gap_removal_pack(const struct gap_removal *x, size_t *ret_at, uint64_t *ret_live_bytes) {
        *ret_at = x->at;
        *ret_live_bytes = x->live_bytes;
        return x->has_gaps && !x->is_skipped;
}

static bool keeps(void *userdata, const struct record *record) {
        const struct gap_removal *x = userdata;
        const uint64_t offset = (uint64_t) record->offset;

        return count_gone(x, x->rule, offset, offset + 1) == 0;
}

int gap_removal_edit(void *removal,
                     const struct pack_row *row,
                     const uint8_t *batch,
                     struct pack_writer *w) {
        _cleanup_(slice_done) struct slice rest = {};
        struct gap_removal *x = removal;
        struct pack_row edited = *row;
        struct batch_view v;
        uint64_t n_gone;
        int r;

        x->rule = store_rule(&x->gaps, row->partition_id);
        n_gone = x->rule ? count_gone(x, x->rule, row->base_offset, row->next_offset) : 0;
        if (n_gone == row->next_offset - row->base_offset)
                return 1;
        if (n_gone == 0 || !batch)
                return 0;

        r = batch_view_init(batch, row->n_bytes, &v);
        if (r >= 0)
                r = batch_filter(&v,
                                 /* context= */ nullptr,
                                 &(struct batch_selector){ .keeps = keeps, .userdata = x },
                                 &rest);
        if (r <= 0 || rest.size == 0)
                return r;

        edited.n_bytes = (uint32_t) rest.size;
        r = pack_row_describe(&edited, rest.data);
        if (r >= 0)
                r = pack_writer_add(w, &edited, rest.data);
        return r < 0 ? r : 1;
}

int gap_removal_record(const struct gap_removal *x, struct store *next) {
        for (const struct store_rule *g = x->gaps.rules; g < x->gaps.rules + x->gaps.n_rules; g++) {
                struct store_partition *p;

                if (g->compared.end == 0)
                        continue;
                if (store_get_partition(next, g->partition_id, &p) < 0)
                        return -ENOMEM;

                if (next_place(next, g).offset == 0) {
                        p->current_offset = UINT64_MAX;
                        p->has_skipped = false;
                }
                p->current_offset = MIN(p->current_offset, g->compacted_offset);
                p->has_skipped |= x->is_skipped;
                p->compared_end = g->compared.end;
                p->compacted_offset =
                        MAX(p->compacted_offset, MIN(round_offset(p), p->compared_end));
                p->tombstone_offset =
                        MAX(p->tombstone_offset, MIN(g->tombstone_offset, p->compared_end));
                p->n_mixes++; /* invalidates a compaction that has begun */
        }
        return 0;
}
