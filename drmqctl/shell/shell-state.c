/* SPDX-License-Identifier: Apache-2.0 */

/*
 * I1: what is acknowledged or committed by itself has been read from stdout.
 * I2: but in shell_poll() a member is stopped: it takes nothing.
 */

#include "drmqctl/shell/shell-state.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "api/queues.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/hex.h"
#include "base/text/parse.h"
#include "base/text/text.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/lease.h"

#define OUTPUT_BYTES ((size_t) 64 << 10)
#define POLL_MESSAGES_MAX 1024u
#define WINDOW_MAX 65536u /* drmq_member_set_window() */
/* How often it is looked whether somebody still reads. */
#define READER_USEC (1 * USEC_PER_SEC)

/* ---- Life ---- */

int shell_init(struct shell *s, drmq_client *c, enum output_form form, bool is_talking) {
        assert(s);
        assert(c);

        *s = (struct shell){
                .client = c,
                .form = form,
                .is_talking = is_talking,
                .shows_place =
                        form == OUTPUT_TABLE || (form == OUTPUT_AUTO && isatty(STDOUT_FILENO)),
                .auto_commit = true,
        };
        gauge_init(&s->gauge, STDOUT_FILENO);
        return writer_init(&s->output, STDOUT_FILENO, OUTPUT_BYTES) < 0 ? log_oom() : 0;
}

static void forget_topics(struct shell *s) {
        for (size_t i = 0; i < s->n_topics; i++)
                mem_free(s->topics[i]);
        s->n_topics = s->n_held = 0;
        s->member = drmq_member_free(s->member);
        s->consumer = drmq_consumer_free(s->consumer);
        s->group = mem_free(s->group);
}

void shell_done(struct shell *s) {
        forget_topics(s);
        drmq_producer_free(s->producer);
        writer_done(&s->output);
        headers_done(&s->headers);
        mem_free(s->topics);
        mem_free(s->leases);
        mem_free(s->places);
}

void shell_say(const struct shell *s, const char *format, ...) {
        va_list ap;

        if (!s->is_talking)
                return;
        va_start(ap, format);
        (void) vfprintf(stderr, format, ap);
        va_end(ap);
        (void) fputc('\n', stderr);
}

/* ---- Sending ---- */

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        if (d->error >= 0)
                shell_say(userdata,
                          "%s/%" PRIu32 " %" PRIu64,
                          d->topic,
                          d->partition,
                          d->base_offset);
}

int shell_send(struct shell *s, const char *topic, const void *value, size_t n) {
        const struct drmq_outgoing m = {
                .topic = topic,
                .partition = DRMQ_PARTITION_ANY,
                .value = value,
                .value_size = n,
        };
        int r = 0;

        if (!s->producer) {
                r = drmq_producer_new(s->client, &s->producer);
                if (r >= 0)
                        r = drmq_producer_set_delivery_callback(s->producer, on_delivery, s);
        }
        if (r >= 0)
                r = drmq_producer_send_sync(s->producer, &m, /* ret_offset= */ NULL);
        return r < 0 ? connect_error(s->client, r, "Cannot send to %.249s", topic) : 0;
}

/* ---- Topics ---- */

static size_t find_topic(const struct shell *s, const char *topic) {
        size_t i = 0;

        while (i < s->n_topics && !streq(s->topics[i], topic))
                i++;
        return i;
}

/* Makes who reads. */
static int begin(struct shell *s) {
        int r;

        if (s->member || s->consumer)
                return 0;

        if (s->group && !s->is_single) {
                r = drmq_member_new(s->client, s->group, &s->member);
                if (r >= 0)
                        r = drmq_member_stop(s->member); /* I2 */
        } else {
                r = drmq_consumer_new(s->client, &s->consumer);
                if (r >= 0)
                        r = drmq_consumer_set_wait_for_topic(s->consumer, false);
                if (r >= 0 && s->group)
                        r = drmq_consumer_set_group(s->consumer, s->group);
        }
        return r < 0 ? connect_error(s->client, r, "Cannot start reading") : 0;
}

