# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the exactly-once tests. Input arrives throughout a test, so that failures interrupt open transactions.
# Load interop first.

# create_topics TOPIC... spreads the topics, and the transactional ids, over three shards.
create_topics() {
        local topic

        for _ in 2 3; do cluster_until "$limit" drmqctl shards add --replicas 3; done
        for topic; do drmqctl topics create "$topic" --partitions 6; done
        drmqctl topics describe "$1" --json | jq -e '[.partitions[].shard] | unique | length == 3'
}

# Prints "KEY:KEY NUMBER" for 1, 2, 3 and so on until the file "stop" exists, and appends the values to the file "input".
numbers() {
        perl -e '$| = 1; open(my $input, ">>", "input") or die; $input->autoflush;
                for (my $n = 1; !-e "stop"; $n++) {
                        my $key = $n % 17;
                        print "$key:$key $n\n";
                        print $input "$key $n\n";
                        select(undef, undef, undef, 0.02);
                }'
}

# start_input [TOPIC]: without a topic, the numbers only go to the file.
start_input() {
        local sink=(cat)

        [ $# = 0 ] || sink=(drmq-send "$1" -K : --timeout "${limit}s")
        touch input
        numbers 2>>input.err 3>&- | "${sink[@]}" >/dev/null 2>>input.err 3>&- &
        input_pid=$!
        started+=("$input_pid")
}

stop_input() {
        touch stop
        wait "$input_pid"
}

# The running sum of each key, after each input.
running_sums() { awk '{ print $1, sum[$1] += $2 }' input; }

has_at_least() { [ "$(drmq-recv "$1" -e | wc -l)" -ge "$2" ]; } # TOPIC COUNT

# catch_up TOPIC [MORE] waits for a committed result for each input so far, and for MORE later ones.
catch_up() { eventually has_at_least "$1" $(($(wc -l <input) + ${2:-10})); }

crash() { # NAME
        kill -KILL "${programs[$1]}"
        wait "${programs[$1]}" || true
        unset "programs[$1]"
}

# run_with_crashes TOPIC NAME STARTER kills each node in turn, and so every leader and coordinator. The program NAME must
# outlive each of them. Then it is killed too, before the node returns, and STARTER starts it again. TOPIC has its results.
run_with_crashes() {
        local node

        "$3"
        catch_up "$1"
        for node in 1 2 3; do without "echo $node" outlive_and_crash "$@"; done
        stop_input
}
outlive_and_crash() {
        catch_up "$1"
        crash "$2"
        "$3"
        catch_up "$1"
}

# has_once TOPIC COMMAND...: whether native and Kafka readers get exactly the lines that the command prints, one for each input.
has_once() {
        catch_up "$1" 0
        "${@:2}" | sort >expected
        drmq-recv "$1" -e | sort | diff expected -
        timeout "$limit" kcat -C -q -e -E -b "$KAFKA" -t "$1" -X isolation.level=read_committed | sort | diff expected -
}
