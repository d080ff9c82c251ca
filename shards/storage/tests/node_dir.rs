//! A data directory belongs to one node, and refuses others with a clear error.

use crate::keyring;
use rondo_storage::{Engine, Identity, NodeDir, NodeDirOptions, read_topology, write_topology};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use tempfile::TempDir;

const NAMES: [&str; 2] = ["identity", "identity.copy"];

/// A directory accessible to this user only, regardless of the umask.
fn private_dir() -> TempDir {
    tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir().expect("a directory")
}

fn options() -> NodeDirOptions {
    NodeDirOptions {
        cluster_id: 0xC1,
        node_name: "alpha".to_owned(),
        shards: 2,
        engine: Engine::Sled,
        vnode_bits: 10,
        unix_seconds: 1000,
        keyring: keyring(),
    }
}

fn at(unix_seconds: u64) -> NodeDirOptions {
    NodeDirOptions { unix_seconds, ..options() }
}

/// A directory that a node has used and left cleanly, in incarnation 1000.
fn used() -> TempDir {
    let dir = private_dir();
    NodeDir::open(dir.path(), &options()).expect("fresh").close_clean().expect("closed");
    dir
}

fn refusal(path: &Path, options: &NodeDirOptions) -> String {
    NodeDir::open(path, options).expect_err("refused").to_string()
}

fn refusal_of_tool(path: &Path) -> String {
    NodeDir::open_for_tool(path, &keyring(), 0).expect_err("refused").to_string()
}

fn incarnation(path: &Path, options: &NodeDirOptions) -> u32 {
    NodeDir::open(path, options).expect("it opens").identity().incarnation
}

#[test]
fn an_incarnation_stays_after_a_clean_stop_and_grows_after_any_other() {
    let dir = used();
    assert_eq!(incarnation(dir.path(), &at(2000)), 1000, "after a clean stop");
    assert_eq!(incarnation(dir.path(), &at(5)), 1001, "a clock that ran backwards does not matter");
    assert_eq!(incarnation(dir.path(), &at(3000)), 3000);
}

#[test]
fn a_node_that_lost_something_takes_a_new_incarnation_even_after_a_clean_stop() {
    let dir = used();
    let mut held = NodeDir::open(dir.path(), &at(2000)).expect("clean");
    assert_eq!(held.renew_incarnation(2000).expect("durable"), 2000);
    assert_eq!(held.renew_incarnation(2000).expect("durable"), 2001);
    held.close_clean().expect("closed");
    assert_eq!(Identity::read(dir.path()).expect("readable").incarnation, 2001);
}

#[test]
fn a_second_process_is_refused_while_the_first_one_runs_under_whatever_name_it_comes() {
    let dir = used();
    let link = dir.path().with_extension("link");
    symlink(dir.path(), &link).expect("a link");
    let held = NodeDir::open(dir.path(), &options()).expect("free");
    for path in [dir.path(), link.as_path()] {
        assert!(refusal(path, &options()).contains("is in use by another process"));
        assert!(refusal_of_tool(path).contains("is in use by another process"));
    }
    drop(held);
    NodeDir::open(&link, &options()).expect("free again, and a link to a directory is a directory");
    fs::remove_file(link).expect("removable");
}

#[test]
fn a_second_process_is_refused_though_somebody_has_removed_the_file_that_is_locked() {
    let dir = used();
    let held = NodeDir::open(dir.path(), &options()).expect("free");
    fs::remove_file(dir.path().join("LOCK")).expect("removable");
    assert!(refusal(dir.path(), &options()).contains("is in use by another process"));
    assert!(!dir.path().join("LOCK").exists(), "whoever was refused has changed nothing");
    drop(held);
    NodeDir::open(dir.path(), &options()).expect("free again");
}

#[test]
fn strangers_are_refused_by_name_with_the_remedy() {
    let dir = used();
    let cases = [
        (NodeDirOptions { cluster_id: 0xC2, ..options() }, "belongs to cluster 000000000000000000000000000000c1"),
        (NodeDirOptions { node_name: "beta".to_owned(), ..options() }, "belongs to node alpha, not to beta"),
        (NodeDirOptions { vnode_bits: 11, ..options() }, "set vnode-bits = 10"),
    ];
    for (stranger, words) in cases {
        let said = refusal(dir.path(), &stranger);
        assert!(said.contains(words), "{said}");
    }
    assert_eq!(incarnation(dir.path(), &at(2000)), 1000, "refusals changed nothing, the clean mark neither");
}

