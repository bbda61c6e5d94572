/* SPDX-License-Identifier: Apache-2.0 */

/* Starts and stops the node and the gateway: as units, or with --dir as background processes. */

#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "drmqctl/setup/machine.h"

#define WORDS_MAX 48u

/* Runs in a child. No argument has a space (setup_path()). A program next to drmqctl is preferred to one in $PATH. */
__attribute__((noreturn)) static void execute(const char *command) {
        char *words[WORDS_MAX + 1] = {}, *rest = (char *) setup_text("%s", command), self[PATH_MAX];

        words[0] = strsep(&rest, " ");
        for (size_t i = 1; rest && i < WORDS_MAX; i++)
                words[i] = strsep(&rest, " ");
        if (realpath("/proc/self/exe", self))
                (void) execv(setup_text("%s/%s", dirname(self), words[0]), words);
        (void) execvp(words[0], words);
        (void) log_error_errno(-errno, "Cannot run %s: %m", words[0]);
        _exit(EXIT_FAILURE);
}

static int run(const char *command, int output) {
        const pid_t pid = fork();
        int status = -1;

        if (pid < 0)
                return log_error_errno(-errno, "Cannot create a process: %m");
        if (pid == 0) {
                (void) dup2(output, STDOUT_FILENO);
                execute(command);
        }
        while (waitpid(pid, &status, 0) < 0)
                if (errno != EINTR)
                        break;
        return status == 0 ? 0 : log_error_errno(-EIO, "This command has failed: %s", command);
}

static const char *node_command(const struct machine *m) {
        if (!m->dir)
                return setup_text("drmqd --node=%s", m->name);
        return setup_text("drmqd --node=%s --config=%s",
                          m->name,
                          access(m->config, F_OK) < 0 ? "/dev/null" : m->config);
}

int machine_get(const struct machine *m, const char *key, const char **ret) {
        _cleanup_(fd_closep) int fd = memfd_create("value", MFD_CLOEXEC);
        /* drmqd rejects the list of "cluster address --peers" once the data directory is empty. */
        const bool ignores_peers = machine_has_peers(m) && !streq(key, "cluster.peers");
        char value[PATH_MAX];
        ssize_t n;

        if (m->tls_address && streq(key, "tls.advertise")) {
                *ret = m->tls_address;
                return 0;
        }
        if (fd < 0)
                return log_error_errno(-errno, "Cannot create a temporary file: %m");
        if (run(setup_text("%s --set=node.log_level=warning%s --get=%s",
                           node_command(m),
                           ignores_peers ? " --set=cluster.peers=" : "",
                           key),
                fd) < 0)
                return -EIO;
        n = fd_pread_full(fd, value, sizeof(value), 0);
        if (n <= 0)
                return log_error_errno(-EIO, "drmqd has not printed %s", key);
        *ret = setup_keep(mem_strndup(value, (size_t) n - 1));
        return 0;
}

/* The gateway accepts any IP address as a host. */
static const char *allow_host(const char *name) {
        return strchr(name, ':') ? "" : setup_text(" --allow-host=%s", name);
}

const char *machine_gateway_options(const struct machine *m) {
        const char *hosts = allow_host(m->advertise.host);

        for (size_t i = 0; i < m->names.n; i++)
                hosts = setup_text("%s%s", hosts, allow_host(m->names.all[i]));
        return setup_text("--brokers=tls://%s --address-file=%s/live/addresses --ca=%s/ca.pem "
                          "--https-cert=%s/live/node.pem%s",
                          setup_address(m->advertise.host, m->tls_port),
                          m->files,
                          m->files,
                          m->files,
                          hosts);
}

const char *machine_log(const struct machine *m) {
        return m->dir ? setup_text("%s/drmqd.log", m->dir)
                      : setup_text("journalctl -u drmqd@%s", m->name);
}

