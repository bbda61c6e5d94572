/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Members of consumer groups: client/sharer.h, blocking. What is acknowledged together with messages goes
 * through a producer of its own (drmq-producer.c).
 */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/api.h"
#include "api/drmq-producer.h"
#include "api/pipes.h"
#include "api/jobs/results.h"
#include "api/queues.h"
#include "api/shards.h"
#include "api/jobs/working.h"
#include "base/text/plural.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "client/sharer.h"

/* Answers are looked for this often, though there are messages at hand. */
#define POLL_USEC USEC_PER_MSEC
#define PUSH_USEC 100u
#define HOST_NAME_BYTES 65u

/* A run that has ended, and whose lease is not settled yet. */
struct noted_run {
        struct drmq_lease lease;
        struct run_report report;
        char task[RUN_TEXT_MAX];
};
/* More than drmq-recv has commands whose output is waiting for its reader. */
#define NOTED_RUNS_MAX 4096u

struct drmq_member {
        drmq_client *client;
        struct list link; /* client->members */
        drmq_ready_callback on_ready;
        void *ready_userdata;
        bool is_told;          /* on_ready was called, and nobody has polled since */
        bool is_stopped;       /* by drmq_member_stop() */
        bool lacks_corrupt;    /* by drmq_member_status() */
        struct sharer *sharer; /* NULL until the first subscription */
        struct sharer_config config;
        char *group, *name;
        usec_t polled_usec;
        uint64_t n_stale_told;
        struct noted_run *noted;
        size_t n_noted, n_noted_allocated;
        drmq_producer *producer; /* NULL: nothing was sent with an acknowledgement */
        unsigned priority;       /* of those messages */
};

static int member_fail(drmq_member *m, int r) {
        client_say(m->client, "%s", r == -ENOMEM ? "out of memory" : sharer_error(m->sharer));
        return r;
}

/* ---- Life ---- */

_public_ int drmq_member_new(drmq_client *c, const char *group, drmq_member **ret) {
        char host[HOST_NAME_BYTES] = "";
        drmq_member *m;

        assert_return(c, -EINVAL);
        assert_return(group, -EINVAL);
        assert_return(ret, -EINVAL);

        if (!group_name_is_valid(group)) {
                client_say(c, "\"%.249s\" is not a valid group name: " GROUP_NAME_RULE, group);
                return -EINVAL;
        }

        m = new0(drmq_member, 1);
        if (!m)
                return -ENOMEM;
        (void) gethostname(host, sizeof(host) - 1); /* else without it */
        m->group = mem_strdup(group);
        m->name = mem_asprintf("%s:%d", host, (int) getpid());
        if (!m->group || !m->name) {
                mem_free(m->group);
                mem_free(m->name);
                mem_free(m);
                return -ENOMEM;
        }
        m->client = client_ref(c);
        list_append(&c->members, &m->link);
        m->config = SHARER_CONFIG_DEFAULT;
        *ret = m;
        return 0;
}

_public_ drmq_member *drmq_member_free(drmq_member *m) {
        if (!m)
                return NULL;

        if (m->sharer && client_check_idle(m->client) >= 0) {
                usec_t deadline_usec = client_deadline(m->client);

                sharer_leave(m->sharer);
                while (!sharer_has_left(m->sharer))
                        if (client_run(m->client, deadline_usec) < 0)
                                break; /* it is said all the same, if not heard */
        }
        drmq_producer_free(m->producer);
        sharer_free(m->sharer);
        mem_free(m->noted);
        mem_free(m->group);
        mem_free(m->name);
        list_remove(&m->link);
        client_unref(m->client);
        return mem_free(m);
}

/* ---- Settings ---- */

static int member_out_of_range(drmq_member *m, const char *what) {
        client_say(m->client, "%s is out of range", what);
        return -EINVAL;
}

static int member_may_set(drmq_member *m, bool is_valid, const char *what) {
        if (m->sharer) {
                client_say(m->client, "%s cannot be changed after the first subscription", what);
                return -EBUSY;
        }
        return is_valid ? 0 : member_out_of_range(m, what);
}

_public_ int drmq_member_set_window(drmq_member *m, uint32_t n_messages) {
        int r;

        assert_return(m, -EINVAL);

        if (n_messages > SHARER_WINDOW_LIMIT)
                return member_out_of_range(m, "the window");
        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        m->config.window = n_messages;
        m->is_stopped = false;
        if (m->sharer)
                sharer_set_window(m->sharer, n_messages);
        return 0;
}

_public_ int drmq_member_set_lease(drmq_member *m, uint64_t usec) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m, usec >= USEC_PER_SEC && usec <= 12 * USEC_PER_HOUR, "the lease");
        if (r >= 0)
                m->config.lease_ms = (uint32_t) (usec / USEC_PER_MSEC);
        return r;
}

