/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Jobs: a message, and the command that runs for it.
 *
 * I1  A job is free (no pid, no lease), runs (pid > 0), or has ended and waits for the floor (in `ended`).
 * I2  A message is settled once: when its job becomes free. If what was printed for it goes to the outlet,
 *     that acknowledges it behind the output.
 * I3  Only the speaker's output goes to the outlet while it runs.
 */

#include "drmq-recv/commands/worker.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/jobs/results.h"
#include "api/jobs/working.h"
#include "base/text/plural.h"
#include "base/bytes.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/fs.h"
#include "base/list.h"
#include "base/logging.h"
#include "base/text/job-decline.h"
#include "base/text/parse.h"
#include "cli/compacted.h"
#include "cli/connect.h"
#include "cli/interrupt.h"
#include "drmq-recv/commands/command.h"
#include "drmq-recv/commands/family.h"
#include "drmq-recv/commands/guard.h"
#include "drmq-recv/commands/capture.h"
#include "drmq-recv/commands/failed-jobs.h"
#include "drmq-recv/commands/service.h"
#include "drmq-recv/commands/spool.h"

/* Exit statuses with a meaning; 126 and 127 are the shell's (sh(1), "EXIT STATUS"). */
#define STATUS_REJECT 100
#define STATUS_TIME_LIMIT 124 /* as timeout(1) reports it */
#define STATUS_NOT_EXECUTABLE 126
#define STATUS_NOT_FOUND 127
#define STATUS_SIGNAL 128 /* plus the number of the signal */

#define READ_BYTES ((size_t) 64 << 10)
/* Nothing new is begun, and the speaker has to wait, while the reader of stdout is so far behind. */
#define BACKLOG_BYTES ((size_t) 1 << 20)
/* A command that cannot be run is found out with one: others begin when that has ended well, or has run
 * for so long. */
#define PROOF_USEC (50 * USEC_PER_MSEC)
/* Failures are told at most so often. */
#define FAILURE_USEC USEC_PER_SEC
/* When all processes of a service are stopped, the signal may reach a command this much earlier than the
 * worker. */
#define STOP_GRACE_USEC (500 * USEC_PER_MSEC)
/* A command that traps the signal can exit with any status, so other failures get a grace period too. To keep
 * frequent failures fast, it is shorter, and the next one starts only after a pause. */
#define FAILURE_GRACE_USEC (250 * USEC_PER_MSEC)
#define FAILURE_GRACE_PAUSE_USEC (5 * USEC_PER_SEC)
/* The time between SIGTERM and SIGKILL for a command that exceeds the time limit. */
#define TIME_LIMIT_KILL_USEC (5 * USEC_PER_SEC)
/* How often the process group of a stopped command is checked. */
#define STOP_CHECK_USEC (20 * USEC_PER_MSEC)
/* How long the cleanup setting of the --to topic is cached. */
#define TARGET_CHECK_USEC USEC_PER_SEC
/* How often an output is offered again to a full topic or disk. */
#define ROOM_CHECK_USEC (500 * USEC_PER_MSEC)
/* The result of settling a job whose output has no room yet. */
#define AWAITS_ROOM 1
/* Descriptors that are needed in addition to three per job. */
#define OTHER_FDS 256u
/* A job whose command cannot be run is declined once this many of its deliveries have not been attempts. */
#define DECLINE_AFTER 3u
#define DECLINE_USEC_MAX USEC_PER_MINUTE
#define CANCEL_CHECK_USEC USEC_PER_SEC

enum outcome {
        JOB_RELEASED,
        JOB_DONE,
        JOB_FAILED,
        JOB_DEAD,
        JOB_SNOOZED,
        JOB_CANCELLED,
        JOB_DECLINED
};
static const char *const outcome_names[] = { "released", "done",      "failed",  "dead",
                                             "snoozed",  "cancelled", "declined" };

struct job {
        struct list in_ended;
        pid_t pid; /* 0: does not run */
        struct family family;
        int output_fd;
        int status; /* as waitpid(2) gives it */
        struct capture_stream *errors;
        usec_t spawning_usec, started_usec; /* before and after the command was started */
        usec_t grace_end_usec; /* set if its shell may have ended by a stop signal; pid is still set */
        usec_t signal_usec;    /* when the time limit causes the next signal */
        bool is_overdue; /* it has exceeded the time limit, is cancelled, or needs the terminal */
        int terminal_signal; /* SIGTTIN or SIGTTOU if that has stopped it, or 0 */
        bool is_cancelled, is_last_attempt;
        uint32_t attempt;
        enum outcome outcome;
        const char *why_unfit; /* set if the command cannot be run for this message */
        struct spool spool;    /* the output that precedes the one in memory */
        struct writer rest;    /* for job_log_write() */
        bool is_busy;
        bool has_printed;
        unsigned priority;
        bool is_tombstone;
        bool is_empty;     /* its value has no bytes, or it is a tombstone */
        bool is_too_large; /* to be a message */
        bool is_excused;   /* it may have ended by our doing */
        char *output;
        size_t n_output, n_output_allocated;
        struct drmq_lease lease;
        struct run_report run;
        char task[RUN_TEXT_MAX + 1];
        char topic[TOPIC_NAME_MAX + 1];
        uint32_t partition;
        void *key; /* with config.to */
        size_t n_key;
        struct drmq_header
                *headers; /* with config.keeps_headers; names and values follow the array */
        size_t n_headers;
        uint64_t keep_result_ms;   /* 0: the sender wants no result */
        struct byte_writer result; /* a copy of the output */
};

struct worker {
        const struct worker_config *config;
        drmq_client *client;
        drmq_member *member;
        struct outlet *outlet;
        struct command command;
        struct guard guard;
        struct capture capture;
        struct job_log log;
        struct failed_jobs failures;
        usec_t resume_usec; /* the end of the pause of --pause-if-broken, or 0 */
        usec_t cancel_usec; /* when to ask for cancelled jobs next */
        int spool_error;    /* why a running command became the speaker, until that is logged */
        int child_fd;       /* signalfd(2): a command has ended */
        sigset_t old_mask;
        struct job *jobs;
        unsigned n_jobs, n_busy;       /* n_jobs: fewer than asked for, where more do not start */
        unsigned n_stopped;            /* jobs that have a grace_end_usec */
        usec_t failure_grace_end_usec; /* of the latest grace period for other failures */
        usec_t job_usec;
        struct job *speaker;
        struct list ended; /* in their order */
        struct job **polled;
        size_t n_polled;
        bool is_broken, is_proven;
        usec_t first_usec;  /* the first command was started; 0: none yet */
        usec_t target_usec; /* is_target_compacted is valid until then */
        bool is_target_compacted, has_warned_of_empty, has_warned_of_result;
        usec_t full_usec,
                retry_usec; /* since when an output has had no room, and its next try; or 0 */
        usec_t failure_usec;
        uint64_t n_silent; /* failures that were not told */
        char buffer[READ_BYTES];
};

