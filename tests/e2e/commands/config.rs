//! Invalid configurations are refused before anything is changed, with the location of the error and a remedy.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::rondo;

/// Bad usage: the command line is at fault.
const USAGE: i32 = 2;
/// Bad configuration: the file is at fault.
const CONFIG: i32 = 78;

/// Writes `text` to a file of its own.
fn config_file(directory: &TempDir, text: &str) -> PathBuf {
    let path = directory.path().join("rondo.toml");
    std::fs::write(&path, text).expect("the file is written");
    path
}

/// Runs the binary, and asserts the exit code and that standard error contains all of `said`.
fn check(arguments: &[&str], exit: i32, said: &[&str]) {
    let output = rondo(arguments);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {errors}");
    for words in said {
        assert!(errors.contains(words), "{arguments:?}: no {words:?} in: {errors}");
    }
}

#[test]
fn a_bad_file_is_refused_with_its_line_and_a_remedy() {
    let cases: &[(&str, usize, &str)] = &[
        ("data = \"d\"\nshard = 1\n", 2, "unknown field"),
        ("data = \"d\"\nshards = \"two\"\n", 2, "invalid type"),
        ("data = \"d\"\ndata = \"e\"\n", 2, "duplicate key"),
        ("data = \"d\"\n\n\nnot toml\n", 4, ""),
        ("data = \"d\"\nshards = 0\n", 2, "0 shards"),
        ("data = \"d\"\nshards = 100000\n", 2, "cores"),
        ("data = \"d\"\ncores = [99999]\n", 2, "core 99999"),
        ("data = \"d\"\nlisten = \"nowhere\"\n", 2, "not an address"),
        ("data = \"d\"\nlisten = \"127.0.0.1:70000\"\n", 2, "not an address"),
        ("data = \"d\"\nlisten = \"192.0.2.1:7600\"\n", 2, "--insecure-no-auth"),
        ("data = \"d\"\npeer-listen = \"192.0.2.1:7601\"\n", 2, "--cluster-key-file"),
        ("data = \"d\"\nadmin-listen = \"192.0.2.1:7602\"\n", 2, "--cluster-key-file"),
        ("data = \"d\"\nhttp-listen = \"192.0.2.1:7603\"\n", 2, "--cluster-key-file"),
        ("data = \"d\"\ninsecure-no-auth = true\nlisten = \"0.0.0.0:7600\"\n", 3, "--advertise"),
        ("data = \"d\"\nhttp-hosts = [\"a.example\", \"b.example:80\"]\n", 2, "not a valid host name"),
        ("data = \"d\"\nadmin-listen = \"127.0.0.1:7600\"\n", 2, "two purposes"),
        ("data = \"d\"\nhttp-listen = \"127.0.0.1:7602\"\n", 2, "two purposes"),
        ("data = \"d\"\ninsecure-no-auth = true\npeer-listen = \"0.0.0.0:7601\"\n", 3, "--peer-advertise"),
        ("data = \"d\"\njoin = [\n\"127.0.0.1:1\",\n\"n1\"]\n", 4, "not an address"),
        ("data = \"d\"\nnodes = [\"n1=127.0.0.1:7601\"]\n", 2, "unknown field"),
        ("data = \"d\"\nrack = \"\"\n", 2, "not allowed"),
        ("data = \"d\"\nname = \"a b\"\n", 2, "not allowed"),
        ("data = \"d\"\nvnode-bits = 17\n", 2, "1 to 16"),
        ("data = \"d\"\nfilter-mib = 0\n", 2, "1 to 1048576"),
        ("data = \"d\"\nshards = 1\nstore-cache-mib = 9\ncache-mib = 1000000\n", 4, "the node may use 1000"),
        ("data = \"d\"\nshards = 1\ncache-mib = 1000000\n", 3, "cache 1000000, filter 64, engine"),
        ("data = \"d\"\nengine = \"leveldb\"\n", 2, "leveldb"),
        ("data = \"d\"\ndrain-seconds = -1\n", 2, "0 to 600"),
        ("data = \"d\"\nscrub-share-percent = 0\n", 2, "1 to 100"),
        ("data = \"d\"\nscrub-interval-hours = -1\n", 2, "0 to 8760"),
        ("data = \"d\"\nlog = \"a=b=c\"\n", 2, "log levels"),
        ("data = \"d\"\n[[keyspace]]\npolicy = \"lww\"\n", 2, "name"),
        ("data = \"d\"\n[[keyspace]]\nname = \"A\"\n", 3, "lower-case"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\npolicy = \"newest\"\n", 4, "siblings"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nreplicas = 17\n", 4, "16"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nread = 4\n", 4, "read requires 4"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nwrite = 0\n", 4, "not a valid consistency level"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nquorum = \"loose\"\n", 4, "sloppy"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nttl = \"soon\"\n", 4, "12h"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nttl-max = \"0s\"\n", 4, "greater than 0"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\nttl = \"2d\"\nttl-max = \"1d\"\n", 4, "longer than `ttl-max`"),
        ("data = \"d\"\n[[keyspace]]\nname = \"a\"\n[[keyspace]]\nname = \"a\"\n", 5, "declared twice"),
    ];
    let directory = TempDir::new().expect("a temporary directory");
    for (text, line, said) in cases {
        let path = config_file(&directory, text);
        let place = format!("line {line}:");
        let file = path.to_str().expect("the path is text");
        for arguments in [&["serve", "--config", file][..], &["config", "check", file]] {
            check(arguments, CONFIG, &[&place, said, "remedy: "]);
        }
    }
}

