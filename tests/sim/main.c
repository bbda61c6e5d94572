/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-sim: runs of the simulator, from seeds. */

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bug.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "tests/sim/run.h"

#define FAULT_USEC_DEFAULT (45 * USEC_PER_SEC)
/* Of a run with faults for as long as that, or longer. */
#define LEAST_USEC (60 * USEC_PER_SEC)
#define REQUESTS_LEAST 4000u
#define REQUESTS_PER_SEC_DEFAULT 70u
#define REQUESTS_PER_SEC_MAX 10000u
#define JOBS_MAX 64u
/* From this number of runs on, --every-check is implied, unless an option has changed the runs. */
#define RUNS_MANY 100u
/* Of the searches in histories, that may be given up. */
#define GIVEN_UP_PERMILLE_MAX 10u

static uint64_t arg_first = 1;
static uint64_t arg_count = 1;
static usec_t arg_for = USEC_INFINITY;
static usec_t arg_fault_usec;
static const struct sim_focus *arg_focus; /* NULL: none */
static const char *arg_plant;             /* NULL: none */
static bool arg_cold;
static bool arg_moves;
static bool arg_trace;
static bool arg_hash;
static const char *arg_disks;
static bool arg_quiet;
static bool arg_counts;
static bool arg_every_kind;
static bool arg_every_check;
static bool arg_twice;
static unsigned arg_nodes; /* 0: by the seed */
static unsigned arg_requests_per_sec = REQUESTS_PER_SEC_DEFAULT;
static unsigned arg_jobs = 1;

static int help(void) {
        printf("drmq-sim [OPTION]...\n\n"
               "Runs a broker and its clients in a simulated world, and checks what they promise.\n\n"
               "     --seed N                 run this seed (1)\n"
               "     --first N --count N      run so many seeds, from this one on\n"
               "     --seeds FROM-TO          the same\n"
               "     --for DURATION           begin no further run after so long; without\n"
               "                              --count or --seeds, go on until then\n"
               "     --seconds-simulated N    let things go wrong for so long (45)\n"
               "     --nodes N                so many brokers in each run (by the seed)\n"
               "     --requests-per-second N  clients ask for no more than that, together (70)\n"
               "     --cold                   add a bucket that fails, and tier the topics\n"
               "     --moves                  split shards in every run\n"
               "     --counts                 print the numbers of faults and of checks\n"
               "     --every-kind             fail where something never went wrong, or too little\n"
               "     --every-check            fail if a checker has checked almost nothing\n"
               "                              (the default from 100 unmodified runs on)\n"
               "     --twice                  run each seed twice: it must do the same\n"
               "     --jobs N                 so many runs at a time, each in a process (1)\n"
               "     --trace                  print what happens\n"
               "     --hash                   print a hash of what happens\n"
               "     --disks DIR              leave there what the brokers have on their disks at\n"
               "                              the end of the run, for drmqctl\n"
               "     --focus NAME             use only the clients and faults of a scenario:");
        for (size_t i = 0; sim_focus_at(i); i++)
                printf(" %s", sim_focus_at(i)->name);
        printf("\n     --plant BUG              switch on a bug:");
        for (enum bug b = BUG_NONE + 1; bug_name(b); b++)
                printf(" %s", bug_name(b));
        printf("\n"
               "     --quiet                  print failures only\n"
               "     --help\n\n"
               "Exits 0 when all runs were clean, 1 when one failed, 2 on wrong usage.\n");
        return EXIT_SUCCESS;
}

static _noreturn_ void usage(const char *option, const char *value) {
        fprintf(stderr, "drmq-sim: --%s: %s is not valid, see --help\n", option, value);
        exit(2);
}

static uint64_t number(const char *option, const char *value, uint64_t min) {
        uint64_t v;

        if (parse_uint64_range(value, min, UINT64_MAX, &v) < 0)
                usage(option, value);
        return v;
}

static void parse_seeds(char *value) {
        char *dash = strchr(value, '-');
        uint64_t to;

        if (!dash)
                usage("seeds", value);
        *dash = 0;
        arg_first = number("seeds", value, 0);
        to = number("seeds", dash + 1, arg_first);
        arg_count = to - arg_first + 1;
}

