// Package language implements the workload language, which docs/reference/workloads.md describes. It compiles a YAML
// file, with the traces and bodies that it names, to a workloads.Plan. It also translates workloads of the OpenMessaging
// Benchmark, and finds those of the built-in library.
//
// Load parses the file and those that it extends (package strictyaml), applies --set, substitutes variables,
// decodes each section, and checks the plan as a whole. It reports all errors at once, each with its position.
// The allowed keys and words come from the embedded JSON Schema, so that editors and Load agree: a new key is
// added to workload.schema.json and to the read method of its section.
//
// The same text and seed always give the same Plan. All functions are safe for concurrent use.
package language

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
)

type (
	// Errors is the error for a workload with errors in its files or in Options.Set.
	Errors = strictyaml.Errors
	// Error is one of Errors.
	Error = strictyaml.Error
)

// Options change how a workload is loaded.
type Options struct {
	Set setting.List // each replaces a value of the file, or adds one
	Dir string       // the directory for relative names; empty: the working directory
	// CheckSQL returns a one-line error if brokers would reject an SQL92 expression. If it is nil, only quotes
	// and parentheses are checked.
	CheckSQL  func(expression string) error
	Producers ProducerDefaults
	// Suggest may return a better hint for a setting whose path the workload does not have, because it knows the keys of
	// other scopes. own is the workload's most similar path, or "". Suggest may be nil.
	Suggest func(path, own string) i18n.Message

	portable bool // the paths in a translated workload are absolute
}

// ProducerDefaults are client settings that come with a target. They apply to each producer group that does not set
// them and can be combined with them. They are not part of Plan.Text, so that targets can be compared. 0 means none.
type ProducerDefaults struct {
	MaxInFlight  int
	CompressFrom int           // groups with at least this mean size in bytes use zlib, from this size on
	Delay        time.Duration // messages are timer messages, and drains are that much longer
	Linger       time.Duration // groups of plain messages collect batches for this long; see AutoBatch
}

// Load reads the workload file with this name, with or without ".yaml". If there is no such file, it reads the
// workload of the library with the same base name. A name of the library without ".yaml" never means a file.
//
// A workload of the OpenMessaging Benchmark is recognised by its keys, and translated.
//
// Errors in the file or in Set are returned together as an *Errors. Other errors mean that the file could not
// be found (*NotFoundError) or read.
func Load(name string, opt Options) (*workloads.Plan, error) {
	src, text, err := findWorkload(name, opt.Dir)
	if err != nil {
		return nil, err
	}
	return compileSource(src, text, opt)
}

// Parse reads a workload from text. file is its name in messages and results, and the default for its name.
// Paths in the text are relative to the directory of file.
func Parse(file string, text []byte, set setting.List) (*workloads.Plan, error) {
	return compileSource(fileSource(file, file), text, Options{Set: set})
}

// compileSource compiles the text of a workload. The steps are those of the package comment.
func compileSource(src *source, text []byte, opt Options) (*workloads.Plan, error) {
	d := &decoder{
		Reader: strictyaml.Reader{
			Noun:       i18n.Sprintf("workload"),
			Minimum:    i18n.Sprintf("`phases:` with one phase"),
			Sets:       opt.Set,
			ShowValues: true,
		},
		checkSQL: opt.CheckSQL,
		suggest:  opt.Suggest,
		portable: opt.portable,
		defaults: opt.Producers,
		paths:    map[*node]string{},
		plan:     &workloads.Plan{File: src.name, Name: baseName(cmp.Or(src.entry, src.name))},
	}

	for _, s := range opt.Set {
		d.plan.Set = append(d.plan.Set, s.Concealed().String())
	}

	root := d.readSource(src, text)
	if root != nil {
		d.applySets(root, false)
		d.substituteVariables(root)
		d.readWorkload(root)
		d.checkPlan(root)
	}

	if errs := d.Errors(); errs != nil {
		return nil, errs
	}

	d.addDefaultThresholds()

	// A text that was used as it is keeps its comments and layout.
	d.plan.Text = string(text)
	if d.omb {
		d.plan.Text = d.ombHeader() + root.YAML()
	} else if len(opt.Set) > 0 || d.rewritten {
		d.plan.Text = root.YAML()
	}

	sum := sha256.Sum256([]byte(d.plan.Text))
	d.plan.SHA256 = hex.EncodeToString(sum[:])
	d.plan.FilesSHA256 = hashFiles(d.plan)
	return d.plan, nil
}

// hashFiles returns a hash of the data that the workload takes from other files; "" if
// it takes none.
func hashFiles(p *workloads.Plan) string {
	sum := sha256.New()
	none := hex.EncodeToString(sum.Sum(nil))

	w := bufio.NewWriterSize(sum, 64<<10) // it cannot fail: a hash returns no errors
	for _, ph := range p.Phases {
		for _, a := range ph.Arrivals {
			for _, t := range a.Times {
				_, _ = w.Write(binary.LittleEndian.AppendUint64(w.AvailableBuffer(), uint64(t)))
			}
			if a.Recorded {
				_ = json.NewEncoder(w).Encode(a.Rate)
			}
		}
	}

	for _, producer := range p.Producers {
		c := &producer.Content
		_, _ = w.Write(c.Data)
		if c.Path != "" {
			_, _ = w.WriteString(c.Template)
		}
		for _, r := range c.Records {
			_ = json.NewEncoder(w).Encode(r)
		}
	}

	_ = w.Flush()
	if all := hex.EncodeToString(sum.Sum(nil)); all != none {
		return all
	}
	return ""
}

// baseName returns the file's name without directory and extension, reduced to the characters that file names
// and topics may have.
func baseName(file string) string {
	base := filepath.Base(filepath.ToSlash(file))
	return cmp.Or(ReduceName(strings.TrimSuffix(strings.TrimSuffix(base, ".yaml"), ".yml")), "workload")
}
