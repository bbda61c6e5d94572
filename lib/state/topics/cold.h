/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The catalog of a shard's cold data: the objects that its leaders have uploaded to the bucket. An object is
 * a pack (log/store/pack.h) without a segment, and holds at most one extent of each partition. Keys are relative
 * to the configured prefix, and are never reused:
 *
 *     CLUSTER/SHARD/TERM-ID.pack        an object
 *     CLUSTER/SHARD/catalog-NUMBER      a published checkpoint (catalog/catalog.h)
 *     CLUSTER/SHARD/checkpoint-INDEX    the same, below feature level 9
 *     CLUSTER/SHARD/writer-...          a claim (struct cold_claim), or a record of a conflict
 *
 * CLUSTER is the id of the cluster that wrote the key, so a restored cluster still finds the old objects.
 *
 *  I1  Every live message of a partition below its cold offset is in an extent. Other offsets below it were
 *      removed on purpose.
 *  I2  The local offset is not above the cold offset, which is not above the last stable offset. Both only
 *      grow. Replicas may drop their copies of the messages below the local offset.
 *  I3  The extents of a partition are sorted, do not overlap, and end at or below its cold offset.
 *  I4  An object is listed only by an entry of the term in its key, and never once it is garbage. The exception
 *      is COLD_OP_LINK, for an object that the published catalog lists.
 *  I5  Only garbage is deleted from the bucket. A listed object becomes garbage when it has no live message,
 *      or when its replacement is listed.
 *  I6  A purge or a dropped partition makes all garbage due that may hold its messages. The exception is
 *      ADMIN_PARTITION_DELETE, whose messages wait like any others unless they were purged, so that backups have them.
 *  I7  After a split, both shards list the objects that hold partitions of the child, under their old keys. Each
 *      replaces them with objects of its own. A partition that moves makes no garbage due.
 *
 * An operation whose condition does not hold has no effect. ADMIN_COLD is followed by a kind, u8 (enum
 * cold_op); drmq-log(5) specifies the rest.
 */

#include "base/map.h"
#include "log/store/pack.h"

/* The catalog is part of every checkpoint. The same limit applies to the objects that are garbage. */
#define COLD_EXTENTS_MAX 250000u
/* The limit for both lists of one COLD_OP_REPLACE. */
#define COLD_REPLACE_MAX 32u
/* The size of a buffer for any key. */
#define COLD_KEY_MAX 96u

/* Like ADMIN_PARTITION_DROP, but the partition's cold objects are not erased at once (I6). */
#define ADMIN_PARTITION_DELETE 204
#define FEATURE_LEVEL_COLD_DELETE 15u

struct partition;
struct seed;
struct state;

enum cold_op {
        COLD_OP_ADD = 1,
        COLD_OP_SKIP = 2,
        COLD_OP_EVICT = 3,
        COLD_OP_REPLACE = 4,
        COLD_OP_DROP = 5,
        COLD_OP_ORPHAN = 6,
        COLD_OP_FORGET = 7,
        COLD_OP_LOSE = 8,
        COLD_OP_CLAIM = 9,
        COLD_OP_LINK = 10,
        COLD_OP_ADVANCE = 11,
        COLD_OP_FLUSH = 140,
        COLD_OP_FLUSHED = 141,
};
/* COLD_OP_LINK of a shared object, which is decoded as that. It needs feature level 10. */
#define COLD_OP_LINK_SHARED 12u

/* With the shard's number, this makes the key of an object. */
struct cold_name {
        uint8_t cluster_id[16];
        uint64_t term;
        uint64_t id;    /* of the pack */
        uint64_t shard; /* I7: the shard that wrote a shared object; 0: it is not shared */
};

struct cold_extent {
        struct cold_object *object;
        uint64_t partition_id;
        uint64_t first_offset, next_offset;
        int64_t last_time_ms; /* append time */
        int64_t max_timestamp_ms;
        int64_t max_expires_ms; /* INT64_MAX if a batch never expires */
        uint32_t first_row, n_rows;
        uint32_t pos, n_bytes; /* of the batches */
        uint32_t n_first;      /* offsets in the first row, capped at UINT32_MAX */
        bool has_lost;         /* a row is a lost range */
        bool is_abandoned;     /* its partition has been dropped, or does not use it */
        bool has_moved;        /* it is abandoned because another shard has its partition (I7) */
        bool is_deleted;       /* abandoned by ADMIN_PARTITION_DELETE, with nothing to erase */
        bool is_partial; /* it also has rows outside its offsets, which are not served */
};

struct cold_object {
        struct map_node by_id; /* cold.objects */
        struct cold_name name;
        struct pack_info info; /* pack_file_bytes() is the size of the object */
        bool is_lost;          /* declared by an operator: what cannot be read counts as corrupt */

