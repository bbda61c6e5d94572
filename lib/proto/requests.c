/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/frame.h"
#include "proto/message.h"

static const struct {
        const ProtobufCMessageDescriptor *request, *response;
} types[_FRAME_TYPE_MAX] = {
        [FRAME_ERROR] = { NULL, &drmq__proto__error_response__descriptor },
#define CLIENT_REQUEST(number, type, name, q, a, ...)                                              \
        [type] = { &drmq__proto__##q##_request__descriptor,                                        \
                   &drmq__proto__##a##_response__descriptor },
#define PEER_REQUEST CLIENT_REQUEST
#define OTHER_FRAME(...)
#include "proto/requests.def"
};

const ProtobufCMessageDescriptor *request_descriptor(uint32_t type) {
        return type < _FRAME_TYPE_MAX ? types[type].request : NULL;
}

const ProtobufCMessageDescriptor *response_descriptor(uint32_t type) {
        return type < _FRAME_TYPE_MAX ? types[type].response : NULL;
}

const ProtobufCMessageDescriptor *response_descriptor_for(uint32_t type, const void *request) {
        uint32_t wrapped = 0;

        if (type == FRAME_TRIAL)
                wrapped = ((const Drmq__Proto__TrialRequest *) request)->type;
        else if (type == FRAME_RELAY)
                wrapped = ((const Drmq__Proto__RelayRequest *) request)->type;
        return response_descriptor(wrapped ?: type);
}
