package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The published samples and their page, relative to the top of the repository.
const (
	dataFile       = "docs/bench.json"
	benchmarksPage = "docs/internals/benchmarks.md"
)

// dataset is the content of dataFile: the stages that were measured, by name.
type dataset map[string]stageRecord

// stageRecord is one measurement of all rows of a stage.
type stageRecord struct {
	provenance
	Commit   string        `json:"commit"` // of refbroker and of this program
	JVM      string        `json:"jvm"`
	Heap     string        `json:"heap"`          // of each Java broker and proxy, unless a row sets it
	Duration time.Duration `json:"durationNanos"` // of one measurement
	// Remark is a line that is added by hand when the method changes after the measurement.
	Remark  string                         `json:"remark,omitempty"`
	Samples map[string]map[string][]sample `json:"samples"` // by row and target, in the order of the rounds
}

// lines returns a line for each row of the stages. That of a row which was not measured has no samples.
func (d dataset) lines(all []stage) (lines []line) {
	for _, s := range all {
		for _, r := range s.rows {
			lines = append(lines, line{r, d[s.name].Samples[r.name]})
		}
	}
	return lines
}

// due returns the stages that have a row which matches one of the patterns or, without patterns, one that is not measured.
func (d dataset) due(all []stage, patterns string) ([]stage, error) {
	chosen, err := choose(all, patterns)
	return slices.DeleteFunc(slices.Clone(all), func(s stage) bool {
		if patterns == "" {
			return !slices.ContainsFunc(s.rows, func(r row) bool {
				_, measured := d[s.name].Samples[r.name]
				return !measured
			})
		}
		return !slices.ContainsFunc(chosen, func(c stage) bool { return c.name == s.name })
	}), err
}

// publish implements `bench page`. It saves the data and the pages after each stage, and goes on after one that fails.
func publish(ctx context.Context, o options) (failed error) {
	if o.binary || o.old != "" || o.pprof != "" || len(o.java) == 0 {
		return errors.New("the pages compare refbroker with Java, on JSON headers: leave out -binary, -old, -pprof and an empty -java")
	}

	b, err := newBench(ctx, o)
	if err != nil {
		return err
	}
	defer b.close()

	data, err := readJSON[dataset](filepath.Join(b.root, dataFile), "remove it to measure everything again")
	if errors.Is(err, fs.ErrNotExist) {
		data = dataset{}
	} else if err != nil {
		return err
	}

	due, err := data.due(stages, o.rows)
	if err != nil {
		return err
	}
	if len(due) == 0 {
		return data.save(b.root)
	}

	commit, err := b.commit(ctx)
	if err != nil {
		return err
	}

	for i := 0; i < len(due) && ctx.Err() == nil; i++ {
		record, err := b.recordStage(ctx, &due[i])
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s failed: %v\n", due[i].name, err)
			failed = errors.Join(failed, fmt.Errorf("%s: %w", due[i].name, err))
			continue
		}

		record.Commit = commit
		data[due[i].name] = record
		if err := data.save(b.root); err != nil {
			return errors.Join(failed, err)
		}

		fmt.Fprintf(os.Stderr, "%s is saved, after %s\n", due[i].name, record.To.Sub(record.From))
		fmt.Print(formatResults(data.lines(due[i : i+1])))
	}

	return cmp.Or(failed, ctx.Err())
}

// recordStage measures a stage.
func (b *bench) recordStage(ctx context.Context, s *stage) (r stageRecord, err error) {
	brokers := b.brokers(s)
	java, err := brokers[len(brokers)-1].profile()
	if err != nil {
		return r, err
	}

	r.addMeasurement(time.Now().UTC().Truncate(time.Second), b.machine)
	lines, err := b.runStage(ctx, s)
	r.addMeasurement(time.Now().UTC().Truncate(time.Second), b.machine)
	r.JVM = b.jvm
	r.Heap = java.Java.Heap
	r.Duration = b.duration

	r.Samples = map[string]map[string][]sample{}
	for _, l := range lines {
		r.Samples[l.row.name] = l.samples
	}

	return r, err
}

// commit returns the commit of the working tree, and says if its Go files differ from it.
func (b *bench) commit(ctx context.Context) (string, error) {
	commit, err := output(ctx, b.root, "git", "rev-parse", "--short=8", "HEAD")
	if err != nil {
		return "", err
	}

	changes, err := output(ctx, b.root, "git", "status", "--porcelain", "--", "*.go")
	if changes != "" {
		commit += "-dirty"
	}
	return commit, err
}

// save writes the data, and everything that is generated from it, below the top of the repository.
func (d dataset) save(root string) error {
	if err := writeJSON(filepath.Join(root, dataFile), d); err != nil {
		return err
	}
	files, err := d.generate(os.DirFS(root), stages)
	return errors.Join(err, replaceFiles(root, files))
}

// generate returns the content of each file that shows the data, by its name in the repository.
func (d dataset) generate(repository fs.FS, all []stage) (map[string]string, error) {
	p := pages{d, d.lines(all)}
	parts := map[string]string{"rows": p.rows(), "growth": p.growth(), "client": p.client(), "circumstances": p.circumstances()}
	files, err := replaceParts(repository, map[string]map[string]string{benchmarksPage: parts})
	if err != nil {
		return nil, err
	}
	maps.Copy(files, p.plots())
	return files, nil
}
