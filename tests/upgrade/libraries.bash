# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The release's own suites in tests/clients are programs that were written against it. They run against the current
# daemon and gateway, with the current libraries and with the released ones.

load ../clients/clients
use_real_jq

released_tools=$root/build/release/5542c23f/build # see install-tools.sh

# The exceptions. Each is a sed script for one of the release's files, and must change it.
make_exceptions() {
        # RELEASES LIBRARIES FILE SCRIPT REASON
        except '*' '*' tests/clients/node.bats '/^@test "eslint/a skip' \
                'It checks the current sources, as tests/clients/node.bats does.'
        except '@(c129406b|a4424656|9354c140)' current clients/python/tests/test_processes.py \
                '/unserved.status/s/== \(.*\)/in (\1, (None, "ready"))/' \
                'It expects that the state of a job is unknown before a worker has joined. With a declared group, it is known.'
        except '@(c129406b|a4424656)' current clients/node/test/tasks.test.mts 's/JSON.parse(request)/JSON.parse(request || "{}")/' \
                "Its proxy expects a body in every request. A worker now also reads its group's settings."
        except a4424656 current tests/clients/outbox/test_outbox.py '/^    assert schema() == golden$/d' \
                'A new table has the current schema. The other cases use the released one.'
        except a4424656 current tests/clients/outbox/test_outbox.py "s/'future', 2/'future', 3/; s/newer format 2/newer format 3/" \
                'Its example of an unknown format is now that of a row that replaces a job.'
        except a4424656 current tests/clients/outbox/echo.mts '/\.batch(.*take no connection/d' \
                'It expects that a batch rejects a connection. A batch can now be a row of the outbox.'
        except '@(a4424656|9354c140)' current tests/clients/outbox/test_outbox.py '/raises(TypeError, match="With SQLAlchemy")/,+1d' \
                "It expects that SQLAlchemy's session is rejected as a connection. The outbox now accepts it."
        except 5542c23f current tests/clients/outbox/echo.py 's/outbox=""/&, ids_per_task=False/' \
                'A case expects an empty log. An app whose tasks share their ids is now warned, unless it confirms that.'
        except a4424656 released tests/clients/workers/test_workers.py '/ShdPnd/a\    __import__("waiting").let_time_pass(1, "the first signal is handled")' \
                'The released Python worker loses a second signal that interrupts the handler of the first.'
        except c129406b current clients/python/tests/test_tasks.py 's/^def test\(_the_log_says_when_the_breaker\)/def skip\1/' \
                'It expects that the failures of one task pause all others, which was a fault.'
        except c129406b current clients/node/test/tasks.test.mts 's/DrmqError: This worker has no task/This worker has no task/' \
                'The message about an unknown task was reworded.'
}

except() {
        # shellcheck disable=SC2053 # they are patterns
        [[ ${DRMQ_RELEASE##*/} == $1 && $libraries == $2 ]] || return 0
        echo "Exception for $3: $5"
        sed -i.before "$4" "$tree/$3"
        ! cmp -s "$tree/$3" "$tree/$3.before" && rm "$tree/$3.before"
}

# Makes $tree, which looks like the release's checkout after `make clients`, but has the chosen libraries.
make_tree() { # current|released
        local libraries=$1 source=$root out

        tree=$BATS_FILE_TMPDIR/$libraries out=$tree/build/clients
        [ ! -e "$out/built" ] || return 0
        [ "$libraries" = current ] || source=$DRMQ_RELEASE
        mkdir -p "$out"
        tar -C "$source" --exclude={./clients/python/tests,./clients/node/test,node_modules} -c ./{clients,Makefile} | tar -C "$tree" -x
        tar -C "$DRMQ_RELEASE" -c clients/{python/tests,node/test} docs tests | tar -C "$tree" -x
        ln -s "$released_tools"/clients/{venv,node} "$out"
        ln -s "$released_tools"/{bullmq,example-node,example-python,oidc-provider} "$tree/build"
        if [ "$libraries" = current ]; then
                cp "$built"/drmq-* "$out"
        else
                "$python" -m pip wheel --quiet --no-index --no-build-isolation --wheel-dir "$out" "$tree/clients/python"
                ln -s "$out/node/node_modules" "$tree/clients/node"
                # The package's own installation would empty the shared modules.
                sed -i 's/"npm ci [^&]*&& /"/' "$tree/clients/node/package.json"
                (cd "$tree/clients/node" && npm pack --silent --foreground-scripts --pack-destination "$out")
        fi
        make_exceptions
        touch "$out/built"
}

# Fails with status 124 if every failure is a missed deadline.
suites_pass() { # current|released SUITE...
        local log=$BATS_TEST_TMPDIR/suites.log

        make_tree "$1"
        shift
        cd "$tree/tests/clients" || return
        timeout 1600 bats --tap "$@" >"$log" 2>&1 3>&- && grep -q '^ok' "$log" && return
        cat "$log"
        grep -q '^not ok' "$log" && [ "$(grep -c '^not ok' "$log")" = "$(grep -c 'failed with status 124$' "$log")" ] && return 124
        return 1
}
