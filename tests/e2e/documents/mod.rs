//! The commands and programs of the documents, run as they are written there.

mod acceptance;
mod clients_page;
mod manual;
mod tutorial;
