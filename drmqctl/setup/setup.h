/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs of "drmqctl cluster". They return 0, or a negative errno after logging it. */

#include "drmqctl/setup/machine.h"
#include "auth/rotation.h"

#define PLAIN_DEFAULT_PORT 9092u

int setup_init(struct machine *m, struct view *v, usec_t lifetime_usec);
int setup_token(const struct machine *m, struct view *v, usec_t lifetime_usec);
int setup_join(struct machine *m,
               struct view *v,
               const char *address,
               const char *token,
               uint64_t replaced_id);
/* @address and @peers may be NULL. */
int setup_change_address(struct machine *m, struct view *v, const char *address, const char *peers);

struct rotate_options {
        bool has_kind;      /* otherwise the state is shown */
        enum key_kind kind; /* _KEY_KIND_MAX: all */
        bool is_finishing, is_forced, is_preparing;
};
int setup_rotate(const struct machine *m, struct view *v, const struct rotate_options *o);

/* Takes the CA and the TLS address from a running node that was configured by hand. */
int setup_adopt(struct machine *m, struct view *v);
/* Checks that such a node, and its cluster, can admit a machine with "cluster join". */
int setup_check_adopted(const struct machine *m, struct view *v);

enum client_format {
        CLIENT_DRMQ,
        CLIENT_LIBRDKAFKA,
        CLIENT_JAVA,
        CLIENT_AWS,
        CLIENT_JOBS,
        CLIENT_KAFKAJS
};
int setup_client(const struct machine *m,
                 struct view *v,
                 const char *user,
                 const char *dir,
                 enum client_format format,
                 const char *password_file,
                 const char *gateway);

/* Checks the address and the existing configuration, and chooses the address to listen on. */
int setup_check(struct machine *m, bool is_member);
/* Sets m->advertise from the configuration. */
int setup_load_address(struct machine *m);
/* Replaces the view's client. @ca is a PEM text. */
int setup_connect_tls(struct view *v, const char *address, const char *ca);
/* Sets *@ret to NULL if there is no such user. */
int setup_find_user(drmq_client *c, const char *name, const struct drmq_user_info **ret);

/* Fetches the CA with this fingerprint from a node's TLS handshake, unless *@ca is set already. Also returns the IP
 * address from which this machine has reached that node. */
int setup_discover(const struct address *node,
                   const char *fingerprint,
                   usec_t timeout_usec,
                   const char **ca,
                   const char **ret_ip);
/* Checks that the running node answers at its name from this machine. */
int setup_check_answers(const struct machine *m);

/* Chooses the name to advertise for a machine that connects from @source. With the private CA, its other names are certified too. */
int setup_choose_name(struct machine *m,
                      drmq_client *node,
                      const char *source,
                      const char *certificate);
/* Asks another node about the advertised name. Unless @is_listening, only an unknown name is an error. */
int setup_check_reach(const struct machine *m,
                      drmq_client *node,
                      const char *who,
                      bool is_listening);
/* Runs the checks of the name on this machine and on the other nodes. The view is connected to the local node. */
int setup_check_name(const struct machine *m, struct view *v, bool is_listening);
/* Waits until the local node has found its gateway ready, because it is degraded until then. Warns if it does not. */
void setup_await_gateway(drmq_client *node);

/* settings.c. An unset key is "none", and an unset path is NULL. */
int setup_get(struct view *v, const char *name, const char **ret);
int setup_get_path(struct view *v, const char *name, const char **ret);
/* The URL of this machine's gateway, or NULL. @value is that of node.gateway. */
int setup_gateway_url(const struct machine *m, const char *value, const char **ret);
