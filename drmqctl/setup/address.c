/* SPDX-License-Identifier: Apache-2.0 */

/* "drmqctl cluster address". A node that starts at a new address reports it to the cluster by itself. */

#include <stdio.h>
#include <unistd.h>

#include "api/health/problems.h"
#include "auth/authority.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "drmqctl/setup/setup.h"

static int parse_stored(const char *text, const char *scheme, struct address *ret) {
        const char *start = strstr(text, scheme);

        start = start ? start + strlen(scheme) : text;
        if (parse_address(setup_text("%.*s", (int) strcspn(start, ", \n"), start), 0, ret) < 0 ||
            !ret->host)
                return log_error_errno(
                        -EINVAL, "The node's configuration has an unexpected address: %s", text);
        (void) setup_keep(ret->host);
        return 0;
}

int setup_load_address(struct machine *m) {
        const char *text;

        return machine_get(m, "node.advertise", &text)
                       ?: parse_stored(text, TLS_SCHEME, &m->advertise);
}

/* Takes all that the command line does not say from the present configuration. */
static int
load(struct machine *m, const char *address, const char **ret_listen, const char **ret_old_host) {
        struct address tls, https, bound;
        const char *text;

        if (access(m->drop_in, F_OK) < 0)
                return log_error_errno(
                        -ENOENT,
                        "Cannot find %s. If the node was configured by hand, change its node.advertise and its certificate, and restart it",
                        m->drop_in);
        if (setup_load_address(m) < 0 || machine_get(m, "tls.advertise", &text) < 0 ||
            parse_stored(text, TLS_SCHEME, &tls) < 0 || machine_get(m, "node.gateway", &text) < 0 ||
            setup_gateway_url(m, text, &text) < 0 ||
            parse_stored(text ?: "no gateway", "https://", &https) < 0 ||
            machine_get(m, "node.listen", ret_listen) < 0 ||
            parse_stored(*ret_listen, TLS_SCHEME, &bound) < 0)
                return -EINVAL;
        m->tls_port = tls.port;
        m->https_port = https.port;
        *ret_old_host = m->advertise.host;
        if (!m->listen && !streq(bound.host, "0.0.0.0") &&
            !streq(bound.host, setup_default_listen(m->advertise.host)))
                m->listen = bound.host;
        if (!address)
                return 0;

        if (parse_address(address, m->advertise.port, &m->advertise) < 0 ||
            !is_host(m->advertise.host) || m->advertise.port == 0 || address_is_any(&m->advertise))
                return log_error_errno(
                        -EINVAL,
                        "ADDRESS must be the HOST or HOST:PORT at which other machines reach this one");
        return 0;
}

static int load_keys(const struct machine *m, struct machine_keys *k) {
        const char *ca;

        if (setup_read(machine_file(m, "ca.pem"), false, &ca) < 0)
                return -EIO;
        if (!m->certificates) {
                k->ca = ca;
                return setup_read(machine_file(m, "issuer.pem"), true, &k->issuer)
                               ?: setup_read(
                                          machine_file(m, "live/node.pem"), true, &k->certificate);
        }
        if (machine_read_certificates(m->certificates, k) < 0)
                return -EIO;
        return streq(ca, k->ca)
                       ? 0
                       : log_error_errno(
                                 -EINVAL,
                                 "The cluster uses another ca.pem. To change the CA, see tls.md in the manual");
}

/* Tries the new name on the running node, so that a wrong one changes nothing. */
static int try_name(const struct machine *m, struct view *v, const char *listen) {
        const struct drmq_cluster_info *info;
        const bool is_listening = strstr(listen, setup_address(m->listen, m->advertise.port)) &&
                                  strstr(listen, m->also_listen ?: "");
        int r = machine_connect(m, v);

        if (r < 0 || access(m->socket, F_OK) < 0 || drmq_nodes(v->client, &info) < 0)
                return r;
        r = setup_check_name(m, v, is_listening);
        return r < 0 ? log_error_errno(r, "Nothing was changed") : 0;
}

