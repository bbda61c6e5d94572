/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What is around the producer in drmq-send: pace, progress, the offsets that are printed, and the
 * account at the end of how much is in the log.
 */

#include "cli/progress.h"
#include "cli/writer.h"
#include "drmq-send/atomic.h"
#include "drmq-send/queues.h"
#include "drmq-send/results.h"
#include "drmq-send/resume.h"
#include "drmq.h"
#include "input/id-queue.h"
#include "input/times.h"

#define ONE_ID_ERROR                                                                               \
        "--id names one message. To send several, use --json and give each a \"dedup_id\""

struct sender {
        drmq_client *client;     /* borrowed */
        drmq_producer *producer; /* owned */
        bool is_atomic;
        bool has_acks;
        struct atomic atomic;
        bool has_offsets;
        struct writer offsets;
        struct results *results; /* borrowed; NULL without --wait-result */
        struct resume *resume;   /* borrowed */
        struct progress progress;
        double rate;                /* messages a second; 0: as fast as it goes */
        struct message_times times; /* as in the configuration */
        int64_t now_ms;             /* that the last delay or time to live counted from */
        uint64_t n_paced;
        usec_t paced_since_usec;
        uint64_t n_consumed; /* of the whole that the progress goes up to */
        bool has_warned_of_cr;
        bool has_split_key;  /* -K has found its separator */
        uint64_t n_unsplit;  /* the messages that were read before -K found it */
        bool is_waiting;     /* for a leader */
        usec_t refused_usec; /* a node last had no space; 0: never */
        int error;           /* of the first delivery that failed; 0: none */
        char *error_text;
        /* Of the next message. */
        unsigned priority;
        const char *id; /* NULL: none */
        /* Messages with ids bypass the producer. Only one of the two has messages in flight. */
        struct id_queue ids;
        struct drmq_producer_sums id_sums;
        uint64_t n_duplicates, n_different;
        struct queues queues;
        bool is_compressed, is_tuned; /* by options that do not apply to messages with an id */
};

struct sender_config {
        enum drmq_acks acks;
        enum drmq_codec codec;
        enum drmq_partitioner partitioner;
        usec_t linger_usec;   /* USEC_INFINITY: the library's default */
        uint64_t batch_bytes; /* 0: the library's default */
        double rate;
        struct message_times times;
        unsigned priority;
        const char *id;
        bool until_finished;
        struct replace_terms replace;
        bool is_atomic, has_offsets;
        struct results *results;
        struct resume *resume;
        usec_t transaction_timeout_usec; /* 0: the library's default */
        enum progress_when progress;
        uint64_t total; /* progress_init() */
};

/* @c: borrows for the life of the sender. Return: 0; negative errno, logged. sender_done() in any
 *         case. */
int sender_init(struct sender *s, drmq_client *c, const struct sender_config *config);
void sender_done(struct sender *s);

/* The slow part of sender_send(); it waits until the next message is due. Return: 0; -ECANCELED a
 * signal came; an error of drmq_producer_poll(). */
int sender_pace(struct sender *s);

/* Sets the priority and the id, which may be NULL, of the next message. */
void sender_label(struct sender *s, unsigned priority, const char *id);

/* The part of sender_send() for --atomic, for a message with a delay, a time to live or an id, and after one
 * with an id. */
int sender_send_slowly(struct sender *s,
                       const struct drmq_outgoing *m,
                       const struct message_times *times);

/* Passes over the next message and returns true, if --skip covers it. */
static inline bool sender_skips(struct sender *s) {
        if (s->resume->n_taken >= s->resume->n_skip)
                return false;
        s->resume->n_taken++;
        return true;
}

/* As drmq_producer_send(), at the pace that was asked for. It sets the tag of @m. */
static inline int
sender_send(struct sender *s, struct drmq_outgoing *m, const struct message_times *times) {
        int r;

        if (s->rate > 0) {
                r = sender_pace(s);
                if (r < 0)
                        return r;
        }
        if (s->error < 0)
                return s->error;
        m->tag = resume_tag(s->resume);
        if (message_times_are_set(times) || s->id || s->ids.n > 0 || s->is_atomic)
                r = sender_send_slowly(s, m, times);
        else
                r = drmq_producer_send(s->producer, m);
        s->resume->n_taken += r >= 0;
        return r;
}

/* Whether it is of use to send more: no delivery has failed, and what is printed is read. */
static inline bool sender_is_well(const struct sender *s) {
        return s->error == 0 && s->offsets.error == 0;
}

/**
 * sender_wait() - wait until there is input, and move the producer along meanwhile
 *
 * Return: 1 @fd can be read; 0 a signal came, or the sender is not well any more; negative errno,
 * logged.
 */
int sender_wait(struct sender *s, int fd);

/* Draws progress, where it is time. */
void sender_show(struct sender *s);
/* Draws it for the last time. */
void sender_finish_progress(struct sender *s);

void sender_print_offsets(struct sender *s, const struct drmq_delivery *d);

/**
 * sender_finish() - send the rest, wait for all answers, and say what came of it
 * @r: 0 the input was taken, up to its end or until the sender was not well; negative errno it was
 *         not, which was logged unless a delivery has failed
 *
 * Return: a status of cli/exit-code.h.
 */
int sender_finish(struct sender *s, int r);
