/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/redrive.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/results.h"
#include "api/send-id.h"
#include "api/topics.h"
#include "base/alloc.h"

/* Letters are prefetched while the current one is sent. */
#define REDRIVE_WINDOW 64u
#define REDRIVE_WINDOW_MAX 65536u
#define RUN_BYTES ((size_t) 1 << 20)
/* The times to live of a run may differ by this much, because each was computed from the time of an append. */
#define RUN_TTL_SLACK_MS 1000u
/* A redrive that has skipped letters ends if no other arrives for this long: its window may be full, or a
 * second redrive may hold the rest and be waiting too. */
#define SKIPPED_WAIT_USEC (5 * USEC_PER_SEC)
#define POLL_USEC (500 * USEC_PER_MSEC)

struct other_groups {
        const char *own;
        char text[TOPIC_NAME_MAX + sizeof(", ,")]; /* each name is between ", " and "," */
        bool has_unnamed;
};

static void add_other_group(const char *group, void *userdata) {
        struct other_groups *o = userdata;
        const size_t at = MAX(strlen(o->text), (size_t) 1) - 1;
        char item[sizeof(o->text)];

        (void) snprintf(item, sizeof(item), ", %s,", group ?: "");
        if (group && (streq(group, o->own) || strstr(o->text, item)))
                return;
        if (!group || at + strlen(item) >= sizeof(o->text))
                o->has_unnamed = true;
        else
                memcpy(o->text + at, item, strlen(item) + 1);
}

/* Whether the group can retry single jobs, which a group that reads by offset cannot. If that
 * cannot be found out, it returns true, and the retry itself reports any error. */
static bool can_retry(drmq_client *c, const struct dead_topic *letters) {
        const struct drmq_group_position *positions;
        size_t n;

        if (drmq_group_positions(c, letters->group, &positions, &n) < 0)
                return true;
        for (size_t i = 0; i < n; i++)
                if (streq(positions[i].topic, letters->topic))
                        return false;
        return true;
}

int redrive_check(drmq_client *c, const struct dead_topic *letters, bool *ret_can_retry) {
        struct other_groups others = { .own = letters->group };
        uint64_t settings[DRMQ_SETTINGS_MAX];
        const struct drmq_topic_info *info;
        int r;

        r = client_topic_describe(c, letters->topic, add_other_group, &others, &info);
        if (r >= 0)
                r = drmq_topic_settings(c, letters->topic, settings);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        const bool is_compacted = settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT;

        if (!is_compacted && !others.text[0] && !others.has_unnamed)
                return 0;
        *ret_can_retry = can_retry(c, letters);
        if (is_compacted)
                client_say(
                        c,
                        "The topic is compacted, so a redriven message would replace any newer value of its key");
        else if (others.text[0])
                client_say(
                        c,
                        "Other groups would receive the messages again, even if they have finished them: %.*s%s",
                        (int) (strlen(others.text) - strlen(", ,")),
                        others.text + strlen(", "),
                        others.has_unnamed ? " and more" : "");
        else
                client_say(
                        c,
                        "Groups that you may not see would receive the messages again, even if they have finished them");
        return -EBUSY;
}

int redrive_begin(struct redrive *d, drmq_client *c, struct dead_topic *letters) {
        int r;

        *d = (struct redrive){
                .client = c,
                .letters = letters,
                .end = mem_dup(letters->end, letters->n_partitions * sizeof(uint64_t)),
                .n_partitions = letters->n_partitions,
        };
        r = d->end ? drmq_member_new(c, REDRIVE_GROUP, &d->member) : -ENOMEM;
        if (r >= 0)
                r = drmq_member_set_window(d->member, REDRIVE_WINDOW);
        if (r >= 0) /* a letter is never dead-lettered itself */
                r = drmq_member_set_tries(d->member, UINT32_MAX);
        if (r >= 0)
                r = drmq_member_subscribe(d->member, letters->name, DRMQ_FROM_BEGINNING, 0);
        return r;
}

