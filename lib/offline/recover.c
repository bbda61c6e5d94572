/* SPDX-License-Identifier: Apache-2.0 */
/* A cluster of one from a directory: recover.h has the steps. */
#include "offline/recover.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "catalog/catalog.h"
#include "log/segments/appender.h"
#include "log/checkpoint.h"
#include "log/hardstate.h"
#include "log/recovery.h"
#include "log/store/store.h"
#include "offline/accept-loss.h"
#include "offline/placing.h"
#include "offline/pruned.h"
#include "offline/rebuild.h"
#include "offline/walk.h"
#include "raft/membership.h"
#include "state/cluster/marks.h"
#include "state/cluster/shortfall.h"
#include "state/state.h"
#include "state/old-levels.h"

#define ADDRESS_DEFAULT "127.0.0.1:9092"
/* An entry takes no further group once it is this large. */
#define REMOVALS_BYTES ((size_t) 256 << 10)

struct recover {
        struct io *io;
        struct datadir *dir;
        char *path;
        struct state *metadata; /* of all that shard 0's log has */
        struct recover_shard *shards;
        size_t n_shards;
        size_t n_allocated;
        unsigned n_accepted;
        enum review review;
};

/* ---- Looking ---- */

/* The state at the end of a log. Return: 0; -EBADMSG something of it is missing. */
static int load_state(struct io *io, const char *dir, uint64_t number, struct state **ret) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        _cleanup_(state_freep) struct state *s = NULL;
        _cleanup_(walk_freep) struct walk *walk = NULL;
        struct entry e;
        int r;

        r = state_new(&s);
        if (r >= 0)
                r = checkpoint_load(io, dir, number, &c, /* ret_n_bad= */ NULL);
        if (r > 0) {
                r = state_decode(s, c.body, c.body_bytes);
                s->index = c.index;
                s->term = c.term;
                s->time_ms = c.append_time_ms;
        }
        if (r >= 0)
                r = walk_new(io, dir, number, s->index + 1, &walk);
        while (r >= 0 && (r = walk_next(walk, &e)) > 0) {
                if (e.index <= s->index)
                        continue;
                r = e.index == s->index + 1 ? state_apply(s, &e) : -EBADMSG;
        }
        if (s && state_is_newer(s))
                return -EPROTONOSUPPORT;
        if (r < 0)
                return r;

        *ret = TAKE_PTR(s);
        return 0;
}

int recover_load_state(struct io *io, const char *path, uint64_t number, struct state **ret) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, number);

        return dir ? load_state(io, dir, number, ret) : -ENOMEM;
}

static struct recover_shard *add_shard(struct recover *r, uint64_t number) {
        size_t at = r->n_shards;

        if (!grow(r->shards, r->n_allocated, r->n_shards + 1))
                return NULL;
        for (; at > 0 && r->shards[at - 1].number > number; at--)
                r->shards[at] = r->shards[at - 1];
        r->shards[at] = (struct recover_shard){ .number = number };
        r->n_shards++;
        return r->shards + at;
}

static int look_at(struct recover *r, uint64_t number, char **reterr_what) {
        _cleanup_(mem_freep) char *dir = datadir_shard_path(r->dir, number);
        _cleanup_(appender_done) struct appender a = {};
        _cleanup_(store_unrefp) struct store *store = NULL;
        struct recover_shard *s = add_shard(r, number);
        int64_t time_ms = 0;
        int k;

        if (!dir || !s)
                return -ENOMEM;

        /* Damaged packs do not prevent a recovery. */
        k = store_open(r->io, dir, number, &store);
        if (k == -EPROTONOSUPPORT)
                return k;

        k = appender_open(r->io, dir, number, &a, &time_ms);
        if (k == -EBADMSG)
                *reterr_what = mem_asprintf("the end of the log in %s is corrupt", dir);
        if (k < 0)
                return k;

        *s = (struct recover_shard){
                .number = number,
                .is_here = true,
                .last_index = a.durable_index,
                .last_term = a.durable_term,
                .commit_index = a.commit_index,
                .last_time_ms = time_ms,
        };
        return 0;
}

/* Whether so many of its voters were replaced or removed, which is for good, that there is no majority any more. */
static bool has_lost(const struct cluster *c, const struct raft_membership *m) {
        bool lost[RAFT_MEMBERS_MAX] = {};

        for (unsigned i = 0; i < m->n; i++) {
                const struct cluster_node *n = cluster_node(c, m->members[i].node_id);

                lost[i] =
                        n && (n->state == NODE_REMOVED ||
                              (n->incarnation != 0 && n->incarnation != m->members[i].incarnation));
        }
        return m->n > 0 && membership_has_lost(m, lost);
}

