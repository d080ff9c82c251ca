//! Long polls and server-sent events.

use std::collections::HashSet;
use std::io::BufRead;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use rondo_client::Operation;
use serde_json::Value;

use crate::support::account::patient;
use crate::support::browser::Browser;
use crate::support::http::Http;
use crate::support::{TestCluster, eventually, metric, skip};

/// Opens a stream. Over HTTP/1.0 its body has no chunks.
fn open(cluster: &TestCluster, query: &str, headers: &str) -> (u16, Http) {
    let mut http = Http::connect(cluster.nodes()[0].http);
    http.send(format!("GET /v1/watch/{query} HTTP/1.0\r\nhost: localhost\r\n{headers}\r\n").as_bytes());
    (http.answer(true).status, http)
}

/// The data of the next event of this name.
fn next_event(http: &mut Http, name: &str) -> Value {
    let lines = (&mut http.0).lines().map(|line| line.expect("text"));
    let mut event = lines.skip_while(|line| *line != format!("event: {name}"));
    let data = event.find_map(|line| serde_json::from_str(line.strip_prefix("data: ")?).ok());
    data.unwrap_or_else(|| panic!("the stream has ended without {name}"))
}

#[test]
fn a_long_poll_answers_when_the_key_differs_from_its_tag_or_its_time_is_over() {
    let cluster = TestCluster::start(3, 1);
    let mut http = Http::connect(cluster.nodes()[0].http);
    let mut poll = |headers: &str, change: &dyn Fn()| {
        let reads = || cluster.nodes().iter().map(|node| metric(node.admin, "rondo_watch_gets_total")).sum::<f64>();
        let before = reads();
        http.send(
            format!("GET /v1/kv/default/key?wait_ms=600000 HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n").as_bytes(),
        );
        assert!(eventually(|| before < reads()));
        change();
        http.answer(false)
    };
    let first = poll("", &|| cluster.put("key", "first"));
    assert_eq!((first.status, &first.body[..]), (200, &b"first"[..]));
    let known = |tag: Option<&str>| format!("if-none-match: {}\r\n", tag.expect("a tag"));
    let second = poll(&known(first.header("etag")), &|| cluster.put("key", "second"));
    assert_eq!((second.status, &second.body[..]), (200, &b"second"[..]));
    let (known, began) = (known(second.header("etag")), Instant::now());
    let unchanged = Http::connect(cluster.nodes()[1].http).ask("GET /v1/kv/default/key?wait_ms=300", &known, b"");
    assert!(unchanged.status == 304 && Duration::from_millis(300) <= began.elapsed());
    assert_eq!(poll(&known, &|| drop(cluster.rondo(&["delete", "key"]))).status, 404);
}

#[test]
fn a_plus_is_a_space_in_a_query_and_itself_in_a_path() {
    let cluster = TestCluster::start(1, 1);
    ["a b", "a+b"].into_iter().for_each(|key| cluster.put(key, key));
    for (query, key) in [("key=a+b", "a b"), ("prefix=a+", "a b"), ("key=a%2Bb", "a+b")] {
        let event = next_event(&mut open(&cluster, &format!("default?{query}"), "").1, "key");
        assert!(event["values"].to_string().contains(key), "{query}: {event}");
    }
    let mut http = Http::connect(cluster.nodes()[0].http);
    assert!(http.ask("GET /v1/kv/default?prefix=a+", "", b"").json()["keys"].to_string().contains("a b"));
    assert_eq!(http.ask("GET /v1/kv/default/a+b", "", b"").body, b"a+b");
}

#[test]
fn a_watch_takes_the_most_keys_in_its_query_or_as_a_form() {
    let cluster = TestCluster::start(1, 2);
    let form =
        |count: usize, padding: &str| (0..count).map(|key| format!("key={key:04}{padding}&")).collect::<String>();
    let post = |form: String, kind: &str| {
        let (mut http, bytes) = (Http::connect(cluster.nodes()[0].http), form.len());
        let headers = format!("host: localhost\r\ncontent-type: application/{kind}\r\ncontent-length: {bytes}\r\n");
        http.send(format!("POST /v1/watch/default HTTP/1.0\r\n{headers}\r\n{form}").as_bytes());
        (http.answer(true).status, http)
    };
    let longest = form(1024, &"%ff".repeat(252));
    for (status, mut http) in
        [open(&cluster, &format!("default?{}", form(1024, "")), ""), post(longest, "x-www-form-urlencoded")]
    {
        let keys: HashSet<_> = (0..1024).map(|_| next_event(&mut http, "key")["key"].to_string()).collect();
        assert_eq!((status, keys.len()), (200, 1024));
    }
    assert_eq!([post(form(1025, ""), "x-www-form-urlencoded").0, post(form(1, ""), "json").0], [400, 415]);
}

