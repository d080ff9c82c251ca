# Runs the image with the manual's arguments and buildah's default seccomp profile, behind a network link as a bridge
# network would. The commands come from the host.
. "$(dirname "$0")/first_commands.sh"
mount -t tmpfs tmpfs /run
ip link set lo up
ip netns add container
ip link add bridge0 type veth peer name eth0 netns container
ip address add 172.17.0.1/24 dev bridge0 && ip link set bridge0 up
ip -n container address add 172.17.0.2/24 dev eth0 && ip -n container link set eth0 up && ip -n container link set lo up

buildah=(buildah --storage-driver vfs --root "$PWD/containers")
"${buildah[@]}" from --ulimit nofile=1024:4096 --ulimit memlock=65536 --name node "docker-archive:$1"
"${buildah[@]}" inspect --type image "rondo:$VERSION" | tr -d ' \n' | grep -F '"Entrypoint":["rondo"]' > /dev/null
cp "$("${buildah[@]}" mount node)/usr/local/bin/rondo" .
run=(nsenter --net=/run/netns/container "${buildah[@]}" run --isolation chroot node --)

refusal=$("${run[@]}" rondo serve --config /etc/rondo/container.toml 2>&1) && exit 1
grep insecure-no-auth <<< "$refusal"
"${run[@]}" rondo serve --config /etc/rondo/container.toml --insecure-no-auth &
rondo() { RONDO_ADDR=172.17.0.2 RONDO_ADMIN=172.17.0.2 ./rondo "$@"; }
HOST=172.17.0.2 first_commands
node=$(pgrep -x rondo)
[ "$(stat -c %u "/proc/$node")" = 7600 ]
grep 'Seccomp:.2' "/proc/$node/status"
./rondo --version
kill "$node"
wait $!
