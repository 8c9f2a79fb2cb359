package profiles

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles/target"
)

// Names in the library.
const (
	DefaultName  = "go-single" // the profile that a run uses when none is named
	ExternalName = "external"  // a running cluster, whose addresses have to be set
)

// Profile describes a cluster. It has the fields of target.Spec.
type Profile target.Spec

func (p *Profile) spec() *target.Spec { return (*target.Spec)(p) }

// Groups returns the number of replicas for each broker name.
func (p *Profile) Groups() map[string]int { return p.spec().Groups() }

// Controllers returns the number of controllers. Without any, masters are not elected.
func (p *Profile) Controllers() int { return p.spec().Controllers() }

// StartsNodes reports whether Start starts the nodes, rather than connect to a cluster that is already running.
func (p *Profile) StartsNodes() bool { return p.Kind.IsStarted() }

// UsesProxy reports whether the load goes through proxies.
func (p *Profile) UsesProxy() bool { return p.namesProxies() || p.Topology().HasProxy }

// NamesOnlyProxies reports whether p has the addresses of proxies, and of no name server.
func (p *Profile) NamesOnlyProxies() bool { return p.namesProxies() && !p.NamesNameServers() }

// namesProxies reports whether p has the addresses of proxies. The endpoints of a system without name servers are brokers.
func (p *Profile) namesProxies() bool { return p.System.HasNameServers() && len(p.Endpoints) > 0 }

// ClientOnly reports whether runs use existing topics and groups, and send only the requests of producers and
// consumers. Admin requests need name servers, so that is the default of a target that has only endpoints.
func (p *Profile) ClientOnly() bool {
	if p.Provision != nil {
		return !*p.Provision
	}
	return p.NamesOnlyProxies()
}

// SetSharedGroups sets allowSharedGroups: the names of groups with commas between them, true for all, or false.
func (p *Profile) SetSharedGroups(list string) error {
	p.SharedGroups = nil
	if list == "false" {
		return nil
	}

	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		if !groupName.MatchString(name) {
			return i18n.Errorf("want the names of consumer groups with commas between them, such as bench,audit")
		}
		p.SharedGroups = append(p.SharedGroups, name)
	}

	return nil
}

var groupName = regexp.MustCompile(`^[\w%|-]+$`) // Java: Validators

var namespacePattern = regexp.MustCompile(`^[A-Za-z0-9_|-]{1,64}$`)

// SetNamespace sets Namespace, or returns an error if topic names cannot begin with it.
func (p *Profile) SetNamespace(name string) error {
	if !namespacePattern.MatchString(name) {
		return i18n.Errorf("%q is not a namespace: use up to 64 letters, digits, - and _", name)
	}
	p.Namespace = name
	return nil
}

// HasJavaNodes reports whether p starts a node on a JVM.
func (p *Profile) HasJavaNodes() bool { return p.Java.Version != "" }

// HasJavaProxy reports whether the profile starts a proxy of Apache RocketMQ.
func (p *Profile) HasJavaProxy() bool {
	return slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return n.IsProxy() && p.spec().KindOf(&n) == Java })
}

// ServesOnlyGRPC reports whether the profile starts Java's proxy in local mode, which forwards no remoting request.
func (p *Profile) ServesOnlyGRPC() bool {
	return slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return n.WithProxy && p.spec().KindOf(&n) == Java })
}

// SetProxySetting sets a key for all proxies, in place of any value that the profile has for it.
func (p *Profile) SetProxySetting(key, value string) error {
	if !p.Topology().HasProxy {
		return i18n.Errorf("profile %s starts no proxy: use one that does, such as go-proxy", p.Name)
	}
	if p.ProxySettings == nil {
		p.ProxySettings = map[string]string{}
	}

	p.ProxySettings[key] = value

	for _, i := range p.spec().WithRole(RoleProxy) {
		delete(p.Nodes[i].Settings, key)
	}

	return p.adapter(Options{}).CheckKey(key, false)
}

// Elects reports whether a replica can replace a master, through controllers or DLedger.
func (p *Profile) Elects() bool {
	return slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return p.spec().Elects(&n) })
}

