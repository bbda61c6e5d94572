/* SPDX-License-Identifier: Apache-2.0 */

/* "drmqctl cluster join". All checks come before the first change. */

#include "api/join.h"

#include <inttypes.h>
#include <unistd.h>

#include "api/health/problems.h"
#include "auth/join-token.h"
#include "auth/password.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "drmqctl/setup/restore.h"
#include "drmqctl/setup/setup.h"

/* The cluster's record of the joining machine. */
struct place {
        uint64_t id;
        const char *others; /* for cluster.join */
        bool is_member;     /* the data directory belongs to this cluster */
        bool is_registered;
};

static int read_token(const char *argument, struct join_token *ret) {
        char text[PASSWORD_BYTES_MAX + 1], *word;

        if (!strstr(argument, "drmq_") || access(argument, F_OK) >= 0) {
                const int r = password_read(streq(argument, "-") ? "/dev/stdin" : argument, text);

                if (r < 0)
                        return log_error_errno(
                                -EINVAL,
                                "TOKEN is neither a join token nor a file with one: %s",
                                password_error(r));
                /* The file may hold the whole command that "cluster token" prints. */
                word = strstr(text, " drmq_");
                word = word ? word + 1 : text + strspn(text, " \t");
                word[strcspn(word, " \t")] = '\0';
                argument = word;
        }
        if (join_token_parse(argument, strlen(argument), ret) < 0)
                return log_error_errno(
                        -EINVAL,
                        "The join token is incomplete or malformed. Get one on a node with: drmqctl cluster token");
        return 0;
}

static int fetch_keys(struct machine *m,
                      struct view *v,
                      const char *address,
                      const char *argument,
                      struct machine_keys *k) {
        _cleanup_(address_done) struct address node = {};
        const char *ip;
        struct cluster_secrets secrets = {};
        struct join_token token;
        int r;

        if (strstr(address, "drmq_") ||
            parse_address(address +
                                  (strstr(address, TLS_SCHEME) == address ? strlen(TLS_SCHEME) : 0),
                          TLS_DEFAULT_PORT,
                          &node) < 0 ||
            !node.host)
                return log_error_errno(-EINVAL,
                                       "The first argument must be a node's HOST or HOST:PORT");
        r = read_token(argument, &token);
        if (r >= 0 && m->certificates)
                r = machine_read_certificates(m->certificates, k);
        if (r >= 0)
                r = setup_discover(&node, token.fingerprint, m->timeout_usec, &k->ca, &ip);
        if (r >= 0)
                r = setup_connect_tls(v, setup_address(node.host, node.port), k->ca);
        if (r < 0)
                return r;

        r = drmq_client_set_token(v->client, token.bearer);
        if (r >= 0)
                r = client_cluster_secrets(v->client, &secrets);
        if (r < 0)
                return connect_error(v->client, r, "Cannot join");
        k->secret = setup_text("%s", secrets.secret);
        k->metrics_token = secrets.metrics_token[0] ? setup_text("%s", secrets.metrics_token)
                                                    : setup_text("%s\n", setup_random());
        k->issuer = secrets.issuer[0] && !m->certificates ? setup_text("%s", secrets.issuer) : NULL;
        if (m->advertise.host)
                return 0;
        return access(m->drop_in, F_OK) >= 0 ? setup_load_address(m)
                                             : setup_choose_name(m, v->client, ip, k->certificate);
}

static int find_place(const struct machine *m,
                      drmq_client *c,
                      const struct machine_data *data,
                      uint64_t replaced_id,
                      struct place *p) {
        const char *address = setup_address(m->advertise.host, m->advertise.port);
        const struct drmq_cluster_node *own = NULL;
        const struct drmq_cluster_info *info;
        const int r = drmq_nodes(c, &info);
        bool is_current = false;

        *p = (struct place){ .others = "" };
        if (r < 0)
                return connect_error(c, r, "Cannot list the nodes");
        p->is_member = memcmp(data->cluster_id, info->cluster_id, sizeof(data->cluster_id)) == 0;

        for (size_t i = 0, n_others = 0; i < info->n_nodes; i++) {
                const struct drmq_cluster_node *n = info->nodes + i;
                const char *plain =
                        n->address + (strstr(n->address, TLS_SCHEME) ? strlen(TLS_SCHEME) : 0);

                p->id = MAX(p->id, n->node_id + 1);
                if (streq(n->state, "removed"))
                        continue;
                is_current = is_current || n->incarnation == data->incarnation;
                if (replaced_id > 0 ? n->node_id == replaced_id : streq(plain, address)) {
                        own = n;
                        p->is_registered =
                                streq(plain, address) && (n->incarnation == 0 || p->is_member);
                } else if (n_others++ < VIEW_REPLICAS_MAX)
                        p->others = setup_text("%s%s%s", p->others, p->others[0] ? "," : "", plain);
        }

        if (p->is_member && data->is_used && !p->is_registered && !is_current)
                return log_error_errno(
                        -EEXIST,
                        "%s belongs to a node that was removed or replaced, so the cluster no longer uses it. Stop the node, move that directory away and repeat this command",
                        m->data_dir);
        if (p->is_member && data->is_used && !p->is_registered)
                return log_error_errno(
                        -EEXIST,
                        "%s belongs to this cluster, but not at %s. To keep the data and change the node's address, run: drmqctl cluster address %s",
                        m->data_dir,
                        address,
                        address);
        if (data->is_used && !p->is_member)
                return log_error_errno(
                        -EEXIST,
                        "%s has stored data of another cluster. To keep the data, %s. To give it up, stop the node, move that directory away and repeat this command",
                        m->data_dir,
                        data->has_others
                                ? "leave this machine in that cluster, or copy its topics with drmq-mirror"
                                : "run \"drmqctl cluster init\" here and join the other machines to it");
        if (!own)
                return replaced_id > 0 ? log_error_errno(-ENOENT,
                                                         "There is no node %" PRIu64 " to replace",
                                                         replaced_id)
                                       : 0;
        p->id = own->node_id;
        if (!p->is_registered && own->is_up)
                return log_error_errno(
                        -EEXIST,
                        "Node %" PRIu64
                        " is still running. To add a node, use another --advertise, without --replace",
                        p->id);
        if (!p->is_registered && replaced_id == 0)
                return log_error_errno(
                        -EEXIST,
                        "Node %" PRIu64
                        " has this address, but its data is not here. If its disk is permanently lost, add --replace %" PRIu64,
                        p->id,
                        p->id);
        return 0;
}

