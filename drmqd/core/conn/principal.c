/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/scram.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/principal.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "auth/access-key.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "base/companions.h"
#include "base/queue-config.h"
#include "base/text/text.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/conn/orphaned-letters.h"
#include "drmqd/core/node/route.h"
#include "state/groups/dead-letter.h"

/* An outside user needs no record. Without one, its id is a hash of its name with this bit, which no record has. */
#define UNLISTED_ID (UINT64_C(1) << 63)

void principal_set(struct principal *p,
                   enum principal_kind kind,
                   const char *name,
                   const char *method) {
        *p = (struct principal){ .kind = kind,
                                 .has_logged_in = p->has_logged_in,
                                 .method = method };
        (void) snprintf(p->name, sizeof(p->name), "%s", name);
}

/* Changes with the password, and is never 0. */
static uint64_t password_stamp(const struct access_user *u) {
        struct scram_credential c;
        uint64_t stamp = 0;

        for (unsigned hash = 0; hash < _SCRAM_HASH_MAX; hash++)
                if (scram_credential_get(u->verifier, u->verifier_bytes, hash, &c))
                        stamp ^= le64_load(c.stored_key);
        return stamp | 1;
}

void principal_set_user(struct principal *p, const struct access_user *u, const char *method) {
        principal_set(p, PRINCIPAL_USER, u->name, method);
        p->user_id = u->id;
        p->n_revocations = u->n_revocations;
        if (strncmp(method, "SCRAM-", 6) == 0 || streq(method, "PLAIN"))
                p->password_stamp = password_stamp(u);
}

static uint64_t text_stamp(const char *text) {
        uint8_t hash[AUTH_PROOF_BYTES];

        key_sha256(text, strlen(text), hash);
        return le64_load(hash) | UNLISTED_ID;
}

int conn_set_groups(struct conn *c, const char *groups) {
        c->principal.has_grants = false;
        if (!streq(groups, c->groups ?: "")) {
                char *copy = groups[0] ? mem_strdup(groups) : NULL;

                if (groups[0] && !copy)
                        return -ENOMEM;
                mem_free(c->groups);
                c->groups = copy;
        }
        c->principal.groups_stamp = groups[0] ? text_stamp(groups) : 0;
        return 0;
}

static bool has_group(const char *list, const char *name, size_t n) {
        for (; list[0]; list = strchr(list, '\n') + 1)
                if (strncmp(list, name, n + 1) == 0)
                        return true;
        return false;
}

/* Whether an ACL with this permission names one of @groups that is not among @others. */
static bool names_other_group(const struct conn *c,
                              enum acl_permission permission,
                              const char *groups,
                              const char *others) {
        char principal[ACL_TEXT_MAX + 1] = ACL_GROUP_PREFIX "*";
        const struct acl_entry filter = { .principal = principal, .permission = permission };
        size_t n_steps = 0;

        /* Group:* names everyone who has a group. */
        if (groups[0] && !others[0] &&
            acls_next(&auth_state(c->broker)->acls, &filter, /* previous= */ NULL, &n_steps))
                return true;
        for (size_t n; groups[0]; groups += n + 1) {
                n = strcspn(groups, "\n");
                (void) snprintf(
                        principal, sizeof(principal), ACL_GROUP_PREFIX "%.*s", (int) n, groups);
                if (acls_next(&auth_state(c->broker)->acls,
                              &filter,
                              /* previous= */ NULL,
                              &n_steps) &&
                    !has_group(others, groups, n))
                        return true;
        }
        return false;
}

/* Whether the groups of a renewed token have fewer rights. */
static bool loses_rights(const struct conn *c, const char *groups) {
        struct acl_client before = { .user = c->principal.name }, after = before;

        issuer_set_groups(c->broker, &before, c->groups);
        issuer_set_groups(c->broker, &after, groups);
        if (before.has_unknown_groups)
                return false;
        return acls_deny_unknown_groups(&auth_state(c->broker)->acls, &after) ||
               names_other_group(c, ACL_ALLOW, before.groups ?: "", after.groups ?: "") ||
               names_other_group(c, ACL_DENY, after.groups ?: "", before.groups ?: "");
}

