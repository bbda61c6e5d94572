/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of receivers.h. */
#include "drmqd/core/service/receivers.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/letter-readers.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/groups/queue-sync.h"
#include "drmqd/core/groups/settings.h"
#include "drmqd/core/groups/slots.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-receive.h"
#include "drmqd/core/service/groups/guessed.h"
#include "drmqd/core/service/service.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/leases/group-receive.h"

/* A queue that a limit holds back is checked this often, because no entry announces a new token. */
#define CHECK_USEC ((usec_t) GROUP_TICK_MS * USEC_PER_MSEC)
/* If an operation has leased nothing, the next one waits for a change of the group, or for this time. */
#define RETRY_USEC USEC_PER_SEC
/* A receive whose time is over waits this long for the leader to read the keys of new messages. */
#define KEYS_USEC USEC_PER_SEC
/* The workers of a paused group end their polls every second to report the pause. Each still counts
 * as a worker for this long, within which it polls again. */
constexpr usec_t REST_USEC = 2 * USEC_PER_SEC;
constexpr size_t RESTS_MAX = 1024;

/* A worker of a paused group between two of its polls. */
struct rest {
        struct list link;
        usec_t end_usec;
        uint64_t topic_id;
        struct receiver receiver;
        char group[]; /* followed by the receiver's name */
};

struct receivers {
        struct broker *broker;
        struct shard *shard;
        struct map queues;
        struct map by_member;
        struct list
                active; /* queues that have changed or are held back, least recently served first */
        bool has_news;
        uint64_t seen_index;
        struct io_timer timer;
        struct guess_budget guess_budget;
        struct list rests; /* oldest first */
        size_t n_rests;
};

struct queue_key {
        uint64_t topic_id; /* of partition 0 */
        const char *group;
        const uint64_t *ids; /* ascending */
        size_t n;
};

struct queue_watch {
        struct watch watch;
        struct queue *queue;
};

struct queue {
        struct map_node node;
        struct list active;
        struct receivers *all;
        struct queue_key key; /* owns what it points to */
        struct list waiting, taking;
        size_t n_receives;  /* also those whose operation is in flight */
        uint64_t n_claimed; /* the jobs that those will take */
        uint64_t n_changes;
        usec_t retry_usec;
        bool is_paused, has_failed;
        size_t n_watches; /* two for each partition: for its messages, and for its groups */
        struct queue_watch watches[] _counted_by_(n_watches);
};

struct receive {
        struct list link; /* queue.waiting; empty while its operation is in flight */
        struct list in_taking; /* queue.taking, while its operation is in flight */
        struct map_node by_member;
        struct group_ask ask;
        struct io_timer timer;
        struct request *request;
        Drmq__Proto__GroupReceiveRequest *message;
        struct queue *queue;
        uint64_t access_version; /* with which it was permitted */
        uint64_t n_claimed, n_changes;
        size_t n_joins; /* and their pauses and settings, before its operation */
        size_t poll_bytes;
        bool is_due, awaits_keys, has_waited, is_superseded;
};

/* The work that is available in a queue's partitions. */
struct supply {
        uint64_t n_jobs; /* within the limits */
        bool is_served;  /* this node leads all of them, on this shard */
        bool is_paused, is_limited, is_held_back, lacks_group, has_leases, has_keys, awaits_keys;
};

static struct group *group_at(const struct shard *s, const struct queue_key *key, size_t i) {
        return groups_find(&s->state->groups, key->ids[i], key->group);
}

static void supply_add(struct supply *y, struct shard *s, struct group *g, uint64_t n_claimed) {
        const int64_t now_ms = shard_timer_ms(s);
        /* After the clock was set back, it takes a receive to start the refills again. */
        const uint64_t room =
                MAX(group_limits_room(g, now_ms), (uint64_t) group_limits_are_ahead(g, now_ms));
        uint64_t n = group_n_leasable(g);

        /* A member with room gets a send before a receiver can, and a key is not known until the send is applied. */
        if (group_is_served(g) && !g->keys && list_is_empty(&g->turns))
                n += head_next_offset(&s->head, g->partition->id) - g->partition->next_offset;
        y->n_jobs = MIN(y->n_jobs + n, room); /* the groups share their pools */
        if (n > 0 && room <= n_claimed)
                g->limits.was_denied = y->is_held_back = true;
        y->is_limited |= room != UINT64_MAX;
        y->is_paused |= group_is_paused(g);
        y->has_leases |= g->n_leased > 0;
        y->has_keys |= g->keys != NULL;
        for (unsigned level = 0; g->keys && group_is_served(g) && level < PRIORITY_LEVELS; level++)
                y->awaits_keys |= group_keys_n_wanted(g, level) > 0;
}

