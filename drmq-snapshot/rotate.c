/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The verb "rotate" adds a backup to a directory and deletes the oldest ones. A timer can run it
 * unattended, because a failure never costs an existing backup.
 *
 *  I1  A file has the name of a backup only if it was read back and verified.
 *  I2  Nothing but the unverified archive is deleted before the new backup's name is synced.
 *  I3  The new backup is never deleted, even if the clock has been set back.
 *  I4  A backup is deleted only if it is known to be of the same cluster and node as the new one.
 *  I5  The newest backup of each shard is kept. A replica may have moved to a node without backups.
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
#include "drmq-snapshot/metadata.h"
#include "drmq-snapshot/tool.h"

#define UNVERIFIED_NAME "unverified.tar.zst"
#define DIGITS3 "[0-9][0-9][0-9]"
#define BACKUP_PATTERN                                                                             \
        "backup-[0-9][0-9]" DIGITS3 DIGITS3 "T" DIGITS3 DIGITS3 "." DIGITS3 "Z.tar.zst"
#define BACKUP_NAME_MAX 64u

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

/* The names sort by time. */
static void backup_name(char dest[static BACKUP_NAME_MAX]) {
        struct timespec now;
        struct tm tm;
        size_t n;

        (void) clock_gettime(CLOCK_REALTIME, &now);
        n = strftime(dest, BACKUP_NAME_MAX, "backup-%Y%m%dT%H%M%S", gmtime_r(&now.tv_sec, &tm));
        (void) snprintf(dest + n, BACKUP_NAME_MAX - n, ".%03ldZ.tar.zst", now.tv_nsec / 1000000);
}

static int is_backup(const struct dirent *entry) {
        return fnmatch(BACKUP_PATTERN, entry->d_name, 0) == 0;
}

/* The state of a pass over the backups, from the newest to the oldest. */
struct origin_check {
        const struct manifest *own;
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

        check->is_same = m->node_id == check->own->node_id &&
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

static int delete_oldest(int dir_fd,
                         const char *dir,
                         const char *new_name,
                         const struct manifest *own,
                         uint64_t n_keep) {
        struct origin_check check = { .own = own };
        struct dirent **entries;
        uint64_t n_kept = 1; /* I3 */
        int n, r = 0;

        note_shards(&check, own);
        n = scandirat(dir_fd, ".", &entries, is_backup, alphasort);
        if (n < 0)
                return log_error_errno(-errno, "Cannot list %s: %m", dir);
        while (n-- > 0) {
                const char *name = entries[n]->d_name;
                const int is_own = r == -ECANCELED || streq(name, new_name)
                                           ? 0
                                           : is_own_backup(dir, name, &check);

                if (is_own < 0)
                        r = is_own;
                else if (is_own > 0 && n_kept++ >= n_keep) {
                        if (check.new_shard != 0) /* I5 */
                                log_warning("Keeping %s/%s, because no newer backup here contains "
                                            "shard %" PRIu64 ". Delete it when another node's "
                                            "backups cover that shard.",
                                            dir,
                                            name,
                                            check.new_shard);
                        else if (unlinkat(dir_fd, name, 0) < 0)
                                r = log_error_errno(-errno, "Cannot delete %s/%s: %m", dir, name);
                        else
                                log_info("Deleted the old backup %s/%s", dir, name);
                }
                free(entries[n]);
        }
        free((void *) entries);
        return r;
}

/* Verifies the archive, and then makes it the newest backup. */
static int accept_archive(const struct tool *t, int dir_fd, const char *dir) {
        _cleanup_(archive_reader_freep) struct archive_reader *reader = NULL;
        _cleanup_(mem_freep) char *path = NULL;
        struct missing_shards missing;
        char name[BACKUP_NAME_MAX];
        int r;

        drop_cache(t->to);
        r = verify_archive(t->to, t, &reader, &missing);
        if (r < 0)
                return r;

        backup_name(name);
        path = mem_asprintf("%s/%s", dir, name);
        if (!path)
                return log_oom();
        if (rename(t->to, path) < 0) /* I1 */
                return log_error_errno(-errno, "Cannot rename %s to %s: %m", t->to, path);
        if (fsync(dir_fd) < 0) /* I2 */
                return log_error_errno(-errno, "Cannot sync %s: %m", dir);

        r = delete_oldest(dir_fd, dir, name, archive_reader_manifest(reader), t->n_keep);
        return r < 0 ? r : show_verified(path, archive_reader_manifest(reader), &missing, t->form);
}

int rotate_run(char **args, _unused_ size_t n_args, void *userdata) {
        _cleanup_(mem_freep) char *unverified = mem_asprintf("%s/" UNVERIFIED_NAME, args[0]);
        _cleanup_(fd_closep) int dir_fd = -EBADF;
        struct tool t = *(const struct tool *) userdata;
        int status, r;

        if (!unverified)
                return log_oom();
        dir_fd = lock_directory(args[0]);
        if (dir_fd < 0)
                return dir_fd;
        if (unlink(unverified) < 0 && errno != ENOENT)
                return log_error_errno(-errno, "Cannot delete %s: %m", unverified);

        t.to = unverified;
        status = create_archive(&t, /* is_quiet= */ true);
        if (status != 0 && status != EXIT_PARTLY)
                return status;
        r = accept_archive(&t, dir_fd, args[0]);
        return r < 0 ? r : status;
}
