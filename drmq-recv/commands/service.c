/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/service.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <systemd/sd-daemon.h>

#include "base/logging.h"
#include "cli/interrupt.h"

struct service_status service_status;

static int notify_fd = -EBADF;
static struct sockaddr_un address = { .sun_family = AF_UNIX };
static socklen_t address_size;
static usec_t interval_usec = USEC_PER_SEC, due_usec;

void service_start(void) {
        const char *path = getenv("NOTIFY_SOCKET") ?: "";
        const size_t n = strlen(path);
        uint64_t usec;

        if (sd_watchdog_enabled(/* unset_environment= */ 1, &usec) > 0)
                interval_usec = MIN(interval_usec, usec / 3);
        /* sd_notify(3) blocks while systemd is busy, which would hold up the extension of leases. */
        if (n > 0 && n < sizeof(address.sun_path)) {
                memcpy(address.sun_path, path, n + 1);
                if (path[0] == '@')
                        address.sun_path[0] = '\0';
                address_size = (socklen_t) (offsetof(struct sockaddr_un, sun_path) + n);
                notify_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
                if (notify_fd < 0)
                        (void) log_warning_errno(errno, "Cannot notify systemd: %m");
        }
        (void) sd_notify(/* unset_environment= */ 1, "READY=1");
}

usec_t service_wait_usec(void) {
        return notify_fd < 0 ? USEC_INFINITY : usec_sub(due_usec, now_monotonic_usec());
}

usec_t service_pulse(bool is_connected) {
        const struct service_status *s = &service_status;
        const usec_t wait_usec = service_wait_usec();
        const char *state = is_connected ? s->problem ?: "Ready" : "Waiting for a node";
        char text[256];

        if (wait_usec > 0)
                return wait_usec;
        (void) snprintf(text,
                        sizeof(text),
                        "WATCHDOG=1\nSTATUS=%s; %u running, %" PRIu64 " succeeded, %" PRIu64
                        " failed",
                        interrupt_count() > 0 ? "Stopping" : state,
                        s->n_running,
                        s->n_succeeded,
                        s->n_failed);
        (void) sendto(notify_fd,
                      text,
                      strlen(text),
                      MSG_NOSIGNAL,
                      (const struct sockaddr *) &address,
                      address_size);
        due_usec = now_monotonic_usec() + interval_usec;
        return interval_usec;
}
