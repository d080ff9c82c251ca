//! Runs `cargo xtask dist` without root, on stand-ins for the programs.

#[macro_use]
extern crate rondo_time_limit;

use std::process::Command;

use rondo_test_common::skip;

/// Runs in a mount namespace, where `nobody` has the subordinate ids that `adduser` gives to each user. The first run
/// fails at its last step, because its `sha256sum` does, so the second one finds the image store of the first.
const SCRIPT: &str = r#"
checkout=$1
cp "$2" xtask
cp -r "$checkout"/{README.md,CHANGELOG.md,LICENSE,Dockerfile,docs,grafana,packaging} .
mkdir programs home run failing
cp /bin/true programs/rondo
cp /bin/true programs/rondo-loadgen
cp /bin/false failing/sha256sum
echo nobody:200000:65536 > ids
mount --bind ids /etc/subuid
mount --bind ids /etc/subgid
chown -R nobody: .
dist() {
    setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups \
        env -i PATH="$1" HOME="$PWD/home" XDG_RUNTIME_DIR="$PWD/run" TMPDIR="$PWD/run" \
        ./xtask dist --programs programs --only archive,deb,image
}
dist "$PWD/failing:/usr/bin:/bin" && exit 1
test -d target/packaging/containers
dist /usr/bin:/bin
test ! -e target/packaging
cd target/artifacts
sha256sum --check SHA256SUMS
ls ./*-linux.tar.gz ./*.deb ./*-image.tar
"#;

#[test]
#[ignore = "second tier: needs root, buildah and newuidmap"]
fn an_ordinary_user_makes_the_packages_also_after_a_failed_run() {
    let probe = "command -v buildah && command -v newuidmap && command -v dpkg-deb && test -e /etc/subuid";
    let probed = Command::new("unshare").args(["--mount", "sh", "-c", probe]).output();
    if !probed.is_ok_and(|output| output.status.success()) {
        return skip("packaging as an ordinary user: needs root, namespaces, buildah, newuidmap and dpkg-deb");
    }
    let directory = tempfile::tempdir().expect("a directory");
    let mut script = Command::new("unshare");
    script.args(["--mount", "bash", "-euxc", SCRIPT, "bash"]);
    script.args([concat!(env!("CARGO_MANIFEST_DIR"), "/.."), env!("CARGO_BIN_EXE_xtask")]);
    let output = script.current_dir(&directory).output().expect("unshare starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
