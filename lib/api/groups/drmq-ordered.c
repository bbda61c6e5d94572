/* SPDX-License-Identifier: Apache-2.0 */

/* Ordered groups. The client keeps no state about them: each call is complete in itself. */

#include <inttypes.h>
#include <stdlib.h>

#include "api/drmq-producer.h"
#include "api/groups/summaries.h"
#include "base/alloc.h"
#include "base/text/parse.h"

#define PARTITIONS_PER_REQUEST 10000u

static int check_name(drmq_client *c, const char *what, const char *name) {
        if (wide_name_is_valid(name))
                return 0;
        client_say(c, "the %s is not valid: " WIDE_NAME_RULE, what);
        return -EINVAL;
}

/* ---- Members ---- */

static int partition_compare(const void *a, const void *b) {
        const struct drmq_ordered_partition *x = a, *y = b;

        return strcmp(x->topic, y->topic) ?: CMP(x->partition, y->partition);
}

static int take_partitions(drmq_client *c,
                           const Drmq__Proto__OrderedMember *m,
                           struct drmq_ordered_member *to) {
        struct drmq_ordered_partition *ps = client_keep(c, (m->n_partition + 1) * sizeof(*ps));
        const char *topic = NULL;

        if (!ps)
                return client_no_memory(c);
        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__OrderedPartition *p = m->partition[i];

                if (!p->topic[0] && i == 0)
                        return client_no_sense(c);
                if (p->topic[0])
                        topic = client_keep_string(c, p->topic);
                if (!topic)
                        return client_no_memory(c);
                ps[i] = (struct drmq_ordered_partition){
                        .topic = topic,
                        .partition = p->number,
                        .partition_id = p->id,
                        .shard = p->shard,
                        .is_revoked = p->is_revoked,
                };
        }
        qsort(ps, m->n_partition, sizeof(*ps), partition_compare);
        to->partitions = ps;
        to->n_partitions = m->n_partition;
        return 0;
}

static int
take_member(drmq_client *c, const Drmq__Proto__OrderedMember *m, struct drmq_ordered_member *ret) {
        const char **topics = client_keep(c, (m->n_topic + 1) * sizeof(*topics));

        *ret = (struct drmq_ordered_member){
                .group = client_keep_string(c, m->group),
                .member = client_keep_string(c, m->member),
                .generation = m->generation,
                .session_usec = m->session_ms * USEC_PER_MSEC,
                .left_usec = m->left_usec,
                .n_pending = m->n_pending,
                .topics = topics,
                .n_topics = m->n_topic,
        };
        if (!topics || !ret->group || !ret->member)
                return client_no_memory(c);
        for (size_t i = 0; i < m->n_topic; i++) {
                topics[i] = client_keep_string(c, m->topic[i]);
                if (!topics[i])
                        return client_no_memory(c);
        }
        return take_partitions(c, m, ret);
}

struct member_call {
        drmq_client *client;
        struct drmq_ordered_member *member; /* NULL for a leave */
};

static int on_member(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OrderedMemberResponse *m = (const void *) answer;
        const struct member_call *call = userdata;

        if (r < 0 || !call->member)
                return r;
        if (!m->member)
                return client_no_sense(call->client);
        client_forget(call->client);
        return take_member(call->client, m->member, call->member);
}

static int call_member(drmq_client *c,
                       const char *group,
                       const char *member,
                       Drmq__Proto__OrderedMemberRequest *q,
                       struct drmq_ordered_member *ret) {
        struct member_call call = { c, ret };
        int r;

        r = check_name(c, "group name", group);
        if (r >= 0)
                r = check_name(c, "member id", member);
        if (r < 0)
                return r;
        q->group = (char *) group;
        q->member = (char *) member;
        return client_call_to(c, ROSTER_SHARD_METADATA, FRAME_ORDERED_MEMBER, q, on_member, &call);
}

_public_ int drmq_ordered_join(drmq_client *c,
                               const char *group,
                               const char *member,
                               const char *const *topics,
                               size_t n_topics,
                               uint64_t session_usec,
                               struct drmq_ordered_member *ret) {
        Drmq__Proto__OrderedMemberRequest q = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;

        assert_return(c && group && member && ret, -EINVAL);
        assert_return(topics || n_topics == 0, -EINVAL);

        q.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN;
        q.topic = (char **) topics;
        q.n_topic = n_topics;
        if (session_usec > 0)
                q.session_ms = (uint32_t) MIN(session_usec / USEC_PER_MSEC, UINT32_MAX) ?: 1;
        q.call = client_new_call(c);
        return call_member(c, group, member, &q, ret);
}

