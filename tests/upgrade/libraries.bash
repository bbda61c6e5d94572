# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The release's own suites in tests/clients are programs that were written against it. They run against the current
# daemon and gateway, with the current libraries and with the released ones.

load ../clients/clients
use_real_jq

released_tools=$DRMQ_RELEASE/build # see install-tools.sh

# The exceptions. Each is a sed script for one of the release's files, and must change it.
make_exceptions() {
        local file

        # LIBRARIES FILE SCRIPT REASON
        except '*' tests/clients/node.bats '/^@test "eslint/a skip' \
                'It checks the current sources, as tests/clients/node.bats does.'
        except current clients/node/test/work.test.mts 's/\["GatewayError", "Warning"\]/["GatewayError"]/' \
                'It expects a warning before a send fails. Only older brokers let that send succeed.'
        except current clients/node/test/pace.test.cjs 's|\.\./worker\.js|../worker/worker.js|' \
                'It loads a private module by its path.'
        except current tests/clients/python.bats '/^@test "ruff and mypy/a skip' \
                'It checks the current sources, as tests/clients/python.bats does.'
        for file in clients/python/tests/test_{async,capture_run,job_control,jobs,models,pace,settings,tasks}.py \
                tests/clients/{dead/site_exports,options/test_options,workers/test_health}.py \
                tests/clients/outbox/{site_tasks,test_django,test_outbox,test_sqlalchemy}.py; do
                except current "$file" "$(cat "$root/tests/upgrade/python-names.sed")" 'It uses private names, or the backport django-tasks.'
        done
        except current clients/python/tests/test_async.py \
                's/(task.send_async() for _/(queue._in_thread(lambda: queue.send_many([1, 2])) for _/' \
                'It fills the private pool of threads with single sends, which now share a request.'

        upgrade_python_programs
        upgrade_node_programs
        except '*' tests/clients/outbox/test_outbox.py 's/\(topics create q .*--cleanup acked\)"/\1 --dedup-scope user"/' \
                'A new queue shares its ids.'
        for file in clients/node/test/limits.test.mts clients/python/tests/test_soft_timeout.py; do
                except '*' "$file" '/other\.attempts/s/0, false/3, true/; /other\.attempts/s/0, False/3, True/' \
                        'The attempts come from the group that decides.'
        done
        except '*' tests/clients/workers/test_workers.py '/== is_new$/d; s/another worker has set. To/an administrator has set. To/
                s|\["drmq-recv", w.queue.name, .*"--rate", "60/min"\]|undo.replace("default", "60/min").split()|' \
                'drmq-recv sets the rate of its queue, and drmqctl that of the whole group.'

        # These cases imitate a program older than the release, which need not work.
        leave_out '*' tests/clients/outbox/test_outbox.py a_replacing_row_is_recognized_before_the_feature_level_rises
        leave_out current tests/clients/outbox/test_outbox.py the_golden_replacing_rows_are_held_until_the_cluster_is_upgraded
        leave_out current tests/clients/outbox/test_django.py the_ids_of_earlier_versions_resolve_and_older_clusters_work
        leave_out current tests/clients/workers/test_history.py an_older_gateway_behind_the_same_address_still_gets_the_acknowledgement
}

