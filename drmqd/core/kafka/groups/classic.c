/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/groups/classic.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

/* The minimum time between two scans of all deadlines. */
#define SCAN_USEC (100 * USEC_PER_MSEC)
/* A member id ends with "-", and the time until which it is accepted as new in hexadecimal. */
#define ID_TIME_DIGITS 16

struct classic_coordinator {
        struct broker *broker;
        uint64_t term;   /* in which this node leads shard 0; 0 if it does not */
        uint32_t id_tag; /* of the member ids that were handed out in this term */
        struct map groups;
        size_t n_bytes;
        bool must_load;   /* a logged group may be missing from memory */
        usec_t scan_usec; /* no deadline is earlier */
        usec_t timer_usec;
        struct io_timer timer;
};

struct classic_write {
        struct waiter waiter;
        struct classic_group *group; /* NULL if it was dropped meanwhile */
        bool has_members;
};

static int group_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct classic_group, by_name)->name);
}

static int member_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct classic_member, by_id)->details.id);
}

static struct classic_group *group_at(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct classic_group, by_name) : NULL;
}

static struct classic_member *member_at(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct classic_member, by_id) : NULL;
}

struct classic_member *classic_next_member(const struct classic_group *g,
                                           const struct classic_member *m) {
        return member_at(m ? map_next((struct map_node *) &m->by_id) : map_first(&g->members));
}

static struct ordered_group *logged_group(const struct classic_group *g) {
        return ordered_group(&broker_metadata_state(g->coordinator->broker)->ordered, g->name);
}

static usec_t deadline_in(struct classic_coordinator *c, uint32_t ms) {
        const usec_t deadline = usec_add(io_now(c->broker->io), ms * USEC_PER_MSEC);

        c->scan_usec = MIN(c->scan_usec, deadline);
        return deadline;
}

static bool bytes_equal(struct kafka_bytes a, struct kafka_bytes b) {
        return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

struct kafka_bytes classic_metadata(const struct kafka_member *m, const char *protocol) {
        struct byte_reader b;

        byte_reader_init(&b, m->protocols.data, m->protocols.size);
        while (byte_reader_left(&b) > 0) {
                const char *name = kafka_read_text(&b);
                const struct kafka_bytes metadata = kafka_read_bytes(&b);

                if (streq(name, protocol))
                        return metadata;
        }
        return (struct kafka_bytes){};
}

/* ---- Members ---- */

static void member_renew(struct classic_member *m) {
        struct ordered_member *logged = ordered_member(logged_group(m->group), m->details.id);

        m->deadline_usec = deadline_in(m->group->coordinator, m->session_ms);
        if (logged)
                logged->expel_usec = m->deadline_usec; /* for listings */
}

static void member_respond(struct classic_member *m, enum kafka_error error) {
        struct kafka_call *call = TAKE_PTR(m->waiting);

        if (!call)
                return;
        m->has_joined = false;
        member_renew(m);
        call->on_free = NULL;
        ((struct classic_request *) call->body)->error = error;
        if (m->respond(call) < 0) {
                conn_close(call->conn, CONN_END_MEMORY);
                conn_touch(call->conn);
        }
}

/* The client has closed its connection. */
static void member_on_call_free(struct kafka_call *call) {
        struct classic_member *m = call->state;

        m->waiting = NULL;
        m->has_joined = false;
        m->deadline_usec = deadline_in(m->group->coordinator, m->is_new ? 0 : m->session_ms);
}

/* The step of a waiting call, which is never woken: member_respond() ends it. */
static int never(struct kafka_call *call) {
        (void) call;
        return -ECANCELED;
}

static void
member_wait(struct classic_member *m, struct kafka_call *call, kafka_step_t respond, bool is_join) {
        member_respond(m, KAFKA_REBALANCE_IN_PROGRESS);
        m->waiting = call;
        m->respond = respond;
        m->has_joined = is_join;
        call->state = m;
        call->on_free = member_on_call_free;
        (void) kafka_sleep(call, never, USEC_INFINITY);
}

static void member_unlink(struct classic_member *m) {
        const size_t n = m->blob.data ? sizeof(*m) + m->blob.size : 0;

        if (m->blob.data)
                map_remove(&m->group->members, &m->by_id);
        m->group->n_bytes -= n;
        m->group->coordinator->n_bytes -= n;
        m->blob.data = mem_free(m->blob.data);
}

/* Replaces the member's details, or enters a new member into its group. @details may point into
 * the old ones. */
static enum kafka_error member_set(struct classic_member *m, const struct kafka_member *details) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct classic_group *g = m->group;
        const size_t old = m->blob.data ? sizeof(*m) + m->blob.size : 0;
        uint8_t *data;

        kafka_member_write(&w, details);
        if (g->n_bytes - old + sizeof(*m) + w.size > CLASSIC_GROUP_BYTES_MAX ||
            (!g->coordinator->must_load &&
             g->coordinator->n_bytes - old + sizeof(*m) + w.size > CLASSIC_BYTES_MAX))
                return KAFKA_GROUP_MAX_SIZE_REACHED; /* I4 */
        data = w.failed ? NULL : mem_dup(w.data, w.size);
        if (!data)
                return KAFKA_COORDINATOR_NOT_AVAILABLE;

        member_unlink(m);
        m->blob = (struct ordered_details){ data, w.size };
        m->details = kafka_member_read(data, w.size);
        (void) map_insert(&g->members, m->details.id, &m->by_id, NULL);
        g->n_bytes += sizeof(*m) + w.size;
        g->coordinator->n_bytes += sizeof(*m) + w.size;
        return KAFKA_NONE;
}

