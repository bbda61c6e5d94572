/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/permit.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/joining.h"
#include "drmqd/core/front/permit-rules.h"
#include "drmqd/core/front/request-table.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"

/* Never returns NULL. */
static const struct request_type *permit_row(uint16_t type) {
        static const struct request_type other = {
                .name = "other",
                .what = "administer the cluster",
                .role = ROLE_ADMIN,
        };
        const struct request_type *row = request_type_find(type);

        return row && row->what ? row : &other;
}

/* Messages */

static void describe_denial(const struct check *k, bool names_topic, char *dest, size_t n) {
        const char *verb = k->right == RIGHT_WRITE && k->resource == RESOURCE_TRANSACTION
                                   ? "use"
                                   : right_verb(k->right);

        if (!k->name)
                (void) snprintf(dest, n, "%s", k->what);
        else if (!names_topic)
                (void) snprintf(dest, n, "%s partition %" PRIu64, verb, k->partition_id);
        else
                (void) snprintf(dest,
                                n,
                                "%s %s \"%.249s\"",
                                verb,
                                access_resource_name(k->resource),
                                k->name);
}

/* Only a gateway is told this, and it has no certificate of its callers. */
static bool login_may_help(const struct conn *c) {
        return c->takes_hints && c->principal.kind == PRINCIPAL_ANONYMOUS &&
               !conn_transport_error(c);
}

static bool is_denied_for_unknown_groups(const struct check *k, char note[static GROUPS_NOTE_MAX]) {
        struct grants known = k->grants;

        known.client.has_unknown_groups = false;
        return grants_groups_note(&k->grants, note)[0] &&
               (!k->name || grants_rights(&known, k->resource, k->name) !=
                                    grants_rights(&k->grants, k->resource, k->name));
}