static usec_t default_fault_usec(void) {
        return arg_focus ? arg_focus->fault_usec : FAULT_USEC_DEFAULT;
}

static void parse_arguments(int argc, char *argv[]) {
        enum {
                SEED = 1,
                FIRST,
                COUNT,
                SEEDS,
                FOR,
                SECONDS,
                NODES,
                REQUESTS,
                COLD,
                MOVES,
                COUNTS,
                EVERY_KIND,
                EVERY_CHECK,
                TWICE,
                JOBS,
                TRACE,
                HASH,
                DISKS,
                FOCUS,
                PLANT,
                QUIET,
                HELP
        };
        static const struct option options[] = {
                { "seed", required_argument, NULL, SEED },
                { "first", required_argument, NULL, FIRST },
                { "count", required_argument, NULL, COUNT },
                { "seeds", required_argument, NULL, SEEDS },
                { "for", required_argument, NULL, FOR },
                { "seconds-simulated", required_argument, NULL, SECONDS },
                { "nodes", required_argument, NULL, NODES },
                { "requests-per-second", required_argument, NULL, REQUESTS },
                { "cold", no_argument, NULL, COLD },
                { "moves", no_argument, NULL, MOVES },
                { "counts", no_argument, NULL, COUNTS },
                { "every-kind", no_argument, NULL, EVERY_KIND },
                { "every-check", no_argument, NULL, EVERY_CHECK },
                { "twice", no_argument, NULL, TWICE },
                { "jobs", required_argument, NULL, JOBS },
                { "trace", no_argument, NULL, TRACE },
                { "hash", no_argument, NULL, HASH },
                { "disks", required_argument, NULL, DISKS },
                { "focus", required_argument, NULL, FOCUS },
                { "plant", required_argument, NULL, PLANT },
                { "quiet", no_argument, NULL, QUIET },
                { "help", no_argument, NULL, HELP },
                {},
        };
        bool has_count = false, has_for = false;
        int c;

        while ((c = getopt_long(argc, argv, "", options, NULL)) >= 0)
                switch (c) {
                case SEED:
                        arg_first = number("seed", optarg, 0);
                        has_count = true;
                        break;
                case FIRST:
                        arg_first = number("first", optarg, 0);
                        break;
                case COUNT:
                        arg_count = number("count", optarg, 1);
                        has_count = true;
                        break;
                case SEEDS:
                        parse_seeds(optarg);
                        has_count = true;
                        break;
                case FOR:
                        if (parse_duration(optarg, &arg_for) < 0)
                                usage("for", optarg);
                        has_for = true;
                        break;
                case SECONDS:
                        arg_fault_usec = number("seconds-simulated", optarg, 1) * USEC_PER_SEC;
                        break;
                case NODES:
                        arg_nodes = (unsigned) number("nodes", optarg, 1);
                        if (arg_nodes > SIM_SERVERS_MAX)
                                usage("nodes", optarg);
                        break;
                case REQUESTS:
                        arg_requests_per_sec = (unsigned) number("requests-per-second", optarg, 1);
                        if (arg_requests_per_sec > REQUESTS_PER_SEC_MAX)
                                usage("requests-per-second", optarg);
                        break;
                case COLD:
                        arg_cold = true;
                        break;
                case MOVES:
                        arg_moves = true;
                        break;
                case COUNTS:
                        arg_counts = true;
                        break;
                case EVERY_KIND:
                        arg_every_kind = true;
                        break;
                case EVERY_CHECK:
                        arg_every_check = true;
                        break;
                case TWICE:
                        arg_twice = true;
                        break;
                case JOBS:
                        arg_jobs = (unsigned) number("jobs", optarg, 1);
                        if (arg_jobs > JOBS_MAX)
                                usage("jobs", optarg);
                        break;
                case TRACE:
                        arg_trace = true;
                        break;
                case HASH:
                        arg_hash = true;
                        break;
                case DISKS:
                        arg_disks = optarg;
                        break;
                case FOCUS:
                        arg_focus = sim_focus_find(optarg);
                        if (!arg_focus)
                                usage("focus", optarg);
                        break;
                case PLANT:
                        if (bug_plant(optarg) < 0)
                                usage("plant", optarg);
                        arg_plant = optarg;
                        break;
                case QUIET:
                        arg_quiet = true;
                        break;
                case HELP:
                        exit(help());
                default:
                        exit(2);
                }

        if (optind < argc) {
                fprintf(stderr, "drmq-sim: unexpected argument %s, see --help\n", argv[optind]);
                exit(2);
        }
        if (arg_fault_usec == 0)
                arg_fault_usec = default_fault_usec();
        if (has_for && !has_count)
                arg_count = UINT64_MAX;
}

