/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Requests that may be made twice.
 *
 *  I1  Under way (roster set): watches the roster, and its request is under way, or there is no
 *      session for it, or it waits until retry_usec.
 *  I2  on_done() is called last, when nothing of the call is under way.
 */

#include "client/call.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/feature-level.h"

/* Who has no session looks again this often, though he is told. */
#define LOOK_USEC USEC_PER_SEC

/* Every response begins with these fields, as test-request-table.c checks. */
struct answer {
        ProtobufCMessage base;
        Drmq__Proto__Error *error;
};

static int unpack_as(const struct frame *f,
                     enum frame_type type,
                     const ProtobufCMessageDescriptor *descriptor,
                     ProtobufCMessage **ret,
                     uint32_t *ret_code,
                     char text[static CALL_TEXT_MAX]) {
        _cleanup_(message_freep) void *m = NULL;
        bool is_error = f->type == FRAME_ERROR;
        const Drmq__Proto__Error *e;
        int r;

        if (!is_error && f->type != type)
                return -EPROTO;

        r = message_unpack(
                is_error ? &drmq__proto__error_response__descriptor : descriptor, f->header, &m);
        if (r < 0)
                return r == -EBADMSG ? -EPROTO : r;

        e = ((struct answer *) m)->error;
        if (is_error && (!e || e->code == DRMQ_ERROR_NONE))
                return -EPROTO;

        *ret_code = e ? e->code : DRMQ_ERROR_NONE;
        if (*ret_code != DRMQ_ERROR_NONE)
                (void) snprintf(text,
                                CALL_TEXT_MAX,
                                "%s",
                                e->text && e->text[0] ? e->text : drmq_error_text(e->code));
        *ret = is_error ? NULL : TAKE_PTR(m);
        return 0;
}

int answer_unpack(const struct frame *f,
                  enum frame_type type,
                  ProtobufCMessage **ret,
                  uint32_t *ret_code,
                  char text[static CALL_TEXT_MAX]) {
        return unpack_as(f, type, response_descriptor(type), ret, ret_code, text);
}

/* Answers about several things have an error for each: the first that is about who leads; NULL:
 * none is. */
#define ROW_ERROR(type, m, rows)                                                                   \
        for (size_t i = 0; i < ((const type *) m)->n_##rows; i++) {                                \
                const Drmq__Proto__Error *e = ((const type *) m)->rows[i]->error;                  \
                                                                                                   \
                if (e && roster_error_is_leadership(e->code))                                      \
                        return e;                                                                  \
        }                                                                                          \
        return NULL

static const Drmq__Proto__Error *answer_row_error(enum frame_type type, const void *m) {
        switch (type) {
        case FRAME_GROUP_JOIN:
                ROW_ERROR(Drmq__Proto__GroupJoinResponse, m, partition);
        case FRAME_OFFSETS:
                ROW_ERROR(Drmq__Proto__OffsetsResponse, m, answer);
        case FRAME_PARTITION:
                ROW_ERROR(Drmq__Proto__PartitionResponse, m, partition);
        case FRAME_POSITION_COMMIT:
                ROW_ERROR(Drmq__Proto__PositionCommitResponse, m, position);
        case FRAME_POSITION_FETCH:
                ROW_ERROR(Drmq__Proto__PositionFetchResponse, m, position);
        case FRAME_TOPIC_CREATE:
                ROW_ERROR(Drmq__Proto__TopicCreateResponse, m, topic);
        case FRAME_TOPIC_DELETE:
                ROW_ERROR(Drmq__Proto__TopicDeleteResponse, m, topic);
        default:
                return NULL;
        }
}

void answer_on_refused(const struct frame *f,
                       struct roster *c,
                       uint64_t shard,
                       const struct session *s) {
        _cleanup_(message_freep) void *m = NULL;

        if (message_unpack(response_descriptor(f->type), f->header, &m) < 0)
                m = NULL; /* without memory: without its hint */
        roster_on_refused(c, shard, s, m ? ((struct answer *) m)->error : NULL);
}

/* Returns NULL for any other frame. The caller frees *@ret_message, which holds the result. */
static const Drmq__Proto__Error *unpack_error_frame(const struct frame *f, void **ret_message) {
        if (f->type != FRAME_ERROR ||
            message_unpack(&drmq__proto__error_response__descriptor, f->header, ret_message) < 0)
                return NULL;
        return ((struct answer *) *ret_message)->error;
}

