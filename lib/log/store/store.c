/* SPDX-License-Identifier: Apache-2.0 */
/* The manifest and the versions of a store. Reading messages is in log/read/store-read.c. */
#include "log/store/store.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/map.h"

#define MANIFEST_MAGIC UINT32_C(0x464d5244) /* "DRMF" */
#define MANIFEST_VERSION 1u
/* Adds the evicted offsets. It is written only if there are any, so older releases can read all others. */
#define MANIFEST_VERSION_EVICTED 2u
/* Also has the notes of each pack. It is written only if a pack has a slot. */
#define MANIFEST_VERSION_NOTES 3u
/* Also has pruned_index and pruned_term. It is written only if they are set. */
#define MANIFEST_VERSION_PRUNED 4u
#define MANIFEST_NEW_NAME STORE_MANIFEST_NAME ".new"
#define MANIFEST_HEADER_BYTES 56u
#define MANIFEST_PARTITION_BYTES 32u
#define MANIFEST_BYTES_MAX (UINT64_C(1) << 30)
/* The two copies share no sector and no page. */
#define MANIFEST_ALIGN_BYTES 4096u

static struct store *store_new(uint64_t shard) {
        struct store *s = new0(struct store, 1);

        if (s)
                *s = (struct store){ .n_refs = 1, .shard = shard };
        return s;
}

struct store *store_ref(struct store *s) {
        assert(s->n_refs > 0);
        s->n_refs++;
        return s;
}

struct store *store_unref(struct store *s) {
        if (!s || --s->n_refs > 0)
                return NULL;

        for (size_t i = 0; i < s->n_packs; i++)
                pack_unref(s->packs[i]);
        mem_free(s->packs);
        mem_free(s->partitions);
        return mem_free(s);
}

/* The position of the first partition whose id is at least @id. */
static size_t partition_place(const struct store *s, uint64_t id) {
        size_t low = 0, high = s->n_partitions;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;

                if (s->partitions[middle].id < id)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low;
}

const struct store_partition *store_partition(const struct store *s, uint64_t id) {
        const size_t i = partition_place(s, id);

        return i < s->n_partitions && s->partitions[i].id == id ? s->partitions + i : NULL;
}

uint64_t store_next_offset(const struct store *s, uint64_t partition_id) {
        const struct store_partition *p = store_partition(s, partition_id);

        return p ? p->next_offset : 0;
}

uint64_t store_evicted_offset(const struct store *s, uint64_t partition_id) {
        const struct store_partition *p = store_partition(s, partition_id);

        return p ? p->evicted_offset : 0;
}

uint64_t store_bytes(const struct store *s) {
        uint64_t n = 0;

        for (size_t i = 0; i < s->n_packs; i++)
                n += pack_disk_bytes(&s->packs[i]->info);
        return n;
}

static bool are_siblings(const struct pack *a, const struct pack *b) {
        return a->info.first_index == b->info.first_index &&
               a->info.last_index == b->info.last_index;
}

size_t store_stretch_begin(const struct store *s, size_t at) {
        while (at > 0 && are_siblings(s->packs[at - 1], s->packs[at]))
                at--;
        return at;
}

size_t store_stretch_end(const struct store *s, size_t at) {
        while (at + 1 < s->n_packs && are_siblings(s->packs[at], s->packs[at + 1]))
                at++;
        return at + 1;
}

struct pack *store_match(const struct store *s, size_t *at, const struct pack_info *info) {
        while (*at < s->n_packs && s->packs[*at]->info.first_index < info->first_index)
                ++*at;
        for (size_t i = *at; i < s->n_packs && s->packs[i]->info.first_index == info->first_index;
             i++)
                if (s->packs[i]->info.id == info->id)
                        return s->packs[i];
        return NULL;
}

bool store_sibling_has(const struct store *s, size_t at, uint64_t partition_id) {
        for (size_t i = store_stretch_begin(s, at), end = store_stretch_end(s, at); i < end; i++)
                if (i != at && pack_extent(s->packs[i], partition_id))
                        return true;
        return false;
}

