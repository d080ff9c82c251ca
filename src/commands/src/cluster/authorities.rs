//! `rondo cluster ca`: prints and renews the CA certificates with which clients verify the nodes.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rondo_common::admin_api::Route;
use rondo_common::admin_api::users::{ADD_CA, CA, ChangedAuthorities, RENEW_CA, RETIRE_CA};
use rondo_common::exit::{Exit, Failure, Outcome};
use serde_json::json;

use crate::connection::admin_client::{call, send};
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client::AdminAddress;
use crate::limits::HTTP_WITHIN;
use crate::show;

/// How often to poll a node for its certificate authorities after a change. A node learns of new ones within a few
/// milliseconds.
const CA_LOOK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) const HELP: &str = "Examples:
  rondo cluster ca --out ca.pem
  curl --cacert ca.pem -u shop https://10.0.0.1:7603/v1/kv/carts/7

To renew the authority:
  rondo cluster ca --add --out ca.pem       then give this file to all clients
  rondo cluster ca --retire --out ca.pem

Each step can be repeated without harm. Do not redirect the output into the file that RONDO_CACERT names: the shell empties it first.";

/// The arguments of `rondo cluster ca`.
#[derive(clap::Args, Debug)]
pub(crate) struct CaArguments {
    /// Add a second certificate authority, unless there are already two; the old one continues to sign
    #[arg(long, group = "change")]
    add: bool,
    /// Remove the old certificate authority; clients whose CA file lacks the new one are locked out
    #[arg(long, group = "change")]
    retire: bool,
    /// Take the next renewal step: --add if there is one certificate authority, --retire if there are two
    #[arg(long, group = "change")]
    renew: bool,
    /// Write the certificates to this file, replacing it atomically, instead of printing them
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    target: AdminTarget,
}

pub(super) fn ca(CaArguments { add, retire, renew, out, target }: &CaArguments) -> Outcome {
    let admin = target.admin.find()?;
    let route = [(add, ADD_CA), (retire, RETIRE_CA), (renew, RENEW_CA)].into_iter().find(|(is_said, _)| **is_said);
    let pem = route.map_or_else(|| read_ca(&admin), |(_, route)| change_ca(&admin, &route))?;
    if let Some(path) = out {
        let failed = |error| {
            format!(
                "cannot write {}: {error}; run `rondo cluster ca` to print the CA certificates instead",
                path.display()
            )
        };
        replace(path, &pem).map_err(|error| Failure::new(Exit::Failed, failed(error)))?;
    }
    show(
        target.json,
        &json!({ "pem": pem }),
        |text| if out.is_some() { Ok(()) } else { text.write_all(pem.as_bytes()) },
    )
}

/// Replaces a file atomically: concurrent readers see either the old or the new content.
fn replace(path: &Path, content: &str) -> io::Result<()> {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if path.exists() && !path.is_file() {
        return Err(io::Error::other("the path is not a regular file"));
    }
    let new = path.with_added_extension(format!("new-{}", std::process::id()));
    let mut file = File::create_new(&new)?;
    let permissions = path.metadata().map_or(Ok(()), |old| file.set_permissions(old.permissions()));
    let written = permissions.and_then(|()| file.write_all(content.as_bytes())).and_then(|()| file.sync_all());
    written.and_then(|()| std::fs::rename(&new, &path)).inspect_err(|_| drop(std::fs::remove_file(&new)))
}

fn read_ca(admin: &AdminAddress) -> Result<String, Failure> {
    let answer = send(admin, &CA, ())?.http;
    if answer.status == 200 { Ok(answer.body) } else { Err(Failure::new(Exit::Refused, answer.body.trim())) }
}

/// Adds or retires a certificate authority (CA), waits until the node serves the new CA certificates, and returns them
/// as PEM. Without the wait, the user could save the old certificates, and clients using them would later be locked
/// out.
fn change_ca(admin: &AdminAddress, route: &Route<(), ChangedAuthorities>) -> Result<String, Failure> {
    let wanted = call(admin, route, ())?.value.authorities;
    let renewed_at = Instant::now();
    while renewed_at.elapsed() < HTTP_WITHIN {
        let pem = read_ca(admin)?;
        // The node has applied the change once it returns the expected number of CA certificates.
        if pem.matches("-----BEGIN CERTIFICATE-----").count() == wanted {
            return Ok(pem);
        }
        std::thread::sleep(CA_LOOK_INTERVAL);
    }
    let what = format!(
        "the certificate authorities were updated, but {admin} has not received them yet: run `rondo \
            cluster ca` later"
    );
    Err(Failure::new(Exit::Unknown, what))
}
