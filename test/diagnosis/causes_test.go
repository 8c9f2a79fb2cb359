//go:build e2e || diagnosis

package diagnosis

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// injectors draw the size of each cause, add it to a scenario, and complete its truth, whose Where is a master at first.
var injectors = map[results.Cause]func(*scenario, *truth){
	results.CauseDisk: func(s *scenario, want *truth) {
		s.layout = durable
		want.Size = s.addFault(faults.Fault{Action: faults.SlowDisk, Target: want.Where, By: s.drawMillis(20, 150)})
	},
	results.CauseNetworkDelay: func(s *scenario, want *truth) {
		want.Size = s.addFault(faults.Fault{Action: faults.Delay, Target: want.Where, Peers: clients, By: s.drawMillis(10, 75)})
	},
	results.CausePacketLoss: func(s *scenario, want *truth) {
		share := s.draw(0.05, 0.15)
		s.addFault(faults.Fault{Action: faults.Loss, Target: want.Where, Peers: clients, Share: share})
		want.Size = fmt.Sprintf("%.0f%% each way", 100*share)
	},
	results.CauseReplication: func(s *scenario, want *truth) {
		s.layout = durable
		s.syncSlaves = true
		want.Part = want.Where + "/1"
		want.Size = s.addFault(faults.Fault{
			Action: faults.Delay, Target: want.Where, Peers: []string{slaveOf(want.Where)}, By: s.drawMillis(10, 75),
		})
	},
	results.CauseSlaveDown: func(s *scenario, want *truth) {
		s.layout = durable
		s.syncSlaves = true
		want.Part = want.Where + "/1"
		want.Size = "frozen"
		s.addFault(faults.Fault{Action: faults.Freeze, Target: slaveOf(want.Where)})
	},
	results.CauseBrokerCPU: func(s *scenario, want *truth) { want.Size = s.addStarvation(want.Where) },
	results.CausePauses: func(s *scenario, want *truth) {
		length := s.drawMillis(200, 800)
		period := s.drawMillis(1500, 3000)
		want.Size = fmt.Sprintf("%s every %s", length, period)
		s.beforeRun = append(s.beforeRun, func(t *testing.T, c *cluster) {
			pausePeriodically(t, c.node(want.Where).PID, length, period)
		})
	},
	// Both masters have an ordinary disk, which would be fast enough if several threads shared each flush.
	results.CauseSendThreads: func(s *scenario, want *truth) {
		s.layout = oneThreadOnB
		s.rate = 600
		if want.Where != "broker-b" {
			s.layout = oneThreadOnAll
			want.Where = results.WholeCluster
		}

		flush := s.drawMillis(3, 5)
		for _, m := range masters {
			want.Size = "1 thread, " + s.addFault(faults.Fault{Action: faults.SlowDisk, Target: m, By: flush})
		}
	},
	results.CauseProxy: func(s *scenario, want *truth) {
		s.useProxy()
		s.beforeRun = append(s.beforeRun, func(_ *testing.T, c *cluster) { want.Where = s.endpoint(c) })
		if pick(s, true, false) {
			want.Size = s.addStarvation("proxy")
		} else {
			want.Size = s.addFault(faults.Fault{Action: faults.Delay, Target: "proxy", Peers: masters, By: s.drawMillis(10, 75)})
		}
	},
	// The first key has 40% to 65% of the messages, and the consumer can handle 30% of them in one queue.
	results.CauseHotQueue: func(s *scenario, want *truth) {
		exponent := s.draw(1.5, 2.1)
		s.layout = plain
		s.rate = 200
		s.consumerKeys = "mode: orderly"
		s.processing = time.Second / time.Duration(s.rate*30/100)
		s.producerKeys = fmt.Sprintf("ordered: true, keys: {kind: zipf, count: 1000, exponent: %.2f, prefix: %s-}", exponent, s.topic)
		want.Where = s.topic
		want.Size = fmt.Sprintf("exponent %.2f", exponent)

		s.duringRun = append(s.duringRun, func(t *testing.T, c *cluster, run *harness.Process) {
			want.Part = c.awaitMessages(t, run, s.topic, 400)
		})
	},
	results.CauseConsumerThreads: func(s *scenario, want *truth) {
		s.threads = pick(s, 1, 2, 4, 8)
		want.Where, want.Size = s.group, s.overloadMembers(s.members, s.draw(1.2, 3))
	},
	results.CauseSlowMember: func(s *scenario, want *truth) {
		s.members, s.threads = pick(s, 2, 4), pick(s, 2, 4, 8)
		factor := pick(s, 8, 12, 20)
		want.Where, want.Part = s.group, "0" // a workload can slow down only the first members
		want.Size = fmt.Sprintf("factor %d, %s", factor, s.overloadMembers(s.members, s.draw(1.3, 3)))
		s.processing /= time.Duration(factor)
		s.consumerKeys = fmt.Sprintf("slow: {members: 1, factor: %d}", factor)
	},
	// The group would keep up if all its members had a queue.
	results.CauseIdleMembers: func(s *scenario, want *truth) {
		s.queues, s.threads = pick(s, 1, 2), pick(s, 2, 4, 8)
		active := s.queues * len(masters)
		s.members = 2*active + s.random.IntN(3)
		want.Where = s.group
		want.Size = fmt.Sprintf("%d members, %d queues, %s", s.members, active, s.overloadMembers(active, s.draw(1.2, 1.6)))
	},
	results.CauseGenerator: func(s *scenario, want *truth) {
		starved := pick(s, true, false)
		hogs := s.drawHogs(refbroker)
		length := s.drawMillis(60, 400)
		want.Where = "generator"
		want.Size = fmt.Sprintf("%s every %s", length, 3*length)
		if starved {
			want.Size = fmt.Sprintf("%d hogs", hogs)
		}

		s.duringRun = append(s.duringRun, func(t *testing.T, c *cluster, run *harness.Process) {
			c.awaitMessages(t, run, s.topic, 1)
			if starved {
				stopHogs := starve(t, run.Process.Pid, hogs)
				time.AfterFunc(time.Second+s.duration, stopHogs) // or the report would take as long as the load
			} else {
				pausePeriodically(t, run.Process.Pid, length, 3*length)
			}
		})
	},
}

