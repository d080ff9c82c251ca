//! Runs the commands of `tutorial.md` as they are written there, and compares their output with the page.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::support::dev::Dev;
use crate::support::eventually;

const PAGE: &str = include_str!("../../../docs/tutorial.md");

/// A command of the page, and the output that is shown below it.
struct Step {
    command: &'static str,
    shown: String,
}

fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in PAGE.split("```").filter_map(|part| part.strip_prefix("console\n")) {
        for line in block.lines() {
            if let Some(command) = line.strip_prefix("$ ") {
                steps.push(Step { command, shown: String::new() });
            } else {
                let step = steps.last_mut().expect("a block begins with a command");
                step.shown.push_str(line);
                step.shown.push('\n');
            }
        }
    }
    steps
}

/// Compares without regard to the kind and amount of white space. `…` in `shown` stands for any text.
fn is_shown(shown: &str, output: &str) -> bool {
    let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
    let parts: Vec<&str> = shown.split('…').collect();
    let [first, middle @ .., last] = parts.as_slice() else { return shown == output };
    let Some(mut rest) = output.strip_prefix(*first) else { return false };
    for part in middle {
        let Some((_, after)) = rest.split_once(*part) else { return false };
        rest = after;
    }
    rest.ends_with(*last)
}

/// A shell in the directory of `rondo-dev`. Standard error is merged into standard output, as in a terminal.
fn shell(dev: &Dev, line: &str) -> Command {
    let programs = Path::new(env!("CARGO_BIN_EXE_rondo")).parent().expect("a directory");
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("exec 2>&1\n{line}")).stdin(Stdio::null());
    command.current_dir(dev.data.parent().expect("a directory"));
    command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default()));
    command.env("RONDO_ADDR", dev.client(0));
    command
}

/// The exit code and the output.
fn run(dev: &Dev, line: &str) -> (i32, String) {
    let output = shell(dev, line).output().expect("the shell starts");
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The context in the output of a command with `--json`.
fn context_in(output: &str) -> Option<&str> {
    output.split_once("\"context\":\"")?.1.split('"').next()
}

/// A node in a terminal of its own. It is killed on drop.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "second tier: a long tour"]
fn the_commands_of_the_tutorial_print_what_it_shows() {
    let steps = steps();
    // The cluster of the test has other ports and process ids, so the output of the first command is not compared.
    assert_eq!(steps[0].command, "rondo dev");
    let dev = Dev::start();
    let pid = dev.pid_of(1).to_string();
    let mut nodes = Vec::new();
    let mut context = String::new();
    let mut code = 0;
    for step in &steps[1..] {
        let command = step.command.replace("PID", &pid).replace("CONTEXT", &context);
        if command.starts_with("rondo serve ") {
            let child = shell(&dev, &format!("exec {command}")).stdout(Stdio::null()).spawn();
            nodes.push(Node(child.expect("the shell starts")));
            continue;
        }
        // The subshell sets `$?` to the exit code of the previous command.
        let line = format!("(exit {code}); {command}");
        let mut result = run(&dev, &line);
        if command == "rondo status" {
            let _ = eventually(|| {
                if !is_shown(&step.shown, &result.1) {
                    std::thread::sleep(Duration::from_millis(200));
                    result = run(&dev, &line);
                }
                is_shown(&step.shown, &result.1)
            });
        }
        let (exit_code, output) = result;
        assert!(is_shown(&step.shown, &output), "`{command}` printed:\n{output}\nThe page shows:\n{}", step.shown);
        code = exit_code;
        if let Some(found) = context_in(&output) {
            found.clone_into(&mut context);
        }
    }
    assert_eq!(nodes.len(), 1, "the tutorial restarts a node");
}
