package profiles

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"rmqbench/profiles/faults"
)

// parse reads a profile strictly. It reports unknown keys, wrong types, and values that
// cannot work. It reports every mistake in the file, not only the first.
func parse(label string, text []byte) (*Profile, error) {
	d := &decoder{label: label, lines: strings.Split(string(text), "\n")}
	file, err := parser.ParseBytes(text, 0)
	if err != nil {
		return nil, fmt.Errorf("profile %s is not YAML: %w", label, err)
	}
	if len(file.Docs) != 1 || file.Docs[0].Body == nil {
		return nil, fmt.Errorf("profile %s: want one YAML document with name, kind and nodes", label)
	}
	p := &Profile{Settings: map[string]string{}}
	root := file.Docs[0].Body
	d.mapping(root, profileFields(d, p))
	if len(d.mistakes) == 0 {
		d.check(p, root)
	}
	if len(d.mistakes) > 0 {
		return nil, errors.Join(d.mistakes...)
	}
	return p, nil
}

type fields map[string]func(ast.Node)

func profileFields(d *decoder, p *Profile) fields {
	return fields{
		"name":        func(n ast.Node) { p.Name = d.name(n) },
		"description": func(n ast.Node) { p.Description = d.text(n) },
		"kind":        func(n ast.Node) { p.Kind = d.kind(n) },
		"maxProcs":    func(n ast.Node) { p.MaxProcs = d.count(n) },
		"settings":    func(n ast.Node) { p.Settings = d.settings(n, CheckSetting) },
		"java": func(n ast.Node) {
			d.mapping(n, fields{
				"version": func(n ast.Node) { p.Java.Version = d.match(n, versionForm, "a version such as 5.3.3") },
				"heap":    func(n ast.Node) { p.Java.Heap = d.heap(n) },
				"warmUp":  func(n ast.Node) { p.Java.Cold = d.choice(n, "true", "false") == "false" },
				"options": func(n ast.Node) {
					d.list(n, func(n ast.Node) { p.Java.Options = append(p.Java.Options, d.text(n)) })
				},
			})
		},
		"nodes":   func(n ast.Node) { d.list(n, func(n ast.Node) { p.Nodes = append(p.Nodes, d.node(n)...) }) },
		"namesrv": func(n ast.Node) { d.list(n, func(n ast.Node) { p.NameServers = append(p.NameServers, d.address(n)) }) },
		"cluster": func(n ast.Node) { p.Cluster = d.text(n) },
		"maxDisk": func(n ast.Node) {
			if err := p.SetMaxDisk(d.text(n)); err != nil {
				d.fail(n, err.Error())
			}
		},

		"accessKey": func(n ast.Node) { p.Access.AccessKey = d.text(n) },
		"secretKey": func(n ast.Node) { p.Access.SecretKey = d.text(n) },
		"tls":       func(n ast.Node) { p.Access.TLS = d.choice(n, "true", "false") == "true" },
		"tlsCA":     func(n ast.Node) { p.Access.CA = d.text(n) },
	}
}

// node reads an entry, and returns one node for each of its replicas.
func (d *decoder) node(n ast.Node) []NodeSpec {
	spec, replicas := NodeSpec{}, 0
	want := fields{
		"name":     func(n ast.Node) { spec.Name = d.name(n) },
		"role":     func(n ast.Node) { spec.Role = d.role(n) },
		"kind":     func(n ast.Node) { spec.Kind = Kind(d.choice(n, string(Go), string(Java))) },
		"replicas": func(n ast.Node) { replicas = d.replicas(n) },
		"heap":     func(n ast.Node) { spec.Heap = d.heap(n) },
		"settings": func(n ast.Node) { spec.Settings = d.settings(n, checkOwn) },
		"address":  func(n ast.Node) { spec.Address = d.address(n) },
	}
	for _, a := range []faults.Action{faults.Kill, faults.Stop, faults.Freeze, faults.Start, faults.Thaw} {
		want[string(a)] = func(n ast.Node) {
			if spec.Commands == nil {
				spec.Commands = map[faults.Action]string{}
			}
			spec.Commands[a] = d.text(n)
		}
	}
	d.mapping(n, want)
	if spec.Name == "" || spec.Role == "" {
		d.fail(n, "a node needs a name and a role")
	}
	if replicas == 0 {
		return []NodeSpec{spec}
	}
	if spec.Role == RoleNameServer {
		d.fail(n, "replicas: belongs to brokers and controllers; name servers know nothing of each other")
	}
	return spec.replicas(replicas)
}

func (d *decoder) replicas(n ast.Node) int {
	v := d.count(n)
	if v < 1 || v > maxReplicas {
		d.fail(n, fmt.Sprintf("want 1 to %d replicas", maxReplicas))
		return 1
	}
	return v
}

