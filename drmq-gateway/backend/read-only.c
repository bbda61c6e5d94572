/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/read-only.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <pthread.h>
#include <string.h>
#include <sys/random.h>

#include "base/text/hex.h"

/* A further session replaces the oldest one. */
#define SESSIONS_MAX 128u
#define PREFIX "read-only-"
#define RANDOM_BYTES ((size_t) 24)
#define TOKEN_LENGTH (sizeof(PREFIX) - 1 + 2 * RANDOM_BYTES)

static struct session {
        usec_t end_usec; /* 0: unused */
        char token[TOKEN_LENGTH];
        struct credential login;
} sessions[SESSIONS_MAX];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static bool is_session_of(const struct session *s, const struct credential *cookie) {
        return s->end_usec > 0 && strlen(cookie->secret) == TOKEN_LENGTH &&
               CRYPTO_memcmp(s->token, cookie->secret, TOKEN_LENGTH) == 0;
}

int read_only_begin(const struct credential *login, struct credential *ret_cookie) {
        struct session *oldest = sessions;
        uint8_t random[RANDOM_BYTES];

        if (getrandom(random, sizeof(random), 0) != (ssize_t) sizeof(random))
                return -EIO;
        *ret_cookie = (struct credential){ .kind = CREDENTIAL_TOKEN, .secret = PREFIX };
        hex_write(ret_cookie->secret + strlen(PREFIX), random, sizeof(random));

        pthread_mutex_lock(&lock);
        for (struct session *s = sessions; s < sessions + SESSIONS_MAX; s++)
                if (s->end_usec < oldest->end_usec)
                        oldest = s;
        oldest->end_usec = now_monotonic_usec() + READ_ONLY_USEC;
        oldest->login = *login;
        memcpy(oldest->token, ret_cookie->secret, TOKEN_LENGTH);
        pthread_mutex_unlock(&lock);
        return 0;
}

bool read_only_resolve(struct credential *credential) {
        const usec_t now = now_monotonic_usec();
        bool is_found = false;

        pthread_mutex_lock(&lock);
        for (const struct session *s = sessions; !is_found && s < sessions + SESSIONS_MAX; s++) {
                is_found = now < s->end_usec && is_session_of(s, credential);
                if (is_found)
                        *credential = s->login;
        }
        pthread_mutex_unlock(&lock);
        return is_found;
}

void read_only_end(const struct credential *cookie) {
        const usec_t now = now_monotonic_usec();

        pthread_mutex_lock(&lock);
        for (struct session *s = sessions; s < sessions + SESSIONS_MAX; s++)
                if ((s->end_usec > 0 && now >= s->end_usec) || (cookie && is_session_of(s, cookie)))
                        explicit_bzero(s, sizeof(*s));
        pthread_mutex_unlock(&lock);
}
