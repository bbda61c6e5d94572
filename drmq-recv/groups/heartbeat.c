/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/groups/heartbeat.h"

#include <signal.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"

/* Also how soon the member notices a new assignment. The shortest session is four times as long. */
#define INTERVAL_USEC (250 * USEC_PER_MSEC)
/* A member that cannot leave within this time is expelled later. */
#define LEAVE_USEC (5 * USEC_PER_SEC)

static const char *own_topic(const struct heartbeat *h, const char *name) {
        for (size_t i = 0; i < h->config->n_topics; i++)
                if (streq(h->config->topics[i], name))
                        return h->config->topics[i];
        return NULL;
}

static int note_assignment(struct heartbeat *h, const struct drmq_ordered_member *m) {
        _cleanup_(mem_freep) struct drmq_ordered_partition *ps =
                new0(struct drmq_ordered_partition, m->n_partitions + 1);

        if (!ps)
                return log_oom();
        for (size_t i = 0; i < m->n_partitions; i++) {
                ps[i] = m->partitions[i];
                ps[i].topic = own_topic(h, ps[i].topic);
                if (!ps[i].topic)
                        return log_error_errno(-EPROTO, "The broker assigned an unknown topic");
        }
        mem_free(h->news.partitions);
        h->news.partitions = TAKE_PTR(ps);
        h->news.n_partitions = m->n_partitions;
        h->news.generation = m->generation;
        h->news.n_pending = m->n_pending;
        h->wants_assignment = false;
        return 0;
}

/* Sends one request. Called with the lock, which it releases meanwhile. */
static int beat(struct heartbeat *h) {
        const struct heartbeat_config *c = h->config;
        const uint64_t generation = h->acknowledged;
        const usec_t sent_usec = now_monotonic_usec();
        struct drmq_ordered_member m;
        int r;

        (void) pthread_mutex_unlock(&h->lock);
        r = generation > 0 ? drmq_ordered_heartbeat(h->client, c->group, h->member, generation, &m)
                           : drmq_ordered_join(h->client,
                                               c->group,
                                               h->member,
                                               (const char *const *) c->topics,
                                               c->n_topics,
                                               c->session_usec,
                                               &m);
        (void) pthread_mutex_lock(&h->lock);

        if (r == -ESRCH || r == -ESTALE) {
                h->news.is_expelled = true;
                h->news.valid_usec = 0;
                return 0;
        }
        if (r < 0 && h->is_stopping)
                return r;
        if (r < 0)
                return connect_error(h->client,
                                     r,
                                     "Cannot %s group %s",
                                     generation > 0 ? "stay in" : "join",
                                     c->group);
        if (generation == 0)
                h->acknowledged = m.generation;
        r = m.generation != h->news.generation || h->wants_assignment ? note_assignment(h, &m) : 0;
        if (r >= 0)
                h->news.valid_usec = usec_add(sent_usec, m.session_usec);
        return r;
}

static void *run(void *userdata) {
        struct heartbeat *h = userdata;

        (void) pthread_mutex_lock(&h->lock);
        while (!h->is_stopping && h->news.error == 0) {
                const usec_t next = now_monotonic_usec() + INTERVAL_USEC;
                const struct timespec ts = { .tv_sec = (time_t) (next / USEC_PER_SEC),
                                             .tv_nsec = (long) (next % USEC_PER_SEC * 1000) };

                h->is_due = false;
                if (!h->news.is_expelled)
                        h->news.error = beat(h);
                (void) eventfd_write(h->fd, 1);
                if (!h->is_due && !h->is_stopping)
                        (void) pthread_cond_clockwait(&h->wakeup, &h->lock, CLOCK_MONOTONIC, &ts);
        }
        (void) pthread_mutex_unlock(&h->lock);
        return NULL;
}

int heartbeat_start(struct heartbeat *h, const struct heartbeat_config *config) {
        char host[65] = "";
        sigset_t all, old;
        uint32_t suffix;
        int r;

        r = connect_new(config->brokers, config->timeout_usec, &h->client);
        if (r < 0)
                return r;
        h->config = config;
        (void) pthread_mutex_init(&h->lock, NULL);
        (void) pthread_cond_init(&h->wakeup, NULL);
        h->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        /* Containers can share a host name and a pid. */
        if (h->fd < 0 || getrandom(&suffix, sizeof(suffix), 0) < 0)
                return log_error_errno(-errno, "Cannot prepare the heartbeats: %m");
        (void) gethostname(host, sizeof(host) - 1);
        (void) snprintf(h->member, sizeof(h->member), "%s:%d:%08x", host, getpid(), suffix);

        (void) sigfillset(&all);
        (void) pthread_sigmask(SIG_SETMASK, &all, &old);
        r = -pthread_create(&h->thread, NULL, run, h);
        (void) pthread_sigmask(SIG_SETMASK, &old, NULL);
        h->is_running = r >= 0;
        return r < 0 ? log_error_errno(r, "Cannot start the heartbeats: %m") : 0;
}

void heartbeat_stop(struct heartbeat *h, bool leave) {
        if (!h->config)
                return;
        if (h->is_running) {
                (void) pthread_mutex_lock(&h->lock);
                h->is_stopping = true;
                (void) pthread_cond_signal(&h->wakeup);
                (void) pthread_mutex_unlock(&h->lock);
                drmq_client_interrupt(h->client);
                (void) pthread_join(h->thread, NULL);
        }
        if (h->is_running && leave) {
                drmq_client_resume(h->client);
                (void) drmq_client_set_timeout(h->client, MIN(h->config->timeout_usec, LEAVE_USEC));
                (void) drmq_ordered_leave(h->client, h->config->group, h->member, h->acknowledged);
        }
        drmq_client_free(h->client);
        fd_close(h->fd);
        mem_free(h->news.partitions);
}

void heartbeat_take(struct heartbeat *h, struct heartbeat_news *ret) {
        (void) pthread_mutex_lock(&h->lock);
        *ret = h->news;
        h->news.partitions = NULL;
        (void) pthread_mutex_unlock(&h->lock);
}

void heartbeat_acknowledge(struct heartbeat *h, uint64_t generation) {
        (void) pthread_mutex_lock(&h->lock);
        if (h->acknowledged > 0 && generation > h->acknowledged) {
                h->acknowledged = generation;
                h->is_due = true;
                (void) pthread_cond_signal(&h->wakeup);
        }
        (void) pthread_mutex_unlock(&h->lock);
}

void heartbeat_repeat_assignment(struct heartbeat *h) {
        (void) pthread_mutex_lock(&h->lock);
        h->wants_assignment = h->is_due = true;
        (void) pthread_cond_signal(&h->wakeup);
        (void) pthread_mutex_unlock(&h->lock);
}

void heartbeat_rejoin(struct heartbeat *h) {
        (void) pthread_mutex_lock(&h->lock);
        mem_free(h->news.partitions);
        h->news = (struct heartbeat_news){};
        h->acknowledged = 0;
        h->is_due = true;
        (void) pthread_cond_signal(&h->wakeup);
        (void) pthread_mutex_unlock(&h->lock);
}
