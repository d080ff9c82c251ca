//! Limits the background work on a device. [`pace`] decides, from the load that [`device_load`] measures. [`device`]
//! shares one limiter between threads.

pub(super) mod device;
pub(super) mod device_load;
pub(super) mod pace;
