/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of receiver.h. */
#include "client/receiver.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"

/* How long to wait for messages that the join response has announced. They do not arrive if they turn out
 * to be delayed or expired. */
#define ANNOUNCED_USEC (2 * USEC_PER_SEC)
/* How long messages of one shard wait for those of the others. */
#define GATHER_USEC (250 * USEC_PER_MSEC)
/* How long the result waits for the response to the leave request. */
#define LEAVE_USEC (2 * USEC_PER_SEC)

enum stage {
        STAGE_WAITING,
        STAGE_HOLDING,
        STAGE_LEAVING,
        STAGE_FINISHED,
};

struct receiver {
        struct roster *roster;
        struct io *io;
        struct sharer *sharer;
        char *topic;
        uint32_t n_max, lease_ms;
        usec_t timeout_usec;

        enum stage stage;
        struct io_timer timer;
        bool is_due; /* the timer has fired */
        usec_t wait_end_usec;
        usec_t joined_usec; /* 0: the subscription is not complete */
        usec_t ready_usec;  /* when the first messages arrived; 0: none have */

        const struct consumer_message **messages;
        struct receipt *receipts;
        size_t n_messages;
        struct receipts *holds;
        size_t *hold_numbers; /* of each message that is held: its place in holds */
        char *why_paused;     /* when the receiver left */
        int error;
        char text[CALL_TEXT_MAX];
};

static void on_timer(struct io_timer *t, void *userdata) {
        struct receiver *v = userdata;

        (void) t;
        v->is_due = true;
}

static void receiver_wake_at(struct receiver *v, usec_t usec) {
        v->is_due = io_timer_set(v->io, &v->timer, usec) < 0;
}

/* I2 */
static void receiver_leave(struct receiver *v, int error, const char *text) {
        const char *why = sharer_why_paused(v->sharer, v->topic);

        v->why_paused = why ? mem_strdup(why) : NULL;
        v->error = error;
        (void) snprintf(v->text, sizeof(v->text), "%s", error == -ENOMEM ? "out of memory" : text);
        v->stage = STAGE_LEAVING;
        sharer_leave(v->sharer);
        /* Without messages there is no hurry, and a join may still be in flight. */
        receiver_wake_at(v,
                         usec_add(io_now(v->io), v->n_messages > 0 ? LEAVE_USEC : v->timeout_usec));
}

struct candidate {
        const struct consumer_message *message;
        int64_t timestamp_ms; /* never below that of an earlier message of its partition */
};

static int candidate_compare(const void *a, const void *b) {
        const struct candidate *x = a, *y = b;
        const int r = CMP(y->message->priority, x->message->priority)
                              ?: CMP(x->timestamp_ms, y->timestamp_ms);

        return r != 0 ? r : CMP(x->message, y->message); /* both are in one array */
}

/* Puts the highest priority first, then the oldest messages. Producers set the timestamps, so these must not
 * reorder a partition. */
static int receiver_sort(struct receiver *v, const struct consumer_message *first, size_t n) {
        _cleanup_(mem_freep) struct candidate *c = new (struct candidate, n);

        if (!c)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++) {
                c[i] = (struct candidate){ first + i, first[i].record.timestamp_ms };
                if (i > 0 && first[i - 1].partition == first[i].partition &&
                    first[i - 1].priority == first[i].priority)
                        c[i].timestamp_ms = MAX(c[i].timestamp_ms, c[i - 1].timestamp_ms);
        }
        qsort(c, n, sizeof(*c), candidate_compare);
        for (size_t i = 0; i < n; i++)
                v->messages[i] = c[i].message;
        return 0;
}

