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
#define SQS_ENTRY_LIST SQS_REQUIRED(Entries, ENTRIES)

/* These are also the parameters of batch entries. */
#define SQS_ENTRY_ID SQS_REQUIRED(Id, STRING)
#define SQS_RECEIPT_HANDLE SQS_REQUIRED(ReceiptHandle, STRING)
#define SQS_NEW_VISIBILITY \
        { .name = "VisibilityTimeout", .type = SQS_INTEGER, .max = SQS_VISIBILITY_SEC_MAX, .is_required = true }
#define SQS_SEND_PARAMETERS \
        SQS_REQUIRED(MessageBody, TEXT), SQS_NUMBER(DelaySeconds, 0, SQS_DELAY_SEC_MAX), \
        SQS_OPTIONAL(MessageAttributes, OBJECT), SQS_OPTIONAL(MessageSystemAttributes, OBJECT), \
        SQS_OPTIONAL(MessageGroupId, STRING), SQS_OPTIONAL(MessageDeduplicationId, STRING)

#define SQS_ACTIONS(X) \
        X(SendMessage, sqs_send, SQS_QUEUE_URL, SQS_SEND_PARAMETERS) \
        X(ReceiveMessage, sqs_receive, SQS_QUEUE_URL, SQS_NUMBER(MaxNumberOfMessages, 1, SQS_BATCH_MAX), \
          SQS_NUMBER(VisibilityTimeout, 0, SQS_VISIBILITY_SEC_MAX), SQS_NUMBER(WaitTimeSeconds, 0, SQS_WAIT_SEC_MAX), \
          SQS_OPTIONAL(AttributeNames, STRING_LIST), SQS_OPTIONAL(MessageSystemAttributeNames, STRING_LIST), \
          SQS_OPTIONAL(MessageAttributeNames, STRING_LIST), SQS_OPTIONAL(ReceiveRequestAttemptId, STRING)) \
        X(DeleteMessage, sqs_delete, SQS_QUEUE_URL, SQS_RECEIPT_HANDLE) \
        X(ChangeMessageVisibility, sqs_change_visibility, SQS_QUEUE_URL, SQS_RECEIPT_HANDLE, SQS_NEW_VISIBILITY) \
        X(SendMessageBatch, sqs_send, SQS_QUEUE_URL, SQS_ENTRY_LIST) \
        X(DeleteMessageBatch, sqs_delete, SQS_QUEUE_URL, SQS_ENTRY_LIST) \
        X(ChangeMessageVisibilityBatch, sqs_change_visibility, SQS_QUEUE_URL, SQS_ENTRY_LIST) \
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
