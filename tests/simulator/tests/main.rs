//! Seeds and scripted scenarios of the simulator.

mod seeds;
mod stories;