_public_ int drmq_ordered_heartbeat(drmq_client *c,
                                    const char *group,
                                    const char *member,
                                    uint64_t generation,
                                    struct drmq_ordered_member *ret) {
        Drmq__Proto__OrderedMemberRequest q = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;

        assert_return(c && group && member && ret, -EINVAL);

        q.generation = generation;
        return call_member(c, group, member, &q, ret);
}

_public_ int
drmq_ordered_leave(drmq_client *c, const char *group, const char *member, uint64_t generation) {
        Drmq__Proto__OrderedMemberRequest q = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        struct drmq_ordered_member now = { .generation = generation };
        int r = 0;

        assert_return(c && group && member, -EINVAL);

        /* The generation keeps a delayed request from removing a member that has joined again. */
        if (generation == 0)
                r = call_member(c, group, member, &q, &now);
        q.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE;
        q.generation = now.generation;
        if (r >= 0)
                r = call_member(c, group, member, &q, NULL);
        return r == -ESRCH ? 0 : r;
}

/* ---- Listing ---- */

struct listing {
        drmq_client *client;
        struct drmq_ordered_member *members;
        size_t n, n_allocated;
        const char *next_group;
};

static int on_listing(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OrderedGroupsResponse *m = (const void *) answer;
        struct listing *l = userdata;

        if (r < 0)
                return r;
        if (m->next_group[0] && strcmp(m->next_group, l->next_group) <= 0)
                return client_no_sense(l->client);
        l->next_group = client_keep_string(l->client, m->next_group);
        if (!l->next_group || !grow(l->members, l->n_allocated, l->n + m->n_member))
                return client_no_memory(l->client);
        for (size_t i = 0; r >= 0 && i < m->n_member; i++)
                r = take_member(l->client, m->member[i], l->members + l->n++);
        return r;
}

int client_add_ordered_members(drmq_client *c,
                               const char *group,
                               const struct drmq_ordered_member **ret,
                               size_t *ret_n) {
        Drmq__Proto__OrderedGroupsRequest q = DRMQ__PROTO__ORDERED_GROUPS_REQUEST__INIT;
        struct listing l = { .client = c, .next_group = "" };
        struct drmq_ordered_member *kept;
        int r;

        q.group = (char *) (group ?: "");
        do {
                q.from_group = (char *) l.next_group;
                r = client_call_to(
                        c, ROSTER_SHARD_METADATA, FRAME_ORDERED_GROUPS, &q, on_listing, &l);
        } while (r >= 0 && l.next_group[0]);

        kept = client_keep(c, (l.n + 1) * sizeof(*kept));
        if (kept && l.n > 0)
                memcpy(kept, l.members, l.n * sizeof(*kept));
        mem_free(l.members);
        if (r < 0)
                return r;
        if (!kept)
                return client_no_memory(c);
        *ret = kept;
        *ret_n = l.n;
        return 0;
}

_public_ int drmq_ordered_members(drmq_client *c,
                                  const char *group,
                                  const struct drmq_ordered_member **ret,
                                  size_t *ret_n) {
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = group ? check_name(c, "group name", group) : 0;
        if (r < 0)
                return r;
        client_forget(c);
        return client_add_ordered_members(c, group, ret, ret_n);
}

/* ---- Offsets ---- */

/* Partitions of one shard, and their rows in a request. */
struct offsets_batch {
        drmq_client *client;
        struct drmq_ordered_partition **partitions;
        size_t n;
};

static int on_metadata(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        const struct offsets_batch *b = userdata;
        struct drmq_ordered_partition *p = b->partitions[0];
        const Drmq__Proto__Topic *t;

        if (r < 0)
                return r;
        if (m->n_topic != 1)
                return client_no_sense(b->client);
        t = m->topic[0];
        if (t->error && t->error->code != DRMQ_ERROR_NONE) {
                client_say(b->client, "topic %.249s: %s", p->topic, t->error->text);
                return drmq_error_to_errno(t->error->code);
        }
        if (p->partition >= t->n_partition) {
                client_say(b->client, "topic %s has no partition %" PRIu32, p->topic, p->partition);
                return -ENXIO;
        }
        p->partition_id = t->partition[p->partition]->id;
        p->shard = t->partition[p->partition]->shard;
        return 0;
}

