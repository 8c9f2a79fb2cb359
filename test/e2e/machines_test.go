//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

// onThreeMachines runs the cluster and the coordinator in one network namespace, and a generator in each of two others.
const onThreeMachines = `
mount -t tmpfs tmpfs /run
ip link set lo up
ip link add lan type bridge
ip address add 10.9.0.1/24 dev lan
ip link set lan up
for i in 2 3; do
  ip netns add m$i
  ip link add to$i type veth peer name eth0 netns m$i
  ip link set to$i master lan up
  ip -n m$i address add 10.9.0.$i/24 dev eth0
  ip -n m$i link set eth0 up
done
printf 'brokerIP1=10.9.0.1\nstorePathRootDir=%s/store\n' "$PWD" >broker.conf
printf 'waitTimeMillsInSendQueue=60000\nosPageCacheBusyTimeOutMills=60000\n' >>broker.conf
await() { until grep -qs "$1" "$2"; do sleep 0.1; done; }
"$REFBROKER" namesrv >namesrv.log 2>&1 &
await "boot success" namesrv.log
"$REFBROKER" broker -c broker.conf -n 10.9.0.1:9876 >broker.log 2>&1 &
await "boot success" broker.log

export RMQBENCH_TOKEN=0123456789abcdef0123456789abcdef
ip netns exec m2 "$RMQBENCH" generator --coordinator 10.9.0.1:7070 &
first=$!
"$RMQBENCH" run --messages 300 --namesrv 10.9.0.1:9876 --driver wire --generators 2 --listen :7070 --out run \
  --set limits.lateness=1m --set producers.producer.timeout=1m &
coordinator=$!
RMQBENCH_TOKEN=guess ip netns exec m3 "$RMQBENCH" generator --coordinator 10.9.0.1:7070 && exit 1 || test $? = 2
ip netns exec m3 "$RMQBENCH" generator --coordinator 10.9.0.1:7070
wait $first
wait $coordinator
`

func TestGeneratorsOnOtherMachines(t *testing.T) {
	t.Parallel()

	isolated := func(script string) *exec.Cmd { // all processes in the namespaces end with the script
		return exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
			"--kill-child", "sh", "-ec", script)
	}
	if out, err := isolated(
		"ip link add type veth; ip link add lan type bridge; mount -t tmpfs tmpfs /run; ip netns add m").CombinedOutput(); err != nil {
		t.Skipf("this needs ip, and unshare with user namespaces: %v\n%s", err, out)
	}

	cmd := isolated(onThreeMachines)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "RMQBENCH="+harness.Program(t, "rmqbench"),
		"REFBROKER="+harness.Program(t, "refbroker"))
	p := harness.Start(t, cmd)
	if err := p.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, p.Output)
	}

	record, err := runner.Open(filepath.Join(cmd.Dir, "run"))
	harness.Must(t, err)
	if run := record.Run; run.Verdict.Status != results.Valid || run.Ledger.Received != 300 || len(run.Generators) != 2 {
		t.Errorf("%+v, %+v, from the generators %+v", run.Verdict, run.Ledger, run.Generators)
	}
}
