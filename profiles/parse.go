package profiles

import (
	"errors"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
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
		return nil, i18n.Errorf("%s is a workload, not a profile: name it without --profile", name)
	}

	if slices.Contains(keys, "driverClass") {
		(&ombDecoder{decoder: d, root: d.ParseLenient(name, text)}).decode()
	} else if root := d.ParseFile(name, text); root != nil {
		d.decodeProfile(root)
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

type (
	yamlNode = strictyaml.Node
	// fields has a decoding function for each key of a mapping.
	fields map[string]func(*yamlNode)
)

func (d *decoder) decodeProfile(root *yamlNode) {
	p := d.profile
	if n := root.Get("system"); n != nil { // first, because it selects the adapter that checks the settings
		if system := System(d.choice(n, systemNames()...)); systems[system].newAdapter != nil {
			p.System = system
		}
	}

	if n := root.Get("kind"); n != nil {
		p.Kind = Kind(d.choice(n, append(d.startedKinds(), string(External))...))
	}

	d.mapping(root, fields{
		"system":      func(*yamlNode) {},
		"kind":        func(*yamlNode) {},
		"name":        func(n *yamlNode) { p.Name = d.name(n) },
		"description": func(n *yamlNode) { p.Description = d.text(n) },
		"maxProcs":    func(n *yamlNode) { p.MaxProcs = d.count(n) },
		"settings":    func(n *yamlNode) { p.Settings = d.settings(n, true) },
		"proxy":       func(n *yamlNode) { p.ProxySettings = d.settings(n, false) },
		"java": func(n *yamlNode) {
			d.mapping(n, fields{
				"version": func(n *yamlNode) { p.Java.Version = d.checked(n, new(target.JavaSettings).SetVersion) },
				"heap":    func(n *yamlNode) { d.checked(n, p.Java.SetHeap) },
				"warmUp":  func(n *yamlNode) { p.Java.Cold = d.choice(n, "true", "false") == "false" },
				"options": d.each(func(n *yamlNode) { p.Java.Options = append(p.Java.Options, d.text(n)) }),
			})
		},
		"nodes":     d.each(func(n *yamlNode) { p.Nodes = append(p.Nodes, d.decodeNode(n)...) }),
		"namesrv":   d.each(func(n *yamlNode) { p.NameServers = append(p.NameServers, d.checked(n, CheckAddress)) }),
		"endpoint":  d.each(func(n *yamlNode) { p.Endpoints = append(p.Endpoints, d.checked(n, CheckAddress)) }),
		"cluster":   func(n *yamlNode) { p.Cluster = d.text(n) },
		"maxDisk":   func(n *yamlNode) { d.checked(n, p.SetMaxDisk) },
		"accessKey": func(n *yamlNode) { p.Access.AccessKey = d.text(n) },
		"secretKey": func(n *yamlNode) { p.Access.SecretKey = d.text(n) },
		"tls":       func(n *yamlNode) { p.Access.TLS = d.choice(n, "true", "false") == "true" },
		"tlsCA":     func(n *yamlNode) { p.Access.CA = d.path(n) },
		"tlsCert":   func(n *yamlNode) { p.Access.Cert = d.path(n) },
		"tlsKey":    func(n *yamlNode) { p.Access.Key = d.path(n) },
		"acl":       func(n *yamlNode) { p.ACL = d.path(n) },
		"namespace": func(n *yamlNode) { d.checked(n, p.SetNamespace) },
		"provision": func(n *yamlNode) { p.Provision = new(d.choice(n, "true", "false") == "true") },

		"client": func(n *yamlNode) {
			for _, e := range d.entries(n) {
				p.SetClientOption(e.Key, d.text(e.Value))
			}
		},
		"pods": func(n *yamlNode) {
			d.mapping(n, fields{
				"selector":  func(n *yamlNode) { d.checked(n, p.SetPodSelector) },
				"namespace": func(n *yamlNode) { p.Pods.Namespace = d.text(n) },
			})
		},
		"allowSharedGroups": func(n *yamlNode) { d.checked(n, p.SetSharedGroups) },
	})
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
	known := fields{
		"name":     func(n *yamlNode) { spec.Name = d.name(n) },
		"role":     func(n *yamlNode) { spec.Role = d.choice(n, RoleNameServer, RoleBroker, RoleController, RoleProxy) },
		"kind":     func(n *yamlNode) { spec.Kind = Kind(d.choice(n, d.startedKinds()...)) },
		"heap":     func(n *yamlNode) { spec.Heap = d.checked(n, new(target.JavaSettings).SetHeap) },
		"settings": func(n *yamlNode) { spec.Settings = d.settings(n, false) },
		"proxy":    func(n *yamlNode) { spec.WithProxy = d.choice(n, "true", "false") == "true" },
		"conf":     func(n *yamlNode) { spec.Conf = d.path(n) },
		"address":  func(n *yamlNode) { spec.Address = d.checked(n, CheckAddress) },
		"replicas": func(n *yamlNode) {
			replicas = d.count(n)
			if replicas < 1 || replicas > maxReplicas {
				d.failf(n, "want 1 to %d replicas", maxReplicas)
				replicas = 1
			}
		},
	}

	for _, a := range []faults.Action{faults.Kill, faults.Stop, faults.Freeze, faults.Start, faults.Thaw} {
		known[string(a)] = func(n *yamlNode) {
			if spec.Commands == nil {
				spec.Commands = map[faults.Action]string{}
			}
			spec.Commands[a] = d.text(n)
		}
	}

	d.mapping(n, known)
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
	failIf := func(wrong bool, format string, args ...any) {
		if wrong {
			d.failf(root, format, args...)
		}
	}

	if p.Name == "" || p.Kind == "" {
		d.failf(root, "a profile needs a name and a kind (go, java or external)")
		return
	}
	if err := p.CheckOtherSystem(); err != nil {
		d.failf(root, "%v", err)
		return
	}

	names := map[string]bool{}
	nodeAt := map[string]string{}
	for _, n := range p.Nodes {
		failIf(names[n.Name], "two nodes are called %s", n.Name)
		names[n.Name] = true

		if p.StartsNodes() {
			failIf(n.Address != "" || len(n.Commands) > 0, "node %s: an address and commands apply only to kind external", n.Name)
			failIf(n.Heap != "" && p.spec().KindOf(&n) != Java, "node %s: heap applies only to kind java", n.Name)
			continue
		}

		failIf(n.Address == "", "node %s: an external profile starts no nodes: "+
			"give the address of a running one, or set kind to go or java", n.Name)

		// A fault could be injected into the wrong one of two nodes with the same address.
		failIf(n.Address != "" && nodeAt[n.Address] != "", "nodes %s and %s have the same address, %s", nodeAt[n.Address],
			n.Name, n.Address)
		nodeAt[n.Address] = n.Name
		failIf(n.Heap != "" || n.Kind != "" || n.Entry != "" || len(n.Settings) > 0 || n.WithProxy || n.Conf != "",
			"node %s: in an external profile a node has only a name, a role, an address and commands", n.Name)

		for _, a := range []faults.Action{faults.Kill, faults.Stop, faults.Freeze} {
			undo := undoCommand(a)
			failIf(n.Commands[a] != "" && n.Commands[undo] == "", "node %s: %s needs a command %s, which undoes it", n.Name, a, undo)
		}
	}

	hasJava := p.Java.Version != "" || p.Java.Heap != "" || len(p.Java.Options) > 0 || p.Java.Cold
	if !p.StartsNodes() {
		failIf(len(p.Settings)+len(p.ProxySettings) > 0 || p.MaxProcs != 0 || hasJava,
			"settings, proxy, maxProcs and java have no effect on an external cluster")
		failIf(p.HasPods() && len(p.Nodes) > 0, "a profile has either pods or nodes with commands: remove one of them")
		failIf(p.ACL != "", "acl has no effect on an external cluster")
		return
	}

	failIf(len(p.NameServers) > 0, "namesrv: applies only to kind external; here the name server is one of the nodes")
	failIf(len(p.Endpoints) > 0, "endpoint: applies only to kind external; here a proxy is one of the nodes")
	failIf(p.Cluster != "", "cluster: applies only to kind external; here all nodes form one cluster")
	failIf(p.ClientOnly() || len(p.SharedGroups) > 0,
		"provision and allowSharedGroups: apply only to kind external; a new cluster has no topics")
	failIf(p.Pods != target.Pods{}, "pods: applies only to kind external; here the nodes are local processes")
	failIf(p.MaxDisk != 0, "maxDisk: applies only to kind external; here the nodes use the local disk")
	runsJava := p.spec().Runs(Java)
	failIf(runsJava && (p.Java.Version == "" || p.Java.Heap == ""),
		"a profile with Java nodes needs java.version and java.heap (for example 5.3.3 and 2g)")
	failIf(!runsJava && hasJava, "java: applies only to kind java, and no node is of that kind")
	errs := p.adapter(Options{}).ReadFiles()
	if len(errs) == 0 {
		errs = p.adapter(Options{}).CheckTopology()
	}

	for _, err := range errs {
		d.failf(root, "%v", err)
	}
}

// failf reports an error at a node or, for a mapping, at its first key.
func (d *decoder) failf(n *yamlNode, format string, args ...any) {
	at := n.At
	if len(n.Entries) > 0 {
		at = n.Entries[0].At
	}
	d.Report(at, "", i18n.Sprintf(format, args...), i18n.None)
}

func (d *decoder) entries(n *yamlNode) []strictyaml.Entry {
	if n.Kind != strictyaml.Mapping && n.Kind != strictyaml.Null {
		d.failf(n, "want keys and values here")
	}
	return n.Entries
}

func (d *decoder) mapping(n *yamlNode, known fields) {
	for _, e := range d.entries(n) {
		if decode := known[e.Key]; decode != nil {
			decode(e.Value)
		} else {
			d.Report(e.At, "", i18n.Sprintf("unknown key %q%s", e.Key, didYouMean(e.Key, slices.Sorted(maps.Keys(known)))), i18n.None)
		}
	}
}

// each returns a function that decodes every item of a list.
func (d *decoder) each(decode func(*yamlNode)) func(*yamlNode) {
	return func(n *yamlNode) {
		if n.Kind != strictyaml.List {
			d.failf(n, "want a list here")
		}
		for _, item := range n.Items {
			decode(item)
		}
	}
}

func (d *decoder) text(n *yamlNode) string {
	if n.Kind != strictyaml.Scalar {
		d.failf(n, "want a single value here; a value with : or - in it needs quotes")
	}
	return n.Text
}

// path returns the path of a file that is given relative to the profile.
func (d *decoder) path(n *yamlNode) string {
	if path := d.text(n); path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(d.dir, n.Text)
}

// checked returns a scalar, and reports the error that check returns for it.
func (d *decoder) checked(n *yamlNode, check func(string) error) string {
	if err := check(d.text(n)); err != nil {
		d.failf(n, "%v", err)
	}
	return n.Text
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]*$`)

func (d *decoder) name(n *yamlNode) string {
	if !namePattern.MatchString(d.text(n)) {
		d.failf(n, "%q is not a name: use letters, digits, - and _", secret.ConcealText(n.Text))
	}
	return n.Text
}

func (d *decoder) choice(n *yamlNode, allowed ...string) string {
	if !slices.Contains(allowed, d.text(n)) {
		d.failf(n, "%q is not one of %s%s", secret.ConcealText(n.Text), strings.Join(allowed, ", "), didYouMean(n.Text, allowed))
	}
	return n.Text
}

func (d *decoder) count(n *yamlNode) int {
	v, err := strconv.Atoi(d.text(n))
	if err != nil || v < 0 {
		d.failf(n, "want a whole number, 0 or more")
	}
	return v
}

func (d *decoder) settings(n *yamlNode, allBrokers bool) map[string]string {
	settings := map[string]string{}
	for _, e := range d.entries(n) {
		if err := d.profile.adapter(Options{}).CheckKey(e.Key, allBrokers); err != nil {
			d.Report(e.At, "", i18n.MessageOf(err), i18n.None)
		}
		settings[e.Key] = d.text(e.Value)
	}
	return settings
}

// SplitAddresses splits a list of HOST:PORT at semicolons, as RocketMQ's tools do, or at commas.
func SplitAddresses(list string) ([]string, error) {
	all := strings.FieldsFunc(list, func(r rune) bool { return r == ';' || r == ',' || r == ' ' })
	if len(all) == 0 || strings.Contains(list, "@") { // a password may contain separators
		return nil, CheckAddress(list)
	}

	for _, address := range all {
		if err := CheckAddress(address); err != nil {
			return nil, err
		}
	}

	return all, nil
}

// CheckAddress returns an error unless s has the form HOST:PORT.
func CheckAddress(s string) error {
	if strings.ContainsAny(s, "@?=") {
		return i18n.Errorf("an address cannot have a user or a query: write HOST:PORT, and give the user with accessKey")
	}
	host, port, _ := net.SplitHostPort(s)
	if n, err := strconv.Atoi(port); err != nil || host == "" || n < 1 || n > 65535 {
		return i18n.Errorf("%q is not an address: write HOST:PORT, for example 10.0.0.1:9876 (name server) or 10.0.0.1:8081 (proxy)", s)
	}
	return nil
}
