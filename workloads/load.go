// Package workloads reads the workload language. It parses a YAML file strictly and
// turns it into a Plan, which is pure data. The binary contains a library of workloads.
// docs/workloads.md describes the language.
//
// # Files of the package
//
// From a file to a plan:
//
//	library.go      the workloads in the binary; source.go: files, and those that they extend
//	text.go         the YAML, which becomes a tree of nodes, tree.go; vars.go and set.go change values in it
//	schema.go       which keys there are; decode.go reads them
//	errors.go       mistakes, with their place; suggest.go guesses what was meant
//	units.go        quantities
//	plan.go         the plan: pure data
//
// Sections of a workload:
//
//	sections.go     topics and what belongs to the whole
//	producers.go    producer groups; keys.go: their keys, bodies.go: their bodies
//	consumers.go    consumer groups
//	phases.go       phases; arrivals.go: their load, with shapes.go and trace.go
//	events.go       events; repeat.go: when they happen, faults.go: those of nodes
//	threshold.go    thresholds; subject.go: what they are about, demand.go: those of the command line
//	check.go        mistakes that only show in the whole
//
// What others ask a plan:
//
//	needs.go        what driver and target have to offer
//	summary.go      it in words, with describe.go; curve.go: its arrivals as a drawing
//	warmup.go       the load that makes Java nodes fast first
package workloads

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"path/filepath"
	"strings"

	"rmqbench/profiles/strictyaml"
)

type (
	// Errors is the error for a workload with errors in its files or in Options.Set.
	Errors = strictyaml.Errors
	// Error is one of Errors.
	Error = strictyaml.Error
)

// Options change how a workload is loaded.
type Options struct {
	Set []string // "path=value": each replaces a value of the file, or adds one
	Dir string   // the folder for relative names; empty: the working directory
	// CheckSQL returns in one line why brokers would refuse an SQL92 expression. If it
	// is nil, expressions are not checked before the run.
	CheckSQL func(expression string) error
}

// Load finds and reads the workload called name. If there is a file of that name, Load
// takes it. Otherwise it takes the entry of the library with the same base name, with
// or without ".yaml".
//
// If there are mistakes in the file or in Set, the error is an *Errors with all of
// them. Other errors mean that the file could not be found or opened.
func Load(name string, opt Options) (*Plan, error) {
	src, text, err := findWorkload(name, opt.Dir)
	if err != nil {
		return nil, err
	}
	return load(src, text, opt)
}

// Parse reads a workload from text. file is its name in messages and results. The
// workload is named after it, without folder and extension, unless the text has a name.
// Other files that the text names are relative to the folder of file.
func Parse(file string, text []byte, set []string) (*Plan, error) {
	return load(fileSource(file, file), text, Options{Set: set})
}

func load(src *source, text []byte, opt Options) (*Plan, error) {
	d := &decoder{
		Reader:   strictyaml.Reader{Noun: "workload", Minimum: "`phases:` with one phase", Sets: opt.Set},
		checkSQL: opt.CheckSQL, plan: &Plan{File: src.name, Set: opt.Set, Name: baseName(src.name)},
	}
	root := d.readSource(src, text)
	if root != nil {
		d.applySets(root)
		d.substituteVariables(root)
		d.readWorkload(root)
		d.checkPlan(root)
	}
	if errs := d.Errors(); errs != nil {
		return nil, errs
	}
	d.plan.Text = string(text)
	if len(opt.Set) > 0 || d.rewritten {
		d.plan.Text = root.YAML()
	}
	sum := sha256.Sum256([]byte(d.plan.Text))
	d.plan.SHA256, d.plan.FilesSHA256 = hex.EncodeToString(sum[:]), d.plan.hashFiles()
	return d.plan, nil
}

// hashFiles returns a hash of the data that the workload takes from other files; "" if
// it takes none.
func (p *Plan) hashFiles() string {
	sum := sha256.New()
	none := hex.EncodeToString(sum.Sum(nil))
	w := bufio.NewWriterSize(sum, 64<<10) // it cannot fail: a hash returns no errors
	for _, ph := range p.Phases {
		for _, a := range ph.Arrivals {
			for _, t := range a.Times {
				_, _ = w.Write(binary.LittleEndian.AppendUint64(w.AvailableBuffer(), uint64(t)))
			}
		}
	}
	for _, producer := range p.Producers {
		_, _ = w.Write(producer.Content.Data)
	}
	_ = w.Flush()
	if all := hex.EncodeToString(sum.Sum(nil)); all != none {
		return all
	}
	return ""
}

// baseName returns the file's name without folder and extension, with only characters
// that the names of files and topics may have.
func baseName(file string) string {
	base := filepath.Base(filepath.ToSlash(file))
	base = strings.TrimSuffix(strings.TrimSuffix(base, ".yaml"), ".yml")
	name := strings.Map(func(r rune) rune {
		if r < 128 && plainName.MatchString("x"+string(r)) {
			return r
		}
		return '-'
	}, base)
	name = strings.Trim(name, "-_")
	if len(name) > 64 {
		name = name[:64]
	}
	if name == "" {
		return "workload"
	}
	return name
}
