/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The one way into the services, for every protocol. */

#include "drmqd/core/conn/request.h"

/* Passes a request to the handler of its type, or fails it if the type is unknown or the node is
 * starting or stopping. Takes @r. The response may be sent before this function returns. */
void request_dispatch(struct request *r);
/* The same for a request of this node to itself, which is served at any stage and not counted. */
void request_serve_local(struct request *r);
