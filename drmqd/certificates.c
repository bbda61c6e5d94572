/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/certificates.h"

#include <stdio.h>
#include <limits.h>
#include <sysexits.h>
#include <unistd.h>

#include "auth/authority.h"
#include "auth/rotation.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/replace-file.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/optional-file.h"

#define WARNING_USEC (10 * USEC_PER_SEC)
#define RENEWAL_WARNING_USEC (3600 * USEC_PER_SEC)
#define EXPIRY_WARNING_DAYS 14
#define SECONDS_PER_DAY INT64_C(86400)

struct files {
        char *certificate, *key, *client_ca, *node_ca;
};

static void files_done(struct files *f) {
        mem_free(f->certificate);
        mem_free(f->key);
        mem_free(f->client_ca);
        mem_free(f->node_ca);
}

static int start_failed(const char *text) {
        log_event(LOG_ERR, DRMQ_MESSAGE_START_FAILED, NULL, "Invalid TLS configuration: %s", text);
        return EX_CONFIG;
}

static int no_memory(void) {
        log_event(
                LOG_ERR, DRMQ_MESSAGE_START_FAILED, FIELDS(FIELD_ERROR(-ENOMEM)), "Out of memory");
        return EX_OSERR;
}

/* The context that has the certificate, if any has. */
static struct tls_context *main_context(const struct certificates *t) {
        return t->clients ?: t->nodes;
}

static void warn_of_expiry(const struct certificates *t) {
        const int64_t expiry = tls_context_expiry(main_context(t));
        const int64_t left = expiry - now_wall_ms() / 1000;
        const char *path = tls_context_config(main_context(t))->certificate_file;

        if (expiry != 0 && left < EXPIRY_WARNING_DAYS * SECONDS_PER_DAY)
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CERTIFICATE_PROBLEM,
                          FIELDS(FIELD_FILE(path)),
                          "The certificate in %s %s; replace the file to renew it",
                          path,
                          left < 0 ? "has expired" : "expires in less than two weeks");
}

void certificates_compare(struct certificates *t) {
        _cleanup_(mem_freep) char *chain = NULL;
        const char *path, *mismatch = NULL, *detail = NULL;

        /* The file is the certificate in use only if it was accepted. */
        if (!t->clients || tls_context_problem(t->clients))
                return;
        path = tls_context_config(t->clients)->certificate_file;
        if (fs_read_file(path, PEM_BYTES_MAX, &chain, NULL) < 0)
                return;

        if (t->local_ca && (detail = certificate_check(chain, /* key= */ NULL, t->local_ca)))
                mismatch = "the TLS certificate is not trusted by tls.ca_file";
        for (size_t i = 0; !mismatch && i < t->n_given; i++)
                if (t->given[i].host && !certificate_covers(chain, t->given[i].host)) {
                        mismatch =
                                "the TLS certificate does not cover the name that clients are given";
                        detail = t->given[i].host;
                }
        if (mismatch && mismatch != t->mismatch)
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CERTIFICATE_PROBLEM,
                          FIELDS(FIELD_FILE(path)),
                          "Clients will reject %s: %s (%s)",
                          path,
                          mismatch,
                          detail);
        t->mismatch = mismatch;
}

static void on_change(void *userdata, const char *text) {
        if (text) {
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CERTIFICATE_PROBLEM,
                          NULL,
                          "Keeping the old TLS certificates: %s",
                          text);
                return;
        }
        log_info("Reloaded the TLS certificates");
        warn_of_expiry(userdata);
        certificates_compare(userdata);
}

static void on_failure(void *userdata, const char *remote, const char *text) {
        struct certificates *t = userdata;
        const usec_t now = now_monotonic_usec();

        t->n_failed_handshakes++;
        if (now < t->next_warning_usec) {
                log_debug("TLS handshake with %s failed: %s", remote, text);
                return;
        }
        t->next_warning_usec = usec_add(now, WARNING_USEC);
        log_event(LOG_WARNING,
                  DRMQ_MESSAGE_TLS_HANDSHAKE_FAILED,
                  FIELDS(FIELD_PEER(remote)),
                  "TLS handshake with %s failed: %s",
                  remote,
                  text);
}