static struct supply
supply_of(struct broker *b, struct shard *s, const struct queue_key *key, uint64_t n_claimed) {
        struct supply y = { .is_served = broker_refusal(b, s) == DRMQ_ERROR_NONE };

        for (size_t i = 0; y.is_served && i < key->n; i++) {
                struct group *g = group_at(s, key, i);

                y.is_served = broker_shard_number(b, key->ids[i]) == s->number;
                y.lacks_group |= !g;
                if (g)
                        supply_add(&y, s, g, n_claimed);
        }
        y.n_jobs -= MIN(y.n_jobs, n_claimed);
        if (y.is_held_back)
                slots_wake(s->slots);
        return y;
}

/* ---- Queues ---- */

static uint64_t topic_id_of(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp ? tp->topic->partitions[0]->id : 0;
}

static int queue_compare(const void *key, const struct map_node *n) {
        const struct queue_key *a = key, *b = &CONTAINER_OF(n, struct queue, node)->key;
        int r = CMP(a->topic_id, b->topic_id) ?: strcmp(a->group, b->group) ?: CMP(a->n, b->n);

        for (size_t i = 0; r == 0 && i < a->n; i++)
                r = CMP(a->ids[i], b->ids[i]);
        return r;
}

static void queue_activate(struct queue *u) {
        if (list_is_empty(&u->active))
                list_append(&u->all->active, &u->active);
        u->all->has_news = true;
}

static void queue_on_change(struct watch *w);

static void queue_watch(struct queue *u, size_t i) {
        struct shard *s = u->all->shard;
        const uint64_t id = u->key.ids[i / 2];

        u->watches[i].queue = u;
        u->has_failed |= watches_add(i % 2 == 0 ? &s->watches : &s->member_watches,
                                     &u->watches[i].watch,
                                     i % 2 == 0 ? id : watch_key_of_receivers(id),
                                     queue_on_change) < 0;
}

static void queue_on_change(struct watch *w) {
        const struct queue_watch *x = CONTAINER_OF(w, struct queue_watch, watch);
        struct queue *u = x->queue;

        queue_watch(u, (size_t) (x - u->watches));
        u->n_changes++;
        u->retry_usec = 0;
        queue_activate(u);
}

/* Takes *@ids if it creates the queue. Returns NULL without memory. */
static struct queue *queue_get(struct receivers *all, struct queue_key key, uint64_t **ids) {
        struct map_node *n = map_find(&all->queues, &key);
        struct queue *u;

        if (n)
                return CONTAINER_OF(n, struct queue, node);
        u = mem_alloc0(sizeof(*u) + 2 * key.n * sizeof(u->watches[0]));
        key.group = u ? mem_strdup(key.group) : NULL;
        if (!key.group)
                return mem_free(u);
        key.ids = TAKE_PTR(*ids);
        u->all = all;
        u->key = key;
        u->n_watches = 2 * key.n;
        list_init(&u->active);
        list_init(&u->waiting);
        list_init(&u->taking);
        (void) map_insert(&all->queues, &key, &u->node, NULL);
        for (size_t i = 0; i < u->n_watches; i++)
                queue_watch(u, i);
        return u;
}

static void queue_free(struct queue *u) {
        for (size_t i = 0; i < u->n_watches; i++)
                watch_cancel(&u->watches[i].watch);
        map_remove(&u->all->queues, &u->node);
        list_remove(&u->active);
        mem_free((void *) u->key.group);
        mem_free((void *) u->key.ids);
        mem_free(u);
}

static struct supply queue_supply(struct queue *u) {
        struct supply y = supply_of(u->all->broker, u->all->shard, &u->key, u->n_claimed);

