/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The verb "rotate" adds a backup to a directory and deletes the oldest ones. A timer can run it
 * unattended, because a failure never costs an existing backup.
 *
 *  I1  A file has the name of a backup only if it was read back and verified. An object cannot be
 *      renamed, so it is deleted if it fails the check. It stays if an outage prevents the check, because
 *      its log was verified as it was written, and the service has verified the upload.
 *  I2  Nothing but the unverified archive is deleted before the new backup's name is synced.
 *  I3  The new backup is never deleted, even if the clock has been set back.
 *  I4  A backup is deleted only if it is known to be of the same cluster and node as the new one. A backup
 *      of the whole cluster replaces those of any of its nodes.
 *  I5  The newest backup of each shard is kept. A replica may have moved to a node without backups.
 *  I6  If the whole cluster cannot be backed up, the node is, so that the backups of all machines still cover it.
 */

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "drmq-snapshot/archive-in.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/check.h"
#include "drmq-snapshot/tool.h"

#define UNVERIFIED_NAME "unverified.tar.zst"
#define DIGITS3 "[0-9][0-9][0-9]"
#define BACKUP_PATTERN                                                                             \
        "backup-[0-9][0-9]" DIGITS3 DIGITS3 "T" DIGITS3 DIGITS3 "." DIGITS3 "Z.tar.zst"

/* Returns a descriptor that holds the directory's lock, or a negative errno, logged. */
static int lock_directory(const char *dir) {
        _cleanup_(fd_closep) int fd = -EBADF;

        if (mkdir(dir, 0700) < 0 && errno != EEXIST)
                return log_error_errno(-errno, "Cannot create the backup directory %s: %m", dir);
        fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (fd < 0)
                return log_error_errno(-errno, "Cannot open the backup directory %s: %m", dir);
        if (flock(fd, LOCK_EX | LOCK_NB) >= 0)
                return TAKE_FD(fd);
        if (errno == EWOULDBLOCK)
                return log_error_errno(-EBUSY, "Another process is writing a backup to %s", dir);
        return log_error_errno(-errno, "Cannot lock %s: %m", dir);
}