#[test]
fn long_polls_that_return_at_once_leave_no_requests_at_the_replicas() {
    let cluster = TestCluster::start(1, 1);
    let (mut http, admin) = (Http::connect(cluster.nodes()[0].http), cluster.nodes()[0].admin);
    cluster.put("key", "value");
    (0..100).for_each(|_| assert_eq!(http.ask("GET /v1/kv/default/key?wait_ms=60000", "", b"").status, 200));
    assert!(eventually(|| 100.0 <= metric(admin, "rondo_watch_gets_total")));
    assert!(metric(admin, "rondo_watch_requests") < 100.0);
}

#[test]
fn events_resume_from_the_last_id_and_end_when_the_right_is_revoked() {
    let cluster = TestCluster::start(3, 1);
    cluster.put("user:1", "a\n\ndata: b");
    let (_, mut stream) = open(&cluster, "default?prefix=user:", "");
    next_event(&mut stream, "reset");
    assert_eq!(next_event(&mut stream, "key")["values"][0]["text"], "a\n\ndata: b");
    let resume = format!("last-event-id: {}\r\n", next_event(&mut stream, "loaded")["cursor"].as_str().expect("text"));
    cluster.put("user:2", "later");
    let (_, mut stream) = open(&cluster, "default?prefix=user:", &resume);
    while next_event(&mut stream, "key")["key"]["text"] != "user:2" {}

    for (query, headers, status) in
        [("default?prefix=other", &*resume, 400), ("default?cursor=x", "", 400), ("nowhere", "", 404)]
    {
        assert_eq!(open(&cluster, query, headers).0, status, "{query}");
    }

    cluster.log_in();
    let order = |words: &[&str]| String::from_utf8(cluster.nodes()[0].order(words).stdout).expect("text");
    let password = order(&["user", "create", "reader", "--read", "default"]);
    let login = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("reader:{}", password.trim())));
    assert!(eventually(|| open(&cluster, "default?key=user:2", &login).0 == 200));
    let [mut stream, mut keys] =
        ["default?prefix=user:2", "default?key=user:2"].map(|query| open(&cluster, query, &login).1);
    for stream in [&mut stream, &mut keys] {
        assert_eq!(next_event(stream, "key")["values"][0]["text"], "later");
    }
    order(&["user", "set", "reader", "--read", "carts"]);
    for stream in [&mut stream, &mut keys] {
        // 404 once the node hides the keyspace from a user who has no right to it.
        let status = next_event(stream, "problem")["status"].clone();
        assert!(status == 403 || status == 404, "{status}");
    }
}

#[test]
fn a_long_listing_continues_from_the_id_of_a_listing_event() {
    const KEYS: usize = 100;
    let cluster = TestCluster::start(1, 1);
    let puts = (0..KEYS).map(|number| Operation::put(format!("{number:04000}"), "v")).collect();
    assert!(cluster.connect().batch(puts, &patient()).iter().all(Result::is_ok));
    let (mut keys, mut headers, mut resets, mut streams) = (HashSet::new(), String::new(), 0, 0);
    // Each stream breaks off at its first cursor.
    let mut is_loaded = false;
    while !is_loaded {
        streams += 1;
        for line in open(&cluster, "default?listing=resume", &headers).1.0.lines().map(|line| line.expect("text")) {
            resets += usize::from(line == "event: reset");
            is_loaded |= line == "event: loaded";
            if let Some(cursor) = line.strip_prefix("id: ") {
                headers = format!("last-event-id: {cursor}\r\n");
                break;
            }
            let data = line.strip_prefix("data: ").and_then(|data| serde_json::from_str::<Value>(data).ok());
            keys.extend(data.and_then(|data| Some(data["key"]["text"].as_str()?.to_owned())));
        }
    }
    assert_eq!((keys.len(), resets, 2 < streams), (KEYS, 1, true));
    let lines = open(&cluster, "default", "").1.0.lines().map(|line| line.expect("text"));
    let unasked = lines.take_while(|line| line != "event: loaded").filter(|line| line == "event: listing");
    assert_eq!(unasked.count(), 0, "only a consumer that asks gets this event");
}

