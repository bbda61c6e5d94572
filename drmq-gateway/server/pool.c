/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/pool.h"

#include <pthread.h>
#include <sys/eventfd.h>

#include "base/alloc.h"
#include "base/fs.h"

#define JOBS_MAX 1024u
#define IDLE_MAX 32u

struct idle_client {
        const struct credential *credential;
        drmq_client *client;
};

struct worker {
        struct pool *pool;
        drmq_client *client; /* while it runs a job */
        const struct job *job;
        pthread_t thread;
        bool is_started;
};

struct pool {
        pthread_mutex_t lock; /* protects the next fields and the workers */
        pthread_cond_t has_work;
        struct list queued, finished;
        char *brokers;
        struct idle_client idle[IDLE_MAX]; /* the oldest first */
        size_t n_idle;
        uint64_t generation; /* a client that was borrowed in an earlier one is not kept */
        bool is_stopping;

        int wake_fd;
        sd_event_source *wake;
        unsigned n_jobs, n_workers;
        struct worker workers[] _counted_by_(n_workers);
};

static void run_job(struct job *j, drmq_client *c) {
        usec_t left = usec_sub(j->deadline_usec, now_monotonic_usec());

        j->has_run = left > 0;
        if (!j->has_run)
                return;
        (void) drmq_client_set_timeout(c, left);
        /* The client has been idle, and may not have noticed a closed connection. */
        (void) drmq_client_dispatch(c);
        j->run(j, c);
}

/* The next four functions are called with the lock held. Creating or freeing a client does not block. */

static drmq_client *take_idle(struct pool *p, size_t i) {
        drmq_client *c = p->idle[i].client;

        p->n_idle--;
        memmove(p->idle + i, p->idle + i + 1, (p->n_idle - i) * sizeof(p->idle[0]));
        return c;
}

static void discard_clients(struct pool *p) {
        while (p->n_idle > 0)
                drmq_client_free(take_idle(p, p->n_idle - 1));
        p->generation++;
}

/* Returns NULL if a client cannot be created. */
static drmq_client *borrow_client(struct pool *p, const struct credential *credential) {
        drmq_client *c = NULL;

        for (size_t i = p->n_idle; i > 0; i--)
                if (p->idle[i - 1].credential == credential)
                        return take_idle(p, i - 1);
        (void) credential_connect(credential, p->brokers, &c);
        return c;
}

static void
return_client(struct pool *p, const struct job *j, drmq_client *c, uint64_t generation) {
        /* A client keeps asking the node that it first reached, even if that node hangs. The other
         * clients may be connected to it too. */
        if (j->has_run && now_monotonic_usec() >= j->deadline_usec)
                discard_clients(p);
        if (j->discards_client || generation != p->generation) {
                drmq_client_free(c);
                return;
        }
        if (p->n_idle == IDLE_MAX)
                drmq_client_free(take_idle(p, 0));
        p->idle[p->n_idle++] = (struct idle_client){ j->credential, c };
}

static bool have_same_user(const struct job *a, const struct job *b) {
        return b && a->user && b->user && streq(a->user, b->user);
}

/* Takes the oldest job of the users with the fewest running. A user leaves an eighth of the threads to others. */
static struct job *take_job(struct pool *p) {
        unsigned n_best = p->n_workers - p->n_workers / 8;
        struct job *best = NULL;

        LIST_FOREACH(&p->queued, j, struct job, link) {
                unsigned n = 0;

                for (unsigned i = 0; i < p->n_workers; i++)
                        n += have_same_user(j, p->workers[i].job);
                if (n < n_best) {
                        best = j;
                        n_best = n;
                }
                if (n == 0)
                        break;
        }
        if (best)
                list_remove(&best->link);
        return best;
}

/* Whether the user of @j has as many jobs queued as the queue has room left. */
static bool has_used_share(struct pool *p, const struct job *j) {
        unsigned n = 0;

        pthread_mutex_lock(&p->lock);
        LIST_FOREACH(&p->queued, other, struct job, link)
                n += have_same_user(j, other);
        pthread_mutex_unlock(&p->lock);
        return n >= JOBS_MAX - p->n_jobs;
}

