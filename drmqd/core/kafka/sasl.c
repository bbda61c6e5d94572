/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/sasl.h"

#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/conn.h"

bool kafka_sasl_end(struct conn *c) {
        struct kafka_sasl *s = kafka_conn_sasl(c);

        if (s->stage == SASL_STARTED || s->stage == SASL_FAILED || c->has_expired)
                return false;
        s->stage = SASL_ENDED;
        return true;
}

bool kafka_sasl_awaits_renewal(struct conn *c) {
        return c->n_requests == 0 || kafka_conn_sasl(c)->stage == SASL_STARTED;
}

/* Closing the connection at once could lose the response. */
static int reject(struct kafka_call *call, const void *response) {
        struct kafka_sasl *s = kafka_conn_sasl(call->conn);

        if (s->stage == SASL_FAILED)
                return -EACCES;
        s->stage = SASL_FAILED;
        return kafka_respond(call, response);
}

/* ---- SaslHandshake ---- */

struct handshake {
        const char *mechanism;
        enum kafka_error error;
        const char **offered;
        size_t n_offered;
};
KAFKA_SCHEMA_OF(handshake_request, handshake, KAFKA_FIELD(mechanism))
KAFKA_SCHEMA_OF(handshake_response, handshake, KAFKA_FIELD(error), KAFKA_ARRAY(offered))

static int handle_handshake(struct kafka_call *call) {
        const char *mechanisms[4] = { "SCRAM-SHA-256", "SCRAM-SHA-512" };
        const struct io_stream *stream = call->conn->stream;
        struct kafka_sasl *s = kafka_conn_sasl(call->conn);
        const struct handshake *q = call->body;
        struct handshake response = { .offered = mechanisms, .n_offered = 2 };
        const bool is_renewal = s->stage == SASL_ENDED && call->conn->principal.expires_ms != 0 &&
                                call->header.version > 0 && streq(q->mechanism, "OAUTHBEARER");

        /* Without PLAIN in the list, a client does not send its password in the clear. */
        if (stream->is_encrypted || stream->is_local)
                mechanisms[response.n_offered++] = "PLAIN";
        /* A node that has just started may not know the issuer yet. The login waits for that. */
        if (issuer_is_set(call->broker) || streq(q->mechanism, "OAUTHBEARER"))
                mechanisms[response.n_offered++] = "OAUTHBEARER";

        if (s->stage != SASL_POSSIBLE && !is_renewal) {
                response.error = KAFKA_ILLEGAL_SASL_STATE;
                return reject(call, &response);
        }
        for (size_t i = 0; i < response.n_offered; i++)
                if (streq(q->mechanism, mechanisms[i])) {
                        *s = (struct kafka_sasl){
                                .stage = SASL_STARTED,
                                .is_bare = call->header.version == 0,
                                .mechanism = mechanisms[i],
                        };
                        return kafka_respond(call, &response);
                }

        if (streq(q->mechanism, "PLAIN"))
                audit_failed_login(call->conn, "", "PLAIN", "the connection is not encrypted");
        else
                audit_failed_login(call->conn, "", "SASL", "unknown mechanism");
        response.error = KAFKA_UNSUPPORTED_SASL_MECHANISM;
        return reject(call, &response);
}

/* ---- SaslAuthenticate ---- */

struct step {
        enum kafka_error error;
        const char *message;
        struct kafka_bytes data;
        int64_t lifetime_ms;
};
KAFKA_SCHEMA_OF(step_request, step, KAFKA_FIELD(data))
KAFKA_SCHEMA_OF(step_response,
                step,
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_FIELD(data),
                KAFKA_FIELD(lifetime_ms, .since = 1))

int kafka_sasl_decode_bare(struct kafka_call *call, struct kafka_bytes message) {
        struct step *q = call->body = kafka_new(call, struct step, 1);

        if (!q)
                return -ENOMEM;
        q->data = (struct kafka_bytes){ message.data + 4, message.size - 4 };
        return 0;
}

static int on_step(struct kafka_call *call) {
        const struct kafka_reply *reply = call->state;
        const Drmq__Proto__LoginResponse *m = reply->message;
        struct kafka_sasl *s = kafka_conn_sasl(call->conn);
        const bool is_bare = s->is_bare;
        struct step response = {};

        /* Clients give up after an error code, and try again after a closed connection. */
        if (!m && (is_bare || drmq_error_is_retriable(reply->error)))
                return -EACCES;
        if (!m) {
                response.error = KAFKA_SASL_AUTHENTICATION_FAILED;
                response.message = reply->error_text;
                return reject(call, &response);
        }

        if (m->is_done)
                *s = (struct kafka_sasl){ .stage = SASL_ENDED };
        response.data = (struct kafka_bytes){ m->data.data, m->data.len };
        response.lifetime_ms = (int64_t) m->lifetime_ms;
        return is_bare ? kafka_respond_bare(call, response.data) : kafka_respond(call, &response);
}

static int handle_step(struct kafka_call *call) {
        Drmq__Proto__LoginRequest login = DRMQ__PROTO__LOGIN_REQUEST__INIT;
        struct kafka_sasl *s = kafka_conn_sasl(call->conn);
        const struct step *q = call->body;

        if (s->stage != SASL_STARTED)
                return reject(call,
                              &(struct step){ .error = KAFKA_ILLEGAL_SASL_STATE,
                                              .message = "No login is in progress" });
        if (q->data.size > LOGIN_BYTES)
                return -EMSGSIZE;

        login.mechanism = (char *) (TAKE_PTR(s->mechanism) ?: "");
        login.is_renewal = call->conn->principal.expires_ms != 0;
        login.data = (ProtobufCBinaryData){ q->data.size, (uint8_t *) q->data.data };
        call->state = (void *) kafka_ask(call,
                                         &(struct kafka_ask){
                                                 .type = FRAME_LOGIN,
                                                 .message = &login,
                                         });
        return kafka_then(call, on_step, LOGIN_USEC);
}

const struct kafka_api kafka_sasl_apis[] = {
        { .wire = { "SaslHandshake",
                    17,
                    0,
                    1,
                    KAFKA_NEVER_FLEXIBLE,
                    handshake_request_schema,
                    handshake_response_schema },
          .handle = handle_handshake },
        { .wire = { "SaslAuthenticate",
                    KAFKA_KEY_SASL_AUTHENTICATE,
                    0,
                    2,
                    2,
                    step_request_schema,
                    step_response_schema },
          .handle = handle_step },
        {},
};
