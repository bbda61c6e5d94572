/* SPDX-License-Identifier: Apache-2.0 */

/* A connection keeps its grants between requests (I1 of conn/principal.h). Each case sends until they are kept, takes
 * the right away, and sends once more. */

#include "auth/token.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/kafka-fixture.h"
#include "tests/lib/test.h"

#define CHANGE(what, ...)                                                                          \
        ASSERT_EQ(access_call(&f.admin,                                                            \
                              FRAME_ACCESS_CHANGE,                                                 \
                              PROTO(AccessChangeRequest,                                           \
                                    access_change_request,                                         \
                                    .change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_##what,           \
                                    __VA_ARGS__)),                                                 \
                  DRMQ_ERROR_NONE)

enum login { SCRAM, PLAIN, TOKEN, LIMITED_TOKEN, CERTIFICATE, UID, KAFKA, _LOGIN_MAX };
enum source { RULE, ROLE, ACL };

constexpr uint64_t TOKEN_ID = 5;
constexpr int64_t TOKEN_MS = 3600000;

static struct access_fixture f;
static struct broker_client c;
static enum login login;
static char *user;

static void change_acl(bool adds, char *permission, char *host) {
        char principal[32];
        Drmq__Proto__AccessAcl *acl = PROTO(AccessAcl,
                                            access_acl,
                                            .principal = principal,
                                            .host = host,
                                            .name = "t",
                                            .resource = "topic",
                                            .pattern_type = "literal",
                                            .operation = "write",
                                            .permission = permission);

        (void) snprintf(principal, sizeof(principal), "User:%s", user);
        if (adds)
                CHANGE(ACL_ADD, .n_acl = 1, .acl = &acl);
        else
                CHANGE(ACL_REMOVE, .n_acl = 1, .acl = &acl);
}

static void log_in_with_token(void) {
        static const uint8_t random[TOKEN_RANDOM_BYTES] = { 9 };
        uint8_t hash[AUTH_PROOF_BYTES];
        char token[TOKEN_TEXT_BYTES];

        token_format(token, TOKEN_ID, random);
        ASSERT_OK(token_hash(token, strlen(token), hash));
#define FIELDS_OF_TOKEN                                                                            \
        .user = user, .token_id = TOKEN_ID, .lifetime_ms = TOKEN_MS, .token_hash = {               \
                sizeof(hash),                                                                      \
                hash                                                                               \
        }
        if (login == TOKEN)
                CHANGE(TOKEN_CREATE, FIELDS_OF_TOKEN);
        else
                CHANGE(TOKEN_LIMITED,
                       FIELDS_OF_TOKEN,
                       .token_topic = "t",
                       .token_right = RIGHT_WRITE);
        ASSERT_EQ(access_log_in_with(&c, "TOKEN", token, strlen(token)), DRMQ_ERROR_NONE);
}

static void log_in(void) {
        static const char plain[] = "\0ann\0" ACCESS_PASSWORD;

        f.next.is_encrypted = login == PLAIN || login == CERTIFICATE;
        f.next.certificate_name = login == CERTIFICATE ? user : nullptr;
        if (login == UID)
                f.next = (struct io_stream){ .is_local = true, .uid = 1000 };
        (login == KAFKA ? kafka_client_connect : broker_client_connect)(&c, &f.node);
        if (login == KAFKA)
                ASSERT_TRUE(kafka_client_log_in(&c, user, ACCESS_PASSWORD));
        else if (login == SCRAM)
                ASSERT_EQ(access_log_in(&c, user, ACCESS_PASSWORD), DRMQ_ERROR_NONE);
        else if (login == PLAIN)
                ASSERT_EQ(access_log_in_with(&c, "PLAIN", plain, sizeof(plain) - 1),
                          DRMQ_ERROR_NONE);
        else if (login == TOKEN || login == LIMITED_TOKEN)
                log_in_with_token();
}

static uint64_t next_offset(void) {
        uint64_t first, next;

        ASSERT_EQ(partition_bounds(f.node.broker, ACCESS_PARTITION, &first, &next),
                  DRMQ_ERROR_NONE);
        return next;
}

/* Kafka's request has no batch, which the node finds only after it has checked the right. */
static bool may_send(void) {
        const uint64_t before = next_offset();
        uint64_t correlation;

        if (c.has_ended)
                return false;
        if (login == KAFKA)
                return kafka_client_call(&c, 0, 3, "h-1 h-1 i1000 i1 s:t i1 i0 i0") ==
                       KAFKA_INVALID_RECORD;
        correlation = broker_client_send_produce(
                &c,
                &(struct broker_produce){ ACCESS_PARTITION, broker_batch(-1, -1, -1, 1, 10) },
                1,
                /* atomic= */ false);
        for (struct broker_reply *r = nullptr; !c.has_ended;) {
                broker_fixture_run(&f.node, USEC_PER_MSEC);
                r = broker_client_take(&c, correlation);
                if (r) {
                        broker_reply_free(r);
                        break;
                }
        }
        return next_offset() > before;
}

