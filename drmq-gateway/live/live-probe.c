/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/live/live-probe.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <time.h>

#include "base/alloc.h"
#include "base/text/hex.h"
#include "drmq.h"

#define TIMEOUT_USEC (2 * USEC_PER_SEC)
/* Roles change without an event during an election, so a probe then polls. */
#define ELECTION_POLL_USEC (150 * USEC_PER_MSEC)
/* The shortest time between two reports, however many events there are. */
#define PAUSE_USEC (25 * USEC_PER_MSEC)
#define RETRY_USEC (250 * USEC_PER_MSEC)
#define EVENTS_MAX 1024u

struct live_probe {
        pthread_t thread;
        struct credential credential;
        char *brokers;
        uint64_t node_id;
        int wake_fd;

        /* Used only by the thread. */
        struct drmq_watch watch;
        struct meter totals;
        usec_t next_sample_usec;
        bool is_electing;

        pthread_mutex_t lock;
        pthread_cond_t stopped;
        drmq_client *client; /* the thread also reads it without the lock */
        struct live_report report;
        bool has_report, is_stopping, has_ended;
};

json_t *live_find(const json_t *object, const char *key, json_int_t id) {
        json_t *element;
        size_t i;

        json_array_foreach(json_object_get(object, key),
                           i,
                           element) if (live_number(element, "id") == id) return element;
        return NULL;
}

void live_report_done(struct live_report *report) {
        json_decref(report->view);
        json_decref(report->status);
        json_decref(report->events);
        inquiry_free(report->inquiry);
        meter_done(&report->rates);
        *report = (struct live_report){};
}

static void replace(json_t **to, json_t **from) {
        json_decref(*to);
        *to = TAKE_PTR(*from);
}

/* A report without a status keeps the earlier status and rates, unless it is a failure. */
static void report_move(struct live_report *to, struct live_report *from) {
        to->time_usec = from->time_usec;
        to->is_denied = from->is_denied;
        memcpy(to->error, from->error, sizeof(to->error));
        replace(&to->view, &from->view);
        inquiry_free(to->inquiry);
        to->inquiry = TAKE_PTR(from->inquiry);
        if (from->status || from->time_usec == 0) {
                replace(&to->status, &from->status);
                meter_done(&to->rates);
                to->rates = from->rates;
                to->has_rates = from->has_rates;
                from->rates = (struct meter){};
        }
        if (!to->events)
                to->events = TAKE_PTR(from->events);
        else if (json_array_size(to->events) < EVENTS_MAX)
                (void) json_array_extend(to->events, from->events);
        live_report_done(from);
}

/* ---- Requests ---- */

static void set_number(json_t *object, const char *key, uint64_t value) {
        (void) json_object_set_new(object, key, json_integer((json_int_t) value));
}

/* A string that is not UTF-8 becomes empty. */
static void set_string(json_t *object, const char *key, const char *value) {
        (void) json_object_set_new(object, key, json_string(value) ?: json_string(""));
}

static void set_flag(json_t *object, const char *key, bool value) {
        (void) json_object_set_new(object, key, json_boolean(value));
}

/* Returns a new object at the end of the array @key, or NULL, which the setters ignore. */
static json_t *add_element(json_t *object, const char *key, uint64_t id) {
        json_t *element = json_object();

        set_number(element, "id", id);
        return json_array_append_new(json_object_get(object, key), element) < 0 ? NULL : element;
}

/* A client may move to another node when its own does not respond. */
static int check_node(const struct live_probe *p, uint64_t node_id, struct live_report *report) {
        if (p->node_id == 0 || node_id == p->node_id)
                return 0;
        (void) snprintf(report->error,
                        sizeof(report->error),
                        "node %" PRIu64 " responded in its place",
                        node_id);
        return -EREMOTE;
}

