/* SPDX-License-Identifier: Apache-2.0 */

/* How the gateway's thread pool is shared between users. */

#include <semaphore.h>

#include "drmq-gateway/server/pool.h"
#include "tests/lib/test.h"

static sem_t released, served;

static void block(_unused_ struct job *j, _unused_ drmq_client *c) {
        (void) sem_wait(&released);
        (void) sem_post(&released);
}

static void serve(_unused_ struct job *j, _unused_ drmq_client *c) {
        (void) sem_post(&served);
}

static void on_done(struct job *j, _unused_ bool has_run) {
        j->user = NULL;
}

TEST(a_user_leaves_a_thread_and_room_in_the_queue, .timeout_sec = 60) {
        static struct job greedy[1024];
        struct job modest = { .run = serve, .done = on_done, .user = "modest" };
        _cleanup_(sd_event_unrefp) sd_event *event = NULL;
        unsigned n_accepted = 0;
        struct pool *p;

        ASSERT_OK(sem_init(&released, 0, 0) ?: sem_init(&served, 0, 0));
        ASSERT_OK(sd_event_new(&event));
        ASSERT_OK(pool_new(event, "unix:/nonexistent", 8, &p));
        for (size_t i = 0; i < ELEMENTSOF(greedy); i++) {
                greedy[i] = (struct job){ .run = block, .done = on_done, .user = "greedy" };
                n_accepted += pool_submit(p, greedy + i, USEC_PER_HOUR) == 0;
        }
        ASSERT_EQ(n_accepted, 896);
        ASSERT_OK(pool_submit(p, &modest, USEC_PER_HOUR));
        ASSERT_OK(sem_wait(&served));
        ASSERT_OK(sem_post(&released));
        pool_free(p);
        ASSERT_TRUE(!modest.user);
}