static Drmq__Proto__Leaders leaders_of(const Drmq__Proto__Error *e) {
        if (!e)
                return DRMQ__PROTO__LEADERS__LEADERS_UNSTATED;
        return e->code == DRMQ_ERROR_NOT_LEADER && e->shard == 0 && e->leader_node_id == 0
                       ? DRMQ__PROTO__LEADERS__LEADERS_LACK_METADATA
                       : e->leaders;
}

static void call_end(struct call *c, int r, const char *text, const ProtobufCMessage *answer) {
        call_cancel(c);
        c->on_done(c, r, text, answer, c->userdata); /* I2 */
}

static struct io *call_io(const struct call *c) {
        return roster_io(c->roster);
}

static int call_set_timer(struct call *c) {
        usec_t next = c->deadline_usec;

        if (c->retry_usec > 0)
                next = MIN(next, c->retry_usec);
        if (c->look_usec > 0)
                next = MIN(next, c->look_usec);
        if (c->doubt_usec > 0)
                next = MIN(next, c->doubt_usec);
        if (next == USEC_INFINITY) {
                io_timer_cancel(call_io(c), &c->timer);
                return 0;
        }
        return io_timer_set(call_io(c), &c->timer, next);
}

static void call_retry_later(struct call *c, int error) {
        struct io *io = call_io(c);

        c->error = error;
        c->retry_usec = usec_add(
                io_now(io), c->backoff_usec / 2 + io_random_u64(io) % (c->backoff_usec / 2 + 1));
        c->backoff_usec = MIN(c->backoff_usec * 2, SESSION_BACKOFF_MAX_USEC);
        if (call_set_timer(c) < 0)
                call_end(c, -ENOMEM, "out of memory", /* answer= */ NULL);
}

static int call_ask_level(struct call *c, struct session *s) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r;

        q.current = c->level_check == CALL_LEVEL_CONFIRM;
        byte_writer_init(&w, 0);
        r = message_pack(&q, &w);
        return r < 0 ? r
                     : session_send(
                               s, &c->request, FRAME_METADATA, 0, w.data, w.size, NULL, 0, NULL, 0);
}

/* There is a session for it. Return: 0; what session_send() says. */
static int call_send_to(struct call *c, struct session *s) {
        int r;

        c->look_usec = 0;
        c->session = s;
        c->asks_level = c->level_check != CALL_LEVEL_SKIP &&
                        roster_feature_level(c->roster) < FEATURE_LEVEL_FLOOR;
        if (c->asks_level)
                r = call_ask_level(c, s);
        else
                r = session_send(s,
                                 &c->request,
                                 c->type,
                                 /* flags= */ 0,
                                 c->header,
                                 c->header_bytes,
                                 c->sent_table.data,
                                 c->sent_table.size,
                                 &c->sent_body,
                                 c->sent_body.size > 0);
        if (r < 0 || c->target == ROSTER_HERE || !roster_has_others(c->roster))
                return r;

        c->asked_usec = 0;
        c->doubt_usec = usec_add(io_now(call_io(c)), c->patience_usec + ROSTER_SILENCE_USEC);
        (void) call_set_timer(c); /* without memory the connection's own patience serves */
        return 0;
}

static void call_send(struct call *c);

static void
on_located(_unused_ struct session_request *q, int r, const struct frame *f, void *userdata) {
        _cleanup_(message_freep) Drmq__Proto__LocateResponse *m = NULL;
        char text[CALL_TEXT_MAX];
        struct call *c = userdata;
        uint32_t code;

        /* After an error, the call keeps waiting for its shard. */
        if (r < 0 || answer_unpack(f, FRAME_LOCATE, (ProtobufCMessage **) &m, &code, text) < 0 ||
            code != DRMQ_ERROR_NONE || m->shard <= c->target || m->shard >= ROSTER_SHARDS_MAX)
                return;
        c->target = m->shard;
        c->in_doubt = c->in_doubt || session_request_is_pending(&c->request);
        session_cancel(&c->request);
        call_send(c);
}

