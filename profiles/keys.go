package profiles

import (
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles/target"
)

// key is a key of a profile. Files and Profile.Set both find it in keys, so that they cannot disagree.
type key struct {
	path      string
	appliesTo targetClass
	form      valueForm
	// set parses a value and stores it. It is nil for a key that only a file can have.
	set func(p *Profile, value string) error
	// decode reads the value from a file. Without it, the file has a single value, which is passed to set.
	decode func(d *decoder, n *yamlNode)

	isLocation bool // the value says where something is, and does not affect what is measured
	// isCommonWord leaves the key to the workload, which may have a variable of that name, unless the target is external.
	isCommonWord bool
}

// valueForm is the form of a single value, as far as files and completion need to know it.
type valueForm int

const (
	textForm valueForm = iota
	boolForm           // true or false
	pathForm           // in a file, it is relative to that file
)

// targetClass is a class of targets to which a key applies.
type targetClass struct {
	name     i18n.Message
	contains func(*Profile) bool
}

// checkKey returns an error if p is not in the class, to which the key with this path applies.
func (c targetClass) checkKey(path string, p *Profile) error {
	if !c.contains(p) {
		return i18n.Errorf("%s applies only to %s, not to profile %s", path, c.name, p.Name)
	}
	return nil
}

var (
	anyTarget      = targetClass{i18n.None, func(*Profile) bool { return true }}
	externalTarget = targetClass{i18n.Sprintf("external clusters (%s external)", option.Profile),
		func(p *Profile) bool { return !p.StartsNodes() }}
	rocketMQTarget = targetClass{i18n.Plain("RocketMQ"), (*Profile).IsRocketMQ}
	startedTarget  = targetClass{i18n.Sprintf("clusters that rmqbench starts"), (*Profile).StartsNodes}
	javaTarget     = targetClass{i18n.Sprintf("profiles with Java nodes"), (*Profile).HasJavaNodes}
)

// keys has all keys of a profile. A file is decoded in this order, whatever its own is: the system selects the adapter
// that checks kinds and settings, and replicas changes the nodes.
var keys = []key{
	{path: "system", decode: (*decoder).decodeSystem},
	{path: "kind", decode: (*decoder).decodeKind},
	{path: "name", decode: func(d *decoder, n *yamlNode) { d.profile.Name = d.readName(n) }},
	{path: "description", decode: func(d *decoder, n *yamlNode) { d.profile.Description = d.readText(n) }},
	{path: "settings", decode: func(d *decoder, n *yamlNode) { d.profile.Settings = d.readSettings(n, true) }},
	{path: "proxy", decode: func(d *decoder, n *yamlNode) { d.profile.ProxySettings = d.readSettings(n, false) }},
	{path: "client", decode: (*decoder).decodeClientOptions},
	{path: "nodes", decode: (*decoder).decodeNodes},
	{path: "acl", decode: func(d *decoder, n *yamlNode) { d.profile.ACL = d.readPath(n) }},

	{
		path: "namesrv", appliesTo: externalTarget, isLocation: true,
		set:    (*Profile).setNameServers,
		decode: func(d *decoder, n *yamlNode) { d.readAddresses(n, d.profile.setNameServers) },
	},
	{
		path: "endpoint", appliesTo: externalTarget, isLocation: true,
		set:    (*Profile).setEndpoints,
		decode: func(d *decoder, n *yamlNode) { d.readAddresses(n, d.profile.setEndpoints) },
	},
	{
		path: "cluster", appliesTo: externalTarget, isLocation: true, isCommonWord: true,
		set: setText(func(p *Profile) *string { return &p.Cluster }),
	},
	{path: "maxDisk", appliesTo: externalTarget, isLocation: true, isCommonWord: true, set: (*Profile).SetMaxDisk},
	{path: "pods.selector", appliesTo: externalTarget, isLocation: true, isCommonWord: true, set: (*Profile).SetPodSelector},
	{
		path: "pods.namespace", appliesTo: externalTarget, isLocation: true, isCommonWord: true,
		set: setText(func(p *Profile) *string { return &p.Pods.Namespace }),
	},
	{
		path: "provision", appliesTo: externalTarget, form: boolForm,
		set: setBool(func(p *Profile, provision bool) { p.Provision = &provision }),
	},
	{path: "allowSharedGroups", appliesTo: externalTarget, set: (*Profile).SetSharedGroups},

	// The protocol selects a port, so it is a location. Runs record the protocol that they spoke, however it was chosen.
	{path: "protocol", appliesTo: rocketMQTarget, isLocation: true, isCommonWord: true, set: (*Profile).setProtocol},
	{path: "durability", appliesTo: anyTarget, set: (*Profile).requestDurability},
	{path: "namespace", appliesTo: anyTarget, isLocation: true, set: (*Profile).SetNamespace},
	{path: "accessKey", appliesTo: anyTarget, set: setText(func(p *Profile) *string { return &p.Access.AccessKey })},
	{path: "secretKey", appliesTo: anyTarget, set: setText(func(p *Profile) *string { return &p.Access.SecretKey })},
	{path: "tls", appliesTo: anyTarget, form: boolForm, set: setBool(func(p *Profile, on bool) { p.Access.TLS = on })},
	{
		path: "tlsCA", appliesTo: anyTarget, form: pathForm, isLocation: true,
		set: setText(func(p *Profile) *string { return &p.Access.CA }),
	},
	{
		path: "tlsCert", appliesTo: anyTarget, form: pathForm, isLocation: true,
		set: setText(func(p *Profile) *string { return &p.Access.Cert }),
	},
	{
		path: "tlsKey", appliesTo: anyTarget, form: pathForm, isLocation: true,
		set: setText(func(p *Profile) *string { return &p.Access.Key }),
	},

	{path: "maxProcs", appliesTo: startedTarget, set: (*Profile).setMaxProcs},
	{path: "replicas", appliesTo: startedTarget, set: (*Profile).setReplicaCount, decode: (*decoder).decodeReplicas},

	{
		path: "java.heap", appliesTo: javaTarget, set: (*Profile).overrideHeap,
		decode: func(d *decoder, n *yamlNode) { d.readChecked(n, d.profile.Java.SetHeap) },
	},
	{
		path: "java.version", appliesTo: javaTarget,
		set: func(p *Profile, value string) error { return p.Java.SetVersion(value) },
		// The version in a file is not required: ROCKETMQ_HOME may replace it.
		decode: func(d *decoder, n *yamlNode) {
			d.profile.Java.Version = d.readChecked(n, new(target.JavaSettings).SetVersion)
		},
	},
	// Any target may get its load from the JVM of the driver client-java.
	{path: "java.warmUp", appliesTo: anyTarget, form: boolForm, set: setBool(func(p *Profile, on bool) { p.Java.Cold = !on })},
	{path: "java.options", decode: (*decoder).decodeJavaOptions},
}