int conn_set_outside_user(struct conn *c,
                          const char *name,
                          const char *groups,
                          int64_t expires_ms,
                          const char *method) {
        struct io *io = c->broker->io;
        const usec_t left_usec =
                (usec_t) MAX(expires_ms - io_wall_ms(io), INT64_C(0)) * USEC_PER_MSEC;
        struct principal *p = &c->principal;

        if (p->expires_ms == 0) {
                principal_set(p, PRINCIPAL_USER, name, method);
                p->user_id = text_stamp(name);
        } else if (!streq(c->protocol->name, "kafka") && loses_rights(c, groups))
                conn_close(c, CONN_END_ACCESS); /* I2 */
        p->expires_ms = expires_ms;
        c->has_expired = false;
        if (conn_set_groups(c, groups) < 0 ||
            io_timer_set(io, &c->session_timer, io_now(io) + left_usec) < 0) {
                conn_close(c, CONN_END_MEMORY);
                return -ENOMEM;
        }
        return 0;
}

void conn_end_with_token(struct conn *c) {
        const struct access_token *t =
                access_find_token(auth_state(c->broker), c->principal.token_id);
        struct io *io = c->broker->io;
        int64_t left_ms;

        if (!t || t->expires_ms == 0)
                return;
        left_ms = MIN(MAX(t->expires_ms - io_wall_ms(io), INT64_C(0)), JOB_DELAY_MS_MAX);
        if (io_timer_set(io, &c->session_timer, io_now(io) + (usec_t) left_ms * USEC_PER_MSEC) < 0)
                conn_close(c, CONN_END_MEMORY);
}

void conn_end_session(struct conn *c) {
        io_timer_cancel(c->broker->io, &c->session_timer);
        c->groups = mem_free(c->groups);
        c->has_expired = c->principal.has_grants = false;
}

void principal_expect_password(struct principal *p, const struct access_user *next) {
        p->next_password_stamp = password_stamp(next);
        p->has_grants = false;
}

void conn_init_principal(struct conn *c) {
        const uint32_t uid = c->stream->uid;
        char name[32];

        if (!c->stream->is_local) {
                principal_set(&c->principal, PRINCIPAL_ANONYMOUS, "anonymous", "none");
                return;
        }
        (void) snprintf(name, sizeof(name), "uid:%" PRIu32, uid);
        principal_set(&c->principal,
                      uid == 0 || uid == c->broker->auth->own_uid ? PRINCIPAL_OWNER
                                                                  : PRINCIPAL_LOCAL,
                      name,
                      "socket");
}

const char *conn_address(const struct conn *c) {
        return !c->stream || c->stream->is_local ? "local"
               : c->stream->remote[0]            ? c->stream->remote
                                                 : "unknown";
}

const char *conn_subject(const struct conn *c) {
        return c->stream && !c->principal.has_logged_in ? c->stream->kafka_subject ?: "" : "";
}

/* The user that a uid or a certificate stands for may be added while the connection is open. */
static void find_user_of_transport(struct conn *c) {
        struct principal *p = &c->principal;
        const struct access_user *u;

        if (p->kind == PRINCIPAL_LOCAL) {
                const uint64_t node_key_id = p->node_key_id;

                u = access_find_user(auth_state(c->broker), p->name);
                if (u)
                        principal_set_user(p, u, p->method);
                p->node_key_id = node_key_id;
        } else if (!p->has_logged_in && c->stream && c->stream->certificate_name &&
                   !user_is_outside(c->stream->certificate_name)) {
                u = access_find_user(auth_state(c->broker), c->stream->certificate_name);
                if (u)
                        principal_set_user(p, u, "certificate");
        }
}

/* Whether the client is an outside user without a record. One that is added counts at once. */
static bool is_unlisted(struct conn *c) {
        struct principal *p = &c->principal;
        const struct access_user *u;

        if (!(p->user_id & UNLISTED_ID))
                return false;
        u = access_find_user(auth_state(c->broker), p->name);
        if (u) {
                p->user_id = u->id;
                p->n_revocations = u->n_revocations;
        }
        return !u;
}

/* Returns NULL if the login is no longer valid. */
static const struct access_user *valid_user(const struct conn *c) {
        const struct principal *p = &c->principal;
        const struct access *state = auth_state(c->broker);
        const struct access_user *u = access_find_user(state, p->name);
        const struct access_token *t;

        if (!u || u->id != p->user_id || u->n_revocations != p->n_revocations ||
            auth_review(c->broker) == REVIEW_USERS)
                return NULL;
        if (p->password_stamp != 0 && p->password_stamp != password_stamp(u) &&
            p->next_password_stamp != password_stamp(u))
                return NULL;
        if (p->key_expires_ms != 0 && io_wall_ms(c->broker->io) >= p->key_expires_ms)
                return NULL;
        if (p->token_id == 0)
                return u;
        t = access_find_token(state, p->token_id);
        return t && t->user == u &&
                               (t->expires_ms == 0 || io_wall_ms(c->broker->io) < t->expires_ms)
                       ? u
                       : NULL;
}

