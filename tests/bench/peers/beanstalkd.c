/* SPDX-License-Identifier: Apache-2.0 */

/* A tube of beanstalkd. */

#include <inttypes.h>

#include "tests/bench/peers/wire.h"

static void begin(struct wire *w) {
        const uint8_t *line;
        size_t n;

        wire_printf(w, "use %s\r\n", w->plan->topic);
        line = wire_call(w, &n);
        if (!has_prefix(line, n, "USING "))
                wire_fail(w, "%.*s", (int) n, line);
}

static void publish(struct wire *w, const void *value) {
        wire_printf(w, "put 0 0 60 %" PRIu64 "\r\n", w->plan->size);
        byte_writer_bytes(&w->out, value, w->plan->size);
        wire_text(w, "\r\n");
}

static void handle(struct wire *w, const uint8_t *line, size_t n) {
        if (!has_prefix(line, n, "INSERTED "))
                wire_fail(w, "%.*s", (int) n, line);
        wire_confirmed(w, 1);
}

const struct protocol beanstalkd_protocol = {
        .name = "beanstalkd",
        .workloads = 1u << WORKLOAD_SEND,
        .frame_size = line_size,
        .begin = begin,
        .publish = publish,
        .handle = handle,
};