_public_ int drmq_member_set_tries(drmq_member *m, uint32_t n) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m, n > 0, "the number of attempts");
        if (r >= 0)
                m->config.tries = n;
        return r;
}

_public_ int drmq_member_set_backoff(drmq_member *m, uint64_t min_usec, uint64_t max_usec) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m,
                           min_usec >= USEC_PER_MSEC && min_usec <= max_usec &&
                                   max_usec <= USEC_PER_DAY,
                           "the back-off");
        if (r < 0)
                return r;
        m->config.backoff_min_ms = (uint32_t) (min_usec / USEC_PER_MSEC);
        m->config.backoff_max_ms = (uint32_t) (max_usec / USEC_PER_MSEC);
        return 0;
}

_public_ int drmq_member_set_name(drmq_member *m, const char *name) {
        char *copy;
        int r;

        assert_return(m, -EINVAL);
        assert_return(name, -EINVAL);

        r = member_may_set(m, strlen(name) <= SHARER_NAME_MAX, "the name");
        if (r < 0)
                return r;
        copy = mem_strdup(name);
        if (!copy)
                return -ENOMEM;
        mem_free(m->name);
        m->name = copy;
        return 0;
}

_public_ int drmq_member_set_auto_ack(drmq_member *m, bool on) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m, true, "the auto-ack setting");
        if (r >= 0)
                m->config.auto_ack = on;
        return r;
}

_public_ int drmq_member_set_keep_leases(drmq_member *m, bool on) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m, true, "the keep-leases setting");
        if (r >= 0)
                m->config.keeps_leases = on;
        return r;
}

_public_ int drmq_member_set_wait_for_topic(drmq_member *m, bool on) {
        int r;

        assert_return(m, -EINVAL);

        r = member_may_set(m, true, "the wait-for-topic setting");
        if (r >= 0)
                m->config.wait_for_topic = on;
        return r;
}

_public_ int
drmq_member_set_ready_callback(drmq_member *m, drmq_ready_callback callback, void *userdata) {
        assert_return(m, -EINVAL);

        m->on_ready = callback;
        m->ready_userdata = userdata;
        m->is_told = false;
        return 0;
}

static drmq_member *member_to_call(const drmq_client *c) {
        LIST_FOREACH((struct list *) &c->members, m, struct drmq_member, link)
                if (m->on_ready && !m->is_told && m->sharer &&
                    (sharer_is_ready(m->sharer) || client_is_unreachable(c)))
                        return m;
        return NULL;
}

bool members_have_call(const drmq_client *c) {
        return member_to_call(c);
}

bool members_call(drmq_client *c) {
        drmq_member *m = member_to_call(c);

        if (!m)
                return false;
        m->is_told = true;
        m->on_ready(m->ready_userdata);
        return true;
}

/* ---- Topics ---- */

static int member_begin(drmq_member *m) {
        int r;

        if (m->sharer)
                return 0;
        m->config.group = m->group;
        m->config.name = m->name;
        m->config.timeout_usec = m->client->timeout_usec;
        r = sharer_new(m->client->roster, &m->config, &m->sharer);
        if (r < 0)
                return client_no_memory(m->client);
        if (m->is_stopped)
                sharer_stop(m->sharer);
        return 0;
}

_public_ int
drmq_member_subscribe_start(drmq_member *m, const char *topic, enum drmq_from from, int64_t value) {
        int r;

        assert_return(m, -EINVAL);
        assert_return(topic, -EINVAL);
        assert_return((unsigned) from < DRMQ_FROM_POSITION, -EINVAL);

        r = client_check_idle(m->client);
        if (r >= 0)
                r = member_begin(m);
        if (r < 0)
                return r;
        r = sharer_subscribe(m->sharer, topic, (enum consumer_from) from, value);
        return r < 0 ? member_fail(m, r) : 0;
}

_public_ int drmq_member_subscribe_finish(drmq_member *m, const char *topic) {
        int r;

        assert_return(m, -EINVAL);
        assert_return(topic, -EINVAL);

        if (!m->sharer) {
                client_say(m->client, "topic \"%.249s\" is not subscribed to", topic);
                return -ENOENT;
        }
        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        /* What it asks for has deadlines. */
        while ((r = sharer_subscription_result(m->sharer, topic)) == -EINPROGRESS) {
                r = client_run(m->client, USEC_INFINITY);
                if (r < 0) { /* what failed does not go on unseen */
                        (void) sharer_unsubscribe(m->sharer, topic);
                        return r;
                }
        }
        return r < 0 ? member_fail(m, r) : 0;
}

