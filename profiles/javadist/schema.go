package javadist

import (
	"archive/zip"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"rmqbench/internal/i18n"
	"rmqbench/internal/properties"
)

var mainClasses = map[string]string{
	"namesrv":    "org.apache.rocketmq.namesrv.NamesrvStartup",
	"broker":     "org.apache.rocketmq.broker.BrokerStartup",
	"controller": "org.apache.rocketmq.controller.ControllerStartup",
	"proxy":      "org.apache.rocketmq.proxy.ProxyStartup",
}

// MainClass returns the class that RocketMQ's scripts start for a namesrv, broker, controller or proxy.
func MainClass(role string) string { return mainClasses[role] }

// Schema has the settings of one version of Apache RocketMQ, by role and key.
//
// A Java node instantiates its configuration classes in its main class, and for each key in its
// file calls the public setter of that name (MixAll.properties2Object). It silently ignores keys
// without a setter and values that do not parse, and still lists such keys when it is queried for
// its settings. So the class files are the only reliable list.
//
// A broker passes the same file to the configuration classes of its store plugins
// (MessageStorePluginContext.registerConfiguration). The schema has the keys of the plugins that come with RocketMQ, such
// as tiered storage. It is incomplete for a broker that loads another one; see HasForeignPlugin.
type Schema map[string]map[string]setting

// setting is the type of a setting.
type setting struct {
	kind      string   // a value of setterKinds
	constants []string // of an enum; nil for other types
	plugin    string   // class of the store plugin that reads it; empty if the node itself does
}

// setterKinds has the parameter types that RocketMQ converts a value to, by descriptor.
var setterKinds = map[string]string{
	"I": "int", "Ljava/lang/Integer;": "int", "J": "long", "Ljava/lang/Long;": "long",
	"D": "double", "Ljava/lang/Double;": "double", "F": "double", "Ljava/lang/Float;": "double",
	"Z": "boolean", "Ljava/lang/Boolean;": "boolean", "Ljava/lang/String;": "String",
}

// overwrittenAtStartup have setters, but the main class calls these again after it has read the file.
var overwrittenAtStartup = []string{"configName", "clusterName", "authConfigPath", "inBrokerContainer"}

const (
	rocketMQPackage = "org/apache/rocketmq/"
	maxClassSize    = 16 << 20 // bytes
	maxClassDepth   = 16       // superclasses; bounds a cycle in damaged jars
)

// Keys returns the sorted keys that nodes of a role use.
func (s Schema) Keys(role string) []string { return slices.Sorted(maps.Keys(s[role])) }

// CheckValue returns an error if a node cannot parse the value of one of its keys.
func (s Schema) CheckValue(role, key, value string) error {
	var err error
	var want i18n.Message
	switch t := s[role][key]; {
	case t.constants != nil && !slices.Contains(t.constants, properties.Trim(value)):
		return i18n.Errorf("%q is none of %s", value, strings.Join(t.constants, ", "))
	case t.kind == "boolean" && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false"):
		return i18n.Errorf("%q is neither true nor false", value)
	case t.kind == "int":
		_, err = strconv.ParseInt(value, 10, 32)
		want = i18n.Sprintf("a whole number of 32 bits")
	case t.kind == "long":
		_, err = strconv.ParseInt(value, 10, 64)
		want = i18n.Sprintf("a whole number")
	case t.kind == "double":
		_, err = strconv.ParseFloat(properties.Trim(value), 64)
		want = i18n.Sprintf("a number")
	}
	if err != nil {
		return i18n.Errorf("%q is not %s", value, want)
	}
	return nil
}

// PluginKey is the broker setting that lists the classes of its store plugins.
const PluginKey = "messageStorePlugIn"

// Plugins returns the classes of the store plugins that a broker with these settings loads.
func Plugins(settings map[string]string) []string {
	return strings.FieldsFunc(settings[PluginKey], func(r rune) bool { return r == ',' })
}

// HasForeignPlugin reports whether a broker with these settings loads a store plugin that is not part of RocketMQ.
func HasForeignPlugin(settings map[string]string) bool {
	return slices.ContainsFunc(Plugins(settings), func(class string) bool {
		return !strings.HasPrefix(class, "org.apache.rocketmq.")
	})
}

// PluginOf returns the class of the store plugin that reads a key, or "" if the key is not a plugin's.
func (s Schema) PluginOf(role, key string) string { return s[role][key].plugin }

// Effective returns settings unchanged: what Java overrides shows only once the node runs.
func (Schema) Effective(_ string, settings map[string]string) (map[string]string, error) {
	return settings, nil
}

// ReadSchema reads the settings of the roles that this version has from its jars.
func (d *Distribution) ReadSchema() (Schema, error) {
	lib := filepath.Join(d.Home, "lib")
	entries, err := os.ReadDir(lib)
	if err != nil {
		return nil, err
	}

	classes := classPath{}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "rocketmq-") || !strings.HasSuffix(entry.Name(), ".jar") {
			continue
		}

		jar, err := zip.OpenReader(filepath.Join(lib, entry.Name()))
		if err != nil {
			return nil, i18n.Errorf("%s: %w", filepath.Join(lib, entry.Name()), err)
		}
		defer jar.Close() //nolint:errcheck,gocritic // only read from, and needed until the end

		classes.addJar(&jar.Reader)
	}

	schema := Schema{}
	if d.rest != nil {
		if schema, err = d.rest.ReadSchema(); err != nil {
			return nil, err
		}
	}

	for role, main := range mainClasses {
		main = strings.ReplaceAll(main, ".", "/")
		if classes[main] == nil {
			continue
		}
		if schema[role], err = classes.settingsOf(role, main); err != nil {
			return nil, err
		}
	}

	return schema, nil
}

