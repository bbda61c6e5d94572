/* SPDX-License-Identifier: Apache-2.0 */

/* GET /openapi.json: the files of openapi/, which the Makefile embeds, merged into one document. */

#include "drmq-gateway/server/areas.h"

static const unsigned char sources[] = {
#include <gateway-openapi.inc>
};

static int get_document(struct http_request *q) {
        json_t *document = json_object();
        json_error_t error;

        /* Each file ends with a newline, so the last byte is not part of an object. */
        for (size_t at = 0; at + 1 < sizeof(sources); at += (size_t) error.position) {
                json_t *part = json_loadb((const char *) sources + at,
                                          sizeof(sources) - at,
                                          JSON_DISABLE_EOF_CHECK | JSON_REJECT_DUPLICATES,
                                          &error);
                int r = json_object_update_recursive(document, part);

                json_decref(part);
                if (r < 0) {
                        json_decref(document);
                        return http_fail(q, 500, "Cannot build the document: %s", error.text);
                }
        }
        (void) json_object_set_new(
                json_object_get(document, "info"), "version", json_string(DRMQ_VERSION));
        return http_reply_json(q, 200, document);
}

static const struct route routes[] = {
        { "GET", "/openapi.json", .handle = get_document, .is_open = true },
        {},
};

const struct area openapi_area = { .routes = routes };