/* Adds what the rights of a rule or a role imply. */
static unsigned expand(unsigned rights) {
        if (rights & RIGHT_MANAGE)
                rights |= RIGHTS_OF_MANAGE;
        if (rights & (RIGHT_WRITE | RIGHT_MANAGE))
                rights |= RIGHT_AUTO_CREATE;
        return rights != 0 ? rights | RIGHT_DESCRIBE | RIGHT_DESCRIBE_CONFIGS : 0;
}

static struct grants
grants_of(enum access_role role, unsigned rights, const struct access_user *u) {
        rights = expand(role == ROLE_ADMIN     ? RIGHTS_ALL
                        : role == ROLE_MONITOR ? rights | RIGHT_DESCRIBE
                                               : rights);
        return (struct grants){ .is_admitted = true,
                                .role = role,
                                .rights = rights,
                                .role_rights = rights,
                                .user = u };
}

void grants_add_acls(struct grants *g, const struct state *metadata, struct acl_client client) {
        const struct acls *acls = &metadata->access.acls;

        if (!g->is_admitted || (g->user ? g->user->role : g->role) == ROLE_ADMIN)
                return;
        g->client = client;
        g->metadata = metadata;
        if (acls->entries.n_nodes == 0)
                return;
        g->acls = acls;
        if (g->rights != 0 && acls_deny_client(acls, &client))
                g->rights = 0;
}

struct grants user_grants(const struct access_user *u) {
        return grants_of(u ? u->role : ROLE_USER, 0, u);
}

static struct grants login_grants(const struct conn *c, const struct access_user *u) {
        const uint64_t id = c->principal.token_id;
        const struct access_token *t =
                id != 0 ? access_find_token(auth_state(c->broker), id) : NULL;

        /* Any other credential of that user gets no rights. */
        if (u && u->role == ROLE_ADMIN && streq(u->name, JOIN_USER))
                return (struct grants){
                        .is_admitted = true,
                        .role = ROLE_USER,
                        .user = u,
                        .is_joining = t && !t->topic && !t->is_key,
                };
        /* A signed request must not lead to new credentials, or to a backup, which holds all keys. */
        if (t && t->is_key) {
                struct grants g = user_grants(u);

                g.role = ROLE_USER;
                return g;
        }
        if (!t || !t->topic)
                return user_grants(u);
        return (struct grants){ .is_admitted = true, .role = ROLE_USER, .user = u, .limit = t };
}

const char *conn_transport_error(const struct conn *c) {
        const struct auth *a = c->broker->auth;

        if (!c->stream || c->stream->is_local)
                return NULL;
        if (c->stream->is_encrypted)
                return a->requires_certificate && !c->stream->certificate_name
                               ? "This node requires a client certificate (tls.require_client_certificate)"
                               : NULL;
        if (a->requires_certificate)
                return "This node requires a client certificate (tls.require_client_certificate); "
                       "use its tls:// address";
        return a->requires_tls ? "This node requires TLS (tls.required); use its tls:// address"
                               : NULL;
}

bool conn_is_loopback(const struct conn *c) {
        const char *address = conn_address(c);

        return streq(address, "local") || strncmp(address, "127.", 4) == 0 ||
               strncmp(address, "[::1]:", 6) == 0;
}

static bool is_remote(const struct conn *c) {
        /* A gateway reports whether a caller is remote only if that caller is anonymous. Its other
         * callers therefore count as remote. */
        if (c->has_remote_caller || (c->takes_hints && c->principal.kind != PRINCIPAL_ANONYMOUS))
                return true;
        return !conn_is_loopback(c) && (c->stream->remote[0] || c->broker->auth->is_reachable);
}

enum anonymous_access admitted_anonymous(const struct broker *b, const char *name) {
        const enum anonymous_access anonymous = auth_anonymous(b);

        if (anonymous != ANONYMOUS_UNSET)
                return anonymous;
        /* A name with "=" is the subject of a certificate (see name_after_subject()). Such a client
         * was admitted only by its ACLs, so it gets no anonymous rights. */
        return strchr(name, '=') ? ANONYMOUS_NONE : ANONYMOUS_ADMIN;
}

enum anonymous_access conn_anonymous(const struct conn *c) {
        const struct broker *b = c->broker;

