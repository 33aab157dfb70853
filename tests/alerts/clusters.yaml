# When alerts about clusters fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [../../charts/baton/files/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a failover that goes as it should is noted, and nobody is woken
    interval: 15s
    input_series:
      - { series: 'baton_analysis{cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '0x3 1 0x40' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Ready",instance="a"}', values: '1x3 0 1x40' }
      - { series: 'baton_recoveries_total{cluster="prod/shop",outcome="succeeded",instance="a"}', values: '0x4 1x40' }
      - { series: 'baton_recoveries_total{cluster="prod/shop",outcome="succeeded",instance="b"}', values: '0x4 1x40' }
    promql_expr_test:
      - expr: count by (cluster, alertname, severity) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 5m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonRecovered", severity="info"}', value: 1 }

  - name: a primary that stays dead is one alert, whoever sees it and whatever else it causes
    interval: 15s
    input_series:
      - { series: 'baton_analysis{cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1x40' }
      - { series: 'baton_analysis{cluster="prod/shop",code="DeadPrimary",instance="b"}', values: '1x40' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Ready",instance="a"}', values: '0x40' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="FailoverReady",instance="a"}', values: '0x40' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Automatic",instance="a"}', values: '1x40' }
    alert_rule_test:
      - { eval_time: 45s, alertname: BatonDeadPrimary }
      - eval_time: 1m
        alertname: BatonDeadPrimary
        exp_alerts:
          - exp_labels: { cluster: prod/shop, code: DeadPrimary, severity: critical }
            exp_annotations:
              summary: 'prod/shop: The primary is down, and no replica receives events or heartbeats from it.'
              description: Wait for the failover to finish. If none is running, the FailoverReady condition gives the reason.
              runbook_url: docs/analyses.md#deadprimary
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing"} unless ALERTS{alertname="BatonAbsent"})
        eval_time: 9m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonDeadPrimary"}', value: 1 }

  - name: what changes its name all the time is told all the same
    interval: 15s
    input_series:
      - { series: 'baton_analysis{cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1 1 0 0 1 1 0 0 1 1 0 0 1 1' }
      - { series: 'baton_analysis{cluster="prod/shop",code="UnreachablePrimary",instance="a"}', values: '0 0 1 1 0 0 1 1 0 0 1 1 0 0' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Ready",instance="a"}', values: '0x13' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 3m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonClusterNotReady"}', value: 1 }

  - name: a cluster whose owner wants no failover is not told to be not ready for one
    interval: 1m
    input_series:
      - { series: 'baton_cluster_condition{cluster="prod/watched",type="Ready"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/watched",type="FailoverReady"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="prod/watched",type="Automatic"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Ready"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="FailoverReady"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="prod/shop",type="Automatic"}', values: '1x30' }
      - { series: 'baton_instances{cluster="prod/shop",state="desired"}', values: '3x30' }
      - { series: 'baton_cluster_servers{cluster="prod/shop"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="dev/single",type="Ready"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="dev/single",type="FailoverReady"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="dev/single",type="Automatic"}', values: '1x30' }
      - { series: 'baton_instances{cluster="dev/single",state="desired"}', values: '1x30' }
      - { series: 'baton_cluster_servers{cluster="dev/single"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/typo",type="Stalled"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonNotFailoverReady"}', value: 1 }
          - { labels: '{cluster="prod/typo", alertname="BatonClusterNotServed"}', value: 1 }

  - name: an obstacle that only the leader sees fires an alert, and an operator replica that sees no primary does not
    interval: 1m
    input_series:
      - { series: 'baton_cluster_condition{cluster="prod/veto",type="Automatic",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/veto",type="Ready",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/veto",type="FailoverReady",instance="a"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="prod/veto",type="Ready",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/veto",type="FailoverReady",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/far",type="Automatic",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/far",type="Ready",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/far",type="FailoverReady",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{cluster="prod/far",type="Ready",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{cluster="prod/far",type="FailoverReady",instance="b"}', values: '0x30' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{cluster="prod/veto", alertname="BatonNotFailoverReady"}', value: 1 }

  - name: a replica that stays far behind is told once, whoever sees it
    interval: 1m
    input_series:
      - { series: 'baton_cluster_replica_lag_seconds{cluster="prod/shop",instance="a"}', values: '7200x30' }
      - { series: 'baton_cluster_replica_lag_seconds{cluster="prod/shop",instance="b"}', values: '7190x30' }
      - { series: 'baton_cluster_replica_lag_seconds{cluster="prod/peak",instance="a"}', values: '0x12 900x5 0x12' }
      - { series: 'baton_cluster_replica_lag_seconds{cluster="prod/late",instance="a"}', values: '500x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing",cluster!=""}', eval_time: 9m, exp_samples: [] }
      - expr: count by (cluster, alertname, severity) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonReplicaLag", severity="warning"}', value: 1 }

  - name: a lasting backlog that would slow a failover fires an alert, and a short one does not
    interval: 1m
    input_series:
      - { series: 'baton_cluster_expected_failover_seconds{cluster="prod/shop",instance="a"}', values: '45x30' }
      - { series: 'baton_cluster_expected_failover_seconds{cluster="prod/peak",instance="a"}', values: '1x7 90x3 1x20' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="prod/shop", alertname="BatonSlowFailover"}', value: 1 }

  - name: the first failure is told, and not for ever
    interval: 1m
    input_series:
      - { series: 'baton_recoveries_total{cluster="prod/a",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_recoveries_total{cluster="prod/b",outcome="refused"}', values: '0x5 1x200' }
      - { series: 'baton_hooks_total{cluster="prod/c",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_routes_total{cluster="prod/d",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_hooks_total{cluster="prod/e",outcome="succeeded"}', values: '0x5 1x200' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 8m
        exp_samples:
          - { labels: '{cluster="prod/a", alertname="BatonRecoveryFailed"}', value: 1 }
          - { labels: '{cluster="prod/b", alertname="BatonRecoveryRefused"}', value: 1 }
          - { labels: '{cluster="prod/c", alertname="BatonHooksFail"}', value: 1 }
          - { labels: '{cluster="prod/d", alertname="BatonRoutesFail"}', value: 1 }
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 90m
        exp_samples: []

  - name: the less urgent it is the longer it has to last
    interval: 1m
    input_series:
      - { series: 'baton_analysis{cluster="prod/shop",code="ReplicaWritable"}', values: '2x60' }
      - { series: 'baton_analysis{cluster="prod/shop",code="StatementBinlog"}', values: '1x60' }
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BatonReplicaWritable", severity="warning"}', value: 1 }
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="BatonReplicaWritable", severity="warning"}', value: 1 }
          - { labels: '{alertname="BatonStatementBinlog", severity="info"}', value: 1 }
