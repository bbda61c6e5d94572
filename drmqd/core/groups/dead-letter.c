/* SPDX-License-Identifier: Apache-2.0 */
/*
 *  I1  One round runs at a time: it makes letters one by one, and logs them in one entry. Their messages are
 *      dying until that is applied.
 *  I2  Only what is damaged on every replica is given up, and counted as lost.
 *  I3  A batch is unpacked once, by a job, for all messages of it that are dying in a row: it may be
 *      large, and the loop has other things to do. A compressed one is kept for LINGER_USEC, because more of its
 *      messages often follow.
 *  I4  An intact batch that cannot be decoded becomes a dead letter with its raw bytes. One letter covers
 *      all offsets of the batch that are dying in a row.
 */
#include "drmqd/core/groups/dead-letter.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/envelopes.h"
#include "drmqd/core/groups/letter.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"

/* Where something is in the way (no topic yet, a full disk) it is tried again after this. */
#define RETRY_USEC (100 * USEC_PER_MSEC)
#define CALL_USEC (5 * USEC_PER_SEC)
/* That there is no room for a topic is said this often. */
#define TOLD_USEC (10 * USEC_PER_MINUTE)
/* It is a problem for this long after the last attempt. */
#define NO_ROOM_USEC (3 * USEC_PER_SEC)
/* A round ends when it reaches either of these. */
#define ROUND_LETTERS_MAX 128u
#define ROUND_BYTES ((size_t) 1 << 20)
constexpr usec_t LINGER_USEC = USEC_PER_SEC;

struct dead_letters {
        struct broker *broker;
        struct shard *shard;
        struct coordinator *coordinator;
        bool is_leading;
        bool is_busy; /* I1 */
        struct addressed_letter letters[ROUND_LETTERS_MAX];
        struct group_settle outcomes[ROUND_LETTERS_MAX];
        unsigned n_letters;
        size_t n_bytes;
        /* The current message. */
        uint64_t group_id;
        uint32_t n_resets;
        uint64_t offset;
        uint64_t last_offset; /* that the letter covers: the same as offset, unless is_raw */
        bool is_raw;          /* I4 */
        struct io_job job;
        /* What was read last, and goes on being read (I3). The job's as long as it runs. */
        struct log_read *read; /* NULL: nothing */
        uint64_t partition_id;
        char group[TOPIC_NAME_MAX + 1]; /* whose envelopes are opened */
        struct batch_view view;
        /* A shallow copy of the iterator at the start of the batch is kept in first_record, for
         * rewind_batch(). */
        struct batch_iterator records, first_record;
        bool is_unpacked;
        uint64_t next_offset; /* records before it are gone by */
        struct io_timer retry, linger;
        struct waiter waiter;
        struct group_ask ask;
        struct node_call call; /* to who makes topics */
        uint64_t call_group_id;
        usec_t lacks_room_until_usec;
        usec_t told_usec; /* that there is no room; 0: never */
};

static void dead_letters_on_retry(struct io_timer *t, void *userdata);
static void on_linger(struct io_timer *, void *userdata);
static int read_job_run(struct io_job *job);
static void read_job_done(struct io_job *job, int r);

int dead_letters_new(struct broker *b,
                     struct shard *s,
                     struct coordinator *c,
                     struct dead_letters **ret) {
        struct dead_letters *d = new0(struct dead_letters, 1);

        if (!d)
                return -ENOMEM;

        d->broker = b;
        d->shard = s;
        d->coordinator = c;
        d->retry = (struct io_timer){ .on_timer = dead_letters_on_retry, .userdata = d };
        d->linger = (struct io_timer){ .on_timer = on_linger, .userdata = d };
        d->job.run = read_job_run;
        d->job.done = read_job_done;
        list_init(&d->waiter.link);
        list_init(&d->ask.link);
        *ret = d;
        return 0;
}

static void forget_batch(struct dead_letters *d) {
        if (d->is_unpacked)
                batch_iterator_done(&d->records);
        d->is_unpacked = false;
        d->read = log_read_free(d->read);
}

static void on_linger(struct io_timer *, void *userdata) {
        struct dead_letters *d = userdata;

        if (!d->is_busy)
                forget_batch(d);
}

/* I3. Returns whether to keep the decompressed batch although no message is waiting to be
 * dead-lettered. If so, it starts the timer that frees the batch. */