static int
open_context(struct certificates *t, struct tls_config config, struct tls_context **ret) {
        char text[TLS_TEXT_MAX];

        config.on_change = on_change;
        config.on_failure = on_failure;
        config.userdata = t;
        if (tls_context_new(&config, ret) < 0)
                return no_memory();
        /* A node without files makes its temporary certificate when it first needs one. */
        if (config.certificate_file && tls_context_load(*ret, text) < 0)
                return start_failed(text);
        return EX_OK;
}

static const struct address *first_tls_address(const struct config *c) {
        for (size_t i = 0; i < c->n_listen; i++)
                if (c->listen[i].is_tls)
                        return c->listen + i;
        return NULL;
}

static bool is_reachable(const char *address) {
        _cleanup_(address_done) struct address a = {};

        return parse_address(address, TLS_DEFAULT_PORT, &a) >= 0 && a.host && a.port != 0 &&
               !address_is_any(&a);
}

static const char *check_files(const struct config *c, const struct files *f, bool has_secret) {
        if (!f->certificate && first_tls_address(c))
                return "node.listen has a tls:// address, but tls.certificate_file is not set";
        if (!f->certificate && f->node_ca)
                return "tls.node_ca_file is set, but tls.certificate_file is not";
        if (f->node_ca && !has_secret)
                return "tls.node_ca_file needs a cluster secret too (cluster.secret_file)";
        if (!f->certificate && f->key)
                return "tls.key_file is set, but tls.certificate_file is not";
        if (c->broker.requires_tls && !first_tls_address(c))
                return "tls.required is set, but node.listen has no tls:// address";
        if (c->broker.requires_tls && !has_secret && (c->peers || c->join))
                return "in a cluster, tls.required needs a secret (cluster.secret_file)";
        if (c->broker.requires_tls && has_secret && !c->tls.ca_file)
                return "in a cluster, tls.required needs tls.ca_file";
        if (c->tls.ca_file && !first_tls_address(c))
                return "tls.ca_file is set, but node.listen has no tls:// address";
        if (c->tls.issuer_file && (!c->tls.certificate_file || !c->tls.key_file ||
                                   streq(c->tls.certificate_file, c->tls.key_file)))
                return "tls.issuer_file needs tls.certificate_file and a separate tls.key_file";
        if (c->tls.issuer_file && access(c->tls.issuer_file, R_OK) < 0)
                return "tls.issuer_file cannot be read";
        if (c->tls.requires_certificate && !f->client_ca)
                return "tls.require_client_certificate needs tls.client_ca_file";
        if (c->tls.advertise && !is_reachable(c->tls.advertise))
                return "tls.advertise must be a host and a port that clients can connect to";
        if (c->tls.advertise && !first_tls_address(c))
                return "tls.advertise is set, but node.listen has no tls:// address";
        return NULL;
}

static int read_local_ca(struct certificates *t, const char *path) {
        if (fs_read_file(path, PEM_BYTES_MAX, &t->local_ca, NULL) < 0)
                return start_failed("tls.ca_file cannot be read");
        if (!strstr(t->local_ca, "BEGIN CERTIFICATE") || strstr(t->local_ca, "PRIVATE KEY"))
                return start_failed(
                        "tls.ca_file must contain PEM certificates, and no private key");
        return EX_OK;
}

/* A crash in a rotation can leave the new key with the old certificate, and the new certificate beside that. */
static void complete_change(const struct config *c) {
        _cleanup_(mem_freep) char *chain = NULL, *key = NULL,
                                  *next = mem_asprintf("%s" INCOMING_SUFFIX,
                                                       c->tls.certificate_file);

        if (!next || fs_read_file(next, PEM_BYTES_MAX, &chain, NULL) < 0 ||
            fs_read_file(c->tls.key_file, PEM_BYTES_MAX, &key, NULL) < 0)
                return;
        /* The chain ends with its own CA. */
        if (!certificate_check(chain, key, chain) && rename(next, c->tls.certificate_file) >= 0)
                log_info("Completed the replacement of %s", c->tls.certificate_file);
}

