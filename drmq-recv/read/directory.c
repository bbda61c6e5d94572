/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Reads the logs of a directory from a first entry on and prints what is of the partitions that
 * were asked for.
 *
 * I1: nothing is waited for while output is held back.
 * I2: what is damaged is named once: the entries by file and position, and of each partition that
 *     lost something the offsets, as soon as what follows them tells which they are.
 * I3: entries that have left the Raft log are read from the store, whenever the reader finds them gone.
 * I4: what a shard has deleted is neither printed nor reported as corrupt. Its state is therefore kept
 *     ahead of the reader.
 * I5: a partition is held at its last stable offset, while the others of its shard go on. When that offset
 *     has moved, the shard is read again from there, and batches that were handled before are passed over.
 * I6: wanted messages that are only in the bucket are reported, and fail the run.
 * I7: a partition that a split has moved is no longer read in the parent. The child has all of it, and is read from
 *     where the parent was left.
 */

#include "drmq-recv/read/directory.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "base/newer.h"
#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/map.h"
#include "batch/batch.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "io/io-posix.h"
#include "offline/offline.h"
#include "offline/pruned.h"
#include "offline/store-walk.h"

#define OUTPUT_BYTES ((size_t) 256 << 10)
/* What a batch may take up when decompressed; a message has 8 MiB at most. */
#define RECORDS_BYTES_MAX ((size_t) 256 << 20)
/* Where the kernel does not tell of changes (another machine's, say), it is looked this often. */
#define LOOK_USEC (1 * USEC_PER_SEC)
#define UNKNOWN UINT64_MAX
#define APPEND_LEAD_MS_MAX INT64_C(10000)

/* A partition that is read. */
struct source {
        struct map_node by_id;
        uint64_t id;
        const char *topic; /* of the config */
        uint32_t number;
        uint64_t shard;       /* no other has anything to say of it */
        uint64_t from_offset; /* what is before is not wanted; UNKNOWN: nothing is read */
        bool from_time;       /* nor is what was appended before config.from_value */
        bool has_begun;       /* a wanted batch has been found */
        uint64_t first_end;   /* with --from end: the partition's end at the start */
        uint64_t next_offset; /* what must come next; UNKNOWN */
        char *bad_path;       /* damage since the last good batch; NULL: none */
        uint64_t bad_pos;
        bool is_in_state; /* its shard has known it; if it no longer does, the topic was deleted */
        uint64_t handled_offset; /* I5: the batches below it */
        uint64_t held_index;     /* I5: the entry to read again from; 0: it is not held */
        bool lacks_outcomes;     /* and that has been reported */
        /* The result of partition_of(), which holds for this log.state_version. */
        const struct partition *partition;
        uint64_t state_version;
};

/* A shard that is read. */
struct log {
        uint64_t number;
        struct offline_log *log;
        uint64_t limit_index; /* with exit_at_end: where it ends */
        char *dir;
        uint64_t stored_index; /* the store is to be read from this entry on (I3); 0: it is not */
        bool is_manifest_lost; /* and that has been reported */
        bool is_pruned;        /* likewise */

        /* I4. These are loaded when they are first needed. */
        uint64_t state_version; /* unique among all logs; renewed whenever the state may change */
        struct offline_log *state_log;
        struct state *state;
        unsigned n_state_lost; /* places of the log that the state lacks */
};

struct directory {
        const struct directory_config *config;
        struct io *io;
        struct offline_node *node;
        char cluster_id[FORMAT_MAX]; /* empty if the directory does not name one */
        struct map sources;
        struct log *logs;
        size_t n_logs, n_logs_allocated;
        uint64_t n_state_versions;
        bool *is_known; /* of the topics */
        int inotify_fd;

        struct writer output;
        struct progress progress;
        struct codec_context *codecs;
        struct shown_header *headers;
        size_t n_headers_allocated;
        bool wants_headers;
        uint64_t n, n_bytes;
        uint64_t n_damaged;
        bool has_met_evicted; /* I6 */
        usec_t last_usec;
};

static int source_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct source, by_id)->id);
}

static struct source *find_source(const struct directory *d, const struct log *l, uint64_t id) {
        struct map_node *n = map_find(&d->sources, &id);
        struct source *s = n ? CONTAINER_OF(n, struct source, by_id) : NULL;

        return s && s->shard == l->number && !(l->state && moved_to(l->state, id) != 0) ? s : NULL;
}

/* ---- What is deleted (I4) ---- */

static int load_state(struct directory *d, struct log *l) {
        int r;

        l->state_log = offline_log_free(l->state_log);
        l->state = state_free(l->state);
        l->state_version = ++d->n_state_versions;
        r = offline_node_open_log(d->node, l->number, &l->state_log);
        if (r >= 0)
                r = state_new(&l->state);
        if (r < 0)
                return r;
        return offline_state_load(d->io,
                                  l->dir,
                                  l->number,
                                  l->state_log,
                                  offline_log_commit_index(l->state_log),
                                  l->state,
                                  &l->n_state_lost);
}

/* Brings the state up to what is committed. Return: 0; negative errno, logged. */
static int update_state(struct directory *d, struct log *l) {
        unsigned n_lost = 0;
        int r = 0;

        l->state_version = ++d->n_state_versions;
        if (l->state)
                r = offline_log_refresh(l->state_log);
        if (l->state && r >= 0)
                r = offline_state_apply(
                        l->state_log, offline_log_commit_index(l->state_log), l->state, &n_lost);
        /* If entries have left the log meanwhile, a newer checkpoint covers them. */
        if (r >= 0 && (!l->state || n_lost > 0))
                r = load_state(d, l);
        return r < 0 ? log_error_errno(r,
                                       "Cannot read shard %" PRIu64 ": %s",
                                       l->number,
                                       storage_strerror(r))
                     : 0;
}

