//! The options of C: settings by name, and the calls that only some ways of opening take.

use std::fmt::Display;

use quorate::settings::table::{
    COORDINATION, JOURNAL_BYTES, MAX_SESSIONS, NODE_ID, NODES, STATUS, STATUS_INSECURE,
};
use quorate::settings::{Given, Way};
use quorate::{ClusterNodeParams, ClusterParams, DatabaseParams, Options, SettingError};

use crate::results::{Answer, Failure, QUORATE_BAD_OPTION};

#[derive(Clone, Default)]
pub(crate) struct Params {
    pub(crate) given: Given,
    /// Those of `quorate_options_node`.
    pub(crate) nodes: Vec<ClusterNodeParams>,
    /// The calls that were made, each with the ways that take it.
    calls: Vec<(&'static str, &'static [Way])>,
}

pub(crate) fn bad(why: impl Display) -> Failure {
    Failure::new(QUORATE_BAD_OPTION, format_args!("{why}; nothing was changed"))
}

impl From<SettingError> for Failure {
    fn from(error: SettingError) -> Failure {
        bad(format_args!("the option {error}"))
    }
}

impl Params {
    pub(crate) fn note(&mut self, call: &'static str, ways: &'static [Way]) {
        if !self.calls.iter().any(|(made, _)| *made == call) {
            self.calls.push((call, ways));
        }
    }

    /// The settings, unless one of them or a call would have no effect.
    pub(crate) fn given_for(&self, way: Way) -> Answer<&Given> {
        self.given.expect(way)?;
        match self.calls.iter().find(|(_, ways)| !ways.contains(&way)) {
            Some((call, _)) => Err(bad(format_args!("{call} does not apply to {way}"))),
            None => Ok(&self.given),
        }
    }

    /// For a database alone or a node. Workers wait for `admit_workers`.
    pub(crate) fn of_owner(&self) -> Answer<Options> {
        let is_node = !self.nodes.is_empty() || self.given.has(NODES);
        let given = self.given_for(if is_node { Way::Node } else { Way::Alone })?;
        if !given.has(STATUS) {
            given.expect_no(STATUS_INSECURE, "it needs the option status")?;
        }
        if !given.is_on(COORDINATION) {
            for setting in [MAX_SESSIONS, JOURNAL_BYTES] {
                given.expect_no(setting, "it needs the option coordination")?;
            }
        }
        let mut options = Options::from(DatabaseParams::default().with_half_of_memory());
        if !self.nodes.is_empty() {
            given.expect_no(NODES, "set this or call quorate_options_node, not both")?;
            if !given.has(NODE_ID) {
                return Err(bad("quorate_options_node needs the option node_id"));
            }
            options = options.cluster(ClusterParams::new(0, self.nodes.clone()));
        }
        Ok(given.options(options)?)
    }
}

/// Changes `options` by texts of the form `name=value`. They serve all databases of a process, so
/// one alone passes over those for nodes.
pub(crate) fn apply<'a>(
    options: Options,
    texts: impl IntoIterator<Item = &'a str>,
) -> Answer<Options> {
    let mut given = Given::default();
    for text in texts {
        // The text is not shown: it may be part of a secret.
        let pair = text.split_once('=');
        let (name, value) = pair.ok_or_else(|| bad("each option must have the form name=value"))?;
        given.set(name, value)?;
    }
    if options.cluster.is_none() {
        given.retain(|setting| setting.is_for(Way::Alone) || !setting.is_for(Way::Node));
    }
    Ok(given.options_without_services(options)?)
}
