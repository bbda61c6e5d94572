/* SPDX-License-Identifier: Apache-2.0 */

/* The command line of "drmqctl cluster", and the steps that its verbs share. */

#include "drmqctl/setup/setup.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/setup/restore.h"

static struct machine arg_machine = {
        .name = "node1",
        .advertise.port = PLAIN_DEFAULT_PORT,
        .tls_port = TLS_DEFAULT_PORT,
        .https_port = 8443,
};
static usec_t arg_lifetime_usec = 3600 * USEC_PER_SEC;
static uint64_t arg_replaced_id;
static unsigned arg_format;
static const char *arg_password_file, *arg_gateway, *arg_peers;
static struct restore_options arg_restore;
static struct rotate_options arg_rotate;

/* Two nodes in one directory would share the data and the PID files. */
static bool has_other_node(const struct machine *m) {
        glob_t found;

        if (!m->dir || access(m->files, F_OK) >= 0 ||
            glob(setup_text("%s/*.cluster/live", m->dir), 0, NULL, &found) != 0)
                return false;
        globfree(&found);
        return true;
}

int setup_check(struct machine *m, bool is_member) {
        const char *certificate, *address;

        if (!is_host(m->advertise.host) ||
            (m->listen &&
             (!is_host(m->listen) || (strchr(m->listen, ':') && strchr(m->listen, '.')))))
                return log_error_errno(
                        -EINVAL,
                        "--advertise needs a host name or an IP address, and --bind an IP address without a port");
        if (m->advertise.port == m->tls_port || m->advertise.port == m->https_port ||
            m->tls_port == m->https_port)
                return log_error_errno(
                        -EINVAL,
                        "--advertise, --tls-port and --https-port need three different ports");
        if (machine_get(m, "tls.certificate_file", &certificate) < 0 ||
            machine_get(m, "node.advertise", &address) < 0)
                return -EINVAL;
        if (!m->certificates && !streq(certificate, "none") && access(m->drop_in, F_OK) < 0)
                return log_error_errno(
                        -EEXIST,
                        "The node already uses the certificate %s. Pass it with --certificates, or remove tls.certificate_file",
                        certificate);
        if (is_member && !streq(address, setup_address(m->advertise.host, m->advertise.port)))
                return log_error_errno(
                        -EINVAL,
                        "The other nodes know this one as %s. To change that, run: drmqctl cluster address %s",
                        address,
                        setup_address(m->advertise.host, m->advertise.port));
        if (has_other_node(m))
                return log_error_errno(
                        -EEXIST,
                        "%s belongs to a node with another name. Give each node its own --dir",
                        m->dir);
        return machine_choose_listeners(m) ?: machine_load_names(m);
}

int setup_connect_tls(struct view *v, const char *address, const char *ca) {
        /* It stays open, because the client checks its CA file at each connection. */
        const int fd = memfd_create("ca", MFD_CLOEXEC);
        int r = fd < 0 ? -errno : fd_write_full(fd, ca, strlen(ca));

        if (r < 0)
                return log_error_errno(r, "Cannot create a temporary file: %m");
        drmq_client_free(TAKE_PTR(v->client));
        r = connect_new(setup_text(TLS_SCHEME "%s", address), v->timeout_usec, &v->client);
        if (r < 0)
                return r;
        r = drmq_client_set_tls(v->client, setup_text("/proc/self/fd/%d", fd), NULL, NULL);
        return r < 0 ? connect_error(v->client, r, "Cannot use the cluster's CA") : 0;
}

int setup_find_user(drmq_client *c, const char *name, const struct drmq_user_info **ret) {
        const struct drmq_user_info *users;
        size_t n;
        const int r = drmq_users_list(c, NULL, &users, &n);

        *ret = NULL;
        if (r < 0)
                return connect_error(c, r, "Cannot list the users");
        for (size_t i = 0; i < n; i++)
                if (streq(users[i].name, name))
                        *ret = users + i;
        return 0;
}

