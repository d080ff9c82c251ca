# Starts a cluster from the sources with the command in the arguments. Then runs the README's load from the sources, kills
# a node meanwhile, and verifies every key. README is the path of that file.
. "$(dirname "$0")/first_commands.sh"
ip link set lo up
"$@" >dev.out &
cargo=$!

# Cargo replaces itself with the program when the build is done.
until [ "$(cat "/proc/$cargo/comm")" = rondo ]; do
    kill -0 "$cargo"
    sleep 1
done
rondo() { "$CARGO_TARGET_DIR/quick/rondo" "$@"; }
HOST=localhost first_commands
eventually grep -q "not for benchmarks" dev.out

# run_readme PREFIX: runs the one line of the README that begins with PREFIX.
run_readme() {
    [ "$(grep -c "^$1" "$README")" = 1 ]
    eval "$(grep "^$1" "$README")"
}
puts_of_n2() { curl -fsS localhost:7612/metrics | awk '/^rondo_requests_total.*"put"/ { sum += $NF } END { print sum + 0 }'; }
has_served() { [ "$(puts_of_n2)" -gt "$1" ]; }

shopt -s expand_aliases
run_readme "alias loadgen="
run_readme "loadgen load "
loaded=$(puts_of_n2)
run_readme "loadgen run " &
load=$!
eventually has_served $((loaded + 100))
kill -9 "$(awk '$1 == "n2" { print $2; exit }' dev.out)"
kill -0 "$load"
wait "$load"
run_readme "loadgen verify "
kill "$cargo"
wait "$cargo"
