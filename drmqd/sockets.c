/* SPDX-License-Identifier: Apache-2.0 */
/* Which socket serves which address, and who holds it besides us. */
#include "drmqd/sockets.h"

#include <stdio.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/messages.h"
#include "loop/notify.h"

#define SOCKET_DIR "/run/drmq"
/* What sockets are stored by: this, and their address as it is configured. */
#define STORED_PREFIX "drmqd-tcp-"
/* All Unix sockets are stored under this name. The stored copy only lets clients queue while no daemon
 * runs. The next start closes it, because the socket unit or the daemon binds the path again. */
#define STORED_UNIX "drmqd-unix"
/* How long one start waits for an address. With more than 6 s, the restarts that follow never reach the
 * unit's limit of ten starts a minute. */
#define ADDRESS_WAIT_USEC (10 * USEC_PER_SEC)
#define ADDRESS_RETRY_NSEC (200L * 1000 * 1000)
/* How long the manager may take to let go of sockets. */
#define MANAGER_USEC (5 * USEC_PER_SEC)

/* What was passed, until its place is known. */
struct passed {
        struct listener *listeners[PASSED_MAX];
        char *names[PASSED_MAX];
        size_t n;
};

struct opening {
        struct io_loop *loop;
        struct config *config;
        listener_accept_t on_accept;
        void *userdata;
        struct sockets *out;
        struct listener *configured[LISTEN_MAX]; /* NULL: to be made */
        bool is_ours[LISTEN_MAX];                /* not a socket unit's */
        struct passed passed;
};

static bool name_is_stored(const char *name) {
        return strncmp(name, STORED_PREFIX, strlen(STORED_PREFIX)) == 0 || streq(name, STORED_UNIX);
}

/* By what a socket at that address is stored, new string; NULL: no memory. */
static char *stored_name(const struct address *a) {
        char *name = mem_asprintf(STORED_PREFIX "%s-%u", a->host, a->port);

        for (char *p = name; p && *p; p++)
                if (*p == ':')
                        *p = '_';
        return name;
}

static void add(struct sockets *s, struct listener *l, bool is_tls, const char *how) {
        assert(s->n < SOCKETS_MAX);

        log_info("Listening on %s%s%s", is_tls ? TLS_SCHEME : "", listener_name(l), how);
        s->is_tls[s->n] = is_tls;
        s->listeners[s->n++] = l;
        if (listener_port(l) == 0)
                notify_store(listener_fd(l), STORED_UNIX);
}

static void passed_done(struct passed *p) {
        for (size_t i = 0; i < p->n; i++) {
                listener_free(p->listeners[i]);
                mem_free(p->names[i]);
        }
        p->n = 0;
}

/* Passed sockets */

static void refuse_passed(const struct passed_fd *fd, int error) {
        log_event(LOG_WARNING,
                  DRMQ_MESSAGE_SOCKET_REFUSED,
                  FIELDS(FIELD_ERROR(error)),
                  "Closing passed file descriptor %d (%s): %s",
                  fd->fd,
                  fd->name,
                  error == -ENOTSOCK       ? "it is not a socket"
                  : error == -EPROTOTYPE   ? "it is not a listening stream socket"
                  : error == -EAFNOSUPPORT ? "it is neither TCP nor a Unix socket"
                  : error == -E2BIG        ? "too many descriptors were passed"
                                           : strerrordesc_np(-error));
        if (name_is_stored(fd->name))
                notify_unstore(fd->name);
}

static void take_passed(struct opening *o, struct passed_fd *fds, size_t n) {
        struct passed *p = &o->passed;

        for (size_t i = 0; i < n; i++) {
                int r = p->n >= PASSED_MAX ? -E2BIG
                                           : listener_adopt(o->loop,
                                                            fds[i].fd,
                                                            o->on_accept,
                                                            o->userdata,
                                                            p->listeners + p->n);
                if (r < 0) {
                        refuse_passed(fds + i, r);
                        continue;
                }
                fds[i].fd = -EBADF;
                p->names[p->n++] = TAKE_PTR(fds[i].name);
        }
}

static struct listener *passed_remove(struct passed *p, size_t i) {
        struct listener *l = p->listeners[i];

        mem_free(p->names[i]);
        p->n--;
        memmove(p->listeners + i, p->listeners + i + 1, (p->n - i) * sizeof(p->listeners[0]));
        memmove(p->names + i, p->names + i + 1, (p->n - i) * sizeof(p->names[0]));
        return l;
}

