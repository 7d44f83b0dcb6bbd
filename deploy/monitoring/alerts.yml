# Alert rules for Shoal. Only the leader reports the figures of nodes, services and networks, so the rules aggregate its
# labels away: an alert then survives a change of leader.
groups:
  - name: shoal-cluster
    rules:
      - alert: ShoalNodeNotScraped
        expr: up{job="shoal"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape node {{ $labels.node }}"
          description: "Check that the host is up, and that shoald serves --metrics-addr at {{ $labels.instance }}."
      - alert: ShoalNodeDown
        expr: max by (name) (shoal_node_ready{availability!="drain"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.name }} is down"
          description: "Restart it. If it is gone for good, run: shoal node rm {{ $labels.name }}"
      - alert: ShoalNodesFlap
        expr: sum(increase(shoal_nodes_marked_down_total[30m])) > max(sum without (state) (swarm_manager_nodes)) + 1.5
        labels: {severity: warning}
        annotations:
          summary: "Nodes were marked down more often in 30 minutes than a restart of each would explain"
          description: "Run on a manager: shoal events --since 30m --filter type=node"
      - alert: ShoalReplacementsHeld
        expr: max by (reason) (shoal_nodes_held{reason=~"mass-silence|cold-start"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "The tasks of {{ $value }} silent nodes are not being replaced ({{ $labels.reason }})"
          description: "Check the network between managers and workers. Drain a node to replace its tasks now."
      - alert: ShoalTasksLost
        expr: >-
          sum by (reason) (increase(shoal_tasks_stopped_total{reason=~"node-down|node-condition|lease-expired"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Tasks were stopped because of a fault of their node ({{ $labels.reason }})"
          description: "Run on a manager: shoal events --since 1h --filter type=node"
      - alert: ShoalNodeCondition
        expr: max by (name, condition) (shoal_node_condition)
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.name }} has the condition {{ $labels.condition }}"
          description: "Run: shoal node inspect --pretty {{ $labels.name }}"
      - alert: ShoalNoQuorum
        expr: max(shoal_raft_has_quorum) == 0 or max(shoal_node_connected) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          description: "Containers keep running, but nothing is changed or rescheduled. Restart the missing managers."
      - alert: ShoalManagerUnreachable
        expr: max by (name) (shoal_raft_manager_reachable) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The leader cannot reach manager {{ $labels.name }}"
          description: "The quorum tolerates one failure fewer. Restart the manager, or demote and replace it."
      - alert: ShoalManagerLags
        expr: shoal_raft_lag_entries > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Manager {{ $labels.node }} is {{ $value }} log entries behind the leader"
          description: "Check its disk and its network."
      - alert: ShoalFrequentElections
        expr: sum(increase(shoal_raft_leader_changes_total[30m])) > 3.5
        labels: {severity: warning}
        annotations:
          summary: "The leader changed more than three times in 30 minutes"
          description: "Check the managers' disks and the network between them."
      - alert: ShoalNetworkAlmostFull
        expr: max by (network) (shoal_network_addresses_free / shoal_network_addresses) < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Network {{ $labels.network }} has {{ $value | humanizePercentage }} of its addresses left"
          description: "Tasks stay pending when it is full. Move services to a network with a larger subnet."

  - name: shoal-services
    rules:
      - alert: ShoalServiceDown
        expr: >-
          max by (service) (shoal_service_replicas_running{mode!~".*-job"}) == 0
          and max by (service) (shoal_service_replicas_desired) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has no running task"
          description: "Run: shoal service explain {{ $labels.service }}"
      - alert: ShoalServiceDegraded
        expr: >-
          max by (service) (shoal_service_replicas_desired - (shoal_service_replicas_running{mode!~".*-job"} > 0)) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} lacks {{ $value }} of its replicas"
          description: "Run: shoal service explain {{ $labels.service }}"
      - alert: ShoalServiceRestarts
        expr: sum by (service) (increase(shoal_service_restarts_total[15m])) > 5.5
        labels: {severity: warning}
        annotations:
          summary: "Tasks of {{ $labels.service }} were restarted more than five times in 15 minutes"
          description: "Run: shoal service ps --no-trunc {{ $labels.service }}"
      - alert: ShoalJobFailed
        expr: min by (service) (shoal_job_last_run_success) == 0
        labels: {severity: warning}
        annotations:
          summary: "The last run of job {{ $labels.service }} did not complete"
          description: "Run: shoal service runs {{ $labels.service }}"
      - alert: ShoalDependencyFailed
        expr: max by (service, dependency) (shoal_service_dependency_unmet{state="failed"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} waits for {{ $labels.dependency }}, which has failed"
          description: "Run: shoal service explain {{ $labels.service }}"
      - alert: ShoalUpdatePaused
        expr: max by (service, state) (shoal_service_update_state{state=~"paused|rollback_paused"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The update of {{ $labels.service }} is {{ $labels.state }}"
          description: "Run: shoal service ps --no-trunc {{ $labels.service }}"
      - alert: ShoalIngressCertificate
        expr: max by (host, stack) (shoal_ingress_certificate_healthy) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} is missing or about to expire"
          description: "Run: shoal ingress status"
      - alert: ShoalIngressProxyDown
        expr: max by (name) (shoal_ingress_proxy_serving) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The HTTPS proxy of node {{ $labels.name }} is not serving"
          description: "Run: shoal ingress status"

  - name: shoal-data
    rules:
      - alert: ShoalBackupFailed
        expr: max by (name, target) (shoal_backup_failed) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.name }} to {{ $labels.target }} fails"
          description: "Run: shoal backup ls"
      - alert: ShoalBackupOverdue
        expr: max by (name, target) (shoal_backup_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} has no recent backup at {{ $labels.target }}"
          description: "Run: shoal backup ls"
      - alert: ShoalBackupCheckFailed
        expr: max by (name, target) (shoal_backup_check_failed) == 1
        labels: {severity: critical}
        annotations:
          summary: "The backups of {{ $labels.name }} at {{ $labels.target }} are damaged or could not be checked"
          description: "Run: shoal backup check --read-all {{ $labels.name }}"
      - alert: ShoalBackupsPaused
        expr: max by (target) (shoal_backup_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Backups to {{ $labels.target }} are paused"
          description: "If no other cluster uses the target, run: shoal backup resume {{ $labels.target }}"
      - alert: ShoalStandbyUnhealthy
        expr: min by (replica) (shoal_standby_healthy) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The standby copy of {{ $labels.replica }} is incomplete or has a problem"
          description: "Run: shoal service standby {{ $labels.replica }}"
      - alert: ShoalStandbyStale
        expr: max by (replica) (shoal_standby_age_seconds > 3 * shoal_standby_interval_seconds + 60)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The standby copy of {{ $labels.replica }} is {{ $value | humanizeDuration }} old"
          description: "Run: shoal service standby {{ $labels.replica }}"
      - alert: ShoalFailedOver
        expr: time() - max by (replica) (shoal_standby_last_failover_timestamp_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} switched to its standby copy, and may have lost writes"
          description: "Run: shoal service standby {{ $labels.replica }}"

  - name: shoal-nodes
    rules:
      - alert: ShoalDiskAlmostFull
        expr: shoal_disk_free_bytes / shoal_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has {{ $value | humanizePercentage }} of its disk left"
          description: "Run there: shoal system df"
      - alert: ShoalCertificateExpires
        # For the default lifetime of 90 days. Lower it if you have set a shorter --cert-expiry.
        expr: shoal_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of node {{ $labels.node }} expires in {{ $value | humanizeDuration }}"
          description: "It should have been renewed by now. The daemon's log says why it was not."
      - alert: ShoalOverlayRepaired
        expr: increase(shoal_overlay_repairs_total[1h]) > 3.5
        labels: {severity: warning}
        annotations:
          summary: "Another program keeps changing the overlay networks of node {{ $labels.node }}"
          description: "Run: shoal network doctor"
      - alert: ShoalLogLinesLost
        expr: increase(shoal_log_lines_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} lost container output ({{ $labels.reason }})"
          description: "Run there: shoal events --since 1h --filter event=log_lost"
      - alert: ShoalOutOfMemory
        expr: increase(shoal_containers_out_of_memory_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A container on node {{ $labels.node }} ran out of memory"
          description: "Run there: shoal events --since 1h --filter event=oom"
      - alert: ShoalContainerUnhealthy
        expr: max by (node, name) (shoal_container_health{status="unhealthy"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Container {{ $labels.name }} on node {{ $labels.node }} is unhealthy"
          description: "Run there: shoal inspect {{ $labels.name }}"
