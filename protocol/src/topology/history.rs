//! The history of terms: which cluster has been the primary of the data, since when, and where the related sites are.
//!
//! Each site keeps the history as an option of its topology, and adds what the others report
//! ([`crate::standby::watch`]).
//!
//! Invariants:
//!
//! 1. The history has the site's own term.
//! 2. All sites rank two terms alike, because only a term's primary dates it.
//! 3. Sites of different lineages take no terms from each other.

use xxhash_rust::xxh3::xxh3_64;

use crate::causality::Hlc;
use crate::encoding::{fields, kinds};
use crate::standby::limits::{KNOWN_SITES_MAX, LINK_ADDRESSES_MAX, TERMS_MAX};
use crate::wire::site_fields::FeedHandover;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SiteHistory {
    /// 0, or a number that identifies the separation from which this site descends.
    pub lineage: u64,
    /// True if this site has begun its term as a drill, or with only some keyspaces. No primary may rejoin it.
    pub is_detached: bool,
    /// The first term and the latest ones, in ascending rank.
    pub terms: Vec<Term>,
    /// The other sites of the lineage, oldest first.
    pub sites: Vec<KnownSite>,
    /// The keyspaces that this site has followed last; empty for all.
    pub followed: Vec<String>,
    /// When this site last began a copy; 0 if that is unknown.
    pub copied_from: Hlc,
    /// Set while this site is the primary by a switch.
    pub feeds: Option<FeedHandover>,
}

/// A time in which one cluster was the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Term {
    pub number: u16,
    /// 0 if it is unknown.
    pub began: Hlc,
    pub primary: u64,
    pub cause: TermCause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TermCause {
    /// The first term, or one that an earlier version has begun elsewhere.
    Unknown,
    Switch,
    Promotion,
    /// A former primary takes writes again, and its successor must stop.
    Resumption,
    /// A former primary takes writes again, and its successor goes on as a separate copy.
    Split,
    /// The cluster has become a separate copy, and has begun a lineage.
    Separation,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KnownSite {
    pub cluster_id: u64,
    /// Client addresses of its nodes. The first is the one for operators.
    pub addresses: Vec<String>,
}

fields!(SiteHistory: lineage, is_detached, terms, sites, followed, copied_from, feeds);
fields!(Term: number, began, primary, cause);
kinds!(TermCause: Unknown = 1, Switch = 2, Promotion = 3, Resumption = 4, Split = 5, Separation = 6);
fields!(KnownSite: cluster_id, addresses);

impl Term {
    /// Orders terms. Two sites that are promoted without knowing of each other begin terms with the same number.
    pub fn rank(&self) -> (u16, Hlc, u64) {
        (self.number, self.began, self.primary)
    }

    pub(crate) fn is(&self, other: &Term) -> bool {
        (self.number, self.primary) == (other.number, other.primary)
    }

    /// True if this is another term than `other`, and replaces it.
    pub fn replaces(&self, other: &Term) -> bool {
        !self.is(other) && other.rank() < self.rank()
    }
}

impl SiteHistory {
    /// The term with the highest rank.
    pub fn latest(&self) -> Term {
        let first = Term { number: 0, began: Hlc(0), primary: 0, cause: TermCause::Unknown };
        self.terms.iter().copied().max_by_key(Term::rank).unwrap_or(first)
    }

    pub fn is_separate(&self) -> bool {
        self.lineage != 0
    }

    pub fn site(&self, cluster_id: u64) -> Option<&KnownSite> {
        self.sites.iter().find(|site| site.cluster_id == cluster_id)
    }

    pub fn has_had_primary(&self, cluster_id: u64) -> bool {
        self.terms.iter().any(|term| term.primary == cluster_id)
    }

    pub(super) fn names(&self, cluster_id: u64) -> bool {
        self.has_had_primary(cluster_id) || self.site(cluster_id).is_some()
    }

    /// True if both sites hold, or have held, the same data. They may have separated since.
    ///
    /// It is not enough that one names the other. A primary names a new standby while that still has its own past, and a
    /// former primary keeps its ID when it follows other data.
    pub fn has_common_past(&self, other: &SiteHistory) -> bool {
        let names_primary = |one: &SiteHistory, of: &SiteHistory| of.terms.iter().any(|term| one.names(term.primary));
        let has_one_founder = self.founder().zip(other.founder()).is_none_or(|(own, theirs)| own == theirs);
        names_primary(self, other) && (names_primary(other, self) && has_one_founder)
    }

    /// The primary of the first term. It is unknown if the history was first stored after a switch.
    fn founder(&self) -> Option<u64> {
        self.terms.first().filter(|term| term.number == 0).map(|term| term.primary)
    }

    /// True if both sites belong to one primary.
    pub fn is_related(&self, other: &SiteHistory) -> bool {
        self.lineage == other.lineage && self.has_common_past(other)
    }

    /// Adds a term that this site begins or joins.
    pub(super) fn begin(&mut self, term: Term) {
        if term.cause == TermCause::Separation {
            let named = [term.primary.to_le_bytes(), u64::from(term.number).to_le_bytes()].concat();
            self.lineage = xxh3_64(&named).max(1);
            self.sites = Vec::new();
        }
        self.feeds = None;
        self.is_detached = false;
        self.add_term(term);
    }

    /// Adds the terms and sites of `other`, which the cluster `reporter` has sent to the cluster `me`.
    pub fn merge(&mut self, other: &SiteHistory, (reporter, me): (u64, u64)) {
        debug_assert_eq!(self.lineage, other.lineage, "invariant 3 of the history: terms of another lineage");
        for term in &other.terms {
            let is_exact = |known: &Term| known.primary == me || known.began != Hlc(0) && known.primary != reporter;
            if !self.terms.iter().any(|known| known.is(term) && is_exact(known)) {
                self.add_term(*term);
            }
        }
        for site in other.sites.iter().filter(|site| site.cluster_id != me) {
            if self.site(site.cluster_id).is_none() {
                self.add_site(site.cluster_id, &site.addresses);
            }
        }
    }

    pub(super) fn add_term(&mut self, term: Term) {
        self.terms.retain(|known| !known.is(&term));
        self.terms.push(term);
        self.terms.sort_by_key(Term::rank);
        self.terms.drain(1..=self.terms.len().saturating_sub(TERMS_MAX));
    }

    /// Adds a site, or further addresses of it. The oldest addresses but the first make way.
    pub fn add_site<'a>(&mut self, cluster_id: u64, addresses: impl IntoIterator<Item = &'a String>) {
        if self.site(cluster_id).is_none() {
            self.sites.drain(..(self.sites.len() + 1).saturating_sub(KNOWN_SITES_MAX));
            self.sites.push(KnownSite { cluster_id, addresses: Vec::new() });
        }
        let Some(site) = self.sites.iter_mut().find(|site| site.cluster_id == cluster_id) else { return };
        let is_valid = |address: &&String| (1..=usize::from(u8::MAX)).contains(&address.len());
        // Two sources of addresses must not displace each other in turns.
        for address in addresses.into_iter().filter(is_valid).take(LINK_ADDRESSES_MAX) {
            if !site.addresses.contains(address) {
                site.addresses.push(address.clone());
            }
        }
        let excess = site.addresses.len().saturating_sub(2 * LINK_ADDRESSES_MAX + 1);
        if excess != 0 {
            site.addresses.drain(1..=excess);
        }
    }
}