/* An assertion that fails, or worse, is a finding too: it has to say by which seed. */
#define REPLAY_MAX 192u
static char last_words[128 + REPLAY_MAX];

static void on_crash(int signal_number) {
        (void) !write(STDOUT_FILENO, last_words, strlen(last_words));
        (void) signal(signal_number, SIG_DFL);
        _exit(EXIT_FAILURE);
}

/* What runs this seed again, as it is run here. */
static void write_replay(uint64_t seed, char *buf, size_t n) {
        size_t at = 0;

        at += (size_t) snprintf(buf, n, "drmq-sim --seed %" PRIu64, seed);
        if (arg_focus)
                at += (size_t) snprintf(buf + at, n - at, " --focus %s", arg_focus->name);
        if (arg_cold)
                at += (size_t) snprintf(buf + at, n - at, " --cold");
        if (arg_moves)
                at += (size_t) snprintf(buf + at, n - at, " --moves");
        if (arg_nodes > 0)
                at += (size_t) snprintf(buf + at, n - at, " --nodes %u", arg_nodes);
        if (arg_fault_usec != default_fault_usec())
                at += (size_t) snprintf(buf + at,
                                        n - at,
                                        " --seconds-simulated %" PRIu64,
                                        arg_fault_usec / USEC_PER_SEC);
        if (arg_requests_per_sec != REQUESTS_PER_SEC_DEFAULT)
                at += (size_t) snprintf(
                        buf + at, n - at, " --requests-per-second %u", arg_requests_per_sec);
        if (arg_plant)
                at += (size_t) snprintf(buf + at, n - at, " --plant %s", arg_plant);
        if (arg_twice)
                at += (size_t) snprintf(buf + at, n - at, " --twice");
        assert(at < n);
}

static void prepare_last_words(uint64_t seed) {
        char replay[REPLAY_MAX];

        fflush(stdout);
        write_replay(seed, replay, sizeof(replay));
        (void) snprintf(last_words,
                        sizeof(last_words),
                        "FAILED checker crash: see above; replay: %s\n",
                        replay);
}

/* Of all runs. */
struct sums {
        uint64_t n_runs, n_acknowledged, n_read, n_lost, n_gone;
        uint64_t n_requests, n_requests_min;
        usec_t simulated_usec, simulated_usec_min, faulty_usec;
        uint64_t n_acts[_SIM_ACT_MAX];
        uint64_t n_counts[_SIM_COUNT_MAX];
        uint64_t n_changes[_SIM_CHANGE_MAX];
        struct sim_tally tallies[SIM_CHECKERS_MAX];
        uint64_t n_searches, n_given_up;
        unsigned faulty_percent_min; /* of a run's time under load */
};

