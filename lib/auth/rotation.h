/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The values of RotateRequest. drmqd/rotation.h describes the phases. */

#include "base/macro.h"

#define KEY_ID_DIGITS 16u
#define INCOMING_SUFFIX ".incoming"
#define OUTGOING_SUFFIX ".outgoing"

enum key_kind { KEY_SECRET, KEY_CA, KEY_METRICS_TOKEN, _KEY_KIND_MAX };
enum rotation_phase {
        ROTATION_REPORT,
        ROTATION_ADD,
        ROTATION_USE,
        ROTATION_DROP,
        _ROTATION_PHASE_MAX
};

struct rotation_call {
        uint64_t node_id;
        enum key_kind kind;
        enum rotation_phase phase;
        const char *id, *key; /* NULL means empty */
};

/* The fields of RotateResponse. They are valid until the next call. */
struct rotation_state {
        const char *path, *current, *incoming, *key;
        bool is_unfinished, has_issuer;
};

static inline const char *key_kind_name(enum key_kind kind) {
        return kind == KEY_SECRET ? "secret" : kind == KEY_CA ? "ca" : "metrics-token";
}
