/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The MESSAGE_ID of each event of note: random, made once with `systemd-id128 new`, and never used
 * for anything else. `journalctl MESSAGE_ID=…` finds all of a kind.
 */

/* The life of a node. */
#define DRMQ_MESSAGE_STARTED "002b3ebb109748418c9714ca24f657eb"
#define DRMQ_MESSAGE_STOPPING "da6e4d23bab54af7bc4dd499953e81dc"
#define DRMQ_MESSAGE_LEADER_ELECTED "6d06be605f9846b1bec4533f514fe496"
#define DRMQ_MESSAGE_QUORUM_LOST "5a8771ff40b1848de989ebfeff612682"
#define DRMQ_MESSAGE_NODE_SLOW "b26f0c5e81d74a39a4e7d3918c05f6b2"
#define DRMQ_MESSAGE_NODE_RECOVERED "4e9a17d3c6b8402f95d1a7e20b3c8f64"
#define DRMQ_MESSAGE_QUORUM_RESTORED "8d3ee1c47e03fab33dd270efb9c766e3"
#define DRMQ_MESSAGE_NODE_FAILED "593daf8e46e80ecd89cf24048093568d"
#define DRMQ_MESSAGE_GATEWAY_DOWN "d9a28e8a876c405e90e66b16f62145c0"

/* The configuration: a line of it that is not understood or does not go with another; it was read
 * anew; it was not, because it is wrong, and the old one stays. */
#define DRMQ_MESSAGE_CONFIG_PROBLEM "b7742558a2ca55ebad1f9e0da96fe99b"
#define DRMQ_MESSAGE_RELOADED "e81ff3eae985deca3e4988c1bc79a51b"
#define DRMQ_MESSAGE_RELOAD_FAILED "7317894750c5f99e7e79e58d9fac53f7"

/* What keeps a node from doing all that it was asked to: it cannot start; an address that nobody
 * asked for cannot be listened on; a descriptor that was passed to it is of no use; connections are
 * refused. */
#define DRMQ_MESSAGE_START_FAILED "a617866814a4419082640a3f1b2a6a54"
#define DRMQ_MESSAGE_LISTEN_SKIPPED "d65014032f1c40fabcad6bdf0dd0492a"
#define DRMQ_MESSAGE_SOCKET_REFUSED "559ded63cbd141b18587c741c2d56bb1"
#define DRMQ_MESSAGE_CONNECTION_REFUSED "cf9a3d9cc2ce40d4b07aa3f0a7c94efc"
#define DRMQ_MESSAGE_TLS_HANDSHAKE_FAILED "5b0c7e1f8a3d4c62b9e4f17d20a6c385"
#define DRMQ_MESSAGE_ROTATION_FAILED "7c41d9b2e6a5483f90b7a3c5d18e2f64"
#define DRMQ_MESSAGE_CERTIFICATE_PROBLEM "e27a94c1d05b4f38a6c3719be84f0d52"

/* The log on disk: an unfinished write that was cut at a start; what was acknowledged before it was
 * synced, as log.sync asked, and is lost; bytes that are bad; a sync, write or read that failed and
 * stops the process; a copy of the hard state that was renewed from the other one; a checkpoint that
 * failed; one that is not that of another replica; a folder that was never finished and is removed; a
 * truncation that an earlier run began; a loss that a person has accepted; a disk that is full, or
 * nearly, and one that has space again; old segments that go by retention. */
