/* SPDX-License-Identifier: Apache-2.0 */

/*
 * delay-switch MICROSECONDS NAMESPACE...: joins network namespaces, and delays each IPv4 packet between them. It
 * creates the TUN device "delayed" in each, which must get an address that ends in the namespace's position,
 * counted from 1. Unlike netem, it needs no kernel module besides tun.
 */
#include <err.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define PORTS_MAX 16
#define QUEUE_MAX 65536u
#define NSEC_PER_SEC INT64_C(1000000000)
/* The last byte of an IPv4 header's destination. */
#define HOST_POS 19

struct packet {
        int64_t due_nsec;
        size_t size;
        int fd;
        void *data;
};

static struct packet queue[QUEUE_MAX];
static unsigned head, tail;
static struct pollfd ports[PORTS_MAX];
static int n_ports;

static int64_t now_nsec(void) {
        struct timespec t;

        (void) clock_gettime(CLOCK_MONOTONIC, &t);
        return t.tv_sec * NSEC_PER_SEC + t.tv_nsec;
}

static int open_port(const char *namespace) {
        struct ifreq request = { .ifr_name = "delayed", .ifr_flags = IFF_TUN | IFF_NO_PI };
        char path[256];
        int fd;

        (void) snprintf(path, sizeof(path), "/run/netns/%s", namespace);
        fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd < 0 || setns(fd, CLONE_NEWNET) < 0)
                err(EXIT_FAILURE, "Cannot enter %s", path);
        (void) close(fd);
        fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
        if (fd < 0 || ioctl(fd, TUNSETIFF, &request) < 0)
                err(EXIT_FAILURE, "Cannot create a TUN device");
        return fd;
}

static void receive(int fd, int64_t delay_nsec) {
        static uint8_t data[65536];
        ssize_t n;

        while (tail - head < QUEUE_MAX && (n = read(fd, data, sizeof(data))) > HOST_POS) {
                void *copy;

                if (data[0] >> 4 != 4 || data[HOST_POS] == 0 || data[HOST_POS] > n_ports)
                        continue;
                copy = malloc((size_t) n);
                if (!copy)
                        err(EXIT_FAILURE, "Cannot queue a packet");
                queue[tail++ % QUEUE_MAX] = (struct packet){
                        .due_nsec = now_nsec() + delay_nsec,
                        .size = (size_t) n,
                        .fd = ports[data[HOST_POS] - 1].fd,
                        .data = memcpy(copy, data, (size_t) n),
                };
        }
}

/* Returns the time until the next packet is due. */
static int64_t deliver(void) {
        for (; head != tail; head++) {
                const struct packet *p = queue + head % QUEUE_MAX;
                const int64_t wait_nsec = p->due_nsec - now_nsec();

                if (wait_nsec > 0)
                        return wait_nsec;
                if (write(p->fd, p->data, p->size) < 0)
                        warn("A packet was lost");
                free(p->data);
        }
        return NSEC_PER_SEC;
}

int main(int argc, char **argv) {
        int64_t delay_nsec;

        if (argc < 4 || argc - 2 > PORTS_MAX)
                errx(2, "Usage: delay-switch MICROSECONDS NAMESPACE NAMESPACE...");
        delay_nsec = strtoll(argv[1], NULL, 10) * 1000;
        for (; n_ports < argc - 2; n_ports++)
                ports[n_ports] =
                        (struct pollfd){ .fd = open_port(argv[n_ports + 2]), .events = POLLIN };
        (void) puts("ready");
        (void) fflush(stdout);

        for (;;) {
                const int64_t nsec = deliver();
                const struct timespec wait = { nsec / NSEC_PER_SEC, nsec % NSEC_PER_SEC };

                if (ppoll(ports, (nfds_t) n_ports, &wait, NULL) < 0)
                        err(EXIT_FAILURE, "Cannot wait for packets");
                for (int i = 0; i < n_ports; i++)
                        if (ports[i].revents)
                                receive(ports[i].fd, delay_nsec);
        }
}
