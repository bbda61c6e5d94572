/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/owner.h"

#include <limits.h>

#include "base/alloc.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/node/route.h"

struct owner owner_of(const struct principal *p, const char *groups) {
        if (p->expires_ms != 0)
                return (struct owner){ .kind = SCHEDULE_OWNER_OUTSIDE,
                                       .name = p->name,
                                       .groups = groups };
        return (struct owner){
                .kind = p->kind == PRINCIPAL_USER    ? SCHEDULE_OWNER_USER
                        : p->kind == PRINCIPAL_OWNER ? SCHEDULE_OWNER_ROOT
                        : p->kind == PRINCIPAL_LOCAL ? SCHEDULE_OWNER_LOCAL
                                                     : SCHEDULE_OWNER_ANONYMOUS,
                .name = p->name,
        };
}

#define SEPARATOR "\x1f"

static const char *field(const char *text) {
        return text && !strpbrk(text, SEPARATOR) ? text : "";
}

char *owner_format(const struct conn *c) {
        const struct owner o = owner_of(&c->principal, c->groups);
        const bool has_subject = c->stream && !c->principal.has_logged_in;

        /* clang-format off */
        return mem_asprintf("%d" SEPARATOR "%s" SEPARATOR "%s" SEPARATOR "%s" SEPARATOR "%s" SEPARATOR "%s" SEPARATOR "%s",
                            (int) o.kind, field(o.name), field(conn_address(c)), field(c->forwarded),
                            field(has_subject ? c->stream->certificate_subject : NULL), field(conn_subject(c)),
                            o.groups ?: "");
        /* clang-format on */
}

struct owner owner_parse(char *text) {
        struct owner o = { .kind = (enum schedule_owner)(text[0] - '0') };
        const char **fields[] = { &o.name, &o.address, &o.forwarded, &o.subject, &o.kafka_subject };

        (void) strsep(&text, SEPARATOR);
        for (size_t i = 0; text && i < ELEMENTSOF(fields); i++) {
                const char *value = strsep(&text, SEPARATOR);

                *fields[i] = value[0] ? value : NULL;
        }
        if (!text || !o.name || strlen(o.name) > USER_NAME_MAX)
                return (struct owner){ .kind = SCHEDULE_OWNER_USER, .name = "" };
        o.groups = text[0] ? text : NULL;
        return o;
}

const struct access_user *owner_user(const struct broker *b, struct owner o) {
        return o.kind != SCHEDULE_OWNER_ANONYMOUS && o.kind != SCHEDULE_OWNER_ROOT
                       ? access_find_user(auth_state(b), o.name)
                       : NULL;
}

/* Follows conn_grants(). */
struct grants owner_grants(const struct broker *b, struct owner o) {
        struct grants g = { .is_admitted = true, .role_rights = RIGHT_READ | RIGHT_WRITE };
        const struct grants all = { .is_admitted = true,
                                    .role = ROLE_ADMIN,
                                    .role_rights = UINT_MAX };
        const bool is_anonymous = o.kind == SCHEDULE_OWNER_ANONYMOUS;
        const enum anonymous_access anonymous = admitted_anonymous(b, o.name);
        const struct acls *acls = &auth_state(b)->acls;
        struct acl_client client = {
                .user = is_anonymous ? "ANONYMOUS" : o.name,
                .subject = o.subject,
                .kafka_subject = o.kafka_subject,
                .forwarded = o.forwarded,
                .address = o.address,
        };
        const struct access_user *u = owner_user(b, o);

        if (o.kind == SCHEDULE_OWNER_ROOT)
                return all;
        if (o.kind == SCHEDULE_OWNER_OUTSIDE && !issuer_of_user(b, o.name))
                return (struct grants){};
        if (u || o.kind == SCHEDULE_OWNER_OUTSIDE) {
                if (auth_review(b) == REVIEW_USERS)
                        return (struct grants){};
                g = user_grants(u);
        } else if (is_anonymous && anonymous == ANONYMOUS_NONE && o.subject &&
                   auth_review(b) != REVIEW_USERS &&
                   (acls_name(acls, ACL_ALLOW, o.subject) ||
                    acls_name(acls, ACL_ALLOW, o.kafka_subject))) {
                g = user_grants(NULL);
                client.user = TAKE_PTR(client.subject);
        } else if (is_anonymous ? anonymous == ANONYMOUS_NONE : o.kind != SCHEDULE_OWNER_LOCAL)
                return (struct grants){};
        else if (anonymous == ANONYMOUS_ADMIN)
                return all;

        issuer_set_groups(b, &client, o.groups);
        grants_add_acls(&g, broker_metadata_state(b), client);
        return g;
}

bool owner_may(const struct broker *b, struct owner o, enum access_right right, const char *topic) {
        const struct grants g = owner_grants(b, o);

        /* The broker's writes for an owner leave no mark of who has stored a step. */
        return grants_rights(&g, RESOURCE_TOPIC, topic) & right &&
               (right != RIGHT_WRITE || !step_origin(topic) || grants_vouch_for_steps(&g));
}

/* Only a pattern for all topics of steps, or a wider one, matches their bare prefix. */
bool grants_vouch_for_steps(const struct grants *g) {
        return grants_rights(g, RESOURCE_TOPIC, STEP_PREFIX) & RIGHT_WRITE;
}