var clients = []string{faults.Clients}

// addCauses adds one cause, or two. Two causes are never in the same broker.
func (s *scenario) addCauses(causes ...results.Cause) *scenario {
	first := s.random.IntN(len(masters))
	for i, cause := range causes {
		want := &truth{Cause: cause, Where: masters[(first+i)%len(masters)]}
		injectors[cause](s, want)
		s.Causes = append(s.Causes, want)
	}
	return s
}

func (s *scenario) addFault(f faults.Fault) (size string) {
	s.beforeRun = append(s.beforeRun, func(t *testing.T, c *cluster) {
		effect, err := c.Fault(t.Context(), f)
		harness.Must(t, err)
		t.Cleanup(func() { harness.Must(t, effect.Undo(context.Background())) })
	})
	return fmt.Sprintf("%s %s", f.Action, f.By)
}

// overloadMembers sets the processing time at which so many members get a multiple of what they can handle.
func (s *scenario) overloadMembers(members int, multiple float64) (size string) {
	s.processing = time.Duration(multiple * float64(members*s.threads) / float64(s.rate) * float64(time.Second))
	return fmt.Sprintf("%.0f%% of capacity", 100*multiple)
}

// drawHogs returns enough hogs to starve a program. One in Go needs less CPU time than one in Java, and so more hogs.
func (s *scenario) drawHogs(program target) int {
	if program == refbroker {
		return pick(s, 6, 8, 10)
	}
	return pick(s, 1, 2, 3)
}

// addStarvation starves a node from the first message on, because creating the topic might time out otherwise.
func (s *scenario) addStarvation(node string) (size string) {
	hogs := s.drawHogs(s.target)
	s.duringRun = append(s.duringRun, func(t *testing.T, c *cluster, run *harness.Process) {
		c.awaitMessages(t, run, s.topic, 1)
		pid := c.node(node).PID
		cpus := allowedCPUs(t, pid)
		priority := niceValue(t, pid)
		stopHogs := starve(t, pid, hogs)
		time.AfterFunc(2*time.Second+s.duration, stopHogs)
		t.Cleanup(func() { schedule(t, pid, cpus, priority) })
	})
	return fmt.Sprintf("%d hogs", hogs)
}

// starve confines a process to one CPU, which it shares with hogs of a higher priority. The hogs in turn yield to
// processes of the default priority.
func starve(t *testing.T, pid, hogs int) (stopHogs func()) {
	cpu := regexp.MustCompile(`\d+$`).FindString(allowedCPUs(t, pid))
	all := make([]*harness.Process, hogs)
	for i := range all {
		all[i] = startHog(t)
		schedule(t, all[i].Process.Pid, cpu, 10)
	}

	schedule(t, pid, cpu, 19)
	return func() {
		for _, hog := range all {
			hog.Kill()
		}
	}
}

func startHog(t *testing.T) *harness.Process {
	return harness.Start(t, exec.Command("sh", "-c", "while :; do :; done"))
}

func allowedCPUs(t *testing.T, pid int) string {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	harness.Must(t, err)
	return string(regexp.MustCompile(`Cpus_allowed_list:\s*(\S+)`).FindSubmatch(status)[1])
}

func niceValue(t *testing.T, pid int) int {
	raw, err := syscall.Getpriority(syscall.PRIO_PROCESS, pid)
	harness.Must(t, err)
	return 20 - raw // see getpriority(2)
}

// schedule sets the CPUs and the nice value of all threads of a process, which must lead its process group.
func schedule(t *testing.T, pid int, cpus string, nice int) {
	// taskset fails if a thread ends meanwhile.
	harness.Attempt(t, func() error { return exec.Command("taskset", "-apc", cpus, strconv.Itoa(pid)).Run() })
	harness.Must(t, syscall.Setpriority(syscall.PRIO_PGRP, pid, nice))
}

// pausePeriodically suspends a process once in each period, until it or the test ends.
func pausePeriodically(t *testing.T, pid int, length, period time.Duration) {
	process, err := os.FindProcess(pid)
	harness.Must(t, err)

	signalFor := func(s syscall.Signal, d time.Duration) {
		_ = process.Signal(s) // fails only if the process has exited
		select {
		case <-time.After(d):
		case <-t.Context().Done():
		}
	}

	var pauser sync.WaitGroup
	pauser.Go(func() {
		for t.Context().Err() == nil {
			signalFor(syscall.SIGSTOP, length)
			signalFor(syscall.SIGCONT, period-length)
		}
	})
	t.Cleanup(pauser.Wait)
}
