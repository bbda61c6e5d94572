/* SPDX-License-Identifier: Apache-2.0 */

#include "api/issuer.h"

#include <stdio.h>

#include "api/api.h"

static int on_issuer(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__IssuerResponse *m = (const Drmq__Proto__IssuerResponse *) answer;
        struct issuer_info *info = userdata;

        if (r < 0)
                return r;
#define COPY(field)                                                                                \
        (snprintf(info->field, sizeof(info->field), "%s", m->field) < (int) sizeof(info->field))
        return COPY(issuer) && COPY(audience) && COPY(client_id) && COPY(scope) &&
                               COPY(authorization_endpoint) && COPY(token_endpoint)
                       ? 0
                       : -ENAMETOOLONG;
#undef COPY
}

int client_issuer(drmq_client *c, struct issuer_info *ret) {
        const Drmq__Proto__IssuerRequest m = DRMQ__PROTO__ISSUER_REQUEST__INIT;

        *ret = (struct issuer_info){};
        return client_call_to(c, ROSTER_HERE, FRAME_ISSUER, &m, on_issuer, ret);
}

usec_t client_token_end_usec(const drmq_client *c) {
        return roster_credentials(c->roster)->end_usec;
}
