/* SPDX-License-Identifier: Apache-2.0 */
/* The log in an archive, checked while it comes by. Index files are not: they are rebuilt from the
 * segments where they are bad. */
#include "drmq-snapshot/segments.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/logging.h"
#include "base/newer.h"
#include "log/checkpoint.h"
#include "state/state.h"

#define FOOTER_MAGIC "DRSF"
#define CHECKPOINT_MAGIC "DRCP"

static const struct manifest_file *file_of(const struct segments *s) {
        return s->contents->files + s->file_i;
}

/* Returns where the state of the current file's shard is rebuilt, or NULL if it is not needed. */
static struct metadata *replay_of(struct segments *s) {
        return file_of(s)->shard == 0 ? s->metadata : s->data_shard > 0 ? &s->data_state : NULL;
}

static int check_format(const struct metadata *m, uint64_t shard) {
        return m->is_newer
                       ? log_error_errno(-EPROTONOSUPPORT, "Shard %" PRIu64 " " NEWER_FORMAT, shard)
                       : 0;
}

static int end_replay(struct segments *s) {
        const struct state *state;
        int r = 0;

        if (s->data_shard == 0)
                return 0;
        state = metadata_finish(&s->data_state);
        if (state)
                r = cold_objects_add(s->objects,
                                     &s->data_state.state,
                                     s->data_shard,
                                     metadata_finish(s->metadata));
        else if (manifest_find_shard(s->contents, s->data_shard)->last_index > 0)
                s->objects->is_incomplete = true;
        r = r ?: check_format(&s->data_state, s->data_shard);
        metadata_done(&s->data_state);
        s->data_shard = 0;
        return r;
}

/* The files of shard 0 come first, so it is known whether the cluster has cold data, and whether its feature level
 * allows operations that this version does not know. */
static int begin_replay(struct segments *s, uint64_t shard) {
        const struct state *metadata;
        int r;

        if (!s->objects || shard == s->data_shard)
                return 0;
        r = end_replay(s);
        metadata = metadata_finish(s->metadata);
        if (!metadata || metadata->cold.is_used || state_is_newer(metadata))
                s->data_shard = shard;
        return r;
}

static int damaged(const struct segments *s, const char *what) {
        return log_error_errno(
                -EBADMSG, "%s is corrupt at byte %" PRIu64 ": %s", file_of(s)->path, s->pos, what);
}

static int on_contents(void *userdata, const struct manifest *m) {
        struct segments *s = userdata;

        s->contents = m;
        return 0;
}

/* A shard ends where the table of contents says. */
static int end_shard(const struct segments *s) {
        const struct manifest_shard *shard;

        if (s->shard_last_index == 0)
                return 0;
        shard = manifest_find_shard(s->contents, s->shard);
        if (s->shard_last_index != shard->last_index)
                return log_error_errno(-EBADMSG,
                                       "Shard %" PRIu64 " ends with entry %" PRIu64
                                       ", but should end with entry %" PRIu64,
                                       s->shard,
                                       s->shard_last_index,
                                       shard->last_index);
        if (shard->first_index > 1 && shard->checkpoint_index == 0)
                return log_error_errno(-EBADMSG,
                                       "Entries 1 to %" PRIu64 " of shard %" PRIu64 " are missing",
                                       shard->first_index - 1,
                                       s->shard);
        return 0;
}

static int on_file(void *userdata, size_t i) {
        struct segments *s = userdata;
        const struct manifest_file *f = s->contents->files + i;
        const struct manifest_shard *shard = manifest_find_shard(s->contents, f->shard);
        uint64_t expected;
        int r;

        s->file_i = i;
        s->pos = 0;
        s->n_data = 0;
        s->has_header = s->has_footer = false;
        s->body_crc = 0;
        r = begin_replay(s, f->shard);
        if (r < 0)
                return r;
        if (f->kind >= MANIFEST_PACK)
                return packs_begin_file(&s->packs, s->contents, f);
        s->keeps_body = f->kind == MANIFEST_CHECKPOINT && f->index == shard->checkpoint_index &&
                        (shard->first_index > 1 || replay_of(s));
        if (f->kind != MANIFEST_SEGMENT)
                return 0;

        if (s->shard_last_index == 0 || s->shard != f->shard) {
                r = end_shard(s);
                if (r < 0)
                        return r;
                s->shard_last_index = 0;
                s->shard = f->shard;
        }
        expected = s->shard_last_index == 0 ? shard->first_index : s->shard_last_index + 1;
        if (f->index != expected)
                return log_error_errno(-EBADMSG,
                                       "Entries %" PRIu64 " to %" PRIu64 " of shard %" PRIu64
                                       " are missing",
                                       expected,
                                       f->index - 1,
                                       f->shard);
        s->last_index = f->index - 1;
        s->last_term = 0;
        s->n_entries = 0;
        return 0;
}

