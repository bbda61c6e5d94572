/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/jobs/job-id-texts.h"
#include "state/sections.h"

#include "state/cluster/balancing.h"
#include "state/cluster/outbox-reports.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/job-progress.h"
#include "state/groups/jobs/roles.h"
#include "state/groups/positions/last-use.h"
#include "state/groups/positions/position-metadata.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/leases/stalls.h"
#include "state/groups/positions/starts.h"
#include "state/groups/settings/reserved.h"
#include "state/state.h"
#include "state/groups/timer-clock.h"
#include "state/topics/topic-configs.h"
#include "state/groups/jobs/replacements.h"

struct section {
        uint64_t tag;
        /* Must be false until an entry that needs feature level 6 or higher has been applied. */
        bool (*is_used)(const struct state *s);
        void (*encode)(const struct state *s, struct byte_writer *w);
        /* @b holds only this section, and must be read to its end. Sections with lower tags have been
         * decoded. Return: 0; -EBADMSG; -ENOMEM. */
        int (*decode)(struct state *s, struct byte_reader *b);
};

/* Sorted by tag. A tag is never reused, and drmq-log(5) describes each one. */
static const struct section sections[] = {
        { 1, keys_are_used, keys_encode, keys_decode },
        { 2, policies_are_used, policies_encode, policies_decode },
        { 3, holds_are_used, holds_encode, holds_decode },
        { 4, ordered_is_used, ordered_encode, ordered_decode },
        { 5, delays_are_used, delays_encode, delays_decode },
        { 6, position_metadata_is_used, position_metadata_encode, position_metadata_decode },
        { 7, placement_is_used, placement_encode, placement_decode },
        { 8, access_is_used, access_encode, access_decode },
        { 9, balancing_is_used, balancing_encode, balancing_decode },
        { 10, position_extras_are_used, position_extras_encode, position_extras_decode },
        { 11, group_flags_are_used, group_flags_encode, group_flags_decode },
        { 12, group_configs_are_used, group_configs_encode, group_configs_decode },
        { 13, topic_configs_are_used, topic_configs_encode, topic_configs_decode },
        { 14, transaction_ids_are_used, transaction_ids_encode, transaction_ids_decode },
        { 15,
          transaction_writers_are_used,
          transaction_writers_encode,
          transaction_writers_decode },
        { 16, timer_clock_is_used, timer_clock_encode, timer_clock_decode },
        { 17, priorities_are_used, priorities_encode, priorities_decode },
        { 18, ready_sets_are_used, ready_sets_encode, ready_sets_decode },
        { 19, group_keys_are_used, group_keys_encode, group_keys_decode },
        { 20, jobs_are_used, jobs_encode, jobs_decode },
        { 22, schedules_are_used, schedules_encode, schedules_decode },
        { 23, group_limits_are_used, group_limits_encode, group_limits_decode },
        { 25, key_window_is_used, key_window_encode, key_window_decode },
        { 26, failures_are_used, failures_encode, failures_decode },
        { 27, transaction_rules_are_used, transaction_rules_encode, transaction_rules_decode },
        { 28,
          transaction_dependencies_are_used,
          transaction_dependencies_encode,
          transaction_dependencies_decode },
        { 29, queues_are_used, queues_encode, queues_decode },
        { 31, limited_tokens_are_used, limited_tokens_encode, limited_tokens_decode },
        { 32, mirrors_are_used, mirrors_encode, mirrors_decode },
        { 33, mirror_gates_are_used, mirror_gates_encode, mirror_gates_decode },
        { 34, cold_is_used, cold_encode, cold_decode },
        { 35, cold_claim_is_used, cold_claim_encode, cold_claim_decode },
        { 40, starts_are_used, starts_encode, starts_decode },
        { 45, source_times_are_used, source_times_encode, source_times_decode },
        { 47, key_owners_are_used, key_owners_encode, key_owners_decode },
        { 48, group_parked_are_used, group_parked_encode, group_parked_decode },
        { 50, acls_are_used, acls_encode, acls_decode },
        { 52, access_keys_are_used, access_keys_encode, access_keys_decode },
        { 53, group_slots_are_used, group_slots_encode, group_slots_decode },
        { 57, job_progress_is_used, job_progress_encode, job_progress_decode },
        { 61, retry_order_is_used, retry_order_encode, retry_order_decode },
        { 62, splits_are_used, splits_encode, splits_decode },
        { 63, moved_is_used, moved_encode, moved_decode },
        { 64, ties_are_used, ties_encode, ties_decode },
        { 65, cold_shared_is_used, cold_shared_encode, cold_shared_decode },
        { 66, targets_are_used, targets_encode, targets_decode },
        { 67, attempts_are_used, attempts_encode, attempts_decode },
        { 69, job_ids_are_used, job_ids_encode, job_ids_decode },
        { 70, origins_are_used, origins_encode, origins_decode },
        { 75, steps_are_used, steps_encode, steps_decode },
        { 87, last_uses_are_used, last_uses_encode, last_uses_decode },
        { 88, extra_ranges_are_used, extra_ranges_encode, extra_ranges_decode },
        { 95, job_horizons_are_used, job_horizons_encode, job_horizons_decode },
        { 96, job_rules_are_used, job_rules_encode, job_rules_decode },
        { 110, step_marks_are_used, step_marks_encode, step_marks_decode },
        { 111, stalls_are_used, stalls_encode, stalls_decode },
        { 114, group_turns_are_used, group_turns_encode, group_turns_decode },
        { 117, queue_limits_are_used, queue_limits_encode, queue_limits_decode },
        { 118, snoozes_are_used, snoozes_encode, snoozes_decode },
        { 122, replacements_are_used, replacements_encode, replacements_decode },
        { 126, run_history_is_used, run_history_encode, run_history_decode },
        { 128, job_id_texts_are_used, job_id_texts_encode, job_id_texts_decode },
        { 140, cold_flushes_are_used, cold_flushes_encode, cold_flushes_decode },
        { 153, expiring_is_used, expiring_encode, expiring_decode },
        { 163, outbox_records_are_used, outbox_records_encode, outbox_records_decode },
        { 171, reservations_are_used, reservations_encode, reservations_decode },
        { 181, final_cancels_are_used, final_cancels_encode, final_cancels_decode },
        { 194, schedule_skips_are_used, schedule_skips_encode, schedule_skips_decode },
        { 196, run_history_has_shares, run_history_encode_shares, run_history_decode_shares },
        { 197, group_running_is_used, group_running_encode, group_running_decode },
        { 198, roles_are_used, roles_encode, roles_decode },
        { 199, deletions_are_used, deletions_encode, deletions_decode },
        { 214, expiring_ends_are_used, expiring_ends_encode, expiring_ends_decode },
        { 0 },
};

