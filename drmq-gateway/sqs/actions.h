/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The actions of the SQS API: X(name, handler, parameters...). A parameter initializes a struct
 * sqs_parameter (request.h). request.c takes the parameters from this table, and front.c the handlers.
 */

/* clang-format off */
#define SQS_REQUIRED(key, kind) { .name = #key, .type = SQS_##kind, .is_required = true }
#define SQS_OPTIONAL(key, kind) { .name = #key, .type = SQS_##kind }
#define SQS_NUMBER(key, from, to) { .name = #key, .type = SQS_INTEGER, .min = (from), .max = (to) }
#define SQS_QUEUE_URL SQS_REQUIRED(QueueUrl, STRING)

#define SQS_ACTIONS(X) \
        X(AddPermission, sqs_reject_policy, { .name = "*" }) \
        X(RemovePermission, sqs_reject_policy, { .name = "*" }) \
        /* end */
/* clang-format on */