/* How many voters the shard had, and whether they are left. */
static int count_voters(struct recover *r, struct recover_shard *s, char **reterr_what) {
        _cleanup_(mem_freep) char *dir = datadir_shard_path(r->dir, s->number);
        _cleanup_(state_freep) struct state *state = NULL;
        _cleanup_(store_unrefp) struct store *store = nullptr;
        struct raft_membership m = {};
        int k;

        if (!dir)
                return -ENOMEM;
        k = load_state(r->io, dir, s->number, &state);
        if (k == -EBADMSG)
                *reterr_what = mem_asprintf(
                        "the log in %s is corrupt, or its first entries are missing", dir);
        if (k < 0)
                return k;

        if (state->membership_index > 0 &&
            membership_decode(state->membership, state->membership_bytes, &m) >= 0)
                for (unsigned i = 0; i < m.n; i++)
                        s->n_voters += (m.members[i].flags & RAFT_VOTER) != 0;
        s->is_own = m.n == 1 && s->n_voters == 1 &&
                    m.members[0].node_id == datadir_identity(r->dir)->node_id &&
                    m.members[0].incarnation == identity_incarnation(datadir_identity(r->dir));
        s->seeded_child = state->moved.seed ? state->moved.seed->child : 0;
        s->has_unlisted = store_open_manifest(r->io, dir, s->number, &store) >= 0 &&
                          store->pruned_index > 0 && pruned_has_unlisted(store, state);
        if (s->number == 0) /* the first */
                r->metadata = TAKE_PTR(state);
        s->has_lost = r->metadata && has_lost(&r->metadata->cluster, &m);
        return 0;
}

static int look(struct io *io, const char *path, struct recover **ret, char **reterr_what) {
        _cleanup_(recover_freep) struct recover *r = NULL;
        _cleanup_(mem_freep) struct datadir_info *info = NULL;
        const uint64_t *numbers;
        size_t n;
        int k;

        *reterr_what = NULL;
        info = new0(struct datadir_info, 1);
        r = new0(struct recover, 1);
        if (!info || !r)
                return -ENOMEM;
        k = datadir_read(io, path, info); /* datadir_open() would make one */
        if (k < 0)
                return k;

        r->io = io;
        r->path = mem_strdup(path);
        if (!r->path)
                return -ENOMEM;
        k = datadir_open(io, path, /* node_id= */ 0, /* tracer= */ NULL, &r->dir, reterr_what);
        if (k < 0)
                return k;
        if (cluster_id_is_null(datadir_identity(r->dir)->cluster_id) ||
            !datadir_has_shard(r->dir, 0))
                return -ENODATA;

        numbers = datadir_shards(r->dir, &n);
        for (size_t i = 0; i < n; i++) {
                k = look_at(r, numbers[i], reterr_what);
                if (k < 0)
                        return k;
        }
        for (size_t i = 0; i < r->n_shards; i++) {
                k = count_voters(r, r->shards + i, reterr_what);
                if (k < 0)
                        return k;
        }

        MAP_FOREACH(&r->metadata->cluster.shards, i) {
                uint64_t number = CONTAINER_OF(i, struct cluster_shard, by_number)->number;

                if (!datadir_has_shard(r->dir, number) && !add_shard(r, number))
                        return -ENOMEM;
        }
        for (size_t i = 0; i < r->n_shards; i++)
                MAP_FOREACH(&r->metadata->topic_partitions, p) {
                        const struct topic_partition *tp =
                                CONTAINER_OF(p, struct topic_partition, by_id);

                        if (tp->shard != r->shards[i].number)
                                continue;
                        r->shards[i].n_partitions++;
                        r->shards[i].may_be_cold |= tp->topic->policy.was_tiered;
                }

        r->review = review_of(r->metadata);
        *ret = TAKE_PTR(r);
        return 0;
}

/* Return: of how many shards. */
static int
accept_loss(struct io *io, const char *path, bool (*accepts_loss)(void), char **reterr_what) {
        _cleanup_(accept_loss_freep) struct accept_loss *a = NULL;
        int r = accept_loss_new(io, path, /* is_last= */ true, &a, reterr_what);

        if (r < 0)
                return r;
        return accepts_loss() ? accept_loss_run(a) : -ECANCELED;
}