static enum kafka_error member_new(struct classic_group *g,
                                   const struct kafka_member *details,
                                   struct classic_member **ret) {
        _cleanup_(mem_freep) struct classic_member *m = new0(struct classic_member, 1);
        enum kafka_error error;

        if (!m)
                return KAFKA_COORDINATOR_NOT_AVAILABLE;
        m->group = g;
        error = g->members.n_nodes < ORDERED_MEMBERS_MAX ? member_set(m, details)
                                                         : KAFKA_GROUP_MAX_SIZE_REACHED;
        if (!error)
                *ret = TAKE_PTR(m);
        return error;
}

static void member_free(struct classic_member *m, enum kafka_error error) {
        member_respond(m, error);
        if (m->group->leader == m)
                m->group->leader = NULL;
        member_unlink(m);
        mem_free(m);
}

static struct classic_member *find_static(const struct classic_group *g, const char *instance) {
        if (g && instance && instance[0])
                CLASSIC_FOREACH(g, m)
        if (streq(m->details.instance, instance))
                return m;
        return NULL;
}

/* ---- Groups ---- */

static void set_name(char to[static TOPIC_NAME_MAX + 1], const char *from) {
        (void) snprintf(to, TOPIC_NAME_MAX + 1, "%s", from);
}

static struct classic_group *group_new(struct classic_coordinator *c, const char *name) {
        struct classic_group *g = new0(struct classic_group, 1);

        if (!g)
                return NULL;
        g->coordinator = c;
        g->generation = (int32_t) broker_metadata_state(c->broker)->ordered.generation_floor;
        set_name(g->name, name);
        map_init(&g->members, member_compare);
        (void) map_insert(&c->groups, name, &g->by_name, NULL);
        return g;
}

static void group_free(struct classic_group *g, enum kafka_error error) {
        CLASSIC_FOREACH(g, m)
        member_free(m, error);
        if (g->write)
                g->write->group = NULL;
        map_remove(&g->coordinator->groups, &g->by_name);
        mem_free(g);
}

/* Fails the waiting requests, and goes back to what was logged. */
static void group_abandon(struct classic_group *g, enum kafka_error error) {
        g->coordinator->must_load = true;
        group_free(g, error);
}

