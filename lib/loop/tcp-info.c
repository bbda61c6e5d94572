/* SPDX-License-Identifier: Apache-2.0 */

/* This is a file of its own because glibc's struct tcp_info lacks the fields, and conflicts with the kernel's. */

#include <linux/tcp.h>
#include <netinet/in.h>

#include "loop/stream.h"

struct io_segments socket_segments(int fd) {
        struct tcp_info info = {};
        socklen_t n = sizeof(info);

        if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &n) < 0)
                return (struct io_segments){};
        /* A retransmission that the peer reports as a duplicate was caused by a late acknowledgement. */
        return (struct io_segments){
                .n_sent = info.tcpi_data_segs_out,
                .n_lost = info.tcpi_total_retrans -
                          MIN(info.tcpi_total_retrans, info.tcpi_dsack_dups),
                .rtt_usec = info.tcpi_min_rtt,
        };
}
