package profiles

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"rmqbench/profiles/faults"
)

// DefaultName is the profile that a run uses when none is named.
const DefaultName = "go-single"

//go:embed *.yaml
var library embed.FS

// Profile is what a profile file says, with every default filled in.
type Profile struct {
	Name        string
	Description string
	File        string // the file it was read from; empty for a profile of the library
	Kind        Kind
	MaxProcs    int               // processors that each node uses, GOMAXPROCS in Go; 0: all
	Settings    map[string]string // of every broker, with Java's keys
	Java        JavaSettings
	Nodes       []NodeSpec // what to start; of an external target those that can have faults
	NameServers []string   // addresses of an external target
	Cluster     string     // name of the cluster, for an external target with several; empty: the only one
	MaxDisk     int        // percent of the masters' disks that may be in use, for an external target; 0: defaultMaxDisk
	Access      Access     // for every client
}

// JavaSettings say which version of Apache RocketMQ is run, and with which Java options.
type JavaSettings struct {
	Version string   // of RocketMQ, as Maven downloads it
	Heap    string   // -Xms and -Xmx of each broker, "2g"
	Options []string // further JVM options
	Cold    bool     // the nodes are measured as they start, and not warmed up before a run

	VersionRequired bool // the user asked for Version, so ROCKETMQ_HOME must not replace it
}

func (j *JavaSettings) isSet() bool {
	return j.Version != "" || j.Heap != "" || len(j.Options) > 0 || j.Cold
}

// NodeSpec is one node of the topology.
type NodeSpec struct {
	Name     string
	Role     string
	Kind     Kind              // of this node; empty: as the profile's
	Of       string            // name of the entry in the file, if it stands for several replicas; else empty
	Heap     string            // overrides JavaSettings.Heap
	Settings map[string]string // override those of the profile

	Address  string                   // host:port, in an external cluster
	Commands map[faults.Action]string // that make and undo faults there, for the shell: kill, stop, freeze, start, thaw
}

// Group returns the broker name, which all replicas with the same messages share. It is
// empty if the node is not a broker.
func (n *NodeSpec) Group() string {
	switch {
	case n.Role != RoleBroker:
		return ""
	case n.Settings["brokerName"] != "":
		return n.Settings["brokerName"]
	case n.Of != "":
		return n.Of
	}
	return n.Name
}

// Groups returns how many replicas each group of brokers has.
func (p *Profile) Groups() map[string]int {
	all := map[string]int{}
	for i := range p.Nodes {
		if name := p.Nodes[i].Group(); name != "" {
			all[name]++
		}
	}
	return all
}

// Controllers returns the number of controllers. With controllers, masters are elected.
// Without them, the settings decide which brokers are masters, and that never changes.
func (p *Profile) Controllers() int { return len(p.withRole(RoleController)) }

func (p *Profile) withRole(role string) []NodeSpec {
	var all []NodeSpec
	for _, n := range p.Nodes {
		if n.Role == role {
			all = append(all, n)
		}
	}
	return all
}

// kindOf returns the kind of a node.
func (p *Profile) kindOf(n *NodeSpec) Kind {
	if n.Kind != "" {
		return n.Kind
	}
	return p.Kind
}

// runs reports whether any node is of the kind.
func (p *Profile) runs(kind Kind) bool {
	for i := range p.Nodes {
		if p.kindOf(&p.Nodes[i]) == kind {
			return true
		}
	}
	return false
}

// maxReplicas bounds the size of a group: a higher number is a typing error.
const maxReplicas = 9

// SetReplicas changes the number of replicas in groups of brokers. It applies to
// entries that have `replicas` in the file.
func (p *Profile) SetReplicas(n int) error {
	if n < 1 || n > maxReplicas {
		return fmt.Errorf("want 1 to %d replicas", maxReplicas)
	}
	var all []NodeSpec
	seen := map[string]bool{}
	for _, spec := range p.Nodes {
		switch {
		case spec.Role != RoleBroker || spec.Of == "":
			all = append(all, spec)
		case !seen[spec.Of]:
			seen[spec.Of] = true
			all = append(all, spec.replicas(n)...)
		}
	}
	if len(seen) == 0 {
		return fmt.Errorf("no broker of profile %s has `replicas`, which only elected ones can have: take a profile with controllers, or write its nodes into a file", p.Name)
	}
	p.Nodes = all
	return nil
}

