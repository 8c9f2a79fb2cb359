// Package secret conceals secrets in what rmqbench prints and records.
//
// The value of a setting is concealed unless it is known to be harmless, so that a mistyped or unfamiliar key reveals
// nothing. Workloads and shell commands are free text that has to stay readable; in them, secrets are recognized by
// their names and by their positions in URLs.
package secret

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Concealed replaces a secret.
const Concealed = "(hidden)"

// names matches the names of secrets: those of RocketMQ's access control, of exporter headers, proxies and TLS keys,
// the logins of Kafka and RabbitMQ, and common synonyms.
const names = `secret|passw|pwd|credential|access[-_.]?key|api[-_.]?key|token|initAuthenticationUser|` +
	`exporterHeader|socksProxyConfig|jaas\.config|default_pass`

var (
	secretName = regexp.MustCompile(`(?i)` + names)
	// namedValue finds the values in YAML and JSON. A comma or a brace ends a plain value only before a space.
	namedValue = regexp.MustCompile(`(?i)((?:` + names + `)[\w.-]*["']?\s*[:=][ \t]*)` +
		`(?:\(hidden\)|"(?:[^"\\]|\\.)*"|'[^']*'|(?:[^\s,}"']|[,}][^\s,}])(?:[^\n,}]|[,}][^\s,}])*)`)
	urlUser  = regexp.MustCompile(`(://)\S+@`)
	urlQuery = regexp.MustCompile(`(://[^\s?]*\?)[^\s"'\x60]+`)

	// secretKeyStart matches a key up to the end of a secret's name, which may be misspelled. Unlike
	// names, it has only whole names, and no words that begin many harmless ones.
	secretKeyStart = regexp.MustCompile(
		`(?i)^[^/=]*?(?:s[ecrt]{4,6}[-_.]?k[ey]{1,2}|pas+w[or]{0,2}d|(?:ac+es+|api)[-_.]?key)`)

	// quantity matches booleans, very short words such as "off", and lists of numbers with optional units.
	quantity = regexp.MustCompile(`(?i)^(true|false|\w{1,3}|(-?\d[\d.]*(e-?\d+|[kmgt]i?b?|ms|[bshd%])?([ ,;]+|$))*)$`)
	// publicKey matches the endings of the keys whose values are words, names, addresses or paths.
	publicKey = regexp.MustCompile(
		`(?i)(names?|types?|roles?|mode|level|policy|strategy|provider|plugin|class|version|format|list|` +
			`id|group|topic|cluster|addr|address|ip\d|host|domain|peers|voters|servers|listeners|target|protocol|\.map|mechanisms?|` +
			`paths?|dirs?|directory|file|home|CommitLog|Identity|Checkpoint|label|acks|compression\w*|\bsasl|client\.auth|handling|` +
			`backend|rocketmq|machine|warmUp|durability)$`)

	// argument finds the values in a command line that follow an assignment or announce a login. They never include
	// the shell's operators, so that concealing cannot hide a command.
	argument = regexp.MustCompile(`((?:^|\s)(?:-D[\w.-]+|-(?:java)?agent[^\s=]+|[A-Z][A-Z\d_]*)=|[?&][\w.-]+=|` +
		`(?i:(?:` + names + `)[\w.-]*"?(?:=|: ?)|-[\w-]*(?:` + names +
		`)[\w-]* |bearer |basic |sshpass -p ?|(?:-u|--user) ['"]?[\w.@-]+:))` +
		`('[^'$\x60;&|\n]*'|"[^"$\x60;&|\n]*"|[^\s'"$\x60;&|<>()]+)`)
	argumentUser = regexp.MustCompile(`(://)[^\s\x60;&|<>()]+@`)
	configLine   = regexp.MustCompile(`(?m)^([^\s=<]+)( ?= ?)([^\r\n]*)`)
)

// IsName reports whether a key or a variable is named like a secret.
func IsName(name string) bool { return secretName.MatchString(name) }

// ConcealKey conceals what follows the name of a secret in a key. If the separator is missing or
// wrong, as in "secretKeyhush" or "secretKey hush", a parser takes the value for a part of the key.
func ConcealKey(key string) string {
	name := secretKeyStart.FindString(key)
	if name == "" || strings.Trim(key[len(name):], `"':= `) == "" {
		return key
	}
	return name + Concealed
}

