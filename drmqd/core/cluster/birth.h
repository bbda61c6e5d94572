/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * How a node comes to belong to a cluster: by founding it, by copying what another founder wrote,
 * or by being let in.
 *
 *     unborn  --- all listed peers are unborn, and we have the lowest id: found ----->  born
 *             --- a listed peer is born, and its record names us: copy -------------->  born
 *             --- a peer is born and does not name us, or --join: ask to be let in -->  joined
 *     joined  --- the metadata shard has come: what it says holds ------------------->  done
 *
 * A founder that is alone is born before this begins (birth-record.h).
 *
 *  I1  Founded is only what every listed peer agreed to: each answered that it is of no cluster,
 *      with its incarnation, and that it was told of the same nodes. Its incarnation was durable
 *      when it answered.
 *  I2  A directory gets its cluster in one step (datadir_settle()), and says that it is born only
 *      after it. So a crash leaves it unborn, and it asks again; or born, and others copy from it.
 *  I3  What is copied is the founder's record: first entries are the same on all, to the byte.
 *  I4  A node that the record does not name by its incarnation has lost its disk since, or is new:
 *      it makes no shard but an empty replica of the metadata shard, and waits to be given the
 *      rest.
 *  I5  Peers that belong to two clusters are refused by name.
 *  I6  With cluster.auto_join, nothing is founded while a member of a cluster is connected, or before
 *      members had time to connect. The listed peers may all have lost their disks while others live on.
 */

#include "base/trace.h"
#include "drmqd/core/cluster/birth-record.h"
#include "drmqd/core/node/config.h"
#include "drmqd/core/shard/clock.h"
#include "drmqd/core/peer/peer.h"

struct birth;

/* What the owner hears. */
struct birth_events {
        /* The directory belongs to a cluster from now on: its shards may be opened. @nodes: who is
         * known of it; borrows until return. It may free the birth only later. */
        void (*on_born)(void *userdata, const struct birth_member *nodes, size_t n);
        /* It will never: the process stops. @error: -EXDEV two clusters; -EKEYREVOKED we were
         * removed; what the disk says. */
        void (*on_refused)(void *userdata, int error, const char *what);
};

struct birth_config {
        struct io *io;
        struct datadir *datadir;          /* borrows */
        struct peers *peers;              /* borrows; they know the nodes and addresses below */
        struct clock *clock;              /* borrows; hears those of who answers */
        const char *address;              /* that we advertise */
        const struct node_labels *labels; /* borrows */
        bool auto_join;                   /* I6 */
        enum anonymous_access anonymous;  /* auth.initial_anonymous */
        bool has_secret;
        bool wants_id; /* none is configured, and the directory has only the default */
                       /* --peers, ourselves among them is fine; or --join, without numbers */
        const struct broker_peer *nodes; /* borrows until return */
        size_t n_nodes;
        const struct tracer *tracer;
};

/* Return: 0; -E2BIG more peers than can found a cluster; -ENOMEM. */
int birth_new(const struct birth_config *config,
              const struct birth_events *events,
              void *userdata,
              struct birth **ret);
struct birth *birth_free(struct birth *b);
DEFINE_CLEANUP(struct birth *, birth_free)

/* Begins to ask, and asks until it is born; a node that is born already and knows no nodes asks to
 * be told of them. */
void birth_start(struct birth *b);
/* A link to @node_id came to stand, or ended. */
void birth_on_link(struct birth *b, uint64_t node_id, bool is_up);
/* For status: what it waits for, in words; borrows until the next event. */
const char *birth_waits_for(const struct birth *b);

/* Whom it was told of, itself too, ascending; borrows. */
const uint64_t *birth_nodes(const struct birth *b, size_t *ret_n);
