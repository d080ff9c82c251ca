//! Reads the login from environment variables.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use rondo_client::Login;
use rondo_client::limits::CREDENTIAL_FILE_BYTES_MAX;

use crate::expand_home;

const USER: &str = "RONDO_USER";
const PASSWORD: &str = "RONDO_PASSWORD";
const CA_FILE: &str = "RONDO_CACERT";
/// Advice for the user when a node requires a login.
pub const LOGIN_REMEDY: &str = "set RONDO_USER and RONDO_PASSWORD, and for TLS RONDO_CACERT to the path of the file that `rondo cluster ca` prints";

/// Builds a login from `RONDO_USER`, `RONDO_PASSWORD` and `RONDO_CACERT` (the path of the CA file). Returns `None` if
/// none is set. An empty variable counts as unset. The CA file is read again for each connection.
///
/// # Errors
/// One variable is missing, or the CA file cannot be used. The message says which and what to do.
pub fn login_of_environment() -> Result<Option<Login>, String> {
    login_of(|name| match env::var(name) {
        Ok(value) => Ok(Some(value)),
        Err(env::VarError::NotPresent) => Ok(None),
        Err(env::VarError::NotUnicode(_)) => Err(format!("{name} is not UTF-8 text")),
    })
}

fn login_of(variable: impl Fn(&str) -> Result<Option<String>, String>) -> Result<Option<Login>, String> {
    // Trimming is safe because names and passwords contain no whitespace. Secrets from files often end with a line
    // break.
    let read = |name| Ok::<_, String>(variable(name)?.map(|value| value.trim().to_owned()).filter(|it| !it.is_empty()));
    let (user, password, ca_file) = (read(USER)?, read(PASSWORD)?, read(CA_FILE)?);
    let login = match (user, password) {
        (Some(user), Some(password)) => Login::new(user, password),
        (None, None) if ca_file.is_none() => return Ok(None),
        (None, None) => Login::anonymous(),
        (Some(user), None) => return Err(format!("{PASSWORD} is missing: set it to the password of {user}")),
        (None, Some(_)) => return Err(format!("{USER} is missing: set it to the user name that goes with {PASSWORD}")),
    };
    let Some(path) = ca_file else { return Ok(Some(login)) };
    let unfit = |error: String| format!("{CA_FILE}={path}: {error}");
    let path_of_home = expand_home(Path::new(&path)).map_err(unfit)?;
    let file = File::open(&path_of_home).map_err(|error| unfit(error.to_string()))?;
    let mut pem = Vec::new();
    file.take(CREDENTIAL_FILE_BYTES_MAX).read_to_end(&mut pem).map_err(|error| unfit(error.to_string()))?;
    login.trust_pem(pem).map(|login| Some(login.follow_ca_file(path_of_home))).map_err(|error| unfit(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(variables: &[(&str, &str)]) -> Result<Option<Login>, String> {
        login_of(|name| Ok(variables.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).to_owned())))
    }

    #[test]
    fn a_user_needs_a_password_and_the_reverse() {
        assert!(login(&[]).expect("nothing is set").is_none());
        assert!(login(&[(USER, ""), (PASSWORD, " \n")]).expect("nothing is set").is_none());
        let shop = login(&[(USER, "shop"), (PASSWORD, "secret\n")]).expect("both are set").expect("a login");
        assert_eq!((shop.user(), shop.tls().is_some()), (Some(("shop", "secret")), false));
        let missing = login(&[(USER, "shop")]).expect_err("no password");
        assert!(missing.starts_with("RONDO_PASSWORD is missing"), "{missing}");
        let missing = login(&[(PASSWORD, "secret")]).expect_err("no user");
        assert!(missing.starts_with("RONDO_USER is missing") && !missing.contains("secret"), "{missing}");
    }

    #[test]
    fn a_ca_file_that_cannot_be_used_is_named() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ca.pem");
        let path = path.to_str().expect("text");
        let absent = login(&[(CA_FILE, path)]).expect_err("there is no file");
        assert!(absent.contains(path), "{absent}");
        std::fs::write(path, "404 page not found").expect("written");
        let wrong = login(&[(CA_FILE, path)]).expect_err("no certificate");
        assert!(wrong.contains(path) && wrong.contains("rondo cluster ca"), "{wrong}");
    }
}
