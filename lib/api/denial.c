/* SPDX-License-Identifier: Apache-2.0 */

#include "api/denial.h"

#include "api/api.h"

bool client_is_denied(const drmq_client *c) {
        return roster_is_denied(c->roster);
}
