/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/steps/executor.h"

#include <stdio.h>

#include "api/jobs/batches.h"
#include "api/sqs-messages.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/logging.h"

#include "base/text/job-step.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/steps/step.h"

#define EXECUTORS_MAX 4096u
#define ROUND_STEPS_MAX 256u
/* Longer than a worker's longest poll. */
#define LINGER_USEC (70 * USEC_PER_SEC)
#define WAIT_USEC (10 * USEC_PER_SEC)
/* Between two checks whether the queue has a topic of steps. */
#define LOOK_USEC (2 * USEC_PER_SEC)
#define DENIED_USEC USEC_PER_MINUTE
#define PAUSE_USEC (250 * USEC_PER_MSEC)
/* Longer than the delay of a step that has failed. */
#define WARNING_USEC (15 * USEC_PER_SEC)

/* At any time, an executor waits for its timer, for its receive or for its job. */
struct executor {
        struct list link;
        struct gateway *gateway;
        struct backend *backend;
        char group[TOPIC_NAME_MAX + 1], topic[TOPIC_NAME_MAX + 1];
        usec_t used_usec, warned_usec;
        char warning[STEP_PROBLEM_SIZE];
        sd_event_source *timer;
        drmq_client
                *client; /* for the long poll; NULL until the topic of steps is known to exist */
        drmq_operation *receiving;
        bool is_in_pool, is_woken;
        bool is_needless;  /* the cluster runs steps itself */
        bool needs_client; /* a new one, after an error */
        struct job job;
        int look_result;
        struct round round;
};

static struct list executors = { &executors, &executors };

static void round_clear(struct round *round) {
        for (size_t i = 0; i < round->n; i++) {
                mem_free(round->steps[i].topics);
                mem_free(round->steps[i].value);
        }
        round->steps = mem_free(round->steps);
        round->n = 0;
        round->problem[0] = '\0';
}

static void executor_free(struct executor *y) {
        list_remove(&y->link);
        if (--y->gateway->n_executors == 0)
                server_kick(y->gateway->server); /* which may be waiting to exit */
        sd_event_source_disable_unref(y->timer);
        drmq_operation_free(y->receiving);
        drmq_client_free(y->client);
        backend_unref(y->backend);
        mem_free(y);
}

static void sleep_for(struct executor *y, usec_t usec) {
        if (y->gateway->is_stopping ||
            sd_event_source_set_time(y->timer, now_monotonic_usec() + usec) < 0 ||
            sd_event_source_set_enabled(y->timer, SD_EVENT_ONESHOT) < 0)
                executor_free(y);
}

static bool is_warning(const struct executor *y) {
        return y->warning[0] && now_monotonic_usec() - y->warned_usec < WARNING_USEC;
}

static void warn(struct executor *y, const char *text) {
        if (!is_warning(y))
                log_warning("Queue %s, group %s: %s", y->topic, y->group, text);
        (void) snprintf(y->warning, sizeof(y->warning), "%s", text);
        y->warned_usec = now_monotonic_usec();
}

/* ---- In the pool ---- */

static void run_job(struct job *j, drmq_client *c) {
        struct executor *y = CONTAINER_OF(j, struct executor, job);
        struct drmq_topic_info *t;
        char name[STEP_NAME_SIZE];

        if (y->round.n > 0)
                round_run(&y->round, c);
        else {
                client_forget(c);
                y->look_result = client_find_topic(c, step_name(y->topic, name), &t);
        }
        y->is_needless = client_leader_runs_steps(c);
}

static void on_job_done(struct job *j, bool has_run) {
        struct executor *y = CONTAINER_OF(j, struct executor, job);
        usec_t usec = 0;

        y->is_in_pool = false;
        if (y->is_needless) {
                round_clear(&y->round);
                y->warning[0] = '\0';
                y->needs_client = true;
                sleep_for(y, DENIED_USEC); /* the gateway may be pointed at another cluster */
                return;
        }
        if (y->round.problem[0])
                warn(y, y->round.problem);
        if (!has_run || y->round.problem[0] || y->gateway->is_stopping)
                usec = PAUSE_USEC;
        else if (!y->client && (y->look_result < 0 || backend_connect(y->backend, &y->client) < 0))
                /* A broker of an earlier release grants no rights to steps. */
                usec = y->is_woken ? 0 : y->look_result == -EPERM ? DENIED_USEC : LOOK_USEC;
        round_clear(&y->round);
        sleep_for(y, usec);
}

static void submit(struct executor *y) {
        y->job = (struct job){ .run = run_job, .done = on_job_done };
        y->is_in_pool = true;
        y->is_woken = false;
        if (backend_submit(y->backend, &y->job) < 0)
                on_job_done(&y->job, /* has_run= */ false);
}

/* ---- On the event loop ---- */

/* Returns a copy of the header's value after a space, or NULL if there is no memory. */
static char *copy_header(const drmq_message *m, const char *wanted) {
        size_t n_name, n_value;
        const void *value;
        const char *name;

        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++)
                if (value && n_name == strlen(wanted) && memcmp(name, wanted, n_name) == 0)
                        return mem_asprintf(" %.*s", (int) n_value, (const char *) value);
        return mem_strdup(" ");
}

