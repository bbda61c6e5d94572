/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl log: what a node's directory holds, without its daemon: dump, verify, salvage,
 * accept-loss. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/newer.h"
#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "batch/batch.h"
#include "batch/filler.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/writer.h"
#include "drmqctl/offline/from-bucket.h"
#include "drmqctl/view.h"
#include "io/io-posix.h"
#include "log/segments/segment.h"
#include "offline/accept-loss.h"
#include "offline/offline.h"
#include "offline/overlay.h"
#include "offline/pruned.h"
#include "offline/recover.h"
#include "offline/salvage.h"
#include "offline/store-walk.h"
#include "offline/verify.h"
#include "state/operation-text.h"

static char *
partition_name(char *dest, size_t n_dest, const struct offline_node *node, uint64_t id) {
        return state_partition_name(dest, n_dest, node ? offline_node_topics(node) : NULL, id);
}

static bool arg_has_shard, arg_groups, arg_progress;
static const char *arg_to, *arg_from_bucket;
static uint64_t arg_shard, arg_from_index;

#define OUTPUT_BYTES ((size_t) 256 << 10)

/* Logs, and returns what to exit with. */
static int fail(int r, const char *what, const char *path, const char *detail) {
        if (detail && r != -EPROTONOSUPPORT)
                (void) log_error_errno(r, "%s", detail);
        else if (r == -ENOTDIR)
                (void) log_error_errno(r, "%s is not a node's data directory", path);
        else if (r == -EPROTONOSUPPORT)
                (void) log_error_errno(r, "%s " NEWER_FORMAT, path);
        else
                (void) log_error_errno(r, "Cannot %s %s: %m", what, path);
        return exit_code_of(r);
}

static enum progress_when when(void) {
        return arg_progress ? PROGRESS_ALWAYS : PROGRESS_ON_TERMINAL;
}

/* Logs what is wrong with the files of a store. Returns the number of files that cannot be read. */
static unsigned warn_of_store(struct io *io, const char *dir, const struct store *store) {
        unsigned n = store->is_lost;

        if (store->is_lost)
                log_warning("%s/" STORE_MANIFEST_NAME " is missing or corrupt", dir);
        if (store->pruned_index > 0)
                log_warning("Shard %" PRIu64 " " PRUNED_WARNING, store->shard);
        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];
                const char *path, *what;

                if (p->health != PACK_UNREADABLE)
                        continue;
                what = pack_describe_damage(io, p, &path);
                log_warning("%s: entries %" PRIu64 " to %" PRIu64 ": %s",
                            path,
                            p->info.first_index,
                            p->info.last_index,
                            what);
                n++;
        }
        return n;
}

unsigned log_warn_of_packs(const char *path) {
        _cleanup_(mem_freep) struct datadir_info *info = new0(struct datadir_info, 1);
        struct io *io = NULL;
        unsigned n = 0;

        /* The caller reports a directory that cannot be read. */
        if (info && io_posix_new(NULL, &io) >= 0 && datadir_read(io, path, info) >= 0)
                for (size_t i = 0; i < info->n_shards; i++) {
                        _cleanup_(mem_freep) char *dir =
                                datadir_path_of_shard(path, info->shards[i]);
                        _cleanup_(store_unrefp) struct store *store = NULL;

                        if (dir && store_open_unlocked(io, dir, info->shards[i], &store) >= 0)
                                n += warn_of_store(io, dir, store);
                }
        io_posix_free(io);
        return n;
}

static void warn(const char *text) {
        log_warning("%s", text);
}

int log_end_transactions(struct io *io, const char *path) {
        struct transaction_sums sums;
        const int r = offline_transactions_end(io, path, /* saved= */ NULL, warn, &sums);

        if (r == -EREMOTE)
                log_warning(
                        "The cluster uses transactions. One that had messages among the lost entries may be only partly present, even if it commits later");
        else if (r < 0)
                return log_error_errno(
                        r, "Cannot end the transactions in %s: %s", path, storage_strerror(r));
        return EXIT_DONE;
}

void log_warn_of_review(enum review review, bool had_other_nodes) {
        if (review != REVIEW_NONE)
                log_warning("%s. " REVIEW_ADVICE, review_describe(review));
        else if (had_other_nodes)
                log_warning("Users, permissions and settings are as this node last saw them. "
                            "Repeat any change that only the other nodes had");
}

/* ---- dump ---- */

struct dump {
        const struct view *view;
        const char *path;
        struct io *io;
        struct offline_node *node;
        struct writer output;
        uint64_t shard;
        uint64_t n_damaged;
        bool has_checked_store; /* of this shard */
        struct state
                *state; /* of shard state_shard, for the outcomes of transactions; may be NULL */
        uint64_t state_shard;
};

static const char *const kind_names[_ENTRY_KIND_MAX] = {
        [ENTRY_NOOP] = "no-op",      [ENTRY_MEMBERSHIP] = "membership",
        [ENTRY_PRODUCE] = "produce", [ENTRY_GROUP] = "group",
        [ENTRY_ADMIN] = "admin",     [ENTRY_CHECKPOINT_MARK] = "mark",
};

static void put_text(struct dump *d, const char *s) {
        if (d->view->form == OUTPUT_JSON)
                writer_put_json(&d->output, s, utf8_is_valid(s, strlen(s)) ? strlen(s) : 0);
        else
                writer_put_text(&d->output, s);
}