#[test]
fn a_file_that_cannot_be_read_so_names_the_cause() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("rondo.toml");
    let file = path.to_str().expect("the path is text");
    std::fs::write(&path, b"data = \"d\"\nname = \"gr\xfcn\"\n").expect("the file is written");
    check(&["config", "check", file], USAGE, &["line 2 is not UTF-8", "save the file as UTF-8"]);
    for line in ["name\u{a0}= \"n1\"", "name =\u{a0}\"n1\"", "name = \u{201c}n1\u{201d}"] {
        std::fs::write(&path, format!("data = \"d\"\n{line}\n")).expect("the file is written");
        check(&["config", "check", file], CONFIG, &["line 2: ", "retype its spaces and quotes"]);
    }
}

#[test]
fn a_name_without_an_address_may_have_one_at_the_next_start() {
    check(&["serve", "--data", "d", "--listen", "nobody.invalid:7600"], 69, &["does not resolve"]);
    check(&["serve", "--data", "d", "--listen", "nobody.invalid:7600", "--shards", "0"], USAGE, &["0 shards"]);
}

#[test]
fn an_empty_variable_is_none_and_a_tilde_is_the_home_directory() {
    let output = Command::new(env!("CARGO_BIN_EXE_rondo"))
        .args(["serve", "--data=~/n1", "--print-config"])
        .envs([("RONDO_LOG", ""), ("RONDO_ADDR", ""), ("RONDO_ADMIN", ""), ("HOME", "/home/ada")])
        .output()
        .expect("the rondo binary starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(printed.contains("log = \"info\"") && printed.contains("data = \"/home/ada/n1\""), "{printed}");
    check(&["serve", "--data=~ada/n1"], USAGE, &["another user", "use the full path"]);
}

#[test]
fn all_problems_of_a_file_are_told_at_once() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = config_file(&directory, "shards = 0\nvnode-bits = 99\nlisten = \"x\"\n");
    let file = path.to_str().expect("the path is text");
    check(&["config", "check", file], CONFIG, &["line 1:", "line 2:", "line 3:", "no data directory"]);
}

