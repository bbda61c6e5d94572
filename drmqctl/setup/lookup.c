/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/setup/lookup.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"

struct lookup {
        char host[NI_MAXHOST], port[NI_MAXSERV];
        int flags;
        bool is_reverse; /* the name that is found replaces the host */
        struct addrinfo *all;
        int result;
};

static void *run(void *userdata) {
        struct lookup *l = userdata;
        const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = l->flags };

        l->result = getaddrinfo(l->host, l->port[0] ? l->port : NULL, &hints, &l->all);
        if (l->result == 0 && l->is_reverse) {
                l->result = getnameinfo(l->all->ai_addr,
                                        l->all->ai_addrlen,
                                        l->host,
                                        sizeof(l->host),
                                        NULL,
                                        0,
                                        NI_NAMEREQD);
                freeaddrinfo(l->all);
        }
        return NULL;
}

/* A lookup cannot be interrupted, so a late thread keeps its copy of @l until the program exits. */
static int run_until(struct lookup *l, const char *host, usec_t deadline_usec) {
        const usec_t end_usec = MIN(deadline_usec, (usec_t) INT32_MAX * USEC_PER_SEC);
        const struct timespec end = { .tv_sec = (time_t) (end_usec / USEC_PER_SEC),
                                      .tv_nsec = (long) (end_usec % USEC_PER_SEC * 1000) };
        struct lookup *copy;
        pthread_t thread;

        if (strlen(host) >= sizeof(l->host))
                return EAI_NONAME;
        (void) snprintf(l->host, sizeof(l->host), "%s", host);
        copy = mem_dup(l, sizeof(*l));
        if (!copy || pthread_create(&thread, NULL, run, copy) != 0) {
                mem_free(copy);
                return EAI_MEMORY;
        }
        if (pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &end) != 0) {
                (void) pthread_detach(thread);
                return EAI_AGAIN;
        }
        *l = *copy;
        mem_free(copy);
        return l->result;
}

int lookup_host(const char *host,
                const char *port,
                int flags,
                usec_t deadline_usec,
                struct addrinfo **ret) {
        struct lookup l = { .flags = flags };
        int r;

        (void) snprintf(l.port, sizeof(l.port), "%s", port ?: "");
        r = run_until(&l, host, deadline_usec);
        if (r == 0)
                *ret = l.all;
        return r;
}

int lookup_name(const char *ip, usec_t deadline_usec, char ret[static NI_MAXHOST]) {
        struct lookup l = { .flags = AI_NUMERICHOST, .is_reverse = true };
        const int r = run_until(&l, ip, deadline_usec);

        if (r == 0)
                memcpy(ret, l.host, sizeof(l.host));
        return r;
}
