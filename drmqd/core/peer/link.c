/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection between two nodes: the handshake, what goes out in which order, and what comes in.
 *
 *  I1  A link is freed by link_settle() or peers_free() only, never while a function of it is on
 *      the stack. Once it has ended nothing is read, and the owner is told once that it is down if
 *      it was told that it is up.
 *  I2  Until it stands, no frame longer than PEER_HELLO_FRAME_BYTES_MAX is received, and nothing
 *      but the handshake is taken or sent.
 *  I3  `out` is given to the stream in its order. A frame goes there only while less than
 *      PEER_SOCKET_BYTES wait in it, rows before appends, pings too; answers, of which each was asked
 *      for, are put there at once.
 *  I4  What another node says of itself counts once it has proved it (where there is a secret);
 *      until then, it receives nothing but this node's hello or a rejection.
 */
#include "drmqd/core/peer/link.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/peer/raft-row.h"
#include "log/datadir.h"
#include "log/format.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"

#define CHUNK_BYTES (UINT32_C(64) << 10)
/* One link reads so much before others have their turn. */
#define TURN_BYTES (UINT32_C(256) << 10)
#define IOVECS_MAX 64u
#define ROWS_OF_FRAME 4096u
#define ROWS_AT_ONCE 32u
/* In parts, whatever the log takes can be sent: what could not would stop its shard. */
#define APPEND_BYTES_MAX ENTRY_BYTES_MAX

/* ---- Ends ---- */

void link_end(struct link *l, int error, const char *why) {
        assert(l);
        assert(error < 0);
        assert(why);

        if (l->stage == LINK_ENDED)
                return;

        l->stage = LINK_ENDED;
        l->error = error;
        if (why != l->why)
                (void) snprintf(l->why, sizeof(l->why), "%s", why);
        link_touch(l);
}

static void _printf_(3, 4) link_fail(struct link *l, int error, const char *format, ...) {
        char why[PEER_REFUSAL_MAX];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(why, sizeof(why), format, ap);
        va_end(ap);
        link_end(l, error, why);
}

/* Sets l->why, and logs it. */
static void link_report_rejection(struct link *l, const char *why) {
        (void) snprintf(l->why,
                        sizeof(l->why),
                        "Node %" PRIu64 " at %s was rejected by node %" PRIu64 " at %s: %s",
                        l->theirs.node_id,
                        l->theirs.address,
                        l->mine.node_id,
                        l->mine.address,
                        why);
        peers_on_unproved(l);
}

void link_reject(struct link *l, const char *why) {
        link_report_rejection(l, why);
        link_end(l, -EACCES, l->why);
}

/* The stream has broken. The daemon logs the TLS failures of accepted streams itself. */
static void link_lost(struct link *l, int error, const char *why) {
        if (error != IO_TLS_FAILED || !l->stream->error_text || l->stage == LINK_ENDED) {
                link_end(l, error, why);
                return;
        }
        link_fail(l,
                  error,
                  "TLS with node %" PRIu64 " at %s failed: %s",
                  l->theirs.node_id,
                  l->theirs.address,
                  l->stream->error_text);
        if (l->is_dialed)
                peers_on_unproved(l);
}

void link_touch(struct link *l) {
        if (list_is_empty(&l->dirty))
                list_append(&l->peers->dirty, &l->dirty);
}

uint64_t link_node_id(const struct link *l) {
        return l->theirs.node_id;
}

uint64_t link_incarnation(const struct link *l) {
        return l->theirs.incarnation;
}

bool link_is_of_new_node(const struct link *l) {
        return cluster_id_is_null(l->theirs.cluster_id);
}

bool link_is_limited(const struct link *l) {
        return l->is_limited;
}

struct list *link_requests(struct link *l) {
        return &l->requests;
}

void link_count_request(struct link *l, int difference) {
        assert(difference > 0 || l->n_requests > 0);

        if (difference > 0)
                l->n_requests++;
        else
                l->n_requests--;
        link_touch(l); /* there may be room for more */
}

/* ---- Going out ---- */

int link_push(
        struct link *l, uint16_t type, uint16_t flags, uint64_t correlation, const void *message) {
        struct byte_writer w;
        int r;

        byte_writer_init(&w, PEER_HELLO_FRAME_BYTES_MAX - FRAME_PRELUDE_BYTES);
        r = message_pack(message, &w);
        if (r >= 0)
                r = frame_queue_push(
                        &l->out, type, flags, correlation, w.data, w.size, NULL, 0, NULL, 0);
        byte_writer_done(&w);
        link_touch(l);
        return r;
}

int link_answer(struct link *l,
                uint16_t type,
                uint64_t correlation,
                const void *header,
                size_t header_bytes,
                const void *table,
                size_t table_bytes,
                const struct slice *body,
                size_t n_body) {
        assert(l);

        if (!link_stands(l))
                return 0; /* nobody hears it */

        link_touch(l);
        return frame_queue_push(&l->out,
                                type,
                                FRAME_ANSWER,
                                correlation,
                                header,
                                header_bytes,
                                table,
                                table_bytes,
                                body,
                                n_body);
}