static void put_member(struct dump *d, const char *name, uint64_t v) {
        writer_put_string(&d->output, name);
        writer_put_uint(&d->output, v);
}

static const char *
transaction_label(struct dump *d, uint64_t partition_id, const struct batch_view *v) {
        const struct partition *p;
        const struct open_range *open;

        if (batch_is_control(v))
                return marker_is_commit(v->data, v->size) ? "commit-marker" : "abort-marker";
        if (d->state_shard != d->shard) {
                d->state_shard = d->shard;
                d->state = state_free(d->state);
                (void) recover_load_state(d->io, d->path, d->shard, &d->state);
        }
        p = d->state ? state_partition(d->state, partition_id) : NULL;
        if (!p || (uint64_t) v->base_offset >= p->next_offset ||
            (uint64_t) batch_last_offset(v) <
                    MAX(p->first_offset, p->policy.horizons.tombstone_offset))
                return "transactional";
        open = transaction_find_range(d->state, partition_id, v->producer_id);
        if (open && (uint64_t) v->base_offset >= open->first)
                return "open";
        return transaction_batch_is_aborted(d->state, partition_id, v) ? "aborted" : "committed";
}

static void dump_slice(struct dump *d, const struct entry_slice *slice, bool is_first) {
        const bool json = d->view->form == OUTPUT_JSON;
        char name[300];
        struct batch_view v;
        bool is_good =
                batch_view_init(slice->batch, slice->batch_bytes, &v) == 0 && batch_verify(&v) >= 0;
        const char *codec = is_good ? codec_name(batch_codec(&v)) : NULL;

        d->n_damaged += !is_good;
        (void) partition_name(name, sizeof(name), d->node, slice->partition_id);
        if (json) {
                writer_put_string(&d->output, is_first ? "{\"partition\":" : ",{\"partition\":");
                put_text(d, name);
                put_member(d, ",\"partition_id\":", slice->partition_id);
                put_member(d, ",\"first_offset\":", slice->base_offset);
                if (is_good)
                        put_member(d,
                                   ",\"last_offset\":",
                                   slice->base_offset + (uint64_t) v.last_offset_delta);
                if (is_good)
                        put_member(d,
                                   ",\"messages\":",
                                   batch_is_control(&v) ? 0 : (uint64_t) v.n_records);
                put_member(d, ",\"bytes\":", slice->batch_bytes);
                writer_put_string(&d->output, ",\"codec\":");
                put_text(d, codec ?: is_good ? "unknown" : "damaged");
                if (is_good && batch_is_transactional(&v)) {
                        writer_put_string(&d->output, ",\"transaction\":");
                        put_text(d, transaction_label(d, slice->partition_id, &v));
                        put_member(d, ",\"producer_id\":", (uint64_t) v.producer_id);
                }
                writer_put_byte(&d->output, '}');
                return;
        }

        writer_put_string(&d->output, is_first ? "" : ", ");
        writer_put_string(&d->output, name);
        if (!is_good) {
                put_member(d, " ", slice->base_offset);
                writer_put_string(&d->output, "-? DAMAGED");
                return;
        }
        put_member(d, " ", slice->base_offset);
        put_member(d, "-", slice->base_offset + (uint64_t) v.last_offset_delta);
        if (v.n_records == 0)
                writer_put_string(&d->output, " empty");
        if (batch_is_transactional(&v)) {
                writer_put_byte(&d->output, ' ');
                writer_put_string(&d->output, transaction_label(d, slice->partition_id, &v));
        }
        put_member(d, " ", slice->batch_bytes);
        writer_put_string(&d->output, " bytes");
        if (batch_codec(&v) != CODEC_NONE) {
                writer_put_byte(&d->output, ' ');
                writer_put_string(&d->output, codec ?: "unknown codec");
        }
}

/* What an entry does beside messages, in one line or in a JSON array. Returns the highest feature level. */
static unsigned
dump_operations(struct dump *d, enum entry_kind kind, const uint8_t *body, size_t n) {
        struct operation_text t = { .topics = d->node ? offline_node_topics(d->node) : NULL };
        struct byte_reader b;

        byte_reader_init(&b, body, n);
        for (int r = 0; r >= 0 && byte_reader_left(&b) > 0;) {
                if (b.p != body)
                        writer_put_string(&d->output, d->view->form == OUTPUT_JSON ? "," : "; ");
                r = operation_describe(&t, kind, &b);
                put_text(d, t.line);
        }
        return t.level;
}

/* What groups did in the same entry stands in a batch that is nobody's. */
static unsigned dump_outcomes(struct dump *d, const struct entry_slice *slice, bool is_first) {
        const bool json = d->view->form == OUTPUT_JSON;
        struct batch_iterator it;
        struct batch_view v;
        struct record record;
        unsigned level = 0;
        int r = -EBADMSG;

        writer_put_string(&d->output, json ? "],\"what\":[" : is_first ? "" : "; ");
        if (batch_view_init(slice->batch, slice->batch_bytes, &v) == 0 && batch_verify(&v) >= 0)
                r = batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX);
        if (r >= 0) {
                if (batch_iterator_next(&it, &record) > 0)
                        level = dump_operations(d, ENTRY_GROUP, record.value, record.value_size);
                else
                        r = -EBADMSG;
                batch_iterator_done(&it);
        }
        if (r < 0) {
                d->n_damaged += r == -EBADMSG;
                put_text(d, r == -EBADMSG ? "DAMAGED" : "?");
        }
        return level;
}

