/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/reject.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/alloc.h"
#include "base/fs.h"

#include "drmq-gateway/server/http.h"

#define LINGER_USEC (2 * USEC_PER_SEC)
#define LINGERING_MAX 128u
#define SURPLUS_TEXT "The gateway has too many connections (--max-connections)."

static struct lingering {
        sd_event_source *io, *timer;
        struct gateway *surplus_of; /* set until a surplus connection has its response */
} lingering[LINGERING_MAX];

static void send_text(int fd, gnutls_session_t session, const char *response) {
        if (response && session)
                (void) gnutls_record_send(session, response, strlen(response));
        else if (response)
                (void) send(fd, response, strlen(response), MSG_DONTWAIT | MSG_NOSIGNAL);
        (void) shutdown(fd, SHUT_WR);
}

static void send_problem(struct gateway *g,
                         int fd,
                         gnutls_session_t session,
                         unsigned status,
                         const char *detail,
                         bool as_event) {
        _cleanup_(mem_freep) char *response = NULL;
        json_t *problem = http_problem(status, detail);
        char *body = json_dumps(problem, JSON_COMPACT);

        /* The origin has not been checked, but the event reveals nothing. */
        if (body && as_event)
                response = mem_asprintf(
                        "HTTP/1.1 200 OK\r\nConnection: close\r\nCache-Control: no-store\r\n"
                        "Access-Control-Allow-Origin: *\r\n"
                        "Content-Type: text/event-stream\r\n\r\n"
                        "retry: 1000\nevent: problem\ndata: %s\n\n",
                        body);
        else if (body)
                response = mem_asprintf("HTTP/1.1 %u %s\r\nConnection: close\r\n%s"
                                        "Content-Type: application/problem+json\r\n"
                                        "Content-Length: %zu\r\n\r\n%s\n",
                                        status,
                                        MHD_get_reason_phrase_for(status),
                                        status == 503 ? "Retry-After: 1\r\n" : "",
                                        strlen(body) + 1,
                                        body);
        free(body);
        json_decref(problem);

        g->responses[status]++;
        send_text(fd, session, response);
}

static void answer_surplus(struct lingering *l, bool as_event) {
        if (l->surplus_of)
                send_problem(TAKE_PTR(l->surplus_of),
                             sd_event_source_get_io_fd(l->io),
                             NULL,
                             503,
                             SURPLUS_TEXT,
                             as_event);
}

static int linger_end(struct lingering *l) {
        answer_surplus(l, /* as_event= */ false);
        l->io = sd_event_source_disable_unref(l->io);
        l->timer = sd_event_source_disable_unref(l->timer);
        return 0;
}

static int
on_input(_unused_ sd_event_source *source, int fd, _unused_ uint32_t events, void *userdata) {
        char discarded[64 << 10];
        ssize_t n = recv(fd, discarded, sizeof(discarded), MSG_DONTWAIT);

        if (n > 0)
                answer_surplus(userdata,
                               memmem(discarded, (size_t) n, HTTP_EVENTS, strlen(HTTP_EVENTS)));
        return n > 0 || (n < 0 && errno == EAGAIN) ? 0 : linger_end(userdata);
}

static int on_timer(_unused_ sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        return linger_end(userdata);
}

/* Takes @fd. If all slots are in use, the oldest socket is closed early. */
static void linger(sd_event *event, int fd, struct gateway *surplus_of) {
        static unsigned next;
        struct lingering *l = &lingering[next++ % LINGERING_MAX];

        (void) linger_end(l);
        if (fd < 0 || sd_event_add_io(event, &l->io, fd, EPOLLIN, on_input, l) < 0) {
                fd_close(fd);
                return;
        }
        (void) sd_event_source_set_io_fd_own(l->io, true);
        l->surplus_of = surplus_of;
        if (sd_event_add_time_relative(
                    event, &l->timer, CLOCK_MONOTONIC, LINGER_USEC, 0, on_timer, l) < 0)
                (void) linger_end(l);
}

void reject_connection(
        struct gateway *g, int fd, gnutls_session_t session, unsigned status, const char *detail) {
        send_problem(g, fd, session, status, detail, /* as_event= */ false);
        linger(g->event, fcntl(fd, F_DUPFD_CLOEXEC, 3), /* surplus_of= */ NULL);
}

void reject_surplus(struct gateway *g, int fd) {
        linger(g->event, fd, g);
}