static bool group_load(struct classic_coordinator *c, const struct ordered_group *logged) {
        struct classic_group *g = group_new(c, logged->name);
        struct byte_reader b;

        if (!g)
                return false;
        g->generation = (int32_t) logged->generation;
        MAP_FOREACH(&logged->members, n) {
                const struct ordered_member *from = CONTAINER_OF(n, struct ordered_member, by_name);
                struct kafka_member details = kafka_member_of(from);
                struct classic_member *m;

                details.id = from->name;
                if (member_new(g, &details, &m) != KAFKA_NONE) {
                        group_free(g, KAFKA_NONE);
                        return false;
                }
                m->session_ms = from->session_ms;
                member_renew(m); /* I3 */
        }
        byte_reader_init(&b, logged->details.data, logged->details.size);
        set_name(g->protocol_type, kafka_read_text(&b));
        set_name(g->protocol, kafka_read_text(&b));
        g->leader = member_at(map_find(&g->members, kafka_read_text(&b)));
        return true;
}

/* Catches up with leadership and the log. Returns whether this node can coordinate. */
static bool refresh(struct classic_coordinator *c) {
        const struct broker *b = c->broker;
        const struct shard *s = b->stage == BROKER_SERVING ? broker_metadata(b) : NULL;
        const uint64_t term = s && shard_is_writable(s) ? raft_term(s->raft) : 0;

        if (term != c->term) {
                MAP_FOREACH(&c->groups, n)
                        group_free(group_at(n), KAFKA_NOT_COORDINATOR);
                c->term = term;
                c->id_tag = 0;
                c->must_load = true;
        }
        if (term == 0 || !c->must_load)
                return term != 0;

        MAP_FOREACH(&s->state->ordered.by_name, n) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (ordered_is_classic(g) && !map_find(&c->groups, g->name) && !group_load(c, g))
                        return false;
        }
        c->must_load = false;
        return true;
}

struct classic_group *classic_find(struct classic_coordinator *c, const char *name) {
        struct classic_group *g = refresh(c) ? group_at(map_find(&c->groups, name)) : NULL;

        return g && g->members.n_nodes > 0 ? g : NULL;
}

struct classic_group *classic_next(struct classic_coordinator *c, const struct classic_group *g) {
        struct classic_group *next = NULL;

        if (refresh(c))
                next = group_at(g ? map_next((struct map_node *) &g->by_name)
                                  : map_first(&c->groups));
        while (next && next->members.n_nodes == 0)
                next = group_at(map_next(&next->by_name));
        return next;
}

/* ---- Rebalances ---- */

static void group_enter(struct classic_group *g, enum classic_phase phase) {
        uint32_t ms = 0;

        CLASSIC_FOREACH(g, m)
        ms = MAX(ms, m->details.rebalance_ms);
        g->phase = phase;
        g->deadline_usec = deadline_in(g->coordinator, ms);
}

static void group_rebalance(struct classic_group *g) {
        if (g->phase == CLASSIC_JOINING)
                return;
        CLASSIC_FOREACH(g, m)
        if (!m->has_joined)
                member_respond(m, KAFKA_REBALANCE_IN_PROGRESS);
        group_enter(g, CLASSIC_JOINING);
}

/* Returns the first protocol of @m that all members but @except support, or NULL. */
static const char *common_protocol(const struct classic_group *g,
                                   const struct kafka_member *m,
                                   const struct classic_member *except) {
        struct byte_reader b;

        byte_reader_init(&b, m->protocols.data, m->protocols.size);
        while (byte_reader_left(&b) > 0) {
                const char *name = kafka_read_text(&b);
                bool is_common = true;

                (void) kafka_read_bytes(&b);
                CLASSIC_FOREACH(g, other)
                if (other != except && !classic_metadata(&other->details, name).data)
                        is_common = false;
                if (is_common)
                        return name;
        }
        return NULL;
}