void redrive_done(struct redrive *d) {
        drmq_member_free(d->member);
        mem_free(d->end);
        for (size_t i = 0; i < REDRIVE_RUN_MAX; i++) {
                mem_free(d->copies[i].headers);
                mem_free(d->copies[i].names);
        }
}

/* Returns 1 if a letter that existed at the beginning is left, other than the skipped ones. */
static int is_unfinished(struct redrive *d) {
        const int r = dead_topic_look(d->client, d->letters);
        uint64_t n_later = 0;

        if (r < 0)
                return r == -ENOENT ? 0 : r; /* it may have been purged */
        for (uint32_t i = 0; i < d->letters->n_partitions; i++)
                n_later += d->letters->end[i] -
                           (i < d->n_partitions ? MIN(d->end[i], d->letters->end[i]) : 0);
        if (d->n_skipped > 0 && (d->letters->n_left <= d->n_skipped + n_later ||
                                 now_monotonic_usec() >= d->wait_usec + SKIPPED_WAIT_USEC))
                return 0;
        for (uint32_t i = 0; i < MIN(d->n_partitions, d->letters->n_partitions); i++)
                if (d->letters->first[i] < d->end[i])
                        return 1;
        return 0;
}

static bool is_covered(const struct redrive *d, const drmq_message *m) {
        const uint32_t partition = drmq_message_partition(m);

        return partition < d->n_partitions && drmq_message_offset(m) < d->end[partition];
}

static int poll_letters(struct redrive *d, size_t n_max) {
        const uint64_t window = MAX((uint64_t) REDRIVE_WINDOW, 2 * (uint64_t) n_max) + d->n_skipped;
        const int r = drmq_member_set_window(d->member,
                                             (uint32_t) MIN(window, (uint64_t) REDRIVE_WINDOW_MAX))
                              ?: drmq_member_poll(d->member, n_max, POLL_USEC);

        d->at = d->single_end = 0;
        d->n_polled = (size_t) MAX(r, 0);
        return r;
}

int redrive_next(struct redrive *d, uint64_t n_max, usec_t deadline_usec) {
        d->wait_usec = now_monotonic_usec();
        while (now_monotonic_usec() < deadline_usec) {
                int r = d->at < d->n_polled
                                ? 0
                                : poll_letters(d, (size_t) MIN(n_max, (uint64_t) REDRIVE_RUN_MAX));

                if (r < 0)
                        return r;
                for (; d->at < d->n_polled; d->at++) {
                        const drmq_message *m = drmq_member_message(d->member, d->at);

                        drmq_member_lease(d->member, d->at, &d->lease);
                        d->partition = drmq_message_partition(m);
                        if (is_covered(d, m))
                                return 1;
                        (void) drmq_member_release(d->member, &d->lease, 1); /* it came later */
                }
                r = is_unfinished(d);
                if (r <= 0)
                        return r;
        }
        return 0;
}

static bool says_how_it_died(const char *name, size_t n) {
        return n >= strlen(DEAD_HEADER_PREFIX) &&
               memcmp(name, DEAD_HEADER_PREFIX, strlen(DEAD_HEADER_PREFIX)) == 0;
}

static int copy_headers(struct header_copy *d,
                        const drmq_message *m,
                        bool is_kept,
                        struct drmq_outgoing *out) {
        const size_t start = dead_headers_start(m);
        size_t n_bytes = 0, n_name, n_value;
        const void *value;
        const char *name;
        char *at;

        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++)
                n_bytes += n_name + 1;
        if (!grow(d->headers, d->n_headers_allocated, drmq_message_n_headers(m) + 1) ||
            !grow(d->names, d->n_names_allocated, n_bytes + 1))
                return -ENOMEM;

        at = d->names;
        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++) {
                if (!is_kept && i >= start && says_how_it_died(name, n_name))
                        continue;
                if (memchr(name, '\0', n_name))
                        return -EILSEQ;
                d->headers[out->n_headers++] = (struct drmq_header){
                        .name = memcpy(at, name, n_name),
                        .value = value,
                        .value_size = n_value,
                };
                at += n_name;
                *at++ = '\0';
        }
        out->headers = d->headers;
        return 0;
}

