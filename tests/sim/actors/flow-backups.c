/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/flow-backups.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "log/checkpoint.h"
#include "log/hardstate.h"
#include "log/recovery.h"
#include "offline/placing.h"
#include "offline/recover.h"
#include "offline/transactions.h"
#include "snapshot/manifest.h"
#include "tests/sim/actors/flow-surveyor.h"
#include "tests/sim/world/image.h"
#include "tests/sim/world/server.h"

#define CALL_USEC (8 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (6 * USEC_PER_SEC)
/* Each one costs about as much as a short run. */
#define BACKUPS_MAX 4u
#define PATH_SIZE 128u
#define DIRECTORY SIM_SERVER_DATA_DIR

struct flow_backups {
        struct sim_clients *all;
        struct flow_ledger *ledger;
        struct random random;
        struct sim_actor actor;
        struct call call;
        unsigned n_checked;

        /* The backup in progress. */
        usec_t asked_usec;
        char name[SNAPSHOT_NAME_MAX + 1];
        uint64_t nodes[SIM_SERVERS_MAX];
        struct manifest *parts[SIM_SERVERS_MAX];
        size_t n_parts, part;
        uint32_t file; /* 0 is the table of contents */
        uint64_t position;
        struct sim_disk *disk; /* NULL after a failure */
};

/* ---- Restoring ---- */

/* Adds the files of a shard that a backup leaves out. */
static int complete_shard(struct io *io, const struct manifest_shard *s) {
        _cleanup_(segment_unrefp) struct segment *segment = NULL;
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        char dir[PATH_SIZE], path[PATH_SIZE];
        int r;

        (void) snprintf(dir, sizeof(dir), DIRECTORY "/shard-%" PRIu64, s->shard);
        (void) snprintf(path, sizeof(path), DIRECTORY "/shard-%" PRIu64 "/hardstate", s->shard);
        r = hardstate_create(io, path, &(struct hardstate){ .sequence = 1, .term = s->term });
        if (r >= 0 && s->first_index > s->last_index)
                r = checkpoint_load(io, dir, s->shard, &c, /* ret_n_bad= */ NULL) > 0
                            ? recovery_create_segment(
                                      io, dir, s->shard, s->first_index, c.term, &segment)
                            : -EBADMSG;
        return r < 0 ? r : io_sync_dir(io, dir);
}

static void ignore_warning(_unused_ const char *text) {}

/* Makes a node's directory of the files, as drmq-snapshot restore does. */
static int restore(const struct flow_backups *b, const char *address) {
        struct io *io = sim_disk_io(b->disk);
        uint64_t shards[SHARD_NUMBER_MAX + 1], n_anew = 0;
        struct transaction_sums sums;
        struct node_identity id;
        size_t n = 0;
        int r = io_mkdir(io, DIRECTORY "/incoming");

        for (uint64_t shard = 0; shard <= SHARD_NUMBER_MAX; shard++)
                for (size_t i = 0; r >= 0 && i < b->n_parts; i++)
                        if (manifest_find_shard(b->parts[i], shard)) {
                                r = complete_shard(io, manifest_find_shard(b->parts[i], shard));
                                shards[n++] = shard;
                        }
        node_identity_init(&id, io, b->nodes[0]);
        if (r >= 0)
                r = placing_settle_directory(io, DIRECTORY, NULL, shards, &n, ignore_warning);
        if (r >= 0)
                r = recover_make_own(io, DIRECTORY, &id, address, shards, n, &n_anew);
        if (r >= 0)
                r = datadir_make_node(io, DIRECTORY, &id, shards, n);
        if (r >= 0)
                r = offline_transactions_end(io, DIRECTORY, NULL, ignore_warning, &sums);
        return r < 0 ? r : n_anew > 0 ? -ENODATA : io_sync_dir(io, "/");
}

/* The run stands still meanwhile. */
static void check_backup(struct flow_backups *b) {
        struct sim_verdict *v = b->all->verdict;
        struct sim_trace trace = { .is_printed = v->trace->is_printed };
        struct sim_clients clients = { .verdict = v, .n_servers = 1 };
        const bool was_clean = !v->checker;
        struct flow_surveyor *y;
        struct sim_server s;
        int r;

        b->n_checked++;
        sim_trace(v->trace, "flows: backup %u is restored", b->n_checked);
        (void) sim_world_new(random_u64(&b->random), &trace, &clients.world);
        sim_world_run_until(clients.world, sim_world_now(b->all->world));
        sim_server_init(&s, (unsigned) b->nodes[0], clients.world, v, random_u64(&b->random));
        s.config.segment_bytes = 1U << 20U;
        s.config.journal_bytes = 1U << 18U;
        r = restore(b, s.address);
        FLOW_EXPECT(v, "backup", r >= 0, "the restore fails with error %d", r);
        sim_server_roll_back(&s, b->disk, /* down_usec= */ 0);
        y = flow_surveyor_start(&clients, b->ledger, s.number, b->asked_usec);
        while (!v->checker && !flow_surveyor_is_done(y)) {
                sim_server_settle(&s);
                (void) sim_world_step(clients.world, sim_world_now(clients.world) + USEC_PER_SEC);
        }
        if (was_clean && v->checker)
                (void) snprintf(v->text + strlen(v->text),
                                sizeof(v->text) - strlen(v->text),
                                " (in backup %u)",
                                b->n_checked);
        flow_surveyor_free(y);
        sim_server_done(&s);
        sim_world_free(clients.world);
        sim_trace(v->trace, "flows: backup %u was surveyed", b->n_checked);
}

