# Unit tests of the alert rules: promtool test rules tests/prometheus/alerts.yaml
# The clock starts at 0, and a day has 86400 seconds. `0+1800x48` is a job that has just run at each sample of a day.
rule_files: [../../assets/prometheus/alerts.yaml]
evaluation_interval: 30m
tests:
  - name: the job never ran
    interval: 30m
    promql_expr_test:
      - expr: &firing count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25h
      - expr: *firing
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="EtcdtopSnapshotJobMissing"}', value: 1}

  - name: the jobs of one of two clusters stop, and two replicas report it
    interval: 30m
    input_series:
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="good", command="snapshot save"}', values: 0+1800x800}
      - {series: 'etcdtop_snapshot_timestamp_seconds{instance="a", cluster="good", command="snapshot save"}', values: 0+1800x800}
      - {series: 'etcdtop_last_success_timestamp_seconds{instance="a", cluster="good", command="defrag"}', values: 0+1800x800}
      - {series: 'etcdtop_snapshot_timestamp_seconds{instance="b", replica="0", cluster="prod", command="snapshot save"}', values: 60x800}
      - {series: 'etcdtop_snapshot_timestamp_seconds{instance="b", replica="1", cluster="prod", command="snapshot save"}', values: 60x800}
      - {series: 'etcdtop_last_success_timestamp_seconds{instance="b", cluster="prod", command="defrag"}', values: 60x800}
      - {series: 'etcdtop_last_success_timestamp_seconds{instance="b", cluster="prod", command="snapshot drill"}', values: 60x800}
    promql_expr_test:
      - expr: *firing
        eval_time: 26h
      - expr: *firing
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld", cluster="prod"}', value: 1}
      - expr: *firing
        eval_time: 8d
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld", cluster="prod"}', value: 1}
      - expr: *firing
        eval_time: 8d3h
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld", cluster="prod"}', value: 1}
          - {labels: '{alertname="EtcdtopDefragmentationNotDone", cluster="prod"}', value: 1}
      - expr: *firing
        eval_time: 16d
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld", cluster="prod"}', value: 1}
          - {labels: '{alertname="EtcdtopDefragmentationNotDone", cluster="prod"}', value: 1}
          - {labels: '{alertname="EtcdtopDrillNotDone", cluster="prod"}', value: 1}

  - name: the jobs run, but the files have no success yet
    interval: 30m
    input_series:
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="prod", command="snapshot save"}', values: 0+1800x800}
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="prod", command="snapshot drill"}', values: 0+1800x800}
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="prod", command="defrag"}', values: 0+1800x800}
    promql_expr_test:
      - expr: *firing
        eval_time: 16d
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld", cluster="prod"}', value: 1}
          - {labels: '{alertname="EtcdtopDefragmentationNotDone", cluster="prod"}', value: 1}
          - {labels: '{alertname="EtcdtopDrillNotDone", cluster="prod"}', value: 1}

  - name: host b is refused while host a defragments, and later alone
    interval: 30m
    input_series:
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="prod", command="defrag"}', values: 0 0 0 5400x9}
      - {series: 'etcdtop_run_exit_code{instance="a", cluster="prod", command="defrag"}', values: 0x12}
      - {series: 'etcdtop_run_timestamp_seconds{instance="b", replica="0", cluster="prod", command="defrag"}', values: 1x5 10800x6}
      - {series: 'etcdtop_run_timestamp_seconds{instance="b", replica="1", cluster="prod", command="defrag"}', values: 1x5 10800x6}
      - {series: 'etcdtop_run_exit_code{instance="b", replica="0", cluster="prod", command="defrag"}', values: 3x12}
      - {series: 'etcdtop_run_exit_code{instance="b", replica="1", cluster="prod", command="defrag"}', values: 3x12}
    promql_expr_test:
      - expr: *firing
        eval_time: 1h
      - expr: *firing
        eval_time: 2h
    alert_rule_test:
      - alertname: EtcdtopDefragmentationFailed
        eval_time: 5h
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, cluster: prod, command: defrag}
            exp_annotations:
              summary: The defragmentation on b failed or was refused (exit code 3).
              description: Read the log of etcdtop-defrag. `etcdtop defrag --dry-run` shows whether a check still refuses it. Then run that job again.

  - name: a later success on another host does not hide a failed drill
    interval: 30m
    input_series:
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="prod", command="snapshot drill"}', values: 1x4}
      - {series: 'etcdtop_run_exit_code{instance="a", cluster="prod", command="snapshot drill"}', values: 1x4}
      - {series: 'etcdtop_run_timestamp_seconds{instance="b", cluster="prod", command="snapshot drill"}', values: 2x4}
      - {series: 'etcdtop_run_exit_code{instance="b", cluster="prod", command="snapshot drill"}', values: 0x4}
    promql_expr_test:
      - expr: *firing
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="EtcdtopDrillFailed", cluster="prod"}', value: 1}

  - name: the host of one cluster is lost, another cluster is restored, and the job of a third one moves
    interval: 30m
    input_series:
      - {series: 'etcdtop_run_timestamp_seconds{instance="a", cluster="lost", command="snapshot save"}', values: 1x2}
      - {series: 'etcdtop_run_timestamp_seconds{instance="b", cluster="old id", command="snapshot save"}', values: 1x2}
      - {series: 'etcdtop_run_timestamp_seconds{instance="b", cluster="new id", command="snapshot save"}', values: _x3 5400x9}
      - {series: 'etcdtop_run_timestamp_seconds{instance="c", cluster="moved", command="snapshot save"}', values: 1x2}
      - {series: 'etcdtop_run_timestamp_seconds{instance="d", cluster="moved", command="snapshot save"}', values: _x3 5400x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="EtcdtopMetricsLost", cluster="lost"}', value: 1}
