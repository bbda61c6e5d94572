/* SPDX-License-Identifier: Apache-2.0 */
#include <fnmatch.h>

#include "auth/scram.h"
#include "base/random.h"
#include "state/state.h"
#include "tests/lib/test.h"

#define TEXT(s) s, strlen(s)

/* The example of RFC 7677. Its server nonce is not base64, so the test puts it into the state. */
TEST(the_client_computes_the_example_of_the_rfc) {
        static const uint8_t random[SCRAM_NONCE_BYTES];
        struct scram s;

        ASSERT_OK(scram_client_start(&s, SCRAM_SHA_256, "user", random));
        s.client_nonce_bytes = (size_t) sprintf(s.nonce, "rOprNGfwEbeRWgbNEkqO");
        (void) sprintf(s.transcript, "n=user,r=%s", s.nonce);
        ASSERT_OK(scram_client_prove(
                &s,
                "pencil",
                SCRAM_ITERATIONS_MIN,
                TEXT("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")));
        ASSERT_STREQ(strstr(s.out, "p="), "p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        ASSERT_ERROR(
                scram_client_finish(&s, TEXT("v=AAriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")),
                EACCES);
        ASSERT_OK(scram_client_finish(&s, TEXT("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
}

/* Returns whether both sides accept. One byte of message number @spoiled is changed on its way. */
static bool exchange(enum scram_hash hash,
                     const struct scram_verifier *v,
                     unsigned spoiled,
                     struct random *random) {
        const uint8_t nonce[SCRAM_NONCE_BYTES] = { (uint8_t) random_between(random, 0, 255) };
        struct scram client, server;
        struct scram_credential c;
        int r = scram_client_start(&client, hash, "ann", nonce);

        ASSERT_TRUE(scram_credential_get(v, sizeof(*v), hash, &c));
        for (unsigned i = 0; r >= 0 && i < 4; i++) {
                char *m = i % 2 == 0 ? client.out : server.out;
                const size_t n = strlen(m);

                /* The last digits of base64 have unused bits. */
                if (i == spoiled)
                        ((uint8_t *) m)[random_between(random, 0, n - 4)] ^=
                                (uint8_t) random_between(random, 1, 127);
                r = i == 0   ? scram_server_start(&server, hash, m, n)
                    : i == 1 ? scram_client_prove(&client, "secret", 1, m, n)
                    : i == 2 ? scram_server_finish(&server, m, n)
                             : scram_client_finish(&client, m, n);
                if (i == 0 && r >= 0)
                        r = scram_server_challenge(&server, &c, nonce);
        }
        return r >= 0;
}

TEST(any_changed_byte_fails_the_exchange) {
        static const uint8_t salt[SCRAM_SALT_BYTES] = { 3 };
        struct scram_verifier v;
        struct scram_credential c;
        struct random random;

        random_init(&random, 1);
        ASSERT_OK(scram_verifier_make("secret", salt, 1, &v));
        for (unsigned hash = 0; hash < _SCRAM_HASH_MAX; hash++) {
                ASSERT_TRUE(scram_credential_get(&v, sizeof(v), hash, &c));
                ASSERT_OK(scram_credential_check(&c, hash, "secret"));
                ASSERT_ERROR(scram_credential_check(&c, hash, "Secret"), EACCES);
        }
        for (unsigned i = 0; i < 1000; i++)
                ASSERT_EQ(exchange(i % 2 ? SCRAM_SHA_512 : SCRAM_SHA_256, &v, i % 5, &random),
                          i % 5 == 4);
}

TEST(nobody_acts_as_another_user) {
        char user[SCRAM_NAME_MAX + 1], password[PASSWORD_BYTES_MAX + 1];
        struct scram s;

        ASSERT_OK(scram_server_start(&s, SCRAM_SHA_256, TEXT("n,a=ann,n=ann,r=x")));
        ASSERT_ERROR(scram_server_start(&s, SCRAM_SHA_256, TEXT("n,a=root,n=ann,r=x")), EBADMSG);
        ASSERT_OK(plain_parse("ann\0ann\0pw", 10, user, password));
        ASSERT_STREQ(password, "pw");
        ASSERT_ERROR(plain_parse("bob\0ann\0pw", 10, user, password), EBADMSG);
}

static void random_name(struct random *random, const char *alphabet, char name[static 8]) {
        const size_t n = random_between(random, 1, 6);

        for (size_t i = 0; i < n; i++)
                name[i] = alphabet[random_between(random, 0, strlen(alphabet) - 1)];
        name[n] = '\0';
}

static void apply(struct state *s, struct byte_writer *w) {
        const struct entry e = { .kind = ENTRY_ADMIN,
                                 .index = s->index + 1,
                                 .term = 1,
                                 .body = w->data,
                                 .body_bytes = (uint32_t) w->size };

        ASSERT_OK(state_apply(s, &e));
        byte_writer_done(w);
}

TEST(the_index_of_rules_agrees_with_fnmatch_after_a_checkpoint) {
        struct random random;

        random_init(&random, 2);
        for (unsigned round = 0; round < 100; round++) {
                _cleanup_(state_freep) struct state *s = NULL, *copy = NULL;
                _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
                const struct access_user *u;
                char name[8];

                ASSERT_OK(state_new(&s));
                ASSERT_OK(state_new(&copy));
                access_write_user(&w, &(struct access_user){ .name = "ann" });
                for (unsigned i = 0; i < 12; i++) {
                        random_name(&random, "aab*", name);
                        access_write_rule(&w,
                                          "ann",
                                          RESOURCE_TOPIC,
                                          name,
                                          (unsigned) random_between(&random, 0, 4));
                }
                apply(s, &w);
                ASSERT_OK(state_encode(s, &w));
                ASSERT_OK(state_decode(copy, w.data, w.size));
                u = access_find_user(&s->access, "ann");

                for (unsigned i = 0; i < 50; i++) {
                        unsigned expected = 0;

                        random_name(&random, "ab", name);
                        MAP_FOREACH(u->rules + RESOURCE_TOPIC, n) {
                                const struct access_rule *rule =
                                        CONTAINER_OF(n, struct access_rule, by_pattern);

                                expected |= fnmatch(rule->pattern, name, 0) == 0 ? rule->rights : 0;
                        }
                        ASSERT_EQ(access_rule_rights(access_find_user(&copy->access, "ann"),
                                                     RESOURCE_TOPIC,
                                                     name,
                                                     /* filter= */ NULL),
                                  expected);
                }
        }
}
