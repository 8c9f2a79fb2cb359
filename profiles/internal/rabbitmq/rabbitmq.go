// Package rabbitmq is the target.Adapter for RabbitMQ, which has to be installed. Settings are the keys of rabbitmq.conf.
//
// The child process is the Erlang VM itself, so that faults and measurements reach it, and its helpers end with it.
// No epmd runs: each node compiles rmqbench_epmd.erl when it first starts, and uses that instead.
package rabbitmq

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

//go:embed rmqbench_epmd.erl
var epmdSource []byte

// The ports of a node, relative to that for AMQP. Only the nodes of a cluster have the management plugin.
const (
	distributionOffset = 1
	managementOffset   = 2
)

const (
	queueTypeKey = "queueType"     // a client option
	readyTimeout = 5 * time.Minute // Erlang starts very slowly on a busy machine
	stopTimeout  = 30 * time.Second
)

type adapter struct {
	target.Base
	cookie          string // the secret that the nodes share
	server, version string // set by Install
}

// New returns the adapter for a profile. It does no I/O.
func New(spec *target.Spec, opt target.Options) target.Adapter {
	managed := []string{"listeners.tcp.", "distribution.listener.", "cluster_formation.", "management.tcp.", "default_pass"}
	return &adapter{Base: target.Base{Spec: spec, Options: opt, Managed: managed}, cookie: rand.Text()}
}

// Tune chooses the type of queue. A profile with streams keeps them where they give the promise.
func (a *adapter) Tune(level target.Durability) (target.Tuning, error) {
	if a.queueType() == "stream" && a.Promise(nil).Level == level {
		return target.Tuning{Client: map[string]string{queueTypeKey: "stream"}}, nil
	}
	client, err := a.TuneClients(level)
	return target.Tuning{Client: client}, err
}

// TuneClients never keeps streams, because their promise depends on the number of nodes.
func (*adapter) TuneClients(level target.Durability) (map[string]string, error) {
	if level == target.Memory {
		return map[string]string{queueTypeKey: "classic"}, nil
	}
	return map[string]string{queueTypeKey: "quorum"}, nil
}

func (a *adapter) queueType() string { return cmp.Or(a.Spec.Client[queueTypeKey], "classic") }

func (a *adapter) ObservedPromise(map[string]string) target.Promise {
	p := target.Promise{Settings: map[string]string{queueTypeKey: a.queueType()}}
	if a.queueType() == "classic" {
		p.Level = target.Memory
	} else {
		p.Note = i18n.Sprintf("a majority of a queue's replicas has each message, but their number is not known")
	}
	return p
}

func (a *adapter) Promise(map[string]string) target.Promise {
	queueType := a.queueType()
	p := target.Promise{Level: target.Memory, Settings: map[string]string{queueTypeKey: queueType}}
	switch {
	case queueType == "classic":
	case len(a.Spec.Nodes) > 1 && queueType == "quorum":
		p.Level = target.Replicated
		p.Note = i18n.Sprintf("a majority of the replicas has also synced each message to disk")
	case len(a.Spec.Nodes) > 1:
		p.Level = target.Replicated
	case queueType == "quorum":
		p.Level = target.Fsync
	}

	return p
}

func (a *adapter) Install(context.Context) (err error) {
	a.server, err = findServer()
	if apps, _ := filepath.Glob(filepath.Join(a.server, "../../plugins/rabbit-*")); len(apps) > 0 {
		a.version = strings.TrimPrefix(filepath.Base(apps[0]), "rabbit-")
	}
	return err
}

// findServer returns RabbitMQ's own script. What packages put on the PATH is a wrapper that changes the directory or the user.
func findServer() (string, error) {
	const name = "rabbitmq-server"
	path, err := exec.LookPath(name)
	if err != nil {
		return "", i18n.Errorf("rabbitmq-server is not on the PATH: install RabbitMQ with `apt-get install rabbitmq-server`, " +
			"`brew install rabbitmq` or `conda install -c conda-forge rabbitmq-server`")
	}
	if path, err = filepath.Abs(path); err != nil {
		return "", err
	}
	if debian, err := exec.LookPath(filepath.Join(path, "../../lib/rabbitmq/bin", name)); err == nil {
		path = debian
	}

	path, err = filepath.EvalSymlinks(path)
	return filepath.Join(filepath.Dir(path), name), err
}

func (a *adapter) Launcher(ctx context.Context) (target.Launcher, error) { return a, a.Install(ctx) }