int recover_new(struct io *io,
                const char *path,
                bool (*accepts_loss)(void),
                struct recover **ret,
                char **reterr_what) {
        int r, n;

        assert(io);
        assert(path);
        assert(ret);
        assert(reterr_what);

        r = look(io, path, ret, reterr_what);
        if (r != -EBADMSG || !accepts_loss)
                return r;

        *reterr_what = mem_free(*reterr_what);
        n = accept_loss(io, path, accepts_loss, reterr_what);
        if (n < 0)
                return n;
        r = look(io, path, ret, reterr_what);
        if (r >= 0)
                (*ret)->n_accepted = (unsigned) n;
        return r;
}

struct recover *recover_free(struct recover *r) {
        if (!r)
                return NULL;

        state_free(r->metadata);
        mem_free(r->shards);
        mem_free(r->path);
        datadir_free(r->dir);
        return mem_free(r);
}

const struct recover_shard *recover_shards(const struct recover *r, size_t *ret_n) {
        *ret_n = r->n_shards;
        return r->shards;
}

const struct node_identity *recover_identity(const struct recover *r) {
        return datadir_identity(r->dir);
}

unsigned recover_n_accepted(const struct recover *r) {
        return r->n_accepted;
}

enum review recover_review(const struct recover *r) {
        return r->review;
}

size_t recover_n_replicated_topics(const struct recover *r) {
        return shortfall_count_replicated_topics(r->metadata);
}

size_t recover_n_others(const struct recover *r) {
        size_t n = 0;

        MAP_FOREACH(&r->metadata->cluster.nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                n += node->state != NODE_REMOVED && node->id != datadir_identity(r->dir)->node_id;
        }
        return n;
}

bool recover_is_done(const struct recover *r) {
        for (size_t i = 0; i < r->n_shards; i++)
                if (!r->shards[i].is_own)
                        return false;
        return recover_n_others(r) == 0;
}

/* ---- Carrying it out ---- */

static bool is_among(const uint64_t *shards, size_t n, uint64_t number) {
        for (size_t i = 0; i < n; i++)
                if (shards[i] == number)
                        return true;
        return false;
}

/* What shard 0 is to say: this node alone. */
static void write_cluster(const struct state *metadata,
                          const struct node_identity *id,
                          const char *address,
                          const uint64_t *shards,
                          size_t n_shards,
                          struct byte_writer *w) {
        const struct cluster *c = &metadata->cluster;
        const struct cluster_node *self = cluster_node(c, id->node_id);
        const uint64_t incarnation = identity_incarnation(id);

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->id != id->node_id && n->state != NODE_REMOVED)
                        cluster_write_node_remove(w, n->id);
        }
        cluster_write_node(w,
                           id->node_id,
                           incarnation,
                           address ? address
                           : self  ? self->address
                                   : ADDRESS_DEFAULT,
                           NODE_ACTIVE);

        for (size_t i = 0; i < n_shards; i++)
                cluster_write_shard(w,
                                    &(struct cluster_shard){
                                            .number = shards[i],
                                            .n_replicas = 1,
                                            .n_nodes = 1,
                                            .nodes = { id->node_id },
                                    });
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!is_among(shards, n_shards, s->number))
                        cluster_write_shard(w,
                                            &(struct cluster_shard){
                                                    .number = s->number,
                                                    .n_replicas = 1,
                                                    .n_nodes = 1,
                                                    .nodes = { id->node_id },
                                                    .n_founders = 1,
                                                    .founders = { { id->node_id, incarnation } },
                                                    .founded_ms = metadata->time_ms,
                                            });
        }
        if (c->feature_level == 0)
                cluster_write_feature_level(w, FEATURE_LEVEL_FIRST);
}

static int append(struct appender *a,
                  enum entry_kind kind,
                  uint64_t term,
                  int64_t time_ms,
                  const struct byte_writer *body) {
        int r = byte_writer_result(body);

        if (r < 0)
                return r;
        return appender_write(a,
                              &(const struct entry){
                                      .index = a->durable_index + 1,
                                      .term = term,
                                      .append_time_ms = time_ms,
                                      .kind = kind,
                                      .body = body->data,
                                      .body_bytes = (uint32_t) body->size,
                              });
}

int recover_append(struct io *io,
                   const char *path,
                   uint64_t number,
                   int64_t time_ms,
                   const struct byte_writer *w) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, number);
        _cleanup_(appender_done) struct appender a = {};
        int64_t last_ms = 0;
        const int r = dir ? appender_open(io, dir, number, &a, &last_ms) : -ENOMEM;

        return r < 0 ? r : append(&a, ENTRY_ADMIN, a.durable_term + 1, MAX(last_ms, time_ms), w);
}