/* ---- Reading ---- */

static void start(struct flow_backups *b, enum frame_type type, const void *message) {
        if (call_start(&b->call,
                       b->actor.roster,
                       ROSTER_HERE,
                       type,
                       message,
                       sim_actor_now(&b->actor) + CALL_USEC) < 0)
                abort();
}

static void write_piece(struct flow_backups *b, const struct manifest_file *f, struct slice piece) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct io *io = sim_disk_io(b->disk);
        char path[PATH_SIZE];

        (void) io_mkdir(io, DIRECTORY);
        (void) snprintf(path, sizeof(path), DIRECTORY "/shard-%" PRIu64, f->shard);
        (void) io_mkdir(io, path);
        (void) snprintf(path, sizeof(path), DIRECTORY "/%s", f->path);
        if (io_open(io, path, IO_OPEN_WRITE | (b->position == 0 ? IO_OPEN_CREATE : 0), &file) < 0 ||
            io_pwrite(file, piece.data, piece.size, b->position) < 0 || io_fdatasync(file) < 0)
                abort();
}

/* Returns false if the part is not valid. */
static bool take_piece(struct flow_backups *b, struct slice piece) {
        struct manifest **m = b->parts + b->part;

        if (b->file > 0) {
                const struct manifest_file *f = (*m)->files + b->file - 1;

                write_piece(b, f, piece);
                b->position += piece.size;
                if (b->position != f->n_bytes)
                        return piece.size > 0 && b->position < f->n_bytes;
        } else if (manifest_parse(piece.data, piece.size, m, /* reterr_line= */ NULL) < 0)
                return false;
        b->position = 0;
        if (b->file++ == (*m)->n_files) {
                b->file = 0;
                b->part++;
        }
        return true;
}

static void read_piece(struct flow_backups *b) {
        Drmq__Proto__SnapshotReadRequest m = DRMQ__PROTO__SNAPSHOT_READ_REQUEST__INIT;

        m.name = b->name;
        m.node_id = b->nodes[b->part];
        m.file = b->file;
        m.position = b->position;
        start(b, FRAME_SNAPSHOT_READ, &m);
}

static void delete_part(struct flow_backups *b) {
        Drmq__Proto__SnapshotDeleteRequest m = DRMQ__PROTO__SNAPSHOT_DELETE_REQUEST__INIT;

        m.name = b->name;
        m.node_id = b->nodes[--b->n_parts];
        b->parts[b->n_parts] = manifest_free(b->parts[b->n_parts]);
        start(b, FRAME_SNAPSHOT_DELETE, &m);
}

static void on_created(struct flow_backups *b, const Drmq__Proto__BackupResponse *m) {
        (void) snprintf(b->name, sizeof(b->name), "%s", m->name);
        for (; b->n_parts < MIN(m->n_node_id, (size_t) SIM_SERVERS_MAX); b->n_parts++)
                b->nodes[b->n_parts] = m->node_id[b->n_parts];
        b->part = b->position = b->file = 0;
        (void) sim_disk_new(random_u64(&b->random), &b->disk);
}

static void
on_response(struct call *c, int r, const char *text, const ProtobufCMessage *m, void *userdata) {
        struct flow_backups *b = userdata;

        if (r < 0) {
                sim_trace(b->all->verdict->trace, "flows: backup: %d, %s", r, text);
                b->disk = sim_disk_free(b->disk);
        } else if (c->type == FRAME_BACKUP)
                on_created(b, (const void *) m);
        else if (c->type == FRAME_SNAPSHOT_READ && !take_piece(b, c->body)) {
                sim_violation(b->all->verdict, "backup", "file %" PRIu32 " is incomplete", b->file);
                return;
        }
        if (b->disk && b->part == b->n_parts) {
                check_backup(b);
                b->disk = sim_disk_free(b->disk);
        }
        if (b->disk)
                read_piece(b);
        else if (b->n_parts > 0)
                delete_part(b);
        else if (b->n_checked < BACKUPS_MAX)
                sim_actor_pause(&b->actor, &b->random, PAUSE_USEC_MAX);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        Drmq__Proto__BackupRequest m = DRMQ__PROTO__BACKUP_REQUEST__INIT;
        struct flow_backups *b = userdata;

        m.token = random_u64(&b->random);
        b->asked_usec = sim_actor_now(&b->actor);
        start(b, FRAME_BACKUP, &m);
}

struct flow_backups *
flow_backups_start(struct sim_clients *all, struct flow_ledger *ledger, uint64_t seed) {
        struct flow_backups *b = must(calloc(1, sizeof(*b)));

        b->all = all;
        b->ledger = ledger;
        random_init(&b->random, seed);
        call_init(&b->call, on_response, b);
        sim_actor_start(&b->actor, all, "backups", /* server= */ 0, on_timer, b);
        roster_connect(b->actor.roster);
        sim_actor_pause(&b->actor, &b->random, PAUSE_USEC_MAX);
        return b;
}

bool flow_backups_may_stop(const struct flow_backups *b) {
        return b->n_checked > 0 && !call_is_pending(&b->call);
}

struct flow_backups *flow_backups_free(struct flow_backups *b) {
        if (!b)
                return NULL;

        sim_actor_kill(&b->actor);
        call_done(&b->call);
        sim_actor_done(&b->actor);
        for (size_t i = 0; i < b->n_parts; i++)
                manifest_free(b->parts[i]);
        sim_disk_free(b->disk);
        free(b);
        return NULL;
}