static int read_events(struct live_probe *p, struct live_report *report) {
        usec_t wait = usec_sub(p->next_sample_usec, now_monotonic_usec());
        const struct drmq_event *events;
        size_t n;
        int r;

        /* The node's timer has a resolution of a millisecond, and must not fire before the second is over. */
        if (wait > 0)
                wait += USEC_PER_MSEC;
        r = drmq_cluster_watch(p->client,
                               &p->watch,
                               p->is_electing ? MIN(wait, ELECTION_POLL_USEC) : wait,
                               &events,
                               &n);
        if (r < 0)
                return r;
        report->events = json_array();
        for (const struct drmq_event *e = events; e < events + n; e++) {
                json_t *event = json_pack("{sIsn}", "time_ms", (json_int_t) e->time_ms, "shard");

                set_string(event, "kind", e->kind);
                set_string(event, "text", e->text);
                set_number(event, "node", e->node_id);
                set_number(event, "term", e->term);
                set_number(event, "observer", p->node_id);
                if (e->has_shard)
                        set_number(event, "shard", e->shard);
                if (json_array_append_new(report->events, event) < 0)
                        return -ENOMEM;
        }
        return 0;
}

static int read_nodes(struct live_probe *p, struct live_report *report) {
        const struct drmq_cluster_info *info;
        char id[33];
        int r;

        r = drmq_nodes(p->client, &info);
        if (r < 0)
                return r;
        set_string(report->view, "cluster_id", hex_write(id, info->cluster_id, 16));
        set_number(report->view, "id", info->node_id);
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes;
             n++) {
                json_t *node;

                if (streq(n->state, "removed"))
                        continue;
                node = add_element(report->view, "nodes", n->node_id);
                set_string(node, "address", n->address);
                set_string(node, "state", n->state);
                set_flag(node, "linked", n->is_up);
                set_flag(node, "expected", n->incarnation == 0);
                set_number(node, "rtt_usec", n->rtt_usec);
        }
        return check_node(p, info->node_id, report);
}

static void add_replica(json_t *shard, const struct drmq_member_info *m) {
        json_t *replica = add_element(shard, "replicas", m->node_id);

        set_flag(replica, "voter", m->is_voter || m->is_old_voter);
        set_flag(replica, "active", m->is_active);
        set_flag(replica, "short_of_space", m->is_short_of_space);
        set_flag(replica, "damaged", m->is_damaged);
        set_string(replica, "state", m->state);
        set_number(replica, "match_index", m->match_index);
        set_number(replica, "lag_entries", m->lag_entries);
        set_number(replica, "lag_bytes", m->lag_bytes);
        set_number(replica, "lag_ms", m->lag_usec / USEC_PER_MSEC);
}

static int read_shards(struct live_probe *p, struct live_report *report) {
        const struct drmq_shard_view *views;
        uint64_t node_id;
        size_t n;
        int r;

        r = drmq_shards(p->client, &views, &n, &node_id);
        if (r < 0)
                return r;
        p->is_electing = false;
        for (const struct drmq_shard_view *v = views; v < views + n; v++) {
                json_t *shard = add_element(report->view, "shards", v->shard);

                set_string(shard, "role", v->role);
                set_number(shard, "leader", v->leader);
                set_number(shard, "term", v->term);
                set_number(shard, "commit_index", v->commit_index);
                (void) json_object_set_new(shard, "replicas", json_array());
                for (size_t i = 0; i < v->n_members; i++)
                        add_replica(shard, v->members + i);
                /* A node without a replica knows only where the replicas should be. */
                for (size_t i = 0; v->n_members == 0 && i < v->n_nodes; i++)
                        add_replica(shard,
                                    &(struct drmq_member_info){ .node_id = v->nodes[i],
                                                                .is_voter = true,
                                                                .state = "" });
                p->is_electing |= v->role[0] && v->leader == 0;
        }
        return check_node(p, node_id, report);
}

