# When alerts about backups fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [rules/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: each lasting problem fires its own alert, and a first backup or a short outage fires none
    interval: 1m
    input_series:
      - { series: 'baton_cluster_health{mysql_cluster="prod/late",level="major",risk="BackupLate",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/late",level="major",risk="BackupLate",instance="b"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/tested",level="major",risk="RestoreTestFailed",instance="a"}', values: '1x70' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/stalled",level="major",risk="ArchiveStalled",instance="a"}', values: '_x55 1x15' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/new",level="major",risk="BackupLate",instance="a"}', values: '_x30 1x40' }
      - { series: 'baton_cluster_health{mysql_cluster="prod/brief",level="major",risk="ArchiveStalled",instance="a"}', values: '_x63 1x7' }
      - { series: 'baton_restore_expected_seconds{mysql_cluster="prod/slow"}', values: '3000+20x70' }
      - { series: 'baton_restore_limit_seconds{mysql_cluster="prod/slow"}', values: '3600x70' }
      - { series: 'baton_restore_expected_seconds{mysql_cluster="prod/unlimited"}', values: '90000x70' }
    promql_expr_test:
      - expr: count by (mysql_cluster, alertname) (ALERTS{alertstate="firing",mysql_cluster!=""})
        eval_time: 65m
        exp_samples:
          - { labels: '{mysql_cluster="prod/late", alertname="BatonBackupLate"}', value: 1 }
          - { labels: '{mysql_cluster="prod/tested", alertname="BatonRestoreTestFailed"}', value: 1 }
          - { labels: '{mysql_cluster="prod/stalled", alertname="BatonArchiveStalled"}', value: 1 }
          - { labels: '{mysql_cluster="prod/slow", alertname="BatonRestoreTooSlow"}', value: 1 }