static const struct partition *partition_of(const struct log *l, struct source *s) {
        if (s->state_version != l->state_version) {
                s->partition = state_partition(l->state, s->id);
                s->state_version = l->state_version;
        }
        return s->partition;
}

/* Returns the first offset from @offset on that has not been deleted, or UNKNOWN if the topic has. */
static uint64_t next_live(const struct log *l, struct source *s, uint64_t offset) {
        const struct partition *p;

        if (!l->state || !l->state->policies.is_enabled)
                return offset;
        p = partition_of(l, s);
        if (p)
                s->is_in_state = true;
        return p ? partition_next_live(p, offset) : s->is_in_state ? UNKNOWN : offset;
}

static bool has_expired(const struct directory *d, const struct log *l, int64_t expires_at_ms) {
        return expires_at_ms > 0 &&
               expires_at_ms <= MAX(io_wall_ms(d->io), l->state->policies.expiry_horizon_ms);
}

/* ---- Transactions (I5) ---- */

static bool must_hold(const struct log *l, struct source *s, const struct batch_view *v) {
        const struct partition *p = partition_of(l, s);
        const uint64_t offset = (uint64_t) v->base_offset;

        if (!p || l->n_state_lost > 0)
                return l->n_state_lost == 0 && batch_is_transactional(v);
        if (transaction_oldest_range(&p->transactions) &&
            (uint64_t) batch_next_offset(v) > partition_stable_offset(p))
                return true;
        /* Below the tombstone horizon, only the store is free of aborted batches. */
        return batch_is_transactional(v) &&
               (offset >= p->next_offset ||
                (l->stored_index == 0 && offset < p->policy.horizons.tombstone_offset));
}

static void release_held(struct directory *d, struct log *l) {
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);
                const struct partition *p = s->held_index > 0 && s->shard == l->number
                                                    ? state_partition(l->state, s->id)
                                                    : NULL;

                if (!p || partition_stable_offset(p) <= s->handled_offset)
                        continue;
                l->stored_index = MIN(l->stored_index ?: UINT64_MAX, s->held_index);
                s->held_index = 0;
        }
}

static bool
is_hidden(struct directory *d, const struct log *l, struct source *s, const struct batch_view *v) {
        if (l->n_state_lost == 0 || !batch_is_transactional(v))
                return transaction_batch_is_aborted(l->state, s->id, v);

        if (!s->lacks_outcomes) {
                s->lacks_outcomes = true;
                d->n_damaged++;
                progress_clear(&d->progress);
                log_error("%s/%" PRIu32
                          ": transactional messages are skipped, because shard %" PRIu64
                          " is corrupt and they may have been aborted; see drmqctl log salvage",
                          s->topic,
                          s->number,
                          l->number);
        }
        return true;
}

static void report_held(struct directory *d) {
        MAP_FOREACH(&d->sources, n) {
                const struct source *s = CONTAINER_OF(n, struct source, by_id);

                if (s->held_index == 0)
                        continue;
                progress_clear(&d->progress);
                log_notice("%s/%" PRIu32 " was read up to offset %" PRIu64
                           ", where a transaction is open",
                           s->topic,
                           s->number,
                           s->handled_offset);
        }
}

/* ---- Damage ---- */

/* Remembers where it began, until what follows tells whether it was this partition's. */
static void source_note_bad(struct source *s, const char *path, uint64_t pos) {
        if (s->bad_path)
                return;
        s->bad_path = mem_strdup(path ?: "a missing file");
        s->bad_pos = pos;
}

/* Offsets next_offset..@next - 1 are not there. */
static void source_tell_lost(struct directory *d, struct source *s, uint64_t next) {
        progress_clear(&d->progress);
        d->n_damaged++;
        if (next == UNKNOWN)
                log_error("%s/%" PRIu32 ": offset %" PRIu64
                          " and possibly later offsets are corrupt: %s, position %" PRIu64,
                          s->topic,
                          s->number,
                          s->next_offset,
                          s->bad_path ?: "?",
                          s->bad_pos);
        else
                log_error("%s/%" PRIu32 ": offsets %" PRIu64 " to %" PRIu64
                          " are corrupt or missing: %s, position %" PRIu64,
                          s->topic,
                          s->number,
                          s->next_offset,
                          next - 1,
                          s->bad_path ?: "not in any file",
                          s->bad_pos);
}

/* Reports the offsets from s->next_offset up to @end as lost, unless they are deleted. */
static void tell_gap(struct directory *d, const struct log *l, struct source *s, uint64_t end) {
        const uint64_t first =
                s->next_offset == UNKNOWN ? UNKNOWN : next_live(l, s, s->next_offset);

        if (first >= end)
                return;
        s->next_offset = first;
        source_tell_lost(d, s, end);
}

static void on_damage(struct directory *d, const struct log *l) {
        struct offline_damage damage;

        offline_log_damage(l->log, &damage);
        progress_clear(&d->progress);
        if (damage.is_dropped) {
                log_warning("Entries %" PRIu64 " to %" PRIu64 " of shard %" PRIu64
                            " were removed by retention before they were read",
                            damage.first_index,
                            damage.last_index,
                            l->number);
                MAP_FOREACH(&d->sources, n) {
                        struct source *s = CONTAINER_OF(n, struct source, by_id);

                        if (s->shard == l->number)
                                s->next_offset = UNKNOWN;
                }
                return;
        }

        d->n_damaged++;
        if (damage.path)
                log_error("%s, position %" PRIu64 ": entries %" PRIu64 " to %" PRIu64
                          " of shard %" PRIu64 " are corrupt",
                          damage.path,
                          damage.pos,
                          damage.first_index,
                          damage.last_index,
                          l->number);
        else
                log_error("Entries %" PRIu64 " to %" PRIu64 " of shard %" PRIu64 " are missing",
                          damage.first_index,
                          damage.last_index,
                          l->number);
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);

                if (s->shard == l->number)
                        source_note_bad(s, damage.path, damage.pos);
        }
}