        if (auth_anonymous(b) != ANONYMOUS_UNSET || (c->protocol && c->protocol->is_guest))
                return admitted_anonymous(b, c->principal.name);
        return is_remote(c) || (b->auth->requires_certificate && c->stream && !c->stream->is_local)
                       ? ANONYMOUS_NONE
                       : ANONYMOUS_ADMIN;
}

bool conn_is_stranger(struct conn *c) {
        return c->principal.kind == PRINCIPAL_ANONYMOUS &&
               auth_anonymous(c->broker) == ANONYMOUS_UNSET && is_remote(c) &&
               !conn_transport_error(c) && !conn_grants(c).is_admitted;
}

const char *conn_tls_ca(const struct conn *c) {
        return c && c->stream && c->stream->is_local ? c->broker->auth->local_ca ?: "" : "";
}

const char *conn_certificate_note(const struct conn *c, char dest[static CERTIFICATE_NOTE_MAX]) {
        const char *name = c->stream ? c->stream->certificate_name : NULL;

        if (!name || c->principal.kind != PRINCIPAL_ANONYMOUS || c->principal.has_logged_in)
                dest[0] = '\0';
        else if (!name[0])
                (void) snprintf(
                        dest,
                        CERTIFICATE_NOTE_MAX,
                        "The client certificate names no user: it needs exactly one common name");
        else
                (void) snprintf(dest,
                                CERTIFICATE_NOTE_MAX,
                                "The client certificate names \"%.128s\", which is not a user",
                                name);
        return text_blank_controls(dest);
}

const char *grants_groups_note(const struct grants *g, char dest[static GROUPS_NOTE_MAX]) {
        dest[0] = '\0';
        if (g->acls && acls_deny_unknown_groups(g->acls, &g->client))
                (void) snprintf(
                        dest,
                        GROUPS_NOTE_MAX,
                        "The token has no groups claim, so every deny for a group applies. Have the provider send the claim, or see %s.omits_empty_groups",
                        issuer_section(group_issuer(g->client.user)));
        return dest;
}

static struct grants grants_without_acls(struct conn *c) {
        enum anonymous_access anonymous;
        const struct access_user *u;

        if (c->principal.kind == PRINCIPAL_ANONYMOUS || c->principal.kind == PRINCIPAL_LOCAL)
                find_user_of_transport(c);
        if (auth_has_dropped_key(c->broker, c->principal.node_key_id))
                return (struct grants){ 0 };

        switch (c->principal.kind) {
        case PRINCIPAL_OWNER:
                return grants_of(ROLE_ADMIN, 0, NULL);
        case PRINCIPAL_LOCAL:
                anonymous = admitted_anonymous(c->broker, c->principal.name);
                return grants_of(
                        anonymous == ANONYMOUS_ADMIN ? ROLE_ADMIN : ROLE_MONITOR, RIGHTS_ALL, NULL);
        case PRINCIPAL_METRICS:
                return grants_of(ROLE_MONITOR, 0, NULL);
        case PRINCIPAL_USER:
                if (is_unlisted(c))
                        return auth_review(c->broker) == REVIEW_USERS ? (struct grants){ 0 }
                                                                      : user_grants(NULL);
                u = valid_user(c);
                return u ? login_grants(c, u) : (struct grants){ 0 };
        case PRINCIPAL_ANONYMOUS:
                anonymous = conn_anonymous(c);
                if (anonymous == ANONYMOUS_NONE || conn_transport_error(c))
                        break;
                return grants_of(anonymous == ANONYMOUS_ADMIN ? ROLE_ADMIN : ROLE_USER,
                                 RIGHT_READ | RIGHT_WRITE,
                                 NULL);
        case PRINCIPAL_NOBODY:
                break;
        }
        return (struct grants){ 0 };
}

/* The name keeps the sessions, ids and schedules of different certificates apart, so a subject that does not
 * fit ends in its hash. No user has such a name, because a subject contains "=". */
static void name_after_subject(struct principal *p, const char *subject) {
        size_t n = USER_NAME_MAX - KEY_HEX_LENGTH - 1;
        uint8_t hash[AUTH_PROOF_BYTES];

        if (!subject[0] || streq(p->method, "certificate"))
                return;
        p->method = "certificate";
        if (snprintf(p->name, sizeof(p->name), "%s", subject) <= (int) USER_NAME_MAX)
                return;
        while (((uint8_t) subject[n] & 0xc0) == 0x80) /* inside a UTF-8 character */
                n--;
        key_sha256(subject, strlen(subject), hash);
        p->name[n] = '#';
        (void) key_format_hex(p->name + n + 1, hash);
}

