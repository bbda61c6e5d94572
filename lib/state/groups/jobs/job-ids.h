/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The identity of jobs. A job has a *record* if it was sent with an id, or if its dead letter was retried. The record
 * is at the job's *first* offset, and has a *run* for each group that has leased it. A retry has a later offset in
 * the same partition, and a record whose run leads back to the first one.
 *
 * An id is found by 96 bits of a cryptographic hash. It is not in the message, and is the same for all users.
 *
 *  I1  Until GROUP_OP_JOB_RULES, an id and its sender name at most one record in a partition: the newest. After it,
 *      earlier records keep their ids, and the record of a retry has the id of its job.
 *  I2  A record is kept while a group has not finished the job, or its result or its dead letter exists.
 *  I3  Other records are spare. They are removed, oldest first, if the shard has more than JOB_SPARE_FACTOR times
 *      the ids of its window (state/topics/keys.h). Without a message, they are kept only within that window.
 *      Until GROUP_OP_JOB_RULES, each partition has an equal share of both limits. After it, only a partition without
 *      groups is sure of that share.
 *  I4  The leader adds no id while the shard has job_ids_limit() records and runs.
 *  I5  A job that was sent with an id after job_ids_horizon_ms() has a record. A sender that has lost a response can
 *      therefore tell whether its job was stored, also after the de-duplication window has passed.
 *
 * drmq-log(5) describes the operations and the checkpoint sections.
 */

#include "base/bytes.h"
#include "base/packed-map.h"

#define GROUP_OP_JOB_RECORDS 69
#define GROUP_OP_JOB_LINK 70
#define GROUP_OP_JOB_KEPT 71
#define GROUP_OP_JOB_RULES 73
#define JOB_MILESTONES_MAX 128u
#define JOB_SPARE_FACTOR 10u
#define JOB_TASK_MAX 255u

struct group;
struct groups;
struct lease;
struct state;

struct job_key {
        uint64_t hash;
        uint32_t more_hash;
        uint32_t sender; /* a checksum of the user's name */
};

/* The sender of the ids that a topic shares between users (POLICY_SHARED_IDS). It matches every sender in a look-up, in
 * both directions, so unfinished jobs keep their ids when the setting changes. */
#define JOB_SENDER_SHARED UINT32_MAX

static inline struct job_key job_key_shared(struct job_key key) {
        return (struct job_key){ key.hash, key.more_hash, JOB_SENDER_SHARED };
}

static inline bool job_keys_match(const struct job_key *a, const struct job_key *b) {
        return a->hash == b->hash && a->more_hash == b->more_hash &&
               (a->sender == b->sender || a->sender == JOB_SENDER_SHARED ||
                b->sender == JOB_SENDER_SHARED);
}

enum run_outcome : uint8_t {
        JOB_RUN_WAITING,
        JOB_RUN_STARTED,
        JOB_RUN_FAILED,
        JOB_RUN_DONE,
        JOB_RUN_DEAD,
};

/* The names are shared, and the times are those of state/groups/timer-clock.h. */
struct job_run {
        struct job_run *next;
        const char *group, *worker;                /* the worker may be NULL */
        uint64_t first, last;                      /* the job's first offset, and its present one */
        uint64_t started_ms, ended_ms, changed_ms; /* the first two are of the last attempt */
        uint64_t result_until_ms;
        uint64_t letter_partition_id, letter_offset; /* the id is 0 if it is unknown */
        uint32_t attempt, n_retries;
        enum run_outcome outcome;
        bool decides;    /* the group is known to decide the job's result */
};

struct job_record {
        uint64_t offset;
        struct job_key key; /* the hash is 0 if the job has no id */
        uint64_t sent_ms;   /* 0: unknown */
        const char *task;   /* as it is written in the job's JSON; may be NULL */
        struct job_run *runs;
};

/* The value of job_ids.n_added at the end of an entry. */
struct job_milestone {
        uint64_t n_added, time_ms;
};

/* Part of struct groups. */
struct job_ids {
        struct map tables; /* by partition id; none is empty */
        struct map names;
        uint64_t n_records, n_runs, id_bytes;
        uint64_t n_overtaken;            /* state/groups/jobs/replacements.h */
        uint64_t swept_id, swept_offset; /* where the search for records to remove goes on */
        uint64_t crowded_ms;             /* the last time at which I4 may have applied */
        uint64_t now_ms, n_changes;      /* of the entry that is being applied; not stored */

        bool has_rules;   /* GROUP_OP_JOB_RULES was applied; the rest is zero before that */
        uint64_t n_added; /* records and runs since then */
        uint64_t n_swept; /* how many of them the last sweep has left */
        struct job_milestone milestones[JOB_MILESTONES_MAX]; /* oldest first */
        size_t n_milestones;
};

