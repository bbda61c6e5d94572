#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

bats_require_minimum_version 1.5.0

# differ_once HAS_STALLED: runs a seed whose first comparison fails. Hypothesis's repetitions do nothing, and so pass.
differ_once() {
        PYTHONPATH=$BATS_TEST_DIRNAME timeout 300 python3 -B -c "
import model, pathlib, sys
def compare(self):
    self.cluster.has_stalled = $1
    model.Machine.__init__ = lambda self, is_idle, init=model.Machine.__init__: init(self, True)
    raise AssertionError('planted')
model.Machine.compare, model.FINDINGS = compare, pathlib.Path(sys.argv[1])
sys.exit(model.main())" "$BATS_TEST_TMPDIR"
}

is_reported() {
        [[ $output == *'did not recur'*'not ok 1 '* && $output != *'has passed'* ]]
        grep 'http: send' "$BATS_TEST_TMPDIR"/seed-1.*/operations
        grep '=> planted' "$BATS_TEST_TMPDIR"/seed-1.*/operations
        grep Listening "$BATS_TEST_TMPDIR"/seed-1.*/3.log
}

@test "a difference that does not recur fails the run, which keeps its operations and logs" {
        MODEL='' run -1 differ_once False
        is_reported
}

@test "with MODEL, so does a difference after a stall" {
        MODEL=1s run -1 differ_once True
        is_reported
}