#[test]
fn a_tool_keeps_the_identity_and_the_clean_mark_only_as_long_as_nothing_was_lost() {
    let dir = used();
    NodeDir::open_for_tool(dir.path(), &keyring(), 2000).expect("held").close_as_found(false).expect("closed");
    assert_eq!(incarnation(dir.path(), &at(2000)), 1000, "nothing happened");
    NodeDir::open_for_tool(dir.path(), &keyring(), 3000).expect("held").close_as_found(false).expect("closed");
    assert_eq!(incarnation(dir.path(), &at(4000)), 4000, "the mark was not set before either");

    let dir = used();
    drop(NodeDir::open_for_tool(dir.path(), &keyring(), 2000).expect("held"));
    assert_eq!(incarnation(dir.path(), &at(2000)), 2000, "the tool was killed");
    let dir = used();
    NodeDir::open_for_tool(dir.path(), &keyring(), 2000).expect("held").close_as_found(true).expect("closed");
    assert_eq!(incarnation(dir.path(), &at(2000)), 2000, "the tool found losses");
}

#[test]
fn a_tool_makes_no_directories() {
    let dir = private_dir();
    assert!(refusal_of_tool(dir.path()).contains("is empty"));
    let absent = dir.path().join("absent");
    assert!(refusal_of_tool(&absent).contains("does not exist"));
    assert!(!absent.exists());
}

#[test]
fn every_flipped_bit_of_one_identity_costs_nothing_and_is_set_aside() {
    let dir = used();
    let good = NAMES.map(|name| fs::read(dir.path().join(name)).expect("readable"));
    for (name, good) in NAMES.iter().zip(&good) {
        // The text is padded with zeros to the end of the page: a sample of them is enough.
        let text = good.iter().rposition(|&byte| byte != 0).expect("text") * 8;
        for bit in (0..text + 16).step_by(3).chain((text..good.len() * 8).step_by(1001)) {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            fs::write(dir.path().join(name), &bad).expect("writable");
            let read = Identity::read(dir.path()).expect("the other copy is good");
            assert_eq!((read.incarnation, read.is_clean), (1000, true), "{name}, bit {bit}");
        }
        let held = NodeDir::open(dir.path(), &at(2000)).expect("the other copy is good");
        assert_eq!(held.identity().incarnation, 1000);
        let aside = format!("{name}.damaged-2000-checksum");
        let is_told = |notice: &String| notice.contains("was damaged") && notice.contains(&aside);
        assert!(held.notices().iter().any(is_told), "{:?}", held.notices());
        assert!(dir.path().join(aside).exists());
        held.close_clean().expect("closed");
        let held = NodeDir::open(dir.path(), &at(3000)).expect("made anew");
        assert!(held.notices().is_empty(), "both are good again");
        held.close_clean().expect("closed");
    }
}

#[test]
fn one_missing_identity_costs_nothing_and_two_bad_ones_are_refused() {
    for name in NAMES {
        let dir = used();
        fs::remove_file(dir.path().join(name)).expect("removable");
        let held = NodeDir::open(dir.path(), &at(2000)).expect("the other is enough");
        let is_told = matches!(held.notices(), [notice] if notice.contains("identity.copy was missing"));
        assert!(is_told && held.identity().incarnation == 1000, "{:?}", held.notices());
    }
    let dir = used();
    for name in NAMES {
        fs::write(dir.path().join(name), format!("RONDO identity 5{}: rot", name.len())).expect("writable");
    }
    let said = refusal(dir.path(), &options());
    assert!(said.contains("identity:") && said.contains("identity.copy:") && said.contains("backup"), "{said}");
}

/// Links the file to `/proc/self/mem`. Address 0 is unmapped, so a read fails with the same I/O error as a bad sector.
fn make_unreadable(file: &Path) {
    fs::remove_file(file).expect("there");
    symlink("/proc/self/mem", file).expect("linked");
}

#[test]
fn an_identity_that_cannot_be_read_costs_nothing_and_two_are_left_as_they_are() {
    for name in NAMES {
        let dir = used();
        make_unreadable(&dir.path().join(name));
        let held = NodeDir::open(dir.path(), &at(2000)).expect("the other one is good");
        let is_told = matches!(held.notices(), [notice]
            if notice.contains(&format!("the file {name} was damaged")) && notice.contains("Input/output error"));
        assert!(is_told && held.identity().incarnation == 1000, "{:?}", held.notices());
        held.close_clean().expect("closed");
        assert!(NodeDir::open(dir.path(), &at(3000)).expect("whole again").notices().is_empty());
    }
    let dir = used();
    NAMES.iter().for_each(|name| make_unreadable(&dir.path().join(name)));
    let said = refusal(dir.path(), &options());
    assert!(said.contains("cannot read") && said.contains("Check the disk"), "{said}");
    assert!(NAMES.iter().all(|name| dir.path().join(name).is_symlink()), "the disk may give them back another day");
}

