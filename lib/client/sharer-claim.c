/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Topics: metadata, then whether the group is there already, and where it begins in each partition that it
 * does not have; then its partitions are joined. Once in a while, and when a node does not know a partition
 * any more, metadata again. The invariants are in sharer-internal.h.
 */

#include "client/sharer-internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"

static void claim_drop_shares(struct claim *c) {
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                share_free(sh);
}

void claim_free(struct claim *c) {
        struct sharer *s = c->sharer;

        call_done(&c->call);
        io_timer_cancel(s->io, &c->timer);
        claim_drop_shares(c);
        if (c->state == CLAIM_FAILED && c->is_told)
                s->n_failed--;
        s->n_awaited -= c->is_awaited;
        if (!list_is_empty(&c->link))
                map_remove(&s->topics, &c->by_topic);
        list_remove(&c->link);
        assert(list_is_empty(&c->in_paused));
        mem_free(c->topic);
        mem_free(c);
}

/* In a while. */
static void claim_wait(struct claim *c, usec_t usec) {
        struct io *io = c->sharer->io;

        (void) io_timer_set(
                io, &c->timer, usec_add(io_now(io), usec)); /* else no later partitions */
}

/* The more topics there are the more seldom each is looked at. */
static usec_t claim_pause(const struct claim *c, usec_t usec) {
        return MIN(usec * (1 + c->sharer->topics.n_nodes / CONSUMER_TOPICS_AT_ONCE),
                   CONSUMER_METADATA_MAX_USEC);
}

/* Its partitions go, and it says why. What was handed out keeps its name. */
static void claim_fail(struct claim *c, int error, const char *text) {
        struct sharer *s = c->sharer;

        (void) snprintf(c->text, sizeof(c->text), "topic \"%s\": %s", c->topic, text);
        io_timer_cancel(s->io, &c->timer);
        call_cancel(&c->call);
        /* Where it is a member it would be given messages. */
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_say_goodbye(t, c);
        claim_drop_shares(c);
        c->state = CLAIM_FAILED;
        c->error = error;
        c->is_told = c->is_told || c->was_ready;
        s->n_failed += c->is_told;
        list_remove(&c->link); /* sharer_take() searches for failed claims from the front */
        list_prepend(&s->claims, &c->link);
}

/* What was asked for later partitions, or for a late topic, has failed, and is asked again in a while; at
 * the beginning it is told. */
static void claim_give_up(struct claim *c, int error, const char *text) {
        if (!c->was_ready && !c->is_late) {
                claim_fail(c, error, text);
                return;
        }
        c->state = c->was_ready ? CLAIM_READY : CLAIM_WAITING;
        claim_wait(c, c->was_ready ? CONSUMER_METADATA_USEC : CONSUMER_TOPIC_WAIT_USEC);
}

static void claim_call(struct claim *c,
                       uint64_t target,
                       enum claim_state state,
                       enum frame_type type,
                       const void *message) {
        struct sharer *s = c->sharer;
        int r;

        c->state = state;
        r = call_start(&c->call,
                       s->roster,
                       target,
                       type,
                       message,
                       usec_add(io_now(s->io), s->config.timeout_usec));
        if (r < 0)
                claim_give_up(c, r, r == -ENOMEM ? "out of memory" : "the request is too large");
}

void claim_ask_metadata(struct claim *c, uint64_t target) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        if (call_is_pending(&c->call) || c->state == CLAIM_FAILED)
                return;

        m.topic = &c->topic;
        m.n_topic = 1;
        claim_call(c, target, CLAIM_METADATA, FRAME_METADATA, &m);
}

/* ---- Joining ---- */

/* Whether the group may be new, and begins elsewhere than at the beginning. The first partition joins last
 * then: who finds the group there knows that what it does not have was added later. */
static bool claim_begins(const struct claim *c) {
        return !c->was_ready && !c->has_begun && c->from != CONSUMER_FROM_BEGINNING;
}

/* What joins by the same request is there at once. */
bool share_may_join(const struct share *sh) {
        if (!sh->is_resolved || sh->number > 0 || sh->is_joined || !claim_begins(sh->claim))
                return sh->is_resolved;
        LIST_FOREACH(&sh->claim->shares, other, struct share, of_claim)
                if (!other->is_joined && other->seat != sh->seat)
                        return false;
        return true;
}

