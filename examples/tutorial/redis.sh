rm -rf servers && mkdir servers && cd servers || exit
redis() { redis-server "$@" --bind 127.0.0.1 >> log & }

redis --port 7001 --dbfilename a.rdb --pidfile primary.pid
redis --port 7002 --dbfilename b.rdb --replicaof 127.0.0.1 7001
redis --port 7003 --dbfilename c.rdb --replicaof 127.0.0.1 7001
until [ "$(redis-cli -p 7001 info 2>&1 | grep -c state=online)" = 2 ]; do sleep 1; done

for port in 7004 7005 7006; do
    echo "sentinel monitor main 127.0.0.1 7001 2
          sentinel down-after-milliseconds main 10000
          sentinel failover-timeout main 5000" > $port.conf
    redis $port.conf --sentinel --port $port
done
for port in 7004 7005 7006; do
    until redis-cli -p $port sentinel ckquorum main 2>&1 | grep -q 'OK 3'; do sleep 1; done
done
echo ready
wait