static void raise_fd_limit(unsigned n_jobs) {
        const rlim_t needed = 3 * (rlim_t) n_jobs + OTHER_FDS;
        struct rlimit limit;

        if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur >= needed)
                return;
        limit.rlim_cur = MIN(needed, limit.rlim_max);
        (void) setrlimit(RLIMIT_NOFILE, &limit); /* otherwise fewer commands run at once */
}

int worker_new(const struct worker_config *config,
               drmq_client *c,
               drmq_member *m,
               struct outlet *o,
               struct worker **ret) {

        struct worker *w;
        sigset_t mask;
        int r;

        assert(config);
        assert(config->n_jobs > 0 && config->n_jobs <= JOBS_MAX);
        assert(c);
        assert(m || config->on_outcome);
        assert(o);
        assert(ret);

        w = new0(struct worker, 1);
        if (!w)
                return -ENOMEM;
        w->config = config;
        w->client = c;
        w->member = m;
        w->outlet = o;
        w->n_jobs = config->n_jobs;
        w->job_usec = USEC_INFINITY;
        list_init(&w->ended);
        raise_fd_limit(config->n_jobs);
        /* If nobody reaped a command's orphans, its process group would never become empty. */
        (void) prctl(PR_SET_CHILD_SUBREAPER, 1);
        job_log_init(&w->log, config->uses_journal);
        r = capture_init(&w->capture, &w->log);

        /* Who started us may have it ignored; then nobody would be told. */
        (void) signal(SIGCHLD, SIG_DFL);
        (void) sigemptyset(&mask);
        (void) sigaddset(&mask, SIGCHLD);
        (void) sigprocmask(SIG_BLOCK, &mask, &w->old_mask);
        w->child_fd = signalfd(-1, &mask, SFD_CLOEXEC | SFD_NONBLOCK);
        if (r >= 0)
                r = w->child_fd < 0 ? -errno : guard_start(&w->guard, config->n_jobs);
        if (r >= 0)
                r = command_init(&w->command, config->command, config->feed, &w->old_mask);

        w->jobs = new0(struct job, config->n_jobs);
        w->polled = new0(struct job *, config->n_jobs);
        for (unsigned i = 0; w->jobs && i < config->n_jobs; i++) {
                list_init(&w->jobs[i].in_ended);
                w->jobs[i].output_fd = -EBADF;
                writer_init_memory(&w->jobs[i].rest);
        }
        if (r < 0 || !w->jobs || !w->polled) {
                worker_free(w);
                return r < 0 ? r : -ENOMEM;
        }
        *ret = w;
        return 0;
}

struct worker *worker_free(struct worker *w) {
        if (!w)
                return NULL;

        for (unsigned i = 0; w->jobs && i < w->config->n_jobs; i++) {
                fd_close(w->jobs[i].output_fd);
                mem_free(w->jobs[i].output);
                mem_free(w->jobs[i].key);
                mem_free(w->jobs[i].headers);
                byte_writer_done(&w->jobs[i].result);
                family_done(&w->jobs[i].family);
                spool_done(&w->jobs[i].spool);
                writer_done(&w->jobs[i].rest);
        }
        guard_done(&w->guard);
        capture_done(&w->capture);
        job_log_done(&w->log);
        failed_jobs_done(&w->failures);
        mem_free(w->jobs);
        mem_free(w->polled);
        command_done(&w->command);
        fd_close(w->child_fd);
        (void) sigprocmask(SIG_SETMASK, &w->old_mask, NULL);
        return mem_free(w);
}

bool worker_is_full(const struct worker *w) {
        return w->n_busy >= w->n_jobs || w->full_usec > 0 || w->resume_usec > 0 ||
               job_log_is_full(&w->log) || outlet_backlog(w->outlet) > BACKLOG_BYTES ||
               /* These commands have succeeded, but would run again if the reader went away. */
               outlet_n_unwritten(w->outlet) > w->n_jobs || capture_is_full(&w->capture);
}

usec_t worker_job_usec(const struct worker *w) {
        return w->job_usec;
}

size_t worker_room(const struct worker *w) {
        if (w->is_broken || worker_is_full(w))
                return 0;
        if (!w->is_proven)
                return w->n_busy == 0 ? 1 : 0;
        return w->n_jobs - w->n_busy;
}

unsigned worker_n_jobs(const struct worker *w) {
        return w->n_busy;
}

bool worker_is_broken(const struct worker *w) {
        return w->is_broken;
}

bool worker_fails_check(const struct worker *w) {
        if (w->failures.n > 0)
                log_error("%" PRIu64 " %s failed",
                          w->failures.n,
                          plural(w->failures.n, "job has", "jobs have"));
        return w->failures.n > 0;
}

/* Returns the next job to settle. A job that has printed something waits for the speaker. */
static struct job *next_ended(const struct worker *w) {
        LIST_FOREACH((struct list *) &w->ended, j, struct job, in_ended)
                if (j == w->speaker ? j->spool.size == 0 : !w->speaker || !j->has_printed)
                        return j;
        return NULL;
}

static bool may_replay(const struct worker *w) {
        return w->speaker && w->speaker->spool.size > 0 &&
               (outlet_backlog(w->outlet) < BACKLOG_BYTES || w->outlet->error < 0);
}

static bool is_newly_cancelled(const struct worker *w, const struct job *j) {
        return w->config->ends_cancelled && !j->is_overdue &&
               member_is_cancelled(w->member, &j->lease);
}

static usec_t proof_wait_usec(const struct worker *w) {
        if (w->is_proven || w->n_busy == 0)
                return USEC_INFINITY;
        return usec_sub(usec_add(w->first_usec, PROOF_USEC), now_monotonic_usec());
}

usec_t worker_wait_usec(const struct worker *w) {
        usec_t usec = MIN(proof_wait_usec(w), w->n_stopped > 0 ? STOP_CHECK_USEC : USEC_INFINITY);
        usec_t signal_usec = MIN(w->retry_usec ?: USEC_INFINITY, w->resume_usec ?: USEC_INFINITY);

        if (may_replay(w) || (w->retry_usec == 0 && next_ended(w)))
                return 0;
        if (w->config->ends_cancelled && w->n_busy > 0)
                signal_usec = MIN(signal_usec, w->cancel_usec);
        for (unsigned i = 0; i < w->config->n_jobs; i++)
                if (w->jobs[i].pid > 0)
                        signal_usec = MIN(
                                signal_usec,
                                is_newly_cancelled(w, w->jobs + i) ? 0 : w->jobs[i].signal_usec);
        if (signal_usec != USEC_INFINITY)
                usec = MIN(usec, usec_sub(signal_usec, now_monotonic_usec()));
        return usec;
}

void worker_signal(struct worker *w, int signal_number) {
        _cleanup_(lineage_done) struct lineage lineage = {};

        for (unsigned i = 0; i < w->config->n_jobs; i++)
                if (w->jobs[i].pid > 0) {
                        w->jobs[i].is_excused = true;
                        family_signal(&w->jobs[i].family, w->jobs[i].pid, &lineage, signal_number);
                }
}

/* ---- Outcomes ---- */