bool sections_are_used(const struct state *s) {
        for (const struct section *x = sections; x->tag != 0; x++)
                if (x->is_used(s))
                        return true;
        return false;
}

int sections_encode(const struct state *s, struct byte_writer *w) {
        uint64_t n = 0;

        for (const struct section *x = sections; x->tag != 0; x++)
                n += x->is_used(s);
        byte_writer_uleb(w, n);

        for (const struct section *x = sections; x->tag != 0; x++) {
                _cleanup_(byte_writer_done) struct byte_writer body = { 0 };

                if (!x->is_used(s))
                        continue;
                x->encode(s, &body);
                if (body.failed)
                        return -ENOMEM;
                byte_writer_uleb(w, x->tag);
                byte_writer_blob(w, body.data, body.size);
        }

        return w->failed ? -ENOMEM : 0;
}

static int section_decode(struct state *s, uint64_t tag, const uint8_t *p, size_t n) {
        const struct section *x = sections;
        struct byte_reader b;
        int r;

        while (x->tag != 0 && x->tag != tag)
                x++;
        if (x->tag == 0)
                return -EPROTONOSUPPORT;

        byte_reader_init(&b, p, n);
        r = x->decode(s, &b);
        if (r >= 0)
                r = byte_reader_result(&b);
        if (r < 0)
                return r;
        return byte_reader_left(&b) == 0 && x->is_used(s) ? 0 : -EBADMSG;
}

int sections_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        uint64_t previous = 0;

        if (n == 0)
                return -EBADMSG;

        for (uint64_t i = 0; i < n; i++) {
                const uint64_t tag = byte_reader_uleb(b);
                size_t size = 0;
                const uint8_t *p = byte_reader_blob(b, &size);
                int r;

                if (b->failed || tag <= previous)
                        return -EBADMSG;
                r = section_decode(s, tag, p, size);
                if (r < 0)
                        return r;
                previous = tag;
        }

        return 0;
}