/* Makes the verification read from the disk instead of the page cache. */
static void drop_cache(const char *path) {
        _cleanup_(fd_closep) int fd = open(path, O_RDONLY | O_CLOEXEC);

        if (fd >= 0)
                (void) posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

void backup_name(char dest[static BACKUP_NAME_MAX]) {
        struct timespec now;
        struct tm tm;
        size_t n;

        (void) clock_gettime(CLOCK_REALTIME, &now);
        n = strftime(dest, BACKUP_NAME_MAX, "backup-%Y%m%dT%H%M%S", gmtime_r(&now.tv_sec, &tm));
        (void) snprintf(dest + n, BACKUP_NAME_MAX - n, ".%03ldZ.tar.zst", now.tv_nsec / 1000000);
}

/* The backups in a directory or a bucket, the oldest first. */
struct backups {
        const char *dir; /* or the URL */
        int dir_fd;
        struct io_bucket *bucket;
        char **names;
        size_t n, n_allocated;
        bool has_new; /* the new backup has been verified */
};

static void backups_done(struct backups *b) {
        fd_close(b->dir_fd);
        s3_close(b->bucket);
        for (size_t i = 0; i < b->n; i++)
                mem_free(b->names[i]);
        mem_free((void *) b->names);
}

static int note_name(struct backups *b, const char *name) {
        _cleanup_(mem_freep) char *copy = NULL;

        if (fnmatch(BACKUP_PATTERN, name, 0) != 0)
                return 0;
        copy = mem_strdup(name);
        if (!copy || !grow(b->names, b->n_allocated, b->n + 1))
                return log_oom();
        assert(b->names);
        b->names[b->n++] = TAKE_PTR(copy);
        return 0;
}

static int note_object(void *backups, const struct io_bucket_object *o) {
        return note_name(backups, o->key);
}

static int backups_list(struct backups *b) {
        struct dirent **entries;
        int n, r = 0;

        if (b->bucket)
                return bucket_walk(b->bucket, "backup-", note_object, b);
        n = scandir(b->dir, &entries, /* filter= */ NULL, alphasort);
        if (n < 0)
                return log_error_errno(-errno, "Cannot list %s: %m", b->dir);
        for (int i = 0; i < n; i++) {
                r = r < 0 ? r : note_name(b, entries[i]->d_name);
                free(entries[i]);
        }
        free((void *) entries);
        return r;
}

int rotate_find_newest(const char *dir, const char *topic, char **ret) {
        _cleanup_(backups_done) struct backups b = { .dir = dir, .dir_fd = -EBADF };
        int r;

        r = (s3_is_url(dir) ? bucket_open(dir, &b.bucket, /* ret_key= */ NULL) : 0)
                    ?: backups_list(&b);
        if (r < 0 || b.n == 0)
                return r;
        for (size_t i = b.n; i-- > 0;) {
                _cleanup_(mem_freep) char *path =
                        mem_asprintf("%.*s/%s", (int) url_length(dir), dir, b.names[i]);

                r = !path ? log_oom() : topic ? archive_may_have_topic(path, topic) : 1;
                if (r > 0)
                        *ret = TAKE_PTR(path);
                if (r != 0)
                        return MIN(r, 0);
        }
        return log_error_errno(-ENOENT, "No backup in %s has topic %s", dir, topic);
}

static int backups_delete(const struct backups *b, const char *name) {
        struct io_bucket_error error;

        if (b->bucket && io_bucket_delete(b->bucket, name, &error) < 0)
                return bucket_log_error(&error, "delete", name);
        if (!b->bucket && unlinkat(b->dir_fd, name, 0) < 0)
                return log_error_errno(-errno, "Cannot delete %s/%s: %m", b->dir, name);
        return 0;
}

/* The state of a pass over the backups, from the newest to the oldest. */
struct origin_check {
        const struct manifest *own;
        bool is_cluster;
        uint64_t shards[MANIFEST_SHARDS_MAX]; /* that the backups so far contain */
        size_t n_shards;
        /* Of the last backup that was read: */
        bool is_same;
        uint64_t new_shard; /* one that no newer backup contains; 0: none */
};

static void note_shards(struct origin_check *check, const struct manifest *m) {
        for (const struct manifest_shard *s = m->shards; s < m->shards + m->n_shards; s++) {
                size_t i = 0;

                while (i < check->n_shards && check->shards[i] != s->shard)
                        i++;
                if (i < check->n_shards)
                        continue;
                check->new_shard = s->shard;
                if (check->n_shards < ELEMENTSOF(check->shards))
                        check->shards[check->n_shards++] = s->shard;
        }
}

static int compare_origin(void *userdata, const struct manifest *m) {
        struct origin_check *check = userdata;

        check->is_same = (check->is_cluster || m->node_id == check->own->node_id) &&
                         memcmp(m->cluster_id, check->own->cluster_id, sizeof(m->cluster_id)) == 0;
        if (check->is_same)
                note_shards(check, m);
        return -EALREADY; /* The rest of the archive is not needed. */
}

/* Returns 1 if the backup has the cluster and node of the new one, and 0 if it does not or is unreadable
 * (I4). Logs all results except 1. */
static int is_own_backup(const char *dir, const char *name, struct origin_check *check) {
        static const struct archive_events events = { .on_contents = compare_origin };
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, name);
        int r;

        if (!path)
                return log_oom();
        check->is_same = false;
        check->new_shard = 0;
        r = archive_in_read(path, &events, check, /* progress= */ NULL, /* ret= */ NULL);
        if (r == -ECANCELED)
                return r;
        if (!check->is_same)
                log_warning("Keeping %s, because %s. Delete it when you no longer need it.",
                            path,
                            r == -EALREADY ? "it is a backup of another cluster or node"
                                           : "its cluster and node cannot be read");
        return check->is_same;
}

