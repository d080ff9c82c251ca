//! Clients of several sites: a primary and its standbys. Such a client follows a switch and a promotion.
//!
//! [`Sites`] is the program's list, and [`SiteChoice`] decides which of them is used. The rules are those of
//! `docs/spec/sites.md`.

mod choice;
pub(crate) mod probes;
#[cfg(test)]
mod tests;

use core::str::FromStr;
use std::sync::{Arc, Mutex};

pub use choice::{SiteChoice, SiteReport};
pub use rondo_wire::message::site_fields::{FeedHandover, HelloRole, SiteFields, TermFacts};

use crate::dial::address_of;
use crate::limits::SITES_MAX;

/// The addresses of 1 to 9 sites, for [`Client::connect_to_sites`](crate::Client::connect_to_sites). List the primary
/// first.
///
/// The value and its clones remember the site that their clients have used last. So a client that replaces another one
/// does not begin at a former primary or at an unrelated cluster.
///
/// ```
/// use rondo_client::Sites;
///
/// let listed = Sites::new([["a1:7600", "a2:7600"], ["b1:7600", "b2:7600"]])?;
/// let parsed: Sites = "a1:7600,a2:7600; b1:7600,b2:7600".parse()?;
/// # Ok::<(), rondo_client::SitesError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Sites {
    addresses: Arc<[Vec<Arc<str>>]>,
    /// It is never waited for, because a fork may copy it while another thread has locked it.
    last_choice: Arc<Mutex<Option<SiteChoice>>>,
}

/// Why a list of sites is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SitesError {
    /// There is no site, or there are too many.
    #[error("a client takes 1 to {SITES_MAX} sites, and {count} were given")]
    Count {
        /// The number of sites in the list.
        count: usize,
    },
    /// A site has no address.
    #[error("site {number} has no address: separate the addresses of a site by commas, and the sites by semicolons")]
    NoAddress {
        /// The position of the site, counted from 1.
        number: usize,
    },
}

impl Sites {
    /// Takes the addresses (`HOST:PORT`) of any nodes of each site.
    ///
    /// # Errors
    /// There is no site or more than nine, or one of them has no address.
    pub fn new<S: IntoIterator<Item: AsRef<str>>>(sites: impl IntoIterator<Item = S>) -> Result<Sites, SitesError> {
        let addresses_of = |site: S| site.into_iter().map(|address| address_of(address.as_ref())).collect();
        let addresses: Arc<[Vec<Arc<str>>]> = sites.into_iter().map(addresses_of).collect();
        if !(1..=SITES_MAX).contains(&addresses.len()) {
            return Err(SitesError::Count { count: addresses.len() });
        }
        match addresses.iter().position(Vec::is_empty) {
            Some(index) => Err(SitesError::NoAddress { number: index + 1 }),
            None => Ok(Sites { addresses, last_choice: Arc::default() }),
        }
    }

    pub(crate) fn addresses(&self) -> &[Vec<Arc<str>>] {
        &self.addresses
    }

    fn last_choice(&self) -> Option<SiteChoice> {
        self.last_choice.try_lock().ok()?.clone()
    }

    pub(crate) fn remember(&self, choice: &SiteChoice) {
        if let Ok(mut last) = self.last_choice.try_lock() {
            *last = Some(choice.clone());
        }
    }
}

/// Commas separate the addresses of a site, and semicolons the sites.
impl FromStr for Sites {
    type Err = SitesError;

    fn from_str(text: &str) -> Result<Sites, SitesError> {
        Sites::new(text.split(';').map(|site| site.split(',').map(str::trim).filter(|address| !address.is_empty())))
    }
}