static bool copy_step(const struct executor *y, size_t i, struct step *s) {
        const drmq_message *m = drmq_operation_message(y->receiving, i, &s->receipt);
        _cleanup_(mem_freep) char *group = copy_header(m, RESULT_HEADER_GROUP);
        const char *value = drmq_message_value(m, &s->size);
        char name[STEP_NAME_SIZE];
        bool has_crashed;

        s->place = (struct job_query){ .partition = drmq_message_partition(m),
                                       .offset = drmq_message_offset(m) };
        s->time_ms = drmq_message_timestamp_ms(m);
        s->attempt = MAX(operation_attempt(y->receiving, i, &has_crashed), 1u);
        s->is_foreign = group && !streq(group + 1, step_name(y->group, name));
        s->topics = copy_header(m, STEP_HEADER_TOPICS);
        s->value = mem_alloc0(s->size + 1);
        if (s->value && value)
                memcpy(s->value, value, s->size);
        return group && s->topics && s->value;
}

static void on_received(void *userdata) {
        struct executor *y = userdata;
        const int n = drmq_operation_wait(y->receiving);
        const char *why_paused = operation_why_paused(y->receiving);
        char text[STEP_PROBLEM_SIZE];
        bool is_copied;

        if ((n < 0 && n != -ENOENT && n != -ECANCELED) || why_paused) {
                (void) snprintf(text,
                                sizeof(text),
                                "Follow-up jobs and batches cannot be received: %.400s",
                                why_paused ?: drmq_client_error(y->client));
                warn(y, text);
        }
        assert(y->round.n == 0);
        y->round.steps = n > 0 ? new0(struct step, (size_t) n) : NULL;
        for (is_copied = y->round.steps; is_copied && y->round.n < (size_t) n; y->round.n++)
                is_copied = copy_step(y, y->round.n, y->round.steps + y->round.n);
        y->receiving = drmq_operation_free(y->receiving);
        if (is_copied) {
                submit(y);
                return;
        }
        round_clear(&y->round); /* any leases run out */
        y->needs_client = n < 0;
        sleep_for(y, n == 0 ? 0 : LOOK_USEC);
}

/* A change of the brokers' addresses replaces all backends, but a worker gets the new one only with its next request. */
static bool is_wanted(const struct executor *y) {
        if (now_monotonic_usec() - y->used_usec > LINGER_USEC)
                return false;
        if (y->backend->is_cached)
                return true;
        LIST_FOREACH(&y->gateway->watched, q, struct http_request, in_watched)
                if (q->backend == y->backend)
                        return true;
        return false;
}

static int on_timer(_unused_ sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct executor *y = userdata;
        char group[STEP_NAME_SIZE], topic[STEP_NAME_SIZE];
        const struct drmq_receive_request request = {
                .group = step_name(y->group, group),
                .topic = step_name(y->topic, topic),
                .n_max = ROUND_STEPS_MAX,
                .n_tries = UINT32_MAX,
                .lease_usec = STEP_LEASE_USEC,
                .wait_usec = WAIT_USEC,
        };

        if (y->needs_client || (y->client && client_leader_runs_steps(y->client)))
                y->client = drmq_client_free(y->client);
        y->needs_client = false;
        if (!is_wanted(y))
                executor_free(y);
        else if (!y->client)
                submit(y);
        else if (drmq_receive(y->client, &request, &y->receiving) < 0)
                sleep_for(y, LOOK_USEC);
        else
                (void) drmq_operation_set_ready_callback(y->receiving, on_received, y);
        return 0;
}

const char *executor_keep(struct http_request *q) {
        struct backend *b = backend_of(q);
        struct executor *y;

        LIST_FOREACH(&executors, other, struct executor, link)
                if (other->backend == b && streq(other->topic, q->topic) &&
                    streq(other->group, q->group)) {
                        other->used_usec = now_monotonic_usec();
                        return is_warning(other) ? other->warning : NULL;
                }
        if (q->gateway->is_stopping || b->is_limited || step_origin(q->topic) ||
            MAX(strlen(q->topic), strlen(q->group)) > STEP_ORIGIN_MAX)
                return NULL;

        y = q->gateway->n_executors < EXECUTORS_MAX ? new0(struct executor, 1) : NULL;
        if (!y ||
            sd_event_add_time(
                    q->gateway->event, &y->timer, CLOCK_MONOTONIC, 0, USEC_PER_MSEC, on_timer, y) <
                    0) {
                mem_free(y);
                return "The gateway serves too many queues, and does not send the follow-up jobs and batches of this one.";
        }
        y->gateway = q->gateway;
        y->backend = b;
        b->n_refs++;
        y->used_usec = now_monotonic_usec();
        y->round.group = memcpy(y->group, q->group, strlen(q->group));
        y->round.topic = memcpy(y->topic, q->topic, strlen(q->topic));
        list_append(&executors, &y->link);
        q->gateway->n_executors++;
        return NULL;
}

void executors_wake(const char *topic) {
        LIST_FOREACH(&executors, y, struct executor, link) {
                if (y->client || y->is_needless || !streq(y->topic, topic))
                        continue;
                y->is_woken = true;
                if (!y->is_in_pool)
                        sleep_for(y, 0);
        }
}

/* Steps that an executor holds, or is about to hold, would otherwise wait for their leases to end. */
void executors_stop(_unused_ struct gateway *g) {
        LIST_FOREACH(&executors, y, struct executor, link)
                if (y->receiving)
                        operation_stop_waiting(y->receiving);
                else if (!y->is_in_pool)
                        executor_free(y);
}
