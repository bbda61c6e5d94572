/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The list of brokers. Knows nothing of connections.
 *
 * I1: n > 0 and next < n.
 */

#include "client/bootstrap.h"

#include <stdio.h>

#include "auth/oidc.h"
#include "base/alloc.h"
#include "base/text/format.h"

static int address_copy(const struct address *a, struct address *ret) {
        struct address copy = { .port = a->port, .is_tls = a->is_tls };

        if (a->path) {
                copy.path = mem_strdup(a->path);
                if (!copy.path)
                        return -ENOMEM;
        } else {
                copy.host = mem_strdup(a->host);
                if (!copy.host)
                        return -ENOMEM;
        }

        *ret = copy;
        return 0;
}

int bootstrap_init(struct bootstrap *b, struct io *io, const struct address *addresses, size_t n) {
        struct bootstrap made = { .n = n };
        int r;

        assert(b);
        assert(addresses);
        assert(n > 0); /* I1 */

        made.addresses = new0(struct address, n);
        made.errors = new0(int, n);
        made.n_addresses = new0(unsigned, n);
        made.n_useless = new0(unsigned, n);
        made.texts = new0(char *, n);
        if (!made.addresses || !made.errors || !made.n_addresses || !made.n_useless ||
            !made.texts) {
                bootstrap_done(&made);
                return -ENOMEM;
        }

        for (size_t i = 0; i < n; i++) {
                r = address_copy(&addresses[i], &made.addresses[i]);
                if (r < 0) {
                        bootstrap_done(&made);
                        return r;
                }
        }

        /* Fisher and Yates. */
        for (size_t i = n - 1; i > 0; i--) {
                size_t k = (size_t) (io_random_u64(io) % (i + 1));
                struct address a = made.addresses[i];

                made.addresses[i] = made.addresses[k];
                made.addresses[k] = a;
        }
        made.next = n - 1; /* bootstrap_next() moves first */

        *b = made;
        return 0;
}

void bootstrap_done(struct bootstrap *b) {
        if (!b)
                return;

        for (size_t i = 0; b->addresses && i < b->n; i++)
                address_done(&b->addresses[i]);
        for (size_t i = 0; b->texts && i < b->n; i++)
                mem_free(b->texts[i]);
        b->texts = mem_free(b->texts);
        b->addresses = mem_free(b->addresses);
        b->errors = mem_free(b->errors);
        b->n_addresses = mem_free(b->n_addresses);
        b->n_useless = mem_free(b->n_useless);
        b->n = 0;
}

const struct address *bootstrap_next(struct bootstrap *b) {
        b->next = (b->next + 1) % b->n;
        return &b->addresses[b->next];
}

void bootstrap_result(struct bootstrap *b, int error, const struct io_stream *s) {
        const unsigned n_addresses = s ? s->n_addresses : 0;

        assert(error <= 0);

        b->errors[b->next] = error;
        b->n_addresses[b->next] = n_addresses;
        mem_free(b->texts[b->next]);
        b->texts[b->next] = s && s->error_text ? mem_strdup(s->error_text) : NULL;
        if (error == 0)
                return;
        if (s && s->address != 0)
                b->addresses[b->next].avoided = s->address;
        /* Never counted anew: names would take turns in having untried ones, and no round be the last. */
        b->n_useless[b->next] += n_addresses > 0;
}

size_t bootstrap_n_places(const struct bootstrap *b, const struct io_stream *s) {
        size_t n = 0;

        for (size_t i = 0; i < b->n; i++) {
                size_t k = b->n_addresses[i];

                if (s && i == b->next)
                        k = MAX(k, (size_t) s->n_addresses);
                n += MAX(k, (size_t) 1);
        }
        return n;
}

const struct address *bootstrap_current(const struct bootstrap *b) {
        return &b->addresses[b->next];
}

bool bootstrap_is_exhausted(const struct bootstrap *b) {
        if (b->next != b->n - 1)
                return false;
        for (size_t i = 0; i < b->n; i++)
                if (b->errors[i] == 0 || b->n_useless[i] < b->n_addresses[i])
                        return false;
        return true;
}

static const char *error_words(int error) {
        switch (-error) {
        case ENXIO:
                return "unknown host name";
        case EPROTO:
                return "does not speak DRMQ";
        case EPROTONOSUPPORT:
                return "speaks another version of the protocol";
        case ENOPROTOOPT:
                return "expects TLS; put " TLS_SCHEME " before its address";
        case ENOENT:
                return "no such socket";
        case EREMCHG:
                return "belongs to another cluster";
        case EUNATCH:
                return "does not belong to a cluster yet, or waits for an upgrade";
        case EAGAIN:
                return "cannot verify logins yet; the cluster may have no quorum";
        case ENOKEY:
                return OIDC_NO_KEYS;
        case ECONNRESET:
                return "closed the connection";
        default:
                return strerrordesc_np(-error) ?: "unknown error";
        }
}

int bootstrap_describe(const struct bootstrap *b, char *dest, size_t n_dest) {
        bool all_permission = true, all_protocol = true, any_unborn = false, any_tls = false;
        bool any_keys = false;
        size_t at = 0;
        int n;

        assert(n_dest > 0);

        n = snprintf(dest, n_dest, "cannot reach any broker (tried ");
        at = MIN((size_t) n, n_dest - 1);
        for (size_t i = 0; i < b->n; i++) {
                int e = b->errors[i];
                char *name = format_address(&b->addresses[i]);

                n = snprintf(dest + at,
                             n_dest - at,
                             "%s%s: %s",
                             i > 0 ? ", " : "",
                             name ?: "?",
                             b->texts[i]
                                     ?: e < 0 ? error_words(e)
                                              : "no response");
                mem_free(name);
                at = MIN(at + (size_t) n, n_dest - 1);

                all_permission = all_permission && (e == -EACCES || e == -EPERM);
                all_protocol = all_protocol &&
                               (e == -EPROTO || e == -EPROTONOSUPPORT || e == -ENOPROTOOPT);
                any_unborn = any_unborn || e == -EUNATCH;
                any_keys = any_keys || e == -ENOKEY;
                any_tls = any_tls || e == IO_TLS_FAILED || e == -ENOPROTOOPT;
        }
        if (any_tls) {
                (void) snprintf(dest + at, n_dest - at, "); see \"TLS\" in drmq(7)");
                return all_protocol ? -EPROTO : -EPERM;
        }
        (void) snprintf(
                dest + at,
                n_dest - at,
                "); %s",
                all_permission
                        ? "join the socket's group (drmq for a system service), or connect over TCP"
                : all_protocol ? "is that a DRMQ port?"
                : any_keys     ? "the node's journal has the cause"
                : any_unborn   ? "start the remaining nodes to bootstrap the cluster"
                               : "is drmqd running?");

        return all_permission ? -EPERM : all_protocol ? -EPROTO : -ENOTCONN;
}