static bool lingers(struct dead_letters *d) {
        struct io *io = d->broker->io;

        return d->is_unpacked && batch_codec(&d->view) != CODEC_NONE &&
               (heap_node_is_linked(&d->linger.node) ||
                io_timer_set(io, &d->linger, usec_add(io_now(io), LINGER_USEC)) >= 0);
}

static void forget_letters(struct dead_letters *d) {
        while (d->n_letters > 0)
                slice_done(&d->letters[--d->n_letters].batch);
        d->n_bytes = 0;
}

/* Lets the other groups go before the current one. */
static void end_turn(struct dead_letters *d) {
        struct groups *gs = &d->shard->state->groups;
        struct group *g = groups_find_id(gs, d->group_id);

        if (g && !list_is_empty(&g->dying)) {
                list_remove(&g->dying);
                list_append(&gs->dying, &g->dying);
        }
}

/* It may take long, and what was read keeps the disk space of all segments that there were. */
static void try_again(struct dead_letters *d) {
        forget_batch(d);
        end_turn(d);
        d->is_busy = false;
        (void) io_timer_set(d->broker->io, &d->retry, usec_add(io_now(d->broker->io), RETRY_USEC));
}

static void dead_letters_on_retry(struct io_timer *t, void *userdata) {
        struct dead_letters *d = userdata;

        (void) t;
        dead_letters_go_on(d);
        broker_settle(d->broker);
}

/* The group, while the message is still dying. */
static struct group *dying_group(const struct dead_letters *d, struct group_settle q) {
        struct group *g = groups_find_id(&d->shard->state->groups, q.group_id);
        const struct waiting *w = g && g->n_resets == q.n_resets ? group_waiting(g, q.first) : NULL;

        return w && w->state == WAITING_DYING ? g : NULL;
}

/* ---- Where it goes ---- */

/* Returns the dead-letter queue of an SQS queue, or else dlq.GROUP.TOPIC. @g: NULL for an ordered group. */
static const char *target_name(const struct dead_letters *d,
                               const char *group,
                               const struct group *g,
                               const struct topic *source,
                               char name[static DEAD_LETTER_NAME_SIZE]) {
        const struct topic *t =
                g && g->queue.lease_ms > 0
                        ? queue_dead_target(broker_metadata_state(d->broker), source)
                        : NULL;

        return t ? memcpy(name, t->name, strlen(t->name) + 1)
                 : dead_letter_name(group, source->name, name);
}

/* There are as many partitions as there may be: what is dying waits, and somebody has to know. */
static void on_no_room(struct dead_letters *d, struct group *g) {
        const usec_t now = io_now(d->broker->io);
        const struct topic_partition *source =
                g ? state_topic_partition(broker_metadata(d->broker)->state, g->partition->id)
                  : NULL;
        char name[DEAD_LETTER_NAME_SIZE];

        d->lacks_room_until_usec = now + NO_ROOM_USEC;
        if (g)
                g->lacks_topic = true;
        if (!source || (d->told_usec > 0 && usec_sub(now, d->told_usec) < TOLD_USEC))
                return;
        d->told_usec = now;
        trace(d->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_DEAD_LETTERS_WAIT,
              FIELDS(FIELD_SHARD(d->shard->number),
                     FIELD_TOPIC(source->topic->name),
                     FIELD_GROUP(g->name)),
              "Dead letters of group %s from topic %s are waiting: topic "
              "%s cannot be created because the partition limit is reached (limits.partitions), or the group's user has used its share",
              g->name,
              source->topic->name,
              target_name(d, g->name, g, source->topic, name));
}

bool dead_letters_lack_room(const struct dead_letters *d) {
        return io_now(d->broker->io) < d->lacks_room_until_usec;
}

void dead_letters_charge(struct group *g, struct conn *c) {
        g->charged_user_id = reserve_user(c);
        g->has_charged_user = c;
}

/* A new leader does not know a group's user until a member joins. */
static uint64_t charged_user(const struct broker *b, const struct group *g, struct conn *c) {
        if (!g)
                return reserve_user(c);
        return g->has_charged_user ? g->charged_user_id
               : auth_is_in_use(b) ? RESERVE_UNKNOWN_USER
                                   : 0;
}