/* Machines that join at the same time may choose the same ID. The loser takes the next. */
static int
register_node(const struct machine *m, drmq_client *c, bool is_replacement, struct place *p) {
        const char *address = setup_address(m->advertise.host, m->advertise.port);
        int r = (is_replacement ? drmq_node_replace : drmq_node_add)(c, p->id, address);

        for (unsigned i = 0; !is_replacement && r == -EINVAL && i < 64; i++)
                r = drmq_node_add(c, ++p->id, address);
        return r < 0 ? connect_error(c, r, "Cannot register this node") : 0;
}

static int await_replicas(const struct machine *m, drmq_client *c, uint64_t id) {
        const usec_t deadline = usec_add(now_monotonic_usec(), m->timeout_usec);
        bool has_joined = false;
        char text[512] = "";

        do {
                _cleanup_(problem_list_done) struct problem_list l = {};
                const struct drmq_user_info *users;
                size_t n;

                /* The users arrive with the cluster's metadata. */
                has_joined = has_joined || (drmq_users_list(c, NULL, &users, &n) >= 0 && n > 0);
                if (has_joined && client_cluster_problems(c, &l) >= 0 &&
                    !(l.flags & PROBLEM_AFFECTS_REPLICATION)) {
                        log_info("Joined as node %" PRIu64 " at %s", id, m->advertise.host);
                        return 0;
                }
                (void) problem_list_format(&l, text, sizeof(text));
        } while (setup_pause(deadline));

        if (!has_joined)
                return log_error_errno(
                        -ETIMEDOUT,
                        "The node has not joined yet, and keeps trying. Check that the other nodes can reach %s, and see %s",
                        setup_address(m->advertise.host, m->advertise.port),
                        machine_log(m));
        log_warning("Joined as node %" PRIu64
                    ", but replication is not complete yet (%s); see: drmqctl status",
                    id,
                    text);
        return 0;
}

int setup_join(struct machine *m,
               struct view *v,
               const char *address,
               const char *token,
               uint64_t replaced_id) {
        struct machine_data data = {};
        struct machine_keys k = {};
        struct place p = {};
        int r;

        r = fetch_keys(m, v, address, token, &k);
        if (r >= 0)
                r = machine_inspect(m, &data);
        if (r >= 0)
                r = find_place(m, v->client, &data, replaced_id, &p);
        if (r >= 0)
                r = setup_check(m, p.is_member);
        if (r >= 0)
                r = setup_check_reach(m, v->client, address, /* is_listening= */ false);
        if (r >= 0)
                r = machine_certify(m, &k);
        /* A new list would only cause a restart. */
        if (r >= 0 && p.is_member)
                r = machine_get_join(m, &p.others);
        if (r >= 0 && data.exists && !p.is_member) {
                log_info("%s has never stored anything, so it will be emptied", m->data_dir);
                r = m->is_dry_run ? 0 : machine_discard_data(m);
        }
        if (r >= 0 && !p.is_member && !m->is_dry_run) {
                (void) unlink(machine_file(m, "live/addresses"));
                r = machine_write_peers(m, NULL);
        }
        if (r >= 0 && !m->is_dry_run)
                r = machine_forget_rotations(m);
        if (r >= 0)
                r = machine_write(m, &k, p.others);
        if (r >= 0 && !p.is_member && !m->dir)
                r = setup_follow_timers(m, v->client);
        if (r < 0 || m->is_dry_run)
                return r;

        if (!p.is_registered)
                r = register_node(m, v->client, replaced_id > 0, &p);
        if (r >= 0)
                r = machine_start(m);
        if (r >= 0)
                r = machine_connect(m, v);
        if (r >= 0)
                r = await_replicas(m, v->client, p.id);
        if (r >= 0)
                r = setup_check_name(m, v, /* is_listening= */ true);
        if (r >= 0)
                setup_await_gateway(v->client);
        return r;
}