/* One that was stored is for the address that it was stored by. */
static int match_one(struct opening *o, size_t k) {
        const struct address *a = o->config->listen + k;
        _cleanup_(mem_freep) char *name = NULL;
        struct passed *p = &o->passed;
        int r;

        if (!a->path) {
                name = stored_name(a);
                if (!name)
                        return -ENOMEM;
        }

        for (size_t i = 0; i < p->n; i++) {
                const bool is_stored = name_is_stored(p->names[i]);

                if (is_stored ? !name || !streq(p->names[i], name) : !a->path && a->port == 0)
                        continue;
                r = listener_is_at(p->listeners[i], a);
                if (r < 0)
                        return r;
                if (r > 0) {
                        o->is_ours[k] = is_stored;
                        o->configured[k] = passed_remove(p, i);
                        return 1;
                }
        }

        return 0;
}

/* What was stored and is configured no longer. The manager has to let go before another address of
 * the same port can be listened on. */
static void drop_stale(struct opening *o) {
        struct passed *p = &o->passed;
        bool is_any = false;
        size_t i = 0;

        while (i < p->n) {
                if (!name_is_stored(p->names[i])) {
                        i++;
                        continue;
                }
                notify_unstore(p->names[i]);
                listener_free(passed_remove(p, i));
                is_any = true;
        }
        if (is_any)
                (void) notify_wait(MANAGER_USEC); /* if it does not: the address is in use */
}

/* Sockets of our own */

/* Returns true if a service manager runs the daemon and the error may end when the network is up. */
static bool is_temporary(int error) {
        return notify_is_on() && (error == -EADDRNOTAVAIL || error == -ENXIO);
}

static const char *listen_error(int error) {
        return error == -ENXIO           ? "unknown host name"
               : error == -EADDRNOTAVAIL ? "no network interface has this address"
                                         : strerrordesc_np(-error);
}

static const char *listen_hint(int error) {
        if (error == -EADDRINUSE)
                return "; another process is listening there (choose another port with --port or "
                       "node.listen)";
        if (error == -EROFS && notify_is_on())
                return "; if the unit's sandbox is the cause, add the directory to ReadWritePaths=";
        return "";
}

static int listen_failed(const struct address *a, int error) {
        _cleanup_(mem_freep) char *name = format_address(a);

        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_PEER(name), FIELD_ERROR(error)),
                  "Cannot listen on %s: %s%s",
                  name ? name : "an address",
                  listen_error(error),
                  listen_hint(error));
        if (is_temporary(error))
                return EX_TEMPFAIL;
        return error == -EACCES || error == -EPERM ? EX_NOPERM
               : error == -ENOMEM                  ? EX_OSERR
                                                   : EX_UNAVAILABLE;
}

/* Calls listener_new(), and retries temporary errors for ADDRESS_WAIT_USEC. Returns -ECANCELED if SIGTERM
 * or SIGINT arrives meanwhile; the caller has blocked both. */
static int listen_or_wait(struct opening *o, const struct address *a, struct listener **ret) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), ADDRESS_WAIT_USEC);
        const struct timespec pause = { .tv_nsec = ADDRESS_RETRY_NSEC };
        _cleanup_(mem_freep) char *name = NULL;
        sigset_t stop;
        int r;

        r = listener_new(o->loop, a, o->on_accept, o->userdata, ret);
        if (!is_temporary(r))
                return r;

        name = format_address(a);
        if (!name)
                return -ENOMEM;
        log_info("Waiting for address %s: %s", name, listen_error(r));
        notify_progress(2 * ADDRESS_WAIT_USEC, "Waiting for address %s: %s", name, listen_error(r));

        sigemptyset(&stop);
        sigaddset(&stop, SIGTERM);
        sigaddset(&stop, SIGINT);
        while (is_temporary(r) && now_monotonic_usec() < deadline_usec) {
                if (sigtimedwait(&stop, NULL, &pause) > 0)
                        return -ECANCELED;
                r = listener_new(o->loop, a, o->on_accept, o->userdata, ret);
        }
        return r;
}

/* Keeps it with the manager, if there is one and the address can be a name. */
static void store(const struct listener *l, const struct address *a) {
        _cleanup_(mem_freep) char *name = stored_name(a);

        if (name && notify_is_on() && notify_name_is_valid(name))
                notify_store(listener_fd(l), name);
}