static void add(struct sums *s, const struct sim_run_result *r) {
        s->n_runs++;
        s->n_acknowledged += r->n_acknowledged;
        s->n_lost += r->n_lost;
        s->n_read += r->n_read;
        s->n_gone += r->n_gone;
        s->n_requests += r->n_requests;
        s->n_requests_min = MIN(s->n_requests_min, r->n_requests);
        s->simulated_usec_min = MIN(s->simulated_usec_min, r->simulated_usec);
        s->simulated_usec += r->simulated_usec;
        s->faulty_usec += r->faulty_usec;
        s->n_searches += r->n_searches;
        s->n_given_up += r->n_given_up;
        s->faulty_percent_min =
                MIN(s->faulty_percent_min,
                    (unsigned) (r->faulty_usec * 100 / MAX(r->loaded_usec, (usec_t) 1)));
        for (unsigned i = 0; i < _SIM_ACT_MAX; i++)
                s->n_acts[i] += r->n_acts[i];
        for (unsigned i = 0; i < _SIM_COUNT_MAX; i++)
                s->n_counts[i] += r->n_counts[i];
        for (unsigned i = 0; i < _SIM_CHANGE_MAX; i++)
                s->n_changes[i] += r->n_changes[i];
        for (size_t i = 0; sim_checker_at(i); i++) {
                s->tallies[i].n_checked += r->verdict.tallies[i].n_checked;
                s->tallies[i].n_skipped += r->verdict.tallies[i].n_skipped;
        }
}

/* The @i-th of all that is counted. Return: NULL past the last. */
static const char *kind(const struct sums *s, unsigned i, uint64_t *ret_n) {
        if (i < _SIM_ACT_MAX) {
                *ret_n = s->n_acts[i];
                return sim_act_name(i);
        }
        i -= _SIM_ACT_MAX;
        if (i < _SIM_CHANGE_MAX) {
                *ret_n = s->n_changes[i];
                return sim_change_name(i);
        }
        i -= _SIM_CHANGE_MAX;
        if (i < _SIM_COUNT_MAX) {
                *ret_n = s->n_counts[i];
                return sim_count_name(i);
        }
        return NULL;
}

/* Of this process and of those that it has waited for: what else is busy does not count. */
static usec_t processor_usec(void) {
        usec_t usec = 0;

        for (unsigned i = 0; i < 2; i++) {
                struct rusage u;

                (void) getrusage(i == 0 ? RUSAGE_SELF : RUSAGE_CHILDREN, &u);
                usec += (usec_t) (u.ru_utime.tv_sec + u.ru_stime.tv_sec) * USEC_PER_SEC +
                        (usec_t) (u.ru_utime.tv_usec + u.ru_stime.tv_usec);
        }
        return usec;
}

static void print_sums(const struct sums *s) {
        const usec_t simulated_usec = s->simulated_usec * (arg_twice ? 2 : 1);
        const char *name;
        uint64_t n;

        printf("%" PRIu64 " s simulated, %" PRIu64 " s of them with faults, %" PRIu64
               " requests a second, on one core %" PRIu64 " times as fast as time; a run: %" PRIu64
               " s, %u%% of its load with faults, and %" PRIu64 " requests at least; %" PRIu64
               " of %" PRIu64 " histories too large\n",
               s->simulated_usec / USEC_PER_SEC,
               s->faulty_usec / USEC_PER_SEC,
               s->n_requests * USEC_PER_SEC / MAX(s->simulated_usec, (usec_t) 1),
               simulated_usec / MAX(processor_usec(), (usec_t) 1),
               s->simulated_usec_min / USEC_PER_SEC,
               s->faulty_percent_min,
               s->n_requests_min,
               s->n_given_up,
               s->n_searches);
        for (unsigned i = 0; (name = kind(s, i, &n)); i++)
                printf("%10" PRIu64 " %s\n", n, name);
        for (size_t i = 0; sim_checker_at(i); i++)
                printf("%10" PRIu64 " checked and %" PRIu64 " skipped by %s\n",
                       s->tallies[i].n_checked,
                       s->tallies[i].n_skipped,
                       sim_checker_at(i)->name);
}

static bool needs_every_check(const struct sums *s) {
        return arg_every_check || (s->n_runs >= RUNS_MANY && arg_nodes == 0 &&
                                   arg_fault_usec >= default_fault_usec() &&
                                   arg_requests_per_sec >= REQUESTS_PER_SEC_DEFAULT);
}

