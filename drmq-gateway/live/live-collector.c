/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/live/live-collector.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/list.h"
#include "base/logging.h"
#include "drmq-gateway/live/live-merge.h"

/* The probes report at each full second. The sample is taken this much later. */
#define TICK_OFFSET_USEC (300 * USEC_PER_MSEC)
/* A report older than this no longer counts. */
#define STALE_USEC (2500 * USEC_PER_MSEC)
#define HISTORY_MS (INT64_C(15) * 60 * 1000)
#define HISTORY_MAX 900u
/* Counts stopped probes too, until their threads have ended. */
#define SOURCES_MAX LIVE_REPORTS_MAX

struct source {
        struct list link;
        struct live_probe *probe;
        struct live_report report;
        json_int_t node_id; /* 0: any node at the gateway's own addresses, to discover the others */
        char *address;
        usec_t started_usec;
        bool is_stopped;
};

struct live_collector {
        const struct credential *credential;
        char *brokers;
        live_publish_t publish;
        void *userdata;
        int wake_fd;
        sd_event_source *wake, *tick;
        bool is_running;
        usec_t settling_usec;
        struct list sources;
        size_t n_sources;
        json_t *cluster; /* the last "cluster", "connecting" or "unreachable" message; may be NULL */
        json_t *points, *events;
        char *shape; /* of the cluster when it was last published */
};

/* ---- Probes ---- */

static void source_free(struct live_collector *c, struct source *s) {
        live_probe_free(s->probe);
        live_report_done(&s->report);
        list_remove(&s->link);
        mem_free(s->address);
        mem_free(s);
        c->n_sources--;
}

static void source_stop(struct source *s) {
        s->is_stopped = true;
        live_probe_stop(s->probe);
}

static struct source *source_find(struct live_collector *c, json_int_t node_id) {
        LIST_FOREACH(&c->sources, s, struct source, link)
                if (!s->is_stopped && s->node_id == node_id)
                        return s;
        return NULL;
}

/* Makes sure that a probe watches the node at @address. A failure is retried at the next update. */
static void source_ensure(struct live_collector *c, json_int_t node_id, const char *address) {
        struct source *s = source_find(c, node_id);
        int r;

        if (s && streq(s->address, address))
                return;
        if (s)
                source_stop(s);
        s = c->n_sources < SOURCES_MAX ? new0(struct source, 1) : NULL;
        if (!s)
                return;
        c->n_sources++;
        list_append(&c->sources, &s->link);
        s->node_id = node_id;
        s->started_usec = now_monotonic_usec();
        s->address = mem_strdup(address);
        r = s->address ? live_probe_new(
                                 c->credential, address, (uint64_t) node_id, c->wake_fd, &s->probe)
                       : -ENOMEM;
        if (r < 0) {
                (void) log_warning_errno(r, "Cannot start a thread for the live feed: %m");
                source_free(c, s);
        }
}

static bool source_is_current(const struct source *s, usec_t now) {
        return !s->is_stopped && s->report.time_usec > 0 &&
               usec_sub(now, s->report.time_usec) < STALE_USEC;
}

/* Starts and stops probes to match the nodes of @cluster. */
static void follow_nodes(struct live_collector *c, const json_t *cluster) {
        const json_t *nodes = json_object_get(cluster, "nodes"), *node;
        size_t i;

        /* The advertised address of a single node need not be reachable: clients never use it. */
        json_array_foreach(nodes, i, node) {
                const char *address =
                        json_array_size(nodes) == 1 ? c->brokers : live_string(node, "address");

                if (address[0])
                        source_ensure(c, live_number(node, "id"), address);
        }
        LIST_FOREACH(&c->sources, s, struct source, link)
                if (!s->is_stopped && s->node_id != 0 && !live_find(cluster, "nodes", s->node_id))
                        source_stop(s);
}

/* Collects the current reports. The discovery probe runs only while no other probe gets a response. */
static void gather(struct live_collector *c, struct live_reports *reports) {
        const usec_t now = now_monotonic_usec();
        struct source *discovery = source_find(c, 0);

        LIST_FOREACH(&c->sources, s, struct source, link)
                if (s->node_id != 0 && source_is_current(s, now))
                        reports->all[reports->n++] = &s->report;
        if (reports->n == 0)
                source_ensure(c, 0, c->brokers);
        if (discovery && reports->n > 0)
                source_stop(discovery);
        else if (discovery && source_is_current(discovery, now))
                reports->all[reports->n++] = &discovery->report;
        live_reports_prune(reports);
}

