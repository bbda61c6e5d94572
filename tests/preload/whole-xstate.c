/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Loaded with LD_PRELOAD, this lets User-Mode Linux 6.1 run on processors with AMX. It saves only the first 2,696 bytes of
 * the extended registers, but the host restores them only as a whole. The guests do not use the rest, so it is zero.
 */
#include <elf.h>
#include <errno.h>
#include <stdarg.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* User-Mode Linux has small stacks, and only one thread that traces. */
static char registers[1 << 16];
static size_t whole_size;

static long set_xstate(pid_t pid, const struct iovec *part) {
        struct iovec whole = { registers, whole_size ?: sizeof(registers) };

        if (whole_size == 0) {
                if (syscall(SYS_ptrace, PTRACE_GETREGSET, pid, NT_X86_XSTATE, &whole) < 0)
                        return -1;
                whole_size = whole.iov_len;
                memset(registers, 0, sizeof(registers));
        }
        memcpy(registers, part->iov_base, part->iov_len < whole_size ? part->iov_len : whole_size);
        return syscall(SYS_ptrace, PTRACE_SETREGSET, pid, NT_X86_XSTATE, &whole);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the names in ptrace.h are reserved */
__attribute__((visibility("default"))) long ptrace(enum __ptrace_request request, ...) {
        void *address, *data;
        long word = 0;
        va_list ap;
        pid_t pid;

        va_start(ap, request);
        pid = va_arg(ap, pid_t);
        address = va_arg(ap, void *);
        data = va_arg(ap, void *);
        va_end(ap);

        if (request == PTRACE_SETREGSET && (long) address == NT_X86_XSTATE)
                return set_xstate(pid, data);
        errno = 0; /* a caller tells a word of -1 from an error by it */
        if (request == PTRACE_PEEKTEXT || request == PTRACE_PEEKDATA || request == PTRACE_PEEKUSER)
                return syscall(SYS_ptrace, request, pid, address, &word) < 0 ? -1 : word;
        return syscall(SYS_ptrace, request, pid, address, data);
}