static void *worker_main(void *userdata) {
        struct worker *w = userdata;
        struct pool *p = w->pool;

        pthread_mutex_lock(&p->lock);
        while (!p->is_stopping) {
                struct job *j = take_job(p);
                const uint64_t generation = p->generation;

                if (!j) {
                        pthread_cond_wait(&p->has_work, &p->lock);
                        continue;
                }
                w->job = j;
                w->client = borrow_client(p, j->credential);
                if (w->client) {
                        pthread_mutex_unlock(&p->lock);
                        run_job(j, w->client);
                        pthread_mutex_lock(&p->lock);
                        return_client(p, j, TAKE_PTR(w->client), generation);
                }
                w->job = NULL;
                list_append(&p->finished, &j->link);
                (void) eventfd_write(p->wake_fd, 1);
        }
        pthread_mutex_unlock(&p->lock);
        return NULL;
}

static void complete_jobs(struct pool *p, struct list *jobs) {
        for (;;) {
                struct job *j;

                pthread_mutex_lock(&p->lock);
                j = list_pop(jobs, struct job, link);
                pthread_mutex_unlock(&p->lock);
                if (!j)
                        return;
                p->n_jobs--;
                j->done(j, j->has_run);
        }
}

static int on_wake(_unused_ sd_event_source *s, int fd, _unused_ uint32_t events, void *userdata) {
        struct pool *p = userdata;
        eventfd_t n;

        (void) eventfd_read(fd, &n);
        complete_jobs(p, &p->finished);
        return 0;
}

int pool_new(sd_event *event, const char *brokers, unsigned n_threads, struct pool **ret) {
        struct pool *p = mem_alloc0(sizeof(*p) + n_threads * sizeof(struct worker));
        int r;

        if (!p)
                return -ENOMEM;
        pthread_mutex_init(&p->lock, NULL);
        pthread_cond_init(&p->has_work, NULL);
        list_init(&p->queued);
        list_init(&p->finished);
        p->n_workers = n_threads;
        p->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        r = p->wake_fd < 0 ? -errno
                           : sd_event_add_io(event, &p->wake, p->wake_fd, EPOLLIN, on_wake, p);

        if (r >= 0)
                r = pool_set_brokers(p, brokers);

        for (struct worker *w = p->workers; r >= 0 && w < p->workers + n_threads; w++) {
                w->pool = p;
                r = -pthread_create(&w->thread, NULL, worker_main, w);
                w->is_started = r >= 0;
        }
        if (r < 0) {
                pool_free(p);
                return r;
        }
        *ret = p;
        return 0;
}

struct pool *pool_free(struct pool *p) {
        if (!p)
                return NULL;

        pthread_mutex_lock(&p->lock);
        p->is_stopping = true;
        pthread_cond_broadcast(&p->has_work);
        for (struct worker *w = p->workers; w < p->workers + p->n_workers; w++)
                if (w->client)
                        drmq_client_interrupt(w->client);
        pthread_mutex_unlock(&p->lock);
        for (struct worker *w = p->workers; w < p->workers + p->n_workers; w++)
                if (w->is_started)
                        pthread_join(w->thread, NULL);
        discard_clients(p);
        complete_jobs(p, &p->finished);
        complete_jobs(p, &p->queued);
        sd_event_source_disable_unref(p->wake);
        fd_close(p->wake_fd);
        mem_free(p->brokers);
        return mem_free(p);
}

int pool_set_brokers(struct pool *p, const char *brokers) {
        char *copy = mem_strdup(brokers);

        if (!copy)
                return -ENOMEM;
        pthread_mutex_lock(&p->lock);
        mem_free(p->brokers);
        p->brokers = copy;
        discard_clients(p);
        pthread_mutex_unlock(&p->lock);
        return 0;
}

void pool_forget(struct pool *p, const struct credential *credential) {
        if (!p)
                return;
        pthread_mutex_lock(&p->lock);
        for (size_t i = p->n_idle; i > 0; i--)
                if (p->idle[i - 1].credential == credential)
                        drmq_client_free(take_idle(p, i - 1));
        pthread_mutex_unlock(&p->lock);
}

int pool_submit(struct pool *p, struct job *j, usec_t timeout_usec) {
        if (p->n_jobs >= JOBS_MAX || p->is_stopping ||
            (p->n_jobs >= JOBS_MAX / 8 * 7 && has_used_share(p, j)))
                return -EBUSY;

        p->n_jobs++;
        j->has_run = j->discards_client = false;
        j->deadline_usec = usec_add(now_monotonic_usec(), timeout_usec);
        pthread_mutex_lock(&p->lock);
        list_append(&p->queued, &j->link);
        pthread_cond_signal(&p->has_work);
        pthread_mutex_unlock(&p->lock);
        return 0;
}
