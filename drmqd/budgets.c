/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/budgets.h"

#include <unistd.h>

#include "base/logging.h"
#include "base/messages.h"
#include "base/text/format.h"

/* The default budgets add up to about 360M. The rest is for state, connections and the kernel's buffers. */
#define AMPLE_BYTES (UINT64_C(512) << 20)
/* Below this limit, a few requests of the largest size can use all memory, whatever the budgets are. */
#define SCARCE_BYTES (UINT64_C(128) << 20)

/* The de-duplication ids of SQS may use an eighth of the memory. */
#define QUEUE_IDS_FRACTION 8u
#define QUEUE_ID_BYTES 160u

static const char *const names[] = {
        "limits.request_bytes", "limits.fetch_bytes",  "limits.answer_bytes",
        "limits.poll_bytes",    "limits.append_bytes", "limits.tail_bytes",
        "log.compact_memory",   "cold.cache_size",     "log.buffer_memory",
};

static uint64_t value_of(const struct config *c, const struct config_key *k) {
        return *(const uint64_t *) ((const char *) c + k->member);
}

void budgets_fit(struct config *c, uint64_t limit_bytes) {
        const uint64_t physical_bytes =
                (uint64_t) sysconf(_SC_PHYS_PAGES) * (uint64_t) sysconf(_SC_PAGESIZE);
        struct config defaults;

        c->broker.queue_ids_max =
                MIN(limit_bytes, physical_bytes) / QUEUE_IDS_FRACTION / QUEUE_ID_BYTES;
        if (limit_bytes >= AMPLE_BYTES)
                return;
        config_init(&defaults);
        for (size_t i = 0; i < ELEMENTSOF(names); i++) {
                const struct config_key *k = config_key_find(names[i], strlen(names[i]));
                const uint64_t mib = (value_of(&defaults, k) * limit_bytes / AMPLE_BYTES) >> 20;

                if (c->origins[k - config_keys].source == CONFIG_DEFAULT)
                        *(uint64_t *) ((char *) c + k->member) = MAX(mib << 20, k->min);
        }
        config_done(&defaults);
}

void budgets_report(const struct config *c, uint64_t limit_bytes) {
        char limit[FORMAT_MAX], all[FORMAT_MAX];
        uint64_t sum = 0;

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                sum += value_of(c, config_key_find(names[i], strlen(names[i])));
        if (limit_bytes < AMPLE_BYTES)
                log_info(
                        "The memory limit is %s, so the default budgets are lowered; see drmqctl config show",
                        format_bytes(limit, limit_bytes));
        if (limit_bytes < SCARCE_BYTES || sum > limit_bytes)
                log_event(
                        LOG_WARNING,
                        DRMQ_MESSAGE_CONFIG_PROBLEM,
                        /* fields= */ NULL,
                        "The node may be killed under load: its memory limit is %s, and its budgets add up to %s. %s",
                        format_bytes(limit, limit_bytes),
                        format_bytes(all, sum),
                        limit_bytes < SCARCE_BYTES
                                ? "Raise the limit to at least 128M"
                                : "Raise the limit, or lower the sizes in [limits]");
}