static struct grants compute_grants(struct conn *c) {
        const struct access *state = auth_state(c->broker);
        struct grants g = grants_without_acls(c);
        struct principal *p = &c->principal;
        struct acl_client client = {
                .user = p->kind == PRINCIPAL_ANONYMOUS ? "ANONYMOUS" : p->name,
                .subject = c->stream && !p->has_logged_in ? c->stream->certificate_subject : NULL,
                .kafka_subject = conn_subject(c)[0] ? conn_subject(c) : NULL,
                .forwarded = c->forwarded[0] ? c->forwarded : NULL,
                .address = conn_address(c),
        };

        if (p->expires_ms != 0)
                issuer_set_groups(c->broker, &client, c->groups);
        if (p->first_version == 0)
                p->first_version = state->version + 1;
        /* A certificate needs no user if an ACL names its subject. */
        if (p->kind == PRINCIPAL_ANONYMOUS && !g.is_admitted &&
            auth_review(c->broker) != REVIEW_USERS && client.subject &&
            (acls_name(&state->acls, ACL_ALLOW, client.subject) ||
             acls_name(&state->acls, ACL_ALLOW, client.kafka_subject))) {
                name_after_subject(p, client.subject);
                g = grants_of(ROLE_USER, 0, NULL);
                client.user = TAKE_PTR(client.subject);
        }
        if (p->kind != PRINCIPAL_METRICS)
                grants_add_acls(&g, broker_metadata_state(c->broker), client);
        return g;
}

/* Whether the connection's grants may be cached. During a trial they may not, because it runs on a
 * copy of the metadata. A client's identity is not final until its first bytes have arrived and set
 * c->protocol. A guest is excluded because it has no socket of its own. */
static bool may_keep_grants(const struct conn *c) {
        return !c->broker->trial && c->broker->stage != BROKER_STARTING && c->protocol &&
               !c->protocol->is_guest;
}

[[gnu::noinline]] static void renew_grants(struct conn *c) {
        struct kept_grants *k = &c->kept_grants;
        const struct access_token *t;

        k->grants = compute_grants(c);
        k->metadata = broker_metadata_state(c->broker);
        k->index = k->metadata->index;
        k->version = c->broker->rights_version;
        k->expires_ms = c->principal.key_expires_ms;
        t = c->principal.token_id != 0
                    ? access_find_token(&k->metadata->access, c->principal.token_id)
                    : nullptr;
        if (t && t->expires_ms != 0)
                k->expires_ms = MIN(k->expires_ms ?: INT64_MAX, t->expires_ms);
        c->principal.has_grants = k->grants.is_admitted && may_keep_grants(c);
}

#ifdef DRMQ_PLANTED_BUGS
/* Asserts that the cached grants are still correct. With this, the simulator detects code that
 * changes one of their inputs without raising broker.rights_version. */
static void verify_grants(struct conn *c) {
        const struct grants *kept = &c->kept_grants.grants, g = compute_grants(c);

        assert(kept->is_admitted == g.is_admitted && kept->role == g.role &&
               kept->rights == g.rights && kept->role_rights == g.role_rights &&
               kept->user == g.user && kept->limit == g.limit && kept->acls == g.acls &&
               kept->is_joining == g.is_joining && kept->metadata == g.metadata &&
               kept->client.user == g.client.user && kept->client.groups == g.client.groups &&
               kept->client.forwarded == g.client.forwarded &&
               kept->client.has_unknown_groups == g.client.has_unknown_groups);
}
#else
static void verify_grants(struct conn *) {}
#endif

const struct grants *conn_current_grants(struct conn *c) {
        const struct kept_grants *k = &c->kept_grants;
        const struct broker *b = c->broker;
        const struct state *metadata = broker_metadata_state(b);

        if (c->principal.has_grants && k->version == b->rights_version && k->metadata == metadata &&
            k->index == metadata->index &&
            (k->expires_ms == 0 || io_wall_ms(b->io) < k->expires_ms)) /* I1 */
                verify_grants(c);
        else
                renew_grants(c);
        return &k->grants;
}

struct grants conn_grants(struct conn *c) {
        return *conn_current_grants(c);
}

