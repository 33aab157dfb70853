# When alerts about instances fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [rules/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a blocked rollout fires even if its reason changes, and a short problem does not
    interval: 1m
    input_series:
      - { series: 'baton_instances_problem{mysql_cluster="prod/shop",reason="ClaimPending"}', values: '1x5 stale' }
      - { series: 'baton_instances_problem{mysql_cluster="prod/shop",reason="Unschedulable"}', values: '_x6 1x10' }
      - { series: 'baton_instances_problem{mysql_cluster="prod/brief",reason="CloneFailed"}', values: '1x5 stale' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 11m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonRolloutBlocked"}', value: 1 }

  - name: missing instances fire, unless the cluster is new or stopped or a clone makes progress
    interval: 1m
    input_series:
      - { series: 'baton_instances{mysql_cluster="prod/whole",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/whole",state="ready"}', values: '3x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/whole",type="Ready"}', values: '1x40' }
      - { series: 'baton_instances{mysql_cluster="prod/short",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/short",state="ready"}', values: '2x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/short",type="Ready"}', values: '1x40' }
      - { series: 'baton_instances{mysql_cluster="prod/new",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/new",state="ready"}', values: '0x40' }
      - { series: 'baton_instances{mysql_cluster="prod/stopped",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/stopped",state="ready"}', values: '0x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/stopped",type="Ready"}', values: '1x40' }
      - { series: 'baton_instances{mysql_cluster="prod/cloning",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/cloning",state="ready"}', values: '2x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/cloning",type="Ready"}', values: '1x40' }
      - { series: 'baton_instances{mysql_cluster="prod/stuck",state="desired"}', values: '3x40' }
      - { series: 'baton_instances{mysql_cluster="prod/stuck",state="ready"}', values: '2x40' }
      - { series: 'baton_cluster_condition{mysql_cluster="prod/stuck",type="Ready"}', values: '1x40' }
      - { series: 'baton_instances_stopped{mysql_cluster="prod/short"}', values: '0x40' }
      - { series: 'baton_instances_stopped{mysql_cluster="prod/stopped"}', values: '1x40' }
      - { series: 'baton_instance_clone_progress_percent{mysql_cluster="prod/cloning",name="cloning-3"}', values: '0+1x40' }
      - { series: 'baton_instance_clone_progress_percent{mysql_cluster="prod/stuck",name="stuck-3"}', values: '40x40' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 30m
        exp_samples:
          - { labels: '{mysql_cluster="prod/short", alertname="BatonTooFewInstances"}', value: 1 }
          - { labels: '{mysql_cluster="prod/stuck", alertname="BatonTooFewInstances"}', value: 1 }

  - name: a full volume, a retained claim and an expiring certificate fire
    interval: 1m
    input_series:
      - { series: 'baton_instance_volume_size_bytes{mysql_cluster="prod/shop",name="shop-1"}', values: '100x70' }
      - { series: 'baton_instance_volume_used_bytes{mysql_cluster="prod/shop",name="shop-1"}', values: '86x70' }
      - { series: 'baton_instance_volume_size_bytes{mysql_cluster="prod/shop",name="shop-2"}', values: '100x70' }
      - { series: 'baton_instance_volume_used_bytes{mysql_cluster="prod/shop",name="shop-2"}', values: '80x70' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="major",risk="VolumeFull",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/shop",level="major",risk="VolumeFull",instance="b"}', values: '1x70' }
      - { series: 'baton_instances_retained_claims{mysql_cluster="prod/shop"}', values: '1x70' }
      - { series: 'baton_instances_retained_claims{mysql_cluster="prod/crm"}', values: '0x70' }
      - { series: 'baton_instances_crowded{mysql_cluster="prod/shop",domain="node"}', values: '1x70' }
      - { series: 'baton_instances_crowded{mysql_cluster="prod/crm",domain="zone"}', values: '1x70' }
      - { series: 'baton_instances_certificate_expiry_timestamp_seconds{mysql_cluster="prod/shop"}', values: '500000x70' }
      - { series: 'baton_instances_certificate_expiry_timestamp_seconds{mysql_cluster="prod/crm"}', values: '700000x70' }
    promql_expr_test:
      - expr: count by (mysql_cluster, name, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 65m
        exp_samples:
          - { labels: '{mysql_cluster="prod/shop", name="shop-1", alertname="BatonVolumeNearlyFull"}', value: 1 }
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonRetainedClaims"}', value: 1 }
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonNodeLossUnsafe"}', value: 1 }
          - { labels: '{mysql_cluster="prod/shop", alertname="BatonCertificateExpiring"}', value: 1 }
