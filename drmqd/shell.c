/* SPDX-License-Identifier: Apache-2.0 */
/* Wiring and words: what the broker's events and errors mean for a process. */
#include "drmqd/shell.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/newer.h"
#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "cli/memory-limit.h"
#include "drmqd/address-file.h"
#include "drmqd/auth-files.h"
#include "drmqd/backups.h"
#include "drmqd/bucket.h"
#include "drmqd/budgets.h"
#include "drmqd/certificates.h"
#include "drmqd/config-cluster.h"
#include "drmqd/config-drift.h"
#include "drmqd/config-listeners.h"
#include "drmqd/gateway-watch.h"
#include "drmqd/heap.h"
#include "drmqd/oidc/fetch.h"
#include "drmqd/oidc/token.h"
#include "drmqd/own-address.h"
#include "drmqd/reload.h"
#include "drmqd/rotation.h"
#include "drmqd/secret.h"
#include "drmqd/sockets.h"
#include "drmqd/status-line.h"
#include "drmqd/usage.h"
#include "io/fd-cache.h"
#include "io/io-posix.h"
#include "log/datadir.h"
#include "loop/io-loop.h"
#include "loop/journal.h"
#include "loop/notify.h"
#include "loop/stream-threads.h"
#include "loop/stream.h"

/* Clients that came before the broker served. */
#define EARLY_MAX 64u
/* How often the manager is told of a start. */
#define PROGRESS_USEC (1 * USEC_PER_SEC)
/* How long a start may be silent: longer than any read from a disk that still works. */
#define PROGRESS_EXTEND_USEC (60 * USEC_PER_SEC)
/* How often people are told that a start takes its time. */
#define PROGRESS_LOG_USEC (10 * USEC_PER_SEC)
/* Timers stand still while the machine is suspended, but certificates keep aging. */
#define RENEWAL_CHECK_USEC (10 * USEC_PER_SEC)

struct shell {
        struct config *config;
        const struct config_sources *sources;
        struct broker_setting *settings; /* what the broker tells of the configuration */
        struct secret secret;
        struct certificates certificates;
        struct rotation rotation;
        struct config_drift drift;
        struct gateway_watch gateway;
        struct address_file addresses;
        struct heap_watch heap;
        struct own_address own_address;
        uint64_t memory_limit_bytes;
        struct backups backups;
        struct io_bucket *bucket;
        struct broker_peer *nodes; /* that the configuration names */
        size_t n_nodes;
        bool is_open; /* other machines can reach it */
        struct io_loop *loop;
        usec_t start_time_usec; /* since the Unix epoch */
        struct passed_fd *passed;
        size_t n_passed;
        struct sockets sockets;
        struct {
                struct io_stream *stream;
                uint16_t port;
        } early[EARLY_MAX];
        size_t n_early;
        struct broker *broker;
        bool is_ready;
        bool lets_in; /* other nodes are named: they come before it is ready */
        bool is_stopping;
        struct tracer tracer;
        struct io_timer watchdog_timer, renewal_timer;
        struct status_line status;
        usec_t progress_usec, progress_log_usec; /* when progress is told next */
};

static void shell_done(struct shell *s) {
        status_line_stop(&s->status);
        gateway_watch_done(&s->gateway);
        address_file_done(&s->addresses);
        heap_watch_done(&s->heap);
        broker_free(s->broker);
        config_settings_free(s->settings);
        config_nodes_free(s->nodes, s->n_nodes);
        secret_done(&s->secret);
        rotation_done(&s->rotation);
        for (size_t i = 0; i < s->n_early; i++)
                io_stream_close(s->early[i].stream);
        sockets_close(&s->sockets);
        passed_fds_free(s->passed, s->n_passed);
        if (s->loop) {
                io_timer_cancel(io_loop_io(s->loop), &s->watchdog_timer);
                io_timer_cancel(io_loop_io(s->loop), &s->renewal_timer);
        }
        io_loop_free(s->loop);
        s3_close(s->bucket);
        certificates_done(&s->certificates);
}

static void on_trace(void *userdata, const struct log_record *record) {
        (void) userdata;
        log_emit(record);
}

static bool is_asked_to_stop(void) {
        sigset_t pending;

        return sigpending(&pending) >= 0 &&
               (sigismember(&pending, SIGTERM) || sigismember(&pending, SIGINT));
}