/* ---- Segments ---- */

static int take_header(struct segments *s, const uint8_t *p) {
        const struct manifest_file *f = file_of(s);
        int r;

        r = segment_header_decode(p, &s->header);
        if (r == -EPROTONOSUPPORT)
                return log_error_errno(r, "%s " NEWER_FORMAT, f->path);
        if (r < 0)
                return damaged(s, "the header is invalid");
        if (s->header.shard != f->shard || s->header.first_index != f->index)
                return damaged(s, "the header does not match the file name");

        s->has_header = true;
        s->last_term = s->header.previous_term;
        return 0;
}

static int take_footer(struct segments *s, const uint8_t *p) {
        const struct manifest_shard *shard = manifest_find_shard(s->contents, s->shard);
        struct segment_footer footer;

        if (segment_footer_decode(p, s->header.salt, &footer) < 0)
                return damaged(s, "the footer is invalid");
        if (footer.pos != s->pos || footer.last_index != s->last_index ||
            footer.n_entries != s->n_entries || footer.last_term != s->last_term ||
            footer.last_term > shard->term)
                return damaged(s, "the footer does not match the entries before it");

        s->has_footer = true;
        return 0;
}

static int take_entries(struct segments *s, const struct group_header *g, const uint8_t *p) {
        const size_t n = g->length_bytes;
        size_t at = GROUP_HEADER_BYTES;
        int r;

        if (g->first_index != s->last_index + 1)
                return damaged(s, "entries are missing before this position");
        while (at < n) {
                struct entry e;
                size_t n_bytes;

                r = entry_decode_into(p + at,
                                      n - at,
                                      s->header.salt,
                                      ENTRY_VERIFY_BATCHES,
                                      &s->room,
                                      &e,
                                      &n_bytes);
                if (r == -ENOMEM || r == -EPROTONOSUPPORT)
                        return log_error_errno(
                                r, "Cannot check %s: %s", file_of(s)->path, storage_strerror(r));
                if (r < 0 || e.index != s->last_index + 1 || e.term < s->last_term)
                        return log_error_errno(-EBADMSG,
                                               "%s is corrupt at byte %" PRIu64 ": entry %" PRIu64
                                               " is invalid",
                                               file_of(s)->path,
                                               s->pos + at,
                                               s->last_index + 1);
                if (replay_of(s) &&
                    e.index > manifest_find_shard(s->contents, s->shard)->checkpoint_index)
                        metadata_add_entry(replay_of(s), p + at, n_bytes, s->header.salt);
                s->last_index = e.index;
                s->last_term = e.term;
                s->n_entries++;
                at += n_bytes;
        }
        if (s->last_index != g->last_index)
                return damaged(s, "a group write has fewer entries than its header lists");
        for (size_t i = n; i < group_padded_bytes(n); i++)
                if (p[i] != 0)
                        return damaged(s, "the padding of a group write is not zero");
        return 0;
}

/* Takes what is whole at the front of the @n bytes at @p. Return: how much; 0 more is needed. */
static ssize_t take_part(struct segments *s, const uint8_t *p, size_t n) {
        struct group_header g;
        uint64_t padded;
        int r;

        if (s->has_footer)
                return damaged(s, "unexpected data follows the footer");
        if (!s->has_header) {
                if (n < SEGMENT_HEADER_BYTES)
                        return 0;
                r = take_header(s, p);
                return r < 0 ? r : (ssize_t) SEGMENT_HEADER_BYTES;
        }
        if (n < LOG_SECTOR_BYTES)
                return 0;
        if (memcmp(p + 4, FOOTER_MAGIC, 4) == 0) {
                r = take_footer(s, p);
                return r < 0 ? r : (ssize_t) SEGMENT_FOOTER_BYTES;
        }

        if (group_header_decode(p, s->header.salt, &g) < 0)
                return damaged(s, "expected a group write or a footer");
        padded = group_padded_bytes(g.length_bytes);
        if (padded > file_of(s)->n_bytes - s->pos)
                return damaged(s, "a group write extends past the end of the file");
        if (n < padded)
                return 0;
        r = take_entries(s, &g, p);
        return r < 0 ? r : (ssize_t) padded;
}

