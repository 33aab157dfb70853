//! Checks that responses have exactly orchestrator's field names, so that existing clients find every field.

use std::collections::BTreeSet;

use super::*;

const KEY: &str = "Hostname Port";
const COORDINATES: &str = "LogFile LogPos Type";
const CLUSTER: &str = "ClusterName ClusterAlias ClusterDomain CountInstances HeuristicLag HasAutomatedMasterRecovery \
    HasAutomatedIntermediateMasterRecovery";
const INSTANCE: &str = "Key InstanceAlias Uptime ServerID ServerUUID Version VersionComment FlavorName ReadOnly \
    Binlog_format BinlogRowImage LogBinEnabled LogSlaveUpdatesEnabled LogReplicationUpdatesEnabled \
    SelfBinlogCoordinates MasterKey MasterUUID AncestryUUID IsDetachedMaster Slave_SQL_Running \
    ReplicationSQLThreadRuning Slave_IO_Running ReplicationIOThreadRuning ReplicationSQLThreadState \
    ReplicationIOThreadState HasReplicationFilters ReadBinlogCoordinates ExecBinlogCoordinates IsDetached \
    RelaylogCoordinates LastSQLError LastIOError SecondsBehindMaster SQLDelay SlaveLagSeconds ReplicationLagSeconds \
    SlaveHosts Replicas ReplicationDepth IsCoMaster HasReplicationCredentials ReplicationCredentialsAvailable \
    GTIDMode SupportsOracleGTID UsingOracleGTID UsingMariaDBGTID UsingPseudoGTID ExecutedGtidSet GtidPurged \
    GtidErrant ClusterName SuggestedClusterAlias DataCenter Region PhysicalEnvironment SemiSyncAvailable \
    SemiSyncPriority SemiSyncMasterEnabled SemiSyncReplicaEnabled SemiSyncMasterTimeout \
    SemiSyncMasterWaitForReplicaCount SemiSyncMasterStatus SemiSyncMasterClients SemiSyncReplicaStatus \
    LastSeenTimestamp IsLastCheckValid IsUpToDate IsRecentlyChecked SecondsSinceLastSeen CountMySQLSnapshots \
    LastDiscoveryLatency Problems IsCandidate PromotionRule IsDowntimed DowntimeReason DowntimeOwner \
    DowntimeEndTimestamp ElapsedDowntime UnresolvedHostname AllowTLS ReplicationGroupName \
    ReplicationGroupIsSinglePrimary ReplicationGroupMemberState ReplicationGroupMemberRole ReplicationGroupMembers \
    ReplicationGroupPrimaryInstanceKey";
const ANALYSIS: &str = "AnalyzedInstanceKey AnalyzedInstanceMasterKey ClusterDetails AnalyzedInstanceDataCenter \
    AnalyzedInstanceRegion AnalyzedInstancePhysicalEnvironment AnalyzedInstanceBinlogCoordinates IsMaster \
    IsReplicationGroupMember IsCoMaster LastCheckValid LastCheckPartialSuccess CountReplicas CountValidReplicas \
    CountValidReplicatingReplicas CountReplicasFailingToConnectToMaster CountDowntimedReplicas ReplicationDepth \
    Replicas SlaveHosts IsFailingToConnectToMaster Analysis Description StructureAnalysis IsDowntimed \
    IsReplicasDowntimed DowntimeEndTimestamp DowntimeRemainingSeconds IsBinlogServer PseudoGTIDImmediateTopology \
    OracleGTIDImmediateTopology MariaDBGTIDImmediateTopology BinlogServerImmediateTopology SemiSyncMasterEnabled \
    SemiSyncMasterStatus SemiSyncMasterWaitForReplicaCount SemiSyncMasterClients CountSemiSyncReplicasEnabled \
    CountLoggingReplicas CountStatementBasedLoggingReplicas CountMixedBasedLoggingReplicas \
    CountRowBasedLoggingReplicas CountDistinctMajorVersionsLoggingReplicas CountDelayedReplicas CountLaggingReplicas \
    IsActionableRecovery ProcessingNodeHostname ProcessingNodeToken CountAdditionalAgreeingNodes StartActivePeriod \
    SkippableDueToDowntime GTIDMode MinReplicaGTIDMode MaxReplicaGTIDMode MaxReplicaGTIDErrant CommandHint \
    IsReadOnly";
