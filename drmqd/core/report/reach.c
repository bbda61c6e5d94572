/* SPDX-License-Identifier: Apache-2.0 */

/* A machine cannot see what its name means to the other machines, so it asks their nodes. */

#include "drmqd/core/report/reach.h"

#include "base/alloc.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "proto/reach.h"

#define REACH_USEC (8 * USEC_PER_SEC)

/* It ends with its request, so the limit on a connection's requests bounds their number. */
struct attempt {
        struct request *request;
        struct io_stream *stream;
        struct io_timer timer;
};

static void finish(struct attempt *a, enum reach result) {
        Drmq__Proto__ConfigResponse response = DRMQ__PROTO__CONFIG_RESPONSE__INIT;
        struct request *r = a->request;

        io_timer_cancel(r->broker->io, &a->timer);
        io_stream_close(a->stream);
        mem_free(a);
        r->on_gone = NULL;
        response.reach = result;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void on_stream(struct io_stream *s, _unused_ unsigned events, void *userdata) {
        struct attempt *a = userdata;
        struct broker *b = a->request->broker;
        char byte;
        const ssize_t n = io_stream_read(s, &byte, 1);

        finish(a,
               n >= 0 || n == -EAGAIN ? REACH_CONNECTED
               : n == -ENXIO          ? REACH_UNKNOWN_NAME
               : n == -ECONNREFUSED   ? REACH_REFUSED
                                      : REACH_NO_RESPONSE);
        broker_settle(b);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct attempt *a = userdata;
        struct broker *b = a->request->broker;

        finish(a, REACH_NO_RESPONSE);
        broker_settle(b);
}

static void on_gone(struct request *r) {
        finish(r->userdata, REACH_NO_RESPONSE);
}

void reach_check(struct request *r, const char *address) {
        _cleanup_(address_done) struct address to = {};
        struct io *io = r->broker->io;
        struct attempt *a;

        if (!r->conn ||
            (conn_grants(r->conn).role != ROLE_ADMIN && !conn_grants(r->conn).is_joining)) {
                if (r->conn)
                        audit_denial(r->conn, "config", "check an address");
                request_fail(
                        r, DRMQ_ERROR_NOT_PERMITTED, "Only an administrator may check an address");
                return;
        }
        if (parse_address(address, /* default_port= */ 0, &to) < 0 || !to.host || to.port == 0 ||
            to.is_tls) {
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "The address must be HOST:PORT");
                return;
        }
        a = new0(struct attempt, 1);
        if (!a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        *a = (struct attempt){ .request = r, .timer = { .on_timer = on_timer, .userdata = a } };
        r->userdata = a;
        r->on_gone = on_gone;
        if (io_timer_set(io, &a->timer, usec_add(io_now(io), REACH_USEC)) < 0 ||
            io_connect(io, &to, on_stream, a, &a->stream) < 0)
                finish(a, REACH_NO_RESPONSE);
        else
                io_stream_want(a->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}
