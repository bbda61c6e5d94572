/* SPDX-License-Identifier: Apache-2.0 */

/*
 * "drmqctl cluster rotate". It takes the nodes through the phases of drmqd/rotation.h, and keeps no state itself.
 *
 *  I1  A new key goes only to the addresses of current members, over TLS.
 *  I2  The local node gets the new key first and drops the old one last, so an interrupted command can be repeated.
 */

#include <inttypes.h>
#include <poll.h>

#include "api/join.h"
#include "auth/authority.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "drmqctl/setup/setup.h"
#include "state/cluster/marks.h"

/* Programs look for changes of their TLS files once a second. */
#define RELOAD_MS 1200

struct member {
        uint64_t id;
        const char *address;
        bool is_up;
        bool has_failed; /* in the rotation of the present kind; it runs no further phase */
        struct rotation_state state;
};

struct invocation {
        struct view *view;
        const struct rotate_options *options;
        enum key_kind kind;
        const char *name;       /* of the kind */
        struct member *members; /* the local node is first */
        size_t n;
        bool has_finished; /* the rotation of an earlier kind */
};

static int list_members(struct invocation *x) {
        const struct drmq_cluster_info *info;
        const int r = drmq_nodes(x->view->client, &info);

        if (r < 0)
                return connect_error(x->view->client, r, "Cannot list the nodes");
        x->members = (struct member *) setup_keep((char *) new0(struct member, info->n_nodes + 1));
        x->members[x->n++] = (struct member){ .id = info->node_id, .is_up = true };
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes;
             n++) {
                if (streq(n->state, "leaving") && x->options->has_kind)
                        return log_error_errno(
                                -EBUSY,
                                "A node is still leaving, and must not get the new keys. Repeat this command when it has left");
                /* The list also has nodes that are connected without being members. */
                if (!streq(n->state, "active") && !streq(n->state, "draining"))
                        continue;
                x->members[n->node_id == info->node_id ? 0 : x->n++] = (struct member){
                        .id = n->node_id,
                        .address = setup_text("%s", n->address),
                        .is_up = n->is_up,
                };
        }
        return 0;
}

/* Each call has its own connection, because a phase may end the login that the previous one used. */
static void call(struct invocation *x,
                 struct member *m,
                 enum rotation_phase phase,
                 const char *id,
                 const char *key) {
        _cleanup_(drmq_client_freep) drmq_client *other = NULL;
        const struct rotation_call request = { m->id, x->kind, phase, id, key };
        struct rotation_state s = {};
        const char *error = NULL;
        int r = 0;

        if (m->has_failed)
                return;
        if (m != x->members && m->is_up)
                r = connect_other(m->address, &other);
        if (other)
                drmq_client_set_timeout(other, x->view->timeout_usec);
        if (!m->is_up || r < 0)
                error = m->is_up ? strerrordesc_np(-r) : "It is down";
        else if (other && key[0] &&
                 strncmp(m->address, TLS_SCHEME, strlen(TLS_SCHEME)) != 0) /* I1 */
                error = setup_text("It has no TLS address, so copy %s" INCOMING_SUFFIX
                                   " to %s" INCOMING_SUFFIX " there, with the same owner and mode",
                                   x->members[0].state.path,
                                   m->state.path);
        else if (client_rotate(other ?: x->view->client, request, &s) < 0)
                error = drmq_client_error(other ?: x->view->client);
        if (error) {
                log_error("Node %" PRIu64 ", %s: %s", m->id, x->name, error);
                m->has_failed = true;
                return;
        }
        m->state = s;
        m->state.path = setup_text("%s", s.path);
        m->state.current = setup_text("%s", s.current);
        m->state.incoming = setup_text("%s", s.incoming);
        m->state.key = setup_text("%s", s.key);
}

static void survey(struct invocation *x, enum key_kind kind) {
        x->kind = kind;
        x->name = key_kind_name(kind);
        for (struct member *m = x->members; m < x->members + x->n; m++) {
                m->has_failed = false;
                m->state = (struct rotation_state){ "", "", "", "" };
                call(x, m, ROTATION_REPORT, "", "");
        }
}

/* The key that the node has, or will have after its rotation. */
static const char *target_of(const struct member *m) {
        return m->state.incoming[0] ? m->state.incoming : m->state.current;
}

/* Backups then know the old key's id, so a cluster that is restored with that key can report it. */
static void note_retired(const struct invocation *x) {
        const char *id = x->members->state.current;
        const int r = id[0] && !streq(id, target_of(x->members))
                              ? drmq_config_set(x->view->client,
                                                setup_text(RETIRED_KEY_PREFIX "%s", id),
                                                x->name)
                              : 0;

        if (r < 0)
                log_warning(
                        "Cannot record that the old key (%s) is retired, so a restore will not warn of it: %s",
                        x->name,
                        drmq_client_error(x->view->client));
}

