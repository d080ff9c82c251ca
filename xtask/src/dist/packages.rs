//! Makes each artifact with its own tool.

use std::env::consts::ARCH;
use std::path::Path;
use std::process::Command;

use super::{Optimisation, PROGRAMS, Places, VERSION, copy, failed, write};
use crate::proc::output;

/// The folder of the scratch directory in which buildah keeps its state.
const IMAGE_STORE: &str = "containers";

/// `rondo-VERSION-ARCH-linux.tar.gz`, with the programs, the manual and the files for systemd and Kubernetes.
pub(super) fn archive(places: &Places) -> Result<(), String> {
    let name = format!("rondo-{VERSION}-{ARCH}-linux");
    let root = places.scratch.join(&name);
    PROGRAMS.iter().try_for_each(|program| copy(places.programs.join(program), root.join(program), 0o755))?;
    let content = ["README.md", "CHANGELOG.md", "LICENSE", "docs", "grafana", "packaging"];
    output(Command::new("cp").arg("-r").args(content).arg(&root))?;
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--gzip",
        "--sort=name",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
        "--mode=go+rX",
        "--file",
    ]);
    output(tar.arg(places.artifacts.join(format!("{name}.tar.gz"))).arg(&name).current_dir(&places.scratch)).map(drop)
}

/// `rondo_VERSION_ARCH.deb`.
pub(super) fn deb(places: &Places) -> Result<(), String> {
    let root = places.scratch.join("deb");
    for program in PROGRAMS {
        copy(places.programs.join(program), root.join("usr/bin").join(program), 0o755)?;
    }
    for (from, to, mode) in [
        ("packaging/rondo.toml", "etc/rondo/rondo.toml", 0o644),
        ("packaging/rondo.service", "usr/lib/systemd/system/rondo.service", 0o644),
        ("packaging/rondo.sysusers", "usr/lib/sysusers.d/rondo.conf", 0o644),
        ("LICENSE", "usr/share/doc/rondo/copyright", 0o644),
        ("packaging/debian/conffiles", "DEBIAN/conffiles", 0o644),
        ("packaging/debian/postinst", "DEBIAN/postinst", 0o755),
        ("packaging/debian/prerm", "DEBIAN/prerm", 0o755),
        ("packaging/debian/postrm", "DEBIAN/postrm", 0o755),
    ] {
        copy(from, root.join(to), mode)?;
    }
    output(Command::new("cp").args(["-r", "docs/.", "CHANGELOG.md"]).arg(root.join("usr/share/doc/rondo")))?;
    let control =
        format!("Version: {VERSION}-1\nArchitecture: {}\n{}", architecture(), read("packaging/debian/control")?);
    write(root.join("DEBIAN/control"), control.as_bytes(), 0o644)?;
    output(Command::new("chmod").args(["-R", "go=u-w"]).arg(&root))?;
    output(Command::new("dpkg-deb").args(["--root-owner-group", "-Zgzip", "--build"]).arg(root).arg(&places.artifacts))
        .map(drop)
}

/// `rondo-VERSION-ARCH-image.tar`, for `docker load`: the last stage of the `Dockerfile`, on an empty base.
pub(super) fn image(places: &Places) -> Result<(), String> {
    let context = places.scratch.join("image");
    for program in PROGRAMS {
        copy(places.programs.join(program), context.join(program), 0o755)?;
    }
    let mut lay_out = Command::new("sh");
    output(lay_out.arg("packaging/lay-out-image.sh").arg(context.join("rondo")).arg(&context))?;
    let dockerfile = read("Dockerfile")?;
    let last_stage = &dockerfile[dockerfile.rfind("\nFROM ").ok_or("the Dockerfile has no stage")?..];
    write(context.join("Dockerfile"), last_stage.replace("--from=build ", "").as_bytes(), 0o644)?;
    let buildah = || buildah(&places.scratch);
    let (tag, file) = (format!("rondo:{VERSION}"), places.artifacts.join(format!("rondo-{VERSION}-{ARCH}-image.tar")));
    output(
        buildah()
            .args(["build", "--isolation=chroot", "--format=docker", "--from=scratch", "--tag", &tag])
            .arg(context),
    )?;
    output(buildah().args(["push", &tag, &format!("docker-archive:{}:{tag}", file.display())])).map(drop)
}

/// A buildah that keeps all its state in the scratch directory. Its defaults may be directories that only root can use.
fn buildah(scratch: &Path) -> Command {
    let (mut buildah, store) = (Command::new("buildah"), scratch.join(IMAGE_STORE));
    buildah.args(["--storage-driver=vfs", "--root"]).arg(store.join("images")).arg("--runroot").arg(store.join("run"));
    buildah
}

/// Removes buildah's state from the scratch directory. For an ordinary user some of its files belong to subordinate
/// user ids, and can be removed only inside buildah's user namespace.
pub(super) fn remove_image_store(scratch: &Path) -> Result<(), String> {
    let store = scratch.join(IMAGE_STORE);
    if !store.exists() || std::fs::remove_dir_all(&store).is_ok() {
        return Ok(());
    }
    output(buildah(scratch).args(["unshare", "rm", "-rf"]).arg(store)).map(drop)
}

/// `rondo_kv-VERSION-cp310-abi3-PLATFORM.whl`.
pub(super) fn wheel(places: &Places, optimisation: Optimisation) -> Result<(), String> {
    let mut maturin = Command::new("maturin");
    let profile = if optimisation == Optimisation::Quick { "--profile=dev" } else { "--profile=release" };
    maturin.args(["build", profile, "--quiet", "--manifest-path", "client/python/Cargo.toml", "--out"]);
    // In the workspace's directory the module shares AWS-LC and other dependencies with the node.
    output(maturin.arg(&places.artifacts).env("CARGO_TARGET_DIR", &places.target)).map(drop)
}

/// Debian's name of this machine's architecture.
fn architecture() -> &'static str {
    match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn read(file: &str) -> Result<String, String> {
    std::fs::read_to_string(file).map_err(|error| failed(Path::new(file), &error))
}
