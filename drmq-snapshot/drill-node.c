/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/drill-node.h"

#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/bucket.h"

/* For the node's new files, and for the reserve of a real node on the same disk. */
#define SPARE_BYTES (UINT64_C(256) << 20)
#define LOG_BYTES_MAX (1u << 20)
#define PAUSE_USEC (20 * USEC_PER_MSEC)

int drill_node_init(struct drill_node *n, uint64_t n_bytes) {
        const char *variable = getenv("TMPDIR");
        const char *parent = variable && variable[0] ? variable : "/var/tmp";
        char absolute[PATH_MAX], needed[FORMAT_MAX], available[FORMAT_MAX];
        _cleanup_(mem_freep) char *dir = NULL;
        struct statvfs st;

        if (!realpath(parent, absolute) || statvfs(absolute, &st) < 0)
                return log_error_errno(
                        -errno,
                        "Cannot use the temporary directory %s: %m. Set TMPDIR to another directory",
                        parent);
        if ((uint64_t) st.f_bavail * st.f_frsize < n_bytes + SPARE_BYTES)
                return log_error_errno(
                        -ENOSPC,
                        "Unpacking the backup needs %s in %s, but only %s is free. Set TMPDIR to another directory",
                        format_bytes(needed, n_bytes + SPARE_BYTES),
                        parent,
                        format_bytes(available, (uint64_t) st.f_bavail * st.f_frsize));

        dir = mem_asprintf("%s/" DRILL_DIR_PREFIX "XXXXXX", absolute);
        if (!dir)
                return log_oom();
        /* A comma or a space would make a list of addresses. */
        if (strlen(dir) + sizeof("/socket") > sizeof((struct sockaddr_un){}.sun_path) ||
            strpbrk(dir, ", \t"))
                return log_error_errno(
                        -EINVAL,
                        "Cannot put a socket in %s. Set TMPDIR to a short path without commas or spaces",
                        absolute);
        if (!mkdtemp(dir))
                return log_error_errno(
                        -errno,
                        "Cannot create a directory in %s: %m. Set TMPDIR to a writable directory",
                        parent);
        n->dir = TAKE_PTR(dir);
        n->data_dir = mem_asprintf("%s/data", n->dir);
        n->log_file = mem_asprintf("%s/log", n->dir);
        n->address = mem_asprintf("unix:%s/socket", n->dir);
        return n->data_dir && n->log_file && n->address ? 0 : log_oom();
}

/* Whether a variable is meant for a real node, its clients or a service. */
static bool is_foreign(const char *assignment) {
        static const char *const prefixes[] = {
                "DRMQ_", "CREDENTIALS_DIRECTORY=", "NOTIFY_SOCKET="
        };

        for (size_t i = 0; i < ELEMENTSOF(prefixes); i++)
                if (strncmp(assignment, prefixes[i], strlen(prefixes[i])) == 0)
                        return true;
        return false;
}

static int set_variable(const char *name, const char *value) {
        return value && setenv(name, value, /* overwrite= */ true) < 0 ? log_oom() : 0;
}

static int set_environment(const char *url) {
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        char **to = environ;

        for (char **from = environ; *from; from++)
                if (!is_foreign(*from))
                        *to++ = *from;
        *to = NULL;

        if (!url)
                return 0;
        /* cold.url takes no s3:// URL. */
        return bucket_open(url, &b, /* ret_key= */ NULL)
                ?: set_variable("DRMQ_COLD_URL", strncmp(b->url, "file:", 5) == 0 ? url : b->url)
                ?: set_variable("DRMQ_COLD_REGION", bucket_options.region)
                ?: set_variable("DRMQ_COLD_CREDENTIALS_FILE", bucket_options.credentials_file);
}

/* Runs the drmqd that is installed with this program. */
static int spawn(struct drill_node *n) {
        _cleanup_(fd_closep) int fd = open(n->log_file, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        _cleanup_(mem_freep) char *program = NULL;
        const pid_t parent = getpid();
        char self[PATH_MAX];

        if (fd < 0 || !realpath("/proc/self/exe", self))
                return log_error_errno(-errno, "Cannot start drmqd: %m");
        program = mem_asprintf("%s/drmqd", dirname(self));
        if (!program)
                return log_oom();
        n->pid = fork();
        if (n->pid != 0)
                return n->pid < 0 ? log_error_errno(-errno, "Cannot start drmqd: %m") : 0;

        if (prctl(PR_SET_PDEATHSIG, SIGKILL) >= 0 && getppid() == parent &&
            dup2(fd, STDOUT_FILENO) >= 0 && dup2(fd, STDERR_FILENO) >= 0)
                execl(program,
                      program,
                      "--drill",
                      "--config=/dev/null",
                      "--set=node.log_level=warning",
                      "--set=log.segment_size=1M",
                      "--data-dir",
                      n->data_dir,
                      "--listen",
                      n->address,
                      "--advertise",
                      n->address,
                      (char *) NULL);
        log_error_errno(-errno, "Cannot run %s: %m", program);
        _exit(EXIT_FAILURE);
}

static int fail_with_log(const struct drill_node *n, int error, const char *what) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t size;

        if (fs_read_file(n->log_file, LOG_BYTES_MAX, &text, &size) >= 0)
                (void) fd_write_full(STDERR_FILENO, text, size);
        return log_error_errno(error, "The restored node %s", what);
}

int drill_node_check(struct drill_node *n) {
        if (interrupt_count() > 0)
                return log_error_errno(-ECANCELED, "Interrupted");
        if (waitpid(n->pid, NULL, WNOHANG) == 0)
                return 0;
        n->pid = 0;
        return fail_with_log(n, -ECHILD, "has exited");
}

int drill_node_start(struct drill_node *n, const char *bucket_url, usec_t timeout_usec) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), timeout_usec);
        const struct drmq_topic_info *topics;
        size_t n_topics;
        int r;

        r = set_environment(bucket_url) ?: spawn(n);
        if (r < 0)
                return r;
        r = drmq_client_new(n->address, &n->client)
                    ?: drmq_client_set_timeout(n->client, 2 * USEC_PER_SEC);
        if (r < 0)
                return log_error_errno(r, "Cannot connect to %s: %m", n->address);
        do {
                if (now_monotonic_usec() >= deadline_usec)
                        return fail_with_log(
                                n, -ETIMEDOUT, "did not start in time. Raise --timeout");
                (void) usleep(PAUSE_USEC);
                r = drill_node_check(n);
        } while (r >= 0 && drmq_topics_list(n->client, &topics, &n_topics) < 0);
        return r ?: drmq_client_set_timeout(n->client, timeout_usec);
}

void drill_node_done(struct drill_node *n) {
        int r;

        drmq_client_free(n->client);
        if (n->pid > 0 && kill(n->pid, SIGKILL) >= 0)
                (void) TEMP_FAILURE_RETRY(waitpid(n->pid, NULL, 0));
        r = n->dir ? fs_remove_tree(n->dir) : 0;
        if (r < 0)
                log_error_errno(r, "Cannot delete %s: %m", n->dir);
        mem_free(n->dir);
        mem_free(n->data_dir);
        mem_free(n->log_file);
        mem_free(n->address);
}