/* What the others may have of what it acknowledged: it is alone now, and would wait for them. */
static int forget_floor(struct io *io, const char *dir) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, HARDSTATE_FILE_NAME);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct hardstate h;
        int r;

        if (!path)
                return -ENOMEM;
        r = hardstate_open(io, path, &file, &h);
        if (r < 0 || (h.floor.index == 0 && !h.floor.is_blind))
                return r;

        h.sequence++;
        h.floor = (struct log_floor){};
        return hardstate_write(file, &h);
}

/* @others_term: as for recover_run_shard(). */
static int append_to(struct io *io,
                     const char *path,
                     uint64_t number,
                     const struct node_identity *id,
                     uint64_t others_term,
                     struct byte_writer *cluster) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, number);
        _cleanup_(appender_done) struct appender a = {};
        _cleanup_(byte_writer_done) struct byte_writer body = {};
        const struct raft_membership m = {
                .n = 1,
                .members = { { .node_id = id->node_id,
                               .incarnation = identity_incarnation(id),
                               .flags = RAFT_VOTER } },
        };
        int64_t time_ms = 0;
        uint64_t term;
        int r;

        if (!dir)
                return -ENOMEM;
        r = appender_open(io, dir, number, &a, &time_ms);
        if (r >= 0)
                r = membership_encode(&m, &body);
        if (r < 0)
                return r;

        a.commit_index = a.durable_index; /* whatever is there counts */
        term = MAX(a.durable_term, others_term) + 1;
        time_ms = MAX(time_ms, io_wall_ms(io));
        r = append(&a, ENTRY_MEMBERSHIP, term, time_ms, &body);
        if (r >= 0 && number == 0)
                r = append(&a, ENTRY_ADMIN, term, time_ms, cluster);
        if (r < 0)
                return r;

        a.commit_index = a.durable_index;
        r = appender_note(&a);
        return r < 0 ? r : forget_floor(io, dir);
}

/* Running producers are ahead of the data; see drmqd/core/node/producer-ids.h. */
static void write_restored(struct io *io, const struct cluster *c, struct byte_writer *w) {
        char time_ms[FORMAT_MAX];

        (void) snprintf(time_ms, sizeof(time_ms), "%" PRId64, io_wall_ms(io));
        if (c->feature_level >= FEATURE_LEVEL_MARKS &&
            c->settings.n_nodes + 1 < CLUSTER_SETTINGS_MAX)
                cluster_write_setting(w, RESTORED_KEY, time_ms);
}

/* A Kafka member does not notice the new cluster id, and would skip the new messages that get the
 * lost offsets. A member that has to join again starts from the committed offset. */
static int remove_members(struct io *io, const char *path, const struct state *metadata) {
        struct map_node *n = map_first(&metadata->ordered.by_name);
        int r = 0;

        while (n && r >= 0) {
                _cleanup_(byte_writer_done) struct byte_writer w = {};

                for (; n && r >= 0 && w.size < REMOVALS_BYTES; n = map_next(n))
                        r = ordered_write_removal(&w,
                                                  CONTAINER_OF(n, struct ordered_group, by_name));
                if (r >= 0 && w.size > 0)
                        r = recover_append(io, path, /* number= */ 0, metadata->time_ms, &w);
        }
        return r;
}

/* @ret_review: NULL unless other nodes may have had a newer state of shard 0. */
static int make_own(struct io *io,
                    const char *path,
                    const struct state *metadata,
                    const struct node_identity *id,
                    const char *address,
                    const uint64_t *shards,
                    size_t n_shards,
                    enum review *ret_review) {
        _cleanup_(byte_writer_done) struct byte_writer cluster = {};
        int r = remove_members(io, path, metadata);

        if (ret_review)
                *ret_review = review_write_stale(&cluster, metadata);
        write_restored(io, &metadata->cluster, &cluster);
        write_cluster(metadata, id, address, shards, n_shards, &cluster);
        for (size_t i = n_shards; i > 0 && r >= 0; i--) /* shard 0 last */
                r = append_to(io, path, shards[i - 1], id, /* others_term= */ 0, &cluster);
        return r;
}

