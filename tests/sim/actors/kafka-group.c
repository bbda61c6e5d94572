/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/kafka-group.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/parse.h"
#include "kafka/codec.h"
#include "tests/sim/world/image.h"
#include "tests/sim/world/server.h"

#define MEMBERS 3u
#define SESSION_MS 2000
#define REQUEST_USEC (10 * USEC_PER_SEC)

/* One struct serves as every message and as every element in it. */
struct part {
        const char *name, *member, *instance, *leader, *type;
        enum kafka_error error;
        int32_t generation;
        int64_t offset;
        struct kafka_bytes bytes;
        int32_t *indexes;
        struct part *parts;
        size_t n_indexes, n_parts;
};

#define I32(v) KAFKA_FIXED(KAFKA_INT32, v)
#define TEXT KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true)
#define INSTANCE KAFKA_FIELD(instance, .is_nullable = true)
#define F KAFKA_FIELD
#define PART(n, ...) KAFKA_SCHEMA_OF(n, part, __VA_ARGS__)
#define PARTS(n) KAFKA_STRUCTS(parts, n)

/* clang-format off */
PART(find_request, F(name), KAFKA_FIXED(KAFKA_INT8, 0))
PART(find_response, I32(0), F(error), TEXT, I32(0), F(name), I32(0))
PART(item, F(member), F(bytes))
PART(join_request, F(name), I32(SESSION_MS), I32(SESSION_MS), F(member), INSTANCE, F(type), PARTS(item))
PART(joined, F(member), INSTANCE, F(bytes))
PART(join_response, I32(0), F(error), F(generation), F(type), F(leader), F(member), PARTS(joined))
PART(sync_request, F(name), F(generation), F(member), INSTANCE, PARTS(item))
PART(sync_response, I32(0), F(error), F(bytes))
PART(beat_request, F(name), F(generation), F(member), INSTANCE)
PART(leave_request, F(name), F(member))
PART(plain_response, I32(0), F(error))
PART(asked, F(name), KAFKA_ARRAY(indexes))
PART(read_request, F(name), PARTS(asked))
PART(read_partition, I32(0), F(offset), I32(0), TEXT, F(error))
PART(read_topic, F(name), PARTS(read_partition))
PART(read_response, I32(0), PARTS(read_topic), F(error))
PART(commit_partition, I32(0), F(offset), I32(-1), F(type))
PART(commit_topic, F(name), PARTS(commit_partition))
PART(commit_request, F(name), F(generation), F(member), INSTANCE, PARTS(commit_topic))
PART(result, I32(0), F(error))
PART(result_topic, F(name), PARTS(result))
PART(commit_response, I32(0), PARTS(result_topic))

static const struct kafka_wire
        find = { "FindCoordinator", 10, 3, 3, 3, find_request_schema, find_response_schema },
        join = { "JoinGroup", 11, 6, 6, 6, join_request_schema, join_response_schema },
        sync_group = { "SyncGroup", 14, 4, 4, 4, sync_request_schema, sync_response_schema },
        beat = { "Heartbeat", 12, 4, 4, 4, beat_request_schema, plain_response_schema },
        leave = { "LeaveGroup", 13, 2, 2, 4, leave_request_schema, plain_response_schema },
        read_offset = { "OffsetFetch", 9, 6, 6, 6, read_request_schema, read_response_schema },
        commit = { "OffsetCommit", 8, 8, 8, 8, commit_request_schema, commit_response_schema };
/* clang-format on */

/* In the consumer protocol: topic-0, and its partition 0. */
static const uint8_t subscription[] = "\0\0\0\0\0\1\0\7topic-0\0\0\0";
static const uint8_t assignment[] = "\0\0\0\0\0\1\0\7topic-0\0\0\0\1\0\0\0\0\0\0\0";

struct member {
        struct sim_kafka_group *group;
        struct io_timer timer;
        struct io_stream *stream;
        struct frame_reader in;
        struct frame_queue out;
        unsigned node; /* the coordinator; 0: unknown */

        const struct kafka_wire *next, *sent;
        char id[TOPIC_NAME_MAX + 1];
        char owner[TOPIC_NAME_MAX + 1]; /* as the group's leader, the member that it has chosen */
        int32_t generation;
        int64_t offset; /* that it commits, or that its read must reach */
};

struct sim_kafka_group {
        struct sim_clients *all;
        struct random random;
        struct sim_process *process;
        struct io *io;
        struct member members[MEMBERS];

        int64_t last_offset, acknowledged; /* -1: none */
        const struct member *owner;
        int32_t owner_generation, read_generation;
        int64_t read_offset; /* the lowest that the owner of read_generation has read */
        bool is_stopping, is_done;
};

#define VIOLATION(g, ...) sim_violation((g)->all->verdict, "kafka-group", __VA_ARGS__)

static void set_timer(struct member *m, usec_t usec) {
        if (io_timer_set(m->group->io, &m->timer, io_now(m->group->io) + usec) < 0)
                abort();
}

static void disconnect(struct member *m, unsigned node) {
        m->stream = io_stream_close(m->stream);
        frame_reader_done(&m->in);
        frame_queue_done(&m->out);
        m->sent = NULL;
        m->node = node;
}

