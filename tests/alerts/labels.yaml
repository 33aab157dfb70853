# The label `cluster` of the alerts: `dev/alerts.sh`.
rule_files: [rules/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: an alert has the label cluster of its MysqlCluster
    interval: 1m
    input_series:
      - { series: 'baton_analysis{cluster="prod/shop",mysql_cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1x5' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BatonDeadPrimary
        exp_alerts:
          - exp_labels: { cluster: prod/shop, mysql_cluster: prod/shop, code: DeadPrimary, severity: critical }
            exp_annotations:
              summary: 'prod/shop: The primary is down, and no replica receives events or heartbeats from it.'
              description: Wait for the failover to finish. If none is running, the FailoverReady condition gives the reason.
              runbook_url: docs/analyses.md#deadprimary

  - name: an alert names its MysqlCluster if Prometheus has overwritten the label cluster
    interval: 1m
    input_series:
      - { series: 'baton_analysis{cluster="europe",mysql_cluster="prod/shop",code="DeadPrimary",instance="a"}', values: '1x5' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BatonDeadPrimary
        exp_alerts:
          - exp_labels: { cluster: europe, mysql_cluster: prod/shop, code: DeadPrimary, severity: critical }
            exp_annotations:
              summary: 'prod/shop: The primary is down, and no replica receives events or heartbeats from it.'
              description: Wait for the failover to finish. If none is running, the FailoverReady condition gives the reason.
              runbook_url: docs/analyses.md#deadprimary

  - name: equally named clusters and operators in two Kubernetes clusters stay apart
    interval: 1m
    input_series:
      - { series: 'baton_build_info{cluster="europe",job="baton",namespace="baton",instance="a"}', values: '1x10' }
      - { series: 'baton_leader{cluster="europe",job="baton",namespace="baton",instance="a"}', values: '1x10' }
      - { series: 'baton_build_info{cluster="europe",job="baton",namespace="baton",instance="b"}', values: '1x10' }
      - { series: 'baton_leader{cluster="europe",job="baton",namespace="baton",instance="b"}', values: '0x10' }
      - { series: 'baton_build_info{cluster="asia",job="baton",namespace="baton",instance="a"}', values: '1x10' }
      - { series: 'baton_leader{cluster="asia",job="baton",namespace="baton",instance="a"}', values: '1x10' }
      - { series: 'baton_build_info{cluster="asia",job="baton",namespace="baton",instance="b"}', values: '1x10' }
      - { series: 'baton_leader{cluster="asia",job="baton",namespace="baton",instance="b"}', values: '0x10' }
      - { series: 'baton_build_info{cluster="africa",job="baton",namespace="baton",instance="a"}', values: '1x10' }
      - { series: 'baton_leader{cluster="africa",job="baton",namespace="baton",instance="a"}', values: '0x10' }
      - { series: 'baton_cluster_condition{cluster="europe",job="baton",namespace="baton",instance="a",mysql_cluster="prod/shop",type="Ready"}', values: '1x10' }
      - { series: 'baton_cluster_condition{cluster="asia",job="baton",namespace="baton",instance="a",mysql_cluster="prod/shop",type="Ready"}', values: '0x10' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{cluster="asia", alertname="BatonClusterNotReady"}', value: 1 }
          - { labels: '{cluster="africa", alertname="BatonNoLeader"}', value: 1 }
