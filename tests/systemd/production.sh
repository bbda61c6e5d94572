#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Follows docs/production.md, and the other guides' commands for that cluster, on containers. This script has a network of
# its own, and is the machine of the application, the load balancer and Prometheus. It prints TAP.
set -Eeuo pipefail
cd "$(dirname "$0")/../.."
tree=$PWD

if [ "${1-}" != --inside ]; then
        prometheus=$(tests/lib/promtool.sh --fetch prometheus)
        exec unshare --net --mount --propagation private tests/systemd/production.sh --inside "$prometheus"
fi
prometheus=$2
umask 022
work=$(mktemp -d)
mount -t tmpfs tmpfs "$work"
mount -t tmpfs tmpfs /srv
cd "$work"
exec 3>&1 >log 2>&1

declare -A number=([a]=1 [b]=2 [c]=3 [d]=4) container=() init=()
token='' node='' n_passed=0 n_links=0 producers=()

# node_of MACHINE OTHER prints the machine's number, as the other one lists it.
node_of() { on "$2" 'drmqctl nodes' | awk -v host="/$1.example.org:" 'index($2, host) && $3 == "active" { print $1 }'; }

finish() {
        local status=$? name

        set +e
        if [ "$status" != 0 ]; then
                echo "not ok $((n_passed + 1)) - the next step of production.md"
                {
                        tail -n 40 log
                        for name in "${!init[@]}"; do on "$name" 'journalctl -q -n 15 -u "drmq*"'; done
                } | sed 's/^/# /'
        fi >&3
        touch stop
        jobs -p | xargs -r kill
        # "jobs" lists only the first process of a pipeline.
        [ "${#producers[@]}" -eq 0 ] || kill "${producers[@]}"
        wait
        cd / && umount -l "$work" && rmdir "$work"
}
trap finish EXIT
trap 'echo "Line $LINENO has failed"' ERR
trap 'exit 143' HUP INT TERM

passed() { printf 'ok %d - %s\n# after %d s\n' $((++n_passed)) "$1" $SECONDS >&3; }

await() {
        local deadline=$((SECONDS + 90 * ${DRMQ_TIME_FACTOR:-1}))

        until "$@"; do
                [ "$SECONDS" -lt "$deadline" ] || { echo "Timed out: $*" && return 1; }
                read -r -t 0.2 _ <> <(:) || true
        done
}

on() { # MACHINE COMMAND
        if [ "$1" = app ]; then
                timeout 180 env -i PATH="$PATH" HOME="$work" bash -ec "$2" </dev/null
                return
        fi
        timeout 180 nsenter --target "${init[$1]}" --mount --uts --ipc --net --pid --cgroup --root --wd -- \
                env -i -C /root PATH=/usr/sbin:/usr/bin bash -ec "$2" </dev/null
}

boot() { # MACHINE
        local pid link=veth$((++n_links))

        : >"$1.state"
        DRMQ_CONTAINER_ROOT=$work/root DRMQ_STORES='' setpriv --pdeathsig TERM "$tree/tests/systemd/container.sh" \
                sh -c 'echo booted; exec sleep infinity' > >(cat >"$1.state") 2> >(cat) 3>&- &
        pid=$!
        container[$1]=$pid
        await test -s "$1.state"
        pid=$(pgrep -P "$pid" -x unshare)
        until [ "$(<"/proc/$pid/comm")" = systemd ]; do pid=$(pgrep -o -P "$pid"); done
        init[$1]=$pid

        cp hosts "/proc/$pid/root/etc/hosts"
        ip link add "$link" up master switch type veth peer name eth0 address "02:00:00:00:00:0$1" netns "$pid"
        nsenter --target "$pid" --net sh -ec "ip address add 192.0.2.${number[$1]}/24 dev eth0; ip link set eth0 up"
}

switch_off() { # MACHINE...
        local name

        for name; do
                kill "${container[$name]}"
                wait "${container[$name]}" || true
                unset "init[$name]"
        done
}

section() { sed -nE "/^##+ $1/,/^##/ s/^ *//p" "$tree/docs/${2:-production}.md"; } # HEADING [PAGE]