/* ---- Printing ---- */

static int collect_headers(struct directory *d, const struct record *record) {
        struct header_iterator it;
        struct record_header h;
        size_t n = 0;

        if (!grow(d->headers, d->n_headers_allocated, (size_t) record->n_headers))
                return log_oom();

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                d->headers[n++] = (struct shown_header){
                        .name = (const char *) h.key,
                        .n_name = h.key_size,
                        .value = h.value,
                        .n_value = h.value_size,
                };
        return 0;
}

static int print_record(struct directory *d,
                        const struct source *s,
                        const struct entry_slice *slice,
                        const struct record *record,
                        bool is_uncommitted) {
        struct shown shown = {
                .cluster_id = *d->cluster_id ? d->cluster_id : NULL,
                .topic = s->topic,
                .partition = s->number,
                .offset = (uint64_t) record->offset,
                .timestamp_ms = record->timestamp_ms,
                .deliver_at_ms = slice->not_before_ms,
                .expires_at_ms = slice->expires_at_ms,
                .priority = MIN((unsigned) slice->priority, DRMQ_PRIORITY_MAX),
                .key = record->key,
                .n_key = record->key_size,
                .value = record->value,
                .n_value = record->value_size,
                .is_uncommitted = is_uncommitted,
        };
        int r;

        if (d->wants_headers) {
                r = collect_headers(d, record);
                if (r < 0)
                        return r;
                shown.headers = d->headers;
                shown.n_headers = record->n_headers;
        }
        format_print(d->config->output->format, &d->output, &shown);
        d->n++;
        d->n_bytes += record->value_size;
        return 0;
}

/* Return: 1 go on; 0 enough were printed; negative errno, logged. */
static int print_batch(struct directory *d,
                       const struct log *l,
                       struct source *s,
                       const struct entry_slice *slice,
                       const struct batch_view *v,
                       bool is_uncommitted) {
        struct batch_iterator it;
        struct record record;
        int r;

        r = batch_iterator_init(&it, v, d->codecs, RECORDS_BYTES_MAX);
        if (r == -ENOMEM)
                return log_oom();
        if (r >= 0) {
                while ((r = batch_iterator_next(&it, &record)) > 0) {
                        if ((uint64_t) record.offset < s->from_offset ||
                            next_live(l, s, (uint64_t) record.offset) != (uint64_t) record.offset)
                                continue;
                        if (d->n == d->config->output->n_max)
                                break;
                        r = print_record(d, s, slice, &record, is_uncommitted);
                        if (r < 0)
                                break;
                }
                batch_iterator_done(&it);
                if (r == -ENOMEM)
                        return r;
        }
        if (r < 0) { /* its checksum is right: it was made like that */
                d->n_damaged++;
                progress_clear(&d->progress);
                log_error("%s/%" PRIu32 ": the batch at offset %" PRIu64 " cannot be read: %s",
                          s->topic,
                          s->number,
                          (uint64_t) v->base_offset,
                          strerrordesc_np(-r));
        }
        return d->n < d->config->output->n_max;
}

static bool is_too_late(const struct directory *d, int64_t append_time_ms) {
        return d->config->output->until && append_time_ms >= d->config->output->until->time_ms;
}

/* As print_batch(). */
static int take_slice(struct directory *d,
                      struct log *l,
                      const struct entry *e,
                      const struct entry_slice *slice,
                      struct source *s,
                      bool is_verified) {
        struct batch_view v;

        if (!s || slice->base_offset + 1 == 0 || s->held_index > 0 ||
            slice->base_offset < s->handled_offset)
                return 1;
        tell_gap(d, l, s, slice->base_offset);

        if (batch_view_init(slice->batch, slice->batch_bytes, &v) != 0 ||
            (!is_verified && batch_verify(&v) < 0)) {
                s->bad_path = mem_free(s->bad_path);
                s->next_offset = slice->base_offset;
                source_note_bad(s, offline_log_path(l->log), offline_log_pos(l->log));
                return 1; /* how many they were, what follows tells */
        }

        s->bad_path = mem_free(s->bad_path);
        if (!is_too_late(d, e->append_time_ms) && must_hold(l, s, &v)) {
                s->held_index = e->index;
                s->next_offset = s->handled_offset = slice->base_offset;
                return 1;
        }
        s->next_offset = s->handled_offset = (uint64_t) batch_next_offset(&v);
        if (s->next_offset <= s->from_offset || v.n_records == 0 || batch_is_control(&v) ||
            is_hidden(d, l, s, &v))
                return 1;
        if ((s->from_time && e->append_time_ms < d->config->from_value) ||
            is_too_late(d, e->append_time_ms))
                return 1;
        if (has_expired(d, l, slice->expires_at_ms) ||
            next_live(l, s, slice->base_offset) >= s->next_offset)
                return 1;
        if (s->from_time && !s->has_begun &&
            e->append_time_ms > io_wall_ms(d->io) + APPEND_LEAD_MS_MAX) {
                log_error(
                        "Cannot search %s by time, because its append times are in the future: a clock is or was wrong. Use an offset",
                        s->topic);
                return -ETIME;
        }
        s->has_begun = true;
        return print_batch(d, l, s, slice, &v, e->index > offline_log_commit_index(l->log));
}

/* Return: 1 go on; negative errno, logged unless -EPIPE. */
static int check_output(struct directory *d) {
        if (d->output.error < 0)
                return d->output.error == -EPIPE
                               ? -EPIPE
                               : log_error_errno(d->output.error, "Cannot write to stdout: %m");
        if (d->progress.is_on)
                progress_update(
                        &d->progress,
                        &(struct progress_state){ .n = d->n, .n_bytes = d->n_bytes, .done = d->n });
        return 1;
}

/* ---- The store (I3) ---- */

struct reading {
        struct directory *directory;
        struct log *log;
};