// classPath has the class files of RocketMQ by class name.
type classPath map[string]*zip.File

func (cp classPath) addJar(jar *zip.Reader) {
	for _, f := range jar.File {
		if name, ok := strings.CutSuffix(f.Name, ".class"); ok && strings.HasPrefix(name, rocketMQPackage) {
			cp[name] = f
		}
	}
}

func (cp classPath) load(name string) (*javaClass, error) {
	if cp[name] == nil {
		return nil, i18n.Errorf("class %s is in none of the jars", name)
	}

	r, err := cp[name].Open()
	if err != nil {
		return nil, i18n.Errorf("class %s: %w", name, err)
	}

	data, err := io.ReadAll(io.LimitReader(r, maxClassSize))
	class, invalid := parseClass(data)
	if err = errors.Join(err, r.Close(), invalid); err != nil {
		return nil, i18n.Errorf("class %s: %w", name, err)
	}

	return class, nil
}

// settingsOf returns the settings of the configuration classes that a main class instantiates.
func (cp classPath) settingsOf(role, main string) (map[string]setting, error) {
	startup, err := cp.load(main)
	if err != nil {
		return nil, err
	}

	all, err := cp.settingsOfConfigs(cp.configClasses(role, startup))
	if err != nil {
		return nil, err
	}
	if role == "broker" {
		if err := cp.addPluginSettings(all); err != nil {
			return nil, err
		}
	}

	for _, key := range startup.literals {
		if strings.HasPrefix(key, "rmqAddressServer") { // the main class reads these itself
			all[key] = setting{kind: "String"}
		}
	}

	for _, key := range overwrittenAtStartup {
		delete(all, key)
	}

	return all, nil
}

// configClasses returns the classes among which are those that a node of a role fills from its file.
func (cp classPath) configClasses(role string, startup *javaClass) []string {
	switch role {
	case "proxy": // it deserializes these from its file; AuthConfig exists from 5.3 on
		configs := []string{rocketMQPackage + "proxy/config/ProxyConfig", rocketMQPackage + "auth/config/AuthConfig"}
		return slices.DeleteFunc(configs, func(name string) bool { return cp[name] == nil })
	case "namesrv": // it uses these two only for an embedded controller, which profiles do not offer
		return slices.DeleteFunc(slices.Clone(startup.instantiates), func(name string) bool {
			return strings.HasSuffix(name, "/ControllerConfig") || strings.HasSuffix(name, "/JraftConfig")
		})
	}

	return startup.instantiates
}

// settingsOfConfigs returns the settings of those classes whose names end in Config, and of their superclasses.
func (cp classPath) settingsOfConfigs(classes []string) (map[string]setting, error) {
	all := map[string]setting{}
	for _, name := range classes {
		if !strings.HasSuffix(name, "Config") {
			continue
		}

		for depth := 0; strings.HasPrefix(name, rocketMQPackage) && depth < maxClassDepth; depth++ {
			class, err := cp.load(name)
			if err != nil {
				return nil, err
			}
			if err := cp.addSetters(all, class); err != nil {
				return nil, err
			}
			name = class.super
		}
	}

	return all, nil
}

// addPluginSettings adds to the settings of a broker those that only its store plugins have.
func (cp classPath) addPluginSettings(all map[string]setting) error {
	for _, name := range slices.Sorted(maps.Keys(cp)) {
		if !strings.HasSuffix(name, "Store") { // parsing each of the thousands of classes would slow down every run
			continue
		}

		class, err := cp.load(name)
		if err != nil {
			return err
		}
		if !strings.HasSuffix(class.super, "/AbstractPluginMessageStore") {
			continue
		}

		own, err := cp.settingsOfConfigs(class.instantiates)
		if err != nil {
			return err
		}
		for key, s := range own {
			if _, isShared := all[key]; !isShared {
				s.plugin = strings.ReplaceAll(name, "/", ".")
				all[key] = s
			}
		}
	}

	return nil
}

func (cp classPath) addSetters(all map[string]setting, class *javaClass) error {
	for _, m := range class.methods {
		name, isSetter := strings.CutPrefix(m.name, "set")
		parameter, _, _ := strings.Cut(strings.TrimPrefix(m.descriptor, "("), ")")
		if !isSetter || name == "" || m.access&(accPublic|accStatic) != accPublic || setterKinds[parameter] == "" {
			continue
		}

		key := string(unicode.ToLower(rune(name[0]))) + name[1:]
		constants, err := cp.enumConstants(class, key)
		if err != nil {
			return err
		}

		all[key] = setting{kind: setterKinds[parameter]}
		if constants != nil { // of several overloaded setters, the one that takes the name counts
			all[key] = setting{kind: "String", constants: constants}
		}
	}

	return nil
}

// enumConstants returns the values that a field can have, or nil if it is not an enum.
func (cp classPath) enumConstants(class *javaClass, field string) (constants []string, err error) {
	i := slices.IndexFunc(class.fields, func(f javaMember) bool { return f.name == field })
	if i < 0 || !strings.HasPrefix(class.fields[i].descriptor, "L"+rocketMQPackage) {
		return nil, nil
	}

	enum, err := cp.load(strings.TrimSuffix(class.fields[i].descriptor[1:], ";"))
	if err != nil {
		return nil, err
	}

	for _, f := range enum.fields {
		if f.access&accEnum != 0 {
			constants = append(constants, f.name)
		}
	}

	return constants, nil
}
