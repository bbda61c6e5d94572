/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-cold.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "catalog/catalog.h"
#include "drmqd/core/cold/claim.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "log/checkpoint.h"
#include "tests/sim/world/image.h"

#define SHARDS_MAX 64u
#define PARTITIONS_MAX 4096u
#define CHECKPOINTS_KEPT 2u

struct sim_cold_check {
        struct sim_verdict *verdict;
        const struct sim_server *servers;
        unsigned n_servers;
        struct sim_bucket *bucket;
        uint64_t applied[SHARDS_MAX]; /* the highest index that any replica has applied */
        /* By partition id: the highest offset below which messages were uploaded or deleted. */
        uint64_t evictable[PARTITIONS_MAX];
        /* Checkpoints that arrived late. Only the shard's next upload can delete them. */
        unsigned n_late[SHARDS_MAX];
        char pending[2 * IO_BUCKET_KEY_MAX];
};

/* Splits CLUSTER/SHARD/NAME. Returns the name, or NULL for a key of another form. */
static const char *split_key(const char *key, uint64_t *ret_shard) {
        const char *slash = strchr(key, '/');
        char *end;

        if (!slash)
                return NULL;
        *ret_shard = strtoull(slash + 1, &end, 10);
        return *end == '/' && *ret_shard < SHARDS_MAX ? end + 1 : NULL;
}

const struct shard *sim_cold_check_newest(const struct sim_cold_check *c, uint64_t shard) {
        const struct shard *newest = NULL;

        for (unsigned i = 0; i < c->n_servers; i++) {
                const struct broker *b = c->servers[i].broker;
                const struct shard *s = b ? broker_find_shard(b, shard) : NULL;

                if (s && (!newest || s->state->index > newest->state->index))
                        newest = s;
        }
        return newest;
}

/* The same, if no replica has ever applied more. */
static const struct shard *current(const struct sim_cold_check *c, uint64_t shard) {
        const struct shard *s = sim_cold_check_newest(c, shard);

        return s && s->state->index >= c->applied[shard] ? s : NULL;
}

static bool is_listed(const struct sim_cold_check *c, const char *key) {
        uint64_t shard, term, id;
        const char *name = split_key(key, &shard);

        if (!name || !cold_object_name_parse(name, &term, &id))
                return false;
        /* The descendants of its writer may share it. */
        for (; shard < SHARDS_MAX; shard++)
                if (current(c, shard) && cold_object(current(c, shard)->state, id))
                        return true;
        return false;
}

static void on_delete(void *userdata, const char *key) {
        struct sim_cold_check *c = userdata;
        uint64_t shard, generation;
        const char *name = split_key(key, &shard);

        if (name && catalog_name_parse(name, &generation))
                c->n_late[shard] = 0;
        sim_checked(c->verdict, "listed");
        if (is_listed(c, key))
                sim_violation(c->verdict, "listed", "%s is deleted while it is listed", key);
}

struct sim_cold_check *sim_cold_check_new(struct sim_verdict *verdict,
                                          const struct sim_server *servers,
                                          unsigned n_servers,
                                          struct sim_bucket *bucket) {
        struct sim_cold_check *c = must(calloc(1, sizeof(*c)));

        c->verdict = verdict;
        c->servers = servers;
        c->n_servers = n_servers;
        c->bucket = bucket;
        sim_bucket_on_delete(bucket, on_delete, c);
        return c;
}

struct sim_cold_check *sim_cold_check_free(struct sim_cold_check *c) {
        free(c);
        return NULL;
}

/* ---- After each event ---- */

static void on_applied(struct sim_cold_check *c, const struct shard *s) {
        const bool has_changed = s->state->index > c->applied[s->number];

        if (!has_changed)
                return;
        c->applied[s->number] = s->state->index;

        MAP_FOREACH(&s->state->partitions, i) {
                const struct partition *p = CONTAINER_OF(i, struct partition, by_id);

                assert(p->id < PARTITIONS_MAX);
                c->evictable[p->id] = MAX(p->cold.cold_offset, p->first_offset);
        }
}

