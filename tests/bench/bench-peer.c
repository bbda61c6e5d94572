/* SPDX-License-Identifier: Apache-2.0 */
/*
 * drmq-bench for other brokers: the same load generator, options and report.
 *
 *     bench-peer beanstalkd|nats|rabbitmq|redis -b 127.0.0.1:PORT[,...] VERB TOPIC [OPTION]...
 *
 * recv and queue need -n, the number of messages in the topic. The options that configure libdrmq (--linger,
 * --batch, --node, TLS and logins) do not apply.
 */

#include <unistd.h>

#include "base/fs.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "cli/options.h"
#include "drmq-bench/report.h"
#include "tests/bench/peers/wire.h"

int main(int argc, char **argv) {
        static const struct protocol *const protocols[] = {
                &beanstalkd_protocol, &nats_protocol, &rabbitmq_protocol, &redis_protocol
        };
        static struct plan plan;
        static struct load load = { .plan = &plan, .driver = &wire_driver };
        const struct protocol *protocol = NULL;
        int r;

        log_setup("bench-peer", LOG_INFO);
        fs_raise_nofile();
        for (size_t i = 0; argc > 1 && i < ELEMENTSOF(protocols); i++)
                if (streq(argv[1], protocols[i]->name))
                        protocol = protocols[i];
        if (!protocol) {
                log_error("The first argument must be beanstalkd, nats, rabbitmq or redis");
                return EXIT_USAGE;
        }
        r = plan_parse(argc - 1, argv + 1, &plan);
        if (r < 0)
                return options_exit_code(r);
        if (!(protocol->workloads & 1u << plan.workload)) {
                log_error("The workload %s is not available for %s", plan.verb, protocol->name);
                return EXIT_USAGE;
        }
        if (plan.n_producers == 0 && plan.count == COUNT_UNLIMITED) {
                log_error("%s needs -n", plan.verb);
                return EXIT_USAGE;
        }

        load.userdata = (void *) protocol;
        load.run_id = (uint64_t) getpid();
        load.limit = plan.count;
        r = load_run(&load);
        if (r >= 0)
                r = report_print(&load, NULL);
        load_done(&load);
        return exit_code_of(r);
}