/* The loop does not run while the log is recovered: this is all that is heard and said meanwhile. */
static int on_progress(void *userdata, const struct trace_progress *p) {
        const unsigned percent =
                p->all > 0 ? (unsigned) ((double) p->done * 100 / (double) p->all) : 0;
        const usec_t now = now_monotonic_usec();
        struct shell *s = userdata;

        if (s->is_ready || now < s->progress_usec)
                return 0;

        s->progress_usec = usec_add(now, PROGRESS_USEC);
        notify_progress(PROGRESS_EXTEND_USEC,
                        "Recovering shard %" PRIu64 ": %s, %u%%",
                        p->shard,
                        p->what,
                        percent);
        if (s->progress_log_usec == 0)
                s->progress_log_usec = usec_add(now, PROGRESS_LOG_USEC);
        if (now >= s->progress_log_usec) {
                s->progress_log_usec = usec_add(now, PROGRESS_LOG_USEC);
                log_info("Recovering shard %" PRIu64 ": %s, %u%%", p->shard, p->what, percent);
        }

        return !s->broker && is_asked_to_stop() ? -ECANCELED : 0;
}

/* Status */

/* Others may come in an hour, and be started by whoever waits for this one to have started: as a member that hears
 * nobody, it is as ready as it can be. */
static void tell_unborn(struct shell *s) {
        struct broker_summary summary;

        broker_summary(s->broker, &summary);
        if (!summary.is_unborn)
                return;
        notify_ready();
        status_line_start(&s->status, io_loop_io(s->loop), s->broker);
}

static void on_broker_event_done(void *userdata) {
        struct shell *s = userdata;

        status_line_on_event(&s->status);
        stream_hold_handshakes(s->loop, s->broker && broker_has_login_backlog(s->broker));
}

/* Fails the start if peers are configured, but the data directory belongs to a one-node cluster.
 * The node would ignore those peers, and acknowledge messages that have only one copy. */
static int check_peers(const struct shell *s) {
        const struct config *c = s->config;
        struct broker_summary summary;

        broker_summary(s->broker, &summary);
        if (!summary.ignores_peers)
                return EX_OK;
        log_event(
                LOG_ERR,
                DRMQ_MESSAGE_START_FAILED,
                FIELDS(FIELD_FILE(c->data_dir)),
                "Remove %s, or use an empty data directory: %s already belongs to a one-node cluster. "
                "To grow this cluster, start the node without the option, and run \"drmqctl node add "
                "ID HOST:PORT\" for each new node",
                c->peers ? "--peers (cluster.peers)" : "--join (cluster.join)",
                c->data_dir);
        return EX_CONFIG;
}

/* Clients */

static void shell_let_in(struct shell *s, struct io_stream *stream, uint16_t port) {
        if (stream->is_local)
                port = s->certificates.local_port;
        (void) broker_accept_on(s->broker, stream, port); /* it counts what it rejects */
        status_line_on_connection(&s->status);
}

static void on_accept(struct listener *l, struct io_stream *stream, void *userdata) {
        struct shell *s = userdata;

        if (sockets_is_tls(&s->sockets, l) &&
            stream_start_tls(stream, s->certificates.clients) < 0) {
                io_stream_close(stream);
                return;
        }
        if (s->is_ready || s->lets_in)
                shell_let_in(s, stream, listener_port(l));
        else if (s->n_early < EARLY_MAX) {
                s->early[s->n_early].stream = stream;
                s->early[s->n_early++].port = listener_port(l);
        } else
                io_stream_close(stream); /* it comes again */
}

static void shell_let_early_in(struct shell *s) {
        for (size_t i = 0; i < s->n_early; i++)
                shell_let_in(s, s->early[i].stream, s->early[i].port);
        s->n_early = 0;
}

static void on_broker_ready(void *userdata) {
        struct shell *s = userdata;
        struct broker_summary summary;

        /* Check again, because after a crash the members are not known until the end of the log has
         * been applied. */
        if (check_peers(s) != EX_OK) {
                io_loop_exit(s->loop, EX_CONFIG);
                return;
        }

        s->is_ready = true;
        broker_summary(s->broker, &summary);
        log_event(LOG_INFO,
                  DRMQ_MESSAGE_STARTED,
                  NULL,
                  "Node %s is serving %" PRIu64 " %s from %s; startup replayed %" PRIu64 " %s",
                  s->config->node_name,
                  summary.n_topics,
                  plural(summary.n_topics, "topic", "topics"),
                  s->config->data_dir,
                  summary.n_replayed,
                  plural(summary.n_replayed, "entry", "entries"));
        if (!summary.is_writable)
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CORRUPTION_FOUND,
                          FIELDS(FIELD_FILE(s->config->data_dir)),
                          "The end of the log is corrupt: intact data stays readable, "
                          "but writes are rejected");
        notify_ready();
        status_line_start(&s->status, io_loop_io(s->loop), s->broker);
        shell_let_early_in(s);
}

