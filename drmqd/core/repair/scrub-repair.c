/* SPDX-License-Identifier: Apache-2.0 */
/* The files that are suspect or corrupt, and the attempts to repair them. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/loss.h"
#include "drmqd/core/repair/refill.h"
#include "drmqd/core/repair/scrub-internal.h"
#include "drmqd/core/shard/shard-scrub.h"

#define BACKOFF_USEC_MIN USEC_PER_SEC
#define BACKOFF_USEC_MAX USEC_PER_HOUR
/* While a reader or a move waits for the repair. */
#define BACKOFF_USEC_AWAITED (5 * USEC_PER_SEC)
/* How long one attempt waits for the shard's own repair. */
#define WAIT_USEC_MAX USEC_PER_MINUTE
#define RANGES_LOGGED_MAX 16u

static usec_t now_usec(const struct scrubber *x) {
        return io_now(x->broker->io);
}

void scrub_repair_wake(struct scrubber *x, usec_t usec) {
        /* If the timer cannot be set, the next finding or request sets it. */
        (void) io_timer_set(x->broker->io, &x->repair_timer, usec);
}

/* ---- Findings ---- */

static bool places_overlap(const struct scrub_place *a, const struct scrub_place *b) {
        return a->shard == b->shard && a->kind == b->kind && a->slot == b->slot &&
               a->first_index <= b->last_index && b->first_index <= a->last_index;
}

struct finding *scrub_suspect(struct scrubber *x, const struct scrub_place *place) {
        struct finding *added;

        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (places_overlap(&f->place, place)) {
                        f->place.first_index = MIN(f->place.first_index, place->first_index);
                        f->place.last_index = MAX(f->place.last_index, place->last_index);
                        return f;
                }

        added = x->n_findings < SCRUB_FINDINGS_MAX ? new0(struct finding, 1) : NULL;
        if (!added)
                return NULL;

        added->place = *place;
        added->is_fresh = true;
        list_append(&x->findings, &added->link);
        x->n_findings++;
        scrub_repair_wake(x, 0);
        return added;
}

void scrub_hasten(struct scrubber *x, struct finding *f) {
        f->due_usec = MIN(f->due_usec, usec_add(f->tried_usec, BACKOFF_USEC_AWAITED));
        scrub_repair_wake(x, 0);
}

static void finding_free(struct scrubber *x, struct finding *f) {
        list_remove(&f->link);
        x->n_findings--;
        mem_free(f->ranges);
        mem_free(f->path);
        mem_free(f);
}

static struct finding *
suspect_pack(struct scrubber *x, const struct shard *s, const struct pack *p) {
        return scrub_suspect(x,
                             &(struct scrub_place){ s->number,
                                                    FILE_DATA,
                                                    p->info.first_index,
                                                    p->info.last_index,
                                                    p->info.slot.number });
}

void scrubber_doubt(struct scrubber *x, const struct shard *s, const struct pack *p) {
        (void) suspect_pack(x, s, p); /* or the next pass finds it */
}

void scrubber_doubt_entries(struct scrubber *x,
                            const struct shard *s,
                            uint64_t first_index,
                            uint64_t last_index) {
        struct finding *f = scrub_suspect(
                x, &(struct scrub_place){ s->number, FILE_DATA, first_index, last_index, 0 });

        if (f) /* if it is NULL, the next pass finds the corruption */
                f->is_from_reader = !f->is_confirmed;
}

void scrubber_notice(struct scrubber *x, const struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        if (store->has_bad_copy)
                (void) scrub_suspect(
                        x, &(struct scrub_place){ .shard = s->number, .kind = FILE_MANIFEST });
        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];
                bool is_suspect = p->health != PACK_INTACT || p->usage.is_corrupt;

                for (size_t k = 0; k < p->n_extents && !is_suspect; k++)
                        is_suspect = p->extents[k].n_lost > 0;
                if (is_suspect)
                        scrubber_doubt(x, s, p);
        }
}

/* Whether the corruption that ends before @end_offset is among the finding's ranges. */
static bool has_range(const struct finding *f, uint64_t partition_id, uint64_t end_offset) {
        for (size_t i = 0; f->ranges && i < f->ranges->n; i++) {
                const struct message_range *r = f->ranges->all + i;

                if (r->partition_id == partition_id && r->first < end_offset &&
                    end_offset <= r->end)
                        return true;
        }
        return f->ranges && f->ranges->has_more;
}