/* @pack: the file that the entry's one batch is in; NULL if the entry is in the Raft log. */
static void dump_entry(struct dump *d, const struct entry *e, bool is_committed, const char *pack) {
        const bool json = d->view->form == OUTPUT_JSON;
        const struct entry_slice *outcomes = NULL;
        unsigned level = 0;
        bool is_first = true;
        char time[FORMAT_MAX];

        (void) format_time_ms(time, e->append_time_ms);
        put_member(d, json ? "{\"shard\":" : "", d->shard);
        put_member(d, json ? ",\"index\":" : "\t", e->index);
        put_member(d, json ? ",\"term\":" : "\t", e->term);
        writer_put_string(&d->output, json ? ",\"time\":" : "\t");
        put_text(d, time);
        writer_put_string(&d->output, json ? ",\"kind\":" : "\t");
        put_text(d, kind_names[e->kind]);
        writer_put_string(&d->output, json ? ",\"committed\":" : "");
        writer_put_string(&d->output,
                          json           ? is_committed ? "true" : "false"
                          : is_committed ? ""
                                         : "?");
        if (!json)
                writer_put_byte(&d->output, '\t');
        else
                writer_put_string(&d->output,
                                  e->kind == ENTRY_PRODUCE ? ",\"slices\":[" : ",\"what\":[");

        for (unsigned i = 0; i < e->n_slices; i++)
                if (e->slices[i].partition_id == PARTITION_OUTCOMES)
                        outcomes = e->slices + i;
                else
                        dump_slice(d, e->slices + i, is_first), is_first = false;
        if (outcomes)
                level = dump_outcomes(d, outcomes, is_first);
        if (e->kind == ENTRY_ADMIN || e->kind == ENTRY_GROUP)
                level = dump_operations(d, e->kind, e->body, e->body_bytes);
        writer_put_string(&d->output, json ? "]" : "");
        if (json && level > 0)
                put_member(d, ",\"feature_level\":", level);
        if (pack) {
                writer_put_string(&d->output, json ? ",\"pack\":" : " in ");
                put_text(d, strrchr(pack, '/') + 1);
        }
        writer_put_string(&d->output, json ? "}\n" : "\n");
}

static void dump_damage(struct dump *d, const struct offline_log *l) {
        struct offline_damage damage;

        offline_log_damage(l, &damage);
        if (damage.is_dropped) {
                log_warning("Entries %" PRIu64 " to %" PRIu64 " of shard %" PRIu64
                            " were dropped before they were read",
                            damage.first_index,
                            damage.last_index,
                            d->shard);
                return;
        }
        d->n_damaged++;
        (void) writer_flush(&d->output); /* in its place */
        log_error("%s, position %" PRIu64 ": entries %" PRIu64 " to %" PRIu64 " of "
                  "shard %" PRIu64 " are corrupt or missing",
                  damage.path ?: "No file",
                  damage.pos,
                  damage.first_index,
                  damage.last_index,
                  d->shard);
}

static void dump_item(struct dump *d, const struct store_item *item) {
        struct entry_slice slice;
        char name[300];

        if (item->batch) {
                const struct entry e = store_item_entry(item, &slice);

                dump_entry(d, &e, /* is_committed= */ true, item->path);
                return;
        }
        d->n_damaged++;
        (void) writer_flush(&d->output);
        log_error("%s: offsets %" PRIu64 " to %" PRIu64 " of %s are corrupt or lost",
                  item->path,
                  item->row.base_offset,
                  item->row.next_offset - 1,
                  partition_name(name, sizeof(name), d->node, item->row.partition_id));
}

/* Dumps the batches in the store from an entry on. Returns in @ret_index the entry after the store. */
static int dump_store(struct dump *d, const char *dir, uint64_t from_index, uint64_t *ret_index) {
        _cleanup_(store_walk_freep) struct store_walk *walk = NULL;
        struct store_item item;
        int r;

        r = store_walk_new(d->io,
                           &(struct store_walk_config){ .dir = dir,
                                                        .shard = d->shard,
                                                        .from_index = from_index,
                                                        .to_index = UINT64_MAX },
                           &walk);
        while (r >= 0 && interrupt_count() == 0 && d->output.error == 0 &&
               (r = store_walk_next(walk, &item)) > 0)
                dump_item(d, &item);
        if (r < 0)
                return r;

        if (!d->has_checked_store)
                d->n_damaged += warn_of_store(d->io, dir, store_walk_store(walk));
        d->has_checked_store = true;
        *ret_index = store_walk_store(walk)->last_index + 1;
        return 0;
}

/* A running daemon may have moved entries that the log lacks to the store. */
static int dump_missing(struct dump *d, const char *dir, struct offline_log *l) {
        struct offline_damage damage;
        uint64_t index;
        int r;

        offline_log_damage(l, &damage);
        r = dump_store(d, dir, damage.first_index, &index);
        if (r >= 0 && index > damage.first_index)
                offline_log_seek(l, index);
        else if (r >= 0)
                dump_damage(d, l);
        return r;
}

