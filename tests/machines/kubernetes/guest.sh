#!/bin/bash
# Process 1 of the emulated machine. Starts a Kubernetes cluster of one machine, runs story.sh, and powers off.
[ $$ = 1 ] || { echo "this script is for the emulated machine only: use tests/machines/kubernetes/run" >&2 && exit 2; }
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/busybox HOME=/root
# Garbage collection and threads that wake each other are expensive under emulation.
export GOGC=300 GOMAXPROCS=1 GODEBUG=asyncpreemptoff=1
pause=5
# shellcheck source=tests/machines/kubernetes/control-plane.sh
. /test/control-plane.sh

# The address of the machine, and of DNS, on the bridge of the pods.
address=10.7.0.1

start_system() {
    mkdir /busybox
    /bin/busybox --install -s /busybox
    mount -t proc proc /proc
    mount -t sysfs sys /sys
    mount -t devtmpfs dev /dev
    mount -t cgroup2 none /sys/fs/cgroup
    # In the root group, each thread of Kubernetes would outweigh all pods together, and the shards would stall.
    echo +cpu >/sys/fs/cgroup/cgroup.subtree_control
    mkdir /sys/fs/cgroup/system
    echo 50 >/sys/fs/cgroup/system/cpu.weight
    echo 1 >/sys/fs/cgroup/system/cgroup.procs
    echo $BASHPID >/sys/fs/cgroup/system/cgroup.procs
    mkdir /dev/pts
    mount -t devpts devpts /dev/pts
    mount -t 9p -o trans=virtio share /share 2>/dev/null || true
    mount --make-rshared /
    ln -s /proc/self/fd /dev/fd
    ln -sf /proc/mounts /etc/mtab
    for program in iptables{,-save,-restore}; do ln -s /usr/sbin/xtables-legacy-multi "/usr/local/bin/$program"; done
    echo 'root:x:0:0::/root:/bin/bash' >/etc/passwd
    tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
    hostname machine
    printf '127.0.0.1 localhost\n%s machine\n' $address >/etc/hosts
    printf 'nameserver %s\nsearch test.example\noptions ndots:5\n' $address >/etc/resolv.conf
    ip link set lo up
    ip link add pods type bridge
    # A bridge otherwise changes its hardware address when pods come and go.
    ip link set pods address 02:00:00:00:00:01
    ip address add $address/24 dev pods
    ip link set pods up
    ip route add 10.8.0.0/24 dev pods
    echo 1 >/proc/sys/net/ipv4/ip_forward
    ulimit -n 1048576
}

start_containerd() {
    mkdir -p /etc/containerd /etc/cni/net.d
    cat >/etc/containerd/config.toml <<CONFIG
version = 2
[timeouts]
"io.containerd.timeout.shim.cleanup" = "2m"
"io.containerd.timeout.shim.load" = "2m"
"io.containerd.timeout.shim.shutdown" = "2m"
"io.containerd.timeout.task.state" = "2m"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:local"
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d" }
CONFIG
    cat >/etc/cni/net.d/pods.conflist <<CONFIG
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.7.0.0/24", "gateway": "$address", "routes": [{"dst": "0.0.0.0/0"}]}}]}
CONFIG
    containerd >/control/containerd.log 2>&1 &
    within 300 ctr version
    for image in /images/*; do ctr --namespace k8s.io images import "$image" >/dev/null; done
}

start_control_plane() {
    # Kubernetes 1.35 enables this admission plugin by default. It copies the zone from the machine to the pod.
    start_api_server /control --feature-gates=PodTopologyLabelsAdmission=true --enable-admission-plugins=PodTopologyLabels \
        --kubelet-preferred-address-types=InternalIP --kubelet-timeout=2m \
        --runtime-config={autoscaling/v1,autoscaling/v2,flowcontrol.apiserver.k8s.io/v1,certificates.k8s.io/v1}=false
    # The server builds these documents at the first request, and Helm would give up on that after 32 seconds.
    for document in v3 v3/api/v1 v3/apis/batch/v1; do
        curl --silent --fail --cacert /control/server.pem --oauth2-bearer "$(cut -d, -f1 /control/tokens.csv)" --output /dev/null \
            "https://127.0.0.1:6443/openapi/$document"
    done
    local flags=(--kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0) controllers
    # Without the controller of node lifecycles, a slow kubelet does not count as lost.
    controllers=statefulset,job,ttl-after-finished,garbagecollector,disruption,endpoint,endpointslice,serviceaccount
    controllers+=,root-ca-cert-publisher,persistentvolume-binder,pvc-protection,pv-protection
    kube-controller-manager "${flags[@]}" --controllers=$controllers --root-ca-file=/control/server.pem \
        --feature-gates=WatchListClient=false >/control/kube-controller-manager.log 2>&1 &
    kube-scheduler "${flags[@]}" >/control/kube-scheduler.log 2>&1 &
}

start_machine() {
    cat >/control/kubelet.yaml <<CONFIG
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
tlsCertFile: /control/server.pem
tlsPrivateKeyFile: /control/server.key
cgroupDriver: cgroupfs
clusterDNS: [$address]
clusterDomain: test.example
resolvConf: ""
runtimeRequestTimeout: 10m
nodeLeaseDurationSeconds: 400
nodeStatusUpdateFrequency: 30s
cpuManagerReconcilePeriod: 5m
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
CONFIG
    kubelet --kubeconfig="$KUBECONFIG" --config=/control/kubelet.yaml --node-ip=$address --housekeeping-interval=1m \
        --node-labels=topology.kubernetes.io/zone=north >/control/kubelet.log 2>&1 &
    kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=iptables --conntrack-max-per-core=0 >/control/kube-proxy.log 2>&1 &
    printf '. {\n  kubernetes test.example {\n    kubeconfig %s test\n  }\n}\n' "$KUBECONFIG" >/control/Corefile
    coredns -conf /control/Corefile >/control/coredns.log 2>&1 &
    within 900 grep -q 'Successfully registered node' /control/kubelet.log
    kubectl wait --for=condition=Ready node/machine --timeout=15m >/dev/null
    kubectl taint node machine node.kubernetes.io/not-ready- >/dev/null
}

(
    set -e
    start_system
    echo
    start_containerd &
    containerd=$!
    start_control_plane
    wait $containerd
    echo "[$SECONDS s] the API server and containerd run"
    start_machine
    echo "[$SECONDS s] Kubernetes $(kubectl get node machine --output 'jsonpath={.status.nodeInfo.kubeletVersion}') is ready, on Linux $(uname -r)"
)
status=$?
export KUBECONFIG=/control/kubeconfig
debug=
[ ! -e /share/debug.sh ] || { bash /share/debug.sh & debug=$!; }
if [ $status = 0 ]; then
    bash /test/story.sh
    status=$?
fi
[ $status = 0 ] || tail -n 8 /control/*.log | cut -c1-300
echo "guest: exit $status"
[ -z "$debug" ] || wait "$debug"
poweroff -f -n
