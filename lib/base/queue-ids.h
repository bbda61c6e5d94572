/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The de-duplication interval of SQS. An id that is sent with exactly this limit on its age belongs to its queue
 * instead of its sender (state/topics/keys.h). */
#define QUEUE_ID_AGE_MS (5 * 60 * 1000)
