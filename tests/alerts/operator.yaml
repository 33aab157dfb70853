# When alerts about the operator fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [rules/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: two replicas of which one leads are well, also while leadership is handed over
    interval: 15s
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a",version="1"}', values: '1x200' }
      - { series: 'baton_build_info{job="baton",instance="b",version="1"}', values: '1x200' }
      - { series: 'baton_leader{job="baton",instance="a"}', values: '1x20 0x180' }
      - { series: 'baton_leader{job="baton",instance="b"}', values: '0x18 1x182' }
      - { series: 'baton_lease_renewal_seconds_count{job="baton",instance="a",outcome="applied"}', values: '0+38x200' }
      - { series: 'baton_lease_renewal_seconds_bucket{job="baton",instance="a",outcome="applied",le="0.5"}', values: '0+38x200' }
      - { series: 'process_resident_memory_bytes{job="baton",instance="a"}', values: '40000000x200' }
      - { series: 'baton_memory_limit_bytes{job="baton",instance="a"}', values: '268435456x200' }
      - { series: 'baton_cluster_condition{job="baton",instance="a",mysql_cluster="prod/shop",type="Ready"}', values: '1x200' }
      - { series: 'baton_api_write_seconds_count{job="baton",instance="a",kind="MysqlCluster",outcome="applied"}', values: '7x200' }
    promql_expr_test:
      - { expr: 'ALERTS', eval_time: 4m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 6m, exp_samples: [] }
      - { expr: 'ALERTS', eval_time: 45m, exp_samples: [] }

  - name: nobody is there
    interval: 15s
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a",version="1"}', values: '1x4' }
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BatonAbsent", severity="critical"}', value: 1 }

  - name: nobody leads in one installation, and two in another
    interval: 15s
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a"}', values: '1x20' }
      - { series: 'baton_leader{job="baton",namespace="one",instance="a"}', values: '0x20' }
      - { series: 'baton_leader{job="baton",namespace="one",instance="b"}', values: '0x20' }
      - { series: 'baton_leader{job="baton",namespace="two",instance="c"}', values: '1x20' }
      - { series: 'baton_leader{job="baton",namespace="two",instance="d"}', values: '1x20' }
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BatonNoLeader", namespace="one"}', value: 1 }
          - { labels: '{alertname="BatonTwoLeaders", namespace="two"}', value: 1 }

  - name: one installation leads all its shards, and another does not
    interval: 15s
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a"}', values: '1x20' }
      - { series: 'baton_shards{job="baton",namespace="one",instance="a"}', values: '8x20' }
      - { series: 'baton_shards_led{job="baton",namespace="one",instance="a"}', values: '4x20' }
      - { series: 'baton_shards_led{job="baton",namespace="one",instance="b"}', values: '4x20' }
      - { series: 'baton_shards{job="baton",namespace="two",instance="c"}', values: '8x20' }
      - { series: 'baton_shards_led{job="baton",namespace="two",instance="c"}', values: '7x20' }
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BatonShardWithoutLeader", namespace="two"}', value: 1 }

  - name: an operator that is cut off from all its clusters is one alert
    interval: 15s
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a"}', values: '1x20' }
      - { series: 'baton_analysis{job="baton",instance="a",mysql_cluster="prod/a",code="OperatorIsolated"}', values: '3x20' }
      - { series: 'baton_analysis{job="baton",instance="a",mysql_cluster="prod/b",code="OperatorIsolated"}', values: '3x20' }
      - { series: 'baton_analysis{job="baton",instance="a",mysql_cluster="prod/c",code="OperatorIsolated"}', values: '3x20' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BatonOperatorIsolated", instance="a"}', value: 1 }

  - name: one replica that is full, restarts, renews late and writes for nothing
    interval: 1m
    input_series:
      - { series: 'baton_build_info{job="baton",instance="a",version="1"}', values: '1x100' }
      - { series: 'process_start_time_seconds{job="baton",instance="a"}', values: '0+100x100' }
      - { series: 'process_start_time_seconds{job="other",instance="x"}', values: '0+100x100' }
      - { series: 'process_resident_memory_bytes{job="baton",instance="a"}', values: '250000000x100' }
      - { series: 'process_resident_memory_bytes{job="other",instance="x"}', values: '990000000x100' }
      - { series: 'baton_memory_limit_bytes{job="baton",instance="a"}', values: '268435456x100' }
      - { series: 'baton_lease_renewal_seconds_count{job="baton",instance="a",outcome="applied"}', values: '0+140x100' }
      - { series: 'baton_lease_renewal_seconds_bucket{job="baton",instance="a",outcome="applied",le="0.5"}', values: '0+120x100' }
      - { series: 'baton_cluster_condition{job="baton",instance="a",mysql_cluster="prod/shop",type="Ready"}', values: '1x100' }
      - { series: 'baton_api_write_seconds_count{job="baton",instance="a",kind="Service",outcome="applied"}', values: '0+4x100' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="BatonMemory"}', value: 1 }
          - { labels: '{alertname="BatonRestarts"}', value: 1 }
          - { labels: '{alertname="BatonLeaseRenewalsLate"}', value: 1 }
          - { labels: '{alertname="BatonNoStandby"}', value: 1 }
          - { labels: '{alertname="BatonWritesWhileIdle"}', value: 1 }