static int dump_entries(struct dump *d) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(d->path, d->shard);
        _cleanup_(offline_log_freep) struct offline_log *l = NULL;
        struct entry e;
        uint64_t index;
        int r;

        d->has_checked_store = false;
        r = dir ? offline_node_open_log(d->node, d->shard, &l) : -ENOMEM;
        if (r >= 0)
                r = dump_store(d, dir, arg_from_index, &index);
        if (r < 0)
                return r;

        offline_log_seek(l, MAX(MAX(offline_log_first_index(l), index), arg_from_index));
        while (r >= 0 && interrupt_count() == 0 && d->output.error == 0 &&
               (r = offline_log_next(l, offline_log_last_index(l), &e)) != 0)
                if (r == -EBADMSG)
                        r = dump_missing(d, dir, l);
                else if (r > 0)
                        dump_entry(d, &e, e.index <= offline_log_commit_index(l), /* pack= */ NULL);
        return MIN(r, 0);
}

/* The frame that entries stand in: headers, group writes, footers. */
static int dump_file(struct dump *d, const char *dir, uint64_t first_index) {
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        uint64_t pos = SEGMENT_HEADER_BYTES, size = 0;
        char line[400];
        int r;

        r = segment_open(d->io, dir, d->shard, first_index, IO_OPEN_READ, &s);
        if (r >= 0)
                r = io_file_size(s->file, &size);
        if (r < 0) {
                d->n_damaged += r == -EBADMSG;
                log_error_errno(r,
                                "%s/%020" PRIu64 ".log: its header cannot be read: %m",
                                dir,
                                first_index);
                return r == -EBADMSG || r == -ENOENT ? 0 : r;
        }

        (void) snprintf(line,
                        sizeof(line),
                        "%" PRIu64 "\tsegment\t%s\tgeneration %" PRIu64 " salt %08" PRIx32
                        " previous term %" PRIu64 "\n",
                        d->shard,
                        s->path,
                        s->header.generation,
                        s->header.salt,
                        s->header.previous_term);
        writer_put_string(&d->output, line);
        while (size - pos >= LOG_SECTOR_BYTES && interrupt_count() == 0) {
                uint8_t p[LOG_SECTOR_BYTES];
                struct segment_footer f;
                struct group_header g;
                ssize_t n;

                n = io_pread(s->file, p, sizeof(p), pos, /* flags= */ 0);
                if (n < 0)
                        return (int) n;
                if (n != (ssize_t) sizeof(p))
                        break;
                if (group_header_decode(p, s->header.salt, &g) >= 0) {
                        (void) snprintf(line,
                                        sizeof(line),
                                        "%" PRIu64 "\tgroup\t%" PRIu64 "\tentries %" PRIu64
                                        "-%" PRIu64 " term %" PRIu64 " %" PRIu32
                                        " bytes durable %" PRIu64 " commit %" PRIu64 "\n",
                                        d->shard,
                                        pos,
                                        g.first_index,
                                        g.last_index,
                                        g.last_term,
                                        g.length_bytes,
                                        g.durable_index,
                                        g.commit_index);
                        writer_put_string(&d->output, line);
                        pos += group_padded_bytes(g.length_bytes);
                        continue;
                }
                if (segment_footer_decode(p, s->header.salt, &f) >= 0) {
                        (void) snprintf(line,
                                        sizeof(line),
                                        "%" PRIu64 "\tfooter\t%" PRIu64 "\tlast %" PRIu64
                                        " term %" PRIu64 " commit %" PRIu64 " entries %" PRIu64
                                        "\n",
                                        d->shard,
                                        pos,
                                        f.last_index,
                                        f.last_term,
                                        f.commit_index,
                                        f.n_entries);
                        writer_put_string(&d->output, line);
                        return 0;
                }
                if (count_zero_sectors(p, sizeof(p)) == 0) {
                        (void) snprintf(line,
                                        sizeof(line),
                                        "%" PRIu64 "\tdamage\t%" PRIu64 "\tno group write\n",
                                        d->shard,
                                        pos);
                        writer_put_string(&d->output, line);
                        d->n_damaged++;
                }
                pos += LOG_SECTOR_BYTES;
        }
        return 0;
}

static int dump_packs(struct dump *d, const char *dir) {
        _cleanup_(store_unrefp) struct store *store = NULL;
        int r;

        r = store_open_unlocked(d->io, dir, d->shard, &store);
        if (r < 0)
                return r;
        d->n_damaged += warn_of_store(d->io, dir, store);

        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];

                if (p->info.last_index < arg_from_index)
                        continue;
                put_member(d, "", d->shard);
                writer_put_string(&d->output, "\tpack\t");
                writer_put_string(&d->output, p->path);
                put_member(d, "\tentries ", p->info.first_index);
                put_member(d, "-", p->info.last_index);
                put_member(d, " rows ", p->info.n_rows);
                put_member(d, p->info.has_segment ? " segment " : " batches ", p->info.data_bytes);
                writer_put_string(&d->output, " bytes\n");
        }
        return 0;
}