static bool wants_row(void *userdata, const struct pack_row *row) {
        const struct reading *g = userdata;
        const struct directory *d = g->directory;
        struct source *s = find_source(d, g->log, row->partition_id);

        return s &&
               next_live(g->log, s, MAX(row->base_offset, s->from_offset)) < row->next_offset &&
               !has_expired(d, g->log, row->expires_at_ms) &&
               (!s->from_time || row->append_time_ms == 0 ||
                row->append_time_ms >= d->config->from_value);
}

static void tell_stored_loss(struct directory *d,
                             const struct log *l,
                             struct source *s,
                             const char *path,
                             uint64_t pos,
                             uint64_t first,
                             uint64_t end) {
        s->bad_path = mem_free(s->bad_path);
        source_note_bad(s, path, pos);
        s->next_offset = MAX(first, s->from_offset);
        tell_gap(d, l, s, end);
        s->bad_path = mem_free(s->bad_path);
        s->next_offset = end;
}

static bool is_wanted_pack(const struct directory *d,
                           const struct log *l,
                           const struct source *s,
                           const struct pack *p) {
        return p && p->info.last_index >= l->stored_index &&
               (!s->from_time || p->info.last_time_ms >= d->config->from_value);
}

/* Whether the bucket may have a wanted message from @first up to @end. */
static bool is_wanted_cold(const struct directory *d,
                           const struct log *l,
                           const struct source *s,
                           uint64_t first,
                           uint64_t end) {
        const struct partition *p = state_partition(l->state, s->id);

        if (!p || p->cold.cold_offset < end)
                return true;
        for (size_t i = cold_extent_index(p, first);
             i < p->cold.n_extents && p->cold.extents[i]->first_offset < end;
             i++) {
                const struct cold_extent *e = p->cold.extents[i];

                if (!has_expired(d, l, e->max_expires_ms) &&
                    (!s->from_time || e->last_time_ms >= d->config->from_value))
                        return true;
        }
        return false;
}

/* I6 */
static void tell_evicted(
        struct directory *d, const struct log *l, struct source *s, uint64_t from, uint64_t end) {
        const uint64_t first = next_live(l, s, MAX(from, MAX(s->from_offset, s->first_end)));

        if (first >= end || !is_wanted_cold(d, l, s, first, end))
                return;
        d->has_met_evicted = true;
        progress_clear(&d->progress);
        log_error("%s/%" PRIu32 ": offsets %" PRIu64 " to %" PRIu64
                  " are in cold storage, which --dir cannot read; read them from a running node",
                  s->topic,
                  s->number,
                  first,
                  end - 1);
}

/* Moves on to @offset. What the store lacks before it was removed, unless it is evicted or a pack is
 * unreadable. */
static void pass_to(struct directory *d,
                    const struct log *l,
                    struct source *s,
                    const struct store *store,
                    uint64_t offset) {
        uint64_t from = s->next_offset == UNKNOWN ? 0 : s->next_offset;
        const uint64_t evicted = MIN(store_evicted_offset(store, s->id), offset);
        struct store_loss loss;

        tell_evicted(d, l, s, from, evicted);
        from = MAX(from, evicted);
        for (; store_find_loss(store, s->id, from, offset, &loss); from = loss.end)
                if (is_wanted_pack(d, l, s, loss.pack))
                        tell_stored_loss(d, l, s, loss.pack->path, 0, loss.first, loss.end);
        s->next_offset = MAX(from, offset);
}

/* As print_batch(). */
static int take_item(struct directory *d,
                     struct log *l,
                     const struct store *store,
                     const struct store_item *item) {
        struct source *s = find_source(d, l, item->row.partition_id);
        struct entry_slice slice;
        struct entry e;

        if (!s) /* I7 */
                return 1;
        if (item->row.base_offset != s->next_offset)
                pass_to(d, l, s, store, item->row.base_offset);
        if (!item->batch) {
                tell_stored_loss(d,
                                 l,
                                 s,
                                 item->path,
                                 item->row.pos,
                                 item->row.base_offset,
                                 item->row.next_offset);
                return 1;
        }
        e = store_item_entry(item, &slice);
        return take_slice(d, l, &e, &slice, s, /* is_verified= */ true);
}

/* Continues in the Raft log, or in the store again if @limit_index has kept some of it back. */
static void
leave_store(struct directory *d, struct log *l, const struct store *store, uint64_t limit_index) {
        const uint64_t next_index = MIN(store->last_index, limit_index) + 1;

        if (store->pruned_index > 0 && !l->is_pruned) {
                l->is_pruned = true;
                progress_clear(&d->progress);
                log_warning("Shard %" PRIu64 " " PRUNED_WARNING, l->number);
        }
        if (store->is_lost && !l->is_manifest_lost) {
                l->is_manifest_lost = true;
                d->n_damaged++;
                progress_clear(&d->progress);
                log_error(
                        "%s/" STORE_MANIFEST_NAME
                        " is missing or corrupt, so the packs cannot be read; see drmqctl log salvage",
                        l->dir);
        }
        if (l->stored_index <= store->last_index && store->last_index <= limit_index)
                MAP_FOREACH(&d->sources, n) {
                        struct source *s = CONTAINER_OF(n, struct source, by_id);

                        if (find_source(d, l, s->id))
                                pass_to(d, l, s, store, store_next_offset(store, s->id));
                }

        /* Below the start of the log and above the store, log.max_bytes has dropped the entries. */
        if (next_index > store->last_index)
                offline_log_seek(
                        l->log,
                        MAX(MAX(next_index, l->stored_index), offline_log_first_index(l->log)));
        else
                offline_log_seek(l->log, MAX(next_index, l->stored_index));
        l->stored_index = 0;
}

