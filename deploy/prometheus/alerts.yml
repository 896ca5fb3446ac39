# Alerts for processes that serve the metrics of bellwether. `promtool test rules alerts.test.yml` tests them.
#
# A counter appears with its first event, which `increase` cannot see. So the rules for single events have three more parts:
# - The counter was missing in a recent scrape that succeeded.
# - Its process has just started.
# - It differs from its last known value, as after missed scrapes. An old process that is scraped for the first time is left out.
groups:
  - name: bellwether-locks
    rules:
      - alert: BellwetherLockLost
        expr: |
          sum without (reason) (
            increase(bellwether_lock_lost_total[5m]) > 0
            or (
              bellwether_lock_lost_total > 0
              and count_over_time(bellwether_lock_lost_total[5m]) < ignoring (reason) group_left sum_over_time(up[5m])
            )
            or (bellwether_lock_lost_total > 0 and ignoring (reason) time() - process_start_time_seconds < 300)
            or (
              bellwether_lock_lost_total > 0
              unless bellwether_lock_lost_total == last_over_time(bellwether_lock_lost_total[1d] offset 5m)
              unless ignoring (reason) (process_start_time_seconds unless last_over_time(process_start_time_seconds[1d] offset 5m))
            )
          )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lost a lock while it worked."
          description: "The log names the lock. Check the data that it protects, unless a fence kept the old holder out."

      - alert: BellwetherRenewalsFail
        expr: sum without (outcome) (rate(bellwether_lock_renewals_total{outcome="failed"}[2m])) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps failing to renew leases."
          description: "Its locks may be lost soon. Check the latency of the store, and its replicas."

      - alert: BellwetherLockWaitHangs
        expr: sum without (kind, type) (bellwether_lock_long_waits) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had long waits for locks for 5 minutes."
          description: "A holder hangs, or there is a deadlock. `bellwether top` shows the holders of locks with waiters."

  - name: bellwether-caches
    rules:
      - alert: BellwetherCacheWaitHangs
        expr: bellwether_cache_long_waits > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had long waits for values of the cache {{ $labels.cache }} for 5 minutes."
          description: "A computation hangs, or two need each other. The log names the entry; deleting it ends the wait."

      - alert: BellwetherCacheStoreFails
        expr: rate(bellwether_cache_errors_total{stage="store"}[2m]) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The store keeps failing calls of the cache {{ $labels.cache }} on {{ $labels.instance }}."
          description: "The store is down or full. Check its memory and its log."

      - alert: BellwetherCacheStageFails
        expr: rate(bellwether_cache_errors_total{stage=~"identity|serializer|compressor"}[2m]) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.stage }} of the cache {{ $labels.cache }} keeps failing on {{ $labels.instance }}."
          description: "The stage traps, is too slow, or refuses values. Try its component with `bellwether check`."

      - alert: BellwetherCacheEntryCorrupt
        expr: |
          increase(bellwether_cache_errors_total{stage="corrupt"}[5m]) > 0
          or (
            bellwether_cache_errors_total{stage="corrupt"} > 0
            and count_over_time(bellwether_cache_errors_total{stage="corrupt"}[5m]) < ignoring (cache, stage) group_left sum_over_time(up[5m])
          )
          or (bellwether_cache_errors_total{stage="corrupt"} > 0 and ignoring (cache, stage) time() - process_start_time_seconds < 300)
          or (
            bellwether_cache_errors_total{stage="corrupt"} > 0
            unless bellwether_cache_errors_total{stage="corrupt"} == last_over_time(bellwether_cache_errors_total{stage="corrupt"}[1d] offset 5m)
            unless ignoring (cache, stage) (process_start_time_seconds unless last_over_time(process_start_time_seconds[1d] offset 5m))
          )
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot read an entry of the cache {{ $labels.cache }}."
          description: "Another program, or one with other stages, writes to its keys. See `bellwether cache list`."

      - alert: BellwetherCacheEntryUndecryptable
        expr: |
          increase(bellwether_cache_undecryptable_total[5m]) > 0
          or (bellwether_cache_undecryptable_total > 0 and ignoring (reason) time() - process_start_time_seconds < 300)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot decrypt entries: {{ $labels.reason }}."
          description: "Compare `bellwether cache list` with the key ids of the process, and give it back a key that is missing."

      - alert: BellwetherCacheFillsVoid
        expr: |
          sum without (outcome) (rate(bellwether_cache_fills_total{outcome="void"}[5m]))
          / sum without (outcome) (rate(bellwether_cache_fills_total[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} discards {{ $value | humanizePercentage }} of the values that it computes for {{ $labels.cache }}."
          description: "The entries are set or invalidated meanwhile, or their claims expire: see the fallback expired_claim."

  - name: bellwether-store
    rules:
      - alert: BellwetherStoreDown
        expr: bellwether_store_down > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use the server {{ $labels.server }}."
          description: "Its locks fail, and caches compute without it. Check the server and the network."

      - alert: BellwetherFallbacksRise
        expr: rate(bellwether_fallbacks_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps using the fallback {{ $labels.kind }}."
          description: "Calls succeed, but a healthy store needs no fallback. Check the server and the network."

  - name: bellwether-serve
    rules:
      - alert: BellwetherNotReady
        expr: bellwether_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not been ready for 10 minutes."
          description: "It is still loading its components, or does not end. See its log."

      - alert: BellwetherReloadFailed
        expr: bellwether_config_last_reload_successful == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused its new configuration, or a part of it."
          description: "It serves with the old settings or builds, which its next start will not have. The log says why."

      - alert: BellwetherGuestNotLoaded
        expr: bellwether_guest_last_load_successful == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load the guest {{ $labels.guest }}."
          description: "The guest has its former build, or answers 503. The log says why."

      - alert: BellwetherServerErrors
        expr: |
          sum without (status) (rate(bellwether_http_requests_total{status=~"5.."}[5m]))
          / sum without (status) (rate(bellwether_http_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests for {{ $labels.guest }} fail on {{ $labels.instance }}."
          description: "The guest traps, times out, or has too many requests at once. See the log."

      - alert: BellwetherClientsGiveUp
        expr: |
          sum without (status) (rate(bellwether_http_requests_total{status="499"}[5m]))
          / sum without (status) (rate(bellwether_http_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the clients of {{ $labels.guest }} leave {{ $labels.instance }} without a response."
          description: "The guest hangs, or takes longer than the proxy in front waits. Set `timeout` below that of the proxy."

      - alert: BellwetherResponsesIncomplete
        expr: |
          sum without (ended_by) (rate(bellwether_http_incomplete_responses_total[5m]))
          / sum without (status) (rate(bellwether_http_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.guest }} break off on {{ $labels.instance }}."
          description: "The guest fails or hangs after its response has begun. See the log."

  - name: bellwether-instances
    rules:
      - alert: BellwetherBudgetNearlySpent
        expr: bellwether_budget_used / bellwether_budget_capacity > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its budget of {{ $labels.resource }}."
          description: "Further calls will wait, and then fail. Add processes, or raise the limit of the system."

      - alert: BellwetherBudgetRefusesCalls
        expr: rate(bellwether_budget_refusals_total[2m]) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing calls, because it has no room for their instances."
          description: "The budget of the process, or a tenant's share of it, is spent. Look for calls that hang."
