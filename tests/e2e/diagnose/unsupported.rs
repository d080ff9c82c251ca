//! Unsupported Redis commands are visible to the operator.

use super::{await_report, items};
use crate::support::browser::Browser;
use crate::support::users::User;
use crate::support::{TestCluster, eventually, http_get, redis};

#[test]
fn unsupported_commands_are_shown_by_name_and_user_and_logged_once() {
    let cluster = TestCluster::start(2, 2);
    let [n0, n1] = cluster.nodes() else { panic!("two nodes") };
    let [shop, mail] = ["shop", "mail"].map(|name| User::create(&cluster, name, &["--write", "*"]));
    let watcher = User::create(&cluster, "watcher", &["--monitor"]);
    assert!(eventually(|| watcher.redis(n1, "PING").starts_with("+OK")));
    for node in [n0, n0, n0, n0, n1] {
        shop.redis(node, "ZADD private 1 a\nZADD private 2 b");
    }
    mail.redis(n0, "ZADD private 1 a\nEVAL 'return cjson.encode(1)' 0");

    let listed = |report: &serde_json::Value| -> Vec<String> {
        let line = |one: &serde_json::Value| format!("{} {} {}", one["command"], one["user"], one["calls"]);
        items(&report["unsupported"]).map(|one| line(one).replace('"', "")).collect()
    };
    let all = ["zadd shop 10", "eval|cjson mail 1", "zadd mail 1"];
    await_report(n1, &["clients"], |report| (listed(report) == all).then_some(()));
    await_report(n1, &["clients", "--user", "mail"], |report| (listed(report) == all[1..]).then_some(()));
    let printed = || String::from_utf8_lossy(&n1.order(&["clients"]).stdout).into_owned();
    assert!(eventually(|| printed().contains("rondo has no sorted sets")), "{}", printed());

    let status = || cluster.rondo(&["status"]);
    let is_named = || String::from_utf8_lossy(&status().stdout).contains("Redis commands were refused at n0 and n1");
    assert!(eventually(|| is_named() && status().status.success()), "{:?}", status());

    let of_shop = "unsupported0:command=zadd,user=shop,calls=8\r\n";
    assert!(eventually(|| watcher.redis(n0, "INFO").contains("unsupported_calls:10\r\n")));
    assert!(eventually(|| watcher.redis(n0, "INFO").contains(of_shop)));
    assert!(eventually(|| mail.redis(n0, "INFO unsupported").contains("unsupported_calls:2\r\n")));
    assert!(!mail.redis(n0, "MULTI\nGET a\nINFO\nEXEC\nINFO").contains("shop"), "it may not monitor");

    let metrics = http_get(n0.admin, "/metrics").expect("they are served").1;
    assert!(metrics.contains("rondo_redis_unsupported_total{command=\"zadd\",user=\"shop\"} 8\n"), "{metrics}");
    assert!(eventually(|| n0.log().contains("eval|cjson")));
    let log = n0.log();
    assert!(log.matches("zadd").count() == 1 && !log.contains("private"), "{log}");
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_page_shows_unsupported_commands_once_there_are_any() {
    let Some(browser) = Browser::start() else { return };
    let cluster = TestCluster::start(1, 1);
    let node = &cluster.nodes()[0];
    browser.open(&format!("http://{}/", node.admin));
    browser.wait_for("document.querySelector('#member-rows tr') && document.querySelector('#unsupported').hidden");
    let _client = cluster.connect();
    browser.wait_for("getComputedStyle(document.querySelector('#users'), '::after').content === 'none'");
    redis::replies(node.redis, "SADD s 1\nSADD s 2");
    browser.wait_for("/sadd by anonymous\\s+rondo has no sets\\s+2/.test(document.querySelector('#users').innerText)");
    assert_eq!(browser.console(), [""; 0]);
}
