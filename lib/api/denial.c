/* SPDX-License-Identifier: Apache-2.0 */

#include "api/denial.h"

#include <stdio.h>

#include "api/api.h"

bool client_is_denied(const drmq_client *c) {
        return roster_is_denied(c->roster);
}

bool client_is_reconnecting(const drmq_client *c) {
        return !roster_is_up(c->roster) && !session_is_idle(roster_main(c->roster));
}

void client_act_for(drmq_client *c,
                    const char *address,
                    bool is_remote,
                    struct gateway_hints *hints) {
        struct credentials *credentials = roster_credentials(c->roster);

        credentials->hints = hints;
        credentials->is_remote = is_remote;
        (void) snprintf(credentials->forwarded_for,
                        sizeof(credentials->forwarded_for),
                        "%s",
                        address[0] ? address : "unknown");
}

void client_park(drmq_client *c, bool is_parked) {
        list_remove(&c->link);
        list_append(is_parked ? &c->shared->parked : &c->shared->clients, &c->link);
        if (!is_parked)
                c->up_usec = 0; /* nobody has kept it current */
}

bool client_lacks_quorum(const drmq_client *c) {
        return c->leaders == DRMQ__PROTO__LEADERS__LEADERS_LACK_METADATA ||
               (!roster_is_up(c->roster) && session_awaits_quorum(roster_main(c->roster)));
}

bool client_denial_lacks_leader(const drmq_client *c) {
        return c->leaders == DRMQ__PROTO__LEADERS__LEADERS_LACK_METADATA ||
               c->leaders == DRMQ__PROTO__LEADERS__LEADERS_LACK_DATA;
}

bool client_exceeds_transaction_timeout(const drmq_client *c) {
        return c->error_code == DRMQ_ERROR_TRANSACTION_TIMEOUT;
}

int client_await_login(drmq_client *c) {
        const usec_t deadline_usec = client_deadline(c);
        int r = 0;

        roster_connect(c->roster);
        while (r >= 0 && !roster_is_up(c->roster) && !roster_is_denied(c->roster))
                r = client_run(c, deadline_usec);
        if (roster_is_up(c->roster) || (r < 0 && r != -ETIMEDOUT))
                return r == -ETIMEDOUT ? 0 : MIN(r, 0);
        return roster_describe(c->roster, ROSTER_ANY, c->text, sizeof(c->text));
}
