/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "drmqd/core/groups/vacated.h"
#include "tests/lib/test.h"

TEST(names_expire_and_the_oldest_makes_room) {
        struct vacated_groups v;
        char name[16];

        vacated_init(&v);
        for (unsigned i = 0; i < VACATED_MAX; i++) {
                (void) snprintf(name, sizeof(name), "%u", i);
                vacated_add(&v, name, 0);
        }
        vacated_add(&v, "0", 1);
        vacated_add(&v, "new", 1);
        ASSERT_FALSE(vacated_has(&v, "1", 1));
        ASSERT_TRUE(vacated_has(&v, "2", 1));
        ASSERT_FALSE(vacated_has(&v, "2", VACATED_USEC));
        ASSERT_TRUE(vacated_has(&v, "0", VACATED_USEC));
        vacated_clear(&v);
}