_public_ int
drmq_member_subscribe(drmq_member *m, const char *topic, enum drmq_from from, int64_t value) {
        int r = drmq_member_subscribe_start(m, topic, from, value);

        if (r < 0)
                return r;
        if (!m->client->is_nonblocking)
                return drmq_member_subscribe_finish(m, topic);
        sharer_subscription_tell(m->sharer, topic);
        return 0;
}

_public_ int drmq_member_unsubscribe(drmq_member *m, const char *topic) {
        int r;

        assert_return(m, -EINVAL);
        assert_return(topic, -EINVAL);

        if (!m->sharer) {
                client_say(m->client, "topic \"%.249s\" is not subscribed to", topic);
                return -ENOENT;
        }
        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        r = sharer_unsubscribe(m->sharer, topic);
        return r < 0 ? member_fail(m, r) : 0;
}

/* ---- Polling ---- */

_public_ int drmq_member_poll(drmq_member *m, size_t n_max, uint64_t timeout_usec) {
        usec_t deadline_usec = 0, now;
        bool has_polled = false;
        int n, r;

        assert_return(m, -EINVAL);
        assert_return(n_max > 0, -EINVAL);

        if (!m->sharer) {
                client_say(m->client, "not subscribed to any topic");
                return -EINVAL;
        }
        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        m->is_told = false;
        if (m->client->is_nonblocking)
                timeout_usec = 0;

        for (;;) {
                n = sharer_take(m->sharer, MIN(n_max, (size_t) INT32_MAX));
                if (n < 0)
                        return member_fail(m, n);
                now = now_monotonic_usec();
                if (n > 0) {
                        if (sharer_has_released(m->sharer) ||
                            now >= usec_add(m->polled_usec, POLL_USEC)) {
                                m->polled_usec = now;
                                (void) client_poll(
                                        m->client); /* an interruption shows in the next call */
                        }
                        return n;
                }

                if (timeout_usec == 0) {
                        if (has_polled)
                                return client_check_up(m->client);
                        has_polled = true;
                        r = client_poll(m->client);
                } else {
                        if (deadline_usec == 0)
                                deadline_usec = usec_add(now, timeout_usec);
                        r = client_wait(m->client, deadline_usec);
                        if (r == -ETIMEDOUT)
                                return 0;
                }
                if (r < 0)
                        return r;
        }
}

_public_ int drmq_member_next_pause(drmq_member *m, const char **ret_topic, const char **ret_why) {
        const char *topic, *why;

        assert_return(m, -EINVAL);

        if (!m->sharer || !sharer_next_pause(m->sharer, &topic, &why))
                return 0;
        if (ret_topic)
                *ret_topic = topic;
        if (ret_why)
                *ret_why = why;
        return 1;
}

int member_next_skip(drmq_member *m, struct drmq_skip *ret, bool *ret_is_missed) {
        struct sharer_skip skip;

        assert_return(m, -EINVAL);
        assert_return(ret, -EINVAL);

        if (!m->sharer || !sharer_next_skip(m->sharer, &skip))
                return 0;
        *ret_is_missed = skip.reason == SHARER_SKIP_MISSED;
        *ret = (struct drmq_skip){
                .topic = skip.topic,
                .partition = skip.partition,
                .reason = skip.reason != SHARER_SKIP_UNDECODABLE ? DRMQ_SKIP_REMOVED
                                                                 : DRMQ_SKIP_UNDECODABLE,
                .n_messages = skip.n,
                .first_offset = skip.first_offset,
                .last_offset = skip.last_offset,
        };
        return 1;
}

_public_ int drmq_member_next_skip(drmq_member *m, struct drmq_skip *ret) {
        return member_next_skip(m, ret, &(bool){ false });
}

_public_ int drmq_member_stop(drmq_member *m) {
        int r;

        assert_return(m, -EINVAL);

        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        m->is_stopped = true;
        if (m->sharer)
                sharer_stop(m->sharer);
        return 0;
}

_public_ int drmq_member_yield(drmq_member *m) {
        int r;

        assert_return(m, -EINVAL);

        r = client_check_idle(m->client);
        if (r < 0 || !m->sharer)
                return r;
        r = sharer_yield(m->sharer);
        if (r < 0)
                client_say(m->client, "the member cannot yield now; try again later");
        return r;
}