/* Whether it is there now is seen by the retry. */
static void on_topic_made(struct node_call *c, struct node_response *response) {
        struct dead_letters *d = CONTAINER_OF(c, struct dead_letters, call);
        const Drmq__Proto__TopicCreateResponse *m = response->message;

        if (response->error == DRMQ_ERROR_NONE && m->n_topic == 1 && m->topic[0]->error &&
            m->topic[0]->error->code == DRMQ_ERROR_TOO_MANY)
                on_no_room(d, groups_find_id(&d->shard->state->groups, d->call_group_id));
}

/* From the reserve of limits.partitions (conn/reserve.h), the topic takes only
 * enough to have one on each shard of its source. */
static uint32_t count_partitions(const struct broker *b, const struct topic *source) {
        bool is_seen[SHARD_NUMBER_MAX + 1] = {};
        uint32_t n = 0;

        if (broker_metadata_state(b)->topic_partitions.n_nodes + source->n_partitions <=
            reserve_start(b->partitions_max))
                return source->n_partitions;
        for (uint32_t i = 0; i < source->n_partitions; i++) {
                if (!is_seen[source->partitions[i]->shard])
                        n = i + 1;
                is_seen[source->partitions[i]->shard] = true;
        }
        return n;
}

/* @g: NULL for an ordered group. */
static void make_topic(struct dead_letters *d,
                       struct group *g,
                       const char *name,
                       const struct topic *source,
                       struct conn *c) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        const struct node_request request = {
                .shard = SHARD_METADATA,
                .type = FRAME_TOPIC_CREATE,
                .message = &q,
                .timeout_usec = CALL_USEC,
        };

        q.charged_user_id = charged_user(d->broker, g, c);
        topic.partitions = count_partitions(d->broker, source);
        topic.name = (char *) name;
        topic.if_missing = true;
        topic.with = source->name;
        q.topic = topics;
        q.n_topic = 1;
        if (!node_call_is_pending(&d->call)) {
                d->call.on_done = on_topic_made;
                d->call_group_id = g ? g->id : 0;
                node_call_start(d->broker, &d->call, &request);
        } else if (d->call.request) /* on this node, many groups need not take turns */
                node_notify(d->broker, &request);
}

/* A partition of the dead-letter topic on this shard; 0: there is none yet. The topic may be older than
 * the source, or than some of its partitions. */
static uint64_t find_partition(struct dead_letters *d,
                               const char *group,
                               uint64_t partition_id,
                               struct group *g,
                               struct conn *c) {
        const struct state *metadata = broker_metadata(d->broker)->state;
        const struct topic_partition *source = state_topic_partition(metadata, partition_id);
        char name[DEAD_LETTER_NAME_SIZE];
        const struct topic *t;

        if (!source)
                return 0; /* it is being deleted */
        t = state_topic(metadata, target_name(d, group, g, source->topic, name));
        for (uint32_t i = 0; t && i < t->n_partitions; i++) {
                const struct topic_partition *tp =
                        t->partitions[(source->number + i) % t->n_partitions];

                if (broker_shard_of(d->broker, tp) == d->shard->number)
                        return mirror_rejects_writers(d->broker, tp->id) ? 0 : tp->id;
        }
        if (!topic_is_mirrored(t))
                make_topic(d, g, name, source->topic, c);
        return 0;
}

static uint64_t find_target(struct dead_letters *d, struct group *g) {
        const uint64_t target =
                redrive_may_write(d->broker, g)
                        ? find_partition(d, g->name, g->partition->id, g, /* c= */ NULL)
                        : 0;

        if (target != 0)
                g->lacks_topic = false;
        return target;
}

void dead_letters_make_topic(struct dead_letters *d,
                             const char *name,
                             const struct topic *source,
                             struct conn *c) {
        make_topic(d, /* g= */ NULL, name, source, c);
}

uint64_t dead_letters_target(struct dead_letters *d,
                             const char *group,
                             uint64_t partition_id,
                             struct conn *c) {
        return find_partition(d, group, partition_id, /* g= */ NULL, c);
}

const char *
dead_letters_mirror(const struct dead_letters *d, const char *group, uint64_t partition_id) {
        const struct state *metadata = broker_metadata_state(d->broker);
        const struct topic_partition *source = state_topic_partition(metadata, partition_id);
        const struct group *g = groups_find(&d->shard->state->groups, partition_id, group);
        char name[DEAD_LETTER_NAME_SIZE];
        const struct topic *t =
                source ? state_topic(metadata, target_name(d, group, g, source->topic, name))
                       : NULL;

        return topic_is_mirrored(t) ? t->name : NULL;
}

/* ---- The message ---- */