static int subscribe(struct shell *s, const char *topic) {
        char *name;
        int r;

        name = mem_strdup(topic);
        if (!name || !grow(s->topics, s->n_topics_allocated, s->n_topics + 1)) {
                mem_free(name);
                return log_oom();
        }

        if (s->member)
                r = drmq_member_subscribe(s->member, topic, DRMQ_FROM_BEGINNING, 0);
        else
                r = drmq_consumer_subscribe(s->consumer,
                                            topic,
                                            /* partitions= */ NULL,
                                            0,
                                            s->group ? DRMQ_FROM_POSITION : DRMQ_FROM_BEGINNING,
                                            0);
        if (r < 0) {
                mem_free(name);
                return connect_error(s->client, r, "Cannot subscribe to %.249s", topic);
        }
        s->topics[s->n_topics++] = name;
        return 0;
}

int shell_subscribe(struct shell *s, char **topics, size_t n, const char *group) {
        int r;

        if (group && s->n_topics > 0 && (!s->group || !streq(group, s->group))) {
                log_error("Already subscribed %s%s: unsubscribe first",
                          s->group ? "in group " : "without a group",
                          s->group ?: "");
                return EXIT_FAILED;
        }
        if (group && !s->group) {
                if (!group_name_is_valid(group)) {
                        log_error("'%.249s' is not a valid group name: " GROUP_NAME_RULE, group);
                        return EXIT_USAGE;
                }
                s->group = mem_strdup(group);
                if (!s->group)
                        return log_oom();
        }

        r = begin(s);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = subscribe(s, topics[i]);
        if (s->n_topics == 0)
                forget_topics(s);
        return r;
}

/* Of a topic that is read no more. */
static void drop_held(struct shell *s, const char *topic) {
        size_t n = 0;

        for (size_t i = 0; i < s->n_held; i++)
                if (s->places[i].topic != topic) {
                        s->leases[n] = s->leases[i];
                        s->places[n++] = s->places[i];
                }
        s->n_held = n;
}

static int unsubscribe(struct shell *s, const char *topic) {
        size_t i = find_topic(s, topic);
        int r;

        if (s->member)
                r = drmq_member_unsubscribe(s->member, topic);
        else
                r = drmq_consumer_unsubscribe(s->consumer, topic);
        if (r < 0)
                return connect_error(s->client, r, "Cannot unsubscribe from %.249s", topic);

        drop_held(s, s->topics[i]);
        mem_free(s->topics[i]);
        s->topics[i] = s->topics[--s->n_topics];
        return 0;
}

int shell_unsubscribe(struct shell *s, char **topics, size_t n) {
        int r = 0;

        for (size_t i = 0; i < n; i++)
                if (find_topic(s, topics[i]) == s->n_topics) {
                        log_error("Not subscribed to topic %.249s", topics[i]);
                        return EXIT_FAILED;
                }
        for (size_t i = 0; i < n && r >= 0; i++)
                r = unsubscribe(s, topics[i]);
        if (n == 0 || s->n_topics == 0)
                forget_topics(s);
        return r;
}

int shell_set_single(struct shell *s, bool is_single) {
        if (is_single != s->is_single && s->n_topics > 0) {
                log_error("Cannot change the mode while subscribed: unsubscribe first");
                return EXIT_FAILED;
        }
        s->is_single = is_single;
        return 0;
}

/* ---- Messages ---- */

/* As they are, but for what would change the terminal. */
static void print_visibly(struct writer *w, const char *p, size_t n) {
        for (size_t i = 0; i < n; i++) {
                const size_t k = text_span(p + i, n - i);
                unsigned char c;

                writer_put(w, p + i, k);
                i += k;
                if (i == n)
                        break;
                c = (unsigned char) p[i];
                if (c != '\n' && c != '\t') {
                        char text[3];

                        writer_put_string(w, "\\x");
                        writer_put_string(w, hex_write(text, &c, 1));
                } else
                        writer_put_byte(w, p[i]);
        }
}

static int print(struct shell *s, const drmq_message *m, const struct drmq_lease *lease) {
        static const struct format plain = { .form = FORMAT_VALUE, .terminator = '\n' };
        static const struct format json = { .form = FORMAT_JSON };
        const struct format *format = s->form == OUTPUT_JSON ? &json : &plain;
        char text[LEASE_TEXT_MAX + 1];
        struct shown shown;

        if (message_show(m, format_wants_headers(format) ? &s->headers : NULL, &shown) < 0)
                return log_oom();
        shown.cluster_id = drmq_client_cluster_id(s->client);
        if (lease) {
                shown.delivery = drmq_message_delivery(m);
                shown.lease = s->auto_commit ? NULL : lease_format(text, lease);
        }
        if (!s->shows_place) {
                format_print(format, &s->output, &shown);
                return 0;
        }

        writer_put_string(&s->output, shown.topic);
        writer_put_byte(&s->output, '/');
        writer_put_uint(&s->output, shown.partition);
        writer_put_byte(&s->output, ' ');
        writer_put_uint(&s->output, shown.offset);
        writer_put_string(&s->output, ": ");
        print_visibly(&s->output, shown.value, shown.n_value);
        writer_put_byte(&s->output, '\n');
        return 0;
}

