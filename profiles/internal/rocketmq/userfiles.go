package rocketmq

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/properties"
	"rmqbench/profiles/target"
)

// locationKey matches the keys, beyond managedKeys, that would make a node use the ports or directories of the
// user's own installation, or connect to it.
var locationKey = regexp.MustCompile(`^listenPort$|[Pp]ath|^abortFile$|^storeCheckpoint$|^haMasterAddress$|^rmqAddressServer|` +
	`^fetch.*AddrBy|^metrics.*Exporter|^socksProxyConfig$|^enableControllerInNamesrv$|^controllerType$|^jRaft`)

func (a *adapter) ReadFiles() (errs []error) {
	files := make([][]properties.Entry, len(a.spec.Nodes))
	for i := range a.spec.Nodes {
		var err error
		if files[i], err = a.mergeConf(&a.spec.Nodes[i]); err != nil {
			errs = append(errs, err)
		}
	}

	if len(errs) > 0 {
		return slices.CompactFunc(errs, func(a, b error) bool { return a.Error() == b.Error() }) // replicas share a file
	}

	for i, entries := range files {
		for _, e := range entries {
			if err := a.checkPeers(&a.spec.Nodes[i], e); err != nil {
				return []error{i18n.Errorf("%s:%d: %w", a.spec.Nodes[i].Conf, e.Line, err)}
			}
		}
	}

	return a.readACL()
}

// mergeConf adds the entries of a node's configuration file to its settings, and returns all of them. Settings in the
// profile take precedence, except that a slave stays a slave.
func (a *adapter) mergeConf(n *target.NodeSpec) ([]properties.Entry, error) {
	if n.Conf == "" {
		return nil, nil
	}
	if n.Role == target.RoleProxy {
		return nil, i18n.Errorf("node %s: conf applies to brokers, name servers and controllers; a proxy takes settings", n.Name)
	}

	text, err := readUserFile(n.Conf)
	if err != nil {
		return nil, i18n.Errorf("conf: %w", err)
	}

	entries, err := properties.Parse(n.Conf, text)
	if err != nil {
		return nil, err
	}

	own := n.Settings
	n.Settings = map[string]string{}
	n.ConfLines = map[string]int{}
	for _, e := range entries {
		value := strings.TrimSpace(e.Value)
		_, ofNode := own[e.Key]
		_, ofBrokers := a.spec.Settings[e.Key]
		switch {
		case slices.Contains(managedKeys, e.Key) || (locationKey.MatchString(e.Key) && !strings.HasPrefix(e.Key, "tls")):
			n.Replaced = append(n.Replaced, e.Key)
		case !ofNode && (!ofBrokers || n.Role != target.RoleBroker || (e.Key == "brokerRole" && value == "SLAVE")):
			n.Settings[e.Key] = value
			n.ConfLines[e.Key] = e.Line
		}
	}

	maps.Copy(n.Settings, own)

	for _, key := range electedKeys {
		if n.ConfLines[key] > 0 && a.spec.Elects(n) {
			delete(n.Settings, key)
			n.Replaced = append(n.Replaced, key)
		}
	}

	return entries, nil
}

// checkPeers returns an error if an entry that rmqbench replaces describes another topology than the profile.
func (a *adapter) checkPeers(n *target.NodeSpec, e properties.Entry) error {
	listed := len(strings.Split(strings.Trim(e.Value, "; \t"), ";"))
	members := a.spec.Groups()[n.Group()]
	switch {
	case e.Key == "dLegerPeers" && a.spec.UsesDLedger(n) && n.Entry == "" && listed != members:
		return i18n.Errorf("dLegerPeers lists %d members, but the profile has %d of %s: name the file of each in a node, "+
			"or give one node `replicas: %d`", listed, members, n.Group(), listed)
	case e.Key == "enableControllerMode" && strings.EqualFold(strings.TrimSpace(e.Value), "true") && a.spec.Controllers() == 0:
		return i18n.Errorf("enableControllerMode needs controllers: add the node {name: controller, role: controller, replicas: 3}")
	}

	return nil
}

// readUserFile reads a configuration file, without the byte order mark that some editors add.
func readUserFile(path string) ([]byte, error) {
	const maxSize = 1 << 20
	if info, err := os.Stat(path); err != nil {
		return nil, i18n.Errorf("%w; a path is relative to the profile", err)
	} else if !info.Mode().IsRegular() || info.Size() > maxSize {
		return nil, i18n.Errorf("%s is not a configuration file of at most 1 MiB", path)
	}
	text, err := os.ReadFile(path)
	return []byte(strings.TrimPrefix(string(text), "\ufeff")), err
}
