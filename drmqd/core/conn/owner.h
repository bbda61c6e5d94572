/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The client on whose behalf the broker writes later, for a schedule, a step or a redrive policy. Its rights are looked up
 * for each write. It has no connection then, so ACLs for a host or a certificate apply only if those were stored with it. */

#include "drmqd/core/conn/principal.h"
#include "state/topics/schedules.h"

struct broker;

struct owner {
        enum schedule_owner kind;
        const char *name;
        const char *groups; /* of an outside user, as they were in its token; may be NULL */
        /* As in struct acl_client. Only owner_parse() sets them. */
        const char *address, *forwarded, *subject, *kafka_subject;
};

/* @groups: conn.groups. */
struct owner owner_of(const struct principal *p, const char *groups);
/* Returns the client, with its host and its certificate, as a text for mem_free(), or NULL. */
char *owner_format(const struct conn *c);
/* Cuts up @text, into which the result points. If that is malformed, the owner is not admitted. */
struct owner owner_parse(char *text);
/* Returns the user whose rules and quotas apply, or NULL. */
const struct access_user *owner_user(const struct broker *b, struct owner o);
/* They are not admitted if the owner no longer exists. */
struct grants owner_grants(const struct broker *b, struct owner o);
bool owner_may(const struct broker *b, struct owner o, enum access_right right, const char *topic);
/* Whether the steps that a client writes itself may run with the rights of the author that they name. */
bool grants_vouch_for_steps(const struct grants *g);
