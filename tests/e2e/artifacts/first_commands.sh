# The README's first commands. The caller defines `rondo`, and HOST, where the node listens.

eventually() {
    for _ in $(seq 450); do "$@" && return; sleep 0.2; done
    return 1
}

first_commands() {
    rondo --version | grep -Ex "rondo $VERSION\+([0-9a-f]{8,}|unknown)"
    eventually rondo put greeting "hello, ring"
    [ "$(rondo get greeting)" = "hello, ring" ]
    eventually rondo status
    rondo status | grep -E "$(rondo --version | cut -d' ' -f2 | sed 's/+/[+ ]+/')"
    rondo keyspace list | grep registers || rondo keyspace create registers --policy register
    [ "$(rondo add visits 1 --keyspace registers)" = 1 ]
    [ "$(curl -fsS "$HOST:7603/v1/kv/default/greeting")" = "hello, ring" ]
    exec 3<>"/dev/tcp/$HOST/6379"
    printf 'INCR visits\r\nQUIT\r\n' >&3
    grep -F :1 <&3
}
