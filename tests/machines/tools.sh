# shellcheck shell=bash
# Fetches emulators, kernels and a cross compiler from Debian, for the scripts that source this file.
#
# Packages are unpacked into $RONDO_MACHINES (default: target/machines) and never installed, so the host does not change
# and root is not needed. Each is fetched once; delete the directory to get newer ones. The host must run Debian.
#
#   debian_package SUITE ARCH PACKAGE    prints the directory with the files of one package
#   debian_search SUITE ARCH PATTERN     prints the name of the newest package that matches
#   kernel_directory NAME                prints the directory of a kernel: 5.10, 6.1, arm-4k or arm-16k
#   kernel_image DIRECTORY               prints the file to boot
#   kernel_modules DIRECTORY MODULE...   prints the files of modules and their dependencies, in the order of loading
#   busybox_program ARCH                 prints the path of a static busybox
#   use_qemu                             puts qemu-system-x86_64 and qemu-system-aarch64 on the PATH
#   use_cross_compiler                   puts aarch64-linux-gnu-gcc and aarch64-linux-gnu-ar on the PATH
#   use_programs NAME PACKAGES PROGRAM...   does the same for any programs of the host's release

machines=$(realpath -m "${RONDO_MACHINES:-$(dirname "${BASH_SOURCE[0]}")/../../target/machines}")

# cached DIRECTORY COMMAND...: runs the command in a new directory, which gets its name only if the command succeeds.
# The lock lets several scripts share the cache.
cached() {
    local directory=$1
    shift
    mkdir -p "$(dirname "$directory")"
    (
        flock 9
        [ ! -e "$directory" ] || exit 0
        rm -rf "$directory.partial" && mkdir "$directory.partial" && cd "$directory.partial" &&
            "$@" >&2 && mv "$directory.partial" "$directory"
    ) 9>"$directory.lock"
}

host_suite() { sed -n 's/^VERSION_CODENAME=//p' /etc/os-release; }

# Prints the host's sources of Debian, rewritten for SUITE. The host's own release keeps its security updates, because
# the installed libraries have those versions.
debian_sources() {
    local suite=$1 current=/etc/apt/sources.list.d/debian.sources
    if [ "$suite" = "$(host_suite)" ] && [ -e $current ]; then
        cat $current
    elif [ -e $current ]; then
        awk -v suite="$suite" '/^Suites:/ { $0 = "Suites: " suite; found = 1 } found && /^$/ { exit } 1' $current
    else
        echo "$current is missing: these tests need Debian 12 or later (on Debian, try 'apt modernize-sources')" >&2
        return 1
    fi
}

# apt_in DIRECTORY ARCH PROGRAM ARGUMENT...: runs apt-get or apt-cache with the sources and lists of that directory.
apt_in() {
    local directory=$1 architecture=$2 program=$3
    shift 3
    "$program" -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$directory/sources" \
        -o "Dir::State::Lists=$directory/lists" -o "Dir::Cache=$directory/cache" -o "APT::Sandbox::User=$(id -un)" \
        -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture" "$@"
}

fetch_lists() {
    mkdir -p sources lists/partial cache/archives/partial &&
        debian_sources "$1" >sources/debian.sources &&
        apt_in "$PWD" "$2" apt-get update -qq --error-on=any
}

# debian_apt SUITE ARCH PROGRAM ARGUMENT...
debian_apt() {
    local suite=$1 architecture=$2 lists=$machines/apt/$1-$2
    shift 2
    cached "$lists" fetch_lists "$suite" "$architecture" && apt_in "$lists" "$architecture" "$@"
}

debian_search() {
    local name
    name=$(debian_apt "$1" "$2" apt-cache -o Dir::State::status=/dev/null search --names-only "$3" |
        cut -d' ' -f1 | grep -E "$3" | sort -V | tail -n 1)
    [ -n "$name" ] || { echo "no package of $1 for $2 matches $3" >&2 && return 1; }
    echo "$name"
}

# unpack_here SUITE ARCH PACKAGE...
unpack_here() {
    local suite=$1 architecture=$2 file
    shift 2
    echo "fetching $* ($suite, $architecture)"
    debian_apt "$suite" "$architecture" apt-get -o Dir::State::status=/dev/null download -qq "$@" || return
    for file in *.deb; do
        dpkg-deb --extract "$file" . && rm "$file" || return
    done
}

debian_package() {
    local directory=$machines/packages/$1-$2/$3
    cached "$directory" unpack_here "$@" && echo "$directory"
}

busybox_program() {
    local directory
    directory=$(debian_package bookworm "$1" busybox-static) && echo "$directory/bin/busybox"
}