        y.is_served &= !u->has_failed;
        if (y.n_jobs > 0 && io_now(u->all->broker->io) < u->retry_usec) {
                y.n_jobs = 0;
                y.is_held_back = true;
        }
        return y;
}

/* ---- Rests ---- */

static void rest_free(struct receivers *all, struct rest *x) {
        list_remove(&x->link);
        all->n_rests--;
        mem_free(x);
}

static bool rest_is_of(const struct rest *x, uint64_t topic_id, const char *group) {
        return x->topic_id == topic_id && streq(x->group, group);
}

static struct receiver receiver_of(const struct receive *v) {
        const Drmq__Proto__GroupJoinRequest *q = v->message->join;

        return (struct receiver){ q->name,
                                  q->member,
                                  q->window,
                                  list_is_empty(&v->link) ? RECEIVER_TAKING : RECEIVER_WAITING };
}

/* Removes the struct rest of the worker that has sent @v, and all that have expired. */
static void rests_end(const struct receive *v) {
        const struct queue *u = v->queue;
        const usec_t now = io_now(u->all->broker->io);

        LIST_FOREACH(&u->all->rests, x, struct rest, link)
                if (x->end_usec <= now || (rest_is_of(x, u->key.topic_id, u->key.group) &&
                                           streq(x->receiver.name, v->message->join->name)))
                        rest_free(u->all, x);
}

/* Keeps counting the worker of @v until its next poll. If there is no room for that, it is not
 * counted meanwhile. */
static void rest_begin(const struct receive *v) {
        const char *name = v->message->join->name;
        const struct queue *u = v->queue;
        struct rest *x;

        rests_end(v);
        x = u->all->n_rests < RESTS_MAX
                    ? mem_alloc(sizeof(*x) + strlen(u->key.group) + strlen(name) + 2)
                    : nullptr;
        if (!x)
                return;
        x->end_usec = usec_add(io_now(u->all->broker->io), REST_USEC);
        x->topic_id = u->key.topic_id;
        x->receiver = receiver_of(v);
        x->receiver.state = RECEIVER_RESTING;
        x->receiver.name = memcpy(
                mempcpy(x->group, u->key.group, strlen(u->key.group) + 1), name, strlen(name) + 1);
        list_append(&u->all->rests, &x->link);
        u->all->n_rests++;
}

/* ---- One receive ---- */

static int member_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct receive, by_member)->message->join->member);
}

static struct member *holder_at(const struct receive *v, size_t i) {
        const struct group *g = group_at(v->queue->all->shard, &v->queue->key, i);

        return g ? group_find_member(g, receiver_holder(v->message->join->member)) : NULL;
}

/* Returns the request, for the caller to end. An empty queue is freed by receivers_settle(). */
static struct request *receive_free(struct receive *v) {
        struct receivers *all = v->queue->all;
        struct request *r = v->request;

        if (!v->is_superseded)
                map_remove(&all->by_member, &v->by_member);
        list_remove(&v->link);
        list_remove(&v->in_taking);
        io_timer_cancel(all->broker->io, &v->timer);
        budget_release(&all->broker->polls, v->poll_bytes);
        if (--v->queue->n_receives == 0)
                queue_activate(v->queue);
        message_free(v->message);
        mem_free(v);
        r->on_gone = NULL;
        return r;
}

static bool receive_is_permitted(const struct receive *v) {
        return v->access_version == auth_state(v->request->broker)->version;
}

/* Hands the request to a fetch. @result: of its operation, or GROUP_STALE if it has had none. */
static void receive_respond(struct receive *v, enum group_result result) {
        _cleanup_(message_freep) Drmq__Proto__GroupReceiveRequest *q = TAKE_PTR(v->message);
        const struct shard *s = v->queue->all->shard;
        const struct receive_outcome outcome = {
                .shard = s->number,
                .term = s->raft ? raft_term(s->raft) : 0,
                .has_leases = result != GROUP_STALE && !v->is_superseded,
                .may_return = result == GROUP_DONE,
                .has_waited = v->has_waited,
                .must_repeat = !receive_is_permitted(v),
        };

        fetch_receive(receive_free(v), q, &outcome);
}

static void receive_decide(struct receive *v, bool is_eager);