static void check_evicted(struct sim_cold_check *c, const struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        for (size_t i = 0; i < store->n_partitions; i++) {
                const struct store_partition *p = store->partitions + i;

                if (p->evicted_offset > 0)
                        sim_checked(c->verdict, "evicted");
                if (p->evicted_offset > 0 && p->evicted_offset > c->evictable[p->id])
                        sim_violation(c->verdict,
                                      "evicted",
                                      "node %" PRIu64 " has evicted partition %" PRIu64
                                      " up to %" PRIu64 ", but it is uploaded only up to %" PRIu64,
                                      s->node_id,
                                      p->id,
                                      p->evicted_offset,
                                      c->evictable[p->id]);
        }
}

void sim_cold_check_look(struct sim_cold_check *c) {
        for (const struct sim_server *x = c->servers; x < c->servers + c->n_servers; x++)
                for (size_t i = 0; x->broker && i < x->broker->n_shards; i++) {
                        const struct shard *s = x->broker->shards[i];

                        assert(s->number < SHARDS_MAX);
                        on_applied(c, s);
                        check_evicted(c, s);
                }
}

/* ---- Objects ---- */

/* Returns the rows of a listed object, or NULL if it is missing or corrupt. Free them with mem_free(). */
static struct pack_row *load_rows(struct sim_cold_check *c,
                                  uint64_t shard,
                                  const struct cold_object *o,
                                  const uint8_t **ret_bytes) {
        char key[COLD_KEY_MAX];
        struct pack_row *rows;
        struct pack_info info;
        size_t n;

        *ret_bytes = sim_bucket_peek(c->bucket, cold_object_key(key, &o->name, shard), &n);
        if (!*ret_bytes || n != pack_file_bytes(&o->info) ||
            pack_decode_rows(*ret_bytes + o->info.data_bytes,
                             n - o->info.data_bytes,
                             shard,
                             o->info.id,
                             &info,
                             &rows) < 0)
                return NULL;
        return rows;
}

/* Returns the first live offset below the cold offset that has no intact batch, or UINT64_MAX. */
static uint64_t find_missing(struct sim_cold_check *c,
                             uint64_t shard,
                             const struct state *s,
                             const struct partition *p) {
        /* The batches that have expired cannot be told from the state. */
        const bool may_skip = s->policies.expiry_horizon_ms > 0;
        uint64_t offset = partition_next_live(p, 0);

        for (size_t i = 0; i < p->cold.n_extents; i++) {
                const struct cold_extent *e = p->cold.extents[i];
                _cleanup_(mem_freep) struct pack_row *rows = NULL;
                const uint8_t *bytes;

                if (e->next_offset <= offset)
                        continue;
                rows = load_rows(c, shard, e->object, &bytes);
                if (!rows)
                        return offset;
                for (const struct pack_row *row = rows + e->first_row;
                     row < rows + e->first_row + e->n_rows;
                     row++) {
                        if (row->next_offset <= offset)
                                continue;
                        if (row->partition_id != p->id ||
                            (row->base_offset > offset && !may_skip) || row->n_bytes == 0 ||
                            !pack_row_matches(row, bytes + row->pos))
                                return offset;
                        offset = partition_next_live(p, row->next_offset);
                }
        }
        return offset < p->cold.cold_offset && !may_skip ? offset : UINT64_MAX;
}

static void
check_state(struct sim_cold_check *c, const char *checker, uint64_t shard, const struct state *s) {
        MAP_FOREACH(&s->partitions, i) {
                const struct partition *p = CONTAINER_OF(i, struct partition, by_id);
                const uint64_t offset = find_missing(c, shard, s, p);

                if (offset != UINT64_MAX)
                        sim_violation(c->verdict,
                                      checker,
                                      "at entry %" PRIu64 " of shard %" PRIu64 ", offset %" PRIu64
                                      " of partition %" PRIu64
                                      " counts as uploaded, but is not in the bucket",
                                      s->index,
                                      shard,
                                      offset,
                                      p->id);
        }
}

