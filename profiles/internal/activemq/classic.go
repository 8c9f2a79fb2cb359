package activemq

import (
	"cmp"
	"context"
	_ "embed"
	"path/filepath"
	"regexp"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

// classicMain stands in for activemq-console, which has the main class but needs Spring and a whole installation.
//
//go:embed Classic.java
var classicMain []byte

type classic struct{ server }

// NewClassic returns the adapter for ActiveMQ Classic. Its settings are the properties of BrokerService or, with
// a prefix, of the store (kahadb.), of all destinations (policy.) and of the connector (transport.).
func NewClassic(spec *target.Spec, opt target.Options) target.Adapter {
	version := cmp.Or(spec.Java.Version, "6.3.3")
	product := javadist.Product{Name: "ActiveMQ", Version: version, MinJava: 17, Artifacts: []string{logger}}
	for _, part := range []string{"broker", "kahadb-store", "amqp"} {
		product.Artifacts = append(product.Artifacts, "org.apache.activemq:activemq-"+part+":"+version)
	}
	return &classic{server{javadist.Server{Base: target.Base{Spec: spec, Options: opt}, Product: product}}}
}

var classicKey = regexp.MustCompile(`^((kahadb|policy)\.\w+|transport\.[\w.]+|\w+)$`)

func (*classic) CheckKey(key string, _ bool) error {
	if !classicKey.MatchString(key) {
		return i18n.Errorf(
			"%q is not a setting of ActiveMQ: name a property of the broker, or one after kahadb., policy. or transport.", key)
	}
	return nil
}

var errNoReplication = i18n.Errorf("ActiveMQ Classic does not replicate messages: use artemis-ha")

func (c *classic) CheckTopology() []error {
	if len(c.Spec.Nodes) > 1 {
		return []error{errNoReplication}
	}
	return nil
}

const syncStrategy = "kahadb.journalDiskSyncStrategy"

func (*classic) Tune(level target.Durability) (target.Tuning, error) {
	strategy, ok := map[target.Durability]string{target.Memory: "periodic", target.Fsync: "always"}[level]
	if !ok {
		return target.Tuning{}, errNoReplication
	}
	return target.Tuning{Broker: map[string]string{syncStrategy: strategy}}, nil
}

// TuneClients sets no option, but refuses a level that no server can give.
func (c *classic) TuneClients(level target.Durability) (map[string]string, error) {
	_, err := c.Tune(level)
	return nil, err
}

func (c *classic) Promise(broker map[string]string) target.Promise {
	return c.promise(broker, map[string]string{syncStrategy: "always", "persistent": "true"})
}

func (c *classic) Launcher(ctx context.Context) (target.Launcher, error) { return c, c.Install(ctx) }

func (c *classic) Configure(node int, all []target.Placement) target.Launch {
	at := all[node]
	launch := c.Launch(node, at)
	source := filepath.Join(at.Dir, "Classic.java")
	launch.Argv = append(launch.Argv, source, at.ConfigFile, at.Address())
	launch.Env = []string{"ACTIVEMQ_USER=" + c.Spec.Access.AccessKey, "ACTIVEMQ_PASSWORD=" + c.Spec.Access.SecretKey}
	launch.Files = map[string][]byte{source: classicMain, at.ConfigFile: target.FormatSettings(launch.Settings)}
	launch.ReadyLine = "ActiveMQ is ready"
	return launch
}

func (c *classic) Inspector(at target.Endpoints) target.Inspector {
	return inspector{&c.Base, at.Nodes, func(target.Node) bool { return false }}
}