/* All that is known of its partitions is known: they join. */
static void claim_join(struct claim *c) {
        bool is_pending = false;

        c->state = CLAIM_JOINING;
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (!sh->is_joined) {
                        is_pending = true;
                        sh->seat->needs_join = true;
                }
        if (!is_pending) {
                claim_on_joined(c, 0, "");
                return;
        }
        claim_wait(c, c->was_ready ? CONSUMER_METADATA_USEC : c->sharer->config.timeout_usec);
        LIST_FOREACH(&c->sharer->seats, t, struct seat, link)
                if (t->needs_join)
                        seat_join_new(t);
}

void claim_on_joined(struct claim *c, int error, const char *text) {
        if (error < 0) {
                claim_fail(c, error, text);
                return;
        }

        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (!sh->is_joined) {
                        if (sh->number == 0 && claim_begins(c) && share_may_join(sh))
                                sh->seat->needs_join = true; /* it was waited for */
                        return;
                }
        if (c->state != CLAIM_JOINING)
                return;
        c->state = CLAIM_READY;
        c->was_ready = true;
        claim_wait(c, claim_pause(c, CONSUMER_METADATA_USEC));
}

/* ---- Where a new group begins ---- */

/* For each partition: beginning, end, and the time where that is asked for. */
static size_t claim_n_queries(const struct claim *c) {
        return c->from == CONSUMER_FROM_TIME && !c->was_ready ? 3 : 2;
}

/* Those of one shard; then those of the next one. */
static void claim_ask_offsets(struct claim *c) {
        Drmq__Proto__OffsetsRequest m = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery *queries = NULL;
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery **pointers = NULL;
        size_t n_each = claim_n_queries(c), n = 0;
        uint64_t shard = UINT64_MAX;

        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (!sh->is_resolved)
                        shard = MIN(shard, sh->seat->shard);
        LIST_FOREACH(&c->shares, sh, struct share, of_claim) {
                sh->is_asked = !sh->is_resolved && sh->seat->shard == shard;
                n += sh->is_asked;
        }
        if (n == 0) {
                claim_join(c);
                return;
        }

        queries = new (Drmq__Proto__OffsetQuery, n * n_each);
        pointers = new (Drmq__Proto__OffsetQuery *, n * n_each);
        if (!queries || !pointers) {
                claim_give_up(c, -ENOMEM, "out of memory");
                return;
        }
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                for (size_t i = 0; sh->is_asked && i < n_each; i++) {
                        Drmq__Proto__OffsetQuery *q = &queries[m.n_query];

                        drmq__proto__offset_query__init(q);
                        q->partition_id = sh->id;
                        q->kind = (Drmq__Proto__OffsetKind) i;
                        q->time_ms = c->value;
                        pointers[m.n_query++] = q;
                }
        m.query = pointers;
        /* Else it is there on some shards when others refuse it. */
        if (!c->was_ready)
                m.group = c->sharer->group;
        claim_call(c, shard, CLAIM_OFFSETS, FRAME_OFFSETS, &m);
}

static uint64_t claim_first_offset(const struct claim *c, Drmq__Proto__OffsetAnswer *const *a) {
        uint64_t begin = a[0]->offset, end = a[1]->offset, value = (uint64_t) c->value;

        if (c->was_ready) /* added later: nothing of it is missed */
                return begin;

        switch (c->from) {
        case CONSUMER_FROM_END:
                return end;
        case CONSUMER_FROM_OFFSET:
                return MIN(MAX(value, begin), end);
        case CONSUMER_FROM_LAST:
                return end - begin > value ? end - value : begin;
        case CONSUMER_FROM_TIME:
                return MIN(MAX(a[2]->offset, begin), end);
        default:
                return 0; /* a new group then learns of the messages that were deleted before it */
        }
}

/* Who told of the partitions that are to be joined next had not heard that the topic was made anew. */
static void claim_begin_anew(struct claim *c) {
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (!sh->is_joined)
                        share_free(sh);
        claim_ask_metadata(c, ROSTER_SHARD_METADATA);
}