static int read_status(struct live_probe *p, struct live_report *report) {
        const struct drmq_node_info *info;
        bool is_short_of_space = false, is_damaged = false;
        uint64_t log_bytes = 0;
        int r;

        r = drmq_status(p->client, &info);
        if (r < 0)
                return r;
        for (const struct drmq_shard_info *s = info->shards; s < info->shards + info->n_shards;
             s++) {
                log_bytes += s->log_bytes;
                is_short_of_space |= s->is_short_of_space;
                is_damaged |= s->n_damaged_regions > 0 || s->differs;
        }
        report->status = json_object();
        set_string(report->status, "version", info->version);
        set_string(report->status, "sync", info->sync);
        set_number(report->status, "uptime_seconds", info->uptime_usec / USEC_PER_SEC);
        set_number(report->status, "connections", info->n_connections);
        set_number(report->status, "topics", info->n_topics);
        set_number(report->status, "partitions", info->n_partitions);
        set_number(report->status, "resident_bytes", info->resident_bytes);
        set_number(report->status, "disk_free_bytes", info->disk_free_bytes);
        set_number(report->status, "disk_total_bytes", info->disk_total_bytes);
        set_number(report->status, "log_bytes", log_bytes);
        set_flag(report->status, "short_of_space", is_short_of_space);
        set_flag(report->status, "damaged", is_damaged);
        set_string(report->status, "security_problem", info->security_problem);
        return check_node(p, info->node_id, report);
}

static int read_shortfalls(struct live_probe *p, struct live_report *report) {
        const struct drmq_shortfall *all;
        json_t *list;
        size_t n;
        int r;

        r = drmq_shortfalls(p->client, /* without_node_id= */ 0, &all, &n);
        if (r < 0)
                return r;
        list = json_array();
        for (size_t i = 0; i < n; i++)
                (void) json_array_append_new(list, json_string(all[i].text));
        return json_object_set_new(report->status, "shortfalls", list) < 0 ? -ENOMEM : 0;
}

static int read_rates(struct live_probe *p, struct live_report *report) {
        _cleanup_(meter_done) struct meter reading = {};
        const char *text;
        usec_t now;
        int r;

        r = drmq_metrics(p->client, &text);
        if (r < 0)
                return r;
        now = now_monotonic_usec();
        r = meter_parse(&reading, text) ?: meter_advance(&p->totals, &reading, now, &report->rates);
        report->has_rates = r > 0;
        p->next_sample_usec = (now / USEC_PER_SEC + 1) * USEC_PER_SEC;
        return r;
}

static int read_report(struct live_probe *p, struct live_report *report) {
        usec_t time_usec;
        int r;

        report->view = json_pack("{s[]s[]}", "nodes", "shards");
        if (!report->view)
                return -ENOMEM;
        r = read_events(p, report);
        if (r >= 0 && now_monotonic_usec() >= p->next_sample_usec) {
                r = read_rates(p, report);
                if (r >= 0)
                        r = read_status(p, report);
                if (r >= 0)
                        r = read_shortfalls(p, report);
        }
        time_usec = now_monotonic_usec();
        if (r >= 0)
                r = read_shards(p, report);
        if (r >= 0)
                r = read_nodes(p, report);
        if (r >= 0)
                r = inquiry_new(p->client, &report->inquiry);
        if (r >= 0)
                report->time_usec = time_usec;
        return r;
}

/* ---- The thread ---- */

static void set_client(struct live_probe *p, drmq_client *client) {
        drmq_client *old = p->client;

        pthread_mutex_lock(&p->lock);
        p->client = client;
        if (client && p->is_stopping)
                drmq_client_interrupt(client);
        pthread_mutex_unlock(&p->lock);
        drmq_client_free(old);
}

