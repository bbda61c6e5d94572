#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A node's directory without its daemon: drmq-recv --dir, and drmqctl log dump, verify, salvage, accept-loss.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() {
        start_drmqd --set log.segment_size=1M
        export DATA=$BATS_FILE_TMPDIR/d/data
}
teardown_file() { stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -n "${load-}" ] || return 0
        kill "$load" || true
        load=
        stop_drmqd busy
}

# What --dir has of a topic is what was sent: a commit is named at the latest 10 ms after the last write.
dir_has() { # N
        [ "$(drmq-recv --dir "$DATA" "$topic" -e | wc -l)" -eq "$1" ]
}

# Overwrites bytes of a file with others: each is another one than it was.
spoil() { # FILE POSITION N
        perl -e 'open F, "+<", $ARGV[0]; seek F, $ARGV[1], 0; read F, $_, $ARGV[2]; s/(.)/chr(255 - ord $1)/egs;
                seek F, $ARGV[1], 0; print F' "$1" "$2" "$3"
}

# The folder "data", of a node that was stopped: $1 numbers in "numbers", ten lines in "others".
make_node() {
        local dir
        dir=$(drmqd_dir "own-$BATS_TEST_NUMBER")
        start_drmqd_as "own-$BATS_TEST_NUMBER"
        seq "$1" | drmq-send -b "unix:$dir/socket" numbers
        seq 10 | drmq-send -b "unix:$dir/socket" others -H h=v
        stop_drmqd "own-$BATS_TEST_NUMBER" "${2:-TERM}"
        mv "$dir/data" data
}

# Starts a daemon on "data" again; $DRMQ_BROKERS is its socket.
serve() {
        local dir
        dir=$(drmqd_dir "own-$BATS_TEST_NUMBER")
        mv data "$dir/data"
        start_drmqd_as "own-$BATS_TEST_NUMBER"
        export DRMQ_BROKERS=unix:$dir/socket
}

@test "--dir beside the daemon prints what drmq-recv prints" {
        seq 1000 | sed 's/.*/key&:value &/' | drmq-send "$topic" -K : -H a=b -z zstd
        wait_until dir_has 1000
        for form in "" -0 --json --framed "-f%t%p%o%k%v%T%h\n"; do
                # shellcheck disable=SC2086
                cmp <(drmq-recv --dir "$DATA" "$topic" -e $form) <(drmq-recv "$topic" -e $form)
        done
        drmq-recv --dir "$DATA" "$topic" --from -10 -e | cmp - <(drmq-recv "$topic" --from -10 -e)
        drmq-recv --dir "$DATA" "$topic" --from 990 -e | cmp - <(drmq-recv "$topic" --from 990 -e)
        drmq-recv --dir "$DATA" "$topic" --from -1h -n 5 | cmp - <(drmq-recv "$topic" --from -1h -n 5)
        drmq-recv --dir "$DATA" "$topic" --from end -e | cmp - /dev/null
        run_timeout drmq-recv --dir "$DATA" "$topic" --from end -e --fail-if-empty
        expect 3
        run_timeout drmq-recv --dir "$DATA" "$topic" --from 2000 -e
        expect 1
        says 'has no offset 2000: valid start offsets are 0 to 1000'
}

@test "partitions: only these" {
        drmqctl topics create "$topic" --partitions 3
        for p in 0 1 2; do seq $((p * 100 + 1)) $((p * 100 + 100)) | drmq-send "$topic" --partition "$p"; done
        wait_until dir_has 300
        drmq-recv --dir "$DATA" "$topic" --partition 1 -e | cmp - <(seq 101 200)
        drmq-recv --dir "$DATA" "$topic" --partition 0,2 -e | sort -n | cmp - <(seq 100; seq 201 300)
        run_timeout drmq-recv --dir "$DATA" "$topic" --partition 3 -e
        expect 1
        says 'has no partition 3'
        run_timeout drmq-recv --dir "$DATA" "$topic" --from 5 -e
        expect 2
        says 'needs --partition'
}

