# The essential alerts: `dev/alerts.sh`.
rule_files: [../../charts/baton/files/alerts-essential.yaml]
evaluation_interval: 1m
tests:
  - name: each endangered cluster has one alert, and an asynchronous or recovered one has none
    interval: 1m
    input_series:
      - { series: 'baton_analysis{cluster="dead",code="DeadPrimary"}', values: '1x10' }
      - { series: 'baton_cluster_condition{cluster="dead",type="Ready"}', values: '0x10' }
      - { series: 'baton_analysis{cluster="locked",code="LockedSemiSyncPrimary"}', values: '1x10' }
      - { series: 'baton_cluster_condition{cluster="denied",type="Ready"}', values: '0x10' }
      - { series: 'baton_analysis{cluster="errant",code="ErrantTransactions"}', values: '1x10' }
      - { series: 'baton_cluster_condition{cluster="fell-back",type="Durable"}', values: '1 0x9' }
      - { series: 'baton_cluster_condition{cluster="asynchronous",type="Durable"}', values: '0x10' }
      - { series: 'baton_analysis{cluster="recovered",code="DeadPrimary"}', values: '0x7 1 0 0' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 9m
        exp_samples:
          - { labels: '{cluster="dead", alertname="BatonCriticalProblem"}', value: 1 }
          - { labels: '{cluster="locked", alertname="BatonCriticalProblem"}', value: 1 }
          - { labels: '{cluster="denied", alertname="BatonClusterNotReady"}', value: 1 }
          - { labels: '{cluster="errant", alertname="BatonDataAtRisk"}', value: 1 }
          - { labels: '{cluster="fell-back", alertname="BatonDataAtRisk"}', value: 1 }
