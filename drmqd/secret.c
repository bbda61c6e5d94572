/* SPDX-License-Identifier: Apache-2.0 */
/* Where the secret is, whether it is one, and whether one is needed. */
#include "drmqd/secret.h"

#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "auth/auth.h"
#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/optional-file.h"

#define CREDENTIAL "cluster-secret"

static const char secret_no_memory[] = "out of memory";

static int refuse(const char *path, const char *what) {
        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_FILE(path)),
                  "Cannot load the cluster secret from %s: %s",
                  path,
                  what);
        return EX_CONFIG;
}

static int no_memory(void) {
        log_event(
                LOG_ERR, DRMQ_MESSAGE_START_FAILED, FIELDS(FIELD_ERROR(-ENOMEM)), "Out of memory");
        return EX_OSERR;
}

/* Root checks the configuration on behalf of the service's user. */
static bool is_trusted_owner(uid_t uid) {
        const struct passwd *service;

        if (uid == 0 || uid == geteuid())
                return true;
        service = geteuid() == 0 ? getpwnam("drmq") : NULL;
        return service && service->pw_uid == uid;
}

/* Return: NULL; what is wrong with it. */
static const char *check_file(int fd) {
        struct stat st;

        if (fstat(fd, &st) < 0)
                return strerrordesc_np(errno);
        if (!S_ISREG(st.st_mode))
                return "it is not a file";
        if (!is_trusted_owner(st.st_uid))
                return "it must be owned by root or by the user that the node runs as";
        if ((st.st_mode & 077) != 0)
                return "it is accessible to users other than its owner (run chmod 600)";
        return NULL;
}

const char *secret_load(const char *path, bool is_checked, struct secret *ret) {
        /* one more than it may have, and its line end: so that what is longer is seen */
        uint8_t bytes[AUTH_SECRET_BYTES_MAX + 2];
        _cleanup_(fd_closep) int fd = -EBADF;
        const char *wrong;
        ssize_t n;

        fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
        if (fd < 0)
                return strerrordesc_np(errno);
        wrong = is_checked ? check_file(fd) : NULL;
        if (wrong)
                return wrong;

        n = fd_pread_full(fd, bytes, sizeof(bytes), 0);
        if (n < 0)
                return strerrordesc_np((int) -n);
        n = auth_secret_length(bytes, (size_t) n);
        if (n >= 0)
                ret->bytes = mem_dup(bytes, (size_t) n);
        auth_forget(bytes, sizeof(bytes));
        if (n < 0)
                return n == -EMSGSIZE ? "it is longer than 4096 bytes"
                                      : "it is shorter than 16 bytes";
        if (!ret->bytes)
                return secret_no_memory;
        ret->n = (size_t) n;
        return NULL;
}

static int read_from(const char *path, bool is_checked, struct secret *ret) {
        const char *wrong = secret_load(path, is_checked, ret);

        return !wrong ? EX_OK : wrong == secret_no_memory ? no_memory() : refuse(path, wrong);
}

int secret_read(const struct config *c, const char *credentials, struct secret *ret) {
        _cleanup_(mem_freep) char *path = NULL;

        assert(c);
        assert(ret);

        *ret = (struct secret){};
        if (optional_file_find(c->secret_file, credentials, CREDENTIAL, &path) < 0)
                return EX_CONFIG;
        return path ? read_from(path, /* is_checked= */ c->secret_file != NULL, ret) : EX_OK;
}

void secret_done(struct secret *s) {
        assert(s);

        if (s->bytes)
                auth_forget(s->bytes, s->n);
        s->bytes = mem_free(s->bytes);
        s->n = 0;
}

/* Whether nobody from another machine comes in there. */
static bool is_local(const char *name) {
        struct address a;
        bool is;

        if (strncmp(name, TLS_SCHEME, strlen(TLS_SCHEME)) == 0)
                name += strlen(TLS_SCHEME);
        if (parse_address(name, DEFAULT_PORT, &a) < 0)
                return false;
        is = a.path || streq(a.host, "localhost") || streq(a.host, "::1") ||
             (strncmp(a.host, "127.", 4) == 0 && strspn(a.host, "0123456789.") == strlen(a.host));
        address_done(&a);
        return is;
}

int secret_check(const struct secret *s,
                 const char *const *names,
                 size_t n,
                 bool is_member,
                 bool *ret_is_open) {
        assert(s);
        assert(names || n == 0);
        assert(ret_is_open);

        *ret_is_open = false;
        for (size_t i = 0; i < n; i++) {
                if (is_local(names[i]))
                        continue;
                *ret_is_open = true;
                if (s->bytes || !is_member)
                        continue;

                log_event(LOG_ERR,
                          DRMQ_MESSAGE_START_FAILED,
                          FIELDS(FIELD_PEER(names[i])),
                          "Address %s is reachable from other machines, so this cluster "
                          "node needs a secret: put the same secret in a file with mode "
                          "0600 on every node, and set cluster.secret_file to its path",
                          names[i]);
                return EX_CONFIG;
        }
        return EX_OK;
}

int secret_read_for_join(const struct config *c, struct join_secrets *ret) {
        const char *credentials = getenv("CREDENTIALS_DIRECTORY");
        _cleanup_(mem_freep) char *secret = NULL, *token = NULL;
        char **const texts[] = { &ret->secret, &ret->metrics_token, &ret->issuer };

        if (!c->accepts_join_tokens)
                return -EPERM;
        if (optional_file_find(c->secret_file, credentials, CREDENTIAL, &secret) < 0 ||
            optional_file_find(c->metrics_token_file, credentials, "metrics-token", &token) < 0)
                return -EIO;

        for (size_t i = 0; i < ELEMENTSOF(texts); i++) {
                const char *const paths[] = { secret, token, c->tls.issuer_file };
                const int r = paths[i] ? fs_read_file(paths[i], PEM_BYTES_MAX, texts[i], NULL) : 0;

                if (r < 0) {
                        log_event(LOG_WARNING,
                                  DRMQ_MESSAGE_CERTIFICATE_PROBLEM,
                                  FIELDS(FIELD_FILE(paths[i])),
                                  "Cannot read %s for a joining node: %s",
                                  paths[i],
                                  strerrordesc_np(-r));
                        return -EIO;
                }
        }
        return 0;
}
