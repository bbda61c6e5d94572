/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A simulated broker with auth.anonymous=none, a topic "t" that has one message, and a group "g" on it. All
 * users have the password ACCESS_PASSWORD. */

#include "state/cluster/access.h"
#include "tests/lib/broker-fixture.h"

#define ACCESS_PASSWORD "correct horse"
#define ACCESS_DAEMON_UID 900u
#define ACCESS_PARTITION 1u
#define ACCESS_GROUP_ID 1u
#define ACCESS_MEMBER 7u

/* A pointer to a protobuf message with these fields. */
#define PROTO(Type, name, ...)                                                                     \
        (&(Drmq__Proto__##Type){                                                                   \
                .base = PROTOBUF_C_MESSAGE_INIT(&drmq__proto__##name##__descriptor),               \
                __VA_ARGS__ })

struct access_fixture {
        struct broker_fixture node;
        struct broker_client admin;
        struct io_stream next; /* the uid, address and TLS fields that new connections get */
        char journal[1 << 16]; /* the fields and the text of each record, one to a line */
};

void access_fixture_start(struct access_fixture *f);
void access_fixture_done(struct access_fixture *f);

/* Sends a request and waits. Return: its error. */
enum drmq_error access_call(struct broker_client *c, uint16_t type, const void *message);
/* These are done by the administrator, and must succeed. */
void access_add_user(struct access_fixture *f, const char *user, enum access_role role);
void access_allow(struct access_fixture *f,
                  const char *user,
                  enum access_resource resource,
                  const char *pattern,
                  unsigned rights);

/* With SCRAM-SHA-512. */
enum drmq_error access_log_in(struct broker_client *c, const char *user, const char *password);
/* With a mechanism that has one step. */
enum drmq_error
access_log_in_with(struct broker_client *c, const char *mechanism, const void *data, size_t n);