static int hold(struct shell *s, const drmq_message *m, const struct drmq_lease *lease) {
        if (!grow(s->leases, s->n_leases_allocated, s->n_held + 1) ||
            !grow(s->places, s->n_places_allocated, s->n_held + 1))
                return log_oom();

        s->leases[s->n_held] = *lease;
        s->places[s->n_held++] = (struct place){
                .topic = s->topics[find_topic(s, drmq_message_topic(m))],
                .partition = drmq_message_partition(m),
        };
        return 0;
}

/* A signal ends the taking of messages, not what is to be said of those that were taken. */
static void hold_signals(struct shell *s) {
        interrupt_hold(true);
        if (interrupt_count() > 0)
                drmq_client_resume(s->client);
}

/* What was read from stdout is done (I1): in a group all that is held but for the first @n_held. */
static int commit_printed(struct shell *s, size_t n_held) {
        int r;

        hold_signals(s);
        if (s->member) {
                r = drmq_member_ack(s->member, s->leases + n_held, s->n_held - n_held);
                s->n_held = n_held;
        } else
                r = drmq_consumer_commit(s->consumer, /* all= */ true);
        interrupt_hold(false);
        return r < 0 ? connect_error(s->client, r, "Cannot commit") : 0;
}

/* Waits until the reader of a pipe has taken what was printed. Return: 0; -EPIPE; -ECANCELED, logged, after a
 * second signal. */
static int await_reader(struct shell *s) {
        for (;;) {
                const bool is_gone = fd_has_lost_reader(s->output.fd);

                if (gauge_update(&s->gauge, s->output.n_written, /* has_failed= */ false) ==
                    s->output.n_written)
                        return 0;
                if (is_gone)
                        return -EPIPE;
                if (interrupt_look() > 1)
                        return log_error_errno(-ECANCELED,
                                               "Stopped before all of the output was read");
                (void) interrupt_wait(-EBADF, -EBADF, gauge_wait_usec(&s->gauge));
                drmq_client_resume(s->client);
                (void) drmq_client_dispatch(s->client); /* extends the leases */
        }
}

/* Prints @n messages, then has done with them where that goes by itself. */
static int hand_out(struct shell *s, size_t n) {
        const size_t n_held = s->n_held;
        int r = 0;

        for (size_t i = 0; i < n && r >= 0; i++) {
                const drmq_message *m = s->member ? drmq_member_message(s->member, i)
                                                  : drmq_consumer_message(s->consumer, i);
                struct drmq_lease lease;

                if (s->member) {
                        drmq_member_lease(s->member, i, &lease);
                        r = hold(s, m, &lease);
                }
                if (r >= 0)
                        r = print(s, m, s->member ? &lease : NULL);
        }
        if (r < 0)
                return r;
        s->n_received += n;

        r = writer_flush(&s->output);
        if (r < 0)
                return r == -EPIPE ? r : log_error_errno(r, "Cannot write to stdout: %m");
        return s->auto_commit && s->group ? await_reader(s) ?: commit_printed(s, n_held) : 0;
}

/* Lets a member take as many as are wanted, and no more, but where a stream finds out by itself. What it
 * holds counts, and more come once a quarter of the window is free. */
static int open_window(struct shell *s, size_t n_max) {
        const size_t n_more = n_max == SIZE_MAX ? POLL_MESSAGES_MAX : n_max;
        size_t window = s->n_held + MAX(n_more, s->n_held / 3 + 1);
        int r;

        if (n_max == SIZE_MAX && s->n_held == 0)
                window = 0;
        r = drmq_member_set_window(s->member, (uint32_t) MIN(window, (size_t) WINDOW_MAX));
        return r < 0 ? connect_error(s->client, r, "Cannot receive") : 0;
}

