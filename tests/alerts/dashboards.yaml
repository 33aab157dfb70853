# The dashboards' queries: `dev/alerts.sh`.
rule_files: [rules/dashboards.yaml]
evaluation_interval: 1m
tests:
  - name: the panels count each cluster once, and show what its leader observes
    interval: 1m
    input_series:
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shop",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/shop",instance="b"}', values: '0x10' }
      - { series: 'baton_cluster_servers{mysql_cluster="prod/shop",instance="a"}', values: '3x10' }
      - { series: 'baton_cluster_servers{mysql_cluster="prod/shop",instance="b"}', values: '3x10' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/pay",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_leader{mysql_cluster="prod/pay",instance="b"}', values: '0x10' }
      - { series: 'baton_cluster_servers{mysql_cluster="prod/pay",instance="a"}', values: '2x10' }
      - { series: 'baton_cluster_servers{mysql_cluster="prod/pay",instance="b"}', values: '2x10' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/shop",type="Ready",instance="b"}', values: '0x10' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/pay",type="Ready",instance="a"}', values: '0x10' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/pay",type="Ready",instance="b"}', values: '1x10' }
      - { series: 'baton_analysis{mysql_cluster="prod/shop",code="UnreachablePrimary",instance="b"}', values: '1x10' }
      - { series: 'baton_analysis{mysql_cluster="prod/pay",code="UnreachablePrimary",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/pay",level="critical",risk="NoWrites",code="UnreachablePrimary",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/pay",level="critical",risk="NoWrites",code="UnreachablePrimary",instance="b"}', values: '1x10' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="healthy",instance="a"}', values: '1x10' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="healthy",instance="b"}', values: '1x10' }
    promql_expr_test:
      - expr: sum (panel{dashboard="baton-clusters",title="Servers"})
        eval_time: 5m
        exp_samples:
          - { labels: '{}', value: 5 }
      - expr: sum (panel{dashboard="baton-clusters",title="Not ready"})
        eval_time: 5m
        exp_samples:
          - { labels: '{}', value: 1 }
      - expr: sum by (mysql_cluster) (panel{dashboard="baton-clusters",title="Problems"})
        eval_time: 5m
        exp_samples:
          - { labels: '{mysql_cluster="prod/pay"}', value: 1 }
      - expr: sum by (level) (panel{dashboard="baton-clusters",title="Health"})
        eval_time: 5m
        exp_samples:
          - { labels: '{level="critical"}', value: 1 }
          - { labels: '{level="healthy"}', value: 1 }
      - expr: sum (panel{dashboard="baton-cluster",title="Servers"})
        eval_time: 5m
        exp_samples:
          - { labels: '{}', value: 3 }
      - expr: sum (panel{dashboard="baton-cluster",title="Ready"})
        eval_time: 5m
        exp_samples:
          - { labels: '{}', value: 1 }

  - name: the first failover has a duration
    interval: 1m
    input_series:
      - { series: 'baton_recovery_phase_seconds_bucket{instance="a",phase="Fencing",le="0.5"}', values: '0x10' }
      - { series: 'baton_recovery_phase_seconds_bucket{instance="a",phase="Fencing",le="1.0"}', values: '0x3 1x7' }
      - { series: 'baton_recovery_phase_seconds_bucket{instance="a",phase="Fencing",le="+Inf"}', values: '0x3 1x7' }
    promql_expr_test:
      - expr: sum by (phase) (panel{dashboard="baton-clusters",title="Recovery phase duration"})
        eval_time: 5m
        exp_samples:
          - { labels: '{phase="Fencing"}', value: 0.975 }