bool scrubber_on_bad_read(struct scrubber *x,
                          const struct shard *s,
                          uint64_t partition_id,
                          const struct log_read *read) {
        struct finding *f = suspect_pack(x, s, log_read_bad_pack(read));
        uint64_t index, end_offset;

        log_read_damage(read, &index, &end_offset);
        if (f && f->is_lost && has_range(f, partition_id, end_offset))
                return false;

        if (f) {
                f->is_from_reader = !f->is_confirmed;
                scrub_hasten(x, f);
        }
        return shard_has_others(s);
}

unsigned scrubber_n_corrupt(const struct scrubber *x, uint64_t shard) {
        unsigned n = 0;

        LIST_FOREACH(&x->findings, f, struct finding, link)
                n += f->is_confirmed && f->place.shard == shard;
        return n;
}

void scrubber_pending_work(const struct scrubber *x, uint64_t shard, struct pending_work *w) {
        /* Findings are repaired in turn. Only the first attempt at each counts as progress while it
         * runs, so that repeated failures show as a stall. */
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->place.shard == shard && !f->is_exhausted)
                        pending_work_add(w,
                                         1,
                                         UINT64_MAX - 1 - f->place.kind,
                                         f->place.first_index,
                                         f->tried_usec == 0 ? x->n_first_steps : 0);
}

bool scrubber_has_corruption(const struct scrubber *x) {
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->is_confirmed)
                        return true;
        for (size_t i = 0; i < x->broker->n_shards; i++)
                if (shard_is_damaged(x->broker->shards[i]))
                        return true;
        return false;
}

/* Keeps those of @ranges that have a message that is not deleted. */
static void
set_ranges(struct finding *f, const struct shard *s, const struct message_ranges *ranges) {
        _cleanup_(mem_freep) struct message_ranges *old = f->ranges;

        f->ranges = new0(struct message_ranges, 1);
        if (!f->ranges)
                return;

        f->ranges->has_more = ranges->has_more;
        for (size_t i = 0; i < ranges->n; i++) {
                struct message_range r = ranges->all[i];
                const struct partition *p = state_partition(s->state, r.partition_id);

                r.first =
                        p && p->id != PARTITION_OUTCOMES ? partition_next_live(p, r.first) : r.end;
                if (r.first < r.end)
                        message_ranges_add(f->ranges, r);
        }
        if (!old || memcmp(old->all, f->ranges->all, sizeof(old->all)) != 0)
                f->has_logged_ranges = false;
}

static void log_lost(const struct scrubber *x, struct finding *f) {
        f->has_logged_ranges = true;
        for (size_t i = 0; i < MIN(f->ranges->n, (size_t) RANGES_LOGGED_MAX); i++) {
                const struct message_range *r = f->ranges->all + i;
                const struct topic_partition *p =
                        state_topic_partition(broker_metadata_state(x->broker), r->partition_id);

                if (p)
                        trace(x->broker->tracer,
                              LOG_ERR,
                              DRMQ_MESSAGE_MESSAGES_LOST,
                              FIELDS(FIELD_SHARD(f->place.shard),
                                     FIELD_TOPIC(p->topic->name),
                                     FIELD_PARTITION(p->number)),
                              "Offsets %" PRIu64 " to %" PRIu64 " of topic %s, partition %" PRIu32
                              ", are corrupt, and no replica has an intact copy",
                              r->first,
                              r->end - 1,
                              p->topic->name,
                              p->number);
        }
}

/* ---- An attempt ---- */

static void end_attempt(struct scrubber *x) {
        probe_end(&x->repair_probe);
        x->refill = refill_cancel(x->refill);
        x->search = loss_search_cancel(x->search);
        x->current = NULL;
        x->tried = x->wait_usec = 0;
        x->repair_error = 0;
        scrub_repair_wake(x, 0);
}

/* I1 */
static void resolve(struct scrubber *x, bool is_gone) {
        struct finding *f = x->current;

        if (f->is_confirmed && f->path && (!is_gone || x->tried != 0)) {
                x->stats.n_repaired++;
                trace(x->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_CORRUPTION_REPAIRED,
                      FIELDS(FIELD_SHARD(f->place.shard), FIELD_FILE(f->path)),
                      "The corruption in %s has been repaired",
                      f->path);
        }
        finding_free(x, f);
        end_attempt(x);
        scrub_progress_save(x);
}

static void defer(struct scrubber *x) {
        struct finding *f = x->current;

        if (f->is_lost && f->ranges && !f->has_logged_ranges)
                log_lost(x, f);
        f->is_fresh = false;
        f->backoff_usec = MIN(MAX(2 * f->backoff_usec, BACKOFF_USEC_MIN), BACKOFF_USEC_MAX);
        f->tried_usec = now_usec(x);
        f->due_usec = usec_add(f->tried_usec, f->backoff_usec);
        end_attempt(x);
}

