//! Per-connection cache of the SQL of probes. A connection repeats the same few kinds of probe many times.

use std::sync::Arc;

use crate::dialect::probe::{ProbeRequest, ProbeSql, probe_sql};

/// Cache key: the probe's flags, its sleep time and the number of denied parts. A count is enough because denied parts
/// are only ever added. A flag is enough for the semi-sync variable names because either all or none are known.
type Kind = ([bool; 5], Option<u64>, usize);

/// Maximum number of cache entries. The oldest is evicted first.
const KINDS_MAX: usize = 8;

/// The SQL of the probes that were sent on this connection.
#[derive(Debug, Clone, Default)]
pub(super) struct SqlCache(Vec<(Kind, Arc<ProbeSql>)>);

impl SqlCache {
    /// Returns the SQL for `request`. The key omits the server version, so a cache must be used for one server only.
    pub(super) fn get(&mut self, request: ProbeRequest<'_>) -> Arc<ProbeSql> {
        let parts =
            [request.slow, request.replica_hosts, request.commits, request.holders, !request.semi_sync.is_empty()];
        let kind = (parts, request.pause_ms, request.denied.len());
        if let Some((_, text)) = self.0.iter().find(|(known, _)| *known == kind) {
            return Arc::clone(text);
        }
        if self.0.len() == KINDS_MAX {
            self.0.remove(0);
        }
        let text = Arc::new(probe_sql(request));
        self.0.push((kind, Arc::clone(&text)));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::probe::Part;
    use baton_core::model::version::Version;

    #[test]
    fn probe_sql_cache_is_correct_and_bounded() {
        let mut texts = SqlCache::default();
        let version = Version::mysql(9, 7, 4);
        let request = ProbeRequest {
            version,
            performance_schema: true,
            slow: true,
            replica_hosts: false,
            commits: false,
            holders: false,
            pause_ms: None,
            denied: &[],
            semi_sync: &[],
        };
        for pause_ms in 0..20 {
            for slow in [true, false] {
                for (denied, semi_sync) in
                    [(&[][..], &[][..]), (&[Part::Dumps][..], &["rpl_semi_sync_master_enabled"][..])]
                {
                    let request = ProbeRequest { slow, pause_ms: Some(pause_ms), denied, semi_sync, ..request };
                    assert_eq!(*texts.get(request), probe_sql(request));
                    assert_eq!(*texts.get(request), probe_sql(request));
                }
            }
        }
        assert_eq!(texts.0.len(), KINDS_MAX);
    }
}
