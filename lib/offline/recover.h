/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A directory becomes a cluster of its own: of what was restored, or because the majority that it
 * belonged to is gone for ever. It has a new cluster id and a new incarnation, and one voter; other
 * nodes come in empty, as new ones do.
 *
 * All that is in the log counts from then on, also what was not known to be committed: more is
 * there, never less. What is missing are entries that the others had and this node had not: a
 * minority may be behind.
 *
 * First, shard 0 gets entries that remove the members of Kafka groups.
 * Then each shard gets entries at its end, synced, data shards first:
 *     a membership: this node alone, in a term of its own
 *     shard 0: the other nodes are removed, each shard is on this node; those of which it has no
 *              replica are to be made, empty
 * and forgets what it may have acknowledged and lost (struct log_floor), for which it would wait;
 * and then `node` names the new cluster. What a crash leaves in between is the old directory, to
 * which it can be done again.
 */

#include "io/io.h"
#include "log/datadir.h"
#include "state/cluster/review.h"

struct recover_shard {
        uint64_t number;
        bool is_here;          /* else no replica of it is on this node: its messages are lost */
        uint64_t last_index;   /* of its log; all up to there counts */
        uint64_t last_term;    /* of that entry */
        uint64_t commit_index; /* what this node knew to be committed */
        int64_t last_time_ms;  /* when its last entry was appended */
        unsigned n_voters;     /* that it had, by its log */
        bool is_own;           /* the only one is this node, in its life of now */
        bool has_lost;         /* a majority of them was replaced or removed, which is for good */
        uint64_t
                n_partitions; /* of topics that are known; of one that is not here, that begin anew */
        uint64_t seeded_child; /* the shard that can be made from this one (placing.h); 0: none */
        bool may_be_cold;      /* one of those topics is tiered, or has been */
        bool has_unlisted;     /* it is pruned, and pruned_has_unlisted() */
};

struct recover;

/**
 * recover_new() - take a node's directory and look at what it has
 * @path: of a node that is stopped
 * @accepts_loss: where damage hides what comes next, asked whether to accept that first (accept-loss.h); NULL:
 *                no
 *
 * Takes its lock, and puts each log in order as a start does.
 *
 * Return: 0; -EBUSY a daemon has it; -EBADMSG it is damaged, @reterr_what (mem_free) says where;
 * -ECANCELED @accepts_loss said no: nothing was changed; -ENODATA it belongs to no cluster, or has no
 * replica of the metadata shard; and the other errors of datadir_open().
 */
int recover_new(struct io *io,
                const char *path,
                bool (*accepts_loss)(void),
                struct recover **ret,
                char **reterr_what);
struct recover *recover_free(struct recover *r);
DEFINE_CLEANUP(struct recover *, recover_free)

/* Borrows; ascending. */
const struct recover_shard *recover_shards(const struct recover *r, size_t *ret_n);
const struct node_identity *recover_identity(const struct recover *r);
/* Of how many shards a loss was accepted. */
unsigned recover_n_accepted(const struct recover *r);
/* The mark that shard 0 has now. recover_run() may set it. */
enum review recover_review(const struct recover *r);
/* Returns the number of topics that require more than one replica. */
size_t recover_n_replicated_topics(const struct recover *r);
/* How many other nodes the cluster had. */
size_t recover_n_others(const struct recover *r);
/* Whether it is a cluster of this node alone, whole, to which nothing has to be done. */
bool recover_is_done(const struct recover *r);
/* Before either of the following: gives a shard that has no entries on this node the state of its catalog.
 * @on_lost: as in rebuild.h, with the state of shard 0 as its first argument. Return: 0; as recover_run(). */
struct catalog;
struct partition;
int recover_rebuild(struct recover *r,
                    const struct catalog *c,
                    void (*on_lost)(void *metadata, const struct partition *p, uint64_t first));
/* Creates a shard in place of the empty replica that @d may have. @term: as for datadir_remove_shard(). */
int recover_replace_shard(struct io *io,
                          struct datadir *d,
                          const struct datadir_shard *shard,
                          uint64_t term);
/* Carries it out, and ends all splits (placing.h). @warn may be NULL. Return: 0, and who it is now; -EIO, -ENOSPC, …: it may be begun again. */
int recover_run(struct recover *r, void (*warn)(const char *text), struct node_identity *ret);
/* The node stays who it is, in its cluster, and goes on alone with this one shard, of which it has a replica, and
 * that has_lost: else two could lead it. Others get it from there: no replica that is left has more, and none knows a
 * term above @others_term. Return: 0; as recover_run(). */
int recover_run_shard(struct recover *r, uint64_t number, uint64_t others_term);

/* Appends administrative operations to a shard's log, in a new term, and not before @time_ms. Return: as recover_run(). */
int recover_append(struct io *io,
                   const char *path,
                   uint64_t number,
                   int64_t time_ms,
                   const struct byte_writer *w);
/* Loads the state at the end of a shard's log. Return: 0; -EBADMSG entries are missing; -ENOMEM, …. */
struct state;
int recover_load_state(struct io *io, const char *path, uint64_t number, struct state **ret);

/**
 * recover_make_own() - the same of a folder whose shards are there and that is not a node's yet
 * @shards: ascending
 * @identity: as datadir_make_node() will write it, behind this
 * @address: that the node will have; NULL: what the metadata shard says of it, or the default one
 * @ret_n_anew: partitions on shards that are not there: they begin anew, empty
 */
int recover_make_own(struct io *io,
                     const char *path,
                     const struct node_identity *identity,
                     const char *address,
                     const uint64_t *shards,
                     size_t n_shards,
                     uint64_t *ret_n_anew);