/* Without on_outcome, only for acknowledging and releasing. */
static int report(struct worker *w, const struct drmq_lease *lease, enum drmq_outcome outcome) {
        if (w->config->on_outcome) {
                w->config->on_outcome(w->config->userdata, lease, outcome);
                return 0;
        }
        return outcome == DRMQ_OUTCOME_ACK ? drmq_member_ack(w->member, lease, 1)
                                           : drmq_member_release(w->member, lease, 1);
}

static int settled(struct worker *w, const struct job *j, int r) {
        if (r >= 0)
                return 0;
        return connect_error(w->client,
                             r,
                             "Cannot report the result of message %" PRIu64 " of %s/%" PRIu32,
                             j->lease.offset,
                             j->topic,
                             j->partition);
}

static _printf_(3, 4) void tell_failure(struct worker *w,
                                        const struct job *j,
                                        const char *format,
                                        ...) {

        usec_t now = now_monotonic_usec();
        char what[400], others[48] = "";
        va_list ap;

        if (j->outcome != JOB_DEAD && j->outcome != JOB_DECLINED && j->outcome != JOB_CANCELLED &&
            !w->log.takes_stderr && w->failure_usec > 0 &&
            usec_sub(now, w->failure_usec) < FAILURE_USEC) {
                w->n_silent++;
                return;
        }

        va_start(ap, format);
        (void) vsnprintf(what, sizeof(what), format, ap);
        va_end(ap);
        if (w->n_silent > 0)
                (void) snprintf(others,
                                sizeof(others),
                                " (%" PRIu64 " more %s not shown)",
                                w->n_silent,
                                plural(w->n_silent, "failure", "failures"));
        log_warning("Message %" PRIu64 " of %s/%" PRIu32 "%s%s, delivery %" PRIu32
                    ": the command %s%s%s",
                    j->lease.offset,
                    j->topic,
                    j->partition,
                    j->task[0] ? ", task " : "",
                    j->task,
                    j->lease.delivery,
                    what,
                    j->outcome == JOB_DEAD ? "; the message becomes a dead letter" : "",
                    others);
        w->failure_usec = now;
        w->n_silent = 0;
}

/* The status as a shell reports it. */
static int exit_status(int wait_status) {
        return WIFSIGNALED(wait_status) ? STATUS_SIGNAL + WTERMSIG(wait_status)
                                        : WEXITSTATUS(wait_status);
}

static int report_failure(struct worker *w, const struct job *j, bool reject) {
        if (w->config->on_outcome)
                return reject ? w->config->on_reject(w->config->userdata,
                                                     &j->lease,
                                                     exit_status(j->status),
                                                     j->errors->tail,
                                                     j->errors->n_tail)
                              : report(w, &j->lease, DRMQ_OUTCOME_NACK);
        return settled(w,
                       j,
                       drmq_member_fail(w->member,
                                        &j->lease,
                                        reject,
                                        exit_status(j->status),
                                        j->errors->tail,
                                        j->errors->n_tail));
}

/* Reports a failure that the command's exit status does not explain. @what follows "the command". */
static int end_because(struct worker *w, struct job *j, bool reject, const char *what) {
        char line[512];

        j->outcome = j->is_last_attempt || reject ? JOB_DEAD : JOB_FAILED;
        tell_failure(w, j, "%s", what);
        (void) snprintf(line, sizeof(line), "drmq-recv: the command %s\n", what);
        capture_note(j->errors, line);
        return report_failure(w, j, reject);
}

static int fail_because(struct worker *w, struct job *j, const char *what) {
        return end_because(w, j, /* reject= */ false, what);
}

bool worker_may_await_room(const struct worker_config *config, usec_t since_usec) {
        return interrupt_count() < 2 && ((!config->has_timeout && interrupt_count() == 0) ||
                                         now_monotonic_usec() - since_usec < config->timeout_usec);
}

/* Decides whether to keep waiting after the output of @j could not be stored, because a topic or
 * disk is full (-ENOSPC) or the cluster is unavailable. During the wait, the job keeps its lease,
 * and no other job starts. */
static int await_room(struct worker *w, const struct job *j, int error) {
        const char *what = w->config->to ? "output" : "result";
        const bool is_full = error == -ENOSPC;
        int r;

        service_status.problem = is_full ? "Waiting for room" : "Waiting for the cluster";
        if (w->full_usec == 0) {
                w->full_usec = now_monotonic_usec();
                log_warning("Waiting %s the %s of message %" PRIu64 " of %s/%" PRIu32 ": %s",
                            is_full ? "for room for" : "to store",
                            what,
                            j->lease.offset,
                            j->topic,
                            j->partition,
                            drmq_client_error(w->client));
        }
        if ((!is_full && !w->config->has_end && interrupt_count() == 0) ||
            worker_may_await_room(w->config, w->full_usec))
                return AWAITS_ROOM;
        r = connect_error(w->client,
                          error,
                          "Cannot store the %s of message %" PRIu64 " of %s/%" PRIu32
                          ", so it will run again",
                          what,
                          j->lease.offset,
                          j->topic,
                          j->partition);
        (void) report(w, &j->lease, DRMQ_OUTCOME_RELEASE);
        return r;
}

/* Its output as one message, without the newline at its end, and the acknowledgement, or neither. */
static int ack_with_output(struct worker *w, struct job *j) {
        const struct drmq_outgoing m = {
                .topic = w->config->to,
                .partition = j->partition,
                .key = j->key,
                .key_size = j->n_key,
                .value = j->n_output > 0   ? j->output
                         : j->is_tombstone ? NULL
                                           : "",
                .value_size = j->n_output - (j->n_output > 0 && j->output[j->n_output - 1] == '\n'),
                .headers = j->headers,
                .n_headers = j->n_headers,
        };
        int r;

        if (w->config->on_output)
                r = w->config->on_output(w->config->userdata, &j->lease, &m, j->priority);
        else {
                r = drmq_member_set_priority(w->member, j->priority);
                if (r >= 0)
                        r = drmq_member_ack_with(w->member, &j->lease, &m, 1);
        }
        if (r == -ENOMEM)
                return log_oom();
        if (r == -ENOSPC)
                return await_room(w, j, r);
        if (r == -ESTALE) {
                j->outcome = JOB_RELEASED;
                tell_failure(w, j, "finished after the lease expired, so its output was not sent");
                return 0;
        }
        if (r == -ENOKEY)
                return fail_because(
                        w, j, "has no key for its output, which the compacted target requires");
        if (r == -EMSGSIZE) {
                char what[TOPIC_NAME_MAX + 80];

                (void) snprintf(
                        what,
                        sizeof(what),
                        "printed more than the 8M limit for a message, or than topic %s accepts",
                        m.topic);
                return fail_because(w, j, what);
        }
        return settled(w, j, r);
}

/* The command printed nothing for a message without content. A compacted target gets the message all the
 * same, because it would otherwise keep the old value of the key. */