bool store_may_have_lost(const struct store *s, size_t at, uint64_t partition_id) {
        return s->packs[at]->health == PACK_UNREADABLE &&
               pack_may_have(s->packs[at], partition_id) && !store_sibling_has(s, at, partition_id);
}

size_t store_find(const struct store *s, uint64_t partition_id, uint64_t offset) {
        size_t low = 0, high = s->n_packs;

        /* Afterwards, low follows the last pack whose extent begins at or before the offset (I1). */
        while (low < high) {
                const size_t middle = low + (high - low) / 2;
                const struct pack_extent *e = NULL;
                size_t i;

                for (i = middle; i < high && !e; i++)
                        e = pack_extent(s->packs[i], partition_id);
                if (e && e->first_offset <= offset)
                        low = i;
                else
                        high = middle;
        }

        for (low -= low > 0; low < s->n_packs; low++) {
                const struct pack_extent *e = pack_extent(s->packs[low], partition_id);

                if (e ? e->next_offset > offset : store_may_have_lost(s, low, partition_id))
                        break;
        }
        /* An unreadable pack cannot hold an offset that the next readable one begins with. */
        for (size_t i = low; i < s->n_packs; i++) {
                const struct pack_extent *e = pack_extent(s->packs[i], partition_id);

                if (e)
                        return e->first_offset <= offset ? i : low;
        }
        return low;
}

bool store_name_is_valid(const char *name) {
        uint64_t id;

        return streq(name, STORE_MANIFEST_NAME) || pack_name_parse(name, &id);
}

/* ---- Changing ---- */

int store_copy(const struct store *s, struct store **ret) {
        _cleanup_(store_unrefp) struct store *next = store_new(s->shard);

        if (!next || !grow(next->packs, next->n_packs_allocated, s->n_packs) ||
            !grow(next->partitions, next->n_partitions_allocated, s->n_partitions))
                return -ENOMEM;

        next->sequence = s->sequence + 1;
        next->last_index = s->last_index;
        next->last_time_ms = s->last_time_ms;
        for (size_t i = 0; i < s->n_packs; i++)
                next->packs[next->n_packs++] = pack_ref(s->packs[i]);
        for (size_t i = 0; i < s->n_partitions; i++)
                next->partitions[next->n_partitions++] = s->partitions[i];

        *ret = TAKE_PTR(next);
        return 0;
}

static bool may_precede(const struct pack *a, const struct pack *b) {
        return are_siblings(a, b) ? a->info.slot.is_set && a->info.slot.number < b->info.slot.number
                                  : a->info.last_index < b->info.first_index;
}

int store_replace(struct store *s, size_t at, size_t n, struct pack *pack) {
        const size_t n_new = pack ? 1 : 0;

        assert(s->n_refs == 1);
        assert(at + n <= s->n_packs);

        if (pack && (pack->info.last_index > s->last_index ||
                     (at > 0 && !may_precede(s->packs[at - 1], pack)) ||
                     (at + n < s->n_packs && !may_precede(pack, s->packs[at + n]))))
                return -EINVAL; /* I1 */
        if (!grow(s->packs, s->n_packs_allocated, s->n_packs + 1))
                return -ENOMEM;

        if (pack)
                pack_ref(pack);
        for (size_t i = at; i < at + n; i++)
                pack_unref(s->packs[i]);
        memmove(s->packs + at + n_new,
                s->packs + at + n,
                (s->n_packs - at - n) * sizeof(struct pack *));
        s->n_packs = s->n_packs - n + n_new;
        if (pack)
                s->packs[at] = pack;
        return 0;
}

int store_insert(struct store *s, struct pack *pack) {
        size_t at = s->n_packs;

        while (at > 0 && may_precede(pack, s->packs[at - 1]))
                at--;
        return store_replace(s, at, 0, pack);
}

