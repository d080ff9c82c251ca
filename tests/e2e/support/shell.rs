//! Runs shell commands as an operator would on the machine of a test cluster's first node.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::{TestCluster, eventually};

/// Defines a fake `sudo` that makes commands use the admin socket without a login, as the real one does on a machine
/// with an installed node.
const PRELUDE: &str = r#"sudo() { env -u RONDO_USER -u RONDO_PASSWORD -u RONDO_CACERT RONDO_ADMIN="$SOCKET" "$@"; }"#;

pub struct Shell {
    directory: PathBuf,
    /// Environment variables for commands, as `NAME=value`. Later entries override earlier ones.
    pub environment: Vec<String>,
    /// Placeholders in commands, with their values.
    placeholders: Vec<(String, String)>,
}

impl Shell {
    pub fn beside(cluster: &TestCluster) -> Shell {
        let (directory, node) = (cluster.directory.path().to_owned(), &cluster.nodes()[0]);
        let programs = Path::new(env!("CARGO_BIN_EXE_rondo")).parent().expect("a directory").display();
        let environment = vec![
            format!("PATH={programs}:{}", std::env::var("PATH").unwrap_or_default()),
            format!("SOCKET={}", directory.join("n0/admin.sock").display()),
            format!("RONDO_ADDR={}", node.client),
        ];
        Shell { directory, environment, placeholders: Vec::new() }
    }

    /// Defines a placeholder that is replaced with `value` in subsequent commands. The most recent definition is
    /// applied first.
    pub fn define(&mut self, placeholder: &str, value: impl ToString) {
        self.placeholders.insert(0, (placeholder.to_owned(), value.to_string()));
    }

    /// Runs a shell command line. Returns its exit code, and its standard output followed by its standard error.
    pub fn try_run(&self, line: &str) -> (i32, String) {
        let output = self.command(line).output().expect("bash starts");
        (
            output.status.code().unwrap_or(-1),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    }

    /// Runs a program, and kills it as soon as `is_due` holds. It must still be running then.
    #[track_caller]
    pub fn kill_when(&self, line: &str, mut is_due: impl FnMut() -> bool) {
        let mut child = self.command(&format!("exec {line}")).spawn().expect("bash starts");
        let was_due = eventually(|| is_due() || child.try_wait().expect("it is a child").is_some());
        child.kill().expect("it is a child");
        assert_eq!((was_due, child.wait().expect("it is a child").code()), (true, None), "{line}");
    }

    /// Starts a program, and discards its output. SIGINT reaches it even if the tests run as a job that ignores that.
    pub fn spawn(&self, line: &str) -> Child {
        self.command(&format!("exec env --default-signal=INT {line}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("bash starts")
    }

    fn command(&self, line: &str) -> Command {
        let line = expand(line, &self.placeholders);
        let mut command = Command::new("bash");
        command.arg("-c").arg(format!("{PRELUDE}\n{line}")).current_dir(&self.directory).stdin(Stdio::null());
        command.envs(self.environment.iter().filter_map(|pair| pair.split_once('=')));
        command
    }

    /// Runs a command that must succeed, and returns what it printed.
    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        self.expect(line, 0, "")
    }

    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, words: &str) -> String {
        let (found, said) = self.try_run(line);
        assert!(
            found == code && said.contains(words),
            "{line}: ended with {found}, expected {code} and {words:?}:\n{said}"
        );
        said
    }

    /// Repeats a command until it ends with `code` and prints `words`.
    #[track_caller]
    pub fn wait_for(&self, line: &str, code: i32, words: &str) -> String {
        let mut last = (0, String::new());
        let is_met = eventually(|| {
            std::thread::sleep(std::time::Duration::from_millis(if last.1.is_empty() { 0 } else { 200 }));
            last = self.try_run(line);
            last.0 == code && last.1.contains(words)
        });
        assert!(is_met, "{line}: ended with {}, expected {code} and {words:?}:\n{}", last.0, last.1);
        last.1
    }
}

/// Replaces the placeholders, in their order. Values are not searched, because a random name can contain a placeholder.
fn expand(text: &str, placeholders: &[(String, String)]) -> String {
    let Some(((placeholder, value), rest)) = placeholders.split_first() else { return text.to_owned() };
    text.split(placeholder).map(|piece| expand(piece, rest)).collect::<Vec<_>>().join(value)
}

/// The first word of a command's output, without a colon: a password, or the name of a backup.
pub fn first_word(said: &str) -> String {
    said.split([':', ' ', '\n']).next().unwrap_or_default().to_owned()
}

#[test]
fn a_placeholder_in_the_value_of_another_stays_text() {
    let mut shell = Shell { directory: std::env::temp_dir(), environment: Vec::new(), placeholders: Vec::new() };
    shell.define("OLD", ".tmpOLD8jR/rondo");
    shell.define("FEED", ".tmpOLD8jR/rondo watch");
    assert_eq!(shell.run("echo FEED, OLD get"), ".tmpOLD8jR/rondo watch, .tmpOLD8jR/rondo get\n");
}
