/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Clients: where the brokers are, the loop behind blocking calls, interruption.
 *
 * I1: drmq_client_interrupt() touches is_interrupted and wake_fd and nothing else, so a signal
 * handler may call it.
 */

#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "api/api.h"
#include "api/changes.h"
#include "api/jobs/working.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/text/parse.h"
#include "client/topic-cache.h"
#include "loop/tls.h"

#define DEFAULT_PORT 9092u
#define SYSTEM_SOCKETS "/run/drmq"
/* What one dispatch handles at most. */
#define DISPATCH_STEPS_MAX 32u
#define DISPATCH_CALLS_MAX 32u
/* How often the connections of the other clients on a loop are checked while it runs. */
#define CHECK_UP_USEC (10 * USEC_PER_MSEC)

_public_ const char *drmq_version(void) {
        return DRMQ_VERSION;
}

/* ---- Where ---- */

/* Whether somebody may answer there: a daemon that was killed leaves its socket behind. */
static bool socket_is_live(const char *path) {
        struct sockaddr_un a = { .sun_family = AF_UNIX };
        bool is_live;
        int fd;

        if (strlen(path) >= sizeof(a.sun_path))
                return false;

        fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (fd < 0)
                return true;

        memcpy(a.sun_path, path, strlen(path));
        is_live = connect(fd, (struct sockaddr *) &a, sizeof(a)) >= 0 || errno != ECONNREFUSED;
        fd_close(fd);
        return is_live;
}

/* Appends "unix:<dir>/<name>" for each live socket in @dir. Return: how many; -ENOMEM.
 * @mode: the access that this process must have to a socket, as for access(2). */
static int add_sockets(const char *dir, int mode, char **list) {
        struct dirent **entries;
        int n_entries, n = 0, r = 0;

        n_entries = scandir(dir, &entries, NULL, alphasort);
        if (n_entries < 0)
                return errno == ENOMEM ? -ENOMEM : n; /* not there, or not for us */

        for (int i = 0; i < n_entries; i++) {
                char *path = mem_asprintf("%s/%s", dir, entries[i]->d_name), *longer;
                struct stat st;

                if (!path)
                        r = -ENOMEM;
                if (r >= 0 && stat(path, &st) >= 0 && S_ISSOCK(st.st_mode) &&
                    faccessat(AT_FDCWD, path, mode, AT_EACCESS) >= 0 && socket_is_live(path)) {
                        longer = mem_asprintf("%s%sunix:%s", *list ?: "", *list ? "," : "", path);
                        if (longer) {
                                mem_free(*list);
                                *list = longer;
                                n++;
                        } else
                                r = -ENOMEM;
                }
                mem_free(path);
                free(entries[i]);
        }
        free(entries);
        return r < 0 ? r : n;
}

_public_ int drmq_default_brokers(char **ret) {
        _cleanup_(mem_freep) char *list = NULL, *usable = NULL, *dir = NULL;
        const char *given = getenv("DRMQ_BROKERS"), *runtime = getenv("XDG_RUNTIME_DIR");
        char *copy;
        int n = 0;

        assert_return(ret, -EINVAL);

        if (!given || !*given) {
                /* The user's own nodes come first only if no socket of the system can be opened. */
                n = MIN(add_sockets(SYSTEM_SOCKETS, W_OK, &usable), 0);
                if (n == 0 && !usable && runtime && *runtime) {
                        dir = mem_asprintf("%s/drmq", runtime);
                        n = dir ? add_sockets(dir, F_OK, &list) : -ENOMEM;
                }
                if (n == 0)
                        n = add_sockets(SYSTEM_SOCKETS, F_OK, &list);
                if (n < 0)
                        return n;
        }

        /* The caller frees it with free(). */
        copy = strdup(given && *given ? given : list ?: "127.0.0.1:9092");
        if (!copy)
                return -ENOMEM;

        *ret = copy;
        return n > 1 ? -ENOTUNIQ : 0;
}