#[test]
fn of_two_identities_the_younger_one_counts() {
    let dir = used();
    let old = fs::read(dir.path().join("identity.copy")).expect("readable");
    let mut held = NodeDir::open(dir.path(), &at(2000)).expect("clean");
    held.renew_incarnation(2000).expect("durable");
    drop(held);
    // Simulate a crash between the writes of the two copies.
    fs::write(dir.path().join("identity.copy"), old).expect("writable");
    let read = Identity::read(dir.path()).expect("readable");
    assert_eq!((read.incarnation, read.is_clean), (2000, false));
}

#[test]
fn another_version_is_refused_by_name() {
    let dir = used();
    for name in NAMES {
        let text = fs::read_to_string(dir.path().join(name)).expect("text");
        let (body, _) = text.rsplit_once("crc32c ").expect("it ends with a checksum");
        let body = body.replace("RONDO identity 7", "RONDO identity 9");
        let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
        fs::write(dir.path().join(name), text).expect("writable");
    }
    assert!(refusal(dir.path(), &options()).contains("identity: format version 9, this program supports 7"));
}

/// Copies the files of the top of a directory, as `cp` does.
fn copy_files(from: &Path, to: &Path) {
    for file in fs::read_dir(from).expect("a directory") {
        let file = file.expect("a file");
        fs::copy(file.path(), to.join(file.file_name())).expect("copied");
    }
}

fn is_copy(held: &NodeDir) -> bool {
    matches!(held.notices(), [notice] if notice.contains("was copied"))
}

#[test]
fn a_copy_is_recognised_and_takes_a_new_incarnation_for_whoever_opens_it_first() {
    let dir = used();
    let copy = private_dir();
    copy_files(dir.path(), copy.path());
    let tool = NodeDir::open_for_tool(copy.path(), &keyring(), 2000).expect("a copy is a directory");
    assert!(is_copy(&tool));
    tool.close_as_found(false).expect("closed");
    assert_eq!(incarnation(copy.path(), &at(2000)), 2000, "a tool in between does not hide it");
    assert_eq!(incarnation(dir.path(), &at(2000)), 1000, "the original goes on");
}

#[test]
fn a_backup_that_is_copied_over_the_same_files_is_recognised_too() {
    let dir = used();
    let backup = private_dir();
    copy_files(dir.path(), backup.path());
    for second in [2000, 3000] {
        NodeDir::open(dir.path(), &at(second)).expect("clean").close_clean().expect("closed");
    }
    copy_files(backup.path(), dir.path());
    let held = NodeDir::open(dir.path(), &at(4000)).expect("restored");
    assert!(is_copy(&held) && held.identity().incarnation == 4000);
}

#[test]
fn a_directory_that_was_renamed_is_the_same_one() {
    let dir = used();
    let (here, there) = (dir.path().join("here"), dir.path().join("there"));
    NodeDir::open(&here, &options()).expect("fresh").close_clean().expect("closed");
    fs::rename(&here, &there).expect("renamed");
    let held = NodeDir::open(&there, &at(2000)).expect("clean");
    assert_eq!((held.identity().incarnation, held.notices()), (1000, &[] as &[String]));
}

#[test]
fn a_file_a_link_to_nothing_or_a_directory_of_something_else_is_no_data_directory() {
    let dir = private_dir();
    let file = dir.path().join("thesis.txt");
    fs::write(&file, "chapter one").expect("writable");
    assert!(refusal(dir.path(), &options()).contains("holds thesis.txt but no identity"));
    assert!(!dir.path().join("LOCK").exists(), "nothing was changed");
    assert!(refusal(&file, &options()).contains("is not a directory"));
    assert!(refusal(&file.join("below"), &options()).contains("is not a directory"));
    let link = dir.path().join("link");
    symlink("/nowhere/to/be/found", &link).expect("a link");
    let said = refusal(&link, &options());
    assert!(said.contains("is a link to /nowhere/to/be/found, which does not exist"), "{said}");
    fs::remove_file(&link).expect("removable");
    symlink(&file, &link).expect("a link");
    assert!(refusal(&link, &options()).contains("is not a directory"));
}

