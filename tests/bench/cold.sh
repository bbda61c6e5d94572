#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Cold storage, on one node with MinIO on loopback. -n is the number of messages of 1,000 bytes that pass through the
# node (default 20 million). Up to 2 million are read to compare rates, and a twentieth is sent to compare requests.
#
#     RATE     messages per second while they are sent (default 80000)
#     TOPICS   the number of small topics (default 10000)
#     PARTS    "large", "small" or both (the default)
. "$(dirname "$0")/bench.bash"
# shellcheck source=tests/cold/stores.bash
. "$root/tests/cold/stores.bash"
bench_begin cold -n 20000000 "$@"

rate=${RATE:-80000} topics=${TOPICS:-10000} parts=${PARTS:-large small}
line=$(head -c 1000 /dev/zero | tr '\0' x)
probe_seconds=$((messages / rate / 12 + 2))

send() { # N TOPIC [OPTION]...
        { yes "$line" || true; } | head -n "$1" | drmq-send "${@:2}" --timeout 300s
}
flush() { drmqctl cold flush --wait --timeout 300s >/dev/null; }
cold_node() { # NAME ENDPOINT
        start_node "$1" --set "cold.url=$2/drmq/$1" --set "cold.credentials_file=$STORE_CREDENTIALS" \
                --set log.clean_rate=1G
}
is_keeping_up() { drmqctl cold status --json | jq -e '.pending_bytes < 900e6' >/dev/null; }

# Writes never wait for the bucket, so the sender pauses while the upload lags.
send_events() {
        local left

        for ((left = messages; left > 0; left -= 200000)); do
                send $((left < 200000 ? left : 200000)) events --rate "$rate"
                wait_for is_keeping_up
        done
}
has_ended() { [ ! -e "/proc/$1" ]; }
megabytes_per_second() { # BYTES SECONDS...
        calc "$1 / 1e6 / $(median "${@:2}")"
}