static void report_denial(const struct check *k, const char *operation, char *text) {
        const struct principal *p = &k->conn->principal;
        /* A partition id must not reveal the name of a topic. */
        const bool is_named = k->partition_id == 0 || !k->name ||
                              grants_rights(&k->grants, k->resource, k->name) & RIGHT_DESCRIBE;
        char what[280], note[CERTIFICATE_NOTE_MAX], groups_note[GROUPS_NOTE_MAX];

        describe_denial(k, /* names_topic= */ true, what, sizeof(what));
        /* This denial is the normal response to a gateway's health check: see note_leaders(). */
        if (p->kind != PRINCIPAL_ANONYMOUS || !streq(operation, permit_row(FRAME_SHARDS)->name))
                audit_denial(k->conn, operation, what);
        describe_denial(k, is_named, what, sizeof(what));

        if (conn_is_stranger(k->conn) && !conn_certificate_note(k->conn, note)[0])
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "User anonymous may not %.200s. " OPEN_ADVICE "%s",
                        what,
                        login_may_help(k->conn)
                                ? ""
                                : ". Log in with DRMQ_USER and DRMQ_PASSWORD_FILE. An administrator creates a login with: drmqctl users add NAME");
        else if (login_may_help(k->conn))
                (void) snprintf(text, PERMIT_TEXT_MAX, "User anonymous may not %s", what);
        else if (is_denied_for_unknown_groups(k, groups_note))
                (void) snprintf(text,
                                PERMIT_TEXT_MAX,
                                "User %.128s may not %.160s. %s",
                                p->name,
                                what,
                                groups_note);
        else if (is_named && k->name && k->resource == RESOURCE_TOPIC &&
                 dead_letters_are_orphaned(k->grants.metadata, k->name))
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "User %.64s may not %.160s. It is left from a deleted topic, so it needs a rule of its own: drmqctl acl allow USER RIGHTS --topic NAME. Or an administrator can remove it with drmqctl dlq purge, which destroys the letters",
                        p->name,
                        what);
        else if (k->grants.acls && !k->grants.limit && k->grants.client.user &&
                 (p->kind == PRINCIPAL_USER || k->conn->stream->certificate_subject))
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "User %.128s may not %s. See the rules and deny ACLs in drmqctl acl list%s",
                        k->grants.client.user,
                        what,
                        k->grants.acls->n_host_denies > 0 && streq(k->conn->forwarded, "unknown")
                                ? ". The caller's address is unknown"
                                : "");
        else if (p->kind == PRINCIPAL_ANONYMOUS && conn_transport_error(k->conn))
                (void) snprintf(text,
                                PERMIT_TEXT_MAX,
                                "User anonymous may not %s. %s",
                                what,
                                conn_transport_error(k->conn));
        else if (conn_certificate_note(k->conn, note)[0])
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "User anonymous may not %.200s. %s. An administrator adds one with: drmqctl users add NAME --no-password",
                        what,
                        note);
        else if (p->kind == PRINCIPAL_ANONYMOUS || p->kind == PRINCIPAL_NOBODY)
                (void) snprintf(text,
                                PERMIT_TEXT_MAX,
                                "User anonymous may not %s. Log in with DRMQ_USER and "
                                "DRMQ_PASSWORD_FILE%s. An administrator "
                                "creates a login with: drmqctl users add NAME",
                                what,
                                k->conn->broker->auth->lacks_unix_socket
                                        ? ""
                                        : ", or use the node's Unix socket");
        else if (!k->grants.is_admitted && auth_review(k->conn->broker) == REVIEW_USERS)
                (void) snprintf(text, PERMIT_TEXT_MAX, LOGINS_SUSPENDED);
        else if (!k->grants.is_admitted)
                (void) snprintf(text, PERMIT_TEXT_MAX, "The login of user %s has expired", p->name);
        else if (k->grants.is_joining)
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "A join token may not %s. It can only add a machine, or replace one that is down",
                        what);
        else if (k->grants.limit)
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "This token may not %.200s. It is limited to %s topic \"%.200s\", and to the rights of its user",
                        what,
                        k->grants.limit->right == RIGHT_READ ? "reading" : "writing to",
                        k->grants.limit->topic);
        else if (k->name && is_named && p->kind == PRINCIPAL_USER)
                (void) snprintf(
                        text,
                        PERMIT_TEXT_MAX,
                        "User %s may not %s. An administrator grants rights with drmqctl acl %s",
                        p->name,
                        what,
                        k->grants.user ? "allow" : "add");
        else
                (void) snprintf(text, PERMIT_TEXT_MAX, "User %s may not %s", p->name, what);
}

void permit_deny(struct conn *c,
                 const char *operation,
                 unsigned right,
                 enum access_resource resource,
                 const char *name,
                 char text[static PERMIT_TEXT_MAX]) {
        const struct check k = {
                .conn = c,
                .grants = conn_grants(c),
                .right = right,
                .resource = resource,
                .name = name,
        };

        report_denial(&k, operation, text);
}

/* Decisions */

/* The connection that changes its own password stays open, so that it gets the response. */
static void keep_login(struct conn *c, const struct request_type *row, const void *message) {
        const Drmq__Proto__AccessChangeRequest *q = message;
        const struct access_user *u;
        struct access_user next;

        if (!q || row->number != FRAME_ACCESS_CHANGE || !users_is_password_change(q) ||
            !(u = conn_grants(c).user) || !streq(q->user, u->name))
                return;
        next = *u;
        if (users_set_password(&next, q) && next.verifier_bytes > 0)
                principal_expect_password(&c->principal, &next);
}