static void on_broker_stopped(void *userdata) {
        struct shell *s = userdata;

        io_loop_exit(s->loop, EX_OK);
}

static void on_broker_fatal(void *userdata, int error, const char *what) {
        struct shell *s = userdata;

        /* The broker has logged the reason. This keeps it in "systemctl status" too. */
        status_line_stop(&s->status);
        (void) notify_status("Failed: %s", what);
        io_loop_exit(s->loop,
                     error == -ENOMEM        ? EX_OSERR
                     : error == -EKEYREVOKED ? EX_NOPERM /* removed */
                     : error == -EXDEV || error == -EOPNOTSUPP
                             ? EX_CONFIG /* two clusters, or too low a feature level */
                             : EX_IOERR);
}

static const char *broker_certificate_problem(void *userdata) {
        return certificates_problem(&((struct shell *) userdata)->certificates);
}

static void broker_find_problems(void *userdata, uint64_t node_id, struct problem_list *l) {
        struct shell *s = userdata;

        certificates_find_problems(&s->certificates, node_id, l);
        rotation_find_problems(&s->rotation, node_id, l);
        gateway_watch_report(&s->gateway, node_id, l);
        address_file_report(&s->addresses, node_id, l);
        config_drift_update(&s->drift, s->config, s->sources);
        config_drift_report(&s->drift, node_id, !broker_has_others(s->broker), l);
}

static const struct backup_status *broker_read_backups(void *userdata) {
        struct shell *s = userdata;

        return backups_read(&s->backups, s->config);
}

static const char *broker_bound_address(void *userdata, size_t i) {
        const struct shell *s = userdata;

        return i < s->sockets.n ? listener_name(s->sockets.listeners[i]) : NULL;
}

static const char *broker_own_address(void *userdata, struct io_stream *client) {
        struct shell *s = userdata;

        /* The stream of a relayed client does not belong to the loop. */
        return own_address_for(&s->own_address,
                               client && client->io == io_loop_io(s->loop) ? client : NULL);
}

static int broker_read_join_secrets(void *userdata, struct join_secrets *ret) {
        struct shell *s = userdata;

        /* A removed machine can still create a join token with the old secret. */
        rotation_refresh(&s->rotation, /* is_in_event= */ true);
        return rotation_is_unfinished(&s->rotation, KEY_SECRET)
                       ? -EBUSY
                       : secret_read_for_join(s->config, ret);
}

static const char *
broker_rotate(void *userdata, const struct rotation_call *call, struct rotation_state *ret) {
        return rotation_run_phase(&((struct shell *) userdata)->rotation, call, ret);
}

static void on_renewal_timer(struct io_timer *t, void *userdata) {
        struct shell *s = userdata;

        rotation_refresh(&s->rotation, /* is_in_event= */ false);
        certificates_renew(&s->certificates, s->config);
        certificates_compare(&s->certificates);
        /* This cannot fail, because the timer was set before. */
        (void) io_timer_set(io_loop_io(s->loop), t, now_monotonic_usec() + RENEWAL_CHECK_USEC);
}

static void on_broker_usage(void *userdata, struct broker_usage *ret) {
        struct shell *s = userdata;

        usage_read(ret);
        certificates_report(&s->certificates, ret);
        ret->n_file_waits = fd_cache_n_waits(io_base_fd_cache(io_loop_io(s->loop)));
        ret->start_time_usec = s->start_time_usec;
        ret->n_offloaded = stream_threads_usage(s->loop).n_streams;
        ret->n_ever_offloaded = stream_threads_usage(s->loop).n_ever_streams;
        io_loop_traffic(s->loop, &ret->received_bytes, &ret->sent_bytes);
}