void link_send_away(struct link *l, enum drmq_error code, const char *text) {
        Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;
        Drmq__Proto__Error e = DRMQ__PROTO__ERROR__INIT;

        e.code = code;
        e.retriable = drmq_error_is_retriable(code);
        e.text = (char *) text;
        e.node_id = l->peers->node_id;
        m.error = &e;
        if (link_push(l, FRAME_ERROR, /* flags= */ 0, /* correlation= */ 0, &m) < 0 ||
            io_timer_set(
                    l->peers->io, &l->timer, usec_add(io_now(l->peers->io), LINK_GOODBYE_USEC)) < 0)
                link_end(l, -EPERM, text);
}

void link_send_row(struct link *l, const struct raft_message *m) {
        if (l->n_rows == LINK_ROWS_MAX) {
                /* It takes nothing: what is old is of no use to it. */
                l->n_rows = LINK_ROWS_MAX / 2;
                memmove(l->rows, l->rows + l->n_rows, l->n_rows * sizeof(struct raft_row));
                l->peer->n_dropped += l->n_rows;
        }
        if (!grow(l->rows, l->n_rows_allocated, l->n_rows + 1)) {
                l->peer->n_dropped++;
                return;
        }

        raft_row_encode(m, &l->rows[l->n_rows++]);
        link_touch(l);
}

/* Moves parts off the front of @left into @to, until @n_bytes are @part_bytes at most. Return: how many of
 * the slices are done with; -ENOMEM. */
static ssize_t
push_parts(struct frame_queue *to, struct slice *left, size_t n_bytes, size_t part_bytes) {
        uint8_t whole[sizeof(le32_t)];
        size_t at = 0;

        le32_store(whole, (uint32_t) n_bytes);
        while (n_bytes > part_bytes) {
                size_t room = part_bytes, k = at;
                struct slice cut;
                int r;

                while (left[k].size <= room)
                        room -= left[k++].size;
                cut = left[k];
                left[k].size = room;
                r = frame_queue_push(to,
                                     FRAME_APPEND_PART,
                                     0,
                                     0,
                                     NULL,
                                     0,
                                     whole,
                                     sizeof(whole),
                                     left + at,
                                     k + 1 - at);
                if (r < 0)
                        return r;
                left[k] = (struct slice){ .buf = cut.buf,
                                          .data = cut.data + room,
                                          .size = cut.size - room };
                at = k;
                n_bytes -= part_bytes;
        }
        return (ssize_t) at;
}

int link_send_append(struct link *l,
                     const struct raft_message *m,
                     const struct slice *entries,
                     size_t n) {
        const uint32_t whole_bytes = l->peers->whole_bytes;
        struct frame_queue parts;
        struct slice *left = NULL;
        struct raft_row row;
        size_t n_bytes = 0;
        ssize_t at = 0;
        int r;

        raft_row_encode(m, &row);
        for (size_t i = 0; i < n; i++)
                n_bytes += entries[i].size;
        if (n_bytes > 0)
                l->group = m->group;

        frame_queue_init(&parts);
        if (n_bytes > whole_bytes && n_bytes <= APPEND_BYTES_MAX) {
                left = mem_dup(entries, n * sizeof(*entries));
                at = left ? push_parts(&parts, left, n_bytes, whole_bytes / PEER_PARTS) : -ENOMEM;
                entries = left;
        }
        r = at < 0 ? (int) at
                   : frame_queue_push(&parts,
                                      FRAME_APPEND,
                                      0,
                                      0,
                                      NULL,
                                      0,
                                      &row,
                                      sizeof(row),
                                      n > 0 ? entries + at : NULL,
                                      n - (size_t) at);
        while (r >= 0 && parts.n_bytes > 0)
                frame_queue_move(&l->later, &parts);
        frame_queue_done(&parts);
        mem_free(left);
        link_touch(l);
        return r;
}

static void link_push_ping(struct link *l, bool is_probe) {
        const usec_t now = io_now(l->peers->io);
        const struct peers_events *events = l->peers->events;
        const struct peer *peer = l->peer;
        struct byte_writer w, header;

        if (l->out.n_bytes >= PEER_SOCKET_BYTES)
                return; /* it takes nothing */

        byte_writer_init(&w, 0);
        byte_writer_le64(&w, now);
        byte_writer_le64(&w, peer->ping_usec);
        byte_writer_le64(&w, peer->ping_heard_usec > 0 ? now - peer->ping_heard_usec : 0);
        /* With sparse links the list would grow with the cluster, and gossip takes its place. */
        LIST_FOREACH(&l->peers->peers, other, struct peer, link)
                if (!l->peers->is_sparse && link_stands(other->links[PEER_CONTROL]) &&
                    usec_sub(now, other->links[PEER_CONTROL]->heard_usec) <= PEER_HEARD_USEC)
                        byte_writer_le64(&w, other->node_id);
        byte_writer_init(&header, 0);
        if (events->write_ping)
                events->write_ping(
                        l->peers->userdata, l->theirs.node_id, l->theirs.incarnation, &header);
        /* without memory: the next one */
        if (byte_writer_result(&w) >= 0 && byte_writer_result(&header) >= 0)
                (void) frame_queue_push(&l->out,
                                        FRAME_PEER_PING,
                                        0,
                                        /* correlation= */ is_probe,
                                        header.data,
                                        header.size,
                                        w.data,
                                        w.size,
                                        NULL,
                                        0);
        byte_writer_done(&header);
        byte_writer_done(&w);
        link_touch(l);
}

