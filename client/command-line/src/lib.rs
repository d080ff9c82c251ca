//! Parsing of user input for `rondo` and `rondo-loadgen`: command lines, addresses, text files and paths.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod address;
mod arguments;
mod duration;
mod home;
mod login;
#[cfg(target_env = "gnu")]
mod name_services;
mod text_file;

pub use address::{host_and_port, look_up, without_login};
pub use arguments::parse;
pub use duration::parse_duration;
pub use home::expand_home;
pub use login::{LOGIN_REMEDY, login_of_environment};
pub use text_file::{TextFileError, read_text_file};
