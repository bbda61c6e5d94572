/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Shared by tiering.c, which schedules the chores, and the files that implement them. The invariants are those
 * of tiering.h.
 *
 * A chore is a chain of steps on the event loop. Each step ends with exactly one of tiering_run(),
 * tiering_log(), tiering_pause() and tiering_end(). The chain is cut off if the replica stops leading, so a
 * step runs only in the term in which its chore began, and struct tiering holds all of its resources.
 */

#include "catalog/catalog.h"
#include "drmqd/core/cold/claim.h"
#include "drmqd/core/cold/copy.h"
#include "drmqd/core/cold/tiering.h"
#include "log/store/cold-marker.h"

#define TIERING_BATCH_MAX 64u

enum space {
        SPACE_AMPLE,
        SPACE_LOW,
        SPACE_EXHAUSTED, /* messages are being rejected */
};

/* In the order of a flush. */
enum chore {
        CHORE_SETTINGS,
        CHORE_UPLOAD,
        CHORE_REWRITE,
        CHORE_SURVEY,
        CHORE_EVICT,
        CHORE_FLUSHED, /* a new leader does the remaining chores without a request */
        CHORE_SWEEP,
        CHORE_DELETE,
        CHORE_CHECKPOINT,
        _CHORE_MAX,
};

/* @r: the result of the job, proposal or pause before the step. */
typedef void (*tiering_step_t)(struct tiering *t, int r);

struct chore_failure {
        unsigned n; /* consecutive failures */
        usec_t retry_usec;
        char text[TIERING_ERROR_MAX];
};

/* The leader's in-memory progress. It is zeroed for each term. */
struct tiering_notes {
        struct chore_failure failures[_CHORE_MAX];
        bool is_flushing;
        enum chore flushed; /* the chore that the flush waits for */
        uint64_t flush_index;
        uint64_t n_flushes; /* the logged requests that this flush completes */
        usec_t flush_begin_usec;
        usec_t flush_usec; /* when the last flush failed, and why; 0: it did not */
        char flush_text[TIERING_ERROR_MAX];

        /* upload.c */
        uint64_t round_index;  /* the entries up to here are to be uploaded; 0: none are */
        usec_t round_usec;     /* when the last round began */
        uint64_t passed_index; /* the last pass took the packs up to here */
        usec_t passed_usec;
        bool is_behind; /* the last pass left packs for the next one */
        bool is_stuck;  /* the last pass left unreadable messages */
        char stuck_text[TIERING_ERROR_MAX];

        /* evict.c */
        usec_t evicted_usec;    /* the last eviction for space */
        int64_t unpublished_ms; /* the oldest extent that was added since the last catalog; 0: none */

        /* survey.c and rewrite.c */
        uint64_t rewrite_id;    /* 0: none */
        uint64_t unreadable_id; /* the last object that could not be rewritten, and why */
        char unreadable_text[TIERING_ERROR_MAX];
        uint64_t survey_id;   /* the survey continues at this object; 0: none is under way */
        usec_t surveyed_usec; /* when the last survey began, and the state's counters then */
        uint64_t surveyed_changes, survey_erasures;
        uint64_t surveyed_erasures;      /* survey_erasures of the last complete survey */
        bool has_rewritten;              /* in this survey */
        bool finds_purged, found_purged; /* in this survey, and in the last complete one */
        usec_t erase_usec; /* since when purged messages have been known to be in the bucket */
        uint64_t merge_changes;
        uint64_t merge_floor; /* the rank of the last object that was not worth merging */