/* After a commit whose outcome is unknown, the member gives up its generation, because that commit
 * could still overtake its next one. */
static void lose_coordinator(struct member *m) {
        if (m->sent == &commit)
                m->next = &leave;
        disconnect(m, 0);
}

static void send_request(struct member *m, const struct kafka_wire *wire) {
        struct sim_kafka_group *g = m->group;
        _cleanup_(kafka_message_done) struct kafka_message message = {};
        const struct kafka_header header = { wire->key, wire->max_version, 1, "sim", 0 };
        struct part partition = { .type = "metadata" };
        struct part item = {
                .name = "topic-0",
                .member = wire == &join ? "range" : m->owner,
                .bytes = wire == &join ? (struct kafka_bytes){ subscription, sizeof(subscription) }
                                       : (struct kafka_bytes){ assignment, sizeof(assignment) },
                .indexes = (int32_t[]){ 0 },
                .n_indexes = 1,
                .parts = &partition,
                .n_parts = 1,
        };
        const struct part body = {
                .name = "kafka.group",
                .member = m->id,
                .instance = m == g->members ? "static" : NULL,
                .type = "consumer",
                .generation = m->generation,
                .parts = &item,
                .n_parts = 1,
        };

        m->offset = partition.offset = wire == &commit ? ++g->last_offset : g->acknowledged;
        if (kafka_encode_request(wire, &header, &body, &message) < 0 ||
            frame_queue_slices(&m->out, message.slices, message.n_slices) < 0)
                abort();
        m->sent = wire;
}

static void on_error(struct member *m, enum kafka_error error) {
        switch (error) {
        case KAFKA_COORDINATOR_LOAD_IN_PROGRESS:
        case KAFKA_COORDINATOR_NOT_AVAILABLE:
        case KAFKA_NOT_COORDINATOR:
                lose_coordinator(m);
                break;
        case KAFKA_FENCED_INSTANCE_ID: /* by a join of its own whose response was lost */
        case KAFKA_UNKNOWN_MEMBER_ID:
                m->id[0] = 0;
                m->next = &join;
                break;
        case KAFKA_MEMBER_ID_REQUIRED:
        case KAFKA_ILLEGAL_GENERATION:
        case KAFKA_REBALANCE_IN_PROGRESS:
                m->next = &join;
                break;
        case KAFKA_UNKNOWN_TOPIC_OR_PARTITION: /* it has not been created yet */
                break;
        default:
                VIOLATION(m->group, "%s has error %d", m->sent->name, error);
        }
}

static void on_assigned(struct member *m, bool is_owner) {
        struct sim_kafka_group *g = m->group;

        m->next = is_owner ? &read_offset : &beat;
        if (!is_owner || m->generation < g->owner_generation)
                return;
        if (m->generation == g->owner_generation && g->owner != m)
                VIOLATION(g, "generation %" PRId32 " has two owners", m->generation);
        g->owner = m;
        g->owner_generation = m->generation;
}

static void on_read(struct member *m, int64_t offset) {
        struct sim_kafka_group *g = m->group;

        sim_checked(g->all->verdict, "kafka-group");
        if (offset < m->offset || offset > g->last_offset)
                VIOLATION(g, "read %" PRId64 " after %" PRId64 " was committed", offset, m->offset);
        if (m->generation > g->read_generation) {
                g->read_generation = m->generation;
                g->read_offset = offset;
        }
        m->next = &commit;
}

static void on_committed(struct member *m) {
        struct sim_kafka_group *g = m->group;

        sim_checked(g->all->verdict, "kafka-group");
        if (m->generation < g->read_generation && m->offset > g->read_offset)
                VIOLATION(g,
                          "generation %" PRId32 " committed after generation %" PRId32 " had begun",
                          m->generation,
                          g->read_generation);
        g->acknowledged = MAX(g->acknowledged, m->offset);
        g->is_done = g->is_stopping;
        sim_count(sim_world_trace(g->all->world), SIM_COUNT_KAFKA_COMMITS);
        m->next = random_chance(&g->random, 1, 2) ? &commit : &sync_group;
}

static void on_response(struct member *m, const struct part *r) {
        struct sim_kafka_group *g = m->group;
        const struct part *p = m->sent == &commit || m->sent == &read_offset ? r->parts->parts : r;

        sim_trace(sim_world_trace(g->all->world),
                  "kafka-group: member %u, generation %" PRId32 ": %s: error %d, offset %" PRId64,
                  (unsigned) (m - g->members),
                  m->generation,
                  m->sent->name,
                  p->error,
                  m->sent == &commit ? m->offset : p->offset);
        if (m->sent == &join && (!r->error || r->error == KAFKA_MEMBER_ID_REQUIRED))
                (void) snprintf(m->id, sizeof(m->id), "%s", r->member);
        if (p->error)
                on_error(m, p->error);
        else if (m->sent == &find)
                disconnect(m, (unsigned) strtoul(r->name + strlen("node"), NULL, 10));
        else if (m->sent == &join) {
                (void) snprintf(m->owner,
                                sizeof(m->owner),
                                "%s",
                                r->n_parts > 0
                                        ? r->parts[random_below(&g->random, r->n_parts)].member
                                        : "");
                m->generation = r->generation;
                m->next = &sync_group;
        } else if (m->sent == &sync_group)
                on_assigned(m, r->bytes.size > 0);
        else if (m->sent == &read_offset)
                on_read(m, p->offset);
        else if (m->sent == &commit)
                on_committed(m);
        else if (m->sent == &leave)
                on_error(m, KAFKA_UNKNOWN_MEMBER_ID);
}

