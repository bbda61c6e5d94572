/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Snapshots that the node holds: folders of hard links to closed segments, their index files and
 * checkpoints, with a table of contents (snapshot/manifest.h). For snapshot.c and snapshot-read.c.
 *
 *     DIR/snapshots/NAME/drmq-snapshot
 *     DIR/snapshots/NAME/shard-1/00000000000000000001.log …
 *
 * A part of a backup of the cluster can also link a segment that is still open. The table of contents then has its size
 * as if it had been closed, and the footer is in a file of its own, which reads insert.
 */

#include "base/buf.h"
#include "base/list.h"
#include "drmqd/core/conn/request.h"
#include "snapshot/manifest.h"

#define SNAPSHOT_CHUNK_BYTES (UINT32_C(2) << 20)
#define SNAPSHOT_FOOTER_SUFFIX ".footer"

struct snapshot {
        struct list link; /* by name */
        char *name;
        struct manifest *contents; /* NULL: it cannot be read */
        usec_t used_usec;          /* made, found or read last: for temporary ones */
        bool is_going;             /* is being deleted: nobody finds it any more */
};

struct snapshots {
        struct broker *broker;
        char *dir;     /* "DIR/snapshots" */
        bool has_home; /* dir is there, and its name synced */
        size_t n_held;
        struct list held;
        struct snapshot_making *making; /* one at a time */
        uint64_t failed_token;          /* of the request that was refused last */
        int failure;                    /* and why: a negative errno */
        struct list removals;
        uint64_t n_removals; /* ever: names what is being removed */
        struct io_timer expiry;
        /* snapshot-read.c */
        struct list reads;   /* under way */
        struct list waiting; /* oldest first */
        size_t n_waiting;
        /* backup.h */
        struct backup *backup; /* the attempt that this node coordinates */
        struct list pauses;
        unsigned n_proxies;
        bool is_closing;              /* the broker is being freed */
        usec_t pause_usec, hold_usec; /* for the next attempt; 0: the shortest */
        uint64_t backup_token;        /* of the client whose attempts failed on these nodes: */
        uint64_t failed_nodes[8];
        size_t n_failed_nodes; /* it wraps around */
};

/* NULL: there is none of that name. */
struct snapshot *snapshot_find(struct snapshots *s, const char *name);
/* Cancels what reads are under way. */
void snapshot_reads_free_all(struct snapshots *s);

/* These create a node's part of a backup of the cluster. @r is a FRAME_BACKUP_STEP.
 * snapshot_part_take() responds to it when the logs of @shards have been captured, and
 * snapshot_part_await() when the snapshot is complete. @shards must be in ascending order, and
 * their leaders must not be appending. @handler may be called to repeat the request after the
 * replicas have caught up. */
void snapshot_part_take(struct request *r,
                        const char *name,
                        const uint64_t *shards,
                        size_t n,
                        void (*handler)(struct request *r));
void snapshot_part_await(struct request *r, const char *name);
void snapshot_part_discard(struct snapshots *s, const char *name);

/* Finds what is held. Blocks: start-up only. Return: 0; what the disk says. */
int snapshots_open(struct broker *b);
struct snapshots *snapshots_free(struct snapshots *s);
/* A shard has closed a segment. */
void snapshots_on_rolled(struct broker *b, struct shard *s);
/* A shard is not here any more. */
void snapshots_on_gone(struct broker *b, uint64_t shard);
/* Reads that wait may have their turn now. */
void snapshots_resume(struct broker *b);
/* What is under way is answered: it may be asked for again at the next start. */
void snapshots_stop(struct broker *b);
/* How many are held, and how many bytes for them alone. */
size_t snapshots_held(const struct broker *b, uint64_t *ret_pinned_bytes);
