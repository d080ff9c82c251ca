# Boots this machine's systemd on a throw-away overlay of its root, and installs, upgrades and purges the package there.
. "$(dirname "$0")/first_commands.sh"
ip link set lo up
mount -t tmpfs tmpfs /run
mkdir /run/{upper,work,root}
mount -t overlay overlay -o lowerdir=/,upperdir=/run/upper,workdir=/run/work /run/root
cp "$1" /run/root/rondo.deb
: > /run/root/etc/fstab
systemd-nspawn --quiet --register=no --keep-unit --console=passive --directory /run/root --boot -- systemd.unit=basic.target &

eventually pgrep -x systemd
init=$(pgrep -ox systemd)
inside() { nsenter --all --target "$init" "$@"; }
eventually inside systemctl is-active basic.target
inside dpkg --install /rondo.deb
[ "$(inside systemctl is-active rondo)" = inactive ]
inside systemctl enable --now rondo || { inside journalctl --unit rondo --no-pager; exit 1; }

rondo() { inside rondo "$@"; }
HOST=localhost first_commands
main_process() { inside systemctl show --property MainPID --value rondo; }
first=$(main_process)
inside dpkg --install /rondo.deb
[ "$(main_process)" = "$first" ]

inside systemctl kill --signal KILL rondo
is_restarted() { [ "$(main_process)" != "$first" ] && [ "$(rondo get greeting)" = "hello, ring" ]; }
eventually is_restarted
inside dpkg --purge rondo
[ "$(inside systemctl is-active rondo)" = inactive ]
inside test -d /var/lib/rondo
kill -s RTMIN+4 "$init"
wait
