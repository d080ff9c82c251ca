//! The protocol through its public interface.

#[macro_use]
extern crate rondo_time_limit;

mod answered_once;
mod first_contact;
mod golden_versions;
mod keeper_votes;
mod key_listing;
mod known_objects;
mod laws;
mod missed_changes;
mod models;
mod options;
mod quorums;
mod register_changes;
mod register_safety;
mod register_votes;
mod remedies;
mod repair;
mod ring_growth;
mod scenarios;
mod site_roles;
mod space_needs;
mod support;
mod topology_changes;
mod troubles;
mod wire;
mod wrong_clocks;