/* The verbs act as the node's owner, whatever login the caller's environment has. */
static int locate(struct view *v, bool needs_cluster) {
        static const char *const variables[] = {
                "DRMQ_USER", "DRMQ_PASSWORD_FILE", "DRMQ_TOKEN_FILE", "DRMQ_CA"
        };

        /* A node that was configured by hand may have its socket anywhere. */
        if (needs_cluster && v->brokers && strncmp(v->brokers, "unix:", strlen("unix:")) == 0 &&
            !strchr(v->brokers, ','))
                arg_machine.socket = v->brokers + strlen("unix:");
        if ((v->brokers && !arg_machine.socket) || options_have_tls()) {
                log_error(
                        "This verb works on the local node. Use --node, --dir and --certificates instead of --brokers, --ca and --cert");
                return EXIT_USAGE;
        }
        for (size_t i = 0; i < ELEMENTSOF(variables); i++)
                (void) unsetenv(variables[i]);
        arg_machine.timeout_usec = v->timeout_usec;
        return machine_locate(&arg_machine);
}

static int begin(struct view *v, bool needs_cluster) {
        int r = locate(v, needs_cluster);

        if (r != 0 || !needs_cluster)
                return r;
        r = machine_connect(&arg_machine, v);
        return r >= 0 && (v->brokers || access(arg_machine.drop_in, F_OK) < 0)
                       ? setup_adopt(&arg_machine, v)
                       : r;
}

static int end(int r) {
        return fflush(stdout) != 0 ? log_error_errno(-errno, "Cannot write to stdout: %m") : r;
}

static int verb_init(_unused_ char **args, _unused_ size_t n_args, void *v) {
        if (!arg_machine.advertise.host) {
                log_error(
                        "cluster init needs --advertise, with the name by which other machines reach this one");
                return EXIT_USAGE;
        }
        return begin(v, false) ?: end(setup_init(&arg_machine, v, arg_lifetime_usec));
}

static int verb_join(char **args, _unused_ size_t n_args, void *v) {
        return begin(v, false)
                       ?: end(setup_join(&arg_machine, v, args[0], args[1], arg_replaced_id));
}

static int verb_restore(char **args, size_t n_args, void *v) {
        arg_restore.sources = args;
        arg_restore.n_sources = n_args;
        if (!arg_machine.advertise.host || (n_args == 0 && !arg_restore.from_bucket)) {
                log_error(
                        "cluster restore needs the backups, and --advertise with the name by which clients reach this machine");
                return EXIT_USAGE;
        }
        /* Such a node starts closed, and setting it up opens it. */
        if (arg_restore.from_bucket && !arg_restore.accepts_loss) {
                log_error(
                        "--from-bucket needs --accept-loss, because the bucket may lack recent messages and revocations");
                return EXIT_USAGE;
        }
        return begin(v, false)
                       ?: end(setup_restore(&arg_machine, v, &arg_restore, arg_lifetime_usec));
}

static int verb_token(_unused_ char **args, _unused_ size_t n_args, void *v) {
        return begin(v, true) ?: end(setup_token(&arg_machine, v, arg_lifetime_usec));
}

static int verb_client(char **args, _unused_ size_t n_args, void *v) {
        if (arg_gateway && arg_format != CLIENT_AWS && arg_format != CLIENT_JOBS) {
                log_error("--gateway needs --format aws or --format jobs");
                return EXIT_USAGE;
        }
        return begin(v, true)
                       ?: end(setup_client(&arg_machine,
                                           v,
                                           args[0],
                                           args[1],
                                           arg_format,
                                           arg_password_file,
                                           arg_gateway));
}

static int verb_address(char **args, size_t n_args, void *v) {
        return begin(v, false)
                       ?: end(setup_change_address(
                                  &arg_machine, v, n_args > 0 ? args[0] : NULL, arg_peers));
}

static int verb_rotate(char **args, size_t n_args, void *userdata) {
        struct rotate_options *o = &arg_rotate;
        struct view *v = userdata;
        const char *error = NULL;
        int r;

        o->has_kind = n_args > 0;
        while (o->has_kind && o->kind < _KEY_KIND_MAX && !streq(args[0], key_kind_name(o->kind)))
                o->kind++;
        if (o->has_kind ? o->kind == _KEY_KIND_MAX && !streq(args[0], "all") : o->is_finishing)
                error = "Name the key: secret, ca, metrics-token or all";
        else if (o->is_forced && !o->is_finishing)
                error = "--force needs --finish";
        else if (o->is_preparing && (o->has_kind || v->brokers))
                error = "--prepare takes neither a key nor --brokers";
        else if (arg_machine.certificates &&
                 (o->is_finishing || (o->kind != KEY_CA && o->kind != _KEY_KIND_MAX)))
                error = "--certificates is only for the start of a rotation of the CA";
        if (error) {
                log_error("%s", error);
                return EXIT_USAGE;
        }

        r = locate(v, /* needs_cluster= */ true);
        if (r == 0 && (o->is_preparing || (o->has_kind && !v->brokers && !arg_machine.dir &&
                                           access(arg_machine.drop_in, F_OK) >= 0)))
                r = machine_move_keys(&arg_machine);
        if (r != 0 || o->is_preparing)
                return r;
        return machine_connect(&arg_machine, v) ?: end(setup_rotate(&arg_machine, v, o));
}

