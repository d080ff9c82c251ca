# shellcheck shell=bash
# Boots emulated machines and runs commands in them. Needs tools.sh, and $work for the guests' files.
#
# A guest runs from memory, with busybox, rondo and rondo-loadgen. It has an ext4 disk at /data, and no network card.
# The host reaches it through its console. QEMU emulates the CPU in software, and needs no /dev/kvm.

# How long a guest may take to boot, or for one command, in seconds. It allows for a busy host.
GUEST_ANSWERS_WITHIN=1800

declare -A guest_pid guest_input guest_output

architecture_of() { if [[ $1 == arm-* ]]; then echo arm64; else echo amd64; fi; }

# add_program FILE ROOT NAME: copies a program, with the libraries that it loads on the host.
add_program() {
    local library
    install -D "$1" "$2/bin/$3"
    for library in $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*'); do install -D "$library" "$2$library"; done
}

# pack_root KERNEL_DIRECTORY ARCH PROGRAMS ROOT: writes the initial file system to ROOT.cpio.
pack_root() {
    local kernel=$1 architecture=$2 programs=$3 root=$4 busybox modules module count=100
    mkdir -p "$root"/{bin,data,dev,etc,modules,moved,proc,sys,tmp}
    busybox=$(busybox_program "$architecture")
    add_program "$busybox" "$root" busybox
    add_program "$programs/rondo" "$root" rondo
    add_program "$programs/rondo-loadgen" "$root" rondo-loadgen
    install tests/machines/{init,node.sh} "$root"
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    modules=$(kernel_modules "$kernel" virtio_pci virtio_blk crc32c_generic ext4)
    # The guest loads them in the order of their names.
    for module in $modules; do
        count=$((count + 1))
        xz --decompress --stdout --force "$module" >"$root/modules/$count.ko"
    done
    busybox=$(busybox_program "$(dpkg --print-architecture)")
    (cd "$root" && find . | "$busybox" cpio -o -H newc -R 0:0 2>/dev/null) >"$root.cpio"
    rm -r "$root"
}

new_disk() {
    truncate --size 6G "$1"
    PATH=$PATH:/usr/sbin mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=1 "$1"
}

# boot KERNEL PROGRAMS [QEMU OPTION...]: starts a guest with the name of its kernel, and waits until it takes commands.
boot() {
    local guest=$1 architecture programs=$2 files=${work:?}/$1 kernel machine console clock input output
    architecture=$(architecture_of "$1")
    kernel=$(kernel_directory "$1")
    shift 2
    pack_root "$kernel" "$architecture" "$programs" "$files"
    new_disk "$files.disk"
    case $architecture in
        arm64) machine=(qemu-system-aarch64 -machine virt -cpu neoverse-n1) console=ttyAMA0 clock= ;;
        amd64) machine=(qemu-system-x86_64 -machine q35 -cpu Westmere) console=ttyS0 clock=tsc=reliable ;;
    esac
    mkfifo "$files".{in,out}
    # With `icount`, the guest's clock advances by 2 ns for each instruction, so a busy host causes no timeouts.
    # With `norandmaps`, all processes of a program share the code that QEMU has translated.
    "${machine[@]}" -accel tcg -icount shift=1 -smp 1 -m 2G -nodefaults -nic none -display none -serial stdio \
        -no-reboot -kernel "$(kernel_image "$kernel")" -initrd "$files.cpio" \
        -append "console=$console loglevel=3 panic=-1 mitigations=off norandmaps transparent_hugepage=always $clock" \
        -drive "file=$files.disk,if=virtio,format=raw,cache=unsafe" "$@" <"$files.in" >"$files.out" &
    guest_pid[$guest]=$!
    exec {input}>"$files.in" {output}<"$files.out"
    guest_input[$guest]=$input guest_output[$guest]=$output
    await_exit_code "$guest" >"$files.boot" || { cat "$files.boot" && return 1; }
    on "$guest" mount -t ext4 /dev/vda /data
}

# Prints the output of the guest's current command, and returns its exit code.
await_exit_code() {
    local line deadline=$((SECONDS + GUEST_ANSWERS_WITHIN))
    while ((SECONDS < deadline)) && IFS= read -r -t $((deadline - SECONDS)) -u "${guest_output[$1]}" line; do
        [[ $line != '@exit '* ]] || return "${line#@exit }"
        echo "    $1: $line"
    done
    echo "the guest $1 has stopped, or has not answered within $GUEST_ANSWERS_WITHIN s"
    exit 1
}

# on GUEST COMMAND...: runs a command in the guest's shell, which has the functions of node.sh.
on() {
    local guest=$1
    shift
    [ -z "${RONDO_TRACE:-}" ] || echo "  $SECONDS s, $guest: $*"
    echo "$*" >&"${guest_input[$guest]}"
    await_exit_code "$guest" || { echo "failed on $guest: $*" && return 1; }
}

stop_guests() {
    local pid
    for pid in "${guest_pid[@]}"; do
        kill -KILL "$pid" && wait "$pid"
    done 2>/dev/null || true
    guest_pid=()
}