static void shell_stop(struct shell *s) {
        if (s->is_stopping)
                return;

        s->is_stopping = true;
        s->is_ready = s->lets_in = false;
        notify_stopping();
        status_line_stop(&s->status);
        (void) notify_status("Stopping");
        sockets_close(&s->sockets);
        broker_stop(s->broker);
}

/* Reload */

void shell_log_notes(const struct config_notes *notes, int max_level) {
        assert(notes);

        for (size_t i = 0; i < notes->n; i++) {
                const struct config_note *n = notes->notes + i;

                if (n->level > max_level)
                        continue;
                if (n->level <= LOG_WARNING)
                        log_event(n->level,
                                  DRMQ_MESSAGE_CONFIG_PROBLEM,
                                  FIELDS(FIELD_FILE(n->file)),
                                  "%s",
                                  n->text);
                else
                        log_info("%s", n->text);
        }
}

/* The configuration is another one. */
static void shell_reconfigure(struct shell *s) {
        _cleanup_(config_settings_freep) struct broker_setting *settings = NULL;
        int r;

        log_set_max_level((int) s->config->log_level);
        budgets_fit(s->config, s->memory_limit_bytes);
        broker_reconfigure(s->broker, &s->config->broker);
        r = config_settings_new(s->config, &settings);
        if (r < 0) {
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_CONFIG_PROBLEM,
                          FIELDS(FIELD_ERROR(r)),
                          "Out of memory: the new configuration is in effect, but "
                          "drmqctl config show still reports the old one");
                return;
        }
        broker_set_settings(s->broker, settings, config_n_keys);
        config_settings_free(s->settings);
        s->settings = TAKE_PTR(settings);
}

/* Return: how many keys changed; negative: nothing did. */
static int shell_reload(struct shell *s, struct config_notes *notes) {
        struct config_sources sources = *s->sources;
        struct config fresh;
        int r;

        sources.cluster = broker_cluster(s->broker);
        r = config_load(&sources, &fresh, notes);
        if (r < 0)
                return r;

        r = config_reload(s->config, &fresh, notes);
        config_done(&fresh);
        if (r >= 0)
                shell_reconfigure(s);
        return r;
}

/* As a reload, but nobody asked for the files to be read. */
static void on_broker_settings(void *userdata) {
        _cleanup_(config_notes_done) struct config_notes notes = {};
        struct shell *s = userdata;
        int r;

        r = config_follow(s->config, broker_cluster(s->broker), &notes);
        shell_log_notes(&notes, LOG_DEBUG);
        if (r >= 0)
                shell_reconfigure(s);
        else
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_RELOAD_FAILED,
                          FIELDS(FIELD_ERROR(r)),
                          "Cannot apply the cluster-wide settings: %s",
                          strerrordesc_np(-r));
}

static int
on_broker_judge_setting(void *userdata, const char *key, const char *value, char **reterr_text) {
        (void) userdata;
        return config_judge_setting(key, value, reterr_text);
}

static const struct broker_events broker_events = {
        .on_ready = on_broker_ready,
        .on_stopped = on_broker_stopped,
        .on_fatal = on_broker_fatal,
        .on_usage = on_broker_usage,
        .certificate_problem = broker_certificate_problem,
        .find_problems = broker_find_problems,
        .fetch_issuer = oidc_fetch,
        .verify_token = oidc_verify,
        .own_address = broker_own_address,
        .bound_address = broker_bound_address,
        .read_backups = broker_read_backups,
        .read_join_secrets = broker_read_join_secrets,
        .rotate = broker_rotate,
        .on_judge_setting = on_broker_judge_setting,
        .on_settings = on_broker_settings,
        .on_event_done = on_broker_event_done,
};

static void on_reload(struct shell *s, const struct signalfd_siginfo *si) {
        _cleanup_(config_notes_done) struct config_notes notes = {};
        int r;

        if (s->is_stopping) {
                reload_respond(si, -ESHUTDOWN);
                return;
        }

        if (s->is_ready)
                notify_reloading();
        r = shell_reload(s, &notes);
        shell_log_notes(&notes, LOG_DEBUG);
        if (r >= 0)
                log_event(LOG_NOTICE,
                          DRMQ_MESSAGE_RELOADED,
                          /* fields= */ NULL,
                          "Configuration reloaded: %d %s changed",
                          r,
                          r == 1 ? "key has" : "keys have");
        else
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_RELOAD_FAILED,
                          FIELDS(FIELD_ERROR(r)),
                          "Reload failed, keeping the old configuration: %s",
                          r == -EINVAL ? "the new configuration is invalid" : strerrordesc_np(-r));
        s->drift = (struct config_drift){};
        rotation_refresh(&s->rotation, /* is_in_event= */ false);
        s->certificates.next_renewal_warning_usec = 0;
        certificates_renew(&s->certificates, s->config);
        if (certificates_reload(&s->certificates) < 0)
                r = -EINVAL;
        if (s->is_ready)
                notify_ready();
        reload_respond(si, MIN(r, 0));
}