/* Sets k->error. */
static void decide(struct check *k, const struct request_type *row, const void *message) {
        k->what = row->what;
        if (k->grants.role == ROLE_ADMIN)
                return;
        /* Every client needs metadata, whose check finds that a join token has no rights on topics. */
        if (k->grants.is_joining && row != permit_row(FRAME_METADATA)) {
                k->error =
                        joining_may(k, row, message) ? DRMQ_ERROR_NONE : DRMQ_ERROR_NOT_PERMITTED;
                return;
        }
        if ((row->role != ROLE_USER &&
             (k->conn->principal.key_expires_ms != 0 ||
              !grants_cluster_right(&k->grants, row->role, row->cluster_right))) ||
            (k->grants.limit && !row->serves_limited))
                k->error = DRMQ_ERROR_NOT_PERMITTED;
        else if (row->partition_right != 0)
                check_partitions(k, row->number, row->partition_right, message);
        else if (row->check)
                row->check(k, message);
        /* The row was checked only so that the error can name the resource. */
        if (!k->grants.is_admitted)
                k->error = DRMQ_ERROR_NOT_PERMITTED;
}

static void audit(struct conn *c, const struct request_type *row, const void *message) {
        char what[PERMIT_TEXT_MAX];

        if (!row->is_change)
                return;
        what[0] = '\0';
        if (row->describe)
                row->describe(c->broker, message, what, sizeof(what));
        else
                (void) snprintf(what, sizeof(what), "%s", row->what);
        if (what[0])
                audit_change(c, row->name, what);
}

static void explain(const struct check *k, const struct request_type *row, char *text) {
        if (k->error == DRMQ_ERROR_NOT_PERMITTED)
                report_denial(k, row->name, text);
        else
                (void) snprintf(text, PERMIT_TEXT_MAX, "%s", drmq_error_text(k->error));
}

bool permit_must_wait(struct conn *c) {
        return auth_may_be_stale(c->broker) && c->principal.kind != PRINCIPAL_OWNER &&
               c->principal.kind != PRINCIPAL_METRICS &&
               (auth_is_in_use(c->broker) || auth_may_have_missed_start(c->broker));
}

/* These name no topic or group, and an operator needs them most when a node cannot reach the others. */
static bool is_about_layout(const struct request *r) {
        return r->type == FRAME_STATUS || r->type == FRAME_NODES || r->type == FRAME_SHARDS ||
               r->type == FRAME_WATCH || (r->type == FRAME_METADATA && r->frame.header.size == 0);
}

/* Whether @r must wait until this node's replica of shard 0 is up to date. A client that would be
 * denied for being remote (conn_is_stranger()) waits even with a request about the layout, because
 * auth.anonymous may have been set without this node's knowledge. */
static bool must_wait(const struct request *r) {
        return permit_must_wait(r->conn) &&
               (auth_is_in_use(r->broker) || !is_about_layout(r) || conn_is_stranger(r->conn));
}

bool permit_await_current(struct request *r, void (*resume)(struct request *r)) {
        if (!broker_metadata(r->broker)->raft) {
                request_fail(r,
                             DRMQ_ERROR_DAMAGED,
                             "This node cannot check permissions because its log of shard 0 is "
                             "corrupt. Connect to its Unix socket as root or as the daemon's user");
                return true;
        }
        if (r->awaited & AWAITED_IN_VAIN) {
                request_fail_of(r,
                                SHARD_METADATA,
                                DRMQ_ERROR_NOT_LEADER,
                                "Shard 0 has no reachable leader");
                return true;
        }
        request_hold_conn(r);
        if (request_await_metadata(r, resume))
                return true;
        r->broker->auth->is_current = true;
        return false;
}

static bool needs_message(const struct check *k, const struct request_type *row) {
        return row->describe || (k->grants.role != ROLE_ADMIN && row->checks_message);
}

/* /health tells this to anyone. A gateway that has no login needs it for its own health check. */
static void note_leaders(const struct broker *b, Drmq__Proto__Error *error) {
        const struct shard *s = broker_leaderless_shard(b);

        error->leaders = !s                            ? DRMQ__PROTO__LEADERS__LEADERS_KNOWN
                         : s->number == SHARD_METADATA ? DRMQ__PROTO__LEADERS__LEADERS_LACK_METADATA
                                                       : DRMQ__PROTO__LEADERS__LEADERS_LACK_DATA;
}

