/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by the files of the scrubber. The invariants are those of scrub.h. */

#include "drmqd/core/repair/scrub.h"
#include "log/file-check.h"

#define SCRUB_FINDINGS_MAX 1024u
/* How soon the scrubber looks again while it waits for something that sends no event. */
#define SCRUB_POLL_USEC (100 * USEC_PER_MSEC)

/* A data file is identified by its range of entries and its slot instead of its name, because the
 * cleaner renames and merges files. */
struct scrub_place {
        uint64_t shard;
        enum file_kind kind;
        uint64_t first_index, last_index;
        unsigned slot;
};

struct finding {
        struct list link;
        struct scrub_place place;
        bool is_confirmed; /* otherwise only suspected */
        bool is_fresh;     /* a requested run waits for its next attempt */
        bool is_lost;      /* I2 */
        bool is_exhausted; /* every other replica that is up lacks the data too */
        bool is_from_reader;
        char *path;                    /* NULL until it has been checked */
        struct message_ranges *ranges; /* the messages affected; NULL: unknown */
        uint64_t searched_first,
                searched_last; /* the corrupt entries that they were determined for */
        bool has_logged_ranges;
        usec_t tried_usec, due_usec, backoff_usec;
};

/* Runs one file_check. */
struct probe {
        struct io_job job;
        struct scrubber *scrubber;
        struct shard *shard; /* NULL: idle */
        struct file_check *check;
        uint64_t counted_bytes;
        /* After each step. @r: 1 submit the next; 0 done; -ESTALE check the place again; an error. */
        void (*on_step)(struct probe *p, int r, uint64_t n_bytes);
};

struct scrubber {
        struct broker *broker;
        usec_t interval_usec;      /* 0: no scheduled passes */
        uint64_t bytes_per_second; /* of a requested pass; 0: no limit */
        struct scrub_stats stats;
        uint64_t *corrupt_nodes; /* other nodes */
        size_t n_corrupt_nodes, n_corrupt_nodes_allocated;

        /* The pass. */
        struct io_timer timer;
        struct probe probe;
        bool is_requested;
        struct scrub_place place; /* last_index: where the shard's part ends; 0: not known yet */
        int64_t started_ms;
        usec_t next_usec; /* of the next pass, or of the next step */
        uint64_t done_bytes, total_bytes;
        int error; /* of a file that this or the last pass could not check */

        /* The file "scrub". */
        struct io_job save_job;
        struct byte_writer saved;
        bool must_save;
        usec_t saved_usec;

        /* The repair. */
        struct list findings;
        size_t n_findings;
        struct io_timer repair_timer;
        struct probe repair_probe;
        struct finding *current;
        /* Counts the steps of file checks during the first attempt to repair each finding.
         * scrubber_pending_work() reports it as progress. */
        uint64_t n_first_steps;
        uint64_t tried;         /* identifies the corruption that the last repair was started for */
        int repair_error;       /* of that repair */
        usec_t wait_usec; /* the shard is given until then to finish it; 0: nothing is awaited */
        struct refill *refill;
        struct loss_search *search;

        /* The verifications, at most one for each shard. */
        struct list verifications;
        uint64_t verify_bytes_per_second; /* 0: no limit */
        usec_t verify_usec;               /* when the rate allows the next step */
};

/* scrub.c */
/* Return: as file_check_new(). */
int probe_begin(struct probe *p, struct shard *s, const struct scrub_place *place, bool uses_cache);
void probe_end(struct probe *p);
/* Logs that a file could not be checked. */
void scrub_note_failure(struct scrubber *x, const struct file_report *report, int error);
/* Has a checked file repaired if it is corrupt. Returns false if there is no room for the finding. */
bool scrub_note_result(struct scrubber *x,
                       const struct scrub_place *place,
                       const struct file_report *report);
/* Moves to the next file of the same shard. */
/* Moves to the next kind of file, or to the next slot. Returns false at the end of the shard. */
bool scrub_place_skip(struct scrub_place *place);
void scrub_place_advance(struct scrub_place *place, const struct file_report *report);

/* scrub-progress.c */
void scrub_progress_load(struct scrubber *x);
void scrub_progress_save(struct scrubber *x);

/* scrub-repair.c */
void scrub_repair_init(struct scrubber *x);
/* Returns the finding for a place, which may be new; NULL if there is no room. */
struct finding *scrub_suspect(struct scrubber *x, const struct scrub_place *place);
/* Shortens the backoff of a finding whose repair is awaited. */
void scrub_hasten(struct scrubber *x, struct finding *f);
void scrub_repair_wake(struct scrubber *x, usec_t usec);
/* @s: NULL: of all shards. */
void scrub_repair_forget(struct scrubber *x, const struct shard *s);
