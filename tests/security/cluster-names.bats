#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016 # the machines expand their own commands
#
# Names and addresses in "drmqctl cluster". Each machine has its own network, host name, /etc/hosts and processes.

load ../lib/drmq

setup() {
        unshare -rmnpuf true 2>/dev/null || skip 'there are no namespaces'
        top=$(mktemp -d /tmp/drmq-names.XXXXXX)
        cd "$top" || return
        echo 'hosts: files' >nsswitch.conf
        PATH=$PATH:/usr/sbin
        ca=$top/a/node1.cluster/ca.pem
        machines=(lan)
        boot lan unshare -r
        at lan sh -ec 'ip link add switch up type bridge
                ip address add 192.0.2.100/24 dev switch; ip address add 2001:db8::100/64 dev switch nodad'
}

teardown() {
        [ -n "${top-}" ] || return 0
        for name in "${machines[@]}"; do switch_off "$name"; done
        cd / && rm -rf "$top"
}

boot() { # NAME COMMAND...
        touch "$1.hosts"
        "${@:2}" -mnpuf --kill-child sh -ec 'mount --bind nsswitch.conf /etc/nsswitch.conf; mount --bind "$0.hosts" /etc/hosts
                read -r pid _ </proc/self/stat; mount -t proc none /proc; hostname "$0"; ip link set lo up
                echo "$pid" >"$0.pid"; tail -f /dev/null & wait' "$1" >"$1.log" 2>&1 3>&- &
        disown
        wait_until test -s "$1.pid"
}
switch_off() { [ ! -s "$1.pid" ] || { kill -KILL "$(<"$1.pid")" || true; } && rm -f "$1.pid"; }
at() { timeout 120 nsenter -t "$(<"$1.pid")" --preserve-credentials -U -m -n -p -u --wd="$top" "${@:2}" 3>&-; }

machine() { # NAME ADDRESS...
        machines+=("$1")
        boot "$1" nsenter -t "$(<lan.pid)" --preserve-credentials -U unshare
        nsenter -t "$(<lan.pid)" --preserve-credentials -U -n \
                ip link add "to-$1" up master switch type veth peer name eth0 netns "$(<"$1.pid")"
        at "$1" ip link set eth0 up
        move "$@"
}
move() { # NAME ADDRESS...
        at "$1" ip address flush dev eth0 scope global
        for address in "${@:2}"; do
                if [[ $address == *:* ]]; then
                        at "$1" ip address add "$address/64" dev eth0 nodad
                else
                        at "$1" ip address add "$address/24" dev eth0
                fi
        done
}

# Every machine gets these lines. As on Debian, its own name stands for 127.0.1.1 instead.
publish() { # LINE...
        for name in "${machines[@]}"; do
                printf '%s\n' '127.0.0.1 localhost' "127.0.1.1 $name.example.org $name" >"$name.hosts"
                printf '%s\n' "$@" | grep -v " $name.example.org\$" >>"$name.hosts" || true
        done
}

cluster() { at "$1" drmqctl cluster "${@:2}" --dir "$1"; }
on() { at "$1" drmqctl -b "unix:$top/$1/node1.sock" "${@:2}"; }
fails() { # PATTERN COMMAND...
        if "${@:2}" >error 2>&1; then return 1; fi
        grep -E -- "$1" error || { cat error && return 1; }
}
is_healthy() { on "$1" status >report || { head -n 1 report && false; }; }
addresses_are() { [ "$(on "$1" nodes --json | jq -r 'select(.state == "active") | .address' | sed 's|tls://||; s/:9093//' | xargs)" = "$2" ]; }
get() { at lan curl -fsS --noproxy '*' -m 30 -o /dev/null --cacert "$ca" -u "admin:$(<a/node1.cluster/admin.password)" "$@"; }
serves() { get "https://$1:9093/ready" "${@:2}" && get "https://$1:8443/topics" "${@:2}"; }
client() { at lan sh -ac '. app/drmq.env && exec "$@"' - "$@"; }
connect_client() {
        on a users add app --admin --no-password
        cluster a client app app >/dev/null
        client drmq-send orders before
}
client_works() { client drmq-send orders after && [ "$(client drmq-recv orders -e | xargs)" = 'before after' ]; }

