/* SPDX-License-Identifier: Apache-2.0 */
/* Describes the operations of state/transactions/transactions.h. */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqctl/offline/entry-text.h"

#define PRODUCER_TEXT_BYTES 64u

static void read_producer(struct byte_reader *b, char text[static PRODUCER_TEXT_BYTES]) {
        const int64_t id = (int64_t) byte_reader_le64(b);
        const int16_t epoch = (int16_t) byte_reader_le16(b);

        (void) snprintf(text, PRODUCER_TEXT_BYTES, "producer %" PRId64 " epoch %d", id, epoch);
}

static void describe_status(struct byte_reader *b, const char *id, char *line, size_t n_line) {
        char current[PRODUCER_TEXT_BYTES], other[PRODUCER_TEXT_BYTES];
        uint64_t number;
        uint8_t phase;

        read_producer(b, current);
        read_producer(b, other);
        read_producer(b, other);
        (void) byte_reader_u8(b); /* the cause */
        phase = byte_reader_u8(b);
        number = byte_reader_uleb(b);
        (void) snprintf(line,
                        n_line,
                        "transaction %" PRIu64 " of %s: %s, %s, timeout %" PRIu64 " ms",
                        number,
                        id,
                        phase < _TRANSACTION_PHASE_MAX ? transaction_phase_name(phase) : "?",
                        current,
                        byte_reader_uleb(b));
}

static void describe_home(struct byte_reader *b, uint8_t op, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *id = byte_reader_string(b, TRANSACTION_ID_MAX);

        if (op == TRANSACTION_OP_STATUS)
                describe_status(b, id ?: "?", line, n_line);
        else if (op == TRANSACTION_OP_FORGET)
                (void) snprintf(line, n_line, "forget transactional id %s", id ?: "?");
        else {
                const uint64_t n = byte_reader_uleb(b);

                for (uint64_t i = 0; i < n && !b->failed; i++) {
                        (void) byte_reader_uleb(b);
                        (void) byte_reader_uleb(b);
                }
                (void) snprintf(line,
                                n_line,
                                "transaction of %s: add %" PRIu64 " partition(s)",
                                id ?: "?",
                                n);
        }
}

static void describe_boundary(struct byte_reader *b, bool is_open, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *id = NULL;
        char producer[PRODUCER_TEXT_BYTES];
        uint64_t number;

        read_producer(b, producer);
        number = byte_reader_uleb(b);
        if (is_open) {
                id = byte_reader_string(b, TRANSACTION_ID_MAX);
                (void) byte_reader_uleb(b); /* the timeout */
        }
        (void) snprintf(line,
                        n_line,
                        "%s transaction %" PRIu64 "%s%s: %s",
                        is_open             ? "open"
                        : byte_reader_u8(b) ? "commit"
                                            : "abort",
                        number,
                        id ? " of " : "",
                        id ?: "",
                        producer);
}

static void describe_offset(struct entry_text *t, char *line, size_t n_line) {
        struct byte_reader *b = &t->bytes;
        const int64_t producer_id = (int64_t) byte_reader_le64(b);
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        const uint64_t partition_id = byte_reader_uleb(b);
        struct byte_reader position;
        char partition[300];
        size_t n = 0;
        const uint8_t *operations = byte_reader_blob(b, &n);

        byte_reader_init(&position, operations, n);
        mem_free(byte_reader_string(&position, TOPIC_NAME_MAX));
        (void) byte_reader_uleb(&position);
        (void) snprintf(line,
                        n_line,
                        "%s at %s %" PRIu64 " if producer %" PRId64 " commits",
                        group ?: "?",
                        partition_name(partition, sizeof(partition), t->node, partition_id),
                        byte_reader_uleb(&position),
                        producer_id);
}

static void describe_dependency(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t shard = byte_reader_uleb(b), index = byte_reader_uleb(b);

        if (shard == 0)
                (void) snprintf(line, n_line, "transactions depend on no other shard");
        else
                (void) snprintf(line,
                                n_line,
                                "transactions depend on shard %" PRIu64 " up to index %" PRIu64,
                                shard,
                                index);
}

void describe_transaction(struct entry_text *t, char *line, size_t n_line) {
        const uint8_t op = byte_reader_u8(&t->bytes);

        if (op >= TRANSACTION_OP_STATUS && op <= TRANSACTION_OP_FORGET)
                describe_home(&t->bytes, op, line, n_line);
        else if (op == TRANSACTION_OP_OPEN || op == TRANSACTION_OP_END)
                describe_boundary(&t->bytes, op == TRANSACTION_OP_OPEN, line, n_line);
        else if (op == TRANSACTION_OP_OFFSET)
                describe_offset(t, line, n_line);
        else if (op == TRANSACTION_OP_DEPEND)
                describe_dependency(&t->bytes, line, n_line);
        else {
                (void) snprintf(line, n_line, "unknown transaction operation %u", op);
                t->bytes.failed = true;
        }
}