#define DRMQ_MESSAGE_RECOVERY_CUT "0994213e191e46ec888730faf9d6aeac"
#define DRMQ_MESSAGE_RECOVERY_LOST "37ee5d00265a49fcb922795cda7447aa"
#define DRMQ_MESSAGE_CORRUPTION_FOUND "6952affd5e394a9ea69e05f4b356e2d1"
#define DRMQ_MESSAGE_FATAL_DISK "bdd5bede70344896a77d7203228c0ac4"
#define DRMQ_MESSAGE_HARDSTATE_REPAIRED "8fd03a1c220b41dea14ed34cb9fd79c5"
#define DRMQ_MESSAGE_CHECKPOINT_FAILED "ca93e845ffd140bda29d54f4c6933450"
#define DRMQ_MESSAGE_CHECKPOINT_MISMATCH "5d4b91a0f8b14fc5980253983f2a3864"
#define DRMQ_MESSAGE_LOG_UNFINISHED_CREATION "d58b840086274940b35313ff6656fe77"
#define DRMQ_MESSAGE_INTENT_CARRIED_OUT "78bac09b71f8416591f43214e468f402"
#define DRMQ_MESSAGE_LOSS_ACCEPTED "1d94534e813102999de223706c9403ab"
#define DRMQ_MESSAGE_DISK_FULL "bc0dc16cb437470c81eb59c5287830b9"
#define DRMQ_MESSAGE_DISK_SPACE "194bb73f29e54b20a856a279d597205a"
#define DRMQ_MESSAGE_COPY_ON_WRITE "5e0c7b1fa3d94c6e8b27f41d90a6c358"
#define DRMQ_MESSAGE_LOG_DROPPED "89a33caf82b2439e85d6f6decf204d45"
#define DRMQ_MESSAGE_ERASED "b6f1c93e07a54d2c8e4a51d97c30f6a8"
#define DRMQ_MESSAGE_CLEANER_FAILED "4c8d20e7f95b47a1b3e6097ad2c15f84"
#define DRMQ_MESSAGE_TIERING_FAILED "9b2e57c41f8d4a63b07e3d15c6a9f284"
#define DRMQ_MESSAGE_CORRUPTION_REPAIRED "e3a91c5d7b0f4e6a9c2d81f47b35a60e"
#define DRMQ_MESSAGE_MESSAGES_LOST "71c4d0b8a2e94f3587d6e1a9c05b3f42"
#define DRMQ_MESSAGE_SCRUB_FINISHED "a85f2e6c19d34b70b4c7039e6d1f8a25"
#define DRMQ_MESSAGE_SCRUB_FAILED "2d07b9f4c6a1482e95e3a7c10f68d4b9"
#define DRMQ_MESSAGE_DROPPED_UNVERIFIED "c7e0431b96d24f5a8b17d5a2e04c93f6"

/* Other nodes: one is connected; it is not any more; it is refused, or refuses us; it sent entries
 * that are not what they should be; our clock is far from theirs, or near again. */
#define DRMQ_MESSAGE_PEER_UP "195a058137b341cebac3564d6abbfdd9"
#define DRMQ_MESSAGE_PEER_DOWN "4eb6d6f4de2043f3bb6c461b04023326"
#define DRMQ_MESSAGE_PEER_REFUSED "b232af35993748c3975fee3bf2cd2285"
#define DRMQ_MESSAGE_BAD_APPEND "ad63b0351af84f0d885907d0ebfccb39"
#define DRMQ_MESSAGE_CLOCK_OFF "9f66d739891548bc98df2f21c6d0303b"
/* The cluster: a node waits for others, founds it with them, is let in, is changed, or removed; a
 * shard's members are to change, and have; a new shard; what all nodes can do. */
#define DRMQ_MESSAGE_BIRTH_WAITS "e0e1d0d6826c4e3cbd765b238b8d4043"
#define DRMQ_MESSAGE_BIRTH_REFUSED "2bb94050a29b41d78f262ec90f7ac2f7"
#define DRMQ_MESSAGE_BORN "09f1db45d1d84b76b6a571f12a2dd7f1"
#define DRMQ_MESSAGE_JOINED "8ef0fe9caf2b4d79b0899b53af977a53"
#define DRMQ_MESSAGE_NODE_CHANGED "9e4951613da0449cba29685b1dcec2ee"
#define DRMQ_MESSAGE_NODE_REMOVED "1a3932e1d22e4c30ab5dd65430be7a99"
#define DRMQ_MESSAGE_MEMBERS_CHANGING "ae1c3d28f2f649b18cd6acf60a59ab47"
#define DRMQ_MESSAGE_MEMBERS_CHANGED "6a3d7110bdbf4a3f913d89d8f3d6c9c1"
#define DRMQ_MESSAGE_SHARD_SPLIT "a41d7c0e58b34f69b2e6093dc7f5184a"
#define DRMQ_MESSAGE_SPLIT_POSTPONED "5e90b3f6172c4ad8864fd1a0c93b7e25"
#define DRMQ_MESSAGE_SHARD_MADE "273f110db697497eb0064421a9d458d4"
#define DRMQ_MESSAGE_SHARD_CHANGED "acacc8777c2249ba89aeea4ddb9b64fc"
#define DRMQ_MESSAGE_BALANCER_MOVE "5b0d7c3e91a84f26b7e2c4d8a1f3609e"
#define DRMQ_MESSAGE_BALANCER_CHANGED "e193b7a05c6d4f2e8d47a0c1b95f3d62"
#define DRMQ_MESSAGE_BALANCER_SUSPENDED "8a26f4d1e7c9403bb5d0639e2f7a1c48"
#define DRMQ_MESSAGE_NODE_DEAD "c47e19a2d05b4e83a6f1b82d9c3e7054"
#define DRMQ_MESSAGE_FEATURE_LEVEL "329de162544f4c3e838e7120eaae5b2b"
#define DRMQ_MESSAGE_SETTING_CHANGED "1e7f8a6eb7834afabbde513cd3fdea35"