# Applies the changelog's upgrade steps for the Python library.
upgrade_python_programs() {
        local file tests=clients/python/tests

        for file in $(cd "$tree" && grep -rl --include='*.py' --include='*.bats' 'drmq\.App(' "$tests" tests/clients); do
                [ "$file" = tests/clients/python.bats ] ||
                        except current "$file" "$(cat "$root/tests/upgrade/python-steps.sed")" 'An App needs its queue, and keeps its ids.'
        done
        except current "$tests/test_capture_run.py" '/"needs App"/d' 'An App is named after its queue.'
        except current "$tests/test_tasks.py" 's/count("ids_per_task=True")/count("ids_per_task=False")/; s/chain\.job(sent/echo.job(sent/' \
                'A warning names another cure, and a task finds only its own jobs.'
        except current "$tests/test_handlers.py" 's/^    returning, /    /; s/\[plain, asynchronous, IDLE\[0\]\]/[IDLE[0]]/
                s/\[app.task(greeter("same")), app.task(greeter("same"))\]/[app.task(greeter("same"))] * 2/
                /assert "Two functions have the task name"/d' 'A generator is rejected, and a name has one function.'
        except current "$tests/test_models.py" 's/ValueError, drmq.PermanentFailure), match/ValueError, drmq.NoResult), match/
                s/except drmq.PermanentFailure as error/except TypeError as error/; /match="Invalid argument item/,+1d' \
                'A job with an invalid argument is retried, and one without a result succeeds.'
        except current "$tests/test_job_control.py" 's/in "mail", "misspelled":/in ["mail"]:/; s/ and "ignores the limits of.*//' \
                'The limits of an unknown queue are rejected.'
        except current tests/clients/options/test_options.py '/^TABLE/,/^"""/s/\bwe\?\b/e/g' 'An option that was ignored is rejected.'
        except current "$tests/test_tasks.py" '/^def test_the_limit_of_a_result/,/^$/s/JobFailed/NoResult/' 'A large result is no failure.'
        except current "$tests/test_expiry.py" '/options(id="a").send(2).duplicate/d' 'An expired job frees its id.'
        except current tests/clients/outbox/site_settings.py 's/"attempts": 2,/& "ids_per_task": False,/' "Django's tasks keep their ids."
        except current tests/clients/outbox/test_django.py 's/unstorable.status == "FAILED".*/unstorable.status == "SUCCESSFUL"/' \
                'A result that is not JSON is no failure.'
        except current tests/clients/workers/test_guides.py 's/job = run.send(call)/if ".result(" in call or ".wait(" in call:\
                exec(call, shop)\
                continue\
            &/' 'A handler may not wait for its own queue.'
        # The only case of this file expects what an upgrade step changes, and pytest fails on a file without cases.
        [ "$libraries" != current ] || rm "$tree/$tests/test_gather.py"
        outdated "$tests/test_handlers.py" a_returned_generator_gets_one_warning a_factory_may_run_again_with_new_objects
        outdated tests/clients/outbox/test_django.py without_the_value_all_a_direct_send_in_a_transaction_warns_once \
                the_checks_warn_of_tasks_that_can_be_lost_or_outlive_a_rollback
        outdated "$tests/test_jobs.py" failures a_slow_job_keeps_its_lease_and_holds_back_no_others
        outdated "$tests/test_signatures.py" an_enum_that_arrives_as_a_plain_value_gets_one_warning
        outdated "$tests/test_tasks.py" a_scheduled_run_succeeds_although_its_result_is_not_json \
                another_user_declares_a_schedule_that_differs_only_in_its_result a_result_that_cannot_be_stored_fails_only_a_job_that_asks_for_it
        outdated tests/clients/workers/test_variants.py ids_that_several_tasks_share_get_one_warning a_cpu_quota_below_the_default_gets_a_warning \
                the_schedule_of_another_app_gets_one_warning on_dead_runs_without_what_cannot_be_passed_on
}

outdated() { # FILE CASE...
        local name

        for name in "${@:2}"; do
                except current "$1" "s/^def test_$name(/def left_out_$name(/" "The case $name expects what an upgrade step changes."
        done
}

# Applies the changelog's upgrade steps for the Node library.
upgrade_node_programs() {
        local file

        for file in clients/node/test/jobs.test.mts $(cd "$tree" && grep -rlE 'new App\(|"drmq"\)\.App\)\(' clients/node/test tests/clients); do
                except current "$file" "$(cat "$root/tests/upgrade/node-steps.sed")" 'It takes the upgrade steps for Node.'
        done
}

leave_out() { except "$1" "$2" "s/^def test_$3(/def left_out_$3(/" "The case $3 imitates an older program."; } # LIBRARIES FILE CASE

except() {
        # shellcheck disable=SC2053 # it is a pattern
        [[ $libraries == $1 ]] || return 0
        echo "Exception for $2: $4"
        sed -i.before "$3" "$tree/$2"
        ! cmp -s "$tree/$2" "$tree/$2.before" && rm "$tree/$2.before"
}

# Makes $tree, which looks like the release's checkout after `make clients`, but has the chosen libraries.
make_tree() { # current|released
        local libraries=$1 source=$root out

        tree=$BATS_FILE_TMPDIR/$libraries out=$tree/build/clients
        [ ! -e "$out/built" ] || return 0
        [ "$libraries" = current ] || source=$DRMQ_RELEASE
        mkdir -p "$out"
        tar -C "$source" --exclude={./clients/python/tests,./clients/node/test,node_modules} -c ./{clients,Makefile} | tar -C "$tree" -x
        tar -C "$DRMQ_RELEASE" -c clients/{python/tests,node/test} README.md docs tests | tar -C "$tree" -x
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