#[test]
fn an_open_stream_outlives_a_change_of_the_ca() {
    let mut cluster = TestCluster::start(3, 1);
    cluster.log_in();
    let login = BASE64_STANDARD.encode(format!("tester:{}", cluster.password()));
    let login = format!("authorization: Basic {login}\r\n");
    assert!(eventually(|| open(&cluster, "default?key=key", &login).0 == 200));
    let mut streams = ["default?key=key", "default?prefix=key"].map(|query| open(&cluster, query, &login).1);
    for step in ["--add", "--retire"] {
        assert!(eventually(|| cluster.nodes()[0].order(&["cluster", "ca", step]).status.success()), "{step}");
    }
    // The streams' node must verify the new certificates when it connects to these nodes again.
    for node in 1..3 {
        cluster.node(node).stop();
        cluster.node(node).restart();
    }
    let put = || Http::connect(cluster.nodes()[1].http).ask("PUT /v1/kv/default/key", &login, b"later").status;
    assert!(eventually(|| (200..300).contains(&put())));
    for stream in &mut streams {
        while next_event(stream, "key")["values"][0]["text"] != "later" {}
        // Only a majority of the replicas confirms that a watch is current.
        let lines = (&mut stream.0).lines().map(|line| line.expect("text"));
        let mut events = lines.filter(|line| line == "event: progress" || line == "event: problem");
        assert_eq!(events.next().as_deref(), Some("event: progress"));
    }
}

#[test]
fn streams_are_limited_and_one_that_is_never_read_delays_neither_writers_nor_a_stop() {
    let mut cluster = TestCluster::start(1, 1);
    let mut streams = Vec::new();
    let refused = loop {
        assert!(streams.len() < 100, "there is no limit");
        match open(&cluster, &format!("default?prefix=k{}", streams.len()), "") {
            (200, stream) => streams.push(stream),
            (status, _) => break status,
        }
    };
    assert_eq!(refused, 429);
    let (status, mut browser) = open(&cluster, "default", "accept: text/event-stream\r\n");
    assert_eq!((status, &next_event(&mut browser, "problem")["status"]), (200, &429.into()), "it will try again");

    let client = cluster.connect();
    for number in 0..20 {
        client.put(format!("k0-{number}"), vec![b'v'; 1 << 20], &patient()).expect("stored");
    }
    cluster.put("k7", "value");
    assert_eq!(next_event(&mut streams[7], "key")["values"][0]["text"], "value");
    let began = Instant::now();
    cluster.node(0).stop();
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
    assert_eq!(next_event(&mut streams[7], "problem")["title"], "stopping");
}

#[test]
#[ignore = "second tier: needs a browser"]
fn an_event_source_resumes_by_itself_after_a_kill() {
    let Some(browser) = Browser::start() else { return skip("EventSource: there is no browser") };
    let mut cluster = TestCluster::start(3, 1);
    cluster.put("user:1", "ada");
    browser.open(&format!("http://{}/v1/openapi.json", cluster.nodes()[0].http));
    browser.run(
        "window.seen = []; const source = new EventSource('/v1/watch/default?prefix=user:');
         for (const name of ['reset', 'loaded']) source.addEventListener(name, () => seen.push(name));
         source.addEventListener('key', event => seen.push(JSON.parse(event.data).key.text));",
    );
    browser.wait_for("seen.join() == 'reset,user:1,loaded'");
    cluster.node(0).kill();
    cluster.put("user:2", "grace");
    cluster.node(0).restart();
    browser.wait_for("seen.includes('user:2') && seen.lastIndexOf('reset') == 0");
}
