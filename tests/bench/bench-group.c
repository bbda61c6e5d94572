/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Puts consumer groups into states whose memory groups.sh measures.
 *
 *     bench-group BROKERS TOPIC GROUP MEMBERS N scattered
 *     bench-group BROKERS TOPIC GROUP 1 N groups
 *
 * scattered: each member is a process. They acknowledge every other message and keep the rest, so that N
 * acknowledgements are as many ranges. Prints a line when N are answered, and ends with stdin.
 *
 * groups: so many groups, GROUP-1 to GROUP-N, each of which acknowledges the first message it gets.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macro.h"
#include "base/parse.h"
#include "base/time.h"
#include "drmq.h"

#define N_MAX 100000000u
#define MEMBERS_MAX 64u
#define POLL_MESSAGES 4096u
#define WINDOW_MAX 65536u
#define POLL_USEC (100 * USEC_PER_MSEC)
/* The slowest that is waited for. */
#define TIMEOUT_USEC (120 * USEC_PER_SEC)

/* What all members see. */
struct tally {
        _Atomic uint64_t n_acked;
        _Atomic bool is_over;
};

struct plan {
        const char *brokers, *topic, *group, *way;
        uint64_t n_members, n;
};

static void check(drmq_client *c, int r, const char *what) {
        if (r >= 0)
                return;
        (void) fprintf(stderr, "bench-group: %s: %s (%d)\n", what, drmq_client_error(c), r);
        exit(EXIT_FAILURE);
}

/* A member of a group, that has begun. @window: 0: as it likes. */
static drmq_member *join(drmq_client *c, const char *group, const char *topic, uint32_t window) {
        drmq_member *m;

        check(c, drmq_member_new(c, group, &m), "cannot begin");
        check(c, drmq_member_set_window(m, window), "cannot take so much");
        check(c, drmq_member_subscribe(m, topic, DRMQ_FROM_BEGINNING, 0), "cannot subscribe");
        return m;
}

/* Keeps what has an even offset. Return: how many are left. */
static size_t drop_even(struct drmq_lease *leases, size_t n) {
        size_t n_odd = 0;

        for (size_t i = 0; i < n; i++)
                if (leases[i].offset % 2 == 1)
                        leases[n_odd++] = leases[i];
        return n_odd;
}

static void share(const struct plan *p, struct tally *t) {
        static struct drmq_lease leases[POLL_MESSAGES];
        const usec_t deadline = now_monotonic_usec() + TIMEOUT_USEC;
        struct drmq_member_sums sums;
        uint64_t n_told = 0;
        drmq_member *m;
        drmq_client *c;

        if (drmq_client_new(p->brokers, &c) < 0)
                exit(EXIT_FAILURE);
        m = join(c, p->group, p->topic, WINDOW_MAX);
        while (!atomic_load(&t->is_over)) {
                int n = drmq_member_poll(m, POLL_MESSAGES, POLL_USEC);

                check(c, n, "cannot receive");
                if (now_monotonic_usec() > deadline)
                        exit(EXIT_FAILURE);
                for (size_t i = 0; i < (size_t) n; i++)
                        drmq_member_lease(m, i, &leases[i]);
                n = (int) drop_even(leases, (size_t) n);
                if (n > 0)
                        check(c, drmq_member_ack(m, leases, (size_t) n), "cannot acknowledge");
                drmq_member_sums(m, &sums);
                atomic_fetch_add(&t->n_acked, sums.n_acked - n_told);
                n_told = sums.n_acked;
        }
        drmq_member_free(m);
        drmq_client_free(c);
}

static void make_groups(const struct plan *p) {
        drmq_client *c;

        if (drmq_client_new(p->brokers, &c) < 0)
                exit(EXIT_FAILURE);
        for (uint64_t i = 1; i <= p->n; i++) {
                struct drmq_lease lease;
                drmq_member *m;
                char group[64];
                int r;

                (void) snprintf(group, sizeof(group), "%s-%" PRIu64, p->group, i);
                m = join(c, group, p->topic, /* window= */ 0);
                r = drmq_member_poll(m, 1, TIMEOUT_USEC);
                check(c, r == 0 ? -ETIMEDOUT : r, "cannot receive");
                drmq_member_lease(m, 0, &lease);
                check(c, drmq_member_ack(m, &lease, 1), "cannot acknowledge");
                drmq_member_free(m);
        }
        drmq_client_free(c);
}

static bool way_is_known(const char *way) {
        static const char *const ways[] = { "scattered", "groups" };

        for (size_t i = 0; i < ELEMENTSOF(ways); i++)
                if (strcmp(way, ways[i]) == 0)
                        return true;
        return false;
}

int main(int argc, char **argv) {
        struct plan p;
        struct tally *t;

        if (argc != 7 || parse_uint64_range(argv[4], 1, MEMBERS_MAX, &p.n_members) < 0 ||
            parse_uint64_range(argv[5], 1, N_MAX, &p.n) < 0 || !way_is_known(argv[6]))
                return 2;
        p.brokers = argv[1];
        p.topic = argv[2];
        p.group = argv[3];
        p.way = argv[6];
        if (strcmp(p.way, "groups") == 0) {
                make_groups(&p);
                return EXIT_SUCCESS;
        }

        t = mmap(NULL, sizeof(*t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        if (t == MAP_FAILED)
                return EXIT_FAILURE;

        for (uint64_t i = 0; i < p.n_members; i++) {
                pid_t child = fork();

                if (child < 0)
                        return EXIT_FAILURE;
                if (child == 0) {
                        share(&p, t);
                        _exit(EXIT_SUCCESS);
                }
        }
        while (atomic_load(&t->n_acked) < p.n) {
                int status;

                if (waitpid(-1, &status, WNOHANG) > 0 && status != 0)
                        return EXIT_FAILURE;
                (void) usleep(500);
        }
        (void) puts("there");
        (void) fflush(stdout);
        while (getchar() != EOF)
                ;
        atomic_store(&t->is_over, true);
        for (uint64_t i = 0; i < p.n_members; i++)
                (void) wait(NULL);

        return EXIT_SUCCESS;
}