static int forward_empty(struct worker *w, struct job *j) {
        const char *to = w->config->to;
        int r;

        if (j->key && now_monotonic_usec() >= w->target_usec) {
                r = topic_is_compacted(w->client, to);
                if (r < 0)
                        return connect_error(
                                w->client, r, "Cannot get the settings of topic %s", to);
                w->is_target_compacted = r > 0;
                w->target_usec = now_monotonic_usec() + TARGET_CHECK_USEC;
        }
        if (j->key && w->is_target_compacted)
                return ack_with_output(w, j);

        if (!w->has_warned_of_empty)
                log_warning(
                        "Message %" PRIu64 " of %s/%" PRIu32
                        " is %s and the command printed nothing, so nothing was sent to %s. %s",
                        j->lease.offset,
                        j->topic,
                        j->partition,
                        j->is_tombstone ? "a tombstone" : "empty",
                        to,
                        j->is_tombstone
                                ? "Tombstones are forwarded if they have a key and that topic is compacted"
                                : "To send an empty value, print a newline");
        w->has_warned_of_empty = true;
        return settled(w, j, report(w, &j->lease, DRMQ_OUTCOME_ACK));
}

/* Acknowledges the job with its output as the result. This need not wait for the outlet, because
 * the request itself stores the output. After an error the command is not retried, because it has
 * done its work. */
static int ack_with_result(struct worker *w, struct job *j) {
        const struct job_result result = { .value = j->result.data,
                                           .size = j->result.failed ? 0 : j->result.size,
                                           .keep_ms = j->keep_result_ms,
                                           .is_too_large = j->result.failed };
        const int r = member_complete(w->member, &j->lease, &result);
        char what[400];

        if (r >= 0 && result.is_too_large)
                log_warning("Message %" PRIu64 " of %s/%" PRIu32
                            " is done, but " RESULT_TOO_LARGE_TEXT,
                            j->lease.offset,
                            j->topic,
                            j->partition);
        if (r == -ESTALE) {
                j->outcome = JOB_RELEASED;
                tell_failure(
                        w, j, "finished after the lease expired, so its result was not stored");
        }
        if (r >= 0 || r == -ESTALE)
                return 0;
        if (r == -ECANCELED)
                return settled(w, j, r);
        if (r == -ENOSPC || r == -ETIMEDOUT || r == -ENOTCONN || r == -EAGAIN || r == -ENOMEM)
                return await_room(w, j, r);
        (void) snprintf(what,
                        sizeof(what),
                        "succeeded, but its result cannot be stored: %.300s",
                        drmq_client_error(w->client));
        return end_because(w, j, /* reject= */ true, what);
}

static int succeed(struct worker *w, struct job *j) {
        j->outcome = JOB_DONE;
        if (j->keep_result_ms > 0)
                return ack_with_result(w, j);
        if (w->config->to && j->n_output > 0)
                return ack_with_output(w, j);
        if (w->config->to && j->is_empty)
                return forward_empty(w, j);
        if (!j->has_printed)
                return settled(w, j, report(w, &j->lease, DRMQ_OUTCOME_ACK));
        if (w->outlet->error < 0) { /* nobody has read it */
                j->outcome = JOB_RELEASED;
                return settled(w, j, report(w, &j->lease, DRMQ_OUTCOME_RELEASE));
        }
        return outlet_expect(w->outlet, &j->lease) < 0 ? log_oom() : 0; /* I2 */
}

/* The shell names a missing program last, after whatever the command has printed. */
static struct run_text last_error_line(const struct job *j) {
        const char *text = j->errors->tail;
        size_t end = j->errors->n_tail, begin;

        while (end > 0 && text[end - 1] == '\n')
                end--;
        for (begin = end; begin > 0 && text[begin - 1] != '\n';)
                begin--;
        return (struct run_text){ text + begin, end - begin };
}

/* Lets the other jobs overtake this one. The delay doubles with each delivery, up to a minute. */
static int decline(struct worker *w, struct job *j) {
        const unsigned exponent = MIN(j->lease.delivery, 20U);
        const usec_t usec = MIN(USEC_PER_SEC << exponent, DECLINE_USEC_MAX);
        const struct run_text line = last_error_line(j);
        char delay[FORMAT_MAX], reason[DRMQ_FAILURE_TEXT_MAX];
        int r;

        j->outcome = JOB_DECLINED;
        tell_failure(
                w,
                j,
                "exited with status %d; the job is left to another worker, and is due again in %s",
                exit_status(j->status),
                format_duration(delay, usec));
        (void) snprintf(reason,
                        sizeof(reason),
                        DECLINE_COMMAND_MARK " (exit status %d)%s%.*s",
                        exit_status(j->status),
                        line.n > 0 ? ": " : "",
                        (int) MIN(line.n, (size_t) 900),
                        (const char *) line.p);
        r = member_decline(w->member, &j->lease, usec, reason);
        return settled(w, j, r == -ESTALE ? 0 : r);
}

static int cannot_run(struct worker *w, struct job *j, int status) {
        const bool declines = w->member && j->lease.delivery + 1 >= j->attempt + DECLINE_AFTER;

        if (!w->is_broken && w->resume_usec == 0)
                log_error("The command cannot be run (exit status %d, %s): %s",
                          status,
                          status == STATUS_NOT_FOUND ? "not found" : "not executable",
                          w->config->command);
        w->is_broken = w->is_broken || w->config->pause_usec == 0;
        service_status.problem = "The command cannot be run";
        /* Declined jobs keep coming back. With full pauses, a few dozen of them would leave no time for the others. */
        if (!w->is_broken)
                w->resume_usec =
                        usec_add(now_monotonic_usec(), w->config->pause_usec / (declines ? 10 : 1));
        if (w->config->checks)
                failed_jobs_note(&w->failures, &j->lease, /* has_failed= */ true);
        return declines ? decline(w, j) : settled(w, j, report(w, &j->lease, DRMQ_OUTCOME_RELEASE));
}

static int fail(struct worker *w, struct job *j) {
        if (j->is_too_large)
                return fail_because(w, j, "printed more than the 8M limit for a message");
        j->outcome = j->is_last_attempt ? JOB_DEAD : JOB_FAILED;
        if (WIFSIGNALED(j->status))
                tell_failure(w,
                             j,
                             "was killed by signal %d (%s)",
                             WTERMSIG(j->status),
                             strsignal(WTERMSIG(j->status)));
        else
                tell_failure(w, j, "failed with exit status %d", WEXITSTATUS(j->status));
        return report_failure(w, j, /* reject= */ false);
}

static int fail_overdue(struct worker *w, struct job *j) {
        char limit[FORMAT_MAX], what[FORMAT_MAX + 32];

        (void) snprintf(what,
                        sizeof(what),
                        "exceeded the time limit of %s",
                        format_duration(limit, w->config->time_limit_usec));
        w->is_proven = true;
        j->status = W_EXITCODE(STATUS_TIME_LIMIT, 0);
        return fail_because(w, j, what);
}

static int fail_for_terminal(struct worker *w, struct job *j) {
        w->is_proven = true;
        j->status = W_EXITCODE(STATUS_SIGNAL + j->terminal_signal, 0);
        return fail_because(
                w,
                j,
                "asked the terminal for input, such as a password, but a job has no terminal. Give it the input in another way");
}