int redrive_copy_headers(struct redrive *d,
                         const drmq_message *m,
                         bool is_kept,
                         struct drmq_outgoing *out) {
        return copy_headers(d->copies, m, is_kept, out);
}

/* Replaces the value of @out, which is too large to send, with a reference to the letter that holds it. */
static int
ack_with_reference(struct redrive *d, const struct drmq_lease *lease, struct drmq_outgoing out) {
        char offset[sizeof("18446744073709551615")];

        (void) snprintf(offset, sizeof(offset), "%" PRIu64, lease->offset);
        /* copy_headers() leaves room for one more. */
        d->copies->headers[out.n_headers++] = (struct drmq_header){
                .name = DEAD_HEADER_RAW_OFFSET,
                .value = offset,
                .value_size = strlen(offset),
        };
        out.value = NULL;
        out.value_size = 0;
        return drmq_member_ack_with(d->member, lease, &out, 1);
}

int redrive_send_apart(struct redrive *d,
                       const struct drmq_outgoing *out,
                       unsigned priority,
                       uint64_t origin_partition_id,
                       uint64_t origin) {
        const struct id_options options = { .partitioner = DRMQ_PARTITIONER_MURMUR2,
                                            .origin_partition_id = origin_partition_id,
                                            .origin_offset = origin,
                                            .letter_partition_id = d->lease.partition_id };
        drmq_operation *op = NULL;
        char id[80];
        int r;

        (void) snprintf(id,
                        sizeof(id),
                        "drmq-redrive-%" PRIu64 "-%" PRIu64 "-%" PRIu32,
                        d->lease.partition_id,
                        d->lease.offset,
                        d->lease.n_resets);
        r = operation_send_with_id(d->client, &options, id, out, (uint8_t) priority, &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        drmq_operation_free(op);
        if (r < 0)
                return r;
        r = drmq_member_ack(d->member, &d->lease, 1);
        return r < 0 ? r : drmq_member_flush(d->member);
}

/* Whether the error concerns only this message or its partition, so that other letters can still be sent. */
static bool is_unsendable(int r) {
        return r == -EMSGSIZE || r == -EINVAL || r == -ENXIO || r == -EXDEV;
}

int redrive_skip(struct redrive *d, const char *why) {
        (void) snprintf(d->why_skipped, sizeof(d->why_skipped), "%s", why);
        d->n_skipped++;
        return 1;
}

/* The properties that all letters of a run share. */
struct terms {
        bool is_kept;
        uint64_t partition, partition_id, priority, ttl_ms;
};

/* Fills in @out from letter @i of the poll, which is number @k of its run. The partition id is 0 without an origin.
 * An undecodable batch is not a message that a worker could process. It is copied to the end of the dead-letter
 * topic instead, where it stays visible. Return: as redrive_copy_headers(). */
static int read_letter(struct redrive *d,
                       size_t i,
                       size_t k,
                       struct terms *t,
                       struct drmq_outgoing *out,
                       uint64_t *ret_origin) {
        const drmq_message *m = drmq_member_message(d->member, i);
        _cleanup_(mem_freep) char *why = dead_header_text(m, DEAD_HEADER_WHY);

        *t = (struct terms){ .is_kept = why && streq(why, DEAD_WHY_UNDECODABLE) };
        if (t->is_kept || !dead_header_number(m, DEAD_HEADER_PARTITION, &t->partition) ||
            t->partition >= UINT32_MAX)
                t->partition = drmq_message_partition(m);
        if (!t->is_kept) {
                (void) dead_header_number(m, DEAD_HEADER_TTL, &t->ttl_ms);
                (void) dead_header_number(m, DEAD_HEADER_PRIORITY, &t->priority);
                if (dead_header_number(m, DEAD_HEADER_OFFSET, ret_origin))
                        (void) dead_header_number(m, DEAD_HEADER_PARTITION_ID, &t->partition_id);
        }
        t->ttl_ms = MIN(t->ttl_ms, (uint64_t) INT64_MAX / 2);
        t->priority = MIN(t->priority, (uint64_t) DRMQ_PRIORITY_MAX);

        *out = (struct drmq_outgoing){
                .topic = t->is_kept ? d->letters->name : d->letters->topic,
                .partition = (uint32_t) t->partition,
                .timestamp_ms = drmq_message_timestamp_ms(m),
                .expires_at_ms = t->ttl_ms > 0 ? now_wall_ms() + (int64_t) t->ttl_ms : 0,
        };
        out->key = drmq_message_key(m, &out->key_size);
        out->value = drmq_message_value(m, &out->value_size);
        return copy_headers(d->copies + k, m, t->is_kept, out);
}

static bool are_alike(const struct terms *a, const struct terms *b) {
        return !a->is_kept && !b->is_kept && a->partition == b->partition &&
               a->partition_id == b->partition_id && a->priority == b->priority &&
               (a->ttl_ms > 0) == (b->ttl_ms > 0) &&
               MAX(a->ttl_ms, b->ttl_ms) - MIN(a->ttl_ms, b->ttl_ms) <= RUN_TTL_SLACK_MS;
}

/* Adds letters to the first one, which is number @first of the poll. Returns the length of the run. */
static size_t extend_run(struct redrive *d,
                         size_t first,
                         const struct terms *t,
                         struct drmq_outgoing *out,
                         uint64_t *origins) {
        size_t n = 1;

        for (size_t n_bytes = out->value_size; first >= d->single_end && first + n < d->n_polled;
             n++) {
                struct drmq_lease l;
                struct terms next;

                drmq_member_lease(d->member, first + n, &l);
                if (l.partition_id != d->lease.partition_id || l.offset != d->lease.offset + n ||
                    l.delivery != d->lease.delivery || l.n_resets != d->lease.n_resets ||
                    !is_covered(d, drmq_member_message(d->member, first + n)) ||
                    read_letter(d, first + n, n, &next, out + n, origins + n) < 0 ||
                    !are_alike(t, &next) || (n_bytes += out[n].value_size) > RUN_BYTES)
                        break;
                out[n].expires_at_ms = out->expires_at_ms;
        }
        return n;
}

int redrive_send(struct redrive *d) {
        struct drmq_outgoing out[REDRIVE_RUN_MAX];
        uint64_t origins[REDRIVE_RUN_MAX] = {};
        const size_t first = d->at++;
        struct terms t;
        size_t n;
        int r;

        r = read_letter(d, first, 0, &t, out, origins);
        d->destination = out->topic;
        if (r < 0)
                return r == -EILSEQ ? redrive_skip(d, "the name of a header contains a NUL byte")
                                    : r;
        n = extend_run(d, first, &t, out, origins);
        (void) drmq_member_set_priority(d->member, (unsigned) t.priority);
        r = member_ack_run_with(d->member,
                                &d->lease,
                                n,
                                out,
                                n,
                                t.partition_id > 0 ? origins : NULL,
                                t.partition_id);
        if (n > 1 && (is_unsendable(r) || r == -ESTALE)) {
                d->single_end = first + n;
                d->at = first;
                return 0;
        }
        d->at = first + n;
        if (r == -EXDEV)
                r = redrive_send_apart(d, out, (unsigned) t.priority, t.partition_id, origins[0]);
        if (r == -EMSGSIZE && t.is_kept)
                r = ack_with_reference(d, &d->lease, *out);
        if (is_unsendable(r))
                return redrive_skip(d, drmq_client_error(d->client));
        if (r < 0)
                return r == -ESTALE ? 0 : r;
        *(t.is_kept ? &d->n_kept : &d->n_sent) += n;
        return 0;
}
