/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqctl/shell/shell-input.h"

#include <poll.h>
#include <unistd.h>

#include "base/alloc.h"
#include "cli/interrupt.h"

#define READ_BYTES ((size_t) 64 << 10)

int input_wait(drmq_client *c) {
        int r;

        assert(c);

        for (;;) {
                r = interrupt_wait(STDIN_FILENO, drmq_client_fd(c), drmq_client_wait_usec(c));
                if (interrupt_look() > 0) /* before what was typed behind it */
                        return -EINTR;
                if (r < 0)
                        return r;
                if (r & WAIT_INPUT)
                        return 0;
                r = drmq_client_dispatch(c);
                if (r < 0)
                        return r;
        }
}

void lines_done(struct lines *l) {
        l->data = mem_free(l->data);
        l->n = l->at = l->n_allocated = 0;
}

bool lines_are_used_up(const struct lines *l) {
        struct pollfd p = { .fd = STDIN_FILENO, .events = POLLIN };
        char c;

        return l->at == l->n && poll(&p, 1, /* timeout= */ 0) > 0 && read(STDIN_FILENO, &c, 1) == 0;
}

/* Return: 0; the same as lines_next(). */
static int read_more(struct lines *l) {
        ssize_t n;
        int r;

        if (l->at > 0)
                memmove(l->data, l->data + l->at, l->n - l->at);
        l->n -= l->at;
        l->at = 0;
        if (l->n > LINE_BYTES_MAX)
                return -EMSGSIZE;
        if (!grow(l->data, l->n_allocated, l->n + READ_BYTES + 1))
                return -ENOMEM;

        r = input_wait(l->client);
        if (r < 0)
                return r;
        n = read(STDIN_FILENO, l->data + l->n, READ_BYTES);
        if (n < 0)
                return errno == EAGAIN ? 0 : -errno;
        l->is_at_end = n == 0;
        l->n += (size_t) n;
        return 0;
}

int lines_next(struct lines *l, char **ret, size_t *ret_n) {
        size_t looked = 0;
        char *end;
        int r;

        assert(l);
        assert(ret);
        assert(ret_n);

        for (;;) {
                size_t n = l->n - l->at;

                end = n > looked ? memchr(l->data + l->at + looked, '\n', n - looked) : NULL;
                if (end)
                        break;
                if (l->is_at_end) {
                        if (n == 0)
                                return 0;
                        end = l->data + l->n++; /* there is room for it */
                        break;
                }
                looked = n;
                r = read_more(l);
                if (r < 0)
                        return r;
        }

        *end = '\0';
        *ret = l->data + l->at;
        *ret_n = (size_t) (end - *ret);
        l->at += *ret_n + 1;
        return 1;
}