/* A background process holds a lock on its PID file, so a stale file never names another process. Returns 0 for none. */
static pid_t find_process(const struct machine *m, const char *name) {
        _cleanup_(fd_closep) int fd =
                open(setup_text("%s/%s.pid", m->dir, name), O_RDONLY | O_CLOEXEC);
        struct flock lock = { .l_type = F_WRLCK };

        return fd >= 0 && fcntl(fd, F_GETLK, &lock) >= 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

static int stop_process(const struct machine *m, const char *name) {
        const usec_t deadline = usec_add(now_monotonic_usec(), m->timeout_usec);
        const pid_t pid = find_process(m, name);

        if (pid > 0 && kill(pid, SIGTERM) < 0 && errno != ESRCH)
                return log_error_errno(-errno, "Cannot stop %s: %m", name);
        while (find_process(m, name) > 0)
                if (!setup_pause(deadline))
                        return log_error_errno(-ETIMEDOUT, "%s has not stopped yet", name);
        return 0;
}

static bool detach(const char *log, const char *pid_file) {
        int fd;

        (void) umask(027);
        if (setsid() < 0 || !freopen("/dev/null", "r", stdin) || !freopen(log, "a", stdout) ||
            dup2(STDOUT_FILENO, STDERR_FILENO) < 0)
                return false;
        closefrom(STDERR_FILENO + 1);
        fd = open(pid_file, O_WRONLY | O_CREAT, 0644);
        return fd >= 0 && fcntl(fd, F_SETLK, &(struct flock){ .l_type = F_WRLCK }) >= 0 &&
               ftruncate(fd, 0) >= 0 && dprintf(fd, "%d\n", (int) getpid()) > 0;
}

/* Waits for the program's READY=1, as systemd would. */
static int start_process(const struct machine *m, const char *name, const char *command) {
        _cleanup_(fd_closep) int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        const usec_t deadline = usec_add(now_monotonic_usec(), m->timeout_usec);
        const char *log = setup_text("%s/%s.log", m->dir, name);
        struct sockaddr_un a = { .sun_family = AF_UNIX };
        socklen_t size = sizeof(a);
        pid_t pid;

        if (find_process(m, name) > 0)
                return 0;
        if (fd < 0 || bind(fd, (struct sockaddr *) &a, sizeof(a.sun_family)) < 0 ||
            getsockname(fd, (struct sockaddr *) &a, &size) < 0)
                return log_error_errno(-errno, "Cannot create a socket: %m");
        pid = fork();
        if (pid < 0)
                return log_error_errno(-errno, "Cannot create a process: %m");
        if (pid == 0) {
                if (setenv("NOTIFY_SOCKET", setup_text("@%s", a.sun_path + 1), 1) >= 0 &&
                    detach(log, setup_text("%s/%s.pid", m->dir, name)))
                        execute(command);
                (void) log_error_errno(-errno, "Cannot run %s in the background: %m", name);
                _exit(EXIT_FAILURE);
        }

        while (setup_pause(deadline) && waitpid(pid, NULL, WNOHANG) == 0) {
                char text[1024];
                ssize_t n;

                while ((n = recv(fd, text, sizeof(text), 0)) > 0)
                        if (memmem(text, (size_t) n, "READY=1", strlen("READY=1")))
                                return 0;
        }
        return log_error_errno(
                -EIO,
                "%s has not started; see %s. If you have started it by hand, stop it. Then repeat this command",
                name,
                log);
}

static int systemctl(const struct machine *m, const char *verb) {
        return run(
                setup_text(
                        "systemctl --quiet %s drmqd@%s.service drmq-gateway@%u.socket drmq-gateway@%u.service",
                        verb,
                        m->name,
                        m->https_port,
                        m->https_port),
                STDERR_FILENO);
}

int machine_stop(const struct machine *m) {
        const int r = m->dir ? stop_process(m, "drmq-gateway") : systemctl(m, "stop");

        return r >= 0 && m->dir ? stop_process(m, "drmqd") : r;
}

int machine_start(const struct machine *m) {
        const char *marker = machine_file(m, "restart-needed");
        int r = m->dir ? 0 : systemctl(m, "enable"); /* which also loads the drop-ins */

        if (r >= 0 && access(marker, F_OK) >= 0)
                r = machine_stop(m);
        if (r >= 0)
                r = m->dir ? start_process(m, "drmqd", node_command(m)) : systemctl(m, "start");
        if (r >= 0 && m->dir)
                r = start_process(m,
                                  "drmq-gateway",
                                  setup_text("drmq-gateway %s --https-key=%s/node.key%s",
                                             machine_gateway_options(m),
                                             m->files,
                                             machine_listeners(m, " --listen=", m->https_port)));
        if (r >= 0)
                (void) unlink(marker);
        return r;
}

int machine_reload(const struct machine *m) {
        return run(m->dir ? setup_text("drmqd --reload=%d", (int) find_process(m, "drmqd"))
                          : setup_text("systemctl reload drmqd@%s.service", m->name),
                   STDERR_FILENO);
}

int machine_enable(const char *unit) {
        return run(setup_text("systemctl --quiet enable --now %s", unit), STDERR_FILENO);
}