        /* checkpoints.c and garbage.c */
        uint64_t checkpoint_index, wanted_index; /* the last that was uploaded, and the next */
        usec_t checkpoint_usec;
        int64_t checkpoint_ms;
        usec_t checked_usec; /* when the claims were last found in order; 0: they must be checked */
        uint64_t checked_findings; /* the sampler's count at that time */
        struct catalog_version
                known;     /* the last catalog that this leader has published or followed */
        bool has_followed; /* it is from another writer */
        usec_t sweep_usec, sweep_gap_usec;
        bool is_sweep_interrupted; /* it continues after swept_key, when the other chores have had a turn */
        int64_t swept_erased_ms;
        uint64_t aged_index;  /* the garbage up to here has waited for a whole grace period */
        uint64_t aging_index; /* and that up to here has been waiting since @aging_usec */
        usec_t aging_usec;
};

struct tiering {
        struct broker *broker;
        struct shard *shard;
        char *dir;           /* where objects are staged */
        uint64_t term;       /* 0: this replica does not lead */
        uint64_t flush_term; /* of the last call of tiering_flush() */
        bool wants_flush;    /* that flush has not begun yet */
        struct tiering_notes notes;
        uint64_t n_errors, n_uploads, uploaded_bytes;
        bool wants_stager;
        bool is_unconditional; /* the store lacks conditional writes */
        usec_t send_usec;      /* how long it took to send the last object and to read it back */

        /* The current chore. */
        bool is_busy;
        enum chore chore;
        tiering_step_t then;
        int result; /* for @then, when the timer fires */
        int (*run)(struct tiering *t);
        struct io_timer timer;
        usec_t timer_usec; /* USEC_INFINITY: not set */
        struct io_job job;
        struct waiter waiter;
        bool is_waiting;
        struct shard_read barrier;
        struct byte_writer ops;
        struct io_bucket_error error;
        struct cold_marker marker;
        struct claims claims;
        struct catalog catalog;
        struct catalog_version version; /* that a job publishes, or expects to be current */
        struct byte_writer own_state;   /* encoded, for a job */
        struct io_bucket_error denial;  /* why this shard may not publish, if it may not */
        bool is_conditional;

        /* The copy of an upload or a rewrite. */
        struct copy copy;
        size_t first_range, end_range; /* of the current object */
        bool ends_round;
        uint64_t inflow; /* bytes per second at which the messages of the pass have arrived */
        enum space space;
        tiering_step_t on_transferred;
        struct cold_object *object; /* NULL if there was nothing to copy */
        bool has_staged;
        usec_t step_usec;
        uint64_t step_bytes;
        struct log_read *probe;
        struct remote sources[COPY_SOURCES_MAX];
        struct cold_object *outputs[COLD_REPLACE_MAX];
        size_t n_sources, n_outputs;

        /* The objects that a job checks or deletes. */
        struct cold_name names[TIERING_BATCH_MAX];
        uint64_t sizes[TIERING_BATCH_MAX];
        size_t n_names, n_done;
        bool is_missing; /* names[n_done] is not in the bucket */
        int64_t space_cutoff_ms;
        bool may_be_shared;                  /* I8: all of them */
        bool is_asked[SHARD_NUMBER_MAX + 1]; /* the shards that may need them */
        uint64_t awaited_child;              /* I9; 0: none */

        uint64_t index; /* of the checkpoint, or the end of the store when the pass began */
        bool keeps_previous;
        bool is_claim_new;
        uint64_t n_checkpoint_failures;
        struct io_bucket_page page;
        size_t marker_at;
        char swept_key[IO_BUCKET_KEY_MAX];
};

/* ---- tiering.c ---- */

/* Calls @run in a job. It may use the current chore's fields, but neither the state nor the notes. */
void tiering_run(struct tiering *t,
                 enum io_lane lane,
                 int (*run)(struct tiering *t),
                 tiering_step_t then);
/* Logs t->ops, if there are any. */
void tiering_log(struct tiering *t, tiering_step_t then);
void tiering_pause(struct tiering *t, usec_t usec, tiering_step_t then);
/* After IO_BUCKET_FAILED, t->error describes the failure. */
void tiering_end(struct tiering *t, int r);
#define tiering_fail(t, ...)                                                                       \
        tiering_end(t, io_bucket_fail(&(t)->error, IO_BUCKET_LOCAL, __VA_ARGS__))
