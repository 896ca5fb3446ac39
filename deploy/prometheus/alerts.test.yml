# Tests of alerts.yml: `promtool test rules alerts.test.yml`. In each test, only the instance "bad" may cause an alert.
rule_files:
  - alerts.yml

tests:
  - name: each lost lock counts, also the first of a process
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_lost_total{instance="bad",reason="gone"}', values: _x10 1x9 2x9 }
      - { series: 'bellwether_lock_lost_total{instance="good",reason="gone"}', values: 0x30 }
    alert_rule_test:
      - { alertname: BellwetherLockLost, eval_time: 9m }
      - alertname: BellwetherLockLost
        eval_time: 10m
        exp_alerts: &LockLost
          - exp_labels: { instance: bad, severity: critical }
            exp_annotations:
              summary: "bad lost a lock while it worked."
              description: "The log names the lock. Check the data that it protects, unless a fence kept the old holder out."
      - { alertname: BellwetherLockLost, eval_time: 17m }
      - { alertname: BellwetherLockLost, eval_time: 21m, exp_alerts: *LockLost }
      - { alertname: BellwetherLockLost, eval_time: 28m }

  - name: renewals have to fail for minutes
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_renewals_total{instance="bad",outcome="failed"}', values: 0+3x10 }
      - { series: 'bellwether_lock_renewals_total{instance="good",outcome="failed"}', values: 0 0 3x8 }
      - { series: 'bellwether_lock_renewals_total{instance="good",outcome="renewed"}', values: 0+9x10 }
    alert_rule_test:
      - { alertname: BellwetherRenewalsFail, eval_time: 3m }
      - alertname: BellwetherRenewalsFail
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: bad, severity: warning }
            exp_annotations:
              summary: "bad keeps failing to renew leases."
              description: "Its locks may be lost soon. Check the latency of the store, and its replicas."

  - name: waits for locks have to last
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_long_waits{instance="bad",kind="simple",type="lock"}', values: 2x10 }
      - { series: 'bellwether_lock_long_waits{instance="good",kind="simple",type="lock"}', values: 1 1 1 0 1 1 1 }
    alert_rule_test:
      - { alertname: BellwetherLockWaitHangs, eval_time: 4m }
      - alertname: BellwetherLockWaitHangs
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: bad, severity: warning }
            exp_annotations:
              summary: "bad has had long waits for locks for 5 minutes."
              description: "A holder hangs, or there is a deadlock. `bellwether top` shows the holders of locks with waiters."

  - name: waits for values have to last
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_long_waits{instance="bad",cache="pages"}', values: 2x10 }
      - { series: 'bellwether_cache_long_waits{instance="good",cache="pages"}', values: 1 1 1 0 1 1 1 }
    alert_rule_test:
      - { alertname: BellwetherCacheWaitHangs, eval_time: 4m }
      - alertname: BellwetherCacheWaitHangs
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: bad, cache: pages, severity: warning }
            exp_annotations:
              summary: "bad has had long waits for values of the cache pages for 5 minutes."
              description: "A computation hangs, or two need each other. The log names the entry; deleting it ends the wait."

  - name: errors of callers are not those of the store
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="store"}', values: 0+3x10 }
      - { series: 'bellwether_cache_errors_total{instance="good",cache="pages",stage="caller"}', values: 0+3x10 }
    alert_rule_test:
      - { alertname: BellwetherCacheStoreFails, eval_time: 3m }
      - alertname: BellwetherCacheStoreFails
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: bad, cache: pages, stage: store, severity: warning }
            exp_annotations:
              summary: "The store keeps failing calls of the cache pages on bad."
              description: "The store is down or full. Check its memory and its log."

  - name: errors of the store are not those of a stage
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="serializer"}', values: 0+3x10 }
      - { series: 'bellwether_cache_errors_total{instance="good",cache="pages",stage="store"}', values: 0+3x10 }
    alert_rule_test:
      - { alertname: BellwetherCacheStageFails, eval_time: 3m }
      - alertname: BellwetherCacheStageFails
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: bad, cache: pages, stage: serializer, severity: warning }
            exp_annotations:
              summary: "The serializer of the cache pages keeps failing on bad."
              description: "The stage traps, is too slow, or refuses values. Try its component with `bellwether check`."

  - name: each corrupt entry counts, also the first of a process
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="corrupt"}', values: _x10 1x9 2x9 }
      - { series: 'bellwether_cache_errors_total{instance="good",cache="pages",stage="caller"}', values: _x10 1+1x19 }
    alert_rule_test:
      - alertname: BellwetherCacheEntryCorrupt
        eval_time: 10m
        exp_alerts: &CacheEntryCorrupt
          - exp_labels: { instance: bad, cache: pages, stage: corrupt, severity: warning }
            exp_annotations:
              summary: "bad cannot read an entry of the cache pages."
              description: "Another program, or one with other stages, writes to its keys. See `bellwether cache list`."
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 17m }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 21m, exp_alerts: *CacheEntryCorrupt }

  - name: a few void fills are normal
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_fills_total{instance="bad",cache="pages",outcome="void"}', values: 0+10x20 }
      - { series: 'bellwether_cache_fills_total{instance="bad",cache="pages",outcome="stored"}', values: 0+10x20 }
      - { series: 'bellwether_cache_fills_total{instance="good",cache="pages",outcome="void"}', values: 0+1x20 }
      - { series: 'bellwether_cache_fills_total{instance="good",cache="pages",outcome="stored"}', values: 0+10x20 }
    alert_rule_test:
      - { alertname: BellwetherCacheFillsVoid, eval_time: 9m }
      - alertname: BellwetherCacheFillsVoid
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, cache: pages, severity: warning }
            exp_annotations:
              summary: "bad discards 50% of the values that it computes for pages."
              description: "The entries are set or invalidated meanwhile, or their claims expire: see the fallback expired_claim."

  - name: a failover is no outage
    interval: 1m
    input_series:
      - { series: 'bellwether_store_down{instance="bad",server="redis-1"}', values: 0 1 1 1 0 }
      - { series: 'bellwether_store_down{instance="good",server="redis-1"}', values: 0 0 1 0 0 }
    alert_rule_test:
      - { alertname: BellwetherStoreDown, eval_time: 1m }
      - alertname: BellwetherStoreDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: bad, server: redis-1, severity: critical }
            exp_annotations:
              summary: "bad cannot use the server redis-1."
              description: "Its locks fail, and caches compute without it. Check the server and the network."
      - { alertname: BellwetherStoreDown, eval_time: 4m }

  - name: one burst of fallbacks is no alert, and neither is a restart
    interval: 1m
    input_series:
      - { series: 'bellwether_fallbacks_total{instance="bad",kind="reconnect"}', values: 0+1x20 }
      - { series: 'bellwether_fallbacks_total{instance="good",kind="reconnect"}', values: 0 50x9 0x9 }
    alert_rule_test:
      - { alertname: BellwetherFallbacksRise, eval_time: 9m }
      - alertname: BellwetherFallbacksRise
        eval_time: 12m
        exp_alerts:
          - exp_labels: { instance: bad, kind: reconnect, severity: warning }
            exp_annotations:
              summary: "bad keeps using the fallback reconnect."
              description: "Calls succeed, but a healthy store needs no fallback. Check the server and the network."

  - name: a start may take minutes
    interval: 1m
    input_series:
      - { series: 'bellwether_ready{instance="bad"}', values: 0x15 }
      - { series: 'bellwether_ready{instance="good"}', values: 0x4 1x10 }
    alert_rule_test:
      - { alertname: BellwetherNotReady, eval_time: 9m }
      - alertname: BellwetherNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: { instance: bad, severity: warning }
            exp_annotations:
              summary: "bad has not been ready for 10 minutes."
              description: "It is still loading its components, or does not end. See its log."

  - name: a reload that is corrected at once is no alert
    interval: 1m
    input_series:
      - { series: 'bellwether_config_last_reload_successful{instance="bad"}', values: 1 0x10 }
      - { series: 'bellwether_config_last_reload_successful{instance="good"}', values: 1 0 0 1x8 }
    alert_rule_test:
      - { alertname: BellwetherReloadFailed, eval_time: 3m }
      - alertname: BellwetherReloadFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: { instance: bad, severity: warning }
            exp_annotations:
              summary: "bad refused its new configuration, or a part of it."
              description: "It serves with the old settings or builds, which its next start will not have. The log says why."

  - name: a guest that does not load is named
    interval: 1m
    input_series:
      - { series: 'bellwether_guest_last_load_successful{instance="a",guest="bad"}', values: 1 0x10 }
      - { series: 'bellwether_guest_last_load_successful{instance="a",guest="good"}', values: 1 0 0 1x8 }
    alert_rule_test:
      - alertname: BellwetherGuestNotLoaded
        eval_time: 7m
        exp_alerts:
          - exp_labels: { instance: a, guest: bad, severity: warning }
            exp_annotations:
              summary: "a cannot load the guest bad."
              description: "The guest has its former build, or answers 503. The log says why."

  - name: refused requests are no server errors
    interval: 1m
    input_series:
      - { series: 'bellwether_http_requests_total{instance="bad",guest="shop",status="500"}', values: 0+10x20 }
      - { series: 'bellwether_http_requests_total{instance="bad",guest="shop",status="200"}', values: 0+90x20 }
      - { series: 'bellwether_http_requests_total{instance="good",guest="shop",status="500"}', values: 0+1x20 }
      - { series: 'bellwether_http_requests_total{instance="good",guest="shop",status="429"}', values: 0+90x20 }
    alert_rule_test:
      - { alertname: BellwetherServerErrors, eval_time: 9m }
      - alertname: BellwetherServerErrors
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, guest: shop, severity: warning }
            exp_annotations:
              summary: "10% of the requests for shop fail on bad."
              description: "The guest traps, times out, or has too many requests at once. See the log."

  - name: a few clients always leave
    interval: 1m
    input_series:
      - { series: 'bellwether_http_requests_total{instance="bad",guest="shop",status="499"}', values: 0+90x20 }
      - { series: 'bellwether_http_requests_total{instance="bad",guest="shop",status="200"}', values: 0+10x20 }
      - { series: 'bellwether_http_requests_total{instance="good",guest="shop",status="499"}', values: 0+1x20 }
      - { series: 'bellwether_http_requests_total{instance="good",guest="shop",status="200"}', values: 0+90x20 }
    alert_rule_test:
      - alertname: BellwetherClientsGiveUp
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, guest: shop, severity: warning }
            exp_annotations:
              summary: "90% of the clients of shop leave bad without a response."
              description: "The guest hangs, or takes longer than the proxy in front waits. Set `timeout` below that of the proxy."

  - name: a few responses always break off
    interval: 1m
    input_series:
      - { series: 'bellwether_http_incomplete_responses_total{instance="bad",guest="shop",ended_by="client"}', values: 0+90x20 }
      - { series: 'bellwether_http_requests_total{instance="bad",guest="shop",status="200"}', values: 0+100x20 }
      - { series: 'bellwether_http_incomplete_responses_total{instance="good",guest="shop",ended_by="client"}', values: 0+1x20 }
      - { series: 'bellwether_http_requests_total{instance="good",guest="shop",status="200"}', values: 0+100x20 }
    alert_rule_test:
      - alertname: BellwetherResponsesIncomplete
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, guest: shop, severity: warning }
            exp_annotations:
              summary: "90% of the responses of shop break off on bad."
              description: "The guest fails or hangs after its response has begun. See the log."

  - name: a short peak of instances is no alert
    interval: 1m
    input_series:
      - { series: 'bellwether_budget_used{instance="bad",resource="mappings"}', values: 90x20 }
      - { series: 'bellwether_budget_capacity{instance="bad",resource="mappings"}', values: 100x20 }
      - { series: 'bellwether_budget_used{instance="good",resource="mappings"}', values: 10x12 99x3 }
      - { series: 'bellwether_budget_capacity{instance="good",resource="mappings"}', values: 100x20 }
    alert_rule_test:
      - alertname: BellwetherBudgetNearlySpent
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, resource: mappings, severity: warning }
            exp_annotations:
              summary: "bad uses 90% of its budget of mappings."
              description: "Further calls will wait, and then fail. Add processes, or raise the limit of the system."

  - name: refusals for lack of room have to last
    interval: 1m
    input_series:
      - { series: 'bellwether_budget_refusals_total{instance="bad"}', values: 0+3x20 }
      - { series: 'bellwether_budget_refusals_total{instance="good"}', values: 0x13 9x5 }
    alert_rule_test:
      - alertname: BellwetherBudgetRefusesCalls
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: bad, severity: warning }
            exp_annotations:
              summary: "bad keeps refusing calls, because it has no room for their instances."
              description: "The budget of the process, or a tenant's share of it, is spent. Look for calls that hang."

  - name: missed scrapes hide no new event, and repeat no old one
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_lost_total{instance="bad",reason="gone"}', values: 1x19 stale _x9 2x9 }
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="corrupt"}', values: 1x19 stale _x9 2x9 }
      - { series: 'up{instance="bad"}', values: 1x19 0x9 1x9 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: 0x19 stale _x9 0x9 }
      - { series: 'bellwether_lock_lost_total{instance="good",reason="gone"}', values: 1x19 stale _x9 1x9 }
      - { series: 'bellwether_cache_errors_total{instance="good",cache="pages",stage="corrupt"}', values: 1x19 stale _x9 1x9 }
      - { series: 'up{instance="good"}', values: 1x19 0x9 1x9 }
      - { series: 'process_start_time_seconds{instance="good"}', values: 0x19 stale _x9 0x9 }
    alert_rule_test:
      - { alertname: BellwetherLockLost, eval_time: 31m, exp_alerts: *LockLost }
      - { alertname: BellwetherLockLost, eval_time: 37m }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 31m, exp_alerts: *CacheEntryCorrupt }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 37m }

  - name: an event counts although the former process had one too
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_lost_total{instance="bad",reason="gone"}', values: 1x9 stale _x19 1x9 }
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="corrupt"}', values: 1x9 stale _x19 1x9 }
      - { series: 'up{instance="bad"}', values: 1x40 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: 0x9 600x30 }
    alert_rule_test:
      - { alertname: BellwetherLockLost, eval_time: 31m, exp_alerts: *LockLost }
      - { alertname: BellwetherLockLost, eval_time: 37m }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 31m, exp_alerts: *CacheEntryCorrupt }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 37m }

  - name: an event counts before the first scrape after a restart
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_lost_total{instance="bad",reason="gone"}', values: 1x40 }
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="corrupt"}', values: 1x40 }
      - { series: 'up{instance="bad"}', values: 1x40 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: 0x29 1790x10 }
    alert_rule_test:
      - { alertname: BellwetherLockLost, eval_time: 31m, exp_alerts: *LockLost }
      - { alertname: BellwetherLockLost, eval_time: 37m }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 31m, exp_alerts: *CacheEntryCorrupt }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 37m }

  - name: a new Prometheus reports only new events
    interval: 1m
    input_series:
      - { series: 'bellwether_lock_lost_total{instance="bad",reason="gone"}', values: _x30 1x9 }
      - { series: 'bellwether_cache_errors_total{instance="bad",cache="pages",stage="corrupt"}', values: _x30 1x9 }
      - { series: 'up{instance="bad"}', values: _x29 1x10 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: _x29 0x10 }
      - { series: 'bellwether_lock_lost_total{instance="good",reason="gone"}', values: _x29 1x10 }
      - { series: 'bellwether_cache_errors_total{instance="good",cache="pages",stage="corrupt"}', values: _x29 1x10 }
      - { series: 'up{instance="good"}', values: _x29 1x10 }
      - { series: 'process_start_time_seconds{instance="good"}', values: _x29 0x10 }
    alert_rule_test:
      - { alertname: BellwetherLockLost, eval_time: 31m, exp_alerts: *LockLost }
      - { alertname: BellwetherLockLost, eval_time: 37m }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 31m, exp_alerts: *CacheEntryCorrupt }
      - { alertname: BellwetherCacheEntryCorrupt, eval_time: 37m }

  - name: each entry counts that cannot be decrypted, also before the first scrape
    interval: 1m
    input_series:
      - { series: 'bellwether_cache_undecryptable_total{instance="bad",reason="unknown_key"}', values: 1x10 2x10 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: 0x21 }
      - { series: 'bellwether_cache_undecryptable_total{instance="good",reason="unknown_key"}', values: 0x21 }
    alert_rule_test:
      - alertname: BellwetherCacheEntryUndecryptable
        eval_time: 1m
        exp_alerts: &Undecryptable
          - exp_labels: { instance: bad, reason: unknown_key, severity: warning }
            exp_annotations:
              summary: "bad cannot decrypt entries: unknown_key."
              description: "Compare `bellwether cache list` with the key ids of the process, and give it back a key that is missing."
      - { alertname: BellwetherCacheEntryUndecryptable, eval_time: 9m }
      - { alertname: BellwetherCacheEntryUndecryptable, eval_time: 12m, exp_alerts: *Undecryptable }
      - { alertname: BellwetherCacheEntryUndecryptable, eval_time: 20m }
