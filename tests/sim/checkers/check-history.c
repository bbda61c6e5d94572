/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A history, and the search for an order that explains it.
 *
 * Wing and Gong, "Testing and verifying concurrent objects" (1993), with the memory of Lowe, "Testing
 * for linearizability" (2017). The model's state is the log; what was taken so far, and the log that
 * came of it, are known by 128 bits of hash: two that differ and count as the same have a chance that
 * nobody will live to see.
 *
 * I1: the search's list has the questions and answers of all that is not taken, in order of time.
 * I2: an operation is taken only where the model gives the very answer that it had.
 *
 * Branches that lead nowhere, or nowhere else, are not searched:
 *
 * I3: an offset that some answer gives to a value is that value's: no other is put there, nor the
 * value elsewhere.
 * I4: what changes nothing is taken as soon as it fits: waiting would not help it or another one.
 * I6: so the log grows only where nothing else fits any more, and what comes next in it is what is
 * claimed there (I3) or an append that nobody was told of (I5). Where a value is asked for once there
 * is nothing to choose then: who goes wrong finds out, and who does not never goes back.
 * I5: appends that were not answered, and whose values nobody was told of, cannot be told from each
 * other: the one that was asked for first comes first, and only where nothing else can.
 */

#include "tests/sim/checkers/check-history.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/world/image.h"

#define NOBODY UINT64_MAX
#define OPEN UINT64_MAX
#define OFFSETS_MAX (UINT64_C(1) << 20)
/* Places that the search remembers: 16 bytes each, at most half full. */
#define MEMORY_SLOTS_MAX ((size_t) 1 << 20)

struct operation {
        enum sim_history_kind kind;
        bool is_cancelled;
        unsigned topic, partition;
        uint64_t argument;
        uint64_t result;
        uint64_t begin, end; /* order of events; end OPEN: not answered */
};

struct history_partition {
        unsigned topic, partition;
};

struct sim_history {
        struct operation *operations;
        size_t n, n_allocated;
        struct history_partition *partitions; /* in the order in which they were met */
        size_t n_partitions;
        uint64_t n_events;
};

int sim_history_new(struct sim_history **ret) {
        *ret = must(calloc(1, sizeof(**ret)));
        return 0;
}

struct sim_history *sim_history_free(struct sim_history *h) {
        if (!h)
                return NULL;

        free(h->operations);
        free(h->partitions);
        free(h);
        return NULL;
}

static void note_partition(struct sim_history *h, unsigned topic, unsigned partition) {
        for (size_t i = 0; i < h->n_partitions; i++)
                if (h->partitions[i].topic == topic && h->partitions[i].partition == partition)
                        return;

        h->partitions =
                must(realloc(h->partitions, (h->n_partitions + 1) * sizeof(*h->partitions)));
        h->partitions[h->n_partitions++] =
                (struct history_partition){ .topic = topic, .partition = partition };
}

uint64_t sim_history_begin(struct sim_history *h,
                           unsigned topic,
                           unsigned partition,
                           enum sim_history_kind kind,
                           uint64_t argument) {

        if (h->n == SIM_HISTORY_OPERATIONS_MAX)
                return SIM_HISTORY_FULL;

        if (h->n == h->n_allocated) {
                h->n_allocated = MAX(h->n_allocated * 2, (size_t) 1024);
                h->operations =
                        must(realloc(h->operations, h->n_allocated * sizeof(*h->operations)));
        }
        if (partition != SIM_HISTORY_ANYWHERE)
                note_partition(h, topic, partition);
        h->operations[h->n] = (struct operation){
                .kind = kind,
                .topic = topic,
                .partition = partition,
                .argument = argument,
                .begin = h->n_events++,
                .end = OPEN,
        };
        return h->n++;
}

void sim_history_place(struct sim_history *h, uint64_t operation, unsigned partition) {
        if (operation == SIM_HISTORY_FULL || h->operations[operation].partition == partition)
                return;

        assert(h->operations[operation].partition == SIM_HISTORY_ANYWHERE);

        h->operations[operation].partition = partition;
        note_partition(h, h->operations[operation].topic, partition);
}

void sim_history_end(struct sim_history *h, uint64_t operation, uint64_t result) {
        if (operation == SIM_HISTORY_FULL)
                return;

        assert(operation < h->n);
        assert(h->operations[operation].end == OPEN);

        h->operations[operation].end = h->n_events++;
        h->operations[operation].result = result;
}

void sim_history_cancel(struct sim_history *h, uint64_t operation) {
        if (operation != SIM_HISTORY_FULL)
                h->operations[operation].is_cancelled = true;
}