        /* The leader's notes, in monotonic time. Not stored. */
        usec_t seen_usec;   /* when the object was last found in the bucket; 0: not yet */
        usec_t sparse_usec; /* since when most of it has been dead; 0: it is not */
        usec_t retry_usec;  /* it could not be read, and is left alone until then */
        bool is_dense; /* the merge that wrote it saved no extent, so it starts no other merge */

        struct cold_extent extents[]; /* info.n_extents of them, by partition id */
};

/* An object that waits to be deleted. */
struct cold_garbage {
        struct map_node by_id; /* cold.garbage */
        struct cold_name name;
        uint64_t n_bytes;
        uint64_t index; /* of the entry that made it garbage; older checkpoints may list it */
        int64_t due_ms; /* 0: it may hold purged messages */
        uint64_t first_partition, last_partition; /* bounds of the partition ids in it */

        /* The leader's notes about garbage that other shards may need. Not stored. */
        usec_t retry_usec;
        unsigned n_attempts;
};

/* Part of struct partition. */
struct partition_cold {
        uint64_t cold_offset;         /* I1 */
        uint64_t local_offset;        /* I2 */
        int64_t waiting_ms;           /* see partition_waiting_ms() */
        struct cold_extent **extents; /* I3; the first ones may be below the first offset */
        size_t n_extents, n_allocated;
        bool is_leaving; /* a split is about to drop the partition */
        bool is_deleted; /* ADMIN_PARTITION_DELETE is about to drop it */
};

/* A shard logs a random token before each checkpoint that it uploads, and stores it in the bucket. Two copies of
 * a cluster have the same id, but each finds tokens of the other that it has never logged. */
struct cold_claim {
        uint64_t number; /* counts from 1; 0: there is none */
        uint64_t token, previous_token;
};

/* Part of struct state. */
struct cold {
        bool is_used; /* a topic or a partition is tiered, or has been */
        struct map objects, garbage;
        /* The time of the last purge, or of the last drop that erases (I6); 0: none. */
        int64_t erased_ms;
        struct cold_claim claim;
        uint64_t n_flushes; /* requests for a flush that no leader has completed */

        /* Not stored. */
        uint64_t n_extents;
        uint64_t object_bytes, garbage_bytes;
        uint64_t n_changes; /* grows with each change to the objects or the garbage */
};

/* ---- Keys ---- */

/* These return @key. The prefix ends with a slash. */
char *
cold_prefix(char key[static COLD_KEY_MAX], const uint8_t cluster_id[static 16], uint64_t shard);
char *cold_object_key(char key[static COLD_KEY_MAX], const struct cold_name *name, uint64_t shard);
/* Parses the part of an object's key after its prefix. checkpoint_name_parse() does that for checkpoints. */
bool cold_object_name_parse(const char *name, uint64_t *ret_term, uint64_t *ret_id);

/* ---- Queries. Their results are valid until the next entry is applied. ---- */

/* Whether new messages of the partition are uploaded. It may have cold data even if they are not. */
bool partition_is_tiered(const struct partition *p);
/* The first offset that is neither uploaded nor below the first offset. */
uint64_t partition_upload_offset(const struct partition *p);
/* About when the oldest message that waits for upload began to wait, as an append time; 0 if none waits. */
int64_t partition_waiting_ms(const struct partition *p);
/* The size of the extents that have live messages. */
uint64_t partition_cold_bytes(const struct partition *p);

/* Returns the position in p->cold.extents of the first extent that ends after @offset, or n_extents. */
size_t cold_extent_index(const struct partition *p, uint64_t offset);
/* Returns the first extent that ends after @offset and may hold the row that @what and @key select, or NULL.
 * Offsets from @offset up to that extent, or up to the cold offset if there is none, were removed (I1). */
const struct cold_extent *
cold_find(const struct partition *p, uint64_t offset, enum pack_key what, uint64_t key);
/* Returns what pack_cursor_seek() needs, so that a reader can skip the object's own table. */
struct pack_extent cold_extent_to_pack(const struct cold_extent *e);

bool cold_extent_is_live(const struct state *s, const struct cold_extent *e);
/* Whether the extent holds a batch that must be erased at once (I6). That is one that was purged,
 * or one that belongs to no partition, unless a split or ADMIN_PARTITION_DELETE is the cause. */
bool cold_extent_must_erase(const struct state *s, const struct cold_extent *e);

struct cold_object *cold_object(const struct state *s, uint64_t id);
struct cold_garbage *cold_garbage(const struct state *s, uint64_t id);
/* The number that COLD_EXTENTS_MAX limits. */
uint64_t cold_catalog_size(const struct state *s);

/* ---- Operations ---- */

/* Describes a pack for cold_write_add() or cold_write_replace(). The caller sets each n_first, and frees the
 * result with mem_free(). Returns NULL without memory. */
struct cold_object *cold_object_new(const struct cold_name *name, const struct pack *pack);