/* Records a failure that does not end the chore. @text receives the message, for the status. */
void tiering_report(struct tiering *t, char text[static TIERING_ERROR_MAX], const char *format, ...)
        _printf_(3, 4);

/* Whether a flush waits for @chore. tiering_flushed() advances the flush to the next chore. */
bool tiering_is_flushing(const struct tiering *t, enum chore chore);
void tiering_flushed(struct tiering *t, enum chore chore);
/* I5. If another shard is staging, it returns false, and the chores are examined again afterwards. */
bool tiering_take_stager(struct tiering *t);

/* The configuration, with its defaults. */
struct tiering_config tiering_config(const struct tiering *t);
usec_t tiering_now(const struct tiering *t);
/* Whether @usec is 0, or @n_ticks have passed since then. */
bool tiering_has_waited(const struct tiering *t, usec_t usec, unsigned n_ticks);
/* The time from which an object that becomes garbage now may be deleted. */
int64_t tiering_due_ms(const struct tiering *t);
const uint8_t *tiering_cluster_id(const struct tiering *t);
/* I1. Blocks, and fills in t->marker. */
int tiering_check_marker(struct tiering *t);

/* ---- space.c ---- */

enum space tiering_space(const struct tiering *t);
/* The size of the next object. */
uint64_t tiering_object_bytes(const struct tiering *t);
/* The estimated size of the live messages of a partition from @from up to @to. */
uint64_t partition_bytes_between(const struct partition *p, uint64_t from, uint64_t to);

/* ---- shared.c ---- */

/* I8. Sets t->is_asked, for the job that calls shared_filter(). */
void shared_prepare(struct tiering *t);
/* Removes the objects from t->names that another shard may need. Blocks. Return: 0; IO_BUCKET_FAILED; -ENOMEM. */
int shared_filter(struct tiering *t);
/* I9. Returns the child whose catalog must exist, or 0. */
uint64_t shared_newest_child(const struct state *s);
/* Clears t->awaited_child if it has a catalog. Blocks. Return: 0; IO_BUCKET_FAILED. */
int shared_check_child(struct tiering *t);

/* ---- transfer.c ---- */

/* Stages the next object of t->copy, uploads it and reads it back. The result is t->object. */
void transfer_object(struct tiering *t, tiering_step_t then);
/* Whether a transferred object is in the catalog. It then counts as seen, and otherwise as an orphan. */
bool transfer_is_listed(struct tiering *t, uint64_t id);

/* ---- The chores. Each returns true if it was due and has begun. ---- */

bool upload_begin(struct tiering *t);
bool rewrite_begin(struct tiering *t);
bool survey_begin(struct tiering *t);
bool evict_begin(struct tiering *t);
bool sweep_begin(struct tiering *t);
bool delete_begin(struct tiering *t);
bool checkpoint_upload_begin(struct tiering *t);

/* Chooses objects whose extents can be merged. Returns their number, or 0. */
size_t merge_choose(struct tiering *t, struct cold_object *ret[static COPY_SOURCES_MAX]);
/* The offset from which this replica still has the messages of a live extent; its end if it has none. */
uint64_t extent_local_offset(const struct tiering *t, const struct cold_extent *e);
/* Like tiering_run(), for a job that uses t->claims or t->catalog. */
void run_with_claims(struct tiering *t, int (*run)(struct tiering *t), tiering_step_t then);
/* I1 and I6, for such a job. */
int check_sole_writer(struct tiering *t);
/* Whether the object was declared lost, or this node has found it missing or corrupt. */
bool object_is_bad(const struct tiering *t, const struct cold_object *o);
/* An object may have been left in the bucket without being listed. */
void sweep_soon(struct tiering *t);
/* Whether the bucket is known to hold purged messages. */
bool tiering_is_erasing(const struct tiering *t);