static int parse_name(const struct options *o, int is_removed, const char *value) {
        const struct address a = { .host = (char *) value };

        if (!is_host(value) || (strchr(value, ':') && !is_ip_address(value)) || address_is_any(&a))
                return options_error(
                        o, "\"%s\" is not a host name or an IP address without a port", value);
        return names_add(is_removed ? &arg_machine.removed : &arg_machine.added, value);
}

static int parse_advertise(const struct options *o, _unused_ int key, const char *value) {
        struct address *a = &arg_machine.advertise;

        address_done(a);
        if (parse_address(value, PLAIN_DEFAULT_PORT, a) < 0 || !is_host(a->host) || a->port == 0 ||
            address_is_any(a))
                return options_error(
                        o,
                        "--advertise takes the HOST or HOST:PORT at which other machines reach this one");
        return 0;
}

static int parse_lifetime(const struct options *o, _unused_ int key, const char *value) {
        const int r = options_duration(o, value, &arg_lifetime_usec);

        if (r >= 0 && (arg_lifetime_usec < USEC_PER_MSEC || arg_lifetime_usec == USEC_INFINITY))
                return options_error(o, "A join token must expire; use a time such as 1h");
        return r;
}

static int parse_format(const struct options *o, _unused_ int key, const char *value) {
        static const char *const names[] = { "drmq", "librdkafka", "java", "aws",
                                             "jobs", "kafkajs",    NULL };

        return options_choice(o, value, names, &arg_format);
}

static int parse_gateway(const struct options *o, _unused_ int key, const char *value) {
        if (strncmp(value, "https://", strlen("https://")) != 0 || !value[strlen("https://")] ||
            strpbrk(value, " \t\r\n,@?#"))
                return options_error(
                        o, "--gateway takes a URL such as https://queue.example.org:8443");
        arg_gateway = value;
        return 0;
}

/* clang-format off */
#define OPTIONS_LOCATION \
        { "node", "NAME", "the instance of drmqd@.service (default node1)", .text = &arg_machine.name, .selects = true }, \
        { "dir", "DIR", "keep the node in DIR, without systemd or root", .text = &arg_machine.dir, .selects = true }
#define OPTIONS_MACHINE \
        { "advertise", "ADDRESS", "this machine's name, and the port for nodes (default 9092)", .parse = parse_advertise }, \
        { "tls-port", "N", "the port for clients (default 9093)", .u32 = &arg_machine.tls_port, .min = 1, .max = UINT16_MAX }, \
        { "https-port", "N", "the gateway's port (default 8443)", .u32 = &arg_machine.https_port, .min = 1, .max = UINT16_MAX }, \
        OPTIONS_NAMES
#define OPTIONS_NAMES \
        { "add-name", "NAME", "a further name for the certificate, such as a load balancer's", .parse = parse_name }, \
        { "bind", "IP", "listen only on this address", .text = &arg_machine.listen }, \
        { "certificates", "DIR", "use ca.pem, node.pem and node.key from DIR", .text = &arg_machine.certificates }, \
        { "dry-run", NULL, "show the files, and change nothing", .flag = &arg_machine.is_dry_run }, \
        OPTIONS_LOCATION
#define OPTION_LIFETIME { "expires", "TIME", "the join token's lifetime (default 1h)", .parse = parse_lifetime }

