/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The result of a node's attempt to connect to an address: ConfigResponse.reach. */
enum reach {
        REACH_UNCHECKED,
        REACH_CONNECTED,
        REACH_UNKNOWN_NAME,
        REACH_REFUSED,
        REACH_NO_RESPONSE,
};
