//! Logins, certificates, encryption, and bad input.

mod credentials;
mod encryption;
mod hostile;
mod http_login;
mod self_signed;
