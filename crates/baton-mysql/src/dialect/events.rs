//! Statements that read and change the status of scheduled events.

use super::{account_name, identifier, quote, switch};
use baton_core::model::observation::EventName;

/// Lists the scheduled events of the schemas on which the account has the `EVENT` privilege.
pub const LIST: &str = "SELECT EVENT_SCHEMA, EVENT_NAME, STATUS, DEFINER, CHARACTER_SET_CLIENT, COLLATION_CONNECTION \
    FROM information_schema.EVENTS";

/// Counts the event scheduler threads that have an event in their queue. This needs no `EVENT` privilege.
pub(crate) const QUEUED: &str = "SELECT COUNT(*) AS answer FROM information_schema.PROCESSLIST \
    WHERE USER = 'event_scheduler' AND STATE = 'Waiting for next activation'";

/// Keeps the session's changes out of the binary log. A replica that lacks an event would stop at a logged `ALTER EVENT`.
pub(crate) const UNLOGGED: &str = "SET SESSION sql_log_bin = 0";

/// The status of a scheduled event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Enabled,
    Disabled,
    ReplicaSideDisabled,
}

/// A scheduled event, with the properties that `ALTER EVENT` would replace with those of the session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) name: EventName,
    pub(crate) status: Status,
    pub(crate) definer: String,
    pub(crate) charset: String,
    pub(crate) collation: String,
}

/// Sets the session's character set and collation to those of the event, for [`alter`]. The statement is sent as UTF-8,
/// so the character set must be UTF-8 if a name is not ASCII.
pub(crate) fn names(event: &Event) -> String {
    let ascii = [&event.name.schema, &event.name.name, &event.definer].iter().all(|text| text.is_ascii());
    let charset = if ascii || event.charset.starts_with("utf8") { &event.charset } else { "utf8mb4" };
    format!("SET SESSION character_set_client = {}, collation_connection = {}", quote(charset), quote(&event.collation))
}

/// Changes the status of a scheduled event and keeps its definer.
pub(crate) fn alter(event: &Event, status: Status) -> String {
    let definer = match event.definer.rsplit_once('@') {
        // A MariaDB role has no host.
        Some((role, "")) => quote(role),
        Some((user, host)) => account_name(user, host),
        None => quote(&event.definer),
    };
    let status = match status {
        Status::Enabled => "ENABLE",
        Status::Disabled => "DISABLE",
        Status::ReplicaSideDisabled => "DISABLE ON SLAVE",
    };
    format!(
        "ALTER DEFINER = {definer} EVENT {}.{} {status}",
        identifier(&event.name.schema),
        identifier(&event.name.name)
    )
}

/// Enables or disables the scheduled event in a row of [`LIST`]. The statements change the session's character set.
pub fn set_enabled([schema, name, _, definer, charset, collation]: [String; 6], enabled: bool) -> String {
    let status = if enabled { Status::Enabled } else { Status::Disabled };
    let event = Event { name: EventName { schema, name }, status, definer, charset, collation };
    format!("{}; {}", names(&event), alter(&event, status))
}

/// Starts or stops the event scheduler.
pub(crate) fn scheduler(on: bool) -> String {
    format!("SET GLOBAL event_scheduler = {}", switch(on))
}
