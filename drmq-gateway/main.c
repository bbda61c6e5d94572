/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-gateway: the HTTP API of DRMQ. Options, start and stop. */

#include <signal.h>
#include <stdlib.h>
#include <systemd/sd-daemon.h>
#include <sysexits.h>

#include "base/fs.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/options.h"
#include "cli/memory-limit.h"
#include "loop/journal.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/server/https.h"
#include "drmq-gateway/server/listen.h"
#include "drmq-gateway/server/routes.h"
#include "drmq-gateway/server/server.h"

enum {
        ARG_LISTEN = OPTION_LONG(0),
        ARG_ADDRESS_FILE,
        ARG_HTTPS_CERT,
        ARG_HTTPS_KEY,
        ARG_OIDC_CA,
        ARG_OIDC_SECRET_FILE,
        ARG_ALLOW_HOST,
        ARG_ALLOW_ORIGIN,
        ARG_TIMEOUT,
        ARG_CLIENT_TIMEOUT,
        ARG_MAX_BODY,
        ARG_MAX_MEMORY,
        ARG_MAX_CONNECTIONS,
        ARG_ENCRYPTED_DISKS,
        ARG_LIST_ROUTES,
        ARG_OPENAPI,
};

static const struct option_spec options[] = {
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        { ARG_ADDRESS_FILE,
          "address-file",
          "FILE",
          "also use the nodes that are listed in FILE",
          NULL },
        OPTIONS_TLS,
        { ARG_LISTEN,
          "listen",
          "ADDRESS",
          "listen on host:port or unix:/path (default " LISTEN_DEFAULT ")",
          NULL },
        { ARG_HTTPS_CERT, "https-cert", "FILE", "serve HTTPS with this certificate", NULL },
        { ARG_HTTPS_KEY, "https-key", "FILE", "the private key of --https-cert", NULL },
        { ARG_OIDC_CA, "oidc-ca", "FILE", "trust these CAs for the identity provider", NULL },
        { ARG_OIDC_SECRET_FILE,
          "oidc-secret-file",
          "FILE",
          "the dashboard's client secret at the identity provider",
          NULL },
        { ARG_ALLOW_HOST, "allow-host", "NAME", "accept requests for this host name", NULL },
        { ARG_ALLOW_ORIGIN,
          "allow-origin",
          "ORIGIN",
          "accept requests from web pages of this origin",
          NULL },
        { ARG_TIMEOUT, "timeout", "TIME", "wait up to TIME for the brokers (default 10s)", NULL },
        { ARG_CLIENT_TIMEOUT,
          "client-timeout",
          "TIME",
          "disconnect a client that stalls for TIME (default 10s)",
          NULL },
        { ARG_MAX_BODY, "max-body", "SIZE", "the largest request body (default 16M)", NULL },
        { ARG_MAX_MEMORY,
          "max-memory",
          "SIZE",
          "memory for all request and response bodies (default 256M)",
          NULL },
        { ARG_MAX_CONNECTIONS,
          "max-connections",
          "N",
          "the most connections at a time (default 6144)",
          NULL },
        { ARG_ENCRYPTED_DISKS,
          "encrypted-disks",
          NULL,
          "tell SQS clients that the nodes' disks are encrypted",
          NULL },
        { ARG_LIST_ROUTES, "list-routes", NULL, "print the routes of the API and exit", NULL },
        { ARG_OPENAPI, "openapi", NULL, "print the OpenAPI document and exit", NULL },
        OPTIONS_COMMON,
};

static const struct program program = {
        .name = "drmq-gateway",
        .usage = "[OPTION]...",
        .summary = "Serve the HTTP API of a DRMQ cluster.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .footer = "--listen, --allow-host and --allow-origin may be repeated.\n"
                  "The API is described at /openapi.json.",
};

static int add_name(const struct options *o, struct name_list *list, const char *value) {
        if (list->n == GATEWAY_LIST_MAX)
                return options_error(o,
                                     "--%s may be given at most %u times",
                                     o->current->name,
                                     GATEWAY_LIST_MAX);
        list->items[list->n++] = value;
        return 0;
}

static int parse_timeout(const struct options *o, const char *value, usec_t *ret) {
        int r = options_duration(o, value, ret);

        if (r >= 0 && (*ret < USEC_PER_MSEC || *ret > USEC_PER_HOUR))
                return options_error(o, "--%s must be between 1ms and 1h", o->current->name);
        return r;
}

