/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/setup/machine.h"

#include <openssl/rand.h>
#include <poll.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/replace-file.h"
#include "base/text/format.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "io/io-posix.h"
#include "offline/offline.h"

const char *setup_keep(char *text) {
        static char **all;
        static size_t n, n_allocated;

        if (!text || !grow(all, n_allocated, n + 1)) {
                log_error("Out of memory, or OpenSSL has failed");
                exit(EXIT_FAILED);
        }
        all[n++] = text;
        return text;
}

const char *setup_random(void) {
        uint8_t bytes[24];
        char text[2 * sizeof(bytes) + 1];
        const bool is_made =
                RAND_priv_bytes(bytes, sizeof(bytes)) == 1 &&
                OPENSSL_buf2hexstr_ex(text, sizeof(text), NULL, bytes, sizeof(bytes), '\0');

        return setup_keep(is_made ? mem_strdup(text) : NULL);
}

const char *setup_address(const char *host, uint32_t port) {
        return setup_keep(format_address(
                &(struct address){ .host = (char *) host, .port = (uint16_t) port }));
}

int setup_read(const char *path, bool is_optional, const char **ret) {
        char *text = NULL;
        const int r = fs_read_file(path, PEM_BYTES_MAX, &text, NULL);

        *ret = r >= 0 ? setup_keep(text) : NULL;
        return r >= 0 || (r == -ENOENT && is_optional)
                       ? 0
                       : log_error_errno(r, "Cannot read %s: %m", path);
}

int setup_path(const char *path, const char **ret) {
        char here[PATH_MAX];

        if (!path[0])
                return log_error_errno(-EINVAL, "The name of the directory is empty");
        if (path[0] != '/' && !getcwd(here, sizeof(here)))
                return log_error_errno(-errno, "Cannot find the current directory: %m");
        *ret = path[0] == '/' ? path : setup_text("%s/%s", here, path);
        if (strpbrk(*ret, " \t\r\n,;#'\"\\$`&|<>()*?"))
                return log_error_errno(
                        -EINVAL,
                        "Use a directory without spaces, commas or special characters of the shell in its path: %s",
                        *ret);
        return 0;
}

bool setup_pause(usec_t deadline_usec) {
        (void) poll(NULL, 0, 100);
        return interrupt_count() == 0 && now_monotonic_usec() < deadline_usec;
}

int machine_locate(struct machine *m) {
        const struct passwd *user = m->dir ? NULL : getpwnam("drmq");

        if (!topic_name_is_valid(m->name))
                return log_error_errno(-EINVAL, "Invalid node name: " TOPIC_NAME_RULE);
        if (m->dir && setup_path(m->dir, &m->dir) < 0)
                return -EINVAL;
        if (!m->dir && !m->socket && !m->is_dry_run &&
            (!user || geteuid() != 0 || access("/run/systemd/system", F_OK) < 0))
                return log_error_errno(
                        -EINVAL,
                        "This needs root, systemd and an installed DRMQ. Use sudo, or keep the node in a directory with --dir");

        m->owner = user ? user->pw_uid : OWNER_UNCHANGED;
        m->config = setup_text("%s/%s.conf", m->dir ?: "/etc/drmq", m->name);
        m->drop_in = setup_text("%s.d/50-cluster.conf", m->config);
        m->files = setup_text("%s/%s.cluster", m->dir ?: "/etc/drmq", m->name);
        m->socket = m->socket ?: setup_text("%s/%s.sock", m->dir ?: "/run/drmq", m->name);
        if (strlen(m->socket) >= sizeof((struct sockaddr_un){}.sun_path))
                return log_error_errno(-EINVAL, "The path is too long for a socket: %s", m->socket);
        return 0;
}

const char *machine_file(const struct machine *m, const char *name) {
        if (m->ca_file && streq(name, "ca.pem"))
                return m->ca_file;
        if (m->issuer_file && streq(name, "issuer.pem"))
                return m->issuer_file;
        return setup_text("%s/%s", m->files, name);
}