static void on_signal(const struct signalfd_siginfo *si, void *userdata) {
        if (si->ssi_signo == SIGHUP)
                on_reload(userdata, si);
        else
                shell_stop(userdata);
}

/* Opening */

static int open_error_status(int r) {
        switch (r) {
        case -EBUSY:
                return EX_UNAVAILABLE;
        case -EBADMSG:
                return EX_DATAERR;
        case -EPROTONOSUPPORT:
        case -EXDEV:
        case -ENOTEMPTY:
                return EX_CONFIG;
        case -EACCES:
        case -EPERM:
        case -EROFS:
                return EX_NOPERM;
        case -ENOENT:
        case -ENOTDIR:
                return EX_CANTCREAT;
        case -EIO:
        case -ENOSPC:
                return EX_IOERR;
        default:
                return EX_OSERR;
        }
}

/* What is to be said behind the thing that failed. NULL: nothing. */
static const char *open_error_hint(int r, bool is_explained, bool has_peers) {
        switch (r) {
        case -EBUSY:
        case -EXDEV:
        case -ENOTEMPTY:
                return is_explained ? NULL : strerrordesc_np(-r);
        case -EBADMSG:
                if (has_peers)
                        return "nothing was changed; to restore the node from the other "
                               "nodes, start it with an empty data directory";
                return is_explained
                               ? "nothing was changed"
                               : "the node's metadata files are corrupt or missing; nothing was changed";
        case -EPROTONOSUPPORT:
                return "it " NEWER_FORMAT;
        default:
                return strerrordesc_np(-r);
        }
}

/* The unit's sandbox makes most of the file system read-only, and hides the home directories.
 * Returns advice if that may have caused the error, or else an empty string. */
static const char *sandbox_hint(int r, const char *dir) {
        static const char *const homes[] = { "/home/", "/root/", "/run/user/" };

        if (!notify_is_on() || (r != -EROFS && r != -EACCES && r != -ENOENT))
                return "";
        for (size_t i = 0; i < ELEMENTSOF(homes); i++)
                if (strncmp(dir, homes[i], strlen(homes[i])) == 0)
                        return "; the unit's sandbox hides home directories: choose another "
                               "location, or set ProtectHome=read-only and ReadWritePaths= with "
                               "\"systemctl edit\"";
        return "; the directory must exist and belong to the unit's user, and outside "
               "/var/lib/drmq/NAME it must be added to ReadWritePaths= with \"systemctl edit\"";
}

/* Returns advice if this user may not write to the data directory, or else NULL. Free it with mem_free(). */
static char *permission_hint(int r, const char *dir) {
        const unsigned uid = geteuid(), gid = getegid();

        if (r == -EROFS)
                return mem_asprintf(
                        "; user %u needs a writable file system there: mount a volume, without \"ro\"",
                        uid);
        if (r != -EACCES && r != -EPERM)
                return NULL;
        return mem_asprintf(
                "; the node runs as user %u and group %u: run \"mkdir -p %s; chown -R %u:%u %s\" as root, "
                "or start it as the directory's owner (in Kubernetes, set fsGroup)",
                uid,
                gid,
                dir,
                uid,
                gid,
                dir);
}

/* Fails if a listener's port is not among the sockets, which may have been passed by systemd. */
static int check_listeners(const struct shell *s, const struct config_listeners *l) {
        for (size_t i = 0; i < l->n; i++) {
                bool is_open = false;

                for (size_t k = 0; k < s->sockets.n; k++)
                        is_open = is_open ||
                                  listener_port(s->sockets.listeners[k]) == l->items[i].port;
                if (!is_open) {
                        log_event(
                                LOG_ERR,
                                DRMQ_MESSAGE_START_FAILED,
                                NULL,
                                "node.advertise_on gives listener %s port %u, but the node does not "
                                "listen on that port. Add it to node.listen",
                                l->items[i].name,
                                l->items[i].port);
                        return EX_CONFIG;
                }
        }
        return EX_OK;
}

