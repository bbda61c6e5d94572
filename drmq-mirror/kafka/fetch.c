/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fetch loop of one broker. With a fetch session (KIP-227), a request lists only the partitions that have
 * changed. It names the leader epoch of the last batch, so the leader reports a log that has diverged (KIP-320).
 *
 * Before Kafka 3.1, a fetch names topics instead of their ids. Its response is then held until a Metadata
 * request has shown that no topic was recreated in the meantime.
 *
 * Before Kafka 2.8, there are no ids, and before 2.7 no reports of divergence. A partition can be replaced or truncated
 * only with an error, a new leader or a pause in the fetches, so the messages that follow one are marked as doubtful.
 * So is a batch that overlaps the previous one, which reveals a replacement during a pause too short to notice.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/logging.h"
#include "drmq-mirror/kafka/client.h"

#define UNEXPECTED_ERRORS_MAX 20u

static bool is_fetched(const struct kafka_partition *p) {
        return p->partition.is_wanted && !p->is_suspended && p->bounds[LANE_FETCH] == BOUND_NONE;
}

static int32_t last_epoch(const struct kafka_partition *p) {
        return p->epoch_offset > 0 && p->epoch_offset == p->partition.offset ? p->epoch : -1;
}

static bool has_changed(const struct kafka_partition *p) {
        if (!is_fetched(p) || !p->is_in_session)
                return is_fetched(p) != p->is_in_session;
        return p->partition.offset != p->sent_offset || last_epoch(p) != p->sent_epoch ||
               p->leader_epoch != p->sent_leader_epoch;
}

static void
add_change(struct kafka_partition *p, struct topic_list *changed, struct topic_list *forgotten) {
        struct wire_partition *w = topic_list_add(is_fetched(p) ? changed : forgotten, p);

        p->is_in_session = is_fetched(p);
        if (!p->is_in_session)
                return;
        w->offset = p->sent_offset = p->partition.offset;
        w->last_epoch = p->sent_epoch = last_epoch(p);
        w->max_bytes = SOURCE_PARTITION_BYTES;
        p->sent_leader_epoch = p->leader_epoch;
}

static void send_fetch(struct kafka_broker *b, enum wire_request request, size_t n_changes) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = REQUEST_BYTES_MAX };
        struct wire_message m = { .wait_ms = (int32_t) b->source->source.wait_ms,
                                  .max_bytes = SOURCE_FETCH_BYTES,
                                  .session_id = b->session_id,
                                  .session_epoch = b->session_epoch };
        struct topic_list changed = {}, forgotten = {};
        const bool has_room = topic_list_init(&changed, &arena, n_changes) &&
                              topic_list_init(&forgotten, &arena, n_changes);

        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link)
                if (has_room && has_changed(p))
                        add_change(p, &changed, &forgotten);
        m.topics = changed.topics;
        m.n_topics = changed.n_topics;
        m.forgotten = forgotten.topics;
        m.n_forgotten = forgotten.n_topics;
        connection_call(b->lanes + LANE_FETCH,
                        request,
                        has_room ? &m : NULL,
                        b->must_pause ? RETRY_USEC : 0);
}

static void fetch_next(struct kafka_broker *b) {
        const struct connection *c = b->lanes + LANE_FETCH;
        bool is_by_id = (c->supported ?: b->source->control.supported) >> WIRE_FETCH_BY_ID & 1;
        bool is_wanted = false;
        enum wire_request request;
        size_t n = 0;

        if (c->is_busy || b->is_holding || offsets_ask(b, LANE_FETCH))
                return;
        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link) {
                is_wanted |= is_fetched(p);
                is_by_id &= p->partition.topic->id[0] != '\0';
        }
        if (!is_wanted)
                return;

        request = is_by_id ? WIRE_FETCH_BY_ID : WIRE_FETCH_BY_NAME;
        if (b->must_reset || request != b->session_request)
                b->session_epoch = 0;
        b->must_reset = false;
        b->session_request = request;
        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link) {
                p->is_in_session &= b->session_epoch != 0;
                n += has_changed(p);
        }
        send_fetch(b, request, n);
}

void fetch_wake(struct source *s) {
        LIST_FOREACH(&kafka_source_of(s)->brokers, b, struct kafka_broker, link)
                fetch_next(b);
}

static void report(struct kafka_partition *p, struct source_fetch *f) {
        struct source *s = &p->leader->source->source;

        s->on_fetch(&p->partition, f, s->userdata);
}

