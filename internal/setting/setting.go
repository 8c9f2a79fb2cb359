// Package setting has the typed form of PATH=VALUE, by which a user changes one value of a workload, of a profile or of
// the nodes for one run.
//
// The text is split once, by Parse. The scope is decided once, by package overrides, which knows the profile. From there
// a Setting travels unchanged to the code that applies it, into run.json, and to the reports.
//
// Settings and lists are values: no method modifies its receiver.
package setting

import (
	"slices"
	"strings"

	"rmqbench/internal/secret"
)

// Scope says what a setting changes. Its name and a dot may begin a path, and must do so for Broker, Proxy and Client.
type Scope string

// The scopes. The zero Scope is not resolved yet.
const (
	Workload Scope = "workload" // a key or a variable of the workload
	Profile  Scope = "profile"  // a key of the profile
	Broker   Scope = "broker"   // a key in the configuration of all brokers
	Proxy    Scope = "proxy"    // a key in the configuration of all proxies
	Client   Scope = "client"   // an option of the driver
)

// Qualify returns the path that means key in this scope, and in no other.
func (s Scope) Qualify(key string) string { return string(s) + "." + key }

// Origin says where a setting comes from: a flag, an environment variable or a command. Errors name a setting by its
// origin, so that the packages that report them need to know no flags. It is empty if a program has made the setting.
type Origin string

// The origins in which the user writes the path. Any other origin stands for a path, as --rate does.
const (
	SetFlag  Origin = "--set"
	VaryFlag Origin = "--vary"
)

// Prefix returns what precedes PATH=VALUE when a message quotes a setting of this origin.
func (o Origin) Prefix() string {
	switch o {
	case "":
		return ""
	case SetFlag, VaryFlag:
		return string(o) + " "
	}
	return string(o) + ": "
}

// Setting changes one value for one run.
type Setting struct {
	Scope  Scope  `json:"scope"`
	Path   string `json:"path"` // as written, for example "broker.flushDiskType"
	Value  string `json:"value"`
	Origin Origin `json:"origin,omitempty"`
	// IsLocation is set if the value only says where something is, such as an address, and does not affect what is measured.
	IsLocation bool `json:"isLocation,omitempty"`
	// LacksEquals is set if the text had no "=". That is an error, which is reported together with the others of its scope.
	LacksEquals bool `json:"-"`
}

// Parse splits PATH=VALUE. The scope of the result is not resolved.
func Parse(origin Origin, text string) Setting {
	path, value, found := strings.Cut(text, "=")
	return Setting{Path: path, Value: value, Origin: origin, LacksEquals: !found}
}

// LacksSeparator reports whether no "=" ends the path, so that Path may include the value. The text
// may still have an "=" within the value, such as the padding of Base64.
func (s Setting) LacksSeparator() bool {
	hasOtherSeparator := strings.ContainsAny(strings.TrimSpace(s.Path), ":：＝ ")
	return s.LacksEquals || hasOtherSeparator || s.Value == "="
}

// String returns PATH=VALUE. The value may be a secret; see Concealed.
func (s Setting) String() string {
	if s.LacksEquals {
		return s.Path
	}
	return s.Path + "=" + s.Value
}

// Key returns the path within the scope, for example "flushDiskType".
func (s Setting) Key() string {
	if s.Scope == "" {
		return s.Path
	}
	return strings.TrimPrefix(s.Path, s.Scope.Qualify(""))
}

// ShortPath returns the name of the setting in reports. Only the keys of proxies and clients keep their scope.
func (s Setting) ShortPath() string {
	if s.Scope == Proxy || s.Scope == Client {
		return s.Path
	}
	return s.Key()
}

// Short is like String, with ShortPath as the path.
func (s Setting) Short() string { return s.ShortPath() + "=" + s.Value }

// Label names the setting in an error, as the user gave it: "--set replicas", or "--namesrv". It never has the value.
func (s Setting) Label() string {
	if s.Origin == "" || s.Origin == SetFlag || s.Origin == VaryFlag {
		return s.Origin.Prefix() + s.Path
	}
	return string(s.Origin)
}

// Is reports whether s sets this key of this scope.
func (s Setting) Is(scope Scope, key string) bool { return s.Scope == scope && s.Key() == key }

// configSections begin the paths whose values are concealed unless they are known to be harmless.
var configSections = []string{string(Broker), string(Proxy), string(Client), "java"}

// Concealed returns s without its secrets. It does not depend on the scope, so that it also protects a setting that was
// never resolved.
func (s Setting) Concealed() Setting {
	if s.LacksEquals {
		s.Path = secret.ConcealKey(s.Path)
	}

	path := strings.TrimPrefix(strings.TrimPrefix(s.Path, Profile.Qualify("")), Workload.Qualify(""))
	section, _, isNested := strings.Cut(path, ".")
	isConfig := isNested && slices.Contains(configSections, section)
	if s.Value != "" && (isConfig || secret.IsName(path)) {
		s.Value = secret.ConcealValue(path, s.Value)
		return s
	}

	// The path is concealed too: it may be the first part of a URL with a password.
	concealed := Parse(s.Origin, secret.ConcealText(s.String()))
	concealed.Scope = s.Scope
	concealed.IsLocation = s.IsLocation
	return concealed
}

// List holds settings in the order in which they apply, so that a later one overrides an earlier one.
type List []Setting

// ParseAll parses each of the texts.
func ParseAll(origin Origin, texts ...string) List {
	var all List
	for _, text := range texts {
		all = append(all, Parse(origin, text))
	}
	return all
}

// Filter returns the settings for which keep returns true.
func (l List) Filter(keep func(Setting) bool) List {
	var kept List
	for _, s := range l {
		if keep(s) {
			kept = append(kept, s)
		}
	}
	return kept
}

// In returns the settings that have one of the scopes.
func (l List) In(scopes ...Scope) List {
	return l.Filter(func(s Setting) bool { return slices.Contains(scopes, s.Scope) })
}

// Find returns the setting that decides the value of a key.
func (l List) Find(scope Scope, key string) (Setting, bool) {
	for _, s := range slices.Backward(l) {
		if s.Is(scope, key) {
			return s, true
		}
	}
	return Setting{}, false
}

// Redacted returns the settings as they are recorded and printed. Secrets are concealed, and the profile's secretKey is
// dropped, so that a series does not depend on where the key comes from. The result is never nil.
func (l List) Redacted() List {
	redacted := List{}
	for _, s := range l {
		if !s.Is(Profile, "secretKey") {
			redacted = append(redacted, s.Concealed())
		}
	}
	return redacted
}

// Strings returns PATH=VALUE for each setting.
func (l List) Strings() []string {
	var all []string
	for _, s := range l {
		all = append(all, s.String())
	}
	return all
}

// SortedStrings is like Strings, for comparing lists regardless of their order and origins.
func (l List) SortedStrings() []string { return slices.Sorted(slices.Values(l.Strings())) }

// String returns the settings, separated by spaces.
func (l List) String() string { return strings.Join(l.Strings(), " ") }