# Unpacks packages of the host's release, with those of their dependencies that the host lacks.
unpack_for_host() {
    local suite architecture plan missing
    suite=$(host_suite) architecture=$(dpkg --print-architecture)
    plan=$(debian_apt "$suite" "$architecture" apt-get install --simulate --no-install-recommends "$@") || return
    mapfile -t missing < <({ awk '$1 == "Inst" { print $2 }' <<<"$plan" && printf '%s\n' "$@"; } | sort -u)
    unpack_here "$suite" "$architecture" "${missing[@]}"
}

# Each program gets a script that sets the path of its libraries, so that no other program loads them.
# `options` and `variables` of the caller are added to that script; $root in them is the unpacked directory.
unpack_programs() {
    local packages program file
    read -ra packages <<<"$1"
    shift
    unpack_for_host "${packages[@]}" && mkdir scripts || return
    for program in "$@"; do
        for file in {usr/bin,usr/sbin,bin,sbin}/"$program" ""; do
            [ ! -e "$file" ] || break
        done
        [ -n "$file" ] || { echo "${packages[*]}: no program $program" && return 1; }
        cat >"scripts/$program" <<SCRIPT
#!/bin/sh
root=\$(dirname "\$(dirname "\$0")")
export LD_LIBRARY_PATH="\$root/usr/lib/$(uname -m)-linux-gnu:\$root/lib/$(uname -m)-linux-gnu" ${variables:-}
exec "\$root/$file" ${options:-} "\$@"
SCRIPT
        chmod +x "scripts/$program"
    done
}

use_programs() {
    local directory=$machines/programs/$1
    shift
    cached "$directory" unpack_programs "$@" && export PATH=$directory/scripts:$PATH
}

# shellcheck disable=SC2016 # The generated script expands $root.
use_qemu() {
    local variables='QEMU_MODULE_DIR="$root/usr/lib/$(uname -m)-linux-gnu/qemu"'
    local options='-L "$root/usr/share/qemu" -L "$root/usr/share/seabios"'
    use_programs qemu "qemu-system-x86 qemu-system-arm qemu-system-common qemu-system-data seabios" \
        qemu-system-x86_64 qemu-system-aarch64
}

unpack_cross_compiler() {
    unpack_programs "gcc-aarch64-linux-gnu binutils-aarch64-linux-gnu libc6-dev-arm64-cross" \
        aarch64-linux-gnu-gcc aarch64-linux-gnu-ar || return
    # shellcheck disable=SC2016 # The generated script expands $root.
    sed -i 's|"\$@"$|--sysroot="$root" &|' scripts/aarch64-linux-gnu-gcc
}

use_cross_compiler() {
    ! command -v aarch64-linux-gnu-gcc >/dev/null || return 0
    cached "$machines/programs/cross" unpack_cross_compiler && export PATH=$machines/programs/cross/scripts:$PATH
}

# unpack_kernel SUITE ARCH PATTERN
unpack_kernel() {
    local package
    package=$(debian_search "$@") && unpack_here "$1" "$2" "$package" && use_programs kmod kmod kmod || return
    # Later releases keep their modules below usr.
    [ -e lib ] || ln -s usr/lib lib
    kmod_as depmod --basedir . "$(basename lib/modules/*)"
}

# kmod is one program that acts by the name it is called with.
kmod_as() {
    local root=$machines/programs/kmod name=$1 program
    shift
    program=$(find "$root" -type f -path '*bin/kmod')
    (LD_LIBRARY_PATH=$root/usr/lib/$(uname -m)-linux-gnu exec -a "$name" "$program" "$@")
}

# The name of a kernel's package changes with each update.
kernel_directory() {
    local source
    case $1 in
        5.10) source=(bullseye amd64 '^linux-image-5\.10\.0-[0-9]+-amd64$') ;;
        6.1) source=(bookworm amd64 '^linux-image-6\.1\.0-[0-9]+-amd64$') ;;
        arm-4k) source=(bookworm arm64 '^linux-image-6\.1\.0-[0-9]+-arm64$') ;;
        arm-16k) source=(trixie arm64 '^linux-image-6\.12\.[0-9]+\+deb13-arm64-16k$') ;;
        *) echo "unknown kernel $1: choose 5.10, 6.1, arm-4k or arm-16k" >&2 && return 1 ;;
    esac
    cached "$machines/kernels/$1" unpack_kernel "${source[@]}" && echo "$machines/kernels/$1"
}

kernel_image() { echo "$1"/boot/vmlinuz-*; }

# A module that is built into the kernel has no file. A file may be compressed with xz.
kernel_modules() {
    local kernel=$1 plan
    shift
    plan=$(kmod_as modprobe --dirname "$kernel" --set-version "$(basename "$kernel"/lib/modules/*)" --config /dev/null \
        --show-depends --all "$@") || return
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }' <<<"$plan"
}