static void claim_on_offsets(struct claim *c, const Drmq__Proto__OffsetsResponse *m) {
        size_t n_each = claim_n_queries(c), at = 0;

        for (size_t i = 0; i < m->n_answer; i++) {
                const Drmq__Proto__OffsetAnswer *a = m->answer[i];
                uint32_t code = a->error ? a->error->code : DRMQ_ERROR_NONE;

                if (code == DRMQ_ERROR_UNKNOWN_PARTITION && !c->is_sure) {
                        claim_begin_anew(c);
                        return;
                }
                /* Where the end is damaged it is told how far it can be read: that will do. */
                if (code != DRMQ_ERROR_NONE && !(code == DRMQ_ERROR_DAMAGED && i % n_each == 1)) {
                        claim_give_up(c,
                                      drmq_error_to_errno(code),
                                      a->error->text && a->error->text[0] ? a->error->text
                                                                          : drmq_error_text(code));
                        return;
                }
        }
        LIST_FOREACH(&c->shares, sh, struct share, of_claim) {
                if (!sh->is_asked)
                        continue;
                if (m->n_answer - at < n_each || m->answer[at]->partition_id != sh->id ||
                    m->answer[at + 1]->offset < m->answer[at]->offset) {
                        claim_give_up(c, -EPROTO, "invalid response from the node");
                        return;
                }
                sh->anew_offset = claim_first_offset(c, m->answer + at);
                sh->first_offset = c->has_begun ? m->answer[at]->offset : sh->anew_offset;
                sh->is_resolved = true;
                at += n_each;
        }
        claim_ask_offsets(c);
}

/* ---- Is the group there already? ---- */

static void claim_ask_group(struct claim *c) {
        Drmq__Proto__GroupWhyRequest m = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;
        const struct share *first = NULL;
        bool is_known = !claim_begins(c);
        size_t n = 0;

        LIST_FOREACH(&c->shares, sh, struct share, of_claim) {
                if (sh->number == 0)
                        first = sh;
                is_known = is_known || sh->is_joined; /* by us, perhaps */
                n++;
        }
        if (is_known || !first || n == 1) {
                claim_ask_offsets(c);
                return;
        }

        m.group = c->sharer->group;
        m.partition_id = first->id;
        claim_call(c, first->seat->shard, CLAIM_GROUP, FRAME_GROUP_WHY, &m);
}

/* A partition that is not known is asked about again, with the offsets. */
static void claim_on_group(struct claim *c, int r, const char *text) {
        if (r < 0 && c->call.code != DRMQ_ERROR_UNKNOWN_GROUP &&
            c->call.code != DRMQ_ERROR_UNKNOWN_PARTITION) {
                claim_give_up(c, r, text);
                return;
        }
        c->has_begun = r >= 0;
        claim_ask_offsets(c);
}

/* ---- Partitions ---- */

/* What the topic's partitions are now, against what is known. Return: 0; the failure has been noted
 * otherwise. */
static int claim_compare(struct claim *c, const Drmq__Proto__Topic *topic) {
        for (size_t i = 0; i < topic->n_partition; i++) {
                const Drmq__Proto__Partition *p = topic->partition[i];
                struct share *sh = share_find(c->sharer, p->id);
                int r;

                if (sh && sh->claim == c && p->shard > sh->seat->shard) {
                        sh->next_shard = MAX(sh->next_shard, p->shard);
                        sh->seat->has_moving = true;
                        if (sh->fetch)
                                sh->fetch->is_changed = true;
                }
                if (sh && sh->claim == c)
                        continue;
                r = share_new(c, p, &sh);
                if (r == -ENOMEM) {
                        claim_give_up(c, r, "out of memory");
                        return r;
                }
                if (r < 0) {
                        claim_fail(c, -EPROTO, "invalid response from the node");
                        return -EPROTO;
                }
        }
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (sh->number >= topic->n_partition ||
                    topic->partition[sh->number]->id != sh->id) {
                        claim_fail(c, -ENOENT, "it was deleted and recreated");
                        return -ENOENT;
                }
        return 0;
}

/* Whether partitions that are known would not be there. */
static bool claim_would_lose(const struct claim *c, const Drmq__Proto__Topic *topic) {
        if (topic->error && topic->error->code != DRMQ_ERROR_NONE)
                return topic->error->code == DRMQ_ERROR_UNKNOWN_TOPIC;
        LIST_FOREACH((struct list *) &c->shares, sh, struct share, of_claim)
                if (sh->number >= topic->n_partition || topic->partition[sh->number]->id != sh->id)
                        return true;
        return false;
}

