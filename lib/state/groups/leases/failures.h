/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Why the last attempt at a message has failed, for the lease groups of one shard.
 *
 * GROUP_OP_FAILURES is a prefix: it holds reports and is followed by a settle or leave operation, whose
 * result is the result of both. A message that fails by that operation gets the report that covers its offset.
 * A report with a stale token therefore has no effect.
 *
 *  I1  Only an unfinished message has a failure, and it describes the last failed attempt.
 *  I2  n_bytes <= FAILURES_BYTES_MAX. The oldest failures are removed first.
 *
 * The operation holds the number of reports and, for each in ascending order:
 *     first offset, number of offsets less one, kind (1 byte), exit status, text
 * The checkpoint section holds the number of failures and, oldest first:
 *     group id, offset, delivery, kind (1 byte), exit status, text
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"

#define FAILURE_BYTES_MAX 1024u /* of one text */
#define FAILURES_BYTES_MAX (UINT64_C(16) << 20)
/* The bytes charged for a failure, in addition to its text. */
#define FAILURE_OVERHEAD_BYTES 128u
#define FAILURE_SUMMARY_SIZE (FAILURE_BYTES_MAX + 32)

struct group;
struct state;

enum failure_kind {
        FAILURE_EXIT = 0,   /* a command's exit status and the end of its standard error */
        FAILURE_REASON = 1, /* the reason of a nack, or the leader's own */
};

/* As the exit status of a FAILURE_REASON: the worker has rejected the job because its task has no attempt left. */
constexpr uint32_t FAILURE_EXHAUSTED = 1;

struct failure {
        enum failure_kind kind;
        uint32_t exit_status;
        size_t n_text;
        const uint8_t *text; /* any bytes */
};

struct failure_report {
        uint64_t first, last;
        struct failure failure;
};

struct failures {
        struct map by_message; /* group id, then offset */
        struct list by_age;
        uint64_t n_bytes;
        uint64_t n_evicted;         /* because of I2; in no checkpoint */
        struct byte_reader reports; /* the unused ones of the operation that is being applied */
        uint64_t n_reports;
};

void failures_init(struct failures *fs);
void failures_clear(struct failures *fs);

/* Returns the last failure of a message, or NULL. It is valid until the next entry is applied. */
const struct failure *failures_find(const struct group *g, uint64_t offset);
/* Describes the last failure of a message in one line of valid UTF-8 without control characters, such as
 * "exit status 3: no such user". Returns @dest, which is empty if no failure is known. */
char *failures_text(const struct group *g, uint64_t offset, char dest[static FAILURE_SUMMARY_SIZE]);

/* Writes GROUP_OP_FAILURES. The caller then writes the operation that it describes. */
void failures_write(struct byte_writer *w, const struct failure_report *reports, size_t n);

/* ---- For group.c ---- */

/* Reads one report of GROUP_OP_FAILURES, and returns whether it is valid. */
bool failure_report_read(struct byte_reader *b, struct failure_report *ret);
/* The unfinished messages of @first..@last have failed. Return: 0; -ENOMEM. */
int failures_on_failed(struct group *g, uint64_t first, uint64_t last, uint32_t delivery);
/* Returns the first offset from @offset on that has a failure, or UINT64_MAX. */
uint64_t failures_next(const struct group *g, uint64_t offset);
/* Sets the failure of an unfinished message. Return: 0; -ENOMEM. */
int failures_set(struct group *g, uint64_t offset, uint32_t delivery, const struct failure *f);
/* The messages @first..@last are finished. */
void failures_drop(struct group *g, uint64_t first, uint64_t last);

/* The checkpoint section (state/sections.h). */
bool failures_are_used(const struct state *s);
void failures_encode(const struct state *s, struct byte_writer *w);
int failures_decode(struct state *s, struct byte_reader *b);