_public_ int drmq_member_status(drmq_member *m, const struct drmq_group_info **ret, size_t *ret_n) {
        int r;

        assert_return(m, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        r = client_check_idle(m->client);
        if (r >= 0)
                r = member_begin(m);
        return r < 0 ? r
                     : groups_of_sharer(
                               m->client, m->sharer, m->group, ret, ret_n, &m->lacks_corrupt);
}

bool member_lacks_corrupt(const drmq_member *m) {
        return m->lacks_corrupt;
}

int member_has_all_leases(drmq_member *m) {
        return groups_sharer_has_all_leases(m->client, m->sharer, m->group);
}

_public_ const drmq_message *drmq_member_message(const drmq_member *m, size_t i) {
        return m && m->sharer ? (const drmq_message *) sharer_message(m->sharer, i) : NULL;
}

_public_ void drmq_member_lease(const drmq_member *m, size_t i, struct drmq_lease *ret) {
        struct sharer_run run;

        if (!ret)
                return;
        *ret = (struct drmq_lease){ 0 };
        if (!m || !m->sharer || !sharer_message(m->sharer, i))
                return;
        sharer_token(m->sharer, i, &run);
        *ret = (struct drmq_lease){
                .partition_id = run.partition_id,
                .group_id = run.group_id,
                .offset = run.first_offset,
                .n_resets = run.n_resets,
                .delivery = run.delivery,
        };
}

/* ---- Settling ---- */

static struct sharer_run lease_run(const struct drmq_lease *l) {
        return (struct sharer_run){
                .partition_id = l->partition_id,
                .group_id = l->group_id,
                .first_offset = l->offset,
                .last_offset = l->offset,
                .n_resets = l->n_resets,
                .delivery = l->delivery,
        };
}

static bool lease_continues(const struct sharer_run *run, const struct drmq_lease *l) {
        return run->last_offset + 1 == l->offset && run->partition_id == l->partition_id &&
               run->group_id == l->group_id && run->n_resets == l->n_resets &&
               run->delivery == l->delivery;
}

/* Room for more; the loop is looked after. */
static int member_wait_room(drmq_member *m) {
        usec_t deadline_usec = client_deadline(m->client);
        int r;

        if (m->client->is_nonblocking) {
                r = client_poll(m->client);
                if (r >= 0 && sharer_is_full(m->sharer)) {
                        client_say(
                                m->client,
                                "too many acknowledgements are waiting for a response; try again later");
                        return -EAGAIN;
                }
                return r;
        }
        while (sharer_is_full(m->sharer)) {
                r = client_run(m->client, deadline_usec);
                if (r == -ETIMEDOUT)
                        return client_timed_out(
                                m->client,
                                "timed out waiting for the node to confirm acknowledgements");
                if (r < 0)
                        return r;
        }
        return 0;
}

/* What was settled is on its way, unless so much is already that this waits for answers, and then goes
 * together. They are looked for now and then, so that who settles one by one does not wait for each. */
static void member_push(drmq_member *m) {
        usec_t now;

        if (m->client->is_nonblocking)
                return; /* with the next dispatch */

        if (!sharer_push_paced(m->sharer) || sharer_is_pushed(m->sharer))
                return;
        now = now_monotonic_usec();
        if (now < usec_add(m->polled_usec, PUSH_USEC))
                return;
        m->polled_usec = now;
        (void) client_poll(m->client); /* an interruption shows in the next call */
}

/* Moves the note about @lease to @ret. Returns its report, or NULL. */
static const struct run_report *
take_run(drmq_member *m, const struct drmq_lease *lease, struct noted_run *ret) {
        for (size_t i = 0; i < m->n_noted; i++) {
                const struct drmq_lease *l = &m->noted[i].lease;

                if (l->offset != lease->offset || l->partition_id != lease->partition_id ||
                    l->delivery != lease->delivery)
                        continue;
                *ret = m->noted[i];
                ret->report.task.p = ret->task;
                m->noted[i] = m->noted[--m->n_noted];
                return &ret->report;
        }
        return NULL;
}

void member_note_run(drmq_member *m,
                     const struct drmq_lease *lease,
                     const struct run_report *report) {
        (void) take_run(m, lease, &(struct noted_run){});
        if (m->n_noted == NOTED_RUNS_MAX || !grow(m->noted, m->n_noted_allocated, m->n_noted + 1))
                return;
        m->noted[m->n_noted] = (struct noted_run){ .lease = *lease, .report = *report };
        memcpy(m->noted[m->n_noted++].task, report->task.p ?: "", report->task.n);
}

static void report_runs(drmq_member *m, const struct drmq_lease *l, const struct drmq_lease *end) {
        for (struct noted_run note; m->n_noted > 0 && l < end; l++) {
                const struct sharer_run run = lease_run(l);

                if (take_run(m, l, &note))
                        sharer_report_run(m->sharer, &run, &note.report);
        }
}

static int member_settle(drmq_member *m,
                         const struct drmq_lease *leases,
                         size_t n,
                         enum settle_kind kind,
                         uint64_t delay_usec,
                         const Drmq__Proto__GroupFailure *report) {
        size_t i = 0;
        int r;

        assert_return(m, -EINVAL);
        assert_return(leases || n == 0, -EINVAL);
        assert_return(delay_usec <= 30 * USEC_PER_DAY, -EINVAL);

        if (!m->sharer) {
                client_say(m->client, "not subscribed to any topic");
                return -EINVAL;
        }
        r = client_check_idle(m->client);
        if (r >= 0 && sharer_is_full(m->sharer))
                r = member_wait_room(m);
        if (r < 0)
                return r;

        while (i < n) {
                struct sharer_run run = lease_run(&leases[i++]);

                while (i < n && lease_continues(&run, &leases[i])) {
                        run.last_offset++;
                        i++;
                }
                r = sharer_settle(m->sharer,
                                  &run,
                                  kind,
                                  (uint32_t) ((delay_usec + USEC_PER_MSEC - 1) / USEC_PER_MSEC));
                if (r < 0)
                        return member_fail(m, r);
                if (report)
                        sharer_report_failure(m->sharer, &run, report);
                report_runs(m, leases + i - (run.last_offset - run.first_offset + 1), leases + i);
        }
        member_push(m);
        return 0;
}

_public_ int drmq_member_ack(drmq_member *m, const struct drmq_lease *leases, size_t n) {
        return member_settle(m, leases, n, SETTLE_ACK, 0, /* report= */ NULL);
}

_public_ int
drmq_member_nack(drmq_member *m, const struct drmq_lease *leases, size_t n, uint64_t delay_usec) {
        return member_settle(m, leases, n, SETTLE_NACK, delay_usec, /* report= */ NULL);
}

_public_ int
drmq_member_snooze(drmq_member *m, const struct drmq_lease *leases, size_t n, uint64_t delay_usec) {
        return member_settle(m, leases, n, SETTLE_SNOOZE, delay_usec, /* report= */ NULL);
}

_public_ int drmq_member_release(drmq_member *m, const struct drmq_lease *leases, size_t n) {
        return member_settle(m, leases, n, SETTLE_RELEASE, 0, /* report= */ NULL);
}

_public_ int drmq_member_reject(drmq_member *m, const struct drmq_lease *leases, size_t n) {
        return member_settle(m, leases, n, SETTLE_REJECT, 0, /* report= */ NULL);
}

static_assert(DRMQ_FAILURE_TEXT_MAX == FAILURE_TEXT_MAX, "the header states the protocol's limit");

_public_ int drmq_member_fail(drmq_member *m,
                              const struct drmq_lease *lease,
                              bool reject,
                              int exit_status,
                              const void *text,
                              size_t text_size) {
        Drmq__Proto__GroupFailure report = DRMQ__PROTO__GROUP_FAILURE__INIT;

        assert_return(lease, -EINVAL);
        assert_return(exit_status >= 0, -EINVAL);
        assert_return(text || text_size == 0, -EINVAL);

        report.group_id = lease->group_id;
        report.n_resets = lease->n_resets;
        report.offset = lease->offset;
        report.delivery = lease->delivery;
        report.is_rejected = reject;
        report.exit_status = (uint32_t) exit_status;
        report.text.len = MIN(text_size, (size_t) FAILURE_TEXT_MAX);
        if (text)
                report.text.data = (uint8_t *) text + text_size - report.text.len;
        return member_settle(m, lease, 1, reject ? SETTLE_REJECT : SETTLE_NACK, 0, &report);
}

size_t client_reason_length(const char *reason) {
        size_t n = strnlen(reason, FAILURE_TEXT_MAX);

        for (unsigned i = 0; i < 3 && n > 0 && ((uint8_t) reason[n] & 0xc0) == 0x80; i++)
                n--;
        return n;
}

_public_ int drmq_member_nack_with_reason(drmq_member *m,
                                          const struct drmq_lease *lease,
                                          bool reject,
                                          uint64_t delay_usec,
                                          const char *reason) {
        Drmq__Proto__GroupFailure report = DRMQ__PROTO__GROUP_FAILURE__INIT;

        assert_return(m && lease && reason, -EINVAL);

        report.group_id = lease->group_id;
        report.n_resets = lease->n_resets;
        report.offset = lease->offset;
        report.delivery = lease->delivery;
        report.is_rejected = reject;
        report.is_reason = true;
        report.text.data = (uint8_t *) reason;
        report.text.len = client_reason_length(reason);
        return member_settle(m,
                             lease,
                             1,
                             reject ? SETTLE_REJECT : SETTLE_NACK,
                             delay_usec,
                             *reason ? &report : NULL);
}

_public_ int drmq_member_flush(drmq_member *m) {
        usec_t deadline_usec;
        uint64_t n_stale;
        int r;

        assert_return(m, -EINVAL);

        if (!m->sharer)
                return 0;
        r = client_check_idle(m->client);
        if (r < 0)
                return r;
        deadline_usec = client_deadline(m->client);
        sharer_push(m->sharer);
        while (!sharer_is_settled(m->sharer)) {
                r = client_run(m->client, deadline_usec);
                if (r == -ETIMEDOUT)
                        return client_timed_out(
                                m->client,
                                "timed out waiting for the node to confirm acknowledgements");
                if (r < 0)
                        return r;
        }

        n_stale = sharer_sums(m->sharer)->n_stale - m->n_stale_told;
        m->n_stale_told += n_stale;
        if (n_stale == 0)
                return 0;
        client_say(m->client,
                   "%" PRIu64 " %s ended; another member may have received %s",
                   n_stale,
                   plural(n_stale,
                          "message was acknowledged or returned after its lease",
                          "messages were acknowledged or returned after their leases"),
                   plural(n_stale, "it", "them"));
        return -ESTALE;
}

/* ---- Acknowledging and sending at once ---- */

bool client_shards_are_related(const drmq_client *c, uint64_t shard, uint64_t other) {
        return roster_shards_are_related(c->roster, shard, other);
}

/* Messages for no partition in particular go where the acknowledged one came from: it is on the same
 * shard. */
static int member_put(drmq_member *m, const struct drmq_outgoing *message, uint32_t number) {
        struct drmq_outgoing copy = *message;

        if (copy.partition == DRMQ_PARTITION_ANY)
                copy.partition = number;
        return drmq_producer_send(m->producer, &copy);
}

/* Return: 0; 1 the message was finished already; negative errno. */
static int on_settled_now(int r, const ProtobufCMessage *answer, void *userdata) {
        drmq_client *c = userdata;
        const struct settle_result *result = (const void *) c->answer_table.data;

        (void) answer;
        if (r < 0)
                return r;
        if (c->answer_table.size != sizeof(*result))
                return client_no_sense(c);
        if (le32_get(result->error) == DRMQ_ERROR_NONE ||
            le32_get(result->error) == DRMQ_ERROR_DUPLICATE)
                return le32_get(result->error) == DRMQ_ERROR_DUPLICATE;
        client_say(c, "%s", drmq_error_text(le32_get(result->error)));
        return drmq_error_to_errno(le32_get(result->error));
}

static int settle_now(drmq_client *c,
                      struct settle_row row,
                      uint64_t shard,
                      enum settle_kind kind,
                      ProtobufCBinaryData *report) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;

        q.runs = report;
        q.n_runs = report && report->len > 0;
        row.kind = (uint8_t) kind;
        return client_call_with(c,
                                shard,
                                FRAME_GROUP_SETTLE,
                                &q,
                                (struct slice){ .data = (void *) &row, .size = sizeof(row) },
                                on_settled_now,
                                c);
}

