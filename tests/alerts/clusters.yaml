# When alerts about clusters fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [rules/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a failover that goes as it should is noted, and nobody is woken
    interval: 15s
    input_series:
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '0x3 1 0x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="a"}', values: '1x3 0 1x40' }
      - { series: 'baton_recoveries_total{mysql_cluster="prod/shop",outcome="succeeded",instance="a"}', values: '0x4 1x40' }
      - { series: 'baton_recoveries_total{mysql_cluster="prod/shop",outcome="succeeded",instance="b"}', values: '0x4 1x40' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname, severity) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 5m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonRecovered", severity="info"}', value: 1 }

  - name: a primary that stays dead is one alert, whoever sees it and whatever else it causes
    interval: 15s
    input_series:
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1x40' }
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="DeadPrimary",instance="b"}', values: '1x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="a"}', values: '0x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="FailoverReady",instance="a"}', values: '0x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Automatic",instance="a"}', values: '1x40' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="critical",risk="NoWrites",code="DeadPrimary",instance="a"}', values: '1x40' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="critical",risk="NoWrites",code="DeadPrimary",instance="b"}', values: '1x40' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="major",risk="NoFailover",instance="a"}', values: '1x40' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="major",risk="NoFailover",instance="b"}', values: '1x40' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 45s, exp_samples: [] }
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing"} unless ALERTS{alertname="BatonAbsent"})
        eval_time: 12m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonDeadPrimary"}', value: 1 }

  - name: what changes its name all the time is told all the same
    interval: 15s
    input_series:
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1 1 0 0 1 1 0 0 1 1 0 0 1 1' }
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="UnreachablePrimary",instance="a"}', values: '0 0 1 1 0 0 1 1 0 0 1 1 0 0' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="a"}', values: '0x13' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 3m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonClusterNotReady"}', value: 1 }

  - name: one cluster that is not ready fires beside a healthy one
    interval: 1m
    input_series:
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="a"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/pay",type="Ready",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/pay",type="Ready",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/typo",type="Stalled",instance="a"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonClusterNotReady"}', value: 1 }
          - { labels: '{mysql_cluster="prod/typo", alertname="BatonClusterNotServed"}', value: 1 }

  - name: a standby operator replica fires nothing alone, and hides nothing that the leader observes
    interval: 1m
    input_series:
      - { series: 'baton_cluster_leader{mysql_cluster="prod/far",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/far",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/far",type="Ready",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/far",type="Ready",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/far",type="FailoverReady",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/far",type="Stalled",instance="b"}', values: '1x30' }
      - { series: 'baton_analysis{mysql_cluster="prod/far",code="UnreachablePrimary",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_replica_lag_seconds{mysql_cluster="prod/far",instance="b"}', values: '7200x30' }
      - { series: 'baton_cluster_expected_failover_seconds{mysql_cluster="prod/far",instance="b"}', values: '90x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/replica",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/replica",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/replica",type="Automatic",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/replica",type="Ready",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/replica",type="FailoverReady",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/replica",type="FailoverReady",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/replica",level="major",risk="NoFailover",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/denied",instance="a"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/denied",instance="b"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/denied",type="Ready",instance="a"}', values: '0x30' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/denied",type="Ready",instance="b"}', values: '1x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shard",instance="a"}', values: '0x30' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shard",instance="b"}', values: '1x30' }
      - { series: 'baton_analysis{mysql_cluster="prod/shard",code="DeadPrimary",instance="b"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{mysql_cluster="prod/denied", alertname="BatonClusterNotReady"}', value: 1 }
          - { labels: '{mysql_cluster="prod/shard", alertname="BatonDeadPrimary"}', value: 1 }

  - name: without a leader, the observations of every operator replica count
    interval: 1m
    input_series:
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shop",instance="a"}', values: '1x5 0x25' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shop",instance="b"}', values: '0x30' }
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="DeadPrimary",instance="b"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'ALERTS{mysql_cluster!=""}', eval_time: 4m, exp_samples: [] }
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 8m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonDeadPrimary"}', value: 1 }

  - name: a replica that stays far behind is told once, whoever sees it
    interval: 1m
    input_series:
      - { series: 'baton_cluster_replica_lag_seconds{mysql_cluster="prod/shop",instance="a"}', values: '7200x30' }
      - { series: 'baton_cluster_replica_lag_seconds{mysql_cluster="prod/shop",instance="b"}', values: '7190x30' }
      - { series: 'baton_cluster_replica_lag_seconds{mysql_cluster="prod/peak",instance="a"}', values: '0x12 900x5 0x12' }
      - { series: 'baton_cluster_replica_lag_seconds{mysql_cluster="prod/late",instance="a"}', values: '500x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing",mysql_cluster!=""}', eval_time: 9m, exp_samples: [] }
      - expr: count by (mysql_cluster, alertname, severity) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 20m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonReplicaLag", severity="warning"}', value: 1 }

  - name: a lasting backlog that would slow a failover fires an alert, and a short one does not
    interval: 1m
    input_series:
      - { series: 'baton_cluster_expected_failover_seconds{mysql_cluster="prod/shop",instance="a"}', values: '45x30' }
      - { series: 'baton_cluster_expected_failover_seconds{mysql_cluster="prod/peak",instance="a"}', values: '1x7 90x3 1x20' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 10m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonSlowFailover"}', value: 1 }

  - name: the first failure is told, and not for ever
    interval: 1m
    input_series:
      - { series: 'baton_recoveries_total{mysql_cluster="prod/a",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_recoveries_total{mysql_cluster="prod/b",outcome="refused"}', values: '0x5 1x200' }
      - { series: 'baton_hooks_total{mysql_cluster="prod/c",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_routes_total{mysql_cluster="prod/d",outcome="failed"}', values: '0x5 1x200' }
      - { series: 'baton_hooks_total{mysql_cluster="prod/e",outcome="succeeded"}', values: '0x5 1x200' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 8m
        exp_samples:
          - { labels: '{mysql_cluster="prod/a", alertname="BatonRecoveryFailed"}', value: 1 }
          - { labels: '{mysql_cluster="prod/b", alertname="BatonRecoveryRefused"}', value: 1 }
          - { labels: '{mysql_cluster="prod/c", alertname="BatonHooksFail"}', value: 1 }
          - { labels: '{mysql_cluster="prod/d", alertname="BatonRoutesFail"}', value: 1 }
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 90m
        exp_samples: []

  - name: the less urgent it is the longer it has to last
    interval: 1m
    input_series:
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="ReplicaWritable"}', values: '2x60' }
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="StatementBinlog"}', values: '1x60' }
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BatonReplicaWritable", severity="warning"}', value: 1 }
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="BatonReplicaWritable", severity="warning"}', value: 1 }
          - { labels: '{alertname="BatonStatementBinlog", severity="info"}', value: 1 }
