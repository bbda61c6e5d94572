/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Stores steps (base/text/job-step.h). service/steps/ runs them. */

#include "drmqd/core/conn/owner.h"
#include "drmqd/core/conn/request.h"
#include "log/entry.h"

struct batch_view;
struct record;
struct shard;
struct topic_partition;

/* The terms of a step say what it may do. They are these strings, one after the other. Each is stored in a header. */
enum step_term {
        STEP_TOPICS, /* as in STEP_HEADER_TOPICS */
        STEP_PARTITIONS, /* the partition count of each topic, so that every attempt places the jobs alike */
        STEP_OWNER, /* empty if the step was stored below feature level 11 */
        STEP_OWNER_GROUPS,
        /* The next three are empty if the step was stored below feature level 12. */
        STEP_CLIENT, /* owner_format() of an owner who has a right through its host or its certificate */
        STEP_STORER, /* of a step with a mark, and those that continue it: owner_format() of its storer, or STEP_APPROVED */
        STEP_ORDERED, /* not empty: its jobs without ids may be sent in several pieces, to keep their order */
        STEP_COPY,   /* not empty: it is held until it is approved, and is dropped with its queue */
        STEP_GROUP,  /* the name of the step's group; only in terms from step_terms_parse() */
        STEP_PARENT, /* likewise: step_parent_format() of the job that has chained the step */
        _STEP_TERM_MAX,
};

#define STEP_APPROVED "approved"
#define STEP_PARENT_SIZE 64u

/* Writes the hash of the job's id and the job's position to @dest, and returns @dest. Returns NULL
 * if the job has no id. */
const char *step_parent_format(char dest[static STEP_PARENT_SIZE],
                               const struct broker *b,
                               const struct shard *s,
                               uint64_t partition_id,
                               uint64_t offset);
/* Returns the position of the step's parent if its id has @hash, and otherwise NULL. */
const char *step_parent_with_id(const char *terms, uint64_t hash);

const char *step_term(const char *terms, enum step_term which);
/* Returns terms for mem_free(), or NULL. An I/O job can call it. */
char *step_terms_parse(const struct record *record);
/* Returns a copy for mem_free() in which one term is @value, or NULL. */
char *step_terms_with(const char *terms, enum step_term which, const char *value);
/* Returns false if the terms name no owner. *@ret_is_vouched is true if the owner had its rights through its
 * connection, such as by an ACL for a host. Only STEP_CLIENT lets them be checked again. */
bool step_terms_owner(const char *terms, struct owner *ret, bool *ret_is_vouched);

struct step_message {
        uint64_t partition_id; /* from step_find_target() */
        const char *group;     /* of the jobs */
        const char *terms;
        const void *value;
        size_t size;
        const char *parent; /* STEP_PARENT; may be NULL */
};

/* Returns the StepRequest, unless @ret is NULL, and the terms of its steps.
 * The caller frees both. Returns false if the request is answered, or deferred to @handler. */
bool step_request_unpack(struct request *r,
                         void (*handler)(struct request *r),
                         Drmq__Proto__StepRequest **ret,
                         char **ret_terms);
/* Returns the partition for the steps of @group on @source. Until it exists and has their group, which keeps them
 * from being cleaned up, this fails the request and returns NULL. */
const struct topic_partition *step_find_target(struct request *r,
                                               struct shard *s,
                                               const struct topic_partition *source,
                                               const char *group);
/* Whether the partition is ready for new steps. If the leader has yet to claim it, this fails the request. */
bool step_target_is_ready(struct request *r, struct shard *s, uint64_t partition_id);
/* Whether the partition belongs to a topic of steps. */
bool partition_has_steps(const struct broker *b, uint64_t partition_id);
/* Whether the client writes to a topic of steps without the right to vouch for their authors. Such steps need a mark,
 * in the same entry. */
bool steps_need_mark(const struct request *r, uint64_t partition_id);
/* Whether that mark can be logged. If not, the write must be rejected. */
bool steps_can_mark(const struct request *r);
/* Marks the steps from @first up to, but not including, @end as stored by the client. */
void steps_mark(const struct request *r,
                struct byte_writer *w,
                uint64_t partition_id,
                uint64_t first,
                uint64_t end);
/* Builds a copy of the step in @v with a header that names its @storer, because a mirror or a
 * restore does not copy the mark from steps_mark(). @v must have one message, and @storer may be
 * NULL. With @is_copy, the step also gets STEP_COPY. */
enum drmq_error steps_stamp(const struct request *storer,
                            bool is_copy,
                            const struct batch_view *v,
                            struct slice *ret);
/* Packs the step as a batch. Return: 0; -ENOMEM. */
int step_pack(const struct step_message *m, int64_t time_ms, struct slice *ret);
/* Builds a slice of the next proposal, which points into @ret_batch, and adds it to the head. Return: 0; -ENOMEM. */
int step_add(struct shard *s,
             const struct step_message *m,
             int64_t time_ms,
             struct slice *ret_batch,
             struct entry_slice *ret);