static int shell_open(struct shell *s, usec_t started_usec) {
        _cleanup_(mem_freep) char *what = NULL;
        struct config *c = s->config;
        struct broker_config b = c->broker;
        _cleanup_(auth_files_done) struct auth_files files = {};
        _cleanup_(config_listeners_done) struct config_listeners listeners = {};
        const char *hint;
        char listen_ip[IO_REMOTE_MAX];
        int r;

        if (config_listeners_parse(c->advertise_on, &listeners) <
            0) { /* it was valid when it was set */
                log_event(LOG_ERR, DRMQ_MESSAGE_START_FAILED, NULL, "Out of memory");
                return EX_OSERR;
        }
        r = check_listeners(s, &listeners);
        if (r == EX_OK)
                r = auth_files_read(&files, c, &b);
        if (r == EX_OK)
                r = rotation_open(&s->rotation, c, &s->certificates);
        if (r == EX_OK)
                r = certificates_add_listeners(&s->certificates, c, &s->sockets, &listeners);
        if (r == EX_OK)
                r = gateway_add_listener(c, &listeners);
        if (r != EX_OK)
                return r;

        b.listeners = listeners.items;
        b.n_listeners = listeners.n;
        b.data_dir = c->data_dir;
        b.node_name = c->node_name;
        b.advertise = c->advertise;
        b.listen_ip = sockets_listen_ip(&s->sockets, c, listen_ip);
        b.rack = c->rack && !streq(c->rack, "none") ? c->rack : NULL;
        b.version = DRMQ_VERSION;
        b.pid = (uint64_t) getpid();
        b.started_usec = started_usec;
        s->start_time_usec = usec_sub((usec_t) now_wall_ms() * USEC_PER_MSEC,
                                      now_monotonic_usec() - started_usec);
        b.nodes = s->nodes;
        b.n_nodes = s->n_nodes;
        b.secret = s->secret.bytes;
        b.secret_bytes = s->secret.n;
        b.must_have_secret = s->is_open;
        b.lacks_unix_socket = !sockets_has_unix(&s->sockets);
        b.local_ca = s->certificates.local_ca;
        b.verifies_clients = c->tls.requires_certificate;
        s->tracer = (struct tracer){
                .emit = on_trace,
                .on_progress = on_progress,
                .userdata = s,
        };
        b.tracer = &s->tracer;
        io_loop_io(s->loop)->sector_bytes = (uint32_t) c->sector_bytes;
        io_loop_io(s->loop)->bucket = s->bucket;

        r = broker_new(io_loop_io(s->loop), &b, &broker_events, s, &s->broker, &what);
        if (r == -ECANCELED) {
                notify_stopping();
                log_info("Stopped while the log was being recovered");
                return EX_OK;
        }
        if (r < 0) {
                _cleanup_(mem_freep) char *remedy =
                        notify_is_on() ? NULL : permission_hint(r, c->data_dir);

                hint = open_error_hint(r, /* is_explained= */ what != NULL, b.n_nodes > 0);
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_START_FAILED,
                          FIELDS(FIELD_FILE(c->data_dir), FIELD_ERROR(r)),
                          "Cannot open data directory %s: %s%s%s%s",
                          c->data_dir,
                          what ? what : "",
                          what && hint ? ": " : "",
                          hint ? hint : "",
                          remedy ?: sandbox_hint(r, c->data_dir));
                return open_error_status(r);
        }

        broker_set_settings(s->broker, s->settings, config_n_keys);
        return EX_OK;
}

static int start_failed(int error, const char *what) {
        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_ERROR(error)),
                  "%s: %s",
                  what,
                  strerrordesc_np(-error));
        return EX_OSERR;
}

/* Where $WATCHDOG_USEC asks for it; twice as often. */
static int set_watchdog_timer(struct shell *s) {
        struct io *io = io_loop_io(s->loop);
        usec_t usec = notify_watchdog_usec();

        return usec == USEC_INFINITY
                       ? 0
                       : io_timer_set(io, &s->watchdog_timer, usec_add(io_now(io), usec / 2));
}