@test "names work with 127.0.1.1, IPv6, several addresses and NAT, and a healthy cluster survives a loss" {
        machine a 192.0.2.1 2001:db8::1
        machine b 192.0.2.2 2001:db8::2
        machine c 192.0.2.3 2001:db8::3
        # A router owns the address of c's name. Its first address leads nowhere.
        at lan sh -ec 'ip address add 192.0.2.103/24 dev switch; echo 1 >/proc/sys/net/ipv4/ip_forward
                echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables || true
                nft "table ip nat {
                        chain in { type nat hook prerouting priority -100; ip daddr 192.0.2.103 dnat to 192.0.2.3; }
                        chain own { type nat hook output priority -100; ip daddr 192.0.2.103 dnat to 192.0.2.3; }
                        chain out { type nat hook postrouting priority 100; ct status dnat masquerade; }; }"'
        at a sh -c 'echo 1 >/proc/sys/net/ipv6/bindv6only'
        publish '192.0.2.1 a.example.org' '2001:db8::1 a.example.org' '2001:db8::2 b.example.org' \
                '192.0.2.100 c.example.org' '192.0.2.103 c.example.org'

        cluster a init --advertise a.example.org >token
        cluster b join a.example.org token
        cluster c join a.example.org token --bind 192.0.2.3
        wait_until is_healthy a
        addresses_are a 'a.example.org b.example.org c.example.org'
        serves a.example.org -4
        serves a.example.org -6
        for name in b.example.org c.example.org 192.0.2.3; do serves "$name"; done

        connect_client
        wait_until is_healthy b
        switch_off a
        client_works
}