static int dump_groups(struct dump *d) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(d->path, d->shard);
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        size_t n = 0;
        int r;

        if (!dir)
                return -ENOMEM;
        r = overlay_recover_shard(d->io, d->shard, /* ret= */ NULL);
        if (r >= 0)
                r = dump_packs(d, dir);
        if (r >= 0)
                r = segment_list(d->io, dir, &indices, &n);
        for (size_t i = 0; i < n && r >= 0; i++)
                if (i + 1 == n || indices[i + 1] > arg_from_index)
                        r = dump_file(d, dir, indices[i]);
        return r;
}

static int dump_shards(struct dump *d) {
        const struct datadir_info *info = offline_node_info(d->node);
        bool is_there = !arg_has_shard;
        int r = 0;

        for (size_t i = 0; i < info->n_shards && r >= 0; i++) {
                if (arg_has_shard && info->shards[i] != arg_shard)
                        continue;
                is_there = true;
                d->shard = info->shards[i];
                r = arg_groups ? dump_groups(d) : dump_entries(d);
        }
        if (!is_there) {
                log_error("%s has no shard %" PRIu64, d->path, arg_shard);
                return EXIT_FAILED;
        }
        return r;
}

static int log_dump(char **args, size_t n_args, void *userdata) {
        struct dump d = { .view = userdata, .path = args[0] };
        _cleanup_(mem_freep) char *what = NULL;
        int r, k;

        (void) n_args;

        if (arg_groups && d.view->form != OUTPUT_AUTO) {
                log_error("--groups has no %s form; see drmqctl --help",
                          d.view->form == OUTPUT_JSON ? "JSON" : "table");
                return EXIT_USAGE;
        }
        if (writer_init(&d.output, STDOUT_FILENO, OUTPUT_BYTES) < 0)
                return log_oom();
        r = io_posix_new(NULL, &d.io);
        if (r >= 0)
                r = offline_node_open(d.io, d.path, &d.node, &what);
        if (r >= 0 && d.view->form == OUTPUT_TABLE)
                writer_put_string(&d.output, "SHARD\tINDEX\tTERM\tTIME\tKIND\tCONTENTS\n");
        if (r >= 0)
                r = dump_shards(&d);
        k = writer_flush(&d.output);
        if (r < 0)
                r = fail(r, "read", d.path, what);
        else if (k < 0 && k != -EPIPE)
                r = log_error_errno(k, "Cannot write to stdout: %m");
        else if (interrupt_count() > 0)
                r = log_error_errno(-ECANCELED, "Interrupted in shard %" PRIu64, d.shard);
        else if (r == 0 && d.n_damaged > 0) {
                log_error("Found %" PRIu64 " corrupt region(s)", d.n_damaged);
                r = EXIT_FAILED;
        }

        state_free(d.state);
        offline_node_free(d.node);
        io_posix_free(d.io);
        writer_done(&d.output);
        return r;
}

/* ---- verify ---- */

struct verify_view {
        const struct view *view;
        struct offline_node *node; /* for names; NULL */
        struct writer output;
        struct progress progress;
        uint64_t n_bytes;
};

static void on_finding(void *userdata, const struct verify_finding *f) {
        struct verify_view *v = userdata;
        struct writer *w = &v->output;
        char name[300], text[64];

        progress_clear(&v->progress);
        if (f->partition_id > 0)
                (void) partition_name(name, sizeof(name), v->node, f->partition_id);
        if (v->view->form == OUTPUT_JSON) {
                writer_put_string(w, "{\"damage\":");
                writer_put_string(w, f->is_damage ? "true" : "false");
                writer_put_string(w, ",\"file\":");
                writer_put_json(
                        w, f->path, utf8_is_valid(f->path, strlen(f->path)) ? strlen(f->path) : 0);
                writer_put_string(w, ",\"position\":");
                writer_put_uint(w, f->pos);
                if (f->first_index > 0) {
                        writer_put_string(w, ",\"shard\":");
                        writer_put_uint(w, f->shard);
                        writer_put_string(w, ",\"first_index\":");
                        writer_put_uint(w, f->first_index);
                }
                if (f->last_index > 0) {
                        writer_put_string(w, ",\"last_index\":");
                        writer_put_uint(w, f->last_index);
                }
                if (f->partition_id > 0) {
                        writer_put_string(w, ",\"partition\":");
                        writer_put_json(w, name, strlen(name));
                        writer_put_string(w, ",\"first_offset\":");
                        writer_put_uint(w, f->first_offset);
                        if (f->last_offset != UINT64_MAX) {
                                writer_put_string(w, ",\"last_offset\":");
                                writer_put_uint(w, f->last_offset);
                        }
                }
                writer_put_string(w, ",\"what\":");
                writer_put_json(w, f->what, strlen(f->what));
                writer_put_string(w, "}\n");
                return;
        }

        writer_put_string(w, f->is_damage ? "damage\t" : "note\t");
        writer_put_text(w, f->path);
        writer_put_byte(w, '\t');
        writer_put_uint(w, f->pos);
        writer_put_byte(w, '\t');
        if (f->first_index > 0) {
                if (f->last_index > 0)
                        (void) snprintf(text,
                                        sizeof(text),
                                        "entries %" PRIu64 " to %" PRIu64 ": ",
                                        f->first_index,
                                        f->last_index);
                else
                        (void) snprintf(text,
                                        sizeof(text),
                                        "entries from %" PRIu64 " on: ",
                                        f->first_index);
                writer_put_string(w, text);
        }
        if (f->partition_id > 0) {
                writer_put_string(w, name);
                if (f->last_offset != UINT64_MAX)
                        (void) snprintf(text,
                                        sizeof(text),
                                        " offsets %" PRIu64 " to %" PRIu64 ": ",
                                        f->first_offset,
                                        f->last_offset);
                else
                        (void) snprintf(
                                text, sizeof(text), " offset %" PRIu64 " on: ", f->first_offset);
                writer_put_string(w, text);
        }
        writer_put_text(w, f->what);
        writer_put_byte(w, '\n');
}

