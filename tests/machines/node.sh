# shellcheck shell=dash
# The commands of the checks, for busybox. Each exits with 0 only if it has succeeded. They keep logs and process IDs in
# the current directory.
#
# Nodes have the numbers 1 to 9. Node N is called nN, and listens on the ports 76N0 to 76N2.
set -eu

fail() {
    echo "$*"
    exit 1
}

# quietly COMMAND...: prints the command's output only if it fails.
quietly() { "$@" >last 2>&1 || fail "$(cat last; echo "exit code is not 0: $*")"; }

# eventually COMMAND...: repeats the command until it succeeds, for at most five minutes.
eventually() {
    local deadline=$(($(date +%s) + 300))
    until "$@" >last 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || fail "$(tail -n 8 n?.log last; echo "still fails: $*")"
        sleep 1
    done
}

address() { echo "127.0.0.1:76${1}0"; }
admin() { echo "127.0.0.1:76${1}2"; }

# metric NODE PREFIX: prints the sum of the series with that prefix, rounded down.
metric() {
    wget -qO- "http://$(admin "$1")/metrics" |
        awk -v prefix="$2" 'index($1, prefix) == 1 { sum += $2 } END { printf "%d\n", sum }'
}

# expect_machine ARCHITECTURE RELEASE PAGE_KIB
expect_machine() {
    local page
    page=$(awk '$1 == "KernelPageSize:" { print $2; exit }' /proc/self/smaps)
    echo "Linux $(uname -rm), pages of $page KiB, $(rondo --version)"
    case "$(uname -m) $(uname -r) $page" in
        "$1 $2".*" $3") ;;
        *) fail "expected $1, Linux $2 and pages of $3 KiB" ;;
    esac
}

# All guests have this key. It is for tests only.
write_key() { (umask 077 && echo "a key for tests" | sha256sum | cut -c 1-64 >cluster.key); }

# start NODE DIRECTORY [FLAG...]. The small memtable and cache make a short load reach the data files.
start() {
    local node=$1 directory=$2
    shift 2
    printf '%s\n' 'memtable-mib = 1' 'cache-mib = 0' 'filter-mib = 8' 'store-cache-mib = 8' 'share-cores = true' \
        >"n$node.toml"
    rondo serve --config "n$node.toml" --name "n$node" --rack "r$node" --data "$directory" --redis-listen '' \
        --listen "$(address "$node")" --peer-listen "127.0.0.1:76${node}1" --admin-listen "$(admin "$node")" \
        --http-listen "127.0.0.1:76${node}3" --unready-seconds 0 "$@" >>"n$node.log" 2>&1 &
    echo $! >"n$node.pid"
}

await_clients() { eventually rondo health --pid "$(cat "n$1.pid")"; }
await_health() { eventually rondo status --addr "$(address "$1")" --timeout 20s; }

has_exited() { ! grep -qs '^State:.[^Z]' "/proc/$1/status" && [ "$(find "/proc/$1/task" -maxdepth 1 | wc -l)" -le 2 ]; }

# crash NODE...: kills the nodes at the same moment. It fails if one has exited by itself.
crash() {
    local node pid pids=
    for node in "$@"; do
        pid=$(cat "n$node.pid")
        ! has_exited "$pid" 2>/dev/null || fail "$(tail "n$node.log"; echo "n$node has exited")"
        pids="$pids $pid"
    done
    # shellcheck disable=SC2086 # A list of numbers.
    kill -9 $pids
    for pid in $pids; do eventually has_exited "$pid"; done
}

# loadgen COMMAND NODE [FLAG...]. An emulated node can take seconds for a request.
loadgen() {
    local command=$1 node=$2
    shift 2
    rondo-loadgen "$command" --addr "$(address "$node")" --timeout 30s --retry-for 120s --quiet "$@"
}

# load NODE RECORD [FLAG...]: writes keys, and appends the acknowledged writes to the file RECORD.
load() {
    local node=$1 record=$2
    shift 2
    quietly loadgen load "$node" --record "$record" --depth 16 "$@"
}

# verify NODE RECORD KEYS [FLAG...]: reads every key of the record, of which at least KEYS must hold a value.
verify() {
    local node=$1 record=$2 keys=$3 checked
    shift 3
    quietly loadgen verify "$node" --record "$record" --depth 16 "$@"
    checked=$(sed -n 's/.* keys read, \([0-9]*\) of them must hold something, 0 wrong$/\1/p' last)
    [ "${checked:-0}" -ge "$keys" ] || fail "$(cat last; echo "fewer than $keys keys were checked")"
    echo "${record##*/} through n$node: $checked keys are right"
}

# expect_loss NODE RECORD: the verification must report wrong keys.
expect_loss() {
    ! loadgen verify "$1" --record "$2" --depth 16 >last 2>&1 || fail "the verification has not noticed the loss"
    grep -E 'keys read, .* [1-9][0-9]* wrong$' last || fail "$(cat last)"
}

