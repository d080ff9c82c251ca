//! The table of the data that the releases have stored, according to `released/README.md`. It drives the tests in
//! `opens` and `backups`. A test fails if a release or an archive has no row.

use std::collections::BTreeMap;

use super::stored::StoredCluster;
use super::{BASE_PORT, FIFTH, FIRST, FOURTH, SECOND, SEVENTH, SIXTH, STANDBY_PORT, THIRD, opens};

/// The sorted values of each keyspace and key. A deleted key has none.
pub type Content = BTreeMap<(&'static str, String), Vec<String>>;

/// A cluster that a release has left behind.
#[derive(Clone)]
pub struct Archive {
    pub commit: &'static str,
    /// The files in the release's folder.
    pub files: &'static [&'static str],
    /// The folder inside these files to which the other paths are relative.
    pub home: &'static str,
    pub primary: Site,
    pub standby: Option<Site>,
    /// The content of the backup and the standby.
    pub early: Content,
    /// The later writes, which only the primary has.
    pub late: Content,
    /// The Redis hash `user:1` exists.
    pub has_hash: bool,
    pub backup: Option<Backup>,
    /// The file and the keyspace of an export of the early content.
    pub export: Option<(&'static str, &'static str)>,
    /// The file `cursor` is that of a feed of `config`, from before the key `c`.
    pub has_cursor: bool,
    /// Command lines of the load generator that read its stored files.
    pub loadgen: &'static [&'static str],
    /// Checks what only this cluster has, while its nodes run.
    pub check_more: fn(&mut StoredCluster),
}

#[derive(Clone, Copy)]
pub struct Site {
    /// The command line of each process.
    pub commands: &'static [&'static str],
    /// The client port and the admin socket of the first node.
    pub port: u16,
    pub admin: &'static str,
}

#[derive(Clone, Copy)]
pub struct Backup {
    pub folder: &'static str,
    pub name: &'static str,
    pub key_file: Option<&'static str>,
}

const DEV: Site =
    Site { commands: &["dev --data data-sled --shards 2 --base-port 9400"], port: BASE_PORT, admin: "127.0.0.1:9402" };
const THREE_NODES: Site = Site {
    commands: &["serve --config n1.toml", "serve --config n2.toml", "serve --config n3.toml"],
    port: BASE_PORT,
    admin: "n1/admin.sock",
};
const FOUR_NODES: Site = Site {
    commands: &["serve --config n1.toml", "serve --config n2.toml", "serve --config n3.toml", "serve --config n4.toml"],
    ..THREE_NODES
};
const OTHER_SITE: Site = Site { commands: &["serve --config b1.toml"], port: STANDBY_PORT, admin: "b1/admin.sock" };

const LATEST: Backup = Backup { folder: "backup", name: "latest", key_file: Some("cluster.key") };
const LATEST_OF_SITE: Backup = Backup { key_file: Some("a.key"), ..LATEST };