// findKey returns the key with this path, or the zero key.
func findKey(path string) key {
	if i := slices.IndexFunc(keys, func(k key) bool { return k.path == path }); i >= 0 {
		return keys[i]
	}
	return key{}
}

// keyNamesBelow returns the sorted names that may follow a prefix, such as "java.", in a file.
func keyNamesBelow(prefix string) []string {
	var names []string
	for _, k := range keys {
		if rest, isBelow := strings.CutPrefix(k.path, prefix); isBelow {
			name, _, _ := strings.Cut(rest, ".")
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

func setText(field func(*Profile) *string) func(*Profile, string) error {
	return func(p *Profile, value string) error {
		*field(p) = value
		return nil
	}
}

func setBool(store func(*Profile, bool)) func(*Profile, string) error {
	return func(p *Profile, value string) error {
		if value != "true" && value != "false" {
			return i18n.Errorf("want true or false")
		}
		store(p, value == "true")
		return nil
	}
}

func (p *Profile) setProtocol(value string) error {
	for _, protocol := range []Protocol{Remoting, GRPC} {
		if strings.EqualFold(value, string(protocol)) {
			p.Protocol = protocol
			return nil
		}
	}
	return i18n.Errorf("want remoting or grpc")
}

func (p *Profile) setMaxProcs(value string) error {
	n, err := strconv.Atoi(value)
	if err != nil || n < 0 {
		return i18n.Errorf("want a whole number, 0 or more")
	}
	p.MaxProcs = n
	return nil
}

func (p *Profile) setReplicaCount(value string) error {
	n, err := strconv.Atoi(value)
	if err != nil {
		return i18n.Errorf("want a whole number")
	}
	return p.SetReplicas(n)
}

func (p *Profile) overrideHeap(value string) error {
	if !p.UsesHeap() {
		return i18n.Errorf("every Java node of profile %s sets its own heap: change it in a copy of the profile", p.Name)
	}
	return p.Java.SetHeap(value)
}

// requestDurability only notes the level. TuneForDurability acts on it, once all other keys have their values.
func (p *Profile) requestDurability(value string) error {
	level := Durability(value)
	if !slices.Contains([]Durability{target.Memory, target.Fsync, target.Replicated}, level) {
		return i18n.Errorf("want memory, fsync or replicated")
	}
	p.Durability = level
	return nil
}