/* Return: as letter_pack(). */
static int pack_letter(const struct dead_letters *d,
                       const struct group *g,
                       const struct record *record,
                       struct slice *ret) {
        const struct topic_partition *source =
                state_topic_partition(broker_metadata(d->broker)->state, g->partition->id);
        const struct waiting *w = group_waiting(g, d->offset);
        size_t n;
        struct log_read_slice slice = *log_read_slices(d->read, &n);
        const struct failure *failure = failures_find(g, d->offset);
        const bool is_exhausted =
                w->n_failures >= g->settings.tries || (failure && failure->kind == FAILURE_REASON &&
                                                       failure->exit_status == FAILURE_EXHAUSTED);
        const struct letter_facts facts = {
                .why = d->is_raw      ? DEAD_WHY_UNDECODABLE
                       : is_exhausted ? "failed"
                                      : "rejected",
                .group = g->name,
                .topic = source->topic->name,
                .partition = source->number,
                .partition_id = source->id,
                .is_raw = d->is_raw,
                .last_offset = (uint64_t) batch_last_offset(&d->view),
                .n_deliveries = w->n_deliveries,
                .n_failures = w->n_failures,
                .time_ms = shard_now_ms(d->shard),
                .source = &slice,
                .failure = failure,
        };

        slice.append_time_ms = source_time_of(g->partition, d->offset, slice.append_time_ms);
        return letter_pack(&facts, record, ret);
}

/* I4. Return: as pack_letter(). */
static int make_raw_letter(struct dead_letters *d, const struct group *g, struct slice *ret) {
        const struct record record = {
                .offset = MAX(d->view.base_offset, (int64_t) d->next_offset),
                .timestamp_ms = shard_now_ms(d->shard),
                .value = d->view.data,
                .value_size = d->view.size,
        };

        d->is_raw = true;
        d->last_offset =
                MIN(group_waiting(g, d->offset)->last, (uint64_t) batch_last_offset(&d->view));
        return pack_letter(d, g, &record, ret);
}

/* What was read, as a batch of its own. Return: as pack_letter(); -ENODATA the message has been removed. */
static int make_letter(struct dead_letters *d, const struct group *g, struct slice *ret) {
        struct record record;
        int r = -EBADMSG;

        while (d->is_unpacked && (r = batch_iterator_next(&d->records, &record)) > 0) {
                d->next_offset = (uint64_t) record.offset + 1;
                if ((uint64_t) record.offset >= d->offset)
                        return (uint64_t) record.offset == d->offset
                                       ? pack_letter(d, g, &record, ret)
                                       : -ENODATA;
        }
        return r < 0 ? make_raw_letter(d, g, ret) : -ENODATA;
}

/* ---- Reading ---- */

/* Restarts the iteration over the batch if it has passed the wanted message, which happens because
 * workers finish out of order. It does so only for the first message of a round, to limit the work
 * of one event. */
static void rewind_batch(struct dead_letters *d) {
        if (d->is_unpacked && d->n_letters == 0 && d->offset < d->next_offset &&
            d->offset >= (uint64_t) d->view.base_offset) {
                d->records = d->first_record;
                d->next_offset = 0;
        }
}

static bool has_message(const struct dead_letters *d, const struct group *g) {
        return d->is_unpacked && d->partition_id == g->partition->id && streq(d->group, g->name) &&
               d->offset >= MAX(d->next_offset, (uint64_t) d->view.base_offset) &&
               d->offset <= (uint64_t) batch_last_offset(&d->view);
}

/* Return: 0 the batch was read, and is_unpacked says whether it could be decompressed; -ENOMEM; -EBADMSG it is
 * not to be read, or not there. */