static int try_report(struct live_probe *p, struct live_report *report) {
        drmq_client *client;
        int r = 0;

        if (!p->client) {
                r = credential_connect(&p->credential, p->brokers, &client);
                if (r >= 0) {
                        (void) drmq_client_set_timeout(client, TIMEOUT_USEC);
                        set_client(p, client);
                }
        }
        if (r >= 0)
                r = read_report(p, report);
        if (r >= 0)
                return 0;

        report->is_denied = r == -EACCES || r == -EPERM;
        if (!report->error[0] && p->client && r != -ENOMEM)
                (void) snprintf(
                        report->error, sizeof(report->error), "%s", drmq_client_error(p->client));
        else if (!report->error[0]) {
                errno = -r;
                (void) snprintf(report->error, sizeof(report->error), "%m");
        }
        /* Start afresh: the next response may come from a restarted node. */
        json_decref(TAKE_PTR(report->events));
        set_client(p, NULL);
        p->watch = (struct drmq_watch){};
        p->next_sample_usec = 0;
        return r;
}

static void *run(void *userdata) {
        struct live_probe *p = userdata;
        bool is_stopping = false;

        while (!is_stopping) {
                struct live_report report = {};
                const usec_t pause = try_report(p, &report) < 0 ? RETRY_USEC : PAUSE_USEC;
                const usec_t until = now_monotonic_usec() + pause;
                const struct timespec deadline = { .tv_sec = (time_t) (until / USEC_PER_SEC),
                                                   .tv_nsec =
                                                           (long) (until % USEC_PER_SEC * 1000) };

                pthread_mutex_lock(&p->lock);
                report_move(&p->report, &report);
                p->has_report = true;
                (void) eventfd_write(p->wake_fd, 1);
                if (!p->is_stopping)
                        (void) pthread_cond_clockwait(
                                &p->stopped, &p->lock, CLOCK_MONOTONIC, &deadline);
                is_stopping = p->is_stopping;
                pthread_mutex_unlock(&p->lock);
        }

        set_client(p, NULL);
        pthread_mutex_lock(&p->lock);
        p->has_ended = true;
        pthread_mutex_unlock(&p->lock);
        (void) eventfd_write(p->wake_fd, 1);
        return NULL;
}

static void probe_release(struct live_probe *p) {
        live_report_done(&p->report);
        meter_done(&p->totals);
        credential_forget(&p->credential);
        mem_free(p->brokers);
        mem_free(p);
}

int live_probe_new(const struct credential *credential,
                   const char *brokers,
                   uint64_t node_id,
                   int wake_fd,
                   struct live_probe **ret) {
        struct live_probe *p = new (struct live_probe, 1);
        sigset_t all, before;
        int r = ENOMEM;

        if (!p)
                return -ENOMEM;
        *p = (struct live_probe){
                .credential = *credential,
                .brokers = mem_strdup(brokers),
                .node_id = node_id,
                .wake_fd = wake_fd,
                .lock = PTHREAD_MUTEX_INITIALIZER,
                .stopped = PTHREAD_COND_INITIALIZER,
        };
        if (p->brokers) {
                sigfillset(&all);
                pthread_sigmask(SIG_BLOCK, &all, &before);
                r = pthread_create(&p->thread, NULL, run, p);
                pthread_sigmask(SIG_SETMASK, &before, NULL);
        }
        if (r != 0) {
                probe_release(p);
                return -r;
        }
        *ret = p;
        return 0;
}

void live_probe_stop(struct live_probe *p) {
        pthread_mutex_lock(&p->lock);
        p->is_stopping = true;
        if (p->client)
                drmq_client_interrupt(p->client);
        pthread_cond_signal(&p->stopped);
        pthread_mutex_unlock(&p->lock);
}

bool live_probe_has_ended(struct live_probe *p) {
        bool has_ended;

        pthread_mutex_lock(&p->lock);
        has_ended = p->has_ended;
        pthread_mutex_unlock(&p->lock);
        return has_ended;
}

struct live_probe *live_probe_free(struct live_probe *p) {
        if (!p)
                return NULL;
        live_probe_stop(p);
        pthread_join(p->thread, NULL);
        probe_release(p);
        return NULL;
}

void live_probe_take(struct live_probe *p, struct live_report *report) {
        pthread_mutex_lock(&p->lock);
        if (p->has_report)
                report_move(report, &p->report);
        p->has_report = false;
        pthread_mutex_unlock(&p->lock);
}
