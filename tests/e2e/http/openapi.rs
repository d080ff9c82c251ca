//! Checks nodes against the OpenAPI document: schemathesis generates valid and invalid requests, and validates the
//! responses.

use std::process::{Command, Output};

use crate::support::{TestCluster, http_get, skip};

/// Runs schemathesis on the node at `url` with `document` (a file or an address); `None` if it is not installed.
fn ask_all(document: &str, url: &str, phases: &str) -> Option<Output> {
    let config = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/http/schemathesis.toml");
    // Schemathesis stores its findings in the working directory, and would replay them in the next run.
    let place = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new("schemathesis");
    command.current_dir(&place);
    command.args(["--config-file", config, "run", document, "--url", url, "--phases", phases, "--max-examples", "20"]);
    match command.output() {
        Ok(output) => Some(output),
        Err(error) => {
            skip(&format!("the OpenAPI document: schemathesis cannot be started: {error}"));
            None
        }
    }
}

#[test]
#[ignore = "second tier: needs schemathesis"]
fn a_node_keeps_to_its_openapi_document() {
    let mut cluster = TestCluster::start(1, 1);
    let server = cluster.node(0).http;
    let (url, document) = (format!("http://{server}"), http_get(server, "/v1/openapi.json").expect("it is served").1);
    let Some(output) = ask_all(&format!("{url}/v1/openapi.json"), &url, "examples,coverage,fuzzing") else { return };
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    // Verify that an error in the document is detected.
    let wrong = tempfile::Builder::new().suffix(".json").tempfile().expect("a file");
    std::fs::write(&wrong, document.replace("\"201\"", "\"202\"")).expect("written");
    let output = ask_all(&wrong.path().display().to_string(), &url, "examples").expect("it was there a moment ago");
    assert!(String::from_utf8_lossy(&output.stdout).contains("Undocumented status code"), "{output:?}");
}