/* As drain(). */
static int drain_store(struct directory *d, struct log *l, uint64_t limit_index) {
        _cleanup_(store_walk_freep) struct store_walk *walk = NULL;
        struct reading reading = { .directory = d, .log = l };
        struct store_item item;
        uint64_t sequence = 0;
        int r;

        r = store_walk_new(d->io,
                           &(struct store_walk_config){
                                   .dir = l->dir,
                                   .shard = l->number,
                                   .from_index = l->stored_index,
                                   .to_index = limit_index,
                                   .wants = wants_row,
                                   .userdata = &reading,
                           },
                           &walk);
        while (r >= 0 && (r = store_walk_next(walk, &item)) > 0) {
                /* I7. The cleaner may have removed batches because their partition has moved. */
                if (store_walk_store(walk)->sequence != sequence && (r = update_state(d, l)) < 0)
                        return r;
                sequence = store_walk_store(walk)->sequence;
                r = interrupt_count() > 0 ? 0 : take_item(d, l, store_walk_store(walk), &item);
                if (r > 0)
                        r = check_output(d);
                if (r <= 0)
                        return r;
        }
        if (r < 0)
                return log_error_errno(
                        r, "Cannot read the packs in %s: %s", l->dir, storage_strerror(r));

        if (store_walk_store(walk)->sequence != sequence && l->state &&
            (r = update_state(d, l)) < 0)
                return r;
        leave_store(d, l, store_walk_store(walk), limit_index);
        return 1;
}

/* Handles entries that the Raft log lacks. Return: 0; negative errno, logged. */
static int on_missing(struct directory *d, struct log *l) {
        _cleanup_(store_unrefp) struct store *store = NULL;
        struct offline_damage damage;
        int r;

        offline_log_damage(l->log, &damage);
        r = store_open_manifest(d->io, l->dir, l->number, &store);
        if (r < 0)
                return log_error_errno(
                        r, "Cannot read the manifest in %s: %s", l->dir, storage_strerror(r));
        if (store->last_index < damage.first_index) {
                on_damage(d, l);
                return 0;
        }

        l->stored_index = damage.first_index;
        return update_state(d, l);
}

/* ---- Reading on ---- */

static bool has_sources(const struct directory *d, const struct log *l) {
        MAP_FOREACH(&d->sources, n)
                if (CONTAINER_OF(n, struct source, by_id)->shard == l->number)
                        return true;
        return false;
}

/* Return: 1 all there is was read; 0 enough were printed, or a signal came; negative errno,
 * logged. */
static int drain(struct directory *d, struct log *l) {
        struct entry e;
        int r;

        r = has_sources(d, l) ? update_state(d, l) : 0;
        if (r < 0)
                return r;
        release_held(d, l);

        for (;;) {
                uint64_t limit = d->config->exit_at_end   ? l->limit_index
                                 : d->config->uncommitted ? offline_log_last_index(l->log)
                                                          : offline_log_commit_index(l->log);

                if (interrupt_count() > 0 || d->n == d->config->output->n_max)
                        return 0;
                r = l->stored_index > 0 ? drain_store(d, l, limit) : 1;
                if (r <= 0)
                        return r;
                r = offline_log_next(l->log, limit, &e);
                if (r == 0)
                        return 1;
                if (r == -EBADMSG) {
                        r = on_missing(d, l);
                        if (r < 0)
                                return r;
                        continue;
                }
                if (r < 0)
                        return log_error_errno(r,
                                               "Cannot read shard %" PRIu64 ": %s",
                                               l->number,
                                               storage_strerror(r));

                for (unsigned i = 0; i < e.n_slices; i++) {
                        r = take_slice(d,
                                       l,
                                       &e,
                                       e.slices + i,
                                       find_source(d, l, e.slices[i].partition_id),
                                       /* is_verified= */ false);
                        if (r <= 0)
                                return r;
                }
                r = check_output(d);
                if (r < 0)
                        return r;
        }
}

/* ---- Logs ---- */

static void watch_shard(const struct directory *d, uint64_t shard) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(d->config->dir, shard);

        if (d->inotify_fd >= 0 && dir) /* where it does not work, it is looked every second */
                (void) inotify_add_watch(d->inotify_fd, dir, IN_MODIFY | IN_CREATE | IN_MOVED_TO);
}

static bool has_log(const struct directory *d, uint64_t shard) {
        for (size_t i = 0; i < d->n_logs; i++)
                if (d->logs[i].number == shard)
                        return true;
        return false;
}

static int open_log(struct directory *d, uint64_t shard) {
        struct log *l;
        int r;

        if (!grow(d->logs, d->n_logs_allocated, d->n_logs + 1))
                return log_oom();
        l = &d->logs[d->n_logs++];
        *l = (struct log){ .dir = datadir_path_of_shard(d->config->dir, shard), .stored_index = 1 };
        r = l->dir ? offline_node_open_log(d->node, shard, &l->log) : -ENOMEM;
        if (r < 0)
                return log_error_errno(r,
                                       "Cannot read %s/shard-%" PRIu64 ": %s",
                                       d->config->dir,
                                       shard,
                                       storage_strerror(r));

        l->number = shard;
        l->limit_index = d->config->uncommitted ? offline_log_last_index(l->log)
                                                : offline_log_commit_index(l->log);
        return 0;
}

static int open_logs(struct directory *d) {
        const struct datadir_info *info = offline_node_info(d->node);
        int r = 0;

        for (size_t i = 0; r >= 0 && i < info->n_shards; i++)
                if (info->shards[i] != 0)
                        r = open_log(d, info->shards[i]);
        return r;
}

/* Of shards that the node has got since. They are read from their beginning: all that is wanted there is new. */
static int open_new_logs(struct directory *d) {
        const struct datadir_info *info = offline_node_info(d->node);
        int r;

        r = offline_node_refresh_shards(d->node);
        if (r < 0)
                return log_error_errno(
                        r, "Cannot read %s: %s", d->config->dir, storage_strerror(r));
        for (size_t i = 0; r >= 0 && i < info->n_shards; i++)
                if (info->shards[i] != 0 && !has_log(d, info->shards[i])) {
                        watch_shard(d, info->shards[i]);
                        r = open_log(d, info->shards[i]);
                }
        return r;
}