size_t sim_history_n_operations(const struct sim_history *h) {
        return h->n;
}

size_t sim_history_n_partitions(const struct sim_history *h) {
        return h->n_partitions;
}

/* ---- The search ---- */

/* A question or an answer, in the search's list. */
struct event {
        struct event *previous, *next;
        struct event *answer; /* of a question; NULL: there was none */
        uint32_t item;
        bool is_question;
        uint64_t at;
};

struct item {
        const struct operation *operation;
        uint32_t value; /* APPEND: number of the value among those of this search */
        uint64_t hash[2];
        bool was_there; /* while it is taken: the value was in the log before */
};

struct value {
        uint64_t value;
        uint64_t offset;      /* in the model's log now; NOBODY: it is not there */
        uint64_t told_offset; /* some answer has it there; NOBODY: none has it */
        bool is_untold;
};

struct search {
        struct item *items;
        size_t n_items, n_answered;
        struct event *events;
        struct event head;
        struct value *values; /* by value */
        size_t n_values;

        uint64_t *claims; /* I3: value number by offset; NOBODY: none */
        uint64_t n_claims;

        uint64_t *log; /* the model: value numbers */
        uint64_t n_log;
        uint64_t hash[2]; /* of what is taken, and of the log */

        uint64_t (*memory)[2]; /* where it has been; a slot of two zeroes is empty */
        size_t n_slots, n_remembered;

        struct item **untold; /* I5: in the order in which they were asked for */
        size_t n_untold, n_untold_taken;

        struct event **stack; /* questions that are taken; NULL: an untold one */
        size_t n_stack;
        uint64_t n_steps;
        size_t n_best; /* most answers explained, and what then stood in the way */
        const struct operation *in_the_way;
};

/* splitmix64's finalizer: bits that do not resemble their numbers. */
static uint64_t mix(uint64_t x) {
        x += UINT64_C(0x9e3779b97f4a7c15);
        x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
        x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
        return x ^ (x >> 31);
}

static void search_done(struct search *s) {
        free(s->items);
        free(s->events);
        free(s->values);
        free(s->claims);
        free(s->log);
        free(s->memory);
        free(s->untold);
        free(s->stack);
}

static int compare_values(const void *a, const void *b) {
        const struct value *x = a, *y = b;

        return x->value < y->value ? -1 : x->value > y->value;
}

static int compare_events(const void *a, const void *b) {
        const struct event *x = a, *y = b;

        return x->at < y->at ? -1 : x->at > y->at;
}

static struct value *find_value(const struct search *s, uint64_t value) {
        struct value key = { .value = value };

        return bsearch(&key, s->values, s->n_values, sizeof(key), compare_values);
}

static void collect_items(struct search *s, const struct sim_history *h, size_t partition) {
        const struct history_partition *p = h->partitions + partition;

        s->items = must(calloc(MAX(h->n, (size_t) 1), sizeof(*s->items)));
        s->values = must(calloc(MAX(h->n, (size_t) 1), sizeof(*s->values)));
        for (size_t i = 0; i < h->n; i++) {
                const struct operation *o = h->operations + i;

                /* A read without an answer changes nothing, and says nothing. */
                if (o->topic != p->topic || o->partition != p->partition || o->is_cancelled ||
                    (o->end == OPEN && o->kind != SIM_HISTORY_APPEND))
                        continue;
                if (o->kind == SIM_HISTORY_APPEND)
                        s->values[s->n_values++] = (struct value){ .value = o->argument,
                                                                   .offset = NOBODY,
                                                                   .told_offset = NOBODY };
                s->n_answered += o->end != OPEN;
                s->items[s->n_items++] = (struct item){
                        .operation = o,
                        .hash = { mix(2 * i), mix(2 * i + 1) },
                };
        }

        if (s->n_values > 0) {
                size_t n = 1;

                qsort(s->values, s->n_values, sizeof(*s->values), compare_values);
                for (size_t i = 1; i < s->n_values; i++)
                        if (s->values[i].value != s->values[n - 1].value)
                                s->values[n++] = s->values[i];
                s->n_values = n;
        }
}

/* I5. Return: whether it is one of those. */
static bool keep_untold(struct search *s, struct item *item) {
        struct value *value = s->values + item->value;

        if (item->operation->end != OPEN || value->told_offset != NOBODY)
                return false;

        if (!value->is_untold) /* asked for again it is still one */
                s->untold[s->n_untold++] = item;
        value->is_untold = true;
        return true;
}

