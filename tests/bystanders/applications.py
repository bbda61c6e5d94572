# SPDX-License-Identifier: Apache-2.0
"""The bystanders. Each function starts the programs of one, and tells it which numbers to send."""
import json
import sys
import time
from dataclasses import dataclass, replace
from typing import Callable

import issuer
from cluster import TOP, until
from disaster import backs_up_clusters
from observer import PREVIOUS, PROGRAMS, RELEASE

BYSTANDERS = {}


@dataclass(frozen=True)
class Bystander:
    name: str
    start: Callable
    period: float = 1  # seconds between two bursts of numbers
    burst: int = 1
    backlog: int = 12  # it gets no further numbers while so many have not arrived
    line: Callable = str  # how a number is written to the producer
    baseline: float = 0  # how long a number takes on purpose
    exactly_once: bool = False  # even a kill must not repeat a number, though it may repeat its parts
    in_order: bool = False  # number N goes to partition N % 3, and each partition arrives in order
    is_idle: bool = False  # it gets its first number only after the next event
    is_previous: bool = False
    is_optional: bool = False  # it runs only if it is named


def bystander(also_previous=False, **options):
    """also_previous: a second row, previous_NAME, runs the same programs with the previous release's clients."""
    def register(start):
        row = BYSTANDERS[start.__name__] = Bystander(start.__name__, start, **options)
        if also_previous:
            BYSTANDERS[f"previous_{row.name}"] = replace(row, name=f"previous_{row.name}", is_previous=True)
        return start
    return register


def spread(number):
    return json.dumps({"partition": number % 3, "value": str(number)})


def send(app, topic):
    app.start("drmq-send", topic, "--json", is_fed=True)


REPORT_JOB = 'read -r n; echo "$n $DRMQ_DELIVERY" >report'


# ---- The tools ----

@bystander(also_previous=True, period=0.5, line=spread, exactly_once=True, in_order=True)
def pipe(app):
    send(app, topic := app.topic())
    app.start("drmq-recv", topic)


@bystander(line=spread)
def group_pipe(app):
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", app.group, "-f", r"%v %d\n")


@bystander(period=4, backlog=2)
def backlog_reader(app):
    """For each number, it reads a whole backlog of small batches in interleaved partitions."""
    topic = app.topic(partitions=12)
    values = "".join(f"{n:0600}\n" for n in range(3000))
    (app.directory / "values").write_text(values)
    app.cluster.run("drmq-send", "-b", app.cluster.running()[0].socket, topic, "--partitioner", "round-robin",
                    "--batch", "1K", input=values)
    app.start("sh", "-c", f'while read -r n; do until drmq-recv {topic} -e >got; do echo "error $n"; sleep 1; done; '
              'LC_ALL=C sort got | cmp - values >&2 || exit; echo "$n"; done', is_fed=True)


@bystander(line=spread)
def declared_group(app):
    """The workers start only after another group has finished the first job."""
    topic = app.topic()
    app.cluster.ctl("topics", "alter", topic, "--cleanup", "acked", "--group", app.group)
    send(app, topic)
    app.start("sh", "-c", f"drmq-recv {topic} -g {app.group}-audit -n 1 >/dev/null && "
              f"exec drmq-recv {topic} -g {app.group} -f '%v %d\\n'")


@bystander(line=spread)
def single_sign_on(app):
    """Its rights come from a group of the second issuer."""
    topic, token = app.topic(), app.directory / "token"
    token.touch(0o600)
    token.write_text(issuer.token(app.cluster, sub="zoë", groups=[app.name]))
    app.cluster.ctl("acl", "add", f"Group:oidc2:{app.name}", "allow", "read,write",
                    "--topic", topic, "--group", app.group)
    login = {"DRMQ_TOKEN_FILE": str(token), "DRMQ_USER": "", "DRMQ_PASSWORD_FILE": ""}
    app.start("drmq-send", topic, "--json", environment=login, is_fed=True)
    app.start("drmq-recv", topic, "-g", app.group, "-f", r"%v %d\n", environment=login)


@bystander(also_previous=True, line=spread)
def ordered_group(app):
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", app.group, "--ordered")


@bystander(also_previous=True, line=spread)
def command(app):
    """Some job is always running, and the first one runs until the end."""
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", app.group, "-P", 6, "--exec",
              f'{REPORT_JOB}; [ "$n" != 1 ] || exec flock -s gate true; exec sleep 1.5')


