//! Data directories: their formats, their compression and their damage.

mod compression;
mod damage;
mod data_directory;
mod golden_directories;