/* ---- Words ---- */

void client_say(drmq_client *c, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(c->text, sizeof(c->text), format, ap);
        va_end(ap);
        c->error_code = DRMQ_ERROR_NONE;
        c->leaders = DRMQ__PROTO__LEADERS__LEADERS_UNSTATED;
}

void client_say_of_call(drmq_client *c, const struct call *call, const char *text) {
        client_say(c, "%s", text);
        c->error_code = call->code;
        c->leaders = call->leaders;
}

int client_no_memory(drmq_client *c) {
        client_say(c, "out of memory");
        return -ENOMEM;
}

int client_no_sense(drmq_client *c) {
        client_say(c, "invalid response from the node");
        return -EPROTO;
}

_public_ const char *drmq_client_error(const drmq_client *c) {
        return c ? c->text : "";
}

void *client_keep(drmq_client *c, size_t n_bytes) {
        struct kept *k;
        size_t n;

        if (__builtin_add_overflow(n_bytes, sizeof(struct kept), &n))
                return NULL;
        k = mem_alloc0(n);
        if (!k)
                return NULL;

        list_append(&c->kept, &k->link);
        return k->data;
}

char *client_keep_string(drmq_client *c, const char *s) {
        size_t n = strlen(s) + 1;
        char *p = client_keep(c, n);

        if (p)
                memcpy(p, s, n);
        return p;
}

void client_forget(drmq_client *c) {
        for (struct kept *k; (k = list_pop(&c->kept, struct kept, link));)
                mem_free(k);
}

/* ---- Life ---- */

static void on_wake(struct loop_source *source, _unused_ uint32_t events) {
        const struct client_shared *s = CONTAINER_OF(source, struct client_shared, wake);
        uint64_t n;

        (void) !read(s->wake_fd, &n, sizeof(n)); /* is_interrupted says the rest */
}

/* Frees @s unless it has a client. */
static struct client_shared *shared_release(struct client_shared *s) {
        if (!s || !list_is_empty(&s->clients) || !list_is_empty(&s->parked))
                return NULL;

        io_loop_free(s->loop);
        tls_context_free(s->tls);
        fd_close(s->wake_fd);
        address_array_free(s->addresses, s->n_addresses);
        return mem_free(s);
}
DEFINE_CLEANUP(struct client_shared *, shared_release)

static int shared_new(const char *brokers, struct client_shared **ret) {
        _cleanup_(shared_releasep) struct client_shared *s = new0(struct client_shared, 1);
        int r;

        if (!s)
                return -ENOMEM;
        list_init(&s->clients);
        list_init(&s->parked);
        s->wake_fd = -EBADF;
        s->wake.on_ready = on_wake;

        r = parse_address_list(brokers, DEFAULT_PORT, &s->addresses, &s->n_addresses);
        if (r < 0)
                return r == -ENOMEM ? r : -EINVAL;

        s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        r = s->wake_fd < 0 ? -errno : io_loop_new(/* config= */ NULL, &s->loop);
        if (r >= 0)
                r = io_loop_watch(s->loop, &s->wake, s->wake_fd, EPOLLIN);
        if (r >= 0)
                r = client_init_tls(s);
        if (r >= 0)
                *ret = TAKE_PTR(s);
        return r;
}

/* @from: the client whose login and timeout are copied, or NULL. On failure, @s is released. */
static int client_new(struct client_shared *s, const drmq_client *from, drmq_client **ret) {
        drmq_client *c = new0(drmq_client, 1);
        int r;

        if (!c) {
                shared_release(s);
                return -ENOMEM;
        }
        c->shared = s;
        list_append(&s->clients, &c->link);
        c->io = io_loop_io(s->loop);
        c->n_refs = 1;
        list_init(&c->kept);
        list_init(&c->producers);
        list_init(&c->consumers);
        list_init(&c->members);
        list_init(&c->operations);
        id_batcher_init(&c->id_batcher);
        topic_cache_init(&c->topics);
        c->timeout_usec = from ? from->timeout_usec : CLIENT_TIMEOUT_USEC;
        r = roster_new(c->io, s->addresses, s->n_addresses, &c->roster);
        if (r >= 0) {
                roster_set_trust(c->roster, client_trust, c);
                roster_credentials(c->roster)->client_name = program_invocation_short_name;
                r = from ? client_copy_credentials(c, from) : client_init_login(c);
        }
        if (r < 0) {
                drmq_client_free(c);
                return r;
        }

        *ret = c;
        return 0;
}