static int delete_oldest(struct backups *b,
                         const char *new_name,
                         const struct manifest *own,
                         const struct tool *t) {
        struct origin_check check = { .own = own, .is_cluster = t->is_cluster };
        const char *dir = b->dir;
        uint64_t n_kept = 1; /* I3 */
        int r;

        note_shards(&check, own);
        r = backups_list(b);
        assert(b->names || b->n == 0);
        for (size_t n = r < 0 ? 0 : b->n; n-- > 0;) {
                const char *name = b->names[n];
                const int is_own = r == -ECANCELED || streq(name, new_name)
                                           ? 0
                                           : is_own_backup(dir, name, &check);

                if (is_own < 0)
                        r = is_own;
                else if (is_own > 0 && n_kept++ >= t->n_keep) {
                        if (check.new_shard != 0) /* I5 */
                                log_warning("Keeping %s/%s, because no newer backup here contains "
                                            "shard %" PRIu64 ". Delete it when another node's "
                                            "backups cover that shard.",
                                            dir,
                                            name,
                                            check.new_shard);
                        else if (backups_delete(b, name) < 0)
                                r = -EIO;
                        else
                                log_info("Deleted the old backup %s/%s", dir, name);
                }
        }
        return r;
}

/* Verifies the archive, and then makes it the newest backup. An object already has its @name.
 * Returns the exit status, or a negative errno, logged. */
static int
accept_archive(const struct tool *t, struct backups *b, char name[static BACKUP_NAME_MAX]) {
        _cleanup_(verified_done) struct verified v = { 0 };
        _cleanup_(mem_freep) char *path = NULL;
        int r;

        if (!b->bucket)
                drop_cache(t->to);
        r = verify_archive(t->to, t, &v);
        if (r < 0)
                return r;
        if (v.objects.n_missing > 0)
                return log_error_errno(
                        -ENODATA, "The new backup lacks cold data, so the older ones are kept");

        if (!b->bucket)
                backup_name(name);
        path = mem_asprintf("%s/%s", b->dir, name);
        if (!path)
                return log_oom();
        if (!b->bucket && rename(t->to, path) < 0) /* I1 */
                return log_error_errno(-errno, "Cannot rename %s to %s: %m", t->to, path);
        if (!b->bucket && fsync(b->dir_fd) < 0) /* I2 */
                return log_error_errno(-errno, "Cannot sync %s: %m", b->dir);

        b->has_new = true;
        r = delete_oldest(b, name, archive_reader_manifest(v.reader), t);
        return r < 0 ? r : show_verified(path, &v, t->form) ?: cold_objects_status(&v.objects);
}

int rotate_run(char **args, _unused_ size_t n_args, void *userdata) {
        const bool is_url = s3_is_url(args[0]);
        _cleanup_(mem_freep) char *dir =
                mem_strndup(args[0], is_url ? url_length(args[0]) : strlen(args[0]));
        _cleanup_(backups_done) struct backups b = { .dir = dir, .dir_fd = -EBADF };
        struct tool t = *(const struct tool *) userdata;
        _cleanup_(mem_freep) char *unverified = NULL;
        char name[BACKUP_NAME_MAX];
        int status, substitute = 0, r;

        backup_name(name);
        unverified = dir ? mem_asprintf("%s/%s", dir, is_url ? name : UNVERIFIED_NAME) : NULL;
        if (!unverified)
                return log_oom();
        r = is_url ? bucket_open(dir, &b.bucket, /* ret_key= */ NULL)
                   : (b.dir_fd = lock_directory(dir));
        if (r < 0)
                return r;
        if (!is_url && unlink(unverified) < 0 && errno != ENOENT)
                return log_error_errno(-errno, "Cannot delete %s: %m", unverified);

        t.to = unverified;
        status = create_archive(&t, CREATE_UNVERIFIED);
        if (t.is_cluster && status == -EREMOTE) { /* I6 */
                log_warning("Backing up only the shards of this node instead");
                substitute = EXIT_FAILED;
                t.is_cluster = false;
                status = create_archive(&t, CREATE_UNVERIFIED);
        }
        if (status != 0 && status != EXIT_PARTLY && (!is_url || status != -EBADMSG))
                return status;
        r = status < 0 ? status : accept_archive(&t, &b, name);
        if (is_url && !b.has_new && r == IO_BUCKET_FAILED)
                log_warning("Keeping %s, which could not be checked. No backup was deleted.",
                            unverified);
        else if (is_url && !b.has_new) /* I1 */
                (void) backups_delete(&b, name);
        return r < 0 || r == EXIT_FAILED ? r : substitute ?: r ?: status;
}