static int judge(struct worker *w, struct job *j) {
        int status = WIFEXITED(j->status) ? WEXITSTATUS(j->status) : -1;

        j->outcome = JOB_RELEASED;
        if (j->why_unfit)
                return end_because(w, j, /* reject= */ true, j->why_unfit);
        if (j->is_cancelled) { /* the broker records the attempt, and ends the job */
                j->outcome = JOB_CANCELLED;
                tell_failure(w, j, "was ended because the job is cancelled");
                capture_note(j->errors, "drmq-recv: the job was cancelled while it was running\n");
                return report_failure(w, j, /* reject= */ false);
        }
        if (j->terminal_signal > 0)
                return fail_for_terminal(w, j);
        if (j->is_overdue)
                return fail_overdue(w, j);
        if ((status == STATUS_NOT_FOUND || status == STATUS_NOT_EXECUTABLE) && !j->is_excused)
                return cannot_run(w, j, status);

        w->is_proven = true;
        service_status.problem = NULL;
        if (status == 0 && !j->is_too_large)
                return succeed(w, j);
        if (status > 0 && status == w->config->snooze_status) {
                j->outcome = JOB_SNOOZED;
                return settled(
                        w, j, drmq_member_snooze(w->member, &j->lease, 1, w->config->snooze_usec));
        }
        if (status == STATUS_REJECT) {
                j->outcome = JOB_DEAD;
                if (w->member) /* an ordered group logs it once the letter is written */
                        tell_failure(w, j, "exited with status %d", status);
                return report_failure(w, j, /* reject= */ true);
        }
        if (j->is_excused)
                return settled(w, j, report(w, &j->lease, DRMQ_OUTCOME_RELEASE));
        return fail(w, j);
}

static void job_forget_message(struct worker *w, struct job *j) {
        j->errors = capture_close(&w->capture, j->errors);
        j->key = mem_free(j->key);
        j->headers = mem_free(j->headers);
        j->n_key = j->n_headers = 0;
        byte_writer_done(&j->result);
}

static void job_clear(struct worker *w, struct job *j) {
        assert(j->pid == 0); /* I1 */

        list_remove(&j->in_ended);
        if (w->speaker == j)
                w->speaker = NULL;
        if (j->n_output_allocated > READ_BYTES) {
                j->output = mem_free(j->output);
                j->n_output_allocated = 0;
        }
        job_forget_message(w, j);
        j->n_output = 0;
        j->is_busy = j->has_printed = j->is_too_large = j->is_excused = j->is_overdue = false;
        j->is_cancelled = false;
        j->terminal_signal = 0;
        service_status.n_running = --w->n_busy;
}

/* Counts the outcome of a job that is settled, and logs it to the journal. */
static void job_record(struct worker *w, struct job *j) {
        const bool has_failed = j->outcome == JOB_FAILED || j->outcome == JOB_DEAD;
        struct writer *fields = &j->errors->fields;
        const size_t n_fields = fields->n;
        char duration[FORMAT_MAX];

        service_status.n_succeeded += j->outcome == JOB_DONE;
        service_status.n_failed += has_failed;
        if (w->config->checks && (has_failed || j->outcome == JOB_DONE))
                failed_jobs_note(&w->failures, &j->lease, has_failed);
        if (!w->log.takes_stderr)
                return;
        job_log_field(fields, "DRMQ_OUTCOME", run_text_of(outcome_names[j->outcome]));
        job_log_number(fields, "DRMQ_EXIT_STATUS", (uint64_t) exit_status(j->status));
        job_log_number(fields, "DRMQ_DURATION_USEC", j->run.duration_usec);
        log_info("Job %" PRIu32 ":%" PRIu64 " of %s ended with status %d after %s: %s",
                 j->partition,
                 j->lease.offset,
                 j->topic,
                 exit_status(j->status),
                 format_duration(duration, j->run.duration_usec),
                 outcome_names[j->outcome]);
        fields->n = n_fields; /* a background process may print more */
}

/* Says what has become of a message whose command has ended. */
static int job_settle(struct worker *w, struct job *j) {
        int r;

        /* A signal, this one or one just before, ends the taking of messages, not this. */
        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(w->client);
        client_set_waits_for_space(w->client, false);
        if (!w->config->on_outcome)
                member_note_run(w->member, &j->lease, &j->run);
        w->log.context = &j->errors->fields;
        r = judge(w, j);
        if (r == 0)
                job_record(w, j);
        w->log.context = NULL;
        client_set_waits_for_space(w->client, true);
        interrupt_hold(false);
        w->retry_usec = r == AWAITS_ROOM ? now_monotonic_usec() + ROOM_CHECK_USEC : 0;
        if (r == AWAITS_ROOM)
                return 0;
        if (r >= 0 && w->full_usec > 0) {
                log_info("No longer waiting to store the %s", w->config->to ? "output" : "result");
                w->full_usec = 0;
        }
        job_clear(w, j);
        return r;
}

/* ---- Output ---- */

/* Makes @j the speaker, and passes on its kept output, as far as the outlet has room for its spool. */
static int job_speak(struct worker *w, struct job *j) {
        w->speaker = j;
        if (w->outlet->error < 0)
                spool_done(&j->spool);
        while (may_replay(w))
                if (spool_replay(&j->spool, &w->outlet->text) < 0)
                        w->outlet->error = log_error_errno(
                                -EIO, "Cannot read a command's output from %s", spool_directory());
        if (j->spool.size > 0)
                return 0;
        writer_put(&w->outlet->text, j->output, j->n_output);
        j->n_output = 0;
        return w->outlet->text.error < 0 ? log_oom() : 0;
}

static bool logs_output(const struct worker *w) {
        return w->log.takes_stdout && !w->config->to;
}

static int job_print(struct worker *w, struct job *j, const char *p, size_t n) {
        if (j->keep_result_ms > 0)
                byte_writer_bytes(&j->result, p, n);
        if (logs_output(w)) {
                job_log_write(&w->log, &j->errors->fields, "stdout", &j->rest, p, n);
                return 0;
        }
        j->has_printed = true;
        if (w->speaker == j && j->spool.size == 0) { /* I3 */
                writer_put(&w->outlet->text, p, n);
                return w->outlet->text.error < 0 ? log_oom() : 0;
        }
        if (!grow(j->output, j->n_output_allocated, j->n_output + n))
                return log_oom();
        memcpy(j->output + j->n_output, p, n);
        j->n_output += n;
        return 0;
}

static void job_stop_listening(struct job *j) {
        fd_close(j->output_fd);
        j->output_fd = -EBADF;
}

