/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/owners.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define GROUP "ordered.group"
#define CALL_USEC (2 * USEC_PER_SEC)
#define SESSION_MS 2000u
#define PAUSE_MAX_USEC (900 * USEC_PER_MSEC)
#define TOPICS_MAX 4u

static usec_t now_of(const struct sim_owner *o) {
        return sim_world_now(o->owners->all->world);
}

static bool misbehaves(struct sim_owner *o, unsigned one_in) {
        return !o->owners->is_calm && random_chance(&o->owners->random, 1, one_in);
}

static void schedule(struct sim_owner *o) {
        const usec_t max = misbehaves(o, 25) ? 3 * SESSION_MS * USEC_PER_MSEC : PAUSE_MAX_USEC;

        sim_actor_pause(&o->actor, &o->owners->random, max);
}

static void start_call(struct sim_owner *o,
                       call_done_t on_done,
                       uint64_t shard,
                       enum frame_type type,
                       const void *message) {
        o->sent_usec = now_of(o);
        call_init(&o->call, on_done, o);
        if (call_start(&o->call,
                       o->actor.roster,
                       shard,
                       type,
                       message,
                       sim_actor_now(&o->actor) + CALL_USEC) < 0)
                abort();
}

static bool holds(const struct sim_owner *o, uint64_t id) {
        for (size_t i = 0; i < o->n_held && now_of(o) < o->valid_usec; i++)
                if (o->held[i].id == id)
                        return true;
        return false;
}

static struct sim_grant *grant_of(struct sim_owners *os, uint64_t id) {
        for (size_t i = 0; i < os->n_grants; i++)
                if (os->grants[i].id == id)
                        return os->grants + i;
        assert(os->n_grants < SIM_OWNED_MAX);
        os->grants[os->n_grants].id = id;
        return os->grants + os->n_grants++;
}

static void check_owner(struct sim_owner *o, uint64_t id) {
        struct sim_grant *grant = grant_of(o->owners, id);

        if (holds(o, id))
                sim_checked(o->owners->all->verdict, "owners");
        for (const struct sim_owner *other = o->owners->members;
             other < o->owners->members + SIM_OWNERS;
             other++)
                if (other != o && holds(other, id) && holds(o, id))
                        sim_violation(o->owners->all->verdict,
                                      "owners",
                                      "%s and %s both own partition %" PRIu64,
                                      o->name,
                                      other->name,
                                      id);
        if (o->generation > grant->generation)
                *grant = (struct sim_grant){ id, o->generation, o };
}

static void take_assignment(struct sim_owner *o, const Drmq__Proto__OrderedMember *m) {
        assert(m->n_partition <= SIM_OWNED_MAX);

        if (!holds(o, o->watched.id))
                o->watched.id = 0;
        o->generation = m->generation;
        o->valid_usec = o->sent_usec + m->session_ms * USEC_PER_MSEC;
        o->n_held = m->n_partition;
        for (size_t i = 0; i < o->n_held; i++) {
                o->held[i] = (struct sim_owned){ m->partition[i]->id, m->partition[i]->shard };
                check_owner(o, o->held[i].id);
        }
        if (!holds(o, o->watched.id)) {
                o->watched = o->n_held > 0 ? o->held[0] : (struct sim_owned){};
                o->watched_offset = UINT64_MAX;
        }
        if (o->n_held > 0 && (o->kept.id == 0 || random_chance(&o->owners->random, 1, 4))) {
                o->kept = o->held[random_below(&o->owners->random, o->n_held)];
                o->kept_generation = o->generation;
        }
        sim_trace(o->owners->all->verdict->trace,
                  "%s owns %zu partitions in generation %" PRIu64,
                  o->name,
                  o->n_held,
                  o->generation);
}

static void
on_member(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OrderedMemberResponse *m = (const void *) answer;
        struct sim_owner *o = userdata;

        (void) c;
        (void) text;
        if (r == -ESRCH || r == -ESTALE)
                o->generation = o->n_held = 0;
        else if (r >= 0 && m->member && !misbehaves(o, 4)) /* otherwise the response is lost */
                take_assignment(o, m->member);
        schedule(o);
}

static void send_member_request(struct sim_owner *o) {
        Drmq__Proto__OrderedMemberRequest q = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        char names[TOPICS_MAX][32], *topics[TOPICS_MAX];

        q.group = (char *) GROUP;
        q.member = o->name;
        if (o->generation == 0) {
                q.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN;
                q.session_ms = SESSION_MS;
                q.call = random_u64(&o->owners->random) | 1;
                q.topic = topics;
                for (unsigned i = 0; i < MIN(o->owners->all->n_topics, TOPICS_MAX); i++) {
                        if (i > 0 && misbehaves(o, 3))
                                continue;
                        sim_topic_name(names[i], i);
                        topics[q.n_topic++] = names[i];
                }
                o->acknowledges = random_chance(&o->owners->random, 1, 2);
        } else if (misbehaves(o, 12)) {
                q.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE;
                q.generation = o->generation;
                o->generation = o->n_held = 0;
        } else if (o->acknowledges)
                q.generation = o->generation;
        start_call(o, on_member, ROSTER_SHARD_METADATA, FRAME_ORDERED_MEMBER, &q);
}