/* Takes all that is whole. Return: what is left, negative errno. */
static ssize_t take_parts(struct segments *s, const uint8_t *p, size_t n) {
        size_t at = 0;

        while (at < n) {
                ssize_t k = take_part(s, p + at, n - at);

                if (k < 0)
                        return k;
                if (k == 0)
                        break;
                at += (size_t) k;
                s->pos += (uint64_t) k;
        }
        return (ssize_t) (n - at);
}

static int take_segment(struct segments *s, const uint8_t *p, size_t n) {
        ssize_t left;

        if (s->n_data == 0) { /* nothing waits: most is taken where it is */
                left = take_parts(s, p, n);
                if (left < 0)
                        return (int) left;
                p += n - (size_t) left;
                n = (size_t) left;
        }
        if (n == 0)
                return 0;
        if (!grow(s->data, s->n_allocated, s->n_data + n))
                return log_error_errno(-ENOMEM, "Cannot check %s: %m", file_of(s)->path);
        memcpy(s->data + s->n_data, p, n);
        s->n_data += n;

        left = take_parts(s, s->data, s->n_data);
        if (left < 0)
                return (int) left;
        memmove(s->data, s->data + s->n_data - (size_t) left, (size_t) left);
        s->n_data = (size_t) left;
        return 0;
}

/* ---- Checkpoints ---- */

static int take_checkpoint(struct segments *s, const uint8_t *p, size_t n) {
        uint8_t header[CHECKPOINT_HEADER_BYTES];
        size_t n_header;

        if (!s->has_header) {
                if (!grow(s->data, s->n_allocated, sizeof(header)))
                        return log_error_errno(-ENOMEM, "Cannot check %s: %m", file_of(s)->path);
                n_header = MIN(n, sizeof(header) - s->n_data);
                memcpy(s->data + s->n_data, p, n_header);
                s->n_data += n_header;
                s->has_header = s->n_data == sizeof(header);
                p += n_header;
                n -= n_header;
        }
        s->body_crc = crc32c(s->body_crc, p, n);
        if (!s->keeps_body || n == 0)
                return 0;
        if (!grow(s->data, s->n_allocated, s->n_data + n))
                return log_error_errno(-ENOMEM, "Cannot check %s: %m", file_of(s)->path);
        memcpy(s->data + s->n_data, p, n);
        s->n_data += n;
        return 0;
}

/* @last_gone_index: the last entry that has left the log on purpose. */
static int check_first_index(const struct manifest_shard *shard, uint64_t last_gone_index) {
        if (shard->first_index <= last_gone_index + 1)
                return 0;
        return log_error_errno(-EBADMSG,
                               "Shard %" PRIu64 " begins with entry %" PRIu64
                               ", but should begin with entry %" PRIu64
                               ": a segment file is missing",
                               shard->shard,
                               shard->first_index,
                               last_gone_index + 1);
}

/* What is before the first segment was to go, by the newest checkpoint; or a file is missing. */
static int check_start(struct segments *s) {
        const struct manifest_shard *shard = manifest_find_shard(s->contents, file_of(s)->shard);
        _cleanup_(state_freep) struct state *state = NULL;
        int r;

        r = state_new(&state);
        if (r >= 0)
                r = state_decode(state,
                                 s->data + CHECKPOINT_HEADER_BYTES,
                                 s->n_data - CHECKPOINT_HEADER_BYTES);
        if (r == -EBADMSG)
                return damaged(s, "the checkpoint state is invalid");
        if (r < 0)
                return log_error_errno(
                        r, "Cannot check %s: %s", file_of(s)->path, storage_strerror(r));

        /* The shard's manifest is its last file, and the check waits for it. */
        if (manifest_find_file(s->contents, shard->shard, MANIFEST_STORE, 0)) {
                s->log_start_index = state->log_start_index;
                return 0;
        }
        return check_first_index(shard, state->log_start_index);
}