bool conn_has_lost_rights(struct conn *c) {
        const enum principal_kind kind = c->principal.kind;
        const struct grants g = conn_grants(c);

        if (g.client.user && c->protocol && !streq(c->protocol->name, "kafka") &&
            acls_revoked_since(
                    &auth_state(c->broker)->acls, &g.client, c->principal.first_version - 1))
                return true;
        /* The gateway logs in again, and learns that it must give the addresses of its callers. */
        if (c->takes_hints && !c->knows_host_denies && g.acls && g.acls->n_host_denies > 0)
                return true;
        if (kind == PRINCIPAL_USER || c->principal.node_key_id != 0)
                return !g.is_admitted;
        /* It had more rights than the user that its uid or its certificate now stands for. */
        if (c->principal.kind == PRINCIPAL_USER)
                return !c->is_restricted;
        return kind == PRINCIPAL_ANONYMOUS && !g.is_admitted && !c->is_restricted;
}

static const struct {
        unsigned right;
        unsigned implied; /* by an allow ACL only */
        const char *verb;
} operations[_ACL_OPERATION_MAX] = {
        [ACL_READ] = { RIGHT_READ, RIGHT_DESCRIBE, "read" },
        [ACL_WRITE] = { RIGHT_WRITE, RIGHT_DESCRIBE, "write to" },
        [ACL_CREATE] = { RIGHT_CREATE | RIGHT_AUTO_CREATE, 0, "manage" },
        [ACL_DELETE] = { RIGHT_DELETE, RIGHT_DESCRIBE, "manage" },
        [ACL_ALTER] = { RIGHT_ALTER, RIGHT_DESCRIBE, "manage" },
        [ACL_DESCRIBE] = { RIGHT_DESCRIBE, 0, "describe" },
        [ACL_CLUSTER_ACTION] = { RIGHT_CLUSTER_ACTION, 0, "manage" },
        [ACL_DESCRIBE_CONFIGS] = { RIGHT_DESCRIBE_CONFIGS, 0, "describe" },
        [ACL_ALTER_CONFIGS] = { RIGHT_ALTER_CONFIGS, RIGHT_DESCRIBE_CONFIGS, "manage" },
        [ACL_IDEMPOTENT_WRITE] = { RIGHT_IDEMPOTENT_WRITE, 0, "write to" },
};

const char *right_verb(unsigned right) {
        if (right == RIGHT_AUTO_CREATE)
                return "create";
        for (unsigned i = 0; i < _ACL_OPERATION_MAX; i++)
                if (operations[i].right & right)
                        return operations[i].verb;
        return "manage";
}

unsigned rights_to_operations(unsigned rights) {
        unsigned found = 0;

        for (unsigned i = 0; i < _ACL_OPERATION_MAX; i++)
                if (operations[i].right & rights & ~(unsigned) RIGHT_AUTO_CREATE)
                        found |= 1u << i;
        return found;
}

static unsigned filtered_acl_rights(const struct grants *g,
                                    enum acl_permission permission,
                                    enum acl_resource resource,
                                    const char *name,
                                    const struct pattern_filter *filter) {
        const unsigned found =
                g->acls ? acls_match(g->acls, &g->client, permission, resource, name, filter) : 0;
        unsigned rights = 0;

        for (unsigned i = 0; found != 0 && i < _ACL_OPERATION_MAX; i++)
                if (found & (1u << i | 1u << ACL_ALL))
                        rights |= operations[i].right |
                                  (permission == ACL_ALLOW ? operations[i].implied : 0);
        return rights;
}

static unsigned acl_rights(const struct grants *g,
                           enum acl_permission permission,
                           enum acl_resource resource,
                           const char *name) {
        return filtered_acl_rights(g, permission, resource, name, /* filter= */ NULL);
}

bool grants_cluster_right(const struct grants *g, enum access_role role, unsigned right) {
        return (g->role >= role ||
                (!g->limit && acl_rights(g, ACL_ALLOW, ACL_CLUSTER, ACL_CLUSTER_NAME) & right)) &&
               !(acl_rights(g, ACL_DENY, ACL_CLUSTER, ACL_CLUSTER_NAME) & right);
}

/* I4. Returns the rights that ACLs deny on @name or on any of its origins. A deny on a group also
 * covers the group's steps. */
unsigned grants_denied(const struct grants *g, enum acl_resource type, const char *name) {
        char group[TOPIC_NAME_MAX + 1];
        unsigned denied = 0;

        while (name && g->acls) {
                const struct companion *c;

                denied |= acl_rights(g, ACL_DENY, type, name);
                if (type != ACL_TOPIC) {
                        name = type == ACL_GROUP ? step_origin(name) : NULL;
                        continue;
                }
                c = companion_of(name, &name, group);
                if (!c)
                        break;
                if (c->readers == READERS_OF_GROUP)
                        denied |= grants_denied(g, ACL_GROUP, group);
        }
        return denied;
}

