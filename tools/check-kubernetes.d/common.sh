# shellcheck shell=bash
# Shared by the scripts in this folder. Reads their arguments, creates their namespace, and changes to an empty folder.
set -euo pipefail
image=${1:?"usage: $0 IMAGE:TAG [OLD_IMAGE:TAG]"}
old_image=${2:-$image}
client_image=$image
chart=$(cd "$(dirname "$0")/../../helm/thalweg" && pwd)
namespace=thalweg-check-$(basename "$0")
release=demo # as in the chart's README
name=$release-thalweg
timeout=300 # seconds

on() { kubectl --namespace "$namespace" "$@"; }

clean() {
    rm -f "$work/producing"
    # Stop the pods at once. Otherwise the brokers wait for a healthy cluster.
    on delete statefulsets --all --cascade=orphan > /dev/null 2>&1 || true
    on delete pods --all --grace-period=1 --wait=false > /dev/null 2>&1 || true
    kubectl delete namespace "$namespace" --timeout=180s > /dev/null 2>&1 || true
    wait
    rm -rf "$work"
}

fail() {
    {
        echo "failed: $1"
        on get pods --output wide || true
        on get topics.thalweg.io,users.thalweg.io,clusters.thalweg.io --output wide 2> /dev/null || true
        on get events --sort-by=.lastTimestamp 2> /dev/null | tail -15 || true
        on logs --selector "app.kubernetes.io/instance=$release" --prefix --tail 20 2> /dev/null | grep -E 'WARN|ERROR' | sort -k 2 | tail -15 || true
    } >&2
    exit 1
}

must() { # COMMAND...: the command must succeed. Its output is in the file `output`
    "$@" > output 2>&1 || fail "$*: $(tail -5 output)"
}

prints() { # PATTERN COMMAND...: the command must succeed and print the pattern
    must "${@:2}"
    grep -Eq "$1" output || fail "${*:2} does not print '$1': $(tail -5 output)"
}

refused() { # PATTERN COMMAND...: the command must fail and print the pattern
    ! "${@:2}" > output 2>&1 || fail "${*:2} is not refused"
    grep -Eq "$1" output || fail "${*:2} does not fail with '$1': $(tail -5 output)"
}

eventually() { # COMMAND...: repeats the command until it succeeds
    local deadline=$((SECONDS + timeout))
    until "$@" > output 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$* does not succeed within $timeout s: $(tail -5 output)"
        sleep 1
    done
}

# Prints the first code block after a line of the chart's README, with this script's namespace.
readme_block() { # START_OF_LINE LANGUAGE [OTHER_PAGE]
    sed -n "/^$1/,\$p" "${3:-$chart/README.md}" |
        awk -v language="$2" '$0 == "```" && inside { done = 1 } inside && !done; $0 == "```" language { inside = 1 }' |
        sed "s/messages/$namespace/g" | grep . || fail "the README has no $2 code after '$1'"
}

# Runs the first commands after a line of docs/guides/kubernetes.md.
guide() { # START_OF_LINE [SED_SCRIPT]
    readme_block "$1" sh "$chart/../../docs/guides/kubernetes.md" | sed -e "s|helm/thalweg|$chart|" -e "${2:-}" > guide.sh && bash -e -o pipefail guide.sh
}

# The release.

with_values() { # IMAGE HELM_ARGS...: runs helm with the image and with small pods
    helm "${@:2}" "$release" "$chart" --namespace "$namespace" --values small.yaml --set "image.repository=${1%:*}" --set "image.tag=${1##*:}"
}

deploy() { # IMAGE [HELM_FLAGS...]: installs or upgrades the release. Helm's output is in the file `notes`
    must with_values "$1" upgrade --install "${@:2}"
    cp output notes
}

deploy_old() { # [HELM_FLAGS...]: installs OLD_IMAGE with a released chart, because the present chart needs the present image
    local chart=$chart
    if [ "$old_image" != "$image" ]; then
        git -C "$chart/../.." archive a20ef8d2 helm deploy | tar --extract
        chart=$work/helm/thalweg
    fi
    deploy "$old_image" "$@"
}

wait_for_rollout() {
    local kind
    for kind in controller broker coordinator; do
        must on rollout status "statefulset/$name-$kind" --timeout "${timeout}s"
    done
}

helm_test() { must helm test "$release" --namespace "$namespace" --timeout "${timeout}s"; }

broker_replicas() { on get statefulset "$name-broker" --output 'jsonpath={.spec.replicas}'; }

broker_pods() { # ID...: changes when one of these pods is replaced or deleted
    local id
    for id in "$@"; do on get pod "$name-broker-$id" --output 'jsonpath={.metadata.uid}{.metadata.deletionTimestamp} '; done
}

