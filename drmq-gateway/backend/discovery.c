/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/discovery.h"

#include "api/denial.h"
#include "api/trust.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/text/address-list.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/writer.h"

#define INTERVAL_USEC (10 * USEC_PER_SEC)
/* Each denial is an entry in the journal of a node. */
#define DENIED_USEC (10 * USEC_PER_MINUTE)
#define RETRY_USEC USEC_PER_SEC

struct discovery {
        struct gateway *gateway;
        struct pool *pool;
        discovery_callback_t callback;
        void *userdata;
        sd_event_source *timer;
        struct job job;
        char *brokers;
        char *found; /* by the job; NULL if it failed */
        bool is_denied, is_too_old;
        bool is_listed; /* a node has listed the others, so the file is not needed */
        bool lacks_file;
        usec_t next_usec; /* of the job */
};

/* If other machines can reach this gateway, this logs in once as a remote anonymous caller. The
 * node then shows in its status that it is reachable that way. */
static void report_reachable(const struct gateway *g) {
        static const struct credential remote = { .is_remote = true };
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;

        if (g->is_reachable && credential_connect(&remote, g->config.brokers, &c) >= 0 &&
            drmq_client_set_timeout(c, RETRY_USEC) >= 0)
                (void) client_await_login(c);
}

static void find_nodes(struct job *j, drmq_client *c) {
        struct discovery *d = CONTAINER_OF(j, struct discovery, job);
        const struct drmq_cluster_info *cluster;
        struct writer w;
        const int r = drmq_nodes(c, &cluster);
        const char *ca = client_learned_ca(c);

        if (r == -EOPNOTSUPP && !d->is_too_old)
                log_warning("Cannot serve requests: %s", drmq_client_error(c));
        d->is_too_old = r == -EOPNOTSUPP;
        d->is_denied = j->discards_client = r == -EPERM;
        if (r < 0 || (ca[0] && credential_share_ca(ca) < 0))
                return;
        report_reachable(d->gateway);
        writer_init_memory(&w);
        writer_put_string(&w, d->gateway->config.brokers);
        if (w.n > 0 && w.data[w.n - 1] == ',')
                w.n--;
        /* A single node may advertise an address that means another machine here, such as 127.0.0.1. */
        for (size_t i = 0; cluster->n_nodes > 1 && i < cluster->n_nodes; i++)
                if (*cluster->nodes[i].address && !streq(cluster->nodes[i].state, "removed")) {
                        const char *address = cluster->nodes[i].address;

                        /* A list with a Unix socket takes no scheme. The shared CAs imply TLS. */
                        if (ca[0] && strstr(address, TLS_SCHEME) == address)
                                address += strlen(TLS_SCHEME);
                        writer_put_byte(&w, ',');
                        writer_put_string(&w, address);
                }
        if (w.error == 0)
                d->found = mem_strndup(w.data, w.n);
        writer_done(&w);
}

/* Takes @brokers, which may be NULL. */
static void use(struct discovery *d, char *brokers) {
        if (!brokers || d->gateway->is_stopping ||
            streq(brokers, d->brokers ?: d->gateway->config.brokers)) {
                mem_free(brokers);
                return;
        }
        d->callback(brokers, d->userdata);
        mem_free(d->brokers);
        d->brokers = brokers;
}

static void read_file(struct discovery *d) {
        const struct gateway_config *c = &d->gateway->config;
        _cleanup_(mem_freep) char *text = NULL;
        const int r = fs_read_file(c->address_file, ADDRESS_LIST_BYTES_MAX, &text, NULL);

        if (r < 0 && !d->lacks_file)
                log_warning("Cannot read %s: %s", c->address_file, strerrordesc_np(-r));
        d->lacks_file = r < 0;
        if (r >= 0)
                use(d,
                    address_list_select(c->brokers,
                                        text,
                                        strstr(c->brokers, TLS_SCHEME) ? ADDRESS_TLS
                                                                       : ADDRESS_PLAIN));
}

static void on_done(struct job *j, _unused_ bool has_run) {
        struct discovery *d = CONTAINER_OF(j, struct discovery, job);

        d->next_usec = now_monotonic_usec() + (d->found       ? INTERVAL_USEC
                                               : d->is_denied ? DENIED_USEC
                                                              : 0);
        d->is_listed = d->is_listed || d->found;
        use(d, TAKE_PTR(d->found));
}

static int on_timer(sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct discovery *d = userdata;

        if (d->gateway->config.address_file && !d->is_listed)
                read_file(d);
        if (now_monotonic_usec() >= d->next_usec) {
                d->next_usec = USEC_INFINITY;
                if (pool_submit(d->pool, &d->job, 2 * RETRY_USEC) < 0)
                        on_done(&d->job, false);
        }
        return sd_event_source_set_time_relative(source, RETRY_USEC);
}

int discovery_new(struct gateway *g,
                  struct pool *pool,
                  discovery_callback_t callback,
                  void *userdata,
                  struct discovery **ret) {
        struct discovery *d = new0(struct discovery, 1);
        int r;

        if (!d)
                return -ENOMEM;
        *d = (struct discovery){ .gateway = g,
                                 .pool = pool,
                                 .callback = callback,
                                 .userdata = userdata,
                                 .job = { .run = find_nodes, .done = on_done } };
        r = sd_event_add_time(g->event, &d->timer, CLOCK_MONOTONIC, 0, USEC_PER_MSEC, on_timer, d);
        if (r >= 0)
                r = sd_event_source_set_enabled(d->timer, SD_EVENT_ON);
        if (r < 0) {
                discovery_free(d);
                return r;
        }
        *ret = d;
        return 0;
}

struct discovery *discovery_free(struct discovery *d) {
        if (!d)
                return NULL;

        sd_event_source_disable_unref(d->timer);
        mem_free(d->brokers);
        return mem_free(d);
}
