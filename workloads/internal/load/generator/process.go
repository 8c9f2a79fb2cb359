package generator

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/sysmon"
)

// clientProcess is the process in which the clients run: the generator's own, or that of a driver.Subprocess. Whatever that
// process uses or misses counts as the generator's.
type clientProcess struct {
	subprocess driver.Subprocess // nil if the clients run in the generator's process
	child      *sysmon.Child     // describes the subprocess, once that has started
	// fatalDelay is by how much the subprocess has held up the last send that may have failed for that reason, or 0.
	fatalDelay atomic.Int64
}

func (p *clientProcess) isSeparate() bool { return p.subprocess != nil }

func (p *clientProcess) start(ctx context.Context) error {
	if !p.isSeparate() {
		return nil
	}
	if err := p.subprocess.Start(ctx); err != nil {
		return err
	}

	p.child = &sysmon.Child{PID: p.subprocess.Status().PID, TakePauses: p.subprocess.TakePauses}
	return nil
}

// status returns the zero ProcessStatus, which is that of a healthy process, if there is no subprocess.
func (p *clientProcess) status() driver.ProcessStatus {
	if p.child == nil {
		return driver.ProcessStatus{}
	}
	return p.subprocess.Status()
}

// describeFault returns why sends have failed through no fault of the target, or the zero Message.
func (p *clientProcess) describeFault() i18n.Message {
	delay := time.Duration(p.fatalDelay.Load())
	if delay == 0 {
		return i18n.None
	}

	problem := i18n.Coded("generator.jvmStalled", "sends failed while the JVM of the clients was stalled for %s", i18n.Tenths(delay))
	return problem.Advise("advice.generator", "lower the rate, or give the generator more CPU")
}

// cpuTime returns the CPU time of the generator and its clients.
func (p *clientProcess) cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for an invalid argument

	total := time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	if p.child != nil {
		total += p.child.CPUTime()
	}
	return total
}