static void report_error(struct kafka_partition *p, int error, const char *text) {
        p->epoch_offset = 0;
        p->leader->must_pause = true;
        report(p,
               &(struct source_fetch){ .error = error,
                                       .text = text,
                                       .from = p->sent_offset,
                                       .next = p->sent_offset });
}

static void take_error(struct kafka_partition *p, enum kafka_error error) {
        char text[64];

        switch ((int) error) {
        case KAFKA_OFFSET_OUT_OF_RANGE:
                p->bounds[LANE_FETCH] = BOUND_START; /* the response lacks the valid range */
                return;
        case KAFKA_TOPIC_AUTHORIZATION_FAILED:
                report_error(
                        p, -EACCES, "Kafka denies access to its messages; grant Read on the topic");
                return;
        case KAFKA_UNKNOWN_TOPIC_OR_PARTITION:
        case KAFKA_LEADER_NOT_AVAILABLE:
        case KAFKA_NOT_LEADER_OR_FOLLOWER:
        case KAFKA_REPLICA_NOT_AVAILABLE:
        case KAFKA_STORAGE_ERROR:
        case KAFKA_FENCED_LEADER_EPOCH:
        case KAFKA_UNKNOWN_LEADER_EPOCH:
        case KAFKA_OFFSET_NOT_AVAILABLE:
        case KAFKA_UNKNOWN_TOPIC_ID:
        case KAFKA_INCONSISTENT_TOPIC_ID:
                break;
        default:
                (void) snprintf(text,
                                sizeof(text),
                                "Kafka keeps responding with error %d",
                                error == KAFKA_UNKNOWN_SERVER_ERROR ? -1 : error);
                if (++p->n_errors >= UNEXPECTED_ERRORS_MAX)
                        report_error(p, error == KAFKA_CORRUPT_MESSAGE ? -EBADMSG : -EIO, text);
        }
        p->is_suspended = true;
        client_locate(p->leader->source);
}

/* Whether the previous fetch ended in what is now the middle of a batch. */
static bool overlaps(const struct kafka_partition *p, const struct source_fetch *f) {
        return f->n_batches > 0 && f->from == p->epoch_offset &&
               f->batches[0].view.base_offset < f->from;
}

static void take_partition(struct kafka_partition *p, struct wire_partition *w) {
        struct source_partition *s = &p->partition;
        struct source_fetch f = { .from = p->sent_offset };
        char text[128];
        int32_t epoch;

        if (w->error != KAFKA_NONE) {
                take_error(p, w->error);
                return;
        }
        p->n_errors = 0;
        if (w->divergence.is_present) {
                (void) snprintf(text,
                                sizeof(text),
                                "Kafka has lost the messages from offset %" PRId64
                                " on in a change of leader",
                                w->divergence.end_offset);
                report_error(p, -ESTALE, text);
                return;
        }

        /* A new leader can report lower offsets for a moment. Only ListOffsets lowers them. */
        p->was_fetched = true;
        s->start_offset = MAX(s->start_offset, w->start_offset);
        s->end_offset = MAX(s->end_offset, w->stable_offset);
        s->high_watermark = MAX(s->high_watermark, w->high_watermark);

        epoch = records_select(w, &p->leader->source->batches, &f);
        p->leader->must_pause |= f.error != 0;
        if (f.next > f.from) {
                f.is_doubtful = (p->was_interrupted || overlaps(p, &f)) &&
                                (!s->topic->id[0] || p->leader->lanes[LANE_FETCH].older != 0);
                p->was_interrupted = false;
                p->epoch = epoch;
                p->epoch_offset = f.next;
                /* Without a session, the order of the request decides which partitions fit in a response. */
                list_remove(&p->link);
                list_append(&p->leader->partitions, &p->link);
        }
        report(p, &f);
}

static void take_fetch(struct kafka_broker *b) {
        const struct wire_message *m = b->lanes[LANE_FETCH].response;

        for (const struct wire_topic *w = m->topics; w < m->topics + m->n_topics; w++) {
                struct kafka_topic *t = metadata_topic(b->source, w);

                for (size_t i = 0; i < w->n_partitions; i++) {
                        struct kafka_partition *p =
                                metadata_partition(t, w->partitions[i].number, b);

                        if (p && p->is_in_session)
                                take_partition(p, w->partitions + i);
                }
        }
}

static void take_ranges(struct kafka_broker *b) {
        b->must_pause = !offsets_take(b, LANE_FETCH);
        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link) {
                if (p->bounds[LANE_FETCH] != BOUND_DONE)
                        continue;
                p->bounds[LANE_FETCH] = BOUND_NONE;
                if (p->sent_offset < p->partition.start_offset ||
                    p->sent_offset > p->partition.high_watermark)
                        report_error(p, -ERANGE, "Kafka does not have that offset");
                else
                        report_error(p, -ESTALE, "Kafka did not have that offset a moment ago");
        }
}

