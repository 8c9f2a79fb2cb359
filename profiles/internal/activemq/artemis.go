package activemq

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"html"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

type artemis struct {
	server
	pairPassword string // with which the servers of a pair log in to each other
}

// NewArtemis returns the adapter for Artemis. Its settings are the elements of broker.xml below core or, with a
// prefix, those of the address-setting for all addresses (address.) and of the cluster-connection of a pair (cluster.),
// and the parameters of the acceptor (acceptor.). Artemis checks the elements against its schema when it starts.
func NewArtemis(spec *target.Spec, opt target.Options) target.Adapter {
	version := cmp.Or(spec.Java.Version, "2.57.0")
	product := javadist.Product{
		Name:    "Artemis",
		Version: version,
		MinJava: 17,
		Artifacts: []string{
			logger, "org.apache.artemis:artemis-server:" + version, "org.apache.artemis:artemis-amqp-protocol:" + version,
		},
	}
	return &artemis{server{javadist.Server{Base: target.Base{Spec: spec, Options: opt}, Product: product}}, rand.Text()}
}

var artemisKey = regexp.MustCompile(`^((address|cluster|acceptor)\.)?[A-Za-z][\w-]*$`)

func (*artemis) CheckKey(key string, _ bool) error {
	if !artemisKey.MatchString(key) {
		return i18n.Errorf(
			"%q is not a setting of Artemis: name an element of broker.xml, or one after address., cluster. or acceptor.", key)
	}
	return nil
}

func (a *artemis) CheckTopology() []error {
	if len(a.Spec.Nodes) > 2 {
		return []error{i18n.Errorf("Artemis replicates to one backup: use at most 2 replicas")}
	}
	return nil
}

// Tune follows the manual's chapter on persistence: without syncs, a mapped journal without a buffer is the fastest.
// The acknowledgement still follows the write, so that it survives the process.
func (*artemis) Tune(level target.Durability) (target.Tuning, error) {
	if level == target.Fsync {
		return target.Tuning{Broker: map[string]string{"journal-datasync": "true", "journal-sync-non-transactional": "true"}}, nil
	}
	return target.Tuning{Broker: map[string]string{"journal-datasync": "false", "journal-type": "MAPPED",
		"journal-buffer-timeout": "0"}}, nil
}

func (*artemis) TuneClients(target.Durability) (map[string]string, error) { return nil, nil }

func (a *artemis) Promise(broker map[string]string) target.Promise {
	p := a.promise(broker,
		map[string]string{"journal-datasync": "true", "journal-sync-non-transactional": "true", "persistence-enabled": "true"})
	if len(a.Spec.Nodes) > 1 && p.Settings["persistence-enabled"] == "true" {
		p.Level = target.Replicated
		p.Settings["ha-policy"] = "replication"
		p.Note = i18n.Sprintf("while its backup is away, the active server acknowledges alone")
	}
	return p
}

func (a *artemis) Launcher(ctx context.Context) (target.Launcher, error) { return a, a.Install(ctx) }

const (
	brokerXML = `<configuration xmlns="urn:activemq"><core xmlns="urn:activemq:core">
<name>%s</name>
<security-enabled>%t</security-enabled>
<security-settings><security-setting match="#">%s</security-setting></security-settings>
<acceptors><acceptor name="all">tcp://%s?protocols=AMQP,CORE;securityDomain=activemq%s</acceptor></acceptors>
<address-settings><address-setting match="#">
%s</address-setting></address-settings>
%s%s</core></configuration>
`
	// A primary that finds its backup active becomes the backup, so that a fault causes one failover and not two.
	primaryXML = `<primary><check-for-active-server>true</check-for-active-server></primary>`
	backupXML  = `<backup><allow-failback>false</allow-failback></backup>`
	pairXML    = `<connectors><connector name="self">tcp://%s</connector><connector name="other">tcp://%s</connector></connectors>
<cluster-user>pair</cluster-user><cluster-password>%s</cluster-password>
<cluster-connections><cluster-connection name="pair"><connector-ref>self</connector-ref>
%s<static-connectors><connector-ref>other</connector-ref></static-connectors></cluster-connection></cluster-connections>
<ha-policy><replication>%s</replication></ha-policy>
`
	loginConfig = `activemq { org.apache.activemq.artemis.spi.core.security.jaas.PropertiesLoginModule required
org.apache.activemq.jaas.properties.user="users" org.apache.activemq.jaas.properties.role="roles"; };`
)

func (a *artemis) Configure(node int, all []target.Placement) target.Launch {
	at, user := all[node], a.Spec.Access
	etc := func(name string) string { return filepath.Join(at.Dir, "etc", name) }
	launch := a.Launch(node, at,
		"-XX:+AlwaysPreTouch", "-XX:+UseStringDeduplication", // as in artemis.profile
		"-Djava.security.auth.login.config="+etc("login.config"),
		"-Dorg.slf4j.simpleLogger.log.org.apache.activemq.audit=off", // it would log every message
	)

	elements := func(prefix string) string { return formatSettings(launch.Settings, prefix, "<%[1]s>%[2]s</%[1]s>\n") }
	var pair, permissions string
	if len(all) > 1 {
		pair = fmt.Sprintf(pairXML, at.Address(), all[1-node].Address(), a.pairPassword, elements("cluster."),
			[]string{primaryXML, backupXML}[node])
	}

	for _, kind := range []string{"send", "consume", "browse", "manage", "createAddress", "deleteAddress",
		"createDurableQueue", "deleteDurableQueue", "createNonDurableQueue", "deleteNonDurableQueue"} {
		permissions += `<permission type="` + kind + `" roles="users"/>`
	}

	parameters := formatSettings(launch.Settings, "acceptor.", ";%s=%s")
	config := fmt.Appendf(nil, brokerXML, a.Spec.Nodes[node].Name, user.AccessKey != "", permissions, at.Address(), parameters,
		elements("address."), pair, elements(""))
	launch.Files = map[string][]byte{
		at.ConfigFile: config, etc("broker.xml"): config, etc("login.config"): []byte(loginConfig),
		etc("users"): []byte(user.AccessKey + "=" + user.SecretKey), etc("roles"): []byte("users=" + user.AccessKey),
	}
	launch.Argv = append(launch.Argv, "org.apache.activemq.artemis.core.server.embedded.Main", at.Dir)
	launch.ReadyLine = " version " + launch.Version + " [" // AMQ221001 if active, else AMQ221109
	launch.Standby = len(all) > 1
	return launch
}

// formatSettings formats the settings that have a prefix, without it, in the order of their keys. The prefix "" selects
// the keys that have no dot.
func formatSettings(settings map[string]string, prefix, format string) (text string) {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if name, ok := strings.CutPrefix(key, prefix); ok && !strings.Contains(name, ".") {
			text += fmt.Sprintf(format, name, html.EscapeString(settings[key]))
		}
	}
	return text
}

func (a *artemis) Inspector(at target.Endpoints) target.Inspector {
	return inspector{&a.Base, at.Nodes, isBackupInSync}
}

// isBackupInSync reports whether a server has logged that it is an announced backup (AMQ221031) since it last began to start
// (AMQ221000) or became active (AMQ221007). A backup cannot be asked, because it does not listen.
func isBackupInSync(n target.Node) bool {
	log, _ := os.ReadFile(n.Log) // an external server has none, and is not known to be in sync
	last := func(code string) int { return bytes.LastIndex(log, []byte(code)) }
	return last("AMQ221031") > max(last("AMQ221000"), last("AMQ221007"))
}