/* A node that was down learns of a topic first, and makes its replicas then. */
static int look_for_absent(struct directory *d) {
        MAP_FOREACH(&d->sources, n)
                if (!has_log(d, CONTAINER_OF(n, struct source, by_id)->shard))
                        return open_new_logs(d);
        return 0;
}

/* I7. Gives the sources that have left a shard to its children. Return: 0; negative errno, logged. */
static int follow_moves(struct directory *d, size_t at) {
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);
                const struct log *l = d->logs + at;
                const uint64_t child =
                        s->shard == l->number && l->state ? moved_to(l->state, s->id) : 0;

                if (child == 0)
                        continue;
                if (!has_log(d, child) && open_new_logs(d) < 0)
                        return -EIO;
                if (!has_log(d, child) && d->config->exit_at_end)
                        log_error(
                                "%s/%" PRIu32 " has moved to shard %" PRIu64
                                ", of which %s has no replica. If the node stopped during the split, start it, or use drmqctl log salvage",
                                s->topic,
                                s->number,
                                child,
                                d->config->dir);
                s->shard = child;
                s->from_offset = MAX(s->from_offset, s->first_end);
                s->next_offset = s->handled_offset ?: UNKNOWN;
                s->held_index = 0;
                s->bad_path = mem_free(s->bad_path);
                for (size_t i = 0; i < d->n_logs; i++)
                        if (d->logs[i].number == child)
                                d->logs[i].stored_index = 1;
        }
        return 0;
}

/* ---- Topics ---- */

static bool wants_partition(const struct directory *d, uint32_t number) {
        for (size_t i = 0; i < d->config->n_partitions; i++)
                if (d->config->partitions[i] == number)
                        return true;
        return d->config->n_partitions == 0;
}

static int add_source(struct directory *d, const char *topic, const struct topic_partition *p) {
        struct source *s;
        int r;

        if (map_find(&d->sources, &p->id))
                return 0;
        if (!has_log(d, p->shard)) {
                r = open_new_logs(d);
                if (r < 0)
                        return r;
        }
        s = new0(struct source, 1);
        if (!s)
                return log_oom();

        s->id = p->id;
        s->topic = topic;
        s->number = p->number;
        s->shard = p->shard;
        s->next_offset = UNKNOWN;
        s->from_offset = d->config->from == DRMQ_FROM_OFFSET ? (uint64_t) d->config->from_value : 0;
        s->from_time = d->config->from == DRMQ_FROM_TIME;
        (void) map_insert(&d->sources, &s->id, &s->by_id, NULL); /* not there: looked above */
        if (!has_log(d, s->shard)) {
                log_error("%s/%" PRIu32 " is not in %s: the node has no replica of shard %" PRIu64,
                          s->topic,
                          s->number,
                          d->config->dir,
                          s->shard);
        }
        return 0;
}

/* Adds what is there by now. Return: 0; EXIT_FAILED, EXIT_USAGE; negative errno; all logged. */
static int look_at_topics(struct directory *d) {
        const struct state *state = offline_node_topics(d->node);
        const struct directory_config *c = d->config;

        for (size_t i = 0; i < c->n_topics; i++) {
                const struct topic *t = state ? state_topic(state, c->topics[i]) : NULL;

                if (!t && !c->waits_for_topics) {
                        log_error(
                                "Topic %s does not exist in %s%s",
                                c->topics[i],
                                c->dir,
                                offline_node_n_lost(d->node) > 0
                                        ? ", but its metadata (shard 0) is corrupt and may be incomplete"
                                        : "");
                        return EXIT_FAILED;
                }
                if (!t) {
                        if (!d->is_known[i])
                                log_info("Topic %s does not exist; waiting for it", c->topics[i]);
                        d->is_known[i] = true;
                        continue;
                }
                d->is_known[i] = true;
                if (c->from == DRMQ_FROM_OFFSET && c->n_partitions == 0 && t->n_partitions > 1) {
                        log_error("Topic %s has %" PRIu32
                                  " partitions: an offset needs --partition; see drmq-recv --help",
                                  t->name,
                                  t->n_partitions);
                        return EXIT_USAGE;
                }
                for (size_t k = 0; k < c->n_partitions; k++)
                        if (c->partitions[k] >= t->n_partitions) {
                                log_error("Topic %s has no partition %" PRIu32,
                                          t->name,
                                          c->partitions[k]);
                                return EXIT_FAILED;
                        }
                for (uint32_t k = 0; k < t->n_partitions; k++) {
                        int r = wants_partition(d, k)
                                        ? add_source(d, c->topics[i], t->partitions[k])
                                        : 0;

                        if (r < 0)
                                return r;
                }
        }
        return 0;
}

/* After the logs: whatever is in them, its topic is then known. Return: as look_at_topics(). */
static int refresh_topics(struct directory *d, bool is_first) {
        size_t n_logs;
        int r;

        do {
                n_logs = d->n_logs;
                r = offline_node_refresh(d->node);
                if (r < 0)
                        return log_error_errno(r,
                                               "Cannot read the topics of %s: %s",
                                               d->config->dir,
                                               storage_strerror(r));
                r = r > 0 || is_first ? look_at_topics(d) : 0;
        } while (r == 0 && d->n_logs > n_logs);
        return r;
}

/* ---- Where to begin ---- */

/* By offset, or counted from the end. Lowers @index to where all sources' messages are. Return: 0;
 * EXIT_FAILED, negative errno; logged. */