/* Return: 1 there may be more; 0 there is none now; negative errno, logged. */
static int job_read(struct worker *w, struct job *j, size_t n_max) {
        ssize_t k;
        int r;

        k = read(j->output_fd, w->buffer, MIN(n_max, sizeof(w->buffer)));
        if (k < 0 && (errno == EAGAIN || errno == EINTR))
                return 0;
        if (k <= 0) {
                job_stop_listening(j);
                return 0;
        }
        r = job_print(w, j, w->buffer, (size_t) k);
        if (r < 0)
                return r;

        /* One byte more for the newline. Who prints on gets SIGPIPE. */
        if (w->config->to && j->n_output > MESSAGE_BYTES_MAX + 1) {
                j->is_too_large = true;
                job_stop_listening(j);
                return 0;
        }
        return 1;
}

static bool job_is_heard(const struct worker *w, const struct job *j) {
        if (j->output_fd < 0)
                return false;
        if (logs_output(w))
                return !job_log_is_busy(&w->log);
        if (w->speaker == j)
                return j->spool.size == 0 && outlet_backlog(w->outlet) < BACKLOG_BYTES;
        return w->config->to || j->n_output < JOB_OUTPUT_KEPT;
}

/* Moves large outputs to their spools. Returns a running job that has to become the speaker instead, or NULL. */
static struct job *spool_outputs(struct worker *w) {
        if (w->config->n_jobs == 1)
                return w->jobs->pid > 0 ? w->jobs : NULL;
        for (struct job *j = w->jobs; j < w->jobs + w->config->n_jobs; j++) {
                int r;

                if (j->pid == 0 || j == w->speaker || j->n_output < JOB_OUTPUT_KEPT)
                        continue;
                r = spool_append(&j->spool, j->output, j->n_output);
                if (r >= 0)
                        j->n_output = 0;
                else if (!w->speaker) {
                        w->spool_error = r;
                        return j;
                }
        }
        return NULL;
}

/* Prints and settles the jobs that have ended, and then makes room for the output of the others. */
static int worker_moderate(struct worker *w) {
        int r = w->speaker ? job_speak(w, w->speaker) : 0;
        struct job *j;

        while (r >= 0 && (j = next_ended(w)) && now_monotonic_usec() >= w->retry_usec) {
                r = w->config->to || !j->has_printed ? 0 : job_speak(w, j);
                if (r >= 0 && j->spool.size == 0)
                        r = job_settle(w, j);
        }
        if (r < 0 || w->config->to || w->retry_usec > 0)
                return r;
        if (w->spool_error < 0 && w->speaker && w->speaker->pid > 0 && !list_is_empty(&w->ended) &&
            w->outlet->error == 0) {
                (void) log_warning_errno(w->spool_error,
                                         "Other jobs wait for message %" PRIu64 " of %s/%" PRIu32
                                         ", whose output cannot be kept in %s: %m",
                                         w->speaker->lease.offset,
                                         w->speaker->topic,
                                         w->speaker->partition,
                                         spool_directory());
                w->spool_error = 0;
        }
        j = spool_outputs(w);
        return j ? job_speak(w, j) : 0;
}

/* ---- Processes ---- */

static bool text_has(struct run_text text, const char *s) {
        return memmem(text.p, text.n, s, strlen(s));
}

/* Whether a run has failed because its script is missing, for which interpreters have no common
 * exit status. The error output must name the script, because a command may also remove its operand
 * or test for it. A restarted worker has never seen the script, and needs a clear message. */
static bool job_lacks_script(const struct worker *w, const struct job *j) {
        const char *path = w->command.files.script, *slash = strrchr(path, '/');
        const struct run_text tail = { j->errors->tail, j->errors->n_tail };
        const struct run_text line = last_error_line(j);

        if (!command_lacks_script(&w->command))
                return false;
        if (w->command.had_script)
                return text_has(tail, slash ? slash + 1 : path);
        return text_has(line, path) && text_has(line, "No such file");
}

/* Gives the job the status that the shell has for a program that it cannot execute. */
static void job_note_broken(struct job *j, const char *program, int error) {
        char line[COMMAND_WORD_MAX + 128];

        (void) log_error_errno(error, "Cannot execute %s: %m", program);
        (void) snprintf(line, sizeof(line), "drmq-recv: %.255s: %s\n", program, strerror(-error));
        capture_note(j->errors, line);
        j->status = W_EXITCODE(error == -ENOENT ? STATUS_NOT_FOUND : STATUS_NOT_EXECUTABLE, 0);
}

/* Corrects the status of a run that lacked one of its files. A program may have gone since
 * job_spawn() checked it. If other commands follow it, they may have removed it after it ran. */
static void job_check_files(const struct worker *w, struct job *j) {
        const struct run_text tail = { j->errors->tail, j->errors->n_tail };
        const int status = exit_status(j->status);
        const char *program;
        int error = 0;

        if (j->is_overdue || status == STATUS_REJECT || status >= STATUS_NOT_EXECUTABLE ||
            (status > 0 && status == w->config->snooze_status))
                return;
        program = command_broken_program(&w->command, &error);
        if (program && (w->command.files.is_last || text_has(tail, program)))
                job_note_broken(j, program, error);
        else if (status > 0 && job_lacks_script(w, j))
                j->status = W_EXITCODE(STATUS_NOT_FOUND, 0);
}

/* What it has printed up to now is all: what it left behind may hold the pipe for ever. */
static int job_end(struct worker *w, struct job *j) {
        int n_left = 0, r = 1;

        w->guard.groups[j - w->jobs] = j->pid = 0;
        family_done(&j->family);
        /* During a shutdown, a command may have received the signal too, and may exit with any status. */
        j->is_excused = j->is_excused || interrupt_count() > 0;
        capture_drain(&w->capture, j->errors);
        job_check_files(w, j);
        if (j->output_fd >= 0)
                (void) ioctl(j->output_fd, FIONREAD, &n_left);
        while (r > 0 && n_left > 0) {
                size_t n = MIN((size_t) n_left, sizeof(w->buffer));

                r = job_read(w, j, n);
                n_left -= (int) n;
        }
        job_stop_listening(j);
        job_log_write(&w->log, &j->errors->fields, "stdout", &j->rest, "", 0);
        list_append(&w->ended, &j->in_ended);
        return r;
}

static bool is_stop_status(int wait_status) {
        const int number = exit_status(wait_status) - STATUS_SIGNAL;

        return number == SIGTERM || number == SIGINT || number == SIGHUP;
}

/* Whether the job has failed and may have no attempt left. */
static bool may_be_last_failure(const struct worker *w, const struct job *j) {
        const int status = exit_status(j->status);

        return status != 0 && status != STATUS_REJECT && status != STATUS_NOT_EXECUTABLE &&
               status != STATUS_NOT_FOUND && j->lease.delivery >= w->config->n_tries;
}

/* Returns until when the job's result waits for a stop signal to reach the worker, or 0 for no wait. */
static usec_t start_grace(struct worker *w, const struct job *j) {
        const usec_t now = now_monotonic_usec();

        if (is_stop_status(j->status))
                return now + STOP_GRACE_USEC;
        if (!may_be_last_failure(w, j))
                return 0;
        if (w->failure_grace_end_usec == 0 ||
            now >= w->failure_grace_end_usec + FAILURE_GRACE_PAUSE_USEC)
                w->failure_grace_end_usec = now + FAILURE_GRACE_USEC;
        return now < w->failure_grace_end_usec ? w->failure_grace_end_usec : 0;
}

