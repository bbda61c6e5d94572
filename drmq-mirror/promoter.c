/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/promoter.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "cli/connect.h"
#include "cli/mirror-of.h"

struct promoter {
        pthread_t thread;
        drmq_client *client;
        usec_t wait_usec;
        bool is_restore; /* the source is a backup, in which nothing fires */
        atomic_bool is_done;
        int result;
        size_t n;
        size_t n_allocated;
        const char *names[] _counted_by_(n_allocated);
};

static int promote(struct promoter *p, size_t first, size_t n) {
        const struct drmq_promotion *results;
        const int r = drmq_mirrors_promote(
                p->client, p->names + first, n, /* force= */ false, p->wait_usec, &results);

        if (r < 0)
                return connect_error(p->client, r, "Cannot promote the topics");
        for (size_t i = 0; r == 0 && i < n; i++)
                if (results[i].text[0])
                        log_error("Cannot promote topic %s: %s", results[i].topic, results[i].text);
        if (r > 0 && !p->is_restore)
                mirror_warn_of_schedules(p->client, p->names + first, n);
        return r > 0 ? 0 : -EBUSY;
}

static void *run(void *userdata) {
        struct promoter *p = userdata;

        for (size_t i = 0; p->result >= 0 && i < p->n; i += MIRROR_TOPICS_MAX)
                p->result = promote(p, i, MIN(p->n - i, (size_t) MIRROR_TOPICS_MAX));
        atomic_store(&p->is_done, true);
        return NULL;
}

int promoter_start(const struct engine *m, struct promoter **ret) {
        struct promoter *p = mem_alloc0(sizeof(*p) + m->topics.n_nodes * sizeof(p->names[0]));
        int r;

        if (!p)
                return log_oom();
        p->n_allocated = m->topics.n_nodes;
        p->wait_usec = m->timeout_usec;
        p->is_restore = m->restored;
        TOPICS_FOREACH(m, t)
        if (t->phase == TOPIC_ACTIVE)
                p->names[p->n++] = t->name;
        r = connect_new(m->brokers, m->timeout_usec, &p->client);
        if (r >= 0) {
                r = -pthread_create(&p->thread, /* attr= */ NULL, run, p);
                if (r >= 0) {
                        *ret = p;
                        return 0;
                }
                (void) log_error_errno(r, "Cannot start a thread: %m");
        }
        drmq_client_free(p->client);
        mem_free(p);
        return r;
}

bool promoter_is_done(const struct promoter *p) {
        return atomic_load(&p->is_done);
}

int promoter_finish(struct promoter *p) {
        int r;

        drmq_client_interrupt(p->client);
        (void) pthread_join(p->thread, /* retval= */ NULL);
        r = p->result;
        if (r >= 0)
                log_info("Promoted %zu %s", p->n, plural(p->n, "topic", "topics"));
        drmq_client_free(p->client);
        mem_free(p);
        return r;
}
