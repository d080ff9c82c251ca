//! A headless browser, driven over WebDriver (JSON over plain HTTP).

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rondo_test_common::http_within;
use rondo_test_common::launcher::Process;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{eventually, skip};

/// The timeout for WebDriver responses. It is long because starting a browser is slow on a busy machine.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);
/// Chromium flags: run headless, without first-run dialogs and without background network traffic.
const ARGUMENTS: [&str; 7] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

/// A browser with one window. It is closed on drop.
pub struct Browser {
    _driver: Process,
    address: SocketAddr,
    session: String,
    _profile: TempDir,
}

impl Browser {
    /// Starts Chromium. If it or its driver is missing, reports a skipped test and returns `None`.
    pub fn start() -> Option<Browser> {
        let (Some(chromium), Some(driver)) = (find("chromium"), find("chromedriver")) else {
            skip("the page in a browser: chromium or chromedriver is missing");
            return None;
        };
        let mut command = Command::new(driver);
        command.arg("--port=0").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut driver = Process::start(&mut command).expect("the driver starts");
        let said = BufReader::new(driver.0.stdout.as_mut().expect("it is piped")).lines().map_while(Result::ok);
        let port =
            said.filter_map(|line| line.split("successfully on port ").nth(1)?.trim_end_matches('.').parse().ok());
        let port: u16 = { port }.next().expect("the driver says where it listens");
        let profile = TempDir::new().expect("a temporary directory");
        let mut arguments: Vec<String> = ARGUMENTS.map(str::to_owned).to_vec();
        arguments.push(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::geteuid().is_root() {
            arguments.push("--no-sandbox".to_owned());
        }
        let mut browser = Browser {
            _driver: driver,
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            session: String::new(),
            _profile: profile,
        };
        let options = json!({ "binary": chromium, "args": arguments });
        let wanted = json!({ "goog:chromeOptions": options, "goog:loggingPrefs": { "browser": "ALL" } });
        let session = browser.ask("POST /session", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session = format!("/session/{}", session["sessionId"].as_str().expect("a session has a name"));
        Some(browser)
    }

    /// Opens a page and waits until it has loaded.
    pub fn open(&self, url: &str) {
        self.send("url", &json!({ "url": url }));
    }

    /// Sets the viewport width, which may be below the minimum width of a window.
    pub fn set_width(&self, pixels: u32) {
        let screen = json!({ "width": pixels, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        self.send("goog/cdp/execute", &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": screen }));
    }

    /// Runs `script` as a function body in the page and returns its result.
    pub fn run(&self, script: &str) -> Value {
        self.send("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until `condition`, an expression, holds in the page.
    pub fn wait_for(&self, condition: &str) {
        let script = format!("return Boolean({condition})");
        let holds = eventually(|| self.run(&script) == true);
        assert!(holds, "{condition}; the page:\n{}", self.run("return document.body.innerText"));
    }

    /// Simulates typing `keys` in the page. WebDriver represents non-printing keys by special characters.
    pub fn press(&self, keys: &str) {
        let press = |key: char| ["keyDown", "keyUp"].map(|what| json!({ "type": what, "value": key }));
        let presses: Vec<Value> = keys.chars().flat_map(press).collect();
        self.send("actions", &json!({ "actions": [{ "type": "key", "id": "keyboard", "actions": presses }] }));
    }

    /// The console messages since the last call.
    pub fn console(&self) -> Vec<String> {
        let lines = self.send("se/log", &json!({ "type": "browser" }));
        lines.as_array().into_iter().flatten().map(|line| line["message"].to_string()).collect()
    }

    fn send(&self, what: &str, how: &Value) -> Value {
        self.ask(&format!("POST {}/{what}", self.session), how)
    }

    fn ask(&self, request: &str, body: &Value) -> Value {
        let value = self.try_ask(request, &body.to_string()).expect("the driver answers");
        assert!(value["error"].is_null(), "{request}: {value}");
        value
    }

    fn try_ask(&self, request: &str, body: &str) -> Option<Value> {
        let (_, answer) = http_within(ANSWERS_WITHIN, self.address, request, "host: localhost\r\n", body)?;
        Some(serde_json::from_str::<Value>(&answer).ok()?["value"].take())
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The driver ends the browser when its session ends.
        let _ = self.try_ask(&format!("DELETE {}", self.session), "");
    }
}

fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|folder| folder.join(program)).find(|path| path.is_file())
}