func (*adapter) Settings() map[string]string { return map[string]string{} }

func (a *adapter) PortOffsets(int) []int {
	if len(a.Spec.Nodes) == 1 {
		return []int{0, distributionOffset}
	}
	return []int{0, distributionOffset, managementOffset}
}

// StartOrder starts one node first, which the others join.
func (a *adapter) StartOrder() [][]int {
	all := a.Spec.WithRole(target.RoleBroker)
	return [][]int{all[:1], all[1:]}
}

// nodeName returns the Erlang name of the node with this AMQP port.
func nodeName(port int) string { return fmt.Sprintf("rabbit_%d@localhost", port+distributionOffset) }

func (a *adapter) Configure(node int, all []target.Placement) target.Launch {
	self := all[node]
	settings := a.Spec.BrokerSettings(node, a.Options.Overrides)
	plugins := "[]."
	if a.Spec.Client[queueTypeKey] == "stream" { // for rewinds by time
		settings["message_interceptors.incoming.set_header_timestamp.overwrite"] = "true"
	}

	user, password := a.userAndPassword()
	conf := map[string]string{
		"listeners.tcp.1": self.Address(), "distribution.listener.interface": target.Loopback, "default_user": user,
		"log.console": "true", "log.console.use_colors": "off", "log.file": "false",
	}
	if len(all) > 1 {
		plugins = "[rabbitmq_management]."
		maps.Copy(conf, map[string]string{
			"management.tcp.ip": target.Loopback, "management.tcp.port": strconv.Itoa(self.Port + managementOffset),
			"management.disable_stats": "true", "management_agent.disable_metrics_collector": "true",
			"cluster_formation.peer_discovery_backend": "classic_config",
			"cluster_formation.classic_config.nodes.1": nodeName(all[0].Port),
		})
	}

	if node > 0 {
		conf["cluster_formation.classic_config.nodes.2"] = nodeName(self.Port)
	}

	maps.Copy(conf, settings)
	in := func(name string) string { return filepath.Join(self.Dir, name) }

	// The helper VMs that a node starts inherit these flags. RabbitMQ asks the standard module for its own port.
	distributionPort := strconv.Itoa(self.Port + distributionOffset)
	flags := "-noinput -start_epmd false -erl_epmd_port " + distributionPort +
		" -epmd_module rmqbench_epmd -pa '" + self.Dir + "' " +
		"-eval 'code:which(rmqbench_epmd) == non_existing andalso compile:file(rmqbench_epmd)'"
	if a.Spec.MaxProcs > 0 {
		flags += fmt.Sprintf(" +S %d", a.Spec.MaxProcs)
	}

	return target.Launch{
		Argv: []string{a.server},
		Env: []string{
			"RABBITMQ_ALLOW_INPUT=1",            // makes the script exec the VM
			"RABBITMQ_DEFAULT_PASS=" + password, // the config file stays in the run's directory, which gets shared
			"ERL_AFLAGS=" + flags, "HOME=" + self.Dir, "ERL_CRASH_DUMP_SECONDS=0",
			"RABBITMQ_NODENAME=" + nodeName(self.Port), "RABBITMQ_DIST_PORT=" + distributionPort,
			"RABBITMQ_CONFIG_FILE=" + self.ConfigFile, "RABBITMQ_ENABLED_PLUGINS_FILE=" + in("enabled_plugins"),
			"RABBITMQ_MNESIA_BASE=" + in("data"), "RABBITMQ_LOG_BASE=" + self.Dir,
			// These do not exist, and keep out the files of a RabbitMQ that the machine runs as a service.
			"RABBITMQ_CONF_ENV_FILE=" + in("rabbitmq-env.conf"), "RABBITMQ_ADVANCED_CONFIG_FILE=" + in("advanced.config"),
		},
		Files: map[string][]byte{
			self.ConfigFile: target.FormatSettings(conf), in("enabled_plugins"): []byte(plugins),
			in(".erlang.cookie"): []byte(a.cookie), in("rmqbench_epmd.erl"): epmdSource,
		},
		Settings:     settings,
		Version:      a.version,
		ReadyLine:    "Server startup complete",
		ReadyTimeout: readyTimeout,
		StopTimeout:  stopTimeout,
	}
}

func (a *adapter) userAndPassword() (user, password string) {
	return cmp.Or(a.Spec.Access.AccessKey, "guest"), cmp.Or(a.Spec.Access.SecretKey, "guest")
}