int store_get_partition(struct store *s, uint64_t id, struct store_partition **ret) {
        const size_t i = partition_place(s, id);

        assert(s->n_refs == 1);

        if (i == s->n_partitions || s->partitions[i].id != id) {
                if (!grow(s->partitions, s->n_partitions_allocated, s->n_partitions + 1))
                        return -ENOMEM;
                memmove(s->partitions + i + 1,
                        s->partitions + i,
                        (s->n_partitions++ - i) * sizeof(*s->partitions));
                s->partitions[i] = (struct store_partition){ .id = id };
        }

        *ret = s->partitions + i;
        return 0;
}

static const struct store_partition *or_untouched(const struct store_partition *p) {
        static const struct store_partition untouched;

        return p ?: &untouched;
}

bool store_partition_may_mix(const struct store_partition *a, const struct store_partition *b) {
        return or_untouched(a)->compacted_offset >= or_untouched(b)->tombstone_offset &&
               or_untouched(b)->compacted_offset >= or_untouched(a)->tombstone_offset;
}

void store_partition_mix(struct store_partition *to, const struct store_partition *other) {
        to->compacted_offset = MIN(to->compacted_offset, or_untouched(other)->compacted_offset);
        to->tombstone_offset = MAX(to->tombstone_offset, or_untouched(other)->tombstone_offset);
        to->n_mixes++;
        to->compared_end = to->current_offset = 0;
}

/* ---- The manifest ---- */

bool store_has_evicted(const struct store *s) {
        for (size_t i = 0; i < s->n_partitions; i++)
                if (s->partitions[i].evicted_offset > 0)
                        return true;
        return false;
}

static uint32_t manifest_version(const struct store *s) {
        if (s->pruned_index > 0)
                return MANIFEST_VERSION_PRUNED;
        for (size_t i = 0; i < s->n_packs; i++)
                if (s->packs[i]->info.slot.is_set || s->packs[i]->notes.dead_ms > 0)
                        return MANIFEST_VERSION_NOTES;
        return store_has_evicted(s) ? MANIFEST_VERSION_EVICTED : MANIFEST_VERSION;
}

int store_encode(const struct store *s, struct byte_writer *w) {
        const uint32_t version = manifest_version(s);
        const size_t start = w->size;
        size_t n, n_padding;
        uint8_t *p;

        assert(s->sequence > 0);

        byte_writer_le32(w, 0);
        byte_writer_le32(w, MANIFEST_MAGIC);
        byte_writer_le32(w, version);
        byte_writer_le32(w, 0);
        byte_writer_le64(w, s->shard);
        byte_writer_le64(w, s->sequence);
        byte_writer_le64(w, s->last_index);
        byte_writer_le64(w, (uint64_t) s->last_time_ms);
        byte_writer_le32(w, (uint32_t) s->n_packs);
        byte_writer_le32(w, (uint32_t) s->n_partitions);
        if (version >= MANIFEST_VERSION_PRUNED) {
                byte_writer_le64(w, s->pruned_index);
                byte_writer_le64(w, s->pruned_term);
        }
        for (size_t i = 0; i < s->n_packs; i++) {
                pack_info_encode(&s->packs[i]->info, w);
                if (version >= MANIFEST_VERSION_NOTES)
                        pack_notes_encode(&s->packs[i]->notes, w);
        }
        for (size_t i = 0; i < s->n_partitions; i++) {
                byte_writer_le64(w, s->partitions[i].id);
                byte_writer_le64(w, s->partitions[i].next_offset);
                byte_writer_le64(w, s->partitions[i].compacted_offset);
                byte_writer_le64(w, s->partitions[i].tombstone_offset);
                if (version >= MANIFEST_VERSION_EVICTED)
                        byte_writer_le64(w, s->partitions[i].evicted_offset);
        }

        n = ALIGN_TO(w->size - start, MANIFEST_ALIGN_BYTES);
        n_padding = n - (w->size - start);
        p = byte_writer_put(w, n_padding + n);
        if (!p)
                return -ENOMEM;
        memset(p, 0, n_padding);
        le32_store(w->data + start, crc32c(0, w->data + start + 4, n - 4));
        memcpy(p + n_padding, w->data + start, n);
        return 0;
}

static bool copy_is_intact(const uint8_t *p, size_t n) {
        return n >= MANIFEST_HEADER_BYTES && le32_load(p + 4) == MANIFEST_MAGIC &&
               le32_load(p) == crc32c(0, p + 4, n - 4);
}

