/* SPDX-License-Identifier: Apache-2.0 */

/* "drmqctl cluster client": a directory with all that one user's client needs. */

#include <stdio.h>
#include <unistd.h>

#include "auth/access-key.h"
#include "auth/password.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/replace-file.h"
#include "base/text/address-list.h"
#include "base/text/text.h"
#include "cli/connect.h"
#include "drmqctl/setup/setup.h"

/* A Kafka client notices that a machine has vanished only when a request times out, by default after 30 or 60 s.
 * A producer then sends the request again, so it must be idempotent, as the Java client is by default. */
#define LIBRDKAFKA_TIMEOUTS                                                                        \
        "socket.timeout.ms=5000\nsocket.connection.setup.timeout.ms=5000\nenable.idempotence=true\n"
#define JAVA_TIMEOUTS "request.timeout.ms=5000\nsocket.connection.setup.timeout.ms=2000\n"

/* KafkaJS has no such setting. After a timeout it tries the same connection again, and a consumer looks for another
 * coordinator only if a node tells it to. */
static const char kafkajs_sockets[] =
        "const fs = require('fs'), net = require('net'), tls = require('tls');\n"
        "const vanished = new Set();\n"
        "\n"
        "// A machine has vanished if a request has had no response for 2 s, and it then ignores a new\n"
        "// connection for 1.5 s. For the next 7 s another node stands in, and redirects the client.\n"
        "function socketFactory({ host, port, ssl, onConnect }) {\n"
        "  const address = net.isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`;\n"
        "  const other = vanished.has(address) && module.exports.brokers.find((a) => !vanished.has(a));\n"
        "  if (other) [, host, port] = other.match(/^\\[?(.*?)]?:(\\d+)$/);\n"
        "  const socket = tls.connect({ host, port, servername: net.isIP(host) ? '' : host, ...ssl }, onConnect);\n"
        "  let read = 0, written = 0, silent = 0, idle = 0, probe;\n"
        "  const reset = () => { probe?.destroy(); probe = undefined; silent = 0; };\n"
        "  const timer = setInterval(() => {\n"
        "    idle = socket.bytesWritten === written ? idle + 1 : 0;\n"
        "    if (socket.bytesRead !== read || !socket.remotePort || idle > 60) reset();\n"
        "    [read, written] = [socket.bytesRead, socket.bytesWritten];\n"
        "    if (++silent === 4) probe = net.connect(port, socket.remoteAddress, reset).on('error', () => {});\n"
        "    if (silent === 7 && !vanished.has(address)) {\n"
        "      vanished.add(address);\n"
        "      setTimeout(() => vanished.delete(address), 7000).unref();\n"
        "    }\n"
        "    if (vanished.has(address) !== Boolean(other)) socket.destroy(new Error(`${address} has vanished`));\n"
        "  }, 500).unref();\n"
        "  return socket.on('close', () => { clearInterval(timer); reset(); });\n"
        "}\n";

struct client {
        const char *user, *dir, *ca, *brokers, *gateways;
        char password[PASSWORD_BYTES_MAX + 1];
};

static int save(const struct client *c, const char *name, const char *text) {
        const char *path = setup_text("%s/%s", c->dir, name);
        int r = fs_mkdir_parents(c->dir, 0700);

        if (r >= 0)
                r = replace_file(path, text, 0600, OWNER_UNCHANGED);
        if (r < 0)
                return log_error_errno(r, "Cannot write %s: %m", path);
        (void) puts(path);
        return 0;
}

/* Puts a backslash before each of the @special characters. */
static const char *escape(const char *text, const char *special) {
        char *result = (char *) setup_keep(mem_alloc0(2 * strlen(text) + 1)), *p = result;

        for (; *text; text++) {
                if (strchr(special, *text))
                        *p++ = '\\';
                *p++ = *text;
        }
        return result;
}

/* Java reads a properties file as Latin-1, so other characters become escaped UTF-16 units. */
static const char *escape_unicode(const char *text) {
        const size_t size = 3 * strlen(text) + 1;
        char *result = (char *) setup_keep(mem_alloc0(size));

        for (size_t at = 0; *text;) {
                uint32_t code;
                const size_t n = utf8_read(text, strlen(text), &code);

                if (n <= 1) {
                        result[at++] = *text++;
                        continue;
                }
                text += n;
                if (code > 0xffff) {
                        at += (size_t) snprintf(result + at,
                                                size - at,
                                                "\\u%04x",
                                                0xd800 + ((code - 0x10000) >> 10));
                        code = 0xdc00 + (code & 0x3ff);
                }
                at += (size_t) snprintf(result + at, size - at, "\\u%04x", code);
        }
        return result;
}

