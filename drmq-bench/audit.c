/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-bench/audit.h"

#include "base/alloc.h"

static struct audit_word *word_of(struct audit *a, uint64_t number) {
        assert(number < AUDIT_MESSAGES_MAX);

        if (!grow(a->words, a->n_words_allocated, number / 64 + 1))
                return NULL;
        while (a->n_words <= number / 64)
                a->words[a->n_words++] = (struct audit_word){ 0 };
        return &a->words[number / 64];
}

int audit_acknowledged(struct audit *a, uint64_t number) {
        struct audit_word *w = word_of(a, number);

        if (!w)
                return -ENOMEM;
        w->acknowledged |= UINT64_C(1) << number % 64;
        a->n_lost++; /* until it is seen */
        return 0;
}

int audit_seen(struct audit *a, uint32_t partition, uint64_t number) {
        const uint64_t bit = UINT64_C(1) << number % 64;
        struct audit_word *w = word_of(a, number);

        if (!w || !grow(a->next, a->n_partitions_allocated, (size_t) partition + 1))
                return -ENOMEM;
        while (a->n_partitions <= partition)
                a->next[a->n_partitions++] = 0;

        if (w->seen & bit) {
                a->n_duplicated++;
                return 0;
        }
        w->seen |= bit;
        if (w->acknowledged & bit)
                a->n_lost--;
        if (number < a->next[partition])
                a->n_out_of_order++;
        else
                a->next[partition] = number + 1;
        return 0;
}

void audit_done(struct audit *a) {
        mem_free(a->words);
        mem_free(a->next);
        *a = (struct audit){ 0 };
}