/* Whether its join has created a group that has missed messages. */
static bool receive_is_late(const struct receive *v) {
        for (size_t i = 0; v->n_joins > 0 && i < v->queue->key.n; i++) {
                const struct group *g = group_at(v->queue->all->shard, &v->queue->key, i);

                if (g && g->unreported.n > 0 && g->unreported.is_missed)
                        return true;
        }
        return false;
}

static void receive_on_logged(struct group_ask *ask, int error, const uint8_t *results) {
        struct receive *v = CONTAINER_OF(ask, struct receive, ask);
        const enum group_result result = error < 0 ? GROUP_STALE : results[v->n_joins];
        struct queue *u = v->queue;
        struct shard *s = u->all->shard;

        list_remove(&v->in_taking);
        u->n_claimed -= v->n_claimed;
        if (result != GROUP_STALE)
                list_remove(&u->active); /* other queues under the same limit go first */
        queue_activate(u);
        if (error < 0) {
                const enum drmq_error code = broker_outcome(s, error);

                request_fail_of(receive_free(v), s->number, code, "%s", drmq_error_text(code));
                return;
        }
        /* A join that was logged after the deletion of its topic has created the partition again. */
        if (v->n_joins > 0 && topic_id_of(u->all->broker, u->key.ids[0]) == 0)
                (void) topics_reconcile(u->all->broker);
        for (size_t i = 0; i < u->key.n; i++) {
                struct member *m = holder_at(v, i);

                if (m && v->request->conn)
                        dead_letters_charge(m->group, v->request->conn);
                if (m && result == GROUP_ALREADY)
                        LIST_FOREACH(&m->leases, l, struct lease, of_member) {
                                lease_send_again(l, l->first);
                                coordinator_extend(s->coordinator, l);
                        }
        }

        if (result != GROUP_STALE || !v->request->conn || receive_is_late(v)) {
                receive_respond(v, result);
                return;
        }
        if (v->n_changes == u->n_changes && !queue_supply(u).is_held_back)
                u->retry_usec = usec_add(io_now(s->io),
                                         queue_supply(u).is_limited ? CHECK_USEC : RETRY_USEC);
        receive_decide(v, /* is_eager= */ false);
}

/* Whether a join must create the group, or change it as a new member would. */
static bool receive_needs_join(const struct receive *v) {
        const Drmq__Proto__GroupSettings *settings = v->message->join->settings;

        for (size_t i = 0; i < v->queue->key.n; i++) {
                const struct group *g = group_at(v->queue->all->shard, &v->queue->key, i);

                if (!g || g->is_reserved || g->flags & GROUP_MIRRORED ||
                    letter_reader_is_new(v->queue->all->broker,
                                         v->queue->all->shard,
                                         v->message->join,
                                         v->queue->key.ids[i]))
                        return true;
                if (settings && settings->tries > 0 && g->queue.lease_ms == 0 &&
                    group_rules_of(g)->tries == 0 &&
                    (settings->tries != g->settings.tries || g->flags & GROUP_CONFIGURED_TRIES))
                        return true;
        }
        return false;
}

/* Returns how many of the @n_jobs it will take. */
static uint64_t receive_propose(struct receive *v, uint64_t n_jobs, bool joins) {
        const Drmq__Proto__GroupJoinRequest *q = v->message->join;
        struct queue *u = v->queue;
        struct coordinator *c = u->all->shard->coordinator;

        list_remove(&v->link);
        list_append(&u->taking, &v->in_taking);
        v->n_claimed = MIN(n_jobs, (uint64_t) q->window);
        u->n_claimed += v->n_claimed;
        v->n_changes = u->n_changes;
        v->n_joins = joins ? u->key.n : 0;
        for (size_t i = 0; i < v->n_joins; i++)
                queues_log_late(u->all->broker, u->all->shard, q->group, u->key.ids[i]);
        coordinator_ask(c, &v->ask, receive_on_logged);
        for (size_t i = 0; i < v->n_joins; i++)
                group_write_join(coordinator_write(c),
                                 &(struct group_join){
                                         .group = q->group,
                                         .partition_id = u->key.ids[i],
                                         .member = q->member,
                                         .name = q->name,
                                         .settings.tries = q->settings ? q->settings->tries : 0,
                                 });
        v->n_joins += pauses_log(u->all->broker, u->all->shard, q->group, u->key.ids, v->n_joins);
        if (joins) {
                v->n_joins += settings_log_queues(
                        u->all->broker, u->all->shard, q->group, u->key.ids, u->key.n);
                v->n_joins +=
                        letter_reader_log(u->all->broker, u->all->shard, q, u->key.ids, u->key.n);
        }
        group_write_receive(coordinator_write(c),
                            &(struct group_receive){ .group = q->group,
                                                     .name = q->name,
                                                     .member = q->member,
                                                     .n_max = q->window,
                                                     .lease_ms = v->message->lease_ms,
                                                     .confirms_from = q->confirms_from,
                                                     .partition_ids = u->key.ids,
                                                     .n_partitions = u->key.n });
        return v->n_claimed;
}