static void check_listed(struct sim_cold_check *c, const struct shard *s) {
        MAP_FOREACH(&s->state->cold.objects, i) {
                const struct cold_object *o = CONTAINER_OF(i, struct cold_object, by_id);
                char key[COLD_KEY_MAX];
                size_t n;

                sim_checked(c->verdict, "listed");
                if (!sim_bucket_peek(c->bucket, cold_object_key(key, &o->name, s->number), &n))
                        sim_violation(c->verdict, "listed", "%s is listed, but missing", key);
        }
}

/* Returns the state in a checkpoint of the bucket, or NULL. */
static struct state *load_checkpoint(struct sim_cold_check *c, const char *key, uint64_t shard) {
        _cleanup_(state_freep) struct state *s = NULL;
        struct checkpoint checkpoint;
        size_t n;
        uint8_t *bytes = sim_bucket_peek(c->bucket, key, &n);

        if (checkpoint_parse(bytes, n, shard, &checkpoint) < 0 || state_new(&s) < 0 ||
            state_decode(s, checkpoint.body, checkpoint.body_bytes) < 0)
                return NULL;

        s->index = checkpoint.index;
        return TAKE_PTR(s);
}

struct checkpoints {
        unsigned n;
        const char *newest;
        uint64_t generation;
};

static void find_checkpoints(const struct sim_cold_check *c,
                             struct checkpoints ret[static SHARDS_MAX]) {
        const char *key;

        for (size_t i = 0; (key = sim_bucket_key(c->bucket, i)); i++) {
                uint64_t shard, generation;
                const char *name = split_key(key, &shard);

                if (!name || !catalog_name_parse(name, &generation))
                        continue;
                ret[shard].n++;
                if (generation >= ret[shard].generation)
                        ret[shard] = (struct checkpoints){ ret[shard].n, key, generation };
        }
}

bool sim_cold_check_land(struct sim_cold_check *c) {
        struct checkpoints before[SHARDS_MAX] = {}, after[SHARDS_MAX] = {};

        find_checkpoints(c, before);
        if (!sim_bucket_land(c->bucket))
                return false;
        find_checkpoints(c, after);
        for (size_t i = 0; i < SHARDS_MAX; i++)
                c->n_late[i] += after[i].n - before[i].n;
        sim_count(c->verdict->trace, SIM_COUNT_LATE_PUTS);
        return true;
}

void sim_cold_check_objects(struct sim_cold_check *c) {
        struct checkpoints all[SHARDS_MAX] = {};

        find_checkpoints(c, all);
        for (uint64_t shard = 0; shard < SHARDS_MAX; shard++) {
                _cleanup_(state_freep) struct state *restored = NULL;
                const struct shard *s = current(c, shard);

                if (s) {
                        check_listed(c, s);
                        if (s->state->cold.objects.n_nodes > 0)
                                sim_checked(c->verdict, "archived");
                        check_state(c, "archived", shard, s->state);
                } else if (c->applied[shard] > 0)
                        sim_skipped(c->verdict, "archived");
                if (all[shard].n == 0)
                        continue;
                sim_checked(c->verdict, "restore");
                restored = load_checkpoint(c, all[shard].newest, shard);
                if (restored)
                        check_state(c, "restore", shard, restored);
                else
                        sim_violation(c->verdict, "restore", "%s is corrupt", all[shard].newest);
        }
}

/* ---- The end ---- */

static bool
has_purged(struct sim_cold_check *c, const struct shard *s, const struct cold_object *o) {
        const uint8_t *bytes;
        _cleanup_(mem_freep) struct pack_row *rows = load_rows(c, s->number, o, &bytes);

        for (uint32_t i = 0; rows && i < o->info.n_rows; i++)
                if (state_batch_fate(s->state,
                                     rows[i].partition_id,
                                     rows[i].base_offset,
                                     rows[i].next_offset - 1,
                                     /* expires_at_ms= */ 0) == BATCH_ERASE)
                        return true;
        return false;
}