@bystander(line=spread, baseline=1.2)
def watched_command(app):
    """The worker keeps asking for cancellations, and no event may end a command or raise its attempt."""
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", app.group, "-P", 6, "--end-cancelled", "--feed", "arg", "--exec",
              'sleep 1.2; echo "$1 $DRMQ_ATTEMPT" >report')


@bystander(line=spread, baseline=0.4)
def retried_command(app):
    """Each job fails twice, so that it takes turns with new ones and has its start confirmed."""
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", app.group, "--tries", 20, "--backoff", "200ms:200ms", "--exec",
              'read -r n; echo >>"$n"; [ "$(wc -l <"$n")" -ge 3 ] && echo "$n" >report')


@bystander(period=3, baseline=1)
def filtered_retry(app):
    """Each number has two jobs that die with different errors. A filter must retry one of them, and never the other."""
    topic = app.topic()
    app.cluster.ctl("groups", "alter", app.group, "--breaker", "off")
    app.start("sh", "-c", 'while read -r n; do for job in "$n" "spared-$n"; do '
              f'until drmq-send {topic} --id "job-$job" -k "$n" "$job"; do echo "error $n"; sleep 1; done; done; '
              'until sleep 0.5; [ -e "ran-$n" ]; do [ ! -e "died-$n" ] || '
              f'drmqctl dlq retry {app.group} {topic} --error "outage $n." --yes >&2 || echo "error $n"; '
              'done; done', is_fed=True)
    # A retried letter has a new offset, unlike a job that is delivered again after a kill.
    app.start("drmq-recv", topic, "-g", app.group, "--exec",
              'read -r n; [ -s "died-$n" ] || echo "$DRMQ_OFFSET" >"died-$n"; read -r first <"died-$n"; '
              '[ "$first" != "$DRMQ_OFFSET" ] || { echo "outage $n." >&2; exit 100; }; '
              'echo "$n" >report; : >"ran-$n"')


@bystander(period=3)
def job_ids(app):
    """Each job looks itself up by its id."""
    topic = app.topic()

    def run(numbers, report):
        for n in map(int, numbers):
            done = app.cluster.run("drmq-send", topic, "--id", f"job-{n}", n, check=False,
                                   environment=app.cluster.variables("drmq.env"))
            if done.returncode:
                report(f"error {n}: drmq-send exits with {done.returncode}: {done.stderr}")
                report(f"unsure {n}")

    app.start_thread(run)
    app.start("drmq-recv", topic, "-g", app.group, "-P", 4, "--exec",
              f'read -r n; found=$(drmqctl jobs show {topic} "job-$n" 2>&1 | head -n 1);'
              ' [ "${found##*[!0-9:]}" = "$DRMQ_PARTITION:$DRMQ_OFFSET" ] || echo "error $n: $found" >report;'
              ' echo "$n $DRMQ_DELIVERY" >report')


@bystander(period=3)
def jobs_wait(app):
    """Odd numbers wait for the topic, and even ones for their job. No wait may fail, or end before the job has run."""
    topic = app.topic()
    app.start("sh", "-c", f'while read -r n; do until drmq-send {topic} --id "job-$n" -k "$n" "$n"; '
              'do echo "error $n"; sleep 1; done; job=job-$n; [ $((n % 2)) = 0 ] || job=; '
              f'drmqctl jobs wait {topic} $job && [ -e "ran-$n" ] || echo "error $n: the wait has failed"; '
              'echo "$n"; done', is_fed=True)
    app.start("drmq-recv", topic, "-g", app.group, "--exec", 'read -r n; sleep 0.5; : >"ran-$n"')


@bystander(period=3)
def reused_ids(app):
    """Jobs share one id, each with another key. A send returns the last job while that is unfinished."""
    topic = app.topic()

    def run(numbers, report):
        last = None
        for n in map(int, numbers):
            command = "drmq-send", topic, "--id", "shared", "--until-finished", "--offsets", "-k", n, n
            variables = app.cluster.variables("drmq.env")
            while (done := app.cluster.run(*command, check=False, environment=variables)).stdout == last:
                time.sleep(0.1)
            last = done.stdout or last
            if done.returncode:
                report(f"error {n}: drmq-send exits with {done.returncode}: {done.stderr}")
                report(f"unsure {n}")

    app.start_thread(run)
    app.start("drmq-recv", topic, "-g", app.group, "-P", 4, "--exec", 'read -r n; echo "$n $DRMQ_DELIVERY" >report')


