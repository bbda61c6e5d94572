/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <jansson.h>

/* Returns the OpenAPI document, or NULL after logging why it cannot be built. */
json_t *openapi_document(void);
