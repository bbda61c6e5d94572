/* SPDX-License-Identifier: Apache-2.0 */

/* The input is a form. The parameters of a valid one are also written as XML. */

#include "drmq-gateway/sqs/query.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(sqs_form_done) struct sqs_form form = {};
        _cleanup_(writer_done) struct writer w = {};
        struct sqs_request request;
        struct sqs_error error;

        writer_init_memory(&w);
        sqs_form_parse(&form, (const char *) data, n);
        if (sqs_form_to_request(&form, "/000000000000/q", &request, &error) < 0)
                assert(error.code && error.text[0]);
        else {
                sqs_xml_put_result(&w, request.action_name, request.parameters, "id");
                assert(utf8_is_valid(w.data, w.n));
        }
        json_decref(request.parameters);
        return 0;
}
