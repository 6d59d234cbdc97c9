# Alerts for the files of `etcdtop --metrics-file`. The times fit the timers and CronJobs of etcdtop.
# docs/guides/prometheus.md explains them. For etcd itself, use https://github.com/etcd-io/etcd/tree/main/contrib/mixin.
#
# Each rule aggregates, so that two replicas of Prometheus cause one alert. Exit codes above 128 mean that a signal stopped the run.
groups:
  - name: etcdtop
    rules:
      # Runs move between hosts, and the old files stay. Only the newest run of a command for a cluster counts.
      - record: cluster_command_instance:etcdtop_run_exit_code:newest
        expr: |
          max by (cluster, command, instance) (
            etcdtop_run_exit_code and (
              etcdtop_run_timestamp_seconds
              == on (cluster, command) group_left () max by (cluster, command) (etcdtop_run_timestamp_seconds)
            )
          )

      # The day on which summer time ends has 25 hours, and the job runs for up to an hour.
      # A job that has never saved a snapshot counts with the time 0.
      - alert: EtcdSnapshotOld
        expr: |
          time() - max by (cluster) (
            etcdtop_snapshot_timestamp_seconds or 0 * etcdtop_run_timestamp_seconds{command="snapshot save", cluster!=""}
          ) > 26 * 3600
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has no snapshot of the last 26 hours."
          description: Save one now with `etcdtop snapshot save`. Then read the log of etcdtop-snapshot, and run that job again.

      - alert: EtcdSnapshotNotVerified
        expr: |
          max by (cluster, instance) (
            etcdtop_snapshot_verified{how!="drill failed"} == 0 and ignoring (how) (
              etcdtop_snapshot_timestamp_seconds == on (cluster) group_left () max by (cluster) (etcdtop_snapshot_timestamp_seconds)
            )
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The newest snapshot of {{ $labels.cluster }} is damaged or was not verified.
          description: Run `etcdtop snapshot list` on {{ $labels.instance }} to see why. Then run the job etcdtop-snapshot again.

      # Only one save fails after a data loss. This alert stays until the next save after the removal of the held file.
      - alert: EtcdSnapshotHeld
        expr: max by (cluster, instance) (etcdtop_snapshot_held_files) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has lost data between two snapshots. The earlier one is held."
          description: Run `etcdtop snapshot list` on {{ $labels.instance }} to see why. Remove the held file when you no longer need it.

      # Each host tests its own snapshots, so a success on another host does not end this alert.
      - alert: EtcdtopDrillFailed
        expr: |
          group by (cluster, instance) (
            etcdtop_run_exit_code{command="snapshot drill"} > 0 < 128 or etcdtop_snapshot_verified{how="drill failed"}
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The restore drill on {{ $labels.instance }} failed. Its snapshot may be useless.
          description: Read the log of etcdtop-drill, and fix the cause. Then run that job again.

      # The label `cluster` is missing if the first run on a host could not start. The alert for the failure covers that.
      - alert: EtcdtopDrillNotDone
        expr: |
          time() - max by (cluster) (
            etcdtop_last_success_timestamp_seconds{command="snapshot drill"}
            or 0 * etcdtop_run_timestamp_seconds{command="snapshot drill", cluster!=""}
          ) > 15 * 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: No restore drill of {{ $labels.cluster }} has passed in the last 15 days.
          description: Read the log of etcdtop-drill, and check that it still starts.

      # The job of another host may still succeed: it starts up to 30 minutes later, and runs for up to an hour.
      - alert: EtcdtopDefragmentationFailed
        expr: cluster_command_instance:etcdtop_run_exit_code:newest{command="defrag"} > 0 < 128 != 5
        for: 90m
        labels:
          severity: warning
        annotations:
          summary: The defragmentation on {{ $labels.instance }} failed or was refused (exit code {{ $value }}).
          description: Read the log of etcdtop-defrag. `etcdtop defrag --dry-run` shows whether a check still refuses it. Then run that job again.

      # A run that had nothing to do is a success.
      - alert: EtcdtopDefragmentationNotDone
        expr: |
          time() - max by (cluster) (
            etcdtop_last_success_timestamp_seconds{command="defrag"}
            or 0 * etcdtop_run_timestamp_seconds{command="defrag", cluster!=""}
          ) > 8 * 86400
        for: 90m
        labels:
          severity: warning
        annotations:
          summary: No defragmentation of {{ $labels.cluster }} has succeeded in the last 8 days.
          description: Read the log of etcdtop-defrag, and check that it still starts. `etcdtop status` shows how full the quota is.

      - alert: EtcdtopRunFailed
        expr: cluster_command_instance:etcdtop_run_exit_code:newest{command!~"defrag|snapshot drill"} > 0 < 128 != 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: etcdtop {{ $labels.command }} on {{ $labels.instance }} failed or was refused (exit code {{ $value }}).
          description: Read the log of the job, and fix the cause. Then run the job again.

      - alert: EtcdtopOutcomeUnknown
        expr: cluster_command_instance:etcdtop_run_exit_code:newest == 5
        labels:
          severity: warning
        annotations:
          summary: etcdtop {{ $labels.command }} on {{ $labels.instance }} does not know whether etcd has finished a step.
          description: Run `etcdtop status`. If a member is defragmenting, wait. Then run `etcdtop diagnose`, and run the job again.

      # Without its series, no other alert can fire. A file that has a new cluster id after a restore is not lost.
      - alert: EtcdtopMetricsLost
        expr: |
          group by (cluster, command) (
            last_over_time(etcdtop_run_timestamp_seconds{command=~"defrag|snapshot save|snapshot drill", cluster!=""}[3d])
            unless on (cluster, command) etcdtop_run_timestamp_seconds
            unless on (instance, command) etcdtop_run_timestamp_seconds
          )
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Prometheus no longer gets the metrics of etcdtop {{ $labels.command }} for {{ $labels.cluster }}.
          description: Check the host of the job, its node_exporter, and the file of --metrics-file. This alert ends after 3 days.

      # With several clusters, copy this rule for each one: absent(etcdtop_run_timestamp_seconds{command="snapshot save", cluster="prod"})
      - alert: EtcdtopSnapshotJobMissing
        expr: absent(etcdtop_run_timestamp_seconds{command="snapshot save"})
        for: 26h
        labels:
          severity: critical
        annotations:
          summary: Prometheus knows of no run of etcdtop snapshot save. There may be no snapshot.
          description: Start etcdtop-snapshot once. Check that node_exporter reads the directory of its --metrics-file.