struct cold_object *cold_object_copy(const struct cold_object *o);
/* Changes the offsets that the extent stands for. */
void cold_extent_set_range(struct cold_extent *e, uint64_t first, uint64_t next);

/* Lists the object and advances the cold offsets, if every extent continues its partition. */
void cold_write_add(struct byte_writer *w, const struct cold_object *o);
/* Advances the cold offset over a range without live messages, if it has reached @from. */
void cold_write_skip(struct byte_writer *w, uint64_t partition_id, uint64_t from, uint64_t to);
void cold_write_evict(struct byte_writer *w, uint64_t partition_id, uint64_t offset);
/* Replaces objects, if all of them are listed. The extents of @objects do not overlap. */
void cold_write_replace(struct byte_writer *w,
                        const uint64_t *ids,
                        size_t n_ids,
                        struct cold_object *const *objects,
                        size_t n_objects,
                        int64_t due_ms);
/* Makes a listed object garbage, if it has no live message. */
void cold_write_drop(struct byte_writer *w, uint64_t id, int64_t due_ms);
/* Makes an object garbage that is in neither list. */
void cold_write_orphan(struct byte_writer *w,
                       const struct cold_name *name,
                       uint64_t n_bytes,
                       int64_t due_ms);
/* Removes garbage that has been deleted. */
void cold_write_forget(struct byte_writer *w, uint64_t id);
void cold_write_lose(struct byte_writer *w, uint64_t id);
/* Has an effect only if @number follows that of the last claim. */
void cold_write_claim(struct byte_writer *w, uint64_t number, uint64_t token);
/* Like a claim, but it may skip numbers. */
void cold_write_advance(struct byte_writer *w, uint64_t number, uint64_t token);
/* Lists an object that another copy of the cluster has written. Every other extent ends where one of @o begins to
 * overlap it, so the same entry must link the objects that hold the rest of that extent. */
void cold_write_link(struct byte_writer *w, const struct cold_object *o);
void cold_write_flush(struct byte_writer *w);
/* Completes the @n oldest requests for a flush. */
void cold_write_flushed(struct byte_writer *w, uint64_t n);

/* A decoded operation. Each kind sets only the fields that its cold_write_…() takes. */
struct cold_operation {
        enum cold_op kind;
        uint64_t id; /* of an object or a partition, the number of a claim, or a count of flushes */
        uint64_t token;
        uint64_t from, to;
        int64_t due_ms;
        struct cold_name name;
        uint64_t n_bytes;
        uint64_t ids[COLD_REPLACE_MAX];
        struct cold_object *objects[COLD_REPLACE_MAX];
        size_t n_ids, n_objects;
};

/* Reads what follows ADMIN_COLD into a zero-initialized @op. Return: 0; -EBADMSG; -ENOMEM. */
int cold_operation_decode(struct byte_reader *b, struct cold_operation *op);
void cold_operation_done(struct cold_operation *op);

/* ---- For the rest of lib/state ---- */

void cold_init(struct cold *c);
void cold_done(struct cold *c);
/* Return: 0; -EBADMSG; -ENOMEM. */
int cold_apply(struct state *s, struct byte_reader *b);
/* Call it before the batch is counted. */
void cold_on_batch(struct partition *p, int64_t time_ms);
void cold_on_policy(struct state *s, struct partition *p, bool was_tiered);
void cold_on_purge(struct state *s, const struct partition *p);
void cold_on_partition_gone(struct state *s, struct partition *p);
/* One side of a split is about to drop the other's partitions. */
void cold_on_split(struct state *s, const struct seed *seed, bool is_child);
/* Adds an object whose id is unused to the catalog, and takes it in any case.
 * Return: 0; -EBADMSG it would break I3; -ENOMEM. */
int cold_insert(struct state *s, struct cold_object *o);
/* Copies @g, whose id is unused. Return: 0; -ENOMEM. */
int cold_insert_garbage(struct state *s, const struct cold_garbage *g);
/* These free their argument. The object does not become garbage. */
void cold_remove(struct state *s, struct cold_object *o);
void cold_remove_garbage(struct cold *c, struct cold_garbage *g);

/* The checkpoint sections, which drmq-log(5) describes. */
bool cold_is_used(const struct state *s);
void cold_encode(const struct state *s, struct byte_writer *w);
int cold_decode(struct state *s, struct byte_reader *b);
bool cold_claim_is_used(const struct state *s);
void cold_claim_encode(const struct state *s, struct byte_writer *w);
int cold_claim_decode(struct state *s, struct byte_reader *b);
bool cold_shared_is_used(const struct state *s);
void cold_shared_encode(const struct state *s, struct byte_writer *w);
int cold_shared_decode(struct state *s, struct byte_reader *b);
bool cold_flushes_are_used(const struct state *s);
void cold_flushes_encode(const struct state *s, struct byte_writer *w);
int cold_flushes_decode(struct state *s, struct byte_reader *b);
