/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The client's side of a login (drmqd/core/front/login.h). A session logs in after its greeting, before it
 * counts as up. A password is proved with SCRAM-SHA-256, and the node must prove itself in return.
 * A login that expires is renewed on its connection when the credentials have another token. */

#include "auth/gateway-hints.h"
#include "auth/oidc.h"
#include "auth/scram.h"
#include "io/io.h"
#include "proto/frame.h"

#define LOGIN_TEXT_MAX 512u
#define LOGIN_CORRELATION UINT64_MAX

enum credentials_kind {
        CREDENTIALS_NONE, /* the transport says who the client is */
        CREDENTIALS_PASSWORD,
        CREDENTIALS_TOKEN,
        CREDENTIALS_ANONYMOUS,
        CREDENTIALS_BROKEN, /* they could not be loaded, and `secret` says why */
};

/* Zero-initialize it. */
struct credentials {
        enum credentials_kind kind;
        char *user, *secret;
        /* The file that `secret` came from, or NULL. Each login tries its current content first, and then
         * `secret`, so the file may change before the cluster does. */
        char *path;
        int (*read_secret)(const char *path, char ret[static OIDC_TOKEN_BYTES_MAX + 1]);
        usec_t end_usec; /* when `secret` expires, according to a node; 0: never, or unknown */
        /* Optional. It is told why a renewal has failed. */
        void (*on_notice)(const char *text, void *userdata);
        void *notice_userdata;
        const char *client_name; /* borrowed; may be NULL */
        struct gateway_hints
                *hints; /* borrowed; NULL: the client does not act for a gateway's caller */
        char forwarded_for[64];
        bool is_remote; /* see LoginRequest */
        /* From a node's Unix socket. Used for TCP connections if there are no other credentials. */
        char *ticket_user, *ticket_password;
};

/* These copy the strings, which may be NULL. credentials_set() forgets the path. Return: 0; -ENOMEM. */
int credentials_set(struct credentials *c,
                    enum credentials_kind kind,
                    const char *user,
                    const char *secret);
int credentials_set_ticket(struct credentials *c, const char *user, const char *password);
void credentials_done(struct credentials *c);

/* Takes the hint from a response of type FRAME_ERROR. @c may be NULL. */
void credentials_note_error(const struct credentials *c, const struct frame *response);

struct login;

/* Queues the first request on @out. @c may be NULL.
 * Return: 0, and NULL in @ret if no login is needed; -EACCES, with the reason in @text; -ENOMEM. */
int login_start(struct credentials *c,
                struct io_stream *stream,
                struct frame_queue *out,
                struct login **ret,
                char text[static LOGIN_TEXT_MAX]);
/* Return: 1 logged in; 0 the next request is queued; a negative errno. If a new attempt cannot be expected to
 * do better, @text says why, and the error is -EACCES, -EKEYREJECTED, -EUSERS or -EOPNOTSUPP.
 * Otherwise @text is empty. */
int login_continue(struct login *l,
                   const struct frame *response,
                   struct frame_queue *out,
                   char text[static LOGIN_TEXT_MAX]);

/* After the login: when to call login_renew(), or USEC_INFINITY if the login does not expire. */
usec_t login_next_usec(const struct login *l);
/* Queues a renewal on @out if there is a new token. Return: 0; -ENOMEM. */
int login_renew(struct login *l, struct frame_queue *out);
/* Takes @response if it is that of a renewal. If the renewal has failed, the old login lasts until it expires. */
void login_take_renewal(struct login *l, const struct frame *response);

struct login *login_free(struct login *l);
