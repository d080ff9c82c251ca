//! The page at `/` of the admin port in a real browser, and `rondo top`, which shows the same data.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_client::Operation;

use crate::clusters::self_checks::outdate_digests;
use crate::support;
use crate::support::account::{Account, Load, patient};
use crate::support::browser::Browser;
use crate::support::shell::{Shell, first_word};
use crate::support::{TestCluster, http, http_json, rondo};

/// The time within which the page must show a failed node.
const SHOWN_WITHIN: Duration = Duration::from_secs(5);
/// The first line while all members are well. On a busy machine it also mentions slow requests.
const HEALTHY: &str = r"^All is well|^(\d nodes answer and are in sync|The node is up and no data is missing), but";
const MARKUP: &str = "<img src=x onerror=\"window.ran=1\">";
/// The number of pixels by which the page is wider than the window.
const OVERFLOW: &str = "const page = document.documentElement; return page.scrollWidth - page.clientWidth";
/// The number of routes that the page polls.
const POLLED_ROUTES: usize = 8;
/// Saves the next answer of each route, and repeats it unless `phase.source` is `live`. Polls come ten times as often.
const SAVE_ANSWERS: &str = "
    const [fetchLive, later, saved] = [window.fetch, window.setTimeout, new Map()];
    window.phase = { source: 'live', answers: {} };
    window.setTimeout = (work, pause) => later(work, pause / 10);
    window.fetch = async (path, options) => {
        const { source, answers } = window.phase;
        const isLive = source === 'live' || !saved.has(path);
        const text = isLive ? await (await fetchLive(path, options)).text() : saved.get(path);
        if (!saved.has(path)) saved.set(path, text);
        answers[path] = (answers[path] ?? 0) + 1;
        return new Response(text);
    };";

/// True while the text of an element matches.
fn reads(id: &str, pattern: &str) -> String {
    format!("/{pattern}/s.test(document.getElementById('{id}').innerText)")
}

/// True while exactly `count` of the selected elements have a text that matches.
fn matching(selector: &str, pattern: &str, count: usize) -> String {
    let all = format!("[...document.querySelectorAll('{selector}')]");
    format!("{all}.filter((one) => /{pattern}/s.test(one.innerText)).length === {count}")
}

/// Opens the page of the first node and waits until it says that the members are well.
fn open(browser: &Browser, cluster: &mut TestCluster) {
    browser.open(&format!("http://{}/", cluster.node(0).admin));
    browser.wait_for(&reads("sentence", HEALTHY));
    // An empty notice must not show its warning sign.
    browser.wait_for("[...document.querySelectorAll('#summary p:empty')].every((one) => one.offsetHeight === 0)");
}

/// Waits until the page has taken an answer of each route from `source`. It asks again only after that.
fn await_reports(browser: &Browser, source: &str) {
    browser.run(&format!("window.phase = {{ source: '{source}', answers: {{}} }}"));
    browser.wait_for(&format!(
        "Object.values(window.phase.answers).filter((count) => 1 < count).length === {POLLED_ROUTES}"
    ));
}