void job_ids_init(struct job_ids *x);
void job_ids_done(struct job_ids *x);
uint64_t job_ids_limit(const struct state *s);
uint64_t job_ids_horizon_ms(const struct state *s, uint64_t partition_id);
/* Retries have room of their own beyond that limit. */
bool job_links_are_full(const struct state *s);

/* ---- Lookups. A pointer is valid until the next entry is applied. ---- */

/* Returns the newest record of @key->sender, or else with @any_sender that of the id. NULL: there is none. */
const struct job_record *job_record_find(const struct job_ids *x,
                                         uint64_t partition_id,
                                         const struct job_key *key,
                                         bool any_sender);
/* Returns the newest record of the id and its sender that is below @end, or NULL. */
const struct job_record *job_record_before(const struct job_ids *x,
                                           uint64_t partition_id,
                                           const struct job_key *key,
                                           uint64_t end);
/* Returns the record of the job that @r is a retry of, or else @r. */
const struct job_record *
job_record_first(const struct job_ids *x, uint64_t partition_id, const struct job_record *r);
struct job_record *job_record_at(const struct job_ids *x, uint64_t partition_id, uint64_t offset);
/* Returns the run, at the first offset, of the job that @group has or had at @offset, or NULL.
 * If @group is NULL, it is the run that decides. */
struct job_run *
job_run_find(const struct job_ids *x, uint64_t partition_id, uint64_t offset, const char *group);
/* These return @offset unless the job was retried. The second also follows a job that was replaced. */
uint64_t job_first_offset(const struct groups *gs,
                          uint64_t partition_id,
                          uint64_t offset,
                          const char *group);
uint64_t
job_last_offset(const struct groups *gs, uint64_t partition_id, uint64_t offset, const char *group);

/* ---- Operations ---- */

/* Writes GROUP_OP_JOB_RULES if @x has not applied it yet. Call it before writing new records. */
void job_write_rules(struct byte_writer *w, const struct job_ids *x);
/* Writes GROUP_OP_JOB_RECORDS for a job that the same entry appends. @task is not terminated. */
void job_write_id(struct byte_writer *w,
                  uint64_t partition_id,
                  uint64_t offset,
                  const struct job_key *key,
                  const void *task,
                  size_t task_size);
void job_write_records(struct byte_writer *w, uint64_t partition_id, const void *p, size_t n);
/* The dead job at @offset goes on at @new_offset. */
void job_write_link(struct byte_writer *w,
                    uint64_t partition_id,
                    uint64_t offset,
                    uint64_t new_offset,
                    const char *group,
                    bool decides);
/* These two write nothing if the job has no record. */
void job_write_result(struct byte_writer *w,
                      const struct group *g,
                      uint64_t offset,
                      int64_t until_ms);
void job_write_letter(struct byte_writer *w,
                      const struct group *g,
                      uint64_t offset,
                      uint64_t letter_partition_id,
                      uint64_t letter_offset);

/* ---- Copies (job-records.c) ---- */

struct job_listing {
        uint64_t partition_id;
        uint64_t offset;     /* where it goes on; UINT64_MAX: it has ended */
        uint64_t since_ms;   /* only records that have changed since then */
        uint64_t end;        /* only those whose offsets are below it */
        uint64_t skipped_ms; /* lowered to the change of each record that is left out for that */
        struct byte_writer *replacements; /* optional: gets the items for replacements_write() */
        struct byte_writer *id_texts;     /* likewise, for job_id_texts_write() */
        /* Only for another cluster, in which the places of dead letters mean nothing. */
        bool (*shows_group)(const char *group, void *userdata);
        void *userdata;
};

/* Writes a bounded number of records for job_write_records(), and advances @l. */
void job_records_list(const struct job_ids *x, struct job_listing *l, struct byte_writer *w);
/* Return: 0; -EBADMSG; -ENOMEM. */
int job_records_check(const void *p, size_t n);
/* Changes whenever the partition's records do. It is 0 if there are none. */
uint64_t job_records_mark(const struct job_ids *x, uint64_t partition_id);

/* ---- For the rest of lib/state. Those with a result return 0, -EBADMSG or -ENOMEM. ---- */

int job_ids_on_leased(const struct lease *l);
/* @outcome: an enum group_outcome. */
void job_ids_on_settled(const struct lease *l, uint64_t first, uint64_t last, unsigned outcome);
void job_ids_forget(struct job_ids *x, uint64_t partition_id);
/* Examines some records for I3, at the end of an entry. */
void job_ids_sweep(struct state *s);

bool job_ids_are_used(const struct state *s);
void job_ids_encode(const struct state *s, struct byte_writer *w);
int job_ids_decode(struct state *s, struct byte_reader *b);
bool job_horizons_are_used(const struct state *s);
void job_horizons_encode(const struct state *s, struct byte_writer *w);
int job_horizons_decode(struct state *s, struct byte_reader *b);
bool job_rules_are_used(const struct state *s);
void job_rules_encode(const struct state *s, struct byte_writer *w);
int job_rules_decode(struct state *s, struct byte_reader *b);