static int read_job_run(struct io_job *job) {
        struct dead_letters *d = CONTAINER_OF(job, struct dead_letters, job);
        const struct log_read_slice *slices;
        size_t n;
        int r;

        r = log_read_run(d->read, /* may_block= */ true);
        if (r > 0)
                r = envelopes_open(d->read, d->group);
        if (r <= 0)
                return r == -ENOMEM ? r : -EBADMSG;
        slices = log_read_slices(d->read, &n);
        if (n == 0 || batch_view_init(slices->batch.data, slices->batch.size, &d->view) < 0 ||
            d->offset < (uint64_t) d->view.base_offset ||
            d->offset > (uint64_t) batch_last_offset(&d->view))
                return -EBADMSG;
        r = batch_iterator_init(
                &d->records, &d->view, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        d->is_unpacked = r >= 0;
        d->first_record = d->records;
        return r == -ENOMEM ? r : 0;
}

/* ---- Both in one entry ---- */

static void on_outcome(struct dead_letters *d, int error) {
        if (error < 0)
                try_again(d);
        else {
                d->is_busy = false;
                dead_letters_go_on(d);
        }
}

static void bury_on_done(struct waiter *w, int error) {
        on_outcome(CONTAINER_OF(w, struct dead_letters, waiter), error);
}

static struct group_settle outcome(const struct dead_letters *d, enum group_outcome what) {
        return (struct group_settle){
                .outcome = what,
                .group_id = d->group_id,
                .n_resets = d->n_resets,
                .first = d->offset,
                .last = d->last_offset,
        };
}

/* The state may have changed while later messages were read. The quota has been charged already.
 *
 * A split may have fenced the source, but not a dead-letter topic that was created after the fence. The letter would
 * then stay in the parent, and the child would bury the message again. */
static bool letters_are_current(struct dead_letters *d) {
        if (!d->is_leading || !shard_is_writable(d->shard))
                return false;
        for (unsigned i = 0; i < d->n_letters; i++) {
                struct group *g = dying_group(d, d->outcomes[i]);

                if (!g || shard_lacks(d->shard, g->partition->id) ||
                    redrive_is_denied(d->broker, g) ||
                    find_partition(d, g->name, g->partition->id, g, /* c= */ NULL) !=
                            d->letters[i].target)
                        return false;
        }
        return true;
}

/* A job keeps its id while its letter exists. */
static void write_places(struct dead_letters *d, struct byte_writer *w) {
        for (unsigned i = 0; i < d->n_letters; i++) {
                const uint64_t target = d->letters[i].target;
                uint64_t offset = head_next_offset(&d->shard->head, target);

                for (unsigned k = 0; k < i; k++)
                        offset += d->letters[k].target == target;
                job_write_letter(
                        w, dying_group(d, d->outcomes[i]), d->outcomes[i].first, target, offset);
        }
}

/* Logs the letters that have been made. Without any, it tries again later. */
static void end_round(struct dead_letters *d) {
        const int64_t time_ms = shard_append_time_ms(d->shard);
        struct proposal *p = NULL;
        struct byte_writer w = {};

        if (d->n_letters > 0 && letters_are_current(d)) {
                for (unsigned i = 0; i < d->n_letters; i++)
                        group_write_settle(BUG(LETTER_APART) ? coordinator_write(d->coordinator)
                                                             : &w,
                                           d->outcomes + i);
                write_places(d, &w);
                p = letters_proposal(d->shard, d->letters, d->n_letters, &w, time_ms);
                if (p)
                        p->room = outputs_room_of_letters(
                                d->shard, dying_group(d, d->outcomes[0])->partition->id);
        }
        forget_letters(d);
        if (p)
                shard_propose(d->shard, p, time_ms, &d->waiter, bury_on_done);
        else
                try_again(d);
}

static void give_up_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        (void) results;
        on_outcome(CONTAINER_OF(ask, struct dead_letters, ask), error);
}

/* Until that is applied it is not read again: it may have been put back, and would have a letter, too. */
static void give_up(struct dead_letters *d, enum group_outcome what) {
        const struct group_settle q = outcome(d, what);

        forget_batch(d);
        if (d->n_letters > 0) {
                end_round(d); /* a later round begins with this message */
                return;
        }
        coordinator_ask(d->coordinator, &d->ask, give_up_on_done);
        group_write_settle(coordinator_write(d->coordinator), &q);
}

/* @r: 0, or why there is no batch. Returns true if it has added a letter, and false if the round has ended. */
static bool on_read(struct dead_letters *d, int r) {
        struct slice batch = {};
        struct group *g = d->is_leading ? dying_group(d, outcome(d, OUTCOME_BURY)) : NULL;
        uint64_t target = g ? find_target(d, g) : 0;
        bool is_lost;

        /* A lease can run out before anybody has read its offsets. */
        if (g && r >= 0 && batch_is_transactional(&d->view) &&
            (batch_is_control(&d->view) ||
             transaction_batch_is_aborted(d->shard->state, g->partition->id, &d->view))) {
                d->last_offset = MIN(group_waiting(g, d->offset)->last,
                                     (uint64_t) batch_last_offset(&d->view));
                give_up(d, OUTCOME_SKIP);
                return false;
        }
        if (target == 0)
                r = -EAGAIN;
        else if (r >= 0)
                r = make_letter(d, g, &batch);
        is_lost = r == -EBADMSG &&
                  broker_unreadable(d->broker, g->partition->id, d->read) == DRMQ_ERROR_DAMAGED;
        if (is_lost || r == -ENODATA) {
                give_up(d, OUTCOME_LOSE); /* I2 */
                return false;
        }
        if (r < 0) {
                end_round(d);
                return false;
        }
        d->letters[d->n_letters] = (struct addressed_letter){ target, batch };
        d->outcomes[d->n_letters++] = outcome(d, OUTCOME_BURY);
        redrive_charge(d->broker, g, batch.size);
        d->n_bytes += batch.size;
        return true;
}

