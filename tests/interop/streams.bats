#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka Streams runs java/StreamsApp.java and java/StreamsSums.java. The orders arrive newest first, so that the results depend
# on stored state.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load exactly-once

# The event at second N has the key N % 3.
send_events() { seq "$2" "$3" | awk '{ print $1 % 3 ":" $1 }' | send_keyed "$1"; } # TOPIC FIRST LAST
priced() { seq "$1" 89 | awk '{ print $1, $1 < 45 ? "old" : "new" }'; }
paid() { seq "$1" 89 | awk '{ print $1, $1 }'; }
windows_are() { [ "$(drmq-recv windows -e | awk '{ n[$1] = $2 } END { for (w in n) print w "=" n[w] }' | sort -n | xargs)" = "$1" ]; }

# round FIRST WINDOWS sends 30 orders, and the payments for the 30 of the previous round.
round() {
        send_events orders "$1" $(($1 + 29))
        [ "$1" = 60 ] || send_events payments $(($1 + 30)) $(($1 + 59))
        eventually topic_has priced priced "$1"
        eventually topic_has paid paid $(($1 + 30))
        eventually windows_are "$2"
}

@test "windows, joins and a versioned store survive killed leaders, and are restored from their changelogs" {
        for topic in orders payments prices priced paid windows; do drmqctl topics create "$topic" --partitions 2; done
        printf '%s\n' {0,1,2}:{'0 old','45 new'} | send_keyed prices
        start streams "${kafka_java[@]}" StreamsApp "$PWD/state"
        # An order is joined only with the prices that have been processed.
        eventually topic_has shop-prices-changelog printf '%s\n' '0 old' '45 new'
        round 60 '60=20 80=10'
        without_leader orders round 30 '20=10 40=20 60=20 80=10'

        stop streams
        start streams "${kafka_java[@]}" StreamsApp "$PWD/empty-state"
        round 0 '0=20 20=20 40=20 60=20 80=10'

        send_events payments 0 14
        without_coordinator send_events payments 15 29
        eventually topic_has paid paid 0
        eventually group_is shop '.lag == 0'
}

start_sums() { start streams "${kafka_java[@]}" StreamsSums "$PWD/state"; }

@test "exactly_once_v2 writes each sum once while nodes and the application are killed" {
        create_topics numbers sums
        start_input numbers
        run_with_crashes sums streams start_sums
        has_once sums running_sums
}