/* A split has separated the lease from the messages, so no log entry can hold both. The messages get ids that are the
 * same for each delivery, and go first. If the acknowledgement does not follow, the next attempt repeats nothing.
 * @in_doubt: an attempt from before the split may have stored both. That has ended the lease and finished the message. */
static int member_send_across(drmq_member *m,
                              const struct settle_row *row,
                              uint64_t shard,
                              uint32_t number,
                              const struct drmq_outgoing *messages,
                              size_t n,
                              ProtobufCBinaryData report,
                              bool in_doubt) {
        int r = settle_now(m->client, *row, shard, SETTLE_EXTEND, /* report= */ NULL);

        if (r == -ESTALE && in_doubt) {
                r = settle_now(m->client, *row, shard, SETTLE_RELEASE, /* report= */ NULL);
                return r > 0 ? 0 : r ?: -ESTALE;
        }
        for (size_t i = 0; r >= 0 && i < n; i++) {
                struct drmq_outgoing copy = messages[i];
                drmq_operation *op = NULL;
                char id[DRMQ_ID_MAX + 1];

                if (copy.partition == DRMQ_PARTITION_ANY)
                        copy.partition = number;
                (void) snprintf(id,
                                sizeof(id),
                                "drmq-ack:%" PRIu64 ":%" PRIu64 ":%" PRIu32 ":%" PRIu64 "-%" PRIu64
                                ":%zu",
                                le64_get(row->partition_id),
                                le64_get(row->group_id),
                                le32_get(row->n_resets),
                                le64_get(row->first_offset),
                                le64_get(row->last_offset),
                                i);
                r = drmq_send_with_id(
                        m->client, id, DRMQ_PARTITIONER_MURMUR2, &copy, m->priority, &op);
                if (r >= 0)
                        r = drmq_operation_wait(op);
                drmq_operation_free(op);
        }
        if (r >= 0)
                r = settle_now(m->client, *row, shard, SETTLE_ACK, &report);
        return MIN(r, 0);
}

