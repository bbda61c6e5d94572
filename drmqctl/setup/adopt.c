/* SPDX-License-Identifier: Apache-2.0 */

/* Lets "cluster token" and "cluster client" work on a node that was configured by hand. Its settings may come from
 * a command line, so they are taken from the running node. Nothing is written. */

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "drmqctl/setup/setup.h"

#define GUIDE "See \"Use join tokens and client settings\" in security.md in the manual"

int setup_adopt(struct machine *m, struct view *v) {
        const struct drmq_cluster_info *info;
        int r = setup_get_path(v, "tls.ca_file", &m->ca_file)
                        ?: setup_get_path(v, "tls.issuer_file", &m->issuer_file);

        if (r < 0)
                return r;
        r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list the nodes");
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes; n++)
                if (n->node_id == info->node_id && strstr(n->address, TLS_SCHEME))
                        m->tls_address = setup_text("%s", n->address + strlen(TLS_SCHEME));
        if (!m->ca_file || !m->tls_address)
                return log_error_errno(
                        -ENOENT,
                        "The node needs a tls:// address in node.listen, and tls.ca_file. " GUIDE);
        return 0;
}

/* A joining machine takes the CA from the handshake. */
static int check_chain(const struct machine *m, struct view *v) {
        const char *path, *chain, *ca;

        if (setup_get_path(v, "tls.certificate_file", &path) < 0 || !path ||
            setup_read(path, false, &chain) < 0 || setup_read(m->ca_file, false, &ca) < 0)
                return -EIO;
        if (strstr(chain, setup_keep(certificate_first(ca) ?: mem_strdup(""))))
                return 0;
        return log_error_errno(-ENOENT,
                               "The node must send its CA to joining machines. Append %s to %s",
                               m->ca_file,
                               path);
}

int setup_check_adopted(const struct machine *m, struct view *v) {
        /* A joined node has these values, so it would reject the clients of a cluster with weaker ones. */
        static const char *const needed[][2] = { { "cluster.join_tokens", "yes" },
                                                 { "tls.required", "yes" },
                                                 { "auth.anonymous", "none" } };
        static const char *const not_passed_on[] = { "tls.node_ca_file", "tls.client_ca_file" };
        const char *missing = "", *value;

        for (size_t i = 0; i < ELEMENTSOF(needed); i++) {
                if (setup_get(v, needed[i][0], &value) < 0)
                        return -EIO;
                if (!streq(value, needed[i][1]))
                        missing = setup_text("%s%s%s=%s",
                                             missing,
                                             missing[0] ? ", " : "",
                                             needed[i][0],
                                             needed[i][1]);
        }
        if (missing[0])
                return log_error_errno(
                        -EINVAL, "Join tokens need these settings: %s. " GUIDE, missing);

        for (size_t i = 0; i < ELEMENTSOF(not_passed_on); i++) {
                if (setup_get(v, not_passed_on[i], &value) < 0)
                        return -EIO;
                if (!streq(value, "none"))
                        log_warning("A joining machine does not get %s. Set it there first",
                                    not_passed_on[i]);
        }
        return m->issuer_file ? check_chain(m, v) : 0;
}