/* Returns false if there is no memory for another long poll. */
static bool receive_park(struct receive *v) {
        struct request *r = v->request;
        const size_t n_bytes = sizeof(*v) + sizeof(*r) + sizeof(struct queue) +
                               v->queue->key.n * (sizeof(Drmq__Proto__GroupJoinPartition) +
                                                  2 * sizeof(struct queue_watch));
        struct io *io = r->broker->io;

        if (v->poll_bytes == 0 && reserve_charge_poll(r->broker, r->conn, n_bytes) < 0)
                return false;
        v->poll_bytes = n_bytes;
        request_recharge(r, 0);
        if (v->is_due && io_timer_set(io, &v->timer, usec_add(io_now(io), KEYS_USEC)) < 0)
                return false;
        v->awaits_keys = v->is_due;

        list_remove(&v->link);
        if (v->is_due || v->has_waited)
                list_prepend(&v->queue->waiting, &v->link);
        else
                list_append(&v->queue->waiting, &v->link);
        v->has_waited = !v->is_due;
        if (v->message->is_paused)
                rests_end(v);
        queue_activate(v->queue);
        return true;
}

/* Proposes the receive, responds to it, or lets it wait. @is_eager: the entries in flight may bring it a job. */
static void receive_decide(struct receive *v, bool is_eager) {
        struct queue *u = v->queue;
        const struct supply y = queue_supply(u);
        const bool may_lease = y.is_served && !v->is_superseded && !v->request->is_hurried &&
                               receive_is_permitted(v);
        const bool is_first = list_is_empty(&u->waiting);
        const bool may_wait = v->is_due ? y.awaits_keys && !v->awaits_keys
                                        : y.is_paused == v->message->is_paused || y.n_jobs > 0;

        if (may_lease && (is_eager || (y.n_jobs > 0 && (is_first || v->is_due))))
                (void) receive_propose(v, y.n_jobs, /* joins= */ false);
        else if (!may_lease || !may_wait || y.lacks_group || !receive_park(v))
                receive_respond(v, GROUP_STALE);
        else if (is_first)
                u->is_paused = y.is_paused;
}

static void receive_on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct receive *v = userdata;
        struct broker *b = v->request->broker;

        v->is_due = true;
        if (!list_is_empty(&v->link))
                receive_decide(v, /* is_eager= */ false);
        broker_settle(b);
}

static void receive_on_gone(struct request *r) {
        struct receive *v = r->userdata;

        if (!list_is_empty(&v->link))
                request_drop(receive_free(v));
}

void receivers_hurry(struct request *r) {
        struct receive *v = r->on_gone == receive_on_gone ? r->userdata : NULL;

        r->is_hurried = true;
        if (!v || list_is_empty(&v->link))
                return;
        if (v->message->is_paused)
                rest_begin(v);
        receive_respond(v, GROUP_STALE);
}

/* I3. Returns whether an earlier request of the member has leases, or may be about to get some. */
static bool receive_supersede(struct receive *v) {
        struct receivers *all = v->queue->all;
        const uint64_t member = v->message->join->member;
        struct map_node *n = map_find(&all->by_member, &member);
        bool is_repeated = false;

        if (n) {
                struct receive *earlier = CONTAINER_OF(n, struct receive, by_member);

                map_remove(&all->by_member, n);
                earlier->is_superseded = true;
                is_repeated = list_is_empty(&earlier->link);
                if (!is_repeated)
                        receive_respond(earlier, GROUP_STALE);
        }
        (void) map_insert(&all->by_member, &member, &v->by_member, NULL);
        for (size_t i = 0; !is_repeated && i < v->queue->key.n; i++)
                is_repeated = holder_at(v, i);
        if (is_repeated)
                fetch_receive_supersede(all->broker, member);
        return is_repeated;
}