/* Starts the next generation if every member has joined. The leader's preference selects the protocol. */
static void group_try_generation(struct classic_group *g) {
        if (g->delay_usec != 0)
                return;
        CLASSIC_FOREACH(g, m)
        if (!m->has_joined)
                return;
        g->generation = g->generation < INT32_MAX ? MAX(g->generation, 0) + 1 : 1;
        g->leader = g->leader ?: classic_next_member(g, NULL);
        assert(g->leader);
        set_name(g->protocol, common_protocol(g, &g->leader->details, NULL) ?: "");
        g->is_watched = true;
        group_enter(g, CLASSIC_SYNCING);
        CLASSIC_FOREACH(g, m) {
                m->is_new = false;
                if (m->waiting)
                        ((struct classic_request *) m->waiting->body)->keeps_assignment = false;
                member_respond(m, KAFKA_NONE);
        }
}

static void group_advance(struct classic_group *g);

static void on_written(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct classic_write *write =
                CONTAINER_OF(w, struct classic_write, waiter);
        struct classic_group *g = write->group;

        if (!g)
                return;
        g->write = NULL;
        if (error < 0 || !shard_is_writable(broker_metadata(g->coordinator->broker)))
                group_abandon(g, KAFKA_NOT_COORDINATOR);
        else if (write->has_members && !ordered_is_classic(logged_group(g)))
                /* Another kind of group has taken the name, or the last free place. */
                group_abandon(g,
                              logged_group(g) ? KAFKA_INCONSISTENT_GROUP_PROTOCOL
                                              : KAFKA_GROUP_MAX_SIZE_REACHED);
        else
                group_advance(g);
}

static void group_write(struct classic_group *g) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = ENTRY_BYTES_MAX / 2 };
        struct shard *s = broker_metadata(g->coordinator->broker);
        int r;

        r = p ? classic_write_record(g->coordinator->broker, g, &w) : -ENOMEM;
        if (r >= 0)
                r = proposal_take_body(p, &w);
        if (r >= 0)
                g->write = new0(struct classic_write, 1);
        if (!g->write) {
                group_abandon(g,
                              r == -E2BIG ? KAFKA_GROUP_MAX_SIZE_REACHED
                                          : KAFKA_COORDINATOR_NOT_AVAILABLE);
                return;
        }
        *g->write = (struct classic_write){ .group = g, .has_members = g->members.n_nodes > 0 };
        g->is_dirty = false;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &g->write->waiter, on_written);
}

/* Takes the next step after any change. The group may be freed. */
static void group_advance(struct classic_group *g) {
        const struct broker *b = g->coordinator->broker;

        if (g->members.n_nodes == 0) {
                vacated_add(ordered_vacated(b->ordered), g->name, io_now(b->io));
                g->phase = CLASSIC_STABLE;
                g->delay_usec = 0;
                g->is_dirty = ordered_is_classic(logged_group(g));
        }
        if (g->phase == CLASSIC_JOINING)
                group_try_generation(g);
        if (g->phase != CLASSIC_STABLE || g->write)
                return;

        if (g->is_dirty)
                group_write(g);
        else if (g->members.n_nodes == 0)
                group_free(g, KAFKA_NONE);
        else
                CLASSIC_FOREACH(g, m)
        member_respond(m, KAFKA_NONE); /* I1 */
}

static void group_scan(struct classic_group *g, usec_t now) {
        struct classic_coordinator *c = g->coordinator;
        const bool is_late = g->phase != CLASSIC_STABLE && g->deadline_usec <= now;
        usec_t next = g->phase != CLASSIC_STABLE ? g->deadline_usec : USEC_INFINITY;
        bool has_changed = is_late;

        if (g->delay_usec > now)
                next = MIN(next, g->delay_usec);
        else if (g->delay_usec != 0) {
                g->delay_usec = 0;
                has_changed = true;
        }
        CLASSIC_FOREACH(g, m) {
                if (m->waiting) /* I3 */
                        continue;
                next = MIN(next, m->deadline_usec);
                if (!is_late && m->deadline_usec > now)
                        continue;
                member_free(m, KAFKA_NONE);
                ordered_counters(c->broker->ordered)->n_expelled++;
                has_changed = true;
        }
        c->scan_usec = MIN(c->scan_usec, MAX(next, now + SCAN_USEC));
        if (has_changed) {
                group_rebalance(g);
                group_advance(g);
        }
}