static int resolve(drmq_client *c, struct drmq_ordered_partition *p) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;

        assert_return(p->topic, -EINVAL);

        q.topic = (char **) &p->topic;
        q.n_topic = 1;
        q.current = true;
        return client_call(c, FRAME_METADATA, &q, on_metadata, &(struct offsets_batch){ c, &p, 1 });
}

static int shard_compare(const void *a, const void *b) {
        return CMP((*(struct drmq_ordered_partition *const *) a)->shard,
                   (*(struct drmq_ordered_partition *const *) b)->shard);
}

/* Calls @each with @request for every batch. */
static int for_each_batch(drmq_client *c,
                          struct drmq_ordered_partition *partitions,
                          size_t n,
                          int (*each)(struct offsets_batch *b, void *request),
                          void *request) {
        _cleanup_(mem_freep) struct drmq_ordered_partition **sorted =
                new0(struct drmq_ordered_partition *, n + 1);
        int r = 0;

        if (!sorted)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                sorted[i] = partitions + i;
                r = partitions[i].partition_id == 0 ? resolve(c, partitions + i) : 0;
                if (r < 0)
                        return r;
        }
        qsort(sorted, n, sizeof(struct drmq_ordered_partition *), shard_compare);
        for (size_t i = 0; r >= 0 && i < n;) {
                struct offsets_batch b = { c, sorted + i, 1 };

                while (i + b.n < n && b.n < PARTITIONS_PER_REQUEST &&
                       sorted[i + b.n]->shard == sorted[i]->shard)
                        b.n++;
                r = each(&b, request);
                i += b.n;
        }
        return r;
}

static int on_offsets(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PositionFetchResponse *m = (const void *) answer;
        const struct offsets_batch *b = userdata;

        if (r < 0)
                return r;
        if (m->n_position != b->n)
                return client_no_sense(b->client);
        for (size_t i = 0; i < b->n; i++) {
                b->partitions[i]->offset = m->position[i]->offset;
                b->partitions[i]->is_committed = m->position[i]->is_set;
                b->partitions[i]->is_pending = m->position[i]->is_pending;
        }
        return 0;
}

static int fetch_batch(struct offsets_batch *b, void *request) {
        _cleanup_(mem_freep) uint64_t *ids = new0(uint64_t, b->n);
        Drmq__Proto__PositionFetchRequest q = *(Drmq__Proto__PositionFetchRequest *) request;

        if (!ids)
                return client_no_memory(b->client);
        for (size_t i = 0; i < b->n; i++)
                ids[i] = b->partitions[i]->partition_id;
        q.partition_id = ids;
        q.n_partition_id = b->n;
        return client_call_to(
                b->client, b->partitions[0]->shard, FRAME_ORDERED_OFFSETS, &q, on_offsets, b);
}

static int fetch_offsets(drmq_client *c,
                         const char *group,
                         struct drmq_ordered_partition *partitions,
                         size_t n,
                         bool allow_pending) {
        Drmq__Proto__PositionFetchRequest q = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        int r;

        assert_return(c && group, -EINVAL);
        assert_return(partitions || n == 0, -EINVAL);

        q.group = (char *) group;
        q.allow_pending = allow_pending;
        r = check_name(c, "group name", group);
        return r < 0 ? r : for_each_batch(c, partitions, n, fetch_batch, &q);
}

_public_ int drmq_ordered_offsets(drmq_client *c,
                                  const char *group,
                                  struct drmq_ordered_partition *partitions,
                                  size_t n) {
        return fetch_offsets(c, group, partitions, n, /* allow_pending= */ false);
}

_public_ int drmq_ordered_peek_offsets(drmq_client *c,
                                       const char *group,
                                       struct drmq_ordered_partition *partitions,
                                       size_t n) {
        return fetch_offsets(c, group, partitions, n, /* allow_pending= */ true);
}