/* The target has no leader that responds, so nothing relays the request. Asks whether its partitions have moved. */
static void call_locate(struct call *c) {
        Drmq__Proto__LocateRequest q = DRMQ__PROTO__LOCATE_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const usec_t now = io_now(call_io(c));
        struct session *s;

        if (now < c->locate_usec || !roster_shard_was_split(c->roster, c->target))
                return;
        s = roster_session(c->roster, ROSTER_SHARD_METADATA);
        if (!s)
                return;

        c->locate_usec = usec_add(now, LOOK_USEC);
        q.type = c->type;
        q.header = (ProtobufCBinaryData){ .data = c->header, .len = c->header_bytes };
        if (c->sent_table.size >= sizeof(uint64_t))
                q.partition_id = le64_load(c->sent_table.data);
        session_cancel(&c->locate);
        if (message_pack(&q, &w) >= 0) /* after a failure, the next look tries again */
                (void) session_send(
                        s, &c->locate, FRAME_LOCATE, 0, w.data, w.size, NULL, 0, NULL, 0);
}

/* No answer yet. All nodes are asked who leads; who has not said a word to that by the next time, and does
 * not lead any more, may never answer. Who is there answers himself, whatever became of it. What anybody may answer
 * goes to who leads shard 0 then. */
static void call_doubt(struct call *c) {
        const uint64_t target = c->is_for_any ? ROSTER_SHARD_METADATA : c->target;
        usec_t now = io_now(call_io(c)), asked_usec = c->asked_usec;
        struct session *s;

        c->doubt_usec =
                usec_add(now, asked_usec > 0 ? 2 * ROSTER_SILENCE_USEC : ROSTER_SILENCE_USEC);
        c->asked_usec = now;
        if (asked_usec > 0 && session_heard_usec(c->session) < asked_usec) {
                s = roster_session(c->roster, target);
                if (s && s != c->session &&
                    roster_session_node(c->roster, s) !=
                            roster_session_node(c->roster, c->session)) {
                        c->target = target;
                        c->in_doubt = c->in_doubt || !c->asks_level;
                        roster_on_abandoned(c->roster, c->session);
                        session_cancel(&c->request);
                        return;
                }
                call_locate(c);
        }
        roster_on_silence(c->roster, target);
}

static void call_send(struct call *c) {
        struct session *s;
        int r;

        if (session_request_is_pending(&c->request) || c->retry_usec > 0)
                return; /* I1 */

        s = roster_session(c->roster, c->target);
        if (!s) {
                call_locate(c);
                c->look_usec = usec_add(io_now(call_io(c)), LOOK_USEC);
                if (call_set_timer(c) < 0)
                        call_end(c, -ENOMEM, "out of memory", /* answer= */ NULL);
                return;
        }
        r = call_send_to(c, s);
        if (r == -ENOMEM) {
                (void) snprintf(c->text, sizeof(c->text), "out of memory");
                call_retry_later(c, r);
        } else if (r < 0)
                call_end(c, r, "the request is larger than the limit", /* answer= */ NULL);
}

/* An operator needs these most while a node cannot serve anything else. They change nothing. */
static bool asks_for_status(enum frame_type type) {
        return type == FRAME_STATUS || type == FRAME_NODES || type == FRAME_SHARDS ||
               type == FRAME_METRICS || type == FRAME_ISSUER;
}

/* Handles the response to call_ask_level(). Returns false if it is an error that the caller should
 * treat as the result of the call itself. */
static bool call_take_level(struct call *c, const Drmq__Proto__MetadataResponse *m, uint32_t code) {
        if (code != DRMQ_ERROR_NONE) {
                /* If the client is not admitted, send the real request anyway. It is denied too,
                 * and that error names the request. */
                if (code != DRMQ_ERROR_NOT_PERMITTED && !asks_for_status(c->type))
                        return false;
                c->level_check = CALL_LEVEL_SKIP;
        } else if (m->feature_level >= FEATURE_LEVEL_FLOOR)
                roster_note_feature_level(c->roster, m->feature_level);
        else if (m->is_current) {
                call_end(c, -EOPNOTSUPP, CALL_TOO_OLD_TEXT, /* answer= */ NULL);
                return true;
        } else if (c->level_check == CALL_LEVEL_ASK)
                c->level_check = CALL_LEVEL_CONFIRM;
        else if (asks_for_status(c->type))
                c->level_check = CALL_LEVEL_SKIP;
        else {
                (void) snprintf(
                        c->text,
                        sizeof(c->text),
                        "the node cannot learn the cluster's feature level, because shard 0 has no reachable leader");
                call_retry_later(c, -EAGAIN);
                return true;
        }
        call_send(c);
        return true;
}