void link_ping(struct link *l) {
        link_push_ping(l, /* is_probe= */ false);
}

void link_probe(struct link *l) {
        link_push_ping(l, /* is_probe= */ true);
}

/* I3. Return: whether anything was put there. */
static bool link_fill(struct link *l) {
        bool has_moved = false;

        if (!link_stands(l))
                return false;

        for (size_t at = 0; at < l->n_rows;) {
                const size_t n = MIN(l->n_rows - at, (size_t) ROWS_OF_FRAME);

                if (l->out.n_bytes >= PEER_SOCKET_BYTES ||
                    frame_queue_push(&l->out,
                                     FRAME_RAFT,
                                     0,
                                     0,
                                     NULL,
                                     0,
                                     l->rows + at,
                                     n * sizeof(struct raft_row),
                                     NULL,
                                     0) < 0) {
                        /* later; without memory too: something will be sent until then */
                        l->n_rows -= at;
                        memmove(l->rows, l->rows + at, l->n_rows * sizeof(struct raft_row));
                        return has_moved;
                }
                at += n;
                has_moved = true;
        }
        l->n_rows = 0;

        while (l->out.n_bytes < PEER_SOCKET_BYTES && l->later.n_bytes > 0) {
                frame_queue_move(&l->out, &l->later);
                has_moved = true;
        }
        return has_moved;
}

static void link_write(struct link *l) {
        struct iovec iov[IOVECS_MAX];

        while ((link_fill(l) || l->out.n_bytes > 0) && !l->is_blocked) {
                size_t n_iov = frame_queue_iovec(&l->out, iov, IOVECS_MAX);
                ssize_t n = io_stream_writev(l->stream, iov, n_iov);

                if (n == -EAGAIN) {
                        l->is_blocked = true;
                        return;
                }
                if (n <= 0) {
                        link_lost(l, n < 0 ? (int) n : -ECONNRESET, "the connection was lost");
                        return;
                }
                frame_queue_consume(&l->out, (size_t) n);
                if (l->peer)
                        l->peer->traffic[l->lane].sent_bytes += (uint64_t) n;
        }
}

/* ---- Handshake ---- */

/* Whether the two hellos permit a link. If not, l->why has the reason. The feature levels are
 * checked first, because the hello of a node that is too old does not show whether it has a
 * secret. */
static bool link_check_hellos(struct link *l) {
        if (!peer_levels_overlap(&l->mine, &l->theirs, l->why))
                peers_on_other_levels(l);
        else if (l->mine.encrypts && !l->theirs.encrypts)
                link_report_rejection(
                        l,
                        "it has no cluster secret, but this node requires one (cluster.secret_file)");
        else if (!l->mine.encrypts && l->theirs.encrypts)
                link_report_rejection(
                        l, "it has a cluster secret, but this node has none (cluster.secret_file)");
        else
                return true;
        return false;
}

/* Sends PEER_PROOF. It accepts the peer if @code is DRMQ_ERROR_NONE, and otherwise rejects it with
 * @code and @text. */
static int link_send_proof(struct link *l, enum drmq_error code, const char *text) {
        Drmq__Proto__PeerProof m = DRMQ__PROTO__PEER_PROOF__INIT;
        Drmq__Proto__Error e = DRMQ__PROTO__ERROR__INIT;

        if (code != DRMQ_ERROR_NONE) {
                e.code = code;
                e.retriable = drmq_error_is_retriable(code);
                e.text = (char *) text;
                e.node_id = l->peers->node_id;
                m.error = &e;
        }
        return link_push(l, FRAME_PEER_PROOF, l->is_dialed ? 0 : FRAME_ANSWER, 0, &m);
}

static void link_is_known(struct link *l) {
        if (l->is_stranger)
                l->peers->n_strangers--;
        l->is_stranger = false;
}

static int link_stand(struct link *l) {
        io_timer_cancel(l->peers->io, &l->timer);
        l->stage = LINK_STANDS;
        l->in.max_bytes = FRAME_BYTES_MAX; /* I2 */
        l->up_usec = io_now(l->peers->io);
        l->is_limited = l->lane == PEER_ASK || cluster_id_is_null(l->mine.cluster_id) ||
                        cluster_id_is_null(l->theirs.cluster_id);
        link_is_known(l);
        return peers_on_up(l);
}

