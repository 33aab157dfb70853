//! The session trackers that a client has asked for. The proxy turns on more of them, and removes their entries.

use std::sync::Arc;

use super::{outcome::Change, put_string};

/// The variables that the proxy changes for itself.
pub(crate) const TRACKERS: [&str; 4] = [
    "session_track_schema",
    "session_track_state_change",
    "session_track_system_variables",
    "session_track_transaction_info",
];

/// The values that [`TRACKERS`] would have without the proxy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Trackers(pub(crate) [Vec<u8>; 4]);

impl Trackers {
    /// Returns a variable's name as the client has written it, if it has listed that variable.
    fn listed(&self, name: &[u8]) -> Option<&[u8]> {
        let [_, _, variables, _] = &self.0;
        variables.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).find(|it| it.eq_ignore_ascii_case(name))
    }

    fn reports(&self, change: Change<'_>) -> bool {
        let [schema, state_change, variables, transaction] = &self.0;
        match change {
            Change::Variable(name, _) => variables == b"*" || self.listed(name).is_some(),
            Change::Schema(_) => schema == b"1",
            Change::Unspecified => state_change == b"1",
            Change::Characteristics(_) => transaction == b"CHARACTERISTICS",
            Change::Transaction(_) => transaction != b"OFF",
            Change::Other => true,
        }
    }
}

/// The entries of the session state that a client receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Tracking {
    /// The client does not support session tracking.
    None,
    Only(Arc<Trackers>),
    /// The server has the client's settings.
    All,
}

impl Tracking {
    /// Appends the encoded `entry` of a change, as the server would have sent it to the client.
    pub(super) fn put(&self, change: Change<'_>, entry: &[u8], output: &mut Vec<u8>) {
        let spelling = match (self, change) {
            (Self::None, _) => return,
            (Self::Only(trackers), _) if !trackers.reports(change) => return,
            (Self::Only(trackers), Change::Variable(name, value)) => trackers.listed(name).map(|name| (name, value)),
            _ => None,
        };
        let Some((name, value)) = spelling else { return output.extend_from_slice(entry) };
        let mut data = Vec::new();
        [name, value].into_iter().for_each(|text| put_string(&mut data, text));
        output.push(0);
        put_string(output, &data);
    }
}