/* Return: as drmq_member_poll(); an error but -ECANCELED was logged. */
static int take(struct shell *s, size_t n_max, usec_t timeout_usec) {
        int r;

        n_max = MIN(n_max, (size_t) POLL_MESSAGES_MAX);
        r = s->member ? drmq_member_poll(s->member, n_max, timeout_usec)
                      : drmq_consumer_poll(s->consumer, n_max, timeout_usec);
        if (r < 0 && (r != -ECANCELED || interrupt_count() == 0))
                return connect_error(s->client, r, "Cannot receive");
        return r;
}

/* Return: how many came; negative errno, logged unless it is -EPIPE. */
static int poll_messages(struct shell *s, size_t n_max, usec_t timeout_usec) {
        const usec_t deadline = usec_add(now_monotonic_usec(), timeout_usec);
        size_t n = 0;
        int r;

        while (n < n_max && interrupt_count() == 0) {
                usec_t left = usec_sub(deadline, now_monotonic_usec());

                r = take(s, n_max - n, MIN(left, READER_USEC));
                if (r == -ECANCELED)
                        break;
                if (r < 0)
                        return r;
                if (r > 0) {
                        n += (size_t) r;
                        if (n == n_max && s->member)
                                (void) drmq_member_stop(s->member); /* before there is room again */
                        r = hand_out(s, (size_t) r);
                        if (r < 0)
                                return r;
                } else if (left == 0)
                        break;
                else if (writer_has_lost_reader(&s->output))
                        return -EPIPE;
        }
        return (int) MIN(n, (size_t) INT32_MAX);
}

/* What was settled is known to be. */
static int flush(struct shell *s) {
        int r;

        r = s->member ? drmq_member_flush(s->member) : 0;
        return r < 0 ? connect_error(s->client, r, "Some messages were not acknowledged") : 0;
}

static bool has_topics(const struct shell *s) {
        if (s->n_topics == 0)
                log_error("Not subscribed to any topic");
        return s->n_topics > 0;
}

int shell_poll(struct shell *s, size_t n_max, usec_t timeout_usec) {
        const size_t n_free = HELD_MAX - s->n_held;
        bool is_bounded = s->member && !s->auto_commit && n_max > n_free;
        char why_paused[PAUSE_TEXT_MAX], why_skipped[PAUSE_TEXT_MAX];
        struct drmq_skip skip;
        bool is_missed;
        bool is_interrupted;
        int n = 0, r;

        if (!has_topics(s))
                return EXIT_FAILED;

        s->was_streaming = n_max == SIZE_MAX && timeout_usec == USEC_INFINITY;
        if (is_bounded)
                n_max = n_free;
        r = s->member && n_max > 0 ? open_window(s, n_max) : 0;
        if (r >= 0)
                n = r = poll_messages(s, n_max, timeout_usec);

        hold_signals(s);
        if (s->member) {
                (void) drmq_member_stop(s->member); /* I2 */
                if (r >= 0)
                        r = flush(s);
        }
        interrupt_hold(false);
        if (s->member && connect_explain_pause(s->member, s->group, why_paused))
                log_warning("%s", why_paused);
        while (s->member && member_next_skip(s->member, &skip, &is_missed) > 0) {
                connect_explain_skip(&skip, is_missed, s->group, why_skipped);
                log_warning("%s", why_skipped);
        }
        is_interrupted = interrupt_count() > 0;
        if (interrupt_signal() == SIGINT)
                (void) interrupt_take();
        if (r < 0)
                return r;

        if (is_bounded && (size_t) n == n_max) {
                log_error("The limit of %u held messages is reached: acknowledge some first",
                          HELD_MAX);
                return EXIT_FAILED;
        }
        if (n == 0 && !is_interrupted)
                shell_say(s, "No messages");
        return 0;
}

/* ---- What becomes of them ---- */

int place_parse(char *text, struct place *ret) {
        struct place p = { .topic = text, .partition = DRMQ_PARTITION_ANY };
        char *slash = strrchr(text, '/');
        uint64_t v;

        if (slash) {
                if (parse_uint64_range(slash + 1, 0, DRMQ_PARTITION_ANY - 1, &v) < 0) {
                        log_error("'%s' is not a partition number", slash + 1);
                        return EXIT_USAGE;
                }
                *slash = '\0';
                p.partition = (uint32_t) v;
        }
        *ret = p;
        return 0;
}

