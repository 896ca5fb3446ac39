# Alerts for processes that serve the metrics of bellwether. `promtool test rules alerts.test.yml` tests them.
#
# A counter appears with its first event, which `increase` cannot see. So the rules for single events also ask whether the counter
# is new: `X unless X offset 5m`.
groups:
  - name: bellwether-locks
    rules:
      - alert: BellwetherLockLost
        expr: |
          sum without (reason) (
            increase(bellwether_lock_lost_total[5m]) > 0
            or (bellwether_lock_lost_total > 0 unless bellwether_lock_lost_total offset 5m)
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
          description: "Its locks may be lost soon. Check the latency of the store, and the replicas for quorum locks."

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
          or (bellwether_cache_errors_total{stage="corrupt"} > 0 unless bellwether_cache_errors_total offset 5m)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot read an entry of the cache {{ $labels.cache }}."
          description: "Another program, or one with other stages, writes to its keys. See `bellwether cache stats`."

      - alert: BellwetherCacheFillsVoid
        expr: |
          sum without (outcome) (rate(bellwether_cache_fills_total{outcome="void"}[5m]))
          / sum without (outcome) (rate(bellwether_cache_fills_total[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} discards {{ $value | humanizePercentage }} of the values that it computes for {{ $labels.cache }}."
          description: "Computing takes longer than the claim lasts, or the entries are invalidated meanwhile."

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
          summary: "{{ $labels.instance }} refused its new configuration."
          description: "It serves with the old one, but its next start may fail. The log says why."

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