static int decode_packs(struct io *io,
                        const char *dir,
                        struct byte_reader *b,
                        uint32_t version,
                        uint32_t n,
                        struct store *s) {
        for (uint32_t i = 0; i < n; i++) {
                _cleanup_(pack_unrefp) struct pack *pack = NULL;
                struct pack_notes notes = {};
                struct pack_info info;
                int r;

                r = pack_info_decode(b, &info);
                if (r >= 0 && version >= MANIFEST_VERSION_NOTES)
                        r = pack_notes_decode(b, &notes);
                if (r >= 0)
                        r = pack_open(io, dir, s->shard, &info, &pack);
                if (r >= 0) {
                        pack_set_notes(pack, &notes);
                        r = store_replace(s, s->n_packs, 0, pack);
                }
                if (r < 0)
                        return r == -EINVAL ? -EBADMSG : r;
        }
        return 0;
}

static int decode_partitions(struct byte_reader *b, uint32_t version, uint32_t n, struct store *s) {
        if (n > byte_reader_left(b) / MANIFEST_PARTITION_BYTES)
                return -EBADMSG;
        if (!grow(s->partitions, s->n_partitions_allocated, n))
                return -ENOMEM;

        for (uint32_t i = 0; i < n; i++) {
                struct store_partition *p = s->partitions + s->n_partitions++;

                *p = (struct store_partition){ .id = byte_reader_le64(b) };
                p->next_offset = byte_reader_le64(b);
                p->compacted_offset = byte_reader_le64(b);
                p->tombstone_offset = byte_reader_le64(b);
                p->evicted_offset = version >= MANIFEST_VERSION_EVICTED ? byte_reader_le64(b) : 0;
                if (b->failed || p->next_offset > INT64_MAX || p->evicted_offset > p->next_offset ||
                    (i > 0 && p->id <= p[-1].id))
                        return -EBADMSG;
        }
        return 0;
}

int store_decode(struct io *io,
                 const char *dir,
                 uint64_t shard,
                 const uint8_t *p,
                 size_t n,
                 struct store **ret) {
        _cleanup_(store_unrefp) struct store *s = store_new(shard);
        const size_t half = n / 2;
        uint32_t version, n_packs, n_partitions;
        struct byte_reader b;
        int r;

        if (!s)
                return -ENOMEM;
        if (half < MANIFEST_HEADER_BYTES)
                return -EBADMSG;

        s->has_bad_copy = memcmp(p, p + half, half) != 0;
        if (!copy_is_intact(p, half)) {
                p += half;
                if (!copy_is_intact(p, half))
                        return -EBADMSG;
        }
        version = le32_load(p + 8);
        if (version < MANIFEST_VERSION || version > MANIFEST_VERSION_PRUNED)
                return -EPROTONOSUPPORT;

        byte_reader_init(&b, p + 24, half - 24);
        s->sequence = byte_reader_le64(&b);
        s->last_index = byte_reader_le64(&b);
        s->last_time_ms = (int64_t) byte_reader_le64(&b);
        n_packs = byte_reader_le32(&b);
        n_partitions = byte_reader_le32(&b);
        if (version >= MANIFEST_VERSION_PRUNED) {
                s->pruned_index = byte_reader_le64(&b);
                s->pruned_term = byte_reader_le64(&b);
        }
        if (le64_load(p + 16) != shard || s->sequence == 0 || s->sequence > INT64_MAX)
                return -EBADMSG;

        r = decode_packs(io, dir, &b, version, n_packs, s);
        if (r >= 0)
                r = decode_partitions(&b, version, n_partitions, s);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(s);
        return 0;
}