// ConcealValue returns the value of a setting if it is empty, a quantity, or that of a public key. The options of a JVM
// are treated as a command line. Any other value becomes Concealed.
func ConcealValue(key, value string) string {
	switch {
	case strings.HasPrefix(key, "java.") && strings.HasSuffix(strings.ToLower(key), "options"):
		return ConcealCommand(value)
	case value != "" && IsName(key), namedValue.MatchString(value):
		return Concealed
	case quantity.MatchString(value), publicKey.MatchString(key):
		return ConcealURLs(value)
	}

	return Concealed
}

// ConcealSettings returns a copy of the settings with ConcealValue applied.
func ConcealSettings(all map[string]string) map[string]string {
	out := maps.Clone(all)
	for key, value := range all {
		out[key] = ConcealValue(key, value)
	}
	return out
}

// ConcealURLs conceals the user information and the query of each URL in a text.
func ConcealURLs(text string) string {
	return urlQuery.ReplaceAllString(urlUser.ReplaceAllString(text, "${1}"+Concealed+"@"), "${1}"+Concealed)
}

// ConcealText is ConcealURLs for YAML or JSON, and also conceals the values that are named like secrets.
func ConcealText(text string) string {
	return namedValue.ReplaceAllString(ConcealURLs(text), "${1}"+Concealed)
}

// loggedValue matches a secret's name and the rest of its line. A log has no syntax that shows where a value ends.
var loggedValue = regexp.MustCompile(`(?i)((?:` + names + `|signature)[\w.-]*[\\"']*[ \t]*[:=]).+`)

// nameStems has the first word of each name in loggedValue, in lower case. Searching for these is much faster than
// matching the expression.
var nameStems = strings.Split(regexp.MustCompile(`[\[\\][^|]*`).ReplaceAllString(strings.ToLower(names), "")+"|signature", "|")

// ConcealLog is ConcealURLs for the log of another program, and also conceals each line from the value of a secret on.
func ConcealLog(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		lower := strings.ToLower(line)
		if slices.ContainsFunc(nameStems, func(stem string) bool { return strings.Contains(lower, stem) }) {
			line = loggedValue.ReplaceAllString(line, "${1}"+Concealed)
		}
		out.WriteString(ConcealURLs(line))
	}
	return out.String()
}

// ConcealCommand conceals the logins in a command line. It treats the variables, system properties and query
// parameters in it as settings.
func ConcealCommand(line string) string {
	return argument.ReplaceAllStringFunc(argumentUser.ReplaceAllString(line, "${1}"+Concealed+"@"), func(arg string) string {
		m := argument.FindStringSubmatch(arg)
		if key, assigned := strings.CutSuffix(m[1], "="); assigned {
			return m[1] + ConcealValue(key, m[2])
		}
		return m[1] + Concealed
	})
}

// ConcealConfig conceals the settings in a node's configuration file, which has properties or JSON.
func ConcealConfig(text []byte) []byte {
	var settings map[string]string
	if json.Unmarshal(text, &settings) == nil {
		text, _ = json.MarshalIndent(ConcealSettings(settings), "", "  ") // cannot fail
		return text
	}

	return configLine.ReplaceAllFunc(text, func(line []byte) []byte {
		m := configLine.FindStringSubmatch(string(line))
		value := strings.ReplaceAll(m[3], `\`, "") // properties escape the colon of a URL
		if shown := ConcealValue(m[1], value); shown != value {
			return []byte(m[1] + m[2] + shown)
		}
		return line
	})
}

// NewFilter returns a replacer for the output of a process, which may repeat the secrets in its command line and its
// settings. A secret that is very short or part of a key is not replaced, because it also occurs in ordinary output.
func NewFilter(command string, settings map[string]string) *strings.Replacer {
	const minLength = 6
	var pairs []string
	keys := strings.Join(slices.Collect(maps.Keys(settings)), " ")
	add := func(value, shown string) {
		if shown != value && len(value) >= minLength && !strings.Contains(keys, value) {
			pairs = append(pairs, value, shown)
		}
	}

	for key, value := range settings {
		add(value, ConcealValue(key, value))
	}

	for _, m := range argument.FindAllStringSubmatch(command, -1) {
		if ConcealCommand(m[0]) != m[0] {
			add(strings.Trim(m[2], `'"`), Concealed)
		}
	}

	return strings.NewReplacer(pairs...)
}