# Runs a section's commands on the machines that their prompts name.
follow() { # HEADING [PAGE]
        local lines line machines name command

        mapfile -t lines < <(section "$@" | grep -E '^([a-d,]+|app)\$ ')
        [ "${#lines[@]}" -gt 0 ]
        for line in "${lines[@]}"; do
                machines=${line%%\$*} command=${line#* }
                command=${command/ NODE/ $node}
                # A container has no block devices.
                command=${command/LABEL=drmq \/var\/lib\/drmq ext4 nofail 0 2/tmpfs /var/lib/drmq tmpfs nofail,mode=755 0 0}
                for name in ${machines//,/ }; do
                        echo "$name\$ $command"
                        on "$name" "${command/ TOKEN/ $token}" >output || { cat output && return 1; }
                        tail -n 20 output
                        token=$(grep -oE 'drmq_[0-9a-f_]+\.[0-9A-F]{64}' output || echo "$token")
                        [ ! -e orders.out ] || await_progress
                done
        done
}

# Runs a runbook's commands that have no prompt, on b and with sudo.
follow_runbook() { # HEADING
        local commands

        commands=$(section "$1" runbooks | sed -nE 's/^(sudo )?((drmq|systemctl|journalctl).*)/sudo \2/p' | grep .)
        on b "set -x; $commands"
}

has_own_disk() { on "$1" 'findmnt -T /var/lib/drmq/node1 | grep ^/var/lib/drmq; systemctl show -P Requires drmqd@node1 | grep var-lib-drmq.mount'; }
use_sqs() { on app "AWS_CONFIG_FILE=/srv/shop/aws.config AWS_EC2_METADATA_DISABLED=true /usr/bin/python3 '$tree/tests/systemd/shop.py' sqs"; }
use_jobs() { on app "set -a; . /srv/shop/jobs.env; PYTHONPATH='$tree/clients/python' python3 -B '$tree/tests/systemd/shop.py' jobs"; }

has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
await_progress() {
        await has_lines orders.out $(($(wc -l <orders.out) + 1))
        await has_lines jobs.out $(($(wc -l <jobs.out) + 1))
}
has_all() { sort -u "$1.out" | cmp -s - "$1.in"; }
is_empty() { drmq-recv "$1" -e >left && [ ! -s left ]; }
generate() { perl -e '$| = 1; until (-e "stop") { printf "%0200d\n", ++$n for 1 .. 10; select undef, undef, undef, 0.1 }' | tee "$1.in"; }
prometheus_has() { curl -fsS --noproxy '*' -m 10 127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -en 'input.data.result != []' >/dev/null; }
node_pids() { for name in a b c; do on "$name" "echo $name \$(systemctl show -P MainPID drmqd@node1)"; done; }

echo 1..11 >&3
package=$(echo "$tree"/build/deb/drmq_*.deb)
"$tree/tests/systemd/minimal-root.sh" root "apt, dbus, sudo, systemd, $(dpkg-deb -f "$package" Depends)"
[ ! -e root/usr/bin/curl ]
dpkg-deb -R "$package" unpacked
mkdir root/root/new
dpkg-deb -Znone -b unpacked root/root
sed -i 's/^Version: .*/&+1/' unpacked/DEBIAN/control
dpkg-deb -Znone -b unpacked root/root/new
PATH=$work/unpacked/usr/bin:$PATH

echo '127.0.0.1 localhost drmq-test' >hosts
for name in a b c d; do echo "192.0.2.${number[$name]} $name.example.org"; done >>hosts
printf '%s\n' '192.0.2.4 e.example.org' '192.0.2.100 mq.example.org' >>hosts
mount --bind hosts /etc/hosts
ip link set lo up
ip link add switch up address 02:00:00:00:00:01 type bridge
ip address add 192.0.2.100/24 dev switch
for name in a b c; do boot "$name"; done

follow 'Put the data on its own disk'
# As in installing.md, two machines already run nodes of their own.
for name in a b; do on "$name" 'dpkg -i drmq_*.deb; systemctl enable --now drmqd@node1'; done
on a 'drmq-send early kept'
follow 'Create the cluster'
await on c 'drmqctl status'
on c 'drmqctl shards --json' | jq -es 'length >= 6 and all(.votes == "yes") and (group_by(.shard) | all(length == 3))'
on c 'drmqd --check-config; systemctl is-enabled drmqd@node1; systemctl is-enabled drmq-gateway@8443.socket'
on c 'cd /etc/drmq/node1.cluster
        openssl req -x509 -config /dev/null -key node.key -subj /CN=short -CA issuer.pem -days 5 -out short \
                -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:c.example.org
        mv short live/node.pem
        systemctl reload drmqd@node1; openssl x509 -in live/node.pem -checkend 5000000'
has_own_disk c
passed 'three machines form one cluster, and a node can renew its certificate'

follow 'Connect an application'
follow 'Add a load balancer'
follow 'Set up alerts'
on a 'tar -C /srv -c .' | tar -C /srv -x
section 'Add a load balancer' | sed -n '/^listen /,/^\x60/ { /^\x60/!p }' >haproxy.cfg
# HAProxy must accept a name that does not resolve. The empty network keeps the lookup from reaching a DNS server.
sed 's/c\.example\.org/gone.invalid/' haproxy.cfg >unresolved.cfg
grep -q gone.invalid unresolved.cfg
unshare --net /usr/sbin/haproxy -c -f unresolved.cfg
/usr/sbin/haproxy -db -n 500 -f haproxy.cfg &
sed -i 's/_interval: .*/_interval: 2s/' /srv/monitoring/prometheus.yml
"$prometheus" --config.file=/srv/monitoring/prometheus.yml --web.listen-address=127.0.0.1:9090 --storage.tsdb.path=metrics --log.level=warn &

set -a
# shellcheck source=/dev/null
. /srv/shop/drmq.env
set +a
touch orders.out jobs.out
generate orders | timeout 600 kcat -F /srv/shop/librdkafka.conf -E -P -t orders -X enable.idempotence=true &
producers=($!)
# The queue deletes its finished jobs, so a second topic shows that drmq-send stores each message once and in order.
drmqctl topics create shop-events
for topic in jobs shop-events; do
        generate "$topic" | timeout 600 drmq-send "$topic" --timeout 2min &
        producers+=($!)
done
kcat -F /srv/shop/librdkafka.conf -E -C -t orders -o beginning -uq >orders.out &
drmq-recv jobs -g workers --timeout 2min >jobs.out &
await prometheus_has 'sum(up) == 3'
await_progress
passed 'the clients and Prometheus connect with the written settings'

use_sqs
use_jobs
on a 'systemctl stop drmq-gateway@8443.socket drmq-gateway@8443'
use_sqs
use_jobs
await prometheus_has 'ALERTS{alertname="DrmqGatewayDown",instance="a.example.org:9093"}'
follow 'In a cluster' gateway
await on a 'drmqctl status'
passed 'SQS clients and the job library work without one gateway, whose loss is noticed'

follow 'Back up and drill'
for name in a b c; do
        await on "$name" 'drmqctl metrics | grep -c "^drmq_backup_last_success_timestamp_seconds.* [1-9]" | grep -x 2'
done
follow 'Restore a deleted topic'
[ "$(on b 'drmq-recv orders-restored -n 1')" = "$(head -n 1 orders.in)" ]
passed 'the backups pass their drills, and restore a topic'

follow Logins gateway
follow Prometheus monitoring
follow 'The first login' security
follow 'Renew a certificate' tls
follow 'Manual control' placement
on b 'drmq-send charges a b c; drmq-recv charges -g billing -n 1 --exec "exit 100" || [ $? = 1 ]'
await on b 'drmqctl dlq show billing charges | grep .'
for heading in 'A growing backlog' 'A poison message' 'A full disk' 'A lost node' 'A failing backup' Corruption; do
        follow_runbook "$heading"
done
passed 'the commands of the other guides and of the runbooks work'

switch_off a
await prometheus_has 'ALERTS{instance="a.example.org:9093"}'
await_progress
boot a
node=$(node_of a b)
follow 'Replace a lost machine'
await prometheus_has 'sum(up) == 3'
use_sqs
passed 'the loss of the first machine is noticed, and it is replaced under load'

follow 'Move existing data'
has_own_disk a
passed 'a node moves to another disk under load'

node_pids >before
follow Upgrade
node_pids >after
[ -z "$(comm -12 before after)" ]
touch stop
for pid in "${producers[@]}"; do wait "$pid"; done
producers=()
for topic in orders jobs; do await has_all "$topic"; done
for topic in orders shop-events; do drmq-recv "$topic" -e | cmp - "$topic.in"; done
await is_empty jobs
[ "$(on a 'drmq-recv early -e')" = kept ]
echo "# $(wc -l <orders.in) Kafka messages and $(wc -l <jobs.in) jobs" >&3
passed 'an upgrade under load loses nothing'

mkdir -p saved/{backups,etc}
on c 'systemctl start drmq-snapshot@node1'
on c 'tar -C /var/lib/drmq-backups/node1 -c .' | tar -C saved/backups -x
on c 'tar -C /etc/drmq -c .' | tar -C saved/etc -x
switch_off a b c
rm orders.out
for name in a b c; do boot "$name"; done
cp -r saved "/proc/${init[a]}/root/root"
follow 'Restore the cluster'
drmq-recv orders -e | cmp - orders.in
for name in a b c; do
        curl -fsS --noproxy '*' -m 60 --cacert /srv/shop/ca.pem -u "shop:$(</srv/shop/password)" "https://$name.example.org:8443/topics/orders"
        on "$name" 'systemctl is-active drmq-snapshot@node1.timer; systemctl is-active drmq-snapshot-drill@node1.timer'
done
await prometheus_has 'sum(up) == 3'
passed 'after the loss of all machines, the cluster is restored with its gateways and timers'

# This time, only the disk is lost.
on a 'systemctl stop drmqd@node1.socket drmqd@node1; mv /var/lib/drmq/node1 /var/lib/drmq/corrupt'
node=$(node_of a b)
follow 'Replace a lost machine'
boot d
follow 'Add a machine'
node=$(node_of c a)
follow 'Retire a machine'
switch_off c
await on a 'drmqctl status'
on a 'drmqctl shards --json' | jq -es 'all(.votes == "yes") and (group_by(.shard) | all(length == 3))'
use_sqs
use_jobs
follow 'Change a name'
on a 'drmqctl nodes' | grep e.example.org
follow Racks placement
follow 'Replicas per topic' placement
follow 'Reading from' placement
cmp <(sort output) orders.in
passed 'machines are emptied, added, retired, renamed and put in racks'

switch_off a d
follow 'A lost quorum' runbooks
boot d
on b 'drmqctl cluster token --json' | jq -r .token >token
on d "dpkg -i drmq_*.deb; drmqctl cluster join b.example.org $(<token)"
await on d 'drmqctl shards | grep -c "^1\s.*\syes\s" | grep -x 2'
drmq-recv orders -e | cmp - orders.in
use_jobs
passed 'after the loss of two machines, the survivor is recovered and grows again'