static void receive_begin(struct receive *v) {
        struct request *r = v->request;
        struct shard *s = v->queue->all->shard;
        const usec_t wait_usec = MIN(v->message->wait_ms * USEC_PER_MSEC, r->broker->poll_usec_max);
        const bool is_repeated = receive_supersede(v), joins = receive_needs_join(v);
        struct supply y;

        frame_done(&r->frame);
        r->userdata = v;
        r->on_gone = receive_on_gone;
        v->is_due = wait_usec == 0 ||
                    io_timer_set(s->io, &v->timer, usec_add(io_now(s->io), wait_usec)) < 0;
        if (is_repeated || (joins && !r->is_hurried)) {
                (void) receive_propose(v, queue_supply(v->queue).n_jobs, joins);
                return;
        }
        if (coordinator_is_at_rest(s->coordinator)) {
                receive_decide(v, /* is_eager= */ false);
                return;
        }
        /* The end of a lease may be on its way, such as the acknowledgement that came with this request. */
        y = queue_supply(v->queue);
        receive_decide(v, y.has_leases && (v->is_due || y.has_keys));
}

/* ---- All of a shard ---- */

static void receivers_on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct receivers *all = userdata;

        all->has_news = true;
        broker_settle(all->broker);
}

static struct receivers *receivers_get(struct broker *b, struct shard *s) {
        struct receivers *all = s->receivers;

        if (all)
                return all;
        all = new0(struct receivers, 1);
        if (!all)
                return NULL;
        all->broker = b;
        all->shard = s;
        map_init(&all->queues, queue_compare);
        map_init(&all->by_member, member_compare);
        list_init(&all->active);
        list_init(&all->rests);
        all->timer = (struct io_timer){ .on_timer = receivers_on_timer, .userdata = all };
        return s->receivers = all;
}