bool dead_letters_are_orphaned(const struct state *metadata, const char *name) {
        char group[TOPIC_NAME_MAX + 1];
        const char *origin = dead_letter_split(name, group);
        const struct topic *letters = origin && metadata ? state_topic(metadata, name) : NULL;

        return letters && (config_text_find(letters->policy.configs, ORPHANED_LETTERS) ||
                           !state_topic(metadata, origin));
}

struct companion_filter {
        struct pattern_filter filter;
        const struct state *metadata;
        const char *name;
};

/* I4. Whether @pattern may give rights on the companion topic in @filter. If the companion's origin
 * is gone (I5), the empty name is used in its place, which only a pattern for all topics
 * matches. */
static bool reaches_companion(const struct pattern_filter *filter, const char *pattern) {
        const struct companion_filter *f =
                CONTAINER_OF(filter, const struct companion_filter, filter);
        const char *name = f->name, *origin;

        for (const struct companion *c; (c = companion_of(name, &origin, /* group= */ NULL));) {
                const char *prefix = c->readers == READERS_MIRRORS ? STEP_PREFIX : c->prefix;

                if (strncmp(pattern, prefix, strlen(prefix)) == 0)
                        return true;
                name = dead_letters_are_orphaned(f->metadata, name) ? "" : origin;
                if (!access_pattern_matches(pattern, name))
                        return false;
        }
        return true;
}

/* Combines @rights with the rules and ACLs for this name that @filter accepts, and with all denies. */
static unsigned combine_filtered(const struct grants *g,
                                 unsigned rights,
                                 enum access_resource resource,
                                 const char *name,
                                 const struct pattern_filter *filter) {
        static const struct {
                enum acl_resource type;
                unsigned manage;
        } kinds[_RESOURCE_MAX] = {
                [RESOURCE_TOPIC] = { ACL_TOPIC, RIGHTS_OF_MANAGE },
                [RESOURCE_GROUP] = { ACL_GROUP, RIGHT_DELETE | RIGHT_ALTER_CONFIGS },
                [RESOURCE_TRANSACTION] = { ACL_TRANSACTION, RIGHT_ALTER },
        };

        if (g->user)
                rights |= expand(access_rule_rights(g->user, resource, name, filter));
        rights |= filtered_acl_rights(g, ACL_ALLOW, kinds[resource].type, name, filter);
        rights &= ~(grants_denied(g, kinds[resource].type, name) | RIGHT_MANAGE);
        return (rights & kinds[resource].manage) == kinds[resource].manage ? rights | RIGHT_MANAGE
                                                                           : rights;
}

static unsigned
combine(const struct grants *g, unsigned rights, enum access_resource resource, const char *name) {
        const struct companion_filter f = { { reaches_companion }, g->metadata, name };

        return combine_filtered(g,
                                rights,
                                resource,
                                name,
                                resource == RESOURCE_TOPIC && companion_origin(name) ? &f.filter
                                                                                     : NULL);
}

/* Steps hold jobs for any topic, and name the user whose rights they run with. Only a mirror reads or writes them.
 * It needs a rule for all topics or one that is meant for steps, and must be subject to no deny. */
static unsigned rights_on_steps(const struct grants *g, const char *name) {
        unsigned rights = combine(g, g->role_rights, RESOURCE_TOPIC, name) &
                          (combine(g, g->role_rights, RESOURCE_TOPIC, "") |
                           ~combine(g, 0, RESOURCE_TOPIC, "drmq-steps"));

        if (g->acls && acls_deny_client(g->acls, &g->client))
                rights = 0;
        if (!(rights & RIGHT_MANAGE))
                rights &= RIGHT_READ;
        return rights;
}

bool grants_could_forge_steps(const struct grants *g, const char *name) {
        return combine_filtered(g, g->role_rights, RESOURCE_TOPIC, name, /* filter= */ NULL) &
                       RIGHT_WRITE &&
               !(grants_rights(g, RESOURCE_TOPIC, name) & RIGHT_WRITE);
}

/* The rights on a companion that follow from those on its origin. */
static unsigned companion_rights(const struct grants *g,
                                 const struct companion *c,
                                 const char *origin,
                                 const char *group) {
        const unsigned rights = combine(g, 0, RESOURCE_TOPIC, origin);
        const struct companion *inner;

        if (c->readers == READERS_MIRRORS)
                return rights & (RIGHT_READ | RIGHT_DESCRIBE);
        if (c->readers == READERS_OF_GROUP)
                return rights & RIGHT_READ
                               ? combine(g, 0, RESOURCE_GROUP, group) & (RIGHT_READ | RIGHT_MANAGE)
                               : 0;
        /* The results of steps are for the readers of the queue. */
        inner = companion_of(origin, &origin, /* group= */ NULL);
        return (rights & RIGHT_READ) | (inner && inner->readers == READERS_MIRRORS
                                                ? companion_rights(g, inner, origin, group)
                                                : 0);
}

