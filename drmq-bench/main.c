/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-bench: prepares the topic, runs the load, checks what a failover left behind, and prints the result. */

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/options.h"
#include "drmq-bench/native.h"
#include "drmq-bench/report.h"

/* The default window fills a link with this round trip. On a longer one it is multiplied, up to the factor. */
#define WINDOW_ROUND_TRIP_USEC (5 * USEC_PER_MSEC)
#define WINDOW_FACTOR_MAX UINT64_C(6)

static inline void drmq_consumer_freep(drmq_consumer **k) {
        drmq_consumer_free(*k);
}

static int sum_offsets(drmq_client *c, const char *topic, enum drmq_from from, uint64_t *ret) {
        const struct drmq_offset_info *offsets;
        size_t n;
        const int r = drmq_topic_offsets(c, topic, from, 0, &offsets, &n);

        *ret = 0;
        for (size_t i = 0; r >= 0 && i < n; i++)
                *ret += offsets[i].offset;
        return r;
}

/* Limits the load to the messages that are in the topic. Returns EXIT_NOTHING if there are none. */
static int prepare_reading(drmq_client *c, struct load *l) {
        const struct plan *p = l->plan;
        uint64_t first, end;
        int r = sum_offsets(c, p->topic, DRMQ_FROM_BEGINNING, &first);

        if (r >= 0)
                r = sum_offsets(c, p->topic, DRMQ_FROM_END, &end);
        if (r < 0)
                return connect_error(c, r, "Cannot read %s", p->topic);
        if (end <= first) {
                log_error(
                        "Topic %s is empty. Fill it with: drmq-bench send %s", p->topic, p->topic);
                return EXIT_NOTHING;
        }
        l->limit = MIN(l->limit, (end - first) * (p->is_shared ? 1 : p->n_consumers));
        return 0;
}

static void widen_window(drmq_client *c, struct plan *p) {
        uint64_t factor = WINDOW_FACTOR_MAX;

        for (unsigned i = 0; i < 3 && factor > 1; i++) {
                const usec_t begun_usec = now_monotonic_usec();
                const struct drmq_topic_info *topic;

                if (drmq_topic_describe(c, p->topic, &topic) < 0)
                        return;
                factor = MIN(factor, (now_monotonic_usec() - begun_usec) / WINDOW_ROUND_TRIP_USEC);
        }
        p->in_flight *= MAX(factor, UINT64_C(1));
}

static int prepare_sending(drmq_client *c, struct plan *p) {
        const struct drmq_topic_info *topic;
        int r = drmq_topic_describe(c, p->topic, &topic);

        if (r == -ENOENT)
                r = drmq_topic_create(c, p->topic, 0, /* if_missing= */ true);
        if (r < 0)
                return connect_error(c, r, "Cannot send to %s", p->topic);
        if (p->has_default_window)
                widen_window(c, p);
        return 0;
}

/* A single node serves a reader that asks for any ID, so a wrong --node could go unnoticed. */
static int check_node(drmq_client *c, uint64_t node_id) {
        const struct drmq_cluster_info *cluster;

        /* The run does not need the permission to list nodes. */
        if (node_id == 0 || drmq_nodes(c, &cluster) < 0)
                return 0;
        for (size_t i = 0; i < cluster->n_nodes; i++)
                if (cluster->nodes[i].node_id == node_id)
                        return 0;
        return log_error_errno(-ENOENT, "The cluster has no node %" PRIu64, node_id);
}