static const struct verb_option init_options[] = { OPTIONS_MACHINE, OPTION_LIFETIME, {} };
static const struct verb_option token_options[] = { OPTION_LIFETIME, OPTIONS_LOCATION, {} };
static const struct verb_option join_options[] = {
        OPTIONS_MACHINE,
        { "replace", "ID", "take the place of a node whose disk is lost", .u64 = &arg_replaced_id, .min = 1, .selects = true },
        {},
};
static const struct verb_option address_options[] = {
        OPTIONS_NAMES,
        { "remove-name", "NAME", "take a further name out of the certificate", .parse = parse_name, .key = true },
        { "peers", "LIST", "ID:HOST:PORT of all nodes, if all of them have moved", .text = &arg_peers },
        {},
};
static const struct verb_option restore_options[] = {
        { "keys", "DIR", "a saved copy of any node's /etc/drmq", .text = &arg_restore.keys },
        { "new-keys", NULL, "create a new CA, because the keys are lost", .flag = &arg_restore.wants_new_keys, .excludes = "keys" },
        { "bucket", "URL", "check the cold data at URL", .text = &arg_restore.bucket },
        { "from-bucket", "URL", "also restore the newer state at URL", .text = &arg_restore.from_bucket, .excludes = "bucket", .selects = true },
        { "accept-loss", NULL, "start even if the backups are incomplete", .flag = &arg_restore.accepts_loss },
        OPTIONS_MACHINE,
        OPTION_LIFETIME,
        {},
};
static const struct verb_option rotate_options[] = {
        { "finish", NULL, "make the old key invalid", .flag = &arg_rotate.is_finishing },
        { "force", NULL, "with --finish: leave out nodes that do not respond", .flag = &arg_rotate.is_forced },
        { "certificates", "DIR", "the new CA is your own, in DIR/ca.pem", .text = &arg_machine.certificates },
        { "prepare", NULL, "only let this machine's node write its keys", .flag = &arg_rotate.is_preparing },
        OPTIONS_LOCATION,
        {},
};
static const struct verb_option client_options[] = {
        { "format", "KIND", "drmq (default), librdkafka, java, kafkajs, aws or jobs", "drmq|librdkafka|java|kafkajs|aws|jobs", .parse = parse_format },
        { "gateway", "URL", "for aws and jobs: the gateways' load balancer", .parse = parse_gateway },
        { "password-file", "FILE", "the password of USER", .text = &arg_password_file },
        OPTIONS_LOCATION,
        {},
};

/* The tests run the examples, so each must fail before it changes the machine. */
const struct verb setup_verbs[] = {
        { "cluster init", "", "make this machine the first node of a secured cluster", verb_init,
          .example = "cluster init --advertise a.example.org --certificates ./tls",
          .details = "Without --certificates, it creates a private CA. Existing data is kept.",
          .options = init_options, .is_offline = true },
        { "cluster join", "HOST TOKEN", "add this machine to the cluster of HOST", verb_join,
          .example = "cluster join a.example.org ./token", .completes = "HOST FILE",
          .details = "TOKEN is a join token, a file that contains one, or - for stdin.",
          .options = join_options, .is_offline = true },
        { "cluster address", "[ADDRESS]", "change this node's address or its further names", verb_address,
          .example = "cluster address b.example.org --add-name mq.example.org --dir ./node", .completes = "HOST",
          .details = "It restarts the node. The certificate keeps the old name until --remove-name.",
          .options = address_options, .is_offline = true },
        { "cluster restore", "[BACKUP]...", "bring a lost cluster back, starting with this machine", verb_restore,
          .example = "cluster restore ./backups --keys ./etc-drmq --advertise a.example.org", .completes = "FILE...",
          .details = "BACKUP is an archive or a directory of backups. Then run the printed join command on the other machines.",
          .options = restore_options, .is_offline = true },
        { "cluster token", "", "print a join command with a new token", verb_token,
          .example = "cluster token --dir ./node --expires 10min",
          .options = token_options, .is_offline = true },
        { "cluster rotate", "[KEY]", "replace the secret, the CA or the metrics token", verb_rotate,
          .example = "cluster rotate secret --dir ./node", .completes = "secret|ca|metrics-token|all",
          .details = "KEY is secret, ca, metrics-token or all. Old and new are valid until --finish. Without KEY, it shows each node's keys.",
          .options = rotate_options, .is_offline = true },
        { "cluster client", "USER DIR", "write a user's client settings to DIR", verb_client,
          .example = "cluster client billing ./billing --format java --dir ./node",
          .options = client_options, .is_offline = true },
        {},
};
/* clang-format on */