static int begin_at_offset(struct directory *d, struct log *l, uint64_t *index) {
        int r;

        r = update_state(d, l);
        if (r < 0)
                return r;

        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);
                const struct partition *p = state_partition(l->state, s->id);
                uint64_t next = p ? p->next_offset : 0, value = (uint64_t) d->config->from_value;
                const uint64_t end = p ? MIN(partition_stable_offset(p), partition_data_end(p)) : 0;
                uint64_t at;

                if (s->shard != l->number)
                        continue;
                if (d->config->from == DRMQ_FROM_OFFSET &&
                    (value > next || (p && value < p->first_offset))) {
                        log_error("%s/%" PRIu32 " has no offset %" PRIu64
                                  ": valid start offsets are %" PRIu64 " to %" PRIu64,
                                  s->topic,
                                  s->number,
                                  value,
                                  p ? p->first_offset : 0,
                                  next);
                        return EXIT_FAILED;
                }
                s->from_offset = d->config->from == DRMQ_FROM_OFFSET ? value
                                 : value < end                       ? end - value
                                                                     : 0;
                r = offline_log_find_offset(l->log, s->id, s->from_offset, &at);
                if (r < 0)
                        return log_oom();
                *index = MIN(*index, at);
        }
        return 0;
}

/* The end of a partition is its last stable offset, so that no transaction is seen in part. */
static int begin_at_end(struct directory *d, struct log *l, uint64_t *index) {
        const int r = has_sources(d, l) ? update_state(d, l) : 0;

        if (r < 0 || !l->state)
                return r;
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);
                const struct partition *p =
                        s->shard == l->number ? state_partition(l->state, s->id) : NULL;
                uint64_t at;

                if (!p)
                        continue;
                s->first_end = partition_stable_offset(p);
                if (l->state->transactions.n_open_writers == 0)
                        continue;
                s->from_offset = s->first_end;
                if (s->from_offset == p->next_offset)
                        continue;
                if (offline_log_find_offset(l->log, s->id, s->from_offset, &at) < 0)
                        return log_oom();
                *index = MIN(*index, at <= offline_log_first_index(l->log) ? 1 : at);
        }
        return 0;
}

static int begin(struct directory *d, struct log *l) {
        uint64_t index = offline_log_first_index(l->log);
        int r = 0;

        switch (d->config->from) {
        case DRMQ_FROM_END:
                index = 1 + (d->config->uncommitted ? offline_log_last_index(l->log)
                                                    : offline_log_commit_index(l->log));
                r = begin_at_end(d, l, &index);
                break;
        case DRMQ_FROM_TIME:
                r = offline_log_find_time(l->log, d->config->from_value, &index);
                if (r < 0)
                        return log_oom();
                break;
        case DRMQ_FROM_OFFSET:
        case DRMQ_FROM_LAST:
                index = offline_log_last_index(l->log) + 1;
                r = begin_at_offset(d, l, &index);
                break;
        default:
                /* A log that is there from its beginning has each partition's first offset. */
                if (index == 1)
                        MAP_FOREACH(&d->sources, n) {
                                struct source *s = CONTAINER_OF(n, struct source, by_id);

                                if (s->shard == l->number)
                                        s->next_offset = 0;
                        }
        }

        /* The store may have begun to take over the segment with that entry, so it is always asked. */
        l->stored_index =
                d->config->from != DRMQ_FROM_END && index <= offline_log_first_index(l->log)
                        ? 1
                        : index;
        return r;
}

static int begin_all(struct directory *d) {
        for (size_t i = 0; i < d->n_logs; i++) {
                int r = has_sources(d, d->logs + i) ? update_state(d, d->logs + i) : 0;

                r = r ?: follow_moves(d, i) ?: begin(d, d->logs + i);
                if (r != 0)
                        return r;
        }

        /* A replica may still come, but nothing would tell in it what is new. */
        if (d->config->from == DRMQ_FROM_END || d->config->from == DRMQ_FROM_LAST)
                MAP_FOREACH(&d->sources, n) {
                        struct source *s = CONTAINER_OF(n, struct source, by_id);

                        if (!has_log(d, s->shard))
                                s->from_offset = UNKNOWN;
                }
        return 0;
}

/* ---- Following ---- */

static void watch(struct directory *d) {
        if (d->config->exit_at_end)
                return;

        d->inotify_fd = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
        for (size_t i = 0; i < offline_node_info(d->node)->n_shards; i++)
                watch_shard(d, offline_node_info(d->node)->shards[i]);
}

static void drain_inotify(struct directory *d) {
        char p[4096];

        while (d->inotify_fd >= 0 && read(d->inotify_fd, p, sizeof(p)) > 0)
                ;
}

/* Waits until there may be more. Return: 1; 0 idle for long enough, or a signal came; negative
 * errno, logged unless -EPIPE. */
static int wait_for_more(struct directory *d) {
        usec_t now = now_monotonic_usec(), wait = LOOK_USEC;
        const usec_t idle = d->config->output->idle_usec;
        int r;

        r = writer_flush(&d->output); /* I1 */
        if (r >= 0 && writer_has_lost_reader(&d->output))
                r = -EPIPE;
        if (r < 0)
                return r == -EPIPE ? r : log_error_errno(r, "Cannot write to stdout: %m");

        if (idle != USEC_INFINITY) {
                if (usec_sub(now, d->last_usec) >= idle)
                        return 0;
                wait = MIN(wait, usec_sub(usec_add(d->last_usec, idle), now));
        }
        wait = MIN(wait, progress_wait_usec(&d->progress));
        r = interrupt_wait(-EBADF, d->inotify_fd, wait);
        if (r < 0)
                return log_error_errno(r, "Cannot wait for events: %m");
        drain_inotify(d);

        for (size_t i = 0; i < d->n_logs; i++) {
                r = offline_log_refresh(d->logs[i].log);
                if (r == -ENOENT)
                        return log_error_errno(r,
                                               "Shard %" PRIu64 " was removed from %s: the node no "
                                               "longer has a replica of it (see drmqctl shards)",
                                               d->logs[i].number,
                                               d->config->dir);
                if (r < 0)
                        return log_error_errno(r,
                                               "Cannot read shard %" PRIu64 ": %s",
                                               d->logs[i].number,
                                               storage_strerror(r));
        }
        r = look_for_absent(d);
        if (r >= 0)
                r = refresh_topics(d, /* is_first= */ false);
        return r == 0 ? 1 : r < 0 ? r : -EIO;
}

