//go:build soak && java

package refbroker_test

import (
	"math/rand/v2"
	"syscall"
	"testing"
)

// TestSoakFailover injects forty faults into the masters of two Go replicas under three
// Go controllers.
func TestSoakFailover(t *testing.T) {
	conf, addrs := controllerConf(t, 3)
	for _, file := range conf {
		goNode(t, "controller", file)
	}
	newReplicaSet(t, addrs, false, false).run(someFaults(t, 40)...)
}

// TestSoakFailoverUnderJava tests Go replicas under a controller in Java.
func TestSoakFailoverUnderJava(t *testing.T) {
	conf, addrs := controllerConf(t, 1)
	javaNode(t, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf[0])
	newReplicaSet(t, addrs, false, false).run(syscall.SIGKILL, syscall.SIGTERM)
}

// TestSoakMixedFailover tests a Go and a Java replica.
func TestSoakMixedFailover(t *testing.T) {
	conf, addrs := controllerConf(t, 1)
	goNode(t, "controller", conf[0])
	newReplicaSet(t, addrs, false, true).run(someFaults(t, 8)...)
}

// someFaults chooses faults by a seed that it logs.
func someFaults(t *testing.T, n int) []syscall.Signal {
	seed := killSeed(t)
	t.Logf("RMQBENCH_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	all := make([]syscall.Signal, n)
	for i := range all {
		all[i] = []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGSTOP}[random.IntN(3)]
	}
	return all
}
