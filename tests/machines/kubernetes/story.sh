#!/bin/bash
# The life of a cluster that the Helm chart installs. guest.sh runs this in the emulated machine.
set -Eeuo pipefail
# shellcheck source=tests/machines/kubernetes/control-plane.sh
. /test/control-plane.sh
cd /root

keys=300
patience=900
pause=5
helm_options=(db /test/packaging/helm/rondo --namespace shop --values /test/values.yaml --timeout 20m --disable-openapi-validation)
load_options=(--addr db-client.shop.svc:7600 --keyspace orders --timeout 30s --retry-for 300s --depth 4 --quiet --record acks.log)

step() { echo "[$SECONDS s] $*"; }
# api PATH: reads an object of the namespace. Under emulation kubectl takes too long to poll with it.
api() {
    curl --silent --show-error --fail --cacert /control/server.pem --oauth2-bearer "$(cut -d, -f1 /control/tokens.csv)" \
        "https://127.0.0.1:6443/api/v1/namespaces/shop/$1"
}
volume_of() { api "persistentvolumeclaims/data-db-$1" | jq --raw-output --exit-status .spec.volumeName; }
# admin ARGUMENT...: runs a command on the first node, through the socket in its volume.
admin() { RONDO_ADMIN=/volumes/$first_volume/node/admin.sock rondo "$@"; }
# prints PATTERN COMMAND...: succeeds if the command does, and prints a line that matches.
prints() {
    local output
    output=$("${@:2}") && grep -qE -- "$1" <<<"$output" && return
    printf 'expected /%s/ from %s:\n%s\n' "$1" "${*:2}" "$output" >&2
    return 1
}
# pods FIELD [APP]: a field of all pods, sorted, on one line.
pods() { api "pods?labelSelector=app=${2:-db}" | jq --raw-output "[.items[].$1 | tostring] | sort | join(\" \")"; }
cluster_key() { api secrets/db | jq --raw-output --exit-status '.data["cluster.key"]'; }
in_pod() { kubectl exec db-0 -- rondo "$@"; }

