#!/bin/sh
# lay-out-image.sh PROGRAM DIRECTORY: writes the files that the last stage of the Dockerfile copies.
# The load generator is PROGRAM-loadgen.
set -eu
umask 022
install -D -m 755 "$1" "$2/files/usr/local/bin/rondo"
install -D -m 755 "$1-loadgen" "$2/files/usr/local/bin/rondo-loadgen"
install -D -m 644 "$(dirname "$0")/container.toml" "$2/files/etc/rondo/container.toml"
# For backups to object storage and for rediss://.
install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$2/files/etc/ssl/certs/ca-certificates.crt"
install -d -m 1777 "$2/files/tmp"
install -d -m 755 "$2/files/var/lib"
install -d -m 700 "$2/volume/rondo"