/* Chooses among the @n messages that were taken, and asks for them to be held. */
static int receiver_hold(struct receiver *v, size_t n) {
        const struct consumer_message *first = sharer_message(v->sharer, 0);
        const size_t n_chosen = MIN(n, (size_t) v->n_max);

        v->messages = new (const struct consumer_message *, n);
        v->receipts = new0(struct receipt, n_chosen);
        v->hold_numbers = new (size_t, n_chosen);
        if (!v->messages || !v->receipts || !v->hold_numbers || receiver_sort(v, first, n) < 0)
                return -ENOMEM;

        for (size_t i = 0; i < n_chosen; i++) {
                struct receipt *t = v->receipts + v->n_messages;
                uint32_t number;

                sharer_token(v->sharer, (size_t) (v->messages[i] - first), &t->run);
                if (sharer_place(v->sharer, t->run.partition_id, &number, &t->shard) >= 0)
                        v->messages[v->n_messages++] = v->messages[i];
        }
        if (v->n_messages == 0)
                return -ENOENT;
        return receipts_new(v->roster,
                            &(struct receipts_config){
                                    .receipts = v->receipts,
                                    .n = v->n_messages,
                                    .kind = SETTLE_EXTEND,
                                    .time_ms = v->lease_ms,
                                    .member = sharer_id(v->sharer),
                                    .deadline_usec = usec_add(io_now(v->io), v->timeout_usec),
                            },
                            &v->holds);
}

/* Whether all messages that the join responses announced have arrived. */
static bool receiver_has_announced(const struct receiver *v) {
        return v->joined_usec > 0 && sharer_has_announced(v->sharer);
}

static void receiver_take(struct receiver *v) {
        int r = sharer_take(v->sharer, INT32_MAX);

        v->ready_usec = 0;
        if (r < 0)
                receiver_leave(v, r, sharer_error(v->sharer));
        if (r <= 0)
                return;
        r = receiver_hold(v, (size_t) r);
        if (r < 0)
                receiver_leave(v, r, "the topic was deleted");
        else
                v->stage = STAGE_HOLDING;
}

static void receiver_wait(struct receiver *v) {
        const usec_t now = io_now(v->io);
        usec_t end_usec;

        if (v->joined_usec == 0) {
                const int r = sharer_subscription_result(v->sharer, v->topic);

                if (r < 0 && r != -EINPROGRESS) {
                        receiver_leave(v, r, sharer_error(v->sharer));
                        return;
                }
                if (r >= 0)
                        v->joined_usec = now;
        }
        if (sharer_is_ready(v->sharer)) {
                v->ready_usec = v->ready_usec ?: now;
                end_usec = usec_add(v->ready_usec, GATHER_USEC);
                if (now < end_usec && !receiver_has_announced(v)) {
                        receiver_wake_at(v, end_usec);
                        return;
                }
                receiver_take(v);
                if (v->stage != STAGE_WAITING)
                        return;
        }

        v->ready_usec = 0;
        if (v->joined_usec == 0)
                end_usec = usec_add(v->wait_end_usec, v->timeout_usec);
        else if (receiver_has_announced(v))
                end_usec = v->wait_end_usec;
        else
                end_usec = MAX(v->wait_end_usec, usec_add(v->joined_usec, ANNOUNCED_USEC));
        if (now < end_usec)
                receiver_wake_at(v, end_usec);
        else if (v->joined_usec > 0 && !receiver_has_announced(v) && sharer_has_met_busy(v->sharer))
                receiver_leave(
                        v, -EAGAIN, "there are messages, but they cannot be read at the moment");
        else if (v->joined_usec > 0)
                receiver_leave(v, 0, "");
        else
                receiver_leave(v, -ETIMEDOUT, "timed out waiting to join the group");
}

/* I1: keeps the messages that are held. An error counts only if there are none. */
static void receiver_on_held(struct receiver *v) {
        size_t n = 0;

        for (size_t i = 0; i < v->n_messages; i++)
                if (receipts_result_of(v->holds, i) == 0) {
                        v->messages[n] = v->messages[i];
                        v->hold_numbers[n] = i;
                        v->receipts[n++] = v->receipts[i];
                }
        v->n_messages = n;
        receiver_leave(v, n > 0 ? 0 : receipts_result(v->holds), receipts_error(v->holds));
}