/* A JAAS string inside a properties file is unescaped twice. */
static const char *escape_java(const char *text) {
        return escape_unicode(escape(escape(text, "\\\""), "\\"));
}

/* Sets *@ret to @first, followed by the other addresses of that kind in node.address_file. */
static int
list_addresses(struct view *v, const char *first, enum address_kind kind, const char **ret) {
        const char *path, *text = NULL;

        if (setup_get_path(v, "node.address_file", &path) < 0 ||
            (path && setup_read(path, false, &text) < 0))
                return -EIO;
        *ret = setup_keep(address_list_select(first, text ?: "", kind));
        return 0;
}

/* This machine's gateway comes first. */
static int list_gateways(const struct machine *m, struct view *v, struct client *c) {
        const char *own;

        if (setup_get(v, "node.gateway", &own) < 0 || setup_gateway_url(m, own, &own) < 0)
                return -EIO;
        if (!own)
                return log_error_errno(
                        -ENOENT, "This node has no gateway. Set node.gateway, or pass --gateway");
        return list_addresses(v, own, ADDRESS_GATEWAY, &c->gateways);
}

/* A cluster of three nodes survives a machine, so its job libraries need a second gateway. */
static int check_has_spare(drmq_client *admin, const struct client *c) {
        const struct drmq_cluster_info *info;
        const int r = drmq_nodes(admin, &info);
        size_t n_active = 0;

        if (r < 0)
                return connect_error(admin, r, "Cannot list the nodes");
        for (size_t i = 0; i < info->n_nodes; i++)
                n_active += streq(info->nodes[i].state, "active");
        if (n_active < 3 || strchr(c->gateways, ','))
                return 0;
        return log_error_errno(
                -ENOENT,
                "This node knows only the gateway %s, so clients would stop with one machine. Run \"drmqctl cluster address\" on each machine, or set node.gateway and node.address_file by hand. To use a single URL, pass --gateway",
                c->gateways);
}

static int save_jobs(drmq_client *admin, const struct client *c) {
        const char *token;
        uint64_t id;
        const int r = drmq_token_create(admin, c->user, "cluster client", 0, &token, &id);

        if (r < 0)
                return connect_error(admin, r, "Cannot create a token");
        return save(c,
                    "jobs.env",
                    setup_text("DRMQ_URL=\"%s\"\nDRMQ_TOKEN=%s\nDRMQ_CA=%s/ca.pem\n",
                               escape(c->gateways, "\\\"$`"),
                               token,
                               c->dir));
}

static int save_aws(drmq_client *admin, const struct client *c) {
        const char *url = setup_text("%.*s", (int) strcspn(c->gateways, ","), c->gateways), *secret;
        char text[KEY_ID_LENGTH + 1];
        uint64_t id;
        int r;

        if (!streq(url, c->gateways))
                log_warning(
                        "AWS clients take one endpoint, so they stop while %s is down. Pass the URL of a load balancer with --gateway",
                        url);
        r = drmq_key_create(admin, c->user, "cluster client", 0, &secret, &id);
        if (r < 0)
                return connect_error(admin, r, "Cannot create an access key");
        return save(
                c,
                "aws.config",
                setup_text(
                        "[default]\nregion = us-east-1\nca_bundle = %s/ca.pem\n"
                        "aws_access_key_id = %s\naws_secret_access_key = %s\nendpoint_url = %s\n",
                        c->dir,
                        key_format_id(text, id),
                        secret,
                        url));
}

/* An existing password is never changed, because other clients may use it. */
static int
obtain_password(drmq_client *admin, struct client *c, bool has_password, const char *file) {
        const char *own = setup_text("%s/password", c->dir);
        int r = 0;

        if (!file && !has_password)
                r = save(c, "password", setup_text("%s\n", setup_random()));
        if (r < 0)
                return r;
        if (!file && access(own, F_OK) < 0)
                return log_error_errno(
                        -EEXIST,
                        "User %s already has a password; pass it with --password-file",
                        c->user);
        r = password_read(file ?: own, c->password);
        if (r < 0)
                return log_error_errno(r, "Cannot read %s: %s", file ?: own, password_error(r));
        r = has_password ? 0 : drmq_user_set_password(admin, c->user, c->password);
        return r < 0 ? connect_error(admin, r, "Cannot set a password") : 0;
}

