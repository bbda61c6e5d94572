/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Recurring schedules. Shard 0 has their definitions, so names are unique and limits hold for the cluster.
 * The shard of a schedule's partition has its progress, which is logged in the same entry as its messages.
 * Replicas never evaluate an expression. drmq-log(5) has the formats.
 *
 *  I1  Every schedule's partition exists, and there are at most SCHEDULES_MAX schedules, with messages of
 *      SCHEDULES_BYTES_MAX in total. An operation that would break this has no effect.
 *  I2  by_change is ordered by changed_index.
 *  I3  The spans of a progress are sorted and disjoint, and contain every occurrence that was appended.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"

#define GROUP_OP_SCHEDULE_SKIPS 194

#define SCHEDULES_MAX 50000u
#define SCHEDULES_BYTES_MAX ((size_t) 16 << 20)
#define SCHEDULE_MESSAGE_BYTES_MAX ((size_t) 64 << 10)
#define SCHEDULE_HEADERS_MAX 32u
#define SCHEDULE_PRIORITY_MAX 3u
#define SCHEDULE_EVERY_MS_MIN INT64_C(1000)
#define SCHEDULE_EVERY_MS_MAX (INT64_C(3660) * 24 * 60 * 60 * 1000)
/* Later than every occurrence. */
#define SCHEDULE_NEVER_MS (INT64_C(1) << 48)
#define SCHEDULE_SPANS_MAX 4u

struct state;

enum schedule_op {
        SCHEDULE_OP_ADD = 1,
        SCHEDULE_OP_PAUSE = 2,
        SCHEDULE_OP_RESUME = 3,
        SCHEDULE_OP_REMOVE = 4,
        SCHEDULE_OP_REPLACE = 5,
        SCHEDULE_OP_ADD_NO_OVERLAP = 6,
        SCHEDULE_OP_REPLACE_NO_OVERLAP = 7,
};

enum schedule_owner {
        SCHEDULE_OWNER_ANONYMOUS = 0,
        SCHEDULE_OWNER_USER = 1,
        SCHEDULE_OWNER_LOCAL = 2,   /* a uid on the Unix socket */
        SCHEDULE_OWNER_ROOT = 3,    /* root or the daemon's user on the Unix socket */
        SCHEDULE_OWNER_OUTSIDE = 4, /* a user of the identity provider */
        _SCHEDULE_OWNER_MAX,
};

struct schedule {
        struct map_node by_name, by_id;
        struct list by_change;
        uint64_t changed_index;

        uint64_t id; /* random, so a restored cluster does not reuse one */
        char *name;
        uint64_t partition_id;
        char *cron, *zone; /* empty with an interval; an empty zone is UTC */
        int64_t every_ms;  /* 0 with an expression; intervals count from created_ms */
        int64_t created_ms;
        enum schedule_owner owner_kind;
        char *owner;
        uint64_t owner_id; /* SCHEDULE_OWNER_USER */
        char *owner_groups; /* SCHEDULE_OWNER_OUTSIDE: see drmqd/core/conn/issuer.h; otherwise NULL */
        uint8_t priority;
        uint8_t *message; /* see schedule_message_decode() */
        size_t message_bytes;
        bool no_overlap; /* an occurrence is skipped while the previous job is unfinished */

        bool is_paused;
        uint64_t epoch;     /* grows when the schedule is resumed, or gets other times */
        int64_t started_ms; /* when the epoch began */
        int64_t first_ms;   /* its first occurrence */
};

struct schedule_status {
        uint64_t epoch;     /* the next two fields apply only in this epoch of the schedule */
        int64_t next_ms;    /* the next occurrence */
        int64_t planned_ms; /* when that was computed */
        bool is_unbroken;   /* no occurrence lies between last_ms and next_ms */
        int64_t last_ms;    /* the occurrence that was appended last; 0: none */
        uint64_t last_offset, n_fired, n_missed;
        int64_t missed_ms;   /* the first of the occurrences that were missed last */
        uint64_t run_offset; /* of the last message that a user asked for */
        /* Stored apart from the rest. Below feature level 14, it is zero unless the schedule has had no_overlap. */
        struct schedule_skips {
                uint64_t n, n_in_row;
                bool has_run; /* run_offset is valid even if it is 0 */
        } skips;
        unsigned n_spans;
        struct schedule_span {
                int64_t first_ms, last_ms;
        } spans[SCHEDULE_SPANS_MAX + 1]; /* I3; the extra one is working space */
};

struct schedule_progress {
        struct map_node by_id;
        uint64_t id;
        struct schedule_status status;
};

struct schedules {
        struct map by_name, by_id;
        struct list by_change;
        size_t message_bytes;
        struct map progress;
};

void schedules_init(struct schedules *ss);
void schedules_done(struct schedules *ss);

/* These return NULL if there is none. The pointers are valid until the next entry is applied. */
const struct schedule *schedule_find(const struct state *s, const char *name);
const struct schedule *schedule_find_id(const struct state *s, uint64_t id);
const struct schedule_status *schedule_status_find(const struct state *s, uint64_t id);
/* Whether a schedule with a message of this size fits, in place of @old unless that is NULL. */
bool schedules_have_room(const struct state *s, const struct schedule *old, size_t message_bytes);
/* The bytes that count against SCHEDULES_BYTES_MAX: the message and the owner's groups. */
size_t schedule_bytes(const struct schedule *x);

/* Each writes an ADMIN_SCHEDULE operation. If it takes effect, the state remembers a nonzero @call. */
void schedule_write_add(struct byte_writer *w, uint64_t call, const struct schedule *x);
/* It has no effect if @old changes first. */
void schedule_write_replace(struct byte_writer *w,
                            uint64_t call,
                            const struct schedule *old,
                            const struct schedule *x);
/* The two times are used by SCHEDULE_OP_RESUME. */
void schedule_write_change(struct byte_writer *w,
                           enum schedule_op op,
                           uint64_t call,
                           uint64_t id,
                           int64_t started_ms,
                           int64_t first_ms);
/* Writes GROUP_OP_SCHEDULE, or GROUP_OP_UNSCHEDULE if @status is NULL. */
void schedule_write_status(struct byte_writer *w,
                           uint64_t id,
                           const struct schedule_status *status);

/* Restores I1 after a topic was deleted. */
void schedules_on_topic_gone(struct state *s);

/* The checkpoint section (state/sections.h). */
bool schedules_are_used(const struct state *s);
void schedules_encode(const struct state *s, struct byte_writer *w);
int schedules_decode(struct state *s, struct byte_reader *b);
/* The section with no_overlap and the skips. */
bool schedule_skips_are_used(const struct state *s);
void schedule_skips_encode(const struct state *s, struct byte_writer *w);
int schedule_skips_decode(struct state *s, struct byte_reader *b);
