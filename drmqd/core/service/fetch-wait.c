/* SPDX-License-Identifier: Apache-2.0 */
/* Parks a fetch until its partitions have enough messages. The invariants are those of fetch.c. */
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-internal.h"

/* The bytes that have ever been appended to the partitions of a fetch. */
uint64_t fetch_appended_bytes(const struct fetch *f) {
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                const struct partition *p = NULL;
                struct shard *s;

                if (broker_route(f->broker, f->items[i].partition_id, &s) == DRMQ_ERROR_NONE)
                        p = state_partition(s->state, f->items[i].partition_id);
                n_bytes += p ? p->n_bytes : 0;
        }
        return n_bytes;
}

/* Whether the fetch has read all there is, and that is less than min_bytes. If so, it drops what it
 * has read and notes how much more must be appended. */
bool fetch_falls_short(struct fetch *f) {
        size_t n_bytes = 0;

        if (f->min_bytes <= 1 || f->at < f->n_items || f->broker->stage != BROKER_SERVING)
                return false;
        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = f->items + i;
                const struct log_read_slice *slices;
                struct log_position position;
                uint64_t first, next;
                size_t n;

                if (item->n_dead > 0)
                        return false;
                if (!item->read)
                        continue;
                log_read_position(item->read, &position);
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (position.offset < next)
                        return false;
                for (slices = log_read_slices(item->read, &n); n > 0; n--)
                        n_bytes += slices[n - 1].batch.size;
        }
        /* An idle partition may have received messages during a job, and nobody was watching. */
        if (n_bytes >= f->min_bytes ||
            (f->has_waited && fetch_appended_bytes(f) != f->appended_bytes))
                return false;

        for (size_t i = 0; i < f->n_items; i++)
                f->items[i].read = log_read_free(f->items[i].read);
        f->n_bytes = f->n_slices = 0;
        f->missing_bytes = f->min_bytes - n_bytes;
        return true;
}

/* Until enough has been appended, reading again would be wasted. */
bool fetch_lacks_bytes(const struct fetch *f) {
        return f->missing_bytes > 0 &&
               fetch_appended_bytes(f) - f->appended_bytes < f->missing_bytes;
}

static int fetch_item_watch(struct fetch *f, struct fetch_item *item);

static void fetch_on_change(struct watch *w) {
        struct fetch_item *item = CONTAINER_OF(w, struct fetch_item, watch);
        struct fetch *f = item->fetch;

        if (fetch_lacks_bytes(f) && fetch_item_watch(f, item) >= 0)
                return;
        fetch_try(f);
}

void fetch_on_timeout(struct io_timer *t, void *userdata) {
        struct fetch *f = userdata;
        struct broker *b = f->broker;

        (void) t;
        f->is_due = true;
        if (f->stage == FETCH_PARKED)
                fetch_try(f);
        broker_settle(b);
}

/* Return: 0; -ENOMEM. */
static int fetch_item_watch(struct fetch *f, struct fetch_item *item) {
        struct shard *s;

        if (fetch_item_is_further_run(f, item))
                return 0; /* the previous item has the watch */
        /* Routing should not fail here, because such an item would have an error, and its fetch
         * would not park. */
        if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return -ENXIO;
        if (f->member != 0) {
                /* The items of a shard are adjacent, and share one watch. */
                if (item > f->items &&
                    broker_shard_number(f->broker, item[-1].partition_id) == s->number)
                        return 0;
                return watches_add(&s->member_watches, &item->watch, f->member, fetch_on_change);
        }
        return watches_add(&s->watches, &item->watch, item->partition_id, fetch_on_change);
}

static void fetch_on_cold(struct cold_waiter *w) {
        fetch_try(CONTAINER_OF(w, struct fetch, cold));
}

/* The fetch resumes at the end of the event, because one entry of the log can change many partitions. */
void fetch_on_pending(struct fetch *f) {
        if (f->stage != FETCH_PARKED || !list_is_empty(&f->queue))
                return;
        list_append(&f->request->conn->fetches, &f->queue);
        conn_touch(f->request->conn);
}

void fetch_park(struct fetch *f) {
        f->round = round_free(f->round);
        budget_release(&f->broker->fetches, f->charged_bytes);
        f->charged_bytes = 0;
        fetch_end_turn(f);
        f->stage = FETCH_PARKED;
        if (reserve_charge_poll(f->broker, fetch_conn(f), f->memory_bytes) < 0) {
                f->is_due = true;
                fetch_answer(f);
                return;
        }
        f->is_poll = true; /* I3 */
        request_recharge(f->request, 0);
        if (f->cold_error < 0)
                cold_cache_wait(f->broker->cold_cache, &f->cold, fetch_on_cold);
        if (f->session && !list_is_empty(&f->session->pending))
                fetch_on_pending(f);
        for (size_t i = 0; !f->session && i < f->n_items; i++)
                if (fetch_item_watch(f, f->items + i) < 0) {
                        f->is_due = true; /* respond at once, without messages */
                        fetch_answer(f);
                        return;
                }
}