static int member_send_with(drmq_member *m,
                            const struct sharer_run *run,
                            const struct drmq_outgoing *messages,
                            size_t n,
                            ProtobufCBinaryData report,
                            struct producer_origins origins) {
        struct settle_row row = {
                .partition_id = le64_of(run->partition_id),
                .group_id = le64_of(run->group_id),
                .first_offset = le64_of(run->first_offset),
                .last_offset = le64_of(run->last_offset),
                .n_resets = le32_of(run->n_resets),
                .delivery = le32_of(run->delivery),
                .kind = SETTLE_ACK,
        };
        uint32_t number = 0;
        uint64_t shard = 0;
        bool is_separated, in_doubt;
        int r = 0;

        if (sharer_place(m->sharer, run->partition_id, &number, &shard) < 0) {
                client_say(m->client, "the lease does not belong to a subscribed topic");
                return -EINVAL;
        }
        if (!m->producer) {
                r = drmq_producer_new(m->client, &m->producer);
                if (r >= 0)
                        r = drmq_producer_set_atomic(m->producer, true);
                if (r >= 0)
                        m->producer->acknowledges = true;
        }
        if (r >= 0)
                r = drmq_producer_set_priority(m->producer, m->priority);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = member_put(m, &messages[i], number);
        if (r >= 0) {
                producer_set_origins(m->producer->producer, origins);
                producer_set_report(m->producer->producer, report);
                r = producer_send_with(m->producer, &row, shard);
        }
        if (r >= 0)
                return r;

        /* The ids of member_send_across() would differ if several leases were tried again one by one. */
        is_separated = r == -EXDEV && run->first_offset == run->last_offset &&
                       producer_is_separated(m->producer->producer);
        in_doubt = is_separated && producer_sums(m->producer->producer)->n_in_doubt > 0;
        /* What is left of it must not go with the next one. */
        m->producer = drmq_producer_free(m->producer);
        if (!is_separated)
                return r;
        return member_send_across(m, &row, shard, number, messages, n, report, in_doubt);
}

