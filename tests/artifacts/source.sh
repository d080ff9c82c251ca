# Starts a cluster from the sources with the command in the arguments, then runs the load generator from the sources.
. "$(dirname "$0")/first_commands.sh"
ip link set lo up
"$@" >&2 &
cargo=$!

# Cargo replaces itself with the program when the build is done.
until [ "$(cat "/proc/$cargo/comm")" = rondo ]; do
    kill -0 "$cargo"
    sleep 1
done
rondo() { "$CARGO_TARGET_DIR/release/rondo" "$@"; }
HOST=localhost first_commands
cargo run --release --bin rondo-loadgen -- load --keys 100 --record acks.log
cargo run --release --bin rondo-loadgen -- verify --record acks.log
kill "$cargo"
wait "$cargo"
