/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the members of a group say to each other. Who sends and takes it is the owner's; what it
 * means is raft.h's. All fields come from a socket: raft checks each before it uses it.
 */

#include "base/macro.h"

enum raft_message_kind {
        RAFT_PRE_VOTE = 1,
        RAFT_PRE_VOTE_ANSWER,
        RAFT_VOTE,
        RAFT_VOTE_ANSWER,
        RAFT_APPEND,
        RAFT_APPEND_ANSWER,
        RAFT_HEARTBEAT,
        RAFT_HEARTBEAT_ANSWER,
        RAFT_TIMEOUT_NOW,
        RAFT_READ_INDEX,
        RAFT_READ_INDEX_ANSWER,
        _RAFT_MESSAGE_KIND_MAX,
};

enum raft_message_flags {
        RAFT_REFUSED = 1 << 0,
        RAFT_TRANSFER = 1 << 1, /* a vote asked for because of TIMEOUT_NOW: a live leader does not
                                   hinder it */
        RAFT_WANTS_SNAPSHOT = 1 << 2, /* append and heartbeat answers: is damaged */
        RAFT_NOTICE = 1 << 3,         /* a heartbeat that only says the commit index: no answer */
        RAFT_VOTELESS =
                1 << 4,      /* a heartbeat answer: started now, it would not vote (raft.h, I9) */
        RAFT_QUIET = 1 << 5, /* a heartbeat: the next one may take RAFT_QUIET_USEC */
        _RAFT_MESSAGE_FLAGS_ALL = (1 << 6) - 1,
};

/* Why an election is held. These values are sent in messages. */
enum raft_reason {
        RAFT_REASON_UNKNOWN,
        RAFT_REASON_START,
        RAFT_REASON_SILENCE,
        RAFT_REASON_LINK_LOST,
        RAFT_REASON_SPLIT,
        /* The leader hands over. */
        RAFT_REASON_TRANSFER,
        RAFT_REASON_REQUESTED,
        RAFT_REASON_PREFERRED,
        RAFT_REASON_LEAVING,
        RAFT_REASON_STOPPING,
        RAFT_REASON_NEW_ADDRESS,
        RAFT_REASON_FULL_DISK,
        RAFT_REASON_CORRUPTION,
        RAFT_REASON_SLOW_LOOP,
        RAFT_REASON_SLOW_DISK,
        RAFT_REASON_SLOW_LINKS,
        _RAFT_REASON_MAX,
};

/* Fields that a kind does not name are 0. What it carries beside it, as RAFT_APPEND its entries, is
 * the owner's. */
struct raft_message {
        enum raft_message_kind kind;
        unsigned flags;
        uint64_t group;
        uint64_t from;
        uint64_t from_incarnation;
        uint64_t to;
        uint64_t to_incarnation;
        uint64_t
                term; /* the sender's; PRE_VOTE, and its answer where granted: the term asked for */
        /* Votes: the last index. APPEND: the previous index. Its answer: what is persisted and
         * matches; refused: the last index that may match. HEARTBEAT: what the sender believes the
         * receiver has; its answer as that of APPEND. READ_INDEX_ANSWER: the index. */
        uint64_t index;
        /* Votes: the last term. APPEND: the term of the previous index. Its answer where refused:
         * the term at index. HEARTBEAT: the leader's last index; its answer: the last index that
         * was received and matches. */
        uint64_t log_term;
        /* APPEND, HEARTBEAT: the leader's, as far as the receiver may use it. Answers: what the
         * sender knows of, so that the leader sees how far it is behind. */
        uint64_t commit_index;
        /* HEARTBEAT and its answer: the round of reads. READ_INDEX and its answer: the asker's
         * token. APPEND_ANSWER where refused: the previous index that was. TIMEOUT_NOW and VOTE: enum
         * raft_reason. */
        uint64_t round;
};