/* The restart must not take the quorum from a cluster that still has one. */
static int check_may_restart(const struct machine *m, struct view *v) {
        const struct drmq_cluster_info *info;
        size_t n_members = 0, n_up = 0;
        const int r = machine_connect(m, v);

        if (r < 0 || access(m->socket, F_OK) < 0 || drmq_nodes(v->client, &info) < 0)
                return r;
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes;
             n++) {
                n_members += !streq(n->state, "removed");
                n_up += !streq(n->state, "removed") && n->is_up;
        }
        if (n_up == n_members || n_up != n_members / 2 + 1)
                return 0;
        return log_error_errno(
                -EBUSY,
                "Another node is down, so restarting this one would interrupt the cluster. Start that node first, or stop this one yourself");
}

static int await_cluster(const struct machine *m, drmq_client *c, bool has_moved_too) {
        const usec_t deadline = usec_add(now_monotonic_usec(), has_moved_too ? 0 : m->timeout_usec);
        bool is_linked;

        do {
                _cleanup_(problem_list_done) struct problem_list l = {};

                is_linked = client_cluster_problems(c, &l) >= 0 &&
                            problem_list_count(&l, PROBLEM_NO_LEADER) == 0;
                if (is_linked && !(l.flags & PROBLEM_AFFECTS_REPLICATION))
                        return 0;
        } while (setup_pause(deadline));

        if (!is_linked && !has_moved_too)
                return log_error_errno(
                        -ETIMEDOUT,
                        "The node has its new address, but has not found its cluster yet; see %s. If all other nodes have moved too, repeat this command with --peers",
                        machine_log(m));
        log_warning("%s; see: drmqctl status",
                    has_moved_too
                            ? "The cluster serves again once most nodes have their new addresses"
                            : "Replication is not complete yet");
        return 0;
}

static int check_is_effective(const struct machine *m) {
        const char *value;

        if (machine_get(m, "node.advertise", &value) < 0)
                return -EIO;
        if (streq(value, setup_address(m->advertise.host, m->advertise.port)))
                return 0;
        return log_error_errno(
                -EEXIST,
                "Remove node.advertise from the later files in %s.d, and repeat this command",
                m->config);
}

int setup_change_address(struct machine *m,
                         struct view *v,
                         const char *address,
                         const char *peers) {
        const char *listen = NULL, *old_host = NULL, *join;
        struct machine_keys k = {};
        int r;

        r = load(m, address, &listen, &old_host) ?: load_keys(m, &k);
        /* Clients may still have the old name in their settings. */
        if (r >= 0 && address &&
            (k.issuer || (k.certificate && certificate_covers(k.certificate, old_host))))
                r = names_add(&m->added, old_host);
        if (r >= 0)
                r = setup_check(m, /* is_member= */ false) ?: machine_certify(m, &k);
        if (r >= 0 && !peers && !m->is_dry_run)
                r = check_may_restart(m, v);
        if (r >= 0 && address && !m->is_dry_run)
                r = try_name(m, v, listen);
        if (r >= 0)
                r = machine_get_join(m, &join) ?: machine_write_peers(m, peers);
        if (r >= 0)
                r = machine_write(m, &k, join);
        if (r < 0 || m->is_dry_run)
                return r;

        r = check_is_effective(m) ?: machine_start(m) ?: machine_connect(m, v);
        if (r >= 0)
                r = await_cluster(m, v->client, /* has_moved_too= */ peers != NULL);
        if (r >= 0)
                r = setup_check_name(m, v, /* is_listening= */ true);
        /* While the whole cluster moves, the gateway may have no quorum to serve. */
        if (r >= 0 && !peers)
                setup_await_gateway(v->client);
        if (r >= 0)
                (void) printf("%s\n%s", m->advertise.host, names_join(&m->names, "", "\n"));
        return r;
}
