# Follows a RocketMQ installation guide with the directory that `make dist` has built: a single node with a proxy, two
# masters with their slaves on three hosts, proxies, controllers with a failover, and the shutdown of each.
#
# TestInstallationGuide runs it in private user, network, mount and pid namespaces, in a directory that contains dist.
set -eu
top=$PWD
NS="10.250.0.175:9876;10.250.0.188:9876;10.250.0.31:9876"
CONTROLLERS="10.250.0.175:9877;10.250.0.188:9877;10.250.0.31:9877"

# Each host has an address, a home directory and an installation of its own.
mount -t tmpfs tmpfs /run
ip link add lan type bridge
ip link set lan up
for host in 175 188 31; do
  ip netns add $host
  ip link add host$host type veth peer name eth0 netns $host
  ip link set host$host master lan up
  ip -n $host address add 10.250.0.$host/24 dev eth0
  ip -n $host link set eth0 up
  ip -n $host link set lo up
  mkdir -p "$host/rocket mq"
  cp -R dist/bin dist/conf "$host/rocket mq"
  ln -s "$top/dist/libexec" "$host/rocket mq"
done

# on HOST COMMAND runs a shell command in the installation of a host.
on() { (cd "$top/$1/rocket mq" && HOME=$top/$1 ip netns exec "$1" sh -c "$2"); }

# await HOST PATTERN COMMAND repeats a command until its output has the pattern.
await() {
  echo "$1: $3"
  deadline=$(($(date +%s) + 240))
  until on "$1" "$3" >"$top/output" 2>&1 && grep -Eq "$2" "$top/output"; do
    if [ "$(date +%s)" -gt $deadline ]; then
      echo "no '$2' in:" && tail -n 30 "$top/output" "$top"/*/logs/rocketmqlogs/*.log && exit 1
    fi
    sleep 0.1
  done
}

start() { on "$1" "nohup sh bin/$2 >>nohup.out 2>&1 &"; }
stop() { on "$1" "sh bin/mqshutdown $2" | grep "^Send shutdown request to mq$2([0-9]*) OK"; }
logs='~/logs/rocketmqlogs'
clusterList="sh bin/mqadmin clusterList -n 10.250.0.175:9876"

echo "== A single node, with the proxy in the broker's process"
start 175 "mqnamesrv"
await 175 'The Name Server boot success' "cat $logs/namesrv.log"
start 175 "mqbroker -n localhost:9876 --enable-proxy"
await 175 'The broker\[broker-a, 10.250.0.175:10911\] boot success' "cat $logs/proxy.log"
await 175 'rocketmq-proxy startup successfully' "cat $logs/proxy.log"
await 175 'boot success' "cat $logs/broker.log"
await 175 'success' "sh bin/mqadmin updateTopic -n localhost:9876 -c DefaultCluster -t single"
await 188 'SEND_OK' "sh bin/mqadmin sendMessage -n 10.250.0.175:8080 -t single -p through-the-proxy"
stop 175 broker
stop 175 namesrv
test -d 175/store/commitlog -a ! -e 175/store/abort
if on 175 "sh bin/mqshutdown broker"; then exit 1; fi

echo "== Two masters, each with a slave on the other host"
for host in 175 188 31; do start $host "mqnamesrv -c conf/namesrv.conf"; done
for host in 175 188 31; do await $host '^#Cluster Name' "sh bin/mqadmin clusterList -n localhost:9876"; done
on 188 "echo 'brokerClusterName=DefaultCluster # the same on all brokers' >>conf/2m-2s-async/broker-a.properties"
startBroker() { start "$1" "mqbroker -n '$NS' -c conf/2m-2s-async/$2.properties"; }
startBroker 188 broker-a
startBroker 188 broker-b-s
startBroker 31 broker-b
startBroker 31 broker-a-s
for row in 'broker-a +0 +10.250.0.188' 'broker-a +1 +10.250.0.31' 'broker-b +0 +10.250.0.31' 'broker-b +1 +10.250.0.188'; do
  await 175 "^DefaultCluster +$row" "$clusterList"
done
await 188 '^2$' "grep -c 'boot success' $logs/broker.log"
await 175 'success' "sh bin/mqadmin updateTopic -n 10.250.0.175:9876 -c DefaultCluster -t orders"

echo "== A proxy of its own"
start 175 "mqproxy -n '$NS' -pc conf/rmq-proxy.json"
await 31 'SEND_OK' "sh bin/mqadmin sendMessage -n 10.250.0.175:8080 -t orders -b broker-b -i 0 -p before-the-failover"
await 175 'before-the-failover' "sh bin/mqadmin printMsg -n '$NS' -t orders"
stop 175 proxy

echo "== Controllers"
id=0
for host in 175 188 31; do
  on $host "cat >>conf/controller.conf" <<END
controllerDLegerPeers = n0-10.250.0.175:9877;n1-10.250.0.188:9877;n2-10.250.0.31:9877
controllerDLegerSelfId = n$id
END
  start $host "mqcontroller -n '$NS' -c conf/controller.conf"
  await $host 'boot success' "cat $logs/controller.log"
  id=$((id + 1))
done
for host in 188 31; do
  stop $host broker
  for file in "$host/rocket mq"/conf/2m-2s-async/*; do
    sed -i '/^brokerId=/d; /^brokerRole=/d' "$file"
    printf 'enableControllerMode=true\ncontrollerAddr=%s\n' "$CONTROLLERS" >>"$file"
  done
done
startBroker 188 broker-a # the former masters first
startBroker 31 broker-b
await 175 'broker-a +0 +10.250.0.188' "$clusterList"
await 175 'broker-b +0 +10.250.0.31' "$clusterList"
startBroker 188 broker-b-s
startBroker 31 broker-a-s
await 175 'SyncStateSetNums[[:space:]]+2' "sh bin/mqadmin getSyncStateSet -a 10.250.0.175:9877 -b broker-b"

echo "== The master of broker-b stops, and returns as a slave"
stop 31 broker
await 175 'broker-b +0 +10.250.0.188' "$clusterList"
await 175 'before-the-failover' "sh bin/mqadmin printMsg -n '$NS' -t orders"
startBroker 31 broker-b
await 175 'broker-b +[1-9] +10.250.0.31' "$clusterList"

echo "== Shutdown"
for host in 188 31; do stop $host broker; done
for host in 175 188 31; do
  stop $host controller
  stop $host namesrv
done
if ps -A -o args= | grep 'libexec/[r]efbroker'; then exit 1; fi