static int open_configured(struct opening *o) {
        const struct config *c = o->config;
        int r;

        for (size_t k = 0; k < c->n_listen; k++) {
                const struct address *a = c->listen + k;
                const char *how = o->is_ours[k] ? " (kept from the previous run)"
                                                : " (passed by the service manager)";

                if (!o->configured[k]) {
                        r = listen_or_wait(o, a, &o->configured[k]);
                        if (r == -ECANCELED)
                                return r;
                        if (r < 0)
                                return listen_failed(a, r);
                        o->is_ours[k] = true;
                        how = "";
                }
                if (o->is_ours[k] && !a->path)
                        store(o->configured[k], a);
                add(o->out, TAKE_PTR(o->configured[k]), a->is_tls, how);
        }

        return EX_OK;
}

/* The folder where a socket of ours may be made; new string, NULL: there is none. */
static char *socket_dir(void) {
        const char *runtime = getenv("XDG_RUNTIME_DIR");
        char *dir;

        if ((mkdir(SOCKET_DIR, 0755) >= 0 || errno == EEXIST) && access(SOCKET_DIR, W_OK) >= 0)
                return mem_strdup(SOCKET_DIR);
        if (!runtime || runtime[0] != '/')
                return NULL;

        dir = mem_asprintf("%s/drmq", runtime);
        if (dir && mkdir(dir, 0700) < 0 && errno != EEXIST)
                dir = mem_free(dir);
        return dir;
}

/* The socket named after the node, unless there is a Unix socket already. Nobody asked for it, so
 * doing without is no failure. */
static void open_by_name(struct opening *o) {
        _cleanup_(mem_freep) char *dir = NULL;
        struct address a = {};
        struct listener *l;
        int r;

        if (sockets_has_unix(o->out))
                return;

        dir = socket_dir();
        if (!dir) {
                log_event(
                        LOG_WARNING,
                        DRMQ_MESSAGE_LISTEN_SKIPPED,
                        FIELDS(FIELD_PEER(SOCKET_DIR)),
                        "This node has no Unix socket, because user %u can write neither to " SOCKET_DIR
                        " nor to $XDG_RUNTIME_DIR. Make one of them writable, or add unix:PATH to node.listen",
                        (unsigned) geteuid());
                return;
        }

        a.path = mem_asprintf("%s/%s.sock", dir, o->config->node_name);
        if (!a.path)
                return;
        r = listener_new(o->loop, &a, o->on_accept, o->userdata, &l);
        if (r >= 0)
                add(o->out, l, /* is_tls= */ false, "");
        else if (r == -EADDRINUSE)
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_LISTEN_SKIPPED,
                          FIELDS(FIELD_PEER(a.path), FIELD_ERROR(r)),
                          "Another daemon is listening on %s, so this node has no Unix "
                          "socket (use --node to give it a different name)",
                          a.path);
        else
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_LISTEN_SKIPPED,
                          FIELDS(FIELD_PEER(a.path), FIELD_ERROR(r)),
                          "Cannot listen on %s, continuing without this socket: %s",
                          a.path,
                          strerrordesc_np(-r));
        address_done(&a);
}

/* All */

static int out_of_memory(void) {
        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_ERROR(ENOMEM)),
                  "Out of memory while opening sockets");
        return EX_OSERR;
}

/* TCP by default, unless the manager passed some. */
static int default_address(struct opening *o) {
        struct config *c = o->config;

        if (c->n_listen > 0)
                return 0;
        for (size_t i = 0; i < o->passed.n; i++)
                if (!name_is_stored(o->passed.names[i]) &&
                    listener_port(o->passed.listeners[i]) != 0)
                        return 0;

        c->listen[0] = (struct address){ .host = mem_strdup("127.0.0.1"), .port = DEFAULT_PORT };
        if (!c->listen[0].host)
                return -ENOMEM;
        c->n_listen = 1;
        return 0;
}

/* The first plain TCP address, else the last there is. */
static int set_advertise(struct config *c, const struct sockets *s) {
        for (size_t i = 0; !c->advertise && i < s->n; i++)
                if ((listener_port(s->listeners[i]) != 0 && !s->is_tls[i]) || i + 1 == s->n) {
                        c->advertise = mem_strdup(listener_name(s->listeners[i]));
                        if (!c->advertise)
                                return -ENOMEM;
                }

        return 0;
}