static bool on_verify_progress(void *userdata, uint64_t n_bytes) {
        struct verify_view *v = userdata;

        v->n_bytes = n_bytes;
        progress_update(&v->progress,
                        &(struct progress_state){
                                .n = n_bytes >> 20, .n_bytes = n_bytes, .done = n_bytes });
        return interrupt_count() == 0;
}

static int log_verify(char **args, size_t n_args, void *userdata) {
        static const struct verify_events events = {
                .on_finding = on_finding,
                .on_progress = on_verify_progress,
        };
        struct verify_view v = { .view = userdata };
        struct verify_sums sums = {};
        struct io *io = NULL;
        uint64_t n_bytes = 0;
        int r, k;

        (void) n_args;

        if (writer_init(&v.output, STDOUT_FILENO, OUTPUT_BYTES) < 0)
                return log_oom();
        r = io_posix_new(NULL, &io);
        if (r >= 0)
                r = verify_measure(io, args[0], &n_bytes);
        if (r >= 0 && offline_node_open(io, args[0], &v.node, NULL) < 0)
                v.node = NULL; /* then partitions have numbers */
        if (r >= 0 && v.view->form == OUTPUT_TABLE)
                writer_put_string(&v.output, "KIND\tFILE\tPOSITION\tFINDING\n");
        progress_init(&v.progress, when(), "MiB", n_bytes);
        if (r >= 0)
                r = verify_directory(io, args[0], &events, &v, &sums);
        progress_finish(&v.progress,
                        &(struct progress_state){
                                .n = v.n_bytes >> 20, .n_bytes = v.n_bytes, .done = v.n_bytes });
        k = writer_flush(&v.output);

        if (r == -ECANCELED)
                r = log_error_errno(r, "Interrupted");
        else if (r < 0)
                r = fail(r, "verify", args[0], NULL);
        else if (k < 0 && k != -EPIPE)
                r = log_error_errno(k, "Cannot write to stdout: %m");
        else {
                char bytes[FORMAT_MAX];

                log_info("%" PRIu64 " files, %s, %" PRIu64 " entries, %" PRIu64
                         " messages: %" PRIu64 " damaged, %" PRIu64 " note(s)",
                         sums.n_files,
                         format_bytes(bytes, sums.n_bytes),
                         sums.n_entries,
                         sums.n_messages,
                         sums.n_damaged,
                         sums.n_notes);
                if (sums.n_evicted > 0)
                        log_warning("%" PRIu64 " partition(s) have messages in cold storage, which "
                                    "this command cannot read; drmqctl scrub samples them",
                                    sums.n_evicted);
                r = sums.n_damaged > 0 ? EXIT_FAILED : sums.n_evicted > 0 ? EXIT_PARTLY : EXIT_DONE;
        }

        offline_node_free(v.node);
        io_posix_free(io);
        writer_done(&v.output);
        return r;
}

/* ---- salvage ---- */

struct salvage_view {
        struct from_bucket bucket;
        struct offline_node *node;
        struct progress progress;
        uint64_t n_bytes;
};

static bool on_salvage_progress(void *userdata, uint64_t n_bytes) {
        struct salvage_view *v = userdata;

        v->n_bytes = n_bytes;
        progress_update(&v->progress,
                        &(struct progress_state){
                                .n = n_bytes >> 20, .n_bytes = n_bytes, .done = n_bytes });
        return interrupt_count() == 0;
}

static int load_catalog(void *userdata, uint64_t shard, struct state **ret) {
        _cleanup_(catalog_done) struct catalog c = { 0 };
        const int r = from_bucket_load(&((struct salvage_view *) userdata)->bucket, shard, &c);

        *ret = TAKE_PTR(c.state);
        return r;
}

static void on_lost(void *userdata, uint64_t partition_id, uint64_t first, uint64_t last) {
        struct salvage_view *v = userdata;
        char name[300];

        progress_clear(&v->progress);
        log_error("%s: offsets %" PRIu64 " to %" PRIu64 " are lost",
                  partition_name(name, sizeof(name), v->node, partition_id),
                  first,
                  last);
}