/* Whether a probe of a live node has just started. Publishing now would report the node as not responding. */
static bool is_starting(struct live_collector *c, const json_t *cluster) {
        const usec_t now = now_monotonic_usec();

        LIST_FOREACH(&c->sources, s, struct source, link)
                if (!s->is_stopped && s->report.time_usec == 0 && !s->report.error[0] &&
                    now - s->started_usec < STALE_USEC &&
                    streq(live_string(live_find(cluster, "nodes", s->node_id), "status"), "up"))
                        return true;
        return false;
}

/* ---- Messages ---- */

static void send_message(const json_t *message, live_publish_t send, void *userdata) {
        char *text = message ? json_dumps(message, JSON_COMPACT | JSON_REAL_PRECISION(6)) : NULL;

        if (text)
                send(text, strlen(text), userdata);
        free(text);
}

static void
send_list(const char *type, const char *key, json_t *list, live_publish_t send, void *userdata) {
        json_t *message = json_pack("{sssO}", "type", type, key, list);

        send_message(message, send, userdata);
        json_decref(message);
}

/* Returns the parts of a message whose changes are published at once: health, leaders and roles. */
static char *shape_of(const json_t *cluster) {
        json_t *shape = json_pack("[O?]", json_object_get(cluster, "health")), *shard, *replica;
        size_t i, k;
        char *text;

        json_array_foreach(json_object_get(cluster, "shards"), i, shard) {
                (void) json_array_append(shape, json_object_get(shard, "term"));
                json_array_foreach(json_object_get(shard, "replicas"), k, replica)(void)
                        json_array_append(shape, json_object_get(replica, "role"));
        }
        text = json_dumps(shape, JSON_COMPACT);
        json_decref(shape);
        return text;
}

/* Takes @cluster. */
static void publish_cluster(struct live_collector *c, json_t *cluster, bool is_tick) {
        char *shape = shape_of(cluster);
        const bool has_changed = !shape || !c->shape || !streq(shape, c->shape);

        free(c->shape);
        c->shape = shape;
        json_decref(c->cluster);
        c->cluster = cluster;
        (void) json_object_set_new(cluster, "time_ms", json_integer(now_wall_ms()));
        if (is_tick || has_changed)
                send_message(cluster, c->publish, c->userdata);
}

static void publish_unreachable(struct live_collector *c, bool is_tick) {
        const struct source *discovery = source_find(c, 0);
        const char *error = discovery ? discovery->report.error : "";
        const bool is_first_attempt =
                !error[0] && (!c->cluster || streq(live_string(c->cluster, "type"), "connecting"));

        publish_cluster(c,
                        json_pack("{ssso}",
                                  "type",
                                  is_first_attempt ? "connecting" : "unreachable",
                                  "error",
                                  json_string(error) ?: json_string("")),
                        is_tick);
}

static void publish_sample(struct live_collector *c, const struct live_reports *reports) {
        json_t *sample = live_merge_sample(reports, now_wall_ms());

        if (!sample)
                return;
        (void) json_array_append(c->points, json_object_get(sample, "point"));
        if (json_array_size(c->points) > HISTORY_MAX)
                (void) json_array_remove(c->points, 0);
        send_message(sample, c->publish, c->userdata);
        json_decref(sample);
}

/* Takes the new reports, and frees the probes that have ended. Returns whether there are new events. */
static bool take_reports(struct live_collector *c) {
        bool has_events = false;

        LIST_FOREACH(&c->sources, s, struct source, link) {
                json_t *event;
                size_t i;

                if (s->is_stopped) {
                        if (live_probe_has_ended(s->probe))
                                source_free(c, s);
                        continue;
                }
                live_probe_take(s->probe, &s->report);
                json_array_foreach(s->node_id != 0 ? s->report.events : NULL, i, event)
                        has_events |= live_merge_event(c->events, event);
                (void) json_array_clear(s->report.events);
        }
        return has_events;
}