/* Return: 1; -ENOMEM. */
static int link_refuse(struct link *l, enum drmq_error code, const char *text) {
        const int r = link_send_proof(l, code, text);

        if (r < 0)
                return r;
        peers_on_refusal(l, code, text, /* by_them= */ false);
        link_end(l, -EACCES, text);
        return 1;
}

/* Do we go together? Where not, they are told. Return: 0; 1 we do not, @l has ended, or it is held. */
static int link_judge(struct link *l) {
        struct peer_knowledge known;
        char text[PEER_REFUSAL_MAX];
        enum drmq_error code;

        peers_know(l->peers, &l->theirs, &known);
        code = peer_judge(&l->mine, &l->theirs, &known, text);
        if (code == DRMQ_ERROR_NONE && l->peer && l->peer->node_id != 0 &&
            l->peer->node_id != l->theirs.node_id) {
                code = DRMQ_ERROR_NOT_PERMITTED;
                (void) snprintf(text,
                                sizeof(text),
                                "Node %" PRIu64 " was expected at %s, but node %" PRIu64
                                " is running there",
                                l->peer->node_id,
                                l->peer->address_text,
                                l->theirs.node_id);
        }
        if (code != DRMQ_ERROR_NONE)
                return link_refuse(l, code, text);
        return l->stage != LINK_HELD && clone_hold(l);
}

int link_send_verdict(struct link *l) {
        const int r = link_judge(l);

        if (r != 0)
                return MIN(r, 0);
        l->stage = LINK_PROVING;
        return link_send_proof(l, DRMQ_ERROR_NONE, NULL) ?: l->is_dialed ? 0 : link_stand(l);
}

void link_release(struct link *l, enum drmq_error code, const char *text) {
        int r = io_timer_set(
                l->peers->io, &l->timer, usec_add(io_now(l->peers->io), LINK_HANDSHAKE_USEC));

        if (r >= 0)
                r = code == DRMQ_ERROR_NONE ? link_send_verdict(l) : link_refuse(l, code, text);
        if (r < 0)
                link_end(l, r, "out of memory for its connection");
}

static int link_take_hello(struct link *l, struct slice header) {
        const int r = peer_hello_unpack(header, &l->theirs);

        l->hello_usec = io_now(l->peers->io);
        return r < 0 || !l->theirs.encrypts
                       ? r
                       : peer_hello_digest(header.data, header.size, l->their_digest);
}

/* They refuse us. */
static void link_take_refusal(struct link *l, const Drmq__Proto__Error *e) {
        const char *text = e->text[0] != '\0' ? e->text : drmq_error_text(e->code);
        char why[PEER_REFUSAL_MAX];

        (void) snprintf(why, sizeof(why), "%s", text);
        peers_on_refusal(l, (enum drmq_error) e->code, why, /* by_them= */ true);
        link_end(l, -EACCES, why);
}

/* We dialed, and this answers our hello. */
static int link_take_hello_answer(struct link *l, const struct frame *f) {
        int r;

        if (f->type == FRAME_ERROR) {
                Drmq__Proto__ErrorResponse *m = NULL;

                r = message_unpack(
                        &drmq__proto__error_response__descriptor, f->header, (void **) &m);
                if (r < 0)
                        return r;
                link_fail(l,
                          -EACCES,
                          "%s",
                          m->error ? m->error->text
                                   : "it does not accept connections from other nodes");
                (void) snprintf(l->theirs.address,
                                sizeof(l->theirs.address),
                                "%s",
                                l->peer->address_text ?: "");
                peers_on_unproved(l);
                message_free(m);
                return 0;
        }
        if (f->type != FRAME_PEER_HELLO)
                return -EPROTO;

        r = link_take_hello(l, f->header);
        if (r < 0)
                return r;
        if (l->theirs.lane != l->lane)
                return -EPROTO;
        if (!link_check_hellos(l))
                link_end(l, -EACCES, l->why);
        else if (l->mine.encrypts)
                l->stage = LINK_ENCRYPTING;
        else
                return link_send_verdict(l);
        return 0;
}

/* Handles the peer's PEER_PROOF, which accepts or rejects this node. If this node has dialed, an
 * acceptance completes the handshake. */
static int link_take_proof(struct link *l, const struct frame *f) {
        Drmq__Proto__PeerProof *m = NULL;
        int r;

        if (f->type != FRAME_PEER_PROOF)
                return -EPROTO;
        r = message_unpack(&drmq__proto__peer_proof__descriptor, f->header, (void **) &m);
        if (r < 0)
                return r;

        if (m->error && m->error->code != DRMQ_ERROR_NONE)
                link_take_refusal(l, m->error);
        else
                r = l->is_dialed ? link_stand(l) : link_send_verdict(l);
        message_free(m);
        return MIN(r, 0);
}

