/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the store that goes with a received log: log/install.h. */
#include "base/alloc.h"
#include "log/install.h"
#include "log/segments/segment.h"
#include "log/store/gaps.h"
#include "log/store/store-rewrite.h"

struct building {
        struct io *io;
        const char *incoming;
        struct store *next;
        const struct store *own;
        size_t n_kept; /* of own's packs */
        uint64_t keep_index;
};

/* A range that the pack itself records as lost is not corruption. */
static int on_bad_row(_unused_ void *userdata, const struct pack_row *row) {
        return row->n_bytes > 0 ? -EILSEQ : 0;
}

int incoming_verify_pack(
        struct io *io, const char *dir, uint64_t shard, uint64_t id, uint64_t *n_corrupt) {
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(pack_unrefp) struct pack *p = NULL;
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = io,
                                                             .ahead_bytes = STORE_STEP_BYTES };
        struct pack_info info;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = pack_read_info(io, incoming, shard, id, &info);
        if (r >= 0)
                r = pack_open(io, incoming, shard, &info, &p);
        if (r == -EBADMSG || (r >= 0 && p->health != PACK_INTACT)) {
                ++*n_corrupt;
                return 0;
        }
        if (r < 0)
                return r;

        c.pack = p;
        c.is_strict = true; /* or corrupt rows would look like a lost range */
        r = pack_verify(&c, &(struct pack_place){ 0 }, UINT64_MAX, on_bad_row, NULL);
        *n_corrupt += r == -EILSEQ;
        return r == -EILSEQ ? 0 : r;
}

uint64_t install_keep_index(const struct store *own) {
        for (size_t i = 0; i < own->n_packs; i++)
                if (own->packs[i]->health == PACK_UNREADABLE)
                        return own->packs[i]->info.first_index - 1;
        return own->last_index;
}

static int read_sent(struct building *b, uint64_t n_bytes) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" SENT_MANIFEST_NAME, b->incoming);
        _cleanup_(mem_freep) uint8_t *bytes = mem_alloc(n_bytes);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        ssize_t n;

        if (!path || !bytes)
                return -ENOMEM;
        n = io_open(b->io, path, IO_OPEN_READ, &file);
        if (n >= 0)
                n = io_pread(file, bytes, n_bytes, 0, /* flags= */ 0);
        if (n < 0)
                return (int) n;

        return store_decode(b->io, b->incoming, b->own->shard, bytes, (size_t) n, &b->next);
}

/* A lost range has no entry index. It is cut to the offsets that the receiver's packs do not have. */
static int
cut_lost(void *userdata, const struct pack_row *row, const uint8_t *batch, struct pack_writer *w) {
        const struct building *b = userdata;
        const struct pack_extent *e = NULL;
        struct pack_row rest = *row;
        int r;

        for (size_t i = b->n_kept; !batch && !e && i > 0; i--)
                e = pack_extent(b->own->packs[i - 1], row->partition_id);
        if (!e || e->next_offset <= row->base_offset)
                return 0;
        if (e->next_offset >= row->next_offset)
                return 1;

        rest.base_offset = e->next_offset;
        rest.n_bytes = 0;
        r = pack_writer_add(w, &rest, NULL);
        return r < 0 ? r : 1;
}

/* Sets @ret to the part of the pack at position @at that follows keep_index, or to NULL if it has none. */
static int cut_pack(struct building *b, size_t at, struct pack **ret) {
        _cleanup_(store_rewrite_freep) struct store_rewrite *w = NULL;
        const struct pack *p = b->next->packs[at];
        struct pack_info info = p->info;
        struct pack *const *results;
        uint64_t n_bytes = 0;
        int r;

        if (p->health == PACK_UNREADABLE) {
                info.first_index = b->keep_index + 1;
                r = pack_open(/* io= */ NULL, b->incoming, b->next->shard, &info, ret);
        } else {
                r = store_rewrite_new(b->io,
                                      &(struct store_rewrite_order){
                                              .dir = b->incoming,
                                              .store = b->next,
                                              .at = at,
                                              .n_packs = 1,
                                              .after_index = b->keep_index,
                                              .may_lose = true,
                                              .edit = cut_lost,
                                              .userdata = b,
                                      },
                                      &w);
                while (r >= 0 && (r = store_rewrite_step(w, &n_bytes)) > 0)
                        ;
                if (r >= 0 && store_rewrite_results(w, &results) > 0)
                        *ret = pack_ref(results[0]);
        }
        if (*ret)
                pack_set_notes(*ret, &p->notes);
        return r;
}

