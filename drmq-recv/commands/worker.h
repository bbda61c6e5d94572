/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Runs a command for each message, several at a time, and settles the message by its exit status: 0 it is
 * acknowledged, 100 it goes to the dead letters, 126 and 127 say that the command could not be run, all
 * else is a failure. So is a command that exceeds the time limit, whatever its exit status.
 * If the shell or an interpreter hides that a file is missing, the worker supplies 126 or 127.
 *
 * The outputs of commands go to the outlet one after another. Parallel commands keep theirs until they end, in memory up
 * to JOB_OUTPUT_KEPT bytes and then in a spool. If there is no room in the spool, a command becomes the speaker, whose
 * output passes at once while the others wait. Output can instead go to the journal, or to a topic, in one entry of the
 * log with the acknowledgement.
 *
 * It never waits: the caller's loop does, for what worker_polls() names.
 */

#include <poll.h>

#include "base/time.h"
#include "cli/shown.h"
#include "drmq-recv/commands/command.h"
#include "drmq-recv/commands/outlet.h"
#include "drmq.h"

#define JOBS_MAX 1024u
#define JOB_OUTPUT_KEPT ((size_t) 1 << 20)
/* The library's limit. */
#define MESSAGE_BYTES_MAX ((size_t) 8 << 20)
/* Descriptors that worker_polls() names in addition to one per job. */
#define WORKER_POLLS 3u

struct worker;

struct worker_config {
        const char *command;
        const char *group;
        enum feed feed;
        bool uses_journal, ends_cancelled,
                checks;         /* the key "journal", --end-cancelled and --check */
        usec_t pause_usec;      /* --pause-if-broken; 0: exit instead */
        unsigned n_jobs;        /* at once: 1..JOBS_MAX */
        const char *to;         /* the topic that gets what is printed; NULL: the outlet */
        uint32_t n_tries;       /* the limit of the group; 0 if unknown */
        usec_t time_limit_usec; /* of one command; 0: none */
        int snooze_status;      /* the exit status that snoozes the message; 0: none */
        usec_t snooze_usec;     /* 0: the group's back-off */
        bool keeps_headers;     /* with to: the output gets the headers of its input */
        usec_t timeout_usec;    /* --timeout */
        bool has_timeout;       /* that option was given */
        bool has_end;           /* -e or --idle, with which that option also ends an outage */
        /* Optional. Gets the outcomes instead of the member, which may then be NULL. */
        void (*on_outcome)(void *userdata,
                           const struct drmq_lease *lease,
                           enum drmq_outcome outcome);
        /* With on_outcome: gets the rejections. @text is the end of the command's standard error.
         * Return: 0; negative errno, logged. */
        int (*on_reject)(void *userdata,
                         const struct drmq_lease *lease,
                         int exit_status,
                         const char *text,
                         size_t n_text);
        /* With on_outcome and to: gets the output of a message, which is finished if this succeeds.
         * Return: 0; -EMSGSIZE; -ENOMEM. */
        int (*on_output)(void *userdata,
                         const struct drmq_lease *lease,
                         const struct drmq_outgoing *m,
                         unsigned priority);
        void *userdata;
};

/* Whether to try again to store an output that has had no room since @since_usec. Only --timeout and signals end the wait. */
bool worker_may_await_room(const struct worker_config *config, usec_t since_usec);

/* @config: borrows for the life of the worker, as all others. Return: 0; negative errno. */
int worker_new(const struct worker_config *config,
               drmq_client *c,
               drmq_member *m,
               struct outlet *o,
               struct worker **ret);
/* No command runs any more, or the caller does not care. Takes NULL, returns NULL. */
struct worker *worker_free(struct worker *w);

/* How many commands can be started now. */
size_t worker_room(const struct worker *w);
/* Whether a new message would have to wait for a command or for the reader of its output. */
bool worker_is_full(const struct worker *w);
/* How long the last command ran; USEC_INFINITY if none has ended yet. */
usec_t worker_job_usec(const struct worker *w);
/* Messages that are not settled: their commands run, or have yet to be heard. */
unsigned worker_n_jobs(const struct worker *w);
/* The command cannot be run, which was said: there is no sense in taking more. */
bool worker_is_broken(const struct worker *w);
/* For --check: reports whether jobs have failed, and logs that. */
bool worker_fails_check(const struct worker *w);

/**
 * worker_start() - run the command for a message
 * @m, @lease, @a: borrows until return
 *
 * Where it cannot be started the message is given back, and worker_is_broken() or there is less room.
 *
 * Return: 0; negative errno of the library, logged.
 */
int worker_start(struct worker *w,
                 const struct shown *m,
                 const struct drmq_lease *lease,
                 struct attempt a);

/* What to wait for: fills up to n_jobs + WORKER_POLLS of @polls. Return: how many. */
size_t worker_polls(struct worker *w, struct pollfd *polls);
/* Until there is something to do all the same; USEC_INFINITY: nothing. */
usec_t worker_wait_usec(const struct worker *w);
/* Takes what was printed, and settles what has ended. @polls: as worker_polls() filled it and poll(2)
 * left it. Return: 0; negative errno of the library, logged. */
int worker_look(struct worker *w, const struct pollfd *polls);

/* Passes a signal on to all that runs; what ends by it has not failed. */
void worker_signal(struct worker *w, int signal_number);