@test "a name that does not lead to the node is reported" {
        machine a 192.0.2.1
        machine b 192.0.2.2
        machine c 192.0.2.3
        publish '192.0.2.1 a.example.org' '192.0.2.100 router.example.org'
        fails 'does not answer at router.example.org.*127.0.1.1' cluster a init --advertise router.example.org
        fails 'not an address of this machine' cluster a init --advertise a.example.org --bind 192.0.2.9
        cluster a init --advertise a.example.org >token

        # Only b knows its own name. It then joins by its address, with a certificate for both.
        fails 'b.example.org is unknown to a.example.org' cluster b join a.example.org token --advertise b.example.org
        [ ! -e b ]
        cluster b join a.example.org token
        addresses_are a 'a.example.org 192.0.2.2'
        serves b.example.org --connect-to ::192.0.2.2:

        # The first node knows c, but the second does not.
        echo '192.0.2.3 c.example.org' >>a.hosts
        fails 'c.example.org is unknown to node 2' cluster c join a.example.org token
        wait_until fails 'node 3 (does not answer|is unreachable)' on b status
        echo '192.0.2.3 c.example.org' >>b.hosts
        at c nft 'table ip wall { chain in { type filter hook input priority 0; ip saddr 192.0.2.2 tcp dport 9092 reject with tcp reset; }; }'
        fails 'from node 2 to c.example.org:9092 was refused' cluster c join a.example.org token
        at c nft flush ruleset
        cluster c join a.example.org token
        wait_until is_healthy b

        before=$(cat b/*.pid b/node1.cluster/live/node.pem b/node1.conf.d/*)
        fails 'Another server answers' cluster b address a.example.org
        fails 'Nothing was changed' cluster b address router.example.org
        fails 'unknown to node 1' cluster b address b.example.org
        [ "$before" = "$(cat b/*.pid b/node1.cluster/live/node.pem b/node1.conf.d/*)" ]

        # A certificate for another name is a problem on every node.
        openssl req -x509 -key c/node1.cluster/node.key -subj /CN=node -CA c/node1.cluster/issuer.pem -days 90 \
                -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:other.example.org -out c/node1.cluster/live/node.pem
        wait_until fails 'does not cover the name' on c status
        wait_until fails 'node 3 has .* unsuitable TLS certificate' on a status
        cluster c address
        wait_until is_healthy a
}

@test "one command gives a node another address or further names" {
        machine a 192.0.2.1
        machine b 192.0.2.2
        machine c 192.0.2.3
        publish
        cluster a init --advertise 192.0.2.1 >token
        for name in b c; do cluster "$name" join 192.0.2.1 token; done
        connect_client
        publish '192.0.2.1 first.example.org' '192.0.2.2 mq.example.org'

        fails 'keep the data.*cluster address 192.0.2.2:7000' cluster b join 192.0.2.1 token --advertise 192.0.2.2:7000
        fails 'cluster address first.example.org' cluster a init --advertise first.example.org
        [ "$(cluster a address first.example.org:7000 | xargs)" = 'first.example.org 192.0.2.1' ]
        serves first.example.org
        serves 192.0.2.1
        wait_until grep -x first.example.org:7000 c/node1.cluster/live/addresses

        fails certificate serves mq.example.org
        cluster b address --add-name mq.example.org
        cluster b join first.example.org token
        serves mq.example.org
        cluster b address --remove-name mq.example.org
        fails certificate serves mq.example.org

        move c 192.0.2.13
        cluster c address 192.0.2.13
        wait_until addresses_are a 'first.example.org 192.0.2.2 192.0.2.13'
        wait_until is_healthy a
        client_works
}

@test "all machines move at once" {
        machine a 192.0.2.1
        machine b 192.0.2.2
        publish
        cluster a init --advertise 192.0.2.1 >token
        cluster b join 192.0.2.1 token --bind 192.0.2.2
        at a drmq-send -b "unix:$top/a/node1.sock" orders kept

        move a 192.0.2.11
        move b 192.0.2.12
        peers=1:192.0.2.11:9092,2:192.0.2.12:9092
        fails 'not valid' cluster a address 192.0.2.11 --peers nonsense
        cluster a address 192.0.2.11 --peers $peers
        fails 'Choose another with --bind' cluster b address 192.0.2.12 --peers $peers
        cluster b address 192.0.2.12 --peers $peers --bind 192.0.2.12
        wait_until is_healthy a
        wait_until grep -x 192.0.2.11:9092 b/node1.cluster/live/addresses
        cluster b address
        [ ! -e b/node1.conf.d/52-moved.conf ]
        [ "$(at b drmq-recv -b "unix:$top/b/node1.sock" orders -e)" = kept ]
}

@test "an emptied node joins and restores although the list of a move is still in place" {
        machine a 192.0.2.1
        machine b 192.0.2.2
        machine c 192.0.2.3
        publish
        empty() { at "$1" sh -ec 'kill -KILL $(cat $0/drmqd.pid); flock $0/data/lock rm -r $0/data' "$1"; }
        cluster a init --advertise 192.0.2.1 >token
        for name in b c; do cluster "$name" join 192.0.2.1 token; done
        at a drmq-send -b "unix:$top/a/node1.sock" orders kept
        at a drmq-snapshot rotate -b "unix:$top/a/node1.sock" backups
        for name in b c; do cluster "$name" address --peers 1:192.0.2.1:9092,2:192.0.2.2:9092,3:192.0.2.3:9092; done
        wait_until is_healthy a

        empty c
        fails 'cluster that has moved' cluster c init --advertise 192.0.2.3
        wait_until fails 'node 3 is down' on a status
        cluster c join 192.0.2.1 token --replace 3
        wait_until is_healthy c

        for name in a c; do switch_off "$name"; done
        empty b
        cluster b restore backups --advertise 192.0.2.2
        [ "$(at b drmq-recv -b "unix:$top/b/node1.sock" orders -e)" = kept ]
}

@test "a node may not stop if clients could not use the others, and a gateway leaves a node that is cut off" {
        machine a 192.0.2.1
        machine b 192.0.2.2
        machine c 192.0.2.3
        publish
        cluster a init --advertise 192.0.2.1 >token
        for name in b c; do cluster "$name" join 192.0.2.1 token; done
        wait_until is_healthy a

        at a nft 'table ip pin { chain out { type filter hook output priority 0; oifname eth0 tcp dport 9093 reject with tcp reset; }; }'
        wait_until get https://192.0.2.1:8443/ready
        at a nft 'table ip wall { chain in { type filter hook input priority 0; tcp dport 9092 drop; tcp sport 9092 drop; }; }'
        wait_until on b topics create elected
        wait_until fails 503 get https://192.0.2.1:8443/ready
        # The gateway now uses the node that is cut off. Each failed check makes it choose again.
        at a nft delete table ip pin
        get 'https://192.0.2.1:8443/ready?[1-40]' -w '%{stderr}%{http_code}\n' >/dev/null 2>codes || true
        grep -qx 200 codes
        at a nft flush ruleset
        wait_until is_healthy a

        for name in b c; do at "$name" sh -c "kill \$(cat $name/drmq-gateway.pid)"; done
        wait_until fails 'No working gateway' on a node ok-to-stop
        wait_until on a node ok-to-stop 2
        cluster b address
        wait_until on a node ok-to-stop

        # The command reaches its own node without TLS.
        openssl req -x509 -key c/node1.cluster/node.key -subj /CN=node -CA c/node1.cluster/issuer.pem -days 90 \
                -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:other.example.org -out c/node1.cluster/live/node.pem
        wait_until fails 'unable to use node 3' on c node ok-to-stop 1
        wait_until on c node ok-to-stop
}

@test "an emptied node rejoins after the node that it first joined has left" {
        for n in a:1 b:2 c:3 d:4; do machine "${n%:*}" "192.0.2.${n#*:}"; done
        publish
        cluster a init --advertise 192.0.2.1 >token
        for name in b c d; do cluster "$name" join 192.0.2.1 token; done
        at a drmq-send -b "unix:$top/a/node1.sock" orders kept
        grep -x join=192.0.2.1:9092 b/node1.conf.d/50-cluster.conf
        on b node remove 1 --yes
        wait_until addresses_are b '192.0.2.2 192.0.2.3 192.0.2.4'
        wait_until is_healthy b
        fails 'was removed or replaced' cluster a join 192.0.2.2 token
        switch_off a

        at b sh -ec 'kill -KILL $(cat b/drmqd.pid); flock b/data/lock rm -r b/data
                drmqd --config b/node1.conf >>b/drmqd.log 2>&1 &'
        wait_until grep 'Node 2 rejoined with an empty disk' ./*/drmqd.log
        wait_until is_healthy b
        [ "$(at b drmq-recv -b "unix:$top/b/node1.sock" orders -e)" = kept ]
}
