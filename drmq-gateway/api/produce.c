/* SPDX-License-Identifier: Apache-2.0 */

/* POST /topics/{topic}/produce and /topics/{topic}/ingest */

#include "drmq-gateway/backend/produce.h"

#include "base/alloc.h"

#include "drmq-gateway/api/ingest-verify.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/backlog.h"
#include "drmq-gateway/backend/sender.h"
#include "input/id-queue.h"

static void produce_free(struct http_request *q) {
        struct produce *p = q->userdata;

        drmq_operation_free(p->operation);
        if (p->queue)
                id_queue_done(p->queue);
        mem_free(p->queue);
        mem_free(p->priorities);
        mem_free(p->replace);
        mem_free((void *) p->ids);
        mem_free(p->kept_names);
        mem_free(p->line_ids);
        mem_free(p->messages);
        mem_free(p->headers);
        mem_free(p->results);
        mem_free(p->error_text);
        mem_free(p->warning);
        mem_free(p);
}

void produce_set_error(struct produce *p, int error, const char *text) {
        if (p->error < 0)
                return;
        p->error = error;
        p->error_text = mem_strdup(text);
}

static void put_position(struct writer *w, const struct produce_result *result) {
        writer_put_string(w, "\"partition\":");
        writer_put_uint(w, result->partition);
        writer_put_string(w, ",\"offset\":");
        writer_put_uint(w, result->offset);
        if (result->duplicate != DRMQ_DUPLICATE_NONE)
                writer_put_string(w, ",\"duplicate\":true");
        if (result->duplicate == DRMQ_DUPLICATE_DIFFERENT)
                writer_put_string(w, ",\"content_differs\":true");
        if (result->replaced_other_task)
                writer_put_string(w, ",\"replaced_other_task\":true");
}

static void put_results(struct writer *w, const struct produce *p, size_t n_stored) {
        writer_put_string(w, "\"count\":");
        writer_put_uint(w, n_stored);
        writer_put_string(w, ",\"results\":[");
        for (size_t i = 0; i < p->n_messages; i++) {
                if (i > 0)
                        writer_put_byte(w, ',');
                if (!p->results[i].is_stored) {
                        writer_put_string(w, "null");
                        continue;
                }
                writer_put_byte(w, '{');
                put_position(w, &p->results[i]);
                writer_put_byte(w, '}');
        }
        writer_put_byte(w, ']');
}

/* Repeating the request would duplicate the stored messages, so the problem lists them. */
static void reply_partly_stored(struct produce *p, size_t n_stored) {
        const unsigned status = http_status_of_errno(p->error);
        json_t *problem = http_problem(status, p->error_text ?: "");
        struct writer w;

        (void) json_object_set_new(problem, "retriable", json_false());
        writer_init_memory(&w);
        writer_put_tree(&w, problem);
        if (w.error == 0)
                w.data[w.n - 1] = ',';
        put_results(&w, p, n_stored);
        writer_put_string(&w, "}\n");
        (void) http_reply_writer(p->request, status, "application/problem+json", &w);
}

void produce_reply(struct produce *p) {
        struct http_request *q = p->request;
        struct MHD_Response *response;
        size_t n_stored = 0, n_duplicates = 0;
        struct writer w;

        for (size_t i = 0; i < p->n_messages; i++) {
                n_stored += p->results[i].is_stored;
                n_duplicates += p->results[i].duplicate != DRMQ_DUPLICATE_NONE;
        }
        q->gateway->n_produced += p->is_replayed ? 0 : n_stored - n_duplicates;
        if (p->error == 0)
                histogram_add(&q->gateway->produce_latency, now_monotonic_usec() - p->begin_usec);
        if (p->reply) {
                p->reply(p);
                return;
        }
        if (p->error < 0) {
                if (n_stored > 0 && !p->ids) /* with ids, repeating the request is safe */
                        reply_partly_stored(p, n_stored);
                else
                        (void) http_fail_errno(q, p->error, p->error_text);
                return;
        }

        writer_init_memory(&w);
        writer_put_string(&w, "{\"topic\":");
        writer_put_json(&w, q->topic, strlen(q->topic));
        writer_put_byte(&w, ',');
        if (p->is_bulk)
                put_results(&w, p, n_stored);
        else
                put_position(&w, p->results);
        if (p->warning) {
                writer_put_string(&w, ",\"warning\":");
                writer_put_json(&w, p->warning, strlen(p->warning));
        }
        writer_put_string(&w, "}\n");
        response = response_from_writer(q, "application/json", &w);
        if (response && p->is_replayed)
                (void) MHD_add_response_header(response, "Idempotent-Replayed", "true");
        (void) http_reply_response(q, 200, response);
}

static int start(struct http_request *q, bool is_ingest) {
        const char *key = http_header(q, "Idempotency-Key");
        struct produce *p = new0(struct produce, 1);
        int r;

        if (!p)
                return http_fail_errno(q, -ENOMEM, NULL);
        p->request = q;
        p->is_ingest = is_ingest;
        p->needs_topic = !is_ingest && http_header(q, "Drmq-Needs-Topic");
        p->begin_usec = now_monotonic_usec();
        q->userdata = p;
        q->on_free = produce_free;

        r = http_check_quota(q, DRMQ_QUOTA_PRODUCE);
        if (r >= 0)
                r = backlog_admit(q);
        if (r >= 0)
                r = produce_parse(p);
        if (r < 0)
                return r;
        if (p->n_messages == 0) {
                produce_reply(p);
                return 0;
        }
        /* The sender of a webhook, who sets the header, is not the author of its URL. */
        if (key && p->ids && !is_ingest && !p->until_finished && !p->replaces)
                return http_fail(
                        q, 400, "\"dedup_id\" and Idempotency-Key cannot be used together.");
        if (p->until_finished && !p->ids)
                return http_fail(q, 400, "\"dedup_until\" needs a \"dedup_id\".");
        if (p->replaces && !p->ids)
                return http_fail(q, 400, "\"replace\" needs a \"dedup_id\".");
        if (p->ids)
                return produce_with_ids(p, p->until_finished || p->replaces ? key : NULL);
        if (key)
                return produce_once(p, key);
        sender_submit(backend_of(q)->sender, p);
        return 0;
}

static int produce(struct http_request *q) {
        return start(q, /* is_ingest= */ false);
}

static int ingest(struct http_request *q) {
        return ingest_is_verification(q) ? http_work(q, ingest_verify)
                                         : start(q, /* is_ingest= */ true);
}

static const struct route routes[] = {
        { "POST", "/topics/{topic}/produce", .handle = produce, .takes_url_token = true },
        { "POST", "/topics/{topic}/ingest", .handle = ingest, .takes_url_token = true },
        { "GET", "/topics/{topic}/ingest", .work = ingest_verify, .takes_url_token = true },
        {},
};

const struct area produce_area = { .routes = routes };