static bool origin_is_valid(const char *origin) {
        const char *host = strstr(origin, "://");

        return host && host > origin && host[3] && !strpbrk(host + 3, "/*, ");
}

static int print_openapi(void) {
        json_auto_t *document = openapi_document();

        if (!document)
                return -EIO;
        if (json_dumpf(document, stdout, JSON_INDENT(2)) < 0 || puts("") < 0 || fflush(stdout) != 0)
                return log_error_errno(-EIO, "Cannot write the OpenAPI document");
        return -ECANCELED; /* as after --help */
}

static int
parse_option(const struct options *o, int id, const char *value, struct gateway_config *c) {
        struct address address = { 0 };

        switch (id) {
        case 'b':
                c->brokers = value;
                return 0;
        case ARG_ADDRESS_FILE:
                c->address_file = value;
                return 0;
        case ARG_LISTEN:
                if (parse_address(value, 0, &address) < 0)
                        return options_error(
                                o, "--listen: '%s' is not host:port or unix:/path", value);
                address_done(&address);
                return add_name(o, &c->listen, value);
        case ARG_HTTPS_CERT:
                c->https_certificate = value;
                return 0;
        case ARG_HTTPS_KEY:
                c->https_key = value;
                return 0;
        case ARG_OIDC_CA:
                c->oidc_ca = value;
                return 0;
        case ARG_OIDC_SECRET_FILE:
                c->oidc_secret_file = value;
                return 0;
        case ARG_ALLOW_HOST:
                if (!*value || strpbrk(value, ":/*, "))
                        return options_error(
                                o, "--allow-host: '%s' is not a host name without a port", value);
                return add_name(o, &c->hosts, value);
        case ARG_ALLOW_ORIGIN:
                if (!origin_is_valid(value))
                        return options_error(
                                o,
                                "--allow-origin: '%s' is not an origin such as https://example.org:8443",
                                value);
                return add_name(o, &c->origins, value);
        case ARG_TIMEOUT:
                return parse_timeout(o, value, &c->timeout_usec);
        case ARG_CLIENT_TIMEOUT:
                return parse_timeout(o, value, &c->client_timeout_usec);
        case ARG_ENCRYPTED_DISKS:
                c->has_encrypted_disks = true;
                return 0;
        case ARG_MAX_BODY:
                return options_size(o, value, 1024, 1u << 30, &c->max_body);
        case ARG_MAX_MEMORY:
                return options_size(o, value, 1u << 20, UINT64_C(1) << 40, &c->max_memory);
        case ARG_OPENAPI:
                return print_openapi();
        case ARG_MAX_CONNECTIONS:
                return options_uint(o, value, 1, 1000000, &c->max_connections);
        default:
                routes_print();
                return -ECANCELED;
        }
}

/* libdrmq copies the bodies, and a node may share the cgroup, so the bodies get a quarter of its limit. */
static uint64_t default_max_memory(uint64_t max_body) {
        const uint64_t usual = 256u << 20, share = memory_limit() / 4;
        const uint64_t fitted = MAX(share, 2 * max_body);

        if (fitted >= usual)
                return usual;
        log_info("Because of the memory limit, --max-memory defaults to %uM",
                 (unsigned) (fitted >> 20));
        return fitted;
}

static int parse_argv(int argc, char **argv, struct gateway_config *c) {
        struct options o;
        const char *value;
        int id, r;

        options_init(&o, &program, argc, argv);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value, c);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;
        if (o.n_args > 0)
                return options_error(&o, "unexpected argument '%s'", o.args[0]);
        if (c->max_memory == 0)
                c->max_memory = default_max_memory(c->max_body);
        if (c->max_body > c->max_memory / 2)
                return options_error(&o, "--max-memory must be at least twice --max-body");
        return 0;
}

/* Checks the broker list as the tools do. The default is looked up once, so that all of the
 * gateway's clients use the same cluster. */
static int find_brokers(struct gateway_config *c, char **ret_default) {
        _cleanup_(drmq_client_freep) drmq_client *client = NULL;
        int r;

        r = connect_new(c->brokers, c->timeout_usec, &client);
        if (r < 0 || c->brokers)
                return r;
        (void) drmq_default_brokers(ret_default);
        c->brokers = *ret_default;
        return c->brokers ? 0 : log_oom();
}