static bool has_had_turn(const struct dead_letters *d, const struct group *g) {
        for (unsigned i = 0; i < d->n_letters; i++)
                if (d->outcomes[i].group_id == g->id)
                        return true;
        return false;
}

/* Makes the round's next message the current one, and returns its group. Returns NULL if there is none. */
static struct group *next_message(struct dead_letters *d) {
        struct groups *gs = &d->shard->state->groups;
        struct group *g = d->n_letters > 0 ? groups_find_id(gs, d->group_id) : NULL;
        const bool is_full = d->n_letters == ROUND_LETTERS_MAX || d->n_bytes >= ROUND_BYTES;
        uint64_t offset = g && !is_full ? group_next_dying(g, d->last_offset) : UINT64_MAX;

        if (offset == UINT64_MAX) {
                if (g)
                        end_turn(d);
                g = list_first(&gs->dying, struct group, dying);
                if (is_full || !g || has_had_turn(d, g))
                        return NULL;
                offset = offsets_next_gap(&g->done,
                                          MAX(group_first_dying(g)->first, g->first_offset));
        }
        d->group_id = g->id;
        d->n_resets = g->n_resets;
        d->offset = d->last_offset = offset;
        d->is_raw = false;
        return g;
}

static void continue_round(struct dead_letters *d) {
        struct group *g;
        int r;

        for (;;) {
                g = d->broker->stage == BROKER_SERVING ? next_message(d) : NULL;
                if (!g || find_target(d, g) == 0) {
                        end_round(d);
                        return;
                }
                rewind_batch(d);
                if (!has_message(d, g))
                        break;
                if (!on_read(d, 0))
                        return;
        }

        forget_batch(d);
        d->partition_id = g->partition->id;
        (void) snprintf(d->group, sizeof(d->group), "%s", g->name);
        d->next_offset = 0;
        r = shard_log_read(d->shard->log,
                           g->partition->id,
                           d->offset,
                           d->offset + 1,
                           /* max_bytes= */ 1,
                           /* hint= */ NULL,
                           &d->read);
        if (r < 0 || cold_is_unavailable(cold_fill(d->broker, d->shard, d->read))) {
                end_round(d);
                return;
        }
        io_submit(d->broker->io, IO_LANE_READ, &d->job);
}

static void read_job_done(struct io_job *job, int r) {
        struct dead_letters *d = CONTAINER_OF(job, struct dead_letters, job);

        if (on_read(d, r))
                continue_round(d);
        broker_settle(d->broker);
}

void dead_letters_go_on(struct dead_letters *d) {
        if (d->is_busy)
                return;
        if (d->broker->stage != BROKER_SERVING || !shard_is_writable(d->shard)) {
                forget_batch(d);
                return;
        }
        if (list_is_empty(&d->shard->state->groups.dying)) {
                if (!lingers(d))
                        forget_batch(d);
                return;
        }
        d->is_leading = d->is_busy = true;
        continue_round(d);
}

void dead_letters_stop(struct dead_letters *d) {
        d->is_leading = false;
        if (!d->is_busy)
                forget_batch(d);
        io_timer_cancel(d->broker->io, &d->retry);
}

struct dead_letters *dead_letters_free(struct dead_letters *d) {
        if (!d)
                return NULL;

        io_timer_cancel(d->broker->io, &d->retry);
        io_timer_cancel(d->broker->io, &d->linger);
        io_cancel(d->broker->io, &d->job);
        node_call_cancel(&d->call);
        list_remove(&d->waiter.link);
        list_remove(&d->ask.link);
        forget_batch(d);
        forget_letters(d);
        return mem_free(d);
}