// UsesHeap reports whether any Java node takes its heap from p.Java, not from its own entry.
func (p *Profile) UsesHeap() bool {
	return slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return p.spec().KindOf(&n) == Java && n.Heap == "" })
}

// maxReplicas bounds the size of a group: a higher number is a typing error.
const maxReplicas = 9

// SetReplicas changes the number of replicas in groups of brokers. It applies to
// entries that have `replicas` in the file.
func (p *Profile) SetReplicas(n int) error {
	if n < 1 || n > maxReplicas {
		return i18n.Errorf("want 1 to %d replicas", maxReplicas)
	}

	var all []NodeSpec
	seen := map[string]bool{}
	for _, spec := range p.Nodes {
		switch {
		case spec.Role != RoleBroker || spec.Entry == "":
			all = append(all, spec)
		case !seen[spec.Entry]:
			seen[spec.Entry] = true
			all = append(all, expandReplicas(spec, n)...)
		}
	}

	if len(seen) == 0 {
		return i18n.Errorf("no broker of profile %s has `replicas`, which need controllers or DLedger: "+
			"use a profile with those, or write its nodes into a file", p.Name)
	}

	p.Nodes = all
	return nil
}

// expandReplicas returns the nodes for an entry, named NAME-1 and so on.
func expandReplicas(n NodeSpec, count int) []NodeSpec {
	n.Entry = cmp.Or(n.Entry, n.Name)
	all := make([]NodeSpec, count)
	for i := range all {
		all[i] = n
		all[i].Name = fmt.Sprintf("%s-%d", n.Entry, i+1)
	}
	return all
}

// Library lists the profiles in the binary, by name.
func Library() []*Profile {
	var all []*Profile
	for _, name := range libraryNames() {
		text, _ := readBuiltIn(name)
		p, err := parse(name, text)
		if err != nil {
			panic(err) // cannot happen: tests parse all embedded files
		}
		all = append(all, p)
	}

	return all
}

// Load reads a profile from a file, or from the library by its name. A name of the library never means
// a file, because a profile can run commands; NAME.yaml means the file if there is one. Errors in
// the file are all reported, each with its line and column.
func Load(nameOrFile string) (*Profile, error) {
	text, file, err := readProfile(nameOrFile)
	if err != nil {
		return nil, err
	}

	p, err := parse(cmp.Or(file, nameOrFile+" (library)"), text)
	if err != nil {
		return nil, err
	}

	p.File = file
	return p, nil
}

// readProfile returns the text of a profile, and its path if it is not from the library.
func readProfile(nameOrFile string) (text []byte, file string, err error) {
	if text, err = readBuiltIn(nameOrFile); err == nil {
		return text, "", nil
	}

	if strings.HasSuffix(nameOrFile, ".conf") || strings.HasSuffix(nameOrFile, ".properties") {
		return nil, "", i18n.Errorf("%s is the configuration of a node, and not a profile: "+
			"write a profile in which a node has `conf: %s`", nameOrFile, nameOrFile)
	}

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
		return nil, "", i18n.Errorf("reading profile: %w", err)
	}

	if text, err = readBuiltIn(name); err == nil {
		return text, "", nil
	}

	return nil, "", i18n.Errorf("there is no profile %q: give the path of a profile file, or one of %s%s",
		nameOrFile, strings.Join(libraryNames(), ", "), didYouMean(nameOrFile, libraryNames()))
}

// library has one YAML file for each built-in profile, under its name.
//
//go:embed library/*.yaml
var library embed.FS

func readBuiltIn(name string) ([]byte, error) { return library.ReadFile("library/" + name + ".yaml") }

func libraryNames() []string {
	names, _ := fs.Glob(library, "library/*.yaml") // sorted
	for i := range names {
		names[i] = strings.TrimSuffix(path.Base(names[i]), ".yaml")
	}
	return names
}

// didYouMean returns the end of an error message that suggests one of the candidates, or "".
func didYouMean(got string, candidates []string) i18n.Message {
	if near := strictyaml.Nearest(got, candidates); near != "" {
		return i18n.Sprintf("; did you mean %s?", near)
	}
	return i18n.None
}
