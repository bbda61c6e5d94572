/* SPDX-License-Identifier: Apache-2.0 */
#include "io/storage.h"

#include <glob.h>
#include <linux/btrfs.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "io/io.h"

/* Missing from linux/magic.h, or from older versions of it. */
#define ZFS_MAGIC 0x2fc12fc1u
#define BCACHEFS_MAGIC 0xca451a4eu

/* Returns the magic number of the file system, or 0 if it is unknown. */
static uint32_t file_system_type(int fd) {
        struct statfs st;

        return fstatfs(fd, &st) < 0 ? 0 : (uint32_t) st.f_type;
}

/* Returns the sector size of the block device with the sysfs directory @dir, or 0 if it is unknown. */
static unsigned long device_sector_size(const char *dir) {
        /* A partition has no queue of its own; its parent has. */
        static const char *const queues[] = { "queue", "../queue" };

        for (size_t i = 0; i < ELEMENTSOF(queues); i++) {
                _cleanup_(mem_freep) char *path =
                        mem_asprintf("%s/%s/physical_block_size", dir, queues[i]);
                _cleanup_(mem_freep) char *text = NULL;

                if (path && fs_read_file(path, /* max= */ 4096, &text, NULL) >= 0)
                        return strtoul(text, NULL, 10);
        }
        return 0;
}

/* A btrfs can span several devices, and st_dev names none of them. Returns the largest size, or 0. */
static unsigned long btrfs_sector_size(int fd) {
        struct btrfs_ioctl_fs_info_args info = {};
        char pattern[80] = "/sys/fs/btrfs/";
        size_t n = strlen(pattern);
        unsigned long size = 0;
        glob_t devices;

        if (ioctl(fd, BTRFS_IOC_FS_INFO, &info) < 0)
                return 0;
        for (size_t i = 0; i < sizeof(info.fsid); i++)
                n += (size_t) snprintf(pattern + n,
                                       sizeof(pattern) - n,
                                       "%s%02x",
                                       i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "",
                                       info.fsid[i]);
        (void) snprintf(pattern + n, sizeof(pattern) - n, "/devices/*");

        if (glob(pattern, GLOB_NOSORT, NULL, &devices) != 0)
                return 0;
        for (size_t i = 0; i < devices.gl_pathc; i++)
                size = MAX(size, device_sector_size(devices.gl_pathv[i]));
        globfree(&devices);
        return size;
}

uint32_t storage_sector_size(int fd) {
        const uint32_t type = file_system_type(fd);
        unsigned long size = 0;
        struct stat st;
        char dir[64];

        if (type == TMPFS_MAGIC || type == RAMFS_MAGIC)
                return IO_SECTOR_BYTES;

        if (type == BTRFS_SUPER_MAGIC)
                size = btrfs_sector_size(fd);
        else if (fstat(fd, &st) >= 0) {
                (void) snprintf(dir,
                                sizeof(dir),
                                "/sys/dev/block/%u:%u",
                                major(st.st_dev),
                                minor(st.st_dev));
                size = device_sector_size(dir);
        }
        return size == IO_SECTOR_BYTES ? IO_SECTOR_BYTES : IO_SECTOR_BYTES_MAX;
}

int storage_disable_cow(int fd) {
        int flags = 0;

        if (file_system_type(fd) != BTRFS_SUPER_MAGIC)
                return 0;
        if (ioctl(fd, FS_IOC_GETFLAGS, &flags) < 0)
                return -errno;

        /* btrfs compresses only by copy-on-write, and rejects the two flags together. */
        flags = (flags | FS_NOCOW_FL) & ~(FS_COMPR_FL | FS_NOCOMP_FL);
        return ioctl(fd, FS_IOC_SETFLAGS, &flags) < 0 ? -errno : 0;
}

const char *storage_cow_name(int fd) {
        int flags = 0;

        switch (file_system_type(fd)) {
        case BTRFS_SUPER_MAGIC:
                return ioctl(fd, FS_IOC_GETFLAGS, &flags) >= 0 && flags & FS_NOCOW_FL ? NULL
                                                                                      : "btrfs";
        case ZFS_MAGIC:
                return "ZFS";
        case BCACHEFS_MAGIC:
                return "bcachefs";
        case NILFS_SUPER_MAGIC:
                return "NILFS";
        default:
                return NULL;
        }
}