/* Runs a phase on the members from @first to before @end. With --force, the nodes that have not reported are left
 * out. Any other failure stops the command. */
static int run_phase(struct invocation *x, enum rotation_phase phase, size_t first, size_t end) {
        const char *id = target_of(x->members), *key = x->members->state.key;
        bool has_failed = false;

        if (phase == ROTATION_ADD)
                note_retired(x);
        for (struct member *m = x->members + first; m < x->members + end; m++) {
                /* A CA file that starts with the new CA may still have the old one. Only a node
                 * with an incoming CA removes that. */
                const char *held = x->kind == KEY_CA ? m->state.incoming : target_of(m);
                const char *sent = phase == ROTATION_ADD && !streq(held, id) ? key : "";

                /* A node that signs no certificates does not get the CA's key. */
                if (x->kind == KEY_CA && !m->state.has_issuer && strstr(sent, "PRIVATE KEY"))
                        sent = setup_keep(certificate_first(sent));
                call(x, m, phase, id, sent);
                has_failed |= m->has_failed && (!x->options->is_forced || m->state.current[0]);
        }
        if (!has_failed)
                return 0;
        return log_error_errno(
                -EIO,
                "The rotation (%s) is not complete, and the old key is still valid. Correct the errors and repeat this command. With --finish --force, it leaves out nodes that do not respond",
                x->name);
}

static int create_key(struct invocation *x, const char *certificates) {
        const char *key = NULL;

        for (const struct member *m = x->members; m < x->members + x->n; m++)
                if (m->state.is_unfinished)
                        return log_error_errno(
                                -EBUSY,
                                "Node %" PRIu64
                                " has an unfinished rotation (%s). Repeat the command on its machine, or use --finish",
                                m->id,
                                x->name);
        if (x->kind != KEY_CA)
                key = setup_text("%s\n", setup_random());
        else if (!certificates)
                key = setup_keep(authority_new_issuer());
        else if (setup_read(setup_text("%s/ca.pem", certificates), false, &key) < 0)
                return -EIO;
        else if (strstr(key, "PRIVATE KEY"))
                return log_error_errno(
                        -EINVAL, "Remove the private key from %s/ca.pem", certificates);
        call(x, x->members, ROTATION_ADD, "", key);
        return x->members->has_failed ? -EIO : 0;
}

/* A join token fetches the keys that are current then, so one from before the rotation must not outlive it. */
static int revoke_join_tokens(drmq_client *c) {
        for (;;) {
                const struct drmq_token_info *tokens;
                size_t n, i = 0;
                int r = drmq_tokens_list(c, NULL, &tokens, &n);

                while (r >= 0 && i < n && !streq(tokens[i].user, JOIN_USER))
                        i++;
                if (r >= 0 && i == n)
                        return 0;
                if (r >= 0)
                        r = drmq_token_revoke(c, tokens[i].id);
                if (r < 0 && r != -ENOENT)
                        return connect_error(c, r, "Cannot revoke the join tokens");
        }
}

static int start(struct invocation *x, const char *certificates) {
        const struct rotation_state *own = &x->members->state;
        int r = own->is_unfinished ? 0 : create_key(x, certificates);

        r = r ?: revoke_join_tokens(x->view->client) ?: run_phase(x, ROTATION_ADD, 0, x->n);
        /* A new CA is used only at the end, because clients must get it first. */
        if (r >= 0 && x->kind != KEY_CA)
                r = run_phase(x, ROTATION_USE, 0, x->n);
        if (r >= 0)
                log_info(
                        "All nodes accept the old and the new key (%s). %s, run: drmqctl cluster rotate %s --finish",
                        x->name,
                        x->kind == KEY_SECRET
                                ? "Now"
                                : setup_text("When clients have the updated %s", own->path),
                        x->name);
        return r;
}

/* Returns 1 if the local node can finish a rotation, and 0 if there is none. */
static int check_started(const struct invocation *x) {
        const struct member *own = x->members, *other = NULL;
        bool is_started = false;

        for (const struct member *m = own; m < own + x->n; m++) {
                is_started |= m->state.is_unfinished;
                if (!m->has_failed && !streq(target_of(m), target_of(own)))
                        other = m;
        }
        if (other && !own->state.key[0])
                return log_error_errno(
                        -ENOKEY,
                        "Node %" PRIu64 " has another key (%s) than this node. %s",
                        other->id,
                        x->name,
                        is_started ? "Repeat the command on the machine where the rotation began"
                                   : "Start a new rotation, which gives all nodes the same one");
        /* The kinds start and finish in the same order, so this is how an interrupted start looks. */
        if (!is_started && x->has_finished)
                log_warning(
                        "This command has not replaced the key (%s), because no rotation of it is in progress. To start one, run: drmqctl cluster rotate %s",
                        x->name,
                        x->name);
        else if (!is_started)
                log_info("No rotation (%s) is in progress on the nodes that have responded",
                         x->name);
        return is_started;
}