static void on_watchdog_timer(_unused_ struct io_timer *t, void *userdata) {
        struct shell *s = userdata;

        notify_alive();
        (void) set_watchdog_timer(s); /* it was set before: it has its memory */
}

static bool is_to_be_member(const struct config *c) {
        return c->peers || c->join;
}

/* What a node of a cluster needs, by all that it listens on, passed sockets too. */
static int check_reach(struct shell *s, bool is_member) {
        const char *names[SOCKETS_MAX];
        int r;

        for (size_t i = 0; i < s->sockets.n; i++)
                names[i] = listener_name(s->sockets.listeners[i]);
        r = secret_check(&s->secret, names, s->sockets.n, is_member, &s->is_open);
        return r == EX_OK && is_member ? sockets_check_advertised(s->config) : r;
}

static int refuse_to_connect(_unused_ struct io *io,
                             _unused_ const struct address *a,
                             _unused_ io_stream_handler_t handler,
                             _unused_ void *userdata,
                             _unused_ struct io_stream **ret) {
        return -ENETUNREACH;
}

static int check_data(const struct config *c, struct io *io) {
        struct datadir_info info;
        int r;

        if (!c->requires_data || is_to_be_member(c))
                return EX_OK;
        r = datadir_read(io, c->data_dir, &info);
        if (r != -ENOENT && r != -ENOTDIR)
                return EX_OK;

        log_event(
                LOG_ERR,
                DRMQ_MESSAGE_START_FAILED,
                FIELDS(FIELD_FILE(c->data_dir)),
                "%s has no data. Check that its disk is mounted. If the disk is lost, run "
                "\"drmqctl cluster join\" with --replace. To create a new cluster, remove node.require_data",
                c->data_dir);
        return EX_CONFIG;
}

static int shell_start(struct shell *s) {
        usec_t started_usec = now_monotonic_usec();
        sigset_t signals;
        int r;

        /* First of all: what is said to have been passed, and was not, might be ours later. */
        r = passed_fds_take(&s->passed, &s->n_passed);
        if (r < 0)
                return start_failed(r, "Cannot use the sockets passed by the service manager");

        certificates_renew(&s->certificates, s->config);
        r = secret_read(s->config, getenv("CREDENTIALS_DIRECTORY"), &s->secret);
        if (r == EX_OK)
                r = certificates_open(&s->certificates,
                                      s->config,
                                      getenv("CREDENTIALS_DIRECTORY"),
                                      s->secret.n > 0);
        if (r == EX_OK)
                r = bucket_open(s->config, /* is_check= */ false, &s->bucket);
        if (r != EX_OK)
                return r;

        fs_raise_nofile();
        sigemptyset(&signals);
        sigaddset(&signals, SIGTERM);
        sigaddset(&signals, SIGINT);
        sigaddset(&signals, SIGHUP);
        if (sigprocmask(SIG_BLOCK, &signals, NULL) < 0)
                return start_failed(-errno, "Cannot block signals");

        r = io_loop_new(/* config= */ NULL, &s->loop);
        if (r >= 0)
                r = io_loop_watch_signals(s->loop, &signals, on_signal, s);
        if (r < 0)
                return start_failed(r, "Cannot create the event loop");
        r = check_data(s->config, io_loop_io(s->loop));
        if (r != EX_OK)
                return r;
        io_loop_set_node_tls(s->loop, s->certificates.nodes);
        r = stream_threads_start(s->loop, (unsigned) s->config->n_io_threads);
        if (r < 0)
                return start_failed(r, "Cannot start the I/O threads (node.io_threads)");

        s->watchdog_timer = (struct io_timer){ .on_timer = on_watchdog_timer, .userdata = s };
        r = set_watchdog_timer(s);
        s->renewal_timer = (struct io_timer){ .on_timer = on_renewal_timer, .userdata = s };
        if (r >= 0 && (s->config->tls.certificate_file || s->secret.bytes ||
                       s->config->metrics_token_file || getenv("CREDENTIALS_DIRECTORY")))
                r = io_timer_set(
                        io_loop_io(s->loop), &s->renewal_timer, started_usec + RENEWAL_CHECK_USEC);
        if (r < 0)
                return start_failed(r, "Cannot set a timer");

        r = sockets_open(s->loop, s->config, s->passed, s->n_passed, on_accept, s, &s->sockets);
        if (r == -ECANCELED) {
                notify_stopping();
                log_info("Stopped while waiting for an address");
                return EX_OK;
        }
        if (r != EX_OK)
                return r;
        r = check_reach(s, is_to_be_member(s->config));
        if (r != EX_OK)
                return r;
        own_address_init(&s->own_address, s->config->advertise);
        s->memory_limit_bytes = memory_limit();
        budgets_fit(s->config, s->memory_limit_bytes);
        budgets_report(s->config, s->memory_limit_bytes);
        r = config_settings_new(s->config, &s->settings);
        if (r >= 0)
                r = address_file_nodes(s->config, &s->nodes, &s->n_nodes);
        if (r < 0) {
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_START_FAILED,
                          FIELDS(FIELD_ERROR(r)),
                          "Out of memory");
                return EX_OSERR;
        }
        r = shell_open(s, started_usec);
        if (!s->broker)
                return r;
        /* Who is a member is said by the cluster, not by the options. */
        r = check_reach(s, is_to_be_member(s->config) || broker_has_others(s->broker));
        if (r == EX_OK)
                r = check_peers(s);
        if (r == EX_OK)
                r = rotation_start(&s->rotation, s->broker);
        if (r == EX_OK)
                r = gateway_watch_start(&s->gateway, io_loop_io(s->loop), s->config);
        if (r == EX_OK && heap_watch_start(&s->heap, io_loop_io(s->loop)) < 0)
                r = start_failed(-ENOMEM, "Cannot set a timer");
        if (r == EX_OK && !s->config->is_drill &&
            address_file_start(
                    &s->addresses, io_loop_io(s->loop), s->broker, s->config->address_file) < 0)
                r = start_failed(-ENOMEM, "Cannot set a timer");
        if (r != EX_OK) {
                s->broker = broker_free(s->broker);
                return r;
        }

        fd_cache_enable_waiting(io_base_fd_cache(io_loop_io(s->loop)));
        if (s->config->is_drill) {
                CONTAINER_OF(io_loop_io(s->loop), struct io_base, io)->ops.connect =
                        refuse_to_connect;
                broker_freeze(s->broker);
        }
        broker_start(s->broker);
        tell_unborn(s);
        s->lets_in = s->n_nodes > 0;
        if (s->lets_in)
                shell_let_early_in(s);
        return EX_OK;
}

