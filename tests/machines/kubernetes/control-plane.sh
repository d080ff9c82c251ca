# shellcheck shell=bash
# Fetches Kubernetes, creates the credentials of an API server, and starts it with etcd on the loopback interface.
# The caller provides a network of its own: a namespace, or an emulated machine.

# within SECONDS COMMAND...: repeats the command until it succeeds. Prints its last output if it never does.
# The variable `pause` sets the seconds between two attempts.
within() {
    local deadline=$((SECONDS + $1)) output
    shift
    until output=$("$@" 2>&1); do
        if [ $SECONDS -ge $deadline ]; then
            printf 'timed out: %s\n%s\n' "$*" "$output" >&2
            return 1
        fi
        sleep "${pause:-1}"
    done
}

# Copies the programs from conda-forge into the current directory.
fetch_kubernetes() {
    micromamba create --yes --quiet --prefix "$PWD/environment" --channel conda-forge \
        kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd coredns &&
        cp environment/bin/{etcd,coredns,helm,kubectl,kubelet,kube-{apiserver,controller-manager,scheduler,proxy}} . &&
        rm -r environment
}

# make_credentials DIRECTORY: one self-signed certificate for all servers, and one token for all clients.
make_credentials() {
    local directory=$1 token
    token=$(openssl rand -hex 16)
    mkdir -p "$directory"
    openssl ecparam -name prime256v1 -genkey -noout -out "$directory/server.key"
    openssl req -x509 -key "$directory/server.key" -days 2 -subj /CN=kubernetes -addext subjectAltName=IP:127.0.0.1 \
        -out "$directory/server.pem"
    echo "$token,admin,admin,system:masters" >"$directory/tokens.csv"
    cat >"$directory/kubeconfig" <<CONFIG
apiVersion: v1
kind: Config
current-context: test
contexts: [{ name: test, context: { cluster: test, user: admin } }]
users: [{ name: admin, user: { token: "$token" } }]
clusters:
  - name: test
    cluster: { server: "https://127.0.0.1:6443", certificate-authority-data: "$(base64 -w0 "$directory/server.pem")" }
CONFIG
    chmod 600 "$directory/kubeconfig"
}

# start_api_server DIRECTORY FLAG...: keeps its data and logs next to the credentials. Returns when it is ready.
start_api_server() {
    local directory=$1
    shift
    export KUBECONFIG=$directory/kubeconfig
    etcd --data-dir "$directory/etcd" --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
        --listen-peer-urls http://127.0.0.1:2380 --heartbeat-interval 1000 --election-timeout 5000 >"$directory/etcd.log" 2>&1 &
    within 300 curl --silent --fail --noproxy '*' http://127.0.0.1:2379/health || return
    # This etcd sends no progress notifications, which the watch cache, lists by watch and estimates of their cost need.
    kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=10.7.0.1 \
        --endpoint-reconciler-type=none --service-cluster-ip-range=10.8.0.0/24 --authorization-mode=AlwaysAllow \
        --token-auth-file="$directory/tokens.csv" --tls-cert-file="$directory/server.pem" \
        --tls-private-key-file="$directory/server.key" --service-account-issuer=https://127.0.0.1:6443 \
        --service-account-key-file="$directory/server.key" --service-account-signing-key-file="$directory/server.key" \
        --anonymous-auth=false --enable-priority-and-fairness=false --watch-cache=false --request-timeout=5m \
        --feature-gates=SizeBasedListCostEstimate=false,WatchList=false --etcd-compaction-interval=0 "$@" >"$directory/kube-apiserver.log" 2>&1 &
    within 900 curl --silent --fail --noproxy '*' --cacert "$directory/server.pem" \
        --oauth2-bearer "$(cut -d, -f1 "$directory/tokens.csv")" https://127.0.0.1:6443/readyz
}