static unsigned
rights_without_limit(const struct grants *g, enum access_resource resource, const char *name) {
        char group[TOPIC_NAME_MAX + 1];
        unsigned rights = g->role_rights;
        const struct companion *c;
        const char *origin;

        if (g->role == ROLE_ADMIN)
                return rights;
        c = resource == RESOURCE_TOPIC ? companion_of(name, &origin, group) : NULL;
        if (c && !dead_letters_are_orphaned(g->metadata, name))
                rights |= expand(companion_rights(g, c, origin, group));
        if (resource == RESOURCE_GROUP && step_origin(name))
                rights |= expand(combine(g, 0, resource, step_origin(name)) &
                                 (RIGHT_READ | RIGHT_DESCRIBE));
        rights = combine(g, rights, resource, name);
        if (c && c->readers == READERS_MIRRORS)
                rights &= RIGHT_DESCRIBE | RIGHT_DESCRIBE_CONFIGS | rights_on_steps(g, name);
        return rights;
}

unsigned grants_rights(const struct grants *g, enum access_resource resource, const char *name) {
        struct grants all;
        unsigned rights;

        if (g->is_joining)
                return 0;
        if (!g->limit)
                return rights_without_limit(g, resource, name);
        if (resource != RESOURCE_TOPIC || !streq(name, g->limit->topic))
                return 0;
        all = user_grants(g->user);
        all.acls = g->acls;
        all.client = g->client;
        all.metadata = g->metadata;
        rights = rights_without_limit(&all, resource, name);
        return rights & expand(rights & g->limit->right);
}

unsigned grants_group_rights(const struct grants *g, const char *group, const char *topic) {
        unsigned rights = grants_rights(g, RESOURCE_GROUP, group);
        char owner[TOPIC_NAME_MAX + 1];
        const char *origin = streq(group, REDRIVE_GROUP) ? dead_letter_split(topic, owner) : NULL;

        if (!origin || g->limit || !(grants_rights(g, RESOURCE_TOPIC, topic) & RIGHT_READ))
                return rights;
        if (grants_rights(g, RESOURCE_TOPIC, origin) & RIGHT_WRITE)
                rights |= RIGHT_READ;
        return rights | RIGHT_DESCRIBE;
}

bool grants_deny_transaction(const struct grants *g, const char *id) {
        return grants_denied(g, ACL_TRANSACTION, id) & RIGHT_WRITE;
}

bool grants_write_any_topic(const struct grants *g) {
        const struct acl_entry filter = { .resource = ACL_TOPIC, .permission = ACL_ALLOW };
        size_t n_steps = 0;

        if (g->limit)
                return grants_rights(g, RESOURCE_TOPIC, g->limit->topic) & RIGHT_WRITE;
        for (const struct map_node *n = g->user ? map_first(g->user->rules + RESOURCE_TOPIC) : NULL;
             n;
             n = map_next(n))
                if (CONTAINER_OF(n, struct access_rule, by_pattern)->rights & RIGHT_WRITE)
                        return true;
        for (const struct acl_entry *e = NULL;
             g->acls && (e = acls_next(g->acls, &filter, e, &n_steps));)
                if ((e->operation == ACL_WRITE || e->operation == ACL_ALL) &&
                    acl_names_client(e, &g->client))
                        return true;
        return g->role_rights & RIGHT_WRITE;
}

bool conn_may(struct conn *c, unsigned rights, enum access_resource resource, const char *name) {
        return (grants_rights(conn_current_grants(c), resource, name) & rights) == rights;
}

bool conn_may_list_transaction(struct conn *c, const char *id) {
        const struct grants g = conn_grants(c);
        const unsigned rights = grants_rights(&g, RESOURCE_TRANSACTION, id);

        if (!(rights & RIGHT_DESCRIBE))
                return false;
        return g.role_rights & RIGHT_DESCRIBE ||
               strncmp(id, GENERATED_ID_PREFIX, strlen(GENERATED_ID_PREFIX)) != 0 ||
               rights & (RIGHT_READ | RIGHT_MANAGE) ||
               acl_rights(&g, ACL_ALLOW, ACL_TRANSACTION, id) == RIGHT_DESCRIBE;
}