/* Removes from the sender's store everything up to keep_index. */
static int cut_sent(struct building *b) {
        struct pack *cut[PACK_SLOTS] = {};
        struct store *s = b->next;
        size_t n = 0;
        int r;

        while (n < s->n_packs && s->packs[n]->info.last_index <= b->keep_index)
                n++;
        r = store_replace(s, 0, n, NULL);
        if (r < 0 || s->n_packs == 0 || s->packs[0]->info.first_index > b->keep_index)
                return r;

        n = store_stretch_end(s, 0);
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = cut_pack(b, i, cut + i);
        if (r >= 0)
                r = store_replace(s, 0, n, NULL);
        for (size_t i = 0; i < n; i++) {
                if (r >= 0 && cut[i])
                        r = store_insert(s, cut[i]);
                pack_unref(cut[i]);
        }
        return r;
}

/* A file that has gone missing makes the pack unreadable, as it is in the receiver's own store. */
static int link_file(struct building *b, const char *path, uint64_t id, const char *suffix) {
        _cleanup_(mem_freep) char *to = segment_path(b->incoming, id, suffix);
        const int r = to ? io_link(b->io, path, to) : -ENOMEM;

        return r == -ENOENT ? 0 : r;
}

/* The links keep the files even if the receiver's cleaner removes them before the installation. */
static int add_own(struct building *b) {
        for (size_t i = 0; i < b->n_kept; i++) {
                const struct pack *own = b->own->packs[i];
                _cleanup_(pack_unrefp) struct pack *p = NULL;
                int r;

                r = link_file(b, own->path, own->info.id, PACK_SUFFIX);
                if (r >= 0 && own->info.has_segment)
                        r = link_file(b, own->data_path, own->info.id, PACK_SEGMENT_SUFFIX);
                if (r >= 0)
                        r = pack_open(b->io, b->incoming, b->own->shard, &own->info, &p);
                if (r >= 0) {
                        pack_set_notes(p, &own->notes);
                        r = store_replace(b->next, i, 0, p);
                }
                if (r < 0)
                        return r;
        }
        return 0;
}

/* The end offset of a partition in the receiver's packs that stay. */
static uint64_t kept_next_offset(const struct building *b, const struct store_partition *p) {
        const struct pack_extent *e = NULL;

        if (b->keep_index == b->own->last_index)
                return p->next_offset;

        for (size_t i = b->n_kept; i > 0 && !e; i--)
                e = pack_extent(b->own->packs[i - 1], p->id);
        return e ? e->next_offset : 0;
}

static bool
mix(const struct building *b, struct store_partition *sent, struct store_partition own) {
        if (!store_partition_may_mix(sent, &own))
                own.compacted_offset = gaps_current_offset(b->own, &own);
        if (!store_partition_may_mix(sent, &own))
                return false;

        store_partition_mix(sent, &own);
        return true;
}

static int merge_partitions(struct building *b, bool has_sent) {
        for (size_t i = 0; i < b->own->n_partitions; i++) {
                const struct store_partition *own = b->own->partitions + i;
                const bool is_mixed = has_sent && store_partition(b->next, own->id);
                struct store_partition *p;
                int r;

                r = store_get_partition(b->next, own->id, &p);
                if (r < 0)
                        return r;
                p->next_offset = MAX(p->next_offset, kept_next_offset(b, own));
                p->evicted_offset =
                        MAX(p->evicted_offset, MIN(own->evicted_offset, p->next_offset));
                if (!is_mixed) {
                        p->compacted_offset = MIN(own->compacted_offset, p->next_offset);
                        p->tombstone_offset = MIN(own->tombstone_offset, p->next_offset);
                } else if (!mix(b, p, *own))
                        return -EXDEV;
        }
        return 0;
}

int incoming_build_store(struct io *io,
                         const char *dir,
                         const struct store *own,
                         uint64_t keep_index,
                         uint64_t sent_bytes) {
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(store_unrefp) struct store *next = NULL;
        struct building b = {
                .io = io, .incoming = incoming, .own = own, .keep_index = keep_index
        };
        bool has_sent;
        int r;

        if (!incoming)
                return -ENOMEM;
        if (sent_bytes == 0 && own->sequence == 0 && !own->is_lost)
                return 0;

        r = sent_bytes > 0 ? read_sent(&b, sent_bytes)
                           : store_open(io, incoming, own->shard, &b.next);
        if (r < 0)
                return r;
        next = b.next;
        while (b.n_kept < own->n_packs && own->packs[b.n_kept]->info.last_index <= keep_index)
                b.n_kept++;

        has_sent = next->last_index > keep_index;
        next->sequence = own->sequence + 1;
        if (keep_index > 0) {
                if (own->pruned_index > next->pruned_index) {
                        next->pruned_index = own->pruned_index;
                        next->pruned_term = own->pruned_term;
                }
                next->last_index = MAX(next->last_index, keep_index);
                next->last_time_ms = MAX(next->last_time_ms, own->last_time_ms);
                r = cut_sent(&b);
                if (r >= 0)
                        r = add_own(&b);
                if (r >= 0)
                        r = merge_partitions(&b, has_sent);
        }
        return r < 0 ? r : store_save(io, incoming, next);
}