bool receiver_has_work(const struct receiver *v) {
        switch (v->stage) {
        case STAGE_WAITING:
                return v->is_due ||
                       (v->joined_usec == 0 &&
                        sharer_has_subscription_result(v->sharer, v->topic)) ||
                       (sharer_is_ready(v->sharer) &&
                        (v->ready_usec == 0 || receiver_has_announced(v)));
        case STAGE_HOLDING:
                return receipts_result(v->holds) != -EINPROGRESS;
        case STAGE_LEAVING:
                return v->is_due || sharer_has_left(v->sharer);
        default:
                return false;
        }
}

void receiver_step(struct receiver *v) {
        while (receiver_has_work(v)) {
                v->is_due = false;
                if (v->stage == STAGE_WAITING)
                        receiver_wait(v);
                else if (v->stage == STAGE_HOLDING)
                        receiver_on_held(v);
                else
                        v->stage = STAGE_FINISHED;
        }
}

void receiver_cancel(struct receiver *v) {
        if (v->stage == STAGE_WAITING)
                receiver_leave(v, -ECANCELED, "interrupted");
}

int receiver_new(struct roster *c, const struct receiver_config *config, struct receiver **ret) {
        struct sharer_config member = SHARER_CONFIG_DEFAULT;
        struct receiver *v = new0(struct receiver, 1);
        int r;

        if (!v)
                return -ENOMEM;
        v->roster = c;
        v->io = roster_io(c);
        v->n_max = config->n_max;
        v->lease_ms = config->lease_ms;
        v->timeout_usec = config->timeout_usec;
        v->timer = (struct io_timer){ .on_timer = on_timer, .userdata = v };
        v->wait_end_usec = usec_add(io_now(v->io), config->wait_usec);
        v->topic = mem_strdup(config->topic);

        member.group = config->group;
        member.name = config->name;
        member.window = config->n_max;
        member.tries = config->tries;
        member.confirms_from = config->confirms_from;
        member.reader = config->reader;
        member.timeout_usec = config->timeout_usec;
        member.buffer_bytes = 2 * member.fetch_bytes;
        member.leaves_unseen = true;
        r = v->topic ? sharer_new(c, &member, &v->sharer) : -ENOMEM;
        if (r < 0) {
                receiver_free(v);
                return r;
        }

        receiver_wake_at(v, usec_add(v->wait_end_usec, v->timeout_usec));
        r = sharer_subscribe(v->sharer, v->topic, CONSUMER_FROM_BEGINNING, 0);
        if (r < 0)
                receiver_leave(v, r, sharer_error(v->sharer));
        *ret = v;
        return 0;
}

struct receiver *receiver_free(struct receiver *v) {
        if (!v)
                return NULL;

        io_timer_cancel(v->io, &v->timer);
        receipts_free(v->holds);
        sharer_free(v->sharer);
        mem_free(v->messages);
        mem_free(v->receipts);
        mem_free(v->hold_numbers);
        mem_free(v->why_paused);
        mem_free(v->topic);
        return mem_free(v);
}

int receiver_result(const struct receiver *v) {
        if (v->stage != STAGE_FINISHED)
                return -EINPROGRESS;
        return v->error < 0 ? v->error : (int) v->n_messages;
}

const char *receiver_error(const struct receiver *v) {
        return v->text;
}

const struct consumer_message *receiver_message(const struct receiver *v, size_t i) {
        assert(i < v->n_messages);

        return v->messages[i];
}

const struct receipt *receiver_receipt(const struct receiver *v, size_t i) {
        assert(i < v->n_messages);

        return v->receipts + i;
}

uint32_t receiver_attempt(const struct receiver *v, size_t i, bool *ret_has_crashed) {
        assert(i < v->n_messages);

        return receipts_attempt_of(v->holds, v->hold_numbers[i], ret_has_crashed);
}

bool receiver_awaits_start(const struct receiver *v, size_t i) {
        return receipts_awaits_start(v->holds, v->hold_numbers[i]);
}

const char *receiver_why_paused(const struct receiver *v) {
        return v->stage < STAGE_LEAVING ? sharer_why_paused(v->sharer, v->topic) : v->why_paused;
}
