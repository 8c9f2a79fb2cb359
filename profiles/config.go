package profiles

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// roleSlave is the brokerRole of a replica that is not the master.
const roleSlave = "SLAVE"

// settingsOf returns the settings of a node. Those of the node override those of the
// profile, and those of the user override both. But a slave stays a slave.
func (c *cluster) settingsOf(spec *NodeSpec) map[string]string {
	all := map[string]string{}
	if spec.Role == RoleBroker {
		maps.Copy(all, c.profile.Settings)
	}
	maps.Copy(all, spec.Settings)
	if spec.Role == RoleBroker {
		maps.Copy(all, c.opt.Overrides)
	}
	if spec.Settings["brokerRole"] == roleSlave {
		all["brokerRole"] = roleSlave
	}
	return all
}

// config returns all settings in a node's config file. The keys are the same for Go and
// Java. Nodes use only the loopback interface and their own folders.
func (c *cluster) config(s *seat) map[string]string {
	conf := c.settingsOf(&s.spec)
	conf["bindAddress"] = loopback
	if s.spec.Role != RoleController { // a controller takes its port from the list of peers
		conf["listenPort"] = strconv.Itoa(s.at.port)
	}
	switch s.spec.Role {
	case RoleNameServer:
		conf["kvConfigPath"] = filepath.Join(s.at.home, "kvConfig.json")
		conf["configStorePath"] = filepath.Join(s.at.home, "namesrv.properties")
	case RoleController:
		c.configController(s, conf)
	case RoleBroker:
		c.configBroker(s, conf)
	}
	return conf
}

func (c *cluster) configController(s *seat, conf map[string]string) {
	var peers []string
	for i, other := range c.seatsOf(RoleController) {
		id := "n" + strconv.Itoa(i)
		peers = append(peers, id+"-"+other.address())
		if other == s {
			conf["controllerDLegerSelfId"] = id
		}
	}
	conf["controllerDLegerGroup"] = "controllers"
	conf["controllerDLegerPeers"] = strings.Join(peers, ";")
	conf["controllerStorePath"] = filepath.Join(s.at.home, "controller")
	conf["configStorePath"] = filepath.Join(s.at.home, "controller.properties")
}

func (c *cluster) configBroker(s *seat, conf map[string]string) {
	conf["namesrvAddr"] = addresses(c.seatsOf(RoleNameServer))
	conf["brokerIP1"], conf["brokerIP2"] = loopback, loopback
	conf["haListenPort"] = strconv.Itoa(s.at.port + 1)
	conf["storePathRootDir"] = filepath.Join(s.at.home, "store")
	if conf["brokerName"] == "" {
		conf["brokerName"] = s.spec.Group()
	}
	if controllers := c.seatsOf(RoleController); len(controllers) > 0 {
		conf["enableControllerMode"], conf["controllerAddr"] = "true", addresses(controllers)
		conf["brokerId"], conf["brokerRole"] = "-1", roleSlave // until it is elected
	}
	if conf["brokerId"] == "" {
		conf["brokerId"] = "0"
	}
	c.profile.Access.introduce(conf)
}

// addresses returns the addresses of the seats in the form of RocketMQ's settings.
func addresses(seats []*seat) string {
	all := make([]string, len(seats))
	for i, s := range seats {
		all[i] = s.address()
	}
	return strings.Join(all, ";")
}

// properties writes a Java properties file, sorted by key.
func properties(conf map[string]string) []byte {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(conf)) {
		b.WriteString(key)
		b.WriteByte('=')
		b.WriteString(escapeProperty(conf[key]))
		b.WriteByte('\n')
	}
	return []byte(b.String())
}

// escapeProperty escapes characters that have a meaning for java.util.Properties.
func escapeProperty(s string) string {
	s = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`, "\t", `\t`).Replace(s)
	if strings.HasPrefix(s, " ") {
		s = `\` + s
	}
	var ascii strings.Builder // Java reads the file as ISO 8859-1
	for _, unit := range utf16.Encode([]rune(s)) {
		if unit > unicode.MaxASCII {
			fmt.Fprintf(&ascii, `\u%04x`, unit)
		} else {
			ascii.WriteByte(byte(unit))
		}
	}
	return ascii.String()
}