// check reports mistakes that do not show in a single value.
func (d *decoder) check(p *Profile, root ast.Node) {
	if p.Name == "" || p.Kind == "" {
		d.fail(root, "a profile needs a name and a kind (go, java or external)")
		return
	}
	if p.Kind == External {
		if len(p.Settings) > 0 || p.MaxProcs != 0 || p.Java.isSet() {
			d.fail(root, "settings, maxProcs and java belong to nodes that are started: they have no effect on an external cluster")
		}
		d.checkCommands(p, root)
		return
	}
	if len(p.NameServers) > 0 {
		d.fail(root, "namesrv: addresses belong to kind external; here the name server is one of the nodes")
	}
	if p.Cluster != "" {
		d.fail(root, "cluster: belongs to kind external; here all nodes are of one cluster")
	}
	if p.MaxDisk != 0 {
		d.fail(root, "maxDisk: belongs to kind external; the disks of other nodes are this machine's")
	}
	if p.runs(Java) && (p.Java.Version == "" || p.Java.Heap == "") {
		d.fail(root, "a profile with Java nodes states java.version and java.heap (for example 5.3.3 and 2g)")
	}
	if !p.runs(Java) && p.Java.isSet() {
		d.fail(root, "java: belongs to kind java, and no node is of that kind")
	}
	d.checkNodes(p, root)
	d.checkGroups(p, root)
}

func (d *decoder) checkNodes(p *Profile, root ast.Node) {
	seen, roles := map[string]bool{}, map[string]int{}
	for i := range p.Nodes {
		n := &p.Nodes[i]
		if seen[n.Name] {
			d.fail(root, fmt.Sprintf("two nodes are called %s", n.Name))
		}
		seen[n.Name] = true
		roles[n.Role]++
		if n.Address != "" || len(n.Commands) > 0 {
			d.fail(root, fmt.Sprintf("node %s: an address and commands belong to kind external", n.Name))
		}
		if n.Heap != "" && p.kindOf(n) != Java {
			d.fail(root, fmt.Sprintf("node %s: heap belongs to kind java", n.Name))
		}
	}
	for _, role := range []string{RoleNameServer, RoleBroker} {
		if roles[role] == 0 {
			d.fail(root, fmt.Sprintf("nodes: there is no %s among them", role))
		}
	}
}

// elected are the settings that controllers decide.
var elected = []string{"brokerId", "brokerRole"}

// checkGroups reports replicas that cannot work together.
func (d *decoder) checkGroups(p *Profile, root ast.Node) {
	ids := map[string]string{}
	for i := range p.Nodes {
		n := &p.Nodes[i]
		if n.Role != RoleBroker {
			continue
		}
		if p.Controllers() > 0 {
			for _, key := range elected {
				if p.Settings[key]+n.Settings[key] != "" {
					d.fail(root, fmt.Sprintf("node %s: the controllers decide on %s: leave it out", n.Name, key))
				}
			}
			continue
		}
		if n.Of != "" {
			d.fail(root, fmt.Sprintf("node %s: replicas need controllers, which say who is master; without them each slave is a node with brokerName, brokerId and brokerRole", n.Of))
		}
		id := n.Group() + " with brokerId " + cmp.Or(n.Settings["brokerId"], "0")
		if other := ids[id]; other != "" {
			d.fail(root, fmt.Sprintf("nodes %s and %s are both %s", other, n.Name, id))
		}
		ids[id] = n.Name
		if slave := n.Settings["brokerRole"] == roleSlave; slave == strings.HasSuffix(id, " 0") {
			d.fail(root, fmt.Sprintf("node %s: a slave has brokerRole SLAVE and a brokerId above 0, a master neither", n.Name))
		}
	}
}

// decoder collects the mistakes of one file.
type decoder struct {
	label    string
	lines    []string
	mistakes []error
}

func (d *decoder) fail(n ast.Node, msg string) {
	if m, ok := n.(*ast.MappingNode); ok && len(m.Values) > 0 {
		n = m.Values[0].Key // the token of a block mapping itself is its first colon
	}
	line, col := 1, 1
	if t := n.GetToken(); t != nil && t.Position != nil {
		line, col = t.Position.Line, t.Position.Column
	}
	excerpt := ""
	if line <= len(d.lines) {
		excerpt = fmt.Sprintf("\n  %d | %s\n  %s | %s^", line, d.lines[line-1],
			strings.Repeat(" ", len(strconv.Itoa(line))), strings.Repeat(" ", col-1))
	}
	d.mistakes = append(d.mistakes, fmt.Errorf("%s:%d:%d: %s%s", d.label, line, col, msg, excerpt))
}

// mapping calls the field's function for each key of n.
func (d *decoder) mapping(n ast.Node, want fields) {
	for _, kv := range d.pairs(n) {
		key := kv.Key.String()
		f, ok := want[key]
		if !ok {
			d.fail(kv.Key, unknownKey(key, want))
			continue
		}
		f(kv.Value)
	}
}

func unknownKey(key string, want fields) string {
	names := make([]string, 0, len(want))
	for name := range want {
		names = append(names, name)
	}
	if near := Nearest(key, names); near != "" {
		return fmt.Sprintf("unknown key %q: did you mean %s?", key, near)
	}
	return fmt.Sprintf("unknown key %q", key)
}

