package main

import (
	"cmp"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
)

type calibrateFlags struct {
	data, file  string
	quick, json bool
}

func newCalibrate(s *state) *cobra.Command {
	var f calibrateFlags
	cmd := &cobra.Command{
		Use:   "calibrate",
		Short: "Measure the limits of this machine, in under a minute",
		Long: "Measure the limits of this machine: loopback sends to a server that only responds, disk appends\n" +
			"and syncs, timer precision, and the cost of recording a message. Later runs report how much of\n" +
			"each limit they used: a run that reaches one has measured the machine, not the broker. Keep the\n" +
			"machine idle meanwhile.\n\n" +
			"The result is valid for 30 days. Runs look for it in the user's cache directory, or in the file\n" +
			"that " + calibrate.FileEnv + " names. --file writes it elsewhere.",
		Example: "  rmqbench calibrate\n  rmqbench calibrate --data /var/lib/rocketmq",
		Args:    noArguments,
		RunE:    func(*cobra.Command, []string) error { return s.calibrateMachine(f) },
	}

	cmd.Flags().StringVar(&f.data, "data", os.TempDir(), "`DIR` on the disk that brokers use")
	cmd.Flags().StringVar(&f.file, "file", "", "`FILE` to write the result to")
	cmd.Flags().BoolVar(&f.quick, "quick", false, "take only a few seconds; less precise, but also saved")
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

// newEcho is the hidden command that calibrate starts as its loopback server.
func newEcho(s *state) *cobra.Command {
	return &cobra.Command{
		Use:    "echo",
		Hidden: true,
		Args:   noArguments,
		RunE: func(*cobra.Command, []string) error {
			return calibrate.ServeEcho(os.Stdin, s.stdout)
		},
	}
}

func (s *state) calibrateMachine(f calibrateFlags) error {
	found, err := calibrate.File(s.getenv) // where runs look for it
	file := cmp.Or(f.file, found)
	if file == "" {
		return usageError(err)
	}
	if err := calibrate.Check(file); err != nil {
		return usageError(err)
	}
	if info, err := os.Stat(f.data); err != nil || !info.IsDir() {
		return usagef("--data %s is not a directory; name one on the disk that brokers use", f.data)
	}

	echo, err := selfCommand("echo")
	if err != nil {
		return err
	}

	load := calibrate.LoadAverage()
	began := time.Now()

	c, err := calibrate.Measure(s.stop.listen(), calibrate.Options{
		Dir:     f.data,
		Quick:   f.quick,
		Command: echo,
		Notice:  s.note,
	})
	if err != nil {
		return err
	}

	s.warnIfBusy(load)
	if err := calibrate.Save(file, c); err != nil {
		return err
	}
	if f.json {
		return s.printJSON(c)
	}

	return s.printf("%s", describeLimits(c, time.Since(began), file, file == found))
}

// busyLoad is the load per core above which other work distorts the measurement.
const busyLoad = 0.5

// warnIfBusy warns if the load average shows other work, which makes the measured limits too low.
func (s *state) warnIfBusy(load float64) {
	if load > busyLoad*float64(runtime.NumCPU()) {
		s.logf("rmqbench: the machine was busy (load average %.1f on %d {core|cores}), so these limits are too low; calibrate "+
			"again when it is idle\n",
			load, runtime.NumCPU())
	}
}

// describeLimits describes a calibration. found says that file is where runs look for it.
func describeLimits(c *results.Calibration, took time.Duration, file string, found bool) i18n.Message {
	var w i18n.Builder
	w.Printf("  loopback\t%s sends of 1 KiB to a server that only responds\n", locale.Rate(c.LoopbackPerSec))
	w.Printf("  \tone at a time: %s (p50), %s (p99)\n", locale.Micros(c.LoopbackP50), locale.Micros(c.LoopbackP99))
	w.Printf("  disk, append\t%s written sequentially, synced once per second\n", locale.ByteRate(c.AppendBytesSec))
	w.Printf("  disk, sync\t%s appends of 4 KiB with fdatasync, one after the other\n", locale.Rate(c.SyncsPerSec))
	w.Printf("  \teach: %s (p50), %s (p99)\n", locale.Micros(c.SyncP50), locale.Micros(c.SyncP99))
	w.Printf("  timer\ta sleep of 1 ms ends %s (p50), %s (p99.9) late\n", locale.Micros(c.TimerP50), locale.Micros(c.TimerP999))
	w.Printf("  recording\t%.0f ns a message\n", c.RecordNanos)
	when := i18n.None
	if !found {
		when = i18n.Sprintf(" when %s names it", calibrate.FileEnv)
	}

	return i18n.Sprintf("Limits of this machine (%s), measured in %d s\n\n%s\n"+
		"Saved in %s: for 30 days, runs on this machine show their share of these limits%s.\n",
		calibrate.Machine(c.Dir), int(took.Round(time.Second).Seconds()), i18n.Table(w.Message()), file, when)
}