static void wait_for_shard(struct scrubber *x) {
        x->wait_usec = usec_add(now_usec(x), WAIT_USEC_MAX);
        scrub_repair_wake(x, usec_add(now_usec(x), SCRUB_POLL_USEC / 10));
}

/* Returns false if this is the corruption that the last repair should have removed. */
static bool is_untried(struct scrubber *x, uint64_t what) {
        const bool is_new = x->tried != what;

        x->tried = what;
        return is_new;
}

static bool has_reachable_peer(const struct scrubber *x, const struct shard *s) {
        const struct raft_membership *m = s->raft ? raft_membership(s->raft) : NULL;

        for (unsigned i = 0; m && i < m->n; i++)
                if (m->members[i].node_id != s->node_id &&
                    peers_is_up(x->broker->peers, m->members[i].node_id))
                        return true;
        return false;
}

static void on_refilled(void *userdata, int r) {
        struct scrubber *x = userdata;

        x->refill = NULL;
        x->repair_error = r;
        if (r == -ESTALE || r == -ECANCELED)
                x->tried = 0;
        scrub_repair_wake(x, 0);
}

static void repair_store(struct scrubber *x, struct shard *s, struct pack *pack) {
        if (!is_untried(x, 1) || refill_begin(x->broker, s, pack, on_refilled, x, &x->refill) < 0) {
                x->current->is_lost = pack && (x->repair_error == -ENODATA || !shard_has_others(s));
                x->current->is_exhausted = x->current->is_lost || x->repair_error == -EHOSTDOWN;
                defer(x);
        }
}

static void repair_pack(struct scrubber *x, struct shard *s, const struct file_report *report) {
        const struct store *store = shard_log_store(s->log);
        _cleanup_(mem_freep) struct message_ranges *ranges = new (struct message_ranges, 1);
        struct finding *f = x->current;
        size_t at = 0;

        if (!ranges) {
                defer(x);
                return;
        }

        *ranges = report->ranges;
        while (store->packs[at] != report->pack)
                at++;
        for (size_t i = 0; report->pack->health == PACK_UNREADABLE && i < store->n_partitions;
             i++) {
                const struct message_range hole = store_hole(store, at, store->partitions[i].id);

                if (hole.first < hole.end)
                        message_ranges_add(ranges, hole);
        }
        set_ranges(f, s, ranges);

        /* Without another replica, copying the pack helps only if it lacks no message. An unreadable one
         * may have been put back. */
        if (!has_reachable_peer(x, s) && report->pack->health != PACK_UNREADABLE && f->ranges &&
            f->ranges->n > 0)
                x->tried = 1;
        repair_store(x, s, report->pack);
}

static void on_searched(void *userdata, const struct message_ranges *lost) {
        struct scrubber *x = userdata;

        x->search = NULL;
        set_ranges(x->current, broker_find_shard(x->broker, x->current->place.shard), lost);
        defer(x);
}

static void repair_segment(struct scrubber *x, struct shard *s, const struct file_report *report) {
        struct finding *f = x->current;

        if (report->first_bad_index > 0 && has_reachable_peer(x, s) &&
            is_untried(x, report->first_bad_index)) {
                if (!shard_repair_entry(s, report->first_bad_index, report->lacks_structure))
                        x->tried = 0;
                wait_for_shard(x);
                return;
        }

        f->is_lost = !shard_has_others(s);
        f->is_exhausted = f->is_lost || shard_has_given_up(s, report->first_bad_index);
        if (f->searched_first != report->first_bad_index ||
            f->searched_last != report->last_bad_index) {
                f->searched_first = report->first_bad_index;
                f->searched_last = report->last_bad_index;
                if (loss_search_begin(
                            s, f->searched_first, f->searched_last, on_searched, x, &x->search) > 0)
                        return;
        }
        defer(x);
}

static void confirm(struct scrubber *x, const struct file_report *report) {
        struct finding *f = x->current;

        /* Packs may have been merged. */
        f->place.last_index = MAX(f->place.last_index, report->last_index);
        LIST_FOREACH(&x->findings, other, struct finding, link)
                if (other != f && places_overlap(&other->place, &f->place) &&
                    other->place.first_index >= report->first_index &&
                    other->place.last_index <= report->last_index)
                        finding_free(x, other);

        f->is_from_reader = false;
        mem_free(f->path);
        f->path = mem_strdup(report->path);
        if (f->is_confirmed)
                return;

        f->is_confirmed = true;
        x->stats.n_found++;
        trace(x->broker->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(f->place.shard), FIELD_FILE(report->path)),
              "File %s of shard %" PRIu64 " is corrupt or missing",
              report->path,
              f->place.shard);
        scrub_progress_save(x);
        peers_ping(x->broker->peers);
}