static void
on_request_done(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        _cleanup_(message_freep) void *m = NULL, *failure = NULL;
        const Drmq__Proto__Error *row, *error;
        char text[CALL_TEXT_MAX];
        struct call *c = userdata;
        uint32_t code = 0;

        (void) q;
        if (r < 0) {
                c->in_doubt = c->in_doubt || !c->asks_level;
                call_send(c);
                return;
        }

        r = c->asks_level
                    ? answer_unpack(answer, FRAME_METADATA, (ProtobufCMessage **) &m, &code, text)
                    : unpack_as(answer,
                                c->type,
                                c->answer_descriptor,
                                (ProtobufCMessage **) &m,
                                &code,
                                text);
        if (r < 0) {
                call_end(c,
                         r,
                         r == -ENOMEM ? "out of memory" : "invalid response from the node",
                         NULL);
                return;
        }
        if (c->asks_level) {
                if (call_take_level(c, m, code))
                        return;
                m = message_free(m); /* the call's owner expects another type of response */
        }
        error = unpack_error_frame(answer, &failure);
        c->leaders = leaders_of(error);
        row = code == DRMQ_ERROR_NONE && c->target < ROSTER_ANY ? answer_row_error(c->type, m)
                                                                : NULL;
        if (row) {
                (void) snprintf(c->text,
                                sizeof(c->text),
                                "%s",
                                row->text && row->text[0] ? row->text : drmq_error_text(row->code));
                c->error = drmq_error_to_errno(row->code);
                roster_on_refused(c->roster, c->target, c->session, row);
                call_send(c);
                return;
        }
        if (code == DRMQ_ERROR_NONE) {
                if (c->type == FRAME_METADATA && roster_on_metadata(c->roster, c->session, m) < 0) {
                        (void) snprintf(c->text,
                                        sizeof(c->text),
                                        "the node does not belong to this cluster");
                        call_retry_later(c, -ENOTCONN);
                        return;
                }
                c->table = answer->table;
                c->body = answer->body;
                call_end(c, 0, "", m);
                return;
        }
        /* An object in the bucket that two shards share is given up by one after the other, and a split may
         * have moved a schedule's partition. */
        if ((c->type == FRAME_COLD ||
             (c->type == FRAME_SCHEDULE_CHANGE && c->target != ROSTER_SHARD_METADATA)) &&
            code == DRMQ_ERROR_NOT_LEADER && error && error->shard != 0 &&
            error->shard < ROSTER_SHARDS_MAX && c->target < ROSTER_ANY &&
            error->shard != c->target) {
                c->target = error->shard;
                memcpy(c->text, text, sizeof(text));
                call_retry_later(c, drmq_error_to_errno(code));
                return;
        }
        if (roster_error_is_leadership(code) && c->target < ROSTER_ANY) {
                memcpy(c->text, text, sizeof(text));
                c->error = drmq_error_to_errno(code);
                answer_on_refused(answer, c->roster, c->target, c->session);
                call_send(c);
                return;
        }
        if (roster_error_is_leadership(code) && c->is_for_any)
                c->target = ROSTER_SHARD_METADATA; /* this one may be cut off: others know */
        if (code == DRMQ_ERROR_UNBORN && c->target == ROSTER_HERE) /* the search leaves it */
                answer_on_refused(answer, c->roster, ROSTER_SHARD_METADATA, c->session);
        if (roster_may_retry(c->roster, code)) {
                c->in_doubt = c->in_doubt || code == DRMQ_ERROR_TIMED_OUT;
                if (code != DRMQ_ERROR_DISK_FULL)
                        roster_on_retry(c->roster, row ?: error);
                else if (c->type == FRAME_GROUP_JOIN || c->type == FRAME_GROUP_SETTLE)
                        roster_on_retry(c->roster, &(Drmq__Proto__Error){ .code = code });
                memcpy(c->text, text, sizeof(text));
                call_retry_later(c, drmq_error_to_errno(code));
                return;
        }
        c->code = code;
        call_end(c, drmq_error_to_errno(code), text, m);
}

static void on_call_event(struct roster_watch *w, enum roster_event event, void *userdata) {
        struct call *c = userdata;
        char text[CALL_TEXT_MAX];
        int r;

        (void) w;
        switch (event) {
        case ROSTER_READY:
                call_send(c);
                break;
        case ROSTER_UNREACHABLE:
                r = roster_describe(c->roster, c->target, text, sizeof(text));
                call_end(c, r, text, /* answer= */ NULL);
                break;
        case ROSTER_LOST:
        case ROSTER_DRAINED:
        case ROSTER_SPLIT:
                break;
        }
}