/* I1 */
static void make_events(struct search *s) {
        struct event *last = &s->head;
        size_t n = 0;

        s->events = must(calloc(MAX(2 * s->n_items, (size_t) 1), sizeof(*s->events)));
        s->stack = must(calloc(MAX(s->n_items, (size_t) 1), sizeof(*s->stack)));
        s->untold = must(calloc(MAX(s->n_items, (size_t) 1), sizeof(*s->untold)));
        for (size_t i = 0; i < s->n_items; i++) {
                const struct operation *o = s->items[i].operation;

                if (keep_untold(s, s->items + i))
                        continue;
                s->events[n++] =
                        (struct event){ .item = (uint32_t) i, .is_question = true, .at = o->begin };
                if (o->end != OPEN)
                        s->events[n++] = (struct event){ .item = (uint32_t) i, .at = o->end };
        }

        if (n > 0)
                qsort(s->events, n, sizeof(*s->events), compare_events);
        for (size_t i = 0; i < n; i++) {
                s->events[i].previous = last;
                last->next = s->events + i;
                last = s->events + i;
        }

        /* By item: the question comes first. */
        for (size_t i = 0; i < n; i++) {
                struct event *e = s->events + i;

                if (e->is_question)
                        s->stack[e->item] = e;
                else
                        s->stack[e->item]->answer = e;
        }
}

/* Return: whether it contradicts another answer. */
static bool claim(struct search *s, uint64_t offset, struct value *value) {
        const uint64_t number = (uint64_t) (value - s->values);

        if ((s->claims[offset] != NOBODY && s->claims[offset] != number) ||
            (value->told_offset != NOBODY && value->told_offset != offset))
                return true;

        s->claims[offset] = number;
        value->told_offset = offset;
        return false;
}

/* I3. Return: false where two answers contradict each other, or one tells what nobody ever asked to
 * append. */
static bool make_claims(struct search *s) {
        uint64_t n = s->n_values;

        for (size_t i = 0; i < s->n_items; i++) {
                const struct operation *o = s->items[i].operation;
                uint64_t offset = o->kind == SIM_HISTORY_APPEND ? o->result : o->argument;

                if (o->end != OPEN && o->kind != SIM_HISTORY_END && offset < OFFSETS_MAX)
                        n = MAX(n, offset + 1);
        }

        s->n_claims = n;
        s->claims = must(malloc(MAX(n, UINT64_C(1)) * sizeof(*s->claims)));
        s->log = must(malloc(MAX(n, UINT64_C(1)) * sizeof(*s->log)));
        for (uint64_t i = 0; i < n; i++)
                s->claims[i] = NOBODY;

        for (size_t i = 0; i < s->n_items; i++) {
                struct item *item = s->items + i;
                const struct operation *o = item->operation;
                struct value *value;
                uint64_t offset;
                bool is_wrong;

                if (o->kind == SIM_HISTORY_APPEND)
                        item->value = (uint32_t) (find_value(s, o->argument) - s->values);

                if (o->end == OPEN || o->kind == SIM_HISTORY_END ||
                    (o->kind == SIM_HISTORY_READ && o->result == SIM_HISTORY_NOTHING))
                        continue;

                value = find_value(s, o->kind == SIM_HISTORY_APPEND ? o->argument : o->result);
                offset = o->kind == SIM_HISTORY_APPEND ? o->result : o->argument;
                is_wrong = !value || offset >= n || claim(s, offset, value);
                if (is_wrong) {
                        s->in_the_way = o;
                        return false;
                }
        }
        return true;
}

/* Whether it would leave the log as it is. */
static bool changes_nothing(const struct search *s, const struct item *item) {
        return item->operation->kind != SIM_HISTORY_APPEND ||
               s->values[item->value].offset != NOBODY;
}

/* The model. Return: whether the operation may happen now with the answer that it had (I2). */
static bool can_take(const struct search *s, const struct item *item) {
        const struct operation *o = item->operation;
        uint64_t offset;

        switch (o->kind) {
        case SIM_HISTORY_APPEND:
                offset = s->values[item->value].offset;
                if (offset == NOBODY) {
                        offset = s->n_log;
                        if (offset >= s->n_claims ||
                            (s->claims[offset] != NOBODY && s->claims[offset] != item->value) ||
                            (s->values[item->value].told_offset != NOBODY &&
                             s->values[item->value].told_offset != offset))
                                return false; /* I3 */
                }
                return o->end == OPEN || offset == o->result;
        case SIM_HISTORY_END:
                return o->result == s->n_log;
        case SIM_HISTORY_READ:
                if (o->argument >= s->n_log)
                        return o->result == SIM_HISTORY_NOTHING;
                return o->result == s->values[s->log[o->argument]].value;
        }
        return false;
}