int machine_connect(const struct machine *m, struct view *v) {
        drmq_client_free(TAKE_PTR(v->client));
        return connect_new(setup_text("unix:%s", m->socket), m->timeout_usec, &v->client);
}

/* Partition ids are never reused, so this also sees deleted topics. */
static bool has_stored(const struct state *s) {
        return s->next_partition_id > 1 || s->access.version > 0 || s->group_configs.n_nodes > 0;
}

int machine_inspect(struct machine *m, struct machine_data *ret) {
        _cleanup_(io_posix_freep) struct io *io = NULL;
        _cleanup_(offline_node_freep) struct offline_node *node = NULL;
        _cleanup_(mem_freep) char *why = NULL;
        struct datadir_info info;
        const struct state *s;
        int r;

        *ret = (struct machine_data){};
        r = machine_get(m, "node.data_dir", &m->data_dir);
        if (r < 0)
                return r;
        if (m->dir && access(m->config, F_OK) < 0)
                m->data_dir = setup_text("%s/data", m->dir);
        if (io_posix_new(NULL, &io) < 0)
                return log_oom();

        r = datadir_read(io, m->data_dir, &info);
        if (r == -ENOENT || r == -ENOTDIR ||
            (r >= 0 && !info.is_guessed && cluster_id_is_null(info.identity.cluster_id)))
                return 0;
        if (r >= 0)
                r = offline_node_open(io, m->data_dir, &node, &why);
        if (r < 0)
                return log_error_errno(
                        r, "Cannot read %s: %s", m->data_dir, why ?: strerrordesc_np(-r));

        s = offline_node_topics(node);
        ret->exists = true;
        ret->incarnation = identity_incarnation(&info.identity);
        ret->has_others = !s || s->cluster.nodes.n_nodes > 1;
        ret->is_used = ret->has_others || info.is_guessed || offline_node_n_lost(node) > 0 ||
                       has_stored(s);
        memcpy(ret->cluster_id, info.identity.cluster_id, sizeof(ret->cluster_id));
        return 0;
}

/* A rename is atomic, so an interruption cannot leave half a directory. */
static int replace_with_empty(const char *dir) {
        char path[PATH_MAX];
        const char *unused;
        struct stat st;

        if (!realpath(dir, path) || stat(path, &st) < 0)
                return -errno;
        unused = setup_text("%s.unused-%.8s", path, setup_random());
        if (rename(path, unused) < 0 || mkdir(path, st.st_mode & 0777) < 0 ||
            lchown(path, st.st_uid, st.st_gid) < 0)
                return -errno;
        return fs_remove_tree(unused);
}

int machine_discard_data(struct machine *m) {
        _cleanup_(io_posix_freep) struct io *io = NULL;
        _cleanup_(datadir_freep) struct datadir *lock = NULL;
        _cleanup_(mem_freep) char *why = NULL;
        struct machine_data data;
        int r;

        r = machine_stop(m);
        if (r < 0)
                return r;
        r = io_posix_new(NULL, &io);
        if (r >= 0)
                r = datadir_open(io, m->data_dir, 0, NULL, &lock, &why);
        if (r < 0)
                return log_error_errno(r,
                                       "Cannot lock %s: %s. Stop its node, and repeat this command",
                                       m->data_dir,
                                       why ?: strerrordesc_np(-r));

        r = machine_inspect(m, &data); /* I3 */
        if (r < 0)
                return r;
        if (data.is_used)
                return log_error_errno(
                        -EEXIST,
                        "The node stored data while it was stopping, so it has not joined. Start it again");
        r = replace_with_empty(m->data_dir);
        return r < 0 ? log_error_errno(
                               r,
                               "Cannot replace the unused directory %s: %m. Empty it, and repeat this command",
                               m->data_dir)
                     : 0;
}