/* Reads the topic up to its end, and gives the messages of this run to the audit. */
static int read_back(drmq_client *c, const struct load *l, struct audit *audit) {
        _cleanup_(drmq_consumer_freep) drmq_consumer *k = NULL;
        const struct plan *p = l->plan;
        int r = drmq_consumer_new(c, &k);

        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(k, true);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, false);
        if (r >= 0)
                r = drmq_consumer_set_read_from(k, DRMQ_READ_LEADER, 0);
        if (r >= 0)
                r = drmq_consumer_subscribe(k, p->topic, NULL, 0, DRMQ_FROM_BEGINNING, 0);
        while (r >= 0 && !drmq_consumer_is_at_end(k)) {
                if (interrupt_count() > 1)
                        return log_error_errno(
                                -ECANCELED, "Interrupted while reading %s back", p->topic);
                r = drmq_consumer_poll(k, 4096, p->timeout_usec);
                if (r == 0 && !drmq_consumer_is_at_end(k))
                        return log_error_errno(-ETIMEDOUT,
                                               "Cannot read %s back: no message arrived in time",
                                               p->topic);
                for (int i = 0; i < r; i++) {
                        const drmq_message *m = drmq_consumer_message(k, (size_t) i);
                        size_t size = 0;
                        const void *value = drmq_message_value(m, &size);
                        uint64_t number;

                        if (load_read_stamp(l, value, size, &number) && number < l->n_started &&
                            audit_seen(audit, drmq_message_partition(m), number) < 0)
                                return log_oom();
                }
        }
        return r < 0 ? connect_error(c, r, "Cannot read %s back", p->topic) : 0;
}

static int finish_failover(drmq_client *c, const struct load *l, struct audit *audit) {
        int r = read_back(c, l, audit);

        if (r < 0) {
                (void) report_print(l, NULL);
                return r;
        }
        r = report_print(l, audit);
        if (r < 0)
                return r;
        if (audit->n_lost + audit->n_duplicated + audit->n_out_of_order > 0)
                return log_error_errno(
                        -EIO,
                        "Topic %s does not hold each acknowledged message once and in order",
                        l->plan->topic);
        if (l->n_failed == 0)
                return 0;
        log_error("%" PRIu64 " of %" PRIu64 " messages were not acknowledged",
                  l->n_failed,
                  l->n_started);
        return EXIT_PARTLY;
}

static int run(struct plan *p, struct load *l, struct native *native) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        int r;

        if (getrandom(&l->run_id, sizeof(l->run_id), 0) < 0)
                return log_error_errno(-errno, "Cannot choose an ID for the run: %m");
        (void) snprintf(native->group, sizeof(native->group), "drmq-bench-%016" PRIx64, l->run_id);
        l->limit = p->workload == WORKLOAD_FAILOVER ? MIN(p->count, AUDIT_MESSAGES_MAX) : p->count;

        r = connect_new(p->brokers, p->timeout_usec, &c);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;
        r = p->n_producers > 0 ? prepare_sending(c, p) : prepare_reading(c, l);
        if (r == 0)
                r = check_node(c, p->node_id);
        if (r != 0)
                return r;

        /* Until here, a signal ends the process: there is nothing to report or to clean up. */
        r = interrupt_setup(NULL);
        if (r < 0)
                return log_error_errno(r, "Cannot set up signal handling: %m");
        r = load_run(l);
        if (r >= 0)
                r = p->workload == WORKLOAD_FAILOVER ? finish_failover(c, l, &native->audit)
                                                     : report_print(l, NULL);

        if (native->has_joined && drmq_group_delete(c, native->group, p->topic) < 0)
                log_warning("Cannot delete the temporary group %s: %s",
                            native->group,
                            drmq_client_error(c));
        return r;
}

int main(int argc, char **argv) {
        static struct native native;
        static struct plan plan;
        static struct load load = { .plan = &plan, .driver = &native_driver, .userdata = &native };
        int r;

        log_setup("drmq-bench", LOG_INFO);
        fs_raise_nofile();
        r = plan_parse(argc, argv, &plan);
        if (r < 0)
                return options_exit_code(r);

        r = run(&plan, &load, &native);
        load_done(&load);
        audit_done(&native.audit);
        /* A failed check keeps its status. */
        if (interrupt_count() > 0 && (r == 0 || r == -ECANCELED))
                return interrupt_exit(EXIT_FAILED);
        return exit_code_of(r);
}