void classic_settle(struct classic_coordinator *c) {
        struct io *io = c->broker->io;
        usec_t due;

        if (refresh(c) && c->groups.n_nodes > 0 && c->scan_usec <= io_now(io)) {
                c->scan_usec = USEC_INFINITY;
                MAP_FOREACH(&c->groups, n)
                        group_scan(group_at(n), io_now(io));
        }
        c->broker->metrics.classic_bytes = c->n_bytes;
        due = c->groups.n_nodes > 0 && !c->must_load ? c->scan_usec : USEC_INFINITY;
        if (due == c->timer_usec)
                return;
        if (due == USEC_INFINITY)
                io_timer_cancel(io, &c->timer);
        else if (io_timer_set(io, &c->timer, due) < 0)
                return; /* the next event tries again */
        c->timer_usec = due;
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct classic_coordinator *c = userdata;

        (void) t;
        c->timer_usec = USEC_INFINITY;
        broker_settle(c->broker);
}

int classic_new(struct broker *b, struct classic_coordinator **ret) {
        struct classic_coordinator *c = new0(struct classic_coordinator, 1);

        if (!c)
                return -ENOMEM;
        c->broker = b;
        c->timer = (struct io_timer){ .on_timer = on_timer, .userdata = c };
        c->timer_usec = USEC_INFINITY;
        map_init(&c->groups, group_compare);
        *ret = c;
        return 0;
}

struct classic_coordinator *classic_free(struct classic_coordinator *c) {
        if (!c)
                return NULL;
        io_timer_cancel(c->broker->io, &c->timer);
        MAP_FOREACH(&c->groups, n)
                group_free(group_at(n), KAFKA_NOT_COORDINATOR);
        return mem_free(c);
}

/* ---- Requests ---- */

static enum kafka_error find_member(struct kafka_call *call,
                                    const char *group,
                                    const char *id,
                                    const char *instance,
                                    struct classic_member **ret) {
        const enum kafka_error error = kafka_coordinator_error(call, group);
        const struct classic_group *g = classic_find(call->broker->classic, group);
        const struct classic_member *holder = find_static(g, instance);

        *ret = NULL;
        if (error || call->broker->classic->must_load)
                return error ?: KAFKA_COORDINATOR_NOT_AVAILABLE;
        if (holder && id[0] && !streq(holder->details.id, id))
                return KAFKA_FENCED_INSTANCE_ID;
        if (g)
                *ret = member_at(map_find(&g->members, holder ? holder->details.id : id));
        return *ret ? KAFKA_NONE : KAFKA_UNKNOWN_MEMBER_ID;
}

/* Finds a member of the current generation, and restarts its session. */
static enum kafka_error
renew(struct kafka_call *call, const struct classic_request *q, struct classic_member **ret) {
        const enum kafka_error error =
                find_member(call, q->group, q->member, q->member[0] ? q->instance : NULL, ret);

        if (error)
                return error;
        if (q->generation != (*ret)->group->generation)
                return KAFKA_ILLEGAL_GENERATION;
        member_renew(*ret);
        return KAFKA_NONE;
}

enum kafka_error classic_heartbeat(struct kafka_call *call, const struct classic_request *q) {
        struct classic_member *m;
        const enum kafka_error error = renew(call, q, &m);
        struct classic_group *g;

        if (error)
                return error;
        g = m->group;
        if (m == g->leader && m->details.instance[0] && !g->is_watched &&
            g->phase == CLASSIC_STABLE && classic_misses_partitions(call->broker, g))
                group_rebalance(g);
        return g->phase == CLASSIC_JOINING ? KAFKA_REBALANCE_IN_PROGRESS : KAFKA_NONE;
}