/* ---- Coming in ---- */

/* Whether a row is what it says: from them, for us. */
static bool link_row_is_theirs(const struct link *l, const struct raft_message *m) {
        return m->from == l->theirs.node_id && m->from_incarnation == l->theirs.incarnation &&
               m->to == l->peers->node_id && m->to_incarnation == l->peers->incarnation;
}

static int link_take_rows(struct link *l, const struct frame *f) {
        const struct raft_row *rows = (const struct raft_row *) f->table.data;
        const size_t n = f->table.size / sizeof(struct raft_row);
        struct raft_message messages[ROWS_AT_ONCE];
        size_t n_messages = 0;

        if (f->table.size % sizeof(struct raft_row) != 0 || f->body.size > 0)
                return -EPROTO;

        for (size_t i = 0; i < n; i++) {
                struct raft_message *m = messages + n_messages;
                int r;

                r = raft_row_decode(rows + i, m);
                if (r < 0)
                        return r;
                if (m->kind == RAFT_APPEND)
                        return -EPROTO;
                n_messages += link_row_is_theirs(l, m);
                if (n_messages < ROWS_AT_ONCE && i + 1 < n)
                        continue;

                if (n_messages > 0)
                        l->peers->events->on_rows(l->peers->userdata, messages, n_messages);
                n_messages = 0;
                if (!link_stands(l))
                        return 0;
        }
        return 0;
}

/* Puts what @f has behind the parts that are there. Return: what is missing then; -EPROTO that is less than
 * nothing. */
static ssize_t link_add_part(struct link *l, const struct frame *f) {
        if (f->body.size > l->parts->capacity - l->n_parts_bytes)
                return -EPROTO;

        if (f->body.size > 0)
                memcpy(l->parts->data + l->n_parts_bytes, f->body.data, f->body.size);
        l->n_parts_bytes += f->body.size;
        return (ssize_t) (l->parts->capacity - l->n_parts_bytes);
}

static int link_take_part(struct link *l, const struct frame *f) {
        uint32_t whole;

        if (f->table.size != sizeof(le32_t))
                return -EPROTO;
        whole = le32_load(f->table.data);
        if (whole > APPEND_BYTES_MAX || (l->parts && l->parts->capacity != whole))
                return -EPROTO;
        if (!l->parts) {
                l->parts = buf_new(whole);
                l->n_parts_bytes = 0;
        }
        if (!l->parts)
                return -ENOMEM;
        return (int) MIN(link_add_part(l, f), (ssize_t) 0);
}

/* The last one of them comes with the row. */
static int link_take_last_part(struct link *l, struct frame *f) {
        if (link_add_part(l, f) != 0)
                return -EPROTO;

        slice_done(&f->body);
        f->body = slice_of(l->parts, l->parts->data, l->parts->capacity);
        l->parts = buf_unref(l->parts);
        return 0;
}

static int link_take_append(struct link *l, struct frame *f) {
        struct raft_message m;
        int r;

        if (f->table.size != sizeof(struct raft_row))
                return -EPROTO;
        r = raft_row_decode((const struct raft_row *) f->table.data, &m);
        if (r < 0)
                return r;
        if (m.kind != RAFT_APPEND || (l->parts && link_take_last_part(l, f) < 0))
                return -EPROTO;
        if (!link_row_is_theirs(l, &m))
                return 0;

        frame_compact(f); /* entries stay in memory for a while */
        l->peers->events->on_append(l->peers->userdata, &m, f->body);
        return 0;
}

/* Unasked: we are sent away. */
static int link_take_error(struct link *l, const struct frame *f) {
        Drmq__Proto__ErrorResponse *m = NULL;
        int r;

        r = message_unpack(&drmq__proto__error_response__descriptor, f->header, (void **) &m);
        if (r < 0)
                return r;
        if (m->error)
                link_take_refusal(l, m->error);
        message_free(m);
        return 0;
}

static int link_take_control(struct link *l, struct frame *f) {
        const struct peers_events *events = l->peers->events;

        if (f->flags & FRAME_ANSWER)
                return -EPROTO;

        switch (f->type) {
        case FRAME_RAFT:
                return link_take_rows(l, f);
        case FRAME_APPEND_PART:
                return link_take_part(l, f);
        case FRAME_APPEND:
                return link_take_append(l, f);
        case FRAME_PEER_PING:
                if (f->table.size < sizeof(struct peer_ping) ||
                    (f->table.size - sizeof(struct peer_ping)) % sizeof(le64_t) != 0)
                        return -EPROTO;
                peers_on_ping(l, f);
                if (f->correlation != 0)
                        link_ping(l); /* link_probe() */
                return events->on_ping ? events->on_ping(l->peers->userdata,
                                                         l->theirs.node_id,
                                                         l->theirs.incarnation,
                                                         f->header)
                                       : 0;
        case FRAME_ERROR:
                return link_take_error(l, f);
        default:
                return -EPROTO;
        }
}

