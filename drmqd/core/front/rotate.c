/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/rotate.h"

#include <stdio.h>

#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"

static bool is_valid(const Drmq__Proto__RotateRequest *q) {
        return q->kind < _KEY_KIND_MAX && q->step < _ROTATION_PHASE_MAX;
}

void describe_rotate(_unused_ const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const phases[] = { NULL, "accept a new", "use the new", "drop the old" };
        const Drmq__Proto__RotateRequest *q = message;

        if (is_valid(q) && q->step != ROTATION_REPORT)
                (void) snprintf(dest, n, "%s %s", phases[q->step], key_kind_name(q->kind));
}

static const char *check(const struct request *r, const Drmq__Proto__RotateRequest *q) {
        const struct conn *c = r->conn;

        if (!is_valid(q) || !r->broker->events->rotate)
                return "The node does not know this step of a rotation";
        if (q->node_id != datadir_identity(r->broker->datadir)->node_id)
                return "Another node runs at this address";
        if (q->key[0] && !c->stream->is_local && !c->stream->is_encrypted)
                return "A new key is accepted only over TLS";
        /* An administrator must not be able to choose a secret, and so pose as a node. */
        if (q->step != ROTATION_REPORT && c->principal.kind != PRINCIPAL_OWNER &&
            auth_is_in_use(r->broker))
                return "Only root or the daemon's user on a node's machine may rotate keys";
        return NULL;
}

void handle_rotate(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__RotateRequest *q = NULL;
        Drmq__Proto__RotateResponse response = DRMQ__PROTO__ROTATE_RESPONSE__INIT;
        struct rotation_call call;
        struct rotation_state s;
        const char *error;
        bool may_see_key;

        if (!request_unpack(r, &drmq__proto__rotate_request__descriptor, (void **) &q))
                return;
        call = (struct rotation_call){ q->node_id, q->kind, q->step, q->id, q->key };
        /* A ticket is not enough, because a removed machine can make one from the old secret. */
        may_see_key = r->conn->stream->is_local && r->conn->principal.kind == PRINCIPAL_OWNER &&
                      !r->conn->principal.has_logged_in;
        error = check(r, q) ?: r->broker->events->rotate(r->broker->userdata, &call, &s);
        if (error) {
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "%s", error);
                return;
        }

        response.path = (char *) s.path;
        response.current = (char *) s.current;
        response.incoming = (char *) s.incoming;
        response.is_unfinished = s.is_unfinished;
        response.has_issuer = s.has_issuer;
        response.key = (char *) (may_see_key ? s.key : "");
        request_answer(r, &response, NULL, 0, NULL, 0);
}
