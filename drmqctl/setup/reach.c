/* SPDX-License-Identifier: Apache-2.0 */

/* What this machine's name means to the other nodes. Its own resolver cannot tell, because of /etc/hosts and NAT. */

#include <inttypes.h>
#include <limits.h>
#include <netdb.h>
#include <unistd.h>

#include "api/health/problems.h"
#include "api/join.h"
#include "auth/authority.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "drmqctl/setup/lookup.h"
#include "drmqctl/setup/setup.h"

#define ASKED_MAX 8u
/* One check of drmqd/gateway-watch.c can time out within this, and another succeed. */
#define GATEWAY_USEC (10 * USEC_PER_SEC)

/* Returns the name of @ip if it resolves back to it, or else NULL. */
static const char *reverse_name(const char *ip, usec_t deadline_usec) {
        char name[NI_MAXHOST], back[NI_MAXHOST];
        const char *result = NULL;
        struct addrinfo *all;

        if (lookup_name(ip, deadline_usec, name) != 0 ||
            lookup_host(name, NULL, 0, deadline_usec, &all) != 0)
                return NULL;
        for (const struct addrinfo *a = all; a && !result; a = a->ai_next)
                if (getnameinfo(a->ai_addr,
                                a->ai_addrlen,
                                back,
                                sizeof(back),
                                NULL,
                                0,
                                NI_NUMERICHOST) == 0 &&
                    streq(back, ip))
                        result = setup_text("%s", name);
        freeaddrinfo(all);
        return result;
}

/* As "hostname --fqdn". Returns NULL if the name does not resolve. */
static const char *qualified_name(const char *host, usec_t deadline_usec) {
        struct addrinfo *all;
        const char *result;

        if (lookup_host(host, NULL, AI_CANONNAME, deadline_usec, &all) != 0)
                return NULL;
        result = setup_text("%s", all->ai_canonname ?: host);
        freeaddrinfo(all);
        return result;
}

int setup_choose_name(struct machine *m,
                      drmq_client *node,
                      const char *source,
                      const char *certificate) {
        const bool is_bound = m->listen && !streq(m->listen, "0.0.0.0") && !streq(m->listen, "::");
        const char *ip = is_bound ? m->listen : source;
        char own[HOST_NAME_MAX + 1] = "";
        const bool is_named =
                !streq(setup_default_listen(ip), ip) && gethostname(own, sizeof(own) - 1) >= 0;
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), m->timeout_usec);
        /* This one comes first, because /etc/hosts usually answers it at once. */
        const char *qualified = is_named ? qualified_name(own, deadline_usec) : NULL;
        const char *const names[] = { reverse_name(ip, deadline_usec), qualified, own };
        const char *chosen = NULL;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < ELEMENTSOF(names); i++) {
                const char *name = names[i];
                int reach;

                if (!name || !is_host(name) || strncmp(name, "localhost", strlen("localhost")) == 0)
                        continue;
                name = setup_text("%s", name);
                if (!certificate)
                        r = names_add(&m->added, name);
                if (chosen ||
                    (certificate ? !certificate_covers(certificate, name) : !strchr(name, '.')))
                        continue;

                /* Nothing listens here yet, so a name that leads to this machine is refused. */
                reach = client_reach(node, setup_address(name, m->tls_port));
                if (reach == REACH_REFUSED ||
                    (reach != REACH_UNKNOWN_NAME && (i == 0 || certificate)))
                        chosen = name;
                else
                        log_info(
                                "The cluster may not know this machine as %s; to use that name anyway, pass --advertise",
                                name);
        }
        m->advertise.host = (char *) (chosen ?: ip);
        return r < 0 || certificate || !is_host(ip) ? r : names_add(&m->added, ip);
}

int setup_check_reach(const struct machine *m,
                      drmq_client *node,
                      const char *who,
                      bool is_listening) {
        const uint32_t ports[] = { m->tls_port, m->advertise.port };

        for (size_t i = 0; i < (is_listening ? ELEMENTSOF(ports) : 1); i++) {
                const char *address = setup_address(m->advertise.host, ports[i]);
                const int r = client_reach(node, address);

                if (r < 0) {
                        log_warning("Cannot check the name %s from %s: %s",
                                    m->advertise.host,
                                    who,
                                    drmq_client_error(node));
                        break;
                }
                if (r == REACH_UNKNOWN_NAME)
                        return log_error_errno(
                                -ENXIO,
                                "The name %s is unknown to %s. Add it to DNS or to every machine's /etc/hosts, or choose another, and repeat this command",
                                m->advertise.host,
                                who);
                if (is_listening && r != REACH_CONNECTED && r != REACH_UNCHECKED)
                        return log_error_errno(
                                -ENOTCONN,
                                "A connection from %s to %s %s. Open that port and repeat this command, or correct the name with \"drmqctl cluster address\"",
                                who,
                                address,
                                r == REACH_REFUSED ? "was refused" : "got no response");
        }
        return 0;
}

int setup_check_name(const struct machine *m, struct view *v, bool is_listening) {
        const struct drmq_cluster_info *info;
        int r = is_listening ? setup_check_answers(m) : 0;

        if (r < 0)
                return r;
        r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list the nodes");

        connect_set_identity(v->client);
        for (size_t i = 0, n_asked = 0; r >= 0 && i < info->n_nodes && n_asked < ASKED_MAX; i++) {
                const struct drmq_cluster_node *n = info->nodes + i;
                _cleanup_(drmq_client_freep) drmq_client *other = NULL;

                if (!n->is_up || n->node_id == info->node_id)
                        continue;
                n_asked++;
                r = connect_other(n->address, &other);
                r = r < 0 ? log_error_errno(r, "Cannot connect to node %" PRIu64 ": %m", n->node_id)
                          : setup_check_reach(m,
                                              other,
                                              setup_text("node %" PRIu64, n->node_id),
                                              is_listening);
        }
        connect_set_identity(NULL);
        return r;
}

void setup_await_gateway(drmq_client *node) {
        const usec_t deadline = usec_add(now_monotonic_usec(), GATEWAY_USEC);
        _cleanup_(problem_list_done) struct problem_list l = {};

        do {
                problem_list_done(&l);
                if (client_node_problems(node, &l) < 0) {
                        log_warning("Cannot check the gateway: %s", drmq_client_error(node));
                        return;
                }
        } while (problem_list_count(&l, PROBLEM_GATEWAY_DOWN) > 0 && setup_pause(deadline));

        for (size_t i = 0; i < l.n; i++)
                if (streq(l.all[i].type.code, problem_types[PROBLEM_GATEWAY_DOWN].code))
                        log_warning("The node is running, but %s. %s",
                                    l.all[i].text,
                                    l.all[i].type.action);
}
