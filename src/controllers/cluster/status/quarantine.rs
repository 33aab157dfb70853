//! Renders `status.quarantined`, the list of servers with errant transactions.

use super::{Exported, Progress, StatusInput};
use crate::{
    controllers::failover::records::rebuild::must_keep_entry,
    core::{
        model::{
            gtid::GtidSet,
            id::ServerAddr,
            quarantine::{Acknowledged, Quarantined},
        },
        report::status::ClusterView,
    },
    v1alpha1::mysql_cluster::{AcknowledgedStatus, ExportState, ExportStatus, ExtraStatus, QuarantineStatus},
};

/// Maximum number of entries in `status.quarantined`.
const SERVERS_MAX: usize = 16;
/// Longest GTID set that is included in the status, in bytes.
const SET_MAX: usize = 4096;

/// Renders all entries of `status.quarantined`.
///
/// Once an entry says `acknowledged: Possible`, meaning that clients may have seen its errant transactions commit, it
/// never returns to `Impossible`. The current leader may not have seen the evidence.
///
/// `rebuilt` names the failover whose old primary was overwritten by a rebuild. If that server is quarantined again,
/// its errant transactions are newer than the failover, so they also count as `Possible`.
pub(super) fn render(
    input: &StatusInput,
    view: &ClusterView,
    previous: &[QuarantineStatus],
    rebuilt: Option<&str>,
) -> Vec<QuarantineStatus> {
    let render = |one: &Quarantined| {
        let address = one.server.to_string();
        let already_possible = previous.iter().find(|old| {
            old.address == address && old.record == one.record && old.acknowledged == AcknowledgedStatus::Possible
        });
        let known = |old: &QuarantineStatus| old.address == address && old.record == one.record;
        let after_rebuild = rebuilt.is_some() && rebuilt == one.record.as_deref() && !previous.iter().any(known);
        let grown = one.record.is_some() && previous.iter().any(|old| old.address == address && grew(old, one));
        let (acknowledged, reason) = match (one.acknowledged, already_possible) {
            (Acknowledged::Impossible, None) if grown || after_rebuild => {
                (AcknowledgedStatus::Possible, GREW_REASON.to_owned())
            }
            (Acknowledged::Impossible, None) => (AcknowledgedStatus::Impossible, one.reason.clone()),
            (Acknowledged::Impossible, Some(old)) => (AcknowledgedStatus::Possible, old.reason.clone()),
            (Acknowledged::Possible, _) => (AcknowledgedStatus::Possible, one.reason.clone()),
        };
        QuarantineStatus {
            address,
            record: one.record.clone(),
            extra: one.extra.as_ref().map(extra),
            acknowledged,
            reason,
            export: input.exports.get(&one.server).map(export),
            rebuild: previous
                .iter()
                .find(|old| old.address == one.server.to_string() && (old.record == one.record || must_keep_entry(old)))
                .and_then(|old| old.rebuild.clone()),
            instructions: input.instructions.get(&one.server).cloned().unwrap_or_default(),
        }
    };
    let found = view.quarantined.iter().map(render);
    // Keep the quarantine entry of a server that this leader has not evaluated yet. An earlier leader may have known
    // more.
    let unknown = |old: &&QuarantineStatus| {
        let addr = old.address.parse::<ServerAddr>();
        addr.is_ok_and(|addr| view.unjudged.contains(&addr) && view.quarantined.iter().all(|one| one.server != addr))
    };
    // Keep the quarantine entry of a server whose rebuild has started until the result of the rebuild is known.
    let rebuilding = |old: &&QuarantineStatus| {
        must_keep_entry(old) && view.quarantined.iter().all(|one| one.server.to_string() != old.address)
    };
    let kept = previous.iter().filter(|old| rebuilding(old) || unknown(old)).cloned();
    let mut all: Vec<_> = found.chain(kept).collect();
    all.sort_by_key(|entry| !must_keep_entry(entry));
    all.truncate(SERVERS_MAX);
    all
}