static bool
is_chosen(const struct shell *s, size_t i, struct place p, const uint64_t *offsets, size_t n) {
        if ((p.topic && !streq(s->places[i].topic, p.topic)) ||
            (p.partition != DRMQ_PARTITION_ANY && s->places[i].partition != p.partition))
                return false;
        for (size_t k = 0; k < n; k++)
                if (offsets[k] == s->leases[i].offset)
                        return true;
        return n == 0;
}

/* Whether each offset is of one message that is held. */
static bool
offsets_are_held(const struct shell *s, struct place p, const uint64_t *offsets, size_t n) {
        for (size_t k = 0; k < n; k++) {
                size_t n_found = 0;

                for (size_t i = 0; i < s->n_held; i++)
                        n_found += is_chosen(s, i, p, &offsets[k], 1);
                if (n_found == 1)
                        continue;
                if (n_found > 1)
                        log_error("Several held messages have offset %" PRIu64 ": put "
                                  "TOPIC/PARTITION before the offset",
                                  offsets[k]);
                else
                        log_error("No held message has offset %" PRIu64, offsets[k]);
                return false;
        }
        return true;
}

int shell_settle(struct shell *s,
                 enum drmq_outcome outcome,
                 struct place p,
                 const uint64_t *offsets,
                 size_t n,
                 usec_t delay_usec) {
        const bool is_ack = outcome == DRMQ_OUTCOME_ACK;
        size_t n_kept = 0, n_chosen = 0;
        struct drmq_lease *chosen;
        int r;

        if (!has_topics(s))
                return EXIT_FAILED;
        if (!s->member) {
                log_error(
                        "Only a group member can ack or nack; a standalone consumer uses 'commit'");
                return EXIT_FAILED;
        }
        if (!offsets_are_held(s, p, offsets, n))
                return EXIT_FAILED;

        chosen = new (struct drmq_lease, s->n_held + 1);
        if (!chosen)
                return log_oom();
        for (size_t i = 0; i < s->n_held; i++)
                if (is_chosen(s, i, p, offsets, n))
                        chosen[n_chosen++] = s->leases[i];
                else {
                        s->leases[n_kept] = s->leases[i];
                        s->places[n_kept++] = s->places[i];
                }
        s->n_held = n_kept;

        r = is_ack ? drmq_member_ack(s->member, chosen, n_chosen)
                   : drmq_member_nack(s->member, chosen, n_chosen, delay_usec);
        mem_free(chosen);
        if (r < 0)
                return connect_error(s->client, r, "Cannot acknowledge or nack the messages");
        r = flush(s);
        if (r >= 0)
                shell_say(s, "%zu %s", n_chosen, is_ack ? "acknowledged" : "nacked");
        return r;
}

int shell_commit(struct shell *s) {
        int r;

        if (!has_topics(s))
                return EXIT_FAILED;
        if (s->member)
                return shell_settle(s,
                                    DRMQ_OUTCOME_ACK,
                                    (struct place){ .partition = DRMQ_PARTITION_ANY },
                                    /* offsets= */ NULL,
                                    0,
                                    0);
        r = drmq_consumer_commit(s->consumer, /* all= */ true);
        return r < 0 ? connect_error(s->client, r, "Cannot commit") : 0;
}

/* The only partition, where none was named. */
static int find_partition(struct shell *s, struct place *p) {
        const struct drmq_topic_info *t;
        int r;

        if (p->partition != DRMQ_PARTITION_ANY)
                return 0;
        r = drmq_topic_describe(s->client, p->topic, &t);
        if (r < 0)
                return connect_error(s->client, r, "Cannot describe %.249s", p->topic);
        if (t->n_partitions != 1) {
                log_error("Topic %s has %zu partitions: an offset needs a partition, such as %s/0",
                          p->topic,
                          t->n_partitions,
                          p->topic);
                return EXIT_USAGE;
        }
        p->partition = 0;
        return 0;
}

int shell_commit_offset(struct shell *s, struct place p, uint64_t offset) {
        int r;

        if (!has_topics(s))
                return EXIT_FAILED;
        if (s->member) {
                log_error(
                        "Offsets can be committed only in single mode; a group member uses 'ack'");
                return EXIT_FAILED;
        }
        r = find_partition(s, &p);
        if (r != 0)
                return r;
        r = drmq_consumer_commit_offset(s->consumer, p.topic, p.partition, offset);
        return r < 0 ? connect_error(s->client, r, "Cannot commit") : 0;
}

