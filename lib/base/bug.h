/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Bugs planted on purpose, so that we know the alarm works. Each stands in its natural place as
 * BUG(NAME): it removes one call or changes one condition. In a release BUG() is the constant false
 * and nothing of it is left; only objects built with -DDRMQ_PLANTED_BUGS (build/planted/: the
 * simulator and a daemon for the crash tests; the fuzz targets) can switch one on, by name, with bug_plant(), one at
 * a time.
 */

#include "base/macro.h"

#define BUG_TABLE(X)                                                                               \
        X(SKIP_FSYNC, "skip-fsync")             /* a group write is not synced */                  \
        X(ACK_BEFORE_FSYNC, "ack-before-fsync") /* durable is reported before the sync */          \
        X(SKIP_ZEROING, "skip-zeroing")         /* nothing is zeroed behind a cut */               \
        X(TRUST_LENGTH, "trust-length")         /* a group's length is used before its checksum */ \
        X(ONE_HARDSTATE, "one-hardstate")       /* the second copy is not written */               \
        X(NAME_UNSYNCED, "name-unsynced")       /* a header names as durable what is written */    \
        X(TRUST_LATER, "trust-later")           /* a group's being there proves what is before */  \
        X(SKIP_INTERVAL, "skip-interval")       /* what is not synced stays so when its time is */ \
        X(JOURNAL_MID_SECTOR, "journal-mid-sector")   /* a run begins inside a sector */           \
        X(JOURNAL_SKIP_SEAL, "journal-skip-seal")     /* a seal does not sync */                   \
        X(JOURNAL_OVERRUN, "journal-overrun")         /* a full ring is overwritten */             \
        X(JOURNAL_TRUNCATE, "journal-truncate")       /* records outlive a truncation */           \
        X(JOURNAL_ANY_FILE, "journal-any-file")       /* replay ignores a segment's salt */        \
        X(JOURNAL_OLD_LAP, "journal-old-lap")         /* replay ignores the sequence */            \
        X(JOURNAL_HIDE_LOSS, "journal-hide-loss")     /* a corrupt record goes unnoticed */        \
        X(JOURNAL_ALL_TORN, "journal-all-torn")       /* a corrupt end counts as torn */           \
        X(JOURNAL_NO_REPAIR, "journal-no-repair")     /* a record is never repaired */             \
        X(JOURNAL_ANY_MARK, "journal-any-mark")       /* an earlier journal is accepted */         \
        X(OFFLINE_RAW, "offline-raw")                 /* offline tools skip recovery */            \
        X(JOURNAL_TRUST_CACHE, "journal-trust-cache") /* replay reads the page cache */            \
        X(JOURNAL_UNSEEN, "journal-unseen")           /* offline tools ignore the journal */       \
        X(JOURNAL_KEEP, "journal-keep")               /* the journal is never erased */            \
        X(SKIP_RESERVE, "skip-reserve")               /* no space is reserved for a write */       \
        X(FORGET_PRODUCERS, "forget-producers")       /* a checkpoint leaves producers out */      \
        X(DROP_EARLY, "drop-early")         /* segments go before a checkpoint has all */          \
        X(DROP_SILENTLY, "drop-silently")   /* first offsets are not logged */                     \
        X(TORN_CHUNK, "torn-chunk")         /* what a replica is sent is not synced */             \
        X(FORGET_VOTE, "forget-vote")       /* a second vote in the same term */                   \
        X(COUNT_OLD_TERM, "count-old-term") /* replicas of older terms' entries are counted */     \
        X(COMMIT_EARLY, "commit-early")     /* the leader's disk alone commits */                  \
        X(TRUNCATE_COMMITTED, "truncate-committed") /* an append that comes again cuts the log */  \
        X(SKIP_PRE_VOTE, "skip-pre-vote")           /* silence begins a campaign at once */        \
        X(STALE_READ, "stale-read")                 /* a read is confirmed by the leader alone */  \
        X(ACK_UNPERSISTED, "ack-unpersisted") /* a follower answers before it has it on disk */    \
        X(FORGET_TAIL, "forget-tail")         /* what is cut from the log stays in memory */       \
        X(EARLY_LEADER, "early-leader")       /* requests before the term's no-op is applied */    \
        X(DUPLICATE_EARLY, "duplicate-early") /* a duplicate's answer waits for nothing */         \
        X(FRAME_LENGTHS, "frame-lengths")     /* a frame's lengths are not held against its own */ \
        X(LATER_LEVEL, "later-level")   /* a feature level is offered that this version has not */ \
        X(STALE_TOKEN, "stale-token")   /* who had a message decides what becomes of it */         \
        X(EXPIRE_FIRST, "expire-first") /* leases end before what members said is read */          \
        X(FORGET_DELIVERY, "forget-delivery") /* a new leader takes what was sent for unsent */    \
        X(LETTER_APART, "letter-apart")       /* a dead letter, and that it is one: two entries */ \
        X(HAND_OUT_EARLY, "hand-out-early")   /* a leader applies what is not committed */         \
        X(LOSE_APPEND, "lose-append")         /* an append that was lost is not sent again */      \
        X(OWN_CLOCK, "own-clock")             /* chance comes from the machine's clock */          \
        X(RELEASE_EARLY, "release-early")   /* a revocation counts as received once it is sent */  \
        X(STALE_OWNER, "stale-owner")       /* a commit is accepted from a former owner */         \
        X(FORGET_READER, "forget-reader")   /* cleanup=acked ignores groups of other partitions */ \
        X(RETAIN_HALF, "retain-half")       /* messages are deleted at half of their retention */  \
        X(SKIP_TOMBSTONE, "skip-tombstone") /* a tombstone supersedes nothing */                   \
        X(SKIP_SIBLING, "skip-sibling")     /* compaction visits one pack of each stretch */       \
        X(COMPACT_LATEST, "compact-latest") /* a message supersedes itself */                      \
        X(LOWEST_FIRST, "lowest-first")     /* the lowest priority is leased first */              \
        X(KEEP_TURN, "keep-turn")           /* a key of a fair group keeps its turn */             \
        X(KEY_OVERRUN, "key-overrun")       /* a key may exceed its limit by one */                \
        X(DELAYED_AS_READY, "delayed-as-ready") /* a delayed job counts as ready */                \
        X(FREE_RETRY, "free-retry")             /* a retry takes no token of the rate */           \
        X(CANCEL_RETRIES, "cancel-retries")     /* a cancelled job is still retried */             \
        X(FORGET_IDS, "forget-ids")             /* a checkpoint leaves ids out */                  \
        X(RECEIVE_OVERRUN,                                                                         \
          "receive-overrun") /* a receive after another operation leases too many */               \
        X(RECEIVE_LOWEST, "receive-lowest")     /* such a receive starts at the lowest priority */ \
        X(SLOTS_OVERGRANT, "slots-overgrant")   /* a grant omits slots that are still leased */    \
        X(SLOTS_REFILL, "slots-refill")         /* slots of the rate arrive full */                \
        X(CATALOG_MISCOUNT, "catalog-miscount") /* a catalog counts as full too early */           \
        X(BALANCE_NO_LEADERS, "balance-no-leaders") /* the balancer moves no leaders */            \
        X(IDLE_CHECKER,                                                                            \
          "idle-checker")           /* the simulator's checker of synced data skips every case */  \
        X(FIRE_APART, "fire-apart") /* an occurrence and its progress are two entries */           \
        X(DECIDE_EARLY, "decide-early") /* a commit is confirmed before its decision is logged */  \
        X(LATE_OPEN, "late-open")       /* a transaction is opened after its end */                \
        X(STABLE_INCLUSIVE, "stable-inclusive")     /* a fetch reads the last stable offset too */ \
        X(ABORTED_SUPERSEDES, "aborted-supersedes") /* an aborted value supersedes a key */        \
        X(EVICT_EARLY, "evict-early")         /* data is evicted before its upload is committed */ \
        X(SWEEP_CURRENT, "sweep-current")     /* the sweep deletes objects of the current term */  \
        X(OUTAGE_AS_GAP, "outage-as-gap")     /* a failed cold read counts as deleted messages */  \
        X(MIRROR_APPLIED, "mirror-applied")   /* a mirror's offset ignores entries in flight */    \
        X(MIRROR_UNFENCED, "mirror-unfenced") /* a mirror may append after a promotion */          \
        X(SPLIT_NO_FENCE, "split-no-fence")   /* a parent accepts partitions that have moved */    \
        X(SPLIT_NO_HOLD, "split-no-hold")     /* a parent cleans what its seed still needs */      \
        X(SPLIT_NO_TAIL, "split-no-tail")     /* a child lacks what was not in packs yet */        \
        X(SPLIT_UNSYNCED, "split-unsynced")   /* a child is created before the entry is synced */  \
        X(SPLIT_EMPTY_LEADS,                                                                       \
          "split-empty-leads")              /* a replica without the seed founds the child */      \
        X(SPLIT_UNTIED, "split-untied")     /* tied partitions are separated */                    \
        X(SPLIT_FORGETS, "split-forgets")   /* a child forgets producers and ids */                \
        X(SPLIT_OLD_TERM, "split-old-term") /* a child's terms begin at the parent's */            \
        X(SPLIT_IN_TRANSACTION, "split-in-transaction") /* an open transaction is ignored */       \
        X(SPLIT_KEEPS_SEED, "split-keeps-seed") /* a parent keeps moved messages, even purged */   \
        X(SPLIT_FULL_DISK, "split-full-disk")   /* a split ignores a full disk */                  \
        X(SPLIT_CLEANS_AHEAD, "split-cleans-ahead") /* parent and child clean independently */     \
        X(SPLIT_UNSETTLED, "split-unsettled")     /* a shard splits during a membership change */  \
        X(SPLIT_WHOLE_LIMIT, "split-whole-limit") /* both shards keep a group's whole share */     \
        X(SPLIT_MOVES_EARLY, "split-moves-early") /* a child moves with its parent's messages */   \
        X(SPLIT_DELETES_COLD, "split-deletes-cold") /* a drop deletes objects in the bucket */     \
        X(SPLIT_STALE_KEY, "split-stale-key") /* a key is looked up only where the client asks */  \
        X(RETRY_IGNORES_ID, "retry-ignores-id") /* a retry runs beside another job of its id */    \
        X(RESULT_UNCLAIMED, "result-unclaimed") /* a lease that has ended stores a result */       \
        X(STEP_NEW_KEY, "step-new-key")         /* each leader has its own key for a follow-up */  \
        X(BATCH_SKIPS_LEASED, "batch-skips-leased")     /* a delivered job counts as ended */      \
        X(CANCEL_SKIPS_WAITING, "cancel-skips-waiting") /* a job in back-off stays queued */       \
        X(RETRY_RIVALS, "retry-rivals")     /* two retries of a letter are in flight */            \
        X(BACKUP_NO_HOLD, "backup-no-hold") /* leaders append during a backup's hold */            \
        X(KEEP_DELETED, "keep-deleted")     /* a replica that is behind frees nothing */           \
        X(KEEP_CHRONICLE, "keep-chronicle") /* what a node remembers is not freed */

enum bug {
        BUG_NONE,
#define BUG_ENUM(id, name) BUG_##id,
        BUG_TABLE(BUG_ENUM)
#undef BUG_ENUM
                _BUG_MAX,
};

#ifdef DRMQ_PLANTED_BUGS
extern enum bug bug_planted;
#define BUG(id) (bug_planted == BUG_##id)
#else
#define BUG(id) false
#endif

/* Return: 0; -EINVAL no bug of that name; -EOPNOTSUPP this build has none. */
int bug_plant(const char *name);
/* NULL past the last. */
const char *bug_name(enum bug b);