static int
manifest_load(struct io *io, const char *dir, uint64_t shard, bool with_packs, struct store **ret) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" STORE_MANIFEST_NAME, dir);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        uint64_t n;
        int r;

        if (!path)
                return -ENOMEM;
        r = io_open(io, path, IO_OPEN_READ, &file);
        if (r >= 0)
                r = io_file_size(file, &n);
        if (r < 0)
                return r;
        if (n == 0 || n > MANIFEST_BYTES_MAX)
                return -EBADMSG;

        bytes = mem_alloc0(n);
        if (!bytes)
                return -ENOMEM;
        /* Each copy by itself, because an unreadable one only counts as corrupt. */
        for (uint64_t i = 0; i < 2; i++) {
                const ssize_t k = io_pread(file, bytes + i * (n / 2), n / 2, i * (n / 2), 0);

                if (k < 0 && k != -EIO)
                        return (int) k;
        }
        return store_decode(with_packs ? io : NULL, dir, shard, bytes, n, ret);
}

/* Return: 1 the directory has a file of a pack; 0. */
static int has_packs(struct io *io, const char *dir) {
        char **names;
        uint64_t id;
        size_t n;
        int r;

        r = io_list(io, dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r == 0; i++)
                r = pack_name_parse(names[i], &id);
        io_names_free(names, n);
        return r;
}

static int
open_store(struct io *io, const char *dir, uint64_t shard, bool with_packs, struct store **ret) {
        int r;

        r = manifest_load(io, dir, shard, with_packs, ret);
        if (r == -ENOENT) {
                r = has_packs(io, dir); /* I4 */
                if (r < 0)
                        return r;
                /* A running daemon may have created both just now. */
                r = r > 0 ? manifest_load(io, dir, shard, with_packs, ret) : -ENODATA;
        }
        if (r != -EBADMSG && r != -ENOENT && r != -ENODATA)
                return r;

        *ret = store_new(shard);
        if (!*ret)
                return -ENOMEM;
        (*ret)->is_lost = r != -ENODATA;
        return 0;
}

int store_open(struct io *io, const char *dir, uint64_t shard, struct store **ret) {
        return open_store(io, dir, shard, /* with_packs= */ true, ret);
}

int store_open_manifest(struct io *io, const char *dir, uint64_t shard, struct store **ret) {
        return open_store(io, dir, shard, /* with_packs= */ false, ret);
}

int store_save(struct io *io, const char *dir, const struct store *s) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" STORE_MANIFEST_NAME, dir);
        _cleanup_(mem_freep) char *new_path = mem_asprintf("%s/" MANIFEST_NEW_NAME, dir);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        if (!path || !new_path || store_encode(s, &w) < 0)
                return -ENOMEM;

        r = io_unlink(io, new_path);
        if (r >= 0 || r == -ENOENT)
                r = io_open(io, new_path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        if (r >= 0)
                r = io_pwrite(file, w.data, w.size, 0);
        if (r >= 0)
                r = io_fdatasync(file);
        if (r >= 0)
                r = io_rename(io, new_path, path);
        if (r < 0)
                return r;

        return io_sync_dir(io, dir) < 0 ? -EIO : 0;
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

int store_sweep(struct io *io,
                const char *dir,
                const struct store *s,
                const uint64_t *kept,
                size_t n_kept) {
        const size_t n_ids = s->n_packs + n_kept;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n_ids + 1);
        bool has_unlinked = false;
        char **names;
        size_t n;
        int r;

        assert(!s->is_lost);

        if (!ids)
                return -ENOMEM;
        for (size_t i = 0; i < n_ids; i++)
                ids[i] = i < n_kept ? kept[i] : s->packs[i - n_kept]->info.id;
        qsort(ids, n_ids, sizeof(*ids), id_compare);

        r = io_list(io, dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                _cleanup_(mem_freep) char *path = NULL;
                uint64_t id;

                if (pack_name_parse(names[i], &id)
                            ? bsearch(&id, ids, n_ids, sizeof(*ids), id_compare) != NULL
                            : !streq(names[i], MANIFEST_NEW_NAME))
                        continue;
                path = mem_asprintf("%s/%s", dir, names[i]);
                r = path ? io_unlink(io, path) : -ENOMEM;
                has_unlinked = true;
        }
        io_names_free(names, n);

        /* Purged messages must not come back after a power failure. */
        return r >= 0 && has_unlinked ? io_sync_dir(io, dir) : r;
}
