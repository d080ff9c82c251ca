//! Generates the code of the gRPC messages from `docs/spec/rondo.proto`. The code is committed, so that building rondo
//! needs no protobuf compiler.

use std::fs;
use std::path::Path;

use prost::Message;

const SPEC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/spec");
const CODE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../src/api/grpc/generated");

/// Regenerates the committed files.
pub fn write() -> Result<(), String> {
    generate(Path::new(CODE)).map_err(|error| format!("the code of docs/spec/rondo.proto: {error}"))
}

fn generate(directory: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let described = protox::compile(["rondo.proto"], [SPEC])?;
    fs::write(directory.join("rondo.v1.bin"), described.encode_to_vec())?;
    let code = tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .build_transport(false)
        .bytes(".")
        .out_dir(directory);
    Ok(code.compile_fds(described)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_code_is_that_of_the_specification() {
        let made = tempfile::tempdir().expect("a temporary directory");
        generate(made.path()).expect("the specification is valid");
        for entry in fs::read_dir(made.path()).expect("readable") {
            let file = entry.expect("readable").path();
            let committed = Path::new(CODE).join(file.file_name().expect("it has a name"));
            let is_same = fs::read(&committed).ok() == fs::read(&file).ok();
            assert!(is_same, "{} is out of date: run `cargo xtask grpc`", committed.display());
        }
    }
}
