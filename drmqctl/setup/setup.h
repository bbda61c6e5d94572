/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs of "drmqctl cluster". They return 0, or a negative errno after logging it. */

#include "drmqctl/setup/machine.h"

#define PLAIN_DEFAULT_PORT 9092u

int setup_init(struct machine *m, struct view *v, usec_t lifetime_usec);
int setup_token(const struct machine *m, struct view *v, usec_t lifetime_usec);
int setup_join(struct machine *m,
               struct view *v,
               const char *address,
               const char *token,
               uint64_t replaced_id);

enum client_format { CLIENT_DRMQ, CLIENT_LIBRDKAFKA, CLIENT_JAVA, CLIENT_AWS };
int setup_client(const struct machine *m,
                 struct view *v,
                 const char *user,
                 const char *dir,
                 enum client_format format,
                 const char *password_file);

/* Checks the address and the existing configuration, and chooses the address to listen on. */
int setup_check(struct machine *m, bool is_member);
/* Replaces the view's client. @ca is a PEM text. */
int setup_connect_tls(struct view *v, const char *address, const char *ca);
/* Sets *@ret to NULL if there is no such user. */
int setup_find_user(drmq_client *c, const char *name, const struct drmq_user_info **ret);

/* Fetches the CA with this fingerprint from a node's TLS handshake, unless *@ca is set already. Also returns the name
 * or address by which that node can reach this machine. */
int setup_discover(const struct address *node,
                   const char *fingerprint,
                   usec_t timeout_usec,
                   const char **ca,
                   const char **ret_host);