# The operator.

definitions=(topics.thalweg.io users.thalweg.io clusters.thalweg.io)
cluster=clusters.thalweg.io/$name

has_reason() { # RESOURCE REASON
    on get "$1" --output "jsonpath={.status.conditions[?(@.type=='Ready')].reason}" | grep -x "$2"
}
wait_for_status() { must on wait "$1" --for "jsonpath={.status.$2}=$3" --timeout "${timeout}s"; } # RESOURCE FIELD VALUE

wait_for_brokers() { # NUMBER: waits until the operator has added or removed brokers
    wait_for_status "$cluster" brokers "$1"
    wait_for_status "$cluster" readyBrokers "$1"
    eventually has_reason "$cluster" AsWanted
}

# The operator must still run when its resources are deleted, because it removes their finalizers.
clean_operator() {
    on delete topics.thalweg.io,users.thalweg.io --all --timeout=60s > /dev/null 2>&1 || true
    clean
    kubectl delete crd "${definitions[@]}" --timeout=60s > /dev/null 2>&1 || true
}

claim_definitions() { # the script may install the resource definitions, which are deleted at its end
    [ -z "$(kubectl get crd "${definitions[@]}" --ignore-not-found)" ] || fail "the cluster already has Thalweg's resource definitions"
    trap clean_operator EXIT
}

deploy_operator() { # IMAGE [HELM_FLAGS...]: the first command installs the definitions, and the second creates the Cluster resource
    deploy "$@" --set operator.enabled=true
    must kubectl wait crd topics.thalweg.io clusters.thalweg.io --for condition=Established
    deploy "$@" --set operator.enabled=true
    wait_for_rollout
    must on rollout status "deployment/$name-operator" --timeout "${timeout}s"
}

# Changes when a server's pod or container is replaced.
server_containers() {
    on get pods --selector 'app.kubernetes.io/component in (controller, broker, coordinator)' --output 'jsonpath={..containerStatuses[*].containerID}'
}

# An S3 server at http://s3:8333, with its keys in the Secret bucket-keys. It creates a bucket at the first write.
start_s3() {
    must on create secret generic bucket-keys --from-literal AWS_ACCESS_KEY_ID=broker --from-literal "AWS_SECRET_ACCESS_KEY=$(openssl rand -hex 20)"
    must on create --filename - << YAML
apiVersion: v1
kind: Pod
metadata: {name: s3, labels: {app: s3}}
spec:
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: data, emptyDir: {}}]
  containers:
    - name: s3
      image: ${SEAWEEDFS_IMAGE:-chrislusf/seaweedfs:4.18}
      imagePullPolicy: IfNotPresent
      command: [/usr/bin/weed, -logtostderr, server, -dir=/tmp, -master.telemetry=false, -master.peers=none, -master.volumeSizeLimitMB=256,
        -volume.max=50, -ip.bind=0.0.0.0, -s3, -s3.port=8333]
      envFrom: [{secretRef: {name: bucket-keys}}]
      volumeMounts: [{name: data, mountPath: /tmp}]
      readinessProbe: {tcpSocket: {port: 8333}, periodSeconds: 1}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
YAML
    must on expose pod s3 --port 8333
    must on wait pod/s3 --for condition=Ready --timeout "${timeout}s"
}

# Clients.

admin() { on exec "$name-broker-1" -- /thalweg "$@"; }

# What a client's pod mounts, as sources of a projected volume. The files are ca.crt and token.
ca="{\"secret\": {\"name\": \"$name-tls\", \"items\": [{\"key\": \"ca.crt\", \"path\": \"ca.crt\"}]}}"
secret() { echo "{\"secret\": {\"name\": \"$1\"}}"; }
with_token=(--tls-ca-file ca.crt --token-file token)