int shell_seek(struct shell *s, struct place p, enum drmq_from from, int64_t value) {
        int r;

        if (!has_topics(s))
                return EXIT_FAILED;
        if (s->member) {
                log_error("A group member cannot seek; move the whole group with 'drmqctl "
                          "groups reset'");
                return EXIT_FAILED;
        }
        if (from == DRMQ_FROM_OFFSET) {
                r = find_partition(s, &p);
                if (r != 0)
                        return r;
                r = drmq_consumer_seek(s->consumer, p.topic, p.partition, (uint64_t) value);
        } else
                r = drmq_consumer_seek_to(s->consumer, p.topic, p.partition, from, value);
        return r < 0 ? connect_error(s->client, r, "Cannot seek in %.249s", p.topic) : 0;
}

/* ---- Status ---- */

static void put_row(struct output *o,
                    const char *topic,
                    uint32_t partition,
                    uint64_t next,
                    uint64_t end,
                    uint64_t lag) {
        output_text(o, topic);
        output_number(o, partition);
        output_number(o, next);
        output_number(o, end);
        output_number(o, lag);
}

static int put_positions(struct shell *s, const char *topic, struct output *o) {
        _cleanup_(mem_freep) uint64_t *ends = NULL, *n_live = NULL;
        const struct drmq_topic_usage *u;
        size_t n;
        int r;

        r = drmq_topics_usage(s->client, topic, &u, &n);
        if (r < 0)
                return connect_error(s->client, r, "Cannot describe %s", topic);
        n = u->topic->n_partitions;
        ends = new (uint64_t, n + 1);
        n_live = new (uint64_t, n + 1);
        if (!ends || !n_live)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                ends[i] = u->topic->partitions[i].next_offset;
                n_live[i] = u->partitions[i].n_messages;
        }

        for (uint32_t i = 0; i < n; i++) {
                uint64_t next;

                r = drmq_consumer_position(s->consumer, topic, i, &next);
                if (r >= 0)
                        put_row(o,
                                topic,
                                i,
                                next,
                                ends[i],
                                MIN(ends[i] - MIN(next, ends[i]), n_live[i]));
        }
        return 0;
}

static int put_shares(struct shell *s, struct output *o) {
        const struct drmq_group_info *infos;
        size_t n;
        int r;

        r = drmq_groups(s->client, s->group, /* with_members= */ false, &infos, &n);
        if (r < 0)
                return connect_error(s->client, r, "Cannot describe group %s", s->group);
        for (size_t i = 0; i < n; i++)
                if (find_topic(s, infos[i].topic) < s->n_topics)
                        put_row(o,
                                infos[i].topic,
                                infos[i].partition,
                                infos[i].next_offset,
                                infos[i].end_offset,
                                infos[i].n_left);
        return 0;
}

/* Where it is in each partition. NULL: no memory. */
static int make_rows(struct shell *s, struct output **ret) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "NEXT", "next_offset", OUTPUT_NUMBER },
                { "END", "end_offset", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r = 0;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        if (s->member)
                r = put_shares(s, o);
        else
                for (size_t i = 0; i < s->n_topics && r >= 0; i++)
                        r = put_positions(s, s->topics[i], o);
        if (r < 0)
                return r;
        *ret = TAKE_PTR(o);
        return 0;
}

int shell_show(struct shell *s) {
        static const struct output_column columns[] = {
                { "Node", "node", OUTPUT_TEXT },
                { "Address", "address", OUTPUT_TEXT },
                { "Mode", "mode", OUTPUT_TEXT },
                { "Group", "group", OUTPUT_TEXT },
                { "Autocommit", "autocommit", OUTPUT_YES_NO },
                { "Received", "received", OUTPUT_NUMBER },
                { "Held", "held", OUTPUT_NUMBER },
                { "Topics", "topics", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL, *rows = NULL;
        const struct drmq_node_info *node;
        int r;

        r = make_rows(s, &rows);
        if (r < 0)
                return r;
        r = drmq_status(s->client, &node);
        if (r < 0)
                return connect_error(s->client, r, "Cannot get the node's status");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();

        output_text(o, node->name);
        output_text(o, node->address);
        output_text(o, s->is_single ? "single" : "group");
        output_text(o, s->group);
        output_number(o, s->auto_commit);
        output_number(o, s->n_received);
        output_number(o, s->n_held);
        output_list(o, TAKE_PTR(rows));
        r = output_print(o, s->form, STDERR_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot write to stderr: %m") : 0;
}