/* Returns false if the connection has ended. */
static bool transfer(struct member *m, unsigned events) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = 1U << 20 };
        _cleanup_(slice_done) struct slice message = {};
        struct kafka_header header = {};
        struct iovec iov[8];
        size_t n_space;
        void *response;
        ssize_t n = 0;
        uint8_t *p;

        if (events & IO_STREAM_WRITABLE && m->out.n_bytes > 0)
                n = io_stream_writev(
                        m->stream, iov, frame_queue_iovec(&m->out, iov, ELEMENTSOF(iov)));
        if (n < 0 && n != -EAGAIN)
                return false;
        frame_queue_consume(&m->out, (size_t) MAX(n, (ssize_t) 0));
        if (!(events & IO_STREAM_READABLE))
                return true;

        if (frame_reader_space(&m->in, &p, &n_space) < 0)
                abort();
        n = io_stream_read(m->stream, p, n_space);
        if (n <= 0)
                return n == -EAGAIN;
        frame_reader_commit(&m->in, (size_t) n);
        if (frame_reader_next_message(&m->in, &message) <= 0)
                return true;

        if (m->sent)
                header.version = m->sent->max_version;
        if (!m->sent || kafka_decode_response(m->sent,
                                              (struct kafka_bytes){ message.data, message.size },
                                              &arena,
                                              &header,
                                              &response) < 0) {
                VIOLATION(m->group, "a response is malformed or was not asked for");
                return false;
        }
        on_response(m, response);
        m->sent = NULL;
        return true;
}

static void on_stream(struct io_stream *stream, unsigned events, void *userdata) {
        struct member *m = userdata;

        (void) stream;
        if (!transfer(m, events))
                lose_coordinator(m);
        if (m->stream)
                io_stream_want(m->stream,
                               IO_STREAM_READABLE | (m->out.n_bytes > 0 ? IO_STREAM_WRITABLE : 0));
        if (!m->sent)
                set_timer(m, random_between(&m->group->random, 1, 300000));
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct member *m = userdata;
        struct sim_kafka_group *g = m->group;
        char host[16];

        (void) t;
        if (m->sent)
                lose_coordinator(m);
        if (!g->is_stopping && m->next != &leave && random_chance(&g->random, 1, 30)) {
                m->next = random_chance(&g->random, 1, 2) ? &leave : &join;
                if (m->next == &join)
                        m->id[0] = 0; /* it has restarted */
        }
        set_timer(m, SESSION_MS * USEC_PER_MSEC / 4);
        (void) snprintf(host,
                        sizeof(host),
                        "node%u",
                        m->node ?: (unsigned) random_between(&g->random, 1, g->all->n_servers));
        if (!m->stream && io_connect(g->io,
                                     &(struct address){ .host = host, .port = SIM_SERVER_PORT },
                                     on_stream,
                                     m,
                                     &m->stream) < 0)
                return;
        set_timer(m, REQUEST_USEC);
        send_request(m, m->node == 0 ? &find : m->next);
        io_stream_want(m->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

struct sim_kafka_group *sim_kafka_group_start(struct sim_clients *all, uint64_t seed) {
        struct sim_kafka_group *g = must(malloc(sizeof(*g)));

        *g = (struct sim_kafka_group){ .all = all, .last_offset = -1, .acknowledged = -1 };
        random_init(&g->random, seed);
        (void) sim_process_new(
                all->world, "kafka-group", /* disk= */ NULL, NULL, NULL, &g->process);
        g->io = sim_process_io(g->process);
        for (struct member *m = g->members; m < g->members + MEMBERS; m++) {
                m->group = g;
                m->timer = (struct io_timer){ .on_timer = on_timer, .userdata = m };
                m->next = &join;
                frame_reader_init(&m->in, FRAME_BYTES_MAX, 16384);
                frame_reader_set_framing(&m->in, kafka_message_length);
                frame_queue_init(&m->out);
                set_timer(m, 1);
        }
        return g;
}

void sim_kafka_group_stop(struct sim_kafka_group *g) {
        g->is_stopping = true;
}

bool sim_kafka_group_is_done(const struct sim_kafka_group *g) {
        return g->is_done;
}

struct sim_kafka_group *sim_kafka_group_free(struct sim_kafka_group *g) {
        if (!g)
                return NULL;

        sim_process_kill(g->process, /* is_silent= */ false);
        for (unsigned i = 0; i < MEMBERS; i++)
                disconnect(g->members + i, 0);
        sim_process_free(g->process);
        free(g);
        return NULL;
}
