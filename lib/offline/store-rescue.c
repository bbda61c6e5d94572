/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the packs of a store whose manifest is lost. A crash may have left packs beside those that replaced them, and
 * it may have come before all of the replacements were written. The old packs are all there in that case.
 */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "offline/store-walk.h"

/* Of two packs with the same partition, the one that sorts first is used. Normally that is the
 * replacement, which covers more entries or has fewer bytes. If the replacement is one of several
 * siblings, the old pack sorts first, because the other siblings may be missing. */
static int compare_infos(const void *a, const void *b) {
        const struct pack_info *x = a, *y = b;

        return CMP(x->first_index, y->first_index) ?: CMP(y->last_index, x->last_index) ?: CMP(x->slot.n_written > 1, y->slot.n_written > 1) ?:
               (x->slot.n_written > 1 ? CMP(y->n_extents, x->n_extents) : 0) ?: CMP(x->data_bytes, y->data_bytes);
}

static int read_trailers(
        struct io *io, const char *dir, uint64_t shard, struct pack_info **ret, size_t *ret_n) {
        _cleanup_(mem_freep) struct pack_info *infos = NULL;
        size_t n_names, n = 0;
        char **names;
        int r;

        r = io_list(io, dir, &names, &n_names);
        if (r < 0)
                return r;
        infos = new (struct pack_info, n_names + 1);
        r = infos ? 0 : -ENOMEM;
        for (size_t i = 0; i < n_names && r >= 0; i++) {
                uint64_t id;

                if (!pack_name_parse(names[i], &id) || !strstr(names[i], PACK_SUFFIX))
                        continue;
                r = pack_read_info(io, dir, shard, id, infos + n);
                n += r >= 0;
                if (r == -EBADMSG || r == -ENOENT || r == -EIO)
                        r = 0;
        }
        io_names_free(names, n_names);
        if (r < 0)
                return r;

        qsort(infos, n, sizeof(*infos), compare_infos);
        *ret = TAKE_PTR(infos);
        *ret_n = n;
        return 0;
}

/* Whether the @n packs from @all on, which have the same range of entries, are the incomplete
 * result of a merge that did not finish. */
static bool
is_unfinished_merge(const struct pack_info *all, size_t n, const struct pack_info *end) {
        bool lacks_packs = false, has_last = false;

        for (size_t i = 0; i < n; i++)
                lacks_packs |= all[i].slot.n_written > n;
        for (const struct pack_info *x = all + n; x < end && x->first_index <= all->last_index; x++)
                has_last |= x->last_index == all->last_index;
        return lacks_packs && has_last && all[n].first_index == all->first_index;
}

/* Whether @p may join the packs from position @at on, which have the same range. */
static bool is_sibling(const struct store *s, size_t at, const struct pack *p) {
        if (s->n_packs - at == PACK_SLOTS)
                return false;
        for (; at < s->n_packs; at++) {
                if (!p->info.slot.is_set || !s->packs[at]->info.slot.is_set)
                        return false;
                for (size_t i = 0; i < p->n_extents; i++)
                        if (pack_extent(s->packs[at], p->extents[i].partition_id))
                                return false;
        }
        return true;
}

static int add_pack(struct store *s, size_t n_siblings, struct pack *p) {
        int r;

        p->info.slot.number = (uint8_t) n_siblings;
        s->last_index = p->info.last_index;
        s->last_time_ms = MAX(s->last_time_ms, p->info.last_time_ms);
        r = store_replace(s, s->n_packs, 0, p);

        for (size_t i = 0; i < p->n_extents && r >= 0; i++) {
                struct store_partition *partition;

                r = store_get_partition(s, p->extents[i].partition_id, &partition);
                if (r >= 0)
                        partition->next_offset =
                                MAX(partition->next_offset, p->extents[i].next_offset);
        }
        return r;
}

/* Adds the readable packs first, because an unreadable one may be a leftover whose segment has been
 * unlinked, and must not displace its replacement. */
static int add_stretch(
        struct io *io, const char *dir, const struct pack_info *all, size_t n, struct store *s) {
        const size_t at = s->n_packs;
        int r = 0;

        for (size_t i = 0; i < 2 * n && r >= 0; i++) {
                _cleanup_(pack_unrefp) struct pack *p = NULL;

                r = pack_open(io, dir, s->shard, all + i % n, &p);
                if (r >= 0 && (p->health == PACK_UNREADABLE) == (i >= n) && is_sibling(s, at, p))
                        r = add_pack(s, s->n_packs - at, p);
        }
        return r;
}

int store_open_rescuing(struct io *io, const char *dir, uint64_t shard, struct store **ret) {
        _cleanup_(mem_freep) struct pack_info *infos = NULL;
        _cleanup_(store_unrefp) struct store *s = NULL;
        size_t n = 0;
        int r;

        r = store_open_unlocked(io, dir, shard, &s);
        if (r >= 0 && s->is_lost)
                r = read_trailers(io, dir, shard, &infos, &n);
        for (size_t i = 0, end = 0; i < n && r >= 0; i = end) {
                while (end < n && infos[end].first_index == infos[i].first_index &&
                       infos[end].last_index == infos[i].last_index)
                        end++;
                if (infos[i].first_index > s->last_index &&
                    !is_unfinished_merge(infos + i, end - i, infos + n))
                        r = add_stretch(io, dir, infos + i, end - i, s);
        }
        if (r < 0)
                return r;

        *ret = TAKE_PTR(s);
        return 0;
}
