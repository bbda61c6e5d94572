#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Applies the manifests to a real API server, and then runs the pod templates that it stored. No kubelet runs, so this suite
# fills in the pod's name, its volumes and its DNS name. The tests share one cluster and run in order.

load runtime

secrets=$work/deploy/kubernetes/secrets

kubectl() {
        "$tools/kubectl" --kubeconfig /dev/null --cache-dir "$work/cache" --server https://127.0.0.1:6443 \
                --certificate-authority "$work/api/apiserver.crt" --token "$(cut -d , -f 1 "$work/tokens")" -n drmq "$@"
}

start_api_server() {
        echo "$(openssl rand -hex 16),test,1,system:masters" >"$work/tokens"
        openssl genrsa -out "$work/account.key" 2048
        "$tools/etcd" --data-dir "$work/etcd" >"$work/etcd.out" 2>&1 3>&- &
        echo $! >>"$work/pids"
        "$tools/kube-apiserver" --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 \
                --endpoint-reconciler-type=none --cert-dir="$work/api" --token-auth-file="$work/tokens" --authorization-mode=RBAC \
                --service-account-issuer=https://localhost --service-account-key-file="$work/account.key" \
                --service-account-signing-key-file="$work/account.key" >"$work/api.out" 2>&1 3>&- &
        echo $! >>"$work/pids"
        disown -a
        wait_until curl -skf -o /dev/null https://127.0.0.1:6443/readyz
}

stop_api_server() {
        xargs -r kill -KILL <"$work/pids"
        : >"$work/pids"
}

# start_pod NAME NUMBER TEMPLATE - the pod's address is 192.0.2.NUMBER. Each volume is a directory of the pod's own.
start_pod() {
        local volume

        for volume in data socket; do install -d -g 10001 -m 2775 "$work/volumes/$1/$volume"; done
        install -d "$work/volumes/$1/secrets"
        for volume in $(jq -r '.data | keys[]' "$work/secret.json"); do
                jq -r --arg key "$volume" '.data[$key]' "$work/secret.json" | base64 -d |
                        install -g 10001 -m 440 /dev/stdin "$work/volumes/$1/secrets/$volume"
        done
        attach "$1" "$2" "$1" "$1.drmq-nodes" "$1.drmq-nodes.drmq.svc"
        jq --arg name "$1" --arg work "$work" '
                def expand: gsub("\\$\\(POD_NAMESPACE\\)"; "drmq");
                {"metadata.name": $name, "metadata.namespace": "drmq"} as $fields | .spec.containers[0] | {
                env: (.env | map({key: .name, value: (.value // $fields[.valueFrom.fieldRef.fieldPath] | expand)}) | from_entries),
                args: [.args[]? | expand],
                mounts: [.volumeMounts[] | {destination: .mountPath, source: "\($work)/volumes/\($name)/\(.name)", options: ["bind"]}]
                }' "$work/$3.json" | start_container "$1"
}

# probe POD TEMPLATE PROBE
probe() {
        local container url

        container=$(jq '.spec.containers[0]' "$work/$2.json")
        url=$(jq -r --arg probe "$3" '(.[$probe].httpGet // empty) as $get
                | .ports[] | select(.name == $get.port) | "\(.containerPort)\($get.path)"' <<<"$container")
        if [ -n "$url" ]; then
                curl -sf -m 5 -o /dev/null "http://$(getent hosts "$1" | cut -d ' ' -f 1):$url"
        else
                exec_json "$1" "$(jq --arg probe "$3" '.[$probe].exec.command' <<<"$container")"
        fi
}

as_admin() {
        DRMQ_BROKERS=drmq-0,drmq-1,drmq-2 DRMQ_USER=admin DRMQ_PASSWORD_FILE=$secrets/admin-password timeout 60 "$@"
}

setup_file() {
        runtime_setup
        "$work/deploy/make-secrets.sh" "$secrets"
        start_api_server
}
teardown_file() {
        stop_api_server
        runtime_teardown
}

@test "the API server accepts the manifests without a warning, and their pods under the restricted profile" {
        kubectl apply -k "$work/deploy/kubernetes" --validate=strict --warnings-as-errors
        kubectl create serviceaccount default
        kubectl get secret drmq -o json >"$work/secret.json"
        kubectl get statefulset drmq -o json | jq '.spec.template' >"$work/node.json"
        kubectl get deployment drmq-gateway -o json | jq '.spec.template' >"$work/gateway.json"

        as_pod='. + {apiVersion: "v1", kind: "Pod"} | .metadata.name = "test" | .spec.volumes += [{name: "data", emptyDir: {}}]'
        for template in node gateway; do
                jq "$as_pod" "$work/$template.json" | kubectl create --dry-run=server --warnings-as-errors -f -
        done
        jq "$as_pod | del(.spec.securityContext)" "$work/node.json" >"$work/unrestricted.json"
        run -1 kubectl create --dry-run=server -f "$work/unrestricted.json"
        [[ $output == *'violates PodSecurity'* ]]
        stop_api_server
}

@test "a pod without a quorum is alive but not ready, and three pods bootstrap a cluster that needs a login" {
        start_pod drmq-0 10 node
        wait_until probe drmq-0 node startupProbe
        probe drmq-0 node livenessProbe
        run ! probe drmq-0 node readinessProbe

        for n in 1 2; do start_pod "drmq-$n" "1$n" node; done
        for n in 0 1 2; do wait_until probe "drmq-$n" node readinessProbe; done
        seq 1000 | as_admin drmq-send numbers
        run -6 drmq-recv -b drmq-0 numbers -e
}

@test "a fourth pod joins without a command" {
        start_pod drmq-3 13 node
        wait_until probe drmq-3 node readinessProbe
        wait_until runc exec drmq-3 drmqctl status
        as_admin drmqctl nodes | grep '^4.*drmq-3.drmq-nodes.drmq.svc:9092'
        run -6 drmq-recv -b drmq-3 numbers -e
}

@test "a pod that returns with a new IP address rejoins" {
        exec_json drmq-1 "$(jq '.spec.containers[0].lifecycle.preStop.exec.command' "$work/node.json")"
        stop_container drmq-1
        seq 1001 2000 | as_admin drmq-send numbers
        start_pod drmq-1 21 node
        wait_within 90 probe drmq-1 node readinessProbe
        for n in 0 1; do wait_until runc exec "drmq-$n" drmqctl status; done
        runc exec drmq-1 drmq-recv numbers -e | cmp - <(seq 2000)
}

@test "the gateway passes its probes, and serves a login under the name of its service" {
        start_pod drmq-gateway 30 gateway
        wait_until probe drmq-gateway gateway readinessProbe
        probe drmq-gateway gateway livenessProbe
        curl -sSf -u "admin:$(<"$secrets/admin-password")" -H 'Host: drmq-gateway.drmq.svc:8080' http://drmq-gateway:8080/topics |
                grep '"name":"numbers"'
}

@test "a gateway serves during its preStop hook, and then has time to stop" {
        hook=$(jq '.spec.containers[0].lifecycle.preStop.exec.command' "$work/gateway.json")
        started=$SECONDS
        exec_json drmq-gateway "$hook"
        probe drmq-gateway gateway readinessProbe
        [ $((SECONDS - started)) -ge 10 ]
        jq -e --argjson hook "$hook" '.spec.terminationGracePeriodSeconds >= ($hook[1] | tonumber) + 30' "$work/gateway.json"
        stop_container drmq-gateway
}
