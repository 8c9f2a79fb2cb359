package target

import "fmt"

// Schema describes the settings of one implementation. Nodes cannot be queried for it,
// because they list every key of their configuration file, whether they use it or not.
type Schema interface {
	// Keys returns the keys that nodes of a role use.
	Keys(role string) []string
	// CheckValue returns an error if a node cannot parse the value of one of its keys.
	CheckValue(role, key, value string) error
	// Effective returns the values that a node uses if its configuration file has settings, or
	// the error with which it refuses to start.
	Effective(role string, settings map[string]string) (map[string]string, error)
}

// Overrides are settings for all brokers, which take precedence over those of a profile.
type Overrides struct {
	Source string // where the user wrote them, for error messages
	Values map[string]string
}

// CheckOptions are the arguments of Adapter.CheckSettings.
type CheckOptions struct {
	Overrides []Overrides  // later ones take precedence
	Go        Schema       // of Go nodes
	Download  bool         // download the jars of a Java version that is not in the cache
	Notice    func(string) // is told of a download
}

// SettingError says that a setting would not be in force.
type SettingError struct {
	Source  string // where the user wrote it
	Key     string // empty if the settings of a node are invalid as a whole
	Reason  string
	Unknown bool   // the node has no such key
	Similar string // a similar key that it has, if any
}

func (e *SettingError) Error() string {
	if e.Similar != "" {
		return fmt.Sprintf("%s: %s; did you mean %s?", e.Source, e.Reason, e.Similar)
	}
	return e.Source + ": " + e.Reason
}
