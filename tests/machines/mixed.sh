# shellcheck shell=dash
# One ARM node and two x86 nodes form a cluster. Each side alone then serves the keys that the other has written.
#
# The directories arm and x86 have the programs of each architecture.
# shellcheck source=tests/machines/node.sh
. ./node.sh

# on ARCHITECTURE COMMAND...
on() (
    PATH=$PWD/$1:$PATH
    shift
    "$@"
)

start_member() { start "$1" "data-$1" --shards 1 --join 127.0.0.1:7611,127.0.0.1:7621,127.0.0.1:7631; }

ip link set lo up
on x86 start_member 1
on x86 start_member 2
on arm start_member 3
on x86 eventually rondo cluster init --admin "$(admin 1)"
on x86 await_health 1
on x86 load 1 from-x86 --prefix x86- --keys 1000 --value-size 100-8000 -w all --strict
on arm load 3 from-arm --prefix arm- --keys 1000 --value-size 100-8000 -w all --strict

echo "the x86 nodes alone"
crash 3
on arm verify 1 from-arm 1000
on x86 load 1 missed --prefix missed- --keys 1000 --value-size 100-8000

echo "the ARM node alone, after it has fetched the writes that it missed"
on arm start_member 3
on x86 await_health 3
on x86 quietly rondo repair --admin "$(admin 3)"
crash 1 2
on x86 verify 3 from-x86 1000 -r one
on x86 verify 3 missed 1000 -r one
crash 3