static int send_commit(struct offsets_batch *b, void *request, bool is_start) {
        _cleanup_(mem_freep) Drmq__Proto__Position *rows = new0(Drmq__Proto__Position, b->n);
        _cleanup_(mem_freep) Drmq__Proto__Position **pointers = new0(Drmq__Proto__Position *, b->n);
        Drmq__Proto__PositionCommitRequest q = *(Drmq__Proto__PositionCommitRequest *) request;

        if (!rows || !pointers)
                return client_no_memory(b->client);
        for (size_t i = 0; i < b->n; i++) {
                drmq__proto__position__init(rows + i);
                rows[i].partition_id = b->partitions[i]->partition_id;
                rows[i].offset = b->partitions[i]->offset;
                rows[i].start = is_start ? rows[i].offset + 1 : 0;
                pointers[i] = rows + i;
        }
        q.position = pointers;
        q.n_position = b->n;
        q.call = client_new_call(b->client);
        return client_call_to(b->client,
                              b->partitions[0]->shard,
                              FRAME_ORDERED_COMMIT,
                              &q,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
}

static int commit_batch(struct offsets_batch *b, void *request) {
        return send_commit(b, request, /* is_start= */ false);
}

static int start_batch(struct offsets_batch *b, void *request) {
        return send_commit(b, request, /* is_start= */ true);
}

static int commit(drmq_client *c,
                  Drmq__Proto__ProducerTransaction *transaction,
                  const char *group,
                  const char *member,
                  uint64_t generation,
                  struct drmq_ordered_partition *partitions,
                  size_t n,
                  int (*each)(struct offsets_batch *b, void *request)) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        int r;

        assert_return(c && group, -EINVAL);
        assert_return(partitions || n == 0, -EINVAL);
        assert_return(member || generation == 0, -EINVAL);

        q.group = (char *) group;
        q.transaction = transaction;
        q.member = (char *) (member ?: "");
        q.generation = generation;
        r = check_name(c, "group name", group);
        if (r >= 0 && member)
                r = check_name(c, "member id", member);
        return r < 0 ? r : for_each_batch(c, partitions, n, each, &q);
}

int ordered_commit_in(drmq_client *c,
                      Drmq__Proto__ProducerTransaction *transaction,
                      const char *group,
                      const char *member,
                      uint64_t generation,
                      struct drmq_ordered_partition *partitions,
                      size_t n) {
        return commit(c, transaction, group, member, generation, partitions, n, commit_batch);
}

_public_ int drmq_ordered_commit(drmq_client *c,
                                 const char *group,
                                 const char *member,
                                 uint64_t generation,
                                 struct drmq_ordered_partition *partitions,
                                 size_t n) {
        return ordered_commit_in(
                c, /* transaction= */ NULL, group, member, generation, partitions, n);
}

_public_ int drmq_ordered_start(drmq_client *c,
                                const char *group,
                                const char *member,
                                uint64_t generation,
                                struct drmq_ordered_partition *partitions,
                                size_t n) {
        return commit(
                c, /* transaction= */ NULL, group, member, generation, partitions, n, start_batch);
}

_public_ int drmq_ordered_reject(drmq_client *c,
                                 const char *group,
                                 const char *member,
                                 uint64_t generation,
                                 struct drmq_ordered_partition *partition,
                                 const struct drmq_ordered_rejection *rejection) {
        Drmq__Proto__OrderedRejectRequest q = DRMQ__PROTO__ORDERED_REJECT_REQUEST__INIT;
        int r;

        assert_return(c && group && member && partition && rejection, -EINVAL);
        assert_return(rejection->text || rejection->text_size == 0, -EINVAL);

        r = check_name(c, "group name", group);
        if (r >= 0)
                r = check_name(c, "member id", member);
        if (r >= 0 && partition->partition_id == 0)
                r = resolve(c, partition);
        if (r < 0)
                return r;

        q.group = (char *) group;
        q.member = (char *) member;
        q.generation = generation;
        q.partition_id = partition->partition_id;
        q.offset = rejection->offset;
        q.n_deliveries = rejection->n_deliveries;
        q.n_failures = rejection->n_failures;
        q.has_status = rejection->exit_status >= 0;
        q.exit_status = (uint32_t) MAX(rejection->exit_status, 0);
        q.text.len = MIN(rejection->text_size, (size_t) DRMQ_FAILURE_TEXT_MAX);
        if (q.text.len > 0)
                q.text.data = (uint8_t *) rejection->text + rejection->text_size - q.text.len;
        return client_call_to(c,
                              partition->shard,
                              FRAME_ORDERED_REJECT,
                              &q,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
}