static void interrupt_all(struct kafka_broker *b) {
        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link)
                p->was_interrupted = true;
}

static bool has_records(const struct wire_topic *w) {
        for (size_t i = 0; i < w->n_partitions; i++)
                if (w->partitions[i].records.n > 0 && w->partitions[i].records.slices->size > 0)
                        return true;
        return false;
}

/* For a response with messages, the limit follows the previous interval, so that a slow link still makes
 * progress. */
static void detect_pause(struct kafka_broker *b) {
        const usec_t now = now_monotonic_usec(), interval = now - (b->fetched_usec ?: now);
        const struct wire_message *m = b->lanes[LANE_FETCH].response;
        usec_t expected = SOURCE_WAIT_MS * USEC_PER_MSEC;

        for (size_t i = 0; i < m->n_topics; i++)
                if (has_records(m->topics + i))
                        expected = MAX(expected, 2 * b->interval_usec);
        if (interval > expected + USEC_PER_SEC / 2)
                interrupt_all(b);
        b->fetched_usec = now;
        b->interval_usec = interval;
}

static void take_failure(struct kafka_broker *b, const char *text) {
        if (!b->is_failing)
                log_info("%s; trying again", text);
        interrupt_all(b);
        b->is_failing = b->must_reset = b->must_pause = true;
        client_locate(b->source);
}

static void resume(struct kafka_broker *b) {
        b->is_holding = false;
        connection_release(b->lanes + LANE_FETCH);
        fetch_next(b);
}

/* Asks for the ids of the topics that have brought data. Returns false if there are none. */
static bool verify_ids(struct kafka_broker *b) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = REQUEST_BYTES_MAX };
        const struct wire_message *m = b->lanes[LANE_FETCH].response;
        struct wire_message request = { .topics = arena_alloc(
                                                &arena, m->n_topics, sizeof(*m->topics)) };

        for (const struct wire_topic *w = m->topics; request.topics && w < m->topics + m->n_topics;
             w++)
                if (has_records(w))
                        request.topics[request.n_topics++] = *w;
        if (request.topics && request.n_topics == 0)
                return false;
        connection_call(
                &b->verifier, WIRE_METADATA, request.topics ? &request : NULL, /* delay_usec= */ 0);
        return true;
}

static void on_verified(struct connection *c) {
        struct kafka_broker *b = CONTAINER_OF(c, struct kafka_broker, verifier);
        const char *problem = c->result < 0 ? c->text : NULL;

        for (size_t i = 0; !problem && i < c->response->n_topics; i++) {
                const struct wire_topic *w = c->response->topics + i;
                const struct kafka_topic *t = metadata_topic(b->source, w);

                if (t &&
                    (w->error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION || metadata_is_recreated(t, w)))
                        problem = "A topic has been deleted in Kafka";
        }
        if (problem)
                take_failure(b, problem);
        else
                take_fetch(b);
        connection_release(c);
        resume(b);
}

static void on_response(struct connection *c) {
        struct kafka_broker *b = CONTAINER_OF(c, struct kafka_broker, lanes[LANE_FETCH]);
        const struct wire_message *m = c->response;

        b->is_holding = true;
        b->must_pause = false;
        if (c->result < 0)
                take_failure(b, c->text);
        else if (c->request == WIRE_LIST_OFFSETS)
                take_ranges(b);
        else if (m->error != KAFKA_NONE) {
                /* The broker has evicted the session, or has lost track of it. */
                b->must_pause = b->session_epoch == 0;
                b->session_id = b->session_epoch = 0;
                client_locate(b->source);
        } else {
                b->is_failing = false;
                detect_pause(b);
                b->session_id = m->session_id;
                b->session_epoch = m->session_id == 0 ? 0 : b->session_epoch % INT32_MAX + 1;
                if (c->request == WIRE_FETCH_BY_NAME && !(c->older >> WIRE_METADATA & 1) &&
                    verify_ids(b))
                        return;
                take_fetch(b);
        }
        resume(b);
}

void fetch_init(struct kafka_broker *b) {
        connection_init(b->lanes + LANE_FETCH, &b->source->dialer, &b->address);
        connection_init(&b->verifier, &b->source->dialer, &b->address);
        b->lanes[LANE_FETCH].on_done = on_response;
        b->verifier.on_done = on_verified;
}