def send_atomically(app, topic, *options):
    def run(numbers, report):
        while lines := [line.decode() for _, line in zip(range(3), numbers)]:
            done = app.cluster.run("drmq-send", topic, "--json", "--atomic", *options, input="".join(lines),
                                   check=False, environment=app.cluster.variables("drmq.env"))
            if done.returncode:
                values = [json.loads(line)["value"] for line in lines]
                report(f"error {values[0]}: drmq-send exits with {done.returncode}: {done.stderr}")
                report(" ".join(["unsure", *values]))

    app.start_thread(run)


@bystander(period=2, burst=3, line=spread, exactly_once=True)
def atomic(app):
    send_atomically(app, topic := app.topic())
    app.start("drmq-recv", topic)


@bystander(period=2, burst=3, line=spread, baseline=0.5)
def atomic_delayed(app):
    send_atomically(app, topic := app.topic(), "--delay", "500ms")
    app.start("drmq-recv", topic, "-g", app.group)  # a new leader can raise the delivery count without using an attempt


@bystander(also_previous=True, line=spread, exactly_once=True)
def pipeline(app):
    send(app, source := app.topic())
    target = app.topic("-out", beside=source)
    app.start("drmq-recv", source, "-g", app.group, "--to", target, "-P", 2, "--exec",
              'read -r n; echo "$n.command $DRMQ_DELIVERY" >report; echo "$n"')
    app.start("drmq-recv", target)


@bystander(line=spread, exactly_once=True)
def ordered_pipeline(app):
    send(app, source := app.topic())
    app.start("drmq-recv", source, "-g", app.group, "--ordered", "--to", target := app.topic("-out"), "--exec",
              'read -r n; echo "$n.command" >report; echo "$n"')
    app.start("drmq-recv", target)


@bystander(line=spread, exactly_once=True, is_idle=True)
def idle_pipeline(app):
    """Nothing has tied its output to its input yet, so a split can separate them."""
    pipeline(app)


@bystander(period=2, burst=3, line=spread, baseline=0.5)
def limited_group(app):
    """Each burst has a job for every partition, and the worker could run them all at once."""
    send(app, topic := app.topic())
    app.cluster.ctl("groups", "alter", app.group, "--concurrency", 1)
    app.start("drmq-recv", topic, "-g", app.group, "-P", 4, "--exec",
              f'{REPORT_JOB}; flock -n running sleep 0.25 || echo "error $n: it ran beside another job" >report')


@bystander(period=2, line=spread)
def paused_group(app):
    """A second group was paused before the topic existed, and must never run one of its jobs."""
    paused, first = f"{app.group}-paused", app.topic("-first", 1)
    app.cluster.run("drmq-recv", first, "-g", paused, "-e", environment=app.cluster.variables("drmq.env"))
    app.cluster.ctl("groups", "pause", paused)
    send(app, topic := app.topic())
    app.start("drmq-recv", topic, "-g", paused, "-f", r"error %v: it ran during the pause\n")
    app.start("drmq-recv", topic, "-g", app.group, "-f", r"%v %d\n")


@bystander(exactly_once=True)
def schedule(app):
    """The numbers are the seconds at which it was due. It may leave some out if it counts them as missed."""
    def on_line(line):
        headers = json.loads(line)["headers"]
        if headers["drmq-schedule"] != topic:
            alone.add(headers["drmq-schedule-time"])
            if len(alone) > 1:
                app.record("error 0: a schedule without overlap has fired while its job was unfinished")
            return
        due = int(headers["drmq-schedule-time"]) // 1000
        for n in range(max(app.fed, default=due - 1) + 1, due + 1):
            app.expect(n, n - time.time() + time.monotonic())
        for n in range(due - int(headers.get("drmq-schedule-missed", 0)), due + 1):
            if n in app.fed:
                app.record(str(n))

    app.on_line, topic = on_line, app.topic("", 1)
    app.cluster.run("drmqctl", "schedules", "add", topic, topic, "--every", "1s",
                    environment=app.cluster.variables("drmq.env"))
    alone = set()  # the topic has no workers, so this schedule may fire only once
    app.cluster.run("drmqctl", "schedules", "add", f"{topic}-alone", topic, "--every", "1s", "--no-overlap",
                    environment=app.cluster.variables("drmq.env"))
    app.start("drmq-recv", topic, "--json")


