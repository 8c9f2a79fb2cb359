package rocketmq

import (
	"cmp"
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
	`^fetch.*AddrBy|^metrics.*Exporter|^socksProxyConfig$|^enableControllerInNamesrv$|^controllerType$|^jRaft|^objectStore`)

// byteOrderMark is put at the start of a file by some editors. Nodes read it as part of the first key.
const byteOrderMark = "\ufeff"

// untrimmedValue matches the values that a node does not understand with blanks after them, if the setting is a boolean or
// a whole number. "false" is not among them, because a node reads anything but "true" as false.
var untrimmedValue = regexp.MustCompile(`^((?i:true)|[-+]?\d+)$`)

// textKeys are the settings with text that this package interprets itself.
var textKeys = []string{"brokerName", "brokerClusterName"}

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

	entries, err := readConf(n.Conf)
	if err != nil {
		return nil, err
	}

	own := n.Settings
	n.Settings = map[string]string{}
	n.ConfLines = map[string]int{}
	n.Trimmed = map[string]bool{}
	for i, written := range entries {
		e := trimEntry(written)
		entries[i] = e

		_, isSetForNode := own[e.Key]
		_, isSetForBrokers := a.spec.Settings[e.Key]
		makesSlave := e.Key == "brokerRole" && e.Value == "SLAVE"
		isOverridden := isSetForNode || (isSetForBrokers && n.Role == target.RoleBroker && !makesSlave)

		switch {
		case isReplaced(e.Key):
			n.Replaced = append(n.Replaced, e.Key)
		case !isOverridden:
			n.Settings[e.Key] = e.Value
			n.ConfLines[e.Key] = e.Line
			n.Trimmed[e.Key] = e.Value != written.Value
		}
	}

	maps.Copy(n.Settings, own)

	for _, key := range electedKeys {
		if n.ConfLines[key] > 0 && a.spec.Elects(n) {
			delete(n.Settings, key)
			n.Replaced = append(n.Replaced, key)
		}
	}

	// The node would ignore such an ID, and take the master's.
	if id := n.Settings["brokerId"]; n.ConfLines["brokerId"] > 0 && hasTrailingBlanks(id) {
		return nil, i18n.Errorf("%s:%d: brokerId %q ends with a blank, so the broker would use 0: remove the blank",
			n.Conf, n.ConfLines["brokerId"], id)
	}
	return entries, nil
}

// isReplaced reports whether a key of the user's file is left out, because rmqbench chooses its value.
func isReplaced(key string) bool {
	return slices.Contains(managedKeys, key) || (locationKey.MatchString(key) && !strings.HasPrefix(key, "tls"))
}

// readConf reads a node's configuration file with the reader that refbroker uses.
func readConf(path string) ([]properties.Entry, error) {
	text, err := readUserFile(path)
	if err != nil {
		return nil, i18n.Errorf("conf: %w", err)
	}

	entries, err := properties.Parse(path, text)
	if err != nil {
		return nil, err
	}

	return slices.DeleteFunc(entries, isMarkedComment), nil
}

// trimEntry removes the blanks after a value where refbroker and RocketMQ 5 do. What blanks after "true" or "500" do
// depends on the type of the setting, so such a value reaches the node as it is written, and CheckSettings, which knows
// the types, warns about it. CheckSettings also knows whether the node is of RocketMQ 4, which does not trim text.
func trimEntry(e properties.Entry) properties.Entry {
	trimmed := properties.Trim(e.Value)
	isDefaultID := e.Key == "brokerId" && trimmed == "0"
	if !untrimmedValue.MatchString(trimmed) || slices.Contains(textKeys, e.Key) || isDefaultID {
		e.Value = trimmed
	}
	return e
}

// isMarkedComment reports whether an entry is a comment or an empty line after a byte order mark. Nodes take it for an
// unknown key, which does no harm.
func isMarkedComment(e properties.Entry) bool {
	key, isMarked := strings.CutPrefix(e.Key, byteOrderMark)
	first := cmp.Or(key, e.Value, "#")[0]
	return isMarked && (first == '#' || first == '!')
}

func hasTrailingBlanks(value string) bool { return value != properties.Trim(value) }

// checkPeers returns an error if an entry that rmqbench replaces describes another topology than the profile.
func (a *adapter) checkPeers(n *target.NodeSpec, e properties.Entry) error {
	listed := len(strings.Split(strings.Trim(e.Value, "; \t"), ";"))
	members := a.spec.Groups()[n.Group()]
	switch {
	case e.Key == "dLegerPeers" && a.spec.UsesDLedger(n) && n.Entry == "" && listed != members:
		return i18n.Errorf("dLegerPeers lists %d {member|members}, but the profile has %d of %s: name the file of each in a node, "+
			"or give one node `replicas: %d`", listed, members, n.Group(), listed)
	case e.Key == "enableControllerMode" && strings.EqualFold(e.Value, "true") && a.spec.Controllers() == 0:
		return i18n.Errorf("enableControllerMode needs controllers: add the node {name: controller, role: controller, replicas: 3}")
	}

	return nil
}

func readUserFile(path string) ([]byte, error) {
	const maxSize = 1 << 20
	info, err := os.Stat(path)
	if err != nil {
		return nil, i18n.Errorf("%w; a path is relative to the profile", err)
	}
	if !info.Mode().IsRegular() || info.Size() > maxSize {
		return nil, i18n.Errorf("%s is not a configuration file of at most 1 MiB", path)
	}

	return os.ReadFile(path)
}
