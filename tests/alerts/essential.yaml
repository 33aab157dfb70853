# The essential alerts: `dev/alerts.sh`.
rule_files: [rules/alerts-essential.yaml]
evaluation_interval: 1m
tests:
  - name: each critical or major risk fires one alert
    interval: 1m
    input_series:
      - { series: 'baton_cluster_health{mysql_cluster="dead",level="critical",risk="NoWrites",code="DeadPrimary",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="dead",level="critical",risk="NoWrites",code="DeadPrimary",instance="b"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="split",level="critical",risk="TwoPrimaries",code="TwoWritable",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="full",level="critical",risk="NoConnections",code="Saturated",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="denied",level="critical",risk="NoWrites",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="sides",level="critical",risk="TwoPrimaries",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="rejected",level="major",risk="NotManaged",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="alone",level="major",risk="NoFailover",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="alone",level="major",risk="NoFailover",instance="b"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="cooldown",level="major",risk="FailoverAtRisk",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="fell-back",level="major",risk="DataAtRisk",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="errant",level="major",risk="Diverging",code="ErrantTransactions",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="disk",level="major",risk="VolumeFull",code="DiskFull",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="disk",level="major",risk="VolumeFull",code="DiskFull",instance="b"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="archive",level="major",risk="ArchiveStalled",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="late",level="major",risk="BackupLate",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="tested",level="major",risk="RestoreTestFailed",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="behind",level="major",risk="StandbyNotReady",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="new",level="major",risk="CreationBlocked",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="route",level="major",risk="SpecNotApplied",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="broken",level="major",risk="Degraded",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_condition{mysql_cluster="rejected",type="Ready",instance="a"}', values: '0x70' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 65m
        exp_samples:
          - { labels: '{mysql_cluster="dead", alertname="BatonCriticalProblem"}', value: 1 }
          - { labels: '{mysql_cluster="split", alertname="BatonCriticalProblem"}', value: 1 }
          - { labels: '{mysql_cluster="full", alertname="BatonCriticalProblem"}', value: 1 }
          - { labels: '{mysql_cluster="denied", alertname="BatonClusterNotReady"}', value: 1 }
          - { labels: '{mysql_cluster="sides", alertname="BatonBothSidesWritable"}', value: 1 }
          - { labels: '{mysql_cluster="rejected", alertname="BatonClusterDegraded"}', value: 1 }
          - { labels: '{mysql_cluster="alone", alertname="BatonNotFailoverReady"}', value: 1 }
          - { labels: '{mysql_cluster="cooldown", alertname="BatonNotFailoverReady"}', value: 1 }
          - { labels: '{mysql_cluster="fell-back", alertname="BatonDataAtRisk"}', value: 1 }
          - { labels: '{mysql_cluster="errant", alertname="BatonDataAtRisk"}', value: 1 }
          - { labels: '{mysql_cluster="disk", alertname="BatonVolumeNearlyFull"}', value: 1 }
          - { labels: '{mysql_cluster="archive", alertname="BatonArchiveStalled"}', value: 1 }
          - { labels: '{mysql_cluster="late", alertname="BatonBackupLate"}', value: 1 }
          - { labels: '{mysql_cluster="tested", alertname="BatonRestoreTestFailed"}', value: 1 }
          - { labels: '{mysql_cluster="behind", alertname="BatonStandbyNotReady"}', value: 1 }
          - { labels: '{mysql_cluster="new", alertname="BatonClusterDegraded"}', value: 1 }
          - { labels: '{mysql_cluster="route", alertname="BatonClusterDegraded"}', value: 1 }
          - { labels: '{mysql_cluster="broken", alertname="BatonClusterDegraded"}', value: 1 }

  - name: a choice, a warning or a short problem fires none, but a switchover that hangs does
    interval: 1m
    input_series:
      - { series: 'baton_cluster_health{mysql_cluster="well",level="healthy",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_health{mysql_cluster="well",level="healthy",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="well",type="Durable",instance="a"}', values: '1x5 0x25' }
      - { series: 'baton_cluster_health{mysql_cluster="paused",level="failover off",risk="FailoverOff",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_health{mysql_cluster="paused",level="failover off",risk="FailoverOff",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="paused",type="FailoverReady",instance="a"}', values: '0x30' }
      - { series: 'baton_cluster_health{mysql_cluster="replica",level="warning",risk="ReplicaDown",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_health{mysql_cluster="replica",level="warning",risk="ReplicaDown",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_health{mysql_cluster="recovered",level="critical",risk="NoWrites",code="DeadPrimary",instance="a"}', values: '_x19 1 stale' }
      - { series: 'baton_cluster_health{mysql_cluster="recovered",level="critical",risk="NoWrites",code="DeadPrimary",instance="b"}', values: '_x19 1 stale' }
      - { series: 'baton_cluster_health{mysql_cluster="updated",level="major",risk="NoFailover",instance="a"}', values: '_x15 1x15' }
      - { series: 'baton_cluster_health{mysql_cluster="updated",level="major",risk="NoFailover",instance="b"}', values: '_x15 1x15' }
      - { series: 'baton_cluster_health{mysql_cluster="hanging",level="warning",risk="SwitchingOver",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_health{mysql_cluster="hanging",level="warning",risk="SwitchingOver",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="hanging",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="hanging",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="hanging",type="Ready",instance="a"}', values: '0x30' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{mysql_cluster="hanging", alertname="BatonClusterNotReady"}', value: 1 }

  - name: problems of backups, volumes and standbys fire while the status cannot be written
    interval: 1m
    input_series:
      - { series: 'baton_backup_problem{mysql_cluster="late",reason="BackupLate",instance="a"}', values: '1x70' }
      - { series: 'baton_backup_problem{mysql_cluster="tested",reason="RestoreTestFailed",instance="a"}', values: '1x70' }
      - { series: 'baton_archive_problem{mysql_cluster="archive",reason="SecretMissing",instance="a"}', values: '1x70' }
      - { series: 'baton_standby_problem{mysql_cluster="behind",reason="Lagging",instance="a"}', values: '1x70' }
      - { series: 'baton_standby_problem{mysql_cluster="sides",reason="BothPrimary",instance="a"}', values: '1x70' }
      - { series: 'baton_standby_problem{mysql_cluster="new",reason="Copying",instance="a"}', values: '1x70' }
      - { series: 'baton_instance_volume_used_bytes{mysql_cluster="disk",name="disk-1",instance="a"}', values: '86x70' }
      - { series: 'baton_instance_volume_size_bytes{mysql_cluster="disk",name="disk-1",instance="a"}', values: '100x70' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 65m
        exp_samples:
          - { labels: '{mysql_cluster="late", alertname="BatonBackupLate"}', value: 1 }
          - { labels: '{mysql_cluster="tested", alertname="BatonRestoreTestFailed"}', value: 1 }
          - { labels: '{mysql_cluster="archive", alertname="BatonArchiveStalled"}', value: 1 }
          - { labels: '{mysql_cluster="behind", alertname="BatonStandbyNotReady"}', value: 1 }
          - { labels: '{mysql_cluster="sides", alertname="BatonBothSidesWritable"}', value: 1 }
          - { labels: '{mysql_cluster="disk", alertname="BatonVolumeNearlyFull"}', value: 1 }

  - name: a change of the leader interrupts no alert
    interval: 1m
    input_series:
      - { series: 'baton_cluster_health{mysql_cluster="late",level="major",risk="BackupLate",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="late",level="major",risk="BackupLate",instance="b"}', values: '1x70' }
      - { series: 'baton_cluster_leader{mysql_cluster="late",instance="a"}', values: '1x30 0x40' }
      - { series: 'baton_cluster_leader{mysql_cluster="late",instance="b"}', values: '0x31 1x39' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 61m
        exp_samples:
          - { labels: '{mysql_cluster="late", alertname="BatonBackupLate"}', value: 1 }

  - name: a dead host is one alert for an hour, beside those of the clusters that have no primary
    interval: 1m
    input_series:
      - { series: 'baton_cluster_dead_host{mysql_cluster="moved",host="db-7",instance="a"}', values: '1x90' }
      - { series: 'baton_cluster_dead_host{mysql_cluster="moved",host="db-7",instance="b"}', values: '1x90' }
      - { series: 'baton_cluster_dead_host{mysql_cluster="stuck",host="db-7",instance="a"}', values: '1x90' }
      - { series: 'baton_cluster_health{mysql_cluster="moved",level="major",risk="NoFailover",instance="a"}', values: '1x90' }
      - { series: 'baton_cluster_health{mysql_cluster="moved",level="major",risk="DataAtRisk",instance="a"}', values: '1x90' }
      - { series: 'baton_cluster_health{mysql_cluster="stuck",level="critical",risk="NoWrites",code="DeadPrimary",instance="a"}', values: '1x90' }
    promql_expr_test:
      - expr: count by (mysql_cluster, host, alertname) (ALERTS{alertstate="firing",alertname!="BatonAbsent"})
        eval_time: 20m
        exp_samples:
          - { labels: '{host="db-7", alertname="BatonHostDown"}', value: 1 }
          - { labels: '{mysql_cluster="stuck", alertname="BatonCriticalProblem"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing",mysql_cluster="moved"})
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="BatonDataAtRisk"}', value: 1 }
          - { labels: '{alertname="BatonNotFailoverReady"}', value: 1 }
