//! The encoding of messages, checked against its documentation, with random messages and with invalid input.

mod golden;
mod hostile;
mod round_trip;
mod samples;
mod site_fields;