@test "it follows a log that grows, rolls, and gets its topic only then" {
        drmq-recv --dir "$DATA" "$topic" >out 2>err 3>&- &
        reader=$!
        wait_until grep -q 'waiting for it' err
        for i in 1 2 3; do
                seq -f "%0100.0f" $(((i - 1) * 10000 + 1)) $((i * 10000)) | drmq-send "$topic"
                wait_until has_lines out $((i * 10000))
        done
        kill "$reader"
        wait "$reader"
        seq -f "%0100.0f" 30000 | cmp - out
        [ "$(find "$DATA/shard-1" -name '*.log' | wc -l)" -gt 2 ]
}

@test "--dir: a replica that leaves the node while it is followed" {
        make_node 10
        timeout 30 drmq-recv --dir data numbers >out 2>err 3>&- &
        reader=$!
        wait_until has_lines out 10
        rm -r data/shard-1
        code=0
        wait "$reader" || code=$?
        [ "$code" -eq 1 ]
        grep -q 'Shard 1 was removed from data: the node no longer has a replica of it' err
}

@test "readers beside a writer see all of it, in order, again and again" {
        seq 200000 | drmq-send "$topic" 3>&- &
        writer=$!
        while kill -0 "$writer" 2>/dev/null; do
                drmq-recv --dir "$DATA" "$topic" -e --uncommitted >out 2>err || grep -q 'does not exist' err
                seq "$(wc -l <out)" | cmp - out
        done
        wait "$writer"
        wait_until dir_has 200000
        run_timeout drmqctl log verify "$DATA"
        expect 0
}

@test "what is not committed is printed where it is asked for, and marked" {
        make_node 10 KILL
        # The last group write again, as one that nothing names as committed: cut off what came after it.
        run_timeout drmq-recv --dir data others -e --uncommitted -f '%o%u\n'
        expect 0
        [ "${#lines[@]}" -eq 10 ]
        committed=$(drmq-recv --dir data others -e | wc -l)
        [ "$(drmq-recv --dir data others -e --uncommitted --json | grep -c '"uncommitted":true' || true)" -eq $((10 - committed)) ]
        [ "$(drmq-recv --dir data others -e --uncommitted -f '%u\n' | grep -c uncommitted || true)" -eq $((10 - committed)) ]
}

@test "options that mean nothing without a daemon" {
        for option in "-g me --single" --single "-b localhost:1" "--timeout 1s" "--commit-interval 1s"; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv --dir "$DATA" "$topic" $option
                expect 2
        done
        run_timeout drmq-recv --uncommitted "$topic"
        expect 2
        says 'needs --dir'
}

@test "what is no node's directory is named" {
        mkdir empty
        for tool in "drmq-recv x -e --dir" "drmqctl log dump" "drmqctl log verify" "drmqctl log salvage --to new" \
                "drmqctl log accept-loss --yes"; do
                # shellcheck disable=SC2086
                run_timeout $tool nowhere
                expect 1
                says 'nowhere.*No such file'
                # shellcheck disable=SC2086
                run_timeout $tool empty
                expect 1
                says 'empty is not a (DRMQ|node.s) data directory'
        done
        [ ! -e new ]
        [ ! -e new.part ]
        [ -z "$(ls empty)" ]
}

@test "a newer format is refused" {
        make_node 10
        # Both copies of "node", of version 99 with a checksum that is right.
        perl -e 'sub crc { my $c = 0xffffffff; for (unpack "C*", shift) { $c ^= $_; $c = $c & 1 ? ($c >> 1) ^ 0x82f63b78 : $c >> 1 for 1..8 } $c ^ 0xffffffff }
                open F, "+<", "data/node"; read F, my $b, 4096; substr($b, 8, 4) = pack "V", 99;
                substr($b, 0, 4) = pack "V", crc(substr $b, 4); seek F, 0, 0; print F $b, $b'
        for tool in "drmq-recv numbers -e --dir" "drmqctl log dump" "drmqctl log verify"; do
                # shellcheck disable=SC2086
                run_timeout $tool data
                expect 1
                says 'newer'
        done
}

