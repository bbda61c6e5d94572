/* SPDX-License-Identifier: Apache-2.0 */

/* "drmqctl cluster init" and "drmqctl cluster token". */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "auth/join-token.h"
#include "auth/password.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/replace-file.h"
#include "base/text/format.h"
#include "cli/connect.h"
#include "drmqctl/setup/setup.h"

/* Keeps a secret that the node already uses, or that an interrupted run has written. */
static int
obtain_secret(const struct machine *m, const char *name, const char *key, const char **ret) {
        const char *path = "none";
        int r = key ? machine_get(m, key, &path) : 0;

        if (r >= 0)
                r = streq(path, "none") ? setup_read(machine_file(m, name), true, ret)
                                        : setup_read(path, false, ret);
        if (r >= 0 && !*ret)
                *ret = setup_text("%s\n", setup_random());
        return r;
}

static int obtain_ca(const struct machine *m, bool has_others, struct machine_keys *k) {
        const char *old;
        char *own;

        if (setup_read(machine_file(m, "ca.pem"), true, &old) < 0)
                return -EIO;
        if (has_others && (!old || access(machine_file(m, "secret"), F_OK) < 0))
                return log_error_errno(-ENOENT,
                                       "%s has lost ca.pem or secret. Copy them from another node",
                                       m->files);
        if (m->certificates)
                return has_others && k->ca && !streq(old, k->ca)
                               ? log_error_errno(
                                         -EINVAL,
                                         "The other nodes use another ca.pem. To change the CA, see tls.md in the manual")
                               : 0;

        k->ca = old;
        if (setup_read(machine_file(m, "issuer.pem"), true, &k->issuer) < 0)
                return -EIO;
        if (old)
                return 0;
        if (!k->issuer)
                k->issuer = setup_keep(authority_new_issuer());
        own = certificate_first(k->issuer);
        if (!own)
                return log_error_errno(-EBADMSG, "%s/issuer.pem has no certificate", m->files);
        k->ca = setup_keep(own);
        return 0;
}

static int configure(struct machine *m) {
        struct machine_keys k = {};
        struct machine_data data;
        const char *join;

        if ((m->certificates && machine_read_certificates(m->certificates, &k) < 0) ||
            machine_inspect(m, &data) < 0 || machine_get(m, "cluster.join", &join) < 0)
                return -EINVAL;
        if (m->is_restored) {
                data = (struct machine_data){};
                join = "none";
        } else if (machine_has_peers(m))
                return log_error_errno(
                        -EEXIST,
                        "This node belongs to a cluster that has moved. Run \"drmqctl cluster address\" without --peers first, or \"drmqctl cluster join\" if its disk is new");
        if (data.has_others && access(m->drop_in, F_OK) < 0)
                return log_error_errno(
                        -EEXIST,
                        "This node already has peers. To secure its cluster, and to use \"cluster token\" and \"cluster client\" on it, see security.md in the manual");
        if (!streq(join, "none"))
                return log_error_errno(
                        -EEXIST,
                        "This node belongs to the cluster of %s (cluster.join). To add a machine, run \"drmqctl cluster token\"; to change this node's address, \"drmqctl cluster address\"",
                        join);

        if (setup_check(m, data.has_others) < 0 || obtain_ca(m, data.has_others, &k) < 0 ||
            machine_certify(m, &k) < 0 || obtain_secret(m, "secret", NULL, &k.secret) < 0 ||
            obtain_secret(m, "metrics-token", "auth.metrics_token_file", &k.metrics_token) < 0)
                return -EINVAL;
        if (data.is_used && access(m->drop_in, F_OK) < 0)
                log_warning(
                        "The node keeps its data, but its TCP clients will need TLS and a login");
        return machine_write(m, &k, NULL);
}

/* The password is saved first, so that an interruption cannot lose it. */
static int create_admin(const struct machine *m, drmq_client *c) {
        const char *path = machine_file(m, "admin.password");
        char password[PASSWORD_BYTES_MAX + 1];
        const struct drmq_user_info *user;
        int r;

        r = setup_find_user(c, "admin", &user);
        if (r < 0 || user)
                return r;
        if (access(path, F_OK) < 0)
                r = replace_file(path, setup_text("%s\n", setup_random()), 0600, OWNER_UNCHANGED);
        if (r >= 0)
                r = password_read(path, password);
        if (r < 0)
                return log_error_errno(r, "Cannot save a password in %s: %m", path);
        r = drmq_user_add(c, "admin", password, DRMQ_ROLE_ADMIN);
        return r < 0 ? connect_error(c, r, "Cannot create the user admin") : 0;
}