static void on_call_timer(struct io_timer *t, void *userdata) {
        struct call *c = userdata;
        usec_t now = io_now(call_io(c));
        char text[CALL_TEXT_MAX];
        int r;

        (void) t;
        if (now >= c->deadline_usec) {
                r = roster_describe(c->roster, c->target, text, sizeof(text));
                if (r == -ETIMEDOUT && c->error < 0) {
                        memcpy(text, c->text, sizeof(text));
                        r = c->error;
                }
                call_end(c, r, text, /* answer= */ NULL);
                return;
        }

        if (c->retry_usec > 0 && now >= c->retry_usec)
                c->retry_usec = 0;
        if (c->look_usec > 0 && now >= c->look_usec) {
                c->look_usec = 0;
                if (c->is_for_any)
                        c->target = ROSTER_ANY; /* who leads may be out of reach from here */
        }
        if (!session_request_is_pending(&c->request))
                c->doubt_usec = 0;
        else if (c->doubt_usec > 0 && now >= c->doubt_usec)
                call_doubt(c);
        if (call_set_timer(c) < 0)
                call_end(c, -ENOMEM, "out of memory", /* answer= */ NULL);
        else
                call_send(c);
}

void call_init(struct call *c, call_done_t on_done, void *userdata) {
        assert(on_done);

        *c = (struct call){
                .request = { .on_done = on_request_done, .userdata = c },
                .locate = { .on_done = on_located, .userdata = c },
                .watch = { .on_event = on_call_event, .userdata = c },
                .timer = { .on_timer = on_call_timer, .userdata = c },
                .on_done = on_done,
                .userdata = userdata,
        };
}

void call_done(struct call *c) {
        if (c)
                call_cancel(c);
}

bool call_is_pending(const struct call *c) {
        return c->roster;
}

int call_start_with(struct call *c,
                    struct roster *roster,
                    uint64_t target,
                    enum frame_type type,
                    const void *message,
                    struct slice table,
                    usec_t deadline_usec) {
        struct io *io = roster_io(roster);
        usec_t look_usec = USEC_INFINITY;
        struct byte_writer w;
        struct session *s;
        int r;

        assert(!c->roster);

        s = roster_session(roster, target);
        if (!s)
                look_usec = usec_add(io_now(io), LOOK_USEC);
        byte_writer_init(&w, 0);
        r = message_pack(message, &w);
        if (r >= 0 && MIN(deadline_usec, look_usec) != USEC_INFINITY)
                r = io_timer_set(io, &c->timer, MIN(deadline_usec, look_usec));
        if (r < 0) {
                byte_writer_done(&w);
                return r;
        }

        c->roster = roster;
        c->target = target;
        c->is_for_any = target == ROSTER_ANY;
        c->type = type;
        c->answer_descriptor = response_descriptor_for(type, message);
        c->code = DRMQ_ERROR_NONE;
        c->leaders = DRMQ__PROTO__LEADERS__LEADERS_UNSTATED;
        c->header_bytes = w.size;
        c->sent_table = table;
        c->header = TAKE_PTR(w.data);
        c->deadline_usec = deadline_usec;
        c->retry_usec = 0;
        c->look_usec = s ? 0 : look_usec;
        c->doubt_usec = 0;
        c->locate_usec = 0;
        c->backoff_usec = SESSION_BACKOFF_MIN_USEC;
        c->error = 0;
        c->in_doubt = false;
        c->level_check = CALL_LEVEL_ASK;
        c->text[0] = 0;
        roster_watch_add(roster, &c->watch);

        /* A failure to send may not be told from within this call: then the timer tries again. */
        if (s) {
                r = call_send_to(c, s);
                if (r < 0) {
                        call_cancel(c);
                        return r;
                }
        } else
                call_locate(c);
        return 0;
}

int call_start(struct call *c,
               struct roster *roster,
               uint64_t target,
               enum frame_type type,
               const void *message,
               usec_t deadline_usec) {
        return call_start_with(
                c, roster, target, type, message, (struct slice){ .data = NULL }, deadline_usec);
}

void call_cancel(struct call *c) {
        if (!c->roster)
                return;

        session_cancel(&c->request);
        session_cancel(&c->locate);
        roster_watch_remove(&c->watch);
        io_timer_cancel(call_io(c), &c->timer);
        c->header = mem_free(c->header);
        c->roster = NULL;
}