def start_standby(app, topic, groups="!*"):
    """Also starts the topic's sender. Returns the address of the standby."""
    standby = f"unix:{app.directory}/socket"
    login = app.cluster.variables("drmq.env")
    copy = ["drmq-mirror", "-b", standby, "--topics", topic, "--from", "drmq://" + login["DRMQ_BROKERS"],
            "--from-ca", login["DRMQ_CA"], "--from-user", "shop", "--from-password-file", login["DRMQ_PASSWORD_FILE"]]
    app.start("drmqd", "--node", app.name, "--data-dir", "standby", "--port", 0, "--listen", standby, settings=None)
    until((app.directory / "socket").exists, "the standby to listen", 0.05)
    app.cluster.run(*copy, "--groups", "!*", "-e")
    send(app, topic)
    app.start(*copy, "--groups", groups, settings=None, reports=False)
    return standby


@bystander(line=spread, exactly_once=True, in_order=True)
def mirror(app):
    topic = app.topic()
    app.start("drmq-recv", "-b", start_standby(app, topic), topic, settings=None)


@bystander(line=spread, period=2, baseline=1)
def standby_progress(app):
    """A number arrives when the standby knows that its job is finished."""
    topic = app.topic()
    standby = start_standby(app, topic, app.group)
    app.start("drmq-recv", topic, "-g", app.group, reports=False)
    app.start("drmq-recv", topic, "-g", "observer", "--exec",
              f'until drmqctl jobs show {topic} "$DRMQ_PARTITION:$DRMQ_OFFSET" --group {app.group} --json | '
              """grep -q '"state":"gone"'; do sleep 1; done; read -r n; echo "$n" >report""",
              settings=None, environment={"DRMQ_BROKERS": standby})


@bystander(period=3, backlog=1)
def backup(app):
    """Backs up the cluster through each machine in turn, except for one whose node the operator is stopping."""
    whole = ["--cluster"] * backs_up_clusters(app.cluster)

    def take(number, report):
        machines = app.cluster.running()
        for machine in machines[number % len(machines):] + machines:
            if machine.in_use.acquire(blocking=False):
                break
        else:
            return report(f"unsure {number}")
        try:
            done = app.cluster.run("drmq-snapshot", "rotate", *whole, "-b", machine.socket, "--keep", 1,
                                   app.directory / str(machine.id), check=False)
        finally:
            machine.in_use.release()
        if done.returncode == 0 or (done.returncode == 7 and not whole):
            return report(number)
        report(f"error {number}: the backup of {machine} exits with {done.returncode}: {done.stderr}")
        report(f"unsure {number}")

    app.start_thread(lambda numbers, report: [take(int(line), report) for line in numbers])


# ---- Kafka clients ----

def kafka(app, role, *topics):
    app.start_python("with_kafka.py", role, app.cluster.settings / "librdkafka.conf", app.group, *topics)


@bystander(period=0.5, exactly_once=True, in_order=True)
def kafka_producer(app):
    kafka(app, "produce", topic := app.topic())
    app.start("drmq-recv", topic)


@bystander(exactly_once=True)
def kafka_transactions(app):
    kafka(app, "transform", app.topic(), target := app.topic("-out"))
    app.start("drmq-recv", target)


@bystander()
def kafka_classic_group(app):
    kafka(app, "classic", app.topic())


@bystander()
def kafka_consumer_group(app):
    kafka(app, "consumer", app.topic())


@bystander(baseline=1)
def kafka_share_group(app):
    kafka(app, "share", app.topic())


@bystander(is_optional=True)
def java(app):
    """It needs `make kafka-jars`."""
    app.start("java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
              "-cp", TOP / "build/kafka/*", PROGRAMS / "WithJava.java", app.cluster.settings / "client.properties",
              app.group, app.topic(), is_fed=True)


@bystander(is_optional=True)
def kafkajs(app):
    """It needs `make deps-kafka`."""
    app.start("node", PROGRAMS / "with-kafkajs.cjs", app.cluster.settings / "kafkajs.cjs", app.group, app.topic(),
              environment={"NODE_PATH": str(TOP / "build/kafka-node/node_modules")}, is_fed=True)


# ---- Clients of the gateways ----