int certificates_open(struct certificates *t,
                      const struct config *c,
                      const char *credentials,
                      bool has_secret) {
        _cleanup_(files_done) struct files f = {};
        const char *problem;
        int r;

        if (optional_file_find(
                    c->tls.certificate_file, credentials, "tls-certificate", &f.certificate) < 0 ||
            optional_file_find(c->tls.key_file, credentials, "tls-key", &f.key) < 0 ||
            optional_file_find(c->tls.client_ca_file, credentials, "tls-client-ca", &f.client_ca) <
                    0 ||
            optional_file_find(c->tls.node_ca_file, credentials, "tls-node-ca", &f.node_ca) < 0)
                return EX_CONFIG;
        problem = check_files(c, &f, has_secret);
        if (problem)
                return start_failed(problem);
        if (c->tls.issuer_file)
                complete_change(c);

        r = open_context(t,
                         (struct tls_config){ .role = TLS_NODE,
                                              .certificate_file = f.certificate,
                                              .key_file = f.key,
                                              .ca_file = f.node_ca },
                         &t->nodes);
        if (r == EX_OK && c->tls.ca_file)
                r = read_local_ca(t, c->tls.ca_file);
        /* Clients of another node's socket have a ticket instead of a certificate: see conn_transport_error(). */
        if (r == EX_OK && first_tls_address(c))
                r = open_context(
                        t,
                        (struct tls_config){ .role = TLS_SERVER,
                                             .certificate_file = f.certificate,
                                             .key_file = f.key,
                                             .ca_file = f.client_ca,
                                             .requires_certificate =
                                                     c->tls.requires_certificate && !t->local_ca },
                        &t->clients);
        if (r == EX_OK)
                warn_of_expiry(t);
        return r;
}

void certificates_done(struct certificates *t) {
        t->clients = tls_context_free(t->clients);
        t->nodes = tls_context_free(t->nodes);
        t->local_ca = mem_free(t->local_ca);
        t->advertise = mem_free(t->advertise);
        while (t->n_given > 0)
                address_done(t->given + --t->n_given);
}

/* Prefers a name that the operator has written, because that is what the certificate is for. */
static char *advertised_address(const struct config *c, uint16_t port) {
        const struct config_key *k = config_key_find("node.advertise", strlen("node.advertise"));
        _cleanup_(address_done) struct address given = {};
        struct address a = { .host = first_tls_address(c)->host, .port = port };
        char host_name[HOST_NAME_MAX + 1] = "localhost";

        if (c->tls.advertise)
                return parse_address(c->tls.advertise, port, &given) < 0 ? NULL
                                                                         : format_address(&given);
        if ((c->origins[k - config_keys].source != CONFIG_DEFAULT || address_is_any(&a)) &&
            parse_address(c->advertise, port, &given) >= 0 && given.host)
                a.host = given.host;
        if (address_is_any(&a)) {
                (void) gethostname(host_name, sizeof(host_name) - 1);
                a.host = host_name;
        }
        return format_address(&a);
}

static bool has_listener(const struct config_listeners *l, uint16_t port) {
        for (size_t i = 0; i < l->n; i++)
                if (l->items[i].port == port)
                        return true;
        return false;
}

static bool is_tls_port(const struct sockets *s, uint16_t port) {
        for (size_t i = 0; i < s->n; i++)
                if (s->is_tls[i] && listener_port(s->listeners[i]) == port)
                        return true;
        return false;
}

