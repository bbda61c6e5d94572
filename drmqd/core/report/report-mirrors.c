/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics of mirrored topics. Only the leader of shard 0 has samples, and a promoted topic has none. */
#include "drmqd/core/report/report-mirrors.h"

#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/mirrors/uncopied.h"

void report_mirrors(struct exposition *e, const struct broker *b) {
        struct mirror_status status;
        const struct topic *t = NULL;

        exposition_family(
                e,
                "drmq_mirror_healthy",
                "gauge",
                "Whether a mirrored topic is being copied: 0 if it has stopped, is silent or cannot reach its source.");
        while ((t = mirror_next_status(b, t, &status)))
                exposition_number(e, &(struct label){ "topic", t->name }, 1, !status.problem[0]);
        for (const Drmq__Proto__Mirror *m = NULL; (m = uncopied_next(b, m));)
                if (m->problem[0] &&
                    !topic_is_mirrored(state_topic(broker_metadata_state(b), m->topic)))
                        exposition_number(e, &(struct label){ "topic", m->topic }, 1, 0);

        exposition_family(e,
                          "drmq_mirror_lag_messages",
                          "gauge",
                          "Offsets of the source that a mirrored topic lacked at the last report.");
        while ((t = mirror_next_status(b, t, &status)))
                if (status.has_report)
                        exposition_number(e, &(struct label){ "topic", t->name }, 1, status.lag);

        exposition_family(
                e,
                "drmq_mirror_lag_seconds",
                "gauge",
                "A mirrored topic is known to have all that its source had this long ago.");
        while ((t = mirror_next_status(b, t, &status)))
                if (status.has_report)
                        exposition_seconds(
                                e, &(struct label){ "topic", t->name }, 1, status.lag_usec);

        exposition_family(
                e,
                "drmq_mirror_progress_lag_seconds",
                "gauge",
                "The groups of a mirrored topic are as its source had them this long ago. A failover repeats later work.");
        while ((t = mirror_next_status(b, t, &status)))
                if (status.progress_lag_usec > 0)
                        exposition_seconds(e,
                                           &(struct label){ "topic", t->name },
                                           1,
                                           status.progress_lag_usec);
}
