/* SPDX-License-Identifier: Apache-2.0 */

/* The TLS settings of a client. If its brokers are tls:// addresses, all its connections use TLS. */

#include <stdlib.h>

#include "api/api.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "loop/tls.h"

static const char *or_environment(const char *value, const char *name) {
        if (!value)
                value = secure_getenv(name);
        return value && *value ? value : NULL;
}

static int new_context(const char *ca_text,
                       const char *ca_file,
                       const char *certificate_file,
                       const char *key_file,
                       struct tls_context **ret) {
        return tls_context_new(
                &(struct tls_config){
                        .role = TLS_CLIENT,
                        .ca_text = ca_text,
                        .ca_file = ca_text ? NULL : or_environment(ca_file, "DRMQ_CA"),
                        .certificate_file = or_environment(certificate_file, "DRMQ_CERT"),
                        .key_file = or_environment(key_file, "DRMQ_CERT_KEY"),
                },
                ret);
}

int client_init_tls(struct client_shared *s) {
        int r;

        for (size_t i = 1; i < s->n_addresses; i++)
                if (s->addresses[i].is_tls != s->addresses[0].is_tls)
                        return -EINVAL;
        if (!s->addresses[0].is_tls)
                return 0;

        r = new_context(NULL, NULL, NULL, NULL, &s->tls);
        io_loop_set_client_tls(s->loop, s->tls);
        return r;
}

static void use_context(struct client_shared *s, struct tls_context *context) {
        tls_context_free(s->tls);
        s->tls = context;
        io_loop_set_client_tls(s->loop, context);
}

const char *client_learned_ca(const drmq_client *c) {
        return c->shared->tls ? tls_context_config(c->shared->tls)->ca_text ?: "" : "";
}

int client_trust(void *client, const char *ca) {
        const drmq_client *c = client;
        struct tls_context *context;

        if (!ca[0] || streq(ca, client_learned_ca(c)))
                return 0;
        if (new_context(ca, NULL, NULL, NULL, &context) < 0)
                return -ENOMEM;
        use_context(c->shared, context);
        return 0;
}

char *client_keep_address(drmq_client *c, const char *address) {
        _cleanup_(mem_freep) char *text = NULL;

        if (!c->shared->tls || !*address || strncmp(address, "unix:", strlen("unix:")) == 0)
                return client_keep_string(c, address);
        text = mem_asprintf(TLS_SCHEME "%s", address);
        return text ? client_keep_string(c, text) : NULL;
}

_public_ int drmq_client_set_tls(drmq_client *c,
                                 const char *ca_file,
                                 const char *certificate_file,
                                 const char *key_file) {
        _cleanup_(tls_context_freep) struct tls_context *context = NULL;
        char text[TLS_TEXT_MAX];

        assert_return(c, -EINVAL);

        if (!c->shared->addresses[0].is_tls) {
                client_say(c, "the brokers are not " TLS_SCHEME " addresses");
                return -EPROTOTYPE;
        }
        /* A certificate is an identity, which must not change for the other clients. */
        if (c->link.next != c->link.prev) {
                client_say(c,
                           "the client shares its TLS settings with other clients; "
                           "set them before calling drmq_client_new_shared()");
                return -EBUSY;
        }
        if (new_context(NULL, ca_file, certificate_file, key_file, &context) < 0)
                return client_no_memory(c);
        if (tls_context_config(context)->key_file &&
            !tls_context_config(context)->certificate_file) {
                client_say(c, "a private key was given without a certificate");
                return -EINVAL;
        }
        if (tls_context_load(context, text) < 0) {
                client_say(c, "%s", text);
                return -EINVAL;
        }

        use_context(c->shared, TAKE_PTR(context));
        return 0;
}