int shell_check(const struct config *c) {
        _cleanup_(secret_done) struct secret secret = {};
        _cleanup_(auth_files_done) struct auth_files files = {};
        struct broker_config unused;
        _cleanup_(certificates_done) struct certificates certificates = {};
        _cleanup_(rotation_done) struct rotation rotation = {};
        _cleanup_(s3_closep) struct io_bucket *bucket = NULL;
        const char *names[LISTEN_MAX];
        char *texts[LISTEN_MAX] = {};
        bool is_open;
        size_t n = 0;
        int r;

        assert(c);

        r = secret_read(c, getenv("CREDENTIALS_DIRECTORY"), &secret);
        if (r == EX_OK)
                r = auth_files_read(&files, c, &unused);
        if (r == EX_OK)
                r = certificates_open(
                        &certificates, c, getenv("CREDENTIALS_DIRECTORY"), secret.n > 0);
        if (r == EX_OK)
                r = rotation_open(&rotation, c, &certificates);
        if (r == EX_OK)
                r = bucket_open(c, /* is_check= */ true, &bucket);
        if (r == EX_OK)
                r = gateway_add_listener(c, NULL);
        for (; r == EX_OK && n < c->n_listen; n++) {
                names[n] = texts[n] = format_address(c->listen + n);
                if (!names[n])
                        r = start_failed(-ENOMEM, "Cannot check the configuration");
        }
        if (r == EX_OK)
                r = secret_check(&secret, names, n, is_to_be_member(c), &is_open);
        if (r == EX_OK && is_to_be_member(c))
                r = sockets_check_advertised(c);
        for (size_t i = 0; i < n; i++)
                mem_free(texts[i]);
        return r;
}

int shell_run(struct config *c, const struct config_sources *sources) {
        struct shell s = { .config = c, .sources = sources };
        int r;

        assert(c);

        journal_set_node(c->node_name);
        r = shell_start(&s);
        if (s.broker) {
                r = io_loop_serve(s.loop);
                if (r < 0)
                        r = start_failed(r, "The event loop failed");
        }

        shell_done(&s);
        return r;
}