const RECOVERY: &str = "Id UID AnalysisEntry SuccessorKey SuccessorAlias SuccessorBinlogCoordinates IsActive \
    IsSuccessful LostReplicas ParticipatingInstanceKeys AllErrors RecoveryStartTimestamp RecoveryEndTimestamp \
    ProcessingNodeHostname ProcessingNodeToken Acknowledged AcknowledgedAt AcknowledgedBy AcknowledgedComment \
    LastDetectionId RelatedRecoveryId Type RecoveryType";
const STATUS: &str = "Healthy Hostname Token IsActiveNode ActiveNode Error AvailableNodes RaftLeader IsRaftLeader \
    RaftLeaderURI RaftAdvertise RaftHealthyMembers";
const NODE: &str = "Hostname Token AppVersion FirstSeenActive LastSeenActive ExtraInfo Command DBBackend \
    LastReported";

#[tokio::test]
async fn responses_have_exactly_orchestrators_field_names() {
    for (path, place, names) in [
        ("clusters-info", "/0", CLUSTER),
        ("instance/r1/3306", "", INSTANCE),
        ("instance/r1/3306", "/Key", KEY),
        ("instance/r1/3306", "/ExecBinlogCoordinates", COORDINATES),
        ("replication-analysis", "/Details/0", ANALYSIS),
        ("replication-analysis", "/Details/0/ClusterDetails", CLUSTER),
        ("replication-analysis", "/Details/0/AnalyzedInstanceBinlogCoordinates", COORDINATES),
        ("audit-recovery", "/0", RECOVERY),
        ("audit-recovery", "/0/AnalysisEntry", ANALYSIS),
        ("audit-recovery", "/0/AnalysisEntry/ClusterDetails", CLUSTER),
        ("audit-recovery-steps/shop-7", "/0", "Id RecoveryUID AuditAt Message"),
        ("audit", "/0", "AuditId AuditTimestamp AuditType AuditInstanceKey Message"),
        ("status", "/Details", STATUS),
        ("status", "/Details/ActiveNode", NODE),
    ] {
        let mut fixture = snapshot::Cluster::primary_and_replicas(1);
        fixture.server("r1").observation.channels[0].receiver = Receiver::Stopped;
        let (_, response) = get_with(cluster("shop", &mut fixture), &format!("/api/{path}")).await;
        let fields =
            response.pointer(place).and_then(Value::as_object).unwrap_or_else(|| panic!("{path}{place}: {response}"));
        let fields: BTreeSet<_> = fields.keys().map(String::as_str).collect();
        assert_eq!(fields, names.split_whitespace().collect::<BTreeSet<_>>(), "{path}{place}");
    }
}

#[tokio::test]
async fn past_recovery_reports_the_details_in_its_record() {
    let mut shop = shop();
    let successor = Arc::make_mut(&mut shop.picture).snapshot.servers.get_mut(&snapshot::addr("p")).unwrap();
    successor.last.as_mut().unwrap().facts.server_alias = Some("reports".to_owned());
    let record = &mut Arc::make_mut(&mut shop.records)[0];
    let judged = |server: &str| json!({ "server": server, "verdict": "Eligible", "reason": "" });
    record.status.as_mut().unwrap().candidates =
        serde_json::from_value(json!([judged("p:3306"), judged("r1:3306")])).unwrap();
    record.metadata.annotations = Some([(ANNOTATION_ACKNOWLEDGED_BY.to_owned(), "ann".to_owned())].into());
    let wrote = |field: &str, time: &str| {
        let fields = json!({ "f:metadata": { "f:annotations": { format!("f:{field}"): {} } } });
        json!({ "manager": "x", "operation": "Update", "fieldsType": "FieldsV1", "fieldsV1": fields, "time": time })
    };
    let managed = [wrote("other", "2026-01-01T01:00:00Z"), wrote(ANNOTATION_ACKNOWLEDGED_BY, "2026-01-01T02:00:00Z")];
    record.metadata.managed_fields = serde_json::from_value(json!(managed)).unwrap();
    let (_, response) = get_with(shop, "/api/audit-recovery").await;
    let (recovery, failure) = (&response[0], &response[0]["AnalysisEntry"]);
    assert_eq!(recovery["AcknowledgedAt"], "2026-01-01T02:00:00Z");
    assert_eq!(recovery["SuccessorAlias"], "reports");
    assert_eq!((&failure["CountReplicas"], &failure["Replicas"][1]["Hostname"]), (&json!(2), &json!("r1")));
    assert_eq!((&failure["IsMaster"], &failure["ClusterDetails"]["ClusterName"]), (&json!(true), &json!("old:3306")));
}