enum kafka_error classic_commit_error(struct kafka_call *call,
                                      const char *group,
                                      const char *member,
                                      const char *instance,
                                      int32_t generation) {
        const struct classic_request q = {
                .group = group,
                .member = member,
                .instance = instance,
                .generation = generation,
        };
        struct classic_member *m;

        return renew(call, &q, &m)
                       ?: m->group->phase == CLASSIC_SYNCING ? KAFKA_REBALANCE_IN_PROGRESS
                                                             : KAFKA_NONE;
}

enum kafka_error classic_leave(struct kafka_call *call,
                               const char *group,
                               const char *member,
                               const char *instance) {
        struct classic_member *m;
        const enum kafka_error error = find_member(call, group, member, instance, &m);
        struct classic_group *g;

        if (error)
                return error;
        g = m->group;
        member_free(m, KAFKA_UNKNOWN_MEMBER_ID);
        group_rebalance(g);
        group_advance(g);
        return KAFKA_NONE;
}

/* The id says until when, and in which term, it may be used for a first join (I4). */
static const char *make_member_id(struct kafka_call *call, const struct kafka_member *details) {
        const struct classic_request *q = call->body;
        struct classic_coordinator *c = call->broker->classic;
        struct io *io = call->broker->io;
        const char *prefix = details->instance[0] ? details->instance : details->client_id;
        char id[TOPIC_NAME_MAX + 1];

        if (c->id_tag == 0)
                c->id_tag = (uint32_t) io_random_u64(io) | 1;
        (void) snprintf(id,
                        sizeof(id),
                        "%s-%016" PRIx64 "-%08" PRIx32 "-%0*" PRIx64,
                        strlen(prefix) <= 200 && wide_name_is_valid(prefix) ? prefix : "member",
                        io_random_u64(io),
                        c->id_tag,
                        ID_TIME_DIGITS,
                        io_now(io) + (usec_t) q->session_ms * USEC_PER_MSEC);
        return arena_string(&call->arena, id, strlen(id));
}

/* Reads lowercase digits up to the first other character. */
static uint64_t read_hex(const char *p) {
        uint64_t x = 0;

        for (; (*p >= '0' && *p <= '9') || (*p >= 'a' && *p <= 'f'); p++)
                x = x << 4 | (uint64_t) (*p <= '9' ? *p - '0' : *p - 'a' + 10);
        return x;
}

static bool is_fresh_id(const struct classic_coordinator *c, const char *id) {
        const size_t n = strlen(id), n_tail = 8 + 1 + ID_TIME_DIGITS;

        return c->id_tag != 0 && n > n_tail && wide_name_is_valid(id) &&
               read_hex(id + n - n_tail) == c->id_tag &&
               read_hex(id + n - ID_TIME_DIGITS) > io_now(c->broker->io);
}

static enum kafka_error join_check(struct kafka_call *call, const struct classic_request *q) {
        const struct ordered_group *logged = kafka_find_group(call, q->group);

        if (q->session_ms < (int32_t) ORDERED_SESSION_MS_MIN ||
            q->session_ms > (int32_t) ORDERED_SESSION_MS_MAX)
                return KAFKA_INVALID_SESSION_TIMEOUT;
        if (q->instance && !wide_name_is_valid(q->instance))
                return KAFKA_INVALID_REQUEST;
        if ((logged && !ordered_is_classic(logged)) || !wide_name_is_valid(q->protocol_type) ||
            q->n_items > CLASSIC_PROTOCOLS_MAX || q->n_items == 0)
                return KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        for (size_t i = 0; i < q->n_items; i++)
                if (strlen(q->items[i].name) > TOPIC_NAME_MAX)
                        return KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        if (streq(q->protocol_type, "consumer") &&
            classic_meets_leases(call->broker, q->group, q->items[0].bytes))
                return KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        return kafka_charge_as_poll(call) ? KAFKA_NONE : KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
}