const GREW_REASON: &str = "this old primary has gained errant transactions since the first probe after it was \
             replaced, so clients may have seen them commit";

/// Checks whether an old primary has gained errant transactions since its quarantine entry was written.
fn grew(old: &QuarantineStatus, now: &Quarantined) -> bool {
    let before = old.extra.as_ref().and_then(|extra| extra.set.as_ref()).and_then(|set| set.parse::<GtidSet>().ok());
    let grew = before.zip(now.extra.as_ref()).is_some_and(|(before, now)| !before.contains(now));
    grew && old.record == now.record
}

fn export(one: &Exported) -> ExportStatus {
    let (state, message) = match &one.progress {
        Progress::Pending => (ExportState::Pending, None),
        Progress::Running => (ExportState::Running, None),
        Progress::Succeeded => (ExportState::Succeeded, None),
        Progress::Failed(reason) => (ExportState::Failed, Some(reason.clone())),
    };
    ExportStatus { state, job: one.job.clone(), place: one.place.clone(), message }
}

fn extra(set: &GtidSet) -> ExtraStatus {
    let text = set.to_string();
    ExtraStatus { count: i64::try_from(set.count()).unwrap_or(i64::MAX), set: (text.len() <= SET_MAX).then_some(text) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::cluster::status::tests::{shown as everything, view};

    fn render(shown: &StatusInput, view: &ClusterView, previous: &[QuarantineStatus]) -> Vec<QuarantineStatus> {
        super::render(shown, view, previous, None)
    }

    fn with(quarantined: Vec<Quarantined>) -> ClusterView {
        ClusterView { quarantined, ..view() }
    }

    fn one(acknowledged: Acknowledged, set: &str) -> Quarantined {
        Quarantined {
            server: "db-1:3306".parse().unwrap(),
            version: "9.7.4".parse().unwrap(),
            record: Some("shop-7".to_owned()),
            extra: Some(set.parse().unwrap()),
            acknowledged,
            reason: format!("{acknowledged:?}"),
        }
    }

    #[test]
    fn acknowledged_possible_never_reverts_to_impossible() {
        const SET: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562:101-103";
        let shown = |acknowledged, previous: &[QuarantineStatus]| {
            render(&everything(), &with(vec![one(acknowledged, SET)]), previous).remove(0)
        };
        let sure = shown(Acknowledged::Impossible, &[]);
        assert_eq!(sure.extra.clone().map(|extra| (extra.count, extra.set)), Some((3, Some(SET.to_owned()))));
        let already_possible = shown(Acknowledged::Possible, &[sure]);
        assert_eq!(
            (already_possible.acknowledged, already_possible.reason.as_str()),
            (AcknowledgedStatus::Possible, "Possible")
        );
        assert_eq!(shown(Acknowledged::Impossible, std::slice::from_ref(&already_possible)), already_possible);
        const MORE: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562:101-104";
        let mut growing = vec![one(Acknowledged::Impossible, SET)];
        let first = render(&everything(), &with(growing.clone()), &[]);
        growing[0].extra = Some("3e11fa47-71ca-11e1-9e33-c80aa9429562:102".parse().unwrap());
        let fewer = render(&everything(), &with(growing.clone()), &first);
        assert_eq!(fewer[0].acknowledged, AcknowledgedStatus::Impossible, "a smaller errant set changes nothing");
        growing[0].extra = Some(MORE.parse().unwrap());
        let more = render(&everything(), &with(growing.clone()), &first);
        assert_eq!((more[0].acknowledged, more[0].reason.as_str()), (AcknowledgedStatus::Possible, GREW_REASON));
        assert_eq!(render(&everything(), &with(growing), &more)[0].reason, GREW_REASON, "the reason is kept");
        let found = with(vec![one(Acknowledged::Impossible, SET)]);
        let again = super::render(&everything(), &found, &[], Some("shop-7")).remove(0);
        assert_eq!(again.acknowledged, AcknowledgedStatus::Possible, "the server was rebuilt after that failover");
        assert_eq!(
            super::render(&everything(), &found, &first, Some("shop-7")),
            first,
            "the rebuild has not overwritten the server yet"
        );
        assert_eq!(super::render(&everything(), &found, &[], Some("shop-6")), first);
        let other = QuarantineStatus { record: Some("shop-8".to_owned()), ..already_possible };
        assert_eq!(shown(Acknowledged::Impossible, &[other]).acknowledged, AcknowledgedStatus::Impossible);
    }

    #[test]
    fn export_state_and_failure_message_are_rendered() {
        let mut shown = everything();
        let exported = |progress| Exported { job: "j".to_owned(), place: "claim/f.binlog".to_owned(), progress };
        let mut state = |progress| {
            shown.exports.insert("db-1:3306".parse().unwrap(), exported(progress));
            let one = one(Acknowledged::Possible, "3e11fa47-71ca-11e1-9e33-c80aa9429562:1");
            render(&shown, &with(vec![one]), &[]).remove(0).export.map(|export| (export.state, export.message))
        };
        assert_eq!(state(Progress::Succeeded), Some((ExportState::Succeeded, None)));
        let failed = Progress::Failed("why".to_owned());
        assert_eq!(state(failed), Some((ExportState::Failed, Some("why".to_owned()))));
    }

    #[test]
    fn entry_of_a_server_that_is_not_evaluated_yet_is_kept() {
        let one = one(Acknowledged::Possible, "3e11fa47-71ca-11e1-9e33-c80aa9429562:1");
        let addr = one.server.clone();
        let before = render(&everything(), &with(vec![one]), &[]);
        let mut view = with(Vec::new());
        view.unjudged.insert(addr);
        assert_eq!(render(&everything(), &view, &before), before);
        assert_eq!(render(&everything(), &with(Vec::new()), &before), Vec::new(), "the server was evaluated as clean");
    }

    #[test]
    fn rebuild_state_is_preserved_and_a_started_rebuild_keeps_its_entry() {
        use crate::v1alpha1::mysql_cluster::{RebuildState, RebuildStatus};
        let found = || with(vec![one(Acknowledged::Impossible, "3e11fa47-71ca-11e1-9e33-c80aa9429562:1")]);
        let began = |state, began: bool| {
            let mut entry = render(&everything(), &found(), &[]).remove(0);
            let began =
                began.then_some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(jiff::Timestamp::UNIX_EPOCH));
            entry.rebuild =
                Some(RebuildStatus { state, donor: None, server_uuid: None, extra: None, began, message: None });
            entry
        };
        for (state, begun, stays) in [
            (RebuildState::Waiting, false, false),
            (RebuildState::Failed, false, false),
            (RebuildState::Running, true, true),
            (RebuildState::Failed, true, true),
        ] {
            let before = [began(state, begun)];
            assert_eq!(render(&everything(), &found(), &before), before, "{state:?}");
            let gone = render(&everything(), &with(Vec::new()), &before);
            assert_eq!(gone.len(), usize::from(stays), "{state:?}: only a started rebuild keeps the entry");
        }
        let many = |server: u16| Quarantined {
            server: format!("db-{server}:3306").parse().unwrap(),
            ..found().quarantined[0].clone()
        };
        let view = with((10..40).map(many).collect());
        let before = [began(RebuildState::Running, true)];
        assert!(render(&everything(), &view, &before).contains(&before[0]), "truncation keeps a running rebuild");
    }

    #[test]
    fn entry_count_and_gtid_set_size_are_limited() {
        let runs: String = (1..9000).map(|number| format!(":{}", number * 2)).collect();
        let long = one(Acknowledged::Possible, &format!("3e11fa47-71ca-11e1-9e33-c80aa9429562{runs}"));
        let shown = render(&everything(), &with(vec![long; 100]), &[]);
        assert_eq!(shown.len(), SERVERS_MAX);
        assert_eq!(shown[0].extra, Some(ExtraStatus { count: 8999, set: None }));
    }
}