@test "log dump: a line an entry" {
        make_node 10
        run_timeout drmqctl log dump data
        expect 0
        grep -qP '^0\t\d+\t\d+\t\S+Z\tadmin\tcreate numbers: 1 partition\(s\), ids from \d+$' <<<"$output"
        grep -qP '^1\t\d+\t\d+\t\S+Z\tproduce\tothers/0 0-9 \d+ bytes$' <<<"$output"
        drmqctl log dump data --json | jq -e -s 'map(select(.kind == "produce")) | map(.slices[0].messages) | add == 20'
        [ "$(drmqctl log dump data --shard 1 | cut -f 1 | sort -u)" = 1 ]
        [ "$(drmqctl log dump data --shard 1 --from 3 | head -n 1 | cut -f 2)" = 3 ]
        drmqctl log dump data --groups | grep -qP '^1\tgroup\t(4096|7680)\tentries 1-1 '
        run_timeout drmqctl log dump data --shard 9
        expect 1
        says 'has no shard 9'
}

@test "log dump: what groups did, also beside messages" {
        make_node 10
        serve
        run_timeout drmq-recv others -g copy --exec cat --to copied -n 10
        expect 0
        stop_drmqd "own-$BATS_TEST_NUMBER"
        mv "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" data
        run_timeout drmqctl log dump data
        expect 0
        grep -qP '\tgroup\t\S+ \([0-9a-f]{16}\) joins copy at others/0, from offset 0, window \d+' <<<"$output"
        grep -qP '\tproduce\tcopied/0 0-\d+ \d+ bytes; (keep [^;]*; )?(reports [^;]*; )?group 1: 0(-\d+)? acknowledged, delivery 1' <<<"$output"
        drmqctl log dump data --json | jq -s 'map(select(.what != null and .slices != null).what) | flatten | length > 0' | grep -qx true
        drmqctl log verify data --json >/dev/null
}