/* What it came from, for people. */
static int write_origin(const struct recover *r) {
        const struct node_identity *id = datadir_identity(r->dir);
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/origin", r->path);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) char *text = NULL;
        char cluster[FORMAT_MAX], incarnation[FORMAT_MAX];
        int k;

        text = mem_asprintf("recovered\nnode %" PRIu64 "\ncluster %s\nincarnation %s\n",
                            id->node_id,
                            format_id128(cluster, id->cluster_id),
                            format_id128(incarnation, id->incarnation));
        if (!path || !text)
                return -ENOMEM;

        k = io_unlink(r->io, path); /* of what was restored, or recovered, before */
        if (k < 0 && k != -ENOENT)
                return k;
        k = io_open(r->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        if (k >= 0)
                k = io_pwrite(file, text, strlen(text), /* pos= */ 0);
        if (k >= 0)
                k = io_fdatasync(file);
        return k < 0 ? k : io_sync_dir(r->io, r->path);
}

static int fill_shard(const char *dir, void *rebuild) {
        return rebuild_shard(rebuild, dir);
}

int recover_replace_shard(struct io *io,
                          struct datadir *d,
                          const struct datadir_shard *shard,
                          uint64_t term) {
        _cleanup_(mem_freep) char *removed = NULL;
        int k = 0;

        if (datadir_has_shard(d, shard->number))
                k = datadir_remove_shard(d, shard->number, term, &removed)
                            ?: datadir_delete(io, removed);
        return k ?: datadir_create_shard(d, shard);
}

int recover_rebuild(struct recover *r,
                    const struct catalog *c,
                    void (*on_lost)(void *metadata, const struct partition *p, uint64_t first)) {
        struct rebuild d = { r->io, c->shard, c->state, /* backup= */ NULL, on_lost, r->metadata };

        return recover_replace_shard(
                r->io,
                r->dir,
                &(struct datadir_shard){ .number = c->shard, .fill = fill_shard, .userdata = &d },
                c->state->term);
}

static int settle_splits(struct recover *r, void (*warn)(const char *text)) {
        uint64_t shards[SHARD_NUMBER_MAX + 1];
        struct state *metadata;
        size_t n;
        const uint64_t *listed = datadir_shards(r->dir, &n);
        int k;

        memcpy(shards, listed, n * sizeof(*shards));
        k = placing_settle_directory(r->io, r->path, r->dir, shards, &n, warn)
                    ?: recover_load_state(r->io, r->path, 0, &metadata);
        if (k != 0)
                return k;
        state_free(r->metadata);
        r->metadata = metadata;
        return 0;
}

int recover_run(struct recover *r, void (*warn)(const char *text), struct node_identity *ret) {
        struct node_identity id;
        const uint64_t *shards;
        size_t n;
        int k;

        assert(r);
        assert(ret);

        k = settle_splits(r, warn);
        if (k < 0)
                return k;
        node_identity_init(&id, r->io, datadir_identity(r->dir)->node_id);
        shards = datadir_shards(r->dir, &n);
        k = make_own(r->io,
                     r->path,
                     r->metadata,
                     &id,
                     /* address= */ NULL,
                     shards,
                     n,
                     recover_n_others(r) > 0 ? &r->review : NULL);
        if (k >= 0)
                k = write_origin(r);
        if (k >= 0)
                k = datadir_change_cluster(r->dir, &id);
        if (k < 0)
                return k;

        *ret = id;
        return 0;
}

int recover_run_shard(struct recover *r, uint64_t number, uint64_t others_term) {
        _cleanup_(mem_freep) char *dir = NULL;
        int k;

        assert(r);
        assert(number > 0);

        dir = datadir_shard_path(r->dir, number);
        if (!dir)
                return -ENOMEM;
        k = pruned_settle(r->io, r->path, number, /* catalog= */ nullptr, /* warn= */ nullptr);
        if (k >= 0)
                k = forget_floor(r->io,
                                 dir); /* first: behind the other it would be taken for done */
        return k < 0 ? k
                     : append_to(r->io,
                                 r->path,
                                 number,
                                 datadir_identity(r->dir),
                                 others_term,
                                 /* cluster= */ NULL);
}

int recover_make_own(struct io *io,
                     const char *path,
                     const struct node_identity *identity,
                     const char *address,
                     const uint64_t *shards,
                     size_t n_shards,
                     uint64_t *ret_n_anew) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, 0);
        _cleanup_(state_freep) struct state *metadata = NULL;
        uint64_t n_anew = 0;
        int r;

        if (!dir)
                return -ENOMEM;
        r = load_state(io, dir, 0, &metadata);
        if (r < 0)
                return r;
        r = make_own(
                io, path, metadata, identity, address, shards, n_shards, /* ret_review= */ NULL);
        if (r < 0)
                return r;

        MAP_FOREACH(&metadata->topic_partitions, i)
                n_anew += !is_among(
                        shards, n_shards, CONTAINER_OF(i, struct topic_partition, by_id)->shard);
        *ret_n_anew = n_anew;
        return 0;
}
