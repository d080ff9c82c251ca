//! Command-line parsing with the conventions that all programs share.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, Parser};

use crate::{expand_home, without_login};

/// Parses the command line and the environment. Exits the process with a message if they are invalid.
///
/// An empty environment variable counts as unset, because `NAME= program` or an empty value in a unit file or manifest
/// is the usual way to disable one. A leading `~` in a path is expanded, because shells do not expand it in
/// `--data=~/rondo`.
pub fn parse<P: Parser>() -> P {
    // Select the name services first, because flags that hold addresses are resolved during parsing.
    #[cfg(target_env = "gnu")]
    crate::name_services::use_built_in();
    let command = adapt(P::command(), &|name| std::env::var_os(name).is_some_and(|value| value.is_empty()));
    let matches = command.try_get_matches().unwrap_or_else(|error| without_quoted_login(error).exit());
    P::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

fn without_quoted_login(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg] {
        if let Some(ContextValue::String(typed)) = error.get(kind) {
            error.insert(kind, ContextValue::String(without_login(typed)));
        }
    }
    error
}

/// The help shows the values of variables.
fn hiding_login(flag: Arg) -> Arg {
    let value = flag.get_env().and_then(|name| std::env::var(name).ok());
    if value.is_some_and(|value| without_login(&value) != value) { flag.hide_env_values(true) } else { flag }
}

fn adapt(command: Command, is_empty: &dyn Fn(&OsStr) -> bool) -> Command {
    let command = command.mut_args(|flag| with_home(hiding_login(without_empty_variable(flag, is_empty))));
    command.mut_subcommands(|subcommand| adapt(subcommand, is_empty))
}

fn without_empty_variable(flag: Arg, is_empty: &dyn Fn(&OsStr) -> bool) -> Arg {
    match flag.get_env() {
        Some(name) if is_empty(name) => flag.env(None::<&'static str>),
        Some(_) | None => flag,
    }
}

fn with_home(flag: Arg) -> Arg {
    if flag.get_value_parser().type_id() != ValueParser::path_buf().type_id() {
        return flag;
    }
    flag.value_parser(PathBufValueParser::new().try_map(|path: PathBuf| expand_home(&path)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::value_parser;

    fn parse(arguments: &[&str], is_empty: bool) -> (String, PathBuf) {
        // Cargo sets this variable for every test.
        let address = Arg::new("addr").long("addr").env("CARGO_PKG_NAME").default_value("the default");
        let data = Arg::new("data").long("data").value_parser(value_parser!(PathBuf)).default_value("./data");
        let command = Command::new("program").subcommand(Command::new("get").arg(address).arg(data));
        let matches = adapt(command, &|_| is_empty).get_matches_from([&["program", "get"], arguments].concat());
        let (_, matches) = matches.subcommand().expect("it was given");
        let (address, data) = (matches.get_one::<String>("addr"), matches.get_one::<PathBuf>("data"));
        (address.expect("it has a default").clone(), data.expect("it has a default").clone())
    }

    #[test]
    fn a_flag_whose_variable_is_empty_has_its_default() {
        assert_eq!(parse(&[], false).0, "rondo-command-line");
        assert_eq!(parse(&[], true).0, "the default");
    }

    #[test]
    fn a_path_may_begin_at_home() {
        let home = std::env::home_dir().expect("whoever runs tests has one");
        assert_eq!(parse(&["--data=~/n1"], false).1, home.join("n1"));
        assert_eq!(parse(&[], false).1, PathBuf::from("./data"));
    }
}