#[test]
fn what_others_may_change_is_refused_and_what_they_may_read_is_told() {
    let dir = used();
    let set = |mode| fs::set_permissions(dir.path(), fs::Permissions::from_mode(mode)).expect("ours");
    for mode in [0o777, 0o1777, 0o702] {
        set(mode);
        let said = refusal(dir.path(), &options());
        assert!(said.contains("chmod 700") && said.contains(&format!("{mode:04o}")), "{said}");
    }
    set(0o755);
    let held = NodeDir::open(dir.path(), &options()).expect("readable for all");
    assert!(matches!(held.notices(), [notice] if notice.contains("can list") && notice.contains("mode 0755")));
    drop(held);
    set(0o750);
    assert!(NodeDir::open(dir.path(), &options()).expect("a group may").notices().is_empty());
}

#[test]
fn a_new_directory_is_for_its_user_alone_and_so_are_those_above_it() {
    let dir = private_dir();
    let deep = dir.path().join("a/b");
    NodeDir::open(&deep, &options()).expect("made");
    for path in [deep.clone(), dir.path().join("a")] {
        let mode = fs::metadata(&path).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode, 0o700, "{}", path.display());
    }
}

#[test]
fn layouts_that_are_not_in_force_are_leftovers_and_what_was_set_aside_is_not() {
    let dir = used();
    let held = NodeDir::open(dir.path(), &options()).expect("clean");
    held.create_shard_dirs(1, 2).expect("made");
    held.create_shard_dirs(2, 5).expect("made");
    for no_layout in ["layout-0003.damaged-7-rot", "layout-7", "layout-+007"] {
        fs::create_dir(dir.path().join(no_layout)).expect("made");
    }
    assert_eq!(held.remove_leftovers().expect("removed"), [2]);
    assert!(held.shard_path(1).is_dir() && dir.path().join("layout-0003.damaged-7-rot").is_dir());
}

#[test]
fn on_a_full_disk_identity_and_topology_are_written_over_in_place() {
    let dir = private_dir();
    let mount = |arguments: &[&str]| {
        let output = std::process::Command::new(arguments[0]).args(&arguments[1..]).arg(dir.path()).output();
        output.is_ok_and(|output| output.status.success())
    };
    if !mount(&["mount", "-t", "tmpfs", "-o", "size=128k,mode=0700", "rondo-test"]) {
        use std::io::Write;
        let _ = writeln!(std::io::stdout().lock(), "SKIPPED an identity on a full disk: this user may not mount one");
        return;
    }
    let tried = std::panic::catch_unwind(|| {
        NodeDir::open(dir.path(), &options()).expect("fresh").close_clean().expect("closed");
        write_topology(dir.path(), &keyring(), &[1; 1000]).expect("written");
        let filled = fs::write(dir.path().join("filler"), vec![1; 128 << 10]);
        assert!(filled.is_err(), "the disk is full");
        let mut held = NodeDir::open(dir.path(), &at(2000)).expect("no room is needed");
        assert_eq!((held.identity().incarnation, held.notices()), (1000, &[] as &[String]));
        held.renew_incarnation(2000).expect("durable");
        held.close_clean().expect("closed");
        // The topology grows a little, as with a vote or one more member.
        for bytes in [3000, 500] {
            write_topology(dir.path(), &keyring(), &vec![2; bytes]).expect("written over");
            assert_eq!(read_topology(dir.path(), &keyring()).expect("readable"), Some(vec![2; bytes]));
        }
        assert!(write_topology(dir.path(), &keyring(), &vec![3; 30_000]).is_err(), "that needs room");
        assert_eq!(read_topology(dir.path(), &keyring()).expect("readable"), Some(vec![2; 500]));
        let read = Identity::read(dir.path()).expect("readable");
        assert_eq!((read.incarnation, read.is_clean), (2000, true));
    });
    assert!(mount(&["umount", "-l"]), "unmounted");
    tried.expect("the story holds");
}

#[test]
fn a_vote_on_a_large_topology_is_read_back() {
    let dir = private_dir();
    // The current and the accepted topology of 65,536 virtual nodes, each with a move of eight steps.
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(2 * 9 * 2 * 65_536).collect();
    write_topology(dir.path(), &keyring(), &bytes).expect("written");
    assert!(read_topology(dir.path(), &keyring()).expect("readable") == Some(bytes));
}
