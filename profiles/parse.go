package profiles

import (
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/secret"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

// parse reads a profile. It reports every unknown key, wrong type and impossible value, not only
// the first. name is the file's name in messages.
func parse(name string, text []byte) (*Profile, error) {
	d := &decoder{
		Reader:  strictyaml.Reader{Noun: i18n.Sprintf("profile"), Minimum: i18n.Sprintf("a name, a kind and nodes"), Scripts: true},
		profile: &Profile{Settings: map[string]string{}},
		dir:     filepath.Dir(name),
	}

	keys := strictyaml.TopKeys(text)
	if slices.Contains(keys, "producerRate") || slices.Contains(keys, "phases") {
		return nil, i18n.Errorf("%s is a workload, not a profile: name it without %s", name, option.Profile)
	}

	if slices.Contains(keys, "driverClass") {
		(&ombDecoder{decoder: d, root: d.ParseLenient(name, text)}).decode()
	} else if root := d.ParseFile(name, text); root != nil {
		d.decodeSection(root, "")
		if d.ErrorCount() == 0 {
			d.checkProfile(root)
		}
	}

	if errs := d.Errors(); errs != nil {
		return nil, errors.Join(errs.Unwrap()...)
	}
	return d.profile, nil
}

type decoder struct {
	strictyaml.Reader
	profile *Profile
	dir     string // of the profile's file
}

type yamlNode = strictyaml.Node

// decodeSection decodes the mapping whose keys begin with prefix: the whole file, or a section such as "java.".
func (d *decoder) decodeSection(n *yamlNode, prefix string) {
	d.checkKeys(n, keyNamesBelow(prefix))

	decoded := map[string]bool{}
	for _, k := range keys {
		rest, isBelow := strings.CutPrefix(k.path, prefix)
		name, _, isSection := strings.Cut(rest, ".")
		value := n.Get(name)
		if !isBelow || value == nil || decoded[name] {
			continue
		}

		decoded[name] = true
		if isSection {
			d.decodeSection(value, prefix+name+".")
		} else {
			d.decodeKey(k, value)
		}
	}
}

func (d *decoder) decodeKey(k key, n *yamlNode) {
	if k.decode != nil {
		k.decode(d, n)
		return
	}

	var value string
	switch k.form {
	case textForm:
		value = d.readText(n)
	case boolForm:
		value = strconv.FormatBool(d.readBool(n))
	case pathForm:
		value = d.readPath(n)
	}

	if err := k.set(d.profile, value); err != nil {
		d.failf(n, "%v", err)
	}
}

func (d *decoder) decodeSystem(n *yamlNode) {
	if system := System(d.readChoice(n, systemNames()...)); systems[system].newAdapter != nil {
		d.profile.System = system
	}
}

func (d *decoder) decodeKind(n *yamlNode) {
	d.profile.Kind = Kind(d.readChoice(n, append(d.startedKinds(), string(External))...))
}

func (d *decoder) decodeClientOptions(n *yamlNode) {
	for _, e := range d.readEntries(n) {
		d.profile.SetClientOption(e.Key, d.readText(e.Value))
	}
}

func (d *decoder) decodeJavaOptions(n *yamlNode) {
	for _, item := range d.readItems(n) {
		d.profile.Java.Options = append(d.profile.Java.Options, d.readText(item))
	}
}

func (d *decoder) decodeNodes(n *yamlNode) {
	for _, item := range d.readItems(n) {
		d.profile.Nodes = append(d.profile.Nodes, d.decodeNode(item)...)
	}
}

func (d *decoder) decodeReplicas(n *yamlNode) {
	if err := startedTarget.checkKey("replicas", d.profile); err != nil {
		d.failf(n, "%v", err)
		return
	}
	d.readChecked(n, d.profile.setReplicaCount)
}

// startedKinds returns the kinds that a node of the profile's system can have.
func (d *decoder) startedKinds() (names []string) {
	for _, kind := range systems[d.profile.System].kinds {
		names = append(names, string(kind))
	}
	return names
}

// decodeNode decodes an entry of nodes, and returns one node for each of its replicas.
func (d *decoder) decodeNode(n *yamlNode) []NodeSpec {
	spec := NodeSpec{}
	replicas := 0
	fields := map[string]func(*yamlNode){
		"name":     func(n *yamlNode) { spec.Name = d.readName(n) },
		"role":     func(n *yamlNode) { spec.Role = d.readChoice(n, RoleNameServer, RoleBroker, RoleController, RoleProxy) },
		"kind":     func(n *yamlNode) { spec.Kind = Kind(d.readChoice(n, d.startedKinds()...)) },
		"heap":     func(n *yamlNode) { spec.Heap = d.readChecked(n, new(target.JavaSettings).SetHeap) },
		"settings": func(n *yamlNode) { spec.Settings = d.readSettings(n, false) },
		"proxy":    func(n *yamlNode) { spec.WithProxy = d.readBool(n) },
		"conf":     func(n *yamlNode) { spec.Conf = d.readPath(n) },
		"address":  func(n *yamlNode) { spec.Address = d.readChecked(n, CheckAddress) },
		"replicas": func(n *yamlNode) {
			replicas = d.readCount(n)
			if replicas < 1 || replicas > maxReplicas {
				d.failf(n, "want 1 to %d replicas", maxReplicas)
				replicas = 1
			}
		},
	}

	for _, a := range []faults.Action{faults.Kill, faults.Stop, faults.Freeze, faults.Start, faults.Thaw} {
		fields[string(a)] = func(n *yamlNode) {
			if spec.Commands == nil {
				spec.Commands = map[faults.Action]string{}
			}
			spec.Commands[a] = d.readText(n)
		}
	}

	d.checkKeys(n, slices.Sorted(maps.Keys(fields)))
	for _, e := range n.Entries {
		if decode := fields[e.Key]; decode != nil {
			decode(e.Value)
		}
	}

	if spec.Name == "" || spec.Role == "" {
		d.failf(n, "a node needs a name and a role")
	}
	if replicas == 0 {
		return []NodeSpec{spec}
	}
	if spec.Role == RoleNameServer {
		d.failf(n, "replicas: applies only to brokers, controllers and proxies; name servers are independent of each other")
	}

	return expandReplicas(spec, replicas)
}

// checkProfile reports the errors that involve more than one value.
func (d *decoder) checkProfile(root *yamlNode) {
	p := d.profile
	if p.Name == "" || p.Kind == "" {
		d.failf(root, "a profile needs a name and a kind (go, java or external)")
		return
	}
	if err := p.CheckOtherSystem(); err != nil {
		d.failf(root, "%v", err)
		return
	}

	c := profileChecker{decoder: d, root: root}
	names := map[string]bool{}
	for _, n := range p.Nodes {
		c.failIf(names[n.Name], "two nodes are called %s", n.Name)
		names[n.Name] = true
	}

	p.kind().checkFile(c)
}

// profileChecker reports errors that belong to no single value, at the beginning of the file.
type profileChecker struct {
	decoder *decoder
	root    *yamlNode
}

func (c profileChecker) failIf(isWrong bool, format string, args ...any) {
	if isWrong {
		c.decoder.failf(c.root, format, args...)
	}
}

func (p *Profile) hasJavaKeys() bool {
	return p.Java.Version != "" || p.Java.Heap != "" || len(p.Java.Options) > 0
}

// failf reports an error at a node or, for a mapping, at its first key.
func (d *decoder) failf(n *yamlNode, format string, args ...any) {
	at := n.At
	if len(n.Entries) > 0 {
		at = n.Entries[0].At
	}
	d.Report(at, "", i18n.Sprintf(format, args...), i18n.None)
}

func (d *decoder) readEntries(n *yamlNode) []strictyaml.Entry {
	if n.Kind != strictyaml.Mapping && n.Kind != strictyaml.Null {
		d.failf(n, "want keys and values here")
	}
	return n.Entries
}

// checkKeys reports the keys of a mapping that are not among the known ones.
func (d *decoder) checkKeys(n *yamlNode, known []string) {
	for _, e := range d.readEntries(n) {
		if !slices.Contains(known, e.Key) {
			d.Report(e.At, "", i18n.Sprintf("unknown key %q%s", e.Key, didYouMean(e.Key, known)), i18n.None)
		}
	}
}

func (d *decoder) readItems(n *yamlNode) []*yamlNode {
	if n.Kind != strictyaml.List {
		d.failf(n, "want a list here")
	}
	return n.Items
}

// readAddresses passes a list of addresses, or a single text, to set in the form of --set.
func (d *decoder) readAddresses(n *yamlNode, set func(string) error) {
	items := []*yamlNode{n}
	if n.Kind != strictyaml.Scalar {
		items = d.readItems(n)
	}

	// Each item is tried alone first, so that an error has its position.
	var texts []string
	before := d.ErrorCount()
	for _, item := range items {
		texts = append(texts, d.readChecked(item, set))
	}

	if len(texts) > 1 && d.ErrorCount() == before {
		if err := set(strings.Join(texts, ";")); err != nil {
			d.failf(n, "%v", err)
		}
	}
}

func (d *decoder) readBool(n *yamlNode) bool { return d.readChoice(n, "true", "false") == "true" }

func (d *decoder) readText(n *yamlNode) string {
	if n.Kind != strictyaml.Scalar {
		d.failf(n, "want a single value here; a value with : or - in it needs quotes")
	}
	return n.Text
}

// readPath returns the path of a file that is given relative to the profile.
func (d *decoder) readPath(n *yamlNode) string {
	if path := d.readText(n); path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(d.dir, n.Text)
}

// readChecked returns a scalar, and reports the error that check returns for it.
func (d *decoder) readChecked(n *yamlNode, check func(string) error) string {
	if err := check(d.readText(n)); err != nil {
		d.failf(n, "%v", err)
	}
	return n.Text
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]*$`)

func (d *decoder) readName(n *yamlNode) string {
	if !namePattern.MatchString(d.readText(n)) {
		d.failf(n, "%q is not a name: use letters, digits, - and _", secret.ConcealText(n.Text))
	}
	return n.Text
}

func (d *decoder) readChoice(n *yamlNode, allowed ...string) string {
	if !slices.Contains(allowed, d.readText(n)) {
		d.failf(n, "%q is not one of %s%s", secret.ConcealText(n.Text), strings.Join(allowed, ", "), didYouMean(n.Text, allowed))
	}
	return n.Text
}

func (d *decoder) readCount(n *yamlNode) int {
	v, err := strconv.Atoi(d.readText(n))
	if err != nil || v < 0 {
		d.failf(n, "want a whole number, 0 or more")
	}
	return v
}

func (d *decoder) readSettings(n *yamlNode, allBrokers bool) map[string]string {
	settings := map[string]string{}
	for _, e := range d.readEntries(n) {
		if err := d.profile.adapter(Options{}).CheckKey(e.Key, allBrokers); err != nil {
			d.Report(e.At, "", i18n.MessageOf(err), i18n.None)
		}
		settings[e.Key] = d.readText(e.Value)
	}
	return settings
}