static bool join_needs_rebalance(const struct classic_member *m,
                                 const struct kafka_member *details) {
        const struct classic_group *g = m->group;
        const struct kafka_bytes metadata = classic_metadata(details, g->protocol);

        if (streq(m->details.id, details->id))
                return !bytes_equal(m->details.protocols, details->protocols) ||
                       (g->phase == CLASSIC_STABLE && m == g->leader);
        /* A static member has restarted, so only the topics in its metadata can be compared. */
        return g->phase != CLASSIC_STABLE || !metadata.data ||
               classic_misses_partitions(g->coordinator->broker, g) ||
               (streq(g->protocol_type, "consumer") &&
                !bytes_equal(classic_topics(metadata),
                             classic_topics(classic_metadata(&m->details, g->protocol))));
}

/* Each new member restarts the delay of the first generation, up to the rebalance timeout. */
static void group_delay(struct classic_group *g) {
        struct classic_coordinator *c = g->coordinator;
        const usec_t usec = c->broker->initial_rebalance_usec;

        if (usec == 0)
                return;
        g->delay_usec = MIN(usec_add(io_now(c->broker->io), usec), g->deadline_usec);
        c->scan_usec = MIN(c->scan_usec, g->delay_usec);
}

/* Adds or updates the member @m, which is NULL if it is new, and makes the call wait. */
static enum kafka_error join_group(struct kafka_call *call,
                                   struct classic_group *g,
                                   struct classic_member *m,
                                   struct kafka_member *details,
                                   kafka_step_t respond) {
        struct classic_request *q = call->body;
        const bool delays = !m && (g->members.n_nodes == 0 || g->delay_usec != 0);
        const bool is_replaced = m && !streq(m->details.id, details->id);
        const bool is_same_type = streq(g->protocol_type, q->protocol_type);
        const bool rebalances = !m || !is_same_type || join_needs_rebalance(m, details);
        enum kafka_error error;

        if (is_replaced)
                member_respond(m, KAFKA_FENCED_INSTANCE_ID);
        if (m) {
                details->instance = m->details.instance;
                details->assignment = m->details.assignment;
                error = member_set(m, details);
        } else {
                error = member_new(g, details, &m);
                if (!error)
                        m->is_new = true;
        }
        if (error)
                return error;

        set_name(g->protocol_type, q->protocol_type);
        m->session_ms = (uint32_t) q->session_ms;
        g->is_dirty |= is_replaced;
        g->is_watched &= !is_replaced || m != g->leader;
        q->keeps_assignment = is_replaced;
        member_wait(m, call, respond, /* is_join= */ true);
        if (rebalances)
                group_rebalance(g);
        else if (g->phase == CLASSIC_SYNCING)
                member_respond(m, KAFKA_NONE); /* it has lost the previous response */
        if (delays)
                group_delay(g);
        return KAFKA_NONE;
}

static enum kafka_error
join(struct kafka_call *call, struct kafka_member *details, kafka_step_t respond) {
        struct classic_coordinator *c = call->broker->classic;
        struct classic_request *q = call->body;
        struct classic_member *m;
        struct classic_group *g;
        enum kafka_error error;

        error = find_member(call, q->group, q->member, q->instance, &m);
        if (error == KAFKA_UNKNOWN_MEMBER_ID &&
            (!q->member[0] || (!q->instance && is_fresh_id(c, q->member))))
                error = KAFKA_NONE;
        error = error ?: join_check(call, q);
        if (error)
                return error;
        g = group_at(map_find(&c->groups, q->group));
        if (g && g->members.n_nodes > (m ? 1 : 0) &&
            (!streq(g->protocol_type, q->protocol_type) || !common_protocol(g, details, m)))
                return KAFKA_INCONSISTENT_GROUP_PROTOCOL;

        if (!q->member[0]) {
                details->id = make_member_id(call, details);
                if (!details->id)
                        return KAFKA_COORDINATOR_NOT_AVAILABLE;
                if (!q->instance && call->header.version >= 4) {
                        q->member = details->id;
                        return KAFKA_MEMBER_ID_REQUIRED;
                }
        }
        if (!g && c->groups.n_nodes >= ORDERED_GROUPS_MAX)
                return KAFKA_GROUP_MAX_SIZE_REACHED;
        if (!reserve_allows(call->conn,
                            RESERVE_CLASSIC_GROUPS,
                            0,
                            c->groups.n_nodes,
                            !g,
                            ORDERED_GROUPS_MAX) ||
            (!m && !reserve_allows(call->conn,
                                   RESERVE_CLASSIC_BYTES,
                                   0,
                                   c->n_bytes,
                                   sizeof(*m) + call->request->charged_bytes,
                                   CLASSIC_BYTES_MAX)))
                return KAFKA_GROUP_MAX_SIZE_REACHED;
        g = g ?: group_new(c, q->group);
        if (!g)
                return KAFKA_COORDINATOR_NOT_AVAILABLE;
        error = join_group(call, g, m, details, respond);
        group_advance(g);
        return error;
}