report() {
    pods status.containerStatuses || true
    api events | jq --raw-output '.items | sort_by(.lastTimestamp) | .[-15:][] | "\(.involvedObject.name): \(.message)"' || true
    tail -n 5 /var/log/pods/shop_*/*/*.log | cut -c1-300 || true
}
trap '[ $? = 0 ] || report' EXIT
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR

# wait_until_well NODES
wait_until_well() {
    within $patience prints "All is well: $1 nodes" admin status
    within $patience prints "^(true ?){$1}\$" pods 'status.containerStatuses[0].ready'
}

# Every replica has to answer, and every key has to hold its last acknowledged value.
verify() {
    rondo-loadgen verify "${load_options[@]}" -r all --strict
}

# volume NAME MODE CLASS
volume() {
    mkdir -p "/volumes/$1"
    cat <<OBJECT
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: $1 }
spec:
  storageClassName: $3
  accessModes: [$2]
  capacity: { storage: 1Gi }
  local: { path: /volumes/$1 }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [machine] }] }] } }
OBJECT
}

prepare() {
    {
        cat <<OBJECTS
apiVersion: v1
kind: Namespace
metadata: { name: shop, labels: { pod-security.kubernetes.io/enforce: restricted } }
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backups, namespace: shop }
spec: { storageClassName: shared, accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } } }
OBJECTS
        volume backups ReadWriteMany shared
        for number in 1 2 3 4 5; do volume "disk-$number" ReadWriteOnce local; done
    } | kubectl create --validate=false --filename - >/dev/null
    kubectl config set-context --current --namespace shop >/dev/null
}

is_init_repeated() { grep -qs 'member of a cluster already' /var/log/pods/shop_db-setup-*/init/*.log; }
has_installation_ended() { ! kill -0 "$installer" || is_init_repeated; }

install_chart() {
    step "helm install founds a cluster of three pods"
    helm install "${helm_options[@]}" --wait &
    installer=$!
    within 1200 has_installation_ended
    # Up to 0.5.0 that request times out after 4.5 seconds, which a busy host can exceed.
    if is_init_repeated; then
        step "the node founded the cluster after the Job's request had timed out; applying the remedy of the manual"
        kill $installer
        wait $installer || true
        kubectl delete job db-setup
        helm upgrade "${helm_options[@]}"
    else
        wait $installer
    fi
    first_volume=$(volume_of 0)
    wait_until_well 3
    within $patience prints '^db-2 +north ' admin cluster status
    cluster_key >first.key
    [ -s first.key ]
}

log_in() {
    in_pod user create shop --write orders >password
    in_pod cluster ca >ca.pem
    RONDO_PASSWORD=$(<password)
    export RONDO_USER=shop RONDO_PASSWORD RONDO_CACERT=ca.pem
}

store_keys() {
    step "a client stores $keys keys, and finds the nodes through the service"
    rondo-loadgen load "${load_options[@]}" --keys $keys
    verify
    local rest=(curl --silent --show-error --fail --cacert ca.pem --user "shop:$RONDO_PASSWORD")
    within 120 "${rest[@]}" --request PUT --data apple https://db-client.shop.svc.test.example:7603/v1/kv/orders/rest
    within 120 prints '^apple$' "${rest[@]}" https://db-1.db.shop.svc:7603/v1/kv/orders/rest
}

delete_a_pod() {
    step "a pod is deleted without time to drain, and every key is overwritten"
    kubectl delete pod db-1 --grace-period=1
    rondo-loadgen load "${load_options[@]}" --keys $keys
    wait_until_well 3
    verify
}

upgrade() {
    step "helm upgrade leaves the pods alone, and its loop replaces them under load"
    local before load
    before=$(pods metadata.uid)
    in_pod --version
    helm upgrade "${helm_options[@]}" --set image=rondo:new --set backups.keep=30d --wait >notes
    [ "$(pods metadata.uid)" = "$before" ]
    within $patience prints 'kept for 30d' admin backup schedule
    (
        while [ ! -e upgraded ]; do
            rondo-loadgen run "${load_options[@]}" --keys $keys --reads 0.5 --rate 4 --duration 40s --slo errors=0% --slo misses=0% >>load.log 2>&1 ||
                { tail -n 30 load.log && exit 1; }
        done
    ) &
    load=$!
    sed -n '/^  for pod in /,/^  done/p' notes >loop.sh
    timeout $((3 * patience)) bash -e loop.sh >loop.log 2>&1
    touch upgraded
    wait $load
    wait_until_well 3
    [ "$(pods 'spec.containers[0].image')" = "rondo:new rondo:new rondo:new" ]
    in_pod --version
    verify
    helm_options+=(--set image=rondo:new)
}

has_another_volume() { volume_of 0 && [ "$(volume_of 0)" != "$first_volume" ]; }

lose_a_disk() {
    step "the first pod loses its volume, and refills itself from the others"
    kubectl delete pvc data-db-0 --wait=false
    kubectl delete pod db-0
    within $patience has_another_volume
    first_volume=$(volume_of 0)
    wait_until_well 3
    verify
}

grow_and_shrink() {
    step "the cluster grows to four nodes, and shrinks to three"
    helm upgrade "${helm_options[@]}" --set replicas=4 >/dev/null
    within $patience prints '^db-3 ' admin cluster status
    within $patience admin cluster add --yes
    within $patience admin cluster status
    wait_until_well 4
    within $patience admin cluster leave db-3 --yes
    within $patience admin cluster status
    kubectl wait --for=condition=Ready=false --timeout=10m pod/db-3
    kubectl scale statefulset db --replicas=3
    helm upgrade "${helm_options[@]}" >/dev/null
    kubectl delete pvc data-db-3 --timeout=10m
    wait_until_well 3
    verify
}

reinstall() {
    step "helm uninstall keeps key and data, and the next installation has a certificate of its own"
    helm uninstall db --namespace shop
    within $patience prints '^$' pods metadata.name
    kubectl create secret tls own --cert /test/own.pem --key /test/own.key
    helm install "${helm_options[@]}" --set tls.secretName=own >/dev/null
    wait_until_well 3
    [ "$(cluster_key)" = "$(<first.key)" ]
    export RONDO_CACERT=/test/own.pem
    verify
}

monitor_and_back_up() {
    step "metrics are read as the PodMonitor says, and the scheduled backups are intact"
    local password
    password=$(admin user create prometheus --monitor)
    for address in $(pods status.podIP); do
        within 120 prints '^rondo_ready 1' curl --silent --show-error --fail --cacert /test/own.pem --user "prometheus:$password" \
            --resolve "db-client.shop.svc:7602:$address" --header "Host: $address:7602" https://db-client.shop.svc:7602/metrics
    done
    within $patience prints 'last successful backup' admin backup schedule
    in_pod backup verify /backups/db | tail -n 1
}

# These machines exist only as objects, so their pods are scheduled and never start.
spread_over_zones() {
    step "the scheduler puts the pods of kubernetes.yaml into three zones, and the fourth on a machine of its own"
    local name
    for name in east-1 east-2 east-3 west-1 south-1; do
        cat <<OBJECT
---
apiVersion: v1
kind: Node
metadata: { name: $name, labels: { kubernetes.io/hostname: $name, topology.kubernetes.io/zone: ${name%-*} } }
status: { capacity: { cpu: 64, memory: 64Gi, pods: 10 } }
OBJECT
        for number in 1 2; do volume "$name-$number" ReadWriteOnce large | sed "s/1Gi/100Gi/; s/\[machine\]/[$name]/"; done
    done | kubectl create --validate=false --filename - >/dev/null
    kubectl label node machine topology.kubernetes.io/zone-
    kubectl taint nodes east-{1,2,3} west-1 south-1 node.kubernetes.io/not-ready- >/dev/null
    kubectl create --validate=false --filename - <<OBJECT
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: large, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
OBJECT
    kubectl create --validate=false --filename /test/packaging/kubernetes.yaml >/dev/null
    within $patience prints '^east south west$' pods 'metadata.labels["topology.kubernetes.io/zone"]' rondo
    kubectl scale statefulset rondo --replicas=4
    within $patience prints '^east-. east-. south-1 west-1$' pods spec.nodeName rondo
    [ "$(pods spec.nodeName rondo | xargs -n 1 | sort -u | wc -l)" = 4 ]
}

prepare
install_chart
log_in
store_keys
delete_a_pod
upgrade
lose_a_disk
grow_and_shrink
reinstall
monitor_and_back_up
spread_over_zones
step "all steps have passed"