_public_ int drmq_client_new(const char *brokers, drmq_client **ret) {
        struct client_shared *s = NULL;
        char *standard = NULL;
        int r;

        assert_return(ret, -EINVAL);

        r = brokers ? 0 : drmq_default_brokers(&standard);
        if (r >= 0)
                r = shared_new(brokers ?: standard, &s);
        free(standard);
        return r < 0 ? r : client_new(s, /* from= */ NULL, ret);
}

_public_ int drmq_client_new_shared(drmq_client *other, drmq_client **ret) {
        assert_return(other, -EINVAL);
        assert_return(ret, -EINVAL);

        return client_check_idle(other) ?: client_new(other->shared, other, ret);
}

drmq_client *client_ref(drmq_client *c) {
        c->n_refs++;
        return c;
}

void client_unref(drmq_client *c) {
        if (--c->n_refs > 0)
                return;

        drmq_client_detach_event(c);
        client_forget(c);
        operations_free_orphans(c);
        roster_free(c->roster);
        list_remove(&c->link);
        shared_release(c->shared);
        mem_free(c);
}

_public_ drmq_client *drmq_client_free(drmq_client *c) {
        if (c)
                client_unref(c);
        return NULL;
}

_public_ const char *drmq_client_cluster_id(const drmq_client *c) {
        return c ? roster_cluster_id(c->roster) : NULL;
}

_public_ int drmq_client_set_timeout(drmq_client *c, uint64_t timeout_usec) {
        assert_return(c, -EINVAL);
        assert_return(timeout_usec > 0, -EINVAL);

        c->timeout_usec = timeout_usec;
        return 0;
}

_public_ void drmq_client_interrupt(drmq_client *c) {
        uint64_t one = 1;
        int saved = errno;

        if (!c)
                return;

        atomic_store(&c->is_interrupted, true);
        (void) !write(c->shared->wake_fd, &one, sizeof(one)); /* full: it is awake already (I1) */
        errno = saved;
}

_public_ void drmq_client_resume(drmq_client *c) {
        if (c)
                atomic_store(&c->is_interrupted, false);
}

/* ---- Running ---- */

usec_t client_deadline(const drmq_client *c) {
        return usec_add(now_monotonic_usec(), c->timeout_usec);
}

int client_check_idle(drmq_client *c) {
        if (!c->shared->is_running)
                return 0;

        client_say(c, "a delivery or partition callback must not call functions on its client");
        return -EDEADLK;
}

/* An outage does not begin before the loop could have noticed it. Any client may run the loop. */
static void client_note_up(drmq_client *c) {
        struct client_shared *s = c->shared;

        if (roster_is_up(c->roster))
                c->up_usec = s->polled_usec;
        if (s->polled_usec < s->checked_usec + CHECK_UP_USEC)
                return;

        s->checked_usec = s->polled_usec;
        LIST_FOREACH(&s->clients, other, drmq_client, link)
                if (roster_is_up(other->roster))
                        other->up_usec = s->polled_usec;
}

void client_set_pulse(drmq_client *c, usec_t (*pulse)(bool is_connected)) {
        c->pulse = pulse;
}