start_pod() { # POD FILES KUBECTL_FLAGS... -- ARGS...: runs thalweg in a pod, in a folder with the files
    local overrides
    overrides=$(
        cat << JSON
{"apiVersion": "v1", "spec": {
  "serviceAccountName": "client",
  "enableServiceLinks": false,
  "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
  "volumes": [{"name": "files", "projected": {"sources": [$2]}}],
  "containers": [{
    "name": "$1",
    "workingDir": "/files",
    "volumeMounts": [{"name": "files", "mountPath": "/files"}],
    "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}}}]}}
JSON
    )
    on run "$1" --image "$client_image" --image-pull-policy IfNotPresent --restart Never --env "THALWEG_BOOTSTRAP=$name.$namespace.svc.cluster.local:9292" \
        --override-type strategic --overrides "$overrides" "${@:3}"
}

phase() { on get pod "$1" --output 'jsonpath={.status.phase}'; }

pod_result() { # POD: waits until the pod ends, prints its log, and fails if the pod has failed
    local deadline=$((SECONDS + timeout))
    until [[ $(phase "$1") =~ Succeeded|Failed ]] || [ $SECONDS -ge $deadline ]; do sleep 0.5; done
    on logs "$1"
    [ "$(phase "$1")" = Succeeded ]
}

client() { # FILES ARGS...: runs thalweg in a new pod, and waits for its result
    local pod=client-$SECONDS-$RANDOM
    start_pod "$pod" "$1" -- "${@:2}" > /dev/null && pod_result "$pod"
}

# A client with these files can write and read the topic, which must be empty, and cannot use the topic `forbidden`.
check_rights() { # FILES TOPIC
    local files="$1, {\"configMap\": {\"name\": \"records\"}}"
    must admin topic create forbidden
    must client "$files" produce "$2" records "${with_token[@]}"
    prints '^hello$' client "$files" consume "$2" --from-beginning --max-records 1 "${with_token[@]}"
    refused "$denied" client "$files" produce forbidden records "${with_token[@]}"
    refused "$denied" client "$files" consume forbidden --from-beginning --timeout-ms 5000 "${with_token[@]}"
}
denied='has no right to'
# shellcheck disable=SC2034 # only some scripts use it
unauthenticated='log in with .thalweg login'

check_secured() { # clients without TLS or without a token are refused
    refused 'this port requires TLS' client "" topic list
    refused 'needs a credential' client "$ca" topic list --tls-ca-file ca.crt
}

# Load: a producer writes numbers, and a group reads them.

create_load_user() { # creates the Secret `load`, whose token may use the topics and groups load-*
    admin token create load > load.token 2> output || fail "token create: $(cat output)"
    must admin acl add load read,write 'load-*'
    must admin acl add load read 'group:load-*'
    must on create secret generic load --from-file token=load.token
}

write_numbers() { # about 200 per second, while the file `producing` exists
    local count=0
    while [ -e producing ]; do
        seq $((count + 1)) $((count + 20))
        count=$((count + 20))
        sleep 0.1
    done
    seq "$count" > sent
}

group_reads() { on logs "$load-consumer" --tail 5 | grep -E '^[0-9]+$'; }

start_load() { # TOPIC FILES [CLIENT_FLAGS...]
    load=$1
    must admin topic create "$load" --partitions 6 --replication-factor 3 --config min.insync.replicas=2
    must start_pod "$load-consumer" "$2" -- consume "$load" --group "$load" --auto-offset-reset earliest "${@:3}"
    touch producing
    write_numbers | start_pod "$load-producer" "$2" --stdin --quiet --attach --pod-running-timeout 2m -- produce "$load" "${@:3}" > produced 2>&1 &
    producer=$!
    eventually group_reads
    load_started=$SECONDS
}

group_has_read_all() {
    on logs "$load-consumer" | grep -E '^[0-9]+$' | sort -n > received
    echo "the group has read $(uniq received | wc -l) of $(wc -l < sent) records"
    uniq received | cmp --silent - sent
}

check_stored() { # the topic of the last load has each record once
    admin consume "$load" --from-beginning --until-end 2> output | sort -n | cmp --silent - sent || fail "$load has other records than were sent: $(cat output)"
}

finish_load() { # WHAT_HAPPENED: the group must have read all records
    local seconds=$((SECONDS - load_started))
    rm producing
    wait "$producer" || fail "the producer: $(tail -3 produced)"
    eventually group_has_read_all
    [ "$(phase "$load-consumer")" = Running ] || fail "the consumer has ended: $(on logs "$load-consumer" --tail 3)"
    must on delete pod "$load-consumer"
    check_stored
    echo "$1 within $seconds s under load: all of $(wc -l < sent) records, $(uniq -d received | wc -l) of them twice, without an error at any client"
}

# Set the trap afterwards: it must not delete a namespace that existed before.
kubectl create namespace "$namespace" > /dev/null
work=$(mktemp -d)
trap clean EXIT
cd "$work"
must kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted
must on create serviceaccount client
must on create configmap records --from-literal records=hello

# Small pods, which can all run on one node. TLS and access control keep their defaults.
cat > small.yaml << 'YAML'
controller: {antiAffinity: none, persistence: {size: 1Gi}, resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {memory: 512Mi}}}
broker: {antiAffinity: none, persistence: {size: 1Gi}, resources: {requests: {cpu: 20m, memory: 64Mi}, limits: {memory: 3Gi}}}
coordinator: {antiAffinity: none, resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {memory: 512Mi}}}
image: {pullPolicy: IfNotPresent}
YAML