static int end_store(struct segments *s) {
        const struct manifest_shard *shard = manifest_find_shard(s->contents, file_of(s)->shard);
        const uint64_t last_gone_index = MAX(s->log_start_index, s->packs.last_index);

        s->log_start_index = 0;
        if (s->packs.last_index > shard->last_index ||
            (shard->first_index > shard->last_index &&
             !manifest_find_file(
                     s->contents, shard->shard, MANIFEST_CHECKPOINT, shard->last_index)))
                return log_error_errno(-EBADMSG,
                                       "The store of shard %" PRIu64 " does not match its log",
                                       shard->shard);
        return check_first_index(shard, last_gone_index);
}

static int end_checkpoint(struct segments *s) {
        const struct manifest_file *f = file_of(s);
        const uint8_t *p = s->data;

        if (!s->has_header || memcmp(p + 4, CHECKPOINT_MAGIC, 4) != 0 ||
            crc32c(0, p + 4, CHECKPOINT_HEADER_BYTES - 4) != le32_load(p))
                return damaged(s, "the header is invalid");
        if (checkpoint_parse(s->data, CHECKPOINT_HEADER_BYTES, f->shard, &(struct checkpoint){}) ==
            -EPROTONOSUPPORT)
                return log_error_errno(-EPROTONOSUPPORT, "%s " NEWER_FORMAT, f->path);
        if (le64_load(p + 16) != f->shard || le64_load(p + 24) != f->index)
                return damaged(s, "the header does not match the file name");
        if (le64_load(p + 48) != f->n_bytes - CHECKPOINT_HEADER_BYTES ||
            le32_load(p + 12) != s->body_crc)
                return damaged(s, "the checksum does not match");
        if (!s->keeps_body)
                return 0;
        if (replay_of(s))
                metadata_set_checkpoint(replay_of(s), s->data, s->n_data);
        return manifest_find_shard(s->contents, f->shard)->first_index > 1 ? check_start(s) : 0;
}

static int on_data(void *userdata, _unused_ size_t i, const void *p, size_t n) {
        struct segments *s = userdata;

        switch (file_of(s)->kind) {
        case MANIFEST_SEGMENT:
                return take_segment(s, p, n);
        case MANIFEST_CHECKPOINT:
                return take_checkpoint(s, p, n);
        case MANIFEST_PACK:
        case MANIFEST_PACK_SEGMENT:
        case MANIFEST_STORE:
                return packs_take(&s->packs, p, n);
        case MANIFEST_INDEX:
                return 0;
        default:
                assert(false);
                return -EINVAL;
        }
}

static int on_file_end(void *userdata, _unused_ size_t i) {
        struct segments *s = userdata;

        if (file_of(s)->kind >= MANIFEST_PACK) {
                const int r = packs_end_file(&s->packs);

                return r < 0 || file_of(s)->kind != MANIFEST_STORE ? r : end_store(s);
        }
        if (file_of(s)->kind == MANIFEST_CHECKPOINT)
                return end_checkpoint(s);
        if (file_of(s)->kind != MANIFEST_SEGMENT)
                return 0;

        if (!s->has_footer || s->n_data > 0)
                return damaged(s, "the footer is missing");
        s->shard_last_index = s->last_index;
        return 0;
}

const struct archive_events segments_events = {
        .on_contents = on_contents,
        .on_file = on_file,
        .on_data = on_data,
        .on_file_end = on_file_end,
};

int segments_end(struct segments *s) {
        int r = end_replay(s);

        if (r >= 0 && s->metadata && !metadata_finish(s->metadata))
                r = check_format(s->metadata, /* shard= */ 0);
        return r < 0 ? r : end_shard(s);
}

void segments_done(struct segments *s) {
        metadata_done(&s->data_state);
        entry_room_done(&s->room);
        packs_done(&s->packs);
        mem_free(s->data);
        *s = (struct segments){};
}