/* Each member commits an offset that identifies it. */
static uint64_t own_offset(const struct sim_owner *o) {
        return (uint64_t) (o - o->owners->members);
}

static void on_offsets(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PositionFetchResponse *m = (const void *) answer;
        struct sim_owner *o = userdata;

        (void) c;
        (void) text;
        if (r >= 0 && holds(o, o->watched.id)) {
                const uint64_t offset =
                        m->position[0]->is_set ? m->position[0]->offset : SIM_OWNERS;

                if (o->watched_offset != UINT64_MAX)
                        sim_checked(o->owners->all->verdict, "fenced");
                if (o->watched_offset != UINT64_MAX && offset != o->watched_offset &&
                    offset != own_offset(o))
                        sim_violation(o->owners->all->verdict,
                                      "fenced",
                                      "the offset of partition %" PRIu64
                                      " changed to that of owner-%" PRIu64 " while %s owned it",
                                      o->watched.id,
                                      offset,
                                      o->name);
                o->watched_offset = offset;
        }
        send_member_request(o);
}

static void ask_for_offset(struct sim_owner *o) {
        Drmq__Proto__PositionFetchRequest q = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;

        q.group = (char *) GROUP;
        q.partition_id = &o->watched.id;
        q.n_partition_id = 1;
        start_call(o, on_offsets, o->watched.shard, FRAME_ORDERED_OFFSETS, &q);
}

static void
on_commit(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_owner *o = userdata;

        (void) c;
        (void) text;
        (void) answer;
        if (o->must_fail)
                sim_checked(o->owners->all->verdict, "fenced");
        if (r >= 0 && o->must_fail)
                sim_violation(o->owners->all->verdict,
                              "fenced",
                              "%s committed for partition %" PRIu64 " under generation %" PRIu64
                              ", although another member had been given it since",
                              o->name,
                              o->kept.id,
                              o->kept_generation);
        send_member_request(o);
}

static void send_commit(struct sim_owner *o) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions = &position;
        const struct sim_grant *grant = grant_of(o->owners, o->kept.id);

        o->must_fail = grant->owner != o && grant->generation > o->kept_generation;
        position.partition_id = o->kept.id;
        position.offset = own_offset(o);
        q.group = (char *) GROUP;
        q.member = o->name;
        q.generation = o->kept_generation;
        q.position = &positions;
        q.n_position = 1;
        start_call(o, on_commit, o->kept.shard, FRAME_ORDERED_COMMIT, &q);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_owner *o = userdata;

        (void) t;
        if (o->kept.id != 0 && misbehaves(o, 3))
                send_commit(o);
        else if (holds(o, o->watched.id) && (o->watched_offset == UINT64_MAX || misbehaves(o, 3)))
                ask_for_offset(o);
        else
                send_member_request(o);
}

void sim_owners_start(struct sim_owners *os) {
        for (unsigned i = 0; i < SIM_OWNERS; i++) {
                struct sim_owner *o = os->members + i;

                o->owners = os;
                (void) snprintf(o->name, sizeof(o->name), "owner-%u", i);
                sim_actor_start(&o->actor, os->all, o->name, /* server= */ 0, on_timer, o);
                roster_connect(o->actor.roster);
                schedule(o);
        }
}

void sim_owners_kill(struct sim_owners *os) {
        for (struct sim_owner *o = os->members; o < os->members + SIM_OWNERS; o++) {
                if (!o->actor.process)
                        continue;
                sim_actor_kill(&o->actor);
                if (call_is_pending(&o->call))
                        call_cancel(&o->call);
                sim_actor_done(&o->actor);
        }
}

void sim_owners_calm(struct sim_owners *os) {
        os->is_calm = true;
        for (struct sim_owner *o = os->members; o < os->members + SIM_OWNERS; o++) {
                o->generation = 0;
                if (call_is_pending(&o->call)) {
                        call_cancel(&o->call);
                        schedule(o);
                }
        }
}

bool sim_owners_hold_all(const struct sim_owners *os, size_t n_partitions) {
        size_t n = 0, least = SIZE_MAX, most = 0;

        for (const struct sim_owner *o = os->members; o < os->members + SIM_OWNERS; o++) {
                if (o->generation == 0 || now_of(o) >= o->valid_usec)
                        return false;
                n += o->n_held;
                least = MIN(least, o->n_held);
                most = MAX(most, o->n_held);
        }
        return n == n_partitions && most - least <= 1;
}