/* Return: 1 something was handled; 0 nothing was there; negative errno, said. */
static int client_step(drmq_client *c, usec_t wait_usec) {
        int r;

        r = client_check_idle(c);
        if (r < 0)
                return r;

        c->shared->polled_usec = now_monotonic_usec();
        client_note_up(c);
        if (c->pulse) {
                const usec_t pulse_usec = c->pulse(roster_is_up(c->roster));

                wait_usec = MIN(wait_usec, pulse_usec);
        }
        c->shared->is_running = true;
        r = io_loop_run(c->shared->loop, wait_usec);
        c->shared->is_running = false;
        if (r == -ECHILD)
                client_say(
                        c,
                        "the client was created before fork(2); only the parent process can use it");
        else if (r < 0)
                client_say(c, "the event loop failed: %s", strerrordesc_np(-r) ?: "unknown error");
        return r;
}

static int client_run_once(drmq_client *c, usec_t wait_usec) {
        if (atomic_load(&c->is_interrupted)) {
                client_say(c, "interrupted");
                return -ECANCELED;
        }
        return client_step(c, wait_usec);
}

int client_run(drmq_client *c, usec_t deadline_usec) {
        usec_t now = 0;
        int r;

        if (deadline_usec != USEC_INFINITY) {
                now = now_monotonic_usec();
                if (now >= deadline_usec)
                        return -ETIMEDOUT;
        }
        r = client_run_once(c,
                            deadline_usec == USEC_INFINITY ? USEC_INFINITY : deadline_usec - now);
        return r < 0 ? r : 0;
}

int client_poll(drmq_client *c) {
        int r;

        do
                r = client_run_once(c, 0);
        while (r > 0);
        return r;
}

int client_timed_out(drmq_client *c, const char *what) {
        int r;

        r = roster_describe(c->roster, ROSTER_ANY, c->text, sizeof(c->text));
        if (r != -ETIMEDOUT)
                return r;

        client_say(c, "%s", what);
        return -ETIMEDOUT;
}

/* ---- On the caller's loop ---- */

bool client_is_unreachable(const drmq_client *c) {
        if (roster_is_denied(c->roster))
                return true;
        return !roster_is_up(c->roster) && c->up_usec > 0 &&
               now_monotonic_usec() >= usec_add(c->up_usec, c->timeout_usec);
}

int client_check_up(drmq_client *c) {
        usec_t now = now_monotonic_usec();

        if (roster_is_up(c->roster) || c->up_usec == 0) {
                c->up_usec = now;
                return 0;
        }
        if (!client_is_unreachable(c))
                return 0;

        c->up_usec = now;
        return roster_describe(c->roster, ROSTER_ANY, c->text, sizeof(c->text));
}

int client_wait(drmq_client *c, usec_t deadline_usec) {
        usec_t limit = deadline_usec;
        int r;

        r = client_check_up(c);
        if (r < 0)
                return r;
        if (!roster_is_up(c->roster))
                limit = MIN(limit, usec_add(c->up_usec, c->timeout_usec));
        r = client_run(c, limit);
        return r == -ETIMEDOUT && limit < deadline_usec ? 0 : r;
}

_public_ int drmq_client_set_nonblocking(drmq_client *c, bool on) {
        assert_return(c, -EINVAL);

        c->is_nonblocking = on;
        return 0;
}

_public_ int drmq_client_fd(drmq_client *c) {
        assert_return(c, -EINVAL);

        return io_loop_fd(c->shared->loop);
}

static drmq_client *client_to_call(const struct client_shared *s) {
        LIST_FOREACH(&s->clients, c, drmq_client, link)
                if ((!list_is_empty(&c->producers) && producers_have_call(c)) ||
                    (!list_is_empty(&c->consumers) && consumers_have_call(c)) ||
                    (!list_is_empty(&c->members) && members_have_call(c)) ||
                    (!list_is_empty(&c->operations) && operations_have_call(c)))
                        return c;
        return NULL;
}

/* Runs one ready callback. The clients of a loop take turns. Return: whether there was one. */
static bool shared_call(struct client_shared *s) {
        drmq_client *c = client_to_call(s);

        if (!c)
                return false;

        list_remove(&c->link);
        list_append(&s->clients, &c->link);
        client_ref(c); /* the callback may free it */
        (void) (producers_call(c) || consumers_call(c) || members_call(c) || operations_call(c));
        client_unref(c);
        return true;
}