static int log_salvage(char **args, size_t n_args, _unused_ void *userdata) {
        static const struct salvage_events events = {
                .on_progress = on_salvage_progress,
                .on_lost = on_lost,
                .load_catalog = load_catalog,
                .on_warning = warn,
        };
        struct salvage_view v = {};
        _cleanup_(mem_freep) char *what = NULL;
        struct salvage_sums sums = {};
        struct staging *to = NULL;
        struct io *io = NULL;
        uint64_t n_bytes = 0;
        int r;

        (void) n_args;

        if (!arg_to) {
                log_error("log salvage needs --to; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = io_posix_new(NULL, &io);
        if (r >= 0)
                r = verify_measure(io, args[0], &n_bytes);
        if (r >= 0 && offline_node_open(io, args[0], &v.node, NULL) < 0)
                v.node = NULL;
        if (r >= 0)
                (void) log_warn_of_packs(args[0]);
        progress_init(&v.progress, when(), "MiB", n_bytes);
        if (r >= 0)
                r = from_bucket_open(&v.bucket, arg_from_bucket, io, args[0]);
        if (r >= 0)
                r = staging_new(io, arg_to, ".part", &to, &what);
        if (r >= 0)
                r = salvage_run(io, args[0], to, &events, &v, &sums);
        staging_free(to);
        from_bucket_done(&v.bucket);
        progress_finish(&v.progress,
                        &(struct progress_state){
                                .n = v.n_bytes >> 20, .n_bytes = v.n_bytes, .done = v.n_bytes });

        if (r == -ECANCELED)
                r = log_error_errno(r, "Interrupted; nothing was salvaged");
        else if (r == IO_BUCKET_FAILED)
                r = EXIT_FAILED;
        else if (r < 0)
                r = fail(r, "salvage", args[0], what);
        else {
                log_info("Salvaged %" PRIu64 " %s, %" PRIu64 " %s in %" PRIu64 " %s to %s",
                         sums.n_topics,
                         plural(sums.n_topics, "topic", "topics"),
                         sums.n_messages,
                         plural(sums.n_messages, "message", "messages"),
                         sums.n_batches,
                         plural(sums.n_batches, "batch", "batches"),
                         arg_to);
                if (sums.n_users > 0)
                        log_info("Kept %" PRIu64 " %s, with permissions and tokens",
                                 sums.n_users,
                                 plural(sums.n_users, "user", "users"));
                if (sums.n_objects > 0)
                        log_notice("The copy refers to %" PRIu64 " %s in cold storage, which were "
                                   "not read. It needs the same cold.url, and writes there only "
                                   "after: drmqctl cold takeover",
                                   sums.n_objects,
                                   plural(sums.n_objects, "object", "objects"));
                log_warn_of_review(sums.review, sums.had_other_nodes);
                if (sums.n_anew > 0)
                        log_warning("%" PRIu64 " partition(s) are empty: their shards had no "
                                    "replica on that node",
                                    sums.n_anew);
                if (sums.n_forgotten_ids > 0)
                        log_warning("%" PRIu64 " de-duplication id(s) and idempotency key(s) of "
                                    "corrupt shards were not kept: a message that is sent again "
                                    "may be stored twice",
                                    sums.n_forgotten_ids);
                if (sums.has_lost_compacted)
                        log_warning("A compacted topic has lost messages, so it may now show an "
                                    "older value of a key, or a deleted key");
                if (sums.n_lost_places + sums.n_nameless > 0) {
                        log_error("%" PRIu64 " corrupt region(s): %" PRIu64 " entries and "
                                  "%" PRIu64 " batches could not be read, %" PRIu64 " offsets are "
                                  "lost, %" PRIu64 " partition(s) with a lost topic name became "
                                  "topics named lost.ID",
                                  sums.n_lost_places,
                                  sums.n_lost_entries,
                                  sums.n_lost_batches,
                                  sums.n_lost_offsets,
                                  sums.n_nameless);
                        r = EXIT_PARTLY;
                }
                if (sums.n_undecided > 0)
                        log_error(
                                "%" PRIu64
                                " transactional message(s) are hidden, because the record of whether they were committed is lost",
                                sums.n_undecided);
                if (sums.misses_cold && !arg_from_bucket)
                        log_error(
                                "Missing messages may be intact in cold storage. To keep them, run the command again with --from-bucket and the cluster's cold.url");
                if (sums.review >= REVIEW_ANONYMOUS || sums.misses_cold ||
                    sums.n_undecided + sums.transactions.n_split > 0)
                        r = EXIT_PARTLY;
        }

        offline_node_free(v.node);
        io_posix_free(io);
        return r;
}

/* ---- accept-loss ---- */

static void tell_loss(const struct accept_shard *s, const struct offline_node *node) {
        char name[300];

        (void) printf("Shard %" PRIu64 ": at most entries %" PRIu64 " to %" PRIu64 " "
                      "are lost; %" PRIu64 " bytes are unreadable\n",
                      s->number,
                      s->first_lost_index,
                      s->last_lost_index,
                      s->n_bad_bytes);
        for (size_t i = 0; i < s->n_partitions; i++)
                (void) printf("%s: any messages from offset %" PRIu64 " on are lost; the next "
                              "message gets offset %" PRIu64 "\n",
                              partition_name(name, sizeof(name), node, s->partitions[i].id),
                              s->partitions[i].first_lost_offset,
                              s->partitions[i].next_offset);
        if (s->n_nameless > 0)
                (void) printf("Shard %" PRIu64 ": topic names are lost; %" PRIu64 " "
                              "partition(s) become topics named lost.ID\n",
                              s->number,
                              s->n_nameless);
        if (s->forgets_producers)
                (void) printf("Shard %" PRIu64 ": producer state is lost; a batch that is "
                              "resent now may be stored twice\n",
                              s->number);
        log_warn_of_review(s->review, /* had_other_nodes= */ false);
}

static bool is_agreed(const char *path) {
        char answer[16];

        (void) fprintf(stderr, "Accept this data loss in %s? [y/N] ", path);
        return fgets(answer, sizeof(answer), stdin) && (answer[0] == 'y' || answer[0] == 'Y');
}

static int log_accept_loss(char **args, size_t n_args, _unused_ void *userdata) {
        _cleanup_(mem_freep) char *what = NULL;
        const struct accept_shard *shards;
        struct offline_node *node = NULL;
        struct accept_loss *a = NULL;
        struct io *io = NULL;
        bool is_needed = false, is_at_others = false;
        size_t n = 0;
        int r;

        (void) n_args;

        r = io_posix_new(NULL, &io);
        if (r >= 0)
                r = accept_loss_new(io, args[0], /* is_last= */ false, &a, &what);
        if (r == -EBUSY) {
                log_error("%s is in use: stop its daemon first", args[0]);
                r = EXIT_FAILED;
                goto finish;
        }
        if (r < 0) {
                r = fail(r, "read", args[0], what);
                goto finish;
        }

        if (offline_node_open(io, args[0], &node, NULL) < 0)
                node = NULL;
        if (log_warn_of_packs(args[0]) > 0)
                log_warning(
                        "Accepting a loss does not repair packs or manifests; see 'drmqctl log salvage'");
        shards = accept_loss_shards(a, &n);
        for (size_t i = 0; i < n; i++)
                if (shards[i].is_needed) {
                        is_needed = true;
                        tell_loss(&shards[i], node);
                } else if (shards[i].is_at_others) {
                        is_at_others = true;
                        log_warning(
                                "Shard %" PRIu64 " is left unchanged: it has replicas on other "
                                "nodes, which will send the missing entries when this node starts",
                                shards[i].number);
                }
        if (!is_needed && is_at_others) {
                log_error("Nothing was changed; if the other nodes are permanently lost, "
                          "see 'drmqctl node recover'");
                r = EXIT_FAILED;
                goto finish;
        }
        if (!is_needed) {
                log_info("%s has no data loss that prevents it from storing messages", args[0]);
                r = EXIT_DONE;
                goto finish;
        }

        /* The report is the only record of what is lost, so accept nothing if it cannot be written. */
        if ((fflush(stdout) != 0 || ferror(stdout)) && errno != EPIPE) {
                r = log_error_errno(-errno, "Cannot write to stdout: %m; nothing was changed");
                goto finish;
        }
        if (!arg_yes && !isatty(STDIN_FILENO)) {
                log_error("Accepting a loss needs --yes when stdin is not a terminal; "
                          "nothing was changed");
                r = EXIT_USAGE;
                goto finish;
        }
        /* Who interrupted the reading, which may take long, accepts nothing. */
        if (interrupt_count() > 0 || (!arg_yes && !is_agreed(args[0]))) {
                log_error("%s was not changed", args[0]);
                r = EXIT_FAILED;
                goto finish;
        }

        r = accept_loss_run(a);
        if (r < 0)
                r = log_error_errno(
                        r, "Cannot write to %s: %m; it is safe to run the command again", args[0]);
        else {
                log_notice("The loss is accepted; %s can store messages again", args[0]);
                r = log_end_transactions(io, args[0]);
        }

finish:
        offline_node_free(node);
        accept_loss_free(a);
        io_posix_free(io);
        return r;
}

static const struct verb_option dump_options[] = {
        { "shard", "N", "only this shard", .flag = &arg_has_shard, .u64 = &arg_shard },
        { "from", "INDEX", "start at this entry", .u64 = &arg_from_index, .min = 1 },
        { "groups",
          NULL,
          "show segment headers, group commits and footers instead of entries",
          .flag = &arg_groups },
        {},
};

static const struct verb_option verify_options[] = {
        { "progress", NULL, "show progress", .flag = &arg_progress },
        {},
};

static const struct verb_option salvage_options[] = {
        { "to", "DIR", "the directory to create (required)", .text = &arg_to, .selects = true },
        { "from-bucket",
          "URL",
          "take lost checkpoints and shards from the cold data at URL",
          .text = &arg_from_bucket,
          .selects = true },
        { "progress", NULL, "show progress", .flag = &arg_progress },
        {},
};

const struct verb log_verbs[] = {
        { "log dump",
          "DIR",
          "print the log entries in a data directory",
          log_dump,
          .example = "log dump ./data-1 --shard 1",
          .options = dump_options,
          .is_offline = true },
        { "log verify",
          "DIR",
          "check every byte of a data directory; exit status 0 intact, 1 corrupt",
          log_verify,
          .example = "log verify ./data-1",
          .options = verify_options,
          .is_offline = true },
        { "log salvage",
          "DIR",
          "copy all intact data to a new data directory",
          log_salvage,
          .example = "log salvage ./data-1 --to ./rescued",
          .options = salvage_options,
          .is_offline = true },
        { "log accept-loss",
          "DIR",
          "accept data loss on a stopped node so that it can store messages again",
          log_accept_loss,
          .example = "log accept-loss ./data-1",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .options = yes_options,
          .is_offline = true },
        {},
};
