/* SPDX-License-Identifier: Apache-2.0 */
/* Both sides of a reload that reports its result. */
#include "drmqd/reload.h"

#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/logging.h"
#include "base/messages.h"

#define REQUEST_VALUE 0x44524d51 /* "DRMQ" */
/* Ignored by default, so a late response cannot harm a process that has reused the PID. */
#define RESPONSE_SIGNAL SIGURG
#define RESPONSE_TIMEOUT_SEC 30

static int failed(pid_t pid, int error, const char *reason, int status) {
        log_event(LOG_ERR,
                  DRMQ_MESSAGE_RELOAD_FAILED,
                  FIELDS(FIELD_ERROR(error)),
                  "Reload of process %d failed: %s",
                  (int) pid,
                  reason ?: strerrordesc_np(-error) ?: "unknown error");
        return status;
}

/* A daemon may signal only processes whose real or saved user ID is its own, so root takes that ID. */
static int become_owner(pid_t pid) {
        char path[32];
        struct stat st;

        (void) snprintf(path, sizeof(path), "/proc/%d", (int) pid);
        if (geteuid() != 0 || stat(path, &st) < 0 || st.st_uid == 0)
                return 0;
        return setuid(st.st_uid) < 0 ? -errno : 0;
}

/* Returns 1 if the process is named drmqd or has the name of this program, and 0 if not. Unlike
 * /proc/PID/exe, the name does not change when an upgrade replaces the binary. */
static int is_drmqd(pid_t pid) {
        char path[32], name[32] = "", own_name[16] = "";
        FILE *f;

        (void) snprintf(path, sizeof(path), "/proc/%d/comm", (int) pid);
        f = fopen(path, "re");
        if (!f)
                return errno == ENOENT ? -ESRCH : -errno;
        if (!fgets(name, sizeof(name), f))
                name[0] = '\0';
        (void) fclose(f);
        name[strcspn(name, "\n")] = '\0';

        return streq(name, "drmqd") || (prctl(PR_GET_NAME, own_name) >= 0 && streq(name, own_name));
}

int reload_request(pid_t pid) {
        const struct timespec timeout = { .tv_sec = RESPONSE_TIMEOUT_SEC };
        sigset_t response;
        siginfo_t si;
        int r;

        /* SIGHUP terminates most other programs. */
        r = is_drmqd(pid);
        if (r < 0)
                return failed(pid, r, NULL, r == -ESRCH ? EX_UNAVAILABLE : EX_NOPERM);
        if (r == 0)
                return failed(pid, -ESRCH, "it is not a drmqd process", EX_UNAVAILABLE);

        r = become_owner(pid);
        if (r < 0)
                return failed(pid, r, NULL, EX_NOPERM);

        sigemptyset(&response);
        sigaddset(&response, RESPONSE_SIGNAL);
        if (sigprocmask(SIG_BLOCK, &response, NULL) < 0 ||
            sigqueue(pid, SIGHUP, (union sigval){ .sival_int = REQUEST_VALUE }) < 0)
                return failed(pid, -errno, NULL, errno == EPERM ? EX_NOPERM : EX_UNAVAILABLE);

        do
                r = sigtimedwait(&response, &si, &timeout);
        while (r < 0 ? errno == EINTR : si.si_code != SI_QUEUE || si.si_pid != pid);
        if (r < 0)
                return failed(pid,
                              -ETIMEDOUT,
                              "it did not report a result; see its log, and restart it if "
                              "drmqd was upgraded since it started",
                              EX_UNAVAILABLE);

        r = si.si_value.sival_int;
        if (r == -EINVAL)
                return failed(pid, r, "the configuration is invalid; see its log", EX_CONFIG);
        if (r == -ESHUTDOWN)
                return failed(pid, r, "it is stopping", EX_UNAVAILABLE);
        return r < 0 ? failed(pid, r, NULL, EX_OSERR) : EX_OK;
}

void reload_respond(const struct signalfd_siginfo *si, int result) {
        if (si->ssi_code == SI_QUEUE && si->ssi_int == REQUEST_VALUE)
                (void) sigqueue((pid_t) si->ssi_pid,
                                RESPONSE_SIGNAL,
                                (union sigval){ .sival_int = result });
}