static int job_on_exit(struct worker *w, struct job *j, int status) {
        _cleanup_(lineage_done) struct lineage lineage = {};

        /* The programs of a shell that was killed would run alongside the retry. */
        if (WIFSIGNALED(status) && !is_stop_status(status) && !j->is_overdue)
                family_signal(&j->family, j->pid, &lineage, SIGKILL);
        j->status = status;
        w->job_usec = usec_sub(now_monotonic_usec(), j->started_usec);
        j->run.duration_usec = w->job_usec + (j->started_usec - j->spawning_usec);
        if (!j->is_overdue)
                j->signal_usec = USEC_INFINITY;
        /* An overdue job ends with its last child, unless that survives even SIGKILL. */
        j->grace_end_usec =
                j->is_overdue ? now_monotonic_usec() + 2 * TIME_LIMIT_KILL_USEC : start_grace(w, j);
        if (j->grace_end_usec == 0)
                return job_end(w, j);
        w->n_stopped++;
        return 0;
}

static bool job_is_in_grace(const struct job *j) {
        if (j->is_overdue)
                return now_monotonic_usec() < j->grace_end_usec &&
                       family_is_alive(&j->family, j->pid);
        return interrupt_count() > 0
                       ? is_stop_status(j->status) && family_is_alive(&j->family, j->pid)
                       : now_monotonic_usec() < j->grace_end_usec;
}

/* A stop signal has ended the shell of some jobs. If the worker is stopping too, such a job ends when
 * the programs that the shell started have finished cleaning up, so that no retry runs beside them. If
 * the worker gets no signal within the grace period, the job has failed. */