static bool reports_error(const struct sim_cold_check *c, uint64_t shard) {
        for (const struct sim_server *x = c->servers; x < c->servers + c->n_servers; x++) {
                const struct shard *s = x->broker ? broker_find_shard(x->broker, shard) : NULL;
                struct tiering_status status;

                if (!s || !shard_is_leader(s))
                        continue;
                tiering_status(s->tiering, &status);
                if (status.error[0])
                        return true;
        }
        return false;
}

bool sim_cold_check_is_full(const struct sim_cold_check *c, uint64_t n_max) {
        for (uint64_t shard = 0; shard < SHARDS_MAX; shard++) {
                const struct shard *s = current(c, shard);
                uint64_t n = 0;

                if (!s)
                        continue;
                MAP_FOREACH(&s->state->cold.objects, i)
                        n += CONTAINER_OF(i, struct cold_object, by_id)->info.n_extents;
                if (n >= n_max && reports_error(c, shard))
                        return true;
        }
        return false;
}

static bool is_uploaded(const struct partition *p) {
        return !partition_is_tiered(p) || partition_upload_offset(p) >= partition_stable_offset(p);
}

void sim_cold_check_uploads(struct sim_cold_check *c) {
        for (uint64_t shard = 0; shard < SHARDS_MAX; shard++) {
                const struct shard *s = current(c, shard);

                if (!s)
                        continue;
                MAP_FOREACH(&s->state->partitions, i) {
                        const struct partition *p = CONTAINER_OF(i, struct partition, by_id);

                        if (partition_is_tiered(p))
                                sim_checked(c->verdict, "uploaded");
                        if (!is_uploaded(p))
                                sim_violation(c->verdict,
                                              "uploaded",
                                              "partition %" PRIu64
                                              " stays uploaded only up to %" PRIu64,
                                              p->id,
                                              partition_upload_offset(p));
                }
        }
}

static const char *shard_pending(struct sim_cold_check *c,
                                 const struct shard *s,
                                 const struct checkpoints *checkpoints) {
        _cleanup_(state_freep) struct state *restored = NULL;

        if (checkpoints->n > CHECKPOINTS_KEPT + c->n_late[s->number])
                return "old checkpoints are left";
        if (s->state->cold.garbage.n_nodes > 0)
                return "garbage is left";
        MAP_FOREACH(&s->state->cold.objects, i)
                if (has_purged(c, s, CONTAINER_OF(i, struct cold_object, by_id)))
                        return "an object holds purged messages";

        if (checkpoints->n > 0)
                restored = load_checkpoint(c, checkpoints->newest, s->number);
        MAP_FOREACH(&s->state->partitions, i) {
                const struct partition *p = CONTAINER_OF(i, struct partition, by_id);
                const struct partition *copy = restored ? state_partition(restored, p->id) : NULL;

                if (!is_uploaded(p))
                        return "messages are not uploaded";
                if (p->cold.cold_offset > MAX(p->first_offset, copy ? copy->cold.cold_offset : 0))
                        return "no checkpoint lists the last upload";
        }
        return NULL;
}

const char *sim_cold_check_pending(struct sim_cold_check *c) {
        struct checkpoints all[SHARDS_MAX] = {};
        const char *key;

        find_checkpoints(c, all);
        for (uint64_t shard = 0; shard < SHARDS_MAX; shard++) {
                const struct shard *s = current(c, shard);
                const char *what = s ? shard_pending(c, s, all + shard) : NULL;

                if (what) {
                        (void) snprintf(c->pending,
                                        sizeof(c->pending),
                                        "shard %" PRIu64 ": %s",
                                        shard,
                                        what);
                        return c->pending;
                }
        }

        for (size_t i = 0; (key = sim_bucket_key(c->bucket, i)); i++) {
                uint64_t shard, generation;
                const char *name = split_key(key, &shard);

                if (name && streq(name, CLAIM_CONFLICT_NAME))
                        return "a leader has taken its own cluster for a second writer";
                if (name && strncmp(name, "writer-", 7) != 0 &&
                    !catalog_name_parse(name, &generation) && !is_listed(c, key)) {
                        (void) snprintf(c->pending, sizeof(c->pending), "%s is an orphan", key);
                        return c->pending;
                }
        }
        return NULL;
}