/* A replica was sent files, which entries could not help; or what was sent cannot be used. */
#define DRMQ_MESSAGE_CAUGHT_UP "ffdbcd3517c731e1a286f4572d0bee1f"
#define DRMQ_MESSAGE_CATCH_UP_FAILED "78425cdbd4f701b23daa293dfc70f8ac"

/* What people administer. */
#define DRMQ_MESSAGE_TOPIC_CREATED "dbe7cda11b084b59ba30b5ce959db3f6"
#define DRMQ_MESSAGE_TOPIC_EXTENDED "5469672f769d430a86bc5159172c8ac0"
#define DRMQ_MESSAGE_KEYS_MOVED "3b9e61c04d7a4f28a5c2e8d1760fb493"
#define DRMQ_MESSAGE_TOPIC_DELETED "9d9a24a6b6cd4c70ab22eb15126f8ed0"
#define DRMQ_MESSAGE_GROUP_PAUSED "54c584e3dfde448cac268cc84498eacd"
#define DRMQ_MESSAGE_GROUP_SKIPPED "c81f5a0e6b2d4f7395e4d3a17b60c92e"
#define DRMQ_MESSAGE_GROUPS_EXPIRED "5e0d7a41b8c94f3a9c62e17d40ab83f5"
#define DRMQ_MESSAGE_GROUP_UNSERVED "b7f31c6e94a2480d8e5d20c9a1f6734b"
#define DRMQ_MESSAGE_DEAD_LETTERS_WAIT "93694a7761ba4d41a3d2454554e2e85f"
#define DRMQ_MESSAGE_RESULT_DROPPED "d9d710278458453f932dde65b37ece00"
#define DRMQ_MESSAGE_TASK_REPLACED "a4c7e2905b1f4d68937e0c5d2f81b6a3"
#define DRMQ_MESSAGE_STEP_STUCK "5e0c7a93d1b64f0e8a27c4f96b3d815a"
#define DRMQ_MESSAGE_WORK_STALLED "c83f1a6d92e74b05a7d4e61b3f08c95e"
#define DRMQ_MESSAGE_CALLBACK_DROPPED "a7adffd5723b40f296c34f6fc8fd443a"
#define DRMQ_MESSAGE_STEPS_FORGEABLE "9c41e7b25a8d4f03b6e1d07a3f5c8e24"
#define DRMQ_MESSAGE_SCHEDULE_LATE "b7e41c0d95a34f62a8d3c5176e20f9ab"
#define DRMQ_MESSAGE_TRANSACTION_LIMIT "e6bab5e30e47c4bbccbbc010631d1bce"
#define DRMQ_MESSAGE_COMMIT_PAST_END "6f3b1d8c42a94e57b0c9e5a7d2184f36"
#define DRMQ_MESSAGE_SNAPSHOT_CREATED "04c6a80f4d4f941467aa2534fe8d551c"
#define DRMQ_MESSAGE_SNAPSHOT_DELETED "7d2c0643c1f2f4f25eb474bbe13a2574"
#define DRMQ_MESSAGE_SNAPSHOT_FAILED "2ad61e98517a74447e58dbbb329617a8"
#define DRMQ_MESSAGE_SNAPSHOT_DAMAGED "39f6ea7bf5ac056dde9a2a2f9d1bd52b"

/* Access control and its audit. */
#define DRMQ_MESSAGE_OPEN_ACCESS "873f7ade37e64e2795dcd5bcd22701ed"
#define DRMQ_MESSAGE_ACCESS_REVIEW "74f944eb4f944b458323faa2340b774b"
#define DRMQ_MESSAGE_AUDIT_CHANGE "c667f492759c436d8428d3da26550271"
#define DRMQ_MESSAGE_LOGIN_FAILED "99975587cf6e4a9d81ef20e630dfc04b"
#define DRMQ_MESSAGE_ISSUER_UNAVAILABLE "b1ebb151b19c4ccea8190b51031f7e94"
#define DRMQ_MESSAGE_ACCESS_DENIED "d345b2504b8941a1938c4d754e1af4c7"