/* Logs in as the user, which also proves that the settings work. */
static int
list_brokers(const struct machine *m, struct view *v, struct client *c, bool has_scheme) {
        const struct drmq_cluster_info *info;
        const char *address;
        int r;

        if (machine_get(m, "tls.advertise", &address) < 0 ||
            setup_connect_tls(v, address, c->ca) < 0)
                return -EIO;
        r = drmq_client_set_login(v->client, c->user, c->password);
        if (r >= 0)
                r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot log in as %s", c->user);

        c->brokers = setup_text("%s%s", has_scheme ? TLS_SCHEME : "", address);
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes; n++)
                if (n->is_up && n->node_id != info->node_id && strstr(n->address, TLS_SCHEME))
                        c->brokers = setup_text("%s,%s",
                                                c->brokers,
                                                n->address + (has_scheme ? 0 : strlen(TLS_SCHEME)));
        return 0;
}

static int save_settings(const struct client *c, enum client_format format) {
        const char *kafka = setup_text(
                "bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n",
                c->brokers);

        if (format == CLIENT_LIBRDKAFKA)
                return save(
                        c,
                        "librdkafka.conf",
                        setup_text(
                                "%ssasl.username=%s\nsasl.password=%s\nssl.ca.location=%s/ca.pem\n" LIBRDKAFKA_TIMEOUTS,
                                kafka,
                                c->user,
                                c->password,
                                c->dir));
        if (format == CLIENT_JAVA)
                return save(
                        c,
                        "client.properties",
                        setup_text(
                                "%sssl.truststore.type=PEM\nssl.truststore.location=%s/ca.pem\n"
                                "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule "
                                "required username=\"%s\" password=\"%s\";\n" JAVA_TIMEOUTS,
                                kafka,
                                escape_unicode(c->dir),
                                escape_java(c->user),
                                escape_java(c->password)));
        if (format == CLIENT_KAFKAJS)
                return save(
                        c,
                        "kafkajs.cjs",
                        setup_text(
                                "%s\nmodule.exports = {\n  brokers: \"%s\".split(','),\n"
                                "  ssl: { ca: fs.readFileSync(__dirname + '/ca.pem') },\n"
                                "  sasl: { mechanism: 'scram-sha-256', username: \"%s\", password: \"%s\" },\n"
                                "  socketFactory,\n};\n",
                                kafkajs_sockets,
                                escape(c->brokers, "\\\""),
                                escape(c->user, "\\\""),
                                escape(c->password, "\\\"")));
        return save(c,
                    "drmq.env",
                    setup_text("DRMQ_BROKERS=\"%s\"\nDRMQ_USER=\"%s\"\n"
                               "DRMQ_PASSWORD_FILE=%s/password\nDRMQ_CA=%s/ca.pem\n",
                               escape(c->brokers, "\\\"$`"),
                               escape(c->user, "\\\"$`"),
                               c->dir,
                               c->dir));
}

/* The directory may hold the only copy of another user's password. */
static int claim_directory(const struct client *c) {
        const char *line = setup_text("%s\n", c->user), *old;
        const int r = setup_read(setup_text("%s/user", c->dir), true, &old);

        if (r < 0)
                return r;
        if (old && !streq(old, line))
                return log_error_errno(
                        -EEXIST,
                        "%s has the settings of another user. Give each user its own directory",
                        c->dir);
        return save(c, "user", line);
}

int setup_client(const struct machine *m,
                 struct view *v,
                 const char *user,
                 const char *dir,
                 enum client_format format,
                 const char *password_file,
                 const char *gateway) {
        struct client c = { .user = user, .gateways = gateway };
        const struct drmq_user_info *info;
        int r;

        r = setup_find_user(v->client, user, &info);
        if (r < 0)
                return r;
        if (!info)
                return log_error_errno(
                        -ENOENT,
                        "There is no such user. Create it with: drmqctl users add NAME --no-password");
        if (setup_path(dir, &c.dir) < 0 || claim_directory(&c) < 0 ||
            setup_read(machine_file(m, "ca.pem"), false, &c.ca) < 0 || save(&c, "ca.pem", c.ca) < 0)
                return -EIO;
        if (format == CLIENT_AWS || format == CLIENT_JOBS) {
                if (!gateway && (list_gateways(m, v, &c) < 0 ||
                                 (format == CLIENT_JOBS && check_has_spare(v->client, &c) < 0)))
                        return -EIO;
                return format == CLIENT_AWS ? save_aws(v->client, &c) : save_jobs(v->client, &c);
        }

        r = obtain_password(v->client, &c, info->has_password, password_file);
        if (r >= 0)
                r = list_brokers(m, v, &c, format == CLIENT_DRMQ);
        if (r >= 0 && password_file)
                r = save(&c, "password", setup_text("%s\n", c.password));
        return r < 0 ? r : save_settings(&c, format);
}
