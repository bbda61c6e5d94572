/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A probe is a thread that watches one node for the live feed. Each node has its own, so a node that hangs
 * delays only its own reports. A probe reports at every full second of the monotonic clock, and at once after a
 * cluster event.
 *
 *  I1  The thread and the event loop share only the fields under the probe's lock. JSON values change owner
 *      there and are never used by both.
 */

#include "api/health/problems.h"
#include "cli/meter.h"
#include "drmq-gateway/backend/credential.h"

/* What one node says about itself and the cluster. */
struct live_report {
        usec_t time_usec; /* of the view; 0 if the last attempt failed, or there was none yet */
        json_t *view;     /* {id, cluster_id, nodes, shards} */
        json_t *status;   /* the node's own figures; may be NULL */
        json_t *events;   /* new events; the caller empties the array */
        struct inquiry *inquiry;
        struct meter rates;
        bool has_rates;
        char error[256]; /* why the last attempt failed */
        bool is_denied;  /* the node rejected the credential */
};

struct live_probe;

/* Starts a thread that accepts responses only from node @node_id, or from any node if that is 0. It writes to
 * the eventfd @wake_fd after each report and when it ends. Return: 0; negative errno. */
int live_probe_new(const struct credential *credential,
                   const char *brokers,
                   uint64_t node_id,
                   int wake_fd,
                   struct live_probe **ret);
/* Asks the thread to end. Does not wait. */
void live_probe_stop(struct live_probe *p);
bool live_probe_has_ended(struct live_probe *p);
/* Stops the thread and waits for it, unless it has ended. */
struct live_probe *live_probe_free(struct live_probe *p);

/* Moves whatever is new into @report. */
void live_probe_take(struct live_probe *p, struct live_report *report);
void live_report_done(struct live_report *report);

static inline json_int_t live_number(const json_t *object, const char *key) {
        return json_integer_value(json_object_get(object, key));
}

static inline const char *live_string(const json_t *object, const char *key) {
        return json_string_value(json_object_get(object, key)) ?: "";
}

static inline bool live_flag(const json_t *object, const char *key) {
        return json_is_true(json_object_get(object, key));
}

/* Returns the element of the array @key whose "id" is @id, or NULL. */
json_t *live_find(const json_t *object, const char *key, json_int_t id);
