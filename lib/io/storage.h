/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Properties of the Linux device and file system that hold a file: the physical sector size, and
 * copy-on-write. The log depends on both, because it overwrites preallocated space next to
 * acknowledged data. These functions block and keep no state; the log reaches them through io/io.h.
 */

#include "base/macro.h"

/* Returns IO_SECTOR_BYTES if the device that holds @fd has physical sectors of that size, or if the
 * file is in memory. Returns IO_SECTOR_BYTES_MAX, which is safe for both, for any other device and if the
 * device cannot be identified. */
uint32_t storage_sector_size(int fd);

/* Makes btrfs overwrite in place the files that are created below the directory @fd from now on.
 * Does nothing on other file systems. Return: 0; the errors of ioctl(2). */
int storage_disable_cow(int fd);

/* Returns the name of the file system if it needs free space to overwrite the file @fd, else NULL. */
const char *storage_cow_name(int fd);