static void update(struct live_collector *c, bool is_tick) {
        const struct live_report *all[SOURCES_MAX];
        struct live_reports reports = { .all = all };
        json_t *cluster;

        if (take_reports(c))
                send_list("events", "events", c->events, c->publish, c->userdata);
        if (!c->is_running)
                return;
        LIST_FOREACH(&c->sources, s, struct source, link)
                if (!s->is_stopped && s->report.is_denied) {
                        publish_cluster(c,
                                        json_pack("{ssso}",
                                                  "type",
                                                  "denied",
                                                  "error",
                                                  json_string(s->report.error) ?: json_string("")),
                                        /* is_tick= */ true);
                        return;
                }
        gather(c, &reports);
        if (reports.n == 0) {
                publish_unreachable(c, is_tick);
                return;
        }
        cluster = live_merge_cluster(&reports);
        if (!cluster)
                return;
        follow_nodes(c, cluster);
        if (is_starting(c, cluster))
                json_decref(cluster);
        else {
                live_add_health(
                        cluster, &reports, c->cluster, now_monotonic_usec(), &c->settling_usec);
                publish_cluster(c, cluster, is_tick);
        }
        if (is_tick)
                publish_sample(c, &reports);
}

/* ---- The event loop ---- */

static void schedule_tick(struct live_collector *c) {
        const usec_t second = (now_monotonic_usec() - TICK_OFFSET_USEC) / USEC_PER_SEC + 1;

        (void) sd_event_source_set_time(c->tick, second * USEC_PER_SEC + TICK_OFFSET_USEC);
        (void) sd_event_source_set_enabled(c->tick,
                                           c->is_running ? SD_EVENT_ONESHOT : SD_EVENT_OFF);
}

static int on_tick(sd_event_source *source, uint64_t usec, void *userdata) {
        (void) source;
        (void) usec;

        update(userdata, /* is_tick= */ true);
        schedule_tick(userdata);
        return 0;
}

static int on_wake(sd_event_source *source, int fd, uint32_t events, void *userdata) {
        eventfd_t value;

        (void) source;
        (void) events;

        (void) eventfd_read(fd, &value);
        update(userdata, /* is_tick= */ false);
        return 0;
}

void live_collector_run(struct live_collector *c, bool on) {
        if (c->is_running == on)
                return;
        c->is_running = on;
        schedule_tick(c);
        if (!on) {
                LIST_FOREACH(&c->sources, s, struct source, link)
                        source_stop(s);
                return;
        }

        /* The history of rates survives a reload of the page. The nodes keep the events themselves. */
        while (json_array_size(c->points) > 0 &&
               live_number(json_array_get(c->points, 0), "time_ms") < now_wall_ms() - HISTORY_MS)
                (void) json_array_remove(c->points, 0);
        (void) json_array_clear(c->events);
        json_decref(TAKE_PTR(c->cluster));
        free(TAKE_PTR(c->shape));
        source_ensure(c, 0, c->brokers);
}

bool live_collector_is_denied(const struct live_collector *c) {
        return streq(live_string(c->cluster, "type"), "denied");
}

void live_collector_replay(struct live_collector *c, live_publish_t send, void *userdata) {
        send_list("history", "points", c->points, send, userdata);
        send_list("events", "events", c->events, send, userdata);
        send_message(c->cluster, send, userdata);
}

int live_collector_new(sd_event *event,
                       const struct credential *credential,
                       const char *brokers,
                       live_publish_t publish,
                       void *userdata,
                       struct live_collector **ret) {
        struct live_collector *c = new (struct live_collector, 1);
        int r;

        if (!c)
                return -ENOMEM;
        *c = (struct live_collector){
                .credential = credential,
                .brokers = mem_strdup(brokers),
                .publish = publish,
                .userdata = userdata,
                .points = json_array(),
                .events = json_array(),
        };
        list_init(&c->sources);
        c->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        r = c->wake_fd < 0 ? -errno : 0;
        if (r >= 0 && (!c->brokers || !c->points || !c->events))
                r = -ENOMEM;
        if (r >= 0)
                r = sd_event_add_io(event, &c->wake, c->wake_fd, EPOLLIN, on_wake, c);
        if (r >= 0)
                r = sd_event_add_time(event,
                                      &c->tick,
                                      CLOCK_MONOTONIC,
                                      USEC_INFINITY,
                                      10 * USEC_PER_MSEC,
                                      on_tick,
                                      c);
        if (r < 0) {
                live_collector_free(c);
                return r;
        }
        *ret = c;
        return 0;
}

struct live_collector *live_collector_free(struct live_collector *c) {
        if (!c)
                return NULL;
        live_collector_run(c, false);
        LIST_FOREACH(&c->sources, s, struct source, link)
                source_free(c, s);
        sd_event_source_disable_unref(c->wake);
        sd_event_source_disable_unref(c->tick);
        if (c->wake_fd >= 0)
                (void) close(c->wake_fd);
        json_decref(c->cluster);
        json_decref(c->points);
        json_decref(c->events);
        free(c->shape);
        mem_free(c->brokers);
        return mem_free(c);
}