static void begin_stop(struct gateway *g) {
        g->is_stopping = true;
        (void) sd_notify(false, "STOPPING=1");
        routes_stop(g);
        server_stop(g->server);
}

static int on_signal(_unused_ sd_event_source *source,
                     _unused_ const struct signalfd_siginfo *info,
                     void *userdata) {
        struct gateway *g = userdata;

        if (g->is_stopping)
                return sd_event_exit(g->event, 0);
        begin_stop(g);
        return 0;
}

static int on_reload(_unused_ sd_event_source *source,
                     _unused_ const struct signalfd_siginfo *info,
                     void *userdata) {
        https_reload(userdata);
        return 0;
}

static bool is_restarting;

/* The service manager keeps the sockets open, and passes the new key to the next process. */
static int on_key_timer(sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct gateway *g = userdata;

        if (g->is_stopping)
                return 0;
        if (!https_needs_restart(g->https)) {
                (void) sd_event_source_set_time_relative(source, HTTPS_CHECK_USEC);
                return sd_event_source_set_enabled(source, SD_EVENT_ONESHOT);
        }
        log_info("Restarting, because a rotation has replaced the TLS key");
        is_restarting = true;
        begin_stop(g);
        return 0;
}

static int set_up(struct gateway *g) {
        sigset_t signals;
        int r;

        (void) signal(SIGPIPE, SIG_IGN);
        sigemptyset(&signals);
        sigaddset(&signals, SIGTERM);
        sigaddset(&signals, SIGINT);
        if (g->https)
                sigaddset(&signals, SIGHUP);
        (void) sigprocmask(SIG_BLOCK, &signals, NULL);
        json_object_seed(0); /* before there are threads */

        r = sd_event_new(&g->event);
        if (r >= 0)
                r = sd_event_add_signal(g->event, NULL, SIGTERM, on_signal, g);
        if (r >= 0)
                r = sd_event_add_signal(g->event, NULL, SIGINT, on_signal, g);
        if (r >= 0 && g->https)
                r = sd_event_add_signal(g->event, NULL, SIGHUP, on_reload, g->https);
        if (r >= 0 && https_has_fixed_key(g->https))
                r = sd_event_add_time_relative(
                        g->event, NULL, CLOCK_MONOTONIC, 0, USEC_PER_MSEC, on_key_timer, g);
        if (r >= 0)
                r = sd_event_set_watchdog(g->event, true);
        if (r >= 0)
                r = backends_new(g, &g->backends);
        if (r >= 0)
                r = server_new(g, &g->server);
        return r < 0 ? log_error_errno(r, "Cannot start: %m") : 0;
}

static int run(struct gateway *g) {
        int r;

        r = set_up(g);
        if (r >= 0)
                r = routes_start(g);
        if (r >= 0)
                r = listen_start(g);
        if (r < 0)
                return r;

        (void) sd_notifyf(false, "READY=1\nSTATUS=Serving the brokers at %s", g->config.brokers);
        r = server_serve(g->server);
        if (!g->is_stopping)
                begin_stop(g);
        return r < 0 ? log_error_errno(r, "The event loop failed: %m") : 0;
}

int main(int argc, char **argv) {
        static struct gateway g = {
                .config = {
                        .timeout_usec = 10 * USEC_PER_SEC,
                        .client_timeout_usec = 10 * USEC_PER_SEC,
                        .max_body = 16u << 20,
                        .max_connections = 6144,
                },
        };
        char *default_brokers = NULL;
        int r;

        log_setup("drmq-gateway", LOG_INFO);
        (void) journal_set_sink();
        fs_raise_nofile();
        list_init(&g.watched);

        r = parse_argv(argc, argv, &g.config);
        if (r < 0)
                return options_exit_code(r);
        r = find_brokers(&g.config, &default_brokers);
        if (r >= 0)
                r = https_open(&g);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : EXIT_FAILED;

        r = run(&g);
        backends_free(g.backends);
        server_free(g.server);
        https_free(g.https);
        listen_done();
        sd_event_unref(g.event);
        free(default_brokers);
        return r < 0 ? EXIT_FAILED : is_restarting ? EX_TEMPFAIL : EXIT_DONE;
}