_public_ int drmq_member_set_priority(drmq_member *m, unsigned priority) {
        assert_return(m && priority <= DRMQ_PRIORITY_MAX, -EINVAL);

        m->priority = priority;
        return 0;
}

_public_ int drmq_member_ack_with(drmq_member *m,
                                  const struct drmq_lease *lease,
                                  const struct drmq_outgoing *messages,
                                  size_t n_messages) {
        return member_ack_run_with(m, lease, 1, messages, n_messages, NULL, 0);
}

int member_ack_run_with(drmq_member *m,
                        const struct drmq_lease *lease,
                        size_t n_leases,
                        const struct drmq_outgoing *messages,
                        size_t n_messages,
                        const uint64_t *origins,
                        uint64_t origin_partition_id) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const struct run_report *report;
        struct noted_run note;
        struct sharer_run run;
        bool is_nonblocking;
        int r;

        assert_return(m, -EINVAL);
        assert_return(lease, -EINVAL);
        assert_return(messages || n_messages == 0, -EINVAL);

        if (!m->sharer) {
                client_say(m->client, "not subscribed to any topic");
                return -EINVAL;
        }
        if (n_messages == 0) {
                r = drmq_member_ack(m, lease, 1);
                return r < 0 ? r : drmq_member_flush(m);
        }
        r = client_check_idle(m->client);
        if (r < 0)
                return r;

        run = lease_run(lease);
        run.last_offset += n_leases - 1;
        report = take_run(m, lease, &note);
        if (report)
                sharer_run_write_report(&w, &run, *report, &(struct run_report){});
        is_nonblocking = m->client->is_nonblocking;
        m->client->is_nonblocking = false; /* for this call */
        r = member_send_with(m,
                             &run,
                             messages,
                             n_messages,
                             (ProtobufCBinaryData){ w.failed ? 0 : w.size, w.data },
                             (struct producer_origins){
                                     origins, origins ? n_messages : 0, origin_partition_id });
        m->client->is_nonblocking = is_nonblocking;
        /* If the messages were rejected, the caller still holds the lease, and may fail the job. */
        if (report && r < 0 && r != -ESTALE)
                member_note_run(m, lease, report);
        if (r >= 0 || n_leases == 1)
                sharer_on_settled(m->sharer, &run, r);
        return r;
}