int classic_join(struct kafka_call *call, kafka_step_t respond) {
        _cleanup_(byte_writer_done) struct byte_writer protocols = {};
        struct classic_request *q = call->body;
        char host[KAFKA_HOST_MAX];
        struct kafka_member details = {
                .id = q->member,
                .instance = q->instance ?: "",
                .client_id = call->header.client_id,
                .rebalance_ms = (uint32_t) (q->rebalance_ms > 0 ? q->rebalance_ms : q->session_ms),
                .host = kafka_member_host(call, host),
        };
        enum kafka_error error;

        for (size_t i = 0; i < q->n_items; i++) {
                kafka_write_text(&protocols, q->items[i].name);
                byte_writer_blob(&protocols, q->items[i].bytes.data, q->items[i].bytes.size);
        }
        if (protocols.failed)
                return -ENOMEM;
        details.protocols = (struct kafka_bytes){ protocols.data, protocols.size };
        error = join(call, &details, respond);
        if (!error)
                return 0;
        q->error = error;
        return respond(call);
}

static enum kafka_error assign(struct classic_member *m, struct kafka_bytes assignment) {
        struct kafka_member details = m->details;

        details.assignment = assignment;
        return member_set(m, &details);
}

static enum kafka_error group_assign(struct classic_group *g, const struct classic_request *q) {
        enum kafka_error error = KAFKA_NONE;

        if (q->n_items > (size_t) 2 * ORDERED_MEMBERS_MAX)
                return KAFKA_INVALID_REQUEST;
        CLASSIC_FOREACH(g, m)
        error = error ?: assign(m, (struct kafka_bytes){});
        for (size_t i = 0; !error && i < q->n_items; i++) {
                struct classic_member *m = member_at(map_find(&g->members, q->items[i].name));

                if (m && m->details.assignment.size == 0 && q->items[i].bytes.size > 0)
                        error = assign(m, q->items[i].bytes);
        }
        if (error)
                return error;
        g->phase = CLASSIC_STABLE;
        g->is_dirty = true;
        ordered_counters(g->coordinator->broker->ordered)->n_rebalances++;
        return KAFKA_NONE;
}

int classic_sync(struct kafka_call *call, kafka_step_t respond) {
        struct classic_request *q = call->body;
        struct classic_member *m;
        struct classic_group *g;

        q->error = renew(call, q, &m);
        if (q->error)
                return respond(call);
        g = m->group;
        if ((q->protocol_type && !streq(q->protocol_type, g->protocol_type)) ||
            (q->protocol && !streq(q->protocol, g->protocol)))
                q->error = KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        else if (g->phase == CLASSIC_JOINING || !kafka_charge_as_poll(call))
                q->error = KAFKA_REBALANCE_IN_PROGRESS;
        else if (g->phase == CLASSIC_SYNCING && m == g->leader)
                q->error = group_assign(g, q);
        if (q->error)
                return respond(call);

        member_wait(m, call, respond, /* is_join= */ false);
        group_advance(g);
        return 0;
}
