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
        X(CreateQueue, sqs_create_queue, SQS_REQUIRED(QueueName, STRING), \
          SQS_OPTIONAL(Attributes, STRING_MAP), SQS_OPTIONAL(tags, STRING_MAP)) \
        X(DeleteQueue, sqs_delete_queue, SQS_QUEUE_URL) \
        X(PurgeQueue, sqs_purge_queue, SQS_QUEUE_URL) \
        X(GetQueueUrl, sqs_get_queue_url, SQS_REQUIRED(QueueName, STRING), \
          SQS_OPTIONAL(QueueOwnerAWSAccountId, STRING)) \
        X(ListQueues, sqs_list_queues, SQS_OPTIONAL(QueueNamePrefix, STRING), \
          SQS_OPTIONAL(NextToken, STRING), SQS_NUMBER(MaxResults, 1, 1000)) \
        X(ListDeadLetterSourceQueues, sqs_list_source_queues, SQS_QUEUE_URL, \
          SQS_OPTIONAL(NextToken, STRING), SQS_NUMBER(MaxResults, 1, 1000)) \
        X(GetQueueAttributes, sqs_get_attributes, SQS_QUEUE_URL, SQS_OPTIONAL(AttributeNames, STRING_LIST)) \
        X(SetQueueAttributes, sqs_change_queue, SQS_QUEUE_URL, SQS_REQUIRED(Attributes, STRING_MAP)) \
        X(TagQueue, sqs_change_queue, SQS_QUEUE_URL, SQS_REQUIRED(Tags, STRING_MAP)) \
        X(UntagQueue, sqs_change_queue, SQS_QUEUE_URL, SQS_REQUIRED(TagKeys, STRING_LIST)) \
        X(ListQueueTags, sqs_list_tags, SQS_QUEUE_URL) \
        X(StartMessageMoveTask, sqs_start_move, SQS_REQUIRED(SourceArn, STRING), \
          SQS_OPTIONAL(DestinationArn, STRING), SQS_NUMBER(MaxNumberOfMessagesPerSecond, 1, 500)) \
        X(ListMessageMoveTasks, sqs_list_moves, SQS_REQUIRED(SourceArn, STRING), SQS_NUMBER(MaxResults, 1, 10)) \
        X(CancelMessageMoveTask, sqs_cancel_move, SQS_REQUIRED(TaskHandle, STRING)) \
        X(AddPermission, sqs_reject_policy, { .name = "*" }) \
        X(RemovePermission, sqs_reject_policy, { .name = "*" }) \
        /* end */
/* clang-format on */