const CART: &[&str] = &["apples", "pears"];
const CONFIG: &[Row<'_>] = &[("config", "a", &["1"]), ("config", "b", &["2"]), ("config", "c", &["3"])];

/// All archives, the oldest first.
pub fn archives() -> Vec<Archive> {
    let plain = Archive {
        commit: "",
        files: &[],
        home: "cluster",
        primary: THREE_NODES,
        standby: None,
        early: Content::new(),
        late: Content::new(),
        has_hash: false,
        backup: None,
        export: None,
        has_cursor: false,
        loadgen: &[],
        check_more: |_| {},
    };
    let clean = Archive {
        commit: FIRST,
        files: &["clean-sled.tar.xz", "backup-sled.tar.xz"],
        home: ".",
        primary: DEV,
        early: early_content(
            400,
            "",
            &[
                ("default", "long", &["ttl"]),
                ("default", "big", &[&"x".repeat(700_000)]),
                ("carts", "c1", CART),
                ("carts", "c2", CART),
                ("carts", "c3", CART),
                ("registers", "n1", &["8"]),
                ("registers", "n2", &["15"]),
                ("registers", "n3", &["22"]),
                ("registers", "lease", &["me"]),
                ("released", "r1", &["v1"]),
            ],
        ),
        backup: Some(Backup { folder: "backup-sled", name: "20261221T224541.005Z-n1", key_file: None }),
        check_more: opens::change_the_cluster,
        ..plain.clone()
    };
    let killed = Archive {
        files: &["killed-sled.tar.xz"],
        late: late_content(401..=600, "", &[("registers", "n1", &["108"])]),
        backup: None,
        ..clean.clone()
    };
    let closed = Archive {
        commit: THIRD,
        files: &["closed-killed.tar.xz"],
        early: early_content(
            400,
            "",
            &[
                ("carts", "c1", CART),
                ("db0", "greeting", &["hello"]),
                ("db0", "visits", &["41"]),
                ("db0", "lease", &["me"]),
            ],
        ),
        late: late_content(401..=600, "", &[("db0", "visits", &["42"])]),
        has_hash: true,
        backup: Some(LATEST),
        ..plain.clone()
    };
    let [long, short, words] =
        [("x", 2000), ("x", 600), ("a ring of nodes, ", 60)].map(|(text, times)| format!("-{}", text.repeat(times)));
    let mut recreated = early_content(1500, &short, &[]);
    for number in 1..=200 {
        let value = (number <= 10).then(|| format!("new-{number}{short}"));
        recreated.insert(("again", format!("k{number}")), Vec::from_iter(value));
    }
    vec![
        clean,
        killed,
        // This release did not record whether a backup has every key, so `latest` passes it over.
        Archive { commit: SECOND, backup: Some(Backup { name: "20261226T134256.732Z", ..LATEST }), ..closed.clone() },
        closed,
        Archive {
            commit: THIRD,
            files: &["runs-killed.tar.xz"],
            home: "runs",
            early: early_content(8000, &long, CONFIG),
            late: late_content(8001..=8100, &long, &[]),
            backup: Some(Backup { key_file: None, ..LATEST }),
            export: Some(("config.jsonl", "config")),
            has_cursor: true,
            ..plain.clone()
        },
        Archive {
            commit: FOURTH,
            files: &["compressed-killed.tar.xz"],
            early: early_content(1000, &words, CONFIG),
            late: late_content(1001..=1100, &words, &[]),
            backup: Some(LATEST),
            has_cursor: true,
            check_more: opens::check_quotas,
            ..plain.clone()
        },
        Archive {
            commit: FIFTH,
            files: &["split-and-standby-killed.tar.xz"],
            home: "sites",
            primary: FOUR_NODES,
            standby: Some(OTHER_SITE),
            early: early_content(1000, "", &[("counters", "visits", &["42"])]),
            late: late_content(1001..=1100, "", &[]),
            backup: Some(LATEST_OF_SITE),
            check_more: opens::check_split_and_switch,
            ..plain.clone()
        },
        Archive {
            commit: SIXTH,
            files: &["journal-and-copy-killed.tar.xz"],
            home: "sites",
            standby: Some(OTHER_SITE),
            early: recreated,
            late: late_content(1501..=1600, &short, &[]),
            backup: Some(LATEST_OF_SITE),
            loadgen: &["verify --record acks.log", "report run-1.json run-2.json"],
            check_more: opens::check_standby,
            ..plain.clone()
        },
        // The hold of this standby may have ended, so it need not catch up.
        Archive {
            commit: SEVENTH,
            files: &["terms-killed.tar.xz"],
            home: "sites",
            primary: OTHER_SITE,
            standby: Some(THREE_NODES),
            early: early_content(
                1500,
                &short,
                &[
                    ("default", "lasting", &["yes"]),
                    ("carts", "c1", CART),
                    ("db0", "visits", &["42"]),
                    ("db0", "lease", &["me"]),
                ],
            ),
            late: late_content(1501..=1600, &short, &[]),
            has_hash: true,
            backup: Some(LATEST_OF_SITE),
            export: Some(("lines.jsonl.gz", "default")),
            loadgen: &["verify --record acks.log"],
            ..plain
        },
    ]
}

impl Archive {
    /// The content of the primary.
    pub fn content(&self) -> Content {
        self.early.clone().into_iter().chain(self.late.clone()).collect()
    }
}

/// A keyspace, a key and its values.
type Row<'a> = (&'static str, &'a str, &'a [&'a str]);

/// The keys `k1` to `last` of the keyspace `default`, whose values end with `padding`, and the `others`.
fn early_content(last: u32, padding: &str, others: &[Row<'_>]) -> Content {
    let mut content = content_of(others);
    for number in 1..=last {
        let values = match number {
            _ if number.is_multiple_of(10) => Vec::new(),
            _ if number.is_multiple_of(2) => vec![format!("first-{number}{padding}")],
            _ => vec![format!("second-{number}{padding}")],
        };
        content.insert(("default", format!("k{number}")), values);
    }
    content
}

fn late_content(numbers: impl Iterator<Item = u32>, padding: &str, others: &[Row<'_>]) -> Content {
    let mut content = content_of(others);
    for number in numbers {
        content.insert(("default", format!("k{number}")), vec![format!("late-{number}{padding}")]);
    }
    content
}

fn content_of(rows: &[Row<'_>]) -> Content {
    let mut content = Content::new();
    for (keyspace, key, values) in rows {
        content.insert((*keyspace, key.to_string()), values.iter().map(ToString::to_string).collect());
    }
    content
}
