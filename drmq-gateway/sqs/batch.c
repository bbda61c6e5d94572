/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/sqs/batch.h"

int sqs_entry_init(struct sqs_entry *e,
                   const struct http_request *q,
                   size_t i,
                   const struct sqs_parameter *list) {
        const json_t *entries = json_object_get(q->json, "Entries");

        e->error.code = NULL;
        e->parameters = entries ? json_array_get(entries, i) : q->json;
        return entries ? sqs_check_parameters(e->parameters, list, &e->error) : 0;
}

void sqs_entry_fail(struct sqs_entry *e, int error, const char *text) {
        (void) sqs_error_set(
                &e->error, sqs_code_of_status(http_status_of_errno(error)), "%s", text ?: "");
}

static void put_failure(struct writer *w, const struct sqs_entry *e) {
        json_auto_t *problem = http_problem(400, e->error.text); /* makes the text UTF-8 */

        writer_put_tree(w,
                        json_pack("{ss sb ss sO}",
                                  "Id",
                                  sqs_string(e->parameters, "Id"),
                                  "SenderFault",
                                  sqs_status_of_code(e->error.code) < 500,
                                  "Code",
                                  sqs_query_code(e->error.code),
                                  "Message",
                                  json_object_get(problem, "detail")));
}

static void put_lists(struct writer *w,
                      struct http_request *q,
                      const struct sqs_entry *entries,
                      sqs_result_writer_t put_result) {
        const size_t n_entries = sqs_batch_size(q);

        writer_put_string(w, "\"Successful\":[");
        for (size_t i = 0, n = 0; i < n_entries; i++) {
                if (entries[i].error.code)
                        continue;
                writer_put_string(w, n++ > 0 ? ",{\"Id\":\"" : "{\"Id\":\"");
                writer_put_string(w, sqs_string(entries[i].parameters, "Id"));
                writer_put_string(w, put_result ? "\"," : "\"");
                if (put_result)
                        put_result(w, q, i);
                writer_put_byte(w, '}');
        }
        writer_put_string(w, "],\"Failed\":[");
        for (size_t i = 0, n = 0; i < n_entries; i++)
                if (entries[i].error.code) {
                        writer_put_string(w, n++ > 0 ? "," : "");
                        put_failure(w, entries + i);
                }
        writer_put_byte(w, ']');
}

int sqs_batch_reply(struct http_request *q,
                    const struct sqs_entry *entries,
                    sqs_result_writer_t put_result) {
        const bool is_batch = entries->parameters != q->json;
        struct writer w;

        if (!is_batch && entries->error.code)
                return sqs_fail_error(q, &entries->error);
        writer_init_memory(&w);
        writer_put_byte(&w, '{');
        if (is_batch)
                put_lists(&w, q, entries, put_result);
        else if (put_result)
                put_result(&w, q, 0);
        writer_put_byte(&w, '}');
        return sqs_reply_writer(q, &w);
}