has_acknowledged() { [ "$(grep -c '^A ' "$1")" -ge "$2" ]; }

# crash_under_load RECORD KEYS NODE...: kills the nodes while writes are in progress, once KEYS are acknowledged.
crash_under_load() {
    local record=$1 keys=$2 pid
    shift 2
    rondo-loadgen load --addr "$(address "$1")" --timeout 30s --retry-for 120s --quiet --depth 16 --keys 1000000 \
        --value-size 100-8000 --record "$record" >load.log 2>&1 &
    pid=$!
    eventually has_acknowledged "$record" "$keys"
    crash "$@"
    # The load generator completes its record when it is interrupted.
    kill -TERM $pid || fail "$(cat load.log; echo "the load has ended before the crash")"
    eventually has_exited $pid
}

expect_io_uring() {
    local pid reads
    pid=$(cat "n$1.pid") reads=$(metric "$1" rondo_store_device_reads_total)
    [ "$reads" -gt 0 ] || fail "n$1 has not read its data files"
    ! grep -q '^read-' "/proc/$pid"/task/*/comm || fail "n$1 reads with threads instead of io_uring"
    echo "n$1 has read its data files $reads times through io_uring"
}

huge_kib() { awk '$1 == "AnonHugePages:" { print $2 }' "/proc/$1/smaps_rollup"; }
has_huge_pages() { [ "$(huge_kib "$1")" -gt 0 ]; }

# Without this check, a kernel that grants no huge pages at all would pass the next one.
expect_huge_pages_by_default() {
    local pid
    mkfifo unread
    # dd keeps its buffer while it waits for the pipe.
    dd if=/dev/zero bs=128M count=1 1<>unread &
    pid=$!
    eventually has_huge_pages $pid
    kill $pid
    echo "an ordinary process gets transparent huge pages"
}

expect_bounded_memory() {
    local pid bound peak huge
    pid=$(cat "n$1.pid") bound=$(($(metric "$1" rondo_memory_bound_bytes) / 1024))
    peak=$(awk '$1 == "VmHWM:" { print $2 }' "/proc/$pid/status") huge=$(huge_kib "$pid")
    echo "n$1 has a peak of $((peak / 1024)) MiB, a bound of $((bound / 1024)) MiB, and $huge KiB in huge pages"
    [ "$peak" -le "$bound" ] || fail "n$1 has exceeded its bound"
    [ "$huge" = 0 ] || fail "n$1 has huge pages"
}

# write_files DIRECTORY [FLAG...]: leaves the data directory of a killed node, its backup, and records of its writes.
write_files() {
    local place=$1 keyspace
    shift
    mkdir "$place"
    # A cluster that is created without a key needs no login.
    start 9 "$place/node" --shards 2
    await_health 9
    quietly rondo keyspace create packed --compression zstd --replicas 1 --admin "$place/node/admin.sock"
    crash 9
    start 9 "$place/node" --shards 2 "$@"
    await_health 9
    for keyspace in default packed; do
        load 9 "$place/$keyspace" --keyspace $keyspace --keys 1000 --values json --value-size 100-8000
    done
    eventually has_compressed 9
    quietly rondo backup create --cluster --admin "$place/node/admin.sock" --to "$place/backups"
    # No checkpoint follows these writes, so the reader has to replay the log.
    load 9 "$place/late" --prefix late- --keys 100
    crash 9
}

has_compressed() { [ "$(metric "$1" 'rondo_keyspace_compression_ratio{keyspace="packed"}')" -ge 2 ]; }

# Prints how many data files and backups below DIRECTORY show the name of a key.
count_readable() { find "$1/node" "$1/backups" -type f -name '*run*' -exec grep -l key-00000000 {} + | wc -l; }
expect_plain() { [ "$(count_readable "$1")" -gt 0 ] || fail "no file in $1 shows a key"; }
expect_encrypted() { [ "$(count_readable "$1")" = 0 ] || fail "a file in $1 shows a key"; }

# read_files DIRECTORY [FLAG...]: serves the data directory that write_files has left.
read_files() {
    local place=$1
    shift
    start 9 "$place/node" --shards 2 "$@"
    await_health 9
    verify 9 "$place/default" 1000
    verify 9 "$place/packed" 1000
    verify 9 "$place/late" 100
    eventually has_compressed 9
    rondo scrub --admin "$place/node/admin.sock" --share 100
    crash 9
}

# read_backup DIRECTORY [FLAG...]: restores the backup that write_files has left into a new cluster.
read_backup() {
    local place=$1 data=/data/restored-${1##*/}
    shift
    quietly rondo backup verify "$place/backups" "$@"
    start 8 "$data" --shards 1
    await_health 8
    quietly rondo backup restore "$place/backups" latest --cluster --addr "$(address 8)" \
        --admin-port "$data/admin.sock" --timeout 60s "$@"
    verify 8 "$place/default" 1000
    verify 8 "$place/packed" 1000
    crash 8
}
