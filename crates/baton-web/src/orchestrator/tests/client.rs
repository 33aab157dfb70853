//! Checks the response fields that each command of `orchestrator-client` 3.2.6 extracts and prints. These tests do not
//! run the client's script; `tests/operator/client.rs` does.

use super::*;

/// One case per line: the command, its API path, the field that it extracts, and its output. Later cases see the
/// changes of earlier ones.
const COMMANDS: &str = "
discover | discover/r1/3306 | Details.Key | r1:3306
async-discover | async-discover/r1/3306 | Details.Key | r1:3306
clusters | clusters-info | [].ClusterName | p:3306
clusters-alias | clusters-info | [].ClusterAlias | shop
search | search?s=r2 | [].Key | r2:3306
instance | instance/r1/3306 | Key | r1:3306
which-master | instance/r2/3306 | MasterKey | r1:3306
which-master | instance/p/3306 | MasterKey | :0
which-replicas | instance-replicas/p/3306 | [].Key | r1:3306 r3:3306
is-replicating | instance/r1/3306 | ReplicationSQLThreadState | 1
is-replicating | instance/r1/3306 | ReplicationIOThreadState | 1
which-gtid-errant | instance/r1/3306 | GtidErrant |
which-cluster | cluster-info/r1 | ClusterName | p:3306
which-cluster-alias | cluster-info/r1 | ClusterAlias | shop
which-cluster-master | master/shop | ClusterName | p:3306
which-cluster-instances | cluster/shop | [].Key | p:3306 r1:3306 r2:3306 r3:3306
which-cluster-osc-replicas | cluster-osc-replicas/shop | [].Key | r1:3306 r2:3306
all-clusters-masters | masters | [].Key | p:3306
all-instances | all-instances | [].Key | p:3306 r1:3306 r3:3306 r2:3306
submit-masters-to-kv-stores | submit-masters-to-kv-stores/shop | Details[].Value | p:3306 p 3306 192.0.2.1
can-replicate-from | can-replicate-from/r2/3306/r3/3306 | Details | r3:3306
relocate | relocate/r1/3306/r3/3306 | Details.Key | r1:3306
relocate | relocate/r1/3306/r3/3306 | Details.MasterKey | p:3306
match-up | match-up/r2/3306 | Details.Key | r2:3306
take-siblings | take-siblings/r1/3306 | Details.Key | r1:3306
repoint-replicas | repoint-replicas/p/3306 | Details[].Key | r1:3306 r3:3306
stop-replica | stop-replica/r1/3306 | Details.Key | r1:3306
delay-replication | delay-replication/r1/3306/5 | Details | 5
purge-binary-logs | purge-binary-logs/r1/3306/b.000007 | Details.Key | r1:3306
restart-replica-statements | restart-replica-statements/p/3306?q=DO+1 | Details[] | DO 1;
tag | tag/r1/3306?tag=role%3Dbackup | Details | r1:3306
tags | tags/r1/3306 | [] | role=backup
tag-value | tag-value/r1/3306?tag=role | | backup
tagged | tagged?tag=role | [] | r1:3306
untag | untag/r1/3306?tag=role | Details[] | r1:3306
submit-pool-instances | submit-pool-instances/reports?instances=r1 | Details | reports
which-heuristic-cluster-pool-instances | heuristic-cluster-pool-instances/shop/reports | Details[].Key | r1:3306
begin-downtime | begin-downtime/r1/3306/ada/disk/1h | Details | r1:3306
downtimed | downtimed/ | [].Key | r1:3306
end-downtime | end-downtime/r1/3306 | Details | r1:3306
begin-maintenance | begin-maintenance/r1/3306/ada/disk | Details | r1:3306
end-maintenance | end-maintenance/r1/3306 | Details | r1:3306
register-candidate | register-candidate/r1/3306/prefer | Details | r1:3306
begin-downtime | begin-downtime/r3/3306/ada/dead | Details | r3:3306
graceful-master-takeover | graceful-master-takeover/shop/r1/3306 | Details.SuccessorKey | p:3306
graceful-master-takeover-auto | graceful-master-takeover-auto/shop | Details.SuccessorKey | p:3306
force-master-failover | force-master-failover/shop | Details.SuccessorKey | p:3306
force-master-takeover | force-master-takeover/shop/r1/3306 | Details.SuccessorKey | p:3306
ack-cluster-recoveries | ack-recovery/cluster/shop?comment=seen | Details | p:3306
ack-all-recoveries | ack-all-recoveries?comment=seen | Details | seen
disable-global-recoveries | disable-global-recoveries | Details | disabled
check-global-recoveries | check-global-recoveries | Details | disabled
raft-leader | raft-leader | | baton-0
raft-leader-hostname | status | Details.Hostname | baton-1
raft-elect-leader | raft-yield-hint/baton-1 | Details | baton-1
raft-health | raft-health | | healthy
";

/// Extracts the field at `place` and formats it as the client does, with servers as `host:port`.
fn printed(response: &Value, place: &str) -> String {
    let mut found = vec![response];
    for word in place.split('.').filter(|word| !word.is_empty()) {
        let name = word.trim_end_matches("[]");
        if !name.is_empty() {
            found = found.into_iter().map(|one| &one[name]).collect();
        }
        if name != word {
            found = found.into_iter().flat_map(|one| one.as_array().unwrap()).collect();
        }
    }
    let print = |one: &&Value| match (&one["Hostname"], one.as_str()) {
        (Value::String(host), _) => format!("{host}:{}", one["Port"]),
        (_, Some(text)) => text.to_owned(),
        _ => one.to_string(),
    };
    found.iter().map(print).collect::<Vec<_>>().join(" ").trim().to_owned()
}

#[tokio::test]
async fn responses_have_the_fields_that_orchestrator_client_prints() {
    let backend = FakeBackend::shop();
    for line in COMMANDS.lines().skip(1) {
        let parts: Vec<_> = line.split('|').map(str::trim).collect();
        let [command, path, place, wanted] = parts[..] else { panic!("{line}") };
        let (status, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert_eq!((status, printed(&response, place).as_str()), (200, wanted), "{command}: {response}");
    }
}