/* Return: 0 done; EXIT_…; negative errno; logged unless -EPIPE. */
static int read_all(struct directory *d) {
        const struct until *until = d->config->output->until;
        bool is_last = d->config->exit_at_end;
        uint64_t n;
        int r;

        for (;;) {
                n = d->n;
                for (size_t i = 0; i < d->n_logs; i++) {
                        r = drain(d, &d->logs[i]);
                        if (r <= 0)
                                return r;
                        r = follow_moves(d, i);
                        if (r < 0)
                                return r;
                }
                if (d->n > n)
                        d->last_usec = now_monotonic_usec();
                if (is_last)
                        return 0;
                is_last = until && until_has_passed(until->time_ms);
                r = wait_for_more(d);
                if (r <= 0)
                        return r;
        }
}

/* What was damaged up to the end, nothing tells the size of (I2). */
static void tell_open_damage(struct directory *d) {
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);

                if (s->bad_path && s->next_offset != UNKNOWN)
                        source_tell_lost(d, s, UNKNOWN);
        }
}

static int run(struct directory *d) {
        _cleanup_(mem_freep) char *what = NULL;
        int r;

        fs_raise_nofile();
        r = io_posix_new(NULL, &d->io);
        if (r < 0)
                return log_oom();
        r = writer_init(&d->output, STDOUT_FILENO, OUTPUT_BYTES);
        if (r < 0)
                return log_oom();
        d->codecs = codec_context_new();
        d->is_known = new0(bool, d->config->n_topics);
        if (!d->codecs || !d->is_known)
                return log_oom();

        r = offline_node_open(d->io, d->config->dir, &d->node, &what);
        if (r < 0 && what)
                return log_error_errno(r, "%s", what);
        if (r < 0)
                return log_error_errno(
                        r, "Cannot read %s: %s", d->config->dir, storage_strerror(r));
        if (!cluster_id_is_null(offline_node_info(d->node)->identity.cluster_id))
                format_id128(d->cluster_id, offline_node_info(d->node)->identity.cluster_id);
        if (offline_node_n_lost(d->node) > 0) {
                d->n_damaged++;
                log_error("Shard 0 of %s is corrupt: topics may be missing", d->config->dir);
        }

        r = open_logs(d);
        if (r < 0)
                return r;
        r = refresh_topics(d, /* is_first= */ true);
        if (r != 0)
                return r;
        r = begin_all(d);
        if (r != 0)
                return r;

        watch(d);
        d->last_usec = now_monotonic_usec();
        r = read_all(d);
        if (r == 0)
                tell_open_damage(d);
        if (r == 0 && d->n < d->config->output->n_max)
                report_held(d);
        if (r >= 0) {
                int k = writer_flush(&d->output);

                if (k < 0)
                        r = k == -EPIPE ? k : log_error_errno(k, "Cannot write to stdout: %m");
        }
        return r;
}

static void directory_done(struct directory *d) {
        MAP_FOREACH(&d->sources, n) {
                struct source *s = CONTAINER_OF(n, struct source, by_id);

                map_remove(&d->sources, n);
                mem_free(s->bad_path);
                mem_free(s);
        }
        for (size_t i = 0; i < d->n_logs; i++) {
                offline_log_free(d->logs[i].log);
                offline_log_free(d->logs[i].state_log);
                state_free(d->logs[i].state);
                mem_free(d->logs[i].dir);
        }
        mem_free(d->logs);
        offline_node_free(d->node);
        codec_context_free(d->codecs);
        writer_done(&d->output);
        mem_free(d->headers);
        mem_free(d->is_known);
        fd_close(d->inotify_fd);
        io_posix_free(d->io);
}

/* Whether the node has what was to be read. */
static bool has_all(const struct directory *d) {
        MAP_FOREACH(&d->sources, n) {
                const struct source *s = CONTAINER_OF(n, struct source, by_id);

                if (s->from_offset == UNKNOWN || !has_log(d, s->shard))
                        return false;
        }
        return true;
}

int directory_run(const struct directory_config *config) {
        struct directory d = { .config = config, .inotify_fd = -EBADF };
        int r;

        assert(config);
        assert(config->output);

        map_init(&d.sources, source_compare);
        d.wants_headers = format_wants_headers(config->output->format);
        progress_init(&d.progress,
                      config->output->progress,
                      "messages",
                      config->output->n_max == UINT64_MAX ? 0 : config->output->n_max);
        r = run(&d);
        progress_finish(&d.progress,
                        &(struct progress_state){ .n = d.n, .n_bytes = d.n_bytes, .done = d.n });

        *config->output->ending = (struct ending){ .n = d.n, .is_left = r == -EPIPE };
        if (r == -EPIPE) /* who reads has enough */
                r = EXIT_DONE;
        else if (r < 0)
                r = exit_code_of(r);
        else if (r == 0 && d.n_damaged > 0) {
                log_error("%" PRIu64 " %s read, %" PRIu64 " corrupt %s skipped",
                          d.n,
                          plural(d.n, "message was", "messages were"),
                          d.n_damaged,
                          plural(d.n_damaged, "range was", "ranges were"));
                r = EXIT_FAILED;
        } else if (r == 0 && (d.has_met_evicted || !has_all(&d)))
                r = EXIT_FAILED;
        else if (r == 0 && d.n == 0 && config->output->fail_if_empty)
                r = EXIT_NOTHING;
        directory_done(&d);
        return r;
}