/* Sockets and completions show in the descriptor; the rest is here. */
static usec_t next_deadline(const struct client_shared *s) {
        return client_to_call(s) ? 0 : io_loop_deadline(s->loop);
}

_public_ uint64_t drmq_client_wait_usec(drmq_client *c) {
        usec_t deadline;

        assert_return(c, UINT64_MAX);

        deadline = next_deadline(c->shared);
        return deadline == USEC_INFINITY ? UINT64_MAX : usec_sub(deadline, now_monotonic_usec());
}

_public_ int drmq_client_dispatch(drmq_client *c) {
        int r = 0, did = 0;

        assert_return(c, -EINVAL);

        client_ref(c); /* a callback may free it */
        /* Others have their turn too: what is left shows in the descriptor, or as a deadline. */
        for (unsigned i = 0; i < DISPATCH_STEPS_MAX; i++) {
                r = client_step(c, 0);
                did = did || r > 0;
                if (r <= 0 || !io_loop_has_more(c->shared->loop))
                        break;
        }
        for (unsigned i = 0; i < DISPATCH_CALLS_MAX && r >= 0 && shared_call(c->shared); i++)
                did = 1;
        client_unref(c);
        return r < 0 ? r : did;
}

static int on_outer_io(sd_event_source *source, int fd, uint32_t revents, void *userdata) {
        (void) source;
        (void) fd;
        (void) revents;
        return drmq_client_dispatch(userdata);
}

static int on_outer_time(sd_event_source *source, uint64_t usec, void *userdata) {
        (void) source;
        (void) usec;
        return drmq_client_dispatch(userdata);
}

/* Sets the timer before the caller's loop waits. */
static int on_outer_prepare(sd_event_source *, void *userdata) {
        const drmq_client *c = userdata;
        const usec_t deadline_usec = next_deadline(c->shared);
        int r;

        if (deadline_usec == USEC_INFINITY)
                return sd_event_source_set_enabled(c->outer_time, SD_EVENT_OFF);
        r = sd_event_source_set_time(c->outer_time, deadline_usec);
        return r < 0 ? r : sd_event_source_set_enabled(c->outer_time, SD_EVENT_ONESHOT);
}

_public_ int drmq_client_attach_event(drmq_client *c, struct sd_event *event, int64_t priority) {
        int r;

        assert_return(c, -EINVAL);
        assert_return(event, -EINVAL);

        LIST_FOREACH(&c->shared->clients, other, drmq_client, link)
                if (other->outer) {
                        client_say(c,
                                   "%s is already attached to an event loop",
                                   other == c ? "the client" : "a client that shares its loop");
                        return -EBUSY;
                }

        c->outer = sd_event_ref(event);
        r = sd_event_add_io(
                event, &c->outer_io, io_loop_fd(c->shared->loop), EPOLLIN, on_outer_io, c);
        if (r >= 0)
                r = sd_event_add_time(event,
                                      &c->outer_time,
                                      CLOCK_MONOTONIC,
                                      0,
                                      /* accuracy= */ 1,
                                      on_outer_time,
                                      c);
        if (r >= 0)
                r = sd_event_source_set_prepare(c->outer_io, on_outer_prepare);
        if (r >= 0)
                r = sd_event_source_set_priority(c->outer_io, priority);
        if (r >= 0)
                r = sd_event_source_set_priority(c->outer_time, priority);
        if (r < 0) {
                client_say(c, "cannot attach to the loop: %s", strerrordesc_np(-r) ?: "?");
                drmq_client_detach_event(c);
                return r;
        }
        c->is_nonblocking = true;
        return 0;
}

_public_ void drmq_client_detach_event(drmq_client *c) {
        if (!c || !c->outer)
                return;

        c->outer_io = sd_event_source_disable_unref(c->outer_io);
        c->outer_time = sd_event_source_disable_unref(c->outer_time);
        c->outer = sd_event_unref(c->outer);
        c->is_nonblocking = false;
}

