/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The OpenID Connect provider whose tokens this node accepts: its settings, and a cache of its keys. Each node
 * fetches the keys itself. The process layer does the HTTP requests and the cryptography, in jobs that own a copy of
 * all that they read (broker_events.fetch_issuer and .verify_token).
 *
 *  I1  At most one fetch runs, and two begin at least ISSUER_PAUSE_USEC apart unless the settings have changed.
 *  I2  A failed fetch keeps the keys. A successful one replaces them, so a key that the issuer has withdrawn is gone.
 *  I3  If a setting that gives tokens their meaning changes, the sessions of all outside users end.
 */

#include "auth/oidc.h"
#include "base/problems.h"
#include "drmqd/core/node/config.h"
#include "io/io.h"
#include "state/cluster/access.h"

#define ISSUER_PAUSE_USEC (3 * USEC_PER_SEC)
#define ISSUER_ERROR_MAX 512u

struct broker;

/* Strings are padded with NULs, so that they can be compared with memcmp(). */
struct issuer_settings {
        struct token_rules {
                char issuer[OIDC_TEXT_MAX + 1]; /* empty: there is none */
                char audience[OIDC_TEXT_MAX + 1];
                char user_claim[OIDC_TEXT_MAX + 1], groups_claim[OIDC_TEXT_MAX + 1];
        } rules;
        char client_id[OIDC_TEXT_MAX + 1], scope[OIDC_TEXT_MAX + 1], ca_file[OIDC_TEXT_MAX + 1];
};

struct issuer_metadata {
        char *keys; /* a JSON array of public keys, or NULL; mem_free() */
        char authorization_endpoint[OIDC_URL_MAX], token_endpoint[OIDC_URL_MAX];
};

/* fetch_issuer() returns 0 with the result, or a negative errno with the error. */
struct issuer_fetch {
        struct issuer_settings settings;
        struct issuer_metadata result;
        char error[ISSUER_ERROR_MAX];
};

/* verify_token() returns 0, -ENOMEM, or one of these with the error: -EACCES; -ENOKEY if other keys could help. */
struct token_check {
        struct token_rules rules;
        char *keys; /* may be NULL */
        int64_t now_ms;
        char token[OIDC_TOKEN_BYTES_MAX];
        size_t token_bytes;

        char user[USER_NAME_MAX + 1];           /* after a failure, as claimed, or empty */
        char groups[OIDC_GROUPS_BYTES_MAX + 1]; /* see struct acl_client */
        int64_t expires_ms;
        char error[ISSUER_ERROR_MAX]; /* printable ASCII */
};

struct issuer {
        struct broker *broker;
        struct issuer_settings settings;
        usec_t refresh_usec;
        struct issuer_metadata metadata;
        uint64_t n_begun, n_ended; /* fetches; n_ended is the number of the last one that ended */
        usec_t begun_usec;
        bool is_wanted;  /* a login waits for the next fetch */
        bool has_failed; /* the last fetch */
        bool is_frozen;  /* for a drill: nothing is fetched */
        struct io_timer timer;
        struct io_job job;
        struct issuer_fetch fetch;
};

/* Returns NULL without memory. */
struct issuer *issuer_new(struct broker *b);
struct issuer *issuer_free(struct issuer *i);
void issuer_configure(struct issuer *i, const struct oidc_config *config);
bool issuer_is_set(const struct broker *b);
/* Fetches the keys as soon as I1 allows. */
void issuer_want_keys(struct issuer *i);
void issuer_find_problems(const struct broker *b, struct problem_list *l);
