/* SPDX-License-Identifier: Apache-2.0 */

/* The first line is the X-Amz-Target header, and the rest is the body. The same bytes also serve as every part
 * of a received message, which must always give valid JSON. */

#include "base/alloc.h"
#include "drmq-gateway/sqs/actions.h"
#include "drmq-gateway/sqs/message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_json(struct writer *w) {
        json_t *json;

        writer_put_byte(w, '}');
        json = json_loadb(w->data, w->n, JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, NULL);
        assert(json);
        json_decref(json);
        writer_done(w);
}

static void try_send(json_t *parameters) {
        static const struct sqs_parameter list[] = { SQS_SEND_PARAMETERS, { .name = "*" }, {} };
        _cleanup_(sqs_outgoing_done) struct sqs_outgoing m = {};
        struct sqs_error error;
        struct writer w;

        if (sqs_check_parameters(parameters, list, &error) < 0 ||
            sqs_outgoing_parse(&m, parameters, &error) < 0)
                return;
        sqs_outgoing_set_fifo(&m);
        writer_init_memory(&w);
        writer_put_byte(&w, '{');
        sqs_outgoing_put(&w, &m, "t", 0, 0);
        check_json(&w);
}

/* Commas separate the value, the key, and the names and values of headers. */
static void try_receive(const char *text, size_t n) {
        json_auto_t *all =
                json_pack("{s[s] s[s]}", "AttributeNames", "All", "MessageAttributeNames", "All");
        struct sqs_incoming m = { .topic = "t" };
        struct writer w;

        for (size_t i = 0, at = 0; at < n && i < 2 * SQS_HEADERS_MAX; i++) {
                const char *end = memchr(text + at, ',', n - at) ?: text + n;
                struct sqs_bytes *field = i < 2        ? (i == 0 ? &m.value : &m.key)
                                          : i % 2 == 0 ? &m.headers[i / 2 - 1].name
                                                       : &m.headers[i / 2 - 1].value;

                *field = (struct sqs_bytes){ text + at, (size_t) (end - text) - at };
                at += field->size + 1;
                m.n_headers = i / 2;
        }
        writer_init_memory(&w);
        writer_put_byte(&w, '{');
        sqs_incoming_put(&w, &m, all);
        check_json(&w);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const char *text = (const char *) data, *end = n > 0 ? memchr(text, '\n', n) : NULL;
        _cleanup_(mem_freep) char *target =
                end ? mem_asprintf("%.*s", (int) (end - text), text) : NULL;
        struct sqs_request request = {};
        struct sqs_error error = {};

        try_receive(text, n);
        if (!target)
                return 0;
        if (sqs_request_parse(target, end + 1, n - (size_t) (end + 1 - text), &request, &error) >=
            0) {
                const json_t *entries = json_object_get(request.parameters, "Entries");

                (void) sqs_check_selection(request.parameters, &error);
                try_send(request.parameters);
                for (size_t i = 0; i < json_array_size(entries); i++)
                        try_send(json_array_get(entries, i));
        } else
                assert(error.code && error.text[0]);
        json_decref(request.parameters);
        return 0;
}
