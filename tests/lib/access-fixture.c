/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/lib/access-fixture.h"

#include "auth/scram.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "proto/message.h"
#include "tests/lib/test.h"
#include "tests/sim/world/net.h"

static const struct address address = { .host = (char *) "access", .port = 9092 };

static void on_accept(void *userdata, struct io_stream *s) {
        struct access_fixture *f = userdata;

        s->is_local = f->next.is_local;
        s->uid = f->next.uid;
        s->is_encrypted = f->next.is_encrypted;
        s->certificate_name = f->next.certificate_name;
        memcpy(s->remote, f->next.remote, sizeof(s->remote));
        f->node.accepted = broker_accept(f->node.broker, s);
}

static void note(struct access_fixture *f, const char *text, char end) {
        const size_t n = strlen(f->journal);

        (void) snprintf(f->journal + n, sizeof(f->journal) - n, "%s%c", text, end);
}

static void on_log(void *userdata, const struct log_record *record) {
        for (const char *const *field = record->fields; field && *field; field++)
                note(userdata, *field, ' ');
        note(userdata, record->text, '\n');
}

enum drmq_error access_call(struct broker_client *c, uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(c, broker_client_send(c, type, message, NULL, 0, NULL, 0));

        return broker_reply_error(r);
}

void access_fixture_start(struct access_fixture *f) {
        Drmq__Proto__GroupJoinPartition *partition =
                PROTO(GroupJoinPartition, group_join_partition, .partition_id = ACCESS_PARTITION);

        memset(f, 0, sizeof(*f));
        broker_fixture_init(&f->node, 1);
        f->node.tracer = (struct tracer){ .emit = on_log, .userdata = f };
        f->node.config.anonymous = ANONYMOUS_NONE;
        f->node.config.uid = ACCESS_DAEMON_UID;
        f->node.address = &address;
        broker_fixture_start(&f->node);
        sim_port_listen(sim_process_port(f->node.process), "access:9092", on_accept, f);

        f->next.is_local = true; /* as root */
        broker_client_connect(&f->admin, &f->node);
        f->next = (struct io_stream){ .remote = "192.0.2.1:4711" };

        ASSERT_EQ(broker_client_topic(&f->admin, "t", 1), ACCESS_PARTITION);
        broker_client_produce(&f->admin, ACCESS_PARTITION, 1, 10);
        ASSERT_EQ(access_call(&f->admin,
                              FRAME_GROUP_JOIN,
                              PROTO(GroupJoinRequest,
                                    group_join_request,
                                    .group = "g",
                                    .member = ACCESS_MEMBER,
                                    .name = "m",
                                    .window = 1,
                                    .n_partition = 1,
                                    .partition = &partition)),
                  DRMQ_ERROR_NONE);
}

void access_fixture_done(struct access_fixture *f) {
        broker_client_end(&f->admin);
        broker_fixture_done(&f->node);
}

void access_add_user(struct access_fixture *f, const char *user, enum access_role role) {
        static const uint8_t salt[SCRAM_SALT_BYTES] = { 1 };
        static struct scram_verifier verifier;

        if (verifier.salt[0] == 0)
                ASSERT_OK(scram_verifier_make(
                        ACCESS_PASSWORD, salt, SCRAM_ITERATIONS_MIN, &verifier));
        ASSERT_EQ(access_call(&f->admin,
                              FRAME_ACCESS_CHANGE,
                              PROTO(AccessChangeRequest,
                                    access_change_request,
                                    .user = (char *) user,
                                    .role = role,
                                    .verifier = { sizeof(verifier), (uint8_t *) &verifier })),
                  DRMQ_ERROR_NONE);
}

void access_allow(struct access_fixture *f,
                  const char *user,
                  enum access_resource resource,
                  const char *pattern,
                  unsigned rights) {
        Drmq__Proto__AccessRule *rule = PROTO(AccessRule,
                                              access_rule,
                                              .resource = resource,
                                              .pattern = (char *) pattern,
                                              .rights = rights);

        if (rights == 0)
                return;
        ASSERT_EQ(access_call(&f->admin,
                              FRAME_ACCESS_CHANGE,
                              PROTO(AccessChangeRequest,
                                    access_change_request,
                                    .change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW,
                                    .user = (char *) user,
                                    .n_rule = 1,
                                    .rule = &rule)),
                  DRMQ_ERROR_NONE);
}

static struct broker_reply *
step(struct broker_client *c, const char *mechanism, const void *data, size_t n) {
        const void *q = PROTO(LoginRequest,
                              login_request,
                              .mechanism = (char *) mechanism,
                              .data = { n, (uint8_t *) data });

        return broker_client_wait(c, broker_client_send(c, FRAME_LOGIN, q, NULL, 0, NULL, 0));
}

enum drmq_error
access_log_in_with(struct broker_client *c, const char *mechanism, const void *data, size_t n) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = step(c, mechanism, data, n);

        return broker_reply_error(r);
}

enum drmq_error access_log_in(struct broker_client *c, const char *user, const char *password) {
        static const uint8_t random[SCRAM_NONCE_BYTES];
        _cleanup_(message_freep) Drmq__Proto__LoginResponse *challenge = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct scram s;

        ASSERT_OK(scram_client_start(&s, SCRAM_SHA_512, user, random));
        r = step(c, "SCRAM-SHA-512", s.out, strlen(s.out));
        challenge = broker_reply_message(r, FRAME_LOGIN);
        ASSERT_OK(scram_client_prove(&s, password, 1, challenge->data.data, challenge->data.len));
        return access_log_in_with(c, "", s.out, strlen(s.out));
}