static void fold(struct search *s, const struct item *item) {
        s->hash[0] ^= item->hash[0];
        s->hash[1] ^= item->hash[1];
}

/* The log's part of the hash: which value is at which offset. */
static void fold_place(struct search *s, uint64_t offset, uint64_t value) {
        s->hash[0] ^= mix(mix(offset) + value);
        s->hash[1] ^= mix(mix(~offset) + value);
}

static void take(struct search *s, struct item *item) {
        if (item->operation->kind == SIM_HISTORY_APPEND) {
                struct value *value = s->values + item->value;

                item->was_there = value->offset != NOBODY;
                if (!item->was_there) {
                        value->offset = s->n_log;
                        s->log[s->n_log++] = item->value;
                        fold_place(s, value->offset, item->value);
                }
        }
        fold(s, item);
}

static void take_back(struct search *s, struct item *item) {
        fold(s, item);
        if (item->operation->kind == SIM_HISTORY_APPEND && !item->was_there) {
                struct value *value = s->values + item->value;

                assert(value->offset == s->n_log - 1);
                fold_place(s, value->offset, item->value);
                value->offset = NOBODY;
                s->n_log--;
        }
}

static uint64_t *slot_of(uint64_t (*memory)[2], size_t n_slots, const uint64_t hash[2]) {
        size_t at = hash[0] & (n_slots - 1);

        while ((memory[at][0] != 0 || memory[at][1] != 0) &&
               (memory[at][0] != hash[0] || memory[at][1] != hash[1]))
                at = (at + 1) & (n_slots - 1);
        return memory[at];
}

/* Return: 1 it has been here; 0 not, and now it has; -ENOMEM more than is remembered. */
static int remember(struct search *s) {
        uint64_t *slot;

        if (2 * (s->n_remembered + 1) > s->n_slots) {
                size_t n_slots = MAX(s->n_slots * 2, (size_t) 1024);
                uint64_t(*memory)[2];

                if (n_slots > MEMORY_SLOTS_MAX)
                        return -ENOMEM;
                memory = must(calloc(n_slots, sizeof(*memory)));
                for (size_t i = 0; i < s->n_slots; i++)
                        if (s->memory[i][0] != 0 || s->memory[i][1] != 0)
                                memcpy(slot_of(memory, n_slots, s->memory[i]),
                                       s->memory[i],
                                       sizeof(*memory));
                free(s->memory);
                s->memory = memory;
                s->n_slots = n_slots;
        }

        slot = slot_of(s->memory, s->n_slots, s->hash);
        if (slot[0] != 0 || slot[1] != 0)
                return 1;

        memcpy(slot, s->hash, sizeof(s->hash));
        s->n_remembered++;
        return 0;
}

/* Out of the list, and back in at its place: the other way round. */
static void unlink_event(struct event *e) {
        e->previous->next = e->next;
        if (e->next)
                e->next->previous = e->previous;
}

static void link_event(struct event *e) {
        e->previous->next = e;
        if (e->next)
                e->next->previous = e;
}

static void lift(struct event *question) {
        unlink_event(question);
        if (question->answer)
                unlink_event(question->answer);
}

static void put_back(struct event *question) {
        if (question->answer)
                link_event(question->answer);
        link_event(question);
}

/* Tries to take @item. Return: 1 taken; 0 not here; -EEXIST what follows has been searched, and with
 * it all else (I4); -ENOMEM it is too much. */
static int try(struct search *s, struct item *item) {
        const bool is_forced = changes_nothing(s, item);
        int r;

        s->n_steps++;
        if (!can_take(s, item))
                return 0;

        take(s, item);
        r = remember(s);
        if (r == 0)
                return 1;

        take_back(s, item);
        if (r < 0)
                return r;
        return is_forced ? -EEXIST : 0;
}

/* The next untold append (I5), if it was asked for before the answer at @answer. Return: as try(). */
static int try_untold(struct search *s, const struct event *answer) {
        struct item *item;
        int r;

        if (s->n_untold_taken == s->n_untold)
                return 0;
        item = s->untold[s->n_untold_taken];
        if (answer && item->operation->begin > answer->at)
                return 0;

        r = try(s, item);
        if (r > 0) {
                s->n_untold_taken++;
                s->stack[s->n_stack++] = NULL;
        }
        return r;
}

/* Of what is, or was, taken. */
static bool was_forced(const struct item *item) {
        return item->operation->kind != SIM_HISTORY_APPEND || item->was_there;
}