void receivers_add(struct request *r,
                   struct shard *s,
                   Drmq__Proto__GroupReceiveRequest *q,
                   uint64_t *ids) {
        const struct queue_key key = {
                topic_id_of(r->broker, ids[0]), q->join->group, ids, q->join->n_partition
        };
        struct receive *v = receivers_get(r->broker, s) ? new0(struct receive, 1) : NULL;
        struct queue *u = v ? queue_get(s->receivers, key, &ids) : NULL;

        mem_free(ids);
        if (!u) {
                mem_free(v);
                message_free(q);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        guess_correct(r->broker, s, q->join, &s->receivers->guess_budget);
        u->n_receives++;
        list_init(&v->link);
        list_init(&v->in_taking);
        v->timer = (struct io_timer){ .on_timer = receive_on_timer, .userdata = v };
        v->request = r;
        v->message = q;
        v->queue = u;
        v->access_version = auth_state(r->broker)->version;
        receive_begin(v);
}

bool receivers_find_nothing(struct shard *s, const char *group, const uint64_t *ids, size_t n) {
        for (size_t i = 0; i < n; i++) {
                struct group *g = groups_find(&s->state->groups, ids[i], group);

                if (!g || group_n_leasable(g) > 0)
                        return false;
        }
        return true;
}

void receivers_on_send(struct shard *s, uint64_t partition_id) {
        if (s->receivers && s->receivers->queues.n_nodes > 0)
                watches_wake(&s->member_watches, watch_key_of_receivers(partition_id));
}

/* I2. Returns whether the queue must be checked again even if its partitions do not change. */
static bool queue_serve(struct queue *u) {
        struct supply y;
        struct receive *v;

        if (list_is_empty(&u->waiting))
                return false;
        y = queue_supply(u);
        while ((v = list_first(&u->waiting, struct receive, link)))
                if (y.is_served && y.n_jobs > 0 && receive_is_permitted(v))
                        y.n_jobs -= receive_propose(v, y.n_jobs, /* joins= */ false);
                else if (!y.is_served || y.n_jobs > 0 || y.lacks_group ||
                         y.is_paused != u->is_paused || (v->is_due && !y.awaits_keys))
                        receive_respond(v, GROUP_STALE);
                else
                        break;
        u->is_paused = y.is_paused;
        return v && (y.is_held_back || (y.is_limited && u->n_claimed > 0));
}

void receivers_settle(struct shard *s) {
        struct receivers *all = s->receivers;

        if (!all || list_is_empty(&all->active) ||
            (!all->has_news && all->seen_index == s->state->index))
                return;
        all->seen_index = s->state->index;
        LIST_FOREACH(&all->active, u, struct queue, active) {
                if (!queue_serve(u))
                        list_remove(&u->active);
                if (u->n_receives == 0)
                        queue_free(u);
        }
        all->has_news = false;
        /* If the timer cannot be set, the queues are checked when their receives end. */
        if (!list_is_empty(&all->active) && !heap_node_is_linked(&all->timer.node))
                (void) io_timer_set(s->io, &all->timer, usec_add(io_now(s->io), CHECK_USEC));
}

void receivers_stop(struct shard *s) {
        if (!s->receivers)
                return;
        MAP_FOREACH(&s->receivers->queues, n)
                queue_activate(CONTAINER_OF(n, struct queue, node));
}

void receivers_free(struct shard *s) {
        struct receivers *all = s->receivers;

        if (!all)
                return;
        MAP_FOREACH(&all->queues, n) {
                struct queue *u = CONTAINER_OF(n, struct queue, node);

                LIST_FOREACH(&u->waiting, v, struct receive, link)
                        request_fail_of(receive_free(v),
                                        s->number,
                                        DRMQ_ERROR_NOT_LEADER,
                                        "This node no longer leads the shard");
                assert(u->n_receives == 0);
                queue_free(u);
        }
        LIST_FOREACH(&all->rests, x, struct rest, link)
                rest_free(all, x);
        io_timer_cancel(s->io, &all->timer);
        s->receivers = mem_free(all);
}

/* ---- Reports ---- */

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* Returns the group's next queue after @u, which may be NULL. It has several only while its topic changes. */
static struct queue *next_queue(const struct shard *s, const struct group *g, struct queue *u) {
        struct queue_key key = { .group = g->name };

        if (!s->receivers)
                return NULL;
        key.topic_id = topic_id_of(s->receivers->broker, g->partition->id);
        for (struct map_node *n = u ? map_next(&u->node) : map_find_ge(&s->receivers->queues, &key);
             n;
             n = map_next(n)) {
                u = CONTAINER_OF(n, struct queue, node);
                if (u->key.topic_id != key.topic_id || !streq(u->key.group, g->name))
                        break;
                if (bsearch(&g->partition->id, u->key.ids, u->key.n, sizeof(uint64_t), id_compare))
                        return u;
        }
        return NULL;
}

size_t receivers_count(const struct shard *s, const struct group *g) {
        size_t n = 0;

        for (struct queue *u = NULL; (u = next_queue(s, g, u));)
                n += u->n_receives;
        return n;
}

int receivers_visit(const struct shard *s,
                    const struct group *g,
                    int (*visit)(const struct receiver *v, void *userdata),
                    void *userdata) {
        int r = 0;

        for (struct queue *u = NULL; (u = next_queue(s, g, u));) {
                LIST_FOREACH(&u->waiting, v, struct receive, link)
                        r = r ?: visit((const struct receiver[]){ receiver_of(v) }, userdata);
                LIST_FOREACH(&u->taking, v, struct receive, in_taking)
                        r = r ?: visit((const struct receiver[]){ receiver_of(v) }, userdata);
        }
        if (!s->receivers || !group_is_paused(g))
                return r;

        const uint64_t topic_id = topic_id_of(s->receivers->broker, g->partition->id);

        LIST_FOREACH(&s->receivers->rests, x, struct rest, link)
                if (r == 0 && x->end_usec > io_now(s->io) && rest_is_of(x, topic_id, g->name))
                        r = visit(&x->receiver, userdata);
        return r;
}
