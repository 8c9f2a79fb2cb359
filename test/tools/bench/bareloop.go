package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"rmqbench/profiles/javadist"
)

const (
	bareLoopSource = "test/tools/bench/BareLoop.java"

	aloneTopic    = "bare-loop-alone"
	consumedTopic = "bare-loop-consumed"

	// bareLoopWarmUps is the number of rounds in which the loop's JVM compiles its code.
	bareLoopWarmUps = 3
)

// bareLoop is a running BareLoop.java. It is idle between its rounds.
type bareLoop struct {
	cmd     *exec.Cmd
	input   io.Writer
	results *json.Decoder
}

// startBareLoop starts the target's broker and a bare loop on it, and warms the loop up. The loop ends with the broker.
func startBareLoop(ctx context.Context, t *target) error {
	for _, topic := range []string{aloneTopic, consumedTopic} {
		if err := t.startWithTopic(ctx, topic); err != nil {
			return err
		}
	}

	java, err := javadist.Find(ctx)
	if err != nil {
		return err
	}
	t.bench.jvm = java.JVM

	cmd := exec.CommandContext(ctx, java.Java, "-cp", java.Classpath, "-Duser.home="+t.dir,
		fmt.Sprint("-Dthreads=", clientThreads), fmt.Sprint("-Drate=", clientRate),
		fmt.Sprint("-DleadMillis=", clientLeadIn.Milliseconds()), fmt.Sprint("-DlengthMillis=", clientLength.Milliseconds()),
		filepath.Join(t.bench.root, bareLoopSource), t.cluster.NameServers()[0], aloneTopic, consumedTopic)
	if t.bareLoop, err = newBareLoop(cmd); err != nil {
		return fmt.Errorf("starting the bare loop: %w", err)
	}

	for range bareLoopWarmUps {
		if _, err := t.bareLoop.measure(); err != nil {
			return err
		}
	}

	return nil
}

func newBareLoop(cmd *exec.Cmd) (*bareLoop, error) {
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	results, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &bareLoop{cmd: cmd, input: input, results: json.NewDecoder(results)}, nil
}

// measure runs one round.
func (l *bareLoop) measure() (r clientRound, _ error) {
	if _, err := fmt.Fprintln(l.input); err != nil {
		return r, fmt.Errorf("starting a round of the bare loop: %w", err)
	}
	if err := l.results.Decode(&r); err != nil {
		return r, fmt.Errorf("reading the results of the bare loop: %w", err)
	}
	return r, nil
}

func (l *bareLoop) stop() {
	l.cmd.Process.Kill() //nolint:errcheck // it may have ended with an error, which measure has returned
	l.cmd.Wait()         //nolint:errcheck // it was killed
}
