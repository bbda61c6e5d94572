/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the gaps in the leader's store. The invariants are those of gaps.h. */
#include "log/store/gaps.h"

#include "base/alloc.h"
#include "batch/filter.h"
#include "log/store/store-rewrite.h"

/* A search stops after the batch with which its result reaches this many gaps. They take 4 MiB. */
constexpr size_t GAPS_MAX = 1U << 18U;

struct gap_search {
        struct io *io;
        struct store *store;
        struct codec_context *codecs;
        struct store_rules question;
        struct store_rules result; /* its last rule is being searched, from compared.end on */
};

static void describe(const struct store *s, struct store_rule *rule) {
        const struct store_partition *p = store_partition(s, rule->partition_id);

        if (p && p->evicted_offset == 0) { /* I1 */
                rule->compacted_offset = p->compacted_offset;
                rule->tombstone_offset = p->tombstone_offset;
        }
}

void gaps_describe(const struct store *s, struct store_rules *rules) {
        for (size_t i = 0; i < rules->n_rules; i++)
                describe(s, rules->rules + i);
}

int gap_search_new(struct io *io,
                   struct store *s,
                   struct store_rules *question,
                   struct gap_search **ret) {
        struct gap_search *g = new0(struct gap_search, 1);

        if (g)
                g->codecs = codec_context_new();
        if (!g || !g->codecs) {
                mem_free(g);
                return -ENOMEM;
        }

        g->io = io;
        g->store = store_ref(s);
        g->question = *question;
        *question = (struct store_rules){};
        *ret = g;
        return 0;
}

struct gap_search *gap_search_free(struct gap_search *g) {
        if (!g)
                return nullptr;

        store_unref(g->store);
        codec_context_free(g->codecs);
        store_rules_done(&g->question);
        store_rules_done(&g->result);
        return mem_free(g);
}

static struct store_rule *current(struct gap_search *g) {
        return g->result.rules + g->result.n_rules - 1;
}

/* Notes that the leader has the offsets from @first up to @end. Those between the previous such
 * range and @first become a gap. */
static int keep(struct gap_search *g, uint64_t first, uint64_t end) {
        struct store_rule *rule = current(g);
        const int r = store_rules_add_range(
                &g->result, rule->compared.end, MIN(first, rule->compacted_offset));

        if (r >= 0)
                rule->compared.end = MAX(rule->compared.end, end);
        return r;
}

static int search_row(struct gap_search *g, struct pack_cursor *c, const struct pack_row *row) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        const uint8_t *batch;
        struct record record;
        struct batch_view v;
        int r;

        if (row->n_bytes == 0)
                return -EBADMSG; /* I1 */
        if (row->n_records == 0 || row->n_records == row->next_offset - row->base_offset)
                return keep(g, row->base_offset, row->next_offset);

        r = pack_cursor_batch(c, row, &batch);
        if (r >= 0)
                r = batch_view_init(batch, row->n_bytes, &v);
        if (r < 0)
                return r;
        /* A control batch, or one that cannot be decoded, is kept whole, because compaction does
         * not divide those either. */
        r = batch_is_control(&v) ? -EBADMSG : batch_iterator_init_checked(&it, &v, g->codecs);
        if (r == -EBADMSG)
                return keep(g, row->base_offset, row->next_offset);

        while (r >= 0 && batch_iterator_next(&it, &record) > 0)
                r = keep(g, (uint64_t) record.offset, (uint64_t) record.offset + 1);
        return r < 0 ? r : keep(g, row->next_offset, row->next_offset);
}

/* Continues the current partition in one pack, toward @end. */
static int search_pack(struct gap_search *g, uint64_t end, uint64_t *io_bytes) {
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = g->io };
        const struct store_rule *rule = current(g);
        const size_t at = store_find(g->store, rule->partition_id, rule->compared.end);
        const struct pack_extent *e;
        struct pack_row row;
        int r;

        if (at == g->store->n_packs || rule->compared.end >= rule->compacted_offset)
                return keep(g, end, end);

        c.pack = g->store->packs[at];
        c.ahead_bytes = c.pack->info.has_segment ? 0 : STORE_STEP_BYTES / 8;
        e = pack_extent(c.pack, rule->partition_id);
        if (!e)
                return -EBADMSG; /* I1 */

        r = pack_cursor_seek(&c, e, PACK_KEY_OFFSET, rule->compared.end);
        while (r >= 0 && (r = pack_cursor_next(&c, &row)) > 0) {
                if (row.next_offset <= rule->compared.end)
                        continue;
                r = row.base_offset >= end ? keep(g, end, end) : search_row(g, &c, &row);
                if (r < 0 || rule->compared.end >= end || g->result.n_ranges >= GAPS_MAX ||
                    c.n_bytes_read >= STORE_STEP_BYTES) {
                        *io_bytes += c.n_bytes_read;
                        return r;
                }
        }
        *io_bytes += c.n_bytes_read;
        return r < 0 ? r : keep(g, rule->compared.end, e->next_offset);
}

int gap_search_step(struct gap_search *g) {
        uint64_t n_bytes = 0;

        while (g->result.n_ranges < GAPS_MAX) {
                const size_t n = g->result.n_rules;
                const struct store_rule *asked = g->question.rules + n;
                int r;

                if (n_bytes >= STORE_STEP_BYTES)
                        return 1;
                if (n > 0 && current(g)->compared.end < asked[-1].compared.end) {
                        r = search_pack(g, asked[-1].compared.end, &n_bytes);
                        if (r < 0)
                                return r;
                        continue;
                }
                if (n == g->question.n_rules)
                        break;

                r = store_rules_add_partition(&g->result, asked->partition_id, 0);
                if (r < 0)
                        return r;
                current(g)->compared.first = current(g)->compared.end = asked->compared.first;
                describe(g->store, current(g));
        }
        return 0;
}

const struct store_rules *gap_search_result(struct gap_search *g) {
        if (g->result.n_rules > 0 && current(g)->compared.end == current(g)->compared.first)
                g->result.n_rules--;
        return &g->result;
}