/* A request that is to have its turn later. */
struct waiting {
        struct list link;
        struct frame frame;
        size_t n_bytes;
};

static void waiting_free(struct link *l, struct waiting *w) {
        l->waiting_bytes -= w->n_bytes;
        list_remove(&w->link);
        frame_done(&w->frame);
        mem_free(w);
}

/* Whether it is the turn of one more request. */
static bool link_may_serve(const struct link *l) {
        return link_stands(l) && l->n_requests < LINK_REQUESTS_MAX &&
               l->out.n_bytes < LINK_OUT_BYTES;
}

static int link_put_off(struct link *l, struct frame *f) {
        struct waiting *w = new0(struct waiting, 1);

        if (!w)
                return -ENOMEM;
        frame_compact(f);
        w->n_bytes = sizeof(*w) + f->header.size + f->table.size + f->body.size;
        w->frame = *f;
        *f = (struct frame){};
        l->waiting_bytes += w->n_bytes;
        list_append(&l->waiting, &w->link);
        return 0;
}

static void link_serve_waiting(struct link *l) {
        while (!list_is_empty(&l->waiting) && link_may_serve(l)) {
                struct waiting *w = list_first(&l->waiting, struct waiting, link);

                l->peers->events->on_request(l->peers->userdata, l, &w->frame);
                waiting_free(l, w);
        }
}

static int link_take_bulk(struct link *l, struct frame *f) {
        if (f->flags & FRAME_ANSWER)
                peers_on_answer(l, f);
        else if (f->type == FRAME_ERROR)
                return link_take_error(l, f);
        else if (l->is_limited && f->type != FRAME_BIRTH && f->type != FRAME_JOIN)
                return -EPROTO;
        else if (f->type == FRAME_PEER_PING && l->peers->events->on_ping)
                return l->peers->events->on_ping(
                        l->peers->userdata, l->theirs.node_id, l->theirs.incarnation, f->header);
        else if (!list_is_empty(&l->waiting) || !link_may_serve(l))
                return link_put_off(l, f);
        else
                l->peers->events->on_request(l->peers->userdata, l, f);
        return 0;
}

/* Return: 1 something was taken; 0 nothing whole is there; negative: the link ends. */
static int link_next(struct link *l) {
        uint8_t greeting[GREETING_BYTES];
        struct frame f = {};
        int r;

        if (l->is_dialed && !l->is_greeted) {
                r = frame_reader_take(&l->in, greeting, sizeof(greeting));
                if (r <= 0)
                        return r;
                r = greeting_check(greeting);
                if (r < 0)
                        return r;
                l->is_greeted = true;
                return 1;
        }

        if (l->stage == LINK_ENCRYPTING)
                return link_encrypt(l);

        r = frame_reader_next(&l->in, &f);
        if (r <= 0)
                return r;

        if (l->stage == LINK_STANDS && f.type == FRAME_PEER_PROOF && l->mine.encrypts)
                r = link_take_new_proofs(l, &f);
        else if (l->stage == LINK_STANDS)
                r = l->lane == PEER_CONTROL ? link_take_control(l, &f) : link_take_bulk(l, &f);
        else if (l->stage == LINK_HELD || l->stage == LINK_REJECTED ||
                 l->is_dialed != ((f.flags & FRAME_ANSWER) != 0))
                r = -EPROTO;
        else if (l->stage == LINK_CONFIRMING)
                r = link_take_bound_proof(l, &f);
        else
                r = l->stage == LINK_PROVING ? link_take_proof(l, &f)
                                             : link_take_hello_answer(l, &f);
        frame_done(&f);
        return r < 0 ? r : 1;
}

static bool link_may_take(const struct link *l) {
        return l->stage != LINK_ENDED && l->waiting_bytes < LINK_WAITING_BYTES;
}

static void link_take(struct link *l) {
        link_serve_waiting(l);
        while (link_may_take(l)) {
                int r = link_next(l);

                if (r == -ENOMEM)
                        link_fail(l, r, "out of memory for the data it sent");
                else if (r < 0)
                        link_fail(l, r, "it violated the protocol");
                if (r <= 0)
                        return;
        }
}

static void link_read(struct link *l) {
        size_t n_read = 0;

        while (link_may_take(l) && n_read < TURN_BYTES) {
                uint8_t *p;
                size_t n_space;
                ssize_t n;

                if (frame_reader_space(&l->in, &p, &n_space) < 0) {
                        link_fail(l, -ENOMEM, "out of memory for the data it sent");
                        return;
                }
                n = io_stream_read(l->stream, p, n_space);
                if (n == -EAGAIN)
                        return;
                if (n <= 0) {
                        if (n == 0)
                                link_fail(l, -ECONNRESET, "it closed the connection");
                        else
                                link_lost(l,
                                          (int) n,
                                          n == -ENXIO ? "unknown host name"
                                                      : strerrordesc_np((int) -n));
                        return;
                }

                l->heard_usec = io_now(l->peers->io);
                if (l->peer) {
                        l->peer->traffic[l->lane].received_bytes += (uint64_t) n;
                        l->peer->heard_usec = l->heard_usec;
                }
                frame_reader_commit(&l->in, (size_t) n);
                n_read += (size_t) n;
                link_take(l);
                if ((size_t) n < n_space)
                        return;
        }
}