// replicas returns n nodes for an entry, named NAME-1 and so on.
func (n NodeSpec) replicas(count int) []NodeSpec {
	if n.Of == "" {
		n.Of = n.Name
	}
	all := make([]NodeSpec, count)
	for i := range all {
		all[i] = n
		all[i].Name = fmt.Sprintf("%s-%d", n.Of, i+1)
	}
	return all
}

// Library lists the profiles in the binary, by name.
func Library() []*Profile {
	names, _ := fs.Glob(library, "*.yaml")
	sort.Strings(names)
	var all []*Profile
	for _, name := range names {
		text, err := library.ReadFile(name)
		if err != nil {
			panic(err) // cannot happen: the file is embedded
		}
		p, err := parse(name, text)
		if err != nil {
			panic(err) // cannot happen: tests parse all embedded files
		}
		all = append(all, p)
	}
	return all
}

// Load reads a profile from a file, or from the library by its name. If there is a file
// NAME.yaml in the working folder, Load takes that instead of the library's. The error
// lists every mistake with its line and column.
func Load(nameOrFile string) (*Profile, error) {
	text, file, err := read(nameOrFile)
	if err != nil {
		return nil, err
	}
	label := file
	if label == "" {
		label = nameOrFile + " (library)"
	}
	p, err := parse(label, text)
	if err != nil {
		return nil, err
	}
	p.File = file
	if ca := p.Access.CA; ca != "" && !filepath.IsAbs(ca) {
		p.Access.CA = filepath.Join(filepath.Dir(file), ca)
	}
	return p, nil
}

// read returns the text of a profile, and its path if it is not from the library.
func read(nameOrFile string) (text []byte, file string, err error) {
	name := strings.TrimSuffix(strings.TrimSuffix(nameOrFile, ".yaml"), ".yml")
	file = nameOrFile
	isPath := strings.ContainsRune(file, '/')
	if !isPath && file == name {
		file += ".yaml"
	}
	text, err = os.ReadFile(file)
	switch {
	case err == nil:
		return text, file, nil
	case isPath || !errors.Is(err, fs.ErrNotExist):
		return nil, "", fmt.Errorf("reading profile: %w", err)
	}
	if text, err = library.ReadFile(name + ".yaml"); err == nil {
		return text, "", nil
	}
	return nil, "", unknownProfile(nameOrFile)
}

func unknownProfile(name string) error {
	names, _ := fs.Glob(library, "*.yaml")
	for i := range names {
		names[i] = strings.TrimSuffix(names[i], ".yaml")
	}
	hint := ""
	if near := Nearest(name, names); near != "" {
		hint = fmt.Sprintf(" Did you mean %s?", near)
	}
	return fmt.Errorf("there is no profile %q: give the path of a profile file, or one of %s.%s",
		name, strings.Join(names, ", "), hint)
}

// SetHeap changes the heap of the brokers, "2g" or "512m".
func (j *JavaSettings) SetHeap(s string) error {
	if !heapForm.MatchString(s) {
		return fmt.Errorf("%q is not a heap size such as 2g or 512m", s)
	}
	j.Heap = s
	return nil
}

// UsesHeap reports whether any Java node takes its heap from JavaSettings, not from its own entry.
func (p *Profile) UsesHeap() bool {
	return slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return p.kindOf(&n) == Java && n.Heap == "" })
}

// SetVersion changes the version of RocketMQ, "5.3.3".
func (j *JavaSettings) SetVersion(s string) error {
	if !versionForm.MatchString(s) {
		return fmt.Errorf("%q is not a version such as 5.3.3", s)
	}
	j.Version, j.VersionRequired = s, true
	return nil
}