func (d *decoder) pairs(n ast.Node) []*ast.MappingValueNode {
	switch m := n.(type) {
	case *ast.MappingNode:
		return m.Values
	case *ast.MappingValueNode:
		return []*ast.MappingValueNode{m}
	case *ast.NullNode:
		return nil
	}
	d.fail(n, "want keys and values here")
	return nil
}

func (d *decoder) list(n ast.Node, each func(ast.Node)) {
	s, ok := n.(*ast.SequenceNode)
	if !ok {
		d.fail(n, "want a list here")
		return
	}
	for _, v := range s.Values {
		each(v)
	}
}

// text returns a scalar as written; anything else is a mistake.
func (d *decoder) text(n ast.Node) string {
	switch s := n.(type) {
	case *ast.StringNode:
		return s.Value
	case *ast.LiteralNode:
		return s.Value.Value
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode:
		return n.GetToken().Value
	}
	d.fail(n, "want a single value here; a value with : or - in it needs quotes")
	return ""
}

var (
	nameForm    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]*$`)
	versionForm = regexp.MustCompile(`^\d+\.\d+\.\d+$`)
	heapForm    = regexp.MustCompile(`^[1-9]\d*[mMgG]$`)
	keyForm     = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)
)

func (d *decoder) match(n ast.Node, form *regexp.Regexp, what string) string {
	s := d.text(n)
	if !form.MatchString(s) {
		d.fail(n, fmt.Sprintf("%q is not %s", s, what))
	}
	return s
}

func (d *decoder) name(n ast.Node) string {
	return d.match(n, nameForm, "a name: letters, digits, - and _")
}

func (d *decoder) heap(n ast.Node) string {
	return d.match(n, heapForm, "a heap size such as 2g or 512m")
}

func (d *decoder) kind(n ast.Node) Kind {
	return Kind(d.choice(n, string(Go), string(Java), string(External)))
}

func (d *decoder) role(n ast.Node) string {
	return d.choice(n, RoleNameServer, RoleBroker, RoleController)
}

func (d *decoder) choice(n ast.Node, of ...string) string {
	s := d.text(n)
	for _, c := range of {
		if s == c {
			return s
		}
	}
	hint := ""
	if near := Nearest(s, of); near != "" {
		hint = "; did you mean " + near + "?"
	}
	d.fail(n, fmt.Sprintf("%q is not one of %s%s", s, strings.Join(of, ", "), hint))
	return s
}

func (d *decoder) count(n ast.Node) int {
	v, err := strconv.Atoi(d.text(n))
	if err != nil || v < 0 {
		d.fail(n, "want a whole number, 0 or more")
		return 0
	}
	return v
}

func (d *decoder) address(n ast.Node) string {
	s := d.text(n)
	if err := CheckAddress(s); err != nil {
		d.fail(n, err.Error())
	}
	return s
}

// CheckAddress reports what is wrong with a host:port, or nil.
func CheckAddress(s string) error {
	host, port, err := net.SplitHostPort(s)
	if err == nil && host != "" {
		if p, perr := strconv.Atoi(port); perr == nil && p > 0 && p < 65536 {
			return nil
		}
	}
	return fmt.Errorf("%q is not an address: write HOST:PORT, for example 10.0.0.1:9876", s)
}

func (d *decoder) settings(n ast.Node, check func(key string) error) map[string]string {
	out := map[string]string{}
	for _, kv := range d.pairs(n) {
		key := kv.Key.String()
		if err := check(key); err != nil {
			d.fail(kv.Key, err.Error())
			continue
		}
		out[key] = d.text(kv.Value)
	}
	return out
}

// CheckSetting returns an error if a user cannot set a key for all brokers. It does not
// check whether nodes know the key: see Profile.CheckSettings.
func CheckSetting(key string) error {
	if key == "brokerName" {
		return errors.New("brokerName belongs to a single broker: write it into the settings of that node, in a profile")
	}
	return checkOwn(key)
}

// checkOwn returns an error if a key cannot be set for a single node.
func checkOwn(key string) error {
	if !keyForm.MatchString(key) {
		return fmt.Errorf("%q is not the name of a setting", key)
	}
	if ours[key] {
		return fmt.Errorf("%s is set by rmqbench itself: leave it out", key)
	}
	return nil
}

// ours are the keys that Start sets itself.
var ours = map[string]bool{
	"namesrvAddr": true, "brokerIP1": true, "brokerIP2": true, "bindAddress": true,
	"storePathRootDir": true, "storePathCommitLog": true, "rocketmqHome": true,
	"kvConfigPath": true, "configStorePath": true, "haListenPort": true, "brokerConfigPath": true,
	"enableControllerMode": true, "controllerAddr": true, "controllerStorePath": true,
	"controllerDLegerGroup": true, "controllerDLegerPeers": true, "controllerDLegerSelfId": true,
}
