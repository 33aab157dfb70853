# When alerts about backups fire: `dev/alerts.sh`. Each query is answered with all that fire at that moment.
rule_files: [../../charts/baton/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: each lasting problem fires its own alert, and a first backup or a short outage fires none
    interval: 1m
    input_series:
      - { series: 'baton_backup_problem{cluster="prod/late",reason="BackupFailed"}', values: '1x70' }
      - { series: 'baton_backup_problem{cluster="prod/tested",reason="RestoreTestFailed"}', values: '1x70' }
      - { series: 'baton_archive_problem{cluster="prod/stalled",reason="Lagging"}', values: '_x55 1x15' }
      - { series: 'baton_backup_problem{cluster="prod/new",reason="NoBackup"}', values: '_x30 1x40' }
      - { series: 'baton_archive_problem{cluster="prod/brief",reason="RepositoryUnavailable"}', values: '_x63 1x7' }
      - { series: 'baton_restore_expected_seconds{cluster="prod/slow"}', values: '3000+20x70' }
      - { series: 'baton_restore_limit_seconds{cluster="prod/slow"}', values: '3600x70' }
      - { series: 'baton_restore_expected_seconds{cluster="prod/unlimited"}', values: '90000x70' }
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS{alertstate="firing",cluster!=""})
        eval_time: 65m
        exp_samples:
          - { labels: '{cluster="prod/late", alertname="BatonBackupLate"}', value: 1 }
          - { labels: '{cluster="prod/tested", alertname="BatonRestoreTestFailed"}', value: 1 }
          - { labels: '{cluster="prod/stalled", alertname="BatonArchiveStalled"}', value: 1 }
          - { labels: '{cluster="prod/slow", alertname="BatonRestoreTooSlow"}', value: 1 }