static int worker_check_stopped(struct worker *w) {
        for (unsigned i = 0; w->n_stopped > 0 && i < w->config->n_jobs; i++) {
                struct job *j = &w->jobs[i];
                int r;

                if (j->grace_end_usec == 0 || job_is_in_grace(j))
                        continue;
                j->grace_end_usec = 0;
                w->n_stopped--;
                r = job_end(w, j);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* Sends SIGTERM, and later SIGKILL, to the process groups of commands that exceed the time limit, are cancelled or
 * need the terminal. */
static void worker_check_time_limit(struct worker *w) {
        _cleanup_(lineage_done) struct lineage lineage = {};
        const usec_t now = now_monotonic_usec();

        for (struct job *j = w->jobs; j < w->jobs + w->config->n_jobs; j++) {
                if (j->pid > 0 && is_newly_cancelled(w, j)) {
                        j->is_cancelled = true;
                        j->signal_usec = now;
                }
                if (j->pid == 0 || now < j->signal_usec)
                        continue;
                family_signal(&j->family, j->pid, &lineage, j->is_overdue ? SIGKILL : SIGTERM);
                j->signal_usec = j->is_overdue ? USEC_INFINITY : now + TIME_LIMIT_KILL_USEC;
                j->is_overdue = true;
        }
        if (w->config->ends_cancelled && w->n_busy > 0 && now >= w->cancel_usec) {
                member_ask_cancelled(w->member);
                w->cancel_usec = now + CANCEL_CHECK_USEC;
        }
}

/* Handles a command that a signal has stopped. A command is not in the terminal's foreground
 * process group, so the kernel stops its whole group if it uses the terminal. Such a command is
 * ended, because nothing would ever continue it. */
static void job_on_stop(struct job *j, int signal_number) {
        if (j->is_overdue || (signal_number != SIGTTIN && signal_number != SIGTTOU))
                return;
        j->terminal_signal = signal_number;
        j->signal_usec = 0;
}

static int worker_reap(struct worker *w) {
        struct signalfd_siginfo info;
        int status, r;
        pid_t pid;

        while (read(w->child_fd, &info, sizeof(info)) > 0)
                ;
        while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0)
                for (struct job *j = w->jobs; j < w->jobs + w->config->n_jobs; j++) {
                        if (j->pid != pid)
                                continue;
                        if (WIFSTOPPED(status)) {
                                job_on_stop(j, WSTOPSIG(status));
                                continue;
                        }
                        r = job_on_exit(w, j, status);
                        if (r < 0)
                                return r;
                }
        return 0;
}

/* Its message is given back. Return: 0; negative errno, logged. */
static int cannot_start(struct worker *w, const struct drmq_lease *lease, int error) {
        int r;

        if ((error == -EAGAIN || error == -ENOMEM || error == -EMFILE) && w->n_busy > 0) {
                log_warning("No more than %u %s can run at once: %s",
                            w->n_busy,
                            plural(w->n_busy, "command", "commands"),
                            strerror(-error));
                w->n_jobs = w->n_busy;
        } else {
                (void) log_error_errno(error, "The command cannot be run: %m");
                w->is_broken = true;
        }
        r = report(w, lease, DRMQ_OUTCOME_RELEASE);
        return r < 0 ? connect_error(w->client, r, "Cannot release a message") : 0;
}

static int job_keep_headers(struct job *j, const struct shown *m) {
        size_t n_bytes = m->n_headers * sizeof(*j->headers);
        char *p;

        for (size_t i = 0; i < m->n_headers; i++)
                n_bytes += m->headers[i].n_name + 1 + m->headers[i].n_value;
        j->headers = mem_alloc(n_bytes);
        if (!j->headers)
                return -ENOMEM;

        p = (char *) (j->headers + m->n_headers);
        for (const struct shown_header *h = m->headers; h < m->headers + m->n_headers; h++) {
                struct drmq_header *copy = &j->headers[j->n_headers];

                *copy = (struct drmq_header){ .name = p, .value_size = h->n_value };
                p = mempcpy(p, h->name, h->n_name);
                *p++ = '\0';
                if (h->value) {
                        copy->value = p;
                        p = mempcpy(p, h->value, h->n_value);
                }
                j->n_headers++;
        }
        return 0;
}

/* Returns why the command can never be run for this message, or NULL. The text continues a sentence
 * that begins with "the command". */
static const char *why_unfit(const struct worker_config *config, const struct shown *m) {
        for (size_t i = 0; config->keeps_headers && i < m->n_headers; i++)
                if (memchr(m->headers[i].name, '\0', m->headers[i].n_name))
                        return "was not run: --keep-headers cannot copy a header with a NUL byte in its name";
        if (config->feed != FEED_ARG)
                return NULL;
        if (m->n_value == 0)
                return "was not run: the value is empty, and $1 would be too";
        if (m->n_value >= ARGUMENT_BYTES_MAX)
                return "was not run: the value is too long for an argument";
        return memchr(m->value, '\0', m->n_value)
                       ? "cannot take a value with a NUL byte as an argument"
                       : NULL;
}

/* Starts the command. If why_unfit() rejects the message, or a program cannot be executed, this
 * function succeeds without starting a process. */
static int job_spawn(struct worker *w, struct job *j, const struct shown *m, struct attempt a) {
        _cleanup_(fd_closep) int error_fd = -EBADF;
        const char *program;
        char position[40];
        int r;

        r = capture_open(&w->capture, &j->errors, &error_fd);
        if (r < 0)
                return r;
        (void) snprintf(
                position, sizeof(position), "%" PRIu32 ":%" PRIu64, m->partition, m->offset);
        if (a.id.n == 0)
                a.id = run_text_of(position);
        if (w->config->uses_journal) {
                struct writer *fields = &j->errors->fields;

                job_log_field(fields, "DRMQ_JOB", a.id);
                job_log_field(fields, "DRMQ_POSITION", run_text_of(position));
                job_log_field(fields, "DRMQ_TOPIC", run_text_of(m->topic));
                job_log_field(fields, "DRMQ_GROUP", run_text_of(w->config->group));
                job_log_field(fields, "DRMQ_TASK", a.task);
                job_log_number(fields, "DRMQ_ATTEMPT", a.number);
        }
        j->why_unfit = why_unfit(w->config, m);
        if (j->why_unfit) {
                j->status = W_EXITCODE(STATUS_REJECT, 0);
                list_append(&w->ended, &j->in_ended);
                return 0;
        }
        program = command_broken_program(&w->command, &r);
        if (program) {
                job_note_broken(j, program, r);
                list_append(&w->ended, &j->in_ended);
                return 0;
        }
        r = command_start(&w->command, m, &a, error_fd, &j->pid, &j->output_fd);
        w->guard.groups[j - w->jobs] = j->pid = r < 0 ? 0 : j->pid;
        return r;
}

static uint64_t keep_result_ms(const struct shown *m) {
        uint64_t ms;

        for (size_t i = m->n_headers; i-- > 0;) {
                const struct shown_header *h = m->headers + i;

                if (h->n_name == strlen(RESULT_HEADER_KEEP) &&
                    memcmp(h->name, RESULT_HEADER_KEEP, h->n_name) == 0)
                        return result_parse_number(h->value, h->n_value, &ms) ? ms : 0;
        }
        return 0;
}

int worker_start(struct worker *w,
                 const struct shown *m,
                 const struct drmq_lease *lease,
                 struct attempt a) {
        struct job *j = w->jobs;
        int64_t started_ms;
        int r;

        assert(w);
        assert(m);
        assert(lease);
        assert(w->n_busy < w->config->n_jobs);

        if (w->config->ends_cancelled &&
            member_is_cancelled(w->member, lease)) { /* while it was prefetched */
                r = report(w, lease, DRMQ_OUTCOME_RELEASE);
                return r < 0 ? connect_error(w->client, r, "Cannot release a message") : 0;
        }
        while (j->is_busy)
                j++;

        if (w->config->to && m->key) {
                j->key = mem_dup(m->key, m->n_key);
                if (!j->key)
                        return log_oom();
                j->n_key = m->n_key;
        }
        if (w->config->keeps_headers && m->n_headers > 0 && job_keep_headers(j, m) < 0)
                return log_oom();
        /* The start time is taken before the spawn, because on a busy machine the command can run
         * for a while before this process continues. */
        j->spawning_usec = now_monotonic_usec();
        started_ms = now_wall_ms();
        r = job_spawn(w, j, m, a);
        if (r < 0) {
                j->pid = 0;
                job_forget_message(w, j);
                return cannot_start(w, lease, r);
        }

        j->is_busy = true;
        j->lease = *lease;
        j->attempt = a.number;
        j->is_last_attempt = a.is_last;
        j->keep_result_ms = keep_result_ms(m);
        if (j->keep_result_ms > 0 && (w->config->on_outcome || w->config->to)) {
                if (!w->has_warned_of_result)
                        log_warning("Message %" PRIu64 " of %s/%" PRIu32
                                    " asks for a result, but none is stored with %s",
                                    lease->offset,
                                    m->topic,
                                    m->partition,
                                    w->config->to ? "--to" : "--ordered");
                w->has_warned_of_result = true;
                j->keep_result_ms = 0;
        }
        byte_writer_init(&j->result, RESULT_BYTES_MAX);
        j->partition = m->partition;
        j->priority = m->priority;
        j->is_tombstone = !m->value;
        j->is_empty = m->n_value == 0;
        (void) snprintf(j->topic, sizeof(j->topic), "%s", m->topic);
        j->started_usec = now_monotonic_usec();
        run_text_format(a.task, j->task, sizeof(j->task));
        j->run = (struct run_report){ .task = run_text_of(j->task),
                                      .origin = run_text_of(a.is_schedule ? RUN_ORIGIN_SCHEDULE
                                                                          : NULL),
                                      .due_ms = MIN((uint64_t) m->due_ms, RUN_NUMBER_MAX - 1),
                                      .started_ms = (uint64_t) started_ms };
        j->signal_usec = usec_add(j->started_usec, w->config->time_limit_usec ?: USEC_INFINITY);
        if (w->first_usec == 0)
                w->first_usec = j->started_usec;
        service_status.n_running = ++w->n_busy;
        return 0;
}

size_t worker_polls(struct worker *w, struct pollfd *polls) {
        polls[0] = (struct pollfd){ .fd = w->child_fd, .events = POLLIN };
        polls[1] = capture_poll(&w->capture);
        polls[2] = job_log_poll(&w->log);
        w->n_polled = 0;
        for (unsigned i = 0; i < w->config->n_jobs; i++) {
                struct job *j = &w->jobs[i];

                if (!job_is_heard(w, j))
                        continue;
                polls[WORKER_POLLS + w->n_polled] =
                        (struct pollfd){ .fd = j->output_fd, .events = POLLIN };
                w->polled[w->n_polled++] = j;
        }
        return WORKER_POLLS + w->n_polled;
}

/* Nobody reads any more: who prints gets SIGPIPE, as it would without us. */
static void worker_silence(struct worker *w) {
        for (unsigned i = 0; i < w->config->n_jobs; i++)
                if (w->jobs[i].output_fd >= 0) {
                        w->jobs[i].is_excused = true;
                        job_stop_listening(&w->jobs[i]);
                }
}

int worker_look(struct worker *w, const struct pollfd *polls) {
        int r;

        for (size_t i = 0; i < w->n_polled; i++)
                if (polls[WORKER_POLLS + i].revents) {
                        r = job_read(w, w->polled[i], sizeof(w->buffer));
                        if (r < 0)
                                return r;
                }
        if (polls[1].revents)
                capture_run(&w->capture);
        if (polls[0].revents) {
                r = worker_reap(w);
                if (r < 0)
                        return r;
        }
        if (polls[2].revents)
                job_log_run(&w->log);
        if (w->resume_usec > 0 && now_monotonic_usec() >= w->resume_usec)
                w->resume_usec = 0;
        worker_check_time_limit(w);
        r = worker_check_stopped(w);
        if (r < 0)
                return r;
        if (w->outlet->error < 0 && !w->config->to && !logs_output(w))
                worker_silence(w);
        if (proof_wait_usec(w) == 0)
                w->is_proven = true; /* one that runs for so long can be run */
        return worker_moderate(w);
}