# start_proxy MILLISECONDS: sets $proxy to its endpoint, and $requests to the file that lists its requests.
start_proxy() {
        requests=$work/requests-${#started[@]}
        "$root/tests/bench/delay-proxy.py" "$STORE_PORT" "$1" >"$requests" &
        started+=("$!")
        disown
        wait_for test -s "$requests"
        proxy=http://127.0.0.1:$(head -n 1 "$requests")
}

# Appends the size of a directory to a file, twice a second.
watch_size() { # DIRECTORY FILE
        while :; do
                { du -sB1 "$1" 2>/dev/null || true; } | cut -f1 >>"$2"
                sleep 0.5
        done
}

read_cold() { # N
        [ "$(figures messages drmq-bench recv events -n "$1")" -ge "$1" ]
}

# Fetches whole objects with one curl, until it has at least that many bytes. Prints MB/s.
curl_rate() { # BYTES
        local key urls=() n=0 size took

        for key in $(store_keys large/ | grep '\.pack$'); do
                [ "$n" -lt "$1" ] || break
                size=$(store_curl --head "$STORE_URL/$key" | tr -d '\r' | awk 'tolower($1) == "content-length:" { print $2 }')
                n=$((n + size))
                urls+=(--output /dev/null "$STORE_URL/$key")
        done
        took=$(seconds store_curl --max-time 300 "${urls[@]}")
        megabytes_per_second "$n" "$took"
}

large() {
        local part=$((messages < 2000000 ? messages : 2000000)) began load watcher plain_kb normal uploading idle reading round
        local curl_rates=() direct=() delayed=()

        # The same load without tiering, for the normal latency and memory.
        cold_node large "$STORE_ENDPOINT"
        drmqctl topics create plain probe --retention 3s >/dev/null
        send $((rate * (probe_seconds + 1))) plain --rate "$rate" &
        load=$!
        normal=$(probe "$probe_seconds")
        wait "$load" || die "the load failed"
        plain_kb=$(memory "$node_pid" VmHWM)
        drmqctl topics delete plain --yes >/dev/null
        drmqctl clean --wait >/dev/null

        drmqctl topics create events --local-retention 1s >/dev/null
        watch_size "$work/large" "$work/sizes" &
        watcher=$!
        started+=("$watcher")
        disown
        began=$SECONDS
        send_events &
        load=$!
        started+=("$load")
        uploading=$(probe 3600 has_ended "$load")
        wait "$load" || die "the load failed"
        flush
        figure "sent, uploaded and evicted" - "$(calc "$messages / 1000 / ($SECONDS - $began)")" MB/s

        idle=$(probe "$probe_seconds")
        read_cold "$messages" &
        load=$!
        started+=("$load")
        reading=$(probe 3600 has_ended "$load")
        wait "$load" || die "not all messages were read back"
        kill "$watcher"

        figure "passed through the node, and read back" - "$(calc "$messages * 1000 / 1e9")" GB
        figure "the directory at its largest" "<2000" "$(($(sort -n "$work/sizes" | tail -n 1) / 1000000))" MB
        figure "commit p99 beside $((rate / 1000)) MB/s: without tiering" - "$normal" us
        figure "commit p99 beside $((rate / 1000)) MB/s: with uploads" - "$uploading" us
        figure "commit p99: with uploads / without" "<=1.5" "$(calc "$uploading / $normal")"
        figure "commit p99: idle" - "$idle" us
        figure "commit p99: during a cold read at full speed" - "$reading" us
        figure "commit p99: during a cold read / idle" "<=1.5" "$(calc "$reading / $idle")"
        figure "peak memory above that without tiering" "<=64" \
                "$(calc "($(memory "$node_pid" VmHWM) - $plain_kb) * 1024 / 1e6")" MB

        for ((round = 0; round < rounds; round++)); do
                curl_rates+=("$(curl_rate $((part * 1000)))")
                direct+=("$(seconds read_cold "$part")")
        done
        kill_node TERM
        start_proxy 30
        cold_node large "$proxy"
        for ((round = 0; round < rounds; round++)); do
                delayed+=("$(seconds read_cold "$part")")
        done
        kill_node TERM

        set -- "$(median "${curl_rates[@]}")" "$(megabytes_per_second $((part * 1000)) "${direct[@]}")" \
                "$(megabytes_per_second $((part * 1000)) "${delayed[@]}")"
        figure "sequential read: curl" - "$1" MB/s
        figure "sequential read: cold" - "$2" MB/s
        figure "sequential read: cold / curl" ">=0.7" "$(calc "$2 / $1")"
        figure "sequential read: cold, with 30 ms per request" ">=100" "$3" MB/s
}

# Sends the same bytes to that many topics, evicts them and reads them back. Sets the requests that the upload and the
# read took, and the growth of the node's peak memory meanwhile.
count_requests() { # TOPICS
        local each=$((messages / 20 / topics * topics / $1)) before_kb names

        mapfile -t names < <(seq -f topic-%.0f "$1")
        start_proxy 0
        cold_node "topics-$1" "$proxy"
        drmqctl topics create "${names[@]}" --local-retention 1d >/dev/null
        awk -v topics="$1" -v each="$each" -v line="$line" 'BEGIN {
                for (t = 1; t <= topics; t++)
                        for (i = 0; i < each; i++)
                                printf "{\"topic\":\"topic-%d\",\"value\":\"%s\"}\n", t, line
        }' | drmq-send --json topic-1 --timeout 300s
        drmq-recv "${names[@]}" -e -f '' --timeout 300s
        before_kb=$(memory "$node_pid" VmHWM)

        flush
        n_uploads=$(wc -l <"$requests")
        [ "$(drmq-recv "${names[@]}" -e -f '\n' --timeout 300s | wc -l)" -eq $((each * $1)) ] || die "messages are missing"
        n_reads=$(($(wc -l <"$requests") - n_uploads))
        grown_kb=$(($(memory "$node_pid" VmHWM) - before_kb))
        kill_node TERM
        rm -rf "${work:?}/topics-$1"
}

small() {
        local gigabytes one_uploads one_reads

        [ $((messages / 20)) -ge "$topics" ] || die "each topic needs a message: use a larger -n, or fewer TOPICS"
        gigabytes=$(calc "$((messages / 20 / topics * topics)) / 1e6")
        count_requests 1
        one_uploads=$n_uploads one_reads=$n_reads
        count_requests "$topics"
        figure "requests per GB to upload: one topic" - "$(calc "$one_uploads / $gigabytes")"
        figure "requests per GB to upload: $topics topics" - "$(calc "$n_uploads / $gigabytes")"
        figure "requests per GB to read: one topic" - "$(calc "$one_reads / $gigabytes")"
        figure "requests per GB to read: $topics topics" - "$(calc "$n_reads / $gigabytes")"
        figure "requests: $topics topics / one topic" "<=2" "$(calc "($n_uploads + $n_reads) / ($one_uploads + $one_reads)")"
        figure "peak memory of $topics topics: growth by tiering" "<=64" "$(calc "$grown_kb * 1024 / 1e6")" MB
}

mkfifo "$work/pause"
store_start minio "$work/store" || die "MinIO does not start"
started+=("$(cat "$STORE_DIR/pid")")
for part in $parts; do
        case $part in
        large) large ;;
        small) small ;;
        *) die "unknown part \"$part\": use large or small" ;;
        esac
done