/* Stores a result with its acknowledgement, sends a nack, or without either confirms a start. It blocks. */
static int member_report(drmq_member *m,
                         const struct drmq_receipt *receipt,
                         const struct job_result *result,
                         const struct nack *nack) {
        const bool is_nonblocking = m->client->is_nonblocking;
        drmq_operation *op = NULL;
        int r;

        m->client->is_nonblocking = false; /* for this call */
        r = result ? operation_complete(m->client,
                                        receipt,
                                        take_run(m, &receipt->lease, &(struct noted_run){}),
                                        result,
                                        1,
                                        &op)
            : nack ? operation_nack(m->client, receipt, 1, nack, &op)
                   : operation_confirm_start(m->client, receipt, 1, &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        if (r >= 0)
                r = drmq_operation_receipt_result(op, 0);
        drmq_operation_free(op);
        m->client->is_nonblocking = is_nonblocking;
        return r;
}

static int member_finish(drmq_member *m,
                         const struct drmq_lease *lease,
                         const struct job_result *result,
                         const struct nack *nack) {
        const struct sharer_run run = lease_run(lease);
        struct drmq_receipt receipt = { .lease = *lease };
        uint32_t number;
        int r;

        if (sharer_place(m->sharer, lease->partition_id, &number, &receipt.shard) < 0)
                return -ESTALE;
        r = member_report(m, &receipt, result, nack);
        sharer_on_settled(m->sharer, &run, r);
        return r;
}

int member_complete(drmq_member *m,
                    const struct drmq_lease *lease,
                    const struct job_result *result) {
        return member_finish(m, lease, result, /* nack= */ NULL);
}

int member_decline(drmq_member *m,
                   const struct drmq_lease *lease,
                   usec_t delay_usec,
                   const char *reason) {
        const struct nack nack = { .is_declined = true,
                                   .delay_usec = delay_usec,
                                   .reason = reason };

        (void) take_run(m, lease, &(struct noted_run){});
        return member_finish(m, lease, /* result= */ NULL, &nack);
}

uint32_t member_attempt(const drmq_member *m, size_t i, bool *ret_is_last) {
        return sharer_attempt(m->sharer, i, ret_is_last);
}

void member_ask_cancelled(drmq_member *m) {
        sharer_extend(m->sharer);
}

bool member_is_cancelled(const drmq_member *m, const struct drmq_lease *lease) {
        return sharer_is_cancelled(m->sharer, lease->partition_id, lease->offset);
}

void member_set_confirms_from(drmq_member *m, uint32_t attempt) {
        m->config.confirms_from = attempt;
        m->config.reader = READER_WORKER;
}

bool member_is_fair(drmq_member *m) {
        return m->sharer && sharer_is_fair(m->sharer);
}

int member_confirm_start(drmq_member *m, size_t i) {
        struct drmq_receipt receipt;
        uint32_t number;

        if (!sharer_awaits_start(m->sharer, i))
                return 0;
        drmq_member_lease(m, i, &receipt.lease);
        if (sharer_place(m->sharer, receipt.lease.partition_id, &number, &receipt.shard) < 0)
                return -ESTALE;
        return member_report(m, &receipt, /* result= */ NULL, /* nack= */ NULL);
}

_public_ int drmq_member_ack_with_result(drmq_member *m,
                                         const struct drmq_lease *lease,
                                         const void *value,
                                         size_t size,
                                         uint64_t keep_usec) {
        assert_return(m && lease && (value || size == 0), -EINVAL);

        if (size > DRMQ_RESULT_MAX) {
                client_say(m->client,
                           "the result has %zu bytes, and the limit is %u",
                           size,
                           DRMQ_RESULT_MAX);
                return -EMSGSIZE;
        }
        if (keep_usec < USEC_PER_MSEC || keep_usec > RESULT_KEEP_MS_MAX * USEC_PER_MSEC) {
                client_say(m->client, "a result must be kept for between 1 ms and 30 days");
                return -EINVAL;
        }
        return member_complete(
                m,
                lease,
                &(struct job_result){ value ?: "", size, .keep_ms = keep_usec / USEC_PER_MSEC });
}

_public_ void drmq_member_sums(const drmq_member *m, struct drmq_member_sums *ret) {
        const struct sharer_sums *s;

        if (!ret)
                return;

        *ret = (struct drmq_member_sums){ 0 };
        if (!m || !m->sharer)
                return;
        s = sharer_sums(m->sharer);
        *ret = (struct drmq_member_sums){
                .n_received = s->n_received,
                .n_redelivered = s->n_redelivered,
                .n_acked = s->n_acked,
                .n_given_back = s->n_given_back,
                .n_stale = s->n_stale,
        };
}