static void expect_sends(void) {
        bool is_kept = false;

        ASSERT_TRUE(may_send() && may_send());
        LIST_FOREACH(&f.node.broker->conns, conn, struct conn, link)
                is_kept |= conn->principal.kind != PRINCIPAL_OWNER && conn->principal.has_grants;
        ASSERT_TRUE(is_kept);
}

static void start(enum source source) {
        user = login == UID ? "uid:1000" : "ann";
        access_fixture_start(&f);
        access_add_user(&f, user, source == ROLE ? ROLE_ADMIN : ROLE_USER);
        access_allow(&f, user, RESOURCE_TOPIC, "t", source == RULE ? RIGHT_WRITE : 0);
        if (source == ACL)
                change_acl(/* adds= */ true, "allow", "*");
        log_in();
        expect_sends();
}

static void finish(void) {
        broker_client_end(&c);
        access_fixture_done(&f);
}

static void remove_user(void) {
        CHANGE(USER_REMOVE, .user = user);
}

static void revoke_rule(void) {
        Drmq__Proto__AccessRule *rule = PROTO(AccessRule,
                                              access_rule,
                                              .resource = RESOURCE_TOPIC,
                                              .pattern = "t",
                                              .rights = RIGHT_WRITE);

        CHANGE(REVOKE, .user = user, .n_rule = 1, .rule = &rule);
}

static void lower_role(void) {
        CHANGE(ROLE, .user = user, .role = ROLE_MONITOR);
}

static void remove_acl(void) {
        change_acl(/* adds= */ false, "allow", "*");
}

static void deny(void) {
        change_acl(/* adds= */ true, "deny", "*");
}

static void deny_host(void) {
        change_acl(/* adds= */ true, "deny", "198.51.100.0/24");
        expect_sends();
        change_acl(/* adds= */ true, "deny", "192.0.2.0/24");
}

static void remove_password(void) {
        CHANGE(PASSWORD, .user = user);
}

static void revoke_token(void) {
        CHANGE(TOKEN_REVOKE, .user = "", .token_id = TOKEN_ID);
}

/* No entry is applied, and no timer fires. */
static void pass_expiry(void) {
        sim_process_shift_wall(f.node.process, 2 * TOKEN_MS);
}

TEST(a_revocation_holds_from_the_next_send, .timeout_sec = 120) {
        constexpr unsigned all = (1u << _LOGIN_MAX) - 1;
        constexpr unsigned tokens = 1u << TOKEN | 1u << LIMITED_TOKEN;
        static const struct {
                void (*revoke)(void);
                enum source source;
                unsigned logins;
        } cases[] = {
                { remove_user, RULE, all },
                { revoke_rule, RULE, all },
                { lower_role, ROLE, all },
                { remove_acl, ACL, all },
                { deny, RULE, all },
                { deny_host, RULE, all & ~(1u << UID) },
                { remove_password, RULE, 1u << SCRAM | 1u << PLAIN | 1u << KAFKA },
                { revoke_token, RULE, tokens },
                { pass_expiry, RULE, tokens },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++)
                for (login = 0; login < _LOGIN_MAX; login++) {
                        if (!(cases[i].logins & 1u << login))
                                continue;
                        printf("# case %zu, login %u\n", i, login);
                        start(cases[i].source);
                        cases[i].revoke();
                        ASSERT_FALSE(may_send());
                        finish();
                }
}

TEST(a_quota_holds_from_the_next_send, .timeout_sec = 60) {
        Drmq__Proto__AccessQuota *quota =
                PROTO(AccessQuota, access_quota, .kind = QUOTA_REQUESTS, .value = 1);

        for (login = 0; login < _LOGIN_MAX; login++) {
                usec_t since_usec;

                start(RULE);
                CHANGE(QUOTA, .user = user, .n_quota = 1, .quota = &quota);
                since_usec = io_now(f.node.broker->io);
                /* The first send uses up the balance, and the second leaves a debt. */
                ASSERT_TRUE(may_send() && may_send() && may_send());
                ASSERT_GE(io_now(f.node.broker->io) - since_usec, USEC_PER_SEC * 9 / 10);
                finish();
        }
}

TEST(a_new_login_replaces_the_grants) {
        login = SCRAM;
        start(RULE);
        access_add_user(&f, "bob", ROLE_USER);
        expect_sends();
        ASSERT_EQ(access_log_in(&c, "bob", ACCESS_PASSWORD), DRMQ_ERROR_NONE);
        ASSERT_FALSE(may_send());
        finish();
}

TEST(a_reloaded_setting_holds_from_the_next_send) {
        login = SCRAM;
        access_fixture_start(&f);
        f.node.config.anonymous = ANONYMOUS_DATA;
        broker_reconfigure(f.node.broker, &f.node.config);
        broker_client_connect(&c, &f.node);
        expect_sends();
        f.node.config.anonymous = ANONYMOUS_NONE;
        broker_reconfigure(f.node.broker, &f.node.config);
        ASSERT_FALSE(may_send());
        finish();
}
