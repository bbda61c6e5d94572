/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The daemon's TLS: the contexts for clients and for links between nodes, the files that they come
 * from, and the address that TLS clients are given. Failures are logged here.
 */

#include "base/problems.h"
#include "drmqd/config-listeners.h"
#include "drmqd/sockets.h"
#include "loop/tls.h"

struct certificates {
        struct tls_context *clients; /* NULL: no address is a tls:// one */
        struct tls_context *nodes;
        char *advertise; /* of the listener "tls" */
        char *local_ca;  /* the content of tls.ca_file, or NULL */
        uint16_t
                local_port; /* of the listener whose addresses go to clients of the Unix socket; 0: none */
        uint64_t n_failed_handshakes;
        usec_t next_warning_usec, next_renewal_warning_usec;
        struct address given[BROKER_LISTENERS_MAX]; /* the addresses that TLS clients are given */
        size_t n_given;
        const char *
                mismatch; /* why those clients reject the certificate, apart from its dates; or NULL */
};

/* Loads the files that the configuration names, or else the credentials of those names in the
 * directory @credentials, which may be NULL. Call certificates_done() whatever the result.
 * Returns an exit status: EX_OK, EX_CONFIG or EX_OSERR. */
int certificates_open(struct certificates *t,
                      const struct config *c,
                      const char *credentials,
                      bool has_secret);
void certificates_done(struct certificates *t);

/* Adds the listener "tls" for each TLS port that node.advertise_on does not name. @l borrows from @t.
 * Returns an exit status. */
int certificates_add_listeners(struct certificates *t,
                               const struct config *c,
                               const struct sockets *s,
                               struct config_listeners *l);

/* Reads the files again. Return: 0; -EINVAL the old ones stay in use. */
int certificates_reload(struct certificates *t);
void certificates_report(struct certificates *t, struct broker_usage *usage);
/* Why the certificates need attention, or NULL. */
const char *certificates_problem(struct certificates *t);
void certificates_find_problems(struct certificates *t, uint64_t node_id, struct problem_list *l);
/* With tls.issuer_file, replaces a certificate file that is due for renewal. The contexts then reload it. */
void certificates_renew(struct certificates *t, const struct config *c);
/* Compares the certificate with tls.ca_file and with the addresses that clients are given. */
void certificates_compare(struct certificates *t);