@bystander(baseline=0.5)
def http(app):
    app.start_python("with_http.py", app.cluster.url("producer"), app.cluster.url("consumer"), app.group, app.topic(),
                     settings="jobs.env")


@bystander(baseline=0.5)
def sqs(app):
    """It swaps the load balancers, so a machine that vanishes takes a long poll of `sqs` and a send of `http`."""
    app.start_python("with_sqs.py", app.cluster.url("consumer"), app.cluster.url("producer"), f"shop-{app.name}",
                     settings=None, environment={"AWS_CONFIG_FILE": str(app.cluster.settings / "aws.config"),
                                                 "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
                                                 "AWS_EC2_METADATA_DISABLED": "true"})
    app.topics = [f"shop-{app.name}"]


def library(app, role):
    """The options of a program that uses a job library. It creates its queue itself."""
    urls = app.cluster.variables("jobs.env")["DRMQ_URL"].split(",")
    app.topics = [f"shop-{app.name}"]
    return {"settings": "jobs.env", "environment": {
        "DRMQ_URL": ",".join(urls if role == "producer" else urls[::-1]), "QUEUE": f"shop-{app.name}",
        "PYTHONPATH": f"{PREVIOUS if app.is_previous else TOP}/clients/python:{PROGRAMS}",
        "LIBRARY": f"{TOP}/build/bystanders/node-{RELEASE}" if app.is_previous else f"{TOP}/build/clients/node/dist"}}


@bystander(also_previous=True, period=2, baseline=0.7)
def python_tasks(app):
    app.start_python("tasks.py", **library(app, "producer"))
    app.start(sys.executable, "-m", "drmq", "tasks", "--processes", 1, "--concurrency", 4, **library(app, "consumer"),
              reports=False)


@bystander(also_previous=True, period=2, baseline=0.7)
def node_tasks(app):
    worker = library(app, "consumer")
    app.start("node", PROGRAMS / "tasks.cjs", is_fed=True, **library(app, "producer"))
    app.start("node", worker["environment"]["LIBRARY"] + "/command.js", PROGRAMS / "tasks.cjs",
              "--processes", 1, "--concurrency", 4, **worker, reports=False)


@bystander(period=2, baseline=1)
def async_app(app):
    app.start_python("async_app.py", **library(app, "producer"))
    app.start(sys.executable, "-m", "drmq", "async_app", "--processes", 1, **library(app, "consumer"), reports=False)


@bystander(period=2)
def on_dead(app):
    app.start_python("on_dead.py", **library(app, "producer"))
    app.start(sys.executable, "-m", "drmq", "on_dead", "--processes", 1, **library(app, "consumer"), reports=False)


@bystander(period=0.5, exactly_once=True, in_order=True)
def follow_ups(app):
    options = library(app, "producer")
    app.topics = []
    app.topic()
    target = app.topic("-next")
    app.cluster.ctl("groups", "alter", app.group, "--per-key", 1)
    app.start_python("follow_ups.py", app.group, target, **options)
    app.start("drmq-recv", target)


@bystander(period=2)
def outbox(app):
    app.start_python("outbox.py", **library(app, "producer"))
    app.start(sys.executable, "-m", "drmq", "outbox", "--processes", 1, **library(app, "consumer"), reports=False)


@bystander(period=0.5)
def progress(app):
    app.start_python("progress.py", **library(app, "producer"))


def on_three_partitions(app, program):
    options = library(app, "producer")
    app.topics = []
    app.topic()
    app.start_python("job_control.py", program, app.group, **options)


@bystander(period=2, baseline=0.4)
def replaced_jobs(app):
    on_three_partitions(app, "replace")


@bystander(period=2, baseline=0.2)
def next_runs_with_shared_ids(app):
    on_three_partitions(app, "next_run")
    app.cluster.ctl("topics", "alter", *app.topics, "--dedup-scope", "topic")


@bystander(period=2, baseline=0.4)
def snoozed_jobs(app):
    on_three_partitions(app, "snooze")


@bystander(period=2, burst=3, baseline=0.5)
def limited_queue(app):
    on_three_partitions(app, "limit")


@bystander(period=2, baseline=0.5)
def fair_turns(app):
    app.cluster.ctl("groups", "alter", app.group, "--fair")
    on_three_partitions(app, "take_turns")


@bystander(baseline=0.6)
def history(app):
    options = library(app, "producer")
    app.topics = []
    app.topic()
    app.start_python("history.py", **options)