static void claim_on_metadata(struct claim *c, const Drmq__Proto__MetadataResponse *m) {
        const Drmq__Proto__Topic *topic = m->n_topic == 1 ? m->topic[0] : NULL;
        struct sharer *s = c->sharer;
        uint32_t code;

        if (!topic || !streq(topic->name, c->topic)) {
                claim_give_up(c, -EPROTO, "invalid response from the node");
                return;
        }

        if (claim_would_lose(c, topic) && !roster_is_sure(s->roster, c->call.target)) {
                claim_ask_metadata(c, ROSTER_SHARD_METADATA);
                return;
        }
        code = topic->error ? topic->error->code : DRMQ_ERROR_NONE;
        if (claim_would_lose(c, topic) && !c->was_ready && s->config.wait_for_topic) {
                LIST_FOREACH(&s->seats, t, struct seat, link)
                        seat_say_goodbye(t, c);
                claim_drop_shares(c); /* of one that was there for a moment */
                c->has_begun = false;
                c->state = CLAIM_WAITING;
                c->is_late = true;
                claim_wait(c, claim_pause(c, CONSUMER_TOPIC_WAIT_USEC));
                return;
        }
        if (drmq_error_is_retriable(code)) {
                claim_wait(c, CONSUMER_TOPIC_WAIT_USEC);
                return;
        }
        if (code != DRMQ_ERROR_NONE) {
                claim_fail(c,
                           drmq_error_to_errno(code),
                           c->was_ready && code == DRMQ_ERROR_UNKNOWN_TOPIC ? "it was deleted"
                           : topic->error->text && topic->error->text[0]    ? topic->error->text
                                                                         : drmq_error_text(code));
                return;
        }
        c->is_sure = roster_is_sure(s->roster, c->call.target);
        if (claim_compare(c, topic) >= 0)
                claim_ask_group(c);
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_move_shares(t);
}

static void on_claim_call(struct call *call,
                          int r,
                          const char *text,
                          const ProtobufCMessage *answer,
                          void *userdata) {
        struct claim *c = userdata;
        char words[CALL_TEXT_MAX];

        (void) snprintf(words, sizeof(words), "%s", r < 0 ? text : "");
        if (c->state == CLAIM_GROUP)
                claim_on_group(c, r, words);
        else if (call->code == DRMQ_ERROR_OTHER_MODE)
                claim_fail(c, r, words); /* as when it joins */
        else if (r < 0)
                claim_give_up(c, r, words);
        else if (c->state == CLAIM_METADATA)
                claim_on_metadata(c, (const void *) answer);
        else
                claim_on_offsets(c, (const void *) answer);
}

static void on_claim_timer(struct io_timer *t, void *userdata) {
        struct claim *c = userdata;
        char text[CALL_TEXT_MAX];
        int r;

        (void) t;
        if (c->state != CLAIM_JOINING || c->was_ready) {
                claim_ask_metadata(c, ROSTER_ANY);
                return;
        }
        LIST_FOREACH(&c->shares, sh, struct share, of_claim)
                if (!sh->is_joined && share_may_join(sh)) {
                        r = roster_describe(c->sharer->roster, sh->seat->shard, text, sizeof(text));
                        claim_give_up(c, r, text);
                        return;
                }
}

int claim_compare_topic(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct claim, by_topic)->topic);
}

struct claim *claim_find(const struct sharer *s, const char *topic) {
        struct map_node *n = map_find(&s->topics, topic);

        return n ? CONTAINER_OF(n, struct claim, by_topic) : NULL;
}

int claim_new(struct sharer *s, const char *topic, enum consumer_from from, int64_t value) {
        struct claim *c = new0(struct claim, 1);
        int r;

        if (!c)
                return -ENOMEM;
        c->topic = mem_strdup(topic);
        if (!c->topic) {
                mem_free(c);
                return -ENOMEM;
        }
        c->sharer = s;
        c->from = from;
        c->value = value;
        c->is_awaited = true;
        s->n_awaited++;
        list_init(&c->shares);
        list_init(&c->in_paused);
        call_init(&c->call, on_claim_call, c);
        c->timer = (struct io_timer){ .on_timer = on_claim_timer, .userdata = c };
        list_append(&s->claims, &c->link);
        r = map_insert(&s->topics, c->topic, &c->by_topic, /* ret_existing= */ NULL);
        assert(r >= 0); /* the caller has looked */

        claim_ask_metadata(c, ROSTER_ANY);
        if (c->state == CLAIM_FAILED) {
                r = c->error;
                claim_free(c);
                return r;
        }
        return 0;
}