int setup_init(struct machine *m, struct view *v, usec_t lifetime_usec) {
        int r = configure(m);

        if (r >= 0 && !m->is_dry_run)
                r = machine_start(m);
        if (r >= 0)
                r = machine_require_data(m);
        if (r < 0 || m->is_dry_run)
                return r;
        r = machine_connect(m, v);
        if (r >= 0)
                r = create_admin(m, v->client);
        if (r < 0)
                return r;
        /* This also closes a restored backup, and a node that is added by hand. */
        r = drmq_config_set(v->client, "auth.anonymous", "none");
        if (r < 0)
                return connect_error(v->client, r, "Cannot require logins");
        r = setup_check_name(m, v, /* is_listening= */ true);
        if (r < 0)
                return r;
        setup_await_gateway(v->client);

        log_info("The cluster serves clients at tls://%s, and the dashboard at https://%s",
                 setup_address(m->advertise.host, m->tls_port),
                 setup_address(m->advertise.host, m->https_port));
        log_info(
                "Clients must trust %s/ca.pem. Do not add it to the trusted CAs of a browser or a system",
                m->files);
        if (access(machine_file(m, "admin.password"), F_OK) >= 0)
                log_info("Log in as admin, whose first password is in %s/admin.password", m->files);
        return setup_token(m, v, lifetime_usec);
}

static int print_token(const struct machine *m,
                       const struct view *v,
                       const char *address,
                       const char *token,
                       const char *id) {
        static const struct output_column columns[] = {
                { NULL, "address", OUTPUT_TEXT },
                { NULL, "token", OUTPUT_TEXT },
                { NULL, "id", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (v->form != OUTPUT_JSON) {
                (void) printf("%sdrmqctl cluster join %s %s%s%s\n",
                              m->dir ? "" : "sudo ",
                              address,
                              token,
                              m->dir ? " --dir DIR" : "",
                              access(machine_file(m, "issuer.pem"), F_OK) < 0
                                      ? " --certificates DIR"
                                      : "");
                return 0;
        }
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, address);
        output_text(o, token);
        output_text(o, id);
        return view_show(v, o);
}

int setup_token(const struct machine *m, struct view *v, usec_t lifetime_usec) {
        _cleanup_(mem_freep) char *fingerprint = NULL;
        const char *ca, *address, *bearer = "";
        const struct drmq_user_info *user;
        char lifetime[FORMAT_MAX];
        uint64_t id = 0;
        int r;

        if (m->ca_file && setup_check_adopted(m, v) < 0)
                return -EINVAL;
        if (setup_read(machine_file(m, "ca.pem"), false, &ca) < 0 ||
            machine_get(m, "tls.advertise", &address) < 0)
                return -EIO;
        fingerprint = certificate_fingerprint(ca);
        if (!fingerprint)
                return log_error_errno(
                        -EBADMSG, "%s has no certificate", machine_file(m, "ca.pem"));

        r = setup_find_user(v->client, JOIN_USER, &user);
        if (r < 0)
                return r;
        if (!user)
                r = drmq_user_add(v->client, JOIN_USER, NULL, DRMQ_ROLE_ADMIN);
        if (r >= 0)
                r = drmq_token_create(
                        v->client, JOIN_USER, "join token", lifetime_usec, &bearer, &id);
        if (r < 0)
                return connect_error(v->client, r, "Cannot create a join token");

        log_info(
                "The join token lets any machine become a node, with all keys, for %s. Revoke it with: drmqctl tokens revoke %016" PRIx64,
                format_duration(lifetime, lifetime_usec),
                id);
        log_info("Run this on each further machine:");
        return print_token(m,
                           v,
                           address,
                           setup_text("%s.%s", bearer, fingerprint),
                           setup_text("%016" PRIx64, id));
}