static void deny(struct request *r, const char *text) {
        Drmq__Proto__Error error;

        error_init(&error, r->broker, DRMQ_ERROR_NOT_PERMITTED, text);
        error.needs_login = login_may_help(r->conn);
        if (r->type == FRAME_SHARDS)
                note_leaders(r->broker, &error);
        request_fail_with(r, &error);
}

/* Appends the user's name to the transactional id in the request's frame, so that handlers and other nodes see only
 * that id. Returns false if the request has ended. */
static bool make_id_private(struct request *r, void *message, char **id) {
        char private_id[sizeof(GENERATED_ID_PREFIX) + GENERATED_ID_DIGITS + 1 + USER_NAME_MAX];
        _cleanup_(buf_unrefp) struct buf *header = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        char *const original = *id;

        (void) snprintf(private_id, sizeof(private_id), "%s:%s", original, r->conn->principal.name);
        *id = private_id;
        if (message_pack(message, &w) >= 0)
                header = buf_new(w.size);
        *id = original;
        if (!header) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        memcpy(header->data, w.data, w.size);
        slice_done(&r->frame.header);
        r->frame.header = slice_of(header, header->data, w.size);
        return true;
}

bool request_permit(struct request *r, void (*resume)(struct request *r)) {
        const struct request_type *row = permit_row(r->type);
        _cleanup_(message_freep) void *message = NULL;
        struct check k = { .conn = r->conn, .table = r->frame.table };
        char text[PERMIT_TEXT_MAX];

        if (r->type == FRAME_LOGIN || r->type == FRAME_ISSUER)
                return true;
        if (!r->broker->trial && must_wait(r) && permit_await_current(r, resume)) /* I3 */
                return false;

        k.grants = conn_grants(r->conn);
        if (!k.grants.is_admitted && r->conn->principal.kind == PRINCIPAL_USER &&
            !r->broker->trial) {
                /* The token has expired, or the connection is about to be closed anyway. */
                conn_close(r->conn, CONN_END_ACCESS);
                request_drop(r);
                return false;
        }
        if (needs_message(&k, row) && !request_unpack(r, request_descriptor(r->type), &message))
                return false;

        decide(&k, row, message);
        if (k.error == DRMQ_ERROR_NONE) {
                request_release_conn(r);
                if (r->broker->trial)
                        return true;
                keep_login(r->conn, row, message);
                audit(r->conn, row, message);
                return !k.private_id || make_id_private(r, message, k.private_id);
        }

        /* I2. A client that is not known at all cannot cause traffic between the nodes. */
        if (k.grants.is_admitted || r->conn->stream->certificate_name) {
                request_hold_conn(r);
                if (request_await_news(r, resume))
                        return false;
        }
        if (k.error == DRMQ_ERROR_UNKNOWN_PARTITION && r->awaited & AWAITED_IN_VAIN)
                k.error = DRMQ_ERROR_NOT_LEADER;
        explain(&k, row, text);
        if (k.error == DRMQ_ERROR_NOT_PERMITTED)
                deny(r, text);
        else
                request_fail_of(r, k.shard, k.error, "%s", text);
        return false;
}

enum drmq_error permit_forwarding(struct conn *c,
                                  uint16_t type,
                                  const void *message,
                                  struct slice table,
                                  char text[static PERMIT_TEXT_MAX]) {
        const struct request_type *row = permit_row(type);
        struct check k = {
                .conn = c, .grants = conn_grants(c), .table = table, .is_forwarded = true
        };

        if (permit_must_wait(c))
                k.error = DRMQ_ERROR_NOT_LEADER;
        else
                decide(&k, row, message);
        if (k.error == DRMQ_ERROR_NONE) {
                keep_login(c, row, message);
                audit(c, row, message);
        } else
                explain(&k, row, text);
        return k.error;
}