static int finish(struct invocation *x) {
        int r = check_started(x);

        if (r <= 0)
                return r;
        r = run_phase(x, ROTATION_ADD, 0, x->n);
        (void) poll(NULL, 0, x->kind == KEY_CA ? RELOAD_MS : 0);
        r = r ?: run_phase(x, ROTATION_USE, 0, x->n) ?: revoke_join_tokens(x->view->client);
        (void) poll(NULL, 0, x->kind == KEY_METRICS_TOKEN ? 0 : RELOAD_MS);
        r = r ?: run_phase(x, ROTATION_DROP, 1, x->n) ?: run_phase(x, ROTATION_DROP, 0, 1); /* I2 */
        r = r ?: revoke_join_tokens(x->view->client);
        if (r < 0)
                return r;

        x->has_finished = true;
        for (const struct member *m = x->members; m < x->members + x->n; m++)
                if (m->has_failed)
                        log_warning(
                                "Node %" PRIu64
                                " still has the old key. On its machine, run \"drmqctl cluster join\" with a new token from \"drmqctl cluster token\", or copy %s there",
                                m->id,
                                x->members->state.path);
        if (x->kind == KEY_CA && !x->members->state.has_issuer)
                log_warning(
                        "The rotation has not replaced the nodes' TLS keys. If one has leaked, give that node a new key and certificate");
        log_info(
                "The rotation (%s) is finished. Save the keys again, because backups do not contain them",
                x->name);
        return 0;
}

static int show(struct invocation *x) {
        static const struct output_column columns[] = {
                { "KEY", "key", OUTPUT_TEXT },     { "NODE", "node", OUTPUT_NUMBER },
                { "STATE", "state", OUTPUT_TEXT }, { "IN USE", "in_use", OUTPUT_TEXT },
                { "NEW", "new", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        bool has_failed = false;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++) {
                survey(x, kind);
                for (const struct member *m = x->members; m < x->members + x->n; m++) {
                        const struct rotation_state *s = &m->state;

                        has_failed |= m->has_failed;
                        output_text(o, x->name);
                        output_number(o, m->id);
                        output_text(o,
                                    m->has_failed      ? "unknown"
                                    : s->is_unfinished ? "unfinished"
                                    : s->path[0]       ? "ok"
                                                       : "none");
                        output_text(o, s->current);
                        output_text(o, s->incoming);
                }
        }
        return view_show(x->view, o) ?: has_failed ? -EIO : 0;
}

static int rotate(struct invocation *x, enum key_kind kind, const char *certificates) {
        const struct rotation_state *own = &x->members->state;
        const char *why;

        survey(x, kind);
        if (x->members->has_failed)
                return -EIO;
        why = !own->path[0] ? "this node has no such file"
              : kind == KEY_CA && !own->has_issuer && !certificates && !own->is_unfinished &&
                              !x->options->is_finishing
                      ? "the cluster uses your own CA, so name the new one with --certificates"
                      : NULL;
        if (!why)
                return x->options->is_finishing ? finish(x) : start(x, certificates);
        if (x->options->kind != _KEY_KIND_MAX)
                return log_error_errno(-ENOENT, "Cannot rotate %s: %s", x->name, why);
        log_warning("Skipping %s: %s", x->name, why);
        return 0;
}

int setup_rotate(const struct machine *m, struct view *v, const struct rotate_options *o) {
        struct invocation x = { .view = v, .options = o };
        int r = list_members(&x), result = 0;

        if (r < 0 || !x.members)
                return r;

        connect_set_identity(v->client);
        if (!o->has_kind)
                result = show(&x);
        for (enum key_kind kind = 0; o->has_kind && kind < _KEY_KIND_MAX; kind++)
                if (o->kind == kind || o->kind == _KEY_KIND_MAX) {
                        r = rotate(&x, kind, m->certificates);
                        result = result ?: r;
                }
        if (x.has_finished && o->kind == _KEY_KIND_MAX)
                log_warning(
                        "Passwords and users' tokens are unchanged. The first machine has that of admin in admin.password. If a copy of its files has leaked, run: drmqctl users passwd admin");
        connect_set_identity(NULL);
        return result;
}
