# Unpacks the archive as the whole root file system: no libc, and name services that do not exist.
. "$(dirname "$0")/first_commands.sh"
ip link set lo up
tar -xzf "$1" --strip-components 1
mkdir etc proc sys dev tmp
echo 'hosts: mymachines resolve [!UNAVAIL=return] dns' > etc/nsswitch.conf
echo '127.0.0.1 first-node' > etc/hosts
for directory in proc sys dev; do mount --rbind "/$directory" "$directory"; done

rondo() { chroot . /rondo "$@"; }
chroot . /rondo dev &
HOST=localhost first_commands
rondo ping --addr first-node
chroot . /rondo-loadgen load --keys 100 --record acks.log
chroot . /rondo-loadgen verify --record acks.log
kill $!
wait $!