static void link_on_stream(struct io_stream *s, unsigned events, void *userdata) {
        struct link *l = userdata;
        struct peers *p = l->peers;

        assert(s == l->stream);

        if (events & IO_STREAM_WRITABLE)
                l->is_blocked = false;
        if (l->stage == LINK_CONNECTING) {
                /* It stands, or has failed: reading tells. */
                l->stage = LINK_GREETING;
                if (io_timer_set(p->io, &l->timer, usec_add(io_now(p->io), LINK_HANDSHAKE_USEC)) <
                    0)
                        link_fail(l, -ENOMEM, "out of memory for a timer");
        }
        if (events & IO_STREAM_READABLE)
                link_read(l);
        link_touch(l);
        p->events->on_event_done(p->userdata);
}

static void link_on_timer(struct io_timer *t, void *userdata) {
        struct link *l = userdata;
        struct peers *p = l->peers;

        (void) t;
        if (l->stage == LINK_HELD)
                clone_on_timeout(l);
        else
                link_fail(l,
                          -ETIMEDOUT,
                          l->stage == LINK_CONNECTING ? "it cannot be reached"
                          : l->stage == LINK_STANDS   ? "its connection was rejected"
                                                      : "it does not respond");
        p->events->on_event_done(p->userdata);
}

void link_settle(struct link *l) {
        unsigned wanted = IO_STREAM_READABLE;

        link_take(l); /* a limit may have been what stopped these */
        link_write(l);
        if (l->stage == LINK_ENCRYPTING && !l->has_started_tls)
                link_take(l); /* TLS starts as soon as our hello has left */
        if (l->stage == LINK_ENDED) {
                peers_on_down(l);
                link_free(l); /* I1 */
                return;
        }

        if (!list_is_empty(&l->waiting) && link_may_serve(l))
                link_touch(l);
        frame_reader_trim(&l->in);
        if (l->is_full && l->out.n_bytes + l->later.n_bytes < PEER_APPEND_BYTES / 2) {
                l->is_full = false;
                l->peers->events->on_room(
                        l->peers->userdata, l->theirs.node_id, l->theirs.incarnation, l->group);
        }
        if (!link_may_take(l))
                wanted = 0;
        if (l->is_blocked || l->stage == LINK_CONNECTING)
                wanted |= IO_STREAM_WRITABLE;
        if (wanted != l->wanted) {
                l->wanted = wanted;
                io_stream_want(l->stream, wanted);
        }
}

/* ---- Life ---- */

static struct link *link_new(struct peers *p, enum peer_lane lane, bool is_dialed) {
        struct link *l;

        l = new0(struct link, 1);
        if (!l)
                return NULL;

        l->peers = p;
        l->lane = lane;
        l->is_dialed = is_dialed;
        l->created_usec = io_now(p->io);
        l->timer = (struct io_timer){ .on_timer = link_on_timer, .userdata = l };
        list_init(&l->dirty);
        list_init(&l->calls);
        list_init(&l->requests);
        list_init(&l->waiting);
        frame_reader_init(&l->in, PEER_HELLO_FRAME_BYTES_MAX, CHUNK_BYTES);
        frame_queue_init(&l->out);
        frame_queue_init(&l->later);

        l->mine.node_id = p->node_id;
        l->mine.incarnation = p->incarnation;
        l->mine.lane = lane;
        l->mine.uptime_usec = usec_sub(l->created_usec, p->started_usec);
        l->mine.feature_level_min = p->feature_level_min;
        l->mine.feature_level_max = p->feature_level_max;
        memcpy(l->mine.cluster_id, p->cluster_id, sizeof(l->mine.cluster_id));
        memcpy(l->mine.address, p->address, sizeof(p->address));
        memcpy(l->mine.listen_ip, p->listen_ip, sizeof(p->listen_ip));
        memcpy(l->mine.version, p->version, sizeof(p->version));
        l->mine.labels = p->labels;
        l->mine.encrypts = p->secret != NULL;
        io_random(p->io, l->mine.nonce, sizeof(l->mine.nonce));
        if (p->run_id == 0)
                p->run_id = le64_load(l->mine.nonce) ?: 1;
        l->mine.run_id = p->run_id;
        return l;
}

static void link_list(struct link *l, struct io_stream *stream) {
        l->stream = stream;
        stream->handler = link_on_stream;
        stream->userdata = l;
        io_stream_hurry(stream);
        list_append(&l->peers->links, &l->link);
        link_touch(l);
}

