/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Errors on the wire: a stable code, a retriable flag, an errno for those who call the library, and
 * words. One table, both ways. Codes are never reused.
 */

#include "base/macro.h"

/* code, id, errno, retriable, text */
#define DRMQ_ERROR_TABLE(X)                                                                        \
        X(0, NONE, 0, false, "no error")                                                           \
        X(1, UNKNOWN_TYPE, EOPNOTSUPP, false, "this node does not support the request type")       \
        X(2, MALFORMED, EPROTO, false, "the request is malformed")                                 \
        X(3, UNKNOWN_TOPIC, ENOENT, false, "there is no such topic")                               \
        X(4, UNKNOWN_PARTITION, ENXIO, false, "there is no such partition")                        \
        X(5, TOPIC_EXISTS, EEXIST, false, "a topic with that name already exists")                 \
        X(6, INVALID_NAME, EINVAL, false, "not a valid name")                                      \
        X(7, INVALID_ARGUMENT, EINVAL, false, "an argument is out of range")                       \
        X(8, CORRUPT_BATCH, EBADMSG, false, "a batch has a bad checksum or an invalid format")     \
        X(9, TOO_LARGE, EMSGSIZE, false, "the size limit is exceeded")                             \
        X(10, UNKNOWN_CODEC, EOPNOTSUPP, false, "unknown compression codec")                       \
        X(11, OUT_OF_SEQUENCE, EILSEQ, false, "the producer's sequence has a gap")                 \
        X(12, FENCED, ESTALE, false, "a newer producer with the same id has taken over")           \
        X(13, DUPLICATE, EALREADY, false, "the batch or acknowledgement is a duplicate")           \
        X(14, OFFSET_OUT_OF_RANGE, ERANGE, false, "the offset is out of range")                    \
        X(15, DAMAGED, EIO, false, "the stored data is corrupt")                                   \
        X(16, NOT_LEADER, EAGAIN, true, "this node is not the shard's leader")                     \
        X(17, BUSY, EAGAIN, true, "the node is busy; try again")                                   \
        X(18, DISK_FULL, ENOSPC, true, "the disk is full")                                         \
        X(19, TIMED_OUT, ETIMEDOUT, true, "the request timed out but may still complete")          \
        X(20, STOPPING, ECANCELED, true, "the node is stopping")                                   \
        X(21, NOT_WRITABLE, EROFS, false, "the log's tail is corrupt; see drmqctl status")         \
        X(22, NO_MEMORY, ENOMEM, true, "the node is out of memory")                                \
        X(23, INTERNAL, EIO, false, "internal error on the node")                                  \
        X(24, NOT_PERMITTED, EPERM, false, "not permitted")                                        \
        X(25, ACROSS_SHARDS, EXDEV, false, "an atomic request may not span shards")                \
        X(26, UNKNOWN_SNAPSHOT, ENOENT, false, "there is no such snapshot")                        \
        X(27, SNAPSHOT_EXISTS, EEXIST, false, "a snapshot with that name already exists")          \
        X(28, TOO_MANY_SNAPSHOTS, EMFILE, false, "too many snapshots; delete one first")           \
        X(29, TOO_MANY, ENOBUFS, false, "the node's limit for this resource is reached")           \
        X(30, REMOVED, EPERM, false, "that node was removed from the cluster")                     \
        X(31, WRONG_CLUSTER, EPERM, false, "that node belongs to another cluster")                 \
        X(32, NO_QUORUM, EAGAIN, true, "the leader cannot reach a majority")                       \
        X(33, WRONG_INCARNATION, EPERM, false, "that node has an unexpected incarnation")          \
        X(34, UNBORN, EAGAIN, true, "the node does not belong to a cluster yet")                   \
        X(35, UNKNOWN_GROUP, ENOENT, false, "there is no such group")                              \
        X(36, UNKNOWN_MEMBER, ESRCH, false, "the group has no such member")                        \
        X(37, STALE_LEASE, ESTALE, false, "the lease has ended; another member may have it")       \
        X(38, OTHER_MODE, EBUSY, false, "standalone and group consumers cannot be mixed")          \
        X(39, KEY_REUSED, EEXIST, false, "the idempotency key was used for other messages")        \
        X(40, DELAY_TOO_LONG, EINVAL, false, "the delay exceeds the topic's retention")            \
        X(41, KEY_REQUIRED, EINVAL, false, "a compacted topic requires a key")                     \
        X(42, COMPACTED, EINVAL, false, "a compacted topic allows no delay or TTL")                \
        X(43, LOGIN_FAILED, EACCES, false, "wrong user name, password or token")                   \
        X(44, LOGIN_THROTTLED, EUSERS, true, "too many failed logins; try again later")            \
        X(45, UNKNOWN_USER, ENOENT, false, "there is no such user, rule or token")                 \
        X(46, USER_EXISTS, EEXIST, false, "a user with that name already exists")                  \
        X(47, UNPLACEABLE, ENODEV, false, "too few nodes or racks for the replicas")               \
        X(48, BAD_TIMESTAMP, EINVAL, false, "a timestamp is outside the topic's bounds")           \
        X(49,                                                                                      \
          UNKNOWN_TRANSACTION,                                                                     \
          ENOENT,                                                                                  \
          false,                                                                                   \
          "the transactional id or its producer is unknown")                                       \
        X(50, TRANSACTION_STATE, EBADFD, false, "the transaction's state does not allow this")     \
        X(51, TRANSACTION_BUSY, EAGAIN, true, "the previous transaction is still ending")          \
        X(52, TRANSACTION_TIMEOUT, EINVAL, false, "the transaction timeout is out of range")       \
        X(53, NO_COORDINATOR, EAGAIN, true, "the transaction coordinator is not available")        \
        X(54, OFFSET_PENDING, EAGAIN, true, "an open transaction is committing the offset")        \
        X(55, BUCKET, EINVAL, false, "the bucket for cold data cannot be used")                    \
        X(56, MIRRORED, ETXTBSY, false, "the topic is a mirror until drmqctl mirrors promote")     \
        X(57, NOT_MIRRORING, ESTALE, false, "the topic is not being mirrored from this source")    \
        X(58, WRONG_OFFSET, EILSEQ, false, "the partition does not end at the expected offset")    \
        X(59, SIGNATURE, EKEYREJECTED, false, "the signature is wrong or out of date")             \
        X(60, CONFLICT, EREMCHG, false, "another change came first")                               \
        X(61, TOPIC_FULL, ENOSPC, false, "the topic has reached its max-partition-bytes")          \
        X(62, THROTTLED, ETOOMANYREFS, false, "the queue has too many de-duplication ids")

/* The text of a BUSY error. */
#define COLD_UNAVAILABLE_TEXT "the messages are in cold storage, which cannot be read at the moment"

enum drmq_error {
#define DRMQ_ERROR_ENUM(code, id, error, retriable, text) DRMQ_ERROR_##id = code,
        DRMQ_ERROR_TABLE(DRMQ_ERROR_ENUM)
#undef DRMQ_ERROR_ENUM
                _DRMQ_ERROR_MAX,
};

/* "OUT_OF_SEQUENCE"; "UNKNOWN" for a code that this build does not know. Never NULL. */
const char *drmq_error_name(uint32_t code);
/* The sentence of the table. Never NULL. */
const char *drmq_error_text(uint32_t code);
bool drmq_error_is_retriable(uint32_t code);
/* Negative errno; 0 for NONE; -EIO for an unknown code. */
int drmq_error_to_errno(uint32_t code);
/* The other way, for what the core's own calls return: where several codes have an errno, -EINVAL
 * is INVALID_ARGUMENT, -EAGAIN BUSY, -ESTALE NOT_LEADER, -EOPNOTSUPP UNKNOWN_CODEC, -EIO (and what
 * no code has) INTERNAL. @error: negative errno. */
enum drmq_error drmq_error_from_errno(int error);