static void repair(struct scrubber *x, struct shard *s, const struct file_report *report) {
        const enum file_kind kind = x->current->place.kind;

        confirm(x, report);
        if (kind == FILE_DATA)
                (report->pack ? repair_pack : repair_segment)(x, s, report);
        else if (kind == FILE_MANIFEST)
                repair_store(x, s, /* pack= */ NULL);
        else if (kind == FILE_CHECKPOINTS && is_untried(x, 1)) {
                if (shard_replace_checkpoints(
                            s, report->bad_checkpoints, report->good_checkpoints) == -EBUSY)
                        x->tried = 0;
                wait_for_shard(x);
        } else
                defer(x);
}

static void on_step(struct probe *p, int r, _unused_ uint64_t n_bytes) {
        struct scrubber *x = p->scrubber;
        _cleanup_(file_check_freep) struct file_check *check = NULL;
        const struct file_report *report;
        struct finding *f = x->current;
        struct shard *s = p->shard;

        x->n_first_steps += f->tried_usec == 0 && r != -ESTALE;
        if (r > 0) {
                file_check_submit(p->check, &p->job);
                return;
        }

        check = TAKE_PTR(p->check);
        report = file_check_report(check);
        probe_end(p);
        if (r == -ESTALE)
                scrub_repair_wake(x, usec_add(now_usec(x), SCRUB_POLL_USEC));
        else if (r < 0)
                defer(x);
        else if (report->is_corrupt)
                repair(x, s, report);
        else if (f->place.kind == FILE_DATA && report->last_index < f->place.last_index) {
                f->place.first_index = report->last_index + 1;
                scrub_repair_wake(x, 0);
        } else
                resolve(x, /* is_gone= */ false);
}

/* Returns the finding that is due next, or NULL. */
static struct finding *next_finding(const struct scrubber *x) {
        struct finding *next = NULL;

        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (!next || f->due_usec < next->due_usec)
                        next = f;
        return next;
}

static void go_on(struct scrubber *x) {
        struct finding *f = x->current ? x->current : next_finding(x);
        struct shard *s = f ? broker_find_shard(x->broker, f->place.shard) : NULL;
        const usec_t now = now_usec(x);
        int r;

        if (!f || x->refill || x->search || x->repair_probe.check)
                return;
        if (!x->current && now < f->due_usec) {
                scrub_repair_wake(x, f->due_usec);
                return;
        }

        x->current = f;
        if (s && x->wait_usec > 0 && shard_is_repairing(s, f->place.kind == FILE_CHECKPOINTS)) {
                if (now < x->wait_usec)
                        scrub_repair_wake(x, usec_add(now, SCRUB_POLL_USEC));
                else
                        defer(x);
                return;
        }

        /* An entry that is not known to be committed cannot be checked, and so cannot count as repaired. */
        if (s && f->place.kind == FILE_DATA && f->is_confirmed && shard_has_others(s) &&
            shard_log_commit_index(s->log) <
                    MIN(f->place.last_index, shard_log_written_index(s->log))) {
                defer(x);
                return;
        }

        x->wait_usec = 0;
        r = s ? probe_begin(&x->repair_probe, s, &f->place, f->is_from_reader) : 0;
        if (r == 0)
                resolve(x, /* is_gone= */ true);
        else if (r < 0)
                scrub_repair_wake(x, usec_add(now, SCRUB_POLL_USEC));
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct scrubber *x = userdata;

        if (x->broker->stage == BROKER_STARTING && x->n_findings > 0)
                scrub_repair_wake(x, usec_add(now_usec(x), SCRUB_POLL_USEC));
        else if (x->broker->stage == BROKER_SERVING)
                go_on(x);
}

void scrub_repair_forget(struct scrubber *x, const struct shard *s) {
        if (x->current && (!s || x->current->place.shard == s->number))
                end_attempt(x);
        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (!s || f->place.shard == s->number)
                        finding_free(x, f);
}

void scrub_repair_init(struct scrubber *x) {
        list_init(&x->findings);
        x->repair_timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        x->repair_probe = (struct probe){ .scrubber = x, .on_step = on_step };
}