/* Takes back up to the last one after which something else is left to be tried. Return: where to go
 * on, which is at an answer at the latest; NULL: nothing is left. */
static struct event *go_back(struct search *s, size_t *n_left) {
        while (s->n_stack > 0) {
                struct event *e = s->stack[--s->n_stack];

                if (!e) {
                        take_back(s, s->untold[--s->n_untold_taken]); /* it was the last choice */
                        continue;
                }

                take_back(s, s->items + e->item);
                *n_left += e->answer != NULL;
                put_back(e);
                if (!was_forced(s->items + e->item)) /* I4 */
                        return e->next;
        }
        return NULL;
}

static enum sim_history_result search_run(struct search *s, uint64_t steps_max) {
        size_t n_left = s->n_answered;
        struct event *e = s->head.next;
        bool grows = false; /* I6: all that changes nothing has been tried here */

        while (n_left > 0) {
                int r;

                if (s->n_steps > steps_max)
                        return SIM_HISTORY_UNKNOWN;

                if (e && e->is_question) {
                        r = grows == changes_nothing(s, s->items + e->item)
                                    ? 0
                                    : try(s, s->items + e->item);
                        if (r == 0) {
                                e = e->next;
                                continue;
                        }
                        if (r > 0) {
                                s->stack[s->n_stack++] = e;
                                n_left -= e->answer != NULL;
                                lift(e); /* I1 */
                        }
                } else if (!grows) {
                        grows = true;
                        e = s->head.next;
                        continue;
                } else
                        /* An answer, and its question cannot be taken before it. */
                        r = try_untold(s, e);
                if (r == -ENOMEM)
                        return SIM_HISTORY_UNKNOWN;
                if (r > 0) {
                        e = s->head.next;
                        grows = false;
                        continue;
                }

                if (e && !e->is_question &&
                    (!s->in_the_way || s->n_answered - n_left > s->n_best)) {
                        s->n_best = s->n_answered - n_left;
                        s->in_the_way = s->items[e->item].operation;
                }
                e = go_back(s, &n_left);
                if (!e)
                        return SIM_HISTORY_VIOLATED;
                grows = true; /* an append was not it */
        }
        return SIM_HISTORY_LINEARIZABLE;
}

static void describe(const struct operation *o, char *dest, size_t n) {
        static const char *const kinds[] = {
                [SIM_HISTORY_APPEND] = "append of value",
                [SIM_HISTORY_END] = "question for the end",
                [SIM_HISTORY_READ] = "read of offset",
        };
        char argument[32] = "", result[32];

        if (o->kind != SIM_HISTORY_END)
                (void) snprintf(argument, sizeof(argument), " %" PRIu64, o->argument);
        if (o->result == SIM_HISTORY_NOTHING)
                (void) snprintf(result, sizeof(result), "nothing");
        else
                (void) snprintf(result, sizeof(result), "%" PRIu64, o->result);

        (void) snprintf(dest,
                        n,
                        "topic %u partition %u: the %s%s, answered by %s, fits in nowhere between "
                        "events %" PRIu64 " and %" PRIu64,
                        o->topic,
                        o->partition,
                        kinds[o->kind],
                        argument,
                        result,
                        o->begin,
                        o->end);
}

enum sim_history_result sim_history_search(const struct sim_history *h,
                                           size_t i,
                                           uint64_t steps_max,
                                           char *reterr_text,
                                           size_t n_text) {
        enum sim_history_result result = SIM_HISTORY_VIOLATED;
        struct search s = {};

        assert(i < h->n_partitions);

        collect_items(&s, h, i);
        if (make_claims(&s)) {
                make_events(&s);
                result = search_run(&s, steps_max);
        }
        if (result == SIM_HISTORY_VIOLATED)
                describe(s.in_the_way, reterr_text, n_text);

        search_done(&s);
        return result;
}

unsigned sim_history_judge(const struct sim_history *h, struct sim_verdict *v) {
        unsigned n_given_up = 0;

        if (h->n == SIM_HISTORY_OPERATIONS_MAX)
                return (unsigned) h->n_partitions;

        for (size_t i = 0; i < h->n_partitions; i++) {
                char text[256];
                enum sim_history_result result =
                        sim_history_search(h, i, SIM_HISTORY_STEPS_MAX, text, sizeof(text));

                sim_checked_if(v, "linearizable", result != SIM_HISTORY_UNKNOWN);
                if (result == SIM_HISTORY_VIOLATED)
                        sim_violation(v, "linearizable", "%s", text);
                n_given_up += result == SIM_HISTORY_UNKNOWN;
        }
        return n_given_up;
}