#[test]
fn a_bad_command_line_is_bad_usage() {
    check(&["serve"], USAGE, &["no data directory", "remedy: "]);
    check(&["serve", "--data", "d", "--shards", "0"], USAGE, &["--shards", "0 shards"]);
    check(
        &["serve", "--data", "d", "--listen", "0.0.0.0:7600", "--advertise", "127.0.0.1:7600"],
        USAGE,
        &["--insecure-no-auth"],
    );
    check(&["serve", "--data", "d", "--join", "127.0.0.1"], USAGE, &["--join", "not an address"]);
    check(&["serve", "--config", "/nowhere/rondo.toml"], USAGE, &["cannot read", "--print-config"]);
    check(&["serve", "--colour", "red"], USAGE, &["--colour"]);
    check(&["serve", "--data", "d", "--engine", "leveldb"], USAGE, &["leveldb", "sled", "lsm", "remedy: "]);
    check(&["dev", "--nodes", "0"], USAGE, &["--nodes"]);
    check(&["dev", "--base-port", "65530"], USAGE, &["65553"]);
    check(&["get"], USAGE, &["<KEY>"]);
    check(&["put", "key"], USAGE, &["<VALUE>"]);
    check(&["get", "key", "--r", "most"], USAGE, &["quorum"]);
    check(&["get", "key", "--timeout", "2h"], USAGE, &["500ms"]);
    check(&["get", "xyz", "--key-hex"], USAGE, &["hexadecimal"]);
    check(&["put", "key", "@/nowhere/value"], USAGE, &["cannot read"]);
    check(&["put", "key", "value", "--context", "?"], USAGE, &["not a context"]);
    check(&["batch", "/nowhere/batch"], USAGE, &["cannot read"]);
}

#[cfg(not(feature = "rocksdb"))]
#[test]
fn an_engine_that_only_other_builds_have_tells_how_to_get_it() {
    let said = ["feature `rocksdb`", "librocksdb-dev", "cargo build --release --features rocksdb", "remedy: "];
    check(&["serve", "--data", "d", "--engine", "rocksdb"], USAGE, &said);
}

#[test]
fn flags_win_over_the_file() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = config_file(&directory, "name = \"n1\"\ndata = \"d\"\nlisten = \"127.0.0.1:1\"\ndrain-seconds = 3\n");
    let file = path.to_str().expect("the path is text");
    let output = rondo(&["serve", "--config", file, "--listen", "127.0.0.1:9", "--print-config"]);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains("listen = \"127.0.0.1:9\""), "{printed}");
    assert!(printed.contains("drain-seconds = 3"), "{printed}");
    check(&["serve", "--config", file, "--drain-seconds", "-1"], USAGE, &["--drain-seconds: "]);
}

#[test]
fn names_that_others_look_up_are_kept_as_they_were_said() {
    let names = ["--join", "rondo-0.invalid:7601,rondo-1.invalid:7601", "--advertise", "rondo-0.invalid:7600"];
    let peers = ["--peer-listen", "0.0.0.0:7601", "--peer-advertise", "rondo-0.invalid:7601"];
    let output =
        rondo(&[&["serve", "--data", "d", "--insecure-no-auth", "--print-config"], &names[..], &peers].concat());
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains("join = [\"rondo-0.invalid:7601\", \"rondo-1.invalid:7601\"]"), "{printed}");
    assert!(printed.contains("peer-advertise = \"rondo-0.invalid:7601\""), "{printed}");
    assert!(printed.contains("advertise = \"rondo-0.invalid:7600\""), "{printed}");
}

#[test]
fn the_printed_settings_mean_the_same_again() {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/rondo.toml");
    let first = rondo(&["config", "check", example.to_str().expect("the path is text")]);
    assert!(first.status.success(), "{}", String::from_utf8_lossy(&first.stderr));
    let directory = TempDir::new().expect("a temporary directory");
    let printed = config_file(&directory, &String::from_utf8_lossy(&first.stdout));
    let second = rondo(&["config", "check", printed.to_str().expect("the path is text")]);
    assert_eq!(String::from_utf8_lossy(&first.stdout), String::from_utf8_lossy(&second.stdout));
}

#[test]
fn nobody_there_is_a_refusal_because_nothing_happened() {
    // Nothing listens on port 1 of loopback.
    for arguments in [&["put", "key", "value"][..], &["get", "key"], &["delete", "key"], &["status"], &["ring"]] {
        check(&[arguments, &["--addr", "127.0.0.1:1", "--timeout", "200ms"]].concat(), 3, &["127.0.0.1:1"]);
    }
}