fn elements_for_saved_answers(browser: &Browser) -> serde_json::Value {
    // Some reports are drawn only with the next overview.
    (0..2).for_each(|_| await_reports(browser, "saved"));
    browser.run("return document.querySelectorAll('*').length")
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn three_nodes_at_work_are_drawn_and_one_that_goes_is_shown_within_seconds() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(3, 1);
    // Each key goes to its own node: every node gets some of a hundred.
    let _load = Load::start(&Account::open("key", 100, 10), || cluster.connect(), &patient());
    open(&browser, &mut cluster);
    browser.wait_for(&matching("#racks [data-node]", r"[1-9]\d* %\s*of the requests.*[1-9]\d* %\s*of the data", 3));
    browser.wait_for(&matching("#member-rows tr", r"answers\s+[1-9].*\d [µm]?s\s+\d+ %.*iB.*free", 3));
    for figures in ["rate", "requests", "reads", "writes", "core-rows"] {
        browser.wait_for(&reads(figures, "[1-9]"));
    }
    browser.wait_for(&reads("history", r"of the cluster.*\d\d:\d\d"));
    browser.wait_for(&reads("slow-rows", r"mostly.*key-\d+.*anonymous\s+127\.0\.0\.1:"));
    browser.wait_for(&reads("user-rows", r"anonymous\s+[1-9]"));
    browser.wait_for(&reads("connection-rows", r"127\.0\.0\.1:\d+ binary"));
    browser.wait_for(&reads("searched", "^No search yet"));
    browser.wait_for("document.querySelector('#reads path.p50').getAttribute('d').includes('L')");
    browser.wait_for(&reads("hot-keys", r"key-\d+\s+default\s+[\d,.]+.s · \d+ %"));
    browser.run("document.querySelector('#hot-keys button').click()");
    browser.wait_for(&reads("whereabouts", "^Token"));

    cluster.node(2).kill();
    let killed = Instant::now();
    browser.wait_for("document.querySelector('#racks .away[data-node=n2]')");
    let shown = killed.elapsed();
    assert!(shown <= SHOWN_WITHIN, "a killed node was shown after {shown:.1?}");
    browser.wait_for(&reads("sentence", "n2 is unreachable"));
    browser.wait_for(&reads("event-rows", "n2 is out of reach"));
    browser.wait_for(&reads("incomplete", "incomplete without n2"));
    browser.wait_for("document.body.innerText.match(/incomplete without/gi).length === 1");
    assert_eq!(browser.run("return document.body.innerText.match(/.*`.*/g)"), serde_json::json!(null));
    cluster.node(2).launch();
    browser.wait_for("!document.querySelector('#racks .away')");
    browser.wait_for(&reads("sentence", HEALTHY));
    assert_eq!(browser.console(), Vec::<String>::new());
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_page_that_stays_open_meets_its_node_again_and_does_not_grow() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(1, 1);
    open(&browser, &mut cluster);
    cluster.node(0).kill();
    browser.wait_for(&reads("sentence", "has not responded since"));
    cluster.node(0).restart();
    browser.wait_for(&reads("sentence", HEALTHY));
    browser.wait_for("document.querySelector('#history svg')");
    // An empty history leaves the charts as they are.
    let admin = cluster.node(0).admin;
    let has_history = |load: serde_json::Value| load["history"]["reads"][0].is_number();
    assert!(support::eventually(|| http_json(admin, "/cluster/load").is_some_and(has_history)));

    // The number of elements depends on the answers, so it is compared for the same answers.
    browser.run(SAVE_ANSWERS);
    let before = elements_for_saved_answers(&browser);
    await_reports(&browser, "live");
    assert_eq!(elements_for_saved_answers(&browser), before);
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_node_without_a_cluster_names_the_next_command_and_commands_become_sentences() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::lay_out(3, 1);
    (0..3).for_each(|index| cluster.node(index).launch());
    let admin = cluster.node(0).admin;
    assert!(support::eventually(|| http(admin, "GET /", "host: localhost\r\n", "").is_some()));
    browser.open(&format!("http://{admin}/"));
    browser.wait_for(&reads("summary", "^The node is not ready.*rondo cluster init"));

    cluster.init();
    let shell = Shell::beside(&cluster);
    shell.run("rondo quota set --keyspace default --size 1GiB && rondo quota set --keyspace default --size none");
    shell.run("rondo cluster set-weight n1 2 --yes");
    browser.wait_for(&reads("event-rows", "The cluster was created by "));
    browser.wait_for(&reads("event-rows", r"The quota of the keyspace default was changed \(bytes max: unlimited\)"));
    browser.wait_for(&reads("event-rows", r"A rebalance was started \(weights: n1 2\)"));
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_failed_self_check_is_shown_until_a_repair_finds_nothing() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(3, 1);
    open(&browser, &mut cluster);
    outdate_digests(&mut cluster, 2);
    assert_eq!(cluster.node(2).order(&["repair"]).status.code(), Some(5));
    browser.wait_for(&reads("summary", "^A self-check has failed on n.*rondo repair"));
    cluster.node(2).stop();
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    assert!(cluster.node(2).order(&["repair"]).status.success());
    browser.wait_for(&reads("sentence", HEALTHY));
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_keyboard_reaches_everything() {
    const TAB: &str = "\u{e004}";
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(1, 1);
    open(&browser, &mut cluster);
    browser.run(
        "window.all = [...document.querySelectorAll('a, button, input, select, [tabindex]')]; window.met = new Set()",
    );
    let count = browser.run("return window.all.length").as_u64().expect("a number");
    assert!(5 < count, "{count}");
    for _ in 0..count {
        browser.press(TAB);
        browser.run("window.met.add(document.activeElement)");
    }
    let missed = browser.run("return window.all.filter((one) => !window.met.has(one)).map((one) => one.outerHTML)");
    assert_eq!(missed, serde_json::json!([]));
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_key_is_looked_up_to_its_replicas_and_what_each_of_them_holds() {
    const ENTER: &str = "\u{e007}";
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(3, 1);
    let put = cluster.rondo(&["put", "greeting", "hello, ring", "--w", "all"]);
    assert!(put.status.success(), "{put:?}");
    open(&browser, &mut cluster);
    browser.run("document.getElementById('key').focus()");
    browser.press(&format!("greeting{ENTER}"));
    browser.wait_for(&reads("whereabouts", "hold the same"));
    browser.wait_for(&matching("#holding-rows tr", "holds.*11 B", 3));
    browser.wait_for(&matching("#racks [data-replica]", "n[0-2]", 3));
    assert_eq!(browser.console(), Vec::<String>::new());

    cluster.node(2).kill();
    browser.wait_for(&reads("member-rows", "n2.*is out of reach"));
    browser.press(ENTER);
    browser.wait_for(&matching("#holding-rows tr", "n2.*silent", 1));
    browser.wait_for(&matching("#holding-rows tr", "holds", 2));
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn keys_are_listed_by_prefix_and_their_values_stay_text() {
    const ENTER: &str = "\u{e007}";
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    shell.run("rondo keyspace create carts --policy siblings; for i in {1..70}; do echo k$i,v; done | rondo import - --no-header");
    shell.run(&format!(
        "rondo put '{MARKUP}' '</pre>{MARKUP}' --keyspace carts --ttl 1h && rondo put other v --keyspace carts"
    ));
    shell.run(&format!("printf '\\xff\\0' | rondo put '{MARKUP}' - --keyspace carts"));
    open(&browser, &mut cluster);
    browser.run("document.getElementById('prefix').focus()");
    browser.press(ENTER);
    browser.wait_for(&reads("listed", "keys so far"));
    browser.run("document.querySelector('#more-keys button').click()");
    browser.wait_for(&reads("listed", "^70 keys, "));

    browser
        .run("document.getElementById('browsed-keyspace').value = 'carts'; document.getElementById('prefix').focus()");
    browser.press(&format!("<i{ENTER}"));
    browser.wait_for(&reads("listed", "^1 key, "));
    browser.run("document.querySelector('#key-rows button').click()");
    browser.wait_for(&reads("chosen-key", "2 siblings"));
    let shown =
        browser.run("return [...document.querySelectorAll('#value-rows li')].map((row) => row.textContent).sort()");
    let [binary, markup] = [0, 1].map(|index| shown[index].as_str().unwrap_or_default());
    assert_eq!(binary, "2 B, binary, does not expire0xff00");
    assert!(markup.contains(", expires ") && markup.ends_with(&format!("</pre>{MARKUP}")), "{markup}");
    assert_eq!(
        browser.run("return [document.querySelectorAll('img').length, window.ran ?? 0]"),
        serde_json::json!([0, 0])
    );
    assert_eq!(browser.console(), Vec::<String>::new());
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_hot_key_shows_as_an_imbalance_and_stays_text_in_every_list() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(3, 1);
    let key: &str = format!("{MARKUP}\u{202e}{}", "W".repeat(60)).leak();
    let _load = Load::start(&Account::open(key, 1, 10), || cluster.connect(), &patient());
    let shell = Shell::beside(&cluster);
    shell.run("rondo keyspace create baskets --policy siblings");
    shell.run(&format!("for value in a b c; do rondo put '{MARKUP}' $value --keyspace baskets; done; rondo bigkeys"));
    browser.set_width(375);
    open(&browser, &mut cluster);
    for list in ["hot-keys", "heavy-keys", "slow-rows", "large-keys"] {
        browser.wait_for(&reads(list, r"<img src=x onerror=.window.ran=1.>\\u\{202e\}W"));
    }
    browser.wait_for(&reads("sibling-keys", r"<img src=x.*\s+baskets\s+3 "));
    browser.wait_for(&reads("event-rows", r"The keyspace baskets was created.* by \S+ from "));
    // Batches reach the least rate that counts as an imbalance even on a slow machine.
    let client = cluster.connect();
    let is_shown = support::eventually(|| {
        let _ = client.batch((0..500).map(|_| Operation::get(format!("{key}-0"))).collect(), &patient());
        browser.run(&format!("return {} && document.title.startsWith('▲')", reads("imbalance", "n[0-2] takes"))) == true
    });
    assert!(is_shown, "{}", browser.run("return document.body.innerText"));
    assert_eq!(browser.run(&format!("return {}", reads("summary", "All is well.*takes"))), false);
    assert_eq!(
        browser.run("return [document.querySelectorAll('img').length, window.ran ?? 0]"),
        serde_json::json!([0, 0])
    );
    assert_eq!(browser.run(OVERFLOW), 0);
    assert_eq!(browser.console(), Vec::<String>::new());
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn a_monitoring_user_sees_neither_commands_nor_keys_that_it_may_not_read() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    let password = first_word(&shell.run("sudo rondo user create viewer --monitor"));
    shell.run("rondo put secret-key v && sudo rondo bigkeys && sudo rondo user remove anonymous --yes");
    // The browser keeps the login. A page whose own address contains one may not fetch relative addresses.
    browser.open(&format!("http://viewer:{password}@{}/", cluster.node(0).admin));
    open(&browser, &mut cluster);
    browser.wait_for(&reads("events", "Only admins see the commands"));
    browser.wait_for(&reads("large-keys", r"hidden\s+default"));
    assert_eq!(browser.run("return document.body.textContent.includes('secret-key')"), false);
}

#[test]
fn the_key_browser_needs_the_right_to_read_the_keyspace() {
    let cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    shell.run("rondo keyspace create private && rondo put k open && rondo put k secret --keyspace private");
    let password = first_word(&shell.run("sudo rondo user create viewer --monitor --read default"));
    shell.run("sudo rondo user remove anonymous --yes");
    let login =
        format!("host: localhost\r\nauthorization: Basic {}\r\n", STANDARD.encode(format!("viewer:{password}")));
    let ask = |path: &str, headers: &str| {
        http(cluster.nodes()[0].admin, &format!("GET {path}"), headers, "").expect("an answer")
    };
    for (path, status, words) in [
        ("/keys?prefix=k", 200, r#"{"key":"k"}"#),
        ("/values?key=k", 200, r#""value":"open""#),
        ("/keys?keyspace=private", 403, "--read"),
        ("/values?keyspace=default&key=k&keyspace=private", 403, "--read"),
        ("/values?keyspace=private&key=k&other", 400, "expected"),
        ("/values", 400, "1 to 4096 bytes"),
    ] {
        let answer = ask(path, &login);
        assert!(answer.0 == status && answer.1.contains(words), "{path}: {answer:?}");
        assert_eq!(ask(path, "host: localhost\r\n").0, 401);
    }
}

#[test]
#[ignore = "second tier: needs script"]
fn top_shows_a_node_once_in_a_pipe_and_gives_a_terminal_back() {
    let mut cluster = TestCluster::start(1, 1);
    let admin = cluster.node(0).admin.to_string();
    let once = rondo(&["top", "--admin", &admin]);
    let text = String::from_utf8(once.stdout).expect("text");
    assert!(text.starts_with("All is well") && !text.contains('\u{1b}'), "{text}");

    let command = format!("{} top --admin {admin}", env!("CARGO_BIN_EXE_rondo"));
    // Gives the command a terminal of its own.
    let mut script = Command::new("script");
    let script = script.args(["--quiet", "--return", "--command", &command, "/dev/null"]);
    let script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let Ok(mut script) = script else { return support::skip("rondo top in a terminal: script is missing") };
    script.stdin.as_mut().expect("it is piped").write_all(b"xq").expect("it is taken");
    let shown = script.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&shown.stdout);
    assert!(shown.status.success() && text.contains("All is well"), "{text}");
    assert!(text.trim_end().ends_with("\u{1b}[?25h\u{1b}[?1049l"), "{text:?}");
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_page_fits_a_phone_with_long_node_names() {
    let Some(browser) = Browser::start() else { return };
    let mut cluster = TestCluster::lay_out(3, 1);
    cluster.configure("vnode-bits = 4\n");
    for index in 0..3 {
        cluster.node(index).unset("--rack");
        cluster.node(index).set("--name", &format!("rondo-{index}.database.example"));
    }
    cluster.found();
    browser.set_width(375);
    open(&browser, &mut cluster);
    browser.wait_for(&matching("#member-rows tr", "free", 3));
    let command = "rondo standby rejoin primary.database.example:7600 --save DIR";
    let advise = format!("document.getElementById('remedy').innerHTML = '<code>{command}</code>'");
    assert_eq!(browser.run(&format!("{advise}; {OVERFLOW}")), 0);
    cluster.node(2).kill();
    browser.wait_for(&reads("sentence", "unreachable"));
    assert_eq!(browser.run(OVERFLOW), 0);
}