/* Returns false if a checker that these runs must keep busy has checked almost nothing. */
static bool has_every_check(const struct sums *s) {
        const struct sim_checker *c;
        bool has_all = true;

        for (size_t i = 0; (c = sim_checker_at(i)); i++) {
                if (c->focus && !sim_focus_find(c->focus))
                        printf("FAILED: checker %s has the unknown focus %s\n", c->name, c->focus);
                else if ((arg_focus ? c->focus && streq(c->focus, arg_focus->name)
                                    : c->is_ordinary) &&
                         sim_tally_is_idle(s->tallies + i, s->n_runs))
                        printf("FAILED: checker %s has checked almost nothing: %" PRIu64
                               " cases in %" PRIu64 " runs, and %" PRIu64 " skipped\n",
                               c->name,
                               s->tallies[i].n_checked,
                               s->n_runs,
                               s->tallies[i].n_skipped);
                else
                        continue;
                has_all = false;
        }
        return has_all;
}

/* Return: whether everything happened once at least, and each run was a whole one. */
static bool has_every_kind(const struct sums *s) {
        const unsigned n_ordinary =
                (unsigned) _SIM_ACT_MAX + _SIM_CHANGE_MAX + SIM_COUNT_TRANSACTIONS_COMMITTED;
        bool has_all = true;
        const char *name;
        uint64_t n;

        for (unsigned i = 0; i < n_ordinary && (name = kind(s, i, &n)); i++)
                if (n == 0) {
                        printf("FAILED: in no run there were any: %s\n", name);
                        has_all = false;
                }
        if (s->faulty_percent_min < 50) {
                printf("FAILED: a run had faults for only %u%% of its time under load\n",
                       s->faulty_percent_min);
                has_all = false;
        }
        if (arg_fault_usec >= FAULT_USEC_DEFAULT &&
            (s->simulated_usec_min < LEAST_USEC || s->n_requests_min < REQUESTS_LEAST)) {
                printf("FAILED: a run had only %" PRIu64 " s and %" PRIu64 " requests\n",
                       s->simulated_usec_min / USEC_PER_SEC,
                       s->n_requests_min);
                has_all = false;
        }
        if (s->n_given_up * 1000 > s->n_searches * GIVEN_UP_PERMILLE_MAX) {
                printf("FAILED: %" PRIu64 " of %" PRIu64 " searches in histories were given up\n",
                       s->n_given_up,
                       s->n_searches);
                has_all = false;
        }
        return has_all;
}

/* What one process tells the one that counts; smaller than what a pipe takes at a time. */
struct told {
        uint64_t seed;
        struct sim_run_result result;
};
static_assert(sizeof(struct told) <= 4096, "a pipe takes it whole");

static void run_seed(uint64_t seed, struct sim_run_result *ret) {
        const bool is_short = arg_focus || arg_fault_usec < FAULT_USEC_DEFAULT;
        const struct sim_run_options options = {
                .seed = seed,
                .focus = arg_focus,
                .has_bucket = arg_cold,
                .has_moves = arg_moves,
                .fault_usec = arg_fault_usec,
                .requests_per_sec = arg_requests_per_sec,
                .n_servers = arg_nodes,
                .least_usec = is_short ? 0 : LEAST_USEC,
                .n_requests = is_short ? 0 : REQUESTS_LEAST,
                .is_hashed = arg_hash || arg_twice,
                .is_printed = arg_trace,
                .disks = arg_disks,
        };
        struct sim_run_result again;

        prepare_last_words(seed);
        sim_run(&options, ret);
        if (!arg_twice || ret->verdict.checker)
                return;

        sim_run(&options, &again);
        sim_checked(&ret->verdict, "replay");
        if (again.hash != ret->hash || again.n_lines != ret->n_lines)
                sim_violation(&ret->verdict,
                              "replay",
                              "the same seed did another thing: hash %016" PRIx64
                              " and %016" PRIx64,
                              ret->hash,
                              again.hash);
}

/* Return: whether it was clean. */
static bool take(struct sums *sums, uint64_t seed, const struct sim_run_result *r) {
        char replay[REPLAY_MAX];

        add(sums, r);
        if (arg_every_kind && 2 * r->faulty_usec < r->loaded_usec)
                printf("Seed %" PRIu64 " had faults for only %" PRIu64 " of %" PRIu64 " s\n",
                       seed,
                       r->faulty_usec / USEC_PER_SEC,
                       r->loaded_usec / USEC_PER_SEC);
        if (arg_hash)
                printf("seed %" PRIu64 " hash %016" PRIx64 " lines %" PRIu64 "\n",
                       seed,
                       r->hash,
                       r->n_lines);
        if (!r->verdict.checker)
                return true;

        write_replay(seed, replay, sizeof(replay));
        printf("FAILED checker %s: %s; replay: %s\n", r->verdict.checker, r->verdict.text, replay);
        return false;
}

