/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The partitions that a member of an ordered group owns, one lane each, and the consumer that reads
 * them. Functions here return a negative errno after logging it.
 *
 *  I1  done <= next. Messages below done are finished, and only done is committed.
 *  I2  With a pipeline, it holds the output of the messages from the committed offset up to done. A lane
 *      whose output was discarded is never committed again.
 *  I3  The offsets of a deleted topic are never applied to a new topic of the same name.
 */

#include "base/macro.h"
#include "base/time.h"
#include "drmq-recv/groups/pipeline.h"
#include "drmq.h"

/* A message that its command has rejected, until its dead letter is written. */
struct rejection {
        struct drmq_ordered_rejection details;
        bool was_sent, has_warned;
        char text[];
};

struct lane {
        struct drmq_ordered_partition partition; /* its offset is the committed one */
        uint64_t next, done;                     /* I1 */
        uint64_t n_busy;                         /* messages that are begun and not finished */
        uint32_t n_failures;                     /* of the message at done */
        struct rejection *rejection; /* of the message at done, which is still busy; or NULL */
        usec_t resume_usec;          /* 0, or when it reads again; USEC_INFINITY: not by itself */
        bool is_started;             /* --from has been applied */
        bool is_revoked;             /* it goes once it is not busy */
        bool is_paused;              /* in the consumer */
        bool is_deferred;            /* it is paused at next, which is past the end for -e */
        bool is_abandoned;           /* I2; it is also revoked */
        bool is_deleted;             /* I3; it is also revoked */
};

/* The topic that was last found under a name on the command line. */
struct known_topic {
        const char *name;
        uint64_t first_id;   /* of partition 0, which identifies the topic; 0: it does not exist */
        size_t n_partitions; /* that existed at the start of the run */
};

struct lanes {
        drmq_client *client;
        const char *group, *member;
        struct known_topic *topics; /* the caller fills it, and lanes_done() frees it */
        size_t n_topics;
        bool waits; /* for a deleted topic to be created again; otherwise a deletion is an error */
        enum drmq_from from; /* for partitions without a valid committed offset */
        int64_t from_value;
        usec_t timeout_usec;       /* of the client */
        struct pipeline *pipeline; /* NULL: there is no --to */

        uint64_t generation;
        drmq_consumer *consumer; /* NULL if there are no lanes */
        struct lane *all;        /* by topic and partition */
        size_t n, n_allocated, n_revoked;
        usec_t resume_usec;     /* no lane resumes earlier */
        usec_t assign_usec;     /* when pending offsets are requested again; 0: none was pending */
        uint64_t n_uncommitted; /* finished messages since the last commit */
        uint64_t n_discarded;   /* finished messages of abandoned lanes; the caller resets it */
        bool wants_assignment;  /* to replace abandoned or deleted lanes; the caller resets it */
};

void lanes_done(struct lanes *ls);

/* Reports the topics that have been deleted, and revokes their lanes. Returns 1 if there was one. */
int lanes_check_topics(struct lanes *ls);

struct lane *lanes_find(const struct lanes *ls, const char *topic, uint32_t partition);
/* Adds the lanes of an assignment and revokes the others. The topics must outlive @ls. Returns 1 if it
 * has to be called again, because a revoked lane of the same name is still in the way, or because
 * an open transaction is committing the offset of a partition. */
int lanes_assign(struct lanes *ls,
                 uint64_t generation,
                 struct drmq_ordered_partition *ps,
                 size_t n);
/* Commits and removes the revoked lanes that are not busy. */
int lanes_drop_revoked(struct lanes *ls);
/* Commits every lane that has advanced, and retries until the timeout. Losing a partition is no error. */
int lanes_commit(struct lanes *ls);
/* The same, but if the cluster does not respond by @deadline_usec, it leaves the commit for later. */
int lanes_try_commit(struct lanes *ls, usec_t deadline_usec);
/* Call it after the consumer has reported -ERANGE. Moves the lanes whose messages were removed by retention
 * to the first available offset, and fails if a partition has become shorter. */
int lanes_skip_removed(struct lanes *ls);

/* Delivers nothing more until @until_usec, and then continues at l->next. */
void lane_hold(struct lanes *ls, struct lane *l, usec_t until_usec);
/* Resumes the lanes that are due. */
void lanes_resume(struct lanes *ls);