const char *sockets_listen_ip(const struct sockets *s,
                              const struct config *c,
                              char dest[static IO_REMOTE_MAX]) {
        _cleanup_(address_done) struct address advertised = {};

        dest[0] = '\0';
        if (parse_address(c->advertise, DEFAULT_PORT, &advertised) < 0)
                return NULL;
        for (size_t i = 0; i < s->n; i++) {
                _cleanup_(address_done) struct address a = {};

                if (parse_address(listener_name(s->listeners[i]), 0, &a) < 0 || !a.host ||
                    a.port != advertised.port)
                        continue;
                if (address_is_any(&a))
                        return NULL;
                /* A loopback address is the last choice. */
                if (!dest[0] || strncmp(dest, "127.", 4) == 0 || streq(dest, "::1"))
                        (void) snprintf(dest, IO_REMOTE_MAX, "%s", a.host);
        }
        return dest[0] ? dest : NULL;
}

static int open_all(struct opening *o) {
        int r;

        r = default_address(o);
        for (size_t k = 0; r >= 0 && k < o->config->n_listen; k++)
                r = match_one(o, k);
        if (r < 0)
                return out_of_memory();
        drop_stale(o);

        r = open_configured(o);
        if (r != EX_OK)
                return r;
        while (o->passed.n > 0)
                add(o->out,
                    passed_remove(&o->passed, 0),
                    /* is_tls= */ false,
                    " (passed by the service manager)");
        open_by_name(o);

        if (set_advertise(o->config, o->out) < 0)
                return out_of_memory();
        return EX_OK;
}

int sockets_open(struct io_loop *loop,
                 struct config *c,
                 struct passed_fd *passed,
                 size_t n_passed,
                 listener_accept_t on_accept,
                 void *userdata,
                 struct sockets *ret) {
        struct opening o = {
                .loop = loop,
                .config = c,
                .on_accept = on_accept,
                .userdata = userdata,
                .out = ret,
        };
        int r;

        assert(loop);
        assert(c);
        assert(passed || n_passed == 0);
        assert(ret);

        take_passed(&o, passed, n_passed);
        r = open_all(&o);
        for (size_t i = 0; i < LISTEN_MAX; i++)
                listener_free(o.configured[i]);
        passed_done(&o.passed);
        return r;
}

/* As set_advertise() takes it. */
static const struct address *first_tcp(const struct config *c) {
        for (size_t i = 0; i < c->n_listen; i++)
                if (!c->listen[i].path && !c->listen[i].is_tls)
                        return c->listen + i;
        return NULL;
}

static bool has_only_tls(const struct config *c) {
        for (size_t i = 0; i < c->n_listen; i++)
                if (c->listen[i].is_tls)
                        return !first_tcp(c);
        return false;
}

int sockets_check_advertised(const struct config *c) {
        const struct address *first = first_tcp(c);
        _cleanup_(mem_freep) char *name = NULL;
        _cleanup_(address_done) struct address a = {};

        assert(c);

        if (has_only_tls(c)) {
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_START_FAILED,
                          NULL,
                          "A cluster node needs an address without tls:// in node.listen: other "
                          "nodes connect to it, and encrypt their links with the cluster secret");
                return EX_CONFIG;
        }
        if (!c->advertise && !first)
                return EX_OK;
        name = c->advertise ? mem_strdup(c->advertise) : format_address(first);
        if (!name || parse_address(name, DEFAULT_PORT, &a) < 0)
                return out_of_memory();
        if (!address_is_any(&a))
                return EX_OK;

        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_PEER(name)),
                  "Cannot advertise the wildcard address %s to the cluster: set "
                  "node.advertise to an address that other nodes can connect to",
                  name);
        return EX_CONFIG;
}

bool sockets_has_unix(const struct sockets *s) {
        for (size_t i = 0; i < s->n; i++)
                if (listener_port(s->listeners[i]) == 0)
                        return true;
        return false;
}

bool sockets_is_tls(const struct sockets *s, const struct listener *l) {
        for (size_t i = 0; i < s->n; i++)
                if (s->listeners[i] == l)
                        return s->is_tls[i];
        return false;
}

void sockets_close(struct sockets *s) {
        assert(s);

        for (size_t i = 0; i < s->n; i++)
                listener_free(s->listeners[i]);
        s->n = 0;
}