static bool is_time_up(usec_t begin) {
        return now_monotonic_usec() - begin >= arg_for;
}

/* Every arg_jobs-th seed, in a process of its own. */
static _noreturn_ void work(unsigned job, usec_t begin, int fd) {
        struct told told = {};

        for (uint64_t i = job; i < arg_count && !told.result.verdict.checker && !is_time_up(begin);
             i += arg_jobs) {
                told.seed = arg_first + i;
                run_seed(told.seed, &told.result);
                if (write(fd, &told, sizeof(told)) != (ssize_t) sizeof(told))
                        break; /* nobody counts any more */
        }
        fflush(stdout);
        _exit(EXIT_SUCCESS);
}

/* Return: whether all were clean; also where a process ended before its time it was not. */
static bool run_jobs(struct sums *sums, usec_t begin) {
        bool is_clean = true;
        pid_t pids[JOBS_MAX];
        struct told told;
        int fds[2];

        if (pipe(fds) < 0)
                abort();
        for (unsigned i = 0; i < arg_jobs; i++) {
                pids[i] = fork();
                if (pids[i] < 0)
                        abort();
                if (pids[i] == 0) {
                        (void) close(fds[0]);
                        work(i, begin, fds[1]);
                }
        }

        (void) close(fds[1]);
        while (is_clean && read(fds[0], &told, sizeof(told)) == (ssize_t) sizeof(told))
                is_clean = take(sums, told.seed, &told.result);
        (void) close(fds[0]);
        for (unsigned i = 0; i < arg_jobs; i++) {
                int status;

                if (!is_clean)
                        (void) kill(pids[i], SIGKILL);
                while (waitpid(pids[i], &status, 0) < 0 && errno == EINTR)
                        ;
                is_clean = is_clean && WIFEXITED(status) && WEXITSTATUS(status) == EXIT_SUCCESS;
        }
        return is_clean;
}

static bool run_all(struct sums *sums, usec_t begin) {
        for (uint64_t i = 0; i < arg_count && !is_time_up(begin); i++) {
                struct sim_run_result result;

                run_seed(arg_first + i, &result);
                if (!take(sums, arg_first + i, &result))
                        return false;
        }
        return true;
}

int main(int argc, char *argv[]) {
        struct sums sums = { .n_requests_min = UINT64_MAX,
                             .simulated_usec_min = USEC_INFINITY,
                             .faulty_percent_min = 100 };
        usec_t begin = now_monotonic_usec();
        bool is_thorough;

        parse_arguments(argc, argv);
        /* What one run gave back the next one takes, and no page of it comes anew from the kernel. */
        (void) mallopt(M_MMAP_THRESHOLD, 32 * 1024 * 1024);
        (void) mallopt(M_TRIM_THRESHOLD, 512 * 1024 * 1024);
        (void) signal(SIGABRT, on_crash);
        (void) signal(SIGSEGV, on_crash);

        if (!(arg_jobs > 1 ? run_jobs(&sums, begin) : run_all(&sums, begin)))
                return EXIT_FAILURE;

        if (!arg_quiet)
                printf("%" PRIu64 " runs clean: %" PRIu64 " messages acknowledged, %" PRIu64
                       " read, %" PRIu64 " not synced yet and lost, %" PRIu64
                       " gone by retention\n",
                       sums.n_runs,
                       sums.n_acknowledged,
                       sums.n_read,
                       sums.n_lost,
                       sums.n_gone);
        if (arg_counts)
                print_sums(&sums);
        is_thorough = !arg_every_kind || has_every_kind(&sums);
        if (needs_every_check(&sums) && !has_every_check(&sums))
                return EXIT_FAILURE;
        return is_thorough ? EXIT_SUCCESS : EXIT_FAILURE;
}
