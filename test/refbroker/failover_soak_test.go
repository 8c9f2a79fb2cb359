//go:build soak && java

package e2e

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
		goController(t, file)
	}
	newReplicaSet(t, nil, addrs, false, false).run(someFaults(t, 40)...)
}

// TestSoakFailoverUnderJava tests Go replicas under a controller in Java.
func TestSoakFailoverUnderJava(t *testing.T) {
	peer := RequireJava(t)
	conf, addrs := controllerConf(t, 1)
	javaNode(t, peer, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf[0])
	newReplicaSet(t, peer, addrs, false, false).run(syscall.SIGKILL, syscall.SIGTERM)
}

// TestSoakMixedFailover tests a Go and a Java replica.
func TestSoakMixedFailover(t *testing.T) {
	peer := RequireJava(t)
	conf, addrs := controllerConf(t, 1)
	goController(t, conf[0])
	newReplicaSet(t, peer, addrs, false, true).run(someFaults(t, 8)...)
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
