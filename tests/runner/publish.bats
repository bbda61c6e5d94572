#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# tests/bench/publish.py, in a small tree with mock benchmarks.

bats_require_minimum_version 1.5.0

setup() {
        cd "$BATS_TEST_TMPDIR"
        mkdir -p tests/bench/figures docs build/bin
        cp "$BATS_TEST_DIRNAME"/../bench/publish.py tests/bench
        cp "$BATS_TEST_DIRNAME"/../bench/figures/*.py tests/bench/figures
        printf '#!/bin/sh\necho drmqd 1.2.3\n' >build/bin/drmqd
        chmod +x build/bin/drmqd
        printf '<!-- figures: headlines -->\n<!-- end of figures -->\n' >README.md
        printf '<!-- figures: %s -->\n<!-- end of figures -->\n' conditions peers >docs/performance.md
        : >tests/bench/details.md
        cat >tests/bench/figures/plan.toml <<'END'
command = [{ run = 'cat build/rate build/tie >>"$BENCH_TURNS"' }, { run = 'cat build/delay >>"$BENCH_TURNS"' }]
table = [{ name = "peers", kind = "peers", heading = "Workload" }]
row = [
  { table = "peers", id = "rate", title = "Rate", unit = "/s", better = "higher", settings = "Tuned." },
  { table = "peers", id = "delay", title = "Delay", unit = "ms", better = "lower", settings = "Tuned." },
  { table = "peers", id = "tie", title = "Tie", unit = "/s", better = "higher", settings = "Not synced.", only_drmq_syncs = true },
]
headline = [{ id = "delay", title = "Latency" }]
END
        pairs rate 2000:1000 3000:1000 4000:1000 3000:1000 3000:1000
        pairs delay 3:2 3:2 3:2 3:2 6:2
        pairs tie 20:10 20:10 20:10 20:10 9:10
        echo build >.gitignore
        git init -q
        git add .
        git -c user.name=test -c user.email=test@localhost commit -qm test
}

pairs() { # ROW OWN:PEER...; $peer names the peer
        local pair

        for pair in "${@:2}"; do
                printf 'turn\t%s\t%s\t%s\n' "$1" "${peer-Peer}" "${pair#*:}" "$1" DRMQ "${pair%:*}"
        done >"build/$1"
}

publish() { tests/bench/publish.py "$@"; }

@test "a headline from a table of ratios must say which direction is better" {
        sed -i 's/kind = "peers"/kind = "baseline"/; s/, better = "lower"//' tests/bench/figures/plan.toml
        git -c user.name=test -c user.email=test@localhost commit -qam ratios
        run -1 publish run build/bin
        [[ $output == *'headline "delay" must say which direction is better'* ]]

        sed -i '/^headline/s/title/better = "lower", title/' tests/bench/figures/plan.toml
        git -c user.name=test -c user.email=test@localhost commit -qam direction
        publish run build/bin
        grep -Fx '| Latency | 3.0 ms | Peer: 2.0 ms | 1.5× as long (1.5–3.0) |' README.md
}

@test "the tables show both sides and the better one, and the check fails if a page or the chart differs" {
        publish run build/bin
        grep -Fx '| Rate | 3,000/s | Peer: 1,000/s | 3.0× faster (2.0–4.0) | 1 |' docs/performance.md
        grep -Fx '| Delay | 3.0 ms | Peer: 2.0 ms | 1.5× as long (1.5–3.0) | 1 |' docs/performance.md
        grep -Fx '| Tie | 20.0/s | Peer: 10.0/s | 2.0× as fast (0.90–2.0), no clear winner | 2 |' docs/performance.md
        grep -Fx '2. Not synced.' docs/performance.md
        [ "$(grep -o '>[A-Za-z]* (only DRMQ syncs)<' docs/peers.svg)" = '>Tie (only DRMQ syncs)<' ]
        grep -F "Version 1.2.3 (commit $(git rev-parse --short=8 HEAD))" docs/performance.md
        grep -Fx '| Latency | 3.0 ms | Peer: 2.0 ms | 1.5× as long (1.5–3.0) |' README.md
        [ "$(jq '.runs[1].turns.delay.DRMQ == [3, 3, 3, 3, 6]' tests/bench/results.json)" = true ]

        for file in README.md docs/performance.md docs/peers.svg; do
                publish check
                sed -i 's/3\.0 ms/1.0 ms/' "$file"
                run -1 publish check
                [[ $output == *"$file differ"* ]]
                publish generate
        done
}

@test "each ratio says what it compares, and the check also covers the page of details" {
        cat >tests/bench/figures/costs.toml <<'END'
command = [{ run = 'cat build/slow build/long build/bytes >>"$BENCH_TURNS"' }]
table = [{ name = "costs", kind = "baseline", heading = "Cost" }]
row = [
  { table = "costs", id = "slow", title = "Slow", unit = "MB/s" },
  { table = "costs", id = "long", title = "Long", unit = "s" },
  { table = "costs", id = "bytes", title = "Bytes", unit = "", ratio = "as many bytes" },
]
END
        printf '<!-- figures: costs -->\n<!-- end of figures -->\n' >tests/bench/details.md
        pairs slow 1:2
        pairs long 1:2
        pairs bytes 4:2
        pairs rate 1:4 1:4 1:4 1:4 1:2
        publish run build/bin
        grep -Fx '| Rate | 1.0/s | Peer: 4.0/s | 0.25× as fast (0.25–0.50) | 1 |' docs/performance.md
        grep -Fx '| Slow | 1.0 MB/s | Peer: 2.0 MB/s | 0.50× as fast |' tests/bench/details.md
        grep -Fx '| Long | 1.0 s | Peer: 2.0 s | 0.50× as long |' tests/bench/details.md
        grep -Fx '| Bytes | 4.0 | Peer: 2.0 | 2.0× as many bytes |' tests/bench/details.md

        sed -i 's/as long/as fast/' tests/bench/details.md
        run -1 publish check
        [[ $output == *'tests/bench/details.md differ'* ]]

        sed -i 's/, ratio = "as many bytes"//' tests/bench/figures/costs.toml
        run -1 publish generate
        [[ $output == *'"bytes" is neither a rate nor a duration'* ]]
}

@test "a headline is rejected if either side was not steady" {
        for peer in 'Peer (not steady)' 'Peer (DRMQ not steady)'; do
                pairs delay 3:2 3:2 3:2 3:2 3:2
                run -1 publish run build/bin
                [[ $output == *"The headline \"delay\" was measured against \"$peer\""* ]]
                run -1 grep steady README.md
        done
}

@test "the worst comparison is chosen among the steady rows" {
        sed -i '/^headline/c headline = [{ choose = "worst", tables = ["peers"], title = "Worst" }]' tests/bench/figures/plan.toml
        publish run build/bin
        grep -Fx '| Worst: Delay | 3.0 ms | Peer: 2.0 ms | 1.5× as long (1.5–3.0) |' README.md

        pairs tie 1:2 1:2 1:2 1:2 1:2
        peer='Peer (not steady)' pairs rate 1:9 1:9 1:9 1:9 1:9
        publish run build/bin
        grep -Fx '| Worst: Tie; only DRMQ syncs | 1.0/s | Peer: 2.0/s | 0.50× as fast (0.50–0.50) |' README.md
        grep -F '| Rate | 1.0/s | Peer (not steady): 9.0/s |' docs/performance.md

        sed -i 's/\tPeer\t/\tPeer (not steady)\t/' build/tie build/delay
        run -1 publish run build/bin
        [[ $output == *'No comparison for the headline "Worst" is steady'* ]]
}

@test "each headline chooses in its own tables, and a row with never_best can be only the worst" {
        sed -i '/^headline/d' tests/bench/figures/plan.toml
        cat >tests/bench/figures/loads.toml <<'END'
command = [{ run = 'cat build/load build/odd >>"$BENCH_TURNS"' }]
table = [{ name = "loads", kind = "workloads", heading = "Workload", note = "untuned", optional = true }]
row = [
  { table = "loads", id = "load", title = "The same", full_title = "Load", unit = "ms", better = "lower" },
  { table = "loads", id = "odd", title = "Odd", unit = "ms", better = "lower", never_best = true },
  { table = "loads", id = "later", title = "Later", unit = "ms", better = "lower" },
]
headline = [
  { choose = "best", tables = ["peers"], title = "Best peer" },
  { choose = "best", tables = ["peers", "loads"], title = "Best" },
  { choose = "worst", tables = ["loads"], title = "Worst load" },
]
END
        printf '<!-- figures: loads -->\n<!-- end of figures -->\n' >>docs/performance.md
        pairs load 1:4
        pairs odd 1:90
        publish run build/bin
        grep -F '| Best peer: Rate |' README.md
        grep -Fx '| Best: Load; untuned | 1.0 ms | Peer: 4.0 ms | 4.0× faster |' README.md

        peer='Peer (DRMQ not steady)' pairs load 1:4
        pairs odd 9:1
        publish run build/bin
        grep -F '| Best: Rate |' README.md
        grep -F '| Worst load: Odd; untuned |' README.md

        sed -i 's/, full_title = "Load"//' tests/bench/figures/loads.toml
        run -1 publish check
        [[ $output == *'"load" can become a headline, so it needs a full_title'* ]]

        sed -i 's/tables = \["peers"\]/tables = ["pears"]/' tests/bench/figures/loads.toml
        run -1 publish check
        [[ $output == *'"Best peer" must choose'* ]]
}

@test "a failed command leaves no old figure, and a row needs five pairs and a committed product" {
        publish run build/bin
        rm build/delay
        run -1 publish run build/bin delay
        run -1 publish check
        [[ $output == *'have no results'*delay* ]]

        pairs delay 3:2 3:2 3:2 3:2
        run -1 publish run build/bin delay
        [[ $output == *'"delay" needs 5 pairs'* ]]

        pairs delay 1:2 1:2 1:2 1:2 1:2
        rm build/rate
        publish run build/bin delay
        grep -F '2.0× faster' README.md

        touch main.c
        run -1 publish run build/bin delay
        [[ $output == *'uncommitted changes'* ]]
}

@test "a mistake in the plan or in the results is named, and nothing is measured" {
        publish run build/bin
        git add .
        rm build/rate
        while IFS='|' read -r file edit message; do
                sed -i "$edit" "tests/bench/$file"
                run -1 publish run build/bin rate
                [[ $output == "publish.py: "*"$message"* ]]
                git checkout -q "tests/bench/$file"
                git diff --quiet
        done <<'END'
figures/plan.toml|s/unit = "ms"/units = "ms"/|"delay" has missing or unknown keys: unit, units
figures/plan.toml|s/table = "peers", id = "tie"/table = "pears", id = "tie"/|unknown table "pears"
figures/plan.toml|s/"lower"/"less"/|"delay" must say which direction is better
figures/plan.toml|/^headline/s/delay/lag/|headline "lag"
figures/plan.toml|$a oops|figures/plan.toml:
results.json|2i <<<<<<< HEAD|results.json:
results.json|s/"cores": /&1/|another machine
END
}

@test "the page names the commands that ran on another machine" {
        publish run build/bin
        sed -i 's/"cores": /&1/' tests/bench/results.json
        publish run --other-machine build/bin delay
        grep -E 'shared one machine: .* For `.*`, that machine was: ' docs/performance.md
}

@test "a tag selects commands, and each table says which versions its rows are from" {
        publish run build/bin
        sed -i "s#run = 'cat build/delay#tag = 'quick', &#" tests/bench/figures/plan.toml
        sed -i s/1.2.3/1.3.0/ build/bin/drmqd
        publish run build/bin quick
        publish check
        grep '^Version 1.2.3 ' docs/performance.md
        grep '^Version 1.3.0 ' docs/performance.md
        grep -Fx 'Measured with version 1.2.3, except where noted:' docs/performance.md
        grep -F '| Delay (version 1.3.0) |' docs/performance.md
        grep -F '| Rate |' docs/performance.md
        grep -Fx 'Measured with version 1.3.0:' README.md
}

@test "an interrupted run keeps the finished commands, and can be completed" {
        sed -i 's#cat build/delay#[ -e build/go ] || kill -INT $PPID; &#' tests/bench/figures/plan.toml
        # A suite that runs in the background inherits an ignored SIGINT.
        run -130 env --default-signal=INT tests/bench/publish.py run build/bin
        [[ $output == *Interrupted* && $output != *Traceback* ]]
        run -1 publish check
        [[ $output == *'have no results'*delay* && $output != *build/rate* ]]

        touch build/go
        publish run build/bin delay
        publish check
}

@test "the parts of a command are selected and saved one by one, and an optional row may lack its figure" {
        cat >tests/bench/figures/parts.toml <<'END'
command = [{ run = 'cd build; cat >>"$BENCH_TURNS"', parts = ["part-a", "part-b"], optional = true }]
table = [{ name = "parts", kind = "baseline", heading = "Part", optional = true }]
row = [{ table = "parts", id = "part-a", title = "A", unit = "/s" }, { table = "parts", id = "part-b", title = "B", unit = "/s" }]
END
        printf '<!-- figures: parts -->\n<!-- end of figures -->\n' >>docs/performance.md
        pairs part-a 2:1
        pairs part-b 3:1
        printf 'failed\tpart-a\n' >>build/part-a
        printf 'done\tpart-b\n' >>build/part-b
        run -1 publish run build/bin
        [[ ${lines[-1]} == *'" part-a' ]]
        publish generate
        grep -F '| A | not measured |' docs/performance.md

        sed -i s/failed/done/ build/part-a
        rm build/part-b
        publish run --no-profile build/bin part-a
        grep -F '| A | 2.0/s |' docs/performance.md
        grep -F '| B | 3.0/s |' docs/performance.md
        grep -F 'built without' docs/performance.md
}

@test "a table of workloads shows each side's CPU time in the row of its workload" {
        cat >tests/bench/figures/loads.toml <<'END'
command = [{ run = 'cat build/load build/load-cpu >>"$BENCH_TURNS"' }]
table = [{ name = "loads", kind = "workloads", heading = "Workload", optional = true }]
row = [
  { table = "loads", id = "load", title = "Load", unit = "ms", better = "lower", cpu_unit = "µs" },
  { table = "loads", id = "later", title = "Later", unit = "ms", better = "lower", cpu_unit = "µs" },
]
END
        printf '<!-- figures: loads -->\n<!-- end of figures -->\n' >>docs/performance.md
        pairs load 2:4 2:6 2:8
        pairs load-cpu 7:5 7:5 9:5
        publish run build/bin
        grep -Fx '| Load | 2.0 ms | Peer: 6.0 ms | 3.0× faster (2.0–4.0) | 7.0 µs | 5.0 µs |' docs/performance.md
        grep -F '| Later | not measured |' docs/performance.md

        sed -i 's/better = "lower", //' tests/bench/figures/loads.toml
        run -1 publish check
        [[ $output == *'"load" must say which direction is better'* ]]
}