struct client_call {
        struct call call;
        drmq_client *client;
        int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata);
        void *userdata;
        bool has_ended;
        int result;
};

static void on_call_done(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct client_call *cc = userdata;

        if (r < 0)
                client_say_of_call(cc->client, c, text);
        cc->client->answer_table = c->table;
        cc->client->answer_body = c->body;
        cc->client->is_in_doubt = c->in_doubt;
        cc->client->is_answer_local = answer && session_is_local(c->session);
        cc->result = answer && cc->on_answer ? cc->on_answer(r, answer, cc->userdata) : r;
        cc->has_ended = true;
}

static uint64_t target_of(enum frame_type type) {
        switch (type) {
        case FRAME_TOPIC_CREATE:
        case FRAME_TOPIC_ALTER:
        case FRAME_TOPIC_DELETE:
        case FRAME_NODE_CHANGE:
        case FRAME_SHARD_ADD:
        case FRAME_CONFIG_CHANGE:
        case FRAME_SHARD_CHANGE:
        case FRAME_SPLIT:
                return ROSTER_SHARD_METADATA;
        case FRAME_METADATA:
                return ROSTER_ANY;
        default:
                return ROSTER_HERE;
        }
}

int client_call(drmq_client *c,
                enum frame_type type,
                const void *message,
                int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                void *userdata) {
        return client_call_to(c, target_of(type), type, message, on_answer, userdata);
}

int client_call_with(drmq_client *c,
                     uint64_t target,
                     enum frame_type type,
                     const void *message,
                     struct slice table,
                     int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                     void *userdata) {
        struct client_call cc = { .client = c, .on_answer = on_answer, .userdata = userdata };
        _cleanup_(byte_writer_done) struct byte_writer tried = {};
        Drmq__Proto__TrialRequest trial = DRMQ__PROTO__TRIAL_REQUEST__INIT;
        int r;

        if (c->trial_id != 0) {
                if (message_pack(message, &tried) < 0)
                        return client_no_memory(c);
                trial.id = c->trial_id;
                trial.type = type;
                target = ROSTER_SHARD_METADATA;
                type = FRAME_TRIAL;
                message = &trial;
                table = (struct slice){ .data = tried.data, .size = tried.size };
        }
        call_init(&cc.call, on_call_done, &cc);
        r = call_start_with(&cc.call, c->roster, target, type, message, table, client_deadline(c));
        if (r < 0) {
                client_say(c,
                           r == -ENOMEM ? "out of memory" : "the request is larger than the limit");
                return r;
        }

        while (!cc.has_ended) {
                r = client_run(c, USEC_INFINITY); /* the call has its deadline */
                if (r < 0) {
                        call_done(&cc.call);
                        return r;
                }
        }
        return cc.result;
}

static int call_trial(drmq_client *c, uint64_t id, bool ends) {
        Drmq__Proto__TrialRequest q = DRMQ__PROTO__TRIAL_REQUEST__INIT;
        int r;

        q.id = id;
        q.ends = ends;
        c->trial_id = 0;
        r = client_call_to(c, ROSTER_SHARD_METADATA, FRAME_TRIAL, &q, NULL, NULL);
        c->trial_id = r < 0 || ends ? 0 : id;
        return r;
}

int client_trial_begin(drmq_client *c) {
        return call_trial(c, client_new_call(c), /* ends= */ false);
}

int client_trial_end(drmq_client *c) {
        return call_trial(c, c->trial_id, /* ends= */ true);
}

int client_call_to(drmq_client *c,
                   uint64_t target,
                   enum frame_type type,
                   const void *message,
                   int (*on_answer)(int r, const ProtobufCMessage *answer, void *userdata),
                   void *userdata) {
        return client_call_with(
                c, target, type, message, (struct slice){ .data = NULL }, on_answer, userdata);
}