@test "damage is named, what is good is printed" {
        make_node 10
        log=data/shard-1/00000000000000000001.log
        # In the values of "numbers", behind the header of its batch.
        pos=$(drmqctl log dump data --groups --shard 1 | awk '$2 == "group" && $5 ~ /^3-3/ { print $3 }')
        [ -n "$pos" ]
        spoil "$log" $((pos + 64 + 40 + 40 + 61 + 10)) 1

        run_timeout drmqctl log verify data
        expect 1
        grep -qF "damage	$log	" <<<"$output"
        grep -q 'numbers/0 offset 0 on: the batch is corrupt' <<<"$output"
        run_timeout drmqctl log verify data --json
        expect 1
        jq -e 'select(.damage) | .partition == "numbers/0"' <<<"$output"

        run_timeout drmq-recv --dir data numbers others -e
        expect 1
        prints "$(seq 10)"
        says "numbers/0: offset 0 and possibly later offsets are corrupt: $log, position "

        run_timeout drmqctl log salvage data --to rescued
        expect 7
        says 'numbers/0: offsets 0 to 9 are lost'
        run_timeout drmqctl log verify rescued
        expect 0
        run_timeout drmq-recv --dir rescued numbers others -e --json
        expect 0
        [ "$(jq -r 'select(.topic == "others") | .value' <<<"$output")" = "$(seq 10)" ]
        run_timeout drmqctl log salvage data --to rescued
        expect 1
        says 'already exists'

        # Offsets go on where they were.
        mv data damaged
        mv rescued data
        serve
        [ "$(drmq-send numbers --offsets new)" = "numbers	0	10" ]
        run_timeout drmq-recv numbers -e
        expect 0
        prints new
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "topics whose names are lost are kept" {
        make_node 10
        rm -r data/shard-0
        run_timeout drmqctl log salvage data --to rescued
        expect 7
        says '2 partition.s. with a lost topic name'
        drmq-recv --dir rescued lost.1 -e | cmp - <(seq 10)
}

@test "salvage: a topic without a name gets one that nobody has" {
        make_node 10
        serve
        seq 3 | drmq-send lost.4
        seq 10 | drmq-send last
        stop_drmqd "own-$BATS_TEST_NUMBER" KILL
        mv "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" data
        # What creates "last".
        pos=$(drmqctl log dump data --groups --shard 0 | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
        spoil data/shard-0/00000000000000000001.log $((pos + 64 + 24)) 16
        run_timeout drmqctl log salvage data --to rescued
        expect 7
        drmq-recv --dir rescued lost.4 -e | cmp - <(seq 3)
        drmq-recv --dir rescued lost.4.2 -e | cmp - <(seq 10)
}

@test "what is lost at the end of the last closed file is told" {
        make_node 10 KILL
        drmq-snapshot create --dir data --to a # closes the files
        cp -r data whole
        run_timeout drmqctl log salvage whole --to nothing-lost
        expect 0
        # Behind the header of the entry that creates "others", and in the values of "others" themselves.
        for shard in 0 1; do
                pos=$(drmqctl log dump whole --groups --shard $shard | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
                rm -rf data
                cp -r whole data
                spoil "data/shard-$shard/00000000000000000001.log" $((pos + 64 + 40)) 8
                run_timeout drmqctl log salvage data --to "rescued-$shard"
                expect 7
                says '1 entries and'
        done
        drmq-recv --dir rescued-0 lost.2 -e | cmp - <(seq 10)
        drmq-recv --dir rescued-1 numbers -e | cmp - <(seq 10)
}

@test "a file that is missing at the beginning is told by all, one that retention took by none" {
        make_node 10
        drmq-snapshot create --dir data --to a # closes the files
        [ -n "$(ls data/shard-1/checkpoint-*)" ]
        rm data/shard-1/00000000000000000001.log
        run_timeout drmqctl log verify data
        expect 1
        grep -q 'entries 1 to [0-9]*: a segment file is missing' <<<"$output"
        run_timeout drmqctl log dump data
        expect 1
        says 'entries 1 to [0-9]* of shard 1 are corrupt or missing'
        run_timeout drmq-recv --dir data numbers -e
        expect 1
        says 'Entries 1 to [0-9]* of shard 1 are missing'
        run_timeout drmqctl log salvage data --to rescued
        expect 7
        says 'numbers/0: offsets 0 to 9 are lost'

        small=(--set log.segment_size=1M --set log.checkpoint_size=1M --set log.max_bytes=4M)
        start_drmqd_as "small-$BATS_TEST_NUMBER" "${small[@]}"
        dir=$(drmqd_dir "small-$BATS_TEST_NUMBER")
        seq 1500000 | drmq-send -b "unix:$dir/socket" numbers
        wait_until eval "[ ! -e '$dir/data/shard-1/00000000000000000001.log' ]"
        stop_drmqd "small-$BATS_TEST_NUMBER"
        run_timeout drmqctl log verify "$dir/data"
        expect 0
        run_timeout drmqctl log dump "$dir/data"
        expect 0
        run_timeout drmqctl log salvage "$dir/data" --to small
        expect 0
        drmq-recv --dir "$dir/data" numbers -e | tail -n 1 | grep -qx 1500000
}

@test "a newest file whose header is bad is told, though nothing names what was in it" {
        make_node 10 KILL
        spoil data/shard-1/00000000000000000001.log 24 4
        run_timeout drmq-recv --dir data numbers -e
        expect 1
        says 'shard-1/00000000000000000001.log, position 0: entries 1 '
        run_timeout drmqctl log dump data --shard 1
        expect 1
        says 'shard-1/00000000000000000001.log, position 0: entries 1 '
        drmqctl log salvage data --to rescued || [ $? -eq 7 ]
        drmq-recv --dir rescued numbers -e | cmp - <(seq 10)
}

@test "salvage: offsets up to a position that was committed are not given again" {
        start_drmqd_as "own-$BATS_TEST_NUMBER"
        dir=$(drmqd_dir "own-$BATS_TEST_NUMBER")
        export DRMQ_BROKERS=unix:$dir/socket
        seq 10 | drmq-send numbers
        [ "$(drmq-recv numbers --single -g g -n 10 | tail -n 1)" = 10 ]
        stop_drmqd "own-$BATS_TEST_NUMBER" KILL
        mv "$dir/data" data
        pos=$(drmqctl log dump data --groups --shard 1 | awk '$2 == "group" && $5 ~ /^3-3/ { print $3 }')
        spoil data/shard-1/00000000000000000001.log $((pos + 64 + 24)) 16
        run_timeout drmqctl log salvage data --to rescued
        expect 7
        rm -r data
        mv rescued data
        serve
        [ "$(drmq-send numbers --offsets new)" = "numbers	0	10" ]
        [ "$(drmq-recv numbers --single -g g -n 1)" = new ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "salvage: a group goes on where it was, message by message" {
        make_node 100000
        serve
        # The first ones fail, and are to come again in an hour; of the others many are done.
        run_timeout drmq-recv numbers -g work --exec 'exit 1' --backoff 1h -n 5
        run_timeout drmq-recv numbers -g work -n 70000
        expect 0
        [ "$(drmqctl groups describe work --json | jq -s '.[0].lag')" = 30000 ]
        # And some were acknowledged in the entries that hold what they led to.
        run_timeout drmq-recv others -g copy --exec cat --to copied -n 10
        expect 0
        stop_drmqd "own-$BATS_TEST_NUMBER"
        run_timeout drmqctl log salvage "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" --to data
        expect 0
        [ "$(drmq-recv --dir data copied -e | sort -n)" = "$(seq 10)" ]
        rm -r "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data"
        serve
        [ "$(drmqctl groups describe work --json | jq -s '.[0].lag')" = 30000 ]
        [ "$(drmqctl jobs list work numbers --state retrying --json | jq .attempts | xargs)" = '1 1 1 1 1' ]
        for job in 0 1 2 3 4; do drmqctl jobs run work numbers "$job"; done
        run_timeout drmq-recv numbers -g work -n 30000
        expect 0
        cmp <(sort -n <<<"$output") <(seq 5; seq 70006 100000)
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "--dir: partitions on several shards begin where they are to, and one that is not there is told" {
        make_node 10
        serve
        drmqctl shards add --replicas 1
        drmqctl topics create wide --partitions 4
        for p in 0 1 2 3; do seq 10 | drmq-send wide --partition "$p"; done
        [ "$(drmqctl topics describe wide --json | jq -c '[.partitions[].shard] | unique')" = '[1,2]' ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
        mv "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" data
        for p in 0 1 2 3; do
                drmq-recv --dir data wide --partition "$p" --from 5 -e | cmp - <(seq 6 10)
                drmq-recv --dir data wide --partition "$p" --from -2 -e | cmp - <(seq 9 10)
        done

        # What the directory of a node has that holds shard 1 alone.
        mkdir part
        cp -r data/node data/shard-0 data/shard-1 part
        perl -e 'open F, "+<", "part/node"; truncate F, 0' # the shards are the folders that are there
        run_timeout drmq-recv --dir part wide -e
        expect 1
        [ "$(wc -l <<<"$output")" -eq 10 ]
        says 'wide/0 is not in part: the node has no replica of shard 2'
}

@test "--dir: a topic that comes later is followed on a shard that came later, and from an offset on" {
        start_drmqd_as "own-$BATS_TEST_NUMBER"
        dir=$(drmqd_dir "own-$BATS_TEST_NUMBER")
        export DRMQ_BROKERS=unix:$dir/socket
        drmq-recv --dir "$dir/data" wide >all 2>err 3>&- &
        all=$!
        drmq-recv --dir "$dir/data" wide --partition 1 --from 5 >some 2>err-some 3>&- &
        some=$!
        wait_until grep -q 'waiting for it' err
        wait_until grep -q 'waiting for it' err-some
        drmqctl shards add --replicas 1
        drmqctl topics create wide --partitions 4
        [ "$(drmqctl topics describe wide --json | jq -c '[.partitions[].shard] | unique')" = '[1,2]' ]
        for p in 0 1 2 3; do seq 10 | drmq-send wide --partition "$p"; done
        wait_until has_lines all 40
        wait_until has_lines some 5
        kill "$all" "$some"
        wait "$all"
        wait "$some"
        seq 6 10 | cmp - some
        [ "$(wc -l <err)" -eq 1 ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "--dir: a replica that the node gets after its topic is followed, where all of it is wanted" {
        start_drmqd_as "own-$BATS_TEST_NUMBER"
        dir=$(drmqd_dir "own-$BATS_TEST_NUMBER")
        export DRMQ_BROKERS=unix:$dir/socket
        # As where the node was down while the shard was made: shard 0 tells of it first.
        mkdir part
        cp "$dir/data/node" part
        ln -s "$dir"/data/shard-[01] part
        drmq-recv --dir part wide --from end >new 2>err-new 3>&- &
        new=$!
        wait_until grep -q 'waiting for it' err-new
        drmqctl shards add --replicas 1
        drmqctl topics create wide --partitions 4
        for p in 0 1 2 3; do seq 10 | drmq-send wide --partition "$p"; done
        # That the last ones are committed is known beside the node a moment later.
        all_are_known() { [ "$(drmq-recv --dir "$dir/data" wide -e | wc -l)" -eq 40 ]; }
        wait_until all_are_known
        drmq-recv --dir part wide >all 2>err-all 3>&- &
        all=$!
        drmq-recv --dir part wide --from end >late 2>err-late 3>&- &
        late=$!
        for file in new all late; do wait_until grep -q 'the node has no replica of shard 2' "err-$file"; done

        ln -s "$dir/data/shard-2" part
        cp "$dir/data/node" part/node.new
        mv part/node.new part/node
        wait_until has_lines new 40
        wait_until has_lines all 40
        # What others had of shard 2 before is not to be told from what is new there.
        one_more_comes() {
                for p in 0 1 2 3; do echo last | drmq-send wide --partition "$p"; done
                has_lines late 1
        }
        wait_until one_more_comes
        kill "$new" "$all" "$late"
        wait "$new"
        wait "$all"
        status=0
        wait "$late" || status=$?
        expect 1
        [ "$(sort -u late)" = last ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "verify: what stands in a group whose header is bad can be read, and is not missing" {
        make_node 10 KILL
        pos=$(drmqctl log dump data --groups --shard 1 | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
        spoil data/shard-1/00000000000000000001.log $((pos + 8)) 8
        drmqctl log accept-loss data --yes
        drmq-recv --dir data others -e | cmp - <(seq 10)
        run_timeout drmqctl log verify data
        expect 1
        grep -q 'the data is invalid' <<<"$output"
        run ! grep 'offsets' <<<"$output"
}

@test "accept-loss: who interrupts it while it reads has accepted nothing" {
        make_node 10 KILL
        pos=$(drmqctl log dump data --groups --shard 1 | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
        spoil data/shard-1/00000000000000000001.log $((pos + 8)) 8
        # What looks for leaks at the exit cannot do so while somebody traces.
        ASAN_OPTIONS=detect_leaks=0 run_timeout strace -o trace -e trace=flock -e inject=flock:signal=INT \
                drmqctl log accept-loss data --yes
        expect 130
        says 'data was not changed'
        grep -q SIGINT trace
        lost=$output
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        says 'The loss is accepted'
        prints "$lost"
}

@test "accept-loss: messages of topics whose names are lost are kept" {
        make_node 10 KILL
        # What creates "others".
        pos=$(drmqctl log dump data --groups --shard 0 | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
        spoil data/shard-0/00000000000000000001.log $((pos + 64 + 24)) 16
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        grep -q 'topic names are lost; 1 partition(s) become topics named lost.ID' <<<"$output"
        serve
        drmq-recv lost.2 -e | cmp - <(seq 10)
        drmq-recv numbers -e | cmp - <(seq 10)
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "accept-loss: partitions on other shards have lost nothing" {
        make_node 10
        serve
        drmqctl shards add --replicas 1
        drmqctl topics create wide --partitions 4
        [ "$(drmqctl topics describe wide --json | jq -c '[.partitions[].shard]')" = '[2,2,1,2]' ]
        stop_drmqd "own-$BATS_TEST_NUMBER" KILL
        mv "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" data
        pos=$(drmqctl log dump data --groups --shard 2 | awk '$2 == "group" { p = $3 } END { print p }')
        spoil data/shard-2/00000000000000000001.log $((pos + 8)) 8
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        [ "$(grep -o '^[a-z]*/[0-9]' <<<"$output" | sort | xargs)" = "wide/0 wide/1 wide/3" ]
}

@test "salvage: the messages of every shard are served again" {
        make_node 10
        serve
        drmqctl shards add --replicas 1
        drmqctl topics create wide --partitions 4
        for p in 0 1 2 3; do seq 10 | drmq-send wide --partition "$p"; done
        [ "$(drmqctl topics describe wide --json | jq -c '[.partitions[].shard] | unique')" = '[1,2]' ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
        run_timeout drmqctl log salvage "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" --to data
        expect 0
        rm -r "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data"
        serve
        for p in 0 1 2 3; do drmq-recv wide -e --partition "$p" | cmp - <(seq 10); done
        [ "$(drmqctl shards add --replicas 1)" = 3 ]
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "beside a daemon that writes and drops files, verify and salvage find nothing wrong" {
        small=(--set log.segment_size=1M --set log.checkpoint_size=1M --set log.max_bytes=4M)
        ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 LD_PRELOAD=$(preload slow-write) start_drmqd_as busy "${small[@]}"
        dir=$(drmqd_dir busy)
        seq 1000000000 2>/dev/null 3>&- | drmq-send -b "unix:$dir/socket" numbers --rate 300000 2>/dev/null 3>&- &
        load=$!
        wait_until eval "[ ! -e '$dir/data/shard-1/00000000000000000001.log' ]"
        for round in {1..20}; do
                run_timeout drmqctl log verify "$dir/data"
                expect 0
                run_timeout drmqctl log salvage "$dir/data" --to "rescued-$round"
                expect 0
        done
        teardown
        run_timeout drmqctl log verify rescued-20
        expect 0
}

@test "accept-loss: a node with a damaged end takes messages again, and gives no offset twice" {
        make_node 100
        rm data/shard-1/checkpoint-*
        log=$(find data/shard-1 -name '*.log' | sort | tail -n 1)
        # The last bytes that are not zero.
        end=$(perl -0777 -ne 's/\0+$//; print length' "$log")
        spoil "$log" $((end - 300)) 300

        run_timeout drmqctl log accept-loss data
        expect 2
        says 'needs --yes'
        cp -r data before
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        grep -q 'others/0: any messages from offset' <<<"$output"
        says 'can store messages again'
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        says 'data has no data loss'

        serve
        grep -q 'The loss of entries .* of shard 1 was accepted' "$(drmqd_dir "own-$BATS_TEST_NUMBER")/log"
        offset=$(drmq-send others --offsets new | cut -f 3)
        [ "$offset" -ge 10 ]
        drmq-recv numbers -e | cmp - <(seq 100)
        [ "$(drmq-recv others -e 2>/dev/null | tail -n 1)" = new ]
        run_timeout drmqctl log accept-loss "$(drmqd_dir "own-$BATS_TEST_NUMBER")/data" --yes
        expect 1
        says 'stop its daemon first'
        stop_drmqd "own-$BATS_TEST_NUMBER"
}

@test "accept-loss: nothing is accepted if the report cannot be written" {
        make_node 10 KILL
        pos=$(drmqctl log dump data --groups --shard 0 | awk '$2 == "group" { split($5, i, "-"); if (i[2] >= i[1]) p = $3 } END { print p }')
        spoil data/shard-0/00000000000000000001.log $((pos + 64 + 24)) 16
        run_timeout sh -c 'drmqctl log accept-loss data --yes >/dev/full'
        expect 1
        says 'Cannot write to stdout: No space left on device; nothing was changed'
        run_timeout drmqctl log accept-loss data --yes
        expect 0
        says 'The loss is accepted'
}

@test "salvage: an intact shard keeps its de-duplication ids, and a corrupt one keeps none" {
        local name=own-$BATS_TEST_NUMBER dir file
        dir=$(drmqd_dir "$name")
        export DRMQ_BROKERS=unix:$dir/socket
        start_drmqd_as "$name"
        drmq-send t --id i1 first-message
        drmq-send t --id i2 second-message
        drmq-send t third-message
        stop_drmqd "$name"
        mv "$dir/data" old

        drmqctl log salvage old --to "$dir/data"
        start_drmqd_as "$name"
        drmq-send t --id i1 first-message
        [ "$(drmq-recv t -e | xargs)" = 'first-message second-message third-message' ]
        stop_drmqd "$name"
        rm -r "$dir/data"

        file=$(grep -rl second-message old)
        printf X | dd of="$file" bs=1 conv=notrunc status=none seek="$(grep -abo second-message "$file" | cut -d: -f1)"
        run_timeout drmqctl log salvage old --to "$dir/data"
        expect 7
        says 'de-duplication id.* not kept'
        start_drmqd_as "$name"
        drmq-send t --id i2 second-message
        drmq-recv t -e | grep -x second-message
        stop_drmqd "$name"
}