int certificates_add_listeners(struct certificates *t,
                               const struct config *c,
                               const struct sockets *s,
                               struct config_listeners *l) {
        for (size_t i = 0; i < s->n; i++) {
                const uint16_t port = listener_port(s->listeners[i]);

                if (t->local_ca && s->is_tls[i] && (t->local_port == 0 || !has_listener(l, port)))
                        t->local_port = port;
                if (!s->is_tls[i] || has_listener(l, port))
                        continue;
                if (l->n == BROKER_LISTENERS_MAX)
                        return start_failed("node.advertise_on and the tls:// addresses of "
                                            "node.listen make too many listeners");
                if (!t->advertise)
                        t->advertise = advertised_address(c, port);
                if (!t->advertise)
                        return no_memory();
                l->items[l->n++] = (struct broker_listener){ "tls", port, t->advertise };
        }
        for (size_t i = 0; i < l->n; i++)
                if (is_tls_port(s, l->items[i].port) &&
                    parse_address(l->items[i].address, TLS_DEFAULT_PORT, t->given + t->n_given) >=
                            0)
                        t->n_given++;
        certificates_compare(t);
        return EX_OK;
}

int certificates_reload(struct certificates *t) {
        char text[TLS_TEXT_MAX];
        int r;

        if (!tls_context_config(t->nodes)->certificate_file)
                return 0;

        r = t->clients ? tls_context_load(t->clients, text) : 0;
        if (r >= 0)
                r = tls_context_load(t->nodes, text);
        on_change(t, r < 0 ? text : NULL);
        return r;
}

void certificates_report(struct certificates *t, struct broker_usage *usage) {
        tls_context_refresh(main_context(t));
        usage->certificate_expiry = tls_context_expiry(main_context(t));
        usage->n_failed_handshakes = t->n_failed_handshakes;
}

const char *certificates_problem(struct certificates *t) {
        return tls_context_problem(t->clients) ?: tls_context_problem(t->nodes) ?: t->mismatch;
}

void certificates_find_problems(struct certificates *t, uint64_t node_id, struct problem_list *l) {
        int64_t left;

        if (!tls_context_config(main_context(t))->certificate_file)
                return;
        if (tls_context_is_outdated(t->clients))
                problem_add(l,
                            PROBLEM_TLS_UNAVAILABLE,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "no client can connect over TLS");
        tls_context_refresh(main_context(t));
        left = tls_context_expiry(main_context(t)) - now_wall_ms() / 1000;
        if (left > 0 && left < EXPIRY_WARNING_DAYS * SECONDS_PER_DAY)
                problem_add(l,
                            PROBLEM_CERTIFICATE_EXPIRING,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "the TLS certificate expires in less than two weeks");
}

void certificates_renew(struct certificates *t, const struct config *c) {
        _cleanup_(mem_freep) char *issuer = NULL, *old = NULL, *renewed = NULL;
        const char *path = c->tls.certificate_file;
        int r;

        if (!c->tls.issuer_file || !path || !c->tls.key_file || streq(path, c->tls.key_file))
                return;

        r = fs_read_file(c->tls.issuer_file, PEM_BYTES_MAX, &issuer, NULL);
        if (r >= 0)
                r = fs_read_file(path, PEM_BYTES_MAX, &old, NULL);
        if (r >= 0)
                r = authority_renew(issuer, old, &renewed);
        if (r == 0)
                return;
        if (r > 0)
                r = replace_file(path, renewed, 0644, OWNER_UNCHANGED);
        if (r >= 0)
                log_info("Renewed the certificate in %s", path);
        else if (now_monotonic_usec() >= t->next_renewal_warning_usec) {
                t->next_renewal_warning_usec = now_monotonic_usec() + RENEWAL_WARNING_USEC;
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CERTIFICATE_PROBLEM,
                          FIELDS(FIELD_FILE(path)),
                          "Cannot renew the certificate in %s with %s: %s",
                          path,
                          c->tls.issuer_file,
                          r == -EKEYREJECTED ? "another CA has signed it" : strerrordesc_np(-r));
        }
}