static int link_push_hello(struct link *l, uint16_t flags, uint64_t correlation) {
        struct byte_writer w;
        int r;

        byte_writer_init(&w, PEER_HELLO_FRAME_BYTES_MAX - FRAME_PRELUDE_BYTES);
        r = peer_hello_pack(&l->mine, &w);
        if (r >= 0 && l->mine.encrypts)
                r = peer_hello_digest(w.data, w.size, l->my_digest);
        if (r >= 0)
                r = frame_queue_push(&l->out,
                                     FRAME_PEER_HELLO,
                                     flags,
                                     correlation,
                                     w.data,
                                     w.size,
                                     NULL,
                                     0,
                                     NULL,
                                     0);
        byte_writer_done(&w);
        return r;
}

/* Responds to the hello of a peer that has dialed, with this node's hello or with the reason for a
 * rejection. */
static int link_answer_hello(struct link *l, uint64_t correlation) {
        Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;
        Drmq__Proto__Error e = DRMQ__PROTO__ERROR__INIT;

        l->lane = l->mine.lane = l->theirs.lane;
        if (link_check_hellos(l)) {
                l->stage = l->mine.encrypts ? LINK_ENCRYPTING : LINK_PROVING;
                return link_push_hello(l, FRAME_ANSWER, correlation);
        }
        l->stage = LINK_REJECTED;
        e.code = DRMQ_ERROR_NOT_PERMITTED;
        e.text = l->why;
        e.node_id = l->peers->node_id;
        m.error = &e;
        return link_push(l, FRAME_ERROR, FRAME_ANSWER, correlation, &m);
}

static struct link *link_discard(struct link *l) {
        list_remove(&l->dirty);
        io_timer_cancel(l->peers->io, &l->timer);
        frame_reader_done(&l->in);
        frame_queue_done(&l->out);
        frame_queue_done(&l->later);
        LIST_FOREACH(&l->waiting, w, struct waiting, link)
                waiting_free(l, w);
        buf_unref(l->parts);
        mem_free(l->rows);
        return mem_free(l);
}

int link_dial(struct peers *p, struct peer *peer, enum peer_lane lane, struct link **ret) {
        struct address address = peer->address;
        uint8_t greeting[GREETING_BYTES];
        struct io_stream *stream;
        struct link *l;
        int r;

        l = link_new(p, lane, /* is_dialed= */ true);
        if (!l)
                return -ENOMEM;

        l->peer = peer;
        l->stage = LINK_CONNECTING;
        address.via = endpoints_choose(peer->dials + lane);
        l->is_hinted = address.via != NULL;
        frame_reader_expect(&l->in, GREETING_BYTES);
        greeting_encode_client(greeting);
        r = frame_queue_bytes(&l->out, greeting, sizeof(greeting));
        if (r >= 0)
                r = link_push_hello(l, /* flags= */ 0, /* correlation= */ 0);
        if (r >= 0)
                r = io_timer_set(p->io, &l->timer, usec_add(io_now(p->io), LINK_CONNECT_USEC));
        if (r >= 0)
                r = io_connect(p->io, &address, link_on_stream, l, &stream);
        if (r < 0) {
                link_discard(l);
                return r;
        }

        link_list(l, stream);
        *ret = l;
        return 0;
}

int link_accept(struct peers *p,
                struct io_stream *stream,
                struct frame_reader *in,
                struct frame_queue *out,
                const struct frame *hello) {
        struct link *l;
        int r;

        l = link_new(p, PEER_CONTROL, /* is_dialed= */ false);
        if (!l)
                return -ENOMEM;

        r = link_take_hello(l, hello->header);
        if (r >= 0)
                r = io_timer_set(p->io, &l->timer, usec_add(io_now(p->io), LINK_HANDSHAKE_USEC));
        if (r >= 0) {
                while (out->n_bytes > 0)
                        frame_queue_move(&l->out, out);
                r = link_answer_hello(l, hello->correlation);
        }
        if (r < 0) {
                link_discard(l);
                return r;
        }

        frame_reader_done(&l->in);
        l->in = *in;
        l->in.max_bytes = PEER_HELLO_FRAME_BYTES_MAX; /* I2 */
        *in = (struct frame_reader){ .max_bytes = FRAME_PRELUDE_BYTES, .chunk_bytes = CHUNK_BYTES };
        l->is_stranger = true;
        p->n_strangers++;
        link_list(l, stream);
        return 0;
}

struct link *link_free(struct link *l) {
        struct peers *p;

        if (!l)
                return NULL;

        p = l->peers;
        link_is_known(l);
        assert(list_is_empty(&l->calls));
        if (p->events
                    ->on_requests_gone) /* also without requests, because guests end with the link */
                p->events->on_requests_gone(p->userdata, &l->requests);
        assert(list_is_empty(&l->requests));
        list_remove(&l->link);
        io_stream_close(l->stream);
        return link_discard(l);
}

const struct node_labels *link_labels(const struct link *l) {
        return &l->theirs.labels;
}
